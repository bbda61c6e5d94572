#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The daemon and the gateway under the restrictions of a container: a memory limit, and directories that they cannot write.

load ../../lib/drmq

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        unshare -rm mount -t tmpfs none /sys/fs/cgroup || skip 'It needs user namespaces'
}
teardown() {
        [ -z "${pid:-}" ] || stop
}
stop() { kill "$pid" && wait "$pid" && pid=; }

# start_after SCRIPT COMMAND... - starts the command in a mount namespace that the script has prepared.
start_after() {
        : >log
        unshare -rm sh -c "$1"' && exec "$@"' - "${@:2}" 2>log </dev/null 3>&- &
        pid=$!
        wait_until grep -qE 'is serving|Listening on http' log
        DRMQ_BROKERS=$(sed -n 's/.*Listening on \(127.*\)/\1/p' log)
        export DRMQ_BROKERS
}

# limited SIZE COMMAND... - the limit is at the root of either version's hierarchy, so it is an ancestor's.
limited() {
        start_after "(mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory && echo max >memory.high &&
                numfmt --from=iec $1 | tee memory.max >memory/memory.limit_in_bytes)" "${@:2}"
}

node=(drmqd --config /dev/null --data-dir data --port 0 --listen unix:socket)

budget_is() { [ "$(drmqctl config show | awk -v key="$1" '$1 == key { print $2 }')" = "$2" ]; }

@test "the default budgets follow the memory limit, and those that are set stay" {
        limited 256M "${node[@]}" --set limits.poll_bytes=40M
        budget_is limits.answer_bytes 24M
        budget_is limits.poll_bytes 40M
        drmqctl metrics | grep -x "drmq_requests_limit_bytes $((24 << 20))"
        drmqctl config set limits.answer_bytes 30M
        wait_until budget_is limits.answer_bytes 30M
        drmqctl config unset limits.answer_bytes
        wait_until budget_is limits.answer_bytes 24M
        run -1 grep 'may be killed' log
        stop

        limited 1G "${node[@]}"
        budget_is limits.answer_bytes 48M
}

@test "a limit that is too low for the node or for its settings gets a warning" {
        limited 64M "${node[@]}"
        grep 'may be killed under load: its memory limit is 64.*at least 128M' log
        stop
        limited 1G "${node[@]}" --set limits.request_bytes=2G
        grep 'may be killed under load.*lower the sizes' log
}

@test "the gateway's default budget follows the memory limit" {
        limited 256M drmq-gateway -b unix:absent --listen 127.0.0.1:0
        grep 'max-memory defaults to 64M' log
}

@test "a node that cannot create its Unix socket warns, and does not recommend the socket" {
        start_after 'mount -t tmpfs -o ro none /run' env -u XDG_RUNTIME_DIR drmqd --config /dev/null --data-dir data --port 0 \
                --set auth.anonymous=none
        grep 'has no Unix socket, because user 0 can write neither to /run/drmq' log
        run_timeout drmqctl topics list
        expect 6
        says 'Log in with DRMQ_USER and DRMQ_PASSWORD_FILE\. '
}

@test "an unwritable data directory gets an error with the user and the remedy" {
        mkdir -m 555 closed
        run_timeout unshare --map-user=4711 --map-group=12 "${node[@]}" --data-dir closed/data
        expect 77
        says 'runs as user 4711 and group 12: .*chown -R 4711:12 closed/data'
}

@test "a variable without its section is an error, and those of the clients are not" {
        DRMQ_ADMIN_PASSWORD=hunter2 DRMQ_LISTEN=a DRMQ_URL=a DRMQ_CA=a DRMQ_PASSWORD_FILE=a run_timeout "${node[@]}" --get node.name
        expect 78
        says 'DRMQ_ADMIN_PASSWORD; did you mean DRMQ_AUTH_ADMIN_PASSWORD_FILE'
        says 'did you mean DRMQ_NODE_LISTEN'
        # shellcheck disable=SC2154 # bats sets it
        [[ $(grep -c Unknown <<<"$stderr") == 2 && $stderr != *hunter2* ]]
}

@test "a misspelled variable is an error, and the service links of Kubernetes are not" {
        DRMQ_AUTH_ANONYMUS=none run_timeout "${node[@]}" --check-config
        expect 78
        says 'DRMQ_AUTH_ANONYMUS; did you mean "anonymous"'
        DRMQ_NODE_PORT=tcp://a:1 DRMQ_METRICS_PORT_9100_TCP_ADDR=a DRMQ_CLUSTER_SERVICE_HOST=a DRMQ_CLUSTER_SERVICE_PORT=1 \
                DRMQ_TOPICS_UNKNOWN1=1 run_timeout "${node[@]}" --get node.name
        expect 0
        says 'DRMQ_TOPICS_UNKNOWN1, which is ignored'
        [ "$(grep -c Unknown <<<"$stderr")" = 1 ]
}
