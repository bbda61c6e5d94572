# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# For the suites that split shards under released clients.

load ../gateway/gateway
load ../lib/access
load ../lib/moves

released_teardown() {
        [ -z "${url:-}" ] || stop_gateway old-gateway
        [ -z "${far:-}" ] || stop_drmqd far
        moves_teardown
}

old() { PATH=$DRMQ_RELEASE/build/bin:$PATH "$@"; }
send_to_both() { for p in 0 1; do seq -f "$1-$p-%.0f" 5 | drmq-send jobs --partition "$p"; done; }
