// SPDX-License-Identifier: Apache-2.0
import { Notice } from "../components/Notice";
import { dateTime } from "../format";

/** Says why runs are missing from a response, if any are. */
export function HistoryNotice({ of }: { of: { enabled: boolean; incomplete?: boolean; complete_since?: number | null } | undefined }) {
  if (of?.enabled === false) return <Notice tone="warn">Runs are not being recorded. The history needs history.max_size above 0.</Notice>;
  const missing = of?.complete_since ? `The history is complete since ${dateTime(of.complete_since)}. Some earlier runs` : "Some runs of this period";
  return <Notice tone="warn">{of?.incomplete && `${missing} were dropped for lack of space; failures and each task's slowest runs go last. To keep more, raise history.max_size.`}</Notice>;
}
