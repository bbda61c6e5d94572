#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq.conf(5): where configuration comes from, what is said of mistakes, drmqctl config show, reload.

load ../../lib/drmq

# Each test has its folders, in the place of /etc and /run.
setup() {
        etc=$BATS_TEST_TMPDIR/etc run=$BATS_TEST_TMPDIR/run
        mkdir -p "$etc" "$run"
        export DRMQ_CONFIG_PATH=$etc:$run
}
teardown() {
        ! [ -e "$(drmqd_dir n)/pid" ] || stop_drmqd n
}

# start [OPTION]... — a node that the test stops again; its name is what its file is called.
start() {
        rm -rf "$(drmqd_dir n)"
        start_drmqd_as n "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/n/socket
}
node_name() {
        echo "test-${BATS_FILE_TMPDIR//\//-}-n"
}

check() {
        run_timeout drmqd --check-config "$@"
        # config-input.bats tests the list of files.
        stderr=$(sed -E '/^drmqd: Read (no )?configuration /d' <<<"$stderr")
}

shows() { # KEY VALUE SOURCE WHERE
        [ "$(drmqctl config show "$1" | cut -f 2-4)" = "$2"$'\t'"$3"$'\t'"$4" ]
}

reload() {
        kill -HUP "$(cat "$(drmqd_dir n)/pid")"
}
log_has() {
        grep -qE -- "$1" "$(drmqd_dir n)/log"
}

@test "nothing at all is a configuration" {
        check
        expect 0
        silent
        prints ""
}

@test "what is right is not talked about" {
        printf '[log]\nsegment_size=128M\n' >"$etc/node1.conf"
        check
        expect 0
        silent
        prints ""
        check --node node1 --data-dir ./data
        expect 0
        silent
}

@test "an unknown key is named with file, line and what was meant, and keeps a node from starting" {
        printf '# mine\n[log]\nsegment_szie=128M\n[lmits]\nidle=1s\n' >"$etc/node1.conf"
        check
        expect 78
        says "$etc/node1.conf:3: Unknown key \"segment_szie\" in \[log\].*did you mean \"segment_size\" in \[log\]\?"
        says "$etc/node1.conf:4: Unknown section \[lmits\].*did you mean \[limits\]\?"
}

@test "names of other brokers are understood" {
        printf '[log]\nsegment.bytes=1\nflush.ms=1\nlog.retention.bytes=1\n[topics]\nnum_partitions=2\npreset=fast\n' >"$etc/node1.conf"
        check
        expect 78
        says ':2: Unknown key "segment.bytes".*the DRMQ equivalent is "segment_size" in \[log\]'
        says ':3: Unknown key "flush.ms".*the DRMQ equivalent is "sync" in \[log\]'
        says ':4: Unknown key "log.retention.bytes".*the DRMQ equivalent is "max_bytes" in \[log\]'
        says ':6: Unknown key "num_partitions".*the DRMQ equivalent is "partitions" in \[topics\]'
        says ':7: Unknown key "preset".*the sample latency.conf'
}

@test "a bad value is an error, 78, with file, line, value and what is allowed" {
        printf '[log]\nsegment_size=12 apples\n[topics]\npartitions=0\n[log]\nsync=sometimes\n' >"$etc/node1.conf"
        check
        expect 78
        says "$etc/node1.conf:2: \"12 apples\" is malformed for log.segment_size: it takes a size from 1M to 1G \(default 64M\)"
        says "$etc/node1.conf:4: \"0\" is out of range for topics.partitions: it takes a number from 1 to 10000"
        says "$etc/node1.conf:6: \"sometimes\" is malformed for log.sync: .*group, or never"
        # and no node starts with it
        run_timeout drmqd --data-dir "$BATS_TEST_TMPDIR/data" --port 0
        expect 78
        says 'segment_size'
        [ ! -e "$BATS_TEST_TMPDIR/data" ]
}

@test "what is no configuration at all" {
        for text in 'segment_size' '[log' '=3' '[]'; do
                printf '%s\n' "$text" >"$etc/node1.conf"
                check
                expect 78
                says "$etc/node1.conf:1: "
        done
        printf '[log]\nsegment_size=\0001M\n' >"$etc/node1.conf"
        check
        expect 78
        says "$etc/node1.conf:2: the line contains a NUL byte"
        head -c 2M /dev/zero >"$etc/node1.conf"
        check
        expect 78
        says "Cannot read $etc/node1.conf: File too large"
}

