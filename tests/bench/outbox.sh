#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# outbox.sh [TURNS [JOBS]]: tasks through the outbox beside Procrastinate, on the same PostgreSQL, and its load there.
# See outbox.py. $BIN is the folder of the programs. If $ONLY_TURNS is set, it ends after the turns with Procrastinate.
set -euo pipefail
cd "$(dirname "$0")/../.."
venv=build/procrastinate

make/deps.sh clients
make/venv.sh $venv procrastinate==3.12.0 'psycopg[binary]==3.3.11' Django==6.1.4
PATH=$(realpath "${BIN:-build/bin}"):$PATH PYTHONPATH=$PWD/clients/python:$PWD/tests/lib:$PWD/tests/bench \
        exec $venv/bin/python tests/bench/outbox.py "$@"
