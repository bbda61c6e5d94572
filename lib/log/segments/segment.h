/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * One segment file and the coding of what stands in it (log/format.h).
 *
 * A struct segment is shared: the log and every reader hold a reference, so that a file that is
 * replaced or unlinked stays readable to who began before. All that changes in it (end_pos while it
 * is open) is changed on the loop; what jobs need they copy when they are made.
 */

#include "base/macro.h"
#include "io/io.h"
#include "log/format.h"

struct segment_header {
        uint64_t shard;
        uint64_t first_index;
        uint64_t generation;
        uint64_t previous_term;
        int64_t created_ms;
        uint32_t salt;
};

struct segment_footer {
        uint64_t last_index;
        uint64_t last_term;
        uint64_t commit_index;
        uint64_t n_entries;
        uint64_t pos;
        int64_t last_time_ms;
};

struct group_header {
        uint64_t first_index;
        uint64_t last_index; /* first_index - 1: an empty group */
        uint64_t last_term;
        uint64_t durable_index;
        uint64_t durable_term;
        uint64_t commit_index;
        uint32_t length_bytes;
        uint32_t n_zero_sectors;
        bool is_weak; /* reported before it was synced; what follows may be on disk without it */
};

/* Where a group write stands: every SEGMENT_MARK_BYTES or so there is one, of what was written or
 * read since the log was opened. */
struct segment_mark {
        uint64_t first_index;
        uint64_t pos;
};

#define SEGMENT_MARK_BYTES (UINT64_C(64) << 10)

struct segment {
        unsigned n_refs;
        struct io_file *file; /* shares */
        char *path;
        struct segment_header header;
        struct segment_footer footer; /* where is_closed */
        bool is_closed;
        uint64_t last_index; /* first_index - 1: no entry yet */
        uint64_t last_term;
        int64_t last_time_ms; /* append time of the last entry, here or before; 0: unknown */
        uint64_t n_entries;
        uint64_t end_pos; /* behind the last group write that is on disk whole */
        /* The size of the file. Open: up to here space is zeroed and synced. Closed, and not behind the
         * footer: zeroes that are still to be cut off; 0: not looked at. */
        uint64_t zeroed_pos;
        struct segment_mark *marks; /* ascending */
        size_t n_marks, n_marks_allocated;
        struct segment_rows *rows; /* log/read/row-cache.h; may be NULL */
        void (*free_rows)(struct segment *s);
        usec_t index_trusted_usec; /* until then, a search by time need not verify the index again */
};

/* "DIR/00000000000000000001" and @suffix (".log"); returns new string, NULL: no memory. */
char *segment_path(const char *dir, uint64_t first_index, const char *suffix);
/* Whether @name is that of a segment file, and of which first index. */
bool segment_name_parse(const char *name, uint64_t *ret_first_index);
/* The same of an index file, finished or not. */
bool index_name_parse(const char *name, uint64_t *ret_first_index);

/* The first indices of the segment files in a folder, ascending. Returns new array (mem_free); 0
 * elements too. */
int segment_list(struct io *io, const char *dir, uint64_t **ret, size_t *ret_n);

/* Random, never 0. */
uint32_t segment_new_salt(struct io *io);

/* Unlinks the file that begins with an index and the index beside it, as far as they are there; the
 * folder is not synced. Blocking. */
int segment_unlink(struct io *io, const char *dir, uint64_t first_index);

/* Returns new: shares @file, takes nothing else; open, without entries, ending behind its
 * header. */
int segment_new(struct io_file *file,
                const char *dir,
                const struct segment_header *header,
                struct segment **ret);

/**
 * segment_open() - open the file that begins with an index, and check its header block
 * @flags: IO_OPEN_…
 *
 * Blocking. Nothing behind the header block is read: what the file holds is not known yet.
 *
 * Return: 0; -EBADMSG the header is damaged, or is not that of this shard and index;
 * -EPROTONOSUPPORT a newer format; -ENOENT, -EIO, … of the system.
 */
int segment_open(struct io *io,
                 const char *dir,
                 uint64_t shard,
                 uint64_t first_index,
                 unsigned flags,
                 struct segment **ret);

/**
 * segment_read_footer() - what the last sector of the file says that is not zero
 *
 * Blocking. Makes @s closed, with the footer's numbers where it is good; where it is not, it ends
 * with the file.
 * Return: 1 it is good; 0 it is missing, or bad; -EIO the size cannot be had.
 */
int segment_read_footer(struct segment *s);

/* How long the file of a closed segment is, without zeroes that are still to be cut off. Blocking.
 * Return: 0; -EBADMSG its header or footer is bad; errors as segment_open(). */
int segment_closed_bytes(
        struct io *io, const char *dir, uint64_t shard, uint64_t first_index, uint64_t *ret);

