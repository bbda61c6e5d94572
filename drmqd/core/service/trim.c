/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/trim.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/readers.h"
#include "drmqd/core/service/topic-policy.h"
#include "state/groups/dead-letter.h"
#include "state/groups/jobs/roles.h"

/* Messages outlive their retention by at most 1% of it, within these bounds. */
#define SEARCH_MS_MIN INT64_C(1000)
#define SEARCH_MS_MAX INT64_C(60000)
#define MEASURE_BYTES_MAX (UINT64_C(8) << 20)
#define RANGES_PER_TASK_MAX 128u
/* In one round, shared by its tasks. */
#define RANGES_SCANNED_MAX 16384u

enum phase {
        PHASE_AGE,
        PHASE_AGE_FOUND,
        PHASE_AGE_VERIFIED,
        PHASE_SIZE,
        PHASE_SIZE_MEASURED,
        PHASE_ACKED,
        PHASE_DONE,
};

struct trim {
        struct broker *broker;
        struct shard *shard;
        void (*on_ready)(void *userdata);
        void *userdata;
        struct readers *readers;

        struct io_job job;
        struct log_read *read;
        int read_result;

        uint64_t found_offset; /* the first batch that is young enough, and its append time */
        int64_t found_ms;
        struct size_mark mark; /* where the measuring began */
        uint64_t target_bytes;
};

static void retry_later(struct trim_task *task) {
        task->retry_ms =
                task->now_ms + MIN(SEARCH_MS_MIN << MIN(task->notes->n_retries, 6u), SEARCH_MS_MAX);
        task->notes->n_retries++;
}

/* Returns false if an open transaction keeps some of the messages. Its end touches the partition again. */
static bool
write_trim(struct byte_writer *w, const struct partition *p, uint64_t offset, uint64_t n_bytes) {
        const uint64_t stable = partition_stable_offset(p);

        if (offset <= stable)
                policy_write_trim(w, p->id, offset, n_bytes);
        else if (stable > p->first_offset)
                policy_write_trim(w, p->id, stable, /* n_bytes= */ 0);
        return offset <= stable;
}

/* ---- Reading ---- */

static int read_run(struct io_job *job) {
        return log_read_run(CONTAINER_OF(job, struct trim, job)->read, /* may_block= */ true);
}

static void read_done(struct io_job *job, int r) {
        struct trim *t = CONTAINER_OF(job, struct trim, job);

        t->read_result = r;
        t->on_ready(t->userdata);
        broker_settle(t->broker);
}

/* Runs the read that was just prepared with the result @r. */
static enum phase read_then(struct trim *t, int r, enum phase next) {
        t->read_result = r;
        if (r >= 0)
                io_submit(t->broker->io, IO_LANE_READ, &t->job);
        return next;
}

static enum phase read_at(struct trim *t,
                          const struct partition *p,
                          struct offset_range range,
                          size_t max_bytes,
                          enum phase next) {
        t->read = log_read_free(t->read);
        return read_then(
                t,
                shard_log_read(
                        t->shard->log, p->id, range.first, range.end, max_bytes, NULL, &t->read),
                next);
}

/* ---- By age ---- */

static void warn_kept(const struct trim *t, const struct partition *p, uint64_t offset) {
        const struct state *metadata = broker_metadata_state(t->broker);
        const struct topic_partition *tp = state_topic_partition(metadata, p->id);

        if (!tp)
                return;
        trace(t->broker->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CONFIG_PROBLEM,
              FIELDS(FIELD_TOPIC(tp->topic->name)),
              "Retention by age stops at job %" PRIu32 ":%" PRIu64
              " of topic %s, which is not due yet. Cancel or purge it to free the space",
              tp->number,
              offset,
              tp->topic->name);
}

/* Like write_trim(), but stops at a delayed or snoozed message until that has been due for the
 * retention, or for RETENTION_DOUBT_USEC if that is less. Returns false if some messages stay. */
static bool write_aged(const struct trim *t,
                       struct trim_task *task,
                       const struct partition *p,
                       uint64_t offset,
                       uint64_t n_bytes,
                       struct byte_writer *w) {
        const struct state *state = t->shard->state;
        const uint64_t grace_ms = MIN(task->age_ms, RETENTION_DOUBT_USEC / USEC_PER_MSEC);
        const int64_t cutoff_ms = shard_age_cutoff_ms(t->shard, (int64_t) grace_ms);
        const uint64_t waiting = delays_first_waiting(&state->groups, p, offset);
        const uint64_t due = delays_first_due_since(state_partition(state, p->id), cutoff_ms);
        const uint64_t kept = MIN(waiting, due);

        if (waiting < offset && !task->notes->has_warned)
                warn_kept(t, p, waiting);
        task->notes->has_warned = waiting < offset;
        if (kept >= offset)
                return write_trim(w, p, offset, n_bytes);

        if (kept > p->first_offset)
                (void) write_trim(w, p, kept, /* n_bytes= */ 0);
        task->retry_ms = task->now_ms + SEARCH_MS_MAX;
        return false;
}

