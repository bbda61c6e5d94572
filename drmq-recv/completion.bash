# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-recv; lib/cli/completion/common.bash comes before it.

_drmq_recv() {
        local cur prev args

        _drmq_begin "-g --group --exec -P --parallel --to --take --lease --tries --backoff --per-key --rate --concurrency --from --partition --read-from --rack -n --count --idle -f --format --commit-interval --dir -b \
                --brokers --ca --cert --cert-key --user --password-file --token-file --timeout --time-limit --stop-timeout --config"

        case $prev in
        -g | --group | --exec | -P | --parallel | --take | --lease | --tries | --backoff | --per-key | --rate | --concurrency | --partition | --rack | -n | --count | --idle | -f | --format | --commit-interval | --timeout | --time-limit | --stop-timeout)
                return
                ;;
        --to)
                _drmq_topics
                return
                ;;
        --from)
                _drmq_offer beginning end today yesterday
                return
                ;;
        --read-from)
                _drmq_offer any leader
                return
                ;;
        --config)
                _drmq_files
                return
                ;;
        --dir)
                _drmq_folders
                return
                ;;
        --user)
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
                _drmq_offer -g --group= --ordered --exec= -P --parallel= --to= --keep-headers --no-commit --peek --take= --lease= --tries= --backoff= \
                        --per-key= --rate= --concurrency= \
                        --single --from= --partition= --read-from= --rack= -e --exit-at-end -n --count= --idle= \
                        --fail-if-empty -0 --null -f --format= --json --framed --commit-interval= --dir= \
                        --time-limit= --stop-timeout= --config= --uncommitted --progress -b --brokers= \
                        --user= --password-file= --token-file= \
                        --ca= --cert= --cert-key= --timeout= -h --help --version
                return
        fi

        _drmq_topics
}
complete -F _drmq_recv drmq-recv
