#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-access-keys.sh NAME BIN: like make.sh, for access keys of the user ann.
#
#     killed.tar.gz     the directory "data"
#     keys              a key in the checkpoint, and one in the log after it; valid nowhere else
. "$(dirname "$0")/prelude.bash"

start
drmqctl users add ann --no-password
drmqctl keys create ann >"$out/keys"
stop TERM

start
drmqctl keys create ann >>"$out/keys"
save KILL killed
