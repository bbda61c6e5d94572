/* SPDX-License-Identifier: Apache-2.0 */
/* Acquires records for a ShareFetch: opens the member's window, and fetches what is leased to it. */
#include <stdlib.h>

#include "drmqd/core/kafka/groups/share-call.h"
#include "drmqd/core/node/route.h"
#include "state/groups/leases/attempts.h"

/* A response with an error waits this long for the other partitions. Clients retry without a pause. */
#define ERROR_WAIT_USEC (100 * USEC_PER_MSEC)

static bool is_readable(const struct share_partition *p) {
        return p->shard && !p->is_held && !p->is_forgotten && p->error == KAFKA_NONE;
}

/* The Java client throws IllegalStateException for a partition's error that is not one of these. The
 * heartbeat reports the causes that are permanent, with a message. */
static enum kafka_error partition_error(enum drmq_error error) {
        const enum kafka_error e = kafka_partition_error(error);

        if (error == DRMQ_ERROR_OTHER_MODE || error == DRMQ_ERROR_INVALID_NAME ||
            error == DRMQ_ERROR_TOO_MANY)
                return KAFKA_UNKNOWN_SERVER_ERROR;
        return e == KAFKA_NONE || e == KAFKA_CORRUPT_MESSAGE ||
                               e == KAFKA_UNKNOWN_TOPIC_OR_PARTITION ||
                               e == KAFKA_NOT_LEADER_OR_FOLLOWER ||
                               e == KAFKA_TOPIC_AUTHORIZATION_FAILED || e == KAFKA_STORAGE_ERROR
                       ? e
                       : KAFKA_UNKNOWN_SERVER_ERROR;
}

static void fail_partition(struct share_partition *p, enum drmq_error error, const char *text) {
        p->error = partition_error(error);
        p->message = text;
}

/* ---- The start of a new group ---- */

static struct group *find_group(const struct share_call *q, const struct share_partition *p) {
        return groups_find(&p->shard->state->groups, p->id, q->group);
}

static uint64_t end_offset(const struct share_partition *p) {
        const struct partition *stored = state_partition(p->shard->state, p->id);

        return stored ? stored->next_offset : 0;
}

int share_find_starts(struct kafka_call *call) {
        Drmq__Proto__OffsetsRequest native = DRMQ__PROTO__OFFSETS_REQUEST__INIT;
        struct share_call *q = call->body;
        const int64_t start = group_config_number(
                broker_metadata_state(call->broker), q->group, CONFIG_SHARE_START);

        SHARE_FOREACH(q, p) {
                Drmq__Proto__OffsetQuery *query;

                if (start == GROUP_START_EARLIEST || !p->shard || p->is_forgotten ||
                    find_group(q, p))
                        continue;
                p->start = end_offset(p);
                if (start == GROUP_START_LATEST)
                        continue;
                native.query =
                        native.query ?: kafka_new(call, Drmq__Proto__OffsetQuery *, q->n_all);
                query = kafka_new(call, Drmq__Proto__OffsetQuery, 1);
                if (!native.query || !query)
                        return -ENOMEM;
                drmq__proto__offset_query__init(query);
                query->partition_id = p->id;
                query->kind = DRMQ__PROTO__OFFSET_KIND__OFFSET_TIMESTAMP;
                query->time_ms = MAX(shard_now_ms(p->shard) - start, INT64_C(0));
                native.query[native.n_query++] = query;
                p->search_row = native.n_query;
        }
        if (native.n_query > 0)
                q->searched = kafka_ask(call,
                                        &(struct kafka_ask){
                                                .type = FRAME_OFFSETS,
                                                .message = &native,
                                        });
        return 0;
}

void share_take_start(const struct share_call *q, struct share_partition *p) {
        const Drmq__Proto__OffsetsResponse *native;
        const Drmq__Proto__OffsetAnswer *a;

        if (p->search_row == 0)
                return;
        native = q->searched->message;
        a = native ? native->answer[p->search_row - 1] : NULL;
        if (!a)
                fail_partition(p, q->searched->error, q->searched->error_text);
        else if (a->error)
                fail_partition(p, a->error->code, a->error->text);
        else if (a->timestamp_ms >= 0)
                p->start = a->offset;
}

/* ---- Windows ---- */

static uint64_t backlog(const struct share_call *q, const struct share_partition *p) {
        struct group *g = find_group(q, p);
        const struct member *m = g ? group_find_member(g, q->conn->session.member) : NULL;
        uint64_t n = 0;

        if (!g) {
                const struct partition *stored = state_partition(p->shard->state, p->id);

                return stored ? stored->next_offset - MIN(stored->next_offset,
                                                          MAX(p->start, stored->first_offset))
                              : 0;
        }
        if (!group_is_paused(g))
                n = end_offset(p) - g->next_offset + g->n_waiting[WAITING_READY] + group_n_due(g);
        for (const struct map_node *i = m ? map_first(&m->unsent) : NULL; i; i = map_next(i)) {
                const struct lease *l = CONTAINER_OF(i, struct lease, in_unsent);

                n += l->last + 1 - MAX(l->first, l->next_offset);
        }
        return n;
}

