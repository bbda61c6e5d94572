/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The operator's instructions to the balancer, which shard 0 records: whether it is paused, and the node
 * to which each shard's leadership is pinned. They are stored in struct cluster and struct cluster_shard.
 * A pin ends when its node stops being the shard's preferred leader. ADMIN_BALANCING needs
 * feature level 7; it holds a shard number and a flag, which for shard 0 means "paused".
 */

#include "base/bytes.h"

struct cluster;
struct state;

void balancing_write_pause(struct byte_writer *w, bool is_paused);
/* Pins the shard to its preferred leader, or removes the pin. The shard must exist, and is not shard 0. */
void balancing_write_pin(struct byte_writer *w, uint64_t shard, bool is_pinned);

/* The checkpoint section; see state/sections.h. */
bool balancing_is_used(const struct state *s);
void balancing_encode(const struct state *s, struct byte_writer *w);
int balancing_decode(struct state *s, struct byte_reader *b);
