#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# clients.sh [SCALE]: empty jobs per second with the Node and Python libraries, beside BullMQ and Celery on a Redis that
# syncs every write. One process first sends all jobs, and one worker then runs them. SCALE (3) multiplies their number.
set -euo pipefail
cd "$(dirname "$0")/../.."
scale=${1:-3}
build=$PWD/build

make -s clients build/bullmq/installed >&2
if [ ! -e build/celery/bin/celery ]; then
        /usr/bin/python3 -m venv build/celery
        build/celery/bin/pip install --quiet --disable-pip-version-check --no-compile -c tests/sqs/requirements.txt 'celery[redis]'
fi

work=$(mktemp -d "$build/bench-clients.XXXXXX")
REDIS_PORT=$(perl -MIO::Socket::INET -e 'print IO::Socket::INET->new(Listen => 1, LocalAddr => "127.0.0.1")->sockport')
export REDIS_PORT TMPDIR=$work PYTHONPATH=$PWD/clients/python PYTHONWARNINGS=ignore PATH=${DRMQ_BUILD:-$build}/bin:$PATH
redis-server --bind 127.0.0.1 --port "$REDIS_PORT" --dir "$work" --save '' --appendonly yes --appendfsync always >"$work/redis.log" &
redis=$!
trap 'kill "$redis"; wait; rm -rf "$work"' EXIT
until grep -qs 'Ready to accept' "$work/redis.log"; do
        kill -0 "$redis"
        sleep 0.05
done
cp tests/bench/clients/rate.* "$work"
cd "$work"
mkdir node_modules
ln -s "$build/bullmq/node_modules/bullmq" node_modules/bullmq
ln -s "$build/clients/node" node_modules/drmq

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
