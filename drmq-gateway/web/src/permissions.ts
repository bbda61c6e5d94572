// SPDX-License-Identifier: Apache-2.0
// What the user may do, so that a page can disable the rest. The brokers still check every request.
import type { Resource, Right, Session } from "./api";
import { useSession } from "./session";

/** "admin", or a right on a topic, group or transactional id. Without a name, a right on any of them is enough. */
export type Need = "admin" | readonly [right: Right, resource: Resource, name?: string];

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
  if (session.rules.some((rule) => rule.resource === resource && rule.rights.includes(right) && (name === undefined || covers(rule.pattern, resource, name)))) return true;
  // The rights on a group extend to its dead letters.
  const dead = resource === "topic" && right !== "write" && name !== undefined && splitDeadLetters(name);
  return !!dead && has(session, "read", "topic", dead.topic) && has(session, right, "group", dead.group);
}

function denial(session: Session, need: Need): string | undefined {
  if (session.read_only && need[0] !== "read") return "This session is read-only.";
  if (need === "admin") return session.role === "admin" ? undefined : "Only an administrator may do this.";
  const [right, resource, name] = need;
  if (has(session, right, resource, name)) return undefined;
  return `User ${session.user} may not ${right} ${name === undefined ? `any ${resource}` : `${resource} "${name}"`}.`;
}

/** Returns a function that says why the user may not do something, or undefined if all needs are met. */
export function useDenial(): (...needs: Need[]) => string | undefined {
  const { session } = useSession();
  return (...needs) => session && needs.map((need) => denial(session, need)).find(Boolean);
}
