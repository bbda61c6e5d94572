// SPDX-License-Identifier: Apache-2.0
import { getGroup } from "../api";
import { count } from "../format";
import { listJobs, type Job, type Queue } from "./api";
import { fromEach, isReadable, listQueues } from "./queues";

const JOBS_MAX = 1000;

/** The members of all groups that have one name. A process can be several members. */
export interface Worker {
  name: string;
  machine?: string;
  pid?: string;
  groups: Set<string>;
  leased: number;
  jobs: (Job & Queue)[];
}

export async function loadWorkers(signal: AbortSignal) {
  const { queues } = await listQueues(signal);
  const workers = new Map<string, Worker>();
  const notes: string[] = [];

  function workerOf(name: string, group: string) {
    const [, machine, pid] = /^([^:]+):(\d+)$/.exec(name) ?? [];
    const worker = workers.get(name) ?? { name, machine, pid, groups: new Set<string>(), leased: 0, jobs: [] };
    workers.set(name, worker);
    worker.groups.add(group);
    return worker;
  }

  const groups = new Map(queues.filter((queue) => queue.members > 0).map((queue) => [queue.group, queue]));
  const [members, running] = await Promise.all([
    fromEach([...groups.values()], async ({ group }) => (await getGroup(group, signal)).members.map((member) => ({ ...member, group }))),
    fromEach(queues.filter((queue) => queue.counts.running !== 0 && isReadable(queue)), async ({ topic, group }) => {
      const page = await listJobs({ topic, group, state: "running", task: "", since: "", until: "", limit: JOBS_MAX }, signal);
      if (page.next_cursor) notes.push(`Only the first ${count(JOBS_MAX)} running jobs of ${topic} were read.`);
      return page.jobs.map((job) => ({ ...job, topic, group }));
    }),
  ]);
  for (const { name, group, connected, leased = 0 } of members.rows) if (connected || leased > 0) workerOf(name, group).leased += leased;
  for (const job of running.rows) if (job.member) workerOf(job.member, job.group).jobs.push(job);
  return {
    workers: [...workers.values()].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true })),
    problem: [members.problem, running.problem, ...notes].join(" ").trim(),
  };
}
