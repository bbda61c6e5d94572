/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Partitions: where each stands, what it holds, and what is wrong with it. The invariants are in
 * consumer-internal.h.
 */

#include "client/consumer-internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "batch/plain.h"

#define SOURCE_DELAY_USEC (200 * USEC_PER_MSEC)

void chunk_free(struct chunk *c) {
        list_remove(&c->link);
        if (c->has_iterator)
                batch_iterator_done(&c->iterator);
        slice_done(&c->bytes);
        mem_free(c);
}

/* Done with, but what it held may have been handed out (I3). */
void chunk_spend(struct chunk *c) {
        struct source *s = c->source;
        struct consumer *k = s->subscription->consumer;

        if (c->has_iterator)
                k->unpacked_bytes += c->iterator.decompressed.size;
        k->buffered_bytes -= c->bytes.size; /* I4 */
        s->buffered_bytes -= c->bytes.size;
        list_remove(&c->link);
        list_append(&k->spent, &c->link);
        source_set_ready(s);
}

void source_set_ready(struct source *s) {
        if (s->is_paused || list_is_empty(&s->chunks))
                list_remove(&s->in_ready);
        else if (list_is_empty(&s->in_ready))
                list_append(&s->subscription->consumer->ready, &s->in_ready);
}

void source_drop_chunks(struct source *s) {
        LIST_FOREACH(&s->chunks, c, struct chunk, link)
                chunk_spend(c);
}

void source_leave_fetch(struct source *s) {
        if (!s->fetch)
                return;

        s->fetch->sources[s->slot] = NULL;
        s->fetch->is_changed = true;
        map_remove(&s->fetch->by_id, &s->in_fetch);
        list_remove(&s->in_served);
        s->fetch = NULL;
}

/* Puts it where it belongs (I1). */
void source_place(struct source *s) {
        list_remove(&s->in_state);
        if (!s->is_resolved || s->fetch || s->is_resting || s->has_ended || s->is_paused)
                return;
        if (s->feed || source_choose(s, /* is_other= */ false) >= 0)
                list_append(&s->feed->idle, &s->in_state);
        else
                source_delay(s);
}

void source_delay(struct source *s) {
        struct consumer *k = s->subscription->consumer;

        list_remove(&s->in_state);
        list_append(&k->delayed, &s->in_state);
        /* Without memory for the timer: with the next pump. */
        if (!heap_node_is_linked(&k->delay_timer.node))
                (void) io_timer_set(
                        k->io, &k->delay_timer, usec_add(io_now(k->io), SOURCE_DELAY_USEC));
}

void source_fail(struct source *s, int error, uint64_t resume_offset, const char *format, ...) {
        char text[CALL_TEXT_MAX];
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        s->subscription->consumer->n_errors += s->error == 0;
        mem_free(s->text);
        s->text = mem_strdup(text);
        s->error = error;
        s->resume_offset = resume_offset;
        s->is_resting = true;
        source_leave_fetch(s);
        source_place(s);
}

void source_clear_error(struct source *s) {
        s->subscription->consumer->n_errors -= s->error != 0;
        s->error = 0;
}

static void source_set_position(struct source *s, uint64_t position) {
        s->position = position;
        if (s->has_end && position >= s->end_offset) {
                s->has_ended = true;
                source_leave_fetch(s);
                source_drop_chunks(s);
                source_place(s);
        }
}

/* A batch that ends at @offset is done with. */
void source_pass(struct source *s, uint64_t offset) {
        source_set_position(s, s->has_end ? MIN(offset, s->end_offset) : offset);
        /* Markers and aborted batches have no messages, so nobody has to finish them. */
        if (list_is_empty(&s->in_taken) && s->position_before != s->position) {
                s->position_before = s->position;
                consumer_plan_commit(s->subscription->consumer);
        }
}

/* From @offset on; what was fetched of it is of no use. */
void source_start(struct source *s, uint64_t offset) {
        source_leave_fetch(s);
        source_drop_chunks(s);
        s->is_resting = s->has_ended = false;
        source_clear_error(s);
        s->fetch_offset = offset;
        source_set_position(s, offset);
        source_place(s);
}

/* What is asked for is not there: below it retention took it, above it it is still to come. */
static void source_fail_range(struct source *s, uint64_t offset, uint64_t first, uint64_t next) {
        source_fail(s,
                    -ERANGE,
                    UINT64_MAX,
                    "%s/%" PRIu32 ": %s %" PRIu64 " %s; the first offset is %" PRIu64
                    " and the end offset is %" PRIu64,
                    s->subscription->topic,
                    s->number,
                    s->subscription->from == CONSUMER_FROM_POSITION && !s->subscription->was_read
                            ? "the group's committed offset"
                            : "offset",
                    offset,
                    offset < first ? "is no longer available" : "does not exist yet",
                    first,
                    next);
}

void source_on_out_of_range(struct source *s, uint64_t offset, uint64_t begin, uint64_t end) {
        enum consumer_out_of_range what = s->subscription->consumer->config.out_of_range;
        uint64_t target = what == CONSUMER_OUT_OF_RANGE_BEGINNING ? begin : end;

        if (what == CONSUMER_OUT_OF_RANGE_ERROR) {
                source_fail_range(s, offset, begin, end);
                return;
        }
        if (target < s->fetch_offset)
                source_start(s, target);
        else { /* what it holds was there when it was fetched, and is handed out */
                s->fetch_offset = target;
                if (list_is_empty(&s->chunks))
                        source_pass(s, target);
                source_place(s);
        }
        if (list_is_empty(&s->in_taken))
                s->position_before = s->position;
}

