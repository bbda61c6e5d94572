/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The face of the sharer. What is behind it: sharer-internal.h.
 */

#include "client/sharer.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "client/sharer-internal.h"

/* Leases are extended after a third of them; and a connection that nothing goes over is used this often,
 * lest it is closed for that. */
#define TICK_USEC_MAX (20 * USEC_PER_SEC)

void sharer_say(struct sharer *s, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(s->text, sizeof(s->text), format, ap);
        va_end(ap);
}

void sharer_fail(struct sharer *s, int error, const char *format, ...) {
        va_list ap;

        if (s->error < 0)
                return;
        s->error = error;
        va_start(ap, format);
        (void) vsnprintf(s->error_text, sizeof(s->error_text), format, ap);
        va_end(ap);
}

/* ---- From the loop ---- */

static void sharer_plan_tick(struct sharer *s) {
        usec_t usec = MIN(MAX(s->lease_ms, 300u) * USEC_PER_MSEC / 3, TICK_USEC_MAX);

        if (!heap_node_is_linked(&s->tick_timer.node))
                (void) io_timer_set(s->io, &s->tick_timer, usec_add(io_now(s->io), usec));
}

static void on_tick(struct io_timer *t, void *userdata) {
        struct sharer *s = userdata;

        (void) t;
        LIST_FOREACH(&s->seats, seat, struct seat, link) {
                (void) roster_session(s->roster, seat->shard); /* it is still wanted */
                seat_move_shares(seat);
                if (!seat->is_joined)
                        seat_retry_later(seat);
                else if (seat->is_held)
                        seat_fetch(seat);
        }
        sharer_extend(s);
        sharer_plan_tick(s);
}

/* As soon as the loop runs. */
static void sharer_plan_push(struct sharer *s) {
        if (!heap_node_is_linked(&s->push_timer.node))
                (void) io_timer_set(s->io, &s->push_timer, io_now(s->io)); /* else with the next */
}

static void on_push(struct io_timer *t, void *userdata) {
        (void) t;
        sharer_push(userdata);
}

static void on_sharer_event(struct roster_watch *w, enum roster_event event, void *userdata) {
        struct sharer *s = userdata;

        (void) w;
        if (event == ROSTER_READY || event == ROSTER_LOST)
                LIST_FOREACH(&s->seats, t, struct seat, link) {
                        seat_look(t);
                        seat_move_shares(t);
                }
        if (event == ROSTER_SPLIT)
                LIST_FOREACH(&s->claims, c, struct claim, link)
                        if (c->state == CLAIM_READY)
                                claim_ask_metadata(c, ROSTER_SHARD_METADATA);
}

/* ---- Life ---- */

static bool sharer_config_is_valid(const struct sharer_config *c) {
        return c->group && group_name_is_valid(c->group) && c->window <= SHARER_WINDOW_LIMIT &&
               c->fetch_bytes >= 4096 && c->fetch_bytes <= REQUEST_BYTES_MAX &&
               c->buffer_bytes > 0 && c->timeout_usec > 0;
}

int sharer_new(struct roster *c, const struct sharer_config *config, struct sharer **ret) {
        struct sharer *s;

        assert(c);
        assert(config);
        assert(ret);

        if (!sharer_config_is_valid(config))
                return -EINVAL;

        s = new0(struct sharer, 1);
        if (!s)
                return -ENOMEM;
        s->codec = codec_context_new();
        s->group = mem_strdup(config->group);
        s->name = config->name ? mem_strdup(config->name) : NULL;
        if (!s->codec || !s->group || (config->name && !s->name)) {
                codec_context_free(s->codec);
                mem_free(s->group);
                mem_free(s->name);
                mem_free(s);
                return -ENOMEM;
        }

        s->roster = c;
        s->io = roster_io(c);
        s->config = *config;
        s->config.group = s->group;
        s->config.name = s->name;
        while (s->id == 0)
                s->id = io_random_u64(s->io) & INT64_MAX;
        list_init(&s->claims);
        map_init(&s->topics, claim_compare_topic);
        map_init(&s->shares, share_compare_id);
        list_init(&s->seats);
        list_init(&s->ready);
        list_init(&s->spent);
        list_init(&s->retired);
        list_init(&s->paused);
        list_init(&s->skipped);
        s->tick_timer = (struct io_timer){ .on_timer = on_tick, .userdata = s };
        s->push_timer = (struct io_timer){ .on_timer = on_push, .userdata = s };
        s->watch = (struct roster_watch){ .on_event = on_sharer_event, .userdata = s };
        roster_watch_add(c, &s->watch);
        yield_init(s);

        *ret = s;
        return 0;
}

