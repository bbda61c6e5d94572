#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Logins and permissions on one node, as a user meets them. tests/unit/broker/test-permit.c covers every request.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers, and by run in the shell of each test

load ../lib/drmq
load ../lib/access
load ../lib/tls

setup_file() {
        tls_setup
        echo first-password >"$(password_file root)"
        mkdir "$BATS_FILE_TMPDIR/credentials"
        echo metrics-0123456789abcdef >"$BATS_FILE_TMPDIR/credentials/metrics-token"
        CREDENTIALS_DIRECTORY=$BATS_FILE_TMPDIR/credentials DRMQ_AUTH_ADMIN_USER=root \
                DRMQ_AUTH_ADMIN_PASSWORD_FILE=$(password_file root) start_drmqd \
                "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem"
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
        drmqctl config set auth.anonymous none
        add_user billing
        drmqctl acl allow billing read,write --topic 'orders*'
        drmqctl acl allow billing read --group billing
        drmq-send secrets hidden
        drmq-recv secrets -g spies -n 1
        drmq-send orders first
}

teardown_file() { stop_drmqd; }

log_has() { grep -qE -- "$1" "$(drmqd_dir)/log"; }
http_status() { curl -s --noproxy '*' -o "$BATS_TEST_TMPDIR/body" -w '%{http_code}' "${@:2}" "http://$TCP$1"; }

@test "an anonymous client is told how to get a login, at once" {
        denied anonymous 'User anonymous may not write to topic "orders".*DRMQ_USER.*drmqctl users add' drmq-send orders x
        denied anonymous 'User anonymous may not' drmq-recv orders -e
        denied anonymous 'User anonymous may not' drmq-recv orders -g billing
        denied anonymous 'User anonymous may not' drmqctl status
        denied anonymous 'User anonymous may not' drmqctl config set log.sync never
        denied anonymous 'User anonymous may not' drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup.tar.zst"
}

@test "drmq-bench logs in on each of its TLS connections, and reports a denial" {
        drmqctl topics create orders-bench
        run_timeout drmq-bench latency orders-bench -n 10 --producers 2 --json -b "tls://$(tls_address)" --ca "$tls/ca.pem" \
                --user billing --password-file "$(password_file billing)"
        expect 0
        [ "$(jq .messages <<<"$output")" -eq 10 ]
        drmqctl topics delete --yes orders-bench
        denied billing 'User billing may not' drmq-bench send secrets -n 1
}

@test "a user produces and consumes within its rules, and creates topics by writing" {
        as billing drmq-send orders-eu hello
        [ "$(as billing drmq-recv orders-eu -e)" = hello ]
        [ "$(as billing drmq-recv orders-eu -g billing -n 1)" = hello ]
        as billing drmqctl groups describe billing
        as billing drmqctl topics describe orders-eu
        as billing drmqctl status
        [ "$(drmqctl -b "$TCP" --user billing --password-file <(cat "$(password_file billing)") whoami)" = $'billing\tuser' ]
        drmq-send -b "$TCP" --user billing --password-file "$(password_file billing)" orders-eu again
}

@test "every way of consuming works with the right to read, and changing a group needs more" {
        seq 3 | as billing drmq-send orders-modes
        drmqctl acl allow billing read --group 'billing-*'
        [ "$(as billing drmq-recv orders-modes -g billing-single --single -n 1)" = 1 ]
        [ "$(as billing drmq-recv orders-modes -g billing-ordered --ordered -n 1)" = 1 ]
        [ "$(as billing drmq-recv orders-modes -g billing-shared --from beginning -n 1)" = 1 ]
        as billing drmqctl groups why billing-shared orders-modes 0
        as billing drmqctl offsets orders-modes
        denied billing 'may not .* group "other"' drmq-recv orders-modes -g other --single -n 1
        denied billing 'may not .* group "other"' drmq-recv orders-modes -g other --ordered -n 1
        denied billing 'may not manage group "billing-shared"' drmqctl groups pause billing-shared
        drmqctl acl allow billing manage --group billing-shared
        as billing drmqctl groups reset billing-shared orders-modes --to beginning --yes
}

