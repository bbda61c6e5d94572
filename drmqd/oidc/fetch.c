/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/oidc/fetch.h"

#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/text/text.h"
#include "s3/http.h"

#define TIMEOUT_USEC (5 * USEC_PER_SEC)
#define DOCUMENT_BYTES_MAX (1u << 20)
/* Each login parses the keys. This is enough for over a hundred of them. */
#define KEYS_BYTES_MAX (64u << 10)
#define DISCOVERY_PATH "/.well-known/openid-configuration"

_printf_(2, 3) static int fail(struct issuer_fetch *f, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(f->error, sizeof(f->error), format, ap);
        va_end(ap);
        (void) text_blank_controls(f->error);
        return -EIO;
}

static const char *text_of(const json_t *object, const char *name) {
        return json_string_value(json_object_get(object, name)) ?: "";
}

static int get_json(struct issuer_fetch *f, const char *url, json_t **ret) {
        static const struct s3_credentials anonymous;
        _cleanup_(s3_exchange_done) struct s3_exchange x = { .method = "GET", .url = url };
        const char *ca_file = f->settings.ca_file[0] ? f->settings.ca_file : NULL;
        struct s3_http *http = NULL;
        struct io_bucket_error error;
        const int r = s3_http_new(ca_file, TIMEOUT_USEC, &http, &error)
                              ?: s3_http_check_ca(http, &error)
                              ?: s3_http_exchange(http, &anonymous, &x, &error);

        s3_http_free(http);
        if (r < 0)
                return fail(f, "%s", error.text);
        if (x.status != 200)
                return fail(f, "%s returns status %ld", url, x.status);
        if (x.body.size > DOCUMENT_BYTES_MAX)
                return fail(f, "%s returns more than %u bytes", url, DOCUMENT_BYTES_MAX);
        *ret = json_loadb((const char *) x.body.data ?: "", x.body.size, 0, /* error= */ NULL);
        return json_is_object(*ret) ? 0 : fail(f, "%s does not return a JSON object", url);
}

/* Returns "" for a URL that is less secure than the issuer's. */
static const char *url_of(const struct issuer_fetch *f, const json_t *document, const char *name) {
        const char *url = text_of(document, name);
        const size_t n = strlen("https");

        return oidc_url_is_safe(url) && (strncmp(url, "https", n) == 0 ||
                                         strncmp(f->settings.rules.issuer, "https", n) != 0)
                       ? url
                       : "";
}

/* Keeps the public parts of the signing keys. A symmetric key is of no use, because anyone can read it. */
static int keep_keys(struct issuer_fetch *f, const json_t *all) {
        static const char *const members[] = { "kty", "kid", "alg", "n", "e", "crv", "x", "y" };
        json_auto_t *keys = json_array();
        const json_t *key;
        size_t i, n;
        int r = 0;

        json_array_foreach(all, i, key) {
                const char *type = text_of(key, "kty"), *use = text_of(key, "use");
                json_t *copy;

                if ((!streq(type, "RSA") && !streq(type, "EC")) || (use[0] && !streq(use, "sig")))
                        continue;
                copy = json_object();
                for (size_t k = 0; k < ELEMENTSOF(members); k++)
                        if (text_of(key, members[k])[0])
                                r |= json_object_set(
                                        copy, members[k], json_object_get(key, members[k]));
                r |= json_array_append_new(keys, copy);
        }
        n = json_dumpb(keys, NULL, 0, JSON_COMPACT);
        if (n > KEYS_BYTES_MAX)
                return fail(f, "the keys take more than %u bytes", KEYS_BYTES_MAX);
        if (r == 0 && json_array_size(keys) == 0)
                return fail(f, "the key set has no RSA or EC key for signatures");
        f->result.keys = r == 0 && n > 0 ? mem_alloc0(n + 1) : NULL;
        if (!f->result.keys)
                return fail(f, "out of memory");
        (void) json_dumpb(keys, f->result.keys, n, JSON_COMPACT);
        return 0;
}

/* Editors and PowerShell may begin a file with a byte order mark. */
static int read_keys(struct issuer_fetch *f) {
        const char *path = f->settings.keys_file;
        _cleanup_(mem_freep) char *text = NULL;
        json_auto_t *set = NULL;
        const int r = fs_read_file(path, DOCUMENT_BYTES_MAX, &text, NULL);

        if (r < 0)
                return fail(f, "cannot read %s: %s", path, strerrordesc_np(-r));
        set = json_loads(text + utf8_mark_length(text, strlen(text)),
                         0,
                         /* error= */ NULL);
        return json_is_array(json_object_get(set, "keys"))
                       ? keep_keys(f, json_object_get(set, "keys"))
                       : fail(f, "%s is not a JSON Web Key Set in UTF-8", path);
}

static int note_endpoints(struct issuer_fetch *f, const json_t *document) {
        const char *login = url_of(f, document, "authorization_endpoint");
        const char *more = login[0] ? f->settings.login_parameters : "";

        (void) snprintf(f->result.token_endpoint,
                        OIDC_URL_MAX,
                        "%s",
                        url_of(f, document, "token_endpoint"));
        if (snprintf(f->result.authorization_endpoint,
                     OIDC_URL_MAX,
                     "%s%s%s",
                     login,
                     !more[0]             ? ""
                     : strchr(login, '?') ? "&"
                                          : "?",
                     more) >= (int) OIDC_URL_MAX)
                return fail(f, "the login URL is too long with oidc.login_parameters");
        return 0;
}

int oidc_fetch(struct issuer_fetch *f) {
        const char *issuer = f->settings.rules.issuer;
        const int n = (int) strlen(issuer);
        json_auto_t *document = NULL, *set = NULL;
        char url[OIDC_URL_MAX];
        int r;

        if (!f->settings.rules.audience[0])
                return fail(f, "%s.audience is not set", f->section);
        f->result.authorization_endpoint[0] = f->result.token_endpoint[0] = '\0';
        /* Then only the dashboard needs the discovery document. */
        if (f->settings.keys_file[0] && !f->settings.client_id[0])
                return read_keys(f);
        (void) snprintf(
                url, sizeof(url), "%.*s" DISCOVERY_PATH, n - (issuer[n - 1] == '/'), issuer);
        r = get_json(f, url, &document);
        if (r < 0)
                return r;
        if (!streq(text_of(document, "issuer"), issuer))
                return fail(f,
                            "it calls itself \"%.200s\", which differs from %s.issuer",
                            text_of(document, "issuer"),
                            f->section);
        r = note_endpoints(f, document);
        if (r < 0 || f->settings.keys_file[0])
                return r ?: read_keys(f);
        if (!url_of(f, document, "jwks_uri")[0])
                return fail(f, "%s has no jwks_uri with HTTPS", url);
        return get_json(f, url_of(f, document, "jwks_uri"), &set)
                       ?: keep_keys(f, json_object_get(set, "keys"));
}
