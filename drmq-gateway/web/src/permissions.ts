// SPDX-License-Identifier: Apache-2.0
// What the user may do, so that a page can leave out the rest. The brokers still check every request.
import type { Resource, Right, Session } from "./api";
import { currentSession, useSession } from "./session";

/** A role, or a right on a topic, group or transactional id. Without a name, a right on any of them is enough. */
export type Need = "admin" | "monitor" | readonly [right: Right, resource: Resource, name?: string];

/** "*" stands for any run of characters. */
function matches(pattern: string, name: string): boolean {
  const [first = "", ...others] = pattern.split("*");
  const last = others.pop();
  if (last === undefined) return name === pattern;
  let at = first.length;
  for (const part of others) {
    const found = name.indexOf(part, at);
    if (found < 0) return false;
    at = found + part.length;
  }
  return name.startsWith(first) && name.endsWith(last) && at <= name.length - last.length;
}

/** Splits dlq.GROUP.TOPIC, or dlq..N.GROUP.TOPIC for a group with N dots. */
export function splitDeadLetters(name: string) {
  const [, dots = "0", rest = ""] = /^dlq\.(?:\.(\d+)\.)?(.+)$/.exec(name) ?? [];
  const parts = rest.split(".");
  const n = Number(dots) + 1;
  return parts.length > n ? { group: parts.slice(0, n).join("."), topic: parts.slice(n).join(".") } : undefined;
}

export function deadLetterTopic(group: string, topic: string): string {
  const dots = group.split(".").length - 1;
  return `dlq.${dots > 0 ? `.${dots}.` : ""}${group}.${topic}`;
}

/** A pattern covers a dead-letter topic only if it begins with "dlq.", or matches the original topic too. */
function covers(pattern: string, resource: Resource, name: string): boolean {
  const dead = resource === "topic" && !pattern.startsWith("dlq.") && splitDeadLetters(name);
  return matches(pattern, name) && (!dead || matches(pattern, dead.topic));
}

function has(session: Session, right: Right, resource: Resource, name?: string): boolean {
  const dead = resource === "topic" && name !== undefined && splitDeadLetters(name);
  const isDenied = (kind: Resource, subject = "*") => session.denies.some((rule) => rule.resource === kind && rule.rights.includes(right) && matches(rule.pattern, subject));

  if (isDenied(resource, name) || (dead && (isDenied("topic", dead.topic) || isDenied("group", dead.group)))) return false;
  if (session.rules.some((rule) => rule.resource === resource && rule.rights.includes(right) && (name === undefined || covers(rule.pattern, resource, name)))) return true;
  // The rights on a group extend to its dead letters.
  return !!dead && right !== "write" && has(session, "read", "topic", dead.topic) && has(session, right, "group", dead.group);
}

function denial(session: Session, need: Need): string | undefined {
  if (need === "monitor") return session.role !== "user" ? undefined : "Only a monitor or an administrator may see this.";
  if (need === "admin") return session.role === "admin" ? undefined : "Only an administrator may do this.";
  const [right, resource, name] = need;
  if (has(session, right, resource, name)) return undefined;
  return `User ${session.user} may not ${right} ${name === undefined ? `any ${resource}` : `${resource} "${name}"`}.`;
}

/** For code outside of components. Until the session is known, everything is allowed. */
export function may(...needs: Need[]): boolean {
  const session = currentSession();
  return !session || needs.every((need) => !denial(session, need));
}

/** Whether lists have all topics or groups. Otherwise an empty list does not mean that there are none. */
export function useSeesAll(...resources: Resource[]): boolean {
  const { session } = useSession();
  if (session?.role !== "user") return true;
  return resources.every((resource) => session.rules.some((rule) => rule.resource === resource && rule.pattern === "*") && !session.denies.some((rule) => rule.resource === resource));
}

/** Returns a function that says why the user may not do something, or undefined if all needs are met. */
export function useDenial(): (...needs: Need[]) => string | undefined {
  const { session } = useSession();
  return (...needs) => session && needs.map((need) => denial(session, need)).find(Boolean);
}
