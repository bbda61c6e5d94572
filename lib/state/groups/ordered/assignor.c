/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/ordered/assignor.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"

struct load {
        size_t n;
        size_t last;   /* of a ring of the member's partitions; valid if n > 0 */
        bool is_stuck; /* none of its partitions could move when it was last examined */
};

struct assignor {
        struct assignor_partition *partitions;
        size_t *next; /* for each partition, the next one in its ring */
        struct load *loads;
        size_t n_members;
};

static int index_compare(const void *a, const void *b) {
        return CMP(*(const uint32_t *) a, *(const uint32_t *) b);
}

static bool is_subscriber(const struct assignor_topic *t, uint32_t member) {
        return t->n_subscribers > 0 &&
               bsearch(&member, t->subscribers, t->n_subscribers, sizeof(member), index_compare);
}

static uint32_t lightest_subscriber(const struct assignor *a, const struct assignor_topic *t) {
        uint32_t best = t->subscribers[0];

        for (size_t i = 1; i < t->n_subscribers; i++)
                if (a->loads[t->subscribers[i]].n < a->loads[best].n)
                        best = t->subscribers[i];
        return best;
}

static void give(struct assignor *a, size_t partition, uint32_t member) {
        struct load *l = a->loads + member;

        a->partitions[partition].member = member;
        if (l->n++ == 0)
                a->next[partition] = partition;
        else {
                a->next[partition] = a->next[l->last];
                a->next[l->last] = partition;
        }
        l->last = partition;
}

/* Moves one partition away from a member, if that makes the assignment more even. */
static bool shed_one(struct assignor *a, struct load *l) {
        const struct assignor_topic *tried = NULL;

        for (size_t i = 0; i < l->n; i++, l->last = a->next[l->last]) {
                const size_t partition = a->next[l->last];
                uint32_t to;

                if (a->partitions[partition].topic == tried)
                        continue;
                tried = a->partitions[partition].topic;
                to = lightest_subscriber(a, tried);
                if (a->loads[to].n + 2 > l->n)
                        continue;

                a->next[l->last] = a->next[partition];
                l->n--;
                /* Skip the next partition, so that the moves are spread over the topics. */
                l->last = a->next[l->last];
                give(a, partition, to);
                return true;
        }
        return false;
}

static struct load *heaviest_member(const struct assignor *a) {
        struct load *best = NULL;

        for (struct load *l = a->loads; l < a->loads + a->n_members; l++)
                if (!l->is_stuck && (!best || l->n > best->n))
                        best = l;
        return best;
}

/* Each move lowers the sum of the squared counts, so this ends. */
static void even_out(struct assignor *a) {
        bool has_moved;

        do {
                struct load *l;

                has_moved = false;
                for (size_t i = 0; i < a->n_members; i++)
                        a->loads[i].is_stuck = false;
                while ((l = heaviest_member(a))) {
                        l->is_stuck = !shed_one(a, l);
                        has_moved = has_moved || !l->is_stuck;
                }
        } while (has_moved);
}

int assignor_run(struct assignor_partition *partitions, size_t n_partitions, size_t n_members) {
        _cleanup_(mem_freep) size_t *next = new0(size_t, n_partitions + 1);
        _cleanup_(mem_freep) struct load *loads = new0(struct load, n_members + 1);
        struct assignor a = { partitions, next, loads, n_members };

        if (!next || !loads)
                return -ENOMEM;

        for (size_t i = 0; i < n_partitions; i++)
                if (is_subscriber(partitions[i].topic, partitions[i].member))
                        give(&a, i, partitions[i].member);
                else
                        partitions[i].member = ASSIGNOR_NOBODY;
        for (size_t i = 0; i < n_partitions; i++)
                if (partitions[i].member == ASSIGNOR_NOBODY &&
                    partitions[i].topic->n_subscribers > 0)
                        give(&a, i, lightest_subscriber(&a, partitions[i].topic));
        even_out(&a);
        return 0;
}

void assignor_run_range(struct assignor_partition *partitions, size_t n_partitions) {
        for (size_t first = 0, n = 0; first < n_partitions; first += n) {
                const struct assignor_topic *t = partitions[first].topic;
                struct assignor_partition *p = partitions + first;

                for (n = 0; first + n < n_partitions && p[n].topic == t; n++)
                        p[n].member = ASSIGNOR_NOBODY;
                for (size_t i = 0; i < t->n_subscribers; i++)
                        for (size_t k = n / t->n_subscribers + (i < n % t->n_subscribers); k > 0;
                             k--)
                                (p++)->member = t->subscribers[i];
        }
}
