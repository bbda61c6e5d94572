/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Prepares the topics in which jobs are replaced. A replaced job keeps a mark until its message is deleted, and a shard
 * has a limited number of marks. Only a topic with cleanup=acked deletes such messages at once. In any other topic,
 * replacing would work at first and fail much later.
 */

#include "base/text/parse.h"
#include "drmq.h"

/* Start with {}. */
struct queues {
        char (*prepared)[TOPIC_NAME_MAX + 1];
        size_t n, n_allocated;
        char obstacle[2 * TOPIC_NAME_MAX + 256]; /* why a topic was refused, or empty */
};

void queues_done(struct queues *q);
/* Creates the topic if it is missing, and checks its cleanup. Return: 0; -EINVAL, described in q->obstacle; an error
 * of libdrmq. */
int queues_prepare(struct queues *q, drmq_client *c, const char *topic);
