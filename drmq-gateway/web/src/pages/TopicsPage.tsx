// SPDX-License-Identifier: Apache-2.0
import { useCallback, useDeferredValue, useMemo, useRef, useState } from "react";
import { listTopics } from "../api";
import { ActionButton } from "../components/ActionButton";
import { Badge } from "../components/Badge";
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Icon } from "../components/Icon";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { SearchField } from "../components/SearchField";
import { Table } from "../components/Table";
import { currentSample, useFeed } from "../feed";
import { byteRate, bytes, count, plural, rate, sum } from "../format";
import { link, useParameter, usePoll } from "../hooks";
import { useSeesAll } from "../permissions";
import { CreateTopicDialog } from "../topics/CreateTopicDialog";
import { trafficIn } from "../topics/traffic";

const MANY_TOPICS = 2000;

/** Lists the topics, each with its growth per second since the previous list. */
function useTopics(intervalMs: number) {
  const previous = useRef({ time: 0, appended: new Map<string, number | null>() });
  const load = useCallback(async (signal: AbortSignal) => {
    const topics = await listTopics(signal);
    const { time, appended } = previous.current;
    const now = performance.now();
    previous.current = { time: now, appended: new Map(topics.map((topic) => [topic.name, topic.appended])) };
    return topics.map((topic) => {
      const before = appended.get(topic.name) ?? null;
      return { ...topic, growth: before === null || topic.appended === null ? undefined : (Math.max(topic.appended - before, 0) * 1000) / (now - time) };
    });
  }, []);
  return usePoll(load, intervalMs);
}

export function TopicsPage() {
  const feed = useFeed();
  const { data, error } = useTopics((feed.cluster?.topics ?? 0) > MANY_TOPICS ? 6000 : 2000);
  const seesAll = useSeesAll("topic");
  const [search, setSearch] = useParameter("filter");
  const [isCreating, setCreating] = useState(false);
  const wanted = useDeferredValue(search).toLowerCase();
  const rows = useMemo(() => (data ?? []).filter((topic) => topic.name.toLowerCase().includes(wanted)), [data, wanted]);
  const largest = useMemo(() => rows.reduce((most, topic) => Math.max(most, topic.live_bytes ?? 0), 0), [rows]);
  const traffic = trafficIn(currentSample(feed));
  const rateIn = (topic: (typeof rows)[number]) => traffic(topic.name)?.messages_in ?? topic.growth;

  function empty() {
    if (!data) return <Empty icon="clock" title={error ? "The topics are not available" : "Loading"} />;
    if (search) return <Empty icon="search" title="No topic matches" />;
    if (!seesAll) return <Empty icon="topics" title="There is no topic that you may see" />;
    return (
      <Empty icon="topics" title="No topics yet" command="echo hello | drmq-send greetings">
        Create one here, or send a first message.
      </Empty>
    );
  }

  return (
    <>
      <PageHeader title="Topics">
        <SearchField label="Filter topics" value={search} onChange={setSearch} />
        <ActionButton needs={[["manage", "topic"]]} className="button primary" onClick={() => setCreating(true)}>
          <Icon name="plus" />
          Create topic
        </ActionButton>
      </PageHeader>
      <Notice>{error}</Notice>
      <Card title={search ? "Matching topics" : seesAll ? "All topics" : "Topics that you may see"} hint={data && `${plural(rows.length, "topic")} · ${rows.some((topic) => topic.live_bytes === null) ? "size unknown" : bytes(sum(rows, (topic) => topic.live_bytes ?? 0))}`}>
        <Table
          label="Topics"
          rows={rows}
          rowKey={(topic) => topic.name}
          empty={empty()}
          isTall
          columns={[
            {
              title: "Topic",
              sort: (topic) => topic.name,
              cell: (topic) => (
                <>
                  <a href={link("topics", topic.name)} title={topic.name}>
                    {topic.name}
                  </a>{" "}
                  {topic.name.startsWith("dlq.") && <Badge tone="warn">dead letters</Badge>}
                  {topic.cleanup !== "delete" && <Badge>{topic.cleanup}</Badge>}
                </>
              ),
              width: "30%",
              wraps: true,
            },
            { title: "Partitions", sort: (topic) => topic.num_partitions, cell: (topic) => count(topic.num_partitions), isNumber: true },
            { title: "In", sort: (topic) => rateIn(topic) ?? -1, cell: (topic) => rate(rateIn(topic)), isNumber: true },
            { title: "Out", sort: (topic) => traffic(topic.name)?.messages_out ?? -1, cell: (topic) => rate(traffic(topic.name)?.messages_out), isNumber: true },
            { title: "Bytes in", sort: (topic) => traffic(topic.name)?.bytes_in ?? -1, cell: (topic) => byteRate(traffic(topic.name)?.bytes_in), isNumber: true },
            { title: "Messages", sort: (topic) => topic.live_messages ?? -1, cell: (topic) => count(topic.live_messages), isNumber: true, width: "12%" },
            {
              title: "Size",
              sort: (topic) => topic.live_bytes ?? -1,
              cell: (topic) => <Bar fraction={(topic.live_bytes ?? 0) / largest} label={bytes(topic.live_bytes)} />,
              isNumber: true,
              width: "18%",
            },
          ]}
        />
      </Card>
      {isCreating && <CreateTopicDialog onClose={() => setCreating(false)} />}
    </>
  );
}
