/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The log of one shard: the face of lib/log. Appends go to a log writer that gathers them into
 * group writes: while one write and its sync are under way, the next group gathers. All calls are
 * from the loop; what blocks happens in jobs (io/io.h), but for shard_log_create(),
 * shard_log_open() and shard_log_replay(), which are for start-up.
 *
 * The file format, and which byte is checked where, is log/format.h. How a log is recovered and
 * truncated is log/recovery.h.
 *
 * Invariants
 *  I1  Indices are dense: an entry's index is the last index + 1.
 *  I2  shard_log_durable_index(), on_durable() and whatever stands on disk name an index only after a
 *      sync that began when the entry had been written, and that succeeded. on_synced() does so too
 *      where sync_usec is 0; else it tells what is written.
 *      The sync may be that of the commit journal (log/journal/journal.h).
 *  I3  A group write never leaves space that is zeroed and synced; after it, zeroes again up to
 *      there.
 *  I4  A header of a new file is written only after the footer of the file before is synced.
 *  I5  Nothing at or below the commit index, or the highest index named durable, is ever cut.
 *  I6  Segments are dropped oldest first, the folder synced after each, never the newest, and nothing
 *      above the commit index: what is left is dense.
 *  I7  After a failed write or sync nothing more is written: on_failed() once, then every call
 *      gives -EIO.
 */

#include "base/histogram.h"
#include "base/macro.h"
#include "base/trace.h"
#include "io/io.h"
#include "log/segments/direct.h"
#include "log/entry.h"
#include "log/hardstate.h"

struct journal;
struct log_buffers;
struct row_cache;
struct shard_log;
struct segment;
struct recovered;
struct store;

#define SEGMENT_BYTES_MIN (UINT64_C(1) << 20)
#define SEGMENT_BYTES_DEFAULT (UINT64_C(64) << 20)
#define SEGMENT_BYTES_METADATA (UINT64_C(8) << 20)
#define SEGMENT_BYTES_MAX (UINT64_C(1) << 30)
/* The log writer ends a group at this size and begins the next. With GROUP_BYTES_AUTO, the size is between a
 * quarter of a buffer (log/segments/buffers.h) and a whole one, depending on the speed of the disk. */
#define GROUP_BYTES_AUTO 0u
#define GROUP_BYTES_DEFAULT (UINT32_C(1) << 20)
#define APPEND_BUDGET_BYTES_DEFAULT (UINT32_C(8) << 20)

struct shard_log_config {
        const char *dir; /* borrows until the log is freed */
        uint64_t shard;
        uint64_t segment_bytes;       /* a segment is closed when the next group would pass this */
        uint32_t group_bytes;         /* see GROUP_BYTES_DEFAULT */
        uint32_t append_budget_bytes; /* entries that wait for the log writer; past it -EAGAIN */
        /* 0: a group write is reported once it is synced. Else it is reported when it is written, and
         * synced at the latest so long after; USEC_INFINITY: only when a segment is closed, or when
         * asked. A power cut may then take the end of the log that is not synced yet; a kill takes
         * nothing. A membership, and what is before it, is synced first in any case. */
        usec_t sync_usec;
        /* Produce entries do not take the free space of the file system below this, or below an
         * eighth of the file system where that is less; 0: they may take all of it. */
        uint64_t reserve_bytes;
        enum direct_mode direct_mode;
        struct log_buffers *buffers; /* borrows; may be NULL */
        struct row_cache *rows;      /* borrows; may be NULL */
        struct journal *journal;     /* borrows; may be NULL */
        const struct tracer *tracer; /* borrows; may be NULL */
        /* What shard_log_recover() found in @dir just now; takes, in any case. NULL: shard_log_open() looks
         * itself. */
        struct recovered *recovered;
};

struct recovery_report;