/* Retention must not depend on the bucket, so evicted messages go by whole extents. */
static void trim_evicted(const struct trim *t,
                         struct trim_task *task,
                         const struct partition *p,
                         int64_t cutoff_ms,
                         struct byte_writer *w) {
        const struct cold_extent *e =
                cold_find(p, p->first_offset, PACK_KEY_APPEND_TIME, (uint64_t) cutoff_ms);
        const uint64_t offset = MIN(e ? e->first_offset : UINT64_MAX, p->cold.local_offset);

        if (offset > p->first_offset && !write_aged(t, task, p, offset, /* n_bytes= */ 0, w))
                return;
        if (e && offset < p->cold.local_offset)
                task->notes->oldest_ms = e->last_time_ms;
}

/* All evicted messages have been deleted by then. */
static int skip_evicted(_unused_ void *userdata,
                        _unused_ const struct store_query *q,
                        _unused_ struct read_result *result) {
        return 0;
}

static enum phase phase_age(struct trim *t,
                            struct trim_task *task,
                            const struct partition *p,
                            struct byte_writer *w) {
        struct trim_notes *notes = task->notes;
        const int64_t cutoff_ms =
                task->cutoff_ms + (BUG(RETAIN_HALF) ? (int64_t) task->age_ms / 2 : 0);
        const uint64_t aged = task->age_ms > 0 && p->mirror_gate == GATE_WRITERS
                                      ? source_offset_at(p, cutoff_ms)
                                      : 0;
        int r;

        if (aged > p->first_offset)
                (void) write_aged(t, task, p, aged, /* n_bytes= */ 0, w);
        if (task->age_ms == 0 || notes->oldest_ms >= cutoff_ms || task->now_ms < notes->search_ms)
                return PHASE_SIZE;

        notes->search_ms =
                task->now_ms + MIN(MAX((int64_t) task->age_ms / 100, SEARCH_MS_MIN), SEARCH_MS_MAX);
        if (p->last_append_ms < cutoff_ms) {
                const bool is_empty = write_aged(t, task, p, p->next_offset, p->n_bytes, w);

                return is_empty && !task->doubts_age ? PHASE_DONE : PHASE_SIZE;
        }
        if (p->cold.local_offset > p->first_offset) {
                trim_evicted(t, task, p, cutoff_ms, w);
                return PHASE_SIZE;
        }
        t->read = log_read_free(t->read);
        r = shard_log_find_time(t->shard->log, p->id, cutoff_ms, p->next_offset, &t->read);
        if (r >= 0)
                (void) log_read_fill(t->read, skip_evicted, NULL);
        return read_then(t, r, PHASE_AGE_FOUND);
}

static enum phase
phase_age_found(struct trim *t, struct trim_task *task, const struct partition *p) {
        const struct log_read_slice *found;
        size_t n;

        if (t->read_result <= 0) {
                /* The newest batches are unreadable or were removed. They age out with the last one. */
                if (t->read_result == 0)
                        task->notes->search_ms = task->now_ms + SEARCH_MS_MAX;
                return PHASE_SIZE;
        }

        found = log_read_slices(t->read, &n);
        t->found_offset = found->base_offset;
        t->found_ms = found->append_time_ms;
        if (t->found_offset == 0 || partition_next_live(p, t->found_offset - 1) >= t->found_offset)
                return PHASE_AGE_VERIFIED;

        /* The search passes over corrupt batches, which may be young. Read the one before. */
        return read_at(t,
                       p,
                       (struct offset_range){ t->found_offset - 1, t->found_offset },
                       /* max_bytes= */ 1,
                       PHASE_AGE_VERIFIED);
}

static enum phase phase_age_verified(struct trim *t,
                                     struct trim_task *task,
                                     const struct partition *p,
                                     struct byte_writer *w) {
        if (t->read_result <= 0 &&
            (t->read_result == -ENOMEM ||
             broker_unreadable(t->broker, p->id, t->read) != DRMQ_ERROR_DAMAGED))
                return PHASE_SIZE; /* it is being repaired */

        if (t->found_offset <= p->first_offset ||
            write_aged(t, task, p, t->found_offset, /* n_bytes= */ 0, w))
                task->notes->oldest_ms = t->found_ms;
        return PHASE_SIZE;
}

