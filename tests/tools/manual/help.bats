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
        "$1" help all | sed -nE 's/^Usage: [^ ]+ ([a-z -]+) \[OPTION.*/\1/p'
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
                mapfile -t words < <(xargs printf '%s\n' <<<"$example")
                [[ $help != *'  --yes  '* ]] || words+=(--yes)
                status=0
                timeout 20 "${words[@]}" --timeout 1ms </dev/null || status=$?
                [[ $status == [145] || $verb/$status == "groups check/3" ]]
        done
}

@test "drmqctl: every verb has its own help, with an example that is accepted" {
        check_verbs drmqctl 89
}

@test "drmq-snapshot: every verb has its own help, with an example that is accepted" {
        check_verbs drmq-snapshot 6
}

@test "drmq-bench: every verb has its own help, with an example that is accepted" {
        check_verbs drmq-bench 5
}

@test "the overview of drmqctl names every noun in at most 50 lines" {
        drmqctl --help >overview
        [ "$(wc -l <overview)" -le 50 ]
        diff <(verbs_of drmqctl | cut -d ' ' -f 1 | sort -u) \
                <(grep -oE '^  [a-z][a-z-]*(, [a-z-]+)*' overview | grep -oE '[a-z-]+' | sort)
}

@test "an option may be abbreviated, and may come before the verb that defines it" {
        run_timeout drmqctl --rat 100/15min groups --timeout 1ms -- alter g
        expect 5
        run_timeout drmqctl --rat 100/15min dlq redrive g t
        expect 2
        says 'is not a rate'
        run_timeout drmqctl topics create t --partitions
        says 'Option --partitions needs N'
        run_timeout drmqctl -n 1 topics list
        says "'topics list' does not accept --count"
        run_timeout drmqctl --auto transfer-leader 1 --to 2
        says '--to and --auto cannot be used together'
}

@test "the help of a verb has only its own options, as that verb uses them" {
        [ "$(drmqctl help groups reset | grep -oE '^ +--[^ ]+' | xargs)" = '--to=WHERE --partition=N --yes' ]
        [ "$(drmq-snapshot help restore | grep -oE '^ +--[^ ]+' | xargs)" = '--data-dir=DIR --from-bucket=URL --bucket=URL --accept-split --progress' ]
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

@test "help without a verb is the overview; an unknown verb is an error" {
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
