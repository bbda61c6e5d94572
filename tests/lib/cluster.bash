# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2048,SC2119,SC2120 # nodes are words; some callers name none
#
# Helpers of the suites with clusters of real daemons, on loopback. What a node needs is in files of its folder, so a
# cluster can be started in setup_file() and used in each test.
#
#     load lib/drmq
#     load lib/cluster
#
#     setup() { cluster_setup; }
#     teardown() { cluster_teardown; }
#
#     @test "…" {
#             cluster_start 3
#             leader=$(cluster_leader 1)
#             cluster_kill "$leader"
#             cluster_wait_leader 1 "$leader"
#             cluster_node_start "$leader"
#             cluster_wait_healthy
#     }
#
# Daemons are signalled by their pids alone. Every wait is bounded.
#
# "Not what was acknowledged" is said where something is lost, doubled or out of order, "Not one cluster" where nodes that
# were to be one are several, and neither elsewhere: that is no matter of time, and .ci/run forgives it to nobody.

# shellcheck source=tests/lib/sender.bash
. "${BASH_SOURCE[0]%/*}/sender.bash"
# shellcheck source=tests/lib/waiting.bash
. "${BASH_SOURCE[0]%/*}/waiting.bash"

cluster_setup() {
        cluster=${cluster:-${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}/cluster}
        mkdir -p "$cluster"
        [ -p "$BATS_FILE_TMPDIR/pause" ] || mkfifo "$BATS_FILE_TMPDIR/pause"
}

# Where a node's pid, port, log, command and data are.
cluster_node_dir() { echo "$cluster/$1"; }
# Waits call these in every round, so they start no program.
cluster_pid() { local pid && read -r pid <"$cluster/$1/pid" && echo "$pid"; }
cluster_address() { echo "127.0.0.1:$(<"$cluster/$1/port")"; }

# All ids, or those whose process is there.
cluster_nodes() {
        local i

        for i in "$cluster"/[0-9]*; do
                [ ! -d "$i" ] || echo "${i##*/}"
        done | sort -n
}
cluster_is_up() { local pid && read -r pid <"$cluster/$1/pid" && kill -0 "$pid"; } 2>/dev/null
cluster_live() {
        local i

        for i in $(cluster_nodes); do
                if cluster_is_up "$i"; then echo "$i"; fi
        done
}

# The addresses of these nodes, or of all, as -b takes them.
cluster_brokers() {
        local i list=

        for i in ${*:-$(cluster_nodes)}; do
                list+=${list:+,}$(cluster_address "$i")
        done
        echo "$list"
}

# From now on the tools ask these, or all.
cluster_ask() {
        DRMQ_BROKERS=$(cluster_brokers "$@")
        export DRMQ_BROKERS
}

# cluster_ports COUNT: prints ports that no other test is given.
cluster_ports() { "${BASH_SOURCE[0]%/*}/free-ports.pl" "$1"; }

# The port of a node, where it has none yet.
cluster_add_node() { # NODE
        mkdir -p "$cluster/$1"
        [ -e "$cluster/$1/port" ] || cluster_ports 1 >"$cluster/$1/port"
}

# cluster_node_start NODE [OPTION]... — with the options of its last start where none are given; does not wait. What it
# says goes to its log.
cluster_node_start() {
        local node=$1 dir=$cluster/$1 options=()
        shift

        [ "$#" -eq 0 ] || printf '%s\n' "$@" >"$dir/options"
        mkdir -p "$(dirname "$(cluster_data "$node")")"
        [ ! -e "$dir/options" ] || mapfile -t options <"$dir/options"
        XDG_RUNTIME_DIR=$dir "${CLUSTER_DRMQD:-drmqd}" --node "$(cluster_name "$node")" \
                --node-id "$node" --data-dir "$(cluster_data "$node")" --port "$(cat "$dir/port")" \
                "${options[@]}" >>"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown
}
cluster_name() { echo "cluster-${cluster//[\/.]/-}-$1"; }
# A suite that has a node's data elsewhere says so here.
cluster_data() { echo "$cluster/$1/data"; }

# The others, as --peers takes them.
cluster_peers_of() {
        local i list=

        for i in $(cluster_nodes); do
                [ "$i" = "$1" ] || list+=${list:+,}$i:$(cluster_address "$i")
        done
        echo "$list"
}

# cluster_start N [OPTION]... — nodes 1 to N, which found a cluster; returns when it is healthy. Sets DRMQ_BROKERS to all.
cluster_start() {
        local n=$1 i ports birth
        shift

        mapfile -t ports < <(cluster_ports "$n")
        for ((i = 1; i <= n; i++)); do
                mkdir -p "$cluster/$i"
                echo "${ports[i - 1]}" >"$cluster/$i/port"
        done
        for ((i = 1; i <= n; i++)); do
                birth=()
                [ "$n" -eq 1 ] || birth=(--peers "$(cluster_peers_of "$i")")
                cluster_node_start "$i" "${birth[@]}" "$@"
        done
        cluster_ask
        cluster_wait_healthy
}

