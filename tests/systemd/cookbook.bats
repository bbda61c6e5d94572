#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the recipes of docs/jobs/shell.md and the first examples of the man pages, as they are written.

load machine
use_real_jq

# The drop-in runs commands in root's home directory.
home=/root

setup_file() {
        install_drmq
        install /dev/stdin /usr/local/bin/backup <<'END'
#!/bin/sh
echo "begin $1" >>runs
while [ -e hold ]; do sleep 0.05; done
case $1 in /home*) tar -C / -cf /var/backups/home.tar "${1#/}" || exit ;; esac
echo "end $1" | tee -a runs
END
        install /dev/stdin /usr/local/bin/mail <<'END'
#!/bin/sh
[ ! -e /root/no-mail ] || { echo 'The mail system is down' >&2; exit 75; }
{ printf '<%s>' "$@"; echo; cat; } >>/var/mail/root
END
        printf '#!/bin/sh\ncp -- "$3" "${3%%.wav}.flac"\n' | install /dev/stdin /usr/local/bin/flac
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        systemctl start drmqd@node1
}

teardown() {
        systemctl -q stop 'ship-journal*'
        rm -f $home/{runs,hold,no-mail} /var/mail/root
        reset_machine
}

# recipe HEADING [N] - prints the commands of a section, or of its Nth block.
recipe() {
        awk -v heading="## $1" -v only="${2:-0}" '/^## / { here = $0 == heading }
                /^```/ { inside = here && $0 == "```sh" && (++n == only || !only); next } inside' /src/docs/jobs/shell.md | grep .
}

cook() {
        local script

        script=$(recipe "$@") && timeout 100 bash -eo pipefail -c "$script" 3>&-
}

has_output() { journal -o cat "$1" | grep -x "$2"; } # FIELD=VALUE LINE

start_backups() {
        cook cron 1
        cook cron 2
}

# run_schedule NAME TOPIC - fails if the job does.
run_schedule() {
        drmqctl schedules run "$1"
        timeout 60 drmqctl jobs wait "$2"
}

@test "cron: the backup reads a private home directory and writes to /var/backups" {
        useradd --create-home berta
        chmod 700 /home/berta
        echo secret | install -o berta -m 600 /dev/stdin /home/berta/diary
        start_backups
        drmqctl schedules alter nightly --every 1s
        wait_until has_output DRMQ_TASK=nightly 'end /home'
        drmqctl schedules pause nightly
        timeout 60 drmqctl jobs wait root.backup
        [ "$(tar -xOf /var/backups/home.tar home/berta/diary)" = secret ]
        run -0 cook cron 5
        [[ $output == *'end /home'*OK* ]]
}

@test "cron: chown and the cleaning of /tmp change the machine's files" {
        mkdir -p /srv/uploads
        touch /srv/uploads/photo /tmp/new
        install -o nobody /dev/null /tmp/old
        touch -d '10 days ago' /tmp/old
        cook cron 1
        cook cron 3
        # The hourly schedule must not fire by itself in the meantime.
        drmqctl schedules alter uploads --every 1d
        run_schedule uploads root.chores
        [ "$(stat -c %U:%G /srv/uploads/photo)" = www-data:www-data ]
        run_schedule tmp root.chores
        [ ! -e /tmp/old ]
        [ -e /tmp/new ]
}

@test "cron: a member of the group drmq can use other queues, but not root's" {
        useradd --create-home --groups drmq carl
        start_backups
        as_user carl drmq-send other hello
        run -6 as_user carl drmq-send root.backup /etc
        run -6 as_user carl drmq-send dlq.cron.root.backup /etc
        run -6 as_user carl drmqctl schedules add mine root.backup --every 1s --value /etc
        run -1 as_user carl drmqctl schedules alter nightly --value /etc
        run -6 as_user carl drmq-recv root.backup -g cron -e
        run -6 as_user carl drmqctl groups pause cron
        run -6 drmq-send -b 127.0.0.1:9092 root.backup /etc
        prints_nothing all_of root.backup
}

@test "cron: per_key = 1 does not limit the group workers" {
        start_backups
        drmq-send other --key same 1 2
        timeout 60 drmq-recv other -g workers -P 2 -n 2 --feed arg \
                --exec 'touch "$1"; until [ -e 1 ] && [ -e 2 ]; do sleep 0.05; done'
}

