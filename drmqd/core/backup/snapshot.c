/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Snapshots: made, listed, deleted. Reading them is snapshot-read.c.
 *
 *  I1  Shards are closed one after the other, the one with metadata last: a topic that has messages
 *      in the snapshot is in it, and what was acknowledged before the request is in a closed
 *      segment. A replica may not have it yet, wherever it is led: before it is closed it has.
 *  I2  What is under snapshots/ is whole and synced: it is made under incoming/ and renamed. A start
 *      removes what is under incoming/.
 *  I3  Segments are linked newest first: where one has gone meanwhile (retention drops the oldest
 *      first), all before it have gone too. It is not a snapshot then: that they were to go may be
 *      decided behind its end.
 *  I4  No path comes from a client: names are checked, files have numbers.
 *  I5  What is linked is never written to again. A follower's log may be cut, or replaced, until all is
 *      linked, and begins at its end then: where the newest file is still the one that was closed, so
 *      are all before it, and checkpoints are of the same entries.
 *  I6  A shard's store is referenced in the same event as its segments are listed, so the two fit together
 *      and the cleaner unlinks none of its packs. A store that lacks a file is not backed up.
 *  I7  While shards are being closed, the transactions that this node coordinates do not end, unless that
 *      takes long. Those of other nodes can be split, which a restore detects (offline/transactions.h).
 *      A part of a backup of the cluster relies on that backup's pause instead (backup.h).
 *  I8  A snapshot that is part of a backup of the cluster closes no segment. An open segment is
 *      linked as it is. I1 and I5 apply only to the entries that it has at that time, and its later
 *      entries are not part of the snapshot.
 */
#include "drmqd/core/backup/snapshot.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "base/text/parse.h"
#include "drmqd/core/backup/backup.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/transactions/transactions.h"
#include "log/checkpoint.h"
#include "log/segments/segment.h"
#include "log/store/store.h"

/* A temporary snapshot that nobody reads for so long belongs to nobody any more. */
#define TEMPORARY_USEC (15 * USEC_PER_MINUTE)
/* A log that waits so long for room to close its file may wait for ever. */
#define ROOM_USEC (5 * USEC_PER_SEC)
/* How long, and how often, to look whether the decided transactions are complete (I7). */
#define ENDING_USEC_MAX (500 * USEC_PER_MSEC)
#define ENDING_POLL_USEC (2 * USEC_PER_MSEC)
#define CONTENTS_BYTES_MAX MANIFEST_BYTES_MAX

/* ---- What is held ---- */

static struct snapshot *snapshot_free(struct snapshot *s) {
        if (!s)
                return NULL;

        list_remove(&s->link);
        mem_free(s->name);
        manifest_free(s->contents);
        return mem_free(s);
}
DEFINE_CLEANUP(struct snapshot *, snapshot_free)

/* Takes @contents on success; it may be NULL. */
static int snapshot_new(const char *name, struct manifest *contents, struct snapshot **ret) {
        _cleanup_(snapshot_freep) struct snapshot *s = new0(struct snapshot, 1);

        if (!s)
                return -ENOMEM;
        list_init(&s->link);
        s->name = mem_strdup(name);
        if (!s->name)
                return -ENOMEM;

        s->contents = contents;
        *ret = TAKE_PTR(s);
        return 0;
}

struct snapshot *snapshot_find(struct snapshots *s, const char *name) {
        LIST_FOREACH(&s->held, i, struct snapshot, link)
                if (!i->is_going && streq(i->name, name))
                        return i;
        return NULL;
}

static void snapshots_set_expiry(struct snapshots *s) {
        usec_t next = USEC_INFINITY;

        LIST_FOREACH(&s->held, i, struct snapshot, link)
                if (i->contents && i->contents->is_temporary && !i->is_going)
                        next = MIN(next, usec_add(i->used_usec, TEMPORARY_USEC));
        if (next == USEC_INFINITY)
                io_timer_cancel(s->broker->io, &s->expiry);
        else
                /* without memory for it the next snapshot tries again */
                (void) io_timer_set(s->broker->io, &s->expiry, next);
}

static void snapshots_insert(struct snapshots *s, struct snapshot *snapshot) {
        struct list *before = &s->held;

        LIST_FOREACH(&s->held, i, struct snapshot, link) {
                if (strcmp(i->name, snapshot->name) > 0)
                        break;
                before = &i->link;
        }
        list_prepend(before, &snapshot->link);
        snapshot->used_usec = io_now(s->broker->io);
        s->n_held++;
        snapshots_set_expiry(s);
}

static uint64_t shard_first_index(const struct broker *b, uint64_t shard) {
        const struct shard *s = broker_find_shard(b, shard);

        return s ? shard_log_first_index(s->log) : UINT64_MAX;
}

/* Sets @is_shared for the files that the node's stores still use. */
static void mark_stored(const struct broker *b, const struct manifest *m, bool *is_shared) {
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct store *store = shard_log_store(b->shards[i]->log);
                const uint64_t shard = b->shards[i]->number;

                for (size_t k = 0; k < store->n_packs; k++) {
                        const struct pack_info *p = &store->packs[k]->info;
                        const struct manifest_file *files[] = {
                                manifest_find_file(m, shard, MANIFEST_PACK, p->id),
                                manifest_find_file(m, shard, MANIFEST_PACK_SEGMENT, p->id),
                                p->has_segment ? manifest_find_file(
                                                         m, shard, MANIFEST_SEGMENT, p->first_index)
                                               : NULL,
                        };

                        for (size_t n = 0; n < ELEMENTSOF(files); n++)
                                if (files[n])
                                        is_shared[files[n] - m->files] = true;
                }
        }
}

/* What the log no longer holds of it. @but: what is in there is counted already; NULL: nothing. */
static uint64_t snapshot_pinned_bytes(const struct broker *b,
                                      const struct snapshot *snapshot,
                                      const struct list *but) {
        _cleanup_(mem_freep) bool *is_shared = NULL;
        uint64_t n = 0;

        if (!snapshot->contents)
                return 0;
        is_shared = new0(bool, snapshot->contents->n_files + 1);
        if (is_shared) /* without memory, the result is too high */
                mark_stored(b, snapshot->contents, is_shared);
        for (size_t i = 0; i < snapshot->contents->n_files; i++) {
                const struct manifest_file *f = snapshot->contents->files + i;
                const bool is_pack = f->kind == MANIFEST_PACK || f->kind == MANIFEST_PACK_SEGMENT;
                bool is_counted = false;

                if (f->kind == MANIFEST_SEGMENT ? f->index >= shard_first_index(b, f->shard)
                                                : !is_pack)
                        continue;
                if (is_shared && is_shared[i])
                        continue;
                if (but)
                        LIST_FOREACH((struct list *) but, other, struct snapshot, link) {
                                const struct manifest_shard *s;

                                if (other == snapshot)
                                        break;
                                s = other->contents ? manifest_find_shard(other->contents, f->shard)
                                                    : NULL;
                                is_counted = is_counted || (s && manifest_find_file(other->contents,
                                                                                    f->shard,
                                                                                    f->kind,
                                                                                    f->index));
                        }
                if (!is_counted)
                        n += f->n_bytes;
        }
        return n;
}

