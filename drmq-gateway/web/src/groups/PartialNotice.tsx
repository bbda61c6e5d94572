// SPDX-License-Identifier: Apache-2.0
import { Notice } from "../components/Notice";

/** Says that a list of groups lacks the given shards. Renders nothing if there are none. */
export function PartialNotice({ shards = [] }: { shards: number[] | undefined }) {
  if (shards.length === 0) return null;
  const subject = shards.length === 1 ? `Shard ${shards[0]} is` : `Shards ${shards.join(", ")} are`;
  return <Notice tone="warn">{`${subject} unavailable, so some groups may be missing or have unknown figures.`}</Notice>;
}
