// SPDX-License-Identifier: Apache-2.0
import { Card } from "../components/Card";
import { Notice } from "../components/Notice";
import { PageHeader } from "../components/PageHeader";
import { Pager, usePages } from "../components/Pager";
import { Stat } from "../components/Stat";
import { Table } from "../components/Table";
import { count } from "../format";
import { useQuery } from "../hooks";
import { getBatch, listBatchResults } from "../jobs/api";
import { jobLink, viewLink } from "../jobs/links";
import { StateBadge } from "../jobs/StateBadge";
import { bytesText } from "../topics/content";

const PREVIEW_CHARACTERS = 300;

export function BatchPage({ topic, batch }: { topic: string; batch: string }) {
  const { data, error } = useQuery(getBatch, { topic, batch }, 2000);
  const pages = usePages<number>(batch);
  const results = useQuery(listBatchResults, data && data.state !== "sending" ? { topic, batch, from: pages.start ?? 0 } : undefined, 5000);

  return (
    <>
      <PageHeader title={`Batch ${batch}`} parent={{ title: "Batches", href: viewLink("batches", { topic }) }} badge={data && <StateBadge state={data.state} />} />
      <Notice>{error ?? results.error}</Notice>
      <div className="stats">
        <Stat label="Jobs" value={count(data?.total)} detail={`in ${topic}`} />
        <Stat label="Pending" value={count(data?.pending)} />
        <Stat label="Succeeded" value={count(data?.succeeded)} />
        <Stat label="Failed" value={count(data?.failed)} />
      </div>
      <Card title="Jobs" actions={<Pager pages={pages} next={results.data?.next} />}>
        <Table
          label="Jobs"
          rows={results.data?.results ?? []}
          rowKey={(row) => row.job}
          columns={[
            { title: "Job", cell: (row) => <a href={jobLink(topic, row.job, data?.group)}>{row.job}</a>, width: "140px" },
            { title: "State", cell: (row) => <StateBadge state={row.status ?? row.state} />, width: "120px" },
            { title: "Result or error", cell: (row) => <code>{bytesText(row.value ?? row.error ?? "").slice(0, PREVIEW_CHARACTERS)}</code>, isWide: true },
          ]}
        />
      </Card>
    </>
  );
}
