/* SPDX-License-Identifier: Apache-2.0 */
/* Fetch. One native fetch reads the partitions that this node leads, or follows in the client's rack, and
 * the response shares its batches. A fetch session (KIP-227) is a native one (service/fetch-session.h). An unknown
 * partition or a redirection ends it, so that only full fetches have to report those. */
#include <stdlib.h>

#include "base/alloc.h"
#include "batch/prefetch.h"
#include "batch/filler.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/lookup.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/service/fetch-session.h"

/* The limit of the native fetch. */
#define PARTITIONS_MAX 65536u
/* No client gets a batch without records: kafka-python 2.0.2 fails on it, kafka-go starts the partition
 * again, and KafkaJS and librdkafka do not move past it. They pass a control batch, but kafka-go, which uses
 * up to version 10, would hand its record to the application. */
#define VERSION_MARKERS 11
#define VERSION_SESSIONS 7

/* The structs for a partition and a topic serve both the request and the response. */
struct fetch_partition {
        int32_t index;
        int64_t offset;
        int32_t max_bytes;
        enum kafka_error error;
        int64_t high_watermark;
        int64_t stable_offset;
        int64_t first_offset;
        int32_t preferred_replica;
        struct kafka_records records;
        uint64_t id;
        int64_t asked_offset; /* offset moves on if the fetch is repeated */
        uint64_t redirect;    /* the node that the client should read from instead; 0: none */
        bool is_left_out;     /* it has batches, but none of them fitted */
        bool is_follower;
};

struct fetch_topic {
        const char *name;
        struct kafka_uuid id;
        struct fetch_partition *partitions;
        size_t n_partitions;
};

KAFKA_SCHEMA_OF(wanted_partition,
                fetch_partition,
                KAFKA_FIELD(index),
                KAFKA_FIXED(KAFKA_INT32, -1, .since = 9), /* leader epoch */
                KAFKA_FIELD(offset),
                KAFKA_FIXED(KAFKA_INT32, -1, .since = 12), /* last fetched epoch */
                KAFKA_FIXED(KAFKA_INT64, -1, .since = 5),  /* a follower's first offset */
                KAFKA_FIELD(max_bytes))
KAFKA_SCHEMA_OF(wanted_topic,
                fetch_topic,
                KAFKA_FIELD(name, .before = 13),
                KAFKA_FIELD(id, .since = 13),
                KAFKA_STRUCTS(partitions, wanted_partition))

struct forgotten_topic {
        const char *name;
        struct kafka_uuid id;
        int32_t *partitions;
        size_t n_partitions;
};
KAFKA_SCHEMA(forgotten_topic,
             KAFKA_FIELD(name, .before = 13),
             KAFKA_FIELD(id, .since = 13),
             KAFKA_ARRAY(partitions))

struct fetch_request {
        int32_t wait_ms;
        int32_t min_bytes;
        int32_t max_bytes;
        int8_t isolation; /* 0: read_uncommitted */
        int32_t session_id;
        int32_t session_epoch; /* -1: no session; 0: open one; otherwise an incremental fetch */
        struct fetch_topic *topics;
        size_t n_topics;
        struct forgotten_topic *forgotten;
        size_t n_forgotten;
        const char *rack; /* NULL or empty: none */

        const struct kafka_reply *reply;
        usec_t deadline_usec;
        bool is_refreshed;
};
KAFKA_SCHEMA(fetch_request,
             KAFKA_FIXED(KAFKA_INT32, -1, .before = 15), /* replica id */
             KAFKA_FIELD(wait_ms),
             KAFKA_FIELD(min_bytes),
             KAFKA_FIELD(max_bytes),
             KAFKA_FIELD(isolation),
             KAFKA_FIELD(session_id, .since = 7),
             KAFKA_FIELD(session_epoch, .since = 7),
             KAFKA_STRUCTS(topics, wanted_topic),
             KAFKA_STRUCTS(forgotten, forgotten_topic, .since = 7),
             KAFKA_FIELD(rack, .since = 11))

KAFKA_SCHEMA(fetch_partition,
             KAFKA_FIELD(index),
             KAFKA_FIELD(error),
             KAFKA_FIELD(high_watermark),
             KAFKA_FIELD(stable_offset),
             KAFKA_FIELD(first_offset, .since = 5),
             KAFKA_FIXED(KAFKA_INT64,
                         0,
                         .is_array = true), /* aborted transactions: already left out */
             KAFKA_FIELD(preferred_replica, .since = 11),
             KAFKA_FIELD(records))
