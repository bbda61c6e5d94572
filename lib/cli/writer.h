/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Bytes on their way to a descriptor, gathered so that one write(2) takes many. The first error
 * stays: what is put after it is dropped, writer_flush() reports it. A reader that has gone is such
 * an error, -EPIPE: programs ignore SIGPIPE (cli/interrupt.h) and end quietly.
 */

#include "base/macro.h"

struct writer {
        int fd; /* borrowed; negative: all is kept in data, which grows */
        char *data;
        size_t n, n_max;
        int error; /* 0, or the first negative errno */
        /* Bytes that have left the buffer, and how many of them were written instead of dropped. */
        uint64_t n_flushed, n_written;
};

/* Writes at once, all of it. Who reads may hang: the second signal gives up. Another process that has the
 * descriptor may have made it non-blocking, for all. Return: 0; negative errno; -ECANCELED. */
int write_all(int fd, const void *p, size_t n);

/* @n_max: bytes that are gathered before they are written. Return: 0; -ENOMEM. */
int writer_init(struct writer *w, int fd, size_t n_max);
/* One that keeps what it is given: the caller takes it from data and sets n. -ENOMEM stays as its
 * error. */
void writer_init_memory(struct writer *w);
/* What was not flushed is dropped. */
void writer_done(struct writer *w);

/* Writes what was gathered. Return: 0; the first error of all, then and ever after. */
int writer_flush(struct writer *w);

/* Whether nobody reads at the other end any more, be it a pipe or a socket; nothing is written. */
bool fd_has_lost_reader(int fd);
/* The same, for a writer that has had no error: then writer_flush() gives -EPIPE from now
 * on. */
bool writer_has_lost_reader(struct writer *w);

/* What does not fit: the slow part of writer_put(). */
void writer_put_large(struct writer *w, const void *p, size_t n);

static inline void writer_put(struct writer *w, const void *p, size_t n) {
        if (n > w->n_max - w->n) {
                writer_put_large(w, p, n);
                return;
        }
        if (n > 0)
                memcpy(w->data + w->n, p, n);
        w->n += n;
}

static inline void writer_put_byte(struct writer *w, char c) {
        writer_put(w, &c, 1);
}

void writer_put_string(struct writer *w, const char *s);
/* For text from other people: writes a space for each control byte (base/text/text.h). */
void writer_put_text(struct writer *w, const char *s);
void writer_put_uint(struct writer *w, uint64_t v);
void writer_put_int(struct writer *w, int64_t v);
/* A JSON string with its quotes: @n bytes of UTF-8. */
void writer_put_json(struct writer *w, const char *s, size_t n);
/* Base64 with padding. */
void writer_put_base64(struct writer *w, const void *p, size_t n);

/* Whether all of it is UTF-8 (RFC 3629: no surrogates, nothing overlong). */
bool utf8_is_valid(const void *p, size_t n);
