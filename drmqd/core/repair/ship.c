/* SPDX-License-Identifier: Apache-2.0 */
/* Who is offered files, and who takes them: between shards, links and the two ends; invariants are those
 * of ship.h. */
#include "drmqd/core/repair/ship.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship-room.h"
#include "drmqd/core/repair/ship-sink.h"
#include "drmqd/core/repair/ship-source.h"
#include "log/install.h"
#include "proto/message.h"

/* An offer is repeated so long after its answer: that is how its end is heard of. */
#define OFFER_USEC (200 * USEC_PER_MSEC)
#define OFFER_RETRY_USEC (1 * USEC_PER_SEC)
#define OFFER_CALL_USEC (5 * USEC_PER_SEC)
/* Each attempt makes the leader close a segment, and room does not come by asking for files: who has none begins
 * again after so long, and after twice that each time it still has none. */
#define ROOM_USEC (5 * USEC_PER_SEC)
#define ROOM_USEC_MAX (5 * USEC_PER_MINUTE)
/* Something else is under way in the shard that is to be replaced. */
#define INSTALL_RETRY_USEC (20 * USEC_PER_MSEC)
/* Who has sent damaged files finds that out and lets another one lead. So long that is waited for. */
#define UNREPAIRED_USEC (30 * USEC_PER_SEC)
/* Somebody leads, and has offered nothing for so long: receiving ends; after as long again, what was received
 * goes. */
#define UNWANTED_USEC (20 * USEC_PER_SEC)

/* The leader's: a member that needs files. */
struct offer {
        struct list link;
        struct ships *ships;
        uint64_t number;
        uint64_t node_id;
        uint64_t incarnation;
        uint64_t term;
        uint64_t id;
        struct peer_call call;
        struct io_timer timer;
        uint64_t done_bytes, n_bytes;
};

/* The replica's: what it is sent, or was. */
struct receipt {
        struct list link;
        struct ships *ships;
        uint64_t number;
        const char *dir; /* the shard's */
        uint64_t offer;  /* the last one that it was about */
        uint64_t from;
        uint64_t term;
        struct ship_sink *sink; /* NULL: all is here, or nothing is under way */
        bool is_waiting;        /* received, to be installed when it can be */
        bool has_corrupt_packs;
        bool is_installing;
        bool is_done;
        bool replaces_store; /* its packs may not be mixed with those of the sender */
        struct shard_snapshot snapshot;
        struct ship_room *room;
        struct io_timer timer;
        usec_t begun_usec;
        uint64_t n_bytes;
        int failure;       /* the last one that was told: a row of the same is told once */
        usec_t retry_usec; /* there was no room: until then nothing is begun from the same leader */
        bool awaits_room;  /* that wait ends early if enough space becomes free */
        usec_t pause_usec; /* so long was waited before; 0: there was room */
        uint64_t damaged[RAFT_MEMBERS_MAX]; /* who has sent damaged files, since all was well */
        unsigned n_damaged;
        usec_t damaged_usec;      /* the first of them */
        struct io_timer unwanted; /* since the last offer, or since the shard began */
        struct io_job removal;    /* of incoming/ */
};

struct ships {
        struct broker *broker;
        struct ship_source *source;
        struct list offers;
        struct list receipts;
        struct io_timer copy_timer;
        bool is_stopping;
};

/* ---- The leader's side ---- */

static struct offer *offer_free(struct offer *o) {
        if (!o)
                return NULL;

        list_remove(&o->link);
        peers_call_cancel(&o->call);
        io_timer_cancel(o->ships->broker->io, &o->timer);
        return mem_free(o);
}

static void offer_send(struct offer *o);

static void offer_again(struct offer *o, usec_t pause_usec) {
        struct io *io = o->ships->broker->io;

        if (io_timer_set(io, &o->timer, usec_add(io_now(io), pause_usec)) < 0)
                offer_free(o); /* ship_drive() makes another */
}

/* Whether a member is to be sent files in this leader's term. */
static bool needs_files(const struct shard *s, const struct offer *o) {
        if (!s || !s->raft || raft_role(s->raft) != RAFT_LEADER || raft_term(s->raft) != o->term)
                return false;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;

                raft_member_status(s->raft, i, &m);
                if (m.member.node_id == o->node_id && m.member.incarnation == o->incarnation)
                        return m.state == RAFT_SNAPSHOT;
        }

        return false;
}

