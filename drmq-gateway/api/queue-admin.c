/* SPDX-License-Identifier: Apache-2.0 */

/* The routes for operating a work queue: dead letters, pause and resume, and the state of one message. They run
 * in the thread pool. */

#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/unjoined.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "cli/group-settings.h"
#include "dlq/job-text.h"
#include "dlq/redrive.h"
#include "dlq/watch.h"

#include "drmq-gateway/server/areas.h"
#include "drmq-gateway/api/message.h"

#define LIST_LIMIT_DEFAULT 100u
#define LIST_LIMIT_MAX 1000u
/* A page ends early once it has this size. */
#define LIST_BYTES ((size_t) 1 << 20)
/* "Why" examines at most this many dead letters. */
#define SEARCH_LETTERS_MAX 100000u
/* A redrive describes this many of the letters that it skips. */
#define SKIPPED_LISTED_MAX 100u
#define CURSOR_MAX 48u

/* Returns 1 if the group has a dead-letter topic for q->topic, and 0 if it has never needed one. */
static int find_letters(struct http_request *q, drmq_client *c, struct dead_topic *t) {
        int r;

        if (dead_topic_init_for(t, q->group, q->topic) < 0)
                return http_fail_errno(q, -ENOMEM, NULL);
        r = topic_name_is_valid(t->name) ? dead_topic_look(c, t) : -ENOENT;
        if (r != -ENOENT)
                return r < 0 ? r : 1;

        r = group_has_consumed(c, q->group, q->topic);
        if (r != 0)
                return MIN(r, 0);
        return http_fail(q, 404, "Group %s has never consumed topic %s.", q->group, q->topic);
}

/* ---- List ---- */

/* Letters are listed by partition and offset. The cursor is "PARTITION-OFFSET". */
struct page {
        struct writer body;
        uint64_t n, limit;
        uint64_t partition, offset; /* of the next letter */
        bool is_full;
        json_t *names; /* by position: [id, task] */
};

static int parse_cursor(struct http_request *q, struct page *p) {
        const char *cursor = http_query(q, "cursor");
        char text[CURSOR_MAX], *dash;

        if (!cursor)
                return 0;
        (void) snprintf(text, sizeof(text), "%s", cursor);
        dash = strchr(text, '-');
        if (dash)
                *dash = '\0';
        if (!dash || parse_uint64(text, &p->partition) < 0 ||
            parse_uint64(dash + 1, &p->offset) < 0)
                return http_fail(
                        q, 400, "\"cursor\" must be the \"next_cursor\" of an earlier response.");
        return 0;
}

/* @prefix: the text before the value, including the field's name. */
static void
put_header_number(struct writer *w, const char *prefix, const drmq_message *m, const char *header) {
        uint64_t v;

        writer_put_string(w, prefix);
        if (dead_header_number(m, header, &v))
                writer_put_uint(w, v);
        else
                writer_put_string(w, "null");
}

static void
put_header_text(struct writer *w, const char *prefix, const drmq_message *m, const char *header) {
        _cleanup_(mem_freep) char *text = dead_header_text(m, header);

        writer_put_string(w, prefix);
        if (text && utf8_is_valid(text, strlen(text)))
                writer_put_json(w, text, strlen(text));
        else
                writer_put_string(w, "null");
}

/* Looks up the ids of the page's jobs in the list of dead jobs, because a dead letter does not
 * contain its job's id. If the user may not see that list, the ids stay unknown. */
static void load_names(const struct http_request *q, drmq_client *c, struct page *p) {
        struct drmq_job_cursor cursor = { .partition = (uint32_t) p->partition,
                                          .offset = p->offset };
        struct job_list_extras extras = {};
        const struct drmq_job *jobs;
        char text[JOB_ID_SIZE];
        size_t n = 0;

        if (client_list_jobs(
                    c, q->group, q->topic, DRMQ_JOB_DEAD, &cursor, p->limit, &jobs, &n, &extras) <
            0)
                return;
        for (size_t i = 0; i < n; i++)
                (void) json_object_set_new(
                        p->names,
                        job_id_format(jobs[i].id, text),
                        json_pack("[s? s?]", extras.jobs[i].id, extras.jobs[i].task));
}

