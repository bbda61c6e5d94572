# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-bench; lib/cli/completion/common.bash comes before it.

_drmq_bench() {
        local cur prev args
        local plain="--size --producers --consumers --rate --in-flight --warmup --linger --batch --node --deadline -n --count"

        plain+=" --duration --interval --user --timeout"
        _drmq_begin "$plain -b --brokers --ca --cert --cert-key --password-file --token-file"

        [[ " $plain " != *" $prev "* ]] || return
        case $prev in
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
                _drmq_offer --size= --producers= --consumers= --rate= --in-flight= --warmup= --linger= --batch= --node= \
                        --batch-acks --deadline= -n --count= --duration= --interval= --progress --no-progress --json --table \
                        -b --brokers= --user= --password-file= --token-file= --ca= --cert= --cert-key= --timeout= \
                        -h --help --version
                return
        fi

        case ${args[*]} in
        '' | help)
                _drmq_offer send recv latency queue failover help
                ;;
        send | recv | latency | queue | failover)
                _drmq_topics
                ;;
        esac
}
complete -F _drmq_bench drmq-bench
