/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces objects with copies of their live messages. Messages that this replica still has are read from its
 * store, so a missing or corrupt object loses only those that were evicted. */
#include "drmqd/core/cold/chores.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"

/* The total size of the read buffers of all source objects. */
#define WINDOW_BYTES ((size_t) 8 << 20)
/* The delay before an unreadable object is tried again, so that it does not block other rewrites. */
#define RETRY_TICKS 60u
#define SEEDS_PER_TICK 4u

/* A live extent of a source. */
struct piece {
        const struct cold_extent *extent;
        uint32_t place; /* its index among the extents of its partition */
        uint32_t run;   /* the number of gaps between it and the first piece of its partition */
        uint32_t source;
        unsigned group;
};

uint64_t extent_local_offset(const struct tiering *t, const struct cold_extent *e) {
        const struct partition *p = state_partition(t->shard->state, e->partition_id);
        const uint64_t evicted = store_evicted_offset(shard_log_store(t->shard->log), p->id);

        return MIN(MAX(MAX(e->first_offset, p->first_offset), evicted), e->next_offset);
}

static int piece_compare(const void *a, const void *b) {
        const struct piece *x = a, *y = b;

        return CMP(x->group, y->group) ?: CMP(x->run, y->run)
                       ?: CMP(x->extent->partition_id, y->extent->partition_id)
                       ?: CMP(x->place, y->place);
}

/* An extent must not span an extent of another object. Pieces of a partition that are not adjacent therefore go
 * to different runs, and each run is written to separate objects. Returns the resulting number of extents. */
static size_t sort_pieces(struct piece *pieces, size_t n) {
        size_t n_extents = n > 0;

        qsort(pieces, n, sizeof(*pieces), piece_compare);
        for (size_t i = 1; i < n; i++) {
                const bool is_same =
                        pieces[i].extent->partition_id == pieces[i - 1].extent->partition_id;
                const bool is_next = is_same && pieces[i].place == pieces[i - 1].place + 1;

                pieces[i].run = is_same ? pieces[i - 1].run + !is_next : 0;
                n_extents += !is_next;
        }
        qsort(pieces, n, sizeof(*pieces), piece_compare);
        return n_extents;
}

static bool begins_object(const struct piece *pieces, size_t i) {
        return i > 0 &&
               (pieces[i].run != pieces[i - 1].run || pieces[i].group != pieces[i - 1].group);
}

/* Sorts the pieces by group, unless that would create more objects than one operation can list. A
 * merge separates only the topics that must not share an object, because its purpose is to shrink
 * the catalog. Return: 0; -ENOMEM. */
static int separate_pieces(
        struct tiering *t, struct piece *pieces, size_t n, uint64_t n_bytes, bool is_merge) {
        const struct grouping_hints *hints = cleaner_grouping(t->shard->cleaner);
        _cleanup_(grouping_done) struct grouping grouping = {};
        uint64_t n_objects = 1 + n_bytes / tiering_object_bytes(t);

        if (!hints)
                return 0;
        for (size_t i = 0; i < n; i++)
                if (grouping_add(&grouping,
                                 pieces[i].extent->partition_id,
                                 pieces[i].extent->n_bytes) < 0)
                        return -ENOMEM;
        if (grouping_plan(&grouping,
                          hints,
                          (struct grouping_limits){ .n_wanted = is_merge ? 1 : PACK_SLOTS,
                                                    .n_max = PACK_SLOTS }) < 0)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++)
                pieces[i].group = grouping_find(&grouping, pieces[i].extent->partition_id);
        qsort(pieces, n, sizeof(*pieces), piece_compare);
        for (size_t i = 0; i < n; i++)
                n_objects += begins_object(pieces, i);
        if (n_objects <= COLD_REPLACE_MAX / 4 * 3)
                return 0;

        for (size_t i = 0; i < n; i++)
                pieces[i].group = 0;
        qsort(pieces, n, sizeof(*pieces), piece_compare);
        return 0;
}

/* Returns the offset from which the extent is read from the store. An intact object is preferred to a store
 * that has only a part of the extent. For a bad object, the rewrite waits until the store can supply that part. */
