/* SPDX-License-Identifier: Apache-2.0 */
/* Carries out placing.h in a directory. */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "log/store/child.h"
#include "offline/placing.h"
#include "offline/pruned.h"
#include "offline/recover.h"
#include "offline/walk.h"

/* ---- Children ---- */

struct parent {
        struct io *io;
        const char *path;
        const struct seed *seed;
        struct store *store;
        struct walk *walk;
};

static int next_entry(void *userdata, struct entry *ret) {
        const struct parent *p = userdata;
        int r;

        do
                r = walk_next(p->walk, ret);
        while (r > 0 && ret->index <= p->store->last_index);
        return r > 0 ? ret->index <= p->seed->index : r;
}

static int write_files(struct parent *p, const char *dir, const struct state *s) {
        _cleanup_(mem_freep) struct child_partition *partitions =
                new (struct child_partition, s->partitions.n_nodes + 1);
        _cleanup_(byte_writer_done) struct byte_writer body = {};
        struct checkpoint c = { .index = s->index,
                                .term = s->term,
                                .append_time_ms = s->time_ms,
                                .may_have_store = true };
        struct child_order order = {
                .shard = p->seed->child,
                .term = s->term + SPLIT_TERM_GAP,
                .checkpoint = &c,
                .partitions = partitions,
                .store = p->store,
                .next_entry = next_entry,
                .userdata = p,
                .may_lose = true,
        };

        if (!partitions || state_encode(s, &body) < 0)
                return -ENOMEM;
        c.body = body.data;
        c.body_bytes = body.size;
        MAP_FOREACH(&s->partitions, i) {
                const struct partition *x = CONTAINER_OF(i, struct partition, by_id);

                if (x->id != PARTITION_OUTCOMES)
                        partitions[order.n_partitions++] =
                                (struct child_partition){ x->id, x->first_offset, x->next_offset };
        }
        return child_write(p->io, dir, &order);
}

static int fill_child(const char *dir, void *userdata) {
        struct parent *p = userdata;
        _cleanup_(mem_freep) char *from = datadir_path_of_shard(p->path, p->seed->parent);
        _cleanup_(state_freep) struct state *s = NULL;
        int r;

        r = from ? seed_grow(p->seed, &s) : -ENOMEM;
        if (r >= 0)
                r = store_open(p->io, from, p->seed->parent, &p->store);
        if (r >= 0)
                r = walk_new(p->io, from, p->seed->parent, p->store->last_index + 1, &p->walk);
        if (r >= 0)
                r = write_files(p, dir, s);
        p->store = store_unref(p->store);
        p->walk = walk_free(p->walk);
        return r;
}

int placing_write_child(struct io *io, const char *path, const struct seed *seed) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(path, seed->child);
        const int r = dir ? io_mkdir(io, dir) : -ENOMEM;

        if (r < 0)
                return r == -EEXIST ? 0 : r;
        return fill_child(dir, &(struct parent){ .io = io, .path = path, .seed = seed })
                       ?: io_sync_dir(io, path);
}

/* I2 */
static int make_child(struct placing *p, struct datadir *datadir, const struct seed *seed) {
        struct parent parent = { .io = p->io, .path = p->path, .seed = seed };
        char text[200];
        int r;

        r = datadir ? recover_replace_shard(p->io,
                                            datadir,
                                            &(struct datadir_shard){ .number = seed->child,
                                                                     .fill = fill_child,
                                                                     .userdata = &parent },
                                            seed->term)
                    : placing_write_child(p->io, p->path, seed);
        if (r < 0)
                return r;
        (void) snprintf(text,
                        sizeof(text),
                        "Shard %" PRIu64 " was made from shard %" PRIu64
                        " as it was at their split, so it lacks any later messages",
                        seed->child,
                        seed->parent);
        if (p->warn)
                p->warn(text);
        p->states[seed->child] = state_free(p->states[seed->child]);
        return recover_load_state(p->io, p->path, seed->child, p->states + seed->child);
}

/* ---- The directory ---- */

static int append(const struct placing *p, uint64_t shard, const struct byte_writer *w) {
        return recover_append(p->io, p->path, shard, p->states[shard]->time_ms, w);
}

int placing_settle_directory(struct io *io,
                             const char *path,
                             struct datadir *datadir,
                             uint64_t shards[static SHARD_NUMBER_MAX + 1],
                             size_t *n_shards,
                             void (*warn)(const char *text)) {
        struct placing p = { .warn = warn, .log = append, .io = io, .path = path };
        int r = *n_shards > 0 && shards[0] == 0 ? 0 : -ENOENT;

        for (size_t i = 1; r >= 0 && i < *n_shards; i++)
                r = pruned_settle(io, path, shards[i], /* catalog= */ nullptr, warn);
        for (size_t i = 0; r >= 0 && i < *n_shards; i++)
                r = shards[i] > SHARD_NUMBER_MAX
                            ? -EBADMSG
                            : recover_load_state(io, path, shards[i], p.states + shards[i]);
        for (uint64_t i = 1; r >= 0 && i <= SHARD_NUMBER_MAX; i++)
                if (placing_needed_seed(&p, i))
                        r = make_child(&p, datadir, placing_needed_seed(&p, i));
        if (r >= 0)
                r = placing_settle(&p);

        *n_shards = 0;
        for (uint64_t i = 0; i <= SHARD_NUMBER_MAX; i++)
                if (p.states[i]) {
                        shards[(*n_shards)++] = i;
                        state_free(p.states[i]);
                }
        return r >= 0 && *n_shards > DATADIR_SHARDS_MAX ? -EMFILE : r;
}
