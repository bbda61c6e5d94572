/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The repairs that the scrubber (repair/scrub.h), or a failed checkpoint, asks of a shard. */

#include "drmqd/core/shard/shard.h"
#include "log/file-check.h"

/* A committed entry is corrupt on the disk, whatever the page cache holds. Fetches it from another replica;
 * with @lacks_structure, has the log replaced. Returns false if another entry is being repaired. */
bool shard_repair_entry(struct shard *s, uint64_t index, bool lacks_structure);
/* Writes a checkpoint of the state in memory, which needs no intact file, and removes the corrupt ones.
 * The arguments are those of struct file_report. Return: 0; -EBUSY try again; -EBADMSG the state cannot be
 * trusted; -ENOMEM. */
int shard_replace_checkpoints(struct shard *s,
                              const uint64_t bad[static FILE_CHECK_CHECKPOINTS_MAX],
                              const uint64_t good[static 2]);
/* Whether all replicas are corrupt, so that this one continues without the entry. A leader has first asked the
 * others for it. */
bool shard_has_given_up(const struct shard *s, uint64_t index);
/* A log with a corrupt entry cannot be copied to a new replica, but a pack with a lost range can. This moves the
 * leader's log to packs. Call it repeatedly, and only if no replica has the corrupt entries. */
void shard_accept_loss(struct shard *s);
/* The cleaner may have dropped segments, which completes shard_accept_loss(). */
void shard_on_log_packed(struct shard *s);
/* Whether a repair of the log, or of the checkpoints, is in progress. */
bool shard_is_repairing(const struct shard *s, bool of_checkpoints);
/* Adds the shard's own check or repair of its log, if one is unfinished. */
void shard_pending_repair(const struct shard *s, struct pending_work *w);
