#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# What many access keys and many ACLs for hosts cost, as ratios of CPU time. Each message is a request of its own, without
# a sync, so that the checks weigh as much as they can. A key's first use is a login, and is not measured. Only the ACLs
# are measured in several rounds.
. "$(dirname "$0")/bench.bash"
messages=5000
bench_begin access "$@"

declare -A cpu address pid
cpu_seconds() { for p; do cat "/proc/$p"/task/*/schedstat; done | awk '{ n += $1 } END { printf "%.6f\n", n / 1e9 }'; }
# measure NAME 'PID...' COMMAND...
# shellcheck disable=SC2086 # a list
measure() {
        local before

        before=$(cpu_seconds $2)
        "${@:3}"
        cpu[$1]+=" $(calc "$(cpu_seconds $2) - $before")"
}
# shellcheck disable=SC2086 # a number for each round
ratio() { calc "$(median ${cpu[$1]}) / $(median ${cpu[$2]})"; }

bulk() { DRMQ_BUILD=$root/build python3 "$root/tests/lib/bulk_access.py" "$@"; }

echo secret >"$work/password"
for node in few many; do
        start_node "$node" --set auth.anonymous=none --set log.sync=never
        address[$node]=$node_address pid[$node]=$node_pid
        drmqctl users add app --password-file "$work/password"
        drmqctl acl allow app write --topic orders
        drmqctl topics create orders >/dev/null
done
bulk hosts 4000 app orders
lines "$messages" "$work/input" 900
produce() { DRMQ_USER=app DRMQ_PASSWORD_FILE=$work/password drmq-send -b "$1" orders --batch 1K --linger 0 <"$work/input"; }
writes() { drmqctl metrics | awk '/^drmq_requests_total.*"produce"/ { print $2 }'; }
for ((round = 1; round <= rounds; round++)); do
        for node in few many; do measure "$node" "${pid[$node]}" produce "${address[$node]}"; done
done
note "$(writes) produce requests; CPU seconds without ACLs${cpu[few]}, and with them${cpu[many]}"
figure "4000 host ACLs / none, CPU time of a write" "<=2" "$(ratio many few)"

start_node keys --set auth.anonymous=none --set log.sync=never
drmqctl topics create orders >/dev/null
drmqctl acl add '*' allow write --topic orders
for user in user{1..50}; do drmqctl users add "$user" --no-password; done
bulk keys 100 user{1..50} >"$work/keys.txt"
"$bin/drmq-gateway" -b "$node_address" --listen 127.0.0.1:0 >"$work/gateway.log" 2>&1 </dev/null &
gateway_pid=$!
started+=("$gateway_pid")
disown
wait_for grep -q 'Listening on http' "$work/gateway.log"
host=$(sed -n 's|.*Listening on http://\(.*\)/$|\1|p' "$work/gateway.log")
send() { # KEYS MESSAGES
        [ "$(head -n "$1" "$work/keys.txt" | python3 "$root/tests/lib/key_sends.py" "$host" orders "$2" 8)" = "200: $2" ] ||
                die "some sends failed"
}
for n in 20 200 5000; do
        send "$n" "$n"
        measure "$n" "$gateway_pid $node_pid" send "$n" "$messages"
        note "$n keys: CPU seconds${cpu[$n]}; gateway $(memory "$gateway_pid" VmRSS) KiB, node $(memory "$node_pid" VmRSS) KiB"
done
for n in 200 5000; do figure "$n access keys / 20, CPU time of a send" "<=2" "$(ratio "$n" 20)"; done
