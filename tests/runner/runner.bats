#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The test runner, with mock tests.

load ../lib/drmq
load mocks

tools=$(dirname "$(command -v drmqd)")

# real_bats ARGUMENT...: calls the runner without the variables and the PATH of the bats that runs this file.
real_bats() { env -i PATH=/usr/bin:/bin TMPDIR="$PWD" "$(python3 -c 'import sys; print(sys.executable)')" -B "$runner" "$@" 3>&-; }

# suite FILE CASE...: writes a file for the real bats, whose cases run only the first time.
suite() {
        local n=0 body

        {
                printf 'load %q\n' "$lib/drmq" "$lib/cluster"
                for body in "${@:2}"; do
                        printf '%s\n' "@test case$((++n)) {" "mkdir $1.$n 2>/dev/null || return 0" "$body" '}'
                done
        } >"$1"
}

@test "a test has default signal handling, an open stdin and the caller's locale" {
        passes a.sh 'bash -c "kill -HUP \$\$" || hup=$?; [ $hup = 129 ]; grep "^SigBlk:.0*$" /proc/self/status
                grep -E "^SigIgn:.*[08]0{7}$" /proc/self/status; [ /dev/stdin -ef /dev/null ]; [ "$A,${LC_CTYPE-}" = "b c," ]'
        run -0 bash -c '"$@" <&-' - env -u LANG -u LC_ALL -u LC_CTYPE --ignore-signal --block-signal=USR1 "$runner" 'A=b c' a.sh
        [ "${lines[-1]}" = '1 passed, 0 failed' ]
}

@test "a file fails on a failed case, a wrong plan, no cases, an exit status, a signal and a forbidden skip" {
        mock 1.sh 'echo 1..1; echo not ok 1'
        mock 2.sh 'echo 1..2; echo ok 1'
        mock 3.sh 'echo ok 1'
        mock 4.sh 'echo 1..0'
        mock 5.sh 'echo 1..1; echo ok 1; exit 1'
        mock 6.sh 'echo 1..1; echo ok 1; kill -KILL $$'
        mock 7.sh 'echo 1..2; echo "ok 1 # skip no disk"; echo "ok 2 # SKIP no root"'
        run -1 "$runner" DRMQ_MAY_SKIP=root ./?.sh ./missing
        [ "${lines[-2]}, ${lines[-1]}" = '1 skipped, 4 passed, 8 failed' ]
        run -0 "$runner" 7.sh
        run -2 "$runner" A=b
}

@test "a file that hangs fails at its time limit, and is not repeated" {
        mock a.bats "echo 1..2; $late; trap '' TERM; tail -f /dev/null"
        run -1 "$runner" --repeat DRMQ_FILE_TIMEOUT=1 a.bats
        [[ $output == *'Still running: '*'FAILED: a.bats: '*'exceeded its time limit'* ]]
        [[ $output != *Repeating* ]]
}

@test "a file that lingers after a failed last case is stopped before its time limit, and may be repeated" {
        flaky a.bats 'tail -f /dev/null'
        run -0 "$runner" --repeat DRMQ_FILE_TIMEOUT=60 a.bats
        [[ $output == *'Still running: tail'*'Repeated after a failure: a.bats: race'$'\n'* ]]
}

@test "no daemon outlives its test, even if the runner is interrupted" {
        passes a.sh '(setsid tail -f /dev/null & echo $! >a.pid)'
        "$runner" a.sh
        [ ! -e "/proc/$(<a.pid)" ]

        passes b.sh 'tail -f /dev/null & echo $! >b.pid; wait'
        "$runner" b.sh 3>&- &
        wait_until test -s b.pid
        kill $!
        wait $! || code=$?
        [ "$code" = 1 ]
        [ ! -e "/proc/$(<b.pid)" ]
}

@test "the times include orphans, and the longest file starts first in the next run" {
        passes short.sh
        passes long.sh '(perl -e "1 until (times)[0] + (times)[1] > 0.3" &) | cat'
        "$runner" short.sh long.sh
        awk '$1 == "long.sh" && $2 >= 0.3 && $3 >= 0.3' build/test-results.tsv | grep .
        sed -i 's/^long.sh\t/&100/' build/test-results.tsv
        run -0 "$runner" --jobs 1 short.sh long.sh
        [[ $output == *long.sh*short.sh* ]]
}

@test "a bats file is repeated once, visibly, and only on request" {
        flaky a.bats
        run -1 "$runner" a.bats
        flaky b.bats
        run -0 "$runner" --repeat b.bats
        [ "${lines[-2]}" = 'Repeated after a failure: b.bats: race' ]
        mock c.bats "echo 1..1; $late; echo >>runs"
        run -1 "$runner" --repeat c.bats
        [ "$(wc -l <runs)" = 2 ]
}

