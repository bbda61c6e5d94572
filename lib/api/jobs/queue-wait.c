/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of queue-wait.h. */
#include "api/jobs/queue-wait.h"

#include <stdio.h>
#include <stdlib.h>

#include "api/api.h"
#include "api/jobs/job-outlines.h"
#include "base/alloc.h"

struct awaited_partition {
        struct queue_wait *wait;
        uint64_t id, shard, end;
        char group[TOPIC_NAME_MAX + 1];
        uint64_t n_below, n_beyond; /* unfinished jobs below the end, and unfinished successors */
        uint64_t n_deaths, cursor;
        Drmq__Proto__JobTotals totals; /* of the last poll, if has_totals */
        bool has_totals;
        uint64_t n_unrun[_UNRUN_MAX];
        /* Those of n_unrun[UNRUN_LOST] that were lost before the group had ended any job. */
        uint64_t n_idle_lost;
        /* Lost jobs that are not below the awaited end, which may be successors. */
        uint64_t n_other_lost;
        uint64_t *successors;  /* sorted; at most one for each job record of the shard */
        size_t n_successors, n_allocated;
};

int queue_wait_begin(struct queue_wait *w) {
        const struct drmq_topic_info *t;
        const int r = drmq_topic_describe(w->client, w->topic, &t);

        if (r < 0)
                return r;
        w->partitions = new (struct awaited_partition, t->n_partitions);
        if (!w->partitions)
                return client_no_memory(w->client);
        for (const struct drmq_partition_info *p = t->partitions;
             p < t->partitions + t->n_partitions;
             p++)
                w->partitions[w->n_partitions++] = (struct awaited_partition){
                        w, p->id, p->shard, .end = p->next_offset, .n_below = p->next_offset
                };
        return 0;
}

void queue_wait_done(struct queue_wait *w) {
        for (size_t i = 0; i < w->n_partitions; i++)
                mem_free(w->partitions[i].successors);
        mem_free(w->partitions);
}

static uint64_t rise(uint64_t before, uint64_t after) {
        return after - MIN(before, after);
}

/* Moves up to @n of the *@n_left jobs to @kind. */
static void explain(struct awaited_partition *p, enum unrun kind, uint64_t n, uint64_t *n_left) {
        n = MIN(n, *n_left);
        p->n_unrun[kind] += n;
        *n_left -= n;
}

/* Attributes the @n jobs that have finished since the last poll to the ways in which they have
 * ended (I2). */
static void
explain_finished(struct awaited_partition *p, const Drmq__Proto__JobTotals *now, uint64_t n) {
        Drmq__Proto__JobTotals *old = &p->totals;
        const uint64_t n_trimmed = rise(old->first_offset, MIN(now->first_offset, p->end));
        const bool is_same_group = old->group_id == now->group_id;
        uint64_t n_ended, n_lost, n_deleted;

        if (!is_same_group) {
                old->n_ended = old->n_lost = 0;
                old->n_expired = old->n_expired_ahead;
        }
        n_ended = now->group_id != 0 ? rise(old->n_ended, now->n_ended)
                                     : MIN(n_trimmed, rise(old->first_offset, now->read_offset));
        n_lost = rise(old->n_lost, now->n_lost);
        /* Derive the lost jobs from the other totals if there is no group or a new one, because a
         * group does not count the jobs that were deleted before it began. */
        if (now->group_id == 0)
                n_lost = n_trimmed - n_ended;
        else if (!is_same_group && !now->has_gaps)
                n_lost = rise(n_ended + now->n_expired, n);
        n_deleted = MIN(MIN(n_lost, n_trimmed), n);
        p->n_other_lost += n_lost - n_deleted;
        n -= n_deleted;
        explain(p, UNRUN_PURGED, rise(old->first_offset, now->purge_offset), &n_deleted);
        p->n_idle_lost += now->n_ended == 0 ? n_deleted : 0;
        explain(p, UNRUN_LOST, UINT64_MAX, &n_deleted);
        explain(p, UNRUN_EXPIRED, rise(old->n_expired, now->n_expired), &n);
        /* Count any remaining jobs that did not end normally as cancelled, because a queue may
         * already have deleted a cancelled job together with its mark. */
        explain(p,
                UNRUN_CANCELLED,
                MAX(rise(old->n_cancelled, now->n_cancelled), now->has_gaps ? 0 : rise(n_ended, n)),
                &n);
}

