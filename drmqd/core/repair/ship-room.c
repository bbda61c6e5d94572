/* SPDX-License-Identifier: Apache-2.0 */
/* The replica's and the leader's side of the request for the leader's deletions. The invariants are
 * those of ship-room.h. */
#include "drmqd/core/repair/ship-room.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/repair/ship-source.h"
#include "log/store/gaps.h"
#include "proto/message.h"

/* A replica that lacks space for entries waits this long before it asks the leader, because its own
 * cleaner may end a brief shortage. */
#define STALLED_USEC USEC_PER_SEC
#define ASK_AGAIN_USEC (3 * USEC_PER_SEC)
/* The interval for checking whether the cleaner has removed the last gaps, so that the next ones
 * can be requested. */
#define POLL_USEC (20 * USEC_PER_MSEC)
#define REPORT_USEC_MAX (5 * USEC_PER_MINUTE)
#define HEADER_ROOM_BYTES 4096u

struct ship_room {
        struct broker *broker;
        uint64_t number;
        struct io_timer timer;
        struct peer_call call;
        bool is_active;      /* the timer is set, or the call is pending */
        uint64_t file_bytes; /* ship_room_on_files() */
        /* The leader has not been told yet that its files did not fit. */
        bool reports_files;
        bool has_response;
        uint64_t live_bytes; /* the leader's, from its last response */
        bool is_receiving;   /* ship_room_on_attempt() */
        bool awaits_gaps;    /* the last request asked for gaps */
        usec_t due_usec;     /* until then, a request is sent only to get gaps */
        /* The leader's entries after backlog_index have about backlog_bytes. */
        uint64_t backlog_index, backlog_bytes;
        uint64_t leader_index; /* the leader's last applied entry */
        usec_t leader_usec;    /* when leader_index last changed */
        /* Until report_usec, a lack of space for entries is not reported again, because each report
         * can start the leader's cleaner. The pause doubles with each report. */
        usec_t report_usec, report_pause_usec;

        /* The leader's search for gaps. It serves one replica at a time. */
        struct gap_search *search;
        struct io_job job;
        struct request *request;
        uint64_t request_term;
        usec_t search_end_usec;
};

/* ---- The leader's side ---- */

/* Estimates the size of the shard's live messages that must be on the local disk. */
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

/* The size of the partitions that a compaction may shrink. */
static uint64_t uncompacted_bytes(const struct shard *s) {
        uint64_t n_bytes = 0;

        MAP_FOREACH(&s->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct store_partition *stored =
                        store_partition(shard_log_store(s->log), p->id);

                if (partition_is_compacted(p) &&
                    partition_compactable(p).offset > (stored ? stored->compacted_offset : 0))
                        n_bytes += partition_live_bytes(s->state, p);
        }
        return n_bytes;
}

/* Starts the leader's cleaner if that could save the @missing_bytes that a replica lacks. Deleted
 * messages count only if the replica @needs_files, because files are sent as they are, with the
 * deleted messages in them. */
static void clean_for(struct shard *s, uint64_t missing_bytes, bool needs_files) {
        struct cleaner_status status;
        struct shard_log_stats stats;
        uint64_t spare_bytes;

        cleaner_status(s->cleaner, &status);
        if (missing_bytes == 0 || status.is_cleaning || !s->state->policies.is_enabled)
                return;

        shard_log_stats(s->log, &stats);
        spare_bytes = needs_files ? stats.n_bytes - MIN(stats.n_bytes, live_bytes(s->state)) : 0;
        if (missing_bytes <= spare_bytes + uncompacted_bytes(s))
                cleaner_request(s->cleaner);
}

/* Returns the shard if this node leads it in @term. Otherwise, it fails @r and returns nullptr. The
 * leader need not be established, because it may be unable to commit anything until the replica has
 * room. */
static struct shard *led_shard(const struct ship_room *m, struct request *r, uint64_t term) {
        struct shard *s = broker_find_shard(m->broker, m->number);

        if (s && shard_is_leader(s) && raft_term(s->raft) == term)
                return s;
        request_fail(r, DRMQ_ERROR_NOT_LEADER, "This node is not the leader of the shard");
        return nullptr;
}

