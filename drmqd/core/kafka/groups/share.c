/* SPDX-License-Identifier: Apache-2.0 */
/* ShareFetch and ShareAcknowledge. A call updates the session, commits the acknowledgements, and then
 * fetches. See share-session.h. */
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/share-call.h"
#include "drmqd/core/kafka/groups/share-drain.h"
#include "drmqd/core/node/route.h"

#define KEY_SHARE_FETCH 78
#define EPOCH_OPEN 0
#define EPOCH_CLOSE (-1)
/* Clients do not repeat an acknowledgement, so it waits this long for an election or a split. */
#define SETTLE_USEC (5 * USEC_PER_SEC)
#define SETTLE_AGAIN_USEC (20 * USEC_PER_MSEC)
/* A client acknowledges its records before it fetches more. One that fetches for this long has discarded them. */
#define STRANDED_USEC (5 * USEC_PER_SEC)

KAFKA_SCHEMA(share_ack, KAFKA_FIELD(first), KAFKA_FIELD(last), KAFKA_ARRAY(types))
KAFKA_SCHEMA_OF(wanted_partition,
                share_partition,
                KAFKA_FIELD(key.index),
                KAFKA_STRUCTS(acks, share_ack))
KAFKA_SCHEMA_OF(wanted_topic,
                share_topic,
                KAFKA_FIELD(id),
                KAFKA_STRUCTS(partitions, wanted_partition))
KAFKA_SCHEMA_OF(forgotten_topic, share_topic, KAFKA_FIELD(id), KAFKA_ARRAY(indexes))
KAFKA_SCHEMA_OF(fetch_request,
                share_call,
                KAFKA_FIELD(group),
                KAFKA_FIELD(member_id),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(wait_ms),
                KAFKA_FIXED(KAFKA_INT32, 1), /* min bytes */
                KAFKA_FIELD(max_bytes),
                KAFKA_FIELD(max_records),
                KAFKA_FIXED(KAFKA_INT32, 0), /* batch size */
                KAFKA_FIXED(KAFKA_INT8,
                            0,
                            .since = 2), /* acquire mode: max_records is always strict */
                KAFKA_FIELD(is_renewal, .since = 2),
                KAFKA_STRUCTS(topics, wanted_topic),
                KAFKA_STRUCTS(forgotten, forgotten_topic))
KAFKA_SCHEMA_OF(acknowledge_request,
                share_call,
                KAFKA_FIELD(group),
                KAFKA_FIELD(member_id),
                KAFKA_FIELD(epoch),
                KAFKA_FIELD(is_renewal, .since = 2),
                KAFKA_STRUCTS(topics, wanted_topic))

struct share_response {
        enum kafka_error error;
        const char *message;
        int32_t lease_ms;
        struct share_topic *topics;
        size_t n_topics;
};

/* The current leader and its epoch are left unknown, so the client asks for metadata. */
KAFKA_SCHEMA_OF(no_leader, share_key, KAFKA_FIXED(KAFKA_INT32, -1), KAFKA_FIXED(KAFKA_INT32, -1))
KAFKA_SCHEMA(share_acquired, KAFKA_FIELD(first), KAFKA_FIELD(last), KAFKA_FIELD(delivery))
KAFKA_SCHEMA_OF(fetched_partition,
                share_partition,
                KAFKA_FIELD(key.index),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_FIELD(ack_error),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* its message */
                KAFKA_STRUCT(key, no_leader),
                KAFKA_FIELD(records),
                KAFKA_STRUCTS(acquired, share_acquired))
KAFKA_SCHEMA_OF(fetched_topic,
                share_topic,
                KAFKA_FIELD(id),
                KAFKA_STRUCTS(partitions, fetched_partition))
KAFKA_SCHEMA_OF(fetch_response,
                share_response,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_FIELD(lease_ms),
                KAFKA_STRUCTS(topics, fetched_topic),
                KAFKA_FIXED(KAFKA_INT8, 0, .is_array = true)) /* the leaders' addresses */

