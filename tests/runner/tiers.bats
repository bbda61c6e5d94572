#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Which files run: tests/tiers, .ci/run and the lint, with mock tests.

load ../lib/drmq
load mocks

top=$BATS_TEST_DIRNAME/../..

tiers() { mkdir -p tests && printf '%s\n' "$@" >tests/tiers; }

@test "a run leaves out the later tiers, and fails if a file of its own has not run" {
        tiers '# a comment' 'check a.sh' 'check tests/unit/io/test-a.c' 'ci tests/fuzz/fuzz-a.c' 'ci b.bats' 'release c.sh'
        programs=(build/sanitize-thread/tests/streams/test-a build/tests/fuzz/replay-a)
        for file in a.sh b.bats c.sh unlisted.sh "${programs[@]}"; do passes "$file"; done
        run -0 "$runner" --up-to ci --require ci a.sh b.bats c.sh unlisted.sh "${programs[@]}"
        [[ $output != *c.sh* && ${lines[-1]} == '5 passed, 0 failed' ]]
        run -1 "$runner" --require release --summary
        [ "$output" = $'FAILED: c.sh: has not run\n5 passed, 1 failed' ]

        # An earlier result does not count.
        run -1 "$runner" --require check a.sh
        [[ $output == *'FAILED: tests/unit/io/test-a.c: has not run'* ]]
        rm tests/tiers
        run -1 "$runner" --require check a.sh
}

@test "make check runs exactly the files of its tier" {
        run -0 env -u MAKEFLAGS -u TESTS make -C "$top" --dry-run --old-file={deps-check,parallel-quick-tests,quick-tests} check V=1
        command=$(grep run.py <<<"$output")
        [[ $command == *' --require check '* ]]
        diff <(grep -oP ' \K(build/\S*)?tests/(?!runner/run)\S+' <<<"$command" | sed 's|^build/.*\btests/|tests/|; s/replay-/fuzz-/' | sort) \
                <(awk '$1 == "check" { sub(/\.c$/, "", $2); print $2 }' "$top/tests/tiers" | sort)
}

@test "the lint rejects a file without a tier, a row without a file, and a malformed row" {
        install -D -t tests/lint "$top"/tests/lint/{check-tiers.sh,tap.bash}
        install -D -t tests/runner "$top/tests/runner/tiers.py"
        mock make/suites.mk '$(call run_tests,tests/model/model.py)'
        git init -q
        good=('ci tests/lint/check-tiers.sh' 'ci tests/model/model.py')
        tiers "${good[@]}"
        bash tests/lint/check-tiers.sh
        for file in tests/new/a.bats tests/unit/io/test-a.c tests/fuzz/fuzz-a.c tests/lint/check-a.sh; do
                mock "$file" :
                run -1 bash tests/lint/check-tiers.sh
                [[ $output == *"# $file"$'\n''not ok 2'* ]]
                rm "$file"
        done
        for row in 'ci tests/gone.bats' 'release tests/model/model.py' 'nightly tests/model/model.py'; do
                tiers "${good[@]}" "$row"
                run -1 bash tests/lint/check-tiers.sh
        done
        tiers "${good[0]}"
        run -1 bash tests/lint/check-tiers.sh
}

@test "clang-tidy checks the files that have changed since the last release, and all for a release" {
        install -D -t tests/lint "$top"/tests/lint/{check-tidy.sh,tap.bash}
        install -D -t tests/runner "$top"/tests/runner/latest-release.sh
        mock bin/clang-tidy-22 'echo "$2" >>checked'
        echo exempt.c >tests/lint/tidy-exempt.txt
        touch old.c changed.h exempt.c
        git init -q
        commit
        echo "RELEASES := $(git rev-parse HEAD)" >Makefile
        checked() { : >checked && LINT_CFLAGS=-O2 bash tests/lint/check-tidy.sh >&2 && sort checked | xargs; }
        unset DRMQ_LONG DRMQ_DEEP

        prints_nothing checked
        echo x | tee changed.h exempt.c
        commit
        touch new.c
        [ "$(checked)" = 'changed.h new.c' ]
        [ "$(DRMQ_LONG=1 checked)" = 'changed.h new.c old.c' ]
        echo 'RELEASES := 6d3b66d0' >Makefile
        [ "$(checked)" = 'changed.h new.c old.c' ]
        echo 'RELEASES :=' >Makefile
        run -1 env LINT_CFLAGS=-O2 bash tests/lint/check-tidy.sh
        [[ $output == *'RELEASES in the Makefile is empty'* ]]
}

@test "an empty list of releases stops CI and the suites that need a release" {
        install -D "$top/.ci/run" .ci/run
        mkdir tests
        ln -s "$BATS_TEST_DIRNAME" tests/runner
        for file in make/deps.sh debian/rules; do mock "$file" :; done
        echo 'RELEASES :=' >Makefile
        run -1 .ci/run
        [[ $output == *'RELEASES in the Makefile is empty'* ]]

        for goal in release deps-bystanders; do
                run -2 env -u MAKEFLAGS make -n -f "$top/make/suites.mk" -o{deps-check,deps-more,deps-clients} "$goal" RELEASES=
                [[ $output == *'RELEASES is empty'* ]]
        done
}

@test "CI runs its tier, continues after failures, and ends with the times, the failures and the totals" {
        install -D "$top/.ci/run" .ci/run
        cp "$top/Makefile" .
        for file in make/deps.sh tests/lib/promtool.sh tests/sqs/install.sh debian/rules build/bin/drmq-sim; do mock "$file" :; done
        mock bin/nice 'exec "${@:3}"'
        ln -s "$BATS_TEST_DIRNAME" tests/runner
        mock bin/make 'for word; do [[ $word != TEST_FLAGS=* ]] || export "$word"; done
                [ ! -e "./$1.sh" ] || exec tests/runner/run.py $TEST_FLAGS "$1.sh"
                [ ! -e "./$1.broken" ]'
        for suite in check check-{crash,cluster,bystanders,matrix,package}; do passes $suite.sh; done
        passes check.sh 'perl -e "1 until (times)[0] + (times)[1] > 3"'
        rows=('check check.sh' 'ci check-'{crash,bystanders,matrix,package}.sh 'release check-cluster.sh')
        tiers "${rows[@]}"
        run -0 .ci/run
        [ "${lines[-1]}" = '5 passed, 0 failed' ]
        grep -E '^ +[1-9][0-9]* s of CPU time in +[0-9]+ s: make check$' <<<"$output"
        grep -E '^ +[1-9][0-9]* s of CPU time in +1 files of check.sh$' <<<"$output"

        passes check.sh
        tiers "${rows[@]}" 'ci tests/forgotten.bats'
        run -1 .ci/run
        [ "${lines[-2]}, ${lines[-1]}" = 'FAILED: tests/forgotten.bats: has not run, 5 passed, 1 failed' ]

        tiers "${rows[@]}"
        touch lint.broken
        run -1 .ci/run
        [ "${lines[-1]}" = '5 passed, 1 failed' ]

        flaky check.sh
        flaky check-crash.sh
        run -1 .ci/run
        [[ $output == *Summary*'FAILED: check.sh: race'*'FAILED: check-crash.sh: race'*'FAILED step: '*'make lint'* ]]
        [ "${lines[-1]}" = '3 passed, 2 failed' ]
}
