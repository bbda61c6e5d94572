/* SPDX-License-Identifier: Apache-2.0 */

/* The dashboard's login. A session is a token of the cluster in a cookie, so any gateway accepts it. */

#include "api/issuer.h"
#include "auth/token.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/backend/read-only.h"
#include "drmq-gateway/server/guard.h"

#define SESSION_USEC ((usec_t) SESSION_LIFETIME_MS * USEC_PER_MSEC)
/* How long a login waits for an election before it settles for a read-only session. */
#define ELECTION_USEC (2 * USEC_PER_SEC)

static json_t *rights_json(unsigned rights) {
        static const char *const names[] = { "read", "write", "manage" };
        json_t *list = json_array();

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (rights & (1u << i))
                        (void) json_array_append_new(list, json_string(names[i]));
        return list;
}

static void
add_rule(json_t *rules, enum drmq_resource resource, const char *pattern, unsigned rights) {
        const char *kind = resource == DRMQ_RESOURCE_TOPIC   ? "topic"
                           : resource == DRMQ_RESOURCE_GROUP ? "group"
                                                             : "transaction";

        (void) json_array_append_new(rules,
                                     json_pack("{ss ss so}",
                                               "resource",
                                               kind,
                                               "pattern",
                                               pattern,
                                               "rights",
                                               rights_json(rights)));
}

/* Translates a Kafka ACL into rules for the dashboard. They may allow more than a node does, which
 * is harmless because they only decide which buttons are shown. */
static void add_acl(json_t *rules, json_t *denies, const struct drmq_acl *a) {
        const bool allows = streq(a->permission, "allow");
        static const char *const resources[] = { "topic", "group", "transactional-id" };
        static const struct {
                const char *operation;
                unsigned rights;
        } table[] = {
                { "all", DRMQ_RIGHT_READ | DRMQ_RIGHT_WRITE | DRMQ_RIGHT_MANAGE },
                { "read", DRMQ_RIGHT_READ },
                { "write", DRMQ_RIGHT_WRITE },
                { "create", DRMQ_RIGHT_MANAGE },
                { "delete", DRMQ_RIGHT_MANAGE },
                { "alter", DRMQ_RIGHT_MANAGE },
                { "alter-configs", DRMQ_RIGHT_MANAGE },
        };
        json_auto_t *pattern =
                json_sprintf("%s%s", a->name, streq(a->pattern_type, "prefixed") ? "*" : "");

        if (!pattern || (!allows && !streq(a->host, "*")))
                return;
        for (unsigned i = 0; i < ELEMENTSOF(resources); i++)
                for (size_t k = 0; k < ELEMENTSOF(table); k++)
                        if (streq(a->resource, resources[i]) &&
                            streq(a->operation, table[k].operation) &&
                            /* Denying one operation of "manage" leaves the others. */
                            (allows || table[k].rights != DRMQ_RIGHT_MANAGE))
                                add_rule(allows ? rules : denies,
                                         i,
                                         json_string_value(pattern),
                                         table[k].rights);
}

/* Lists what the caller may do, including what its role implies. This invalidates @caller. */
static int
list_rules(drmq_client *c, const struct drmq_caller_info *caller, json_t *rules, json_t *denies) {
        const unsigned data = DRMQ_RIGHT_READ | DRMQ_RIGHT_WRITE;
        const bool is_admin = caller->role == DRMQ_ROLE_ADMIN;
        json_auto_t *name = json_string(caller->name);
        struct drmq_permissions own = {};
        int r;

        if (caller->token_right != 0) {
                add_rule(rules, DRMQ_RESOURCE_TOPIC, caller->token_topic, caller->token_right);
                return 0;
        }
        if (is_admin || streq(caller->name, "anonymous")) {
                for (unsigned i = DRMQ_RESOURCE_TOPIC; i <= DRMQ_RESOURCE_TRANSACTION; i++)
                        add_rule(rules, i, "*", is_admin ? data | DRMQ_RIGHT_MANAGE : data);
                return 0;
        }
        /* An outside user need not have a record that could be named. */
        r = drmq_permissions_list(
                c, caller->expires_ms != 0 ? NULL : json_string_value(name), &own);
        for (size_t i = 0; i < own.n_rules; i++)
                add_rule(rules, own.rules[i].resource, own.rules[i].pattern, own.rules[i].rights);
        for (size_t i = 0; i < own.n_acls; i++)
                add_acl(rules, denies, own.acls + i);
        return r == -EPERM ? 0 : r; /* the metrics token is not a user */
}

