/* SPDX-License-Identifier: Apache-2.0 */
/* The routes for schedules. */
#include <inttypes.h>
#include <stdio.h>

#include "api/schedule-overlap.h"
#include "base/alloc.h"
#include "base/text/job-result.h"
#include "base/text/parse.h"
#include "cli/schedule-state.h"
#include "drmq-gateway/api/message.h"
#include "drmq-gateway/server/areas.h"
#include "input/json.h"

#define FIELDS_OF_ADD                                                                              \
        "topic partition cron zone every key key_base64 value value_base64 headers priority ttl_ms no_overlap"

static json_t *number_or_null(bool is_known, int64_t n) {
        return is_known ? json_integer(n) : json_null();
}

static int
set_bytes(json_t *object, const char *name, const char *base64_name, const void *p, size_t n) {
        json_auto_t *bytes = bytes_to_json(p, n);

        return json_is_object(bytes)
                       ? json_object_set(object, base64_name, json_object_get(bytes, "base64"))
                       : json_object_set(object, name, bytes);
}

static int set_message(json_t *object, const struct drmq_schedule *s) {
        json_t *headers = json_object();

        if (json_object_set_new(object, "headers", headers) < 0)
                return -ENOMEM;
        for (const struct drmq_header *h = s->headers; h < s->headers + s->n_headers; h++)
                if (utf8_is_valid(h->name, strlen(h->name)) &&
                    headers_json_add(headers, h->name, strlen(h->name), h->value, h->value_size) <
                            0)
                        return -ENOMEM;
        return set_bytes(object, "key", "key_base64", s->key, s->key_size)
                       ?: set_bytes(object, "value", "value_base64", s->value, s->value_size);
}

static json_t *schedule_to_json(const struct drmq_schedule_info *i,
                                const struct schedule_overlap *overlap) {
        const struct drmq_schedule *s = &i->schedule;
        const bool is_known = i->state != DRMQ_SCHEDULE_UNKNOWN;
        /* clang-format off */
        json_auto_t *json = json_pack(
                "{ss ss sI ss? ss? so sI ss sI ss ss? so so so so so so sb so ss? ss? ss?}",
                "name", s->name,
                "topic", s->topic,
                "partition", (json_int_t) s->partition,
                "cron", s->cron,
                "zone", s->cron ? s->zone ?: "UTC" : NULL,
                "every_ms", number_or_null(!s->cron, (int64_t) (s->every_usec / USEC_PER_MSEC)),
                "priority", (json_int_t) s->priority,
                "owner", i->owner,
                "created", (json_int_t) i->created_ms,
                "state", schedule_state_name(i->state),
                "problem", i->problem,
                "next", number_or_null(i->next_ms > 0, i->next_ms),
                "last", number_or_null(i->n_fired > 0, i->last_ms),
                "last_offset", number_or_null(i->n_fired > 0, (int64_t) i->last_offset),
                "fired", number_or_null(is_known, (int64_t) i->n_fired),
                "missed", number_or_null(is_known, (int64_t) i->n_missed),
                "missed_since", number_or_null(i->n_missed > 0, i->missed_ms),
                "no_overlap", overlap->no_overlap,
                "skipped", number_or_null(is_known, (int64_t) overlap->n_skipped),
                "unfinished_job", overlap->unfinished_job[0] ? overlap->unfinished_job : NULL,
                "last_job", overlap->last_job[0] ? overlap->last_job : NULL,
                "last_state", overlap->last_state[0] ? overlap->last_state : NULL);
        /* clang-format on */

        return json && (i->is_message_hidden || set_message(json, s) == 0) ? TAKE_PTR(json) : NULL;
}

static int list_schedules(struct http_request *q, drmq_client *c) {
        const struct drmq_schedule_info *infos;
        const struct schedule_overlap *overlaps;
        struct writer w;
        size_t n;
        const int r = client_schedules_list(c, /* name= */ NULL, &infos, &overlaps, &n);

        if (r < 0)
                return r;
        writer_init_memory(&w);
        writer_put_string(&w, "{\"schedules\":[");
        for (size_t i = 0; i < n; i++) {
                if (i > 0)
                        writer_put_byte(&w, ',');
                writer_put_tree(&w, schedule_to_json(infos + i, overlaps + i));
        }
        writer_put_string(&w, "]}\n");
        return http_reply_writer(q, 200, "application/json", &w);
}

static int get_schedule(struct http_request *q, drmq_client *c) {
        const struct drmq_schedule_info *info;
        const struct schedule_overlap *overlap;
        size_t n;
        const int r = client_schedules_list(c, http_param(q, "schedule"), &info, &overlap, &n);

        return r < 0 ? r : http_reply_json(q, 200, schedule_to_json(info, overlap));
}

static int read_timing(struct http_request *q, struct drmq_schedule *s) {
        const char *every = NULL;

        if (http_json_text(q, "topic", &s->topic) < 0 || http_json_text(q, "cron", &s->cron) < 0 ||
            http_json_text(q, "zone", &s->zone) < 0 || http_json_text(q, "every", &every) < 0)
                return -EINVAL;
        if (!s->topic)
                return http_fail(q, 400, "Field \"topic\" is required.");
        if (every && (parse_duration(every, &s->every_usec) < 0 || s->every_usec == 0))
                return http_fail(q, 400, "Field \"every\" must be a duration such as \"5min\".");
        return 0;
}

