#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the simulator and the portable archive for arm64 under QEMU. `make check-ports` builds them, and also runs the unit tests.

load ../lib/drmq
load ../package/toolchain

built=$BATS_TEST_DIRNAME/../../build

teardown() {
        [ -z "${node-}" ] || kill "$node"
}

@test "arm64: the simulator's seeds pass" {
        qemu-aarch64 "$built/cross/arm64/bin/drmq-sim" --first 1 --count "$PORT_SEEDS" --quiet
}

@test "arm64: the programs are hardened" {
        is_hardened "$built"/cross/arm64/bin/*
}

@test "arm64: the archive's programs need only glibc 2.34, and a node stores messages" {
        cd "$BATS_TEST_TMPDIR"
        tar --strip-components=1 -xf "$built/portable/drmq-$(sed -n 's/^VERSION := //p' "$built/../Makefile")-linux-arm64.tar.gz"
        export QEMU_LD_PREFIX=$built/glibc/arm64 DRMQ_BROKERS=unix:$PWD/socket
        for program in bin/*; do qemu-aarch64 "$program" --version; done

        XDG_RUNTIME_DIR=$PWD qemu-aarch64 bin/drmqd --config=/dev/null --node arm64-test --data-dir data --port 0 \
                --listen "$DRMQ_BROKERS" >log 2>&1 3>&- &
        node=$!
        wait_until qemu-aarch64 bin/drmqctl leader
        seq 1000 | qemu-aarch64 bin/drmq-send numbers --compress snappy
        qemu-aarch64 bin/drmq-recv numbers -e | diff - <(seq 1000)
}
