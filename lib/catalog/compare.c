/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares a state with the published catalog. Two copies of a cluster assign the same offsets to different messages,
 * so an offset alone proves nothing. They share a partition up to an offset if the batch that ends there has the same
 * append time in both.
 */
#include "catalog/catalog.h"

#include "base/alloc.h"

/* Return: 1; 0 the object is missing or corrupt; a negative errno. */
static int load_rows(struct catalog *c, const struct cold_object *o) {
        const size_t n = (size_t) (pack_file_bytes(&o->info) - o->info.data_bytes);
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        char key[COLD_KEY_MAX];
        struct pack_info info;
        int r;

        if (c->examined == o)
                return c->rows != NULL;
        c->rows = mem_free(c->rows);
        c->examined = o;
        bytes = mem_alloc(n);
        if (!bytes)
                return -ENOMEM;
        r = io_bucket_get(c->bucket,
                          cold_object_key(key, &o->name, c->shard),
                          bytes,
                          n,
                          o->info.data_bytes,
                          c->error);
        if (r < 0)
                return c->error->cause == IO_BUCKET_NO_KEY ||
                                       c->error->cause == IO_BUCKET_WRONG_SIZE
                               ? 0
                               : r;
        r = pack_decode_rows(bytes, n, o->name.shard ?: c->shard, o->info.id, &info, &c->rows);
        if (r >= 0 && info.n_rows != o->info.n_rows)
                c->rows = mem_free(c->rows);
        return r == -ENOMEM ? r : c->rows != NULL;
}

enum likeness {
        UNKNOWN,
        SAME,
        DIFFERENT,
};

/* Looks in the catalog's partition @p for a batch that ends at @end and was appended at @time_ms.
 * Return: an enum likeness; a negative errno. */
static int
compare_batch(struct catalog *c, const struct partition *p, uint64_t end, int64_t time_ms) {
        const struct pack_row *last = NULL;
        const struct cold_extent *e;
        size_t i;
        int r;

        if (end == 0 || end > p->cold.cold_offset || partition_next_live(p, end - 1) >= end)
                return UNKNOWN;
        i = cold_extent_index(p, end - 1);
        i += i < p->cold.n_extents && p->cold.extents[i]->first_offset < end;
        if (i == 0)
                return UNKNOWN;
        e = p->cold.extents[i - 1];
        if (e->next_offset == end && e->last_time_ms == time_ms)
                return SAME;

        r = load_rows(c, e->object);
        for (i = e->first_row; r > 0 && i < e->first_row + e->n_rows; i++)
                if (c->rows[i].base_offset < end && c->rows[i].n_bytes > 0)
                        last = c->rows + i;
        if (!last)
                return r < 0 ? r : UNKNOWN;
        /* The batch itself may have expired. */
        if (last->next_offset < end)
                return last->append_time_ms <= time_ms ? SAME : DIFFERENT;
        return last->next_offset == end && last->append_time_ms == time_ms ? SAME : DIFFERENT;
}

/* ---- Resolving ---- */

/* Whether the object has been deleted, or is about to be. */
static int is_gone(struct catalog *c, const struct cold_object *o, uint64_t shard) {
        char key[COLD_KEY_MAX];
        uint64_t size;

        if (cold_object(c->state, o->name.id) || !cold_marker_lists(c->marker, o->name.cluster_id))
                return 0;
        if (cold_garbage(c->state, o->name.id))
                return 1;
        if (io_bucket_size(c->bucket, cold_object_key(key, &o->name, shard), &size, c->error) >= 0)
                return 0;
        return c->error->cause == IO_BUCKET_NO_KEY ? 1 : IO_BUCKET_FAILED;
}

