/* SPDX-License-Identifier: Apache-2.0 */
/* The tasks that rewrite the packs that cleaner-plan.c or cleaner-sort.c has chosen, or that hold the gaps of a leader. */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include <inttypes.h>

#include "base/messages.h"
#include "log/store/gaps.h"

/* A rewrite leaves this much of the disk for the manifest and the log. */
#define SPARE_BYTES (UINT64_C(1) << 20)

void cleaner_make_plan(struct cleaner *c, const struct store *store) {
        struct clean_situation x = {
                .segment_bytes = c->segment_bytes,
                .now_usec = cleaner_now(c),
                .now_ms = shard_now_ms(c->shard),
                .within_usec = c->config.within_usec,
                .request_index = c->status.is_cleaning ? c->probed_index : 0,
                .deleted_index = c->request_index,
                .separates = cleaner_grouping(c),
                .is_short = shard_log_is_below_reserve(c->shard->log) || cleaner_is_pruning(c),
                .is_pruning = cleaner_is_pruning(c),
        };

        /* The comparison reads the stores of all shards, so it is made only if something is due. */
        clean_plan(store, &x, &c->plan);
        if (c->plan.n_packs == 0)
                return;
        cleaner_find_shared(c, &x);
        clean_plan(store, &x, &c->plan);
}

bool cleaner_has_spare_memory(const struct cleaner *c) {
        if (c->config.cleaners)
                LIST_FOREACH(c->config.cleaners, other, struct cleaner, link)
                        if (other->compactor_awaits_memory)
                                return false;
        return !*c->config.has_key_map;
}

static int begin_plan(struct cleaner *c) {
        bool may_lose = false;

        /* A pack that failed before is chosen only because it holds purged messages. */
        for (size_t i = 0; i < c->plan.n_packs; i++)
                may_lose = may_lose || c->next->packs[c->plan.at + i]->usage.is_corrupt;

        c->has_checked_space = false;
        c->n_rewrites++;
        c->rewritten_bytes += c->plan.live_bytes;
        c->rewrite = store_rewrite_free(c->rewrite);
        return store_rewrite_new(
                c->shard->io,
                &(struct store_rewrite_order){
                        .dir = c->shard->dir,
                        .store = c->next,
                        .at = c->plan.at,
                        .n_packs = c->plan.n_packs,
                        .hints = cleaner_grouping(c),
                        .rules = &c->rules,
                        .may_lose = may_lose,
                        .gather_bytes = c->has_memory ? c->config.key_map_bytes : 0,
                },
                &c->rewrite);
}

static int rewrite_begin(struct cleaner_task *t,
                         _unused_ struct store *next,
                         _unused_ const struct store_rules *rules) {
        struct cleaner *c = cleaner_of_work(t);

        c->n_rewrites = 0;
        c->rewritten_bytes = 0;
        c->has_memory = cleaner_has_spare_memory(c);
        *c->config.has_key_map |= c->has_memory;
        return begin_plan(c);
}

static int rewrite_step(struct cleaner_task *t, uint64_t *io_bytes) {
        struct cleaner *c = cleaner_of_work(t);
        uint64_t free_bytes, total_bytes;

        if (!c->has_checked_space &&
            io_space(c->job.io, c->shard->dir, &free_bytes, &total_bytes) >= 0 &&
            free_bytes < c->plan.live_bytes + SPARE_BYTES)
                return -ENOSPC;

        c->has_checked_space = true;
        return store_rewrite_step(c->rewrite, io_bytes);
}

/* Plans a further rewrite for the same task, and returns whether there is one. There is none for
 * packs that the shards of a split share, because those take turns after each pack (I7). */
static bool plan_more(struct cleaner *c) {
        if (c->is_sorting || c->plan.has_shared || c->rewritten_bytes >= STORE_SERIES_BYTES_MAX ||
            c->n_rewrites == STORE_SERIES_REWRITES_MAX)
                return false;

        cleaner_make_plan(c, c->next);
        return c->plan.n_packs > 0 && !c->plan.has_shared &&
               c->rewritten_bytes + c->plan.live_bytes <= STORE_SERIES_BYTES_MAX &&
               cleaner_has_ample_space(c, c->plan.live_bytes);
}

static int rewrite_commit(struct cleaner_task *t, struct store *next) {
        struct cleaner *c = cleaner_of_work(t);
        struct pack *const *results;
        struct pack_row row;
        const int r = store_rewrite_commit(c->rewrite, next);

        if (r < 0)
                return r;
        for (size_t i = store_rewrite_results(c->rewrite, &results); i > 0; i--)
                results[i - 1]->rules_index = c->rules_index;
        /* End the task if this rewrite has met corruption, so that rewrite_done() reports it. */
        if (store_rewrite_bad_pack(c->rewrite, &row) || !plan_more(c))
                return 1;
        return begin_plan(c) ?: STORE_TASK_GOES_ON;
}

/* If there was no room to rewrite a pack, only that pack waits for the retry. Smaller ones must not
 * be delayed, because a full disk depends on them to free space (I11). */
static void note_rewrite_result(struct cleaner *c, int error) {
        const struct store *store = shard_log_store(c->shard->log);
        const usec_t retry_usec = cleaner_note_result(c, error);

        if (error == -ENOSPC || error == -EDQUOT || error == -EMLINK) {
                if (c->plan.at < store->n_packs)
                        store->packs[c->plan.at]->retry_usec = retry_usec;
                c->rewrite_usec = usec_add(cleaner_now(c), CLEANER_POLL_FAST_USEC);
        } else
                c->rewrite_usec = retry_usec;
}

