#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl apply and drmqctl export: the format of drmq-apply(5), and what protects messages and access.

load ../../lib/drmq
load ../../lib/access

everything=$BATS_TEST_DIRNAME/../../fuzz/corpus/apply/everything

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        start_drmqd_as "d$BATS_TEST_NUMBER" --set log.sync=never
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/d$BATS_TEST_NUMBER/socket
        TCP=$(cat "$BATS_FILE_TMPDIR/d$BATS_TEST_NUMBER/address")
}
teardown() {
        stop_drmqd "d$BATS_TEST_NUMBER"
        [ -z "${from:-}" ] || stop_drmqd source
        [ ! -d bucket ] || stop_drmqd cold
}

# apply STATUS TEXT [OPTION]...: in the text, | ends a line.
apply() {
        tr '|' '\n' <<<"$2" >a.conf
        run_timeout drmqctl apply a.conf "${@:3}" </dev/null
        expect "$1"
}

# Expects these changes, without their empty columns.
changes() { [ "$(sed 's/\t-//g; s/\t/ /g' <<<"$output" | paste -sd'|')" = "$1" ] || { echo "$output" >&2 && return 1; }; }

@test "a file of everything is applied, and its export is the same file" {
        run_timeout drmqctl apply --dry-run "$everything"
        expect 8
        planned=$output
        prints_nothing drmqctl export
        run_timeout drmqctl apply "$everything"
        expect 0
        prints "$planned"
        drmqctl export | diff - "$everything"
        prints_nothing drmqctl apply --prune - <"$everything"
        prints_nothing drmqctl apply --prune --dry-run "$everything"

        # Other commands see the same objects.
        drmqctl topics describe orders --json | jq -e '.retention_ms == 604800000 and (.partitions | length) == 3'
        drmqctl groups describe billing --json | jq -e 'any(.settings[]; .setting == "rate" and .value == "100/15min")'
        drmqctl quota list app --json | jq -e '.produce_bytes_per_second == 10485760'
        drmqctl acl list --json | jq -se 'any(.pattern == "secret*" and .type == "prefixed" and .rights == "deny:read")'
        drmqctl schedules list odd --json | jq -e '.value_base64 == "AP8KIiAjIFw=" and .key == "" and .state == "paused"'
}

@test "every setting of the tables can be set, exported and pruned" {
        for kind in topic group; do
                apply 2 "[$kind x]|none = 1"
                for option in $(drmqctl --complete "${kind}s" alter x -- | sed -n 's/^--\([a-z-]*\)=.*/\1/p'); do
                        drmqctl --complete "${kind}s" alter "--$option" '' | grep -qx default || continue
                        says " $option( |$)"
                        grep -q "^$option = " "$everything" || [ "$option" = local-retention ] # which needs a bucket
                        n=$((${n:-0} + 1))
                done
        done
        [ "$n" -ge 18 ]
        drmqctl apply "$everything"
        apply 0 '[topic orders]|[topic state]|[user app]|[user root]|role = admin' --prune --yes
        [ "$(drmqctl export | xargs)" = '[user app] [user root] role = admin [topic orders] partitions = 3 [topic state] partitions = 1' ]
}

@test "the example of the man page works" {
        echo secret >shop
        sed -n '/^\.Bd/,/^\.Ed/{/^\./d; s#/run/secrets/##; p}' "$BATS_TEST_DIRNAME/../../../man/drmq-apply.5" >a.conf
        drmqctl apply a.conf
        drmqctl schedules run nightly
        [ "$(all_of orders -f '%v %h')" = '{"task": "report"} source=cron,drmq-schedule=nightly' ]
}

@test "other spellings mean the same" {
        apply 0 '[topic t]|retention = 1d|[user u]|produce = 1M|allow = all topic t|[acl User:u]|deny = alter-configs topic t'
        printf '%s\r\n' $'\xef\xbb\xbf[ Topic "t" ] ; note' ' Retention="24h" # note' 'RACK_AWARE = no' '[user u]' 'produce = 1024K/s' \
                'requests = none' "allow = Read, write,manage \\" "topic 't'" '[acl User:u]' 'deny = "ALTER_CONFIGS topic t literal host *"' >b.conf
        prints_nothing drmqctl apply --prune b.conf
}

