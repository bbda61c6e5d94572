/* SPDX-License-Identifier: Apache-2.0 */
/* Moves the Raft log to the store, and chooses the cleaner's next task. */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/shard/shard-scrub.h"
#include "batch/batch-format.h"
#include "drmqd/core/shard/cleaner/compactor.h"

#define RETRY_USEC (10 * USEC_PER_SEC)
/* Segments per manifest. */
#define ADOPT_SEGMENTS_MAX 16u
/* I11. Between these bounds, the logs of all shards together may take an eighth of the free space. */
#define SHORT_LOG_BYTES_MIN (UINT64_C(512) << 10)
#define SHORT_LOG_BYTES_MAX (UINT64_C(4) << 20)

usec_t cleaner_now(const struct cleaner *c) {
        return MAX(io_now(c->shard->io), (usec_t) 1);
}

static bool is_short(const struct cleaner *c) {
        return shard_log_is_below_reserve(c->shard->log);
}

bool cleaner_has_come(struct cleaner *c, usec_t usec) {
        if (cleaner_now(c) >= usec)
                return true;

        cleaner_wake(c, usec);
        return false;
}

void cleaner_poll_soon(struct cleaner *c) {
        const bool is_awaited = c->status.is_cleaning ||
                                (c->status.error == 0 &&
                                 (c->is_reclaiming ||
                                  c->urgent_index > shard_log_store(c->shard->log)->last_index));

        cleaner_wake(
                c,
                usec_add(cleaner_now(c), is_awaited ? CLEANER_POLL_FAST_USEC : CLEANER_POLL_USEC));
}

usec_t cleaner_note_result(struct cleaner *c, int error) {
        if (error >= 0 || error == -ECANCELED)
                return 0;

        cleaner_note_failure(c, error);
        c->status.is_cleaning = false;
        return usec_add(cleaner_now(c), MIN(RETRY_USEC, c->config.within_usec / 8));
}

bool cleaner_start_own(struct cleaner *c, const struct cleaner_task *t) {
        c->work = *t;
        c->work.may_evict = true;
        cleaner_start(c, &c->work);
        return true;
}

bool cleaner_may_hurry(struct cleaner *c, uint64_t n_bytes) {
        if (is_short(c) || cleaner_is_pruning(c) ||
            (c->erase_usec > 0 &&
             cleaner_now(c) >= usec_add(c->erase_usec, c->config.within_usec / 4 * 3)))
                return true;

        /* Adoption must keep up with the log, however fast that grows. */
        if (!c->adoption || c->adopted_bytes >= shard_log_bytes_since_open(c->shard->log))
                return false;
        c->adopted_bytes += n_bytes;
        return true;
}

/* ---- Adoption ---- */

/* The last index of the closed segment that holds @index; 0 if that entry is in the open segment. */
static uint64_t segment_end(const struct shard_log *log, uint64_t index) {
        for (size_t i = 0; i < shard_log_n_segments(log); i++) {
                struct shard_log_segment g;

                shard_log_segment(log, i, &g);
                if (g.first_index > index)
                        return index; /* it has left the log */
                if (g.last_index >= index)
                        return g.is_closed ? g.last_index : 0;
        }
        return 0;
}

/* The written size of the segments that end after @index. */
static uint64_t used_bytes_after(const struct shard_log *log, uint64_t index) {
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < shard_log_n_segments(log); i++) {
                struct shard_log_segment g;

                shard_log_segment(log, i, &g);
                n_bytes += g.last_index > index ? g.used_bytes : 0;
        }
        return n_bytes;
}

bool cleaner_finds_padding(const struct cleaner *c, uint64_t min_bytes) {
        const struct state *state = c->shard->state;
        const uint64_t n_bytes = used_bytes_after(c->shard->log, state->log_start_index);
        uint64_t packed_bytes = 0;

        MAP_FOREACH(&state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const uint64_t live_bytes = partition_live_bytes(state, p);

                if (p->id != PARTITION_OUTCOMES && p->n_batches > 0)
                        packed_bytes += live_bytes +
                                        live_bytes / MAX(p->n_bytes / p->n_batches, UINT64_C(1)) *
                                                PACK_ROW_BYTES;
        }
        return n_bytes >= packed_bytes + min_bytes && is_worth_packing(n_bytes, packed_bytes);
}