static void offer_on_timer(struct io_timer *t, void *userdata) {
        struct offer *o = userdata;
        struct broker *b = o->ships->broker;

        (void) t;
        /* It may have been helped otherwise meanwhile: that is no change of the shard's. */
        if (needs_files(broker_find_shard(b, o->number), o))
                offer_send(o);
        else
                offer_free(o);
        broker_settle(b);
}

static void offer_on_answer(struct peer_call *c, int error, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpOfferResponse *m = NULL;
        struct offer *o = c->userdata;
        struct broker *b = o->ships->broker;
        const uint64_t node_id = o->node_id, incarnation = o->incarnation;
        struct shard *s;

        if (error >= 0 && answer->type == FRAME_CATCH_UP_OFFER)
                error = message_unpack(
                        response_descriptor(FRAME_CATCH_UP_OFFER), answer->header, (void **) &m);
        if (error < 0 || !m) {
                offer_again(o, OFFER_RETRY_USEC);
                return;
        }

        o->done_bytes = m->done_bytes;
        o->n_bytes = m->bytes;
        if (!m->is_installed) {
                offer_again(o, OFFER_USEC);
                return;
        }

        s = broker_find_shard(b, o->number);
        offer_free(o);
        if (s) {
                shard_on_shipped(s, node_id, incarnation, /* is_ok= */ true, m->last_index);
                ship_drive(b->ships, s);
        }
}

static void offer_send(struct offer *o) {
        Drmq__Proto__CatchUpOfferRequest q = DRMQ__PROTO__CATCH_UP_OFFER_REQUEST__INIT;

        q.shard = o->number;
        q.term = o->term;
        q.offer = o->id;
        o->call = (struct peer_call){ .on_done = offer_on_answer, .userdata = o };
        if (peers_call(o->ships->broker->peers,
                       o->node_id,
                       &o->call,
                       FRAME_CATCH_UP_OFFER,
                       &q,
                       NULL,
                       0,
                       OFFER_CALL_USEC) < 0)
                offer_again(o, OFFER_RETRY_USEC);
}

static struct offer *
offer_find(const struct ships *ships, uint64_t number, uint64_t node_id, uint64_t incarnation) {
        LIST_FOREACH(&ships->offers, o, struct offer, link)
                if (o->number == number && o->node_id == node_id && o->incarnation == incarnation)
                        return o;

        return NULL;
}

static void offer_new(struct ships *ships, const struct shard *s, const struct raft_member *m) {
        struct offer *o;

        o = new0(struct offer, 1);
        if (!o)
                return; /* at the next event */

        o->ships = ships;
        o->number = s->number;
        o->node_id = m->node_id;
        o->incarnation = m->incarnation;
        o->term = raft_term(s->raft);
        o->id = io_random_u64(s->io);
        o->timer = (struct io_timer){ .on_timer = offer_on_timer, .userdata = o };
        list_append(&ships->offers, &o->link);
        offer_send(o);
}

static struct receipt *receipt_find(const struct ships *ships, uint64_t number);
static struct receipt *receipt_new(struct ships *ships, const struct shard *s);

void ship_drive(struct ships *ships, struct shard *s) {
        assert(ships);
        assert(s);

        LIST_FOREACH(&ships->offers, o, struct offer, link)
                if (o->number == s->number && !needs_files(s, o))
                        offer_free(o);
        if (ships->is_stopping)
                return;
        if (!receipt_find(ships, s->number))
                (void) receipt_new(ships, s); /* what a process before received may go */
        if (!s->raft || raft_role(s->raft) != RAFT_LEADER)
                return;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;

                raft_member_status(s->raft, i, &m);
                if (m.state == RAFT_SNAPSHOT && m.member.node_id != s->node_id &&
                    !offer_find(ships, s->number, m.member.node_id, m.member.incarnation))
                        offer_new(ships, s, &m.member);
        }
}

bool ship_is_due(const struct shard *s, uint64_t prev_index) {
        uint64_t n_bytes = 0;
        unsigned n = 0;

        assert(s);

        if (prev_index + 1 < shard_log_first_index(s->log))
                return true;
        if (prev_index > 0)
                return false; /* its log goes on */
        for (size_t i = 0; i < shard_log_n_segments(s->log); i++) {
                struct shard_log_segment g;

                shard_log_segment(s->log, i, &g);
                if (g.is_closed) {
                        n++;
                        n_bytes += g.n_bytes;
                }
        }

        return n >= SHIP_SEGMENTS_MIN && n_bytes >= SHIP_BYTES_MIN;
}

