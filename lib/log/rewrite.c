/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What changes a log that is written: term and vote, a truncation, an installation. Each is a job; the
 * last two go by an intent in the hard state (log/intent.h) and leave a log that is found anew, as at a
 * start. The invariants are those of writes.c.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "log/install.h"
#include "log/intent.h"
#include "log/recovery.h"
#include "log/shard-log-internal.h"
#include "log/store/store.h"

static int run_save(struct io_job *job) {
        struct hardstate_job *j = CONTAINER_OF(job, struct hardstate_job, job);

        return hardstate_write(j->file, &j->hardstate);
}

static void on_save_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, save.job);

        if (r < 0) {
                shard_log_fail(l, r, "writing term and vote");
                return;
        }

        l->hardstate = l->save.hardstate;
        shard_log_try_start(l);
        l->events->on_hardstate_saved(l->userdata);
}

void hardstate_save_start(struct shard_log *l) {
        l->save_is_pending = false;
        l->save.hardstate.sequence = l->hardstate.sequence + 1;
        /* As it is now: an installation may have set it since. */
        l->save.hardstate.floor = l->forgets_floor ? (struct log_floor){} : l->hardstate.floor;
        if (l->sets_blind) {
                l->save.hardstate.floor.is_blind = true;
                l->save.hardstate.floor.is_new = false;
        }
        l->forgets_floor = l->sets_blind = false;
        l->save.job.off_loop = l->off_loop;
        io_submit(l->io, IO_LANE_LOG, &l->save.job);
}

static int run_truncate(struct io_job *job) {
        struct truncate_job *j = CONTAINER_OF(job, struct truncate_job, job);
        struct hardstate *h = &j->hardstate;
        int r;

        if (j->unsynced_file) {
                r = io_fdatasync(j->unsynced_file);
                if (r < 0)
                        return r;
        }

        r = recovery_find_term(job->io, j->dir, j->shard, j->last_index, &h->intent_term);
        if (r < 0)
                return r == -ENOENT ? -EBADMSG : r;

        h->sequence++;
        h->intent = INTENT_TRUNCATE;
        h->intent_index = j->last_index;
        r = hardstate_write(j->hardstate_file, h);
        if (r < 0)
                return r;

        r = recovery_truncate(job->io, j->dir, j->shard, h->intent_index, h->intent_term);
        if (r < 0)
                return r;

        h->sequence++;
        h->intent = INTENT_NONE;
        r = hardstate_write(j->hardstate_file, h);
        if (r < 0)
                return r;

        return recovery_run_from(
                job->io, j->dir, j->shard, /* tracer= */ NULL, j->from_index, &j->recovered);
}

/* Up to the intent: whether what was received fits, and whether anything is there for it to join.
 * Return: 0; 1 it is not needed; -EBADMSG; -ESTALE; -ENOSPC. */
static int check_install(struct truncate_job *j, struct io *io) {
        struct incoming in;
        uint64_t term;
        int r;

        r = incoming_look(io, j->dir, j->shard, &in);
        if (r < 0)
                return r == -ENOENT ? -EBADMSG : r;
        if (in.last_index < j->last_index || in.first_index > j->last_index + 1 ||
            in.checkpoint_index > j->last_index ||
            (in.last_index == j->last_index && in.last_term != j->last_term) ||
            (j->joins && (in.n_segments == 0 || in.first_index == 1 || j->is_damaged)))
                return -EBADMSG;

        if (!j->is_damaged) {
                /* Thesis, figure 5.3, step 6: what has that entry has all before it. */
                r = recovery_find_term(io, j->dir, j->shard, j->last_index, &term);
                if (r >= 0 && term == j->last_term)
                        return 1;
                if (r < 0 && r != -ENOENT)
                        return r;
        }
        if (in.first_index < j->first_index && in.checkpoint_index > 0)
                j->joins = false; /* what would be before it was dropped here */
        if (j->joins) {
                r = recovery_find_term(io, j->dir, j->shard, in.first_index - 1, &term);
                if (r < 0 || term != in.previous_term)
                        return r < 0 && r != -ENOENT ? r : -ESTALE;
        }

        return install_has_room(io, j->dir) ? 0 : -ENOSPC;
}

