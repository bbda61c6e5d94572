/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Rebuilds the state of a shard while an archive is read: shard 0 lists the cluster's shards, and the others
 * list their cold data. An archive has a shard's segments before its checkpoints, so the entries after the
 * newest checkpoint are kept in memory until the end. A failure here says nothing about the archive, and only
 * leaves the state unknown.
 */

#include "log/entry.h"
#include "snapshot/manifest.h"
#include "state/state.h"

/* Zero-initialize it. */
struct metadata {
        struct state *state;
        struct kept_entry {
                uint8_t *data; /* as in its segment */
                size_t n_bytes;
                uint32_t salt;
        } * entries;
        size_t n_entries, n_allocated, n_bytes;
        bool has_failed;
        bool is_newer; /* it has failed because of a newer format */
};

void metadata_done(struct metadata *m);
/* Copies an encoded entry that follows the newest checkpoint. */
void metadata_add_entry(struct metadata *m, const uint8_t *p, size_t n_bytes, uint32_t salt);
/* Takes the newest checkpoint, with its header. */
void metadata_set_checkpoint(struct metadata *m, const uint8_t *file, size_t n_bytes);
/* Applies the entries. Returns the state, which @m owns, or NULL if it is unknown. */
const struct state *metadata_finish(struct metadata *m);

/* The shards that a cluster had and that its archives lack, except for vacant ones. */
struct missing_shards {
        bool is_known;
        uint64_t numbers[SHARD_NUMBER_MAX + 1];
        size_t n;
};

/* @state may be NULL. @has_shard says whether the archives have a shard. */
void missing_shards_find(const struct state *state,
                         bool (*has_shard)(const void *userdata, uint64_t number),
                         const void *userdata,
                         struct missing_shards *ret);
struct output;
void missing_shards_output(const struct missing_shards *s, struct output *o);
