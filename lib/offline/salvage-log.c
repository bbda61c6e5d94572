/* SPDX-License-Identifier: Apache-2.0 */
#include "offline/salvage-log.h"

#include "base/alloc.h"
#include "io/io-posix.h"
#include "log/checkpoint.h"

#define WAIT_USEC (1 * USEC_PER_SEC)

static void on_synced(void *userdata, uint64_t durable_index) {
        ((struct writer_log *) userdata)->durable_index = durable_index;
}

static void on_index(void *userdata, uint64_t index) {
        (void) userdata;
        (void) index;
}

static void on_nothing(void *userdata) {
        (void) userdata;
}

static void on_failed(void *userdata, int error, const char *what) {
        (void) what;
        ((struct writer_log *) userdata)->error = error < 0 ? error : -EIO;
}

void writer_log_done(struct writer_log *l) {
        shard_log_free(l->log);
        state_free(l->state);
        mem_free(l->dir);
}

int writer_log_resume(struct io *io, const char *dir, uint64_t number, struct writer_log *ret) {
        static const struct shard_log_events events = {
                .on_synced = on_synced,
                .on_hardstate_saved = on_nothing,
                .on_truncated = on_index,
                .on_drained = on_nothing,
                .on_failed = on_failed,
        };
        struct recovery_report report;
        int r;

        ret->io = io;
        ret->number = number;
        ret->term = 1;
        ret->dir = mem_strdup(dir);
        r = ret->dir ? state_new(&ret->state) : -ENOMEM;
        if (r < 0)
                return r;
        r = shard_log_open(io,
                           &(struct shard_log_config){
                                   .dir = ret->dir,
                                   .shard = number,
                                   .segment_bytes = number == 0 ? SEGMENT_BYTES_METADATA
                                                                : SEGMENT_BYTES_DEFAULT,
                                   .group_bytes = GROUP_BYTES_DEFAULT,
                                   .append_budget_bytes = APPEND_BUDGET_BYTES_DEFAULT,
                           },
                           &events,
                           ret,
                           &ret->log,
                           &report);
        if (r >= 0)
                ret->durable_index = shard_log_last_index(ret->log);
        return r;
}

int writer_log_open(struct io *io, struct datadir *dir, uint64_t number, struct writer_log *ret) {
        _cleanup_(mem_freep) char *path = datadir_shard_path(dir, number);
        const int r = path ? datadir_create_shard(dir, &(struct datadir_shard){ .number = number })
                           : -ENOMEM;

        return r < 0 ? r : writer_log_resume(io, path, number, ret);
}

static int writer_log_wait(struct writer_log *l) {
        int r;

        r = io_posix_dispatch(l->io, WAIT_USEC);
        if (r < 0)
                return r;
        return l->error;
}

int writer_log_append(struct writer_log *l, struct entry *e) {
        int r;

        l->term = e->term = MAX(l->term, e->term);
        l->time_ms = e->append_time_ms = MAX(l->time_ms, e->append_time_ms);
        e->index = shard_log_last_index(l->log) + 1;
        r = state_apply(l->state, e);
        if (r < 0)
                return r;

        for (;;) {
                struct shard_log_stats stats;

                r = shard_log_append(l->log, e);
                if (r != -EAGAIN)
                        break;
                shard_log_stats(l->log, &stats);
                if (stats.is_short_of_space)
                        return -ENOSPC;
                shard_log_flush(l->log);
                r = writer_log_wait(l);
                if (r < 0)
                        return r;
        }
        return r;
}

int writer_log_sync(struct writer_log *l) {
        int r;

        while (l->durable_index < shard_log_last_index(l->log) || shard_log_is_rolling(l->log) ||
               shard_log_is_dropping(l->log)) {
                struct shard_log_stats stats;

                shard_log_stats(l->log, &stats);
                if (stats.is_short_of_space)
                        return -ENOSPC;
                shard_log_flush(l->log);
                r = writer_log_wait(l);
                if (r < 0)
                        return r;
        }
        while (io_posix_dispatch(l->io, 0) > 0) /* index files */
                ;
        return l->error;
}

int writer_log_finish(struct writer_log *l) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        int r;

        r = writer_log_sync(l);
        if (r < 0 || l->state->index == 0)
                return r;

        r = state_encode(l->state, &w);
        if (r < 0)
                return r;
        r = checkpoint_write(
                l->io,
                l->dir,
                l->number,
                &(const struct checkpoint){
                        .index = l->state->index,
                        .term = l->state->term,
                        .append_time_ms = l->state->time_ms,
                        .body = w.data,
                        .body_bytes = w.size,
                        .may_have_store = l->state->policies.is_enabled && l->number > 0,
                });
        return r < 0 ? r : l->error;
}

int writer_log_append_admin(struct writer_log *l, struct byte_writer *w, int64_t time_ms) {
        int r = byte_writer_result(w);

        if (r >= 0)
                r = writer_log_append(l,
                                      &(struct entry){
                                              .kind = ENTRY_ADMIN,
                                              .append_time_ms = time_ms,
                                              .body = w->data,
                                              .body_bytes = (uint32_t) w->size,
                                      });
        byte_writer_done(w);
        return r;
}
