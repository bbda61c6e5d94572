/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The ordered groups that a member has recently left. A group without members and offsets has no replicated state, but
 * Kafka's clients expect to describe and delete it. Kafka keeps such a group only until its next cleanup, so it is
 * enough that the coordinator remembers the names during its term. */

#include "base/list.h"
#include "base/map.h"
#include "base/time.h"

#define VACATED_USEC (10 * USEC_PER_MINUTE) /* the interval of Kafka's cleanup */
#define VACATED_MAX 4096u

struct vacated_groups {
        struct map by_name;
        struct list by_age;
};

void vacated_init(struct vacated_groups *v);
void vacated_clear(struct vacated_groups *v);
/* Forgets the oldest name if there are too many. If an allocation fails, it adds nothing. */
void vacated_add(struct vacated_groups *v, const char *name, usec_t now);
void vacated_remove(struct vacated_groups *v, const char *name);
bool vacated_has(const struct vacated_groups *v, const char *name, usec_t now);
