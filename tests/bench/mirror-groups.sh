#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# How long a group's offset takes to reach the target of drmq-mirror, and how long a promotion takes, if the source is 100 ms
# away. One DRMQ node is the source for both protocols. It has the options of bench.bash; -n is the number of groups.
. "$(dirname "$0")/bench.bash"
shopt -s inherit_errexit

messages=2000 rounds=5
bench_begin mirror-groups "$@"
cp "$bin/drmq-mirror" "$work/bin/"
mapfile -t ports < <(cluster_ports 2)

start_node source --listen "127.0.0.1:${ports[1]}" --set "node.advertise_on=far:${ports[1]}=127.0.0.1:${ports[0]}"
near=$DRMQ_BROKERS
python3 "$root/tests/mirror/slow-link.py" "${ports[@]}" 100 &
started+=("$!")
disown

has_lag() { # GROUP LAG
        sleep 0.05
        drmqctl groups describe "$1" --json 2>/dev/null | grep -q "\"lag\":$2,"
}
promote() { drmqctl mirrors promote "$1" >/dev/null; }

# measure PROTOCOL TOPIC [OPTION OF drmq-recv]
measure() {
        local times=() group

        start_node "$1-$2"
        drmq-mirror --from "$1://127.0.0.1:${ports[0]}" --topics "$2" --groups '*' 2>"$work/mirror.log" &
        started+=("$!")
        disown
        wait_for has_lag "$2$messages" 1
        for _ in $(seq "$rounds"); do
                group=$2$((++moved))
                drmq-recv -b "$near" "${@:2}" -g "$group" -n 1 >/dev/null
                times+=("$(seconds wait_for has_lag "$group" 0)")
        done
        figure "$1://, $messages groups with $2: longest delay" '<=5' "$(printf '%s\n' "${times[@]}" | sort -n | tail -n 1)" s
        times=("$(seconds promote "$2")")
        figure "$1://, $messages groups with $2: promotion" - "${times[0]}" s
}

moved=0
drmq-send offsets 1 2
drmq-send leases 1 2
seq "$messages" | xargs -P 4 -I {} drmqctl groups commit offsets{} offsets 1 >/dev/null
measure kafka offsets --single
measure drmq offsets --single
seq "$messages" | xargs -P 4 -I {} drmq-recv -b "$near" leases -g leases{} -n 1 >/dev/null
measure drmq leases
note_load "after $SECONDS s"
