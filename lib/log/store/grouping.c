/* SPDX-License-Identifier: Apache-2.0 */
/* Sorts the topics by kind, size and lifetime, and joins neighbours in that order until few enough groups are left. */
#include "log/store/grouping.h"

#include <limits.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "base/radix.h"

#define SMALL_FRACTION 64u
#define LARGE_FRACTION 8u
/* Below this fraction of a segment, a topic is small even if the others are no larger. */
#define TINY_FRACTION 1024u
/* With more topics than this, fewer groups are wanted, which limits the number of files. */
#define MANY_TOPICS 1024u
#define GROUPS_OF_MANY_TOPICS 4u

/* The cost of joining two groups is the number of their members, plus these amounts if their
 * lifetimes, sizes or kinds differ. */
#define COST_LARGE_MEMBER                                                                          \
        8u /* instead of 1, so that small topics do not crowd large ones together */
#define COST_LIFETIME 2u
#define COST_SIZE 8u
#define COST_LARGE 1000u /* a join that costs this much violates I2 */
#define COST_KIND 2000u

enum size {
        SIZE_SMALL,
        SIZE_MEDIUM,
        SIZE_LARGE,
};

/* A topic that is not small, or some small topics of one kind (I1). */
struct member {
        enum grouping_kind kind;
        enum size size;
        uint64_t lifetime, topic;
        unsigned number; /* in the order in which they were found */
        unsigned group;
        uint64_t n_bytes;
};

struct members {
        struct member all[SMALL_FRACTION + _GROUPING_KIND_MAX];
        unsigned n;
        size_t n_topics;
        struct member *open[_GROUPING_KIND_MAX]; /* takes the next small topic; may be NULL */
};

void grouping_done(struct grouping *g) {
        mem_free(g->items);
        *g = (struct grouping){};
}

int grouping_add(struct grouping *g, uint64_t partition_id, uint64_t n_bytes) {
        if (!grow(g->items, g->n_allocated, g->n_items + 1))
                return -ENOMEM;

        g->items[g->n_items++] =
                (struct grouping_item){ .partition_id = partition_id, .n_bytes = n_bytes };
        return 0;
}

static uint64_t item_topic(const void *item) {
        return ((const struct grouping_item *) item)->topic;
}

static uint64_t item_partition(const void *item) {
        return ((const struct grouping_item *) item)->partition_id;
}

static enum size size_of(uint64_t n_bytes, uint64_t all_bytes, uint64_t segment_bytes) {
        if (n_bytes <= MAX(all_bytes / SMALL_FRACTION, segment_bytes / TINY_FRACTION))
                return SIZE_SMALL;
        return n_bytes >= MIN(all_bytes, segment_bytes) / LARGE_FRACTION ? SIZE_LARGE : SIZE_MEDIUM;
}

/* Returns the number of its member. */
static unsigned add_topic(struct members *m,
                          const struct grouping_item *item,
                          uint64_t n_bytes,
                          uint64_t all_bytes,
                          uint64_t segment_bytes) {
        const enum size size = size_of(n_bytes, all_bytes, segment_bytes);
        struct member *x = size == SIZE_SMALL ? m->open[item->kind] : nullptr;

        if (!x) {
                assert(m->n < ELEMENTSOF(m->all));
                x = m->all + m->n;
                *x = (struct member){ .kind = item->kind,
                                      .size = size,
                                      .lifetime = size == SIZE_SMALL ? 0 : item->lifetime,
                                      .topic = item->topic,
                                      .number = m->n++ };
        }
        x->n_bytes += n_bytes;
        if (size == SIZE_SMALL)
                m->open[item->kind] =
                        size_of(x->n_bytes, all_bytes, segment_bytes) == SIZE_SMALL ? x : nullptr;
        return x->number;
}

