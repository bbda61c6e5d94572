#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-acls.sh NAME BIN: like make.sh, for ACLs in the checkpoint and in the log after it.
#
#     killed.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl config set auth.anonymous data
drmqctl acl add '*' deny write --topic 'first*' --topic lifted
stop TERM

start
drmqctl acl add anonymous deny all --topic second --host 127.0.0.1
drmqctl acl remove '*' deny write --topic lifted
save KILL killed
