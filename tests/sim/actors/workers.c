/* SPDX-License-Identifier: Apache-2.0 */

#include "tests/sim/actors/workers.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/sim/world/image.h"

/* One message in so many fails whoever has it. */
#define POISON_ONE_IN 250u
#define WITH_USEC (5 * USEC_PER_SEC)
/* Looks at what there is, between two pauses. */
#define PAUSE_ONE_IN 1000u
#define AHEAD_USEC_MAX (200 * USEC_PER_MSEC)
/* Who only takes and has found nothing looks so many times less often. */
#define IDLE_FACTOR 10u
#define PAUSED_USEC_MAX (500 * USEC_PER_MSEC)
#define REST_USEC (5 * USEC_PER_SEC)
/* What nothing is in the way of arrives within this. */
#define ARRIVAL_USEC (60 * USEC_PER_MSEC)
/* And what became of connections before is known after this. */
#define CALM_USEC (100 * USEC_PER_MSEC)
/* Of what is given back. */
#define DELAY_USEC_MAX (500 * USEC_PER_MSEC)

struct sim_ack {
        struct sim_delivered delivered;
};

void sim_worker_group_name(char dest[static 32], unsigned group) {
        (void) snprintf(dest, 32, "workers-%u", group);
}

void sim_output_name(char dest[static 80], const char *group, unsigned topic) {
        char name[32];

        sim_topic_name(name, topic);
        (void) snprintf(dest, 80, "out.%s.%s", group, name);
}

/* ---- By the sharer ---- */

static void keep_ack(struct sim_worker *w, const struct sim_delivered *d) {
        if (w->n_acks == w->n_acks_allocated) {
                w->n_acks_allocated = MAX((size_t) 64, 2 * w->n_acks_allocated);
                w->acks = must(realloc(w->acks, w->n_acks_allocated * sizeof(*w->acks)));
        }
        w->acks[w->n_acks++].delivered = *d;
}

/* All is answered: where as many count as acknowledged as were, and nothing was too late, all of them are
 * done. What was said to a node that has ended since may count as neither. */
static void settle_acks(struct sim_worker *w) {
        const struct sharer_sums *sums = sharer_sums(w->sharer);

        if (!sharer_is_settled(w->sharer))
                return;
        for (size_t i = 0; i < w->n_acks && sums->n_stale == w->n_stale &&
                           sums->n_acked - w->n_acked == w->n_acks;
             i++)
                sim_groups_on_done(w->groups, &w->acks[i].delivered);
        w->all->n_requests += w->n_acks > 0;
        w->n_acks = 0;
        w->n_stale = sums->n_stale;
        w->n_acked = sums->n_acked;
}

static void acknowledge(struct sim_worker *w, const struct sim_held *h) {
        sim_groups_on_acknowledging(w->groups, &h->delivered);
        if (sharer_settle(w->sharer, &h->run, SETTLE_ACK, 0) < 0)
                abort();
        keep_ack(w, &h->delivered);
}

static void
give_back(struct sim_worker *w, const struct sim_held *h, enum settle_kind kind, usec_t delay_max) {
        if (sharer_settle(w->sharer,
                          &h->run,
                          kind,
                          (uint32_t) random_below(&w->random, delay_max / USEC_PER_MSEC + 1)) < 0)
                abort();
}

/* Another request has said what became of it. */
static void tell_sharer(struct sim_worker *w, const struct sim_held *h, int result) {
        if (h->is_lost)
                return;
        sharer_on_settled(w->sharer, &h->run, result);
        w->n_acked += result >= 0;
        w->n_stale += result == -ESTALE;
}

/* ---- By a request of its own ---- */

static uint64_t n_elections(const struct sim_worker *w) {
        return sim_world_trace(w->all->world)->counts[SIM_COUNT_ELECTIONS];
}

/* It came in time, by the connection that the member has still, and to who leads still: however long the
 * broker stood still, it is read before anything ends. */
