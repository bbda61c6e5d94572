/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A pack is one immutable file of the store (log/store/store.h). It holds the batches of a range of entries, and
 * one row for each batch, sorted by partition and offset. drmq-log(5) specifies the format.
 *
 *     ID.pack   batches | rows | extents | trailer
 *
 * A pack that was made from a segment without copying it has no batches of its own. Its rows point into
 * ID.seg, a hard link to that segment, of which nothing else is ever read. Readers see no difference.
 *
 * An extent summarizes the rows of one partition. Extents are kept in memory; rows are read when needed.
 * A pack keeps no file open.
 *
 *  I1  Every byte of ID.pack is covered by a checksum. A row's checksum includes the pack's id and the
 *      row's number, so a row cannot go missing or change places unnoticed.
 *  I2  Offsets between two consecutive rows of a partition were removed on purpose. Offsets that were
 *      not removed, but whose batch is unavailable, have a row without bytes: a lost range.
 *  I3  A cursor reports corrupt rows as a lost range that reaches from the intact row before them to the
 *      intact row after them.
 *
 * Functions that take a struct io, a writer or a cursor block. Reference counts belong to the event loop.
 */

#include "base/buf.h"
#include "base/bytes.h"
#include "io/io.h"

#define PACK_ROW_BYTES 96u
#define PACK_EXTENT_BYTES 80u
#define PACK_INFO_BYTES 56u
#define PACK_TRAILER_BYTES 80u
#define PACK_SUFFIX ".pack"
#define PACK_SEGMENT_SUFFIX ".seg"
#define PACK_SLOTS 8u
#define PACK_SPANS_MAX 4u

/* The place of a pack in its stretch (log/store/store.h). A pack that has a slot is written in version 2. */
struct pack_slot {
        bool is_set;
        uint8_t number; /* below PACK_SLOTS; 0 if it is not set */
        /* The number of packs that were written together when this one's topics were separated; 0
         * if they never were. */
        uint8_t n_written;
};

/* Identifies a pack. It is stored in the pack's trailer and in the manifest. */
struct pack_info {
        uint64_t id; /* random, not 0; a copy on another node or in a backup has the same id */
        uint64_t first_index, last_index;    /* the entries that its batches came from */
        int64_t first_time_ms, last_time_ms; /* append times of its oldest and newest batch */
        uint32_t data_bytes;                 /* of the batches, or of the segment */
        uint32_t n_rows, n_extents;
        bool has_segment;
        struct pack_slot slot;
};

/* The facts about a pack that only the manifest stores. */
struct pack_notes {
        int64_t dead_ms; /* since when it has held deleted messages; 0: it holds none */
        bool has_texts;  /* its segment has entries with the ids, error texts or progress of jobs */
        /* Ascending ranges of ids that include all of its partitions. If there are none, it may have any. */
        unsigned n_spans;
        struct pack_span {
                uint64_t first, last;
        } spans[PACK_SPANS_MAX];
};

struct pack_row {
        uint64_t partition_id;
        uint64_t base_offset, next_offset;
        uint64_t index, term; /* of the entry; 0 in a lost range */
        int64_t append_time_ms, not_before_ms, expires_at_ms;
        uint8_t priority;
        uint32_t n_bytes; /* 0: a lost range */

        /* Filled in by the writer, or by pack_row_describe(). */
        uint32_t pos;
        uint32_t n_records;
        uint32_t head_crc;        /* of the bytes that the batch's own checksum leaves out */
        int64_t max_timestamp_ms; /* of the messages, over this row and those before it in the extent */
};

struct pack_extent {
        uint64_t partition_id;
        uint64_t first_offset, next_offset;
        uint32_t first_row, n_rows; /* at least one row */
        uint32_t n_bytes;           /* of the batches */
        uint32_t n_lost;            /* rows that are lost ranges */
        uint64_t n_records;
        int64_t last_time_ms; /* append time */
        int64_t max_timestamp_ms;
        int64_t min_expires_ms, max_expires_ms; /* a batch that never expires counts as INT64_MAX */
};

enum pack_health {
        PACK_INTACT,     /* as far as opening it shows: rows and batches are verified when read */
        PACK_REBUILT,    /* its extents or trailer are corrupt, and were rebuilt from the rows */
        PACK_UNREADABLE, /* it is missing or too corrupt to tell what it held; it has no extents */
};

/* How much of a pack is still needed. Only the cleaner uses this (log/store/store-rules.h). */
struct pack_usage {
        bool is_known;
        uint64_t signature;  /* of the rules that it was counted under */
        uint64_t digest;     /* store_rules_digest() at the last check of signature */
        int64_t expires_ms;  /* the earliest expiry time of its batches */
        uint64_t live_bytes; /* of batches and rows */
        uint32_t live_rows;
        bool has_deleted;        /* it holds a batch of which every message is deleted */
        bool has_lost;           /* it records a lost range */
        bool must_erase;         /* it holds purged messages */
        bool is_corrupt;         /* a rewrite failed */
        bool has_sparse_batches; /* a rewrite would remove messages from some of its batches */
        bool keeps_batches;      /* that has failed, so all batches count in full */
        bool is_padded;          /* its segment is much larger than its batches */
        bool is_scattered;       /* its segment interleaves small batches of many partitions */
        bool is_mixed;           /* its topics were never separated, but should be */
        usec_t dying_usec;       /* since when it has been half dead or padded; 0: it is not */
};

