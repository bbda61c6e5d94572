/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The life of a batch, from the first message to its delivery, and what one outcome means for the
 * batches behind it. Knows nothing of requests. The invariants are in producer-internal.h.
 */

#include "client/producer-internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/crc32c.h"

/* A struct pending_batch, and the unused part of a builder's smallest buffer. */
#define BATCH_OVERHEAD_BYTES 640u

static struct pending_batch *batch_free(struct pending_batch *b) {
        struct producer *p = b->lane->route->producer;

        if (p->last == b)
                p->last = NULL;
        if (p->watched == b)
                p->watched = NULL;
        slice_done(&b->bytes);
        mem_free(b->tags);
        mem_free(b->text);
        return mem_free(b);
}

static void producer_recharge(struct producer *p, struct pending_batch *b, size_t n_bytes) {
        p->charged_bytes = p->charged_bytes - b->charged_bytes + n_bytes; /* I6 */
        b->charged_bytes = n_bytes;
}

bool lane_has_work(const struct lane *lane) {
        const struct producer *p = lane->route->producer;
        unsigned in_flight_max = p->in_flight_max,
                 n_out = lane->n_sent + lane->n_ended - lane->n_continuing;

        if (lane->is_rewinding)
                return false;
        /* A node remembers the last PRODUCER_IN_FLIGHT_MAX batches of an id: what has ended out of
         * order counts too, so that the one which has not can be found there when it is sent
         * again. */
        /* In a transaction, later batches wait for the response to the first, because the
         * transaction cannot recover if its batches are reordered while it joins. */
        if (lane->producer_id >= 0 && !lane->is_introduced && lane->n_sent > 0 && p->transaction.id)
                return false;
        if (lane->n_ready > 0)
                return n_out < in_flight_max;
        /* Without linger what comes while something is under way goes together, when that has come
         * back, unless that takes long. */
        return lane->open && lane->is_due && !p->config.is_atomic &&
               n_out < (p->config.linger_usec > 0 || lane->outlet->is_distant ? in_flight_max : 1u);
}

/* Puts the lane where it belongs (I4). */
void lane_enqueue(struct lane *lane) {
        if (lane->is_delayed)
                return;
        if (lane->n_ready > 0 || lane->is_grown)
                lane->outlet->is_urgent = true;
        if (!lane_has_work(lane))
                list_remove(&lane->in_queue);
        else if (list_is_empty(&lane->in_queue))
                list_append(&lane->outlet->ready, &lane->in_queue);
}

void lane_delay(struct lane *lane) {
        struct producer *p = lane->route->producer;
        usec_t pause;

        list_remove(&lane->in_queue);
        list_append(&p->delayed, &lane->in_queue);
        lane->is_delayed = true;
        if (heap_node_is_linked(&p->retry_timer.node))
                return;

        pause = p->backoff_usec / 2 + io_random_u64(p->io) % (p->backoff_usec / 2 + 1);
        p->backoff_usec = MIN(p->backoff_usec * 2, SESSION_BACKOFF_MAX_USEC);
        /* Without memory for the timer the expiry's period serves. */
        (void) io_timer_set(p->io, &p->retry_timer, usec_add(io_now(p->io), pause));
}

static void producer_end_watch(struct producer *p, const struct producer_delivery *d) {
        struct producer_outcome *o = p->outcome;

        o->has_ended = true;
        o->error = d->error;
        o->offset = p->config.acks == PRODUCER_ACKS_NONE ? UINT64_MAX
                                                         : d->base_offset + p->watched_number;
        (void) snprintf(o->text, sizeof(o->text), "%s", d->text);
        p->watched = NULL;
}

