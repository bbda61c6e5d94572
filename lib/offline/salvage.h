/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Makes a new directory of what is good in another one, however damaged that is; the other one is
 * not written to.
 *
 * Kept: topics and their partitions (named lost.ID where the name is gone), every good batch at its
 * offset, what groups have committed or acknowledged, what is known of producers. Offsets that are lost stay lost:
 * an empty batch stands for them, so that a reader goes on over it. Indices are new, dense from 1;
 * the node keeps its id and is a new cluster, alone, for it is not what the old one was. Shards that it had
 * no replica of begin anew, empty (recover.h).
 *
 * The batches of packs go back into the new log, and topic settings are kept. What the shard's state says is
 * deleted stays deleted. If the manifest is lost, packs are found by their trailers.
 *
 * The catalog of cold data is kept (salvage-cold.h). Lost messages that are also in the bucket are read from there.
 * If the checkpoints of a shard are lost, or the node has no replica of it, its published catalog takes their place.
 *
 * Transactions are ended (transactions.h). Committed batches become ordinary ones. The others keep their
 * attribute, which hides them in a log that has no transactions.
 *
 * Users, rules, tokens and cluster settings are kept. If some may be missing, the copy is marked for review
 * (state/cluster/review.h).
 *
 * It is built in a staging directory and published when all of it is synced (staging.h).
 */

#include "io/io.h"
#include "offline/staging.h"
#include "offline/transactions.h"
#include "state/cluster/review.h"

struct state;

struct salvage_sums {
        uint64_t n_topics;
        uint64_t n_batches;
        uint64_t n_messages;
        uint64_t n_bytes;        /* of batches */
        uint64_t n_lost_entries; /* that are known to have been there */
        uint64_t n_lost_batches; /* damaged ones in entries that are good */
        uint64_t n_lost_offsets; /* of partitions where good ones follow */
        uint64_t n_lost_places;  /* damage of any kind that may have cost something */
        uint64_t n_nameless;     /* partitions whose topic is not known */
        uint64_t n_anew;         /* partitions that the node had no replica of: they are empty */
        bool has_lost_compacted; /* some of the lost offsets are in a compacted topic */
        struct transaction_sums transactions;
        uint64_t n_undecided;     /* messages that are hidden because their outcome is lost */
        uint64_t n_forgotten_ids; /* and idempotency keys, of shards that have lost something */
        uint64_t n_objects;       /* in the bucket, which the copy refers to */
        bool misses_cold;         /* the bucket may have messages that the copy lacks */
        uint64_t n_users;
        bool had_other_nodes;
        enum review review;
};

struct salvage_events {
        /* @n_bytes: written so far. Return: whether to go on. May be NULL. */
        bool (*on_progress)(void *userdata, uint64_t n_bytes);
        /* Offsets @first..@last of a partition are not there. May be NULL. */
        void (*on_lost)(void *userdata, uint64_t partition_id, uint64_t first, uint64_t last);
        /* As in transactions.h. May be NULL. */
        void (*on_warning)(const char *text);
        /* Loads the state of a shard's published catalog. Return: 1; 0 there is none; a negative errno. May be NULL. */
        int (*load_catalog)(void *userdata, uint64_t shard, struct state **ret);
};

/**
 * salvage_run() - make @to of what is good in @from
 * @io: of io/io-posix.h: its jobs are run here
 *
 * Return: 0, also where something was lost: @ret says so; -ENOENT, -ENOTDIR @from is not a node's
 * directory; -EPROTONOSUPPORT a newer format; -ECANCELED; -ENOSPC, -ENOMEM, … of the system.
 */
int salvage_run(struct io *io,
                const char *from,
                struct staging *to,
                const struct salvage_events *events,
                void *userdata,
                struct salvage_sums *ret);
