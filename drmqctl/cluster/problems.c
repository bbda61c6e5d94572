/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/cluster/problems.h"

#include <jansson.h>
#include <stdio.h>

#include "api/jobs/unjoined.h"
#include "api/queues.h"
#include "api/schedule-overlap.h"
#include "base/companions.h"
#include "base/logging.h"
#include "base/text/job-decline.h"
#include "dlq/job-text.h"
#include "state/groups/leases/attempts.h"

#define NAMED_MAX 20u
/* The maximum number of queues whose guessed group "drmqctl status" looks up, because each needs
 * its own request. */
#define GUESSES_ASKED_MAX 1000u
/* The partitions in which status looks for declined jobs, so that it stays quick. */
#define SEARCHED_MAX 200u

bool problems_state(const struct problem_list *l, char *dest, size_t n_dest) {
        const char *state = problem_list_is_healthy(l)            ? "healthy"
                            : l->severity == SEVERITY_UNAVAILABLE ? "no quorum: "
                                                                  : "degraded: ";
        const size_t n = (size_t) snprintf(dest, n_dest, "%s", state);

        /* Scripts compare the state with "healthy", so notices are not appended to it. */
        return problem_list_is_healthy(l) || problem_list_format(l, dest + n, n_dest - n);
}

struct output *problems_rows(const struct problem_list *l) {
        static const struct output_column columns[] = {
                { NULL, "code", OUTPUT_TEXT },   { NULL, "severity", OUTPUT_TEXT },
                { NULL, "node", OUTPUT_NUMBER }, { NULL, "shard", OUTPUT_NUMBER },
                { NULL, "text", OUTPUT_TEXT },   { NULL, "action", OUTPUT_TEXT },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < l->n; i++) {
                const struct problem *p = l->all + i;

                output_text(o, p->type.code);
                output_text(o, problem_severity_name(p->type.severity));
                if (p->node_id != 0)
                        output_number(o, p->node_id);
                else
                        output_none(o);
                if (p->shard != PROBLEM_NO_SHARD)
                        output_number(o, p->shard);
                else
                        output_none(o);
                output_text(o, p->text);
                output_text(o, p->type.action);
        }
        return o;
}

static bool guesses_default(drmq_client *c, const char *topic) {
        char guess[TOPIC_NAME_MAX + 1];

        return client_guessed_group(c, topic, guess, sizeof(guess)) >= 0 &&
               streq(guess, RESULT_GROUP_DEFAULT);
}

/* Records in @read that @group reads @topic. @read has a key for each topic that has a group, and
 * the value is true if RESULT_GROUP_DEFAULT is one of the topic's groups. */
static void note_reader(json_t *read, const char *topic, const char *group) {
        if (!json_is_true(json_object_get(read, topic)))
                (void) json_object_set_new(
                        read, topic, json_boolean(streq(group, RESULT_GROUP_DEFAULT)));
}

/* Logs the queues that have jobs, and that no group has joined or whose guessed group has not
 * joined. */
static int name_unjoined(drmq_client *c, const json_t *read, size_t *n_named) {
        const struct drmq_topic_usage *topics;
        size_t n, n_asked = 0;
        const int r = drmq_topics_usage(c, /* name= */ NULL, &topics, &n);

        for (size_t i = 0; r >= 0 && i < n; i++) {
                const char *name = topics[i].topic->name;
                const json_t *has_default = json_object_get(read, name);

                if (topics[i].settings[DRMQ_SETTING_CLEANUP] != DRMQ_CLEANUP_ACKED ||
                    topics[i].n_messages == 0 || companion_origin(name))
                        continue;
                if (!has_default && (*n_named)++ < NAMED_MAX)
                        log_notice("Queue %s has jobs, and no worker has joined it", name);
                else if (json_is_false(has_default) && n_asked++ < GUESSES_ASKED_MAX &&
                         guesses_default(c, name) && (*n_named)++ < NAMED_MAX)
                        log_notice(
                                "Queue %s keeps its jobs for group " RESULT_GROUP_DEFAULT
                                ", which has not joined it. "
                                "If its workers have another group, run: drmqctl topics alter %s --group GROUP",
                                name,
                                name);
        }
        return r;
}

void problems_name_unserved(drmq_client *c) {
        const struct drmq_group_info *named = NULL;
        json_auto_t *read = json_object();
        const struct drmq_groups_survey *s;
        size_t n_named = 0;
        const int r = drmq_groups_survey(c, /* group= */ NULL, /* wait_usec= */ 0, &s);

        for (size_t i = 0; r >= 0 && i < s->n_positions; i++)
                note_reader(read, s->positions[i].topic, s->positions[i].group);
        for (size_t i = 0; r >= 0 && i < s->n_queues; i++) {
                const struct drmq_group_info *g = s->queues + i;

                note_reader(read, g->topic, g->group);
                if (g->n_members_all > 0 || g->n_left <= g->n_delayed ||
                    companion_origin(g->topic) ||
                    (named && streq(named->group, g->group) && streq(named->topic, g->topic)))
                        continue;
                named = g;
                if (n_named++ < NAMED_MAX)
                        log_notice("Group %s holds jobs of %s, and has no workers",
                                   g->group,
                                   g->topic);
        }
        if (r < 0 || name_unjoined(c, read, &n_named) < 0)
                log_warning("Cannot list the groups that nobody serves: %s", drmq_client_error(c));
        if (n_named > NAMED_MAX)
                log_notice("There are %zu more; see drmqctl groups", n_named - NAMED_MAX);
}

