/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/rot.h"

#include <stdio.h>
#include <stdlib.h>

#include "drmqd/core/node/route.h"
#include "tests/sim/checkers/check-offline.h"

#define SHARD_DIR SIM_SERVER_DATA_DIR "/shard-1"

static bool has_sibling(const struct sim_server *s, const char *path) {
        const struct shard *shard = s->broker ? broker_find_shard(s->broker, 1) : NULL;
        const struct store *store = shard ? shard_log_store(shard->log) : NULL;

        for (size_t i = 0; store && i < store->n_packs; i++)
                if (streq(store->packs[i]->path, path))
                        return store_stretch_end(store, i) - store_stretch_begin(store, i) > 1;
        return false;
}

char *sim_rot_flip(struct sim_server *s, struct random *random, const char *part) {
        char **names, *name = NULL, *path = NULL;
        unsigned n_candidates = 0;
        uint64_t size, pos;
        size_t n_names;

        if (sim_disk_peek_list(s->disk, SHARD_DIR, &names, &n_names) < 0)
                return NULL;
        for (size_t i = 0; i < n_names; i++)
                if (strstr(names[i], part) && !strstr(names[i], ".new") &&
                    random_below(random, ++n_candidates) == 0)
                        name = names[i];
        if (name && asprintf(&path, SHARD_DIR "/%s", name) < 0)
                abort();
        io_names_free(names, n_names);

        if (path && sim_disk_peek_size(s->disk, path, &size) >= 0 && size > 0) {
                pos = random_below(random, size);
                sim_offline_note_flip(s->verdict, path);
                sim_world_trace(s->world)->counts[SIM_COUNT_FLIPPED_SIBLINGS] +=
                        has_sibling(s, path);
                if (sim_disk_flip_bit(s->disk, path, pos, (unsigned) random_below(random, 8)) >= 0)
                        return path;
        }
        free(path);
        return NULL;
}

static void note(struct sim_rot *rot, char *path) {
        if (path)
                rot->paths[rot->n++] = path;
}

void sim_rot_begin(struct sim_rot *rot,
                   struct sim_server *s,
                   struct random *random,
                   bool has_peers) {
        static const char *const shards[] = { "/shard-0/", "/shard-1/" };

        rot->server = s;
        s->may_find_damage |= has_peers;
        note(rot, sim_rot_flip(s, random, "checkpoint-"));
        note(rot, sim_rot_flip(s, random, "manifest"));
        note(rot, sim_rot_flip(s, random, "hardstate"));
        if (has_peers)
                note(rot, sim_rot_flip(s, random, ".pack"));

        for (size_t i = 0; i < ELEMENTSOF(shards) && has_peers; i++) {
                uint64_t pos;
                char *path;

                if (!sim_disk_check_pick(
                            s->check, random, shards[i], /* anywhere= */ true, &path, &pos))
                        continue;
                (void) sim_disk_flip_bit(s->disk, path, pos, (unsigned) random_below(random, 8));
                note(rot, path);
        }
}

bool sim_rot_is_healed(const struct sim_rot *rot) {
        for (unsigned i = 0; i < rot->n; i++) {
                uint64_t size;

                if (sim_disk_peek_size(rot->server->disk, rot->paths[i], &size) >= 0 &&
                    sim_disk_name_has_flipped(rot->server->disk, rot->paths[i]))
                        return false;
        }
        return true;
}

void sim_rot_done(struct sim_rot *rot) {
        while (rot->n > 0)
                free(rot->paths[--rot->n]);
}
