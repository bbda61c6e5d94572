/* SPDX-License-Identifier: Apache-2.0 */

#include <inttypes.h>
#include <stdio.h>

#include "api/changes.h"
#include "api/schedule-overlap.h"
#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/base64.h"
#include "base/text/job-result.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/schedule-state.h"
#include "cli/writer.h"
#include "drmqctl/view.h"
#include "state/topics/schedules.h"

static bool arg_if_not_exists, arg_or_alter, arg_has_partition, arg_has_priority, arg_has_value;
static bool arg_no_overlap, arg_overlap;
static const char *arg_owner;
static uint32_t arg_partition;
static usec_t arg_ttl_usec; /* 0: not given */

#define HEADER_NAME_MAX 255u

static struct drmq_header arg_headers[SCHEDULE_HEADERS_MAX];
static char arg_header_names[SCHEDULE_HEADERS_MAX][HEADER_NAME_MAX + 1];
static struct drmq_schedule arg_schedule = { .value = "", .headers = arg_headers };

static int parse_header(const struct options *o, _unused_ int key, const char *value) {
        const size_t n = strcspn(value, "="), i = arg_schedule.n_headers;

        if (n == 0 || !value[n])
                return options_error(o, "Option --header: '%s' is not NAME=VALUE", value);
        if (n > HEADER_NAME_MAX || !utf8_is_valid(value, n))
                return options_error(
                        o, "Option --header: the name must be at most 255 bytes of UTF-8");
        if (i == SCHEDULE_HEADERS_MAX)
                return options_error(o, "Option --header: a schedule may have at most 32 headers");
        arg_headers[arg_schedule.n_headers++] = (struct drmq_header){
                .name = memcpy(arg_header_names[i], value, n),
                .value = value + n + 1,
                .value_size = strlen(value + n + 1),
        };
        return 0;
}

enum { ARG_CRON, ARG_ZONE, ARG_EVERY, ARG_TTL, ARG_KEY, ARG_VALUE };

static int parse_option(const struct options *o, int id, const char *value) {
        int r;

        switch (id) {
        case ARG_CRON:
                arg_schedule.cron = value;
                return value[0] ? 0 : options_error(o, "Option --cron: the expression is empty");
        case ARG_ZONE:
                arg_schedule.zone = value;
                return value[0] ? 0 : options_error(o, "Option --zone: the name is empty");
        case ARG_EVERY:
                r = options_duration(o, value, &arg_schedule.every_usec);
                if (r >= 0 && arg_schedule.every_usec < USEC_PER_SEC)
                        return options_error(o, "Option --every: '%s' is less than 1s", value);
                return r;
        case ARG_TTL:
                arg_ttl_usec = USEC_INFINITY;
                r = streq(value, "never") ? 0 : options_duration(o, value, &arg_ttl_usec);
                if (r >= 0 && arg_ttl_usec < USEC_PER_MSEC)
                        return options_error(o, "Option --ttl: '%s' is less than 1ms", value);
                return r;
        case ARG_KEY:
                arg_schedule.key = value;
                arg_schedule.key_size = strlen(value);
                return 0;
        default:
                arg_has_value = true;
                arg_schedule.value = value;
                arg_schedule.value_size = strlen(value);
                return 0;
        }
}

/* Returns 0 if it has none. */
static usec_t ttl_of(const struct drmq_schedule *s) {
        uint64_t ms;

        for (size_t i = 0; i < s->n_headers; i++)
                if (streq(s->headers[i].name, SCHEDULE_HEADER_TTL) &&
                    result_parse_number(s->headers[i].value, s->headers[i].value_size, &ms))
                        return ms * USEC_PER_MSEC;
        return 0;
}

