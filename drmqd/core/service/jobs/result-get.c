/* SPDX-License-Identifier: Apache-2.0 */
/*
 * FRAME_RESULT_GET: what has become of one job. The group state answers for an unfinished job. Otherwise the
 * index (result-index.h) names its result or its dead letter. Blocks that the index lacks are read first.
 *
 * Jobs finish roughly in order, so a binary search finds most of them. For the others, all blocks are searched, newest
 * first.
 *
 *  I1  The groups are examined before the messages, so a job that finishes in between is reported as pending.
 *  I2  The index is only a hint: a message is checked again when it is read. An unreadable one is never indexed.
 *  I3  Only the state and the dead letters of the deciding group count. result-store.c keeps out the results of others.
 *  I4  A request for a job whose dead letter was retried is about the last retry (state/groups/jobs/job-ids.h).
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/groups/letter.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/abandoned.h"
#include "drmqd/core/service/jobs/job-call.h"
#include "drmqd/core/service/jobs/job-outlook.h"
#include "drmqd/core/service/jobs/result-index.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/leases/failure-text.h"

/* How many blocks on each side of the end of a binary search are searched too. */
#define NEAR_BLOCKS UINT64_C(32)

#define STATE(name) DRMQ__PROTO__RESULT_STATE__RESULT_##name

/* In job_call.extra. */
struct search {
        uint64_t topic_id, partition_id, offset;
        uint64_t
                named_group; /* job_group_hash() of the group that the request or the job names, or 0 */
        uint64_t default_group; /* job_group_hash() of the group that decides by default, or 0 */
        Drmq__Proto__ResultState fallback; /* if no message is found */
        bool is_fetching;                  /* the read is for the response, not for the index */
        bool has_unreadable, lists_neighbors, is_expired;
        uint64_t
                n_wanted; /* not 0: the response may have the results of this many jobs, from offset on */
        le64_t neighbors[RESULT_BLOCK]; /* offsets of other jobs that have a result */
        size_t n_neighbors;
        size_t at, n_places, n_allocated;
        struct place {
                uint64_t partition_id;
                uint64_t first, end; /* the offsets that are searched next, downwards */
                uint64_t limit;      /* the end of the partition */
                uint64_t low, high;  /* the blocks that a binary search has left, if any */
                uint64_t group; /* job_group_hash() of the group whose letters it has; 0: results */
                bool is_hidden; /* the client is denied that group, so it gets no error text */
                bool lacks_right; /* on that group; see shows_error() */
        } places[] _counted_by_(n_allocated);
};

static void search_go_on(struct job_call *call);

static uint64_t job_number(uint32_t partition, uint64_t offset) {
        return offset * PARTITIONS_PER_TOPIC_MAX + partition;
}

static uint32_t count_retries(const struct job_call *call) {
        const Drmq__Proto__ResultGetRequest *q = call->message;
        const struct search *x = call->extra;
        const struct job_run *run = job_run_find(&call->shard->state->groups.ids,
                                                 x->partition_id,
                                                 x->offset,
                                                 q->group[0] ? q->group : nullptr);

        return run ? run->n_retries : 0;
}

/* Frees the call. @item is NULL if there is no message. */
static void
respond(struct job_call *call, Drmq__Proto__ResultState state, const struct job_item *item) {
        Drmq__Proto__ResultGetResponse answer = DRMQ__PROTO__RESULT_GET_RESPONSE__INIT;
        const Drmq__Proto__ResultGetRequest *q = call->message;
        const struct search *x = call->extra;

        answer.is_too_large = item && item->is_too_large;
        if (answer.is_too_large && !q->knows_too_large) {
                request_fail(call->request,
                             DRMQ_ERROR_TOO_LARGE,
                             "The job is done, but " RESULT_TOO_LARGE_TEXT);
                job_call_free(call);
                return;
        }
        answer.state = state;
        if (state == STATE(GONE) && x->is_expired)
                answer.status = (char *) RESULT_STATUS_EXPIRED;
        answer.exit_status = item ? item->row.exit_status : 0;
        answer.attempt = item ? item->row.n_failures : 0;
        answer.stored_ms = item ? (uint64_t) MAX(item->terms.append_ms, INT64_C(0)) : 0;
        answer.is_letter_deleted =
                item && state == STATE(DEAD) &&
                !dead_letter_is_left(call->shard->state, call->partition_id, item->offset);
        answer.n_retries = count_retries(call);
        request_answer(call->request,
                       &answer,
                       x->neighbors,
                       x->n_neighbors * sizeof(x->neighbors[0]),
                       item ? &item->bytes : NULL,
                       item && item->bytes.size > 0);
        job_call_free(call);
}