/* What the take before handed out may go now. */
static void sharer_release(struct sharer *s) {
        LIST_FOREACH(&s->spent, p, struct parcel, link)
                parcel_free(p);
        for (struct claim *c; (c = list_pop(&s->retired, struct claim, link));) {
                mem_free(c->topic);
                mem_free(c);
        }
        s->n_messages = s->n_taken = s->n_taken_acked = s->unpacked_bytes = 0;
        s->has_released = false;
}

struct sharer *sharer_free(struct sharer *s) {
        if (!s)
                return NULL;

        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_say_goodbye(t, /* c= */ NULL);
        LIST_FOREACH(&s->claims, c, struct claim, link)
                claim_free(c);
        sharer_release(s);
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_free(t);
        assert(s->buffered_bytes == 0); /* I4 */
        assert(s->n_pending_rows == 0); /* I3 */

        yield_cancel(s);
        io_timer_cancel(s->io, &s->tick_timer);
        io_timer_cancel(s->io, &s->push_timer);
        roster_watch_remove(&s->watch);
        codec_context_free(s->codec);
        mem_free(s->messages);
        mem_free(s->taken);
        mem_free(s->cancelled);
        mem_free(s->delivered);
        mem_free(s->group);
        mem_free(s->name);
        return mem_free(s);
}

/* ---- Topics ---- */

int sharer_subscribe(struct sharer *s, const char *topic, enum consumer_from from, int64_t value) {
        assert(s);
        assert(topic);

        if (!topic_name_is_valid(topic)) {
                sharer_say(s, "\"%.249s\" is not a valid topic name: " TOPIC_NAME_RULE, topic);
                return -EINVAL;
        }
        if ((from == CONSUMER_FROM_OFFSET || from == CONSUMER_FROM_LAST) && value < 0) {
                sharer_say(s, "the offset must not be negative");
                return -EINVAL;
        }
        if (from == CONSUMER_FROM_POSITION) {
                sharer_say(s, "only a standalone consumer can start from a committed offset");
                return -EINVAL;
        }
        if (claim_find(s, topic)) {
                sharer_say(s, "already subscribed to topic \"%s\"", topic);
                return -EEXIST;
        }
        sharer_plan_tick(s);
        return claim_new(s, topic, from, value);
}

static void sharer_fetch_held(struct sharer *s) {
        LIST_FOREACH(&s->seats, t, struct seat, link)
                if (t->is_held)
                        seat_fetch(t);
}

static void claim_end_await(struct claim *c) {
        struct sharer *s = c->sharer;

        s->n_awaited -= c->is_awaited;
        c->is_awaited = false;
        if (s->n_awaited == 0)
                sharer_fetch_held(s);
}

int sharer_subscription_result(struct sharer *s, const char *topic) {
        struct claim *c = claim_find(s, topic);
        int r;

        if (!c) {
                sharer_say(s, "topic \"%.249s\" is not subscribed to", topic);
                return -ENOENT;
        }
        if (c->state == CLAIM_WAITING)
                c->is_told = true;
        if (c->state != CLAIM_FAILED && !c->was_ready && !c->is_told)
                return -EINPROGRESS;

        claim_end_await(c);
        if (c->state == CLAIM_FAILED) {
                sharer_say(s, "%s", c->text);
                r = c->error;
                claim_free(c);
                return r;
        }
        return c->was_ready;
}

void sharer_subscription_tell(struct sharer *s, const char *topic) {
        struct claim *c = claim_find(s, topic);

        if (c)
                claim_end_await(c);
        if (c && !c->is_told) {
                c->is_told = true;
                s->n_failed += c->state == CLAIM_FAILED;
        }
}

int sharer_unsubscribe(struct sharer *s, const char *topic) {
        struct claim *c = claim_find(s, topic), *name;

        if (!c) {
                sharer_say(s, "topic \"%.249s\" is not subscribed to", topic);
                return -ENOENT;
        }

        /* The name alone stays: messages that were handed out have it. */
        name = new0(struct claim, 1);
        if (!name)
                return -ENOMEM;
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_say_goodbye(t, c);
        map_remove(&s->topics, &c->by_topic);
        list_remove(&c->link);
        name->topic = TAKE_PTR(c->topic);
        list_append(&s->retired, &name->link);
        claim_free(c);
        return 0;
}

