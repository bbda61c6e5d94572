# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The environment of every bats file: the programs of fast/ and scaled/, the waits, and the logs that a failure prints.

# Several libraries load this one.
[ -z "${test_library-}" ] || return 0
test_library=${BASH_SOURCE[0]%/*}
[[ $test_library == /* ]] || test_library=$PWD/$test_library

# shellcheck source=tests/lib/trace.bash
. "$test_library/trace.bash"
# shellcheck source=tests/lib/waiting.bash
. "$test_library/waiting.bash"

if [[ :$PATH != *":$test_library/fast:"* ]]; then
        PATH=$test_library/fast:$PATH
        [ "$time_factor" = 1 ] || PATH=$test_library/scaled:$PATH
fi
export DRMQ_FAST_JQ=1
use_real_jq() { unset DRMQ_FAST_JQ; }

# Some suites work in a directory of their own, because the path of a socket must be short.
show_logs() {
        local own=

        [[ $PWD != /tmp/* || $PWD == "$BATS_RUN_TMPDIR"* || $PWD == "$BATS_CWD"* ]] || own=$PWD
        "$test_library/show-logs.sh" "$BATS_FILE_TMPDIR" ${BATS_TEST_TMPDIR:+"$BATS_TEST_TMPDIR"} ${own:+"$own"} >>"$BATS_OUT" 2>&1 || true
}

# Bats has no hook for a failure before version 1.12. It calls these functions before teardown() and teardown_file(), which
# may remove the logs.
if [ -n "${BATS_TEST_NAME-}" ]; then
        eval "original_$(declare -f bats_check_status_from_trap)"
        bats_check_status_from_trap() {
                original_bats_check_status_from_trap
                [ -n "${BATS_TEST_COMPLETED-}" ] || show_logs
        }
else
        bats_file_teardown_trap() {
                [ -n "${BATS_SETUP_FILE_COMPLETED-}" ] || { trap - DEBUG ERR && show_logs; }
                bats_run_teardown_file
                bats_file_exit_trap in-teardown_trap
        }
fi