KAFKA_SCHEMA(fetch_topic,
             KAFKA_FIELD(name, .before = 13),
             KAFKA_FIELD(id, .since = 13),
             KAFKA_STRUCTS(partitions, fetch_partition))

struct fetch_response {
        enum kafka_error error;
        int32_t session_id;
        struct fetch_topic *topics;
        size_t n_topics;
};
KAFKA_SCHEMA(fetch_response,
             KAFKA_THROTTLE(),
             KAFKA_FIELD(error, .since = 7),
             KAFKA_FIELD(session_id, .since = 7),
             KAFKA_STRUCTS(topics, fetch_topic))

#define FOREACH_PARTITION(q, p)                                                                    \
        for (struct fetch_topic *_t = (q)->topics; _t < (q)->topics + (q)->n_topics; _t++)         \
                for (struct fetch_partition * (p) = _t->partitions;                                \
                     (p) < _t->partitions + _t->n_partitions;                                      \
                     (p)++)

/* Walks the native response, whose partitions and batches are in the order of the request. */
struct cursor {
        const struct kafka_reply *reply;
        size_t partition;
        size_t batch;
        struct slice *selected; /* room for the rest of the batches */
        struct buf *fillers;
        size_t n_fillers;
        int64_t n_bytes;
        bool must_read_on;
};

static void cursor_done(struct cursor *c) {
        buf_unref(c->fillers);
        mem_free(c->selected);
}

/* The leader epoch for a gap after which nothing is readable yet, and whose own epoch was deleted with
 * its messages. No later batch may have a lower one, so it is -1 before an open transaction. */
static int32_t last_epoch(const struct kafka_call *call,
                          const struct fetch_partition *p,
                          const struct batch_view *gap) {
        uint64_t first, next;
        struct shard *s;

        partition_bounds(call->broker, p->id, &first, &next);
        if ((uint64_t) batch_next_offset(gap) < next ||
            broker_route(call->broker, p->id, &s) != DRMQ_ERROR_NONE)
                return -1;
        return (int32_t) (s->state->term & INT32_MAX);
}

/* Whether the fetch should continue after @gap instead of reporting it. */
static bool should_read_on(const struct kafka_call *call,
                           const struct fetch_partition *p,
                           const struct batch_view *gap) {
        const struct fetch_request *q = call->body;
        uint64_t first, next;

        partition_bounds(call->broker, p->id, &first, &next);
        if (q->isolation != 0)
                next = broker_stable_offset(call->broker, p->id);
        if (p->records.n > 0 || (uint64_t) batch_next_offset(gap) >= next)
                return false;
        /* librdkafka orders positions by leader epoch first, and stops committing if that goes back. */
        if (call->header.version >= VERSION_MARKERS)
                return gap->leader_epoch == 0;
        /* A session would forget the offset that the client asked for, which a later filler needs. */
        return call->header.version < VERSION_SESSIONS || q->session_epoch < 0;
}

/* Takes the client past @gap, the last of the batches that were left out. Return: 0; -ENOMEM. */
static int pass_gap(const struct kafka_call *call,
                    struct cursor *c,
                    struct fetch_partition *p,
                    const struct batch_view *gap) {
        const Drmq__Proto__FetchResponse *native = c->reply->message;
        const int16_t version = call->header.version;
        uint8_t *data;

        if (version < VERSION_MARKERS && p->records.n > 0)
                return 0;
        if (should_read_on(call, p, gap)) {
                p->offset = batch_next_offset(gap);
                c->must_read_on = true;
                return 0;
        }

        if (!c->fillers)
                c->fillers = buf_new(native->n_partition * FILLER_RECORD_BYTES);
        if (!c->fillers)
                return -ENOMEM;
        data = c->fillers->data + c->n_fillers++ * FILLER_RECORD_BYTES;
        if (version >= VERSION_MARKERS)
                filler_make_marker(data, batch_last_offset(gap));
        else
                filler_make_skipped(data, p->asked_offset, batch_last_offset(gap));
        ((struct batch_header *) data)->leader_epoch =
                be32_of((uint32_t) (gap->leader_epoch ?: last_epoch(call, p, gap)));
        ((struct slice *) p->records.slices)[p->records.n++] =
                (struct slice){ .buf = c->fillers, .data = data, .size = FILLER_RECORD_BYTES };
        return 0;
}

/* Selects the batches of @p that fit the limits, of which only the response's first may exceed them.
 * Deleted, expired and hidden batches are left out, and so are markers that the client might not skip. */
