// SPDX-License-Identifier: Apache-2.0
// The schedules that an App defines with its tasks. Each is named APP.TASK, and has the App's name in a header.
import { createHash } from "node:crypto";
import { DrmqError, GatewayError, isRetriable } from "../base/errors.js";
import { type Address, backoff } from "../base/gateway.js";
import { APP_HEADER, SCHEDULE_HEADER, encode, isTemporalDuration, milliseconds } from "../base/values.js";
import { Client, type ScheduleOptions } from "./client.js";
import { type Outcome, type RunningJob, UnknownTask } from "./job.js";
import { cancelJobs } from "./results.js";

const NAME_MAX = 249;
const CHECK_MS = 60_000;
const PRUNE = "run the worker's command with --prune-schedules";

type Log = (message: string) => void;
type Wanted = { name: string; queue: string; data: object; options: ScheduleOptions };
type Failure = { name: string; error: Error };
type Stored = {
  name: string;
  topic: string;
  state: string;
  value?: string;
  headers?: Record<string, unknown>;
  last_state?: string | null;
  unfinished_job?: string | null;
};
/** It is JSON, because the parent process of drmq-tasks-node gets a copy. */
export type Schedules = { app?: string; group?: string; wanted: Wanted[] };

const APP_NAME_RULE = "The name of an App must be 1 to 64 letters, digits, dashes or underscores";
const isAppName = (name: unknown) => typeof name === "string" && /^[\w-]{1,64}$/.test(name);

/**
 * The App's name defaults to that of its queue. If that is not a valid name for an App, the App has no name, which is
 * an error only if a task has a schedule.
 */
export function newSchedules(name: string | undefined, queue: string, group: string | undefined): Schedules {
  if (name !== undefined && !isAppName(name)) throw new TypeError(`${APP_NAME_RULE}, not ${encode(name)}`);
  return { app: name ?? (isAppName(queue) ? queue : undefined), group, wanted: [] };
}

/** Does nothing if the options of the task ask for no schedule. */
export function addSchedule({ app, wanted }: Schedules, task: string, queue: string, options: ScheduleOptions): void {
  const { cron, zone, every, noOverlap } = options;
  if (cron === undefined && zone === undefined && every === undefined && !noOverlap) return;
  if ((cron === undefined) === (every === undefined) || (zone !== undefined && cron === undefined)) {
    throw new TypeError("A scheduled task needs either cron, which can have a zone, or every");
  }
  if ([cron, zone].some((text) => text !== undefined && typeof text !== "string")) {
    throw new TypeError('cron and zone must be strings, such as "0 3 * * *" and "Europe/Berlin"');
  }
  if (app === undefined) {
    throw new TypeError(
      `${APP_NAME_RULE}, unlike its queue. A scheduled task therefore needs new App(QUEUE, { name })`,
    );
  }
  if (every !== undefined) milliseconds("every", every, 1000);
  let name = `${app}.${task}`;
  const valid = name.replace(/[^\w.-]+/g, "-");
  if (valid !== name || name.length > NAME_MAX) {
    name = `${valid.slice(0, NAME_MAX - 9)}-${createHash("sha256").update(task).digest("hex").slice(0, 8)}`;
  }
  const asJson = { ...options, headers: { [APP_HEADER]: app } };
  for (const option of ["every", "expires", "keepResult"] as const) {
    if (isTemporalDuration(options[option])) asJson[option] = milliseconds(option, options[option]);
  }
  wanted.push({ name, queue, data: { task, args: [] }, options: asJson });
}

/** The name of a schedule's temporary copy, while it moves to the queue that this code wants. */
const copyOf = (app: string | undefined, { name, queue }: Wanted) =>
  `${app}.moving-${createHash("sha256").update(`${name}/${queue}`).digest("hex").slice(0, 8)}`;

/**
 * Whether the job comes from a schedule that an App has declared, and that this code does not have. That includes the
 * schedules of other Apps.
 */