bool ship_progress(const struct ships *ships,
                   const struct shard *s,
                   uint64_t node_id,
                   uint64_t *ret_done_bytes,
                   uint64_t *ret_n_bytes) {
        LIST_FOREACH(&ships->offers, o, struct offer, link)
                if (o->number == s->number && o->node_id == node_id) {
                        *ret_done_bytes = o->done_bytes;
                        *ret_n_bytes = o->n_bytes;
                        return true;
                }

        return false;
}

/* ---- The replica's side ---- */

static void receipt_end_sink(struct receipt *c) {
        c->sink = ship_sink_free(c->sink);
        c->snapshot.state = state_free(c->snapshot.state);
        c->is_waiting = false;
        io_timer_cancel(c->ships->broker->io, &c->timer);
}

static struct receipt *receipt_free(struct receipt *c) {
        if (!c)
                return NULL;

        receipt_end_sink(c);
        ship_room_free(c->room);
        io_timer_cancel(c->ships->broker->io, &c->unwanted);
        io_cancel(c->ships->broker->io, &c->removal);
        list_remove(&c->link);
        return mem_free(c);
}

static void receipt_done(struct receipt *c, const char *how) {
        struct broker *b = c->ships->broker;
        const struct shard *s = broker_find_shard(b, c->number);

        ship_room_on_files(c->room, 0);
        c->is_done = true;
        c->is_installing = c->replaces_store = false;
        c->failure = 0;
        c->pause_usec = c->retry_usec = 0;
        c->n_damaged = 0;
        trace(b->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_CAUGHT_UP,
              FIELDS(FIELD_SHARD(c->number), FIELD_INDEX(s ? shard_log_last_index(s->log) : 0)),
              "Shard %" PRIu64 " finished catch-up from node %" PRIu64 ": %s, %" PRIu64
              " bytes in %" PRIu64 " ms",
              c->number,
              c->from,
              how,
              c->n_bytes,
              usec_sub(io_now(b->io), c->begun_usec) / USEC_PER_MSEC);
}

/* Whether there is nobody left who could repair it. */
static bool all_are_damaged(const struct receipt *c, const struct shard *s) {
        const struct raft_membership *m = raft_membership(s->raft);

        for (unsigned i = 0; i < m->n; i++) {
                bool is_damaged = m->members[i].node_id == s->node_id;

                for (unsigned k = 0; k < c->n_damaged; k++)
                        is_damaged = is_damaged || c->damaged[k] == m->members[i].node_id;
                if (!is_damaged && m->members[i].flags & RAFT_VOTER)
                        return false;
        }
        return true;
}

static void receipt_note_damage(struct receipt *c) {
        struct io *io = c->ships->broker->io;
        struct shard *s = broker_find_shard(c->ships->broker, c->number);
        bool is_known = false;

        if (c->n_damaged == 0)
                c->damaged_usec = io_now(io);
        for (unsigned i = 0; i < c->n_damaged; i++)
                is_known = is_known || c->damaged[i] == c->from;
        if (!is_known && c->n_damaged < RAFT_MEMBERS_MAX)
                c->damaged[c->n_damaged++] = c->from;

        if (s && s->raft &&
            (all_are_damaged(c, s) || io_now(io) >= usec_add(c->damaged_usec, UNREPAIRED_USEC))) {
                c->n_damaged = 0;
                shard_on_unrepaired(s);
        }
}

/* A transfer leaves out what the store has, but repeats what is only in the Raft log, which stays until the
 * installation. Moving the log to the store therefore makes the next attempt smaller by as much. */
static void receipt_make_room(const struct receipt *c) {
        const struct shard *s = broker_find_shard(c->ships->broker, c->number);

        if (s && s->raft && !shard_is_damaged(s))
                cleaner_flush_applied(s->cleaner);
}

