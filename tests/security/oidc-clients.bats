#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The tools, libdrmq and the gateway with tokens of a real identity provider.
# shellcheck disable=SC2154,SC2034 # shared with the helpers

load ../gateway/gateway
load ../lib/oidc

setup_file() {
        start_provider
        provider_user app
        provider_user other
        start_drmqd
        drmqctl config set oidc.audience drmq
        drmqctl config set oidc.issuer "$ISSUER"
        drmqctl users add oidc:app --no-password --admin
        drmqctl config set auth.anonymous none
        TCP=$(<"$(drmqd_dir)/address")
        export TCP
        DRMQ_BROKERS=$TCP start_gateway
        provider_token app >"$BATS_FILE_TMPDIR/token"
        wait_until drmqctl -b "$TCP" --token-file "$BATS_FILE_TMPDIR/token" whoami
}
teardown_file() { stop_gateway && stop_drmqd && stop_provider; }
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        topic=t$BATS_TEST_NUMBER pids=()
        drmqctl topics create "$topic" --partitions 1
        provider_set '{"lifetime": 600}'
}
teardown() {
        kill "${pids[@]}" 2>/dev/null || true
        [ ! -e "$(drmqd_dir target)/pid" ] || stop_drmqd target
}

spawn() {
        timeout --foreground -k 5 120 "$@" 3>&- &
        pids+=($!)
}

# Puts a token of a few seconds into the file "token", and into $first. Later tokens last.
begin_with_short_token() {
        provider_set '{"lifetime": 12}'
        provider_token_file app "$PWD/token"
        first=$(<token)
        provider_set '{"lifetime": 600}'
}

bearer() { http "${@:2}" -H "Authorization: Bearer $1"; }

@test "a worker keeps its connection and its lease beyond its first token, and reports a bad successor" {
        drmq-send "$topic" job
        mkfifo finish
        begin_with_short_token
        spawn drmq-recv -b "$TCP" --token-file token "$topic" -g workers -n 1 \
                --exec 'echo run >>runs; cat finish' 2>log
        wait_until test -e runs
        provider_rotate ES256
        provider_token_file app "$PWD/token"
        port() { drmqctl connections --json | jq -c 'select(.user == "oidc:app") | .address'; }
        before=$(port)
        await_expiry "$first"
        provider_token_file other "$PWD/token"
        wait_until grep -q 'Cannot renew the login with the new token' log
        [[ -n $before && $(port) == "$before" ]]
        timeout 30 tee finish </dev/null
        wait "${pids[@]}"
        [ "$(<runs)" = run ]
        prints_nothing drmq-recv "$topic" -g workers --peek -e
}

@test "a mirror and a waiting sender renew their logins, and a reader whose token is not replaced fails" {
        start_drmqd_as target
        target=unix:$(drmqd_dir target)/socket
        mkfifo input
        begin_with_short_token
        cp token stale
        spawn drmq-recv -b "$TCP" --token-file stale "$topic" >/dev/null 2>stale.log
        spawn drmq-mirror --from "drmq://$TCP" --from-token-file token -b "$target" --topics "$topic" --groups '!*'
        exec 7<>input
        spawn sh -c 'exec drmq-send "$@" <input' sh -b "$TCP" --token-file token "$topic" 7>&-
        copied() { drmq-recv -b "$target" "$topic" -e 2>/dev/null | grep -q "$1"; }
        echo before >&7
        wait_until copied before
        provider_token_file app "$PWD/token"

        wait "${pids[0]}" || status=$?
        [ "$status" = 6 ]
        grep 'expired' stale.log
        echo after >&7
        exec 7>&-
        wait "${pids[2]}"
        wait_until copied after
}

@test "libdrmq takes a token file, and a successor while it is connected" {
        cat >renew.c <<'END'
#include <drmq.h>
#include <errno.h>
#include <stdio.h>
int main(int argc, char **argv) {
        const struct drmq_caller_info *caller;
        drmq_client *c;
        if (drmq_client_new(argv[1], &c) < 0 || drmq_client_set_token_file(c, "missing") != -ENOENT ||
            drmq_client_set_token_file(c, "token") < 0 || drmq_caller(c, &caller) < 0 ||
            drmq_client_set_token(c, "drmq_local") != -EBUSY || drmq_client_set_token(c, argv[2]) < 0)
                return 1;
        for (const int64_t first = caller->expires_ms; caller->expires_ms == first;)
                if (drmq_caller(c, &caller) < 0)
                        return 2;
        return puts(caller->name) < 0;
}
END
        cc -o renew renew.c -I "$BATS_TEST_DIRNAME/../../lib" -L "$DRMQ_BUILD/lib" -Wl,-rpath,"$DRMQ_BUILD/lib" -ldrmq
        provider_sign "{\"sub\": \"app\", \"exp\": $((EPOCHSECONDS + 300))}" >token
        with_libdrmq run_timeout ./renew "$TCP" "$(provider_token app)"
        expect 0
        prints oidc:app
}

@test "a token of 15,000 bytes works in a file, a pipe, HTTP and SQS, and a longer one gets a clear error" {
        provider_sign "{\"sub\": \"app\", \"filler\": \"$(printf %010700d 0)\"}" >token
        drmqctl -b "$TCP" --token-file token whoami | grep oidc:app
        drmqctl -b "$TCP" --token-file <(cat token) whoami | grep oidc:app
        bearer "$(<token)" GET /session
        replies 200 '.user == "oidc:app" and .expires_in_ms > 0'
        http POST / -H "X-Amz-Security-Token: $(<token)" -H 'X-Amz-Target: AmazonSQS.ListQueues' -d '{}'
        replies 200

        provider_sign "{\"sub\": \"app\", \"filler\": \"$(printf %011700d 0)\"}" >token
        run_timeout drmqctl -b "$TCP" --token-file token whoami
        expect 6
        says 'longer than 15360 bytes'
        bearer "$(<token)" GET /session
        problem 401 '15360 bytes'
}

@test "at the gateway, a token's streams and cache end with it, and its successor finishes its leases" {
        queue=/consumer-groups/workers/topics/$topic
        drmq-send "$topic" job
        begin_with_short_token
        spawn curl -sN --noproxy '*' --oauth2-bearer "$first" "$url/topics/$topic/partitions/0/stream?offset=0" >stream
        AUTHORIZATION="Bearer $first" spawn perl "$BATS_TEST_DIRNAME/../gateway/live-client.pl" "$url" >live
        bearer "$first" POST "$queue/receive" -d '{"wait_ms": 5000, "lease_ms": 120000}'
        replies 200 '.messages | length == 1'
        leases=$(jq -c '{leases: [.messages[0].lease]}' "$reply")

        wait "${pids[@]}"
        grep '"value":"job"' stream
        grep '"status":401' stream
        grep '"type":"denied"' live
        await_expiry "$first"
        for path in /session /topics "/topics/$topic" /admin/history; do
                bearer "$first" GET "$path"
                problem 401 expired
        done
        for route in extend ack; do
                bearer "$(provider_token app)" POST "$queue/$route" -d "$leases"
                [[ $code == 20? ]]
        done
        prints_nothing drmq-recv "$topic" -g workers --peek -e
}
