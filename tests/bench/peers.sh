#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# DRMQ against other systems: peers.sh [OPTION]... [ROW]... README.md describes the options and the method, and
# the files in figures/ the rows.
# shellcheck disable=SC2034,SC2154 # shared with the files that it sources
. "$(dirname "$0")/bench.bash"
. "$root/tests/bench/peers/servers.bash"
shopt -s inherit_errexit

# The row NAME-NODES is the function row_NAME. Rows that use the same servers are adjacent.
comparisons=(
        kafka-{small,large,synced,consume,share,commit,mirror,partitions}-1 kafka-{delivery,vanish,kill}-3
        {small,read,large,producers,queue,single}-1 {single,single-synced}-3
        {celery,bullmq}-{work,empty,large,start,result,synced}-1
)
# The rows live-1, send-keyed-1 and read-keyed-1 follow those that warm up the same code. The last row replaces the warm Kafka.
everyday=(
        everyday-{send-each,commits,fan-out,live,send-{zstd,large,unkeyed,keyed}}-1
        everyday-{read-{large,unkeyed,by-four,keyed},seek,read-{singles,disk},share,share-singles,streams,topics,restart}-1
)
backlogs=(
        backlog-{topics,librdkafka,sort,sixteen,single,shell-100,shell-1000,delayed,layouts}-1
        backlog-nodes-3 backlog-{mirror,restore,search}-1
)
# In these rows, another build of DRMQ can take the place of the peer.
build_rows=(
        kafka-{small,large,consume,share,commit}-1 {small,read,producers,queue,single}-1
        backlog-{topics,librdkafka,sixteen,single}-1 "${everyday[@]}"
)
all_rows=("${comparisons[@]}" "${everyday[@]}" "${backlogs[@]}" failover-3 sustained-3)
peers=$root/build/peers
rounds=7 duration=1 warmup=90 messages=3000000 long=600 other_build='' generator_folder=$bin

arguments=("$@")
common=()
while getopts B:b:d:l:n:r:st:w: option; do
        case $option in
        B) other_build=$(realpath -e "$OPTARG") ;;
        b) generator_folder=$OPTARG ;;&
        b | d) common+=("-$option" "$OPTARG") ;;
        s) rounds=1 warmup=0 messages=100000 long=12 ;;
        l) long=$OPTARG ;;&
        n) messages=$OPTARG ;;&
        r) rounds=$OPTARG ;;&
        t) duration=$OPTARG ;;&
        w) warmup=$OPTARG ;;&
        [lnrtw]) [[ $OPTARG =~ ^[1-9][0-9]*$ ]] || die "-$option needs a positive whole number" ;;
        *) exit 2 ;;
        esac
done
shift $((OPTIND - 1))
[ "$rounds" -ge 5 ] || [ "$warmup" -eq 0 ] || die "a comparison needs at least five pairs; -s only checks that the rows work"

# shellcheck disable=SC2053 # an argument may be a pattern
matches() { [[ $1 == $2 ]]; }
declare -A chosen
[ "$#" -gt 0 ] || set -- "${comparisons[@]}"
for pattern; do
        is_known=
        for row in "${all_rows[@]}"; do
                if matches "$row" "$pattern"; then chosen[$row]=1 is_known=1; fi
        done
        [ -n "$is_known" ] || die "there is no row '$pattern'; the rows are: ${all_rows[*]}"
done

for row in ${other_build:+"${!chosen[@]}"}; do
        [[ " ${build_rows[*]} " == *" $row "* ]] || die "-B does not work with $row, but with: ${build_rows[*]}"
done

fetch() { # ROW
        [[ -z $other_build || $1 == kafka-* || $1 == backlog-* || $1 == everyday-* ]] || return 0
        case $1 in
        backlog-librdkafka-*) command -v kcat >/dev/null || "$root/make/deps.sh" bench ;;&
        kafka-mirror-*) "$root/tests/lib/fetch-jars.sh" "$root/tests/interop/jars/mirror.pom.xml" "$root/build/interop/mirror" ;;&
        kafka-* | backlog-* | everyday-*)
                kafka_fetch
                return
                ;;
        celery-*) "$root/make/venv.sh" "$root/build/celery" 'celery[redis]==5.7.0' hiredis==3.5.0 ;;
        bullmq-*) make -s -C "$root" deps-clients build/bullmq/installed ;;
        *) make -s -C "$root" build/bench/bench-peer ;;
        esac
        "$root/tests/bench/fetch-peers.sh" "$peers"
}

# Everything runs in a network namespace that has only loopback, on a host that is named localhost. RabbitMQ cannot bind all its
# ports to an address, and one row drops packets.
if [ "${BENCH_IS_APART:-}" != "$$" ]; then
        for row in "${!chosen[@]}"; do fetch "$row" >&2; done
        unshare=(unshare --net --uts)
        [ "$EUID" -eq 0 ] || unshare+=(--map-current-user --keep-caps)
        "${unshare[@]}" true || die "cannot create a network namespace; run this as root"
        BENCH_IS_APART=$$ exec "${unshare[@]}" sh -c 'ip link set lo up && hostname localhost && exec "$@"' sh "$0" "${arguments[@]}"
fi

OPTIND=1
bench_begin peers "${common[@]}"
row_pid=
trap '[ -z "$row_pid" ] || kill "$row_pid" || true; servers_keep; bench_end' EXIT
cp "$bin"/drmq-{gateway,mirror,snapshot} "$work/bin/"
PATH=$PATH:$root/build/bench
. "$root/tests/bench/peers/turns.bash"
. "$root/tests/bench/peers/kafka-rows.bash"
. "$root/tests/bench/peers/other-rows.bash"
. "$root/tests/bench/peers/job-rows.bash"
. "$root/tests/bench/peers/backlog-rows.bash"
. "$root/tests/bench/peers/everyday-rows.bash"
# Kafka keeps several files open for each partition.
ulimit -n "$(ulimit -Hn)"

failures=()
for row in "${all_rows[@]}"; do
        [ -n "${chosen[$row]:-}" ] || continue
        note "$SECONDS s: $row"
        nodes=${row##*-}
        # A background job stops at its first error, unlike a command whose status is tested.
        "row_${row%-*}" &
        row_pid=$! status=0
        wait "$row_pid" || status=$?
        row_pid=
        if [ "$status" -ne 0 ]; then
                echo "$0: the row $row has failed with status $status. The servers' logs end with:" >&2
                tail -v -n 10 "$work"/servers/*/*/log >&2 || true
                failures+=("$row")
                record_part failed "$row"
                # A warm Kafka takes minutes to replace, and these rows can continue with its topics.
                if [[ $row == backlog-* || $row == everyday-* ]] && server_select kafka-1 && cluster_is_up 1; then
                        servers_keep kafka-1
                else
                        servers_keep
                fi
        else
                record_part "done" "$row"
        fi
done
note_load "after $SECONDS s"
[ "${#failures[@]}" -eq 0 ] || die "these rows have failed: ${failures[*]}"
