/* SPDX-License-Identifier: Apache-2.0 */
/* One checkpoint, from the order to its outcome. When it is time for one is the shard's to say. */
#include "drmqd/core/shard/checkpointer.h"

#include "base/alloc.h"
#include "log/checkpoint.h"
#include "state/state.h"

struct checkpoint_job {
        struct io_job job;
        struct io *io;
        uint64_t number;
        char *dir;
        struct log_scan *scan;
        struct checkpoint copy; /* of checkpoint_order.state */
        uint64_t bad_indexes[4];
        uint64_t copy_log_start_index;
        usec_t begun_usec;
        bool is_submitted;
        struct checkpoint_outcome outcome;
        void (*on_done)(void *userdata, const struct checkpoint_outcome *outcome);
        void *userdata;
};

static struct checkpoint_job *checkpoint_job_free(struct checkpoint_job *j) {
        if (!j)
                return NULL;

        log_scan_free(j->scan);
        checkpoint_done(&j->copy);
        mem_free(j->dir);
        return mem_free(j);
}
DEFINE_CLEANUP(struct checkpoint_job *, checkpoint_job_free)

/* Lists the checkpoints that are newer than the newest intact one. The scrubber finds any that this misses. */
static void note_bad(struct checkpoint_job *j, uint64_t good_index) {
        size_t n_names, n = 0;
        uint64_t index;
        char **names;

        if (io_list(j->io, j->dir, &names, &n_names) < 0)
                return;
        for (size_t i = n_names; i > 0 && n < ELEMENTSOF(j->outcome.bad_indexes); i--)
                if (checkpoint_name_parse(names[i - 1], &index) && index > good_index)
                        j->outcome.bad_indexes[n++] = index;
        io_names_free(names, n_names);
}

static int checkpoint_run(struct io_job *job) {
        struct checkpoint_job *j = CONTAINER_OF(job, struct checkpoint_job, job);
        _cleanup_(checkpoint_done) struct checkpoint before = {};
        _cleanup_(state_freep) struct state *s = NULL;
        struct byte_writer w;
        struct entry e;
        unsigned n_bad = 0;
        int r;

        r = state_new(&s);
        if (r < 0)
                return r;

        r = checkpoint_load(j->io, j->dir, j->number, &before, &n_bad);
        if (r < 0)
                return r;
        if (r > 0) {
                r = state_decode(s, before.body, before.body_bytes);
                if (r < 0)
                        return r;
                s->index = before.index;
                s->term = before.term;
                s->time_ms = before.append_time_ms;
                checkpoint_done(&before); /* it can be large */
        }
        if (n_bad > 0)
                note_bad(j, s->index);
        j->outcome.log_start_index = s->log_start_index;
        if (s->index < j->outcome.base_index) {
                /* the newest went bad: next time from this one on */
                j->outcome.base_index = s->index;
                return -EBADMSG;
        }
        j->outcome.base_index = s->index;   /* or newer: it was written, and what followed failed */
        if (s->index == j->outcome.index) { /* that very one: what is before it stays */
                r = checkpoint_before(j->io, j->dir, j->number, s->index, &j->outcome.base_index);
                if (r < 0)
                        return r;
        }

        for (;;) {
                r = log_scan_next(j->scan, &e);
                if (r < 0)
                        return r; /* damaged: a state without it would be another one */
                if (r == 0)
                        break;
                if (e.index <= s->index)
                        continue;
                if (e.index != s->index + 1)
                        return -EBADMSG; /* the log begins behind the last checkpoint: the same */
                r = state_apply(s, &e);
                if (r < 0)
                        return r;
        }
        if (s->index != j->outcome.index)
                return -EBADMSG;

        byte_writer_init(&w, 0);
        r = state_encode(s, &w);
        if (r >= 0) {
                const struct checkpoint c = {
                        .index = s->index,
                        .term = s->term,
                        .append_time_ms = s->time_ms,
                        .body = w.data,
                        .body_bytes = w.size,
                        .may_have_store = s->policies.is_enabled,
                };

                j->outcome.hash = checkpoint_hash(&c);
                j->outcome.body_bytes = c.body_bytes;
                r = checkpoint_write(j->io, j->dir, j->number, &c);
        }
        byte_writer_done(&w);
        if (r < 0)
                return r;

        j->outcome.log_start_index = s->log_start_index;
        return checkpoint_prune(j->io, j->dir, j->outcome.base_index);
}

