/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/kafka/properties.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

#include "auth/scram.h"
#include "base/alloc.h"
#include "base/text/hex.h"
#include "base/text/text.h"

#define BLANKS " \t\f"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"

enum {
        /* Backslashes are escapes in Java's files, and ordinary characters in librdkafka's. */
        JAVA = 1 << 0,
        LIBRDKAFKA = 1 << 1,
        VERBATIM = 1 << 2, /* quotes, comments and trailing spaces belong to the value */
};

struct definition {
        const char *name;
        enum property property;
        unsigned flags;
        const char *choices; /* in either case; NULL: anything */
};

/* clang-format off */
static const struct definition definitions[] = {
        { "security.protocol", PROPERTY_PROTOCOL, 0, "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL" },
        { "sasl.mechanism", PROPERTY_MECHANISM, 0, "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512" },
        { "sasl.mechanisms", PROPERTY_MECHANISM, LIBRDKAFKA, "PLAIN, SCRAM-SHA-256, SCRAM-SHA-512" },
        { "sasl.jaas.config", PROPERTY_JAAS, JAVA | VERBATIM, NULL },
        { "sasl.username", PROPERTY_USER, LIBRDKAFKA, NULL },
        { "sasl.password", PROPERTY_PASSWORD, LIBRDKAFKA | VERBATIM, NULL },
        { "ssl.truststore.location", PROPERTY_CA_FILE, JAVA, NULL },
        { "ssl.ca.location", PROPERTY_CA_FILE, LIBRDKAFKA, NULL },
        { "ssl.truststore.certificates", PROPERTY_CA_TEXT, JAVA, NULL },
        { "ssl.ca.pem", PROPERTY_CA_TEXT, JAVA, NULL },
        { "ssl.truststore.password", PROPERTY_CA_PASSWORD, JAVA | VERBATIM, NULL },
        { "ssl.truststore.type", PROPERTY_CA_TYPE, JAVA, "PEM, PKCS12, JKS" },
        { "ssl.keystore.location", PROPERTY_CERTIFICATE_FILE, 0, NULL },
        { "ssl.certificate.location", PROPERTY_CERTIFICATE_FILE, LIBRDKAFKA, NULL },
        { "ssl.keystore.certificate.chain", PROPERTY_CERTIFICATE_TEXT, JAVA, NULL },
        { "ssl.certificate.pem", PROPERTY_CERTIFICATE_TEXT, JAVA, NULL },
        { "ssl.keystore.password", PROPERTY_CERTIFICATE_PASSWORD, VERBATIM, NULL },
        { "ssl.keystore.type", PROPERTY_CERTIFICATE_TYPE, JAVA, "PEM, PKCS12, JKS" },
        { "ssl.key.location", PROPERTY_KEY_FILE, LIBRDKAFKA, NULL },
        { "ssl.keystore.key", PROPERTY_KEY_TEXT, JAVA, NULL },
        { "ssl.key.pem", PROPERTY_KEY_TEXT, JAVA, NULL },
        { "ssl.key.password", PROPERTY_KEY_PASSWORD, VERBATIM, NULL },
        { "ssl.endpoint.identification.algorithm", PROPERTY_HOST_CHECK, 0, "https, none" },
        { "enable.ssl.certificate.verification", PROPERTY_VERIFICATION, LIBRDKAFKA, "true" },
        { "ssl.protocol", PROPERTY_TLS_VERSION, JAVA, "TLS, TLSv1.2, TLSv1.3" },
        { "ssl.enabled.protocols", PROPERTY_TLS_VERSIONS, JAVA, NULL },
};
/* clang-format on */

struct parser {
        struct kafka_properties *p;
        const struct definition *used[_PROPERTY_MAX];
        unsigned lines[_PROPERTY_MAX];
        unsigned line;
        bool is_librdkafka;
};

