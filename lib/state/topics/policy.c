/* SPDX-License-Identifier: Apache-2.0 */
/* Applies the operations of state/topics/policy.h, and answers which messages are live. */
#include "state/topics/policy.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/groups/dead-letter.h"
#include "state/groups/positions/starts.h"
#include "state/operation.h"
#include "state/topics/topic-configs.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/jobs/replacements.h"
#include "state/old-levels.h"

#define MARK_DISTANCE_BYTES (UINT64_C(64) << 10)

void policies_init(struct policies *ps) {
        list_init(&ps->topics);
        list_init(&ps->touched);
}

void policies_done(struct policies *ps) {
        ps->expiry_times = mem_free(ps->expiry_times);
}

bool policy_is_set(const struct policy *p) {
        return p->values[POLICY_RETENTION_MS] > 0 || p->values[POLICY_RETENTION_BYTES] > 0 ||
               p->values[POLICY_CLEANUP] != CLEANUP_DELETE || policy_is_tiered(p);
}

uint64_t policy_retention_ms(const struct policy *p, usec_t max_age_usec) {
        const uint64_t log_ms = max_age_usec / USEC_PER_MSEC;
        const uint64_t ms = policy_is_set(p) ? p->values[POLICY_RETENTION_MS] : log_ms;

        return ms < RETENTION_FOREVER / 2 ? ms : 0;
}

bool policy_is_tiered(const struct policy *p) {
        return p->values[POLICY_LOCAL_RETENTION_MS] > 0 &&
               p->values[POLICY_CLEANUP] == CLEANUP_DELETE;
}

bool policy_is_extended(const struct policy *p) {
        for (unsigned i = POLICY_FIRST_EXTENDED; i < _POLICY_SETTING_MAX; i++)
                if (p->values[i] != 0)
                        return true;
        return false;
}

bool policy_equal(const struct policy *a, const struct policy *b) {
        return memcmp(a->values, b->values, sizeof(a->values)) == 0;
}

/* ---- Topics ---- */

static void topic_note_change(struct state *s, struct topic *t) {
        t->policy.change = ++s->policies.n_changes;
        list_remove(&t->policy.by_change);
        list_append(&s->policies.topics, &t->policy.by_change);
}

void policies_set_topic(struct state *s, struct topic *t, const struct policy *p) {
        t->policy.policy = *p;
        t->policy.was_tiered |= policy_is_tiered(p);
        s->cold.is_used |= t->policy.was_tiered;
        topic_note_change(s, t);
        topic_compare_configs(t);
}

static bool is_dead_letter_topic(const struct topic *t) {
        return strncmp(t->name, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) == 0;
}

/* Returns the name of the topic whose dead letters @t holds, or NULL. */
static const char *dead_letter_source(const struct state *s, const struct topic *t) {
        const char *dot = strchr(t->name + strlen(DEAD_LETTER_PREFIX), '.');
        char group[TOPIC_NAME_MAX + 1];

        if (s->cluster.feature_level >= FEATURE_LEVEL_SHARE_GROUPS)
                return dead_letter_split(t->name, group);
        return dot ? dot + 1 : NULL;
}

/* Gives retention=forever to dlq.GROUP.TOPIC if TOPIC has a policy. With @only, no other TOPIC counts. */
static void keep_dead_letters(struct state *s, struct topic *t, const struct topic *only) {
        const char *name = dead_letter_source(s, t);
        const struct topic *source = !name ? NULL : only ?: state_topic(s, name);
        struct policy kept = t->policy.policy;

        if (policy_is_set(&kept) || !source || strcmp(source->name, name) != 0 ||
            !policy_is_set(&source->policy.policy))
                return;

        kept.values[POLICY_RETENTION_MS] = RETENTION_FOREVER;
        policies_set_topic(s, t, &kept);
}

void policies_on_topic(struct state *s, struct topic *t, bool is_new) {
        if (policy_is_set(&t->policy.policy))
                topic_note_change(s, t);
        else if (is_new && is_dead_letter_topic(t))
                keep_dead_letters(s, t, /* only= */ NULL);
}

