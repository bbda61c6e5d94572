# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2016,SC2119,SC2120 # lib/cluster sets the variables; the workers' shells expand the commands
#
# Clients that keep running while their partitions move to new shards. Load drmq and cluster first.

moves_setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        cluster_start 3 --set log.clean_within=1s
        drmqctl balance pause
        cluster_until 30 drmqctl transfer-leader 1 --to 1
        declare -gA clients=()
}

moves_teardown() {
        touch stop
        echo 1<>gate
        kill -KILL "${clients[@]}" 2>/dev/null || true
        [ -n "${BATS_TEST_COMPLETED:-}" ] || tail -n 5 ./*.out ./*.err
        cluster_teardown
}

# client NAME COMMAND...: runs it in the background, with its output in NAME.out and NAME.err.
client() {
        : >"$1.out"
        "${@:2}" >"$1.out" 2>"$1.err" <&0 3>&- &
        clients[$1]=$!
}

# finish NAME...: waits until the clients have exited, successfully.
finish() {
        local name

        for name; do
                timeout 60 tail -s 0.1 --pid="${clients[$name]}" -f /dev/null
                wait "${clients[$name]}"
                unset "clients[$name]"
        done
}

has_lines() { [ "$(wc -l <"$1.out")" -ge "$2" ]; } # CLIENT N
n_splits_ended() { [ "$(cat "$cluster"/*/log | grep -c 'split of shard .* is complete')" -ge "$1" ]; }
shard_of() { drmqctl topics describe "$1" --json | jq ".partitions[${2:-0}].shard"; } # TOPIC [PARTITION]

# move SHARD NODE PARTITION...: splits the partitions off, and lets NODE lead their new shard.
move() {
        local child

        child=$(drmqctl shards split "$1" "${@:3}" --json | jq -e .shard)
        cluster_until 90 n_splits_ended $((child - 1))
        cluster_until 30 drmqctl transfer-leader "$child" --to "$2"
}

leader_of() { drmqctl topics describe "$1" --json | jq -e '.partitions[0].leader'; } # TOPIC

# gateway_acks_on_a_child: the running gateway acknowledges a job of a topic that was created on a split-off shard,
# after that shard's leadership has left the node that leads its parent. Nothing else shows it the new leader.
gateway_acks_on_a_child() {
        local path=/consumer-groups/workers/topics/late leases=()

        drmqctl topics create first
        move 1 1 first
        drmqctl topics create late --with first
        drmq-send late one two
        for _ in 1 2; do
                http POST "$path/receive" -d '{"max_messages":1,"lease_ms":600000,"wait_ms":20000}'
                replies 200 '.messages | length == 1'
                leases+=("$(jq '{leases: [.messages[].lease]}' "$reply")")
        done
        http POST "$path/ack" -d "${leases[0]}"
        replies 200
        cluster_until 30 drmqctl transfer-leader "$(shard_of late)" --to 2
        http POST "$path/ack" -d "${leases[1]}"
        replies 200
        [ "$(drmqctl groups list --json | jq .lag)" = 0 ]
}

has_news() { [ "$(awk -v n="$2" 'NR > n { print $1 % 3 }' "$1.out" | sort -u | wc -l)" = 3 ]; } # CLIENT LINES

# advance CLIENT...: waits until each has printed another message of every partition.
advance() {
        local name

        for name; do cluster_until 60 has_news "$name" "$(wc -l <"$name.out")"; done
}

# Prints messages 1, 2, 3 and so on for three partitions in turn, until the file "stop" exists. With "id" they have ids.
numbers() {
        perl -e '$| = 1; for ($i = 1; !-e "stop"; $i++) {
                printf "{\"partition\":%d,\"value\":\"%d\"%s}\n", $i % 3, $i, @ARGV ? ",\"dedup_id\":\"$i\"" : "";
                select undef, undef, undef, 0.2 unless $i % 4 }' "$@"
}

# has_all CLIENT N: it has printed 1 to N once each, and those of each partition in order.
has_all() {
        cluster_until 60 has_lines "$1" "$2"
        sort -n "$1.out" | cmp - <(seq "$2")
        awk '$1 < last[$1 % 3] { exit 1 } { last[$1 % 3] = $1 }' "$1.out"
}

# tools_notice_nothing DIR: the tools in DIR send and receive in every way during two splits, the second of which leaves
# the first leader without a replica. A job runs all the time, and must keep its lease.
tools_notice_nothing() {
        local recv=$1/drmq-recv readers=(any leader single member ordered piped) name n

        drmqctl topics create orders piped --partitions 3
        drmq-send jobs long
        mkfifo gate
        client sender "$1/drmq-send" orders --json --offsets < <(numbers 3>&-)
        client any "$recv" orders
        client leader "$recv" orders --read-from leader
        client single "$recv" orders --single -g single
        client member "$recv" orders -g members
        client ordered "$recv" orders -g ordered --ordered
        client piped drmq-recv piped
        client pipe "$recv" orders -g pipe --to piped --exec 'read -r n; printf %s "$n"'
        client job "$recv" jobs -g workers --lease 10s -n 1 --exec 'echo ran >>runs; read -r _ <gate'
        cluster_until 60 test -s runs
        advance "${readers[@]}"

        move 1 2 orders:1 orders:2 jobs
        advance "${readers[@]}"
        move 2 3 orders:2 jobs
        drmqctl shards alter 3 --replicas 1
        cluster_until 60 test ! -e "$(cluster_data 1)/shard-3"
        advance "${readers[@]}"
        [ "$(shard_of piped 2)" = 3 ] # the pipe has tied it to its input

        touch stop
        echo 1<>gate
        finish sender job
        n=$(wc -l <sender.out)
        for name in "${readers[@]}"; do has_all "$name" "$n"; done
        for name in pipe "${readers[@]}"; do kill "${clients[$name]}"; done
        finish pipe "${readers[@]}"
        [ "$(cat runs)" = ran ]
        [ "$(drmqctl groups list --json | jq -s 'map(.lag) | add')" = 0 ]
}
