/* SPDX-License-Identifier: Apache-2.0 */

#include "tests/sim/checkers/check-offline.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "log/store/pack.h"
#include "offline/verify.h"
#include "state/observer.h"

struct inspection {
        struct sim_verdict *verdict;
        const char *name;
};

/* Returns 0 if the file is not a pack. */
static uint64_t pack_id_of(const char *path) {
        const char *slash = path ? strrchr(path, '/') : NULL;

        return slash && strstr(slash, PACK_SUFFIX) ? strtoull(slash + 1, NULL, 10) : 0;
}

void sim_offline_note_flip(struct sim_verdict *verdict, const char *path) {
        const size_t next = verdict->n_flipped_packs % ELEMENTSOF(verdict->flipped_packs);
        const uint64_t id = pack_id_of(path);

        if (id == 0)
                return;
        verdict->flipped_packs[next] = id;
        verdict->n_flipped_packs++;
}

static bool is_flipped_pack(const struct sim_verdict *verdict, const char *path) {
        const uint64_t id = pack_id_of(path);

        for (size_t i = 0; id != 0 && i < ELEMENTSOF(verdict->flipped_packs); i++)
                if (verdict->flipped_packs[i] == id)
                        return true;
        return false;
}

static void on_finding(void *userdata, const struct verify_finding *f) {
        const struct inspection *i = userdata;

        if (f->is_damage && is_flipped_pack(i->verdict, f->path))
                sim_skipped(i->verdict, "damage");
        else if (f->is_damage)
                sim_violation(i->verdict,
                              "damage",
                              "after a crash of %s, log verify finds at byte %" PRIu64 " of %s: %s",
                              i->name,
                              f->pos,
                              f->path,
                              f->what);
}

/* The tool also replays entries that are not committed, which the other checkers must not see. Returns the old observer. */
static struct state_observer *swap_observer(struct state_observer *o) {
#ifdef DRMQ_PLANTED_BUGS
        struct state_observer *old = state_observer;

        state_observer = o;
        return old;
#else
        return o;
#endif
}

void sim_offline_check(struct sim_verdict *verdict,
                       struct sim_disk *disk,
                       const char *dir,
                       const char *name) {
        static const struct verify_events events = { .on_finding = on_finding };
        _cleanup_(sim_disk_freep) struct sim_disk *copy = NULL;
        struct inspection inspection = { verdict, name };
        struct state_observer *observer;
        struct verify_sums sums;
        int r;

        if (sim_disk_has_flipped(disk, dir))
                return;

        (void) sim_disk_clone(disk, /* seed= */ 1, &copy);
        observer = swap_observer(NULL);
        r = verify_directory(sim_disk_io(copy), dir, &events, &inspection, &sums);
        (void) swap_observer(observer);
        if (r < 0 && r != -ENOENT && r != -ENOTDIR) /* or it crashed during its first start */
                sim_violation(verdict, "damage", "log verify fails on %s with %d", name, r);
}