static int
select_batches(const struct kafka_call *call, struct cursor *c, struct fetch_partition *p) {
        const struct clock *clock = &call->broker->clock;
        const int64_t now_ms = clock_is_sure(clock) ? clock_now_ms(clock) : 0;
        const struct fetch_slice *rows = c->reply->table;
        const struct fetch_request *q = call->body;
        struct slice *slices = c->selected + c->batch;
        struct batch_view v, gap = {};
        int64_t n_bytes = 0;
        int32_t epoch = 0;
        bool is_full = false;

        p->records.slices = slices;
        for (; c->batch < c->reply->n_body && le64_get(rows[c->batch].partition_id) == p->id;
             c->batch++) {
                const int64_t expires_ms = (int64_t) le64_get(rows[c->batch].expires_at_ms);
                const struct slice *batch = c->reply->body + c->batch;
                const int64_t size = (int64_t) batch->size;
                struct slice *last = p->records.n > 0 ? slices + p->records.n - 1 : NULL;

                batch_prefetch(
                        c->reply->body[MIN(c->batch + BATCH_PREFETCH_AHEAD, c->reply->n_body - 1)]
                                .data);
                if (is_full || batch_view_init(batch->data, batch->size, &v) < 0)
                        continue;
                epoch = v.leader_epoch = MAX(epoch, v.leader_epoch);
                if (v.n_records == 0 || (expires_ms > 0 && expires_ms <= now_ms) ||
                    (batch_is_control(&v) && call->header.version < VERSION_MARKERS)) {
                        gap = v;
                        continue;
                }
                is_full = c->n_bytes > 0 &&
                          (n_bytes + size > p->max_bytes || c->n_bytes + size > q->max_bytes);
                if (is_full)
                        continue;
                /* Adjacent batches are joined, because one write takes only a few slices. */
                if (last && last->buf == batch->buf && last->data + last->size == batch->data)
                        last->size += batch->size;
                else
                        slices[p->records.n++] = *batch;
                n_bytes += size;
                c->n_bytes += size;
                gap.data = NULL;
        }

        p->is_left_out = is_full && p->records.n == 0;
        return gap.data ? pass_gap(call, c, p, &gap) : 0;
}

static int submit(struct kafka_call *call);

static struct fetch_session *find_session(const struct kafka_call *call) {
        const struct fetch_request *q = call->body;

        return fetch_session_find(call->conn, (uint32_t) q->session_id);
}

/* The client follows with a full fetch. */
static int end_session(struct kafka_call *call) {
        fetch_session_free(find_session(call));
        return kafka_respond(call,
                             &(struct fetch_response){ .error = KAFKA_FETCH_SESSION_ID_NOT_FOUND });
}

/* Replaces the request's partitions by those of the native response, which has its own order in a session.
 * Return: 0; -ESTALE a topic is gone; -ENOMEM. */
static int list_reported(struct kafka_call *call, const struct fetch_session *session) {
        struct fetch_request *q = call->body;
        const Drmq__Proto__FetchResponse *native = q->reply->message;
        struct fetch_partition *partitions =
                kafka_new(call, struct fetch_partition, native->n_partition + 1);
        struct fetch_topic *topics = kafka_new(call, struct fetch_topic, native->n_partition + 1);
        const struct topic *last = NULL;
        size_t n = 0;

        if (!partitions || !topics)
                return -ENOMEM;
        FOREACH_PARTITION(q, p) {
                struct fetch_entry *e = fetch_session_entry(session, p->id);

                if (e)
                        e->kafka_max_bytes = p->max_bytes;
        }
        for (size_t i = 0; i < native->n_partition; i++) {
                const uint64_t id = native->partition[i]->partition_id;
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(call->broker), id);
                const struct fetch_entry *e = fetch_session_entry(session, id);
                const struct shard *s =
                        tp ? broker_find_shard(call->broker, broker_shard_of(call->broker, tp))
                           : NULL;

                if (!s || !e)
                        return -ESTALE;
                if (i == 0 || tp->topic != last) {
                        last = tp->topic;
                        topics[n] = (struct fetch_topic){
                                .name = arena_string(&call->arena, last->name, strlen(last->name)),
                                .id = kafka_topic_id(last),
                                .partitions = partitions + i,
                        };
                        if (!topics[n++].name)
                                return -ENOMEM;
                }
                topics[n - 1].n_partitions++;
                partitions[i] = (struct fetch_partition){
                        .index = (int32_t) tp->number,
                        .id = id,
                        .offset = (int64_t) e->position,
                        .asked_offset = (int64_t) e->position,
                        .max_bytes = e->kafka_max_bytes,
                        .is_follower = s->raft && !s->has_failed && !shard_is_leader(s),
                };
        }
        q->topics = topics;
        q->n_topics = n;
        q->n_forgotten = 0;
        return 0;
}

