/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The dashboard's login at the identity provider: the authorization code flow with PKCE. The page makes up the state,
 * the nonce and the verifier, and the provider redirects to the page. The gateway redeems the code, and puts the tokens
 * into cookies that scripts cannot read. It stores nothing and never redirects, so any gateway can serve any step.
 * The brokers verify the token, as they do for every caller.
 */

#include <ctype.h>
#include <unistd.h>

#include "api/issuer.h"
#include "auth/password.h"
#include "auth/token.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "s3/http.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/backend/caller.h"
#include "drmq-gateway/backend/packed-token.h"
#include "drmq-gateway/server/guard.h"

/* Both tokens together. nginx and Apache reject a Cookie header of more than 8K. */
#define TOKENS_BYTES_MAX (2 * COOKIE_BYTES_MAX)
#define FORM_BYTES_MAX (32u << 10)

/* Appends @value as a form encodes it. */
static void put_encoded(struct byte_writer *w, const char *value) {
        for (const unsigned char *p = (const unsigned char *) value; *p; p++) {
                char escape[4];

                if (isalnum(*p) || strchr("-._~", *p))
                        byte_writer_u8(w, *p);
                else
                        byte_writer_bytes(
                                w, escape, (size_t) snprintf(escape, sizeof(escape), "%%%02X", *p));
        }
}

/* Like printf(), with each "%s" replaced by the next of @values, encoded. Returns NULL if the text is too long. */
static char *encode(const char *format, const char *const *values) {
        _cleanup_(byte_writer_done) struct byte_writer w;

        byte_writer_init(&w, FORM_BYTES_MAX);
        for (const char *p; *values && (p = strstr(format, "%s")); format = p + 2) {
                byte_writer_bytes(&w, format, (size_t) (p - format));
                put_encoded(&w, *values++);
        }
        byte_writer_bytes(&w, format, strlen(format) + 1);
        return byte_writer_result(&w) < 0 ? NULL : mem_strdup((const char *) w.data);
}
#define ENCODE(format, ...) encode(format, (const char *const[]){ __VA_ARGS__, NULL })

static const char *text_of(const json_t *object, const char *name) {
        return json_string_value(json_object_get(object, name)) ?: "";
}

/* Posts @form as the dashboard's client, or gets @url if @form is NULL. Returns the status, or a negative errno with
 * the reason in @error. */
static long ask(const struct gateway_config *config,
                const struct issuer_info *provider,
                const char *url,
                const char *form,
                json_t **ret,
                struct io_bucket_error *error) {
        _cleanup_(mem_freep) char *id = ENCODE("%s", provider->client_id), *password = NULL,
                                  *body = NULL;
        struct s3_exchange x = { .method = form ? "POST" : "GET", .url = url };
        char secret[PASSWORD_BYTES_MAX + 1] = "";
        struct s3_http *http = NULL;
        long r;

        if (!oidc_url_is_safe(url))
                return io_bucket_fail(
                        error, IO_BUCKET_TLS, "Its endpoint \"%s\" does not use HTTPS", url);
        if (form && config->oidc_secret_file &&
            (r = password_read(config->oidc_secret_file, secret)) < 0)
                return io_bucket_fail(error,
                                      IO_BUCKET_LOCAL,
                                      "Cannot read the client secret: %s",
                                      password_error((int) r));
        if (form) {
                /* Some providers reject a request that names its client twice. */
                x.form = body = secret[0] ? mem_strdup(form)
                                          : mem_asprintf("%s&client_id=%s", form, id ?: "");
                password = ENCODE("%s", secret);
                if (!id || !body || !password)
                        return io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory");
                x.user = secret[0] ? id : NULL;
                x.password = password;
        }

        r = s3_http_new(config->oidc_ca, config->timeout_usec, &http, error)
                    ?: s3_http_exchange(http, &(struct s3_credentials){}, &x, error);
        if (r >= 0) {
                *ret = json_loadb((const char *) x.body.data, x.body.size, 0, NULL);
                r = x.status;
        }
        s3_exchange_done(&x);
        s3_http_free(http);
        return r;
}

static bool has_audience(const json_t *claims, const char *audience) {
        const json_t *list = json_object_get(claims, "aud");

        for (size_t i = 0; i < json_array_size(list); i++)
                if (oidc_is_audience(audience, json_string_value(json_array_get(list, i)) ?: ""))
                        return true;
        return oidc_is_audience(audience, text_of(claims, "aud"));
}

static int
reply_with_cookies(struct http_request *q, const char *token, const char *refresh_token) {
        struct MHD_Response *response =
                MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);

        caller_set_cookie(
                q, response, token, refresh_token, (usec_t) SESSION_LIFETIME_MS * USEC_PER_MSEC);
        return http_reply_response(q, 204, response);
}

