/* SPDX-License-Identifier: Apache-2.0 */
/* The file "scrub": a checksum and a ScrubProgress message. It is only a hint, so errors are ignored. */
#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/node/level.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub-internal.h"

#define FILE_BYTES_MAX ((size_t) 64 << 10)

static char *progress_path(const struct scrubber *x, const char *suffix) {
        return mem_asprintf("%s/scrub%s", datadir_path(x->broker->datadir), suffix);
}

static bool place_decode(const Drmq__Proto__ScrubPlace *m, struct scrub_place *ret) {
        if (!m || m->kind >= _FILE_KIND_MAX || m->slot >= PACK_SLOTS)
                return false;

        *ret = (struct scrub_place){
                m->shard, (enum file_kind) m->kind, m->first_index, m->last_index, m->slot
        };
        return true;
}

static Drmq__Proto__ScrubPlace *place_encode(const struct scrub_place *p,
                                             Drmq__Proto__ScrubPlace *m) {
        drmq__proto__scrub_place__init(m);
        m->shard = p->shard;
        m->kind = p->kind;
        m->first_index = p->first_index;
        m->last_index = p->last_index;
        m->slot = p->slot;
        return m;
}

void scrub_progress_load(struct scrubber *x) {
        _cleanup_(message_freep) Drmq__Proto__ScrubProgress *m = NULL;
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        _cleanup_(mem_freep) char *path = progress_path(x, "");
        _cleanup_(buf_unrefp) struct buf *b = NULL;
        ssize_t n;

        if (!path || io_open(x->broker->io, path, IO_OPEN_READ, &file) < 0)
                return;
        b = buf_new(FILE_BYTES_MAX);
        n = b ? io_pread(file, b->data, FILE_BYTES_MAX, 0, /* flags= */ 0) : -ENOMEM;
        if (n < 4 || le32_load(b->data) != crc32c(0, b->data + 4, (size_t) n - 4) ||
            message_unpack(&drmq__proto__scrub_progress__descriptor,
                           (struct slice){ .data = b->data + 4, .size = (size_t) n - 4 },
                           (void **) &m) < 0)
                return;

        x->started_ms = MAX(m->started_ms, INT64_C(0));
        x->stats.finished_ms = m->finished_ms;
        x->stats.is_running = place_decode(m->position, &x->place);
        x->is_requested = x->stats.is_running && m->is_requested;
        x->done_bytes = m->done_bytes;
        x->total_bytes = m->total_bytes;
        for (size_t i = 0; i < m->n_corrupt; i++) {
                struct scrub_place place;
                struct finding *f =
                        place_decode(m->corrupt[i], &place) ? scrub_suspect(x, &place) : NULL;

                if (f)
                        f->is_confirmed = true;
        }
}

static int save_run(struct io_job *job) {
        struct scrubber *x = CONTAINER_OF(job, struct scrubber, save_job);
        _cleanup_(mem_freep) char *path = progress_path(x, "");
        _cleanup_(mem_freep) char *new_path = progress_path(x, ".new");
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        if (!path || !new_path)
                return -ENOMEM;
        r = io_unlink(job->io, new_path);
        if (r >= 0 || r == -ENOENT)
                r = io_open(job->io, new_path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file);
        if (r >= 0)
                r = io_pwrite(file, x->saved.data, x->saved.size, 0);
        if (r >= 0)
                r = io_fdatasync(file);
        return r < 0 ? r : io_rename(job->io, new_path, path);
}

static void save_done(struct io_job *job, _unused_ int r) {
        struct scrubber *x = CONTAINER_OF(job, struct scrubber, save_job);

        if (x->must_save)
                scrub_progress_save(x);
}

void scrub_progress_save(struct scrubber *x) {
        Drmq__Proto__ScrubProgress m = DRMQ__PROTO__SCRUB_PROGRESS__INIT;
        _cleanup_(mem_freep) Drmq__Proto__ScrubPlace *places = NULL;
        _cleanup_(mem_freep) Drmq__Proto__ScrubPlace **pointers = NULL;
        struct broker *b = x->broker;

        x->must_save = io_job_is_pending(&x->save_job);
        if (x->must_save || !broker_has_floor(b)) /* F4 of cluster/floor.h */
                return;
        places = new (Drmq__Proto__ScrubPlace, x->n_findings + 1);
        pointers = new (Drmq__Proto__ScrubPlace *, x->n_findings + 1);
        if (!places || !pointers)
                return;

        m.started_ms = x->started_ms;
        m.finished_ms = x->stats.finished_ms;
        m.position = x->stats.is_running ? place_encode(&x->place, places + x->n_findings) : NULL;
        m.is_requested = x->is_requested;
        m.done_bytes = x->done_bytes;
        m.total_bytes = x->total_bytes;
        m.corrupt = pointers;
        LIST_FOREACH(&x->findings, f, struct finding, link) {
                pointers[m.n_corrupt] = place_encode(&f->place, places + m.n_corrupt);
                m.n_corrupt++;
        }

        byte_writer_done(&x->saved);
        byte_writer_init(&x->saved, 0);
        byte_writer_le32(&x->saved, 0);
        if (message_pack(&m, &x->saved) < 0 || x->saved.failed)
                return;
        le32_store(x->saved.data, crc32c(0, x->saved.data + 4, x->saved.size - 4));

        x->saved_usec = io_now(b->io);
        x->save_job = (struct io_job){ .run = save_run, .done = save_done };
        io_submit(b->io, IO_LANE_BACKGROUND, &x->save_job);
}
