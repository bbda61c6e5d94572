/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Builds a node's directory from the checkpoints that a cluster has uploaded to its bucket. Each shard gets
 * its newest checkpoint, an empty log after it, and a store without packs. Nothing is written to the bucket.
 *
 *  I1  Partitions keep their end offsets, so no offset that the checkpoint knows is assigned again. The
 *      messages that were not uploaded become a deleted range, and are reported.
 *  I2  The result is a new cluster, which starts closed, because a revocation may be among the lost changes.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "drmq-snapshot/bucket.h"
#include "drmq-snapshot/cold-objects.h"
#include "drmq-snapshot/metadata.h"
#include "drmq-snapshot/restore.h"
#include "io/io-posix.h"
#include "log/checkpoint.h"
#include "log/store/cold-marker.h"
#include "log/hardstate.h"
#include "log/recovery.h"
#include "log/store/store.h"
#include "offline/recover.h"
#include "offline/staging.h"
#include "offline/transactions.h"

#define CHECKPOINT_BYTES_MAX ((size_t) 4 << 30)
#define CANDIDATES_MAX 4u

struct restore {
        struct io *io;
        struct io_bucket *bucket;
        struct staging *staging;
        struct cold_marker marker;
        struct state *metadata;
        uint64_t shards[SHARD_NUMBER_MAX + 1]; /* that were restored; ascending */
        size_t n_shards;
        struct missing_shards missing;
        struct cold_objects objects;
        struct output *shard_rows, *lost_rows;
        uint64_t n_lost;   /* messages */
        int64_t oldest_ms; /* of the times at which the data shards' checkpoints were written */
        bool has_fallen_back;
        struct transaction_sums transactions;
};

static void restore_done(struct restore *d) {
        output_free(d->shard_rows);
        output_free(d->lost_rows);
        cold_objects_done(&d->objects);
        state_free(d->metadata);
        staging_free(d->staging);
        s3_close(d->bucket);
        io_posix_free(d->io);
}

/* ---- Finding checkpoints ---- */

/* The newest first. */
struct candidates {
        struct candidate {
                uint64_t index;
                struct io_bucket_object object;
        } all[CANDIDATES_MAX];
        size_t n;
};

static int note_candidate(void *userdata, const struct io_bucket_object *o) {
        struct candidates *c = userdata;
        uint64_t index;

        if (!checkpoint_name_parse(strrchr(o->key, '/') + 1, &index))
                return 0;
        memmove(c->all + 1, c->all, (CANDIDATES_MAX - 1) * sizeof(c->all[0]));
        c->all[0] = (struct candidate){ index, *o };
        c->n = MIN(c->n + 1, (size_t) CANDIDATES_MAX);
        return 0;
}

/* The file only passes through @dir, because checkpoint_read() verifies files. */
static int decode(struct restore *d,
                  const char *dir,
                  uint64_t shard,
                  uint64_t index,
                  struct slice bytes,
                  struct state **ret) {
        _cleanup_(mem_freep) char *path = checkpoint_path(dir, index);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(checkpoint_done) struct checkpoint c = { 0 };
        _cleanup_(state_freep) struct state *s = NULL;
        int r;

        r = path ? io_open(d->io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) : -ENOMEM;
        if (r < 0)
                return r;
        r = io_pwrite(file, bytes.data, bytes.size, /* pos= */ 0);
        if (r >= 0)
                r = checkpoint_read(d->io, path, shard, index, &c);
        (void) io_unlink(d->io, path);
        if (r >= 0)
                r = state_new(&s);
        if (r >= 0)
                r = state_decode(s, c.body, c.body_bytes);
        if (r < 0)
                return r;
        s->index = c.index;
        s->term = c.term;
        s->time_ms = c.append_time_ms;
        *ret = TAKE_PTR(s);
        return 0;
}

