/* SPDX-License-Identifier: Apache-2.0 */
/* Both ends of the request for the leader's deletions. The invariants are those of ship-room.h. */
#include "drmqd/core/repair/ship-room.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/repair/ship-source.h"
#include "proto/message.h"

/* A shortage that ends within this time is left to the replica's own cleaner. */
#define STALLED_USEC USEC_PER_SEC
#define ASK_AGAIN_USEC (3 * USEC_PER_SEC)

struct ship_room {
        struct broker *broker;
        uint64_t number;
        struct io_timer timer;
        struct peer_call call;
        bool is_active;      /* the timer is set, or the call is pending */
        uint64_t file_bytes; /* ship_room_on_files() */
        bool reports_files;  /* the leader has yet to learn that they did not fit */
        bool has_response;
        uint64_t live_bytes; /* by the leader's last response */
};

/* ---- The leader's side ---- */

/* An estimate of the shard's messages that must be on the local disk. */
static uint64_t live_bytes(const struct state *state) {
        uint64_t n_bytes = 0;

        MAP_FOREACH(&state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                uint64_t live;

                if (p->id == PARTITION_OUTCOMES)
                        continue;
                live = partition_live_bytes(state, p);
                if (p->cold.local_offset > p->first_offset)
                        live = MIN(live,
                                   p->n_bytes - partition_bytes_below(p, p->cold.local_offset));
                n_bytes += live;
        }
        return n_bytes;
}

/* Files are sent as they are, so the deleted messages in them take the replica's space too. */
static void clean_for(struct shard *s, uint64_t missing_bytes, uint64_t n_live_bytes) {
        struct cleaner_status status;
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        cleaner_status(s->cleaner, &status);
        if (missing_bytes > 0 && !status.is_cleaning &&
            missing_bytes <= stats.n_bytes - MIN(stats.n_bytes, n_live_bytes))
                cleaner_request(s->cleaner);
}

void ship_room_answer(struct request *r, const Drmq__Proto__CatchUpOpenRequest *q) {
        Drmq__Proto__CatchUpOpenResponse m = DRMQ__PROTO__CATCH_UP_OPEN_RESPONSE__INIT;
        _cleanup_(store_rules_done) struct store_rules rules = {};
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = broker_find_shard(r->broker, q->shard);

        /* It need not be established: it may be unable to commit anything until this replica has room. */
        if (!s || !shard_is_leader(s) || raft_term(s->raft) != q->term) {
                request_fail(r, DRMQ_ERROR_NOT_LEADER, "This node is not the leader of the shard");
                return;
        }

        m.live_bytes = live_bytes(s->state);
        if (s->state->policies.is_enabled) {
                if (deletions_of_state(s->state, /* may_evict= */ true, &rules) < 0 ||
                    store_rules_encode(&rules, FRAME_BYTES_MAX / 2, &w) < 0) {
                        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                        return;
                }
                m.last_index = s->state->index; /* R1 */
                m.last_term = s->state->term;
                clean_for(s, q->missing_bytes, m.live_bytes);
        } else if (s->state->log_start_index > 0 && shard_is_writable(s))
                cleaner_log_entry(s->cleaner); /* pruning makes a store, which needs a cleaner */
        request_answer(r, &m, w.data, w.size, nullptr, 0);
}

/* ---- The replica's side ---- */

static bool is_stalled(const struct shard *s) {
        return !list_is_empty((struct list *) &s->arrived) && shard_log_is_below_reserve(s->log);
}

/* Returns the shard while it waits for room. */
static struct shard *waiting_shard(const struct ship_room *m) {
        struct shard *s = broker_find_shard(m->broker, m->number);

        return s && s->raft && !s->has_failed && !s->is_stopping && !shard_is_leader(s) &&
                               (m->file_bytes > 0 || is_stalled(s))
                       ? s
                       : nullptr;
}

/* If the timer cannot be set, the next shortage tries again. */
static void ask_after(struct ship_room *m, usec_t usec) {
        struct io *io = m->broker->io;

        m->is_active = io_timer_set(io, &m->timer, usec_add(io_now(io), usec)) >= 0;
}