/* I4 */
static uint64_t checkpointed_index(const struct cleaner *c) {
        const struct shard *s = c->shard;

        return MAX(s->previous_checkpoint_index, MIN(c->lone_index, s->checkpoint_index));
}

/* Whether the deleted messages in the Raft log must go now, even if a lagging member still needs their entries. */
static bool is_log_due(const struct cleaner *c) {
        const usec_t wait_usec =
                deleted_wait_usec(c->config.within_usec, /* frees_little= */ false);

        return c->log_dead_ms > 0 && cleaner_grouping(c) &&
               (c->status.is_cleaning ||
                shard_now_ms(c->shard) - c->log_dead_ms >= (int64_t) (wait_usec / USEC_PER_MSEC));
}

/* The last entry that the leader does not keep for a lagging member. */
static uint64_t unneeded_index(const struct cleaner *c) {
        const struct shard *s = c->shard;
        uint64_t index = UINT64_MAX, n_bytes = 0;

        if (!shard_is_leader(s) || is_short(c))
                return index;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;

                raft_member_status(s->raft, i, &m);
                if (m.member.node_id != s->node_id)
                        index = MIN(index, m.match_index);
        }
        for (size_t i = shard_log_n_segments(s->log); i > 0; i--) {
                struct shard_log_segment g;

                shard_log_segment(s->log, i - 1, &g);
                n_bytes += g.is_closed ? g.n_bytes : 0;
                if (n_bytes > c->config.lag_bytes) {
                        index = MAX(index, g.last_index);
                        break;
                }
        }
        if (is_log_due(c))
                index = MAX(index, segment_end(s->log, c->log_dead_index));
        return MAX(MAX(index, s->state->log_start_index),
                   segment_end(s->log, MAX(c->erase_index, c->urgent_index)));
}

static uint64_t adoptable_index(const struct cleaner *c) {
        const struct seed *seed = c->shard->state->moved.seed;

        return MIN(MIN(checkpointed_index(c), unneeded_index(c)),
                   seed ? seed->index /* I3 of state/topics/moved.h */
                        : shard_log_commit_index(c->shard->log));
}

uint64_t cleaner_unadopted_bytes(const struct cleaner *c, uint64_t to_index) {
        const struct shard_log *log = c->shard->log;
        uint64_t n_bytes = 0;

        for (size_t i = 0; i + 1 < shard_log_n_segments(log); i++) {
                struct shard_log_segment g;

                shard_log_segment(log, i, &g);
                if (g.last_index > to_index)
                        break;
                if (g.last_index > shard_log_store(log)->last_index)
                        n_bytes += g.n_bytes;
        }
        return n_bytes;
}

static int
adopt_begin(struct cleaner_task *t, struct store *next, const struct store_rules *rules) {
        struct cleaner *c = cleaner_of_work(t);
        struct shard *s = c->shard;
        const bool is_first = shard_log_store(s->log)->sequence == 0;

        /* The first manifest is empty (I4 of log/store/store.h). Corruption is accepted only if it has been met
         * before, and no other replica can help. */
        c->adoption_error = 0;
        return store_adoption_new(s->log,
                                  is_first ? 0 : adoptable_index(c),
                                  ADOPT_SEGMENTS_MAX,
                                  next,
                                  rules,
                                  s->loss_index > 0 || (c->bad_index > 0 && !shard_has_others(s)),
                                  cleaner_grouping(c),
                                  &c->adoption);
}

static int adopt_step(struct cleaner_task *t, uint64_t *io_bytes) {
        struct cleaner *c = cleaner_of_work(t);
        const int r = store_adoption_step(c->adoption, io_bytes);

        if (r >= 0 || r == -ENOMEM || r == -EIO)
                return r;

        /* The segments before this one are adopted all the same, which may free space. */
        c->adoption_error = r;
        return 0;
}

