#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The tests of the Node library run against the installed package, and are first checked against its types.

load clients

tools=$built/node/node_modules

setup_file() {
        install_node
        ln -s "$tools/@opentelemetry" "$app/node_modules/"
        cp "$root"/clients/node/test/* "$app"
        cd "$app"
        "$tools/.bin/tsc" --strict --module nodenext --target es2025 --lib es2025,esnext.temporal --skipLibCheck \
                --typeRoots "$tools/@types" --types node ./*.mts ./*.cts
}
setup() {
        cd "$app"
        ulimit -c 0
}

@test "queues, results and schedules" { run_node_test jobs.test.mjs; }
@test "work() survives its handlers" { run_node_test work.test.mjs; }
@test "tasks, retries, chains, batches and traces" { run_node_test tasks.test.mjs; }
@test "captures, expiry and stored errors" { run_node_test unit.test.mjs; }
@test "a capture runs its jobs" { run_node_test capture-run.test.mjs; }
@test "soft timeouts and attempts" { run_node_test limits.test.mjs; }
@test "unusual handlers and values" { run_node_test handlers.test.mjs; }
@test "Temporal values as times, durations and arguments" { run_node_test temporal.test.mjs; }
@test "sends of one turn share a request" { run_node_test joining.test.mjs; }
@test "the codec agrees with its plain definition" { run_node_test codec.test.mjs; }
@test "waits, failures and starts share requests" { run_node_test requests.test.mjs; }
@test "the supervised worker" { run_node_test supervisor.test.mjs; }
@test "a worker fetches only what it can finish" { run_node_test pace.test.cjs; }

@test "node:test ends with the status of a missed deadline only if every failure is one" {
        cat >late.mjs <<'END'
import { describe, it } from "node:test";
describe("a suite", () => {
  it("is late", () => Promise.reject(Object.assign(new Error(), { name: "TimeoutError" })));
  it("is wrong", () => Promise[process.env.OUTCOME](new Error()));
});
END
        OUTCOME=resolve run -124 run_node_test late.mjs
        OUTCOME=reject run -1 run_node_test late.mjs
}

@test "Jest loads the package, and its jobs reach only the test's node" {
        timeout 300 "$tools/.bin/jest" --no-watchman --cacheDirectory "$app/cache" --testMatch '**/jest.test.cjs' 3>&-
}

@test "a program that is bundled as an ES module still works" {
        cat >bundle.mjs <<'END'
import { Queue } from "drmq";
import { startNode } from "drmq/testing";
const [node, queue, stop] = [await startNode(), new Queue("q"), new AbortController()];
await queue.send("done");
await queue.work((job) => stop.abort(console.log(job.data)), { signal: stop.signal });
await node.close();
END
        "$tools/.bin/esbuild" bundle.mjs --bundle --platform=node --format=esm --outfile=out/bundle.mjs
        [ "$(timeout 300 node out/bundle.mjs 2>bundle.log 3>&-)" = "done" ]
        grep 'If drmq is bundled, make it external' bundle.log
}

@test "eslint finds nothing" {
        cd "$built/node"
        node_modules/.bin/eslint --max-warnings 0 src test
}