static uint64_t job_of(const struct job_call *call, const struct job_item *item) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);

        return t && item->presence == JOB_PRESENT &&
                               topic_had_partition(t, item->partition, item->origin_id)
                       ? job_number(item->partition, item->origin)
                       : RESULT_NO_JOB;
}

static bool has_expired(const struct job_call *call, const struct job_item *item) {
        return item->expires_at_ms != 0 && item->expires_at_ms <= shard_now_ms(call->shard);
}

static bool is_in_range(const struct job_call *call, uint64_t job) {
        const struct search *x = call->extra;

        return job != RESULT_NO_JOB && job % PARTITIONS_PER_TOPIC_MAX == call->partition &&
               job / PARTITIONS_PER_TOPIC_MAX - x->offset < x->n_wanted;
}

/* Frees the call. The table has the job's offset and the size for each of the results in the body. */
static void respond_many(struct job_call *call) {
        Drmq__Proto__ResultGetResponse answer = DRMQ__PROTO__RESULT_GET_RESPONSE__INIT;
        le64_t table[2 * RESULT_BLOCK];
        struct slice body[RESULT_BLOCK];
        size_t n = 0, n_body = 0;

        for (const struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                if (!is_in_range(call, job_of(call, item)) || has_expired(call, item) ||
                    item->is_too_large)
                        continue;
                table[n++] = le64_of(item->origin);
                table[n++] = le64_of(item->bytes.size);
                if (item->bytes.size > 0)
                        body[n_body++] = item->bytes;
        }
        answer.state = STATE(DONE);
        request_answer(call->request, &answer, table, n * sizeof(table[0]), body, n_body);
        job_call_free(call);
}

/* Frees the call. @g is NULL if the group has not begun. */
static void respond_pending(struct job_call *call, struct group *g, uint64_t offset) {
        Drmq__Proto__ResultGetResponse answer = DRMQ__PROTO__RESULT_GET_RESPONSE__INIT;
        const struct lease *l = g ? group_lease(g, offset) : NULL;
        const struct waiting *w = g ? group_waiting(g, offset) : NULL;
        const bool is_hidden = g && filter_denies_group(call->request->conn, g->name);
        const size_t n = l && l->progress && !is_hidden ? strlen(l->progress) : 0;
        struct buf *b = n > 0 ? buf_new(n) : NULL;
        _cleanup_(slice_done) struct slice progress = {};
        char error[FAILURE_SUMMARY_SIZE];

        if (b) {
                progress = slice_of(b, memcpy(b->data, l->progress, n), n);
                buf_unref(b);
        }
        answer.offset = offset;
        answer.n_retries = count_retries(call);
        answer.attempt = 1 + (l ? l->n_failures : w ? waiting_n_failures(w) : 0);
        answer.n_snoozes = g ? snoozes_of(g, offset) : 0;
        if (g)
                answer.status = (char *) (job_state_name(job_state(g, offset)) ?: "");
        if (g && !filter_hides_group(call->request->conn, g->name, g->partition->id))
                answer.last_error = failures_text(g, offset, error);
        request_answer(call->request, &answer, NULL, 0, &progress, progress.size > 0);
        job_call_free(call);
}

