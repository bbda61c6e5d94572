/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl topics: list, create, describe, alter, delete. */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/topic-list.h"
#include "drmqctl/view.h"

/* Names in one request. */
#define CREATE_MAX 1000u

int topics_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITIONS", "partitions", OUTPUT_NUMBER },
                { "CREATED", "created", OUTPUT_TIME },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_topic_info *topics;
        size_t n;
        int r;

        (void) args;
        (void) n_args;

        r = drmq_topics_list(v->client, &topics, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list topics");
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < n; i++) {
                output_text(o, topics[i].name);
                output_number(o, topics[i].n_partitions);
                output_time(o, topics[i].created_ms);
        }
        return view_show(v, o);
}

static struct output *partition_rows(const struct drmq_topic_info *t) {
        static const struct output_column columns[] = {
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "ID", "id", OUTPUT_NUMBER },
                { "SHARD", "shard", OUTPUT_NUMBER },
                { "LEADER", "leader", OUTPUT_NUMBER },
                { "FIRST", "first_offset", OUTPUT_NUMBER },
                { "NEXT", "next_offset", OUTPUT_NUMBER },
                { "BATCHES", "batches", OUTPUT_NUMBER },
                { "BYTES", "bytes", OUTPUT_BYTES },
                { NULL, "producers", OUTPUT_NUMBER },
                { "APPENDED", "last_append", OUTPUT_TIME },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;

        for (size_t i = 0; i < t->n_partitions; i++) {
                const struct drmq_partition_info *p = &t->partitions[i];

                output_number(o, p->number);
                output_number(o, p->id);
                output_number(o, p->shard);
                if (p->leader > 0)
                        output_number(o, p->leader);
                else
                        output_none(o);
                output_number(o, p->first_offset);
                output_number(o, p->next_offset);
                output_number(o, p->n_batches);
                output_number(o, p->n_bytes);
                output_number(o, p->n_producers);
                output_time(o, p->last_append_ms);
        }
        return o;
}

int topics_describe(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Topic", "topic", OUTPUT_TEXT },           { "Created", "created", OUTPUT_TIME },
                { "Messages", "messages", OUTPUT_NUMBER },   { "Bytes", "bytes", OUTPUT_BYTES },
                { "Partitions", "partitions", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_topic_info *t;
        uint64_t n_messages = 0, n_bytes = 0;
        int r;

        (void) n_args;

        r = drmq_topic_describe(v->client, args[0], &t);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", args[0]);
        r = output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < t->n_partitions; i++) {
                n_messages += t->partitions[i].next_offset - t->partitions[i].first_offset;
                n_bytes += t->partitions[i].n_bytes;
        }
        output_text(o, t->name);
        output_time(o, t->created_ms);
        output_number(o, n_messages);
        output_number(o, n_bytes);
        output_list(o, partition_rows(t));
        return view_show(v, o);
}

/* The account of what was to be done with several topics. */
struct tally {
        uint64_t n_done, n_failed;
        int error; /* the first */
};

static void tally_add(struct tally *t, int r) {
        if (r >= 0) {
                t->n_done++;
                return;
        }
        t->n_failed++;
        if (t->error == 0)
                t->error = r;
}

static int tally_status(const struct tally *t, const char *done) {
        if (t->error == 0)
                return EXIT_DONE;
        if (t->n_done == 0)
                return exit_code_of(t->error);
        log_error("%" PRIu64 " of %" PRIu64 " topics were %s",
                  t->n_done,
                  t->n_done + t->n_failed,
                  done);
        return EXIT_PARTLY;
}

/* @with: the topic that it was to be put together with. */
static void cannot_create(const drmq_client *c, const char *name, const char *with, int r) {
        if (r == -EEXIST)
                log_error("Cannot create %s: it exists already", name);
        else if (r == -EINVAL)
                log_error(
                        "Cannot create %s: the node rejected the name or the number of partitions",
                        name);
        else if (r == -ENOBUFS)
                log_error("Cannot create %s: the node's partition limit is reached "
                          "(limits.partitions)",
                          name);
        else if (r == -EMSGSIZE)
                log_error("Cannot create %s: too many partitions for one request;"
                          " create fewer topics at a time",
                          name);
        else if (r == -ENOENT && with)
                log_error("Cannot create %s: the --with topic %s does not exist", name, with);
        else if (r == -EAGAIN || r == -ENOTCONN || r == -ETIMEDOUT) /* of the whole request */
                (void) connect_error(c, r, "Cannot create %s", name);
        else
                (void) log_error_errno(r, "Cannot create %s: %m", name);
}

/* Whether there is no answer to the request, rather than to some of its topics: the next one would
 * wait as long for nothing. */
static bool is_unanswered(const int *results, size_t n) {
        const int r = results[0];

        if (r != -EAGAIN && r != -ENOTCONN && r != -ETIMEDOUT && r != -ECANCELED)
                return r == 1;
        for (size_t i = 1; i < n; i++)
                if (results[i] != r)
                        return false;
        return true;
}

/* Up to CREATE_MAX topics in one request. Return: 0, also where some failed: @t says; negative
 * errno, logged: none of it is known to be done. */
