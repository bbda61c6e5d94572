// SPDX-License-Identifier: Apache-2.0
// The addresses of the Jobs area.
import { link } from "../hooks";
import { withQuery, type Filter } from "./api";

type View = "tasks" | "task" | "failures" | "list" | "history" | "batches" | "search";

export const viewLink = (view: View, query: Partial<Filter> & { state?: string; kind?: string; error?: string; outcome?: string; min_ms?: number; id?: string }) => withQuery(link("jobs", view), query);
export const jobLink = (topic: string, job: string, group?: string | null) => withQuery(link("jobs", "job", topic, job), { group });
export const batchLink = (topic: string, batch: string, state?: "failed") => withQuery(link("jobs", "batch", topic, batch), { state });
