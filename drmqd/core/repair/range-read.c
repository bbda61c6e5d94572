/* SPDX-License-Identifier: Apache-2.0 */
/* Serves the batches of a partition to a replica that repairs a pack (refill.h). */
#include "base/alloc.h"
#include "batch/batch.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/refill.h"
#include "drmqd/core/repair/scrub.h"
#include "log/store/store.h"

#define READS_MAX 8u
#define READ_BYTES ((size_t) 1 << 20)

struct range_read {
        struct io_job job;
        struct request *request; /* NULL: this place is free */
        struct log_read *read;
        uint64_t partition_id, offset, end_offset;
        uint64_t next_offset;
        uint64_t compacted_offset, tombstone_offset; /* of the store that is read */
        struct slice entries;
};

struct range_reads {
        struct range_read all[READS_MAX];
};

static void read_done(struct range_read *x) {
        log_read_free(x->read);
        slice_done(&x->entries);
        *x = (struct range_read){ 0 };
}

/* Encodes a batch as an entry of its own, unless @to is NULL. Returns the size; 0 for a removed range. */
static size_t encode(const struct range_read *x, const struct log_read_slice *from, uint8_t *to) {
        struct entry_slice slice = {
                .partition_id = x->partition_id,
                .base_offset = from->base_offset,
                .not_before_ms = from->not_before_ms,
                .expires_at_ms = from->expires_at_ms,
                .priority = from->priority,
                .batch = from->batch.data,
                .batch_bytes = (uint32_t) from->batch.size,
        };
        const struct entry e = {
                .index = from->index,
                .term = from->term,
                .append_time_ms = from->append_time_ms,
                .kind = ENTRY_PRODUCE,
                .slices = &slice,
                .n_slices = 1,
        };
        size_t n = 0;

        if (from->index == 0)
                return 0;
        (void) entry_size(&e, &n); /* it has been part of an entry, so it fits */
        if (to)
                entry_encode(&e, ENTRY_SALT_WIRE, to);
        return n;
}

static int read_run(struct io_job *job) {
        struct range_read *x = CONTAINER_OF(job, struct range_read, job);
        _cleanup_(buf_unrefp) struct buf *buf = NULL;
        const struct log_read_slice *slices;
        size_t n, n_dense, n_bytes = 0;
        int r;

        r = log_read_run(x->read, /* may_block= */ true);
        if (r <= 0)
                return r == 0 ? -ENOENT : r;

        /* The receiver takes a gap for removed offsets, so the response ends before any other gap. */
        slices = log_read_slices(x->read, &n);
        x->next_offset = x->offset;
        for (n_dense = 0; n_dense < n && slices[n_dense].base_offset <= x->next_offset; n_dense++) {
                struct batch_view v;

                if (batch_view_init(slices[n_dense].batch.data, slices[n_dense].batch.size, &v) < 0)
                        break;
                x->next_offset = (uint64_t) batch_next_offset(&v);
                n_bytes += encode(x, slices + n_dense, NULL);
        }
        if (n_dense == 0)
                return -ENOENT;

        buf = buf_new(n_bytes + 1);
        if (!buf)
                return -ENOMEM;
        for (size_t i = 0, at = 0; i < n_dense; i++)
                at += encode(x, slices + i, buf->data + at);
        x->entries = slice_of(buf, buf->data, n_bytes);
        return 0;
}

static void start_repair(struct broker *b, const struct range_read *x) {
        const struct pack *pack = log_read_bad_pack(x->read);
        struct shard *s;

        if (!pack)
                (void) broker_unreadable(b, x->partition_id, x->read);
        else if (broker_route(b, x->partition_id, &s) == DRMQ_ERROR_NONE)
                scrubber_doubt(b->scrubber, s, pack);
}

