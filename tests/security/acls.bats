#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# ACLs with DRMQ's own tools. tests/reference/scenarios/acls.py compares their decisions with Kafka's.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers

load ../lib/access
load ../lib/tls
load ../gateway/gateway

setup_file() {
        tls_setup
        start_drmqd "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem"
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
        drmqctl config set auth.anonymous none
        add_user app
        drmqctl acl allow app all --topic '*' --group '*'
        start_gateway
}

teardown_file() { stop_gateway && stop_drmqd; }
teardown() {
        for name in "${node:-none}" origin; do [ ! -e "$(drmqd_dir "$name")/pid" ] || stop_drmqd "$name"; done
}

call() { curl -s --noproxy '*' -o "$BATS_TEST_TMPDIR/body" -w '%{http_code}' -u "$1:the secret of $1" "$url$2" "${@:3}"; }

@test "a deny overrides a rule in each protocol, for limited tokens and for dead letters" {
        as app drmq-send secret one
        drmq-send dlq.g.secret one
        drmqctl tokens create app --read secret >"$BATS_TEST_TMPDIR/token"
        drmqctl acl add app deny read,write --topic 'sec*'
        denied app 'may not write' drmq-send secret two
        denied app 'may not read' drmq-recv dlq.g.secret -e
        denied anonymous 'may not' drmq-recv --token-file "$BATS_TEST_TMPDIR/token" secret -e
        [ "$(call app /topics/secret/messages)" = 403 ]
        run ! timeout 30 kcat -b "$TCP" -Ce -t secret -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 \
                -X sasl.username=app -X 'sasl.password=the secret of app'
        [[ $output == *'authorization failed'* ]]
        drmqctl acl remove User:app Deny 'READ, Write' --topic 'sec*'
        [ "$(as app drmq-recv secret -e)" = one ]
}

@test "a deny on a topic covers its results for every operation" {
        local results=drmq-results.pay
        local kafka=(-b "$TCP" -t "$results" -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256
                -X sasl.username=app -X 'sasl.password=the secret of app')

        drmq-send pay --partition 0 job
        for name in "$results" "dlq.g.$results" drmq-results.dlq.g.pay; do as app drmq-send "$name" kept; done
        drmqctl acl add app deny write,delete,alter,alter_configs --topic pay
        denied app 'may not write' drmq-send "$results" forged
        [ "$(call app "/topics/$results/produce" -d '[{"value":"forged"}]')" = 403 ]
        run ! timeout 30 kcat -P "${kafka[@]}" <<<forged
        [[ $output == *'authorization failed'* ]]
        denied app 'may not' drmqctl topics alter "$results" --retention 1s
        denied app 'may not' drmqctl topics alter "$results" --partitions 64
        denied app 'may not' drmqctl topics purge "$results" --yes
        [ "$(call app "/topics/$results" -X DELETE)" = 403 ]
        [ "$(as app drmq-recv "$results" -e)" = kept ]

        drmqctl acl add app deny all --topic pay
        for name in "$results" "dlq.g.$results" drmq-results.dlq.g.pay; do denied app 'may not' drmq-recv "$name" -e; done
        [ "$(call app /topics/pay/partitions/0/results/0)" = 403 ]
        run -0 as app drmqctl topics list
        run ! grep "^$results" <<<"$output"
        drmqctl topics delete pay --yes --dead-letters
        denied app 'may not' drmqctl topics create "$results"
}

@test "a pattern reaches dead letters and results only through their topic or their prefix" {
        local user

        drmqctl topics create payroll data
        for name in dlq.billing.payroll drmq-results.payroll dlq.billing.data; do drmq-send "$name" kept; done
        for user in by-rule by-acl; do add_user $user; done
        drmqctl acl allow by-rule all --topic 'd*' --topic '*billing*'
        drmqctl acl add by-acl allow all --topic 'd*'
        for user in by-rule by-acl; do
                for name in dlq.billing.payroll drmq-results.payroll; do
                        denied $user 'may not' drmq-recv "$name" -e
                        denied $user 'may not' drmq-send "$name" forged
                done
                [ "$(as $user drmq-recv dlq.billing.data -e)" = kept ]
                drmqctl acl add $user allow read --topic 'dlq.billing.*'
                [ "$(as $user drmq-recv dlq.billing.payroll -e)" = kept ]
        done

        for denial in '--topic payroll*' '--group billing'; do
                drmqctl acl add app deny all "${denial% *}" "${denial#* }"
                denied app 'may not' drmq-recv dlq.billing.payroll -e
                denied app 'may not' drmq-send dlq.billing.payroll forged
                denied app 'may not' drmqctl topics delete dlq.billing.payroll --yes
                drmqctl acl remove app deny all "${denial% *}" "${denial#* }"
        done
}

