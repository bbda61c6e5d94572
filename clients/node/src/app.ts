// SPDX-License-Identifier: Apache-2.0
// An application's named tasks, and the running of their jobs.
import { inspect } from "node:util";
import { type Class, Codec, hasNoTags } from "./base/codec.js";
import { DrmqError, PermanentFailure } from "./base/errors.js";
import { type Duration, type Limits, type QueueLimits, encode, limitsOf, printable } from "./base/values.js";
import { STARTER, SUMMARY_HEADER, runStarter } from "./jobs/batch.js";
import { Client, type QueueOptions, type ScheduleOptions, type SendOptions, capturing } from "./jobs/client.js";
import { checkHandler, guarded } from "./jobs/handlers.js";
import { type AroundJob, ProcessHooks, inOwnScope, runAround } from "./jobs/hooks.js";
import { type Outcome, type Performer, type RunningJob, type TaskJob, UnknownTask, runningJobs } from "./jobs/job.js";
import { type FailedJob, type QueueCounts, counts, failed, ping } from "./jobs/monitor.js";
import { ATTEMPTS, BACKOFF, DEFAULT_POLICY, type Policy, type RetryOptions, policyOf } from "./jobs/policy.js";
import {
  type Schedules,
  addSchedule,
  declareSchedules,
  declineScheduled,
  lacksSchedule,
  newSchedules,
} from "./jobs/schedules.js";
import { type Headers, traced } from "./jobs/trace.js";
import { type DeadCallback, OnDead, completeCallback } from "./worker/dead.js";
import { workHere } from "./worker/local.js";
import type { Manifest } from "./worker/pipe.js";
import type { Source, WorkerOptions } from "./worker/worker.js";
import { Forwarder } from "./outbox/forwarder.js";
import { NAME_RULE, type OutboxPool, isQueueName } from "./outbox/outbox.js";
import { Task } from "./task.js";

// If a job is larger than this and its arguments need no conversion, the task gets the objects in Job.data instead of a
// copy. Job.data is decoded again if something reads it later.
const COPY_BYTES_MAX = 2000;
const NO_QUEUE =
  'An App needs a queue of its own, as in new App("shop"). If the App has run without one, its jobs are in the ' +
  'queue "tasks", so add queue: "tasks" and keep its other options';
const KEEP_IDS = ". If it has sent jobs with ids, also add idsPerTask: false";

/** @internal */
export const SERVICE = Symbol.for("drmq.service");

export type Service = Performer & { manifest: Manifest; hooks: ProcessHooks; outbox?: OutboxPool };

/** The options of an `App`. */
export interface AppOptions extends QueueOptions {
  /** Marks the schedules of its tasks. The default is the App's queue. Each App in a cluster needs its own. */
  name?: string;
  /** Workers serve these queues for all tasks, which select one with `options({ queue })`. */
  queues?: readonly string[];
  /** By default an id is stored as TASK:ID, so that each task has its own. With false, a queue's tasks share them. */
  idsPerTask?: boolean;
  /** A Pool of pg for the database whose table drmq_outbox the workers forward. */
  outbox?: OutboxPool;
}

/** The options of `App.declare`, which apply to each job of the task. */
export interface DeclareOptions extends Pick<SendOptions, "priority" | "keepResult"> {
  /** The queue to which the jobs are sent. The default is that of the App. */
  queue?: string;
  /** No attempt starts after this time. A duration counts from when the job is due. */
  expires?: Duration;
}

/**
 * By default a task has 35 attempts, a back-off from 2 s to 1 h, and a time limit of 30 minutes. With `cron` or
 * `every`, workers declare a schedule for it.
 */
export interface TaskOptions
  extends DeclareOptions, RetryOptions, Pick<ScheduleOptions, "cron" | "zone" | "every" | "noOverlap"> {
  /** The job becomes a dead letter after this many failures. The default is 35. */
  attempts?: number;
  /**
   * This task gets a DeadJob at least once for each job that becomes a dead letter, also after a timeout or a crash.
   */
  onDead?: DeadCallback;
  /** After this time, which must be shorter than `timeout`, the job's signal is aborted with SoftTimeout. */
  softTimeout?: Duration | null;
}

