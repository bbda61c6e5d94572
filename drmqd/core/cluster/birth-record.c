/* SPDX-License-Identifier: Apache-2.0 */
/* The first entries of a cluster, from who founded it: birth-record.h. */
#include "drmqd/core/cluster/birth-record.h"

#include "base/alloc.h"
#include "raft/membership.h"
#include "state/state.h"

bool birth_record_is_valid(const struct birth_record *b) {
        if (cluster_id_is_null(b->cluster_id) || b->n_members == 0 ||
            b->n_members > BIRTH_MEMBERS_MAX || b->feature_level < FEATURE_LEVEL_MIN)
                return false;

        for (size_t i = 0; i < b->n_members; i++) {
                const struct birth_member *m = b->members + i;

                if (m->node_id == 0 || m->incarnation == 0 || m->address[0] == '\0' ||
                    (i > 0 && m->node_id <= b->members[i - 1].node_id))
                        return false;
        }
        return true;
}

const struct birth_member *
birth_record_find(const struct birth_record *b, uint64_t node_id, uint64_t incarnation) {
        for (size_t i = 0; i < b->n_members; i++)
                if (b->members[i].node_id == node_id && b->members[i].incarnation == incarnation)
                        return b->members + i;
        return NULL;
}

static size_t n_voters(const struct birth_record *b) {
        return MIN(b->n_members, (size_t) BIRTH_VOTERS_MAX);
}

static int write_membership(const struct birth_record *b, uint64_t shard, struct byte_writer *w) {
        struct raft_membership m = { .n = (unsigned) (shard == 0 ? b->n_members : n_voters(b)) };

        static_assert(BIRTH_MEMBERS_MAX <= RAFT_MEMBERS_MAX / 2,
                      "all founders learn, and each may come back with an empty disk");
        for (unsigned i = 0; i < m.n; i++)
                m.members[i] = (struct raft_member){
                        .node_id = b->members[i].node_id,
                        .incarnation = b->members[i].incarnation,
                        .flags = i < n_voters(b) ? RAFT_VOTER : RAFT_LEARNER,
                };
        return membership_encode(&m, w);
}

static void write_cluster(const struct birth_record *b, struct byte_writer *w) {
        struct cluster_shard shard = { .n_replicas = (unsigned) n_voters(b) };

        for (size_t i = 0; i < b->n_members; i++)
                cluster_write_node(w,
                                   b->members[i].node_id,
                                   b->members[i].incarnation,
                                   b->members[i].address,
                                   NODE_ACTIVE);
        for (size_t i = 0; i < n_voters(b); i++)
                shard.nodes[shard.n_nodes++] = b->members[i].node_id;
        for (; shard.number < BIRTH_SHARDS; shard.number++)
                cluster_write_shard(w, &shard);
        cluster_write_feature_level(w, b->feature_level);
}

int birth_entries(const struct birth_record *b,
                  uint64_t shard,
                  struct byte_writer body[static 2],
                  struct entry entries[static 2]) {
        int n = shard == 0 ? 2 : 1;

        for (int i = 0; i < n; i++) {
                byte_writer_init(body + i, ENTRY_BYTES_MAX / 2);
                if (i == 0)
                        (void) write_membership(b, shard, body + i); /* failed says it */
                else
                        write_cluster(b, body + i);
                entries[i] = (struct entry){
                        .index = (uint64_t) i + 1,
                        .term = 1,
                        .append_time_ms = b->time_ms,
                        .kind = i == 0 ? ENTRY_MEMBERSHIP : ENTRY_ADMIN,
                        .body = body[i].data,
                        .body_bytes = (uint32_t) body[i].size,
                };
        }

        return body[0].failed || (n > 1 && body[1].failed) ? -ENOMEM : n;
}

int birth_settle(struct datadir *d, const struct birth_record *b) {
        struct byte_writer bodies[BIRTH_SHARDS][2] = {};
        struct entry entries[BIRTH_SHARDS][2];
        struct datadir_shard shards[BIRTH_SHARDS];
        size_t n_shards = 0;
        int r = 0;

        assert(birth_record_is_valid(b));

        for (uint64_t shard = 0; r >= 0 && shard < BIRTH_SHARDS; shard++) {
                r = birth_entries(b, shard, bodies[shard], entries[shard]);
                shards[n_shards++] = (struct datadir_shard){
                        .number = shard,
                        .entries = entries[shard],
                        .n_entries = r < 0 ? 0 : (size_t) r,
                };
        }
        if (r >= 0)
                r = datadir_settle(d, b->cluster_id, shards, n_shards);

        for (unsigned i = 0; i < BIRTH_SHARDS; i++)
                for (unsigned k = 0; k < 2; k++)
                        byte_writer_done(&bodies[i][k]);
        return r;
}