bool sharer_next_pause(struct sharer *s, const char **ret_topic, const char **ret_why) {
        struct claim *c = list_pop(&s->paused, struct claim, in_paused);

        if (!c)
                return false;
        *ret_topic = c->topic;
        *ret_why = c->why_paused;
        return true;
}

bool sharer_next_skip(struct sharer *s, struct sharer_skip *ret) {
        for (struct share *sh; (sh = list_first(&s->skipped, struct share, in_skipped));) {
                for (size_t i = 0; i < ELEMENTSOF(sh->skips); i++)
                        if (sh->skips[i].n > 0) {
                                *ret = sh->skips[i];
                                sh->skips[i] = (struct sharer_skip){ 0 };
                                return true;
                        }
                list_remove(&sh->in_skipped);
        }
        return false;
}

/* ---- Messages ---- */

/* What is wrong, and was not told. Return: 0: nothing. */
static int sharer_tell_error(struct sharer *s) {
        int r = s->error;

        if (r < 0) {
                s->error = 0;
                sharer_say(s, "%s", s->error_text);
                return r;
        }
        if (s->n_failed > 0)
                LIST_FOREACH(&s->claims, c, struct claim, link)
                        if (c->state == CLAIM_FAILED && c->is_told) {
                                r = c->error;
                                sharer_say(s, "%s", c->text);
                                claim_free(c);
                                return r;
                        }
        return 0;
}

/* A batch that nobody can decode becomes a dead letter. An unknown codec is an error of this member, and
 * the batch is returned because another member may know the codec. */
static void parcel_fail(struct parcel *p, int error) {
        struct share *sh = p->share;

        sharer_plan_push(sh->claim->sharer);
        if (error != -EOPNOTSUPP) {
                parcel_reject(p);
                return;
        }
        sharer_fail(sh->claim->sharer,
                    error,
                    "%s/%" PRIu32 ": the batch with messages %" PRIu64 " to %" PRIu64
                    " uses an unsupported compression codec",
                    sh->claim->topic,
                    sh->number,
                    (uint64_t) p->view.base_offset,
                    (uint64_t) batch_last_offset(&p->view));
        for (; p->at < p->n; p->at++)
                if (p->runs[p->at].first <= p->runs[p->at].last)
                        (void) share_settle(sh,
                                            p->runs[p->at].first,
                                            p->runs[p->at].last,
                                            p->runs[p->at].delivery,
                                            SETTLE_NACK); /* else its lease ends */
}

/* Return: 0; -ENOMEM: with the next take. */
static int sharer_ack_taken(struct sharer *s) {
        for (; s->n_taken_acked < s->n_taken; s->n_taken_acked++) {
                int r = sharer_settle(s, &s->taken[s->n_taken_acked].run, SETTLE_ACK, 0);

                if (r < 0)
                        return r;
        }
        sharer_push(s);
        return 0;
}

int sharer_take(struct sharer *s, size_t n_max) {
        int r;

        if (s->config.auto_ack && s->n_taken > 0) {
                r = sharer_ack_taken(s);
                if (r < 0)
                        return r;
        }
        sharer_release(s);

        /* What is wrong with a topic is told first: others may always have messages, which keep. */
        while (s->n_failed == 0 && s->n_messages < n_max) {
                struct share *sh = list_first(&s->ready, struct share, in_ready);
                struct parcel *p;

                if (!sh || (s->n_messages > 0 && s->unpacked_bytes >= s->config.buffer_bytes))
                        break;
                p = list_first(&sh->parcels, struct parcel, link);
                r = parcel_take(p, n_max);
                if (r == -ENOMEM && s->n_messages == 0)
                        return r;
                if (r == -ENOMEM || r == 0)
                        break;
                if (r < 0)
                        parcel_fail(p, r);
                parcel_spend(p);
                s->has_released = true;
                if (!list_is_empty(&sh->in_ready)) { /* others have their turn */
                        list_remove(&sh->in_ready);
                        list_append(&s->ready, &sh->in_ready);
                }
        }

        yield_on_take(s);
        sharer_fetch_held(s);
        pace_on_take(s);
        if (s->n_messages > 0)
                return (int) MIN(s->n_messages, (size_t) INT32_MAX);
        if (s->n_failed > 0 && !list_is_empty(&s->ready))
                sharer_plan_push(s); /* who waits for the loop now is to come back at once */
        return sharer_tell_error(s);
}