KAFKA_SCHEMA_OF(settled_partition,
                share_partition,
                KAFKA_FIELD(key.index),
                KAFKA_FIELD(ack_error),
                KAFKA_FIXED(KAFKA_STRING, 0, .is_nullable = true), /* its message */
                KAFKA_STRUCT(key, no_leader))
KAFKA_SCHEMA_OF(settled_topic,
                share_topic,
                KAFKA_FIELD(id),
                KAFKA_STRUCTS(partitions, settled_partition))
KAFKA_SCHEMA_OF(acknowledge_response,
                share_response,
                KAFKA_THROTTLE(),
                KAFKA_FIELD(error),
                KAFKA_FIELD(message, .is_nullable = true),
                KAFKA_FIELD(lease_ms, .since = 2),
                KAFKA_STRUCTS(topics, settled_topic),
                KAFKA_FIXED(KAFKA_INT8, 0, .is_array = true)) /* the leaders' addresses */

static int fail(struct kafka_call *call, enum kafka_error error, const char *message) {
        return kafka_respond(call, &(struct share_response){ .error = error, .message = message });
}

static bool is_fetching(const struct kafka_call *call) {
        const struct share_call *q = call->body;

        return q->max_records > 0 && q->epoch != EPOCH_CLOSE && !q->is_renewal;
}

/* Every step does this again, because another connection can end the session. The call then stops fetching. */
static bool find_session(struct kafka_call *call) {
        struct share_call *q = call->body;

        q->conn = share_session_find(call, q->group, q->member_id);
        if (!q->conn) {
                q->max_records = 0;
                q->fetched = NULL;
        }
        return q->conn;
}

static bool is_stranded(const struct share_conn *c, const struct share_key *key) {
        const struct shard *replica;

        return key && share_key_holding(c, key, &replica) == HOLDS_STRANDED;
}

/* Finds the shard of each partition. Every step does this again, because replicas come and go. */
static void route(struct kafka_call *call) {
        const struct share_call *q = call->body;

        SHARE_FOREACH(q, p) {
                const struct topic *t = kafka_find_topic(call, /* name= */ NULL, &p->key.topic);

                p->shard = p->replica = NULL;
                p->is_held = false;
                if (kafka_topic_denial(call, /* name= */ NULL, &p->key.topic)) {
                        p->error = KAFKA_TOPIC_AUTHORIZATION_FAILED;
                        continue;
                }
                p->id = p->id ?: kafka_partition_id(t, p->key.index);
                if (broker_route(call->broker, p->id, &p->replica) == DRMQ_ERROR_NONE &&
                    shard_is_writable(p->replica)) {
                        p->shard = p->replica;
                        p->is_held = is_fetching(call) &&
                                     (share_drain_pauses(call->broker, p->shard) ||
                                      is_stranded(q->conn,
                                                  share_session_key(&q->conn->session, &p->key)));
                        continue;
                }
                p->error = t && p->id ? KAFKA_NOT_LEADER_OR_FOLLOWER
                                      : kafka_not_found(t, &p->key.topic);
        }
}

/* I4 of share-session.h. Any such error makes the client ask for the leaders of all partitions. */
static void hide_new_leaders(const struct kafka_call *call) {
        const struct share_call *q = call->body;
        struct share_session *s = &q->conn->session;
        const usec_t now = io_now(call->broker->io);
        const bool gives_up = is_fetching(call) && s->stranded_usec != 0 &&
                              now >= s->stranded_usec + STRANDED_USEC;
        bool has_stranded = false;

        for (size_t i = 0; i < s->n_keys; i++)
                if (is_stranded(q->conn, s->keys + i)) {
                        has_stranded = !gives_up;
                        if (gives_up)
                                s->keys[i].n_unacked = 0;
                }
        if (!has_stranded) {
                s->stranded_usec = 0;
                return;
        }
        if (is_fetching(call) && s->stranded_usec == 0)
                s->stranded_usec = now;
        SHARE_FOREACH(q, p) {
                if (p->error == KAFKA_NOT_LEADER_OR_FOLLOWER) {
                        p->error = KAFKA_NONE;
                        p->message = NULL;
                }
        }
}