/* Returns the encoded refresh token from its cookie, or NULL. */
static char *refresh_token_of(const struct http_request *q) {
        const char *value;
        const size_t n = cookie_find(http_header(q, "Cookie"), REFRESH_COOKIE, &value);

        return n > 0 && n <= COOKIE_BYTES_MAX && !memchr(value, '&', n)
                       ? mem_asprintf("%.*s", (int) n, value)
                       : NULL;
}

/* Some providers issue access tokens only for their own services. Then the ID token has to be the one for DRMQ. */
static int begin_session(struct http_request *q,
                         const struct issuer_info *provider,
                         const json_t *tokens,
                         const char *old_refresh_token) {
        _cleanup_(mem_freep) char *successor = ENCODE("%s", text_of(tokens, "refresh_token"));
        json_auto_t *claims = token_claims(text_of(tokens, "access_token"));
        const bool has_access_token = has_audience(claims, provider->audience);
        const char *token = text_of(tokens, has_access_token ? "access_token" : "id_token");
        const char *refresh_token = successor && successor[0] ? successor : old_refresh_token;
        const size_t n_whole = strlen(token);
        char packed[TOKENS_BYTES_MAX + 1];
        size_t n;

        if (!oidc_is_token(token, n_whole) || strpbrk(token, ";" PACKED_MARK))
                return http_fail(q,
                                 502,
                                 "The identity provider has sent no token for the audience \"%s\".",
                                 provider->audience);
        /* A token is packed only if it would not fit otherwise, because each request then has to
         * unpack it. */
        if (n_whole + strlen(refresh_token ?: "") > TOKENS_BYTES_MAX &&
            token_pack(token, packed, sizeof(packed)))
                token = packed;
        n = strlen(token);
        if (n > TOKENS_BYTES_MAX)
                return http_fail(
                        q,
                        502,
                        "The identity provider's token has %zu bytes, but the dashboard can keep only %zu, after compression. Put fewer groups into it.",
                        n_whole,
                        TOKENS_BYTES_MAX);
        if (refresh_token && strlen(refresh_token) > MIN(COOKIE_BYTES_MAX, TOKENS_BYTES_MAX - n)) {
                log_warning(
                        "A dashboard session will not be renewed, because the identity provider's tokens are too large for cookies");
                refresh_token = NULL;
        }
        return reply_with_cookies(q, token, refresh_token);
}

/* Requests tokens with the grant in @form. Return: 0; a negative errno. */
static int redeem(struct http_request *q,
                  drmq_client *c,
                  const char *form,
                  struct issuer_info *provider,
                  json_t **ret) {
        struct io_bucket_error error = {};
        const int r = client_issuer(c, provider);
        long status;

        if (r < 0)
                return r;
        if (!form)
                return http_fail(q, 400, "The request is too long.");
        if (!provider->issuer[0] || !provider->client_id[0])
                return http_fail(q, 409, "The cluster has no oidc.issuer or no oidc.client_id.");
        if (!provider->token_endpoint[0])
                return http_fail(q, 503, "The cluster has not reached the identity provider yet.");
        status = ask(&q->gateway->config, provider, provider->token_endpoint, form, ret, &error);
        if (status < 0)
                return http_fail(q, 503, "Cannot reach the identity provider: %s", error.text);
        if (status == 200)
                return 0;
        return http_fail(q,
                         streq(text_of(*ret, "error"), "invalid_grant") ? 401 : 502,
                         "The identity provider rejected the login with status %ld: %s %s",
                         status,
                         text_of(*ret, "error"),
                         text_of(*ret, "error_description"));
}

static int log_in(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) char *form =
                ENCODE("grant_type=authorization_code&code=%s&code_verifier=%s&redirect_uri=%s",
                       text_of(q->json, "code"),
                       text_of(q->json, "code_verifier"),
                       text_of(q->json, "redirect_uri"));
        json_auto_t *tokens = NULL, *identity = NULL;
        struct issuer_info provider;
        const int r = redeem(q, c, form, &provider, &tokens);

        if (r < 0)
                return r;
        /* The ID token comes straight from the provider, so its signature adds nothing (OpenID Connect Core, 3.1.3.7). */
        identity = token_claims(text_of(tokens, "id_token"));
        if (!streq(text_of(identity, "iss"), provider.issuer) ||
            !has_audience(identity, provider.client_id) ||
            !streq(text_of(identity, "nonce"), text_of(q->json, "nonce")))
                return http_fail(
                        q,
                        401,
                        "The ID token is missing, or its issuer, audience or nonce is not that of this login.");
        return begin_session(q, &provider, tokens, /* old_refresh_token= */ NULL);
}