/* Replaces the time to live, unless @usec is 0. The headers are valid until the next call. */
static void set_ttl(struct drmq_schedule *s, usec_t usec) {
        static struct drmq_header headers[SCHEDULE_HEADERS_MAX + 1];
        static char text[24];
        size_t n = 0;

        if (usec == 0)
                return;
        for (size_t i = 0; i < MIN(s->n_headers, (size_t) SCHEDULE_HEADERS_MAX); i++)
                if (!streq(s->headers[i].name, SCHEDULE_HEADER_TTL))
                        headers[n++] = s->headers[i];
        (void) snprintf(text, sizeof(text), "%" PRIu64, usec / USEC_PER_MSEC);
        if (usec != USEC_INFINITY)
                headers[n++] = (struct drmq_header){ .name = SCHEDULE_HEADER_TTL,
                                                     .value = text,
                                                     .value_size = strlen(text) };
        s->headers = headers;
        s->n_headers = n;
}

/* Returns @s with the header for --no-overlap or its opposite. The headers are valid until the next call. */
static struct drmq_schedule with_overlap(struct drmq_schedule s) {
        static struct drmq_header headers[SCHEDULE_HEADERS_MAX + 2];

        s.n_headers = MIN(s.n_headers, ELEMENTSOF(headers) - 1);
        s.headers = memcpy(headers, s.headers, s.n_headers * sizeof(*headers));
        headers[s.n_headers++] = schedule_overlap_header(arg_no_overlap);
        return s;
}

static bool overlap_options_conflict(void) {
        if (arg_no_overlap && arg_overlap)
                log_error("--no-overlap and --overlap cannot be used together");
        return arg_no_overlap && arg_overlap;
}

static int fail(const struct view *v, int r, const char *verb) {
        (void) connect_error(v->client, r, "Cannot %s the schedule", verb);
        return r == -EINVAL ? EXIT_USAGE : r;
}

static bool bytes_differ(const void *a, size_t n_a, const void *b, size_t n_b) {
        return a && b ? n_a != n_b || memcmp(a, b, n_a) != 0 : a != b;
}

static bool headers_differ(const struct drmq_schedule *a, const struct drmq_schedule *b) {
        if (a->n_headers != b->n_headers)
                return true;
        for (size_t i = 0; i < a->n_headers; i++) {
                const struct drmq_header *x = a->headers + i, *y = b->headers + i;

                if (!streq(x->name, y->name) ||
                    bytes_differ(x->value, x->value_size, y->value, y->value_size))
                        return true;
        }
        return false;
}

/* Names the first part of @old that is not as @wanted, or returns NULL. */
static const char *find_difference(const struct drmq_schedule *old,
                                   const struct drmq_schedule *wanted) {
        if (!streq(old->topic, wanted->topic))
                return "topic";
        if (wanted->partition != DRMQ_PARTITION_ANY && old->partition != wanted->partition)
                return "partition";
        if (!streq(old->cron ?: "", wanted->cron ?: "") ||
            old->every_usec / USEC_PER_MSEC != wanted->every_usec / USEC_PER_MSEC)
                return "cron expression or interval";
        if (strcasecmp(old->zone ?: "UTC", wanted->zone ?: "UTC") != 0)
                return "zone";
        if (old->priority != wanted->priority)
                return "priority";
        if (bytes_differ(old->key, old->key_size, wanted->key, wanted->key_size))
                return "key";
        if (bytes_differ(old->value, old->value_size, wanted->value, wanted->value_size))
                return "value";
        if (ttl_of(old) != ttl_of(wanted))
                return "time to live";
        return headers_differ(old, wanted) ? "list of headers" : NULL;
}

