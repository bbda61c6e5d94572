/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The log writer: gathers entries into group writes, one under way at a time, in space that is zeroed
 * ahead (zero-ahead.c). The promises are I1 to I7 of log/shard-log.h; how they are kept:
 *
 *  J1  Where a group goes, and in which segment, is decided when its first entry is appended, for
 *      entries are salted.
 *  J2  All numbers of struct segment change in on_group_done() and shard_log_adopt() alone: after the write, and
 *      where sync_usec is 0 after the sync.
 *  J3  At most one group write or sync, and one zeroing job, are under way, and no zeroing job beside
 *      a roll: it ends the file that the job would make longer, and takes the one that it would zero
 *      ahead.
 *  J4  A group is submitted only when it ends, and a footer behind it would, in space that is
 *      zeroed and synced.
 *  J5  A truncation runs alone: no other job of the log is under way meanwhile.
 *  J6  What is written and not synced is in the newest file alone: a roll syncs.
 *  J7  Every write of entries ends on a boundary of the device's sectors, so no later write touches a
 *      sector that holds them. The empty group that follows a pause takes only 512 bytes. If the next
 *      write destroys it, the log is as it was before that group.
 *  J8  A direct write never shares a unit of the page cache with space that may still be zeroed: the
 *      kernel could not drop that unit while it is dirty, and would report an I/O error.
 *  J9  Writes through the commit journal are exempt from J7. Groups are still planned as if the run had
 *      been sealed, and move down to the segment's end if the journal takes them.
 */
#include "log/shard-log.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "log/recovery.h"
#include "log/shard-log-internal.h"

/* With sectors of 4 KiB, a paced log takes 400 KiB of padding per second. */
#define PACE_USEC (10 * USEC_PER_MSEC)
#define PAGE_BYTES 4096u
/* The largest unit of the page cache, on machines with 4 KiB pages (J8). */
#define FOLIO_BYTES_MAX (UINT64_C(2) << 20)
#define GROUP_ALLOCATE_BYTES_MIN (32u * 1024u)
/* With GROUP_BYTES_AUTO, groups grow only as far as the disk writes them in this time. */
#define GROUP_USEC_MAX (20 * USEC_PER_MSEC)
/* A log whose writes are further apart takes no buffer from the pool. */
#define BUSY_USEC (100 * USEC_PER_MSEC)
/* A group of what others have in their logs already may be so many times as large. */
#define ACCEPTED_TIMES 4u
/* While space is short messages leave so much of what is zeroed to what a node needs to go on: the
 * entry that begins a term, checkpoint marks, topics. */
#define SPARE_ROOM_SECTORS UINT64_C(128)

/* ---- Groups ---- */

static struct group *group_free(struct group *g) {
        if (!g)
                return NULL;

        log_space_done(&g->space);
        mem_free(g->memory);
        return mem_free(g);
}

/* Room for @n bytes in all, the padding of the last sector included. */
static int group_reserve(struct group *g, size_t n) {
        uint8_t *memory, *data;
        size_t n_allocated;

        if (n <= g->n_allocated)
                return 0;

        assert(!g->space.buffer);
        n_allocated = ALIGN_TO(MAX(n, MAX(g->n_allocated * 2, (size_t) GROUP_ALLOCATE_BYTES_MIN)),
                               PAGE_BYTES);
        memory = mem_alloc(IO_SECTOR_BYTES_MAX + n_allocated + PAGE_BYTES);
        if (!memory)
                return -ENOMEM;

        /* start_group() puts the padding before data, and write_direct() moves both down. */
        data = (uint8_t *) ALIGN_TO((uintptr_t) memory + IO_SECTOR_BYTES_MAX, PAGE_BYTES);
        if (g->size > 0)
                memcpy(data, g->data, g->size);
        mem_free(g->memory);
        g->memory = memory;
        g->data = data;
        g->n_allocated = n_allocated;
        return 0;
}

/* Room for a group of so many bytes, and for a footer behind it. */
static bool fits_segment(const struct shard_log *l, uint64_t pos, size_t n) {
        return group_end_pos(pos, n, l->sector_bytes) + SEGMENT_FOOTER_BYTES <=
               l->config.segment_bytes;
}

/* Whether @n more bytes belong into @g. Of what others have already more is written at a time: a replica
 * that is behind has it sooner, and nobody waits for one entry of it. */
static bool
group_takes(const struct shard_log *l, const struct group *g, size_t n, bool is_accepted) {
        const uint64_t most = MIN((uint64_t) l->group_bytes * (is_accepted ? ACCEPTED_TIMES : 1),
                                  (uint64_t) ENTRY_BYTES_MAX);

        if (g->space.buffer && g->size + n > g->n_allocated)
                return false;
        if (g->n_entries == 0 && g->pos == SEGMENT_HEADER_BYTES)
                return true; /* one entry fits, however large it is */

        return fits_segment(l, g->pos, g->size + n) &&
               (g->n_entries == 0 || g->size + n <= GROUP_HEADER_BYTES + most);
}

/* Whether a group that begins with @n bytes would be the first of a new segment. One that has no entry yet takes
 * any: the next would have its name. */
static bool plan_rolls(const struct shard_log *l, size_t n) {
        return l->plan.is_used && l->plan.first_index <= l->last_index &&
               !fits_segment(l, l->plan.pos, GROUP_HEADER_BYTES + n);
}