/* ---- By size ---- */

/* Returns the bytes above retention_bytes, or 0. */
static uint64_t excess_bytes(const struct partition *p) {
        const uint64_t limit = p->policy.policy.values[POLICY_RETENTION_BYTES];

        return limit > 0 && p->policy.exempt_bytes > limit ? p->policy.exempt_bytes - limit : 0;
}

/* Below the compaction horizon, the size marks count removed messages too. The sizes come from the packs
 * there, so only the whole part of a pack is deleted. */
static void trim_compacted(const struct trim *t, const struct partition *p, struct byte_writer *w) {
        const uint64_t limit = p->policy.policy.values[POLICY_RETENTION_BYTES];
        const struct store *store = shard_log_store(t->shard->log);
        const struct horizons *h = &p->policy.horizons;
        uint64_t kept_bytes = p->n_bytes - h->n_bytes, offset = h->offset;

        for (size_t i = store->n_packs; i-- > 0 && kept_bytes < limit;) {
                const struct pack_extent *e = pack_extent(store->packs[i], p->id);

                if (e && e->next_offset <= offset) {
                        kept_bytes += e->n_bytes;
                        offset = e->first_offset;
                }
        }
        if (kept_bytes >= limit && offset > p->first_offset)
                (void) write_trim(w, p, offset, offset == h->offset ? h->n_bytes : 0);
}

/* Evicted messages are measured by the catalog, so they go by whole extents. */
static void
trim_evicted_bytes(const struct trim *t, const struct partition *p, struct byte_writer *w) {
        struct size_mark mark = t->mark;

        for (size_t i = cold_extent_index(p, p->first_offset);
             i < p->cold.n_extents && mark.n_bytes + p->cold.extents[i]->n_bytes <= t->target_bytes;
             i++)
                mark = (struct size_mark){ p->cold.extents[i]->next_offset,
                                           mark.n_bytes + p->cold.extents[i]->n_bytes };
        /* The first extent may be partly deleted, so the sum is only an upper bound. */
        if (mark.offset > p->first_offset)
                (void) write_trim(w, p, mark.offset, /* n_bytes= */ 0);
}

/* Keeps at least retention_bytes. The size marks are usually close enough; otherwise, the batches after
 * the last suitable mark are read and measured. */
static enum phase phase_size(struct trim *t,
                             struct trim_task *task,
                             const struct partition *p,
                             struct byte_writer *w) {
        const struct partition_policy *pp = &p->policy;
        const struct offset_range *dead;
        uint64_t end;
        size_t i = 0;

        if (excess_bytes(p) == 0)
                return PHASE_ACKED;
        if (partition_is_compacted(p) && pp->horizons.offset > p->first_offset) {
                trim_compacted(t, p, w);
                return PHASE_DONE;
        }

        t->target_bytes = pp->first_bytes + excess_bytes(p);
        t->mark = (struct size_mark){ p->first_offset, pp->first_bytes };
        while (i < pp->n_marks && pp->marks[i].n_bytes <= t->target_bytes)
                t->mark = pp->marks[i++];
        if (i > 0) {
                task->is_partial = write_trim(w, p, t->mark.offset, t->mark.n_bytes);
                return PHASE_ACKED;
        }
        if (excess_bytes(p) <= pp->policy.values[POLICY_RETENTION_BYTES] / 16)
                return PHASE_ACKED;

        if (p->cold.local_offset > p->first_offset) {
                trim_evicted_bytes(t, p, w);
                return PHASE_ACKED;
        }

        dead = partition_dead_from(p, p->first_offset);
        end = MIN(pp->n_marks > 0 ? pp->marks[0].offset : p->next_offset,
                  dead ? dead->first : UINT64_MAX);
        return read_at(t,
                       p,
                       (struct offset_range){ p->first_offset, end },
                       (size_t) MIN(excess_bytes(p), MEASURE_BYTES_MAX),
                       PHASE_SIZE_MEASURED);
}

