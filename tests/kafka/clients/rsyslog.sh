#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# rsyslog's omkafka and imkafka for scenario.py. Its files are in the current directory.
set -euo pipefail

name=$PWD/$2.$1
brokers="[\"${KAFKA//,/\",\"}\"]"
rsyslogd=("$RSYSLOG_DIR/rsyslogd" -n -M "$RSYSLOG_DIR" -f "$name.conf" -i "$name.pid")

if [ "$1" = consume ]; then
        cat >"$name.conf" <<END
module(load="imkafka")
template(name="line" type="string" string="%rawmsg%\n")
input(type="imkafka" broker=$brokers topic="$2" consumergroup="$2" ruleset="print")
ruleset(name="print") { action(type="omfile" file="$name.out" template="line") }
action(type="omfile" file="$name.err")
END
        exec "${rsyslogd[@]}"
fi

settings=${IDEMPOTENT:+'confParam=["enable.idempotence=true"]'}
cat >"$name.conf" <<END
module(load="imtcp")
module(load="omkafka")
template(name="line" type="string" string="%rawmsg%")
input(type="imtcp" address="127.0.0.1" port="0" listenPortFileName="$name.port" supportOctetCountedFraming="off" ruleset="send")
ruleset(name="send") { action(type="omkafka" broker=$brokers topic="$2" template="line" $settings) }
action(type="omfile" file="$name.err")
END
# rsyslogd does not say when it has delivered everything, so it stays until scenario.py kills the process group.
"${rsyslogd[@]}" &
mkfifo "$name.pause"
# It writes the number of its port before it listens there.
until [ -s "$name.port" ] && { exec {input}>"/dev/tcp/127.0.0.1/$(<"$name.port")"; } 2>/dev/null; do
        kill -0 $!
        read -r -t 0.05 _ <>"$name.pause" || true
done
cat >&"$input"
