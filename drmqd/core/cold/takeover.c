/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/takeover.h"

#include <inttypes.h>
#include <string.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "drmqd/core/cold/claim.h"
#include "drmqd/core/node/route.h"

void takeover_done(struct takeover *t) {
        mem_free(t->conflicts);
}

/* Splits CLUSTER/SHARD/NAME. Returns the name, or NULL for a key of another form. */
static const char *split_key(const char *key, uint64_t *ret_shard) {
        const char *slash = strchr(key, '/');
        const char *end = slash ? strchr(slash + 1, '/') : NULL;
        char digits[24] = "";

        if (!end || (size_t) (end - slash) > sizeof(digits))
                return NULL;
        memcpy(digits, slash + 1, (size_t) (end - slash) - 1);
        return parse_uint64(digits, ret_shard) < 0 ? NULL : end + 1;
}

/* A sweep may have taken the objects of a second writer for orphans before the conflict was noticed. */
static bool is_known(const struct state *s, uint64_t id, bool is_own) {
        const struct cold_garbage *g = cold_garbage(s, id);

        return cold_object(s, id) || (g && !(is_own && g->last_partition == UINT64_MAX));
}

/* After a split, a shard may list objects under the prefix of another. */
static bool is_known_here(const struct broker *b, uint64_t id, bool is_own) {
        for (size_t i = 0; i < b->n_shards; i++)
                if (is_known(b->shards[i]->state, id, is_own))
                        return true;
        return false;
}

int takeover_count(struct takeover *t,
                   const struct broker *b,
                   const struct io_bucket_page *page,
                   bool is_own) {
        for (size_t i = 0; i < page->n_objects; i++) {
                const struct io_bucket_object *o = page->objects + i;
                uint64_t number, term, id;
                const char *name = split_key(o->key, &number);
                const struct shard *s;

                if (name && is_own && streq(name, CLAIM_CONFLICT_NAME)) {
                        if (!grow(t->conflicts, t->n_allocated, t->n_conflicts + 1))
                                return -ENOMEM;
                        t->conflicts[t->n_conflicts++] = number;
                }
                if (!name || !cold_object_name_parse(name, &term, &id))
                        continue;
                s = broker_find_shard(b, number);
                if (is_known_here(b, id, is_own))
                        continue;
                if (!s && cluster_shard(&broker_metadata_state(b)->cluster, number))
                        t->absent_shard = number;
                t->n_objects++;
                t->n_bytes += o->size_bytes;
                t->newest_ms = MAX(t->newest_ms, o->modified_ms);
        }
        return 0;
}

int takeover_check(const struct takeover *t, struct io_bucket_error *error) {
        char size[FORMAT_MAX], time[FORMAT_MAX];

        if (t->n_objects == 0)
                return 0;
        if (t->absent_shard > 0)
                return io_bucket_fail(
                        error,
                        IO_BUCKET_DENIED,
                        "this node has no replica of shard %" PRIu64
                        ", so it cannot tell whether objects would be lost. Ask a node that has all shards, or use --force",
                        t->absent_shard);
        return io_bucket_fail(
                error,
                IO_BUCKET_DENIED,
                "that would lose %" PRIu64
                " object(s) with %s of messages that this cluster does not know, uploaded until %s. To keep them, use drmq-snapshot restore --from-bucket instead. To give them up, use --force",
                t->n_objects,
                format_bytes(size, t->n_bytes),
                format_time_ms(time, t->newest_ms));
}
