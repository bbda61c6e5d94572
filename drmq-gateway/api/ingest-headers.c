/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/api/ingest-headers.h"

#include "auth/token.h"
#include "base/alloc.h"

/* How many layers of percent-encoding are searched for a token. */
#define DECODINGS_MAX 3u

struct keeper {
        struct http_request *request;
        char **names;
        const char *name; /* the one that is being looked up */
        struct drmq_header *headers;
        size_t n;
        int error;
};

static bool is_credential(const char *name) {
        static const char *const words[] = {
                "authorization", "cookie", "token",   "secret",  "password", "credential",
                "jwt",           "apikey", "api-key", "api_key", "auth-key", "access-key"
        };

        if (strcasestr(name, "idempotency"))
                return false;
        for (size_t i = 0; i < ELEMENTSOF(words); i++)
                if (strcasestr(name, words[i]))
                        return true;
        return false;
}

static int check_name(struct http_request *q, const char *name) {
        static const char allowed[] =
                "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";

        if (!*name || name[strspn(name, allowed)])
                return http_fail(q, 400, "\"%.64s\" is not the name of a header.", name);
        if (is_credential(name))
                return http_fail(
                        q,
                        400,
                        "The header %.64s holds a credential, so it is never stored. Remove it from the URL.",
                        name);
        return 0;
}

static bool has_scheme(const char *value, const char *scheme) {
        const size_t n = strlen(scheme);

        return strncasecmp(value, scheme, n) == 0 && (value[n] == ' ' || value[n] == '\t');
}

/* Referer, or a header that a proxy adds, may repeat the URL, also inside another URL. Overwrites @text. */
static bool has_token(char *text) {
        for (unsigned i = 0; i < DECODINGS_MAX && !token_find_secret(text); i++)
                for (size_t n = MHD_http_unescape(text); n > 0; n--)
                        if (text[n - 1] == '\0')
                                text[n - 1] = ' ';
        return token_find_secret(text);
}

static int check_value(struct http_request *q, const char *name, const char *value) {
        _cleanup_(mem_freep) char *copy = mem_strdup(value);

        if (!copy)
                return http_fail_errno(q, -ENOMEM, NULL);
        if (!has_scheme(value, "Basic") && !has_scheme(value, "Bearer") && !has_token(copy))
                return 0;
        return http_fail(
                q,
                400,
                "The header %.64s contains a token or a password, so it is never stored. Remove it from the URL.",
                name);
}

static enum MHD_Result on_parameter(void *userdata,
                                    _unused_ enum MHD_ValueKind kind,
                                    const char *name,
                                    const char *value) {
        struct keeper *k = userdata;
        char *all;

        if (!streq(name, "keep") || !value)
                return MHD_YES;
        all = mem_asprintf("%s,%s", *k->names ?: "", value);
        if (!all) {
                k->error = http_fail_errno(k->request, -ENOMEM, NULL);
                return MHD_NO;
        }
        mem_free(*k->names);
        *k->names = all;
        return MHD_YES;
}

static enum MHD_Result
on_header(void *userdata, _unused_ enum MHD_ValueKind kind, const char *name, const char *value) {
        struct keeper *k = userdata;

        if (strcasecmp(name, k->name) != 0 || !value)
                return MHD_YES;
        k->error = k->n < INGEST_KEPT_MAX ? check_value(k->request, name, value)
                                          : http_fail(k->request,
                                                      400,
                                                      "At most %u headers can be kept.",
                                                      INGEST_KEPT_MAX);
        if (k->error < 0)
                return MHD_NO;
        k->headers[k->n++] = (struct drmq_header){ k->name, value, strlen(value) };
        return MHD_YES;
}

int ingest_kept_headers(struct http_request *q,
                        char **ret_names,
                        struct drmq_header ret[static INGEST_KEPT_MAX]) {
        struct keeper k = { .request = q, .names = ret_names, .headers = ret };

        *ret_names = NULL;
        (void) MHD_get_connection_values(q->connection, MHD_GET_ARGUMENT_KIND, on_parameter, &k);
        for (char *rest = *ret_names; k.error == 0 && (k.name = strsep(&rest, ", "));) {
                if (!*k.name)
                        continue;
                k.error = check_name(q, k.name);
                if (k.error == 0)
                        (void) MHD_get_connection_values(
                                q->connection, MHD_HEADER_KIND, on_header, &k);
        }
        return k.error < 0 ? k.error : (int) k.n;
}

int ingest_named_header(struct http_request *q,
                        const char *name,
                        const char *rival,
                        const char **ret) {
        const char *header = http_query(q, name);

        *ret = NULL;
        if (!header)
                return 0;
        if (http_query(q, rival))
                return http_fail(q, 400, "\"%s\" and \"%s\" cannot be used together.", name, rival);
        if (check_name(q, header) < 0)
                return -EINVAL;
        *ret = http_header(q, header);
        if (!*ret || !**ret)
                return http_fail(q,
                                 400,
                                 "The header %.64s, which \"%s\" names, is missing or empty.",
                                 header,
                                 name);
        return check_value(q, header, *ret);
}
