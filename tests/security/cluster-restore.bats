#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# "drmqctl cluster restore" with --dir. tests/systemd/production.sh covers it with systemd.

load ../lib/drmq
load ../lib/cluster
load ../lib/tls

setup() {
        # The paths of the sockets must be short.
        top=$(mktemp -d /tmp/drmq-restore.XXXXXX)
        cd "$top" || return
        mapfile -t ports < <(cluster_ports 15)
}

teardown() {
        [ -n "${BATS_TEST_COMPLETED-}" ] || [ ! -e status.json ] || jq -c .problems status.json || true
        lose 1 2 3 4
        cd / && rm -rf "$top"
}

lose() { # N...
        local n pid

        for n; do
                while read -r pid; do
                        kill -KILL "$pid" && timeout 30 tail -s 0.02 --pid="$pid" -f /dev/null || true
                done < <(cat "$n"/*.pid 2>/dev/null)
                rm -rf "$n"
        done
}
secure() { echo "127.0.0.1:${ports[$1 + 5]}"; }
gateway() { echo "https://127.0.0.1:${ports[$1 + 10]}"; }
on() { DRMQ_BROKERS=unix:$top/$1/node1.sock "${@:2}"; }
set_up() { drmqctl cluster "${@:2}" --dir "$1" --advertise "127.0.0.1:${ports[$1]}" --tls-port "${ports[$1 + 5]}" --https-port "${ports[$1 + 10]}"; }
first() { set_up "$@" --json >invitation && jq -r .token invitation >token; }
join() { set_up "$1" join "$(jq -r .address invitation)" token "${@:2}"; }
as_app() { sh -ac '. app/drmq.env && exec "$@"' - "$@"; }
get() { curl -fsS --noproxy '*' -m 30 --cacert app/ca.pem "$@"; }
fails() { # PATTERN COMMAND...
        if "${@:2}" 2>error; then return 1; fi
        grep -E -- "$1" error || { cat error && return 1; }
}
add_app() {
        on 1 drmqctl users add app --admin --no-password
        drmqctl cluster client app app --dir 1
}

@test "after the loss of all machines, the cluster comes back for clients with their old settings" {
        first 1 init
        join 2
        join 3 --add-name 127.0.0.9
        wait_until on 1 drmqctl status
        add_app
        for format in librdkafka aws; do drmqctl cluster client app app --dir 1 --format "$format"; done
        seq 100 | as_app drmq-send orders
        as_app drmq-recv orders -g billing -n 40 --take 1
        on 1 drmqctl topics create single --replicas 1
        as_app drmq-send single kept
        mkdir saved
        for n in 1 2 3; do
                on "$n" drmq-snapshot rotate --own-shards "backups-$n" || [ $? = 7 ]
                mkdir "saved/$n"
                cp -r "$n"/node1.c* "saved/$n"
        done
        lose 1 2 3

        # The backups and the keys are not those of the first machine, and the others get their old files back.
        fails --new-keys first 1 restore backups-{2,3,1}
        first 1 restore backups-{2,3,1} --keys saved/3 2>warnings
        grep -e '--add-name 127.0.0.9' warnings
        cp -r saved/2 2
        chmod -R a+r 2
        join 2
        join 3
        wait_until on 3 drmqctl status
        on 3 drmqctl shards --json | jq -es 'group_by(.shard) | map(length) | sort | .[0] == 1 and (.[1:] | all(. == 3))'
        for n in 1 2 3; do
                get -u "app:$(<app/password)" "$(gateway "$n")/topics/orders"
                get -o /dev/null --oauth2-bearer "$(<saved/1/node1.cluster/metrics-token)" "https://$(secure "$n")/metrics"
        done
        fails anonymous drmqctl -b "tls://$(secure 2)" --ca app/ca.pem topics list
        [ "$(as_app drmq-recv single -e)" = kept ]
        [ "$(timeout 60 kcat -F app/librdkafka.conf -C -t single -c 1)" = kept ]
        env -i HOME="$top" AWS_CONFIG_FILE=app/aws.config AWS_EC2_METADATA_DISABLED=true timeout 60 /usr/bin/python3 -c \
                'import boto3, sys; boto3.client("sqs", endpoint_url=sys.argv[1]).create_queue(QueueName="jobs")' "$(gateway 1)"

        # Single topics: with a password that can be read only once, and on a node's socket.
        drmq-snapshot restore-topic orders backups-1 --as copy -b "tls://$(secure 2)" --ca app/ca.pem --user app --password-file <(cat app/password)
        [ "$(as_app drmq-recv copy -g billing -e | wc -l)" = 60 ]
        on 3 drmq-snapshot restore-topic single backups-{1,2,3} --as single2

        fails 'has stored data' first 1 restore backups-{2,3,1} --keys saved/3
        lose 1
        as_app drmq-send orders 101
        as_app drmq-recv orders -g billing -e | sort -n | diff - <(seq 41 101)
}

@test "incomplete backups need --accept-loss, and an interrupted restore continues only with the same backups" {
        mkdir bucket 1
        printf '[node]\ndata_dir=%s\n[cold]\nurl=file://%s\n' "$top/1/data" "$top/bucket" >1/node1.conf
        first 1 init
        add_app
        on 1 drmqctl topics create events --local-retention 1d
        as_app drmq-send events cold
        on 1 drmqctl cold flush --wait
        on 1 drmq-snapshot rotate backups --bucket "file://$top/bucket"
        mkdir saved
        cp -r 1/node1.c* saved
        lose 1

        set_up 1 restore backups --keys saved --dry-run | grep -x required=yes
        fails 'Cannot read nowhere' first 1 restore backups --keys nowhere
        [ ! -e 1 ]
        fails 'no backup' first 1 restore saved --keys saved
        cp -r saved/* 1
        fails --accept-loss first 1 restore backups
        fails --accept-loss first 1 restore backups
        [ ! -e 1/drmqd.pid ]
        fails 'has stored data' first 1 restore backups/* --accept-loss
        mkdir 1/drmqd.pid
        fails 'has not started' first 1 restore backups --accept-loss
        rmdir 1/drmqd.pid
        first 1 restore backups --accept-loss
        [ "$(as_app drmq-recv events -e)" = cold ]

        lose 1
        cp -r saved 1
        first 1 restore backups --bucket "file://$top/bucket"
        lose 1
        cp -r saved 1
        first 1 restore --from-bucket "file://$top/bucket" --accept-loss
        [ "$(as_app drmq-recv events -e)" = cold ]
}

@test "without the keys, logins survive at another address, and an unused node makes way" {
        first 1 init
        add_app
        as_app drmq-send orders kept
        on 1 drmq-snapshot create --to backup.tar.zst
        cp -r 1/node1.cluster keys
        lose 1
        mkdir 2
        drmqd --data-dir 2/data --port 0 --listen "unix:$top/2/node1.sock" 3>&- &
        echo $! >2/alone.pid
        wait_until on 2 drmqctl status
        kill $!
        wait $!
        rm 2/alone.pid

        first 2 restore backup.tar.zst --new-keys 2>warnings
        grep 'new CA' warnings
        join 3
        [ "$(drmq-recv -b "tls://$(secure 3)" --ca 2/node1.cluster/ca.pem --user app --password-file app/password orders -e)" = kept ]
        fails 'keys of another cluster' first 2 restore backup.tar.zst --keys keys
}

@test "the operator's certificates are restored" {
        tls_setup
        mkdir own
        cp "$tls"/{ca.pem,node.pem,node.key} own
        first 1 init --certificates own
        add_app
        as_app drmq-send orders kept
        on 1 drmq-snapshot rotate backups
        cp -r 1/node1.cluster keys
        lose 1
        first 1 restore backups --keys keys
        [ "$(as_app drmq-recv orders -e)" = kept ]
}

@test "restore schedules backups and drills, and join does if the cluster has them" {
        timers() { drmqctl cluster "$@" --node "test-$$" --advertise 127.0.0.1:1 --dry-run 2>&1 | sed -n 's/.*Would enable \(.*\)@.*/\1/p' | xargs; }

        [ "$(timers restore backups --new-keys)" = 'drmq-snapshot drmq-snapshot-drill' ]
        first 1 init
        [ -z "$(timers join "$(secure 1)" token)" ]
        on 1 drmqctl config set backup.interval 1d
        wait_until eval '[ "$(timers join "$(secure 1)" token)" = drmq-snapshot ]'
}

@test "keys from before a rotation restore the cluster with a warning, until they are rotated" {
        retired() { on 1 drmqctl status --json | tee status.json | jq -r '.problems[] | select(.code == "key-retired") | .text'; }
        rotate() { drmqctl cluster rotate secret --dir 1 && drmqctl cluster rotate secret --finish --dir 1; }

        first 1 init
        cp -r 1/node1.cluster old
        rotate
        cp -r 1/node1.cluster new
        prints_nothing retired
        on 1 drmq-snapshot create --cluster --to backup.tar.zst

        lose 1
        first 1 restore backup.tar.zst --keys new 2>warnings
        run ! grep outdated warnings
        prints_nothing retired

        lose 1
        first 1 restore backup.tar.zst --keys old 2>warnings
        grep 'outdated.*(secret)' warnings
        retired | grep -F '(secret)'
        rotate
        prints_nothing retired
}