static void read_finish(struct io_job *job, int r) {
        Drmq__Proto__RangeReadResponse m = DRMQ__PROTO__RANGE_READ_RESPONSE__INIT;
        struct range_read *x = CONTAINER_OF(job, struct range_read, job);
        struct broker *b = x->request->broker;
        uint64_t index;

        m.next_offset = x->next_offset;
        m.compacted_offset = x->compacted_offset;
        m.tombstone_offset = x->tombstone_offset;
        if (r == -EBADMSG) {
                log_read_damage(x->read, &index, &m.next_offset);
                if (m.next_offset <= x->offset)
                        m.next_offset = x->end_offset;
                m.is_corrupt = true;
                start_repair(b, x);
        }
        if (r < 0 && r != -EBADMSG)
                request_fail(x->request, DRMQ_ERROR_BUSY, "The range cannot be read now");
        else
                request_answer(x->request, &m, NULL, 0, &x->entries, x->entries.size > 0);
        read_done(x);
        broker_settle(b);
}

/* Returns why this replica cannot serve the request now, or NULL. */
static const char *obstacle(const struct shard *s, const Drmq__Proto__RangeReadRequest *q) {
        const struct partition *p = s ? state_partition(s->state, q->partition_id) : NULL;

        if (!p || p->next_offset < q->end_offset || s->install || shard_is_pruned(s) ||
            shard_log_store(s->log)->is_lost)
                return "This node does not have the range";

        /* Compaction may have removed a value whose successor the other replica lacks. */
        if (shard_log_store(s->log)->last_index > q->applied_index)
                return "The requesting replica is too far behind";
        return NULL;
}

void handle_range_read(struct request *r) {
        Drmq__Proto__RangeReadResponse m = DRMQ__PROTO__RANGE_READ_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__RangeReadRequest *q = NULL;
        struct range_read *x = NULL;
        const struct store_partition *stored;
        const char *why;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__range_read_request__descriptor, (void **) &q))
                return;
        s = broker_find_shard(r->broker, q->shard);
        why = obstacle(s, q);
        if (why) {
                request_fail(r, DRMQ_ERROR_BUSY, "%s", why);
                return;
        }

        m.next_offset = partition_next_live(state_partition(s->state, q->partition_id), q->offset);
        if (m.next_offset >= q->end_offset) {
                m.is_deleted = true;
                request_answer(r, &m, NULL, 0, NULL, 0);
                return;
        }

        for (size_t i = 0; i < READS_MAX && !x; i++)
                if (!r->broker->range_reads->all[i].request)
                        x = r->broker->range_reads->all + i;
        if (!x || shard_log_read(s->log,
                                 q->partition_id,
                                 m.next_offset,
                                 q->end_offset,
                                 READ_BYTES,
                                 /* hint= */ NULL,
                                 &x->read) < 0) {
                request_fail(r, DRMQ_ERROR_BUSY, "Too many repair reads are in progress");
                return;
        }

        stored = store_partition(shard_log_store(s->log), q->partition_id);
        x->compacted_offset = stored ? stored->compacted_offset : 0;
        x->tombstone_offset = stored ? stored->tombstone_offset : 0;
        x->request = r;
        x->partition_id = q->partition_id;
        x->offset = m.next_offset;
        x->end_offset = q->end_offset;
        x->job = (struct io_job){ .run = read_run, .done = read_finish };
        io_submit(r->broker->io, IO_LANE_READ, &x->job);
}

int range_reads_new(struct range_reads **ret) {
        *ret = new0(struct range_reads, 1);
        return *ret ? 0 : -ENOMEM;
}

struct range_reads *range_reads_free(struct range_reads *all) {
        for (size_t i = 0; all && i < READS_MAX; i++) {
                struct range_read *x = all->all + i;

                if (!x->request)
                        continue;
                io_cancel(x->request->broker->io, &x->job);
                request_fail(x->request, DRMQ_ERROR_STOPPING, "The node is stopping");
                read_done(x);
        }
        return mem_free(all);
}