/**
 * segment_make_file() - make a file whose header block and space up to a position are zeroes
 *
 * Blocking. Synced, its name not. A file of that name that is there (what a crash left) is removed
 * first. After a failure there is none.
 */
int segment_make_file(struct io *io, const char *path, uint64_t zeroed_pos, struct io_file **ret);
/* Like segment_make_file(), but uses io_allocate() if the file system supports it. */
int segment_allocate_file(struct io *io,
                          const char *path,
                          uint64_t zeroed_pos,
                          struct io_file **ret);

/* Writes zeroes from one position up to another; not synced. Blocking. */
int segment_zero(struct io_file *file, uint64_t from_pos, uint64_t to_pos);

/**
 * segment_begin() - make a prepared file the segment that follows: header, sync, final name, sync
 * of the folder
 * @from: its name so far
 * @to: its final name
 *
 * Blocking. Only once the footer of the segment before is synced (I4 of shard-log.h).
 */
int segment_begin(struct io *io,
                  struct io_file *file,
                  const struct segment_header *header,
                  const char *dir,
                  const char *from,
                  const char *to);

/* Writes the footer at footer->pos, ends the file behind it, syncs. Blocking. All that it names is
 * synced. */
int segment_close(struct io_file *file, const struct segment_footer *footer, uint32_t salt);
/* The same, but the zeroes behind the footer stay: they are cut off later (trim.c). */
[[nodiscard]] int
segment_write_footer(struct io_file *file, const struct segment_footer *footer, uint32_t salt);

/* Whether zeroes behind the footer are still to be cut off. */
static inline bool segment_is_long(const struct segment *s) {
        return s->is_closed && s->zeroed_pos > s->end_pos + SEGMENT_FOOTER_BYTES;
}

/* Notes that a group begins with an index at a position, behind all that were noted. Where there is
 * no memory for it, it is left out. */
void segment_note_group(struct segment *s, uint64_t first_index, uint64_t pos);
/* Where a walk begins and ends that is to see what of some indices is here: as near to them as is
 * known. */
void segment_find_range(const struct segment *s,
                        uint64_t from_index,
                        uint64_t to_index,
                        uint64_t *ret_pos,
                        uint64_t *ret_end_pos);

/* A group write of so many bytes (header and entries) takes this much space. */
static inline uint64_t group_padded_bytes(uint64_t length_bytes) {
        return ALIGN_TO(length_bytes, LOG_SECTOR_BYTES);
}

/* Where a group write of @length_bytes ends if it is appended at @pos: on a boundary of the device's
 * sectors, so that the next write does not touch its last sector. The space between @pos and the
 * group's header is filled by group_padding_encode(). */
static inline uint64_t group_end_pos(uint64_t pos, uint64_t length_bytes, uint32_t sector_bytes) {
        return ALIGN_TO(pos + group_padded_bytes(length_bytes), (uint64_t) sector_bytes);
}

struct segment *segment_ref(struct segment *s);
struct segment *segment_unref(struct segment *s);
DEFINE_CLEANUP(struct segment *, segment_unref)

void segment_header_encode(const struct segment_header *h, uint8_t p[static SEGMENT_HEADER_BYTES]);
/* Return: 0; -EBADMSG damaged or not a segment; -EPROTONOSUPPORT a newer format. */
int segment_header_decode(const uint8_t p[static SEGMENT_HEADER_BYTES], struct segment_header *ret);
void segment_footer_encode(const struct segment_footer *f,
                           uint32_t salt,
                           uint8_t p[static SEGMENT_FOOTER_BYTES]);
int segment_footer_decode(const uint8_t p[static SEGMENT_FOOTER_BYTES],
                          uint32_t salt,
                          struct segment_footer *ret);
void group_header_encode(const struct group_header *g,
                         uint32_t salt,
                         uint8_t p[static GROUP_HEADER_BYTES]);
/* Return: 0; -EBADMSG damaged, or its numbers contradict each other. */
int group_header_decode(const uint8_t p[static GROUP_HEADER_BYTES],
                        uint32_t salt,
                        struct group_header *ret);

/**
 * group_padding_encode() - fill @n bytes at @p with empty group writes
 * @next: the header of the group write that follows them
 * @previous_term: the term of the entry before next->first_index
 * @n: a multiple of LOG_SECTOR_BYTES; may be 0
 *
 * Empty group writes are valid in every version of the format, whereas zeroes would end the log. They
 * precede the group, because readers take a header after a group as proof that it was written whole.
 */
void group_padding_encode(const struct group_header *next,
                          uint64_t previous_term,
                          uint32_t salt,
                          uint8_t *p,
                          size_t n);

/* Whole sectors of @n bytes at @p (a multiple of LOG_SECTOR_BYTES) that are all zero. */
uint32_t count_zero_sectors(const uint8_t *p, size_t n);
