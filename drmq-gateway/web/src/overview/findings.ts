// SPDX-License-Identifier: Apache-2.0
// Shows the cluster's problems, and finds the groups, topics and transactions that need attention.
import { mirrorProblem, type Mirror, type Schedule, type Transaction } from "../admin-api";
import type { DeadLetterSummary, GroupRow } from "../api";
import { ago, bytes, count, plural, roughly } from "../format";
import { link } from "../hooks";
import { withQuery } from "../jobs/api";
import { viewLink } from "../jobs/links";
import { hasFailed } from "../jobs/schedules";
import { deadLetterTopic, may } from "../permissions";
import type { Cluster, ClusterProblem } from "../telemetry";

export interface Finding {
  tone: "bad" | "warn";
  subject: string;
  text: string;
  href: string;
}

export interface Reading {
  time: number;
  backlog: number;
}

export const TREND_MS = 60_000;
const READINGS_MIN = 4;
const GROWTH_MIN = 5;
const DISK_FREE_MIN = 0.05;
export const TRANSACTION_AGE_MS = 60_000;
// The thresholds of the alert rules.
const MIRROR_LAG_MS = 60_000;
const OLDEST_DUE_MS = 600_000;

/**
 * A backlog grows if all its newer readings are above all older ones. A few seconds of incoming messages are
 * normal, and more for a group that commits offsets at intervals.
 */
function growth(row: GroupRow, readings: Reading[], rateIn: number): string | undefined {
  const [first, last] = [readings[0], readings.at(-1)];
  if (!first || !last || readings.length < READINGS_MIN) return undefined;
  const values = readings.map((reading) => reading.backlog);
  const third = Math.max(2, Math.floor(values.length / 3));
  const isGrowing = Math.min(...values.slice(-third)) > Math.max(...values.slice(0, third)) && last.backlog - first.backlog >= GROWTH_MIN;
  if (!isGrowing || last.backlog <= rateIn * (row.kind === "queue" ? 2 : 6)) return undefined;
  return `${count(last.backlog - first.backlog)} more than ${roughly(last.time - first.time)} ago`;
}

export function groupFinding(row: GroupRow, readings: Reading[], rateIn: number): Finding | undefined {
  const backlog = row.due ?? 0;
  const about = { subject: row.group, href: link("groups", row.group) };
  const waiting = `${plural(backlog, "message")} waiting in ${row.topic}`;
  const more = growth(row, readings, rateIn);
  // Workers that poll over HTTP are members only while they poll.
  const isShrinking = backlog < (readings[0]?.backlog ?? 0);

  if (row.paused) return { ...about, tone: "warn", text: `is paused, with ${waiting}` };
  if ((row.oldest_due_ms ?? 0) > OLDEST_DUE_MS) return { ...about, tone: "bad", text: `has ${row.kind === "queue" && row.members === 0 ? "no workers, and " : ""}${waiting}, the oldest for ${roughly(row.oldest_due_ms)}` };
  if (row.kind === "queue" && row.members === 0 && backlog > 0 && !isShrinking) return { ...about, tone: more ? "bad" : "warn", text: `has no workers, and ${waiting}${more ? `, ${more}` : ""}` };
  return more ? { ...about, tone: "bad", text: `is falling behind: ${waiting}, ${more}` } : undefined;
}

export function deadLetterFindings(summary: DeadLetterSummary | undefined, groups: GroupRow[], now: number): Finding[] {
  return [...(summary?.queues ?? [])]
    .sort((a, b) => b.newest_at - a.newest_at)
    .map(({ group, topic, waiting, newest_at }) => ({
      tone: "bad",
      subject: group,
      text: `has ${plural(waiting, "dead letter")} from ${topic}, the newest ${ago(newest_at, now)}`,
      // The Jobs area has only work queues.
      href: groups.some((row) => row.group === group && row.topic === topic && row.kind === "queue")
        ? viewLink("failures", { topic, group })
        : link("topics", deadLetterTopic(group, topic)),
    }));
}

export function diskFindings(cluster: Cluster | null): Finding[] {
  return (cluster?.nodes ?? []).flatMap(({ id, details }) =>
    details && details.disk_free_bytes < details.disk_total_bytes * DISK_FREE_MIN
      ? { tone: "warn", subject: `Node ${id}`, text: `has only ${bytes(details.disk_free_bytes)} of disk space left`, href: link("cluster") }
      : [],
  );
}

export function mirrorFinding(mirror: Mirror): Finding | undefined {
  const about = { subject: mirror.topic, href: withQuery(link("mirrors"), { filter: mirror.topic }) };
  const problem = mirrorProblem(mirror);

  if (problem) return { ...about, tone: "bad", text: `is not being mirrored: ${problem}` };
  return (mirror.lag_ms ?? 0) > MIRROR_LAG_MS ? { ...about, tone: "warn", text: `is ${roughly(mirror.lag_ms)} behind the source of its mirror` } : undefined;
}

/** The page for a problem, by the first word of its code. */
const PAGES = new Map([["cold", "cold"], ["mirrors", "mirrors"], ["schedules", "schedules"], ["transaction", "transactions"]]);

export function problemFinding({ code, severity, text, action }: ClusterProblem): Finding {
  const page = PAGES.get(code.split("-")[0] ?? "") ?? "cluster";
  return { tone: severity === "notice" ? "warn" : "bad", subject: code, text: `${text}. ${action}`, href: link(page === "cold" && !may("monitor") ? "cluster" : page) };
}

export function transactionFinding({ id, age_ms, num_partitions }: Transaction): Finding | undefined {
  if ((age_ms ?? 0) <= TRANSACTION_AGE_MS) return undefined;
  return { tone: "warn", subject: id, text: `has had a transaction open for ${roughly(age_ms)}, which holds back the readers of ${plural(num_partitions, "partition")}`, href: withQuery(link("transactions"), { filter: id }) };
}

export function scheduleFinding(schedule: Schedule): Finding | undefined {
  const { name, state, problem, last_state } = schedule;
  const about = { subject: name, href: withQuery(link("schedules"), { filter: name }) };

  if (state === "paused") return undefined;
  if (problem) return { ...about, tone: "bad", text: `cannot fire: ${problem}` };
  return hasFailed(schedule) ? { ...about, tone: "bad", text: `is a schedule whose last job has failed (${last_state})` } : undefined;
}
