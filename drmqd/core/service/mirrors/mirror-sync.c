/* SPDX-License-Identifier: Apache-2.0 */
/* Stores what a mirror copies besides messages: committed offsets, lease groups, the marks of jobs, keys, purges and
 * the status of schedules. The fence, which ends these writes and its appends, is here too. */
#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/groups/admission.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/schedules/schedule-times.h"
#include "drmqd/core/service/service.h"
#include "proto/table.h"
#include "state/groups/positions/group-progress.h"
#include "state/groups/jobs/job-id-texts.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/jobs/jobs-moved.h"
#include "state/groups/positions/starts.h"
#include "state/groups/jobs/replacements.h"

/* A standalone consumer has no session, so it counts as active for this long after a commit. */
#define ACTIVE_MS 10000
/* One request logs at most this many marks of jobs. The next one continues. */
#define MARKS_MAX 65536u

#define RESULT(name) DRMQ__PROTO__MIRROR_SYNC_RESULT__MIRROR_SYNC_##name

struct shard *
mirror_route(struct request *r, const uint64_t *ids, size_t n, void (*handler)(struct request *r)) {
        uint64_t shards[2] = { SHARD_METADATA };
        struct shard *s;

        if (n == 0 || n > MIRROR_ROWS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_MALFORMED,
                             "The request must name 1 to %u partitions",
                             MIRROR_ROWS_MAX);
                return NULL;
        }
        if (!group_route(r, ids, n, handler, &s))
                return NULL;
        shards[1] = s->number;
        return request_await(r, AWAITED_SHARDS, shards, 2, handler) ? NULL : s;
}

/* ---- The fence ---- */

struct fence {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        Drmq__Proto__MirrorFenceRequest *message;
};

/* The marker of an open transaction would follow the fence. */
static bool has_open_transaction(const struct fence *f) {
        for (size_t i = 0; i < f->message->n_partition_id; i++) {
                const struct partition *p =
                        state_partition(f->shard->state, f->message->partition_id[i]);

                if (p && p->mirror_gate == GATE_MIRROR &&
                    transaction_oldest_range(&p->transactions))
                        return true;
        }
        return false;
}

static void on_drained(struct waiter *w, int error) {
        Drmq__Proto__MirrorFenceResponse response = DRMQ__PROTO__MIRROR_FENCE_RESPONSE__INIT;
        struct fence *f = CONTAINER_OF(w, struct fence, waiter);

        if (error < 0)
                mirror_fail(f->request, f->shard, error);
        else if (has_open_transaction(f))
                request_fail(f->request,
                             DRMQ_ERROR_TRANSACTION_BUSY,
                             "The topic has an open transaction; see drmqctl transactions list");
        else
                request_answer(f->request, &response, NULL, 0, NULL, 0);
        message_free(f->message);
        mem_free(f);
}

/* The gates are applied, so nothing more gets through. What was proposed meanwhile must still end. */
static void on_fenced(struct waiter *w, int error) {
        struct fence *f = CONTAINER_OF(w, struct fence, waiter);

        if (error < 0)
                on_drained(w, error);
        else
                shard_wait(f->shard, w, shard_last_flying(f->shard), on_drained);
}

void handle_mirror_fence(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorFenceRequest *q = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct fence *f;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__mirror_fence_request__descriptor, (void **) &q))
                return;
        s = mirror_route(r, q->partition_id, q->n_partition_id, handle_mirror_fence);
        if (!s)
                return;
        for (size_t i = 0; i < q->n_partition_id; i++) {
                const uint64_t id = q->partition_id[i];
                const struct topic *t =
                        state_topic_partition(broker_metadata_state(r->broker), id)->topic;

                if (!t->mirror) {
                        request_fail(
                                r, DRMQ_ERROR_NOT_MIRRORING, "Topic %s is not a mirror", t->name);
                        return;
                }
                mirror_write_op(&w,
                                MIRROR_OP_GATE,
                                id,
                                t->mirror->state >= MIRROR_PROMOTING ? GATE_WRITERS : GATE_MIRROR);
        }
        f = new (struct fence, 1);
        if (!f) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        *f = (struct fence){ .request = r, .shard = s, .message = TAKE_PTR(q) };
        mirror_propose(s, ENTRY_GROUP, &w, &f->waiter, on_fenced);
}

/* ---- Groups and jobs ---- */

struct sync {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        size_t n_new, metadata_bytes, n_marks; /* that the entry adds */
        size_t n_results;
        size_t n_allocated;
        Drmq__Proto__MirrorSyncResult results[] _counted_by_(n_allocated);
};