export function lacksSchedule({ app, wanted }: Schedules, { message: { headers } }: RunningJob): boolean {
  const { [SCHEDULE_HEADER]: name, [APP_HEADER]: owner } = headers;
  if (typeof name !== "string" || typeof owner !== "string" || !owner || !name.startsWith(`${owner}.`)) return false;
  return !wanted.some((one) => one.name === name) && !wanted.some((one) => copyOf(app, one) === name);
}

/**
 * Declines a job for which lacksSchedule() is true, because another App or newer code may have the schedule. But if
 * this App's schedule is gone from the cluster too, the job is cancelled, because no worker would ever run it.
 */
export async function declineScheduled({ app }: Schedules, client: Client, job: RunningJob): Promise<Outcome> {
  const name = job.headers[SCHEDULE_HEADER];
  if (job.headers[APP_HEADER] !== app) {
    return job.run(() => {
      throw new UnknownTask(
        `Schedule ${name.slice(0, NAME_MAX)} belongs to another App. Give each App its own queue. ` +
          "If this App was renamed, delete that schedule and cancel its jobs",
      );
    });
  }
  const outcome = await job.run(() => {
    throw new UnknownTask(`This worker has no schedule ${name}. If it was deleted from the code, ${PRUNE}`);
  });
  try {
    await client.connection.gateway
      .retry({ method: "GET", path: `/schedules/${encodeURIComponent(name)}` }, 0)
      .catch(async (error: unknown) => {
        if (!(error instanceof GatewayError && error.status === 404)) throw error;
        await cancelJobs(client, job.queue, [job.id]);
        outcome.log = `is cancelled, because schedule ${name} has been removed`;
      });
  } catch (error) {
    outcome.log += `\nCannot cancel it if the schedule has been removed: ${error}`;
  }
  return outcome;
}

/**
 * Removes a schedule, and cancels its job if workers have declined that. A running job of the schedule may finish.
 * Workers cancel its other jobs when they receive them.
 */
async function remove(client: Client, { name, topic, last_state, unfinished_job }: Stored): Promise<void> {
  await client.unschedule(topic, name);
  if (last_state === "declined" && unfinished_job) await cancelJobs(client, topic, [unfinished_job]);
}

const list = async (client: Client) =>
  (await client.request<{ schedules: Stored[] }>({ method: "GET", path: "/schedules" })).schedules;

/**
 * Declares the schedules of a worker's queues in the background. It waits through an outage, and only logs errors.
 * Returns the function to call after each later outage, from which the cluster may have returned without its data.
 * It also checks now and then, because the gateway hides a short outage of the brokers.
 */
export function declareSchedules(
  schedules: Schedules,
  address: Address,
  sources: { name: string }[],
  signal: AbortSignal,
  log: Log,
): () => void {
  let declared: string[] = [];
  let missing: string[] = [];
  let isCheckDue = false;
  let lastError = "";
  const complain = (text: string) => void (text !== lastError && log((lastError = text)));

  async function persist(verb: string, action: (client: Client) => Promise<void>): Promise<void> {
    for (let failures = 0; !signal.aborted; await backoff(failures++, signal)) {
      try {
        const client = new Client(
          {
            ...address,
            token: address.tokenFile ? undefined : (address.token ?? ""),
            tokenFile: address.tokenFile || undefined,
            group: schedules.group,
            timeout: 0,
          },
          true,
        );
        for (const { name } of sources) client.served.add(name);
        return await action(client);
      } catch (error) {
        if (!isRetriable(error)) return complain(`Cannot ${verb} the schedules: ${error}`);
        if (failures === 0) complain(`Cannot ${verb} the schedules yet, and will try again: ${error}`);
      }
    }
  }

  async function declare(client: Client): Promise<void> {
    // The gateway responds with 404 if a schedule is removed just after it was stored.
    const rejected = (await reconcile(schedules, client, false, log)).filter(
      ({ error }) => !(error instanceof GatewayError && error.status === 404),
    );
    declared = schedules.wanted
      .filter(({ name, queue }) => client.served.has(queue) && !rejected.some((one) => one.name === name))
      .map(({ name }) => name);
  }

  async function check(client: Client): Promise<void> {
    const stored = await list(client);
    const known = missing;
    missing = declared.filter((name) => !stored.some((row) => row.name === name));
    for (const name of missing) {
      if (!known.includes(name)) {
        log(`Schedule ${name} is missing from the cluster, and sends no jobs. To declare it again, restart the worker`);
      }
    }
  }

  let work = schedules.app ? persist("declare", declare) : Promise.resolve();
  const checkSoon = () => {
    if (isCheckDue) return;
    isCheckDue = true;
    work = work.then(() => {
      isCheckDue = false;
      return declared.length > 0 ? persist("check", check) : undefined;
    });
  };
  const timer = setInterval(() => (signal.aborted ? clearInterval(timer) : checkSoon()), CHECK_MS).unref();
  return checkSoon;
}

