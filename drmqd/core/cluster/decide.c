/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the cluster is to look like: decisions of shard 0's leader, asked for by people, by nodes
 * that come, or following from what is decided already. drive.c carries them out.
 *
 *  I1  Decisions are judged against the applied state, one at a time: the next waits until the one
 *      before is applied, or will never be. So an entry in the log always takes effect.
 *  I2  Whatever is asked for twice is done once: what is so already is answered as done, and so is what comes
 *      late (state_has_done()).
 *  I3  Nothing is decided that would leave a group without a majority that is heard.
 *  I4  A node comes back under its id with another incarnation only while its old one is not there:
 *      else two nodes have one id. The old one may have been away for a moment, or its disk not mounted: so
 *      it is displaced only where every shard has a majority without it, and is told to stop only then.
 *      Whoever knows better says so (node replace).
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/decide-internal.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cluster/users.h"
#include "drmqd/core/conn/trial.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

static void decisions_go_on(struct broker *b);

static struct decision *decision_free(struct decision *d) {
        if (!d)
                return NULL;

        list_remove(&d->link);
        message_free(d->message);
        return mem_free(d);
}
DEFINE_CLEANUP(struct decision *, decision_free)

/* Names what was asked for, however often it is said; 0: it does not say. */
static uint64_t decision_call(const struct decision *d) {
        switch (d->type) {
        case FRAME_NODE_CHANGE:
                return ((const Drmq__Proto__NodeChangeRequest *) d->message)->call;
        case FRAME_ACCESS_CHANGE:
                return ((const Drmq__Proto__AccessChangeRequest *) d->message)->call;
        case FRAME_CONFIG_CHANGE:
                return ((const Drmq__Proto__ConfigChangeRequest *) d->message)->call;
        case FRAME_BALANCE_CHANGE:
                return ((const Drmq__Proto__BalanceChangeRequest *) d->message)->call;
        case FRAME_REPLICAS_CHANGE:
                return ((const Drmq__Proto__ReplicasChangeRequest *) d->message)->call;
        case FRAME_SHARD_CHANGE:
                return ((const Drmq__Proto__ShardChangeRequest *) d->message)->call;
        case FRAME_SPLIT:
                return ((const Drmq__Proto__SplitRequest *) d->message)->call;
        default:
                return 0;
        }
}

