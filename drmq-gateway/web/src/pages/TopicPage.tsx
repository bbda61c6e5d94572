// SPDX-License-Identifier: Apache-2.0
import { useCallback, useState } from "react";
import { getTopic, getUsage } from "../api";
import { ActionButton } from "../components/ActionButton";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Tabs } from "../components/Tabs";
import { link, usePoll } from "../hooks";
import { viewLink } from "../jobs/links";
import { splitDeadLetters, useDenial } from "../permissions";
import { MessageBrowser } from "../topics/MessageBrowser";
import { PartitionTable } from "../topics/PartitionTable";
import { SendDialog } from "../topics/SendDialog";
import { TopicGroups } from "../topics/TopicGroups";
import { TopicSettings } from "../topics/TopicSettings";
import { TopicTraffic } from "../topics/TopicTraffic";

const TABS = [
  ["messages", "Messages"],
  ["partitions", "Partitions"],
  ["groups", "Groups"],
  ["settings", "Settings"],
] as const;

export function TopicPage({ name, tab: wanted }: { name: string; tab: string | undefined }) {
  const load = useCallback(
    async (signal: AbortSignal) => {
      const [topic, usage] = await Promise.all([getTopic(name, signal), getUsage(name, signal)]);
      return { topic, usage };
    },
    [name],
  );
  const { data, error, reload } = usePoll(load, 2000);
  const [isSending, setSending] = useState(false);
  const [change, setChange] = useState({ version: 0, tab: "", result: "" });
  const mayRead = !useDenial()(["read", "topic", name]);
  const dead = splitDeadLetters(name);
  const tabs = TABS.filter(([id]) => mayRead || id !== "messages");
  const [tab] = tabs.find(([id]) => id === wanted) ?? tabs[0] ?? TABS[0];

  function onChange(result: string) {
    setChange({ version: change.version + 1, tab, result });
    reload();
  }

  return (
    <>
      <PageHeader title={name} parent={{ title: "Topics", href: link("topics") }}>
        {mayRead && <a className="button" href={viewLink("list", dead ? { ...dead, state: "dead" } : { topic: name })}>Browse jobs</a>}
        <ActionButton needs={[["write", "topic", name]]} className="button primary" disabled={!data || !!error} onClick={() => setSending(true)}>
          <Icon name="send" />
          Send message
        </ActionButton>
      </PageHeader>
      <Notice>{error}</Notice>
      {!data && !error && <Empty icon="clock" title="Loading" />}
      {data && (
        <div className={error ? "stack stale" : "stack"}>
          <TopicTraffic usage={data.usage} />
          <Tabs base={link("topics", name)} tabs={tabs} current={tab} />
          <Notice tone="good">{change.tab === tab && change.result}</Notice>
          {tab === "messages" && <MessageBrowser topic={name} partitions={data.topic.partitions} version={change.version} />}
          {tab === "partitions" && (
            <Card title="Partitions">
              <PartitionTable partitions={data.topic.partitions} usage={data.usage} />
            </Card>
          )}
          {tab === "groups" && <TopicGroups topic={name} />}
          {tab === "settings" && <TopicSettings {...data} onChange={onChange} />}
        </div>
      )}
      {isSending && data && <SendDialog topic={name} partitions={data.topic.partitions.length} onSent={onChange} onClose={() => setSending(false)} />}
    </>
  );
}
