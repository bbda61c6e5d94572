/* SPDX-License-Identifier: Apache-2.0 */

/*
 * drmqctl dlq: messages that groups gave up. They stay in their topic when they are sent back: a group of
 * our own, REDRIVE_GROUP, knows which were. It acknowledges each in the same entry that has its copy, so
 * none is sent twice, wherever it is interrupted; what it is done with is not shown any more.
 */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/plural.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/writer.h"
#include "drmqctl/view.h"
#include "state/dead-letter.h"

/* A message is asked for again before the one at hand is dealt with. */
#define REDRIVE_WINDOW 64u
#define POLL_USEC (500 * USEC_PER_MSEC)
/* Rows that are shown together. */
#define SHOW_ROWS 1000u
#define POLL_MESSAGES 1000u
/* The warning of a redrive names this many groups, and counts the rest. */
#define OTHER_GROUPS_NAMED_MAX 10u

/* ---- Their topics ---- */

struct dead_topic {
        char *name;  /* dlq.GROUP.TOPIC */
        char *group; /* the first part of it */
        const char *topic;
        uint64_t *first; /* by partition: below it all was sent back, or is gone */
        uint64_t *end;
        uint32_t n_partitions;
        uint64_t n_left;
        int64_t last_append_ms;
};

static void dead_topic_done(struct dead_topic *t) {
        mem_free(t->name);
        mem_free(t->group);
        mem_free(t->first);
        mem_free(t->end);
        *t = (struct dead_topic){};
}

/* Return: 0; -EINVAL it is none; -ENOMEM. */
static int dead_topic_init(struct dead_topic *t, const char *name) {
        const char *group = name + strlen(DEAD_LETTER_PREFIX), *dot;

        *t = (struct dead_topic){};
        if (strncmp(name, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) != 0)
                return -EINVAL;
        dot = strchr(group, '.');
        if (!dot || dot == group || !dot[1])
                return -EINVAL;
        t->name = mem_strdup(name);
        t->group = mem_strndup(group, (size_t) (dot - group));
        if (!t->name || !t->group) {
                dead_topic_done(t);
                return -ENOMEM;
        }
        t->topic = t->name + (dot + 1 - name);
        return 0;
}

/* Return: 0; -EINVAL, logged; -ENOMEM, logged. */
static int dead_topic_of(struct dead_topic *t, const char *group, const char *topic) {
        _cleanup_(mem_freep) char *name = NULL;
        int r;

        *t = (struct dead_topic){};
        if (!group_name_is_valid(group))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, group);
        if (!topic_name_is_valid(topic))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, topic);
        name = mem_asprintf(DEAD_LETTER_PREFIX "%s.%s", group, topic);
        r = name ? dead_topic_init(t, name) : -ENOMEM;
        return r < 0 ? log_oom() : 0;
}

/* How far each partition goes, and how much of it was sent back. Return: 0; a negative errno, not
 * logged: -ENOENT there is no such topic. */
static int dead_topic_look(drmq_client *c, struct dead_topic *t) {
        const struct drmq_group_info *groups;
        const struct drmq_topic_info *info;
        size_t n = 0;
        int r;

        r = drmq_topic_describe(c, t->name, &info);
        if (r < 0)
                return r;
        mem_free(t->first);
        mem_free(t->end);
        t->first = new0(uint64_t, info->n_partitions);
        t->end = new0(uint64_t, info->n_partitions);
        if (!t->first || !t->end)
                return -ENOMEM;
        t->n_partitions = (uint32_t) info->n_partitions;
        t->n_left = 0;
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                t->first[i] = info->partitions[i].first_offset;
                t->end[i] = info->partitions[i].next_offset;
                t->n_left += t->end[i] - t->first[i];
                t->last_append_ms = MAX(t->last_append_ms, info->partitions[i].last_append_ms);
        }

        r = drmq_groups(c, REDRIVE_GROUP, /* with_members= */ false, &groups, &n);
        if (r < 0 && r != -ENOENT)
                return r;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                const struct drmq_group_info *g = &groups[i];

                if (!streq(g->topic, t->name) || g->partition >= t->n_partitions)
                        continue;
                t->n_left -= t->end[g->partition] - t->first[g->partition];
                t->n_left += g->n_left;
                t->first[g->partition] = g->first_offset;
                t->end[g->partition] = MAX(t->end[g->partition], g->end_offset);
        }
        return 0;
}

