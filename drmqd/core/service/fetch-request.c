/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the requests of standalone readers and of members, and starts their fetches. The invariants are those of fetch.c. */
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/fetch-internal.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "proto/table.h"

#define FETCH_WANTS_MAX 65536u

/* Whether an offset is past this replica's end. Only a confirmed leader may report that. */
static bool is_beyond_end(const struct broker *b, const struct fetch_want *want) {
        uint64_t first, next;

        partition_bounds(b, le64_get(want->partition_id), &first, &next);
        return le64_get(want->offset) > next && le64_get(want->offset) != FETCH_FORGET;
}

static void resume_fetch(struct request *r);

/* Returns true if the request must wait, or has failed. It waits for the metadata of unknown partitions. It waits until
 * the leader is confirmed if the read is linearizable, or if an offset is past the end. */
static bool fetch_awaits(struct request *r,
                         const struct fetch_want *wants,
                         size_t n,
                         bool from_leader,
                         const struct fetch_session *session) {
        _cleanup_(shard_set_done) struct shard_set shards = {};
        bool is_unknown = false;
        int k = 0;

        for (size_t i = 0; k >= 0 && session && from_leader && i < session->shards.n; i++) {
                const struct shard *s = broker_find_shard(r->broker, session->shards.numbers[i]);

                if (s && shard_is_writable(s))
                        k = shard_set_add(&shards, s->number);
        }
        for (size_t i = 0; k >= 0 && i < n; i++) {
                uint64_t shard = broker_shard_number(r->broker, le64_get(wants[i].partition_id));
                const struct shard *s = broker_find_shard(r->broker, shard);

                if (shard == 0)
                        is_unknown = true;
                else if (s && shard_is_writable(s) &&
                         (from_leader || is_beyond_end(r->broker, wants + i)))
                        k = shard_set_add(&shards, shard);
        }
        if (k < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        if (is_unknown && request_await_metadata(r, resume_fetch))
                return true;
        return request_await(r, AWAITED_SHARDS, shards.numbers, shards.n, resume_fetch);
}

/* Applies the request's rows to the session that it opens or continues. Returns NULL if there is none. */
static struct fetch_session *
session_of(struct request *r, uint32_t id, bool opens, uint64_t member) {
        static_assert(offsetof(struct fetch_want, offset) == offsetof(struct group_want, group_id),
                      "both kinds of row have one layout");
        const size_t n = r->frame.table.size / sizeof(struct fetch_want);
        struct fetch_session *x = fetch_session_find(r->conn, id);

        if (x && (opens || x->member != member))
                x = fetch_session_free(x);
        if (opens && r->broker->stage == BROKER_SERVING)
                x = fetch_session_new(r->conn, member, n);
        for (size_t i = 0; x && i < n; i++) {
                struct fetch_want row;

                memcpy(&row, r->frame.table.data + i * sizeof(row), sizeof(row));
                if ((opens && le64_get(row.offset) == FETCH_FORGET) ||
                    !fetch_session_put(x,
                                       le64_get(row.partition_id),
                                       le64_get(row.offset),
                                       le32_get(row.max_bytes)))
                        x = fetch_session_free(x);
        }
        return x;
}

static bool may_read_all(struct conn *c, const struct fetch_want *wants, size_t n) {
        const struct state *metadata = broker_metadata_state(c->broker);
        const struct grants g = conn_grants(c);

        for (size_t i = 0; g.role != ROLE_ADMIN && i < n; i++) {
                const struct topic_partition *tp =
                        state_topic_partition(metadata, le64_get(wants[i].partition_id));

                if (!tp || !(grants_rights(&g, RESOURCE_TOPIC, tp->topic->name) & RIGHT_READ))
                        return false;
        }
        return true;
}

static void serve_fetch(struct request *r, bool has_waited) {
        _cleanup_(message_freep) Drmq__Proto__FetchRequest *q = NULL;
        const struct fetch_want *wants = (const void *) r->frame.table.data;
        size_t n = r->frame.table.size / sizeof(struct fetch_want);
        struct fetch *f;
        struct fetch_session *session;
        bool continues;

        if (!request_unpack(r, &drmq__proto__fetch_request__descriptor, (void **) &q))
                return;
        continues = q->session != 0 && !q->opens_session;
        if (r->frame.table.size % sizeof(struct fetch_want) != 0 || (n == 0 && !continues) ||
            n > FETCH_WANTS_MAX || r->frame.body.size > 0 ||
            (q->chain != 0 && (q->session != 0 || q->opens_session))) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The fetch request is malformed");
                return;
        }

        if (r->broker->stage == BROKER_SERVING
                    ? fetch_awaits(r,
                                   wants,
                                   n,
                                   q->from_leader,
                                   continues ? fetch_session_find(r->conn, q->session) : NULL)
                    : q->from_leader && broker_hold(r->broker, r, resume_fetch))
                return;
        if (!r->conn) {
                request_drop(r); /* the client has gone while it waited */
                return;
        }

        /* A new session would preserve a right that was revoked during the wait. */
        if (has_waited && q->opens_session && !may_read_all(r->conn, wants, n))
                session = NULL;
        else
                session = session_of(r, q->session, q->opens_session, /* member= */ 0);
        if (session || continues)
                n = 0;
        f = fetch_new(r, n, q->max_bytes, session);
        if (!f)
                return;
        f->from_leader = q->from_leader;
        f->chain = q->chain;
        f->is_kafka = r->is_kafka;
        f->is_uncommitted = q->uncommitted;
        f->with_envelopes = q->with_envelopes;
        f->min_bytes = MIN((size_t) q->min_bytes, f->max_bytes);
        for (size_t i = 0; i < n && r->conn->unread_partition_id != 0; i++)
                if (le64_get(wants[i].partition_id) == r->conn->unread_partition_id) {
                        f->n_rotated = i; /* I5 */
                        r->conn->unread_partition_id = 0;
                }
        for (size_t i = 0; i < n; i++) {
                struct fetch_item *item = fetch_requested_item(f, i);

                item->partition_id = le64_get(wants[i].partition_id);
                item->offset = le64_get(wants[i].offset);
                item->max_bytes = le32_get(wants[i].max_bytes);
                starts_note_fetch(r, item->partition_id, item->offset);
        }
        fetch_begin(f, q->wait_ms);
}

