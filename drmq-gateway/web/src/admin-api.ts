// SPDX-License-Identifier: Apache-2.0
// The routes for jobs, schedules, users and other administration. /openapi.json describes them.
import { groupPath, queuePath, request, topicPath, type Right } from "./api";

const list =
  <T>(path: string, field: string) =>
  async (signal: AbortSignal) =>
    (await request<Record<string, T[] | undefined>>("GET", path, { signal }))[field] ?? [];

// ---- Jobs ----

export type JobState = "ready" | "running" | "delayed" | "retrying" | "dead";

export interface Job {
  job: string;
  state: JobState;
  priority: number;
  attempts: number;
  due_at: number | null;
  dead_at: number | null;
  member: string | null;
  exit_status: number | null;
  error?: string | null;
  error_base64?: string;
  key?: string | null;
  key_base64?: string;
  value?: string | null;
  value_base64?: string;
  value_bytes: number;
  truncated: boolean;
  unreadable: boolean;
}

export function listJobs(group: string, topic: string, state: JobState, cursor: string | undefined, signal: AbortSignal) {
  const query = new URLSearchParams({ state, limit: "25", ...(cursor && { cursor }) });
  return request<{ jobs: Job[]; next_cursor: string | null }>("GET", `${queuePath(group, topic)}/jobs?${query}`, { signal });
}

export type JobAction = "jobs/run" | "jobs/cancel" | "dead-letters/retry" | "dead-letters/delete";

/** Returns what became of the job. Throws if nothing did. */
export async function changeJob(group: string, topic: string, action: JobAction, job: string): Promise<string> {
  const path = `${action === "jobs/cancel" ? topicPath(topic) : queuePath(group, topic)}/${action}`;
  type Result = { group: string | null; result: string; ok: boolean; new_job: string | null; explanation: string | null };
  const { results } = await request<{ results: Result[] }>("POST", path, { body: { jobs: [job] } });
  const own = results.find((r) => r.group === group) ?? results[0];
  if (!own?.ok) throw new Error(`Job ${job} was not changed: ${own?.explanation ?? own?.result ?? "it is gone"}.`);
  return `Job ${job}: ${own.new_job ? `queued again as ${own.new_job}` : (own.explanation ?? own.result)}.`;
}

// ---- Schedules ----

export interface Schedule {
  name: string;
  topic: string;
  cron: string | null;
  zone: string | null;
  every_ms: number | null;
  owner: string;
  state: string;
  problem: string | null;
  next: number | null;
  last: number | null;
  fired: number | null;
  missed: number | null;
  value?: string | null;
}

const schedulePath = (name: string) => `schedules/${encodeURIComponent(name)}`;
export const listSchedules = list<Schedule>("schedules", "schedules");
export const addSchedule = (name: string, body: object) => request("POST", schedulePath(name), { body });
export const changeSchedule = (name: string, action: "pause" | "resume" | "run") => request("POST", `${schedulePath(name)}/${action}`);
export const removeSchedule = (name: string) => request("DELETE", schedulePath(name));

// ---- The progress of groups ----

export interface Reset {
  to: string;
  partition?: number;
}

export interface ResetRow {
  partition: number;
  old_offset: number | null;
  new_offset: number;
  end_offset: number;
}

export async function resetGroup(group: string, topic: string, reset: Reset, isDryRun: boolean) {
  return (await request<{ partitions: ResetRow[] }>("POST", `${queuePath(group, topic)}/reset`, { body: { ...reset, dry_run: isDryRun } })).partitions;
}
export const deleteGroup = (group: string) => request("DELETE", groupPath(group));

// ---- Users ----

export interface Quotas {
  produce_bytes_per_second: number | null;
  consume_bytes_per_second: number | null;
  requests_per_second: number | null;
  connections: number | null;
}

export interface User extends Quotas {
  user: string;
  role: string;
  has_password: boolean;
  rules: number;
  tokens: number;
}

export interface Rule {
  user: string;
  resource: string;
  pattern: string;
  rights: Right[];
}

export interface Token {
  id: string;
  user: string;
  label: string;
  created: number;
  expires: number | null;
  topic: string | null;
  right: string | null;
}

export interface Connection {
  node: number;
  user: string;
  address: string;
  protocol: string;
  encrypted: boolean;
  login: string;
  age_ms: number;
  client: string;
}

const userPath = (user: string) => `users/${encodeURIComponent(user)}`;
export const listUsers = list<User>("users", "users");
export const addUser = (user: string, body: { password?: string; role: string }) => request("POST", userPath(user), { body });
export const changeUser = (user: string, body: Partial<Quotas & { password: string; role: string }>) => request("PATCH", userPath(user), { body });
export const removeUser = (user: string) => request("DELETE", userPath(user));
export const listRules = list<Rule>("rules", "rules");
export const changeRule = (action: "allow" | "revoke", { user, ...body }: Rule) => request("POST", `${userPath(user)}/rules/${action}`, { body });
export const listTokens = list<Token>("tokens", "tokens");
export const createToken = (user: string, body: { label: string; lifetime_ms: number | null }) => request<{ token: string }>("POST", `${userPath(user)}/tokens`, { body });
export const revokeToken = (id: string) => request("DELETE", `tokens/${id}`);
export const listConnections = (signal: AbortSignal) =>
  request<{ connections: Connection[]; total: number; unavailable_nodes: number[] }>("GET", "connections", { signal });

// ---- Transactions ----

export interface Transaction {
  id: string;
  state: string;
  age_ms: number | null;
  timeout_ms: number;
  num_partitions: number;
  partitions: { topic: string; partition: number }[];
}

export const listTransactions = list<Transaction>("transactions", "transactions");
export const getTransaction = async (id: string, signal: AbortSignal) => (await list<Transaction>(`transactions?id=${encodeURIComponent(id)}`, "transactions")(signal))[0];
export const abortTransaction = (id: string) => request("POST", "transactions/abort", { body: { id } });

// ---- Mirrors ----

export interface Mirror {
  topic: string;
  source: string;
  state: string;
  problem: string | null;
  lag: number | null;
  lag_ms: number | null;
  report_age_ms: number | null;
  /** drmq-mirror has ended since that report. */
  exited: boolean;
}

/** Says why a topic is not being copied. */
export const mirrorProblem = (m: Mirror) => m.problem ?? (m.exited && m.state === "mirroring" ? "drmq-mirror has exited" : null);

export const listMirrors = list<Mirror>("mirrors", "mirrors");
export const promoteMirror = (topic: string, force: boolean) =>
  request<{ message: string | null }>("POST", `mirrors/${encodeURIComponent(topic)}/promote`, { body: { force } });

// ---- Cold storage ----

export interface ColdBytes {
  local_bytes: number;
  cold_bytes: number;
  pending_bytes: number;
}

export interface Cold extends ColdBytes {
  url: string | null;
  state: "off" | "ok" | "flushing" | "failing";
  objects: number;
  upload_lag_ms: number;
  failure: string | null;
  shards: { leader: number | null }[];
  topics: (ColdBytes & { topic: string })[];
}

export const getCold = (signal: AbortSignal) => request<Cold>("GET", "admin/cold", { signal });
export const flushCold = () => request("POST", "admin/cold/flush");