@test "each mistake names its line, and nothing is changed" {
        drmqctl topics create old --partitions 2
        before=$(drmqctl export)
        n=0
        while IFS='~' read -r text error; do
                apply 2 "[topic new]|$text"
                says "^drmqctl: a.conf:$error"
                n=$((n + 1))
        done <<'END'
retension = 1d~2: Unknown key 'retension'. The keys of \[topic\] are: partitions
retention = 7~2: '7' is not a duration
retention =~2: retention has no value
retention = 1d|[topic new]|retention = 2d~4: retention is already set in a.conf:2
retention: 1d~2: expected \[section\] or key=value
[queue q]~2: 'queue' is not one of cluster, user, acl
[cluster a]~2: Expected \[cluster\]
[cluster]|max_age = 1d~3: Unknown key 'max_age'
[topic]~2: Expected \[topic NAME\]
[topic a/b]~2: 'a/b' is not a valid topic name
[topic __consumer_offsets]~2: .* is reserved
[topic old]|partitions = 1~3: The topic has 2 partitions, and cannot shrink
min-compaction-lag = 1h~1: .* needs --cleanup compact
cleanup = acked|local-retention = 1h~1: .* needs cleanup = delete
[group g]|tries = 0~3: '0' is not a number
[user u]|password = hunter2~3: Unknown key 'password'\. The keys
[user u]|password-file = nowhere~3: Cannot read the password from nowhere
[user u]|allow = read topic a b~3: There is text after the pattern
[user u]|allow = read topic~3: Expected a name after topic
[user u]|allow = read topic a/b~3: The pattern is not a valid name
[user u]|allow = delete topic a~3: 'delete' is not one of read
[acl bob]|deny = read topic a~3: The principal must have the form
[acl User:bob]|deny = read topic a,b~3: There is text after the pattern
[acl User:bob]|deny = read topic a/b~3: No topic can have this name
[acl User:anonymous]|deny = read topic a~3: This ACL would match nobody
[acl user:bob]|deny = read topic a~3: This ACL would match nobody
[acl group:staff]|deny = read topic a~3: This ACL would match nobody
[acl oidc:bob]|deny = read topic a~3: This ACL would match nobody
[user oidc:bob]|password-file = a.conf~3: A user of the identity provider cannot have a password
[acl User:bob*]|deny = read topic a~3: A principal is not a pattern
[acl User:bob]|deny = read topic a*b~3: In an ACL, \* can only end a name
[acl User:bob]|deny = read topic a host example.org~3: The host must be
[schedule s]|topic = new~2: A schedule needs a topic, and either
[schedule s]|topic = absent|every = 1h~3: There would be no topic absent
[schedule s]|topic = old|every = 1h|partition = 2~5: Topic old would have no such partition
[schedule s]|topic = old|every = 1h|owner = eve~5: There would be no user eve
[schedule s]|topic = old|cron = 61 * * * *~4: In the cron expression
[schedule s]|topic = old|cron = @daily|zone = Mars/Olympus~5: The time zone Mars/Olympus is not known
cleanup = compact|[schedule s]|topic = new|every = 1h~3: The schedule needs a key
[schedule s]|value = issue #1~3: A # or ; could be a comment
[schedule s]|value = "a" b~3: There is text after the closing quote
[schedule s]|value = "C:\dir"~3: A backslash starts no known escape
[schedule s]|value = "a~3: The closing quote is missing
[schedule s]|header = a: b~3: Expected header = NAME=VALUE
END
        [ "$n" -eq 44 ]
        apply 1 '[topic new]|[topic wide]|replicas = 3'
        says 'a.conf:3: The cluster has fewer than 3 nodes'
        apply 2 'partitions = 1|[topic a]|x = 1'
        says 'a.conf:1: Expected a section first'
        says 'a.conf:3: Unknown key'
        [ "$(drmqctl export)" = "$before" ]
}