/* The next offer begins again. */
static void receipt_failed(struct receipt *c, int error, const char *what) {
        struct broker *b = c->ships->broker;
        const bool is_news = error != c->failure;
        const bool lacks_room = error == -ENOSPC || error == -EDQUOT;

        if (lacks_room)
                ship_room_on_files(c->room, (c->sink ? ship_sink_left_bytes(c->sink) : 0) ?: 1);
        receipt_end_sink(c);
        c->is_installing = false;
        c->replaces_store |= error == -EXDEV;
        if (error == -EXDEV || error == -EAGAIN || error == -ECONNRESET || error == -ETIMEDOUT ||
            error == -ENOTCONN || error == -ECANCELED || error == -ESTALE || error == -ENOMEM)
                return; /* it is asked again */

        c->failure = error;
        if (is_news)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CATCH_UP_FAILED,
                      FIELDS(FIELD_SHARD(c->number), FIELD_ERROR(error)),
                      "Catch-up of shard %" PRIu64 " from node %" PRIu64
                      " failed and will be retried: %s: %s",
                      c->number,
                      c->from,
                      what,
                      strerrordesc_np(-error));
        if (error == -EBADMSG)
                receipt_note_damage(c);
        if (lacks_room) {
                /* Try again to keep the local store, because pruning also removes the messages that
                 * kept its packs from being mixed with the sender's. */
                c->replaces_store = false;
                c->awaits_room = !ship_room_has_come(c->room);
                c->pause_usec = MIN(MAX(2 * c->pause_usec, ROOM_USEC), ROOM_USEC_MAX);
                c->retry_usec = usec_add(io_now(b->io), c->pause_usec);
                receipt_make_room(c);
        }
}

static void receipt_install(struct receipt *c) {
        struct io *io = c->ships->broker->io;
        struct shard *s = broker_find_shard(c->ships->broker, c->number);
        int r;

        c->is_waiting = false;
        r = s ? shard_install(s, &c->snapshot) : -ECANCELED;
        if (r == -EAGAIN) {
                r = io_timer_set(io, &c->timer, usec_add(io_now(io), INSTALL_RETRY_USEC));
                c->is_waiting = r >= 0;
        } else if (r >= 0)
                c->is_installing = true;
        if (r < 0)
                receipt_failed(c, r, "installing the received files");
}

static void receipt_on_timer(struct io_timer *t, void *userdata) {
        struct receipt *c = userdata;

        (void) t;
        receipt_install(c);
        broker_settle(c->ships->broker);
}

static void on_received(void *userdata, struct ship_received *received) {
        struct receipt *c = userdata;
        const bool has_all = received->has_all; /* it goes with the sink */
        uint64_t done_bytes;

        ship_sink_progress(c->sink, &done_bytes, &c->n_bytes);
        c->has_corrupt_packs = received->has_corrupt_packs;
        c->snapshot = (struct shard_snapshot){
                .last_index = received->last_index,
                .last_term = received->last_term,
                .joins = received->joins,
                .checkpoint_index = received->checkpoint_index,
                .checkpoint_hash = received->checkpoint_hash,
                .checkpoint_log_start_index = received->checkpoint_log_start_index,
                .state = TAKE_PTR(received->state),
        };
        c->sink = ship_sink_free(c->sink);
        if (has_all)
                receipt_done(c, "nothing was missing");
        else
                receipt_install(c);
}

static void on_failed(void *userdata, int error, const char *what) {
        struct receipt *c = userdata;
        struct broker *b = c->ships->broker;
        struct shard *s = broker_find_shard(b, c->number);

        receipt_failed(c, error, what);
        if (error == -EIO && s)
                shard_stop_for(s, error, what); /* what a failed sync leaves behind nobody knows */
}

static void on_event_done(void *userdata) {
        const struct receipt *c = userdata;

        broker_settle(c->ships->broker);
}

static int sink_call(void *userdata,
                     struct peer_call *call,
                     enum frame_type type,
                     const void *message,
                     usec_t timeout_usec) {
        const struct receipt *c = userdata;

        return peers_call(
                c->ships->broker->peers, c->from, call, type, message, NULL, 0, timeout_usec);
}

static void sink_cancel(void *userdata, struct peer_call *call) {
        (void) userdata;
        peers_call_cancel(call);
}

static usec_t sink_round_trip_usec(void *userdata) {
        const struct receipt *c = userdata;

        return peers_round_trip_usec(c->ships->broker->peers, c->from);
}

