# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Before every command, bats formats a stack trace in case that command fails, which takes much of a suite's CPU time.
# These replacements take the trace only after a failure. They rely on the internals of bats 1.8, so other versions and
# `bats --trace` keep the originals.

[[ ${BATS_VERSION-} == 1.8.* && ${BATS_TRACE_LEVEL:-0} == 0 ]] || return 0

# The first call replaces the trap with one that only notes the latest line. That line is needed for the failures that the
# ERR trap does not see: an `exit`, or a `return` or an && list that ends the case. Bash reports line 1 for the EXIT trap.
bats_debug_trap() {
        BATS_DEBUG_LAST_STACK_TRACE=()
        trap 'case $LINENO$BASH_SOURCE in 1/* | */bats-core/* | */trace.bash | */suite.bash) ;; *) latest_frame="$LINENO ${FUNCNAME-} $BASH_SOURCE" ;; esac' DEBUG
}

bats_error_trap() {
        local status=$?

        # After `set +e`, a failure is tolerated, and its status must not be reported for a later one.
        [[ $- == *e* ]] || return 0
        BATS_ERROR_STATUS=${BATS_ERROR_STATUS:-$status}
        [[ ${BASH_SOURCE[1]} == */bats-core/* ]] || bats_capture_stack_trace
}

bats_get_failure_stack_trace() { # ARRAY
        local -n frames=$1

        frames=("${BATS_DEBUG_LAST_STACK_TRACE[@]}")
        [ "${#frames[@]}" -gt 0 ] || frames=(${latest_frame:+"$latest_frame"})
}