static void on_synced(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct sync *x = CONTAINER_OF(w, struct sync, waiter);
        Drmq__Proto__MirrorSyncResponse response = DRMQ__PROTO__MIRROR_SYNC_RESPONSE__INIT;

        response.result = x->results;
        response.n_result = x->n_results;
        if (error < 0)
                mirror_fail(x->request, x->shard, error);
        else
                request_answer(x->request, &response, NULL, 0, NULL, 0);
}

static bool group_is_valid(const Drmq__Proto__MirrorGroup *m) {
        return wide_name_is_valid(m->name) && strlen(m->metadata) <= POSITION_METADATA_MAX &&
               m->n_done % 2 == 0 && m->n_done / 2 <= MIRROR_DONE_RANGES_MAX &&
               (m->progress.len == 0 || group_progress_is_valid(m->progress.data, m->progress.len));
}

/* The state machine checks the members of lease groups. The others are not state of this shard. */
static bool group_is_active(const struct sync *x, uint64_t id, const char *name) {
        const struct map_node *n = state_position_from(x->shard->state, id, name);
        const struct position *p = n ? CONTAINER_OF(n, struct position, by_key) : NULL;
        const struct state *metadata = broker_metadata_state(x->request->broker);
        const struct topic_partition *tp = state_topic_partition(metadata, id);
        const struct ordered_group *g = ordered_group(&metadata->ordered, name);

        return (tp && ordered_is_subscribed(g, tp->topic->name)) || ordered_partition(g, id) ||
               (p && p->partition_id == id && streq(p->group, name) && p->committed_ms > 0 &&
                shard_append_time_ms(x->shard) - p->committed_ms < ACTIVE_MS);
}

static bool reserve_room(struct sync *x, uint64_t id, const struct mirror_group *g) {
        const struct state *s = x->shard->state;
        const size_t size = strlen(g->metadata), old = strlen(position_metadata(s, g->name, id));
        const size_t growth = size - MIN(size, old);
        uint64_t offset;
        const bool is_new =
                !groups_find(&s->groups, id, g->name) && !state_position(s, g->name, id, &offset);

        if ((is_new && s->groups.by_id.n_nodes + s->positions.n_nodes + x->n_new >=
                               x->request->broker->positions_max) ||
            (growth > 0 &&
             s->position_metadata_bytes + x->metadata_bytes + growth > POSITION_METADATA_TOTAL_MAX))
                return false;
        x->n_new += is_new;
        x->metadata_bytes += growth;
        return true;
}

static Drmq__Proto__MirrorSyncResult
sync_group(struct sync *x, struct byte_writer *w, uint64_t id, const Drmq__Proto__MirrorGroup *m) {
        const struct mirror_group g = {
                .name = m->name,
                .offset = m->offset,
                .has_leases = m->has_leases,
                .is_share = m->is_share,
                .metadata = m->metadata,
                .done = m->done,
                .n_done = m->n_done,
                .progress = m->progress.data,
                .progress_bytes = m->progress.len,
        };
        enum mirror_verdict verdict;
        uint64_t first, end;

        if (!group_is_valid(m))
                return RESULT(INVALID);
        verdict = mirror_judge_group(x->shard->state, id, &g);
        /* The source has deleted the group, and may have given its name to one of the other kind. */
        if ((m->is_deleted || verdict == MIRROR_GROUP_OTHER_MODE) &&
            mirror_owns_group(x->shard->state, id, m->name) && !group_is_active(x, id, m->name)) {
                group_write_change(w, GROUP_CHANGE_DELETE, m->name, id, /* offset= */ 0);
                verdict = MIRROR_GROUP_CHANGES;
        }
        if (m->is_deleted)
                return RESULT(SET);
        if (verdict == MIRROR_GROUP_OTHER_MODE)
                return RESULT(OTHER_MODE);
        if (verdict == MIRROR_GROUP_ACTIVE || group_is_active(x, id, m->name))
                return RESULT(ACTIVE);
        if (verdict == MIRROR_GROUP_AHEAD)
                return RESULT(AHEAD);
        if (verdict == MIRROR_GROUP_CHANGES) {
                if (!reserve_room(x, id, &g))
                        return RESULT(FULL);
                admission_on_change(groups_find(&x->shard->state->groups, id, m->name));
                mirror_write_group(w, id, &g);
        }
        /* A deletion above would remove the start, so it is written with every change. */
        if ((verdict == MIRROR_GROUP_CHANGES && m->start > 0) ||
            start_is_change(x->shard->state, id, m->name, m->start, START_IS_COPY))
                start_write(w, id, m->name, m->start, START_IS_COPY);
        partition_bounds(x->request->broker, id, &first, &end);
        return m->offset > end ? RESULT(BEHIND) : RESULT(SET);
}