/* Return: 0 the existing schedule is the wanted one; negative errno, logged. */
static int check_existing(const struct view *v, int64_t *ret_next_ms) {
        const struct drmq_schedule_info *info;
        const struct schedule_overlap *overlap;
        const char *difference;
        size_t n;
        const int r = client_schedules_list(v->client, arg_schedule.name, &info, &overlap, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot compare with the existing schedule");
        if (info->is_message_hidden)
                return log_error_errno(
                        -EEXIST,
                        "Schedule %s already exists and belongs to %s. Comparing its message needs the read right on topic %s",
                        arg_schedule.name,
                        info->owner,
                        info->schedule.topic);
        difference = overlap->no_overlap != arg_no_overlap
                             ? "setting of --no-overlap"
                             : find_difference(&info->schedule, &arg_schedule);
        if (difference)
                return log_error_errno(
                        -EEXIST,
                        "Schedule %s already exists with a different %s. To change it, use --or-alter",
                        arg_schedule.name,
                        difference);
        if (info->problem)
                log_warning("Schedule %s is %s: %s",
                            arg_schedule.name,
                            schedule_state_name(info->state),
                            info->problem);
        *ret_next_ms = info->next_ms;
        return 0;
}

static int show_next(const struct view *v, const char *name, int64_t next_ms) {
        static const struct output_column columns[] = {
                { "SCHEDULE", "name", OUTPUT_TEXT },
                { "NEXT", "next", OUTPUT_TIME },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_text(o, name);
        output_time(o, next_ms);
        return view_show(v, o);
}

/* After a change, warns if the schedule does not fire. Return: enum drmq_schedule_state; negative errno, logged. */
static int check_state(const struct view *v, const char *name, int64_t *ret_next_ms) {
        const struct drmq_schedule_info *info;
        size_t n;
        const int r = drmq_schedules_list(v->client, name, &info, &n);

        if (r < 0)
                return connect_error(
                        v->client, r, "The change is stored, but the schedule cannot be read");
        if (info->state != DRMQ_SCHEDULE_ACTIVE)
                log_warning("Schedule %s is %s: %s",
                            name,
                            schedule_state_name(info->state),
                            info->problem ?: "continue it with drmqctl schedules resume");
        *ret_next_ms = info->next_ms;
        return (int) info->state;
}

static int show_changed(const struct view *v, const char *name) {
        int64_t next_ms = 0;
        const int r = check_state(v, name, &next_ms);

        return r < 0 ? r : show_next(v, name, next_ms);
}

static int schedules_add(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        int64_t next_ms = 0;
        struct drmq_schedule s;
        int r;

        if (overlap_options_conflict())
                return EXIT_USAGE;
        if (!arg_schedule.cron == (arg_schedule.every_usec == 0)) {
                log_error("schedules add needs either --cron or --every");
                return EXIT_USAGE;
        }
        if (arg_or_alter && arg_if_not_exists) {
                log_error("--or-alter and --if-not-exists cannot be used together");
                return EXIT_USAGE;
        }
        arg_schedule.name = args[0];
        arg_schedule.topic = args[1];
        arg_schedule.partition = arg_has_partition ? arg_partition : DRMQ_PARTITION_ANY;
        set_ttl(&arg_schedule, arg_ttl_usec);
        s = with_overlap(arg_schedule);
        if (arg_or_alter) {
                r = drmq_schedule_declare(v->client, &s);
                return r < 0 ? fail(v, r, "add") : show_changed(v, args[0]);
        }
        r = drmq_schedule_add(v->client, &s, &next_ms);
        if (r == -EEXIST && arg_if_not_exists)
                return check_existing(v, &next_ms) ?: show_next(v, args[0], next_ms);
        return r < 0 ? fail(v, r, "add") : show_next(v, args[0], next_ms);
}

/* Takes from @old what no option has set. */
static void complete_schedule(struct drmq_schedule *s, const struct drmq_schedule *old) {
        if (!s->cron && s->every_usec == 0) {
                s->cron = old->cron;
                s->every_usec = old->every_usec;
        }
        if (s->cron && !s->zone)
                s->zone = old->zone;
        if (!s->key) {
                s->key = old->key;
                s->key_size = old->key_size;
        }
        if (!arg_has_value) {
                s->value = old->value;
                s->value_size = old->value_size;
        }
        if (s->n_headers == 0) {
                s->headers = old->headers;
                s->n_headers = old->n_headers;
        }
        if (!arg_has_priority)
                s->priority = old->priority;
        set_ttl(s, arg_ttl_usec ?: ttl_of(s) ?: ttl_of(old));
}

struct alteration {
        const char *topic; /* NULL: it stays */
        bool is_reported;
};

static int
update_schedule(const struct drmq_schedule_info *old, struct drmq_schedule *ret, void *userdata) {
        struct alteration *a = userdata;

        a->is_reported = old->is_message_hidden;
        if (old->is_message_hidden)
                return log_error_errno(
                        -EPERM,
                        "Schedule %s belongs to %s. Altering it needs the read, write and manage rights on topic %s",
                        old->schedule.name,
                        old->owner,
                        old->schedule.topic);
        *ret = arg_schedule;
        ret->name = old->schedule.name;
        ret->topic = a->topic ?: old->schedule.topic;
        ret->partition = arg_has_partition ? arg_partition : DRMQ_PARTITION_ANY;
        complete_schedule(ret, &old->schedule);
        if (arg_no_overlap || arg_overlap)
                *ret = with_overlap(*ret);
        return 0;
}

static int schedules_alter(char **args, size_t n_args, void *userdata) {
        struct alteration a = { .topic = n_args > 1 ? args[1] : NULL };
        const struct view *v = userdata;
        int r;

        if (overlap_options_conflict())
                return EXIT_USAGE;
        r = client_schedule_update(v->client, args[0], update_schedule, &a);
        if (r < 0)
                return a.is_reported ? r : fail(v, r, "alter");
        return show_changed(v, args[0]);
}

static int schedules_take_over(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        const int r = drmq_schedule_take_over(v->client, args[0], arg_owner);

        return r < 0 ? fail(v, r, "take over") : show_changed(v, args[0]);
}

static int parse_owner(const struct options *o, _unused_ int key, const char *value) {
        arg_owner = value;
        return value[0] ? 0 : options_error(o, "Option --owner: the name is empty");
}

/* Fills two cells: the bytes as text, or else in base64. Return: 0; -ENOMEM. */
static int add_bytes(struct output *o, const void *p, size_t n) {
        const bool is_text = !p || (utf8_is_valid(p, n) && !memchr(p, 0, n));
        _cleanup_(mem_freep) char *encoded = is_text ? NULL : base64_encode(p, n);

        output_text(o, is_text ? p : NULL);
        output_text(o, encoded);
        return is_text || encoded ? 0 : -ENOMEM;
}

static int add_row(struct output *o,
                   const struct drmq_schedule_info *i,
                   const struct schedule_overlap *overlap) {
        const struct drmq_schedule *s = &i->schedule;
        const bool is_known = i->state != DRMQ_SCHEDULE_UNKNOWN;
        char every[FORMAT_MAX], ttl[FORMAT_MAX] = "";
        const char *label = ttl_of(s) > 0 && format_duration(ttl, ttl_of(s)) ? ", ttl " : "";
        const char *alone = overlap->no_overlap ? ", no overlap" : "";
        _cleanup_(mem_freep) char *when =
                s->cron ? mem_asprintf("%s %s%s%s%s", s->cron, s->zone ?: "UTC", label, ttl, alone)
                        : mem_asprintf("every %s%s%s%s",
                                       format_duration(every, s->every_usec),
                                       label,
                                       ttl,
                                       alone);

        output_text(o, s->name);
        output_text(o, s->topic);
        output_text(o, when);
        output_text(o, schedule_state_name(i->state));
        output_time(o, i->next_ms);
        output_time(o, i->last_ms);
        output_number_if_known(o, is_known, i->n_fired);
        output_number_if_known(o, is_known, i->n_missed);
        output_text(o, i->problem);
        output_number_if_known(o, is_known, overlap->n_skipped);
        output_text(o, overlap->unfinished_job[0] ? overlap->unfinished_job : NULL);
        output_text(o, overlap->last_state[0] ? overlap->last_state : NULL);

        output_number(o, overlap->no_overlap);
        output_text(o, s->cron);
        output_text(o, s->cron ? s->zone ?: "UTC" : NULL);
        output_number_if_known(o, !s->cron, s->every_usec);
        output_number(o, s->partition);
        output_number(o, s->priority);
        output_text(o, i->owner);
        output_time(o, i->created_ms);
        output_number_if_known(o, i->n_fired > 0, i->last_offset);
        output_time(o, i->missed_ms);
        if (!when || add_bytes(o, s->key, s->key_size) < 0)
                return -ENOMEM;
        return add_bytes(o, s->value, s->value_size);
}

static int schedules_list(char **args, size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "SCHEDULE", "name", OUTPUT_TEXT },
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "WHEN", "when", OUTPUT_TEXT },
                { "STATE", "state", OUTPUT_TEXT },
                { "NEXT", "next", OUTPUT_TIME },
                { "LAST", "last", OUTPUT_TIME },
                { "FIRED", "fired", OUTPUT_NUMBER },
                { "MISSED", "missed", OUTPUT_NUMBER },
                { "PROBLEM", "problem", OUTPUT_TEXT },
                { "SKIPPED", "skipped", OUTPUT_NUMBER },
                { "UNFINISHED", "unfinished_job", OUTPUT_TEXT },
                { "LAST JOB", "last_state", OUTPUT_TEXT },
                { NULL, "no_overlap", OUTPUT_YES_NO },
                { NULL, "cron", OUTPUT_TEXT },
                { NULL, "zone", OUTPUT_TEXT },
                { NULL, "every_usec", OUTPUT_DURATION },
                { NULL, "partition", OUTPUT_NUMBER },
                { NULL, "priority", OUTPUT_NUMBER },
                { NULL, "owner", OUTPUT_TEXT },
                { NULL, "created", OUTPUT_TIME },
                { NULL, "last_offset", OUTPUT_NUMBER },
                { NULL, "missed_since", OUTPUT_TIME },
                { NULL, "key", OUTPUT_TEXT },
                { NULL, "key_base64", OUTPUT_TEXT },
                { NULL, "value", OUTPUT_TEXT },
                { NULL, "value_base64", OUTPUT_TEXT },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct drmq_schedule_info *infos;
        const struct schedule_overlap *overlaps;
        const struct view *v = userdata;
        size_t n, n_unknown = 0;
        int r = client_schedules_list(
                v->client, n_args > 0 ? args[0] : NULL, &infos, &overlaps, &n);

        if (r < 0)
                return connect_error(v->client, r, "Cannot list the schedules");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        for (size_t i = 0; i < n; i++) {
                if (add_row(o, infos + i, overlaps + i) < 0)
                        return log_oom();
                n_unknown += infos[i].state == DRMQ_SCHEDULE_UNKNOWN;
        }
        r = view_show(v, o);
        if (r < 0 || n_unknown == 0)
                return r;
        log_error("The state of %zu of %zu schedules is unknown, because a leader did not respond",
                  n_unknown,
                  n);
        return EXIT_PARTLY;
}

