// SPDX-License-Identifier: Apache-2.0
// The routes of the gateway that the dashboard uses. openapi-types.js generates their types.

import type { Requests, Responses, Schemas } from "./openapi";

const TIMEOUT_MS = 30_000;

/** The gateway wants a login. */
export class LoginError extends Error {}

/** No node can check a login, because the cluster has no quorum. */
export class QuorumError extends Error {}

export class NotFoundError extends Error {}

/** Receives a "denied" event for each such response, except those of the session's own routes. */
export const logins = new EventTarget();

/** With this header, the gateway does not make the browser ask for a password. */
const headers = { "X-Requested-With": "drmq-dashboard" };

/** A browser or a proxy would take some names of groups and users for parts of the path, so those go into the query. */
function protectName(path: string): string {
  const name = /^[^/?]+\/([^/?]+)/.exec(path)?.[1] ?? "";
  return /%2F|^\.\.?$/.test(name) ? `${path.replace(`/${name}`, "/*")}${path.includes("?") ? "&" : "?"}_name=${name}` : path;
}

/** Paths are relative, so the gateway can be behind a proxy at any prefix. */
export async function request<T>(method: string, path: string, options: { body?: object; signal?: AbortSignal; headers?: object } = {}): Promise<T> {
  const signal = options.signal ?? AbortSignal.timeout(TIMEOUT_MS);
  let response;
  try {
    response = await fetch(protectName(path), { method, signal, headers: { ...headers, ...options.headers }, body: options.body && JSON.stringify(options.body), cache: "no-store" });
  } catch {
    throw new Error(`The gateway did not respond.${method === "GET" ? "" : " The request may still have taken effect."}`);
  }
  if (response.ok) return (response.status === 202 || response.status === 204 ? undefined : await response.json()) as T;
  const problem = (await response.json().catch(() => ({}))) as Partial<Schemas["Problem"]>;
  const text = problem.detail ?? `The gateway responded with status ${response.status}.`;
  if (problem.no_quorum) throw new QuorumError(text);
  if (response.status === 404) throw new NotFoundError(text);
  if (response.status !== 401) throw new Error(text);
  if (path !== "session" && path !== "oidc") logins.dispatchEvent(new Event("denied"));
  throw new LoginError(text);
}

/** URLSearchParams would write a space as "+". */
export const queryString = (query: object) => Object.entries(query).flatMap(([name, value]) => (value === undefined ? [] : `${name}=${encodeURIComponent(String(value))}`)).join("&");

export const topicPath = (topic: string) => `topics/${encodeURIComponent(topic)}`;
export const groupPath = (group: string) => `consumer-groups/${encodeURIComponent(group)}`;

// ---- The session ----

export type Right = Session["rules"][number]["rights"][number];
export type Resource = Session["rules"][number]["resource"];
export type Session = Responses["getSession"];

export const getSession = () => request<Session>("GET", "session");
export const logIn = (user: string, password: string) => request("POST", "session", { body: { user, password } });
export const logOut = (session: Session) => request("DELETE", session.expires_in_ms === undefined ? "session" : "oidc");

export type Provider = Responses["getProvider"];

export const getProvider = () => request<Provider>("GET", "oidc");
export const redeemCode = (body: Requests["redeemCode"]) => request("POST", "oidc", { body });
export const renewSession = () => request("PUT", "oidc");

// ---- Topics ----

export type Partition = Schemas["Partition"];
/** Fields are missing only in the response that creates a topic. */
export type Topic = Required<Schemas["Topic"]>;
export type Settings = Schemas["TopicSettings"];
/** The sums are null if a shard did not respond. */
export type TopicRow = Schemas["TopicUsage"];
export type Usage = Responses["getTopicUsage"];
export type HeaderValue = Schemas["Bytes"];
export type Message = Schemas["Message"];