int policy_apply_topic(struct state *s, struct operation *op) {
        struct policy policy;
        struct topic *t;
        bool was_set;

        t = state_topic(s, op->name);
        if (policy_decode(op->rest, &policy) < 0 || !t)
                return -EBADMSG;

        was_set = policy_is_set(&t->policy.policy);
        policies_set_topic(s, t, &policy);
        if (was_set || !policy_is_set(&policy))
                return 0;

        for (struct map_node *n = map_find_ge(&s->topics, DEAD_LETTER_PREFIX);
             n && is_dead_letter_topic(CONTAINER_OF(n, struct topic, by_name));
             n = map_next(n))
                keep_dead_letters(s, CONTAINER_OF(n, struct topic, by_name), t);
        return 0;
}

/* ---- Sizes ---- */

static uint64_t interpolate(struct size_mark low, struct size_mark high, uint64_t offset) {
        uint64_t n = high.offset - low.offset, k = offset - low.offset;
        const uint64_t n_bytes = high.n_bytes - low.n_bytes;

        if (k >= n)
                return high.n_bytes;

        /* Replicas must agree, so there is no floating point. Scale down until nothing can overflow. */
        for (; n > UINT32_MAX; n >>= 1)
                k >>= 1;
        return low.n_bytes + n_bytes / n * k + n_bytes % n * k / n;
}

static struct size_mark mark_at(const struct partition *p, size_t i) {
        if (i == 0)
                return (struct size_mark){ p->first_offset, p->policy.first_bytes };
        return i <= p->policy.n_marks ? p->policy.marks[i - 1]
                                      : (struct size_mark){ p->next_offset, p->n_bytes };
}

uint64_t partition_bytes_below(const struct partition *p, uint64_t offset) {
        size_t i = 0;

        while (i < p->policy.n_marks && p->policy.marks[i].offset <= offset)
                i++;
        return interpolate(mark_at(p, i), mark_at(p, i + 1), offset);
}

static uint64_t estimate_first_bytes(const struct partition *p) {
        return p->first_offset == 0 ? 0
                                    : interpolate((struct size_mark){ 0 },
                                                  (struct size_mark){ p->next_offset, p->n_bytes },
                                                  p->first_offset);
}

uint64_t partition_live_messages(const struct partition *p) {
        const uint64_t end = partition_data_end(p);
        uint64_t n = end - p->first_offset;

        for (size_t i = 0; i < p->policy.n_dead; i++)
                n -= MIN(p->policy.dead[i].end, end) - MIN(p->policy.dead[i].first, end);
        return MIN(partition_visible_share(p, n),
                   p->next_offset - p->policy.horizons.removed_messages);
}

/* It interpolates once for each size mark, because there can be far more ranges. */
static uint64_t dead_bytes(const struct partition *p) {
        const struct offset_range *r = p->policy.dead;
        uint64_t n_bytes = 0;

        for (size_t i = 0, k = 0; i <= p->policy.n_marks && k < p->policy.n_dead; i++) {
                const struct size_mark low = mark_at(p, i), high = mark_at(p, i + 1);
                uint64_t n = 0;

                for (; k < p->policy.n_dead && r[k].first < high.offset; k++) {
                        n += MIN(r[k].end, high.offset) - MAX(r[k].first, low.offset);
                        if (r[k].end > high.offset)
                                break;
                }
                if (n > 0)
                        n_bytes += interpolate(low, high, low.offset + n) - low.n_bytes;
        }
        return n_bytes;
}

uint64_t partition_live_bytes(const struct state *s, const struct partition *p) {
        const uint64_t n =
                p->n_bytes - dead_bytes(p) -
                (s->policies.is_enabled ? p->policy.first_bytes : estimate_first_bytes(p));

        return MIN(n, p->n_bytes - p->policy.horizons.removed_bytes);
}

void partition_recount(struct state *s, struct partition *p) {
        s->policies.exempt_bytes -= p->policy.exempt_bytes;
        p->policy.exempt_bytes = policy_is_set(&p->policy.policy) ? partition_live_bytes(s, p) : 0;
        s->policies.exempt_bytes += p->policy.exempt_bytes;
}

