// SPDX-License-Identifier: Apache-2.0
// The routes of the gateway that the dashboard uses. /openapi.json describes them.

import type { Point } from "./telemetry";

const TIMEOUT_MS = 30_000;

/** The gateway wants a login. */
export class LoginError extends Error {}

/** No node can check a login, because the cluster has no quorum. */
export class QuorumError extends Error {}

/** Receives a "denied" event for each such response, except those of the session's own routes. */
export const logins = new EventTarget();

/** With this header, the gateway does not make the browser ask for a password. */
const headers = { "X-Requested-With": "drmq-dashboard" };

/** Paths are relative, so the gateway can be behind a proxy at any prefix. */
export async function request<T>(method: string, path: string, options: { body?: object; signal?: AbortSignal } = {}): Promise<T> {
  const signal = options.signal ?? AbortSignal.timeout(TIMEOUT_MS);
  let response;
  try {
    response = await fetch(path, { method, signal, headers, body: options.body && JSON.stringify(options.body), cache: "no-store" });
  } catch {
    throw new Error(`The gateway did not respond.${method === "GET" ? "" : " The request may still have taken effect."}`);
  }
  if (response.ok) return (response.status === 202 || response.status === 204 ? undefined : await response.json()) as T;
  const problem = (await response.json().catch(() => ({}))) as { detail?: string; no_quorum?: boolean };
  const text = problem.detail ?? `The gateway responded with status ${response.status}.`;
  if (problem.no_quorum) throw new QuorumError(text);
  if (response.status !== 401) throw new Error(text);
  if (path !== "session") logins.dispatchEvent(new Event("denied"));
  throw new LoginError(text);
}

export const topicPath = (topic: string) => `topics/${encodeURIComponent(topic)}`;
export const groupPath = (group: string) => `consumer-groups/${encodeURIComponent(group)}`;

// ---- The session ----

export type Right = "read" | "write" | "manage";
export type Resource = "topic" | "group" | "transaction";

export interface Session {
  user: string;
  role: "user" | "monitor" | "admin";
  /** The setting auth.anonymous. */
  anonymous: "admin" | "data" | "none";
  /** Whether other machines can use the node without a login. */
  open: boolean;
  has_session: boolean;
  /** The session began without a quorum. */
  read_only: boolean;
  rules: { resource: Resource; pattern: string; rights: Right[] }[];
}

export const getSession = () => request<Session>("GET", "session");
export const logIn = (user: string, password: string) => request("POST", "session", { body: { user, password } });
export const logOut = () => request("DELETE", "session");

// ---- Topics ----

export interface Partition {
  partition: number;
  shard: number;
  leader: number | null;
  replicas: number[];
  in_sync: number[];
  first_offset: number;
  next_offset: number;
}

export interface Topic {
  created: number;
  replication_factor: number;
  partitions: Partition[];
}

export interface Settings {
  cleanup: string;
  retention_ms: number | null;
  retention_forever: boolean;
  retention_bytes: number | null;
  tombstone_retention_ms: number | null;
}

/** The sums are null if a shard did not respond. */
export interface TopicRow {
  name: string;
  num_partitions: number;
  live_messages: number | null;
  live_bytes: number | null;
  appended: number | null;
  cleanup: string;
}

export interface Usage extends TopicRow, Settings {
  local_retention_ms: number | null;
  partitions: { live_messages: number | null; live_bytes: number | null; pinned_state: string | null; pinned_by: string | null; pinned_offset: number | null }[];
}

export type HeaderValue = string | null | { base64: string };

export interface Message {
  topic: string;
  partition: number;
  offset: number;
  timestamp: number;
  key?: string | null;
  key_base64?: string;
  value?: string | null;
  value_base64?: string;
  /** The size of the value, if only its start is included. */
  full_size?: number;
  headers?: Record<string, HeaderValue | HeaderValue[]> | { key: HeaderValue; value: HeaderValue }[];
}

export const getTopic = (topic: string, signal: AbortSignal) => request<Topic>("GET", topicPath(topic), { signal });
export const getUsage = (topic: string, signal: AbortSignal) => request<Usage>("GET", `${topicPath(topic)}/usage`, { signal });
export const listTopics = async (signal: AbortSignal) => (await request<{ topics: TopicRow[] }>("GET", "admin/topic-usage", { signal })).topics;
export const changeSettings = (topic: string, body: Partial<Settings>) => request("PATCH", `${topicPath(topic)}/settings`, { body });
export const purgeTopic = (topic: string) => request<{ purged: number }>("POST", `${topicPath(topic)}/purge`);
export const createTopic = (topic: string, body: { num_partitions: number; replication_factor?: number; rack_awareness: boolean } & Partial<Settings>) =>
  request("POST", topicPath(topic), { body });
export const deleteTopic = (topic: string) => request("DELETE", topicPath(topic));

export function produce(topic: string, body: { key?: string; value: string; headers: Record<string, string[]>; partition?: number; delay_ms?: number; priority?: number }) {
  return request<{ partition: number; offset: number }>("POST", `${topicPath(topic)}/produce`, { body });
}

export interface MessageFilter {
  key?: string;
  text?: string;
  header?: string;
  header_value?: string;
}