static void rewrite_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);
        struct pack_row row;
        struct pack *bad = c->rewrite ? store_rewrite_bad_pack(c->rewrite, &row) : NULL;

        if (bad) {
                bad->usage.is_corrupt = true;
                trace(c->shard->tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(c->shard->number), FIELD_FILE(bad->data_path)),
                      "Offsets %" PRIu64 " to %" PRIu64 " of the partition with id %" PRIu64
                      " in shard %" PRIu64 " are corrupt",
                      row.base_offset,
                      row.next_offset - 1,
                      row.partition_id,
                      c->shard->number);
        }
        c->rewrite = store_rewrite_free(c->rewrite);
        if (c->has_memory)
                *c->config.has_key_map = false;
        c->has_memory = false;
        note_rewrite_result(c, error);
}

bool cleaner_try_rewrite(struct cleaner *c) {
        int r;

        if (c->plan.n_packs == 0) {
                cleaner_wake(c, c->plan.due_usec);
                if (c->plan.awaits_turn)
                        cleaner_poll_soon(c);
                return false;
        }
        if (!cleaner_has_come(c, c->rewrite_usec))
                return false;

        r = cleaner_check_space(c);
        if (r < 0) {
                if (r == -EAGAIN)
                        c->plan.awaits_turn = true;
                else
                        note_rewrite_result(c, r);
                cleaner_poll_soon(c);
                return false;
        }

        return cleaner_start_own(c,
                                 &(struct cleaner_task){ .begin = rewrite_begin,
                                                         .step = rewrite_step,
                                                         .commit = rewrite_commit,
                                                         .done = rewrite_done });
}

/* ---- Sorting ---- */

static void sort_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);
        struct pack *const *results;

        if (error < 0 && error != -ECANCELED)
                sort_defer(c, shard_log_store(c->shard->log)->packs[c->plan.at]);
        for (size_t i = error >= 0 ? store_rewrite_results(c->rewrite, &results) : 0; i > 0; i--)
                c->status.sorted_bytes += pack_file_bytes(&results[i - 1]->info);
        c->is_sorting = false;
        /* No deletion depends on sorting, so a full disk only defers it. */
        rewrite_done(t, error == -ENOSPC || error == -EDQUOT ? -ECANCELED : error);
}

bool cleaner_try_sort(struct cleaner *c) {
        c->is_sorting = sort_choose(c);
        return c->is_sorting && cleaner_start_own(c,
                                                  &(struct cleaner_task){ .begin = rewrite_begin,
                                                                          .step = rewrite_step,
                                                                          .commit = rewrite_commit,
                                                                          .done = sort_done });
}

/* ---- The leader's gaps ---- */

static int gaps_begin(struct cleaner_task *t, struct store *next, const struct store_rules *rules) {
        struct cleaner *c = cleaner_of_work(t);

        c->has_checked_space = false;
        if (c->plan.n_packs == 0)
                return 0;
        return store_rewrite_new(c->shard->io,
                                 &(struct store_rewrite_order){ .dir = c->shard->dir,
                                                                .store = next,
                                                                .at = c->plan.at,
                                                                .n_packs = 1,
                                                                .hints = cleaner_grouping(c),
                                                                .rules = rules,
                                                                .edit = gap_removal_edit,
                                                                .userdata = c->removal },
                                 &c->rewrite);
}

static int gaps_step(struct cleaner_task *t, uint64_t *io_bytes) {
        return cleaner_of_work(t)->rewrite ? rewrite_step(t, io_bytes) : 0;
}

static int gaps_commit(struct cleaner_task *t, struct store *next) {
        const struct cleaner *c = cleaner_of_work(t);

        return gap_removal_record(c->removal, next)
                       ?: (c->rewrite ? store_rewrite_commit(c->rewrite, next) : 0) ?: 1;
}

static void gaps_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);

        c->rewrite = store_rewrite_free(c->rewrite);
        c->removal = gap_removal_free(c->removal);
        c->removal_usec = cleaner_note_result(c, error);
}

bool cleaner_try_gaps(struct cleaner *c) {
        uint64_t free_bytes, total_bytes;
        int r;

        if (c->leader_gaps.n_rules == 0)
                return false;
        /* Wait until the previous pack has been freed, so that only one pack at a time is on the
         * disk twice. */
        if (c->n_retired > 0 || cleaner_awaits_drop(c)) {
                cleaner_wake(c, usec_add(cleaner_now(c), CLEANER_POLL_FAST_USEC));
                return false;
        }

        if (io_space(c->shard->io, c->shard->dir, &free_bytes, &total_bytes) < 0)
                free_bytes = UINT64_MAX;
        r = gap_removal_new(shard_log_store(c->shard->log),
                            &c->leader_gaps,
                            free_bytes - MIN(free_bytes, SPARE_BYTES),
                            &c->removal);
        store_rules_done(&c->leader_gaps);
        if (r > 0) {
                c->plan.n_packs = gap_removal_pack(c->removal, &c->plan.at, &c->plan.live_bytes);
                r = cleaner_check_space(c) ?: 1;
        }
        if (r <= 0) {
                gaps_done(&c->work, r == -EAGAIN ? 0 : r);
                return false;
        }
        return cleaner_start_own(c,
                                 &(struct cleaner_task){ .begin = gaps_begin,
                                                         .step = gaps_step,
                                                         .commit = gaps_commit,
                                                         .done = gaps_done });
}
