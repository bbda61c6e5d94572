// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";

export type Tone = "good" | "warn" | "bad" | "neutral" | "info";

export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ReactNode }) {
  return <span className={`badge ${tone}`}>{children}</span>;
}