/* Takes over the session of the native response. Returns as list_reported(). */
static int follow_session(struct kafka_call *call) {
        struct fetch_request *q = call->body;
        const Drmq__Proto__FetchResponse *native = q->reply ? q->reply->message : NULL;
        struct fetch_session *session;

        if (q->session_epoch <= 0 && !(native && native->session != 0)) {
                q->session_id = 0;
                return 0;
        }
        if (!native)
                return -ESTALE;
        q->session_id = (int32_t) native->session;
        session = find_session(call);
        if (!session)
                return -ESTALE;
        session->kafka_epoch = q->session_epoch % INT32_MAX + 1;
        return list_reported(call, session);
}

/* The native fetch has moved all partitions that it has read to the back of the session. This moves
 * those whose batches did not fit back to the front. Otherwise, a large batch might never be sent,
 * because only the first batch of a response may exceed the limits. */
static void keep_places(const struct kafka_call *call) {
        const struct fetch_request *q = call->body;
        const struct fetch_session *session = find_session(call);

        for (size_t i = q->n_topics; session && i-- > 0;)
                for (size_t k = q->topics[i].n_partitions; k-- > 0;) {
                        const struct fetch_partition *p = q->topics[i].partitions + k;

                        if (p->is_left_out)
                                fetch_entry_set_first(fetch_session_entry(session, p->id));
                }
}

static int resolve(struct kafka_call *call);

/* Repeats a full fetch whose new session has ended before the response. */
static int repeat_without_session(struct kafka_call *call) {
        struct fetch_request *q = call->body;

        q->session_epoch = -1;
        kafka_free_replies(call);
        return kafka_sleep(call, resolve, 0);
}

static int respond(struct kafka_call *call) {
        const struct fetch_request *q = call->body;
        const Drmq__Proto__FetchResponse *native = q->reply ? q->reply->message : NULL;
        _cleanup_(cursor_done) struct cursor c = { .reply = q->reply };
        const int r = follow_session(call);

        if (r == -ESTALE)
                return q->session_epoch > 0 ? end_session(call) : repeat_without_session(call);
        if (r < 0)
                return r;
        c.selected = new (struct slice, (native ? q->reply->n_body : 0) + 1);
        if (!c.selected)
                return -ENOMEM;

        FOREACH_PARTITION(q, p) {
                const Drmq__Proto__Error *e = NULL;
                uint64_t first = 0, next = 0;

                p->preferred_replica = p->redirect != 0 ? (int32_t) p->redirect : -1;
                if (p->error == KAFKA_NONE && q->reply && p->redirect == 0)
                        p->error = kafka_partition_error(q->reply->error);
                if (p->error == KAFKA_NONE && native && c.partition < native->n_partition &&
                    native->partition[c.partition]->partition_id == p->id) {
                        e = native->partition[c.partition++]->error;
                        if (select_batches(call, &c, p) < 0)
                                return -ENOMEM;
                }
                /* Corruption is not reported as a storage error, because a consumer would retry
                 * that indefinitely without notifying the application. */
                if (e)
                        p->error = e->code == DRMQ_ERROR_DAMAGED ? KAFKA_CORRUPT_MESSAGE
                                                                 : kafka_partition_error(e->code);
                /* A follower may lag, so only the leader can say that an offset does not exist. */
                if (p->error != KAFKA_NONE && p->is_follower)
                        p->error = KAFKA_NOT_LEADER_OR_FOLLOWER;
                /* The replica or the topic may have gone since it was read. */
                if (p->error == KAFKA_NONE &&
                    (partition_bounds(call->broker, p->id, &first, &next) != DRMQ_ERROR_NONE ||
                     next < (uint64_t) p->offset))
                        p->error = KAFKA_NOT_LEADER_OR_FOLLOWER;
                p->high_watermark = p->error ? -1 : (int64_t) next;
                p->stable_offset =
                        p->error ? -1 : (int64_t) broker_stable_offset(call->broker, p->id);
                p->first_offset = p->error ? -1 : (int64_t) first;
        }

        keep_places(call);
        if (c.must_read_on) {
                kafka_free_replies(call);
                return kafka_sleep(
                        call, submit, 0); /* after other connections have had their turn */
        }
        return kafka_respond(call,
                             &(struct fetch_response){ .session_id = q->session_id,
                                                       .topics = q->topics,
                                                       .n_topics = q->n_topics });
}

