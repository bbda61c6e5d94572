#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-history.sh NAME BIN: like make.sh, for a job with an id that has failed.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set history.max_size=1M
drmq-send jobs --id invoice-4711 '{"task":"shop.invoice"}'
drmq-recv jobs -g g -n 1 --exec 'echo no such user >&2; exit 3' || true
save TERM stopped