/* A group may lease an expired job before it skips it, so the job is unfinished again for a moment. Returns the
 * number of such jobs, which are counted again when they end. */
static uint64_t take_back_expired(struct awaited_partition *p, const Drmq__Proto__JobTotals *now) {
        const Drmq__Proto__JobTotals *old = &p->totals;
        uint64_t n;

        if (now->group_id == 0 || now->group_id != old->group_id)
                return 0;
        /* Count the fall of n_expired, less the rise of n_lost. n_expired also falls if expired
         * jobs are deleted, but the group then counts them as lost. */
        n = rise(rise(old->n_lost, now->n_lost), rise(now->n_expired, old->n_expired));
        n = MIN(n, p->n_unrun[UNRUN_EXPIRED]);
        p->n_unrun[UNRUN_EXPIRED] -= n;
        return n;
}

static void note_totals(struct awaited_partition *p, const Drmq__Proto__JobCount *count) {
        if (p->has_totals) {
                const uint64_t n_before = p->n_below + take_back_expired(p, count->totals);

                explain_finished(p, count->totals, rise(count->n_unfinished, n_before));
        } else {
                p->n_unrun[UNRUN_EXPIRED] += count->totals->n_expired_ahead;
                p->n_unrun[UNRUN_CANCELLED] += count->totals->n_cancelled_ahead;
        }
        p->has_totals = true;
        p->totals = *count->totals;
}

static void sum_unrun(struct queue_wait *w) {
        memset(w->n_unrun, 0, sizeof(w->n_unrun));
        for (struct awaited_partition *p = w->partitions; p < w->partitions + w->n_partitions;
             p++) {
                const uint64_t n_cancelled =
                        MIN(p->n_unrun[UNRUN_CANCELLED], (uint64_t) p->n_successors);
                uint64_t n_deleted = 0;

                for (unsigned i = 0; i < _UNRUN_MAX; i++)
                        w->n_unrun[i] += p->n_unrun[i];
                /* Do not count replaced jobs, because their successors are awaited instead. A
                 * replaced job is cancelled, so it shows as that, or as lost if it was deleted
                 * before the next poll. */
                w->n_unrun[UNRUN_CANCELLED] -= n_cancelled;
                w->n_unrun[UNRUN_LOST] -= MIN(p->n_idle_lost, p->n_successors - n_cancelled);
                for (const uint64_t *s = p->successors; s && s < p->successors + p->n_successors;
                     s++)
                        if (*s < p->totals.first_offset &&
                            (p->totals.group_id != 0 ? n_deleted++ < p->n_other_lost
                                                     : *s >= p->totals.read_offset))
                                w->n_unrun[*s < p->totals.purge_offset ? UNRUN_PURGED
                                                                       : UNRUN_LOST]++;
        }
}

static int on_counted(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__JobFindResponse *m = (const void *) answer;
        struct awaited_partition *p = userdata;
        const Drmq__Proto__JobCount *count;
        struct queue_wait *w = p->wait;

        if (r < 0)
                return r;
        count = m->n_job == 1 ? m->job[0]->count : NULL;
        if (!count || !count->totals)
                return client_no_sense(w->client);
        if (!grow(p->successors, p->n_allocated, p->n_successors + count->n_successor + 1))
                return client_no_memory(w->client);
        for (size_t i = 0; i < count->n_successor; i++)
                p->successors[p->n_successors++] = count->successor[i];
        (void) snprintf(p->group, sizeof(p->group), "%s", m->job[0]->group);
        note_totals(p, count);
        p->n_below = count->n_unfinished;
        p->n_beyond += count->n_unfinished_successors;
        p->n_deaths = count->n_dead;
        p->cursor = count->next_offset;
        if (p->n_below + p->n_beyond > 0 && count->is_paused)
                w->paused_group = p->group;
        if (p->n_below + p->n_beyond > 0 && !count->has_workers)
                w->absent_group = p->group;
        return 0;
}

static int offset_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

