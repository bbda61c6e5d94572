# SPDX-License-Identifier: Apache-2.0
#
# fish completion of drmq-gateway; lib/cli/completion/common.fish comes before it.

complete -c drmq-gateway -f
complete -c drmq-gateway -s b -l brokers -x -a '(__drmq_brokers)' -d 'broker addresses: host:port,unix:/path,...'
complete -c drmq-gateway -l ca -r -F -d 'verify TLS brokers with these CAs'
complete -c drmq-gateway -l cert -r -F -d 'present this client certificate'
complete -c drmq-gateway -l cert-key -r -F -d 'the private key of --cert'
complete -c drmq-gateway -l listen -x -d 'listen on host:port or unix:/path'
complete -c drmq-gateway -l https-cert -r -F -d 'serve HTTPS with this certificate'
complete -c drmq-gateway -l https-key -r -F -d 'the private key of --https-cert'
complete -c drmq-gateway -l allow-host -x -d 'accept requests for this host name'
complete -c drmq-gateway -l allow-origin -x -d 'accept requests from web pages of this origin'
complete -c drmq-gateway -l timeout -x -d 'wait up to TIME for the brokers (default 10s)'
complete -c drmq-gateway -l client-timeout -x -d 'disconnect a client that stalls for TIME (default 10s)'
complete -c drmq-gateway -l max-body -x -d 'the largest request body (default 16M)'
complete -c drmq-gateway -l max-memory -x -d 'memory for all request and response bodies (default 256M)'
complete -c drmq-gateway -l max-connections -x -d 'the most connections at a time (default 4096)'
complete -c drmq-gateway -l list-routes -d 'print the routes of the API and exit'
complete -c drmq-gateway -s h -l help -d 'show this help'
complete -c drmq-gateway -l version -d 'show the version'