@test "values that do not go together" {
        printf '[node]\nlisten=127.0.0.1:9000 127.0.0.1:9000\nadvertise=host:0\n[limits]\nrequest_bytes=17M\n' >"$etc/node1.conf"
        check
        expect 78
        says 'node.listen lists 127.0.0.1:9000 twice'
        says 'node.advertise is host:0: clients cannot connect to port 0'
        says 'limits.request_bytes is less than two requests of the largest size'
}

@test "peers are named once, with their numbers" {
        check --node-id 1 --peers "2:localhost:9093,3:[::1]:9094"
        expect 0
        silent
        check --peers 2:localhost:9093,2:localhost:9094
        expect 78
        says "cluster.peers lists node 2 twice"
        check --peers 2:localhost:9093,3:localhost:9093
        expect 78
        says "cluster.peers lists localhost:9093 twice, for node 2 and node 3"
        check --peers localhost:9093
        expect 64
        says "--peers: \"localhost:9093\" is malformed for cluster.peers: it takes NUMBER:HOST:PORT"
}

@test "peers and join are one or the other" {
        check --peers 2:localhost:9093 --join localhost:9094
        expect 64
        says "peers and --join cannot be combined"
        printf '[cluster]\njoin=localhost:9094\n' >"$etc/node1.conf"
        check --peers 2:localhost:9093
        expect 78
        says "cluster.peers and cluster.join cannot be combined"
}

# secret_is_refused WORDS — as a check sees it, and as a start does.
secret_is_refused() {
        check --set "cluster.secret_file=$secret"
        expect 78
        says "Cannot load the cluster secret from $secret: $1"
        XDG_RUNTIME_DIR=$run run_timeout drmqd --data-dir "$BATS_TEST_TMPDIR/data" --port 0 --set "cluster.secret_file=$secret"
        expect 78
        says "Cannot load the cluster secret from $secret: $1"
}

@test "a secret is a file that nobody else can read, and long enough" {
        secret=$BATS_TEST_TMPDIR/secret
        secret_is_refused "No such file or directory"
        (umask 077 && echo "fifteen bytes.." >"$secret")
        secret_is_refused "it is shorter than 16 bytes"
        (umask 077 && head -c 4098 /dev/zero >"$secret")
        secret_is_refused "it is longer than 4096 bytes"
        echo "a secret of the cluster" >"$secret"
        for mode in 0640 0604 0620 0611; do
                chmod "$mode" "$secret"
                secret_is_refused "it is accessible to users other than its owner \(run chmod 600\)"
        done
        if [ "$(id -u)" = 0 ]; then
                chmod 0600 "$secret"
                chown 12345 "$secret"
                secret_is_refused "it must be owned by root or by the user that the node runs as"
                chown 0 "$secret"
        fi
        chmod 0400 "$secret"
        check --set "cluster.secret_file=$secret" --peers 2:localhost:9093 --listen 0.0.0.0:9092 --advertise a.example.org
        expect 0
        silent
        start --set "cluster.secret_file=$secret"

        secret=$BATS_TEST_TMPDIR/fifo
        mkfifo -m 600 "$secret"
        secret_is_refused "it is not a file"
        secret=$BATS_TEST_TMPDIR
        secret_is_refused "it is not a file"
}

@test "a node of a cluster that other machines can reach needs a secret" {
        for option in --peers=2:localhost:9093 --join=localhost:9093; do
                for address in 0.0.0.0:0 '[::]:0' 10.1.2.3:9092 example.org:9092; do
                        check "$option" --listen "$address"
                        expect 78
                        says "needs a secret: put the same secret in a file with mode 0600.*cluster.secret_file"
                done
                check "$option" --listen 127.1.2.3:9092 --listen '[::1]:9092' --listen unix:/run/x --listen localhost:9093
                expect 0
                silent
                XDG_RUNTIME_DIR=$run run_timeout drmqd --data-dir "$BATS_TEST_TMPDIR/data" --listen 0.0.0.0:0 "$option"
                expect 78
                says "Address 0.0.0.0:[0-9]+ is reachable from other machines, so this cluster node needs a secret"
                [ ! -e "$BATS_TEST_TMPDIR/data" ]
        done
        check --listen 0.0.0.0:0
        expect 0
        silent
}