/* If the log is busy with large groups, places a group of at least @n bytes in a buffer of the pool. */
static void group_take_space(struct shard_log *l, struct group *g, uint64_t pos, size_t n) {
        const size_t buffer_bytes = buffer_bytes_of(l);
        /* Larger sectors need room for the padding. Without it, the group can be aligned with the file now. */
        const size_t n_front =
                l->sector_bytes > LOG_SECTOR_BYTES ? IO_SECTOR_BYTES_MAX : pos % PAGE_BYTES;

        if (l->usual_group_bytes < large_group_bytes(l) || l->group_bytes > buffer_bytes ||
            (!l->writing && usec_sub(io_now(l->io), l->write.begun_usec) > BUSY_USEC))
                return;

        g->space = log_space_take(&l->buffers,
                                  MAX(n_front + n, MIN(2 * l->usual_group_bytes, buffer_bytes)));
        if (!g->space.buffer)
                return;
        g->memory = mem_free(g->memory);
        g->data = g->space.data + n_front;
        g->n_allocated = g->space.n_bytes - n_front;
}

/* Begins the group that gathers from now on (J1). */
static int begin_group(struct shard_log *l, size_t n, bool rolls, struct group **ret) {
        struct group *g;
        int r;

        g = l->spare;
        if (!g)
                g = new0(struct group, 1);
        if (!g)
                return -ENOMEM;
        l->spare = g; /* until nothing can fail */

        g->size = 0;
        if (n > 0 || l->buffers.current) /* readers also pass through an empty group */
                group_take_space(
                        l, g, rolls ? SEGMENT_HEADER_BYTES : l->plan.pos, GROUP_HEADER_BYTES + n);
        r = group_reserve(g, (size_t) group_padded_bytes(GROUP_HEADER_BYTES + n));
        if (r < 0)
                return r;
        l->spare = NULL;

        g->size = GROUP_HEADER_BYTES;
        log_space_fill(&g->space, g->data + g->size);
        g->first_index = l->last_index + 1;
        g->last_index = l->last_index;
        g->last_term = l->last_term;
        g->last_time_ms = l->last_time_ms;
        g->n_entries = 0;
        g->must_sync = false;
        g->rolls = rolls;
        if (g->rolls) {
                g->header = (struct segment_header){
                        .shard = l->config.shard,
                        .first_index = g->first_index,
                        .generation = 1,
                        .previous_term = l->last_term,
                        .created_ms = io_wall_ms(l->io),
                        .salt = segment_new_salt(l->io),
                };
                l->plan = (struct log_plan){
                        .pos = SEGMENT_HEADER_BYTES,
                        .first_index = g->first_index,
                        .salt = g->header.salt,
                };
                l->n_rolls++;
        }
        g->pos = l->plan.pos;
        g->sector_bytes = l->sector_bytes;
        l->plan.is_used = true;
        l->plan.pos = group_end(g);

        list_append(&l->groups, &g->link);
        *ret = g;
        return 0;
}

/* Keeps the memory for the next group, unless it grew far and nothing else waits. */
static void release_group(struct shard_log *l, struct group *g) {
        l->n_rolls -= g->rolls;
        if (l->spare || g->space.buffer ||
            (g->n_allocated > 2 * l->group_bytes && list_is_empty(&l->groups)))
                group_free(g);
        else
                l->spare = g;
}

/* Whether an entry of @n bytes fits what is zeroed. */
static bool
has_zeroed_room(const struct shard_log *l, bool has_messages, size_t n, bool is_accepted) {
        const struct group *g = list_last(&l->groups, struct group, link);
        uint64_t end, zeroed_pos;
        unsigned n_rolls = l->n_rolls;

        if (g && group_takes(l, g, n, is_accepted))
                end = group_end_pos(g->pos, g->size + n, l->sector_bytes);
        else if (plan_rolls(l, n)) {
                end = group_end_pos(SEGMENT_HEADER_BYTES, GROUP_HEADER_BYTES + n, l->sector_bytes);
                n_rolls++;
        } else
                end = group_end_pos(l->plan.pos, GROUP_HEADER_BYTES + n, l->sector_bytes);

        zeroed_pos = n_rolls == 0                   ? shard_log_newest(l)->zeroed_pos
                     : n_rolls == 1 && l->next_file ? l->next_zeroed_pos
                                                    : 0;
        return end + SEGMENT_FOOTER_BYTES +
                       (has_messages ? SPARE_ROOM_SECTORS * l->sector_bytes : 0) <=
               zeroed_pos;
}

/* ---- Index files ---- */

static int run_index(struct io_job *job) {
        struct index_job *j = CONTAINER_OF(job, struct index_job, job);

        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        size_t n;
        int r;

        r = index_builder_encode(j->builder, j->segment, &bytes, &n);
        if (r < 0)
                return r;

        return index_write(job->io, j->segment, bytes, n);
}

static struct index_job *index_job_free(struct index_job *j) {
        if (!j)
                return NULL;

        list_remove(&j->link);
        segment_unref(j->segment);
        index_builder_free(j->builder);
        return mem_free(j);
}

static void on_index_done(struct io_job *job, int r) {
        struct index_job *j = CONTAINER_OF(job, struct index_job, job);
        struct shard_log *l = j->log;

        index_job_free(j);
        if (r == -EIO)
                shard_log_fail(l, r, "writing an index");
        else
                shard_log_try_start(l); /* without room or memory it is rebuilt by who needs it */
}

/* Writes the index of a segment that was closed. Without memory it is left to who needs it. */
static void start_index(struct shard_log *l, struct segment *s, struct index_builder **builder) {
        struct index_job *j;

        j = new0(struct index_job, 1);
        if (!j)
                return;

        list_init(&j->link);
        j->log = l;
        j->segment = segment_ref(s);
        j->builder = TAKE_PTR(*builder);
        list_append(&l->index_jobs, &j->link);
        j->job = (struct io_job){ .run = run_index, .done = on_index_done };
        io_submit(l->io, IO_LANE_BACKGROUND, &j->job);
}

void writes_forget_index(struct shard_log *l, const struct segment *s) {
        LIST_FOREACH(&l->index_jobs, j, struct index_job, link)
                if (j->segment == s) {
                        io_cancel(l->io, &j->job);
                        index_job_free(j);
                }
        if (l->write.next && s == shard_log_newest(l))
                l->write.forgets_index = true;
}

/* ---- Group writes ---- */