static enum phase phase_size_measured(struct trim *t,
                                      struct trim_task *task,
                                      const struct partition *p,
                                      struct byte_writer *w) {
        const struct log_read_slice *slices;
        struct size_mark mark = t->mark;
        uint64_t index, next_good = 0;
        size_t n = 0;

        if (t->read_result <= 0) {
                /* What no replica can read must not keep the partition above its limit. */
                if (t->read_result == -EBADMSG &&
                    broker_unreadable(t->broker, p->id, t->read) == DRMQ_ERROR_DAMAGED)
                        log_read_damage(t->read, &index, &next_good);
                if (next_good > p->first_offset)
                        (void) write_trim(w, p, next_good, /* n_bytes= */ 0);
                else
                        retry_later(task);
                return PHASE_ACKED;
        }

        slices = log_read_slices(t->read, &n);
        for (size_t i = 0; i < n && mark.n_bytes + slices[i].batch.size <= t->target_bytes; i++) {
                struct batch_view v;

                if (batch_view_init(slices[i].batch.data, slices[i].batch.size, &v) < 0)
                        break;
                mark.offset = slices[i].base_offset + (uint64_t) v.last_offset_delta + 1;
                mark.n_bytes += slices[i].batch.size;
        }
        if (mark.offset > t->mark.offset && write_trim(w, p, mark.offset, mark.n_bytes))
                task->has_more = t->target_bytes - mark.n_bytes >
                                 p->policy.policy.values[POLICY_RETENTION_BYTES] / 16;
        return PHASE_ACKED;
}

/* ---- Acknowledged messages ---- */

/* On a mirror, a reader must follow the source. Otherwise, local readers could delete what the source's groups still
 * need. */
static bool deletes_acked(const struct state *state, const struct partition *p) {
        if (p->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return false;
        if (p->mirror_gate != GATE_MIRROR)
                return true;
        for (struct group *g = groups_first_of(&state->groups, p); g; g = group_next_of(g))
                if (g->flags & GROUP_MIRRORED)
                        return true;
        for (struct map_node *n = state_position_from(state, p->id, "");
             n && CONTAINER_OF(n, struct position, by_key)->partition_id == p->id;
             n = map_next(n))
                if (CONTAINER_OF(n, struct position, by_key)->is_mirrored)
                        return true;
        return false;
}

/* A group that watches its own dead letters only reports them, so its acknowledgements must not delete them. Once
 * REDRIVE_GROUP exists, that group keeps the letters that are left. */
static bool keeps_watched_letters(const struct state *metadata,
                                  const struct state *state,
                                  const struct partition *p) {
        const struct topic_partition *tp = state_topic_partition(metadata, p->id);
        const struct groups *gs = &state->groups;
        char group[TOPIC_NAME_MAX + 1];
        const struct group *g = tp && dead_letter_split(tp->topic->name, group)
                                        ? groups_find(gs, p->id, group)
                                        : NULL;

        return g && !group_is_ordinary(g) && !groups_find(gs, p->id, REDRIVE_GROUP);
}

/* Whether logging the range would delete something. */
static bool range_is_useful(const struct partition *p, struct offset_range r) {
        const struct offset_range *dead;

        if (r.first <= p->first_offset)
                return true;
        dead = partition_dead_from(p, r.first - 1);
        if (dead && dead->first <= r.end)
                return r.first < dead->first || r.end > dead->end;
        return r.end - r.first >= dead_length_min(POLICY_OP_FINISHED, p->policy.n_dead);
}

/* Looks at the start of the partition, and then continues from *@offset, which it advances. It is 0 if
 * the end was reached. Returns the number of ranges. */
static size_t find_acked(const struct state *state,
                         const struct partition *p,
                         const struct trim_task *task,
                         uint64_t *offset,
                         struct offset_range ret[static RANGES_PER_TASK_MAX]) {
        uint64_t at = p->first_offset;
        size_t n = 0;

        for (unsigned i = 0; i < RANGES_SCANNED_MAX / task->n_tasks && n < RANGES_PER_TASK_MAX;
             i++) {
                if (!partition_next_acked(state, p, at, ret + n) ||
                    ret[n].first >= task->end_offset) {
                        *offset = 0;
                        return n;
                }
                ret[n].end = MIN(ret[n].end, task->end_offset);
                at = MAX(ret[n].end, *offset);
                n += range_is_useful(p, ret[n]);
        }
        *offset = at;
        return n;
}

static enum phase phase_acked(struct trim *t,
                              struct trim_task *task,
                              const struct partition *p,
                              struct byte_writer *w) {
        struct offset_range ranges[RANGES_PER_TASK_MAX];
        uint64_t offset = task->notes->scan_offset;
        size_t n;

        if (!deletes_acked(t->shard->state, p) ||
            keeps_watched_letters(broker_metadata_state(t->broker), t->shard->state, p))
                return PHASE_DONE;
        if (policy_reset_offsets(t->broker, t->shard, p->id) != 0) {
                retry_later(task);
                return PHASE_DONE;
        }

        if (task->keeps_acked) {
                task->retry_ms = task->now_ms + SEARCH_MS_MIN;
                return PHASE_DONE;
        }

        const int64_t wait_ms = declared_wait_ms(t->broker, t->shard, p);

        if (wait_ms > 0) {
                task->is_early = wait_ms < DECLARED_POLLING_MS;
                task->retry_ms = MIN(task->retry_ms ?: INT64_MAX, task->now_ms + wait_ms);
                return PHASE_DONE;
        }

        n = find_acked(t->shard->state, p, task, &offset, ranges);
        if (n > 0) {
                const int r = BUG(FORGET_READER) ? 1 : readers_are_all_on(t->readers, p);

                if (r == -EINPROGRESS)
                        return PHASE_ACKED;
                if (r <= 0) {
                        task->has_failed = r < 0;
                        retry_later(task);
                        return PHASE_DONE;
                }
                policy_write_acked(w, POLICY_OP_FINISHED, p->id, ranges, n);
                task->notes->n_retries = 0;
        }

        /* A scan that was continued has not seen the latest changes before its starting point. */
        if (task->notes->scan_offset == 0)
                task->notes->has_changed = false;
        if (offset > 0 || (task->notes->scan_offset > 0 && (n > 0 || task->notes->has_changed)))
                task->retry_ms = task->now_ms;
        task->has_more |= n == RANGES_PER_TASK_MAX;
        task->notes->scan_offset = offset;
        return PHASE_DONE;
}

/* ---- Interface ---- */

bool trim_is_due(const struct state *metadata,
                 const struct state *state,
                 const struct partition *p) {
        struct offset_range r;

        return excess_bytes(p) > 0 ||
               (deletes_acked(state, p) && !keeps_watched_letters(metadata, state, p) &&
                partition_next_acked(state, p, p->first_offset, &r));
}

static enum phase phase_run(struct trim *t,
                            struct trim_task *task,
                            const struct partition *p,
                            struct byte_writer *w) {
        switch (task->phase) {
        case PHASE_AGE:
                return phase_age(t, task, p, w);
        case PHASE_AGE_FOUND:
                return phase_age_found(t, task, p);
        case PHASE_AGE_VERIFIED:
                return phase_age_verified(t, task, p, w);
        case PHASE_SIZE:
                return phase_size(t, task, p, w);
        case PHASE_SIZE_MEASURED:
                return phase_size_measured(t, task, p, w);
        default:
                return phase_acked(t, task, p, w);
        }
}

/* Runs a phase that deletes by age, but discards its operations. It only sets task->is_withheld if
 * the phase would have deleted something. */
static enum phase phase_try(struct trim *t, struct trim_task *task, const struct partition *p) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const struct trim_notes notes = *task->notes;
        const enum phase next = phase_run(t, task, p, &w);

        *task->notes = notes;
        task->is_withheld |= w.size > 0;
        return next;
}

