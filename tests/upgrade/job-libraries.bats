#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The Python and Node libraries with a gateway of another version. The files libraries-*.bats run the release's own suites.

load ../clients/clients

released=$DRMQ_RELEASE/clients

setup() {
        app=$BATS_TEST_TMPDIR
        PYTHONPATH=$app/site
        cd "$app" || return
}

# bats test_tags=not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "the current Python library works with the released gateway, and loses no job that needs a newer one" {
        install_python "$built"/drmq-*.whl
        cat >test_old.py <<'END'
import drmq, pytest, time
def test_tasks(drmq_node, caplog):
    app = drmq.App()
    @app.task(keep_result="1h")
    def progress(value):
        drmq.current_job().progress(1)
        while "too old to show progress" not in caplog.text:
            time.sleep(0.02)
        return value
    chain = app.task(name="chain", keep_result="1h", attempts=1)(lambda: progress.chain(1))
    with app.worker():
        assert progress.send(b"1").result(100) == b"1"
        with pytest.raises(drmq.JobFailed, match="Cannot store the jobs that it enqueued"):
            chain.send().result(100)
    with pytest.raises(drmq.GatewayError, match="newer gateway"):
        progress.batch([1])

def test_a_user_who_cannot_create_topics(drmq_node, caplog):
    from subprocess import getoutput
    token = getoutput("{ drmqctl users add app --no-password && drmqctl acl allow app read,write --topic q; } >/dev/null 2>&1;"
                      "drmqctl tokens create app 2>/dev/null")
    assert drmq.Queue("q", token=token).send(1).id.endswith(":0")
    assert "keeps finished jobs" in caplog.text
END
        cp "$released/python/tests/test_jobs.py" .
        PATH=$DRMQ_RELEASE/build/bin:$PATH run_pytest . \
                --ignore site -k 'test_old or options_of_a_job or test_failures or asyncio or sigterm or schedules or lost_response'
}

@test "the released Python library gets the results of its group beside an older group" {
        install_python "$released/python"
        cat >test_group.py <<'END'
import drmq, subprocess
def test_older_group(drmq_node):
    subprocess.run("drmqctl topics create invoices && drmq-recv invoices -g audit -e", shell=True, check=True)
    queue = drmq.Queue("invoices", group="billing")
    with queue.worker(lambda job: job.data * 2):
        assert queue.send(21, keep_result="1h").result(timeout=60) == 42
END
        run_pytest test_group.py
}

# bats test_tags=not:c129406b,not:a4424656,not:9354c140,not:5542c23f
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

# bats test_tags=not:d81e1626
@test "the current libraries pass the release's tests of jobs with the released gateway" {
        install_python "$built"/drmq-*.whl
        install_node
        PATH=$DRMQ_RELEASE/build/bin:$PATH
        cp -r "$released/python/tests" .
        run_pytest tests/test_jobs.py
        cp "$released"/node/test/*.mts .
        "$built/node/node_modules/.bin/tsc" --typeRoots "$built/node/node_modules/@types" --types node --strict --module nodenext \
                --target es2022 --lib es2022 --skipLibCheck jobs.test.mts
        run_node_test jobs.test.mjs
}

# bats test_tags=not:d81e1626,not:9354c140,not:5542c23f
@test "the current libraries say that replace, Snooze and limits need a newer gateway" {
        install_python "$built"/drmq-*.whl
        install_node
        cat >test_old.py <<'END'
import drmq, pytest
def test_errors(drmq_node):
    def handle(job):
        job.chain(queue, 1, id="a", replace=True)
        if job.data == "Snooze":
            raise drmq.Snooze(0)
    queue = drmq.Queue("q")
    with pytest.raises(drmq.GatewayError, match="replace needs a newer gateway"):
        queue.send(1, id="a", replace=True)
    with pytest.raises(drmq.GatewayError, match="limit of queue q needs a newer gateway"):
        drmq.Queue("q", rate="1/s").work(handle)
    with queue.worker(handle, attempts=1):
        for word in "Snooze", "replace":
            with pytest.raises(drmq.JobFailed, match="needs? a newer gateway"):
                queue.send(word, keep_result="1h").result(100)
END
        cat >old.mjs <<'END'
import assert from "node:assert/strict";
import { Queue, Snooze } from "drmq";
import { startNode } from "drmq/testing";
const [node, queue, stop] = [await startNode(), new Queue("q"), new AbortController()];
const handle = (job) => (job.data ? Promise.reject(new Snooze(0)) : job.chain(queue, 1, { id: "a", replace: true }));
await assert.rejects(queue.send(1, { id: "a", replace: true }), /replace needs a newer gateway/);
await assert.rejects(new Queue("q", { concurrency: 1 }).work(handle), /limit of queue q needs a newer gateway/);
const worker = queue.work(handle, { attempts: 1, signal: stop.signal });
for (const [data, error] of [[true, /Snooze needs a newer gateway/], [false, /may need a newer gateway/]])
  await assert.rejects((await queue.send(data, { keepResult: "1h" })).result({ timeout: "100s" }), error);
stop.abort();
await worker;
await node.close();
END
        PATH=$DRMQ_RELEASE/build/bin:$PATH
        run_pytest test_old.py
        timeout 300 node old.mjs 3>&-
}

# bats test_tags=not:d81e1626
@test "released and current libraries with different logins declare the same schedule" {
        install_python "$built"/drmq-*.whl
        cat >test_logins.py <<'END'
import os, subprocess, sys
DECLARE = 'import drmq; drmq.App().task(name="t", keep_result="1h")(lambda text: 1).schedule("s", "é", every="1d")'
def test_logins(drmq_node):
    def login(user):
        return subprocess.check_output(f"drmqctl users add {user} --no-password >&2 && drmqctl acl allow {user} read,write "
                                       f"--topic tasks >&2 && drmqctl tokens create {user}", shell=True, text=True).strip()
    subprocess.run(["drmqctl", "topics", "create", "tasks"], check=True)
    owner, other = login("owner"), login("other")
    old, new = f"{os.environ['DRMQ_RELEASE']}/clients/python", os.environ["PYTHONPATH"]
    for token, path in (owner, old), (other, new), (owner, new), (other, old):
        subprocess.run([sys.executable, "-B", "-c", DECLARE], check=True,
                       env={"DRMQ_URL": drmq_node.url, "DRMQ_TOKEN": token, "PYTHONPATH": path})
END
        run_pytest test_logins.py
}
