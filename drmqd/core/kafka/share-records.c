/* SPDX-License-Identifier: Apache-2.0 */
/* Acquires records for a ShareFetch: opens the member's window, and fetches what is leased to it. */
#include <stdlib.h>

#include "drmqd/core/kafka/share-call.h"
#include "drmqd/core/node/route.h"

/* A response with an error waits this long for the other partitions. Clients retry without a pause. */
#define ERROR_WAIT_USEC (100 * USEC_PER_MSEC)

static bool is_readable(const struct share_partition *p) {
        return p->shard && !p->is_forgotten && p->error == KAFKA_NONE;
}

/* Windows are per partition, whereas max_records is for the whole response. */
static uint32_t window_size(const struct share_call *q) {
        size_t n = 0;

        SHARE_FOREACH(q, p) {
                n += is_readable(p);
        }
        return (uint32_t) MIN(((size_t) q->max_records - 1) / MAX(n, (size_t) 1) + 1,
                              (size_t) GROUP_WINDOW_MAX);
}

int share_join(struct kafka_call *call, const struct shard *shard) {
        const struct share_call *q = call->body;
        const struct share_session *s = &q->conn->session;
        const uint32_t window = window_size(q);
        Drmq__Proto__GroupJoinRequest native;
        const struct kafka_reply *reply;
        size_t n = 0, i = 0;

        SHARE_FOREACH(q, p) {
                const struct member *m;

                if (p->shard != shard || !is_readable(p))
                        continue;
                m = share_find_member(s, shard, p->id);
                if (s->must_join || !m || m->window != window || !member_is_at(m, call->conn))
                        q->ids[n++] = p->id;
        }
        if (n == 0)
                return 0;

        if (share_make_join(s, &call->arena, q->ids, n, window, &native) < 0)
                return -ENOMEM;
        reply = kafka_ask(call,
                          &(struct kafka_ask){
                                  .type = FRAME_GROUP_JOIN,
                                  .message = &native,
                                  .response = &drmq__proto__group_join_response__descriptor,
                          });
        SHARE_FOREACH(q, p) {
                if (i < n && p->id == q->ids[i]) {
                        p->joined = reply;
                        i++;
                }
        }
        return 0;
}

static void fail_join(struct share_partition *p, enum drmq_error error, const char *text) {
        p->error = error == DRMQ_ERROR_OTHER_MODE     ? KAFKA_INCONSISTENT_GROUP_PROTOCOL
                   : error == DRMQ_ERROR_INVALID_NAME ? KAFKA_INVALID_GROUP_ID
                   : error == DRMQ_ERROR_TOO_MANY     ? KAFKA_GROUP_MAX_SIZE_REACHED
                                                      : kafka_partition_error(error);
        p->message = text;
}

void share_take_join(struct share_partition *p) {
        const Drmq__Proto__GroupJoinResponse *native = p->joined ? p->joined->message : NULL;

        if (p->joined && !native)
                fail_join(p, p->joined->error, p->joined->error_text);
        /* The response lists the partitions that failed last. */
        for (size_t i = native ? native->n_partition : 0; i > 0 && native->partition[i - 1]->error;
             i--)
                if (native->partition[i - 1]->partition_id == p->id)
                        fail_join(p,
                                  native->partition[i - 1]->error->code,
                                  native->partition[i - 1]->error->text);
}

/* The partitions take turns at being first, so that the limits of a response starve none. */
static struct share_partition *partition_in_turn(const struct share_call *q, size_t i) {
        return q->all + (i + (size_t) q->epoch) % q->n_all;
}

int share_fetch(struct kafka_call *call) {
        Drmq__Proto__GroupFetchRequest native = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        struct share_call *q = call->body;
        struct group_want *wants = kafka_new(call, struct group_want, q->n_all);
        const usec_t now = io_now(call->broker->io);
        size_t n = 0;

        if (!wants)
                return -ENOMEM;
        for (size_t i = 0; i < q->n_all; i++) {
                struct share_partition *p = partition_in_turn(q, i);
                const struct member *m =
                        is_readable(p) ? share_find_member(&q->conn->session, p->shard, p->id)
                                       : NULL;

                p->is_fetched = m;
                if (m)
                        wants[n++] = (struct group_want){
                                .partition_id = le64_of(p->id),
                                .group_id = le64_of(m->group->id),
                        };
                else if (!p->is_forgotten)
                        q->deadline_usec = MIN(q->deadline_usec, now + ERROR_WAIT_USEC);
        }
        if (!kafka_charge_as_poll(call))
                q->deadline_usec = now;
        if (n == 0)
                return 0;

        native.member = q->conn->session.member;
        native.max_bytes = (uint32_t) MAX(q->max_bytes, 1);
        native.wait_ms = (uint32_t) (usec_sub(q->deadline_usec, now) / USEC_PER_MSEC);
        q->fetched = kafka_ask(call,
                               &(struct kafka_ask){
                                       .type = FRAME_GROUP_FETCH,
                                       .message = &native,
                                       .response = &drmq__proto__group_fetch_response__descriptor,
                                       .table = wants,
                                       .table_bytes = n * sizeof(*wants),
                               });
        return 0;
}

