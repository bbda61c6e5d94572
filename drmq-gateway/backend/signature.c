/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/signature.h"

#include <ctype.h>
#include <stdlib.h>

#include "cli/writer.h"

#define ALGORITHM "AWS4-HMAC-SHA256 "

static const char *part_of(const char *authorization, const char *name) {
        const char *p = strstr(authorization, name);

        return p ? p + strlen(name) : NULL;
}

bool signature_has_key(const char *authorization) {
        uint64_t id;

        return authorization && key_parse_id(part_of(authorization, "Credential="), &id);
}

static bool is_unreserved(char c) {
        return isascii(c) && (isalnum(c) || c == '-' || c == '.' || c == '_' || c == '~');
}

static void put_encoded(struct writer *w, const char *text, size_t n, const char *percent) {
        static const char digits[] = "0123456789ABCDEF";

        for (size_t i = 0; i < n; i++)
                if (is_unreserved(text[i]))
                        writer_put_byte(w, text[i]);
                else {
                        writer_put_string(w, percent);
                        writer_put_byte(w, digits[(uint8_t) text[i] >> 4]);
                        writer_put_byte(w, digits[text[i] & 15]);
                }
}

/* A path is encoded twice, and repeated slashes count once. */
static void put_path(struct writer *w, const char *path) {
        for (; *path; path++)
                if (*path != '/')
                        put_encoded(w, path, 1, "%25");
                else if (w->n == 0 || w->data[w->n - 1] != '/')
                        writer_put_byte(w, '/');
}

/* The names of SQS parameters are unique and need no encoding, so this is the order of the encoded fields. */
static int compare_fields(const void *a, const void *b) {
        return strcmp(((const struct signed_field *) a)->name,
                      ((const struct signed_field *) b)->name);
}

static void put_query(struct writer *w, struct signed_fields *query) {
        qsort(query->items, query->n, sizeof(*query->items), compare_fields);
        for (size_t i = 0; i < query->n; i++) {
                const struct signed_field *f = query->items + i;

                writer_put_string(w, i > 0 ? "&" : "");
                put_encoded(w, f->name, f->n_name, "%");
                writer_put_byte(w, '=');
                put_encoded(w, f->value, f->n_value, "%");
        }
}

static struct signed_field *find(struct signed_fields *headers, const char *name, size_t n) {
        for (struct signed_field *f = headers->items; f < headers->items + headers->n; f++)
                if (f->name && f->n_name == n && strncasecmp(f->name, name, n) == 0)
                        return f;
        return NULL;
}

static void put_trimmed(struct writer *w, const char *value) {
        for (bool is_first = true; *(value += strspn(value, " \t")); is_first = false) {
                const size_t n = strcspn(value, " \t");

                writer_put(w, " ", !is_first);
                writer_put(w, value, n);
                value += n;
        }
}

/* Removes the headers that it writes. Returns false if one is missing. */
static bool put_headers(struct writer *w, struct signed_fields *headers, const char *names) {
        const char *name = names;

        do {
                const size_t n = strcspn(name, ";, ");
                char separator = ':';

                writer_put(w, name, n);
                for (struct signed_field *f; (f = find(headers, name, n)); separator = ',') {
                        writer_put_byte(w, separator);
                        put_trimmed(w, f->value);
                        f->name = NULL;
                }
                if (separator == ':')
                        return false;
                writer_put_byte(w, '\n');
                name += n;
        } while (*name++ == ';');
        writer_put_byte(w, '\n');
        writer_put(w, names, (size_t) (name - 1 - names));
        return true;
}

/* These two return the reason for a failure, or NULL. */
static const char *put_canonical_request(struct writer *w, struct signed_request *s) {
        const char *names = part_of(s->authorization, "SignedHeaders=");
        uint8_t hash[AUTH_PROOF_BYTES];
        char hex[KEY_HEX_LENGTH + 1];

        writer_put_string(w, s->method);
        writer_put_byte(w, '\n');
        put_path(w, s->prefix);
        put_path(w, s->path);
        writer_put_byte(w, '\n');
        put_query(w, &s->query);
        writer_put_byte(w, '\n');
        if (!names || !put_headers(w, &s->headers, names))
                return "a header in SignedHeaders is missing. A proxy may have removed it";
        if (find(&s->headers, "Host", strlen("Host")) ||
            find(&s->headers, "X-Amz-Target", strlen("X-Amz-Target")))
                return "it must cover the headers Host and X-Amz-Target";
        writer_put_byte(w, '\n');
        key_sha256(s->body, s->body_size, hash);
        writer_put(w, key_format_hex(hex, hash), KEY_HEX_LENGTH);
        return NULL;
}

static const char *read_proof(struct signed_request *s, struct key_proof *p) {
        const char *rest = key_parse_scope(part_of(s->authorization, "Credential="), p);
        const struct signed_field *date;

        if (s->headers.n > SIGNED_FIELDS_MAX || s->query.n > SIGNED_FIELDS_MAX)
                return "the request has more than 128 headers or query parameters";
        if (strncmp(s->authorization, ALGORITHM, strlen(ALGORITHM)) != 0)
                return "the algorithm must be AWS4-HMAC-SHA256";
        if (!rest || strncmp(rest, KEY_SCOPE_SUFFIX, strlen(KEY_SCOPE_SUFFIX)) != 0)
                return "DRMQ serves only SQS, so Credential must be ID/DATE/REGION" KEY_SCOPE_SUFFIX;
        if (!key_parse_hex(part_of(s->authorization, "Signature="), p->value))
                return "Signature must have 64 hexadecimal digits";
        date = find(&s->headers, "X-Amz-Date", strlen("X-Amz-Date"));
        if (!date || !key_parse_timestamp(date->value, p))
                return "X-Amz-Date must be a time such as 20261120T100000Z, on the day in Credential";
        return NULL;
}

int signature_read(struct signed_request *s, struct key_proof *ret, const char **ret_why) {
        _cleanup_(writer_done) struct writer w = {};

        writer_init_memory(&w);
        *ret_why = read_proof(s, ret) ?: put_canonical_request(&w, s);
        if (*ret_why)
                return -EINVAL;
        key_sha256(w.data, w.n, ret->request_hash);
        return w.error;
}
