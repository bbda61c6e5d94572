/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Partitions, and what of them waits to be handed out. The invariants are in sharer-internal.h.
 */

#include "client/sharer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"

int share_compare_id(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct share, by_id)->id);
}

struct share *share_find(struct sharer *s, uint64_t partition_id) {
        struct map_node *n;

        if (s->last_share && s->last_share->id == partition_id)
                return s->last_share;
        n = map_find(&s->shares, &partition_id);
        if (!n)
                return NULL;
        s->last_share = CONTAINER_OF(n, struct share, by_id);
        return s->last_share;
}

int share_new(struct claim *c, const Drmq__Proto__Partition *p, struct share **ret) {
        struct sharer *s = c->sharer;
        struct share *sh = new0(struct share, 1);

        if (!sh)
                return -ENOMEM;
        sh->claim = c;
        sh->number = p->number;
        sh->id = p->id;
        sh->seat = seat_get(s, p->shard);
        if (!sh->seat ||
            map_insert(&s->shares, &sh->id, &sh->by_id, /* ret_existing= */ NULL) < 0) {
                int r = sh->seat ? -EEXIST : -ENOMEM;

                mem_free(sh);
                return r;
        }
        list_init(&sh->in_ready);
        list_init(&sh->in_skipped);
        list_init(&sh->parcels);
        holdings_init(&sh->holdings);
        list_append(&c->shares, &sh->of_claim);
        list_append(&sh->seat->shares, &sh->of_seat);
        list_append(&sh->seat->unjoined, &sh->in_unjoined);
        *ret = sh;
        return 0;
}

void share_leave_fetch(struct share *sh) {
        if (!sh->fetch)
                return;
        sh->fetch->shares[sh->slot] = NULL;
        sh->fetch->is_changed = true;
        sh->fetch = NULL;
}

static void share_drop_parcels(struct share *sh) {
        LIST_FOREACH(&sh->parcels, p, struct parcel, link)
                parcel_spend(p);
}

/* Each partition tells of itself, at its own time, and the topic is told of once. Without memory that is
 * later: it is said again. */
void share_on_pause(struct share *sh, const char *why) {
        struct claim *c = sh->claim;
        char *copy, *other;

        if (streq(sh->why_paused ?: "", why))
                return;
        if (!why[0]) {
                sh->why_paused = mem_free(sh->why_paused);
                if (--c->n_paused == 0) {
                        c->why_paused = mem_free(c->why_paused);
                        list_remove(&c->in_paused);
                }
                return;
        }

        copy = mem_strdup(why);
        other = mem_strdup(why);
        if (!copy || !other) {
                mem_free(copy);
                mem_free(other);
                return;
        }
        c->n_paused += !sh->why_paused;
        mem_free(sh->why_paused);
        sh->why_paused = copy;
        if (!streq(c->why_paused ?: "", why) && list_is_empty(&c->in_paused))
                list_append(&c->sharer->paused, &c->in_paused);
        mem_free(c->why_paused);
        c->why_paused = other;
}

void share_on_skip(struct share *sh,
                   enum sharer_skip_reason reason,
                   uint64_t n,
                   uint64_t first,
                   uint64_t last) {
        struct sharer_skip *skip = &sh->skips[reason];

        *skip = (struct sharer_skip){
                .topic = sh->claim->topic,
                .partition = sh->number,
                .reason = reason,
                .n = skip->n + n,
                .first_offset = skip->n > 0 ? MIN(skip->first_offset, first) : first,
                .last_offset = MAX(skip->last_offset, last),
        };
        if (list_is_empty(&sh->in_skipped))
                list_append(&sh->claim->sharer->skipped, &sh->in_skipped);
}

void share_free(struct share *sh) {
        struct sharer *s = sh->claim->sharer;

        share_on_pause(sh, "");
        share_leave_fetch(sh);
        share_drop_parcels(sh);
        holdings_done(&sh->holdings);
        if (s->last_share == sh)
                s->last_share = NULL;
        map_remove(&s->shares, &sh->by_id);
        list_remove(&sh->in_skipped);
        list_remove(&sh->of_claim);
        list_remove(&sh->of_seat);
        list_remove(&sh->in_unjoined);
        mem_free(sh);
}

void share_forget(struct share *sh) {
        holdings_clear(&sh->holdings);
        share_drop_parcels(sh);
}

/* ---- What waits here ---- */

/* Puts a parcel after all others of its priority or a higher one. */
static void parcel_enqueue(struct parcel *p) {
        struct list *parcels = &p->share->parcels, *next = parcels;

        while (next->prev != parcels &&
               list_entry(next->prev, struct parcel, link)->priority < p->priority)
                next = next->prev;
        list_append(next, &p->link);
        if (p->priority > 0)
                p->share->seat->has_priorities = true;
}

