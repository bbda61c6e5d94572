/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/jobs/job-outlook.h"

#include "drmqd/core/shard/shard.h"

/* Whether any of several groups may still establish itself as the one that decides a job. */
static bool is_contested(struct shard *s,
                         const struct partition *p,
                         const struct group *decider,
                         const struct job_terms *terms) {
        return decider && terms->group == 0 && terms->keep_ms > 0 &&
               job_group_is_provisional(decider) &&
               group_next_of(groups_first_of(&s->state->groups, p));
}

static bool is_finished_by_all(struct shard *s, const struct partition *p, uint64_t offset) {
        for (struct group *g = groups_first_of(&s->state->groups, p); g; g = group_next_of(g))
                if (!job_is_finished(g, offset))
                        return false;
        return true;
}

unsigned job_count_finishers(struct shard *s, const struct partition *p, uint64_t offset) {
        unsigned n = 0;

        for (struct group *g = groups_first_of(&s->state->groups, p); g; g = group_next_of(g))
                n += job_is_finished(g, offset);
        return n;
}

static bool is_running(struct group *g, uint64_t offset) {
        const struct waiting *w = group_waiting(g, offset);

        return (w && w->state == WAITING_DYING) || group_lease(g, offset);
}

struct job_outlook job_outlook(struct shard *s,
                               const struct partition *p,
                               struct group *decider,
                               uint64_t offset,
                               const struct job_terms *terms,
                               int64_t now_ms) {
        const bool is_open = is_contested(s, p, decider, terms);
        struct job_outlook o = {
                .is_wanted = !decider || !(is_open ? is_finished_by_all(s, p, offset)
                                                   : job_is_finished(decider, offset)),
        };

        if (job_was_cancelled(&s->state->groups.jobs, p->id, offset))
                o.state = DRMQ__PROTO__RESULT_STATE__RESULT_CANCELLED;
        else if (!o.is_wanted || terms->expires_at_ms <= now_ms)
                o.state = DRMQ__PROTO__RESULT_STATE__RESULT_GONE;
        if (o.state != DRMQ__PROTO__RESULT_STATE__RESULT_PENDING && decider && o.is_wanted &&
            is_running(decider, offset))
                o.state = DRMQ__PROTO__RESULT_STATE__RESULT_PENDING;

        /* A result or a dead letter may exist although the deciding group has not finished the job.
         * If the job's message is gone, it may have named another group, which has finished it. If
         * the job is contested, another group's result counts, unless the oldest group is about to
         * finish it. */
        o.may_have_message = !decider || !o.is_wanted || terms->expires_at_ms == 0 ||
                             (is_open && (!job_group_is_present(s, decider) ||
                                          job_is_finished(decider, offset)));
        return o;
}
