#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The Python library with Django on PostgreSQL, and with OpenTelemetry. $DJANGO_PYTHON selects another interpreter.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load postgres

python=${DJANGO_PYTHON:-$installed/django/bin/python}
export PYTHONPATH=$root/clients/python:$here/django DJANGO_SETTINGS_MODULE=settings PYTHONDONTWRITEBYTECODE=1
unset DRMQ_TOKEN

start_gateway() {
        export DRMQ_URL
        DRMQ_URL=http://127.0.0.1:$(cluster_ports 1)
        start gateway drmq-gateway --listen "${DRMQ_URL#http://}"
        eventually curl -sf --noproxy '*' "$DRMQ_URL/health"
}

check() { timeout "$limit" "$python" "$here/django/checks.py" "$@"; }

start_shop() {
        start_gateway
        start_postgres
        check migrate
        start worker "$python" -m drmq drmq.django --processes 1
}

@test "Django sends tasks after the commit, and any process reads their states and results" {
        start_shop
        id=$(check commits)
        [ "$(check result_of "$id")" = 2 ]
        check states
}

@test "no job of a Django application fails after PostgreSQL has restarted" {
        start_shop
        start plain "$python" "$here/django/checks.py" plain_worker
        for mode in fast immediate; do
                check orders
                check plain_job
                [ "$(sql "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'")" -ge 3 ]
                postgres_tool pg_ctl restart -D data -l log -t "$limit" -m "$mode"
        done
        check orders
        check plain_job
}

@test "enqueue accepts deferred annotations" {
        "$python" - <<'END'
import django.conf, django.tasks, drmq.testing
django.conf.settings.configure(TASKS={"default": {"BACKEND": "drmq.django.Backend"}})
@django.tasks.task
def ship(order: Missing) -> Missing: pass
with drmq.testing.Capture() as capture:
    ship.enqueue(1)
assert capture.jobs[0].args == [1]
END
}

@test "one trace spans the sender and the workers" {
        start_gateway
        start worker "$python" -m drmq traced --processes 2
        [ "$("$python" "$here/django/traced.py")" = acme ]
        eventually grep -q 'process last' spans
        [ "$(jq -r .context.trace_id spans | sort -u | wc -l)" = 1 ]
        jq -rs 'INDEX(.context.span_id) as $spans | .[] | "\($spans[.parent_id // ""].name) > \(.name): \(.status.status_code)"' spans | sort >tree
        diff tree - <<'END'
null > request: UNSET
process first > query: UNSET
query > send second: UNSET
request > send first: UNSET
send first > process first: UNSET
send second > process last: UNSET
send second > process second: ERROR
END
}

@test "async Django tasks share an event loop but no connection, and can be cancelled" {
        start_gateway
        start_postgres
        start worker "$python" -m drmq drmq.django --processes 1 --concurrency 3
        timeout "$limit" "$python" -c 'import sharing; sharing.check()'
}
