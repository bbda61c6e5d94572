/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a node's directory from the catalogs that a cluster has published in its bucket, and from the archives that
 * have been unpacked into it, if any. Nothing is written to the bucket.
 *
 *  I1  Each shard gets the newer of the two states, and the messages of both (offline/rebuild.h).
 *  I2  The result is a new cluster, which starts closed, because a revocation may be among the lost changes.
 *  I3  Shard 0 may not know the child of a split yet, and the archive may be older than the split.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/newer.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "catalog/catalog.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/cold-objects.h"
#include "drmq-snapshot/leftovers.h"
#include "drmq-snapshot/metadata.h"
#include "drmq-snapshot/restore.h"
#include "io/io-posix.h"
#include "offline/placing.h"
#include "offline/rebuild.h"
#include "offline/recover.h"
#include "offline/staging.h"
#include "offline/transactions.h"

struct restore {
        struct io *io;
        struct io_bucket *bucket;
        struct staging *staging;
        const struct manifest *archive; /* the first one; NULL: there is none */
        struct cold_marker marker;
        struct state *metadata;
        uint64_t shards[SHARD_NUMBER_MAX + 1]; /* that were restored; ascending */
        size_t n_shards;
        bool is_named[SHARD_NUMBER_MAX + 1];      /* by shard 0, or by its parent (I3) */
        struct seed *seeds[SHARD_NUMBER_MAX + 1]; /* by child, from its parent's catalog */
        char metadata_key[COLD_KEY_MAX];          /* of the catalog of shard 0 */
        struct missing_shards missing;
        struct cold_objects objects;
        struct output *shard_rows, *lost_rows;
        uint64_t n_lost;   /* messages */
        int64_t oldest_ms; /* of the times at which the data shards' checkpoints were written */
        uint64_t n_anew;   /* partitions whose shard is missing */
        bool has_fallen_back;
        bool has_leftovers;
        struct transaction_sums transactions;
};

static void restore_done(struct restore *d) {
        for (size_t i = 0; i < ELEMENTSOF(d->seeds); i++)
                seed_free(d->seeds[i]);
        output_free(d->shard_rows);
        output_free(d->lost_rows);
        cold_objects_done(&d->objects);
        state_free(d->metadata);
        staging_free(d->staging);
        s3_close(d->bucket);
        io_posix_free(d->io);
}

/* ---- Shards ---- */

static void report_lost(void *userdata, const struct partition *p, uint64_t first) {
        struct restore *d = userdata;
        const struct topic_partition *tp = state_topic_partition(d->metadata, p->id);

        if (!tp)
                return;
        d->n_lost += p->next_offset - first;
        output_text(d->lost_rows, tp->topic->name);
        output_number(d->lost_rows, tp->number);
        output_number(d->lost_rows, first);
        output_number(d->lost_rows, p->next_offset - 1);
        output_number(d->lost_rows, p->next_offset - first);
}

/* I1. Loads the catalog. Return: 1 its state is to be used; 0; a negative errno, logged. */
static int choose(struct restore *d, struct catalog *c, const struct state *backup) {
        int r = catalog_load(c);

        if (c->shard == 0)
                memcpy(d->metadata_key, c->versions[0].key, sizeof(d->metadata_key));
        if (r == 0 && d->seeds[c->shard])
                r = seed_grow(d->seeds[c->shard], &c->state) ?: 1;
        /* A shard that nothing names counts only as a child in the same history. */
        if (r >= 0 && !d->is_named[c->shard] &&
            (r == 0 || c->state->moved.origin == 0 ||
             strncmp(c->versions[0].key, d->metadata_key, strcspn(d->metadata_key, "/") + 1) != 0))
                return 0;
        if (r >= 0 && c->may_be_stale) {
                log_error("The last saved state of shard %" PRIu64
                          " is corrupt or cannot be identified, so an older one may be restored",
                          c->shard);
                d->has_fallen_back = true;
        }
        if (r > 0 && backup) {
                if (backup->index >= c->state->index && backup->time_ms >= c->state->time_ms)
                        return 0;
                r = catalog_continues(c, backup);
                if (r == 0)
                        return log_error_errno(
                                -EXDEV,
                                "The archive and the bucket hold different histories of shard %" PRIu64
                                ", so nothing was restored. Use an older archive, or only one of the two",
                                c->shard);
        }
        if (r == IO_BUCKET_FAILED)
                return bucket_log_error(c->error, "restore from", "the bucket");
        return r < 0 ? log_error_errno(r,
                                       "Cannot load shard %" PRIu64 ": %s",
                                       c->shard,
                                       storage_strerror(r))
                     : r;
}

