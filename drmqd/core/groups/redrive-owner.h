/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A redrive policy moves messages with the rights and the quota of the client that set it. That owner is the first
 * line of the queue's configs, which clients neither see nor write. A policy that was stored without an owner
 * is not checked.
 */

#include "drmqd/core/conn/owner.h"
#include "drmqd/core/node/core.h"
#include "state/topics/topic-configs.h"

/* Returns whether a line of configs, or a change of one, names the owner. */
bool redrive_is_owner_line(const char *line);
/* Records @o in @d if the settings, which @d already has, set a target. Returns what prevents that, or NULL. */
const char *redrive_set_owner(const struct broker *b,
                              struct topic_draft *d,
                              Drmq__Proto__TopicSetting *const *settings,
                              size_t n,
                              struct owner o);

/* These accept any group. Dead letters that may not be written stay in their queue. */
bool redrive_is_denied(const struct broker *b, const struct group *g);
bool redrive_may_write(struct broker *b, const struct group *g);
void redrive_charge(struct broker *b, const struct group *g, size_t n_bytes);
