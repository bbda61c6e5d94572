# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-mirror; lib/cli/completion/common.bash comes before it.

_drmq_mirror() {
        local cur prev args

        _drmq_begin "--from --topics --groups -F --properties --from-ca --from-cert --from-cert-key --from-user --from-password-file --from-token-file -c --config -b --brokers --ca --cert --cert-key --user --password-file --token-file --timeout"

        case $prev in
        --from | --topics | --groups | --from-user | --user | --timeout)
                return
                ;;
        -F | --properties | -c | --config | --ca | --cert | --cert-key | --password-file | --token-file | --from-*)
                _drmq_files
                return
                ;;
        -b | --brokers)
                _drmq_brokers
                return
                ;;
        esac

        if [[ $cur == -* ]]; then
                _drmq_offer --from= --topics= --groups= -e --exit --promote --check --adopt --accept-gaps -F --properties= \
                        --from-ca= --from-cert= --from-cert-key= --from-user= --from-password-file= --from-token-file= \
                        -c --config= --progress -b --brokers= --user= --password-file= --token-file= \
                        --ca= --cert= --cert-key= --timeout= -h --help --version
                return
        fi
}
complete -F _drmq_mirror drmq-mirror