static uint64_t split_offset(struct tiering *t, const struct cold_extent *e, uint64_t from) {
        const struct partition *p = state_partition(t->shard->state, e->partition_id);
        const uint64_t local = extent_local_offset(t, e);
        const bool is_stored = e->next_offset <=
                               store_next_offset(shard_log_store(t->shard->log), e->partition_id);

        if (!object_is_bad(t, e->object))
                return MAX(local, p->cold.local_offset) == from && is_stored && !e->has_lost
                               ? from
                               : e->next_offset;
        if (!is_stored)
                cleaner_flush(t->shard->cleaner);
        return local;
}

/* Adds a range for the part that is read from the object, and one for the part that is read from the store. */
static void add_ranges(struct tiering *t, const struct piece *piece, bool begins_pack) {
        const struct cold_extent *e = piece->extent;
        const uint64_t from = MAX(e->first_offset,
                                  state_partition(t->shard->state, e->partition_id)->first_offset);
        const uint64_t split = split_offset(t, e, from);
        struct copy *c = &t->copy;

        if (from < split)
                c->ranges[c->n_ranges++] = (struct copy_range){
                        .partition_id = e->partition_id,
                        .from = from,
                        .to = split,
                        .source = t->sources + piece->source,
                        .first_offset = cold_extent_to_pack(e).first_offset,
                        .first_row = e->first_row,
                        .n_rows = e->n_rows,
                        .may_lose = e->object->is_lost,
                        .begins_pack = begins_pack,
                };
        if (split < e->next_offset)
                c->ranges[c->n_ranges++] = (struct copy_range){
                        .partition_id = e->partition_id,
                        .from = split,
                        .to = e->next_offset,
                        /* No replica had some of its messages when it was uploaded. */
                        .may_lose = e->object->is_lost && e->has_lost,
                        .begins_pack = begins_pack && from == split,
                };
}

/* Fills in t->copy. Return: 1; 0 a merge would not reduce the number of extents; -ENOMEM. */
static int plan(struct tiering *t, struct cold_object *const *objects, size_t n, bool is_merge) {
        _cleanup_(mem_freep) struct piece *pieces = NULL;
        const struct state *s = t->shard->state;
        size_t n_before = 0, n_after, n_pieces = 0;
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < n; i++)
                n_before += objects[i]->info.n_extents;
        pieces = new (struct piece, n_before + 1);
        if (!pieces)
                return -ENOMEM;
        for (uint32_t i = 0; i < n; i++)
                for (uint32_t k = 0; k < objects[i]->info.n_extents; k++) {
                        const struct cold_extent *e = objects[i]->extents + k;

                        if (!cold_extent_is_live(s, e))
                                continue;
                        n_bytes += e->n_bytes + (uint64_t) e->n_rows * PACK_ROW_BYTES;
                        pieces[n_pieces++] = (struct piece){
                                .extent = e,
                                .place = (uint32_t) cold_extent_index(
                                        state_partition(s, e->partition_id), e->first_offset),
                                .source = i,
                        };
                }

        /* The end of each object may split an extent. */
        n_after = sort_pieces(pieces, n_pieces) + n_bytes / tiering_object_bytes(t);
        if (is_merge && (n_after > n_before - n_before / 4 - 1 ||
                         n_bytes / tiering_object_bytes(t) > COLD_REPLACE_MAX / 2))
                return 0;

        t->copy.ranges = new (struct copy_range, 2 * n_pieces + 1);
        if (!t->copy.ranges || separate_pieces(t, pieces, n_pieces, n_bytes, is_merge) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < n_pieces; i++)
                add_ranges(t, pieces + i, begins_object(pieces, i));
        t->copy.max_index = UINT64_MAX;
        t->copy.max_extents = COPY_EXTENTS_MAX;
        for (t->n_sources = 0; t->n_sources < n; t->n_sources++)
                remote_init(t->sources + t->n_sources,
                            t->broker->io->bucket,
                            t->shard->number,
                            objects[t->n_sources],
                            WINDOW_BYTES / n,
                            &t->error);
        return 1;
}

/* Batches are not split between objects, so a merge can need more objects than plan() has estimated. Without
 * the mark, it would be repeated on its own results endlessly. */
static void mark_if_dense(struct tiering *t) {
        size_t n_before = 0, n_after = 0;

        for (size_t i = 0; i < t->n_sources; i++)
                n_before += t->sources[i].pack.info.n_extents;
        for (size_t i = 0; i < t->n_outputs; i++)
                n_after += t->outputs[i]->info.n_extents;
        if (t->n_sources > 1 && n_after >= n_before)
                for (size_t i = 0; i < t->n_outputs; i++)
                        cold_object(t->shard->state, t->outputs[i]->name.id)->is_dense = true;
}