struct shard_log_events {
        /* All up to @index is on disk as far as sync_usec demands: it may be acknowledged. */
        void (*on_synced)(void *userdata, uint64_t index);
        /* All up to @durable_index is synced: a power cut does not take it. May be NULL. */
        void (*on_durable)(void *userdata, uint64_t durable_index);
        /* A segment was closed, its index file not yet written: whether it was asked for or full. May
         * be NULL. */
        void (*on_rolled)(void *userdata, uint64_t last_index);
        /* The hard state last given to shard_log_save_hardstate() is on disk, in both copies. */
        void (*on_hardstate_saved)(void *userdata);
        /* A truncation is done: the log ends at @last_index. */
        void (*on_truncated)(void *userdata, uint64_t last_index);
        /* An installation is done (0), was not needed (1: the log has that very entry), or failed and
         * nothing was changed (negative errno). @report: of the log as it is now, after 0. May be
         * NULL. */
        void (*on_installed)(void *userdata, int r, const struct recovery_report *report);
        /* There is room again after -EAGAIN or -ENOSPC. */
        void (*on_drained)(void *userdata);
        /* The disk lied, or there is no memory: what was being written may or may not be there. The
         * process must stop. Once; the only one that may be called from inside shard_log_append(),
         * _flush() and _truncate(). */
        void (*on_failed)(void *userdata, int error, const char *what);
};

/* What a start found; for the journal and for status. */
struct recovery_report {
        uint64_t first_index;
        uint64_t last_index;
        uint64_t n_entries_read; /* entries that the start itself read */
        uint64_t n_bytes_read;
        uint64_t
                /* an unfinished write was cut: the log ends before this index; 0: none */
                cut_index;
        /* Of a log that is reported before it is synced: the last entry behind the cut that is known
         * to have been there, and may have been acknowledged; 0: none is. */
        uint64_t lost_index;
        uint64_t weak_index; /* as shard_log_stats.weak_index, as far as the newest files tell */
        uint64_t n_damaged_regions;   /* corruption that is kept, never served */
        uint64_t first_damaged_index; /* 0: none */
        uint64_t named_durable_index; /* the highest named durable by anything on disk */
        bool hardstate_repaired;
        bool intent_carried_out;
        bool tail_is_damaged; /* the next offset cannot be known: nothing may be appended */
        /* And no header tells index and term of what was there: last_index may be too low, so that
         * nothing may be promised to anybody who asks for a vote. */
        bool cannot_vote;
};

/**
 * shard_log_create() - make the files of a new shard in the existing, empty folder @dir
 * @entries: what its log begins with, from index 1 on; committed, whoever has them; borrows
 * @is_blind: there may have been one here before, that acknowledged and voted: until it has been given
 *         the log by others it votes for nobody (struct log_floor)
 *
 * All is synced when it returns. For log/datadir.h.
 */
[[nodiscard]] int shard_log_create(struct io *io,
                                   const char *dir,
                                   uint64_t shard,
                                   const struct entry *entries,
                                   size_t n_entries,
                                   bool is_blind);

/* What shard_log_open() begins with, and as that: for a job that makes a shard, so that the loop waits for
 * no disk. @tracer: NULL there. Return: 0 and new, for struct shard_log_config (else recovered_free()). */
[[nodiscard]] int shard_log_recover(struct io *io,
                                    const char *dir,
                                    uint64_t shard,
                                    const struct tracer *tracer,
                                    struct recovered **ret);
/**
 * shard_log_open() - recover and open
 * @config: borrows until return, but for what it says
 * @events: borrows until shard_log_free()
 *
 * Syncs the newest file and reads it past the page cache, carries out an intent, cuts what did not
 * finish (log/recovery.h). Blocks: start-up only.
 *
 * Return: 0; -EBADMSG own metadata is bad in both copies, or missing (the node stops, nothing is
 * deleted); -EPROTONOSUPPORT a newer format; -ENOSPC, -EIO, … of the disk.
 */
[[nodiscard]] int shard_log_open(struct io *io,
                                 const struct shard_log_config *config,
                                 const struct shard_log_events *events,
                                 void *userdata,
                                 struct shard_log **ret,
                                 struct recovery_report *ret_report);
/* Ends jobs under way (waits for them) and frees; entries not yet synced may or may not be on disk.
 * NULL is fine. */
struct shard_log *shard_log_free(struct shard_log *l);
DEFINE_CLEANUP(struct shard_log *, shard_log_free)

uint64_t shard_log_first_index(const struct shard_log *l);
uint64_t shard_log_last_index(const struct shard_log *l); /* appended, perhaps not on disk */
uint64_t shard_log_last_term(const struct shard_log *l);
int64_t shard_log_last_time_ms(const struct shard_log *l);   /* append time of the last entry */
uint64_t shard_log_written_index(const struct shard_log *l); /* what on_synced() told last */
uint64_t shard_log_durable_index(const struct shard_log *l); /* truly synced */
uint64_t
shard_log_commit_index(const struct shard_log *l); /* last given, or at the start found on disk */
/* The first entry that is damaged, as far as a start, an installation or a truncation looked; 0: none is. */
uint64_t shard_log_damaged_index(const struct shard_log *l);
/* All of it has been put back (log/mend.h). */
void shard_log_forget_damage(struct shard_log *l);
uint64_t shard_log_term(const struct shard_log *l); /* of the hard state */
uint64_t shard_log_vote(const struct shard_log *l);
uint64_t shard_log_vote_incarnation(const struct shard_log *l);
void shard_log_floor(const struct shard_log *l, struct log_floor *ret);

