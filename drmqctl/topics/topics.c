/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl topics: list, create, describe, alter, purge, delete. */

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "api/changes.h"
#include "api/queues.h"
#include "base/alloc.h"
#include "base/guessed-group.h"
#include "base/logging.h"
#include "base/text/job-result.h"
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/mirror-of.h"
#include "cli/interrupt.h"
#include "cli/progress.h"
#include "cli/setting-option.h"
#include "cli/topic-list.h"
#include "cli/where.h"
#include "dlq/deletion.h"
#include "dlq/letters.h"
#include "dlq/watch.h"
#include "drmqctl/topics/replica-change.h"
#include "drmqctl/topics/replica-sets.h"
#include "drmqctl/topics/transactions.h"
#include "drmqctl/topics/topic-settings.h"
#include "drmqctl/view.h"

static bool arg_all, arg_dead_letters, arg_if_not_exists, arg_is_rack_aware, arg_has_partition;
static bool arg_moves_keys;
static const char *arg_before, *arg_group, *arg_with;
static uint32_t arg_n_partitions, arg_n_replicas, arg_partition;
static struct topic_settings arg_settings;
static struct replica_change arg_change;

/* Names in one request. */
#define CREATE_MAX 1000u

/* Shows the output, with a note below a table that counts the messages of a compacted topic. */
static int show_usage(const struct view *v,
                      const struct output *o,
                      const struct drmq_topic_usage *topics,
                      size_t n) {
        const int r = view_show(v, o);

        if (!view_is_table(v))
                return r;
        for (size_t i = 0; i < n && r >= 0; i++)
                if (topics[i].settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT) {
                        log_info(
                                "For a compacted topic, count and size are an upper bound: they include superseded messages until the next compaction");
                        break;
                }
        return r;
}

static int topics_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITIONS", "partitions", OUTPUT_NUMBER },
                { "CREATED", "created", OUTPUT_TIME },
                { "MESSAGES", "live_messages", OUTPUT_NUMBER },
                { "SIZE", "live_bytes", OUTPUT_BYTES },
                { "POLICY", "policy", OUTPUT_TEXT },
        };
        struct output_column all[ELEMENTSOF(columns) + TOPIC_SETTINGS_COLUMNS_MAX];
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        const struct drmq_topic_usage *topics;
        size_t n;
        int r;

        (void) args;
        (void) n_args;

        r = drmq_topics_usage(v->client, /* name= */ NULL, &topics, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list topics");
        r = output_new(
                all, topic_settings_columns(columns, ELEMENTSOF(columns), all), OUTPUT_ROWS, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < n; i++) {
                if (!arg_all && name_is_internal(topics[i].topic->name) && view_is_table(v))
                        continue;
                output_text(o, topics[i].topic->name);
                output_number(o, topics[i].topic->n_partitions);
                output_time(o, topics[i].topic->created_ms);
                output_number_if_known(o, topics[i].is_complete, topics[i].n_messages);
                output_number_if_known(o, topics[i].is_complete, topics[i].n_bytes);
                topic_settings_output(o, topics + i);
        }
        return show_usage(v, o, topics, n);
}

static struct output *partition_rows(const struct drmq_topic_usage *u,
                                     const struct replica_sets *sets) {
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
                { "LIVE", "live_messages", OUTPUT_NUMBER },
                { "SIZE", "live_bytes", OUTPUT_BYTES },
                { NULL, "pinned_by", OUTPUT_TEXT },
                { NULL, "pinned_offset", OUTPUT_NUMBER },
                { NULL, "pinned_state", OUTPUT_TEXT },
                { "REPLICAS", "replicas", OUTPUT_NUMBERS },
                { "IN SYNC", "in_sync", OUTPUT_NUMBERS },
        };
        const struct drmq_topic_info *t = u->topic;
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
                output_number(o, u->partitions[i].n_messages);
                output_number(o, u->partitions[i].n_bytes);
                output_text(o, u->partitions[i].pinned_by);
                if (u->partitions[i].pinned_state)
                        output_number(o, u->partitions[i].pinned_offset);
                else
                        output_none(o);
                output_text(o, u->partitions[i].pinned_state);
                replica_sets_output(sets, p->shard, o);
        }
        return o;
}