static uint64_t acquirable(const struct share_call *q, uint32_t window) {
        uint64_t n = 0;

        SHARE_FOREACH(q, p) {
                n += MIN(p->backlog, (uint64_t) window);
        }
        return n;
}

/* Windows are per partition, whereas max_records is for the whole response. Each partition gets an equal
 * part for messages that are yet to arrive. Those with a larger backlog get the smallest window that
 * fills the response. */
void share_size_windows(const struct share_call *q) {
        uint32_t part, low, high = MIN((uint32_t) q->max_records, GROUP_WINDOW_MAX);
        uint32_t n = 0;

        SHARE_FOREACH(q, p) {
                n += is_readable(p);
                p->backlog = is_readable(p) ? backlog(q, p) : 0;
        }
        low = part = MIN(((uint32_t) q->max_records - 1) / MAX(n, 1u) + 1, high);
        while (low < high) {
                const uint32_t middle = low + (high - low) / 2;

                if (acquirable(q, middle) >= (uint64_t) q->max_records)
                        high = middle;
                else
                        low = middle + 1;
        }
        SHARE_FOREACH(q, p) {
                p->window = p->backlog > part ? low : part;
        }
}

static bool has_setting(const struct group *g, unsigned flag, uint32_t value, uint32_t configured) {
        return g->flags & flag ? value == configured : configured == 0;
}

/* Whether another join would change nothing. @s: see share_settings(). */
static bool has_joined(const struct kafka_call *call,
                       const struct share_partition *p,
                       struct group_settings s) {
        const struct share_call *q = call->body;
        const struct member *m = share_find_member(&q->conn->session, p->shard, p->id);
        const struct group *g = m ? m->group : NULL;

        return m && m->window == p->window && member_is_at(m, q->conn->conn) &&
               CONTAINER_OF(m->owner, struct seat, member)->lease_ms == g->settings.lease_ms &&
               (group_rules_of(g)->lease_ms > 0 || g->queue.lease_ms > 0 ||
                has_setting(g, GROUP_CONFIGURED_LEASE, g->settings.lease_ms, s.lease_ms)) &&
               (group_rules_of(g)->tries > 0 || g->queue.tries > 0 ||
                has_setting(g, GROUP_CONFIGURED_TRIES, g->settings.tries, s.tries));
}

int share_join(struct kafka_call *call, const struct shard *shard) {
        const struct share_call *q = call->body;
        const struct group_settings settings = share_settings(q->conn);
        Drmq__Proto__GroupJoinRequest native;
        const struct kafka_reply *reply;
        size_t n = 0, i = 0;

        SHARE_FOREACH(q, p) {
                p->is_joining = p->shard == shard && is_readable(p) &&
                                (q->conn->session.must_join || !has_joined(call, p, settings));
                if (p->is_joining)
                        q->ids[n++] = p->id;
        }
        if (n == 0)
                return 0;

        if (share_make_join(q->conn, &call->arena, q->ids, n, /* window= */ 1, &native) < 0)
                return -ENOMEM;
        SHARE_FOREACH(q, p) {
                if (p->is_joining) {
                        native.partition[i]->offset = p->start;
                        native.partition[i++]->window = p->window;
                }
        }
        reply = kafka_ask(call,
                          &(struct kafka_ask){
                                  .type = FRAME_GROUP_JOIN,
                                  .conn = q->conn->conn,
                                  .message = &native,
                          });
        SHARE_FOREACH(q, p) {
                if (p->is_joining)
                        p->joined = reply;
        }
        return 0;
}

void share_take_join(struct share_partition *p) {
        const Drmq__Proto__GroupJoinResponse *native = p->joined ? p->joined->message : NULL;

        if (p->joined && !native)
                fail_partition(p, p->joined->error, p->joined->error_text);
        /* The response lists the partitions that failed last. */
        for (size_t i = native ? native->n_partition : 0; i > 0 && native->partition[i - 1]->error;
             i--)
                if (native->partition[i - 1]->partition_id == p->id)
                        fail_partition(p,
                                       native->partition[i - 1]->error->code,
                                       native->partition[i - 1]->error->text);
}

/* ---- Fetch ---- */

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
                else if (!p->is_forgotten && p->error != KAFKA_UNKNOWN_SERVER_ERROR)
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
                                       .conn = q->conn->conn,
                                       .message = &native,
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

/* Returns the lease at @offset if the member still holds it from the delivery @d, or NULL. */
static struct lease *lease_of(const struct share_call *q,
                              const struct share_partition *p,
                              const Drmq__Proto__GroupDelivery *d,
                              uint64_t offset) {
        const struct member *m =
                p->shard ? share_find_member(&q->conn->session, p->shard, p->id) : NULL;
        struct lease *l = m ? group_lease(m->group, offset) : NULL;

        return l && l->member == m && l->delivery == d->delivery ? l : nullptr;
}

