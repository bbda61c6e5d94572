/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-snapshot/cold-objects.h"

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/output.h"
#include "drmq-snapshot/bucket.h"

void cold_objects_done(struct cold_objects *c) {
        mem_free(c->all);
        *c = (struct cold_objects){ 0 };
}

static bool is_needed(const struct state *s, const struct cold_object *o) {
        for (size_t i = 0; !o->is_lost && i < o->info.n_extents; i++)
                if (cold_extent_is_live(s, o->extents + i))
                        return true;
        return false;
}

int cold_objects_add(struct cold_objects *c, const struct state *s, uint64_t shard) {
        MAP_FOREACH(&s->cold.objects, i) {
                const struct cold_object *o = CONTAINER_OF(i, struct cold_object, by_id);

                if (!is_needed(s, o))
                        continue;
                if (!grow(c->all, c->n_allocated, c->n + 1))
                        return log_oom();
                (void) cold_object_key(c->all[c->n].key, &o->name, shard);
                c->all[c->n++].n_bytes = pack_file_bytes(&o->info);
        }
        return 0;
}

int cold_objects_check(struct cold_objects *c, struct io_bucket *b) {
        for (const struct needed_object *o = c->all; o < c->all + c->n; o++) {
                struct io_bucket_error error;
                uint64_t n_bytes = 0;
                const int r = io_bucket_size(b, o->key, &n_bytes, &error);

                if (interrupt_count() > 0)
                        return log_error_errno(-ECANCELED, "Interrupted");
                if (r < 0 && error.cause != IO_BUCKET_NO_KEY)
                        return bucket_log_error(&error, "check", o->key);
                if (r >= 0 && n_bytes == o->n_bytes)
                        continue;
                log_error("The object %s %s", o->key, r < 0 ? "is missing" : "has the wrong size");
                c->n_missing++;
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