/* Says what keeps the oldest message of the largest partition that something keeps. */
static void output_pin(struct output *o, const struct drmq_topic_usage *u) {
        const struct drmq_partition_usage *p = NULL;
        char text[TOPIC_NAME_MAX + 200];

        for (size_t i = 0; i < u->topic->n_partitions; i++)
                if (u->partitions[i].pinned_state && (!p || u->partitions[i].n_bytes > p->n_bytes))
                        p = u->partitions + i;
        if (!p || !p->pinned_by) {
                output_text(o, p ? "nothing is deleted until a group reads the topic" : NULL);
                return;
        }
        (void) snprintf(
                text,
                sizeof(text),
                "group %s, partition %td, offset %" PRIu64 " (%s%s)",
                p->pinned_by,
                p - u->partitions,
                p->pinned_offset,
                p->pinned_state,
                streq(p->pinned_state, "skipped")
                        ? ": it started later; use another group, groups reset or topics purge"
                : streq(p->pinned_state, GUESSED_GROUP_STATE)
                        ? ": it has not joined; if the workers have another group, use topics alter --group"
                        : "");
        output_text(o, text);
}

static int topics_describe(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Topic", "topic", OUTPUT_TEXT },
                { "Created", "created", OUTPUT_TIME },
                { "Messages", "messages", OUTPUT_NUMBER },
                { "Bytes", "bytes", OUTPUT_BYTES, "Appended" },
                { NULL, "live_messages", OUTPUT_NUMBER },
                { "Size", "live_bytes", OUTPUT_BYTES },
                { "Policy", "policy", OUTPUT_TEXT },
                { "Pinned", "pinned", OUTPUT_TEXT, "Pinned by" },
                { "Transaction", "transaction", OUTPUT_TEXT, "Open transaction" },
                { "Mirror of", "mirror_source", OUTPUT_TEXT },
                { "Mirror state", "mirror_state", OUTPUT_TEXT },
                { "Group", "group", OUTPUT_TEXT, "Declared group" },
                { "Guess", "guessed_group", OUTPUT_TEXT, "Guessed group" },
                { "Partitions", "partitions", OUTPUT_LIST },
        };
        struct output_column all[ELEMENTSOF(columns) + TOPIC_SETTINGS_COLUMNS_MAX];
        _cleanup_(replica_sets_freep) struct replica_sets *sets = NULL;
        _cleanup_(output_freep) struct output *o = NULL, *partitions = NULL;
        const struct view *v = userdata;
        char transaction[BLOCKING_TEXT_MAX] = "", group[TOPIC_NAME_MAX + 1],
             guess[TOPIC_NAME_MAX + 1];
        const struct drmq_mirror *mirror = NULL;
        const struct drmq_topic_usage *u;
        struct drmq_topic_usage copy; /* without what it points to */
        uint64_t n_bytes = 0;
        size_t n;
        int r;

        (void) n_args;

        /* The replicas are read second, so that they include the shards of a topic that is new. */
        r = drmq_topic_describe(v->client, args[0], &(const struct drmq_topic_info *){ NULL });
        if (r >= 0)
                r = client_declared_group(v->client, args[0], group, sizeof(group));
        if (r >= 0)
                r = client_guessed_group(v->client, args[0], guess, sizeof(guess));
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", args[0]);
        r = replica_sets_new(v->client, &sets);
        if (r < 0)
                return r;
        r = drmq_topics_usage(v->client, args[0], &u, &n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", args[0]);
        r = output_new(
                all, topic_settings_columns(columns, ELEMENTSOF(columns), all), OUTPUT_RECORD, &o);
        if (r < 0)
                return log_oom();

        for (size_t i = 0; i < u->topic->n_partitions; i++)
                n_bytes += u->topic->partitions[i].n_bytes;
        output_text(o, u->topic->name);
        output_time(o, u->topic->created_ms);
        output_number_if_known(o, u->is_complete, u->n_messages);
        output_number_if_known(o, u->is_complete, n_bytes);
        output_number_if_known(o, u->is_complete, u->n_messages);
        output_number_if_known(o, u->is_complete, u->n_bytes);
        topic_settings_output(o, u);
        output_pin(o, u);
        partitions = partition_rows(u, sets);
        copy = *u;

        if (copy.is_complete)
                r = transactions_explain_blocking(
                        v->client, args[0], DRMQ_PARTITION_ANY, UINT64_MAX, transaction);
        if (r < 0)
                return r;
        output_text(o, transaction[0] ? transaction : NULL);
        r = copy.is_complete ? mirror_of(v->client, args[0], &mirror) : 0;
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe %s", args[0]);
        output_text(o, mirror ? mirror->source : NULL);
        output_text(o, mirror ? mirror->state : NULL);
        output_text(o, group[0] ? group : NULL);
        output_text(o, guess[0] ? guess : NULL);
        output_list(o, TAKE_PTR(partitions));
        return show_usage(v, o, &copy, 1);
}

