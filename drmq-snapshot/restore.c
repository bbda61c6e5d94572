/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's directory out of one archive, or out of those of several nodes of a cluster.
 *
 *  I1  Everything is written to a staging directory (offline/staging.h). It gets the file `node`,
 *      without which it is no node's directory, when all of the archive has been checked and is
 *      synced; and is published after that.
 *  I2  What was restored is a new cluster of one: new cluster id, new incarnation, no vote. The file
 *      `origin` says what it came from.
 *  I3  Each shard comes from one archive: the first of those in which its log is longest.
 *  I4  If no archive has the shard that a partition has moved to, the partition comes from the newest copy of a shard
 *      from before the move. Only then is an archive read twice.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/newer.h"
#include "base/text/format.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "drmq-snapshot/archive-in.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/restore.h"
#include "drmq-snapshot/segments.h"
#include "io/io-posix.h"
#include "log/checkpoint.h"
#include "log/datadir.h"
#include "log/hardstate.h"
#include "log/recovery.h"
#include "offline/placing.h"
#include "offline/recover.h"
#include "offline/staging.h"
#include "offline/transactions.h"
#include "state/cluster/shortfall.h"
#include "state/old-levels.h"

/* Files stay open until all are written, and are synced then: what reaches the disk meanwhile does so
 * without waiting for it, and one commit of the file system takes most of them. Past this, or as
 * many as we may have open, the oldest is synced at once. */
#define UNSYNCED_MAX 4096u
#define OTHER_FILES 32u
/* Writing to the disk begins after so many bytes. */
#define FLUSH_BYTES (UINT64_C(8) << 20)
/* Archives that were created this far apart are reported to differ in age. */
#define AGE_GAP_MS 1000

/* A shard as it is in the staging directory. */
struct restored_shard {
        struct manifest_shard shard;
        size_t archive;     /* the argument that it came from */
        int64_t created_ms; /* of that archive */
        uint64_t n_files, n_bytes;
};

struct restore {
        struct io *io;
        struct staging *staging;
        const char *partial; /* where it is built; borrowed from the staging */
        const struct manifest *contents;
        const struct manifest *first; /* of the first archive, once that has been read */
        const char *file;
        size_t archive;
        struct restored_shard *shards; /* ascending */
        size_t n_shards, n_shards_allocated;
        struct restored_shard *copies; /* of all archives, for I4 */
        size_t n_copies, n_copies_allocated;
        uint64_t only_shard; /* the one to unpack; 0: all */
        bool has_adopted;    /* I4 */
        struct segments segments;
        struct metadata metadata; /* from the archive that shard 0 came from */
        struct missing_shards missing;
        struct cold_objects objects;
        int fd; /* of the file that is being written; negative if the file is only checked */
        uint64_t pos;
        uint64_t flushed_pos;
        int *unsynced;
        size_t n_unsynced, n_unsynced_allocated;
        size_t n_unsynced_max;
        uint64_t n_anew; /* partitions of which the archive has nothing */
        struct transaction_sums transactions;
};

static void restore_done(struct restore *d) {
        fd_close(d->fd);
        for (size_t i = 0; i < d->n_unsynced; i++)
                fd_close(d->unsynced[i]);
        mem_free(d->unsynced);
        mem_free(d->shards);
        mem_free(d->copies);
        cold_objects_done(&d->objects);
        segments_done(&d->segments);
        metadata_done(&d->metadata);
        staging_free(d->staging);
}

/* ---- Writing files ---- */

static int sync_oldest(struct restore *d, size_t n_left) {
        while (d->n_unsynced > n_left) {
                int r = fsync(d->unsynced[0]) < 0 ? -errno : 0;

                fd_close(d->unsynced[0]);
                d->n_unsynced--;
                memmove(d->unsynced, d->unsynced + 1, d->n_unsynced * sizeof(d->unsynced[0]));
                if (r < 0)
                        return log_error_errno(r, "Cannot sync the files in %s: %m", d->partial);
        }
        return 0;
}

