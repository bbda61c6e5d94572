/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The journal as a sink of log records. They are written to its socket here, in its native protocol:
 * sd_journal_sendv(3) waits for as long as the journal takes nothing, and one that hangs would take the node
 * with it. What it does not take at once is counted, and the next record that it takes says so.
 *
 * An error may be the last message of the process, so it has two more routes, and neither blocks: a new
 * socket, and then stderr. The kernel keeps both queues for the journal after the process has exited.
 */
#define SD_JOURNAL_SUPPRESS_LOCATION /* it would be that of this file */

#include "loop/journal.h"

#include <stdio.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <systemd/sd-journal.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/fs.h"

#define SOCKET_PATH "/run/systemd/journal/socket"
/* MESSAGE, PRIORITY, SYSLOG_IDENTIFIER, MESSAGE_ID, the node, and what the record brings. */
#define PARTS_MAX (5u + FIELDS_MAX)
#define TEXT_BYTES_MAX 4096u

bool journal_is_stderr(void) {
        const char *expected = getenv("JOURNAL_STREAM");
        char actual[64];
        struct stat st;

        if (!expected || fstat(STDERR_FILENO, &st) < 0)
                return false;

        snprintf(actual,
                 sizeof(actual),
                 "%llu:%llu",
                 (unsigned long long) st.st_dev,
                 (unsigned long long) st.st_ino);
        return streq(actual, expected);
}

/* "DRMQ_NODE=node1", or empty: the sink is the process's, and so is this. */
static char node_field[512];

static struct iovec part(const char *text) {
        return (struct iovec){ .iov_base = (char *) text, .iov_len = strlen(text) };
}

/* Kept as long as the process: where there are no descriptors left, that is to be said too. Any thread may
 * say something. */
static _Atomic int journal_fd = -1;

static int open_journal(void) {
        int fd = journal_fd, before = -1;

        if (fd >= 0)
                return fd;
        fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        if (fd < 0 || atomic_compare_exchange_strong(&journal_fd, &before, fd))
                return fd;
        (void) close(fd);
        return before;
}

/* Return: 0; -EAGAIN it takes nothing now; -EMSGSIZE too long for a datagram; another negative errno. */
static int send_parts(int fd, const struct iovec *parts, size_t n) {
        const struct sockaddr_un address = { .sun_family = AF_UNIX, .sun_path = SOCKET_PATH };
        struct iovec pieces[PARTS_MAX * 5];
        le64_t sizes[PARTS_MAX];
        struct msghdr message = {
                .msg_name = (void *) &address,
                .msg_namelen = sizeof(address),
                .msg_iov = pieces,
        };

        assert(n <= PARTS_MAX);

        for (size_t i = 0; i < n; i++) {
                const char *field = parts[i].iov_base, *value = strchr(field, '=');
                struct iovec *piece = pieces + message.msg_iovlen;

                assert(value);
                value++;
                if (!strchr(value, '\n'))
                        *piece++ = parts[i];
                else { /* its length before it, and its name alone on a line */
                        sizes[i] = le64_of(strlen(value));
                        *piece++ = (struct iovec){ (void *) field, (size_t) (value - 1 - field) };
                        *piece++ = part("\n");
                        *piece++ = (struct iovec){ &sizes[i], sizeof(sizes[i]) };
                        *piece++ = part(value);
                }
                *piece++ = part("\n");
                message.msg_iovlen = (size_t) (piece - pieces);
        }

        return fd < 0 || sendmsg(fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 ? -errno : 0;
}

/* Records that the journal did not take, since the last one that it did. */
static _Atomic unsigned n_missing;

/* Return: as send_parts(). */
static int send_missing(unsigned n_lost) {
        char text[128], identifier[64];
        struct iovec parts[4];
        size_t n = 0;

        snprintf(text,
                 sizeof(text),
                 "MESSAGE=Dropped %u log message(s) that the journal did not accept",
                 n_lost);
        snprintf(identifier,
                 sizeof(identifier),
                 "SYSLOG_IDENTIFIER=%s",
                 program_invocation_short_name);
        parts[n++] = part(text);
        parts[n++] = part("PRIORITY=4");
        parts[n++] = part(identifier);
        if (node_field[0])
                parts[n++] = part(node_field);
        return send_parts(open_journal(), parts, n);
}

/* Writes the record to the journal's stream, which has its own queue but carries no fields. */
static bool send_to_stderr(const struct log_record *record) {
        char line[TEXT_BYTES_MAX];
        size_t n;

        (void) snprintf(line, sizeof(line), "<%d>%s", record->level, record->text);
        for (n = 0; line[n]; n++)
                if ((unsigned char) line[n] < ' ')
                        line[n] = ' ';
        line[n++] = '\n';
        return send(STDERR_FILENO, line, n, MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

/* Sends an error that the usual socket did not accept. Unread records count against the buffer of the
 * socket that sent them, so a new socket has room until the journal's own queue is full. */
static bool send_urgently(const struct log_record *record, const struct iovec *parts, size_t n) {
        _cleanup_(fd_closep) int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);

        return send_parts(fd, parts, n) >= 0 || send_to_stderr(record);
}

static _Thread_local char last_error[512];

const char *journal_last_error(void) {
        return last_error[0] ? last_error : NULL;
}

static void send_record(const struct log_record *record, _unused_ void *userdata) {
        char text[TEXT_BYTES_MAX], priority[16], identifier[64], message_id[64];
        struct iovec parts[PARTS_MAX];
        unsigned n_lost;
        int n = 0, r;

        snprintf(text, sizeof(text), "MESSAGE=%s", record->text);
        snprintf(priority, sizeof(priority), "PRIORITY=%d", record->level);
        snprintf(identifier,
                 sizeof(identifier),
                 "SYSLOG_IDENTIFIER=%s",
                 program_invocation_short_name);
        parts[n++] = part(text);
        parts[n++] = part(priority);
        parts[n++] = part(identifier);
        if (record->message_id) {
                snprintf(message_id, sizeof(message_id), "MESSAGE_ID=%s", record->message_id);
                parts[n++] = part(message_id);
        }
        if (node_field[0])
                parts[n++] = part(node_field);
        for (const char *const *f = record->fields; f && *f && n < (int) PARTS_MAX; f++)
                parts[n++] = part(*f);

        if (record->level <= LOG_ERR)
                (void) snprintf(last_error, sizeof(last_error), "%s", record->text);

        n_lost = atomic_exchange(&n_missing, 0);
        if (n_lost > 0 && send_missing(n_lost) == -EAGAIN) {
                n_missing += n_lost;
                r = -EAGAIN;
        } else
                r = send_parts(open_journal(), parts, (size_t) n);
        if (r == -EMSGSIZE || r == -ENOBUFS)
                (void) sd_journal_sendv(parts, n); /* as a file; there is nobody left to tell */
        else if (r < 0 && !(record->level <= LOG_ERR && send_urgently(record, parts, (size_t) n)))
                n_missing++;
}

int journal_set_sink(void) {
        if (!journal_is_stderr())
                return 0;

        (void) open_journal(); /* else with the first record */
        log_set_sink(send_record, /* userdata= */ NULL);
        return 1;
}

void journal_set_node(const char *name) {
        assert(name);

        snprintf(node_field, sizeof(node_field), "DRMQ_NODE=%s", name);
}
