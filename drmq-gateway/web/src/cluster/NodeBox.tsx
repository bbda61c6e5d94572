// SPDX-License-Identifier: Apache-2.0
import { color, rate } from "../format";
import type { ClusterEvent, ClusterNode, Rates, Shard } from "../telemetry";
import { BOX_WIDTH, CHIP, chipOffset, type Position } from "./layout";

interface Props {
  node: ClusterNode;
  center: Position;
  height: number;
  shards: Shard[];
  rates: Rates | undefined;
  /** The elections that this node has just won. */
  won: ClusterEvent[];
}

export function nodeState(node: ClusterNode) {
  if (node.status === "down") return { text: "down", tone: "bad" } as const;
  if (node.status === "isolated") return { text: "cut off", tone: "bad" } as const;
  if (node.status === "expected") return { text: "not joined", tone: "neutral" } as const;
  if (!node.details) return { text: "no response", tone: "warn" } as const;
  if (node.state && node.state !== "active") return { text: node.state, tone: "warn" } as const;
  return { text: "up", tone: "good" } as const;
}

function announcement(won: ClusterEvent[], isCandidate: boolean): string | undefined {
  const [first] = won;
  if (isCandidate) return "Asking for votes";
  if (won.length > 1) return `Elected leader of ${won.length} shards`;
  return first && `Elected leader of shard ${first.shard}, term ${first.term}`;
}

export function NodeBox({ node, center, height, shards, rates, won }: Props) {
  const { text, tone } = nodeState(node);
  const roleIn = (shard: Shard) => shard.replicas.find((replica) => replica.id === node.id)?.role;
  const isCandidate = shards.some((shard) => roleIn(shard) === "candidate");
  const news = announcement(won, isCandidate);

  return (
    <g className={`node ${tone}`} data-node={node.id} data-status={node.status} transform={`translate(${center.x - BOX_WIDTH / 2} ${center.y - height / 2})`}>
      {news && (
        <g className={`news ${isCandidate ? "warn" : "info"}`}>
          <rect className="halo" width={BOX_WIDTH} height={height} rx={12} />
          <rect className="news-box" y={-32} width={BOX_WIDTH} height={24} rx={12} />
          <text x={BOX_WIDTH / 2} y={-16} textAnchor="middle">
            {news}
          </text>
        </g>
      )}
      <rect className="box" width={BOX_WIDTH} height={height} rx={12} />
      <circle className="lamp" cx={19} cy={23} r={5} />
      <text className="name" x={31} y={28}>
        Node {node.id}
      </text>
      <text className="state" x={BOX_WIDTH - 14} y={27} textAnchor="end">
        {text}
      </text>
      <text className="address" x={14} y={47}>
        <title>{node.address}</title>
        {node.address.length > 30 ? `…${node.address.slice(-29)}` : node.address}
      </text>
      <text x={14} y={72}>
        In <tspan className="figure">{rate(rates?.messages_in)}</tspan>
      </text>
      <text x={BOX_WIDTH / 2 + 4} y={72}>
        Out <tspan className="figure">{rate(rates?.messages_out)}</tspan>
      </text>
      {shards.map((shard, n) => {
        const role = roleIn(shard);
        const { x, y } = chipOffset(n);
        return (
          role && (
            <g key={shard.id} className={`chip ${role}`} data-shard={shard.id} data-role={role} transform={`translate(${x} ${y})`} style={{ color: color(shard.id) }}>
              <title>{`Shard ${shard.id}: ${role}`}</title>
              <rect width={CHIP.width} height={CHIP.height} rx={7} />
              <text x={CHIP.width / 2} y={17.5} textAnchor="middle">
                S{shard.id}
              </text>
            </g>
          )
        );
      })}
    </g>
  );
}
