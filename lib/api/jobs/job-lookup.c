/* SPDX-License-Identifier: Apache-2.0 */
#include "api/jobs/job-lookup.h"

#include <inttypes.h>

#include "api/jobs/results.h"
#include "api/jobs/run-history.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "proto/table.h"

struct search {
        drmq_client *client;
        uint32_t *numbers; /* of the partitions in the request */
        size_t n;
        struct drmq_job_id best;
        uint64_t rank; /* of the best; 0: there is none */
        uint64_t complete_ms;
        struct job_description *description;
        bool is_done, is_dead, is_letter_deleted;
        int error;
};

static int on_found(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobFindResponse *m = (const void *) answer;
        struct search *s = userdata;

        if (r < 0)
                return r;
        if (m->n_job != s->n)
                return client_no_sense(s->client);
        for (size_t i = 0; i < s->n; i++) {
                const Drmq__Proto__FoundJob *job = m->job[i];
                const uint64_t rank = (uint64_t) job->is_own << 63 | (job->sent_ms + 1);

                s->complete_ms = MIN(s->complete_ms, job->complete_ms);
                if (job->is_found && rank > s->rank) {
                        s->best = (struct drmq_job_id){ s->numbers[i], job->offset };
                        s->rank = rank;
                }
        }
        return 0;
}

/* A message's key can choose any partition, so each shard of the topic is asked. */
int client_search_job(drmq_client *c,
                      const char *topic,
                      const char *id,
                      const char *senders,
                      struct drmq_job_id *ret,
                      int64_t *ret_complete_ms) {
        Drmq__Proto__JobFindRequest q = DRMQ__PROTO__JOB_FIND_REQUEST__INIT;
        struct search s = { .client = c, .complete_ms = INT64_MAX };
        struct drmq_topic_info *t;
        bool *is_asked;
        int r;

        if (!id[0] || strlen(id) > DRMQ_ID_MAX) {
                client_say(c, "an id must have 1 to %u bytes", DRMQ_ID_MAX);
                return -EINVAL;
        }
        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r < 0)
                return r;
        q.senders = (char *) senders;
        q.id = (ProtobufCBinaryData){ .data = (uint8_t *) id, .len = strlen(id) };
        q.partition_id = client_keep(c, t->n_partitions * sizeof(uint64_t));
        s.numbers = client_keep(c, t->n_partitions * sizeof(uint32_t));
        is_asked = client_keep(c, t->n_partitions);
        if (!q.partition_id || !s.numbers || !is_asked)
                return client_no_memory(c);
        memset(is_asked, 0, t->n_partitions);

        for (uint32_t first = 0; r >= 0 && first < t->n_partitions; first++) {
                if (is_asked[first])
                        continue;
                s.n = 0;
                for (uint32_t i = first; i < t->n_partitions; i++)
                        if (t->partitions[i].shard == t->partitions[first].shard) {
                                is_asked[i] = true;
                                q.partition_id[s.n] = t->partitions[i].id;
                                s.numbers[s.n++] = i;
                        }
                q.n_partition_id = s.n;
                r = client_call_to(
                        s.client, t->partitions[first].shard, FRAME_JOB_FIND, &q, on_found, &s);
        }
        if (r < 0)
                return r;
        if (s.rank == 0)
                client_say(c, "topic %s has no job with the id \"%s\"", topic, id);
        *ret = s.best;
        *ret_complete_ms = (int64_t) s.complete_ms;
        return s.rank > 0;
}

int client_find_job(drmq_client *c, const char *topic, const char *id, struct drmq_job_id *ret) {
        return client_search_job(c, topic, id, /* senders= */ "", ret, &(int64_t){ 0 });
}

static const char *keep_text(struct search *s, const void *p, size_t n) {
        char *copy = n > 0 ? client_keep(s->client, n + 1) : NULL;

        if (copy)
                *(char *) mempcpy(copy, p, n) = '\0';
        else if (n > 0)
                s->error = client_no_memory(s->client);
        return copy;
}

static int64_t time_of(uint64_t ms) {
        return ms > INT64_MAX / 2 ? 0 : (int64_t) ms;
}

