#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Follows the README and the guides from top to bottom, in a fresh copy of the source tree. To keep this fast,
# `make install` stands in for the packages; tests/package follows the installation with real ones.

load ../../lib/drmq
use_real_jq
load ../../lib/follow

root=$BATS_TEST_DIRNAME/../../..

setup_file() {
        unshare -rmnpf true 2>/dev/null || lacks "there are no namespaces"
        mkdir "$BATS_FILE_TMPDIR/clone"
        tar -C "$root" --exclude=./build --exclude=./.git -cf - . | tar -C "$BATS_FILE_TMPDIR/clone" --no-same-owner -xf -
        reuse_objects "$BATS_FILE_TMPDIR/clone"
}

setup() {
        skip_where_it_lacks
        cd "$BATS_FILE_TMPDIR/clone" || return
        rm -rf build/run
}

# The guides, in the order of the index.
guides() {
        sed -nE '1,/^## Internals/s/^\| \[[^]]*\]\(([a-z-]+\.md)\).*/docs\/\1/p' docs/README.md
}

# The anchors of a page's headings.
anchors_of() { # PAGE
        awk '/^ *```/ { inside = !inside } !inside && sub(/^#+ /, "")' "$1" | tr '[:upper:] ' '[:lower:]-' | tr -cd 'a-z0-9_\n-'
}

@test "the README and all guides run in order on one node" {
        # These pages need the packages, a second cluster or a benchmark. Other tests follow them.
        mapfile -t pages < <(guides | grep -vE '/(installing|production|cold-storage|migrating|standby|dashboard|performance)\.md')
        [ "${#pages[@]}" -ge 20 ]
        cat >"$BATS_TEST_TMPDIR/end.md" <<'END'
```sh
drmqctl status --json
echo "cluster settings: [$(drmqctl config show | awk -F '\t' '$3 == "cluster" { print $1 "=" $2 }')]"
```
END
        follow README.md "${pages[@]}" "$BATS_TEST_TMPDIR/end.md"
        # The first "make run" prints one line for each step, and leaves the build's output in a file.
        [ "$(sed '/^Try it yourself/q' <<<"$output" | wc -l)" -le 12 ]
        for text in 'The output goes to build/build.log' "$(seq 1000000 | sha256sum)" 'processed gamma' 'No message was lost' \
                '99 100' '"key":"bert"' 'billed order-3 for anna' '1 duplicate was not stored again' cancelled \
                '"value":"Hello, World!","headers":{"source":"web-app"}' '{"messages":[],"next_offset":4}' \
                'data: {"topic":"greetings","partition":0,"offset":3' '"value":"HELLO"' 'anna: publish' 'logs.db checkpoint done' \
                'receipt 17' 'anna:CLOSE' 'sent over TLS' 'cannot parse the order'; do
                shows "$text"
        done
        # Only the requests that demonstrate an error fail, and no guide leaves a setting behind.
        [ "$(grep '"retriable"' <<<"$output" | grep -oE '"status":[0-9]+' | cut -d : -f 2 | xargs)" = '404 401 403' ]
        shows 'cluster settings: []'
}

@test "make run shows the compiler's output if the build fails" {
        cp -p drmq-send/main.c "$BATS_TEST_TMPDIR"
        echo '#error broken on purpose' >>drmq-send/main.c
        printf '```sh\n! make run\n```\n' >"$BATS_TEST_TMPDIR/page.md"
        follow "$BATS_TEST_TMPDIR/page.md" || true
        cp -p "$BATS_TEST_TMPDIR/main.c" drmq-send
        shows 'broken on purpose'
        [ ! -e build/run/drmqd.pid ]
}

@test "installing" {
        follow docs/installing.md
        shows "$(seq 1000000 | sha256sum)"
        shows 'from C'
}

@test "the index lists every page, and the newcomer's path has fewer than 5,000 words" {
        for page in docs/*.md docs/jobs/*.md; do
                [ "$page" = docs/README.md ] || grep -qF "(${page#docs/})" docs/README.md || { echo "$page is missing" >&2 && return 1; }
        done
        [ "$(guides | head -n 3 | xargs cat README.md | wc -w)" -lt 5000 ]
}

@test "each alert links to a runbook" {
        rules=deploy/prometheus/drmq-alerts.yml
        [ "$(grep -c 'runbook_url: .*/docs/runbooks.md#' $rules)" -eq "$(grep -c -- '- alert: ' $rules)" ]
        [ -z "$(comm -23 <(sed -n 's/.*runbooks.md#//p' $rules | sort -u) <(anchors_of docs/runbooks.md | sort))" ]
}
