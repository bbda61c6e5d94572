/* SPDX-License-Identifier: Apache-2.0 */
/* Takes one object to the bucket: stages it on disk, uploads it, and reads it back (I2 of tiering.h). */
#include "drmqd/core/cold/chores.h"

#include "base/alloc.h"
#include "base/bug.h"

#define READ_BACK_BYTES ((size_t) 8 << 20)
#define READ_AHEAD_BYTES ((size_t) 256 << 10)
/* An object is staged this many times as fast as it was written, which leaves the time to send it. */
#define INFLOW_FACTOR 8u
/* A staged object stays in the page cache. After 30 seconds the kernel would write all of it at once and delay
 * commits, so it is synced in steps if the bucket is slower than this. */
#define SEND_USEC_MAX (20 * USEC_PER_SEC)

static int on_bad_row(_unused_ void *userdata, const struct pack_row *row) {
        return row->n_bytes > 0 ? -EILSEQ : 0;
}

static int read_back(struct tiering *t, struct remote *remote) {
        _cleanup_(pack_cursor_done) struct pack_cursor cursor = {
                .io = &remote->io,
                .pack = t->copy.result,
                .ahead_bytes = READ_AHEAD_BYTES,
                .is_strict = true,
        };
        struct pack_place place = { 0 };
        const int r = pack_verify(&cursor, &place, UINT64_MAX, on_bad_row, NULL);

        return r != -EILSEQ ? r
                            : io_bucket_fail(&t->error,
                                             IO_BUCKET_SERVICE,
                                             "object %s was corrupt when it was read back",
                                             remote->key);
}

static int send_run(struct tiering *t) {
        const struct pack *pack = t->copy.result;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(remote_done) struct remote remote = { 0 };
        struct io *io = t->job.io;
        int r;

        remote_init(&remote, io->bucket, t->copy.shard, t->object, READ_BACK_BYTES, &t->error);
        r = tiering_check_marker(t) ?: io_open(io, pack->path, IO_OPEN_READ, &file);
        if (r < 0)
                return r;

        for (unsigned i = 0; i < REMOTE_ATTEMPTS; i++) {
                r = io_bucket_put(
                        io->bucket, remote.key, file, pack_file_bytes(&pack->info), &t->error);
                if (r >= 0 || !bucket_error_may_pass(&t->error))
                        break;
        }
        file = io_file_unref(file);
        return r ?: io_unlink(io, pack->path) ?: read_back(t, &remote);
}

static void on_sent(struct tiering *t, int r) {
        t->send_usec = tiering_now(t) - t->step_usec;
        if (r < 0 && !BUG(EVICT_EARLY)) {
                sweep_soon(t);
                tiering_end(t, r);
                return;
        }
        t->has_staged = false;
        t->n_uploads++;
        t->uploaded_bytes += pack_file_bytes(&t->object->info);
        t->on_transferred(t, 0);
}

static int stage_run(struct tiering *t) {
        t->step_bytes = 0;
        return copy_step(&t->copy, &t->step_bytes);
}

static void on_staged(struct tiering *t, int r);

static void stage(struct tiering *t, _unused_ int r) {
        t->step_usec = tiering_now(t);
        tiering_run(t, t->n_sources > 0 ? IO_LANE_UPLOAD : IO_LANE_LOG, stage_run, on_staged);
}

/* Staging competes with commits for the machine. It runs at log.clean_rate, or faster if the writes require it,
 * and for half of the time if it is urgent. Only a lack of space lifts that limit. */
static usec_t pause_usec(const struct tiering *t) {
        const uint64_t clean_rate = t->broker->shard_config.cleaner.bytes_per_second;
        const usec_t took_usec = tiering_now(t) - t->step_usec;
        usec_t usec;

        if (t->space != SPACE_AMPLE || clean_rate == 0)
                return 0;
        usec = t->step_bytes * USEC_PER_SEC / MAX(clean_rate, INFLOW_FACTOR * t->inflow);
        if (t->notes.is_behind || t->notes.is_flushing || t->notes.erase_usec > 0)
                return MIN(took_usec, usec);
        return usec_sub(usec, took_usec);
}

static void on_staged(struct tiering *t, int r) {
        struct cold_name name = { .term = t->term };

        if (r > 0) {
                tiering_pause(t, pause_usec(t), stage);
                return;
        }
        copy_close(&t->copy);
        if (r < 0 || !t->copy.result) {
                t->on_transferred(t, r);
                return;
        }

        memcpy(name.cluster_id, tiering_cluster_id(t), sizeof(name.cluster_id));
        name.id = t->copy.result->info.id;
        t->object = copy_describe(&t->copy, &name);
        t->step_usec = tiering_now(t);
        if (t->object)
                tiering_run(t, IO_LANE_UPLOAD, send_run, on_sent);
        else
                tiering_end(t, -ENOMEM);
}

/* The marker comes first, so that nothing is staged in vain during an outage. */
static int prepare_run(struct tiering *t) {
        struct io *io = t->job.io;
        int r;

        r = tiering_check_marker(t) ?: tiering_clear_staging(io, datadir_path(t->broker->datadir));
        if (r >= 0)
                r = io_mkdir(io, t->dir);
        return r == -EEXIST ? 0 : r;
}

static void on_prepared(struct tiering *t, int r) {
        struct copy *c = &t->copy;

        if (r < 0) {
                tiering_end(t, r);
                return;
        }
        c->io = t->broker->io;
        c->dir = t->dir;
        c->shard = t->shard->number;
        c->store = store_ref(shard_log_store(t->shard->log));
        c->expiry_horizon_ms = t->shard->state->policies.expiry_horizon_ms;
        c->max_bytes = tiering_object_bytes(t);
        c->is_scratch = t->send_usec < SEND_USEC_MAX && t->n_sources == 0;
        t->space = tiering_space(t);
        t->has_staged = true;
        stage(t, 0);
}

void transfer_object(struct tiering *t, tiering_step_t then) {
        assert(t->broker->stager == t); /* I5 */

        copy_reset(&t->copy);
        t->object = mem_free(t->object);
        t->on_transferred = then;
        tiering_run(t, IO_LANE_UPLOAD, prepare_run, on_prepared);
}

bool transfer_is_listed(struct tiering *t, uint64_t id) {
        struct cold_object *o = cold_object(t->shard->state, id);

        if (o)
                o->seen_usec = tiering_now(t);
        else
                sweep_soon(t);
        return o;
}
