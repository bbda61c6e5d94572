#compdef drmq-recv
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-recv; lib/cli/completion/common.zsh stands behind its first line.

_arguments -s -S \
        '(-g --group)'{-g+,--group=}'[join consumer group GROUP and share the messages with its other members]:group: ' \
        '--exec=[with -g\: run COMMAND with /bin/sh for each message, passing the value on stdin]:command: ' \
        '(-P --parallel)'{-P+,--parallel=}'[with --exec\: run up to N commands at once (default 1)]:n: ' \
        '--to=[with --exec\: send each command'\''s output to TOPIC as one message]:topic:_drmq_topics' \
        '--keep-headers[with --to\: give the output the headers of the input message]' \
        '--time-limit=[with --exec\: end a command after TIME, and count a failed attempt]:time: ' \
        '--stop-timeout=[with --exec\: after SIGINT or SIGTERM, end commands that still run after TIME]:time: ' \
        '--config=[read the topics, group and command from FILE; see drmq-worker(5)]:file:_files' \
        '--no-commit[with -g\: do not acknowledge; another program does that with the lease that --json prints]' \
        '--ordered[with -g\: give each partition to one member, so that messages with the same key stay in order]' \
        '--peek[with -g\: show GROUP'\''s unacknowledged messages without consuming them]' \
        '--take=[with -g\: prefetch up to N messages per partition]:n: ' \
        '--lease=[with -g\: redeliver an unresponsive member'\''s messages after TIME (default 30s)]:time: ' \
        '--tries=[with -g\: dead-letter a message after N failed attempts (default 5)]:n: ' \
        '--backoff=[with -g\: retry delay, which doubles from MIN up to MAX (default 1s\:5min)]:min[\:max]: ' \
        '--per-key=[with -g\: let the group process up to N messages of one key at a time; 1 keeps each key in order]:value: ' \
        '--rate=[with -g\: limit the whole group to RATE messages, such as 10/s]:value: ' \
        '--concurrency=[with -g\: let the whole group process up to N messages at a time]:value: ' \
        '--single[read as a standalone consumer; with -g\: resume at GROUP'\''s committed offset and commit progress]' \
        '--from=[where to start\: beginning (default), end, a time, an offset, or -N for the last N messages]:where:(beginning end today yesterday)' \
        '--partition=[read only these partitions]:nm: ' \
        '--read-from=[replica to read from\: any (default), leader, or a node id]:node:(any leader)' \
        '--rack=[prefer a replica in RACK]:rack: ' \
        '(-e --exit-at-end)'{-e,--exit-at-end}'[exit at the current end of the topics instead of waiting for new messages]' \
        '(-n --count)'{-n+,--count=}'[exit after N messages]:n: ' \
        '--idle=[exit when no message has arrived for TIME]:time: ' \
        '--fail-if-empty[exit with status 3 if no message was received]' \
        '(-0 --null)'{-0,--null}'[end each message with NUL instead of newline]' \
        '(-f --format)'{-f+,--format=}'[print FORMAT\: %t topic, %p partition, %o offset, %k key, %v value, %T timestamp, %h headers, %d delivery, %l lease, %s state, %u uncommitted, %z tombstone, %% percent, and C escapes]:format: ' \
        '--json[print one JSON object per line]' \
        '--framed[prefix each value with its 4-byte big-endian length]' \
        '--commit-interval=[with --single -g or --ordered\: commit offsets every TIME (default 1s) and on exit]:time: ' \
        '--dir=[read a node'\''s data directory directly, whether or not drmqd is running]:dir:_files -/' \
        '--uncommitted[with --dir\: also print uncommitted messages]' \
        '--progress[show rates and totals on stderr]' \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '--timeout=[fail if a request gets no response within TIME (default 30s)]:time: ' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]' \
        '*:topic:_drmq_topics'
