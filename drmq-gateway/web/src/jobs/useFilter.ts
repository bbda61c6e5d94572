// SPDX-License-Identifier: Apache-2.0
import { useParameter } from "../hooks";
import type { Filter } from "./api";

/** The filter of a list, which is kept in the address. */
export function useFilter(): [Filter, (change: Partial<Filter>) => void] {
  const fields = { topic: useParameter("topic"), group: useParameter("group"), task: useParameter("task"), since: useParameter("since"), until: useParameter("until") };
  const filter = { topic: fields.topic[0], group: fields.group[0], task: fields.task[0], since: fields.since[0], until: fields.until[0] };

  return [filter, (change) => Object.entries(change).forEach(([name, value]) => fields[name as keyof Filter][1](value))];
}
