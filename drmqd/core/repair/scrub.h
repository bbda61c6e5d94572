/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The scrubber verifies every file of the node once per log.scrub_interval (log/file-check.h), and has
 * what is corrupt repaired. It does three things side by side, each with one file at a time:
 *
 *     the pass      (scrub.c) walks through the shards at a set pace, and notes suspect files
 *     the repair    (scrub-repair.c) checks a suspect file again, repairs it, and checks the result
 *     verifications (scrub-verify.c) walk through one shard each, before another replica of it is dropped
 *
 * Readers and the cleaner note suspect packs too. The file "scrub" in the data directory keeps the position
 * of the pass and the list of corrupt files over a restart. Without it, the pass starts over.
 *
 *  I1  A finding ends only if a check shows that its file is intact or gone.
 *  I2  Readers are told that messages are lost only if every other replica has said that it lacks them.
 *  I3  Between passes, a node without findings has one timer and does no I/O.
 */

#include "drmqd/core/conn/request.h"

#define SCRUB_INTERVAL_USEC_DEFAULT (14 * USEC_PER_DAY)
#define SCRUB_RATE_DEFAULT (UINT64_C(64) << 20)

struct scrubber;

struct scrub_stats {
        bool is_running;
        int64_t finished_ms; /* of the last complete pass; 0: there was none */
        /* Since the node started. */
        uint64_t read_bytes, n_found, n_repaired;
};

/* Reads the saved progress, and so blocks. Return: 0; -ENOMEM. */
int scrubber_new(struct broker *b, const struct broker_config *config, struct scrubber **ret);
/* Call it before the links and the shards are freed. */
struct scrubber *scrubber_free(struct scrubber *x);
void scrubber_set_config(struct scrubber *x, const struct broker_config *config);
/* A shard is about to be freed. */
void scrubber_forget(struct scrubber *x, const struct shard *s);
/* Notes what a start or the cleaner has found in a shard's store. Does no I/O. */
void scrubber_notice(struct scrubber *x, const struct shard *s);
/* Has a pack checked, unless it is known to be corrupt already. */
void scrubber_doubt(struct scrubber *x, const struct shard *s, const struct pack *p);
/* Reports entries of the Raft log that a reader could not read, so that the scrubber checks their
 * file. */
void scrubber_doubt_entries(struct scrubber *x,
                            const struct shard *s,
                            uint64_t first_index,
                            uint64_t last_index);
/* A read has failed in a pack. Returns true if the reader should try again or elsewhere (I2). */
bool scrubber_on_bad_read(struct scrubber *x,
                          const struct shard *s,
                          uint64_t partition_id,
                          const struct log_read *read);
/* Another node has reported whether it has corrupt files. */
void scrubber_on_ping(struct scrubber *x, uint64_t node_id, bool has_corruption);

/* The number of files of a shard that are known to be corrupt. The file "node" counts for shard 0. */
unsigned scrubber_n_corrupt(const struct scrubber *x, uint64_t shard);
/* Adds the suspect or corrupt files of a shard, unless it is known that no replica can repair them. */
void scrubber_pending_work(const struct scrubber *x, uint64_t shard, struct pending_work *w);
/* Whether this node has a corrupt file or log. */
bool scrubber_has_corruption(const struct scrubber *x);
struct scrub_stats scrubber_stats(const struct scrubber *x);
/* Starts a pass at log.scrub_rate, and tries all outstanding repairs again. */
void scrubber_request(struct scrubber *x);
/* Whether that pass or one of those attempts is unfinished. */
bool scrubber_is_busy(const struct scrubber *x);

/* These values are sent in responses. */
enum verify_state {
        VERIFY_RUNNING,
        VERIFY_INTACT,
        VERIFY_UNREPAIRABLE, /* some data is corrupt, and no reachable replica has it */
};

struct verify_status {
        enum verify_state state;
        uint64_t progress; /* changes while the verification advances */
};

/* Starts or continues the verification of a replica for the membership at @members_index. Call it repeatedly. */
struct verify_status scrubber_verify(struct scrubber *x, struct shard *s, uint64_t members_index);
/* Discards it, for example because the replica has received other files. @s: NULL: of all shards. */
void scrubber_end_verification(struct scrubber *x, const struct shard *s);
/* Whether the last attempt to repair a file of the shard found that no reachable replica has its data. */
bool scrubber_has_unrepairable(const struct scrubber *x, uint64_t shard);
