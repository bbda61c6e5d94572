/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The objects with cold data that a backup or a restored node depends on. */

#include "io/bucket.h"
#include "state/state.h"

/* Zero-initialize it. */
struct cold_objects {
        struct state *states[SHARD_NUMBER_MAX + 1]; /* by shard; NULL: it needs no object */
        const struct state *metadata;               /* borrowed until the check; may be NULL */
        size_t n;
        bool is_incomplete; /* the catalog of a shard could not be read */
        bool is_checked;
        size_t n_missing; /* if it is checked */
};

void cold_objects_done(struct cold_objects *c);
/* Adds the objects of a shard that have live messages, and takes *@s if there are any.
 * Return: 0; -EBADMSG, logged. */
int cold_objects_add(struct cold_objects *c,
                     struct state **s,
                     uint64_t shard,
                     const struct state *metadata);
/* Looks each one up, or what has replaced it according to the bucket's catalog, and logs the missing messages.
 * Return: 0; a negative errno, logged, if the bucket cannot tell. */
int cold_objects_check(struct cold_objects *c, struct io_bucket *b);
/* Says that an archive depends on the objects, and checks them at @url unless that is NULL. Returns as above. */
int cold_objects_check_archive(struct cold_objects *c, const char *url);
/* The exit status for an intact archive that depends on the objects. */
int cold_objects_status(const struct cold_objects *c);

/* clang-format off */
#define COLD_OBJECTS_COLUMNS                                                                       \
        { NULL, "cold_objects", OUTPUT_NUMBER },                                                   \
        { NULL, "missing_objects", OUTPUT_NUMBER }
/* clang-format on */
struct output;
void cold_objects_output(const struct cold_objects *c, struct output *o);

/* Tells the user how a restored cluster uses the bucket of the original. */
void cold_log_takeover_advice(const uint8_t origin_id[static 16]);
