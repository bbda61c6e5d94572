// SPDX-License-Identifier: Apache-2.0
import { Bar } from "../components/Bar";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { Table } from "../components/Table";
import { count, dateTime } from "../format";
import { useQuery } from "../hooks";
import { listBatches, type BatchRow, type Queue } from "./api";
import { BatchTask } from "./BatchTask";
import { batchLink } from "./links";
import { fromEach, isReadable, listQueueTopics } from "./queues";
import { QueueSelect } from "./QueueSelect";
import { StateBadge } from "./StateBadge";
import { useFilter } from "./useFilter";

type Row = BatchRow & { queue: string };

const finished = ({ succeeded, failed }: Row) => succeeded + failed;
const hasEnded = (row: Row) => row.state === "succeeded" || row.state === "failed";

async function loadBatches({ chosen, joined }: { chosen: string; joined: string[] }, signal: AbortSignal) {
  const topics = new Set(chosen ? [chosen] : [...joined, ...(await listQueueTopics(signal)).map(({ name }) => name)]);
  let isComplete = true;
  const { rows, problem } = await fromEach([...topics].map((topic) => ({ topic })).filter(isReadable), async ({ topic }): Promise<Row[]> => {
    // In this order, a batch that ends meanwhile is in both lists instead of neither.
    const running = await listBatches(topic, signal);
    const { batches: ended } = await listBatches(topic, signal, "ended");
    const open = running.batches.filter((row) => row.state === "stuck" || !ended.some(({ batch }) => batch === row.batch));
    isComplete &&= running.complete;
    return [...open, ...ended].map((row) => ({ ...row, queue: topic }));
  });
  return { rows: rows.sort((a, b) => Number(hasEnded(a)) - Number(hasEnded(b))), problem, isComplete };
}

export function BatchTable({ queues }: { queues: Queue[] }) {
  const [{ topic }, setFilter] = useFilter();
  const { data, error } = useQuery(loadBatches, { chosen: topic, joined: queues.map((queue) => queue.topic) }, topic ? 2000 : 5000);
  const stuck = data?.rows.find((row) => row.state === "stuck");

  return (
    <Card
      title="Batches"
      hint={data?.isComplete === false ? "More batches are running than these" : undefined}
      actions={<QueueSelect queues={queues.map((queue) => ({ ...queue, group: "" }))} hasAll value={{ topic, group: "" }} onChange={setFilter} />}
    >
      <Notice>{error ?? data?.problem}</Notice>
      <Notice>{stuck && `Some jobs cannot be sent, and are kept: ${stuck.problem ?? "an administrator can see why"}.`}</Notice>
      <Table
        label="Batches"
        rows={data?.rows ?? []}
        rowKey={(row) => `${row.queue}/${row.step}/${row.batch}`}
        isTall
        minWidth={1000}
        empty={!error && !data?.problem && <Empty icon="clock" title={data ? "No batches" : "Loading"} />}
        columns={[
          { title: "Batch", cell: (row) => (row.batch ? <a href={batchLink(row.queue, row.batch)}>{row.batch}</a> : "Chained jobs"), width: "120px" },
          { title: "Task", cell: (row) => row.batch && row.state !== "sending" && <BatchTask topic={row.queue} batch={row.batch} group={row.group} />, isWide: true },
          { title: "Queue", sort: (row) => row.queue, cell: (row) => <>{row.queue} <small>{row.group}</small></>, width: "15%", isWide: true, wraps: true },
          { title: "State", sort: (row) => row.state, cell: (row) => <StateBadge state={row.state} />, width: "112px" },
          {
            title: "Progress",
            sort: (row) => finished(row) / (row.total || 1),
            cell: (row) => row.batch && <Bar fraction={finished(row) / (row.total || 1)} tone={row.failed ? "warn" : hasEnded(row) ? "good" : "info"} label={`${count(finished(row))} of ${count(row.total)}`} />,
            isNumber: true,
            width: "17%",
          },
          { title: "Succeeded", sort: (row) => row.succeeded, cell: (row) => row.batch && count(row.succeeded), isNumber: true, width: "100px" },
          { title: "Failed", sort: (row) => row.failed, cell: (row) => row.batch && (row.failed ? <a className="failed" href={batchLink(row.queue, row.batch, "failed")}>{count(row.failed)}</a> : "0"), isNumber: true, width: "76px" },
          { title: "Since", sort: (row) => row.since, cell: (row) => dateTime(row.since), width: "190px" },
        ]}
      />
    </Card>
  );
}
