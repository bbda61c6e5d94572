/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Takes messages from where they are and hands them to the sender.
 *
 * The fast path is a stream of lines: a large read(2), memchr(3), and the producer, which copies
 * straight from the buffer.
 */

#include "drmq-send/sources.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/plural.h"
#include "base/text/text.h"
#include "cli/interrupt.h"
#include "drmq-send/misnamed.h"
#include "input/input.h"
#include "input/json.h"

/* An input may never end, so a missing separator is reported after this many messages at the latest. */
#define UNSPLIT_MAX 100u

static void warn_of_separator(struct sender *s) {
        progress_clear(&s->progress);
        log_warning("No message has the separator of -K, so %" PRIu64 " %s sent without a key%s",
                    s->n_unsplit,
                    plural(s->n_unsplit, "was", "were"),
                    s->n_unsplit == UNSPLIT_MAX ? " so far" : "");
}

void source_check_separator(struct sender *s) {
        if (!s->has_split_key && s->n_unsplit > 0 && s->n_unsplit < UNSPLIT_MAX)
                warn_of_separator(s);
}

/* What is in the key, what is left of the value. Without the separator it is all value. */
static void split_key(const struct source *src, struct sender *s, struct drmq_outgoing *m) {
        const char *p = m->value, *found;

        found = memmem(p, m->value_size, src->key_separator, src->n_key_separator);
        if (!found && !s->has_split_key && ++s->n_unsplit == UNSPLIT_MAX)
                warn_of_separator(s);
        if (!found)
                return;
        s->has_split_key = true;
        m->key = p;
        m->key_size = (size_t) (found - p);
        m->value = found + src->n_key_separator;
        m->value_size -= m->key_size + src->n_key_separator;
}

static int send_value(const struct source *src, struct sender *s, const char *p, size_t n) {
        struct drmq_outgoing m = src->message;

        if (sender_skips(s))
                return 0;
        if (src->is_tombstone) {
                m.key = p;
                m.key_size = n;
                return sender_send(s, &m, &s->times);
        }

        m.value = p;
        m.value_size = n;
        if (src->key_separator)
                split_key(src, s, &m);
        return sender_send(s, &m, &s->times);
}

static int interrupted(struct sender *s) {
        progress_clear(&s->progress);
        return log_error_errno(-ECANCELED, "Interrupted");
}

/* What a refused message is called, and why it was refused. Returns @r. */
static int refused(struct sender *s, int r, const char *name) {
        if (r == -ECANCELED)
                return interrupted(s);
        progress_clear(&s->progress);
        if (s->queues.obstacle[0])
                return log_error_errno(r, "%s: %s", name, s->queues.obstacle);
        if (s->atomic.obstacle)
                return log_error_errno(r, "%s: %s", name, s->atomic.obstacle);
        if (s->atomic.is_transaction && s->error < 0) /* an earlier message has failed */
                return log_error_errno(s->error, "%s", s->error_text ?: strerror(-s->error));
        if (s->error < 0 && (r == s->error || r == -EILSEQ)) /* sender_finish() reports it */
                return s->error;
        if (r == -EMSGSIZE)
                return log_error_errno(r, "%s: exceeds the 8M limit for a message", name);
        if (r == -ENOMEM)
                return log_oom();
        /* No fault of this message. */
        if (r == -ENOTCONN || r == -EAGAIN || r == -ETIMEDOUT || r == -EPERM || r == -EPROTO ||
            r == -EOPNOTSUPP)
                return log_error_errno(r, "Cannot send: %s", drmq_client_error(s->client));
        return log_error_errno(r, "%s: %s", name, drmq_client_error(s->client));
}

int source_send_arguments(const struct source *src, struct sender *s, char **args, size_t n) {
        int r;

        assert(src);
        assert(s);
        assert(args);

        for (size_t i = 0; i < n; i++) {
                char name[64];

                if (!sender_is_well(s))
                        return 0;
                if (interrupt_count() > 0)
                        return interrupted(s);

                (void) snprintf(name, sizeof(name), "Message %zu", i + 1);
                r = send_value(src, s, args[i], strlen(args[i]));
                if (r < 0)
                        return refused(s, r, name);
                s->n_consumed = i + 1;
        }
        s->resume->is_complete = true;
        return 0;
}

static int send_file(const struct source *src, struct sender *s, const char *path) {
        _cleanup_(mem_freep) char *content = NULL;
        size_t n;
        int r;

        r = fs_read_file(path, MESSAGE_BYTES_MAX, &content, &n);
        if (r == -EFBIG)
                return refused(s, -EMSGSIZE, path);
        if (r < 0) {
                progress_clear(&s->progress);
                return log_error_errno(r, "Cannot read %s: %m", path);
        }

        r = send_value(src, s, content, n);
        return r < 0 ? refused(s, r, path) : 0;
}

int source_send_files(const struct source *src, struct sender *s, char **paths, size_t n) {
        int r;

        assert(src);
        assert(s);
        assert(paths);

        for (size_t i = 0; i < n; i++) {
                if (!sender_is_well(s))
                        return 0;
                if (interrupt_count() > 0)
                        return interrupted(s);

                r = sender_skips(s) ? 0 : send_file(src, s, paths[i]);
                if (r < 0)
                        return r;
                s->n_consumed = i + 1;
                sender_show(s);
        }
        s->resume->is_complete = true;
        return 0;
}

