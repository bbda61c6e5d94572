/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Descriptors that others share cannot be made non-blocking (it is the same for all who have them), so
 * no more is written than goes for certain: to a pipe that poll(2) calls writable a page, to an empty
 * one all that it holds (pipe(7)).
 *
 * I1: pos <= text.n; ends never fall.
 */

#include "drmq-recv/commands/outlet.h"

#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "drmq-recv/read/unread.h"

/* An outlet that has written all does not keep more than this. */
#define KEPT_BYTES ((size_t) 1 << 20)

void outlet_init(struct outlet *o, int fd, bool acks_on_write) {
        struct stat st;
        int n;

        assert(o);

        *o = (struct outlet){ .fd = fd };
        writer_init_memory(&o->text);
        if (!acks_on_write)
                gauge_init(&o->gauge, fd);

        n = fcntl(fd, F_GETPIPE_SZ);
        o->pipe_bytes = n > 0 ? (size_t) n : 0;
        o->is_patient = fstat(fd, &st) >= 0 &&
                        (S_ISREG(st.st_mode) || (S_ISCHR(st.st_mode) && !isatty(fd)));
}

void outlet_done(struct outlet *o) {
        assert(o);

        writer_done(&o->text);
        o->leases = mem_free(o->leases);
        o->ends = mem_free(o->ends);
}

size_t outlet_backlog(const struct outlet *o) {
        return o->text.n - o->pos;
}

int outlet_expect(struct outlet *o, const struct drmq_lease *l) {
        assert(o);
        assert(l);

        if (!grow(o->leases, o->n_leases_allocated, o->n_leases + 1) ||
            !grow(o->ends, o->n_ends_allocated, o->n_leases + 1))
                return -ENOMEM;
        o->leases[o->n_leases] = *l;
        o->ends[o->n_leases++] = o->n_written + outlet_backlog(o);
        return 0;
}

/* What can be written now without waiting. */
static size_t room(const struct outlet *o) {
        struct pollfd p = { .fd = o->fd, .events = POLLOUT };
        int n_inside;

        if (o->is_patient)
                return SIZE_MAX;
        if (poll(&p, 1, /* timeout_ms= */ 0) <= 0)
                return 0;
        if (o->pipe_bytes > 0 && ioctl(o->fd, FIONREAD, &n_inside) >= 0 && n_inside == 0)
                return o->pipe_bytes;
        return PIPE_BUF;
}

int outlet_write(struct outlet *o) {
        assert(o);

        if (o->error == 0)
                o->error = o->text.error;
        /* After a failed write, a socket no longer tells what was read. */
        if (o->gauge.kind == GAUGE_SOCKET)
                (void) gauge_update(&o->gauge, o->n_written, o->has_failed);
        while (o->error == 0 && outlet_backlog(o) > 0) {
                size_t n = MIN(outlet_backlog(o), room(o));
                ssize_t k;

                if (n == 0)
                        break;
                k = write(o->fd, o->text.data + o->pos, n);
                if (k < 0 && errno != EINTR && errno != EAGAIN) {
                        o->error = errno == ECONNRESET ? -EPIPE : -errno;
                        o->has_failed = true;
                }
                if (k <= 0)
                        break;
                o->pos += (size_t) k;
                o->n_written += (uint64_t) k;
        }
        (void) gauge_update(&o->gauge, o->n_written, o->has_failed);
        if (o->n_leases > 0 && o->error == 0)
                unread_explain_stall(&o->gauge);

        if (outlet_backlog(o) == 0) {
                o->pos = o->text.n = 0;
                if (o->text.n_max > KEPT_BYTES) {
                        writer_done(&o->text);
                        writer_init_memory(&o->text);
                }
        } else if (o->pos > o->text.n / 2) { /* no byte is moved more often than once */
                memmove(o->text.data, o->text.data + o->pos, outlet_backlog(o));
                o->text.n -= o->pos;
                o->pos = 0;
        }
        return o->error;
}

/* Counts the leases whose text ends within the first @n_bytes. */
static size_t count_within(const struct outlet *o, uint64_t n_bytes) {
        size_t low = 0, high = o->n_leases;

        while (low < high) {
                size_t middle = low + (high - low) / 2;

                if (o->ends[middle] <= n_bytes)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low;
}

size_t outlet_n_ready(const struct outlet *o) {
        return count_within(o, o->gauge.n_read);
}

size_t outlet_n_unwritten(const struct outlet *o) {
        return o->n_leases - count_within(o, o->n_written);
}

bool outlet_is_empty(const struct outlet *o) {
        return outlet_backlog(o) == 0 && outlet_n_ready(o) == o->n_leases;
}

usec_t outlet_wait_usec(const struct outlet *o) {
        return o->n_leases > 0 && o->error == 0 ? gauge_wait_usec(&o->gauge) : USEC_INFINITY;
}

void outlet_forget(struct outlet *o, size_t n) {
        assert(n <= o->n_leases);

        o->n_leases -= n;
        memmove(o->leases, o->leases + n, o->n_leases * sizeof(o->leases[0]));
        memmove(o->ends, o->ends + n, o->n_leases * sizeof(o->ends[0]));
}
