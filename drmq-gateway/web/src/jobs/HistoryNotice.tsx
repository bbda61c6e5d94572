// SPDX-License-Identifier: Apache-2.0
import { Notice } from "../components/Notice";

/** Says why runs are missing from a response, if any are. */
export function HistoryNotice({ of }: { of: { enabled: boolean; incomplete?: boolean } | undefined }) {
  if (of?.enabled === false) return <Notice tone="warn">Runs are not being recorded. The history needs feature level 12, and history.max_size above 0.</Notice>;
  return <Notice tone="warn">{of?.incomplete && "Some runs of this period were dropped for lack of space. To keep more, raise history.max_size."}</Notice>;
}
