/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/job-terms.h"

#include "auth/access-key.h"
#include "base/text/job-result.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/result-index.h"
#include "state/groups/jobs/roles.h"

/* The list of a block holds the four fields of the terms for each job. */
#define TERMS_FIELDS 4u
#define TERMS_PER_BLOCK (RESULT_BLOCK / TERMS_FIELDS)
/* The most jobs of a compressed batch that a read takes beyond those that were requested. */
constexpr uint64_t READ_AHEAD_MAX = 4096;
/* As expires_at_ms. */
#define TERMS_UNREADABLE UINT64_MAX

static uint64_t hash_name(const void *p, size_t n) {
        uint8_t hash[AUTH_PROOF_BYTES];

        key_sha256(p, n, hash);
        return le64_load(hash) ?: 1;
}

uint64_t job_group_hash(const char *name) {
        return hash_name(name, strlen(name));
}

static bool has_name(const struct record_header *h, const char *name) {
        return h->key_size == strlen(name) && memcmp(h->key, name, h->key_size) == 0;
}

/* The last header of a name counts, as it does for workers. */
void job_terms_parse(const struct record *record, struct job_terms *ret) {
        struct record_header h, group = {};
        struct header_iterator it;

        ret->keep_ms = 0;
        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                if (has_name(&h, RESULT_HEADER_GROUP))
                        group = h;
                else if (has_name(&h, RESULT_HEADER_KEEP) &&
                         !result_parse_number(h.value, h.value_size, &ret->keep_ms))
                        ret->keep_ms = 0;
        ret->group = group.value_size > 0 ? hash_name(group.value, group.value_size) : 0;
}

/* Returns NULL without memory. */
static struct result_block *block_of(struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct result_block_key key = { .partition_id = partition_id,
                                              .first = offset - offset % TERMS_PER_BLOCK };

        return result_index_get(&b->result_index, &key, RESULT_BLOCK + 1, /* job= */ 0);
}

static uint64_t block_end(const struct result_block *b) {
        return b->key.first + b->n / TERMS_FIELDS;
}

static int
visit(_unused_ struct job_call *call, struct job_item *item, const struct record *record) {
        job_terms_parse(record, &item->terms);
        return 0;
}

static void on_read(struct job_call *call);

/* Starts to read the terms. When it returns, the request has been deferred to @handler, or has
 * failed. */
static void read_terms(struct request *r,
                       uint64_t partition_id,
                       uint64_t first,
                       uint64_t end,
                       void (*handler)(struct request *r)) {
        void *message = nullptr;
        struct job_call *call =
                job_call_new(r, &message, partition_id, /* group= */ "", end - first, handler);

        if (!call)
                return;
        call->handler = handler;
        call->visit = visit;
        call->on_read = on_read;
        for (; first < end; first++)
                call->items[call->n_items++].offset = first;
        job_call_read(call);
}

/* Returns how many jobs after those of @call should be read too, so that their compressed batch is
 * not decompressed again for each block. Such a read is longer than a block, and so does not cause
 * a further one. */
static uint64_t n_to_read_ahead(const struct job_call *call) {
        const struct job_item *last = call->items + call->n_items - 1;
        uint64_t n;

        if (call->n_items > TERMS_PER_BLOCK || last->presence != JOB_PRESENT || last->owner ||
            batch_codec(&last->batch) == CODEC_NONE)
                return 0;
        n = MIN((uint64_t) batch_last_offset(&last->batch) - last->offset, READ_AHEAD_MAX);
        return n > TERMS_PER_BLOCK ? n : 0;
}

static void on_read(struct job_call *call) {
        struct request *r = call->request;
        void (*handler)(struct request * r) = call->handler;
        const uint64_t partition_id = call->partition_id, n_ahead = n_to_read_ahead(call),
                       end = call->items[0].offset + call->n_items;
        struct result_block *b = nullptr;

        for (const struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                if (item == call->items || item->offset % TERMS_PER_BLOCK == 0)
                        b = block_of(r->broker, partition_id, item->offset);
                if (!b || item->offset != block_end(b))
                        continue;
                result_block_add(b,
                                 item->presence == JOB_UNREADABLE ? TERMS_UNREADABLE
                                 : item->presence == JOB_ABSENT
                                         ? 0
                                         : (uint64_t) (item->expires_at_ms ?: INT64_MAX));
                result_block_add(b, item->terms.keep_ms);
                result_block_add(b, item->terms.group);
                result_block_add(b, (uint64_t) item->terms.append_ms);
        }
        job_call_free(call);
        if (!request_is_wanted(r))
                request_fail(r, DRMQ_ERROR_BUSY, "The connection has closed");
        else if (n_ahead > 0)
                read_terms(r, partition_id, end, end + n_ahead, handler);
        else
                handler(r);
}

int job_terms_get(struct request *r,
                  struct shard *s,
                  uint64_t partition_id,
                  uint64_t offset,
                  void (*handler)(struct request *r),
                  struct job_terms *ret) {
        const struct partition *p = state_partition(s->state, partition_id);
        struct result_block *b;
        uint64_t first, end;

        *ret = (struct job_terms){ .expires_at_ms = INT64_MAX };
        if (!p || offset >= partition_stable_offset(p))
                return 0;
        if (partition_next_live(p, offset) != offset) {
                ret->expires_at_ms = 0;
                return 0;
        }
        b = block_of(r->broker, partition_id, offset);
        if (!b) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return 1;
        }
        first = block_end(b);
        if (offset < first) {
                const uint64_t *fields = b->jobs + (offset - b->key.first) * TERMS_FIELDS;

                if (fields[0] != TERMS_UNREADABLE) {
                        *ret = (struct job_terms){
                                (int64_t) fields[0], fields[1], fields[2], (int64_t) fields[3]
                        };
                        return 0;
                }
                b->n = (unsigned) (fields - b->jobs); /* it may be repaired by the next request */
                return -EBADMSG;
        }

        /* The job is stored, so the read does not end at once, and the handler does not recurse. */
        end = MIN(b->key.first + TERMS_PER_BLOCK, partition_stable_offset(p));
        read_terms(r, partition_id, first, end, handler);
        return 1;
}

bool job_is_finished(struct group *g, uint64_t offset) {
        return offset < g->first_offset || offsets_has(&g->done, offset);
}

const char *job_state_name(enum job_state state) {
        static const char *const names[JOBS_NONE + 1] = {
                [JOBS_READY] = "ready",
                [JOBS_DELAYED] = "delayed",
                [JOBS_RETRYING] = "retrying",
                [JOBS_RUNNING] = "running",
        };

        return names[state];
}

bool job_group_is_present(const struct shard *s, const struct group *g) {
        return g->members.n_nodes > 0 || receivers_count(s, g) > 0;
}

bool job_group_is_provisional(const struct group *g) {
        return !(g->flags & GROUP_DECIDES_RESULTS) && !streq(g->name, RESULT_GROUP_DEFAULT);
}

struct group *job_deciding_group(const struct shard *s, uint64_t partition_id, uint64_t group) {
        const struct partition *p = state_partition(s->state, partition_id);

        if (group == 0 || !p)
                return groups_deciding(s->state, partition_id);
        for (struct group *g = groups_first_of(&s->state->groups, p); g; g = group_next_of(g))
                if (job_group_hash(g->name) == group)
                        return g;
        return NULL;
}
