#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The libraries together with each other, the tools and SQS. Python is installed from a git URL here.

load clients
load ../lib/tls

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        start_drmqd
        start_gateway
        export DRMQ_URL=$url
}
teardown_file() { stop_gateway && stop_drmqd; }
setup() { cd "$app"; }
teardown() {
        kill "${pids[@]}" 2>/dev/null || true
        stop_gateway secure
        if [ -n "${secured:-}" ]; then
                cat "$secured"/*.pid | xargs -r kill -KILL || true
                rm -rf "$secured"
        fi
}

# Without --foreground, timeout passes a signal on twice, and the second one kills a worker.
spawn() {
        timeout --foreground -k 5 120 "$@" 3>&- &
        pids+=($!)
}

block() { # LANGUAGE N [FILE]
        awk -v fence="\`\`\`$1" -v n="$2" '/^```/ { inside = $0 == fence && ++i == n; next } inside' "${3:-$root/docs/jobs/queues.md}"
}

@test "the guide's senders get results from the worker of the other language, over HTTPS with a private CA" {
        secured=$(mktemp -d /tmp/drmq-init.XXXXXX) # the path of a socket must be short
        mapfile -t ports < <(cluster_ports 3)
        drmqctl cluster init --dir "$secured" --advertise "127.0.0.1:${ports[0]}" --tls-port "${ports[1]}" --https-port "${ports[2]}" 3>&-
        DRMQ_BROKERS=unix:$secured/node1.sock
        drmqctl users add app --no-password
        drmqctl acl allow app read,write --topic thumbnails
        drmqctl acl allow app read --group workers
        drmqctl topics create thumbnails
        DRMQ_TOKEN=$(drmqctl tokens create app)
        export DRMQ_TOKEN DRMQ_URL=https://127.0.0.1:${ports[2]}
        block python 1 >send.py
        block python 2 >work.py
        block js 1 >send.mjs
        block js 2 >work.mjs
        run_timeout "$python" work.py
        expect 1
        says 'Cannot trust.*DRMQ_CA'
        run_timeout node work.mjs
        expect 1
        says 'Cannot trust.*DRMQ_CA'

        export DRMQ_CA=$secured/node1.cluster/ca.pem
        spawn node work.mjs
        [ "$("$python" send.py)" = small-a.png ]
        kill "${pids[0]}"
        wait "${pids[0]}"
        spawn "$python" work.py
        [ "$(node send.mjs)" = small-b.png ]
        kill "${pids[1]}"
        wait "${pids[1]}"
}

@test "running workers trust a CA that is delivered later, and keep it while its file is broken" {
        serve() { # CA
                stop_gateway secure
                tls_certificate node IP:127.0.0.1 "$1"
                start_gateway_as secure --listen "127.0.0.1:$port" --https-cert "$tls/node.pem" --https-key "$tls/node.key"
        }
        both_work() { for queue in ca-py ca-js; do [ "$(timeout 60 drmq-send "$queue" --wait-result "$1")" = "$1" ]; done; }

        port=$(cluster_ports 1)
        tls_ca old
        tls_ca new
        cp "$tls/old.pem" ca.pem
        serve old
        drmqctl topics create ca-py ca-js
        export DRMQ_URL=https://127.0.0.1:$port DRMQ_CA=ca.pem
        spawn "$python" -c 'import drmq; drmq.Queue("ca-py").work(lambda job: job.data)'
        spawn node --input-type=module -e 'import { Queue } from "drmq"; await new Queue("ca-js").work((job) => job.data)'
        both_work 1
        cp "$tls/new.pem" ca.pem
        serve new
        both_work 2
        head -c 100 "$tls/new.pem" >ca.pem
        serve new
        both_work 3
}

@test "tasks of Python and Node call each other, with their types, chains and batches" {
        cat >shop.py <<'END'
import datetime, decimal, uuid, drmq
app = drmq.App("tasks")
values = [datetime.datetime(2030, 1, 2, 3, 4, 5, 6000, datetime.timezone.utc), b"\0\xff", 2**70, decimal.Decimal("0.10"), {"$type": "é"}]

@app.task(name="check", queue="python", keep_result="1h", attempts=1)
def check(received):
    assert received == values, received
    return received

@app.task(name="texts", queue="python", keep_result="1h", attempts=1)
def texts(*times):
    return [time.isoformat() for time in times]

@app.task(name="total", queue="python")
def total(batch, file):
    with open(file, "a") as output:
        print(batch.succeeded, file=output)

@app.task(name="describe", queue="node", keep_result="1h")
def describe(received, *, user): ...

if __name__ == "__main__":
    user = uuid.uuid4()
    result = describe.send(values, user=user).result(timeout=100)
    assert result == [["Date", "Buffer", "BigInt", "Decimal", "Object"], values, str(user)], result
END
        cat >shop.mjs <<'END'
import assert from "node:assert/strict";
import { App } from "drmq";
export const app = new App("tasks");
class Decimal { constructor(text) { this.text = text; } }
app.registerType("decimal", Decimal, (value) => value.text, (text) => new Decimal(text));
const check = app.declare("check", { queue: "python", keepResult: "1h" });
const total = app.declare("total", { queue: "python" });
app.task("describe", { queue: "node", attempts: 1 }, (values, { user }) => {
  check.chainBatch([values, values], { then: total.bind("total") });
  return [values.map((value) => value.constructor.name), values, user];
});
if (process.argv[2] === "send") {
  const values = [new Date("2030-01-02T03:04:05.006Z"), Buffer.from([0, 255]), 2n ** 70n, new Decimal("0.10"), { $type: "é" }];
  assert.deepEqual(await (await check.send(values)).result({ timeout: "100s" }), values);
  const time = Temporal.ZonedDateTime.from("2030-01-02T03:04:05.000006007[Europe/Berlin]");
  const texts = app.declare("texts", { queue: "python", keepResult: "1h" });
  const job = await texts.send(time, time.toInstant(), time.toPlainDateTime(), time.toPlainDate());
  assert.deepEqual(await job.result({ timeout: "100s" }),
    ["2030-01-02T03:04:05.000006+01:00", "2030-01-02T02:04:05.000006+00:00", "2030-01-02T03:04:05.000006", "2030-01-02"]);
}
END
        spawn node_modules/.bin/drmq-tasks-node shop.mjs --processes 1
        spawn "$python" -m drmq shop --processes 1 --queues python
        "$python" shop.py
        node shop.mjs send
        wait_within 100 has_lines total 1
        [ "$(cat total)" = 2 ]
}

@test "the example in the README of the Node package runs" {
        block js 1 node_modules/drmq/README.md >tasks.mjs
        block js 2 node_modules/drmq/README.md >greet.mjs
        spawn node_modules/.bin/drmq-tasks-node tasks.mjs --processes 1
        [ "$(node greet.mjs)" = 'Hello, Ada' ]
}

@test "the example in the README of the wheel runs" {
        mkdir "$BATS_TEST_TMPDIR/readme"
        cd "$BATS_TEST_TMPDIR/readme"
        block python 1 "$app"/site/drmq-*.dist-info/METADATA >tasks.py
        block python 2 "$app"/site/drmq-*.dist-info/METADATA >greet.py
        spawn "$app/site/bin/drmq-tasks" tasks --processes 1
        [ "$("$python" greet.py)" = 'Hello, Ada' ]
}

@test "the task on the front page runs" {
        cd "$BATS_TEST_TMPDIR"
        block python 1 "$root/README.md" >tasks.py
        read -ra worker < <(sed -n 's/.*start a worker: //p' tasks.py)
        spawn "$app/site/bin/${worker[0]}" "${worker[@]:1}"
        [ "$("$python" tasks.py)" = 'Welcomed Anna' ]
}

@test "both packages have the version of DRMQ" {
        version=$(sed -n 's/^VERSION := //p' "$root/Makefile")
        ls "$built/drmq-$version.tgz" "$built/drmq-$version-py3-none-any.whl"
}

@test "Python, Node, shell and SQS senders and workers share a queue" {
        # Each worker holds its job until all four have one.
        cat >meet <<'END'
echo "$1" >>seen
timeout 100 tail -s 0.05 -n +1 -f seen | head -n 4 >/dev/null
END
        cat >sqs.py <<'END'
import boto3, os, subprocess
sqs = boto3.client("sqs", "us-east-1", endpoint_url=os.environ["DRMQ_URL"], aws_access_key_id="x", aws_secret_access_key="x")
url = sqs.create_queue(QueueName="mix", Attributes={"VisibilityTimeout": "600"})["QueueUrl"]
sqs.send_message(QueueUrl=url, MessageBody='{"from":"sqs"}', DelaySeconds=900)
while not (messages := sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20).get("Messages")):
    pass
subprocess.run(["sh", "meet", messages[0]["Body"]])
sqs.delete_message(QueueUrl=url, ReceiptHandle=messages[0]["ReceiptHandle"])
END
        spawn env AWS_EC2_METADATA_DISABLED=true no_proxy='*' /usr/bin/python3 sqs.py
        wait_within 100 curl -sf --noproxy '*' "$url/topics/mix/partitions/0/results/0"
        spawn "$python" -c 'import drmq, json, subprocess
queue = drmq.Queue("mix", group="sqs")
queue.send({"from": "python"}, keep_result="1h")
queue.work(lambda job: subprocess.call(["sh", "meet", json.dumps(job.data)]) or job.data)'
        wait_within 100 has_lines seen 1
        spawn node --input-type=module -e 'import { Queue } from "drmq"; import { execFile } from "node:child_process";
                const queue = new Queue("mix", { group: "sqs" });
                await queue.send({ from: "node" }, { keepResult: "1h" });
                await queue.work(({ data }) => new Promise((done) => execFile("sh", ["meet", JSON.stringify(data)], () => done(data))));'
        drmq-send mix --keep-result 1h '{"from":"shell"}'
        wait_within 100 has_lines seen 3
        drmqctl jobs run sqs mix 0
        spawn drmq-recv mix -g sqs --exec 'sh meet "$(cat)"'

        for offset in 0 1 2 3; do
                http GET "/topics/mix/partitions/0/results/$offset?wait=30s"
                echo "$body" >>results
        done
        [ "$(jq -r .from seen | sort | xargs)" = 'node python shell sqs' ]
        # SQS neither asks for a result nor stores one.
        [ "$(jq -r .state results | sort | xargs)" = 'done done gone gone' ]
}