/* Returns the description under which @s is to list an object of the catalog, or NULL without memory. */
static struct cold_object *
link_of(struct cold *links, const struct state *s, const struct cold_object *theirs) {
        const struct cold_object *listed = cold_object(s, theirs->name.id);
        struct map_node *n = map_find(&links->objects, &theirs->name.id);
        struct cold_object *o;

        if (n)
                return CONTAINER_OF(n, struct cold_object, by_id);
        if (listed && listed->info.n_extents != theirs->info.n_extents)
                listed = NULL;
        o = cold_object_copy(listed ?: theirs);
        if (!o)
                return NULL;
        for (uint32_t i = 0; !listed && i < o->info.n_extents; i++) {
                o->extents[i].is_abandoned = true;
                o->extents[i].is_deleted = false; /* the feature level of @s may lack this flag */
        }
        (void) map_insert(&links->objects, &o->name.id, &o->by_id, NULL);
        return o;
}

/* Makes @link also stand for the part of @own, from @first on, that @theirs holds. */
static void widen(struct cold_object *link,
                  const struct cold_extent *theirs,
                  const struct cold_extent *own,
                  uint64_t first) {
        struct cold_extent *e = link->extents + (theirs - theirs->object->extents);
        int64_t time_ms = MIN(theirs->last_time_ms, own->last_time_ms);
        uint64_t next = MIN(theirs->next_offset, own->next_offset);

        if (!e->is_abandoned) {
                first = MIN(first, e->first_offset);
                next = MAX(next, e->next_offset);
                time_ms = MAX(time_ms, e->last_time_ms);
        }
        *e = *theirs;
        e->object = link;
        e->last_time_ms = time_ms;
        cold_extent_set_range(e, first, next);
}

static int resolve_extent(struct catalog *c,
                          const struct state *s,
                          uint64_t shard,
                          const struct cold_extent *own,
                          struct cold *links) {
        const struct partition *p = state_partition(c->state, own->partition_id);
        const int r = p ? compare_batch(c, p, own->next_offset, own->last_time_ms) : UNKNOWN;
        const bool is_local =
                state_partition(s, own->partition_id)->cold.local_offset <= own->first_offset;
        size_t from, to;

        if (r != SAME)
                return MIN(r, 0);
        from = to = cold_extent_index(p, MAX(own->first_offset, p->first_offset));
        for (; to < p->cold.n_extents && p->cold.extents[to]->first_offset < own->next_offset; to++)
                if (is_local &&
                    (p->cold.extents[to]->has_lost || p->cold.extents[to]->object->is_lost))
                        return 0; /* the local copy is better */

        for (size_t i = from; i < to; i++) {
                const struct cold_extent *theirs = p->cold.extents[i];
                struct cold_object *link = link_of(links, s, theirs->object);
                /* From the first offset on, a gap consists of expired messages. */
                const uint64_t first = i == from ? MIN(theirs->first_offset, p->first_offset)
                                                 : theirs->first_offset;

                if (!link)
                        return -ENOMEM;
                if (c->shard != shard && link->name.shard == 0)
                        link->name.shard = c->shard;
                widen(link, theirs, own, MAX(first, own->first_offset));
        }
        return 0;
}

/* Resolves the extents of @s, a state of @shard, that the shard of @c or one of its descendants has now. */
static int
resolve_in(struct catalog *c, const struct state *s, uint64_t shard, struct cold *links) {
        bool is_child[SHARD_NUMBER_MAX + 1] = { 0 };
        int r = 0;

        MAP_FOREACH(&s->cold.objects, n) {
                const struct cold_object *o = CONTAINER_OF(n, struct cold_object, by_id);
                const int gone = is_gone(c, o, shard);

                r = MIN(gone, 0);
                for (const struct cold_extent *e = o->extents;
                     r >= 0 && e < o->extents + o->info.n_extents;
                     e++) {
                        if (!cold_extent_is_live(s, e))
                                continue;
                        is_child[moved_to(c->state, e->partition_id)] = true;
                        r = gone > 0 ? resolve_extent(c, s, shard, e, links) : 0;
                }
                if (r < 0)
                        return r;
        }
        for (uint64_t i = c->shard + 1; r >= 0 && i <= SHARD_NUMBER_MAX; i++) {
                _cleanup_(catalog_done) struct catalog child = {
                        .bucket = c->bucket, .marker = c->marker, .shard = i, .error = c->error
                };

                r = is_child[i] ? catalog_load(&child) : 0;
                if (r > 0)
                        r = resolve_in(&child, s, shard, links);
        }
        return r;
}

