/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-gateway/api/letter-filter.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "dlq/job-text.h"

static int parse_text(struct http_request *q, const char *name, const json_t *v, const char **ret) {
        *ret = json_string_value(v);
        if (!*ret || strlen(*ret) != json_string_length(v))
                return http_fail(q, 400, "\"%s\" must be a string without NUL.", name);
        return 0;
}

static int parse_bound(struct http_request *q, const char *name, const json_t *v, int64_t *ret_ms) {
        const char *text = json_string_value(v);
        uint64_t ms;

        if (text && job_time_parse(text, ret_ms) >= 0)
                return 0;
        if ((text ? parse_uint64(text, &ms) < 0 : !json_get_uint(v, &ms)) || ms > INT64_MAX)
                return http_fail(
                        q, 400, "\"%s\" must be milliseconds since 1970, " JOB_TIME_RULE ".", name);
        *ret_ms = MAX((int64_t) ms, INT64_C(1));
        return 0;
}

/* A range is [partition id, first offset, end]. The id is a string, which JavaScript cannot round. */
static int parse_ranges(struct http_request *q, const json_t *list, struct letter_sweep *sweep) {
        bool is_valid = json_is_array(list);

        sweep->n_ranges = json_array_size(list);
        sweep->ranges = new0(struct letter_range, sweep->n_ranges + 1);
        if (!sweep->ranges)
                return http_fail_errno(q, -ENOMEM, NULL);
        for (size_t i = 0; is_valid && i < sweep->n_ranges; i++) {
                const json_t *v = json_array_get(list, i);
                const char *id = json_string_value(json_array_get(v, 0));
                struct letter_range *range = sweep->ranges + i;

                is_valid = id && parse_uint64(id, &range->partition_id) >= 0 &&
                           json_get_uint(json_array_get(v, 1), &range->first) &&
                           json_get_uint(json_array_get(v, 2), &range->end);
                range->next = range->first;
        }
        return is_valid ? 0 : http_fail(q, 400, "\"ranges\" must be from an earlier response.");
}

int letter_filter_parse(struct http_request *q, struct selection *s) {
        json_t *filter = json_object_get(q->json, "filter");
        struct failure_filter *f = &s->filter;
        const char *name, *problem;
        json_t *v;

        if (!json_is_object(filter))
                return http_fail(q, 400, "\"filter\" must be an object.");
        /* A condition that is null is rejected too, because ignoring it would select too much. */
        json_object_foreach(filter, name, v) {
                int r;

                if (streq(name, "task"))
                        r = parse_text(q, name, v, &f->task);
                else if (streq(name, "error"))
                        r = parse_text(q, name, v, &f->error);
                else if (streq(name, "kind"))
                        r = parse_text(q, name, v, &f->kind);
                else if (streq(name, "since"))
                        r = parse_bound(q, name, v, &f->since_ms);
                else if (streq(name, "until"))
                        r = parse_bound(q, name, v, &f->until_ms);
                else if (streq(name, "ranges"))
                        r = json_is_null(v) ? 0 : parse_ranges(q, v, &s->sweep);
                else
                        r = http_fail(
                                q,
                                400,
                                "\"filter\" can have only task, error, kind, since, until and ranges.");
                if (r < 0)
                        return r;
        }
        problem = failure_filter_check(f);
        return problem ? http_fail(q, 400, "%s.", problem) : 0;
}

json_t *letter_filter_to_json(const struct selection *s) {
        const struct failure_filter *f = &s->filter;
        json_auto_t *ranges = json_array();
        json_auto_t *filter = json_pack("{sO}", "ranges", ranges);
        int r = 0;

        r |= f->task ? json_object_set_new(filter, "task", json_string(f->task)) : 0;
        r |= f->error ? json_object_set_new(filter, "error", json_string(f->error)) : 0;
        r |= f->kind ? json_object_set_new(filter, "kind", json_string(f->kind)) : 0;
        r |= f->since_ms ? json_object_set_new(filter, "since", json_integer(f->since_ms)) : 0;
        r |= f->until_ms ? json_object_set_new(filter, "until", json_integer(f->until_ms)) : 0;
        for (size_t i = 0; i < s->sweep.n_ranges; i++) {
                const struct letter_range *range = s->sweep.ranges + i;

                if (range->next < range->end)
                        r |= json_array_append_new(
                                ranges,
                                json_pack("[o I I]",
                                          json_sprintf("%" PRIu64, range->partition_id),
                                          (json_int_t) range->next,
                                          (json_int_t) range->end));
        }
        return r < 0 ? NULL : TAKE_PTR(filter);
}
