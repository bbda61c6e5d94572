#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016,SC2048,SC2154 # what eval gets; nodes are words; lib/cluster sets it
#
# Cut networks between real daemons (lib/net.bash).

load ../lib/drmq
load ../lib/cluster
load ../lib/net
load ../lib/volume

setup_file() {
        local why

        why=$(net_is_there) || {
                lacks "$why"
                return 0
        }
        net_begin
}
teardown_file() {
        [ -z "${CLUSTER_NET:-}" ] || net_end
}

setup() {
        skip_where_it_lacks
        cluster_setup
}
teardown() {
        [ -z "${load_pid:-}" ] || kill -KILL "$load_pid" 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
        [ -z "${moved:-}" ] || move "$moved" "$moved"
}

move() { net "$1" ip addr flush dev eth0 && net "$1" ip addr add "10.77.0.$2/24" dev eth0; } # NODE NUMBER

# ---- What is seen ----

now_ms() { echo $(($(date +%s%N) / 1000000)); }

# The highest term that these nodes know of shard 1.
term() {
        local i term highest=0

        for i in ${*:-$(cluster_live)}; do
                term=$(timeout 5 drmqctl -b "$(cluster_address "$i")" leader 1 --json --timeout 1s | jq -r .term)
                [ "${term:-0}" -le "$highest" ] || highest=$term
        done
        echo "$highest"
}

# link_is STATE FROM TO — node FROM's own view of its link.
link_is() {
        timeout 5 drmqctl -b "$(cluster_address "$2")" nodes --json --timeout 1s |
                jq -es --argjson to "$3" --argjson up "$([ "$1" = up ] && echo true || echo false)" \
                        'any(.[]; .node == $to and .up == $up)'
}

# The node knows no leader, but the cluster has a quorum without it.
is_left_out() { [ "$(cluster_status "$1")" = 1 ] && grep -q "node $1 is not replicating shard" "$cluster/$1/status"; }

# How many messages are acknowledged in so many seconds.
acked_in() { # SECONDS
        local before

        before=$(cluster_acked)
        let_time_pass "$1" 'the acknowledgements of this period are counted'
        echo $(($(cluster_acked) - before))
}

resident_kib() { awk '/^VmRSS/ { print $2 }' "/proc/$(cluster_pid "$1")/status"; }

@test "the nodes prove their secret to each other, and nobody without it is let in" {
        cluster_start 3
        grep -q 'is connected' "$cluster/1/log"
        seq 1000 | drmq-send numbers
        cluster_check_numbers numbers 1000

        # one more, with another secret
        mkdir "$cluster/4"
        net_add 4
        (umask 077 && echo "some other secret, not that" >"$cluster/4/secret")
        XDG_RUNTIME_DIR=$cluster/4 nsenter --net="/run/netns/$CLUSTER_NET-4" drmqd --node "$(cluster_name 4)" --node-id 4 \
                --data-dir "$cluster/4/data" \
                --listen 10.77.0.4:9092 --join 10.77.0.1:9092 --set "cluster.secret_file=$cluster/4/secret" \
                >"$cluster/4/log" 2>&1 </dev/null 3>&- &
        echo $! >"$cluster/4/pid"
        cluster_until 10 grep -q 'its cluster secret differs from this node' "$cluster/4/log"
        cluster_kill 4
        rm -r "$cluster/4"
        cluster_wait_healthy
}

@test "a leader that is cut off in silence is replaced within a second or so, and nothing is lost" {
        cluster_start 3
        cluster_load_start numbers --rate "$(volume 100000 100000000)"
        cluster_wait_acked 1000
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        isolate "$leader"
        begun=$(now_ms)
        # shellcheck disable=SC2086 # words
        until new=$(cluster_leader 1 $others) && [ "$new" != "$leader" ]; do
                [ "$(($(now_ms) - begun))" -lt 5000 ] || missed_deadline 'the election'
        done
        echo "# led by another after $(($(now_ms) - begun)) ms" >&3
        [ "$(($(now_ms) - begun))" -lt 2500 ] || missed_deadline 'the election'
        cluster_wait_acked 1000

        # it knows by itself that it leads no more
        cluster_until 5 is_left_out "$leader"
        heal
        cluster_wait_healthy
        cluster_load_stop
        cluster_check_prefix numbers "$(cluster_acked)"
}