static int respond(struct kafka_call *call) {
        struct share_call *q = call->body;
        struct share_response response = { .topics =
                                                   kafka_new(call, struct share_topic, q->n_all) };
        struct share_topic *t = NULL;
        size_t n = 0;

        (void) find_session(call);
        route(call);
        if (!response.topics || (q->fetched && share_on_fetched(call) < 0) ||
            (is_fetching(call) && share_close_window_soon(q->conn) < 0))
                return -ENOMEM;
        if (q->conn)
                hide_new_leaders(call);

        SHARE_FOREACH(q, p) {
                const struct group *g =
                        p->replica ? groups_find(&p->replica->state->groups, p->id, q->group)
                                   : NULL;

                if (g)
                        response.lease_ms =
                                MIN(response.lease_ms ?: INT32_MAX, (int32_t) g->settings.lease_ms);
                if (p->n_acquired > 0)
                        p->error = KAFKA_NONE;
                else if (!p->is_named &&
                         (p->error == KAFKA_NONE || p->is_forgotten || !is_fetching(call)))
                        continue;
                if (!t || memcmp(&t->id, &p->key.topic, sizeof(t->id)) != 0) {
                        t = response.topics + response.n_topics++;
                        *t = (struct share_topic){ .id = p->key.topic, .partitions = q->all + n };
                }
                q->all[n++] = *p;
                t->n_partitions++;
        }
        response.lease_ms = response.lease_ms ?: (int32_t) GROUP_LEASE_MS_DEFAULT;
        return kafka_respond(call, &response);
}

/* Ends the acknowledgements that cannot be sent. Only a session that has acquired records has any to forward. */
static void fail_unroutable(const struct share_call *q) {
        SHARE_FOREACH(q, p) {
                if (p->is_unsettled && !p->shard &&
                    (p->error != KAFKA_NOT_LEADER_OR_FOLLOWER || p->key.n_unacked == 0)) {
                        p->is_unsettled = false;
                        p->ack_error = p->error;
                }
        }
}

/* Also forgets the records whose leases have ended. */
static void count_acks(const struct kafka_call *call, const struct share_partition *p) {
        const struct share_call *q = call->body;
        struct share_key *key = share_session_key(&q->conn->session, &p->key);
        const struct shard *replica;

        if (!key)
                return;
        key->n_unacked -= (uint32_t) MIN((uint64_t) key->n_unacked, share_acks_count(call, p));
        if (share_key_holding(q->conn, key, &replica) == HOLDS_NOTHING)
                key->n_unacked = 0;
}

static int on_committed(struct kafka_call *call);

static int settle_again(struct kafka_call *call) {
        int r = 0;

        (void) find_session(call);
        route(call);
        fail_unroutable(call->body);
        for (size_t i = 1; r >= 0 && i < call->broker->n_shards; i++)
                r = share_acks_settle(call, call->broker->shards[i]);
        return r < 0 ? r : kafka_then(call, on_committed, USEC_INFINITY);
}

static int on_committed(struct kafka_call *call) {
        const struct share_call *q = call->body;
        bool is_unsettled = false;

        SHARE_FOREACH(q, p) {
                share_acks_on_settled(p);
                is_unsettled |= p->is_unsettled;
        }
        if (is_unsettled && io_now(call->broker->io) < q->settle_usec &&
            call->broker->stage == BROKER_SERVING && kafka_charge_as_poll(call))
                return kafka_sleep(call, settle_again, SETTLE_AGAIN_USEC);

        (void) find_session(call);
        SHARE_FOREACH(q, p) {
                if (p->is_unsettled)
                        p->ack_error = KAFKA_NOT_LEADER_OR_FOLLOWER;
                if (q->conn)
                        count_acks(call, p);
                share_take_join(p);
        }
        if (!is_fetching(call))
                return respond(call);

        route(call);
        if (share_fetch(call) < 0)
                return -ENOMEM;
        if (q->fetched)
                return kafka_then(call, respond, USEC_INFINITY);
        return kafka_sleep(call,
                           respond,
                           MIN(usec_sub(q->deadline_usec, io_now(call->broker->io)),
                               call->broker->poll_usec_max));
}