struct run_text delivered_ids_take(struct run_text *ids, uint64_t offset) {
        while (ids->n > 0) {
                struct run_text id = {};
                struct byte_reader b;
                uint64_t at;

                byte_reader_init(&b, ids->p, ids->n);
                at = byte_reader_uleb(&b);
                id.p = byte_reader_blob(&b, &id.n);
                if (b.failed || at > offset || id.n > RUN_TEXT_MAX)
                        break;
                ids->p = (const uint8_t *) ids->p + (ids->n - byte_reader_left(&b));
                ids->n = byte_reader_left(&b);
                if (at == offset)
                        return id;
        }
        return (struct run_text){};
}

int share_add_parcel(struct share *sh,
                     struct slice bytes,
                     const struct batch_view *v,
                     const struct fetch_slice *row,
                     const struct delivered *runs,
                     size_t n) {
        struct sharer *s = sh->claim->sharer;
        size_t size = sizeof(struct parcel) + n * sizeof(runs[0]);
        struct parcel *p;
        uint8_t *ids;

        for (size_t i = 0; i < n; i++)
                size += runs[i].ids.n;
        p = mem_alloc(size);
        if (!p)
                return -ENOMEM;
        *p = (struct parcel){
                .share = sh,
                .bytes = slice_ref(bytes),
                .view = *v,
                .expires_at_ms = (int64_t) le64_get(row->expires_at_ms),
                .priority = row->priority,
                .due_ms =
                        (int64_t) MAX(le64_get(row->append_time_ms), le64_get(row->not_before_ms)),
                .n_losses = sh->n_losses,
                .n = n,
        };
        memcpy(p->runs, runs, n * sizeof(runs[0]));
        ids = (uint8_t *) (p->runs + n);
        for (size_t i = 0; i < n; ids += runs[i++].ids.n)
                p->runs[i].ids.p = memcpy(ids, runs[i].ids.p ?: "", runs[i].ids.n);
        if (sh->n_round == 0 && list_is_empty(&sh->parcels))
                sh->round_usec = io_now(s->io); /* there was nothing to be settled */
        else if (sh->idle_usec > 0)
                sh->round_usec += io_now(s->io) - sh->idle_usec;
        sh->idle_usec = 0;
        parcel_enqueue(p);
        if (list_is_empty(&sh->in_ready))
                list_append(&s->ready, &sh->in_ready); /* I6 */
        s->buffered_bytes += bytes.size;               /* I4 */
        return 0;
}

void parcel_spend(struct parcel *p) {
        struct share *sh = p->share;
        struct sharer *s = sh->claim->sharer;

        if (p->has_iterator)
                s->unpacked_bytes += p->iterator.decompressed.size;
        s->buffered_bytes -= p->bytes.size; /* I4 */
        list_remove(&p->link);
        list_append(&s->spent, &p->link);
        if (list_is_empty(&sh->parcels)) {
                list_remove(&sh->in_ready); /* I6 */
                sh->has_run_dry = true;
        }
}

void parcel_free(struct parcel *p) {
        list_remove(&p->link);
        if (p->has_iterator)
                batch_iterator_done(&p->iterator);
        slice_done(&p->bytes);
        mem_free(p);
}

/* Offsets of a lease that have no message: nobody can settle them but we. */
static void share_pass(struct share *sh, uint64_t first, uint64_t last, uint32_t delivery) {
        if (first <= last)
                (void) share_settle(
                        sh, first, last, delivery, SETTLE_ACK); /* else its lease ends */
}

/* Some lease of its partition has ended since it came: cuts off what of the run at hand is not held any
 * more. Return: whether something is left at its beginning, up to *ret_last. */
static bool parcel_check_run(struct parcel *p, uint64_t *ret_last) {
        struct delivered *run = &p->runs[p->at];
        uint64_t first, last;
        uint32_t delivery;

        *ret_last = run->last;
        if (p->n_losses == p->share->n_losses)
                return true;

        while (holdings_next_kept(&p->share->holdings, run->first, &first, &last, &delivery)) {
                if (first > run->last)
                        break;
                run->first = first;
                if (delivery == run->delivery) {
                        *ret_last = MIN(last, run->last);
                        return true;
                }
                if (last >= run->last)
                        break;
                run->first = last + 1;
        }
        run->first = run->last + 1;
        return false;
}

/* There is room for it. */
static void parcel_note_taken(struct parcel *p, uint64_t first, uint64_t last) {
        struct share *sh = p->share;
        struct sharer *s = sh->claim->sharer;

        s->taken[s->n_taken++] = (struct taken){
                .at = s->n_messages,
                .awaits_start = p->runs[p->at].awaits_start,
                .n_failures = p->runs[p->at].n_failures,
                .is_last_attempt = p->runs[p->at].is_last_attempt,
                .run = {
                        .partition_id = sh->id,
                        .group_id = sh->group_id,
                        .first_offset = first,
                        .last_offset = last,
                        .n_resets = sh->n_resets,
                        .delivery = p->runs[p->at].delivery,
                },
        };
}

/* Hands out what lies together of @first..@last, where there are messages. Return: 1 and the offset to go
 * on at; 0 the batch has no more; negative: it is bad. */