/* @gaps: may be NULL. */
static void respond(struct shard *s, struct request *r, const struct store_rules *gaps) {
        Drmq__Proto__CatchUpOpenResponse a = DRMQ__PROTO__CATCH_UP_OPEN_RESPONSE__INIT;
        _cleanup_(store_rules_done) struct store_rules rules = {};
        _cleanup_(byte_writer_done) struct byte_writer table = {}, w = {};
        _cleanup_(slice_done) struct slice body = {};

        a.live_bytes = live_bytes(s->state);
        if (s->state->policies.is_enabled) {
                int e = deletions_of_state(s->state, /* may_evict= */ true, &rules);

                gaps_describe(shard_log_store(s->log), &rules);
                if (e < 0 || store_rules_encode(&rules, FRAME_BYTES_MAX / 2, &table) < 0) {
                        request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                        return;
                }
                a.last_index = s->state->index; /* R1 */
                a.last_term = s->state->term;
        } else if (s->state->log_start_index > 0 && shard_is_writable(s))
                cleaner_log_entry(s->cleaner); /* pruning makes a store, which needs a cleaner */

        if (gaps && gaps->n_rules > 0 && store_rules_encode(gaps, SIZE_MAX, &w) >= 0 &&
            table.size + w.size <= FRAME_BYTES_MAX - HEADER_ROOM_BYTES) {
                _cleanup_(buf_unrefp) struct buf *buf = buf_new(w.size);

                if (buf)
                        body = slice_of(buf, memcpy(buf->data, w.data, w.size), w.size);
        }
        request_answer(r, &a, table.data, table.size, &body, body.size > 0);
}

static int run_search(struct io_job *job) {
        return gap_search_step(CONTAINER_OF(job, struct ship_room, job)->search);
}

/* If the search has failed or run out of time, the gaps that it has found so far are sent. */
static void on_searched(struct io_job *job, int r) {
        struct ship_room *m = CONTAINER_OF(job, struct ship_room, job);
        struct shard *s = led_shard(m, m->request, m->request_term);

        if (s && r > 0 && io_now(s->io) < m->search_end_usec) {
                io_submit(s->io, IO_LANE_READ, job);
                return;
        }
        if (s)
                respond(s, m->request, gap_search_result(m->search));
        m->search = gap_search_free(m->search);
        broker_settle(m->broker);
}

static bool begin_search(struct ship_room *m, const struct shard *s, struct request *r) {
        _cleanup_(store_rules_done) struct store_rules question = {};
        struct store *store = shard_log_store(s->log);

        /* R1: do not search if the store is ahead of the state, because the last applied entry must
         * account for all gaps that are reported. */
        if (m->search || s->install || shard_is_pruned(s) || s->state->index < store->last_index ||
            store_rules_decode(r->frame.table.data, r->frame.table.size, &question) < 0 ||
            gap_search_new(s->io, store, &question, &m->search) < 0)
                return false;

        m->request = r;
        m->request_term = raft_term(s->raft);
        m->search_end_usec = usec_add(io_now(s->io), SHIP_CALL_USEC / 3);
        m->job = (struct io_job){ .run = run_search, .done = on_searched };
        io_submit(s->io, IO_LANE_READ, &m->job);
        return true;
}

void ship_room_answer(struct ship_room *m,
                      struct request *r,
                      const Drmq__Proto__CatchUpOpenRequest *q,
                      bool needs_files) {
        struct shard *s = led_shard(m, r, q->term);

        if (!s)
                return;
        clean_for(s, q->missing_bytes, needs_files);
        if (!begin_search(m, s, r))
                respond(s, r, /* gaps= */ nullptr);
}

/* ---- The replica's side ---- */

static bool is_stalled(const struct shard *s) {
        return !list_is_empty((struct list *) &s->arrived) && shard_log_is_below_reserve(s->log);
}

/* Returns the shard if its replica is waiting for disk space, or nullptr. */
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

/* Tells the cleaner how much this replica must grow to catch up. While the leader keeps committing
 * without the replica, that size counts as unlimited, so that the disk's reserve is not spent on
 * entries. */
static void note_backlog(struct ship_room *m, struct shard *s, uint64_t leader_index) {
        const uint64_t own_index = shard_log_last_index(s->log);
        const usec_t now = io_now(s->io);

        if (m->leader_index != leader_index)
                m->leader_usec = now;
        m->leader_index = leader_index;
        /* Keep the highest estimate until this log grows. A compaction or a purge lowers the
         * leader's live bytes, but does not shrink the entries that this replica still needs. */
        if (m->backlog_index != own_index)
                m->backlog_bytes = 0;
        m->backlog_index = own_index;
        m->backlog_bytes =
                MAX(m->backlog_bytes, m->live_bytes - MIN(m->live_bytes, live_bytes(s->state)));

        if (leader_index <= own_index)
                cleaner_set_backlog(s->cleaner, 0);
        else
                cleaner_set_backlog(s->cleaner,
                                    now < usec_add(m->leader_usec, ASK_AGAIN_USEC)
                                            ? UINT64_MAX
                                            : m->backlog_bytes);
}

