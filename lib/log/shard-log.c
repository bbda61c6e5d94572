/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A shard's log, opened, looked at and told what to do. Not here: what is done about it (writes.c, rewrite.c,
 * zero-ahead.c, drop.c, trim.c, reader.c).
 */
#include "log/shard-log.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "log/segments/appender.h"
#include "log/intent.h"
#include "log/read/reader.h"
#include "log/recovery.h"
#include "log/shard-log-internal.h"
#include "log/store/store.h"

void shard_log_fail(struct shard_log *l, int error, const char *what) {
        if (l->has_failed)
                return;

        l->has_failed = true; /* I7 */
        io_timer_cancel(l->io, &l->idle_timer);
        io_timer_cancel(l->io, &l->sync_timer);
        io_timer_cancel(l->io, &l->space_timer);
        l->events->on_failed(l->userdata, error, what);
}

int shard_log_create(struct io *io,
                     const char *dir,
                     uint64_t shard,
                     const struct entry *entries,
                     size_t n_entries,
                     bool is_blind) {
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        _cleanup_(appender_done) struct appender a = {};
        _cleanup_(mem_freep) char *path = NULL;
        int r;

        path = mem_asprintf("%s/%s", dir, HARDSTATE_FILE_NAME);
        if (!path)
                return -ENOMEM;

        r = hardstate_create(
                io, path, &(struct hardstate){ .sequence = 1, .floor.is_blind = is_blind });
        if (r < 0)
                return r;
        r = recovery_create_segment(
                io, dir, shard, /* first_index= */ 1, /* previous_term= */ 0, &s);
        if (r < 0 || n_entries == 0)
                return r;

        appender_init(&a, s);
        for (size_t i = 0; i < n_entries; i++) {
                r = appender_write(&a, entries + i);
                if (r < 0)
                        return r;
        }
        a.commit_index = a.durable_index;
        return appender_note(&a);
}

/* Reads the hard state, and carries out an intent that it names. */
static int open_hardstate(struct io *io,
                          const char *dir,
                          uint64_t shard,
                          const struct tracer *tracer,
                          struct io_file **ret_file,
                          struct hardstate *h,
                          struct recovery_report *report) {
        _cleanup_(mem_freep) char *path = NULL;
        bool installs;
        int r;

        path = mem_asprintf("%s/%s", dir, HARDSTATE_FILE_NAME);
        if (!path)
                return -ENOMEM;

        r = hardstate_open(io, path, ret_file, h);
        if (r < 0)
                return r;
        report->hardstate_repaired = r > 0;
        if (r > 0)
                trace(tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_HARDSTATE_REPAIRED,
                      FIELDS(FIELD_SHARD(shard), FIELD_FILE(path)),
                      "One copy of the hard state of shard %" PRIu64
                      " was repaired from the other copy",
                      shard);

        installs = h->intent == INTENT_INSTALL;
        r = intent_carry_out(io, dir, shard, *ret_file, h);
        if (r <= 0)
                return r;

        report->intent_carried_out = true;
        trace(tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_INTENT_CARRIED_OUT,
              FIELDS(FIELD_SHARD(shard), FIELD_INDEX(h->intent_index)),
              installs ? "Completed an interrupted installation of shard %" PRIu64
                         " up to entry %" PRIu64
                       : "Completed an interrupted truncation of shard %" PRIu64
                         " after entry %" PRIu64,
              shard,
              h->intent_index);
        return 0;
}

int shard_log_recover(struct io *io,
                      const char *dir,
                      uint64_t shard,
                      const struct tracer *tracer,
                      struct recovered **ret) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(recovered_freep) struct recovered *found = NULL;
        struct recovery_report report = {};
        struct hardstate hardstate;
        int r;

        assert(io);
        assert(dir);
        assert(ret);

        r = open_hardstate(io, dir, shard, tracer, &file, &hardstate, &report);
        if (r < 0)
                return r;
        r = recovery_run(io, dir, shard, tracer, &found);
        if (r >= 0)
                r = store_open(io, dir, shard, &found->store);
        if (r >= 0 && found->store->sequence > 0)
                r = store_sweep(io, dir, found->store, NULL, 0);
        if (r < 0)
                return r;

        *ret = TAKE_PTR(found);
        (*ret)->hardstate_file = TAKE_PTR(file);
        (*ret)->hardstate = hardstate;
        (*ret)->report.hardstate_repaired = report.hardstate_repaired;
        (*ret)->report.intent_carried_out = report.intent_carried_out;
        return 0;
}

