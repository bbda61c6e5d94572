#compdef drmq-send
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-send; lib/cli/completion/common.zsh stands behind its first line.

_arguments -s -S \
        '(-0 --null)'{-0,--null}'[split the input at NUL instead of newline]' \
        '(-D --delimiter)'{-D+,--delimiter=}'[split the input at STR, which may contain C escapes]:str: ' \
        '--file[send each FILE argument as one message]' \
        '--json[read JSON objects\: one per line, pretty-printed, or in an array]' \
        '--ignore-topic[with --json\: send everything to TOPIC, even if an object names another topic]' \
        '--framed[read messages with a 4-byte big-endian length prefix]' \
        '(-k --key)'{-k+,--key=}'[set the key of every message]:key: ' \
        '(-K --key-separator)'{-K+,--key-separator=}'[split each message into key and value at the first SEP]:sep: ' \
        '*'{-H+,--header=}'[add a header; may be repeated]:name=value: ' \
        '--partition=[send to this partition]:n: ' \
        '--partitioner=[how keys map to partitions\: murmur2 (default), crc32 or round-robin]:rule:(murmur2 crc32 round-robin)' \
        '(-z --compress)'{-z+,--compress=}'[compress batches\: none (default), gzip, snappy, lz4 or zstd]:codec:(none gzip snappy lz4 zstd)' \
        '--acks=[acknowledgement to wait for\: all or -1 (a quorum; default), leader or 1, none or 0]:level:(all leader none)' \
        '--linger=[wait up to TIME to fill a batch (default 5ms)]:time: ' \
        '--batch=[send a batch when it reaches SIZE (default 256K)]:size: ' \
        '--rate=[send at most N messages per second, minute or hour]:rate: ' \
        '--delay=[delay delivery to consumer groups by TIME]:time: ' \
        '--at=[delay delivery to consumer groups until WHEN]:when: ' \
        '--tombstone[send a tombstone for each key in the input]' \
        '--ttl=[do not deliver messages that are older than TIME]:time: ' \
        '--priority=[0 (default) to 3; lease groups get a higher priority first]:priority:(0 1 2 3)' \
        '--id=[store the message once, however often it is sent with this ID]:id: ' \
        '--atomic[store all of the input or none of it]' \
        '--transaction-timeout=[with --atomic: abort a transaction that takes longer than TIME (default 1m)]:time: ' \
        '--offsets[print the topic, partition and offset of each message once it is stored]' \
        '--progress[show rates and totals on stderr]' \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '--timeout=[fail if a message is not acknowledged within TIME (default 30s)]:time: ' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]' \
        '1:topic:_drmq_topics' \
        '*:message or file:_files'
