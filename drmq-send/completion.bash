# SPDX-License-Identifier: Apache-2.0
#
# bash completion of drmq-send; lib/cli/completion/common.bash comes before it.

_drmq_send() {
        local cur prev args

        _drmq_begin "-D --delimiter -k --key -K --key-separator -H --header --partition --partitioner -z \
                --compress --acks --linger --batch --rate --delay --at --ttl --priority --id -b --brokers --ca --cert --cert-key --user --password-file --token-file --timeout --transaction-timeout"

        case $prev in
        -D | --delimiter | -k | --key | -K | --key-separator | -H | --header | --partition | --linger | \
                --batch | --rate | --delay | --at | --ttl | --priority | --id | --timeout | --transaction-timeout)
                return
                ;;
        --partitioner)
                _drmq_offer murmur2 crc32 round-robin
                return
                ;;
        -z | --compress)
                _drmq_offer none gzip snappy lz4 zstd
                return
                ;;
        --acks)
                _drmq_offer all leader none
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
                _drmq_offer -0 --null -D --delimiter= --file --json --ignore-topic --framed \
                        -k --key= -K --key-separator= \
                        -H --header= --partition= --partitioner= -z --compress= --acks= --linger= --batch= \
                        --rate= --delay= --at= --ttl= --priority= --id= --tombstone --atomic --transaction-timeout= --offsets --progress -b --brokers= \
                        --user= --password-file= --token-file= \
                        --ca= --cert= --cert-key= --timeout= \
                        -h --help --version
                return
        fi

        if [[ ${#args[@]} -eq 0 ]]; then
                _drmq_topics
        elif [[ " $COMP_LINE " == *' --file '* ]]; then
                _drmq_files
        fi
}
complete -F _drmq_send drmq-send
