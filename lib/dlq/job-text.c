/* SPDX-License-Identifier: Apache-2.0 */
#include "api/jobs/run-history.h"
#include "dlq/job-text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/api.h"
#include "api/jobs/job-lookup.h"
#include "base/macro.h"
#include "base/text/parse.h"
#include "base/text/text.h"

int job_state_parse(const char *text, enum drmq_job_state *ret) {
        static const char *const names[] = {
                [DRMQ_JOB_READY] = "ready",       [DRMQ_JOB_DELAYED] = "delayed",
                [DRMQ_JOB_RETRYING] = "retrying", [DRMQ_JOB_RUNNING] = "running",
                [DRMQ_JOB_DEAD] = "dead",
        };

        for (size_t i = 0; i < ELEMENTSOF(names); i++)
                if (strcasecmp(text, names[i]) == 0) {
                        *ret = (enum drmq_job_state) i;
                        return 0;
                }
        return -EINVAL;
}

/* Parses the number before the next @separator or the end, and moves *@text past both. */
static bool take_number(const char **text, char separator, uint64_t max, uint64_t *ret) {
        const char *end = strchr(*text, separator);
        char number[sizeof("18446744073709551615")];
        const size_t n = end ? (size_t) (end - *text) : 0;

        if (n == 0 || n >= sizeof(number))
                return false;
        memcpy(number, *text, n);
        number[n] = '\0';
        *text = end + (separator != '\0');
        return parse_uint64_range(number, 0, max, ret) >= 0;
}

int job_id_parse(const char *text, struct drmq_job_id *ret) {
        uint64_t partition = DRMQ_PARTITION_ANY, offset;

        if ((strchr(text, ':') && !take_number(&text, ':', DRMQ_PARTITION_ANY - 1, &partition)) ||
            !take_number(&text, '\0', INT64_MAX, &offset))
                return -EINVAL;
        *ret = (struct drmq_job_id){ .partition = (uint32_t) partition, .offset = offset };
        return 0;
}

/* Checks that @text, which was parsed as @position, is not also the id of another job. If the
 * caller may not look up ids, the position is accepted. Return: 1; -EINVAL it is such an id;
 * another error. */
static int
check_position(drmq_client *c, const char *topic, const char *text, struct drmq_job_id position) {
        char other[JOB_ID_SIZE];
        struct job_description d;
        struct drmq_job_id named;
        const int r = client_find_job(c, topic, text, &named);

        if (r <= 0)
                return r == 0 || r == -EACCES || r == -ENOENT || strchr(text, ':') ? 1 : r;
        if (client_describe_job(c, topic, /* group= */ nullptr, position, &d) >= 0 &&
            d.first_position.partition == named.partition &&
            d.first_position.offset == named.offset)
                return 1;
        client_say(
                c,
                "%.41s could be a position, but it is also the id of job %s. Write id:%.41s for that job, or %s%.41s for the position",
                text,
                job_id_format(named, other),
                text,
                strchr(text, ':') ? "0" : "0:",
                text);
        return -EINVAL;
}

int job_resolve_typed(drmq_client *c,
                      const char *topic,
                      const char *text,
                      struct drmq_job_id *ret) {
        return job_id_parse(text, ret) >= 0 ? check_position(c, topic, text, *ret)
                                            : job_resolve(c, topic, text, ret);
}

int job_resolve(drmq_client *c, const char *topic, const char *text, struct drmq_job_id *ret) {
        const size_t n = strlen("id:"), n_digits = strspn(text, "0123456789");
        int r;

        if (job_id_parse(text, ret) >= 0)
                return ret->partition == DRMQ_PARTITION_ANY ? check_position(c, topic, text, *ret)
                                                            : 1;
        r = client_find_job(c, topic, strncmp(text, "id:", n) == 0 ? text + n : text, ret);
        if (r != 0 || n_digits == 0 || text[n_digits] != ':')
                return r;
        client_say(c, "\"%.64s\" is neither PARTITION:OFFSET nor the id of a job", text);
        return -EINVAL;
}

int job_time_parse(const char *text, int64_t *ret_ms) {
        const int64_t now_ms = now_wall_ms();
        usec_t usec;

        if (parse_duration(text, &usec) >= 0 && !duration_lacks_unit(text))
                *ret_ms = now_ms - (int64_t) (usec / USEC_PER_MSEC);
        else if (parse_nearest_time_ms(text, now_ms, -1, ret_ms) < 0)
                return -EINVAL;
        *ret_ms = MAX(*ret_ms, INT64_C(1));
        return 0;
}

