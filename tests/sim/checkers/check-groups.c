/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Checkers leases, stale, kept, again, due, ends, half and forgotten.
 *
 * I1: of each delivery of a message, the last one is in its fate, all others that were seen in past[].
 */

#include "tests/sim/checkers/check-groups.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/world/image.h"

/* What is known of a message. */
struct fate {
        uint32_t delivery; /* the highest; 0: none (I1) */
        unsigned life;     /* to whom */
        uint32_t done;     /* it was, when that was the last delivery; 0: nobody was told so */
        uint32_t again;    /* that came later; 0: none did */
        uint32_t ended;    /* by an acknowledgement of that delivery */
        unsigned n_letters, n_outputs;
        bool may_be_acked; /* somebody wanted it to be, with nothing beside */
        bool is_sent_with;
};

struct past {
        uint64_t offset;
        uint32_t delivery;
        unsigned life;
};

struct stretch {
        unsigned group, topic, partition;
        struct fate *fates; /* by offset */
        size_t n;
        struct past *past;
        size_t n_past, n_past_allocated;
        struct sim_group_sums sums; /* n_offsets is 0: there are none */
};

struct sim_groups {
        struct sim_verdict *verdict;
        const struct sim_messages *messages;
        struct stretch *stretches;
        size_t n;
        unsigned n_lives;
};

int sim_groups_new(struct sim_verdict *verdict,
                   const struct sim_messages *messages,
                   struct sim_groups **ret) {
        *ret = must(calloc(1, sizeof(**ret)));
        (*ret)->verdict = verdict;
        (*ret)->messages = messages;
        return 0;
}

struct sim_groups *sim_groups_free(struct sim_groups *g) {
        if (!g)
                return NULL;

        for (size_t i = 0; i < g->n; i++) {
                free(g->stretches[i].fates);
                free(g->stretches[i].past);
        }
        free(g->stretches);
        free(g);
        return NULL;
}

unsigned sim_groups_next_life(struct sim_groups *g) {
        return ++g->n_lives;
}

static struct stretch *
find(struct sim_groups *g, unsigned group, unsigned topic, unsigned partition) {
        for (size_t i = 0; i < g->n; i++)
                if (g->stretches[i].group == group && g->stretches[i].topic == topic &&
                    g->stretches[i].partition == partition)
                        return g->stretches + i;

        g->stretches = must(realloc(g->stretches, (g->n + 1) * sizeof(*g->stretches)));
        g->stretches[g->n] =
                (struct stretch){ .group = group, .topic = topic, .partition = partition };
        return g->stretches + g->n++;
}

static struct fate *fate_at(struct stretch *s, uint64_t offset) {
        if (offset >= s->n) {
                size_t n = MAX((size_t) offset + 1, 2 * s->n);

                s->fates = must(realloc(s->fates, n * sizeof(*s->fates)));
                memset(s->fates + s->n, 0, (n - s->n) * sizeof(*s->fates));
                s->n = n;
        }
        return s->fates + offset;
}

static struct fate *fate_of(struct sim_groups *g, const struct sim_delivered *d) {
        return fate_at(find(g, d->group, d->topic, d->partition), d->offset);
}

/* Says what is wrong with a message. */
static void violation(struct sim_groups *g,
                      const char *checker,
                      const struct sim_delivered *d,
                      const char *text,
                      uint64_t number) {
        sim_violation(g->verdict,
                      checker,
                      "message %" PRIu64 " of topic %u partition %u in group %u, delivery %" PRIu32
                      ": %s %" PRIu64,
                      d->offset,
                      d->topic,
                      d->partition,
                      d->group,
                      d->delivery,
                      text,
                      number);
}

/* ---- While it runs ---- */

static void keep_past(struct stretch *s, uint64_t offset, uint32_t delivery, unsigned life) {
        if (s->n_past == s->n_past_allocated) {
                s->n_past_allocated = MAX((size_t) 64, 2 * s->n_past_allocated);
                s->past = must(realloc(s->past, s->n_past_allocated * sizeof(*s->past)));
        }
        s->past[s->n_past++] =
                (struct past){ .offset = offset, .delivery = delivery, .life = life };
}