/* Removes the mark whose neighbors are closest to each other. */
static void thin_marks(struct partition *p) {
        struct partition_policy *pp = &p->policy;
        uint64_t smallest = UINT64_MAX;
        size_t at = 0;

        for (size_t i = 0; i < pp->n_marks; i++) {
                const uint64_t gap = mark_at(p, i + 2).n_bytes - mark_at(p, i).n_bytes;

                if (gap < smallest) {
                        smallest = gap;
                        at = i;
                }
        }
        pp->n_marks--;
        memmove(pp->marks + at, pp->marks + at + 1, (pp->n_marks - at) * sizeof(*pp->marks));
}

static int add_mark(struct partition *p) {
        struct partition_policy *pp = &p->policy;
        const uint64_t limit = pp->policy.values[POLICY_RETENTION_BYTES];
        const uint64_t distance = limit > 0 ? limit / (SIZE_MARKS_MAX / 2)
                                            : MAX(MARK_DISTANCE_BYTES,
                                                  (p->n_bytes - pp->first_bytes) / SIZE_MARKS_MAX);

        if (p->n_bytes - mark_at(p, pp->n_marks).n_bytes < distance)
                return 0;
        if (pp->n_marks == SIZE_MARKS_MAX)
                thin_marks(p);
        if (!grow(pp->marks, pp->n_marks_allocated, pp->n_marks + 1))
                return -ENOMEM;
        pp->marks[pp->n_marks++] = (struct size_mark){ p->next_offset, p->n_bytes };
        return 0;
}

/* ---- Expiry ---- */

/* Rounds the time up by at most an eighth of the time to live, or a second. That keeps the number of
 * distinct times small, and each of them costs one log entry. */
static int note_expiry(struct state *s, int64_t expires_at_ms) {
        struct policies *ps = &s->policies;
        int64_t step = 1024, at;
        size_t i = 0;

        if (expires_at_ms <= 0 || expires_at_ms > INT64_MAX / 2)
                return 0;
        ps->expiry_horizon_ms = MIN(ps->expiry_horizon_ms, expires_at_ms - 1); /* I2 */
        while (step <= (expires_at_ms - s->time_ms) / 16)
                step *= 2;
        at = (expires_at_ms + step - 1) / step * step;

        for (size_t end = ps->n_expiry_times; i < end;) {
                const size_t middle = i + (end - i) / 2;

                if (ps->expiry_times[middle] < at)
                        i = middle + 1;
                else
                        end = middle;
        }
        if (i < ps->n_expiry_times && ps->expiry_times[i] == at)
                return 0;
        if (ps->n_expiry_times == EXPIRY_TIMES_MAX) { /* a later time covers an earlier one */
                if (i == ps->n_expiry_times)
                        ps->expiry_times[i - 1] = at;
                return 0;
        }

        if (!grow(ps->expiry_times, ps->n_expiry_times_allocated, ps->n_expiry_times + 1))
                return -ENOMEM;
        memmove(ps->expiry_times + i + 1,
                ps->expiry_times + i,
                (ps->n_expiry_times++ - i) * sizeof(at));
        ps->expiry_times[i] = at;
        return 0;
}

int policy_apply_expire(struct state *s, struct operation *op) {
        struct policies *ps = &s->policies;
        size_t n = 0;

        if (op->time_ms > INT64_MAX)
                return -EBADMSG;

        ps->expiry_horizon_ms = MAX(ps->expiry_horizon_ms, (int64_t) op->time_ms); /* I2 */
        ps->n_deletions++;
        for (size_t i = 0; i < ps->n_expiry_times; i++)
                if (ps->expiry_times[i] > ps->expiry_horizon_ms)
                        ps->expiry_times[n++] = ps->expiry_times[i];
        ps->n_expiry_times = n;
        return 0;
}

/* ---- Partitions ---- */

void policies_touch(struct state *s, struct partition *p) {
        if (p && list_is_empty(&p->policy.touched))
                list_append(&s->policies.touched, &p->policy.touched);
}

int policies_on_batch(struct state *s, struct partition *p, const struct entry_slice *slice) {
        int r;

        if (p->id == PARTITION_OUTCOMES)
                return 0;
        policies_touch(s, p);
        if (slice->expires_at_ms > 0 &&
            expiring_add(&p->policy.expiring,
                         (struct expiring_range){ .first = slice->base_offset,
                                                  .end = p->next_offset,
                                                  .at_ms = slice->expires_at_ms }) < 0)
                return -ENOMEM;
        if (!s->policies.is_enabled)
                return 0;

        if (policy_is_set(&p->policy.policy)) {
                p->policy.exempt_bytes += slice->batch_bytes;
                s->policies.exempt_bytes += slice->batch_bytes;
        }
        r = add_mark(p);
        return r < 0 ? r : note_expiry(s, slice->expires_at_ms);
}

