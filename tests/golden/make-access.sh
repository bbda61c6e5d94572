#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-access.sh NAME BIN: like make.sh, for users, rules and tokens. The checkpoint has ann (password
# "golden") and root; the log after it has every kind of operation, and leaves bob. auth.anonymous is none.
#
#     killed.tar.gz     the directory "data"
#     token             a token of ann, which is valid nowhere else
. "$(dirname "$0")/prelude.bash"

start
drmq-send orders hello
echo golden | drmqctl users add ann --password-file -
drmqctl users add root --admin --no-password
drmqctl acl allow ann read,write --topic 'orders*' --group billing
drmqctl tokens create ann --label golden >"$out/token"
drmqctl config set auth.anonymous none
stop TERM

start
echo golden | drmqctl users add bob --monitor --password-file -
drmqctl acl allow bob manage --topic '*'
drmqctl tokens create bob --expires 36500d >/dev/null
drmqctl tokens revoke "$(drmqctl tokens list bob | cut -f1)"
drmqctl users remove root
save KILL killed
