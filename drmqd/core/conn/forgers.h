/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Before the leader has claimed a topic of steps, clients could write to it, so nothing proves who has stored a step.
 * A forger is a user who could have done that, and who may not write to a topic that the step sends to. */

#include "drmqd/core/conn/owner.h"

/* Returns the name of a forger of steps in the topic @steps, or NULL. The anonymous client counts as a user.
 * @lacks_right says whether the user may not do what the step does. */
const char *forger_find(const struct broker *b,
                        const char *steps,
                        bool (*lacks_right)(const struct grants *g, void *userdata),
                        void *userdata);
/* Warns if steps that an older release has stored may be held, and names a user who could have
 * forged them. Call it before the feature level is raised. */
void forger_warn(struct broker *b);

/* Returns the first topic of steps, or the next one after @t. */
const struct topic *steps_next_topic(const struct state *metadata, const struct topic *t);
