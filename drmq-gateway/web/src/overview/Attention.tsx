// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { listMirrors, listSchedules, listTransactions } from "../admin-api";
import { listGroups, summarizeDeadLetters, type GroupRow } from "../api";
import { Card } from "../components/Card";
import { Icon } from "../components/Icon";
import { currentSample, useFeed } from "../feed";
import { usePoll } from "../hooks";
import { useSeesAll } from "../permissions";
import { trafficIn } from "../topics/traffic";
import { deadLetterFindings, diskFindings, groupFinding, mirrorFinding, problemFinding, scheduleFinding, transactionFinding, TREND_MS, type Reading } from "./findings";

const SHOWN = 6;

/** Recent backlogs by group and topic. They outlive the page, so a trend survives a visit to another one. */
let readings = new Map<string, Reading[]>();
const keyOf = (row: GroupRow) => `${row.group}/${row.topic}`;

async function loadGroups(signal: AbortSignal) {
  const list = await listGroups(signal);
  const time = performance.now();
  readings = new Map(
    list.groups.map((row) => {
      const backlog = row.due;
      const recent = (readings.get(keyOf(row)) ?? []).filter((reading) => time - reading.time < TREND_MS);
      return [keyOf(row), backlog === null ? [] : [...recent, { time, backlog }]];
    }),
  );
  return list;
}

const nothing = () => Promise.resolve(undefined);

function useCheck<T>(isEnabled: boolean, load: (signal: AbortSignal) => Promise<T>, intervalMs = 5000) {
  const polled = usePoll<T | undefined>(isEnabled ? load : nothing, intervalMs);
  return { ...polled, isPending: isEnabled && !polled.data };
}

export function Attention() {
  const feed = useFeed();
  // Without a leader of shard 0, these requests would only keep the gateway's threads waiting.
  const canAsk = !!feed.cluster?.shards[0]?.leader;
  const groups = useCheck(canAsk, loadGroups, 2000);
  const dead = useCheck(canAsk, summarizeDeadLetters);
  const mirrors = useCheck(canAsk, listMirrors);
  const transactions = useCheck(canAsk, listTransactions);
  const schedules = useCheck(canAsk, listSchedules);
  const checks = [groups, dead, mirrors, transactions, schedules];
  const seesAll = useSeesAll("topic", "group");
  const [showsAll, setShowsAll] = useState(false);

  const traffic = trafficIn(currentSample(feed));
  const rows = [...(groups.data?.groups ?? [])].sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0));
  const findings = [
    ...(feed.cluster?.problems ?? []).map(problemFinding),
    ...diskFindings(feed.cluster),
    ...(transactions.data ?? []).flatMap((transaction) => transactionFinding(transaction) ?? []),
    ...rows.flatMap((row) => groupFinding(row, readings.get(keyOf(row)) ?? [], traffic(row.topic)?.messages_in ?? 0) ?? []),
    ...deadLetterFindings(dead.data, rows, feed.now),
    ...(schedules.data ?? []).flatMap((schedule) => scheduleFinding(schedule) ?? []),
    ...(mirrors.data ?? []).flatMap((mirror) => mirrorFinding(mirror) ?? []),
  ].sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));

  function hint() {
    const isPartial = checks.some((check) => check.error) || dead.data?.complete === false || groups.data?.unavailable_shards.length || feed.cluster?.health.state === "no-quorum";
    if (isPartial) return "Not everything can be checked at the moment.";
    if (!canAsk || checks.some((check) => check.isPending)) return "Checking";
    if (findings.length > 0) return undefined;
    return `${seesAll ? "No" : "Among the topics and groups that you may see, there are no"} dead letters, and nothing is stuck or falling behind.`;
  }

  return (
    <Card
      title="Needs attention"
      hint={hint()}
      actions={
        findings.length > SHOWN && (
          <button className="text-button" onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? "Show fewer" : `Show all ${findings.length}`}
          </button>
        )
      }
    >
      <ul className="findings">
        {findings.slice(0, showsAll ? undefined : SHOWN).map(({ tone, subject, text, href }, i) => (
          <li key={i} className={tone}>
            <a href={href}>
              <Icon name="warning" />
              <span>
                <strong>{subject}</strong> {text}
              </span>
              <Icon name="right" />
            </a>
          </li>
        ))}
      </ul>
    </Card>
  );
}