static int schedules_run(char **args, _unused_ size_t n_args, void *userdata) {
        static const struct output_column columns[] = {
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "OFFSET", "offset", OUTPUT_NUMBER },
        };
        _cleanup_(output_freep) struct output *o = NULL;
        const struct view *v = userdata;
        uint32_t partition;
        uint64_t offset;
        const int r = drmq_schedule_run(v->client, args[0], &partition, &offset);

        if (r < 0)
                return fail(v, r, "run");
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return log_oom();
        output_number(o, partition);
        output_number(o, offset);
        return view_show(v, o);
}

static int change(const struct view *v,
                  const char *name,
                  int (*call)(drmq_client *c, const char *name),
                  const char *verb) {
        const int r = call(v->client, name);

        return r < 0 ? fail(v, r, verb) : EXIT_DONE;
}

static int schedules_pause(char **args, _unused_ size_t n_args, void *userdata) {
        return change(userdata, args[0], drmq_schedule_pause, "pause");
}

static int schedules_resume(char **args, _unused_ size_t n_args, void *userdata) {
        int r = change(userdata, args[0], drmq_schedule_resume, "resume");
        int64_t next_ms;

        if (r != EXIT_DONE)
                return r;
        r = check_state(userdata, args[0], &next_ms);
        return r < 0 ? r : r == DRMQ_SCHEDULE_ACTIVE ? EXIT_DONE : EXIT_PARTLY;
}

