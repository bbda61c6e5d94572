/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A consumer group for the node of test-client-node.h: it keeps a few words of each message, leases and
 * judges as a real one does, and counts. It is of all nodes of a cluster together; each of them judges by
 * its own word whether it leads.
 */

#include "batch/builder.h"
#include "batch/excerpt.h"
#include "tests/unit/client/test-client-node.h"

#define GROUP_MESSAGES_MAX 40000u
#define GROUP_MEMBERS_MAX 4u
#define GROUP_PARKED_MAX 64u
#define GROUP_TICK_USEC (1 * USEC_PER_MSEC)

enum message_state {
        MESSAGE_NEW,
        MESSAGE_LEASED,
        MESSAGE_WAITING,
        MESSAGE_DONE,
};

struct group_message {
        enum message_state state;
        uint8_t member; /* its place, where LEASED */
        bool was_sent;
        uint32_t delivery, n_failures, n_acks, n_rejects, n_extended;
        usec_t not_before_usec;
};

struct group_member {
        uint64_t id; /* 0: none */
        struct node *node;
        struct node_conn *conn;
        unsigned conn_number; /* of the node's: another one may come to lie where that was */
        uint32_t window, n_leased;
};

struct node_group {
        uint64_t partition_id, id;
        uint32_t n_resets;
        uint64_t first_offset; /* where it began */
        struct group_message *messages;
        struct group_member members[GROUP_MEMBERS_MAX];
};

struct parked {
        struct node_conn *conn;
        unsigned conn_number;
        struct node *node;
        uint64_t correlation, member;
        usec_t due_usec;
        uint8_t table[sizeof(struct group_want) * NODE_PARTITIONS_MAX * NODE_TOPICS_MAX];
        size_t n;
};

/* One in a program. */
static struct {
        struct node *node; /* of whom the clock is */
        struct io_timer timer;
        struct node_group groups[NODE_PARTITIONS_MAX * NODE_TOPICS_MAX];
        unsigned n_groups;
        struct parked parked[GROUP_PARKED_MAX];
        uint64_t next_id;
        uint32_t lease_ms;
        uint32_t refusal;    /* of each JOIN of a partition; 0: none */
        uint64_t busy_shard; /* its partitions are joined later; 0: none */
        enum node_fault settle_fault;
        unsigned settle_fault_at, n_faults, n_settle, n_rows, n_fetch, n_join, n_leave;
        unsigned n_messages_max; /* in one answer; 0: no bound */
        const char *why_paused;  /* NULL: they are not */
        bool adds_excerpts;      /* each batch follows an excerpt of its own end */
        bool is_fair;
        uint64_t urgent_offset; /* the batch that begins here has a priority; 0: none has */
} world;

static inline struct node_group *group_find(uint64_t partition_id) {
        for (unsigned i = 0; i < world.n_groups; i++)
                if (world.groups[i].partition_id == partition_id)
                        return &world.groups[i];
        return NULL;
}

static inline struct group_member *group_member_find(struct node_group *g, uint64_t id) {
        for (unsigned i = 0; i < GROUP_MEMBERS_MAX; i++)
                if (g->members[i].id == id)
                        return &g->members[i];
        return NULL;
}

static inline bool
conn_is_there(struct node *n, const struct node_conn *conn, unsigned conn_number) {
        LIST_FOREACH(&n->conns, c, struct node_conn, link)
                if (c == conn && c->number == conn_number)
                        return !c->is_broken;
        return false;
}

/* What it has is given back. */
static inline void group_remove(struct node_group *g, struct group_member *m, bool is_clean) {
        for (uint64_t o = 0; o < GROUP_MESSAGES_MAX; o++) {
                struct group_message *x = &g->messages[o];

                if (x->state != MESSAGE_LEASED || &g->members[x->member] != m)
                        continue;
                x->state = MESSAGE_WAITING;
                x->n_failures += x->was_sent && !is_clean;
        }
        *m = (struct group_member){ 0 };
}

