#compdef drmq-gateway
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of drmq-gateway; lib/cli/completion/common.zsh is inserted after the first line.

_arguments -s -S \
        '(-b --brokers)'{-b+,--brokers=}'[broker addresses\: host\:port,unix\:/path,...]:list:_drmq_brokers' \
        '--ca=[verify TLS brokers with these CAs]:file:_files' \
        '--cert=[present this client certificate]:file:_files' \
        '--cert-key=[the private key of --cert]:file:_files' \
        '*--listen=[listen on host\:port or unix\:/path]:address: ' \
        '--https-cert=[serve HTTPS with this certificate]:file:_files' \
        '--https-key=[the private key of --https-cert]:file:_files' \
        '*--allow-host=[accept requests for this host name]:name: ' \
        '*--allow-origin=[accept requests from web pages of this origin]:origin: ' \
        '--timeout=[wait up to TIME for the brokers (default 10s)]:time: ' \
        '--client-timeout=[disconnect a client that stalls for TIME (default 10s)]:time: ' \
        '--max-body=[the largest request body (default 16M)]:size: ' \
        '--max-memory=[memory for all request and response bodies (default 256M)]:size: ' \
        '--max-connections=[the most connections at a time (default 4096)]:n: ' \
        '--list-routes[print the routes of the API and exit]' \
        '(-h --help)'{-h,--help}'[show this help]' \
        '--version[show the version]'
