/* SPDX-License-Identifier: Apache-2.0 */

/* The dashboard's login. A session is a token of the cluster in a cookie, so any gateway accepts it. */

#include "auth/token.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/server/guard.h"

#define SESSION_USEC ((usec_t) SESSION_LIFETIME_MS * USEC_PER_MSEC)

static int get_session(struct http_request *q, drmq_client *c) {
        static const struct drmq_caller_info older_node = { .name = "anonymous",
                                                            .role = DRMQ_ROLE_ADMIN,
                                                            .anonymous = "admin" };
        const struct drmq_caller_info *caller = &older_node;
        const struct drmq_node_info *node;
        json_auto_t *session = NULL;
        int r;

        r = drmq_caller(c, &caller);
        if (r < 0 && r != -EOPNOTSUPP)
                return r;
        session = json_pack("{ss ss ss sb}",
                            "user",
                            caller->name,
                            "role",
                            caller->role == DRMQ_ROLE_ADMIN     ? "admin"
                            : caller->role == DRMQ_ROLE_MONITOR ? "monitor"
                                                                : "user",
                            "anonymous",
                            caller->anonymous,
                            "has_session",
                            q->has_session);
        r = drmq_status(c, &node);
        if (r < 0)
                return r;
        (void) json_object_set_new(session, "open", json_boolean(node->is_open));
        return http_reply_json(q, 200, TAKE_PTR(session));
}

static int reply_with_cookie(struct http_request *q, const char *token) {
        struct MHD_Response *response =
                MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);

        caller_set_cookie(q, response, token, token ? SESSION_USEC : 0);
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

static int create_token(struct http_request *q, drmq_client *c) {
        const char *token;
        const int r = drmq_token_create(
                c, backend_of(q)->credential.user, SESSION_LABEL, SESSION_USEC, &token, NULL);

        return r < 0 ? r : reply_with_cookie(q, token);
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
        const int r = q->has_session ? drmq_token_revoke(c, token_id(token, strlen(token)))
                                     : drmq_caller(c, &caller);

        /* The revocation closes this connection too, perhaps before its response. */
        return r < 0 && !(q->has_session && r == -EACCES) ? r : reply_with_cookie(q, NULL);
}

static const struct route routes[] = {
        { "GET", "/session", .work = get_session },
        { "POST", "/session", .handle = log_in, .is_open = true },
        { "DELETE", "/session", .work = log_out },
        {},
};

const struct area session_area = { .routes = routes };
