# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmqctl; lib/cli/completion/common.bash comes before it.

_drmqctl() {
        local cur prev args

        _drmq_begin "--retention --local-retention --retention-bytes --cleanup --tombstone-retention --min-compaction-lag --max-compaction-lag --max-message-bytes --timestamps --timestamp-before --timestamp-after --before --partitions --at --shard --from --to --replicas --data-dir --with --partition --delay --reason --rate --concurrency --per-key --lease --tries --backoff --breaker --interval -n --count -b --brokers --ca --cert --cert-key --user --password-file --token-file --topic --group --transactional-id --expires --label --read --write --produce --consume --requests --connections --cron --zone --every --key --value --header --priority --timeout"

        case $prev in
        --breaker)
                _drmq_offer on off default
                return
                ;;
        --concurrency | --per-key | --lease | --tries | --backoff | --partitions | --partition | --shard | --from | --replicas | --delay | --reason | --rate | --interval | -n | --count | --timeout)
                return
                ;;
        --before)
                return
                ;;
        --retention | --local-retention)
                _drmq_offer forever default
                return
                ;;
        --retention-bytes | --tombstone-retention | --m??-compaction-lag | --max-message-bytes | --timestamp-*)
                _drmq_offer default
                return
                ;;
        --timestamps)
                _drmq_offer create append default
                return
                ;;
        --state)
                _drmq_offer ready delayed retrying running dead
                return
                ;;
        --limit | --cursor)
                return
                ;;
        --cleanup)
                _drmq_offer delete compact acked
                return
                ;;
        --at)
                _drmq_offer beginning end
                return
                ;;
        --with)
                _drmq_topics
                return
                ;;
        --to)
                _drmq_offer beginning end
                _drmq_folders
                return
                ;;
        --data-dir)
                _drmq_folders
                return
                ;;
        --user | --topic | --group | --transactional-id | --expires | --label | --produce | --consume | --requests | --connections)
                return
                ;;
        --cron | --zone | --every | --key | --value | --header | --priority)
                return
                ;;
        --ca | --cert | --cert-key | --password-file | --token-file)
                _drmq_files
                return
                ;;
        -b | --brokers)
                _drmq_brokers
                return
                ;;
        esac

        if [[ $cur == -* ]]; then
                _drmq_offer --json --table --partitions= --if-not-exists --with= \
                        --min-compaction-lag= --max-compaction-lag= --max-message-bytes= --timestamps= --timestamp-before= --timestamp-after= \
                        --retention= --local-retention= --retention-bytes= --cleanup= --tombstone-retention= --before= --yes --at= --shard= --from= --groups --to= \
                        --replicas= --rack-aware --data-dir= --accept-loss --force --wait --auto --progress --partition= --delay= --reason= --rate= --state= --limit= --cursor= --interval= -n --count= -b --brokers= \
                        --user= --password-file= --token-file= --admin --monitor --no-password --topic= --group= --transactional-id= --expires= --label= --read= --write= \
                        --concurrency= --per-key= --lease= --tries= --backoff= --breaker= \
                        --produce= --consume= --requests= --connections= \
                        --cron= --zone= --every= --key= --value= --header= --priority= \
                        --ca= --cert= --cert-key= --timeout= -h --help --version
                return
        fi

        case ${args[*]} in
        '' | help)
                _drmq_offer status leader nodes shards transfer-leader balance node watch metrics dedup clean scrub cold top shell topics offsets groups jobs dlq schedules mirrors transactions whoami users acl tokens quota connections log config help
                ;;
        balance)
                _drmq_offer pause resume
                ;;
        cold)
                _drmq_offer status flush takeover accept-loss
                ;;
        scrub)
                _drmq_offer start status
                ;;
        clean)
                _drmq_offer status
                ;;
        shards)
                _drmq_offer add alter
                ;;
        'shards alter')
                _drmq_offer all
                ;;
        node)
                _drmq_offer add remove drain undrain replace recover
                ;;
        topics)
                _drmq_offer list create describe alter purge delete
                ;;
        groups)
                _drmq_offer list describe alter why reset ack nack commit pause resume delete
                ;;
        users)
                _drmq_offer list add passwd role remove
                ;;
        acl)
                _drmq_offer list allow revoke
                ;;
        tokens)
                _drmq_offer list create revoke
                ;;
        schedules)
                _drmq_offer list add pause resume run remove
                ;;
        'schedules list' | 'schedules pause' | 'schedules resume' | 'schedules run' | 'schedules remove')
                _drmq_offer "$(_drmq_ask drmqctl schedules list)"
                ;;
        mirrors)
                _drmq_offer list promote
                ;;
        'mirrors promote'*)
                _drmq_offer "$(_drmq_ask drmqctl mirrors list)"
                ;;
        transactions)
                _drmq_offer list describe abort
                ;;
        'transactions describe' | 'transactions abort')
                _drmq_offer "$(_drmq_ask drmqctl transactions list)"
                ;;
        quota)
                _drmq_offer list set remove
                ;;
        dlq)
                _drmq_offer list show retry delete redrive purge
                ;;
        jobs)
                _drmq_offer list cancel run
                ;;
        'jobs cancel')
                _drmq_topics
                ;;
        'jobs cancel '*) ;;
        'groups list'* | 'groups ack'* | 'groups nack'*) ;;
        groups\ * | jobs\ * | dlq\ *)
                if ((${#args[@]} == 2)); then
                        _drmq_offer "$(_drmq_ask drmqctl groups list | sort -u)"
                elif ((${#args[@]} == 3)); then
                        _drmq_topics
                fi
                ;;
        log)
                _drmq_offer dump verify salvage accept-loss
                ;;
        config)
                _drmq_offer show set unset
                ;;
        'topics describe'* | 'topics alter'* | 'topics purge'* | 'topics delete'* | offsets*)
                _drmq_topics
                ;;
        'log dump'* | 'log verify'* | 'log salvage'* | 'log accept-loss'*)
                _drmq_folders
                ;;
        'config show'* | 'config set' | 'config unset')
                _drmq_offer "$(_drmq_ask drmqctl config show)"
                ;;
        esac
}
complete -F _drmqctl drmqctl
