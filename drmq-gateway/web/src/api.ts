// SPDX-License-Identifier: Apache-2.0
// The routes of the gateway that the dashboard uses. /openapi.json describes them.

const TIMEOUT_MS = 30_000;

export class ApiError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message);
  }
}

/** Paths are relative, so the gateway can be behind a proxy at any prefix. */
async function request<T>(method: string, path: string, options: { body?: object; signal?: AbortSignal } = {}): Promise<T> {
  const signal = options.signal ?? AbortSignal.timeout(TIMEOUT_MS);
  let response;
  try {
    response = await fetch(path, { method, signal, body: options.body && JSON.stringify(options.body), cache: "no-store" });
  } catch {
    throw new ApiError(`The gateway did not respond.${method === "GET" ? "" : " The request may still have taken effect."}`, 0);
  }
  if (response.ok) return (response.status === 204 ? undefined : await response.json()) as T;
  const problem = (await response.json().catch(() => ({}))) as { detail?: string };
  throw new ApiError(problem.detail ?? `The gateway responded with status ${response.status}.`, response.status);
}

const topicPath = (topic: string) => `topics/${encodeURIComponent(topic)}`;
const groupPath = (group: string) => `consumer-groups/${encodeURIComponent(group)}`;

// ---- Topics ----

export interface Partition {
  partition: number;
  first_offset: number;
  next_offset: number;
}

export interface Topic {
  partitions: Partition[];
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
  headers?: Record<string, HeaderValue | HeaderValue[]> | { key: HeaderValue; value: HeaderValue }[];
}

export const getTopic = (topic: string, signal: AbortSignal) => request<Topic>("GET", topicPath(topic), { signal });
export const createTopic = (topic: string, partitions: number) => request("POST", topicPath(topic), { body: { num_partitions: partitions } });
export const deleteTopic = (topic: string) => request("DELETE", topicPath(topic));

export function produce(topic: string, body: { key?: string; value: string; headers: Record<string, string[]>; partition?: number }) {
  return request<{ partition: number; offset: number }>("POST", `${topicPath(topic)}/produce`, { body });
}

export async function consume(topic: string, partition: number, offset: number, limit: number, signal: AbortSignal) {
  const path = `${topicPath(topic)}/partitions/${partition}/consume?offset=${offset}&limit=${limit}`;
  return (await request<{ messages: Message[] }>("GET", path, { signal })).messages;
}

// ---- Groups ----

export interface GroupRow {
  group: string;
  topic: string;
  kind: "queue" | "ordered" | "offsets";
  lag: number;
  members: number;
  paused: boolean;
  leased?: number;
  dead?: number;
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
  const { groups } = await request<{ groups: GroupRow[] }>("GET", "consumer-groups", { signal });
  return groups.sort((a, b) => (a.group < b.group ? -1 : a.group > b.group ? 1 : 0));
}

export const getGroup = (group: string, signal: AbortSignal) => request<Group>("GET", groupPath(group), { signal });
