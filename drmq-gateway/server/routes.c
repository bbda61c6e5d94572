/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/server/routes.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/parse.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/server/server.h"

#define AREA_ADDRESS(name) &name##_area,
static const struct area *const areas[] = { AREAS(AREA_ADDRESS) };

#define FOREACH_ROUTE(route)                                                                       \
        for (size_t area = 0; area < ELEMENTSOF(areas); area++)                                    \
                for (const struct route *(route) = areas[area]->routes; (route)->path; (route)++)

static const char *path_to_match(const struct http_request *q) {
        return q->masked_path ?: q->path;
}

/* If @q is given, stores the parameters in it. They point into q->param_text, a copy of q->path. */
static bool match(const char *pattern, const char *path, struct http_request *q) {
        size_t at = 0, n_params = 0;

        while (*pattern) {
                const char *end;
                bool is_rest;
                size_t n;

                if (*pattern != '{') {
                        if (*pattern++ != path[at++])
                                return false;
                        continue;
                }
                end = strchr(pattern, '}');
                is_rest = end[-1] == '.';
                n = (size_t) (strchrnul(path + at, is_rest ? '\0' : '/') - (path + at));
                if (n == 0 && !is_rest)
                        return false;
                if (q) {
                        assert(n_params < HTTP_PARAMS_MAX);
                        q->params[n_params++] = q->param_text + at;
                        q->param_text[at + n] = '\0';
                }
                at += n;
                pattern = end + 1;
        }
        return path[at] == '\0';
}

const char *http_param(const struct http_request *q, const char *name) {
        const size_t n = strlen(name);
        size_t i = 0;

        for (const char *p = q->route->path; (p = strchr(p, '{')); i++) {
                p++;
                if (strncmp(p, name, n) == 0 && (p[n] == '}' || p[n] == '.'))
                        return q->params[i];
        }
        return NULL;
}

/* Browsers resolve the segments "." and "..", and proxies decode slashes, so a name can be in the query instead. */
static int take_query_name(struct http_request *q) {
        const char *name = NULL;
        size_t size = 0;

        if (!q->params[0] || !streq(q->params[0], "*") ||
            MHD_lookup_connection_value_n(
                    q->connection, MHD_GET_ARGUMENT_KIND, "_name", strlen("_name"), &name, &size) !=
                    MHD_YES)
                return 0;
        if (!name || size == 0 || strlen(name) != size)
                return http_fail(q, 400, "The parameter \"_name\" is empty or contains a NUL.");
        q->params[0] = name;
        q->has_query_name = true;
        return 0;
}

static int call(struct http_request *q, const struct route *route) {
        uint64_t number = DRMQ_PARTITION_ANY;
        const char *partition;

        q->route = route;
        q->param_text = mem_strdup(q->path);
        if (!q->param_text)
                return http_fail_errno(q, -ENOMEM, NULL);
        (void) match(route->path, path_to_match(q), q);
        if (take_query_name(q) < 0)
                return -EINVAL;

        q->topic = http_param(q, "topic");
        if (q->topic && !topic_name_is_valid(q->topic))
                return http_fail(q,
                                 400,
                                 "\"%.260s\" is not a valid topic name: " TOPIC_NAME_RULE ".",
                                 q->topic);
        q->group = http_param(q, "group");
        if (q->group && !group_name_is_valid(q->group))
                return http_fail(q,
                                 400,
                                 "\"%.260s\" is not a valid group name: " GROUP_NAME_RULE ".",
                                 q->group);
        partition = http_param(q, "partition");
        if (partition && parse_uint64_range(partition, 0, DRMQ_PARTITION_ANY - 1, &number) < 0)
                return http_fail(q, 400, "\"%.64s\" is not a valid partition number.", partition);
        q->partition = (uint32_t) number;

        return route->is_open ? route->handle(q) : caller_identify(q);
}

int routes_run(struct http_request *q) {
        if (caller_check_url_token(q) < 0)
                return -EPERM;
        if (!server_admit_user(q))
                return http_fail(q, 503, "This user has too many connections (--max-connections).");
        if (http_check_quota(q, DRMQ_QUOTA_REQUESTS) < 0)
                return -EAGAIN;
        return q->route->handle ? q->route->handle(q) : http_work(q, q->route->work);
}

static int reply_without_route(struct http_request *q) {
        struct MHD_Response *response;
        char allowed[128] = "";
        size_t n = 0;

        FOREACH_ROUTE(route)
        if (!strstr(allowed, route->method) && match(route->path, path_to_match(q), NULL))
                n += (size_t) snprintf(allowed + n,
                                       sizeof(allowed) - n,
                                       "%s%s%s",
                                       n > 0 ? ", " : "",
                                       route->method,
                                       streq(route->method, "GET") ? ", HEAD" : "");
        if (n == 0)
                return http_fail(q,
                                 404,
                                 "There is no route for %.260s. /openapi.json describes the API.",
                                 q->path);

        response = response_from_json(
                q,
                "application/problem+json",
                http_problem(
                        405,
                        "This path does not support the method. The Allow header lists those that it does."));
        if (response)
                (void) MHD_add_response_header(response, "Allow", allowed);
        return http_reply_response(q, 405, response);
}

void routes_claim(struct http_request *q) {
        for (size_t i = 0; !q->route && i < ELEMENTSOF(areas); i++)
                if (areas[i]->claim)
                        q->route = areas[i]->claim(q);
}

/* Return: 0; -ENOMEM. */
static int drop_trailing_slash(struct http_request *q) {
        const size_t n = strlen(q->path);

        if (n < 2 || path_to_match(q)[n - 1] != '/')
                return 0;
        if (q->masked_path)
                q->masked_path[n - 1] = '\0';
        q->own_path = mem_strdup(q->path);
        if (!q->own_path)
                return -ENOMEM;
        q->own_path[n - 1] = '\0';
        q->path = q->own_path;
        return 0;
}

int routes_dispatch(struct http_request *q) {
        const char *method = streq(q->method, "HEAD") ? "GET" : q->method;

        if (q->route)
                return q->route->is_open ? q->route->handle(q) : caller_identify(q);
        if (q->has_bad_path || (q->masked_path && strlen(q->masked_path) != strlen(q->path)))
                return http_fail(q, 400, "The path contains an escaped NUL or an invalid escape.");
        if (drop_trailing_slash(q) < 0)
                return http_fail_errno(q, -ENOMEM, NULL);
        FOREACH_ROUTE(route)
        if (streq(route->method, method) && match(route->path, path_to_match(q), NULL))
                return call(q, route);
        return reply_without_route(q);
}

int routes_start(struct gateway *g) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < ELEMENTSOF(areas); i++)
                r = areas[i]->start ? areas[i]->start(g) : 0;
        return r;
}

void routes_stop(struct gateway *g) {
        for (size_t i = 0; i < ELEMENTSOF(areas); i++)
                if (areas[i]->stop)
                        areas[i]->stop(g);
}

void routes_print(void) {
        FOREACH_ROUTE(route)
        if (!route->is_undocumented)
                printf("%s %s\n", route->method, route->path);
}
