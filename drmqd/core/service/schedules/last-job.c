/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/schedules/last-job.h"

#include "base/text/job-decline.h"
#include "base/text/job-result.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/id-guard.h"
#include "drmqd/core/service/jobs/job-terms.h"
#include "drmqd/core/shard/lag.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/positions/backlog.h"
#include "state/groups/settings/reserved.h"
#include "state/groups/jobs/roles.h"
#include "state/topics/schedule-message.h"

/* Whether @t has a lease group on any partition of which this node has a replica. */
static bool has_lease_group(const struct broker *b, const struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard *s = broker_find_shard(b, broker_shard_of(b, t->partitions[i]));

                if (s && groups_default(s->state, t->partitions[i]->id))
                        return true;
        }
        return false;
}

/* I2 */
static bool
is_committed(const struct broker *b, const struct shard *s, uint64_t id, uint64_t offset) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, id);
        char declared[TOPIC_NAME_MAX + 1];
        bool has_passed = false;
        uint64_t committed = 0;

        if (!tp || has_lease_group(b, tp->topic))
                return false;
        if (state_position(s->state, RESULT_GROUP_DEFAULT, id, &committed))
                return committed > offset;
        if (topic_declared_group(tp->topic, declared))
                return state_position(s->state, declared, id, &committed) && committed > offset;

        for (struct map_node *n = state_position_from(s->state, id, "");
             n && CONTAINER_OF(n, struct position, by_key)->partition_id == id;
             n = map_next(n))
                has_passed |= CONTAINER_OF(n, struct position, by_key)->offset > offset;
        for (struct map_node *n = map_first(&metadata->ordered.by_name); n && has_passed;
             n = map_next(n)) {
                const struct ordered_group *g = CONTAINER_OF(n, struct ordered_group, by_name);

                if (ordered_is_subscribed(g, tp->topic->name))
                        has_passed = state_position(s->state, g->name, id, &committed) &&
                                     committed > offset;
        }
        return has_passed;
}

static bool
is_unfinished(const struct broker *b, const struct shard *s, uint64_t id, uint64_t offset) {
        struct group *g = groups_deciding(s->state, id);

        return job_is_unfinished(s, id, g, offset) && (g || !is_committed(b, s, id, offset));
}

static bool has_run(const struct schedule_status *status) {
        return status->skips.has_run || status->run_offset > 0;
}

static bool is_of_app(const struct schedule *x) {
        struct schedule_message m;

        (void) schedule_message_decode(x->message, x->message_bytes, &m);
        for (const struct record_header *h = m.headers; h < m.headers + m.n_headers; h++)
                if (h->key_size == strlen(SCHEDULE_HEADER_APP) &&
                    memcmp(h->key, SCHEDULE_HEADER_APP, h->key_size) == 0)
                        return true;
        return false;
}

static uint64_t last_offset_of(const struct schedule_status *status) {
        return MAX(status->last_offset, status->run_offset);
}

bool schedule_is_declined(const struct shard *s,
                          const struct schedule *x,
                          const struct schedule_status *status) {
        struct group *g = groups_deciding(s->state, x->partition_id);
        const uint64_t offset = last_offset_of(status);
        const struct waiting *w;

        if (!g || (status->n_fired == 0 && !has_run(status)))
                return false;
        w = group_waiting(g, offset);
        /* If the job is leased, the group does not show whether it was declined before. The
         * schedule's skips show that, because without no_overlap nothing else causes them. */
        return (w ? w->is_declined && !waiting_is_snoozed(w)
                  : !x->no_overlap && status->skips.n_in_row > 0 && group_lease(g, offset)) &&
               job_is_unfinished(s, x->partition_id, g, offset) && is_of_app(x);
}

uint64_t schedule_unfinished_end(const struct broker *b,
                                 const struct shard *s,
                                 const struct schedule *x,
                                 const struct schedule_status *status) {
        if (schedule_is_declined(s, x, status))
                return last_offset_of(status) + 1;
        if (!x->no_overlap || !state_partition(s->state, x->partition_id))
                return 0;
        if (status->n_fired > 0 && is_unfinished(b, s, x->partition_id, status->last_offset))
                return status->last_offset + 1;
        if (has_run(status) && is_unfinished(b, s, x->partition_id, status->run_offset))
                return status->run_offset + 1;
        return 0;
}

/* Updates @last if the stream has a later run of the job. */
static void find_in_stream(const struct run_stream *t, uint64_t offset, struct run_record *last) {
        for (const struct list *i = t->chunks.prev; i != &t->chunks; i = i->prev) {
                const struct run_chunk *c = list_entry(i, struct run_chunk, link);
                struct run_record r = {};
                struct byte_reader b;

                if (c->last_stamp <= last->stamp || !run_chunk_has_offset(c, offset))
                        continue;
                byte_reader_init(&b, c->data, c->size);
                while (run_chunk_next(c, &b, &r))
                        if ((r.offset == offset || r.first_offset == offset) &&
                            r.stamp > last->stamp)
                                *last = r;
        }
}

/* Returns how the group's last recorded run of the job ended, or _RUN_END_MAX. */
static enum run_end last_run_end(const struct group *g, uint64_t offset) {
        const struct run_key first = { .partition_id = g->partition->id, .group = "" };
        struct run_record last = { .end = _RUN_END_MAX };

        for (struct map_node *n = map_find_ge(&g->groups->history.series, &first); n;
             n = map_next(n)) {
                const struct run_series *x = CONTAINER_OF(n, struct run_series, by_key);

                if (x->key.partition_id != first.partition_id)
                        break;
                if (!streq(x->key.group, g->name))
                        continue;
                find_in_stream(x->streams + RUNS_PASSED, offset, &last);
                find_in_stream(x->streams + RUNS_FAILED, offset, &last);
        }
        return last.end;
}

const char *schedule_last_state(const struct broker *b,
                                const struct shard *s,
                                const struct schedule *x,
                                const struct schedule_status *status) {
        const struct partition *p = state_partition(s->state, x->partition_id);
        const struct groups *gs = &s->state->groups;
        struct group *g = groups_deciding(s->state, x->partition_id);
        uint64_t offset = last_offset_of(status);
        enum run_end end;

        if (!p || (status->n_fired == 0 && !has_run(status)))
                return "";
        if (schedule_is_declined(s, x, status) && !group_lease(g, offset))
                return SCHEDULE_JOB_DECLINED;
        if (g)
                offset = job_last_offset(gs, p->id, offset, g->name);
        if (is_unfinished(b, s, p->id, offset))
                return job_state_name(g ? job_state(g, offset) : JOBS_READY) ?: "ready";

        end = g ? last_run_end(g, offset) : _RUN_END_MAX;
        if (end == RUN_DONE || end == RUN_DEAD)
                return run_end_names[end];
        if (job_was_cancelled(&gs->jobs, p->id, offset))
                return "cancelled";
        return partition_job_has_expired(p, offset, shard_expiry_ms(s)) ? RESULT_STATUS_EXPIRED
                                                                        : "ended";
}
