/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/shard/cleaner/deletions.h"

#include <inttypes.h>

#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/shard/cleaner/cleaner-internal.h"
#include "log/store/gaps.h"

/* ---- The deletions of the replica's own state ---- */

static int add_rule(struct store_rules *rules, const struct partition *p, bool may_evict) {
        const uint64_t evicted_offset = may_evict ? p->cold.local_offset : 0;
        const uint64_t first = MAX(p->first_offset, evicted_offset);
        int r;

        r = store_rules_add_partition(rules, p->id, p->policy.purge_offset);
        if (r >= 0) {
                rules->rules[rules->n_rules - 1].thins_batches =
                        p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED &&
                        p->policy.n_dead > 0 && p->cold.n_extents == 0;
                r = store_rules_add_evicted(rules, evicted_offset);
        }
        if (r >= 0)
                r = store_rules_add_range(rules, evicted_offset, p->first_offset);
        for (size_t i = 0; i < p->policy.n_dead && r >= 0; i++)
                r = store_rules_add_range(
                        rules, MAX(p->policy.dead[i].first, first), p->policy.dead[i].end);
        return r;
}

/* Adds the seed's partitions from *@at on, up to @last_id (I3 of state/topics/moved.h). */
static int
add_held(struct store_rules *rules, const struct seed *seed, size_t *at, uint64_t last_id) {
        int r = 0;

        for (; seed && *at < seed->n_held && seed->held[*at].id <= last_id && r >= 0; ++*at) {
                r = store_rules_add_partition(rules, seed->held[*at].id, /* purge_offset= */ 0);
                if (r >= 0)
                        r = store_rules_add_range(rules, 0, seed->held[*at].first_offset);
        }
        return r;
}

int deletions_of_state(const struct state *state, bool may_evict, struct store_rules *rules) {
        const struct seed *seed = BUG(SPLIT_NO_HOLD) ? NULL : state->moved.seed;
        size_t n_held = 0;
        int r;

        rules->expiry_horizon_ms = state->policies.expiry_horizon_ms;
        r = store_rules_add_partition(rules, PARTITION_OUTCOMES, 0);
        if (r >= 0)
                r = store_rules_add_range(rules, 0, UINT64_MAX);
        for (const struct map_node *n = map_first(&state->partitions); n && r >= 0;
             n = map_next(n)) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                r = add_held(rules, seed, &n_held, p->id);
                /* A held partition is back in the state if it was deleted, and an operation came late. */
                if (r >= 0 && p->id != PARTITION_OUTCOMES && !store_rule(rules, p->id))
                        r = add_rule(rules, p, may_evict);
        }
        return r < 0 ? r : add_held(rules, seed, &n_held, UINT64_MAX);
}

/* ---- The leader's deletions ---- */

bool shard_is_pruned(const struct shard *s) {
        return s->state->index < shard_log_store(s->log)->pruned_index && shard_has_others(s);
}

bool shard_pruned_in_vain(const struct shard *s, const struct entry *e) {
        const struct store *store = shard_log_store(s->log);

        /* Use the cleaner's next version of the store if that is pruned, because the first manifest
         * to record it may still be being written. */
        if (s->cleaner->task && s->cleaner->next && s->cleaner->next->pruned_index > 0)
                store = s->cleaner->next;
        return e->index < store->pruned_index
                       ? e->term > store->pruned_term
                       : e->index == store->pruned_index && e->term != store->pruned_term;
}

void shard_revoke_pruning(struct shard *s) {
        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number)),
              "Shard %" PRIu64 " has freed messages whose deletion the other nodes lost before"
              " syncing it: the local replica will be replaced",
              s->number);
        s->report.n_damaged_regions++;
        s->report.first_damaged_index = s->state->index + 1;
        s->heals = false;
        s->is_overruled = s->needs_repair = s->cannot_apply = true;
}

bool cleaner_is_pruning(const struct cleaner *c) {
        const struct state *state = c->shard->state;

        /* Pruning also ends when an entry of a later term has been applied, because the leader's
         * last entry cannot follow that one (R5). */
        return state->index < c->leader_index && state->term <= c->leader_term;
}

