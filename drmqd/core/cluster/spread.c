/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/spread.h"

#include <stdlib.h>

#include "base/alloc.h"

/* I2, in bytes per second. */
#define SPLIT_LOAD_MIN (UINT64_C(1) << 20)
/* Smaller differences between nodes are not worth a note. */
#define NOTE_BYTES_MIN (UINT64_C(16) << 20)

/* A node's figures once the moves are done. The first two include the constants of struct balance_scale. */
enum figure { SIZE, WEIGHT, BYTES, LOAD, FIGURES };

struct survey {
        const struct balance_input *in;
        struct balance_scale scale;
        struct balance_shard *shards;
        uint64_t (*of)[FIGURES];
        uint64_t mean[FIGURES];
        size_t n_available;
};

struct ranked {
        size_t index;
        uint64_t amount, other;
};

static uint64_t
figure_of(const struct balance_scale *k, const struct balance_shard *s, enum figure f) {
        const uint64_t all[] = { balance_size(k, s), balance_weight(k, s), s->live_bytes, s->load };

        return all[f];
}

static uint64_t
unit_figure(const struct balance_scale *k, const struct spread_unit *u, enum figure f) {
        const struct balance_shard s = { .n_partitions = u->n_partitions,
                                         .live_bytes = u->live_bytes,
                                         .load = u->load };

        return figure_of(k, &s, f);
}

static bool is_of_leader(enum figure f) {
        return f == WEIGHT || f == LOAD;
}

static int ranked_compare(const void *a, const void *b) {
        const struct ranked *x = a, *y = b;

        return CMP(y->amount, x->amount) ?: CMP(y->other, x->other) ?: CMP(x->index, y->index);
}

/* Deals the units out, the largest first, to the side that is furthest from its share. Equal units thus alternate,
 * which spreads each topic over both sides. */
int64_t spread_divide(const struct balance_input *in,
                      const struct spread_source *source,
                      const struct spread_step *step,
                      bool *ret_leaves) {
        _cleanup_(mem_freep) struct ranked *all = new (struct ranked, source->n_units + 1);
        const struct balance_scale scale = balance_scale(in);
        const bool is_size = step->reason == BALANCE_SIZE;
        uint64_t total = 0, left = 0, stayed = 0;

        if (!all)
                return -ENOMEM;
        for (size_t i = 0; i < source->n_units; i++) {
                all[i] = (struct ranked){
                        i,
                        unit_figure(&scale, source->units + i, is_size ? SIZE : WEIGHT),
                        unit_figure(&scale, source->units + i, is_size ? WEIGHT : SIZE)
                };
                total += all[i].amount;
        }
        qsort(all, source->n_units, sizeof(*all), ranked_compare);

        for (const struct ranked *r = all; r < all + source->n_units; r++) {
                const bool leaves =
                        r > all &&
                        (unsigned __int128) (2 * left + r->amount) *
                                        (total - MIN(total, step->amount)) <=
                                (unsigned __int128) (2 * stayed + r->amount) * step->amount;

                *(leaves ? &left : &stayed) += r->amount;
                if (ret_leaves)
                        ret_leaves[r->index] = leaves;
        }
        return (int64_t) left;
}

static void add_up(struct survey *v) {
        for (const struct balance_shard *s = v->shards; s < v->shards + v->in->n_shards; s++)
                for (unsigned k = 0; k < s->n_nodes; k++)
                        for (enum figure f = 0; f < FIGURES; f++)
                                if (k == 0 || !is_of_leader(f))
                                        v->of[s->nodes[k]][f] += figure_of(&v->scale, s, f);
        for (size_t i = 0; i < v->in->n_nodes; i++) {
                if (!balance_is_available(v->in->nodes + i))
                        continue;
                v->n_available++;
                for (enum figure f = 0; f < FIGURES; f++)
                        v->mean[f] += v->of[i][f];
        }
        for (enum figure f = 0; f < FIGURES; f++)
                v->mean[f] /= v->n_available ?: 1;
}

static bool could_take(const struct survey *v,
                       const struct balance_shard *s,
                       enum figure f,
                       uint32_t from,
                       uint32_t to) {
        const struct balance_node *n = v->in->nodes + to;

        if (balance_is_wanted(s, to))
                return is_of_leader(f) && balance_can_lead(n);
        return balance_is_available(n) &&
               (n->disk_bytes == 0 || n->free_bytes > balance_headroom(n)) &&
               balance_rack_change(v->in->nodes, s, from, to) <= 0;
}

/* I1. The largest difference between a node of the shard and one that could take a part of it, if the whole shard is
 * too much to even that out. Otherwise 0. */
static uint64_t find_gap(const struct survey *v, const struct balance_shard *s, enum figure f) {
        const uint64_t mean = v->mean[f], fifth = mean / 5;
        const bool is_oversized = is_of_leader(f) && figure_of(&v->scale, s, f) > mean + fifth;
        uint64_t gap = 0;

        for (unsigned k = 0; k < (is_of_leader(f) ? MIN(s->n_nodes, 1u) : s->n_nodes); k++)
                for (uint32_t i = 0; i < v->in->n_nodes; i++) {
                        const uint64_t from = v->of[s->nodes[k]][f], to = v->of[i][f];

                        if (from > to + MAX(gap, fifth) &&
                            (from > mean + fifth || to < mean - fifth) &&
                            (is_oversized ? balance_can_lead(v->in->nodes + i)
                                          : could_take(v, s, f, s->nodes[k], i)))
                                gap = from - to;
                }
        return 2 * figure_of(&v->scale, s, f) > gap ? gap : 0;
}