/* Tells of the batches that have ended, as long as none before them has not (I3). */
static void lane_deliver(struct lane *lane) {
        struct producer *p = lane->route->producer;

        for (;;) {
                struct pending_batch *b = list_first(&lane->batches, struct pending_batch, link);
                struct producer_delivery d;

                if (!b || b->state != BATCH_ENDED)
                        return;

                list_remove(&b->link);
                lane->n_ended--;
                lane->n_continuing -= b->continues_run;
                if (b->error == 0)
                        producer_adapt_window(p, b);
                producer_recharge(p, b, 0);
                if (b->error < 0) {
                        p->sums.n_failed += b->n_messages;
                        producer_say(p, "%s", b->text ?: "out of memory");
                } else {
                        p->sums.n_acknowledged += b->n_messages;
                        p->sums.n_bytes_acknowledged += b->n_bytes;
                }

                d = (struct producer_delivery){
                        .topic = lane->route->name,
                        .partition = lane->number,
                        .base_offset = b->base_offset,
                        .n_messages = b->n_messages,
                        .n_bytes = b->n_bytes,
                        .tags = p->config.is_gapless && !b->tags ? &b->first_tag : b->tags,
                        .error = b->error,
                        .text = b->error < 0 ? b->text ?: "out of memory" : "",
                        .is_watched = p->watched == b,
                };
                if (d.is_watched)
                        producer_end_watch(p, &d);
                if (p->config.on_delivery)
                        p->config.on_delivery(&d, p->config.userdata);
                batch_free(b);
        }
}

/* The timer is cancelled with the last lingering batch, so that it does not wake the caller for nothing. */
static void lane_stop_lingering(struct lane *lane) {
        struct producer *p = lane->route->producer;

        list_remove(&lane->in_open);
        if (list_is_empty(&p->open))
                io_timer_cancel(p->io, &p->linger_timer);
}

/* What the lane kept for its open batch becomes the batch's own. */
static void batch_close(struct pending_batch *b) {
        struct lane *lane = b->lane;

        assert(lane->open == b);
        b->n_messages = (uint32_t) builder_n_records(&lane->builder);
        b->n_bytes = lane->open_bytes;
        b->not_before_ms = lane->open_not_before_ms;
        b->expires_at_ms = lane->open_expires_at_ms;
        b->priority = lane->open_priority;
        b->charged_bytes = builder_size(&lane->builder);
        lane_stop_lingering(lane);
        list_append(&lane->batches, &b->link);
        lane->open = NULL;
        lane->open_bytes = 0;
        lane->is_due = false;
        if (lane->is_grown)
                lane->builder.batch_bytes = lane->route->producer->config.batch_bytes;
        lane->is_grown = false;
        lane->route->producer->n_open--;
}

static void batch_detach(struct pending_batch *b) {
        struct lane *lane = b->lane;

        switch (b->state) {
        case BATCH_OPEN:
                batch_close(b);
                builder_done(&lane->builder);
                break;
        case BATCH_READY:
                lane->n_ready--;
                break;
        case BATCH_SENT:
                lane->n_sent--; /* I2 */
                lane->n_continuing -= b->continues_run;
                b->transfer->batches[b->slot] = NULL;
                b->transfer = NULL;
                break;
        case BATCH_ENDED:
                assert(false);
        }
}

static void batch_end(struct pending_batch *b) {
        batch_detach(b);
        b->state = BATCH_ENDED;
        b->lane->n_ended++;
        b->lane->n_continuing += b->continues_run;
}

/* To be followed by lane_settle(). */
void batch_succeed(struct pending_batch *b, uint64_t base_offset) {
        struct lane *lane = b->lane;

        batch_end(b);
        b->base_offset = base_offset;
        buf_spares_add(&lane->route->producer->spares, TAKE_PTR(b->bytes.buf));
        slice_done(&b->bytes);
}

static void batch_fail_alone(struct pending_batch *b, int error, const char *text) {
        struct lane *lane = b->lane;
        bool was_in_doubt =
                (b->in_doubt || b->state == BATCH_SENT) && !lane->route->producer->transaction.id;

        assert(error < 0);

        if (b->state != BATCH_OPEN && lane->producer_id >= 0)
                lane->needs_id = lane->is_rewinding = true;
        batch_end(b);
        b->error = error;
        lane->is_stopped = lane->route->producer->config.is_gapless;
        if (was_in_doubt)
                lane->route->producer->sums.n_in_doubt += b->n_messages;
        slice_done(&b->bytes);
        b->text = mem_asprintf("%s/%" PRIu32 ": %s%s",
                               lane->route->name,
                               lane->number,
                               text,
                               was_in_doubt ? "; these messages may still have been written" : "");
}

