// SPDX-License-Identifier: Apache-2.0
// The addresses of the Jobs area.
import { link, parameters } from "../hooks";
import { withQuery, type Filter } from "./api";

type View = "tasks" | "task" | "failures" | "list" | "history" | "batches" | "search";

export const viewLink = (view: View, query: Partial<Filter> & { state?: string; kind?: string; outcome?: string; min_ms?: number; id?: string }) => withQuery(link("jobs", view), query);
export const jobLink = (topic: string, job: string, group?: string | null) => withQuery(link("jobs", "job", topic, job), { group });
export const batchLink = (topic: string, batch: string) => link("jobs", "batch", topic, batch);

/** Returns the present address of a view that earlier releases had on the page of a group or a topic. */
export function movedLink(page: string, name = "", tab = ""): string | undefined {
  const query = Object.fromEntries(parameters());

  switch (`${page}/${tab}`) {
    case "groups/jobs":
      return viewLink("list", { ...query, group: name });
    case "groups/dead-letters":
      return viewLink("list", { ...query, group: name, state: "dead" });
    case "topics/job":
      return query.job ? jobLink(name, query.job) : viewLink("search", {});
    case "topics/batches":
      return viewLink("batches", { topic: name });
    default:
      return undefined;
  }
}
