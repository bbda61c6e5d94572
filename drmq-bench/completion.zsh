#compdef drmq-bench
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-bench; lib/cli/completion/common.zsh is inserted after its first line.

local -a verbs=(
        'send:measure throughput and the time to acknowledgement'
        'recv:measure how fast a topic is read'
        'latency:measure the time from publish to delivery'
        'queue:measure how fast a group acknowledges a topic'
        'failover:measure stalls while you stop nodes; check for loss'
        'help:show the options of a verb, with an example'
)

_arguments -s -S \
        '--size=[the size of a message (default 100)]:size: ' \
        '--producers=[send on N connections (default 1)]:n: ' \
        '--consumers=[receive on N connections]:n: ' \
        '--rate=[send on a fixed schedule, such as 5000/s]:rate: ' \
        '--in-flight=[allow N unacknowledged messages per connection]:n: ' \
        '--warmup=[run for TIME before measuring]:time: ' \
        '--linger=[wait up to TIME for a batch to fill]:time: ' \
        '--batch=[the maximum size of a batch (default 256K)]:size: ' \
        '--node=[read from this node]:id: ' \
        '--batch-acks[acknowledge once per poll, not per message]' \
        '--deadline=[count acknowledgements within TIME (default 1s)]:time: ' \
        '(-n --count)'{-n+,--count=}'[stop after N messages]:n: ' \
        '--duration=[stop after TIME]:time: ' \
        '--interval=[also report the rate of each period of TIME]:time: ' \
        '--progress[show progress, even if stderr is not a terminal]' \
        '--no-progress[do not show progress]' \
        '--json[print the result as one JSON object]' \
        '--table[print units, even in a pipe]' \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--timeout=[give up after TIME without progress (default 30s)]:time: ' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]' \
        '1:verb:{_describe verb verbs}' \
        '2:topic:_drmq_topics'
