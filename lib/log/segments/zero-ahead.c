/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps zeroed, synced space ahead of the log writer, and knows when there is none: a group write
 * only overwrites. Not here: where a group goes, and what may be appended (writes.c).
 *
 *  Z1  One job at most, and none beside a roll (J3 of writes.c).
 *  Z2  A step ahead of need leaves the reserve alone. What somebody waits for takes from it: it was
 *      accepted, or is of a kind that is never refused before the disk is full. A busy log may never
 *      get ahead of need, so messages are also checked against the free space when they are appended.
 *  Z3  Where the open file cannot grow, what is prepared of the next one is given back first, unless
 *      a roll waits for it: so at most once a segment.
 *  Z4  While space is short, a step is tried every second, if only of nothing; where one succeeds that
 *      leaves the reserve and an eighth more, there is space again. Where it would leave less, but
 *      there is room for a few steps, all but messages is taken again.
 *  Z5  While groups are large the disk is what is short, and zeroes that are written first halve what
 *      it takes: the space is allocated instead, as ranges that read as zeroes. While they are small
 *      it is the sync that takes its time, and an overwrite syncs fastest. A log that streams through
 *      the commit journal rarely syncs its segment, so its space is allocated too.
 *  Z6  A sync of the log waits for the zeroes that were written since the last one. So a step ahead of
 *      need is written in small pieces, which keep pace with the log, and pauses between them. Only
 *      its last piece syncs, and only then does the step count. An idle log leaves it paused.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "log/recovery.h"
#include "log/shard-log-internal.h"

#define ZERO_STEP_BYTES_MAX (UINT64_C(16) << 20)
/* The first step after shard_log_roll_anyway(). The cleaner rolls to free space, even if the log is quiet. */
#define ZERO_STEP_BYTES_CLEANED (UINT64_C(256) << 10)
/* Z6. With one message in flight, pieces of 256 KiB gave a p99 that was 1.5 times as high. */
#define PACED_PIECE_BYTES (UINT64_C(64) << 10)
#define SPACE_RETRY_USEC USEC_PER_SEC
/* A step of zeroing that begins so soon after the last one is twice as large; so late, half as
 * large. */
#define ZERO_SOON_USEC USEC_PER_SEC
#define ZERO_LATE_USEC (10 * USEC_PER_SEC)
#define PAGE_BYTES 4096u
/* Free space with which a full disk is one of which only the reserve is left. */
#define ROOM_BYTES_MIN (2 * ZERO_STEP_BYTES_MIN)
/* Messages beyond the zeroed space cause one check of the free space for this many bytes. */
#define ADMIT_BYTES_MAX (UINT64_C(1) << 20)
/* The reserve is no more than this part of the file system. */
#define RESERVE_PART 8u

static_assert(SEGMENT_BYTES_MIN >= ZERO_STEP_BYTES_MIN, "a new file is not longer than a segment");

static uint64_t effective_reserve(uint64_t reserve_bytes, uint64_t total_bytes) {
        return total_bytes > 0 ? MIN(reserve_bytes, total_bytes / RESERVE_PART) : reserve_bytes;
}

/* Whether the step would leave too little (Z2). */
static bool takes_reserve(const struct zero_job *z) {
        const uint64_t reserve = effective_reserve(z->reserve_bytes, z->total_bytes);

        if (reserve == 0 && z->wanted_bytes == 0)
                return false;

        return z->free_bytes < z->to_pos - z->from_pos + z->wanted_bytes + reserve +
                                       (z->is_retry ? reserve / 8 : 0); /* Z4 */
}

