/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/ordered-coordinator.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/groups/ordered-targets.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

/* The minimum time between two scans of all deadlines, and before a failed round is repeated. */
#define SCAN_USEC (100 * USEC_PER_MSEC)
/* A round takes no further group or member once its entry is this large. */
#define ROUND_BYTES (UINT32_C(1) << 20)

struct ordered_coordinator {
        struct broker *broker;
        ordered_prefers_range_t prefers_range;
        uint64_t term; /* in which this node leads shard 0; 0 if it does not */
        uint64_t next_partition_id, n_partitions; /* when topics were last examined */
        struct io_timer timer;
        usec_t timer_usec;
        usec_t scan_usec;  /* no deadline is earlier */
        usec_t retry_usec; /* no round starts earlier */
        uint64_t round;    /* the latest one that was started */
        bool is_in_flight; /* I1 */
        struct waiter waiter;
        struct list waits;
        struct vacated_groups vacated;
        struct ordered_counters counters;
};

#define FOREACH_GROUP(c, n) MAP_FOREACH(&groups_of(c)->by_name, n)

static struct ordered_groups *groups_of(const struct ordered_coordinator *c) {
        return &broker_metadata(c->broker)->state->ordered;
}

static void outdate(struct ordered_coordinator *c, struct ordered_group *g) {
        if (list_is_empty(&g->outdated) && !ordered_is_classic(g))
                list_append(&groups_of(c)->outdated, &g->outdated);
}

static void fail_waits(struct ordered_coordinator *c, enum drmq_error error) {
        struct ordered_wait *w;

        while ((w = list_pop(&c->waits, struct ordered_wait, link)))
                w->on_done(w, error);
}

/* Ends the waits whose group has been through a round since they began. No round is in flight. */
static void end_waits(struct ordered_coordinator *c) {
        LIST_FOREACH(&c->waits, w, struct ordered_wait, link) {
                const struct ordered_group *g = ordered_group(groups_of(c), w->group);

                if (g && g->round < w->round && !list_is_empty(&g->outdated))
                        continue;
                list_remove(&w->link);
                w->on_done(w, DRMQ_ERROR_NONE);
        }
}

static void begin_term(struct ordered_coordinator *c) {
        c->scan_usec = c->retry_usec = 0;
        FOREACH_GROUP(c, n) {
                struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                outdate(c, g);
                MAP_FOREACH(&g->members, i) {
                        struct ordered_member *m = CONTAINER_OF(i, struct ordered_member, by_name);

                        m->expel_usec = m->release_generation = 0; /* I3 */
                        m->revoke_usec = 0;
                        m->is_expelled = false;
                }
                MAP_FOREACH(&g->partitions, i)
                        CONTAINER_OF(i, struct ordered_partition, by_id)->is_unused = false;
        }
}

/* Catches up with leadership and topics. Returns whether this node coordinates. */
static bool refresh(struct ordered_coordinator *c) {
        const struct broker *b = c->broker;
        const struct shard *s = b->stage == BROKER_SERVING ? broker_metadata(b) : NULL;
        const uint64_t term = s && shard_is_writable(s) ? raft_term(s->raft) : 0;

        if (term != c->term) {
                c->term = term;
                vacated_clear(&c->vacated);
                fail_waits(c, s ? DRMQ_ERROR_NOT_LEADER : DRMQ_ERROR_STOPPING);
                if (term != 0)
                        begin_term(c);
        }
        if (term == 0)
                return false;

        if (c->next_partition_id != s->state->next_partition_id ||
            c->n_partitions != s->state->topic_partitions.n_nodes) {
                c->next_partition_id = s->state->next_partition_id;
                c->n_partitions = s->state->topic_partitions.n_nodes;
                FOREACH_GROUP(c, n) {
                        struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                        if (g->topics_hash != ordered_topics_hash(s->state, g))
                                outdate(c, g);
                }
        }
        return true;
}

static usec_t session_end(const struct ordered_coordinator *c, const struct ordered_member *m) {
        return usec_add(io_now(c->broker->io), m->session_ms * USEC_PER_MSEC);
}

static usec_t member_deadline(const struct ordered_member *m) {
        return m->release_generation > 0 ? MIN(m->expel_usec, m->release_usec) : m->expel_usec;
}

void ordered_renew(struct ordered_coordinator *c,
                   const struct ordered_group *g,
                   struct ordered_member *m,
                   bool is_holding) {
        const usec_t end = session_end(c, m);

        (void) refresh(c);
        if (is_holding)
                m->release_generation = 0;
        else if (m->n_revoked > 0 && m->release_generation == 0) {
                /* I2: no response from now on lists these, and the last one ends at expel_usec. */
                m->release_generation = g->generation;
                m->release_usec = BUG(RELEASE_EARLY) ? 0 : m->expel_usec ?: end;
        }
        m->expel_usec = MAX(m->expel_usec, end);
        c->scan_usec = MIN(c->scan_usec, member_deadline(m));
}

static void scan_member(struct ordered_coordinator *c,
                        const struct ordered_group *g,
                        struct ordered_member *m,
                        struct byte_writer *w) {
        const usec_t now = io_now(c->broker->io);

        if (m->expel_usec == 0)
                m->expel_usec = session_end(c, m);
        c->scan_usec = MIN(c->scan_usec, MAX(member_deadline(m), now + SCAN_USEC));
        if (member_deadline(m) > now || w->size >= ROUND_BYTES)
                return;
        if (m->expel_usec > now) {
                ordered_write_op(w, ORDERED_OP_RELEASE, g->name, m->name, m->release_generation);
                return;
        }
        c->counters.n_expelled += !m->is_expelled;
        m->is_expelled = true;
        vacated_add(&c->vacated, g->name, now);
        ordered_write_op(w, ORDERED_OP_LEAVE, g->name, m->name, g->generation);
}