/* To be followed by lane_settle(); for an atomic producer by producer_settle_all(). */
void batch_fail(struct pending_batch *b, int error, const char *text) {
        struct producer *p = b->lane->route->producer;

        if (!p->config.is_atomic) {
                batch_fail_alone(b, error, text);
                return;
        }

        if (!p->is_flushing)
                p->unit_error = error; /* what comes until the flush belongs to it */
        LIST_FOREACH(&p->lanes, lane, struct lane, all) { /* I7 */
                LIST_FOREACH(&lane->batches, other, struct pending_batch, link)
                        if (other->state != BATCH_ENDED)
                                batch_fail_alone(other, error, text);
                if (lane->open)
                        batch_fail_alone(lane->open, error, text);
        }
}

/* Nodes may have forgotten that they have it: then it would be appended once more. The monotonic clock stands still
 * while a machine sleeps; the wall clock may only have been put right, but who knows. */
bool batch_forget(struct pending_batch *b) {
        struct io *io = b->lane->route->producer->io;
        const int64_t idle_ms = (int64_t) (PRODUCER_IDLE_USEC / USEC_PER_MSEC);

        if (b->state != BATCH_READY || !b->in_doubt || b->lane->producer_id < 0 ||
            (io_now(io) < usec_add(b->sent_usec, PRODUCER_IDLE_USEC) &&
             io_wall_ms(io) - b->sent_ms < idle_ms))
                return false;
        batch_fail(b,
                   -ETIMEDOUT,
                   "no response for 12 hours; not retrying, because that could create duplicates");
        return true;
}

/* It has to go out again. */
void batch_return(struct pending_batch *b, bool in_doubt) {
        batch_detach(b);
        b->state = BATCH_READY;
        b->in_doubt = b->in_doubt || in_doubt;
        b->lane->n_ready++;
        b->lane->is_rewinding = true; /* I1 */
}

bool batch_is_first(const struct pending_batch *b) {
        for (const struct list *l = b->link.prev; l != &b->lane->batches; l = l->prev)
                if (CONTAINER_OF(l, struct pending_batch, link)->state != BATCH_ENDED)
                        return false;
        return true;
}

int64_t producer_new_id(struct producer *p) {
        return (int64_t) (io_random_u64(p->io) & INT64_MAX);
}

void lane_renew_id(struct lane *lane) {
        lane->producer_id = producer_new_id(lane->route->producer);
        lane->producer_epoch = 0;
        lane->is_introduced = false;
        lane->next_sequence = 0;
}

/* What is of an older epoch is refused from then on where something of this one has been taken. */
static void lane_next_epoch(struct lane *lane) {
        if (lane->producer_epoch == INT16_MAX) {
                lane_renew_id(lane);
                return;
        }
        lane->producer_epoch++;
        lane->is_introduced = false;
        lane->next_sequence = 0;
}

/* The same records in the lane's epoch. Return: 0; -ENOMEM. */
static int batch_relabel(struct pending_batch *b, const struct lane *lane, int32_t sequence) {
        struct batch_header *h;

        assert(!b->in_doubt); /* I5 */

        /* Nothing of this lane is out, and a session drops what it had queued before it ends a
         * request; but one that was given up may still lie there. */
        if (b->bytes.buf->n_refs > 1) {
                _cleanup_(buf_unrefp) struct buf *copy = buf_new(b->bytes.size);
                size_t n_bytes = b->bytes.size;

                if (!copy)
                        return -ENOMEM;
                memcpy(copy->data, b->bytes.data, n_bytes);
                slice_done(&b->bytes);
                b->bytes = slice_of(copy, copy->data, n_bytes);
        }
        assert(b->bytes.data == b->bytes.buf->data);
        h = (void *) b->bytes.buf->data;

        b->sequence = sequence;
        h->producer_id = be64_of((uint64_t) lane->producer_id);
        h->producer_epoch = be16_of((uint16_t) lane->producer_epoch);
        h->base_sequence = be32_of((uint32_t) sequence);
        if (lane->route->producer->transaction.id)
                h->attributes = be16_of(be16_get(h->attributes) | BATCH_TRANSACTIONAL);
        h->crc = be32_of(
                crc32c(0, b->bytes.data + BATCH_CHECKED_FROM, b->bytes.size - BATCH_CHECKED_FROM));
        return 0;
}

