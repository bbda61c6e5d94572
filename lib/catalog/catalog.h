/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The published catalog of a shard is a copy of one of its checkpoints in the bucket. It says which object holds which
 * offsets. Every other state of the shard, such as a backup or a copy of a disk, may name objects that are gone.
 *
 *  I1  The current catalog is the highest generation of the first cluster in the marker that has one. A generation
 *      is the number of the writer's claim, so no writer uses it twice.
 *  I2  Catalogs from before feature level 9 are named by their index. They count only if the cluster has
 *      published no generation.
 *  I3  An object is deleted only after a catalog without it has become current.
 *
 * The functions block. After IO_BUCKET_FAILED, the catalog's error describes the failure.
 */

#include "log/store/cold-marker.h"
#include "state/state.h"

#define CATALOG_VERSIONS_MAX 4u
/* The key under a shard's prefix that records a second writer. No catalog is published while it exists. */
#define CLAIM_CONFLICT_NAME "writer-conflict"

struct catalog_version {
        char key[COLD_KEY_MAX];
        uint64_t generation; /* 0: see I2 */
        int64_t saved_ms;
};

struct catalog {
        /* Set by the caller, who zeroes the rest. The pointers are borrowed. */
        struct io_bucket *bucket;
        const struct cold_marker *marker;
        uint64_t shard;
        struct io_bucket_error *error;

        struct catalog_version
                versions[CATALOG_VERSIONS_MAX]; /* the current one first; the rest is zeroed */
        size_t n_versions;
        bool is_inherited; /* the owner has published nothing yet */
        bool may_be_stale; /* another version was written later, or was corrupt */

        struct state *state;
        int64_t saved_ms;

        /* The rows of the object that was examined last. */
        const struct cold_object *examined;
        struct pack_row *rows;
};

void catalog_done(struct catalog *c);
char *catalog_key(char key[static COLD_KEY_MAX],
                  const uint8_t cluster_id[static 16],
                  uint64_t shard,
                  uint64_t generation);
/* Parses the last part of a key of either form. */
bool catalog_name_parse(const char *name, uint64_t *ret_generation);

/* Sets the versions. Return: 0; IO_BUCKET_FAILED. */
int catalog_list(struct catalog *c);
/* Also sets the state, from the newest intact version. Return: 1; 0 there is none; IO_BUCKET_FAILED; -ENOMEM. */
int catalog_load(struct catalog *c);
/* Deletes the versions that @current supersedes, except for the last generation if @keeps_one. */
int catalog_prune(struct catalog *c, const struct catalog_version *current, bool keeps_one);

/* ---- Comparing a loaded catalog with another state of the shard (compare.c) ---- */

/* Writes the operations that point @s to the present place of the messages whose objects were rewritten. Messages that
 * were deleted, or that belong to another history, keep their missing object. Partitions that have moved are looked up in
 * the catalogs of the shard's children.
 * Return: 0; IO_BUCKET_FAILED; -ENOMEM. */
int catalog_resolve(struct catalog *c, const struct state *s, struct byte_writer *w);
/* Writes the operations that list the catalog's objects for some ranges of offsets, for which @s has none. Each range has
 * its partition, its offsets and its last append time. Return: 0; -ENOMEM. */
int catalog_link_ranges(const struct catalog *c,
                        const struct state *s,
                        const struct cold_extent *ranges,
                        size_t n,
                        struct byte_writer *w);
/* Whether the catalog is a later state of the same history as @s, as far as their contents show.
 * Return: 1; 0; IO_BUCKET_FAILED; -ENOMEM. */
int catalog_continues(struct catalog *c, const struct state *s);
/* Whether @s has assigned the offsets of a batch to that very batch, as far as its contents show. Returns as above. */
int catalog_has_batch(struct catalog *c, const struct state *s, const struct pack_row *row);

/* ---- What a restore would leave behind in the bucket (leftovers.c) ---- */

/* Zero-initialize it. */
struct leftovers {
        bool has_conflict; /* two copies of the cluster have written to the bucket */
        uint64_t *ids;     /* the objects with messages that the restored state lacks */
        size_t n, n_allocated;
        uint64_t n_bytes;  /* of those objects */
        int64_t newest_ms; /* when the last of them was uploaded */
};

void leftovers_done(struct leftovers *l);
/* Searches the shard's keys for messages that @s lacks. @s is the loaded catalog's state, or a newer one.
 * Return: 0; IO_BUCKET_FAILED; -ENOMEM. */
int leftovers_find(struct catalog *c, const struct state *s, struct leftovers *l);
/* Whether the catalog that is current now lists all of them. A cluster is then running, and has uploaded them
 * after the state that is being restored. Return: 1; 0; IO_BUCKET_FAILED; -ENOMEM. */
int leftovers_are_published(const struct catalog *c, const struct leftovers *l);
