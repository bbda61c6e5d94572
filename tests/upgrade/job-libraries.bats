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

@test "the current libraries pass the release's tests of jobs with the released gateway" {
        install_python "$built"/drmq-*.whl
        install_node
        PATH=$DRMQ_RELEASE/build/bin:$PATH
        cp -r "$released/python/tests" .
        sed -i -f "$root/tests/upgrade/python-names.sed" tests/test_jobs.py
        # These expect that a large result fails its job, and that a job can wait for its own queue.
        run_pytest tests/test_jobs.py -k 'not test_failures and not test_a_slow_job_keeps_its_lease'
        cp "$released"/node/test/*.mts .
        sed -i -f "$root/tests/upgrade/node-steps.sed" jobs.test.mts
        "$built/node/node_modules/.bin/tsc" --typeRoots "$built/node/node_modules/@types" --types node --strict --module nodenext \
                --target es2022 --lib es2022 --skipLibCheck jobs.test.mts
        run_node_test jobs.test.mjs
}

@test "released and current libraries with different logins declare the same schedule" {
        install_python "$built"/drmq-*.whl
        cat >test_logins.py <<'END'
import os, subprocess, sys
DECLARE = 'import drmq; drmq.App(queue="tasks").task(name="t", keep_result="1h")(lambda text: 1).schedule("s", "é", every="1d")'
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