/* There are no dead letters of @group, and of @topic unless that is NULL: can there be any? Return:
 * EXIT_DONE; EXIT_FAILED, or a negative errno, logged. */
static int none_there(const struct view *v, const char *group, const char *topic) {
        const struct drmq_group_info *groups;
        size_t n;
        int r;

        r = drmq_groups(v->client, group, /* with_members= */ false, &groups, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot look for dead letters");
        for (size_t i = 0; i < n; i++)
                if (!topic || streq(groups[i].topic, topic))
                        return EXIT_DONE;
        log_error("Group %s has never consumed topic %s", group, topic);
        return EXIT_FAILED;
}

/* ---- List ---- */

/* All of them, or those of a group, or of a topic of it. */
static int find_topics(drmq_client *c,
                       const char *group,
                       const char *topic,
                       struct dead_topic **ret,
                       size_t *ret_n) {
        const struct drmq_topic_info *topics;
        struct dead_topic *found;
        size_t n_topics, n = 0;
        int r;

        r = drmq_topics_list(c, &topics, &n_topics);
        if (r < 0)
                return connect_error(c, r, "Cannot list topics");
        found = new (struct dead_topic, n_topics + 1);
        if (!found)
                return log_oom();
        for (size_t i = 0; i < n_topics; i++) {
                r = dead_topic_init(&found[n], topics[i].name);
                if (r == -ENOMEM) {
                        while (n > 0)
                                dead_topic_done(&found[--n]);
                        mem_free(found);
                        return log_oom();
                }
                if (r < 0)
                        continue;
                if ((group && !streq(group, found[n].group)) ||
                    (topic && !streq(topic, found[n].topic)))
                        dead_topic_done(&found[n]);
                else
                        n++;
        }
        *ret = found;
        *ret_n = n;
        return 0;
}

int dlq_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "GROUP", "group", OUTPUT_TEXT },          { "TOPIC", "topic", OUTPUT_TEXT },
                { "MESSAGES", "messages", OUTPUT_NUMBER },  { "LAST", "last_append", OUTPUT_TIME },
                { NULL, "dead_letter_topic", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        struct dead_topic *topics = NULL;
        size_t n = 0;
        int r;

        r = find_topics(
                v->client, n_args > 0 ? args[0] : NULL, n_args > 1 ? args[1] : NULL, &topics, &n);
        if (r >= 0 && n == 0 && n_args > 0)
                r = none_there(v, args[0], n_args > 1 ? args[1] : NULL);
        if (r != 0) {
                mem_free(topics);
                return r;
        }
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                r = log_oom();
        for (size_t i = 0; i < n; i++) {
                if (r >= 0) {
                        r = dead_topic_look(v->client, &topics[i]);
                        if (r == -ENOENT) { /* purged meanwhile */
                                r = 0;
                        } else if (r < 0)
                                (void) connect_error(
                                        v->client, r, "Cannot describe %s", topics[i].name);
                        else {
                                output_text(o, topics[i].group);
                                output_text(o, topics[i].topic);
                                output_number(o, topics[i].n_left);
                                output_time(o, topics[i].last_append_ms);
                                output_text(o, topics[i].name);
                        }
                }
                dead_topic_done(&topics[i]);
        }
        mem_free(topics);
        return r < 0 ? r : view_show(v, o);
}

/* ---- Messages ---- */

/* What a header of a dead letter says, as a new string; NULL: it is not there, or no memory. */
static char *header_text(const drmq_message *m, const char *wanted) {
        const char *name;
        const void *value;
        size_t n_name, n_value;

        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++)
                if (n_name == strlen(wanted) && memcmp(name, wanted, n_name) == 0)
                        return value ? mem_strndup(value, n_value) : NULL;
        return NULL;
}

