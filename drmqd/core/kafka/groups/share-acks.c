/* SPDX-License-Identifier: Apache-2.0 */
/* Kafka's acknowledgements name only offsets. The lease that the member has on an offset supplies the
 * rest of the token. A node that no longer leads takes the lease from its replica, and forwards the request. */
#include "drmqd/core/kafka/groups/share-call.h"
#include "drmqd/core/node/route.h"

/* Limits the work for one request, in which a range can span any number of leases. */
#define STEPS_MAX (1u << 18)
#define ROWS_MAX 65536u

static const uint8_t settle_kinds[] = {
        SETTLE_ACK,    /* gap: the offset has no record */
        SETTLE_ACK,    /* accept */
        SETTLE_NACK,   /* release. It uses a try, or a bad message would circle forever. */
        SETTLE_REJECT, /* reject */
        SETTLE_EXTEND, /* renew, from version 2 on */
};

struct settlement {
        struct byte_writer rows;
        unsigned n_steps;
};

static bool acks_are_valid(const struct share_partition *p, int16_t version) {
        const int n_kinds = (int) ELEMENTSOF(settle_kinds) - (version < 2);
        int64_t previous = -1;

        for (const struct share_ack *a = p->acks; a < p->acks + p->n_acks; a++) {
                if (a->first <= previous || a->last < a->first || a->last >= (int64_t) OFFSET_MAX ||
                    (a->n_types != 1 && a->n_types != (uint64_t) (a->last - a->first) + 1))
                        return false;
                for (size_t i = 0; i < a->n_types; i++)
                        if (a->types[i] < 0 || a->types[i] >= n_kinds)
                                return false;
                previous = a->last;
        }
        return true;
}

static bool has_forbidden_renewal(const struct kafka_call *call, const struct share_partition *p) {
        const struct share_call *q = call->body;

        for (const struct share_ack *a = p->acks; a < p->acks + p->n_acks; a++)
                for (size_t i = 0; i < a->n_types; i++)
                        if (settle_kinds[a->types[i]] == SETTLE_EXTEND)
                                return !group_config_number(broker_metadata_state(call->broker),
                                                            q->group,
                                                            CONFIG_SHARE_RENEWAL);
        return false;
}

/* Adds rows for the offsets from @at to @last that were sent to the member. Any other offset is an
 * error, because its lease has ended. */
static void add_rows(struct settlement *s,
                     struct share_partition *p,
                     const struct member *m,
                     uint64_t at,
                     uint64_t last,
                     uint8_t kind) {
        while (at <= last && ++s->n_steps <= STEPS_MAX) {
                const struct lease *l = group_lease(m->group, at);
                const struct map_node *next = map_find_ge(&m->group->leases, &at);
                uint64_t end = l ? l->last + 1 : 0;
                struct settle_row row;

                if (l && !l->is_inherited && p->shard)
                        end = MIN(end, MIN(l->next_offset, l->recalled_offset));
                if (!l || l->member != m || at >= end) {
                        if (!p->is_repeated)
                                p->ack_error = KAFKA_INVALID_RECORD_STATE;
                        at = l      ? l->last + 1
                             : next ? CONTAINER_OF(next, struct lease, by_offset)->first
                                    : UINT64_MAX;
                        continue;
                }
                row = (struct settle_row){
                        .partition_id = le64_of(p->id),
                        .group_id = le64_of(m->group->id),
                        .first_offset = le64_of(at),
                        .last_offset = le64_of(MIN(last, end - 1)),
                        .n_resets = le32_of(m->group->n_resets),
                        .delivery = le32_of(l->delivery),
                        .kind = kind,
                };
                byte_writer_bytes(&s->rows, &row, sizeof(row));
                p->n_rows++;
                at = end;
        }
}

