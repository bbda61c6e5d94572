// SPDX-License-Identifier: Apache-2.0
import { clock, color } from "../format";
import type { ClusterEvent, Shard } from "../telemetry";

const SPAN_MS = 5 * 60_000;

/** The periods of leadership of a shard, from the events that the nodes have kept. */
function periods(shard: Shard, events: ClusterEvent[], now: number) {
  const changes = events.filter((event, i) => {
    if (event.shard !== shard.id) return false;
    if (event.kind === "leader") return true;
    // A node that restarts or is cut off reports no leader although the others have one.
    const next = events.slice(i).find((later) => later.shard === shard.id && later.kind === "leader");
    return event.kind === "no-leader" && (next !== undefined || shard.leader === null);
  });
  return changes
    .map((event, i) => ({ event, from: Math.max(event.time_ms, now - SPAN_MS), to: changes[i + 1]?.time_ms ?? now }))
    .filter(({ from, to }) => to > from);
}

export function LeaderTimeline({ shards, events, now }: { shards: Shard[]; events: ClusterEvent[]; now: number }) {
  const first = Math.max(now - SPAN_MS, Math.min(now - 60_000, events[0]?.time_ms ?? now));
  const share = (ms: number) => `${(ms / (now - first)) * 100}%`;

  return (
    <div className="timeline">
      {shards.map((shard) => (
        <div key={shard.id} className="timeline-row">
          <span>Shard {shard.id}</span>
          <ol style={{ color: color(shard.id) }}>
            {periods(shard, events, now).map(({ event, from, to }) => (
              <li
                key={`${event.time_ms}-${event.kind}`}
                className={event.kind}
                style={{ left: share(from - first), width: share(to - from) }}
                title={`${clock(event.time_ms)}: ${event.text}`}
              >
                <span>
                  {event.kind === "leader" ? `Node ${event.node}` : "None"} {event.kind === "leader" && <small>term {event.term}</small>}
                </span>
              </li>
            ))}
          </ol>
        </div>
      ))}
      <div className="timeline-axis">
        <span>{clock(first)}</span>
        <span>now</span>
      </div>
    </div>
  );
}