static int run_install(struct io_job *job) {
        struct truncate_job *j = CONTAINER_OF(job, struct truncate_job, job);
        struct hardstate *h = &j->hardstate;
        int r;

        if (j->unsynced_file) {
                r = io_fdatasync(j->unsynced_file);
                if (r < 0) {
                        j->has_begun = true; /* nothing is known of the log any more */
                        return r;
                }
        }

        r = check_install(j, job->io);
        if (r > 0) {
                r = incoming_remove(job->io, j->dir);
                return r < 0 ? r : 1;
        }
        if (r >= 0)
                r = install_prepare(job->io, j->dir, j->joins);
        if (r < 0)
                return r;

        j->has_begun = true;
        h->sequence++;
        h->intent = INTENT_INSTALL;
        h->intent_index = j->last_index;
        h->intent_term = j->last_term;
        h->floor = j->floor;
        r = hardstate_write(j->hardstate_file, h);
        if (r < 0)
                return r;

        r = install_carry_out(job->io, j->dir, j->shard, j->last_index, j->last_term);
        if (r < 0)
                return r;

        h->sequence++;
        h->intent = INTENT_NONE;
        r = hardstate_write(j->hardstate_file, h);
        if (r < 0)
                return r;
        r = incoming_remove(job->io, j->dir);
        if (r < 0)
                return r;

        r = recovery_run(job->io, j->dir, j->shard, /* tracer= */ NULL, &j->recovered);
        return r < 0 ? r : store_open(job->io, j->dir, j->shard, &j->recovered->store);
}

static int run_intent(struct io_job *job) {
        return CONTAINER_OF(job, struct truncate_job, job)->installs ? run_install(job)
                                                                     : run_truncate(job);
}

/* The oldest @n_kept segments stay, the others are what was found. Return: 0; -ENOMEM. */
static int adopt_segments(struct shard_log *l, struct recovered *found, size_t n_kept) {
        if (n_kept > 0 && !grow(l->segments, l->n_segments_allocated, n_kept + found->n_segments))
                return -ENOMEM;

        for (size_t i = n_kept; i < l->n_segments; i++)
                segment_unref(l->segments[i]);
        if (n_kept > 0) {
                memcpy(l->segments + n_kept,
                       found->segments,
                       found->n_segments * sizeof(l->segments[0]));
                l->n_segments = n_kept + found->n_segments;
                found->n_segments = 0;
                return 0;
        }

        mem_free(l->segments);
        l->segments = TAKE_PTR(found->segments);
        l->n_segments = found->n_segments;
        l->n_segments_allocated = found->n_allocated;
        found->n_segments = 0;
        l->first_index = found->first_index;
        return 0;
}

int shard_log_adopt(struct shard_log *l, struct recovered *found, size_t n_kept) {
        const struct segment *s;
        int r;

        r = adopt_segments(l, found, n_kept);
        if (r < 0)
                return r;

        if (found->store)
                shard_log_set_store(l, found->store);
        index_builder_free(l->builder);
        io_file_unref(l->next_file);
        l->builder = TAKE_PTR(found->builder);
        l->next_file = NULL;
        l->next_zeroed_pos = 0;
        zero_done(&l->zero); /* a paused step */
        log_buffers_forget(&l->buffers);
        l->write.direct_file = io_file_unref(l->write.direct_file);

        l->last_index = l->written_index = l->durable_index = found->last_index;
        l->last_term = l->written_term = l->durable_term = found->last_term;
        l->unsynced_bytes = 0;
        l->sync_is_due = false;
        io_timer_cancel(l->io, &l->sync_timer);
        l->last_time_ms = found->last_time_ms;
        /* What was installed may end before what was committed here: the others had lost that. */
        l->commit_index = MIN(MAX(l->commit_index, found->commit_index), l->last_index);
        l->named_durable_index = found->named_durable_index;
        l->named_commit_index = found->named_commit_index;
        l->tail_is_damaged = found->report.tail_is_damaged;
        l->damaged_index = found->report.n_damaged_regions > 0 ? found->report.first_damaged_index
                           : l->tail_is_damaged                ? found->last_index
                                                               : 0;

        trim_later(l);
        s = shard_log_newest(l);
        l->sector_bytes = s ? io_sector_size(s->file) : LOG_SECTOR_BYTES;
        l->plan = (struct log_plan){};
        if (s)
                l->plan = (struct log_plan){
                        .pos = s->end_pos,
                        .first_index = s->header.first_index,
                        .salt = s->header.salt,
                        .is_used = s->end_pos > SEGMENT_HEADER_BYTES,
                };
        /* A roll that was asked for is still to come, unless nothing is left to be closed. */
        l->roll_index = l->tail_is_damaged || l->plan.first_index == l->last_index + 1
                                ? 0
                                : MIN(l->roll_index, l->last_index);
        return 0;
}