/* A native fetch stops after it has reached its limit, and Kafka before it passes it. A lower limit
 * avoids reading a batch that would only be dropped. */
static uint32_t native_limit(const struct shard *s, const struct fetch_partition *p) {
        const struct partition *state = state_partition(s->state, p->id);
        const uint64_t limit = (uint64_t) MAX(p->max_bytes, 2);
        const uint64_t average =
                state && state->n_batches > 0 ? state->n_bytes / state->n_batches : 0;

        return (uint32_t) (limit - MIN(2 * average, limit / 2));
}

static bool is_in_client_rack(const struct kafka_call *call, uint64_t node_id) {
        const struct fetch_request *q = call->body;

        return q->rack && q->rack[0] && streq(q->rack, kafka_node_rack(call, node_id));
}

/* An in-sync follower in the client's rack that has the requested offset, or 0 if the leader should serve
 * the partition itself. */
static uint64_t find_redirect(const struct kafka_call *call,
                              const struct shard *s,
                              const struct fetch_partition *p) {
        const struct fetch_request *q = call->body;
        const unsigned n = raft_n_members(s->raft);
        uint64_t first, next;

        if (!q->rack || !q->rack[0] || is_in_client_rack(call, s->node_id))
                return 0;
        partition_bounds(call->broker, p->id, &first, &next);
        if ((uint64_t) p->offset < first || (uint64_t) p->offset > next)
                return 0;
        for (unsigned i = 0; i < n; i++) {
                const uint64_t id = raft_membership(s->raft)->members[(p->id + i) % n].node_id;

                if (is_in_client_rack(call, id) && peers_is_up(call->broker->peers, id) &&
                    kafka_replica_is_in_sync(call, s, id) && !broker_slow_mark(call->broker, id))
                        return id;
        }
        return 0;
}

/* Decides whether this node serves the partition, rejects it, or names another replica. */
static void
choose_replica(const struct kafka_call *call, const struct shard *s, struct fetch_partition *p) {
        if (shard_is_established(s))
                p->redirect = find_redirect(call, s, p);
        else if (!shard_is_leader(s) && raft_leader(s->raft) != 0 &&
                 is_in_client_rack(call, s->node_id) && !broker_sheds_readers(call->broker, s))
                p->is_follower = true;
        else
                p->error = KAFKA_NOT_LEADER_OR_FOLLOWER;
}

/* Returns false if a partition is not known, or if there are too many. */
static bool write_forgotten(struct kafka_call *call, struct byte_writer *rows) {
        const struct fetch_request *q = call->body;

        for (size_t i = 0; i < q->n_forgotten; i++) {
                const struct forgotten_topic *f = q->forgotten + i;
                const struct topic *t = kafka_find_topic(call, f->name, &f->id);

                for (size_t k = 0; k < f->n_partitions; k++) {
                        const uint64_t id = kafka_partition_id(t, f->partitions[k]);
                        const struct fetch_want want = { .partition_id = le64_of(id),
                                                         .offset = le64_of(FETCH_FORGET) };

                        if (id == 0 || rows->size >= PARTITIONS_MAX * sizeof(want))
                                return false;
                        byte_writer_bytes(rows, &want, sizeof(want));
                }
        }
        return true;
}