static int adopt_commit(struct cleaner_task *t, struct store *next) {
        struct cleaner *c = cleaner_of_work(t);
        size_t n = 0;

        /* Forget the partitions that have no rule, unless the replica is pruned. Its state then
         * still has the partitions that its leader has dropped. */
        for (size_t i = 0; i < next->n_partitions; i++)
                if (next->pruned_index > 0 || store_rule(&c->rules, next->partitions[i].id))
                        next->partitions[n++] = next->partitions[i];
        next->n_partitions = n;

        return c->adoption_error == 0 ||
               next->last_index > shard_log_store(c->shard->log)->last_index;
}

static void adopt_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);
        struct shard *s = c->shard;
        const uint64_t bad_index = c->adoption ? store_adoption_bad_index(c->adoption) : 0;

        c->adoption = store_adoption_free(c->adoption);
        if (error == 0)
                error = c->adoption_error;
        c->must_sweep |= error < 0;
        c->adopt_usec = cleaner_note_result(c, error);
        c->bad_index = error == -EBADMSG ? bad_index : 0;

        if (error == -EBADMSG)
                (void) shard_on_unreadable(s, bad_index, io_now(s->io));
        else if (error == 0 && bad_index > 0)
                trace(s->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(bad_index)),
                      "Entry %" PRIu64 " of shard %" PRIu64
                      " is corrupt, and the store records its messages as lost",
                      bad_index,
                      s->number);
}

static bool try_adopt(struct cleaner *c) {
        struct shard *s = c->shard;

        if (cleaner_unadopted_bytes(c, adoptable_index(c)) == 0) {
                if (cleaner_unadopted_bytes(c, checkpointed_index(c)) > 0)
                        cleaner_poll_soon(c); /* until a member has caught up */
                return false;
        }
        if (!cleaner_has_come(c, c->adopt_usec))
                return false;
        if (shard_log_store(s->log)->sequence == 0 && s->checkpoint_index < c->enabled_index) {
                (void) shard_checkpoint(s); /* I5 */
                c->adopt_usec = usec_add(cleaner_now(c), CLEANER_POLL_USEC / 4);
                cleaner_wake(c, c->adopt_usec);
                return false;
        }

        return cleaner_start_own(c,
                                 &(struct cleaner_task){ .begin = adopt_begin,
                                                         .step = adopt_step,
                                                         .commit = adopt_commit,
                                                         .done = adopt_done });
}

/* Unlinks the segments that the store has taken over. Returns true if none is left. */
static bool drop_adopted(struct cleaner *c) {
        struct shard *s = c->shard;
        const uint64_t index = shard_log_store(s->log)->last_index;
        struct shard_log_segment g;

        shard_log_segment(s->log, 0, &g);
        if (!shard_log_is_dropping(s->log)) {
                if (!g.is_closed || g.last_index > index)
                        return cleaner_drop_checkpoint(c);
                if (s->checkpoint_index >= index)
                        (void) shard_log_drop(s->log, index); /* or the log has failed */
        }
        cleaner_poll_soon(c);
        return false;
}

/* ---- Probe: are there deleted messages in the Raft log, or is it padded? ---- */

static int
probe_begin(struct cleaner_task *t, struct store *next, _unused_ const struct store_rules *rules) {
        struct cleaner *c = cleaner_of_work(t);
        struct shard_log *log = c->shard->log;

        return shard_log_scan(log,
                              MAX(next->last_index + 1, shard_log_first_index(log)),
                              MIN(c->rules_index, shard_log_written_index(log)),
                              ENTRY_VERIFY_HEADER,
                              &c->scan);
}

static void probe_slice(struct cleaner *c, const struct entry_slice *slice) {
        const struct batch_header *h = (const struct batch_header *) slice->batch;
        const struct store_rule *rule = store_rule(&c->rules, slice->partition_id);
        const struct pack_row row = {
                .partition_id = slice->partition_id,
                .base_offset = slice->base_offset,
                .next_offset = slice->base_offset + be32_get(h->last_offset_delta) + 1,
                .expires_at_ms = slice->expires_at_ms,
                .n_bytes = slice->batch_bytes,
                .n_records = be32_get(h->n_records),
        };

        if (slice->partition_id == PARTITION_OUTCOMES)
                return;
        if (store_rules_keep(&c->rules, &row)) {
                c->found_live_bytes += (uint64_t) slice->batch_bytes + PACK_ROW_BYTES;
                c->found_dead |= store_rules_thin(&c->rules, &row);
                return;
        }

        c->found_dead = true;
        c->found_purged |= !rule || row.base_offset < rule->purge_offset;
}