static int renew(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) char *token = refresh_token_of(q);
        _cleanup_(mem_freep) char *form =
                mem_asprintf("grant_type=refresh_token&refresh_token=%s", token ?: "");
        json_auto_t *tokens = NULL;
        struct issuer_info provider;
        int r;

        r = redeem(q, c, form, &provider, &tokens);
        if (q->status == 401 && q->response)
                (void) MHD_add_response_header(
                        q->response, "Set-Cookie", REFRESH_COOKIE "=; Max-Age=0");
        return r < 0 ? r : begin_session(q, &provider, tokens, token);
}

/* The browser forgets the session even if the provider cannot be told. */
static int log_out(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) char *token = refresh_token_of(q), *url = NULL;
        _cleanup_(mem_freep) char *form =
                mem_asprintf("token_type_hint=refresh_token&token=%s", token ?: "");
        json_auto_t *metadata = NULL, *response = NULL;
        struct io_bucket_error error = {};
        struct issuer_info provider;
        long status = 0;

        if (token && form && client_issuer(c, &provider) >= 0 && provider.issuer[0]) {
                const size_t n = strlen(provider.issuer);

                url = mem_asprintf("%.*s/.well-known/openid-configuration",
                                   (int) n - (provider.issuer[n - 1] == '/'),
                                   provider.issuer);
                status = ask(&q->gateway->config, &provider, url ?: "", NULL, &metadata, &error);
        }
        if (status == 200 && text_of(metadata, "revocation_endpoint")[0])
                status = ask(&q->gateway->config,
                             &provider,
                             text_of(metadata, "revocation_endpoint"),
                             form,
                             &response,
                             &error);
        if (token && status != 200)
                log_warning("Cannot revoke the refresh token of a dashboard session: %s",
                            status < 0   ? error.text
                            : status > 0 ? "the identity provider rejected the request"
                                         : "the brokers name no identity provider");
        return reply_with_cookies(q, NULL, NULL);
}

static int describe(struct http_request *q, drmq_client *c) {
        struct issuer_info p;
        const int r = client_issuer(c, &p);

        if (r < 0)
                return r;
        return http_reply_json(q,
                               200,
                               json_pack("{ss ss ss ss}",
                                         "issuer",
                                         p.issuer,
                                         "client_id",
                                         p.client_id,
                                         "scope",
                                         p.scope,
                                         "authorization_endpoint",
                                         p.authorization_endpoint));
}

static int get_provider(struct http_request *q) {
        return backend_probe_as_gateway(q, describe);
}

static int change_session(struct http_request *q) {
        static const char *const fields[] = { "code", "code_verifier", "redirect_uri", "nonce" };
        _cleanup_(mem_freep) char *token = refresh_token_of(q);

        if (q->allowed_origin)
                return http_fail(
                        q, 403, "Pages of other sites cannot use a session. " GUARD_PROXY_HINT);
        if (q->own_path)
                return http_fail(
                        q, 404, "A cookie from this path would be useless. Remove the last slash.");
        if (streq(q->method, "PUT") && !token)
                return http_fail(q, 401, "The session has no refresh token.");
        if (!streq(q->method, "POST"))
                return backend_ask_provider(q, streq(q->method, "PUT") ? renew : log_out);
        if (http_json(q, "code code_verifier redirect_uri nonce") < 0)
                return -EINVAL;
        for (size_t i = 0; i < ELEMENTSOF(fields); i++)
                if (json_string_length(json_object_get(q->json, fields[i])) == 0)
                        return http_fail(q,
                                         400,
                                         "The field \"%s\" must be a string that is not empty.",
                                         fields[i]);
        return backend_ask_provider(q, log_in);
}

static int start(struct gateway *g) {
        char secret[PASSWORD_BYTES_MAX + 1];
        const char *path = g->config.oidc_secret_file;
        const int r = path ? password_read(path, secret) : 0;

        if (r < 0)
                return log_error_errno(
                        r, "--oidc-secret-file: cannot read %s: %s", path, password_error(r));
        if (g->config.oidc_ca && access(g->config.oidc_ca, R_OK) < 0)
                return log_error_errno(-errno, "--oidc-ca: cannot read %s: %m", g->config.oidc_ca);
        return 0;
}

static const struct route routes[] = {
        { "GET", "/oidc", .handle = get_provider, .is_open = true },
        { "POST", "/oidc", .handle = change_session, .is_open = true },
        { "PUT", "/oidc", .handle = change_session, .is_open = true },
        { "DELETE", "/oidc", .handle = change_session, .is_open = true },
        {},
};

const struct area oidc_area = { .routes = routes, .start = start };
