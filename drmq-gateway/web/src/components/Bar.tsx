// SPDX-License-Identifier: Apache-2.0
import type { Tone } from "./Badge";

/** A horizontal gauge beside its value in words. */
export function Bar({ fraction, tone = "info", label }: { fraction: number; tone?: Tone; label: string }) {
  return (
    <span className={`bar ${tone}`}>
      <span className="bar-track" aria-hidden="true">
        <span style={{ width: `${Math.min(fraction || 0, 1) * 100}%` }} />
      </span>
      <span className="bar-label">{label}</span>
    </span>
  );
}
