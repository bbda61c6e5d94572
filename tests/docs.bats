#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Follows the README and the guides from top to bottom, in a fresh copy of the source tree. Every ```sh block of a page runs
# in one shell, which has its own network, /run and processes, and stops at the first command that fails.
#
# Four commands are not run as written. apt-get has no network here, `make check` would start this test again, `make install`
# gets a DESTDIR, and systemctl only checks that its unit was installed.

load lib/drmq

root=$BATS_TEST_DIRNAME/..

setup_file() {
        unshare -rmnpf true 2>/dev/null || lacks "there are no namespaces"
        mkdir "$BATS_FILE_TMPDIR/clone"
        tar -C "$root" --exclude=./build --exclude=./.git -cf - . | tar -C "$BATS_FILE_TMPDIR/clone" --no-same-owner -xf -
}

setup() {
        skip_where_it_lacks
        cd "$BATS_FILE_TMPDIR/clone" || return
        rm -rf build/run
}

follow() { # PAGE
        local script=$BATS_TEST_TMPDIR/script

        cat >"$script" <<'END'
set -eo pipefail
trap 'echo "Failed: $BASH_COMMAND" >&2' ERR
mount -t tmpfs none /run
ip link set lo up
sudo() { "$@"; }
apt-get() { :; }
make() { if [ "$*" = check ]; then command make -n check >/dev/null; else command make "$@"; fi; }
systemctl() { local unit=${*: -1}; [ -e "$DESTDIR/usr/local/lib/systemd/system/${unit%@*}@.service" ]; }
END
        sed -n '/^```sh$/,/^```$/{/^```/!p}' "$1" >>"$script"

        # The environment is a new user's. Optimization would only make the build slower.
        run timeout --kill-after=5 400 env -i PATH="${PATH#"$DRMQ_BUILD/bin:"}:/usr/sbin" HOME="$BATS_TEST_TMPDIR" \
                TMPDIR="$BATS_TEST_TMPDIR" DESTDIR="$BATS_TEST_TMPDIR/root" CFLAGS='-O0 -g0' MAKEFLAGS=-j2 \
                unshare -rmnpf --kill-child --mount-proc bash "$script" </dev/null 3>&-
        [ "$status" -eq 0 ] || { tail -n 30 <<<"$output" >&2 && return 1; }
}

shows() { # TEXT
        grep -qF -- "$1" <<<"$output" || { echo "Not printed: $1" >&2 && return 1; }
}

@test "README" {
        follow README.md
        shows "$(seq 1000000 | sha256sum)"
        shows 'processed gamma'
        shows 'No message was lost'
}

@test "getting started" {
        follow docs/getting-started.md
        shows '99 100'
        shows '"key":"bert"'
        shows 'from C'
}

@test "work queues" {
        follow docs/work-queues.md
        shows 'billed order-3 for anna'
        shows '"value":"HELLO"'
        shows 'logs.db checkpoint done'
}

@test "running a cluster" {
        follow docs/cluster.md
        shows healthy
}

@test "links between the pages lead to files" {
        for page in README.md docs/*.md; do
                for target in $(grep -oE '\]\([^)#]+' "$page" | cut -c 3-); do
                        [ -e "$(dirname "$page")/$target" ] || { echo "$page: $target does not exist" >&2 && return 1; }
                done
        done
}