static void answer_join(struct decision *d) {
        const struct cluster *c = cluster_of(d);
        const struct node_identity *id = datadir_identity(d->broker->datadir);
        Drmq__Proto__JoinResponse answer = DRMQ__PROTO__JOIN_RESPONSE__INIT;
        _cleanup_(mem_freep) Drmq__Proto__BirthMember *nodes =
                new (Drmq__Proto__BirthMember, c->nodes.n_nodes + 1);
        _cleanup_(mem_freep) Drmq__Proto__BirthMember **pointers =
                new (Drmq__Proto__BirthMember *, c->nodes.n_nodes + 1);

        if (!nodes || !pointers) {
                request_fail(
                        TAKE_PTR(d->request), DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                Drmq__Proto__BirthMember *m = nodes + answer.n_node;

                if (n->state == NODE_REMOVED)
                        continue;
                drmq__proto__birth_member__init(m);
                m->node_id = n->id;
                m->incarnation = n->incarnation;
                m->address = n->address;
                pointers[answer.n_node++] = m;
                if (n->id == id->node_id) { /* first: the new node must connect to the leader */
                        pointers[answer.n_node - 1] = pointers[0];
                        pointers[0] = m;
                }
        }
        answer.node = pointers;
        answer.cluster_id.data = (uint8_t *) id->cluster_id;
        answer.cluster_id.len = sizeof(id->cluster_id);
        request_answer(TAKE_PTR(d->request), &answer, NULL, 0, NULL, 0);
}

static void answer_split(struct decision *d) {
        const Drmq__Proto__SplitRequest *q = d->message;
        const struct split *x = split_of_parent(cluster_of(d), q->shard);
        Drmq__Proto__SplitResponse answer = DRMQ__PROTO__SPLIT_RESPONSE__INIT;

        answer.shard = x ? x->child : 0;
        request_answer(TAKE_PTR(d->request), &answer, NULL, 0, NULL, 0);
}

static void answer(struct decision *d) {
        Drmq__Proto__NodeChangeResponse changed = DRMQ__PROTO__NODE_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ShardAddResponse added = DRMQ__PROTO__SHARD_ADD_RESPONSE__INIT;
        Drmq__Proto__TransferLeaderResponse preferred = DRMQ__PROTO__TRANSFER_LEADER_RESPONSE__INIT;
        Drmq__Proto__AccessChangeResponse granted = DRMQ__PROTO__ACCESS_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ConfigChangeResponse set = DRMQ__PROTO__CONFIG_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ShardChangeResponse altered = DRMQ__PROTO__SHARD_CHANGE_RESPONSE__INIT;
        Drmq__Proto__BalanceChangeResponse balanced = DRMQ__PROTO__BALANCE_CHANGE_RESPONSE__INIT;
        Drmq__Proto__ReplicasChangeResponse targeted = DRMQ__PROTO__REPLICAS_CHANGE_RESPONSE__INIT;

        if (!d->request)
                return;
        if (d->type == FRAME_JOIN)
                answer_join(d);
        else if (d->type == FRAME_SPLIT)
                answer_split(d);
        else if (d->type == FRAME_SHARD_ADD) {
                added.shard = d->shard;
                request_answer(TAKE_PTR(d->request), &added, NULL, 0, NULL, 0);
        } else if (d->type == FRAME_TRANSFER_LEADER)
                request_answer(TAKE_PTR(d->request), &preferred, NULL, 0, NULL, 0);
        else if (d->type == FRAME_ACCESS_CHANGE)
                request_answer(TAKE_PTR(d->request), &granted, NULL, 0, NULL, 0);
        else if (d->type == FRAME_CONFIG_CHANGE)
                request_answer(TAKE_PTR(d->request), &set, NULL, 0, NULL, 0);
        else if (d->type == FRAME_SHARD_CHANGE)
                request_answer(TAKE_PTR(d->request), &altered, NULL, 0, NULL, 0);
        else if (d->type == FRAME_BALANCE_CHANGE)
                request_answer(TAKE_PTR(d->request), &balanced, NULL, 0, NULL, 0);
        else if (d->type == FRAME_REPLICAS_CHANGE)
                request_answer(TAKE_PTR(d->request), &targeted, NULL, 0, NULL, 0);
        else
                request_answer(TAKE_PTR(d->request), &changed, NULL, 0, NULL, 0);
}

static void on_done(struct waiter *w, int error) {
        struct decision *d = CONTAINER_OF(w, struct decision, waiter);
        struct broker *b = d->broker;
        const char *id = d->id;

        if (error >= 0) {
                if (d->is_move && b->balancer)
                        balancer_on_committed(b->balancer);
                if (id)
                        trace(b->tracer, LOG_NOTICE, id, /* fields= */ NULL, "%s", d->text);
                answer(d);
        } else if (d->request) {
                enum drmq_error code = drmq_error_from_errno(error);

                request_fail_of(TAKE_PTR(d->request),
                                SHARD_METADATA,
                                code,
                                "The cluster change was not committed: %s",
                                drmq_error_text(code));
        }
        decision_free(d);
        b->is_deciding = false;
        decisions_go_on(b);
        /* What follows was not looked at meanwhile. */
        if (b->drive && error >= 0)
                drive_touch(b->drive);
        else if (b->drive) /* else all ends */
                drive_look_later(b->drive);
}

static void decision_go(struct decision *d) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        struct broker *b = d->broker;
        struct shard *s = broker_metadata(b);
        enum drmq_error code = broker_refusal(b, s);
        bool is_repeated = false;
        struct byte_writer w;

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        if (code != DRMQ_ERROR_NONE)
                (void) refuse(d, code, "The cluster cannot be changed: %s", drmq_error_text(code));
        else if (state_has_done(s->state, decision_call(d)))
                is_repeated = true; /* I2: what was decided since stays */
        else if (d->type == FRAME_NODE_CHANGE)
                code = judge_node_change(d, &w);
        else if (d->type == FRAME_JOIN)
                code = judge_join(d, &w);
        else if (d->type == FRAME_SHARD_ADD)
                code = judge_shard_add(d, &w);
        else if (d->type == FRAME_TRANSFER_LEADER)
                code = judge_preference(d, &w);
        else if (d->type == FRAME_CONFIG_CHANGE)
                code = judge_setting(d, &w);
        else if (d->type == FRAME_ACCESS_CHANGE)
                code = users_validate_change(b,
                                             d->request ? d->request->conn : NULL,
                                             d->message,
                                             &w,
                                             d->text,
                                             sizeof(d->text));
        else if (d->type == FRAME_SHARD_CHANGE)
                code = judge_shard_change(d, &w);
        else if (d->type == FRAME_BALANCE_CHANGE)
                code = judge_balance_change(d, &w);
        else if (d->type == FRAME_SPLIT)
                code = judge_split(d, &w);
        else if (d->type == FRAME_REPLICAS_CHANGE)
                code = judge_replicas_change(d, &w);
        else if (!shard_class_is_default(d->class))
                decide_add_class_shard(d, &w);
        else
                decide_plan_one(d, &w);
        /* Also where it is so already: what is decided next stays, too. */
        if (code == DRMQ_ERROR_NONE && !is_repeated && decision_call(d) != 0)
                state_write_call(&w, decision_call(d));

        p = proposal_new(ENTRY_ADMIN, 0);
        if (code == DRMQ_ERROR_NONE &&
            (!p || w.failed || (b->trial && trial_apply(b, w.data, w.size) < 0)))
                code = refuse(d, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        if (code != DRMQ_ERROR_NONE || w.size == 0 || b->trial) {
                if (code == DRMQ_ERROR_NONE)
                        answer(d);
                else if (d->request)
                        request_fail_of(TAKE_PTR(d->request), SHARD_METADATA, code, "%s", d->text);
                byte_writer_done(&w);
                decision_free(d);
                return;
        }

        p->body = w.data;
        p->entry.body = p->body;
        p->entry.body_bytes = (uint32_t) w.size;
        b->is_deciding = true; /* I1 */
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &d->waiter, on_done);
}