static const struct ship_sink_events sink_events = {
        .on_received = on_received,
        .on_failed = on_failed,
        .call = sink_call,
        .cancel = sink_cancel,
        .round_trip_usec = sink_round_trip_usec,
        .on_event_done = on_event_done,
};

/* Corruption in the log says nothing against the store. But if the log was not always synced, the others may
 * have lost entries that it holds, and a corrupt log cannot show that. */
static bool keeps_store(const struct shard *s) {
        const struct store *store = shard_log_store(s->log);

        if (s->is_overruled)
                return false;
        return !shard_may_lose_entries(s) ||
               (shard_sound_index(s) >= store->last_index &&
                (!shard_is_pruned(s) ||
                 store->pruned_term == raft_term(s->raft))); /* R5 of ship-room.h */
}

/* Begins, where nothing is under way. Return: 0; negative errno. */
static int receipt_begin(struct receipt *c, struct shard *s) {
        struct broker *b = c->ships->broker;
        const uint64_t commit_index = raft_commit_index(s->raft);
        uint64_t commit_term;

        if (raft_term_of(s->raft, commit_index, &commit_term) < 0)
                commit_term = 0;
        if (c->awaits_room && ship_room_has_come(c->room))
                c->pause_usec = 0;
        c->is_done = c->awaits_room = false;
        ship_room_on_attempt(c->room);
        c->n_bytes = 0;
        c->begun_usec = io_now(b->io);
        return ship_sink_new(
                &(struct ship_sink_config){
                        .io = b->io,
                        .dir = s->dir,
                        .shard = s->number,
                        .term = c->term,
                        .has_index =
                                shard_is_pruned(s) && !keeps_store(s) ? 0 : shard_sound_index(s),
                        .commit_index = commit_index,
                        .commit_term = commit_term,
                        .reserve_bytes = b->shard_config.reserve_bytes,
                        .store = shard_log_store(s->log),
                        .keeps_store = keeps_store(s) && !c->replaces_store,
                        .tracer = b->tracer,
                },
                &sink_events,
                c,
                &c->sink);
}

static struct receipt *receipt_find(const struct ships *ships, uint64_t number) {
        LIST_FOREACH(&ships->receipts, c, struct receipt, link)
                if (c->number == number)
                        return c;

        return NULL;
}

static bool receipt_is_under_way(const struct receipt *c) {
        return c->sink || c->is_waiting || c->is_installing;
}

/* Whether what a leader offers may be begun now. */
static bool receipt_may_begin(const struct receipt *c, uint64_t from, uint64_t term) {
        if (receipt_is_under_way(c))
                return false;

        /* Of another one it may be less. */
        return c->from != from || c->term != term ||
               io_now(c->ships->broker->io) >= c->retry_usec ||
               (c->awaits_room && ship_room_has_come(c->room));
}

/* What fails is left for the next start. */
static void receipt_watch(struct receipt *c) {
        struct io *io = c->ships->broker->io;

        (void) io_timer_set(io, &c->unwanted, usec_add(io_now(io), UNWANTED_USEC));
}

static int run_removal(struct io_job *job) {
        const struct receipt *c = CONTAINER_OF(job, struct receipt, removal);

        return incoming_remove(job->io, c->dir);
}

static void on_removed(struct io_job *job, int r) {
        (void) job;
        (void) r;
}

static void receipt_on_unwanted(struct io_timer *t, void *userdata) {
        struct receipt *c = userdata;
        const struct shard *s = broker_find_shard(c->ships->broker, c->number);

        (void) t;
        if (c->ships->is_stopping || !s)
                return;
        if (s->raft && raft_leader(s->raft) != 0 && !c->is_installing) {
                ship_room_on_files(c->room, 0);
                if (!receipt_is_under_way(c)) {
                        io_submit(c->ships->broker->io, IO_LANE_BACKGROUND, &c->removal);
                        return;
                }
                if (!c->sink || ship_sink_stop(c->sink))
                        receipt_end_sink(c);
        }
        receipt_watch(c);
}

static struct receipt *receipt_new(struct ships *ships, const struct shard *s) {
        struct receipt *c;

        c = new0(struct receipt, 1);
        if (c)
                c->room = ship_room_new(ships->broker, s->number);
        if (!c || !c->room)
                return mem_free(c);