struct pack {
        unsigned n_refs;
        struct pack_info info;
        char *path;
        char *data_path; /* the file with the batches: ID.seg, or the same as @path */
        enum pack_health health;
        struct pack_extent *extents; /* by partition id */
        size_t n_extents;
        struct pack_notes notes;
        struct pack_usage usage;
        uint64_t
                rules_index; /* it was written without what was deleted up to this entry; 0: unknown */
        usec_t retry_usec; /* there was no room to rewrite it, and it is left alone until then */
        usec_t sort_usec;  /* the cleaner has deferred sorting it until then; 0: it never has */
        unsigned
                n_sharers; /* the node's other shards that list it, when its cleaner last counted */
};

/* Reads the extents of the pack that a manifest lists. A missing or corrupt file is not an error: see
 * pack.health. If @io is NULL, nothing is read and the pack is PACK_UNREADABLE.
 * Return: 0; -EPROTONOSUPPORT; -ENOMEM, -EMFILE, -EACCES, …. */
int pack_open(struct io *io,
              const char *dir,
              uint64_t shard,
              const struct pack_info *info,
              struct pack **ret);
/* Reads the trailer of a pack that no manifest lists. Return: 0; -EBADMSG; -EPROTONOSUPPORT; -ENOENT, …. */
int pack_read_info(
        struct io *io, const char *dir, uint64_t shard, uint64_t id, struct pack_info *ret);
struct pack *pack_ref(struct pack *p);
struct pack *pack_unref(struct pack *p);
DEFINE_CLEANUP(struct pack *, pack_unref)

/* The size of ID.pack. ID.seg has info.data_bytes, and may have zeroes after them. */
uint64_t pack_file_bytes(const struct pack_info *info);
/* The size of both files. */
uint64_t pack_disk_bytes(const struct pack_info *info);
/* The number of hard links to the file with the batches; 0 if it is not known. */
uint64_t pack_count_links(struct io *io, const struct pack *p);
/* Returns the extent of a partition, or NULL. */
const struct pack_extent *pack_extent(const struct pack *p, uint64_t partition_id);
/* Sets notes.spans from the extents. */
void pack_find_spans(struct pack *p);
/* Whether the spans of the pack include the partition. */
bool pack_may_have(const struct pack *p, uint64_t partition_id);
/* Takes over the notes that a manifest has about the same file. */
void pack_set_notes(struct pack *p, const struct pack_notes *notes);
/* Whether @name is ID.pack or ID.seg. The paths are segment_path(dir, id, suffix). */
bool pack_name_parse(const char *name, uint64_t *ret_id);

void pack_info_encode(const struct pack_info *info, struct byte_writer *w);
/* Return: 0; -EBADMSG. */
int pack_info_decode(struct byte_reader *b, struct pack_info *ret);
void pack_notes_encode(const struct pack_notes *notes, struct byte_writer *w);
/* Return: 0; -EBADMSG. */
int pack_notes_decode(struct byte_reader *b, struct pack_notes *ret);

/* Decodes the last PACK_TRAILER_BYTES of a pack file. Return: 0; -EBADMSG; -EPROTONOSUPPORT. */
int pack_decode_trailer(const uint8_t *p, uint64_t shard, uint64_t id, struct pack_info *ret);
/* Decodes the end of a pack file: the @n bytes from its first row on. @ret_rows: info.n_rows of them;
 * mem_free(). Return: 0; -EBADMSG; -EPROTONOSUPPORT; -ENOMEM. */
int pack_decode_rows(const uint8_t *p,
                     size_t n,
                     uint64_t shard,
                     uint64_t id,
                     struct pack_info *ret_info,
                     struct pack_row **ret_rows);
/* Whether the row.n_bytes at @batch are the intact batch of @row. */
bool pack_row_matches(const struct pack_row *row, const uint8_t *batch);

/* ---- Reading ---- */

enum pack_key {
        PACK_KEY_OFFSET,      /* the first row that ends after an offset */
        PACK_KEY_APPEND_TIME, /* the first batch appended at or after a time */
        PACK_KEY_TIMESTAMP,   /* the first batch whose max_timestamp_ms is at or after a time */
};

/* Zero-initialize it and set .io and .pack, which it borrows. It opens the files when it first needs them. */
struct pack_cursor {
        struct io *io;
        const struct pack *pack;
        size_t ahead_bytes;    /* how far pack_cursor_batch() may read ahead; 0: not at all */
        uint64_t end_offset;   /* see pack_cursor_expect(); 0: unknown */
        uint64_t n_bytes_read; /* so far */
        bool is_strict;        /* corruption is the error -EILSEQ instead of a lost range (I3) */
        bool is_random;        /* open the files with IO_OPEN_RANDOM */