static void check_kept(struct sim_worker *w, const struct sim_held *h, bool is_kept) {
        const bool is_in_time = h->has_time && w->has_arrived &&
                                n_elections(w) == w->call_elections &&
                                w->call.session == w->call_session &&
                                session_n_connections(w->call_session) == w->call_connection;

        if (is_in_time || !is_kept)
                sim_checked_if(w->all->verdict, "kept", is_in_time);
        if (is_in_time && !is_kept)
                sim_groups_on_not_kept(w->groups, &h->delivered, w->call_usec);
}

static void on_row(struct sim_worker *w, const struct sim_held *h, uint32_t code) {
        if (code == DRMQ_ERROR_NONE)
                sim_groups_on_ended(w->groups, &h->delivered);
        else if (code == DRMQ_ERROR_DUPLICATE)
                sim_groups_on_done(w->groups, &h->delivered);
        else
                sim_count(sim_world_trace(w->all->world), SIM_COUNT_TOO_LATE);
        check_kept(w, h, code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_DUPLICATE);
        tell_sharer(w, h, code == DRMQ_ERROR_NONE || code == DRMQ_ERROR_DUPLICATE ? 0 : -ESTALE);
}

static void on_answered(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        const struct settle_result *results = (const void *) c->table.data;
        struct sim_worker *w = userdata;

        (void) answer;
        sim_trace(sim_world_trace(w->all->world),
                  "%s: %zu rows are answered: %d, %s",
                  w->name,
                  w->n_said,
                  r,
                  text ?: "");
        if (r >= 0 && c->table.size != w->n_said * sizeof(*results))
                abort();
        for (size_t i = 0; i < w->n_said; i++)
                if (r >= 0)
                        on_row(w, w->said + i, le32_get(results[i].error));
                else if (!w->said[i].is_lost)
                        give_back(w, w->said + i, SETTLE_RELEASE, 0);
        w->all->n_requests += r >= 0;
        w->n_said = 0;
}

/* To go with the next one. Return: whether there is room, and it is of the same shard. */
static bool say(struct sim_worker *w, const struct sim_held *h) {
        uint32_t number;
        uint64_t shard;

        if (call_is_pending(&w->call) || w->n_said == SIM_WORKER_ROWS_MAX ||
            sharer_place(w->sharer, h->run.partition_id, &number, &shard) < 0 ||
            (w->n_said > 0 && shard != w->call_shard))
                return false;

        w->call_shard = shard;
        w->rows[w->n_said] = (struct settle_row){
                .partition_id = le64_of(h->run.partition_id),
                .group_id = le64_of(h->run.group_id),
                .first_offset = le64_of(h->run.first_offset),
                .last_offset = le64_of(h->run.last_offset),
                .n_resets = le32_of(h->run.n_resets),
                .delivery = le32_of(h->run.delivery),
                .kind = SETTLE_ACK,
        };
        w->said[w->n_said++] = *h;
        w->said[w->n_said - 1].has_time = false;
        sim_groups_on_acknowledging(w->groups, &h->delivered);
        return true;
}

/* Was there time left for each? Where a connection broke, or may have, that its member is gone is perhaps
 * on its way into the log. */
static void note_call(struct sim_worker *w) {
        const usec_t now = sim_actor_now(&w->actor);
        const struct session *s = w->call.session;

        if (!s || s != w->call_session || session_n_connections(s) != w->call_connection) {
                w->call_session = s;
                w->call_connection = s ? session_n_connections(s) : 0;
                w->connected_usec = now;
        }
        w->call_usec = now;
        w->call_elections = n_elections(w);
        w->has_arrived = false;
        for (size_t i = 0; i < w->n_said; i++)
                w->said[i].has_time =
                        now >= MAX(w->calm_usec, w->connected_usec) + CALM_USEC &&
                        w->lease_end(w->userdata, &w->said[i].run) > now + 2 * ARRIVAL_USEC;
}

static void look_at_network(struct sim_worker *w) {
        const usec_t now = sim_actor_now(&w->actor);
        const uint64_t n = w->n_troubles(w->userdata);

        if (n == UINT64_MAX || n != w->n_troubled)
                w->calm_usec = now;
        w->n_troubled = n;
        if (w->calm_usec < w->call_usec && now >= w->call_usec + ARRIVAL_USEC)
                w->has_arrived = true;
}

