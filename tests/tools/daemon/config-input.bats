#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Configuration files, addresses, sizes and times as people ordinarily write them, and the machine-wide drmq.conf.

load ../../lib/drmq

setup() {
        cases=$BATS_TEST_DIRNAME/../../cases etc=$BATS_TEST_TMPDIR/etc
        mkdir "$etc"
        export DRMQ_CONFIG_PATH=$etc DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/n/socket
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        [ ! -e "$(drmqd_dir n)/pid" ] || stop_drmqd n
        rm -rf "$(drmqd_dir n)"
}

check() { run_timeout drmqd --check-config "$@"; }
shows() { # KEY VALUE [SOURCE WHERE]
        local IFS=$'\t'

        [ "$(drmqctl config show "$1" | cut -f "2-$#")" = "${*:2}" ]
}
says_only() {
        # shellcheck disable=SC2154 # bats sets it
        diff <(printf 'drmqd: %s\n' "$@") <(echo "$stderr")
}

@test "a key can be written with its full name" {
        check --config "$cases/dotted-key.conf"
        says_only "Read configuration $cases/dotted-key.conf"
        { cat "$cases/dotted-key.conf" && printf '[log]\nlog.reserve=1M\ntopics.partitions=3\nsync=NEVER\n'; } >c.conf
        start_drmqd_as n --config c.conf
        shows log.max_age 7d file c.conf:1
        shows log.reserve 1M
        shows topics.partitions 3
        shows log.sync never
}

@test "a path with a comment, quotes or a byte that is not UTF-8 is an error, unless it exists" {
        check --config "$cases/trailing-comment.conf"
        expect 78
        says 'trailing-comment.conf:2: node.data_dir contains a comment, and no path of that name exists'
        for key in node.data_dir backup.status_dir; do
                for pair in 'quotes|"./queue"' "quotes|'queue'" 'a comment|queue ; on /mnt' $'the byte 0xA0|queue\xa0'; do
                        echo "$key = ${pair#*|}" >c.conf
                        check --config c.conf
                        expect 78
                        says "c.conf:1: $key contains ${pair%|*}.*, and no path"
                        mkdir -p "${pair#*|}"
                        check --config c.conf
                        expect 0
                        rmdir -p "${pair#*|}"
                done
        done
        DRMQ_NODE_DATA_DIR='"queue"' check
        expect 78
        printf '[node]\ndata_dir=./queue#1\n' >c.conf
        check --config c.conf
        says_only "Read configuration c.conf"
}

@test "an invisible character in data_dir is an error, unless that directory exists" {
        for pair in $'00A0 \xc2\xa0' $'200B \xe2\x80\x8b' $'200E \xe2\x80\x8e' $'3000 \xe3\x80\x80'; do
                for name in "queue${pair#* }" "${pair#* }queue"; do
                        echo "node.data_dir = $name" >c.conf
                        check --config c.conf
                        expect 78
                        says "c.conf:1: node.data_dir contains the invisible character U[+]${pair%% *}, and no path"
                        check --config c.conf --data-dir overridden
                        says_only "Read configuration c.conf"
                        mkdir "$name"
                        check --config c.conf
                        expect 0
                        says 'so the node uses it'
                        check --data-dir "$name/new"
                        expect 0
                done
        done
        DRMQ_NODE_DATA_DIR=$'queue\r' check
        expect 78
        says 'DRMQ_NODE_DATA_DIR: .* U[+]000D'
        # An accented letter that contains the byte A0, and two Persian letters with a non-joiner.
        printf 'node.data_dir = voil\xc3\xa0 \xd9\x87\xe2\x80\x8c\xd9\x87\n' >c.conf
        check --config c.conf
        says_only "Read configuration c.conf"
}

@test "an invisible character in another value or another file is reported" {
        printf '%s\xc2\xa0\n' node.address_file=nodes node.listen=unix:s backup.status_dir=b oidc.scope=openid >c.conf
        check --config c.conf
        expect 78
        for line in 1 3; do says "c.conf:$line: .* U[+]00A0, and no path of that name exists"; done
        for line in 2 4; do says "c.conf:$line: .* U[+]00A0, which is part of the value"; done
        check --set $'log.max_age=7d\xe2\x80\x8e'
        expect 64
        says 'contains an invisible character'

        printf '\xef\xbb\xbf# a\xc2\xa0comment\ncommand = cat >out\xc2\xa0\n' >c.conf
        for tool in 'drmq-recv --config' 'drmq-mirror --config' 'drmqctl apply'; do
                # shellcheck disable=SC2086 # two words
                run_timeout $tool c.conf
                says 'c.conf:2: The line contains the invisible character U[+]00A0'
                [[ $stderr != *c.conf:1:* ]]
        done
}

@test "comments and quotes are dropped from other values" {
        printf '%s\n' '[ log ] # retention' 'max_age = 7d # a week' 'max_bytes = "10 GB" ; quoted' "reserve='10mb'" \
                'sync=never' 'sync= # default' 'oidc.scope = "openid email" # for the dashboard' >c.conf
        start_drmqd_as n --config c.conf
        shows log.max_age 7d
        shows log.max_bytes 10G
        shows log.reserve 10M
        shows log.sync group
        shows oidc.scope 'openid email'
        # It might be meant as a separator, so it must not hide node 3.
        printf '[cluster]\npeers=2:localhost:9093 ; 3:localhost:9094\n' >c.conf
        check --config c.conf
        expect 78
}

@test "a file in UTF-16 gets an error that asks for UTF-8" {
        printf '\xff\xfe[\0l\0o\0g\0]\0\r\0\n\0a\0=\0b\0' >c.conf
        check --config c.conf
        expect 78
        says "c.conf:1: the line contains a NUL byte, expected text in UTF-8"
}

@test "a time needs a unit, except 0" {
        DRMQ_LIMITS_IDLE=30 check --config "$cases/bare-numbers.conf"
        expect 78
        says 'bare-numbers.conf:2: log.max_age=604800000 needs a unit'
        says 'bare-numbers.conf:3: log.sync=100 needs a unit, as in 100ms, 100s or 100d'
        says 'DRMQ_LIMITS_IDLE: limits.idle=30 needs a unit'
        check --set limits.poll_time=0.5
        expect 64
        says 'limits.poll_time=0.5 needs a unit'

        start_drmqd_as n --set groups.initial_rebalance_delay=0
        run_timeout drmqctl config set log.max_age 3
        expect 1
        says 'log.max_age=3 needs a unit'
        printf '[cluster]\nlimits.idle = 45\n' >c.conf
        run_timeout drmqctl apply c.conf
        expect 2
        says 'limits.idle=45 needs a unit'
        shows log.max_age off
        shows limits.idle 30s
}

@test "peers may include the node, if it knows its ID" {
        check --config "$cases/peers-with-self.conf" --data-dir data
        expect 0
        says_only "Read configuration $cases/peers-with-self.conf"
        XDG_RUNTIME_DIR=$PWD run_timeout drmqd --data-dir data --port 0 --peers 1:localhost:1,2:localhost:2
        expect 78
        says 'has no ID yet: .* --node-id'
        [ ! -e data ]
        check --data-dir data --node-id 2 --peers 2:localhost:9093
        expect 0
        says 'lists only node 2, which is this node'
        start_drmqd_as n --node-id 2 --peers 2:localhost:9093
        echo one | drmq-send t
}

@test "a node that listens on a wildcard address advertises its own entry" {
        (umask 077 && echo "a secret of the cluster" >secret)
        options=(--data-dir data --listen 0.0.0.0:9092 --set cluster.secret_file=secret --node-id 2)
        check "${options[@]}" --peers 1:a.example.org,2:b.example.org
        expect 0
        check "${options[@]}" --peers 1:a.example.org
        expect 78
        says node.advertise
}

@test "--check-config knows how many nodes can bootstrap a cluster" {
        peers() { seq "$1" "$2" | sed 's/.*/&:localhost:&/' | paste -sd ,; }

        for first in 1 2; do
                check --data-dir data --node-id 1 --peers "$(peers $first 32)"
                expect 0
                check --data-dir data --node-id 1 --peers "$(peers $first 33)"
                expect 78
                says 'a cluster of 33 nodes, .* at most 32'
        done
        # A member of a cluster that has grown may list more.
        start_drmqd_as n
        check --data-dir "$(drmqd_dir n)/data" --peers "$(peers 1 63)"
        expect 0
}

@test "a repeated listen address is named with its port" {
        check --listen 'tcp://[::1]:9000, [::1]:9000,'
        expect 78
        says 'node.listen lists \[::1\]:9000 twice'
}

@test "drmq.conf applies below NAME.conf, also on a reload" {
        mkdir "$etc/drmq.conf.d"
        printf '[topics]\npartitions=2\n[log]\nmax_age=1d\nreserve=1M\n' >"$etc/drmq.conf"
        printf 'log.max_age=2d\nlog.reserve=2M\n' >"$etc/drmq.conf.d/z.conf"
        printf 'log.reserve=3M\n' >"$etc/mine.conf"
        start_drmqd_as n --node mine
        shows topics.partitions 2 file "$etc/drmq.conf:2"
        shows log.max_age 2d file "$etc/drmq.conf.d/z.conf:1"
        shows log.reserve 3M file "$etc/mine.conf:1"
        run_timeout drmqctl config set topics.partitions 9
        says 'overrides this key: it uses 2 '

        echo topics.partitions=4 >"$etc/drmq.conf"
        rm "$etc/mine.conf"
        kill -HUP "$(cat "$(drmqd_dir n)/pid")"
        wait_until shows topics.partitions 4 file "$etc/drmq.conf:1"
        shows log.reserve 2M
}

@test "--check-config lists the files on stderr, each once" {
        check
        expect 0
        says_only "Read no configuration file: found neither drmq.conf nor node1.conf in $etc"
        # If a list were read twice, or appended to, it would have this address twice.
        echo node.listen=127.0.0.1:9000 | tee "$etc/drmq.conf" "$etc/node1.conf" >"$etc/other.conf"
        check
        expect 0
        prints ""
        says_only "Read configuration $etc/drmq.conf" "Read configuration $etc/node1.conf"
        check --node drmq
        says_only "Read configuration $etc/drmq.conf"
        check --config "$etc/other.conf"
        says_only "Read configuration $etc/other.conf"
        echo node.name=other >>"$etc/drmq.conf"
        check
        says_only "Read configuration $etc/drmq.conf" "Read configuration $etc/other.conf"
}

@test "broker lists may have spaces, a trailing comma and tcp://" {
        start_drmqd_as n
        a=$(cat "$(drmqd_dir n)/address")
        ln -s "$(drmqd_dir n)/socket" "my socket"
        for list in "$a," " $a , $a " "$a $a" "tcp://$a" "tcp://$a, unix:my socket," "unix:my socket"; do
                drmqctl -b "$list" leader
                DRMQ_BROKERS=$list drmq-send t <<<one
                drmq-snapshot -b "$list" list
        done
        [ "$(all_of t | wc -l)" -eq 6 ]
        run_timeout drmqctl -b "http://$a" leader
        expect 2
        check --data-dir data --join 'tcp://localhost:1, localhost:2,' --advertise tcp://localhost:3
        expect 0
        drmqctl node add 2 tcp://localhost:1
        drmqctl nodes | grep -q $'\tlocalhost:1\t'
}

@test "positions and times have their usual names" {
        start_drmqd_as n
        seq 3 | drmq-send t
        for where in earliest yesterday '1 hour ago'; do
                [ "$(all_of t --from "$where")" = "$(seq 3)" ]
                [ "$(drmqctl offsets t --at "$where" --json | jq .offset)" = 0 ]
        done
        for where in latest tomorrow +1h; do
                run_timeout drmq-recv t -e --from "$where"
                expect 0
                prints ""
                [ "$(drmqctl offsets t --at "$where" --json | jq .offset)" = 3 ]
        done
        run_timeout drmqctl offsets t --at 2
        expect 2

        echo later | drmq-send delayed --at +1h
        echo due | drmq-send delayed --at today
        [ "$(timeout 30 drmq-recv delayed -g g -n 1)" = due ]
}

@test "a cluster-wide size may have a space and lowercase letters" {
        start_drmqd_as n
        drmqctl config set log.max_bytes '10 Gb'
        wait_until shows log.max_bytes 10G cluster
}
