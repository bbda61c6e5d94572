// SPDX-License-Identifier: Apache-2.0
// manual-search.mjs SITE: the answer to each question is among the first three results, and the first is of the same kind.
import { readFileSync } from "node:fs";

const QUESTIONS = {
  "retry failed job": "docs/jobs/retries.html",
  "periodic": "docs/jobs/schedules.html#run-a-periodic",
  "cron django": "docs/jobs/django.html#cron",
  "How do I run a job later?": "docs/jobs/schedules.html#run-a-job-later",
  "cancelling tasks": "docs/jobs/results.html#cancel-a-job",
  "unique jobs": "docs/jobs/unique.html",
  "debounce": "docs/jobs/unique.html#debounce",
  "rate limit a queue": "docs/jobs/limits.html#limit-the-rate",
  "worker crashed": "docs/work-queues.html#when-a-worker-dies",
  "which task is slow": "docs/jobs/deploying.html#history",
  "k8s liveness probe": "docs/jobs/deploying.html#health",
  "send errors to sentry": "docs/jobs/failures.html#sentry",
  "celery chord": "docs/celery-and-bullmq",
  "move from bullmq": "docs/celery-and-bullmq",
  "unit testing tasks": "docs/jobs/testing.html#unit-tests",
  "disk is full": "docs/runbooks.html#a-full-disk",
  "restore a deleted topic": "docs/production.html#restore-a-deleted-topic",
  "renew ssl certificates": "docs/tls.html#renew-a-certificate",
  "adding users": "docs/security.html#add-a-user",
  "docker compose": "docs/containers.html#compose",
  "gossip_fanout": "man/drmq.conf.5.html#cluster.gossip_fanout",
  "send_many_async": "docs/reference/python.html#tasksend_many_async",
  "JobInfo": "docs/reference/(python|node).html#jobinfo$",
  "App.registerType": "docs/reference/node.html#appregistertype",
  "--max-memory": "docs/reference/drmq-tasks.html#drmq-tasks---max-memory",
  "drmq_producer_flush": "man/drmq_producer.3",
};

const code = ["passages.js", "manual.js"].map((name) => readFileSync(`${process.argv[2]}/${name}`, "utf8")).join("\n");
const ask = new Function(`${code}\nreturn (question) => search(passages, question).found.slice(0, 3).map(({ href }) => href);`)();
for (const [question, answer] of Object.entries(QUESTIONS)) {
  const best = ask(question);
  const isGood = best.some((href) => href.match(answer)) && best[0].startsWith(answer.split("/")[0]);
  console.log(`${isGood ? "good" : "BAD"}: ${question}: ${best.join(" ")}`);
  if (!isGood) process.exitCode = 1;
}