@test "a denial names the user, the operation and the resource, and is audited" {
        denied billing 'User billing may not write to topic "secrets"' drmq-send secrets x
        denied billing 'User billing may not write to topic "secrets"' drmq-send --acks none secrets x
        denied billing 'User billing may not write to topic "new"' drmq-send new x
        denied billing 'User billing may not describe topic "secrets"' drmq-recv secrets -e
        denied billing 'User billing may not .* group "other"' drmq-recv orders -g other -n 1
        denied billing 'User billing may not manage topic "orders"' drmqctl topics delete orders --yes
        denied billing 'User billing may not manage topic "orders-2"' drmqctl topics create orders-2 --partitions 9
        denied billing 'User billing may not .* topic "orders"' drmqctl topics alter orders --replicas 1
        drmqctl topics alter secrets --replicas 1 --wait
        log_has 'requested to set 1 replica\(s\) for topic "secrets"'
        denied billing 'User billing may not .* backups' drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup.tar.zst"
        denied billing "User billing may not change the cluster's users" drmqctl acl allow billing all --topic '*'
        log_has 'Denied: user billing \(127\.0\.0\.1:[0-9]+\) may not manage topic "orders"'
        log_has 'User uid:[0-9]+ \(local\) requested to grant read write on topic "orders\*" to user "billing"'
        [[ $(drmqctl topics list) != *new* ]]
}

@test "a topic that may only be written cannot be read, and patterns leave it out" {
        add_user writer
        drmqctl acl allow writer write --topic 'mail-*'
        drmqctl acl allow writer read --topic mail-out
        as writer drmq-send mail-in private
        as writer drmq-send mail-out public
        denied writer 'User writer may not read topic "mail-in"' drmq-recv mail-in -e
        drmqctl acl allow writer read --group writers
        [ "$(as writer drmq-recv '*' -g writers -e)" = public ]
}

@test "listings and metrics show only permitted names" {
        as billing drmq-recv orders -g billing -n 1
        for verb in "topics list" "groups list" metrics "top -n 1 --interval 100ms"; do
                # shellcheck disable=SC2086
                run --separate-stderr as billing drmqctl $verb
                expect 0
                [[ $output != *secrets* && $output != *spies* ]]
                [[ $verb == top* || $output == *orders* ]]
        done
        drmqctl metrics | grep -q 'group="spies",topic="secrets"'
}

@test "--to needs the right to write, and the message stays if it is missing" {
        as billing drmq-send orders-in one
        denied billing 'User billing may not .* topic "secrets"' drmq-recv orders-in -g billing -n 1 --to secrets --exec cat
        [ "$(all_of secrets)" = hidden ]
        as billing drmq-recv orders-in -g billing -n 1 --to orders-out --exec cat
        [ "$(all_of orders-out)" = one ]
}

@test "the dead letters of a group with a dot are not those of another group and topic" {
        add_user dotted
        add_user plain
        drmqctl acl allow dotted read --topic sales --group shop.eu
        drmqctl acl allow plain read --topic eu.sales --group shop
        for pair in "dotted shop.eu sales" "plain shop eu.sales"; do
                read -r user group topic <<<"$pair"
                drmq-send "$topic" "for-$user"
                as "$user" drmq-recv "$topic" -g "$group" -n 1 --tries 1 --exec false || true
                wait_until sh -c "drmqctl dlq show $group $topic | grep -q for-$user"
        done
        [ "$(as dotted drmq-recv dlq..1.shop.eu.sales -e)" = for-dotted ]
        [ "$(as plain drmq-recv dlq.shop.eu.sales -e)" = for-plain ]
        denied plain 'User plain may not' drmq-recv dlq..1.shop.eu.sales -e
        denied dotted 'User dotted may not' drmq-recv dlq.shop.eu.sales -e
}

@test "dead letters follow the rights on their group and their topic" {
        as billing drmq-send orders-bad poison
        as billing drmq-recv orders-bad -g billing -n 1 --tries 1 --exec false || true
        wait_until sh -c 'drmqctl dlq show billing orders-bad | grep -q poison'
        as billing drmqctl dlq show billing orders-bad | grep -q poison
        as billing drmqctl dlq list | grep -q orders-bad

        add_user auditor
        drmqctl acl allow auditor read --topic 'orders*'
        denied auditor 'User auditor may not' drmqctl dlq show billing orders-bad
        denied auditor 'User auditor may not' drmq-recv dlq.billing.orders-bad -e
        drmqctl acl allow auditor read --group billing
        denied auditor 'User auditor may not' drmqctl dlq redrive billing orders-bad

        as billing drmqctl dlq redrive billing orders-bad
        [ "$(all_of orders-bad)" = $'poison\npoison' ]
        denied billing 'User billing may not manage' drmqctl dlq purge billing orders-bad --yes
        drmqctl acl allow auditor manage --group billing
        as auditor drmqctl dlq purge billing orders-bad --yes
}