static struct restored_shard *find_shard(const struct restore *d, uint64_t number) {
        for (size_t i = 0; i < d->n_shards; i++)
                if (d->shards[i].shard.shard == number)
                        return d->shards + i;
        return NULL;
}

static int insert_shard(struct restore *d, const struct restored_shard *s) {
        struct restored_shard *to;

        if (!grow(d->shards, d->n_shards_allocated, d->n_shards + 1))
                return -ENOMEM;
        for (to = d->shards + d->n_shards++; to > d->shards && to[-1].shard.shard > s->shard.shard;
             to--)
                to[0] = to[-1];
        *to = *s;
        return 0;
}

/* I3: makes an empty directory for the shard, unless an earlier archive has at least as much of it. */
static int take_shard(struct restore *d, const struct manifest_shard *s) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/shard-%" PRIu64, d->partial, s->shard);
        const struct restored_shard copy = { .shard = *s,
                                             .archive = d->archive,
                                             .created_ms = d->contents->created_ms };
        struct restored_shard *to = find_shard(d, s->shard);
        int r;

        if (!path || !grow(d->copies, d->n_copies_allocated, d->n_copies + 1))
                return -ENOMEM;
        d->copies[d->n_copies++] = copy;
        if ((to && to->shard.last_index >= s->last_index) ||
            (d->only_shard != 0 && s->shard != d->only_shard))
                return 0;

        r = to ? fs_remove_tree(path) : insert_shard(d, &copy);
        if (to)
                *to = copy;
        if (s->shard == 0) {
                metadata_done(&d->metadata);
                d->segments.metadata = &d->metadata;
        }
        return r < 0 ? r : io_mkdir(d->io, path);
}

static int on_contents(void *userdata, const struct manifest *m) {
        struct restore *d = userdata;

        if (d->first && memcmp(d->first->cluster_id, m->cluster_id, sizeof(m->cluster_id)) != 0)
                return log_error_errno(
                        -EXDEV,
                        "%s is from another cluster than the first archive: nothing was restored",
                        d->file);
        d->contents = m;
        for (size_t i = 0; i < m->n_shards; i++) {
                const int r = take_shard(d, m->shards + i);

                if (r < 0)
                        return log_error_errno(
                                r, "Cannot create a directory in %s: %m", d->partial);
        }
        if (d->n_shards > DATADIR_SHARDS_MAX)
                return log_error_errno(
                        -EMFILE,
                        "The archives have %zu shards, but a node can hold at most %u",
                        d->n_shards,
                        DATADIR_SHARDS_MAX);
        return segments_events.on_contents(&d->segments, m);
}

static int on_file(void *userdata, size_t i) {
        struct restore *d = userdata;
        _cleanup_(mem_freep) char *path =
                mem_asprintf("%s/%s", d->partial, d->contents->files[i].path);
        struct restored_shard *s = find_shard(d, d->contents->files[i].shard);
        int r;

        r = segments_events.on_file(&d->segments, i);
        if (r < 0 || !s || s->archive != d->archive)
                return r;
        s->n_files++;
        s->n_bytes += d->contents->files[i].n_bytes;
        if (!path)
                return log_error_errno(-ENOMEM, "Cannot write to %s: %m", d->partial);
        d->fd = fs_open_at(AT_FDCWD, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0640);
        if (d->fd < 0)
                return log_error_errno(d->fd, "Cannot write %s: %m", path);
        d->pos = d->flushed_pos = 0;
        return 0;
}

static int on_data(void *userdata, size_t i, const void *p, size_t n) {
        struct restore *d = userdata;
        int r;

        r = segments_events.on_data(&d->segments, i, p, n);
        if (r < 0 || d->fd < 0)
                return r;
        r = fd_write_full(d->fd, p, n);
        if (r < 0)
                return log_error_errno(
                        r, "Cannot write %s/%s: %m", d->partial, d->contents->files[i].path);

        d->pos += n;
        if (d->pos - d->flushed_pos >= FLUSH_BYTES) {
                (void) sync_file_range(d->fd,
                                       (off_t) d->flushed_pos,
                                       (off_t) (d->pos - d->flushed_pos),
                                       SYNC_FILE_RANGE_WRITE);
                d->flushed_pos = d->pos;
        }
        return 0;
}

