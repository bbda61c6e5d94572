/* SPDX-License-Identifier: Apache-2.0 */
/* The task that counts what is live in each pack, and removes the packs in which nothing is. */
#include "drmqd/core/shard/cleaner/cleaner-internal.h"

#include "base/alloc.h"

#define SURVEY_EXTENTS_PER_STEP 100000u

static int
survey_begin(struct cleaner_task *t, struct store *next, _unused_ const struct store_rules *rules) {
        struct cleaner *c = cleaner_of_work(t);

        c->n_surveyed = 0;
        c->usages = new (struct pack_usage, next->n_packs + 1);
        if (!c->usages)
                return -ENOMEM;

        for (size_t i = 0; i < next->n_packs; i++)
                c->usages[i] = next->packs[i]->usage;
        return 0;
}

static int survey_step(struct cleaner_task *t, uint64_t *io_bytes) {
        struct cleaner *c = cleaner_of_work(t);
        size_t n_extents = 0;

        for (; c->n_surveyed < c->next->n_packs; c->n_surveyed++) {
                const struct pack *p = c->next->packs[c->n_surveyed];
                _cleanup_(pack_cursor_done) struct pack_cursor cursor = { .io = c->job.io,
                                                                          .pack = p };
                struct pack_usage *usage = c->usages + c->n_surveyed;
                int r;

                if (*io_bytes >= STORE_STEP_BYTES || n_extents >= SURVEY_EXTENTS_PER_STEP)
                        return 1;
                if (p->health == PACK_UNREADABLE ||
                    (usage->is_known && usage->digest == store_rules_digest(&c->rules, p, usage)))
                        continue;

                if (!usage->is_known)
                        usage->is_scattered = sort_finds_scattered(c, p);
                r = pack_count_usage(&cursor, &c->rules, usage);
                if (r < 0)
                        return r;
                usage->digest = store_rules_digest(&c->rules, p, usage);
                *io_bytes += cursor.n_bytes_read;
                n_extents += p->n_extents;
        }
        return 0;
}

/* Notes since when @p has held deleted messages. Returns true if the manifest should record that
 * time, so that a restart does not begin the wait again. */
static bool note_deleted(const struct cleaner *c, struct pack *p, bool is_new) {
        const int64_t now_ms = MAX(shard_now_ms(c->shard), INT64_C(1));

        if (!(p->usage.has_deleted || p->usage.has_sparse_batches) ||
            (p->notes.dead_ms > 0 && p->notes.dead_ms <= now_ms))
                return false;

        p->notes.dead_ms = is_new && p->info.has_segment && c->log_dead_ms > 0
                                   ? MIN(c->log_dead_ms, now_ms)
                                   : now_ms;
        return cleaner_grouping(c);
}

static int survey_commit(struct cleaner_task *t, struct store *next) {
        struct cleaner *c = cleaner_of_work(t);
        const size_t n_before = next->n_packs;
        bool has_notes = false;

        for (size_t i = n_before; i > 0; i--) {
                struct pack *p = next->packs[i - 1];
                const bool is_new = !p->usage.is_known;

                p->usage = c->usages[i - 1];
                if (is_new) {
                        p->usage.is_mixed = cleaner_finds_mixed(c, p);
                        p->usage.is_padded = pack_is_padded(p);
                }
                /* A pack with ids or error texts of jobs must be erased even if none of its
                 * messages is, because the texts may belong to erased jobs whose messages were in
                 * other files. */
                if (p->notes.has_texts && p->info.first_index <= c->erased_index)
                        p->usage.must_erase = p->usage.has_deleted = true;
                has_notes |= note_deleted(c, p, is_new);
                if (p->usage.dying_usec == 0 && pack_is_sparse(p))
                        p->usage.dying_usec = cleaner_now(c);
                if (p->usage.must_erase && c->erase_usec == 0)
                        c->erase_usec = cleaner_now(c);
                if (p->usage.is_known && p->usage.live_rows == 0 &&
                    store_replace(next, i - 1, 1, NULL) < 0)
                        return -ENOMEM;
        }
        /* New notes alone do not cause a save on a full disk, where it could fail. The next
         * manifest includes them. */
        return next->n_packs < n_before ||
               (next->pruned_index == 0 && shard_log_store(c->shard->log)->pruned_index > 0) ||
               (has_notes && !shard_log_is_below_reserve(c->shard->log)) || c->has_evicted ||
               shard_log_store(c->shard->log)->has_bad_copy;
}

static void note_surveyed(struct cleaner *c, uint64_t index) {
        c->surveyed_index = index;
        if (shard_log_store(c->shard->log)->last_index >= c->log_dead_index)
                c->log_dead_ms = 0;
}

static void survey_done(struct cleaner_task *t, int error) {
        struct cleaner *c = cleaner_of_work(t);

        c->usages = mem_free(c->usages);
        if (error < 0) {
                c->must_survey = true;
                c->survey_usec = cleaner_note_result(c, error);
                return;
        }

        note_surveyed(c, c->rules_index);
        retention_check(c->shard->retention); /* it counts live bytes */
}

bool cleaner_try_survey(struct cleaner *c) {
        const struct store *store = shard_log_store(c->shard->log);

        if (store->n_packs == 0 && !store->has_bad_copy && store->pruned_index == 0) {
                c->must_survey = false;
                note_surveyed(c, c->shard->state->index);
        }
        if (!c->must_survey) {
                c->survey_usec = usec_add(cleaner_now(c), CLEANER_POLL_USEC / 10);
                return false;
        }
        if (!cleaner_has_come(c, c->survey_usec))
                return false;

        c->must_survey = false;
        c->survey_usec =
                usec_add(cleaner_now(c), MIN(CLEANER_POLL_USEC, c->config.within_usec / 8));
        return cleaner_start_own(c,
                                 &(struct cleaner_task){ .begin = survey_begin,
                                                         .step = survey_step,
                                                         .commit = survey_commit,
                                                         .done = survey_done });
}
