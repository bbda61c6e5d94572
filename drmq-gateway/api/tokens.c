/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that list, create and revoke tokens. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"

#define ID_DIGITS 16u
#define LIFETIME_MS_MAX (UINT64_C(36500) * 24 * 60 * 60 * 1000)

static json_t *token_id_json(uint64_t id) {
        return json_sprintf("%016" PRIx64, id);
}

static int list_tokens(struct http_request *q, drmq_client *c) {
        const struct drmq_token_limit *limits;
        const struct drmq_token_info *tokens;
        json_auto_t *list = json_array();
        size_t n = 0;
        int r;

        r = http_query_allow(q, "user")
                    ?: drmq_tokens_list_limits(c, http_query(q, "user"), &tokens, &limits, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++) {
                const struct drmq_token_info *t = tokens + i;
                const char *topic = limits[i].topic[0] ? limits[i].topic : NULL;

                /* clang-format off */
                if (json_array_append_new(list, json_pack(
                                "{so ss so sI so ss? ss?}",
                                "id", token_id_json(t->id),
                                "user", t->user,
                                "label", json_lossy_string(t->label),
                                "created", (json_int_t) t->created_ms,
                                "expires", t->expires_ms > 0 ? json_integer(t->expires_ms) : json_null(),
                                "topic", topic,
                                "right", !topic ? NULL : limits[i].right == DRMQ_RIGHT_WRITE ? "write" : "read")) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
                /* clang-format on */
        }
        return http_reply_json(q, 200, json_pack("{sO}", "tokens", list));
}

/* Reads the fields that all tokens have. @limit may be NULL. */
static int create(struct http_request *q,
                  drmq_client *c,
                  const char *user,
                  const struct drmq_token_limit *limit) {
        const char *label = NULL, *token;
        struct MHD_Response *response;
        uint64_t lifetime_ms = 0, id;
        int r;

        if (http_json_string(q, "label", &label) < 0 ||
            http_json_uint(q, "lifetime_ms", 1, LIFETIME_MS_MAX, &lifetime_ms) < 0)
                return -EINVAL;
        r = drmq_token_create_limited(
                c, user, label, lifetime_ms * USEC_PER_MSEC, limit, &token, &id);
        if (r < 0)
                return r;
        response =
                response_from_json(q,
                                   "application/json",
                                   json_pack("{ss so}", "token", token, "id", token_id_json(id)));
        if (response)
                (void) MHD_add_response_header(response, "Cache-Control", "no-store");
        return http_reply_response(q, 201, response);
}

static int create_limited(struct http_request *q, drmq_client *c) {
        const char *user = backend_of(q)->name, *right = "";
        struct drmq_token_limit limit = { .topic = q->topic };

        if (http_query_allow(q, "") < 0 || http_json(q, "right lifetime_ms label user") < 0 ||
            http_json_string(q, "right", &right) < 0 || http_json_string(q, "user", &user) < 0)
                return -EINVAL;
        if (!streq(right, "read") && !streq(right, "write"))
                return http_fail(q, 400, "\"right\" must be read or write.");
        if (!*user)
                return http_fail(
                        q,
                        401,
                        "User anonymous may not own a token. Log in with HTTP Basic, or name a \"user\".");
        limit.right = streq(right, "read") ? DRMQ_RIGHT_READ : DRMQ_RIGHT_WRITE;
        return create(q, c, user, &limit);
}

static int create_for_user(struct http_request *q, drmq_client *c) {
        if (http_query_allow(q, "") < 0 || http_json(q, "lifetime_ms label") < 0)
                return -EINVAL;
        return create(q, c, http_param(q, "user"), /* limit= */ NULL);
}

static int revoke_token(struct http_request *q, drmq_client *c) {
        const char *id = http_param(q, "token_id");
        int r;

        if (http_query_allow(q, "") < 0)
                return -EINVAL;
        if (strlen(id) != ID_DIGITS || strspn(id, "0123456789abcdef") != ID_DIGITS)
                return http_fail(q, 400, "The id of a token has 16 hexadecimal digits.");
        r = drmq_token_revoke(c, strtoull(id, NULL, 16));
        return r < 0 ? r : http_reply_empty(q, 204);
}

static const struct route routes[] = {
        { "GET", "/tokens", .work = list_tokens },
        { "POST", "/users/{user}/tokens", .work = create_for_user },
        { "POST", "/topics/{topic}/tokens", .work = create_limited },
        { "DELETE", "/tokens/{token_id}", .work = revoke_token },
        {},
};

const struct area tokens_area = { .routes = routes };