/* Devices can be much slower if pages of memory straddle their blocks. The padding of J7 causes that, because
 * it precedes the entries and depends on their size. Huge pages need no alignment, unless the device rejects
 * transfers of LOG_SECTOR_BYTES. */
static bool must_align(struct group_write *w) {
        _Alignas(2 * LOG_SECTOR_BYTES) uint8_t probe[2 * LOG_SECTOR_BYTES];

        if (((uintptr_t) w->data - w->pos) % PAGE_BYTES == 0)
                return false;
        if (w->is_huge && w->takes_unaligned == 0)
                w->takes_unaligned = io_pread(w->direct_file,
                                              probe + LOG_SECTOR_BYTES,
                                              LOG_SECTOR_BYTES,
                                              0,
                                              /* flags= */ 0) > 0
                                             ? 1
                                             : -1;
        return !w->is_huge || w->takes_unaligned < 0;
}

/* Readers need the file's own descriptor to go through the page cache, so this uses another. */
static int write_direct(struct group_write *w) {
        int r = 0;

        if (!w->direct_file)
                r = io_open(w->job.io,
                            w->direct_path,
                            IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_UNCACHED,
                            &w->direct_file);
        if (r >= 0) {
                if (must_align(w)) {
                        w->shift = (size_t) (((uintptr_t) w->data - w->pos) % PAGE_BYTES);
                        w->data = memmove(w->data - w->shift, w->data, w->n_bytes);
                }
                r = io_pwrite(w->direct_file, w->data, w->n_bytes, w->pos);
                if (r != -EINVAL)
                        return r;
        }

        w->direct_error = r;
        return io_pwrite(w->file, w->data, w->n_bytes, w->pos);
}

static int run_group(struct io_job *job) {
        struct group_write *w = CONTAINER_OF(job, struct group_write, job);
        int r;

        if (w->next) {
                if (w->syncs_old) {
                        r = io_fdatasync(w->old_file);
                        if (r < 0)
                                return r;
                }
                r = w->leaves_zeroes ? segment_write_footer(w->old_file, &w->footer, w->old_salt)
                                     : segment_close(w->old_file, &w->footer, w->old_salt);
                if (r < 0)
                        return r;
                r = segment_begin(
                        job->io, w->file, &w->header, w->dir, w->next_path, w->next->path); /* I4 */
                if (r < 0)
                        return r;
        }

        /* the group before is synced, and this one only with the next */
        if (BUG(ACK_BEFORE_FSYNC)) {
                r = io_fdatasync(w->file);
                if (r < 0)
                        return r;
        }

        r = w->direct_path ? write_direct(w) : io_pwrite(w->file, w->data, w->n_bytes, w->pos);
        if (r < 0 || !w->syncs || BUG(SKIP_FSYNC) || BUG(ACK_BEFORE_FSYNC))
                return r;

        return io_fdatasync(w->file);
}

static void write_clear(struct group_write *w) {
        w->next = segment_unref(w->next);
        w->next_builder = index_builder_free(w->next_builder);
        w->next_path = mem_free(w->next_path);
        w->forgets_index = false;
}

/* Everything a roll needs, so that nothing can fail once it is on disk. */
static int prepare_roll(struct shard_log *l, const struct group *g) {
        struct group_write *w = &l->write;
        const struct segment *s = shard_log_newest(l);
        int r;

        w->next_path = mem_asprintf("%s/%s", l->config.dir, NEXT_FILE_NAME);
        if (!w->next_path)
                return -ENOMEM;
        if (!grow(l->segments, l->n_segments_allocated, l->n_segments + 1))
                return -ENOMEM;
        r = index_builder_new(&w->next_builder);
        if (r < 0)
                return r;
        r = segment_new(l->next_file, l->config.dir, &g->header, &w->next);
        if (r < 0)
                return r;

        w->next->zeroed_pos = l->next_zeroed_pos;
        w->next->last_time_ms = s->last_time_ms;
        w->header = g->header;
        w->direct_file = io_file_unref(w->direct_file);
        w->old_file = s->file;
        w->old_salt = s->header.salt;
        w->syncs_old = l->durable_index < l->written_index;
        w->leaves_zeroes = l->leaves_zeroes && s->zeroed_pos - s->end_pos > ZERO_STEP_BYTES_MIN;
        w->footer = (struct segment_footer){
                .last_index = s->last_index,
                .last_term = s->last_term,
                .commit_index = MIN(l->commit_index, s->last_index),
                .n_entries = s->n_entries,
                .pos = s->end_pos,
                .last_time_ms = s->last_time_ms,
        };
        return 0;
}

static void note_durable(struct shard_log *l, uint64_t index, uint64_t term);

static void finish_roll(struct shard_log *l) {
        struct group_write *w = &l->write;
        struct segment *old = shard_log_newest(l);

        old->is_closed = true;
        old->footer = w->footer;
        if (w->leaves_zeroes)
                trim_later(l);
        else
                old->zeroed_pos = old->end_pos + SEGMENT_FOOTER_BYTES;
        if (!w->forgets_index)
                start_index(l, old, &l->builder);

        l->segments[l->n_segments++] = TAKE_PTR(w->next);
        index_builder_free(l->builder);
        l->builder = TAKE_PTR(w->next_builder);
        l->next_file = io_file_unref(l->next_file);
        l->next_zeroed_pos = 0;
        zero_done(&l->zero); /* a paused step is for a file that is now closed or renamed */
        note_durable(l, old->last_index, old->last_term); /* J6 */
        if (l->roll_index > 0 && old->last_index >= l->roll_index) {
                l->roll_index = 0;
                /* Who asked has more to do on that disk. */
                l->zero_step_bytes = MIN(ZERO_STEP_BYTES_MIN, shard_log_newest(l)->zeroed_pos);
        }
}