static int parcel_take_run(struct parcel *p, uint64_t last, size_t n_max, uint64_t *ret_next) {
        struct delivered *run = &p->runs[p->at];
        struct share *sh = p->share;
        struct sharer *s = sh->claim->sharer;
        struct consumer_message *m = s->messages + s->n_messages, *end = s->messages + n_max;
        const char *topic = sh->claim->topic;
        uint64_t next = run->first;
        int r = 1;

        while (m < end && next <= last) {
                if (p->has_record)
                        m->record = p->record;
                else {
                        r = batch_iterator_next(&p->iterator, &m->record);
                        if (r <= 0)
                                break;
                }
                p->has_record = false;
                if ((uint64_t) m->record.offset < next)
                        continue;
                if ((uint64_t) m->record.offset > next) { /* one too far */
                        p->record = m->record;
                        p->has_record = true;
                        break;
                }
                m->topic = topic;
                m->partition = sh->number;
                m->delivery = run->delivery;
                m->deliver_at_ms = 0;
                m->expires_at_ms = p->expires_at_ms;
                m->priority = p->priority;
                m->due_ms = p->due_ms;
                m->job_id = delivered_ids_take(&run->ids, next);
                atomic_init(&m->header_cursor, 0);
                m++;
                next++;
        }
        *ret_next = next;
        return r;
}

/* Return: 1 it can be iterated; negative: it cannot be read. */
static int parcel_begin(struct parcel *p) {
        int r;

        if (p->has_iterator)
                return 1;
        r = batch_iterator_init(
                &p->iterator, &p->view, p->share->claim->sharer->codec, BATCH_UNPACKED_BYTES_MAX);
        if (r < 0)
                return r;
        p->has_iterator = true;
        return 1;
}

int parcel_take(struct parcel *p, size_t n_max) {
        struct share *sh = p->share;
        struct sharer *s = sh->claim->sharer;
        int r;

        r = parcel_begin(p);
        if (r < 0)
                return r;
        /* Also where there is no message in it, or it would never be used up. */
        n_max = MIN(n_max, s->n_messages + (size_t) MAX(p->view.n_records, 1));
        if (!grow(s->messages, s->n_messages_allocated, n_max))
                return -ENOMEM;

        while (p->at < p->n) {
                struct delivered *run = &p->runs[p->at];
                uint64_t last, next, n;

                if (run->first > run->last || !parcel_check_run(p, &last)) {
                        p->at++;
                        continue;
                }
                if (s->n_messages >= n_max)
                        return 0;
                if (!grow(s->taken, s->n_taken_allocated, s->n_taken + 1))
                        return -ENOMEM;

                r = parcel_take_run(p, last, n_max, &next);
                n = next - run->first;
                if (n > 0)
                        parcel_note_taken(p, run->first, next - 1);
                s->n_messages += n;
                s->sums.n_received += n;
                s->sums.n_redelivered += run->delivery > 1 ? n : 0;
                run->first = next;
                if (r < 0) /* the messages before the malformed record are handed out */
                        return r;

                /* What lies between it and the next message, or the end, has none. */
                if (r == 0 || p->has_record) {
                        next = r == 0 ? last + 1 : MIN((uint64_t) p->record.offset, last + 1);
                        share_pass(sh, run->first, next - 1, run->delivery);
                        run->first = next;
                }
        }
        return 1;
}

/* Only the last offset of the batch is rejected, and the leader puts the whole batch into its dead letter.
 * Every group reaches that offset, wherever it starts. The other offsets are passed over: a batch can claim
 * any number of messages, and rejecting them all would trip the circuit breaker. */
void parcel_reject(struct parcel *p) {
        const uint64_t end = (uint64_t) batch_last_offset(&p->view);
        const uint64_t first_bad =
                (uint64_t) (p->view.base_offset +
                            (p->has_iterator ? p->iterator.offset_delta + 1 : 0));
        struct share *sh = p->share;

        while (p->at < p->n) {
                struct delivered *run = &p->runs[p->at];
                uint64_t last;

                if (run->first > run->last || !parcel_check_run(p, &last)) {
                        p->at++;
                        continue;
                }
                if (run->first < end)
                        share_pass(sh, run->first, MIN(last, end - 1), run->delivery);
                /* Without memory, the lease ends and the offset is delivered again. */
                if (last == end && share_settle(sh, end, end, run->delivery, SETTLE_REJECT) >= 0)
                        share_on_skip(
                                sh, SHARER_SKIP_UNDECODABLE, end - first_bad + 1, first_bad, end);
                share_on_settled(sh, last - run->first + 1);
                run->first = last + 1;
        }
}

void share_release_parcels(struct share *sh) {
        LIST_FOREACH(&sh->parcels, p, struct parcel, link) {
                while (p->at < p->n) {
                        struct delivered *run = &p->runs[p->at];
                        uint64_t last;

                        if (run->first > run->last || !parcel_check_run(p, &last)) {
                                p->at++;
                                continue;
                        }
                        (void) share_settle(sh,
                                            run->first,
                                            last,
                                            run->delivery,
                                            SETTLE_RELEASE); /* else when it leaves */
                        run->first = last + 1;
                }
                parcel_spend(p);
        }
}
