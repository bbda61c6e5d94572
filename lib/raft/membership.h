/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Who belongs to a group, and what a majority of them is: arithmetic and bytes, and nothing else
 * (Raft thesis, sections 3.1, 4.2.1 and 4.3).
 *
 * A member is a node with its incarnation: a node whose disk was emptied is another member. While a
 * membership is joint it has two halves, the old voters and the new ones, and whatever needs a
 * majority needs one of each.
 *
 * Invariants, which membership_check() holds and every other function relies on
 *  M1  Members ascend by (node id, incarnation), without doubles; node ids are not 0.
 *  M2  There is a voter, and while it is joint there is an old one too.
 *  M3  A learner has no vote in the (new) half. While it is joint it may still have one in the old.
 */

#include "base/bytes.h"
#include "base/macro.h"

/* Shard 0 of the largest cluster, and the former incarnations of its voters. */
#define RAFT_MEMBERS_MAX 160u
#define RAFT_VOTERS_MAX 9u /* in one half */

enum raft_member_flags {
        RAFT_VOTER = 1 << 0,     /* votes in the current (while joint: the new) half */
        RAFT_VOTER_OLD = 1 << 1, /* while joint: votes in the old half */
        RAFT_LEARNER = 1 << 2,   /* gets the log, votes nowhere */
        _RAFT_MEMBER_FLAGS_ALL = (1 << 3) - 1,
};

struct raft_member {
        uint64_t node_id;
        uint64_t incarnation;
        unsigned flags;
};

struct raft_membership {
        uint64_t index; /* of its entry; 0: of none */
        unsigned n;
        struct raft_member members[RAFT_MEMBERS_MAX];
};

/* Whether M1 to M3 and the limits hold. Return: 0; -EINVAL. */
int membership_check(const struct raft_membership *m);
bool membership_is_joint(const struct raft_membership *m);
/* Whether the members are the same; their entries may be different ones. */
bool membership_is_same(const struct raft_membership *a, const struct raft_membership *b);
/* Return: a member of @m; NULL: it is none. */
const struct raft_member *
membership_find(const struct raft_membership *m, uint64_t node_id, uint64_t incarnation);

/**
 * membership_encode() - the body of a membership entry, and of a checkpoint's section
 *
 * Version u8 = 1, number of members uleb, and for each its node id uleb, incarnation le64, flags
 * u8. The index is not in it: the entry has it.
 *
 * Return: 0; -EMSGSIZE, -ENOMEM as byte_writer_result().
 */
int membership_encode(const struct raft_membership *m, struct byte_writer *w);
/* Its index is 0. Return: 0; -EBADMSG the bytes are not of that form, or membership_check() refuses
 * what they say. */
int membership_decode(const void *p, size_t n, struct raft_membership *ret);

/**
 * membership_step() - what comes after @from on the way to @target
 * @from:   where the group is
 * @target: where it is to go; not joint
 *
 * Where @from is joint, that it leaves (see membership_leave()); where the voters differ, the two
 * joined; else @target itself. A member that goes keeps the log until the group has left the joint
 * membership.
 *
 * Return: 0; -EMSGSIZE the two joined are more than RAFT_MEMBERS_MAX.
 */
int membership_step(const struct raft_membership *from,
                    const struct raft_membership *target,
                    struct raft_membership *ret);
/* What a joint one becomes: the new half and the learners. */
void membership_leave(const struct raft_membership *joint, struct raft_membership *ret);

/* In the following, one element for each member of @m. */

/* Whether those of @has are a majority of the voters (while joint: of both halves). */
bool membership_has_quorum(const struct raft_membership *m, const bool *has);
/* Whether, without those of @lost, there can be no majority any more. */
bool membership_has_lost(const struct raft_membership *m, const bool *lost);
/* The highest index that a majority holds, where each holds all up to @match. */
uint64_t membership_index(const struct raft_membership *m, const uint64_t *match);
