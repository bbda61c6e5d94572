#compdef drmq-snapshot
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-snapshot; lib/cli/completion/common.zsh stands behind its first line.

local curcontext=$curcontext state line
local -a verbs
local -A opt_args

_arguments -C -s -S \
        '--to=[create\: write an archive to FILE or URL; - is stdout]:file:_files' \
        '--dir=[create\: back up a stopped node'\''s data directory]:dir:_files -/' \
        '--name=[create\: the name of the snapshot]:name: ' \
        '--level=[create, rotate\: zstd compression level, 1 (default) to 19]:n: ' \
        '--keep=[rotate\: the number of backups to keep (default 7)]:n: ' \
        '--data-dir=[restore\: the data directory to create]:dir:_files -/' \
        '--accept-split[restore\: accept transactions that may be incomplete]' \
        '--from-bucket=[restore\: use the cold data at URL, not an archive]:url: ' \
        '--bucket=[create, rotate, verify\: check the cold data at URL]:url: ' \
        '--endpoint=[the service for s3\:// URLs]:url: ' \
        '--region=[the region of the bucket]:name: ' \
        '--credentials-file=[read the keys for the bucket from FILE]:file:_files' \
        '--progress[create, rotate, restore, verify\: show progress]' \
        '--json[print JSON, one object per line]' \
        '--table[print headers and units, even in a pipe]' \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '--timeout=[give up after TIME (default 30s)]:time: ' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]' \
        '1: :->first' \
        '*:: :->rest' && return

case $state in
first)
        verbs=(
                'create:create a snapshot on the node, or an archive (--to)'
                'rotate:add a verified backup to DIR and delete the oldest'
                'list:list the snapshots on the node, or the archives at URL'
                'delete:delete snapshots from the node'
                'inspect:show the contents of an archive'
                'verify:check an archive and the log inside it'
                'restore:create a data directory from an archive'
                'help:show the options of a verb, with an example'
        )
        _describe verb verbs
        ;;
rest)
        case $words[1] in
        rotate)
                _files -/
                ;;
        delete)
                _drmq_snapshots
                ;;
        inspect)
                _files
                ;;
        verify)
                _files
                ;;
        restore)
                _files
                ;;
        esac
        ;;
esac
