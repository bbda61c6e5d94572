// SPDX-License-Identifier: Apache-2.0
// library.cjs FILE: runs the Node library in that file, with one line of JSON for each operation.
const { createInterface } = require("node:readline");
const drmq = require(process.argv[2]);

let deliveries = [];
let worker;

// Each client keeps its connections open, so the number of clients must be small.
const apps = new Map();
const queues = new Map();
const cached = (map, key, make) => map.get(key) ?? map.set(key, make()).get(key);
const optionsOf = (r) => ({ ...r.login, timeout: r.seconds * 1000 });
const queueOf = (r, name = r.queue) => cached(queues, JSON.stringify([name, optionsOf(r)]), () => new drmq.Queue(name, optionsOf(r)));
const taskOf = (r, queue = r.queue) => cached(apps, JSON.stringify(optionsOf(r)), () => new drmq.App("tasks", optionsOf(r))).declare("job", { queue });
const newJob = ({ until_finished: untilFinished, keep_result: keepResult, max_wait: maxWait, ...rest }) => ({ ...rest, untilFinished, keepResult, maxWait });
const opaque = { toJSON() { throw new TypeError("It has no JSON"); } };

const operations = {
  async send(r) {
    const { data, ...options } = newJob(r.job);
    const sent = await queueOf(r).send(data, options);
    return [sent.id, sent.duplicate];
  },

  send_many: async (r) => (await queueOf(r).sendMany(r.jobs.map(newJob))).map((sent) => [sent.id, sent.duplicate]),

  async batch(r) {
    const callback = taskOf(r, r.target);
    return (await taskOf(r).batch(r.names, { then: callback.bind(r.then), onFailure: callback.bind(r.on_failure) })).id;
  },

  async batch_status(r) {
    const { state, succeeded } = await taskOf(r).sentBatch(r.id).status();
    return [state, succeeded];
  },

  cancel_batch: (r) => taskOf(r).sentBatch(r.id).cancel(),

  work(r) {
    const handle = (job) => {
      const name = job.data.args.at(-1);
      deliveries.push([name, job.key, job.attempt, "", job.snoozes]);
      if (r.chain_to) job.chain(queueOf(r, r.chain_to), { task: "job", args: [`${name}+`] }, { key: job.key ?? undefined });
      if (r.outcome === "snooze") throw new drmq.Snooze("1h");
      if (["fail", "reject"].includes(r.outcome)) throw new (r.outcome === "reject" ? drmq.PermanentFailure : Error)(`error of ${name}`);
      return r.outcome === "opaque" ? opaque : `result of ${name}`;
    };
    const stop = new AbortController();
    const options = { signal: stop.signal, lease: "1h", log() {} };
    const app = new drmq.App("tasks", optionsOf(r));
    app.task("job", { queue: r.queue, backoff: "1h" }, () => handle(drmq.currentJob()));
    const limits = { concurrency: r.concurrency ?? undefined };
    app.queue(r.queue, limits);
    deliveries = [];
    worker = { stop, ended: r.as_task ? app.work(options) : new drmq.Queue(r.queue, { ...r.login, ...limits }).work(handle, options) };
    worker.ended.catch(() => {}); // stop() reports it
  },

  on_dead(r) {
    const [stop, app] = [new AbortController(), new drmq.App("tasks", optionsOf(r))];
    app.task("job", { queue: r.queue, onDead: app.declare("callback", { queue: r.target }) }, () => {});
    worker = { stop, ended: app.work({ signal: stop.signal, lease: "1h", log() {} }) };
    worker.ended.catch(() => {});
  },

  seen: () => deliveries,

  stop() {
    worker.stop.abort();
    return worker.ended;
  },

  show: (r) => queueOf(r).job(r.id).info(),

  async result(r) {
    try {
      return ["done", await queueOf(r).job(r.id).result({ timeout: 0 })];
    } catch (error) {
      if (error instanceof drmq.ResultTimeout) return ["pending", null];
      if (error instanceof drmq.JobFailed) return ["dead", error.message];
      if (error instanceof drmq.NoResult && !(error instanceof drmq.JobNotFound)) return ["none", null];
      throw error;
    }
  },

  cancel: (r) => queueOf(r).job(r.id).cancel(),
};

(async () => {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    try {
      console.log(JSON.stringify({ value: await operations[request.operation](request) }));
    } catch (error) {
      console.log(JSON.stringify({ error: String(error), status: error instanceof drmq.JobNotFound ? 404 : error.status }));
    }
  }
})();