static int on_described(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobFindResponse *m = (const void *) answer;
        struct search *s = userdata;
        struct job_description *d = s->description;
        const Drmq__Proto__FoundJob *job;

        if (r < 0)
                return r;
        if (m->n_job != 1)
                return client_no_sense(s->client);
        job = m->job[0];
        d->position.offset = job->offset;
        d->first_position.offset = job->first_offset;
        d->group = keep_text(s, job->group, strlen(job->group));
        d->id = keep_text(s, job->id.data, job->id.len);
        d->task = keep_text(s, job->task, strlen(job->task));
        d->worker = keep_text(s, job->worker, strlen(job->worker));
        d->attempts = MAX(d->attempts, job->attempts);
        d->n_retries = job->n_retries;
        d->sent_ms = time_of(job->sent_ms);
        d->due_ms = time_of(job->due_ms);
        d->started_ms = time_of(job->started_ms);
        d->ended_ms = time_of(job->ended_ms);
        s->is_done = job->is_done;
        s->is_dead = job->is_dead;
        s->is_letter_deleted |= job->is_letter_deleted;
        return s->error;
}

static int ask_about(struct search *s,
                     const struct drmq_partition_info *p,
                     const char *group,
                     uint64_t offset,
                     bool with_details) {
        Drmq__Proto__JobFindRequest q = DRMQ__PROTO__JOB_FIND_REQUEST__INIT;
        uint64_t id = p->id;

        q.partition_id = &id;
        q.n_partition_id = 1;
        q.offset = offset;
        q.group = (char *) (group ?: "");
        q.with_details = with_details;
        return client_call_to(s->client, p->shard, FRAME_JOB_FIND, &q, on_described, s);
}

int client_follow_job(drmq_client *c,
                      const struct drmq_partition_info *p,
                      const char *group,
                      uint64_t *offset) {
        struct job_description d = { .position.offset = *offset };
        const int r = ask_about(&(struct search){ .client = c, .description = &d },
                                p,
                                group,
                                *offset,
                                /* with_details= */ false);

        *offset = d.position.offset;
        return r;
}

static bool on_report(_unused_ size_t i, const struct job_report *report, void *userdata) {
        static const char *const states[] = {
                [RESULT_PENDING] = "pending",     [RESULT_DONE] = "done", [RESULT_DEAD] = "dead",
                [RESULT_CANCELLED] = "cancelled", [RESULT_GONE] = "gone",
        };
        struct search *s = userdata;
        struct job_description *d = s->description;

        d->state = keep_text(s, report->status, strlen(report->status)) ?: states[report->state];
        d->has_result = report->state == RESULT_DONE && !report->is_too_large;
        d->exit_status = report->exit_status;
        if (report->is_too_large)
                d->error = job_report_explain(report);
        else if (report->state == RESULT_DEAD) {
                d->error = keep_text(s, report->value, report->size);
                d->attempts = report->attempt;
                s->is_letter_deleted = report->is_letter_deleted;
        } else if (report->state == RESULT_PENDING) {
                d->error = keep_text(s, report->last_error, strlen(report->last_error));
                d->progress = keep_text(s, report->value, report->size);
                d->is_pending = true;
                d->n_snoozes = report->n_snoozes;
                d->attempts =
                        report->attempt - (report->attempt > 0 && !streq(d->state, "running"));
        }
        return true;
}

int client_consult_history(drmq_client *c, const char *topic, struct job_description *d) {
        const struct run_filter f = {
                topic, d->group, .has_job = true, .job = d->position, .keeps_results = true
        };
        const struct run_info *run;
        struct run_page page;
        const int r = client_list_runs(c, &f, 1, /* tail= */ nullptr, &page);

        if (r < 0 || page.n == 0 || page.runs->job.offset != d->position.offset)
                return r == -EPERM ? 0 : MIN(r, 0);
        run = page.runs;
        d->task = d->task ?: run->task;
        if (d->started_ms == 0) {
                d->worker = run->worker;
                d->started_ms = time_of(run->started_ms);
                d->ended_ms = time_of(run->ended_ms);
        }
        if (d->has_dead_letter) /* the dead letter has supplied the other fields */
                return 1;
        d->attempts = MAX(d->attempts, (uint32_t) run->attempt - (run->end == RUN_SNOOZED));
        if (run->end != RUN_DONE && run->end != RUN_DEAD)
                return 0;
        d->state = run_end_names[run->end];
        d->exit_status = (uint32_t) (run->status ?: 1) - 1;
        return 1;
}

/* Whether a job in this state may in fact be done or dead. A job that was running when it was
 * cancelled or expired may still have finished. */