static bool is_declined(const struct drmq_job *j, const struct job_extra *x) {
        return j->exit_status < 0 &&
               (decline_is_of_command(j->error, j->error_size) ||
                j->n_deliveries >= (uint64_t) j->n_failures + x->n_snoozes + DECLINES_REPORTED);
}

/* Examines the first page of one partition's jobs in one state. @place has the group, topic, partition and state. */
static int name_declined_in(drmq_client *c, json_t *place, size_t *n_named) {
        struct job_list_extras extras = {};
        const char *group, *topic;
        const struct drmq_job *jobs;
        int partition, state, r;
        size_t n;

        if (json_unpack(place, "[ssii]", &group, &topic, &partition, &state) < 0)
                return -EINVAL;
        r = client_list_jobs(c,
                             group,
                             topic,
                             (enum drmq_job_state) state,
                             &(struct drmq_job_cursor){ .partition = (uint32_t) partition },
                             DRMQ_JOBS_PAGE_MAX,
                             &jobs,
                             &n,
                             &extras);
        for (size_t i = 0; r >= 0 && i < n && jobs[i].id.partition == (uint32_t) partition; i++) {
                const char *id = extras.jobs[i].id;
                char position[JOB_ID_SIZE];

                if (is_declined(jobs + i, extras.jobs + i) && (*n_named)++ < NAMED_MAX)
                        log_notice("Job %s%s%s%s of %s waits in group %s%s%.*s",
                                   job_id_format(jobs[i].id, position),
                                   id ? " (" : "",
                                   id ?: "",
                                   id ? ")" : "",
                                   topic,
                                   group,
                                   jobs[i].error_size > 0 ? ": " : "",
                                   (int) jobs[i].error_size,
                                   (const char *) jobs[i].error ?: "");
        }
        return r;
}

static void add_place(json_t *places, const struct drmq_group_info *g, enum drmq_job_state state) {
        (void) json_array_append_new(
                places, json_pack("[ssii]", g->group, g->topic, (int) g->partition, (int) state));
}

void problems_name_declined(drmq_client *c) {
        json_auto_t *places =
                json_array(); /* copies, because the next call invalidates the survey */
        const struct drmq_groups_survey *s;
        size_t n_named = 0, at = 0;
        int r = drmq_groups_survey(c, /* group= */ NULL, /* wait_usec= */ 0, &s);

        for (size_t i = 0; r >= 0 && i < s->n_queues; i++) {
                const struct drmq_group_info *g = s->queues + i;

                if (g->n_redelivered > 0 && g->n_delayed + g->n_waiting > 0) {
                        add_place(places, g, DRMQ_JOB_RETRYING);
                        add_place(places, g, DRMQ_JOB_READY);
                }
        }
        for (; r >= 0 && at < json_array_size(places) && at / 2 < SEARCHED_MAX &&
               n_named <= NAMED_MAX;
             at++) {
                r = name_declined_in(c, json_array_get(places, at), &n_named);
                if (r == -EPERM || r == -ENOENT)
                        r = 0; /* the user may be able to read other queues */
        }
        if (r < 0)
                log_warning("Cannot list the jobs that workers decline: %s", drmq_client_error(c));
        else if (n_named == 0 || n_named > NAMED_MAX || at < json_array_size(places))
                log_notice(
                        "For all jobs that workers decline, see their logs, or drmqctl jobs list GROUP TOPIC");
}

void problems_name_skipping(drmq_client *c) {
        const struct drmq_schedule_info *all;
        const struct schedule_overlap *overlaps;
        size_t n, n_named = 0;
        const int r = client_schedules_list(c, /* name= */ NULL, &all, &overlaps, &n);

        for (size_t i = 0; r >= 0 && i < n; i++) {
                const struct schedule_overlap *x = overlaps + i;
                const bool is_declined = streq(x->last_state, SCHEDULE_JOB_DECLINED);

                if (!x->unfinished_job[0] || (!is_declined && x->n_skipped == 0) ||
                    n_named++ >= NAMED_MAX)
                        continue;
                log_notice(
                        "Schedule %s skips its occurrences, because %s job %s of %s%s",
                        all[i].schedule.name,
                        is_declined ? "workers decline its" : "it waits for its",
                        x->unfinished_job,
                        all[i].schedule.topic,
                        is_declined
                                ? ". If it is no longer in the code, run the worker's command with --prune-schedules"
                                : "");
        }
        if (r < 0)
                log_warning("Cannot list the schedules: %s", drmq_client_error(c));
        if (n_named > NAMED_MAX)
                log_notice("There are %zu more; see drmqctl schedules list", n_named - NAMED_MAX);
}
