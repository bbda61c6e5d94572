/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Calls from lower folders to the code that is wired up in broker.c. See struct broker_hooks. */

#include "drmqd/core/node/core.h"

/* Called at the end of every event that reaches the core: writes what there is to write, frees what
 * is closed. */
void broker_settle(struct broker *b);

/* How long a change of leader waits for the jobs of Kafka's share consumers. */
#define MOVE_PROMPT_USEC (5 * USEC_PER_SEC) /* the node stops, or somebody waits for the transfer */
#define MOVE_REQUIRED_USEC (30 * USEC_PER_SEC) /* the node or its replica has to go */
#define MOVE_OPTIONAL_USEC (5 * USEC_PER_MINUTE)
/* Whether the leadership of @s may move now. If not, call it again within half a second, because it holds back new
 * jobs only for that long. It returns true from @deadline_usec on. See kafka/groups/share-drain.h. */
bool broker_drain_shard(struct broker *b, struct shard *s, usec_t deadline_usec);

/* A replica that the directory lists by now: opens and starts it. @recovered: what the job found that made
 * it; takes, in any case; NULL: it blocks, and is small. As shard_new(). */
int broker_take_shard(struct broker *b, uint64_t number, struct recovered *recovered);
/* Our replica is to be no more: closes it. Not from within an event of the shard's. */
void broker_drop_shard(struct broker *b, struct shard *s);
/* For cluster.c: what follows when the node turns out to be of a cluster. As datadir and shards. */
int broker_open_shards(struct broker *b, char **reterr_what);
void broker_start_shards(struct broker *b);