static bool reserve_mark(struct sync *x) {
        if (x->n_marks >= MARKS_MAX ||
            x->shard->state->groups.jobs.n_marks + x->n_marks >= JOB_MARKS_MAX)
                return false;
        x->n_marks++;
        return true;
}

/* Marks are only ever added. Those of messages that have not been copied yet wait for a later request. */
static void
sync_jobs(struct sync *x, struct byte_writer *w, const Drmq__Proto__MirrorPartition *m) {
        const struct jobs *js = &x->shard->state->groups.jobs;
        const struct partition *p = state_partition(x->shard->state, m->partition_id);
        struct offsets *cancelled = jobs_cancelled(js, m->partition_id);

        for (size_t i = 0; p && i + 1 < m->n_cancelled; i += 2) {
                const uint64_t end = MIN(m->cancelled[i + 1], p->next_offset);

                for (uint64_t at = m->cancelled[i]; at < end;) {
                        const uint64_t next = partition_next_live(
                                p, cancelled ? offsets_next_gap(cancelled, at) : at);

                        if (next == at && !reserve_mark(x))
                                return;
                        if (next == at)
                                jobs_write(w, GROUP_OP_CANCEL, p->id, at);
                        at = MAX(next, at + 1);
                }
        }
        for (size_t i = 0; p && i < m->n_moved; i++) {
                const Drmq__Proto__MirrorMoved *job = m->moved[i];

                if (job->offset < p->next_offset &&
                    partition_next_live(p, job->offset) == job->offset &&
                    wide_name_is_valid(job->group) &&
                    !job_has_moved(js, p->id, job->offset, job->group) && reserve_mark(x))
                        jobs_write_moved(w, p->id, job->offset, job->group);
        }
}

/* A key without its message would make a retry succeed without storing it. */
static void
sync_keys(struct sync *x, struct byte_writer *w, const Drmq__Proto__MirrorPartition *m) {
        const struct broker *b = x->request->broker;
        const struct keys *ks = &x->shard->state->keys;
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), m->partition_id);

        for (size_t i = 0; tp && i < m->n_key && m->key[i].len == sizeof(struct mirror_key); i++) {
                const struct mirror_key *row = (const void *) m->key[i].data;
                const struct key_copy k = {
                        .hash = key_hash_bind(row->hash, tp->topic->partitions[0]->id),
                        .fingerprint = le64_get(row->fingerprint),
                        .n_partitions = le32_get(row->n_partitions),
                        .time_ms = (int64_t) le64_get(row->time_ms),
                        .end_offset = le64_get(row->end_offset),
                };

                if (key_copy_is_valid(&k) &&
                    k.end_offset <= broker_stable_offset(b, m->partition_id) &&
                    k.time_ms >= shard_append_time_ms(x->shard) - ks->window.age_ms &&
                    keys_lack(ks, m->partition_id, &k))
                        mirror_write_key(w, m->partition_id, &k);
        }
}

static void
sync_records(struct sync *x, struct byte_writer *w, const Drmq__Proto__MirrorPartition *m) {
        const struct state *s = x->shard->state;
        const int r = m->records ? job_records_check(m->records->data.data, m->records->data.len)
                                 : -ENOENT;

        w->failed |= r == -ENOMEM;
        if (r < 0 || job_links_are_full(s))
                return;
        job_write_rules(w, &s->groups.ids);
        job_write_records(w, m->partition_id, m->records->data.data, m->records->data.len);
        job_id_texts_write(w, m->partition_id, m->records->id_texts.data, m->records->id_texts.len);
        if (replacements_are_valid(m->records->replacements.data, m->records->replacements.len))
                replacements_write(w,
                                   m->partition_id,
                                   m->records->replacements.data,
                                   m->records->replacements.len);
}

static int64_t schedule_time(int64_t ms) {
        return MIN(MAX(ms, INT64_C(0)), SCHEDULE_NEVER_MS);
}

/* An occurrence counts as fired only when its message is here. */
static void
sync_schedules(struct sync *x, struct byte_writer *w, const Drmq__Proto__MirrorPartition *m) {
        const struct broker *b = x->request->broker;

        for (size_t i = 0; i < m->n_schedule; i++) {
                const Drmq__Proto__Schedule *want = m->schedule[i];
                const struct schedule *s = schedule_find_id(broker_metadata_state(b), want->id);
                struct schedule_status old, t;

                if (!s || s->partition_id != m->partition_id ||
                    (want->n_fired > 0 &&
                     want->last_offset >= broker_stable_offset(b, s->partition_id)))
                        continue;
                t = old = schedule_status_of(x->shard->state, s);
                t.next_ms = schedule_time(want->next_ms) ?: t.next_ms;
                t.last_ms = schedule_time(want->last_ms);
                t.missed_ms = schedule_time(want->missed_ms);
                t.last_offset = want->last_offset;
                t.n_fired = want->n_fired;
                t.n_missed = want->n_missed;
                t.skips.n = want->n_skipped;
                t.skips.n_in_row = MIN(want->n_skipped_in_row, want->n_skipped);
                if (want->run_end > 0 &&
                    want->run_end <= broker_stable_offset(b, s->partition_id)) {
                        t.skips.has_run = true;
                        t.run_offset = want->run_end - 1;
                }
                t.is_unbroken = false;
                t.n_spans = t.last_ms > 0;
                t.spans[0] = (struct schedule_span){ t.last_ms, t.last_ms };
                if (t.next_ms != old.next_ms || t.n_fired != old.n_fired ||
                    t.n_missed != old.n_missed || t.skips.n != old.skips.n ||
                    t.skips.has_run != old.skips.has_run || t.run_offset != old.run_offset)
                        schedule_write_status(w, s->id, &t);
        }
}