static void on_answer(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpOpenResponse *a = nullptr;
        _cleanup_(store_rules_done) struct store_rules rules = {};
        struct ship_room *m = c->userdata;
        struct shard *s = waiting_shard(m);

        ask_after(m, ASK_AGAIN_USEC);
        if (!s || error < 0 || answer->type != FRAME_CATCH_UP_OPEN ||
            message_unpack(response_descriptor(FRAME_CATCH_UP_OPEN), answer->header, (void **) &a) <
                    0)
                return;

        /* The leader's files follow its live messages, so a purge ends the wait for room. */
        if (m->has_response && m->file_bytes > 0)
                m->file_bytes =
                        MAX(m->file_bytes + a->live_bytes, m->live_bytes + 1) - m->live_bytes;
        m->has_response = true;
        m->live_bytes = a->live_bytes;
        if (a->last_term > 0 && a->last_term <= raft_term(s->raft) &&
            store_rules_decode(answer->table.data, answer->table.size, &rules) >= 0 &&
            !BUG(KEEP_DELETED))
                cleaner_prune(s->cleaner, &rules, a->last_index, a->last_term);
}

static void ask(struct ship_room *m, const struct shard *s) {
        Drmq__Proto__CatchUpOpenRequest q = DRMQ__PROTO__CATCH_UP_OPEN_REQUEST__INIT;
        struct broker *b = m->broker;

        q.shard = s->number;
        q.term = raft_term(s->raft);
        q.wants_deletions = true;
        /* The leader cleans once for each attempt, and only after this replica has done its part. */
        if (m->reports_files && m->has_response) {
                q.missing_bytes = ship_room_missing_bytes(b, s, m->file_bytes);
                m->reports_files = false;
        }
        m->call = (struct peer_call){ .on_done = on_answer, .userdata = m };
        m->is_active = true;
        if (raft_leader(s->raft) == 0 || peers_call(b->peers,
                                                    raft_leader(s->raft),
                                                    &m->call,
                                                    FRAME_CATCH_UP_OPEN,
                                                    &q,
                                                    nullptr,
                                                    0,
                                                    SHIP_CALL_USEC) < 0)
                ask_after(m, ASK_AGAIN_USEC);
}

static void on_timer(struct io_timer *, void *userdata) {
        struct ship_room *m = userdata;
        const struct shard *s = waiting_shard(m);

        m->is_active = false;
        if (!s || s->number == SHARD_METADATA)
                m->has_response = false;
        else if (broker_metadata_state(m->broker)->cluster.feature_level >= FEATURE_LEVEL_PRUNING)
                ask(m, s);
        else
                ask_after(m, ASK_AGAIN_USEC);
        broker_settle(m->broker);
}

void ship_room_on_stalled(struct ship_room *m) {
        if (!m->is_active)
                ask_after(m, STALLED_USEC);
}

void ship_room_on_files(struct ship_room *m, uint64_t n_bytes) {
        m->file_bytes = n_bytes;
        m->reports_files = n_bytes > 0;
        if (n_bytes > 0 && !m->is_active)
                ask_after(m, 0);
}

uint64_t ship_room_missing_bytes(const struct broker *b, const struct shard *s, uint64_t n_bytes) {
        uint64_t free_bytes, total_bytes;

        if (io_space(b->io, s->dir, &free_bytes, &total_bytes) < 0)
                return 0;
        n_bytes += MIN(b->shard_config.reserve_bytes, total_bytes / 8);
        return n_bytes - MIN(n_bytes, free_bytes);
}

bool ship_room_has_come(const struct ship_room *m) {
        const struct shard *s = waiting_shard(m);

        return s && m->file_bytes > 0 && ship_room_missing_bytes(m->broker, s, m->file_bytes) == 0;
}

uint64_t ship_room_needed_bytes(const struct ship_room *m) {
        const struct shard *s = waiting_shard(m);
        struct shard_log_stats stats;

        if (!s)
                return 0;
        if (m->file_bytes > 0)
                return m->file_bytes;
        shard_log_stats(s->log, &stats);
        return m->has_response ? m->live_bytes - MIN(m->live_bytes, stats.n_bytes) : 0;
}

struct ship_room *ship_room_new(struct broker *b, uint64_t shard) {
        struct ship_room *m = new0(struct ship_room, 1);

        if (m)
                *m = (struct ship_room){ .broker = b,
                                         .number = shard,
                                         .timer = { .on_timer = on_timer, .userdata = m } };
        return m;
}

struct ship_room *ship_room_free(struct ship_room *m) {
        if (!m)
                return nullptr;

        if (m->call.on_done)
                peers_call_cancel(&m->call);
        io_timer_cancel(m->broker->io, &m->timer);
        return mem_free(m);
}