/** JSON has no undefined. */
type Stored<Result> = Result extends undefined ? null : Result;
type TaskHandler = (...args: never[]) => unknown;

/** Returns the job that the calling task is running. */
export function currentJob(): TaskJob {
  const job = runningJobs.getStore();
  if (!job?.task) throw new DrmqError("This call works only in a task that a worker is running");
  return job;
}

export function selectSources(sources: Source[], names = sources.map((source) => source.name)): Source[] {
  for (const name of names) {
    if (!sources.some((source) => source.name === name)) {
      throw new DrmqError(`No task of the App has the queue "${name}"`);
    }
  }
  if (names.length === 0) throw new DrmqError("There are no tasks to run");
  return sources.filter((source) => names.includes(source.name));
}

/** @internal The exports of a CommonJS module are its default export. */
export function findApp(module: Record<string, Record<string, unknown> | undefined>): App | undefined {
  return [module.app, module.default?.app, module.default, module.default?.default, ...Object.values(module)].find(
    (value): value is App => value instanceof App,
  );
}

/** A set of tasks, with their gateway and their hooks. Export it from the module that the worker loads. */
export class App {
  readonly #client: Client;
  readonly #queue: string;
  readonly #idsPerTask: boolean;
  readonly #outbox?: OutboxPool;
  readonly #codec = new Codec();
  readonly #onDead: OnDead;
  readonly #tasks = new Map<string, { queue: string; handler: TaskHandler; run: TaskHandler; policy: Policy }>();
  readonly #queues = new Set<string>(); // also those of the declared tasks
  readonly #sharedQueues: readonly string[];
  readonly #schedules: Schedules;
  readonly #processHooks = new ProcessHooks();
  readonly #around: AroundJob[] = [];
  readonly #limits = new Map<string, Limits>();
  readonly #beforeSend: ((headers: Headers, task: string) => void)[] = [];
  readonly #before: ((job: TaskJob) => unknown)[] = [];
  readonly #after: ((job: TaskJob, error: unknown) => unknown)[] = [];

  /** `queue` is the default queue of its tasks. Each App in a cluster needs its own, or they run each other's jobs. */
  constructor(queue: string, options?: AppOptions);
  constructor(options: AppOptions & { queue: string });
  constructor(first?: string | AppOptions, second: AppOptions = {}) {
    const isPositional = typeof first === "string";
    if (isPositional && "queue" in second) throw new TypeError("Pass the App's queue only as the first argument");
    const given: AppOptions & { queue?: string } = isPositional ? { ...second, queue: first } : { ...first };
    const { idsPerTask = true, outbox, name, queue, queues = [], ...options } = given;
    if (queue === undefined) throw new TypeError(NO_QUEUE + (given.idsPerTask === undefined ? KEEP_IDS : ""));
    if (outbox !== undefined && !("idleCount" in Object(outbox))) throw new TypeError("outbox must be a Pool of pg");
    if (!Array.isArray(queues) || !queues.every((queue) => typeof queue === "string" && isQueueName(queue))) {
      throw new TypeError("queues must be a list of names of queues");
    }
    if (typeof queue !== "string" || !isQueueName(queue)) throw new TypeError(`${NAME_RULE}, unlike ${encode(queue)}`);
    this.#queue = queue;
    this.#sharedQueues = [...queues];
    this.#schedules = newSchedules(name, queue, options.group);
    this.#outbox = outbox;
    this.#idsPerTask = idsPerTask;
    this.#client = new Client(options, true);
    this.#onDead = new OnDead(this.#client, this.#codec, this.#prefixOf);
  }