/* Adds what was written to the open segment's index. */
static int index_group(struct shard_log *l, const struct group *g) {
        const uint8_t *data = g->data - l->write.shift;
        const uint32_t salt = shard_log_newest(l)->header.salt;
        const uint64_t header_pos = group_end(g) - group_padded_bytes(g->size);
        size_t at = GROUP_HEADER_BYTES;

        while (at < g->size) {
                struct entry e;
                size_t n;
                int r;

                r = entry_decode_into(
                        data + at, g->size - at, salt, ENTRY_VERIFY_HEADER, &l->room, &e, &n);
                if (r < 0)
                        return r; /* no memory; or it changed under us */

                r = index_builder_add(l->builder, &e, header_pos + at);
                if (r < 0)
                        return r;
                at += n;
        }

        return 0;
}

bool shard_log_is_writing(const struct shard_log *l) {
        return l->write.is_journaled || io_job_is_pending(&l->write.job) ||
               io_job_is_pending(&l->sync.job);
}

bool shard_log_gathers(const struct shard_log *l,
                       uint64_t index,
                       size_t max_bytes,
                       usec_t *ret_usec) {
        const struct group *g = list_last(&l->groups, struct group, link);

        *ret_usec = l->write.begun_usec;
        return l->writing && g && index >= g->first_index && index <= g->last_index &&
               g->size <= max_bytes;
}

usec_t shard_log_write_usec(const struct shard_log *l) {
        return l->config.sync_usec == 0 ? l->usual_sync_usec : 0;
}

bool shard_log_is_saturated(const struct shard_log *l, usec_t usec) {
        const size_t n_groups = l->pending_bytes / l->group_bytes;

        return n_groups >= 2 && n_groups * shard_log_write_usec(l) >= usec;
}

usec_t shard_log_write_age(const struct shard_log *l) {
        if (io_job_is_pending(&l->sync.job))
                return usec_sub(io_now(l->io), l->sync.begun_usec);
        return shard_log_is_writing(l) ? usec_sub(io_now(l->io), l->write.begun_usec) : 0;
}

usec_t shard_log_take_longest_sync(struct shard_log *l) {
        const usec_t usec = l->longest_sync_usec;

        l->longest_sync_usec = 0;
        return usec;
}

void shard_log_set_idle_timer(struct shard_log *l) {
        int r;

        l->idle_is_set = true;
        r = io_timer_set(l->io, &l->idle_timer, usec_add(io_now(l->io), IDLE_USEC));
        if (r < 0)
                shard_log_fail(l, r, "setting a timer");
}

/* What a header written now could say of what is committed. */
static uint64_t nameable_commit_index(const struct shard_log *l) {
        return MIN(l->commit_index, l->durable_index);
}

bool shard_log_has_news(const struct shard_log *l) {
        return l->named_durable_index < l->durable_index ||
               l->named_commit_index < nameable_commit_index(l);
}

static void on_idle_timer(struct io_timer *t, void *userdata) {
        struct shard_log *l = userdata;
        struct group *g;
        int r;

        (void) t;
        l->idle_is_set = false;
        if (shard_log_is_writing(l) || !list_is_empty(&l->groups) || l->truncate_is_pending ||
            l->tail_is_damaged)
                return;

        if (shard_log_has_news(l)) {
                r = begin_group(l, 0, plan_rolls(l, 0), &g);
                if (r < 0)
                        shard_log_fail(l, r, "starting a group write");
                else
                        shard_log_try_start(l);
                return;
        }

        l->spare = group_free(l->spare);
        l->write.direct_file = io_file_unref(l->write.direct_file);
        entry_room_done(&l->room);
}

/* Sets the timer for what is written and not synced, or stops it. */
static void set_sync_timer(struct shard_log *l) {
        const usec_t interval = l->config.sync_usec;
        int r;

        io_timer_cancel(l->io, &l->sync_timer);
        if (l->durable_index == l->written_index || l->sync_is_due || interval == USEC_INFINITY)
                return;
        if (interval == 0) {
                l->sync_is_due = true; /* the mode changed while it was written */
                return;
        }

        r = io_timer_set(l->io, &l->sync_timer, usec_add(l->unsynced_usec, interval));
        if (r < 0)
                shard_log_fail(l, r, "setting a timer");
}

static void note_sync(struct shard_log *l, usec_t usec) {
        const usec_t usual_usec = l->usual_sync_usec ?: usec;

        /* A moving average, which one stall raises by an eighth at most. */
        l->usual_sync_usec = (7 * usual_usec + MIN(usec, 2 * usual_usec) + 7) / 8;
        l->stats.n_syncs++;
        l->stats.last_sync_usec = usec;
        l->longest_sync_usec = MAX(l->longest_sync_usec, usec);
        histogram_add(&l->stats.sync_usec, usec);
}

static void note_durable(struct shard_log *l, uint64_t index, uint64_t term) {
        l->durable_index = index;
        l->durable_term = term;
        l->unsynced_bytes = 0;
}

/* What is durable once a group is written. */
static void note_written(struct shard_log *l, const struct group_write *w, const struct group *g) {
        if (w->syncs) {
                note_durable(l, g->last_index, g->last_term);
                set_sync_timer(l);
                return;
        }

        if (l->durable_index == g->first_index - 1) { /* of a roll, too: note_durable() before */
                l->unsynced_usec = w->begun_usec;
                l->unsynced_bytes = w->n_bytes;
                set_sync_timer(l);
        } else
                l->unsynced_bytes += w->n_bytes;
}

static void tell_durable(struct shard_log *l, uint64_t before_index) {
        if (l->durable_index > before_index && l->events->on_durable)
                l->events->on_durable(l->userdata, l->durable_index);
}

static int run_sync(struct io_job *job) {
        return io_fdatasync(CONTAINER_OF(job, struct sync_job, job)->file);
}

