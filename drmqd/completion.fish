# SPDX-License-Identifier: Apache-2.0
#
# fish completion of drmqd; lib/cli/completion/common.fish comes before it.

complete -c drmqd -f

complete -c drmqd -l config -r -F -d 'read FILE instead of drmq.conf and NAME.conf in /etc/drmq'
complete -c drmqd -l node -x -d 'name of the node (default: node1)'
complete -c drmqd -l node-id -x -d 'node ID (default: the ID stored in the data directory, or 1)'
complete -c drmqd -l data-dir -x -a '(__fish_complete_directories)' -d 'data directory (default: /var/lib/drmq/NAME)'
complete -c drmqd -l port -x -d 'listen on 127.0.0.1:N (default: 9092; 0 picks a free port)'
complete -c drmqd -l listen -x -d 'listen on HOST:PORT or unix:PATH; may be repeated'
complete -c drmqd -l advertise -x -d 'address that clients and other nodes connect to'
complete -c drmqd -l peers -x -d 'bootstrap a cluster with these nodes; N is the node ID'
complete -c drmqd -l join -x -d 'join an existing cluster through one of these nodes'
complete -c drmqd -l set -x -a '(__drmq_ask drmqctl config show)=' -d 'set a configuration key; may be repeated'
complete -c drmqd -l check-config -d 'list the configuration files, report problems and exit'
complete -c drmqd -l reload -x -a '(__fish_complete_pids)' -d 'make a running node reload, and wait for the result'
complete -c drmqd -l debug -d 'log debug messages too'
complete -c drmqd -s h -l help -d 'show this help'
complete -c drmqd -l version -d 'show the version'
