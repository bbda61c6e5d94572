/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Lets workers drain a queue on a full disk. An entry that finishes jobs and stores their outputs, such as results, steps,
 * dead letters or the messages of a pipeline, may use a part of the reserve (enum room of log/entry.h).
 *
 *  I1  The larger part is only for entries that are smaller than the jobs whose deletion they allow. A neighbor with large
 *      outputs therefore cannot take the room that frees the disk.
 *  I2  If such an entry is rejected, its group is stalled on that partition until there is room again, and its leases end
 *      without costing an attempt.
 */

#include "drmqd/core/node/core.h"
#include "proto/table.h"

struct output_watch;

/* I1. Sets p->room for an entry that acknowledges the jobs of @rows, and returns it. */
enum room outputs_choose_room(const struct shard *s,
                              struct proposal *p,
                              const struct settle_row *rows,
                              size_t n);
/* The room for the dead letters of a partition, which replace their jobs. */
enum room outputs_room_of_letters(const struct shard *s, uint64_t partition_id);
/* I2. Call it if such an entry has failed with -ENOSPC. */
void outputs_on_rejected(struct shard *s, enum room room, const struct settle_row *rows, size_t n);
/* I2. Whether the end of the lease costs no attempt. */
bool lease_awaits_room(const struct lease *l);

/* Ends the stalls. Returns NULL without memory. */
struct output_watch *output_watch_new(struct broker *b, struct shard *s);
struct output_watch *output_watch_free(struct output_watch *x);
/* Call it after every event. It takes constant time, and only sets a timer. */
void output_watch_settle(struct output_watch *x);