size_t snapshots_held(const struct broker *b, uint64_t *ret_pinned_bytes) {
        const struct snapshots *s = b->snapshots;
        uint64_t n = 0;

        LIST_FOREACH((struct list *) &s->held, i, struct snapshot, link)
                n += snapshot_pinned_bytes(b, i, &s->held);
        *ret_pinned_bytes = n;
        return s->n_held;
}

static void
fill_snapshot(const struct broker *b, const struct snapshot *snapshot, Drmq__Proto__Snapshot *a) {
        const struct manifest *m = snapshot->contents;

        drmq__proto__snapshot__init(a);
        a->name = snapshot->name;
        a->is_damaged = !m;
        if (!m)
                return;
        a->created_ms = m->created_ms;
        a->n_files = m->n_files;
        a->n_bytes = m->n_bytes;
        a->is_temporary = m->is_temporary;
        a->pinned_bytes = snapshot_pinned_bytes(b, snapshot, /* but= */ NULL);
}

/* ---- Making ---- */

struct linked_segment {
        uint64_t first_index;
        uint64_t last_index;
        uint64_t n_bytes; /* the file may be longer for a moment */
        uint64_t generation;
        uint32_t salt;
};

struct linked_shard {
        uint64_t number;
        bool is_being_made; /* it was when it was closed, as far as is known here */
        bool is_vacant;     /* likewise, and it had no leader to catch up with */
        char *dir;
        uint64_t term;
        struct linked_segment *segments; /* ascending */
        size_t n_segments;               /* may be 0 if there is a store */
        uint64_t first_index, last_index;
        struct store *store;          /* I6; NULL: the shard has none */
        bool ends_open;               /* I8 */
        struct segment_footer footer; /* for the open segment */
};

struct snapshot_making {
        struct io_job job;
        struct snapshots *snapshots;
        struct io *io;
        struct request *request; /* NULL: it has been answered */
        usec_t begun_usec;
        size_t n_left;   /* shards that are not closed yet: the first so many */
        bool is_reading; /* the next one is catching up with what was acknowledged */
        bool has_all;    /* it has */
        bool is_rolling; /* it is being closed */
        struct shard_read read;
        struct io_timer room_timer;   /* while it is being closed */
        struct io_timer ending_timer; /* I7 */
        char *root;                   /* the node's directory */
        char *incoming_dir;           /* "ROOT/incoming" */
        char *making_dir;             /* "ROOT/incoming/snapshot-NAME" */
        char *to;                     /* "ROOT/snapshots/NAME" */
        bool has_home;
        bool is_part;     /* of a backup of the cluster; I8 */
        bool is_unwanted; /* it is deleted as soon as it is made */
        /* ascending by number, and closed from the last on (I1); then as their files are listed */
        struct linked_shard *shards;
        size_t n_shards;
        struct manifest *contents;
};

static struct snapshot_making *making_free(struct snapshot_making *m) {
        if (!m)
                return NULL;

        if (m->is_reading)
                shard_read_cancel(&m->read);
        io_timer_cancel(m->io, &m->room_timer);
        io_timer_cancel(m->io, &m->ending_timer);
        for (size_t i = 0; i < m->n_shards; i++) {
                mem_free(m->shards[i].dir);
                mem_free(m->shards[i].segments);
                store_unref(m->shards[i].store);
        }
        mem_free(m->shards);
        mem_free(m->root);
        mem_free(m->incoming_dir);
        mem_free(m->making_dir);
        mem_free(m->to);
        manifest_free(m->contents);
        return mem_free(m);
}
DEFINE_CLEANUP(struct snapshot_making *, making_free)

/* The folder of all snapshots; its name is synced once. */
static int make_home(const struct snapshot_making *m) {
        int r;

        if (m->has_home)
                return 0;
        r = io_mkdir(m->io, m->snapshots->dir);
        return r < 0 && r != -EEXIST ? r : io_sync_dir(m->io, m->root);
}

/* Links one file of a shard. Return: 1; 0 it is not there. */
static int
link_file(struct snapshot_making *m, const struct linked_shard *shard, const char *name) {
        _cleanup_(mem_freep) char *from = mem_asprintf("%s/%s", shard->dir, name);
        _cleanup_(mem_freep) char *to =
                mem_asprintf("%s/shard-%" PRIu64 "/%s", m->making_dir, shard->number, name);
        int r;

        if (!from || !to)
                return -ENOMEM;
        r = io_link(m->io, from, to);
        return r == -ENOENT ? 0 : r < 0 ? r : 1;
}

static int link_indexed(struct snapshot_making *m,
                        const struct linked_shard *shard,
                        uint64_t i,
                        const char *suffix) {
        _cleanup_(mem_freep) char *name = mem_asprintf("%020" PRIu64 "%s", i, suffix);

        return name ? link_file(m, shard, name) : -ENOMEM;
}

/* Return: 0; -ENODATA one has gone (I3). */
static int link_segments(struct snapshot_making *m, const struct linked_shard *shard) {
        for (size_t i = shard->n_segments; i > 0; i--) {
                const uint64_t first_index = shard->segments[i - 1].first_index;
                int r;

                r = link_indexed(m, shard, first_index, ".log");
                if (r <= 0)
                        return r < 0 ? r : -ENODATA;
                if (shard->ends_open && i == shard->n_segments)
                        continue; /* its index would have later entries */
                r = link_indexed(m, shard, first_index, ".idx");
                if (r < 0)
                        return r;
        }
        return 0;
}

