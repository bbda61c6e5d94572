#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Logins to the dashboard, also behind a proxy.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $DRMQ_BROKERS

load dashboard

@test "logging in and out, denials, the end of a session, and the warning about open access" {
        start_drmqd_as secured
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/secured/socket
        start_gateway
        drmqctl topics create orders secrets
        echo 'the secret of reader' | drmqctl users add reader --password-file -
        drmqctl acl allow reader read --topic orders
        scenario login
}

# start_nginx NAME: serves the location block on standard input, and sets $proxy to its URL.
start_nginx() {
        local dir=$BATS_FILE_TMPDIR/$1 port
        port=$(perl -MIO::Socket::INET -e 'print IO::Socket::INET->new(Listen => 1, LocalAddr => "127.0.0.1")->sockport')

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

start_closed_node() { # NAME
        start_drmqd_as "$1"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$1/socket
        drmqctl topics create orders --partitions 2
        echo 'the secret of reader' | drmqctl users add reader --password-file -
        drmqctl acl allow reader read --topic orders
        drmqctl config set auth.anonymous none
}

@test "behind nginx, a plain proxy_pass gets a true hint, and the manual's recipe works" {
        start_closed_node proxied
        start_gateway
        start_nginx plain <<<'location /drmq/ { proxy_pass http://127.0.0.1:8080/; }'
        url=$proxy http POST /session -H "Origin: ${proxy%/drmq}" -d '{"user":"reader","password":"the secret of reader"}'
        problem 403 'proxy_set_header Host'
        [[ ${body:?} != *allow-origin* ]]

        # shellcheck disable=SC2016 # Markdown
        start_nginx recipe < <(sed -n '/^```nginx$/,/^```$/{/```/!p}' "$BATS_TEST_DIRNAME/../../docs/gateway.md")
        url=$proxy scenario proxy
        url=$proxy http POST / -u 'reader:the secret of reader' -H 'X-Amz-Target: AmazonSQS.GetQueueUrl' \
                -H 'X-Forwarded-Proto: https' -d '{"QueueName":"orders"}'
        replies 200 ".QueueUrl == \"$proxy/000000000000/orders\""
}

@test "EventSource reads a whole topic with a token in its URL, across an outage, until the token is revoked" {
        start_closed_node events
        start_gateway --timeout 1s
        token=$(drmqctl tokens create reader --read orders) scenario event-source
}
