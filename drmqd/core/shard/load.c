/* SPDX-License-Identifier: Apache-2.0 */
/* A run of entries, from the log into one buffer. */
#include "drmqd/core/shard/load.h"

#include "base/alloc.h"
#include "drmqd/core/shard/tail.h"

struct load {
        struct io_job job;
        struct io *io;
        struct load_order order;
        struct log_scan *scan;
        struct buf *buf;
        size_t n_bytes;
        struct loaded loaded;
        void (*on_done)(void *userdata, const struct loaded *loaded);
        void *userdata;
};

static struct load *load_free(struct load *l) {
        if (!l)
                return NULL;

        log_scan_free(l->scan);
        slice_done(&l->loaded.entries);
        buf_unref(l->buf);
        return mem_free(l);
}
DEFINE_CLEANUP(struct load *, load_free)

/* Return: 1 it is in; 0 it does not fit any more; -ENOMEM. */
static int load_add(struct load *l, const struct entry *e) {
        size_t n;
        int r;

        r = entry_size(e, &n);
        if (r < 0)
                return r;
        if (!l->buf) {
                l->buf = buf_new(MAX(l->order.max_bytes, n));
                if (!l->buf)
                        return -ENOMEM;
        }
        if (n > l->buf->capacity - l->n_bytes)
                return 0;

        entry_encode(e, ENTRY_SALT_WIRE, l->buf->data + l->n_bytes);
        l->n_bytes += n;
        l->loaded.last_index = e->index;
        l->loaded.last_term = e->term;
        return 1;
}

static int load_run(struct io_job *job) {
        struct load *l = CONTAINER_OF(job, struct load, job);
        uint64_t next = l->order.from_index - l->order.wants_prev;
        struct entry e;
        int r;

        for (; next <= l->order.to_index; next++) {
                r = log_scan_next(l->scan, &e);
                if (r == -ENOMEM)
                        return r;
                if (r <= 0 || e.index != next)
                        /* damaged; what was good before it is something */
                        return l->loaded.last_index >= l->order.from_index ? 0 : -EBADMSG;

                if (next < l->order.from_index) {
                        l->loaded.prev_term = e.term;
                        continue;
                }
                r = load_add(l, &e);
                if (r < 0)
                        return r;
                if (r == 0)
                        return 0;
        }
        return 0;
}

static void load_finish(struct io_job *job, int r) {
        struct load *l = CONTAINER_OF(job, struct load, job);

        l->loaded.error = r;
        if (r >= 0)
                l->loaded.entries = slice_of(l->buf, l->buf->data, l->n_bytes);
        else
                l->loaded.last_index = 0; /* what was read before that is not given */
        l->on_done(l->userdata, &l->loaded);
        load_free(l);
}

int load_begin(struct io *io,
               struct shard_log *log,
               const struct load_order *order,
               void (*on_done)(void *userdata, const struct loaded *loaded),
               void *userdata,
               struct load **ret) {
        _cleanup_(load_freep) struct load *l = NULL;
        int r;

        assert(io);
        assert(log);
        assert(order);
        assert(order->from_index > order->wants_prev);
        assert(order->from_index <= order->to_index);
        assert(on_done);
        assert(ret);

        l = new0(struct load, 1);
        if (!l)
                return -ENOMEM;

        r = shard_log_scan(log,
                           order->from_index - order->wants_prev,
                           order->to_index,
                           order->verify,
                           &l->scan);
        if (r < 0)
                return r;

        l->io = io;
        l->order = *order;
        l->loaded.first_index = order->from_index;
        l->on_done = on_done;
        l->userdata = userdata;
        l->job.run = load_run;
        l->job.done = load_finish;
        io_submit(io, IO_LANE_READ, &l->job);
        *ret = TAKE_PTR(l);
        return 0;
}

struct load *load_cancel(struct load *l) {
        if (!l)
                return NULL;

        io_cancel(l->io, &l->job);
        return load_free(l);
}
