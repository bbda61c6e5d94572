#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the recipes of docs/jobs/shell.md and the first examples of the man pages, as they are written.

load machine
use_real_jq

home=/var/lib/drmq-worker/backup

setup_file() {
        install_drmq
        install /dev/stdin /usr/local/bin/backup <<'END'
#!/bin/sh
echo "begin $1" >>runs
while [ -e hold ]; do sleep 0.05; done
echo "end $1" | tee -a runs
END
        printf '#!/bin/sh\ncp -- "$3" "${3%%.wav}.flac"\n' | install /dev/stdin /usr/local/bin/flac
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        systemctl start drmqd@node1
}

teardown() {
        systemctl -q stop 'ship-journal*'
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

@test "cron" {
        cook cron 1
        drmqctl schedules alter nightly --every 1s
        wait_until has_output DRMQ_TASK=nightly 'end /srv'
        run -0 cook cron 2
        [[ $output == *'end /srv'*OK* ]]
}

@test "at" {
        cook cron 1
        run -0 cook at
        [ "${lines[-1]}" = 'end /etc' ]
        wait_until has_output DRMQ_JOB=backup-17 'end /etc'
        timeout 60 drmqctl jobs wait backup
        [ "$(xargs <$home/runs)" = 'begin /etc end /etc' ]
}

@test "flock" {
        cook cron 1
        touch $home/hold
        cook flock
        drmq-send backup /last
        wait_until grep -q /last $home/runs
        rm $home/hold
        timeout 60 drmqctl jobs wait backup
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
        run -7 as_user anna drmqctl jobs cancel spool endless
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
