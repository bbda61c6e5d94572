// SPDX-License-Identifier: Apache-2.0
import { Badge } from "../components/Badge";
import { Empty } from "../components/Empty";
import { Entry } from "../components/Entry";
import { EntryCard } from "../components/EntryCard";
import { Notice } from "../components/Notice";
import { useFeed } from "../feed";
import { count, duration } from "../format";
import { usePoll } from "../hooks";
import { JobProgress } from "./JobProgress";
import { jobLink } from "./links";
import { queueKey } from "./queues";
import { TaskName } from "./TaskName";
import { loadWorkers, type Worker } from "./workers";

const JOBS_SHOWN = 20;

const searchText = ({ name, groups, jobs }: Worker) => [name, ...groups, ...jobs.flatMap((job) => [job.topic, job.task, job.id])].join(" ");

function entry({ name, machine, pid, groups, leased, jobs }: Worker, now: number) {
  const held = Math.max(leased, jobs.length);
  const shown = [...jobs].sort((a, b) => (a.delivered_at ?? now) - (b.delivered_at ?? now)).slice(0, JOBS_SHOWN);

  return (
    <Entry
      key={name}
      name={name}
      badge={held > 0 ? <Badge tone="info">{count(held)} running</Badge> : <Badge>idle</Badge>}
      facts={[!!machine && `machine ${machine}`, !!pid && `process ${pid}`, `${groups.size > 1 ? "groups" : "group"} ${[...groups].join(", ")}`]}
      actions={null}
    >
      {shown.map((job) => (
        <div key={`${queueKey(job)}/${job.job}`} className="entry-line">
          <a href={jobLink(job.topic, job.job, job.group)}><TaskName name={job.task ?? job.id ?? job.job} /></a>
          <small>{job.topic} · <bdi>{job.id ?? job.job}</bdi> · attempt {job.attempts}{!!job.delivered_at && ` · running for ${duration(Math.max(now - job.delivered_at, 0))}`}</small>
          {job.progress && <JobProgress text={job.progress} />}
        </div>
      ))}
      {held > shown.length && <small>{count(held - shown.length)} not shown</small>}
    </Entry>
  );
}

export function WorkerList() {
  const list = usePoll(loadWorkers, 3000);
  const { now } = useFeed();

  return (
    <>
      <Notice tone="warn">{list.data?.problem}</Notice>
      <EntryCard title="Workers" list={{ ...list, data: list.data?.workers }} text={searchText} rank={() => 0} entry={(worker) => entry(worker, now)} empty={<Empty icon="groups" title="No worker is running or waiting for a job" />} />
    </>
  );
}