static void on_replaced(struct tiering *t, int r) {
        for (size_t i = 0; i < t->n_outputs; i++)
                if (!transfer_is_listed(t, t->outputs[i]->name.id) && r >= 0)
                        r = -ESTALE;
        if (r >= 0) {
                mark_if_dense(t);
                t->notes.rewrite_id = 0;
                t->notes.wanted_index = t->shard->state->index;
        }
        tiering_end(t, r);
}

/* Reports the failure in the status and in health, without delaying the rewrites of other objects. */
static void give_up(struct tiering *t, const char *key, const char *problem) {
        for (size_t i = 0; i < t->n_sources; i++) {
                struct cold_object *o = cold_object(t->shard->state, t->sources[i].pack.info.id);

                if (o && (!key || streq(key, t->sources[i].key))) {
                        o->retry_usec =
                                usec_add(tiering_now(t), RETRY_TICKS * tiering_config(t).tick_usec);
                        t->notes.unreadable_id = o->name.id;
                }
        }
        tiering_report(
                t,
                t->notes.unreadable_text,
                "cannot rewrite object %s, so its messages that are still on local disks stay there: %s",
                key ?: t->sources[0].key,
                problem);
        t->notes.rewrite_id = 0;
        sweep_soon(t);
        tiering_end(t, 0);
}

static void on_transferred(struct tiering *t, int r) {
        struct copy *c = &t->copy;
        uint64_t ids[COPY_SOURCES_MAX];

        if (r == -EILSEQ || (r == IO_BUCKET_FAILED && bucket_error_is_missing(&t->error))) {
                give_up(t,
                        c->ranges[c->at].source->key,
                        r == -EILSEQ ? "it is corrupt" : t->error.text);
                return;
        }
        if (r < 0) {
                sweep_soon(t);
                tiering_end(t, r);
                return;
        }
        for (size_t i = 0; i < c->at; i++)
                if (c->ranges[i].is_stuck) {
                        give_up(t, NULL, "the local copy of its messages is unreadable");
                        return;
                }

        if (t->object)
                t->outputs[t->n_outputs++] = TAKE_PTR(t->object);
        if (c->at < c->n_ranges && t->n_outputs == COLD_REPLACE_MAX)
                give_up(t, NULL, "the disk has too little room for its copy");
        else if (c->at < c->n_ranges) {
                c->ranges[c->at].from = c->ranges[c->at].reached;
                transfer_object(t, on_transferred);
        } else {
                for (size_t i = 0; i < t->n_sources; i++)
                        ids[i] = t->sources[i].pack.info.id;
                cold_write_replace(
                        &t->ops, ids, t->n_sources, t->outputs, t->n_outputs, tiering_due_ms(t));
                tiering_log(t, on_replaced);
        }
}

/* Merging begins at three quarters of the catalog's limit. Each object is tried once per change of the catalog. */
static bool should_merge(struct tiering *t) {
        const struct cold *cold = &t->shard->state->cold;

        if (t->notes.merge_changes != cold->n_changes || t->notes.failures[CHORE_REWRITE].n > 0)
                t->notes.merge_floor = 0;
        t->notes.merge_changes = cold->n_changes;
        return cold->n_extents >= tiering_config(t).catalog_max / 4 * 3 &&
               t->notes.merge_floor < UINT64_MAX;
}

bool rewrite_begin(struct tiering *t) {
        struct cold_object *objects[COPY_SOURCES_MAX] = {
                cold_object(t->shard->state, t->notes.rewrite_id),
        };
        int r = 0;

        tiering_flushed(t, CHORE_REWRITE); /* a flush waits for rewrites in the survey */
        if (!cold_object(t->shard->state, t->notes.unreadable_id))
                t->notes.unreadable_text[0] = '\0';
        if (!objects[0])
                t->notes.rewrite_id = 0;
        if ((!objects[0] && !should_merge(t)) || !tiering_take_stager(t))
                return false;

        if (objects[0])
                r = plan(t, objects, 1, /* is_merge= */ false);
        for (unsigned i = 0; r == 0 && i < SEEDS_PER_TICK; i++) {
                const size_t n = merge_choose(t, objects);

                r = n > 0 ? plan(t, objects, n, /* is_merge= */ true) : 0;
        }
        if (r > 0)
                transfer_object(t, on_transferred);
        else if (r < 0)
                tiering_end(t, r);
        return r != 0;
}
