# SPDX-License-Identifier: Apache-2.0
#
# fish completion of drmq-snapshot; lib/cli/completion/common.fish comes before it.

complete -c drmq-snapshot -f
complete -c drmq-snapshot -n __fish_use_subcommand -a help -d 'show the options of a verb, with an example'
complete -c drmq-snapshot -n __fish_use_subcommand -a create -d 'create a snapshot on the node, or an archive (--to)'
complete -c drmq-snapshot -n __fish_use_subcommand -a rotate -d 'add a verified backup to DIR and delete the oldest'
complete -c drmq-snapshot -n __fish_use_subcommand -a list -d 'list the snapshots on the node, or the archives at URL'
complete -c drmq-snapshot -n __fish_use_subcommand -a delete -d 'delete snapshots from the node'
complete -c drmq-snapshot -n __fish_use_subcommand -a inspect -d 'show the contents of an archive'
complete -c drmq-snapshot -n __fish_use_subcommand -a verify -d 'check an archive and the log inside it'
complete -c drmq-snapshot -n __fish_use_subcommand -a restore -d 'create a data directory from an archive'
complete -c drmq-snapshot -n '__fish_seen_subcommand_from delete' -a '(__drmq_ask drmq-snapshot list)'
complete -c drmq-snapshot -n '__fish_seen_subcommand_from rotate' -a '(__fish_complete_directories)'
complete -c drmq-snapshot -n '__fish_seen_subcommand_from inspect' -F
complete -c drmq-snapshot -n '__fish_seen_subcommand_from verify' -F
complete -c drmq-snapshot -n '__fish_seen_subcommand_from restore' -F

complete -c drmq-snapshot -l to -r -F -d 'create: write an archive to FILE or URL; - is stdout'
complete -c drmq-snapshot -l dir -x -a '(__fish_complete_directories)' -d 'create: back up a stopped node\'s data directory'
complete -c drmq-snapshot -l name -x -d 'create: the name of the snapshot'
complete -c drmq-snapshot -l level -x -d 'create, rotate: zstd compression level, 1 (default) to 19'
complete -c drmq-snapshot -l keep -x -d 'rotate: the number of backups to keep (default 7)'
complete -c drmq-snapshot -l data-dir -x -a '(__fish_complete_directories)' -d 'restore: the data directory to create'
complete -c drmq-snapshot -l accept-split -d 'restore: accept transactions that may be incomplete'
complete -c drmq-snapshot -l from-bucket -x -d 'restore: use the cold data at URL, not an archive'
complete -c drmq-snapshot -l bucket -x -d 'create, rotate, verify: check the cold data at URL'
complete -c drmq-snapshot -l endpoint -x -d 'the service for s3:// URLs'
complete -c drmq-snapshot -l region -x -d 'the region of the bucket'
complete -c drmq-snapshot -l credentials-file -r -F -d 'read the keys for the bucket from FILE'
complete -c drmq-snapshot -l progress -d 'create, rotate, restore, verify: show progress'
complete -c drmq-snapshot -l json -d 'print JSON, one object per line'
complete -c drmq-snapshot -l table -d 'print headers and units, even in a pipe'
complete -c drmq-snapshot -s b -l brokers -x -a '(__drmq_brokers)' -d 'broker addresses: host:port,unix:/path,...'
complete -c drmq-snapshot -l ca -r -F -d 'verify TLS brokers with these CAs'
complete -c drmq-snapshot -l cert -r -F -d 'present this client certificate'
complete -c drmq-snapshot -l cert-key -r -F -d 'the private key of --cert'
complete -c drmq-snapshot -l user -x -d 'log in as this user'
complete -c drmq-snapshot -l password-file -r -F -d 'read the password of --user from FILE'
complete -c drmq-snapshot -l token-file -r -F -d 'log in with the token in FILE'
complete -c drmq-snapshot -l timeout -x -d 'give up after TIME (default 30s)'
complete -c drmq-snapshot -s h -l help -d 'show this help'
complete -c drmq-snapshot -l version -d 'show the version'
