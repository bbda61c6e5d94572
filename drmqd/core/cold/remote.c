/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/remote.h"

#include "base/alloc.h"

bool bucket_error_may_pass(const struct io_bucket_error *error) {
        return error->cause == IO_BUCKET_UNREACHABLE || error->cause == IO_BUCKET_SERVICE;
}

bool bucket_error_is_missing(const struct io_bucket_error *error) {
        return error->cause == IO_BUCKET_NO_KEY || error->cause == IO_BUCKET_WRONG_SIZE;
}

static int get(struct remote *r, void *p, size_t n, uint64_t pos) {
        for (unsigned i = 1; io_bucket_get(r->bucket, r->key, p, n, pos, r->error) < 0; i++)
                if (i == REMOTE_ATTEMPTS || !bucket_error_may_pass(r->error))
                        return IO_BUCKET_FAILED;
        return 0;
}

static int window_fill(struct remote *r, struct remote_window *w, uint64_t pos, uint64_t end) {
        const size_t n = (size_t) MIN(end - pos, (uint64_t) w->capacity);

        w->size = 0;
        if (!w->bytes)
                w->bytes = mem_alloc(w->capacity);
        if (!w->bytes)
                return -ENOMEM;
        if (get(r, w->bytes, n, pos) < 0)
                return IO_BUCKET_FAILED;
        w->pos = pos;
        w->size = n;
        return 0;
}

static ssize_t
remote_pread(struct io_file *f, void *p, size_t n, uint64_t pos, _unused_ unsigned flags) {
        struct remote *r = CONTAINER_OF(f, struct remote, file);
        const bool is_data = pos < r->pack.info.data_bytes;
        const uint64_t end = is_data ? r->pack.info.data_bytes : pack_file_bytes(&r->pack.info);
        struct remote_window *w = is_data ? &r->data : &r->rows;

        if (pos + n > end)
                return 0;
        if (n > w->capacity)
                return get(r, p, n, pos) ?: (ssize_t) n;
        if (pos < w->pos || pos + n > w->pos + w->size) {
                const int k = window_fill(r, w, pos, end);

                if (k < 0)
                        return k;
        }
        memcpy(p, w->bytes + (pos - w->pos), n);
        return (ssize_t) n;
}

static int remote_open(struct io *io,
                       _unused_ const char *path,
                       _unused_ unsigned flags,
                       struct io_file **ret) {
        *ret = &CONTAINER_OF(io, struct remote, io)->file;
        return 0;
}

static void remote_close(struct io_file *f) {
        remote_done(CONTAINER_OF(f, struct remote, file));
}

void remote_init(struct remote *r,
                 struct io_bucket *bucket,
                 uint64_t shard,
                 const struct cold_object *o,
                 size_t window_bytes,
                 struct io_bucket_error *error) {
        static const struct io_ops ops = {
                .open = remote_open,
                .close = remote_close,
                .pread = remote_pread,
        };
        const size_t rows_bytes = (size_t) (pack_file_bytes(&o->info) - o->info.data_bytes);

        *r = (struct remote){
                .io.ops = &ops,
                .pack = { .info = o->info, .path = r->key, .data_path = r->key },
                .bucket = bucket,
                .data.capacity = MIN(window_bytes, (size_t) o->info.data_bytes),
                .rows.capacity = MIN(window_bytes / 2, rows_bytes),
                .error = error,
        };
        cold_object_key(r->key, &o->name, shard);
}

void remote_done(struct remote *r) {
        r->data.bytes = mem_free(r->data.bytes);
        r->rows.bytes = mem_free(r->rows.bytes);
        r->data.size = r->rows.size = 0;
}
