/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/repair/loss.h"

#include "base/alloc.h"
#include "batch/batch.h"
#include "log/store/store.h"

#define READ_BYTES ((size_t) 1 << 20)

struct loss_search {
        struct io_job job;
        struct shard *shard;
        uint64_t first_index, last_index;
        void (*on_done)(void *userdata, const struct message_ranges *lost);
        void *userdata;
        struct message_ranges lost;

        /* The first offset from first_index on is between low and high. Once they meet, the partition is
         * read from there. */
        uint64_t partition_id, low, high, end_offset;
        uint64_t offset; /* of the read */
        struct log_read *read;
};

struct loss_search *loss_search_cancel(struct loss_search *l) {
        if (!l)
                return NULL;

        io_cancel(l->shard->io, &l->job);
        log_read_free(l->read);
        return mem_free(l);
}

/* Returns false if none is left. */
static bool next_partition(struct loss_search *l) {
        MAP_FOREACH(&l->shard->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (p->id <= l->partition_id || p->id == PARTITION_OUTCOMES ||
                    p->first_offset >= p->next_offset)
                        continue;
                l->partition_id = p->id;
                l->low = p->first_offset;
                l->high = l->end_offset = p->next_offset;
                return true;
        }
        return false;
}

/* Return: 1; 0 the search has ended; -ENOMEM. */
static int read_next(struct loss_search *l) {
        int r;

        if (l->lost.has_more || (l->low >= l->end_offset && !next_partition(l)))
                return 0;

        l->offset = l->low < l->high ? l->low + (l->high - l->low) / 2 : l->low;
        r = shard_log_read(l->shard->log,
                           l->partition_id,
                           l->offset,
                           l->end_offset,
                           l->low < l->high ? 1 : READ_BYTES,
                           /* hint= */ NULL,
                           &l->read);
        if (r < 0)
                return r;

        io_submit(l->shard->io, IO_LANE_READ, &l->job);
        return 1;
}

static int read_run(struct io_job *job) {
        return log_read_run(CONTAINER_OF(job, struct loss_search, job)->read,
                            /* may_block= */ true);
}

static void take_result(struct loss_search *l, int r) {
        uint64_t index = UINT64_MAX, next_offset = 0;
        const bool is_bisecting = l->low < l->high;

        if (r == -EREMOTE) { /* evicted messages do not depend on the Raft log */
                l->low = MAX(l->offset + 1,
                             store_evicted_offset(shard_log_store(l->shard->log), l->partition_id));
                return;
        }
        if (r > 0) {
                size_t n;
                const struct log_read_slice *slices = log_read_slices(l->read, &n);
                const struct log_read_slice *slice = slices + (is_bisecting ? 0 : n - 1);
                struct batch_view v;

                index = slice->index;
                if (batch_view_init(slice->batch.data, slice->batch.size, &v) >= 0)
                        next_offset = (uint64_t) batch_next_offset(&v);
        } else if (r == -EBADMSG) {
                log_read_damage(l->read, &index, &next_offset);
                if (log_read_bad_pack(l->read))
                        index = 0;
        }
        if (next_offset <= l->offset)
                next_offset = l->end_offset;

        if (is_bisecting && index < l->first_index)
                l->low = l->offset + 1;
        else if (is_bisecting)
                l->high = l->offset;
        else {
                /* Corruption is dated by the entry after it if only a gap in the offsets shows it. */
                if (r <= 0 && r != -ENOMEM && (r == 0 || index <= l->last_index + 1))
                        message_ranges_add(
                                &l->lost,
                                (struct message_range){ l->partition_id, l->offset, next_offset });
                l->low = index > l->last_index ? l->end_offset : next_offset;
        }
}

static void read_done(struct io_job *job, int r) {
        struct loss_search *l = CONTAINER_OF(job, struct loss_search, job);

        take_result(l, r);
        l->read = log_read_free(l->read);
        if (read_next(l) > 0)
                return;

        l->on_done(l->userdata, &l->lost);
        mem_free(l);
}

int loss_search_begin(struct shard *s,
                      uint64_t first_index,
                      uint64_t last_index,
                      void (*on_done)(void *userdata, const struct message_ranges *lost),
                      void *userdata,
                      struct loss_search **ret) {
        struct loss_search *l = new0(struct loss_search, 1);
        int r;

        if (!l)
                return -ENOMEM;

        l->job = (struct io_job){ .run = read_run, .done = read_done };
        l->shard = s;
        l->first_index = first_index;
        l->last_index = last_index;
        l->on_done = on_done;
        l->userdata = userdata;
        r = read_next(l);
        if (r > 0)
                *ret = l;
        else
                mem_free(l);
        return r;
}
