// SPDX-License-Identifier: Apache-2.0
import type { JobState } from "../admin-api";
import { listGroups, summarizeDeadLetters } from "../api";
import { usePoll } from "../hooks";

/** The number of jobs in each state, as far as it is known. */
export function useJobCounts(group: string, topic: string) {
  const groups = usePoll(listGroups, 3000);
  const dead = usePoll(summarizeDeadLetters, 5000);
  const isOurs = (row: { group: string; topic: string }) => row.group === group && row.topic === topic;
  const { due, leased, delayed, retrying } = groups.data?.groups.find(isOurs) ?? {};
  const counts: Record<JobState, number | null | undefined> = {
    ready: due,
    running: leased,
    delayed: typeof delayed === "number" && typeof retrying === "number" ? delayed - retrying : null,
    retrying,
    dead: dead.data?.queues.find(isOurs)?.waiting ?? (dead.data?.complete ? 0 : null),
  };

  function reloadCounts() {
    groups.reload();
    dead.reload();
  }

  return { counts, reloadCounts };
}
