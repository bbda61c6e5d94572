/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of a backup of the cluster, read as one snapshot. Its archive has the same format as that of a node. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "drmq-snapshot/holding.h"
#include "drmq-snapshot/source.h"
#include "log/datadir.h"

/* A node deletes a part that is not read for 15 minutes. */
#define TOUCH_USEC USEC_PER_MINUTE
#define RELEASE_USEC (5 * USEC_PER_SEC)

struct part {
        struct snapshot_place place;
        struct manifest *contents;
};

/* Where a file of the archive comes from. */
struct origin {
        const struct part *part;
        size_t index; /* in the part's contents */
};

struct cluster_source {
        struct snapshot_source source;
        drmq_client *client;
        char name[SNAPSHOT_NAME_MAX + 1]; /* of the parts */
        struct part *parts;
        size_t n_parts;
        struct origin *files;
        usec_t touched_usec;
};

static void cluster_source_free(struct snapshot_source *s) {
        struct cluster_source *c = CONTAINER_OF(s, struct cluster_source, source);

        if (s->has_lost_part)
                (void) drmq_client_set_timeout(c->client, RELEASE_USEC);
        for (size_t i = 0; i < c->n_parts; i++) {
                held_release(c->client, c->parts[i].place);
                manifest_free(c->parts[i].contents);
        }
        held_disconnect(c->client);
        manifest_free(s->contents);
        mem_free(c->parts);
        mem_free(c->files);
        mem_free(c);
}

/* Keeps the errors that are about the connection or the client. */
static int cluster_error(int r) {
        return r == -ECANCELED || r == -ENOTCONN || exit_code_of(r) == EXIT_NOT_PERMITTED
                       ? r
                       : -EREMOTE;
}

static int touch_parts(struct cluster_source *c) {
        uint8_t byte;
        size_t n;
        int r = 0;

        if (now_monotonic_usec() < usec_add(c->touched_usec, TOUCH_USEC))
                return 0;
        c->touched_usec = now_monotonic_usec();
        for (size_t i = 0; r >= 0 && i < c->n_parts; i++)
                r = client_snapshot_read(
                        c->client, c->parts[i].place, /* file= */ 0, 1, &byte, 1, &n);
        return r;
}

static int cluster_source_read(
        struct snapshot_source *s, size_t i, uint64_t pos, void *p, size_t n_max, size_t *ret_n) {
        struct cluster_source *c = CONTAINER_OF(s, struct cluster_source, source);
        const struct origin *f = c->files + i;
        /* File 0 is the table of contents. */
        const int r = touch_parts(c)
                              ?: client_snapshot_read(c->client,
                                                      f->part->place,
                                                      (uint32_t) f->index + 1,
                                                      pos,
                                                      p,
                                                      n_max,
                                                      ret_n);

        if (r >= 0)
                return 0;
        if (r == -ECANCELED)
                return log_error_errno(r, "Interrupted");
        s->has_lost_part = cluster_error(r) == -EREMOTE;
        return cluster_error(
                connect_error(c->client, r, "Cannot read %s", s->contents->files[i].path));
}

static const struct snapshot_source_ops cluster_source_ops = {
        .read = cluster_source_read,
        .free = cluster_source_free,
};

static const struct manifest_file *file_of(const struct origin *o) {
        return o->part->contents->files + o->index;
}

static int compare_files(const void *a, const void *b) {
        return strcmp(file_of(a)->path, file_of(b)->path);
}

/* The archive is in the name of the node that has given the most shards, whose id a restored node gets. */
static void merge_heads(const struct cluster_source *c, const char *name, struct manifest *ret) {
        const struct manifest *best = c->parts->contents;
        int64_t created_ms = INT64_MAX;

        for (const struct part *p = c->parts; p < c->parts + c->n_parts; p++) {
                if (p->contents->n_shards - !!manifest_find_shard(p->contents, 0) >
                    best->n_shards - !!manifest_find_shard(best, 0))
                        best = p->contents;
                created_ms = MIN(created_ms, p->contents->created_ms);
        }
        *ret = *best;
        ret->created_ms = created_ms;
        ret->shards = NULL;
        ret->files = NULL;
        ret->n_shards = ret->n_shards_allocated = ret->n_files = ret->n_files_allocated = 0;
        ret->n_bytes = 0;
        (void) snprintf(ret->name, sizeof(ret->name), "%s", name ?: "cluster");
}

static int merge(struct cluster_source *c, const char *name) {
        struct manifest *m = c->source.contents = new0(struct manifest, 1);
        size_t n = 0, n_allocated = 0;
        int r = 0;

        if (!m)
                return -ENOMEM;
        merge_heads(c, name, m);
        for (uint64_t shard = 0; shard <= SHARD_NUMBER_MAX; shard++)
                for (size_t i = 0; r >= 0 && i < c->n_parts; i++) {
                        const struct manifest_shard *s =
                                manifest_find_shard(c->parts[i].contents, shard);

                        r = !s                                 ? 0
                            : m->n_shards < DATADIR_SHARDS_MAX ? manifest_add_shard(m, s)
                                                               : -EMFILE;
                }
        for (const struct part *p = c->parts; p < c->parts + c->n_parts; p++) {
                if (!grow(c->files, n_allocated, n + p->contents->n_files + 1))
                        return -ENOMEM;
                for (size_t i = 0; i < p->contents->n_files; i++)
                        c->files[n++] = (struct origin){ p, i };
        }
        assert(c->files);
        qsort(c->files, n, sizeof(*c->files), compare_files);
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = manifest_add_file(
                        m, file_of(c->files + i)->path, file_of(c->files + i)->n_bytes);
        return r;
}

static int create_parts(struct cluster_source *c) {
        const struct snapshot_place *places;
        size_t n;
        int r = client_backup_create(c->client, &places, &n);

        if (r == -ECANCELED)
                return log_error_errno(
                        r, "Interrupted; the nodes will delete their snapshots automatically");
        if (r < 0)
                return connect_error(c->client, r, "Cannot back up the cluster");

        c->parts = new0(struct part, n);
        if (!c->parts)
                return log_oom();
        (void) snprintf(c->name, sizeof(c->name), "%s", places->name);
        for (; c->n_parts < n; c->n_parts++)
                c->parts[c->n_parts].place =
                        (struct snapshot_place){ c->name, places[c->n_parts].node_id };
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = held_read_contents(c->client, c->parts[i].place, &c->parts[i].contents);
        return r;
}

int snapshot_source_of_cluster(const struct tool *t, struct snapshot_source **ret) {
        _cleanup_(snapshot_source_freep) struct snapshot_source *s = NULL;
        struct cluster_source *c = new0(struct cluster_source, 1);
        int r;

        if (!c)
                return log_oom();
        c->source.ops = &cluster_source_ops;
        c->touched_usec = now_monotonic_usec();
        s = &c->source;
        r = held_connect(t, &c->client);
        if (r != 0)
                return r;
        r = create_parts(c);
        if (r < 0)
                return cluster_error(r);
        r = merge(c, t->name);
        if (r == -EMFILE)
                return log_error_errno(
                        -EREMOTE,
                        "The cluster has more than the %u shards that one archive can restore. Back up each node with --own-shards",
                        DATADIR_SHARDS_MAX);
        if (r < 0)
                return log_error_errno(r, "Cannot combine the nodes' snapshots: %m");
        *ret = TAKE_PTR(s);
        return 0;
}