@test "a wrong password and an unknown user look the same, and no password is stored" {
        add_user careless
        echo wrong | tee "$(password_file careless)" >"$(password_file ghost)"
        denied careless 'Login failed: wrong user name or password' drmq-send orders x
        denied ghost 'Login failed: wrong user name or password' drmq-recv orders
        denied missing 'cannot read the password from .*missing.password' drmqctl status
        log_has 'Login of user careless \(127\.0\.0\.1:[0-9]+\) with SCRAM-SHA-256 failed: wrong password'

        drmqctl config show >"$(drmqd_dir)/config"
        run grep -rlaE 'the secret of|first-password|metrics-0123' "$(drmqd_dir)" --exclude socket
        [ -z "$output" ]
}

@test "over TLS, a password or a client certificate names the user" {
        tls_certificate billing
        tls_certificate stranger
        export DRMQ_CA=$tls/ca.pem
        local TCP
        TCP=tls://$(tls_address)
        as billing drmq-send orders-tls one
        as anonymous drmq-send --cert "$tls/billing.pem" --cert-key "$tls/billing.key" orders-tls two
        denied anonymous 'User billing may not' drmq-send --cert "$tls/billing.pem" --cert-key "$tls/billing.key" secrets x
        denied anonymous 'User anonymous may not' drmq-send --cert "$tls/stranger.pem" --cert-key "$tls/stranger.key" orders x
}

@test "a login on the Unix socket gives up the rights of the uid" {
        TCP=$DRMQ_BROKERS denied billing 'User billing may not' drmq-send secrets x
}

@test "removing a user ends its consumer" {
        add_user leaver
        drmqctl acl allow leaver read --topic orders --group leavers
        as leaver drmq-recv orders -g leavers >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        drmqctl users remove leaver
        drmq-send orders too-late
        wait $! || status=$?
        [ "$status" -eq 6 ]
        grep -q 'Login failed' "$BATS_TEST_TMPDIR/err"
        [ "$(cat "$BATS_TEST_TMPDIR/out")" = first ]
}

@test "revoking a right ends a standalone consumer" {
        add_user reader
        drmqctl acl allow reader read,write --topic news
        drmq-send news early
        as reader drmq-recv news --from beginning >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        drmqctl acl revoke reader read --topic news
        drmq-send news late
        wait $! || status=$?
        [ "$status" -eq 6 ]
        [ "$(cat "$BATS_TEST_TMPDIR/out")" = early ]
        [ "$(drmqctl acl list reader)" = $'reader\ttopic\tnews\twrite' ]
}

@test "users manage their own password and tokens, and a token makes no other credential" {
        local token=$BATS_TEST_TMPDIR/token
        add_user app
        as app drmqctl tokens create app --label ci --expires 1h >"$token"
        [ "$(drmqctl -b "$TCP" --token-file "$token" whoami)" = $'app\tuser' ]
        printf ' %s \t\r\n' "$(<"$token")" >"$token.padded"
        [ "$(drmqctl -b "$TCP" --token-file "$token.padded" whoami)" = $'app\tuser' ]
        denied app 'may not' drmqctl tokens create billing
        denied anonymous 'User app may not' drmqctl --token-file "$token" tokens create app
        run grep -rlaF "$(cat "$token")" "$(drmqd_dir)" --exclude socket
        [ -z "$output" ]

        echo changed | as app drmqctl users passwd app --password-file -
        denied app 'Login failed' drmqctl whoami
        echo changed >"$(password_file app)"
        [ "$(as app drmqctl users list | cut -f1)" = app ]

        as app drmqctl tokens revoke "$(as app drmqctl tokens list | cut -f1)"
        denied anonymous 'the token is wrong, has expired or was revoked' drmqctl --token-file "$token" whoami
}