/* Return: 0; -EUCLEAN a file is missing (I6). */
static int
link_store(struct snapshot_making *m, const struct linked_shard *shard, const char *to_dir) {
        for (size_t i = 0; i < shard->store->n_packs; i++) {
                const struct pack_info *p = &shard->store->packs[i]->info;
                int r;

                r = link_indexed(m, shard, p->id, PACK_SUFFIX);
                if (r > 0 && p->has_segment)
                        r = link_indexed(m, shard, p->id, PACK_SEGMENT_SUFFIX);
                if (r <= 0)
                        return r < 0 ? r : -EUCLEAN;
        }
        return store_save(m->io, to_dir, shard->store);
}

/* Checkpoints of what the segments hold; at least one where they do not begin with the first
 * entry. */
static int link_checkpoints(struct snapshot_making *m,
                            const struct linked_shard *shard,
                            uint64_t *ret_newest) {
        static const char prefix[] = "checkpoint-";
        const uint64_t last_index = shard->last_index;
        uint64_t newest = 0;
        char **names;
        size_t n;
        int r;

        r = io_list(m->io, shard->dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                uint64_t index;
                char *end;

                if (strncmp(names[i], prefix, sizeof(prefix) - 1) != 0 ||
                    strlen(names[i]) != sizeof(prefix) - 1 + 20)
                        continue;
                index = 0;
                for (end = names[i] + sizeof(prefix) - 1; *end >= '0' && *end <= '9'; end++)
                        index = index * 10 + (uint64_t) (*end - '0');
                if (*end || index == 0 || index > last_index)
                        continue;
                r = link_file(m, shard, names[i]);
                if (r > 0)
                        newest = MAX(newest, index);
        }
        io_names_free(names, n);
        if (r < 0)
                return r;
        if (newest + 1 < shard->first_index)
                return -ENODATA;

        *ret_newest = newest;
        return 0;
}

/* I5. Return: 0; -ENODATA. */
static int check_newest(const struct snapshot_making *m, const struct linked_shard *shard) {
        const struct linked_segment *newest = shard->segments + shard->n_segments - 1;
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        int r;

        r = segment_open(m->io, shard->dir, shard->number, newest->first_index, IO_OPEN_READ, &s);
        if (r == -EBADMSG)
                return 0; /* it has rotted: nobody wrote it anew */
        if (r < 0)
                return r == -ENOENT ? -ENODATA : r;

        return s->header.generation == newest->generation && s->header.salt == newest->salt
                       ? 0
                       : -ENODATA;
}

/* What belongs to the snapshot of a file that was linked. */
static uint64_t
linked_bytes(const struct linked_shard *shard, const char *name, uint64_t size_bytes) {
        uint64_t first_index, id;

        if (shard->store && pack_name_parse(name, &id) && strstr(name, PACK_SEGMENT_SUFFIX))
                for (size_t i = 0; i < shard->store->n_packs; i++)
                        if (shard->store->packs[i]->info.id == id)
                                return MIN(size_bytes,
                                           (uint64_t) shard->store->packs[i]->info.data_bytes);
        if (!segment_name_parse(name, &first_index))
                return size_bytes;
        for (size_t i = 0; i < shard->n_segments; i++)
                if (shard->segments[i].first_index == first_index)
                        return shard->segments[i].n_bytes;
        return size_bytes;
}

/* What has been linked, with its sizes. */
static int list_files(struct snapshot_making *m, const struct linked_shard *shard) {
        _cleanup_(mem_freep) char *dir =
                mem_asprintf("%s/shard-%" PRIu64, m->making_dir, shard->number);
        char **names;
        size_t n;
        int r;

        if (!dir)
                return -ENOMEM;
        r = io_list(m->io, dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, names[i]);
                _cleanup_(mem_freep) char *listed =
                        mem_asprintf("shard-%" PRIu64 "/%s", shard->number, names[i]);
                struct io_stat st;

                r = path && listed ? io_stat(m->io, path, &st) : -ENOMEM;
                if (r >= 0)
                        r = manifest_add_file(
                                m->contents, listed, linked_bytes(shard, names[i], st.size_bytes));
        }
        io_names_free(names, n);
        return r;
}

static int compare_shards(const void *a, const void *b) {
        return manifest_compare_shards(((const struct linked_shard *) a)->number,
                                       ((const struct linked_shard *) b)->number);
}

/* Everything below the folder that is being made. Contents come first: a file system that commits all
 * or nothing has the links on the disk with them, and each folder costs nothing more. */
static int sync_all(const struct snapshot_making *m) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < m->n_shards; i++) {
                _cleanup_(mem_freep) char *dir =
                        mem_asprintf("%s/shard-%" PRIu64, m->making_dir, m->shards[i].number);

                r = dir ? io_sync_dir(m->io, dir) : -ENOMEM;
        }
        return r < 0 ? r : io_sync_dir(m->io, m->making_dir);
}

static int write_synced(struct io *io, const char *path, const void *data, size_t n) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        r = io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        if (r >= 0)
                r = io_pwrite(file, data, n, /* pos= */ 0);
        return r < 0 ? r : io_fdatasync(file);
}

/* I8. With a relaxed log.sync, the entries may not be on disk yet. */
static int write_footer(struct snapshot_making *m, const struct linked_shard *shard) {
        const struct linked_segment *last = shard->segments + shard->n_segments - 1;
        _cleanup_(mem_freep) char *dir =
                mem_asprintf("%s/shard-%" PRIu64, m->making_dir, shard->number);
        _cleanup_(mem_freep) char *segment =
                dir ? segment_path(dir, last->first_index, ".log") : NULL;
        _cleanup_(mem_freep) char *path =
                segment ? mem_asprintf("%s" SNAPSHOT_FOOTER_SUFFIX, segment) : NULL;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        uint8_t footer[SEGMENT_FOOTER_BYTES];
        int r;

        segment_footer_encode(&shard->footer, last->salt, footer);
        r = path ? io_open(m->io, segment, IO_OPEN_WRITE, &file) : -ENOMEM;
        if (r >= 0)
                r = io_fdatasync(file);
        return r < 0 ? r : write_synced(m->io, path, footer, sizeof(footer));
}

static int write_contents(struct snapshot_making *m) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" MANIFEST_CONTENTS_NAME, m->making_dir);
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = CONTENTS_BYTES_MAX };
        const int r = path ? manifest_format(m->contents, &w) : -ENOMEM;

        return r < 0 ? r : write_synced(m->io, path, w.data, w.size);
}

static int remove_step(struct io *io, const char *path);
static int snapshots_remove(struct snapshots *s, struct snapshot *snapshot, struct request *r);

/* Removes what an attempt before this one left. */
static int remove_all(struct io *io, const char *path) {
        int r;

        do
                r = remove_step(io, path);
        while (r > 0);
        return r;
}

