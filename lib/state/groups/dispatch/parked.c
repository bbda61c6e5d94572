/* SPDX-License-Identifier: Apache-2.0 */
#include "state/groups/dispatch/parked.h"

#include "base/alloc.h"

static struct parked_set *set_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct parked_set, by_key) : NULL;
}

static int set_compare(const void *key, const struct map_node *n) {
        const struct parked_key *a = key, *b = &set_of(n)->key;

        return a->hash != b->hash ? CMP(a->hash, b->hash) : CMP(a->level, b->level);
}

/* Accounts for a change to a set that had @n_before chunks, and frees the set if it is empty. */
static void set_on_changed(struct parked *p, struct parked_set *set, uint64_t n_before) {
        const uint64_t n = set->offsets.chunks.n_nodes;

        p->n_chunks[set->key.level] += n - n_before;
        *p->shard_total += n - n_before;
        if (n > 0)
                return;
        map_remove(&p->sets, &set->by_key);
        mem_free(set);
}

/* @n wraps around to subtract. */
static void count(struct parked *p, struct parked_key key, uint64_t n) {
        p->n_messages += n;
        p->n_keyless += key.hash == 0 ? n : 0;
}

static int set_remove(struct parked *p, struct parked_set *set, uint64_t first, uint64_t last) {
        const uint64_t n_before = set->offsets.chunks.n_nodes;
        const int r = offsets_remove(&set->offsets, first, last);

        set_on_changed(p, set, n_before);
        return r;
}

void parked_init(struct parked *p, uint64_t *shard_total) {
        *p = (struct parked){};
        p->shard_total = shard_total;
        map_init(&p->sets, set_compare);
        offsets_init(&p->all);
}

void parked_done(struct parked *p) {
        MAP_FOREACH(&p->sets, n) {
                const uint64_t n_before = set_of(n)->offsets.chunks.n_nodes;

                offsets_done(&set_of(n)->offsets);
                set_on_changed(p, set_of(n), n_before);
        }
        offsets_done(&p->all);
}

struct parked_set *parked_find(const struct parked *p, struct parked_key key) {
        return set_of(map_find(&p->sets, &key));
}

struct parked_set *parked_find_offset(struct parked *p, uint64_t offset) {
        if (offsets_has(&p->all, offset))
                MAP_FOREACH(&p->sets, n)
                        if (offsets_has(&set_of(n)->offsets, offset))
                                return set_of(n);
        return NULL;
}

int parked_add(struct parked *p, struct parked_key key, uint64_t first, uint64_t last) {
        struct parked_set *set = parked_find(p, key);
        uint64_t n_before;
        int r;

        if (!set) {
                set = new0(struct parked_set, 1);
                if (!set)
                        return -ENOMEM;
                set->key = key;
                offsets_init(&set->offsets);
                (void) map_insert(&p->sets, &key, &set->by_key, NULL); /* it was not found */
        }
        n_before = set->offsets.chunks.n_nodes;
        r = offsets_add(&set->offsets, first, last);
        set_on_changed(p, set, n_before);
        count(p, key, last - first + 1);
        return r < 0 ? r : offsets_add(&p->all, first, last);
}

int parked_take(struct parked *p, struct parked_set *set, uint64_t offset) {
        count(p, set->key, -UINT64_C(1));
        return set_remove(p, set, offset, offset) ?: offsets_remove(&p->all, offset, offset);
}

int parked_remove(struct parked *p, uint64_t first, uint64_t last) {
        uint64_t n_left = offsets_count(&p->all, first, last);

        if (n_left == 0)
                return 0;
        MAP_FOREACH(&p->sets, i) {
                const uint64_t n = offsets_count(&set_of(i)->offsets, first, last);

                count(p, set_of(i)->key, -n);
                if (n > 0 && set_remove(p, set_of(i), first, last) < 0)
                        return -ENOMEM;
                n_left -= n;
                if (n_left == 0)
                        break;
        }
        return offsets_remove(&p->all, first, last);
}