static void on_sync_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, sync.job);
        const uint64_t durable_index = l->durable_index;

        if (r < 0) {
                shard_log_fail(l, r, "syncing the log");
                return;
        }

        note_sync(l, usec_sub(io_now(l->io), l->sync.begun_usec));
        note_durable(l, l->sync.to_index, l->sync.to_term);
        shard_log_try_start(l);
        if (!shard_log_is_writing(l) && !l->has_failed)
                shard_log_set_idle_timer(l);
        tell_durable(l, durable_index);
}

static void start_sync(struct shard_log *l) {
        l->sync_is_due = false;
        l->sync.file = shard_log_newest(l)->file; /* J6 */
        l->sync.to_index = l->written_index;
        l->sync.to_term = l->written_term;
        l->sync.begun_usec = io_now(l->io);
        io_submit(l->io, IO_LANE_LOG, &l->sync.job);
}

static void on_sync_timer(struct io_timer *t, void *userdata) {
        struct shard_log *l = userdata;

        (void) t;
        if (BUG(SKIP_INTERVAL))
                return;
        l->sync_is_due = true;
        shard_log_try_start(l);
}

/* Adapts the size of the next groups to a write that took @usec. */
static void note_size(struct shard_log *l, const struct group_write *w, usec_t usec) {
        const size_t most = buffer_bytes_of(l), least = most / 4;
        const uint64_t in_time = w->n_bytes * GROUP_USEC_MAX / MAX(usec, (usec_t) 1);

        l->usual_group_bytes = (3 * l->usual_group_bytes + w->n_bytes) / 4;
        if (l->config.group_bytes != GROUP_BYTES_AUTO || w->next ||
            (w->n_bytes < large_group_bytes(l) && usec < GROUP_USEC_MAX))
                return;

        l->stats.n_grown_groups +=
                l->group_bytes > least && l->writing->size > least && l->writing->n_entries > 1;
        l->group_bytes =
                MAX(least, (size_t) MIN(in_time, (uint64_t) MIN(2 * l->group_bytes, most)));
}

/* Records how long the write took, for the choice between direct and cached writes. */
static void note_cost(struct shard_log *l, const struct group_write *w, usec_t now) {
        const bool was_direct = w->direct_path && w->direct_error == 0;

        if (w->direct_error == -EINVAL) {
                l->direct.mode = DIRECT_NEVER;
                trace(l->config.tracer,
                      LOG_INFO,
                      /* message_id= */ NULL,
                      FIELDS(FIELD_SHARD(l->config.shard), FIELD_FILE(l->config.dir)),
                      "Direct I/O is not available for shard %" PRIu64 "; using the page cache",
                      l->config.shard);
        }
        if (was_direct) {
                l->stats.direct_bytes += w->n_bytes;
                l->stats.n_unmoved_groups += w->is_huge && w->shift == 0;
        }
        if (w->syncs && !w->next)
                direct_note_write(
                        &l->direct, now, w->n_bytes, was_direct, usec_sub(now, w->begun_usec));
}

static void on_group_done(struct io_job *job, int r) {
        struct shard_log *l = CONTAINER_OF(job, struct shard_log, write.job);
        struct group_write *w = &l->write;
        struct group *g = l->writing;
        const usec_t now = io_now(l->io);
        const uint64_t durable_index = l->durable_index;
        uint64_t rolled_index;
        struct segment *s;

        if (r < 0) {
                shard_log_fail(l,
                               r,
                               w->next ? "closing a segment and writing to the next"
                                       : "writing to the log");
                return;
        }

        note_cost(l, w, now);
        note_size(l, w, usec_sub(now, w->begun_usec));
        rolled_index = w->next ? w->footer.last_index : 0;
        if (w->next)
                finish_roll(l);
        write_clear(w);

        s = shard_log_newest(l);
        assert(g->first_index == s->last_index + 1); /* I1 */
        assert(group_end(g) <= s->zeroed_pos);       /* I3 */
        segment_note_group(s, g->first_index, s->end_pos);
        s->last_index = g->last_index;
        s->last_term = g->last_term;
        s->last_time_ms = g->last_time_ms;
        s->n_entries += g->n_entries;
        s->end_pos = group_end(g);
        l->written_index = g->last_index;
        l->written_term = g->last_term;
        note_written(l, w, g);
        l->named_durable_index = w->named_durable_index;
        l->named_commit_index = w->named_commit_index;
        l->pending_bytes -= g->size - GROUP_HEADER_BYTES;

        l->stats.n_groups++;
        l->stats.n_group_entries += g->n_entries;
        l->stats.bytes_since_open += w->n_bytes;
        if (w->syncs)
                note_sync(l, usec_sub(now, w->begun_usec));

        r = index_group(l, g);
        /* A cached group between direct ones is kept too, because reading the file would start a read-ahead. */
        if (w->direct_path || (l->config.sync_usec == 0 && direct_is_usual(&l->direct)))
                log_space_keep(&g->space,
                               &(struct kept_group){
                                       .segment = s->header.first_index,
                                       .pos = w->pos,
                                       .data = w->data,
                                       .n_bytes = w->n_bytes,
                               });
        l->writing = NULL;
        release_group(l, g);
        if (r < 0) {
                shard_log_fail(l, r, "indexing new entries");
                return;
        }

        shard_log_try_start(l);
        if (!shard_log_is_writing(l) && !l->has_failed)
                shard_log_set_idle_timer(l);

        if (rolled_index > 0 && l->events->on_rolled)
                l->events->on_rolled(l->userdata, rolled_index);
        l->events->on_synced(l->userdata, s->last_index); /* I2 */
        tell_durable(l, durable_index);
        if (l->is_over_budget && l->pending_bytes <= l->config.append_budget_bytes / 2) {
                l->is_over_budget = false;
                l->events->on_drained(l->userdata);
        }
}

/* Only a group that is synced by itself gains from a direct write. It must cover whole sectors,
 * which an empty group and the one after it do not; otherwise aligning it could need more room than the
 * group has in front of its data. */
