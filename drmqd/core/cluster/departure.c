/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cluster/departure.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/shard/shard-scrub.h"

/* A small shard is verified in milliseconds, so the interval begins short and grows. */
#define POLL_USEC_MIN (5 * USEC_PER_MSEC)
#define POLL_USEC_MAX (250 * USEC_PER_MSEC)
#define CALL_USEC (10 * USEC_PER_SEC)
/* A shorter wait is not reported. */
#define NOTICEABLE_USEC USEC_PER_SEC
/* If no check has been made for this long, the change was cancelled, or this node stopped leading. */
#define CURRENT_USEC (5 * USEC_PER_SEC)
/* The outcome is reported for this long, so that a command that waits for the change can see it. */
#define OUTCOME_USEC (10 * USEC_PER_SEC)

struct remaining {
        struct raft_member member;
        struct peer_call call;
        struct verify_status status;
        usec_t progress_usec;
};

struct departure {
        struct broker *broker;
        uint64_t members_index;
        usec_t begun_usec, checked_usec;
        bool has_logged_wait, has_logged_end;
        struct departure_status status;
        unsigned n;
        struct remaining voters[RAFT_VOTERS_MAX];
};

struct departure *departure_free(struct departure *d) {
        for (unsigned i = 0; d && i < d->n; i++)
                peers_call_cancel(&d->voters[i].call);
        return mem_free(d);
}

static bool is_voter(const struct raft_membership *m, const struct raft_member *k) {
        const struct raft_member *found = membership_find(m, k->node_id, k->incarnation);

        return found && found->flags & RAFT_VOTER;
}

static bool is_up(const struct broker *b, const struct raft_member *m) {
        return peers_life_is_up(b->peers, m->node_id, m->incarnation);
}

static bool drops_live_voter(const struct broker *b,
                             const struct shard *s,
                             const struct raft_membership *next) {
        const struct raft_membership *current = raft_membership(s->raft);

        for (const struct raft_member *m = current->members; m < current->members + current->n; m++)
                if (m->flags & RAFT_VOTER && !is_voter(next, m) && is_up(b, m))
                        return true;
        return false;
}

/* Whether @d is about this change. */
static bool
is_current(const struct departure *d, const struct shard *s, const struct raft_membership *next) {
        unsigned n = 0;

        if (!d || d->members_index != raft_membership(s->raft)->index ||
            io_now(s->io) >= usec_add(d->checked_usec, CURRENT_USEC))
                return false;
        for (unsigned i = 0; i < d->n; i++)
                if (!is_voter(next, &d->voters[i].member))
                        return false;
        for (unsigned i = 0; i < next->n; i++)
                n += (next->members[i].flags & RAFT_VOTER) != 0;
        return n == d->n;
}

static struct departure *
departure_new(struct broker *b, const struct shard *s, const struct raft_membership *next) {
        struct departure *d = new0(struct departure, 1);

        if (!d)
                return NULL;
        d->broker = b;
        d->members_index = raft_membership(s->raft)->index;
        d->begun_usec = io_now(b->io);
        for (unsigned i = 0; i < next->n && d->n < RAFT_VOTERS_MAX; i++)
                if (next->members[i].flags & RAFT_VOTER)
                        d->voters[d->n++] = (struct remaining){ .member = next->members[i],
                                                                .progress_usec = d->begun_usec };
        return d;
}

/* ---- Asking the remaining voters ---- */

static void note(const struct departure *d, struct remaining *v, struct verify_status status) {
        if (status.progress != v->status.progress || v->status.state != VERIFY_RUNNING)
                v->progress_usec = io_now(d->broker->io);
        v->status = status;
}

static void on_response(struct peer_call *c, int error, const struct frame *response) {
        _cleanup_(message_freep) Drmq__Proto__VerifyResponse *m = NULL;
        struct remaining *v = CONTAINER_OF(c, struct remaining, call);
        const struct departure *d = c->userdata;
        const enum verify_state before = v->status.state;

        if (error < 0 || response->type != FRAME_VERIFY ||
            message_unpack(response_descriptor(FRAME_VERIFY), response->header, (void **) &m) < 0 ||
            m->state > VERIFY_UNREPAIRABLE)
                return;

        note(d, v, (struct verify_status){ (enum verify_state) m->state, m->progress });
        if (v->status.state != before)
                drive_touch(d->broker->drive);
}

static void ask(struct departure *d, struct shard *s, struct remaining *v) {
        Drmq__Proto__VerifyRequest q = DRMQ__PROTO__VERIFY_REQUEST__INIT;
        struct broker *b = d->broker;

        if (v->member.node_id == s->node_id) {
                note(d, v, scrubber_verify(b->scrubber, s, d->members_index));
                return;
        }
        if (peer_call_is_pending(&v->call))
                return;

        q.shard = s->number;
        q.incarnation = v->member.incarnation;
        q.members_index = d->members_index;
        v->call = (struct peer_call){ .on_done = on_response, .userdata = d };
        (void) peers_call(b->peers, /* if it fails, the next check tries again */
                          v->member.node_id,
                          &v->call,
                          FRAME_VERIFY,
                          &q,
                          /* table= */ NULL,
                          /* table_bytes= */ 0,
                          CALL_USEC);
}

/* ---- Deciding ---- */