@test "a dry run by a caller that may only read lists the drift, and says that it has not tried it" {
        add_user reader
        add_user watcher --monitor
        apply 0 '[topic old]|[user reader]|allow = read topic *|allow = read group *'
        drmqctl config set auth.anonymous none
        (umask 077 && drmqctl tokens create reader >token)
        printf '[topic old]\nretention = 1d\n[topic new]\n[group g]\ntries = 2\n' >drift.conf
        wanted=$(drmqctl apply --dry-run drift.conf || [ $? = 8 ])
        for caller in 'as reader' 'as watcher' "env DRMQ_BROKERS=$TCP DRMQ_TOKEN_FILE=token"; do
                # shellcheck disable=SC2086
                run --separate-stderr $caller drmqctl apply --dry-run drift.conf
                expect 8
                [ "$output" = "$wanted" ]
                says 'Could not try the changes'
        done
        denied reader 'may not' drmqctl apply drift.conf
        echo '[topic old]' | as reader drmqctl apply --dry-run -
}

# Each row has a user, an exit status, a file and its error. The line before it would be a valid change.
@test "the dry run and the real run agree, and a rejected file changes nothing" {
        add_user team
        apply 0 '[cluster]|limits.partitions = 16|[topic old]|[topic small]|max-message-bytes = 200|[topic team.a]|[user team]|allow = all topic team.*|allow = read topic old|[user idle]|[schedule hidden]|topic = small|every = 1d'
        drmqctl topics create wide --partitions 2
        drmqctl config set auth.anonymous data
        big=$(printf '%02000d' 0) n=0
        while IFS='~' read -r user wanted text error; do
                echo "$text"
                before=$(drmqctl export) as=(as "$user")
                [ "$user" != root ] || as=()
                tr '|' '\n' <<<"[topic team.first]|${text/BIG/$big}" >a.conf
                run --separate-stderr "${as[@]}" drmqctl apply --dry-run a.conf
                expect $((wanted ? wanted : 8))
                planned=$output$stderr
                [ "$(drmqctl export)" = "$before" ]
                run --separate-stderr "${as[@]}" drmqctl apply --yes a.conf
                expect "$wanted"
                [ "$output$stderr" = "$planned" ]
                [ "$wanted" = 0 ] || { says "a.conf:$error" && [ "$(drmqctl export)" = "$before" ]; }
                n=$((n + 1))
        done <<'END'
root~1~[topic x]|replicas = 1|rack-aware = yes~2: .* needs as many racks
root~1~[topic old]|rack-aware = yes~3: .* needs as many racks
root~2~[topic x]|local-retention = 1d~2: .* Cold storage is not usable
root~2~[topic old]|local-retention = 1d~3: .* Cold storage is not usable
root~1~[topic a]|partitions = 6|[topic z]|partitions = 6~4: .*limits.partitions
root~1~[topic old]|partitions = 13~1: .*limits.partitions
root~1~[cluster]|limits.partitions = 5~1: .*limits.partitions
root~1~[cluster]|topics.partitions = 12~1: .*limits.partitions
root~1~[cluster]|topics.replicas = 3~1: .* replication factor of 3
root~2~[cluster]|log.max_agge = 1d~3: .*log.max_age
root~2~[cluster]|limits.idle = soon~3: Cannot change setting limits.idle
root~2~[cluster]|node.rack = a~3: .* cannot be set cluster-wide
root~1~[schedule s]|topic = small|every = 1d|value = BIG~2: .* exceeds the size limit
root~1~[topic x]|max-message-bytes = 1K|[schedule s]|topic = x|every = 1d|value = BIG~4: .* exceeds the size limit
root~1~[cluster]|limits.batch_size = 1K|[schedule s]|topic = old|every = 1d|value = BIG~4: .* exceeds the size limit
root~6~[schedule s]|topic = old|every = 1d|owner = idle~2: .* cannot fire for idle
root~6~[user u]|allow = write topic old|[acl User:u]|deny = write topic o*|[schedule s]|topic = old|every = 1d|owner = u~6: .* cannot fire for u
root~6~[schedule s]|topic = old|every = 1d|owner = oidc:eve~2: .* cannot fire for oidc:eve
team~6~[topic zoo]~2: .* may not
team~6~[topic old]|partitions = 2~3: .* may not
team~6~[group g]|tries = 2~3: .* may not
team~6~[schedule s]|topic = old|every = 1d~2: .* may not write
team~6~[schedule s]|topic = team.a|every = 1d|owner = idle~2: .* Only an administrator
team~1~[schedule hidden]|topic = team.a|every = 1d~2: .* already exists
team~1~[topic team.x]|partitions = 9~2: .*limits.partitions
team~0~[topic team.x]|partitions = 8|[schedule s]|topic = team.x|every = 1d|paused = yes
root~0~[cluster]|limits.partitions = 30|[topic x]|partitions = 10|replicas = 1|[user u]|allow = write topic x|[schedule t]|topic = x|every = 1d|owner = u
END
        [ "$n" -eq 27 ]

        apply 2 '[topic a1]|local-retention = 1d|[topic a2]|rack-aware = yes|replicas = 1' --dry-run
        says 'a.conf:1: '
        says 'a.conf:3: '
}