void policies_on_partition_gone(struct state *s, struct partition *p) {
        s->policies.exempt_bytes -= p->policy.exempt_bytes;
        s->policies.n_exempt -= policy_is_set(&p->policy.policy);
        s->policies.n_deletions++;
        s->policies.n_erasures++;
        s->policies.erased_index = s->index;
        list_remove(&p->policy.touched);
        mem_free(p->policy.dead);
        mem_free(p->policy.marks);
        mem_free(p->source_times.marks);
        expiring_done(&p->policy.expiring);
}

/* Returns the index of the first dead range that ends after @offset. */
static size_t dead_index(const struct partition_policy *pp, uint64_t offset) {
        size_t i = 0;

        for (size_t end = pp->n_dead; i < end;) {
                const size_t middle = i + (end - i) / 2;

                if (pp->dead[middle].end <= offset)
                        i = middle + 1;
                else
                        end = middle;
        }
        return i;
}

const struct offset_range *partition_dead_from(const struct partition *p, uint64_t offset) {
        const size_t i = dead_index(&p->policy, offset);

        return i < p->policy.n_dead ? p->policy.dead + i : NULL;
}

uint64_t partition_next_live(const struct partition *p, uint64_t offset) {
        const struct offset_range *dead = partition_dead_from(p, offset);

        return dead && dead->first <= offset ? dead->end : MAX(offset, p->first_offset);
}

enum batch_fate state_batch_fate(const struct state *s,
                                 uint64_t partition_id,
                                 uint64_t first,
                                 uint64_t last,
                                 int64_t expires_at_ms) {
        const struct partition *p = state_partition(s, partition_id);

        if (partition_id == PARTITION_OUTCOMES)
                return BATCH_DEAD;
        if (!p) {
                const struct held_partition *held = moved_held(s, partition_id);

                return !held ? BATCH_ERASE : last < held->first_offset ? BATCH_DEAD : BATCH_LIVE;
        }
        if (partition_next_live(p, first) <= last &&
            (expires_at_ms <= 0 || expires_at_ms > s->policies.expiry_horizon_ms))
                return BATCH_LIVE;
        return first < p->policy.purge_offset ? BATCH_ERASE : BATCH_DEAD;
}

int partition_trim(struct state *s, struct partition *p, uint64_t offset, uint64_t n_bytes) {
        struct partition_policy *pp = &p->policy;
        const uint64_t first = partition_next_live(p, MIN(offset, p->next_offset));
        size_t n = 0;

        if (s->policies.is_enabled && first > p->first_offset) {
                while (n < pp->n_marks && pp->marks[n].offset <= first)
                        n++;
                if (n_bytes == 0 || first != offset || first == p->next_offset)
                        n_bytes = partition_bytes_below(p, first);
                pp->first_bytes =
                        MIN(MAX(n_bytes, mark_at(p, n).n_bytes), mark_at(p, n + 1).n_bytes);
                pp->n_marks -= n;
                if (n > 0)
                        memmove(pp->marks, pp->marks + n, pp->n_marks * sizeof(*pp->marks));

                n = dead_index(pp, first);
                pp->n_dead -= n;
                if (n > 0)
                        memmove(pp->dead, pp->dead + n, pp->n_dead * sizeof(*pp->dead));
        }

        s->policies.n_deletions += first > p->first_offset;
        transactions_on_trim(s, p, first);
        starts_trim(s, p->id, first);
        steps_on_jobs(s, p, p->first_offset, first);
        p->first_offset = first;
        partition_recount(s, p);
        policies_touch(s, p);
        return groups_on_first_offset(&s->groups, p);
}

uint64_t dead_length_min(enum policy_op op, size_t n_ranges) {
        const size_t n_max = op == POLICY_OP_FINISHED ? FINISHED_RANGES_MAX : DEAD_RANGES_MAX;
        const size_t step = op == POLICY_OP_FINISHED ? 512 : 16, n_free = n_max - 32 * step;

        if (n_ranges >= n_max)
                return UINT64_MAX;
        return n_ranges < n_free ? 1 : UINT64_C(2) << ((n_ranges - n_free) / step);
}