int shard_log_open(struct io *io,
                   const struct shard_log_config *config,
                   const struct shard_log_events *events,
                   void *userdata,
                   struct shard_log **ret,
                   struct recovery_report *ret_report) {
        _cleanup_(shard_log_freep) struct shard_log *l = NULL;
        _cleanup_(recovered_freep) struct recovered *found = config->recovered;
        struct recovery_report report;
        int r;

        assert(config->dir);
        assert(config->segment_bytes >= SEGMENT_BYTES_MIN &&
               config->segment_bytes <= SEGMENT_BYTES_MAX);
        assert(config->group_bytes <= ENTRY_BYTES_MAX);
        assert(config->append_budget_bytes > 0);
        assert(events);
        assert(ret);

        l = new0(struct shard_log, 1);
        if (!l)
                return -ENOMEM;

        l->io = io;
        l->config = *config;
        l->config.recovered = NULL;
        l->direct.mode = config->direct_mode;
        l->events = events;
        l->userdata = userdata;
        writes_init(l);
        zero_init(l);
        drop_init(l);
        trim_init(l);
        rewrite_init(l);
        r = writes_join_journal(l);
        if (r < 0)
                return r;

        if (!found) {
                r = shard_log_recover(io, config->dir, config->shard, config->tracer, &found);
                if (r < 0)
                        return r;
        }

        l->hardstate_file = TAKE_PTR(found->hardstate_file);
        l->hardstate = found->hardstate;
        report = found->report;
        l->stats.weak_index = report.weak_index;
        (void) shard_log_adopt(l, found, /* n_kept= */ 0);
        l->save.file = l->hardstate_file;
        if (!l->tail_is_damaged && shard_log_has_news(l)) {
                l->idle_is_set = true;
                r = io_timer_set(io, &l->idle_timer, usec_add(io_now(io), IDLE_USEC));
                if (r < 0)
                        return r;
        }

        *ret = TAKE_PTR(l);
        *ret_report = report;
        return 0;
}

struct shard_log *shard_log_free(struct shard_log *l) {
        if (!l)
                return NULL;

        writes_done(l);
        io_cancel(l->io, &l->zero.job);
        io_cancel(l->io, &l->drop.job);
        io_cancel(l->io, &l->save.job);
        io_cancel(l->io, &l->truncate.job);
        io_timer_cancel(l->io, &l->idle_timer);
        io_timer_cancel(l->io, &l->sync_timer);
        io_timer_cancel(l->io, &l->space_timer);
        trim_done(l);

        zero_done(&l->zero);
        recovered_free(l->truncate.recovered);
        for (size_t i = 0; i < l->n_segments; i++)
                segment_unref(l->segments[i]);
        mem_free(l->segments);
        store_unref(l->store);
        index_builder_free(l->builder);
        io_file_unref(l->next_file);
        io_file_unref(l->hardstate_file);
        entry_room_done(&l->room);
        return mem_free(l);
}

uint64_t shard_log_first_index(const struct shard_log *l) {
        return l->first_index;
}

uint64_t shard_log_last_index(const struct shard_log *l) {
        return l->last_index;
}

uint64_t shard_log_last_term(const struct shard_log *l) {
        return l->last_term;
}

int64_t shard_log_last_time_ms(const struct shard_log *l) {
        return l->last_time_ms;
}

uint64_t shard_log_written_index(const struct shard_log *l) {
        return l->written_index;
}

uint64_t shard_log_durable_index(const struct shard_log *l) {
        return l->durable_index;
}

uint64_t shard_log_commit_index(const struct shard_log *l) {
        return l->commit_index;
}

uint64_t shard_log_damaged_index(const struct shard_log *l) {
        return l->damaged_index;
}

