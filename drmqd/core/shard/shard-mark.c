/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/shard-mark.h"

#include <inttypes.h>

#include "base/messages.h"
#include "drmqd/core/shard/shard-internal.h"

/* With a relaxed log.sync, an ordinary power failure takes acknowledged entries too. If that cost the replicas their
 * votes, a shard might never elect a leader again. */
static bool may_lose_entries(const struct shard *s) {
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        return stats.sync_interval_usec > 0 ||
               (stats.weak_index > 0 && stats.weak_index >= shard_log_last_index(s->log));
}

void shard_on_mark(struct shard *s,
                   uint64_t from,
                   uint64_t node_id,
                   uint64_t incarnation,
                   struct raft_mark mark) {
        if (!s->raft || s->has_failed || (node_id == s->node_id && may_lose_entries(s)) ||
            !raft_on_mark(s->raft, io_now(s->io), node_id, incarnation, mark))
                return;

        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(mark.index)),
              "Shard %" PRIu64 " was rolled back: according to node %" PRIu64
              ", this node has acknowledged entry %" PRIu64
              ", which it no longer has. It will not vote until it has caught up",
              s->number,
              from,
              mark.index);
        shard_act(s);
}