static void put_names(struct page *p, const drmq_message *m) {
        const json_t *names = NULL;
        uint64_t partition, offset;
        char text[JOB_ID_SIZE];

        if (dead_header_number(m, DEAD_HEADER_PARTITION, &partition) &&
            dead_header_number(m, DEAD_HEADER_OFFSET, &offset))
                names = json_object_get(
                        p->names,
                        job_id_format((struct drmq_job_id){ (uint32_t) partition, offset }, text));
        for (size_t i = 0; i < 2; i++) {
                const char *name = json_string_value(json_array_get(names, i));

                writer_put_string(&p->body, i == 0 ? ",\"id\":" : ",\"task\":");
                if (name)
                        writer_put_json(&p->body, name, strlen(name));
                else
                        writer_put_string(&p->body, "null");
        }
}

static int put_letter(const drmq_message *m, void *userdata) {
        struct page *p = userdata;
        struct writer *w = &p->body;

        if (drmq_message_partition(m) != p->partition)
                return 0; /* it has just arrived in another partition */
        p->offset = drmq_message_offset(m);
        p->is_full = p->n == p->limit || w->n >= LIST_BYTES;
        if (p->is_full)
                return 1;

        writer_put_string(w, p->n++ > 0 ? ",{" : "{");
        message_put_fields(w, m);
        put_names(p, m);
        put_header_text(w, ",\"reason\":", m, DEAD_HEADER_WHY);
        put_header_text(w, ",\"error\":", m, DEAD_HEADER_REASON);
        put_header_number(w, ",\"exit_status\":", m, DEAD_HEADER_EXIT_STATUS);
        put_header_text(w, ",\"stderr\":", m, DEAD_HEADER_STDERR);
        put_header_number(w, ",\"attempts\":", m, DEAD_HEADER_FAILURES);
        put_header_number(w, ",\"deliveries\":", m, DEAD_HEADER_DELIVERIES);
        put_header_number(w, ",\"dead_at\":", m, DEAD_HEADER_TIME);
        put_header_text(w, ",\"origin\":{\"topic\":", m, DEAD_HEADER_TOPIC);
        put_header_number(w, ",\"partition\":", m, DEAD_HEADER_PARTITION);
        put_header_number(w, ",\"offset\":", m, DEAD_HEADER_OFFSET);
        writer_put_string(w, "}}");
        return 0;
}

static int fill_page(drmq_client *c, const struct dead_topic *t, struct page *p) {
        _cleanup_(mem_freep) uint64_t *first = mem_dup(t->end, t->n_partitions * sizeof(*first));
        struct dead_topic one = *t; /* it reads one partition at a time */

        if (!first)
                return -ENOMEM;
        one.first = first;
        for (; p->partition < t->n_partitions; p->partition++, p->offset = 0) {
                const uint64_t i = p->partition;
                int r = 0;

                first[i] = MAX(p->offset, t->first[i]);
                if (first[i] < t->end[i])
                        r = dead_letters_read(c, &one, put_letter, p);
                if (r != 0)
                        return r;
                first[i] = t->end[i];
        }
        return 0;
}

