/* SPDX-License-Identifier: Apache-2.0 */
/* ListTransactions and DescribeTransactions, which read the homes that this node leads. */
#include <stdlib.h>

#include "drmqd/core/kafka/admin/admin.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/transactions.h"
#include "drmqd/core/kafka/members.h"
#include "drmqd/core/node/route.h"
#include "kafka/pattern.h"

/* For matching one page of ids. A step takes about 5 ns, and ".*x.*" needs a million or two. */
#define PATTERN_STEPS_MAX UINT64_C(20000000)

/* Kafka has two more states, in which no id of DRMQ ever is. */
static const char *const state_names[] = {
        [TRANSACTION_EMPTY] = "Empty",
        [TRANSACTION_ONGOING] = "Ongoing",
        [TRANSACTION_COMMITTING] = "PrepareCommit",
        [TRANSACTION_ABORTING] = "PrepareAbort",
        [TRANSACTION_COMMITTED] = "CompleteCommit",
        [TRANSACTION_ABORTED] = "CompleteAbort",
        "PrepareEpochFence",
        "Dead",
};

static const struct kafka_reply *
ask_home(struct kafka_call *call, uint64_t shard, const char *id, const char *after) {
        Drmq__Proto__TransactionsRequest q = DRMQ__PROTO__TRANSACTIONS_REQUEST__INIT;

        q.shard = shard;
        q.id = (char *) id;
        q.after = (char *) after;
        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = FRAME_TRANSACTIONS,
                                 .message = &q,
                         });
}

/* ---- ListTransactions ---- */

struct listed {
        const char *id;
        int64_t producer_id;
        const char *state;
};

struct listing {
        const char **states;
        int64_t *producers;
        size_t n_states, n_producers;
        int64_t duration_ms; /* negative: any */
        const char *pattern;

        enum kafka_error error;
        const char **unknown_states;
        struct listed *all;
        size_t n_unknown_states, n_all, n_allocated;

        unsigned state_bits;
        struct pattern *program;
        uint64_t shard;
        const char *after;
        const struct kafka_reply *reply;
};

KAFKA_SCHEMA_OF(list_request,
                listing,
                KAFKA_ARRAY(states),
                KAFKA_ARRAY(producers),
                KAFKA_FIELD(duration_ms, .since = 1, .value = -1),
                KAFKA_FIELD(pattern, .since = 2))
KAFKA_SCHEMA(listed, KAFKA_FIELD(id), KAFKA_FIELD(producer_id), KAFKA_FIELD(state))
KAFKA_SCHEMA_OF(list_response,
                listing,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_ARRAY(unknown_states),
                KAFKA_STRUCTS(all, listed))

static int fail_list(struct kafka_call *call, enum kafka_error error) {
        return kafka_respond(call, &(struct listing){ .error = error });
}

static int producer_compare(const void *a, const void *b) {
        return CMP(*(const int64_t *) a, *(const int64_t *) b);
}

/* Patterns know only ASCII. Any other character becomes DEL, which wildcards match. */
static bool id_matches(struct pattern *program, const char *id) {
        char ascii[TRANSACTION_ID_MAX + 1];
        size_t n = 0;

        for (const uint8_t *p = (const uint8_t *) id; *p && n < TRANSACTION_ID_MAX; p++)
                if ((*p & 0xc0) != 0x80)
                        ascii[n++] = (char) MIN(*p, (uint8_t) 0x7f);
        ascii[n] = '\0';
        return pattern_matches(program, ascii);
}

static bool is_listed(const struct kafka_call *call, const Drmq__Proto__TransactionInfo *t) {
        const struct listing *l = call->body;

        return (l->n_states == 0 || l->state_bits & 1u << t->phase) &&
               (l->n_producers == 0 || bsearch(&t->producer_id,
                                               l->producers,
                                               l->n_producers,
                                               sizeof(l->producers[0]),
                                               producer_compare)) &&
               (l->duration_ms < 0 ||
                clock_now_ms(&call->broker->clock) - t->begun_ms > l->duration_ms) &&
               conn_may_list_transaction(call->conn, t->id) &&
               (!l->program || id_matches(l->program, t->id));
}

/* Returns 0 or -ENOMEM. */
static int add_listed(struct kafka_call *call, const Drmq__Proto__TransactionInfo *t) {
        const char *id = arena_string(&call->arena, t->id, strlen(t->id));
        struct listing *l = call->body;

        if (l->n_all == l->n_allocated) {
                struct listed *all = kafka_new(call, struct listed, 2 * l->n_all + 8);

                if (!all)
                        return -ENOMEM;
                if (l->n_all > 0)
                        memcpy(all, l->all, l->n_all * sizeof(all[0]));
                l->all = all;
                l->n_allocated = 2 * l->n_all + 8;
        }
        l->all[l->n_all++] = (struct listed){ id, t->producer_id, state_names[t->phase] };
        return id ? 0 : -ENOMEM;
}

