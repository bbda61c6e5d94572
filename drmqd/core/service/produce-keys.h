/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The idempotency key or the de-duplication ids of one produce request, hashed and looked up in its shard. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/shard/shard.h"

struct produce_key {
        struct key_hash hash;
        uint64_t fingerprint;
        uint64_t owner_flag; /* KEY_OWNER_REQUESTS or 0 */
        bool has_message;    /* in a list of ids */
};

struct produce_keys {
        uint64_t owner;
        uint32_t n_partitions, max_age_ms;
        uint64_t owner_flags; /* of all keys */
        bool is_id, is_list;
        bool has_duplicate;
        uint64_t ticket; /* of the last duplicate that is in flight; 0: none is */
        size_t n;
        struct produce_key keys[];
};

/* The topic of @q must exist. Free the result with mem_free().
 * Return: 0; -EBADMSG the list of ids is malformed or does not match the batches; -ENOMEM. */
int produce_keys_new(const struct request *r,
                     struct shard *s,
                     const Drmq__Proto__ProduceKey *q,
                     struct produce_keys **ret);
/* Returns the applied key that makes key @i a duplicate at @now_ms, or NULL. */
const struct key *
produce_keys_find(const struct produce_keys *ks, size_t i, const struct shard *s, int64_t now_ms);