@test "a node of a cluster says where the others find it" {
        secret=$BATS_TEST_TMPDIR/secret
        (umask 077 && echo "a secret of the cluster" >"$secret")
        for address in 0.0.0.0 '[::]' '[0:0::0]'; do
                for option in --peers=2:localhost:9093 --join=localhost:9093; do
                        check "$option" --set "cluster.secret_file=$secret" --listen "$address:9092"
                        expect 78
                        says "set node.advertise to an address that other nodes can connect to"
                        check "$option" --set "cluster.secret_file=$secret" --listen unix:/run/x --listen 10.1.2.3:9092 --listen "$address:9093"
                        expect 0
                        silent
                done
                check --listen "$address:9092"
                expect 0
                silent
                check --advertise "$address:9092"
                expect 78
                says "node.advertise is .*: clients cannot connect to a wildcard address"
        done
        XDG_RUNTIME_DIR=$run run_timeout drmqd --data-dir "$BATS_TEST_TMPDIR/data" --listen 0.0.0.0:0 --join localhost:9093 \
                --set "cluster.secret_file=$secret"
        expect 78
        says "set node.advertise to an address that other nodes can connect to"
        [ ! -e "$BATS_TEST_TMPDIR/data" ]
}

# What it was started with is not what makes it a member: others know it, and look for it.
@test "a member that is started without peers needs a secret and an address all the same" {
        secret=$BATS_TEST_TMPDIR/secret
        (umask 077 && echo "a secret of the cluster" >"$secret")
        start
        run_timeout drmqctl node add 2 localhost:9093
        expect 0
        stop_drmqd n
        member=(drmqd --data-dir "$(drmqd_dir n)/data")
        XDG_RUNTIME_DIR=$run run_timeout "${member[@]}" --listen 0.0.0.0:0
        expect 78
        says "this cluster node needs a secret"
        XDG_RUNTIME_DIR=$run run_timeout "${member[@]}" --listen 0.0.0.0:0 --set "cluster.secret_file=$secret"
        expect 78
        says "set node.advertise to an address that other nodes can connect to"
}

@test "who is nowhere to be found lets nobody in" {
        dir=$(drmqd_dir n)
        rm -rf "$dir"
        mkdir "$dir"
        XDG_RUNTIME_DIR=$run drmqd --data-dir "$dir/data" --listen 0.0.0.0:0 --listen "unix:$dir/socket" >"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        export DRMQ_BROKERS=unix:$dir/socket
        wait_until drmqctl leader
        run_timeout drmqctl node add 2 localhost:9093
        expect 1
        says "node.advertise"
        run_timeout drmqctl node add 2 0.0.0.0:9093
        expect 1
        says "is not a valid node address"
}

@test "what drmqd(8) shows of a node of a cluster under systemd is all that it needs" {
        page=$BATS_TEST_DIRNAME/../../../man/drmqd.8
        sed -n '/^\[node\]$/,/^\.Ed$/{/^\.Ed$/!p}' "$page" >"$BATS_TEST_TMPDIR/node1.conf"
        export CREDENTIALS_DIRECTORY=$BATS_TEST_TMPDIR/credentials
        mkdir "$CREDENTIALS_DIRECTORY"
        head -c 32 /dev/urandom >"$CREDENTIALS_DIRECTORY/$(sed -n 's/^LoadCredential=\(.*\):.*/\1/p' "$page")"
        check --config "$BATS_TEST_TMPDIR/node1.conf"
        expect 0
        silent
}