static int list_page(struct kafka_call *call);

static int on_page(struct kafka_call *call) {
        struct listing *l = call->body;
        const Drmq__Proto__TransactionsResponse *page = l->reply->message;

        if (!page)
                return fail_list(call, KAFKA_COORDINATOR_LOAD_IN_PROGRESS);
        if (l->program)
                l->program->n_steps = 0;
        for (size_t i = 0; i < page->n_transaction; i++) {
                if (is_listed(call, page->transaction[i]) &&
                    add_listed(call, page->transaction[i]) < 0)
                        return -ENOMEM;
                if (l->program && l->program->n_steps > PATTERN_STEPS_MAX)
                        return fail_list(call, KAFKA_INVALID_REGULAR_EXPRESSION);
        }
        l->after = arena_string(&call->arena, page->next, strlen(page->next));
        kafka_free_replies(call);
        return l->after ? kafka_sleep(call, list_page, 0) : -ENOMEM;
}

/* The next home after @shard that has a replica on this node, or 0. */
static uint64_t home_after(const struct broker *b, uint64_t shard) {
        const uint64_t *homes = broker_metadata_state(b)->transactions.homes;
        uint64_t next = 0;

        for (unsigned i = 0; i < TRANSACTION_SLOTS; i++)
                if (homes[i] > shard && (next == 0 || homes[i] < next) &&
                    broker_find_shard(b, homes[i]))
                        next = homes[i];
        return next;
}

static int list_page(struct kafka_call *call) {
        const struct broker *b = call->broker;
        struct listing *l = call->body;

        while (!l->after[0]) {
                const char *address;
                uint64_t leader;

                l->shard = home_after(b, l->shard);
                if (l->shard == 0)
                        return kafka_respond(call, l);
                leader = broker_leader(b, l->shard, &address);
                if (leader == datadir_identity(b->datadir)->node_id)
                        break;
                /* No node would list the ids of this home. The client retries. */
                if (leader == 0 || !peers_is_up(b->peers, leader))
                        return fail_list(call, KAFKA_COORDINATOR_LOAD_IN_PROGRESS);
        }
        l->reply = ask_home(call, l->shard, "", l->after);
        return kafka_then(call, on_page, USEC_INFINITY);
}

static int list(struct kafka_call *call) {
        struct listing *l = call->body;

        if (!kafka_is_fresh(call->state))
                return fail_list(call, KAFKA_COORDINATOR_LOAD_IN_PROGRESS);
        l->unknown_states = kafka_new(call, const char *, l->n_states);
        if (!l->unknown_states)
                return -ENOMEM;
        for (size_t i = 0; i < l->n_states; i++) {
                size_t k = 0;

                while (k < ELEMENTSOF(state_names) && !streq(state_names[k], l->states[i]))
                        k++;
                l->state_bits |= 1u << k;
                if (k == ELEMENTSOF(state_names))
                        l->unknown_states[l->n_unknown_states++] = l->states[i];
        }
        if (l->n_producers > 0)
                qsort(l->producers, l->n_producers, sizeof(l->producers[0]), producer_compare);
        if (l->pattern[0]) {
                l->program = kafka_new(call, struct pattern, 1);
                if (!l->program)
                        return -ENOMEM;
                if (pattern_compile(l->program, l->pattern))
                        return fail_list(call, KAFKA_INVALID_REGULAR_EXPRESSION);
        }
        l->after = "";
        return list_page(call);
}

static int handle_list(struct kafka_call *call) {
        return kafka_admin_begin(call, list);
}

/* ---- DescribeTransactions ---- */

struct described_topic {
        const char *name;
        int32_t *partitions;
        size_t n_partitions;
};

struct described {
        enum kafka_error error;
        const char *id;
        const char *state;
        int32_t timeout_ms;
        int64_t begun_ms;
        int64_t producer_id;
        int16_t epoch;
        struct described_topic *topics;
        size_t n_topics;
        const struct kafka_reply *reply;
};

struct description {
        const char **ids;
        struct described *all;
        size_t n_ids, n_all;
};

