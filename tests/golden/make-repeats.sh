#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-repeats.sh NAME BIN: like make.sh, for records that a share consumer has received again.
#
#     killed.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --listen 127.0.0.1:19213
KAFKA=127.0.0.1:19213 PYTHONPATH=$here/../kafka:$here/../lib /usr/bin/python3 -B -c '
from share import Member, make_queue
make_queue("jobs", "a b", settings="--lease 1h")
for member in Member("jobs", member="m"), Member("jobs", member="m"):
    assert len(member.fetch()) == 2'
await 'drmqctl groups describe jobs --json | jq -e ".redelivered == 2"'
save KILL killed
