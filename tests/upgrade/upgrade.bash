# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the upgrade suites. The current build is on the PATH; $DRMQ_RELEASE is a built tree of a release.

# highest_level TREE: the highest feature level of a source tree.
highest_level() {
        sed -n 's/^#define FEATURE_LEVEL_MAX \([0-9]*\)u$/\1/p' "$(find "$1/lib/state" -name cluster.h)" | grep .
}
release_level=$(highest_level "${DRMQ_RELEASE:?is set by make check-upgrade for a test named SUITE@COMMIT}")
current_level=$(highest_level "$BATS_TEST_DIRNAME/../..")

# old COMMAND...: runs a program or a function with the released programs on the PATH.
old() {
        PATH=$DRMQ_RELEASE/build/bin:$PATH "$@"
}

# compare_headers OLD NEW: a program that was compiled with the first drmq.h works with a library that has the second.
# libdrmq(3) lists the structures that may grow.
compare_headers() {
        local extensible

        mapfile -t extensible < <(sed -n '/^\.Ss Versions/,/^\.Pp/s/^\.Vt struct \([a-z_]*\).*/\1/p' \
                "$BATS_TEST_DIRNAME/../../man/libdrmq.3")
        "$BATS_TEST_DIRNAME/layout.py" "$1" "$2" "${extensible[@]}"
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

# fill_features NODE: uses what feature levels 6 and 7 added. It needs a gateway at $url and a node that has a rack, and
# writes the files "token" and "held" (a lease) in the current directory.
fill_features() {
        drmqctl topics create kept --retention forever
        drmqctl topics create sized --retention 36500d --retention-bytes 1G --partitions 2
        drmqctl topics create acked --cleanup acked
        drmqctl topics create prices --cleanup compact --tombstone-retention 36500d
        drmqctl topics create placed --replicas 1 --rack-aware
        drmq-send placed one
        seq 100 | sed 's/.*/key&:value &/' | drmq-send sized -K : -z zstd
        drmq-send prices -K : gone:1 first:1 hot:1 hot:2
        drmq-send prices -k gone --tombstone
        seq 200 | drmq-send acked
        drmq-recv acked -g workers -n 150 >/dev/null
        seq 0 99 | drmq-send cut
        drmq-recv cut -g inorder --ordered -n 70 >/dev/null
        drmqctl topics purge cut --before 40 --yes >/dev/null
        http POST /topics/kept/produce -H 'Idempotency-Key: once' -d '{"value":"once"}'
        replies 200
        http POST /consumer-groups/holders/topics/kept/receive -d '{"max_messages":1,"lease_ms":3600000,"wait_ms":20000}'
        replies 200 '.messages | length == 1'
        cp "$reply" held
        kafka_offset "$1" 42 'a note' >/dev/null
        wait_until begins_with acked 151
        drmqctl clean --wait >/dev/null

        add_user ann
        drmqctl users add watcher --monitor --no-password
        drmqctl acl allow ann read --topic 'cu*' --group inorder
        drmqctl quota set ann --produce 10M/s --connections 100
        (umask 077 && drmqctl tokens create ann --label upgrade >token)
        drmqctl config set auth.anonymous data
}

begins_with() { # TOPIC MESSAGE
        [ "$(drmq-recv "$1" --from beginning -n 1)" = "$2" ]
}

# kafka_offset NODE [OFFSET METADATA]: prints the offset and metadata of a Kafka group, after committing them if given.
kafka_offset() {
        timeout 60 /usr/bin/python3 - "$(cat "$(drmqd_dir "$1")/address")" "${@:2}" <<'EOF'
import sys
import kafka

consumer = kafka.KafkaConsumer(bootstrap_servers=sys.argv[1], group_id="kafka", enable_auto_commit=False)
partition = kafka.TopicPartition("cut", 0)
if sys.argv[2:]:
    consumer.commit({partition: kafka.OffsetAndMetadata(int(sys.argv[2]), sys.argv[3])})
print(*consumer.committed(partition, metadata=True))
EOF
}

# contents [OPTION]...: every message of the topics that fill() wrote, with the fields that the release prints.
contents() {
        local topic

        for topic in wide numbers codec.{none,gzip,snappy,lz4,zstd} special bulk later jobs dlq.billing.jobs; do
                drmq-recv "$topic" -e --json "$@" || return
        done >"$BATS_TEST_TMPDIR/topics.json"
        jq -c '{topic, partition, offset, timestamp, key, key_base64, value, value_base64, headers}' \
                "$BATS_TEST_TMPDIR/topics.json" | LC_ALL=C sort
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

# ---- For tests that have one daemon, $node, with its directory in $data ----

write_with_release() { # [OPTION]...
        old start_drmqd_as "$node" --set log.segment_size=1M "$@"
        old fill
        old contents >expected
        old group_states >states
        [ "$(wc -l <expected)" -gt 5000 ]
}

opens_with_current() {
        drmqctl log verify "$data"
        start_drmqd_as "$node"
        contents | cmp - expected
        group_states | diff - states
        contents --dir "$data" | cmp - expected
        continues
        stop_drmqd "$node"
        drmqctl log verify "$data"
}

# The last run failed, printed nothing, and blamed the format.
rejects_format() {
        [ "$status" -ne 0 ]
        [ -z "$output" ]
        says 'newer|Protocol not supported|feature level'
}

is_at_level() { drmqctl log dump "$data" --shard 0 --json | jq -r '.what[]?' | grep -qx "feature level $1"; }

# The first byte of the body of a shard's newest checkpoint.
checkpoint_version() { # SHARD
        local files=("$data/shard-$1"/checkpoint-*)

        od -A n -t u1 -j 64 -N 1 "${files[-1]}" | tr -d ' '
}

# ---- For tests that compare two daemons, "old" and "new" ----

# keeps COMMAND...: every line that the command prints for the release, it also prints for the current build.
keeps() {
        use_node old
        old "$@" | sort -u >before
        use_node new
        # A JSON field that was null, because its value was not known, may have a value now.
        "$@" | sed -E 'p; s/^([^ ]+): (number|string|boolean)$/\1: null/' | sort -u >after
        [ -s before ] || { echo "The release prints nothing for: $*" >&2 && return 1; }
        ! comm -23 before after | sed "s|^|$*: missing: |" | grep . >&2
}

options() { # TOOL [VERB]...
        "$@" --help all | sed -nE 's/^ +(-.*)/\1/p' | sed -E 's/  .*//' | grep -oE -- '--?[a-zA-Z0-9][a-z0-9-]*'
}

# Prints each metric of the report on stdin, once alone and once with each of its labels.
metric_names() {
        metric_families | perl -ne 'my ($m, @l) = split /[:,] |\n/; print "$m $_\n" for "", @l'
}

json_fields() {
        jq -r 'paths as $p | "\($p | map(numbers = "*") | join(".")): \(getpath($p) | type)"'
}

fields() { "$@" --json | json_fields; }

# keeps_columns ARGUMENT...: the piped output of drmqctl begins with the columns that the released drmqctl prints.
keeps_columns() {
        old drmqctl "$@" >before
        [ -s before ]
        drmqctl "$@" | cut -f "1-$(head -n 1 before | awk -F '\t' '{ print NF }')" >after
        # Ages and log positions advance between the two calls.
        diff <(sed -E 's/[0-9]+/0/g' before) <(sed -E 's/[0-9]+/0/g' after)
}
