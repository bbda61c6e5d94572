/* SPDX-License-Identifier: Apache-2.0 */
/* Divides the catalog when its shard is split, and stores which objects are shared (I7 of state/topics/cold.h). */
#include "state/topics/cold.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/state.h"

static void share(struct cold_name *name, const struct seed *seed) {
        if (name->shard == 0)
                name->shard = seed->parent;
}

/* Returns whether the child has a part of the object. */
static bool divide_object(struct cold_object *o, const struct seed *seed, bool is_child) {
        bool is_shared = false;

        for (const struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++)
                is_shared |= !e->is_abandoned && seed_find(seed, e->partition_id);
        if (!is_shared || (BUG(SPLIT_DELETES_COLD) && !is_child))
                return is_shared;

        share(&o->name, seed);
        for (struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++)
                e->has_moved |= !e->is_abandoned && !!seed_find(seed, e->partition_id) != is_child;
        return true;
}

/* Whether a purge in the child may have to erase the garbage. */
static bool concerns_child(const struct cold_garbage *g, const struct seed *seed) {
        return seed->n_held > 0 && g->first_partition <= seed->held[seed->n_held - 1].id &&
               g->last_partition >= seed->held[0].id;
}

void cold_on_split(struct state *s, const struct seed *seed, bool is_child) {
        struct cold *c = &s->cold;

        MAP_FOREACH(&s->partitions, n) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                if (!!seed_find(seed, p->id) != is_child)
                        p->cold.is_leaving = true;
        }
        MAP_FOREACH(&c->objects, n) {
                struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                if (!divide_object(o, seed, is_child) && is_child)
                        cold_remove(s, o);
        }
        c->n_changes++;
        if (!is_child)
                return;

        c->claim = (struct cold_claim){};
        MAP_FOREACH(&c->garbage, n) {
                struct cold_garbage *g = CONTAINER_OF(n, struct cold_garbage, by_id);

                if (concerns_child(g, seed))
                        share(&g->name, seed);
                else
                        cold_remove_garbage(c, g);
        }
}

/* ---- The checkpoint section ---- */

bool cold_shared_is_used(const struct state *s) {
        MAP_FOREACH(&s->cold.objects, n)
                if (CONTAINER_OF(n, struct cold_object, by_id)->name.shard != 0)
                        return true;
        MAP_FOREACH(&s->cold.garbage, n)
                if (CONTAINER_OF(n, struct cold_garbage, by_id)->name.shard != 0)
                        return true;
        return false;
}

void cold_shared_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->cold.objects, n) {
                const struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                byte_writer_uleb(w, o->name.shard);
                for (uint32_t i = 0; o->name.shard != 0 && i < o->info.n_extents; i++)
                        byte_writer_u8(w, o->extents[i].has_moved);
        }
        MAP_FOREACH(&s->cold.garbage, n)
                byte_writer_uleb(w, CONTAINER_OF(n, struct cold_garbage, by_id)->name.shard);
}

static uint64_t read_up_to(struct byte_reader *b, uint64_t max) {
        const uint64_t x = byte_reader_uleb(b);

        b->failed |= x > max;
        return x;
}

int cold_shared_decode(struct state *s, struct byte_reader *b) {
        MAP_FOREACH(&s->cold.objects, n) {
                struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                o->name.shard = read_up_to(b, SHARD_NUMBER_MAX);
                for (uint32_t i = 0; o->name.shard != 0 && i < o->info.n_extents; i++)
                        o->extents[i].has_moved = read_up_to(b, o->extents[i].is_abandoned);
        }
        MAP_FOREACH(&s->cold.garbage, n)
                CONTAINER_OF(n, struct cold_garbage, by_id)->name.shard =
                        read_up_to(b, SHARD_NUMBER_MAX);
        return byte_reader_result(b);
}
