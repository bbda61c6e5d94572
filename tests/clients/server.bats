#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The fixtures of both libraries with DRMQ_TEST_SERVER, which names a node that is already running.

load clients

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        start_drmqd
        start_gateway
        export DRMQ_TEST_SERVER=$url
        cd "$app"

        # Each round must find no job, result, schedule or group of another, and must create the queue's topic again.
        cat >test_it.py <<'END'
import json, urllib.request, drmq, drmq.testing, pytest
queue = drmq.Queue("numbers")

@pytest.mark.parametrize("number", [1, 2])
def test_it(drmq_node, number):
    get = lambda path: json.load(urllib.request.urlopen(drmq_node.url + path))
    assert get("/schedules")["schedules"] == get("/consumer-groups")["groups"] == []
    with queue.worker(lambda job: job.data * 2):
        job = queue.send(number, keep_result="1min")
        assert (job.id, job.result(timeout=60)) == ("0:0", number * 2)
    assert "acked" in str(get("/topics/numbers/usage"))
    queue.schedule("hourly", every="1h")
    for impossible in drmq_node.kill, drmq.testing.TemporaryNode:
        with pytest.raises(drmq.Error, match="DRMQ_TEST_SERVER"):
            impossible()
END
        cat >it.mjs <<'END'
import assert from "node:assert";
import { Queue } from "drmq";
import { startNode } from "drmq/testing";
const queue = new Queue("numbers");
for (const number of [3, 4]) {
  const [node, stop] = [await startNode(), new AbortController()];
  const get = async (path) => (await fetch(node.url + path)).json();
  assert.deepEqual([(await get("/schedules")).schedules, (await get("/consumer-groups")).groups], [[], []]);
  assert.equal((await queue.send(number)).id, "0:0");
  await queue.work(() => stop.abort(), { signal: stop.signal });
  assert.match(JSON.stringify(await get("/topics/numbers/usage")), /acked/);
  await queue.schedule("hourly", null, { every: "1h" });
  await assert.rejects(node.kill(), /DRMQ_TEST_SERVER/);
  await assert.rejects(startNode(), /DRMQ_TEST_SERVER/);
  await node.close();
}
END
}

teardown_file() {
        stop_gateway && stop_drmqd
}

setup() {
        cd "$app"
        without_programs=(timeout 300 env PATH=/nonexistent)
        python_tests=("${without_programs[@]}" "$python" -m pytest -q --tb=short test_it.py)
        node_tests=("${without_programs[@]}" "$(node -p process.execPath)" it.mjs)
}

@test "the fixtures leave a node alone if it has other data" {
        echo precious | drmq-send orders
        run -1 "${python_tests[@]}"
        [[ $output == *'Start an empty node'* ]]
        run -1 "${node_tests[@]}"
        [[ $output == *'Start an empty node'* ]]
        [ "$(drmq-recv orders -e)" = precious ]
        drmqctl topics delete orders --yes
}

@test "tests in several processes take turns, and each finds the node empty" {
        "${python_tests[@]}" 3>&- &
        other=$!
        "${node_tests[@]}" 3>&-
        wait "$other"
}
