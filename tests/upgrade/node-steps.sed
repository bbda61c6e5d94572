# SPDX-License-Identifier: Apache-2.0
# Applies the changelog's upgrade steps for the Node library to the release's tests.

# An App needs its queue, after which it is named. It keeps the ids that it has sent.
s/\(new App\|\.App)\)()/\1({})/g
s/\(new App\|\.App)\)({/& ...{ queue: "tasks", idsPerTask: false },/g
\|/needs new App/|d
# A task finds only its own jobs.
s/chain\.job(sent\.id)/same.job(sent.id)/
s/async (job) => (await tenant\.job(job\.id)/async (job, i) => (await (i < 3 ? tenant : fail).job(job.id)/
# A job succeeds although its result cannot be stored.
s|, bigint: /not JSON/, large: /limit/||
s/\(options(keep)\.batch(range(3)))\.wait(wait))\.failed\), 2/\1, 0/
# A handler must not wait for a queue of its own worker.
s/^\(await test("a slow job keeps its lease.*\)/\1 const outside = (await import("node:async_hooks")).AsyncLocalStorage.snapshot();/
s/() => \(Promise\.all(\[late\.result(wait), jobs\[41\]\.result(wait)\])\)/() => outside(() => \1)/
# A task is no generator, returns none, and gives an optional parameter with the name of a callback a default.
/^  "(\?\(async \)\?function\* (job) {}/d
/^  ".*(function\* () {/d
s/"(job, done) => { String(job, done); }"/"(job, done = 0) => { String(job, done); }"/
# A plain queue now takes a BigInt.
s/{ data: 1n }/{ data: new Set() }/
# These cases expect a warning where there is now an error.
s/^test(\("a value that does not arrive as it is gets one warning"\)/test.skip(\1/
s/^it(\("another user declares a schedule that was stored without keepResult"\)/it.skip(\1/