static void send_said(struct sim_worker *w) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;

        if (w->n_said == 0 || call_is_pending(&w->call))
                return;
        call_init(&w->call, on_answered, w);
        if (call_start_with(&w->call,
                            w->actor.roster,
                            w->call_shard,
                            FRAME_GROUP_SETTLE,
                            &m,
                            (struct slice){ .data = (uint8_t *) w->rows,
                                            .size = w->n_said * sizeof(w->rows[0]) },
                            USEC_INFINITY) < 0)
                abort();

        note_call(w);
}

/* Nobody extends the lease from now on; it is acknowledged all the same, some time. */
static void hang(struct sim_worker *w, const struct sim_held *h) {
        const usec_t lease_usec = w->config.lease_ms * USEC_PER_MSEC;
        struct sim_held *late = w->hangs + w->n_hangs++;

        *late = *h;
        tell_sharer(w, h, -ESTALE);
        late->is_lost = true;
        late->wake_usec = sim_actor_now(&w->actor) +
                          random_between(&w->random, lease_usec / 4, 3 * lease_usec);
}

static void wake_up(struct sim_worker *w) {
        const usec_t now = sim_actor_now(&w->actor);

        for (size_t i = 0; i < w->n_hangs;)
                if (w->hangs[i].wake_usec <= now && say(w, w->hangs + i))
                        w->hangs[i] = w->hangs[--w->n_hangs];
                else
                        i++;
}

/* ---- With what it led to ---- */

static void on_delivery(const struct producer_delivery *d, void *userdata) {
        struct sim_worker *w = userdata;

        w->with_result = d->error;
        w->with_state = SIM_WITH_ANSWERED;
}

static void begin_with(struct sim_worker *w, const struct sim_held *h) {
        struct producer_config config = PRODUCER_CONFIG_DEFAULT;

        config.is_atomic = true;
        config.timeout_usec = WITH_USEC;
        config.on_delivery = on_delivery;
        config.userdata = w;
        if (!w->producer && producer_new(w->actor.roster, &config, &w->producer) < 0)
                abort();
        w->with = *h;
        w->with_state = SIM_WITH_APPENDING;
}

/* Return: as producer_append(). */
static int append_with(struct sim_worker *w) {
        const struct sim_delivered *d = &w->with.delivered;
        char name[80], value[64];
        uint32_t number;
        uint64_t shard;
        int r;

        sim_output_name(name, w->group_name, d->topic);
        r = snprintf(value, sizeof(value), "%u %" PRIu64, d->partition, d->offset);
        r = producer_append(w->producer,
                            &(struct producer_message){
                                    .topic = name,
                                    .partition = d->partition,
                                    .value = value,
                                    .value_size = (size_t) r,
                            });
        if (r >= 0)
                r = sharer_place(w->sharer, w->with.run.partition_id, &number, &shard);
        if (r >= 0)
                r = producer_settle_with(w->producer,
                                         &(struct settle_row){
                                                 .partition_id = le64_of(w->with.run.partition_id),
                                                 .group_id = le64_of(w->with.run.group_id),
                                                 .first_offset = le64_of(d->offset),
                                                 .last_offset = le64_of(d->offset),
                                                 .n_resets = le32_of(w->with.run.n_resets),
                                                 .delivery = le32_of(d->delivery),
                                                 .kind = SETTLE_ACK,
                                         },
                                         shard);
        return r;
}

static void go_on_with(struct sim_worker *w) {
        int r = w->with_result;

        if (w->with_state == SIM_WITH_APPENDING) {
                r = append_with(w);
                if (r == -EAGAIN)
                        return;
                if (r >= 0) {
                        w->with_state = SIM_WITH_SENT;
                        producer_flush(w->producer);
                        return;
                }
        } else if (w->with_state != SIM_WITH_ANSWERED)
                return;

        sim_trace(sim_world_trace(w->all->world),
                  "%s: acknowledging %" PRIu64 " with what it led to ends: %d, %s",
                  w->name,
                  w->with.delivered.offset,
                  r,
                  r < 0 ? producer_error(w->producer) : "");
        if (r >= 0)
                sim_groups_on_sent_with(w->groups, &w->with.delivered);
        if (r >= 0 || r == -ESTALE)
                tell_sharer(w, &w->with, r);
        else
                give_back(w, &w->with, SETTLE_RELEASE, 0); /* it may be done */
        if (r < 0)
                w->producer = producer_free(w->producer); /* with what is left in it */
        w->with_state = SIM_WITH_NOTHING;
}

