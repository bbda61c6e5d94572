/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/url.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "base/text/hex.h"
#include "base/text/parse.h"
#include "base/text/text.h"

#define HOST_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._:[]"

static const char *skip(const char *text, const char *prefix) {
        return strncasecmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static const char *skip_http(const char *text) {
        return skip(text, "https://") ?: skip(text, "http://");
}

bool s3_is_url(const char *text) {
        return skip_http(text) || skip(text, "s3://") || skip(text, "file://");
}

static const char *parse_directory(const char *path, char ret[static S3_URL_MAX]) {
        size_t n = 0;

        path = skip(path, "localhost") ?: path;
        if (path[0] != '/')
                return "a directory needs an absolute path, as in file:///mnt/cold";

        for (const char *p = path; *p; p++) {
                const int byte = *p == '%' ? hex_number(p + 1, 2) : -1;

                ret[n++] = (char) (byte < 0 ? *p : byte);
                p += byte < 0 ? 0 : 2;
        }
        while (n > 1 && ret[n - 1] == '/')
                n--;
        ret[n] = '\0';
        return text_span(ret, n) < n ? "the path contains a control character" : NULL;
}

static bool host_is_valid(const char *host) {
        struct address address;
        bool is_valid;

        if (host[strspn(host, HOST_CHARACTERS)] != '\0' || parse_address(host, 1, &address) < 0)
                return false;
        is_valid = address.host && address.port > 0;
        address_done(&address);
        return is_valid;
}

/* Amazon also names buckets in the host, as in BUCKET.s3.REGION.amazonaws.com. */
static bool host_names_bucket(const char *host) {
        const char *domain = strstr(host, ".amazonaws.com");

        return domain && streq(domain, ".amazonaws.com") && !strstr(host, ".vpce.") &&
               (strstr(host, ".s3.") || strstr(host, ".s3-"));
}

/* Modifies @text. */
static const char *parse_service(char *text, const char *addressing, struct s3_url *ret) {
        char *host = (char *) skip_http(text), *path = host + strcspn(host, "/");
        size_t n_bucket = 0, n;

        if (*path)
                *path++ = '\0';
        for (char *p = text; *p; p++)
                *p = (char) tolower((unsigned char) *p);
        if (!host_is_valid(host))
                return "the host or the port is malformed";

        for (n = strlen(path); n > 0 && path[n - 1] == '/';)
                path[--n] = '\0';
        if (n > 0 && !io_bucket_key_is_valid(path))
                return "the bucket and the prefix may contain only letters, digits and \"-._~/\", "
                       "in up to 255 characters, and no part may be empty or start with a dot";
        if (streq(addressing, "auto") ? !host_names_bucket(host) : streq(addressing, "path")) {
                n_bucket = strcspn(path, "/");
                if (n_bucket == 0)
                        return "the bucket is missing, as in https://HOST/BUCKET/PREFIX "
                               "(if the host names the bucket, set the addressing to virtual)";
        }

        if (snprintf(ret->bucket,
                     sizeof(ret->bucket),
                     "%s%s%.*s",
                     text,
                     n_bucket > 0 ? "/" : "",
                     (int) n_bucket,
                     path) >= (int) sizeof(ret->bucket))
                return "it is too long";
        path += n_bucket + (path[n_bucket] == '/');
        if (*path)
                (void) snprintf(ret->prefix, sizeof(ret->prefix), "%s/", path);
        return NULL;
}

static const char *parse(const struct s3_config *c, struct s3_url *ret) {
        const char *text = c->url, *endpoint = c->endpoint, *addressing = c->addressing ?: "auto";
        const char *path = skip(text, "s3://");
        char full[S3_URL_MAX];
        int n;

        if (!s3_is_url(text))
                return "it must start with https://, http:// or file://";
        if (path && !endpoint)
                return "s3:// does not name the service: write https://HOST/BUCKET/PREFIX "
                       "(the tools also accept s3:// with AWS_ENDPOINT_URL)";
        if (path && !skip_http(endpoint))
                return "the endpoint must start with https:// or http://";
        if (!streq(addressing, "auto") && !streq(addressing, "path") &&
            !streq(addressing, "virtual"))
                return "its addressing must be auto, path or virtual";

        if (path && streq(addressing, "virtual")) {
                const char *host = skip_http(endpoint), *prefix = strchrnul(path, '/');
                const char *end = strchrnul(host, '/');

                if (prefix == path || end[strspn(end, "/")] != '\0')
                        return "virtual addressing needs a bucket, and an endpoint without a path";
                n = snprintf(full,
                             sizeof(full),
                             "%.*s%.*s.%.*s%s",
                             (int) (host - endpoint),
                             endpoint,
                             (int) (prefix - path),
                             path,
                             (int) (end - host),
                             host,
                             prefix);
        } else if (path)
                n = snprintf(full,
                             sizeof(full),
                             "%s%s%s",
                             endpoint,
                             endpoint[strlen(endpoint) - 1] == '/' ? "" : "/",
                             path);
        else
                n = snprintf(full, sizeof(full), "%s", text);
        if (n >= (int) sizeof(full))
                return "it is too long";
        if (skip_http(full) && strchr(full, '@'))
                return "it must not contain a user or a password: put them in a credentials file";
        if (strpbrk(full, "?#\""))
                return "it must not contain \"?\", \"#\" or a quotation mark";

        path = skip(full, "file://");
        return path ? parse_directory(path, ret->directory) : parse_service(full, addressing, ret);
}

int s3_url_parse(const struct s3_config *config,
                 struct s3_url *ret,
                 struct io_bucket_error *error) {
        const char *problem;

        *ret = (struct s3_url){};
        problem = parse(config, ret);
        return problem ? io_bucket_fail(error, IO_BUCKET_LOCAL, "Invalid bucket URL: %s", problem)
                       : 0;
}
