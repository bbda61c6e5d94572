#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Every repair keeps users, rules and settings. If it cannot be sure of them, the node starts closed.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers, and by run in the shell of each test

load ../lib/sigv4
load ../lib/drmq
load ../lib/access
load ../lib/cluster

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node"
        [ -z "${cluster:-}" ] || cluster_teardown
}

start() {
        start_drmqd_as "$node" "$@"
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
        TCP=$(cat "$(drmqd_dir "$node")/address")
}

log_has() { grep -qE -- "$1" "$(drmqd_dir "$node")/log"; }

# Overwrites the last occurrence of a text in the log of shard 0, and removes the checkpoints that cover it.
lose_entry() {
        rm -f "$data"/shard-0/checkpoint-*
        perl -e 'open F, "+<", $ARGV[0] or die; local $/; my $at = rindex <F>, $ARGV[1]; die if $at < 0;
                seek F, $at, 0; print F "#" x length $ARGV[1]' "$data"/shard-0/*1.log "$1"
}

# Each of these replaces $data with its repaired form.
salvage() {
        rm -rf old
        mv "$data" old
        run_timeout drmqctl log salvage old --to "$data"
}
accept_loss() { run_timeout drmqctl log accept-loss "$data" --yes; }
recover() { run_timeout drmqctl node recover --data-dir "$data" --accept-loss; }
restore() {
        drmq-snapshot create --dir "$data" --to backup >/dev/null
        rm -r "$data"
        run_timeout drmq-snapshot restore backup --data-dir "$data"
}

access_state() {
        drmqctl users list --json
        drmqctl acl list --json
        drmqctl tokens list --json
        drmqctl quota list --json
        drmqctl keys list --json
        drmqctl config show --json | jq -c 'select(.source == "cluster")'
}

@test "salvage, recovery and restore keep users, rules, tokens, keys, quotas and settings" {
        local repair

        start --set auth.initial_anonymous=none
        add_user anna --admin
        add_user billing
        drmqctl acl allow billing read --topic 'pay*' --group billing
        drmqctl quota set billing --connections 7
        drmqctl tokens create billing --label ci --expires 1d >token
        new_key billing --label sqs --expires 1d
        sign localhost ListQueues {}
        echo "${signature_login:?}" >signature
        drmqctl config set topics.auto_create no
        drmqctl topics create payroll
        drmq-send payroll private
        access_state >before
        grep -q auto_create before

        for repair in salvage recover restore salvage; do
                stop_drmqd "$node"
                $repair
                expect 0
                [[ $stderr != *closed* ]]
                start
                access_state | diff before -
                denied anonymous 'User anonymous may not' drmq-recv payroll -e
                denied billing 'User billing may not write' drmq-send payroll x
                [ "$(as billing drmq-recv payroll -e)" = private ]
                [ "$(as anonymous drmq-recv --token-file token payroll -e)" = private ]
                [ "$(as anonymous drmq-recv --token-file signature payroll -e)" = private ]
        done
}

@test "after a revocation may have been lost, nobody logs in until an administrator confirms" {
        local repair

        start --set auth.initial_anonymous=none
        add_user anna --admin
        add_user mallory --admin
        drmqctl users remove mallory
        drmq-send payroll private
        stop_drmqd "$node"
        lose_entry mallory
        cp -a "$data" damaged

        for repair in salvage accept_loss recover; do
                rm -r "$data"
                cp -a damaged "$data"
                $repair
                if [ "$repair" = salvage ]; then expect 7; else expect 0; fi
                says 'starts closed to anonymous clients and to all users.*config set auth.anonymous'
                start
                log_has 'starts closed to anonymous clients and to all users'
                denied anonymous 'User anonymous may not' drmq-recv payroll -e
                denied mallory 'Logins are suspended' drmq-recv payroll -e
                run -1 drmqctl status
                [[ $output == *'degraded: '*'logins are suspended'* ]]

                drmqctl users remove mallory
                drmqctl config set auth.anonymous none
                [ "$(as anna drmq-recv payroll -e)" = private ]
                stop_drmqd "$node"
        done
}

@test "a node that has lost the entry that closed it, or all of shard 0, stays closed" {
        local damage repair

        start
        drmq-send payroll private
        drmqctl config set auth.anonymous none
        stop_drmqd "$node"
        cp -a "$data" intact

        while read -r repair damage; do
                rm -r "$data"
                cp -a intact "$data"
                eval "$damage"
                $repair
                says 'starts closed to anonymous clients\.'
                start
                denied anonymous 'User anonymous may not' drmqctl topics list
                run ! drmqctl config unset auth.anonymous
                drmqctl config set auth.anonymous admin
                as anonymous drmqctl topics list
                stop_drmqd "$node"
        done <<'END'
accept_loss lose_entry auth.anonymous
salvage lose_entry auth.anonymous
salvage rm -r "$data"/shard-0
salvage rm "$data"/shard-0/*
salvage rm "$data"/shard-0/*.log
END
}

@test "a corrupt shard 0 is neither restored nor served to anonymous clients" {
        local dir

        dir=$(drmqd_dir "$node")
        start --set auth.initial_anonymous=none
        drmq-send payroll private
        stop_drmqd "$node"
        lose_entry auth.anonymous
        run_timeout drmq-snapshot create --dir "$data" --to backup
        expect 1
        run_timeout drmq-snapshot restore backup --data-dir restored
        expect 1
        says 'shard-0/.* is corrupt'
        [ ! -e restored ]

        # The node has no leader, for which start() would wait.
        drmqd --data-dir "$data" --listen "$TCP" --listen "unix:$dir/socket" >"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        wait_until log_has 'is serving'
        run ! as anonymous drmq-recv payroll -e --timeout 2s
        [[ $output == *'cannot check permissions'* ]]
}

@test "a node that was down while its cluster was closed is recovered and salvaged closed" {
        local repair secret=(--set "cluster.secret_file=$PWD/secret")

        (umask 077 && echo a-secret-for-three-nodes >secret)
        cluster_setup
        cluster_start 3 "${secret[@]}"
        cluster_wait_healthy
        cluster_kill 3 TERM
        cluster_ask
        drmqctl config set auth.anonymous none
        cluster_kill 1 TERM
        cluster_kill 2 TERM

        mkdir -p "$(drmqd_dir "$node")"
        for repair in recover salvage; do
                rm -rf "$data"
                cp -a "$(cluster_data 3)" "$data"
                $repair
                expect 0
                says 'may have missed changes.*starts closed'
                start --node-id 3 "${secret[@]}"
                log_has 'may have missed changes'
                denied anonymous 'User anonymous may not' drmqctl topics list
                drmqctl config set auth.anonymous admin
                as anonymous drmqctl topics list
                stop_drmqd "$node"
        done
}