/* A run of entries of one term. */
struct log_run {
        uint64_t first_index;
        uint64_t term;
};
/* An entry of kind membership. */
struct log_membership {
        uint64_t index;
        uint8_t *body;
        size_t n_bytes;
};
/* What is not known to be committed: what Raft must know of a log. */
struct log_tail {
        struct log_run *runs; /* ascending */
        size_t n_runs, n_runs_allocated;
        struct log_membership *memberships; /* ascending */
        size_t n_memberships, n_memberships_allocated;
};

/**
 * shard_log_tail() - the terms and memberships behind the commit index
 *
 * Reads (commit index, last index]; the first run holds the commit index itself, or its term where
 * the log begins behind it (none: it is 0). Of damaged entries nothing is told, but the last run
 * always ends with the last index and its term. Blocks: start-up only.
 *
 * Return: 0 and new (log_tail_free()); -ENOMEM.
 */
int shard_log_tail(struct shard_log *l, struct log_tail **ret);
struct log_tail *log_tail_free(struct log_tail *t);
DEFINE_CLEANUP(struct log_tail *, log_tail_free)

/**
 * shard_log_append() - hand one entry to the log writer
 * @e: index is the last index + 1; borrows until return: its bytes are copied
 *
 * Returns before anything is on disk: durable once on_synced() reports its index or a later one.
 * Nothing is written before shard_log_flush() or until a group is full.
 *
 * Return: 0; -EAGAIN over budget, or a truncation is under way: wait for on_drained() or
 * on_truncated(); -EMSGSIZE larger than ENTRY_BYTES_MAX; -ESTALE the index is not the next, or the
 * term is older than the last; -ENOSPC the disk is full, or for a produce entry the reserve is
 * reached: it is tried again every second until on_drained(), what was appended before waits;
 * -EBADMSG the log's tail is damaged; -EIO the log has failed; -ENOMEM.
 */
[[nodiscard]] int shard_log_append(struct shard_log *l, const struct entry *e);
/* Like shard_log_append(), but messages may use that part of the reserve. */
[[nodiscard]] int
shard_log_append_within(struct shard_log *l, const struct entry *e, enum room room);
/* Whether the free space admits @n bytes of such messages. */
bool shard_log_has_room(const struct shard_log *l, enum room room, uint64_t n);
/* The same of what another leader has taken: a produce entry gets -ENOSPC only where it would leave less
 * than half of the reserve. */
[[nodiscard]] int shard_log_append_accepted(struct shard_log *l, const struct entry *e);
/* Starts a group write of what has gathered, unless one is under way (then it follows that one). */
void shard_log_flush(struct shard_log *l);
/* What is known to be committed; goes into the next group's header. Never goes back. */
void shard_log_set_commit(struct shard_log *l, uint64_t commit_index);

/* Writes term and vote (a node and its incarnation), both copies, each synced, then
 * on_hardstate_saved(); behind a truncation or an installation under way. One at a time.
 * Return: 0; -EBUSY; -EIO. */
[[nodiscard]] int shard_log_save_hardstate(struct shard_log *l,
                                           uint64_t term,
                                           uint64_t vote,
                                           uint64_t vote_incarnation);
/* The floor goes with the next shard_log_save_hardstate(), unless a log is installed before that is
 * written. */
void shard_log_forget_floor(struct shard_log *l);
/* The next shard_log_save_hardstate() records that the replica must not vote (log_floor.is_blind). */
void shard_log_set_blind(struct shard_log *l);

/**
 * shard_log_truncate() - drop all behind an index, by intent (log/recovery.h)
 * @last_index: stays; not below the commit index
 *
 * Waits for the group write under way, forgets what gathered, then on_truncated(). Appends give
 * -EAGAIN meanwhile.
 * Return: 0; -EINVAL below the commit index, or behind the last; -EBUSY one is under way; -EIO.
 */
[[nodiscard]] int shard_log_truncate(struct shard_log *l, uint64_t last_index);