/* Everything is back: the epoch that is of no use any more makes way for a new one. */
static void lane_relabel(struct lane *lane) {
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link)
                if (b->state == BATCH_READY && b->in_doubt)
                        batch_fail(
                                b,
                                -EILSEQ,
                                "an earlier batch failed, and this one cannot be resent in a new producer epoch");

        lane->needs_id = false;
        lane_next_epoch(lane);
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link)
                if (b->state == BATCH_READY) {
                        if (batch_relabel(b, lane, lane->next_sequence) < 0) {
                                batch_fail(b, -ENOMEM, "out of memory");
                                continue;
                        }
                        lane->next_sequence =
                                sequence_add(lane->next_sequence, (int32_t) b->n_messages);
                }
        lane->needs_id = false; /* what failed for want of memory leaves no gap */
}

int lane_renumber(struct lane *lane) {
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link) {
                if (b->state != BATCH_READY)
                        continue;
                if (batch_relabel(b, lane, lane->next_sequence) < 0)
                        return -ENOMEM;
                lane->next_sequence = sequence_add(lane->next_sequence, (int32_t) b->n_messages);
        }
        return 0;
}

static void lane_take_next_outlet(struct lane *lane) {
        const struct producer *p = lane->route->producer;

        if (!lane->next_outlet || lane->n_sent > 0 ||
            (p->config.is_atomic && producer_n_pending(p) > 0))
                return; /* I7, I8 */
        if (!lane->is_delayed)
                list_remove(&lane->in_queue);
        lane->outlet = TAKE_PTR(lane->next_outlet);
}

void lane_move(struct lane *lane, struct outlet *outlet) {
        lane->next_outlet = outlet;
        lane->is_rewinding |= lane->n_sent > 0; /* I1 */
        lane_take_next_outlet(lane);
        lane_enqueue(lane);
}

void producer_move_unit(struct producer *p) {
        struct outlet *next = NULL;

        if (!p->config.is_atomic || !p->is_flushing)
                return;
        LIST_FOREACH(&p->lanes, lane, struct lane, all) {
                if (lane->n_ready + lane->n_sent == 0)
                        continue;
                if (lane->n_sent > 0 || !lane->next_outlet ||
                    roster_leader(p->roster, lane->outlet->shard) != 0)
                        return;
                if (!next || lane->next_outlet->shard < next->shard)
                        next = lane->next_outlet;
        }
        /* They stay together (I7). If they have moved to different shards, the node reports that. */
        LIST_FOREACH(&p->lanes, lane, struct lane, all) {
                if (lane->n_ready == 0)
                        continue;
                if (!lane->is_delayed)
                        list_remove(&lane->in_queue);
                lane->outlet = next;
                if (lane->next_outlet == next)
                        lane->next_outlet = NULL;
                lane_enqueue(lane);
        }
}

void lane_fail(struct lane *lane, int error, const char *text) {
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link)
                if (b->state != BATCH_ENDED)
                        batch_fail(b, error, text);
        if (lane->open)
                batch_fail(lane->open, error, text);
}

void lane_join_transaction(struct lane *lane) {
        const struct producer *p = lane->route->producer;

        lane->producer_id = p->transaction.producer_id;
        lane->producer_epoch = (int16_t) p->transaction.epoch;
        lane->next_sequence = 0;
        lane->is_introduced = lane->needs_id = false;
}

/* What follows from outcomes. */
void lane_settle(struct lane *lane) {
        if (lane->is_stopped && lane->n_sent == 0)
                lane_fail(lane, -EILSEQ, PRODUCER_STOPPED_ERROR);
        if (lane->is_rewinding && lane->n_sent == 0) {
                if (lane->needs_id && lane->route->producer->transaction.id)
                        lane_fail(lane, -EILSEQ, "the transaction's sequence has a gap");
                else if (lane->needs_id)
                        lane_relabel(lane);
                lane->is_rewinding = false;
        }
        lane_deliver(lane);
        lane_take_next_outlet(lane);
        lane_enqueue(lane);
}

void producer_settle_all(struct producer *p) {
        LIST_FOREACH(&p->lanes, lane, struct lane, all)
                lane_settle(lane);
        if (producer_n_pending(p) > 0)
                return;
        p->is_flushing = false;
        LIST_FOREACH(&p->lanes, lane, struct lane, all)
                lane_take_next_outlet(lane);
}

struct lane *lane_free(struct lane *lane) {
        if (!lane)
                return NULL;