static inline void group_assign(struct node_group *g, struct group_member *m) {
        struct node_partition *p = node_partition_find(world.node, g->partition_id);
        usec_t now = io_now(sim_process_io(world.node->process));

        for (uint64_t o = g->first_offset; p && o < p->next_offset && m->n_leased < m->window;
             o++) {
                struct group_message *x = &g->messages[o];

                ASSERT_LT(o, GROUP_MESSAGES_MAX);
                if (x->state != MESSAGE_NEW &&
                    !(x->state == MESSAGE_WAITING && x->not_before_usec <= now))
                        continue;
                *x = (struct group_message){
                        .state = MESSAGE_LEASED,
                        .member = (uint8_t) (m - g->members),
                        .delivery = x->delivery + 1,
                        .n_failures = x->n_failures,
                        .n_acks = x->n_acks,
                        .n_rejects = x->n_rejects,
                };
                m->n_leased++;
        }
}

/* An answer in the making. */
struct group_answer {
        Drmq__Proto__GroupDelivery deliveries[GROUP_MESSAGES_MAX], *pointers[GROUP_MESSAGES_MAX];
        size_t n;
        struct fetch_slice rows[4096];
        struct slice body[4096];
        size_t n_rows;
        unsigned n_messages;
};

static inline void
group_add_excerpt(uint64_t partition_id, const struct batch_view *v, struct group_answer *a) {
        _cleanup_(excerpt_source_freep) struct excerpt_source *source = NULL;
        uint64_t last = (uint64_t) batch_last_offset(v), first;

        ASSERT_OK(excerpt_source_new(v, &source));
        ASSERT_OK(excerpt_cut(source, last, last, &a->body[a->n_rows], &first));
        a->rows[a->n_rows] = (struct fetch_slice){
                .partition_id = le64_of(partition_id),
                .base_offset = le64_of(first),
                .term = le64_of(1),
                .batch_bytes = le32_of((uint32_t) a->body[a->n_rows].size),
        };
        a->n_rows++;
}

static inline void
group_collect(struct node_group *g, struct group_member *m, struct group_answer *a) {
        struct node_partition *p = node_partition_find(world.node, g->partition_id);

        LIST_FOREACH(&p->batches, b, struct node_batch, link) {
                bool is_needed = false;
                struct batch_view v;

                ASSERT_EQ(batch_view_init(b->data, b->size, &v), 0);
                for (uint64_t o = b->base_offset; o < (uint64_t) batch_next_offset(&v); o++) {
                        struct group_message *x = &g->messages[o];
                        Drmq__Proto__GroupDelivery *d = a->n > 0 ? &a->deliveries[a->n - 1] : NULL;

                        if (x->state != MESSAGE_LEASED || &g->members[x->member] != m ||
                            x->was_sent ||
                            (world.n_messages_max > 0 && a->n_messages >= world.n_messages_max))
                                continue;
                        x->was_sent = is_needed = true;
                        a->n_messages++;
                        if (d && d->partition_id == g->partition_id && d->last_offset + 1 == o &&
                            d->delivery == x->delivery) {
                                d->last_offset = o;
                                continue;
                        }
                        d = &a->deliveries[a->n];
                        drmq__proto__group_delivery__init(d);
                        d->partition_id = g->partition_id;
                        d->group_id = g->id;
                        d->n_resets = g->n_resets;
                        d->first_offset = d->last_offset = o;
                        d->delivery = x->delivery;
                        d->is_fair = world.is_fair;
                        d->n_failures = x->n_failures;
                        a->pointers[a->n++] = d;
                }
                if (!is_needed)
                        continue;
                if (world.adds_excerpts)
                        group_add_excerpt(p->id, &v, a);
                ASSERT_LT(a->n_rows, ELEMENTSOF(a->rows));
                a->rows[a->n_rows] = (struct fetch_slice){
                        .partition_id = le64_of(p->id),
                        .base_offset = le64_of(b->base_offset),
                        .term = le64_of(1),
                        .batch_bytes = le32_of((uint32_t) b->size),
                        .priority = b->base_offset > 0 && b->base_offset == world.urgent_offset,
                };
                a->body[a->n_rows].buf = buf_new(b->size);
                memcpy(a->body[a->n_rows].buf->data, b->data, b->size);
                a->body[a->n_rows].data = a->body[a->n_rows].buf->data;
                a->body[a->n_rows++].size = b->size;
        }
}

