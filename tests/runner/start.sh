#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# start.sh TEST: starts a bats suite, a script, a program, the replay of a fuzz corpus, or a fuzzer for $FUZZ_SECONDS or
# $FUZZ_RUNS. All of them print TAP. $DRMQ_TEST_WRAPPER (valgrind) goes before programs.
set -euo pipefail

test=$1
name=${test##*/}
read -ra wrapper <<<"${DRMQ_TEST_WRAPPER:-}"

case $name in
*.bats)
        # A container's processes and mounts must end with its suite.
        [[ $test != *tests/containers/* ]] || PATH=$PATH:/usr/sbin:$PWD/build/tools \
                exec unshare --net --mount --pid --fork --kill-child --mount-proc bats --tap "$test"
        [[ $test == *tests/systemd/* ]] || exec bats --tap "$test"
        # The packaged tools have no crash log, so the journal shows whether a failure was a crash.
        # shellcheck disable=SC2016 # expanded in the container
        tests/systemd/container.sh sh -c 'bats --tap "$0" || { journalctl -o cat | grep -E "$1"; exit 1; }' \
                "tests/systemd/$name" 'Assertion .* failed|status=[0-9]+/(SEGV|BUS)' 2>&1 | cat
        ;;
*.py@*)
        exec "${test%@*}" "${name#*@}"
        ;;
*.sh)
        exec bash "$test"
        ;;
replay-*)
        exec "${wrapper[@]}" "$test" "tests/fuzz/corpus/${name#replay-}"
        ;;
fuzz-*)
        # New inputs go to build/, the corpus in the tree is only read; what crashes stays beside them and is named.
        found=build/fuzz/found/${name#fuzz-}
        mkdir -p "$found" "$found.crash"
        echo 1..1
        length=(-max_total_time="${FUZZ_SECONDS:-10}")
        [ -z "${FUZZ_RUNS:-}" ] || length=(-runs="$FUZZ_RUNS")
        # Each of its runs makes a directory and recovers it: a thousandth of them.
        [ -z "${FUZZ_RUNS:-}" ] || [ "$name" != fuzz-recovery ] || length=(-runs="$((FUZZ_RUNS / 1000 + 1))")
        # Where more bytes are more of the same, and time goes with them.
        case $name in
        fuzz-config) length+=(-max_len=512) ;;
        fuzz-state | fuzz-peer) length+=(-max_len=1024) ;;
        fuzz-manifest) length+=(-max_len=4096) ;;
        esac
        # What is quick is tried more often: several times as many executions, which find more.
        if "$test" "${length[@]}" -entropic_scale_per_exec_time=1 -timeout=10 -rss_limit_mb=2048 -print_final_stats=1 \
                -artifact_prefix="$found.crash/" "$found" "tests/fuzz/corpus/${name#fuzz-}" >"$found.log" 2>&1; then
                echo "ok 1 - $name $(sed -n 's/^stat::number_of_executed_units: */runs=/p' "$found.log")"
        else
                tail -n 50 "$found.log" | sed 's/^/# /'
                echo "not ok 1 - $name"
                exit 1
        fi
        ;;
*)
        exec "${wrapper[@]}" "$test"
        ;;
esac
