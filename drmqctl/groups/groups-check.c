/* SPDX-License-Identifier: Apache-2.0 */

/* drmqctl groups check, a plugin for Nagios and compatible monitors. */

#include "drmqctl/groups/groups-check.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/api.h"
#include "api/groups/overview.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/text/format.h"
#include "drmqctl/groups/dlq.h"

/* These are the exit statuses. */
enum level { LEVEL_OK, LEVEL_WARNING, LEVEL_CRITICAL, LEVEL_UNKNOWN };
static const char *const level_names[] = { "OK", "WARNING", "CRITICAL", "UNKNOWN" };

enum { OLDEST, WORKERS, DEAD, DUE, MEASURES };
static const char *const measure_names[MEASURES] = { "oldest", "workers", "dead", "due" };

/* The limits of WORKERS are minimums, and the others maximums. OLDEST is in microseconds. */
static struct limits {
        bool is_set;
        uint64_t warning, critical;
} arg_limits[MEASURES];

struct check {
        drmq_client *client;
        const char *group, *topic; /* the topic may be NULL */
        uint64_t values[MEASURES];
        bool is_known[MEASURES];
        const char *warning;
        enum level level;
        char text[1024];
};

#define APPEND(text, ...)                                                                          \
        (void) snprintf((text) + strlen(text), sizeof(text) - strlen(text), __VA_ARGS__)

static bool exceeds(int measure, uint64_t value, uint64_t limit) {
        return measure == WORKERS ? value < limit : value > limit;
}

static bool has_topic(const struct check *k, const char *topic) {
        return !k->topic || streq(k->topic, topic);
}

/* Whether @topic is a dead-letter topic of this group, which it reads for on_dead. A denied look-up
 * of that topic's own dead letters is ignored: the rights on a queue do not extend to them, and
 * on_dead creates none. */
static bool is_own_dead_topic(const struct check *k, const char *topic) {
        char group[TOPIC_NAME_MAX + 1];

        return dead_letter_split(topic, group) && streq(group, k->group);
}

/* Each topic is requested by name, because a listing would silently omit those that the user may not see. */
static int count_letters(struct check *k, const struct group_summary *topics_read, size_t n) {
        _cleanup_(mem_freep) struct dead_topic *topics = new0(struct dead_topic, n);
        int r = 0;

        if (!topics)
                return client_no_memory(k->client);
        /* The names are copied first, because the first request frees @topics_read. */
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (has_topic(k, topics_read[i].topic) && group_name_is_valid(k->group) &&
                    dead_topic_init_for(topics + i, k->group, topics_read[i].topic) < 0)
                        r = client_no_memory(k->client);
        for (struct dead_topic *t = topics; t < topics + n; t++) {
                const bool looks = r >= 0 && t->name && topic_name_is_valid(t->name);

                if (looks)
                        r = dead_topic_look(k->client, t);
                if (r == -ENOENT || (r == -EPERM && looks && is_own_dead_topic(k, t->topic)))
                        r = 0;
                k->values[DEAD] += t->n_left;
                dead_topic_done(t);
        }
        k->is_known[DEAD] = r >= 0;
        return r == -EPERM && !arg_limits[DEAD].is_set ? 0 : r;
}

/* Adds a topic to the group's figures. The number of workers is that of the topic with the
 * fewest. */
static void add_topic(struct check *k, const struct group_summary *s) {
        k->values[OLDEST] = MAX(k->values[OLDEST], s->oldest_due_usec);
        k->values[DUE] += s->n_due;
        k->is_known[OLDEST] = k->is_known[DUE] = true;
        if (s->kind != GROUP_KIND_LEASES)
                return;
        if (!k->is_known[WORKERS] || s->n_members < k->values[WORKERS])
                k->values[WORKERS] = s->n_members;
        k->is_known[WORKERS] = true;
        if (s->why_paused)
                k->warning = "paused";
        else if (!k->warning && s->n_unjoined > 0)
                k->warning = "partitions that no worker has joined are not counted";
}

static int measure_group(struct check *k) {
        struct group_overview g;
        const int r = client_group_overview(
                k->client, &(struct overview_query){ k->group, .without_ordered = true }, &g);

        if (r < 0)
                return r;
        for (size_t i = 0; i < g.n_summaries; i++)
                if (has_topic(k, g.summaries[i].topic))
                        add_topic(k, g.summaries + i);
        if (!k->is_known[DUE]) {
                client_say(k->client,
                           "the group does not exist%s, or this user may not see it",
                           k->topic ? " on this topic" : "");
                return -ENOENT;
        }
        if (arg_limits[WORKERS].is_set && !k->is_known[WORKERS]) {
                client_say(k->client,
                           "--workers needs a lease group, but this group reads by offset");
                return -EINVAL;
        }
        return count_letters(k, g.summaries, g.n_summaries);
}

static const char *
format_value(char dest[static FORMAT_MAX], int measure, uint64_t value, bool is_data) {
        if (measure != OLDEST)
                (void) snprintf(dest, FORMAT_MAX, "%" PRIu64, value);
        else if (is_data)
                (void) snprintf(dest, FORMAT_MAX, "%.3f", (double) value / USEC_PER_SEC);
        else
                format_duration(dest, value);
        return dest;
}

