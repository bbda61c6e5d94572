#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-placement.sh NAME BIN: like make.sh, for node labels and shard classes. The node is in rack r1, and
# the topic "placed" is on a rack-aware on-demand shard.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set node.rack=r1

drmqctl topics create placed --replicas 1 --rack-aware
drmq-send placed one
save TERM stopped