static int run_zero(struct io_job *job) {
        struct zero_job *z = CONTAINER_OF(job, struct zero_job, job);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        if (z->gives_back) {
                r = io_unlink(job->io, z->path);
                if (r < 0)
                        return r == -ENOENT ? 0 : r;
                /* A file system may keep the blocks until the unlink is durable. */
                r = io_sync_dir(job->io, z->dir);
                return r == -ENOSPC || r == -EDQUOT ? 0 : r;
        }

        if (BUG(SKIP_RESERVE) && !z->makes)
                return 0;
        if (io_space(job->io, z->dir, &z->free_bytes, &z->total_bytes) >= 0 && takes_reserve(z)) {
                z->is_refused = !z->may_use_reserve;
                if (z->is_refused)
                        return -ENOSPC;
                z->to_pos = MIN(z->to_pos, MAX(z->need_pos, z->from_pos + ZERO_STEP_BYTES_MIN));
                z->piece_pos = z->to_pos;
        }

        if (z->from_pos == z->to_pos)
                return 0;
        if (z->makes) {
                r = (z->allocates ? segment_allocate_file
                                  : segment_make_file)(job->io, z->path, z->to_pos, &z->made);
                /* On a full disk, sync the removal of the unfinished file, because it has taken the
                 * last free blocks, and the cleaner needs them. */
                if ((r == -ENOSPC || r == -EDQUOT) && io_sync_dir(job->io, z->dir) == -EIO)
                        return -EIO;
                return r;
        }

        /* Not by the descriptor that groups are written with: each is told of a failed sync once (fsync(2)), and
         * a group that is synced before this one's end is known has to be told, too. */
        r = io_open(job->io, z->path, IO_OPEN_WRITE, &file);
        if (r < 0)
                return r;
        r = z->allocates ? io_allocate(file, z->from_pos, z->to_pos) : -EOPNOTSUPP;
        if (r == -EOPNOTSUPP) {
                z->cannot_allocate |= z->allocates;
                r = segment_zero(file, z->from_pos, z->piece_pos);
        }
        if (r < 0)
                return r;
        if (z->piece_pos < z->to_pos)
                return io_write_back(file, z->from_pos, z->piece_pos); /* Z6 */

        r = io_fdatasync(file);
        return r < 0 ? -EIO : 0; /* whatever it is: nothing is known of the file any more */
}

void zero_done(struct zero_job *z) {
        z->made = io_file_unref(z->made);
        z->path = mem_free(z->path);
}

static bool is_short(const struct shard_log *l) {
        return l->is_short_of_space || l->is_below_reserve;
}

static void set_space_timer(struct shard_log *l) {
        int r;

        l->space_is_set = true;
        r = io_timer_set(l->io, &l->space_timer, usec_add(io_now(l->io), SPACE_RETRY_USEC));
        if (r < 0)
                shard_log_fail(l, r, "setting a timer");
}

static void note_short(struct shard_log *l, bool is_refused) {
        const bool was_short_of_space = l->is_short_of_space;

        if (!is_short(l))
                trace(l->config.tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_DISK_FULL,
                      FIELDS(FIELD_SHARD(l->config.shard),
                             FIELD_FILE(l->config.dir),
                             FIELD_ERROR(-ENOSPC)),
                      is_refused ? "Only reserved disk space is left for shard %" PRIu64
                                   "; new messages are rejected"
                                 : "No disk space is left for shard %" PRIu64
                                   "; new log entries are rejected",
                      l->config.shard);
        (void) journal_close(l->config.journal); /* frees its space */
        l->is_below_reserve = true;
        l->is_short_of_space =
                !is_refused || (was_short_of_space && l->free_bytes < ROOM_BYTES_MIN);
        l->zero_step_bytes = ZERO_STEP_BYTES_MIN;
        set_space_timer(l);
        if (was_short_of_space && !l->is_short_of_space)
                l->events->on_drained(l->userdata); /* Z4 */
}

static void note_space(struct shard_log *l) {
        if (!is_short(l))
                return;

        l->is_short_of_space = l->is_below_reserve = l->has_taken_reserve = false;
        l->wanted_bytes = 0;
        trace(l->config.tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_DISK_SPACE,
              FIELDS(FIELD_SHARD(l->config.shard), FIELD_FILE(l->config.dir)),
              "Disk space is available again for shard %" PRIu64,
              l->config.shard);
        l->events->on_drained(l->userdata);
}

