/* SPDX-License-Identifier: Apache-2.0 */

#include "steps/format.h"

#include "base/alloc.h"
#include "base/runs.h"
#include "base/text/job-step.h"
#include "drmq.h"

static_assert(STEP_TOPICS_MAX <= 64, "step_topics.with_tasks has a bit for each");

#define JOB_HEADERS_MAX 1000u
#define JOB_TIME_MS_MAX (INT64_C(1) << 48)

int step_reject(struct step_check *k, int error, const char *problem) {
        k->problem = problem;
        return error;
}

/* Whether @v is an object without other fields than @names. */
static bool has_only(const json_t *v, const char *const *names) {
        size_t n = 0;

        for (; *names; names++)
                n += json_object_get(v, *names) != NULL;
        return json_is_object(v) && n == json_object_size(v);
}
#define HAS_ONLY(v, ...) has_only(v, (const char *const[]){ __VA_ARGS__, NULL })

static json_t *field(const json_t *object, const char *name) {
        json_t *v = json_object_get(object, name);

        return json_is_null(v) ? NULL : v;
}

static bool is_absent_or_within(const json_t *v, json_int_t min, json_int_t max) {
        return !v ||
               (json_is_integer(v) && json_integer_value(v) >= min && json_integer_value(v) <= max);
}

static bool is_task(const json_t *job) {
        static const char args[] = "\",\"args\":[";
        const json_t *value = field(job, "value");
        const struct run_text name =
                run_task_of(json_string_value(value) ?: "", json_string_length(value));

        return name.n > 0 && strncmp(name.p + name.n, args, strlen(args)) == 0;
}

bool step_jobs_are_tasks(const json_t *jobs) {
        return is_task(json_array_get(jobs, 0));
}

static int check_topic(struct step_check *k, const char *topic, bool has_task) {
        size_t i = 0;

        if (!topic || !topic_name_is_valid(topic))
                return step_reject(k, -EINVAL, "\"topic\" must be the name of a queue");
        while (i < k->topics->n && !streq(k->topics->names[i], topic))
                i++;
        if (i == STEP_TOPICS_MAX)
                return step_reject(k, -EMSGSIZE, "one request can send to at most 64 queues");
        if (i == k->topics->n)
                k->topics->names[k->topics->n++] = topic;
        k->topics->with_tasks |= (uint64_t) has_task << i;
        return 0;
}

static int check_job(struct step_check *k, const json_t *job, unsigned form) {
        json_t *headers = field(job, "headers"), *key = field(job, "key"),
               *id = field(job, "dedup_id"), *value;
        const char *name;

        if (!HAS_ONLY(job,
                      "value",
                      "key",
                      "headers",
                      "priority",
                      "delay_ms",
                      "deliver_at_ms",
                      "ttl_ms",
                      "expires_at_ms",
                      "dedup_id",
                      "replace",
                      "max_wait_ms",
                      form & JOB_HAS_TOPIC ? "topic" : NULL))
                return step_reject(
                        k,
                        -EINVAL,
                        "a job must be an object with no other fields than value, key, headers, priority, delay_ms, deliver_at_ms, ttl_ms, expires_at_ms, dedup_id, replace and max_wait_ms");
        if (!json_is_string(field(job, "value")) || (key && !json_is_string(key)))
                return step_reject(
                        k, -EINVAL, "the \"value\" and the \"key\" of a job must be strings");
        if (!is_absent_or_within(field(job, "priority"), 0, DRMQ_PRIORITY_MAX))
                return step_reject(k, -EINVAL, "\"priority\" must be an integer from 0 to 3");
        if (!is_absent_or_within(field(job, "delay_ms"), 0, JOB_DELAY_MS_MAX))
                return step_reject(
                        k, -EINVAL, "\"delay_ms\" must be an integer from 0 to 100 years");
        if (!is_absent_or_within(field(job, "ttl_ms"), 0, JOB_DELAY_MS_MAX))
                return step_reject(k, -EINVAL, "\"ttl_ms\" must be an integer from 0 to 100 years");
        if (!is_absent_or_within(field(job, "deliver_at_ms"), 0, JOB_TIME_MS_MAX) ||
            !is_absent_or_within(field(job, "expires_at_ms"), 0, JOB_TIME_MS_MAX))
                return step_reject(
                        k,
                        -EINVAL,
                        "\"deliver_at_ms\" and \"expires_at_ms\" must be milliseconds since 1970");
        if ((number_of(job, "delay_ms") > 0 && number_of(job, "deliver_at_ms") > 0) ||
            (number_of(job, "ttl_ms") > 0 && number_of(job, "expires_at_ms") > 0))
                return step_reject(
                        k,
                        -EINVAL,
                        "a job cannot have both a duration and a time for its start or for its expiry");
        if (id && !(form & JOB_MAY_HAVE_ID))
                return step_reject(
                        k, -EINVAL, "the jobs and callbacks of a batch cannot have a \"dedup_id\"");
        if (id && (json_string_length(id) == 0 || json_string_length(id) > DRMQ_ID_MAX))
                return step_reject(k, -EINVAL, "\"dedup_id\" must be a string of 1 to 255 bytes");
        if ((field(job, "replace") && !json_is_boolean(field(job, "replace"))) ||
            (step_job_replaces(job) && !id))
                return step_reject(
                        k, -EINVAL, "\"replace\" must be true or false, and needs a \"dedup_id\"");
        if (!is_absent_or_within(
                    field(job, "max_wait_ms"), 1, step_job_replaces(job) ? JOB_DELAY_MS_MAX : 0))
                return step_reject(
                        k,
                        -EINVAL,
                        "\"max_wait_ms\" must be an integer from 1 to 100 years, and needs \"replace\"");
        k->replaces |= step_job_replaces(job);
        if (headers && (!json_is_object(headers) || json_object_size(headers) > JOB_HEADERS_MAX))
                return step_reject(
                        k, -EINVAL, "\"headers\" must be an object with at most 1000 strings");
        json_object_foreach(headers, name, value) {
                if (!json_is_string(value))
                        return step_reject(k, -EINVAL, "the value of a header must be a string");
                k->n_bytes += strlen(name) + json_string_length(value);
        }
        k->n_bytes += json_string_length(field(job, "value")) + json_string_length(key);
        if (++k->n_jobs > STEP_JOBS_MAX || k->n_bytes > STEP_BYTES_MAX)
                return step_reject(
                        k,
                        -EMSGSIZE,
                        "there are more than 10000 jobs or 4000000 bytes; send a batch in parts");
        return form & JOB_HAS_TOPIC
                       ? check_topic(k, json_string_value(field(job, "topic")), is_task(job))
                       : 0;
}