static bool header_number(const drmq_message *m, const char *wanted, uint64_t *ret) {
        _cleanup_(mem_freep) char *text = header_text(m, wanted);

        return text && parse_uint64(text, ret) >= 0;
}

/* Reads from each partition what was not sent back, up to the end as it is now. @each returns 0; 1 that
 * is enough; a negative errno, logged. */
static int read_letters(drmq_client *c,
                        const struct dead_topic *t,
                        int (*each)(const drmq_message *m, void *userdata),
                        void *userdata) {
        drmq_consumer *k = NULL;
        int n = 0, r;

        r = drmq_consumer_new(c, &k);
        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(k, true);
        if (r >= 0)
                r = drmq_consumer_set_wait_for_topic(k, false);
        if (r >= 0)
                r = drmq_consumer_set_out_of_range(k, DRMQ_OUT_OF_RANGE_BEGINNING);
        if (r >= 0)
                r = drmq_consumer_subscribe(k, t->name, NULL, 0, DRMQ_FROM_BEGINNING, 0);
        for (uint32_t i = 0; r >= 0 && i < t->n_partitions; i++)
                r = drmq_consumer_seek(k, t->name, i, t->first[i]);
        while (r >= 0 && interrupt_count() == 0) {
                r = n = drmq_consumer_poll(k, POLL_MESSAGES, POLL_USEC);
                if (r == 0 && drmq_consumer_is_at_end(k))
                        break;
                for (int i = 0; r >= 0 && i < n; i++) {
                        r = each(drmq_consumer_message(k, (size_t) i), userdata);
                        if (r != 0) {
                                drmq_consumer_free(k);
                                return r;
                        }
                }
        }
        drmq_consumer_free(k);
        return r < 0 && interrupt_count() == 0 ? connect_error(c, r, "Cannot read %s", t->name) : 0;
}

struct wanted {
        uint64_t partition, offset;
        uint64_t n; /* so many of the partition were seen */
};

static int is_wanted(const drmq_message *m, void *userdata) {
        struct wanted *w = userdata;
        uint64_t partition, offset, last;

        if (!header_number(m, DEAD_HEADER_PARTITION, &partition) || partition != w->partition)
                return 0;
        w->n++;
        if (!header_number(m, DEAD_HEADER_OFFSET, &offset))
                return 0;
        if (!header_number(m, DEAD_HEADER_LAST_OFFSET, &last))
                last = offset;
        return w->offset >= offset && w->offset <= last;
}

int dead_letters_find(drmq_client *c,
                      const char *group,
                      const char *topic,
                      uint32_t partition,
                      uint64_t offset,
                      uint64_t *ret_n) {
        struct wanted w = { .partition = partition, .offset = offset };
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        int r;

        r = dead_topic_of(&t, group, topic);
        if (r < 0)
                return r;
        r = dead_topic_look(c, &t);
        if (r >= 0) {
                memset(t.first,
                       0,
                       t.n_partitions * sizeof(t.first[0])); /* also what was sent back */
                r = read_letters(c, &t, is_wanted, &w);
        } else if (r == -ENOENT)
                r = 0; /* there are none, or no more */
        else
                (void) connect_error(c, r, "Cannot search for the message in %s", t.name);
        if (r >= 0)
                *ret_n = w.n;
        return r;
}

/* ---- Show ---- */

static const struct output_column letter_columns[] = {
        { NULL, "partition", OUTPUT_NUMBER },
        { NULL, "offset", OUTPUT_NUMBER },
        { "DEAD-LETTERED", "dead_time", OUTPUT_TIME },
        { "REASON", "why", OUTPUT_TEXT },
        { "PARTITION", "source_partition", OUTPUT_NUMBER },
        { "OFFSET", "source_offset", OUTPUT_NUMBER },
        { "DELIVERIES", "deliveries", OUTPUT_NUMBER },
        { "FAILURES", "failures", OUTPUT_NUMBER },
        { "KEY", "key", OUTPUT_TEXT },
        { "VALUE", "value", OUTPUT_TEXT },
        { NULL, "key_base64", OUTPUT_TEXT },
        { NULL, "value_base64", OUTPUT_TEXT },
        { "EXIT", "exit_status", OUTPUT_NUMBER },
        { "STDERR", "stderr", OUTPUT_TEXT },
        { NULL, "stderr_base64", OUTPUT_TEXT },
};

