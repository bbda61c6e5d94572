// SPDX-License-Identifier: Apache-2.0
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Pager, usePages } from "../components/Pager";
import { Segments } from "../components/Segments";
import { Stat } from "../components/Stat";
import { Table } from "../components/Table";
import { count } from "../format";
import { useParameter, useQuery } from "../hooks";
import { getBatch } from "../jobs/api";
import { loadBatchJobs } from "../jobs/batches";
import { BatchTask } from "../jobs/BatchTask";
import { jobLink, viewLink } from "../jobs/links";
import { StateBadge } from "../jobs/StateBadge";
import { bytesText } from "../topics/content";
import { errorLine } from "../topics/failure";

const PREVIEW_CHARACTERS = 300;
const STATES = [["", "All"], ["failed", "Failed or retried"]] as const;

function retriedText({ pending, succeeded, failed }: { pending: number; succeeded: number; failed: number }) {
  const parts = [succeeded && `${count(succeeded)} succeeded`, pending && `${count(pending)} pending`, failed && `${count(failed)} failed again`];
  return `Retried since: ${parts.filter(Boolean).join(", ")}`;
}

export function BatchPage({ topic, batch }: { topic: string; batch: string }) {
  const { data, error } = useQuery(getBatch, { topic, batch }, 2000);
  const [state, setState] = useParameter("state");
  const onlyFailed = state === "failed";
  const pages = usePages<number>([batch, state]);
  const results = useQuery(loadBatchJobs, data && data.state !== "sending" ? { topic, batch, from: pages.start ?? 0, onlyFailed } : undefined, onlyFailed ? 15_000 : 5000);

  return (
    <>
      <PageHeader title={`Batch ${batch}`} parent={{ title: "Batches", href: viewLink("batches", { topic }) }} badge={data && <StateBadge state={data.state} />} />
      <Notice>{error ?? results.error}</Notice>
      {data?.group && data.state !== "sending" && <p>Task of its first job: <BatchTask topic={topic} batch={batch} group={data.group} /></p>}
      <div className="stats">
        <Stat label="Jobs" value={count(data?.total)} detail={`in ${topic}`} />
        <Stat label="Pending" value={count(data?.pending)} />
        <Stat label="Succeeded" value={count(data?.succeeded)} />
        <Stat label="Failed" value={count(data?.failed)} detail={data?.retried && retriedText(data.retried)} />
      </div>
      <Card title="Jobs" actions={<><Segments<string> label="State" options={STATES} value={state} onChange={setState} /><Pager pages={pages} next={results.data?.next} /></>}>
        <Table
          label="Jobs"
          rows={results.data?.results ?? []}
          rowKey={(row) => row.job}
          detail={(row) => row.error && errorLine(bytesText(row.error), row.exit_status !== undefined)}
          empty={onlyFailed && results.data && <Empty icon="check" title={results.data.next || pages.start ? "No failed job on this page" : "No job of this batch has failed"} />}
          columns={[
            { title: "Job", cell: (row) => <a href={jobLink(topic, row.job, data?.group)}>{row.job}</a>, width: "140px" },
            { title: "State", cell: (row) => <><StateBadge state={row.status ?? row.state} /> {row.retries && <small>in retry {row.retries}</small>}</>, width: "180px" },
            { title: "Result", cell: (row) => <code>{bytesText(row.value ?? "").slice(0, PREVIEW_CHARACTERS)}</code>, isWide: true },
          ]}
        />
      </Card>
    </>
  );
}