static int making_run(struct io_job *job) {
        struct snapshot_making *m = CONTAINER_OF(job, struct snapshot_making, job);
        int r;

        r = remove_all(m->io, m->making_dir);
        if (r >= 0)
                r = make_home(m);
        if (r >= 0)
                r = io_mkdir(m->io, m->making_dir);
        for (size_t i = 0; r >= 0 && i < m->n_shards; i++) {
                struct linked_shard *shard = m->shards + i;
                struct manifest_shard s = { .shard = shard->number, .term = shard->term };
                _cleanup_(mem_freep) char *dir =
                        mem_asprintf("%s/shard-%" PRIu64, m->making_dir, shard->number);

                r = dir ? io_mkdir(m->io, dir) : -ENOMEM;
                if (r >= 0)
                        r = link_segments(m, shard);
                if (r >= 0)
                        r = link_checkpoints(m, shard, &s.checkpoint_index);
                if (r >= 0 && shard->n_segments > 0)
                        r = check_newest(m, shard);
                if (r >= 0 && shard->store)
                        r = link_store(m, shard, dir);
                if (r < 0)
                        break;
                s.first_index = shard->first_index;
                s.last_index = shard->last_index;
                r = manifest_add_shard(m->contents, &s);
        }
        qsort(m->shards, m->n_shards, sizeof(m->shards[0]), compare_shards);
        for (size_t i = 0; r >= 0 && i < m->n_shards; i++) {
                r = list_files(m, m->shards + i);
                if (r >= 0 && m->shards[i].ends_open)
                        r = write_footer(m, m->shards + i);
        }
        if (r >= 0)
                r = write_contents(m);
        if (r >= 0)
                r = sync_all(m);
        if (r >= 0)
                r = io_rename(m->io, m->making_dir, m->to); /* I2 */
        if (r >= 0)
                r = io_sync_dir(m->io, m->snapshots->dir);
        if (r < 0)
                (void) remove_all(m->io, m->making_dir); /* or the next start */
        return r;
}

static void making_refuse(struct snapshot_making *m, int error) {
        struct request *r = TAKE_PTR(m->request);

        if (!r)
                return;
        if (error == -ENODATA)
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             "The log changed while the snapshot was being created; try again");
        else if (error == -ESTALE && m->n_left > 0)
                request_fail(
                        r,
                        DRMQ_ERROR_BUSY,
                        "This node may be missing data of shard %" PRIu64
                        " because it cannot reach a leader or lags far behind. Try again, or use "
                        "another node. If no other node is left, stop this one and back up its "
                        "data directory as it is with --dir",
                        m->shards[m->n_left - 1].number);
        else if (error == -EUCLEAN)
                request_fail(r,
                             DRMQ_ERROR_DAMAGED,
                             "A pack or a manifest is missing or corrupt, so the snapshot would be "
                             "incomplete; run drmqctl log verify for details");
        else if (error == -EBADMSG)
                request_fail(r,
                             DRMQ_ERROR_DAMAGED,
                             "The end of the log is corrupt; run drmqctl status for details");
        else
                request_fail(r,
                             drmq_error_from_errno(error),
                             "The snapshot cannot be created: %s",
                             strerrordesc_np(-error));
}

static void making_answer(struct snapshot_making *m, const struct snapshot *snapshot) {
        Drmq__Proto__SnapshotCreateResponse answer = DRMQ__PROTO__SNAPSHOT_CREATE_RESPONSE__INIT;
        struct request *r = TAKE_PTR(m->request);
        Drmq__Proto__Snapshot s;

        if (!r)
                return;
        if (m->is_part) {
                backup_step_answer(r);
                return;
        }
        fill_snapshot(r->broker, snapshot, &s);
        answer.snapshot = &s;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* Once for each reason: who was told to try again does so for a while. */
static void making_trace_failure(const struct snapshot_making *m, int error) {
        struct snapshots *s = m->snapshots;
        const uint64_t token = m->contents->token;

        if (token != 0 && token == s->failed_token && error == s->failure)
                return;

        s->failed_token = token;
        s->failure = error;
        trace(s->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_SNAPSHOT_FAILED,
              FIELDS(FIELD_ERROR(error)),
              "Snapshot %s was not created: %s",
              m->contents->name,
              error == -ESTALE    ? "this node may be missing acknowledged data"
              : error == -EUCLEAN ? "a pack or a manifest is missing or corrupt"
                                  : strerrordesc_np(-error));
}

/* Ends it; frees @m. */
static void making_end(struct snapshot_making *m, int error) {
        struct snapshots *s = m->snapshots;
        struct broker *b = s->broker;
        struct snapshot *snapshot = NULL;

        transactions_resume(b->transactions);
        if (error >= 0)
                error = snapshot_new(m->contents->name, m->contents, &snapshot);
        if (error < 0) {
                making_trace_failure(m, error);
                making_refuse(m, error);
        } else {
                m->contents = NULL;
                s->has_home = true;
                snapshots_insert(s, snapshot);
                trace(b->tracer,
                      LOG_INFO,
                      DRMQ_MESSAGE_SNAPSHOT_CREATED,
                      FIELDS(FIELD_FILE(m->to)),
                      "Snapshot %s was created: %zu files, %" PRIu64 " bytes, in %" PRIu64 " us",
                      snapshot->name,
                      snapshot->contents->n_files,
                      snapshot->contents->n_bytes,
                      usec_sub(io_now(b->io), m->begun_usec));
                making_answer(m, snapshot);
                if (m->is_unwanted) /* without memory, it expires */
                        (void) snapshots_remove(s, snapshot, /* r= */ NULL);
        }
        s->making = making_free(m);
}

static void making_done(struct io_job *job, int r) {
        struct snapshot_making *m = CONTAINER_OF(job, struct snapshot_making, job);
        struct broker *b = m->snapshots->broker;

        making_end(m, r);
        broker_settle(b);
}

/* I8. Returns -EAGAIN if an entry is in flight, which can only be one of Raft's own. */
static int
take_open_segment(struct linked_shard *s, const struct shard *shard, struct shard_log_segment *g) {
        if (shard->install || g->last_index != shard_log_last_index(shard->log) ||
            (g->last_index != shard->state->index && !s->is_being_made))
                return -EAGAIN;
        s->ends_open = g->last_index >= g->first_index;
        s->footer = (struct segment_footer){
                .last_index = g->last_index,
                .last_term = shard_log_last_term(shard->log),
                .commit_index = MIN(shard_log_commit_index(shard->log), g->last_index),
                .n_entries = g->last_index + 1 - g->first_index,
                .pos = g->used_bytes,
                .last_time_ms = g->last_time_ms,
        };
        g->n_bytes = g->used_bytes + SEGMENT_FOOTER_BYTES;
        return 0;
}

/* Notes which segments a shard has now. */
static int making_take_segments(struct snapshot_making *m, const struct shard *shard) {
        struct linked_shard *s = m->shards + m->n_left - 1;
        struct store *store = shard_log_store(shard->log);
        size_t n = shard_log_n_segments(shard->log);

        assert(s->number == shard->number);

        if (shard_is_pruned(shard))
                return -ESTALE;
        s->term = MAX(shard_log_term(shard->log), shard_log_last_term(shard->log));
        s->dir = mem_strdup(shard->dir);
        s->segments = new0(struct linked_segment, n + 1);
        if (!s->dir || !s->segments)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++) {
                struct shard_log_segment g;

                shard_log_segment(shard->log, i, &g);
                if (!g.is_closed && s->n_segments > 0 &&
                    g.first_index != s->segments[s->n_segments - 1].last_index + 1)
                        return -EBADMSG; /* a file between them is missing, or cannot be read */
                if (!g.is_closed && m->is_part && take_open_segment(s, shard, &g) < 0)
                        return -EAGAIN;
                if (g.is_closed || s->ends_open)
                        s->segments[s->n_segments++] = (struct linked_segment){
                                .first_index = g.first_index,
                                .last_index = g.last_index,
                                .n_bytes = g.n_bytes,
                                .generation = g.generation,
                                .salt = g.salt,
                        };
        }

        if (store->is_lost)
                return -EUCLEAN;
        for (size_t i = 0; i < store->n_packs; i++)
                if (store->packs[i]->health == PACK_UNREADABLE)
                        return -EUCLEAN;
        if (store->sequence > 0)
                s->store = store_ref(store);

        if (s->n_segments > 0) {
                s->first_index = s->segments[0].first_index;
                s->last_index = s->segments[s->n_segments - 1].last_index;
                return 0;
        }
        /* A follower may have moved all of its entries to the store. */
        s->last_index = shard_log_last_index(shard->log);
        s->first_index = s->last_index + 1;
        return s->store && s->last_index > 0 && store->last_index == s->last_index ? 0 : -ENODATA;
}