/* To whom a delivery went that is not the last one. Return: 0: nobody that was seen. */
static unsigned past_life(const struct stretch *s, const struct sim_delivered *d) {
        for (size_t i = s->n_past; i-- > 0;)
                if (s->past[i].offset == d->offset && s->past[i].delivery == d->delivery)
                        return s->past[i].life;
        return 0;
}

void sim_groups_on_delivered(struct sim_groups *g, const struct sim_delivered *d, unsigned life) {
        struct stretch *s = find(g, d->group, d->topic, d->partition);
        struct fate *f = fate_at(s, d->offset);
        const unsigned other = d->delivery == f->delivery  ? f->life
                               : d->delivery < f->delivery ? past_life(s, d)
                                                           : 0;

        if (d->delivery > 1)
                sim_count(g->verdict->trace, SIM_COUNT_REDELIVERIES);
        if (f->delivery > 0)
                sim_checked(g->verdict, "leases");
        if (other != 0 && other != life)
                violation(g, "leases", d, "was given to two members, one of them is", other);
        if (f->ended > 0 && d->delivery > f->ended)
                violation(g, "again", d, "it was acknowledged under delivery", f->ended);
        /* Or it had ended otherwise, and this is a copy that waited at the member: that is seen later. */
        if (f->done > 0 && d->delivery > f->done)
                f->again = d->delivery;

        if (d->delivery > f->delivery) {
                if (f->delivery > 0)
                        keep_past(s, d->offset, f->delivery, f->life); /* I1 */
                f->delivery = d->delivery;
                f->life = life;
        } else if (other == 0) /* an answer that was long on its way */
                keep_past(s, d->offset, d->delivery, life);
}

void sim_groups_on_time(struct sim_groups *g,
                        const struct sim_delivered *d,
                        uint64_t number,
                        int64_t latest_ms) {
        const struct sim_times times = sim_messages_times(g->messages, number);

        if (times.not_before_ms > 0)
                sim_count(g->verdict->trace, SIM_COUNT_DELAYED);
        if (times.not_before_ms > 0)
                sim_checked(g->verdict, "due");
        if (times.not_before_ms > latest_ms)
                violation(g,
                          "due",
                          d,
                          "it comes before its time, by ms",
                          (uint64_t) (times.not_before_ms - latest_ms));
}

void sim_groups_on_acknowledging(struct sim_groups *g, const struct sim_delivered *d) {
        fate_of(g, d)->may_be_acked = true;
}

void sim_groups_on_done(struct sim_groups *g, const struct sim_delivered *d) {
        struct fate *f = fate_of(g, d);

        if (f->done == 0)
                f->done = MAX(d->delivery, f->delivery);
}

void sim_groups_on_ended(struct sim_groups *g, const struct sim_delivered *d) {
        struct fate *f = fate_of(g, d);

        sim_checked(g->verdict, "stale");
        if (f->delivery > d->delivery)
                violation(g, "stale", d, "its acknowledgement counts after delivery", f->delivery);
        if (f->ended > 0)
                violation(g, "ends", d, "it was acknowledged before, under delivery", f->ended);
        f->ended = f->done = d->delivery;
}

void sim_groups_on_not_kept(struct sim_groups *g, const struct sim_delivered *d, usec_t said_usec) {
        violation(g,
                  "kept",
                  d,
                  "it was acknowledged in time, and that is too late; at us",
                  said_usec);
}

void sim_groups_on_sent_with(struct sim_groups *g, const struct sim_delivered *d) {
        fate_of(g, d)->is_sent_with = true;
        sim_groups_on_done(g, d);
        sim_count(g->verdict->trace, SIM_COUNT_SENT_WITH);
}

/* ---- In the end ---- */