static int probe_step(struct cleaner_task *t, uint64_t *io_bytes) {
        struct cleaner *c = cleaner_of_work(t);
        const uint64_t n_before = log_scan_bytes_read(c->scan);

        while (!(c->found_dead && (c->found_purged || !c->probes_erasures))) {
                struct entry e;
                int r;

                if (*io_bytes >= STORE_STEP_BYTES)
                        return 1;
                r = log_scan_next(c->scan, &e);
                *io_bytes = log_scan_bytes_read(c->scan) - n_before;
                if (r == -EBADMSG)
                        continue;
                if (r <= 0)
                        return r;
                if (entry_is_erasure(&e)) {
                        c->found_erased_index = e.index;
                        c->found_purged = true;
                }
                for (unsigned i = 0; i < e.n_slices; i++)
                        probe_slice(c, e.slices + i);
        }
        return 0;
}

static void probe_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);

        c->scan = log_scan_free(c->scan);
        if (error < 0) {
                c->probe_usec = cleaner_note_result(c, error);
                c->deleted_usec = c->probed_usec;
                c->has_erasures |= c->probes_erasures;
                return;
        }

        /* I12. After a restart, erased_index is 0, and only the probe knows of an erasure. It may
         * have stopped before the erasing entry, so assume the latest possible index. */
        if (c->found_purged && c->erased_index == 0)
                c->found_erased_index = c->rules_index;
        if (c->found_erased_index > c->erased_index) {
                c->erased_index = c->found_erased_index;
                c->must_survey = true;
        }
        c->found_purged |= c->erased_index > shard_log_store(c->shard->log)->last_index;

        /* Unless it is asked, the cleaner leaves padding until its segment can be adopted anyway. */
        if (c->found_dead || c->found_purged ||
            (c->status.is_cleaning && c->probes_erasures &&
             is_worth_packing(c->probed_bytes, c->found_live_bytes)))
                c->flush_index = c->rules_index;
        if (c->found_dead) {
                c->log_dead_index = c->rules_index;
                c->log_dead_ms = c->log_dead_ms
                                         ?: shard_now_ms(c->shard) -
                                                    (int64_t) ((cleaner_now(c) - c->probed_usec) /
                                                               USEC_PER_MSEC);
        }
        if (c->found_purged) {
                c->erase_index = c->rules_index;
                if (c->erase_usec == 0)
                        c->erase_usec = c->probed_usec;
        }
}

static bool is_probe_requested(const struct cleaner *c) {
        return c->status.is_cleaning && c->probed_index < c->request_index;
}

/* A flush writes two checkpoints. If it would free less than one, and no purge depends on it, it is delayed in proportion
 * to their size. A quiet shard then writes about 1 MiB of checkpoints in each half of log.clean_within. */
static usec_t flush_delay_usec(const struct cleaner *c) {
        const uint64_t period_bytes = UINT64_C(512) << 10, n_periods_max = 24;
        const struct shard *s = c->shard;
        const uint64_t n_periods =
                MIN((uint64_t) s->checkpoint_body_bytes / period_bytes, n_periods_max);

        if (n_periods == 0 || c->has_erasures ||
            used_bytes_after(s->log, shard_log_store(s->log)->last_index) >=
                    s->checkpoint_body_bytes)
                return c->config.within_usec / 2;
        return c->config.within_usec / 2 * n_periods;
}

static bool try_probe(struct cleaner *c) {
        usec_t due_usec = usec_add(c->deleted_usec, flush_delay_usec(c));

        /* A flush ends, and segments that can be adopted go, before the next probe. */
        if (c->deleted_usec == 0 || c->flush_index > 0 ||
            cleaner_unadopted_bytes(c, adoptable_index(c)) > ADOPT_SEGMENTS_MAX * c->segment_bytes)
                return false;
        if (is_short(c))
                due_usec = 0;
        if (!is_probe_requested(c) && !cleaner_has_come(c, MAX(due_usec, c->probe_usec)))
                return false;

        c->probe_usec = usec_add(cleaner_now(c), MIN(2 * USEC_PER_SEC, c->config.within_usec / 2));
        c->probed_index = c->shard->state->index;
        c->probed_usec = c->deleted_usec;
        c->probes_erasures = c->has_erasures;
        c->probed_bytes =
                used_bytes_after(c->shard->log, shard_log_store(c->shard->log)->last_index);
        c->found_live_bytes = c->found_erased_index = 0;
        c->deleted_usec = 0;
        c->has_erasures = c->found_dead = c->found_purged = false;
        return cleaner_start_own(c,
                                 &(struct cleaner_task){ .begin = probe_begin,
                                                         .step = probe_step,
                                                         .done = probe_done });
}

