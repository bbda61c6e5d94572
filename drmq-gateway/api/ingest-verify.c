/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-gateway/api/ingest-verify.h"

#define CHALLENGE_BYTES_MAX 2048u
#define SLACK_TYPE "url_verification"

static const char *slack_challenge(struct http_request *q) {
        if (!q->json && q->body && q->body_size <= CHALLENGE_BYTES_MAX &&
            memmem(q->body, q->body_size, SLACK_TYPE, strlen(SLACK_TYPE)))
                q->json = json_loadb(q->body, q->body_size, 0, NULL);
        if (!streq(json_string_value(json_object_get(q->json, "type")) ?: "", SLACK_TYPE))
                return NULL;
        return json_string_value(json_object_get(q->json, "challenge"));
}

/* Microsoft Graph sends no body, so a request that has one is a message. */
static const char *posted_challenge(struct http_request *q) {
        return q->body_size > 0 ? slack_challenge(q) : http_query(q, "validationToken");
}

bool ingest_is_verification(struct http_request *q) {
        return posted_challenge(q);
}

/* The text comes from the request, so a browser must never take it for a page. All responses have nosniff. */
static int echo(struct http_request *q, const char *text) {
        struct MHD_Response *response;
        struct writer w;

        writer_init_memory(&w);
        writer_put_string(&w, text);
        response = response_from_writer(q, "text/plain; charset=utf-8", &w);
        if (response)
                (void) MHD_add_response_header(response, "Content-Security-Policy", "sandbox");
        return http_reply_response(q, 200, response);
}

int ingest_verify(struct http_request *q, drmq_client *c) {
        const char *okta = http_header(q, "X-Okta-Verification-Challenge");
        const char *text = okta ?: posted_challenge(q) ?: http_query(q, "hub.challenge") ?: "ok\n";
        const struct drmq_caller_info *caller;
        const int r = drmq_caller(c, &caller);

        if (r < 0)
                return r;
        if (caller->token_right != 0 &&
            (caller->token_right != DRMQ_RIGHT_WRITE || !streq(caller->token_topic, q->topic)))
                return http_fail(q, 403, "This token may not write to topic \"%s\".", q->topic);
        if (!text[0] || strlen(text) > CHALLENGE_BYTES_MAX || !utf8_is_valid(text, strlen(text)))
                return http_fail(
                        q, 400, "A challenge must be 1 to %u bytes of UTF-8.", CHALLENGE_BYTES_MAX);
        return okta ? http_reply_json(q, 200, json_pack("{ss}", "verification", text))
                    : echo(q, text);
}