static bool
may_write_direct(const struct shard_log *l, const struct segment *s, const struct group *g) {
        if (l->direct.mode == DIRECT_AUTO && !g->space.buffer &&
            log_buffers_are_followed(&l->buffers))
                return false; /* D3 of direct.h */

        return l->config.sync_usec == 0 && g->pos % g->sector_bytes == 0 &&
               group_end(g) % g->sector_bytes == 0 &&
               (s->zeroed_pos >= l->config.segment_bytes ||
                ALIGN_TO(group_end(g), FOLIO_BYTES_MAX) <= s->zeroed_pos); /* J8 */
}

/* Fills the header in, now that it is known what is durable and committed, and submits. */
static void start_group(struct shard_log *l, struct group *g) {
        struct group_write *w = &l->write;
        struct segment *s = shard_log_newest(l);
        const size_t n_padded = (size_t) group_padded_bytes(g->size);
        const size_t n_bytes = (size_t) (group_end(g) - g->pos);
        uint8_t *const begin = g->data - (n_bytes - n_padded);
        struct group_header header = {
                .first_index = g->first_index,
                .last_index = g->last_index,
                .last_term = g->last_term,
                .durable_index = BUG(NAME_UNSYNCED) ? l->written_index : l->durable_index,
                .durable_term = l->durable_term,
                .commit_index = nameable_commit_index(l),
                .length_bytes = (uint32_t) g->size,
        };
        int r;

        w->syncs = l->config.sync_usec == 0 || l->sync_is_due || g->must_sync || g->n_entries == 0;
        l->sync_is_due = l->sync_is_due && !w->syncs;
        header.is_weak = !w->syncs;

        if (g->rolls) {
                r = prepare_roll(l, g);
                if (r < 0) {
                        write_clear(w);
                        shard_log_fail(l, r, "preparing the next segment");
                        return;
                }
                header.durable_index = s->last_index; /* J6 */
                header.durable_term = s->last_term;
                header.commit_index = MIN(l->commit_index, s->last_index);
                s = w->next;
        }

        memset(g->data + g->size, 0, n_padded - g->size);
        memset(g->data, 0xff, GROUP_HEADER_BYTES); /* the header's sector is never zero */
        header.n_zero_sectors = count_zero_sectors(g->data, n_padded);
        group_header_encode(&header, s->header.salt, g->data);
        group_padding_encode(
                &header, s->last_term, s->header.salt, begin, n_bytes - n_padded); /* J7 */

        list_remove(&g->link);
        l->writing = g;
        w->file = s->file;
        w->data = begin;
        w->n_bytes = n_bytes;
        w->pos = g->pos;
        w->begun_usec = io_now(l->io);
        w->direct_path = !w->is_journaled && may_write_direct(l, s, g) &&
                                         direct_choose(&l->direct, w->begun_usec, n_bytes)
                                 ? s->path
                                 : NULL;
        w->direct_error = 0;
        w->shift = 0;
        w->is_huge = g->space.is_huge;
        assert(!w->direct_path ||
               begin - ((uintptr_t) begin - g->pos) % PAGE_BYTES >= (g->memory ?: g->space.data));
        w->named_durable_index = header.durable_index;
        w->named_commit_index = header.commit_index;
        w->job.n_bytes = w->next    ? MAX(n_bytes, (size_t) LARGE_JOB_BYTES)
                         : w->syncs ? n_bytes + (size_t) l->unsynced_bytes
                                    : n_bytes;
        w->job.off_loop = l->off_loop;
        if (w->is_journaled)
                journal_write(l->member, s, &header, g->data);
        else
                io_submit(l->io, IO_LANE_LOG, &w->job);
}

/* A group must not overtake the hard state, and a footer must fit after the seal. */
static bool may_use_journal(const struct shard_log *l, const struct group *g) {
        return l->config.sync_usec == 0 && l->durable_index == l->written_index &&
               l->config.direct_mode != DIRECT_ALWAYS && !g->rolls &&
               g == list_last(&l->groups, struct group, link) && !l->truncate_is_pending &&
               !io_job_is_pending(&l->save.job) &&
               group_end_pos(g->pos, g->size, l->sector_bytes) + SEGMENT_FOOTER_BYTES <=
                       shard_log_newest(l)->zeroed_pos;
}

static void route_group(struct shard_log *l, struct group *g) {
        const struct journal_request request = {
                .segment = shard_log_newest(l),
                .n_bytes = g->size,
                .sector_bytes = l->sector_bytes,
                .must_bypass = !may_use_journal(l, g),
                .off_loop = l->off_loop,
        };
        const enum journal_route route =
                l->member ? journal_route(l->member, &request) : JOURNAL_BYPASS;

        if (route == JOURNAL_WAIT)
                return;
        if (route == JOURNAL_WRITE) { /* J9 */
                g->pos = request.segment->end_pos;
                g->sector_bytes = LOG_SECTOR_BYTES;
                l->plan.pos = group_end_pos(g->pos, g->size, l->sector_bytes);
                l->write.is_journaled = true;
        }
        start_group(l, g);
}

static void on_journal_turn(void *userdata) {
        shard_log_try_start(userdata);
}

static void on_journal_written(void *userdata) {
        struct shard_log *l = userdata;

        l->write.is_journaled = false;
        on_group_done(&l->write.job, 0);
}

static void on_journal_sealed(void *userdata, uint64_t end_pos) {
        struct shard_log *l = userdata;
        struct segment *s = shard_log_newest(l);

        l->stats.bytes_since_open += end_pos - s->end_pos;
        s->end_pos = end_pos;
        shard_log_try_start(l);
}

static void on_journal_failed(void *userdata, int error, const char *what) {
        shard_log_fail(userdata, error, what);
}

int writes_join_journal(struct shard_log *l) {
        static const struct journal_member_events events = {
                .on_turn = on_journal_turn,
                .on_written = on_journal_written,
                .on_sealed = on_journal_sealed,
                .on_failed = on_journal_failed,
        };

        return l->config.journal ? journal_join(l->config.journal, &events, l, &l->member) : 0;
}

