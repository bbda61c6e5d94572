#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

@test "the release's outboxes work with the current libraries" { suites_pass current outbox.bats; }

@test "released forwarders keep working beside current ones, before and after the table is migrated" {
        app=$BATS_TEST_TMPDIR PYTHONPATH=$BATS_TEST_TMPDIR/site
        cd "$app"
        install_python "$built"/drmq-*.whl
        mkdir node_modules
        cp -r "$DRMQ_RELEASE/clients/node" node_modules/drmq
        ln -s "$built"/node/node_modules/{pg,@types} node_modules/
        "$built/node/node_modules/.bin/tsc" --noCheck --project node_modules/drmq --rootDir node_modules/drmq/src
        echo 'import { App } from "drmq"; import pg from "pg"; export const app = new App({ queue: "tasks", outbox: new pg.Pool() });' >shop.mjs
        echo 'import drmq; app = drmq.App(queue="tasks", outbox="")' >shop.py
        cat >test_both.py <<'END'
import contextlib, os, subprocess, sys
from postgres import Postgres
from waiting import until

PYTHON = [sys.executable, "-m", "drmq", "shop", "--outbox"]
RELEASED = [["env", f"PYTHONPATH={os.environ['DRMQ_RELEASE']}/clients/python", *PYTHON],
            ["node", "node_modules/drmq/dist/command.js", "shop.mjs", "--outbox"]]

def test_both(drmq_node):
    with Postgres("fsync=off") as postgres, contextlib.ExitStack() as stack:
        def start(command):
            stack.callback((process := stack.enter_context(subprocess.Popen([*command, "forward"]))).kill)
            return process

        def send(first):  # each id twice
            postgres.psql(f"""INSERT INTO drmq_outbox (queue, data, options) SELECT 'q', n, json_build_object('dedup_id', n)
                FROM generate_series(1, 2), generate_series({first}, {first + 1999}) n""")
            until(lambda: postgres.psql("SELECT count(*) FROM drmq_outbox") == "0\n", 120)

        os.environ.update(postgres.environment, PYTHONDONTWRITEBYTECODE="1")
        subprocess.run([*RELEASED[0], "create"], check=True)
        current, _, _ = map(start, [PYTHON, *RELEASED])
        send(1)
        subprocess.run([*PYTHON, "create"], check=True)
        current.terminate()
        current.wait()
        postgres.psql("""INSERT INTO drmq_outbox (version, queue, data, options)
            VALUES (2, 'q', '0', '{"dedup_id":"a","replace":true}')""")
        send(2001)
        start(PYTHON)
        until(lambda: postgres.psql("SELECT holder FROM drmq_outbox_leases WHERE name = 'leader'").strip(), 120)
        send(4001)
        subprocess.run([*RELEASED[1], "create"], check=True)
        assert "restored" not in subprocess.run([*PYTHON, "list"], capture_output=True, text=True).stderr
    assert sorted(map(int, subprocess.check_output(["drmq-recv", "q", "-e"]).split())) == list(range(6001))
END
        run_pytest test_both.py
}