static void scan(struct ordered_coordinator *c, struct byte_writer *w) {
        c->scan_usec = USEC_INFINITY;
        FOREACH_GROUP(c, n) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (ordered_is_classic(g))
                        continue;
                MAP_FOREACH(&g->members, i)
                        scan_member(c, g, CONTAINER_OF(i, struct ordered_member, by_name), w);
        }
}

static void round_on_done(struct waiter *w, int error) {
        struct ordered_coordinator *c = CONTAINER_OF(w, struct ordered_coordinator, waiter);

        c->is_in_flight = false;
        if (!refresh(c))
                return;
        if (error >= 0) {
                end_waits(c);
                return;
        }
        c->retry_usec = io_now(c->broker->io) + SCAN_USEC;
        FOREACH_GROUP(c, n)
        outdate(c, CONTAINER_OF(n, struct ordered_group, by_name));
        fail_waits(c, broker_outcome(broker_metadata(c->broker), error));
}

static void round_begin(struct ordered_coordinator *c) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = broker_metadata(c->broker);
        struct ordered_group *g;
        int r = 0;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        c->round++;
        if (c->scan_usec <= io_now(c->broker->io))
                scan(c, &w);
        while (r >= 0 && w.size < ROUND_BYTES &&
               (g = list_pop(&groups_of(c)->outdated, struct ordered_group, outdated))) {
                const size_t size = w.size;

                g->round = c->round;
                g->topics_hash = ordered_topics_hash(s->state, g);
                r = ordered_write_targets(s->state, g, c->prefers_range(g), &w);
                c->counters.n_rebalances += w.size > size;
        }
        if (r >= 0)
                r = byte_writer_result(&w);
        if (r >= 0 && w.size == 0) {
                end_waits(c);
                return;
        }
        if (r >= 0) {
                p = proposal_new(ENTRY_ADMIN, 0);
                r = p ? proposal_take_body(p, &w) : -ENOMEM;
        }
        if (r < 0) {
                round_on_done(&c->waiter, r);
                return;
        }
        c->is_in_flight = true;
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &c->waiter, round_on_done);
}

/* When the next round has to start; USEC_INFINITY if none is needed or one is in flight. */
static usec_t next_round_usec(const struct ordered_coordinator *c) {
        if (c->term == 0 || c->is_in_flight)
                return USEC_INFINITY;
        if (!list_is_empty(&groups_of(c)->outdated) || !list_is_empty(&c->waits))
                return c->retry_usec;
        return groups_of(c)->by_name.n_nodes > 0 ? MAX(c->scan_usec, c->retry_usec) : USEC_INFINITY;
}

void ordered_settle(struct ordered_coordinator *c) {
        struct io *io = c->broker->io;
        usec_t due;

        if (refresh(c) && next_round_usec(c) != USEC_INFINITY && next_round_usec(c) <= io_now(io))
                round_begin(c);

        due = next_round_usec(c);
        if (due == c->timer_usec)
                return;
        if (due == USEC_INFINITY)
                io_timer_cancel(io, &c->timer);
        else if (io_timer_set(io, &c->timer, due) < 0)
                return; /* the next event tries again */
        c->timer_usec = due;
}

void ordered_await(struct ordered_coordinator *c,
                   const char *group,
                   struct ordered_wait *w,
                   void (*on_done)(struct ordered_wait *w, enum drmq_error error)) {
        const struct ordered_group *g;
        bool is_outdated;

        if (!refresh(c)) {
                on_done(w, DRMQ_ERROR_NOT_LEADER);
                return;
        }
        g = ordered_group(groups_of(c), group);
        is_outdated = g && !list_is_empty(&g->outdated);
        if (!is_outdated && !(g && c->is_in_flight && g->round == c->round)) {
                on_done(w, DRMQ_ERROR_NONE);
                return;
        }
        *w = (struct ordered_wait){
                .group = group,
                .round = c->round + is_outdated,
                .on_done = on_done,
        };
        list_init(&w->link);
        list_append(&c->waits, &w->link);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct ordered_coordinator *c = userdata;

        (void) t;
        c->timer_usec = USEC_INFINITY;
        broker_settle(c->broker);
}

int ordered_coordinator_new(struct broker *b,
                            ordered_prefers_range_t prefers_range,
                            struct ordered_coordinator **ret) {
        struct ordered_coordinator *c = new0(struct ordered_coordinator, 1);

        if (!c)
                return -ENOMEM;
        c->broker = b;
        c->prefers_range = prefers_range;
        c->timer = (struct io_timer){ .on_timer = on_timer, .userdata = c };
        c->timer_usec = USEC_INFINITY;
        vacated_init(&c->vacated);
        list_init(&c->waits);
        *ret = c;
        return 0;
}

struct ordered_coordinator *ordered_coordinator_free(struct ordered_coordinator *c) {
        if (!c)
                return NULL;
        io_timer_cancel(c->broker->io, &c->timer);
        fail_waits(c, DRMQ_ERROR_STOPPING);
        vacated_clear(&c->vacated);
        return mem_free(c);
}

struct ordered_counters *ordered_counters(struct ordered_coordinator *c) {
        return &c->counters;
}

struct vacated_groups *ordered_vacated(struct ordered_coordinator *c) {
        return &c->vacated;
}
