/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Writes a shard's next checkpoint in the background: takes the last one, applies the log up to an
 * index, writes what came of it. A reader of the log like any other; while it runs it touches
 * nothing of the shard's.
 */

#include "base/time.h"
#include "io/io.h"
#include "log/entry.h"
#include "log/read/reader.h"
#include "log/shard-log.h"

struct checkpoint_job;
struct state;

struct checkpoint_order {
        uint64_t number;     /* the shard */
        const char *dir;     /* borrows until return */
        uint64_t base_index; /* the checkpoint that it goes on from; 0: none */
        uint64_t index;      /* the last entry that it covers */
        enum entry_verify verify;
        /* If set, this state is written instead of a replayed one, and then the corrupt checkpoints in
         * bad_indexes are removed. Borrows until return. */
        const struct state *state;
        uint64_t bad_indexes[4];
};

struct checkpoint_outcome {
        int error; /* 0: it is written, and older ones are gone but for one */
        uint64_t index;
        uint32_t hash; /* checkpoint_hash(), of what was written */
        size_t body_bytes;
        uint64_t base_index;      /* the newest but for this one that is good; 0: none */
        uint64_t log_start_index; /* what the newest says of it */
        usec_t took_usec;
        bool is_copy;            /* of checkpoint_order.state */
        uint64_t bad_indexes[4]; /* the corrupt checkpoints that a replay skipped; 0: unused */
};

/**
 * checkpoint_begin() - write a checkpoint
 * @log: borrows until return
 * @on_done: called on the loop; the job is freed behind it
 * @ret: to cancel it
 *
 * If @order->index is not synced yet, the job waits for checkpoint_resume().
 *
 * Return: 0; -ENOMEM; the errors of shard_log_scan().
 */
int checkpoint_begin(struct io *io,
                     struct shard_log *log,
                     const struct checkpoint_order *order,
                     void (*on_done)(void *userdata, const struct checkpoint_outcome *outcome),
                     void *userdata,
                     struct checkpoint_job **ret);
/* Starts a waiting job if its entries are synced, and otherwise requests a sync. Call it after each sync
 * of @log. NULL is fine. */
void checkpoint_resume(struct checkpoint_job *j, struct shard_log *log);
/* Ends it (waits for what is running) and frees. NULL is fine. */
struct checkpoint_job *checkpoint_cancel(struct checkpoint_job *j);
