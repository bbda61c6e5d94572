#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard in Chromium, against a cluster of three nodes. The scenarios are in drmq-gateway/web/tests.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $DRMQ_BROKERS

load gateway

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        start_gateway
}

teardown_file() {
        stop_gateway
        [ ! -e "$(drmqd_dir d)/pid" ] || stop_drmqd
        for name in secured proxied events plain recipe; do
                [ ! -e "$(drmqd_dir $name)/pid" ] || stop_drmqd $name
        done
        cluster_teardown
}

scenario() {
        cd "$BATS_TEST_TMPDIR" || return
        node "$BATS_TEST_DIRNAME/../../drmq-gateway/web/tests/$1.js" 3>&-
}

@test "topics: empty state, creating, sending, tailing, settings, confirmations, and markup as text" {
        scenario topics
}

@test "groups: leases, explanations, dead letters, redrive, pause and resume" {
        scenario groups
}

@test "graphs follow the load, an election is drawn, and the page recovers from outages" {
        # The scenario counts shards and replicas, and the first test has left a shard with two replicas.
        stop_gateway
        cluster_teardown
        rm -r "${cluster:?}"/[0-9]*
        cluster_start 3
        start_gateway
        scenario cluster
}

@test "10,000 topics make neither the page nor the feed large" {
        stop_gateway
        cluster_teardown
        start_drmqd
        start_gateway
        seq -f 'topic-%05g' 10000 | drmqctl topics create - >/dev/null
        scenario many-topics
}

@test "logging in and out, denials, the end of a session, and the warning about open access" {
        stop_gateway
        cluster_teardown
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
        stop_gateway
        cluster_teardown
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
