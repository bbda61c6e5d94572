#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# outbox.sh [TURNS [JOBS]]: tasks through the outbox beside Procrastinate, on the same PostgreSQL, and its load there.
# See outbox.py. $BIN is the folder of the programs.
set -euo pipefail
cd "$(dirname "$0")/../.."
venv=build/procrastinate

make/deps.sh clients
if [ ! -e $venv/bin/django-admin ]; then
        /usr/bin/python3 -m venv $venv
        $venv/bin/pip install --quiet --disable-pip-version-check procrastinate==3.10.0 'psycopg[binary]==3.3.11' Django==5.2.20
fi
PATH=$(realpath "${BIN:-build/bin}"):$PATH PYTHONPATH=$PWD/clients/python:$PWD/tests/lib:$PWD/tests/bench \
        exec $venv/bin/python tests/bench/outbox.py "$@"