@test "the service manager's credential is the secret where no file is named" {
        mkdir "$BATS_TEST_TMPDIR/credentials"
        export CREDENTIALS_DIRECTORY=$BATS_TEST_TMPDIR/credentials
        check --peers 2:localhost:9093 --listen 10.1.2.3:9092
        expect 78
        says "needs a secret"
        echo "a secret of the cluster" >"$CREDENTIALS_DIRECTORY/cluster-secret"
        check --peers 2:localhost:9093 --listen 10.1.2.3:9092
        expect 0
        silent
        echo "short" >"$CREDENTIALS_DIRECTORY/cluster-secret"
        check --peers 2:localhost:9093 --listen 10.1.2.3:9092
        expect 78
        says "Cannot load the cluster secret from $CREDENTIALS_DIRECTORY/cluster-secret: it is shorter"
        check --set "cluster.secret_file=$BATS_TEST_TMPDIR/none"
        expect 78
        says "Cannot load the cluster secret from $BATS_TEST_TMPDIR/none: No such file"
}

@test "a file that is named must be there, and has drop-ins of its own" {
        check --config "$etc/mine"
        expect 78
        says "Cannot read $etc/mine: No such file or directory"
        printf '[topics]\npartitions=many\n' >"$etc/node1.conf"
        mkdir "$etc/mine.d"
        touch "$etc/mine"
        check --config "$etc/mine"
        expect 0
        silent
        printf '[topics]\npartitions=few\n' >"$etc/mine.d/a.conf"
        check --config "$etc/mine"
        expect 78
        says "$etc/mine.d/a.conf:2: \"few\""
}

@test "a pipe is not waited for" {
        mkfifo "$etc/pipe.conf"
        run --separate-stderr -78 timeout 10 drmqd --check-config --config "$etc/pipe.conf"
        # shellcheck disable=SC2154 # bats sets it
        [ "$stderr" = "drmqd: Cannot read $etc/pipe.conf: it is a pipe, not a file" ]
}

@test "wrong usage of the command line is 64, and names the nearest key" {
        check --set log.segmentsize=1M
        expect 64
        says 'no key "log.segmentsize".*did you mean "segment_size" in \[log\]\?'
        check --set log.segment_size
        expect 64
        says 'section.key=value'
        check --set log.segment_size=1X
        expect 64
        says '"1X" is malformed for log.segment_size: it takes a size from 1M to 1G'
        check --listen a/b
        expect 64
        says '--listen: "a/b" is malformed for node.listen'
        check --node a/b
        expect 64
        says '--node: "a/b"'
        check --data-dir ''
        expect 64
        says '--data-dir'
}

@test "files, drop-ins, environment and command line, each over the one before" {
        name=$(node_name)
        mkdir -p "$etc/$name.conf.d" "$run/$name.conf.d"
        printf '[topics]\npartitions=2\nauto_create=no\n[limits]\nconnections=200\nidle=20s\n[log]\nsegment_size=2M\n' >"$run/$name.conf"
        printf '[limits]\nconnections=300\nidle=21s\n[log]\nsegment_size=3M\n' >"$run/$name.conf.d/10.conf"
        printf '[log]\nsegment_size=9M\n' >"$run/$name.conf.d/20.conf"
        printf '[limits]\nidle=22s\n' >"$etc/$name.conf.d/20.conf"
        DRMQ_LIMITS_IDLE=23s DRMQ_LOG_SYNC=1s DRMQ_METRICS_PARTITIONS=5 DRMQ_NODE_LISTEN=nowhere:1 \
                start --set metrics.partitions=6

        shows topics.auto_create no file "$run/$name.conf:3"
        shows limits.connections 300 file "$run/$name.conf.d/10.conf:2"
        shows log.segment_size 3M file "$run/$name.conf.d/10.conf:5"
        shows limits.idle 23s environment DRMQ_LIMITS_IDLE
        shows log.sync 1s environment DRMQ_LOG_SYNC
        shows metrics.partitions 6 'command line' --set
        shows limits.fetch_bytes 32M default -
        [ "$(drmqctl config show node.listen | cut -f 2)" = "127.0.0.1:0 unix:$BATS_FILE_TMPDIR/n/socket" ]
        log_has "Read configuration $etc/$name.conf.d/20.conf"
        # It goes by them.
        drmqctl topics create wide
        drmqctl topics describe wide --json | jq -e '.partitions | length == 2'
        run_timeout drmq-send no-such-topic x
        expect 1
}

