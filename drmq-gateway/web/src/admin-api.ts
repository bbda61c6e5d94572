// SPDX-License-Identifier: Apache-2.0
// The routes for schedules, users and other administration. /openapi.json describes them.
import { groupPath, queuePath, request } from "./api";
import type { Requests, Responses, Schemas } from "./openapi";

const list =
  <T>(path: string, field: string) =>
  async (signal: AbortSignal) =>
    (await request<Record<string, T[] | undefined>>("GET", path, { signal }))[field] ?? [];

// ---- Schedules ----

export type Schedule = Schemas["Schedule"];

const schedulePath = (name: string) => `schedules/${encodeURIComponent(name)}`;
export const listSchedules = list<Schedule>("schedules", "schedules");
export const addSchedule = (name: string, body: Requests["addSchedule"]) => request("POST", schedulePath(name), { body });
export const getSchedule = (name: string) => request<Schedule>("GET", schedulePath(name));
export const replaceSchedule = (name: string, body: Requests["declareSchedule"]) => request("PUT", schedulePath(name), { body });
export const changeSchedule = (name: string, action: "pause" | "resume" | "run") => request("POST", `${schedulePath(name)}/${action}`);
export const removeSchedule = (name: string) => request("DELETE", schedulePath(name));

// ---- The progress of groups ----

export type Reset = Requests["resetGroup"];
export type ResetRow = Responses["resetGroup"]["partitions"][number];

export const resetGroup = (group: string, topic: string, body: Reset) => request<Responses["resetGroup"]>("POST", `${queuePath(group, topic)}/reset`, { body });
export const deleteGroup = (group: string) => request("DELETE", groupPath(group));

// ---- Users ----

export type Quotas = Required<Omit<Requests["changeUser"], "password" | "role">>;
export type Role = Requests["addUser"]["role"];
export type User = Responses["listUsers"]["users"][number];
export type Rule = Responses["listRules"]["rules"][number];
export type Token = Responses["listTokens"]["tokens"][number];
export type UserTraffic = Responses["listConnections"]["users"][number];
export type Connection = Responses["listConnections"]["connections"][number];

const userPath = (user: string) => `users/${encodeURIComponent(user)}`;
export const listUsers = list<User>("users", "users");
export const addUser = (user: string, body: Requests["addUser"]) => request("POST", userPath(user), { body });
export const changeUser = (user: string, body: Requests["changeUser"]) => request("PATCH", userPath(user), { body });
export const removeUser = (user: string) => request("DELETE", userPath(user));
export type Acl = Schemas["Acl"];
export const listAcls = list<Acl>("rules", "acls");
export const changeAcl = (action: "add" | "remove", body: Acl) => request("POST", `acls/${action}`, { body });
export const listRules = list<Rule>("rules", "rules");
export const changeRule = (action: "allow" | "revoke", { user, ...body }: Rule) => request("POST", `${userPath(user)}/rules/${action}`, { body });
export const listTokens = list<Token>("tokens", "tokens");
export const createToken = (user: string, body: Requests["createUserToken"]) => request<Responses["createUserToken"]>("POST", `${userPath(user)}/tokens`, { body });
export const revokeToken = (id: string) => request("DELETE", `tokens/${id}`);
export const listConnections = (signal: AbortSignal) =>
  request<Responses["listConnections"]>("GET", "connections", { signal });

// ---- Transactions ----

export type Transaction = Responses["listTransactions"]["transactions"][number];

export const listTransactions = list<Transaction>("transactions", "transactions");
export const getTransaction = async (id: string, signal: AbortSignal) => (await list<Transaction>(`transactions?id=${encodeURIComponent(id)}`, "transactions")(signal))[0];
export const abortTransaction = (id: string) => request("POST", "transactions/abort", { body: { id } });

// ---- Mirrors ----

export type Mirror = Schemas["Mirror"];

/** Says why a topic is not being copied. */
export const mirrorProblem = (m: Mirror) => m.problem ?? (m.exited && m.state === "mirroring" ? "drmq-mirror has exited" : null);

export const listMirrors = list<Mirror>("mirrors", "mirrors");
export const promoteMirror = (topic: string, force: boolean) =>
  request<Responses["promoteMirror"]>("POST", `mirrors/${encodeURIComponent(topic)}/promote`, { body: { force } });

// ---- Cold storage ----

export type Cold = Schemas["ColdStatus"];

export const getCold = (signal: AbortSignal) => request<Cold>("GET", "admin/cold", { signal });
export const flushCold = () => request("POST", "admin/cold/flush");
