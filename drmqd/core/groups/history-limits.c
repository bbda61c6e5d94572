/* SPDX-License-Identifier: Apache-2.0 */

#include "drmqd/core/groups/history-limits.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"

/* A full disk is freed only after checkpoints, and those of all shards must fit into its reserve. */
#define RESERVE_SHARES 256u

static void
count_run(const struct run_observer *o, const struct run_key *key, const struct run_record *r) {
        const struct shard *s = o->shard;
        struct broker *b = o->broker;

        if (shard_is_leader(o->shard))
                task_metrics_add(
                        &b->metrics.tasks, broker_metadata_state(b), &s->state->groups, key, r);
}

/* A leader whose replica of shard 0 lags must not bring back older settings, because a lower limit removes records. */
static struct history_limits wanted_limits(const struct broker *b, const struct shard *s) {
        const struct state *metadata = broker_metadata_state(b);
        const uint64_t time_ms = (uint64_t) MAX(metadata->time_ms, INT64_C(1));
        struct history_limits l = s->state->groups.history.limits;

        if (l.as_of_ms == 0 ||
            (metadata->cluster.n_setting_changes == b->n_setting_changes && time_ms >= l.as_of_ms))
                l = (struct history_limits){ b->history_bytes, b->history_age_ms, time_ms, false };
        l.is_short = shard_lacks_room(s) || !shard_log_has_room(s->log, ROOM_ORDINARY, 0);
        if (l.is_short)
                l.max_bytes = MIN(l.max_bytes, b->shard_config.reserve_bytes / RESERVE_SHARES + 1);
        return l;
}

/* Shares matter only near the limit. */
static bool needs_shares(const struct run_history *h, uint64_t max_bytes) {
        return !h->has_shares && max_bytes > 0 &&
               (h->n_bytes > HISTORY_BYTES_DEFAULT / 64 || max_bytes < HISTORY_BYTES_DEFAULT);
}

bool history_prepare(struct broker *b, struct shard *s, struct byte_writer *w) {
        struct run_history *h = &s->state->groups.history;
        const struct history_limits l = wanted_limits(b, s);

        h->observer = (struct run_observer){ count_run, b, s };
        if (needs_shares(h, l.max_bytes))
                run_history_write_shares(w ?: coordinator_write(s->coordinator));
        if (l.max_bytes != h->limits.max_bytes ||
            (l.max_bytes > 0 &&
             (l.max_age_ms != h->limits.max_age_ms || l.is_short != h->limits.is_short)))
                run_history_write_limits(w ?: coordinator_write(s->coordinator), &l);
        return l.max_bytes > 0 && !l.is_short;
}

void history_follow_limits(struct broker *b, struct shard *s) {
        struct run_history *h = &s->state->groups.history;

        if (h->n_bytes == 0 || b->stage != BROKER_SERVING || !shard_is_writable(s) ||
            s->is_stopping || wanted_limits(b, s).max_bytes >= h->n_bytes ||
            io_now(b->io) < h->logged_usec + USEC_PER_SEC)
                return;
        h->logged_usec = io_now(b->io);
        (void) history_prepare(b, s, /* w= */ NULL);
}
