/* SPDX-License-Identifier: Apache-2.0 */
#include "s3/s3.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "s3/backend.h"

#define PART_BYTES_MIN ((size_t) 16 << 20)
#define PARTS_MAX 10000u /* S3's limit */

struct s3_writer {
        struct s3_backend *backend;
        char key[IO_BUCKET_KEY_MAX];
        void *upload; /* NULL until the first part is full */
        size_t part_bytes;
        struct byte_writer part;
        struct io_bucket_error failure; /* final once it is set */
};

static struct s3_backend *backend_of(struct io_bucket *b) {
        return CONTAINER_OF(b, struct s3_backend, bucket);
}

static const struct s3_backend_ops *ops_of(const struct s3_backend *b) {
        return CONTAINER_OF((struct io_bucket_ops *) b->bucket.ops, struct s3_backend_ops, bucket);
}

static void default_to(const char **value, const char *variable) {
        const char *text = getenv(variable);

        if (!*value && text && text[0])
                *value = text;
}

void s3_config_from_environment(struct s3_config *c) {
        default_to(&c->endpoint, "AWS_ENDPOINT_URL_S3");
        default_to(&c->endpoint, "AWS_ENDPOINT_URL");
        default_to(&c->region, "AWS_REGION");
        default_to(&c->region, "AWS_DEFAULT_REGION");
        default_to(&c->addressing, "AWS_S3_ADDRESSING_STYLE");
        default_to(&c->profile, "AWS_PROFILE");
        default_to(&c->access_key, "AWS_ACCESS_KEY_ID");
        default_to(&c->secret_key, "AWS_SECRET_ACCESS_KEY");
        default_to(&c->session_token, "AWS_SESSION_TOKEN");
        default_to(&c->ca_file, "AWS_CA_BUNDLE");
        /* As in AWS's tools, keys in the environment take precedence over a file that is named there. */
        if (!c->access_key)
                default_to(&c->credentials_file, "AWS_SHARED_CREDENTIALS_FILE");
}

static int open_parsed(const struct s3_config *config,
                       const struct s3_url *url,
                       struct io_bucket **ret,
                       struct io_bucket_error *error) {
        struct s3_config c = *config;
        struct s3_backend *b;
        size_t n;
        int r;

        c.timeout_usec = c.timeout_usec ?: S3_TIMEOUT_USEC;
        r = url->directory[0] ? s3_directory_new(&c, &b, error) : s3_service_new(&c, &b, error);
        if (r < 0)
                return r;

        b->url = *url;
        if (url->directory[0])
                (void) snprintf(b->name, sizeof(b->name), "file://%s", url->directory);
        else {
                n = (size_t) snprintf(b->name, sizeof(b->name), "%s/%s", url->bucket, url->prefix);
                b->name[n - 1] = '\0';
        }
        b->bucket.url = b->name;
        *ret = &b->bucket;
        return 0;
}

int s3_open(const struct s3_config *config, struct io_bucket **ret, struct io_bucket_error *error) {
        struct s3_url url;

        return s3_url_parse(config, &url, error) ?: open_parsed(config, &url, ret, error);
}

int s3_open_object(const struct s3_config *config,
                   struct io_bucket **ret,
                   char ret_key[static IO_BUCKET_KEY_MAX],
                   struct io_bucket_error *error) {
        struct s3_url url;
        char *path, *name;
        int r;

        r = s3_url_parse(config, &url, error);
        if (r < 0)
                return r;

        if (url.prefix[0])
                url.prefix[strlen(url.prefix) - 1] = '\0';
        path = url.directory[0] ? url.directory : url.prefix;
        name = strrchr(path, '/');
        name = name ? name + 1 : path;
        if (config->url[strlen(config->url) - 1] == '/' || !io_bucket_key_is_valid(name))
                return io_bucket_fail(error,
                                      IO_BUCKET_LOCAL,
                                      "The URL must end in the name of an object, which consists "
                                      "of letters, digits and \"-._~\"");

        memcpy(ret_key, name, strlen(name) + 1);
        name[path == url.directory && name > path + 1 ? -1 : 0] = '\0';
        return open_parsed(config, &url, ret, error);
}

struct io_bucket *s3_close(struct io_bucket *b) {
        if (b)
                ops_of(backend_of(b))->free(backend_of(b));
        return NULL;
}

int s3_writer_new(struct io_bucket *b,
                  const char *key,
                  struct s3_writer **ret,
                  struct io_bucket_error *error) {
        struct s3_writer *w;

        if (!io_bucket_key_is_valid(key))
                return io_bucket_fail(
                        error, IO_BUCKET_LOCAL, "\"%s\" is not a valid object name", key);
        w = new0(struct s3_writer, 1);
        if (!w)
                return s3_out_of_memory(error);

        w->backend = backend_of(b);
        w->part_bytes = PART_BYTES_MIN;
        memcpy(w->key, key, strlen(key) + 1);
        *ret = w;
        return 0;
}

struct s3_writer *s3_writer_free(struct s3_writer *w) {
        if (!w)
                return NULL;

        if (w->upload)
                ops_of(w->backend)->upload_free(w->upload);
        byte_writer_done(&w->part);
        return mem_free(w);
}

static int send_once(struct s3_writer *w, bool is_last, struct io_bucket_error *error) {
        const struct io_bucket_source source = { .data = w->part.data, .size_bytes = w->part.size };
        const struct s3_backend_ops *ops = ops_of(w->backend);
        int r;

        if (!w->upload) {
                if (is_last)
                        return ops->bucket.put(&w->backend->bucket, w->key, &source, error);
                r = ops->upload_begin(w->backend, w->key, &w->upload, error);
                if (r < 0)
                        return r;
        }
        if (w->part.size > 0) {
                r = ops->upload_part(w->upload, &source, error);
                if (r < 0)
                        return r;
                w->part.size = 0;
        }
        return is_last ? ops->upload_finish(w->upload, error) : 0;
}

static void send_part(struct s3_writer *w, bool is_last) {
        struct io_bucket_error error;

        if (send_once(w, is_last, &error) < 0)
                w->failure = error;
}

void s3_writer_expect(struct s3_writer *w, uint64_t size_bytes) {
        assert(!w->upload && w->part.size == 0);

        w->part_bytes = MAX(PART_BYTES_MIN, (size_t) (size_bytes / (PARTS_MAX - PARTS_MAX / 10)));
}

static int writer_result(const struct s3_writer *w, struct io_bucket_error *error) {
        if (w->failure.cause == IO_BUCKET_OK)
                return 0;
        *error = w->failure;
        return IO_BUCKET_FAILED;
}

int s3_writer_write(struct s3_writer *w, const void *p, size_t n, struct io_bucket_error *error) {
        while (n > 0 && w->failure.cause == IO_BUCKET_OK) {
                const size_t k = MIN(n, w->part_bytes - w->part.size);

                byte_writer_bytes(&w->part, p, k);
                p = (const uint8_t *) p + k;
                n -= k;
                if (w->part.failed)
                        s3_out_of_memory(&w->failure);
                else if (w->part.size == w->part_bytes)
                        send_part(w, /* is_last= */ false);
        }
        return writer_result(w, error);
}

int s3_writer_finish(struct s3_writer *w, struct io_bucket_error *error) {
        if (w->failure.cause == IO_BUCKET_OK)
                send_part(w, /* is_last= */ true);
        return writer_result(w, error);
}