static void on_answer(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpOpenResponse *a = nullptr;
        _cleanup_(store_rules_done) struct store_rules rules = {}, gaps = {};
        struct ship_room *m = c->userdata;
        struct shard *s = waiting_shard(m);

        m->due_usec = usec_add(io_now(m->broker->io), ASK_AGAIN_USEC);
        ask_after(m, ASK_AGAIN_USEC);
        if (!s || error < 0 || answer->type != FRAME_CATCH_UP_OPEN ||
            message_unpack(response_descriptor(FRAME_CATCH_UP_OPEN), answer->header, (void **) &a) <
                    0)
                return;

        /* Adjust the expected size of the leader's files by the change in its live bytes, so that a
         * purge on the leader can end the wait for space. */
        if (m->has_response && m->file_bytes > 0)
                m->file_bytes =
                        MAX(m->file_bytes + a->live_bytes, m->live_bytes + 1) - m->live_bytes;
        m->has_response = true;
        m->live_bytes = a->live_bytes;
        if (a->last_term > 0 && a->last_term <= raft_term(s->raft) && !BUG(KEEP_DELETED) &&
            store_rules_decode(answer->table.data, answer->table.size, &rules) >= 0 &&
            (answer->body.size == 0 ||
             store_rules_decode(answer->body.data, answer->body.size, &gaps) >= 0) &&
            cleaner_prune(s->cleaner, &rules, &gaps, a->last_index, a->last_term) &&
            (answer->body.size > 0 || !m->awaits_gaps))
                ask_after(m, POLL_USEC);
        if (m->file_bytes == 0)
                note_backlog(m, s, a->last_index);
}

static void ask(struct ship_room *m, const struct shard *s) {
        Drmq__Proto__CatchUpOpenRequest q = DRMQ__PROTO__CATCH_UP_OPEN_REQUEST__INIT;
        _cleanup_(store_rules_done) struct store_rules question = {};
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct broker *b = m->broker;
        const usec_t wait_usec = usec_sub(m->due_usec, io_now(b->io));

        if (wait_usec > 0 && cleaner_has_gaps(s->cleaner)) {
                ask_after(m, POLL_USEC);
                return;
        }
        m->awaits_gaps = !m->is_receiving && cleaner_ask_gaps(s->cleaner, &question) >= 0 &&
                         question.n_rules > 0 && store_rules_encode(&question, SIZE_MAX, &w) >= 0;
        if (wait_usec > 0 && !m->awaits_gaps) {
                ask_after(m, wait_usec);
                return;
        }

        q.shard = s->number;
        q.term = raft_term(s->raft);
        q.wants_deletions = true;
        /* A report of missing bytes can start the leader's cleaner. It is therefore sent once for
         * each failed transfer, and only after a first response has let this replica prune its own
         * files. */
        if (m->reports_files && m->has_response) {
                q.missing_bytes = ship_room_missing_bytes(s, m->file_bytes);
                m->reports_files = false;
        } else if (m->file_bytes == 0 && ship_room_needed_bytes(m) > 0 &&
                   io_now(b->io) >= m->report_usec) {
                q.missing_bytes = ship_room_missing_bytes(s, ship_room_needed_bytes(m));
                m->report_pause_usec =
                        MIN(2 * m->report_pause_usec ?: ASK_AGAIN_USEC, REPORT_USEC_MAX);
                m->report_usec = usec_add(io_now(b->io), m->report_pause_usec);
        }
        m->call = (struct peer_call){ .on_done = on_answer, .userdata = m };
        m->is_active = true;
        if (raft_leader(s->raft) == 0 || peers_call(b->peers,
                                                    raft_leader(s->raft),
                                                    &m->call,
                                                    FRAME_CATCH_UP_OPEN,
                                                    &q,
                                                    w.data,
                                                    m->awaits_gaps ? w.size : 0,
                                                    SHIP_CALL_USEC) < 0)
                ask_after(m, ASK_AGAIN_USEC);
}

static void on_timer(struct io_timer *, void *userdata) {
        struct ship_room *m = userdata;
        const struct shard *s = waiting_shard(m);

        m->is_active = false;
        if (!s || s->number == SHARD_METADATA) {
                m->has_response = false;
                m->report_pause_usec = 0;
        } else if (broker_metadata_state(m->broker)->cluster.feature_level >= FEATURE_LEVEL_PRUNING)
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
        m->is_receiving = false;
        if (n_bytes > 0 && !m->is_active)
                ask_after(m, 0);
}

void ship_room_on_attempt(struct ship_room *m) {
        m->is_receiving = true;
}

uint64_t ship_room_missing_bytes(const struct shard *s, uint64_t n_bytes) {
        struct shard_log_stats stats;
        uint64_t free_bytes, total_bytes;

        if (io_space(s->io, s->dir, &free_bytes, &total_bytes) < 0)
                return 0;
        shard_log_stats(s->log, &stats); /* in a cluster, its reserve may exceed log.reserve */
        n_bytes += MIN(stats.reserve_bytes, total_bytes / 8);
        return n_bytes - MIN(n_bytes, free_bytes);
}

bool ship_room_has_come(const struct ship_room *m) {
        const struct shard *s = waiting_shard(m);

        return s && m->file_bytes > 0 && ship_room_missing_bytes(s, m->file_bytes) == 0;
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
        if (m->search) {
                io_cancel(m->broker->io, &m->job);
                request_fail(
                        m->request, DRMQ_ERROR_NOT_LEADER, "The shard is no longer on this node");
                gap_search_free(m->search);
        }
        io_timer_cancel(m->broker->io, &m->timer);
        return mem_free(m);
}