@test "hidden groups and letters stop a redrive and a deletion, and a later topic does not inherit the letters" {
        add_user heir
        drmqctl acl allow heir all --topic estate
        drmq-send estate old
        drmq-recv estate -g hidden -e
        jobs_fail drmq-recv estate -g will -n 1 --exec 'exit 100'
        wait_until drmq-recv dlq.will.estate -e --fail-if-empty
        denied heir 'dead letters of a group' drmqctl topics delete estate --yes --dead-letters
        drmqctl acl allow heir read --group will
        denied heir 'may not manage topic "dlq.will.estate"' drmqctl topics delete estate --yes --dead-letters
        run --separate-stderr as heir drmqctl dlq redrive will estate
        expect 1
        says 'Groups that you may not see'

        drmqctl acl allow heir all --topic '*estate' --group will
        [ "$(as heir drmq-recv dlq.will.estate -e)" = old ]
        kafka_delete_topic estate
        denied heir 'needs a rule of its own' drmq-recv dlq.will.estate -e
        as heir drmq-send estate new
        denied heir 'needs a rule of its own' drmqctl dlq show will estate
        [ "$(as app drmq-recv dlq.will.estate -e)" = old ]

        drmqctl dlq purge will estate --yes
        jobs_fail as heir drmq-recv estate -g will -n 1 --exec 'exit 100'
        wait_until as heir drmq-recv dlq.will.estate -e --fail-if-empty
        as heir drmqctl topics delete estate --yes --dead-letters
        run ! drmqctl topics describe dlq.will.estate
}

@test "a dead-letter topic that was created before its topic belongs to it" {
        add_user early
        drmqctl acl allow early read --topic wage --group g
        drmqctl topics create dlq.g.wage wage
        drmq-send dlq.g.wage letter
        drmqctl topics create wages
        kafka_delete_topic wages
        [ "$(as early drmq-recv dlq.g.wage -e)" = letter ]
}

@test "the letters of a deleted topic stay out of reach on a mirror and in a restored copy" {
        local source TCP
        node=copy
        cd "$BATS_TEST_TMPDIR"
        mirror() { timeout 60 drmq-mirror --from "drmq://$TCP" -b "$DRMQ_BROKERS" --topics "$1" --groups '!*' -e; }

        start_drmqd_as origin
        source=unix:$(drmqd_dir origin)/socket
        start_drmqd_as copy
        TCP=$(cat "$(drmqd_dir origin)/address")
        drmqctl -b "$source" topics create pay kept
        for name in dlq.g.pay dlq.g.kept dlq.g.drmq-results.pay; do drmq-send -b "$source" "$name" old; done
        export DRMQ_BROKERS
        DRMQ_BROKERS=unix:$(drmqd_dir copy)/socket
        mirror kept
        for name in pay kept; do kafka_delete_topic "$name" "$source"; done
        drmqctl -b "$source" topics create pay drmq-results.pay
        drmqctl -b "$source" topics alter dlq.g.pay --retention 30d
        mirror pay
        run ! mirror '*kept'
        drmq-snapshot create -b "$source" --to backup.tar.zst
        stop_drmqd origin
        drmq-snapshot restore-topic pay backup.tar.zst --as restored

        TCP=$(cat "$(drmqd_dir copy)/address")
        add_user next
        drmqctl acl allow next read --topic pay --topic drmq-results.pay --topic kept --topic restored --group g
        for name in pay drmq-results.pay kept restored; do denied next 'needs a rule of its own' drmq-recv "dlq.g.$name" -e; done
        drmqctl acl allow next read --topic dlq.g.pay
        [ "$(as next drmq-recv dlq.g.pay -e)" = old ]
}

@test "the mark on the letters of a deleted topic is read from a fixture, and apply keeps it" {
        local TCP
        node=marked
        mkdir "$(drmqd_dir marked)"
        tar -C "$(drmqd_dir marked)" -xzf "$BATS_TEST_DIRNAME/../golden/orphaned-letters/stopped.tar.gz"
        start_drmqd_as marked
        TCP=$(cat "$(drmqd_dir marked)/address")
        echo 'the secret of heir' >"$(password_file heir)"
        drmqctl -b "unix:$(drmqd_dir marked)/socket" apply - <<<$'[topic dlq.g.pay]\nretention = 9000d' --yes
        denied heir 'needs a rule of its own.*destroys the letters' drmq-recv dlq.g.pay -e
}

