# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-snapshot; lib/cli/completion/common.bash comes before it.

_drmq_snapshot() {
        local cur prev args

        _drmq_begin "--to --dir --name --level --keep --data-dir --from-bucket --bucket --endpoint --region --credentials-file -b --brokers --ca --cert --cert-key --user --password-file --token-file --timeout"

        case $prev in
        --to)
                _drmq_files
                return
                ;;
        --dir | --data-dir)
                _drmq_folders
                return
                ;;
        --name | --level | --keep | --timeout | --from-bucket | --bucket | --endpoint | --region)
                return
                ;;
        --user)
                return
                ;;
        --ca | --cert | --cert-key | --password-file | --token-file | --credentials-file)
                _drmq_files
                return
                ;;
        -b | --brokers)
                _drmq_brokers
                return
                ;;
        esac

        if [[ $cur == -* ]]; then
                _drmq_offer --to= --dir= --name= --level= --keep= --data-dir= --accept-split --progress --json --table \
                        --from-bucket= --bucket= --endpoint= --region= --credentials-file= \
                        -b --brokers= \
                        --user= --password-file= --token-file= \
                        --ca= --cert= --cert-key= --timeout= -h --help --version
                return
        fi

        case ${args[*]} in
        '' | help)
                _drmq_offer create rotate list delete inspect verify restore help
                ;;
        rotate*)
                _drmq_folders
                ;;
        delete*)
                _drmq_offer "$(_drmq_ask drmq-snapshot list)"
                ;;
        inspect* | verify* | restore*)
                _drmq_files
                ;;
        esac
}
complete -F _drmq_snapshot drmq-snapshot