KAFKA_SCHEMA_OF(describe_request, description, KAFKA_ARRAY(ids))
KAFKA_SCHEMA(described_topic, KAFKA_FIELD(name), KAFKA_ARRAY(partitions))
KAFKA_SCHEMA(described,
             KAFKA_FIELD(error),
             KAFKA_FIELD(id),
             KAFKA_FIELD(state),
             KAFKA_FIELD(timeout_ms),
             KAFKA_FIELD(begun_ms),
             KAFKA_FIELD(producer_id),
             KAFKA_FIELD(epoch),
             KAFKA_STRUCTS(topics, described_topic))
KAFKA_SCHEMA_OF(describe_response, description, KAFKA_THROTTLE(), KAFKA_STRUCTS(all, described))

/* It leaves out the topics that the client may not see. Returns 0 or -ENOMEM. */
static int fill_described(struct kafka_call *call,
                          const Drmq__Proto__TransactionInfo *t,
                          struct described *d) {
        const struct topic_partition **all =
                kafka_new(call, const struct topic_partition *, t->n_partition_id);
        int32_t *numbers = kafka_new(call, int32_t, t->n_partition_id);
        size_t n = 0;

        d->state = state_names[t->phase];
        d->timeout_ms = (int32_t) t->timeout_ms;
        d->begun_ms = t->phase == DRMQ__PROTO__TRANSACTION_PHASE__PHASE_EMPTY ? -1 : t->begun_ms ?: -1;
        d->producer_id = t->producer_id;
        d->epoch = (int16_t) t->epoch;
        d->topics = kafka_new(call, struct described_topic, t->n_partition_id);
        if (!all || !numbers || !d->topics)
                return -ENOMEM;

        for (size_t i = 0; i < t->n_partition_id; i++) {
                all[n] = state_topic_partition(broker_metadata_state(call->broker),
                                               t->partition_id[i]);
                n += all[n] && kafka_may_use_topic(call, all[n]->topic->name);
        }
        kafka_sort_partitions(all, n);
        for (size_t i = 0; i < n; i++) {
                if (i == 0 || all[i]->topic != all[i - 1]->topic)
                        d->topics[d->n_topics++] =
                                (struct described_topic){ .name = all[i]->topic->name,
                                                          .partitions = numbers + i };
                numbers[i] = (int32_t) all[i]->number;
                d->topics[d->n_topics - 1].n_partitions++;
        }
        return 0;
}

static int on_described(struct kafka_call *call) {
        const struct description *q = call->body;

        for (struct described *d = q->all; d < q->all + q->n_all; d++) {
                const Drmq__Proto__TransactionsResponse *native =
                        d->reply ? d->reply->message : NULL;

                if (d->reply && !native)
                        d->error = kafka_transaction_error(call, d->reply);
                else if (native && native->n_transaction == 0)
                        d->error = KAFKA_TRANSACTIONAL_ID_NOT_FOUND;
                else if (native && fill_described(call, native->transaction[0], d) < 0)
                        return -ENOMEM;
        }
        return kafka_respond(call, q);
}

static int describe(struct kafka_call *call) {
        struct description *q = call->body;

        if (kafka_drop_repeated_names(call, q->ids, &q->n_ids) < 0)
                return -ENOMEM;
        q->all = kafka_new(call, struct described, q->n_ids);
        if (!q->all)
                return -ENOMEM;
        for (; q->n_all < q->n_ids; q->n_all++) {
                const char *id = q->ids[q->n_all];
                const uint64_t home = transaction_home(broker_metadata_state(call->broker), id);
                struct described *d = q->all + q->n_all;

                d->id = id;
                d->error = kafka_transaction_denial(call, id);
                if (d->error)
                        continue;
                if (!transaction_id_is_valid(id))
                        d->error = KAFKA_INVALID_REQUEST;
                else if (home != 0)
                        d->reply = ask_home(call, home, id, "");
                else
                        d->error = kafka_is_fresh(call->state) ? KAFKA_TRANSACTIONAL_ID_NOT_FOUND
                                                               : KAFKA_COORDINATOR_LOAD_IN_PROGRESS;
        }
        return kafka_then(call, on_described, USEC_INFINITY);
}

static int handle_describe(struct kafka_call *call) {
        return kafka_admin_begin(call, describe);
}

const struct kafka_api kafka_transaction_admin_apis[] = {
        { .wire = { "DescribeTransactions",
                    65,
                    0,
                    0,
                    0,
                    describe_request_schema,
                    describe_response_schema },
          .handle = handle_describe,
          .is_read_only = true },
        { .wire = { "ListTransactions", 66, 0, 2, 0, list_request_schema, list_response_schema },
          .handle = handle_list,
          .is_read_only = true },
        {},
};
