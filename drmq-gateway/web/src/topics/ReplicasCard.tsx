// SPDX-License-Identifier: Apache-2.0
import { useCallback, useState } from "react";
import { changeReplicas, getReplicas } from "../api";
import { ActionButton } from "../components/ActionButton";
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Field } from "../components/Field";
import { FormDialog } from "../components/FormDialog";
import { Notice } from "../components/Notice";
import { bytes, plural } from "../format";
import { usePoll } from "../hooks";

export function ReplicasCard({ name }: { name: string }) {
  const load = useCallback((signal: AbortSignal) => getReplicas(name, signal), [name]);
  const { data, error, reload } = usePoll(load, 1000);
  /** The number in the dialog, which is open while this is set. */
  const [wanted, setWanted] = useState<string>();
  const lowers = !!data && !!wanted && Number(wanted) < data.max_replicas;

  async function change(field: (name: string) => string) {
    await changeReplicas(name, { replication_factor: Number(wanted), rack_awareness: field("racks") === "distinct", allow_lowering: lowers });
    reload();
  }

  return (
    <Card
      title="Replicas"
      hint={error}
      actions={
        <ActionButton needs={[["manage", "topic", name]]} disabled={!data} onClick={() => setWanted(String(data?.replication_factor))}>
          Change replicas
        </ActionButton>
      }
    >
      <Notice tone="warn">{data?.problem && `The change is held up: ${data.problem}.`}</Notice>
      {data && (
        <div className="card-body">
          <dl className="facts">
            <dt>Replicas</dt>
            <dd>{data.step === "done" ? data.replication_factor : `${data.min_replicas}, changing to ${data.replication_factor}`}</dd>
            <dt>Racks</dt>
            <dd>{data.rack_awareness ? "A rack for each replica" : "Different racks if possible"}</dd>
            {data.step !== "done" && (
              <>
                <dt>Progress</dt>
                <dd>
                  <Bar fraction={data.done_bytes / data.total_bytes} label={`${plural(data.pending_partitions, "partition")} ${data.step}, ${bytes(data.done_bytes)} of ${bytes(data.total_bytes)}`} />
                </dd>
              </>
            )}
          </dl>
        </div>
      )}
      {data && wanted !== undefined && (
        <FormDialog title={`Change the replicas of ${name}`} action="Change" confirmName={lowers ? name : undefined} onSubmit={change} onClose={() => setWanted(undefined)}>
          <Field label="Replicas" hint="With one or two replicas, a partition stops if one of them fails.">
            <input type="number" min={1} max={7} required value={wanted} onChange={(e) => setWanted(e.target.value)} />
          </Field>
          <Field label="Racks">
            <select name="racks" defaultValue={data.rack_awareness ? "distinct" : "any"}>
              <option value="any">Use different racks if possible</option>
              <option value="distinct">Require a rack for each replica</option>
            </select>
          </Field>
          {lowers && <p>Lowering the number deletes copies of the messages.</p>}
        </FormDialog>
      )}
    </Card>
  );
}