static int schedules_remove(char **args, _unused_ size_t n_args, void *userdata) {
        return change(userdata, args[0], drmq_schedule_remove, "remove");
}

static const struct verb_option take_over_options[] = {
        { "owner",
          "USER",
          "the new owner (default: the caller)",
          .parse = parse_owner,
          .selects = true },
        {},
};

/* "schedules alter" takes the options after these first ones. */
#define OPTIONS_OF_ADD 2
static const struct verb_option schedule_options[] = {
        { "if-not-exists", NULL, "allow a repeat", .flag = &arg_if_not_exists },
        { "or-alter", NULL, "change the schedule in place if it exists", .flag = &arg_or_alter },
        { "cron",
          "EXPRESSION",
          "fire at these times, such as '0 3 * * *'",
          .parse = parse_option,
          .key = ARG_CRON },
        { "zone",
          "NAME",
          "time zone of --cron (default UTC)",
          .parse = parse_option,
          .key = ARG_ZONE },
        { "every", "TIME", "fire at this interval", .parse = parse_option, .key = ARG_EVERY },
        { "ttl",
          "TIME",
          "each message expires after TIME (default never)",
          .parse = parse_option,
          .key = ARG_TTL },
        { "no-overlap",
          NULL,
          "skip a time if the last job is unfinished",
          .flag = &arg_no_overlap },
        { "overlap", NULL, "undo --no-overlap", .flag = &arg_overlap },
        { "key", "TEXT", "key of the message", .parse = parse_option, .key = ARG_KEY },
        { "value",
          "TEXT",
          "value of the message (default empty)",
          .parse = parse_option,
          .key = ARG_VALUE },
        { "header", "NAME=VALUE", "a header; repeatable", .parse = parse_header },
        { "priority",
          "N",
          "priority from 0 (default) to 3",
          .flag = &arg_has_priority,
          .u32 = &arg_schedule.priority,
          .max = SCHEDULE_PRIORITY_MAX },
        { "partition",
          "N",
          "the partition (default: by key, or else by name)",
          .flag = &arg_has_partition,
          .u32 = &arg_partition,
          .max = VIEW_PARTITIONS_MAX - 1,
          .selects = true },
        {},
};