@test "a leader that is heard by nobody, and hears all, is replaced" {
        cluster_start 3
        cluster_load_start numbers --rate "$(volume 100000 100000000)"
        cluster_wait_acked 1000
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        for i in $others; do
                cut_way "$leader" "$i"
        done
        # shellcheck disable=SC2086 # words
        cluster_until 10 eval '[ "$(cluster_leader 1 $others)" != "$leader" ]'
        cluster_wait_acked 1000
        heal
        cluster_wait_healthy
        cluster_load_stop
        cluster_check_prefix numbers "$(cluster_acked)"
}

@test "a follower that is heard by nobody disturbs nobody" {
        cluster_start 3
        cluster_keep_leaders 1
        cluster_load_start numbers --rate "$(volume 100000 100000000)"
        cluster_wait_acked 1000
        leader=$(cluster_leader 1)
        follower=$(cluster_follower 1)
        term=$(term "$leader")
        for i in $(cluster_live); do
                [ "$i" = "$follower" ] || cut_way "$follower" "$i"
        done
        cluster_until 10 link_is down "$leader" "$follower"
        cluster_wait_acked 20000
        [ "$(cluster_leader 1 "$leader")" = "$leader" ]
        heal
        cluster_wait_healthy
        [ "$(term)" = "$term" ]
        [ "$(cluster_leader 1)" = "$leader" ]
        cluster_load_stop
        cluster_check_prefix numbers "$(cluster_acked)"
}

@test "two nodes that do not hear each other, and a third that hears both, go on" {
        cluster_start 3
        cluster_load_start numbers --rate "$(volume 100000 100000000)"
        cluster_wait_acked 1000
        for pair in "1 2" "1 3" "2 3"; do
                # shellcheck disable=SC2086 # words
                cut_pair $pair
                # shellcheck disable=SC2086 # words
                cluster_until 10 link_is down $pair
                cluster_wait_acked 5000
                heal
                # shellcheck disable=SC2086 # words
                cluster_until 20 link_is up $pair
        done
        cluster_wait_healthy
        cluster_load_stop
        cluster_check_prefix numbers "$(cluster_acked)"
}

# Two of them have no majority, whoever led; three have.
@test "five nodes that are split into two and three, with the leader in either half" {
        cluster_start 5
        cluster_load_start numbers --rate 20000
        for side in few many; do
                cluster_wait_acked 1000
                leader=$(cluster_leader 1)
                mapfile -t others < <(cluster_live | grep -vx "$leader")
                few=("$leader" "${others[0]}") many=("${others[@]:1}")
                [ "$side" = few ] || few=("${others[@]:0:2}") many=("$leader" "${others[@]:2}")
                for i in "${few[@]}"; do
                        for k in "${many[@]}"; do cut_pair "$i" "$k"; done
                done
                # Who is in the larger half leads, and takes messages; the others know that they do not.
                cluster_until 20 eval 'grep -qxF "$(cluster_leader 1 ${many[*]})" <(printf "%s\n" "${many[@]}")'
                cluster_wait_acked 10000
                for i in "${few[@]}"; do cluster_until 20 is_left_out "$i"; done
                heal
                cluster_wait_healthy 60
        done
        cluster_load_stop
        cluster_check_prefix numbers "$(cluster_acked)"
}

@test "who asks a node that is cut off is told what the others know" {
        cluster_start 3
        node=$(cluster_follower 0)
        isolate "$node"
        cluster_until 10 link_is down "$node" $((node % 3 + 1))
        cluster_until 10 link_is down "$node" $(((node + 1) % 3 + 1))
        seq 10 | drmq-send late -b "$(cluster_address $((node % 3 + 1)))"
        # Its answers name the others.
        [ "$(drmqctl topics list --json -b "$(cluster_address "$node")" | jq -r .topic)" = late ]
        run_timeout drmqctl topics describe late -b "$(cluster_address "$node")" --timeout 10s
        expect 0
        [ "$(drmq-recv late -e -b "$(cluster_address "$node")" --timeout 10s | wc -l)" -eq 10 ]
        heal
        cluster_wait_healthy 60
}