@test "a deny ends a waiting consumer" {
        local pid result=0

        drmq-send live one
        as app drmq-recv live --from beginning >"$BATS_TEST_TMPDIR/out" 3>&- &
        pid=$!
        wait_until grep -q one "$BATS_TEST_TMPDIR/out"
        drmqctl acl add app deny read --topic live
        drmq-send live two
        wait "$pid" || result=$?
        [ "$result $(cat "$BATS_TEST_TMPDIR/out")" = '6 one' ]
}

@test "a deny for everyone hides topics from a monitor, but not from the owner" {
        add_user watcher --monitor
        drmqctl acl add '*' deny all --topic '*' --cluster
        drmq-send owned one
        run -0 as watcher drmqctl topics list
        [[ $output != *owned* ]]
        denied watcher 'may not' drmqctl config show
        drmqctl acl remove '*' deny all --topic '*' --cluster
        as watcher drmqctl topics list | grep owned
}

@test "an ACL grants one operation from its hosts, until its user is removed" {
        add_user one
        drmqctl acl add one allow write --topic fine --host 127.0.0.0/9
        drmqctl acl add one deny write --topic fine --host 127.128.0.0/9
        denied one 'may not' drmq-send fine x
        drmqctl topics create fine
        as one drmq-send fine x
        drmqctl acl add one allow AlterConfigs --topic fine
        as one drmqctl topics alter fine --retention 1d
        denied one 'may not' drmqctl topics alter fine --partitions 2
        denied one 'may not' drmqctl topics delete fine --yes
        denied one 'may not' drmqctl acl add one allow delete --topic fine
        drmqctl acl add one allow alter --cluster
        as one drmqctl acl add one allow delete --topic fine
        as one drmqctl topics delete fine --yes
        drmqctl users remove one --yes
        [ "$(drmqctl acl list --json | jq -sr 'flatten[] | select(.user == "one").rights')" = deny:write ]
}

