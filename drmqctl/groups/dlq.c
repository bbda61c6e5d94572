/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl dlq: lists, shows, redrives and purges dead letters. lib/dlq has the logic. */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/jobs/results.h"
#include "api/jobs/unjoined.h"
#include "api/queues.h"
#include "api/topics.h"
#include "base/map.h"
#include "base/runs.h"
#include "base/text/job-result.h"
#include "base/text/plural.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/rate.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/writer.h"
#include "dlq/job-text.h"
#include "dlq/redrive.h"
#include "dlq/watch.h"
#include "drmqctl/groups/dlq-filter.h"
#include "drmqctl/groups/dlq.h"
#include "drmqctl/view.h"

static double arg_rate;
static bool arg_all_groups;

/* Rows that are shown together. */
#define SHOW_ROWS 1000u
/* A redrive names this many of the letters that it skips. */
#define SKIPPED_NAMED_MAX 20u

/* ---- Their topics ---- */

/* Return: 0; -EINVAL, logged; -ENOMEM, logged. */
static int dead_topic_of(struct dead_topic *t, const char *group, const char *topic) {
        *t = (struct dead_topic){};
        if (!group_name_is_valid(group))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, group);
        if (!topic_name_is_valid(topic))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, topic);
        return dead_topic_init_for(t, group, topic) < 0 ? log_oom() : 0;
}

