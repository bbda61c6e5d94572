/* SPDX-License-Identifier: Apache-2.0 */
/* Gives a transactional id's slot a home on first use. */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/transactions/internal.h"

struct finding {
        struct transaction_call call;
        struct request *request;
        enum drmq_error then;
        char id[];
};

struct assignment {
        struct waiter waiter;
        struct request *request;
        unsigned slot;
};

static void respond(struct request *r, uint64_t shard) {
        Drmq__Proto__TransactionResponse response = DRMQ__PROTO__TRANSACTION_RESPONSE__INIT;

        response.shard = shard;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void on_found(struct transaction_call *call) {
        _cleanup_(mem_freep) struct finding *f = CONTAINER_OF(call, struct finding, call);

        if (call->error != DRMQ_ERROR_NONE)
                request_fail(f->request, call->error, "%s", call->text);
        else if (f->then != DRMQ_ERROR_NONE)
                request_fail_of(f->request,
                                call->response.shard,
                                f->then,
                                "The coordinator of this transactional id is the leader of shard "
                                "%" PRIu64,
                                call->response.shard);
        else
                respond(f->request, call->response.shard);
}

/* @then: the error with which the request ends once the home is known, or none. */
void slots_find(struct request *r, const char *id, enum drmq_error then) {
        const uint64_t home = transaction_home(broker_metadata_state(r->broker), id);
        struct finding *f;

        if (home != 0) {
                respond(r, home);
                return;
        }
        f = mem_alloc0(sizeof(*f) + strlen(id) + 1);
        if (f) {
                drmq__proto__transaction_request__init(&f->call.message);
                f->call.message.op = DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_ASSIGN;
                f->call.message.id = memcpy(f->id, id, strlen(id));
                f->call.on_done = on_found;
                f->request = r;
                f->then = then;
        }
        if (!f || transaction_call_start(r->broker->transactions, &f->call) < 0) {
                mem_free(f);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        }
}

/* The shard of the default class with the fewest slots. Other classes may have fewer replicas. */
static uint64_t choose_home(const struct state *metadata) {
        unsigned n_best = TRANSACTION_SLOTS + 1;
        uint64_t best = SHARD_FIRST;

        MAP_FOREACH(&metadata->cluster.shards, node) {
                const struct cluster_shard *s = CONTAINER_OF(node, struct cluster_shard, by_number);
                unsigned n = 0;

                if (s->number == SHARD_METADATA || !cluster_shard_is_made(s) ||
                    !shard_class_is_default(s->class))
                        continue;
                for (unsigned i = 0; i < TRANSACTION_SLOTS; i++)
                        n += metadata->transactions.homes[i] == s->number;
                if (n < n_best) {
                        n_best = n;
                        best = s->number;
                }
        }
        return best;
}

static void on_assigned(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct assignment *a = CONTAINER_OF(w, struct assignment, waiter);
        struct broker *b = a->request->broker;

        if (error < 0) {
                transaction_fail_write(a->request, broker_find_shard(b, SHARD_METADATA), error);
                return;
        }
        /* An earlier assignment may have won. */
        respond(a->request, broker_metadata_state(b)->transactions.homes[a->slot]);
}

void slots_assign(struct request *r, const char *id) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(mem_freep) struct assignment *a = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = transaction_route(r, SHARD_METADATA);

        if (!s)
                return;
        if (transaction_home(s->state, id) != 0) {
                respond(r, transaction_home(s->state, id));
                return;
        }

        transaction_write_slot(&w, transaction_slot(id), choose_home(s->state));
        p = proposal_new(ENTRY_ADMIN, 0);
        a = new0(struct assignment, 1);
        if (!p || !a || proposal_take_body(p, &w) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        a->request = r;
        a->slot = transaction_slot(id);
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(a)->waiter, on_assigned);
}