static void add_partition(struct settlement *s, struct share_partition *p, const struct member *m) {
        p->first_row = s->rows.size / sizeof(struct settle_row);
        for (const struct share_ack *a = p->acks; a < p->acks + p->n_acks; a++)
                for (size_t i = 0, end = 0; i < a->n_types; i = end) {
                        while (end < a->n_types && a->types[end] == a->types[i])
                                end++;
                        add_rows(s,
                                 p,
                                 m,
                                 (uint64_t) a->first + i,
                                 end == a->n_types ? (uint64_t) a->last
                                                   : (uint64_t) a->first + end - 1,
                                 settle_kinds[a->types[i]]);
                }
}

int share_acks_settle(struct kafka_call *call, const struct shard *shard) {
        const Drmq__Proto__GroupSettleRequest native = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        const struct share_call *q = call->body;
        const struct kafka_reply *reply = NULL;
        const uint64_t leader = shard->raft ? raft_leader(shard->raft) : 0;
        struct settlement s = {};
        int r;

        if (!shard_is_writable(shard) && (leader == 0 || leader == shard->node_id))
                return 0;
        SHARE_FOREACH(q, p) {
                const struct group *g;
                const struct member *m;

                if (p->replica != shard || !p->is_unsettled)
                        continue;
                g = groups_find(&shard->state->groups, p->id, q->group);
                m = g ? group_find_member(g, share_member_id(q->member_id)) : NULL;
                p->n_rows = 0;
                if (!acks_are_valid(p, call->header.version))
                        p->ack_error = KAFKA_INVALID_REQUEST;
                else if ((!m && !p->is_repeated) || has_forbidden_renewal(call, p))
                        p->ack_error = KAFKA_INVALID_RECORD_STATE;
                else if (m)
                        add_partition(&s, p, m);
                p->is_unsettled = p->n_rows > 0;
        }

        r = s.n_steps > STEPS_MAX || s.rows.size > ROWS_MAX * sizeof(struct settle_row)
                    ? -E2BIG
                    : byte_writer_result(&s.rows);
        if (r >= 0 && s.rows.size > 0)
                reply = kafka_ask(call,
                                  &(struct kafka_ask){
                                          .type = FRAME_GROUP_SETTLE,
                                          .node_id = leader,
                                          .conn = q->conn ? q->conn->conn : NULL,
                                          .message = &native,
                                          .table = s.rows.data,
                                          .table_bytes = s.rows.size,
                                  });
        byte_writer_done(&s.rows);
        SHARE_FOREACH(q, p) {
                if (p->replica == shard && p->is_unsettled)
                        p->settled = reply;
        }
        return r;
}

void share_acks_on_settled(struct share_partition *p) {
        const struct kafka_reply *reply = TAKE_PTR(p->settled);
        const struct settle_result *results;

        if (!reply)
                return;
        p->is_unsettled = p->is_repeated =
                kafka_partition_error(reply->error) == KAFKA_NOT_LEADER_OR_FOLLOWER;
        if (reply->error != DRMQ_ERROR_NONE) {
                if (!p->is_unsettled)
                        p->ack_error = kafka_partition_error(reply->error);
                return;
        }
        results = (const struct settle_result *) reply->table + p->first_row;
        for (size_t i = 0; i < p->n_rows; i++)
                if (le32_get(results[i].error) != DRMQ_ERROR_NONE &&
                    le32_get(results[i].error) != DRMQ_ERROR_DUPLICATE)
                        p->ack_error = KAFKA_INVALID_RECORD_STATE;
}

uint64_t share_acks_count(const struct kafka_call *call, const struct share_partition *p) {
        uint64_t n = 0;

        if (!acks_are_valid(p, call->header.version))
                return 0;
        for (const struct share_ack *a = p->acks; a < p->acks + p->n_acks; a++)
                for (size_t i = 0; i < a->n_types; i++)
                        if (settle_kinds[a->types[i]] != SETTLE_EXTEND)
                                n += a->n_types == 1 ? (uint64_t) (a->last - a->first) + 1 : 1;
        return n;
}