static int get_session(struct http_request *q, drmq_client *c) {
        const struct drmq_caller_info *caller;
        const struct drmq_node_info *node;
        json_auto_t *session = NULL;
        usec_t end_usec;
        int r;

        r = drmq_caller(c, &caller);
        end_usec = client_token_end_usec(c);
        if (r < 0)
                return r;
        session = json_pack("{ss ss ss sb sb s[] s[]}",
                            "user",
                            caller->name,
                            "role",
                            caller->role == DRMQ_ROLE_ADMIN     ? "admin"
                            : caller->role == DRMQ_ROLE_MONITOR ? "monitor"
                                                                : "user",
                            "anonymous",
                            caller->anonymous,
                            "has_session",
                            q->has_session,
                            "read_only",
                            q->is_read_only,
                            "rules",
                            "denies");
        r = list_rules(
                c, caller, json_object_get(session, "rules"), json_object_get(session, "denies"));
        if (r >= 0)
                r = drmq_status(c, &node);
        if (r < 0)
                return r;
        if (end_usec > 0)
                (void) json_object_set_new(
                        session,
                        "expires_in_ms",
                        json_integer((json_int_t) (usec_sub(end_usec, now_monotonic_usec()) /
                                                   USEC_PER_MSEC)));
        (void) json_object_set_new(session, "open", json_boolean(node->is_open));
        return http_reply_json(q, 200, TAKE_PTR(session));
}

static int reply_with_cookie(struct http_request *q, const char *token, usec_t lifetime_usec) {
        struct MHD_Response *response =
                MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);

        caller_set_cookie(q, response, token, NULL, lifetime_usec);
        return http_reply_response(q, 204, response);
}

/* A cookie from "/session/" would be valid only below that path. */
static int redirect_without_slash(struct http_request *q) {
        struct MHD_Response *response =
                MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);

        if (response)
                (void) MHD_add_response_header(response, "Location", "../session");
        return http_reply_response(q, 308, response);
}

/* Returns 1 if the node knows no leader of the shard that stores tokens, 0 if it does, or an error. */
static int lacks_quorum(drmq_client *c) {
        const struct drmq_shard_view *shards;
        uint64_t node_id;
        size_t n;
        const int r = drmq_shards(c, &shards, &n, &node_id);

        return r < 0 ? r : n > 0 && shards->shard == 0 && shards->leader == 0;
}

static int create_token(struct http_request *q, drmq_client *c) {
        const struct credential *login = &backend_of(q)->credential;
        _cleanup_(credential_forget) struct credential cookie = {};
        json_auto_t *problem = NULL;
        const char *token;
        int r;

        r = lacks_quorum(c);
        if (r < 0)
                return r;
        if (r > 0)
                (void) drmq_client_set_timeout(c, ELECTION_USEC);
        r = drmq_token_create(c, login->user, SESSION_LABEL, SESSION_USEC, &token, NULL);
        if (r >= 0)
                return reply_with_cookie(q, token, SESSION_USEC);
        if (http_is_denial(r))
                return r;
        problem = http_problem(http_status_of_errno(r), drmq_client_error(c));
        (void) drmq_client_set_timeout(c, ELECTION_USEC);
        if (lacks_quorum(c) <= 0)
                return http_reply_problem(q, TAKE_PTR(problem));
        r = read_only_begin(login, &cookie);
        return r < 0 ? http_fail_errno(q, r, NULL)
                     : reply_with_cookie(q, cookie.secret, READ_ONLY_USEC);
}

static int on_logged_in(struct http_request *q) {
        backend_uncache(backend_of(q)); /* so that the password ends with the request */
        return http_work(q, create_token);
}

static int log_in(struct http_request *q) {
        _cleanup_(credential_forget) struct credential credential = {};
        const int r = credential_from_json(q->body, q->body_size, &credential);

        if (q->body)
                explicit_bzero(q->body, q->body_size);
        if (r < 0)
                return http_fail(
                        q,
                        400,
                        "The body must be a JSON object with the fields \"user\" and \"password\", which must not be empty.");
        if (q->allowed_origin)
                return http_fail(
                        q, 403, "Pages of other sites cannot start a session. " GUARD_PROXY_HINT);
        if (q->own_path)
                return redirect_without_slash(q);
        return caller_log_in(q, &credential, on_logged_in);
}

/* A token in an Authorization header is not a session, and stays valid. */
static int log_out(struct http_request *q, drmq_client *c) {
        const char *token = backend_of(q)->credential.secret;
        const struct drmq_caller_info *caller;
        struct credential cookie;
        int r = 0;

        if (q->is_read_only && credential_from_cookies(http_header(q, "Cookie"), &cookie) > 0)
                read_only_end(&cookie);
        else if (q->has_session && !oidc_is_token(token, strlen(token)))
                r = drmq_token_revoke(c, token_id(token, strlen(token)));
        else
                r = drmq_caller(c, &caller);
        /* The revocation closes this connection too, perhaps before its response. */
        return r < 0 && !(q->has_session && r == -EACCES) ? r : reply_with_cookie(q, NULL, 0);
}

static const struct route routes[] = {
        { "GET", "/session", .work = get_session },
        { "POST", "/session", .handle = log_in, .is_open = true },
        { "DELETE", "/session", .work = log_out },
        {},
};

const struct area session_area = { .routes = routes };