static int add_dead_range(struct state *s,
                          struct partition *p,
                          enum policy_op op,
                          bool drops_marks,
                          struct offset_range r) {
        struct partition_policy *pp = &p->policy;
        size_t from, to;

        if (r.first <= p->first_offset)
                return partition_trim(s, p, r.end, /* n_bytes= */ 0);

        steps_on_jobs(s, p, r.first, r.end);
        from = to = dead_index(pp, r.first - 1);
        for (; to < pp->n_dead && pp->dead[to].first <= r.end; to++) {
                r.first = MIN(r.first, pp->dead[to].first);
                r.end = MAX(r.end, pp->dead[to].end);
        }
        if (from == to && r.end - r.first < dead_length_min(op, pp->n_dead))
                return 0;
        if (!grow(pp->dead, pp->n_dead_allocated, pp->n_dead + 1))
                return -ENOMEM;

        if (to != from + 1)
                memmove(pp->dead + from + 1, pp->dead + to, (pp->n_dead - to) * sizeof(r));
        pp->dead[from] = r;
        pp->n_dead = pp->n_dead + 1 - (to - from);
        s->policies.n_deletions++;
        return drops_marks ? jobs_drop(&s->groups.jobs, p->id, r.first, r.end) : 0;
}

/* A consumer commits the offset after its last message, so it may never pass the markers and aborted
 * batches at the end. They can go, except that no committed offset may fall below the first offset: the
 * consumer would be reset. @lowest, @highest: the committed offsets below the last stable offset.
 * Returns the limit for a range from *@offset on, which it may advance. */
static uint64_t transactional_limit(const struct partition *p,
                                    uint64_t lowest,
                                    uint64_t highest,
                                    uint64_t *offset) {
        const struct offset_range *dead = partition_dead_from(p, lowest);

        if (dead && dead->first <= lowest)
                return dead->first - 1;
        if (*offset < lowest || lowest < partition_data_end(p))
                return lowest;
        *offset = MAX(*offset, highest + 1);
        return partition_stable_offset(p);
}

static bool next_cancelled(const struct state *s,
                           const struct partition *p,
                           uint64_t offset,
                           struct offset_range *ret) {
        struct offsets *cancelled = jobs_cancelled(&s->groups.jobs, p->id);

        ret->first = cancelled ? offsets_next(cancelled, offset) : UINT64_MAX;
        if (ret->first == UINT64_MAX)
                return false;
        ret->end = offsets_next_gap(cancelled, ret->first);
        return true;
}

bool partition_next_acked(const struct state *s,
                          const struct partition *p,
                          uint64_t offset,
                          struct offset_range *ret) {
        struct group *const first_group = groups_first_of(&s->groups, p);
        const uint64_t stable = partition_stable_offset(p);
        uint64_t limit = stable, highest = 0, end;
        const struct group_start *start = start_lowest(s, p);
        bool has_reader = first_group;

        if (start)
                offset = MAX(offset, start->offset);
        for (struct map_node *n = state_position_from(s, p->id, "");
             n && CONTAINER_OF(n, struct position, by_key)->partition_id == p->id;
             n = map_next(n)) {
                const uint64_t committed = CONTAINER_OF(n, struct position, by_key)->offset;

                limit = MIN(limit, committed);
                if (committed < stable)
                        highest = MAX(highest, committed);
                has_reader = true;
        }
        if (!has_reader && partition_has_replacements(&s->groups.ids, p->id))
                return next_cancelled(s, p, offset, ret);
        if (p->transactions.is_used && limit < stable)
                limit = transactional_limit(p, limit, highest, &offset);

        /* Advance until one pass over the groups finds that all of them are done with the offset. */
        for (bool has_moved = true; has_moved;) {
                if (!has_reader || offset >= limit)
                        return false;
                has_moved = false;
                end = limit;
                for (struct group *g = first_group; g && !has_moved; g = group_next_of(g)) {
                        const uint64_t done =
                                offset < g->first_offset ? offset : offsets_next(&g->done, offset);

                        has_moved = done > offset;
                        offset = done;
                        if (!has_moved)
                                end = MIN(end,
                                          offsets_next_gap(&g->done, MAX(offset, g->first_offset)));
                }
        }

        *ret = (struct offset_range){ offset, end };
        return true;
}

