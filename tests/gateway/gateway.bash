# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers for the suites of drmq-gateway. Loading this file also loads ../lib/drmq and ../lib/cluster.
#
#     load gateway
#     setup_file() { start_drmqd && start_gateway; }      # or: cluster_setup && cluster_start 3 && start_gateway
#     teardown_file() { stop_gateway && stop_drmqd; }
#
#     @test "…" {
#             http POST /topics/orders -d '{"num_partitions":3}'
#             replies 201 '.num_partitions == 3'
#     }

load ../lib/drmq
load ../lib/cluster

# start_gateway_as NAME [OPTION]...: starts a gateway for $DRMQ_BROKERS on a free port, and exports its address
# (http://127.0.0.1:PORT) as $url. Its pid, log and url are files in $BATS_FILE_TMPDIR/NAME.
start_gateway_as() {
        local dir=$BATS_FILE_TMPDIR/$1
        shift

        mkdir -p "$dir"
        : >"$dir/log"
        drmq-gateway -b "${DRMQ_BROKERS:?}" --listen 127.0.0.1:0 "$@" >>"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown
        wait_until grep -q 'Listening on http' "$dir/log" || {
                cat "$dir/log" >&2
                return 124
        }
        url=$(sed -n 's|.*Listening on \(https\?://.*\)/$|\1|p' "$dir/log" | head -n 1)
        echo "$url" >"$dir/url"
        export url
}

# shellcheck disable=SC2120 # most suites pass no options
start_gateway() { start_gateway_as gateway "$@"; }

# stop_gateway [NAME [SIGNAL]]: does nothing if that gateway is not running.
stop_gateway() {
        local dir=$BATS_FILE_TMPDIR/${1:-gateway}

        [ -e "$dir/pid" ] || return 0
        stop_drmqd "${1:-gateway}" "${2:-TERM}" && rm "$dir/pid"
}

# http METHOD PATH [CURL OPTION]...: sets $code and $body. The exact bytes are in the file $reply.
http() {
        local method=$1 path=$2
        shift 2

        reply=${BATS_TEST_TMPDIR:-$BATS_FILE_TMPDIR}/reply
        : >"$reply"
        # Status 28 is curl's timeout.
        code=$(curl -sS --noproxy '*' -m 40 -X "$method" -o "$reply" -D "$reply.headers" -w '%{http_code}' "$@" "$url$path" ||
                exit $(($? == 28 ? 124 : $?)))
        body=$(tr -d '\0' <"$reply")
}

# header NAME: prints that header of the last response.
header() {
        sed -n "s/^$1: \(.*\)\r\$/\1/Ip" "$reply.headers"
}

# replies STATUS [JQ CONDITION]: checks the last response.
replies() {
        if [ "$code" = "$1" ] && { [ -z "${2:-}" ] || { [ -n "$body" ] && jq -e "$2" "$reply" >/dev/null; }; }; then
                return 0
        fi
        echo "Expected $1 ${2:-}; got $code ${body:0:2000}" >&2
        return 1
}

# problem STATUS [PATTERN]: the last response is a problem whose detail matches the extended regular expression.
problem() {
        replies "$1" ".status == $1 and (.retriable | type) == \"boolean\"" || return
        if [ "$(header Content-Type)" = application/problem+json ] && jq -r .detail "$reply" | grep -qE -- "${2:-.}"; then
                return 0
        fi
        echo "Expected a problem that matches '${2:-.}'; got $(header Content-Type) $body" >&2
        return 1
}

# metric NAME: prints the value of drmq_gateway_NAME.
metric() {
        curl -sS --noproxy '*' -m 10 "$url/metrics?scope=gateway" | awk -v name="drmq_gateway_$1" '$1 == name { print $2 }'
}

# has_requests N: whether N requests are in progress, besides the one that asks.
has_requests() {
        [ "$(metric requests)" = $(($1 + 1)) ]
}

# start_nginx NAME: serves the location block on standard input, and sets $proxy to its URL.
start_nginx() {
        local dir=$BATS_FILE_TMPDIR/$1 port
        port=$(cluster_ports 1)

        mkdir "$dir"
        {
                echo "daemon off; master_process off; pid $dir/pid; events {} http { access_log off;"
                printf "%s_temp_path $dir/temp;\n" client_body proxy fastcgi uwsgi scgi
                echo "server { listen 127.0.0.1:$port;"
                sed "s|http://127.0.0.1:8080|$url|"
                echo '} }'
        } >"$dir/nginx.conf"
        PATH=$PATH:/usr/sbin nginx -c "$dir/nginx.conf" -e stderr </dev/null >>"$dir/log" 2>&1 3>&- &
        disown
        proxy=http://localhost:$port/drmq
        wait_until curl -sf --noproxy '*' -o /dev/null "$proxy/health"
}