static int on_file_end(void *userdata, size_t i) {
        struct restore *d = userdata;
        int r;

        r = segments_events.on_file_end(&d->segments, i);
        if (r < 0 || d->fd < 0)
                return r;
        (void) sync_file_range(d->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
        if (!grow(d->unsynced, d->n_unsynced_allocated, d->n_unsynced + 1))
                return log_error_errno(-ENOMEM, "Cannot sync the files in %s: %m", d->partial);
        d->unsynced[d->n_unsynced++] = TAKE_FD(d->fd);
        return sync_oldest(d, d->n_unsynced_max);
}

static const struct archive_events restore_events = {
        .on_contents = on_contents,
        .on_file = on_file,
        .on_data = on_data,
        .on_file_end = on_file_end,
};

/* ---- The directory ---- */

/* A shard whose entries are all in its store has no segment in the archive. */
static int write_empty_segment(struct restore *d, const char *dir, const struct manifest_shard *s) {
        _cleanup_(segment_unrefp) struct segment *segment = NULL;
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        int r;

        r = checkpoint_load(d->io, dir, s->shard, &c, /* ret_n_bad= */ NULL);
        if (r <= 0)
                return r < 0 ? r : -EBADMSG;
        return recovery_create_segment(d->io, dir, s->shard, s->first_index, c.term, &segment);
}

static int write_hardstates(struct restore *d) {
        for (size_t i = 0; i < d->n_shards; i++) {
                const struct manifest_shard *s = &d->shards[i].shard;
                _cleanup_(mem_freep) char *dir =
                        mem_asprintf("%s/shard-%" PRIu64, d->partial, s->shard);
                _cleanup_(mem_freep) char *path = dir ? mem_asprintf("%s/hardstate", dir) : NULL;
                int r;

                if (!path)
                        return -ENOMEM;
                r = hardstate_create(
                        d->io, path, &(struct hardstate){ .sequence = 1, .term = s->term });
                if (r >= 0 && s->first_index > s->last_index)
                        r = write_empty_segment(d, dir, s);
                if (r >= 0)
                        r = io_sync_dir(d->io, dir);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* I2 */
static int write_origin(struct io *io, const char *dir, const struct restored_node *node) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/origin", dir);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        r = path ? io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) : -ENOMEM;
        if (r >= 0)
                r = io_pwrite(file, node->origin, node->origin_bytes, /* pos= */ 0);
        return r < 0 ? r : io_fdatasync(file);
}

static void warn(const char *text) {
        log_warning("%s", text);
}

int restore_begin(const struct tool *t, struct io **ret_io, struct staging **ret_staging) {
        _cleanup_(mem_freep) char *what = NULL;
        int r;

        r = io_posix_new(/* root= */ NULL, ret_io);
        if (r >= 0)
                r = staging_new(*ret_io, t->data_dir, ".partial", ret_staging, &what);
        if (r < 0)
                return what ? log_error_errno(r, "%s", what)
                            : log_error_errno(r, "Cannot restore: %s", storage_strerror(r));
        return 0;
}

void restore_output(struct output *o,
                    const char *name,
                    const struct staging *staging,
                    int64_t created_ms,
                    const struct node_identity *id,
                    const uint8_t origin_id[static 16]) {
        char text[FORMAT_MAX];

        output_text(o, name);
        output_text(o, staging_target(staging));
        output_time(o, created_ms);
        output_number(o, id->node_id);
        output_text(o, format_id128(text, id->cluster_id));
        output_text(o, format_id128(text, origin_id));
}

bool restore_reports_split(const struct tool *t, const struct transaction_sums *transactions) {
        if (transactions->n_split == 0 || t->accepts_split)
                return false;
        log_error(
                "The restored data may have only part of some transactions; restore another backup, or use it as it is (--accept-split restores it with exit status 0)");
        return true;
}

int restore_publish(struct io *io,
                    struct staging *staging,
                    const struct restored_node *node,
                    uint64_t *ret_n_anew,
                    struct transaction_sums *ret_transactions) {
        const char *dir = staging_path(staging);
        _cleanup_(mem_freep) char *incoming = mem_asprintf("%s/incoming", dir);
        uint64_t shards[SHARD_NUMBER_MAX + 1];
        size_t n_shards = node->n_shards;
        int r;

        memcpy(shards, node->shards, n_shards * sizeof(*shards));
        r = incoming ? write_origin(io, dir, node) : -ENOMEM;
        if (r >= 0)
                r = placing_settle_directory(io, dir, /* datadir= */ NULL, shards, &n_shards, warn);
        if (r >= 0)
                r = io_mkdir(io, incoming);
        if (r >= 0)
                r = io_sync_dir(io, dir);
        if (r >= 0)
                r = recover_make_own(io,
                                     dir,
                                     node->identity,
                                     /* address= */ NULL,
                                     shards,
                                     n_shards,
                                     ret_n_anew);
        if (r >= 0)
                r = datadir_make_node(io, dir, node->identity, shards, n_shards);
        if (r >= 0)
                r = offline_transactions_end(io, dir, node->metadata, warn, ret_transactions);
        if (r >= 0)
                r = staging_publish(staging);
        if (r == -ENOTEMPTY || r == -EEXIST)
                return log_error_errno(
                        r, "%s is not empty: nothing was restored", staging_target(staging));
        return r < 0 ? log_error_errno(r, "Cannot finish %s: %s", dir, storage_strerror(r)) : 0;
}

/* I1: all that is left once the archive is known to be good. */
static int finish(struct restore *d, const struct manifest *m, struct node_identity *ret) {
        _cleanup_(mem_freep) uint64_t *shards = new (uint64_t, d->n_shards + 1);
        _cleanup_(byte_writer_done) struct byte_writer origin = { 0 };
        int r;

        if (!shards)
                return log_oom();
        node_identity_init(ret, d->io, m->node_id);
        for (size_t i = 0; i < d->n_shards; i++)
                shards[i] = d->shards[i].shard.shard;

        byte_writer_init(&origin, MANIFEST_BYTES_MAX);
        r = manifest_format(m, &origin);
        if (r < 0)
                return log_error_errno(r, "Cannot finish %s: %s", d->partial, storage_strerror(r));
        return restore_publish(d->io,
                               d->staging,
                               &(const struct restored_node){
                                       .identity = ret,
                                       .shards = shards,
                                       .n_shards = d->n_shards,
                                       .origin = origin.data,
                                       .origin_bytes = origin.size,
                                       .metadata = metadata_finish(&d->metadata),
                               },
                               &d->n_anew,
                               &d->transactions);
}

static int show(const struct restore *d,
                const struct manifest *m,
                const struct node_identity *id,
                enum output_form form) {
        static const struct output_column columns[] = {
                RESTORE_COLUMNS,
                { "Files", "files", OUTPUT_NUMBER },
                { "Size", "bytes", OUTPUT_BYTES },
                { "Missing shards", "missing_shards", OUTPUT_NUMBERS },
                COLD_OBJECTS_COLUMNS,
        };
        _cleanup_(output_freep) struct output *o = NULL;
        uint64_t n_files = 0, n_bytes = 0;
        int r;

        for (size_t i = 0; i < d->n_shards; i++) {
                n_files += d->shards[i].n_files;
                n_bytes += d->shards[i].n_bytes;
        }
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_error_errno(r, "Cannot format the output: %m");
        restore_output(o, m->name, d->staging, m->created_ms, id, m->cluster_id);
        output_number(o, n_files);
        output_number(o, n_bytes);
        missing_shards_output(&d->missing, o);
        cold_objects_output(&d->objects, o);
        r = output_print(o, form, STDOUT_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot write to stdout: %m") : 0;
}

static size_t count_files_allowed(void) {
        struct rlimit limit;

        if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur < OTHER_FILES)
                return 0;
        return (size_t) MIN(limit.rlim_cur - OTHER_FILES, (rlim_t) UNSYNCED_MAX);
}

static int
unpack(struct restore *d, const char *file, const struct tool *t, struct archive_reader **ret) {
        struct progress progress;
        int r;

        d->file = file;
        progress_init(&progress, t->progress ? PROGRESS_ALWAYS : PROGRESS_NEVER, "files", 0);
        r = archive_in_read(file, &restore_events, d, &progress, ret);
        if (r >= 0)
                r = segments_end(&d->segments);
        segments_done(&d->segments);
        return r < 0 ? r : sync_oldest(d, 0);
}

static bool has_shard(const void *restore, uint64_t number) {
        return find_shard(restore, number);
}

/* ---- Partitions that have moved (I4) ---- */

static int
move_child(struct restore *d, const char *dir, uint64_t child, const struct restored_shard *from) {
        _cleanup_(mem_freep) char *made = datadir_path_of_shard(dir, child),
                                  *to = datadir_path_of_shard(d->partial, child);
        const struct restored_shard s = { .shard.shard = child,
                                          .archive = from->archive,
                                          .created_ms = from->created_ms };

        d->has_adopted = true;
        return made && to ? io_rename(d->io, made, to) ?: insert_shard(d, &s) : -ENOMEM;
}

static int adopt_from(struct restore *d,
                      const struct restored_shard *copy,
                      const char *file,
                      const struct orphans *o,
                      const struct tool *t) {
        _cleanup_(mem_freep) char *dir = mem_asprintf("%s/older", d->partial);
        _cleanup_(restore_done) struct restore older = {
                .io = d->io, .partial = dir, .only_shard = copy->shard.shard, .fd = -EBADF
        };
        _cleanup_(archive_reader_freep) struct archive_reader *reader = NULL;
        int r = dir ? io_mkdir(d->io, dir) : -ENOMEM;

        r = r ?: unpack(&older, file, t, &reader) ?: write_hardstates(&older);
        for (size_t i = 0; r >= 0 && i < o->n; i++) {
                const uint64_t child = o->all[i].shard;

                if (find_shard(d, child) || (i > 0 && child == o->all[i - 1].shard))
                        continue;
                r = placing_adopt(d->io, dir, copy->shard.shard, child, o);
                if (r <= 0)
                        continue;
                log_warning(
                        "No archive has shard %" PRIu64
                        ", so its partitions come from %s, where they are still on shard %" PRIu64,
                        child,
                        file,
                        copy->shard.shard);
                r = move_child(d, dir, child, copy);
        }
        return r < 0 ? r : fs_remove_tree(dir);
}

/* The newest first. A child has a higher number than its parent. */
static int compare_copies(const void *x, const void *y) {
        const struct restored_shard *a = x, *b = y;

        return CMP(b->shard.shard, a->shard.shard) ?: CMP(b->shard.last_index, a->shard.last_index) ?: CMP(a->archive, b->archive);
}

static int adopt_orphans(struct restore *d, char **files, const struct tool *t) {
        _cleanup_(mem_freep) uint64_t *shards = new (uint64_t, d->n_shards + 1);
        struct orphans o = {};
        int r;

        if (!shards)
                return -ENOMEM;
        for (size_t i = 0; i < d->n_shards; i++)
                shards[i] = d->shards[i].shard.shard;
        r = placing_find_orphans(d->io, d->partial, shards, d->n_shards, &o);
        qsort(d->copies, d->n_copies, sizeof(*d->copies), compare_copies);
        for (const struct restored_shard *c = d->copies; r >= 0 && c < d->copies + d->n_copies;
             c++) {
                bool is_needed = false;
                struct stat st;

                for (size_t i = 0; i < o.n; i++)
                        is_needed |=
                                o.all[i].shard > c->shard.shard && !find_shard(d, o.all[i].shard);
                if (!is_needed || !o.is_parent[c->shard.shard] ||
                    c->shard.last_index == find_shard(d, c->shard.shard)->shard.last_index)
                        continue;
                if (streq(files[c->archive], "-") ||
                    (stat(files[c->archive], &st) >= 0 && !S_ISREG(st.st_mode)))
                        log_warning(
                                "%s may have partitions that the other archives lack, but a pipe cannot be read twice",
                                files[c->archive]);
                else
                        r = adopt_from(d, c, files[c->archive], &o, t);
        }
        mem_free(o.all);
        return r;
}

/* ---- The result ---- */

static void warn_of_ages(const struct restore *d, char **files) {
        const struct restored_shard *oldest = d->shards, *newest = d->shards;
        char gap[FORMAT_MAX];
        int64_t gap_ms;

        for (const struct restored_shard *s = d->shards; s < d->shards + d->n_shards; s++) {
                if (s->created_ms < oldest->created_ms)
                        oldest = s;
                if (s->created_ms > newest->created_ms)
                        newest = s;
        }
        gap_ms = d->n_shards > 0 ? newest->created_ms - oldest->created_ms : 0;
        if (gap_ms < AGE_GAP_MS)
                return;
        log_warning("The archives differ in age: %s is %s older than %s, so shard %" PRIu64
                    " may lack messages and committed offsets of that period",
                    files[oldest->archive],
                    format_duration(gap, (usec_t) gap_ms / 1000 * USEC_PER_SEC),
                    files[newest->archive],
                    oldest->shard.shard);
}

static void check_metadata(struct restore *d) {
        const struct state *state = metadata_finish(&d->metadata);
        const size_t n_topics = state ? shortfall_count_replicated_topics(state) : 0;

        missing_shards_find(state, has_shard, d, &d->missing);
        for (size_t i = 0; i < d->missing.n; i++) {
                _cleanup_(mem_freep) char *dir =
                        datadir_path_of_shard(staging_target(d->staging), d->missing.numbers[i]);
                const bool is_made = dir && access(dir, F_OK) >= 0; /* from its parent */

                log_warning("No archive has shard %" PRIu64 "%s",
                            d->missing.numbers[i],
                            is_made ? "" : ", so it was restored empty");
        }
        /* The newer copy of the parent hides which transactions wrote to the partitions before they moved. */
        if (d->has_adopted && state && transaction_ids_are_used(state))
                d->transactions.n_split++;
        if (state && state->cold.is_used)
                cold_log_takeover_advice(d->first->cluster_id);
        if (n_topics > 0)
                log_warning(
                        "%zu topic(s) require more than one replica, so the restored cluster is degraded until enough nodes have joined it",
                        n_topics);
}

/* The directory is of use without the bucket, so only an interruption fails the restore. */
static int check_objects(struct restore *d, const struct tool *t) {
        const struct state *metadata = metadata_finish(&d->metadata);

        for (size_t i = 0; (!metadata || metadata->cold.is_used) && i < d->n_shards; i++) {
                _cleanup_(state_freep) struct state *s = NULL;
                const uint64_t shard = d->shards[i].shard.shard;

                if (recover_load_state(d->io, d->partial, shard, &s) < 0 ||
                    cold_objects_add(&d->objects, &s, shard, metadata) < 0)
                        d->objects.is_incomplete = true;
        }
        return cold_objects_check_archive(&d->objects, t->bucket) == -ECANCELED ? -ECANCELED : 0;
}

/* restore-topic checks the shards of its topic, and reads its cold data. */
static int exit_status(struct restore *d, const struct tool *t) {
        const struct state *metadata = metadata_finish(&d->metadata);
        const bool own_shards =
                t->own_shards || (t->is_cluster && metadata &&
                                  metadata->cluster.feature_level < FEATURE_LEVEL_BACKUP);
        const bool lacks_shards = d->missing.n > 0 || d->n_anew > 0;
        /* The rest of a transaction may be in the backups of other nodes. */
        const bool is_split =
                !(lacks_shards && own_shards) && restore_reports_split(t, &d->transactions);

        if (is_split || (!t->topic && cold_objects_status(&d->objects) != EXIT_DONE))
                return EXIT_PARTLY;
        return lacks_shards && !(d->missing.is_known && (own_shards || t->topic)) ? EXIT_PARTLY
                                                                                  : EXIT_DONE;
}

static int restore(struct restore *d, char **files, size_t n_files, const struct tool *t) {
        _cleanup_(archive_reader_freep) struct archive_reader *reader = NULL;
        const struct manifest *m;
        struct node_identity id;
        int r;

        r = restore_begin(t, &d->io, &d->staging);
        if (r < 0)
                return r;

        d->partial = staging_path(d->staging);
        d->n_unsynced_max = count_files_allowed();

        r = unpack(d, files[0], t, &reader);
        if (r < 0)
                return r;
        m = d->first = archive_reader_manifest(reader);
        for (d->archive = 1; d->archive < n_files; d->archive++) {
                _cleanup_(archive_reader_freep) struct archive_reader *other = NULL;

                r = unpack(d, files[d->archive], t, &other);
                if (r < 0)
                        return r;
        }

        r = write_hardstates(d);
        if (r >= 0 && n_files > 1 && !t->from_bucket)
                r = adopt_orphans(d, files, t);
        if (r < 0)
                return log_error_errno(r, "Cannot finish %s: %s", d->partial, storage_strerror(r));
        if (t->from_bucket)
                return restore_with_bucket(t, TAKE_PTR(d->io), TAKE_PTR(d->staging), m);
        r = check_objects(d, t) ?: finish(d, m, &id);
        if (r < 0)
                return r;
        warn_of_ages(d, files);
        check_metadata(d);
        if (d->n_anew > 0)
                log_warning(
                        "%" PRIu64
                        " partition(s) were restored empty because their shards had no replica on "
                        "node %" PRIu64
                        "%s; to restore them, also name an archive of a node that has those shards",
                        d->n_anew,
                        m->node_id,
                        n_files > 1 ? " or the other archives' nodes"
                                    : ", where the snapshot was taken");
        r = show(d, m, &id, t->form);
        return r < 0 ? r : exit_status(d, t);
}

/* A directory, or a URL that ends with a slash, stands for its newest backup. */
static int find_archive(const char *source, char **ret) {
        struct stat st;
        int r;

        if (s3_is_url(source)
                    ? source[url_length(source)] != '/'
                    : streq(source, "-") || stat(source, &st) < 0 || !S_ISDIR(st.st_mode)) {
                *ret = mem_strdup(source);
                return *ret ? 0 : log_oom();
        }
        r = rotate_find_newest(source, /* topic= */ NULL, ret);
        if (r >= 0 && !*ret)
                return log_error_errno(
                        -ENOENT, "%s contains no backup that rotate has written", source);
        return r;
}

int restore_run(char **args, size_t n_args, void *userdata) {
        struct restore d = { .fd = -EBADF };
        char **files;
        int r = 0;

        if (n_args == 0)
                return restore_with_bucket(userdata, NULL, NULL, NULL);
        files = new0(char *, n_args);
        if (!files)
                return log_oom();
        for (size_t i = 0; r >= 0 && i < n_args; i++)
                r = find_archive(args[i], files + i);
        r = r ?: restore(&d, files, n_args, userdata);
        restore_done(&d);
        io_posix_free(d.io);
        io_names_free(files, n_args);
        return r;
}
