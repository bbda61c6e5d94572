#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The libraries together with each other, the tools and SQS. Python is installed from a git URL here.

load clients

setup_file() {
        local repo=$BATS_FILE_TMPDIR/repo

        mkdir -p "$repo/clients"
        cp -r "$root/clients/python" "$repo/clients"
        git -C "$repo" init -q
        git -C "$repo" add .
        git -C "$repo" -c user.name=test -c user.email=test@example.org commit -qm test
        install_python "git+file://$repo#subdirectory=clients/python"
        install_node
        start_drmqd
        start_gateway
        export DRMQ_URL=$url
}
teardown_file() { stop_gateway && stop_drmqd; }
setup() { cd "$app"; }
teardown() {
        kill "${pids[@]}" 2>/dev/null || true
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

block() { # LANGUAGE N
        awk -v fence="\`\`\`$1" -v n="$2" '/^```/ { inside = $0 == fence && ++i == n; next } inside' "$root/docs/clients.md"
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
        patience=100 wait_until curl -sf --noproxy '*' "$url/topics/mix/partitions/0/results/0"
        spawn "$python" -c 'import drmq, json, subprocess
queue = drmq.Queue("mix", group="sqs")
queue.send({"from": "python"}, keep_result="1h")
queue.work(lambda job: subprocess.call(["sh", "meet", json.dumps(job.data)]) or job.data)'
        patience=100 wait_until has_lines seen 1
        spawn node --input-type=module -e 'import { Queue } from "drmq"; import { execFile } from "node:child_process";
                const queue = new Queue("mix", { group: "sqs" });
                await queue.send({ from: "node" }, { keepResult: "1h" });
                await queue.work(({ data }) => new Promise((done) => execFile("sh", ["meet", JSON.stringify(data)], () => done(data))));'
        drmq-send mix --keep-result 1h '{"from":"shell"}'
        patience=100 wait_until has_lines seen 3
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
