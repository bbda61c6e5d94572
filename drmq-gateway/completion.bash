# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-gateway; lib/cli/completion/common.bash comes before it.

_drmq_gateway() {
        # shellcheck disable=SC2034 # _drmq_begin sets args
        local cur prev args

        _drmq_begin "-b --brokers --ca --cert --cert-key --listen --https-cert --https-key --allow-host --allow-origin --timeout --client-timeout --max-body --max-memory --max-connections"

        case $prev in
        --ca | --cert | --cert-key | --https-*)
                _drmq_files
                return
                ;;
        -b | --brokers)
                _drmq_brokers
                return
                ;;
        --listen | --allow-* | --*timeout | --max-*)
                return
                ;;
        esac

        if [[ $cur == -* ]]; then
                _drmq_offer -b --brokers= \
                        --ca= --cert= --cert-key= --listen= --allow-host= --allow-origin= --timeout= --client-timeout= \
                        --max-body= --max-memory= --max-connections= --https-cert= --https-key= --list-routes -h --help --version
                return
        fi
}
complete -F _drmq_gateway drmq-gateway
