/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Looks one failure ahead (proto/stop.h), with what this node knows. */

#include "drmqd/core/node/core.h"
#include "proto/problems.h"

/* The nodes and their links. The result is valid until the next event; free ret->nodes with mem_free().
 * Return: 0; -ENOMEM. */
int broker_census(const struct broker *b, struct census *ret);
/* Fills @ret, which has room for peers_n(), as ShardsResponse.hears. Returns the number of nodes. */
size_t broker_hears(const struct broker *b, uint64_t *ret);
/* Call it after all other checks. It adds only missing links to a list that is not healthy. */
void failover_find_problems(const struct broker *b, struct problem_list *l);