/* ---- Flush ---- */

static void on_proposed(struct waiter *w, int error) {
        struct cleaner *c = CONTAINER_OF(w, struct cleaner, waiter);

        c->is_proposing = false;
        if (error >= 0)
                cleaner_wake(c, 0);
}

void cleaner_log_entry(struct cleaner *c) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        policy_write_enable(&w);
        if (c->is_proposing || !p || proposal_take_body(p, &w) < 0)
                return;

        c->is_proposing = true;
        shard_propose(
                c->shard, TAKE_PTR(p), shard_append_time_ms(c->shard), &c->waiter, on_proposed);
}

static uint64_t short_log_bytes(const struct cleaner *c) {
        struct shard_log_stats stats;
        uint64_t n_shards = 1;

        shard_log_stats(c->shard->log, &stats);
        if (c->config.cleaners)
                LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                        n_shards += other != c;
        return MIN(MAX(stats.free_bytes / 8 / n_shards, SHORT_LOG_BYTES_MIN), SHORT_LOG_BYTES_MAX);
}

void cleaner_watch_log(struct cleaner *c) {
        struct shard_log *log = c->shard->log;
        const uint64_t n_max = cleaner_is_enabled(c) && is_short(c) ? short_log_bytes(c) : 0;

        c->is_reclaiming =
                n_max > 0 && used_bytes_after(log, shard_log_store(log)->last_index) >= n_max;
        shard_log_set_paced(log, c->is_reclaiming);
        /* While adoption fails, further segments would only take space. */
        if (c->is_reclaiming && c->flush_index == 0 &&
            cleaner_unadopted_bytes(c, checkpointed_index(c)) == 0)
                cleaner_flush(c);
}

/* While pruning, only applied segments are flushed, because a replica that is behind may never learn
 * that its last entries are committed. The rest follows later, because a compaction may wait for it. */
static void limit_flush(struct cleaner *c) {
        if (!cleaner_is_pruning(c)) {
                c->flush_index = MAX(c->flush_index, c->resume_index);
                c->resume_index = 0;
        } else if (c->flush_index > cleaner_applied_end(c)) {
                c->resume_index = MAX(c->resume_index, c->flush_index);
                c->flush_index = cleaner_applied_end(c);
        }
        if (c->resume_index > 0)
                cleaner_wake(c, usec_add(cleaner_now(c), CLEANER_POLL_USEC));
}

/* Takes the next step toward making flush_index adoptable. */
static void continue_flush(struct cleaner *c) {
        struct shard *s = c->shard;
        const uint64_t end = segment_end(s->log, c->flush_index);
        const bool has_news = s->state->index > s->checkpoint_index;

        if (end > 0 && s->checkpoint_index >= end && !has_news && !shard_is_leader(s) &&
            shard_has_others(s) && s->previous_checkpoint_index < end)
                c->lone_index = s->checkpoint_index; /* I4 */
        if (end > 0 && checkpointed_index(c) >= end) {
                c->flush_index = 0;
                return;
        }

        cleaner_poll_soon(c);
        if (s->n_checkpoint_failures != c->seen_checkpoint_failures) {
                c->seen_checkpoint_failures = s->n_checkpoint_failures;
                c->flush_usec =
                        usec_add(cleaner_now(c), MIN(RETRY_USEC, c->config.within_usec / 8));
        }
        if (cleaner_now(c) < c->flush_usec || c->is_proposing)
                return;

        /* Whatever fails here is tried again at the next poll. */
        if (end == 0) {
                if (shard_log_roll_anyway(s->log) == -ENOSPC)
                        c->flush_usec = cleaner_note_result(c, -ENOSPC);
        } else if (s->state->index >= end && has_news)
                (void) shard_checkpoint(s);
        else if (s->state->index >= end && shard_is_writable(s))
                cleaner_log_entry(c); /* the second checkpoint needs an entry of its own */
}

