/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/claim.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"

#define KEY_MAX (COLD_KEY_MAX + 64)
#define TOKEN_DIGITS 20u

static char *named_key(char key[static KEY_MAX], const struct claims *c, const char *name) {
        char prefix[COLD_KEY_MAX];

        (void) snprintf(key, KEY_MAX, "%s%s", cold_prefix(prefix, c->cluster_id, c->shard), name);
        return key;
}

/* The keys sort by number, and before that of a conflict. */
static char *
claim_key(char key[static KEY_MAX], const struct claims *c, uint64_t number, uint64_t token) {
        char name[64];

        (void) snprintf(name, sizeof(name), "writer-%020" PRIu64 "-%020" PRIu64, number, token);
        return named_key(key, c, name);
}

static int list_next(struct claims *c, struct io_bucket_page *page) {
        char prefix[KEY_MAX];

        return io_bucket_list(c->bucket,
                              named_key(prefix, c, "writer-"),
                              page->has_more ? page->objects[page->n_objects - 1].key : "",
                              page,
                              c->error);
}

/* I1. Call it for each key in ascending order, with the previous result. Older claims are ignored if
 * a newer one follows, because a request that has timed out may arrive late. */
static enum claim_state
classify(const struct claims *c, const char *key, bool is_newest, enum claim_state state) {
        char other[KEY_MAX];

        if (streq(key, named_key(other, c, CLAIM_CONFLICT_NAME)))
                return CLAIM_CONFLICT;
        if (state >= CLAIM_FOREIGN)
                return state;
        if (streq(key, claim_key(other, c, c->own.number, c->own.token)))
                return CLAIM_STORED;
        /* The previous claim is known by its token, because numbers may have been skipped. */
        claim_key(other, c, MAX(c->own.number, UINT64_C(1)) - 1, c->own.previous_token);
        if (streq(strrchr(key, '-'), strrchr(other, '-')))
                return state;
        return is_newest || strncmp(key, other, strlen(other) - TOKEN_DIGITS) >= 0 ? CLAIM_FOREIGN
                                                                                   : state;
}

static int fail(struct claims *c) {
        char id[FORMAT_MAX];

        return io_bucket_fail(
                c->error,
                IO_BUCKET_DENIED,
                "another copy of this cluster has written to the bucket, so nothing is deleted there. Stop the copy that you do not need, and run on the other: drmqctl cold takeover %s",
                format_id128(id, c->cluster_id));
}

int claims_check(struct claims *c) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = { 0 };
        enum claim_state state = c->own.number > 0 ? CLAIM_PENDING : CLAIM_STORED;

        do {
                if (list_next(c, &page) < 0)
                        return IO_BUCKET_FAILED;
                for (size_t i = 0; i < page.n_objects; i++)
                        state = classify(c,
                                         page.objects[i].key,
                                         !page.has_more && i + 1 == page.n_objects,
                                         state);
        } while (page.has_more);

        c->state = state;
        return state >= CLAIM_FOREIGN ? fail(c) : 0;
}

/* Deletes the keys that sort before @end, or all if that is NULL. */
static int delete_before(struct claims *c, const char *end) {
        _cleanup_(io_bucket_page_done) struct io_bucket_page page = { 0 };
        int r;

        do {
                r = list_next(c, &page);
                for (size_t i = 0; r >= 0 && i < page.n_objects; i++)
                        if (!end || strcmp(page.objects[i].key, end) < 0)
                                r = io_bucket_delete(c->bucket, page.objects[i].key, c->error);
        } while (r >= 0 && page.has_more);
        return r;
}

int claims_store(struct claims *c) {
        char key[KEY_MAX];

        claim_key(key, c, c->own.number, c->own.token);
        return io_bucket_put_bytes(c->bucket, key, "\n", 1, c->error) ?: claims_check(c) ?: delete_before(c, key);
}

int claims_probe(struct claims *c, bool *ret) {
        char key[KEY_MAX];
        const int r = io_bucket_create(
                c->bucket, claim_key(key, c, c->own.number, c->own.token), "probe\n", 6, c->error);

        *ret = r == -EEXIST;
        return r == IO_BUCKET_FAILED ? r : 0;
}

int claims_dispute(struct claims *c) {
        char key[KEY_MAX];
        int r;

        c->state = CLAIM_STORED;
        r = claims_check(c);
        if (c->state != CLAIM_FOREIGN)
                return r;
        return io_bucket_put_bytes(
                       c->bucket, named_key(key, c, CLAIM_CONFLICT_NAME), "\n", 1, c->error)
                       ?: fail(c);
}

int claims_reset(struct claims *c) {
        return delete_before(c, /* end= */ NULL);
}
