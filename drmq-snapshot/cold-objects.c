/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/cold-objects.h"

#include <inttypes.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "catalog/catalog.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/output.h"
#include "drmq-snapshot/bucket.h"
#include "offline/rebuild.h"

void cold_objects_done(struct cold_objects *c) {
        for (size_t i = 0; i < ELEMENTSOF(c->states); i++)
                state_free(c->states[i]);
        *c = (struct cold_objects){ 0 };
}

static bool is_needed(const struct state *s, const struct cold_object *o) {
        for (size_t i = 0; !o->is_lost && i < o->info.n_extents; i++)
                if (cold_extent_is_live(s, o->extents + i))
                        return true;
        return false;
}

int cold_objects_add(struct cold_objects *c,
                     struct state **s,
                     uint64_t shard,
                     const struct state *metadata) {
        const size_t n = c->n;

        if (shard > SHARD_NUMBER_MAX || c->states[shard])
                return log_error_errno(-EBADMSG, "Shard %" PRIu64 " is invalid or repeated", shard);
        MAP_FOREACH(&(*s)->cold.objects, i)
                c->n += is_needed(*s, CONTAINER_OF(i, struct cold_object, by_id));
        if (c->n > n)
                c->states[shard] = TAKE_PTR(*s);
        c->metadata = metadata;
        return 0;
}

static void
log_missing(const struct cold_objects *c, const struct state *s, const struct cold_object *o) {
        for (const struct cold_extent *e = o->extents; e < o->extents + o->info.n_extents; e++) {
                const struct topic_partition *tp =
                        c->metadata ? state_topic_partition(c->metadata, e->partition_id) : NULL;

                if (tp && cold_extent_is_live(s, e))
                        log_error("It held offsets %" PRIu64 " to %" PRIu64 " of %s/%" PRIu32,
                                  e->first_offset,
                                  e->next_offset - 1,
                                  tp->topic->name,
                                  tp->number);
        }
}

/* Return: 0; 1 an object is missing and @is_final is not set; a negative errno, logged. */
static int check_shard(struct cold_objects *c, struct io_bucket *b, uint64_t shard, bool is_final) {
        MAP_FOREACH(&c->states[shard]->cold.objects, i) {
                const struct cold_object *o = CONTAINER_OF(i, struct cold_object, by_id);
                struct io_bucket_error error;
                char key[COLD_KEY_MAX];
                uint64_t n_bytes = 0;
                int r;

                if (!is_needed(c->states[shard], o))
                        continue;
                r = io_bucket_size(b, cold_object_key(key, &o->name, shard), &n_bytes, &error);
                if (interrupt_count() > 0)
                        return log_error_errno(-ECANCELED, "Interrupted");
                if (r < 0 && error.cause != IO_BUCKET_NO_KEY)
                        return bucket_log_error(&error, "check", key);
                if (r >= 0 && n_bytes == pack_file_bytes(&o->info))
                        continue;
                if (!is_final)
                        return 1;
                log_error("The object %s %s", key, r < 0 ? "is missing" : "has the wrong size");
                log_missing(c, c->states[shard], o);
                c->n_missing++;
        }
        return 0;
}

/* Changes @s as a node will when it starts from it. */
static int resolve(struct state *s, struct io_bucket *b, uint64_t shard) {
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        struct io_bucket_error error;
        struct cold_marker marker;
        _cleanup_(catalog_done) struct catalog c = {
                .bucket = b, .marker = &marker, .shard = shard, .error = &error
        };
        int r;

        r = cold_marker_load(b, &marker, &error) ?: catalog_load(&c);
        if (r > 0)
                r = catalog_resolve(&c, s, &w) ?: rebuild_amend(s, &w);
        if (r == IO_BUCKET_FAILED)
                return error.cause == IO_BUCKET_NO_KEY
                               ? 0
                               : bucket_log_error(&error, "read", "the catalog");
        return r < 0 ? log_error_errno(r, "Cannot use the catalog: %m") : 0;
}

int cold_objects_check(struct cold_objects *c, struct io_bucket *b) {
        for (uint64_t i = 0; i < ELEMENTSOF(c->states); i++) {
                int r = c->states[i] ? check_shard(c, b, i, /* is_final= */ false) : 0;

                if (r > 0)
                        r = resolve(c->states[i], b, i)
                                    ?: check_shard(c, b, i, /* is_final= */ true);
                if (r < 0)
                        return r;
        }
        c->is_checked = true;
        return 0;
}

int cold_objects_check_archive(struct cold_objects *c, const char *url) {
        _cleanup_(s3_closep) struct io_bucket *b = NULL;
        int r;

        if (c->is_incomplete)
                log_warning("Cannot tell which objects with cold data the archive depends on");
        if (c->n == 0)
                return 0;
        if (!url) {
                log_warning(
                        "The archive is not complete by itself: it depends on %zu object(s) with cold data, which were not checked. Check them with --bucket URL",
                        c->n);
                return 0;
        }
        r = bucket_open(url, &b, /* ret_key= */ NULL);
        if (r >= 0)
                r = cold_objects_check(c, b);
        if (r >= 0 && c->n_missing == 0)
                log_notice("The archive is complete only with %zu object(s) in %s, which exist now",
                           c->n,
                           b->url);
        return r;
}

int cold_objects_status(const struct cold_objects *c) {
        if (c->n_missing > 0)
                return EXIT_FAILED;
        return c->is_incomplete || (c->n > 0 && !c->is_checked) ? EXIT_PARTLY : EXIT_DONE;
}

void cold_objects_output(const struct cold_objects *c, struct output *o) {
        if (c->is_incomplete)
                output_unknown(o);
        else
                output_number(o, c->n);
        if (c->is_incomplete || (c->n > 0 && !c->is_checked))
                output_unknown(o);
        else
                output_number(o, c->n_missing);
}

void cold_log_takeover_advice(const uint8_t origin_id[static 16]) {
        char id[FORMAT_MAX];

        log_warning(
                "Cold data stays in the bucket, so give the node the cold.url of the original cluster. It only reads there until you run: drmqctl cold takeover %s",
                format_id128(id, origin_id));
}
