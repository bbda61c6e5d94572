// SPDX-License-Identifier: Apache-2.0
import { useCallback, useState } from "react";
import { listDeadLetters, redrive } from "../api";
import { ActionButton } from "../components/ActionButton";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { count, plural } from "../format";
import { useParameter, usePoll } from "../hooks";
import { deadLetterTopic } from "../permissions";
import { MessageList } from "../topics/MessageList";

export function DeadLetters({ group, topics, initialTopic }: { group: string; topics: [string, ...string[]]; initialTopic: string | undefined }) {
  const [initial] = useState(initialTopic);
  const [wanted, setTopic] = useParameter("topic");
  const topic = topics.find((name) => name === (wanted || initial)) ?? topics[0];
  const [cursors, setCursors] = useState<string[]>([]);
  const [isConfirming, setConfirming] = useState(false);
  const [result, setResult] = useState("");
  const cursor = cursors.at(-1);
  const { data, error, reload } = usePoll(
    useCallback(async (signal: AbortSignal) => ({ topic, ...(await listDeadLetters(group, topic, cursor, signal)) }), [group, topic, cursor]),
    3000,
  );
  const page = data?.topic === topic ? data : undefined;
  const next = page?.next_cursor;

  async function send(field: (name: string) => string) {
    const { redriven, undecodable, skipped, remaining } = await redrive(group, topic, Number(field("limit")));
    setResult(`Sent ${plural(redriven, "message")} back to ${topic}; ${count(remaining)} left.${undecodable ? ` ${count(undecodable)} could not be decoded.` : ""}${skipped ? ` ${count(skipped)} could not be sent.` : ""}`);
    setCursors([]);
    reload();
  }

  return (
    <Card
      title="Dead letters"
      hint={page && `${count(page.total)} waiting`}
      actions={
        <>
          <select
            aria-label="Topic"
            value={topic}
            onChange={(event) => {
              setTopic(event.target.value);
              setCursors([]);
            }}
          >
            {topics.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
          <button className="button" aria-label="Previous page" disabled={!cursor} onClick={() => setCursors(cursors.slice(0, -1))}>
            <Icon name="left" />
          </button>
          <button className="button" aria-label="Next page" disabled={!next || next === cursor} onClick={() => next && setCursors([...cursors, next])}>
            <Icon name="right" />
          </button>
          <ActionButton needs={[["read", "topic", deadLetterTopic(group, topic)], ["write", "topic", topic]]} className="button primary" disabled={!page?.total} onClick={() => setConfirming(true)}>
            <Icon name="redo" />
            Redrive
          </ActionButton>
        </>
      }
    >
      <Notice>{error}</Notice>
      <Notice tone="good">{result}</Notice>
      {page?.total === 0 && (
        <Empty icon="check" title="No dead letters">
          A message ends up here if a member rejects it, or if all of its attempts fail.
        </Empty>
      )}
      {!!page?.total && <MessageList messages={page.dead_letters} />}
      {isConfirming && (
        <FormDialog title="Redrive dead letters?" action="Send back" onSubmit={send} onClose={() => setConfirming(false)}>
          <p>
            The messages are appended to {topic} again. Every group that reads {topic} receives them, not only {group}.
          </p>
          <Field label="Number of messages">
            <input name="limit" type="number" min={1} required defaultValue={page?.total} />
          </Field>
        </FormDialog>
      )}
    </Card>
  );
}