bool sharer_is_ready(const struct sharer *s) {
        return !list_is_empty(&s->ready) || s->error < 0 || s->n_failed > 0;
}

bool sharer_has_released(const struct sharer *s) {
        return s->has_released;
}

const struct consumer_message *sharer_message(const struct sharer *s, size_t i) {
        return i < s->n_messages ? &s->messages[i] : NULL;
}

static const struct taken *taken_of(const struct sharer *s, size_t i) {
        size_t low = 0, high = s->n_taken;

        assert(i < s->n_messages);

        while (high - low > 1) {
                size_t middle = low + (high - low) / 2;

                if (s->taken[middle].at <= i)
                        low = middle;
                else
                        high = middle;
        }
        return s->taken + low;
}

uint32_t sharer_attempt(const struct sharer *s, size_t i, bool *ret_is_last) {
        *ret_is_last = taken_of(s, i)->is_last_attempt;
        return taken_of(s, i)->n_failures + 1;
}

bool sharer_awaits_start(const struct sharer *s, size_t i) {
        return taken_of(s, i)->awaits_start;
}

void sharer_token(const struct sharer *s, size_t i, struct sharer_run *ret) {
        *ret = taken_of(s, i)->run;
        ret->first_offset = ret->last_offset = (uint64_t) s->messages[i].record.offset;
}

/* ---- Settling ---- */

/* The share whose lease that is; NULL: it has been reset, or is not ours. */
static struct share *sharer_share_of(struct sharer *s, const struct sharer_run *run) {
        struct share *sh = share_find(s, run->partition_id);

        return sh && sh->group_id == run->group_id && sh->n_resets == run->n_resets ? sh : NULL;
}

int sharer_settle(struct sharer *s,
                  const struct sharer_run *run,
                  enum settle_kind kind,
                  uint32_t delay_ms) {
        uint64_t n = run->last_offset - run->first_offset + 1;
        struct share *sh = sharer_share_of(s, run);
        struct settle_row row;
        int r;

        if (run->last_offset < run->first_offset || run->last_offset > INT64_MAX ||
            run->delivery == 0 || kind <= 0 || (kind >= SETTLE_EXTEND && kind != SETTLE_SNOOZE)) {
                sharer_say(s, "invalid lease");
                return -EINVAL;
        }
        pace_on_settle(s, n, kind, run->delivery);
        if (!sh) {
                s->sums.n_stale += n;
                return 0;
        }

        row = (struct settle_row){
                .partition_id = le64_of(run->partition_id),
                .group_id = le64_of(run->group_id),
                .first_offset = le64_of(run->first_offset),
                .last_offset = le64_of(run->last_offset),
                .n_resets = le32_of(run->n_resets),
                .delivery = le32_of(run->delivery),
                .delay_ms = le32_of(delay_ms),
                .kind = (uint8_t) kind,
        };
        /* In this order: it may be said again after a failure. */
        r = holdings_settle(&sh->holdings, run->first_offset, run->last_offset, run->delivery);
        if (r >= 0)
                r = seat_add_row(sh->seat, &row);
        if (r < 0) {
                sharer_say(s, "out of memory");
                return r;
        }
        share_on_settled(sh, n);
        sharer_plan_push(s);
        return 0;
}

void sharer_push(struct sharer *s) {
        s->pace.is_holding = s->pace.is_urgent = false;
        io_timer_cancel(s->io, &s->push_timer);
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_push(t, /* is_all= */ false);
}

bool sharer_is_pushed(const struct sharer *s) {
        LIST_FOREACH((struct list *) &s->seats, t, struct seat, link) {
                const struct settling *last = list_last(&t->settlings, struct settling, link);

                if (t->is_joined && last && !session_request_is_pending(&last->request))
                        return false;
        }
        return true;
}

bool sharer_is_full(const struct sharer *s) {
        return s->n_pending_rows >= SHARER_PENDING_ROWS_MAX;
}

bool sharer_is_settled(const struct sharer *s) {
        return s->n_pending_rows == 0;
}

const struct sharer_sums *sharer_sums(const struct sharer *s) {
        return &s->sums;
}

