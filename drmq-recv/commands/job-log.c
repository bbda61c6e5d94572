/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/job-log.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "base/logging.h"
#include "cli/interrupt.h"

#define LINE_BYTES_MAX ((size_t) 48 << 10) /* the default of LineMax= in journald.conf(5) */
#define BUSY_BYTES ((size_t) 64 << 10)
#define FULL_BYTES ((size_t) 4 << 20)
/* The worker's own messages cannot wait, so they are dropped beyond this backlog. */
#define OVERFLOW_BYTES ((size_t) 256 << 20)
/* After this many entries, the worker looks after its leases and commands again. */
#define ENTRIES_PER_RUN 128u

/* Lines are split only when they are sent, so that short ones do not each need a copy of the fields. */
struct chunk {
        struct list link;
        size_t n_fields, at, size;
        /* The fields, followed by the lines. The lines from @at on have not been sent yet. */
        char data[] _counted_by_(size);
};

void job_log_field(struct writer *fields, const char *name, struct run_text value) {
        const le64_t size = le64_of(value.n);

        if (value.n == 0)
                return;
        writer_put_string(fields, name);
        writer_put_byte(fields, '\n');
        writer_put(fields, &size, sizeof(size));
        writer_put(fields, value.p, value.n);
        writer_put_byte(fields, '\n');
}

void job_log_number(struct writer *fields, const char *name, uint64_t value) {
        char text[24];

        (void) snprintf(text, sizeof(text), "%" PRIu64, value);
        job_log_field(fields, name, run_text_of(text));
}

static void enqueue(struct job_log *l,
                    const struct writer *fields,
                    int level,
                    const char *stream,
                    struct run_text lines) {
        const size_t n_job = fields && fields->error == 0 ? fields->n : 0;
        char own[96];
        const size_t n_own =
                (size_t) snprintf(own,
                                  sizeof(own),
                                  "PRIORITY=%d\nSYSLOG_IDENTIFIER=drmq-recv\nDRMQ_STREAM=%s\n",
                                  level,
                                  stream);
        const size_t n_fields = n_own + n_job;
        struct chunk *c = mem_alloc(sizeof(*c) + n_fields + lines.n);

        if (!c) {
                l->n_dropped++;
                return;
        }
        *c = (struct chunk){ .n_fields = n_fields, .at = n_fields, .size = n_fields + lines.n };
        memcpy(c->data, own, n_own);
        if (n_job > 0)
                memcpy(c->data + n_own, fields->data, n_job);
        memcpy(c->data + n_fields, lines.p, lines.n);
        list_append(&l->chunks, &c->link);
        l->n_bytes += c->size;
}

/* Returns the length of the first entry in @p, without its newline. A long line is split between two characters. */
static size_t entry_length(const char *p, size_t n) {
        const char *newline = memchr(p, '\n', MIN(n, LINE_BYTES_MAX + 1));

        if (newline || n <= LINE_BYTES_MAX)
                return newline ? (size_t) (newline - p) : n;
        for (n = LINE_BYTES_MAX; n > LINE_BYTES_MAX - 3 && ((unsigned char) p[n] & 0xc0) == 0x80;)
                n--;
        return n;
}

void job_log_write(struct job_log *l,
                   const struct writer *fields,
                   const char *stream,
                   struct writer *rest,
                   const char *p,
                   size_t n) {
        size_t n_ready;

        writer_put(rest, p, n);
        l->n_dropped += rest->error < 0;
        rest->error = 0;
        n_ready = rest->n;
        if (n > 0 && rest->n > 0) {
                const char *newline = memrchr(rest->data, '\n', rest->n);

                n_ready = newline ? (size_t) (newline - rest->data) + 1 : 0;
                while (rest->n - n_ready > LINE_BYTES_MAX)
                        n_ready += entry_length(rest->data + n_ready, rest->n - n_ready);
        }
        if (n_ready == 0)
                return;
        enqueue(l, fields, LOG_INFO, stream, (struct run_text){ rest->data, n_ready });
        rest->n -= n_ready;
        memmove(rest->data, rest->data + n_ready, rest->n);
}