static int
rebuild(struct restore *d, const char *dir, const struct catalog *c, const struct state *backup) {
        struct byte_writer w = { 0 };
        int r;

        if (c->shard == 0)
                (void) review_write_loss(&w, c->state); /* I2 */
        r = rebuild_amend(c->state, &w);
        if (r >= 0 && !backup)
                r = io_mkdir(d->io, dir);
        if (r >= 0)
                r = rebuild_shard(
                        &(const struct rebuild){
                                d->io, c->shard, c->state, backup, report_lost, d },
                        dir);
        return r < 0 ? log_error_errno(r, "Cannot write %s: %m", dir) : 0;
}

/* I3. Gives the children of a shard the messages that its backup has of them. @saved may be NULL. */
static int
divide_backup(struct restore *d, uint64_t shard, struct state *backup, const struct state *saved) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, backup->partitions.n_nodes + 1);
        const char *path = staging_path(d->staging);
        int r = ids ? 0 : -ENOMEM;

        if (r >= 0 && backup->moved.seed)
                r = placing_write_child(d->io, path, backup->moved.seed);
        for (uint64_t child = shard + 1; r >= 0 && saved && child <= SHARD_NUMBER_MAX; child++) {
                _cleanup_(seed_freep) struct seed *seed = NULL;
                struct byte_writer w = { 0 };
                size_t n = 0;

                for (size_t i = 0; d->is_named[child] && i < saved->moved.n_forwards; i++) {
                        const struct forward *f = saved->moved.forwards + i;

                        if (f->shard == child && state_partition(backup, f->partition_id))
                                ids[n++] = f->partition_id;
                }
                if (n == 0)
                        continue;
                policy_write_enable(&w); /* the child's store needs it */
                r = rebuild_amend(backup, &w) ?: seed_new(backup, shard, child, ids, n, &seed) ?: placing_write_child(d->io, path, seed);
        }
        return r;
}

/* I3 */
static int
note_children(struct restore *d, uint64_t shard, struct state *backup, const struct state *saved) {
        const struct moved *m;
        int r = 0;

        assert(saved || backup);
        m = &(saved ?: backup)->moved;
        for (size_t i = 0; i < m->n_forwards; i++)
                d->is_named[m->forwards[i].shard] = true;
        if (saved && m->seed && !d->seeds[m->seed->child]) {
                d->seeds[m->seed->child] = seed_copy(m->seed);
                r = d->seeds[m->seed->child] ? 0 : -ENOMEM;
        }
        if (r >= 0 && backup)
                r = divide_backup(d, shard, backup, saved);
        return r < 0 ? log_error_errno(r, "Cannot divide shard %" PRIu64 ": %m", shard) : 0;
}

/* Return: 1; 0 neither the bucket nor an archive has it; a negative errno, logged. */
static int restore_shard(struct restore *d, uint64_t shard) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(staging_path(d->staging), shard);
        struct io_bucket_error error;
        _cleanup_(catalog_done) struct catalog c = {
                .bucket = d->bucket, .marker = &d->marker, .shard = shard, .error = &error
        };
        _cleanup_(state_freep) struct state *s = NULL;
        int64_t saved_ms = d->archive ? d->archive->created_ms : 0;
        int r;

        if (!dir)
                return log_oom();
        if (interrupt_count() > 0)
                return log_error_errno(-ECANCELED, "Interrupted");
        r = recover_load_state(d->io, staging_path(d->staging), shard, &s);
        if (r < 0 && r != -ENOENT)
                return log_error_errno(r, "Cannot read %s: %s", dir, storage_strerror(r));
        r = choose(d, &c, s);
        if (r > 0 || (r == 0 && s)) {
                const int k = note_children(d, shard, s, r > 0 ? c.state : NULL)
                                      ?: leftovers_report(&c, r > 0 ? c.state : s);

                if (k < 0)
                        return k;
                d->has_leftovers |= k > 0;
        }
        if (r > 0) {
                r = rebuild(d, dir, &c, s);
                state_free(s);
                s = TAKE_PTR(c.state);
                saved_ms = c.saved_ms ?: d->oldest_ms; /* a seed has no time */
        }
        if (r < 0 || !s)
                return r;

        output_number(d->shard_rows, shard);
        output_time(d->shard_rows, saved_ms);
        output_number(d->shard_rows, s->cold.objects.n_nodes);
        output_number(d->shard_rows, s->cold.object_bytes);
        d->oldest_ms = d->n_shards == 0 ? saved_ms : MIN(d->oldest_ms, saved_ms);
        d->shards[d->n_shards++] = shard;
        if (shard != 0)
                return cold_objects_add(&d->objects, &s, shard, d->metadata) ?: 1;
        d->metadata = TAKE_PTR(s);
        return 1;
}

