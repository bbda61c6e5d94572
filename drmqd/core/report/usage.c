/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/usage.h"

#include "base/alloc.h"
#include "base/queue-config.h"
#include "drmqd/core/groups/queue-sync.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/guessed.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/positions/starts.h"
#include "state/groups/settings/group-stored.h"
#include "state/groups/settings/reserved.h"

/* Returns what the group is doing with its oldest unfinished message. */
static const char *oldest_state(const struct group *g) {
        const struct waiting *w = group_waiting(g, g->first_offset);
        struct offsets *pending = delays_pending(&g->groups->delays, g->partition->id);

        if (group_lease(g, g->first_offset))
                return "leased";
        if (w && w->state != WAITING_READY)
                return w->state == WAITING_DYING ? "dying"
                       : waiting_has_failed(w)   ? "backing-off"
                                                 : "delayed";
        if (pending && offsets_has(pending, g->first_offset))
                return "delayed";
        if (group_is_paused(g))
                return "paused";
        return w ? "waiting" : "new";
}

struct listing {
        Drmq__Proto__PartitionStatus *status;
        size_t n_allocated;
        uint64_t lowest_offset;
};

static int add_reader(struct listing *l, char *name, uint64_t offset, const char *state) {
        if (!grow(l->status->reader, l->n_allocated, l->status->n_reader + 1))
                return -ENOMEM;
        l->status->reader[l->status->n_reader++] = name;
        if (offset < l->lowest_offset) {
                l->lowest_offset = offset;
                l->status->slowest_reader = name;
                l->status->slowest_offset = offset;
                l->status->slowest_state = (char *) state;
        }
        return 0;
}

void usage_count_queue(const struct broker *b,
                       const struct shard *s,
                       uint64_t partition_id,
                       Drmq__Proto__QueueCounts *ret) {
        const struct partition *p = state_partition(s->state, partition_id);
        struct group *g = groups_find(&s->state->groups, partition_id, QUEUE_GROUP);
        struct offsets *pending = delays_pending(&s->state->groups.delays, partition_id);
        struct job_counts c = {};

        if (g)
                c = shard_job_counts(s, g);
        else {
                const uint64_t n = shard_offset_lag(s, p, 0);

                c.n_delayed = pending ? offsets_count(pending, 0, OFFSET_MAX) : 0;
                c.n_ready = n - MIN(n, c.n_delayed);
        }
        drmq__proto__queue_counts__init(ret);
        ret->is_group_taken = !g && queue_group_is_taken(b, s, partition_id);
        ret->n_in_flight = c.n_running + c.n_retrying + c.n_dying;
        ret->n_delayed = c.n_delayed;
        ret->n_visible = c.n_ready;
}

/* Whether shard 0 stores a limit per key for the group. The shard's own copy is not enough, because
 * it arrives a moment later, and only for a group that has joined. */
static bool limits_keys(const struct state *metadata, const char *group) {
        const uint32_t limit = stored_get(metadata, group, DRMQ_GROUP_PER_KEY).value;

        return limit > 0 && limit != DRMQ_GROUP_OFF;
}

bool usage_has_keyed_jobs(const struct broker *b, const struct shard *s, uint64_t partition_id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, partition_id);
        const struct partition *p = state_partition(s->state, partition_id);
        char declared[TOPIC_NAME_MAX + 1];
        const char *awaited = NULL; /* a group with a limit that is expected to join */

        if (!p || !tp)
                return false;
        for (struct group *g = groups_first_of(&s->state->groups, p); g; g = group_next_of(g)) {
                if (g->limits.per_key == 0 && !limits_keys(metadata, g->name))
                        continue;

                const struct job_counts counts = shard_job_counts(s, g);

                if (job_counts_sum(&counts) > 0)
                        return true;
        }

        if (queue_name_is_fifo(tp->topic->name) &&
            queue_state_of(tp->topic->policy.configs) == QUEUE_CREATED)
                awaited = QUEUE_GROUP;
        else if (topic_declared_group(tp->topic, declared) && limits_keys(metadata, declared))
                awaited = declared;
        return awaited && !groups_find(&s->state->groups, partition_id, awaited) &&
               shard_offset_lag(s, p, 0) > 0;
}

int usage_fill(const struct broker *b,
               const struct shard *s,
               bool with_readers,
               Drmq__Proto__PartitionStatus *status) {
        const struct partition *p = state_partition(s->state, status->partition_id);
        struct listing l = { .status = status, .lowest_offset = status->next_offset };
        int r = 0;

        status->has_usage = true;
        if (p) {
                status->n_live_messages =
                        MIN(partition_live_messages(p),
                            partition_count_live(
                                    p, /* done= */ NULL, 0, UINT64_MAX, io_wall_ms(s->io)));
                status->live_bytes = partition_live_bytes(s->state, p);
        }
        if (!with_readers)
                return 0;

        status->has_readers =
                shard_knows_its_end(s) && moved_to(s->state, status->partition_id) == 0;
        for (const struct group *g = p ? groups_first_of(&s->state->groups, p) : NULL; g && r >= 0;
             g = group_next_of(g))
                r = add_reader(&l, g->name, g->first_offset, oldest_state(g));
        for (struct map_node *n = state_position_from(s->state, status->partition_id, "");
             n && r >= 0;
             n = map_next(n)) {
                const struct position *x = CONTAINER_OF(n, struct position, by_key);

                if (x->partition_id != status->partition_id)
                        break;
                r = add_reader(&l, x->group, MAX(x->offset, status->first_offset), "uncommitted");
        }

        char guess[TOPIC_NAME_MAX + 1];

        /* Only a guess of RESULT_GROUP_DEFAULT is reported as the slowest reader, because any other
         * guess names a group that is about to join. */
        if (p && p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED &&
            status->first_offset < status->next_offset &&
            guess_is_awaited(b, s, status->partition_id, guess) &&
            streq(guess, RESULT_GROUP_DEFAULT)) {
                status->slowest_reader = (char *) RESULT_GROUP_DEFAULT;
                status->slowest_offset = status->first_offset;
                status->slowest_state = (char *) GUESSED_GROUP_STATE;
        }

        const struct group_start *start = p ? start_lowest(s->state, p) : NULL;

        if (start) {
                status->slowest_reader = start->group;
                status->slowest_offset = p->first_offset;
                status->slowest_state = (char *) "skipped";
        }
        return r;
}
