/* SPDX-License-Identifier: Apache-2.0 */
/* Walks the catalog in short slices. It drops the objects without live messages, and chooses those to
 * rewrite: for erasure or a deleted topic, for repair, because they are shared, for their dead space, or to merge their extents. */
#include "drmqd/core/cold/chores.h"

#include "drmqd/core/cold/sample.h"

#define EXTENTS_PER_SLICE 8192u
/* Between surveys if something has changed, and if nothing has. */
#define BUSY_TICKS 5u
#define IDLE_TICKS 60u
/* These bound the memory and the duration of a merge. */
#define MERGE_EXTENTS_MAX 100000u
#define MERGE_OBJECTS_MAX COPY_SOURCES_MAX
/* An extent joins a merge only if it is at most this many times as large as the others together, so that a
 * byte is rewritten a logarithmic number of times. */
#define MERGE_RATIO 4u

static uint64_t count_changes(const struct state *s) {
        return s->cold.n_changes + s->policies.n_deletions;
}

bool object_is_bad(const struct tiering *t, const struct cold_object *o) {
        const struct cold_sampler_status status = cold_sampler_status(t->broker->cold_sampler);

        for (size_t i = 0; i < status.n_findings; i++)
                if (status.findings[i].id == o->name.id)
                        return true;
        return o->is_lost;
}

/* Returns whether the object is to be rewritten. */
static bool examine(struct tiering *t, struct cold_object *o) {
        const struct state *s = t->shard->state;
        const bool is_bad = object_is_bad(t, o);
        bool is_live = false, must_erase = false, has_deleted = false, has_local = false;
        uint64_t live_bytes = 0;

        for (const struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++) {
                must_erase = must_erase || cold_extent_must_erase(s, e);
                has_deleted |= e->is_deleted;
                if (!cold_extent_is_live(s, e))
                        continue;
                is_live = true;
                live_bytes += e->n_bytes;
                has_local |= is_bad && extent_local_offset(t, e) < e->next_offset;
        }
        if (must_erase && t->notes.erase_usec == 0)
                t->notes.erase_usec = tiering_now(t);
        if (!is_live) {
                cold_write_drop(&t->ops, o->name.id, tiering_due_ms(t));
                return false;
        }

        t->notes.finds_purged |= must_erase;
        if (o->sparse_usec == 0 && live_bytes < o->info.data_bytes / 2)
                o->sparse_usec = tiering_now(t);
        if (tiering_now(t) < o->retry_usec ||
            tiering_now(t) < t->notes.failures[CHORE_REWRITE].retry_usec)
                return false;
        /* The rest of a sparse object often dies soon too. */
        return must_erase || has_deleted || has_local || o->name.shard != 0 ||
               (o->sparse_usec > 0 && !o->is_lost &&
                tiering_now(t) >= usec_add(o->sparse_usec, tiering_config(t).grace_usec));
}

static void on_surveyed(struct tiering *t, int r) {
        struct tiering_notes *notes = &t->notes;

        if (r < 0)
                notes->survey_id = notes->surveyed_usec = 0;
        else if (notes->survey_id == 0) {
                notes->found_purged = notes->finds_purged;
                notes->surveyed_erasures = notes->survey_erasures;
                /* After a rewrite, only another survey shows that no purged message is left. */
                if (!notes->has_rewritten)
                        tiering_flushed(t, CHORE_SURVEY);
        }
        tiering_end(t, r);
}

static bool survey_is_due(const struct tiering *t) {
        const struct tiering_notes *notes = &t->notes;
        const struct state *s = t->shard->state;

        return tiering_is_flushing(t, CHORE_SURVEY) ||
               notes->surveyed_erasures != s->policies.n_erasures ||
               tiering_has_waited(t,
                                  notes->surveyed_usec,
                                  notes->found_purged || notes->surveyed_changes != count_changes(s)
                                          ? BUSY_TICKS
                                          : IDLE_TICKS);
}