@test "/health is open, and /metrics takes a token or a password" {
        [ "$(http_status /health)" = 200 ]
        [ "$(http_status /metrics)" = 401 ]
        [ "$(http_status /metrics -u billing:wrong)" = 401 ]
        [ "$(http_status /metrics -H 'Authorization: Bearer wrong')" = 401 ]
        [ "$(http_status /metrics -H 'Authorization: Basic !')" = 401 ]

        [ "$(http_status /metrics --anyauth -u 'billing:the secret of billing')" = 200 ]
        grep -q 'topic="orders"' "$BATS_TEST_TMPDIR/body"
        run ! grep -q secrets "$BATS_TEST_TMPDIR/body"
        [ "$(http_status /metrics -H "authorization: bearer $(drmqctl tokens create billing)")" = 200 ]
        run ! grep -q secrets "$BATS_TEST_TMPDIR/body"

        [ "$(http_status /metrics -H 'Authorization: Bearer metrics-0123456789abcdef')" = 200 ]
        grep -q 'topic="secrets"' "$BATS_TEST_TMPDIR/body"
        denied anonymous 'User metrics-token may not read topic "secrets"' \
                drmq-recv --token-file "$BATS_FILE_TMPDIR/credentials/metrics-token" secrets -e
}

@test "a user is told the number of only those topics that it may see" {
        add_user counter
        drmqctl acl allow counter read --topic secrets
        as counter drmqctl status --json | jq -e '.topics == 1 and .partitions == 1'
        drmqctl status --json | jq -e '.topics > 1'
        [ "$(http_status /metrics -u 'counter:the secret of counter')" = 200 ]
        run ! grep -E '^drmq_(topics |partitions |limit_used.*limits.partitions)' "$BATS_TEST_TMPDIR/body"
}

@test "the last administrator loses that role only through the Unix socket" {
        for change in 'role root monitor' 'remove root --yes'; do
                # shellcheck disable=SC2086 # the words of the command
                run --separate-stderr as root drmqctl users $change
                expect 1
                says 'root is the last administrator. Add another one first'
        done
        drmqctl users role root user
        drmqctl users role root admin
}

@test "the first administrator comes from a file" {
        [ "$(as root drmqctl whoami)" = $'root\tadmin' ]
        as root drmqctl users add delegate --no-password --monitor
        as root drmqctl users role delegate admin
        [ "$(drmqctl users list delegate | cut -f1-3)" = $'delegate\tadmin\tno' ]
}

@test "mistakes in users and rules get a clear error" {
        while IFS='|' read -r code pattern command; do
                eval "run_timeout drmqctl $command </dev/null"
                expect "$code"
                says "$pattern"
        done <<'END'
1|already exists|users add billing --no-password
1|reserved or not valid|users add anonymous --no-password
1|reserved or not valid|users add 'a b' --no-password
2|no terminal|users add quiet
1|first line is empty|users add empty --password-file /dev/null
1|no user nobody|acl allow nobody read --topic x
2|needs --topic, --group or --transactional-id|acl allow billing read
2|not a list of rights|acl allow billing read,,write --topic x
1|pattern is not valid|acl allow billing read --topic 'a?'
1|no such rule|acl revoke billing read --topic orders
2|not a role|users role billing king
2|not the id|tokens revoke drmq_1
1|no token|tokens revoke 0000000000000001
END
}

@test "auth.anonymous=data allows messages but no administration" {
        drmqctl config set auth.anonymous data
        as anonymous drmq-send open hello
        [ "$(as anonymous drmq-recv open -g anyone -n 1)" = hello ]
        denied anonymous 'may not manage topic "open"' drmqctl topics delete open --yes
        denied anonymous 'may not' drmqctl config set auth.anonymous admin
        denied anonymous 'may not' drmqctl users list
        drmqctl config set auth.anonymous none
}

@test "users survive a backup, and the log shows no verifier" {
        drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup.tar.zst"
        mkdir "$(drmqd_dir copy)"
        drmq-snapshot restore "$BATS_TEST_TMPDIR/backup.tar.zst" --data-dir "$(drmqd_dir copy)/data"
        start_drmqd_as copy
        TCP=$(cat "$(drmqd_dir copy)/address")
        run as billing drmq-recv orders -n 1 --from beginning
        local permitted=$output
        run as anonymous drmqctl status
        stop_drmqd copy
        [ "$permitted" = first ]
        [ "$status" -eq 6 ]
        drmqctl log dump "$(drmqd_dir)/data" --shard 0 | grep -q 'set user billing'
}

