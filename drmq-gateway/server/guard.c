/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/guard.h"

#include <arpa/inet.h>

#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/server/server.h"

static bool list_has(const struct name_list *list, const char *name) {
        for (size_t i = 0; i < list->n; i++)
                if (strcasecmp(list->items[i], name) == 0)
                        return true;
        return false;
}

/* An IP address is always allowed: nobody can rebind it. */
static bool host_is_allowed(const struct gateway_config *config, const char *host) {
        const bool is_ipv6 = *host == '[';
        const size_t n = strcspn(host + is_ipv6, is_ipv6 ? "]" : ":");
        const char *port = host + is_ipv6 + n;
        struct in6_addr address;
        char name[256];

        if (n >= sizeof(name) || (is_ipv6 && *port++ != ']'))
                return false;
        if (*port && (*port != ':' || port[1 + strspn(port + 1, "0123456789")] != '\0'))
                return false;
        memcpy(name, host + is_ipv6, n);
        name[n] = '\0';
        return inet_pton(is_ipv6 ? AF_INET6 : AF_INET, name, &address) == 1 ||
               strcasecmp(name, "localhost") == 0 || list_has(&config->hosts, name);
}

static bool is_same_origin(const char *origin, const char *host) {
        const char *rest = strncmp(origin, "http://", 7) == 0    ? origin + 7
                           : strncmp(origin, "https://", 8) == 0 ? origin + 8
                                                                 : NULL;

        return rest && host && strcasecmp(rest, host) == 0;
}

/* Browsers send no Origin when a page loads an image or a script. Following a link is allowed. */
static bool is_embedded_by_other_site(const struct http_request *q) {
        const char *site = http_header(q, "Sec-Fetch-Site");

        return site && (streq(site, "cross-site") || streq(site, "same-site")) &&
               !streq(http_header(q, "Sec-Fetch-Dest") ?: "", "document");
}

static int reply_to_preflight(struct http_request *q) {
        struct MHD_Response *response =
                MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);
        const char *headers = http_header(q, "Access-Control-Request-Headers");

        if (response) {
                (void) MHD_add_response_header(
                        response, "Access-Control-Allow-Methods", "GET, POST, PUT, PATCH, DELETE");
                (void) MHD_add_response_header(response, "Access-Control-Max-Age", "600");
                if (headers)
                        (void) MHD_add_response_header(
                                response, "Access-Control-Allow-Headers", headers);
        }
        (void) http_reply_response(q, 204, response);
        return -EALREADY;
}

int guard_check(struct http_request *q) {
        const struct gateway_config *config = &q->gateway->config;
        const char *host = http_header(q, "Host"), *origin = http_header(q, "Origin");

        if (host && !server_is_unix(q) && !host_is_allowed(config, host))
                return http_fail(
                        q,
                        403,
                        "The host name in \"Host: %.255s\" is not allowed. Start the gateway with --allow-host to allow it.",
                        host);
        if (!origin)
                return is_embedded_by_other_site(q)
                               ? http_fail(
                                         q, 403, "Pages of other sites may not embed this gateway.")
                               : 0;
        if (is_same_origin(origin, host))
                return 0;
        if (!list_has(&config->origins, origin))
                return http_fail(
                        q,
                        403,
                        "The origin \"%.255s\" is not allowed, because it differs from \"Host: %.255s\". " GUARD_PROXY_HINT
                        "%s",
                        origin,
                        host ?: "",
                        strncmp(q->path, "/session", strlen("/session")) == 0
                                ? ""
                                : " For a page of another site, start the gateway with --allow-origin.");

        q->allowed_origin = origin;
        return streq(q->method, "OPTIONS") && http_header(q, "Access-Control-Request-Method")
                       ? reply_to_preflight(q)
                       : 0;
}

void guard_add_headers(struct http_request *q) {
        (void) MHD_add_response_header(q->response, "X-Content-Type-Options", "nosniff");
        caller_finish(q);
        if (!q->allowed_origin)
                return;
        (void) MHD_add_response_header(
                q->response, "Access-Control-Allow-Origin", q->allowed_origin);
        (void) MHD_add_response_header(q->response, "Access-Control-Expose-Headers", "*");
        (void) MHD_add_response_header(q->response, "Vary", "Origin");
}
