/* SPDX-License-Identifier: Apache-2.0 */

/* The SQS front end: recognizes requests, calls their handlers, and formats responses and errors. */

#include <inttypes.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/signature.h"
#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/server/server.h"
#include "drmq-gateway/sqs/query.h"
#include "drmq-gateway/sqs/sqs.h"

#define TARGET_HEADER "X-Amz-Target"
#define PREFIX_BYTES_MAX 200u
#define LEGACY "AWS.SimpleQueueService."
#define XML_CONTENT_TYPE "text/xml"
#define SNS_VERSION "2010-03-31"
#define REQUEST_ID_BYTES 40u

static const struct route json_route;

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

static const char *new_request_id(char dest[static REQUEST_ID_BYTES]) {
        static _Atomic uint64_t n_responses;

        (void) snprintf(dest,
                        REQUEST_ID_BYTES,
                        "%08" PRIx32 "-0000-8000-8000-%012" PRIx64,
                        (uint32_t) now_monotonic_usec(),
                        n_responses++);
        return dest;
}

static int
respond(struct http_request *q, unsigned status, const char *id, struct MHD_Response *response) {
        if (response)
                (void) MHD_add_response_header(response, "x-amzn-RequestId", id);
        return http_reply_response(q, status, response);
}

int sqs_reply(struct http_request *q, json_t *json) {
        char id[REQUEST_ID_BYTES];
        struct writer w;

        if (q->route == &json_route)
                return respond(
                        q, 200, new_request_id(id), response_from_json(q, SQS_CONTENT_TYPE, json));
        writer_init_memory(&w);
        sqs_xml_put_result(&w, q->action, json, new_request_id(id));
        json_decref(json);
        return respond(q, 200, id, response_from_writer(q, XML_CONTENT_TYPE, &w));
}

int sqs_reply_writer(struct http_request *q, struct writer *w) {
        char id[REQUEST_ID_BYTES];
        json_t *json;

        if (q->route == &json_route)
                return respond(
                        q, 200, new_request_id(id), response_from_writer(q, SQS_CONTENT_TYPE, w));
        json = w->error == 0 ? json_loadb(w->data, w->n, JSON_ALLOW_NUL, NULL) : NULL;
        writer_done(w);
        return sqs_reply(q, json);
}

