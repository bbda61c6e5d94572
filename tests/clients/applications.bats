#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Both libraries do what docs/jobs/applications.md says. workers/test_applications.py has the cases.

load clients

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        ln -s "$built/node/node_modules/.bin/tsx" "$app/node_modules/.bin/"
        cp "$BATS_TEST_DIRNAME/workers/test_applications.py" "$root/docs/jobs/applications.md" "$app"
}

cases() {
        cd "$app"
        PATH=$app/site/bin:$built/venv/bin:$PATH run_pytest test_applications.py --basetemp "$BATS_TEST_TMPDIR/cases" -k "$1"
}

@test "workers declare the schedules of the code, and a command prunes them" { cases schedules; }
@test "a new queue keeps its jobs for the workers that its sender guesses" { cases guesses; }
@test "hooks surround jobs and processes, in any declared queue" { cases hooks; }
@test "code reads counts and failed jobs, and pings" { cases counts; }
@test "the guide's app is reloaded by watchfiles and tsx" { cases reload; }
@test "drmq-tasks rejects a file name in place of a module" { cases file_name; }
