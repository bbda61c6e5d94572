#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load clients

@test "the installed wheel passes its tests" {
        install_python "$built"/drmq-*.whl
        cp -r "$root/clients/python/tests" "$app"
        cd "$app"
        for file in tests/test_*.py; do
                run_pytest "$file"
        done
}

@test "soft_timeout ends queries and HTTP requests" {
        install_python "$built"/drmq-*.whl
        cd "$app"
        PYTHONDONTWRITEBYTECODE=1 run_pytest -p no:cacheprovider "$BATS_TEST_DIRNAME/outbox/test_slow_calls.py"
}

block() { # PAGE LANGUAGE N
        awk -v fence="\`\`\`$2" -v n="$3" '/^```/ { inside = $0 == fence && ++i == n; next } inside' "$root/docs/jobs/$1.md"
}

@test "the guide's tasks pass mypy and run under the installed command, and systemd accepts its unit" {
        app=$BATS_TEST_TMPDIR PYTHONPATH=$BATS_TEST_TMPDIR/site
        install_python "$built"/drmq-*.whl
        cd "$app"
        block first-steps python 1 >tasks.py
        block first-steps python 2 >send.py
        { block chains python 1 && block chains python 3; } >shop.py
        "$python" -m mypy --strict --cache-dir "$BATS_FILE_TMPDIR/mypy" tasks.py send.py shop.py
        echo 'import tasks; app.task(name="tasks.welcome")(tasks.welcome.function)' >>shop.py
        cat >test_shop.py <<'END'
import subprocess, sys, shop
def test_shop(drmq_node):
    with subprocess.Popen(["site/bin/drmq-tasks", "shop", "--processes", "1"], stdout=subprocess.PIPE) as worker:
        try:
            shop.thumbnail.batch(["a", "b"], then=shop.publish.bind("Holiday"), on_failure=shop.give_up)
            assert worker.stdout.readline() == b"Publishing Holiday: small-a small-b\n"
            assert subprocess.check_output([sys.executable, "send.py"]) == b"Welcomed Anna\n"
        finally:
            worker.terminate()
    assert worker.returncode == 0
END
        run_pytest test_shop.py
        block deploying ini 1 | sed "s|/opt/shop/venv|$app/site|" >shop.service
        output=$(systemd-analyze verify ./shop.service 2>&1)
        [[ $output != *shop.service* ]]
}

@test "a job is replaced, limited and snoozed" {
        app=$BATS_TEST_TMPDIR PYTHONPATH=$BATS_TEST_TMPDIR/site
        install_python "$built"/drmq-*.whl
        cd "$app"
        cat >search.py <<'END'
import os
import drmq

app = drmq.App("search")
app.queue("search", rate="10/s", concurrency=4)

@app.task(keep_result="1h")
def reindex(product: int, title: str) -> str:
    if os.path.exists("maintenance"):
        raise drmq.Snooze("5min")
    return f"Indexed {product} as {title}"

if __name__ == "__main__":
    latest = reindex.options(id=7, replace=True, delay="2s", max_wait="1min", key="anna")
    first = latest.send(7, "tea")
    latest.send(7, "green tea")
    print(first.result())
END
        "$python" -m mypy --strict --cache-dir "$BATS_FILE_TMPDIR/mypy" search.py
        cat >test_search.py <<'END'
import contextlib, os, subprocess, sys, drmq, search
from waiting import until
def info():
    with contextlib.suppress(drmq.JobNotFound):
        return search.reindex.job(7).info()
def test_search(drmq_node, request):
    open("maintenance", "w").close()
    sender = subprocess.Popen([sys.executable, "search.py"], stdout=subprocess.PIPE)
    request.addfinalizer(sender.kill)
    with search.app.worker():
        until(lambda: (job := info()) and (job.job, job.snoozes) == ("0:1", 1))
        os.remove("maintenance")
        subprocess.run("drmqctl jobs run workers search search.reindex:7".split(), check=True)
        assert sender.communicate(timeout=60)[0] == b"Indexed 7 as green tea\n"
END
        run_pytest test_search.py
}

@test "pytest ends with the status of a missed deadline only if every failure is one" {
        PYTHONPATH=$root/clients/python
        cd "$BATS_TEST_TMPDIR"
        cp "$root/clients/python/tests/support.py" .
        printf '%s\n' 'import support' 'def test_late(): support.until(lambda: False, 0)' 'def test_wrong(): assert 2 == 3' >test_it.py
        run -124 run_pytest -k late
        run -1 run_pytest
}

@test "ruff and mypy find nothing" {
        cd "$root/clients/python"
        "$built/venv/bin/ruff" check --no-cache
        "$built/venv/bin/ruff" format --no-cache --diff
        PYTHONPATH='' "$python" -m mypy --cache-dir "$BATS_FILE_TMPDIR/mypy" drmq tests
}