/* Return: whether there was anything to say. */
static inline bool group_try_fetch(struct parked *q, bool is_due) {
        Drmq__Proto__GroupFetchResponse m = DRMQ__PROTO__GROUP_FETCH_RESPONSE__INIT;
        Drmq__Proto__GroupFetchPartition wrong, *pointer = &wrong;
        Drmq__Proto__GroupFetchPartition paused[NODE_PARTITIONS_MAX * NODE_TOPICS_MAX];
        Drmq__Proto__GroupFetchPartition *paused_pointers[ELEMENTSOF(paused)];
        Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;
        static struct group_answer answer;
        struct group_answer *a = &answer;
        const struct group_want *wants = (const void *) q->table;

        a->n = a->n_rows = a->n_messages = 0;
        drmq__proto__group_fetch_partition__init(&wrong);
        wrong.error = &error;
        for (size_t i = 0; i < q->n; i++) {
                struct node_group *g = group_find(le64_get(wants[i].partition_id));
                struct group_member *who = g ? group_member_find(g, q->member) : NULL;

                wrong.partition_id = le64_get(wants[i].partition_id);
                if (!node_leads(q->node, node_shard_of(q->node, wrong.partition_id)))
                        error.code = DRMQ_ERROR_NOT_LEADER;
                else if (!node_partition_find(q->node, wrong.partition_id))
                        error.code = DRMQ_ERROR_UNKNOWN_PARTITION;
                else if (!g || g->id != le64_get(wants[i].group_id))
                        error.code = DRMQ_ERROR_UNKNOWN_GROUP;
                else if (!who || who->window == 0)
                        error.code = DRMQ_ERROR_UNKNOWN_MEMBER;
                if (error.code != DRMQ_ERROR_NONE) {
                        m.partition = &pointer;
                        m.n_partition = 1;
                        break;
                }
                if (world.why_paused) {
                        drmq__proto__group_fetch_partition__init(&paused[i]);
                        paused[i].partition_id = wrong.partition_id;
                        paused[i].why_paused = (char *) world.why_paused;
                        paused_pointers[i] = &paused[i];
                }
                if (!world.why_paused)
                        group_assign(g, who);
                group_collect(g, who, a);
        }
        if (a->n == 0 && m.n_partition == 0 && !is_due)
                return false;
        if (world.why_paused && m.n_partition == 0) {
                m.partition = paused_pointers;
                m.n_partition = q->n;
        }

        m.delivery = a->pointers;
        m.n_delivery = a->n;
        node_answer(q->conn,
                    FRAME_GROUP_FETCH,
                    q->correlation,
                    &m,
                    a->rows,
                    a->n_rows * sizeof(a->rows[0]),
                    a->body,
                    a->n_rows);
        for (size_t i = 0; i < a->n_rows; i++)
                buf_unref(a->body[i].buf);
        return true;
}

static inline void group_on_fetch(struct node_conn *c, const struct frame *f) {
        _cleanup_(message_freep) Drmq__Proto__GroupFetchRequest *m = NULL;
        struct parked q = {
                .conn = c,
                .conn_number = c->number,
                .node = c->node,
                .correlation = f->correlation,
        };

        world.n_fetch++;
        ASSERT_OK(message_unpack(
                &drmq__proto__group_fetch_request__descriptor, f->header, (void **) &m));
        ASSERT_LE(f->table.size, sizeof(q.table));
        memcpy(q.table, f->table.data, f->table.size);
        q.n = f->table.size / sizeof(struct group_want);
        ASSERT_GT(q.n, 0);
        q.member = m->member;
        q.due_usec = usec_add(io_now(sim_process_io(c->node->process)), m->wait_ms * USEC_PER_MSEC);
        if (group_try_fetch(&q, /* is_due= */ false))
                return;
        for (unsigned i = 0; i < GROUP_PARKED_MAX; i++)
                if (!world.parked[i].conn) {
                        world.parked[i] = q;
                        return;
                }
        ASSERT_TRUE(false);
}

