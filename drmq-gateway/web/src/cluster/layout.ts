// SPDX-License-Identifier: Apache-2.0
// The geometry of the topology drawing.
import type { Cluster, ClusterEvent } from "../telemetry";

export interface Position {
  x: number;
  y: number;
}

export const BOX_WIDTH = 236;
export const CHIP = { width: 48, height: 26, gap: 6, perRow: 4, top: 88, left: 13 };
/** A box shows at most this many shards. */
export const SHARDS_MAX = 16;
const ELECTION_SHOWN_MS = 10_000;

export const boxHeight = (shards: number) => CHIP.top + Math.ceil(shards / CHIP.perRow) * (CHIP.height + CHIP.gap) + 8;

/** Places the centers of `n` boxes on an ellipse, and returns the size of the drawing. */
export function arrange(n: number, height: number) {
  const radiusX = n < 2 ? 0 : n === 2 ? 250 : Math.max(296, n * 68);
  const radiusY = n < 3 ? 0 : Math.max(height * 1.5, n * height * 0.28);
  const start = n === 2 ? Math.PI : -Math.PI / 2;
  const raw = Array.from({ length: n }, (_, i) => {
    const angle = start - (2 * Math.PI * i) / n;
    return { x: radiusX * Math.cos(angle), y: radiusY * Math.sin(angle) };
  });
  const top = Math.min(...raw.map((p) => p.y)) - height / 2 - 40;
  const width = Math.max(790, 2 * Math.max(...raw.map((p) => p.x)) + BOX_WIDTH + 40);
  const centers = raw.map((p) => ({ x: p.x + width / 2, y: p.y - top }));
  return { centers, width, height: Math.max(...centers.map((p) => p.y)) + height / 2 + 24 };
}

/** A drawing that would be scaled below this share of its size is hard to read. */
export const SCALE_MIN = 0.72;
const GRID = { gap: 24, top: 56, perLine: 3, line: 17 };

export const linkLines = <T>(links: T[]) => Array.from({ length: Math.ceil(links.length / GRID.perLine) }, (_, i) => ({ y: 18 + i * GRID.line, links: links.slice(i * GRID.perLine, (i + 1) * GRID.perLine) }));

/**
 * Like arrange(), but in rows that fit into `width`. Each box has room above it for the announcement of an election, and below it for its
 * links.
 */
export function arrangeInRows(n: number, height: number, width: number) {
  const columns = Math.max(1, Math.min(n, Math.floor(width / (BOX_WIDTH + GRID.gap))));
  const pitch = height + 44 + Math.ceil((n - 1) / GRID.perLine) * GRID.line;
  const centers = Array.from({ length: n }, (_, i) => ({ x: (width * ((i % columns) + 0.5)) / columns, y: GRID.top + 36 + Math.floor(i / columns) * pitch + height / 2 }));
  return { centers, width, height: GRID.top + Math.ceil(n / columns) * pitch + 8 };
}

/** The top left corner of the n-th shard, relative to the top left corner of its box. */
export const chipOffset = (n: number): Position => ({
  x: CHIP.left + (n % CHIP.perRow) * (CHIP.width + CHIP.gap),
  y: CHIP.top + Math.floor(n / CHIP.perRow) * (CHIP.height + CHIP.gap),
});

/** A straight line from the edge of one box to the edge of another, shifted sideways by `shift`. */
export function connect(from: Position, to: Position, height: number, shift: number) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [ux, uy] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const [sx, sy] = [-uy * shift, ux * shift];
  const exit = (dx: number, dy: number) =>
    Math.min((BOX_WIDTH / 2 + 6 - Math.sign(dx) * sx) / Math.abs(dx), (height / 2 + 6 - Math.sign(dy) * sy) / Math.abs(dy));
  const [start, end] = [exit(ux, uy), exit(-ux, -uy)];
  return { x1: from.x + sx + ux * start, y1: from.y + sy + uy * start, x2: to.x + sx - ux * end, y2: to.y + sy - uy * end };
}

/** The elections of the last seconds whose winners still lead. */
export function recentElections(cluster: Cluster, events: ClusterEvent[]): ClusterEvent[] {
  return events.filter(
    (event) =>
      event.kind === "leader" &&
      cluster.time_ms - event.time_ms < ELECTION_SHOWN_MS &&
      cluster.shards.some((shard) => shard.id === event.shard && shard.leader === event.node && shard.term === event.term),
  );
}