static int submit(struct kafka_call *call) {
        Drmq__Proto__FetchRequest native = DRMQ__PROTO__FETCH_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer rows = {};
        struct fetch_request *q = call->body;
        bool has_error = false;

        FOREACH_PARTITION(q, p) {
                struct shard *s = NULL;
                struct fetch_want want;

                p->records.n = 0;
                p->redirect = 0;
                p->is_follower = false;
                if (p->error == KAFKA_NONE)
                        p->error = kafka_partition_error(broker_route(call->broker, p->id, &s));
                /* A shard that cannot be written still serves its intact data. */
                if (s && s->raft && !s->has_failed)
                        choose_replica(call, s, p);
                if (!s || p->error != KAFKA_NONE || p->redirect != 0) {
                        has_error = true;
                        continue;
                }
                want = (struct fetch_want){
                        .partition_id = le64_of(p->id),
                        .offset = le64_of((uint64_t) p->offset),
                        .max_bytes = le32_of(native_limit(s, p)),
                };
                byte_writer_bytes(&rows, &want, sizeof(want));
        }
        if (q->session_epoch > 0 && (has_error || !write_forgotten(call, &rows)))
                return end_session(call);
        if (rows.failed)
                return -ENOMEM;

        if (q->session_epoch > 0)
                native.session = (uint32_t) q->session_id;
        else
                fetch_session_free(find_session(call));
        native.opens_session =
                call->header.version >= VERSION_SESSIONS && q->session_epoch == 0 && !has_error &&
                rows.size >= FETCH_SESSION_PARTITIONS_MIN * sizeof(struct fetch_want);
        native.uncommitted = q->isolation == 0;
        native.max_bytes = (uint32_t) MAX(q->max_bytes, 1);
        native.min_bytes = (uint32_t) MAX(q->min_bytes, 0);
        if (!has_error && q->min_bytes > 0 && kafka_charge_as_poll(call))
                native.wait_ms = (uint32_t) (usec_sub(q->deadline_usec + USEC_PER_MSEC - 1,
                                                      io_now(call->broker->io)) /
                                             USEC_PER_MSEC);
        q->reply = rows.size == 0 && native.session == 0
                           ? NULL
                           : kafka_ask(call,
                                       &(struct kafka_ask){
                                               .type = FRAME_FETCH,
                                               .message = &native,
                                               .table = rows.data,
                                               .table_bytes = rows.size,
                                       });
        return kafka_then(call, respond, USEC_INFINITY);
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* Return: 0; -EBADMSG a partition is named twice; -ENOMEM. */
static int check_unique(const struct fetch_request *q, size_t n_max) {
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, n_max + 1);
        size_t n = 0;

        if (!ids)
                return -ENOMEM;
        FOREACH_PARTITION(q, p)
        if (p->id != 0)
                ids[n++] = p->id;
        qsort(ids, n, sizeof(ids[0]), id_compare);
        for (size_t i = 1; i < n; i++)
                if (ids[i - 1] == ids[i])
                        return -EBADMSG;
        return 0;
}

static int resolve(struct kafka_call *call) {
        struct fetch_request *q = call->body;
        bool is_unknown = false;
        size_t n = 0;

        for (size_t i = 0; i < q->n_topics; i++) {
                const struct topic *t = kafka_find_topic(call, q->topics[i].name, &q->topics[i].id);
                /* A rule may be new, so a denial needs a refresh first. */
                const enum kafka_error denial =
                        q->is_refreshed
                                ? kafka_topic_denial(call, q->topics[i].name, &q->topics[i].id)
                                : KAFKA_NONE;

                if (t && !kafka_may_use_topic(call, t->name))
                        t = NULL;
                for (size_t k = 0; k < q->topics[i].n_partitions; k++, n++) {
                        struct fetch_partition *p = q->topics[i].partitions + k;

                        p->id = kafka_partition_id(t, p->index);
                        p->asked_offset = p->offset;
                        p->error = p->id == 0      ? denial ?: kafka_not_found(t, &q->topics[i].id)
                                        : p->offset < 0 ? KAFKA_OFFSET_OUT_OF_RANGE
                                                   : KAFKA_NONE;
                        is_unknown = is_unknown || p->id == 0;
                }
        }
        if (n > PARTITIONS_MAX)
                return -E2BIG;
        if (is_unknown && !q->is_refreshed) {
                q->is_refreshed = true;
                return kafka_refresh_then(call, resolve);
        }
        return check_unique(q, n) ?: submit(call);
}

static int handle_kafka_fetch(struct kafka_call *call) {
        struct fetch_request *q = call->body;
        const struct fetch_session *session = find_session(call);

        if (q->session_epoch > 0 && !session)
                return end_session(call);
        if (q->session_epoch > 0 && q->session_epoch != session->kafka_epoch)
                return kafka_respond(
                        call,
                        &(struct fetch_response){ .error = KAFKA_INVALID_FETCH_SESSION_EPOCH });

        q->deadline_usec = io_now(call->broker->io) + (usec_t) MAX(q->wait_ms, 0) * USEC_PER_MSEC;
        return resolve(call);
}

const struct kafka_api kafka_fetch_apis[] = {
        { .wire = { "Fetch", 1, 4, 17, 12, fetch_request_schema, fetch_response_schema },
          .handle = handle_kafka_fetch },
        {},
};