/* The index of EXIT. Scripts read VALUE as the last column, so a pipe gets none from here on. */
#define PIPED_COLUMNS 12u

struct show {
        const struct view *view;
        const struct dead_topic *letters;
        struct output_column columns[ELEMENTSOF(letter_columns)];
        struct output *output; /* what is not shown yet; NULL: nothing */
        size_t n_rows;
};

static int show_rows(struct show *s) {
        int r = s->output ? view_show(s->view, s->output) : 0;

        s->output = output_free(s->output);
        s->n_rows = 0;
        return r;
}

static void put_number(struct output *o, const drmq_message *m, const char *header) {
        uint64_t v;

        if (header_number(m, header, &v))
                output_number(o, v);
        else
                output_none(o);
}

/* What is not text, or has a NUL in it, has a column of its own. */
static bool is_text(const void *p, size_t n) {
        return p && utf8_is_valid(p, n) && !memchr(p, '\0', n);
}

/* Returns false if memory ran out. */
static bool put_bytes(struct output *o, const void *p, size_t n) {
        _cleanup_(mem_freep) char *text = is_text(p, n) ? mem_strndup(p, n) : NULL;

        output_text(o, text);
        return text || !is_text(p, n);
}

/* Returns false if memory ran out. */
static bool put_base64(struct output *o, const void *p, size_t n) {
        struct writer w;
        bool is_complete;

        if (!p || is_text(p, n)) {
                output_none(o);
                return true;
        }
        writer_init_memory(&w);
        writer_put_base64(&w, p, n);
        writer_put_byte(&w, '\0');
        is_complete = w.error == 0;
        output_text(o, is_complete ? (const char *) w.data : NULL);
        writer_done(&w);
        return is_complete;
}

/* Makes any bytes printable on one line. The output layer already replaces the C0 control characters. */
static bool put_printable(struct output *o, const uint8_t *p, size_t n) {
        const bool is_valid = is_text(p, n);
        _cleanup_(mem_freep) uint8_t *text = NULL;

        while (n > 0 && p[n - 1] == '\n')
                n--;
        text = n > 0 ? mem_alloc0(n + 1) : NULL;
        for (size_t i = 0; text && i < n; i++) {
                text[i] = !is_valid && (p[i] == 0 || p[i] >= 0x80) ? '?' : p[i];
                if (i > 0 && text[i - 1] == 0xc2 && text[i] < 0xa0) /* a C1 control character */
                        text[i - 1] = text[i] = ' ';
        }
        output_text(o, (const char *) text);
        return text || n == 0;
}

static bool put_stderr(const struct show *s, const drmq_message *m) {
        const void *text = NULL, *value;
        size_t n_text = 0, n_name, n_value;
        const char *name;

        for (size_t i = 0;
             !text && drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0;
             i++)
                if (n_name == strlen(DEAD_HEADER_STDERR) &&
                    memcmp(name, DEAD_HEADER_STDERR, n_name) == 0) {
                        text = value;
                        n_text = n_value;
                }
        return (s->view->form == OUTPUT_JSON ? put_bytes(s->output, text, n_text)
                                             : put_printable(s->output, text, n_text)) &&
               put_base64(s->output, text, n_text);
}

struct raw_batch {
        uint32_t partition;
        uint64_t offset;
        void *bytes;
        size_t n_bytes;
};

static int take_raw_batch(const drmq_message *m, void *userdata) {
        struct raw_batch *raw = userdata;
        const void *value;

        if (drmq_message_partition(m) != raw->partition)
                return 0;
        if (drmq_message_offset(m) != raw->offset)
                return 1; /* retention has removed it */
        value = drmq_message_value(m, &raw->n_bytes);
        if (!value)
                return 1;
        raw->bytes = mem_dup(value, raw->n_bytes);
        return raw->bytes ? 1 : log_oom();
}