/* ---- Pauses ---- */

static void on_changed(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_worker *w = userdata;
        const bool is_paused = !w->goes_on;

        (void) c;
        (void) answer;
        sim_trace(sim_world_trace(w->all->world),
                  "%s: partition %" PRIu64 " %s: %d, %s",
                  w->name,
                  w->paused_id,
                  is_paused ? "pauses" : "goes on",
                  r,
                  text ?: "");
        if (r >= 0 && is_paused)
                sim_count(sim_world_trace(w->all->world), SIM_COUNT_PAUSES);
        else if (r >= 0 && w->has_gone_on)
                w->paused_id = 0;
        else if (r >= 0) {
                /* The request to pause may have been made twice, and come late. */
                w->has_gone_on = true;
                w->paused_until_usec = sim_actor_now(&w->actor) + REST_USEC;
        }
}

static void change(struct sim_worker *w, Drmq__Proto__GroupChange what) {
        Drmq__Proto__GroupChangeRequest m = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT;
        Drmq__Proto__GroupChangePartition *partitions[] = { &p };

        p.partition_id = w->paused_id;
        m.change = what;
        m.group = w->group_name;
        m.partition = partitions;
        m.n_partition = 1;
        m.call = random_u64(&w->random) | 1;
        call_init(&w->change, on_changed, w);
        if (call_start(&w->change,
                       w->actor.roster,
                       w->paused_shard,
                       FRAME_GROUP_CHANGE,
                       &m,
                       USEC_INFINITY) < 0)
                abort();
}

static void pause_or_go_on(struct sim_worker *w) {
        const usec_t now = sim_actor_now(&w->actor);
        uint32_t number;

        if (call_is_pending(&w->change))
                return;
        if (w->paused_id > 0 && w->paused_until_usec <= now) {
                w->goes_on = true;
                change(w, DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME);
        } else if (w->paused_id == 0 && !w->is_honest && w->last_id > 0 &&
                   random_chance(&w->random, 1, PAUSE_ONE_IN) &&
                   sharer_place(w->sharer, w->last_id, &number, &w->paused_shard) >= 0) {
                /* That pause would extend to partitions joined later, and only this one is resumed. */
                if (number == 0 && sharer_is_subscribing(w->sharer))
                        return;
                w->paused_id = w->last_id;
                w->paused_until_usec = now + random_between(&w->random, 1, PAUSED_USEC_MAX);
                w->goes_on = w->has_gone_on = false;
                change(w, DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE);
        }
}

/* ---- Work ---- */

static void misbehave(struct sim_worker *w, const struct sim_held *h) {
        const uint64_t what = random_below(&w->random, 20);

        if (what < 2)
                return; /* it is forgotten, until the member dies */
        if (what < 4 && w->n_hangs < SIM_WORKER_HANGS_MAX)
                hang(w, h);
        else if (what == 4)
                give_back(w, h, SETTLE_REJECT, 0);
        else
                give_back(w, h, what < 12 ? SETTLE_RELEASE : SETTLE_NACK, DELAY_USEC_MAX);
}

/* Another leader sends again what nobody has settled, under the same token: what becomes of it now is
 * all that is said of it. */
static void forget_hang(struct sim_worker *w, const struct sim_delivered *d) {
        for (size_t i = 0; i < w->n_hangs; i++) {
                const struct sim_delivered *late = &w->hangs[i].delivered;

                if (late->topic == d->topic && late->partition == d->partition &&
                    late->offset == d->offset && late->delivery == d->delivery) {
                        w->hangs[i] = w->hangs[--w->n_hangs];
                        return;
                }
        }
}