void source_free(struct source *s) {
        consumer_forget_commit_of(s);
        source_leave_fetch(s);
        source_drop_chunks(s);
        source_clear_error(s);
        list_remove(&s->in_state);
        list_remove(&s->in_ready);
        list_remove(&s->in_taken);
        list_remove(&s->link);
        list_remove(&s->of_topic);
        map_remove(&s->subscription->by_number, &s->by_number);
        mem_free(s->text);
        mem_free(s);
}

struct source *source_new(struct subscription *sub, const Drmq__Proto__Partition *p) {
        struct source *s = new0(struct source, 1);

        if (!s)
                return NULL;
        s->subscription = sub;
        s->number = p->number;
        s->id = p->id;
        s->shard = p->shard;
        s->begin_offset = s->group_offset = UINT64_MAX;
        list_init(&s->in_state);
        list_init(&s->in_served);
        list_init(&s->in_ready);
        list_init(&s->in_taken);
        list_init(&s->chunks);
        list_append(&sub->consumer->sources, &s->link);
        list_append(&sub->sources, &s->of_topic);
        (void) map_insert(&sub->by_number, &s->number, &s->by_number, /* ret_existing= */ NULL);
        return s;
}

int source_compare_number(const void *key, const struct map_node *n) {
        return CMP(*(const uint32_t *) key, CONTAINER_OF(n, struct source, by_number)->number);
}

struct source *source_find(const struct consumer *k, const char *topic, uint32_t number) {
        const struct subscription *sub = subscription_find(k, topic);
        struct map_node *n = sub ? map_find(&sub->by_number, &number) : NULL;

        return n ? CONTAINER_OF(n, struct source, by_number) : NULL;
}

/* The chunk at hand can be iterated. Return: 1; 0 there is nothing in it; negative: it cannot be
 * read. */
static int chunk_begin(struct chunk *c) {
        struct consumer *k = c->source->subscription->consumer;
        int r;

        if (c->has_iterator)
                return 1;
        if (c->expires_at_ms > 0 && io_wall_ms(k->io) >= c->expires_at_ms)
                return 0;

        r = batch_iterator_init(&c->iterator, &c->view, k->codec, BATCH_UNPACKED_BYTES_MAX);
        if (r < 0)
                return r;
        c->has_iterator = true;
        return 1;
}

static inline void message_init(struct consumer_message *m,
                                const char *topic,
                                uint32_t partition,
                                int64_t deliver_at_ms,
                                int64_t expires_at_ms,
                                uint8_t priority) {
        m->topic = topic;
        m->partition = partition;
        m->delivery = 0;
        m->deliver_at_ms = deliver_at_ms;
        m->expires_at_ms = expires_at_ms;
        m->priority = priority;
        atomic_init(&m->header_cursor, 0);
}

/* Fills up to @n_max messages with records of the usual form, if the next record is at or after
 * @position. Returns how many. */
static __attribute__((noinline)) size_t chunk_take_plain(struct chunk *c,
                                                         uint64_t position,
                                                         struct consumer_message *messages,
                                                         size_t n_max) {
        const struct source *s = c->source;
        const char *topic = s->subscription->topic;
        const uint32_t partition = s->number;
        const int64_t deliver_at_ms = c->not_before_ms, expires_at_ms = c->expires_at_ms;
        const uint8_t priority = c->priority;
        struct batch_iterator it = c->iterator;
        const uint64_t offset = (uint64_t) (it.base_offset + it.offset_delta + 1);
        size_t n;

        if (offset < position || !batch_iterator_may_be_plain(&it))
                return 0;
        if (s->has_end)
                n_max = (size_t) MIN((uint64_t) n_max, s->end_offset - MIN(offset, s->end_offset));

        for (n = 0; n < n_max && batch_iterator_next_plain(&it, &messages[n].record); n++)
                message_init(
                        &messages[n], topic, partition, deliver_at_ms, expires_at_ms, priority);
        batch_iterator_move_to(&c->iterator, &it);
        return n;
}

/* Hands out of one chunk, up to @n_max messages in all. Return: 1 it is used up; 0 more is in it;
 * negative: it is bad. */
int chunk_take(struct chunk *c, size_t n_max) {
        struct source *s = c->source;
        struct consumer *k = s->subscription->consumer;
        const char *topic = s->subscription->topic;
        uint64_t position = s->position;
        size_t n = k->n_messages;
        int r;

        r = chunk_begin(c);
        if (r <= 0)
                return r < 0 ? r : 1;

        n_max = MIN(n_max, n + (size_t) c->iterator.n_left);
        if (!grow(k->messages, k->n_messages_allocated, n_max))
                return -ENOMEM;

        if (n < n_max)
                n += chunk_take_plain(
                        c, MAX(position, c->first_offset), k->messages + n, n_max - n);
        if (n > k->n_messages)
                position = (uint64_t) k->messages[n - 1].record.offset + 1;

        r = 1;
        while (n < n_max) {
                struct consumer_message *m = &k->messages[n];

                r = batch_iterator_next(&c->iterator, &m->record);
                if (r <= 0)
                        break;
                if ((uint64_t) m->record.offset < MAX(position, c->first_offset))
                        continue;
                if (s->has_end && (uint64_t) m->record.offset >= s->end_offset) {
                        r = 0;
                        break;
                }
                message_init(m, topic, s->number, c->not_before_ms, c->expires_at_ms, c->priority);
                position = (uint64_t) m->record.offset + 1;
                n++;
        }
        if (r > 0 && c->iterator.n_left == 0)
                r = batch_iterator_next(&c->iterator, &(struct record){ 0 });

        s->position = position;
        k->n_messages = n;
        return r < 0 ? r : r == 0;
}