/* Reads the value that @m refers to, if any. The caller frees ret->bytes. Return: >= 0; negative errno, logged. */
static int read_raw_batch(const struct show *s, const drmq_message *m, struct raw_batch *ret) {
        _cleanup_(mem_freep) uint64_t *first = NULL;
        struct dead_topic t = *s->letters;

        *ret = (struct raw_batch){ .partition = drmq_message_partition(m) };
        if (!header_number(m, DEAD_HEADER_RAW_OFFSET, &ret->offset) ||
            ret->partition >= t.n_partitions || ret->offset >= drmq_message_offset(m))
                return 0;
        t.first = first = mem_dup(t.end, t.n_partitions * sizeof(*first));
        if (!first)
                return log_oom();
        first[ret->partition] = ret->offset;
        return read_letters(s->view->client, &t, take_raw_batch, ret);
}

static int show_letter(const drmq_message *m, void *userdata) {
        _cleanup_(mem_freep) void *raw_bytes = NULL;
        _cleanup_(mem_freep) char *why = header_text(m, DEAD_HEADER_WHY);
        struct show *s = userdata;
        const void *key, *value;
        size_t n_key, n_value;
        uint64_t died_ms;
        struct raw_batch raw;
        struct output *o;
        int r;

        r = read_raw_batch(s, m, &raw);
        raw_bytes = raw.bytes;
        if (r < 0)
                return r;
        if (!s->output &&
            output_new(s->columns, ELEMENTSOF(s->columns), OUTPUT_ROWS, &s->output) < 0)
                return log_oom();
        o = s->output;
        key = drmq_message_key(m, &n_key);
        n_value = raw.n_bytes;
        value = raw_bytes ? raw_bytes : drmq_message_value(m, &n_value);
        output_number(o, drmq_message_partition(m));
        output_number(o, drmq_message_offset(m));
        if (header_number(m, DEAD_HEADER_TIME, &died_ms))
                output_time(o, (int64_t) MIN(died_ms, (uint64_t) INT64_MAX));
        else
                output_none(o);
        output_text(o, why);
        put_number(o, m, DEAD_HEADER_PARTITION);
        put_number(o, m, DEAD_HEADER_OFFSET);
        put_number(o, m, DEAD_HEADER_DELIVERIES);
        put_number(o, m, DEAD_HEADER_FAILURES);
        if (!put_bytes(o, key, n_key) || !put_bytes(o, value, n_value) ||
            !put_base64(o, key, n_key) || !put_base64(o, value, n_value))
                return log_oom();
        put_number(o, m, DEAD_HEADER_EXIT_STATUS);
        if (!put_stderr(s, m))
                return log_oom();
        return ++s->n_rows < SHOW_ROWS ? 0 : show_rows(s);
}

/* Its topic and how far it goes. Return: 0; -ENOENT there are none; negative errno; all but -ENOENT
 * logged. */
static int find_letters(const struct view *v, char **args, struct dead_topic *t) {
        int r;

        r = dead_topic_of(t, args[0], args[1]);
        if (r < 0)
                return r;
        r = dead_topic_look(v->client, t);
        return r < 0 && r != -ENOENT ? connect_error(v->client, r, "Cannot describe %s", t->name)
                                     : r;
}

int dlq_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        struct show s = { .view = userdata, .letters = &t };
        int r;

        (void) n_args;

        memcpy(s.columns, letter_columns, sizeof(s.columns));
        if (s.view->form == OUTPUT_PLAIN || (s.view->form == OUTPUT_AUTO && !isatty(STDOUT_FILENO)))
                for (size_t i = PIPED_COLUMNS; i < ELEMENTSOF(s.columns); i++)
                        s.columns[i].title = NULL;

        r = find_letters(s.view, args, &t);
        if (r == -ENOENT)
                return none_there(s.view, args[0], args[1]);
        if (r >= 0)
                r = read_letters(s.view->client, &t, show_letter, &s);
        if (r >= 0)
                r = show_rows(&s);
        output_free(s.output);
        return r;
}

/* ---- Redrive ---- */

