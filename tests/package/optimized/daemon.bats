#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The profile-guided daemon in build/deb. `make check-optimized` runs this file; CI does not.

load ../../lib/drmq

source_dir=$BATS_TEST_DIRNAME/../../..

setup_file() {
        dpkg-deb --extract "$source_dir"/build/deb/drmq_*.deb "$BATS_FILE_TMPDIR"
        dpkg-deb --extract "$source_dir"/build/deb/debug/drmq-dbgsym_* "$BATS_FILE_TMPDIR"
}

@test "the daemon is built with a profile and link-time optimization, and is not instrumented" {
        [ "$(xargs "$source_dir/make/compiler.sh" --family <<<"${CC:-cc}")" = gcc ] || skip 'a profile needs GCC'
        cd "$BATS_FILE_TMPDIR"
        id=$(readelf --notes usr/bin/drmqd | sed -n 's/.*Build ID: //p')
        symbols=usr/lib/debug/.build-id/${id:0:2}/${id:2}.debug
        readelf --decompress --string-dump=.debug_str --symbols "$symbols" >elf
        grep -q 'GNU GIMPLE.*-fprofile-use' elf
        run -1 grep __gcov elf
}

@test "the daemon returns every acknowledged message after it is killed" {
        PATH=$BATS_FILE_TMPDIR/usr/bin:$PATH
        cd "$BATS_TEST_TMPDIR"
        export DRMQ_BROKERS=unix:$PWD/socket
        start() {
                drmqd --config /dev/null --data-dir "$PWD/data" --listen "$DRMQ_BROKERS" >>log 2>&1 3>&- &
                pid=$!
        }
        start
        seq 200000 | drmq-send numbers
        kill -KILL "$pid"
        wait "$pid" || true
        start
        timeout 60 drmq-recv numbers --from beginning --count 200000 | cmp - <(seq 200000)
}

teardown() {
        [ -z "${pid-}" ] || { kill "$pid" && wait "$pid"; }
}