void shard_log_forget_damage(struct shard_log *l) {
        assert(l);
        assert(!l->tail_is_damaged);
        l->damaged_index = 0;
}

uint64_t shard_log_term(const struct shard_log *l) {
        return l->hardstate.term;
}

uint64_t shard_log_vote(const struct shard_log *l) {
        return l->hardstate.vote;
}

uint64_t shard_log_vote_incarnation(const struct shard_log *l) {
        return l->hardstate.vote_incarnation;
}

void shard_log_floor(const struct shard_log *l, struct log_floor *ret) {
        *ret = l->hardstate.floor;
}

void shard_log_set_commit(struct shard_log *l, uint64_t commit_index) {
        assert(l);

        l->commit_index = MAX(l->commit_index, commit_index);
        if (!l->has_failed && !l->tail_is_damaged && !l->idle_is_set && !shard_log_is_writing(l) &&
            list_is_empty(&l->groups) && !l->truncate_is_pending && shard_log_has_news(l))
                shard_log_set_idle_timer(l);
}

int shard_log_save_hardstate(struct shard_log *l,
                             uint64_t term,
                             uint64_t vote,
                             uint64_t vote_incarnation) {
        assert(l);

        if (l->has_failed)
                return -EIO;
        if (io_job_is_pending(&l->save.job) || l->save_is_pending)
                return -EBUSY;

        l->save.hardstate = l->hardstate;
        l->save.hardstate.term = term;
        l->save.hardstate.vote = vote;
        l->save.hardstate.vote_incarnation = vote_incarnation;
        l->save.hardstate.intent = INTENT_NONE;
        if (io_job_is_pending(&l->truncate.job))
                l->save_is_pending = true;
        else
                hardstate_save_start(l);
        return 0;
}

void shard_log_forget_floor(struct shard_log *l) {
        assert(l);
        l->forgets_floor = true;
}

void shard_log_set_blind(struct shard_log *l) {
        assert(l);
        l->sets_blind = true;
}

int shard_log_truncate(struct shard_log *l, uint64_t last_index) {
        assert(l);

        if (l->has_failed)
                return -EIO;
        if (l->truncate_is_pending)
                return -EBUSY;
        if (last_index < l->commit_index || last_index > l->last_index)
                return -EINVAL; /* I5 */

        writes_forget(l, last_index);
        l->truncate.installs = false;
        l->truncate.last_index = last_index;
        l->truncate_is_pending = true;
        shard_log_try_start(l);
        return 0;
}

int shard_log_install(struct shard_log *l,
                      uint64_t last_index,
                      uint64_t last_term,
                      bool joins,
                      bool is_damaged,
                      const struct log_floor *floor) {
        assert(l);
        assert(last_index > 0);
        assert(floor);

        if (l->has_failed)
                return -EIO;
        if (l->truncate_is_pending)
                return -EBUSY;

        l->truncate.installs = true;
        l->truncate.joins = joins;
        l->truncate.last_index = last_index;
        l->truncate.last_term = last_term;
        l->truncate.floor = *floor;
        l->truncate.is_damaged = is_damaged || l->damaged_index > 0;
        l->truncate.has_begun = false;
        l->truncate_is_pending = true;
        shard_log_try_start(l);
        return 0;
}

void shard_log_set_off_loop(struct shard_log *l, bool off_loop) {
        assert(l);
        l->off_loop = off_loop;
}

void shard_log_leave_zeroes(struct shard_log *l) {
        assert(l);
        l->leaves_zeroes = true;
}

static int roll(struct shard_log *l, bool may_use_reserve) {
        assert(l);

        if (l->has_failed)
                return -EIO;
        if (l->tail_is_damaged)
                return -EBADMSG;
        if (l->roll_index > 0) /* who asked for that one waits for room, perhaps */
                l->roll_takes_reserve = l->roll_takes_reserve || may_use_reserve;
        if (l->roll_index > 0 || l->truncate_is_pending)
                return -EBUSY;
        if (l->plan.first_index == l->last_index + 1)
                return l->n_rolls > 0 ? -EBUSY : 1;
        if ((l->is_short_of_space || (l->is_below_reserve && !may_use_reserve)) && !l->next_file)
                return -ENOSPC;

        l->roll_index = l->last_index;
        l->roll_takes_reserve = may_use_reserve;
        shard_log_try_start(l);
        return l->has_failed ? -EIO : 0;
}