@test "a node that listens on all addresses is found at a new one while its name still has the old one" {
        start_by_name() { # NODE
                LD_PRELOAD=$hosts/preload.so FAKE_HOSTS=$hosts XDG_RUNTIME_DIR=$cluster/$1 nsenter --net="/run/netns/$CLUSTER_NET-$1" \
                        drmqd --node "$(cluster_name "$1")" --node-id "$1" --data-dir "$(cluster_data "$1")" --listen 0.0.0.0:9092 \
                        --peers 1:n1:9092,2:n2:9092,3:n3:9092 --set "node.advertise=n$1:9092" \
                        --set "cluster.secret_file=$BATS_FILE_TMPDIR/secret" --set auth.anonymous=admin \
                        >>"$cluster/$1/log" 2>&1 </dev/null 3>&- &
                echo $! >"$cluster/$1/pid"
                disown
        }
        ready_says() { net "$1" curl -s --noproxy '*' -m 5 http://127.0.0.1:9092/ready | grep "$2"; }

        hosts=$BATS_TEST_TMPDIR/hosts
        mkdir "$hosts"
        cc -shared -fPIC -D_GNU_SOURCE -o "$hosts/preload.so" "$BATS_TEST_DIRNAME/../preload/bad-network.c"
        for i in 1 2 3; do echo "10.77.0.$i" >"$hosts/n$i"; done
        for i in 1 2 3; do
                mkdir "$cluster/$i"
                net_add "$i"
                start_by_name "$i"
        done
        for i in 1 2 3; do cluster_until 30 ready_says "$i" '^ok$'; done

        cluster_kill 2 TERM
        moved=2
        move 2 102
        start_by_name 2
        cluster_until 20 ready_says 2 'old IP address'
        cluster_until 20 link_is up 3 2
        ready_says 1 '^ok'
}

@test "who hears whom is told by those who hear" {
        cluster_start 3
        cut_pair 1 2
        cluster_until 10 link_is down 1 2
        cluster_until 10 eval 'drmqctl -b "$(cluster_address 3)" nodes --json |
                jq -es "(map({(.node | tostring): .hears}) | add) == {\"1\": \"3\", \"2\": \"3\", \"3\": \"1,2\"}"'
        heal
        cluster_until 10 eval 'drmqctl -b "$(cluster_address 3)" nodes --json |
                jq -es "(map({(.node | tostring): .hears}) | add) == {\"1\": \"2,3\", \"2\": \"1,3\", \"3\": \"1,2\"}"'
        cluster_wait_healthy
}

@test "a message that takes longer to the others than an election timeout costs its leader nothing" {
        cluster_start 3
        cluster_keep_leaders 1
        drmqctl topics create numbers
        head -c 6000000 /dev/urandom | base64 -w 0 >"$cluster/long"
        leader=$(cluster_leader 1)
        term=$(term)
        # 8 MB to two of them: 2.5 s at least; the timeout is 600 ms.
        thin "$leader" 50mbit
        drmq-send numbers --timeout 30s <"$cluster/long"
        thick "$leader"
        [ "$(term)" = "$term" ]
        [ "$(cluster_leader 1)" = "$leader" ]
        cmp "$cluster/long" <(drmq-recv numbers -e | tr -d '\n')
        cluster_wait_healthy
}

@test "one follower stopped, another on a thin line: no election, no more memory, and the others go on" {
        cluster_start 5
        cluster_keep_leaders 1
        leader=$(cluster_leader 1)
        term=$(term "$leader")
        mapfile -t others < <(cluster_live | grep -vx "$leader")
        cluster_load_start numbers --rate "$(volume 100000 100000000)"
        cluster_wait_acked 100000
        before=$(resident_kib "$leader")
        alone=$(acked_in 5)

        cluster_pause "${others[0]}"
        thin "${others[1]}" 2mbit
        cluster_until 10 link_is down "$leader" "${others[0]}"
        with=$(acked_in 5)
        echo "# in 5 s $alone messages without, $with with; $before KiB, then $(resident_kib "$leader") KiB" >&3
        # Whoever is slow costs the others nothing; so much a busy machine may take.
        [ $((2 * with)) -gt "$alone" ]
        [ "$(($(resident_kib "$leader") - before))" -lt 65536 ]
        [ "$(term "$leader")" = "$term" ]

        cluster_continue "${others[0]}"
        thick "${others[1]}"
        cluster_load_stop
        cluster_wait_healthy 60
        [ "$(term)" = "$term" ]
        cluster_check_prefix numbers "$(cluster_acked)"
}