        c->ships = ships;
        c->number = s->number;
        c->dir = s->dir;
        c->timer = (struct io_timer){ .on_timer = receipt_on_timer, .userdata = c };
        c->unwanted = (struct io_timer){ .on_timer = receipt_on_unwanted, .userdata = c };
        c->removal = (struct io_job){ .run = run_removal, .done = on_removed };
        list_append(&ships->receipts, &c->link);
        receipt_watch(c);
        return c;
}

void ship_on_stalled(struct ships *ships, const struct shard *s) {
        const struct receipt *c = receipt_find(ships, s->number);

        if (c)
                ship_room_on_stalled(c->room);
}

uint64_t ships_missing_bytes(const struct ships *ships) {
        uint64_t n_bytes = 0;

        LIST_FOREACH(&ships->receipts, c, struct receipt, link)
                if (!receipt_is_under_way(c))
                        n_bytes += ship_room_needed_bytes(c->room);
        return n_bytes > 0 ? ship_room_missing_bytes(broker_metadata(ships->broker), n_bytes) : 0;
}

void ship_on_installed(struct ships *ships, struct shard *s) {
        struct receipt *c;

        assert(ships);
        assert(s);

        c = receipt_find(ships, s->number);
        if (!c || !c->is_installing)
                return;
        /* A third replica may have what the leader lacks. */
        if (s->install_result == 0 && c->has_corrupt_packs)
                scrubber_request(ships->broker->scrubber);
        if (s->install_result >= 0)
                receipt_done(c, s->install_result == 0 ? "files installed" : "nothing was missing");
        else
                receipt_failed(c, s->install_result, "installing the received files");
}

void handle_catch_up_offer(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpOfferRequest *q = NULL;
        Drmq__Proto__CatchUpOfferResponse m = DRMQ__PROTO__CATCH_UP_OFFER_RESPONSE__INIT;
        struct ships *ships = r->broker->ships;
        struct shard *s;
        struct receipt *c;
        int e;

        if (!request_unpack(r, &drmq__proto__catch_up_offer_request__descriptor, (void **) &q))
                return;
        s = broker_find_shard(r->broker, q->shard);
        if (!s || !s->raft || raft_term(s->raft) != q->term ||
            raft_leader(s->raft) != r->peer_node_id || shard_is_leader(s)) {
                request_fail(
                        r,
                        DRMQ_ERROR_BUSY,
                        "This node does not recognize the sender as the shard's leader; try again");
                return;
        }
        c = receipt_find(ships, q->shard);
        if (!c)
                c = receipt_new(ships, s);
        if (!c) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (s->heals || io_job_is_pending(&c->removal)) {
                request_fail(
                        r,
                        DRMQ_ERROR_BUSY,
                        s->heals ? "Individual entries are being repaired; try again"
                                 : "Files from an earlier catch-up are being removed; try again");
                return;
        }
        receipt_watch(c);

        if (c->sink && (c->from != r->peer_node_id || c->term != q->term)) {
                /* What it has goes on under the new leader. */
                if (!ship_sink_stop(c->sink)) {
                        request_fail(
                                r,
                                DRMQ_ERROR_BUSY,
                                "Files from a previous leader are still being written; try again");
                        return;
                }
                receipt_end_sink(c);
        }
        if (receipt_may_begin(c, r->peer_node_id, q->term) &&
            !(c->is_done && c->offer == q->offer)) {
                c->from = r->peer_node_id;
                c->term = q->term;
                e = receipt_begin(c, s);
                if (e < 0) {
                        request_fail(r, DRMQ_ERROR_BUSY, "%s", strerrordesc_np(-e));
                        return;
                }
        }
        if (receipt_is_under_way(c))
                c->offer = q->offer;

        m.is_installed = c->is_done && c->offer == q->offer;
        m.last_index = shard_log_last_index(s->log);
        if (c->sink)
                ship_sink_progress(c->sink, &m.done_bytes, &m.bytes);
        request_answer(r, &m, NULL, 0, NULL, 0);
}

/* ---- Reading what is held ---- */

static void source_answer(void *userdata, void *ask, const struct ship_answer *a) {
        struct request *r = ask;

        (void) userdata;
        if (a->error != DRMQ_ERROR_NONE)
                request_fail(r, a->error, "%s", a->text);
        else
                request_answer(r, a->message, a->table, a->table_bytes, a->body, a->body ? 1 : 0);
}