@test "a local retention is applied with a bucket" {
        mkdir bucket
        start_drmqd_as cold --set log.sync=never --set "cold.url=file://$PWD/bucket"
        DRMQ_BROKERS=$(cat "$BATS_FILE_TMPDIR/cold/address")
        apply 0 '[topic a]|local-retention = 1d|[schedule s]|topic = a|every = 1d' --dev
        drmqctl export | grep -x 'local-retention = 1d'
        apply 2 '[topic a]' --prune
        says 'local-retention of topic a can delete messages'
}

@test "cluster settings are exported, and pruned only if the files have their section" {
        golden=$BATS_TEST_DIRNAME/../../golden/apply/0.7.0.conf
        run --separate-stderr as anonymous drmqctl apply "$golden"
        expect 2
        says '0.7.0.conf:2: Changing auth.anonymous would lock out anonymous'
        drmqctl apply "$golden"
        drmqctl export | diff - "$golden"
        drmqctl config show limits.partitions | grep -P '\t5000\tcluster'

        # The node overrides this key, which must not hide it.
        apply 0 '[cluster]|log.sync = 1s|log.max_age = 2d'
        changes 'change cluster log.max_age "1d 12h" 2d|add cluster log.sync 1s'
        for text in 'log.max_age = 1d' 'log.max_bytes = 1T'; do
                apply 2 "[cluster]|$text"
                says 'a.conf:2: .* of the cluster can delete messages'
        done
        apply 0 '[topic t]' --prune
        changes 'remove schedule s'
        apply 0 '[topic t]|[cluster]|log.sync = 1s' --prune
        [ "$(drmqctl export | xargs)" = '[cluster] auth.anonymous = data log.sync = 1s [topic t] partitions = 1' ]
}

@test "the throttle of a reassignment is neither exported nor pruned" {
        drmqctl config set cluster.throttle_bytes_per_second 1M
        prints_nothing drmqctl export
        apply 0 '[cluster]|[topic t]' --prune
        drmqctl config show cluster.throttle_bytes_per_second | grep -P '\t1M\tcluster'
        apply 0 '[cluster]|cluster.throttle_bytes_per_second = 1M'
        changes ''
}

@test "a schedule's time to live is a key of its own" {
        drmqctl schedules add s t --every 1h --header a=b --ttl 90500ms
        drmqctl export >saved.conf
        grep -x 'ttl = 1min 30.*' saved.conf
        drmqctl apply --dry-run --prune saved.conf
        for ttl in '' 'ttl = never'; do
                apply 0 "[schedule s]|topic = t|every = 1h|$ttl"
                drmqctl schedules list --json | jq -e '.when == "every 1h"'
                drmqctl apply saved.conf
                drmqctl export | diff - saved.conf
        done
        drmqctl schedules add s t --every 1h --header a=b --ttl 90500ms --if-not-exists
        apply 2 '[schedule s]|topic = t|every = 1h|ttl = 0s'
        says 'a.conf:4: .*between 1 millisecond and 100 years'
}

