// SPDX-License-Identifier: Apache-2.0
import { useFeed } from "../feed";
import { plural } from "../format";
import { Icon } from "./Icon";

export const HEALTH = {
  healthy: { title: "Healthy", tone: "good", icon: "check" },
  degraded: { title: "Degraded", tone: "warn", icon: "warning" },
  "no-quorum": { title: "Unavailable", tone: "bad", icon: "cross" },
} as const;

const UNKNOWN = { title: "Health unknown", tone: "neutral", icon: "clock" } as const;

export function HealthSummary() {
  const { cluster, status } = useFeed();
  const health = status === "live" ? cluster?.health : undefined;
  const { title, tone, icon } = health ? HEALTH[health.state] : UNKNOWN;

  return (
    <section className={`health ${tone}`} aria-label="Health">
      <span className="health-icon">
        <Icon name={icon} />
      </span>
      <div role="status">
        <strong>{title}</strong>
        <p>{health?.text ?? "Waiting for the cluster to respond."}</p>
      </div>
      {cluster && (
        <small>
          {[plural(cluster.shards.length, "shard"), plural(cluster.topics, "topic"), plural(cluster.partitions, "partition")].join(" · ")}
        </small>
      )}
    </section>
  );
}
