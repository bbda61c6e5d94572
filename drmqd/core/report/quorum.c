/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/quorum.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/format.h"
#include "base/messages.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "raft/membership.h"

/* An election with one split vote takes up to four election timeouts. The minimum leaves a restarted node
 * time to reconnect if the timeout is configured to be short. */
#define GRACE_TIMEOUTS 5u
#define GRACE_USEC_MIN (3 * USEC_PER_SEC)

/* A replica that is still to be added, or that is about to be dropped, has no leader even if the shard has. */
static bool expects_leader(const struct broker *b, const struct shard *s) {
        const struct cluster_shard *placement =
                cluster_shard(&broker_metadata_state(b)->cluster, s->number);

        return s->raft && !s->has_failed &&
               membership_find(raft_membership(s->raft), s->node_id, s->incarnation) &&
               (s->number == SHARD_METADATA || !placement ||
                cluster_shard_has(placement, s->node_id));
}

/* Whole seconds are precise enough for an outage. */
static const char *format_outage(char dest[static FORMAT_MAX], usec_t usec) {
        return format_duration(dest, usec - usec % USEC_PER_SEC);
}

static void log_loss(const struct broker *b, const struct shard *s, usec_t usec) {
        const struct raft_membership *m = raft_membership(s->raft);
        char duration[FORMAT_MAX], absent[256] = "";
        unsigned n_voters = 0, n_reachable = 0;

        for (unsigned i = 0; i < m->n; i++) {
                const struct raft_member *voter = m->members + i;
                const size_t n = strlen(absent);

                if (!(voter->flags & (RAFT_VOTER | RAFT_VOTER_OLD)))
                        continue;
                n_voters++;
                if (peers_life_is_up(b->peers, voter->node_id, voter->incarnation))
                        n_reachable++;
                else
                        (void) snprintf(absent + n,
                                        sizeof(absent) - n,
                                        "%s node %" PRIu64,
                                        n > 0 ? "," : "; missing:",
                                        voter->node_id);
        }
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_QUORUM_LOST,
              FIELDS(FIELD_SHARD(s->number)),
              "Shard %" PRIu64 " has no quorum, so writes wait or time out: no leader for %s, "
              "%u of %u voters reachable%s",
              s->number,
              format_outage(duration, usec),
              n_reachable,
              n_voters,
              absent);
}

static void log_recovery(const struct broker *b, const struct shard *s, usec_t usec) {
        char duration[FORMAT_MAX];

        trace(b->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_QUORUM_RESTORED,
              FIELDS(FIELD_SHARD(s->number), FIELD_TERM(raft_term(s->raft))),
              "Shard %" PRIu64 " has a quorum again after %s: node %" PRIu64 " is the leader",
              s->number,
              format_outage(duration, usec),
              raft_leader(s->raft));
}

/* Returns when the shard must be checked again, or USEC_INFINITY. */
static usec_t check_shard(const struct broker *b, struct shard *s) {
        usec_t since, due;

        if (s->vitals.lost_usec == 0) {
                if (s->outage_usec > 0 && s->raft)
                        log_recovery(b, s, usec_sub(io_now(b->io), s->outage_usec));
                s->outage_usec = 0;
                return USEC_INFINITY;
        }
        if (s->outage_usec > 0 || !expects_leader(b, s))
                return USEC_INFINITY;

        /* The time that this node spent recovering its logs does not count. */
        since = MAX(s->vitals.lost_usec, b->ready_usec);
        due = usec_add(since,
                       MAX(GRACE_TIMEOUTS * b->shard_config.election_timeout_usec, GRACE_USEC_MIN));
        if (io_now(b->io) < due)
                return due;

        s->outage_usec = since;
        log_loss(b, s, io_now(b->io) - since);
        return USEC_INFINITY;
}

void quorum_settle(struct broker *b) {
        usec_t due = USEC_INFINITY;

        for (size_t i = 0; b->stage == BROKER_SERVING && i < b->n_shards; i++) {
                const usec_t shard_due = check_shard(b, b->shards[i]);

                due = MIN(due, shard_due);
        }

        if (due != USEC_INFINITY) /* without memory, the next event tries again */
                (void) io_timer_set(b->io, &b->quorum_timer, due);
        else if (heap_node_is_linked(&b->quorum_timer.node))
                io_timer_cancel(b->io, &b->quorum_timer);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        broker_settle(userdata);
}

void quorum_init(struct broker *b) {
        b->quorum_timer = (struct io_timer){ .on_timer = on_timer, .userdata = b };
}

void quorum_done(struct broker *b) {
        io_timer_cancel(b->io, &b->quorum_timer);
}
