# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0

# stop_sender PID LOG: interrupts a drmq-send whose input has no end, and checks that everything it had read is
# acknowledged. LOG is its standard error. Releases before 0.6.0 say so with status 0.
stop_sender() {
        local status=0

        kill -TERM "$1"
        wait "$1" || status=$?
        [ "$status" != 0 ] || return 0
        if [ "$status" != 143 ] || grep -qE 'not acknowledged|known to be in the log' "$2"; then
                cat "$2" >&2
                return 1
        fi
}

# Prints a LOG of drmq-send without its report of the interruption.
sender_errors() {
        sed -E '/^drmq-send: (Interrupted|[0-9]+ earlier messages? (is|are) in the log|Resume at .*=[0-9]+)$/d' "$1"
}