static bool is_being_made(const struct broker *b, uint64_t number) {
        const struct cluster_shard *s = cluster_shard(&broker_metadata_state(b)->cluster, number);

        return s && !cluster_shard_is_made(s);
}

static bool has_shard(const struct snapshot_making *m, uint64_t number) {
        for (size_t i = 0; i < m->n_shards; i++)
                if (m->shards[i].number == number)
                        return true;
        return false;
}

/* Whether a split has moved partitions to a shard that is here, or may have messages elsewhere, and that the
 * snapshot lacks. */
static bool making_lacks_child(const struct snapshot_making *m) {
        const struct broker *b = m->snapshots->broker;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];
                const struct moved *moved = &s->state->moved;

                if ((moved->origin != 0 && !has_shard(m, s->number)) ||
                    (moved->seed && !shard_is_alone(s) && !has_shard(m, moved->seed->child)))
                        return true;
        }
        return false;
}

/* Whether one that had nothing has begun since. What is known of that is up to date in the end: the shard that says
 * it is the last. */
static bool making_is_overtaken(const struct snapshot_making *m) {
        const struct broker *b = m->snapshots->broker;

        for (size_t i = m->n_left; i < m->n_shards; i++)
                if ((m->shards[i].is_being_made && !is_being_made(b, m->shards[i].number)) ||
                    (m->shards[i].is_vacant &&
                     !placement_is_vacant(broker_metadata_state(b), m->shards[i].number)))
                        return true;
        return false;
}

static void making_go_on(struct snapshot_making *m);

/* Without memory for the timer it waits for room without it. */
static void making_await_roll(struct snapshot_making *m) {
        m->is_rolling = true;
        (void) io_timer_set(m->io, &m->room_timer, usec_add(io_now(m->io), ROOM_USEC));
}

static void on_room_timer(struct io_timer *t, void *userdata) {
        struct snapshot_making *m = userdata;
        struct broker *b = m->snapshots->broker;
        const struct shard *shard = broker_find_shard(b, m->shards[m->n_left - 1].number);

        (void) t;
        if (shard && !shard_log_is_below_reserve(shard->log)) {
                making_await_roll(m); /* a slow disk */
                return;
        }
        making_end(m, -ENOSPC);
        broker_settle(b);
}

static void on_read(struct shard_read *read, int error) {
        struct snapshot_making *m = CONTAINER_OF(read, struct snapshot_making, read);

        m->is_reading = false;
        m->has_all = error >= 0;
        if (!m->has_all)
                making_end(m, error == -EIO ? error : -ESTALE);
        else if (making_is_overtaken(m) || making_lacks_child(m))
                making_end(m, -ENODATA);
        else
                making_go_on(m);
}

/* Closes shard after shard, then hands over to the job. */
static void making_go_on(struct snapshot_making *m) {
        struct broker *b = m->snapshots->broker;

        while (m->n_left > 0) {
                struct linked_shard *linked = m->shards + m->n_left - 1;
                struct shard *shard = broker_find_shard(b, linked->number);
                int r;

                if (!shard) {
                        making_end(m, -ENODATA); /* it went elsewhere meanwhile */
                        return;
                }
                /* It has nothing yet, and where a founder is away nobody leads it. */
                linked->is_being_made = is_being_made(b, shard->number);
                linked->is_vacant = !m->is_part && shard->raft && raft_leader(shard->raft) == 0 &&
                                    placement_is_vacant(broker_metadata_state(b), shard->number);
                if (!m->has_all && !m->is_part && !linked->is_being_made && !linked->is_vacant) {
                        m->is_reading = true;
                        shard_read_barrier(shard, &m->read, on_read);
                        return;
                }
                shard_log_leave_zeroes(shard->log);
                r = m->is_part ? 1 : shard_log_roll(shard->log);
                if (r == 0) {
                        making_await_roll(m);
                        return;
                }
                if (r == -EBUSY && shard_log_is_below_reserve(shard->log))
                        r = -ENOSPC; /* one that waits for room */
                if (r > 0)
                        r = making_take_segments(m, shard);
                if (r < 0) {
                        making_end(m, r == -EBUSY ? -EAGAIN : r);
                        return;
                }
                m->n_left--;
                m->has_all = false;
        }
        transactions_resume(b->transactions);
        if (m->is_part && m->request)
                backup_step_answer(TAKE_PTR(m->request));
        io_submit(m->io, IO_LANE_BACKGROUND, &m->job);
}

