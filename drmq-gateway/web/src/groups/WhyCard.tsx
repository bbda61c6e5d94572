// SPDX-License-Identifier: Apache-2.0
import type { FormEvent } from "react";
import type { GroupPartition, Place } from "../api";
import { Card } from "../components/Card";
import { Field } from "../components/Field";
import { Verdict } from "./Verdict";

interface Props {
  group: string;
  queues: GroupPartition[];
  place: Place | undefined;
  onAsk: (place: Place) => void;
}

export function WhyCard({ group, queues, place, onAsk }: Props) {
  const key = JSON.stringify(place);

  function ask(event: FormEvent<HTMLFormElement>) {
    const form = new FormData(event.currentTarget);
    const [topic, partition] = [String(form.get("topic")), Number(form.get("partition"))];
    const oldest = queues.find((p) => p.topic === topic && p.partition === partition)?.offset ?? 0;
    event.preventDefault();
    onAsk({ topic, partition, offset: form.get("offset") === "" ? oldest : Number(form.get("offset")) });
  }

  return (
    <Card title="Why is this message here?">
      <div className="card-body">
        <form key={key} className="fields" onSubmit={ask}>
          <Field label="Topic">
            <select name="topic" defaultValue={place?.topic}>
              {[...new Set(queues.map((p) => p.topic))].map((topic) => (
                <option key={topic}>{topic}</option>
              ))}
            </select>
          </Field>
          <Field label="Partition">
            <input name="partition" type="number" min={0} required defaultValue={place?.partition ?? 0} />
          </Field>
          <Field label="Offset">
            <input name="offset" type="number" min={0} placeholder="Oldest" defaultValue={place?.offset} autoFocus={place !== undefined} />
          </Field>
          <button className="button">Explain</button>
        </form>
        {place ? <Verdict key={`verdict ${key}`} group={group} place={place} /> : <small>Without an offset, the oldest unfinished message is explained.</small>}
      </div>
    </Card>
  );
}