static bool has_shard(const void *userdata, uint64_t number) {
        const struct restore *d = userdata;

        for (size_t i = 0; i < d->n_shards; i++)
                if (d->shards[i] == number)
                        return true;
        return false;
}

static int restore_shards(struct restore *d) {
        int r;

        d->is_named[0] = true;
        r = restore_shard(d, 0);
        if (r == 0)
                return log_error_errno(-ENODATA,
                                       "%s has no saved state of shard 0, so nothing was restored",
                                       d->bucket->url);
        if (r < 0)
                return r;
        MAP_FOREACH(&d->metadata->cluster.shards, i)
                d->is_named[CONTAINER_OF(i, struct cluster_shard, by_number)->number] = true;
        for (uint64_t number = 1; number <= SHARD_NUMBER_MAX; number++) {
                /* I3. A child gets the next free number. */
                const bool may_exist =
                        d->is_named[number] || d->is_named[number - 1] || has_shard(d, number - 1);

                r = may_exist ? restore_shard(d, number) : 0;
                if (r < 0)
                        return r;
        }
        missing_shards_find(d->metadata, has_shard, d, &d->missing);
        if (d->n_shards > DATADIR_SHARDS_MAX)
                return log_error_errno(-EMFILE,
                                       "The cluster has %zu shards, but a node can hold at most %u",
                                       d->n_shards,
                                       DATADIR_SHARDS_MAX);
        return 0;
}

static uint64_t first_node_id(const struct cluster *c) {
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state != NODE_REMOVED && node_labels_have_role(&n->labels, NODE_ROLE_DATA))
                        return n->id;
        }
        return 1;
}

static int finish(struct restore *d, struct node_identity *id) {
        _cleanup_(mem_freep) char *origin = NULL;
        char cluster[FORMAT_MAX];

        node_identity_init(id, d->io, first_node_id(&d->metadata->cluster));
        origin = mem_asprintf("restored from %s\ncluster %s\n",
                              d->bucket->url,
                              format_id128(cluster, d->marker.ids[0]));
        if (!origin)
                return log_oom();
        return restore_publish(d->io,
                               d->staging,
                               &(const struct restored_node){
                                       .identity = id,
                                       .shards = d->shards,
                                       .n_shards = d->n_shards,
                                       .origin = origin,
                                       .origin_bytes = strlen(origin),
                                       .metadata = d->metadata,
                               },
                               &d->n_anew,
                               &d->transactions);
}

/* ---- The report ---- */