export interface MessageQuery extends MessageFilter {
  order: "newest" | "oldest";
  partition?: number;
  cursor?: string;
  offset?: number;
  time?: number;
  limit?: number;
  max_scanned?: number;
  preview?: number;
}

export interface MessagePage {
  messages: Message[];
  previous_cursor: string | null;
  next_cursor: string | null;
  scanned: number;
  offsets_left: number;
}

export function getMessages(topic: string, query: MessageQuery, signal?: AbortSignal) {
  // URLSearchParams would write a space as "+".
  const pairs = Object.entries(query).flatMap(([name, value]) => (value === undefined ? [] : `${name}=${encodeURIComponent(String(value))}`));
  return request<MessagePage>("GET", `${topicPath(topic)}/messages?${pairs.join("&")}`, { signal });
}

// ---- The last hour ----

export interface History {
  nodes: { id: number; since_ms: number | null }[];
  points: Point[];
}

export const getHistory = (topic: string | undefined, signal: AbortSignal) =>
  request<History>("GET", `admin/history${topic ? `?topic=${encodeURIComponent(topic)}` : ""}`, { signal });

// ---- The balancer ----

export interface BalanceNode {
  id: number;
  rack: string | null;
  roles: string;
  state: string;
  replicas: number;
  leaders: number;
  bytes: number;
  load_bytes_per_second: number;
  nearly_full: boolean;
  down_ms: number | null;
}

export interface Move {
  shard: number;
  kind: "replica" | "leader";
  from: number | null;
  to: number;
  reason: string;
  state: "running" | "planned";
  done_bytes: number;
  total_bytes: number;
}

export interface Balance {
  state: "balanced" | "measuring" | "moving" | "degraded" | "suspended" | "paused";
  nodes: BalanceNode[];
  moves: Move[];
  crowded_shards: number[];
}

export const getBalance = (signal: AbortSignal) => request<Balance>("GET", "admin/balance", { signal });

// ---- Groups ----

export interface GroupRow {
  group: string;
  topic: string;
  kind: "queue" | "ordered" | "offsets";
  /** The sums are null if a shard of the topic is unavailable. */
  lag: number | null;
  members: number;
  paused: boolean;
  leased?: number | null;
  delayed?: number | null;
  dead?: number | null;
}

/** Only a work queue has the optional fields. */
export interface GroupPartition {
  topic: string;
  partition: number;
  kind: "queue" | "offsets";
  offset: number;
  end_offset: number;
  lag: number;
  leased?: number;
  delayed?: number;
  acknowledged?: number;
  redelivered?: number;
  dead?: number;
  lease_ms?: number;
  tries?: number;
  paused?: boolean;
  pause_reason?: string;
}

export type Member = { id: string; name: string } & (
  | { kind: "queue"; connected: boolean; leased: number }
  | { kind: "ordered"; session_left_ms: number; assignment: { topic: string; partition: number }[] }
);

export interface Lease {
  topic: string;
  partition: number;
  first_offset: number;
  last_offset: number;
  messages: number;
  member_name: string;
  delivery: number;
  left_ms: number | null;
}

export interface Group {
  group: string;
  lag: number;
  partitions: GroupPartition[];
  members: Member[];
  leases: Lease[] | null;
}

export async function listGroups(signal: AbortSignal) {
  const list = await request<{ groups: GroupRow[]; unavailable_shards: number[] }>("GET", "consumer-groups", { signal });
  list.groups.sort((a, b) => (a.group < b.group ? -1 : a.group > b.group ? 1 : 0));
  return list;
}

export const getGroup = (group: string, signal: AbortSignal) => request<Group>("GET", groupPath(group), { signal });

// ---- Work queues ----

export interface Explanation {
  topic: string;
  partition: number;
  offset: number;
  state: string;
  explanation: string | null;
  deliveries: number | null;
  failures: number | null;
  member: string | null;
  left_ms: number | null;
}

export interface Place {
  topic: string;
  partition: number;
  offset: number;
}

export const queuePath = (group: string, topic: string) => `${groupPath(group)}/${topicPath(topic)}`;

export const setPaused = (group: string, topic: string, paused: boolean) => request("POST", `${queuePath(group, topic)}/${paused ? "pause" : "resume"}`);

export function explain(group: string, { topic, partition, offset }: Place, signal: AbortSignal) {
  return request<Explanation>("GET", `${queuePath(group, topic)}/partitions/${partition}/messages/${offset}`, { signal });
}

export function listDeadLetters(group: string, topic: string, cursor: string | undefined, signal: AbortSignal) {
  const path = `${queuePath(group, topic)}/dead-letters?${new URLSearchParams({ limit: "50", ...(cursor && { cursor }) })}`;
  return request<{ dead_letters: Message[]; total: number; next_cursor: string | null }>("GET", path, { signal });
}

export interface DeadLetterSummary {
  queues: { group: string; topic: string; waiting: number; newest_at: number }[];
  complete: boolean;
}

export const summarizeDeadLetters = (signal: AbortSignal) => request<DeadLetterSummary>("GET", "admin/dead-letters", { signal });

export function redrive(group: string, topic: string, limit: number) {
  return request<{ redriven: number; undecodable: number; skipped: number; remaining: number }>("POST", `${queuePath(group, topic)}/dead-letters/redrive`, { body: { limit } });
}
