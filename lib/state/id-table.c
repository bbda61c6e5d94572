/* SPDX-License-Identifier: Apache-2.0 */
#include "state/id-table.h"

#include "base/alloc.h"

#define BITS_MIN 4u

static size_t n_buckets(const struct id_table *t) {
        return t->buckets ? (size_t) 1 << t->n_bits : 0;
}

/* Multiplying by 2^64 divided by the golden ratio spreads blocks of ids evenly. The ids of one block get
 * neighbouring buckets, so that a walk through consecutive ids stays in the processor's cache. */
static size_t bucket_of(const struct id_table *t, uint64_t id) {
        return (size_t) (((id >> BITS_MIN) * UINT64_C(0x9e3779b97f4a7c15) >> (64 - t->n_bits)) ^
                         (id & ((1u << BITS_MIN) - 1)));
}

static void chain_free(struct id_item *item) {
        while (item) {
                struct id_item *next = item->next;

                mem_free(item);
                item = next;
        }
}

void id_table_done(struct id_table *t) {
        for (size_t i = 0; i < n_buckets(t); i++)
                chain_free(t->buckets[i]);
        chain_free(t->spares);
        mem_free(t->buckets);
        *t = (struct id_table){};
}

void *id_table_find(const struct id_table *t, uint64_t id) {
        struct id_item *item = t->buckets ? t->buckets[bucket_of(t, id)] : NULL;

        while (item && item->id != id)
                item = item->next;
        return item;
}

static void link_item(struct id_table *t, struct id_item *item) {
        struct id_item **bucket = t->buckets + bucket_of(t, item->id);

        item->next = *bucket;
        *bucket = item;
}

static int grow_buckets(struct id_table *t) {
        const struct id_table old = *t;

        t->n_bits = MAX(old.n_bits + 1, BITS_MIN);
        t->buckets = new0(struct id_item *, (size_t) 1 << t->n_bits);
        if (!t->buckets) {
                *t = old;
                return -ENOMEM;
        }

        for (size_t i = 0; i < n_buckets(&old); i++)
                for (struct id_item *item = old.buckets[i], *next; item; item = next) {
                        next = item->next;
                        link_item(t, item);
                }
        mem_free(old.buckets);
        return 0;
}

void *id_table_add(struct id_table *t, uint64_t id, size_t size) {
        struct id_item *item = t->spares;

        if (t->n_items >= n_buckets(t) / 2 && grow_buckets(t) < 0)
                return NULL;
        if (item) {
                t->spares = item->next;
                t->n_spares--;
        } else
                item = mem_alloc(size);
        if (!item)
                return NULL;

        memset(item, 0, size);
        item->id = id;
        link_item(t, item);
        t->n_items++;
        return item;
}

void id_table_remove(struct id_table *t, struct id_item *item) {
        struct id_item **link = t->buckets + bucket_of(t, item->id);

        while (*link != item)
                link = &(*link)->next;
        *link = item->next;
        item->next = t->spares;
        t->spares = item;
        t->n_spares++;

        /* An idle table gives back what a backlog has made it allocate. */
        if (--t->n_items == 0 && t->n_spares > (size_t) 1 << BITS_MIN)
                id_table_done(t);
}

void *id_table_next(const struct id_table *t, const struct id_item *item) {
        if (item && item->next)
                return item->next;
        for (size_t i = item ? bucket_of(t, item->id) + 1 : 0; i < n_buckets(t); i++)
                if (t->buckets[i])
                        return t->buckets[i];
        return NULL;
}