static int write_links(const struct cold *links, struct byte_writer *w) {
        MAP_FOREACH(&links->objects, n)
                cold_write_link(w, CONTAINER_OF(n, struct cold_object, by_id));
        return byte_writer_result(w);
}

int catalog_resolve(struct catalog *c, const struct state *s, struct byte_writer *w) {
        _cleanup_(cold_done) struct cold links = { 0 };
        int r;

        cold_init(&links);
        r = resolve_in(c, s, c->shard, &links);
        return r < 0 ? r : write_links(&links, w);
}

int catalog_link_ranges(const struct catalog *c,
                        const struct state *s,
                        const struct cold_extent *ranges,
                        size_t n,
                        struct byte_writer *w) {
        _cleanup_(cold_done) struct cold links = {};

        cold_init(&links);
        for (const struct cold_extent *own = ranges; own < ranges + n; own++) {
                const struct partition *p = state_partition(c->state, own->partition_id);

                if (!p)
                        continue;
                for (size_t i = cold_extent_index(p, own->first_offset);
                     i < p->cold.n_extents && p->cold.extents[i]->first_offset < own->next_offset;
                     i++) {
                        const struct cold_extent *theirs = p->cold.extents[i];
                        struct cold_object *link = link_of(&links, s, theirs->object);

                        if (!link)
                                return -ENOMEM;
                        widen(link, theirs, own, MAX(theirs->first_offset, own->first_offset));
                }
        }
        return write_links(&links, w);
}

/* ---- Histories ---- */

int catalog_has_batch(struct catalog *c, const struct state *s, const struct pack_row *row) {
        const struct partition *p = state_partition(s, row->partition_id);
        int r;

        if (moved_to(s, row->partition_id) != 0) /* the child uploads it again */
                return 1;
        if (!p || row->next_offset > p->next_offset || row->append_time_ms > p->last_append_ms)
                return 0;
        r = compare_batch(c, p, row->next_offset, row->append_time_ms);
        return r < 0 ? r : r != DIFFERENT;
}

static int compare_partition(struct catalog *c, const struct partition *own) {
        const struct partition *p = state_partition(c->state, own->id);
        const struct cold_extent *e;

        if (!p)
                return UNKNOWN;
        if (p->next_offset < own->next_offset || p->cold.cold_offset < own->cold.cold_offset ||
            (p->next_offset == own->next_offset && p->last_append_ms != own->last_append_ms))
                return DIFFERENT;
        if (own->next_offset > own->cold.cold_offset || own->cold.n_extents == 0)
                return compare_batch(c, p, own->next_offset, own->last_append_ms);
        e = own->cold.extents[own->cold.n_extents - 1];
        return compare_batch(c, p, e->next_offset, e->last_time_ms);
}

int catalog_continues(struct catalog *c, const struct state *s) {
        if (c->state->index < s->index || c->state->term < s->term ||
            c->state->time_ms < s->time_ms)
                return 0;
        MAP_FOREACH(&s->topic_partitions, n) {
                const struct topic_partition *own = CONTAINER_OF(n, struct topic_partition, by_id);
                const struct topic_partition *p = state_topic_partition(c->state, own->id);

                if (p ? p->topic->created_ms != own->topic->created_ms
                      : own->id >= c->state->next_partition_id)
                        return 0;
        }
        /* Producers remember the append times of messages that are not in the bucket. */
        LIST_FOREACH(&c->state->producers_by_age, p, struct producer, by_age) {
                const struct partition *own = state_partition(s, p->partition_id);
                const struct producer_batch *b = p->window.batches;

                if (own && p->window.n_batches > 0 && b->base_offset < own->next_offset &&
                    b->append_time_ms > own->last_append_ms)
                        return 0;
        }
        MAP_FOREACH(&s->partitions, n) {
                const int r = compare_partition(c, CONTAINER_OF(n, struct partition, by_id));

                if (r < 0 || r == DIFFERENT)
                        return MIN(r, 0);
        }
        return 1;
}
