/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/oidc/token.h"

#include <jose/jose.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/text/parse.h"
#include "base/text/text.h"

/* How far the issuer's clock may be ahead. An expiry time has no such allowance. */
#define CLOCK_SKEW_SEC 60
/* Clients convert a session's lifetime to nanoseconds. */
#define LIFETIME_SEC_MAX (365.0 * 24 * 60 * 60)

/* Each algorithm fits one type of key. */
static const struct algorithm {
        const char *name, *key_type, *curve;
} algorithms[] = {
        { "RS256", "RSA", "" },     { "RS384", "RSA", "" },     { "RS512", "RSA", "" },
        { "PS256", "RSA", "" },     { "PS384", "RSA", "" },     { "PS512", "RSA", "" },
        { "ES256", "EC", "P-256" }, { "ES384", "EC", "P-384" }, { "ES512", "EC", "P-521" },
};

_printf_(2, 3) static int reject(struct token_check *t, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(t->error, sizeof(t->error), format, ap);
        va_end(ap);
        for (char *p = t->error; *p; p++)
                if (*p < ' ' || *p > '~')
                        *p = '?';
        return -EACCES;
}

static const char *text_of(const json_t *object, const char *name) {
        return json_string_value(json_object_get(object, name)) ?: "";
}

/* Returns the three parts in the form that libjose takes, or NULL. */
static json_t *split(const char *token, size_t n) {
        const char *end = token + n, *first = memchr(token, '.', n), *last = memrchr(token, '.', n);

        if (first == last || memchr(first + 1, '.', (size_t) (last - first - 1)))
                return NULL;
        return json_pack("{s:s%,s:s%,s:s%}",
                         "protected",
                         token,
                         (size_t) (first - token),
                         "payload",
                         first + 1,
                         (size_t) (last - first - 1),
                         "signature",
                         last + 1,
                         (size_t) (end - last - 1));
}

static json_t *decode(const json_t *jws, const char *part) {
        char text[OIDC_TOKEN_BYTES_MAX];
        const size_t n = jose_b64_dec(json_object_get(jws, part), text, sizeof(text));

        return n == SIZE_MAX ? NULL
                             : json_loadb(text, n, JSON_REJECT_DUPLICATES, /* error= */ NULL);
}

/* A dot leads into an object, unless it is a part of a member's name, as in a URL or in "kubernetes.io". */
static const json_t *find_claim(const json_t *object, const char *name) {
        for (const char *dot = name; !json_object_get(object, name) && (dot = strchr(dot, '.'));
             dot++) {
                const json_t *member = json_object_getn(object, name, (size_t) (dot - name));

                if (json_is_object(member)) {
                        object = member;
                        name = dot + 1;
                }
        }
        return json_object_get(object, name);
}

/* A claim with one value may be a string instead of an array. Returns NULL at the end. */
static const json_t *item_of(const json_t *claim, size_t i) {
        return json_is_array(claim)             ? json_array_get(claim, i)
               : i == 0 && !json_is_null(claim) ? claim
                                                : NULL;
}

static int check_audience(struct token_check *t, const json_t *claims) {
        const struct token_rules *rules = t->rules + t->issuer;
        const json_t *audiences =
                json_object_get(claims, "aud") ?: find_claim(claims, rules->audience_claim);
        const char *section = issuer_section(t->issuer);
        const json_t *item;

        if (!rules->audience[0])
                return reject(t, "%s.audience is not set", section);
        if (!audiences)
                return reject(t,
                              "the token has no audience, and must have \"%s\" (%s.audience_claim)",
                              rules->audience,
                              section);
        for (size_t i = 0; (item = item_of(audiences, i)); i++)
                if (oidc_is_audience(rules->audience, json_string_value(item) ?: ""))
                        return 0;
        return reject(t,
                      "the token's audience \"%.200s\" is not \"%s\"",
                      json_string_value(item_of(audiences, 0)) ?: "",
                      rules->audience);
}

/* Chooses the first issuer that has the token's URL and audience. */
static int check_parties(struct token_check *t, const json_t *claims) {
        const char *url = text_of(claims, "iss");
        int r = reject(t, "the token's issuer \"%.200s\" is not oidc.issuer", url);

        for (unsigned i = 0; r < 0 && url[0] && i < ISSUERS_MAX; i++)
                if (streq(url, t->rules[i].issuer)) {
                        t->issuer = i;
                        r = check_audience(t, claims);
                }
        return r;
}

static int check_times(struct token_check *t, const json_t *claims) {
        static const char *const starts[] = { "nbf", "iat" };
        const json_t *expiry = json_object_get(claims, "exp");
        const double now = (double) t->now_ms / 1000, end = json_number_value(expiry);

        if (!json_is_number(expiry))
                return reject(t, "the token has no expiry time");
        if (end <= now)
                return reject(t, "the token has expired, %.0f seconds ago", now - end);
        for (size_t i = 0; i < ELEMENTSOF(starts); i++) {
                const json_t *start = json_object_get(claims, starts[i]);

                if (start &&
                    (!json_is_number(start) || json_number_value(start) > now + CLOCK_SKEW_SEC))
                        return reject(
                                t, "the token is not valid yet (%s); check the clocks", starts[i]);
        }
        t->expires_ms = (int64_t) (MIN(end, now + LIFETIME_SEC_MAX) * 1000);
        return 0;
}

