// SPDX-License-Identifier: Apache-2.0
import type { BalanceNode } from "../api";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { byteRate, bytes, count, plural } from "../format";

/** One box per rack, with a bar for each node's share of the replicas. */
export function Racks({ nodes }: { nodes: BalanceNode[] }) {
  const racks = [...new Set(nodes.map((node) => node.rack ?? ""))].sort();
  const most = Math.max(...nodes.map((node) => node.replicas));

  return (
    <div className="racks">
      {racks.map((rack) => (
        <div key={rack} className="rack">
          <h3>{rack === "" ? "No rack" : `Rack ${rack}`}</h3>
          {nodes
            .filter((node) => (node.rack ?? "") === rack)
            .map((node) => (
              <div key={node.id} className="rack-node">
                <strong>Node {node.id}</strong>
                <Bar fraction={node.replicas / most} label={plural(node.replicas, "replica")} />
                <small>
                  {node.state !== "active" && <Badge tone={node.down_ms === null ? "warn" : "bad"}>{node.state}</Badge>}
                  {node.nearly_full && <Badge tone="warn">nearly full</Badge>}
                  {node.roles === "metadata" ? "Metadata only" : `Leads ${count(node.leaders)} · ${bytes(node.bytes)} · ${byteRate(node.load_bytes_per_second)}`}
                </small>
              </div>
            ))}
        </div>
      ))}
    </div>
  );
}