static int declare(struct http_request *q, drmq_client *c, const struct drmq_schedule *s) {
        const int declared = drmq_schedule_declare(c, s);
        const struct drmq_schedule_info *info;
        const struct schedule_overlap *overlap;
        json_t *json;
        size_t n;
        const int r =
                declared < 0 ? declared : client_schedules_list(c, s->name, &info, &overlap, &n);

        if (r < 0)
                return r;
        json = schedule_to_json(info, overlap);
        (void) json_object_set_new(json, "changed", json_boolean(declared != DRMQ_DECLARED_SAME));
        return http_reply_json(q, declared == DRMQ_DECLARED_ADDED ? 201 : 200, json);
}

static int add_schedule(struct http_request *q, drmq_client *c) {
        static const struct drmq_outgoing defaults = { .partition = DRMQ_PARTITION_ANY,
                                                       .value = "" };
        _cleanup_(json_message_done) struct json_message m = { .is_value_optional = true };
        struct drmq_schedule s = { .name = http_param(q, "schedule") };
        _cleanup_(mem_freep) struct drmq_header *headers = NULL;
        bool no_overlap = false;
        const char *begin;
        char ttl[24];
        int64_t next_ms;
        int r;

        if (http_json(q, FIELDS_OF_ADD) < 0 || read_timing(q, &s) < 0 ||
            http_json_bool(q, "no_overlap", &no_overlap) < 0)
                return -EINVAL;
        begin = memchr(q->body, '{', q->body_size);
        r = json_message_parse(
                &m,
                (struct json_text){
                        begin,
                        (size_t) ((char *) memrchr(q->body, '}', q->body_size) + 1 - begin) },
                &defaults,
                /* ignore_topic= */ false);
        if (r < 0)
                return r == -EBADMSG ? http_fail(q, 400, "The message is not valid: %s.", m.error)
                                     : http_fail_errno(q, r, "The message could not be read.");

        s.partition = m.outgoing.partition;
        s.key = m.outgoing.key;
        s.key_size = m.outgoing.key_size;
        s.value = m.outgoing.value;
        s.value_size = m.outgoing.value_size;
        s.n_headers = m.outgoing.n_headers;
        s.priority = m.priority;
        s.headers = headers = new (struct drmq_header, s.n_headers + 2);
        if (!headers)
                return -ENOMEM;
        for (size_t i = 0; i < s.n_headers; i++)
                headers[i] = m.outgoing.headers[i];
        if (json_is_boolean(json_object_get(q->json, "no_overlap")))
                headers[s.n_headers++] = schedule_overlap_header(no_overlap);
        if (m.times.ttl_ms > 0) {
                (void) snprintf(ttl, sizeof(ttl), "%" PRIi64, m.times.ttl_ms);
                headers[s.n_headers++] = (struct drmq_header){ .name = SCHEDULE_HEADER_TTL,
                                                               .value = ttl,
                                                               .value_size = strlen(ttl) };
        }
        if (streq(q->method, "PUT"))
                return declare(q, c, &s);
        r = drmq_schedule_add(c, &s, &next_ms);
        if (r < 0)
                return r;
        return http_reply_json(
                q,
                201,
                json_pack("{ss so}", "name", s.name, "next", number_or_null(next_ms > 0, next_ms)));
}

static int run_schedule(struct http_request *q, drmq_client *c) {
        uint32_t partition;
        uint64_t offset;
        const int r = drmq_schedule_run(c, http_param(q, "schedule"), &partition, &offset);

        if (r < 0)
                return r;
        return http_reply_json(q,
                               200,
                               json_pack("{sI sI}",
                                         "partition",
                                         (json_int_t) partition,
                                         "offset",
                                         (json_int_t) offset));
}

static int pause_schedule(struct http_request *q, drmq_client *c) {
        return http_reply_done(q, drmq_schedule_pause(c, http_param(q, "schedule")));
}

static int resume_schedule(struct http_request *q, drmq_client *c) {
        return http_reply_done(q, drmq_schedule_resume(c, http_param(q, "schedule")));
}

static int remove_schedule(struct http_request *q, drmq_client *c) {
        const char *name = http_param(q, "schedule"), *topic = http_query(q, "topic");
        const struct drmq_schedule_info *info;
        size_t n;
        const int r = topic ? drmq_schedules_list(c, name, &info, &n) : 0;

        if (r < 0)
                return r;
        if (topic && !streq(topic, info->schedule.topic))
                return http_fail(q, 409, "Schedule %s belongs to another topic.", name);
        return http_reply_done(q, drmq_schedule_remove(c, name));
}

static int take_over_schedule(struct http_request *q, drmq_client *c) {
        const char *owner = NULL;

        if (http_json(q, "owner") < 0 || http_json_text(q, "owner", &owner) < 0)
                return -EINVAL;
        return http_reply_done(q, drmq_schedule_take_over(c, http_param(q, "schedule"), owner));
}

static const struct route routes[] = {
        { "GET", "/schedules", .work = list_schedules },
        { "GET", "/schedules/{schedule}", .work = get_schedule },
        { "POST", "/schedules/{schedule}", .work = add_schedule },
        { "PUT", "/schedules/{schedule}", .work = add_schedule },
        { "DELETE", "/schedules/{schedule}", .work = remove_schedule },
        { "POST", "/schedules/{schedule}/pause", .work = pause_schedule },
        { "POST", "/schedules/{schedule}/resume", .work = resume_schedule },
        { "POST", "/schedules/{schedule}/run", .work = run_schedule },
        { "POST", "/schedules/{schedule}/take-over", .work = take_over_schedule },
        {},
};

const struct area schedules_area = { .routes = routes };