static void on_record(const struct log_record *record, void *userdata) {
        struct job_log *l = userdata;

        if (gettid() != getpid()) /* the heartbeat thread of an ordered group */
                (void) dprintf(STDERR_FILENO, "<%d>%s\n", record->level, record->text);
        else if (l->n_bytes > OVERFLOW_BYTES)
                l->n_dropped++;
        else {
                enqueue(l, l->context, record->level, "worker", run_text_of(record->text));
                job_log_run(l); /* the caller may be about to block */
        }
}

static int connect_journal(int fd) {
        static const struct sockaddr_un address = { AF_UNIX, "/run/systemd/journal/socket" };

        return connect(fd, (const struct sockaddr *) &address, sizeof(address));
}

/* Returns false if the journal is busy. If it is gone, the line goes to standard error without its fields. */
static bool send_entry(const struct job_log *l, struct chunk *c, size_t n) {
        le64_t size = le64_of(n);
        struct iovec parts[] = {
                { c->data, c->n_fields }, { (char *) "MESSAGE\n", strlen("MESSAGE\n") },
                { &size, sizeof(size) },  { c->data + c->at, n },
                { (char *) "\n", 1 },
        };
        const struct msghdr m = { .msg_iov = parts, .msg_iovlen = ELEMENTSOF(parts) };

        if (sendmsg(l->fd, &m, MSG_NOSIGNAL) >= 0 ||
            (errno != EAGAIN && connect_journal(l->fd) == 0 &&
             sendmsg(l->fd, &m, MSG_NOSIGNAL) >= 0))
                return true;
        if (errno == EAGAIN)
                return false;
        (void) dprintf(STDERR_FILENO, "%.*s\n", (int) n, c->data + c->at);
        return true;
}

static void chunk_free(struct job_log *l, struct chunk *c) {
        l->n_bytes -= c->size;
        list_remove(&c->link);
        mem_free(c);
}

void job_log_run(struct job_log *l) {
        unsigned n_entries = 0;

        LIST_FOREACH(&l->chunks, c, struct chunk, link) {
                while (c->at < c->size) {
                        const size_t n = entry_length(c->data + c->at, c->size - c->at);

                        if (n_entries++ == ENTRIES_PER_RUN || !send_entry(l, c, n))
                                return;
                        c->at += n;
                        c->at += c->at < c->size && c->data[c->at] == '\n';
                }
                chunk_free(l, c);
        }
        if (l->n_dropped > 0)
                (void) dprintf(STDERR_FILENO, "<4>Some lines were not logged for lack of memory\n");
        l->n_dropped = 0;
}

bool job_log_is_busy(const struct job_log *l) {
        return l->n_bytes > BUSY_BYTES;
}

bool job_log_is_full(const struct job_log *l) {
        return l->n_bytes > FULL_BYTES;
}

struct pollfd job_log_poll(const struct job_log *l) {
        return (struct pollfd){ .fd = l->n_bytes > 0 ? l->fd : -1, .events = POLLOUT };
}

/* See $JOURNAL_STREAM in systemd.exec(5). */
static bool is_journal(int fd) {
        char name[64];
        struct stat st;

        if (fstat(fd, &st) < 0)
                return false;
        (void) snprintf(
                name, sizeof(name), "%ju:%ju", (uintmax_t) st.st_dev, (uintmax_t) st.st_ino);
        return streq(getenv("JOURNAL_STREAM") ?: "", name);
}

void job_log_init(struct job_log *l, bool is_wanted) {
        *l = (struct job_log){ .fd = -EBADF };
        list_init(&l->chunks);
        if (!is_wanted || (!is_journal(STDOUT_FILENO) && !is_journal(STDERR_FILENO)))
                return;
        l->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (l->fd < 0 || connect_journal(l->fd) < 0) {
                (void) log_warning_errno(
                        errno,
                        "Cannot connect to the journal, so output is logged without its job: %m");
                return;
        }
        l->takes_stdout = is_journal(STDOUT_FILENO);
        l->takes_stderr = is_journal(STDERR_FILENO);
        if (l->takes_stderr)
                log_set_sink(on_record, l);
}

void job_log_done(struct job_log *l) {
        while (l->n_bytes > 0) {
                struct pollfd p = job_log_poll(l);

                if (poll(&p, 1, /* timeout= */ 1000) <= 0 && interrupt_count() > 1)
                        break;
                job_log_run(l);
        }
        LIST_FOREACH(&l->chunks, c, struct chunk, link)
                chunk_free(l, c);
        log_set_sink(NULL, NULL);
        fd_close(l->fd);
}