int none_there(const struct view *v, const char *group, const char *topic) {
        const int r = group_has_consumed(v->client, group, topic);

        if (r < 0)
                return connect_error(v->client, r, "Cannot look for dead letters");
        if (r > 0)
                return EXIT_DONE;
        if (topic && group_has_consumed(v->client, group, /* topic= */ NULL) != 0)
                log_error("Group %s has never consumed topic %s", group, topic);
        else
                log_error("Group %s does not exist", group);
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

/* The distinct groups of a topic. */
struct group_names {
        char first[TOPIC_NAME_MAX + 1], second[TOPIC_NAME_MAX + 1];
        bool has_hidden;
};

static void add_group_name(const char *group, void *userdata) {
        struct group_names *g = userdata;

        if (!group)
                g->has_hidden = true;
        else if (!streq(group, g->first))
                (void) snprintf(g->first[0] ? g->second : g->first, sizeof(g->first), "%s", group);
}

/* Finds the groups of a topic. Its dead-letter topics are searched too, because they can outlast
 * both their group and the topic. Return: 0; negative errno, logged. */
static int find_group_names(drmq_client *c, const char *topic, struct group_names *ret) {
        const struct drmq_topic_info *info;
        struct dead_topic *letters = nullptr;
        size_t n = 0;
        int r;

        r = find_topics(c, /* group= */ nullptr, topic, &letters, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++) {
                add_group_name(letters[i].group, ret);
                dead_topic_done(&letters[i]);
        }
        mem_free(letters);

        r = client_topic_describe(c, topic, add_group_name, ret, &info);
        if (r >= 0 && !ret->first[0])
                r = client_declared_group(c, topic, ret->first, sizeof(ret->first));
        if (r >= 0 && !ret->first[0])
                r = client_guessed_group(c, topic, ret->first, sizeof(ret->first));
        return r >= 0 || (r == -ENOENT && n > 0)
                       ? 0
                       : connect_error(c, r, "Cannot find the group of %.249s", topic);
}

static bool is_queue(drmq_client *c, const char *topic) {
        const struct drmq_topic_usage *usage;
        size_t n;

        return drmq_topics_usage(c, topic, &usage, &n) >= 0 &&
               usage->settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED;
}

static int complete(const struct view *v, bool may_assume, char ***args, size_t *n_args) {
        static struct group_names groups;
        static char *queue[2];
        char *topic = (*args)[0];
        int r;

        if (*n_args > 1)
                return 0;
        r = find_group_names(v->client, topic, &groups);
        if (r < 0)
                return r;
        if (groups.second[0]) {
                log_error(
                        "Topic %s has several groups, such as %s and %s. Name one of them before the topic",
                        topic,
                        groups.first,
                        groups.second);
                return EXIT_USAGE;
        }
        if (groups.has_hidden) {
                log_error(
                        "Topic %s has a group that you may not see. Name your group before the topic",
                        topic);
                return EXIT_USAGE;
        }
        /* The nodes assume this group until a worker joins the queue. */
        if (!groups.first[0] && may_assume && is_queue(v->client, topic))
                strcpy(groups.first, RESULT_GROUP_DEFAULT);
        if (!groups.first[0]) {
                log_error("Topic %s has no group, because no worker has joined it yet", topic);
                return EXIT_FAILED;
        }
        queue[0] = groups.first;
        queue[1] = topic;
        *args = queue;
        *n_args = ELEMENTSOF(queue);
        return 0;
}

int complete_queue(const struct view *v, char ***args, size_t *n_args) {
        return complete(v, /* may_assume= */ false, args, n_args);
}

int complete_awaited_queue(const struct view *v, char ***args, size_t *n_args) {
        return complete(v, /* may_assume= */ true, args, n_args);
}

/* Whether the only argument of dlq list is a topic. If a group has the same name, the argument
 * means the group. */
static bool is_only_topic(drmq_client *c, const char *name) {
        struct drmq_topic_info *info;

        return group_has_consumed(c, name, /* topic= */ nullptr) == 0 &&
               client_find_topic(c, name, &info) >= 0;
}

static int dlq_list(char **args, size_t n_args, void *userdata) {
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
        if (r >= 0 && n == 0 && n_args == 1 && is_only_topic(v->client, args[0])) {
                topics = mem_free(topics);
                r = find_topics(v->client, /* group= */ nullptr, args[0], &topics, &n);
        } else if (r >= 0 && n == 0 && n_args > 0)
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

struct reading {
        dead_letter_visitor_t each;
        void *userdata;
        int error; /* of each(), which has logged it */
};

static int visit_letter(const drmq_message *m, void *userdata) {
        struct reading *reading = userdata;
        const int r = interrupt_count() > 0 ? -ECANCELED : reading->each(m, reading->userdata);

        if (r < 0 && interrupt_count() == 0)
                reading->error = r;
        return r;
}

/* Logs an error of dead_letters_read(). */
static int read_result(drmq_client *c, const struct dead_topic *t, int r) {
        if (r >= 0)
                return r;
        if (interrupt_count() > 0)
                return log_error_errno(-ECANCELED, "Interrupted before the end of %s", t->name);
        return connect_error(c, r, "Cannot read %s", t->name);
}

/* Like dead_letters_read(), but every error is logged. */
static int read_letters(drmq_client *c,
                        const struct dead_topic *t,
                        dead_letter_visitor_t each,
                        void *userdata) {
        struct reading reading = { .each = each, .userdata = userdata };
        const int r = dead_letters_read(c, t, visit_letter, &reading);

        return reading.error < 0 ? reading.error : read_result(c, t, r);
}

int dead_letters_find(drmq_client *c,
                      const char *group,
                      const char *topic,
                      uint32_t partition,
                      uint64_t offset,
                      struct dead_match *ret) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        int r;

        r = dead_topic_of(&t, group, topic);
        if (r < 0)
                return r;
        r = dead_topic_look(c, &t);
        *ret = (struct dead_match){};
        if (r == -ENOENT)
                return 0; /* there are none, or no more */
        if (r < 0)
                return connect_error(c, r, "Cannot search for the message in %s", t.name);
        return read_result(c, &t, dead_letters_search(c, &t, partition, offset, UINT64_MAX, ret));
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
        { "ERROR", "error", OUTPUT_TEXT },
        { NULL, "error_base64", OUTPUT_TEXT },
        { "EXIT", "exit_status", OUTPUT_NUMBER },
        { "STDERR", "stderr", OUTPUT_TEXT },
        { NULL, "stderr_base64", OUTPUT_TEXT },
        { NULL, "job", OUTPUT_TEXT },
        { "ID", "id", OUTPUT_TEXT },
        { "TASK", "task", OUTPUT_TEXT },
};

/* The index of ERROR. Scripts read VALUE as the last column, so a pipe gets none from here on. */
#define PIPED_COLUMNS 12u

/* The ids of this many letters are shown. */
#define NAMED_MAX 100000u

struct named_job {
        struct map_node node;
        struct drmq_job_id job;
        char id[];
};

struct show {
        struct map ids; /* struct named_job */
        const struct view *view;
        const struct dead_topic *letters;
        struct failure_filter filter;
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

        if (dead_header_number(m, header, &v))
                output_number(o, v);
        else
                output_none(o);
}

/* What is not text, or has a NUL in it, has a column of its own. */
static bool is_text(const void *p, size_t n) {
        return p && utf8_is_valid(p, n) && !memchr(p, '\0', n);
}

bool put_bytes(struct output *o, const void *p, size_t n) {
        _cleanup_(mem_freep) char *text = is_text(p, n) ? mem_strndup(p, n) : NULL;

        output_text(o, text);
        return text || !is_text(p, n);
}

bool put_base64(struct output *o, const void *p, size_t n) {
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

bool put_printable(struct output *o, const uint8_t *p, size_t n) {
        const bool is_valid = is_text(p, n);
        _cleanup_(mem_freep) uint8_t *text = NULL;

        while (n > 0 && p[n - 1] == '\n')
                n--;
        text = n > 0 ? mem_alloc0(n + 1) : NULL;
        for (size_t i = 0; text && i < n; i++)
                text[i] = !is_valid && (p[i] == 0 || p[i] >= 0x80) ? '?' : p[i];
        output_text(o, (const char *) text);
        return text || n == 0;
}

/* Returns the value of a header that describes the failure, or NULL. */
static const void *find_header(const drmq_message *m, const char *wanted, size_t *ret_size) {
        const void *value;
        const char *name;
        size_t n_name;

        for (size_t i = dead_headers_start(m);
             drmq_message_header(m, i, &name, &n_name, &value, ret_size) >= 0;
             i++)
                if (value && n_name == strlen(wanted) && memcmp(name, wanted, n_name) == 0)
                        return value;
        *ret_size = 0;
        return NULL;
}

/* Adds the cells for a header that can hold any bytes: as text, and as base64. A table gets only the line with the error. */
static bool put_header(const struct show *s, const drmq_message *m, const char *wanted) {
        size_t n_text;
        const void *text = find_header(m, wanted, &n_text);

        if (text && s->view->form != OUTPUT_JSON)
                text = job_error_line(
                        text, &n_text, /* is_output= */ streq(wanted, DEAD_HEADER_STDERR));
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
        if (!dead_header_number(m, DEAD_HEADER_RAW_OFFSET, &ret->offset) ||
            ret->partition >= t.n_partitions || ret->offset >= drmq_message_offset(m))
                return 0;
        t.mixed_end = NULL; /* the letter with the bytes counts as redriven */
        t.first = first = mem_dup(t.end, t.n_partitions * sizeof(*first));
        if (!first)
                return log_oom();
        first[ret->partition] = ret->offset;
        return read_letters(s->view->client, &t, take_raw_batch, ret);
}

static int named_compare(const void *key, const struct map_node *n) {
        const struct drmq_job_id *a = key, *b = &CONTAINER_OF(n, struct named_job, node)->job;

        return CMP(a->partition, b->partition) ?: CMP(a->offset, b->offset);
}

/* Loads the jobs' ids from the list of dead jobs, because a dead letter does not contain its job's
 * id. If the user may not see that list, the ids stay unknown. */
static void load_ids(struct show *s) {
        struct job_list_extras extras = {};
        struct drmq_job_cursor cursor = {};
        const struct drmq_job *jobs;
        int r = 1;

        for (size_t n = 0, n_seen = 0; r > 0 && n_seen < NAMED_MAX; n_seen += n) {
                r = client_list_jobs(s->view->client,
                                     s->letters->group,
                                     s->letters->topic,
                                     DRMQ_JOB_DEAD,
                                     &cursor,
                                     DRMQ_JOBS_PAGE_MAX,
                                     &jobs,
                                     &n,
                                     &extras);
                for (size_t i = 0; r >= 0 && i < n; i++) {
                        const struct run_text id = run_text_of(extras.jobs[i].id);
                        struct named_job *x = id.n > 0 ? mem_alloc0(sizeof(*x) + id.n + 1) : NULL;

                        if (!x)
                                continue;
                        x->job = jobs[i].id;
                        memcpy(x->id, id.p, id.n);
                        if (map_insert(&s->ids, &x->job, &x->node, /* ret_existing= */ NULL) < 0)
                                mem_free(x);
                }
        }
}

static void put_names(const struct show *s, const drmq_message *m) {
        const struct run_text task = message_run_name(m).task;
        uint64_t partition = 0, offset = 0;
        const bool has_job = dead_header_number(m, DEAD_HEADER_PARTITION, &partition) &&
                             dead_header_number(m, DEAD_HEADER_OFFSET, &offset);
        const struct drmq_job_id job = { (uint32_t) partition, offset };
        const struct map_node *n = has_job ? map_find(&s->ids, &job) : NULL;
        char text[RUN_TEXT_MAX + 1];

        output_text(s->output, has_job ? job_id_format(job, text) : NULL);
        output_text(s->output, n ? CONTAINER_OF(n, struct named_job, node)->id : NULL);
        output_text(s->output, task.n > 0 ? run_text_format(task, text, sizeof(text)) : NULL);
}

/* Whether the letter matches the filter. Its fields are built as a node lists them for dlq delete,
 * so that dlq show and dlq delete select the same letters. */
static bool is_selected(const struct show *s, const drmq_message *m) {
        struct drmq_job job = { .exit_status = -1 };
        char task[RUN_TEXT_MAX + 1];
        uint64_t status, died_ms = 0;

        job.error = find_header(m, DEAD_HEADER_STDERR, &job.error_size)
                            ?: find_header(m, DEAD_HEADER_REASON, &job.error_size);
        job.error_size = MIN(job.error_size, (size_t) DRMQ_FAILURE_TEXT_MAX);
        if (dead_header_number(m, DEAD_HEADER_EXIT_STATUS, &status))
                job.exit_status = (int) MIN(status, (uint64_t) INT32_MAX);
        (void) dead_header_number(m, DEAD_HEADER_TIME, &died_ms);
        run_text_format(message_run_name(m).task, task, sizeof(task));
        return failure_filter_matches(
                &s->filter, &job, task, (int64_t) MIN(died_ms, (uint64_t) INT64_MAX));
}

static int show_letter(const drmq_message *m, void *userdata) {
        _cleanup_(mem_freep) void *raw_bytes = NULL;
        _cleanup_(mem_freep) char *why = dead_header_text(m, DEAD_HEADER_WHY);
        struct show *s = userdata;
        const void *key, *value;
        size_t n_key, n_value;
        uint64_t died_ms;
        struct raw_batch raw;
        struct output *o;
        int r;

        if (!is_selected(s, m))
                return 0;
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
        if (dead_header_number(m, DEAD_HEADER_TIME, &died_ms))
                output_time(o, (int64_t) MIN(died_ms, (uint64_t) INT64_MAX));
        else
                output_none(o);
        output_text(o, why);
        put_number(o, m, DEAD_HEADER_PARTITION);
        put_number(o, m, DEAD_HEADER_OFFSET);
        put_number(o, m, DEAD_HEADER_DELIVERIES);
        put_number(o, m, DEAD_HEADER_FAILURES);
        if (!put_bytes(o, key, n_key) || !put_bytes(o, value, n_value) ||
            !put_base64(o, key, n_key) || !put_base64(o, value, n_value) ||
            !put_header(s, m, DEAD_HEADER_REASON))
                return log_oom();
        put_number(o, m, DEAD_HEADER_EXIT_STATUS);
        if (!put_header(s, m, DEAD_HEADER_STDERR))
                return log_oom();
        put_names(s, m);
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

static int dlq_show(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        struct show s = { .view = userdata, .letters = &t };
        int r;

        r = dlq_filter_get(&s.filter) ?: complete_queue(s.view, &args, &n_args);
        if (r != 0)
                return r;
        memcpy(s.columns, letter_columns, sizeof(s.columns));
        if (s.view->form == OUTPUT_PLAIN || (s.view->form == OUTPUT_AUTO && !isatty(STDOUT_FILENO)))
                for (size_t i = PIPED_COLUMNS; i < ELEMENTSOF(s.columns); i++)
                        s.columns[i].title = NULL;

        r = find_letters(s.view, args, &t);
        if (r == -ENOENT)
                return none_there(s.view, args[0], args[1]);
        map_init(&s.ids, named_compare);
        if (r >= 0 && s.columns[PIPED_COLUMNS].title)
                load_ids(&s);
        if (r >= 0)
                r = read_letters(s.view->client, &t, show_letter, &s);
        MAP_FOREACH(&s.ids, n) {
                map_remove(&s.ids, n);
                mem_free(n);
        }
        if (r >= 0 || r == -ECANCELED)
                r = show_rows(&s) ?: MIN(r, 0);
        output_free(s.output);
        return r;
}

/* ---- Redrive ---- */

/* Waits until the next one may go; keeps the lease on it. */
static int pace(const struct view *v, usec_t begun_usec, uint64_t n_sent) {
        const double rate = arg_rate;
        usec_t due;

        if (rate <= 0)
                return 0;
        due = usec_add(begun_usec, (usec_t) ((double) n_sent * (double) USEC_PER_SEC / rate));
        for (;;) {
                usec_t now = now_monotonic_usec();
                int r;

                if (now >= due || interrupt_count() > 0)
                        return 0;
                r = interrupt_wait(-EBADF, -EBADF, MIN(due - now, USEC_PER_SEC));
                if (r >= 0)
                        r = drmq_client_dispatch(v->client);
                if (r < 0)
                        return connect_error(v->client, r, "Cannot wait");
        }
}

static int redrive_all(struct redrive *d, const struct view *v, struct progress *progress) {
        /* With a rate, a commit has the letters of about 10 ms. */
        const uint64_t n_max = arg_rate > 0 ? 1 + (uint64_t) MIN(arg_rate / 100, 1e3) : UINT64_MAX;
        const usec_t begun_usec = now_monotonic_usec();

        while (interrupt_count() == 0) {
                int r = redrive_next(d, n_max, USEC_INFINITY);

                if (r <= 0)
                        return interrupt_count() > 0 ? 0 : read_result(v->client, d->letters, r);
                r = pace(v, begun_usec, d->n_sent);
                if (r < 0 || interrupt_count() > 0)
                        return r;
                r = redrive_send(d);
                if (r < 0 && interrupt_count() == 0)
                        return connect_error(v->client,
                                             r,
                                             "Cannot send offset %" PRIu64 " of %s back to %s",
                                             d->lease.offset,
                                             d->letters->name,
                                             d->destination);
                if (r > 0 && d->n_skipped <= SKIPPED_NAMED_MAX) {
                        progress_clear(progress);
                        log_warning("Skipping offset %" PRIu64 " of %s/%" PRIu32 ": %s",
                                    d->lease.offset,
                                    d->letters->name,
                                    d->partition,
                                    d->why_skipped);
                }
                progress_update(progress,
                                &(struct progress_state){ .n = d->n_sent, .done = d->n_sent });
        }
        return 0;
}

static int dlq_redrive(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        const struct view *v = userdata;
        struct progress progress;
        bool can_retry = false;
        struct redrive d;
        int r;

        r = complete_queue(v, &args, &n_args);
        if (r != 0)
                return r;
        r = find_letters(v, args, &t);
        if (r == -ENOENT)
                return none_there(v, args[0], args[1]);
        if (r < 0 || t.n_left == 0)
                return r;

        r = arg_all_groups ? 0 : redrive_check(v->client, &t, &can_retry);
        if (r == -EBUSY && !can_retry)
                return log_error_errno(
                        r,
                        "Cannot redrive to %s. %s. Use --all-groups to append them for every group",
                        t.topic,
                        drmq_client_error(v->client));
        if (r == -EBUSY)
                return log_error_errno(
                        r,
                        "Cannot redrive to %s. %s. Use 'drmqctl dlq retry %s %s' to queue the jobs for this group only, or --all-groups to append them for every group",
                        t.topic,
                        drmq_client_error(v->client),
                        t.group,
                        t.topic);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", t.topic);

        progress_init(&progress, PROGRESS_ON_TERMINAL, "messages", t.n_left);
        r = redrive_begin(&d, v->client, &t);
        if (r < 0)
                (void) connect_error(v->client, r, "Cannot read %s", t.name);
        else
                r = redrive_all(&d, v, &progress);
        progress_finish(&progress, &(struct progress_state){ .n = d.n_sent, .done = d.n_sent });
        drmq_client_resume(v->client); /* to say goodbye */
        redrive_done(&d);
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
        if (d.n_skipped > 0)
                log_warning("%" PRIu64 " dead %s skipped",
                            d.n_skipped,
                            plural(d.n_skipped, "letter was", "letters were"));
        if (interrupt_count() == 0 && d.n_kept == 0 && d.n_skipped == 0)
                return EXIT_DONE;
        log_error("%" PRIu64 " %s redriven; the rest remain in the dead-letter topic",
                  d.n_sent,
                  plural(d.n_sent, "message was", "messages were"));
        return EXIT_PARTLY;
}

/* ---- Purge ---- */

static int dlq_purge(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        const struct view *v = userdata;
        int r;

        r = complete_queue(v, &args, &n_args);
        if (r != 0)
                return r;
        r = find_letters(v, args, &t);
        if (r == -ENOENT)
                return none_there(v, args[0], args[1]);
        if (r < 0)
                return r;
        r = view_confirm("Delete %" PRIu64 " dead %s of group %s for topic %s?",
                         t.n_left,
                         plural(t.n_left, "letter", "letters"),
                         args[0],
                         args[1]);
        if (r != 0)
                return r;
        const int watched = dead_topic_is_watched(v->client, t.name);

        r = watched < 0 ? watched : drmq_topic_delete(v->client, t.name);
        if (r < 0 && r != -ENOENT)
                return connect_error(v->client, r, "Cannot delete %s", t.name);
        r = watched ? dead_topic_watch(v->client, t.name, /* with_existing= */ true) : 0;
        if (r < 0 && r != -ENOENT)
                return connect_error(v->client, r, "%s " DEAD_WATCH_LOST_TEXT, t.name);
        return EXIT_DONE;
}

static int errors(char **args, size_t n_args, void *userdata) {
        return complete_queue(userdata, &args, &n_args) ?: dlq_errors(args, n_args, userdata);
}

static int parse_rate(const struct options *o, _unused_ int key, const char *value) {
        return options_rate(o, value, &arg_rate);
}

static const struct verb_option redrive_options[] = {
        { "rate", "N[/s|/min|/h]", "maximum message rate", .parse = parse_rate },
        { "all-groups",
          NULL,
          "allow other groups, and a compacted topic",
          .flag = &arg_all_groups },
        {},
};

const struct verb dlq_verbs[] = {
        { "dlq list",
          "[GROUP [TOPIC]]",
          "count dead letters by group and topic",
          dlq_list,
          .example = "dlq list billing",
          .details = "A single argument can also be a topic, unless a group has that name." },
        { "dlq errors",
          "[GROUP] TOPIC",
          "count dead letters by their error",
          errors,
          .example = "dlq errors billing orders --since 2h",
          .completes = "GROUP|TOPIC TOPIC",
          .details = "dlq show, dlq retry and dlq delete take the same options.",
          .option_at = dlq_filter_option_at },
        { "dlq show",
          "[GROUP] TOPIC",
          "show dead letters and why they failed",
          dlq_show,
          .example = "dlq show billing orders",
          .completes = "GROUP|TOPIC TOPIC",
          .details =
                  "With a filter, it shows the letters that dlq retry or dlq delete would change. jobs show prints a whole traceback.",
          .option_at = dlq_filter_option_at },
        { "dlq redrive",
          "[GROUP] TOPIC",
          "append each dead letter to its topic once, as a new message",
          dlq_redrive,
          .example = "dlq redrive billing orders --rate 100/s",
          .completes = "GROUP|TOPIC TOPIC",
          .details = "Groups that had already finished these messages process them a second time, "
                     "and in a compacted topic they replace newer values. Both need --all-groups. "
                     "dlq retry sends to one group only.",
          .options = redrive_options },
        { "dlq purge",
          "[GROUP] TOPIC",
          "delete dead letters",
          dlq_purge,
          .example = "dlq purge billing orders",
          .completes = "GROUP|TOPIC TOPIC",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .options = yes_options },
        {},
};