export const getTopic = (topic: string, signal?: AbortSignal) => request<Topic>("GET", topicPath(topic), { signal });
export const getUsage = (topic: string, signal: AbortSignal) => request<Usage>("GET", `${topicPath(topic)}/usage`, { signal });
export const getUsageBefore = (topic: string, ageMs: number, signal: AbortSignal) => request<Usage>("GET", `${topicPath(topic)}/usage?before=-${ageMs}ms`, { signal });
export const listTopics = async (signal: AbortSignal) => (await request<Responses["listTopicUsage"]>("GET", "admin/topic-usage?all=false", { signal })).topics;
export const changeSettings = (topic: string, body: Settings) => request("PATCH", `${topicPath(topic)}/settings`, { body });
export const getReplicas = (topic: string, signal: AbortSignal) => request<Schemas["TopicReplicas"]>("GET", `${topicPath(topic)}/replicas`, { signal });
export const changeReplicas = (topic: string, body: Requests["changeReplicas"]) => request("PUT", `${topicPath(topic)}/replicas`, { body });
export const purgeTopic = (topic: string) => request<Responses["purgeTopic"]>("POST", `${topicPath(topic)}/purge`);
export const createTopic = (topic: string, body: Requests["createTopic"]) => request("POST", topicPath(topic), { body });
export const deleteTopic = (topic: string, withDeadLetters: boolean) => request("DELETE", `${topicPath(topic)}?dead_letters=${withDeadLetters}`);

/** It never creates the topic. */
export function produce(topic: string, body: Schemas["OutgoingMessage"]) {
  return request<Extract<Responses["produce"], Place>>("POST", `${topicPath(topic)}/produce`, { body, headers: { "Drmq-Needs-Topic": "1" } });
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

export type MessagePage = Responses["browseMessages"];

export function getMessages(topic: string, query: MessageQuery, signal?: AbortSignal) {
  return request<MessagePage>("GET", `${topicPath(topic)}/messages?${queryString(query)}`, { signal });
}

// ---- The last hour ----

export type History = Responses["getHistory"];

export const getHistory = (topic: string | undefined, signal: AbortSignal) =>
  request<History>("GET", `admin/history${topic ? `?topic=${encodeURIComponent(topic)}` : ""}`, { signal });

// ---- The balancer ----

export type BalanceNode = Balance["nodes"][number];
export type Move = Balance["moves"][number];
export type Split = Balance["splits"][number];
export type Balance = Schemas["Balance"];

export const getBalance = (signal: AbortSignal) => request<Balance>("GET", "admin/balance", { signal });

// ---- Groups ----

export type GroupRow = Responses["listGroups"]["groups"][number];
/** Only a work queue has the optional fields. */
export type GroupPartition = Group["partitions"][number];
export type Member = Group["members"][number];
export type Lease = Group["leases"][number];
export type Group = Responses["describeGroup"];

/** The internal group that keeps track of retried and deleted dead letters. */
const REDRIVE_GROUP = "drmqctl-redrive";

export async function listGroups(signal: AbortSignal, assumed = false) {
  const list = await request<Responses["listGroups"]>("GET", `consumer-groups?all=false${assumed ? "&assumed=true" : ""}`, { signal });
  list.groups = list.groups.filter((row) => row.group !== REDRIVE_GROUP);
  list.groups.sort((a, b) => (a.group < b.group ? -1 : a.group > b.group ? 1 : 0));
  return list;
}

export const getGroup = (group: string, signal: AbortSignal) => request<Group>("GET", groupPath(group), { signal });
export const getGroupSettings = (group: string, signal: AbortSignal) => request<Schemas["GroupSettings"]>("GET", `${groupPath(group)}/settings`, { signal });

// ---- Work queues ----

export type Explanation = Responses["explainMessage"];
export type Place = Schemas["PartitionOffset"];

export const queuePath = (group: string, topic: string) => `${groupPath(group)}/${topicPath(topic)}`;

export const setPaused = (group: string, topic: string, paused: boolean) => request("POST", `${queuePath(group, topic)}/${paused ? "pause" : "resume"}`);

export function explain(group: string, { topic, partition, offset }: Place, signal: AbortSignal) {
  return request<Explanation>("GET", `${queuePath(group, topic)}/partitions/${partition}/messages/${offset}`, { signal });
}

export type DeadLetterSummary = Responses["summarizeDeadLetters"];

export const summarizeDeadLetters = (signal: AbortSignal) => request<DeadLetterSummary>("GET", "admin/dead-letters", { signal });

export function redrive(group: string, topic: string, limit: number, allGroups: boolean) {
  return request<Responses["redriveDeadLetters"]>("POST", `${queuePath(group, topic)}/dead-letters/redrive`, { body: { limit, all_groups: allGroups } });
}