static int _printf_(2, 3) fail(struct parser *x, const char *format, ...) {
        char *text = x->p->error;
        const int n = x->line > 0 ? snprintf(text, sizeof(x->p->error), "line %u: ", x->line) : 0;
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text + n, sizeof(x->p->error) - (size_t) n, format, ap);
        va_end(ap);
        return -EINVAL;
}

static char *forget(char *s) {
        if (s)
                explicit_bzero(s, strlen(s));
        return mem_free(s);
}

static bool is_choice(const char *choices, const char *value) {
        for (size_t n; choices[0]; choices += n + strspn(choices + n, ", ")) {
                n = strcspn(choices, ",");
                if (n == strlen(value) && strncasecmp(choices, value, n) == 0)
                        return true;
        }
        return false;
}

/* Resolves the escapes of java.util.Properties in place. */
static bool unescape(char *s) {
        static const char letters[] = "tnrf";
        char *to = s;

        for (; *s; s++) {
                if (*s != '\\' || !s[1])
                        *to++ = *s;
                else if (*++s != 'u')
                        *to++ = (char) (strchr(letters, *s)
                                                ? "\t\n\r\f"[strchr(letters, *s) - letters]
                                                : *s);
                else {
                        const int c = hex_number(s + 1, 4);

                        if (c <= 0 || (c >= 0xd800 && c < 0xe000))
                                return false;
                        s += 4;
                        to += utf8_write(to, (uint32_t) c);
                }
        }
        *to = '\0';
        return true;
}

/* Removes quotes, a trailing comment and trailing spaces in place. */
static void tidy(char *s) {
        const char *quote = s[0] == '"' || s[0] == '\'' ? strchr(s + 1, s[0]) : NULL;
        const char *rest = quote ? quote + 1 + strspn(quote + 1, BLANKS) : NULL;
        size_t n = 0;

        if (rest && (!rest[0] || rest[0] == '#')) {
                n = (size_t) (quote - s) - 1;
                memmove(s, s + 1, n);
        } else {
                while (s[n] && !(s[n] == '#' && (n == 0 || isblank((unsigned char) s[n - 1]))))
                        n++;
                while (n > 0 && isspace((unsigned char) s[n - 1]))
                        n--;
        }
        s[n] = '\0';
}

/* Ends the line at *@text, and moves to the next one. */
static char *take_line(struct parser *x, char **text) {
        char *line = *text + strspn(*text, BLANKS), *end = line + strcspn(line, "\r\n");

        *text = end + (end[0] == '\r' && end[1] == '\n' ? 2 : end[0] != '\0');
        *end = '\0';
        x->line++;
        return line;
}

/* Appends the following lines to @value for as long as it ends with an unescaped backslash. */
static void join_lines(struct parser *x, char *value, char **text) {
        for (;;) {
                size_t n = strlen(value), n_backslashes = 0;
                const char *next;

                while (n_backslashes < n && value[n - 1 - n_backslashes] == '\\')
                        n_backslashes++;
                if (n_backslashes % 2 == 0)
                        return;
                value += n - 1;
                next = take_line(x, text);
                memmove(value, next, strlen(next) + 1);
        }
}

static int skip_property(struct parser *x, const char *name) {
        static const char *const words[] = { "ssl",   "tls",      "sasl",
                                             "secur", "password", "config.providers" };
        char *list = x->p->ignored;
        const size_t n = strlen(list);

        for (size_t i = 0; i < ELEMENTSOF(words); i++)
                if (strcasestr(name, words[i]))
                        return fail(
                                x,
                                "%.80s is not a supported security property; see drmq-mirror(1)",
                                name);
        (void) snprintf(list + n, sizeof(x->p->ignored) - n, "%s%s", n > 0 ? ", " : "", name);
        return 0;
}

