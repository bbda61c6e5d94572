/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Appends a few entries to a log that nobody has open: what a new shard begins with, and what is
 * decided about a node that is stopped. Each entry is a group write of its own and synced before
 * the next. Everything blocks.
 */

#include "base/macro.h"
#include "io/io.h"
#include "log/entry.h"

struct segment;

/* Where the next group write goes. */
struct appender {
        struct io_file *file; /* shares */
        uint32_t salt;
        uint32_t sector_bytes;
        uint64_t pos;
        uint64_t zeroed_pos;
        uint64_t durable_index; /* of what stands before it */
        uint64_t durable_term;
        uint64_t commit_index; /* what the next group says is committed: the caller raises it */
};

/* Goes on behind what is good of an open segment. */
void appender_init(struct appender *a, struct segment *s);
void appender_done(struct appender *a); /* zeroes are fine */

/**
 * appender_open() - put a shard's folder in order (intent_carry_out(), recovery_run()) and find its end
 * @ret_last_time_ms: append time of the last entry; 0: not known
 *
 * Return: 0; -EBADMSG the end is damaged, or term and vote are: nothing can follow it; as
 * intent_carry_out() and recovery_run().
 */
int appender_open(struct io *io,
                  const char *dir,
                  uint64_t shard,
                  struct appender *ret,
                  int64_t *ret_last_time_ms);

/* Return: 0; -EMSGSIZE; -ENOMEM, -EIO, -ENOSPC: what was being written may or may not be there. */
[[nodiscard]] int appender_write(struct appender *a, const struct entry *e);
/* Notes behind it all that it is durable, and commit_index. */
int appender_note(struct appender *a);
