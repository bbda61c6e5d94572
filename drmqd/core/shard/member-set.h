/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Members of a shard of which something is so, by their own word: each is heard of in pings, and holds
 * the place that it has in the membership.
 */

#include "base/macro.h"
#include "raft/membership.h"

/* {} is empty. */
struct member_set {
        struct raft_member members[RAFT_MEMBERS_MAX];
        unsigned n;
};

bool member_set_has(const struct member_set *set, const struct raft_member *m);
/* Who is no member of @of any more goes, too. Return: whether that is news. */
bool member_set_note(struct member_set *set,
                     const struct raft_membership *of,
                     uint64_t node_id,
                     uint64_t incarnation,
                     bool is_so);
/* What it says is not heard any more. */
void member_set_forget(struct member_set *set, uint64_t node_id);