  /**
   * Defines a task. Its name is stored in its jobs, so keep it when you rename the function. The handler cannot be a
   * generator function, and gets no `done` callback.
   */
  task<Args extends unknown[], Result>(
    name: string,
    handler: (...args: Args) => Result,
  ): Task<Args, Stored<Awaited<Result>>>;
  task<Args extends unknown[], Result>(
    name: string,
    options: TaskOptions,
    handler: (...args: Args) => Result,
  ): Task<Args, Stored<Awaited<Result>>>;
  task(name: string, ...rest: [TaskHandler] | [TaskOptions, TaskHandler]): Task<never[], unknown> {
    const [options, handler] = rest.length === 1 ? [{}, rest[0]] : rest;
    const {
      attempts = ATTEMPTS,
      backoff = BACKOFF,
      delays,
      timeout = "30min",
      softTimeout,
      onDead,
      cron,
      zone,
      every,
      noOverlap,
      ...sending
    }: TaskOptions = options;
    const task = this.declare(name, sending);
    if (typeof handler !== "function") throw new TypeError("The handler must be a function");
    checkHandler(handler, Infinity);
    if (!Number.isInteger(attempts) || attempts < 1 || attempts >= 2 ** 32) {
      throw new RangeError("attempts must be a whole number from 1");
    }
    if (this.#tasks.has(name) || name === STARTER) throw new DrmqError(`The App already has a task "${name}"`);
    if (onDead !== undefined) this.#onDead.set(name, onDead);
    const { priority, keepResult, expires } = sending;
    addSchedule(this.#schedules, name, task.queue, { cron, zone, every, noOverlap, priority, keepResult, expires });
    this.#tasks.set(name, {
      queue: task.queue,
      handler,
      run: guarded(handler),
      policy: { ...policyOf({ backoff, delays, timeout }, softTimeout), attempts },
    });
    return task;
  }