@test "the guide works" {
        sed -n '/^```sh$/,/^```$/{/^```/d; p}' "$BATS_TEST_DIRNAME/../../../docs/apply.md" >script
        run_timeout bash -eo pipefail script
        expect 0
        says 'Ignoring replicas = 3'
        [[ $output == rejected*'retention = 7d' ]]
        prints_nothing drmqctl export
}

@test "whatever can delete messages needs --yes, and without it nothing changes" {
        apply 0 '[topic t]|retention = 7d|retention-bytes = 1G|[topic plain]|[topic c]|cleanup = compact|min-compaction-lag = 1h'
        before=$(drmqctl export)
        for text in 't]|retention = 6d' 't]|retention = default' 't]|retention-bytes = 1M' 't]|cleanup = compact' 'plain]|cleanup = acked' \
                'plain]|retention = 100d' 'c]|cleanup = delete' 'c]|tombstone-retention = 1h' 'c]|min-compaction-lag = 1min'; do
                apply 2 "[topic new]|[topic $text"
                says 'a.conf:3: .* can delete messages'
        done
        apply 2 '[topic t]|[topic plain]|[topic c]' --prune
        says 'retention of topic t can delete messages'
        apply 2 '[group g]|tries = 2' --prune
        says 'Removing topic plain deletes the topic and its messages'
        apply 8 '[topic t]|retention = 1d' --dry-run --json
        jq -e '.action == "change" and .old == "7d" and .new == "1d" and .warning == "can delete messages"' <<<"$output"
        [ "$(drmqctl export)" = "$before" ]

        apply 0 '[topic t]|retention = 8d|partitions = 2|max-message-bytes = 1K|[topic plain]|retention = forever'
        drmq-send c -k key value
        apply 1 '[topic a]|[topic c]|partitions = 2' --yes
        says 'compacted topic would move.*--move-keys'
        run ! drmqctl topics describe a
        apply 0 '[topic c]|partitions = 2' --move-keys
        apply 0 '[topic t]|retention = 1d' --yes
        changes 'change topic t retention 8d 1d can delete messages'
}

@test "--prune deletes dead letters only if asked" {
        apply 0 '[topic dlq.g.t]|retention = 1d|[topic t]'
        changes 'add topic dlq.g.t|add topic dlq.g.t retention 1d|add topic t'
        drmq-send dlq.g.t letter
        apply 1 '[topic new]' --prune --yes
        says 'Group g has 1 dead letter of topic t.*--dead-letters'
        [ "$(drmqctl topics list | cut -f 1 | xargs)" = 'dlq.g.t t' ]
        apply 0 '[topic new]' --prune --yes --dead-letters
        [ "$(drmqctl topics list | cut -f 1)" = new ]
}

@test "only --prune removes, and it spares what DRMQ and workers have made" {
        kept='[topic t]|retention = 1d|[user u]|allow = read topic t'
        apply 0 "$kept|connections = 5|allow = write topic t|[user v]|[topic gone]|[group g]|tries = 2|[acl User:u]|deny = read topic t"
        drmqctl schedules add s t --every 1h
        drmq-send t poison
        timeout 30 drmq-recv t -g w --tries 1 --rate 100/s --per-key 2 --exec false -e || true
        wait_until all_of dlq.w.t
        drmqctl topics create drmq-results.t drmq-steps.t --with t
        drmqctl users add cluster-join --admin --no-password

        apply 0 "$kept"
        changes ''
        says '2 further setting'
        apply 0 "$kept" --prune --yes
        changes 'remove user u connections 5|remove group g tries 2|remove user u allow write topic t|remove user v|remove schedule s|remove acl User:u deny read topic t|remove topic gone deletes the topic and its messages'
        [ "$(all_of dlq.w.t)" = poison ]
        [ "$(drmqctl topics list | wc -l)" -eq 4 ]
        drmqctl topics describe dlq.w.t --json | jq -e .retention_forever
        drmqctl groups describe w --json | jq -e '[.. | .setting? // empty] | contains(["per-key", "rate"])'
        drmqctl users list cluster-join

        # A dead-letter topic grows by itself, which must not invalidate an export.
        drmqctl export >all.conf
        drmqctl topics alter dlq.w.t --partitions 3
        prints_nothing drmqctl apply --prune all.conf

        # These only look like dead-letter topics.
        drmqctl topics create dlq.mine dlq.mine.v1 --partitions 2
        [ "$(drmqctl export | grep -A1 mine | grep -c 'partitions = 2')" -eq 2 ]
}