const struct verb schedules_verbs[] = {
        { "schedules list",
          "[NAME]",
          "list schedules with their state and next time",
          schedules_list,
          .example = "schedules list",
          .completes = "SCHEDULE" },
        { "schedules add",
          "NAME TOPIC",
          "append a message to a topic at recurring times",
          schedules_add,
          .example = "schedules add ping checks --every 5s --value ping",
          .details =
                  "Either --cron or --every is required. The fields of --cron are minute, hour, day of month, month and day of week: '0 3 * * *' is 03:00 every day.",
          .options = schedule_options },
        { "schedules alter",
          "NAME [TOPIC]",
          "change a schedule in place",
          schedules_alter,
          .example = "schedules alter ping --every 10s",
          .details = "Parts that are not given keep their values. --header replaces all headers.",
          .options = schedule_options + OPTIONS_OF_ADD,
          .completes = "SCHEDULE" },
        { "schedules take-over",
          "NAME",
          "give a schedule another owner",
          schedules_take_over,
          .example = "schedules take-over nightly",
          .options = take_over_options,
          .completes = "SCHEDULE" },
        { "schedules pause",
          "NAME",
          "stop a schedule until it is resumed",
          schedules_pause,
          .example = "schedules pause nightly",
          .completes = "SCHEDULE" },
        { "schedules resume",
          "NAME",
          "continue a schedule with its next occurrence",
          schedules_resume,
          .example = "schedules resume nightly",
          .completes = "SCHEDULE" },
        { "schedules run",
          "NAME",
          "append the message of a schedule now",
          schedules_run,
          .example = "schedules run nightly",
          .completes = "SCHEDULE" },
        { "schedules remove",
          "NAME",
          "remove a schedule",
          schedules_remove,
          .example = "schedules remove nightly",
          .completes = "SCHEDULE" },
        {},
};
