#compdef drmqctl
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmqctl; lib/cli/completion/common.zsh stands behind its first line.

local curcontext=$curcontext state line
local -a verbs
local -A opt_args

_arguments -C -s -S \
        '--json[print JSON, one object per line]' \
        '--table[print headers and units, even in a pipe]' \
        '--partitions=[topics create, alter\: number of partitions]:n: ' \
        '--if-not-exists[topics create, users add, schedules add\: allow a repeat]' \
        '--with=[topics create\: use the same shards as TOPIC]:topic:_drmq_topics' \
        '--retention=[topics create, alter\: keep messages for TIME, or forever]:time:(forever default)' \
        '--retention-bytes=[topics create, alter\: trim each partition to SIZE]:size:(default)' \
        '--cleanup=[topics create, alter\: delete (default), compact or acked]:policy:(delete compact acked)' \
        '--min-compaction-lag=[topics create, alter\: compact no message younger than TIME]:time:(default)' \
        '--max-compaction-lag=[topics create, alter\: start to compact after at most TIME]:time:(default)' \
        '--max-message-bytes=[topics create, alter\: reject messages larger than SIZE]:size:(default)' \
        '--timestamps=[topics create, alter\: create (default) or append time]:type:(create append default)' \
        '--timestamp-before=[topics create, alter\: reject timestamps older than TIME]:time:(default)' \
        '--timestamp-after=[topics create, alter\: reject timestamps over TIME ahead]:time:(default)' \
        '--local-retention=[topics create, alter\: move older messages to the bucket]:time:(forever default)' \
        '--tombstone-retention=[topics create, alter\: keep tombstones for TIME (default 1d)]:time:(default)' \
        '--before=[topics purge\: only messages before this offset or time]:where: ' \
        '--yes[do not ask for confirmation]' \
        '--at=[offsets\: beginning, end (default), or a time]:when:(beginning end)' \
        '--shard=[log dump, node recover\: only this shard]:n: ' \
        '--from=[log dump\: start at this entry]:index: ' \
        '--groups[log dump\: show segment headers, group commits and footers instead of entries]' \
        '--to=[log salvage\: the directory to create; transfer-leader\: the new leader; groups reset\: beginning, end, an offset, -N or a time]:where:->where' \
        '--auto[transfer-leader\: let the balancer choose the leader again]' \
        '--partition=[topics purge, groups why, commit, reset\: the partition]:n: ' \
        '--delay=[groups nack\: redeliver after TIME]:time: ' \
        '--reason=[groups nack\: why the attempt failed]:text: ' \
        '--rate=[dlq redrive, groups alter\: maximum message rate]:rate: ' \
        '--concurrency=[groups alter\: lease up to N messages at a time, or none]:value: ' \
        '--per-key=[groups alter\: lease up to N messages of one key, or none]:value: ' \
        '--lease=[groups alter\: the time of a lease (default 30s)]:value: ' \
        '--tries=[groups alter\: dead-letter after N failures (default 5)]:value: ' \
        '--backoff=[groups alter\: retry delay (default 1s\:5min)]:value: ' \
        '--breaker=[groups alter\: pause if most messages become dead letters]:value:(on off default)' \
        '--state=[jobs list\: ready, delayed, retrying, running or dead]:state:(ready delayed retrying running dead)' \
        '--limit=[jobs list\: show at most N jobs (default 100)]:number: ' \
        '--cursor=[jobs list\: continue an earlier listing]:cursor: ' \
        '--interval=[top\: refresh every TIME (default 1s)]:time: ' \
        '(-n --count)'{-n+,--count=}'[top\: print N reports (default 1) and exit]:n: ' \
        '--replicas=[topics create, shards add, alter\: number of replicas]:n: ' \
        '--rack-aware[topics create\: put each replica in another rack]' \
        '--data-dir=[node recover\: data directory of a surviving node]:dir:_files -/' \
        '--accept-loss[node recover\: perform the recovery; data that only other nodes had is lost]' \
        '--wait[clean, scrub start, cold flush\: wait until it is finished]' \
        '--progress[clean, scrub start, log verify, salvage\: show progress]' \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '--user=[log in as this user]:name: ' \
        '--password-file=[read the password of --user from FILE]:file:_files' \
        '--token-file=[log in with the token in FILE]:file:_files' \
        '--admin[users add\: make the user an administrator]' \
        '--monitor[users add\: let the user see all names and metrics]' \
        '--no-password[users add, passwd\: the user has no password]' \
        '*--topic=[acl allow, revoke\: topics; repeatable]:pattern: ' \
        '*--group=[acl allow, revoke\: groups; repeatable]:pattern: ' \
        '*--transactional-id=[acl allow, revoke\: transactional ids; repeatable]:pattern: ' \
        '--expires=[tokens create\: expire after TIME (default never)]:time: ' \
        '--label=[tokens create\: a note for tokens list]:text: ' \
        '--read=[tokens create\: it can only read TOPIC]:topic: ' \
        '--write=[tokens create\: it can only write to TOPIC]:topic: ' \
        '--force[mirrors promote, cold takeover\: even if data may be lost]' \
        '--cron=[schedules add\: fire at these times]:cron: ' \
        '--zone=[schedules add\: time zone of --cron (default UTC)]:zone: ' \
        '--every=[schedules add\: fire at this interval]:every: ' \
        '--key=[schedules add\: key of the message]:key: ' \
        '--value=[schedules add\: value of the message (default empty)]:value: ' \
        '*--header=[schedules add\: a header; repeatable]:header: ' \
        '--priority=[schedules add\: priority from 0 (default) to 3]:priority: ' \
        '--produce=[quota set\: bytes in, such as 10M/s, or none]:limit: ' \
        '--consume=[quota set\: bytes out, such as 10M/s, or none]:limit: ' \
        '--requests=[quota set\: requests, such as 500/s, or none]:limit: ' \
        '--connections=[quota set\: connections, or none]:limit: ' \
        '--timeout=[give up after TIME (default 30s)]:time: ' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]' \
        '1: :->first' \
        '*:: :->rest' && return

