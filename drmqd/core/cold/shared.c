/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds out whether another shard still needs an object (I8 of tiering.h). Shards tell each other only through their
 * published catalogs, so this needs no messages, and also protects a restore from the bucket.
 *
 * A catalog that lacks an object proves something only if it is newer than the object. A child's always is, and so is
 * any that a restored cluster has published. That of the shard that wrote the object must show it as garbage.
 */
#include "drmqd/core/cold/chores.h"

#include "drmqd/core/node/route.h"

static void add_children(struct tiering *t, const struct state *s) {
        for (size_t i = 0; i < s->moved.n_forwards; i++)
                t->is_asked[s->moved.forwards[i].shard] = true;
}

void shared_prepare(struct tiering *t) {
        memset(t->is_asked, 0, sizeof(t->is_asked));
        MAP_FOREACH(&broker_metadata_state(t->broker)->cluster.shards, n) {
                const struct cluster_shard *s = CONTAINER_OF(n, struct cluster_shard, by_number);

                t->is_asked[s->number] = cluster_shard_is_made(s);
        }
        add_children(t, t->shard->state);
        t->is_asked[t->shard->number] = false;
}

/* Return: 1 the shard of the loaded catalog @c may need the object; 0; IO_BUCKET_FAILED. */
static int is_needed_by(struct tiering *t, const struct catalog *c, const struct cold_name *name) {
        char key[COLD_KEY_MAX];
        uint64_t size;

        if (!c->state || c->is_inherited || c->may_be_stale || cold_object(c->state, name->id))
                return 1;
        if (name->shard != c->shard || cold_garbage(c->state, name->id) ||
            memcmp(name->cluster_id, tiering_cluster_id(t), sizeof(name->cluster_id)) != 0)
                return 0;
        /* The writer forgets its garbage only after it has deleted it. */
        if (io_bucket_size(c->bucket, cold_object_key(key, name, c->shard), &size, c->error) >= 0)
                return 1;
        return c->error->cause == IO_BUCKET_NO_KEY ? 0 : IO_BUCKET_FAILED;
}

int shared_filter(struct tiering *t) {
        /* Children have higher numbers, so those that a catalog names are still to come. */
        for (uint64_t shard = 1; shard <= SHARD_NUMBER_MAX && t->n_names > 0; shard++) {
                if (!t->is_asked[shard] || shard == t->shard->number)
                        continue;

                _cleanup_(catalog_done) struct catalog c = { .bucket = t->job.io->bucket,
                                                             .marker = &t->marker,
                                                             .shard = shard,
                                                             .error = &t->error };
                int r = catalog_load(&c);
                size_t n = 0;

                for (size_t i = 0; r >= 0 && i < t->n_names; i++) {
                        r = is_needed_by(t, &c, t->names + i);
                        if (r == 0)
                                t->names[n++] = t->names[i];
                }
                if (r < 0)
                        return r;
                t->n_names = n;
                if (c.state)
                        add_children(t, c.state);
        }
        return 0;
}

uint64_t shared_newest_child(const struct state *s) {
        uint64_t child = 0;

        if (s->moved.seed || cold_catalog_size(s) == 0 || !cold_shared_is_used(s))
                return 0;
        for (size_t i = 0; i < s->moved.n_forwards; i++)
                child = MAX(child, s->moved.forwards[i].shard);
        return child;
}

int shared_check_child(struct tiering *t) {
        struct catalog c = { .bucket = t->job.io->bucket,
                             .marker = &t->marker,
                             .shard = t->awaited_child,
                             .error = &t->error };
        const int r = c.shard == 0 ? 0 : catalog_list(&c);

        if (r >= 0 && c.n_versions > 0 && !c.is_inherited)
                t->awaited_child = 0;
        return r;
}
