/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The topics that a member of an ordered group has found under the names on its command line. */

#include "drmq.h"

struct known_topic {
        const char *name;
        uint64_t first_id;   /* of partition 0, which identifies the topic; 0: not created yet */
        size_t n_partitions; /* at the start of the run */
};

/* Notes the topics that have been created. Return: 0; a negative errno, logged: -ENOENT if a topic has been
 * deleted, even if its name exists again. */
int known_topics_check(drmq_client *c, struct known_topic *topics, size_t n);
