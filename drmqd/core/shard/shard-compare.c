/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whether all replicas have the same state. Each hears from the others what the hash of their newest
 * checkpoint is, again and again (core/peering.c), and looks for itself: a checkpoint is the state at an index, the same to
 * the byte, whoever wrote it. Who has another one than a majority is repaired as if its log were damaged.
 * The invariants are those of shard.h and of shard-repair.c, and
 *
 *  C1  Only checkpoints of one index are compared, and only what was good when it was written or read:
 *      a bit that the disk flipped is damage, and found as such.
 *  C2  Nobody is replaced unless a majority of the voters has one state, and it has another: where it
 *      is one against one, nobody knows who is right.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/messages.h"
#include "raft/membership.h"

bool shard_checkpoint_hash(const struct shard *s, uint64_t *ret_index, uint32_t *ret_hash) {
        assert(s);
        assert(ret_index);
        assert(ret_hash);

        if (!s->raft || s->has_failed || s->checkpoint_index == 0 ||
            s->hash_index != s->checkpoint_index || shard_is_damaged(s))
                return false;

        *ret_index = s->checkpoint_index;
        *ret_hash = s->checkpoint_hash;
        return true;
}

/* NULL: it is none any more. */
static const struct raft_member *member_of(const struct shard *s, const struct shard_heard *h) {
        return membership_find(raft_membership(s->raft), h->node_id, h->incarnation);
}

/* C1. NULL: nobody's differs. */
static const struct shard_heard *other_than_ours(const struct shard *s) {
        uint64_t index;
        uint32_t hash;

        if (!shard_checkpoint_hash(s, &index, &hash))
                return NULL;
        for (unsigned i = 0; i < s->n_heard; i++)
                if (s->heard[i].index == index && s->heard[i].hash != hash &&
                    member_of(s, s->heard + i))
                        return s->heard + i;
        return NULL;
}

bool shard_differs(const struct shard *s) {
        assert(s);
        return other_than_ours(s) != NULL;
}

/* Whether a majority has the state that @other has (C2). */
static bool majority_has(const struct shard *s, const struct shard_heard *other) {
        const struct raft_membership *m = raft_membership(s->raft);
        unsigned n_voters = 0, n_have = 0;

        if (membership_is_joint(m))
                return false; /* soon it is not */
        for (unsigned i = 0; i < m->n; i++)
                n_voters += (m->members[i].flags & RAFT_VOTER) != 0;
        for (unsigned i = 0; i < s->n_heard; i++) {
                const struct shard_heard *h = s->heard + i;
                const struct raft_member *member = member_of(s, h);

                n_have += member && member->flags & RAFT_VOTER && h->index == other->index &&
                          h->hash == other->hash;
        }
        return n_have > n_voters / 2;
}

static void shard_compare(struct shard *s) {
        const struct shard_heard *other = other_than_ours(s);

        if (!other)
                return;

        if (s->mismatch_index != other->index) {
                s->mismatch_index = other->index;
                s->n_checkpoint_mismatches++;
                trace(s->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CHECKPOINT_MISMATCH,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(other->index)),
                      "The state of shard %" PRIu64 " at index %" PRIu64
                      " differs between this node and node %" PRIu64,
                      s->number,
                      other->index,
                      other->node_id);
        }
        for (unsigned i = 0; i < s->n_heard; i++) {
                const struct shard_heard *h = s->heard + i;

                if (h->index != s->checkpoint_index || h->hash == s->checkpoint_hash ||
                    !majority_has(s, h))
                        continue;
                trace(s->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CHECKPOINT_MISMATCH,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(h->index)),
                      "The state of shard %" PRIu64 " at index %" PRIu64
                      " on this node differs from that of the majority: the local replica will "
                      "be replaced",
                      s->number,
                      h->index);
                s->report.n_damaged_regions++;
                s->report.first_damaged_index = h->index;
                s->is_overruled = s->needs_repair = true;
                shard_act(s);
                return;
        }
}

/* Where what a member says is kept; who is none any more gives his place up. NULL: it is none. */
static struct shard_heard *place_for(struct shard *s, const struct shard_heard *heard) {
        unsigned n = 0;

        if (!member_of(s, heard))
                return NULL;
        for (unsigned i = 0; i < s->n_heard; i++)
                if (s->heard[i].node_id == heard->node_id &&
                    s->heard[i].incarnation == heard->incarnation)
                        return s->heard + i;
        for (unsigned i = 0; i < s->n_heard; i++)
                if (member_of(s, s->heard + i))
                        s->heard[n++] = s->heard[i];
        assert(n < RAFT_MEMBERS_MAX); /* each is another member, and none is this one */
        s->n_heard = n + 1;
        return s->heard + n;
}

void shard_on_checkpoint_hash(struct shard *s, const struct shard_heard *heard) {
        struct shard_heard *place;

        assert(s);
        assert(heard);

        if (!s->raft || s->has_failed)
                return;
        place = place_for(s, heard);
        if (!place)
                return;

        *place = *heard;
        shard_compare(s);
}
