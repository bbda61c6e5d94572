#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-issuers.sh NAME BIN: like make.sh, for a user of a second issuer whose name is not ASCII, and for two
# of that user's schedules: one without groups, and one whose groups are unknown.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"
. "$(dirname "$0")/../lib/oidc.bash"

make -s -C "$here/../.." build/oidc-provider/installed
wait_until() { await "$*"; }
BATS_FILE_TMPDIR=$work start_provider
provider=$(<"$work/provider/pid")
trap 'kill -KILL "$provider" "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT

start_with --set "oidc2.issuer=$ISSUER" --set oidc2.audience=drmq
drmqctl users add oidc2:zoë --no-password
drmqctl acl allow oidc2:zoë all --topic ticks
drmqctl topics create ticks
(umask 077 && provider_sign '{"sub": "zoë", "groups": []}' >"$work/none" && provider_sign '{"sub": "zoë"}' >"$work/unknown")
for name in none unknown; do DRMQ_TOKEN_FILE=$work/$name drmqctl schedules add $name ticks --every 1h --value x; done
save TERM stopped