/* Why record @number could not be cut from the stream or be sent. */
static int bad_record(const struct source *src, struct sender *s, uint64_t number, int r) {
        char name[64];

        (void) snprintf(name, sizeof(name), "%s %" PRIu64, src->unit, number);
        if (r != -EBADMSG)
                return refused(s, r, name);

        progress_clear(&s->progress);
        return log_error_errno(r, "%s: the input ends in the middle of the message", name);
}

/* Warns once of each artifact of a Windows editor in a line. The bytes are sent all the same. */
static void warn_of_encoding(struct sender *s, uint64_t line, const char *p, size_t n) {
        if (line == 1 && utf8_mark_length(p, n) > 0) {
                progress_clear(&s->progress);
                log_warning(
                        "The input starts with a byte order mark, which is kept in the message. "
                        "To remove it, use: tail -c +4");
        }
        if (n > 0 && p[n - 1] == '\r' && !s->has_warned_of_cr) {
                s->has_warned_of_cr = true;
                progress_clear(&s->progress);
                log_warning(
                        "Line %" PRIu64
                        " ends with a carriage return, which is kept in the message. To split the "
                        "input at CRLF, use: -D '\\r\\n'",
                        line);
        }
}

/* Sends all that is in the buffer. Return: 0; negative errno, logged. */
static int send_buffered(const struct source *src, struct sender *s, struct input *in) {
        const bool is_text = src->n_delimiter == 1 ? src->delimiter[0] == '\n'
                                                   : src->n_delimiter == 2 &&
                                                             memcmp(src->delimiter, "\r\n", 2) == 0;
        const char *p;
        size_t n;
        int r;

        for (;;) {
                r = input_next(in, &p, &n);
                if (r == 0)
                        return 0;
                if (r < 0)
                        return bad_record(src, s, in->n_records + 1, r);

                if (s->id && in->n_records > 1) {
                        progress_clear(&s->progress);
                        return log_error_errno(-EINVAL, "%s 2: " ONE_ID_ERROR, src->unit);
                }
                if (is_text)
                        warn_of_encoding(s, in->n_records, p, n);
                r = send_value(src, s, p, n);
                if (r < 0)
                        return bad_record(src, s, in->n_records, r);
        }
}

struct json_source {
        struct json_stream stream;
        struct json_message message;
        char place[64];
};

/* Notes where the next object begins. The input can be cut there only at the start of a line, outside an array.
 * @has_begun: the stream has seen its first byte. */
static void note_line(struct sender *s, const struct json_stream *js, bool has_begun) {
        const uint64_t line = has_begun ? js->object_line : js->line;
        const uint64_t column = has_begun ? js->object_column : js->column;

        s->resume->line = !js->is_in_list && column == 0 ? line + 1 : 0;
}

/* Names the current object in a message. */
static const char *place_of(struct json_source *j) {
        const uint64_t line = j->stream.object_line + 1;

        if (j->stream.element > 0)
                (void) snprintf(j->place,
                                sizeof(j->place),
                                "Line %" PRIu64 ", array element %" PRIu64,
                                line,
                                j->stream.element);
        else
                (void) snprintf(j->place, sizeof(j->place), "Line %" PRIu64, line);
        return j->place;
}

static int bad_object(struct sender *s, struct json_source *j, int r, const char *why) {
        if (r != -EBADMSG)
                return refused(s, r, place_of(j));

        progress_clear(&s->progress);
        return log_error_errno(r, "%s: %s", place_of(j), why);
}

static void warn_of_object(struct sender *s, struct json_source *j, const char *warning) {
        if (*warning == '\0')
                return;
        progress_clear(&s->progress);
        log_warning("%s: %s", place_of(j), warning);
}

/* Rejects a message that would return to its origin although TOPIC names another topic. Return: 0;
 * negative errno, logged. */
static int check_origin(const struct source *src, struct sender *s, struct json_source *j) {
        const char *topic = j->message.outgoing.topic;
        const struct drmq_topic_info *topics;
        const char *cluster_id;
        size_t n;
        int r;

        if ((!j->message.returns_to.p && !j->message.may_return) ||
            streq(topic, src->message.topic))
                return 0;
        if (j->message.may_return) {
                progress_clear(&s->progress);
                return log_error_errno(
                        -ELOOP,
                        "%s: the object has an \"offset\", so it was read from topic %s, and its \"topic\" field would send it back there. To send it to %s, add --ignore-topic. To send it back, remove \"offset\"",
                        place_of(j),
                        topic,
                        src->message.topic);
        }

        /* Before the first message, the client learns the cluster's id by looking up topics. */
        if (!drmq_client_cluster_id(s->client)) {
                r = drmq_topics_list(s->client, &topics, &n);
                if (r < 0)
                        return refused(s, r, place_of(j));
        }
        cluster_id = drmq_client_cluster_id(s->client);
        if (!cluster_id || !json_text_equals(j->message.returns_to, cluster_id))
                return 0;

        progress_clear(&s->progress);
        return log_error_errno(-ELOOP,
                               "%s: the message was read from topic %s of this cluster, and its "
                               "\"topic\" field would send it back there. To send it to %s, add "
                               "--ignore-topic",
                               place_of(j),
                               topic,
                               src->message.topic);
}

