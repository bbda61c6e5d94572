// SPDX-License-Identifier: Apache-2.0
// Finds and kills the programs that a child has started, also in other process groups and sessions.
import { readFileSync, readdirSync, readlinkSync } from "node:fs";

// A program can start another just before it is killed.
const KILL_ROUNDS = 20;

/** Any process can end at any time, and only Linux has /proc. */
function attempt<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch {
    return undefined;
  }
}

/** Adds the sessions that descend from `sessions`, and returns the live processes of all. */
function members(sessions: Set<number>): number[] {
  // If /proc belongs to another PID namespace, it is ignored, because its pids would name other processes here.
  const isOurs = attempt(() => readlinkSync("/proc/self")) === String(process.pid);
  const table = ((isOurs && attempt(() => readdirSync("/proc"))) || []).filter(Number).flatMap((name) => {
    const [state, parent, , session] =
      attempt(() => readFileSync(`/proc/${name}/stat`, "latin1"))
        ?.split(") ")
        .at(-1)
        ?.split(" ") ?? [];
    return session && state !== "Z" ? [{ pid: Number(name), parent: Number(parent), session: Number(session) }] : [];
  });
  for (;;) {
    const { size } = sessions;
    const found = new Set(table.filter(({ session }) => sessions.has(session)).map(({ pid }) => pid));
    for (const { parent, session } of table) if (found.has(parent)) sessions.add(session);
    if (sessions.size === size) return [...found];
  }
}

export function hasPrograms(leader: number): boolean {
  return members(new Set([leader])).some((pid) => pid !== leader);
}

/** `leader` has started a session, and may be the caller. */
export function killFamily(leader: number): void {
  const sessions = new Set([leader]);
  const killed = new Set([process.pid]);
  for (let round = 0; round < KILL_ROUNDS; round++) {
    const found = members(sessions).filter((pid) => !killed.has(pid));
    if (found.length === 0) break;
    // The leader must not see its programs fail.
    for (const pid of found.sort((a, b) => Number(b === leader) - Number(a === leader))) {
      attempt(() => process.kill(pid, "SIGKILL"));
      killed.add(pid);
    }
  }
  attempt(() => process.kill(-leader, "SIGKILL"));
}