# read_with_corrupt TEXT: corrupts the entry of shard 0 that contains the text, and reads anonymously.
read_with_corrupt() {
        local dir file owner

        dir=$(drmqd_dir "corrupt$BATS_TEST_NUMBER")
        drmqctl topics create later
        drmqctl topics create last
        kill -KILL "$(cat "$dir/pid")"
        timeout 30 tail -s 0.02 --pid="$(cat "$dir/pid")" -f /dev/null
        file=$(grep -rla "$1" "$dir/data")
        printf X | dd of="$file" bs=1 conv=notrunc status=none seek="$(grep -oba "$1" "$file" | cut -d : -f 1)"

        XDG_RUNTIME_DIR=$dir drmqd --node "corrupt-$$" --data-dir "$dir/data" --port 0 --listen "unix:$dir/socket" >"$dir/log" 2>&1 3>&- &
        echo $! >"$dir/pid"
        disown
        run wait_until drmq-recv orders -n 1 --from beginning
        owner=$status
        TCP=$(sed -n 's/.*Listening on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$dir/log")
        run --separate-stderr as anonymous drmq-recv orders -n 1 --from beginning
        stop_drmqd "corrupt$BATS_TEST_NUMBER"
        [ "$owner" -eq 0 ]
}

start_to_corrupt() {
        start_drmqd_as "corrupt$BATS_TEST_NUMBER"
        DRMQ_BROKERS=unix:$(drmqd_dir "corrupt$BATS_TEST_NUMBER")/socket
        drmq-send orders first
}

@test "a node does not open when the entry that closed it is corrupt" {
        start_to_corrupt
        drmqctl users add someone --no-password
        drmqctl config set auth.anonymous none
        read_with_corrupt auth.anonymous
        expect 1
        says 'cannot check permissions'
}

@test "a node without access control still serves anyone when shard 0 is corrupt" {
        start_to_corrupt
        drmqctl topics create unlucky
        read_with_corrupt unlucky
        expect 0
        [ "$output" = first ]
}

@test "a worker follows its password file and its token file, which may change before the cluster does" {
        local out=$BATS_TEST_TMPDIR/out token=$BATS_TEST_TMPDIR/token old pids=()

        add_user rotated
        drmqctl acl allow rotated read --topic rotation --group '*'
        drmqctl acl allow rotated read --topic unused
        drmqctl tokens create rotated >"$token"
        old=$(cut -d _ -f 2 "$token")
        drmq-send rotation 1
        as rotated drmq-recv rotation -g by-password -n 3 --exec cat >>"$out" 3>&- &
        pids+=($!)
        as anonymous drmq-recv rotation --token-file "$token" -g by-token -n 3 --exec cat >>"$out" 3>&- &
        pids+=($!)
        has_received() { [ "$(tr -cd "$1" <"$out")" = "$1$1" ]; }
        is_idle() { drmqctl groups list --json | jq -es 'map(select(.topic == "rotation") | .lag) == [0, 0]'; }
        wait_until has_received 1

        # Losing a right closes the connections, while only the old password is valid.
        echo 'the new secret' >"$(password_file rotated)"
        drmqctl tokens create rotated >"$token"
        wait_until is_idle
        drmqctl acl revoke rotated read --topic unused
        drmq-send rotation 2
        wait_until has_received 2

        wait_until is_idle
        drmqctl users passwd rotated --password-file "$(password_file rotated)"
        drmqctl tokens revoke "$old"
        drmq-send rotation 3
        wait "${pids[0]}"
        wait "${pids[1]}"
        has_received 3
}

@test "a valid certificate that names no user is reported as that" {
        local secure=(-b "tls://$(tls_address)" --ca "$tls/ca.pem" --cert "$tls/ghost.pem" --cert-key "$tls/ghost.key")

        tls_certificate ghost
        run_timeout drmq-recv "${secure[@]}" orders -e
        expect 6
        says 'client certificate names "ghost", which is not a user.*users add'
        log_has 'Denied: user anonymous .*client certificate names "ghost"'

        drmqctl config set auth.anonymous data
        run_timeout drmqctl "${secure[@]}" whoami
        drmqctl config set auth.anonymous none
        expect 0
        says 'client certificate names "ghost", which is not a user'
}