/**
 * shard_log_install() - let what was received take the log's place (log/install.h)
 * @last_index, @last_term: where the log is to end; all up to there is committed. What was received
 *         may go on behind that: it is cut
 * @joins: what the log has before its first entry stays. Where that was dropped, all is replaced: then
 *         a checkpoint has to be there
 * @is_damaged: something of the log is bad or missing, or of what was made of it, though the log may
 *         not know: it is replaced also where it has that very entry
 * @floor: what may have been acknowledged beyond that; synced with the intent; borrows
 *
 * What is under incoming/ has been verified and is synced. Waits until all that was appended is
 * written; then on_installed(). Appends give -EAGAIN meanwhile. Readers that were made before go on.
 * Term and vote stay as they are. What the log has and what was received has not, goes.
 *
 * on_installed() with -EBADMSG: what is there is not that; with -ESTALE: it does not go on from what
 * the log has; with -ENOSPC: there is no room for the file that may have to follow it. All before anything
 * is changed.
 *
 * Return: 0; -EBUSY one is under way, or a truncation; -EIO.
 */
[[nodiscard]] int shard_log_install(struct shard_log *l,
                                    uint64_t last_index,
                                    uint64_t last_term,
                                    bool joins,
                                    bool is_damaged,
                                    const struct log_floor *floor);

/**
 * shard_log_sync() - ask for a sync of all that on_synced() has told
 *
 * on_durable() follows; at once behind the group write that is under way.
 *
 * Return: 0; 1 it is synced already; -EIO the log has failed.
 */
[[nodiscard]] int shard_log_sync(struct shard_log *l);
/* Returns true if entry @index is in a group of at most @max_bytes that still gathers behind a write.
 * @ret_usec is when that write began. */
bool shard_log_gathers(const struct shard_log *l,
                       uint64_t index,
                       size_t max_bytes,
                       usec_t *ret_usec);
/* How long a synced write usually takes; 0: unknown, or acknowledgements do not wait for one. */
usec_t shard_log_write_usec(const struct shard_log *l);
/* Whether the next group write is already full, and a new entry would wait at least @usec for the disk. */
bool shard_log_is_saturated(const struct shard_log *l, usec_t usec);
/* Whether small writes, too, are left to a thread, so that a disk that turns slow holds up nothing
 * else; from the next one on. */
void shard_log_set_off_loop(struct shard_log *l, bool off_loop);
/* Takes effect from the next group write on. Where @sync_usec is 0, what is written and not synced is
 * synced now; on_durable() follows then. */
void shard_log_set_sync(struct shard_log *l, usec_t sync_usec);
/* See shard_log_config. Takes effect with the next step of zeroing ahead. */
void shard_log_set_reserve(struct shard_log *l, uint64_t reserve_bytes);
/* While this is set and a quarter of the reserve is used, small writes wait for each other, and so need less padding. */
void shard_log_set_paced(struct shard_log *l, bool is_paced);

/* From now on a roll does not wait until the space is freed that is zeroed and not used: it goes a
 * second later. Who does not know of it takes such a file for damaged. */
void shard_log_leave_zeroes(struct shard_log *l);

/**
 * shard_log_roll() - close the open segment once all that was appended so far is written
 *
 * on_rolled() follows with an index not below what is shard_log_last_index() now; or, where the log is
 * truncated or replaced first, with where it ends by then. A roll waits until the next file is prepared.
 *
 * Return: 0; 1 the open segment holds no entry, all are in closed ones; -EBUSY one was asked for and
 * is not done, or a truncation is under way; -ENOSPC there is no room for another file, or only in
 * the reserve; -EBADMSG the log's tail is damaged; -EIO the log has failed.
 */
[[nodiscard]] int shard_log_roll(struct shard_log *l);
/* The same, and the next file may take from the reserve. */
[[nodiscard]] int shard_log_roll_anyway(struct shard_log *l);
/* Whether one was asked for, and is not done. */
bool shard_log_is_rolling(const struct shard_log *l);

/* The files of the log, ascending; the last one is open. A damaged file may be missing among them. */
struct shard_log_segment {
        const char *path; /* borrows until the next event of the log */
        uint64_t first_index;
        uint64_t last_index;  /* first_index - 1: no entry */
        uint64_t n_bytes;     /* of the file */
        uint64_t used_bytes;  /* without the zeroes ahead of the writer */
        int64_t last_time_ms; /* append time of the last entry, here or before; 0: unknown */
        uint64_t generation;  /* with the salt: which file it is */
        uint32_t salt;
        bool is_closed;
};
size_t shard_log_n_segments(const struct shard_log *l);
/* @i: below shard_log_n_segments(). */
void shard_log_segment(const struct shard_log *l, size_t i, struct shard_log_segment *ret);