struct redrive {
        const struct view *view;
        struct dead_topic *letters;
        drmq_member *member;
        /* Of the message at hand. */
        struct drmq_header *headers; /* grow(): mem_free() */
        size_t n_headers_allocated;
        char *names; /* the same */
        size_t n_names_allocated;
        usec_t begun_usec;
        uint64_t n_sent;
        uint64_t n_kept; /* undecodable batches */
        struct progress progress;
};

static bool says_how_it_died(const char *name, size_t n) {
        return n >= strlen(DEAD_HEADER_PREFIX) &&
               memcmp(name, DEAD_HEADER_PREFIX, strlen(DEAD_HEADER_PREFIX)) == 0;
}

/* Its headers, but for those that say how it died, unless @is_kept. */
static int
copy_headers(struct redrive *d, const drmq_message *m, bool is_kept, struct drmq_outgoing *out) {
        size_t n_bytes = 0, n_name, n_value;
        const void *value;
        const char *name;
        char *at;

        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++)
                n_bytes += n_name + 1;
        if (!grow(d->headers, d->n_headers_allocated, drmq_message_n_headers(m) + 1) ||
            !grow(d->names, d->n_names_allocated, n_bytes + 1))
                return -ENOMEM;

        at = d->names;
        for (size_t i = 0; drmq_message_header(m, i, &name, &n_name, &value, &n_value) >= 0; i++) {
                if (!is_kept && says_how_it_died(name, n_name))
                        continue;
                d->headers[out->n_headers++] = (struct drmq_header){
                        .name = memcpy(at, name, n_name),
                        .value = value,
                        .value_size = n_value,
                };
                at += n_name;
                *at++ = '\0';
        }
        out->headers = d->headers;
        return 0;
}

/* Replaces the value of @out, which is too large to send, with a reference to the letter that holds it. */
static int
ack_with_reference(struct redrive *d, const struct drmq_lease *lease, struct drmq_outgoing out) {
        char offset[sizeof("18446744073709551615")];

        (void) snprintf(offset, sizeof(offset), "%" PRIu64, lease->offset);
        /* copy_headers() leaves room for one more. */
        d->headers[out.n_headers++] = (struct drmq_header){
                .name = DEAD_HEADER_RAW_OFFSET,
                .value = offset,
                .value_size = strlen(offset),
        };
        out.value = NULL;
        out.value_size = 0;
        return drmq_member_ack_with(d->member, lease, &out, 1);
}

/* Both are in one entry: the copy, and that it was made. An undecodable batch is not a message that a worker
 * could process. It is copied to the end of the dead-letter topic instead, where it stays visible. */
static int send_back(struct redrive *d, const drmq_message *m, const struct drmq_lease *lease) {
        _cleanup_(mem_freep) char *why = header_text(m, DEAD_HEADER_WHY);
        const bool is_kept = why && streq(why, DEAD_WHY_UNDECODABLE);
        struct drmq_outgoing out = {
                .topic = is_kept ? d->letters->name : d->letters->topic,
                .partition = drmq_message_partition(m),
                .timestamp_ms = drmq_message_timestamp_ms(m),
        };
        uint64_t partition;
        int r;

        if (!is_kept && header_number(m, DEAD_HEADER_PARTITION, &partition) &&
            partition < UINT32_MAX)
                out.partition = (uint32_t) partition;
        out.key = drmq_message_key(m, &out.key_size);
        out.value = drmq_message_value(m, &out.value_size);
        r = copy_headers(d, m, is_kept, &out);
        if (r < 0)
                return log_oom();
        r = drmq_member_ack_with(d->member, lease, &out, 1);
        if (r == -EMSGSIZE && is_kept)
                r = ack_with_reference(d, lease, out);
        if (r == -ESTALE)
                return 0; /* another redrive has it */
        if (r < 0)
                return interrupt_count() > 0
                               ? 0
                               : connect_error(d->view->client,
                                               r,
                                               "Cannot send offset %" PRIu64 " of %s back to %s",
                                               drmq_message_offset(m),
                                               d->letters->name,
                                               out.topic);
        d->n_kept += is_kept;
        d->n_sent += !is_kept;
        progress_update(&d->progress,
                        &(struct progress_state){ .n = d->n_sent, .done = d->n_sent });
        return 0;
}

