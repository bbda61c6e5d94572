#compdef drmqd
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmqd; lib/cli/completion/common.zsh stands behind its first line.

_arguments -s -S \
        '--config=[read FILE instead of drmq.conf and NAME.conf in /etc/drmq]:file:_files' \
        '--node=[name of the node (default\: node1)]:name: ' \
        '--node-id=[node ID (default\: the ID stored in the data directory, or 1)]:n: ' \
        '--data-dir=[data directory (default\: /var/lib/drmq/NAME)]:dir:_files -/' \
        '*--port=[listen on 127.0.0.1\:N (default\: 9092; 0 picks a free port)]:n: ' \
        '*--listen=[listen on HOST\:PORT or unix\:PATH; may be repeated]:address: ' \
        '--advertise=[address that clients and other nodes connect to]:address: ' \
        '*--peers=[bootstrap a cluster with these nodes; N is the node ID]:nodes: ' \
        '*--join=[join an existing cluster through one of these nodes]:addresses: ' \
        '*--set=[set a configuration key; may be repeated]:key:{_drmq_keys -S =}' \
        '--check-config[list the configuration files, report problems and exit]' \
        '--reload=[make a running node reload, and wait for the result]:pid:_pids' \
        '--debug[log debug messages too]' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]'