int cleaner_take_rules(struct cleaner *c, bool may_evict) {
        const struct store *store = shard_log_store(c->shard->log);

        c->rules.has_texts = entry_has_job_texts;
        if (!cleaner_is_pruning(c)) {
                store_rules_done(&c->leader_rules);
                store_rules_done(&c->leader_gaps);
                c->leader_index = 0;
                return deletions_of_state(c->shard->state, may_evict, &c->rules);
        }

        /* Keep the higher index. A new leader may report a lower one than its predecessor, because
         * it may need this replica before it can apply all of those entries. */
        c->next->pruned_index = MAX(c->leader_index, store->pruned_index);
        c->next->pruned_term =
                c->leader_index > store->pruned_index ? c->leader_term : store->pruned_term;
        return store_rules_copy(&c->leader_rules, &c->rules);
}

uint64_t cleaner_applied_end(const struct cleaner *c) {
        const struct shard *s = c->shard;
        uint64_t index = 0;

        for (size_t i = 0; i < shard_log_n_segments(s->log); i++) {
                struct shard_log_segment g;

                shard_log_segment(s->log, i, &g);
                if (g.last_index <= s->state->index)
                        index = g.last_index;
        }
        return index;
}

void cleaner_flush_applied(struct cleaner *c) {
        const uint64_t index = cleaner_applied_end(c);

        if (index > shard_log_store(c->shard->log)->last_index)
                cleaner_flush_to(c, index, /* is_urgent= */ false);
}

bool cleaner_prune(struct cleaner *c,
                   struct store_rules *rules,
                   struct store_rules *gaps,
                   uint64_t index,
                   uint64_t term) {
        const struct shard *s = c->shard;
        const struct store *store = shard_log_store(s->log);

        if (s->install || shard_is_damaged(s) || index <= s->state->index)
                return false;
        /* Reject the deletions of another term, because recording them would hide a loss of the
         * entries that the earlier deletions rely on (R5). */
        if (shard_is_pruned(s) && term != store->pruned_term && shard_may_lose_entries(s))
                return false;

        store_rules_done(&c->leader_rules);
        c->leader_rules = *rules;
        store_rules_done(&c->leader_gaps);
        c->leader_gaps = *gaps;
        *rules = *gaps = (struct store_rules){};
        c->leader_index = index;
        c->leader_term = term;
        c->must_survey = true;
        cleaner_flush_applied(c);
        cleaner_check(c);
        return true;
}

bool cleaner_has_gaps(const struct cleaner *c) {
        return c->leader_gaps.n_rules > 0 || c->removal;
}

int cleaner_ask_gaps(const struct cleaner *c, struct store_rules *question) {
        if (!cleaner_is_pruning(c) || cleaner_is_blocked(c->shard) || c->removal ||
            cleaner_now(c) < c->removal_usec)
                return 0;
        return gaps_ask(shard_log_store(c->shard->log), &c->leader_rules, question);
}

/* ---- The reserve ---- */

static uint64_t reserve_bytes(const struct cleaner *c) {
        struct shard_log_stats stats;

        shard_log_stats(c->shard->log, &stats);
        return stats.reserve_bytes;
}

static uint64_t compacted_bytes(const struct state *state) {
        uint64_t n_bytes = 0;

        MAP_FOREACH(&state->partitions, n)
                if (partition_is_compacted(CONTAINER_OF(n, struct partition, by_id)))
                        n_bytes += partition_live_bytes(state,
                                                        CONTAINER_OF(n, struct partition, by_id));
        return n_bytes;
}

bool cleaner_keeps_reserve(struct cleaner *c) {
        const struct shard *s = c->shard;

        if (!shard_log_is_below_reserve(s->log)) {
                c->may_spend_reserve = false;
                return false;
        }
        if (c->may_spend_reserve || s->state->policies.n_exempt == 0 || shard_is_leader(s) ||
            !s->events->on_stalled || !s->events->metadata ||
            s->events->metadata(s->userdata)->cluster.feature_level < FEATURE_LEVEL_PRUNING)
                return false;

        c->may_spend_reserve = compacted_bytes(s->state) <= reserve_bytes(c) / 2;
        return !c->may_spend_reserve;
}

void cleaner_set_backlog(struct cleaner *c, uint64_t n_bytes) {
        const bool was_kept = cleaner_keeps_reserve(c);

        c->may_spend_reserve = n_bytes <= reserve_bytes(c) / 2;
        if (was_kept && c->may_spend_reserve)
                shard_act(c->shard);
}