int shard_log_roll(struct shard_log *l) {
        return roll(l, /* may_use_reserve= */ false);
}

int shard_log_roll_anyway(struct shard_log *l) {
        /* The cleaner is about to erase messages, of which the journal may have copies. */
        (void) journal_close(l->config.journal);
        return roll(l, /* may_use_reserve= */ true);
}

bool shard_log_is_rolling(const struct shard_log *l) {
        assert(l);
        return l->roll_index > 0;
}

/* As long as the file is. */
static uint64_t file_bytes(const struct segment *s) {
        return s->is_closed ? s->end_pos + SEGMENT_FOOTER_BYTES : s->zeroed_pos;
}

size_t shard_log_n_segments(const struct shard_log *l) {
        return l->n_segments;
}

void shard_log_segment(const struct shard_log *l, size_t i, struct shard_log_segment *ret) {
        const struct segment *s;

        assert(i < l->n_segments);
        assert(ret);

        s = l->segments[i];
        *ret = (struct shard_log_segment){
                .path = s->path,
                .first_index = s->header.first_index,
                .last_index = s->last_index,
                .n_bytes = file_bytes(s),
                .used_bytes = s->end_pos,
                .last_time_ms = s->last_time_ms,
                .generation = s->header.generation,
                .salt = s->header.salt,
                .is_closed = s->is_closed,
        };
}

bool shard_log_is_dropping(const struct shard_log *l) {
        return l->drop_index != 0 || io_job_is_pending(&l->drop.job);
}

struct store *shard_log_store(const struct shard_log *l) {
        return l->store;
}

void shard_log_set_store(struct shard_log *l, struct store *s) {
        store_ref(s);
        store_unref(l->store);
        l->store = s;
}

void shard_log_stats(const struct shard_log *l, struct shard_log_stats *ret) {
        assert(l);
        assert(ret);

        *ret = l->stats;
        ret->n_segments = l->n_segments;
        ret->pending_bytes = l->pending_bytes;
        ret->append_budget_bytes = l->config.append_budget_bytes;
        ret->is_below_reserve = l->is_below_reserve;
        ret->is_short_of_space = l->is_short_of_space;
        ret->free_bytes = l->free_bytes;
        ret->reserve_bytes = zero_reserve(l);
        ret->sync_interval_usec = l->config.sync_usec;
        ret->unsynced_bytes = l->unsynced_bytes;
        ret->n_packs = l->store->n_packs;
        ret->n_bytes = ret->store_bytes = store_bytes(l->store);
        for (size_t i = 0; i < l->n_segments; i++)
                ret->n_bytes += file_bytes(l->segments[i]);
}

uint64_t shard_log_bytes_since_open(const struct shard_log *l) {
        assert(l);

        return l->stats.bytes_since_open;
}

bool shard_log_clear_journal(struct shard_log *l, usec_t usec) {
        return journal_close_older(l->config.journal, usec);
}

bool shard_log_is_below_reserve(const struct shard_log *l) {
        assert(l);
        return l->is_below_reserve;
}

int shard_log_replay(struct shard_log *l,
                     uint64_t from_index,
                     uint64_t to_index,
                     int (*apply)(void *userdata, const struct entry *e),
                     void *userdata) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        int r;

        assert(l);
        assert(apply);
        assert(to_index <= l->written_index);

        r = shard_log_scan(l, from_index, to_index, ENTRY_VERIFY_HEADER, &scan);
        if (r < 0)
                return r;

        for (;;) {
                struct entry e;

                r = log_scan_next(scan, &e);
                if (r == 0)
                        return 0;
                if (r == -EBADMSG)
                        continue; /* a gap in the indices is what @apply sees of it */
                if (r < 0)
                        return r;

                r = apply(userdata, &e);
                if (r < 0)
                        return r;
        }
}
