#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# clients.sh [SCALE]: empty jobs per second with the Node and Python libraries, beside BullMQ and Celery on a Redis that
# syncs every write. One process first sends all jobs, and one worker then runs them. SCALE (3) multiplies their number.
# shellcheck source=tests/bench/clients.bash
. "$(dirname "$0")/clients.bash"
scale=${1:-3}

row() { # NAME JOBS CONCURRENCY COMMAND...
        local rates
        rates=$(timeout 600 "${@:4}" $(($2 * scale)) "$3" | tail -n 1)
        printf '%-16s %12s %10s %10s\n' "$1" "$3" "${rates% *}" "${rates#* }"
}

printf '%-16s %12s %10s %10s\n' library concurrency sent/s run/s
for concurrency in 8 800; do
        row 'drmq, Node' 30000 "$concurrency" node rate.mjs drmq
        row BullMQ 5000 "$concurrency" node rate.mjs bullmq
done
row 'drmq, Python' 30000 1 "$build/celery/bin/python" rate.py drmq
row 'Celery, solo' 500 1 "$build/celery/bin/python" rate.py solo
row 'drmq, Python' 30000 8 "$build/celery/bin/python" rate.py drmq
row 'Celery, prefork' 500 8 "$build/celery/bin/python" rate.py prefork
