/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Tiering is the writing side of cold data (state/topics/cold.h). It runs on the leader of each shard once a topic
 * of the cluster has been tiered, and does one of these chores at a time:
 *
 *     upload       copy messages from the store into an object, read it back, and list it
 *     evict        let the replicas drop what is older than local_retention, or all if space is short
 *     survey       make objects without live messages garbage, and find those to rewrite
 *     rewrite      replace objects to erase purged messages, to free dead space or to merge extents
 *     checkpoint   publish a checkpoint as the catalog in the bucket, or follow that of another writer
 *     delete       delete garbage that is due
 *     sweep        make objects garbage that the catalog does not know
 *
 * It keeps no progress of its own: a new leader continues from the catalog. If the log has an unfinished request for a
 * flush, the leader flushes, and does so again after a failure.
 *
 *  I1  Nothing is written to the bucket or deleted from it unless its marker names this cluster.
 *  I2  An object is listed only after it has been read back, and its messages are evicted only if it has
 *      just been seen in the bucket and is not known to be corrupt. Unless space is short, they also wait for
 *      a published catalog, because until then a second writer would take the object for an orphan.
 *  I3  A range that this replica cannot read is never skipped. It waits for repair, and is uploaded as a
 *      lost range only if no replica has it.
 *  I4  Garbage is deleted only while the current catalog in the bucket is this leader's, and does not list it.
 *  I5  A node stages one object at a time, which bounds its memory and its disk space.
 *  I6  Nothing is deleted, and no checkpoint is uploaded, after a second writer has been found (claim.h).
 *  I7  Another writer's catalog is superseded only after this shard has linked the objects that it needs from it.
 *  I8  A shared object or an orphan is deleted only if the catalogs of the other shards show that none needs it.
 *  I9  A parent publishes a catalog without its seed only after its child has published one.
 */

#include "drmqd/core/node/core.h"

#define TIERING_OBJECT_BYTES_DEFAULT (UINT64_C(256) << 20)
#define TIERING_UPLOAD_USEC_DEFAULT (10 * USEC_PER_MINUTE)
#define TIERING_GRACE_USEC_DEFAULT USEC_PER_DAY
#define TIERING_ERROR_MAX 400u

struct tiering;

struct tiering_status {
        /* From the replicated state, so every replica knows them. */
        uint64_t local_bytes;   /* of the live messages of tiered partitions that are not evicted */
        uint64_t pending_bytes; /* the part of them that is not uploaded */
        uint64_t lag_ms;        /* how long the oldest of those has waited */
        uint64_t cold_bytes, n_objects;
        uint64_t garbage_bytes, n_garbage;
        uint64_t catalog_size, catalog_max;

        /* Only the leader sets these. */
        bool is_flushing;        /* tiering_flush() has neither completed nor failed */
        bool has_accepted_flush; /* tiering_flush() was called in this term */
        bool is_overdue; /* purged messages have been in the bucket for over log.clean_within */
        bool is_erasing; /* the bucket still holds purged messages */
        int64_t checkpoint_ms; /* when this leader last uploaded a checkpoint; 0: it has not */
        char error[TIERING_ERROR_MAX]; /* why a chore is failing; empty if none is */

        /* Since the start of this node. */
        bool is_unconditional; /* the store was found to lack conditional writes */
        uint64_t n_errors, n_uploads, uploaded_bytes;
};

/* @b, @s: borrowed; they outlive it. Return: 0; -ENOMEM. */
int tiering_new(struct broker *b, struct shard *s, struct tiering **ret);
struct tiering *tiering_free(struct tiering *t);

/* Removes what an upload has left on disk. Blocks. */
int tiering_clear_staging(struct io *io, const char *data_dir);

/* Call it after every event. It takes constant time, and only sets a timer. */
void tiering_settle(struct tiering *t);
/* On the leader: uploads everything below the last stable offsets, evicts it regardless of local_retention,
 * and does all other chores that are due, without waiting for a retry. It has succeeded if this replica still
 * leads when is_flushing ends, and there is no error. */
void tiering_flush(struct tiering *t);
/* It takes time in proportion to the number of partitions. */
void tiering_status(const struct tiering *t, struct tiering_status *ret);