        if (lane->route->producer->crowded_lane == lane)
                lane->route->producer->crowded_lane = NULL;
        if (lane->open)
                batch_detach(lane->open);
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link) {
                producer_recharge(lane->route->producer, b, 0);
                list_remove(&b->link);
                batch_free(b);
        }
        builder_done(&lane->builder);
        list_remove(&lane->in_open);
        list_remove(&lane->in_queue);
        list_remove(&lane->all);
        mem_free(lane->text);
        return mem_free(lane);
}

struct lane *lane_new(struct route *route, struct outlet *outlet, uint32_t number, uint64_t id) {
        struct producer *p = route->producer;
        struct lane *lane;

        lane = new0(struct lane, 1);
        if (!lane)
                return NULL;

        lane->route = route;
        lane->outlet = outlet;
        lane->number = number;
        lane->id = id;
        builder_init(&lane->builder,
                     p->config.is_atomic ? PRODUCER_BATCH_BYTES_MAX : p->config.batch_bytes,
                     PRODUCER_BATCH_BYTES_MAX);
        lane->builder.spares = &p->spares;
        list_init(&lane->in_open);
        list_init(&lane->in_queue);
        list_init(&lane->batches);
        list_append(&p->lanes, &lane->all);
        lane->producer_id = p->config.is_idempotent ? p->producer_id : -1;
        if (p->transaction.id)
                lane_join_transaction(lane);
        lane->used_usec = io_now(p->io);
        return lane;
}

/* Its partition is not there any more. */
struct lane *lane_dismiss(struct lane *lane, int error, const char *text) {
        struct producer *p = lane->route->producer;

        p->has_lost_partition = p->has_lost_partition || lane->next_sequence != 0;
        lane_fail(lane, error, text);
        if (p->config.is_atomic)
                producer_settle_all(p);
        else
                lane_settle(lane);
        assert(list_is_empty(&lane->batches));
        /* The partition may be there again some time: its sequences begin anew, and must not be taken
         * for the ones of before. */
        p->producer_id = producer_new_id(p);
        return lane_free(lane);
}

/* The open batch becomes READY. Return: 0; -ENOMEM, it stays open. */
int lane_seal(struct lane *lane) {
        struct producer *p = lane->route->producer;
        struct batch_seal seal = SEAL_INIT;
        struct pending_batch *b = lane->open;
        int32_t n_messages;
        struct slice bytes;
        size_t n_bytes;
        int r;

        assert(b);

        seal.codec = p->config.codec;
        seal.level = p->config.level;
        seal.context = p->codec;
        seal.is_transactional = p->transaction.id;
        if (lane->producer_id >= 0) {
                seal.producer_id = lane->producer_id;
                seal.producer_epoch = lane->producer_epoch;
                seal.base_sequence = lane->next_sequence;
        }
        n_messages = builder_n_records(&lane->builder);
        n_bytes = builder_size(&lane->builder);
        r = builder_seal(&lane->builder, &seal, &bytes);
        if (r < 0)
                return r;

        batch_close(b);
        b->n_messages = (uint32_t) n_messages;
        b->charged_bytes = n_bytes;
        b->bytes = bytes;
        b->sequence = lane->next_sequence;
        if (lane->producer_id >= 0)
                lane->next_sequence = sequence_add(lane->next_sequence, n_messages);
        /* Runs allow so many small batches that their overhead has to count. */
        producer_recharge(p,
                          b,
                          b->bytes.size + (lane->route->has_runs && lane->n_ready > 0
                                                   ? BATCH_OVERHEAD_BYTES
                                                   : 0));
        b->state = BATCH_READY;
        lane->n_ready++;

        if (lane->number == lane->route->turn && ++lane->route->turn == lane->route->n_lanes)
                lane->route->turn = 0;
        lane_enqueue(lane);
        return 0;
}

