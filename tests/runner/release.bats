#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Stored passes, the release check and the soak, with mock tests.

load ../lib/drmq
load mocks

# Enters a new repository. The mock tests log to $runs, which is outside it.
enter_tree() {
        unshare --mount true || skip "recording reads needs root"
        export runs=$PWD/runs
        mkdir -p tree/{build/{ccache,fuzz/found},docs,make,tests/{runner,soak}}
        cd tree
        cp "$BATS_TEST_DIRNAME"/*.{py,sh,bash} tests/runner
        echo build >.gitignore
        git init -q
        commit
}

logged() { passes "tests/$1.sh" "echo $1 >>\$runs; $2"; }

# only_runs TEST...: exactly these tests run, and all count as passed.
only_runs() {
        : >"$runs"
        run -0 tests/runner/run.py --passes build/passes tests/*.sh
        echo "$output"
        [ "$(sort "$runs" | xargs)" = "$*" ]
        [ "${lines[-1]}" = "$(compgen -G 'tests/*.sh' | wc -l) passed, 0 failed" ]
}

@test "a test runs again if, and only if, something that it read has changed" {
        enter_tree
        mkdir data module elsewhere
        echo one | tee docs/{guide,other}.md data/{a,b} elsewhere/file
        ln -s a data/link
        cp /bin/true build/program
        echo 'x = 1' >module/library.py
        python3 -m compileall -q module
        logged guide 'cat docs/guide.md; [ ! -e docs/optional ] || cat docs/optional'
        logged program '(env -i setsid --wait build/program)'
        logged list 'ls data; cat data/link'
        logged python 'cd module && python3 -c "import library"'
        logged container 'unshare -m sh -c "mount --bind . /mnt && setpriv --reuid 65534 cat /mnt/elsewhere/file"'
        logged history 'git log'
        commit
        only_runs container guide history list program python
        only_runs

        touch docs/guide.md build/program
        only_runs
        commit
        only_runs history
        rm tests/history.sh
        only_runs container guide list program python

        echo two >docs/other.md
        only_runs
        cp -p docs/guide.md ../before
        echo two >docs/guide.md
        touch -r ../before docs/guide.md
        only_runs guide
        [[ $output == *'tests/guide.sh runs again, because docs/guide.md has changed.'* ]]
        touch docs/optional data/c
        only_runs guide list
        rm docs/optional
        echo >>build/program
        only_runs guide program
        chmod 700 build/program
        echo 'x = 22' >module/library.py
        echo two >elsewhere/file
        echo '# a comment' >>tests/list.sh
        only_runs container list program python

        truncate -s 20 build/passes/guide*
        only_runs guide
        ln -sf b data/link
        only_runs container guide list program python
        echo >>tests/runner/verdict.py
        only_runs container guide list program python
        SSH_TTY=another only_runs
        ROUNDS=1 only_runs container guide list program python
}

@test "a Python module counts as read if its compiled form is in another directory" {
        enter_tree
        echo 'x = 1' >library.py
        PYTHONPYCACHEPREFIX=$PWD/build/cache python3 -m compileall -q library.py
        logged python 'PYTHONPYCACHEPREFIX=$PWD/build/cache python3 -c "import library"'
        only_runs python
        only_runs
        echo 'x = 22' >library.py
        only_runs python
}

@test "a pass is not stored if an input changes while the test runs, and a test's writes are discarded" {
        enter_tree
        echo one >docs/guide.md
        logged edited "cat docs/guide.md; ! mkdir ../edited || echo two >/proc/$BASHPID/cwd/docs/guide.md"
        logged writer 'echo x >build/litter; rm .gitignore; touch build/fuzz/found/crash'
        only_runs edited writer
        [[ $output == *'docs/guide.md changed while it ran'* ]]
        [[ ! -e build/litter && -e .gitignore && -e build/fuzz/found/crash ]]
        only_runs edited
        only_runs
}

# Gives the tree a make that queues one mock test for each goal.
mock_make() {
        local file

        for file in make/deps.sh tests/lib/promtool.sh debian/rules; do mock "$file" :; done
        mock ../bin/nice 'exec "${@:3}"'
        mock ../bin/make 'shift; echo "make $* ${TESTS-}${STEPS-}" >>$runs; flags=${!#}; test=build/$1.bats
                [ ! -e "build/$1.broken" ] || exit 2
                [ ! -e "build/$1.edits" ] || touch edited
                [ -e "$test" ] || echo "echo 1..1; echo ran $1 >>$runs; [ ! -e ../$1.fails ] || printf \"not \"; echo ok 1 race" >"$test"
                echo "[\"$test\", {}]" >>"${flags##*=}"'
        commit
}

release() { : >"$runs" && TESTS=a STEPS=a TEST_FLAGS=--repeat tests/runner/release.sh "$@"; }

@test "the release check builds first, keeps passes across commits, and records the pass that release-files requires" {
        enter_tree
        cp "$BATS_TEST_DIRNAME"/../../make/release{.mk,-allowed.sh} make
        # The target stops where it would begin to build.
        real_make=$(command -v make)
        release_files() { "$real_make" -s -f make/release.mk release-files MAKE='echo building; exit 9;' "$@"; }
        echo 'release build/check-interop.bats' >tests/tiers
        mock_make

        run -2 release no-such-step
        touch build/check-runner.broken
        run -1 release
        [[ $output == *'The build has failed'* ]]
        run ! grep ^ran "$runs"
        rm build/check-runner.broken

        passes build/fuzz.bats '[ "$DRMQ_TIME_FACTOR" = 3 ]'
        DRMQ_TIME_FACTOR=3 run -0 release fuzz
        rm build/fuzz.bats
        run -0 release fuzz
        [[ $output == *'No pass is recorded, because only some steps'* ]]
        touch ../check-{crash,seeds}.fails
        run -1 release
        [[ $output == *'FAILED: sanitized-simulator: build/check-seeds.bats: race'*'FAILED: suites: build/check-crash.bats: race'* ]]
        [[ ${lines[-1]} == *' passed, 2 failed' ]]
        run ! grep -E '^ran fuzz| a+$' "$runs"
        run ! release_files
        [[ $output == *'has not passed make check-release'*UNCHECKED=yes* && $output != *building* ]]
        run ! release_files UNCHECKED=no
        [[ $output != *building* ]]
        run ! release_files UNCHECKED=yes
        [[ $output == Warning*building* ]]
        # Every suite that CI runs is a step.
        for suite in sim tools runner $(sed -n 's/^for suite in \(.*\); do/\1/p' "$BATS_TEST_DIRNAME/../../.ci/run") \
                $(sed -n 's/^ *enqueue [a-z]* check-\([a-z]*\).*/\1/p' "$BATS_TEST_DIRNAME/../../.ci/run"); do
                grep -qx "ran check-$suite" "$runs"
        done

        rm ../*.fails
        commit
        passed=build/check-release/$(git rev-parse HEAD)/passed
        run -0 release
        [ "$(sed -n 's/^ran //p' "$runs" | sort | xargs)" = 'check-crash check-seeds' ]
        [[ ${lines[-1]} == "$(<"$passed")" && ${lines[-1]} == [1-9]?' passed, 0 failed' ]]
        grep -P '^suites\t\d+\t\d+\t1\t1\d$' "${passed%/*}/times"
        run ! release_files
        [[ $output == *'has passed'*' passed, 0 failed'*building* ]]

        rm "$passed"
        touch build/fuzz.edits
        run -1 release
        [[ $output == *'FAILED step: all, because the tree has changed'* ]]
        run -0 release
        [[ $output == *'No pass is recorded, because the tree has uncommitted changes'* && ! -e $passed ]]
        run ! release_files
        [[ $output == *'uncommitted changes'* && $output != *building* ]]

        echo 'release tests/forgotten.bats' >>tests/tiers
        commit
        run -1 release
        [[ $output == *'No pass is recorded'*'FAILED: tests/forgotten.bats: has not run'* ]]

        passes build/fuzz.bats "if mkdir ../was-late; then $late; exit 1; fi"
        run -1 release fuzz
}

@test "each soak has new seeds, takes a fixed time, and keeps the findings of earlier ones" {
        enter_tree
        cp "$BATS_TEST_DIRNAME/../soak/soak.sh" tests/soak
        mock_make
        unset SOAK SOAK_FIRST

        touch ../check-new-seeds.fails
        run -1 tests/soak/soak.sh
        grep '^make lint DRMQ_DEEP=1' "$runs"
        rm ../*.fails
        run -0 tests/soak/soak.sh seeds
        mapfile -t seeds < <(grep -oP '^make check-new-seeds FIRST_SEED=\K\d+' "$runs")
        [ "${seeds[1]}" -gt "${seeds[0]}" ]
        # The searches share the default of two hours, unless only one of them runs.
        grep "^make check-model MODEL=1800s:${seeds[0]} " "$runs"
        [ "$(grep -oP '^make check-new-seeds .*SOAK_SECONDS=\K\d+' "$runs" | xargs)" = '1800 7200' ]
        [[ $output == *"make soak STEPS=seeds SOAK_FIRST=${seeds[0]}"* ]]
        grep 'not ok 1 race' "$(cut -d , -f 1 build/soak/findings)"
        SOAK=soon run -2 tests/soak/soak.sh
        SOAK_FIRST=x run -2 tests/soak/soak.sh
}
