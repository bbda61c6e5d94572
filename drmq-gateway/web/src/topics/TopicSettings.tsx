// SPDX-License-Identifier: Apache-2.0
import { Fragment, useState } from "react";
import { deleteTopic, purgeTopic, type Topic, type Usage } from "../api";
import { ActionButton } from "../components/ActionButton";
import { Card } from "../components/Card";
import { FormDialog } from "../components/FormDialog";
import { Icon } from "../components/Icon";
import { bytes, count, dateTime, duration, plural } from "../format";
import { link, usePoll } from "../hooks";
import { useDenial, useSeesAll } from "../permissions";
import { ReplicasCard } from "./ReplicasCard";
import { CLEANUPS, listSettings, valueOf, type Setting } from "./settings";
import { SettingsDialog } from "./SettingsDialog";

interface Props {
  topic: Topic;
  usage: Usage;
  onChange: (result: string) => void;
}

function describe(s: Setting, usage: Usage) {
  const value = valueOf(s, usage) ?? "Not set";
  return typeof value === "string" ? (CLEANUPS[value] ?? value) : s.unit === "ms" ? duration(value) : s.unit === "bytes" ? bytes(value) : count(value);
}

export function TopicSettings({ topic, usage, onChange }: Props) {
  const [dialog, setDialog] = useState<"settings" | "purge" | "delete">();
  const { data: settings, error } = usePoll(listSettings, Infinity);
  const { name } = usage;
  const pinned = usage.partitions.findIndex((p) => p.pinned_state !== null);
  const pin = usage.partitions[pinned];
  const need = ["manage", "topic", name] as const;
  const denial = useDenial()(need);
  const seesGroups = useSeesAll("group");
  const close = () => setDialog(undefined);

  async function purge() {
    onChange(`Deleted ${plural((await purgeTopic(name)).purged, "message")}.`);
  }

  async function remove(field: (name: string) => string) {
    await deleteTopic(name, field("dead_letters") !== "");
    location.hash = link("topics");
  }

  return (
    <div className="columns">
      <Card
        title="Settings"
        hint={error}
        actions={
          <ActionButton needs={[need]} onClick={() => setDialog("settings")}>
            Edit
          </ActionButton>
        }
      >
        <div className="card-body">
          <dl className="facts">
            {settings?.map((s) => (
              <Fragment key={s.field}>
                <dt>{s.title}</dt>
                <dd>{describe(s, usage)}</dd>
              </Fragment>
            ))}
            {pin && (
              <>
                <dt>Kept because</dt>
                <dd>
                  {pin.pinned_by === null ? (
                    `No group${seesGroups ? "" : " that you may see"} reads partition ${pinned}`
                  ) : (
                    <>
                      Group <a href={link("groups", pin.pinned_by)}>{pin.pinned_by}</a> has not finished offset {count(pin.pinned_offset)} of partition {pinned} ({pin.pinned_state})
                    </>
                  )}
                </dd>
              </>
            )}
            <dt>Created</dt>
            <dd>{dateTime(topic.created)}</dd>
          </dl>
        </div>
      </Card>
      <ReplicasCard name={name} />
      {!denial && (
        <Card title="Delete data" hint="This cannot be undone.">
          <div className="card-body">
            <div className="choice">
              <p>Delete all messages, and keep the topic and its groups.</p>
              <ActionButton needs={[need]} className="button destructive" onClick={() => setDialog("purge")}>
                Purge messages
              </ActionButton>
            </div>
            <div className="choice">
              <p>Delete the topic, its messages and its committed offsets.</p>
              <ActionButton needs={[need]} className="button destructive" onClick={() => setDialog("delete")}>
                <Icon name="trash" />
                Delete topic
              </ActionButton>
            </div>
          </div>
        </Card>
      )}
      {dialog === "settings" && settings && <SettingsDialog settings={settings} usage={usage} onSaved={() => onChange("The settings are saved.")} onClose={close} />}
      {dialog === "purge" && (
        <FormDialog title={`Purge ${name}?`} action="Purge" confirmName={name} onSubmit={purge} onClose={close}>
          <p>All messages of the topic ({count(usage.live_messages)} now) are deleted permanently, including those that no consumer has read.</p>
        </FormDialog>
      )}
      {dialog === "delete" && (
        <FormDialog title={`Delete ${name}?`} action="Delete" confirmName={name} onSubmit={remove} onClose={close}>
          <p>The topic and all of its messages ({count(usage.live_messages)} now) are deleted permanently.</p>
          <label>
            <input type="checkbox" name="dead_letters" /> Also delete its dead letters
          </label>
        </FormDialog>
      )}
    </div>
  );
}