static int copy_state(struct checkpoint_job *j, const struct checkpoint_order *order) {
        const struct state *s = order->state;
        struct byte_writer w;
        int r;

        byte_writer_init(&w, 0);
        r = state_encode(s, &w);
        j->copy = (struct checkpoint){
                .index = s->index,
                .term = s->term,
                .append_time_ms = s->time_ms,
                .body = w.data,
                .body_bytes = w.size,
                .may_have_store = s->policies.is_enabled,
        };
        j->copy_log_start_index = s->log_start_index;
        memcpy(j->bad_indexes, order->bad_indexes, sizeof(j->bad_indexes));
        return r;
}

static int copy_run(struct io_job *job) {
        struct checkpoint_job *j = CONTAINER_OF(job, struct checkpoint_job, job);
        int r;

        r = checkpoint_write(j->io, j->dir, j->number, &j->copy);
        if (r < 0)
                return r;
        j->outcome.hash = checkpoint_hash(&j->copy);
        j->outcome.body_bytes = j->copy.body_bytes;
        j->outcome.log_start_index = j->copy_log_start_index;

        for (size_t i = 0; i < ELEMENTSOF(j->bad_indexes); i++) {
                _cleanup_(mem_freep) char *path = checkpoint_path(j->dir, j->bad_indexes[i]);

                if (path && j->bad_indexes[i] > 0 && j->bad_indexes[i] != j->copy.index)
                        (void) io_unlink(j->io, path); /* or the next check finds it again */
        }
        return checkpoint_prune(j->io, j->dir, j->outcome.base_index);
}

static void checkpoint_finish(struct io_job *job, int r) {
        struct checkpoint_job *j = CONTAINER_OF(job, struct checkpoint_job, job);

        j->outcome.error = MIN(r, 0);
        j->outcome.took_usec = usec_sub(io_now(j->io), j->begun_usec);
        j->on_done(j->userdata, &j->outcome);
        checkpoint_job_free(j);
}

int checkpoint_begin(struct io *io,
                     struct shard_log *log,
                     const struct checkpoint_order *order,
                     void (*on_done)(void *userdata, const struct checkpoint_outcome *outcome),
                     void *userdata,
                     struct checkpoint_job **ret) {
        _cleanup_(checkpoint_job_freep) struct checkpoint_job *j = NULL;
        int r;

        assert(io);
        assert(log);
        assert(order);
        assert(order->index > order->base_index);
        assert(on_done);
        assert(ret);

        j = new0(struct checkpoint_job, 1);
        if (!j)
                return -ENOMEM;

        j->dir = mem_strdup(order->dir);
        if (!j->dir)
                return -ENOMEM;
        if (order->state)
                r = copy_state(j, order);
        else
                r = shard_log_scan(log,
                                   MAX(order->base_index + 1, shard_log_first_index(log)),
                                   order->index,
                                   order->verify,
                                   &j->scan);
        if (r < 0)
                return r;

        j->io = io;
        j->number = order->number;
        j->begun_usec = io_now(io);
        j->outcome.base_index = order->base_index;
        j->outcome.index = order->index;
        j->outcome.is_copy = order->state != NULL;
        j->on_done = on_done;
        j->userdata = userdata;
        j->job.run = order->state ? copy_run : checkpoint_run;
        j->job.done = checkpoint_finish;
        checkpoint_resume(j, log);
        *ret = TAKE_PTR(j);
        return 0;
}

void checkpoint_resume(struct checkpoint_job *j, struct shard_log *log) {
        if (!j || j->is_submitted)
                return;
        if (shard_log_durable_index(log) < j->outcome.index) { /* I4 of shard.h */
                (void) shard_log_sync(log);                    /* a failure is fatal to the shard */
                return;
        }

        j->is_submitted = true;
        io_submit(j->io, IO_LANE_BACKGROUND, &j->job);
}

struct checkpoint_job *checkpoint_cancel(struct checkpoint_job *j) {
        if (!j)
                return NULL;

        io_cancel(j->io, &j->job);
        return checkpoint_job_free(j);
}