/**
 * shard_log_drop() - unlink the oldest segments
 * @to_index: closed segments that end at or below this and at or below the commit index go. A
 *            checkpoint at or above it is synced; as the newest may turn out bad, better two are
 *
 * In the background, oldest first. shard_log_first_index() moves when it begins, mostly within this
 * call; readers that were made before go on. After a crash what was not unlinked yet is there again:
 * drop again. A drop that is under way is followed by this one.
 *
 * Return: 0; -EIO the log has failed.
 */
[[nodiscard]] int shard_log_drop(struct shard_log *l, uint64_t to_index);

/* Whether a drop has been requested and is not finished. */
bool shard_log_is_dropping(const struct shard_log *l);

/* The current version of the store (log/store/store.h), which may be empty. Borrows until the next event. */
struct store *shard_log_store(const struct shard_log *l);
/* Publishes a version that store_save() has written. Shares @s. */
void shard_log_set_store(struct shard_log *l, struct store *s);

/* For status and metrics. */
struct shard_log_stats {
        uint64_t n_segments;
        uint64_t n_bytes; /* of all files, as long as they are */
        uint64_t n_packs;
        uint64_t store_bytes; /* the part of n_bytes that is in packs */
        uint64_t n_groups;    /* group writes since the start */
        uint64_t n_syncs;     /* of group writes */
        uint64_t n_group_entries;
        uint64_t bytes_since_open;  /* of group writes, padding included */
        uint64_t direct_bytes;      /* the part of those that bypassed the page cache */
        uint64_t n_grown_groups;    /* larger than GROUP_BYTES_AUTO permits at first */
        uint64_t n_unmoved_groups;  /* written directly from huge pages, without aligning them */
        uint64_t n_allocated_files; /* segments whose start was allocated instead of written */
        uint64_t n_streaming_steps; /* allocated because of journal_is_streaming() */
        uint64_t zeroed_bytes;      /* zeroes that were written ahead of the log */
        usec_t last_sync_usec;
        struct histogram sync_usec; /* of each group write: from its start until it is synced */
        size_t pending_bytes;
        uint32_t append_budget_bytes; /* what they may be */
        /* Produce entries that do not fit what is zeroed already are refused with -ENOSPC: only the
         * reserve is left … */
        bool is_below_reserve;
        /* … and all entries: the disk is full. */
        bool is_short_of_space;
        uint64_t free_bytes;       /* of the file system, when last looked; 0: not yet */
        uint64_t reserve_bytes;    /* that hold: see shard_log_config */
        usec_t sync_interval_usec; /* sync_usec as set */
        uint64_t unsynced_bytes;   /* of group writes that are written and not synced */
        /* Up to this entry sync_usec was set before, and power cuts may have taken from others what was acknowledged;
         * 0: it was not, as far as is known. */
        uint64_t weak_index;
};
void shard_log_stats(const struct shard_log *l, struct shard_log_stats *ret);
bool shard_log_is_below_reserve(const struct shard_log *l);
/* Returns true if the commit journal holds nothing that was written up to @usec. Otherwise, it
 * starts to remove the journal's file, and returns false. */
bool shard_log_clear_journal(struct shard_log *l, usec_t usec);
/* As the statistics have it, which take longer the longer the log is. */
uint64_t shard_log_bytes_since_open(const struct shard_log *l);
/* How long the current write or sync has taken so far; 0 if there is none. */
usec_t shard_log_write_age(const struct shard_log *l);
/* The longest time that a sync has taken since the last call. */
usec_t shard_log_take_longest_sync(struct shard_log *l);

/**
 * shard_log_replay() - read entries in order, at start-up
 * @from_index: first; @to_index: last, not behind the written index
 * @apply: called for each entry, which it borrows; a negative result ends the replay and is
 *         returned
 *
 * Damaged entries are handed over as far as their headers are good; where they are not, the replay
 * steps over them and @apply sees a gap in the indices.
 */
[[nodiscard]] int shard_log_replay(struct shard_log *l,
                                   uint64_t from_index,
                                   uint64_t to_index,
                                   int (*apply)(void *userdata, const struct entry *e),
                                   void *userdata);
