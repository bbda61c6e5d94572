/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/checkers/check-slots.h"

#include <inttypes.h>
#include <stdlib.h>

#include "state/observer.h"
#include "state/state.h"
#include "tests/sim/world/image.h"

/* A rate is per second and is added per millisecond. */
#define TOKEN INT64_C(1000)

struct followed {
        uint64_t id;                 /* of the partition; 0: unused */
        uint64_t index;              /* of the last entry; a split continues the indexes */
        const struct state *applier; /* the state that is in the middle of that entry; or NULL */
        uint64_t first_offset;
        uint32_t deliveries[SIM_SLOTS_OFFSETS]; /* 0: not leased */
        bool is_received[SIM_SLOTS_OFFSETS];
};

/* A lease takes a token, and returns it if no worker has received it. */
struct payment {
        int64_t time_ms, credit;
};

struct sim_slots {
        struct state_observer observer;
        struct sim_verdict *verdict;
        const char *group;
        uint32_t concurrency, rate;
        uint64_t n_leased;
        struct followed partitions[SIM_SLOTS_PARTITIONS];
        struct payment *payments;
        size_t n_payments;
};

static struct followed *find(struct sim_slots *c, uint64_t id) {
        for (struct followed *f = c->partitions; f < c->partitions + SIM_SLOTS_PARTITIONS; f++)
                if (f->id == id || f->id == 0) {
                        f->id = id;
                        return f;
                }
        abort();
}

static void pay(struct sim_slots *c, int64_t time_ms, int64_t credit) {
        c->payments = must(realloc(c->payments, (c->n_payments + 1) * sizeof(*c->payments)));
        c->payments[c->n_payments++] = (struct payment){ time_ms, credit };
}

/* Returns whether the group has a new lease. */
static bool follow(struct sim_slots *c, struct followed *f, struct group *g, int64_t time_ms) {
        bool has_new = false;

        assert(g->partition->next_offset <= SIM_SLOTS_OFFSETS);
        for (uint64_t at = f->first_offset; at < g->partition->next_offset; at++) {
                const bool is_done = at < g->first_offset || offsets_has(&g->done, at);
                const struct lease *l = is_done ? NULL : group_lease(g, at);
                const uint32_t delivery = l ? l->delivery : 0;

                if (delivery == f->deliveries[at])
                        continue;
                if (f->deliveries[at] > 0 && !f->is_received[at])
                        pay(c, time_ms, TOKEN);
                if (delivery > 0)
                        pay(c, time_ms, -TOKEN);
                c->n_leased = c->n_leased + (delivery > 0) - (f->deliveries[at] > 0);
                has_new |= delivery > 0;
                f->deliveries[at] = delivery;
                f->is_received[at] = false;
        }
        f->first_offset = g->first_offset;
        return has_new;
}

static void on_operation(struct state_observer *o, struct state *s, const struct entry *e) {
        struct sim_slots *c = CONTAINER_OF(o, struct sim_slots, observer);
        bool has_new = false;

        for (struct group *g = group_next_named(&s->groups, c->group, 0); g;
             g = group_next_named(&s->groups, c->group, g->id + 1)) {
                struct followed *f = find(c, g->partition->id);

                if (e->index > f->index) {
                        f->index = e->index;
                        f->applier = s;
                }
                if (e->index == f->index && s == f->applier)
                        has_new |= follow(c, f, g, e->append_time_ms);
        }
        if (!has_new)
                return;
        sim_checked(c->verdict, "slots");
        if (c->n_leased > c->concurrency)
                sim_violation(c->verdict,
                              "slots",
                              "the shards have %" PRIu64 " leases, but the concurrency is %" PRIu32,
                              c->n_leased,
                              c->concurrency);
}

static void on_applied(struct state_observer *o, struct state *s, const struct entry *e) {
        struct sim_slots *c = CONTAINER_OF(o, struct sim_slots, observer);

        on_operation(o, s, e);
        for (struct followed *f = c->partitions; f < c->partitions + SIM_SLOTS_PARTITIONS; f++)
                f->applier = NULL;
}

void sim_slots_on_received(struct sim_slots *c, const struct sharer_run *token) {
        struct followed *f = find(c, token->partition_id);

        f->is_received[token->first_offset] |=
                f->deliveries[token->first_offset] == token->delivery;
}

uint64_t sim_slots_n_finished(const struct sim_slots *c) {
        uint64_t n = 0;

        for (size_t i = 0; i < SIM_SLOTS_PARTITIONS; i++)
                n += c->partitions[i].first_offset;
        return n;
}

static int payment_compare(const void *a, const void *b) {
        return CMP(((const struct payment *) a)->time_ms, ((const struct payment *) b)->time_ms);
}

void sim_slots_judge(struct sim_slots *c) {
        const int64_t capacity = TOKEN + (int64_t) GROUP_BURST_MS * c->rate;
        const struct payment *p = c->payments, *end = p + c->n_payments;
        int64_t credit = capacity;

        qsort(c->payments, c->n_payments, sizeof(*p), payment_compare);
        for (int64_t time_ms = p->time_ms; p < end;) {
                credit = MIN(credit + (p->time_ms - time_ms) * c->rate, capacity);
                /* The order within a millisecond is not known, so it is judged as a whole. */
                for (time_ms = p->time_ms; p < end && p->time_ms == time_ms; p++)
                        credit += p->credit;
                sim_checked(c->verdict, "tokens");
                if (credit < 0)
                        sim_violation(c->verdict,
                                      "tokens",
                                      "at %" PRIi64 " ms, the shards have leased more than %" PRIu32
                                      "/s",
                                      time_ms,
                                      c->rate);
        }
}

struct sim_slots *
sim_slots_new(struct sim_verdict *verdict, const char *group, uint32_t concurrency, uint32_t rate) {
        struct sim_slots *c = must(calloc(1, sizeof(*c)));

        c->observer =
                (struct state_observer){ .on_applied = on_applied, .on_operation = on_operation };
        c->verdict = verdict;
        c->group = group;
        c->concurrency = concurrency;
        c->rate = rate;
#ifdef DRMQ_PLANTED_BUGS
        state_observer = &c->observer;
#endif
        return c;
}

struct sim_slots *sim_slots_free(struct sim_slots *c) {
#ifdef DRMQ_PLANTED_BUGS
        state_observer = NULL;
#endif
        free(c->payments);
        free(c);
        return NULL;
}
