# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# How a test reports a missed deadline, and how it lets time pass. See tests/runner/README.md.

# Every deadline is multiplied by this factor.
# shellcheck disable=SC2034 # used by the waits
time_factor=${DRMQ_TIME_FACTOR:-1}

# missed_deadline WHAT: fails with the status of timeout(1). CI repeats a file only if all its failed cases end with that
# status, so a helper that calls a wait must pass the status on.
missed_deadline() {
        echo "Missed a deadline: $*" >&2
        return 124
}

# pause [TRIES]: waits between two tries, for 20 to 300 ms. Each try starts programs, so a long wait makes few of them.
# shellcheck disable=SC2120 # the argument is optional
pause() {
        local ms=$((20 + ${1:-0} * ${1:-0}))

        [ -p "$BATS_FILE_TMPDIR/pause" ] || mkfifo "$BATS_FILE_TMPDIR/pause"
        printf -v ms %03d $((ms < 300 ? ms : 300))
        read -r -t "0.$ms" _ <>"$BATS_FILE_TMPDIR/pause" || true
}

# let_time_pass SECONDS REASON: for a test whose subject is time itself. Any other test waits for a state.
let_time_pass() {
        : "${2:?let_time_pass needs a reason}"
        command sleep "$1"
}

# let_time_pass_until MILLISECONDS REASON: returns once the wall clock is past that time since the epoch.
let_time_pass_until() {
        local left=$(($1 + 1 - ${EPOCHREALTIME/[.,]/} / 1000))

        let_time_pass "$((left > 0 ? left : 0))e-3" "${2-}"
}
