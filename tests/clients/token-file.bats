#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The job libraries and their task workers, with a token file that a real identity provider fills.
# shellcheck disable=SC2154,SC2034 # shared with the helpers

load clients
load ../lib/oidc

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        start_provider
        provider_user app
        start_drmqd
        drmqctl config set oidc.audience drmq
        drmqctl config set oidc.issuer "$ISSUER"
        drmqctl users add oidc:app --no-password --admin
        drmqctl config set auth.anonymous none
        start_gateway
        export DRMQ_URL=$url
}
teardown_file() { stop_gateway && stop_drmqd && stop_provider; }
setup() { cd "$app" || return; }
teardown() { kill "${pids[@]}" 2>/dev/null || true; }

spawn() {
        timeout --foreground -k 5 150 "$@" 3>&- &
        pids+=($!)
}

@test "task workers keep their jobs while the token is replaced, and outlast a successor that is late" {
        cat >shop.py <<'END'
import os, time, drmq
app = drmq.App("tasks", token_file="token")
@app.task(name="hold", queue="python", attempts=1)
def hold(name):
    print("python", name, file=open("runs", "a"))
    while not os.path.exists("finish"):
        time.sleep(0.1)
END
        cat >shop.mjs <<'END'
import { appendFileSync, existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App } from "drmq";
export const app = new App("tasks");
export const hold = app.task("hold", { queue: "node", attempts: 1 }, async (name) => {
  appendFileSync("runs", `node ${name}\n`);
  while (!existsSync("finish")) await sleep(100);
});
END
        send() {
                "$python" -c "import shop; shop.hold.send('$1')"
                DRMQ_TOKEN_FILE=token node --input-type=module -e "await (await import('./shop.mjs')).hold.send('$1')"
        }
        renew() { provider_set "{\"lifetime\": $1}" && provider_token_file app "$PWD/token"; }
        is_done() { prints_nothing drmq-recv python node -g workers --peek -e; }

        renew 600
        send first
        spawn "$python" -m drmq shop --processes 1
        DRMQ_TOKEN_FILE=token spawn node_modules/.bin/drmq-tasks-node shop.mjs --processes 1
        wait_until has_lines runs 2

        # The jobs end, and their acknowledgements are rejected, while the file has an expired token.
        renew 1
        await_expiry "$(<token)"
        touch finish
        timeout 60 grep -m 8 'Rejected login.*expired' <(timeout 60 tail -s 0.1 -n +1 -f "$BATS_FILE_TMPDIR/gateway/log" --pid="${pids[0]}" 3>&-)
        provider_rotate
        renew 600
        send second
        wait_until has_lines runs 4
        wait_until is_done
        [ "$(sort runs | xargs)" = 'node first node second python first python second' ]
}

@test "a token file that is missing or was never valid fails at once, and one that is emptied keeps its token" {
        provider_set '{"lifetime": 600}'
        provider_sign '{"sub": "app", "aud": "another"}' >wrong
        provider_token app | tee good-python >good-node
        "$python" - <<'END'
import drmq, pytest
for file, text in ("missing", "Cannot read the token from .*missing"), ("wrong", "audience"):
    with pytest.raises(drmq.GatewayError, match=text) as caught:
        drmq.Queue("q", token_file=file).send(1)
    assert not caught.value.retriable
queue = drmq.Queue("q", token_file="good-python")
queue.send(1)
open("good-python", "w").close()
queue.send(2)
END
        node --input-type=module - <<'END'
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { Queue } from "drmq";
for (const [tokenFile, message] of [["missing", /Cannot read the token from .*missing/], ["wrong", /audience/]])
  await assert.rejects(new Queue("q", { tokenFile }).send(1), { message, retriable: false });
const queue = new Queue("q", { tokenFile: "good-node" });
await queue.send(3);
writeFileSync("good-node", "");
await queue.send(4);
END
        [ "$(all_of q | xargs)" = '1 2 3 4' ]
}
