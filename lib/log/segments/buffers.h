/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A node's pool of large buffers, in which busy logs collect their group commits. They have huge pages if
 * possible, from which direct writes are much faster. A group stays in its buffer after it has been written, so
 * that readers near the end of the log find it in memory although it has bypassed the page cache.
 *
 *  B1  The pool never exceeds its limit. A log that gets no buffer uses ordinary memory.
 *  B2  A buffer is reused only if no group and no view holds it. Its kept groups do not change until then, so
 *      a job can copy from a view. Everything else runs on the event loop.
 *  B3  A kept group has the same bytes as its segment. Readers verify both alike.
 *  B4  The pool grows to keep groups only for a log that a reader follows.
 *  B5  A buffer that has not been written for a second or two is returned to the system.
 */

#include "io/io.h"

#define LOG_BUFFER_BYTES_DEFAULT (UINT32_C(4) << 20)
#define LOG_BUFFERS_BYTES_DEFAULT (UINT64_C(64) << 20)

struct log_buffer;
struct log_buffer_view;

struct log_buffers {
        struct io *io;
        size_t buffer_bytes;
        uint64_t limit_bytes, used_bytes;
        uint64_t read_bytes; /* copied by readers */
        uint64_t n_taken;
        struct list all; /* in the order in which they were taken */
        struct io_timer timer;
};

/* The free end of a buffer, which one group holds. */
struct log_space {
        struct log_buffer *buffer; /* NULL: none */
        uint8_t *data;             /* aligned to a page */
        size_t n_bytes;
        bool is_huge;
};

struct kept_group {
        uint64_t segment; /* its first index */
        uint64_t pos;
        const uint8_t *data;
        size_t n_bytes;
};

/* A log's use of the pool. */
struct log_buffer_user {
        struct log_buffers *pool; /* NULL: there is none */
        struct log_buffer *current;
        unsigned n_buffers;
        usec_t followed_until_usec;
};

struct log_buffers *log_buffers_new(struct io *io, uint64_t limit_bytes, size_t buffer_bytes);
/* All logs and their readers must have been freed. */
struct log_buffers *log_buffers_free(struct log_buffers *pool);

/* Returns at least @n_bytes, or no space. From now on, the user's previous space must not be filled further. */
struct log_space log_space_take(struct log_buffer_user *u, size_t n_bytes);
/* Records that the user's latest space is filled up to @end. */
void log_space_fill(const struct log_space *space, const uint8_t *end);
/* Offers the group, which has been written from this space, to readers. */
void log_space_keep(const struct log_space *space, const struct kept_group *group);
void log_space_done(struct log_space *space);

/* Drops the user's kept groups. Call it if the log is truncated, replaced or freed. */
void log_buffers_forget(struct log_buffer_user *u);
/* Records a read that begins @lag_bytes before the end of the log. */
void log_buffers_note_read(struct log_buffer_user *u, uint64_t lag_bytes);
bool log_buffers_are_followed(const struct log_buffer_user *u);

/* Holds the groups that are kept now. Returns NULL if there are none, or if there is no memory. */
struct log_buffer_view *log_buffer_view_new(const struct log_buffer_user *u);
struct log_buffer_view *log_buffer_view_free(struct log_buffer_view *v);
/* Copies up to @n bytes from @pos of a segment, and returns their number. @v may be NULL. */
size_t log_buffer_view_copy(
        struct log_buffer_view *v, uint64_t segment, uint64_t pos, uint8_t *to, size_t n);
