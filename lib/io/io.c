/* SPDX-License-Identifier: Apache-2.0 */
/* The face of struct io: checks arguments, continues short writes, counts references. */
#include "io/io.h"

#include "base/alloc.h"
#include "base/zone.h"

#define PACED_BYTES (UINT64_C(256) << 10)

/* See io_hold_clocks(). */
static thread_local struct {
        bool is_held;
        const struct io *read_from; /* NULL: the times below are out of date */
        usec_t usec;
        int64_t wall_ms;
} clocks;

void io_hold_clocks(bool is_held) {
        clocks.is_held = is_held;
        io_advance_clocks();
}

void io_advance_clocks(void) {
        clocks.read_from = nullptr;
}

/* Both clocks are read together, because a change in their difference is taken to mean that the
 * wall clock was set. */
[[gnu::noinline]] static void read_clocks(struct io *io) {
        clocks.usec = io->ops->now(io);
        clocks.wall_ms = io->ops->wall_ms(io);
        clocks.read_from = io;
}

usec_t io_now(struct io *io) {
        if (clocks.read_from != io) {
                if (!clocks.is_held)
                        return io->ops->now(io);
                read_clocks(io);
        }
        return clocks.usec;
}

int64_t io_wall_ms(struct io *io) {
        if (clocks.read_from != io) {
                if (!clocks.is_held)
                        return io->ops->wall_ms(io);
                read_clocks(io);
        }
        return clocks.wall_ms;
}

usec_t io_cpu_usec(struct io *io) {
        return io->ops->cpu_usec ? io->ops->cpu_usec(io) : 0;
}

uint64_t io_disk_bytes(struct io *io) {
        return io->ops->disk_bytes ? io->ops->disk_bytes(io) : 0;
}

void io_random(struct io *io, void *p, size_t n) {
        io->ops->random(io, p, n);
}

uint64_t io_random_u64(struct io *io) {
        uint64_t v;

        io_random(io, &v, sizeof(v));
        return v;
}

int io_read_zone(struct io *io, const char *name, struct zone **ret) {
        _cleanup_(mem_freep) char *file = NULL;
        size_t n;
        int r;

        r = zone_name_is_valid(name) ? io->ops->read_zone(io, name, &file, &n) : -EINVAL;
        if (r >= 0)
                r = zone_decode((const uint8_t *) file, n, ret);
        return r == -EBADMSG ? -ENOENT : r;
}

void *io_map(struct io *io, size_t n, bool *ret_is_huge) {
        assert(n % IO_SECTOR_BYTES_MAX == 0);
        return io->ops->map(io, n, ret_is_huge);
}

void io_unmap(struct io *io, void *p, size_t n) {
        io->ops->unmap(io, p, n);
}

int io_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        struct io_file *f;
        int r;

        assert(path);
        assert(ret);

        r = io->ops->open(io, path, flags, &f);
        if (r < 0)
                return r;

        f->io = io;
        f->n_refs = 1;
        *ret = f;
        return 0;
}

struct io_file *io_file_ref(struct io_file *f) {
        assert(f->n_refs > 0);
        f->n_refs++;
        return f;
}

struct io_file *io_file_unref(struct io_file *f) {
        if (!f)
                return NULL;

        assert(f->n_refs > 0);
        if (--f->n_refs == 0)
                f->io->ops->close(f);
        return NULL;
}

ssize_t io_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags) {
        return f->io->ops->pread(f, p, n, pos, flags);
}

int io_pwrite(struct io_file *f, const void *p, size_t n, uint64_t pos) {
        const uint8_t *bytes = p;

        while (n > 0) {
                ssize_t k = f->io->ops->pwrite(f, bytes, n, pos);

                if (k < 0)
                        return (int) k;
                if (k == 0)
                        return -EIO;
                bytes += k;
                pos += (uint64_t) k;
                n -= (size_t) k;
        }

        return 0;
}

int io_fdatasync(struct io_file *f) {
        io_advance_clocks();
        return f->io->ops->fdatasync(f);
}

int io_pwrite_paced(struct io_file *f, const void *p, size_t n, uint64_t pos) {
        for (size_t at = 0, k; at < n; at += k) {
                int r;

                k = MIN(n - at, (size_t) (PACED_BYTES - (pos + at) % PACED_BYTES));
                r = io_pwrite(f, (const uint8_t *) p + at, k, pos + at);
                if (r >= 0)
                        r = io_write_back(f, pos + at, pos + at + k);
                if (r < 0)
                        return r;
        }
        return 0;
}

int io_truncate(struct io_file *f, uint64_t size) {
        return f->io->ops->truncate(f, size);
}

int io_allocate(struct io_file *f, uint64_t from_pos, uint64_t to_pos) {
        assert(from_pos < to_pos);
        return f->io->ops->allocate(f, from_pos, to_pos);
}

void io_prefetch(struct io_file *f, uint64_t pos, size_t n) {
        if (f->io->ops->prefetch && n > 0)
                f->io->ops->prefetch(f, pos, n);
}

int io_write_back(struct io_file *f, uint64_t from_pos, uint64_t to_pos) {
        assert(from_pos < to_pos);
        return f->io->ops->write_back ? f->io->ops->write_back(f, from_pos, to_pos) : 0;
}

int io_file_size(struct io_file *f, uint64_t *ret) {
        return f->io->ops->size(f, ret);
}

