// SPDX-License-Identifier: Apache-2.0
import { useState } from "react";
import { listGroups, summarizeDeadLetters, type DeadLetterSummary, type GroupRow } from "../api";
import { Card } from "../components/Card";
import { Icon } from "../components/Icon";
import { currentSample, useFeed } from "../feed";
import { usePoll } from "../hooks";
import { trafficIn } from "../topics/traffic";
import { backlogOf, deadLetterFindings, diskFindings, groupFinding, TREND_MS, type Reading } from "./findings";

const SHOWN = 6;
/** The group that redrives dead letters. Its backlog is those letters. */
const REDRIVE_GROUP = "drmqctl-redrive";

/** Recent backlogs by group and topic. They outlive the page, so a trend survives a visit to another one. */
let readings = new Map<string, Reading[]>();
const keyOf = (row: GroupRow) => `${row.group}/${row.topic}`;

async function loadGroups(signal: AbortSignal) {
  const list = await listGroups(signal);
  const time = performance.now();
  readings = new Map(
    list.groups.map((row) => {
      const backlog = backlogOf(row);
      const recent = (readings.get(keyOf(row)) ?? []).filter((reading) => time - reading.time < TREND_MS);
      return [keyOf(row), backlog === null ? [] : [...recent, { time, backlog }]];
    }),
  );
  return list;
}

const nothing = () => Promise.resolve(undefined);

export function Attention() {
  const feed = useFeed();
  // Without a leader of shard 0, these requests would only keep the gateway's threads waiting.
  const canAsk = !!feed.cluster?.shards[0]?.leader;
  const groups = usePoll<Awaited<ReturnType<typeof listGroups>> | undefined>(canAsk ? loadGroups : nothing, 2000);
  const dead = usePoll<DeadLetterSummary | undefined>(canAsk ? summarizeDeadLetters : nothing, 5000);
  const [showsAll, setShowsAll] = useState(false);

  const traffic = trafficIn(currentSample(feed));
  const rows = (groups.data?.groups ?? []).filter((row) => row.group !== REDRIVE_GROUP).sort((a, b) => (b.lag ?? 0) - (a.lag ?? 0));
  const findings = [
    ...diskFindings(feed.cluster),
    ...rows.flatMap((row) => groupFinding(row, readings.get(keyOf(row)) ?? [], traffic(row.topic)?.messages_in ?? 0) ?? []),
    ...deadLetterFindings(dead.data, rows, feed.now),
  ].sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));

  function hint() {
    const isPartial = groups.error || dead.error || dead.data?.complete === false || groups.data?.unavailable_shards.length || feed.cluster?.health.state === "no-quorum";
    if (isPartial) return "Not all groups and dead letters can be checked at the moment.";
    if (!groups.data || !dead.data) return "Checking";
    return findings.length === 0 ? "No dead letters, and no group is paused, without workers or falling behind." : undefined;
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
