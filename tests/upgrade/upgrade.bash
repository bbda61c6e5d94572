# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the upgrade suites. The current build is on the PATH; $DRMQ_RELEASE is a built tree of the release.

# old COMMAND...: runs a program or a function with the released programs on the PATH.
old() {
        PATH=${DRMQ_RELEASE:?is set by make check-upgrade}/build/bin:$PATH "$@"
}

# Writes messages of each codec and kind, on two data shards, and the state of consumers and groups.
fill() {
        local codec

        drmqctl shards add >/dev/null
        drmqctl topics create wide --partitions 3
        drmqctl topics create gone
        drmq-send gone deleted
        drmqctl topics delete gone --yes
        seq 2000 | drmq-send numbers
        for codec in none gzip snappy lz4 zstd; do
                seq 100 | drmq-send "codec.$codec" -z "$codec"
        done
        seq 300 | sed 's/.*/key&:value &/' | drmq-send wide -K :
        printf '%s\n' '{"key":"k","value":"v","headers":{"a":"1","b":["2","3"]},"timestamp":1700000000000}' \
                '{"key":"k","value":null}' '{"key_base64":"/wA=","value_base64":"AAECAwQF"}' | drmq-send special --json
        head -c 3000000 /dev/zero | tr '\0' x | fold -w 999 | drmq-send bulk

        drmq-recv numbers --single -g me -n 700 >/dev/null
        drmq-recv numbers -g workers -n 300 >/dev/null
        drmq-send jobs good poison
        # shellcheck disable=SC2016 # expanded by the worker's shell
        drmq-recv jobs -g billing -n 2 --exec '[ "$(cat)" = good ] || exit 100' 2>/dev/null
        drmq-send later --delay 1d delayed
        drmq-send later --ttl 1d expiring
        drmq-send later failing
        # shellcheck disable=SC2016
        drmq-recv later -g retrying -n 2 --backoff 1h:1h --exec '[ "$(cat)" = expiring ]' 2>/dev/null
        drmq-recv later -g leasing -n 1 --no-commit --lease 1h >/dev/null
        drmq-recv numbers -g paused -n 1 >/dev/null
        drmqctl groups pause paused >/dev/null
        wait_until drmq-recv dlq.billing.jobs -e --fail-if-empty >/dev/null
}

# contents [OPTION]...: every message of the topics that fill() wrote, with the fields that the release prints.
contents() {
        local topic

        for topic in wide numbers codec.{none,gzip,snappy,lz4,zstd} special bulk later jobs dlq.billing.jobs; do
                drmq-recv "$topic" -e --json "$@" >"$BATS_TEST_TMPDIR/topic.json" || return
                jq -c '{topic, partition, offset, timestamp, key, key_base64, value, value_base64, headers}' \
                        "$BATS_TEST_TMPDIR/topic.json" | sort
        done
}

# What each group knows about the messages that are not done.
group_states() {
        local group offset

        for group in retrying leasing; do
                for offset in 0 1 2; do
                        drmqctl groups why "$group" later "$offset" --json | jq -r .state
                done
        done
        drmqctl groups list --json | jq -c '{group, topic, lag, state, paused}'
}

# The groups continue where fill() left them, and the log accepts new messages.
continues() {
        [ "$(drmq-recv numbers --single -g me -n 1)" = 701 ]
        [ "$(drmq-recv numbers -g workers -n 1)" = 301 ]
        [ "$(drmq-send numbers --offsets new)" = $'numbers\t0\t2000' ]
        [ "$(drmqctl topics list | grep -c '^gone')" = 0 ]
}

# use_node NAME: the tools talk to this daemon from now on.
use_node() {
        DRMQ_BROKERS=unix:$(drmqd_dir "$1")/socket
        export DRMQ_BROKERS
}