@test "an ACL names the subject of a certificate" {
        local send=(drmq-send -b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/x.pem" --cert-key "$tls/x.key")

        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O=y/CN=x -CA "$tls/ca.pem" \
                -CAkey "$tls/ca.key" -keyout "$tls/x.key" -out "$tls/x.pem"
        drmqctl acl add CN=x,O=z allow all --topic signed
        denied anonymous 'may not' "${send[@]}" signed one
        drmqctl acl add CN=x,O=y allow all --topic signed
        as anonymous "${send[@]}" signed one
        denied anonymous 'User CN=x,O=y may not' "${send[@]}" other one
}

@test "a step that a certificate has stored runs with the current rights of its subject" {
        local send=(drmq-send -b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/s.pem" --cert-key "$tls/s.key")

        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /O=y/CN=steps -CA "$tls/ca.pem" \
                -CAkey "$tls/ca.key" -keyout "$tls/s.key" -out "$tls/s.pem"
        drmqctl topics create stepping drmq-steps.stepping stepped --partitions 1
        drmqctl acl add CN=steps,O=y allow all --topic drmq-steps.stepping
        as anonymous "${send[@]}" drmq-steps.stepping -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=stepped ' \
                '{"id":"x","sends":{"stepped":[{"value":"job"}]}}'
        wait_until eval "drmqctl batches list | grep 'its storer CN=steps,O=y may not write'"
        drmqctl acl add CN=steps,O=y allow write --topic stepped
        wait_until eval 'drmq-recv stepped -e | grep job'
}

@test "an ACL names a subject as Kafka or as OpenSSL spells it" {
        local options=(-b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/k.pem" --cert-key "$tls/k.key") subject
        # From Java's X500Principal.getName().
        local spelled='1.2.840.113549.1.9.1=#1603614062,CN=app,2.5.4.5=#13023432,OU=a\=b\#c+UID=u1234567,STREET=Stra\,sse,O=Müller,DC=org'

        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -CA "$tls/ca.pem" -CAkey "$tls/ca.key" -utf8 \
                -subj '/DC=org/O=Müller/street=Stra,sse/OU=a=b#c+UID=u1234567/serialNumber=42/CN=app/emailAddress=a@b' \
                -keyout "$tls/k.key" -out "$tls/k.pem"
        subject=$(openssl x509 -in "$tls/k.pem" -noout -subject -nameopt RFC2253,-esc_msb)
        run -0 as anonymous drmqctl "${options[@]}" whoami
        [[ $output == *"$spelled"* ]]
        for subject in "$spelled" "${subject#subject=}"; do
                as anonymous drmq-send "${options[@]}" spelled one
                drmqctl acl add "$subject" deny write --topic spelled
                denied anonymous 'may not write' drmq-send "${options[@]}" spelled two
                drmqctl acl remove "$subject" deny write --topic spelled
        done
        grep -F "subject is $spelled" "$(drmqd_dir)/log"
}

@test "certificates without users have their own names and ids" {
        local long name subject

        long=$(printf '%060d' 0)
        for name in short long1 long2; do
                subject=/O=$name/CN=z
                [ $name = short ] || subject=/O=$name/OU=$long/OU=$long/CN=z
                openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj "$subject" -CA "$tls/ca.pem" \
                        -CAkey "$tls/ca.key" -keyout "$tls/z.key" -out "$tls/z.pem"
                subject=$(openssl x509 -in "$tls/z.pem" -noout -subject -nameopt RFC2253)
                drmqctl acl add "${subject#subject=}" allow all --topic apart
                set -- -b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/z.pem" --cert-key "$tls/z.key"
                for _ in 1 2; do as anonymous drmq-send "$@" apart --id 1 $name; done
        done
        [ "$(drmq-recv apart -e | xargs)" = 'short long1 long2' ]
        grep 'User CN=z,O=short .* create topic "apart"' "$(drmqd_dir)/log"
        denied anonymous 'would never fire' drmqctl "$@" schedules add apart apart --every 1h
}

@test "a schedule needs a right for every host, and a deny suspends it" {
        add_user timer
        drmqctl topics create timed
        run -0 drmqctl acl add timer allow write --topic timed --host 127.0.0.1
        [[ $output == *"the gateway's address"* ]]
        denied timer 'would never fire' drmqctl schedules add tick timed --every 1h
        drmqctl acl add timer allow write --topic timed
        as timer drmqctl schedules add tick timed --every 1h
        drmqctl acl add timer deny write --topic timed
        [ "$(drmqctl schedules list --json | jq -r .state)" = suspended ]
}

@test "the gateway adds, lists and removes an ACL, and mistakes are rejected" {
        local acl='{"principal":"User:CN=a b","host":"*","resource":"user","name":"x*","pattern_type":"literal","operation":"all","permission":"deny"}'

        add_user boss --admin
        [ "$(call boss /acls/add --json "$acl")" = 204 ]
        [ "$(call boss /rules)" = 200 ]
        jq -e "any(.acls[]; . == $acl)" "$BATS_TEST_TMPDIR/body"
        [ "$(call app /session)" = 200 ]
        [ "$(call boss /acls/remove --json "$acl")" = 204 ]
        [ "$(call boss /acls/remove --json "$acl")" = 404 ]
        [ "$(call boss /acls/add --json '{"name":null}')" = 400 ]
        run -2 drmqctl acl add app deny read --topic 'a*b'
        run -2 drmqctl acl add app deny read --topic a --host localhost
        run ! drmqctl acl add app deny reed --topic a
        run -0 drmqctl acl add boss deny read --topic a
        [[ $output == *'is an administrator'* ]]
}

@test "the denies of the fixture hold, also after a salvage and a restore" {
        cd "$BATS_TEST_TMPDIR"
        mkdir "$(drmqd_dir golden)" "$(drmqd_dir salvaged)" "$(drmqd_dir restored)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/acls/killed.tar.gz"
        drmqctl log dump "$(drmqd_dir golden)/data" --shard 0 | grep 'add an ACL of User:ANONYMOUS'
        drmqctl log salvage "$(drmqd_dir golden)/data" --to "$(drmqd_dir salvaged)/data"
        for node in golden salvaged restored; do
                start_drmqd_as $node
                TCP=$(cat "$(drmqd_dir $node)/address")
                if [ $node = golden ]; then
                        drmq-snapshot create -b "unix:$(drmqd_dir golden)/socket" --to backup.tar.zst
                        drmq-snapshot restore backup.tar.zst --data-dir "$(drmqd_dir restored)/data"
                fi
                denied anonymous 'may not write' drmq-send first.eu x
                denied anonymous 'may not write' drmq-send second x
                as anonymous drmq-send lifted x
                stop_drmqd $node
        done
}
