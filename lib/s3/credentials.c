/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/credentials.h"

#include <strings.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/text/ini.h"

#define FIELD_OF(name, member, forbidden)                                                          \
        {                                                                                          \
                name, offsetof(struct s3_credentials, member),                                     \
                        sizeof(((struct s3_credentials *) NULL)->member), forbidden                \
        }

static const struct credential_field {
        const char *name;
        size_t offset, size;
        const char *forbidden; /* besides control characters */
} fields[] = {
        FIELD_OF("aws_access_key_id", access_key, " ,"),
        FIELD_OF("aws_secret_access_key", secret_key, ""),
        FIELD_OF("aws_session_token", session_token, " "),
        FIELD_OF("region", region, " ,/:"),
};

struct parser {
        const char *path, *profile;
        bool has_profile, is_quoted;
        struct s3_credentials *credentials;
        struct io_bucket_error *error;
};

bool s3_credentials_set(struct s3_credentials *c, const char *name, const char *value) {
        const size_t n = strlen(value);

        for (const struct credential_field *f = fields; f < fields + ELEMENTSOF(fields); f++) {
                if (strcasecmp(name, f->name) != 0)
                        continue;
                for (size_t i = 0; i < n; i++)
                        if ((unsigned char) value[i] < ' ' || strchr(f->forbidden, value[i]))
                                return false;
                if (n >= f->size)
                        return false;
                memcpy((char *) c + f->offset, value, n + 1);
        }
        return true;
}

void s3_credentials_done(struct s3_credentials *c) {
        explicit_bzero(c, sizeof(*c));
}

/* Removes a trailing comment and then a pair of quotes. Returns whether there were quotes. */
static bool unwrap(char *value) {
        size_t n = strcspn(value, " \t");
        const char after = value[n + strspn(value + n, " \t")];

        if (after != '#' && after != ';')
                n = strlen(value);
        value[n] = '\0';
        if (n < 2 || !strchr("\"'", value[0]) || value[n - 1] != value[0])
                return false;

        memmove(value, value + 1, n - 2);
        value[n - 2] = '\0';
        return true;
}

/* Lines before the first section belong to the default profile. */
static bool is_wanted(const char *section, const char *profile) {
        if (!section)
                return streq(profile, "default");
        if (strncmp(section, "profile ", strlen("profile ")) == 0)
                section += strlen("profile ");
        return streq(section, profile);
}

static int on_line(void *userdata, const struct ini_line *line) {
        struct parser *p = userdata;
        const char *problem = line->why;

        if (line->kind != INI_MALFORMED) {
                _cleanup_(mem_freep) char *value = NULL;

                if (!is_wanted(line->section, p->profile))
                        return 0;
                p->has_profile = true;
                if (line->kind == INI_SECTION)
                        return 0;

                value = mem_strdup(line->value);
                if (!value)
                        return -ENOMEM;
                if (strcasecmp(line->key, "aws_secret_access_key") != 0)
                        p->is_quoted |= unwrap(value);
                if (s3_credentials_set(p->credentials, line->key, value))
                        return 0;
                problem = "the value is too long or contains an invalid character";
        }
        return io_bucket_fail(
                p->error, IO_BUCKET_DENIED, "%s:%u: %s", p->path, line->number, problem);
}

int s3_credentials_parse(const char *text,
                         size_t n,
                         const char *path,
                         const char *profile,
                         struct s3_credentials *ret,
                         struct io_bucket_error *error) {
        struct parser p = { .path = path, .profile = profile, .credentials = ret, .error = error };
        int r;

        *ret = (struct s3_credentials){};
        r = ini_parse(text, n, on_line, &p);
        if (r < 0)
                return r == -ENOMEM ? io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory") : r;

        /* The secret is taken as written, unless the file quotes its other values too. */
        if (p.is_quoted)
                unwrap(ret->secret_key);
        if (!p.has_profile)
                return io_bucket_fail(
                        error, IO_BUCKET_DENIED, "%s has no section [%s]", path, profile);
        if (!ret->access_key[0] || !ret->secret_key[0])
                return io_bucket_fail(
                        error,
                        IO_BUCKET_DENIED,
                        "Section [%s] of %s needs aws_access_key_id and aws_secret_access_key",
                        profile,
                        path);
        return 0;
}

int s3_credentials_read(const char *path,
                        const char *profile,
                        struct s3_credentials *ret,
                        struct io_bucket_error *error) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t n;
        int r;

        r = fs_read_file(path, INI_BYTES_MAX, &text, &n);
        if (r < 0)
                return io_bucket_fail(error,
                                      IO_BUCKET_DENIED,
                                      "Cannot read the credentials file %s: %s",
                                      path,
                                      strerrordesc_np(-r));

        r = s3_credentials_parse(text, n, path, profile, ret, error);
        explicit_bzero(text, n);
        return r;
}
