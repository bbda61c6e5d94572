#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-throttle-rates.sh NAME BIN: like make.sh, for two different rates of Kafka's replication throttle.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send events one
await 'drmqctl config set cluster.throttle_rates 1000000,2000000'
save TERM stopped