/* The messages are deleted by then. This has their bytes erased. */
static void
sync_purge(struct sync *x, struct byte_writer *w, const Drmq__Proto__MirrorPartition *m) {
        const struct partition *p = state_partition(x->shard->state, m->partition_id);

        if (p && MIN(m->purge_offset, p->first_offset) > p->policy.purge_offset) {
                policy_write_purge(w, p->id, MIN(m->purge_offset, p->first_offset));
                policy_write_forget(w, x->shard->events->metadata(x->shard->userdata), p->id);
        }
}

/* Returns the name of the last thing that changes, or "". */
static const char *sync_partition(struct sync *x,
                                  struct byte_writer *w,
                                  const Drmq__Proto__MirrorPartition *m,
                                  bool may_write) {
        static const struct {
                void (*sync)(struct sync *x,
                             struct byte_writer *w,
                             const Drmq__Proto__MirrorPartition *m);
                const char *name;
        } kinds[] = {
                { sync_jobs, "cancelled or retried jobs" },
                { sync_keys, "de-duplication ids" },
                { sync_records, "the ids of jobs" },
                { sync_schedules, "a schedule" },
        };
        const char *difference = "";

        for (size_t i = 0, size = w->size; may_write && i < ELEMENTSOF(kinds);
             i++, size = w->size) {
                kinds[i].sync(x, w, m);
                difference = w->size > size ? kinds[i].name : difference;
        }
        for (size_t i = 0, size = w->size; i < m->n_group; i++, size = w->size) {
                x->results[x->n_results++] =
                        may_write ? sync_group(x, w, m->partition_id, m->group[i]) : RESULT(FENCED);
                difference = w->size > size ? m->group[i]->name : difference;
        }
        return difference;
}

void handle_mirror_sync(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorSyncRequest *q = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { .limit = ENTRY_BYTES_MAX / 4 * 3 };
        _cleanup_(mem_freep) struct sync *x = NULL;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        _cleanup_(byte_writer_done) struct byte_writer purges = {};
        _cleanup_(mem_freep) char **differences = NULL;
        Drmq__Proto__MirrorSyncResponse response = DRMQ__PROTO__MIRROR_SYNC_RESPONSE__INIT;
        size_t n_groups = 0;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__mirror_sync_request__descriptor, (void **) &q))
                return;
        ids = new (uint64_t, q->n_partition + 1);
        for (size_t i = 0; ids && i < q->n_partition; i++) {
                ids[i] = q->partition[i]->partition_id;
                n_groups += q->partition[i]->n_group;
        }
        x = mem_alloc0(sizeof(*x) + n_groups * sizeof(x->results[0]));
        differences = new (char *, q->n_partition + 1);
        if (!ids || !x || !differences) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        s = mirror_route(r, ids, q->n_partition, handle_mirror_sync);
        if (!s)
                return;

        x->n_allocated = n_groups;
        x->request = r;
        x->shard = s;
        for (size_t i = 0; i < q->n_partition; i++) {
                const Drmq__Proto__MirrorPartition *m = q->partition[i];
                const bool may_write = mirror_may_write(r->broker, s, m->partition_id, m->epoch);

                differences[i] = (char *) sync_partition(x, &w, m, may_write);
                if (may_write)
                        sync_purge(x, &purges, m);
        }
        if (q->is_dry_run && w.failed)
                mirror_fail(r, s, -ENOMEM);
        else if (q->is_dry_run) {
                response.difference = differences;
                response.n_difference = q->n_partition;
                request_answer(r, &response, NULL, 0, NULL, 0);
        } else {
                mirror_propose(s, ENTRY_ADMIN, &purges, /* waiter= */ NULL, /* on_done= */ NULL);
                mirror_propose(s, ENTRY_GROUP, &w, &TAKE_PTR(x)->waiter, on_synced);
        }
}