void sim_groups_on_letter(struct sim_groups *g,
                          const struct sim_delivered *d,
                          const uint8_t *value,
                          size_t size) {
        uint64_t number, at;

        if (!sim_messages_number(g->messages, value, size, &number) ||
            !sim_messages_at(g->messages, d->topic, d->partition, d->offset, &at) || number != at)
                violation(g, "ends", d, "its dead letter is another message than", d->offset);
        fate_of(g, d)->n_letters++;
        sim_count(g->verdict->trace, SIM_COUNT_DEAD_LETTERS);
}

void sim_groups_on_output(struct sim_groups *g, const struct sim_delivered *d) {
        fate_of(g, d)->n_outputs++;
}

void sim_groups_on_sums(struct sim_groups *g, const struct sim_group_sums *sums) {
        find(g, sums->group, sums->topic, sums->partition)->sums = *sums;
}

static bool may_expire(const struct sim_groups *g, const struct sim_delivered *d) {
        uint64_t number;

        return sim_messages_at(g->messages, d->topic, d->partition, d->offset, &number) &&
               sim_messages_times(g->messages, number).expires_at_ms > 0;
}

/* Return: whether it must have expired. */
static bool judge_one(struct sim_groups *g, const struct sim_delivered *d, const struct fate *f) {
        const unsigned n_ends = f->n_letters + f->n_outputs + (f->ended > 0);

        sim_checked(g->verdict, "ends");
        if (f->ended > 0 || f->done > 0)
                sim_checked_if(g->verdict,
                               "again",
                               f->ended > 0 || (f->n_letters == 0 && !may_expire(g, d)));
        if (f->is_sent_with)
                sim_checked(g->verdict, "half");
        sim_checked_if(g->verdict, "forgotten", n_ends > 0 || f->may_be_acked || !may_expire(g, d));
        if (n_ends > 1)
                violation(g, "ends", d, "dead letters, and what it led to, and else", n_ends);
        if (f->is_sent_with && f->n_outputs == 0)
                violation(g, "half", d, "what was acknowledged with it is there so often:", 0);
        if (f->again > 0 && f->n_letters == 0 && !may_expire(g, d))
                violation(
                        g, "again", d, "it was acknowledged, and came again as delivery", f->again);
        if (n_ends > 0 || f->may_be_acked)
                return false;
        if (!may_expire(g, d))
                violation(g, "forgotten", d, "nobody did anything to be done with it; of", f->life);
        return true;
}

static void judge_stretch(struct sim_groups *g, struct stretch *s) {
        const struct sim_group_sums *sums = &s->sums;
        uint64_t n_letters = 0, n_expired = 0, n_may_expire = 0;

        for (uint64_t i = 0; i < sums->n_offsets; i++) {
                const struct fate *f = fate_at(s, i);
                const struct sim_delivered d = {
                        .group = s->group,
                        .topic = s->topic,
                        .partition = s->partition,
                        .offset = i,
                        .delivery = f->delivery,
                };

                n_letters += f->n_letters;
                n_expired += judge_one(g, &d, f);
                n_may_expire += may_expire(g, &d);
        }
        for (uint64_t i = 0; i < sums->n_expired; i++)
                sim_count(g->verdict->trace, SIM_COUNT_EXPIRED);
        if (sums->n_acked + sums->n_dead + sums->n_expired + sums->n_lost != sums->n_offsets ||
            sums->n_dead != n_letters || sums->n_expired < n_expired ||
            sums->n_expired > n_may_expire || sums->n_lost > 0)
                sim_violation(g->verdict,
                              "ends",
                              "group %u counts, of %" PRIu64
                              " messages of topic %u partition %u, %" PRIu64
                              " acknowledged, %" PRIu64 " dead, %" PRIu64 " expired, %" PRIu64
                              " lost; there are %" PRIu64 " dead letters, and %" PRIu64
                              " to %" PRIu64 " may have expired",
                              s->group,
                              sums->n_offsets,
                              s->topic,
                              s->partition,
                              sums->n_acked,
                              sums->n_dead,
                              sums->n_expired,
                              sums->n_lost,
                              n_letters,
                              n_expired,
                              n_may_expire);
}

void sim_groups_judge(struct sim_groups *g) {
        for (size_t i = 0; i < g->n; i++)
                judge_stretch(g, g->stretches + i);
}
