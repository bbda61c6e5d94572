// SPDX-License-Identifier: Apache-2.0
import type { ReactNode } from "react";
import type { Tone } from "./Badge";
import { Icon } from "./Icon";

/** An error or a result. Renders nothing without content. */
export function Notice({ tone = "bad", children }: { tone?: Tone; children: ReactNode }) {
  if (!children) return null;
  return (
    <div className={`banner ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon name={tone === "good" ? "check" : "warning"} />
      <div>{children}</div>
    </div>
  );
}
