/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Disks that are nearly full elsewhere. Members whose disk has no more than its reserve wait with
 * messages; a leader that went on taking them would soon have none of them committed, nor anything behind
 * them: and what makes room, retention and deleted topics, is decided in the log. So it takes messages only
 * while a majority has room. What it had taken before it heard of it fits the other half of their reserves.
 */
#include "drmqd/core/shard/cleaner/retention.h"
#include "drmqd/core/shard/shard-internal.h"

bool shard_member_is_short(const struct shard *s, const struct raft_member *m) {
        assert(s);
        assert(m);

        return member_set_has(s->short_of_space + ROOM_ORDINARY, m);
}

bool shard_on_space(struct shard *s, uint64_t node_id, uint64_t incarnation, enum room first_room) {
        bool is_news = false;

        assert(s);

        for (enum room room = 0; s->raft && room < _ROOM_MAX; room++)
                if (member_set_note(s->short_of_space + room,
                                    raft_membership(s->raft),
                                    node_id,
                                    incarnation,
                                    room < first_room))
                        is_news |= room == ROOM_ORDINARY;
        return is_news;
}

static bool quorum_lacks(const struct shard *s, enum room room) {
        bool is_heard[RAFT_MEMBERS_MAX], has_room[RAFT_MEMBERS_MAX];

        assert(s);

        if (s->short_of_space[room].n == 0 || !shard_is_leader(s))
                return false;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;

                raft_member_status(s->raft, i, &m);
                is_heard[i] = m.is_active;
                has_room[i] = m.is_active && !member_set_has(s->short_of_space + room, &m.member);
        }
        return membership_has_quorum(raft_membership(s->raft), is_heard) &&
               !membership_has_quorum(raft_membership(s->raft), has_room);
}

bool shard_lacks_room(const struct shard *s) {
        return quorum_lacks(s, ROOM_ORDINARY);
}

bool shard_admits(const struct shard *s, enum room room) {
        return !quorum_lacks(s, room) && (room >= ROOM_DRAIN || !retention_is_full(s->retention));
}

bool shard_has_room(const struct shard *s, enum room room) {
        return shard_admits(s, room) && shard_log_has_room(s->log, room, s->rejected_bytes[room]);
}
