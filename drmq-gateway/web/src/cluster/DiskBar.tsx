// SPDX-License-Identifier: Apache-2.0
import { Bar } from "../components/Bar";
import { bytes, UNKNOWN } from "../format";
import type { NodeDetails } from "../telemetry";

export function DiskBar({ details }: { details: NodeDetails | null }) {
  if (!details?.disk_total_bytes) return <>{UNKNOWN}</>;
  const used = 1 - details.disk_free_bytes / details.disk_total_bytes;
  return <Bar fraction={used} tone={details.short_of_space ? "bad" : used > 0.9 ? "warn" : "info"} label={`${bytes(details.disk_free_bytes)} free`} />;
}
