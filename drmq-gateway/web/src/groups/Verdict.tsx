// SPDX-License-Identifier: Apache-2.0
import { useCallback } from "react";
import { explain, type Place } from "../api";
import type { Tone } from "../components/Badge";
import { Notice } from "../components/Notice";
import { count, duration, plural } from "../format";
import { usePoll } from "../hooks";

const STATES: Record<string, [title: string, tone: Tone] | undefined> = {
  "not-there": ["Not produced yet", "neutral"],
  new: ["Not delivered yet", "neutral"],
  leased: ["Leased", "info"],
  waiting: ["Waiting for a member", "warn"],
  "backing-off": ["Waiting for a retry", "warn"],
  delayed: ["Delayed", "neutral"],
  dying: ["Becoming a dead letter", "bad"],
  dead: ["Dead letter", "bad"],
  done: ["Finished", "good"],
  gone: ["Deleted", "neutral"],
};

/** The broker's explanation of one message, kept up to date. */
export function Verdict({ group, place }: { group: string; place: Place }) {
  const { data, error } = usePoll(
    useCallback((signal: AbortSignal) => explain(group, place, signal), [group, place]),
    1000,
  );

  if (error || !data) return <Notice>{error}</Notice>;
  const [title, tone] = STATES[data.state] ?? [data.state, "neutral"];
  const details = [
    data.member && `held by ${data.member}`,
    data.deliveries && `delivery ${data.deliveries}`,
    data.failures && plural(data.failures, "failure"),
    data.left_ms && `${duration(data.left_ms)} left`,
  ];
  return (
    <div className={`verdict ${tone}`}>
      <strong role="status">
        Offset {count(data.offset)}: {title}
      </strong>
      <p>{data.explanation}</p>
      <small>{details.filter(Boolean).join(" · ")}</small>
    </div>
  );
}
