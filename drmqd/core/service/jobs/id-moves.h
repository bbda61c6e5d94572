/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * An ordinary id's home records its *placement* before the message reaches another shard (client/once.h). If that shard
 * rejects the message, the next send may have another key, and the placement must move. The first sender may still be
 * trying, so a move leaves a *mark* on the topic's shards. A mark is a key whose hash is derived from that of the id.
 *
 *  I1  The home replaces a placement only after every other shard has applied the mark, and has no message with the id.
 *  I2  A shard with the mark stores a message only after an inquiry (id-guard.h) has found none on the other shards.
 *  I3  If a send that lasts until its job has finished replaces a placement, the home keeps the old key as its own mark.
 *      That send may be rejected too, and the earlier message then still makes an ordinary send a duplicate.
 */

#include "drmqd/core/service/jobs/id-guard.h"
#include "proto/table.h"
#include "state/topics/keys.h"

/* Returns the shard's mark for an id, or NULL. */
const struct key *id_mark_find(const struct shard *s, const struct key_hash *id);
/* Writes a mark with the contents of @k. */
void id_mark_write(struct byte_writer *w, const struct key *k);
/* I1. Logs the marks that the rows of a FRAME_JOB_IDS ask for. Returns true if there are none. Otherwise the
 * request has failed, or was deferred to @handler. */
bool id_marks_log(struct request *r, struct shard *s, void (*handler)(struct request *r));

/* The form of a stored id's hash in a claim. */
struct job_key id_claim_key(const struct key_hash *id);
/* Sets the result of a claim from @k, which may be NULL. */
void id_claim_resolve(struct id_claim *claim, const struct key *k);
/* Looks for the message of such a claim in the shard. Returns false if the id is in flight. */
bool id_claim_find_stored(struct shard *s, struct id_claim *claim);