/* Leaves the groups of the forgotten partitions, which releases their messages without using a try. */
static void leave(struct kafka_call *call, const struct shard *shard) {
        Drmq__Proto__GroupLeaveRequest native = DRMQ__PROTO__GROUP_LEAVE_REQUEST__INIT;
        const struct share_call *q = call->body;

        native.group = q->conn->session.group;
        native.member = q->conn->session.member;
        native.partition_id = q->ids;
        SHARE_FOREACH(q, p) {
                struct member *m = p->shard == shard && p->is_forgotten
                                           ? share_find_member(&q->conn->session, shard, p->id)
                                           : NULL;

                /* When a leader returns, librdkafka first forgets the partitions that the node had lost, and
                 * then adds them again. A leave would count inherited leases as delivered. */
                if (!m || (q->epoch > EPOCH_OPEN && !m->owner))
                        continue;
                coordinator_recall(shard->coordinator, m, /* is_all= */ false);
                q->ids[native.n_partition_id++] = p->id;
        }
        if (native.n_partition_id > 0)
                (void) kafka_ask(call,
                                 &(struct kafka_ask){
                                         .type = FRAME_GROUP_LEAVE,
                                         .conn = q->conn->conn,
                                         .message = &native,
                                 });
}

/* The requests for one shard share a log entry. */
static int commit(struct kafka_call *call) {
        const struct share_call *q = call->body;
        const struct broker *b = call->broker;
        int r = 0;

        if (!find_session(call))
                return fail(call, KAFKA_SHARE_SESSION_NOT_FOUND, /* message= */ NULL);
        route(call);
        SHARE_FOREACH(q, p) {
                p->is_unsettled = p->n_acks > 0;
                share_take_start(q, p);
        }
        fail_unroutable(q);
        if (is_fetching(call))
                share_size_windows(q);
        for (size_t i = 1; r >= 0 && i < b->n_shards; i++) {
                r = share_acks_settle(call, b->shards[i]);
                leave(call, b->shards[i]);
                if (r >= 0 && is_fetching(call))
                        r = share_join(call, b->shards[i]);
        }
        if (is_fetching(call)) {
                io_timer_cancel(b->io, &q->conn->session.close_timer);
                q->conn->session.must_join = false;
        }
        if (q->epoch == EPOCH_CLOSE)
                share_session_close(q->conn);
        return r < 0 ? r : kafka_then(call, on_committed, USEC_INFINITY);
}

static int partition_compare(const void *a, const void *b) {
        return share_key_compare(&((const struct share_partition *) a)->key,
                                 &((const struct share_partition *) b)->key);
}

/* Merges the entries for the same partition. librdkafka can name one twice, to add and to acknowledge. */
static void merge_partitions(struct share_call *q) {
        size_t n = 0;

        qsort(q->all, q->n_all, sizeof(q->all[0]), partition_compare);
        SHARE_FOREACH(q, p) {
                struct share_partition *kept;

                if (n == 0 || partition_compare(q->all + n - 1, p) != 0) {
                        q->all[n++] = *p;
                        continue;
                }
                kept = q->all + n - 1;
                kept->key.n_unacked += p->key.n_unacked;
                kept->is_named |= p->is_named;
                kept->is_forgotten |= p->is_forgotten;
                if (p->n_acks > 0 && (kept->n_acks > 0 || kept->ack_error != KAFKA_NONE)) {
                        kept->ack_error = KAFKA_INVALID_REQUEST;
                        kept->n_acks = 0;
                } else if (p->n_acks > 0) {
                        kept->acks = p->acks;
                        kept->n_acks = p->n_acks;
                }
        }
        q->n_all = n;
}

