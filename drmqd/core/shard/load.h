/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Entries that are no longer in memory, read from the log in a job, as they go to other nodes (and
 * as they come from there): for followers that lag, and for what a start found and is committed
 * later.
 */

#include "base/buf.h"
#include "io/io.h"
#include "log/read/reader.h"
#include "log/shard-log.h"

struct load;

struct load_order {
        uint64_t from_index; /* the first */
        uint64_t to_index;   /* the last; not behind the written index */
        size_t max_bytes;    /* past it no further one is taken; the first always is */
        bool wants_prev;     /* also the term of from_index - 1, which is there */
        enum entry_verify verify;
};

struct loaded {
        /* 0; -EBADMSG one of them cannot be read: none is given; -ENOMEM */
        int error;
        uint64_t first_index;
        uint64_t last_index; /* 0 after an error */
        uint64_t prev_term;  /* where it was asked for */
        uint64_t last_term;
        struct slice entries; /* entry_encode() each, with ENTRY_SALT_WIRE */
};

/**
 * load_begin() - read a run of entries
 * @log: borrows until return
 * @on_done: called on the loop; @loaded: borrows, the entries may be shared. The job is freed
 *         behind it
 * @ret: to cancel it
 *
 * Return: 0; -ENOMEM.
 */
int load_begin(struct io *io,
               struct shard_log *log,
               const struct load_order *order,
               void (*on_done)(void *userdata, const struct loaded *loaded),
               void *userdata,
               struct load **ret);
/* Ends it (waits for what is running) and frees. NULL is fine. */
struct load *load_cancel(struct load *l);
