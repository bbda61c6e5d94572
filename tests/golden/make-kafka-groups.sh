#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-kafka-groups.sh NAME BIN: like make.sh, for offsets with Kafka's extras and a member with a pattern.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmqctl topics create t --partitions 2
KAFKA=$(grep -om1 '127.0.0.1:[0-9]*' "$work/log") PYTHONPATH=$out/../../kafka /usr/bin/python3 -B - <<'END'
from group_protocol import Consumer
c = Consumer("members", "a", topics=["named"], regex="t.*", assignor="range")
assert c.error == 0 and c.commit("offsets", "t", {0: -2, 1: 0}, epoch=7) == [0, 0]
END
save TERM stopped