  /** Returns a task that another program runs, for example one in Python. */
  declare<Args extends unknown[] = unknown[], Result = unknown>(
    name: string,
    { queue = this.#queue, ...options }: DeclareOptions = {},
  ): Task<Args, Result> {
    if (typeof name !== "string" || !name) throw new TypeError("A task needs a name");
    this.#client.message({ ...options, data: null }); // so that a wrong option fails now
    for (const one of this.#queuesOf(queue)) {
      this.#queues.add(one);
      this.#client.taskQueues.add(one);
    }
    const performer = () => (this.#tasks.has(name) ? this.#performer : undefined);
    return new Task(
      {
        client: this.#client,
        queues: this.#queuesOf(queue),
        performer,
        outbox: this.#outbox,
        codec: this.#codec,
        hooks: this.#beforeSend,
        running: currentJob as () => RunningJob,
        idPrefix: this.#prefixOf(name),
        call: this.#call,
      },
      name,
      queue,
      options,
    );
  }

  /** Names the default for the option `onDead`. It does not apply to the callbacks themselves. */
  onDead(callback: DeadCallback): void {
    this.#onDead.set(undefined, callback);
  }

  /** Limits one of the App's queues. Call it before the worker starts. */
  queue(name: string, limits: QueueLimits): void {
    this.#limits.set(name, { ...this.#limits.get(name), ...limitsOf(limits) });
  }

  /** Lets arguments and results contain instances of a class. Python uses the names "date", "uuid" and "decimal". */
  registerType<T, Json>(name: string, type: Class<T>, encode: (value: T) => Json, decode: (json: Json) => T): void {
    this.#codec.register(name, type, encode, decode);
  }

  /** The hook can add headers to each job that is sent. */
  beforeSend(hook: (headers: Headers, task: string) => void): void {
    this.#beforeSend.push(hook);
  }

  /** The hook runs before each attempt, which fails if the hook throws. */
  beforeJob(hook: (job: TaskJob) => unknown): void {
    this.#before.push(hook);
  }

  /** The hook runs after each attempt, with its error if it has failed. An error of the hook is only logged. */
  afterJob(hook: (job: TaskJob, error: unknown) => unknown): void {
    this.#after.unshift(hook);
  }

  /**
   * The hook surrounds each attempt, for example with a transaction, a lock or a context. The first is the outermost.
   */
  aroundJob(hook: AroundJob): void {
    this.#around.push(hook);
  }

  /** The hook runs in each child of a worker, before any job. If it throws, the App has failed to load. */
  onProcessStart(hook: () => unknown): void {
    this.#processHooks.onStart.push(hook);
  }

  /** The hook runs when a child stops or is replaced, unless it is killed. An error of the hook is only logged. */
  onProcessStop(hook: () => unknown): void {
    this.#processHooks.onStop.push(hook);
  }

  /** Returns the number of jobs in each state, for the group of the workers. The default queue is that of the App. */
  counts(queue: string = this.#queue): Promise<QueueCounts> {
    return counts(this.#client, queue);
  }

  /** Returns the oldest dead letters that have been neither retried nor deleted. The default limit is 100. */
  failed(queue: string = this.#queue, options: { limit?: number } = {}): Promise<FailedJob[]> {
    return failed(this.#client, queue, options, this.#prefixOf);
  }

  /** Returns true if a gateway accepts the token and can serve requests. Otherwise it throws GatewayError. */
  ping(): Promise<true> {
    return ping(this.#client);
  }

  /** Runs the tasks in this process, as `Queue.work` does. Unlike drmq-tasks-node, it cannot end a task that hangs. */
  async work({ queues, ...options }: WorkerOptions & { queues?: string[] } = {}): Promise<void> {
    const service = this[SERVICE]();
    const sources = selectSources(service.manifest.sources, queues);
    const ended = new AbortController();
    const log = options.log ?? ((text: string) => console.error(`drmq: ${printable(text)}`));
    // Without hooks, nothing is awaited here, so that the worker handles signals as soon as work() is called.
    if (service.hooks.onStart.length > 0) await service.hooks.start();
    const onRecovery = declareSchedules(this.#schedules, service.manifest.address, sources, ended.signal, log);
    const forwarding = this.#outbox && new Forwarder(this.#outbox, this.#client, log).run(ended.signal);
    try {
      await workHere(
        service,
        sources,
        [...this.#tasks.values()].map((task) => task.policy),
        options,
        onRecovery,
      );
    } finally {
      ended.abort();
      await forwarding;
      await service.hooks.stop(log);
    }
  }

  /** @internal */
  [SERVICE](): Service {
    const attempts = new Map<string, number>();
    for (const { queue, policy } of this.#tasks.values()) {
      for (const name of this.#queuesOf(queue)) {
        attempts.set(name, Math.max(attempts.get(name) ?? ATTEMPTS, policy.attempts ?? 0));
      }
    }
    const fewest = (queue: string) =>
      Math.min(
        ...[...this.#tasks.values()]
          .filter((task) => this.#queuesOf(task.queue).includes(queue))
          .map((task) => task.policy.attempts ?? ATTEMPTS),
      );
    for (const name of this.#limits.keys()) {
      if (!attempts.has(name)) {
        throw new DrmqError(
          `Queue ${name} has limits, but no task uses it. Correct its name, or pass the limits to new Queue()`,
        );
      }
    }
    for (const name of attempts.keys()) this.#client.served.add(name);
    const callbacks = this.#onDead.callbacks([...this.#tasks.keys(), STARTER]);
    const manifest: Manifest = {
      address: this.#client.connection.address,
      hasOutbox: !!this.#outbox,
      schedules: this.#schedules,
      sources: [...attempts].map(([name, attempts]) => ({
        name,
        path: this.#client.queuePath(name),
        attempts,
        taskAttempts: fewest(name),
        attemptsByTask: [...this.#tasks].map(([task, { policy }]) => [task, policy.attempts ?? ATTEMPTS]),
        callbacks,
        limits: this.#limits.get(name) ?? {},
      })),
      tasks: [...this.#tasks].map(([name, { policy }]) => [name, { ...policy, delays: undefined }]),
    };
    return { ...this.#performer, outbox: this.#outbox, manifest, hooks: this.#processHooks };
  }

  #queuesOf(own: string): string[] {
    return [own, ...this.#sharedQueues];
  }

  get #performer(): Performer {
    return {
      client: this.#client,
      perform: (job) => runningJobs.run(job, () => this.#perform(job)),
      onDead: (task) => this.#onDead.template(task),
    };
  }

  readonly #prefixOf = (task: string): string => (this.#idsPerTask ? `${task}:` : "");

  readonly #call = async (
    name: string,
    queue: string,
    args: unknown[],
    data: () => object,
    isKept: boolean,
  ): Promise<unknown> => {
    const task = this.#tasks.get(name);
    if (!task) throw new DrmqError(`Task ${name} is only declared, so this program cannot call it`);
    if (!capturing.run || runningJobs.getStore()) return task.handler(...(args as never[]));
    return capturing.run(this.#client, queue, data(), async (job) => {
      const result = await runningJobs.run(job, this.#prepare(job));
      return isKept ? this.#codec.decode(JSON.parse(encode(this.#codec.encode(result)))) : result;
    });
  };

  async #perform(job: RunningJob): Promise<Outcome> {
    if (lacksSchedule(this.#schedules, job)) return declineScheduled(this.#schedules, this.#client, job);
    const complaints: string[] = [];
    const runAfter = async (error: unknown) => {
      for (const hook of this.#after) {
        await Promise.try(hook, job, error).catch((cause: unknown) => complaints.push(inspect(cause)));
      }
    };
    const start = (call: () => unknown) => {
      const withHooks = async () => {
        let error: unknown;
        try {
          for (const hook of this.#before) await hook(job);
          return await (this.#around.length > 0 ? runAround(this.#around, job, call) : call());
        } catch (thrown) {
          throw (error = thrown);
        } finally {
          if (this.#after.length > 0) await inOwnScope(() => runAfter(error));
        }
      };
      // With hooks, the job gets its own async scope, so that the stores that they set end with it. Without hooks, a
      // store that the handler sets in an AsyncLocalStorage can remain for later jobs.
      return traced(
        job.task,
        job.queue,
        job,
        this.#before.length + this.#around.length > 0 ? () => inOwnScope(withHooks) : withHooks,
      );
    };
    const outcome = await job.run(
      () => {
        const call = this.#prepare(job);
        return completeCallback(this.#client, job)?.then(() => start(this.#prepare(job, job.data))) ?? start(call);
      },
      (value) => this.#codec.encode(value),
    );
    for (const complaint of complaints) {
      outcome.log = `${outcome.log ?? "has succeeded"}\nA hook failed after it: ${complaint}`;
    }
    return outcome;
  }

  /** Finds the job's task, and returns the call of its handler. */
  #prepare(job: RunningJob, data?: unknown): () => unknown {
    job.policy = DEFAULT_POLICY;
    const { task: name, args = [], kwargs = {}, omitted } = (data ?? job.parse().data ?? {}) as Record<string, unknown>;
    if (
      typeof name !== "string" ||
      !Array.isArray(args) ||
      typeof kwargs !== "object" ||
      !kwargs ||
      Array.isArray(kwargs)
    ) {
      throw new PermanentFailure('The job is not of the form {"task": NAME, "args": [...]}');
    }
    const start = (key: string, text: string) => runStarter(this.#client, job.queue, this.#queues, key, text);
    const task = name === STARTER ? { run: start as TaskHandler, policy: DEFAULT_POLICY } : this.#tasks.get(name);
    if (!task) throw new UnknownTask(`This worker has no task ${JSON.stringify(name)}`);
    Object.assign(job, { task: name, policy: task.policy, idPrefix: this.#prefixOf(name) });
    if ((job.message.attempt ?? 0) > (task.policy.attempts ?? Infinity)) {
      throw new PermanentFailure("The job has no attempts left, because its last worker has died");
    }
    const text = job.message.value ?? "";
    const takesData = data === undefined && text.length > COPY_BYTES_MAX && hasNoTags(text);
    if (takesData) job.forgetData();
    const decode = (value: unknown, i: number) =>
      Array.isArray(omitted) && omitted.includes(i) ? undefined : takesData ? value : this.#codec.decode(value);
    const values = (Object.keys(kwargs).length > 0 ? [...args, kwargs] : args).map(decode);
    const summary = job.headers[SUMMARY_HEADER];
    if (summary) values.unshift(JSON.parse(summary));
    const { run } = task;
    const call = () => run(...(values as never[]));
    return task.policy.softTimeout ? () => job.limit(call) : call;
  }
}