@test "--prune keeps a mirror and its schedules until it is promoted" {
        start_drmqd_as source --set log.sync=never
        from=$(cat "$BATS_FILE_TMPDIR/source/address")
        drmqctl -b "$from" apply - <<<$'[topic m]\nretention = 1d\n[schedule s]\ntopic = m\nevery = 1d'
        timeout 60 drmq-mirror --from "$from" --topics m --groups '!*' -e
        drmqctl schedules list s
        apply 0 '[topic t]' --prune --yes
        changes 'add topic t'
        [ "$(drmqctl export 2>/dev/null | xargs)" = '[topic t] partitions = 1' ]
        timeout 60 drmq-mirror --from "$from" --topics m --groups '!*' --promote
        apply 8 '[topic t]' --prune --dry-run
        changes 'remove schedule s|remove topic m deletes the topic and its messages'
}

@test "users and groups of an identity provider can be declared and exported" {
        # No token is verified here, so the provider need not work.
        drmqctl config set oidc.audience drmq
        drmqctl config set oidc.issuer "http://$TCP"
        apply 0 '[topic t]|[user "oidc:a#b"]|allow = read topic t|[acl "Group:/night shift"]|deny = read topic t'
        apply 0 '[acl User:oidc:eve]|allow = write topic t|[schedule s]|topic = t|every = 1d|owner = oidc:eve'
        drmqctl schedules list s --json | jq -e '.owner == "oidc:eve"'
        drmqctl export >all.conf
        prints_nothing drmqctl apply --prune all.conf
}

@test "a directory is read as a whole, and an empty one prunes nothing" {
        mkdir -p d/..data empty
        echo secret >d/pw
        printf '[user u]\npassword-file = pw\n[schedule s]\ntopic = t\nevery = 1h\n' >d/..data/a.conf
        ln -s ..data/a.conf d/a.conf
        echo '[topic t]' >d/b.conf
        echo nonsense | tee d/.b.conf >d/b.conf.orig
        drmqctl apply d
        [ "$(DRMQ_USER=u DRMQ_PASSWORD_FILE=d/pw drmqctl -b "$TCP" whoami | cut -f1)" = u ]
        before=$(drmqctl export)

        run_timeout drmqctl apply empty
        expect 0
        says 'has no sections'
        echo '# nothing' >d/b.conf
        for path in empty d /dev/null absent; do
                run_timeout drmqctl apply --prune --yes "$path"
                expect 2
        done
        [ "$(drmqctl export)" = "$before" ]
}

@test "a password is set only if it differs, even one's own, and is never shown" {
        add_user boss --admin
        drmqctl config set auth.anonymous none
        apply 0 "[user boss]|password-file = $(password_file boss)"
        changes ''
        echo 'new secret' >pw
        apply 8 '[user boss]|password-file = pw|[topic t]' --dry-run
        run --separate-stderr as boss drmqctl apply a.conf
        expect 0
        changes 'change user boss password-file pw|add topic t'
        cp pw "$(password_file boss)"
        as boss drmqctl export >all.conf
        [ "$(grep -c secret all.conf)" -eq 0 ]
        prints_nothing as boss drmqctl apply --prune all.conf
        as boss drmqctl whoami
}

@test "the role, the password and the quotas of a user change in one entry" {
        entries() { drmqctl log dump "$(drmqd_dir "d$BATS_TEST_NUMBER")/data" --shard 0 | grep -c carla; }
        (umask 077 && echo 'a new secret' >pw)
        apply 0 '[user root]|role = admin|[user carla]|role = admin|connections = 5'
        before=$(entries)
        apply 0 '[user root]|role = admin|[user carla]|role = monitor|password-file = pw|requests = 900' --prune
        [ "$(entries)" -eq $((before + 1)) ]
        [ "$(DRMQ_USER=carla DRMQ_PASSWORD_FILE=pw drmqctl -b "$TCP" whoami | cut -f2)" = monitor ]
        drmqctl quota list carla --json | jq -e '.connections == null and .requests_per_second == 900'
}