# Whether all nodes that belong to a cluster, up or not, belong to the same: their directories say it.
cluster_is_one() {
        local i file ids

        mapfile -t ids < <(for i in $(cluster_nodes); do
                file=$(cluster_data "$i")/node
                [ ! -e "$file" ] || od -A n -t x1 -j 32 -N 16 "$file"
        done | tr -d ' ' | grep -vxE '0+' | sort -u)
        [ "${#ids[@]}" -le 1 ] || echo "Not one cluster: ${ids[*]}" >&2
        [ "${#ids[@]}" -eq 1 ]
}

# What helps where something failed.
cluster_show() {
        local i

        cluster_is_one || true
        for i in $(cluster_nodes); do
                echo "--- node $i:"
                tail -n 30 "$cluster/$i/log"
        done
        timeout 5 drmqctl status --timeout 2s || true
        timeout 5 drmqctl shards --timeout 2s || true
}

# cluster_kill NODE [SIGNAL] — and waits until it has gone.
cluster_kill() {
        local pid

        pid=$(cluster_pid "$1")
        kill "-${2:-KILL}" "$pid" 2>/dev/null || return 0
        timeout 60 tail -s 0.02 --pid="$pid" -f /dev/null
}
cluster_pause() { kill -STOP "$(cluster_pid "$1")"; }
cluster_continue() { kill -CONT "$(cluster_pid "$1")"; }

# Its disk is lost.
cluster_wipe() { # NODE
        local data

        data=$(cluster_data "$1")
        rm -rf "${data:?}"
}

# Copies the data directory of a node, which is restarted for that.
cluster_copy() { # NODE
        cluster_kill "$1" TERM
        cp -a "$(cluster_data "$1")" "$cluster/$1/copy"
        cluster_node_start "$1"
        cluster_wait_healthy 60
}

# Runs a second process from that copy in the foreground. It advertises the address of the original.
cluster_run_copy() { # NODE
        local options

        mapfile -t options <"$cluster/$1/options"
        XDG_RUNTIME_DIR=$cluster/$1 timeout 60 drmqd --node-id "$1" --data-dir "$cluster/$1/copy" --listen 127.0.0.1:0 \
                --advertise "$(cluster_address "$1")" "${options[@]}" 3>&-
}

# Replaces the data directory of a stopped node by that copy.
cluster_roll_back() { # NODE
        cluster_wipe "$1"
        mv "$cluster/$1/copy" "$(cluster_data "$1")"
}

cluster_teardown() {
        local i

        [ -n "${cluster:-}" ] || return 0
        for i in $(cluster_nodes); do
                [ -e "$cluster/$i/pid" ] || continue
                kill -CONT "$(cluster_pid "$i")" 2>/dev/null || true
                cluster_kill "$i" || true
                rm -f "/run/drmq/$(cluster_name "$i").sock" # it had no time to remove it
        done
}

# cluster_leader SHARD [NODE]... — who leads it, as the first of these nodes, or of all, says that knows it; fails where
# none does.
cluster_leader() {
        local shard=$1 i leader
        shift

        for i in ${*:-$(cluster_live)}; do
                leader=$(timeout 5 drmqctl -b "$(cluster_address "$i")" leader "$shard" --json --timeout 500ms 2>/dev/null |
                        jq -r '.leader // empty')
                if [ -n "$leader" ]; then
                        echo "$leader"
                        return 0
                fi
        done
        return 1
}

# Whether each of these shards is led, and by another node.
cluster_leaders_differ() { # SHARD...
        local shard leaders

        for shard; do cluster_leader "$shard" || return; done >"$cluster/leaders"
        leaders=$(sort -u "$cluster/leaders" | wc -l)
        [ "$leaders" -eq "$#" ]
}

# Whoever leads these shards is preferred from now on. Without it the leader of a young cluster may be asked, ten seconds
# later, to hand over to another one: where a test counts elections, or names the leader, that is in its way.
cluster_keep_leaders() { # SHARD...
        local shard

        for shard; do
                cluster_until 20 cluster_keep_leader "$shard"
        done
        cluster_wait_healthy
}
cluster_keep_leader() {
        local leader

        leader=$(cluster_leader "$1") && timeout 10 drmqctl transfer-leader "$1" --to "$leader" --timeout 5s
}

# A node that does not lead it.
cluster_follower() { # SHARD
        local leader i

        leader=$(cluster_leader "$1") || return 1
        for i in $(cluster_live); do
                if [ "$i" != "$leader" ]; then
                        echo "$i"
                        return 0
                fi
        done
        return 1
}