/* As changes_go_on() of topics.c. */
static void decisions_go_on(struct broker *b) {
        struct decision *d;

        if (b->decisions_go_on)
                return;

        b->decisions_go_on = true;
        while (!b->is_deciding && (d = list_pop(&b->decisions, struct decision, link)) != NULL)
                decision_go(d);
        b->decisions_go_on = false;
}

/* Takes @message. */
static int decision_begin(struct broker *b, struct request *r, uint16_t type, void *message) {
        struct decision *d = new0(struct decision, 1);

        if (!d) {
                message_free(message);
                return -ENOMEM;
        }

        list_init(&d->link);
        d->broker = b;
        d->request = r;
        d->message = message;
        d->type = type;
        if (b->trial) {
                decision_go(d);
                return 0;
        }
        list_append(&b->decisions, &d->link);
        decisions_go_on(b);
        return 0;
}

void decide_what_follows(struct broker *b) {
        if (b->stage == BROKER_SERVING && !b->is_deciding && list_is_empty(&b->decisions) &&
            shard_is_writable(broker_metadata(b)))
                (void) decision_begin(b, NULL, /* type= */ 0, NULL); /* or the next time */
}

static void queue_class_shard(struct broker *b,
                              struct shard_class k,
                              uint64_t n_partitions,
                              const uint64_t *nodes) {
        struct decision *d;

        LIST_FOREACH(&b->decisions, queued, struct decision, link)
                if (shard_class_equal(queued->class, k))
                        return;

        d = new0(struct decision, 1);
        if (!d)
                return; /* the caller comes again */
        list_init(&d->link);
        d->broker = b;
        d->class = k;
        d->n_class_partitions = n_partitions;
        if (nodes)
                memcpy(d->class_nodes, nodes, k.n_replicas * sizeof(nodes[0]));
        list_append(&b->decisions, &d->link);
        decisions_go_on(b);
}