void step_job_times(const json_t *job,
                    int64_t time_ms,
                    int64_t *ret_due_ms,
                    int64_t *ret_expires_ms) {
        const int64_t delay_ms = (int64_t) number_of(job, "delay_ms");
        const int64_t ttl_ms = (int64_t) number_of(job, "ttl_ms");

        *ret_due_ms = delay_ms > 0 ? time_ms + delay_ms : (int64_t) number_of(job, "deliver_at_ms");
        *ret_expires_ms = ttl_ms > 0 ? MAX(*ret_due_ms, time_ms) + ttl_ms
                                     : (int64_t) number_of(job, "expires_at_ms");
}

int step_check_jobs(struct step_check *k, const json_t *jobs, unsigned form) {
        int r = 0;

        if (jobs && !json_is_array(jobs))
                return step_reject(k, -EINVAL, "\"jobs\" must be an array");
        for (size_t i = 0; r >= 0 && i < json_array_size(jobs); i++)
                r = check_job(k, json_array_get(jobs, i), form);
        return r;
}

int step_check_batch(struct step_check *k, const json_t *batch, bool has_queue) {
        const json_t *parts = field(batch, "parts"), *then = field(batch, "then"),
                     *on_failure = field(batch, "on_failure");
        const char *group = json_string_value(field(batch, "group"));
        uint64_t total = json_array_size(field(batch, "jobs"));
        int r;

        if (!HAS_ONLY(batch,
                      "parts",
                      "jobs",
                      "then",
                      "on_failure",
                      "keep_ms",
                      has_queue ? "topic" : NULL,
                      "group"))
                return step_reject(
                        k,
                        -EINVAL,
                        "a batch must be an object with no other fields than parts, jobs, then, on_failure and keep_ms");
        if (has_queue && (!group || !group_name_is_valid(group)))
                return step_reject(k, -EINVAL, "\"group\" must be the name of a group");
        if (!is_absent_or_within(field(batch, "keep_ms"), 1, (json_int_t) RESULT_KEEP_MS_MAX))
                return step_reject(k, -EINVAL, "\"keep_ms\" must be an integer from 1 to 30 days");
        if (parts && !json_is_array(parts))
                return step_reject(k, -EINVAL, "\"parts\" must be an array");
        for (size_t i = 0; i < json_array_size(parts); i++) {
                struct part part;

                if (!part_parse(json_string_value(json_array_get(parts, i)), &part))
                        return step_reject(
                                k, -EINVAL, "an item of \"parts\" is not the token of a part");
                total += part.n_jobs;
        }
        if (json_array_size(parts) > BATCH_PARTS_MAX || total > BATCH_JOBS_MAX)
                return step_reject(
                        k, -EMSGSIZE, "a batch can have at most 1000 parts and 1000000 jobs");
        r = step_check_jobs(k, field(batch, "jobs"), 0);
        if (r >= 0 && has_queue)
                r = check_topic(k,
                                json_string_value(field(batch, "topic")),
                                step_jobs_are_tasks(field(batch, "jobs")));
        if (r >= 0 && then)
                r = check_job(k, then, JOB_HAS_TOPIC);
        if (r >= 0 && on_failure)
                r = check_job(k, on_failure, JOB_HAS_TOPIC);
        return r < 0 ? r : (int) total;
}