/* Return: 1; 0 it is corrupt or gone; a negative errno. All but 1 are logged. */
static int download(struct restore *d,
                    const char *dir,
                    uint64_t shard,
                    const struct candidate *c,
                    struct state **ret) {
        _cleanup_(mem_freep) void *bytes = NULL;
        struct io_bucket_error error;
        size_t n = 0;
        int r;

        r = io_bucket_get_all(d->bucket, c->object.key, CHECKPOINT_BYTES_MAX, &bytes, &n, &error);
        if (r < 0 && error.cause != IO_BUCKET_NO_KEY)
                return bucket_log_error(&error, "read", c->object.key);
        r = r < 0 ? -EBADMSG
                  : decode(d,
                           dir,
                           shard,
                           c->index,
                           (struct slice){ .data = bytes, .size = n },
                           ret);
        if (r == -EPROTONOSUPPORT)
                return log_error_errno(r, "%s was written by a newer version", c->object.key);
        if (r != -EBADMSG)
                return r < 0 ? log_error_errno(r, "Cannot load %s: %m", c->object.key) : 1;
        log_warning("%s is corrupt or gone, so an older state is used if there is one",
                    c->object.key);
        d->has_fallen_back = true;
        return 0;
}

/* A cluster that has just taken over may have no checkpoints of its own yet.
 * Return: 1; 0 there is none; a negative errno, logged. */
static int load_shard(
        struct restore *d, const char *dir, uint64_t shard, struct state **ret, int64_t *ret_ms) {
        int r = 0;

        for (size_t i = 0; r == 0 && i < d->marker.n_ids; i++) {
                char prefix[COLD_KEY_MAX], start[COLD_KEY_MAX + 16];
                struct candidates c = { 0 };

                (void) snprintf(start,
                                sizeof(start),
                                "%scheckpoint-",
                                cold_prefix(prefix, d->marker.ids[i], shard));
                r = bucket_walk(d->bucket, start, note_candidate, &c);
                for (size_t k = 0; r == 0 && k < c.n; k++) {
                        r = download(d, dir, shard, c.all + k, ret);
                        *ret_ms = c.all[k].object.modified_ms;
                }
        }
        return r;
}

/* ---- Changing the states ---- */

/* I2 */
static int close_cluster(struct state *s) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        int r;

        (void) review_write_loss(&w, s);
        r = byte_writer_result(&w);
        return r < 0 ? r
                     : state_apply(s,
                                   &(const struct entry){
                                           .index = s->index + 1,
                                           .term = s->term,
                                           .append_time_ms = s->time_ms,
                                           .kind = ENTRY_ADMIN,
                                           .body = w.data,
                                           .body_bytes = (uint32_t) w.size,
                                   });
}