/* Lists the partitions of the request and of the session. Returns 0, -ENOMEM or -E2BIG. */
static int gather_partitions(struct kafka_call *call) {
        struct share_call *q = call->body;
        const struct share_session *s = &q->conn->session;
        size_t n = s->n_keys;

        for (size_t i = 0; i < q->n_topics; i++)
                n += q->topics[i].n_partitions;
        for (size_t i = 0; i < q->n_forgotten; i++)
                n += q->forgotten[i].n_indexes;
        if (n > (size_t) 3 * SHARE_PARTITIONS_MAX)
                return -E2BIG;
        q->all = kafka_new(call, struct share_partition, n);
        q->ids = kafka_new(call, uint64_t, n);
        if (!q->all || !q->ids)
                return -ENOMEM;

        for (size_t i = 0; i < s->n_keys; i++)
                q->all[q->n_all++].key = s->keys[i];
        for (const struct share_topic *t = q->topics; t < q->topics + q->n_topics; t++)
                for (size_t i = 0; i < t->n_partitions; i++) {
                        t->partitions[i].key.topic = t->id;
                        t->partitions[i].is_named = true;
                        q->all[q->n_all++] = t->partitions[i];
                }
        for (size_t k = 0; k < q->n_forgotten; k++)
                for (size_t i = 0; i < q->forgotten[k].n_indexes; i++)
                        q->all[q->n_all++] = (struct share_partition){
                                .key = { .topic = q->forgotten[k].id,
                                         .index = q->forgotten[k].indexes[i] },
                                .is_forgotten = true,
                        };
        merge_partitions(q);
        SHARE_FOREACH(q, p) {
                p->is_forgotten |=
                        q->epoch == EPOCH_CLOSE || (q->epoch == EPOCH_OPEN && !p->is_named);
                if (q->epoch == EPOCH_OPEN)
                        p->key.n_unacked = 0; /* the client has discarded them */
        }
        return 0;
}

/* Stores the partitions that stay in the session. Returns false at a limit. */
static bool keep_partitions(const struct share_call *q) {
        struct share_session *s = &q->conn->session;
        struct share_key *keys = new (struct share_key, q->n_all + 1);
        size_t n = 0;

        if (!keys)
                return false;
        SHARE_FOREACH(q, p) {
                if (!p->is_forgotten)
                        keys[n++] = p->key;
        }
        mem_free(s->keys);
        s->keys = keys;
        s->n_keys = n;
        return n <= SHARE_PARTITIONS_MAX &&
               share_recharge(q->conn, &q->conn->session_bytes, n * sizeof(*keys));
}

static int update_session(struct kafka_call *call) {
        struct share_call *q = call->body;
        const bool is_new = !q->conn->session.group;
        int r = 0;

        if (q->epoch == EPOCH_OPEN)
                r = share_session_open(q->conn, q->group, q->member_id, call->header.client_id);
        if (r == -EACCES)
                return fail(call,
                            KAFKA_SHARE_SESSION_NOT_FOUND,
                            "Another user has a session with this member id");
        if (r >= 0)
                r = gather_partitions(call);
        if (r < 0)
                return r;
        if (!keep_partitions(q)) {
                if (!is_new) {
                        conn_close(q->conn->conn, CONN_END_MEMORY); /* releases its messages */
                        conn_touch(q->conn->conn);
                        return -ENOBUFS;
                }
                share_session_close(q->conn);
                return fail(
                        call,
                        KAFKA_SHARE_SESSION_LIMIT_REACHED,
                        "The session has too many partitions, or limits.poll_bytes is exhausted");
        }
        q->conn->session.epoch = q->epoch == INT32_MAX ? 1 : q->epoch + 1;
        if (is_fetching(call)) {
                route(call);
                if (share_find_starts(call) < 0)
                        return -ENOMEM;
        }
        return q->searched ? kafka_then(call, commit, USEC_INFINITY) : commit(call);
}