static bool may_hide_end(const char *state) {
        return streq(state, "gone") || streq(state, "cancelled") || streq(state, "expired");
}

int client_describe_job(drmq_client *c,
                        const char *topic,
                        const char *group,
                        struct drmq_job_id job,
                        struct job_description *ret) {
        struct search s = { .client = c, .description = ret };
        struct drmq_partition_info p;
        struct drmq_topic_info *t;
        int r;

        client_forget(c);
        r = client_find_topic(c, topic, &t);
        if (r < 0)
                return r;
        if (job.partition == DRMQ_PARTITION_ANY && t->n_partitions > 1) {
                client_say(c,
                           "topic %s has %zu partitions, so job %" PRIu64
                           " must be named as PARTITION:%" PRIu64,
                           topic,
                           t->n_partitions,
                           job.offset,
                           job.offset);
                return -EINVAL;
        }
        job.partition = job.partition == DRMQ_PARTITION_ANY ? 0 : job.partition;
        p = t->partitions[MIN((size_t) job.partition, t->n_partitions - 1)];

        /* The state comes first, so that the details of a job that ends meanwhile are complete. */
        *ret = (struct job_description){ .position = job, .first_position = job };
        r = client_query_jobs(
                c,
                topic,
                group,
                &(struct job_query){ .partition = job.partition, .offset = job.offset },
                1,
                on_report,
                &s);
        if (r >= 0)
                r = ask_about(&s, &p, group, job.offset, /* with_details= */ true);
        if (r < 0)
                return r == -ERANGE ? -ENOENT : r;
        if (streq(ret->state, "pending") && !ret->group)
                ret->state = ret->due_ms > 0 ? "delayed" : "ready"; /* no group has begun */
        else if ((s.is_done || s.is_dead) && may_hide_end(ret->state))
                ret->state = s.is_done ? "done" : "dead";
        ret->has_dead_letter = streq(ret->state, "dead") && !s.is_letter_deleted;
        /* If the end of the job is not known, look it up in the history, because the brokers keep
         * no record of a job without an id. */
        if (ret->group &&
            ((ret->has_dead_letter && ret->ended_ms == 0) ||
             (ret->attempts == 0 && (may_hide_end(ret->state) || streq(ret->state, "done"))))) {
                r = client_consult_history(c, topic, ret);
                if (r < 0)
                        return r;
        }
        ret->knows_attempts =
                ret->attempts > 0 || ret->is_pending || ret->id || streq(ret->state, "cancelled");
        return 0;
}

struct retry_search {
        drmq_client *client;
        struct retry_counts *counts;
        uint64_t offset; /* where the search continues; 0 after a response: it has ended */
};

static int on_retries(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobFindResponse *m = (const void *) answer;
        struct retry_search *s = userdata;
        const Drmq__Proto__JobCount *count;

        if (r < 0)
                return r;
        count = m->n_job == 1 ? m->job[0]->count : nullptr;
        if (!count || (count->next_offset != 0 && count->next_offset <= s->offset))
                return client_no_sense(s->client);
        s->counts->n_pending += count->n_retries_pending;
        s->counts->n_succeeded += count->n_retries_done;
        s->counts->n_failed += count->n_retries_failed;
        s->offset = count->next_offset;
        return 0;
}

int client_count_retries(drmq_client *c,
                         const char *topic,
                         const char *group,
                         struct drmq_job_id first,
                         uint64_t n_jobs,
                         uint64_t since_ms,
                         struct retry_counts *counts) {
        Drmq__Proto__JobFindRequest q = DRMQ__PROTO__JOB_FIND_REQUEST__INIT;
        struct retry_search s = { c, counts, first.offset };
        struct drmq_topic_info *t;
        uint64_t id;
        int r = client_find_topic(c, topic, &t);

        if (r < 0 || first.partition >= t->n_partitions)
                return MIN(r, 0);
        id = t->partitions[first.partition].id;
        q.partition_id = &id;
        q.n_partition_id = 1;
        q.group = (char *) group;
        q.count_end = first.offset + n_jobs;
        q.retried_ms = since_ms;
        do {
                q.offset = s.offset;
                r = client_call_to(c,
                                   t->partitions[first.partition].shard,
                                   FRAME_JOB_FIND,
                                   &q,
                                   on_retries,
                                   &s);
        } while (r >= 0 && s.offset != 0);
        return r;
}
