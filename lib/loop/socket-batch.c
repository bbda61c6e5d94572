/* SPDX-License-Identifier: Apache-2.0 */
/*
 *  I1  Both rings are empty between calls.
 *  I2  The kernel reads the submission ring only inside io_uring_enter(2), because it has no polling thread.
 */
#include "loop/socket-batch.h"

#include <errno.h>
#include <linux/io_uring.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

/* Linux 5.12. Its sends and receives honor MSG_DONTWAIT. */
#define FEATURES (IORING_FEAT_SINGLE_MMAP | IORING_FEAT_NATIVE_WORKERS)
#define ENTRIES_BYTES (SOCKET_BATCH_MAX * sizeof(struct io_uring_sqe))

struct socket_batch {
        int fd;
        struct io_uring_params params;
        uint8_t *rings;
        size_t rings_bytes;
        struct io_uring_sqe *entries;
};

static _Atomic uint32_t *ring_field(const struct socket_batch *b, uint32_t offset) {
        return (void *) (b->rings + offset);
}

static void *map_ring(int fd, size_t n_bytes, off_t offset) {
        void *p = mmap(NULL, n_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, offset);

        return p == MAP_FAILED ? NULL : p;
}

struct socket_batch *socket_batch_free(struct socket_batch *b) {
        if (!b)
                return NULL;

        if (b->rings)
                (void) munmap(b->rings, b->rings_bytes);
        if (b->entries)
                (void) munmap(b->entries, ENTRIES_BYTES);
        fd_close(b->fd);
        return mem_free(b);
}
DEFINE_CLEANUP(struct socket_batch *, socket_batch_free)

int socket_batch_new(struct socket_batch **ret) {
        _cleanup_(socket_batch_freep) struct socket_batch *b = new0(struct socket_batch, 1);
        const struct io_uring_params *p;

        if (!b)
                return -ENOMEM;

        p = &b->params;
        b->fd = (int) syscall(SYS_io_uring_setup, SOCKET_BATCH_MAX, &b->params);
        if (b->fd < 0)
                return -errno;
        if ((p->features & FEATURES) != FEATURES || p->sq_entries != SOCKET_BATCH_MAX)
                return -EOPNOTSUPP;

        b->rings_bytes = MAX(p->sq_off.array + p->sq_entries * sizeof(uint32_t),
                             p->cq_off.cqes + p->cq_entries * sizeof(struct io_uring_cqe));
        b->rings = map_ring(b->fd, b->rings_bytes, IORING_OFF_SQ_RING);
        b->entries = map_ring(b->fd, ENTRIES_BYTES, IORING_OFF_SQES);
        if (!b->rings || !b->entries)
                return -ENOMEM;
        for (uint32_t i = 0; i < SOCKET_BATCH_MAX; i++)
                ring_field(b, p->sq_off.array)[i] = i;

        *ret = TAKE_PTR(b);
        return 0;
}

static long enter(const struct socket_batch *b, size_t n_submit, unsigned n_wait) {
        return syscall(SYS_io_uring_enter,
                       b->fd,
                       n_submit,
                       n_wait,
                       n_wait > 0 ? IORING_ENTER_GETEVENTS : 0u,
                       NULL,
                       (size_t) 0);
}

static void collect(struct socket_batch *b, struct socket_transfer *transfers, uint32_t n) {
        const struct io_cqring_offsets *cq = &b->params.cq_off;
        const struct io_uring_cqe *completions = (const void *) (b->rings + cq->cqes);
        uint32_t head = *ring_field(b, cq->head);

        for (; n > 0; n--, head++) {
                const struct io_uring_cqe *c = completions + (head & (b->params.cq_entries - 1));

                while (*ring_field(b, cq->tail) == head)
                        (void) enter(b, 0, 1);
                transfers[c->user_data].result = c->res;
        }
        *ring_field(b, cq->head) = head;
}

static void run(struct socket_batch *b,
                uint8_t opcode,
                uint32_t flags,
                struct socket_transfer *transfers,
                size_t n) {
        const struct io_sqring_offsets *sq = &b->params.sq_off;
        const uint32_t first = *ring_field(b, sq->tail);
        uint32_t n_taken;

        assert(n <= SOCKET_BATCH_MAX);

        for (size_t i = 0; i < n; i++) {
                transfers[i].result = -EAGAIN;
                b->entries[(first + i) % SOCKET_BATCH_MAX] = (struct io_uring_sqe){
                        .opcode = opcode,
                        .fd = transfers[i].fd,
                        .addr = (uintptr_t) transfers[i].data,
                        .len = (uint32_t) MIN(transfers[i].size, (size_t) INT32_MAX),
                        .msg_flags = flags | MSG_DONTWAIT,
                        .user_data = i,
                };
        }
        *ring_field(b, sq->tail) = first + (uint32_t) n;
        (void) enter(b, n, 0);

        /* Entries that the kernel has not taken are withdrawn (I1, I2). */
        n_taken = *ring_field(b, sq->head) - first;
        *ring_field(b, sq->tail) = first + n_taken;
        collect(b, transfers, n_taken);
}

void socket_batch_receive(struct socket_batch *b, struct socket_transfer *transfers, size_t n) {
        run(b, IORING_OP_RECV, 0, transfers, n);
}

void socket_batch_send(struct socket_batch *b, struct socket_transfer *transfers, size_t n) {
        run(b, IORING_OP_SEND, MSG_NOSIGNAL, transfers, n);
}