mails() { grep -c '^<-s>' /var/mail/root; }
has_mails() { [ "$(mails)" -ge "$1" ]; }

@test "cron: each failure is mailed once, also if mail fails at first" {
        start_backups
        cook cron 3
        cook cron 4
        drmqctl schedules pause uploads
        run_schedule tmp root.chores
        drmqctl schedules alter nightly --value /home/missing
        drmqctl schedules run nightly
        wait_until has_mails 1
        [ "$(head -n 3 /var/mail/root)" = $'<-s><Job nightly failed in root.backup><root>\n  Value: /home/missing\n  Exit status: 2' ]
        grep 'home/missing: Cannot stat' /var/mail/root
        [ "$(grep -c begin $home/runs)" -eq 1 ]

        touch $home/no-mail
        drmq-send root.chores mistyped
        wait_until logged drmq-worker@cron-mail 'The mail system is down'
        rm $home/no-mail
        wait_until has_mails 2
        grep -x '<-s><Job failed in root.chores><root>' /var/mail/root
        grep -x '  Unknown job: mistyped' /var/mail/root

        # A job that dies with its worker has no exit status.
        touch $home/hold
        drmq-send root.backup /etc
        wait_until grep -q 'begin /etc' $home/runs
        crash drmq-worker@backup
        wait_until has_mails 3
        grep -A 2 -x '  Value: /etc' /var/mail/root | xargs -d '\n' | grep -E 'Exit status: none +[^ ]'

        systemctl stop drmq-worker@cron-mail
        [ "$(mails)" -eq 3 ]
        prints_nothing drmq-recv dlq.cron.root.backup --peek -g cron-mail
        run -2 cook cron 5
        [[ $output == *'CRITICAL'*'dead 3'* ]]
}

# Prints the properties of a unit, apart from those that name it or its files. Each word gets a line, because lists have no fixed order.
settings() {
        systemctl show "$1" | grep -vE '^(Id|Names|FragmentPath|DropInPaths|Slice|Requires|After|Before|ExecStart(Ex)?)=' |
                awk -F '[= ]' '{ for (i = 2; i <= NF; i++) print $1, $i }' | sort
}