static int list_letters(struct http_request *q, drmq_client *c) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        json_auto_t *names = json_object();
        struct page p = { .limit = LIST_LIMIT_DEFAULT, .names = names };
        char cursor[CURSOR_MAX] = "null";
        int r;

        if (http_query_allow(q, "limit cursor") < 0 ||
            http_query_uint(q, "limit", 1, LIST_LIMIT_MAX, &p.limit) < 0 || parse_cursor(q, &p) < 0)
                return -EINVAL;
        r = find_letters(q, c, &t);
        if (r < 0)
                return r;

        writer_init_memory(&p.body);
        writer_put_string(&p.body, "{\"dead_letters\":[");
        if (r > 0) {
                load_names(q, c, &p);
                r = fill_page(c, &t, &p);
        }
        if (r < 0) {
                writer_done(&p.body);
                return r == -ENOMEM ? http_fail_errno(q, r, HTTP_BUFFERS_FULL) : r;
        }
        if (p.is_full)
                (void) snprintf(cursor,
                                sizeof(cursor),
                                "\"%" PRIu64 "-%" PRIu64 "\"",
                                p.partition,
                                p.offset);
        writer_put_string(&p.body, "],\"total\":");
        writer_put_uint(&p.body, t.n_left);
        writer_put_string(&p.body, ",\"next_cursor\":");
        writer_put_string(&p.body, cursor);
        writer_put_string(&p.body, "}\n");
        return http_reply_writer(q, 200, "application/json", &p.body);
}

/* ---- Summary ---- */

/* Returns the names of the dead-letter topics that have messages. */
static int find_dead_topics(drmq_client *c, json_t *names, bool *ret_is_complete) {
        const struct drmq_topic_usage *all;
        char group[TOPIC_NAME_MAX + 1];
        size_t n = 0;
        const int r = drmq_topics_usage(c, NULL, &all, &n);

        *ret_is_complete = true;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                *ret_is_complete = *ret_is_complete && all[i].is_complete;
                if (all[i].n_messages > 0 && dead_letter_split(all[i].topic->name, group) &&
                    json_array_append_new(names, json_string(all[i].topic->name)) < 0)
                        return -ENOMEM;
        }
        return r;
}

static int summarize_letters(struct http_request *q, drmq_client *c) {
        json_auto_t *names = json_array(), *rows = json_array();
        const usec_t until_usec = now_monotonic_usec() + q->gateway->config.timeout_usec / 2;
        bool is_complete = false;
        int r;

        r = http_query_allow(q, "");
        if (r >= 0)
                r = find_dead_topics(c, names, &is_complete);
        /* Counting needs every shard, and would wait for one that is unavailable. */
        for (size_t i = 0; r >= 0 && is_complete && i < json_array_size(names); i++) {
                _cleanup_(dead_topic_done) struct dead_topic t = {};

                r = dead_topic_init(&t, json_string_value(json_array_get(names, i)));
                if (r >= 0)
                        r = dead_topic_look(c, &t);
                if (r == -ENOENT || r == -EINVAL)
                        r = 0;
                else if (r >= 0 && t.n_left > 0)
                        (void) json_array_append_new(rows,
                                                     json_pack("{ss ss sI sI}",
                                                               "group",
                                                               t.group,
                                                               "topic",
                                                               t.topic,
                                                               "waiting",
                                                               (json_int_t) t.n_left,
                                                               "newest_at",
                                                               (json_int_t) t.last_append_ms));
                is_complete = now_monotonic_usec() < until_usec;
        }
        return r < 0 ? r
                     : http_reply_json(
                               q,
                               200,
                               json_pack("{sO sb}", "queues", rows, "complete", is_complete));
}

/* ---- Redrive ---- */

static int redrive_some(struct redrive *d, uint64_t limit, usec_t deadline_usec, json_t *skipped) {
        int r = 0;

        while (r >= 0 && d->n_sent + d->n_kept < limit) {
                r = redrive_next(d, limit - d->n_sent - d->n_kept, deadline_usec);
                if (r <= 0)
                        break;
                r = redrive_send(d);
                if (r > 0 && d->n_skipped <= SKIPPED_LISTED_MAX)
                        (void) json_array_append_new(skipped,
                                                     json_pack("{sI sI ss}",
                                                               "partition",
                                                               (json_int_t) d->partition,
                                                               "offset",
                                                               (json_int_t) d->lease.offset,
                                                               "detail",
                                                               d->why_skipped));
        }
        return r;
}