/* Rejects an object if one of its fields, or an option, would be silently ignored. Return: 0;
 * negative errno, logged. */
static int check_requests(const struct source *src,
                          struct sender *s,
                          struct json_source *j,
                          struct json_text object) {
        const struct json_message *m = &j->message;
        char why[MISNAMED_TEXT_MAX];

        if (m->has_dropped && misnamed_find(object, m, src->program, why))
                return bad_object(s, j, -EBADMSG, why);
        if (!m->id && m->replace.replaces)
                return bad_object(s, j, -EBADMSG, "--replace needs a \"dedup_id\" in every object");
        if (!m->id && s->ids.options.until_finished)
                return bad_object(
                        s, j, -EBADMSG, "--until-finished needs a \"dedup_id\" in every object");
        if (m->id && s->is_atomic)
                return bad_object(s, j, -EBADMSG, "\"dedup_id\" cannot be used with --atomic");
        return 0;
}

static int send_object(struct sender *s, struct json_message *m) {
        s->ids.options.replace = m->replace;
        sender_label(s, m->priority, m->id);
        return sender_send(s, &m->outgoing, &m->times);
}

/* An object's headers replace those of -H, but not those that name its task or ask for its result. */
static int keep_job_headers(const struct source *src, struct json_message *m) {
        if (src->n_job_headers == 0 ||
            (m->outgoing.n_headers > 0 && m->outgoing.headers == src->message.headers))
                return 0;
        if (!grow(m->headers, m->n_headers_allocated, m->outgoing.n_headers + src->n_job_headers))
                return log_oom();
        for (size_t i = src->n_job_headers; i > 0; i--)
                m->headers[m->outgoing.n_headers++] =
                        src->message.headers[src->message.n_headers - i];
        m->outgoing.headers = m->headers;
        return 0;
}

/* Like send_buffered(), for JSON. */
static int
send_objects(const struct source *src, struct sender *s, struct input *in, struct json_source *j) {
        struct json_text object;
        int r;

        while ((r = json_stream_next(&j->stream, in, &object.p, &object.n)) > 0) {
                note_line(s, &j->stream, /* has_begun= */ true);
                if (sender_skips(s))
                        continue;
                r = json_message_parse(&j->message, object, &src->message, src->ignore_topic);
                if (r < 0)
                        return bad_object(s, j, r, j->message.error);
                r = check_origin(src, s, j);
                if (r >= 0)
                        r = check_requests(src, s, j, object);
                if (r >= 0)
                        r = keep_job_headers(src, &j->message);
                if (r < 0)
                        return r;

                warn_of_object(s, j, j->message.field_warning);
                warn_of_object(s, j, j->message.time_warning);
                r = send_object(s, &j->message);
                if (r < 0)
                        return refused(s, r, place_of(j));
        }
        note_line(s, &j->stream, /* has_begun= */ r < 0 || j->stream.depth > 0);
        return r < 0 ? bad_object(s, j, r, j->stream.error) : 0;
}

/* Signals end it between two reads: what was read is sent, but for a line that is not whole yet; or nothing,
 * where all of it is to be there together. */
static int
send_input(const struct source *src, struct sender *s, struct input *in, struct json_source *json) {
        int r;

        for (;;) {
                r = sender_wait(s, in->fd);
                if (r < 0)
                        return r;
                if (r == 0)
                        return sender_is_well(s) ? interrupted(s) : 0;

                r = input_fill(in);
                if (r == -EINTR)
                        continue;
                if (r < 0)
                        return log_error_errno(r, "Cannot read input: %m");
                /* The same signal may have ended the writer of a pipe, even in the middle of a line. */
                if (in->is_at_end && interrupt_count() > 0)
                        return interrupted(s);
                s->n_consumed = in->n_bytes;

                r = src->is_json ? send_objects(src, s, in, json) : send_buffered(src, s, in);
                if (r < 0)
                        return r;
                s->resume->is_complete = in->is_at_end;
                if (in->is_at_end)
                        return 0;
        }
}

int source_send_stream(const struct source *src, struct sender *s, int fd) {
        struct json_source json = { .message = { .default_times = s->times,
                                                 .default_priority = s->priority,
                                                 .default_replace = s->ids.options.replace,
                                                 .rejects_wrong_unit = true } };
        struct input in;
        int r;

        assert(src);
        assert(s);

        r = input_init(&in,
                       fd,
                       src->delimiter,
                       src->n_delimiter,
                       src->is_json ? JSON_BYTES_MAX : MESSAGE_BYTES_MAX);
        if (r < 0)
                return log_oom();

        r = send_input(src, s, &in, &json);
        json_message_done(&json.message);
        input_done(&in);
        return r;
}
