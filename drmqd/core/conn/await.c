/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests whose answers have to rest on all that was acknowledged before them: they are put off
 * until this node's replicas have applied that (read index), and begin anew then.
 *
 * A replica that nobody else votes for has it once it leads, so that costs a single node nothing.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

struct await_part {
        struct shard_read read;
        struct await *await;
        uint64_t shard;
};

struct await {
        struct request *request;
        struct turn_waiter waiter;
        void (*handler)(struct request *r);
        unsigned n_pending; /* and the function that makes it */
        int error;          /* of the first that failed */
        uint64_t failed_shard;
        uint64_t layout; /* see layout_of() */
        bool is_content; /* with what is known here */
        size_t n_allocated;
        struct await_part parts[] _counted_by_(n_allocated);
};

/* A value that changes when a split gives partitions to another shard, or a replica comes to this node. */
static uint64_t layout_of(const struct broker *b) {
        uint64_t sum = broker_metadata_state(b)->cluster.shards.n_nodes;

        for (size_t i = 0; i < b->n_shards; i++)
                sum = sum * 31 + b->shards[i]->number + b->shards[i]->state->moved.split_id;
        return sum;
}

static void await_resume(struct turn_waiter *w) {
        struct await *a = CONTAINER_OF(w, struct await, waiter);
        struct request *r = a->request;

        /* The request's partitions may now be on a replica that it has not waited for. */
        if (r->broker->stage == BROKER_SERVING && a->layout != layout_of(r->broker))
                r->awaited &= ~(unsigned) AWAITED_SHARDS;

        if (!request_is_wanted(r))
                request_drop(r); /* whoever asked is gone */
        else if (a->error >= 0)
                a->handler(r);
        else if (a->is_content) {
                r->awaited &= ~(unsigned) AWAITED_METADATA;
                r->awaited |= AWAITED_IN_VAIN;
                a->handler(r);
        } else if (r->broker->stage != BROKER_SERVING)
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is stopping");
        else
                request_fail_of(r,
                                a->failed_shard,
                                DRMQ_ERROR_NOT_LEADER,
                                "Shard %" PRIu64
                                " has no reachable leader, or this node lags far behind the leader",
                                a->failed_shard);
        mem_free(a);
}

/* Resumes the request if this was its last wait. That counts toward the connection's turn (turn.h),
 * because one barrier can end the waits of all requests that a client has pipelined. */
static void await_end(struct await *a) {
        struct conn *c = a->request->conn;

        if (--a->n_pending > 0)
                return;

        a->waiter.resume = await_resume;
        if (c && !turn_admits(c))
                turn_wait(c, &a->waiter);
        else
                await_resume(&a->waiter);
}

static void await_on_read(struct shard_read *read, int error) {
        struct await_part *part = CONTAINER_OF(read, struct await_part, read);
        struct await *a = part->await;

        if (error < 0 && a->error >= 0) {
                a->error = error;
                a->failed_shard = part->shard;
        }
        await_end(a);
}

/* Whether what is applied here may be less than what was acknowledged. Who is to be alone takes it over from
 * another one first; of one that has failed there is no more to come. */
static bool may_be_behind(const struct shard *s) {
        return s && s->raft && !(shard_is_alone(s) && (shard_is_established(s) || s->has_failed));
}

static bool await_begin(struct request *r,
                        unsigned what,
                        const uint64_t *shards,
                        size_t n_shards,
                        bool is_content,
                        void (*handler)(struct request *r)) {
        struct broker *b = r->broker;
        struct await *a;
        size_t n = 0;

        if (r->awaited & what)
                return false;
        r->awaited |= what;
        for (size_t i = 0; i < n_shards; i++)
                n += may_be_behind(broker_find_shard(b, shards[i]));
        if (n == 0)
                return false;

        a = mem_alloc0(sizeof(struct await) + n_shards * sizeof(struct await_part));
        if (!a) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        a->n_allocated = n_shards;
        a->request = r;
        a->handler = handler;
        a->layout = layout_of(b);
        a->is_content = is_content;
        a->n_pending = 1;
        for (size_t i = 0; i < n_shards; i++) {
                struct shard *s = broker_find_shard(b, shards[i]);

                if (!may_be_behind(s))
                        continue;
                a->parts[i].await = a;
                a->parts[i].shard = shards[i];
                a->n_pending++;
                shard_read_barrier(s, &a->parts[i].read, await_on_read);
        }
        await_end(a);
        return true;
}

bool request_await(struct request *r,
                   unsigned what,
                   const uint64_t *shards,
                   size_t n_shards,
                   void (*handler)(struct request *r)) {
        return await_begin(r, what, shards, n_shards, /* is_content= */ false, handler);
}

bool request_await_news(struct request *r, void (*handler)(struct request *r)) {
        const uint64_t shard = SHARD_METADATA;

        return !(r->awaited & AWAITED_IN_VAIN) &&
               await_begin(r, AWAITED_METADATA, &shard, 1, /* is_content= */ true, handler);
}

bool request_await_metadata(struct request *r, void (*handler)(struct request *r)) {
        const uint64_t shard = SHARD_METADATA;

        /* Who leads is no exception: it may have been stopped for a while, and another leads. */
        return request_await(r, AWAITED_METADATA, &shard, 1, handler);
}

bool request_await_lead(struct request *r, void (*handler)(struct request *r)) {
        return shard_is_writable(broker_metadata(r->broker)) && request_await_metadata(r, handler);
}

int shard_set_add(struct shard_set *set, uint64_t shard) {
        for (size_t i = 0; i < set->n; i++)
                if (set->numbers[i] == shard)
                        return 0;
        if (!grow(set->numbers, set->n_allocated, set->n + 1))
                return -ENOMEM;

        set->numbers[set->n++] = shard;
        return 0;
}

void shard_set_done(struct shard_set *set) {
        mem_free(set->numbers);
        *set = (struct shard_set){};
}

bool request_await_partitions(struct request *r,
                              const uint64_t *ids,
                              size_t n,
                              void (*handler)(struct request *r)) {
        _cleanup_(shard_set_done) struct shard_set shards = {};
        bool is_unknown = false;
        int k = 0;

        for (size_t i = 0; k >= 0 && i < n; i++) {
                uint64_t shard = broker_shard_number(r->broker, ids[i]);

                if (shard == 0)
                        is_unknown = true;
                else
                        k = shard_set_add(&shards, shard);
        }
        if (k < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        if (is_unknown && request_await_metadata(r, handler))
                return true;
        return request_await(r, AWAITED_SHARDS, shards.numbers, shards.n, handler);
}