static void resume_fetch(struct request *r) {
        serve_fetch(r, /* has_waited= */ true);
}

void handle_fetch(struct request *r) {
        serve_fetch(r, /* has_waited= */ false);
}

void handle_group_fetch(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupFetchRequest *q = NULL;
        const struct group_want *wants = (const void *) r->frame.table.data;
        size_t n = r->frame.table.size / sizeof(struct group_want), n_runs = 1;
        struct fetch_session *session;
        bool continues;
        struct fetch *f;

        if (!request_unpack(r, &drmq__proto__group_fetch_request__descriptor, (void **) &q))
                return;
        continues = q->session != 0 && !q->opens_session;
        if (r->frame.table.size % sizeof(struct group_want) != 0 || (n == 0 && !continues) ||
            n > FETCH_WANTS_MAX || q->member == 0 || r->frame.body.size > 0) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The fetch request is malformed");
                return;
        }
        if (!r->conn) {
                request_drop(r); /* the client has gone while it waited */
                return;
        }

        session = session_of(r, q->session, q->opens_session, q->member);
        if (session || continues)
                n = 0;
        for (size_t i = 0; i < n; i++)
                n_runs = fetch_member_n_runs(r->broker, q->member, wants + i, n, n_runs);
        f = fetch_new(r, n * n_runs, q->max_bytes, session);
        if (!f)
                return;
        f->member = q->member;
        f->accepts_excerpts = q->accepts_excerpts;
        f->wants_ids = q->wants_ids;
        f->from_leader = true;
        for (size_t i = 0; i < n * n_runs; i++) {
                f->items[i].partition_id = le64_get(wants[i / n_runs].partition_id);
                f->items[i].group_id = le64_get(wants[i / n_runs].group_id);
                f->items[i].max_bytes = le32_get(wants[i / n_runs].max_bytes);
        }
        fetch_begin(f, q->wait_ms);
}