static void
respond_count(struct request *r, struct shard *s, const Drmq__Proto__ResultGetRequest *q) {
        Drmq__Proto__ResultGetResponse answer = DRMQ__PROTO__RESULT_GET_RESPONSE__INIT;
        struct group *g = groups_find(&s->state->groups, q->partition_id, q->group);
        const uint64_t end = MIN(q->offset, OFFSET_MAX) + MIN(q->n_jobs, (uint64_t) UINT32_MAX);
        const uint64_t first = MAX(q->offset, g ? g->first_offset : 0);

        if (first < end)
                answer.n_unfinished =
                        end - first - (g ? offsets_count(&g->done, first, end - 1) : 0);
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* ---- Reading ---- */

/* Leaves the partition id 0 if the record is not a result. Returns whether it stands for one that was too large. */
static bool result_parse(const struct record *record, struct letter_contents *ret) {
        const uint8_t *colon = record->key ? memchr(record->key, ':', record->key_size) : NULL;
        const size_t n = colon ? (size_t) (colon - record->key) : 0;
        struct header_iterator it;
        struct record_header h;
        uint64_t partition;
        bool is_too_large;

        *ret = (struct letter_contents){ .text = record->value, .n_text = record->value_size };
        header_iterator_init(&it, record);
        if (!header_iterator_next(&it, &h))
                return false;
        is_too_large = h.key_size == strlen(RESULT_HEADER_TOO_LARGE) &&
                       memcmp(h.key, RESULT_HEADER_TOO_LARGE, h.key_size) == 0;
        if (colon && result_parse_number(record->key, n, &partition) &&
            partition < PARTITIONS_PER_TOPIC_MAX &&
            result_parse_number(colon + 1, record->key_size - n - 1, &ret->offset) &&
            (!is_too_large || header_iterator_next(&it, &h)) &&
            result_parse_number(h.value, h.value_size, &ret->partition_id))
                ret->partition = (uint32_t) partition;
        return is_too_large;
}

/* An error needs a right on its group. But if a job has asked for a result, its senders get the error in place of one. */
static bool shows_error(const struct job_call *call, const struct job_item *item) {
        const struct search *x = call->extra;
        struct conn *c = call->request->conn;

        return !x->places[x->at].lacks_right ||
               (c && item->terms.keep_ms > 0 &&
                conn_may(c, RIGHT_WRITE, RESOURCE_TOPIC, call->topic));
}

static int visit(struct job_call *call, struct job_item *item, const struct record *record) {
        const struct search *x = call->extra;
        struct letter_contents c;
        struct buf *b;

        if (x->places[x->at].group != 0) {
                letter_parse(record, 0, &c);
                job_terms_parse(record, &item->terms); /* the job itself may be deleted */
        } else
                item->is_too_large = result_parse(record, &c);
        if (c.n_text > RESULT_BYTES_MAX)
                return 0;
        item->partition = c.partition;
        item->origin_id = c.partition_id;
        item->origin = c.offset;
        item->row.exit_status = c.exit_status;
        item->row.n_failures = c.n_failures;
        if (c.n_text == 0 || c.offset - x->offset >= MAX(x->n_wanted, UINT64_C(1)) ||
            c.partition != call->partition)
                return 0;
        b = buf_new(c.n_text);
        if (!b)
                return -ENOMEM;
        item->bytes = slice_of(b, memcpy(b->data, c.text, c.n_text), c.n_text);
        buf_unref(b);
        return 0;
}

/* Returns the block of the offset before @end. */
static struct result_block *block_before(struct job_call *call, uint64_t end) {
        const struct search *x = call->extra;
        const struct result_block_key key = { x->places[x->at].partition_id,
                                              x->topic_id,
                                              (end - 1) / RESULT_BLOCK * RESULT_BLOCK };

        return result_index_get(&call->request->broker->result_index,
                                &key,
                                (unsigned) (end - key.first),
                                job_number(call->partition, x->offset));
}

static void start_read(struct job_call *call, uint64_t partition_id, uint64_t first, uint64_t end) {
        for (size_t i = 0; i < call->n_items; i++) {
                mem_free(call->items[i].owner);
                slice_done(&call->items[i].bytes);
        }
        call->partition_id = partition_id;
        call->n_read = call->read_bytes = call->kept_bytes = 0;
        call->n_items = (size_t) (end - first);
        for (size_t i = 0; i < call->n_items; i++)
                call->items[i] = (struct job_item){ .offset = first + i };
        job_call_read(call);
}

/* Saves a client that counts a batch from asking about each job. These results may have expired since. */
static void list_neighbors(struct job_call *call, const struct result_block *b) {
        struct search *x = call->extra;

        for (unsigned i = 0; b && b->jobs && i < b->n; i++)
                if (b->jobs[i] != RESULT_NO_JOB &&
                    b->jobs[i] % PARTITIONS_PER_TOPIC_MAX == call->partition)
                        x->neighbors[x->n_neighbors++] =
                                le64_of(b->jobs[i] / PARTITIONS_PER_TOPIC_MAX);
}

static void on_read(struct job_call *call) {
        struct search *x = call->extra;
        struct place *place = x->places + x->at;
        struct result_block *b = block_before(call, place->end);
        struct job_item *found = NULL;
        bool has_unreadable = false;

        for (struct job_item *item = call->items; item < call->items + call->n_read; item++) {
                const uint64_t job = job_of(call, item);

                if (item->presence == JOB_UNREADABLE) /* I2 */
                        x->has_unreadable = has_unreadable = true;
                else if (b && b->jobs && item->offset == b->key.first + b->n)
                        result_block_add(b, job);
                if (job == job_number(call->partition, x->offset) &&
                    (place->group == 0 ||
                     place->group == (item->terms.group ?: x->default_group)) && /* I3 */
                    !has_expired(call, item))
                        found = item;
        }
        if (found && !found->is_too_large && x->n_wanted > 0 && place->group == 0) {
                respond_many(call);
                return;
        }
        if (found) {
                if (!shows_error(call, found))
                        slice_done(&found->bytes);
                if (x->lists_neighbors && place->group == 0)
                        list_neighbors(call, b);
                respond(call,
                        place->group != 0 ? STATE(DEAD) : STATE(DONE),
                        place->is_hidden ? NULL : found);
                return;
        }
        if (x->is_fetching || has_unreadable)
                place->end = place->low < place->high ? 0 : call->items[0].offset;
        search_go_on(call);
}

/* ---- Searching ---- */

/* Whether most jobs of the block were sent after @job. */
static bool is_after(const struct result_block *b, uint64_t job) {
        int votes = 0;

        if (job < b->min || job > b->max)
                return job < b->max;
        for (unsigned i = 0; i < b->n; i++)
                if (b->jobs[i] != RESULT_NO_JOB)
                        votes += CMP(b->jobs[i], job);
        return votes > 0;
}

/* Moves on from the block at @first. A binary search begins with steps that double from the end, so that it reads no
 * old data for a recent job. */
static void leave_block(struct place *place, uint64_t first, bool is_too_late) {
        const uint64_t block = first / RESULT_BLOCK, last = (place->limit - 1) / RESULT_BLOCK;
        uint64_t next;

        place->end = first;
        if (place->low >= place->high)
                return;
        if (is_too_late || block == last)
                place->high = block;
        else
                place->low = block + 1;
        if (place->low < place->high)
                next = place->high -
                       MIN((place->high - place->low + 1) / 2, last + 1 - place->high);
        else {
                place->first = (block - MIN(block, NEAR_BLOCKS)) * RESULT_BLOCK;
                next = block + NEAR_BLOCKS;
        }
        place->end = MIN((next + 1) * RESULT_BLOCK, place->limit);
}

/* Returns the end of the read for the result at @offset of the block. It includes later ones that are wanted too. */
static uint64_t
fetch_end(const struct job_call *call, const struct result_block *b, uint64_t offset) {
        uint64_t end = b->key.first + b->n;

        while (end > offset + 1 && !is_in_range(call, b->jobs[end - 1 - b->key.first]))
                end--;
        return end;
}

/* Return: 1 a read has taken the call; 0 the place has no more candidates; -ENOMEM. */
static int search_place(struct job_call *call, struct place *place) {
        const struct partition *p = state_partition(call->shard->state, place->partition_id);
        struct search *x = call->extra;
        const uint64_t job = job_number(call->partition, x->offset);

        while (p && place->end > MAX(p->first_offset, place->first)) {
                const uint64_t first = (place->end - 1) / RESULT_BLOCK * RESULT_BLOCK;
                struct result_block *b;

                /* A read of deleted messages would end at once, and recurse. */
                if (partition_next_live(p, first) >= place->end) {
                        leave_block(place, first, /* is_too_late= */ false);
                        continue;
                }
                b = block_before(call, place->end);
                if (!b)
                        return -ENOMEM;
                x->is_fetching = first + b->n >= place->end;
                if (!x->is_fetching) {
                        start_read(call, p->id, first + b->n, place->end);
                        return 1;
                }
                for (; job >= b->min && job <= b->max && place->end > first; place->end--)
                        if (b->jobs[place->end - 1 - first] == job &&
                            partition_next_live(p, place->end - 1) < place->end) {
                                start_read(call,
                                           p->id,
                                           place->end - 1,
                                           place->group == 0 ? fetch_end(call, b, place->end - 1)
                                                             : place->end);
                                return 1;
                        }
                leave_block(place, first, is_after(b, job));
        }
        return 0;
}

static void search_go_on(struct job_call *call) {
        struct search *x = call->extra;

        for (; x->at < x->n_places; x->at++) {
                const int r = search_place(call, x->places + x->at);

                if (r < 0) {
                        job_call_fail(call, r);
                        job_call_free(call);
                }
                if (r != 0)
                        return;
        }
        if (x->has_unreadable) {
                request_fail(call->request,
                             DRMQ_ERROR_DAMAGED,
                             "The result may be in a message that cannot be read");
                job_call_free(call);
        } else if (x->fallback == STATE(PENDING))
                respond_pending(call,
                                job_deciding_group(call->shard, x->partition_id, x->named_group),
                                x->offset);
        else
                respond(call, x->fallback, /* item= */ NULL);
}

/* Adds the partitions of @t that are on the shard, the likeliest first. @t may be NULL. Returns false without memory.
 * @group is the one whose dead letters they have, or NULL.
 * With @only, they get a binary search, if all their messages can be from that group. */
static bool add_places(struct job_call *call,
                       const struct topic *t,
                       const char *group,
                       const struct group *only) {
        struct search *x = call->extra;

        if (!t)
                return true;
        x = mem_realloc(x, sizeof(*x) + (x->n_places + t->n_partitions) * sizeof(x->places[0]));
        if (!x)
                return false;
        call->extra = x;
        x->n_allocated = x->n_places + t->n_partitions;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct partition *p =
                        state_partition(call->shard->state,
                                        t->partitions[(call->partition + i) % t->n_partitions]->id);
                const uint64_t end = p ? partition_stable_offset(p) : 0;

                if (end > 0 && (!only || end <= (group ? only->n_dead : only->n_acked)))
                        x->places[x->n_places++] = (struct place){
                                .partition_id = p->id,
                                .end = end,
                                .limit = end,
                                .low = p->first_offset / RESULT_BLOCK,
                                .high = only ? (end - 1) / RESULT_BLOCK + 1 : 0,
                                .group = group ? job_group_hash(group) : 0,
                                .is_hidden =
                                        group && filter_denies_group(call->request->conn, group),
                                .lacks_right = group && filter_hides_group(call->request->conn,
                                                                           group,
                                                                           x->partition_id),
                        };
        }
        return true;
}