static int redrive(struct http_request *q, drmq_client *c) {
        /* A long redrive must not keep a pool thread. The response says how many letters remain. */
        const usec_t deadline_usec =
                usec_add(now_monotonic_usec(), q->gateway->config.timeout_usec);
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        json_auto_t *skipped = json_array();
        uint64_t limit = UINT64_MAX;
        bool is_for_all = false, can_retry = false;
        struct redrive d = {};
        int r;

        if (http_query_allow(q, "") < 0 || http_json(q, "limit all_groups") < 0 ||
            http_json_bool(q, "all_groups", &is_for_all) < 0 ||
            http_json_uint(q, "limit", 1, UINT64_MAX, &limit) < 0)
                return -EINVAL;
        r = find_letters(q, c, &t);
        if (r > 0 && t.n_left > 0) {
                r = is_for_all ? 0 : redrive_check(c, &t, &can_retry);
                if (r == -EBUSY)
                        return http_fail(
                                q,
                                409,
                                "%s. %s them for every group (\"all_groups\": true, or --all-groups).",
                                drmq_client_error(c),
                                can_retry
                                        ? "Retry the jobs for this group only (dead-letters/retry, or drmqctl dlq retry), or append"
                                        : "You can append");
                if (r < 0)
                        return r;
                r = redrive_begin(&d, c, &t);
                if (r >= 0)
                        r = redrive_some(&d, MIN(limit, t.n_left), deadline_usec, skipped);
                if (r < 0)
                        (void) http_fail_errno(q, r, drmq_client_error(c));
                redrive_done(&d);
                if (r >= 0)
                        r = dead_topic_look(c, &t);
        }
        if (r < 0)
                return r;
        return http_reply_json(q,
                               200,
                               json_pack("{sI sI sI sO sI}",
                                         "redriven",
                                         (json_int_t) d.n_sent,
                                         "undecodable",
                                         (json_int_t) d.n_kept,
                                         "skipped",
                                         (json_int_t) d.n_skipped,
                                         "skipped_letters",
                                         skipped,
                                         "remaining",
                                         (json_int_t) t.n_left));
}

/* ---- Watch ---- */

static int watch_letters(struct http_request *q, drmq_client *c) {
        char name[DEAD_LETTER_NAME_SIZE];
        bool with_existing = false;
        int r;

        if (http_query_allow(q, "") < 0 || http_json(q, "existing") < 0 ||
            http_json_bool(q, "existing", &with_existing) < 0)
                return -EINVAL;
        if (!topic_name_is_valid(dead_letter_name(q->group, q->topic, name)))
                return http_fail(q, 400, DEAD_LETTER_NAME_ERROR ".", name, TOPIC_NAME_MAX);
        r = dead_topic_watch(c, name, with_existing);
        if (r < 0 && r != -ENOENT)
                return r;
        return http_reply_json(q, 200, json_pack("{ss?}", "topic", r < 0 ? NULL : name));
}

/* ---- Pause and resume ---- */

static int set_paused(struct http_request *q, drmq_client *c, bool on) {
        int r;

        if (http_query_allow(q, "") < 0 || http_json(q, "") < 0)
                return -EINVAL;
        r = drmq_group_pause(c, q->group, q->topic, on);
        if (r == -ENOENT) {
                /* The group is also not found if the caller may not see the topic. */
                json_t *problem = http_problem(404, drmq_client_error(c));
                const struct drmq_topic_info *topic;

                r = drmq_topic_describe(c, q->topic, &topic);
                if (!http_is_denial(r))
                        return http_reply_problem(q, problem);
                json_decref(problem);
        }
        return r < 0 ? r : http_reply_json(q, 200, json_pack("{sb}", "paused", on));
}

static int pause_group(struct http_request *q, drmq_client *c) {
        return set_paused(q, c, true);
}

static int resume_group(struct http_request *q, drmq_client *c) {
        return set_paused(q, c, false);
}

/* ---- Why ---- */