@test "the password of a user who has used up its connections can be compared" {
        add_user busy
        apply 0 "[topic t]|[user busy]|password-file = $(password_file busy)|connections = 1|allow = read topic t"
        DRMQ_USER=busy DRMQ_PASSWORD_FILE=$(password_file busy) timeout 60 drmq-recv -b "$TCP" t >/dev/null 3>&- &
        is_connected() { drmqctl connections busy | grep -q busy; }
        wait_until is_connected
        run_timeout drmqctl apply a.conf
        kill $!
        expect 0
        changes ''
}

@test "neither the caller nor the last administrator loses that role" {
        add_user boss --admin
        drmqctl users add cluster-join --admin --no-password
        for text in '[user other]' '[user boss]' '[user boss]|role = monitor'; do
                apply 2 "$text" --prune --yes
                says 'boss is the last administrator'
        done
        apply 8 '[user other]|role = admin' --prune --dry-run
        run --separate-stderr as boss drmqctl apply --prune a.conf
        expect 2
        says 'boss is the administrator who applies'
        apply 0 '[user other]|role = admin|[acl User:boss]|allow = read topic t' --prune
        [ "$(drmqctl export | xargs)" = '[user other] role = admin [acl User:boss] allow = read topic t' ]
}

@test "a user who sees a part of the cluster can apply that part, and cannot prune" {
        add_user team
        apply 0 '[user team]|allow = all topic team.*|allow = all group team.*|[topic hidden]|[group hidden]|tries = 2'
        drmqctl config set auth.anonymous none
        printf '[topic team.a]\n[group team.g]\ntries = 3\n[schedule s]\ntopic = team.a\nevery = 1h\n' >team.conf
        as team drmqctl apply team.conf
        denied team 'need an administrator' drmqctl apply --prune --yes team.conf
        denied team 'need an administrator' drmqctl apply --dry-run a.conf
        run --separate-stderr as team drmqctl export
        expect 7
        [[ $output = '# This export is incomplete'*'[group team.g]'* && $output != *hidden* ]]

        printf '[topic team.b]\n[topic zoo]\n' >team.conf
        run --separate-stderr as team drmqctl apply team.conf
        expect 6
        changes ''
        says 'team.conf:2: Cannot change topic zoo'
}

@test "a schedule is replaced as a whole, and keeps its pause" {
        apply 0 '[topic a]|[topic b]|[schedule s]|topic = a|cron = @daily|zone = europe/berlin|key = k|value = v|header = h=1'
        drmqctl schedules pause s
        apply 0 '[schedule s]|topic = b|every = 1h'
        [ "$(drmqctl export | sed -n '/schedule/,$p' | xargs)" = '[schedule s] topic = b every = 1h paused = yes' ]
        apply 0 '[schedule s]|topic = b|every = 1h|paused = no'
        changes 'change schedule s paused yes no'
}

@test "a run that is killed can be repeated, by several clients at once" {
        for i in $(seq 300); do
                printf '[topic t%s]\npartitions = 2\n[group g%s]\ntries = 2\n[user u%s]\nallow = read topic t\n' "$i" "$i" "$i"
                printf '[schedule s%s]\ntopic = t%s\nevery = 1d\n' "$i" "$i"
        done >big.conf
        drmqctl topics create t{1..100}
        drmqctl apply big.conf >/dev/null 3>&- &
        wait_within 10 drmqctl users list u1
        kill -KILL $! || true
        for i in 1 2 3; do
                timeout 100 drmqctl apply big.conf >/dev/null 3>&- &
                pids[i]=$!
        done
        for pid in "${pids[@]}"; do wait "$pid"; done
        prints_nothing drmqctl apply --dry-run --prune big.conf
        [ "$(drmqctl export | grep -c '^\[')" -eq 1200 ]
}