static int create(const struct view *v, const char *const *names, size_t n, struct tally *t) {
        int results[CREATE_MAX], r;

        assert(n > 0 && n <= CREATE_MAX);

        for (size_t i = 0; i < n; i++)
                results[i] = 1; /* not asked for */
        r = drmq_topics_create_with(v->client,
                                    names,
                                    n,
                                    v->n_partitions,
                                    /* if_missing= */ v->if_not_exists,
                                    v->with,
                                    results);
        if (r < 0 && is_unanswered(results, n)) {
                for (size_t i = 0; i < n; i++)
                        tally_add(t, r);
                return n == 1 ? connect_error(v->client, r, "Cannot create %s", names[0])
                              : connect_error(v->client,
                                              r,
                                              "Cannot create %s and %zu more",
                                              names[0],
                                              n - 1);
        }
        for (size_t i = 0; i < n; i++) {
                tally_add(t, results[i]);
                if (results[i] < 0)
                        cannot_create(v->client, names[i], v->with, results[i]);
        }
        return 0;
}

static int create_arguments(const struct view *v, char **args, size_t n_args, struct tally *t) {
        int r;

        for (size_t i = 0; i < n_args; i += CREATE_MAX) {
                r = create(
                        v, (const char *const *) args + i, MIN(n_args - i, (size_t) CREATE_MAX), t);
                if (r < 0)
                        return r;
        }
        return 0;
}

/* Return: 1; 0 at the end of the input; negative errno, logged. */
static int read_name(struct topic_list *list, char **ret) {
        const char *name = NULL;
        int r;

        r = topic_list_next(list, &name);
        if (interrupt_count() > 0)
                return log_error_errno(
                        -ECANCELED, "Interrupted at line %" PRIu64, list->line_number);
        if (r == -EBADMSG)
                return log_error_errno(-EINVAL,
                                       "Line %" PRIu64
                                       ": '%.80s%s' is not a valid topic name: " TOPIC_NAME_RULE,
                                       list->line_number,
                                       name,
                                       strlen(name) > 80 ? "..." : "");
        if (r < 0) {
                (void) log_error_errno(
                        r, "Cannot read line %" PRIu64 " of stdin: %m", list->line_number);
                return -EIO; /* EAGAIN would give the exit status of an unreachable broker */
        }
        if (r == 0)
                return 0;
        *ret = mem_strdup(name);
        return *ret ? 1 : log_oom();
}

/* Reads up to CREATE_MAX names. Return: how many; negative errno, logged. */
static ssize_t read_names(char **names, struct topic_list *list) {
        size_t n = 0;
        int r = 0;

        while (n < CREATE_MAX && (r = read_name(list, &names[n])) > 0)
                n++;
        if (r < 0)
                while (n > 0)
                        mem_free(names[--n]);
        return r < 0 ? r : (ssize_t) n;
}

static int create_from_stdin(const struct view *v, struct tally *t) {
        struct progress_state s = { 0 };
        struct topic_list list = { .file = stdin };
        char *names[CREATE_MAX];
        struct progress p;
        ssize_t n;
        int r = 0;

        progress_init(&p, PROGRESS_ON_TERMINAL, "topics", /* total= */ 0);
        do {
                n = read_names(names, &list);
                if (n < 0)
                        r = (int) n;
                else if (n > 0)
                        r = create(v, (const char *const *) names, (size_t) n, t);
                for (ssize_t i = 0; i < n; i++)
                        mem_free(names[i]);
                s.n = t->n_done;
                progress_update(&p, &s);
        } while (r >= 0 && n == CREATE_MAX && interrupt_count() == 0);
        progress_finish(&p, &s);
        if (r >= 0 && n == CREATE_MAX)
                r = log_error_errno(
                        -ECANCELED, "Interrupted after line %" PRIu64, list.line_number);
        return r;
}

int topics_create(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct tally t = { 0 };
        int r;

        if (n_args == 1 && streq(args[0], "-")) {
                r = create_from_stdin(v, &t);
                if (r >= 0 && t.n_done + t.n_failed == 0)
                        log_warning("No topic was created: stdin contains no names");
                if (r < 0 && t.n_done > 0) {
                        log_error("%" PRIu64
                                  " topics were created; the rest of the input was skipped",
                                  t.n_done);
                        return EXIT_PARTLY;
                }
        } else {
                for (size_t i = 0; i < n_args; i++)
                        if (!topic_name_is_valid(args[i])) {
                                log_error("'%.249s' is not a valid topic name: " TOPIC_NAME_RULE
                                          "; see drmqctl --help",
                                          args[i]);
                                return EXIT_USAGE;
                        }
                r = create_arguments(v, args, n_args, &t);
        }

        if (r < 0 && t.error == 0)
                tally_add(&t, r);
        return tally_status(&t, "created");
}

int topics_alter(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int r;

        (void) n_args;

        if (v->n_partitions == 0) {
                log_error("'topics alter' needs --partitions; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = drmq_topic_set_partitions(v->client, args[0], v->n_partitions);
        if (r < 0)
                return connect_error(v->client, r, "Cannot alter %s", args[0]);
        return EXIT_DONE;
}

int topics_delete(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct tally t = { 0 };
        int r;

        if (!v->yes && !isatty(STDIN_FILENO)) {
                log_error("Deleting a topic needs --yes when stdin is not a terminal");
                return EXIT_USAGE;
        }

        for (size_t i = 0; i < n_args; i++) {
                if (interrupt_count() > 0) {
                        log_error("Interrupted: topic %s was not deleted", args[i]);
                        tally_add(&t, -ECANCELED);
                        continue;
                }
                if (!v->yes && !view_ask("Delete topic %s and all of its messages?", args[i])) {
                        log_error("Topic %s was not deleted", args[i]);
                        tally_add(&t, -ECANCELED);
                        continue;
                }
                r = drmq_topic_delete(v->client, args[i]);
                tally_add(&t, r);
                if (r < 0)
                        (void) connect_error(v->client, r, "Cannot delete %s", args[i]);
        }
        return tally_status(&t, "deleted");
}