@test "a file is repeated if each failed case ended with a missed deadline" {
        suite a.bats 'wait_within 0 false' 'timeout 0.01 tail -f a.bats' 'run -0 timeout 0.01 tail -f a.bats' \
                'run timeout 0.01 tail -f a.bats; expect 0' 'cluster_setup; cluster_show() { :; }; x=$(cluster_until 0 false)' \
                'cluster_setup; cluster_show() { :; }; cluster_node_start() { :; }; cluster_wait_healthy() { missed_deadline it; }; cluster_start 1' \
                "PYTHONPATH=$lib python3 -Bc 'import waiting; waiting.until(lambda: False, 0)'" \
                "echo see it | DRMQ_TIME_FACTOR=0 $lib/terminal.pl cat" "perl -e 'kill ALRM => \$\$; <>'"
        run -0 real_bats --repeat a.bats
        [[ ${lines[-2]} == "Repeated after a failure: a.bats: $(seq -s '; ' -f case%g 9)" ]]
}

@test "a diff, a count or an assertion is not repeated, whatever waits have failed beside it" {
        suite 1.bats 'diff <(seq 3) <(seq 2)'
        suite 2.bats 'wait_within 0 false' '[ "$(seq 2 | wc -l)" = 3 ]'
        suite 3.bats "PYTHONPATH=$lib python3 -Bc 'import waiting; assert 2 == 3' 2>/dev/null"
        suite 4.bats 'wait_within 0 false || true; run ! wait_within 0 false; false'
        suite 5.bats 'set +e; wait_within 0 false; set -e; false'
        suite 6.bats $'run -0 missed_deadline it || true\nfalse'
        suite 7.bats "echo '  \`wait_until false'\\'' failed with status 124'; false"
        run -1 real_bats --repeat ./?.bats
        [[ $output != *Repeating* && ${lines[-1]} == '0 passed, 8 failed' ]]
}

@test "unit tests, the simulator, sanitizers, crashes and lost data are never repeated" {
        files=(./test-unit ./replay-frame lint.sh tests/sim/sim.bats)
        for file in "${files[@]}"; do flaky "$file"; done
        for text in 'Not what was acknowledged' 'a b differ: byte 1, line 1' 'drmqd: a.c:1: f: Assertion x failed.' \
                'ERROR: AddressSanitizer' 'failed with status 139' 'AssertionError: a worker has lost 7'; do
                files+=("${#files[@]}.bats")
                flaky "${files[-1]}" "echo '# $text'"
        done
        run -1 "$runner" --repeat "${files[@]}"
        [ "${lines[-1]}" = '0 passed, 10 failed' ]
        flaky a.bats
        run -1 "$runner" --repeat DRMQ_BUILD=build/sanitize-address a.bats
}

@test "without the trace of every command, a failure still names its file and line" {
        printf '%s\n' "load $lib/drmq" 'helper() {' '[[ a == b ]]' ': ; }' \
                '@test nested {' helper ': ; }' '@test list {' : 'false && :' '}' '@test exit {' 'exit 3' '}' >a.bats
        run -1 real_bats a.bats
        [[ $output == *'helper'*'a.bats, line 3,'*'a.bats, line 6)'*'a.bats, line 10)'*'a.bats, line 13)'*'status 3'* ]]
}

@test "a failed case, a failed set-up and a file that hangs print the ends of their daemons' logs" {
        printf '%s\n' "load $lib/drmq" 'setup_file() { start_drmqd; }' 'teardown_file() { stop_drmqd; }' \
                'teardown() { rm -rf "$BATS_TEST_TMPDIR"/*; }' '@test good { seq 7000 7001 >"$BATS_TEST_TMPDIR/log"; }' \
                '@test bad { drmqctl topics create shown; seq 1000 >"$BATS_TEST_TMPDIR/worker.log"; false; }' >case.bats
        printf '%s\n' "load $lib/drmq" 'setup_file() { echo early >"$BATS_FILE_TMPDIR/log"; false; }' '@test none { :; }' >setup.bats
        run -1 real_bats PATH="$tools:/usr/bin:/bin" case.bats setup.bats
        [[ $output == *'Topic shown was created'* && $output == *$'# 999\n'* && $output == *'# early'* ]]
        [[ $output != *$'# 900\n'* && $output != *7001* ]]

        mock hangs.sh '(echo last words >&2; exec tail -f /dev/null) 2>daemon.err'
        run -1 "$runner" DRMQ_FILE_TIMEOUT=2 hangs.sh
        [[ $output == *'Still running: '*'last words'* ]]
}