int io_lock(struct io_file *f) {
        return f->io->ops->lock(f);
}

int io_stat(struct io *io, const char *path, struct io_stat *ret) {
        return io->ops->stat(io, path, ret);
}

int io_rename(struct io *io, const char *from, const char *to) {
        return io->ops->rename(io, from, to);
}

int io_link(struct io *io, const char *from, const char *to) {
        return io->ops->link(io, from, to);
}

int io_unlink(struct io *io, const char *path) {
        return io->ops->unlink(io, path);
}

int io_mkdir(struct io *io, const char *path) {
        return io->ops->mkdir(io, path);
}

int io_rmdir(struct io *io, const char *path) {
        return io->ops->rmdir(io, path);
}

int io_list(struct io *io, const char *path, char ***ret_names, size_t *ret_n) {
        return io->ops->list(io, path, ret_names, ret_n);
}

char **io_names_free(char **names, size_t n) {
        for (size_t i = 0; names && i < n; i++)
                mem_free(names[i]);
        return mem_free(names);
}

int io_sync_dir(struct io *io, const char *path) {
        io_advance_clocks();
        return io->ops->sync_dir(io, path);
}

int io_space(struct io *io, const char *path, uint64_t *ret_free, uint64_t *ret_total) {
        int r;

        r = io->ops->space(io, path, ret_free, ret_total);
        if (r < 0 || *ret_total > 0)
                return r;

        *ret_free = 0;
        return -ENODATA;
}

uint32_t io_sector_size(struct io_file *f) {
        if (f->io->sector_bytes > 0)
                return f->io->sector_bytes;

        return f->io->ops->sector_size ? f->io->ops->sector_size(f) : IO_SECTOR_BYTES;
}

int io_disable_cow(struct io *io, const char *path) {
        return io->ops->disable_cow ? io->ops->disable_cow(io, path) : 0;
}

const char *io_cow_name(struct io *io, const char *path) {
        return io->ops->cow_name ? io->ops->cow_name(io, path) : NULL;
}

void io_submit(struct io *io, enum io_lane lane, struct io_job *job) {
        assert(job->run);
        assert(job->done);
        assert(!io_job_is_pending(job));

        job->io = io;
        job->lane = lane;
        job->is_cancelled = false;
        io->ops->submit(io, lane, job);
}

void io_cancel(struct io *io, struct io_job *job) {
        if (io_job_is_pending(job)) {
                __atomic_store_n(&job->is_cancelled, true, __ATOMIC_RELAXED);
                io->ops->cancel(io, job);
                io_advance_clocks();
        }
        job->io = NULL;
}

static _Thread_local const struct io_job *running_job;

void io_job_run(struct io_job *job) {
        const bool was_held = clocks.is_held;

        running_job = job;
        io_hold_clocks(false);
        job->result = job->run(job);
        io_hold_clocks(was_held);
        running_job = NULL;
}

bool io_job_is_cancelled(void) {
        return running_job && __atomic_load_n(&running_job->is_cancelled, __ATOMIC_RELAXED);
}

bool io_job_is_pending(const struct io_job *job) {
        return job->io;
}

int io_timer_set(struct io *io, struct io_timer *t, usec_t deadline_usec) {
        assert(t->on_timer);
        return io->ops->timer_set(io, t, deadline_usec);
}

void io_timer_cancel(struct io *io, struct io_timer *t) {
        io->ops->timer_cancel(io, t);
}

int io_connect(struct io *io,
               const struct address *a,
               io_stream_handler_t handler,
               void *userdata,
               struct io_stream **ret) {
        assert(handler);
        return io->ops->connect(io, a, handler, userdata, ret);
}

ssize_t io_stream_read(struct io_stream *s, void *p, size_t n) {
        io_advance_clocks();
        return s->io->ops->read(s, p, n);
}

ssize_t io_stream_writev(struct io_stream *s, const struct iovec *iov, size_t n_iov) {
        return s->io->ops->writev(s, iov, n_iov);
}

void io_stream_want(struct io_stream *s, unsigned events) {
        s->io->ops->want(s, events);
}

void io_stream_finish(struct io_stream *s) {
        s->io->ops->finish(s);
}

void io_stream_hurry(struct io_stream *s) {
        if (s->io->ops->hurry)
                s->io->ops->hurry(s);
}

struct io_segments io_stream_segments(struct io_stream *s) {
        return s->io->ops->segments ? s->io->ops->segments(s) : (struct io_segments){};
}

int io_stream_encrypt(struct io_stream *s) {
        return s->io->ops->encrypt ? s->io->ops->encrypt(s) : -EOPNOTSUPP;
}

bool io_stream_offload(struct io_stream *s) {
        return s->io->ops->offload && s->io->ops->offload(s);
}

void io_stream_expect(struct io_stream *s, void *p, size_t n) {
        s->io->ops->expect(s, p, n);
}

void io_stream_recall(struct io_stream *s) {
        s->io->ops->recall(s);
}

struct io_stream *io_stream_close(struct io_stream *s) {
        if (s)
                s->io->ops->close_stream(s);
        return NULL;
}

void io_job_complete(struct io_job *job) {
        assert(io_job_is_pending(job));

        job->io = NULL;
        io_advance_clocks();
        job->done(job, job->result);
}