enum standing {
        STANDING_INTACT,
        STANDING_RUNNING,
        STANDING_UNREPAIRABLE,
        STANDING_DOWN,
        STANDING_STALLED,
        _STANDING_MAX,
};

/* Why a change goes ahead without an intact replica on a node. */
static const char *const excuses[_STANDING_MAX] = {
        [STANDING_UNREPAIRABLE] = "has corrupt data that no reachable replica can repair",
        [STANDING_DOWN] = "is down, so its replica was not verified",
        [STANDING_STALLED] = "has not managed to verify and repair its replica",
};

static enum standing standing_of(const struct departure *d, const struct remaining *v) {
        const struct broker *b = d->broker;

        if (!is_up(b, &v->member))
                return STANDING_DOWN;
        if (v->status.state != VERIFY_RUNNING)
                return v->status.state == VERIFY_INTACT ? STANDING_INTACT : STANDING_UNREPAIRABLE;
        return io_now(b->io) < usec_add(v->progress_usec, DEPARTURE_STALLED_USEC)
                       ? STANDING_RUNNING
                       : STANDING_STALLED;
}

static void finish(struct departure *d, const struct shard *s) {
        d->status = (struct departure_status){};
        for (const struct remaining *v = d->voters; v < d->voters + d->n; v++) {
                const enum standing standing = standing_of(d, v);

                if (standing == STANDING_DOWN || standing == STANDING_STALLED)
                        d->status.unverified_node = v->member.node_id;
                if (excuses[standing] && !d->has_logged_end)
                        trace(s->tracer,
                              LOG_WARNING,
                              DRMQ_MESSAGE_DROPPED_UNVERIFIED,
                              FIELDS(FIELD_SHARD(s->number)),
                              "Shard %" PRIu64 " drops a replica although node %" PRIu64 " %s",
                              s->number,
                              v->member.node_id,
                              excuses[standing]);
        }
        d->has_logged_end = true;
}

static void keep_waiting(struct departure *d, const struct shard *s, struct departure_status why) {
        if (d->checked_usec < usec_add(d->begun_usec, NOTICEABLE_USEC))
                return;
        if (!d->has_logged_wait)
                trace(s->tracer,
                      LOG_NOTICE,
                      DRMQ_MESSAGE_MEMBERS_CHANGING,
                      FIELDS(FIELD_SHARD(s->number)),
                      "Shard %" PRIu64
                      " keeps a departing replica until the remaining ones have been verified",
                      s->number);
        d->has_logged_wait = true;
        d->status = why;
}

usec_t departure_check(struct departure **d,
                       struct broker *b,
                       struct shard *s,
                       const struct raft_membership *next) {
        uint64_t last_node[_STANDING_MAX] = {};
        unsigned n_intact = 0;
        struct departure *x;

        if (!drops_live_voter(b, s, next))
                return 0;
        if (!is_current(*d, s, next)) {
                departure_free(*d);
                *d = departure_new(b, s, next);
        }
        x = *d;
        if (!x)
                return POLL_USEC_MAX;

        x->checked_usec = io_now(b->io);
        for (struct remaining *v = x->voters; v < x->voters + x->n; v++) {
                enum standing standing = standing_of(x, v);

                if (standing == STANDING_DOWN) { /* it starts again when it is back */
                        v->status.state = VERIFY_RUNNING;
                        v->progress_usec = x->checked_usec;
                } else
                        ask(x, s, v);
                standing = standing_of(x, v);
                last_node[standing] = v->member.node_id;
                n_intact += standing == STANDING_INTACT;
        }

        if (last_node[STANDING_RUNNING] == 0 &&
            (last_node[STANDING_STALLED] == 0 || 2 * n_intact > x->n)) {
                finish(x, s);
                return 0;
        }
        keep_waiting(
                x,
                s,
                (struct departure_status){
                        .awaited_node = last_node[STANDING_RUNNING] ?: last_node[STANDING_STALLED],
                        .is_stalled = last_node[STANDING_RUNNING] == 0,
                });
        return MIN(POLL_USEC_MIN + (x->checked_usec - x->begun_usec) / 4, POLL_USEC_MAX);
}

void departure_help_learners(struct broker *b, struct shard *s) {
        const struct raft_membership *m = raft_membership(s->raft);
        bool has_learner = false;

        for (unsigned i = 0; i < m->n; i++)
                has_learner |= m->members[i].flags == RAFT_LEARNER && is_up(b, m->members + i);
        if (has_learner && s->number != SHARD_METADATA &&
            (shard_is_damaged(s) || (s->has_failed_read && !shard_has_others(s))) &&
            scrubber_verify(b->scrubber, s, m->index).state == VERIFY_UNREPAIRABLE)
                shard_accept_loss(s);
}

struct departure_status departure_status(const struct departure *d) {
        struct departure_status status;

        if (!d || io_now(d->broker->io) >=
                          usec_add(d->checked_usec,
                                   d->status.awaited_node != 0 ? CURRENT_USEC : OUTCOME_USEC))
                return (struct departure_status){};
        status = d->status;
        for (const struct remaining *v = d->voters; v < d->voters + d->n; v++)
                if (v->status.state == VERIFY_RUNNING)
                        status.progress_usec = MAX(status.progress_usec, v->progress_usec);
        return status;
}
