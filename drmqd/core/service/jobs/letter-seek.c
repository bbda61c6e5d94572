/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/letter-seek.h"

#include "drmqd/core/node/core.h"
#include "drmqd/core/service/jobs/result-index.h"

/* The blocks that one page skips at most, so that it does not hold up the event loop. */
constexpr unsigned SKIPPED_BLOCKS_MAX = 1024;

bool letter_seek_applies(const struct job_call *call) {
        const Drmq__Proto__JobListRequest *q = call->message;

        for (size_t i = 1; i < q->n_only_offset; i++)
                if (q->only_offset[i] < q->only_offset[i - 1])
                        return false;
        return q->state == DRMQ__PROTO__JOB_STATE__JOB_DEAD && q->n_only_offset > 0 &&
               q->only_offset[q->n_only_offset - 1] < ORPHAN_FIRST;
}

/* Returns the lowest offset from @offset on that the request names, or RESULT_NO_JOB. */
static uint64_t wanted_from(const struct job_call *call, uint64_t offset) {
        const Drmq__Proto__JobListRequest *q = call->message;
        size_t low = 0, high = q->n_only_offset;

        while (low < high) {
                const size_t middle = low + (high - low) / 2;

                if (q->only_offset[middle] < offset)
                        low = middle + 1;
                else
                        high = middle;
        }
        return low < q->n_only_offset ? q->only_offset[low] : RESULT_NO_JOB;
}

static bool is_wanted(const struct job_call *call, uint64_t offset) {
        return offset != RESULT_NO_JOB && wanted_from(call, offset) == offset;
}

/* Returns the index block for the letter at @offset, or nullptr if there is no memory. The block
 * has a list of jobs, unless it already covers that letter and has none of the wanted jobs. */
static struct result_block *block_of(const struct job_call *call, uint64_t offset) {
        /* No topic has the id UINT64_MAX, so these blocks cannot collide with those of the index's
         * other users. */
        const struct result_block_key key = { .partition_id = call->partition_id,
                                              .topic_id = UINT64_MAX,
                                              .first = offset - offset % RESULT_BLOCK };
        const struct partition *p = state_partition(call->shard->state, call->partition_id);
        struct result_index **index = &call->request->broker->result_index;
        const unsigned n = (unsigned) (offset % RESULT_BLOCK) + 1;
        struct result_block *b = result_index_get(index, &key, n, RESULT_NO_JOB);

        if (b && !b->jobs)
                b = result_index_get(index, &key, n, wanted_from(call, b->min));
        while (p && b && b->jobs && b->n < n && key.first + b->n < p->first_offset)
                result_block_add(b, RESULT_NO_JOB); /* it was deleted */
        return b;
}

/* Returns the first letter from @offset on that is wanted or is not in the index, or else the end of the block. */
static uint64_t
skip_others(const struct job_call *call, const struct result_block *b, uint64_t offset) {
        unsigned i = (unsigned) (offset - b->key.first);

        if (!b->jobs || wanted_from(call, b->min) > b->max)
                i = b->n;
        while (i < b->n && !is_wanted(call, b->jobs[i]))
                i++;
        return b->key.first + i;
}

size_t letter_seek_next(struct job_call *call,
                        struct job_search *search,
                        size_t n_max,
                        uint64_t *ret_first) {
        const Drmq__Proto__JobListRequest *q = call->message;
        struct job_cursor found;

        while (n_max > 0 && search->n_steps++ < SKIPPED_BLOCKS_MAX &&
               job_search_next(search, &found)) {
                const struct result_block *b = block_of(call, found.offset);
                uint64_t first = found.offset, end = first + 1;

                if (b && first < b->key.first + b->n) {
                        const uint64_t next = skip_others(call, b, first);

                        if (next > first) {
                                search->next.offset = next;
                                continue;
                        }
                } else if (b) {
                        const uint64_t cursor = call->n_items > 0
                                                        ? call->items[call->n_items - 1].offset + 1
                                                        : q->from_offset;

                        first = MAX(b->key.first + b->n, cursor); /* I1, I2 */
                        end = MIN(MIN(b->key.first + RESULT_BLOCK, first + n_max),
                                  partition_stable_offset(search->partition));
                }
                search->next.offset = end;
                *ret_first = first;
                return (size_t) (end - first);
        }
        return 0;
}

static bool is_left(const struct job_call *call, uint64_t offset) {
        struct job_search search = {
                .state = call->shard->state,
                .partition = state_partition(call->shard->state, call->partition_id),
                .wanted = JOBS_DEAD,
                .next.offset = offset,
        };
        struct job_cursor found;

        return job_search_next(&search, &found) && found.offset == offset;
}

void letter_seek_on_read(struct job_call *call) {
        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                struct result_block *b = block_of(call, item->offset);

                if (b && b->jobs && item->offset == b->key.first + b->n &&
                    item->presence != JOB_UNREADABLE)
                        result_block_add(b,
                                         item->presence == JOB_PRESENT ? item->row.offset
                                                                       : RESULT_NO_JOB);
                if (!is_wanted(call, item->row.offset) || !is_left(call, item->offset))
                        item->presence = JOB_ABSENT;
        }
}