/* A roll that is asked for begins with a group without entries: what is appended meanwhile joins
 * it. */
static void start_roll(struct shard_log *l) {
        struct group *g;
        int r;

        if (l->roll_index == 0 || l->n_rolls > 0 || l->truncate_is_pending ||
            io_job_is_pending(&l->zero.job) ||
            l->next_zeroed_pos < SEGMENT_HEADER_BYTES + l->sector_bytes + SEGMENT_FOOTER_BYTES)
                return;

        r = begin_group(l, 0, /* rolls= */ true, &g);
        if (r < 0)
                shard_log_fail(l, r, "closing a segment");
}

void shard_log_set_paced(struct shard_log *l, bool is_paced) {
        l->is_paced = is_paced;
}

static void on_pace_timer(_unused_ struct io_timer *t, void *userdata) {
        shard_log_try_start(userdata);
}

/* Sets the timer if it returns true. */
static bool awaits_pace(struct shard_log *l, const struct group *g) {
        if (!l->is_paced || l->free_bytes >= zero_reserve(l) / 4 * 3 ||
            g != list_last(&l->groups, struct group, link))
                return false;
        if (io_now(l->io) < l->pace_usec)
                return io_timer_set(l->io, &l->pace_timer, l->pace_usec) >= 0;
        l->pace_usec = usec_add(io_now(l->io), PACE_USEC);
        return false;
}

static void start_write(struct shard_log *l) {
        struct group *g = list_first(&l->groups, struct group, link);

        if (shard_log_is_writing(l))
                return;

        if (g && !awaits_pace(l, g)) {
                const uint64_t end = group_end(g) + SEGMENT_FOOTER_BYTES;

                if (!g->rolls && end <= shard_log_newest(l)->zeroed_pos) /* J4 */
                        route_group(l, g);
                else if (g->rolls && !io_job_is_pending(&l->zero.job) &&
                         end <= l->next_zeroed_pos) /* J3 */
                        route_group(l, g);
        }

        if (l->sync_is_due && !shard_log_is_writing(l) && l->durable_index < l->written_index)
                start_sync(l);
}

void shard_log_try_start(struct shard_log *l) {
        if (l->has_failed)
                return;
        /* It waits for what gathered: a truncation keeps what is before its cut, an installation may
         * yet be refused. */
        if (l->truncate_is_pending && list_is_empty(&l->groups)) {
                truncate_start(l);
                return;
        }

        if (l->tail_is_damaged)
                return;

        start_roll(l);
        start_write(l);
        drop_start(l);
        if (l->trim.is_due)
                (void) trim_now(l);
        zero_ahead(l);
}

void writes_init(struct shard_log *l) {
        l->buffers.pool = l->config.buffers;
        l->group_bytes = l->config.group_bytes ?: buffer_bytes_of(l) / 4;
        list_init(&l->groups);
        list_init(&l->index_jobs);
        l->idle_timer = (struct io_timer){ .on_timer = on_idle_timer, .userdata = l };
        l->pace_timer = (struct io_timer){ .on_timer = on_pace_timer, .userdata = l };
        l->sync_timer = (struct io_timer){ .on_timer = on_sync_timer, .userdata = l };
        l->write.job = (struct io_job){ .run = run_group,
                                        .done = on_group_done,
                                        .queue = l->config.shard };
        l->write.dir = l->config.dir;
        l->sync.job =
                (struct io_job){ .run = run_sync, .done = on_sync_done, .queue = l->config.shard };
}

void writes_forget(struct shard_log *l, uint64_t last_index) {
        LIST_FOREACH(&l->groups, g, struct group, link) {
                if (g->first_index <= last_index)
                        continue;
                list_remove(&g->link);
                l->pending_bytes -= g->size - GROUP_HEADER_BYTES;
                release_group(l, g);
        }
}

void writes_done(struct shard_log *l) {
        l->member = journal_leave(l->member);
        io_timer_cancel(l->io, &l->pace_timer);
        io_cancel(l->io, &l->write.job);
        io_cancel(l->io, &l->sync.job);
        LIST_FOREACH(&l->index_jobs, j, struct index_job, link) {
                io_cancel(l->io, &j->job);
                index_job_free(j);
        }

        LIST_FOREACH(&l->groups, g, struct group, link)
                group_free(g);
        group_free(l->writing);
        group_free(l->spare);
        log_buffers_forget(&l->buffers);
        io_file_unref(l->write.direct_file);
        write_clear(&l->write);
}

/* ---- What is asked of it ---- */

/* Returns the free space that the entries of workers must leave. That is the last quarter of the
 * reserve, which is for the cleaner and for entries that delete messages or end a transaction.
 * @n_steps steps of zeroing are added, because the free space was measured before the last such
 * step. */
static uint64_t floor_bytes(const struct shard_log *l, unsigned n_steps) {
        return zero_reserve(l) / 4 + n_steps * MIN(zero_reserve(l) / 8, ZERO_STEP_BYTES_MIN);
}

bool shard_log_has_room(const struct shard_log *l, enum room room, uint64_t n) {
        static const unsigned eighths_kept[_ROOM_MAX] = { [ROOM_OUTPUT] = 7, [ROOM_DRAIN] = 5 };

        /* The lack of room for leases is reported one step before takes_floor() rejects them,
         * because a leader on another node learns of it late. */
        if (room == ROOM_LEASES)
                return !l->has_taken_reserve || l->free_bytes >= floor_bytes(l, 2);
        return !l->is_below_reserve ||
               (room != ROOM_ORDINARY && !l->is_short_of_space &&
                l->free_bytes > zero_reserve(l) / 8 * eighths_kept[room] + l->pending_bytes + n);
}