/* A connection has one session. The member of an earlier one leaves. */
static int end_other_session(struct kafka_call *call) {
        struct share_call *q = call->body;
        const struct share_session *s = &q->conn->session;

        q->all = kafka_new(call, struct share_partition, s->n_keys);
        q->ids = kafka_new(call, uint64_t, s->n_keys);
        if (!q->all || !q->ids)
                return -ENOMEM;
        for (; q->n_all < s->n_keys; q->n_all++)
                q->all[q->n_all] =
                        (struct share_partition){ .key = s->keys[q->n_all], .is_forgotten = true };
        route(call);
        for (size_t i = 1; i < call->broker->n_shards; i++)
                leave(call, call->broker->shards[i]);
        q->n_all = 0;
        share_session_close(q->conn);
        return 0;
}

/* A member that opens its session again keeps its leases, as in Kafka. Releasing them would use no try,
 * so a client that fails in a loop would get the same messages without limit. */
static int open_session(struct kafka_call *call) {
        struct share_call *q = call->body;

        q->conn = share_conn_get(call);
        if (!q->conn || (share_session_find(call, q->group, q->member_id) != q->conn &&
                         end_other_session(call) < 0))
                return -ENOMEM;
        /* This node may not have heard yet of the topics that the client was assigned. */
        (void) kafka_refresh(call);
        return kafka_then(call, update_session, KAFKA_REFRESH_USEC);
}

static bool has_acks(const struct share_call *q) {
        for (size_t i = 0; i < q->n_topics; i++)
                for (size_t k = 0; k < q->topics[i].n_partitions; k++)
                        if (q->topics[i].partitions[k].n_acks > 0)
                                return true;
        return false;
}

static int handle_share(struct kafka_call *call) {
        struct share_call *q = call->body;

        q->deadline_usec = io_now(call->broker->io) + (usec_t) MAX(q->wait_ms, 0) * USEC_PER_MSEC;
        q->settle_usec = io_now(call->broker->io) + SETTLE_USEC;

        if (!group_name_is_valid(q->group))
                return fail(call, KAFKA_INVALID_GROUP_ID, SHARE_GROUP_NAME_ERROR);
        if (kafka_group_denial(call, q->group))
                return fail(call, KAFKA_GROUP_AUTHORIZATION_FAILED, /* message= */ NULL);
        if (!q->member_id[0])
                return fail(call, KAFKA_INVALID_REQUEST, "The member id is empty");
        if (q->epoch == EPOCH_OPEN && call->header.key == KEY_SHARE_FETCH)
                return has_acks(q) ? fail(call,
                                          KAFKA_INVALID_REQUEST,
                                          "A new session has nothing to acknowledge")
                                   : open_session(call);
        if (q->epoch != EPOCH_OPEN && !find_session(call))
                return fail(call, KAFKA_SHARE_SESSION_NOT_FOUND, /* message= */ NULL);
        if (q->epoch == EPOCH_OPEN ||
            (q->epoch != EPOCH_CLOSE && q->epoch != q->conn->session.epoch))
                return fail(call, KAFKA_INVALID_SHARE_SESSION_EPOCH, /* message= */ NULL);
        return update_session(call);
}

const struct kafka_api kafka_share_apis[] = {
        { .wire = { "ShareFetch",
                    KEY_SHARE_FETCH,
                    1,
                    2,
                    0,
                    fetch_request_schema,
                    fetch_response_schema },
          .handle = handle_share },
        { .wire = { "ShareAcknowledge",
                    79,
                    1,
                    2,
                    0,
                    acknowledge_request_schema,
                    acknowledge_response_schema },
          .handle = handle_share },
        {},
};