static void report_lost(struct restore *d, const struct partition *p, uint64_t first) {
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

/* I1 */
static int forget_local_messages(struct restore *d, struct state *s, struct partition *p) {
        const uint64_t first = partition_upload_offset(p);
        struct partition_policy *pp = &p->policy;

        p->cold.local_offset = p->cold.cold_offset;
        if (first >= p->next_offset)
                return 0;
        report_lost(d, p, first);
        /* Otherwise a message that is sent again would be taken for a duplicate. */
        state_forget_producers(s);
        if (first == p->first_offset)
                return partition_trim(s, p, p->next_offset, /* n_bytes= */ 0);

        while (pp->n_dead > 0 && pp->dead[pp->n_dead - 1].first >= first)
                pp->n_dead--;
        if (pp->n_dead > 0 && pp->dead[pp->n_dead - 1].end >= first)
                pp->dead[pp->n_dead - 1].end = p->next_offset;
        else if (pp->n_dead < DEAD_RANGES_MAX) {
                if (!grow(pp->dead, pp->n_dead_allocated, pp->n_dead + 1))
                        return -ENOMEM;
                pp->dead[pp->n_dead++] = (struct offset_range){ first, p->next_offset };
        }
        partition_recount(s, p);
        return 0;
}

/* ---- Writing ---- */

static int write_store(struct restore *d, const char *dir, uint64_t shard, const struct state *s) {
        _cleanup_(store_unrefp) struct store *empty = NULL, *store = NULL;
        int r;

        r = store_open(d->io, dir, shard, &empty);
        if (r >= 0)
                r = store_copy(empty, &store);
        if (r < 0)
                return r;
        MAP_FOREACH(&s->partitions, i) {
                const struct partition *p = CONTAINER_OF(i, struct partition, by_id);
                struct store_partition *sp;

                r = store_get_partition(store, p->id, &sp);
                if (r < 0)
                        return r;
                sp->next_offset = p->next_offset;
                sp->evicted_offset = p->cold.cold_offset;
        }
        store->last_index = s->index;
        store->last_time_ms = s->time_ms;
        return store_save(d->io, dir, store);
}

static int write_shard(struct restore *d, const char *dir, uint64_t shard, struct state *s) {
        const bool has_store = shard != 0 && s->policies.is_enabled;
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/" HARDSTATE_FILE_NAME, dir);
        _cleanup_(segment_unrefp) struct segment *segment = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        int r;

        if (!has_store)
                s->log_start_index = s->index;
        r = path ? state_encode(s, &w) : -ENOMEM;
        if (r >= 0)
                r = checkpoint_write(d->io,
                                     dir,
                                     shard,
                                     &(const struct checkpoint){
                                             .index = s->index,
                                             .term = s->term,
                                             .append_time_ms = s->time_ms,
                                             .body = w.data,
                                             .body_bytes = w.size,
                                             .may_have_store = s->policies.is_enabled,
                                     });
        if (r >= 0 && has_store)
                r = write_store(d, dir, shard, s);
        if (r >= 0)
                r = hardstate_create(
                        d->io, path, &(struct hardstate){ .sequence = 1, .term = s->term });
        if (r >= 0)
                r = recovery_create_segment(d->io, dir, shard, s->index + 1, s->term, &segment);
        return r < 0 ? r : io_sync_dir(d->io, dir);
}

/* Return: 1; 0 the bucket has no checkpoint of it; a negative errno, logged. */
static int restore_shard(struct restore *d, uint64_t shard) {
        _cleanup_(mem_freep) char *dir = datadir_path_of_shard(staging_path(d->staging), shard);
        _cleanup_(state_freep) struct state *s = NULL;
        int64_t saved_ms = 0;
        int r;

        if (!dir)
                return log_oom();
        r = load_shard(d, staging_path(d->staging), shard, &s, &saved_ms);
        if (r <= 0)
                return r;
        assert(s);

        r = shard == 0 ? close_cluster(s) : 0;
        MAP_FOREACH(&s->partitions, i)
                if (r >= 0)
                        r = forget_local_messages(d, s, CONTAINER_OF(i, struct partition, by_id));
        if (r >= 0)
                r = io_mkdir(d->io, dir);
        if (r >= 0)
                r = write_shard(d, dir, shard, s);
        if (r < 0)
                return log_error_errno(r, "Cannot write %s: %m", dir);
        r = cold_objects_add(&d->objects, s, shard);

        output_number(d->shard_rows, shard);
        output_time(d->shard_rows, saved_ms);
        output_number(d->shard_rows, s->cold.objects.n_nodes);
        output_number(d->shard_rows, s->cold.object_bytes);
        d->oldest_ms = d->n_shards == 0 ? saved_ms : MIN(d->oldest_ms, saved_ms);
        d->shards[d->n_shards++] = shard;
        if (shard == 0)
                d->metadata = TAKE_PTR(s);
        return r < 0 ? r : 1;
}

static bool has_shard(const void *userdata, uint64_t number) {
        const struct restore *d = userdata;

        for (size_t i = 0; i < d->n_shards; i++)
                if (d->shards[i] == number)
                        return true;
        return false;
}

static int restore_shards(struct restore *d) {
        int r = restore_shard(d, 0);

        if (r == 0)
                return log_error_errno(-ENODATA,
                                       "%s has no saved state of shard 0, so nothing was restored",
                                       d->bucket->url);
        if (r < 0)
                return r;
        MAP_FOREACH(&d->metadata->cluster.shards, i) {
                const uint64_t number = CONTAINER_OF(i, struct cluster_shard, by_number)->number;

                r = number == 0 ? 0 : restore_shard(d, number);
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
        uint64_t n_anew;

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
                               },
                               &n_anew,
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
        if (d->n_lost > 0)
                log_warning(
                        "%" PRIu64
                        " message(s) were only on local disks, and are missing. Readers skip their offsets",
                        d->n_lost);
        if (d->objects.n_missing > 0)
                log_error(
                        "Readers will wait for the missing objects. Put them back, or run: drmqctl cold accept-loss KEY...");
        log_warning(
                "Whatever happened after a shard was saved is lost. The offsets of messages sent since then will be assigned again, so reset readers that store their own offsets");
        log_warning("%s. " REVIEW_ADVICE, review_describe(review_of(d->metadata)));
        cold_log_takeover_advice(d->marker.ids[0]);
        return restore_reports_split(t, &d->transactions) || d->missing.n > 0 ||
                               d->objects.n_missing > 0 || d->has_fallen_back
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
        return restore_begin(t, &d->io, &d->staging);
}

int restore_from_bucket(const struct tool *t) {
        _cleanup_(restore_done) struct restore d = { 0 };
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