static int read_property(struct parser *x, char *name, char **text) {
        const size_t n = strspn(name, NAME_CHARACTERS);
        char *value = name + n + strspn(name + n, BLANKS);
        const bool has_separator = *value == '=' || *value == ':';
        const struct definition *d = NULL;
        const unsigned line = x->line;

        value += has_separator;
        value += strspn(value, BLANKS);
        if (n == 0 || value == name + n || (!has_separator && !memchr(name, '.', n)))
                return fail(x, "expected NAME=VALUE");
        name[n] = '\0';
        for (size_t i = 0; i < ELEMENTSOF(definitions); i++)
                if (strcasecmp(definitions[i].name, name) == 0)
                        d = definitions + i;
        if (!d || !(d->flags & LIBRDKAFKA))
                join_lines(x, value, text);
        if (!d)
                return skip_property(x, name);
        if (x->used[d->property] && x->used[d->property] != d)
                return fail(x, "%s and %s cannot both be set", x->used[d->property]->name, d->name);

        x->is_librdkafka |= (d->flags & LIBRDKAFKA) != 0;
        x->used[d->property] = d;
        x->lines[d->property] = line;
        forget(x->p->values[d->property]); /* the last one counts, as in both clients */
        x->p->values[d->property] = mem_strdup(value);
        return x->p->values[d->property] ? 0 : -ENOMEM;
}

static int finish_value(struct parser *x, const struct definition *d, char **value) {
        if (!(d->flags & VERBATIM))
                tidy(*value);
        if (((d->flags & JAVA) || !x->is_librdkafka) && !unescape(*value))
                return fail(x, "%s has an invalid \\u escape; write a backslash as \\\\", d->name);
        /* An empty algorithm turns Java's host name check off. */
        if (!**value && d->property != PROPERTY_HOST_CHECK && d->property != PROPERTY_PROTOCOL)
                *value = mem_free(*value);
        else if (d->choices && (**value || d->property == PROPERTY_PROTOCOL) &&
                 !is_choice(d->choices, *value))
                return fail(x,
                            "this value of %s is not supported; use one of: %s",
                            d->name,
                            d->choices);
        return 0;
}

/* Returns the next word or quoted string of a JAAS entry, which it moves to *@out, or NULL. */
static char *jaas_token(const char **text, char **out) {
        const char *s = *text + strspn(*text, BLANKS "\r\n");
        char *token = *out, *to = token;

        if (*s == '"' || *s == '\'') {
                const char quote = *s++;

                for (; *s != quote; s++) {
                        s += *s == '\\' && s[1];
                        if (!*s)
                                return NULL;
                        *to++ = *s;
                }
                s++;
        } else
                while (*s && !strchr(BLANKS "\r\n=;", *s))
                        *to++ = *s++;
        *to++ = '\0';
        *out = to;
        *text = s + strspn(s, BLANKS "\r\n");
        return token;
}

/* The form is: MODULE FLAG NAME=VALUE... ; */
static int read_jaas(struct parser *x, const char *text, char *buffer) {
        const char *module = jaas_token(&text, &buffer), *flag = jaas_token(&text, &buffer);

        if (!module || !flag ||
            !(strstr(module, ".PlainLoginModule") || strstr(module, ".ScramLoginModule")))
                return fail(
                        x,
                        "sasl.jaas.config must name Kafka's PlainLoginModule or ScramLoginModule");
        while (*text && *text != ';') {
                const char *name = jaas_token(&text, &buffer), *value = NULL;
                char **to;

                if (name && *text++ == '=')
                        value = jaas_token(&text, &buffer);
                if (!value || !is_choice("username, password", name))
                        return fail(
                                x,
                                "sasl.jaas.config must have the form: MODULE required username=\"USER\" password=\"PASSWORD\";");
                to = x->p->values +
                     (strcasecmp(name, "username") == 0 ? PROPERTY_USER : PROPERTY_PASSWORD);
                if (*to)
                        return fail(x, "the %s is set twice", name);
                *to = mem_strdup(value);
                if (!*to)
                        return -ENOMEM;
        }
        return 0;
}