@test "config show: all keys, some of them, JSON, one that is not there" {
        start --set topics.partitions=3
        [ "$(drmqctl config show | grep -vc "^oidc[2-4]")" = "$(grep -c '^\.It Cm [a-z]*\.[a-z_]*$' "$BATS_TEST_DIRNAME/../../../man/drmq.conf.5")" ]
        [ "$(drmqctl config show topics.partitions node.id | cut -f 1,2,5 | tr '\t\n' '  ')" = 'topics.partitions 3 yes node.id auto no ' ]
        drmqctl config show topics.partitions --json |
                jq -e '. == {key: "topics.partitions", value: "3", source: "command line", where: "--set",
                        reload: true, pending: null, default: "1"}'
        # what was not said is what it came to
        [ "$(drmqctl config show node.advertise | cut -f 2)" = "$(cat "$(drmqd_dir n)/address")" ]
        run_timeout drmqctl config show topics.partition
        expect 1
        says 'no key topics.partition; did you mean topics.partitions\?'
        run_timeout drmqctl config
        expect 2
}

@test "SIGHUP takes what can be changed, and names what needs a restart" {
        name=$(node_name)
        printf '[topics]\npartitions=2\n[log]\nsegment_size=2M\n' >"$etc/$name.conf"
        start --set limits.idle=7s
        drmqctl topics create before

        printf '[topics]\npartitions=5\n[log]\nsegment_size=4M\nsync=1s\n[limits]\nidle=8s\nconnections=1\n[node]\nlog_level=debug\n' >"$etc/$name.conf"
        reload
        wait_until log_has 'Configuration reloaded: 4 keys have changed'
        shows topics.partitions 5 file "$etc/$name.conf:2"
        shows log.sync 1s file "$etc/$name.conf:5"
        shows log.segment_size 2M file "$etc/$name.conf:4"
        [ "$(drmqctl config show log.segment_size | cut -f 6)" = 4M ]
        shows limits.idle 7s 'command line' --set
        log_has "log.segment_size stays 2M until a restart: the new value is 4M \($etc/$name.conf:4\)"
        [ "$(drmqctl status --json | jq -r .sync)" = 1s ]
        drmqctl topics create after
        [ "$(drmqctl topics describe after --json | jq '.partitions | length')" = 5 ]

        # One connection there may be now: a second one is refused while a first one stays.
        tcp=$(cat "$(drmqd_dir n)/address")
        drmq-recv -b "$tcp" after 2>/dev/null >"$BATS_TEST_TMPDIR/out" 3>&- &
        reader=$!
        is_refused() {
                drmqctl -b "$tcp" --timeout 200ms status >/dev/null 2>&1 || true
                log_has 'rejected: the limit of 1 is reached'
        }
        wait_until is_refused
        rm "$etc/$name.conf"
        reload
        wait_until drmqctl --timeout 1s status >/dev/null
        kill "$reader"
        wait "$reader" || true
        shows limits.connections 10000 default -
        shows topics.partitions 1 default -
        shows log.sync group default -
        drmqctl status --json | jq -e '.sync == "group"'
}

@test "--reload waits for the result of the reload" {
        start
        pid=$(cat "$(drmqd_dir n)/pid")
        printf '[topics]\npartitions=5\n' >"$etc/$(node_name).conf"
        run_timeout drmqd --reload "$pid"
        expect 0
        silent
        log_has 'Configuration reloaded: 1 key has changed'

        printf '[topics]\npartitions=many\n' >"$etc/$(node_name).conf"
        run_timeout drmqd --reload "$pid"
        expect 78
        says 'the configuration is invalid'

        run_timeout drmqd --reload "$pid" --debug
        expect 64
        run_timeout drmqd --reload 0
        expect 64
        # Linux never assigns this PID.
        run_timeout drmqd --reload 2147483647
        expect 69
        says 'No such process'
}

@test "--reload signals no other program, but accepts a drmqd whose binary was replaced" {
        tail -f /dev/null 3>&- &
        other=$!
        run_timeout drmqd --reload "$other"
        kill "$other"
        expect 69
        says 'not a drmqd process'

        mkdir "$BATS_TEST_TMPDIR/bin"
        cp "$(command -v drmqd)" "$BATS_TEST_TMPDIR/bin"
        PATH=$BATS_TEST_TMPDIR/bin:$PATH start
        rm "$BATS_TEST_TMPDIR/bin/drmqd"
        hash -r
        run_timeout drmqd --reload "$(cat "$(drmqd_dir n)/pid")"
        expect 0
}