static void source_on_event_done(void *userdata) {
        broker_settle(userdata);
}

void handle_catch_up_open(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpOpenRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__catch_up_open_request__descriptor, (void **) &q))
                return;
        if (q->wants_deletions) {
                const struct ships *ships = r->broker->ships;
                const struct receipt *c = receipt_find(ships, q->shard);

                if (c)
                        ship_room_answer(
                                c->room,
                                r,
                                q,
                                offer_find(ships, q->shard, r->peer_node_id, r->peer_incarnation));
                else
                        request_fail(r,
                                     DRMQ_ERROR_NOT_LEADER,
                                     "This node is not the leader of the shard");
                return;
        }
        ship_source_open(r->broker->ships->source,
                         broker_find_shard(r->broker, q->shard),
                         r->peer_node_id,
                         q,
                         r);
}

void handle_catch_up_read(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpReadRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__catch_up_read_request__descriptor, (void **) &q))
                return;
        ship_source_read(r->broker->ships->source, r->peer_node_id, q, r);
}

void handle_catch_up_close(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__CatchUpCloseRequest *q = NULL;

        if (!request_unpack(r, &drmq__proto__catch_up_close_request__descriptor, (void **) &q))
                return;
        ship_source_close(r->broker->ships->source, r->peer_node_id, q, r);
}

/* ---- Life ---- */

static void on_copy_timer(struct io_timer *t, void *userdata) {
        struct broker *b = userdata;
        const size_t first = (uint32_t) io_random_u64(b->io); /* so that no shard starves */

        (void) t;
        for (size_t i = 0; i < b->n_shards; i++)
                shard_on_room(b->shards[(first + i) % b->n_shards]);
        broker_settle(b);
}

int ships_new(struct broker *b, uint64_t bytes_per_second, struct ships **ret) {
        _cleanup_(ships_freep) struct ships *ships = NULL;
        int r;

        assert(b);
        assert(ret);

        ships = new0(struct ships, 1);
        if (!ships)
                return -ENOMEM;
        ships->broker = b;
        ships->copy_timer = (struct io_timer){ .on_timer = on_copy_timer, .userdata = b };
        list_init(&ships->offers);
        list_init(&ships->receipts);
        r = ship_source_new(
                b->io, bytes_per_second, source_answer, source_on_event_done, b, &ships->source);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(ships);
        return 0;
}

struct ships *ships_free(struct ships *ships) {
        if (!ships)
                return NULL;

        io_timer_cancel(ships->broker->io, &ships->copy_timer);
        LIST_FOREACH(&ships->offers, o, struct offer, link)
                offer_free(o);
        LIST_FOREACH(&ships->receipts, c, struct receipt, link)
                receipt_free(c);
        ship_source_free(ships->source);
        return mem_free(ships);
}

void ship_forget(struct ships *ships, const struct shard *s) {
        assert(ships);
        assert(s);

        LIST_FOREACH(&ships->offers, o, struct offer, link)
                if (o->number == s->number)
                        offer_free(o);
        LIST_FOREACH(&ships->receipts, c, struct receipt, link)
                if (c->number == s->number)
                        receipt_free(c);
        ship_source_forget(ships->source, s);
}

bool ships_may_copy(struct ships *ships) {
        const usec_t free_usec = ship_source_free_usec(ships->source);

        /* Without memory for a timer, the entries are not held back. */
        return free_usec <= io_now(ships->broker->io) ||
               io_timer_set(ships->broker->io, &ships->copy_timer, free_usec) < 0;
}

void ships_on_copied(struct ships *ships, uint64_t n_bytes) {
        ship_source_charge(ships->source, n_bytes);
}

uint64_t ships_sent_bytes(const struct ships *ships) {
        return ship_source_sent_bytes(ships->source);
}

void ships_set_rate(struct ships *ships, uint64_t bytes_per_second) {
        assert(ships);
        ship_source_set_rate(ships->source, bytes_per_second);
}

void ships_stop(struct ships *ships) {
        assert(ships);

        ships->is_stopping = true;
        LIST_FOREACH(&ships->offers, o, struct offer, link)
                offer_free(o);
        LIST_FOREACH(&ships->receipts, c, struct receipt, link)
                receipt_end_sink(c);
}