/* Waits until the next one may go; keeps the lease on it. */
static int pace(struct redrive *d) {
        const double rate = d->view->rate;
        usec_t due;

        if (rate <= 0)
                return 0;
        due = usec_add(d->begun_usec, (usec_t) ((double) d->n_sent * (double) USEC_PER_SEC / rate));
        for (;;) {
                usec_t now = now_monotonic_usec();
                int r;

                if (now >= due || interrupt_count() > 0)
                        return 0;
                r = interrupt_wait(-EBADF, -EBADF, MIN(due - now, USEC_PER_SEC));
                if (r >= 0)
                        r = drmq_client_dispatch(d->view->client);
                if (r < 0)
                        return connect_error(d->view->client, r, "Cannot wait");
        }
}

/* Whether something that was there at the beginning is not back yet. */
static int is_unfinished(struct redrive *d, const uint64_t *end, uint32_t n) {
        int r = dead_topic_look(d->view->client, d->letters);

        if (r == -ENOENT)
                return 0; /* purged meanwhile */
        if (r < 0)
                return connect_error(d->view->client, r, "Cannot describe %s", d->letters->name);
        for (uint32_t i = 0; i < n; i++)
                if (d->letters->first[i] < end[i])
                        return 1;
        return 0;
}

/* What was there when it began. What fails again comes behind that, and waits for the next time. */
static int redrive_all(struct redrive *d) {
        const uint32_t n_partitions = d->letters->n_partitions;
        _cleanup_(mem_freep) uint64_t *end =
                mem_dup(d->letters->end, n_partitions * sizeof(uint64_t));
        int r;

        if (!end)
                return log_oom();
        while (interrupt_count() == 0) {
                const drmq_message *m;
                struct drmq_lease lease;

                r = drmq_member_poll(d->member, 1, POLL_USEC);
                if (r < 0)
                        return interrupt_count() > 0 ? 0
                                                     : connect_error(d->view->client,
                                                                     r,
                                                                     "Cannot read %s",
                                                                     d->letters->name);
                if (r == 0) {
                        r = is_unfinished(d, end, n_partitions);
                        if (r <= 0)
                                return r;
                        continue;
                }
                m = drmq_member_message(d->member, 0);
                drmq_member_lease(d->member, 0, &lease);
                if (drmq_message_partition(m) >= n_partitions ||
                    drmq_message_offset(m) >= end[drmq_message_partition(m)]) {
                        /* It came later: only such are left in its partition, or others have them. */
                        (void) drmq_member_release(d->member, &lease, 1);
                        r = is_unfinished(d, end, n_partitions);
                        if (r <= 0)
                                return r;
                        continue;
                }
                r = pace(d);
                if (r >= 0 && interrupt_count() == 0)
                        r = send_back(d, m, &lease);
                if (r < 0)
                        return r;
        }
        return 0;
}

struct other_groups {
        char text[OTHER_GROUPS_NAMED_MAX * (TOPIC_NAME_MAX + sizeof(" (standalone), "))];
        char last[TOPIC_NAME_MAX + 1];
        size_t n;
};

/* The broker lists a group once for each partition, in order. */
static void other_groups_add(struct other_groups *o, const char *group, const char *suffix) {
        size_t at = strlen(o->text);

        if (streq(group, o->last))
                return;
        (void) snprintf(o->last, sizeof(o->last), "%s", group);
        if (o->n++ < OTHER_GROUPS_NAMED_MAX)
                (void) snprintf(o->text + at,
                                sizeof(o->text) - at,
                                "%s%s%s",
                                at > 0 ? ", " : "",
                                o->last,
                                suffix);
}