static int count_partition(struct awaited_partition *p, bool with_successors) {
        Drmq__Proto__JobFindRequest q = DRMQ__PROTO__JOB_FIND_REQUEST__INIT;
        drmq_client *c = p->wait->client;
        int r;

        q.partition_id = &p->id;
        q.n_partition_id = 1;
        q.group = (char *) (p->wait->group ?: "");
        q.count_end = p->end;
        q.with_successors = with_successors;
        p->n_beyond = p->n_successors = 0;
        do {
                r = client_call_to(c, p->shard, FRAME_JOB_FIND, &q, on_counted, p);
                q.offset = p->cursor;
        } while (r >= 0 && q.offset > 0);
        if (r == -ENOENT)
                client_say(c, "the topic was deleted");
        if (p->n_successors > 1)
                qsort(p->successors, p->n_successors, sizeof(uint64_t), offset_compare);
        return r;
}

/* Without successors, it skips the partitions that have finished. */
static int count_jobs(struct queue_wait *w, bool with_successors) {
        uint64_t n = 0;

        for (struct awaited_partition *p = w->partitions; p < w->partitions + w->n_partitions;
             p++) {
                const int r = (with_successors ? p->end : p->n_below) > 0
                                      ? count_partition(p, with_successors)
                                      : 0;

                if (r < 0)
                        return r;
                n += p->n_below + (with_successors ? p->n_beyond : 0);
        }
        w->n_unfinished = n;
        sum_unrun(w);
        return 0;
}

/* A successor only ever moves to a higher offset, so any move changes this sum. */
static uint64_t sum_successors(const struct queue_wait *w) {
        uint64_t sum = 0;

        for (size_t i = 0; i < w->n_partitions; i++)
                for (size_t k = 0; k < w->partitions[i].n_successors; k++)
                        sum += w->partitions[i].successors[k];
        return sum;
}

static bool is_awaited(const struct queue_wait *w, const char *group, struct drmq_job_id job) {
        const struct awaited_partition *p =
                job.partition < w->n_partitions ? w->partitions + job.partition : NULL;

        return p && streq(p->group, group) &&
               (job.offset < p->end || bsearch(&job.offset,
                                               p->successors,
                                               p->n_successors,
                                               sizeof(uint64_t),
                                               offset_compare));
}

static int count_letters_of(struct queue_wait *w, const char *group) {
        struct drmq_job_cursor cursor = {};
        const struct drmq_job *jobs;
        size_t n;
        int r;

        do {
                r = job_outlines_list(w->client,
                                      group,
                                      w->topic,
                                      DRMQ_JOB_DEAD,
                                      &cursor,
                                      DRMQ_JOBS_PAGE_MAX,
                                      &jobs,
                                      &n);
                for (size_t i = 0; r >= 0 && i < n; i++)
                        if (is_awaited(w, group, jobs[i].id)) {
                                w->n_dead++;
                                w->failed_group = group;
                        }
        } while (r > 0);
        return r;
}

/* Each partition can have another deciding group. */
static int count_letters(struct queue_wait *w) {
        int r = 0;

        w->n_dead = 0;
        for (size_t i = 0; r >= 0 && i < w->n_partitions; i++) {
                size_t first = 0;

                while (!streq(w->partitions[first].group, w->partitions[i].group))
                        first++;
                if (first == i && w->partitions[i].group[0])
                        r = count_letters_of(w, w->partitions[i].group);
        }
        return r;
}

int queue_wait_poll(struct queue_wait *w) {
        uint64_t n_deaths = 0, sum;
        int r;

        w->paused_group = w->absent_group = NULL;
        r = count_jobs(w, /* with_successors= */ false);
        if (r >= 0 && w->n_unfinished == 0)
                r = count_jobs(w, /* with_successors= */ true);
        for (size_t i = 0; i < w->n_partitions; i++)
                n_deaths += w->partitions[i].n_deaths;
        if (r >= 0 && (w->n_unfinished == 0 || (w->tracks_dead && n_deaths != w->n_deaths)))
                r = count_letters(w);
        if (r < 0)
                return r;
        w->n_deaths = n_deaths;
        if (w->n_unfinished > 0)
                return 0;

        sum = sum_successors(w); /* I1 */
        r = count_jobs(w, /* with_successors= */ true);
        return r < 0 ? r : w->n_unfinished == 0 && sum == sum_successors(w);
}