/* A shard that is worth several nodes is halved along a multiple of the mean, and one that is just too heavy for
 * one node loses its excess. */
static uint64_t
amount_to_take(const struct survey *v, const struct balance_shard *s, enum figure f, uint64_t gap) {
        const uint64_t all = figure_of(&v->scale, s, f), mean = v->mean[f] ?: 1;
        const uint64_t n = (all + mean / 2) / mean;

        if (f == WEIGHT && all > mean + mean / 5)
                return n > 1 ? all / n * (n / 2) : all - mean;
        return MIN(gap, all) / 2;
}

/* Return: whether a split of the shard would help, whether or not its class has room; -ENOMEM. */
static int try_split(const struct survey *v,
                     const struct spread_source *source,
                     size_t shard,
                     enum figure f,
                     struct spread_step *ret) {
        const struct balance_shard *s = v->shards + shard;
        const uint64_t gap = source->n_units > 1 ? find_gap(v, s, f) : 0;
        int64_t amount;

        if (gap == 0 ||
            (f == WEIGHT &&
             (s->is_pinned || (s->n_nodes >= v->n_available && /* I2 */
                               (source->is_idle || find_gap(v, s, LOAD) < SPLIT_LOAD_MIN)))))
                return 0;
        *ret = (struct spread_step){ shard,
                                     f == SIZE ? BALANCE_SIZE : BALANCE_LOAD,
                                     amount_to_take(v, s, f, gap) };
        amount = spread_divide(v->in, source, ret, /* ret_leaves= */ NULL);
        if (amount < 0)
                return (int) amount;
        /* I3. A part that is as large as the gap would only turn it around. */
        return (uint64_t) amount >= v->mean[f] / 10 &&
               (uint64_t) amount + (uint64_t) amount / 10 < gap;
}

static struct spread_note explain(const struct survey *v,
                                  const struct spread_source *source,
                                  const struct balance_shard *s,
                                  bool would_split) {
        for (enum figure f = BYTES; f <= LOAD; f++) {
                const uint64_t gap = find_gap(v, s, f);
                const struct spread_unit *top = source->units;

                if (source->n_units == 0 || gap < (f == BYTES ? NOTE_BYTES_MIN : SPLIT_LOAD_MIN) ||
                    (f == LOAD && source->is_idle))
                        continue;
                for (const struct spread_unit *u = top; u < source->units + source->n_units; u++)
                        if (unit_figure(&v->scale, u, f) > unit_figure(&v->scale, top, f))
                                top = u;
                if (would_split)
                        return (struct spread_note){ SPREAD_NO_ROOM, top };
                if (2 * unit_figure(&v->scale, top, f) > gap)
                        return (struct spread_note){ f == BYTES ? SPREAD_TOO_LARGE
                                                                : SPREAD_TOO_BUSY,
                                                     top };
        }
        return (struct spread_note){};
}

int spread_plan(const struct balance_input *in,
                const struct spread_source *sources,
                const struct balance_move *moves,
                size_t n_moves,
                struct spread_step *ret,
                struct spread_note *ret_notes) {
        _cleanup_(mem_freep) struct balance_shard *shards =
                new (struct balance_shard, in->n_shards + 1);
        _cleanup_(mem_freep) void *figures = new0(uint64_t, (in->n_nodes + 1) * FIGURES);
        struct survey v = { .in = in, .scale = balance_scale(in), .shards = shards, .of = figures };
        uint64_t best = 0;

        if (!shards || !figures)
                return -ENOMEM;
        for (size_t i = 0; i < in->n_shards; i++) {
                shards[i] = in->shards[i];
                ret_notes[i] = (struct spread_note){};
        }
        /* A plan that was cut short does not show what whole shards can achieve. */
        if (n_moves >= BALANCE_MOVES_MAX || balance_is_suspended(in->nodes, in->n_nodes))
                return 0;
        for (size_t i = 0; i < n_moves; i++)
                balance_apply(shards + moves[i].shard, moves + i);
        add_up(&v);

        for (size_t i = 0; i < in->n_shards; i++) {
                bool would_split = false;

                if (!balance_is_free(in->nodes, shards + i))
                        continue;
                for (enum figure f = SIZE; f <= WEIGHT; f++) {
                        /* The shard that is the largest part of a node's share goes first. */
                        const uint64_t rank =
                                1 +
                                (uint64_t) ((unsigned __int128) figure_of(&v.scale, shards + i, f) *
                                            1000 / (v.mean[f] ?: 1));
                        struct spread_step step;
                        const int r = try_split(&v, sources + i, i, f, &step);

                        if (r < 0)
                                return r;
                        would_split = would_split || r > 0;
                        if (r > 0 && sources[i].has_room && rank > best) {
                                best = rank;
                                *ret = step;
                        }
                }
                ret_notes[i] = explain(&v, sources + i, shards + i, would_split);
        }
        return best > 0;
}