/* Logs that @n messages are delivered a second time. After a restart or on a new connection, a
 * member is sent its leases again, and unlike libdrmq, a Kafka client does not discard them. */
static void count_repeats(const struct share_call *q,
                          const struct share_partition *p,
                          const Drmq__Proto__GroupDelivery *d,
                          uint64_t n) {
        const struct lease *l = n > 0 ? lease_of(q, p, d, d->first_offset) : nullptr;

        if (l && l->is_inherited && shard_is_writable(p->shard) &&
            broker_metadata_state(q->conn->conn->broker)->cluster.feature_level >=
                    FEATURE_LEVEL_REPEATS)
                group_write_repeats(
                        coordinator_write(p->shard->coordinator), l->member->group->id, n);
}

/* Marks a delivery as not sent from @offset on. The next fetch takes it, or it is recalled. */
static void withhold(const struct share_call *q,
                     const struct share_partition *p,
                     const Drmq__Proto__GroupDelivery *d,
                     uint64_t offset) {
        struct lease *l = lease_of(q, p, d, offset);

        if (l) {
                const bool was_inherited = l->is_inherited;

                lease_send_again(l, offset);
                l->is_inherited = was_inherited; /* the client has not seen it */
        }
}

/* The room that is left in the response. */
struct response_room {
        uint64_t n_records;
        size_t n_bytes;
        bool is_empty; /* the first batch is sent even if it is too large */
};

/* Acquires the records of a partition's deliveries below @end, as far as there is room. */
static void acquire(const struct share_call *q,
                    struct share_partition *p,
                    Drmq__Proto__GroupDelivery **deliveries,
                    size_t n,
                    uint64_t end,
                    struct response_room *room) {
        struct share_key *key = share_session_key(&q->conn->session, &p->key);

        qsort(deliveries, n, sizeof(deliveries[0]), delivery_compare);
        for (size_t i = 0; i < n; i++) {
                const Drmq__Proto__GroupDelivery *d = deliveries[i];
                const uint64_t n_taken = MIN(
                        room->n_records, MIN(d->last_offset + 1, end) - MIN(d->first_offset, end));

                if (n_taken > 0)
                        p->acquired[p->n_acquired++] = (struct share_acquired){
                                .first = (int64_t) d->first_offset,
                                .last = (int64_t) (d->first_offset + n_taken - 1),
                                .delivery = (int16_t) MIN(d->delivery, (uint32_t) INT16_MAX),
                        };
                count_repeats(q, p, d, n_taken);
                if (d->first_offset + n_taken <= d->last_offset)
                        withhold(q, p, d, d->first_offset + n_taken);
                room->n_records -= n_taken;
                if (key)
                        key->n_unacked =
                                (uint32_t) MIN(key->n_unacked + n_taken, (uint64_t) UINT32_MAX);
        }
}

/* The native response repeats a batch for each lease in it. Kafka needs it once, and in order. Returns
 * the offset of the first batch for which there is no room. */
static uint64_t select_batches(struct share_partition *p,
                               struct slice *batches,
                               size_t n,
                               struct response_room room) {
        p->records.slices = batches;
        qsort(batches, n, sizeof(batches[0]), batch_compare);
        for (size_t i = 0; i < n; i++) {
                if (p->records.n > 0 && batch_compare(batches + p->records.n - 1, batches + i) == 0)
                        continue;
                if (batches[i].size > room.n_bytes && !(room.is_empty && i == 0))
                        return be64_load(batches[i].data);
                room.n_bytes -= MIN(room.n_bytes, batches[i].size);
                batches[p->records.n++] = batches[i];
        }
        return UINT64_MAX;
}

/* Keeps the selected batches up to the last acquired record, and takes their room. */
static void keep_batches(struct share_partition *p, struct response_room *room) {
        size_t n = 0;

        for (;
             n < p->records.n && p->n_acquired > 0 &&
             be64_load(p->records.slices[n].data) <= (uint64_t) p->acquired[p->n_acquired - 1].last;
             n++) {
                room->n_bytes -= MIN(room->n_bytes, p->records.slices[n].size);
                room->is_empty = false;
        }
        p->records.n = n;
}

/* The next fetch joins again if the member or its group is gone. */
static enum kafka_error fetch_error(enum drmq_error error) {
        return error == DRMQ_ERROR_UNKNOWN_MEMBER || error == DRMQ_ERROR_UNKNOWN_GROUP
                       ? KAFKA_NONE
                       : partition_error(error);
}

int share_on_fetched(struct kafka_call *call) {
        const struct share_call *q = call->body;
        const Drmq__Proto__GroupFetchResponse *native = q->fetched->message;
        const struct fetch_slice *rows = q->fetched->table;
        struct response_room room = { (uint64_t) q->max_records,
                                      (size_t) MAX(q->max_bytes, 0),
                                      .is_empty = true };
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
                acquire(q,
                        p,
                        native->delivery + first_d,
                        d - first_d,
                        p->is_held ? 0 : select_batches(p, batches, b - first_b, room),
                        &room);
                keep_batches(p, &room);
        }
        return 0;
}
