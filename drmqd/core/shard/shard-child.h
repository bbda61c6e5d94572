/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Creates the files of a child from a replica that has the seed (state/topics/moved.h), while that replica runs. */

#include "drmqd/core/shard/shard.h"

struct shard_child;

/* Whether @parent has a seed, and is one of the replicas that the child begins with. */
bool shard_may_create_child(const struct shard *parent);
/* Takes references to what the job needs, so @parent may change or go meanwhile. Return: 0; -ENOMEM. */
int shard_child_new(struct shard *parent, struct shard_child **ret);
struct shard_child *shard_child_free(struct shard_child *c);
/* For datadir_shard.fill, in a job. Return: as child_write(). */
int shard_child_fill(const char *dir, void *child);