static int show(struct restore *d, const struct node_identity *id, enum output_form form) {
        static const struct output_column columns[] = {
                RESTORE_COLUMNS,
                { "Topics", "topics", OUTPUT_NUMBER },
                { "Missing messages", "missing_messages", OUTPUT_NUMBER },
                { "Missing shards", "missing_shards", OUTPUT_NUMBERS },
                COLD_OBJECTS_COLUMNS,
                { "Shards", "shards", OUTPUT_LIST },
                { "Missing", "missing", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        int r;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        restore_output(o, d->bucket->url, d->staging, d->oldest_ms, id, d->marker.ids[0]);
        output_number(o, d->metadata->topics.n_nodes);
        output_number(o, d->n_lost);
        missing_shards_output(&d->missing, o);
        cold_objects_output(&d->objects, o);
        output_list(o, TAKE_PTR(d->shard_rows));
        output_list(o, TAKE_PTR(d->lost_rows));
        r = output_print(o, form, STDOUT_FILENO);
        return r < 0 ? log_error_errno(r, "Cannot write to stdout: %m") : 0;
}

/* Returns the exit status. */
static int warn_of_losses(const struct restore *d, const struct tool *t) {
        for (size_t i = 0; i < d->missing.n; i++)
                log_error("The bucket has no saved state of shard %" PRIu64
                          ", so its partitions start again at offset 0",
                          d->missing.numbers[i]);
        if (d->n_anew > 0 && d->missing.n == 0)
                log_error(
                        "%" PRIu64
                        " partition(s) have moved to a shard that has no saved state, so they start again at offset 0",
                        d->n_anew);
        if (d->n_lost > 0)
                log_warning(
                        "%" PRIu64
                        " message(s) were only on local disks, and are missing. Readers skip their offsets%s",
                        d->n_lost,
                        d->archive ? ""
                                   : ". To get those that a backup has, also name its archive");
        if (d->objects.n_missing > 0)
                log_error(
                        "Readers will wait for the missing objects. Put them back, or run: drmqctl cold accept-loss KEY...");
        log_warning(
                "Whatever happened after a shard was saved is lost. The offsets of messages sent since then will be assigned again, so reset readers that store their own offsets");
        if (review_of(d->metadata) != REVIEW_NONE)
                log_warning("%s. " REVIEW_ADVICE, review_describe(review_of(d->metadata)));
        cold_log_takeover_advice(d->marker.ids[0]);
        return restore_reports_split(t, &d->transactions) || d->missing.n > 0 || d->n_anew > 0 ||
                               d->objects.n_missing > 0 || d->has_fallen_back || d->has_leftovers ||
                               d->n_lost > 0
                       ? EXIT_PARTLY
                       : EXIT_DONE;
}

static int begin(struct restore *d, const struct tool *t) {
        static const struct output_column shard_columns[] = {
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "SAVED", "saved", OUTPUT_TIME },
                { "OBJECTS", "objects", OUTPUT_NUMBER },
                { "COLD", "cold_bytes", OUTPUT_BYTES },
        };
        static const struct output_column lost_columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "FIRST", "first_offset", OUTPUT_NUMBER },
                { "LAST", "last_offset", OUTPUT_NUMBER },
                { "MISSING", "messages", OUTPUT_NUMBER },
        };
        struct io_bucket_error error;
        int r;

        if (output_new(shard_columns, ELEMENTSOF(shard_columns), OUTPUT_ROWS, &d->shard_rows) < 0 ||
            output_new(lost_columns, ELEMENTSOF(lost_columns), OUTPUT_ROWS, &d->lost_rows) < 0)
                return log_oom();
        r = bucket_open(t->from_bucket, &d->bucket, /* ret_key= */ NULL);
        if (r < 0)
                return r;
        if (cold_marker_load(d->bucket, &d->marker, &error) < 0)
                return bucket_log_error(&error, "restore from", "the bucket");
        if (d->archive && !cold_marker_lists(&d->marker, d->archive->cluster_id))
                return log_error_errno(
                        -EXDEV,
                        "The archive is from a cluster that has not written to %s, so nothing was restored",
                        d->bucket->url);
        return d->archive ? 0 : restore_begin(t, &d->io, &d->staging);
}

int restore_with_bucket(const struct tool *t,
                        struct io *io,
                        struct staging *staging,
                        const struct manifest *archive) {
        _cleanup_(restore_done) struct restore d = { .io = io,
                                                     .staging = staging,
                                                     .archive = archive };
        struct node_identity id;
        int r;

        r = begin(&d, t);
        if (r >= 0)
                r = restore_shards(&d);
        if (r >= 0)
                r = cold_objects_check(&d.objects, d.bucket);
        if (r >= 0)
                r = finish(&d, &id);
        if (r >= 0)
                r = show(&d, &id, t->form);
        return r < 0 ? r : warn_of_losses(&d, t);
}