int sharer_partitions(const struct sharer *s, struct sharer_partition **ret, size_t *ret_n) {
        struct sharer_partition *all = new (struct sharer_partition, s->shares.n_nodes + 1);
        size_t n = 0;

        if (!all)
                return -ENOMEM;
        MAP_FOREACH(&s->shares, node) {
                const struct share *sh = CONTAINER_OF(node, struct share, by_id);

                all[n++] = (struct sharer_partition){
                        .id = sh->id,
                        .shard = sh->seat->shard,
                        .topic = sh->claim->topic,
                        .number = sh->number,
                };
        }
        *ret = all;
        *ret_n = n;
        return 0;
}

bool sharer_is_subscribing(const struct sharer *s) {
        LIST_FOREACH((struct list *) &s->claims, c, struct claim, link)
                if (!c->was_ready && c->state != CLAIM_WAITING)
                        return true;
        return false;
}

uint64_t sharer_id(const struct sharer *s) {
        return s->id;
}

uint64_t sharer_n_kept(const struct sharer *s,
                       uint64_t partition_id,
                       uint64_t first,
                       uint64_t last,
                       uint32_t delivery) {
        struct map_node *node = map_find(&s->shares, &partition_id);
        const struct share *sh = node ? CONTAINER_OF(node, struct share, by_id) : NULL;
        uint64_t n = 0, from, to;
        uint32_t kept_delivery;

        while (sh && holdings_next_kept(&sh->holdings, first, &from, &to, &kept_delivery) &&
               from <= last) {
                n += kept_delivery >= delivery ? MIN(to, last) - from + 1 : 0;
                first = to + 1;
        }
        return n;
}

int sharer_place(const struct sharer *s,
                 uint64_t partition_id,
                 uint32_t *ret_number,
                 uint64_t *ret_shard) {
        struct map_node *n = map_find(&s->shares, &partition_id);

        if (!n)
                return -ENXIO;
        *ret_number = CONTAINER_OF(n, struct share, by_id)->number;
        *ret_shard = CONTAINER_OF(n, struct share, by_id)->seat->shard;
        return 0;
}

void sharer_on_settled(struct sharer *s, const struct sharer_run *run, int result) {
        uint64_t n = run->last_offset - run->first_offset + 1;
        struct share *sh = sharer_share_of(s, run);

        if (sh && (result >= 0 || result == -ESTALE))
                holdings_answer(&sh->holdings, run->first_offset, run->last_offset, run->delivery);
        if (result >= 0)
                s->sums.n_acked += n;
        else if (result == -ESTALE)
                s->sums.n_stale += n;
}

/* ---- Leaving ---- */

void sharer_stop(struct sharer *s) {
        const bool is_closed = s->is_yielding;

        if (s->is_stopped && !s->is_yielding)
                return;
        yield_cancel(s);
        s->is_stopped = true;
        LIST_FOREACH(&s->seats, t, struct seat, link) {
                LIST_FOREACH(&t->shares, sh, struct share, of_seat)
                        share_release_parcels(sh);
                t->window = 0;
                if (!is_closed)
                        seat_join(t);
                seat_push(t, /* is_all= */ false);
        }
}

void sharer_set_window(struct sharer *s, uint32_t window) {
        assert(window <= SHARER_WINDOW_LIMIT);

        s->config.window = window;
        if (s->is_yielding)
                return; /* it applies when the window opens again */
        s->is_stopped = false;
        LIST_FOREACH(&s->seats, t, struct seat, link)
                if (t->window != (window ?: SHARER_WINDOW_MIN)) {
                        t->window = window ?: SHARER_WINDOW_MIN;
                        seat_join(t);
                }
}

bool sharer_is_fair(struct sharer *s) {
        LIST_FOREACH(&s->seats, t, struct seat, link)
                LIST_FOREACH(&t->shares, sh, struct share, of_seat)
                        if (sh->is_fair)
                                return true;
        return false;
}

void sharer_leave(struct sharer *s) {
        if (s->config.keeps_leases)
                sharer_stop(s); /* what was not handed out is not kept */
        yield_cancel(s);
        s->is_leaving = true;
        LIST_FOREACH(&s->seats, t, struct seat, link)
                seat_leave(t);
}

bool sharer_has_left(const struct sharer *s) {
        LIST_FOREACH((struct list *) &s->seats, t, struct seat, link)
                if (!t->has_left)
                        return false;
        return true;
}

const char *sharer_error(const struct sharer *s) {
        return s->text;
}
