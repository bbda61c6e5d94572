#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A cluster is born although its nodes are killed at any moment of it: started again with the same commands they are one
# cluster.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume

setup_file() { export BIRTHS=${BIRTHS:-$(volume 4 30)}; }
setup() { cluster_setup; }
teardown() { cluster_teardown; }

# What nodes say as a birth goes on: a machine may take its time, and is still hit at each step. Who comes late does not say
# that all are there.
steps=('Listening on' 'is contacting the other nodes' 'All nodes are up|bootstrapped a cluster' 'bootstrapped a cluster' 'joined a new cluster' 'bootstrapped a cluster')

says_one() { grep -qsE "$1" "$cluster"/[123]/log; }
wait_for_words() { # PATTERN
        local deadline=$((SECONDS + 60 * time_factor))

        until says_one "$1"; do [ "$SECONDS" -lt "$deadline" ] || missed_deadline "$1" || return; done
}
# Whether some node belongs to the cluster, and one of these does not.
is_half_born() { # NODE...
        local i

        says_one "${steps[3]}|${steps[4]}" || return
        for i; do
                if ! grep -qE "${steps[3]}|${steps[4]}" "$cluster/$i/log"; then return 0; fi
        done
        return 1
}

@test "births that are killed anywhere succeed when they are repeated" {
        halves=0
        # A kill interrupts the bootstrap only by chance, so the test continues until one has.
        for ((birth = 0; birth < BIRTHS || (halves == 0 && birth < BIRTHS + 90); birth++)); do
                mapfile -t ports < <(cluster_ports 3)
                for i in 1 2 3; do
                        rm -rf "${cluster:?}/$i"
                        mkdir -p "$cluster/$i"
                        echo "${ports[i - 1]}" >"$cluster/$i/port"
                done
                for i in $(shuf -e 1 2 3); do
                        cluster_node_start "$i" --peers "$(cluster_peers_of "$i")"
                done
                # One, two or all of them.
                mapfile -t victims < <(shuf -n $((RANDOM % 3 + 1)) -e 1 2 3)
                mapfile -t pids < <(for i in "${victims[@]}"; do cluster_pid "$i"; done)
                wait_for_words "${steps[birth % ${#steps[@]}]}"
                let_time_pass "0.00$((RANDOM % 10))" 'the kill comes at a random moment of this step'
                kill -KILL "${pids[@]}"
                for i in "${victims[@]}"; do cluster_kill "$i"; done
                if is_half_born "${victims[@]}"; then halves=$((halves + 1)); fi
                for i in 1 2 3; do
                        cluster_is_up "$i" || cluster_node_start "$i"
                done
                cluster_ask
                cluster_wait_healthy 60
                cluster_is_one
                seq 100 | drmq-send numbers
                cluster_check_numbers numbers 100
                cluster_teardown
        done
        echo "# $halves of $birth when some nodes belonged to the cluster, and one that was killed did not" >&3
        [ "$halves" -gt 0 ] # else it is no test
}

@test "a cluster is not born without one of its founders" {
        mapfile -t ports < <(cluster_ports 3)
        for i in 1 2 3; do
                mkdir -p "$cluster/$i"
                echo "${ports[i - 1]}" >"$cluster/$i/port"
        done
        for i in 1 2; do cluster_node_start "$i" --peers "$(cluster_peers_of "$i")"; done
        wait_until grep -q 'Node 3 has not connected to node 1' "$cluster/1/log" # both have asked for a while
        run_timeout drmqctl -b "$(cluster_address 1)" leader --timeout 1s
        [ "$status" -ne 0 ]
        cluster_node_start 3 --peers "$(cluster_peers_of 3)"
        cluster_wait_healthy
        cluster_is_one
}

@test "two clusters instead of one are told of, and as what they are" {
        for i in 1 2; do
                cluster_add_node "$i"
                cluster_node_start "$i"
        done
        # Each for itself. What waits as the others do would say these words where it is but late.
        wait_until cluster_is_healthy
        run cluster_is_one
        [ "$status" -eq 1 ]
        [[ $output == 'Not one cluster: '* ]]
        # Also where one waits in vain for them.
        run cluster_until 0 false
        [[ $output == *'Not one cluster: '* ]]
}

# Prints how many milliseconds it took.
cold_start() {
        local ports peers i begun

        mapfile -t ports < <(cluster_ports 3)
        for i in 1 2 3; do
                rm -rf "${cluster:?}/$i"
                mkdir -p "$cluster/$i"
                echo "${ports[i - 1]}" >"$cluster/$i/port"
        done
        # What takes the shell its time is done before.
        for i in 1 2 3; do peers[i]=$(cluster_peers_of "$i"); done
        cluster_ask
        begun=${EPOCHREALTIME/[.,]/}
        for i in 1 2 3; do cluster_node_start "$i" --peers "${peers[i]}"; done
        timeout 60 drmq-send hello world --timeout 50s >&2
        echo $(((${EPOCHREALTIME/[.,]/} - begun) / 1000))
}

# A machine that is busy with something else has its worse moments: the median counts.
@test "from a cold start of three processes to the first acknowledged message" {
        for _ in {1..9}; do
                cold_start >>"$cluster/took"
                cluster_teardown
        done
        echo "# $(sort -n "$cluster/took" | xargs) ms" >&3
        [ "$(sort -n "$cluster/took" | sed -n 5p)" -lt 2000 ] || missed_deadline 'the median start'
}
