/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Reports messages that retention removed before a group had finished them. The group continues after
 * them, so nobody would notice otherwise. The leader logs each removal, and keeps it in group.unreported until
 * the fetch of a member takes it. That report is not replicated; only the total, group.n_lost, is.
 */

struct broker;
struct shard;

/* Called on the leader after an entry was applied. */
void removed_on_applied(struct broker *b, struct shard *s);
/* Called when this node becomes the leader, which cannot know what members have been told. A group that has
 * made no progress since its oldest messages were removed gets a report of its total. */
void removed_on_leader(struct shard *s);