/**
 * Declares the schedules in the code, and with `prunes` removes the App's other ones. Returns the schedules for which
 * that failed. Workers never prune, because a schedule may come from newer code than theirs.
 */
export async function reconcile(
  { app, wanted }: Schedules,
  client: Client,
  prunes: boolean,
  log: Log,
): Promise<Failure[]> {
  const stored = await list(client);
  const owns = (row: Stored) => row.headers?.[APP_HEADER] === app && row.name.startsWith(`${app}.`);
  const failed: Failure[] = [];
  const complain = (verb: string, name: string) => (error: Error) => {
    if (isRetriable(error)) throw error;
    log(`Cannot ${verb} schedule ${name}: ${error.message}`);
    failed.push({ name, error });
  };

  /** A schedule cannot change its queue. A temporary copy proves the new definition, and runs if a move fails. */
  async function store(schedule: Wanted): Promise<void> {
    const { name, queue, data, options } = schedule;
    const copy = copyOf(app, schedule);
    const oldCopy = stored.find((row) => row.name === copy);
    const old = stored.find((row) => row.name === name) ?? oldCopy;
    if (old && !owns(old) && old.value !== encode(data)) {
      throw new DrmqError(`The name is used by another schedule, of queue ${old.topic}`);
    }
    const isMoved = old && old.topic !== queue;
    if (isMoved && !prunes) throw new DrmqError(`It still uses queue ${old.topic}. To move it, ${PRUNE}`);
    const put = async (target: string) => {
      await client.schedule(queue, target, data, { ...options, noOverlap: !!options.noOverlap });
      if ((isMoved || oldCopy) && [old?.state, oldCopy?.state].includes("paused")) {
        await client.request({ method: "POST", path: `/schedules/${target}/pause` });
      }
    };
    if (isMoved) {
      await put(copy);
      await client.unschedule(old.topic, name).catch(async (error: unknown) => {
        if (!isRetriable(error)) await client.unschedule(queue, copy);
        throw error;
      });
    }
    await put(name);
    if (isMoved || oldCopy) await client.unschedule(queue, copy);
    if (oldCopy) stored.splice(stored.indexOf(oldCopy), 1);
  }

  for (const schedule of wanted) {
    if (client.served.has(schedule.queue)) await store(schedule).catch(complain("declare", schedule.name));
  }
  const isDeclared = failed.length === 0;
  for (const row of stored.filter((row) => owns(row) && !wanted.some((schedule) => schedule.name === row.name))) {
    const { name } = row;
    if (!prunes) log(`Schedule ${name} is no longer in the code. To remove it, ${PRUNE}`);
    else if (!isDeclared) {
      // Its task may have been renamed, and the schedule under the new name may be one of those that failed.
      log(`Schedule ${name} is kept until all others can be declared`);
    } else await remove(client, row).then(() => log(`Removed schedule ${name}`), complain("remove", name));
  }
  return failed;
}
