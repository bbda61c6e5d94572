#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The journal, status line, watchdog and credentials of drmq-worker@.service.
# shellcheck disable=SC2016 # the jobs expand their own variables

load machine
load ../lib/tls

unit=drmq-worker@jobs.service
home=/var/lib/drmq-worker/jobs

setup_file() { install_drmq; }
setup() { systemctl start drmqd@node1; }

teardown() {
        systemctl kill --signal=CONT systemd-journald
        reset_machine
}

# worker [LINE]... - starts a worker whose jobs are shell commands.
worker() {
        printf '%s\n' topic=jobs group=g command=sh 'journal = yes' backoff=1ms:1ms "$@" >/etc/drmq/workers/jobs.conf
        systemctl start "$unit"
}

has_entry() { [ -n "$(journal "$@")" ]; }
has_status() { has_property "$unit" StatusText "$1"; }
blocks='until [ -e go ]; do sleep 0.1; done'

@test "lines are logged as they come with the fields of their job, which output cannot forge" {
        worker parallelism=2
        drmq-send jobs --id backup-17 -H drmq-task=nightly "echo begun; $blocks; printf oops >&2; exit \$((2 - DRMQ_ATTEMPT))"
        wait_until has_entry DRMQ_JOB=backup-17 MESSAGE=begun
        drmq-send jobs -H $'drmq-task=x\nDRMQ_JOB=backup-17' 'printf "a\nDRMQ_JOB=backup-17\n\nb\0c"; exit 100'
        touch "$home/go"
        wait_until has_entry DRMQ_JOB=0:1 DRMQ_OUTCOME=dead DRMQ_EXIT_STATUS=100
        wait_until has_entry DRMQ_TASK=nightly DRMQ_OUTCOME=done
        diff - <(journal DRMQ_JOB=backup-17 -o json | jq -r '"\(.DRMQ_ATTEMPT) \(.DRMQ_STREAM) \(.DRMQ_OUTCOME // .MESSAGE)"') <<'END'
1 stdout begun
1 stderr oops
1 worker Message 0 of jobs/0, task nightly, delivery 1: the command failed with exit status 1
1 worker failed
2 stdout begun
2 stderr oops
2 worker done
END
        journal -u "$unit" DRMQ_POSITION=0:0 DRMQ_TOPIC=jobs DRMQ_GROUP=g DRMQ_EXIT_STATUS=1 -o json | jq -es '.[0].DRMQ_DURATION_USEC | tonumber > 0'
        [ "$(journal DRMQ_JOB=0:1 DRMQ_STREAM=stdout -o json | jq -cs 'map(.MESSAGE)')" = '["a","DRMQ_JOB=backup-17","",[98,0,99]]' ]
}

@test "long lines are split between characters, also after a restart of the journal, and a schedule names its jobs" {
        worker
        drmq-send jobs true
        wait_until has_entry DRMQ_OUTCOME=done
        systemctl restart systemd-journald
        drmq-send jobs 'printf x; yes € | head -n 100000 | tr -d "\n"'
        wait_until has_entry DRMQ_JOB=0:1 DRMQ_OUTCOME=done
        journal DRMQ_STREAM=stdout -o json | jq -es 'length == 7 and (map(.MESSAGE) | add) == "x" + "€" * 100000'
        drmqctl schedules add tick jobs --every 1s --value 'echo tock'
        wait_until has_entry DRMQ_TASK=tick MESSAGE=tock
}

@test "output for a topic or a file is not logged" {
        worker to=out
        drmq-send jobs 'echo secret; echo note >&2'
        wait_until has_entry DRMQ_OUTCOME=done
        has_entry DRMQ_JOB=0:0 MESSAGE=note
        [ "$(all_of out)" = secret ]

        systemctl stop "$unit"
        override "$unit" "StandardOutput=file:$BATS_TEST_TMPDIR/out" StandardError=journal
        worker
        drmq-send jobs 'echo secret'
        wait_until grep -q secret "$BATS_TEST_TMPDIR/out"
        run ! logged "$unit" secret
}

@test "a journal that hangs slows the command, but costs no lease and no line" {
        worker lease=2s parallelism=2 tries=1
        drmq-send jobs "touch begun; $blocks; seq -f %050g 12000; touch printed"
        wait_until test -e "$home/begun"
        systemctl kill --signal=STOP systemd-journald
        touch "$home/go"
        drmq-send jobs false
        let_time_pass 5 'longer than two leases'
        [ ! -e "$home/printed" ]
        systemctl kill --signal=CONT systemd-journald
        wait_until has_entry DRMQ_OUTCOME=done DRMQ_ATTEMPT=1
        cmp <(journal DRMQ_STREAM=stdout -o cat) <(seq -f %050g 12000)
        [ "$(all_of dlq.g.jobs)" = false ]
}

@test "the status line counts jobs, and the watchdog ends a worker that hangs, but not one that waits" {
        override "$unit" WatchdogSec=3s WatchdogSignal=KILL RestartSec=0
        worker tries=1 to=out
        drmq-send jobs '! env | grep -E "^(NOTIFY|WATCHDOG)_"' false "$blocks; echo output"
        wait_until has_status 'Ready; 1 running, 1 succeeded, 1 failed'
        systemctl stop drmqd@node1
        touch "$home/go" # storing the output is a blocking call
        wait_until has_status 'Waiting for a node;*'
        let_time_pass 4 'longer than WatchdogSec'
        has_property "$unit" NRestarts 0
        systemctl start drmqd@node1
        wait_until has_status 'Ready; 0 running*'
        systemctl kill --kill-who=main --signal=STOP "$unit"
        wait_until logged "$unit" 'Watchdog timeout'
}

@test "a worker logs in over TLS with credentials that only root can read" {
        tls_setup
        install -o drmq -m 600 "$tls"/node.{pem,key} /etc/drmq/
        configure node1 '[node]' listen=tls://127.0.0.1:9093 '[tls]' certificate_file=/etc/drmq/node.pem key_file=/etc/drmq/node.key
        systemctl restart drmqd@node1
        echo 'a long password' | install -m 600 /dev/stdin /etc/drmq/password
        drmqctl users add robot --password-file /etc/drmq/password
        drmqctl acl allow robot read --topic jobs
        drmqctl acl allow robot read --group g
        drmq-send jobs 'echo "$DRMQ_USER"'
        override "$unit" LoadCredential=password:/etc/drmq/password "LoadCredential=ca:$tls/ca.pem"
        worker brokers=tls://127.0.0.1:9093 user=robot password_file=password ca=ca
        wait_until has_entry DRMQ_JOB=0:0 MESSAGE=robot
}