/* Who has lost his connection is gone; who waits may have something now. */
static inline void on_group_tick(struct io_timer *t, void *userdata) {
        struct io *io = sim_process_io(world.node->process);

        (void) userdata;
        for (unsigned i = 0; i < world.n_groups; i++)
                for (unsigned k = 0; k < GROUP_MEMBERS_MAX; k++) {
                        struct group_member *m = &world.groups[i].members[k];

                        if (m->id && m->conn && !conn_is_there(m->node, m->conn, m->conn_number)) {
                                if (node_leads(
                                            m->node,
                                            node_shard_of(m->node, world.groups[i].partition_id)) &&
                                    !m->node->is_dead)
                                        group_remove(&world.groups[i], m, /* is_clean= */ false);
                                else
                                        m->conn = NULL;
                        }
                }
        for (unsigned i = 0; i < GROUP_PARKED_MAX; i++) {
                struct parked *q = &world.parked[i];

                if (!q->conn)
                        continue;
                if (q->node->is_dead || !conn_is_there(q->node, q->conn, q->conn_number))
                        q->conn = NULL;
                else if (group_try_fetch(q, io_now(io) >= q->due_usec)) {
                        node_conn_write(q->conn);
                        q->conn = NULL;
                }
        }
        ASSERT_OK(io_timer_set(io, t, usec_add(io_now(io), GROUP_TICK_USEC)));
}

static inline void group_on_join(struct node_conn *c, const struct frame *f) {
        Drmq__Proto__GroupJoined rows[32], *pointers[32];
        Drmq__Proto__GroupJoinResponse answer = DRMQ__PROTO__GROUP_JOIN_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__GroupJoinRequest *m = NULL;
        Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;

        ASSERT_OK(message_unpack(
                &drmq__proto__group_join_request__descriptor, f->header, (void **) &m));
        ASSERT_GT(m->member, 0);
        for (size_t i = 0; i < m->n_partition; i++) {
                uint64_t shard = node_shard_of(c->node, m->partition[i]->partition_id);

                if (!node_leads(c->node, shard)) {
                        node_refuse(c, f, shard);
                        return;
                }
        }
        world.n_join++;
        for (size_t i = 0; i < m->n_partition; i++) {
                struct node_group *g = group_find(m->partition[i]->partition_id);
                struct group_member *who;

                drmq__proto__group_joined__init(&rows[i]);
                pointers[i] = &rows[i];
                rows[i].partition_id = m->partition[i]->partition_id;
                if (world.refusal ||
                    (world.busy_shard != 0 &&
                     world.busy_shard == node_shard_of(c->node, rows[i].partition_id))) {
                        error.code = world.refusal ?: DRMQ_ERROR_BUSY;
                        rows[i].error = &error;
                        continue;
                }
                if (!g) {
                        ASSERT_LT(world.n_groups, ELEMENTSOF(world.groups));
                        g = &world.groups[world.n_groups++];
                        *g = (struct node_group){
                                .partition_id = m->partition[i]->partition_id,
                                .id = ++world.next_id,
                                .first_offset = m->partition[i]->offset,
                                .messages = calloc(GROUP_MESSAGES_MAX, sizeof(g->messages[0])),
                        };
                }
                who = group_member_find(g, m->member);
                rows[i].is_new = !who;
                if (!who)
                        who = group_member_find(g, 0);
                ASSERT_NOT_NULL(who);
                if (who->conn != c || who->conn_number != c->number ||
                    who->node != c->node) /* all that it has is sent again */
                        for (uint64_t o = 0; o < GROUP_MESSAGES_MAX; o++)
                                if (g->messages[o].state == MESSAGE_LEASED &&
                                    &g->members[g->messages[o].member] == who)
                                        g->messages[o].was_sent = false;
                who->id = m->member;
                who->node = c->node;
                who->conn = c;
                who->conn_number = c->number;
                who->window = m->window;
                if (m->window == 0) /* it takes no more */
                        for (uint64_t o = 0; o < GROUP_MESSAGES_MAX; o++)
                                if (g->messages[o].state == MESSAGE_LEASED &&
                                    &g->members[g->messages[o].member] == who &&
                                    !g->messages[o].was_sent) {
                                        g->messages[o].state = MESSAGE_WAITING;
                                        who->n_leased--;
                                }
                rows[i].group_id = g->id;
                rows[i].n_resets = g->n_resets;
                rows[i].lease_ms = world.lease_ms;
                rows[i].why_paused = (char *) world.why_paused ?: rows[i].why_paused;
        }
        answer.partition = pointers;
        answer.n_partition = m->n_partition;
        node_answer(c, FRAME_GROUP_JOIN, f->correlation, &answer, NULL, 0, NULL, 0);
}

