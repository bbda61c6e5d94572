# shellcheck shell=bash
# shellcheck disable=SC2016,SC2120 # the workers' shells expand the commands; only the suites pass options
# SPDX-License-Identifier: Apache-2.0
#
# Every kind of state that a node stores, for one version to write and another to read. The state has parts, and each part has
# up to three functions:
#
#     fill_PART     writes it. Files that a client would keep, such as a token, go to the current directory.
#     show_PART     prints it, and changes nothing.
#     check_PART    checks that it has its effect.
#
# They need a node at $DRMQ_BROKERS and $TCP. Some also need a gateway at $url.
# The check of a part must pass on the fixtures of every release that has the part, so new state needs a new part.

upgrade_tests=${BASH_SOURCE[0]%/*}
load "$upgrade_tests/../gateway/gateway"
load "$upgrade_tests/../lib/access"
load "$upgrade_tests/../lib/sigv4"
load "$upgrade_tests/../lib/transactions"
export TZ=UTC

# Each part with its lowest feature level. Those that clean or split come first, so that a killed node has the others only in its log.
all_parts=(transactions:8 policies:7 split:10 jobs:8 results:9 batch:10 queues:12 access:7 declarations:13 settings:5 messages:5 ids:11)

parts_at() { # LEVEL
        local part

        for part in "${all_parts[@]}"; do
                ((${part#*:} > $1)) || echo "${part%:*}"
        done
}

start_gateway_for() { [[ $* != *@(policies|jobs|results|batch)* ]] || start_gateway; } # PART...

# for_parts fill|show|check PART...
for_parts() {
        local part

        for part in "${@:2}"; do
                [ "$1" = show ] || echo "$1_$part"
                [[ $1 == show && $(type -t "show_$part") != function ]] || "$1_$part"
        done
}

# has_state FILE PART...: the parts print what the file has. A line may have gained columns at its end.
has_state() {
        for_parts show "${@:2}" >shown
        awk 'NR == FNR { expected[++n] = $0; next }
                index($0 "\t", expected[++i] "\t") != 1 { printf "Expected: %.300s\nFound:    %.300s\n", expected[i], $0; exit 1 }
                END { if (!n || i != n) { print "Compared " i " of " n " lines."; exit 1 } }' "$1" shown
}

# highest_level TREE: the highest feature level of a source tree.
highest_level() { grep -rhoP '^#define FEATURE_LEVEL_MAX \K[0-9]+' --include='*.h' "$1/lib"; }
version_of() { sed -n 's/^VERSION := //p' "$1/Makefile"; } # TREE
current_level=$(highest_level "$upgrade_tests/../..")

# is_at_level LEVEL: the cluster has logged that level.
is_at_level() {
        local data

        data=$(drmqctl status --json | jq -r .data_dir)
        [ "$(drmqctl log dump "$data" --shard 0 --json | jq -r '.what[]?' | grep '^feature level' | tail -n 1)" = "feature level $1" ]
}

# use_node NAME: the tools talk to this daemon from now on.
use_node() {
        DRMQ_BROKERS=unix:$(drmqd_dir "$1")/socket TCP=$(cat "$(drmqd_dir "$1")/address" 2>/dev/null || true)
        export DRMQ_BROKERS
}

# start_node NAME [OPTION]...: starts a daemon that can hold every part, and uses it.
start_node() {
        start_drmqd_as "$1" --set log.segment_size=1M "${@:2}"
        use_node "$1"
}

# kill_with_journal NAME: a node has a journal only under load, so this can fail. The file "sent" has the length of the topic "load".
kill_with_journal() {
        local dir

        dir=$(drmqd_dir "$1")
        echo $((n_sent += 200)) >sent
        drmq-bench send load --in-flight 1 -n 200 --size 16 >/dev/null
        kill -STOP "$(<"$dir/pid")"
        [ -e "$dir/data/journal" ] || { kill -CONT "$(<"$dir/pid")" && return 1; }
        stop_drmqd "$1" KILL
}

take() { timeout 60 drmq-recv "$1" -g "${1%%.*}.g" "${@:2}"; } # TOPIC [OPTION]...
job_is() { drmqctl jobs show "$1" "$2" --group "$1.g" --json | jq -en "input | debug | $3"; } # QUEUE JOB CONDITION
begins_with() { [ "$(drmq-recv "$1" --from beginning -n 1)" = "$2" ]; } # TOPIC MESSAGE
show_lists() { for list; do drmqctl "$list" list; done; }

# ---- Messages of each codec and kind on two data shards, consumers and groups ----

fill_messages() {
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
        head -c 3000000 /dev/zero | tr '\0' x | fold -w 9999 | drmq-send bulk -z none

        drmq-recv numbers --single -g me -n 700 >/dev/null
        drmq-recv numbers -g workers -n 300 >/dev/null
        drmq-send jobs good poison
        drmq-recv jobs -g billing -n 2 --exec '[ "$(cat)" = good ] || exit 100' 2>/dev/null || [ $? = 1 ]
        drmq-send later --delay 1d delayed
        drmq-send later --ttl 1d expiring
        drmq-send later failing
        drmq-recv later -g retrying -n 2 --backoff 1h:1h --exec '[ "$(cat)" = expiring ]' 2>/dev/null || [ $? = 1 ]
        drmq-recv later -g leasing -n 1 --no-commit --lease 1h >/dev/null
        drmq-recv numbers -g paused -n 1 >/dev/null
        drmqctl groups pause paused >/dev/null
        wait_until drmq-recv dlq.billing.jobs -e --fail-if-empty >/dev/null
}

# contents [OPTION]...: every message of that part.
contents() {
        local topic

        for topic in wide numbers codec.{none,gzip,snappy,lz4,zstd} special bulk later jobs dlq.billing.jobs; do
                drmq-recv "$topic" -e --json "$@" || return
        done >"$BATS_TEST_TMPDIR/topics.json"
        jq -c '[.topic, .partition, .offset, .timestamp, .key, .key_base64, .value, .value_base64, (.headers | to_entries? | sort_by(.key))]' \
                "$BATS_TEST_TMPDIR/topics.json" | LC_ALL=C sort | sed 's/^/message /'
}

show_messages() {
        local group offset

        contents
        for group in retrying leasing; do
                for offset in 0 1 2; do drmqctl groups why "$group" later "$offset" --json; done
        done | jq -r .state
        drmqctl groups list --json | jq -c 'select(.topic | IN("numbers", "jobs", "later")) | [.group, .topic, .lag, .state, .paused]'
}

check_messages() {
        [ "$(drmq-recv numbers --single -g me -n 1)" = 701 ]
        [ "$(drmq-recv numbers -g workers -n 1)" = 301 ]
        [ "$(drmq-send numbers --offsets new)" = $'numbers\t0\t2000' ]
        [ "$(drmqctl topics list | grep -c '^gone')" = 0 ]
}

# ---- A setting of the cluster ----

fill_settings() { drmqctl config set limits.requests 600; }
check_settings() { [ "$(drmqctl config show limits.requests --json | jq -r .value)" = 600 ]; }

# ---- Cleanup policies, packs, an idempotency key, a lease, and the offset of a Kafka group ----

# kafka_offset [OFFSET METADATA]: prints the offset and metadata of a Kafka group, after committing them if given.
kafka_offset() {
        timeout 60 /usr/bin/python3 - "$TCP" "$@" <<'END'
import sys
import kafka

consumer = kafka.KafkaConsumer(bootstrap_servers=sys.argv[1], group_id="kafka", enable_auto_commit=False)
partition = kafka.TopicPartition("cut", 0)
if sys.argv[2:]:
    consumer.commit({partition: kafka.OffsetAndMetadata(int(sys.argv[2]), sys.argv[3])})
print(*consumer.committed(partition, metadata=True))
END
}

fill_policies() {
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
        kafka_offset 42 'a note' >/dev/null
        wait_until begins_with acked 151
        drmqctl clean --wait >/dev/null
}

show_policies() {
        local topic

        for topic in kept sized acked cut prices placed; do
                drmq-recv "$topic" -e -f '%t %p %o %T %k %v\n' | LC_ALL=C sort
        done
        for topic in kept sized acked cut prices placed; do drmqctl topics describe "$topic" --json; done |
                jq -c '[.topic, .created, .cleanup, .retention_forever, .retention_ms, .retention_bytes, .tombstone_retention_ms,
                        (.partitions[] | [.id, .shard, .first_offset, .next_offset])]'
        drmqctl groups list --json | jq -c 'select(.topic | IN("kept", "acked", "cut")) | [.group, .topic, .kind, .lag]'
}

check_policies() {
        [ "$(kafka_offset)" = '42 a note' ]
        http POST /topics/kept/produce -H 'Idempotency-Key: once' -d '{"value":"once"}'
        replies 200
        [ "$(drmq-recv kept -e)" = once ]
        http POST /consumer-groups/holders/topics/kept/ack -d "$(jq -c '.messages[0] | {lease}' held)"
        replies 200
        [ "$(drmqctl groups why holders kept 0 --json | jq -r .state)" = acknowledged ]

        # The cleaner rewrites the packs.
        drmq-send prices -K : hot:3
        drmqctl clean --wait
        [ "$(drmq-recv prices -e -f '%k=%v ')" = 'first=1 gone= hot=3 ' ]
}

# ---- Users, rules, a quota and a token. It needs the part "policies". ----

fill_access() {
        add_user ann
        drmqctl users add watcher --monitor --no-password
        drmqctl acl allow ann read --topic 'cu*' --group inorder
        drmqctl quota set ann --produce 10M/s --connections 100
        (umask 077 && drmqctl tokens create ann --label upgrade >token)
        drmqctl config set auth.anonymous data
}

show_access() {
        show_lists users acl tokens quota
        drmqctl config show auth.anonymous --json | jq -r .value
}

check_access() {
        echo 'the secret of ann' >"$(password_file ann)"
        [ "$(as ann drmq-recv cut -g inorder --ordered -n 1)" = 70 ]
        denied ann 'User ann may not' drmq-send cut denied
        denied anonymous 'User anonymous may not' drmqctl topics create denied
        DRMQ_TOKEN_FILE=token drmqctl -b "$TCP" whoami --json | jq -e '.user == "ann"'
}

# ---- An aborted and a committed transaction ----

fill_transactions() {
        drmq-send ledger plain
        open_transaction ledger
        end_transaction TERM
        open_transaction ledger
        end_transaction
        wait_until shows ledger 'plain one two'
}

show_transactions() { all_of ledger -f '%t %o %T %v\n'; }

check_transactions() {
        drmq-send ledger --atomic three
        wait_until shows ledger 'plain one two three'
}

# ---- Job ids, priorities, a failure, limits, a schedule, an SQS queue, a mirrored topic and a limited token ----

sqs() { # ACTION BODY [CONDITION]
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -d "$2"
        replies 200 "${@:3}"
}

fill_jobs() {
        drmq-send mail --id order-1 failing
        drmq-recv mail -g send -n 1 --backoff 1h:1h --exec 'echo no such user >&2; exit 3' || [ $? = 1 ]
        drmq-send mail cancelled low
        drmq-send mail --priority 3 high
        drmqctl jobs cancel mail 1
        drmqctl groups alter send --rate 1000/s --per-key 1
        drmqctl schedules add yearly builds --cron '0 3 29 2 *' --zone Europe/Berlin --value build
        drmqctl topics create small --max-message-bytes 1K --timestamps append
        sqs CreateQueue '{"QueueName":"tasks.fifo","Attributes":{"FifoQueue":"true","VisibilityTimeout":"77"}}'
        perl "$upgrade_tests/../lib/mock-mirror.pl" "${DRMQ_BROKERS#unix:}" copy create
        drmqctl users add bob --admin --no-password
        (umask 077 && drmqctl tokens create bob --read ledger >limited-token)
}

show_jobs() {
        all_of mail -f '%t %o %T %v\n'
        all_of copy -f '%t %o %T %v\n'
        show_lists schedules
        drmqctl mirrors list --json | jq -c '[.topic, .source]'
}

as_bob() { DRMQ_TOKEN_FILE=limited-token DRMQ_BROKERS=$TCP "$@"; }

check_jobs() {
        drmqctl groups why send mail 0 | grep 'no such user'
        drmqctl groups describe send --table | grep 1000/s
        drmq-send mail --id order-1 duplicate
        [ "$(drmq-recv mail -g send -n 2 | xargs)" = 'high low' ]
        [ "$(log_end mail)" = 4 ]
        drmqctl schedules run yearly
        wait_until shows builds build
        run ! drmq-send small "$(seq -s , 1000)"
        run ! drmq-send copy local
        [[ $output == *mirror* ]]
        [ "$(as_bob drmq-recv ledger -n 1)" = plain ]
        run -6 as_bob drmq-send ledger denied
        sqs GetQueueAttributes '{"QueueUrl":"tasks.fifo","AttributeNames":["All"]}' '.Attributes.VisibilityTimeout == "77"'
}

# ---- Results, ACLs, an access key and an altered schedule ----

fill_results() {
        drmqctl topics create orders secrets
        drmq-send sums --keep-result 1h finished waiting
        drmq-recv sums -g adders -n 1 --exec 'printf 42'
        drmqctl users add carl --no-password
        drmqctl acl allow carl read,write --topic orders --topic secrets
        drmqctl acl add carl deny write --topic secrets
        drmqctl keys create carl >key
        drmqctl schedules add altered reports --cron '0 3 29 2 *' --value first
        drmqctl schedules alter altered --value altered
}

show_results() { show_lists keys; }

send_signed() { # QUEUE
        local body="{\"QueueUrl\":\"$1\",\"MessageBody\":\"signed\"}"

        sign "${url#http://}" SendMessage "$body"
        http POST / -H 'X-Amz-Target: AmazonSQS.SendMessage' -H 'Content-Type: application/x-amz-json-1.0' \
                -H "X-Amz-Date: $amz_date" -H "Authorization: $authorization" -d "$body"
}

check_results() {
        local offset url=$url

        drmq-recv sums -g adders -n 1 --exec 'printf 43'
        for offset in 0 1; do
                http GET "/topics/sums/partitions/0/results/$offset?wait=20s"
                replies 200 ".value == \"$((42 + offset))\""
        done
        drmqctl schedules run altered
        wait_until shows reports altered

        read -r key_id secret <key
        DRMQ_BROKERS=$TCP start_gateway_as tcp-gateway
        send_signed orders
        replies 200
        send_signed secrets
        replies 403
        stop_gateway tcp-gateway
}

# ---- A split shard, with a group whose limit spans both halves ----

fill_split() {
        local partition

        drmqctl topics create halves --partitions 2
        for partition in 0 1; do seq 50 | drmq-send halves --partition "$partition"; done
        drmqctl groups alter halves.g --concurrency 2
        drmqctl shards split 1 halves:0
        wait_until grep -q 'split of shard .* is complete' "$(dirname "${DRMQ_BROKERS#unix:}")/log"
        take halves -n 10 --take 1 --exec true
}

show_split() { drmqctl topics describe halves --json | jq -c '[.topic, .partitions[].shard]'; }
check_split() { [ "$(take halves -e | wc -l)" = 90 ]; }

# ---- An unfinished batch, whose first job runs and has reported progress, and an exported file ----

parts_queue=/consumer-groups/workers/topics/parts

receive_part() { # FILE FOR THE LEASE
        http POST "$parts_queue/receive" -d '{"wait_ms":30000,"lease_ms":3600000}'
        jq -e '.messages[0].lease' "$reply" >"$1"
}

finish_part() { # FILE WITH THE LEASE
        http POST "$parts_queue/ack" -d "{\"lease\":$(<"$1"),\"results\":[{\"value\":\"done\",\"keep_ms\":600000}]}"
        replies 200
}

fill_batch() {
        drmqctl topics create parts finished --partitions 1
        http POST "$parts_queue/batches" -H 'Idempotency-Key: k' \
                -d '{"jobs":[{"value":"a"},{"value":"b"}],"then":{"topic":"finished","value":"then"}}'
        replies 200
        receive_part lease
        http POST "$parts_queue/extend" -d "{\"leases\":[$(<lease)],\"progress\":[\"half\"],\"lease_ms\":3600000}"
        replies 200
        drmqctl export >exported
}

check_batch() {
        drmqctl apply exported
        finish_part lease
        receive_part next-lease
        finish_part next-lease
        wait_until shows finished 'then'
}

# ---- A dead and a waiting job with ids, in a queue on two shards. It needs the part "split". ----

# unique ID PARTITION VALUE: prints the position of the job.
unique() { drmq-send ids --id "$1" --until-finished --offsets --partition "$2" "$3" | cut -f 2,3 | tr '\t' :; }

fill_ids() {
        drmqctl topics create ids --partitions 2 --with halves
        [ "$(drmqctl topics describe ids --json | jq '[.partitions[].shard] | unique | length')" = 2 ]
        take ids -e
        unique dead 0 old
        take ids -e --exec 'exit 100' || [ $? = 1 ]
        wait_until job_is ids dead '.state == "dead"'
        unique waiting 1 waiting
}

check_ids() {
        [ "$(unique waiting 0 again)" = 1:0 ]
        [ "$(take ids -e)" = waiting ]
        [ "$(unique dead 1 new)" = 1:1 ]
        run -1 drmqctl dlq retry ids.g ids
        [[ $output == *id-in-use* ]]
        [ "$(take ids -e)" = new ]
        drmqctl dlq retry ids.g ids
        [ "$(unique dead 1 again)" = 0:0 ]
        [ "$(take ids -e)" = old ]
}

# ---- Replacements, snoozes, the limits of a queue, the history, fair turns, runs of batches, and the steps of a deleted queue ----

fill_queues() {
        local value

        drmqctl topics create replaced snoozed reused turns deleted --partitions 1
        drmqctl topics create drmq-steps.deleted --with deleted
        drmqctl topics alter replaced --cleanup acked
        for value in first second; do drmq-send replaced --id a --replace "$value"; done
        drmqctl topics alter replaced --cleanup delete # so that its messages can be compared

        drmq-send snoozed one two
        drmqctl groups alter snoozed.g --queue snoozed --rate 1/d
        take snoozed -n 1 --snooze-status 75:1d --exec 'exit 75'

        drmq-send reused --id invoice --until-finished '{"task":"shop.invoice"}'
        take reused -e --exec 'echo no such user >&2; exit 100' || [ $? = 1 ]
        wait_until job_is reused invoice '.state == "dead"'
        drmq-send reused --id invoice --until-finished new

        for value in slow quick; do seq -f "$value%g" 10 | drmq-send turns --key $value; done
        take turns --fair --no-commit --lease 1h -n 1

        seq 20 | jq -c "{value: tostring, deliver_at_ms: ($(date -d tomorrow +%s000) + .)}" | drmq-send timed --json

        drmq-send early one
        take early -e
        drmqctl groups pause early.g

        drmqctl topics create next --partitions 1 --max-partition-bytes 1K
        drmq-send next --compress none "$(printf '%-2000s' full)"
        drmq-send drmq-steps.deleted -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=next ' \
                '{"id":"a","sends":{"next":[{"value":"chained"}]}}'
        drmqctl topics delete deleted --yes
}

show_queues() { all_of timed --json | jq -c '[.topic, .offset, .value, .deliver_at_ms]'; }

has_chained() { drmq-recv next -e | grep -qx chained; }

check_queues() {
        drmqctl topics alter replaced --cleanup acked
        drmq-send replaced --id a --replace third
        [ "$(take replaced -e)" = third ]
        job_is replaced 0:0 '.job == "0:2"'

        job_is snoozed 0:0 '.snoozes == 1 and .attempts == 0 and .state == "delayed"'
        drmqctl groups why snoozed.g snoozed 1 --json | grep "the queue's rate limit of 1/d"

        job_is reused 0:0 '.id == "invoice"'
        drmqctl jobs history reused --task shop.invoice --failed --json | grep 'no such user'
        run -1 drmqctl dlq retry reused.g reused --json
        [[ $output == *id-in-use* ]]

        # The job that still runs counts against its key.
        [ "$(take turns --take 1 -n 4 | xargs)" = 'quick1 quick2 quick3 quick4' ]

        drmqctl groups list --json | jq -es 'any(.group == "early.g" and .paused)'
        drmqctl topics alter next --max-partition-bytes 1G
        wait_until has_chained
}

# ---- A schedule without overlap, a declared group, and ids that all users share ----

fill_declarations() {
        drmqctl topics create declared --cleanup acked --group declared.g --dedup-scope topic
        drmq-send declared --id shared first
        drmqctl schedules add alone declared --cron '0 3 29 2 *' --no-overlap
}

check_declarations() {
        as anonymous drmq-send declared --id shared second
        [ "$(take declared -e)" = first ]
        drmqctl export | grep -x 'group = declared.g'
        drmqctl schedules list --json | jq -es 'any(.when | endswith("no overlap"))'
}
