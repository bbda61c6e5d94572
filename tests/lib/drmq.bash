# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers of the tool suites. A suite starts one daemon in setup_file() and stops it in teardown_file(); each test has a
# topic of its own. Nothing is shared between suites: data, socket and port are the daemon's own, so they may run beside
# each other.
#
#     load lib/drmq
#     topic=t$BATS_TEST_NUMBER
#
#     setup_file() { start_drmqd; }
#     teardown_file() { stop_drmqd; }

bats_require_minimum_version 1.5.0
# shellcheck source=tests/lib/suite.bash
. "${BASH_SOURCE[0]%/*}/suite.bash"

# Where a daemon of this suite has its files: $1 tells several apart.
drmqd_dir() {
        echo "$BATS_FILE_TMPDIR/${1:-d}"
}

# start_drmqd_as NAME [OPTION]... — starts a daemon and waits until it serves. Its pid, log and addresses are files in its
# folder.
start_drmqd_as() {
        local name=$1 dir deadline=$((SECONDS + 20 * time_factor))
        shift
        dir=$(drmqd_dir "$name")

        mkdir -p "$dir"
        [ -p "$BATS_FILE_TMPDIR/pause" ] || mkfifo "$BATS_FILE_TMPDIR/pause"
        # Only a descriptor that bats does not wait for stays open.
        XDG_RUNTIME_DIR=$dir drmqd --node "test-${BATS_FILE_TMPDIR//\//-}-$name" --data-dir "$dir/data" --port 0 \
                --listen "unix:$dir/socket" "$@" >"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown

        until drmqctl -b "unix:$dir/socket" leader >/dev/null 2>&1; do
                if ! kill -0 "$(cat "$dir/pid")" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
                        echo "The daemon does not come up:" >&2
                        cat "$dir/log" >&2
                        kill -0 "$(cat "$dir/pid")" 2>/dev/null || return 1
                        missed_deadline "the start of $name" || return
                fi
                pause
        done
        sed -n 's/.*Listening on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$dir/log" | tail -n 1 >"$dir/address"
}

# preload NAME: builds that library of tests/preload, and prints its path.
preload() {
        cc -shared -fPIC -D_GNU_SOURCE -o "$1.so" "$(dirname "${BASH_SOURCE[0]}")/../preload/$1.c" && echo "$PWD/$1.so"
}

# as_of DIRECTORY COMMAND...: runs COMMAND with the wall clock set to just after the last write in DIRECTORY, so that
# nothing in an old fixture has expired.
as_of() {
        local written library=$BATS_FILE_TMPDIR/earlier-clock.so

        [ -e "$library" ] || (cd "$BATS_FILE_TMPDIR" && preload earlier-clock >/dev/null) || return
        written=$(find "$1" -type f -printf '%Ts\n' | sort -n | tail -n 1)
        EARLIER_SECONDS=$((EPOCHSECONDS - written - 2)) LD_PRELOAD=$library \
                ASAN_OPTIONS=${ASAN_OPTIONS:-}:verify_asan_link_order=0 "${@:2}"
}

# with_libdrmq COMMAND...: runs a program that loads libdrmq.so. If that has AddressSanitizer, its runtime must come first.
with_libdrmq() {
        LD_PRELOAD=$(ldd "$DRMQ_BUILD/lib/libdrmq.so" | awk '/libasan/ { print $3 }') ASAN_OPTIONS=detect_leaks=0 "$@"
}

# The suite's daemon, which the tools find by $DRMQ_BROKERS.
start_drmqd() {
        start_drmqd_as d "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/d/socket
}

# stop_drmqd [NAME [SIGNAL]] — and waits until it has gone.
stop_drmqd() {
        local pid

        pid=$(cat "$(drmqd_dir "${1:-d}")/pid")
        kill "-${2:-TERM}" "$pid" 2>/dev/null || return 0
        timeout 30 tail -s 0.02 --pid="$pid" -f /dev/null
}

# bats skips tests, and no suites: what setup_file() misses here it says, and setup() skips each test for it.
lacks() { # REASON
        echo "$1" >"$BATS_FILE_TMPDIR/lacks"
}
skip_where_it_lacks() {
        [ ! -e "$BATS_FILE_TMPDIR/lacks" ] || skip "$(cat "$BATS_FILE_TMPDIR/lacks")"
}

# wait_until COMMAND...: repeats the command until it succeeds, for a minute at most.
wait_until() { wait_within 60 "$@"; }

# wait_within SECONDS COMMAND...: for a state that must come sooner than a timer of the product would bring it, or that
# takes longer than a minute even on an idle machine.
wait_within() {
        local deadline=$((SECONDS + $1 * time_factor)) n_tries=0
        shift

        until "$@"; do
                [ "$SECONDS" -lt "$deadline" ] || missed_deadline "$*" || return
                pause $((n_tries++))
        done
}