/* Returns 1 if the finished message is a dead letter, or was one before a redrive. */
static int
is_dead(struct http_request *q, drmq_client *c, uint64_t offset, struct dead_match *ret) {
        _cleanup_(dead_topic_done) struct dead_topic t = {};
        const int r = streq(q->group, REDRIVE_GROUP) ? 0 : find_letters(q, c, &t);

        return r <= 0 ? r
                      : dead_letters_search(c, &t, q->partition, offset, SEARCH_LETTERS_MAX, ret);
}

static json_t *number_or_null(bool is_known, uint64_t v) {
        return is_known ? json_integer((json_int_t) v) : json_null();
}

static int explain_message(struct http_request *q, drmq_client *c) {
        char limit[GROUP_SETTING_TEXT_MAX] = "";
        struct drmq_group_why why;
        struct drmq_message_order order;
        char text[MESSAGE_ORDER_TEXT_MAX];
        struct dead_match dead = {};
        bool has_member;
        uint64_t offset;
        int r;

        if (http_query_allow(q, "") < 0)
                return -EINVAL;
        if (parse_uint64_range(http_param(q, "offset"), 0, INT64_MAX, &offset) < 0)
                return http_fail(
                        q, 400, "The offset must be an integer from 0 to %" PRId64 ".", INT64_MAX);
        r = drmq_group_why_with_order(c, q->group, q->topic, q->partition, offset, &why, &order);
        if (r >= 0 && (streq(why.state, "done") || streq(why.state, "gone"))) {
                const char *state = streq(why.state, "done") ? "done" : "gone";

                r = is_dead(q, c, offset, &dead); /* this invalidates the strings of why */
                why = (struct drmq_group_why){ .state = r > 0 ? "dead" : state,
                                               .n_deliveries = dead.n_deliveries,
                                               .n_failures = dead.n_failures,
                                               .member_name = "" };
        }
        if (r >= 0)
                r = group_explain_throttle(c, q->group, q->topic, q->partition, &why, limit);
        if (r < 0)
                return r;

        has_member = why.member_name[0] && utf8_is_valid(why.member_name, strlen(why.member_name));
        return http_reply_json(
                q,
                200,
                json_pack("{ss? ss? ss ss sI sI ss ss? sI so so so ss? so}",
                          "last_error",
                          dead.last_error[0]    ? dead.last_error
                          : order.last_error[0] ? order.last_error
                                                : NULL,
                          "limited_by",
                          limit[0] ? limit : NULL,
                          "group",
                          q->group,
                          "topic",
                          q->topic,
                          "partition",
                          (json_int_t) q->partition,
                          "offset",
                          (json_int_t) offset,
                          "state",
                          why.state,
                          "explanation",
                          dead.is_removed ? DEAD_REMOVED_TEXT
                                          : message_order_text(why.state, &order, text),
                          "priority",
                          (json_int_t) order.priority,
                          "blocking_offset",
                          number_or_null(order.is_blocked, order.blocking_offset),
                          "deliveries",
                          number_or_null(why.n_deliveries > 0, why.n_deliveries),
                          "failures",
                          number_or_null(why.n_deliveries > 0, why.n_failures),
                          "member",
                          has_member ? why.member_name : NULL,
                          "left_ms",
                          number_or_null(why.left_usec > 0, why.left_usec / USEC_PER_MSEC)));
}

static const struct route routes[] = {
        { "GET", "/admin/dead-letters", .work = summarize_letters },
        { "GET", "/consumer-groups/{group}/topics/{topic}/dead-letters", .work = list_letters },
        { "POST", "/consumer-groups/{group}/topics/{topic}/dead-letters/redrive", .work = redrive },
        { "POST",
          "/consumer-groups/{group}/topics/{topic}/dead-letters/watch",
          .work = watch_letters },
        { "POST", "/consumer-groups/{group}/topics/{topic}/pause", .work = pause_group },
        { "POST", "/consumer-groups/{group}/topics/{topic}/resume", .work = resume_group },
        { "GET",
          "/consumer-groups/{group}/topics/{topic}/partitions/{partition}/messages/{offset}",
          .work = explain_message },
        {},
};

const struct area queue_admin_area = { .routes = routes };