/* Z3 */
static void start_giving_back(struct shard_log *l) {
        struct zero_job *z = &l->zero;

        z->path = mem_asprintf("%s/%s", l->config.dir, NEXT_FILE_NAME);
        if (!z->path) {
                shard_log_fail(l, -ENOMEM, "releasing preallocated space");
                return;
        }
        l->next_file = io_file_unref(l->next_file);
        l->next_zeroed_pos = 0;
        z->gives_back = true;
        io_submit(l->io, IO_LANE_BACKGROUND, &z->job);
}

static void on_zero_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, zero.job);
        struct zero_job *z = &l->zero;

        if (z->gives_back) {
                z->gives_back = false;
                zero_done(z);
                if (r < 0)
                        shard_log_fail(l, r, "releasing preallocated space");
                else
                        shard_log_try_start(l);
                return;
        }

        if (z->total_bytes > 0) {
                if (shard_log_has_room(l, ROOM_LEASES, 0))
                        l->stop_free_bytes = z->free_bytes;
                l->free_bytes = z->free_bytes;
                l->total_bytes = z->total_bytes;
        }
        if (r == -ENOSPC || r == -EDQUOT) {
                const bool is_refused = z->is_refused;
                const bool is_next = z->is_next;

                zero_done(z);
                if (!is_next && l->next_file && l->n_rolls == 0 && l->roll_index == 0)
                        start_giving_back(l);
                else {
                        note_short(l, is_refused);
                        if (!l->has_failed)
                                shard_log_try_start(l); /* what may take from the reserve */
                }
                return;
        }
        if (r < 0) {
                zero_done(z);
                shard_log_fail(l, r, "zeroing space ahead of the log");
                return;
        }

        if (!z->allocates || z->cannot_allocate)
                l->stats.zeroed_bytes += z->piece_pos - z->from_pos;
        else if (!l->groups_are_large)
                l->stats.n_streaming_steps++;
        if (z->piece_pos < z->to_pos) {
                z->from_pos = z->piece_pos;
                shard_log_try_start(l);
                return;
        }

        l->has_taken_reserve |= l->is_below_reserve && takes_reserve(z);
        l->stats.n_allocated_files += z->makes && z->allocates;
        if (z->makes)
                l->next_file = TAKE_PTR(z->made);
        if (z->is_next)
                l->next_zeroed_pos = z->to_pos;
        else
                shard_log_newest(l)->zeroed_pos = z->to_pos;
        zero_done(z);

        if (z->may_use_reserve && z->reserve_bytes > 0)
                l->is_short_of_space = false;
        else if (z->is_retry) /* an older step knows less than zero_admit() */
                note_space(l);
        shard_log_try_start(l);
}

/* Z5 */
static void look_at_groups(struct shard_log *l) {
        const uint64_t n_groups = l->stats.n_groups - l->zero_n_groups;
        const uint64_t n_bytes = l->stats.bytes_since_open - l->zero_group_bytes;

        if (n_groups == 0)
                return; /* as before */

        l->groups_are_large = n_bytes / n_groups >= large_group_bytes(l);
        l->zero_n_groups = l->stats.n_groups;
        l->zero_group_bytes = l->stats.bytes_since_open;
}

/* Returns over how many bytes of the log a step may be spread. A quarter of the time is kept in hand. */
static uint64_t pace_of(const struct shard_log *l, const struct zero_job *z) {
        const uint64_t segment_bytes = l->config.segment_bytes;
        const uint64_t zeroed_pos = shard_log_newest(l)->zeroed_pos;
        uint64_t n = zeroed_pos - MIN(zeroed_pos, l->plan.pos);

        if (z->may_use_reserve || z->makes || z->allocates || z->step_bytes == 0)
                return 0;
        if (z->is_next) {
                const uint64_t n_steps =
                        (segment_bytes - z->from_pos + z->step_bytes - 1) / z->step_bytes;

                /* If the open file still grows, its next step has to wait for this one. */
                n = MIN(zeroed_pos < segment_bytes ? n / 2 : n,
                        (segment_bytes - MIN(segment_bytes, l->plan.pos)) / n_steps);
        }
        return n / 4 * 3;
}

