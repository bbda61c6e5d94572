/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Gathers output, and writes the forms that are needed at full speed: numbers, JSON strings,
 * base64.
 *
 * I1: n <= n_max; what is larger goes out by itself.
 */

#include "cli/writer.h"

#include <poll.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/text/base64.h"
#include "base/text/hex.h"
#include "base/text/text.h"
#include "cli/interrupt.h"

/* The smallest buffer of a writer in memory, so that a short text needs only one allocation. */
static constexpr size_t MEMORY_BYTES_MIN = 512;

int writer_init(struct writer *w, int fd, size_t n_max) {
        assert(w);
        assert(fd >= 0);
        assert(n_max >= 64); /* numbers and characters are put whole */

        *w = (struct writer){ .fd = fd, .n_max = n_max };
        w->data = mem_alloc(n_max);
        return w->data ? 0 : -ENOMEM;
}

void writer_init_memory(struct writer *w) {
        assert(w);

        *w = (struct writer){ .fd = -EBADF };
}

void writer_done(struct writer *w) {
        assert(w);

        w->data = mem_free(w->data);
        w->n = w->n_max = 0;
}

/* Adds the bytes that it writes to *@n_written, even if it fails. */
static int write_counted(int fd, const void *p, size_t n, uint64_t *n_written) {
        struct pollfd room = { .fd = fd, .events = POLLOUT };

        for (size_t done = 0; done < n;) {
                ssize_t k = write(fd, (const uint8_t *) p + done, n - done);

                if (k < 0 && errno == EAGAIN)
                        k = MIN(poll(&room, 1, /* timeout_ms= */ -1), 0);
                if (k >= 0) {
                        done += (size_t) k;
                        *n_written += (uint64_t) k;
                } else if (errno != EINTR)
                        return errno == ECONNRESET ? -EPIPE : -errno;
                else if (interrupt_count() > 1)
                        return -ECANCELED;
        }
        return 0;
}

int write_all(int fd, const void *p, size_t n) {
        return write_counted(fd, p, n, &(uint64_t){ 0 });
}

static void write_out(struct writer *w, const void *p, size_t n) {
        w->n_flushed += n;
        if (w->error == 0)
                w->error = write_counted(w->fd, p, n, &w->n_written);
}

int writer_flush(struct writer *w) {
        assert(w);

        write_out(w, w->data, w->n);
        w->n = 0;
        return w->error;
}

bool fd_has_lost_reader(int fd) {
        struct pollfd p = { .fd = fd };

        /* The end of a pipe without readers has POLLERR, that of a Unix socket POLLHUP: poll(2). */
        return poll(&p, 1, /* timeout_ms= */ 0) > 0 && (p.revents & (POLLERR | POLLHUP));
}

bool writer_has_lost_reader(struct writer *w) {
        assert(w);

        if (w->error == 0 && fd_has_lost_reader(w->fd))
                w->error = -EPIPE;
        return w->error == -EPIPE;
}

void writer_put_large(struct writer *w, const void *p, size_t n) {
        if (w->fd < 0) {
                if (n > SIZE_MAX - w->n ||
                    !grow(w->data, w->n_max, MAX(w->n + n, MEMORY_BYTES_MIN))) {
                        w->error = w->error ?: -ENOMEM;
                        return;
                }
                memcpy(w->data + w->n, p, n);
                w->n += n;
                return;
        }

        (void) writer_flush(w); /* the error stays in w->error */
        if (n > w->n_max) {     /* I1 */
                write_out(w, p, n);
                return;
        }
        memcpy(w->data, p, n);
        w->n = n;
}

void writer_put_string(struct writer *w, const char *s) {
        writer_put(w, s, strlen(s));
}

void writer_put_text(struct writer *w, const char *s) {
        for (size_t n = strlen(s), k; n > 0; s += k, n -= k) {
                k = text_span(s, n);
                writer_put(w, s, k);
                if (k < n) {
                        writer_put_byte(w, ' ');
                        k++;
                }
        }
}

void writer_put_uint(struct writer *w, uint64_t v) {
        char digits[20], *p = digits + sizeof(digits);

        do
                *--p = (char) ('0' + v % 10);
        while ((v /= 10) > 0);
        writer_put(w, p, (size_t) (digits + sizeof(digits) - p));
}

void writer_put_int(struct writer *w, int64_t v) {
        if (v < 0)
                writer_put_byte(w, '-');
        writer_put_uint(w, v < 0 ? -(uint64_t) v : (uint64_t) v);
}

static void put_escaped(struct writer *w, unsigned char c) {
        char sequence[7] = "\\u00";

        switch (c) {
        case '"':
        case '\\':
                sequence[1] = (char) c;
                break;
        case '\n':
                sequence[1] = 'n';
                break;
        case '\r':
                sequence[1] = 'r';
                break;
        case '\t':
                sequence[1] = 't';
                break;
        default:
                hex_write(sequence + 4, &c, 1);
                writer_put(w, sequence, 6);
                return;
        }
        writer_put(w, sequence, 2);
}

void writer_put_json(struct writer *w, const char *s, size_t n) {
        size_t begin = 0;

        writer_put_byte(w, '"');
        for (size_t i = 0; i < n; i++) {
                unsigned char c = (unsigned char) s[i];
                const bool is_c1 =
                        c == 0xc2 && i + 1 < n && ((unsigned char) s[i + 1] & 0xe0) == 0x80;

                if (c >= ' ' && c != '"' && c != '\\' && c != 0x7f && !is_c1)
                        continue;
                writer_put(w, s + begin, i - begin);
                i += is_c1;
                put_escaped(w, (unsigned char) s[i]);
                begin = i + 1;
        }
        writer_put(w, s + begin, n - begin);
        writer_put_byte(w, '"');
}

void writer_put_base64(struct writer *w, const void *p, size_t n) {
        enum { CHUNK = 3 * 256 }; /* a multiple of 3 needs no padding */
        char text[BASE64_BYTES(CHUNK)];

        for (size_t i = 0; i < n; i += CHUNK) {
                const size_t k = MIN(n - i, (size_t) CHUNK);

                base64_write(text, (const uint8_t *) p + i, k);
                writer_put(w, text, BASE64_BYTES(k) - 1);
        }
}

bool utf8_is_valid(const void *p, size_t n) {
        const uint8_t *s = p;
        size_t i = 0;

        while (i < n) {
                uint64_t word;
                size_t k;

                if (n - i >= sizeof(word)) { /* eight of ASCII at once */
                        memcpy(&word, s + i, sizeof(word));
                        if ((word & UINT64_C(0x8080808080808080)) == 0) {
                                i += sizeof(word);
                                continue;
                        }
                }
                if (s[i] < 0x80) {
                        i++;
                        continue;
                }

                k = utf8_sequence_length(s + i, n - i);
                if (k == 0)
                        return false;
                i += k;
        }
        return true;
}