static void apply_limits(struct check *k) {
        char text[FORMAT_MAX];

        k->level = k->warning ? LEVEL_WARNING : LEVEL_OK;
        for (int i = 0; i < MEASURES; i++) {
                const struct limits *l = arg_limits + i;
                const bool is_critical = exceeds(i, k->values[i], l->critical);

                if (!k->is_known[i])
                        continue;
                APPEND(k->text,
                       "%s%s %s",
                       i > 0 ? ", " : "",
                       measure_names[i],
                       format_value(text, i, k->values[i], /* is_data= */ false));
                if (!l->is_set || !exceeds(i, k->values[i], l->warning))
                        continue;
                APPEND(k->text,
                       " (%s %s)",
                       i == WORKERS ? "below" : "above",
                       format_value(text,
                                    i,
                                    is_critical ? l->critical : l->warning,
                                    /* is_data= */ false));
                k->level =
                        is_critical || k->level == LEVEL_CRITICAL ? LEVEL_CRITICAL : LEVEL_WARNING;
        }
        if (k->warning)
                APPEND(k->text, ", %s", k->warning);
}

static int print_line(struct check *k) {
        char data[512] = "", text[FORMAT_MAX];

        /* A name must not begin a second line or the performance data. */
        for (char *p = k->text; *p; p++)
                if ((unsigned char) *p < ' ' || *p == '|')
                        *p = '?';
        for (int i = 0; k->level != LEVEL_UNKNOWN && i < MEASURES; i++) {
                const struct limits *l = arg_limits + i;
                const char *range = i == WORKERS ? ":" : "";

                if (!k->is_known[i])
                        continue;
                APPEND(data,
                       " %s=%s%s;",
                       measure_names[i],
                       format_value(text, i, k->values[i], /* is_data= */ true),
                       i == OLDEST ? "s" : "");
                if (l->warning != l->critical)
                        APPEND(data,
                               "%s%s",
                               format_value(text, i, l->warning, /* is_data= */ true),
                               range);
                APPEND(data, ";");
                if (l->is_set)
                        APPEND(data,
                               "%s%s",
                               format_value(text, i, l->critical, /* is_data= */ true),
                               range);
                APPEND(data, ";0");
        }
        if (printf("DRMQ %s - %s%s%s\n",
                   level_names[k->level],
                   k->text,
                   data[0] ? " |" : "",
                   data) < 0 ||
            fflush(stdout) != 0)
                return log_error_errno(-errno, "Cannot write to stdout: %m");
        return 0;
}

static int print_json(const struct view *v, const struct check *k) {
        static const struct output_column columns[] = {
                { NULL, "status", OUTPUT_TEXT },          { NULL, "text", OUTPUT_TEXT },
                { NULL, "oldest_usec", OUTPUT_DURATION }, { NULL, "workers", OUTPUT_NUMBER },
                { NULL, "dead", OUTPUT_NUMBER },          { NULL, "due", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, level_names[k->level]);
        output_text(o, k->text);
        for (int i = 0; i < MEASURES; i++)
                output_number_if_known(
                        o, k->is_known[i] && k->level != LEVEL_UNKNOWN, k->values[i]);
        return view_show(v, o);
}

static int groups_check(char **args, size_t n_args, void *userdata) {
        struct view *v = userdata;
        struct check k = { view_connect(v) == 0 ? v->client : NULL,
                           args[0],
                           n_args > 1 ? args[1] : NULL,
                           .level = LEVEL_UNKNOWN };

        APPEND(k.text, "%.249s%s%.249s: ", k.group, k.topic ? "/" : "", k.topic ?: "");
        if (!k.group[0])
                APPEND(k.text, "the name of the group is empty");
        else if (k.client && measure_group(&k) >= 0)
                apply_limits(&k);
        else
                APPEND(k.text,
                       "%s",
                       k.client ? drmq_client_error(k.client)
                                : "cannot connect; see standard error");
        return (v->form == OUTPUT_JSON ? print_json(v, &k) : print_line(&k)) < 0 ? LEVEL_UNKNOWN
                                                                                 : (int) k.level;
}

int groups_check_reject_usage(void) {
        (void) print_line(&(struct check){ .level = LEVEL_UNKNOWN,
                                           .text = "usage error; see standard error" });
        return LEVEL_UNKNOWN;
}

static int parse_limit(const struct options *o, int measure, const char *value, uint64_t *ret) {
        return measure == OLDEST ? options_duration(o, value, ret)
                                 : options_uint(o, value, 0, UINT64_MAX, ret);
}

static int parse_limits(const struct options *o, int measure, const char *value) {
        const char *comma = strchr(value, ',');
        _cleanup_(mem_freep) char *first = mem_strndup(value, strcspn(value, ","));
        struct limits *l = arg_limits + measure;
        int r = first ? parse_limit(o, measure, first, &l->warning) : log_oom();

        l->is_set = true;
        l->critical = l->warning;
        if (r >= 0 && comma)
                r = parse_limit(o, measure, comma + 1, &l->critical);
        if (r >= 0 && exceeds(measure, l->warning, l->critical))
                return options_error(o,
                                     "Option --%s: the limit for a warning must come first",
                                     measure_names[measure]);
        return r;
}

static const struct verb_option options[] = {
        { "oldest",
          "TIME",
          "the longest that a job may have been due",
          .parse = parse_limits,
          .key = OLDEST },
        { "workers",
          "N",
          "the fewest workers that each topic must have",
          .parse = parse_limits,
          .key = WORKERS },
        { "dead",
          "N",
          "the most dead letters that may be left",
          .parse = parse_limits,
          .key = DEAD },
        {},
};

const struct verb groups_check_verbs[] = {
        { "groups check",
          "GROUP [TOPIC]",
          "check a group, as a Nagios plugin does",
          groups_check,
          .example = "groups check billing --oldest 10min --workers 1 --dead 0",
          .details =
                  "Exits with 0 (OK), 1 (WARNING), 2 (CRITICAL) or 3 (UNKNOWN). One limit is critical; "
                  "with two, as in 5min,10min, the first gives a warning. A job's age counts from "
                  "the end of its delay, snooze or back-off.",
          .options = options,
          .is_offline = true }, /* it reports a failure to connect itself */
        {},
};
