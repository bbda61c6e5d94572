/* SPDX-License-Identifier: Apache-2.0 */

#include "offline/overlay.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "log/datadir.h"
#include "log/intent.h"
#include "log/journal/replay.h"
#include "log/recovery.h"
#include "offline/draft.h"

#define READ_ATTEMPTS 4u

struct overlay {
        struct io *io;
        char *dir;
        struct draft *draft;
        struct datadir_info info;
        struct overlay_shard shards[DATADIR_SHARDS_MAX]; /* in the order of info.shards */
        const char *journal_damage;
        bool journal_is_lost;
};

/* A running node changes its journal and its mark while they are read. Damage therefore counts only if
 * two attempts in a row read the same. */
static int read_journal(struct overlay *o, struct journal_patches *patches) {
        uint64_t previous = UINT64_MAX;

        for (unsigned i = 0; i < READ_ATTEMPTS; i++) {
                uint64_t seen;
                int r;

                r = datadir_read(o->io, o->dir, &o->info);
                if (r < 0 || !(o->info.journal_mark > 0 || o->info.is_guessed) ||
                    BUG(JOURNAL_UNSEEN))
                        return r;
                r = journal_read(o->io, o->dir, o->info.journal_mark, patches);
                if (r == -ENOENT && o->info.is_guessed)
                        return 0;
                if (r < 0 ? r != -ENOENT && r != -EBADMSG : !patches->damage)
                        return r;

                seen = (uint64_t) o->info.journal_mark << 32 | patches->checksum;
                if (seen == previous) {
                        o->journal_damage = r == -ENOENT ? "is missing" : patches->damage;
                        o->journal_is_lost = r < 0;
                        return 0;
                }
                previous = seen;
                journal_patches_done(patches);
        }
        return 0;
}

static int replay_journal(struct overlay *o) {
        _cleanup_(journal_patches_done) struct journal_patches patches = {};
        int r = read_journal(o, &patches);

        draft_begin(o->draft);
        for (size_t i = 0; r >= 0 && i < patches.n; i++) {
                _cleanup_(io_file_unrefp) struct io_file *file = NULL;
                const struct journal_patch *p = patches.items + i;

                if (!p->differs)
                        continue;
                r = io_open(o->io, p->path, IO_OPEN_WRITE, &file);
                if (r >= 0)
                        r = io_pwrite(file, p->data, p->n_bytes, p->row.run_pos);
                else if (r == -ENOENT) /* a running node has removed it */
                        r = 0;
        }
        draft_end(o->draft, /* keep= */ true);
        return r;
}

/* Here and below, a shard that recovery fails on stays as it is, and the tool reports what is wrong. */
static int carry_out_intent(struct overlay *o, struct overlay_shard *s) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(o->dir, s->number);
        _cleanup_(mem_freep) char *path = dir ? mem_asprintf("%s/" HARDSTATE_FILE_NAME, dir) : NULL;
        struct io_file *file = NULL;
        struct hardstate h;
        int r;

        draft_begin(o->draft);
        r = path ? hardstate_open(o->io, path, &file, &h) : -ENOMEM;
        if (r >= 0)
                r = intent_carry_out(o->io, dir, s->number, file, &h);
        io_file_unref(file);
        s->has_intent = r > 0;
        draft_end(o->draft, /* keep= */ s->has_intent);
        return r == -ENOMEM ? r : 0;
}

/* Sets @ret_last_index to where the log seems to end, also if it is damaged. */
static int
cut_incomplete_write(struct overlay *o, struct overlay_shard *s, uint64_t *ret_last_index) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(o->dir, s->number);
        struct recovered *found = NULL;
        int r;

        draft_begin(o->draft);
        r = dir ? recovery_run(o->io, dir, s->number, /* tracer= */ NULL, &found) : -ENOMEM;
        *ret_last_index = r >= 0 ? found->last_index : 0;
        if (r >= 0 && found->report.n_damaged_regions == 0 && !found->report.tail_is_damaged)
                s->end_index = found->last_index;
        if (r >= 0 && found->report.cut_index > 0) {
                const struct segment *newest = found->segments[found->n_segments - 1];

                s->cut_path = mem_strdup(newest->path);
                s->cut_pos = newest->end_pos;
                s->cut_index = found->report.cut_index;
                s->lost_index = found->report.lost_index;
                r = s->cut_path ? 0 : -ENOMEM;
        }
        recovered_free(found);
        draft_end(o->draft, /* keep= */ s->cut_path);
        s->is_recovered = r != -ENOMEM;
        return s->is_recovered ? 0 : r;
}

/* A write that a running node completes during recovery looks like damage. As with the journal, damage
 * counts only if two attempts in a row find the same. */
static int recover_shard(struct overlay *o, struct overlay_shard *s) {
        uint64_t previous = UINT64_MAX;

        s->end_index = UINT64_MAX;
        for (unsigned i = 0; i < READ_ATTEMPTS; i++) {
                uint64_t seen;
                const int r = cut_incomplete_write(o, s, &seen);

                if (r < 0 || s->end_index != UINT64_MAX || s->cut_path || seen == previous)
                        return r;
                previous = seen;
        }
        return 0;
}

int overlay_new(struct io *io, const char *dir, struct overlay **ret) {
        _cleanup_(overlay_freep) struct overlay *o = NULL;
        int r;

        *ret = NULL;
        if (draft_userdata(io))
                return 0;

        o = new0(struct overlay, 1);
        if (!o)
                return -ENOMEM;
        o->io = io;
        o->dir = mem_strdup(dir);
        r = o->dir ? draft_new(io, o, &o->draft) : -ENOMEM;
        if (r >= 0)
                r = replay_journal(o);
        for (size_t i = 0; r >= 0 && i < o->info.n_shards && !BUG(OFFLINE_RAW); i++) {
                o->shards[i].number = o->info.shards[i];
                r = carry_out_intent(o, o->shards + i);
        }
        if (r >= 0)
                *ret = TAKE_PTR(o);
        return r;
}

struct overlay *overlay_free(struct overlay *o) {
        if (!o)
                return NULL;

        draft_free(o->draft);
        for (size_t i = 0; i < o->info.n_shards; i++)
                mem_free(o->shards[i].cut_path);
        mem_free(o->dir);
        return mem_free(o);
}

const char *overlay_journal_damage(const struct io *io, bool *ret_is_lost) {
        const struct overlay *o = draft_userdata(io);

        *ret_is_lost = o->journal_is_lost;
        return o->journal_damage;
}

int overlay_recover_shard(struct io *io, uint64_t number, const struct overlay_shard **ret) {
        struct overlay *o = draft_userdata(io);

        for (size_t i = 0; i < o->info.n_shards && !BUG(OFFLINE_RAW); i++) {
                struct overlay_shard *s = o->shards + i;

                if (s->number != number)
                        continue;
                if (ret)
                        *ret = s;
                return (s->is_recovered ? 0 : recover_shard(o, s)) ?: 1;
        }
        return 0;
}
