/* SPDX-License-Identifier: Apache-2.0 */

/* The SQS front end: recognizes requests, calls their handlers, and formats responses and errors. */

#include <inttypes.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/sqs/sqs.h"

#define TARGET_HEADER "X-Amz-Target"
#define PREFIX_HEADER "X-Forwarded-Prefix"
#define PREFIX_BYTES_MAX 200u
#define LEGACY "AWS.SimpleQueueService."

/* ---- Responses ---- */

/* The errors that have another code in the query protocol. */
static const struct {
        const char *code, *query_code;
} query_codes[] = {
        { "BatchEntryIdsNotDistinct", LEGACY "BatchEntryIdsNotDistinct" },
        { "BatchRequestTooLong", LEGACY "BatchRequestTooLong" },
        { "EmptyBatchRequest", LEGACY "EmptyBatchRequest" },
        { "InvalidBatchEntryId", LEGACY "InvalidBatchEntryId" },
        { "MessageNotInflight", LEGACY "MessageNotInflight" },
        { "PurgeQueueInProgress", LEGACY "PurgeQueueInProgress" },
        { "QueueDeletedRecently", LEGACY "QueueDeletedRecently" },
        { "QueueDoesNotExist", LEGACY "NonExistentQueue" },
        { "QueueNameExists", "QueueAlreadyExists" },
        { "TooManyEntriesInBatchRequest", LEGACY "TooManyEntriesInBatchRequest" },
        { "UnsupportedOperation", LEGACY "UnsupportedOperation" },
};

const char *sqs_query_code(const char *code) {
        for (size_t i = 0; i < ELEMENTSOF(query_codes); i++)
                if (streq(query_codes[i].code, code))
                        return query_codes[i].query_code;
        return code;
}

const char *sqs_code_of_status(unsigned status) {
        switch (status) {
        case 401:
        case 403:
                return "AccessDenied";
        case 404:
                return "QueueDoesNotExist";
        case 409:
        case 501:
                return "UnsupportedOperation";
        case 429:
                return "RequestThrottled";
        case 503:
        case 504:
        case 507:
                return "ServiceUnavailable";
        default:
                return status < 500 ? "InvalidParameterValue" : "InternalFailure";
        }
}

unsigned sqs_status_of_code(const char *code) {
        if (streq(code, "ResourceNotFoundException") || streq(code, "ReceiptHandleIsInvalid"))
                return 404;
        if (streq(code, "ServiceUnavailable") || streq(code, "RequestThrottled"))
                return 503;
        return streq(code, "InternalFailure") ? 500 : 400;
}

static int respond(struct http_request *q, unsigned status, struct MHD_Response *response) {
        static _Atomic uint64_t n_responses;
        char id[40];

        (void) snprintf(id,
                        sizeof(id),
                        "%08" PRIx32 "-0000-8000-8000-%012" PRIx64,
                        (uint32_t) now_monotonic_usec(),
                        n_responses++);
        if (response)
                (void) MHD_add_response_header(response, "x-amzn-RequestId", id);
        return http_reply_response(q, status, response);
}

int sqs_reply(struct http_request *q, json_t *json) {
        return respond(q, 200, response_from_json(q, SQS_CONTENT_TYPE, json));
}

int sqs_reply_writer(struct http_request *q, struct writer *w) {
        return respond(q, 200, response_from_writer(q, SQS_CONTENT_TYPE, w));
}

/* @text is UTF-8. */
static int
reply_error(struct http_request *q, unsigned status, const char *code, const char *text) {
        struct MHD_Response *response = response_from_json(
                q,
                SQS_CONTENT_TYPE,
                json_pack("{ss+ ss}", "__type", "com.amazonaws.sqs#", code, "message", text));
        char header[128];

        (void) snprintf(header,
                        sizeof(header),
                        "%s;%s",
                        sqs_query_code(code),
                        status < 500 ? "Sender" : "Receiver");
        if (response)
                (void) MHD_add_response_header(response, "x-amzn-query-error", header);
        (void) respond(q, status, response);
        return -EINVAL;
}

int sqs_fail_error(struct http_request *q, const struct sqs_error *error) {
        json_auto_t *problem = http_problem(400, error->text); /* makes the text UTF-8 */

        return reply_error(q,
                           sqs_status_of_code(error->code),
                           error->code,
                           sqs_string(problem, "detail") ?: "");
}

int sqs_fail(struct http_request *q, const char *code, const char *format, ...) {
        struct sqs_error error = { .code = code };
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(error.text, sizeof(error.text), format, ap);
        va_end(ap);
        return sqs_fail_error(q, &error);
}