case $state in
where)
        compadd beginning end
        _files -/
        ;;
first)
        verbs=(
                'status:show cluster health; exit status 0 healthy, 1 degraded, 5 no quorum'
                'leader:show the leader of each shard, or of one shard'
                'nodes:list the nodes and the links between them'
                'shards:list the replicas of each shard and their lag'
                'transfer-leader:move the leadership of a shard to another node'
                'balance:show how even the cluster is, and the planned and running moves'
                'node:add, remove, drain, undrain, replace, recover'
                'watch:follow elections, membership changes and lag'
                'metrics:print node metrics in Prometheus format'
                'dedup:show how many de-duplication ids each shard remembers, and for how long'
                'clean:free the disk space of deleted messages now, on all nodes'
                'scrub:start, status'
                'cold:status, flush, takeover, accept-loss'
                'top:show rates, leaders, lag and leases live'
                'shell:send, receive and acknowledge messages interactively or from a script on stdin'
                'topics:list, create, describe, alter, purge, delete'
                'offsets:show the offset of each partition of a topic'
                'groups:list, describe, alter, why, reset, ack, nack, commit, pause, resume, delete'
                'jobs:list, cancel, run'
                'dlq:list, show, retry, delete, redrive, purge'
                'whoami:show the user and the role that the node sees'
                'users:list, add, passwd, role, remove'
                'acl:list, allow, revoke'
                'tokens:list, create, revoke'
                'schedules:list, add, pause, resume, run, remove'
                'mirrors:list, promote'
                'transactions:list, describe, abort'
                'quota:list, set, remove'
                'connections:list who is connected, on all nodes'
                'log:dump, verify, salvage, accept-loss'
                'config:show, set, unset'
                'help:show the options of a verb, with an example'
        )
        _describe verb verbs
        ;;
