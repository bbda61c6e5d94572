# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# A transaction that stays open until the test ends it. Its files are in the current directory.

# log_end TOPIC: the end of the first partition, including open and aborted messages.
log_end() { drmqctl topics describe "$1" --json | jq '.partitions[0].next_offset'; }
log_has_reached() { [ "$(log_end "$1")" -ge "$2" ]; }

# shows TOPIC WORDS: whether a reader sees exactly these messages.
shows() { [ "$(all_of "$1" 2>/dev/null | xargs)" = "$2" ]; }

# open_transaction TOPIC [OPTION]...: stores "one" and "two" in an existing topic with one partition. Their
# different expiry times do not fit one request.
open_transaction() {
        local end

        end=$(log_end "$1")
        [ -p transaction.in ] || mkfifo transaction.in
        drmq-send "$@" --json --atomic <transaction.in 2>transaction.err 3>&- &
        transaction_pid=$!
        exec 5>transaction.in
        printf '%s\n' '{"value": "one", "ttl_ms": 3600000}' '{"value": "two"}' >&5
        wait_until log_has_reached "$1" $((end + 2))
}

# end_transaction [SIGNAL]: ends the input, which commits, or signals the sender. Sets $transaction_status.
# shellcheck disable=SC2034
end_transaction() {
        [ -n "${transaction_pid:-}" ] || return 0
        if [ $# -gt 0 ]; then kill "-$1" "$transaction_pid"; else exec 5>&-; fi
        transaction_status=0
        wait "$transaction_pid" || transaction_status=$?
        exec 5>&-
        transaction_pid=
}
