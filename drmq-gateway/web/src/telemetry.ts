// SPDX-License-Identifier: Apache-2.0
// The messages that the gateway sends on the WebSocket /live. See drmq-gateway(8).

/** Rates per second. */
export interface Traffic {
  messages_in: number;
  bytes_in: number;
  messages_out: number;
  bytes_out: number;
}

export interface Rates extends Traffic {
  disk_bytes_written: number;
  /** Processor seconds per second. */
  cpu: number;
}

export interface Percentiles {
  p50: number;
  p95: number;
  p99: number;
}

/** One second of the whole cluster, or `span_ms` of its history. A latency is null if nothing was timed. */
export interface Point extends Record<keyof Traffic, number | null> {
  time_ms: number;
  span_ms?: number;
  disk_bytes_written: number;
  log_bytes: number;
  /** Null while a shard has no leader, or its leader does not respond. The history lacks it. */
  group_lag?: number | null;
  produce_ms: Percentiles | null;
  fetch_ms: Percentiles | null;
  sync_ms: Percentiles | null;
}

export interface NodeDetails {
  version: string;
  sync: string;
  uptime_seconds: number;
  connections: number;
  resident_bytes: number;
  disk_free_bytes: number;
  disk_total_bytes: number;
  log_bytes: number;
  short_of_space: boolean;
  damaged: boolean;
  shortfalls: string[];
}

export interface ClusterNode {
  id: number;
  address: string;
  /** What the administrator asked for: active, draining or leaving. */
  state: string;
  status: "up" | "down" | "isolated" | "expected";
  links: { id: number; rtt_usec: number }[];
  /** Null if the node does not respond to the gateway. */
  details: NodeDetails | null;
}

export interface Replica {
  /** The id of the node. */
  id: number;
  role: "leader" | "follower" | "candidate" | "learner" | "offline";
  /** Only the leader knows this. */
  progress: {
    active: boolean;
    damaged: boolean;
    state: string;
    match_index: number;
    lag_entries: number;
    lag_bytes: number;
    lag_ms: number;
  } | null;
}

export interface Shard {
  id: number;
  leader: number | null;
  term: number;
  commit_index: number;
  replicas: Replica[];
}

export interface ClusterEvent {
  time_ms: number;
  kind: string;
  text: string;
  node: number;
  shard: number | null;
  term: number;
  /** The node that reported the event. */
  observer: number;
}

export interface ClusterProblem {
  code: string;
  severity: "notice" | "degraded" | "critical" | "unavailable";
  node: number | null;
  shard: number | null;
  text: string;
  action: string;
}

export interface Cluster {
  type: "cluster";
  time_ms: number;
  cluster_id: string;
  health: { state: "healthy" | "degraded" | "no-quorum"; text: string };
  problems: ClusterProblem[];
  topics: number;
  partitions: number;
  nodes: ClusterNode[];
  shards: Shard[];
}

export interface Sample {
  type: "sample";
  point: Point & Rates;
  nodes: (Rates & { id: number })[];
  /** The 100 busiest topics. */
  topics: (Traffic & { name: string })[];
}

export type Telemetry =
  | { type: "denied"; error: string }
  | Cluster
  | Sample
  | { type: "history"; points: Point[] }
  | { type: "events"; events: ClusterEvent[] }
  | { type: "connecting" | "unreachable"; time_ms: number; error: string };