static void work(struct sim_worker *w, size_t i) {
        const struct consumer_message *m = sharer_message(w->sharer, i);
        struct sim_held h = {};
        uint64_t number = 0;

        sharer_token(w->sharer, i, &h.run);
        h.delivered = (struct sim_delivered){
                .group = w->group,
                .topic = sim_topic_number(m->topic),
                .partition = m->partition,
                .offset = h.run.first_offset,
                .delivery = h.run.delivery,
        };
        w->last_id = h.run.partition_id;
        forget_hang(w, &h.delivered);
        sim_groups_on_delivered(w->groups, &h.delivered, w->life);
        sim_messages_on_read(w->all->messages,
                             h.delivered.topic,
                             h.delivered.partition,
                             h.delivered.offset,
                             m->record.value,
                             m->record.value_size);
        if (sim_messages_number(w->all->messages, m->record.value, m->record.value_size, &number))
                sim_groups_on_time(w->groups, &h.delivered, number, w->all->latest_append_ms + 1);

        if (w->is_honest) {
                acknowledge(w, &h);
                (void) sharer_push_paced(w->sharer);
        } else if (number % POISON_ONE_IN == 0)
                give_back(w, &h, SETTLE_NACK, 0);
        else if (random_chance(&w->random, 1, 10))
                misbehave(w, &h);
        else if (w->with_state == SIM_WITH_NOTHING && random_chance(&w->random, 1, 10))
                begin_with(w, &h);
        else if (random_chance(&w->random, 1, 2) || !say(w, &h))
                acknowledge(w, &h);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_worker *w = userdata;
        usec_t pause_max_usec = w->pause_max_usec;
        int n;

        (void) t;
        look_at_network(w);
        wake_up(w);
        n = sharer_take(w->sharer, random_between(&w->random, 1, w->take_max));
        for (int i = 0; i < n; i++)
                work(w, (size_t) i);
        w->has_failed = w->has_failed || n < 0;
        if (n < 0)
                sim_trace(sim_world_trace(w->all->world),
                          "%s: error %d, %s",
                          w->name,
                          n,
                          sharer_error(w->sharer));
        go_on_with(w);
        send_said(w);
        pause_or_go_on(w);
        sharer_push(w->sharer);
        settle_acks(w);
        if (w->is_honest)
                pause_max_usec *= n > 0 ? 1 : IDLE_FACTOR;
        else if (sim_clients_are_ahead(w->all))
                pause_max_usec = AHEAD_USEC_MAX;
        sim_actor_pause(&w->actor, &w->random, pause_max_usec);
}

void sim_worker_start(struct sim_worker *w) {
        assert(!w->actor.process);

        w->life = sim_groups_next_life(w->groups);
        w->n_acks = 0;
        w->n_stale = w->n_acked = 0;
        w->has_failed = false;
        sim_worker_group_name(w->group_name, w->group);
        w->config.group = w->group_name;
        w->config.wait_for_topic = true;
        sim_actor_start(&w->actor, w->all, w->name, /* server= */ 0, on_timer, w);
        if (sharer_new(w->actor.roster, &w->config, &w->sharer) < 0)
                abort();
        roster_connect(w->actor.roster);
        for (unsigned i = 0; i < w->all->n_topics; i++) {
                char name[32];

                sim_topic_name(name, i);
                if (sharer_subscribe(w->sharer, name, CONSUMER_FROM_BEGINNING, 0) < 0)
                        abort();
                sharer_subscription_tell(w->sharer, name);
        }
        w->call_session = NULL;
        w->calm_usec = sim_actor_now(&w->actor);
        w->paused_until_usec = w->calm_usec + REST_USEC;
        w->has_gone_on = true; /* what was asked for before has been done by then, or never is */
        sim_actor_wake_in(&w->actor, 1);
}

void sim_worker_kill(struct sim_worker *w) {
        if (!w->actor.process)
                return;

        sim_actor_kill(&w->actor);
        call_cancel(&w->call);
        call_cancel(&w->change);
        w->producer = producer_free(w->producer);
        w->sharer = sharer_free(w->sharer);
        sim_actor_done(&w->actor);
        free(w->acks);
        w->acks = NULL;
        w->n_acks = w->n_acks_allocated = 0;
        w->n_said = w->n_hangs = 0;
        w->with_state = SIM_WITH_NOTHING;
}