has_lines() { # FILE N
        [ -e "$1" ] && [ "$(wc -l <"$1")" -ge "$2" ]
}

# run_timeout COMMAND... — as `run --separate-stderr`, and no tool hangs a suite.
run_timeout() {
        local deadline=$((SECONDS + 30 * time_factor))

        run --separate-stderr timeout --kill-after=5 30 "$@"
        # shellcheck disable=SC2154 # bats sets it
        [ "$status" -ne 124 ] || [ "$SECONDS" -lt "$deadline" ] || missed_deadline "$*"
}

# run_apart COMMAND... — as run_timeout, where the machine's other daemons are not in reach: it has a /run and a loopback
# of its own, so that what it finds by default is what the test put there.
run_apart() {
        unshare -mn true 2>/dev/null || skip "there are no namespaces, or it takes root"
        run_timeout unshare -mn sh -c 'mount -t tmpfs none /run && exec "$@"' sh "$@"
}

# expect STATUS — of the last run; shows what it said where that is another.
expect() {
        # shellcheck disable=SC2154 # bats sets them
        [ "$status" -eq "$1" ] || {
                echo "status $status, not $1" >&2
                echo "stdout: $output" >&2
                echo "stderr: $stderr" >&2
                return $((status == 124 ? 124 : 1))
        }
}

# says PATTERN — stderr of the last run has it, as grep -E takes it.
says() {
        # shellcheck disable=SC2154
        grep -qE -- "$1" <<<"$stderr" || {
                echo "stderr: $stderr" >&2
                return 1
        }
}

silent() {
        # shellcheck disable=SC2154
        [ -z "$stderr" ] || {
                echo "stderr: $stderr" >&2
                return 1
        }
}

# Exactly this on stdout of the last run, but for newlines at its end.
prints() {
        [ "$output" = "$1" ] || {
                diff <(echo "$1") <(echo "$output") >&2
                return 1
        }
}

# prints_nothing COMMAND...: the command succeeds, and its standard output is empty.
prints_nothing() {
        local printed

        printed=$(set -o pipefail && "$@") || return
        [ -z "$printed" ] || { echo "$*: printed: ${printed:0:200}" >&2 && return 1; }
}

# jobs_fail COMMAND...: the command is a run of drmq-recv --exec, which exits with status 1 because jobs have failed.
jobs_fail() {
        local said status=0

        said=$("$@" 2>&1 >/dev/null) || status=$?
        [[ $status = 1 && $said =~ [0-9]\ jobs?\ ha(s|ve)\ failed ]] || { echo "$*: status $status: $said" >&2 && return 1; }
}

# The messages of a topic as they are, one a line.
all_of() {
        timeout 30 drmq-recv "$1" -e "${@:2}"
}

# Deletes a topic as a Kafka client does, which keeps its dead letters.
kafka_delete_topic() { # TOPIC [SOCKET]
        # shellcheck disable=SC2016 # Perl's variables
        timeout 30 perl -MIO::Socket::UNIX -e '
                my $socket = IO::Socket::UNIX->new(Peer => $ARGV[1] =~ s/^unix://r) or die "Cannot connect: $!\n";
                print $socket pack "N/a*", pack "n n N n/a* N n/a* N", 20, 1, 1, "test", 1, $ARGV[0], 30000;
                read $socket, my $size, 4;
                read $socket, my $response, unpack "N", $size;
                $response =~ /\0\0\z/ or die "The topic was not deleted\n";' "$1" "${2:-$DRMQ_BROKERS}"
}

# Of a report on stdin, and of drmqd(8): a line for each metric, with its type and its labels.
metric_families() {
        perl -ne '
                if (/^# TYPE (\S+) (\S+)/) { push @names, $1; $types{$1} = $2; $family = $1 }
                elsif (/^[a-z]\w*\{(.*)\}/) {
                        my $l = $1;
                        while ($l =~ /(\w+)="/g) { next if $1 eq "le" || $seen{$family}{$1}++; push @{$labels{$family}}, $1 }
                }
                END {
                        for (@names) {
                                my @l = @{$labels{$_} // []};
                                print "$_ $types{$_}", (@l ? ": " . join(", ", @l) : ""), "\n";
                        }
                }'
}
metric_families_of_page() {
        sed -n 's/^\.It Cm \(\(drmq\|process\)_[a-z_]*\) Pq \(.*\)/\1 \3/p' "${BASH_SOURCE[0]%/*}/../../man/drmqd.8"
}
