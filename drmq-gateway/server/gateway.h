/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The configuration and the process-wide state of drmq-gateway. Only the event loop changes it. */

#include <systemd/sd-event.h>

#include "base/histogram.h"
#include "base/list.h"

#define GATEWAY_LIST_MAX 16u

struct name_list {
        const char *items[GATEWAY_LIST_MAX];
        size_t n;
};

struct gateway_config {
        const char *brokers, *address_file;
        const char *https_certificate, *https_key;
        const char *oidc_ca, *oidc_secret_file;
        struct name_list listen, hosts, origins;
        usec_t timeout_usec;        /* for one operation on the brokers */
        usec_t client_timeout_usec; /* for an HTTP client to send a request or read a response */
        uint64_t max_body, max_memory, max_connections;
        bool has_encrypted_disks; /* the operator says so of the nodes */
};

struct gateway {
        struct gateway_config config;
        sd_event *event;
        struct server *server;
        struct https *https; /* NULL: TCP sockets serve plain HTTP */
        struct backends *backends;
        _Atomic bool is_reachable; /* it listens on an address that other machines can reach */
        bool is_stopping; /* it finishes the requests of open connections, and waits for no new messages */
        bool is_closed; /* the event loop has ended, and nothing new may begin */

        struct list watched; /* requests that called http_watch() */
        uint64_t n_connections, n_requests;
        uint64_t n_waiting, n_turned_away; /* long polls and streams; see http_limit_wait() */
        uint64_t
                n_returns; /* like requests, they finish before the gateway exits; see api/returns.h */
        _Atomic uint64_t n_buffered; /* bytes that count against config.max_memory */

        uint64_t responses[600]; /* by HTTP status */
        uint64_t n_produced, n_consumed;
        struct histogram produce_latency;
};
