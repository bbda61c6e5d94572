/* SPDX-License-Identifier: Apache-2.0 */
/* The first entries of a cluster, from who founded it: birth-record.h. */
#include "drmqd/core/cluster/birth-record.h"

#include "base/alloc.h"
#include "raft/membership.h"
#include "state/state.h"

bool birth_record_is_valid(const struct birth_record *b) {
        if (cluster_id_is_null(b->cluster_id) || b->n_members == 0 ||
            b->n_members > BIRTH_MEMBERS_MAX || b->feature_level == 0)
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

static const char *const anonymous_texts[] = {
        [ANONYMOUS_UNSET] = "",
        [ANONYMOUS_ADMIN] = "admin",
        [ANONYMOUS_DATA] = "data",
        [ANONYMOUS_NONE] = "none",
};

const char *birth_record_anonymous(const struct birth_record *b) {
        return anonymous_texts[b->anonymous];
}

bool birth_record_parse_anonymous(struct birth_record *b, const char *text) {
        for (unsigned i = ANONYMOUS_UNSET; i <= ANONYMOUS_NONE; i++)
                if (streq(text, anonymous_texts[i])) {
                        b->anonymous = (enum anonymous_access) i;
                        return true;
                }
        return false;
}

static struct cluster_shard first_placement(const struct birth_record *b, uint64_t shard) {
        const enum node_role role = shard == 0 ? NODE_ROLE_METADATA : NODE_ROLE_DATA;
        struct cluster_shard s = { .number = shard };

        for (unsigned takes_any = 0; s.n_nodes == 0; takes_any++)
                for (size_t i = 0; i < b->n_members && s.n_nodes < BIRTH_VOTERS_MAX; i++)
                        if (takes_any || node_labels_have_role(&b->members[i].labels, role))
                                s.nodes[s.n_nodes++] = b->members[i].node_id;
        s.n_replicas = s.n_nodes;
        return s;
}

static int write_membership(const struct birth_record *b, uint64_t shard, struct byte_writer *w) {
        const struct cluster_shard voters = first_placement(b, shard);
        struct raft_membership m = {};

        static_assert(BIRTH_MEMBERS_MAX <= RAFT_MEMBERS_MAX / 2,
                      "all founders learn, and each may come back with an empty disk");
        for (size_t i = 0; i < b->n_members; i++) {
                const bool is_voter = cluster_shard_has(&voters, b->members[i].node_id);

                if (is_voter || shard == 0)
                        m.members[m.n++] = (struct raft_member){
                                .node_id = b->members[i].node_id,
                                .incarnation = b->members[i].incarnation,
                                .flags = is_voter ? RAFT_VOTER : RAFT_LEARNER,
                        };
        }
        return membership_encode(&m, w);
}

static void write_cluster(const struct birth_record *b, struct byte_writer *w) {
        /* This comes first, because auth_scan_log() looks only at an entry's first operation. */
        if (b->anonymous != ANONYMOUS_UNSET)
                cluster_write_setting(w, ANONYMOUS_KEY, birth_record_anonymous(b));
        for (size_t i = 0; i < b->n_members; i++)
                cluster_write_node(w,
                                   b->members[i].node_id,
                                   b->members[i].incarnation,
                                   b->members[i].address,
                                   NODE_ACTIVE);
        for (uint64_t number = 0; number < BIRTH_SHARDS; number++) {
                const struct cluster_shard shard = first_placement(b, number);

                cluster_write_shard(w, &shard);
        }
        cluster_write_feature_level(w, b->feature_level);
        for (size_t i = 0; i < b->n_members; i++)
                if (!node_labels_equal(&b->members[i].labels, &(struct node_labels){}))
                        placement_write_labels(w, b->members[i].node_id, &b->members[i].labels);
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