static void reply_problem(struct http_request *q, unsigned status, const char *detail) {
        const char *code = sqs_code_of_status(status);
        char text[1200];

        if (status == 401 && q->backend && q->backend->credential.kind == CREDENTIAL_ANONYMOUS) {
                /* The advice for HTTP clients is replaced by that for SDKs. */
                const char *advice = strstr(detail, "Log in with HTTP Basic") ?: detail;
                /* The caller is anonymous, so a session token was taken for a placeholder. */
                const bool has_token = *(http_header(q, "X-Amz-Security-Token") ?: "");

                if (has_token)
                        code = "InvalidClientTokenId";
                (void) snprintf(text,
                                sizeof(text),
                                "%s%.*sGive the SDK a DRMQ token as its session token "
                                "(AWS_SESSION_TOKEN). Create one with: drmqctl tokens create USER",
                                has_token ? "The session token is not a DRMQ token. " : "",
                                (int) (advice - detail),
                                detail);
                detail = text;
        } else if (status == 401)
                code = "InvalidClientTokenId";
        /* Some clients retry only 500, 502, 503 and 504, and Celery stops at any other status. */
        if (status == 429 || status == 507)
                status = 503;
        else if (status == 404 || status == 409 || status == 413 || status == 501)
                status = 400;
        (void) reply_error(q, status, code, detail);
}

/* The path at which a reverse proxy serves the gateway. */
static const char *prefix_of(const struct http_request *q) {
        return http_header(q, PREFIX_HEADER) ?: "";
}

static bool prefix_is_valid(const char *prefix) {
        const size_t n = strspn(
                prefix, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~/");

        return !prefix[n] && n <= PREFIX_BYTES_MAX && (n == 0 || prefix[0] == '/') &&
               !strstr(prefix, "//") && !strstr(prefix, "/.");
}

json_t *sqs_queue_url(const struct http_request *q, const char *topic) {
        /* In a list, the first protocol is the client's. */
        const bool is_https =
                server_is_https(q) ||
                strncasecmp(http_header(q, "X-Forwarded-Proto") ?: "", "https", 5) == 0;
        const char *prefix = prefix_of(q); /* dispatch() has validated it */
        const size_t n = strlen(prefix);

        return json_sprintf("%s://%s%s%s" SQS_ACCOUNT "/%s",
                            is_https ? "https" : "http",
                            http_header(q, "Host") ?: "localhost",
                            prefix,
                            n > 0 && prefix[n - 1] == '/' ? "" : "/",
                            topic);
}

/* ---- Requests ---- */

int sqs_reject_policy(struct http_request *q) {
        return sqs_fail(
                q,
                "UnsupportedOperation",
                "IAM policies are not supported. Grant permissions with: drmqctl acl allow");
}

#define HANDLER_ROW(name, handler, ...) handler,
static int (*const handlers[])(struct http_request *q) = { SQS_ACTIONS(HANDLER_ROW) };

static int dispatch(struct http_request *q) {
        struct sqs_request request;
        struct sqs_error error;
        const int r = sqs_request_parse(
                http_header(q, TARGET_HEADER), q->body, q->body_size, &request, &error);

        q->json = request.parameters;
        if (r < 0)
                return sqs_fail_error(q, &error);
        if (!prefix_is_valid(prefix_of(q)))
                return sqs_fail(q,
                                "InvalidParameterValue",
                                "The header " PREFIX_HEADER " must be a plain path, such as /drmq. "
                                "Correct the configuration of the reverse proxy.");
        q->action = request.action_name;
        q->topic = request.topic;
        q->group = SQS_GROUP;
        return handlers[request.action](q);
}

static const struct route route = {
        "POST",
        "/",
        .handle = dispatch,
        .reply_problem = reply_problem,
        .takes_aws_credentials = true,
};

/* An SDK that uses the query protocol can print only an error in XML. */
static int reject_query_protocol(struct http_request *q) {
        struct writer w;

        writer_init_memory(&w);
        writer_put_string(
                &w,
                "<?xml version=\"1.0\"?><ErrorResponse><Error><Type>Sender</Type>"
                "<Code>" LEGACY "UnsupportedOperation</Code>"
                "<Message>DRMQ serves only the JSON protocol of SQS, and this request uses the query "
                "protocol. The SDK is too old: upgrade it.</Message></Error></ErrorResponse>\n");
        return respond(q, 400, response_from_writer(q, "text/xml", &w));
}

static const struct route query_route = {
        "POST",
        "/",
        .handle = reject_query_protocol,
        .is_open = true,
};

/* The path must be the endpoint or a queue's URL, because a webhook's form may have a field Action too. */
static bool is_query_protocol(const struct http_request *q) {
        static const char field[] = "&Action=";
        const size_t n = strlen(field);

        if (q->path[0] != '/' ||
            (q->path[1] && strspn(q->path + 1, "0123456789") != strlen(SQS_ACCOUNT)))
                return false;
        return http_query(q, "Action") ||
               (q->body_size >= n && (memcmp(q->body, field + 1, n - 1) == 0 ||
                                      memmem(q->body, q->body_size, field, n)));
}

/* An SDK posts to its endpoint or to the queue's URL, so the path means nothing. */
static const struct route *claim(const struct http_request *q) {
        if (streq(q->method, "POST") && http_header(q, TARGET_HEADER))
                return &route;
        return is_query_protocol(q) ? &query_route : NULL;
}

const struct area sqs_area = { .routes = (const struct route[]){ {} }, .claim = claim };