static bool add_topics(struct job_call *call,
                       const struct topic *t,
                       struct group *first,
                       const struct group *only) {
        const struct state *metadata = broker_metadata_state(call->request->broker);
        const uint64_t offset = ((const struct search *) call->extra)->offset;
        char name[DEAD_LETTER_NAME_SIZE];

        if (!add_places(call,
                        state_topic(metadata, result_topic_name(t->name, name)),
                        /* group= */ NULL,
                        only))
                return false;
        for (struct group *g = first; g; g = group_next_of(g))
                if (job_is_finished(g, offset) &&
                    !add_places(call,
                                state_topic(metadata, dead_letter_name(g->name, t->name, name)),
                                g->name,
                                only))
                        return false;
        return add_places(call, queue_dead_target(metadata, t), QUEUE_GROUP, only);
}

/* I1, I3. Return: 0; -ENOMEM. */
static int search_plan(struct job_call *call,
                       const struct topic *t,
                       const struct partition *p,
                       const struct job_terms *terms) {
        struct group *first = groups_first_of(&call->shard->state->groups, p);
        struct group *g = job_deciding_group(call->shard, p->id, terms->group);
        const struct group *by_default = job_deciding_group(call->shard, p->id, /* group= */ 0);
        struct search *x = call->extra;
        const uint64_t offset = x->offset;
        const int64_t now_ms = shard_expiry_ms(call->shard);
        const struct job_outlook o = job_outlook(call->shard, p, g, offset, terms, now_ms);
        const struct topic_partition *tp = t->partitions[call->partition];
        const bool is_deleted = partition_next_live(p, offset) != offset;

        x->topic_id = t->partitions[0]->id;
        x->default_group = by_default ? job_group_hash(by_default->name) : 0;
        x->is_expired =
                (o.is_wanted && terms->expires_at_ms != 0 && terms->expires_at_ms <= now_ms) ||
                partition_job_has_expired(p, offset, now_ms) ||
                (is_deleted && job_end_is_expiry(call->shard, tp, offset));
        x->fallback =
                o.state == STATE(GONE) && is_deleted && job_end_is_cancel(call->shard, tp, offset)
                        ? STATE(CANCELLED)
                        : o.state;
        if (!o.may_have_message)
                return 0;

        call->visit = visit;
        call->on_read = on_read;
        /* If a job can have ended more than once, a binary search might not find its newest result. */
        if (!first || group_next_of(first) || first->n_resets > 0)
                x->n_wanted = 0;
        else if (!add_topics(call, t, first, first))
                return -ENOMEM;
        return add_topics(call, t, first, /* only= */ NULL) ? 0 : -ENOMEM;
}

