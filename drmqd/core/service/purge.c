/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Deletes the oldest messages of partitions, and reports their number.
 *
 * The state does not know which offsets compaction has left without a message. A job therefore counts those in the
 * store as it was before the purge. It reads only the extents in which the purged range begins or ends.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "log/read/store-read.h"

#define READ_BYTES ((size_t) 1 << 20)

/* The purged part of a partition that compaction has worked on. */
struct sparse_range {
        uint64_t partition_id;
        struct offset_range offsets;
        uint64_t n_live; /* an upper bound for its messages */
};

struct purge {
        struct list link; /* broker.counting_purges */
        struct waiter waiter;
        struct io_job job;
        struct broker *broker;
        struct request *request;
        struct shard *shard; /* until the entry is applied */
        struct store *store; /* NULL if there are no ranges */
        struct sparse_range *ranges;
        size_t n_ranges, n_ranges_allocated;
        uint64_t n_messages;
};

static struct purge *purge_free(struct purge *p) {
        if (!p)
                return NULL;

        list_remove(&p->link);
        store_unref(p->store);
        mem_free(p->ranges);
        return mem_free(p);
}
DEFINE_CLEANUP(struct purge *, purge_free)

void purges_free_all(struct broker *b) {
        LIST_FOREACH(&b->counting_purges, p, struct purge, link) {
                io_cancel(b->io, &p->job);
                request_drop(p->request);
                purge_free(p);
        }
}

/* ---- Counting, which runs in a job. Offsets that cannot be read count as messages. ---- */

static uint64_t count_batch(const struct batch_view *v, struct offset_range range) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;
        uint64_t n = 0;
        int r;

        if (batch_is_control(v))
                return 0;
        if (v->n_records == 0 || ((uint64_t) v->base_offset >= range.first &&
                                  (uint64_t) batch_next_offset(v) <= range.end))
                return (uint64_t) v->n_records;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        while (r >= 0 && (r = batch_iterator_next(&it, &record)) > 0)
                n += (uint64_t) record.offset >= range.first &&
                     (uint64_t) record.offset < range.end;
        return r < 0 ? (uint64_t) v->n_records : n;
}

static uint64_t
count_by_reading(const struct purge *p, uint64_t partition_id, struct offset_range range) {
        struct store_query q = { .partition_id = partition_id,
                                 .what = PACK_KEY_OFFSET,
                                 .key = range.first,
                                 .limit_offset = range.end,
                                 .max_bytes = READ_BYTES };
        uint64_t n = 0;

        while (q.key < range.end) {
                _cleanup_(read_result_done) struct read_result result = {};

                if (store_read(p->broker->io, p->store, &q, &result) <= 0)
                        return n + range.end - q.key;
                for (size_t i = 0; i < result.n_slices; i++) {
                        const struct slice bytes = result.slices[i].batch;
                        struct batch_view v;

                        if (batch_view_init(bytes.data, bytes.size, &v) >= 0)
                                n += count_batch(&v, range);
                }
                q.key = result.next_offset;
        }
        return n;
}

static uint64_t count_range(const struct purge *p, const struct sparse_range *x) {
        const struct offset_range all = x->offsets;
        const uint64_t stored_end = store_next_offset(p->store, x->partition_id),
                       evicted_end = store_evicted_offset(p->store, x->partition_id);
        const uint64_t first = MIN(MAX(all.first, evicted_end), all.end),
                       end = MAX(MIN(all.end, stored_end), first);
        uint64_t n = (all.end - all.first) - (end - first); /* outside the store */

        for (size_t i = 0; i < p->store->n_packs; i++) {
                const struct pack_extent *e = pack_extent(p->store->packs[i], x->partition_id);

                if (store_may_have_lost(p->store, i, x->partition_id))
                        return x->n_live;
                if (!e || e->next_offset <= first || e->first_offset >= end)
                        continue;
                n += e->first_offset >= first && e->next_offset <= end
                             ? e->n_records
                             : count_by_reading(p,
                                                x->partition_id,
                                                (struct offset_range){ MAX(first, e->first_offset),
                                                                       MIN(end, e->next_offset) });
        }
        return MIN(n, x->n_live);
}

static int count_run(struct io_job *job) {
        struct purge *p = CONTAINER_OF(job, struct purge, job);

        for (size_t i = 0; i < p->n_ranges && !io_job_is_cancelled(); i++)
                p->n_messages += count_range(p, p->ranges + i);
        return 0;
}

