/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Where the replicas of the shards are. These functions block, so they run in a pool thread. */

#include "drmq-gateway/server/http.h"

/* Returns an array with an object for each shard: "shard", "term", "leader" (null if there is none), and
 * the node lists "replicas", "in_sync", "learners" and "target". Only a leader knows which replicas
 * are in sync, so each leader is asked; "in_sync" is empty if it does not respond. */
int replicas_load(struct http_request *q, drmq_client *c, json_t **ret);
/* Borrows the object of a shard; NULL if there is none. */
json_t *replicas_find(json_t *shards, uint64_t shard);