static inline void group_on_why(struct node_conn *c, const struct frame *f) {
        Drmq__Proto__GroupWhyResponse answer = DRMQ__PROTO__GROUP_WHY_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__GroupWhyRequest *m = NULL;
        Drmq__Proto__Error error = DRMQ__PROTO__ERROR__INIT;
        uint64_t shard;

        ASSERT_OK(message_unpack(
                &drmq__proto__group_why_request__descriptor, f->header, (void **) &m));
        shard = node_shard_of(c->node, m->partition_id);
        if (!node_leads(c->node, shard)) {
                node_refuse(c, f, shard);
                return;
        }
        if (!group_find(m->partition_id)) {
                error.code = DRMQ_ERROR_UNKNOWN_GROUP;
                answer.error = &error;
        }
        node_answer(c, FRAME_GROUP_WHY, f->correlation, &answer, NULL, 0, NULL, 0);
}

static inline uint32_t
group_settle_one(struct node_group *g, const struct settle_row *row, uint64_t o) {
        struct group_message *x = &g->messages[o];

        if (le32_get(row->n_resets) != g->n_resets || x->delivery != le32_get(row->delivery))
                return DRMQ_ERROR_STALE_LEASE;
        if (x->state == MESSAGE_DONE)
                return row->kind == SETTLE_ACK ? DRMQ_ERROR_DUPLICATE : DRMQ_ERROR_STALE_LEASE;
        if (x->state != MESSAGE_LEASED)
                return DRMQ_ERROR_STALE_LEASE;
        if (row->kind == SETTLE_EXTEND) {
                x->n_extended++;
                return DRMQ_ERROR_NONE;
        }

        g->members[x->member].n_leased--;
        x->n_acks += row->kind == SETTLE_ACK;
        x->n_rejects += row->kind == SETTLE_REJECT;
        x->n_failures += row->kind == SETTLE_NACK;
        x->state = row->kind == SETTLE_ACK || row->kind == SETTLE_REJECT ? MESSAGE_DONE
                                                                         : MESSAGE_WAITING;
        x->not_before_usec = usec_add(io_now(sim_process_io(world.node->process)),
                                      le32_get(row->delay_ms) * USEC_PER_MSEC);
        return DRMQ_ERROR_NONE;
}

static inline void group_on_settle(struct node_conn *c, const struct frame *f) {
        Drmq__Proto__GroupSettleResponse answer = DRMQ__PROTO__GROUP_SETTLE_RESPONSE__INIT;
        const struct settle_row *rows = (const void *) f->table.data;
        size_t n = f->table.size / sizeof(rows[0]);
        struct settle_result *results = calloc(n, sizeof(*results));
        enum node_fault fault = FAULT_NONE;

        ASSERT_GT(n, 0);
        world.n_settle++;
        world.n_rows += (unsigned) n;
        if (node_fault_is_due(world.settle_fault_at, world.n_faults, world.n_settle))
                fault = world.settle_fault;
        if (fault == FAULT_DROP_BEFORE)
                c->is_broken = true;
        for (size_t i = 0; i < n && !c->is_broken; i++) {
                struct node_group *g = group_find(le64_get(rows[i].partition_id));
                uint32_t code = DRMQ_ERROR_NONE;

                if (!node_leads(c->node, node_shard_of(c->node, le64_get(rows[i].partition_id)))) {
                        node_refuse(c, f, node_shard_of(c->node, le64_get(rows[i].partition_id)));
                        free(results);
                        return;
                }
                if (!g || g->id != le64_get(rows[i].group_id))
                        code = DRMQ_ERROR_UNKNOWN_GROUP;
                else if (fault == FAULT_BUSY || (fault == FAULT_BUSY_ONE && i == 0))
                        code = DRMQ_ERROR_BUSY;
                for (uint64_t o = le64_get(rows[i].first_offset);
                     code == DRMQ_ERROR_NONE && o <= le64_get(rows[i].last_offset);
                     o++) {
                        uint32_t one = group_settle_one(g, &rows[i], o);

                        if (rows[i].kind != SETTLE_EXTEND)
                                le32_store(&results[i].error, MAX(one, le32_get(results[i].error)));
                        else if (o == le64_get(rows[i].first_offset) || one == DRMQ_ERROR_NONE)
                                results[i].error = le32_of(one); /* any will do */
                }
                if (code != DRMQ_ERROR_NONE)
                        results[i].error = le32_of(code);
        }
        if (fault == FAULT_TIMED_OUT)
                for (size_t i = 0; i < n; i++)
                        results[i].error = le32_of(DRMQ_ERROR_TIMED_OUT);
        if (fault == FAULT_DROP_AFTER)
                c->is_broken = true;
        if (!c->is_broken)
                node_answer(c,
                            FRAME_GROUP_SETTLE,
                            f->correlation,
                            &answer,
                            results,
                            n * sizeof(results[0]),
                            NULL,
                            0);
        free(results);
}