/* ---- The request ---- */

static void purge_finish(struct purge *p) {
        Drmq__Proto__PurgeResponse response = DRMQ__PROTO__PURGE_RESPONSE__INIT;

        response.n_messages = p->n_messages;
        request_answer(p->request, &response, NULL, 0, NULL, 0);
        purge_free(p);
}

static void count_done(struct io_job *job, _unused_ int r) {
        struct purge *p = CONTAINER_OF(job, struct purge, job);
        struct broker *b = p->broker;

        purge_finish(p);
        broker_settle(b);
}

static void on_purged(struct waiter *w, int error) {
        struct purge *p = CONTAINER_OF(w, struct purge, waiter);

        if (error < 0) {
                const enum drmq_error code = broker_outcome(p->shard, error);

                request_fail_of(p->request,
                                p->shard->number,
                                code,
                                "Cannot purge: %s",
                                drmq_error_text(code));
                purge_free(p);
        } else if (p->n_ranges > 0) {
                list_append(&p->broker->counting_purges, &p->link);
                io_submit(p->broker->io, IO_LANE_READ, &p->job);
        } else
                purge_finish(p);
}

static uint64_t live_below(const struct partition *p, uint64_t offset) {
        uint64_t n = offset - MIN(offset, p->first_offset);

        for (size_t i = 0; i < p->policy.n_dead && p->policy.dead[i].first < offset; i++)
                n -= MIN(offset, p->policy.dead[i].end) - p->policy.dead[i].first;
        return MIN(n, partition_live_messages(p));
}

/* Counts the messages of @p below @offset, or leaves that to the job. Return: 0; -ENOMEM. */
static int purge_add(struct purge *purge, const struct partition *p, uint64_t offset) {
        const uint64_t n_live = live_below(p, offset);

        if (n_live == 0 || p->policy.horizons.offset <= p->first_offset) {
                purge->n_messages += n_live;
                return 0;
        }
        if (!grow(purge->ranges, purge->n_ranges_allocated, purge->n_ranges + 1))
                return -ENOMEM;
        purge->ranges[purge->n_ranges++] =
                (struct sparse_range){ p->id, { p->first_offset, offset }, n_live };
        if (!purge->store)
                purge->store = store_ref(shard_log_store(purge->shard->log));
        return 0;
}

/* The offsets are absolute and not past the end, so a retry deletes nothing that was sent later. */
static void purge_begin(struct request *r, struct shard *s, const Drmq__Proto__PurgeRequest *q) {
        _cleanup_(proposal_freep) struct proposal *proposal = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(purge_freep) struct purge *purge = new0(struct purge, 1);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        int k = proposal && purge ? 0 : -ENOMEM;

        if (purge) {
                *purge = (struct purge){ .job = { .run = count_run, .done = count_done },
                                         .broker = r->broker,
                                         .request = r,
                                         .shard = s };
                list_init(&purge->link);
        }
        for (size_t i = 0; k >= 0 && i < q->n_partition_id; i++) {
                const struct partition *p = state_partition(s->state, q->partition_id[i]);

                if (q->offset[i] > (p ? p->next_offset : 0)) {
                        request_fail(r,
                                     DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                                     "Offset %" PRIu64
                                     " is past the end of the partition, which is "
                                     "%" PRIu64,
                                     q->offset[i],
                                     p ? p->next_offset : 0);
                        return;
                }
                if (p)
                        k = purge_add(purge, p, q->offset[i]);
                policy_write_purge(&w, q->partition_id[i], q->offset[i]);
                policy_write_forget(&w, broker_metadata_state(r->broker), q->partition_id[i]);
        }
        if (k < 0 || proposal_take_body(proposal, &w) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        shard_propose(s,
                      TAKE_PTR(proposal),
                      shard_append_time_ms(s),
                      &TAKE_PTR(purge)->waiter,
                      on_purged);
}

void handle_purge(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PurgeRequest *q = NULL;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__purge_request__descriptor, (void **) &q))
                return;
        if (q->n_partition_id == 0 || q->n_partition_id > PARTITIONS_PER_TOPIC_MAX ||
            q->n_offset != q->n_partition_id) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The purge request is malformed");
                return;
        }
        if (group_route(r, q->partition_id, q->n_partition_id, handle_purge, &s))
                purge_begin(r, s, q);
}