/* The items are sorted by topic. The group of each becomes the number of its member. */
static void
find_members(struct grouping *g, uint64_t all_bytes, uint64_t segment_bytes, struct members *m) {
        for (size_t i = 0, end = 0; i < g->n_items; m->n_topics++) {
                uint64_t n_bytes = 0;
                unsigned number;

                for (; end < g->n_items && g->items[end].topic == g->items[i].topic; end++)
                        n_bytes += g->items[end].n_bytes;
                number = add_topic(m, g->items + i, n_bytes, all_bytes, segment_bytes);
                for (; i < end; i++)
                        g->items[i].group = number;
        }
}

static int member_compare(const void *left, const void *right) {
        const struct member *a = left, *b = right;

        return CMP(a->kind, b->kind) ?: CMP(a->size, b->size) ?: CMP(a->lifetime, b->lifetime) ?: CMP(a->topic, b->topic);
}

/* The cost of joining the group that begins with member @at to the one before it. */
static unsigned join_cost(const struct members *m, unsigned at) {
        const struct member *a = m->all + at - 1, *b = m->all + at;
        unsigned cost = a->kind != b->kind      ? COST_KIND
                        : a->size == b->size    ? (a->lifetime != b->lifetime) * COST_LIFETIME
                        : b->size == SIZE_LARGE ? COST_LARGE
                                                : COST_SIZE;

        for (unsigned i = 0; i < m->n; i++)
                if (m->all[i].group == a->group || m->all[i].group == b->group)
                        cost += m->all[i].size == SIZE_LARGE ? COST_LARGE_MEMBER : 1;
        return cost;
}

/* Returns the number of groups. */
static unsigned join_members(struct members *m, struct grouping_limits limits) {
        unsigned n_groups = m->n;

        for (unsigned i = 0; i < m->n; i++)
                m->all[i].group = i;
        for (; n_groups > limits.n_wanted; n_groups--) {
                unsigned best = 0, best_cost = UINT_MAX;

                for (unsigned i = 1; i < m->n; i++)
                        if (m->all[i].group != m->all[i - 1].group && join_cost(m, i) < best_cost) {
                                best_cost = join_cost(m, i);
                                best = i;
                        }
                if (best_cost >= COST_LARGE && n_groups <= limits.n_max)
                        break;
                for (unsigned i = best; i < m->n; i++)
                        m->all[i].group--;
        }
        return MAX(n_groups, 1U);
}

int grouping_plan(struct grouping *g,
                  const struct grouping_hints *hints,
                  struct grouping_limits limits) {
        struct members m = {};
        unsigned groups[ELEMENTSOF(m.all)] = {};
        uint64_t n_bytes = 0;

        assert(limits.n_wanted >= 1 && limits.n_wanted <= limits.n_max &&
               limits.n_max <= PACK_SLOTS);

        g->n_groups = 1;
        if (g->n_items == 0)
                return 0;

        for (size_t i = 0; i < g->n_items; i++) {
                hints->describe(hints->userdata, g->items + i);
                n_bytes += g->items[i].n_bytes;
        }
        if (radix_sort(g->items, g->n_items, sizeof(*g->items), item_topic) < 0)
                return -ENOMEM;
        find_members(g, MAX(n_bytes, limits.all_bytes), hints->segment_bytes, &m);

        if (m.n_topics > MANY_TOPICS)
                limits.n_wanted = MIN(limits.n_wanted, GROUPS_OF_MANY_TOPICS);
        qsort(m.all, m.n, sizeof(*m.all), member_compare);
        g->n_groups = join_members(&m, limits);

        for (unsigned i = 0; i < m.n; i++)
                groups[m.all[i].number] = m.all[i].group;
        for (size_t i = 0; i < g->n_items; i++)
                g->items[i].group = groups[g->items[i].group];
        return radix_sort(g->items, g->n_items, sizeof(*g->items), item_partition);
}

static int item_compare(const void *key, const void *item) {
        return CMP(*(const uint64_t *) key, item_partition(item));
}

unsigned grouping_find(const struct grouping *g, uint64_t partition_id) {
        const struct grouping_item *item = g->n_groups > 1 ? bsearch(&partition_id,
                                                                     g->items,
                                                                     g->n_items,
                                                                     sizeof(*g->items),
                                                                     item_compare)
                                                           : NULL;

        return item ? item->group : 0;
}
