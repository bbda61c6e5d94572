#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The release's own tests of the Python and Node libraries are programs that were written against it. They run against
# the current daemon and gateway, with the current libraries and with the released ones.

load ../clients/clients

released=$DRMQ_RELEASE/clients

setup() {
        app=$BATS_TEST_TMPDIR
        PYTHONPATH=$app/site
        cd "$app" || return
}

python_tests_pass() {
        cp -r "$released/python/tests" .
        timeout 300 "$python" -m pytest -q --tb=short tests 3>&-
}

tsc() { "$built/node/node_modules/.bin/tsc" --typeRoots "$built/node/node_modules/@types" --types node "$@"; }

node_tests_pass() {
        cp "$released"/node/test/*.mts .
        tsc --strict --module nodenext --target es2022 --lib es2022 --skipLibCheck jobs.test.mts
        timeout 300 node jobs.test.mjs 3>&-
}

@test "Python programs work with the current library" {
        install_python "$built"/drmq-*.whl
        python_tests_pass
}

@test "the released Python library works with the current gateway" {
        install_python "$released/python"
        python_tests_pass
}

@test "TypeScript programs compile and work with the current library" {
        install_node
        node_tests_pass
}

@test "the current Node library works with the released gateway, and loses no job that needs a newer one" {
        install_node
        cat >old.mjs <<'END'
import assert from "node:assert/strict";
import { App, Queue, currentJob } from "drmq";
import { startNode } from "drmq/testing";
const node = await startNode();
const [app, queue, stop, wait, log] = [new App(), new Queue("plain"), new AbortController(), { timeout: "100s" }, []];
const options = { signal: stop.signal, log: (line) => log.push(line) };
const progress = app.task("progress", { keepResult: "1h" }, async () => {
  currentJob().progress({ done: 1 });
  while (!/Progress is not stored/.test(log)) await new Promise((resolve) => setTimeout(resolve, 20));
  return new Date(1);
});
const chain = app.task("chain", { keepResult: "1h", attempts: 1 }, () => progress.chain());
const workers = [app.work(options), queue.work((job) => (job.attempt > 1 ? job.data : Promise.reject()), { ...options, backoff: 1 })];
const [sent] = await queue.sendMany([{ data: 1, id: "a", keepResult: "1h" }, { data: 2 }]);
assert.deepEqual([await sent.result(wait), await (await progress.send()).result(wait)], [1, new Date(1)]);
await assert.rejects((await chain.send()).result(wait), /Cannot store the result or the further jobs/);
await assert.rejects(progress.batch([undefined]), /newer gateway/);
stop.abort();
await Promise.all(workers);
await node.close();
END
        PATH=$DRMQ_RELEASE/build/bin:$PATH timeout 300 node old.mjs 3>&-
}

@test "the released Node library works with the current gateway" {
        mkdir node_modules
        cp -r "$released/node" node_modules/drmq
        tsc --project node_modules/drmq
        node_tests_pass
}