@test "one factor scales the waits, timeout and the limit of a file, but not a short timeout" {
        limit() { DRMQ_TIME_FACTOR=7 "$lib/scaled/timeout" "$@" sh -c 'tr "\0" " " </proc/$PPID/cmdline' | sed 's/ sh -c.*//'; }
        [ "$(limit -k 5 --foreground 30)" = '/usr/bin/timeout -k 5 --foreground 210' ]
        [ "$(limit 9)$(limit 20.5)" = '/usr/bin/timeout 9/usr/bin/timeout 20.5' ]

        printf '%s\n' "load $lib/drmq" '@test a {' 'f() { :; }; export -f f; timeout 10 bash -c f' \
                '[[ $(type -P timeout) == */scaled/* ]]' '}' >a.bats
        real_bats DRMQ_TIME_FACTOR=2 a.bats

        # Each try takes a minute on the shell's clock.
        tries() { SECONDS=$((SECONDS + 60)) && echo try && false; }
        time_factor=1 run -124 wait_until tries
        [ "$(grep -cx try <<<"$output")" = 1 ]
        time_factor=4 run -124 wait_until tries
        [ "$(grep -cx try <<<"$output")" = 4 ]
        DRMQ_TIME_FACTOR=4 PYTHONPATH=$lib run -124 python3 -Bc 'import waiting; waiting.until(lambda: False, 0.01)'
        [[ $output == *'After 0.04 s'* ]]

        passes slow.sh ". $lib/waiting.bash; let_time_pass 1.5 'longer than the limit'; [ \$time_factor = 100 ]"
        "$runner" DRMQ_FILE_TIMEOUT=1 DRMQ_TIME_FACTOR=100 slow.sh
        run -1 "$runner" DRMQ_TIME_FACTOR=1.5 slow.sh
        [[ $output == 'DRMQ_TIME_FACTOR must be a whole number'* ]]
}

@test "a filter that gojq cannot compile fails its file, unless the file uses the real jq" {
        same='diff <(jq -n "{} | keys_unsorted") <(jq -n "{} | keys_unsorted")'
        suite fast.bats "$same"
        suite real.bats "use_real_jq; $same; [[ \$(jq --version) == jq-* ]]"
        run -1 real_bats fast.bats real.bats
        [[ $output == *'FAILED: fast.bats: gojq cannot run'* && ${lines[-1]} == '2 passed, 1 failed' ]]
}

@test "each file has a network of its own, unless it is online" {
        unshare -rn true || skip 'there are no namespaces'
        for name in a b online; do
                passes $name.sh "readlink /proc/self/ns/net >$name.net; touch $name.began; id -u >$name.user
                        echo \${NODE_EXTRA_CA_CERTS-none} >$name.trust
                        perl -MIO::Socket::INET -e '\$s = IO::Socket::INET->new(Listen => 1, LocalAddr => q(127.0.0.1)) or die;
                                IO::Socket::INET->new(q(127.0.0.1:) . \$s->sockport) or die'
                        timeout 60 sh -c 'until [ -e a.began -a -e b.began ]; do sleep 0.02; done'"
        done
        mkdir tests
        echo 'ci online.sh online' >tests/tiers
        NODE_EXTRA_CA_CERTS=proxy.pem "$runner" --jobs 3 a.sh b.sh online.sh
        [ "$(<a.trust) $(<online.trust)" = 'none proxy.pem' ]
        [ "$(<online.net)" = "$(readlink /proc/self/ns/net)" ]
        [ "$(sort -u ./*.net | wc -l)" = 3 ]
        [ "$(<a.user)" = "$(id -u)" ]
}

@test "without network namespaces, the files run too, and get different ports" {
        unshare -r true || skip 'there are no namespaces'
        for n in 1 2 3 4; do passes $n.sh "$lib/free-ports.pl 1000 >$n.ports"; done
        run -0 unshare -r sh -c 'echo 0 >/proc/sys/user/max_net_namespaces && exec "$@"' - "$runner" --jobs 4 ./?.sh
        [[ ${lines[0]} == *'cannot create network namespaces'* ]]
        [ "$(sort -u ./?.ports | awk '$1 < 32768' | wc -l)" = 4000 ]
}

@test "a daemon's crash fails the file, even if the test does not notice it" {
        ulimit -c 0
        cc -D_GNU_SOURCE -o daemon "$BATS_TEST_DIRNAME/crash-log.c" -x c - <<'END'
#include <assert.h>
int main(int argc, char **argv) { assert(argc == 1); return *argv[argc]; }
END
        passes a.bats '(./daemon || true) 2>/dev/null'
        flaky b.bats '(./daemon assert || true) 2>/dev/null'
        run -1 "$runner" --repeat a.bats b.bats
        [[ $output == *'FAILED: a.bats: daemon crashed with SIGSEGV'* ]]
        [[ $output == *'FAILED: b.bats: race; daemon crashed with SIGABRT'* ]]
}

@test "a sanitizer's report from the background fails the file, and is printed" {
        cc -D_GNU_SOURCE -fsanitize=address,undefined -fno-sanitize-recover=all -o daemon "$BATS_TEST_DIRNAME/crash-log.c" -x c - <<'END'
#include <stdlib.h>
int main(int argc, char **argv) {
        char *p = malloc(1);
        if (argc == 2) p[1] = 0;
        if (argc == 3) argc <<= 31;
        if (argc != 4) free(p);
        p = NULL;
        return 0;
}
END
        for n in 0 1 2 3; do passes $n.bats "(ASAN_OPTIONS= ./daemon $(seq -s ' ' $n) || true) 2>/dev/null"; done
        run -1 "$runner" --jobs 1 ./?.bats
        [[ $output == *'ok   ./0.bats'*'#0 '*'FAILED: ./1.bats: '*heap-buffer-overflow*'2.bats: '*'shift of 3'*'3.bats: '*leaked* ]]
}
