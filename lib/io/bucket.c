/* SPDX-License-Identifier: Apache-2.0 */
#include "io/bucket.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/text/text.h"

#define KEY_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~"
/* Smaller objects are read whole with one request. */
#define FIRST_READ_BYTES (64u << 10)

int io_bucket_fail(struct io_bucket_error *error,
                   enum io_bucket_cause cause,
                   const char *format,
                   ...) {
        va_list ap;

        error->cause = cause;
        va_start(ap, format);
        (void) vsnprintf(error->text, sizeof(error->text), format, ap);
        va_end(ap);
        text_blank_controls(error->text);
        return IO_BUCKET_FAILED;
}

bool io_bucket_key_is_valid(const char *key) {
        if (strlen(key) >= IO_BUCKET_KEY_MAX)
                return false;

        for (;; key++) {
                const size_t n = strspn(key, KEY_CHARACTERS);

                if (n == 0 || key[0] == '.')
                        return false;
                key += n;
                if (*key != '/')
                        return *key == '\0';
        }
}

static int begin(const struct io_bucket *b, const char *key, struct io_bucket_error *error) {
        error->cause = IO_BUCKET_OK;
        error->text[0] = '\0';

        if (!b)
                return io_bucket_fail(error, IO_BUCKET_NO_BUCKET, "cold.url is not set");
        if (!io_bucket_key_is_valid(key))
                return io_bucket_fail(
                        error, IO_BUCKET_LOCAL, "\"%s\" is not a valid object name", key);
        if (io_job_is_cancelled())
                return io_bucket_fail(error, IO_BUCKET_CANCELLED, "The request was cancelled");
        return 0;
}

static int begin_write(const struct io_bucket *b, const char *key, struct io_bucket_error *error) {
        if (b && b->is_read_only)
                return io_bucket_fail(
                        error, IO_BUCKET_DENIED, "%s is open only for reading", b->url);
        return begin(b, key, error);
}

int io_bucket_check_files(struct io_bucket *b, struct io_bucket_error *error) {
        return b && b->ops->check_files ? b->ops->check_files(b, error) : 0;
}

int io_bucket_source_read(const struct io_bucket_source *source,
                          void *p,
                          size_t n,
                          uint64_t pos,
                          struct io_bucket_error *error) {
        ssize_t k;

        assert(pos + n <= source->size_bytes);

        if (n == 0)
                return 0;
        if (!source->file) {
                memcpy(p, (const uint8_t *) source->data + pos, n);
                return 0;
        }

        k = io_pread(source->file, p, n, pos, 0);
        if (k == (ssize_t) n)
                return 0;
        return io_bucket_fail(error,
                              IO_BUCKET_LOCAL,
                              "Cannot read the file to upload: %s",
                              k < 0 ? strerrordesc_np((int) -k) : "It is too short");
}

int io_bucket_put(struct io_bucket *b,
                  const char *key,
                  struct io_file *file,
                  uint64_t size_bytes,
                  struct io_bucket_error *error) {
        const struct io_bucket_source source = { .file = file, .size_bytes = size_bytes };

        return begin_write(b, key, error) ?: b->ops->put(b, key, &source, error);
}

int io_bucket_put_bytes(struct io_bucket *b,
                        const char *key,
                        const void *p,
                        size_t n,
                        struct io_bucket_error *error) {
        const struct io_bucket_source source = { .data = p, .size_bytes = n };

        return begin_write(b, key, error) ?: b->ops->put(b, key, &source, error);
}

int io_bucket_create(struct io_bucket *b,
                     const char *key,
                     const void *p,
                     size_t n,
                     struct io_bucket_error *error) {
        const struct io_bucket_source source = { .data = p, .size_bytes = n, .is_exclusive = true };
        _cleanup_(mem_freep) void *found = NULL;
        uint64_t size = 0;
        int r;

        r = begin_write(b, key, error) ?: b->ops->put(b, key, &source, error);
        if (r != -EEXIST)
                return r;

        found = mem_alloc(n + 1);
        if (!found)
                return io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory");
        r = begin(b, key, error) ?: b->ops->get(b, key, found, n + 1, 0, &size, error);
        if (r < 0 || (size == n && memcmp(found, p, n) == 0))
                return r;
        io_bucket_fail(error, IO_BUCKET_SERVICE, "Object %s already exists", key);
        return -EEXIST;
}

int io_bucket_get(struct io_bucket *b,
                  const char *key,
                  void *p,
                  size_t n,
                  uint64_t pos,
                  struct io_bucket_error *error) {
        uint64_t size;
        int r;

        r = begin(b, key, error);
        if (r < 0 || n == 0)
                return r;

        r = b->ops->get(b, key, p, n, pos, &size, error);
        if (r < 0 || (pos <= size && n <= size - pos))
                return r;
        return io_bucket_fail(error,
                              IO_BUCKET_WRONG_SIZE,
                              "Object %s has %" PRIu64 " bytes, but at least %" PRIu64
                              " were expected",
                              key,
                              size,
                              pos + n);
}

int io_bucket_size(struct io_bucket *b,
                   const char *key,
                   uint64_t *ret,
                   struct io_bucket_error *error) {
        char first;

        return begin(b, key, error) ?: b->ops->get(b, key, &first, 1, 0, ret, error);
}

int io_bucket_get_all(struct io_bucket *b,
                      const char *key,
                      size_t max,
                      void **ret,
                      size_t *ret_n,
                      struct io_bucket_error *error) {
        uint64_t size = FIRST_READ_BYTES;

        /* The result comes from a single response, because the object may be replaced between two. */
        for (unsigned attempt = 0; attempt < 3; attempt++) {
                const size_t n = (size_t) size;
                _cleanup_(mem_freep) char *p = mem_alloc(n + 1);
                int r;

                if (!p)
                        return io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory");
                r = begin(b, key, error) ?: b->ops->get(b, key, p, n, 0, &size, error);
                if (r < 0)
                        return r;
                if (size > max)
                        break;
                if (size <= n) {
                        p[size] = '\0';
                        *ret = TAKE_PTR(p);
                        *ret_n = (size_t) size;
                        return 0;
                }
        }
        return io_bucket_fail(error,
                              IO_BUCKET_WRONG_SIZE,
                              "Object %s has %" PRIu64 " bytes, which is more than expected",
                              key,
                              size);
}

int io_bucket_delete(struct io_bucket *b, const char *key, struct io_bucket_error *error) {
        return begin_write(b, key, error) ?: b->ops->remove(b, key, error);
}

int io_bucket_list(struct io_bucket *b,
                   const char *prefix,
                   const char *after,
                   struct io_bucket_page *page,
                   struct io_bucket_error *error) {
        char example[IO_BUCKET_KEY_MAX + 1], previous[IO_BUCKET_KEY_MAX];
        int r;

        /* A prefix is valid if a key can start with it. */
        (void) snprintf(example, sizeof(example), "%sx", prefix);
        (void) snprintf(previous, sizeof(previous), "%s", after);
        page->n_objects = 0;
        page->has_more = false;

        r = begin(b, example, error);
        if (r < 0)
                return r;
        if (!page->objects)
                page->objects = new (struct io_bucket_object, IO_BUCKET_PAGE_MAX);
        if (!page->objects)
                return io_bucket_fail(error, IO_BUCKET_LOCAL, "Out of memory");

        r = b->ops->list(b, prefix, previous, page, error);
        if (r < 0) {
                page->n_objects = 0;
                page->has_more = false;
        }
        return r;
}

void io_bucket_page_done(struct io_bucket_page *page) {
        mem_free(page->objects);
        *page = (struct io_bucket_page){};
}
