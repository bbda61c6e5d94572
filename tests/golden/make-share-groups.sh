#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-share-groups.sh NAME BIN: like make.sh, for group configs and a group without a breaker.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

KAFKA=$(grep -om1 '127.0.0.1:[0-9]*' "$work/log") PYTHONPATH=$out/../../kafka \
        /usr/bin/python3 -B -c 'import share_admin; share_admin.make_golden()'
save TERM stopped