static int read_user(struct token_check *t, const json_t *claims) {
        const char *claim = t->rules[t->issuer].user_claim, *section = issuer_section(t->issuer);
        const char *name = json_string_value(find_claim(claims, claim));
        const json_t *verified = json_object_get(claims, "email_verified");

        if (!name)
                return reject(t, "the token has no string \"%s\" (%s.user_claim)", claim, section);
        /* A character that cannot be seen would let one user look like another. */
        if (snprintf(t->user, sizeof(t->user), "%s:%s", section, name) > (int) USER_NAME_MAX ||
            !user_name_is_valid(t->user) || text_space_note(name))
                return reject(
                        t,
                        "the user's name must be 1 to %zu bytes of visible characters, without spaces, quotation marks or backslashes",
                        USER_NAME_MAX - strlen(section) - 1);
        /* Some providers let users enter any address. */
        if (streq(claim, "email") && verified && !json_is_true(verified) &&
            !streq(json_string_value(verified) ?: "", "true"))
                return reject(t, "the user's e-mail address is not verified");
        return 0;
}

/* No group that an ACL can name is left out, because the ACL may be a deny. */
static int read_groups(struct token_check *t, const json_t *claims) {
        const char *claim = t->rules[t->issuer].groups_claim;
        const json_t *groups = find_claim(claims, claim), *item;
        size_t n = 0;

        if (!groups && (json_object_get(json_object_get(claims, "_claim_names"), claim) ||
                        (streq(claim, "groups") && json_object_get(claims, "hasgroups"))))
                return reject(
                        t,
                        "the provider has left the groups out of the token, because there are too many");
        (void) snprintf(t->groups,
                        sizeof(t->groups),
                        "%s",
                        groups && !json_is_null(groups) ? OIDC_NO_GROUPS : "");
        for (size_t i = 0; (item = item_of(groups, i)); i++) {
                const char *name = json_string_value(item);

                if (!name || (name[0] && !wide_name_is_valid(name)))
                        return reject(
                                t,
                                "each group in \"%s\" must be a string of up to 249 bytes, without control characters",
                                claim);
                /* The first issuer's groups have no prefix, and must not pass for those of another. */
                if (!name[0] || (t->issuer == 0 && group_issuer(name) != 0))
                        continue;
                n += (size_t) snprintf(t->groups + n,
                                       sizeof(t->groups) - n,
                                       "%s%s%s\n",
                                       t->issuer == 0 ? "" : issuer_section(t->issuer),
                                       t->issuer == 0 ? "" : ":",
                                       name);
                if (n > OIDC_GROUPS_BYTES_MAX)
                        return reject(t,
                                      "the names of the groups take more than %u bytes",
                                      OIDC_GROUPS_BYTES_MAX);
        }
        return 0;
}

static int check_header(struct token_check *t, const json_t *header, const struct algorithm **ret) {
        if (json_object_get(header, "crit"))
                return reject(t, "the token needs an extension that is not supported (crit)");
        if (streq(text_of(header, "typ"), "logout+jwt"))
                return reject(t, "the token is a logout token");
        for (*ret = algorithms; *ret < algorithms + ELEMENTSOF(algorithms); ++*ret)
                if (streq(text_of(header, "alg"), (*ret)->name))
                        return 0;
        return reject(
                t,
                "the token's algorithm \"%.20s\" is not accepted; use RS256, PS256, ES256 or a longer variant",
                text_of(header, "alg"));
}

/* By default, libjose writes to standard error. */
static void ignore_error(_unused_ void *userdata,
                         _unused_ const char *file,
                         _unused_ int line,
                         _unused_ uint64_t code,
                         _unused_ const char *format,
                         _unused_ va_list ap) {}

static int check_signature(struct token_check *t,
                           const json_t *jws,
                           const char *id,
                           const struct algorithm *a) {
        json_auto_t *keys = json_loads(t->keys[t->issuer] ?: "[]", 0, /* error= */ NULL);
        jose_cfg_auto_t *config = jose_cfg();
        const json_t *key;
        size_t i;

        if (!keys || !config)
                return -ENOMEM;
        jose_cfg_set_err_func(config, ignore_error, NULL);
        (void) reject(t, "the issuer has no key \"%.100s\"", id);
        json_array_foreach(keys, i, key) {
                const char *only = text_of(key, "alg");

                if (id[0] && !streq(id, text_of(key, "kid")))
                        continue;
                if (!streq(text_of(key, "kty"), a->key_type) ||
                    !streq(text_of(key, "crv"), a->curve) || (only[0] && !streq(only, a->name)))
                        (void) reject(t, "the token's algorithm %s does not fit its key", a->name);
                else if (jose_jws_ver(config, jws, /* sig= */ NULL, key, /* all= */ false))
                        return 0;
                else
                        (void) reject(t, "the token's signature is wrong");
        }
        /* Some issuers keep a key's id when they replace the key. */
        return -ENOKEY;
}

/* The signature comes last, so that a token that could never be valid causes no fetch. */
int oidc_verify(struct token_check *t) {
        json_auto_t *jws = split(t->token, t->token_bytes);
        json_auto_t *header = decode(jws, "protected"), *claims = decode(jws, "payload");
        const struct algorithm *a = NULL;
        int r;

        if (!json_is_object(header) || !json_is_object(claims))
                return reject(t, "the token is not a signed JSON Web Token");
        /* The log names the user of a token that is rejected for its issuer or audience. */
        t->issuer = 0;
        (void) read_user(t, claims);
        r = check_header(t, header, &a) ?: check_parties(t, claims) ?: read_user(t, claims);
        r = r ?: check_times(t, claims) ?: read_groups(t, claims);
        return r ?: check_signature(t, jws, text_of(header, "kid"), a);
}
