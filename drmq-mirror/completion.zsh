#compdef drmq-mirror
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-mirror; lib/cli/completion/common.zsh follows its first line.

_arguments -s -S \
        '--from=[the source]:list: ' \
        '*--topics=[the topics to copy]:list: ' \
        '*--groups=[the groups whose offsets are copied]:list: ' \
        '(-e --exit)'{-e,--exit}'[exit when the target has caught up]' \
        '--promote[catch up, and then open the topics for writes]' \
        '--check[compare both sides, and change nothing]' \
        '--adopt[continue target topics that are not mirrors]' \
        '--accept-gaps[go on if the source has deleted uncopied messages]' \
        '(-F --properties)'{-F+,--properties=}'[the TLS and SASL properties for a Kafka source]:file:_files' \
        '--from-ca=[like --ca, for a DRMQ source]:file:_files' \
        '--from-cert=[like --cert, for a DRMQ source]:file:_files' \
        '--from-cert-key=[like --cert-key, for a DRMQ source]:file:_files' \
        '--from-user=[like --user, for a DRMQ source]:name: ' \
        '--from-password-file=[like --password-file, for a DRMQ source]:file:_files' \
        '--from-token-file=[like --token-file, for a DRMQ source]:file:_files' \
        '(-c --config)'{-c+,--config=}'[read options from FILE]:file:_files' \
        '--progress[show progress]' \
        '(-b --brokers)'{-b+,--brokers=}'[the addresses of the target]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '--timeout=[give up after TIME without progress (default 30s)]:time: ' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]'
