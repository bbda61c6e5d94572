#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-orphaned-letters.sh NAME BIN: like make.sh, for the dead letters of a topic that was deleted and created again.
#
#     stopped.tar.gz     the directory "data"; the user heir, whose password is "the secret of heir", may read pay and the group g
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create pay
drmq-send dlq.g.pay old
python3 -c '
import ctypes, sys
lib, client = ctypes.CDLL(sys.argv[1]), ctypes.c_void_p()
sys.exit(lib.drmq_client_new(None, ctypes.byref(client)) < 0 or lib.drmq_topic_delete(client, b"pay") < 0)' "$bin/../lib/libdrmq.so.0"
drmqctl topics create pay
(umask 077 && echo 'the secret of heir' >"$work/password")
drmqctl users add heir --password-file "$work/password"
drmqctl acl allow heir read --topic pay --group g
save TERM stopped
