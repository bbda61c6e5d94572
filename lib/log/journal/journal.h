/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The commit journal makes the small group writes of all shards durable with one sync. They become one
 * record in a ring file, and then go to their segments through the page cache, without sector padding.
 * To seal such a run of writes is to pad it to a sector boundary and sync the segment.
 *
 * A member is streaming if it writes much between two syncs of its segment. Its log then allocates space
 * instead of writing zeroes, and its run is passed to the disk in pieces, which keeps the seal short.
 *
 * The file exists only while the node is busy with small writes. Otherwise each log syncs by itself.
 *
 *  N1  A run begins on a sector boundary, and a record is durable before its groups are written to their
 *      segments. The ring therefore has all of every sector that a power failure can destroy.
 *  N2  A record is overwritten, or the file removed, only after the runs that need it are sealed.
 *  N3  Every record lists all unsealed runs, so recovery notices what a corrupt record has taken.
 *  N4  A log writes to its segment by itself only after its run is sealed.
 *  N5  No log is truncated or replaced while the file has records.
 *  N6  The file is removed after erase_usec at the latest, and with it any deleted message.
 *  N7  After a failed write or sync nothing more is written, and the file stays.
 *  N8  Replay finds the newest record that was written completely, or it fails (log/journal/ring.h).
 */

#include "log/journal/record.h"

struct datadir;
struct journal;
struct journal_member;

#define JOURNAL_START_WRITES_DEFAULT 256u

struct journal_config {
        uint64_t ring_bytes;    /* 0: the journal is not used */
        uint64_t start_writes;  /* this many small writes in close succession create the file */
        uint64_t reserve_bytes; /* free space that the file must leave */
        usec_t erase_usec;
        bool is_cached; /* do not try direct I/O */
};

struct journal_events {
        /* The format of a file that is created now, or JOURNAL_FORMAT_NONE if none may be. */
        enum journal_format (*allowed_format)(void *userdata);
        void (*on_closed)(void *userdata);
};

struct journal_member_events {
        /* A call that had to wait should be repeated now. */
        void (*on_turn)(void *userdata);
        /* The group is durable, and can be read from its segment. */
        void (*on_written)(void *userdata);
        void (*on_sealed)(void *userdata, uint64_t end_pos);
        void (*on_failed)(void *userdata, int error, const char *what);
};

/* The journal is unused until it is configured. */
int journal_new(struct io *io,
                struct datadir *dir,
                const struct journal_events *events,
                void *userdata,
                struct journal **ret);
/* Free the logs first. An open file is left for journal_replay(). */
struct journal *journal_free(struct journal *j);
void journal_configure(struct journal *j, const struct journal_config *config);
/* Starts to seal all runs and remove the file. Returns true if there is no file, or if @j is NULL.
 * Otherwise on_closed() and each member's on_turn() follow. */
bool journal_close(struct journal *j);
/* Like journal_close(), but leaves a file that was created after @usec, and returns true for it. */
bool journal_close_older(struct journal *j, usec_t usec);

struct journal_stats {
        uint64_t n_records;     /* each with one sync */
        uint64_t written_bytes; /* of the records, and of creating the file */
        uint64_t n_write_backs; /* pieces of runs that went to the disk before their seals */
};

struct journal_stats journal_stats(const struct journal *j);

int journal_join(struct journal *j,
                 const struct journal_member_events *events,
                 void *userdata,
                 struct journal_member **ret);
/* No more events follow. The journal still seals the member's run. Takes NULL, returns NULL. */
struct journal_member *journal_leave(struct journal_member *m);
/* Takes NULL. */
bool journal_is_streaming(const struct journal_member *m);

enum journal_route {
        JOURNAL_BYPASS, /* write and sync the segment */
        JOURNAL_WAIT,   /* for on_turn() or on_sealed() */
        JOURNAL_WRITE,  /* call journal_write() now */
};

struct journal_request {
        const struct segment *segment; /* the group goes to its end */
        size_t n_bytes;
        uint32_t sector_bytes;
        bool must_bypass;
        bool off_loop; /* see struct io_job */
};

/* Decides how the member's next group is written. Its previous write must be complete. */
enum journal_route journal_route(struct journal_member *m, const struct journal_request *request);
/* Copies the encoded group at @data into the current record. */
void journal_write(struct journal_member *m,
                   const struct segment *s,
                   const struct group_header *header,
                   const uint8_t *data);