int step_check_follow_ups(struct step_check *k, const json_t *item) {
        const json_t *batches = field(item, "batches");
        int r;

        if (!HAS_ONLY(item, "jobs", "batches") || (batches && !json_is_array(batches)))
                return step_reject(
                        k,
                        -EINVAL,
                        "it must be null, or an object with the arrays \"jobs\" and \"batches\"");
        r = step_check_jobs(k, field(item, "jobs"), JOB_HAS_TOPIC | JOB_MAY_HAVE_ID);
        for (size_t i = 0; r >= 0 && i < json_array_size(batches); i++)
                r = step_check_batch(k, json_array_get(batches, i), /* has_queue= */ true);
        return r;
}

char *step_dump(const json_t *json) {
        const size_t size = json_dumpb(json, NULL, 0, JSON_COMPACT);
        char *text = size > 0 ? mem_alloc0(size + 1) : NULL;

        return text && json_dumpb(json, text, size, JSON_COMPACT) == size ? text : mem_free(text);
}

/* ---- Parsing ---- */

/* Parses the digits that follow @prefix, and advances *@text. */
static bool take_number(const char **text, const char *prefix, uint64_t max, uint64_t *ret) {
        size_t n;

        if (!*text || strncmp(*text, prefix, strlen(prefix)) != 0)
                return false;
        *text += strlen(prefix);
        n = strspn(*text, "0123456789");
        *text += n;
        return result_parse_number(*text - n, n, ret) && *ret <= max;
}

static bool take_place(const char **text, const char *prefix, struct job_query *ret) {
        uint64_t partition, offset;

        if (!take_number(text, prefix, UINT32_MAX - 1, &partition) ||
            !take_number(text, ":", INT64_MAX, &offset))
                return false;
        *ret = (struct job_query){ .partition = (uint32_t) partition, .offset = offset };
        return true;
}

bool place_parse(const char *text, struct job_query *ret) {
        return take_place(&text, "", ret) && !*text;
}

bool part_parse(const char *token, struct part *ret) {
        if (!take_number(&token, "", STEP_JOBS_MAX, &ret->n_jobs))
                return false;
        for (ret->n_pieces = 0; *token; ret->n_pieces++)
                if (ret->n_pieces == PART_PIECES_MAX ||
                    !take_place(&token, "/", ret->pieces + ret->n_pieces))
                        return false;
        return ret->n_jobs > 0 && ret->n_pieces > 0;
}

void memo_parse(const char *reason, struct memo *ret) {
        if (!take_number(&reason, "done ", UINT64_MAX, &ret->done) ||
            !take_number(&reason, ", succeeded ", ret->done, &ret->succeeded))
                *ret = (struct memo){};
}

int plan_add_range(json_t *ranges, uint32_t partition, uint64_t offset, uint64_t n) {
        json_t *last = json_array_get(ranges, json_array_size(ranges) - 1),
               *count = json_array_get(last, 2);

        if (last && json_integer_value(json_array_get(last, 0)) == partition &&
            json_integer_value(json_array_get(last, 1)) + json_integer_value(count) ==
                    (json_int_t) offset)
                return json_integer_set(count, json_integer_value(count) + (json_int_t) n);
        return json_array_append_new(
                ranges,
                json_pack("[III]", (json_int_t) partition, (json_int_t) offset, (json_int_t) n));
}

json_t *plan_load(const void *text, size_t size) {
        json_auto_t *plan = json_loadb(text, size, 0, NULL);

        return json_is_array(field(plan, "ranges")) && json_is_string(field(plan, "group"))
                       ? TAKE_PTR(plan)
                       : NULL;
}

size_t
plan_list(const json_t *plan, uint64_t from, bool as_ranges, struct job_query *ret, size_t n_max) {
        const json_t *ranges = field(plan, "ranges");
        size_t n = 0;

        for (size_t i = 0; i < json_array_size(ranges) && n < n_max; i++) {
                const json_t *range = json_array_get(ranges, i);
                const uint64_t first = (uint64_t) json_integer_value(json_array_get(range, 1));
                const uint64_t count = (uint64_t) json_integer_value(json_array_get(range, 2));

                for (uint64_t j = from; j < count && n < n_max; j = as_ranges ? count : j + 1)
                        ret[n++] = (struct job_query){
                                .partition =
                                        (uint32_t) json_integer_value(json_array_get(range, 0)),
                                .offset = first + j,
                                .n_jobs = as_ranges ? count - j : 0,
                        };
                from -= MIN(from, count);
        }
        return n;
}

json_t *
plan_summary(const json_t *plan, const struct memo *counted, uint64_t n_pending, bool has_ended) {
        const uint64_t total = (uint64_t) json_integer_value(field(plan, "total"));
        /* If a part has expired, no job was sent, and all count as failed. */
        const uint64_t n_failed = (has_ended ? total : counted->done) - counted->succeeded;

        /* clang-format off */
        return json_pack("{sO sO sO ss sI sI sI sI}",
                "batch", field(plan, "batch"),
                "queue", field(plan, "queue"),
                "group", field(plan, "group"),
                "state", !has_ended ? "running" : n_failed > 0 ? "failed" : "succeeded",
                "total", (json_int_t) total,
                "pending", (json_int_t) n_pending,
                "succeeded", (json_int_t) counted->succeeded,
                "failed", (json_int_t) n_failed);
        /* clang-format on */
}
