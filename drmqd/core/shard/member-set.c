/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/member-set.h"

bool member_set_has(const struct member_set *set, const struct raft_member *m) {
        assert(set);
        assert(m);

        for (unsigned i = 0; i < set->n; i++)
                if (set->members[i].node_id == m->node_id &&
                    set->members[i].incarnation == m->incarnation)
                        return true;
        return false;
}

bool member_set_note(struct member_set *set,
                     const struct raft_membership *of,
                     uint64_t node_id,
                     uint64_t incarnation,
                     bool is_so) {
        const struct raft_member *m;
        unsigned n = 0;

        assert(set);
        assert(of);

        m = membership_find(of, node_id, incarnation);
        if (!m || member_set_has(set, m) == is_so)
                return false;

        for (unsigned i = 0; i < set->n; i++) {
                const struct raft_member *other = set->members + i;

                if ((other->node_id != node_id || other->incarnation != incarnation) &&
                    membership_find(of, other->node_id, other->incarnation))
                        set->members[n++] = *other;
        }
        set->n = n;
        if (is_so)
                set->members[set->n++] = *m; /* each member once: there is a place */
        return true;
}

void member_set_forget(struct member_set *set, uint64_t node_id) {
        unsigned n = 0;

        assert(set);

        for (unsigned i = 0; i < set->n; i++)
                if (set->members[i].node_id != node_id)
                        set->members[n++] = set->members[i];
        set->n = n;
}
