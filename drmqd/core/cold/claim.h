/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Detects a second writer with the same cluster id, such as a copy of the data directories. The marker cannot tell
 * such copies apart, but their claims (state/topics/cold.h) differ. Neither copy knows whether it is the original, so both
 * stop deleting until an operator chooses one. Uploads continue, because keys are never reused.
 *
 *  I1  A shard logs a new claim only if the bucket has its last one. So the newest claim in the bucket is one of
 *      its last two, unless another copy has written it.
 *  I2  A claim is stored in the bucket only after a local checkpoint has it, so a crash cannot undo it.
 *  I3  A conflict is recorded only by a leader that has committed an entry after it saw the foreign claim. A
 *      leader that has been replaced would otherwise mistake its successor for a copy.
 *  I4  A checkpoint is uploaded only with a new claim. A copy may have the last one too.
 */

#include "catalog/catalog.h"
#include "io/bucket.h"
#include "state/topics/cold.h"

/* In ascending order of precedence. */
enum claim_state {
        CLAIM_STORED,   /* the bucket has the shard's last claim, if there is one */
        CLAIM_PENDING,  /* it has the one before, or none */
        CLAIM_FOREIGN,  /* it has one that the shard has not logged */
        CLAIM_CONFLICT, /* a conflict has been recorded */
};

/* The claims of one shard in the bucket. The pointers are borrowed. */
struct claims {
        struct io_bucket *bucket;
        const uint8_t *cluster_id;
        uint64_t shard;
        struct io_bucket_error *error;
        struct cold_claim own;
        enum claim_state state; /* as of the last check */
};

/* These block, and return 0 or IO_BUCKET_FAILED. */

/* Sets c->state, and fails if there is a second writer. */
int claims_check(struct claims *c);
/* Stores c->own, checks as claims_check() does, and deletes the older claims. */
[[nodiscard]] int claims_store(struct claims *c);
/* Finds out whether the store has conditional writes, by creating the stored claim again. */
int claims_probe(struct claims *c, bool *ret);
/* Checks again, and records the conflict if the foreign claim is still there. */
int claims_dispute(struct claims *c);
/* Deletes all claims and the record of a conflict. */
int claims_reset(struct claims *c);