/* What follows where an installation changed nothing. */
static void on_install_refused(struct shard_log *l, int r) {
        l->truncate_is_pending = false;
        if (l->save_is_pending)
                hardstate_save_start(l);
        shard_log_try_start(l);
        if (l->events->on_installed)
                l->events->on_installed(l->userdata, r, NULL);
}

static void on_truncate_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, truncate.job);
        const bool installed = l->truncate.installs, was_rolling = l->roll_index > 0;
        struct recovery_report report;

        if (installed && !l->truncate.has_begun) {
                on_install_refused(l, r);
                return;
        }
        if (r >= 0) {
                l->hardstate = l->truncate.hardstate;
                if (installed) { /* these were another one's */
                        l->forgets_floor = false;
                        l->drop_index = 0;
                }
                report = l->truncate.recovered->report;
                r = shard_log_adopt(l, l->truncate.recovered, l->truncate.n_kept);
        }
        if (r < 0) {
                shard_log_fail(l, r, installed ? "installing a log" : "truncating the log");
                return;
        }

        l->truncate.recovered = recovered_free(l->truncate.recovered);
        l->truncate_is_pending = false;

        if (l->tail_is_damaged) /* jobs say nothing */
                trace(l->config.tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(l->config.shard), FIELD_FILE(l->config.dir)),
                      "The end of shard %" PRIu64 " is corrupt",
                      l->config.shard);
        if (l->save_is_pending)
                hardstate_save_start(l);
        if (!l->tail_is_damaged && shard_log_has_news(l))
                shard_log_set_idle_timer(l);
        if (!installed)
                l->events->on_truncated(l->userdata, l->last_index);
        else if (l->events->on_installed)
                l->events->on_installed(l->userdata, 0, &report);

        if (l->roll_index == 0 && was_rolling && !l->has_failed && l->events->on_rolled)
                l->events->on_rolled(l->userdata, l->written_index);
        shard_log_try_start(l); /* what waited for it: a roll, a drop, looking for space */
}

void truncate_start(struct shard_log *l) {
        struct truncate_job *j = &l->truncate;

        if (io_job_is_pending(&j->job) || shard_log_is_writing(l) ||
            io_job_is_pending(&l->zero.job) || io_job_is_pending(&l->save.job) ||
            io_job_is_pending(&l->drop.job) || io_job_is_pending(&l->trim.job) ||
            !list_is_empty(&l->index_jobs))
                return; /* J5 */
        if (!BUG(JOURNAL_TRUNCATE) && !journal_close(l->config.journal))
                return; /* N5 of journal.h */

        /* What is behind the cut is found anew, and the file before it, for what it says of its end. */
        j->n_kept = 0;
        while (!j->installs && l->damaged_index == 0 && j->n_kept + 1 < l->n_segments &&
               l->segments[j->n_kept + 1]->is_closed &&
               l->segments[j->n_kept + 1]->last_index <= j->last_index)
                j->n_kept++;
        j->from_index = j->n_kept > 0 ? l->segments[j->n_kept]->header.first_index : 0;
        j->unsynced_file = l->durable_index < l->written_index ? shard_log_newest(l)->file : NULL;
        j->hardstate_file = l->hardstate_file;
        j->hardstate = l->hardstate;
        j->first_index = l->first_index;
        io_submit(l->io, IO_LANE_LOG, &j->job);
}

void rewrite_init(struct shard_log *l) {
        const struct shard_log_config *config = &l->config;

        l->save.job = (struct io_job){
                .run = run_save,
                .done = on_save_done,
                .queue = config->shard,
                .n_bytes = 2 * HARDSTATE_COPY_BYTES,
        };
        l->truncate.job = (struct io_job){
                .run = run_intent,
                .done = on_truncate_done,
                .queue = config->shard,
                .n_bytes = LARGE_JOB_BYTES,
        };
        l->truncate.dir = config->dir;
        l->truncate.shard = config->shard;
}
