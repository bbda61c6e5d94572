// SPDX-License-Identifier: Apache-2.0
import type { Tone } from "../components/Badge";
import { Empty } from "../components/Empty";
import { Icon, type IconName } from "../components/Icon";
import { ago, dateTime } from "../format";
import type { ClusterEvent } from "../telemetry";

const KINDS: Record<string, [Tone, IconName] | undefined> = {
  leader: ["info", "crown"],
  "no-leader": ["warn", "warning"],
  "node-up": ["good", "check"],
  "node-down": ["bad", "cross"],
  "node-left": ["neutral", "check"],
  lag: ["warn", "clock"],
  "caught-up": ["good", "check"],
};

export function EventList({ events, now }: { events: ClusterEvent[]; now: number }) {
  if (events.length === 0) return <Empty icon="clock" title="No events yet" />;
  return (
    <ol className="events" tabIndex={0} aria-label="Events, newest first">
      {[...events].reverse().map((event) => {
        const [tone, icon] = KINDS[event.kind] ?? ["neutral", "cluster"];
        return (
          <li key={`${event.time_ms}-${event.observer}-${event.text}`} className={tone}>
            <Icon name={icon} />
            <span>{event.text}</span>
            <time title={`${dateTime(event.time_ms)}, reported by node ${event.observer}`}>{ago(event.time_ms, now)}</time>
          </li>
        );
      })}
    </ol>
  );
}
