/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What members reported about the last attempt of messages that are about to be dead-lettered. The
 * leader keeps a report in memory until it has written the dead letter. Reports are not replicated: if
 * the leader changes in between, the dead letter is written without one.
 */

#include "base/list.h"

struct group;
struct groups;

struct failure {
        struct list link;
        uint64_t group_id, offset;
        uint32_t n_resets, delivery;
        uint32_t exit_status;
        size_t n_text;
        const uint8_t *text;
};

struct failures {
        struct list all; /* oldest first */
        size_t n;
};

void failures_init(struct failures *fs);
void failures_clear(struct failures *fs);

/* Copies @report if its lease is valid and this attempt is the message's last. At the limit, it replaces
 * the oldest report. */
void failures_add(struct failures *fs,
                  const struct groups *gs,
                  const struct failure *report,
                  bool is_rejected);
/* Returns the report about that delivery of a message, or NULL. */
const struct failure *
failures_find(const struct failures *fs, const struct group *g, uint64_t offset, uint32_t delivery);
/* Removes the oldest report about a message. */
void failures_remove(struct failures *fs, uint64_t group_id, uint64_t offset);
