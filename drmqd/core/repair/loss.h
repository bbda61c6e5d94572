/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Finds out which messages were in corrupt entries of the Raft log. Such an entry cannot be trusted to say
 * so. Instead, each partition is read around those entries, as a consumer would read it.
 */

#include "drmqd/core/shard/shard.h"
#include "log/file-check.h"

struct loss_search;

/* @on_done: called once, never within this call; it borrows the ranges, and the search is freed after it.
 * Return: 1; 0 the shard has no messages; -ENOMEM. */
int loss_search_begin(struct shard *s,
                      uint64_t first_index,
                      uint64_t last_index,
                      void (*on_done)(void *userdata, const struct message_ranges *lost),
                      void *userdata,
                      struct loss_search **ret);
/* on_done() will not be called. Returns NULL. */
struct loss_search *loss_search_cancel(struct loss_search *l);