/* ---- Choosing ---- */

static bool try_submitted(struct cleaner *c) {
        if (list_is_empty(&c->tasks))
                return false;
        if (cleaner_awaits_drop(c) || cleaner_is_pruning(c)) {
                cleaner_poll_soon(c);
                return false;
        }
        cleaner_start(c, list_pop(&c->tasks, struct cleaner_task, link));
        return true;
}

/* Notes the end of a request, and of the removal of purged messages. */
static void note_progress(struct cleaner *c, bool is_dropped) {
        struct shard *s = c->shard;
        const struct store *store = shard_log_store(s->log);
        const uint64_t adoptable = adoptable_index(c);
        const bool is_unlinked = is_dropped && c->n_retired == 0;

        c->status.dead_bytes = c->plan.dead_bytes;
        c->status.older_bytes = c->plan.older_bytes;
        c->status.pending_bytes = c->plan.pending_bytes + cleaner_unadopted_bytes(c, adoptable);

        if (c->erase_usec > 0 && is_unlinked && !c->plan.has_purged &&
            shard_log_first_index(s->log) > c->erase_index) {
                c->erase_usec = 0;
                trace(s->tracer,
                      LOG_INFO,
                      DRMQ_MESSAGE_ERASED,
                      FIELDS(FIELD_SHARD(s->number)),
                      "%s have been removed from the files of shard %" PRIu64,
                      moved_is_used(s->state) ? "Messages that were moved, purged or deleted"
                                              : "Purged messages and deleted topics",
                      s->number);
        }

        if (!c->status.is_cleaning)
                return;
        cleaner_poll_soon(c);
        /* Under load there is always more to do, so only entries up to the request count. */
        if (!is_probe_requested(c) && c->flush_index == 0 && is_unlinked && !c->plan.is_requested &&
            !c->plan.has_purged && c->surveyed_index >= c->request_index &&
            list_is_empty(&c->tasks) && !compactor_has_request(c->compactor) &&
            (store->last_index >= c->probed_index || cleaner_unadopted_bytes(c, adoptable) == 0) &&
            shard_log_clear_journal(s->log, c->request_usec))
                c->status.is_cleaning = false;
}

void cleaner_choose(struct cleaner *c) {
        static bool (*const tries[])(struct cleaner * c) = {
                try_adopt, cleaner_try_survey, cleaner_try_rewrite, try_probe, try_submitted,
        };

        cleaner_on_applied(c);
        sort_shorten_log(c);
        limit_flush(c);
        if (!cleaner_is_pruning(c) && !c->shard->state->policies.is_enabled &&
            shard_is_writable(c->shard))
                /* Enable the policies, which a pruned replica lacks if it was recovered without its
                 * leader. */
                cleaner_log_entry(c);
        /* While pruning, adopt the closed segments before flushing. A flush opens a new segment,
         * which could take the space that the manifest needs to free the old ones. */
        if (c->flush_index > 0 &&
            !(cleaner_is_pruning(c) && cleaner_unadopted_bytes(c, adoptable_index(c)) > 0))
                continue_flush(c);
        if (c->shard->has_failed)
                return;
        cleaner_make_plan(c, shard_log_store(c->shard->log));
        note_progress(c, drop_adopted(c));
        shard_on_log_packed(c->shard);

        /* In turn, so that none starves. */
        for (size_t i = 0; i < ELEMENTSOF(tries); i++)
                if (tries[c->turn++ % ELEMENTSOF(tries)](c))
                        return;
        if (cleaner_is_pruning(c) ? cleaner_try_gaps(c) : cleaner_try_sort(c)) /* I9 */
                return;

        /* Nothing tells the cleaner that the disk has filled up while it waits. */
        if (c->deleted_usec > 0 || c->plan.has_sparse)
                cleaner_wake(c, usec_add(cleaner_now(c), RETRY_USEC));
}