static int lane_open(struct lane *lane) {
        struct producer *p = lane->route->producer;
        struct pending_batch *b;
        usec_t now;
        int r;

        b = new0(struct pending_batch, 1);
        if (!b)
                return -ENOMEM;

        now = io_now(p->io);
        if (list_is_empty(&p->open) && p->config.linger_usec > 0 && !p->config.is_atomic) {
                r = io_timer_set(p->io, &p->linger_timer, usec_add(now, p->config.linger_usec));
                if (r < 0) {
                        mem_free(b);
                        return r;
                }
        }
        if (!heap_node_is_linked(&p->expiry_timer.node)) {
                r = producer_set_expiry(p, now);
                if (r < 0) {
                        mem_free(b);
                        return r;
                }
        }

        if (lane->producer_id >= 0 && !p->transaction.id && list_is_empty(&lane->batches) &&
            usec_sub(now, lane->used_usec) > PRODUCER_IDLE_USEC)
                lane_renew_id(lane);
        if (usec_sub(now, lane->route->asked_usec) > PRODUCER_METADATA_USEC)
                (void) route_ask(lane->route,
                                 /* create= */ false,
                                 ROSTER_ANY); /* else with the next batch */

        b->lane = lane;
        b->state = BATCH_OPEN;
        b->open_usec = now;
        /* What it lingers is not the node's time. */
        b->deadline_usec = usec_add(now, usec_add(p->config.linger_usec, p->config.timeout_usec));
        list_init(&b->link);
        lane->open = b;
        lane->used_usec = now;
        p->n_open++;
        list_append(&p->open, &lane->in_open);
        return 0;
}

/* It need not linger: it goes with the next transfer that has room. */
void lane_set_due(struct lane *lane) {
        lane_stop_lingering(lane);
        lane->is_due = true;
        lane_enqueue(lane);
}

/* Partitions that are written together fill the link together, so they share the growth. Smaller batches cost a
 * group less, because a node reads a whole batch for each lease that it has not cached. */
bool lane_grow(struct lane *lane) {
        const size_t total_bytes = lane->route->has_runs ? 0 : outlet_grown_bytes(lane->outlet);
        size_t n_bytes = total_bytes, n_busy = 1;

        LIST_FOREACH(&lane->route->producer->lanes, other, struct lane, all) {
                if (n_bytes <= lane->builder.batch_bytes)
                        break;
                if (other != lane && (other->open || other->n_ready + other->n_sent > 0))
                        n_bytes = total_bytes / ++n_busy;
        }
        if (n_bytes <= lane->builder.batch_bytes)
                return false;
        lane->builder.batch_bytes = n_bytes;
        lane->is_grown = true;
        lane_set_due(lane);
        return true;
}

struct pending_batch *lane_next_batch(struct lane *lane) {
        LIST_FOREACH(&lane->batches, b, struct pending_batch, link)
                if (b->state == BATCH_READY)
                        return b;
        assert(false);
        return NULL;
}

bool lane_has_times_of(const struct lane *lane, const struct producer_message *m) {
        return !lane->open ||
               (lane->open_not_before_ms == m->not_before_ms &&
                lane->open_expires_at_ms == m->expires_at_ms && lane->open_priority == m->priority);
}

int lane_append(struct lane *lane, const struct producer_message *m, uint64_t n_bytes) {
        struct producer *p = lane->route->producer;
        size_t n_before = builder_size(&lane->builder);
        struct pending_batch *b = lane->open;
        uint32_t n = (uint32_t) builder_n_records(&lane->builder);
        int r;

        if (!b) {
                r = lane_open(lane);
                if (r < 0)
                        return r;
                b = lane->open;
                b->first_tag = m->tag;
                lane->open_not_before_ms = m->not_before_ms;
                lane->open_expires_at_ms = m->expires_at_ms;
                lane->open_priority = m->priority;
        }
        assert(lane_has_times_of(lane, m));
        r = p->config.has_tags && !grow(b->tags, b->n_tags_allocated, (size_t) n + 1)
                    ? -ENOMEM
                    : builder_append(&lane->builder,
                                     m->key,
                                     m->key_size,
                                     m->value,
                                     m->value_size,
                                     m->headers,
                                     m->n_headers,
                                     m->timestamp_ms);
        if (r < 0) {
                if (n == 0) {
                        batch_close(b);
                        list_remove(&b->link);
                        batch_free(b);
                }
                return r;
        }

        if (p->config.has_tags)
                b->tags[n] = m->tag;
        lane->open_bytes += n_bytes;
        p->charged_bytes += builder_size(&lane->builder) - n_before; /* I6 */
        p->last = b;
        p->last_number = n;
        p->sums.n_sent++;
        return 0;
}
