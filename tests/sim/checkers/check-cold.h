/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Compares the bucket with the catalogs of all replicas. It decodes the objects itself, so that it does not
 * depend on the broker's read path.
 *
 *     listed     an object that the catalog lists is in the bucket, and is never deleted
 *     evicted    no replica drops a message before its upload is committed
 *     archived   every live message below a cold offset is intact in its object
 *     restore    the same holds for the newest checkpoint of each shard in the bucket
 *     uploaded   in the end, every message of a tiered partition is uploaded
 *
 * The run also waits until the bucket holds no orphan and no purged message.
 */

#include "tests/sim/world/bucket.h"
#include "tests/sim/world/server.h"

struct sim_cold_check;

struct sim_cold_check *sim_cold_check_new(struct sim_verdict *verdict,
                                          const struct sim_server *servers,
                                          unsigned n_servers,
                                          struct sim_bucket *bucket);
struct sim_cold_check *sim_cold_check_free(struct sim_cold_check *c);

/* Call it after each event. */
void sim_cold_check_look(struct sim_cold_check *c);
/* Lets a put take effect that has timed out. Returns false if there is none. */
bool sim_cold_check_land(struct sim_cold_check *c);
/* Checks archived and restore, which reads the whole bucket. */
void sim_cold_check_objects(struct sim_cold_check *c);
/* Returns what the cluster still has to do, or NULL. */
const char *sim_cold_check_pending(struct sim_cold_check *c);
/* Returns the running replica of a shard that has applied the most, or NULL. */
const struct shard *sim_cold_check_newest(const struct sim_cold_check *c, uint64_t shard);
/* Whether the objects of a shard have @n_max extents by the checker's own count, and its leader reports an error. */
bool sim_cold_check_is_full(const struct sim_cold_check *c, uint64_t n_max);
/* Reports a violation if a tiered partition has messages that are not uploaded. */
void sim_cold_check_uploads(struct sim_cold_check *c);