/* I7 */
static void making_begin(struct snapshot_making *m) {
        const usec_t now = io_now(m->io);

        if (now >= usec_add(m->begun_usec, ENDING_USEC_MAX) ||
            !transactions_are_ending(m->snapshots->broker->transactions) ||
            io_timer_set(m->io, &m->ending_timer, usec_add(now, ENDING_POLL_USEC)) < 0)
                making_go_on(m);
}

static void on_ending_timer(_unused_ struct io_timer *t, void *userdata) {
        struct snapshot_making *m = userdata;
        struct broker *b = m->snapshots->broker;

        making_begin(m);
        broker_settle(b);
}

void snapshots_on_rolled(struct broker *b, struct shard *s) {
        struct snapshot_making *m = b->snapshots ? b->snapshots->making : NULL;
        int r;

        if (!m || !m->is_rolling || m->shards[m->n_left - 1].number != s->number ||
            shard_log_is_rolling(s->log))
                return; /* the log goes from file to file by itself, too */

        m->is_rolling = false;
        io_timer_cancel(m->io, &m->room_timer);
        r = making_take_segments(m, s);
        if (r < 0) {
                making_end(m, r);
                return;
        }
        m->n_left--;
        m->has_all = false;
        making_go_on(m);
}

void snapshots_on_gone(struct broker *b, uint64_t shard) {
        struct snapshot_making *m = b->snapshots ? b->snapshots->making : NULL;

        if (m && (m->is_reading || m->is_rolling) && m->shards[m->n_left - 1].number == shard)
                making_end(m, -ENODATA);
}

static int making_new(struct snapshots *s,
                      const Drmq__Proto__SnapshotCreateRequest *q,
                      struct snapshot_making **ret) {
        _cleanup_(making_freep) struct snapshot_making *m = new0(struct snapshot_making, 1);
        const struct node_identity *id = datadir_identity(s->broker->datadir);
        const struct broker *b = s->broker;
        const char *root = datadir_path(b->datadir);

        if (!m)
                return -ENOMEM;
        m->snapshots = s;
        m->io = b->io;
        m->begun_usec = io_now(b->io);
        m->job.run = making_run;
        m->job.done = making_done;
        m->room_timer = (struct io_timer){ .on_timer = on_room_timer, .userdata = m };
        m->ending_timer = (struct io_timer){ .on_timer = on_ending_timer, .userdata = m };
        m->root = mem_strdup(root);
        m->incoming_dir = mem_asprintf("%s/incoming", root);
        m->making_dir = mem_asprintf("%s/incoming/snapshot-%s", root, q->name);
        m->to = mem_asprintf("%s/%s", s->dir, q->name);
        m->contents = new0(struct manifest, 1);
        m->shards = new0(struct linked_shard, b->n_shards + 1);
        if (!m->root || !m->incoming_dir || !m->making_dir || !m->to || !m->contents || !m->shards)
                return -ENOMEM;

        m->n_shards = m->n_left = b->n_shards;
        for (size_t i = 0; i < b->n_shards; i++)
                m->shards[i].number = b->shards[i]->number;

        memcpy(m->contents->name, q->name, strlen(q->name) + 1); /* it has been checked */
        m->contents->created_ms = MAX(io_wall_ms(b->io), INT64_C(0));
        m->contents->node_id = id->node_id;
        memcpy(m->contents->node_name, b->node_name, strnlen(b->node_name, MANIFEST_WORD_MAX));
        memcpy(m->contents->cluster_id, id->cluster_id, sizeof(id->cluster_id));
        memcpy(m->contents->incarnation, id->incarnation, sizeof(id->incarnation));
        memcpy(m->contents->version, b->version, strnlen(b->version, MANIFEST_WORD_MAX));
        m->has_home = s->has_home;
        m->contents->token = q->token;
        m->contents->is_temporary = q->is_temporary;
        *ret = TAKE_PTR(m);
        return 0;
}

/* Returns NULL after it has ended the request. */
static struct snapshot_making *making_admit(struct request *r,
                                            const Drmq__Proto__SnapshotCreateRequest *q) {
        struct snapshots *s = r->broker->snapshots;

        if (snapshot_find(s, q->name))
                request_fail(r, DRMQ_ERROR_SNAPSHOT_EXISTS, "Snapshot %s already exists", q->name);
        else if (s->making)
                request_fail(r, DRMQ_ERROR_BUSY, "Another snapshot is being created");
        else if (s->n_held >= r->broker->snapshots_max)
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY_SNAPSHOTS,
                             "The node already has %zu snapshots and allows no more "
                             "(limits.snapshots); delete one",
                             s->n_held);
        else if (making_new(s, q, &s->making) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else {
                s->making->request = r;
                return s->making;
        }
        return NULL;
}

/* All replicas catch up at once, because writers are waiting. */
static bool await_made_shards(struct request *r,
                              const uint64_t *shards,
                              size_t n,
                              void (*handler)(struct request *r)) {
        uint64_t made[DATADIR_SHARDS_MAX];
        size_t n_made = 0;

        for (size_t i = 0; i < MIN(n, ELEMENTSOF(made)); i++)
                if (!is_being_made(r->broker, shards[i]))
                        made[n_made++] = shards[i];
        return request_await(r, AWAITED_SHARDS, made, n_made, handler);
}

void snapshot_part_take(struct request *r,
                        const char *name,
                        const uint64_t *shards,
                        size_t n,
                        void (*handler)(struct request *r)) {
        Drmq__Proto__SnapshotCreateRequest q = DRMQ__PROTO__SNAPSHOT_CREATE_REQUEST__INIT;
        struct snapshot_making *m;

        if (await_made_shards(r, shards, n, handler))
                return;
        q.name = (char *) name;
        q.is_temporary = true;
        m = making_admit(r, &q);
        if (!m)
                return;
        m->is_part = true;
        if (n > m->n_shards) {
                making_end(m, -ENODATA);
                return;
        }
        m->n_shards = m->n_left = n;
        for (size_t i = 0; i < n; i++)
                m->shards[i].number = shards[i];
        making_go_on(m);
}