/* The account of what was to be done with several topics. */
struct tally {
        uint64_t n_done, n_failed;
        int error; /* the first */
        bool has_timed_out;
};

static void tally_add(struct tally *t, int r) {
        if (r >= 0) {
                t->n_done++;
                return;
        }
        t->n_failed++;
        t->has_timed_out = r == -ETIMEDOUT || r == -ENOTCONN;
        if (t->error == 0)
                t->error = r;
}

/* After a request without a response, each further topic would take the whole timeout to fail. */
static bool tally_skips(struct tally *t, const char *name, const char *done) {
        if (!t->has_timed_out)
                return false;
        log_error("Topic %s was not %s, because the cluster does not respond", name, done);
        t->n_failed++;
        return true;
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

static void cannot_create(const struct view *v, const char *name, int r) {
        const char *with = arg_with;

        if (r == -EEXIST)
                log_error("Cannot create %s: it exists already", name);
        else if (r == -EINVAL && topic_name_is_reserved(name))
                log_error(TOPIC_NAME_RESERVED_ERROR);
        else if (r == -EINVAL && arg_settings.n == 0 && !arg_group)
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
        else if (r == -EAGAIN || r == -ENOTCONN || r == -ETIMEDOUT || r == -ENODEV || r == -EPERM ||
                 r == -EACCES || r == -EINVAL || r == -EOPNOTSUPP) /* of the whole request */
                (void) connect_error(v->client, r, "Cannot create %s", name);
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

/* Returns false if the cluster does not respond. */
static bool await_group(const struct view *v, const char *name) {
        char group[TOPIC_NAME_MAX + 1];

        if (arg_if_not_exists &&
            client_declared_group(v->client, name, group, sizeof(group)) >= 0 &&
            !streq(group, arg_group))
                log_warning(
                        "Topic %s exists already, and does not declare group %s. To declare it, run: drmqctl topics alter %s --group %s",
                        name,
                        arg_group,
                        name,
                        arg_group);
        return client_await_group(v->client, name, arg_group, /* rival= */ NULL);
}

/* Up to CREATE_MAX topics in one request. Return: 0, also where some failed: @t says; negative
 * errno, logged: none of it is known to be done. */
static int create(const struct view *v, const char *const *names, size_t n, struct tally *t) {
        int results[CREATE_MAX], r;

        assert(n > 0 && n <= CREATE_MAX);

        for (size_t i = 0; i < n; i++)
                results[i] = 1; /* not asked for */
        r = client_topics_create(
                v->client,
                names,
                n,
                arg_n_partitions,
                /* if_missing= */ arg_if_not_exists,
                (struct topic_options){ arg_with, arg_n_replicas, arg_is_rack_aware, arg_group },
                arg_settings.items,
                arg_settings.n,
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
                        cannot_create(v, names[i], results[i]);
        }
        for (size_t i = 0; arg_group && i < n; i++)
                if (results[i] >= 0 && !await_group(v, names[i]))
                        break;
        return 0;
}

/* With --if-not-exists, this warns if the existing topic differs from the options. */
static void warn_of_differences(drmq_client *c, const char *name) {
        uint64_t settings[DRMQ_SETTINGS_MAX];
        const struct drmq_topic_info *t;
        const char *option = NULL;

        if (arg_settings.n > 0 && drmq_topic_settings(c, name, settings) >= 0)
                for (const struct drmq_topic_setting *s = arg_settings.items;
                     s < arg_settings.items + arg_settings.n;
                     s++)
                        if (s->key < DRMQ_SETTINGS_MAX && settings[s->key] != s->value)
                                option = topic_setting_def(s->key)->name;
        if (arg_n_partitions > 0 && drmq_topic_describe(c, name, &t) >= 0 &&
            t->n_partitions != arg_n_partitions)
                option = "partitions";
        if (option)
                log_warning(
                        "Topic %s already exists, and keeps its own value for --%s. To change it, use: drmqctl topics alter",
                        name,
                        option);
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
        _cleanup_(topic_list_done) struct topic_list list = { .file = stdin };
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

/* Logs why the options cannot be used together, if so. */
static bool settings_conflict(bool is_new) {
        const char *conflict = topic_settings_conflict(&arg_settings, is_new);
        const char *warning = topic_request_warning(arg_settings.items, arg_settings.n);

        if (arg_group && !group_name_is_valid(arg_group))
                conflict = "--group needs a valid name: " GROUP_NAME_RULE;
        if (conflict)
                log_error("%s; see drmqctl --help", conflict);
        else if (warning)
                log_warning("--%s", warning);
        return conflict;
}

static int topics_create(char **args, size_t n_args, void *userdata) {
        const struct view *v = userdata;
        struct tally t = { 0 };
        int r;

        if (settings_conflict(/* is_new= */ true))
                return EXIT_USAGE;
        if (arg_with && (arg_n_replicas > 0 || arg_is_rack_aware)) {
                log_error(
                        "--with cannot be used with --replicas or --rack-aware: the new topic has the replicas of %.249s; see drmqctl --help",
                        arg_with);
                return EXIT_USAGE;
        }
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
                for (size_t i = 0; r >= 0 && arg_if_not_exists && i < n_args; i++)
                        warn_of_differences(v->client, args[i]);
        }

        if (t.n_done > 0)
                warn_of_few_replicas(arg_n_replicas);
        if (r < 0 && t.error == 0)
                tally_add(&t, r);
        return tally_status(&t, "created");
}

void await_declaration(drmq_client *c, const char *name, const char *group) {
        char rival[TOPIC_NAME_MAX + 1] = "";

        if (!client_await_group(c, name, group, rival))
                log_warning(
                        "Topic %s declares group %s, but it is not known which group decides its jobs: %s",
                        name,
                        group,
                        drmq_client_error(c));
        if (rival[0])
                log_warning(
                        "Topic %s declares group %s, but group %s still decides its results, unique jobs and schedules. If that group has no workers any more, run: drmqctl groups delete %s %s",
                        name,
                        group,
                        rival,
                        rival,
                        name);
}

static int alter_one(const struct view *v, const char *name) {
        int r = 0;

        if (arg_n_partitions > 0 && !arg_moves_keys)
                r = client_check_new_partitions(
                        v->client, name, arg_n_partitions, arg_settings.items, arg_settings.n);
        if (r >= 0)
                r = client_topic_alter(v->client,
                                       name,
                                       /* version= */ 0,
                                       arg_n_partitions,
                                       arg_group,
                                       arg_settings.items,
                                       arg_settings.n);
        if (r < 0)
                return connect_error(v->client, r, "Cannot alter %s", name);
        if (arg_group)
                await_declaration(v->client, name, arg_group);
        return 0;
}

static int topics_alter(char **args, size_t n_args, void *userdata) {
        const char *const *names = (const char *const *) args;
        const bool alters = arg_n_partitions > 0 || arg_group || arg_settings.n > 0;
        const struct view *v = userdata;
        struct tally t = { 0 };
        unsigned flags;
        int r;

        if (settings_conflict(/* is_new= */ false))
                return EXIT_USAGE;
        if (!alters && !replica_change_is_set(&arg_change) && !arg_change.waits) {
                log_error(
                        "'topics alter' needs --partitions, --replicas, or a setting such as --retention; see drmqctl --help");
                return EXIT_USAGE;
        }
        r = replica_change_confirm(v, &arg_change, names, n_args, &flags);
        if (r != 0)
                return r;

        /* New partitions come first, so that they get the new replicas too. */
        for (size_t i = 0; alters && i < n_args; i++)
                if (!tally_skips(&t, names[i], "altered"))
                        tally_add(&t, alter_one(v, names[i]));
        if (t.error != 0 && replica_change_is_set(&arg_change))
                log_error("No replicas were changed");
        if (t.error != 0)
                return tally_status(&t, "altered");
        r = replica_change_run(v, &arg_change, names, n_args, flags);
        if (r == 0 || !alters)
                return r;
        log_error("The other changes were made");
        return EXIT_PARTLY;
}

static int topics_purge(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "Topic", "topic", OUTPUT_TEXT },
                { "Purged", "purged", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        enum drmq_from before = DRMQ_FROM_END;
        char place[TOPIC_NAME_MAX + 40];
        uint64_t n_messages;
        int64_t value = 0;
        int r;

        (void) n_args;

        if (arg_before && (where_parse(arg_before, &before, &value) < 0 ||
                           before == DRMQ_FROM_BEGINNING || before == DRMQ_FROM_LAST)) {
                log_error("Option --before: '%s' is not an offset or a time (such as -1h); see "
                          "drmqctl --help",
                          arg_before);
                return EXIT_USAGE;
        }
        if (arg_has_partition)
                (void) snprintf(place,
                                sizeof(place),
                                "partition %" PRIu32 " of %.249s",
                                arg_partition,
                                args[0]);
        else
                (void) snprintf(place, sizeof(place), "topic %.249s", args[0]);
        r = arg_before ? view_confirm("Delete the messages of %s before %s?", place, arg_before)
                       : view_confirm("Delete all messages of %s?", place);
        if (r != 0)
                return r;

        r = drmq_topic_purge(v->client,
                             args[0],
                             arg_has_partition ? (int32_t) arg_partition : -1,
                             before,
                             value,
                             &n_messages);
        if (r < 0)
                return connect_error(v->client, r, "Cannot purge %s", args[0]);
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();

        output_text(o, args[0]);
        output_number(o, n_messages);
        return view_show(v, o);
}

/* A dead-letter topic that on_dead reads comes back empty, unless its queue is among the topics to delete. */
static int delete_topic(drmq_client *c,
                        const struct dead_names *letters,
                        const char *name,
                        char **all,
                        size_t n_all) {
        char group[TOPIC_NAME_MAX + 1];
        const int watched = dead_topic_is_watched(c, name);
        int r = watched < 0 ? watched
                            : dead_names_delete_topic(
                                      c, letters, name, /* version= */ 0, arg_dead_letters);

        if (r == -ENOTEMPTY)
                log_error("Cannot delete %s. %s. Retry or delete them first, or add --dead-letters",
                          name,
                          drmq_client_error(c));
        else if (r < 0)
                (void) connect_error(c, r, "Cannot delete %s", name);
        if (r < 0 || !watched)
                return r;
        for (size_t i = 0; i < n_all; i++)
                if (streq(all[i], dead_letter_split(name, group) ?: ""))
                        return 0;
        r = dead_topic_watch(c, name, /* with_existing= */ true);
        if (r >= 0)
                log_warning(
                        "Topic %s was created again, empty, because its group reads it. To remove it, first run: drmqctl groups delete %s %s",
                        name,
                        group,
                        name);
        else if (r != -ENOENT)
                (void) connect_error(c, r, "%s " DEAD_WATCH_LOST_TEXT, name);
        return r == -ENOENT ? 0 : MIN(r, 0);
}

/* Moves dead-letter topics to the front. They are then deleted before their topic, so a command
 * that names both needs no --dead-letters. */
static void put_letters_first(char **names, size_t n) {
        char group[TOPIC_NAME_MAX + 1];

        for (size_t i = 0, n_first = 0; i < n; i++) {
                char *name = names[i];

                if (!dead_letter_split(name, group))
                        continue;
                memmove((void *) (names + n_first + 1),
                        (void *) (names + n_first),
                        (i - n_first) * sizeof(*names));
                names[n_first++] = name;
        }
}

static int topics_delete(char **args, size_t n_args, void *userdata) {
        _cleanup_(dead_names_done) struct dead_names letters = {};
        const struct view *v = userdata;
        struct tally t = { 0 };

        if (!arg_yes && !isatty(STDIN_FILENO)) {
                log_error("Deleting a topic needs --yes when stdin is not a terminal");
                return EXIT_USAGE;
        }

        put_letters_first(args, n_args);
        for (size_t i = 0; i < n_args; i++) {
                int r;

                if (interrupt_count() > 0) {
                        log_error("Interrupted: topic %s was not deleted", args[i]);
                        tally_add(&t, -ECANCELED);
                        continue;
                }
                if (tally_skips(&t, args[i], "deleted"))
                        continue;
                if (!arg_yes && !view_ask("Delete topic %s and all of its messages%s?",
                                          args[i],
                                          arg_dead_letters ? " and dead letters" : "")) {
                        log_error("Topic %s was not deleted", args[i]);
                        tally_add(&t, -ECANCELED);
                        continue;
                }
                r = letters.names ? 0 : dead_names_load(v->client, &letters);
                if (r < 0) {
                        dead_names_done(&letters);
                        (void) connect_error(v->client, r, "Cannot delete %s", args[i]);
                }
                tally_add(&t, r < 0 ? r : delete_topic(v->client, &letters, args[i], args, n_args));
        }
        return tally_status(&t, "deleted");
}

static int parse_setting(const struct options *o, int key, const char *value) {
        return topic_settings_parse(&arg_settings, o, key, value);
}

static bool setting_option_at(size_t i, struct verb_option *ret) {
        static char words[TOPIC_SETTINGS][SETTING_TEXT_MAX];

        if (i >= ELEMENTSOF(words))
                return false;
        *ret = setting_option(topic_setting_defs + i, words[i], parse_setting);
        return true;
}

static const struct verb_option create_options[] = {
        { "partitions",
          "N",
          "number of partitions",
          .u32 = &arg_n_partitions,
          .min = 1,
          .max = VIEW_PARTITIONS_MAX },
        { "group",
          "GROUP",
          "keep the jobs for this group of workers",
          .text = &arg_group,
          .selects = true },
        { "if-not-exists", NULL, "allow a repeat", .flag = &arg_if_not_exists },
        { "with", "TOPIC", "use the same shards as TOPIC", .text = &arg_with, .selects = true },
        { "replicas",
          "N",
          "number of replicas",
          .u32 = &arg_n_replicas,
          .min = 1,
          .max = VIEW_REPLICAS_MAX },
        { "rack-aware", NULL, "put each replica in another rack", .flag = &arg_is_rack_aware },
        {},
};

static const struct verb_option alter_options[] = {
        { "partitions",
          "N",
          "number of partitions",
          .u32 = &arg_n_partitions,
          .min = 1,
          .max = VIEW_PARTITIONS_MAX },
        { "replicas",
          "N",
          "number of replicas",
          .u32 = &arg_change.n_replicas,
          .min = 1,
          .max = VIEW_REPLICAS_MAX },
        { "rack-aware",
          NULL,
          "put each replica in another rack",
          .flag = &arg_change.is_rack_aware,
          .excludes = "no-rack-aware" },
        { "no-rack-aware",
          NULL,
          "let replicas share a rack if necessary",
          .flag = &arg_change.is_not_rack_aware },
        { "group",
          "GROUP",
          "keep the jobs for this group of workers",
          .text = &arg_group,
          .selects = true },
        { "move-keys",
          NULL,
          "add partitions even if compaction or a limit per key relies on the old ones",
          .flag = &arg_moves_keys },
        { "wait", NULL, "wait until the replicas have changed", .flag = &arg_change.waits },
        OPTION_YES,
        {},
};

static const struct verb_option purge_options[] = {
        { "before",
          "WHERE",
          "only messages before this offset or time",
          .text = &arg_before,
          .selects = true },
        { "partition",
          "N",
          "the partition",
          .flag = &arg_has_partition,
          .u32 = &arg_partition,
          .max = VIEW_PARTITIONS_MAX - 1,
          .selects = true },
        OPTION_YES,
        {},
};

static const struct verb_option delete_options[] = {
        { "dead-letters", NULL, "also delete the dead letters", .flag = &arg_dead_letters },
        OPTION_YES,
        {},
};

static const struct verb_option list_options[] = {
        { "all", NULL, "include results and steps in a table", .flag = &arg_all },
        {},
};

const struct verb topics_verbs[] = {
        { "topics list",
          "",
          "list the topics",
          topics_list,
          .example = "topics list",
          .options = list_options },
        { "topics create",
          "NAME...|-",
          "create topics; - reads names from stdin",
          topics_create,
          .example = "topics create orders billing --partitions 8",
          .details = "With -, stdin has one name per line. For a name, " TOPIC_NAME_RULE ".",
          .options = create_options,
          .option_at = setting_option_at },
        { "topics describe",
          "NAME",
          "show a topic and its partitions",
          topics_describe,
          .example = "topics describe orders",
          .completes = "TOPIC" },
        { "topics alter",
          "NAME...",
          "change the settings or replicas of topics, or add partitions",
          topics_alter,
          .example = "topics alter orders --partitions 16",
          .details =
                  "The value 'default' removes a setting. --partitions cannot be less than the "
                  "current number; afterwards, a key may map to a different partition. Lowering --replicas asks for confirmation on a terminal, and otherwise needs --yes.",
          .completes = "TOPIC...",
          .options = alter_options,
          .option_at = setting_option_at },
        { "topics purge",
          "NAME",
          "delete the oldest messages of a topic, or all of them",
          topics_purge,
          .example = "topics purge events --before -1h --yes",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .completes = "TOPIC",
          .options = purge_options },
        { "topics delete",
          "NAME...",
          "delete topics and all of their messages",
          topics_delete,
          .example = "topics delete orders",
          .details = "Asks for confirmation on a terminal, and otherwise needs --yes.",
          .completes = "TOPIC...",
          .options = delete_options },
        {},
};