/* Redriven messages are new messages in the topic, so every reader gets them. Return: 0; negative errno, logged. */
static int warn_of_other_groups(drmq_client *c, const struct dead_topic *t) {
        const struct drmq_group_position *positions;
        const struct drmq_group_info *groups;
        struct other_groups others = {};
        char more[40] = "";
        size_t n;
        int r;

        r = drmq_groups(c, /* group= */ NULL, /* with_members= */ false, &groups, &n);
        if (r < 0)
                return connect_error(c, r, "Cannot list the groups that read %s", t->topic);
        for (size_t i = 0; i < n; i++)
                if (streq(groups[i].topic, t->topic) && !streq(groups[i].group, t->group))
                        other_groups_add(&others, groups[i].group, "");

        r = drmq_group_positions(c, /* group= */ NULL, &positions, &n);
        if (r < 0)
                return connect_error(c, r, "Cannot list the groups that read %s", t->topic);
        others.last[0] = '\0';
        for (size_t i = 0; i < n; i++)
                if (streq(positions[i].topic, t->topic))
                        other_groups_add(&others, positions[i].group, " (standalone)");

        if (others.n > OTHER_GROUPS_NAMED_MAX)
                (void) snprintf(
                        more, sizeof(more), " and %zu more", others.n - OTHER_GROUPS_NAMED_MAX);
        if (others.n > 0)
                log_warning(
                        "Other groups that read %s also receive the redriven messages, even if they had already finished them: %s%s",
                        t->topic,
                        others.text,
                        more);
        return 0;
}

int dlq_redrive(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        struct redrive d = {
                .view = userdata,
                .letters = &t,
                .begun_usec = now_monotonic_usec(),
        };
        int r;

        (void) n_args;

        r = find_letters(d.view, args, &t);
        if (r == -ENOENT)
                return none_there(d.view, args[0], args[1]);
        if (r < 0 || t.n_left == 0)
                return r;

        r = warn_of_other_groups(d.view->client, &t);
        if (r < 0)
                return r;

        progress_init(&d.progress, PROGRESS_ON_TERMINAL, "messages", t.n_left);
        r = drmq_member_new(d.view->client, REDRIVE_GROUP, &d.member);
        if (r >= 0)
                r = drmq_member_set_window(d.member, REDRIVE_WINDOW);
        if (r >= 0)
                r = drmq_member_set_tries(d.member,
                                          UINT32_MAX); /* nothing dies of being sent back */
        if (r >= 0)
                r = drmq_member_subscribe(d.member, t.name, DRMQ_FROM_BEGINNING, 0);
        if (r < 0)
                (void) connect_error(d.view->client, r, "Cannot read %s", t.name);
        else
                r = redrive_all(&d);
        progress_finish(&d.progress, &(struct progress_state){ .n = d.n_sent, .done = d.n_sent });
        drmq_client_resume(d.view->client); /* to say goodbye */
        drmq_member_free(d.member);
        mem_free(d.headers);
        mem_free(d.names);
        if (r < 0)
                return r;
        if (d.n_kept > 0)
                log_warning("%" PRIu64
                            " undecodable %s cannot be redriven. Get the raw bytes with: "
                            "drmqctl dlq show %s %s --json",
                            d.n_kept,
                            d.n_kept == 1 ? "batch" : "batches",
                            t.group,
                            t.topic);
        if (interrupt_count() == 0 && d.n_kept == 0)
                return EXIT_DONE;
        log_error("%" PRIu64 " %s redriven; the rest remain in the dead-letter topic",
                  d.n_sent,
                  plural(d.n_sent, "message was", "messages were"));
        return EXIT_PARTLY;
}

/* ---- Purge ---- */

int dlq_purge(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        const struct view *v = userdata;
        int r;

        (void) n_args;

        r = find_letters(v, args, &t);
        if (r == -ENOENT)
                return none_there(v, args[0], args[1]);
        if (r < 0)
                return r;
        r = view_confirm(v,
                         "Delete %" PRIu64 " dead %s of group %s for topic %s?",
                         t.n_left,
                         plural(t.n_left, "letter", "letters"),
                         args[0],
                         args[1]);
        if (r != 0)
                return r;
        r = drmq_topic_delete(v->client, t.name);
        return r < 0 && r != -ENOENT ? connect_error(v->client, r, "Cannot delete %s", t.name)
                                     : EXIT_DONE;
}
