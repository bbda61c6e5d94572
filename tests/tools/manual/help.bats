#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The help of each verb of drmqctl, drmq-snapshot and drmq-bench. No daemon runs.

load ../../lib/drmq

setup() {
        export DRMQ_BROKERS=unix:$BATS_TEST_TMPDIR/none
        cd "$BATS_TEST_TMPDIR" || return
}

verbs_of() { # TOOL
        "$1" --help | sed -nE '/^Verbs:/,/^$/s/^  ([a-z-]+( [a-z-]+)?)( .*)?$/\1/p' | grep -vx help
}

# check_verbs TOOL MINIMUM — without a broker and without files an example fails, but not with a usage error.
check_verbs() {
        local tool=$1 verbs verb help example words status

        mapfile -t verbs < <(verbs_of "$tool")
        [ "${#verbs[@]}" -ge "$2" ]
        for verb in "${verbs[@]}"; do
                echo "$tool $verb"
                read -ra words <<<"$verb"
                help=$("$tool" "${words[@]}" --help)
                [ "$help" = "$("$tool" help "${words[@]}")" ]
                [[ $help == "Usage: $tool $verb [OPTION]..."* ]]
                [ "$(wc -L <<<"$help")" -le 80 ]

                example=${help#*$'\nExample:\n  '}
                example=${example%%$'\n'*}
                [[ "$example " == "$tool $verb "* ]]
                read -ra words <<<"$example"
                [[ $help != *'  --yes  '* ]] || words+=(--yes)
                status=0
                timeout 20 "${words[@]}" --timeout 1ms </dev/null || status=$?
                [[ $status == [145] ]]
        done
}

@test "drmqctl: every verb has its own help, with an example that is accepted" {
        check_verbs drmqctl 44
}

@test "drmq-snapshot: every verb has its own help, with an example that is accepted" {
        check_verbs drmq-snapshot 6
}

@test "drmq-bench: every verb has its own help, with an example that is accepted" {
        check_verbs drmq-bench 5
}

@test "the help of a verb has only its own options, as that verb uses them" {
        [ "$(drmqctl help groups reset | grep -oE '^ +--[^ ]+' | xargs)" = '--yes --to=WHERE --partition=N' ]
        [ "$(drmq-snapshot help restore | grep -oE '^ +--[^ ]+' | xargs)" = '--data-dir=DIR --accept-split --from-bucket=URL --progress' ]
        run_timeout drmqctl log salvage -h
        [[ $output == *'--to=DIR '* && $output != *leader* && $output != *'log dump'* ]]
}

@test "--help works anywhere on the command line, and runs nothing" {
        for words in '--help topics delete' 'topics -h delete' 'topics delete a --yes --help --unknown' \
                '-h --timeout 1s topics delete' 'help topics delete --help'; do
                # shellcheck disable=SC2086
                run_timeout drmqctl $words
                expect 0
                silent
                prints "$(drmqctl help topics delete)"
        done
}

@test "a family lists only its own verbs" {
        run_timeout drmqctl topics --help
        expect 0
        prints "$(drmqctl help topics)"
        [ "$(grep -oE '^  [a-z]+ [a-z]+' <<<"$output" | grep -v drmqctl | xargs)" = \
                'topics list topics create topics describe topics alter topics purge topics delete' ]
        # "shards" is both a verb and a family.
        run_timeout drmqctl shards --help
        [[ $output == 'Usage: drmqctl shards [OPTION]...'*'shards alter SHARD'* ]]
}

@test "help without a verb is the full help; an unknown verb is an error" {
        [ "$(drmqctl help)" = "$(drmqctl --help)" ]
        run_timeout drmqctl help dance
        expect 2
        says "Unknown verb 'dance'"
        run_timeout drmqctl help topics dance
        expect 2
        says 'use one of list, create'
}

@test "help that cannot be written is an error" {
        run_timeout sh -c 'drmqctl help status >/dev/full'
        expect 1
        says 'Cannot write to stdout: No space left'
}
