/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Writes the log of a new shard for a salvage (salvage.h). The functions block, and return 0 or a negative errno. */

#include "log/datadir.h"
#include "log/shard-log.h"
#include "state/state.h"

/* Zero-initialize it. */
struct writer_log {
        struct io *io;
        char *dir;
        uint64_t number;
        struct shard_log *log;
        struct state *state; /* with all appended entries applied */
        uint64_t durable_index;
        uint64_t term;
        int64_t time_ms;
        int error;
};

/* Creates the shard in @dir. Call writer_log_done() also after a failure. */
int writer_log_open(struct io *io, struct datadir *dir, uint64_t number, struct writer_log *ret);
/* Opens the existing log in a shard's directory, with an empty state. */
int writer_log_resume(struct io *io, const char *dir, uint64_t number, struct writer_log *ret);
void writer_log_done(struct writer_log *l);
/* Gives @e the next index, applies it and appends it. */
[[nodiscard]] int writer_log_append(struct writer_log *l, struct entry *e);
/* Appends the operations in @w as one entry, and releases @w. */
[[nodiscard]] int
writer_log_append_admin(struct writer_log *l, struct byte_writer *w, int64_t time_ms);
[[nodiscard]] int writer_log_sync(struct writer_log *l);
/* Syncs the log, and writes a checkpoint that marks all of it as committed. */
[[nodiscard]] int writer_log_finish(struct writer_log *l);
