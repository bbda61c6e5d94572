/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Logs a warning when a shard has lost its quorum, and a notice when it has one again. Leaders and followers
 * detect the loss in the same way: the shard has had no leader for longer than an election takes. The timer
 * runs only during that grace period, so it never wakes an idle node.
 */

struct broker;

void quorum_init(struct broker *b);
void quorum_done(struct broker *b);
/* Called at the end of every event. */
void quorum_settle(struct broker *b);
