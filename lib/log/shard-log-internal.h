/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What shard-log.c, writes.c, rewrite.c, zero-ahead.c, drop.c, trim.c and reader.c share: nobody
 * else includes this.
 *
 * All of it belongs to the loop. A reader takes a snapshot on the loop (references to segments,
 * copies of their last_index and end_pos, of the open segment's points) and works from that alone.
 *
 * What is written is exactly: for each segment all up to its last_index and end_pos; of that, all up
 * to durable_index is synced. Groups that are gathered or being written are not in these numbers, nor
 * in the builder.
 */

#include "base/list.h"
#include "base/trace.h"
#include "io/io.h"
#include "log/hardstate.h"
#include "log/journal/journal.h"
#include "log/segments/buffers.h"
#include "log/segments/index.h"
#include "log/read/reader.h"
#include "log/segments/segment.h"
#include "log/shard-log.h"

/* So long after the last write an empty one names what is durable and committed since. */
#define IDLE_USEC (10 * USEC_PER_MSEC)
/* A hint for who runs jobs: not on the loop. */
#define LARGE_JOB_BYTES (UINT32_C(1) << 20)

/* The end of what is planned: where the next group goes, once all that has gathered is written. */
struct log_plan {
        uint64_t pos;
        uint64_t first_index; /* of the segment there */
        uint32_t salt;
        bool is_used; /* it holds, or will hold, a group write */
};

/* One group write, from the first entry that gathers in it until it is synced. */
struct group {
        struct list link;
        struct log_space space;
        uint8_t *memory;    /* allocated if it has no space in a buffer */
        uint8_t *data;      /* in either: GROUP_HEADER_BYTES of room, then the entries */
        size_t n_allocated; /* of data */
        size_t size;        /* header and entries so far */
        uint64_t first_index;
        uint64_t last_index; /* first_index - 1: no entry */
        uint64_t last_term;
        int64_t last_time_ms;
        uint64_t n_entries;
        bool must_sync;               /* who the members are is not lost with messages */
        uint64_t pos;                 /* where it goes */
        uint32_t sector_bytes;        /* padding at pos makes it end on a multiple of this */
        bool rolls;                   /* it is the first of a new segment … */
        struct segment_header header; /* … which begins with this */
};

/* The group write under way. run() touches nothing else. */
struct group_write {
        struct io_job job;
        struct io_file *file; /* borrows */
        uint8_t *data;        /* borrows */
        size_t shift;         /* how far run() has moved the data down, for alignment */
        size_t n_bytes;
        uint64_t pos;
        usec_t begun_usec;
        uint64_t named_durable_index;
        uint64_t named_commit_index;
        bool syncs;              /* this file, once it is written */
        const char *direct_path; /* borrows; the file's name if the write bypasses the page cache */
        int direct_error;        /* why run() used the page cache all the same */
        struct io_file *direct_file; /* run() opens it; it stays open while the segment is busy */
        bool is_huge;                /* the data is in huge pages */
        int takes_unaligned;         /* see must_align(); 0: not known yet */
        bool is_journaled;           /* the journal writes it, and the job is not used */
        /* A roll comes first: close the old file, begin the new one. */
        struct segment *next; /* owns; NULL: no roll */
        struct index_builder *next_builder;
        struct io_file *old_file; /* borrows */
        bool syncs_old;           /* before its footer: not all that it names is synced */
        bool leaves_zeroes;       /* behind its footer */
        bool forgets_index;       /* of the old file: it lacks what was put back meanwhile */
        struct segment_footer footer;
        uint32_t old_salt;
        struct segment_header header;
        char *next_path; /* owns */
        const char *dir; /* borrows */
};

/* A sync without a write, where writes are reported before they are synced. */
struct sync_job {
        struct io_job job;
        struct io_file *file; /* borrows */
        uint64_t to_index;    /* all up to here was written before it was submitted */
        uint64_t to_term;
        usec_t begun_usec;
};

/* Zeroing ahead: of the open file, or of the next one, which it makes first. It opens the file for
 * itself: the kernel tells of a failed write-back once per open file, and the group writes must not
 * miss it because zeroing was told. */
struct zero_job {
        struct io_job job;
        const char *dir; /* borrows */
        char *path;      /* owns; NULL: no step is under way or paused */
        bool gives_back; /* it unlinks the next file, no more */
        bool is_next;
        bool makes;           /* the file is not there yet */
        bool allocates;       /* the zeroes are not written, where the file system can do without */
        struct io_file *made; /* what run() made */
        uint64_t from_pos;    /* moves on with each piece of a paced step */
        uint64_t piece_pos;   /* where this run ends; below to_pos, it does not sync */
        uint64_t to_pos;
        uint64_t step_bytes; /* of the whole step */
        /* The step is spread over pace_bytes of the log, up to this value of stats.bytes_since_open. */
        uint64_t pace_bytes; /* 0: it runs at once */
        uint64_t due_bytes;
        uint64_t need_pos; /* a group waits for this much; the rest does not take the reserve */
        bool may_use_reserve;
        bool is_retry; /* space was short */
        uint64_t reserve_bytes;
        uint64_t wanted_bytes; /* of an entry that was refused */
        /* What run() found out. */
        bool is_refused;
        bool cannot_allocate; /* on this file system; kept for later steps */
        uint64_t free_bytes;
        uint64_t total_bytes; /* 0: nothing */
};

/* Unlinking the oldest segments (drop.c). */
struct drop_job {
        struct io_job job;
        const char *dir; /* borrows */
        uint64_t to_index;
};

/* Cutting off what is behind the footer of a closed segment (trim.c). */
struct trim_job {
        struct io_job job;
        struct segment *segment; /* shares; NULL: idle. The loop alone changes it */
        uint64_t to_pos;
        bool is_due;
        struct io_timer timer;
};

struct hardstate_job {
        struct io_job job;
        struct io_file *file; /* borrows */
        struct hardstate hardstate;
};

struct index_job {
        struct list link;
        struct io_job job;
        struct shard_log *log;
        struct segment *segment;       /* shares */
        struct index_builder *builder; /* owns; neither the loop nor the job changes it any more */
};

struct recovered;

struct truncate_job {
        struct io_job job;
        struct io_file *hardstate_file; /* borrows */
        struct hardstate hardstate;
        struct io_file *unsynced_file; /* borrows; NULL: all is synced */
        const char *dir;               /* borrows */
        uint64_t shard;
        uint64_t last_index;
        size_t n_kept;       /* segments, from the oldest on, that are not looked at again: … */
        uint64_t from_index; /* … what follows them begins here; 0: all are */
        struct recovered *recovered; /* what run() found afterwards; owns */
        /* An installation (log/install.h) instead. */
        bool installs;
        bool joins;
        uint64_t first_index; /* of the log that is there */
        uint64_t last_term;
        struct log_floor floor;
        bool is_damaged; /* the log that is there: what it says of itself does not count */
        bool has_begun;  /* the intent may be on disk */
};

struct shard_log {
        struct io *io;
        struct shard_log_config config;
        const struct shard_log_events *events;
        void *userdata;
        bool off_loop;
        bool leaves_zeroes;    /* behind footers (trim.c) */
        uint32_t sector_bytes; /* io_sector_size() of the newest segment */

        /* Ascending; the newest is open, all before it are closed. A damaged file
         * may be missing in between: then indices are. Never empty. */
        struct segment **segments;
        size_t n_segments;
        size_t n_segments_allocated;
        struct index_builder *builder; /* of the newest segment, up to its end_pos */
        struct store *store;           /* never NULL */
        uint64_t first_index;
        uint64_t written_index; /* what readers see, and on_synced() told */
        uint64_t written_term;
        uint64_t durable_index; /* synced */
        uint64_t durable_term;
        uint64_t commit_index;
        bool tail_is_damaged;
        uint64_t damaged_index; /* see shard_log_damaged_index() */

        /* Appended, perhaps not on disk. */
        uint64_t last_index;
        uint64_t last_term;
        int64_t last_time_ms;
        struct log_plan plan;
        struct list groups; /* struct group: full ones, oldest first; the last one still gathers */
        struct group *writing; /* the one being written, taken off the list */
        struct group *spare;   /* memory for the next; NULL: none */
        unsigned n_rolls;      /* groups, the one being written too, that begin a segment */
        size_t pending_bytes;  /* of entries in groups and writing */
        bool is_over_budget;   /* an append got -EAGAIN: on_drained() is owed */
        uint64_t roll_index;   /* a roll was asked for when this was the last; 0: none was */
        bool roll_takes_reserve;

        struct log_buffer_user buffers;
        size_t group_bytes;       /* the current limit */
        size_t usual_group_bytes; /* a moving average */

        struct group_write write;
        struct journal_member *member; /* NULL without a journal */
        struct direct_choice direct;
        struct sync_job sync;
        bool sync_is_due; /* by time, or asked for: with the next group write, or for itself */
        usec_t usual_sync_usec;
        usec_t longest_sync_usec;
        usec_t unsynced_usec; /* when the oldest write above durable_index began */
        uint64_t unsynced_bytes;
        struct io_timer sync_timer;

        struct zero_job zero;
        uint64_t zero_step_bytes;
        usec_t zero_usec;       /* when the last step began, … */
        uint64_t zero_n_groups; /* … and what had been written by then */
        uint64_t zero_group_bytes;
        bool groups_are_large;
        struct io_file *next_file; /* prepared ahead under its own name; NULL: none */
        uint64_t next_zeroed_pos;
        bool is_below_reserve;  /* produce entries past the zeroed space get -ENOSPC */
        bool is_short_of_space; /* all do; is_below_reserve too */
        uint64_t wanted_bytes;  /* the largest entry that got it since there was space */
        uint64_t free_bytes;
        uint64_t stop_free_bytes; /* free_bytes when the log began to lack ROOM_LEASES */
        uint64_t admitted_bytes;  /* of messages, before zero_admit() checks the free space again */
        uint64_t total_bytes;     /* 0: never looked */
        bool has_taken_reserve;   /* for zeroed space, since the disk became full */
        bool is_paced;            /* shard_log_set_paced() */
        usec_t pace_usec;         /* the next small write does not start earlier */
        struct io_timer pace_timer;
        struct io_timer space_timer; /* the next attempt to zero ahead, after -ENOSPC */
        bool space_is_set;

        struct list index_jobs;
        struct drop_job drop;
        uint64_t drop_index; /* drop up to here; 0: nothing is asked for */
        struct trim_job trim;

        struct io_file *hardstate_file;
        struct hardstate hardstate; /* on disk */
        struct hardstate_job save;
        bool save_is_pending; /* waits for a truncation */
        bool forgets_floor;   /* the next save does, unless an installation comes first */
        bool sets_blind;      /* the next save does */

        struct truncate_job truncate;
        bool truncate_is_pending; /* waits for jobs under way, then runs; cleared by its end */

        uint64_t named_durable_index; /* what the last header on disk names */
        uint64_t named_commit_index;
        struct io_timer idle_timer; /* the group write that names what no header names yet */
        bool idle_is_set;
        bool has_failed;

        struct entry_room room; /* to decode what was written */

        struct shard_log_stats stats;
};

static inline uint64_t group_end(const struct group *g) {
        /* A group without entries leaves the rest of its sector to the next one (J7 of writes.c). */
        return group_end_pos(
                g->pos, g->size, g->n_entries > 0 || g->rolls ? g->sector_bytes : LOG_SECTOR_BYTES);
}

/* The sizes of groups are fractions of this, so that the simulator can scale all of them down. */
static inline size_t buffer_bytes_of(const struct shard_log *l) {
        return l->buffers.pool ? l->buffers.pool->buffer_bytes : LOG_BUFFER_BYTES_DEFAULT;
}

/* From this size on, the disk's bandwidth matters more than its latency. On ext4, with zeroes and syncs, writes
 * of 64 KiB gave 180 MB/s into written zeroes and 155 into allocated space, and writes of 256 KiB 335 and 370. */
static inline size_t large_group_bytes(const struct shard_log *l) {
        return buffer_bytes_of(l) / 16;
}

/* The newest segment; NULL: no file is good. */
static inline struct segment *shard_log_newest(const struct shard_log *l) {
        return l->n_segments > 0 ? l->segments[l->n_segments - 1] : NULL;
}

/* Ends all: on_failed(), once. */
void shard_log_fail(struct shard_log *l, int error, const char *what);
/* Starts whatever can be started: called whenever something ended or was asked for. */
void shard_log_try_start(struct shard_log *l);

/* writes.c, with the functions that are said to start something here, and shard_log_append(), _flush(),
 * _sync() and _set_sync() of shard-log.h */
void writes_init(struct shard_log *l);
int writes_join_journal(struct shard_log *l);
void writes_done(struct shard_log *l);
/* An index that is still to be written beside a closed segment, or one that is being closed, is left to who needs
 * it. */
void writes_forget_index(struct shard_log *l, const struct segment *s);
/* What gathered wholly behind @last_index is forgotten; what is not must be written first. */
void writes_forget(struct shard_log *l, uint64_t last_index);
/* A write or a sync is under way. */
bool shard_log_is_writing(const struct shard_log *l);
/* No header names yet what is durable or committed by now: a group without entries will, once this
 * timer fires. */
bool shard_log_has_news(const struct shard_log *l);
void shard_log_set_idle_timer(struct shard_log *l);

/* rewrite.c: what is pending of term and vote; a truncation or an installation, where it can run. */
void rewrite_init(struct shard_log *l);
void hardstate_save_start(struct shard_log *l);
void truncate_start(struct shard_log *l);
/* Makes what a start, a truncation or an installation found the state of the log. Takes what @found
 * holds. Return: 0; -ENOMEM nothing is done; not where @n_kept is 0. */
int shard_log_adopt(struct shard_log *l, struct recovered *found, size_t n_kept);

/* zero-ahead.c */
void zero_init(struct shard_log *l);
void zero_done(struct zero_job *z);
void zero_ahead(struct shard_log *l);
/* Call before appending @n bytes of messages that do not fit the zeroed space. Sets is_below_reserve if
 * they would need the reserve. */
void zero_admit(struct shard_log *l, size_t n);
/* Of the reserve that is set, what holds for a file system of this size. */
uint64_t zero_reserve(const struct shard_log *l);

/* scan.c: over segments that are the caller's; shares them. */
int log_scan_new(struct segment *const *segments,
                 size_t n_segments,
                 uint64_t from_index,
                 uint64_t to_index,
                 enum entry_verify verify,
                 struct log_scan **ret);

/* drop.c: starts a drop that is asked for, where it can run. */
void drop_init(struct shard_log *l);
void drop_start(struct shard_log *l);

/* trim.c: in a second, where there is something to cut off; or now. Return: whether there is. */
void trim_init(struct shard_log *l);
void trim_done(struct shard_log *l);
void trim_later(struct shard_log *l);
bool trim_now(struct shard_log *l);
