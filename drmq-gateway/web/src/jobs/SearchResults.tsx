// SPDX-License-Identifier: Apache-2.0
import { NotFoundError } from "../api";
import { Card } from "../components/Card";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { Notice } from "../components/Notice";
import { Redirect } from "../components/Redirect";
import { useQuery } from "../hooks";
import { findJob, searchId } from "./api";
import { jobLink } from "./links";
import { fromEach, isReadable, listQueues } from "./queues";

/** A text that looks like a position is also looked up as one, in each queue. */
async function search(text: string, signal: AbortSignal) {
  const { jobs } = await searchId(text, signal);
  const queues = /^\d+:\d+$/.test(text) ? (await listQueues(signal)).queues.filter(isReadable) : [];
  const { rows, problem } = await fromEach(queues, ({ topic, group, awaited }) =>
    findJob({ topic, group: awaited ? "" : group, job: text }, signal).then(
      (job) => [{ ...job, topic }],
      (error: unknown) => (error instanceof NotFoundError ? [] : Promise.reject(error)),
    ),
  );
  return { jobs: [...jobs.map((job) => ({ ...job, group: null })), ...rows], problem };
}

/** Opens the job's page if there is only one. */
export function SearchResults({ id }: { id: string }) {
  const { data, error } = useQuery(search, id || undefined, Infinity);
  const [first, second] = data?.jobs ?? [];

  if (first && !second && !data?.problem) return <Redirect to={jobLink(first.topic, first.job, first.group)} />;
  return (
    <Card title="Search results">
      <Notice>{error ?? data?.problem}</Notice>
      {!data && !error && <Empty icon="search" title={id ? "Searching" : "Enter a job's id, or its position such as 0:17"} />}
      {data && !first && (
        <Empty icon="search" title="No job has this id">
          The search needs the whole id, and covers the queues that you may read. Browse finds parts of ids and arguments in one queue.
        </Empty>
      )}
      <ul>
        {data?.jobs.map((job, i) => (
          <Entry key={i} name={job.id ?? job.job} href={jobLink(job.topic, job.job, job.group)} subject={job.task} facts={[job.topic, job.group, job.job]} actions={null} />
        ))}
      </ul>
    </Card>
  );
}