@test "each key that a reload changes does what it says from then on" {
        local before name pair port reader half

        name=$(node_name)
        start --set log.segment_size=1M
        port=$(cat "$(drmqd_dir n)/address")
        port=${port##*:}
        metric() { drmqctl metrics | sed -n "s/^$1 //p"; }
        # take SECTION KEY=VALUE... — as the only configuration there is.
        take() {
                local n

                n=$(grep -c 'Configuration reloaded' "$(drmqd_dir n)/log" || true)
                { echo "[$1]" && printf '%s\n' "${@:2}"; } >"$etc/$name.conf"
                reload
                is_taken() { [ "$(grep -c 'Configuration reloaded' "$(drmqd_dir n)/log")" -gt "$n" ]; }
                wait_until is_taken
        }
        fill() { head -c "$1" /dev/urandom | base64 | drmq-send t --batch 64K; }

        take topics auto_create=no
        run_timeout drmq-send none message
        expect 1
        take log sync=never
        echo first | drmq-send t
        [ "$(metric 'drmq_sync_info{mode="never"}')" = 1 ]
        before=$(metric 'drmq_log_syncs_total{shard="1"}')
        fill 10000
        [ "$(metric 'drmq_log_syncs_total{shard="1"}')" = "$before" ]
        take log sync=group
        before=$(metric 'drmq_log_syncs_total{shard="1"}')
        fill 10000
        [ "$(metric 'drmq_log_syncs_total{shard="1"}')" -gt "$before" ]

        take log reserve=3M
        [ "$(metric 'drmq_log_reserve_bytes{shard="1"}')" = $((3 << 20)) ]
        [ "$(metric 'drmq_checkpoint_index{shard="1"}')" = 0 ]
        fill 4M
        [ "$(metric 'drmq_checkpoint_index{shard="1"}')" = 0 ]
        take log checkpoint_size=1M
        fill 4M
        is_written() { [ "$(metric 'drmq_checkpoint_index{shard="1"}')" -gt 0 ]; }
        wait_until is_written
        [ "$(metric 'drmq_log_segments{shard="1"}')" -gt 8 ]
        take log max_bytes=4M
        is_dropped() { [ "$(metric 'drmq_log_segments{shard="1"}')" -le 4 ]; }
        wait_until is_dropped
        # What it does comes ten minutes later: test-broker-retention.
        take log max_age=1s
        shows log.max_age 1s file "$etc/$name.conf:2"

        take limits request_bytes=65M fetch_bytes=5M answer_bytes=6M poll_bytes=7M partitions=8 positions=9 connections=99
        for pair in requests_limit_bytes=65 fetches_limit_bytes=5 answers_limit_bytes=6 polls_limit_bytes=7; do
                [ "$(metric "drmq_${pair%=*}")" = $((${pair#*=} << 20)) ]
        done
        [ "$(metric drmq_partitions_limit) $(metric drmq_positions_limit) $(metric drmq_connections_limit)" = '8 9 99' ]
        take limits batch_size=1K
        run_timeout bash -c "head -c 3000 /dev/zero | tr '\\0' x | drmq-send t"
        expect 1
        says 'limits.batch_size'
        take limits snapshots=0
        run_timeout drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup.tar.zst"
        expect 1
        says 'limits.snapshots'
        take limits poll_time=10ms
        before=$(metric 'drmq_requests_total{type="fetch"}')
        drmq-recv t --from end >"$BATS_TEST_TMPDIR/out" 3>&- &
        reader=$!
        asks_again() { [ "$(metric 'drmq_requests_total{type="fetch"}')" -gt $((before + 5)) ]; }
        wait_until asks_again
        kill "$reader"
        wait "$reader" || true
        # Half a request: the default would let it be for longer than the test may take.
        take limits idle=100ms
        exec {half}<>"/dev/tcp/127.0.0.1/$port"
        printf 'GET /' >&"$half"
        timeout 10 cat <&"$half"
        exec {half}>&-

        take node log_level=debug
        wait_until log_has 'node.log_level is now debug \(was info\)'
        printf '[node]\nlog_level=warning\n' >"$etc/$name.conf"
        reload
        shows_it() { shows node.log_level warning file "$etc/$name.conf:2"; }
        wait_until shows_it
        drmqctl topics create unsaid
        run log_has unsaid
        [ "$status" -eq 1 ]
}

@test "a configuration that is wrong is not taken, and nothing of it" {
        name=$(node_name)
        printf '[topics]\npartitions=2\n' >"$etc/$name.conf"
        start
        printf '[topics]\npartitions=3\n[limits]\nidle=soon\n' >"$etc/$name.conf"
        reload
        wait_until log_has 'Reload failed, keeping the old configuration'
        log_has "$etc/$name.conf:4: \"soon\" is malformed for limits.idle"
        shows topics.partitions 2 file "$etc/$name.conf:2"
        # and the next that is right is
        printf '[topics]\npartitions=4\n' >"$etc/$name.conf"
        reload
        wait_until log_has 'Configuration reloaded: 1 key has changed'
        shows topics.partitions 4 file "$etc/$name.conf:2"
}

@test "the manager is told when a reload begins and ends" {
        export NOTIFY_SOCKET=$BATS_TEST_TMPDIR/notify
        perl -MIO::Socket::UNIX -e '
                my $s = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => $ARGV[0]) or die;
                $| = 1;
                while (defined $s->recv(my $text, 4096)) { print "$text\n--\n" }' "$NOTIFY_SOCKET" >>"$BATS_TEST_TMPDIR/told" 3>&- &
        manager=$!
        wait_until test -S "$NOTIFY_SOCKET"
        start
        wait_until grep -qx READY=1 "$BATS_TEST_TMPDIR/told"
        : >"$BATS_TEST_TMPDIR/told"
        reload
        wait_until grep -qx READY=1 "$BATS_TEST_TMPDIR/told"
        stop_drmqd n
        kill "$manager"
        [ "$(grep -E '^(RELOADING|READY)=' "$BATS_TEST_TMPDIR/told" | tr '\n' ' ')" = 'RELOADING=1 READY=1 ' ]
        grep -A 1 -x RELOADING=1 "$BATS_TEST_TMPDIR/told" | grep -qE '^MONOTONIC_USEC=[0-9]+$'
}

@test "each sample is right, and says something" {
        for sample in "$BATS_TEST_DIRNAME"/../../../systemd/{node,latency}.conf; do
                check --config "$sample"
                expect 0
                silent
        done
        start --config "$BATS_TEST_DIRNAME/../../../systemd/latency.conf"
        shows log.sync 100ms file "$BATS_TEST_DIRNAME/../../../systemd/latency.conf:$(grep -n '^sync' "$BATS_TEST_DIRNAME/../../../systemd/latency.conf" | cut -d : -f 1)"
        [ "$(drmqctl config show --json | jq -r 'select(.value != .default and .source == "file") | .key' | wc -l)" -ge 3 ]
}

@test "the sample with every key uncommented is the default" {
        sed 's/^#\([a-z]\)/\1/; /data_dir/d; /^listen/d' "$BATS_TEST_DIRNAME/../../../systemd/node.conf" >"$etc/all.conf"
        check --config "$etc/all.conf"
        expect 0
        silent
}

@test "the [cold] section may have quotes and comments, and its files are checked" {
        printf '[default]\naws_access_key_id = id\naws_secret_access_key = hidden\n' >"$etc/s3"
        printf '[cold]\nurl = "http://127.0.0.1:1/bucket/prefix" # old data\ncredentials_file = %s   # keys\n' "$etc/s3" >"$etc/drmq.conf"
        check
        expect 0
        silent
        check --set cold.profile=other
        expect 78
        says 'has no section \[other\]'
        check --set "cold.ca_file=$etc/missing"
        expect 78
        says 'Cannot read the CA file'

        start
        shows cold.url http://127.0.0.1:1/bucket/prefix file "$etc/drmq.conf:2"
}

@test "a password in cold.url is rejected and not logged" {
        printf 'cold.url = https://id:hidden@127.0.0.1:1/bucket\n' >"$etc/drmq.conf"
        check
        expect 78
        says 'drmq.conf:1: cold.url: .*credentials file'
        [[ $stderr != *hidden* ]]
}