/* Submits as much of the step as is due (Z6), or all of it if anything may be waiting for it. */
static void continue_zeroing(struct shard_log *l) {
        struct zero_job *z = &l->zero;
        const uint64_t left_bytes =
                z->due_bytes - MIN(z->due_bytes, l->stats.bytes_since_open + l->pending_bytes);

        z->piece_pos = z->to_pos;
        if (left_bytes > 0 && l->n_rolls == 0 && l->roll_index == 0 && !l->truncate_is_pending &&
            !is_short(l)) {
                const uint64_t due_pos =
                        z->to_pos - z->step_bytes * MIN(left_bytes, z->pace_bytes) / z->pace_bytes;

                z->piece_pos = due_pos - due_pos % PACED_PIECE_BYTES;
                if (z->piece_pos <= z->from_pos)
                        return;
        }
        z->job.n_bytes = (size_t) (z->piece_pos - z->from_pos);
        io_submit(l->io, IO_LANE_BACKGROUND, &z->job);
}

/* Of the open file, or of the next one, from where it is zeroed on; at least up to @need_pos. */
static void
start_zeroing(struct shard_log *l, bool is_next, uint64_t need_pos, bool may_use_reserve) {
        struct zero_job *z = &l->zero;
        const usec_t now = io_now(l->io);
        const uint64_t from_pos = is_next ? l->next_zeroed_pos : shard_log_newest(l)->zeroed_pos;
        uint64_t step_bytes, to_pos;

        if (usec_sub(now, l->zero_usec) < ZERO_SOON_USEC)
                l->zero_step_bytes = MIN(l->zero_step_bytes * 2, ZERO_STEP_BYTES_MAX);
        else if (usec_sub(now, l->zero_usec) > ZERO_LATE_USEC)
                l->zero_step_bytes = MAX(l->zero_step_bytes / 2, ZERO_STEP_BYTES_MIN);
        if (is_short(l))
                l->zero_step_bytes = ZERO_STEP_BYTES_MIN;
        l->zero_usec = now;

        look_at_groups(l);

        /* No further than the segment will need, but as far as one large group does. Who asked for a
         * roll waits for the next file: it begins small. So does any other whose zeroes are written,
         * because making it is not paced. */
        step_bytes = l->zero_step_bytes;
        if (is_next && (l->roll_index > 0 || (!l->next_file && !l->groups_are_large)))
                step_bytes = ZERO_STEP_BYTES_MIN;
        if (is_next && l->roll_index > 0 && l->roll_takes_reserve && !is_short(l) &&
            !l->groups_are_large)
                step_bytes = ZERO_STEP_BYTES_CLEANED;
        to_pos = MIN(from_pos + step_bytes, l->config.segment_bytes);
        to_pos = MAX(from_pos, ALIGN_TO(MAX(to_pos, need_pos), PAGE_BYTES));

        z->path = is_next ? mem_asprintf("%s/%s", l->config.dir, NEXT_FILE_NAME)
                          : mem_strdup(shard_log_newest(l)->path);
        if (!z->path) {
                shard_log_fail(l, -ENOMEM, "zeroing space ahead of the log");
                return;
        }
        z->is_next = is_next;
        z->makes = is_next && !l->next_file;
        z->allocates =
                l->groups_are_large || (journal_is_streaming(l->member) && !z->cannot_allocate);
        z->from_pos = from_pos;
        z->to_pos = to_pos;
        z->need_pos = ALIGN_TO(need_pos, PAGE_BYTES);
        z->may_use_reserve = may_use_reserve;
        z->is_retry = is_short(l);
        z->is_refused = false;
        z->reserve_bytes = l->config.reserve_bytes;
        z->wanted_bytes = l->wanted_bytes;
        z->step_bytes = to_pos - from_pos;
        z->pace_bytes = pace_of(l, z);
        z->due_bytes = l->stats.bytes_since_open + l->pending_bytes + z->pace_bytes;
        continue_zeroing(l);
}

/* For the group that waits first, then ahead of what is planned. The next file is zeroed whole while
 * the one before it is written: in a file that grows, a group's sync would wait for the zeroes
 * behind it and for the journal of the file system (measured: 2.8 ms instead of 0.2). */