static inline void group_on_leave(struct node_conn *c, const struct frame *f) {
        Drmq__Proto__GroupLeaveResponse answer = DRMQ__PROTO__GROUP_LEAVE_RESPONSE__INIT;
        _cleanup_(message_freep) Drmq__Proto__GroupLeaveRequest *m = NULL;

        ASSERT_OK(message_unpack(
                &drmq__proto__group_leave_request__descriptor, f->header, (void **) &m));
        ASSERT_GT(m->n_partition_id, 0);
        for (size_t i = 0; i < m->n_partition_id; i++) {
                uint64_t shard = node_shard_of(c->node, m->partition_id[i]);

                if (!node_leads(c->node, shard)) {
                        node_refuse(c, f, shard);
                        return;
                }
        }
        world.n_leave++;
        for (unsigned i = 0; i < world.n_groups; i++) {
                struct group_member *who = group_member_find(&world.groups[i], m->member);
                bool is_meant = false;

                for (size_t k = 0; k < m->n_partition_id; k++)
                        is_meant = is_meant || m->partition_id[k] == world.groups[i].partition_id;
                if (who && is_meant && m->keeps_leases) {
                        who->window = 0;
                        who->conn = NULL;
                } else if (who && is_meant)
                        group_remove(&world.groups[i], who, /* is_clean= */ true);
        }
        node_answer(c, FRAME_GROUP_LEAVE, f->correlation, &answer, NULL, 0, NULL, 0);
}

static inline void group_on_frame(struct node_conn *c, const struct frame *f) {
        switch (f->type) {
        case FRAME_GROUP_JOIN:
                group_on_join(c, f);
                break;
        case FRAME_GROUP_FETCH:
                group_on_fetch(c, f);
                break;
        case FRAME_GROUP_SETTLE:
                group_on_settle(c, f);
                break;
        case FRAME_GROUP_LEAVE:
                group_on_leave(c, f);
                break;
        case FRAME_GROUP_WHY:
                group_on_why(c, f);
                break;
        default:
                ASSERT_TRUE(false);
        }
}

/* @n nodes that share the groups; the first one's clock counts. */
static inline void groups_begin(struct node *nodes, unsigned n) {
        struct io *io = sim_process_io(nodes[0].process);

        memset(&world, 0, sizeof(world));
        world.node = &nodes[0];
        world.n_faults = 1;
        world.lease_ms = 30000;
        for (unsigned i = 0; i < n; i++)
                nodes[i].on_other = group_on_frame;
        world.timer = (struct io_timer){ .on_timer = on_group_tick };
        ASSERT_OK(io_timer_set(io, &world.timer, usec_add(io_now(io), GROUP_TICK_USEC)));
}

static inline void groups_end(void) {
        for (unsigned i = 0; i < world.n_groups; i++)
                free(world.groups[i].messages);
}

/* Another node leads from now on: leases stay, members have to join anew. */
static inline void groups_on_leader(void) {
        for (unsigned i = 0; i < world.n_groups; i++)
                for (unsigned k = 0; k < GROUP_MEMBERS_MAX; k++) {
                        world.groups[i].members[k].window = 0;
                        world.groups[i].members[k].conn = NULL;
                }
}

/* A batch of @n messages, whose values are their offsets. */
static inline struct node_batch *
group_fill(struct node_partition *p, unsigned n, enum codec codec) {
        struct batch_seal seal = SEAL_INIT;
        struct node_batch *made;
        struct builder b;
        struct slice s;

        builder_init(&b, 1 << 19, 1 << 20);
        for (unsigned i = 0; i < n; i++) {
                char value[32];
                size_t size =
                        (size_t) snprintf(value, sizeof(value), "%" PRIu64, p->next_offset + i);

                ASSERT_OK(builder_append(&b, "key", 3, value, size, NULL, 0, 1000 + i));
        }
        seal.codec = codec;
        ASSERT_OK(builder_seal(&b, &seal, &s));
        builder_done(&b);
        made = node_append(p, s.data, s.size);
        slice_done(&s);
        return made;
}
