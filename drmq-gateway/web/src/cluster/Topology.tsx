// SPDX-License-Identifier: Apache-2.0
import { useId } from "react";
import { CROWN } from "../components/Icon";
import { color, latency } from "../format";
import { useSize } from "../hooks";
import type { Cluster, ClusterEvent, ClusterNode, Sample, Shard } from "../telemetry";
import { arrange, arrangeInRows, BOX_WIDTH, boxHeight, CHIP, chipOffset, connect, linkLines, recentElections, SCALE_MIN } from "./layout";
import { NodeBox } from "./NodeBox";

interface Props {
  cluster: Cluster;
  shards: Shard[];
  events: ClusterEvent[];
  sample: Sample | undefined;
}

const ARROWS_MAX = 3;

/** The arrows from node `from` to node `to`: replication from a leader, and a candidate's requests for votes. */
function arrows(shards: Shard[], from: number, to: number) {
  return shards
    .flatMap((shard) => {
      const source = shard.replicas.find((replica) => replica.id === from);
      const target = shard.replicas.find((replica) => replica.id === to);
      if (!source || !target || target.role === "offline") return [];
      if (source.role === "candidate") return [{ shard, isVote: true }];
      return source.role === "leader" && target.progress?.active !== false ? [{ shard, isVote: false }] : [];
    })
    .slice(0, ARROWS_MAX);
}

const linkBetween = (a: ClusterNode, b: ClusterNode) => a.links.find((l) => l.id === b.id) ?? b.links.find((l) => l.id === a.id);

/** Draws nodes, their links and replicas. A shard's crown moves to the winner of an election. If there is no room for lines, it lists the links. */
export function Topology({ cluster, shards, events, sample }: Props) {
  const id = useId();
  const height = boxHeight(shards.length);
  const [ref, { width }] = useSize<HTMLDivElement>();
  const ellipse = arrange(cluster.nodes.length, height);
  const isInRows = width > 0 && width < ellipse.width * SCALE_MIN;
  const drawing = isInRows ? arrangeInRows(cluster.nodes.length, height, Math.max(width, BOX_WIDTH + 24)) : ellipse;
  const vacancyY = isInRows ? 18 : drawing.height * 0.56;
  const placed = cluster.nodes.map((node, i) => ({ node, center: drawing.centers[i] ?? { x: 0, y: 0 } }));
  const pairs = isInRows ? [] : placed.flatMap((from) => placed.filter((to) => to !== from).map((to) => ({ from, to, key: `${from.node.id}-${to.node.id}` })));
  const elections = recentElections(cluster, events).filter((event) => shards.some((shard) => shard.id === event.shard));
  const description = shards.map((s) => `Shard ${s.id} ${s.leader === null ? "has no leader" : `is led by node ${s.leader}`}.`).join(" ");

  const picture = (
    <svg className="topology" viewBox={`0 0 ${drawing.width} ${drawing.height}`} style={{ maxHeight: drawing.height * 1.05 }} role="img" aria-label={description}>
      <marker id={id} viewBox="0 0 10 10" refX={7} refY={5} markerWidth={4.5} markerHeight={4.5} orient="auto">
        <path d="M0 0 10 5 0 10z" fill="context-stroke" />
      </marker>
      {pairs.map(({ from, to, key }) => {
        const line = connect(from.center, to.center, height, 0);
        return from.node.id < to.node.id && <line key={key} className={linkBetween(from.node, to.node) ? "link" : "link broken"} {...line} />;
      })}
      {pairs.map(({ from, to, key }) =>
        arrows(shards, from.node.id, to.node.id).map(({ shard, isVote }, n) => {
          const isBusy = shard.id !== 0 && sample?.nodes.some((node) => node.id === from.node.id && node.messages_in > 0);
          return (
            <line
              key={`${key}-${shard.id}`}
              className={`arrow ${isVote ? "vote" : isBusy ? "busy" : ""}`}
              style={{ stroke: isVote ? "var(--warn)" : color(shard.id) }}
              markerEnd={`url(#${id})`}
              {...connect(from.center, to.center, height, 15 + n * 11)}
            />
          );
        }),
      )}
      {placed.length <= 4 &&
        pairs.map(({ from, to, key }) => {
          const link = linkBetween(from.node, to.node);
          const [x, y] = [(from.center.x + to.center.x) / 2, (from.center.y + to.center.y) / 2];
          return (
            from.node.id < to.node.id && (
              <g key={key} className={link ? "link-label" : "link-label broken"} transform={`translate(${x} ${y})`}>
                <title>{link ? "Round-trip time" : "The nodes are not connected"}</title>
                <rect x={-31} y={-10} width={62} height={20} rx={10} />
                <text y={4} textAnchor="middle">
                  {link ? latency(link.rtt_usec / 1000 || null) : "no link"}
                </text>
              </g>
            )
          );
        })}
      {placed.map(({ node, center }) => (
        <NodeBox
          key={node.id}
          node={node}
          center={center}
          height={height}
          shards={shards}
          rates={sample?.nodes.find((rates) => rates.id === node.id)}
          won={elections.filter((event) => event.node === node.id)}
        />
      ))}
      {isInRows &&
        placed.flatMap(({ node, center }) =>
          linkLines(cluster.nodes.filter((other) => other !== node)).map(({ y, links }) => (
            <text key={`${node.id}-${y}`} className="links" x={center.x} y={center.y + height / 2 + y} textAnchor="middle">
              {links.map((other, i) => {
                const link = linkBetween(node, other);
                return (
                  <tspan key={other.id} className={link ? undefined : "broken"}>
                    {i > 0 && " · "}to {other.id}: {link ? latency(link.rtt_usec / 1000 || null) : "no link"}
                  </tspan>
                );
              })}
            </text>
          )),
        )}
      {shards.map((shard, n) => {
        // While there is no leader, the crown waits in the middle.
        const center = placed.find(({ node }) => node.id === shard.leader)?.center;
        const chip = chipOffset(n);
        const x = center ? center.x - BOX_WIDTH / 2 + chip.x + CHIP.width - 4 : drawing.width / 2 + (n - (shards.length - 1) / 2) * 26;
        const y = center ? center.y - height / 2 + chip.y : vacancyY;
        return (
          <g key={shard.id} className={center ? "crown" : "crown vacant"} style={{ transform: `translate(${x}px, ${y}px)`, color: color(shard.id) }}>
            <circle r={9} />
            <path d={CROWN} transform="translate(-6 -6) scale(0.5)" />
          </g>
        );
      })}
      {shards.some((shard) => shard.leader === null) && (
        <text className="vacancy" x={drawing.width / 2} y={vacancyY + 30} textAnchor="middle">
          No leader
        </text>
      )}
    </svg>
  );
  return <div ref={ref} className="topology-frame">{picture}</div>;
}
