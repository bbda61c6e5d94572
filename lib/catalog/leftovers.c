/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Finds messages that are in the bucket, but that a restore from the catalog would not bring back. Another copy of the
 * cluster has uploaded them, or their writer has stopped before it published the next catalog. An object that no catalog
 * lists may also be the result of an upload that was repeated, so its rows are compared with the state.
 */
#include "catalog/catalog.h"

#include "base/alloc.h"

void leftovers_done(struct leftovers *l) {
        mem_free(l->ids);
}

static bool is_listed(const struct state *s, uint64_t id) {
        return s && (cold_object(s, id) || cold_garbage(s, id));
}

/* Return: 0; -EBADMSG or -EPROTONOSUPPORT it cannot be decoded; IO_BUCKET_FAILED; -ENOMEM. */
static int read_rows(struct catalog *c,
                     const struct io_bucket_object *o,
                     uint64_t id,
                     struct pack_info *ret_info,
                     struct pack_row **ret_rows) {
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        uint8_t trailer[PACK_TRAILER_BYTES];
        size_t n = sizeof(trailer);
        int r;

        if (o->size_bytes < n)
                return -EBADMSG;
        r = io_bucket_get(c->bucket, o->key, trailer, n, o->size_bytes - n, c->error);
        if (r >= 0)
                r = pack_decode_trailer(trailer, c->shard, id, ret_info);
        if (r < 0)
                return r;
        if (ret_info->has_segment || pack_file_bytes(ret_info) != o->size_bytes)
                return -EBADMSG;
        n = (size_t) (o->size_bytes - ret_info->data_bytes);
        bytes = mem_alloc(n);
        if (!bytes)
                return -ENOMEM;
        r = io_bucket_get(c->bucket, o->key, bytes, n, ret_info->data_bytes, c->error);
        return r < 0 ? r : pack_decode_rows(bytes, n, c->shard, id, ret_info, ret_rows);
}

/* Whether @s has all messages of an object. Histories never meet again, so the last batch of each partition decides.
 * Return: 1; 0; IO_BUCKET_FAILED; -ENOMEM. */
static int is_redundant(struct catalog *c,
                        const struct state *s,
                        const struct io_bucket_object *o,
                        uint64_t id) {
        _cleanup_(mem_freep) struct pack_row *rows = NULL;
        uint64_t compared = UINT64_MAX;
        struct pack_info info;
        int r = read_rows(c, o, id, &info, &rows);

        if (r == IO_BUCKET_FAILED && c->error->cause == IO_BUCKET_NO_KEY)
                return 1; /* it has just been deleted */
        if (r < 0)
                return r == IO_BUCKET_FAILED || r == -ENOMEM ? r : 0;
        for (size_t i = info.n_rows; i-- > 0;) {
                if (rows[i].n_bytes == 0 || rows[i].partition_id == compared)
                        continue;
                compared = rows[i].partition_id;
                r = catalog_has_batch(c, s, rows + i);
                if (r <= 0)
                        return r;
        }
        return 1;
}

static int examine(struct catalog *c,
                   const struct state *s,
                   const struct io_bucket_object *o,
                   const char *name,
                   struct leftovers *l) {
        uint64_t term, id;
        int r;

        if (!cold_object_name_parse(name, &term, &id) || is_listed(s, id) ||
            is_listed(c->state, id))
                return 0;
        r = is_redundant(c, s, o, id);
        if (r != 0)
                return MIN(r, 0);
        if (!grow(l->ids, l->n_allocated, l->n + 1))
                return -ENOMEM;
        l->ids[l->n++] = id;
        l->n_bytes += o->size_bytes;
        l->newest_ms = MAX(l->newest_ms, o->modified_ms);
        return 0;
}

static int search(struct catalog *c, const struct state *s, size_t marker_at, struct leftovers *l) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = { 0 };
        char prefix[COLD_KEY_MAX];
        const size_t n = strlen(cold_prefix(prefix, c->marker->ids[marker_at], c->shard));
        /* A conflict of an earlier owner no longer matters once a later one has published a catalog. */
        const bool is_current = marker_at == 0 || strncmp(c->versions[0].key, prefix, n) == 0;
        int r;

        do {
                r = io_bucket_list(c->bucket,
                                   prefix,
                                   page.has_more ? page.objects[page.n_objects - 1].key : "",
                                   &page,
                                   c->error);
                for (size_t i = 0; r >= 0 && i < page.n_objects; i++) {
                        const struct io_bucket_object *o = page.objects + i;

                        if (strncmp(o->key, prefix, n) != 0)
                                continue;
                        if (is_current && streq(o->key + n, CLAIM_CONFLICT_NAME))
                                l->has_conflict = true;
                        r = examine(c, s, o, o->key + n, l);
                }
        } while (r >= 0 && page.has_more);
        return r;
}

int leftovers_find(struct catalog *c, const struct state *s, struct leftovers *l) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < c->marker->n_ids; i++)
                r = search(c, s, i, l);
        return r;
}

int leftovers_are_published(const struct catalog *c, const struct leftovers *l) {
        _cleanup_(catalog_done) struct catalog now = {
                .bucket = c->bucket, .marker = c->marker, .shard = c->shard, .error = c->error
        };
        int r = catalog_list(&now);

        if (r < 0 || streq(now.versions[0].key, c->versions[0].key))
                return r;
        r = catalog_load(&now);
        for (size_t i = 0; r > 0 && i < l->n; i++)
                r = is_listed(now.state, l->ids[i]);
        return r;
}
