/* SPDX-License-Identifier: Apache-2.0 */

/* Creates limited tokens, and revokes tokens. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"

#define ID_DIGITS 16u
#define LIFETIME_MS_MAX (UINT64_C(36500) * 24 * 60 * 60 * 1000)

static int create_token(struct http_request *q, drmq_client *c) {
        const struct backend *b = backend_of(q);
        const char *user = b->name, *right = "", *label = NULL, *token;
        struct drmq_token_limit limit = { .topic = q->topic };
        struct MHD_Response *response;
        uint64_t lifetime_ms = 0, id;
        char text[ID_DIGITS + 1];
        int r;

        if (http_query_allow(q, "") < 0 || http_json(q, "right lifetime_ms label user") < 0 ||
            http_json_string(q, "right", &right) < 0 || http_json_string(q, "label", &label) < 0 ||
            http_json_string(q, "user", &user) < 0 ||
            http_json_uint(q, "lifetime_ms", 1, LIFETIME_MS_MAX, &lifetime_ms) < 0)
                return -EINVAL;
        if (!streq(right, "read") && !streq(right, "write"))
                return http_fail(q, 400, "\"right\" must be read or write.");
        if (!*user)
                return http_fail(
                        q,
                        401,
                        "User anonymous may not own a token. Log in with HTTP Basic, or name a \"user\".");
        limit.right = streq(right, "read") ? DRMQ_RIGHT_READ : DRMQ_RIGHT_WRITE;

        r = drmq_token_create_limited(
                c, user, label, lifetime_ms * USEC_PER_MSEC, &limit, &token, &id);
        if (r < 0)
                return r;
        (void) snprintf(text, sizeof(text), "%016" PRIx64, id);
        response = response_from_json(
                q, "application/json", json_pack("{ss ss}", "token", token, "id", text));
        if (response)
                (void) MHD_add_response_header(response, "Cache-Control", "no-store");
        return http_reply_response(q, 201, response);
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
        { "POST", "/topics/{topic}/tokens", .work = create_token },
        { "DELETE", "/tokens/{token_id}", .work = revoke_token },
        {},
};

const struct area tokens_area = { .routes = routes };