void snapshot_part_await(struct request *r, const char *name) {
        struct snapshots *s = r->broker->snapshots;

        if (s->making && !s->making->request && streq(s->making->contents->name, name))
                s->making->request = r;
        else if (snapshot_find(s, name))
                backup_step_answer(r);
        else
                request_fail(
                        r, DRMQ_ERROR_BUSY, "Its snapshot was not created; its log has the cause");
}

void snapshot_part_discard(struct snapshots *s, const char *name) {
        struct snapshot *found = snapshot_find(s, name);

        if (s->making && streq(s->making->contents->name, name))
                s->making->is_unwanted = true;
        else if (found) /* without memory, it expires */
                (void) snapshots_remove(s, found, /* r= */ NULL);
}

void handle_snapshot_create(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__SnapshotCreateRequest *q = NULL;
        Drmq__Proto__SnapshotCreateResponse answer = DRMQ__PROTO__SNAPSHOT_CREATE_RESPONSE__INIT;
        struct snapshots *s = r->broker->snapshots;
        struct snapshot_making *m;
        struct snapshot *found;
        Drmq__Proto__Snapshot a;

        if (!request_unpack(r, &drmq__proto__snapshot_create_request__descriptor, (void **) &q))
                return;
        if (!snapshot_name_is_valid(q->name)) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_NAME,
                             "\"%.100s\" is not a valid snapshot name: " SNAPSHOT_NAME_RULE,
                             q->name);
                return;
        }

        found = snapshot_find(s, q->name);
        if (found && q->token != 0 && found->contents && found->contents->token == q->token) {
                fill_snapshot(r->broker, found, &a); /* made, but the answer was lost */
                answer.snapshot = &a;
                request_answer(r, &answer, NULL, 0, NULL, 0);
                return;
        }
        m = making_admit(r, q);
        if (!m)
                return;
        transactions_pause(r->broker->transactions);
        making_begin(m);
}

/* ---- Deleting ---- */

struct removal {
        struct io_job job;
        struct list link;
        struct snapshots *snapshots;
        struct io *io;
        struct request *request;   /* NULL: nobody asked, or it has been answered */
        struct snapshot *snapshot; /* NULL: renamed away */
        char *from;
        char *incoming_dir;
        char *to; /* under incoming/ */
};

static struct removal *removal_free(struct removal *d) {
        if (!d)
                return NULL;

        list_remove(&d->link);
        mem_free(d->from);
        mem_free(d->incoming_dir);
        mem_free(d->to);
        return mem_free(d);
}

/* Removes one file or empty folder at or below @path. Return: 1; 0 nothing is left. */
static int remove_step(struct io *io, const char *path) {
        _cleanup_(mem_freep) char *child = NULL;
        struct io_stat st;
        char **names;
        size_t n;
        int r;

        r = io_stat(io, path, &st);
        if (r == -ENOENT)
                return 0;
        if (r < 0)
                return r;
        if (!st.is_dir) {
                r = io_unlink(io, path);
                return r < 0 ? r : 1;
        }

        r = io_list(io, path, &names, &n);
        if (r < 0)
                return r;
        if (n > 0)
                child = mem_asprintf("%s/%s", path, names[n - 1]);
        io_names_free(names, n);
        if (n > 0)
                return child ? remove_step(io, child) : -ENOMEM;

        r = io_rmdir(io, path);
        return r < 0 ? r : 1;
}

/* First away from where it could be found, then file by file: each a job of its own, so that others
 * have their turn (to unlink a large file takes a while). */
static int removal_run(struct io_job *job) {
        struct removal *d = CONTAINER_OF(job, struct removal, job);
        int r;

        if (!d->snapshot)
                return remove_step(d->io, d->to);

        r = remove_all(d->io, d->to);
        if (r >= 0)
                r = io_rename(d->io, d->from, d->to);
        if (r >= 0)
                r = io_sync_dir(d->io, d->incoming_dir);
        if (r >= 0)
                r = io_sync_dir(d->io, d->snapshots->dir);
        return r < 0 ? r : 1;
}

static void removal_answer(struct removal *d, int error) {
        Drmq__Proto__SnapshotDeleteResponse answer = DRMQ__PROTO__SNAPSHOT_DELETE_RESPONSE__INIT;
        struct request *r = TAKE_PTR(d->request);

        if (!r)
                return;
        if (error < 0)
                request_fail(r,
                             drmq_error_from_errno(error),
                             "The snapshot cannot be deleted: %s",
                             strerrordesc_np(-error));
        else
                request_answer(r, &answer, NULL, 0, NULL, 0);
}

static void removal_done(struct io_job *job, int r) {
        struct removal *d = CONTAINER_OF(job, struct removal, job);
        struct snapshots *s = d->snapshots;
        struct broker *b = s->broker;

        if (d->snapshot && r < 0)
                d->snapshot->is_going = false;
        else if (d->snapshot) {
                trace(b->tracer,
                      LOG_INFO,
                      DRMQ_MESSAGE_SNAPSHOT_DELETED,
                      FIELDS(FIELD_FILE(d->from)),
                      "Snapshot %s was deleted%s",
                      d->snapshot->name,
                      d->request ? "" : ": it was temporary and no client was reading it");
                d->snapshot = snapshot_free(d->snapshot);
                s->n_held--;
        }
        removal_answer(d, r);
        if (r > 0)
                io_submit(d->io, IO_LANE_BACKGROUND, &d->job);
        else
                removal_free(d); /* what is left goes at the next start */
        snapshots_set_expiry(s);
        broker_settle(b);
}

/* @r: may be NULL. Return: 0; -ENOMEM. */
static int snapshots_remove(struct snapshots *s, struct snapshot *snapshot, struct request *r) {
        const char *root = datadir_path(s->broker->datadir);
        struct removal *d = new0(struct removal, 1);

        if (!d)
                return -ENOMEM;
        list_init(&d->link);
        d->from = mem_asprintf("%s/%s", s->dir, snapshot->name);
        d->incoming_dir = mem_asprintf("%s/incoming", root);
        d->to = mem_asprintf("%s/incoming/deleted-%" PRIu64, root, s->n_removals);
        if (!d->from || !d->incoming_dir || !d->to) {
                removal_free(d);
                return -ENOMEM;
        }

        s->n_removals++;
        snapshot->is_going = true;
        d->snapshots = s;
        d->io = s->broker->io;
        d->request = r;
        d->snapshot = snapshot;
        d->job.run = removal_run;
        d->job.done = removal_done;
        list_append(&s->removals, &d->link);
        io_submit(d->io, IO_LANE_BACKGROUND, &d->job);
        return 0;
}