static int delivery_compare(const void *a, const void *b) {
        return CMP((*(Drmq__Proto__GroupDelivery *const *) a)->first_offset,
                   (*(Drmq__Proto__GroupDelivery *const *) b)->first_offset);
}

/* A batch begins with its base offset. */
static int batch_compare(const void *a, const void *b) {
        return CMP(be64_load(((const struct slice *) a)->data),
                   be64_load(((const struct slice *) b)->data));
}

/* Marks a delivery as not sent from @offset on. The next fetch takes it, or it is recalled. */
static void withhold(const struct share_call *q,
                     const struct share_partition *p,
                     const Drmq__Proto__GroupDelivery *d,
                     uint64_t offset) {
        const struct member *m =
                p->shard ? share_find_member(&q->conn->session, p->shard, p->id) : NULL;
        struct lease *l = m ? group_lease(m->group, offset) : NULL;

        if (l && l->member == m && l->delivery == d->delivery) {
                const bool was_inherited = l->is_inherited;

                lease_send_again(l, offset);
                l->is_inherited = was_inherited; /* the client has not seen it */
        }
}

/* Acquires up to *@room records of a partition's deliveries. */
static void acquire(const struct share_call *q,
                    struct share_partition *p,
                    Drmq__Proto__GroupDelivery **deliveries,
                    size_t n,
                    uint64_t *room) {
        qsort(deliveries, n, sizeof(deliveries[0]), delivery_compare);
        for (size_t i = 0; i < n; i++) {
                const Drmq__Proto__GroupDelivery *d = deliveries[i];
                const uint64_t n_taken = MIN(*room, d->last_offset - d->first_offset + 1);

                if (n_taken > 0)
                        p->acquired[p->n_acquired++] = (struct share_acquired){
                                .first = (int64_t) d->first_offset,
                                .last = (int64_t) (d->first_offset + n_taken - 1),
                                .delivery = (int16_t) MIN(d->delivery, (uint32_t) INT16_MAX),
                        };
                if (d->first_offset + n_taken <= d->last_offset)
                        withhold(q, p, d, d->first_offset + n_taken);
                *room -= n_taken;
        }
}

/* The native response repeats a batch for each lease in it. Kafka needs it once, and in order. */
static void select_batches(struct share_partition *p, struct slice *batches, size_t n) {
        p->records.slices = batches;
        qsort(batches, n, sizeof(batches[0]), batch_compare);
        for (size_t i = 0; i < n && p->n_acquired > 0; i++)
                if (be64_load(batches[i].data) <= (uint64_t) p->acquired[p->n_acquired - 1].last &&
                    (p->records.n == 0 ||
                     batch_compare(batches + p->records.n - 1, batches + i) != 0))
                        batches[p->records.n++] = batches[i];
}

/* The next fetch joins again if the member or its group is gone. */
static enum kafka_error fetch_error(enum drmq_error error) {
        return error == DRMQ_ERROR_UNKNOWN_MEMBER || error == DRMQ_ERROR_UNKNOWN_GROUP
                       ? KAFKA_NONE
                       : kafka_partition_error(error);
}

int share_on_fetched(struct kafka_call *call) {
        const struct share_call *q = call->body;
        const Drmq__Proto__GroupFetchResponse *native = q->fetched->message;
        const struct fetch_slice *rows = q->fetched->table;
        uint64_t room = (uint64_t) q->max_records;
        size_t d = 0, b = 0, e = 0;

        /* The deliveries, the batches and the errors are each in the order of the request. */
        for (size_t i = 0; i < q->n_all; i++) {
                struct share_partition *p = partition_in_turn(q, i);
                const size_t first_d = d, first_b = b;
                struct slice *batches;

                if (p->is_fetched && !native)
                        p->error = fetch_error(q->fetched->error);
                if (!p->is_fetched || !native)
                        continue;
                while (d < native->n_delivery && native->delivery[d]->partition_id == p->id)
                        d++;
                while (b < q->fetched->n_body && le64_get(rows[b].partition_id) == p->id)
                        b++;
                for (; e < native->n_partition && native->partition[e]->partition_id == p->id; e++)
                        if (native->partition[e]->error && d == first_d)
                                p->error = fetch_error(native->partition[e]->error->code);
                if (d == first_d)
                        continue;

                p->acquired = kafka_new(call, struct share_acquired, d - first_d);
                batches = kafka_new(call, struct slice, b - first_b);
                if (!p->acquired || !batches)
                        return -ENOMEM;
                memcpy(batches, q->fetched->body + first_b, (b - first_b) * sizeof(*batches));
                acquire(q, p, native->delivery + first_d, d - first_d, &room);
                select_batches(p, batches, b - first_b);
        }
        return 0;
}
