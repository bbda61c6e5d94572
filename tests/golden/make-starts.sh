#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-starts.sh NAME BIN: like make.sh, for groups that have skipped the messages of an acked topic.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --cleanup acked
drmq-send jobs a b c
drmq-recv jobs -g leased --from end -e
drmq-recv jobs -g ordered --ordered --from end -e
save TERM stopped