void zero_ahead(struct shard_log *l) {
        const struct group *first = list_first(&l->groups, struct group, link);
        const struct segment *s =
                shard_log_newest(l); /* there is one where something may be appended */
        const uint64_t need_pos = first ? group_end(first) + SEGMENT_FOOTER_BYTES : 0;
        const bool waits = first && need_pos > (first->rolls ? l->next_zeroed_pos : s->zeroed_pos);
        const bool roll_is_near =
                l->n_rolls > 0 || l->roll_index > 0 || l->plan.pos > l->config.segment_bytes / 2;

        if (io_job_is_pending(&l->zero.job) || l->has_failed || l->write.next)
                return; /* a roll that is under way has both files to itself (Z1) */

        /* A paused step gives way to a group that waits, which may use the reserve. */
        if (waits)
                zero_done(&l->zero);

        if (l->zero.path)
                continue_zeroing(l);
        else if (waits && !(l->is_short_of_space && l->space_is_set))
                start_zeroing(l, first->rolls, need_pos, /* may_use_reserve= */ true);
        else if (l->roll_index > 0 && l->roll_takes_reserve && !l->next_file &&
                 !l->is_short_of_space)
                start_zeroing(
                        l, /* is_next= */ true, SEGMENT_HEADER_BYTES, /* may_use_reserve= */ true);
        else if (l->space_is_set || l->truncate_is_pending)
                return; /* Z4; or it waits for what gathered, and that for no more than its own space */
        else if (l->n_rolls == 0 && s->zeroed_pos < l->config.segment_bytes &&
                 (is_short(l) || s->zeroed_pos < l->plan.pos + l->zero_step_bytes / 4 * 3))
                start_zeroing(l, /* is_next= */ false, 0, false);
        else if (roll_is_near && !l->next_file)
                start_zeroing(l, /* is_next= */ true, SEGMENT_HEADER_BYTES, false);
        else if (roll_is_near && l->roll_index == 0 && l->next_zeroed_pos < l->config.segment_bytes)
                start_zeroing(
                        l, /* is_next= */ true, 0, false); /* whole, before it is written to */
        else if (is_short(l))
                start_zeroing(l, /* is_next= */ false, 0, false); /* of nothing: Z4 */
}

void zero_admit(struct shard_log *l, size_t n) {
        const struct segment *s = shard_log_newest(l);
        const uint64_t zeroed_bytes = s->zeroed_pos - MIN(s->zeroed_pos, s->end_pos);
        uint64_t need_bytes;

        if (is_short(l) || l->config.reserve_bytes == 0)
                return;
        if (n <= l->admitted_bytes) {
                l->admitted_bytes -= n;
                return;
        }

        l->admitted_bytes = 0;
        if (io_space(l->io, l->config.dir, &l->free_bytes, &l->total_bytes) < 0 ||
            l->total_bytes == 0)
                return;

        need_bytes = zero_reserve(l) + n + l->pending_bytes - MIN(l->pending_bytes, zeroed_bytes);
        if (l->free_bytes < need_bytes)
                note_short(l, /* is_refused= */ true);
        else
                l->admitted_bytes = MIN(l->free_bytes - need_bytes, ADMIT_BYTES_MAX);
}

static void on_space_timer(struct io_timer *t, void *userdata) {
        struct shard_log *l = userdata;

        (void) t;
        l->space_is_set = false;
        shard_log_try_start(l);
}

void zero_init(struct shard_log *l) {
        l->zero_step_bytes = ZERO_STEP_BYTES_MIN;
        l->zero.dir = l->config.dir;
        l->zero.job = (struct io_job){ .run = run_zero, .done = on_zero_done };
        l->space_timer = (struct io_timer){ .on_timer = on_space_timer, .userdata = l };
}

uint64_t zero_reserve(const struct shard_log *l) {
        return effective_reserve(l->config.reserve_bytes, l->total_bytes);
}

void shard_log_set_reserve(struct shard_log *l, uint64_t reserve_bytes) {
        assert(l);
        l->config.reserve_bytes = reserve_bytes;
}