enum class_step decide_class_shards(struct broker *b, struct shard_class k, uint64_t n_partitions) {
        struct cluster_shard s;
        const enum class_step step = decide_next_class_step(b, k, n_partitions, &s);

        if (step == CLASS_ADD)
                queue_class_shard(b, k, n_partitions, /* nodes= */ NULL);
        return step;
}

void decide_assigned_shard(struct broker *b, struct shard_class k, const uint64_t *nodes) {
        unsigned n_up = 0;

        for (unsigned i = 0; i < k.n_replicas; i++)
                n_up += peers_is_up(b->peers, nodes[i]);
        if (2 * n_up > k.n_replicas)
                queue_class_shard(b, k, /* n_partitions= */ 0, nodes);
}

static void handle(struct request *r, const ProtobufCMessageDescriptor *descriptor) {
        void *q = NULL;

        if (!request_unpack(r, descriptor, &q))
                return;
        if (decision_begin(r->broker, r, r->type, q) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

void handle_preference(struct request *r) {
        handle(r, &drmq__proto__transfer_leader_request__descriptor);
}

void handle_node_change(struct request *r) {
        if (!request_await_lead(r, handle_node_change))
                handle(r, &drmq__proto__node_change_request__descriptor);
}

void handle_shard_add(struct request *r) {
        if (!request_await_lead(r, handle_shard_add))
                handle(r, &drmq__proto__shard_add_request__descriptor);
}

void handle_shard_change(struct request *r) {
        if (!request_await_lead(r, handle_shard_change))
                handle(r, &drmq__proto__shard_change_request__descriptor);
}

void handle_split(struct request *r) {
        if (!request_await_lead(r, handle_split))
                handle(r, &drmq__proto__split_request__descriptor);
}

void handle_balance_change(struct request *r) {
        if (!request_await_lead(r, handle_balance_change))
                handle(r, &drmq__proto__balance_change_request__descriptor);
}

void handle_replicas_change(struct request *r) {
        if (!request_await_lead(r, handle_replicas_change))
                handle(r, &drmq__proto__replicas_change_request__descriptor);
}

void handle_config_change(struct request *r) {
        if (!request_await_lead(r, handle_config_change))
                handle(r, &drmq__proto__config_change_request__descriptor);
}

void handle_access_change(struct request *r) {
        if (!request_await_lead(r, handle_access_change))
                handle(r, &drmq__proto__access_change_request__descriptor);
}

void handle_join(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__JoinRequest *q = NULL;
        const uint64_t metadata = SHARD_METADATA;

        if (!request_unpack(r, &drmq__proto__join_request__descriptor, (void **) &q))
                return;
        if (!q->self || q->self->node_id == 0 || q->self->incarnation == 0 ||
            !decide_address_is_good(q->self->address) || q->self->node_id != r->peer_node_id ||
            q->self->incarnation != r->peer_incarnation) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }
        if (cluster_is_unborn(r->broker)) {
                request_fail(r,
                             DRMQ_ERROR_UNBORN,
                             "node %" PRIu64 " at %s is not in a cluster yet",
                             my_id(r->broker),
                             r->broker->advertise);
                return;
        }
        /* Nobody is sent away by who has been deposed, and does not know it. */
        if (q->belongs && request_await(r, AWAITED_SHARDS, &metadata, 1, handle_join))
                return;
        if (decision_begin(r->broker, r, r->type, TAKE_PTR(q)) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

void decisions_free_all(struct broker *b) {
        LIST_FOREACH(&b->decisions, d, struct decision, link) {
                if (d->request)
                        request_drop(d->request);
                decision_free(d);
        }
}