bool survey_begin(struct tiering *t) {
        struct tiering_notes *notes = &t->notes;
        const struct state *s = t->shard->state;
        size_t n_extents = 0;
        struct map_node *n;

        if (notes->rewrite_id != 0 && tiering_now(t) >= notes->failures[CHORE_REWRITE].retry_usec)
                return false;
        if (notes->survey_id == 0) {
                if (!survey_is_due(t))
                        return false;
                notes->surveyed_usec = tiering_now(t);
                notes->surveyed_changes = count_changes(s);
                notes->survey_erasures = s->policies.n_erasures;
                notes->finds_purged = notes->has_rewritten = false;
        }

        for (n = map_find_ge(&s->cold.objects, &notes->survey_id);
             n && n_extents < EXTENTS_PER_SLICE;
             n = map_next(n)) {
                struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                n_extents += o->info.n_extents;
                if (examine(t, o)) {
                        notes->rewrite_id = o->name.id;
                        notes->has_rewritten = true;
                        n_extents = EXTENTS_PER_SLICE;
                }
        }
        notes->survey_id = n ? CONTAINER_OF(n, struct cold_object, by_id)->name.id : 0;
        tiering_log(t, on_surveyed);
        return true;
}

bool tiering_is_erasing(const struct tiering *t) {
        const struct state *s = t->shard->state;

        if (t->notes.finds_purged || t->notes.found_purged ||
            (s->cold.objects.n_nodes > 0 && t->notes.surveyed_erasures != s->policies.n_erasures))
                return true;
        MAP_FOREACH(&s->cold.garbage, n)
                if (CONTAINER_OF(n, struct cold_garbage, by_id)->due_ms == 0)
                        return true;
        return false;
}

/* ---- Merging ---- */

static uint64_t extent_bytes(const struct cold_object *o) {
        return pack_file_bytes(&o->info) / o->info.n_extents;
}

/* Objects with small extents come first, because merging them gains the most for each byte. */
static uint64_t merge_rank(const struct cold_object *o) {
        return extent_bytes(o) << 31 | (o->name.id & INT32_MAX);
}

static bool may_merge(const struct tiering *t, const struct cold_object *o) {
        return !o->is_lost && tiering_now(t) >= o->retry_usec;
}

static struct cold_object *next_seed(struct tiering *t) {
        struct cold_object *seed = NULL;

        MAP_FOREACH(&t->shard->state->cold.objects, n) {
                struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);

                if (may_merge(t, o) && !o->is_dense && merge_rank(o) > t->notes.merge_floor &&
                    (!seed || merge_rank(o) < merge_rank(seed)))
                        seed = o;
        }
        t->notes.merge_floor = seed ? merge_rank(seed) : UINT64_MAX;
        return seed;
}

/* Returns a live extent, from the middle on if there is one, because neighbors overlap the most there. */
static const struct cold_extent *anchor_of(const struct state *s, const struct cold_object *o) {
        for (uint32_t i = 0; i < o->info.n_extents; i++) {
                const struct cold_extent *e =
                        o->extents + (o->info.n_extents / 2 + i) % o->info.n_extents;

                if (cold_extent_is_live(s, e))
                        return e;
        }
        return NULL;
}

static struct cold_object *neighbor(const struct tiering *t, const struct partition *p, size_t i) {
        return i < p->cold.n_extents && may_merge(t, p->cold.extents[i]->object)
                       ? p->cold.extents[i]->object
                       : NULL;
}

size_t merge_choose(struct tiering *t, struct cold_object *ret[static COPY_SOURCES_MAX]) {
        const struct state *s = t->shard->state;
        const struct cold_extent *anchor;
        const struct partition *p;
        uint64_t n_extents, n_bytes;
        size_t n = 1, low, high;

        ret[0] = next_seed(t);
        anchor = ret[0] ? anchor_of(s, ret[0]) : NULL;
        if (!anchor)
                return 0;
        p = state_partition(s, anchor->partition_id);
        low = high = cold_extent_index(p, anchor->first_offset);
        n_extents = ret[0]->info.n_extents;
        n_bytes = extent_bytes(ret[0]);

        for (; n < MERGE_OBJECTS_MAX; n++) {
                struct cold_object *before = low > 0 ? neighbor(t, p, low - 1) : NULL;
                struct cold_object *after = neighbor(t, p, high + 1);
                struct cold_object *o =
                        before && (!after || extent_bytes(before) < extent_bytes(after)) ? before
                                                                                         : after;

                if (!o || n_extents + o->info.n_extents > MERGE_EXTENTS_MAX ||
                    (n > 1 && extent_bytes(o) > MERGE_RATIO * n_bytes))
                        break;
                low -= o == before;
                high += o == after;
                n_extents += o->info.n_extents;
                n_bytes += extent_bytes(o);
                ret[n] = o;
        }
        return n;
}