rest)
        case $words[1] in
        topics)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list all topics'
                                'create:create topics; - reads names from stdin'
                                'describe:show a topic and its partitions'
                                'alter:change the settings of a topic, or add partitions'
                                'purge:delete the oldest messages of a topic, or all of them'
                                'delete:delete topics and all of their messages'
                        )
                        _describe verb verbs
                elif [[ $words[2] == (describe|alter|purge|delete) ]]; then
                        _drmq_topics
                fi
                ;;
        balance)
                if ((CURRENT == 2)); then
                        verbs=(
                                'pause:stop starting moves and replacing dead nodes'
                                'resume:end a pause'
                        )
                        _describe verb verbs
                fi
                ;;
        cold)
                if ((CURRENT == 2)); then
                        verbs=(
                                'status:show local and cold bytes, the upload lag and errors'
                                'flush:upload messages to the bucket now, and remove their local copies'
                                'takeover:let a restored cluster write to the bucket of the original'
                                'accept-loss:give up the messages in missing or corrupt objects'
                        )
                        _describe verb verbs
                fi
                ;;
        scrub)
                if ((CURRENT == 2)); then
                        verbs=(
                                'start:verify all files now, on all nodes, and repair what is corrupt'
                                'status:show the scrubber of each node, and what is corrupt'
                        )
                        _describe verb verbs
                fi
                ;;
        clean)
                if ((CURRENT == 2)); then
                        verbs=(
                                'status:show the cleaner of each replica'
                        )
                        _describe verb verbs
                fi
                ;;
        shards)
                if ((CURRENT == 2)); then
                        verbs=(
                                'add:add a data shard'
                                'alter:change the number of replicas of a shard'
                        )
                        _describe verb verbs
                elif [[ $words[2] == alter ]]; then
                        compadd all
                fi
                ;;
        node)
                if ((CURRENT == 2)); then
                        verbs=(
                                'add:allow a new node to join the cluster'
                                'remove:move all replicas off a node and remove it permanently'
                                'drain:move leaderships and replicas to other nodes'
                                'undrain:cancel a drain or a removal in progress'
                                'replace:replace a node whose disk is lost with an empty one'
                                'recover:recover from a permanent loss of quorum'
                        )
                        _describe verb verbs
                fi
                ;;
        groups)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list consumer groups with their topics and lag'
                                'describe:show a group with its partitions, members and leases'
                                'alter:change the settings and limits of a group'
                                'why:show the delivery state of a message in a group'
                                'reset:move a group to another offset'
                                'ack:acknowledge messages; drmq-recv --no-commit --json prints their leases'
                                'nack:mark messages as failed so that they are redelivered'
                                'commit:set the committed offset of a standalone consumer'
                                'pause:stop delivering messages to a group'
                                'resume:resume delivery to a paused group'
                                'delete:delete a group and its progress'
                        )
                        _describe verb verbs
                elif [[ $words[2] == (describe|alter|why|reset|commit|pause|resume|delete) ]]; then
                        if ((CURRENT == 3)); then
                                _drmq_groups
                        elif ((CURRENT == 4)); then
                                _drmq_topics
                        fi
                fi
                ;;
        users)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list users'
                                'add:add a user'
                                'passwd:change the password of a user'
                                'role:make a user an admin, a monitor or a plain user'
                                'remove:remove a user and close its connections'
                        )
                        _describe verb verbs
                fi
                ;;
        acl)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list permission rules'
                                'allow:grant rights on topics or groups'
                                'revoke:take rights away'
                        )
                        _describe verb verbs
                fi
                ;;
        schedules)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list schedules with their state and next time'
                                'add:append a message to a topic at recurring times'
                                'pause:stop a schedule until it is resumed'
                                'resume:continue a schedule with its next occurrence'
                                'run:append the message of a schedule now'
                                'remove:remove a schedule'
                        )
                        _describe verb verbs
                fi
                ;;
        mirrors)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list mirrored topics with their source, state and lag'
                                'promote:stop mirroring topics, and accept writes'
                        )
                        _describe verb verbs
                fi
                ;;
        transactions)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list transactional ids and their state'
                                'describe:show a transaction and its partitions'
                                'abort:abort an open transaction'
                        )
                        _describe verb verbs
                fi
                ;;
        quota)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list quotas'
                                'set:limit a user on each node'
                                'remove:remove all quotas of a user'
                        )
                        _describe verb verbs
                fi
                ;;
        tokens)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list bearer tokens'
                                'create:print a new bearer token with the rights of a user'
                                'revoke:revoke a token and close its connections'
                        )
                        _describe verb verbs
                fi
                ;;
        jobs)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:list the jobs of a lease group that are in one state'
                                'cancel:keep jobs from being delivered to any lease group'
                                'run:make delayed or retrying jobs due now'
                        )
                        _describe verb verbs
                elif [[ $words[2] == cancel ]]; then
                        ((CURRENT == 3)) && _drmq_topics
                elif ((CURRENT == 3)); then
                        _drmq_groups
                elif ((CURRENT == 4)); then
                        _drmq_topics
                fi
                ;;
        dlq)
                if ((CURRENT == 2)); then
                        verbs=(
                                'list:count dead letters by group and topic'
                                'show:show dead letters and why they failed'
                                'retry:queue dead letters again, for this group only'
                                'delete:delete single dead letters'
                                'redrive:resend each dead letter to its topic once; every group that reads the topic receives it again'
                                'purge:delete dead letters'
                        )
                        _describe verb verbs
                elif [[ $words[2] == (list|show|retry|delete|redrive|purge) ]]; then
                        if ((CURRENT == 3)); then
                                _drmq_groups
                        elif ((CURRENT == 4)); then
                                _drmq_topics
                        fi
                fi
                ;;
        log)
                if ((CURRENT == 2)); then
                        verbs=(
                                'dump:print the log entries in a data directory'
                                'verify:check every byte of a data directory; exit status 0 intact, 1 corrupt'
                                'salvage:copy all intact data to a new data directory'
                                'accept-loss:accept data loss on a stopped node so that it can store messages again'
                        )
                        _describe verb verbs
                elif [[ $words[2] == (dump|verify|salvage|accept-loss) ]]; then
                        _files -/
                fi
                ;;
        config)
                if ((CURRENT == 2)); then
                        verbs=(
                                'show:show configuration values and their sources'
                                'set:set a key on all nodes that do not override it'
                                'unset:remove a cluster-wide setting'
                        )
                        _describe verb verbs
                elif [[ $words[2] == show || CURRENT -eq 3 ]]; then
                        _drmq_keys
                fi
                ;;
        offsets)
                _drmq_topics
                ;;
        esac
        ;;
esac