        struct io_file *file, *data_file;
        const struct pack_extent *extent;
        uint32_t next_row;
        uint64_t next_offset; /* of the last intact row */
        uint8_t *rows;
        size_t rows_bytes; /* allocated */
        uint32_t rows_first, n_rows;
        struct buf *window; /* may be shared; the next read then takes another one */
        size_t window_bytes;
        uint64_t window_pos;
};

void pack_cursor_done(struct pack_cursor *c);
/* Closes the cursor's files if they are those of another pack. */
void pack_cursor_switch(struct pack_cursor *c, const struct pack *p);
/* Sizes the reads of rows for a reader that wants about @max_bytes between two offsets. */
void pack_cursor_expect(struct pack_cursor *c,
                        const struct pack_extent *e,
                        uint64_t offset,
                        uint64_t end_offset,
                        size_t max_bytes);
/* Starts to load the rows and the batches of about @max_bytes from @offset on. The pack must have no segment.
 * Returns how many bytes of batches that is. */
size_t pack_cursor_prefetch(struct pack_cursor *c,
                            const struct pack_extent *e,
                            uint64_t offset,
                            size_t max_bytes);
/* Moves to the first row of an extent. */
void pack_cursor_begin(struct pack_cursor *c, const struct pack_extent *e);
/* Moves to the row that @key selects, or to one before it: skip those with pack_row_is_before(). A time is
 * passed as uint64_t. Return: 0; errors as pack_cursor_next(). */
int pack_cursor_seek(struct pack_cursor *c,
                     const struct pack_extent *e,
                     enum pack_key what,
                     uint64_t key);
bool pack_row_is_before(const struct pack_row *row, enum pack_key what, uint64_t key);
/* Return: 1 and the next row of the extent, which may be a lost range (I2, I3); 0 at the extent's end;
 * -ENOMEM, -EMFILE, …. Corruption and read errors are never returned as errors. */
int pack_cursor_next(struct pack_cursor *c, struct pack_row *ret);
/* Reads a row by its number, even of a pack that is PACK_UNREADABLE. Return: 0; -EBADMSG; -ENOMEM, …. */
int pack_cursor_row(struct pack_cursor *c, uint32_t number, struct pack_row *ret);
/* Reads and verifies the batch of the row that was returned last. @ret borrows until the next call.
 * Return: 0; -EBADMSG it is corrupt, unreadable or a lost range; -ENOMEM, -EMFILE, …. */
int pack_cursor_batch(struct pack_cursor *c, const struct pack_row *row, const uint8_t **ret);

/* Where pack_verify() continues. Zero-initialized is the start. */
struct pack_place {
        size_t extent;
        uint64_t offset;
};

/* Verifies rows and batches from @place on, until it has read about @max_bytes. Calls @on_bad for each
 * corrupt batch and each lost range. Extents and trailer are verified by pack_open().
 * Return: 1 more is left; 0 the pack is done; -ENOMEM, -EMFILE, …; an error from @on_bad. */
int pack_verify(struct pack_cursor *c,
                struct pack_place *place,
                uint64_t max_bytes,
                int (*on_bad)(void *userdata, const struct pack_row *row),
                void *userdata);

/* ---- Writing ---- */

struct pack_writer;

/* Creates ID.pack under a new id. It counts for nothing until a manifest lists it.
 * @segment_path: NULL, or the closed segment of @segment_bytes that the rows will point into. */
int pack_writer_new(struct io *io,
                    const char *dir,
                    uint64_t shard,
                    const char *segment_path,
                    uint64_t segment_bytes,
                    struct pack_writer **ret);
/* Does not remove an unfinished file: store_sweep() does. */
struct pack_writer *pack_writer_free(struct pack_writer *w);
DEFINE_CLEANUP(struct pack_writer *, pack_writer_free)

/* Verifies the row.n_bytes at @batch, and fills in the fields of @row that follow from them: offsets,
 * records, head_crc and max_timestamp_ms. Return: 0; -EBADMSG. */
int pack_row_describe(struct pack_row *row, const uint8_t *batch);

/* Appends a row. Rows must ascend by partition and offset, and must not overlap.
 * @row: read from another pack together with this very batch, or passed through pack_row_describe()
 * @batch: row.n_bytes to copy; NULL for a lost range, or if the pack has a segment (then set row.pos)
 * Return: 0; -EINVAL out of order; -EFBIG the pack would pass 4 GiB; -ENOSPC, -EIO, -ENOMEM. */
[[nodiscard]] int
pack_writer_add(struct pack_writer *w, const struct pack_row *row, const uint8_t *batch);
bool pack_writer_is_empty(const struct pack_writer *w);
void pack_writer_set_slot(struct pack_writer *w, struct pack_slot slot);
/* Writes and syncs the batches so far, so that the final sync is short. */
[[nodiscard]] int pack_writer_sync(struct pack_writer *w);
/* Completes the file, and syncs it and its name.
 * Return: 0 and a new pack, or NULL if no row was added; -ENOSPC, -EIO, -ENOMEM. */
[[nodiscard]] int pack_writer_finish(struct pack_writer *w,
                                     uint64_t first_index,
                                     uint64_t last_index,
                                     struct pack **ret);