static int check_login(struct parser *x) {
        char **v = x->p->values;

        if (v[PROPERTY_JAAS]) {
                const size_t size = 2 * strlen(v[PROPERTY_JAAS]) + 4;
                _cleanup_(mem_freep) char *buffer = mem_alloc(size);
                int r;

                if (!buffer)
                        return -ENOMEM;
                x->line = x->lines[PROPERTY_JAAS];
                r = read_jaas(x, v[PROPERTY_JAAS], buffer);
                explicit_bzero(buffer, size);
                if (r < 0)
                        return r;
        }
        x->line = 0;
        if (!v[PROPERTY_MECHANISM])
                return fail(x, "set sasl.mechanism to PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512");
        if (!v[PROPERTY_USER] || !v[PROPERTY_USER][0] || !v[PROPERTY_PASSWORD])
                return fail(x,
                            "a login needs sasl.jaas.config, or sasl.username and sasl.password");
        if (strlen(v[PROPERTY_USER]) > SCRAM_NAME_MAX ||
            strlen(v[PROPERTY_PASSWORD]) > PASSWORD_BYTES_MAX)
                return fail(x, "the user name or the password is too long");
        for (char *c = v[PROPERTY_MECHANISM]; *c; c++)
                *c = (char) toupper((unsigned char) *c);
        x->p->mechanism = v[PROPERTY_MECHANISM];
        if (!streq(x->p->mechanism, "PLAIN") && strpbrk(v[PROPERTY_USER], ",="))
                return fail(x, "a SCRAM user name with ',' or '=' is not supported");
        return 0;
}

static int check(struct parser *x) {
        char **v = x->p->values;
        const char *protocol = v[PROPERTY_PROTOCOL] ?: "PLAINTEXT";
        const bool uses_sasl = strcasestr(protocol, "SASL");

        x->p->uses_tls = strcasestr(protocol, "SSL");
        for (enum property i = PROPERTY_MECHANISM; i < _PROPERTY_MAX; i++) {
                x->line = x->lines[i];
                if (v[i] && !(i <= PROPERTY_PASSWORD ? uses_sasl : x->p->uses_tls))
                        return fail(x,
                                    "%s would have no effect, because security.protocol is %s",
                                    x->used[i]->name,
                                    protocol);
                if ((i == PROPERTY_CA_TEXT || i == PROPERTY_CERTIFICATE_TEXT ||
                     i == PROPERTY_KEY_TEXT) &&
                    v[i] && v[i - 1])
                        return fail(x,
                                    "%s and %s cannot both be set",
                                    x->used[i - 1]->name,
                                    x->used[i]->name);
        }
        if (v[PROPERTY_TLS_VERSIONS] && !strcasestr(v[PROPERTY_TLS_VERSIONS], "TLSv1.2") &&
            !strcasestr(v[PROPERTY_TLS_VERSIONS], "TLSv1.3"))
                return fail(x, "ssl.enabled.protocols must include TLSv1.2 or TLSv1.3");
        return uses_sasl ? check_login(x) : 0;
}

int kafka_properties_parse(struct kafka_properties *p, const char *text, size_t n) {
        _cleanup_(mem_freep) char *copy = NULL;
        struct parser x = { .p = p };
        int r = 0;

        if (memchr(text, 0, n))
                return fail(&x, "it is not a text file; save it as UTF-8");
        copy = mem_strndup(text, n);
        if (!copy)
                return -ENOMEM;
        for (char *rest = copy + utf8_mark_length(copy, n); r >= 0 && *rest;) {
                char *line = take_line(&x, &rest);

                if (*line && !strchr("#!;", *line))
                        r = read_property(&x, line, &rest);
        }
        explicit_bzero(copy, n);

        for (enum property i = 0; r >= 0 && i < _PROPERTY_MAX; i++) {
                x.line = x.lines[i];
                if (x.used[i])
                        r = finish_value(&x, x.used[i], p->values + i);
        }
        return r < 0 ? r : check(&x);
}

void kafka_properties_done(struct kafka_properties *p) {
        for (size_t i = 0; i < _PROPERTY_MAX; i++)
                p->values[i] = forget(p->values[i]);
}