int policy_apply_acked(struct state *s, struct operation *op) {
        /* A job that has lost its mark must leave the delay index, or a later group would lease it when it is due. */
        const bool drops_marks =
                op->code == POLICY_OP_FINISHED && s->groups.jobs.n_marks >= JOB_MARKS_SPARE;
        struct partition *p = state_partition(s, op->partition_id); /* NULL: empty or dropped */
        int r = 0;

        if (op->partition_id == PARTITION_OUTCOMES)
                return -EBADMSG;
        for (uint64_t i = 0; r >= 0 && i < op->n; i++) {
                const uint64_t first = byte_reader_uleb(&op->items);
                const uint64_t length = byte_reader_uleb(&op->items);
                struct offset_range done;

                if (first > 2 * OFFSET_MAX || length == 0 || length > OFFSET_MAX)
                        return -EBADMSG;
                /* I4: a group may have joined or been reset since the leader decided. */
                if (p && p->policy.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED &&
                    partition_next_acked(s, p, first, &done) && done.first == first)
                        r = add_dead_range(
                                s,
                                p,
                                op->code,
                                drops_marks,
                                (struct offset_range){ first, MIN(first + length, done.end) });
        }
        if (p)
                partition_recount(s, p);
        return p && r >= 0 && drops_marks ? delays_drop_dead(&s->groups.delays, p) : r;
}

int policy_apply_partition(struct state *s, struct operation *op) {
        struct policy policy;
        struct partition *p;
        uint64_t old_lag_ms;
        bool was_tiered;
        int r;

        r = op->partition_id == PARTITION_OUTCOMES ? -EBADMSG : policy_decode(op->rest, &policy);
        if (r >= 0)
                r = state_get_partition(s, op->partition_id, &p);
        if (r < 0)
                return r;

        s->policies.n_exempt -= policy_is_set(&p->policy.policy);
        s->policies.n_exempt += policy_is_set(&policy);
        s->policies.n_uncompacted +=
                partition_is_compacted(p) && policy.values[POLICY_CLEANUP] != CLEANUP_COMPACT;
        old_lag_ms = partition_min_lag_ms(p);
        was_tiered = partition_is_tiered(p);
        p->policy.policy = policy;
        cold_on_policy(s, p, was_tiered);
        horizons_on_policy(s, p, old_lag_ms);
        partition_recount(s, p);
        policies_touch(s, p);
        return 0;
}

int policy_apply_trim(struct state *s, struct operation *op) {
        struct partition *p = state_partition(s, op->partition_id); /* NULL: empty or dropped */

        if (op->partition_id == PARTITION_OUTCOMES)
                return -EBADMSG;
        if (!p)
                return 0;
        if (op->code == POLICY_OP_PURGE) {
                p->policy.purge_offset =
                        MAX(p->policy.purge_offset, MIN(op->offset, p->next_offset));
                s->policies.n_deletions++;
                s->policies.n_erasures++;
                s->policies.erased_index = s->index;
                cold_on_purge(s, p);
                if (expiring_on_purge(&p->policy.expiring, op->offset, s->time_ms) < 0)
                        return -ENOMEM;
        } else
                delays_on_retention(&s->groups, p, op->offset);
        return partition_trim(s, p, op->offset, op->n_bytes);
}

int policy_apply_forget(struct state *s, struct operation *op) {
        const struct partition *p = state_partition(s, op->partition_id);

        if (!p)
                return 0;
        job_id_texts_purge(&s->groups.ids, p->id, p->policy.purge_offset);
        return run_history_purge(&s->groups.history, p->id, p->policy.purge_offset);
}

int policies_enable(struct state *s, _unused_ struct operation *op) {
        if (!s->policies.is_enabled)
                MAP_FOREACH(&s->partitions, n) {
                        struct partition *p = CONTAINER_OF(n, struct partition, by_id);

                        p->policy.first_bytes = estimate_first_bytes(p);
                }
        s->policies.is_enabled = true;
        return 0;
}