/* Takes the call. */
static void search_begin(struct job_call *call, const struct job_terms *terms) {
        const struct topic *t =
                state_topic(broker_metadata_state(call->request->broker), call->topic);
        const struct partition *p = state_partition(call->shard->state, call->partition_id);
        const uint64_t offset = ((const struct search *) call->extra)->offset;
        const int r = t && call->partition < t->n_partitions && p && offset < p->next_offset
                              ? search_plan(call, t, p, terms)
                              : -ERANGE;

        if (r == -ERANGE)
                request_fail(call->request,
                             DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                             "Topic %s has no job %" PRIu32 ":%" PRIu64,
                             call->topic,
                             call->partition,
                             offset);
        else if (r < 0)
                job_call_fail(call, r);
        if (r < 0)
                job_call_free(call);
        else
                search_go_on(call);
}

void handle_result_get(struct request *r) {
        _cleanup_(message_freep) void *message = NULL;
        _cleanup_(job_call_freep) struct job_call *call = NULL;
        const Drmq__Proto__ResultGetRequest *q;
        struct job_terms terms;
        struct search *x;
        struct shard *s;
        uint64_t offset;

        if (!request_unpack(r, &drmq__proto__result_get_request__descriptor, &message))
                return;
        q = message;
        if (!group_route(r, &q->partition_id, 1, handle_result_get, &s))
                return;
        if (q->n_jobs > 0 && q->group[0]) {
                respond_count(r, s, q);
                return;
        }
        offset = job_last_offset(
                &s->state->groups, q->partition_id, q->offset, q->group[0] ? q->group : NULL);
        if (job_terms_get(r, s, q->partition_id, offset, handle_result_get, &terms) > 0)
                return;
        if (q->group[0])
                terms.group = job_group_hash(q->group);
        call = job_call_new(
                r, &message, q->partition_id, /* group= */ "", RESULT_BLOCK, handle_result_get);
        if (!call)
                return;
        x = call->extra = new0(struct search, 1);
        if (!x) {
                job_call_fail(call, -ENOMEM);
                return;
        }
        x->partition_id = q->partition_id;
        x->offset = offset;
        x->named_group = terms.group;
        x->lists_neighbors = q->group[0];
        x->n_wanted = offset == q->offset ? MIN(q->n_jobs, (uint64_t) UINT32_MAX) : 0;
        search_begin(TAKE_PTR(call), &terms);
}
