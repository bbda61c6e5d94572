// SPDX-License-Identifier: Apache-2.0
// The connection to /live, and the state that its messages build up.
import { useSyncExternalStore } from "react";
import { logins } from "./api";
import type { Cluster, ClusterEvent, Point, Sample, Telemetry } from "./telemetry";

const POINTS_MAX = 900;
const SAMPLES_MAX = 300;
/** The gateway sends a message every second. */
const SILENCE_MS = 6000;
const RETRY_MAX_MS = 4000;
/** A feed that is denied after this long has outlived its token, and is opened again at once. */
const QUIET_RETRY_MS = 1500;

export interface Feed {
  /** "unreachable": the gateway reaches no node. "disconnected": the browser does not reach the gateway. */
  status: "connecting" | "live" | "unreachable" | "disconnected";
  error: string;
  /** The gateway's clock, which may differ from the browser's. */
  now: number;
  /** The last known state. It is kept while the feed is down. */
  cluster: Cluster | null;
  points: Point[];
  samples: Sample[];
  events: ClusterEvent[];
}

let feed: Feed = { status: "connecting", error: "", now: Date.now(), cluster: null, points: [], samples: [], events: [] };
const listeners = new Set<() => void>();

function change(fields: Partial<Feed>) {
  feed = { ...feed, ...fields };
  listeners.forEach((listener) => listener());
}

function receive(message: Telemetry) {
  switch (message.type) {
    case "cluster":
      return change({ status: "live", error: "", cluster: message, now: message.time_ms });
    case "sample":
      return change({
        points: [...feed.points, message.point].slice(-POINTS_MAX),
        samples: [...feed.samples, message].slice(-SAMPLES_MAX),
        now: message.point.time_ms,
      });
    case "history": {
      const first = message.points[0]?.time_ms ?? Infinity;
      return change({ points: [...feed.points.filter((p) => p.time_ms < first), ...message.points].slice(-POINTS_MAX) });
    }
    case "events":
      return change({ events: message.events });
    case "denied":
      return; // the gateway closes the connection next
    case "connecting":
    case "unreachable":
      return change({ status: message.type, error: message.error, now: message.time_ms });
  }
}

let isWanted = false;
let isConnected = false;

/** The feed is not retried while the login page is shown. */
export function wantFeed(on: boolean) {
  isWanted = on;
  if (on && !isConnected) connect();
}

function connect(retryMs = 250) {
  isConnected = isWanted;
  if (!isWanted) return;
  const url = new URL("live", location.href);
  url.protocol = url.protocol.replace("http", "ws");
  const socket = new WebSocket(url);
  let timer = setTimeout(lose, SILENCE_MS);
  let hasExpired = false;
  const begin = performance.now();

  function lose() {
    clearTimeout(timer);
    socket.onclose = socket.onmessage = null;
    socket.close();
    // The cookie may hold the successor of the token by now.
    if (hasExpired) return connect(retryMs);
    change({ status: "disconnected" });
    // A browser does not reveal the status of a failed handshake.
    logins.dispatchEvent(new Event("denied"));
    setTimeout(() => connect(Math.min(retryMs * 2, RETRY_MAX_MS)), retryMs);
  }

  socket.onclose = lose;
  socket.onmessage = (event: MessageEvent<string>) => {
    retryMs = 250;
    clearTimeout(timer);
    timer = setTimeout(lose, SILENCE_MS);
    const message = JSON.parse(event.data) as Telemetry;
    hasExpired = message.type === "denied" && performance.now() > begin + QUIET_RETRY_MS;
    receive(message);
  };
}

function subscribe(listener: () => void) {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export function useFeed(): Feed {
  return useSyncExternalStore(subscribe, () => feed);
}

/** The newest sample, unless it is too old to describe the present. */
export function currentSample({ samples, now }: Feed): Sample | undefined {
  const sample = samples.at(-1);
  return sample && now - sample.point.time_ms < 3000 ? sample : undefined;
}