/* The history can outlast the record of an id, and an id from an earlier release has no text, so it uses both. */
int job_select_runs(drmq_client *c, const char *text, struct run_filter *f) {
        int r;

        if (job_id_parse(text, &f->job) < 0)
                f->id = text + (strncmp(text, "id:", strlen("id:")) == 0 ? strlen("id:") : 0);
        r = job_resolve(c, f->topic, text, &f->job);
        f->has_job = r > 0;
        return MIN(r, 0);
}

int job_cursor_parse(const char *text, struct drmq_job_cursor *ret) {
        uint64_t partition, due_ms, offset;

        if (!take_number(&text, '-', UINT32_MAX, &partition) ||
            !take_number(&text, '-', INT64_MAX, &due_ms) ||
            !take_number(&text, '\0', INT64_MAX, &offset))
                return -EINVAL;
        *ret = (struct drmq_job_cursor){ (uint32_t) partition, (int64_t) due_ms, offset };
        return 0;
}

char *job_id_format(struct drmq_job_id id, char text[static JOB_ID_SIZE]) {
        (void) snprintf(text, JOB_ID_SIZE, "%" PRIu32 ":%" PRIu64, id.partition, id.offset);
        return text;
}

char *job_cursor_format(const struct drmq_job_cursor *cursor, char text[static JOB_CURSOR_SIZE]) {
        (void) snprintf(text,
                        JOB_CURSOR_SIZE,
                        "%" PRIu32 "-%" PRId64 "-%" PRIu64,
                        cursor->partition,
                        cursor->due_ms,
                        cursor->offset);
        return text;
}

const char *job_outcome_text(const char *outcome, bool is_done) {
        static const struct {
                const char *outcome, *text;
        } texts[] = {
                { "cancelled", "it will not be delivered" },
                { "due", "it goes to the next free worker" },
                { "retried", "it was queued again, for this group only" },
                { "deleted", "the dead letter was deleted" },
                { "already", "the dead letter was retried or deleted in the meantime" },
                { "running", "a worker already has it" },
                { "finished", "the group has already finished it" },
                { "moved", "it was retried, and has a new position since then; see jobs show" },
                { "unaffected", "this group reads by offset, and receives cancelled messages too" },
                { "not-found", "there is no such job, or its message was deleted" },
                { "not-dead", "the group has no dead letter of this job" },
                { "id-in-use",
                  "its id names another unfinished job; the dead letter is kept, so retry it later" },
                { "unreadable",
                  "the dead letter is corrupt, or holds a batch that cannot be decoded" },
                { "no-partition",
                  "its partition no longer exists, or the dead letter cannot be copied to its shard" },
                { "limit",
                  "the shard has too many cancelled, advanced or retried jobs; purge old messages" },
        };

        if (is_done && streq(outcome, "running"))
                return "its worker is told to stop, and it will not be retried";
        for (size_t i = 0; i < ELEMENTSOF(texts); i++)
                if (streq(texts[i].outcome, outcome))
                        return texts[i].text;
        return NULL;
}

static bool begins_with(const char *p, const char *end, const char *prefix) {
        return (size_t) (end - p) >= strlen(prefix) && memcmp(p, prefix, strlen(prefix)) == 0;
}

const char *job_error_line(const char *text, size_t *n, bool is_output) {
        const char *end = text + *n, *best = text;
        const bool wants_last = is_output || begins_with(text, end, "Traceback ");
        int best_rank = 0;

        *n = 0;
        for (size_t at = 0, length; text + at < end; at += length + 1) {
                const char *p = text + at, *stop = memchr(p, '\n', (size_t) (end - p)) ?: end;
                const bool is_frame = *p == ' ' || *p == '\t' || *p == '\r' ||
                                      (*p == '}' && stop == p + 1) ||
                                      begins_with(p, stop, "Node.js v");
                const int rank = stop == p ? -1 : is_frame ? 1 : 2;

                length = (size_t) (stop - p);
                if (rank > best_rank || (rank == best_rank && wants_last)) {
                        best = p;
                        best_rank = rank;
                        *n = length;
                }
        }
        return best;
}

size_t job_preview_size(const void *preview, size_t n_preview, size_t n_whole) {
        const uint8_t *p = preview;

        for (size_t back = 1; n_preview < n_whole && back <= MIN(n_preview, (size_t) 3); back++)
                if (p[n_preview - back] >= 0xc0)
                        return utf8_sequence_length(p + n_preview - back, back) > 0
                                       ? n_preview
                                       : n_preview - back;
        return n_preview;
}