/* @text is UTF-8. */
static int
reply_error(struct http_request *q, unsigned status, const char *code, const char *text) {
        const char *type = status < 500 ? "Sender" : "Receiver";
        char header[128], id[REQUEST_ID_BYTES];
        struct MHD_Response *response;
        struct writer w;

        (void) new_request_id(id);
        if (q->route == &json_route)
                response = response_from_json(
                        q,
                        SQS_CONTENT_TYPE,
                        json_pack(
                                "{ss+ ss}", "__type", "com.amazonaws.sqs#", code, "message", text));
        else {
                writer_init_memory(&w);
                sqs_xml_put_error(&w, type, sqs_query_code(code), text, id);
                response = response_from_writer(q, XML_CONTENT_TYPE, &w);
        }
        (void) snprintf(header, sizeof(header), "%s;%s", sqs_query_code(code), type);
        if (response)
                (void) MHD_add_response_header(response, "x-amzn-query-error", header);
        (void) respond(q, status, id, response);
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
                (void) snprintf(
                        text,
                        sizeof(text),
                        "%s%.*sGive the SDK an access key from: drmqctl keys create USER. "
                        "A token in AWS_SESSION_TOKEN also works: drmqctl tokens create USER",
                        has_token ? "The session token is not a DRMQ token. " : "",
                        (int) (advice - detail),
                        detail);
                detail = text;
        } else if (status == 401 && q->has_bad_signature) {
                code = "SignatureDoesNotMatch";
                status = 403;
                (void) snprintf(
                        text,
                        sizeof(text),
                        "%.800s. Check the secret access key and the clock. A reverse proxy must pass the Host header on, and name a path that it removes in " PREFIX_HEADER
                        ".",
                        detail);
                detail = text;
        } else if (status == 400 && q->has_bad_signature)
                code = "IncompleteSignature";
        else if (status == 401)
                code = "InvalidClientTokenId";
        /* Some clients retry only 500, 502, 503 and 504, and Celery stops at any other status. */
        if (status == 429 || status == 507)
                status = 503;
        else if (status == 404 || status == 409 || status == 413)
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
        const char *host = http_header(q, "Host") ?: "localhost";
        /* A client that was configured with a wildcard address has connected to its own machine. */
        const size_t n_host =
                *host == '[' ? strcspn(host, "]") + !!strchr(host, ']') : strcspn(host, ":");
        const bool is_wildcard = n_host > 0 && strspn(host, "0.:[]") >= n_host;

        return json_sprintf("%s://%s%s%s%s" SQS_ACCOUNT "/%s",
                            is_https ? "https" : "http",
                            !is_wildcard   ? ""
                            : *host == '[' ? "[::1]"
                                           : "127.0.0.1",
                            is_wildcard ? host + n_host : host,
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

static enum MHD_Result add_to_form(void *userdata,
                                   _unused_ enum MHD_ValueKind kind,
                                   const char *name,
                                   size_t n_name,
                                   const char *value,
                                   size_t n_value) {
        sqs_form_add(userdata, name, n_name, value ?: "", n_value);
        return MHD_YES;
}

static int parse_query(struct http_request *q, struct sqs_request *ret, struct sqs_error *error) {
        _cleanup_(sqs_form_done) struct sqs_form form = {};

        /* Otherwise a link or an image on any web page could delete a queue. */
        if (!streq(q->method, "POST") &&
            (!streq(q->method, "GET") ||
             strncmp(http_header(q, "Authorization") ?: "", "AWS", 3) != 0))
                return sqs_error_set(
                        error,
                        "UnsupportedOperation",
                        "Use POST, or GET with the Authorization header of an AWS SDK.");
        (void) MHD_get_connection_values_n(
                q->connection, MHD_GET_ARGUMENT_KIND, add_to_form, &form);
        sqs_form_parse(&form, q->body, q->body_size);
        return sqs_form_to_request(&form, q->path, ret, error);
}

static int dispatch(struct http_request *q) {
        struct sqs_request request = {};
        struct sqs_error error;
        const int r = q->route != &json_route ? parse_query(q, &request, &error)
                                              : sqs_request_parse(http_header(q, TARGET_HEADER),
                                                                  q->body,
                                                                  q->body_size,
                                                                  &request,
                                                                  &error);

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

static const struct route json_route = {
        "POST",
        "/",
        .handle = dispatch,
        .reply_problem = reply_problem,
        .takes_aws_credentials = true,
};

static const struct route query_route = {
        "POST",
        "/",
        .handle = dispatch,
        .reply_problem = reply_problem,
        .takes_aws_credentials = true,
};

static int reject_sns(struct http_request *q) {
        return sqs_fail(
                q,
                "InvalidAction",
                "SNS is not supported: DRMQ serves only the SQS API. To deliver each message to several consumers, let several groups read one topic.");
}

static const struct route sns_route = { "POST", "/", .handle = reject_sns, .is_open = true };

/* @field begins with "&", which the first field of a form lacks. */
static bool form_has(const struct http_request *q, const char *field) {
        const size_t n = strlen(field);

        return q->body_size >= n &&
               (memcmp(q->body, field + 1, n - 1) == 0 || memmem(q->body, q->body_size, field, n));
}

/* The path must be the endpoint or a queue's URL, because a webhook's form may have a field Action too. */
static bool is_query_protocol(const struct http_request *q) {
        if (q->path[0] != '/' ||
            (q->path[1] && strspn(q->path + 1, "0123456789") != strlen(SQS_ACCOUNT)))
                return false;
        return http_query(q, "Action") || form_has(q, "&Action=");
}

/* With the JSON protocol, an SDK posts to its endpoint or to the queue's URL, so the path means nothing. */
static const struct route *claim(const struct http_request *q) {
        if (streq(q->method, "POST") && http_header(q, TARGET_HEADER))
                return &json_route;
        if (!is_query_protocol(q))
                return NULL;
        if (form_has(q, "&Version=" SNS_VERSION) ||
            streq(http_query(q, "Version") ?: "", SNS_VERSION) ||
            strstr(http_header(q, "Authorization") ?: "", "/sns/aws4_request"))
                return &sns_route;
        return &query_route;
}

const struct area sqs_area = { .routes = (const struct route[]){ {} }, .claim = claim };
