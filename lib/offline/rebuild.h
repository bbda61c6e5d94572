/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Builds the directory of a shard from its published catalog (catalog/catalog.h): that checkpoint, an empty log after
 * it, and a store with the messages of an older backup, if there is one.
 *
 *  I1  Partitions keep their end offsets, so no offset that the checkpoint knows is assigned again. The
 *      messages that are in neither the bucket nor the backup become a deleted range, and are reported.
 */

#include "io/io.h"
#include "state/state.h"

struct rebuild {
        struct io *io;
        uint64_t shard;
        struct state *state; /* of the catalog; it is changed */
        /* The state of the backup that is in the directory, which the catalog continues; NULL if it is empty. */
        const struct state *backup;
        /* I1. The offsets from @first to the end of the partition are missing. */
        void (*on_lost)(void *userdata, const struct partition *p, uint64_t first);
        void *userdata;
};

/* Blocks. Return: 0; a negative errno. */
int rebuild_shard(const struct rebuild *d, const char *dir);
/* Applies administrative operations as if they were part of the last entry of @s, and releases @w. */
int rebuild_amend(struct state *s, struct byte_writer *w);
