#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-mirrors.sh NAME BIN: like make.sh, for a log with every operation on mirrors.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
await 'drmqctl mirrors list'

perl "$here/../lib/mock-mirror.pl" "$work/socket" copy create
perl "$here/../lib/mock-mirror.pl" "$work/socket" moved create
drmqctl mirrors promote moved --force
drmq-send moved c

save TERM stopped