bool trim_run(struct trim *t, struct trim_task *task, struct byte_writer *ops) {
        const struct partition *p = state_partition(t->shard->state, task->notes->partition_id);

        while (p && p->first_offset < p->next_offset && task->phase != PHASE_DONE) {
                task->phase = task->doubts_age && task->phase < PHASE_SIZE
                                      ? phase_try(t, task, p)
                                      : phase_run(t, task, p, ops);
                if (io_job_is_pending(&t->job) || readers_are_awaited(t->readers))
                        return false;
        }
        t->read = log_read_free(t->read);
        return true;
}

void trim_forget(struct trim *t) {
        t->read = log_read_free(t->read);
        readers_forget(t->readers);
}

int trim_new(struct broker *b,
             struct shard *s,
             void (*on_ready)(void *userdata),
             void *userdata,
             struct trim **ret) {
        struct trim *t = new0(struct trim, 1);

        if (!t || readers_new(b, s, on_ready, userdata, &t->readers) < 0) {
                mem_free(t);
                return -ENOMEM;
        }

        t->broker = b;
        t->shard = s;
        t->on_ready = on_ready;
        t->userdata = userdata;
        t->job = (struct io_job){ .run = read_run, .done = read_done };
        *ret = t;
        return 0;
}

struct trim *trim_free(struct trim *t) {
        if (!t)
                return NULL;

        io_cancel(t->broker->io, &t->job);
        log_read_free(t->read);
        readers_free(t->readers);
        return mem_free(t);
}