# cluster_until SECONDS COMMAND... — until it succeeds.
cluster_until() {
        local deadline=$((SECONDS + $1 * time_factor)) n_tries=0
        shift

        until "$@" >"$cluster/until" 2>&1; do
                [ "$SECONDS" -lt "$deadline" ] || {
                        cat "$cluster/until" >&2
                        cluster_show >&2
                        missed_deadline "$*" || return
                }
                pause $((n_tries += 2))
        done
}

# cluster_wait_leader SHARD [NOT] — until one that is not node NOT leads it.
cluster_wait_leader() {
        cluster_until 20 cluster_has_leader "$@"
}
cluster_has_leader() { # SHARD [NOT]
        local leader

        # shellcheck disable=SC2046 # words
        leader=$(cluster_leader "$1" $(cluster_live | grep -vx "${2:-0}")) && [ "$leader" != "${2:-0}" ]
}

# Until every node says that all is well.
cluster_wait_healthy() { # [SECONDS]
        cluster_until "${1:-30}" cluster_is_healthy
}
cluster_is_healthy() {
        local i

        for i in $(cluster_nodes); do
                [ ! -e "$cluster/$i/removed" ] || continue
                timeout 10 drmqctl -b "$(cluster_address "$i")" status --timeout 1s || return
        done
}

# What `drmqctl status` of one node exits with.
cluster_status() { # NODE
        local r=0

        timeout 10 drmqctl -b "$(cluster_address "$1")" status --timeout "${2:-2s}" >"$cluster/$1/status" 2>&1 || r=$?
        echo "$r"
}

# Every node gives the topic out as the same bytes; prints their sum.
cluster_sum() { # TOPIC
        local i sum first=

        for i in $(cluster_live); do
                sum=$(set -o pipefail && timeout 120 drmq-recv "$1" -e -b "$(cluster_address "$i")" | sha256sum) || return
                first=${first:-$sum}
                [ "$sum" = "$first" ] || {
                        echo "Not what was acknowledged: node $i has another $1" >&2
                        return 1
                }
        done
        echo "${first%% *}"
}

# cluster_check_numbers TOPIC N — it holds 1 to N, each once, in order, on every node.
cluster_check_numbers() {
        local sum

        sum=$(cluster_sum "$1") || return
        [ "$sum" = "$(seq "$2" | sha256sum | cut -d ' ' -f 1)" ] || {
                echo "Not what was acknowledged: $1 is not 1 to $2, each once, in order" >&2
                return 1
        }
}

# ---- Load: ascending numbers into one partition; the k-th line of acked says that number k is acknowledged ----

# A test whose messages are to be larger says so here: the number comes first.
cluster_load_numbers() { seq 1 1000000000; }

cluster_load_start() { # TOPIC [OPTION OF drmq-send]...
        local topic=$1
        shift

        : >"$cluster/acked"
        cluster_load_numbers 2>/dev/null | drmq-send "$topic" --offsets --timeout 60s "$@" >"$cluster/acked" 2>"$cluster/send.log" 3>&- &
        cluster_load_pid=$!
}

# Ends it; what it has taken it still sends.
cluster_load_stop() {
        stop_sender "$cluster_load_pid" "$cluster/send.log"
}

cluster_load_kill() {
        kill -KILL ${cluster_load_pid:+"$cluster_load_pid"} 2>/dev/null || true
        wait ${cluster_load_pid:+"$cluster_load_pid"} 2>/dev/null || true
}

cluster_acked() { wc -l <"$cluster/acked"; }

# Waits until so many more are acknowledged.
cluster_wait_acked() { # LINES [SECONDS]
        local n

        n=$(timeout "${2:-60}" tail -s 0.02 -n "+$(($(cluster_acked) + 1))" -f "$cluster/acked" | head -n "$1" | wc -l)
        [ "$n" -eq "$1" ] || {
                cluster_show >&2
                missed_deadline "$n of $1 messages were acknowledged"
        }
}

# cluster_check_prefix TOPIC ACKED [NODE]... — what each of these nodes gives out begins with 1 to ACKED, and goes on in
# order.
cluster_check_prefix() {
        local topic=$1 acked=$2 i
        shift 2

        for i in ${*:-$(cluster_live)}; do
                { timeout 120 drmq-recv "$topic" -e -b "$(cluster_address "$i")" --timeout 30s || echo "(drmq-recv:$?)"; } |
                        awk -v acked="$acked" -v node="$i" '
                                /^\(drmq-recv:/ {
                                        printf "node %d: %s after %d messages\n", node, $1, NR - 1
                                        bad = 1
                                        exit /:124/ ? 124 : 1
                                }
                                $1 != NR {
                                        printf "Not what was acknowledged: node %d: message %d is \"%s\"\n", node, NR, $1
                                        bad = 1
                                        exit 1
                                }
                                END {
                                        if (!bad && NR < acked) {
                                                printf "Not what was acknowledged: node %d: %d were, %d there\n", node, acked, NR
                                                exit 1
                                        }
                                }' || return
        done
}
