/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Cutting closed segments behind their footers. What was zeroed ahead and never written to can be as
 * much as a segment, and a file system takes its time to free it: a roll leaves it where it may
 * (shard_log_leave_zeroes()), so that nobody waits, and it goes a second later.
 *
 *  T1  Nothing rests on it: a footer is found all the same (I4 of segment.c). So it is not synced, and
 *      what a crash or a stop leaves the next start cuts.
 *  T2  Before its segment is dropped: a snapshot may have the file by another name, under which nobody
 *      would cut it.
 */
#include "base/alloc.h"
#include "log/shard-log-internal.h"

#define TRIM_USEC USEC_PER_SEC

static struct segment *find_long(const struct shard_log *l) {
        for (size_t i = 0; i < l->n_segments; i++)
                if (segment_is_long(l->segments[i]))
                        return l->segments[i];
        return NULL;
}

static int run_trim(struct io_job *job) {
        struct trim_job *t = CONTAINER_OF(job, struct trim_job, job);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        r = io_open(job->io, t->segment->path, IO_OPEN_WRITE, &file);
        return r < 0 ? r : io_truncate(file, t->to_pos);
}

static void on_trim_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, trim.job);

        l->trim.segment->zeroed_pos = l->trim.to_pos; /* or the next start tries again */
        l->trim.segment = segment_unref(l->trim.segment);
        if (r == -EIO)
                shard_log_fail(l, r, "truncating a closed segment after its footer");
        else
                shard_log_try_start(l);
}

static void on_trim_timer(struct io_timer *timer, void *userdata) {
        struct shard_log *l = userdata;

        (void) timer;
        l->trim.is_due = true;
        shard_log_try_start(l);
}

void trim_init(struct shard_log *l) {
        l->trim.job = (struct io_job){ .run = run_trim, .done = on_trim_done };
        l->trim.timer = (struct io_timer){ .on_timer = on_trim_timer, .userdata = l };
}

void trim_done(struct shard_log *l) {
        io_cancel(l->io, &l->trim.job);
        io_timer_cancel(l->io, &l->trim.timer);
        l->trim.segment = segment_unref(l->trim.segment);
}

void trim_later(struct shard_log *l) {
        if (find_long(l)) /* without memory for a timer the next start does it */
                (void) io_timer_set(l->io, &l->trim.timer, usec_add(io_now(l->io), TRIM_USEC));
}

bool trim_now(struct shard_log *l) {
        struct segment *s = find_long(l);

        l->trim.is_due = s != NULL;
        if (!s || io_job_is_pending(&l->trim.job))
                return s != NULL;

        l->trim.segment = segment_ref(s);
        l->trim.to_pos = s->end_pos + SEGMENT_FOOTER_BYTES;
        io_submit(l->io, IO_LANE_BACKGROUND, &l->trim.job);
        return true;
}