@test "the drop-in leaves nothing of the sandbox" {
        # These settings of the unit are not part of the sandbox. The drop-in must undo all others.
        kept='Description|Documentation|After|StartLimitIntervalSec|Type|ExecStart|WatchdogSec|LogRateLimit(IntervalSec|Burst)|Restart'
        kept+='|RestartSec|RestartPreventExitStatus|KillMode|TimeoutStopSec|OOMPolicy|SupplementaryGroups|StateDirectory(Mode)?|WantedBy'
        grep -E "^(\[|($kept)=)" "$(property drmq-worker@root FragmentPath)" >/etc/systemd/system/drmq-plain@.service
        override drmq-plain@root.service User=root 'WorkingDirectory=~'
        install -D -m 644 -t /etc/systemd/system/drmq-worker@root.service.d /usr/share/doc/drmq/examples/10-no-sandbox.conf
        systemctl daemon-reload
        diff <(settings drmq-plain@root) <(settings drmq-worker@root)
        diff /dev/null <(systemd-analyze verify drmq-worker@root.service 2>&1)

        # The kernel also treats the command like that of any other service of root.
        install /dev/stdin /usr/local/bin/describe <<'END'
#!/bin/sh
grep -E '^(Umask|Uid|Gid|Cap|NoNewPrivs|Seccomp)' /proc/self/status
readlink /proc/self/ns/*
echo "$HOME $PWD"
END
        printf '%s\n' topic=root group=root command=describe >/etc/drmq/workers/root.conf
        systemctl start drmq-worker@root
        drmq-send root 1 --wait-result --result-group root --timeout 60s >actual
        systemd-run -q --pipe --wait -p User=root -p 'WorkingDirectory=~' describe </dev/null | diff -B - actual
}

@test "the drop-in can be added to a worker that has run in the sandbox, and with another user" {
        useradd --create-home dora
        printf '%s\n' topic=who group=workers 'command=echo "$(id -un) $HOME $PWD"' >/etc/drmq/workers/backup.conf
        who() { drmq-send who 1 --wait-result --timeout 60s; }
        systemctl start drmq-worker@backup
        [[ $(who) == 'drmq-w-backup '* ]]
        sed -n '/^\.Ss Running without/,/^\.Ss The user/{/^\.Bd/,/^\.Ed/{/^\./!p}}' /src/man/drmq-worker.5 |
                sed "s/\\\\e/\\\\/; s/\\\\(aq/'/g" | bash -e
        [ "$(who)" = 'root /root /root' ]
        override drmq-worker@backup.service User=dora
        systemctl restart drmq-worker@backup
        [ "$(who)" = 'dora /home/dora /home/dora' ]
}

@test "at" {
        start_backups
        run -0 cook at
        [ "${lines[-1]}" = 'end /etc' ]
        wait_until has_output DRMQ_JOB=backup-17 'end /etc'
        timeout 60 drmqctl jobs wait root.backup
        [ "$(xargs <$home/runs)" = 'begin /etc end /etc' ]
}

@test "flock" {
        start_backups
        touch $home/hold
        cook flock
        drmq-send root.backup /last
        wait_until grep -q /last $home/runs
        rm $home/hold
        timeout 60 drmqctl jobs wait root.backup
        [ "$(grep -c 'begin /var/www' $home/runs)" -eq 1 ]
        [ "$(grep -E 'mail|log' $home/runs | xargs)" = 'begin /var/mail end /var/mail begin /var/log end /var/log' ]
}

@test "xargs" {
        touch -- {1..20}.wav 'a b.wav' '-$(false)".wav' $'two\nlines.wav'
        run -0 cook xargs
        [[ $output == *'All files are encoded'* ]]
        for file in *.wav; do [ -e "${file%.wav}.flac" ]; done
}

@test "task-spooler" {
        start_user anna
        run -0 as_user anna timeout 100 bash -ec "$(recipe task-spooler)"
        [ "${lines[-1]}" = '1 usage' ]
        run -3 as_user anna drmq-send spool mistyped --wait-result --timeout 30s

        as_user anna drmq-send spool 'touch started; tail -f /dev/null' --id endless
        wait_until test -e /home/anna/started
        run -0 as_user anna drmqctl jobs cancel spool endless
        [ "$(as_user anna drmq-send spool 'echo next' --wait-result --timeout 60s)" = next ]
        systemctl stop "user@$(id -u anna)"
}

shipped() { all_of "$1" | jq -r 'select(.SYSLOG_IDENTIFIER == "numbers").MESSAGE'; }
has_shipped() { shipped journal | grep -x "$1"; }

@test "the journal is shipped exactly once across kills and a stop of the node" {
        seq 5500 | systemd-cat -t numbers
        cook 'Ship the journal'
        wait_until has_shipped 5500
        has_property ship-journal NRestarts 0

        # The service now fails after each send, before it has saved its position.
        wait_until mkdir /var/lib/ship-journal/cursor.new
        seq 5501 5600 | systemd-cat -t numbers
        wait_until has_shipped 5600
        rmdir /var/lib/ship-journal/cursor.new
        systemctl restart ship-journal
        wait_until logged ship-journal 'not stored again'

        systemctl stop drmqd@node1
        systemctl kill --signal=KILL ship-journal
        journalctl --rotate
        seq 5601 5700 | systemd-cat -t numbers
        systemctl start drmqd@node1
        wait_until has_shipped 5700
        shipped journal | cmp - <(seq 5700)
}

common_uses() { # PAGE
        sed -n '/^\.Sh COMMON USES/,/^\.Sh DESC/{s/^\.Dl //p; /^\.Bd/,/^\.Ed/{/^\./!p}}' "/src/man/$1" | timeout 100 bash -eo pipefail
}

@test "the first examples of the pages work, and apropos finds jobs and cron" {
        touch a.wav
        echo 1 | systemd-cat -t numbers
        wait_until has_output SYSLOG_IDENTIFIER=numbers 1
        for page in drmqctl.1 drmq-send.1 drmq-send.1 drmq-snapshot.1; do common_uses $page; done
        [ "$(shipped logs)" = 1 ]

        mkdir -p man/man{1,5}
        for n in 1 5; do cp /src/man/*.$n man/man$n; done
        mandb -q "$PWD/man"
        found() { apropos -M "$PWD/man" "$1" | cut -d ' ' -f 1 | LC_ALL=C sort | xargs; }
        [ "$(found job)" = 'drmq-recv drmq-send drmq-worker drmqctl' ]
        [[ $(found cron) == *'drmq-worker drmqctl' ]]
}
