# shellcheck shell=bash disable=SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# The rows that compare the job libraries with Celery and BullMQ; see clients/. The workers of both sides keep running during a row.

mkdir -p "$work/jobs/node_modules"
cp "$root"/tests/bench/clients/jobs.* "$work/jobs"
ln -s "$root/build/bullmq/node_modules/bullmq" "$work/jobs/node_modules/bullmq"
ln -s "$root/build/clients/node" "$work/jobs/node_modules/drmq"
# Otherwise Node would resolve "drmq" through the package.json at the top of the tree.
echo '{}' >"$work/jobs/package.json"
mkfifo "$work/jobs/starts"

launch_gateway() {
        server_ports 1
        server_spawn 1 drmq-gateway -b "$(server_address drmq-1)" --listen "127.0.0.1:${ports[0]}"
        server_wait grep -q Listening "$server/1/log"
}

# jobs_exec COMMAND... replaces the shell with a command that has the environment of the clients.
jobs_exec() {
        local name=$redis

        [ "$side" != drmq ] || name=gateway-1
        cd "$work/jobs" || exit
        SIDE=$side ADDRESS=$(server_address "$name") QUEUE=$row PYTHONPATH=$root/clients/python PYTHONWARNINGS=ignore exec "$@"
}

run_jobs() { (jobs_exec timeout 120 "${program[@]}" "$@") || die "$side has failed: $(tail "$work/servers/workers-$side"/*/log)"; }

launch_workers() { # SIDE
        local side=$1

        server_spawn 1 jobs_exec "${program[@]}" work
        # DRMQ's Python worker has two child processes.
        [ "$side-$peer" = drmq-celery ] || server_spawn 2 jobs_exec "${program[@]}" work
}

# drain_turn USEC gives the workers as many jobs as they would finish in the time of a turn, at the rate of their last one.
drain_turn() {
        local last=$work/servers/workers-$side/rate count=200 pids

        [ ! -e "$last" ] || count=$(awk -v seconds="$duration" '{ printf "%d\n", $1 * seconds + 100 }' "$last")
        mapfile -t pids < <(server_pids "workers-$side")
        run_jobs drain "$count" "$1" "${pids[@]}" | tee "$last"
}

compare_jobs() { # REDIS TURN...
        local peer=${row%%-*} redis=$1-1 name program

        if [ "$peer" = celery ]; then
                name=Celery program=("$root/build/celery/bin/python" jobs.py)
                note_version Celery basename "$root"/build/celery/lib/*/site-packages/celery-[0-9]*
                note_version Python "${program[0]}" --version
        else
                name=BullMQ program=(node jobs.mjs)
                note_version BullMQ jq .version "$root/build/bullmq/node_modules/bullmq/package.json"
                note_version Node node --version
        fi
        use drmq-1 gateway-1 "$redis"
        server_start workers-drmq
        server_start "workers-$peer"
        compare "$peer" "$name" "${@:2}"
}

row_celery-work() { compare_jobs redis-everysec drain_turn 1000; }
row_celery-empty() { compare_jobs redis-everysec drain_turn 0; }
row_celery-large() { compare_jobs redis-everysec run_jobs large $((200 * duration)); }
row_celery-start() { compare_jobs redis-everysec run_jobs start $((80 * duration)); }
row_celery-result() { compare_jobs redis-everysec run_jobs result $((15 * duration)); }
row_celery-synced() { compare_jobs redis drain_turn 1000; }
row_bullmq-work() { row_celery-work; }
row_bullmq-empty() { row_celery-empty; }
row_bullmq-large() { row_celery-large; }
row_bullmq-start() { row_celery-start; }
row_bullmq-result() { row_celery-result; }
row_bullmq-synced() { row_celery-synced; }
