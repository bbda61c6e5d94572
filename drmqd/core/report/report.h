/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Status, metrics and health reports. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/health.h"

/* report.c */
/* All metrics as text. Return: 0; -ENOMEM; -EMSGSIZE over the writer's limit. */
int broker_report(struct broker *b, struct byte_writer *w);

/* shards.c */
void shard_find_member_problems(const struct broker *b,
                                const struct shard *s,
                                const struct census *census,
                                struct problem_list *l);
/* Calls @visit with the view of each shard that this node leads. Return: 0; -ENOMEM. */
int shards_visit_led(const struct broker *b,
                     const struct census *census,
                     void (*visit)(const Drmq__Proto__ShardView *view,
                                   const struct census *census,
                                   void *userdata),
                     void *userdata);

/* status.c */
/* How messages are synced before they are acknowledged: "group", "never", or after which time. */
const char *broker_sync_text(const struct broker *b, char dest[static FORMAT_MAX]);