static void snapshots_on_expiry(struct io_timer *t, void *userdata) {
        struct snapshots *s = userdata;
        usec_t now = io_now(s->broker->io);

        (void) t;
        LIST_FOREACH(&s->held, i, struct snapshot, link)
                if (i->contents && i->contents->is_temporary && !i->is_going &&
                    usec_add(i->used_usec, TEMPORARY_USEC) <= now &&
                    snapshots_remove(s, i, /* r= */ NULL) < 0)
                        i->used_usec = now; /* later */
        snapshots_set_expiry(s);
}

void handle_snapshot_delete(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__SnapshotDeleteRequest *q = NULL;
        struct snapshot *snapshot;

        if (!request_unpack(r, &drmq__proto__snapshot_delete_request__descriptor, (void **) &q) ||
            backup_proxy(r, q->node_id, q))
                return;

        snapshot = snapshot_find(r->broker->snapshots, q->name);
        if (!snapshot)
                request_fail(
                        r, DRMQ_ERROR_UNKNOWN_SNAPSHOT, "There is no snapshot \"%.100s\"", q->name);
        else if (snapshots_remove(r->broker->snapshots, snapshot, r) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

/* ---- Listing ---- */

void handle_snapshot_list(struct request *r) {
        Drmq__Proto__SnapshotListResponse answer = DRMQ__PROTO__SNAPSHOT_LIST_RESPONSE__INIT;
        struct snapshots *s = r->broker->snapshots;
        _cleanup_(mem_freep) Drmq__Proto__Snapshot *answers =
                new (Drmq__Proto__Snapshot, s->n_held + 1);
        _cleanup_(mem_freep) Drmq__Proto__Snapshot **pointers =
                new (Drmq__Proto__Snapshot *, s->n_held + 1);
        size_t n = 0;

        if (!answers || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        LIST_FOREACH(&s->held, i, struct snapshot, link) {
                if (i->is_going)
                        continue;
                fill_snapshot(r->broker, i, answers + n);
                pointers[n] = answers + n;
                n++;
        }
        answer.snapshot = pointers;
        answer.n_snapshot = n;
        (void) snapshots_held(r->broker, &answer.pinned_bytes);
        answer.n_max = (uint32_t) r->broker->snapshots_max;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* ---- Life ---- */

/* The table of contents of one that is held. Return: 0, and NULL where it cannot be read. */
static int load_contents(struct io *io, const char *dir, const char *name, struct manifest **ret) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s/" MANIFEST_CONTENTS_NAME, dir, name);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(manifest_freep) struct manifest *m = NULL;
        _cleanup_(mem_freep) uint8_t *text = NULL;
        uint64_t n_bytes;
        ssize_t n;
        int r;

        *ret = NULL;
        if (!path)
                return -ENOMEM;
        r = io_open(io, path, IO_OPEN_READ, &file);
        if (r >= 0)
                r = io_file_size(file, &n_bytes);
        if (r < 0 || n_bytes > CONTENTS_BYTES_MAX)
                return 0;
        text = mem_alloc((size_t) n_bytes + 1);
        if (!text)
                return -ENOMEM;
        n = io_pread(file, text, (size_t) n_bytes, /* pos= */ 0, /* flags= */ 0);
        if (n < 0)
                return 0;
        r = manifest_parse(text, (size_t) n, &m, /* reterr_line= */ NULL);
        if (r == -ENOMEM)
                return r;
        if (r >= 0 && streq(m->name, name))
                *ret = TAKE_PTR(m);
        return 0;
}

static int snapshots_load(struct snapshots *s, const char *name) {
        _cleanup_(manifest_freep) struct manifest *contents = NULL;
        struct broker *b = s->broker;
        struct snapshot *snapshot;
        int r;

        if (!snapshot_name_is_valid(name))
                return 0; /* not ours */
        r = load_contents(b->io, s->dir, name, &contents);
        if (r < 0)
                return r;
        if (!contents)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SNAPSHOT_DAMAGED,
                      FIELDS(FIELD_FILE(s->dir)),
                      "The table of contents of the snapshot %s cannot be read",
                      name);
        r = snapshot_new(name, contents, &snapshot);
        if (r < 0)
                return r;

        contents = NULL;
        snapshots_insert(s, snapshot);
        return 0;
}

int snapshots_open(struct broker *b) {
        struct snapshots *s;
        char **names;
        size_t n;
        int r;

        s = b->snapshots = new0(struct snapshots, 1);
        if (!s)
                return -ENOMEM;
        s->broker = b;
        s->expiry = (struct io_timer){ .on_timer = snapshots_on_expiry, .userdata = s };
        list_init(&s->held);
        list_init(&s->removals);
        list_init(&s->reads);
        list_init(&s->waiting);
        list_init(&s->pauses);
        s->dir = mem_asprintf("%s/snapshots", datadir_path(b->datadir));
        if (!s->dir)
                return -ENOMEM;

        r = io_list(b->io, s->dir, &names, &n);
        if (r == -ENOENT)
                return 0;
        if (r < 0)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = snapshots_load(s, names[i]);
        io_names_free(names, n);
        return r;
}

void snapshots_stop(struct broker *b) {
        struct snapshots *s = b->snapshots;

        backup_stop(s);
        if (s->making && s->making->request)
                request_fail(
                        TAKE_PTR(s->making->request), DRMQ_ERROR_STOPPING, "The node is stopping");
        LIST_FOREACH(&s->removals, d, struct removal, link)
                if (d->request)
                        request_fail(
                                TAKE_PTR(d->request), DRMQ_ERROR_STOPPING, "The node is stopping");
}

struct snapshots *snapshots_free(struct snapshots *s) {
        if (!s)
                return NULL;

        io_timer_cancel(s->broker->io, &s->expiry);
        s->is_closing = true;
        backup_stop(s);
        snapshot_reads_free_all(s);
        if (s->making) {
                io_cancel(s->broker->io, &s->making->job);
                if (s->making->request)
                        request_drop(s->making->request);
                making_free(s->making);
        }
        LIST_FOREACH(&s->removals, d, struct removal, link) {
                io_cancel(s->broker->io, &d->job);
                if (d->request)
                        request_drop(d->request);
                removal_free(d);
        }
        LIST_FOREACH(&s->held, i, struct snapshot, link)
                snapshot_free(i);
        mem_free(s->dir);
        return mem_free(s);
}