/* Whether an entry of workers must be rejected to protect floor_bytes(). Workers may fill the space
 * that was zeroed before the disk became full, but not the segments that the cleaner opens below
 * that floor. */
static bool takes_floor(const struct shard_log *l, const struct entry *e, size_t n) {
        return l->is_below_reserve && entry_is_for_workers(e) &&
               l->free_bytes < floor_bytes(l, 1) &&
               (l->has_taken_reserve ||
                !has_zeroed_room(l, /* has_messages= */ false, n, /* is_accepted= */ false));
}

/* Like takes_floor(), for an entry from the leader. A follower is more lenient, because a rejected
 * entry keeps it from applying any later purge. It accepts the entries of workers down to half of
 * the floor, or to half of the space that was free when it asked the leader to stop them, if that
 * is less. It always fills the step that it zeroed at that time. */
static bool follower_takes_floor(const struct shard_log *l, const struct entry *e) {
        return l->has_taken_reserve && entry_is_for_workers(e) &&
               l->free_bytes < MIN(floor_bytes(l, 0), l->stop_free_bytes) / 2 &&
               l->free_bytes + ZERO_STEP_BYTES_MIN / 2 * 3 < l->stop_free_bytes;
}

/* Whether an entry with messages must be rejected although zeroed space is left. That space was
 * zeroed for workers or the cleaner, and if senders or the outputs of jobs could fill it, they
 * would use up the reserve step by step. Outputs that free more space than they take (ROOM_DRAIN)
 * may continue down to the floor. */
static bool
takes_reserved_room(const struct shard_log *l, const struct entry *e, enum room room, size_t n) {
        return l->has_taken_reserve && entry_has_messages(e) &&
               (room == ROOM_DRAIN ? l->free_bytes < floor_bytes(l, 1)
                                   : !shard_log_has_room(l, room, n));
}

/* What others have in their logs already may take half of the reserve: what is behind it, and would make
 * room, is not kept away by it. */
static bool has_room(const struct shard_log *l, const struct entry *e, size_t n, bool is_accepted) {
        if (!(entry_has_messages(e) ? l->is_below_reserve : l->is_short_of_space) ||
            has_zeroed_room(l, entry_has_messages(e), n, is_accepted))
                return true;

        return is_accepted && !l->is_short_of_space &&
               l->free_bytes > zero_reserve(l) / 2 + l->pending_bytes + n;
}

static int append(struct shard_log *l, const struct entry *e, enum room room, bool is_accepted) {
        struct group *g;
        size_t n;
        int r;

        assert(l);
        assert(e);

        if (l->has_failed)
                return -EIO;
        if (l->tail_is_damaged)
                return -EBADMSG;
        if (l->truncate_is_pending)
                return -EAGAIN;
        if (e->index != l->last_index + 1 || e->term < l->last_term)
                return -ESTALE; /* I1 */

        r = entry_size(e, &n);
        if (r < 0)
                return r;
        if (l->pending_bytes > 0 && l->pending_bytes + n > l->config.append_budget_bytes) {
                l->is_over_budget = true;
                return -EAGAIN;
        }
        if (entry_has_messages(e) && !has_zeroed_room(l, /* has_messages= */ true, n, is_accepted))
                zero_admit(l, n);
        if ((is_accepted ? follower_takes_floor(l, e)
                         : takes_floor(l, e, n) || takes_reserved_room(l, e, room, n)) ||
            (!has_room(l, e, n, is_accepted) && !shard_log_has_room(l, room, n))) {
                l->wanted_bytes = MAX(l->wanted_bytes, (uint64_t) n);
                return -ENOSPC;
        }

        g = list_last(&l->groups, struct group, link);
        if (!g || !group_takes(l, g, n, is_accepted))
                r = begin_group(l, n, plan_rolls(l, n), &g);
        else
                r = group_reserve(g, (size_t) group_padded_bytes(g->size + n));
        if (r < 0)
                return r;

        entry_encode(e, l->plan.salt, g->data + g->size);
        g->size += n;
        log_space_fill(&g->space, g->data + g->size);
        g->last_index = e->index;
        g->last_term = e->term;
        g->last_time_ms = e->append_time_ms;
        g->n_entries++;
        g->must_sync = g->must_sync || e->kind == ENTRY_MEMBERSHIP ||
                       (l->config.sync_usec > 0 && entry_is_transactional(e));
        l->plan.pos = group_end(g);
        l->pending_bytes += n;
        l->last_index = e->index;
        l->last_term = e->term;
        l->last_time_ms = e->append_time_ms;

        if (g->size >= l->group_bytes || list_first(&l->groups, struct group, link) != g)
                shard_log_try_start(l); /* a group is full */
        return 0;
}

int shard_log_append(struct shard_log *l, const struct entry *e) {
        return shard_log_append_within(l, e, ROOM_ORDINARY);
}

int shard_log_append_within(struct shard_log *l, const struct entry *e, enum room room) {
        return append(l, e, room, /* is_accepted= */ false);
}

int shard_log_append_accepted(struct shard_log *l, const struct entry *e) {
        return append(l, e, ROOM_ORDINARY, /* is_accepted= */ true);
}

void shard_log_flush(struct shard_log *l) {
        assert(l);
        shard_log_try_start(l);
}

int shard_log_sync(struct shard_log *l) {
        assert(l);

        if (l->has_failed)
                return -EIO;
        if (l->durable_index == l->written_index)
                return 1;

        l->sync_is_due = true;
        shard_log_try_start(l);
        return 0;
}

void shard_log_set_sync(struct shard_log *l, usec_t sync_usec) {
        assert(l);

        if (l->config.sync_usec > 0)
                l->stats.weak_index = l->last_index;
        l->config.sync_usec = sync_usec;
        if (l->has_failed || l->durable_index == l->written_index)
                return;

        if (sync_usec == 0)
                (void) shard_log_sync(l); /* there is something */
        else
                set_sync_timer(l);
}
