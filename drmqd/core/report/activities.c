/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/report/activities.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/mirrors/uncopied.h"
#include "drmqd/core/service/schedules/schedule-times.h"
#include "drmqd/core/service/steps/runner.h"
#include "drmqd/core/shard/cleaner/compactor.h"
#include "drmqd/core/shard/shard-scrub.h"

#define SAMPLE_USEC USEC_PER_SEC
/* A sample visits every schedule, and every partition of a shard with cold data. To limit that
 * cost, each such object delays the next sample by this much. */
#define SAMPLE_USEC_PER_OBJECT 100u
/* An activity counts as failing for this long after a failure. This is longer than its pause
 * between attempts, so that repeated failures show as one stall. */
#define FAILING_USEC (30 * USEC_PER_SEC)
/* A mirror's copying of group progress counts as pending work after it has stalled for this long.
 * It normally runs about once a second. */
#define HELD_USEC (5 * USEC_PER_SEC)

/* The state of one activity on one shard. */
struct activity_state {
        struct work_item watched;
        uint64_t amount, n_failures;
        /* stalled_usec is the time without progress as of the last sample, which was taken at
         * sampled_usec. */
        usec_t stalled_usec, sampled_usec;
        usec_t failing_until_usec;
        bool is_logged;
};

struct activities {
        struct broker *broker;
        struct io_timer timer;
        bool is_sample_near, is_frozen;
};

/* ---- The pending work of each activity ---- */

static void find_mirroring(const struct broker *b, struct shard *s, struct pending_work *w) {
        struct mirror_status status;

        (void) s;
        for (const struct topic *t = NULL; (t = mirror_next_status(b, t, &status));) {
                w->amount += status.lag;
                w->stalled_usec = MAX(w->stalled_usec, status.stalled_usec);
        }
        for (const Drmq__Proto__Mirror *m = NULL; (m = uncopied_next(b, m));) {
                w->amount += m->report->lag;
                w->stalled_usec = MAX(w->stalled_usec, m->report->stalled_ms * USEC_PER_MSEC);
        }
}

static void find_held_progress(const struct broker *b, struct shard *s, struct pending_work *w) {
        struct mirror_status status;

        (void) s;
        for (const struct topic *t = NULL; (t = mirror_next_status(b, t, &status));)
                if (status.progress_stalled_usec >= HELD_USEC) {
                        w->amount++;
                        w->stalled_usec = MAX(w->stalled_usec, status.progress_stalled_usec);
                }
}

/* Returns a position that grows while the cleaner reads. It is 0 after a failure, because attempts
 * that keep failing also read, and must not count as progress. */
static uint64_t cleaner_position(const struct shard *s) {
        struct cleaner_status c;

        cleaner_status(s->cleaner, &c);
        return c.error == 0 ? c.read_bytes + 1 : 0;
}

static void find_cleaning(const struct broker *b, struct shard *s, struct pending_work *w) {
        struct cleaner_status c;

        (void) b;
        cleaner_status(s->cleaner, &c);
        w->n_failures = c.n_failures;
        if (c.pending_bytes > 0 || c.is_cleaning || c.is_overdue)
                pending_work_add(
                        w, c.pending_bytes, c.written_bytes, c.freed_bytes, cleaner_position(s));
}

/* The reads of all cleaners of the node count as progress, because a pass can take a long time, and
 * a shard may be waiting for the key map while another one uses it. */
static void find_compaction(const struct broker *b, struct shard *s, struct pending_work *w) {
        struct compactor_status k;
        uint64_t position = 0;

        compactor_status(cleaner_compactor(s->cleaner), &k);
        if (k.n_pending == 0)
                return;
        for (size_t i = 0; b->has_key_map && cleaner_position(s) > 0 && i < b->n_shards; i++)
                position += cleaner_position(b->shards[i]);
        pending_work_add(w, k.n_pending, k.n_passes, 0, position);
}

static void find_uploads(const struct broker *b, struct shard *s, struct pending_work *w) {
        struct tiering_status t;

        if (!shard_is_leader(s) || !broker_metadata_state(b)->cold.is_used)
                return;
        tiering_status(s->tiering, &t);
        if (t.pending_bytes > 0 &&
            (t.is_flushing || t.lag_ms > b->tiering.upload_usec / USEC_PER_MSEC))
                pending_work_add(w, t.pending_bytes, t.n_objects, t.cold_bytes, 0);
}

static void find_repair(const struct broker *b, struct shard *s, struct pending_work *w) {
        shard_pending_repair(s, w);
        scrubber_pending_work(b->scrubber, s->number, w);
        /* A transfer of files to a voter counts as a repair, because it replaces that voter's
         * log. */
        for (unsigned i = 0; shard_is_leader(s) && i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;
                uint64_t done_bytes, n_bytes;

                raft_member_status(s->raft, i, &m);
                if (m.member.flags != RAFT_LEARNER && m.is_active &&
                    ship_progress(b->ships, s, m.member.node_id, &done_bytes, &n_bytes))
                        pending_work_add(w, 1, UINT64_MAX, m.member.node_id, done_bytes);
        }
}

static void find_moves(const struct broker *b, struct shard *s, struct pending_work *w) {
        const struct split *x = split_of_parent(&broker_metadata_state(b)->cluster, s->number);

        drive_pending_work(b, s, w);
        if (x && shard_is_leader(s))
                pending_work_add(w, 1, UINT64_MAX - x->phase, x->id, cleaner_position(s));
}

static void find_steps(const struct broker *b, struct shard *s, struct pending_work *w) {
        (void) b;
        step_runner_pending_work(s->steps, w);
}

static void find_schedules(const struct broker *b, struct shard *metadata, struct pending_work *w) {
        MAP_FOREACH(&metadata->state->schedules.by_id, n) {
                const struct schedule *x = CONTAINER_OF(n, struct schedule, by_id);
                const struct shard *s =
                        broker_find_shard(b, broker_shard_number(b, x->partition_id));
                int64_t due_ms;

                if (!s || x->is_paused || !shard_is_writable(s) ||
                    mirror_rejects_writers(b, x->partition_id))
                        continue;
                due_ms = schedule_status_of(s->state, x).next_ms;
                if (due_ms <= shard_now_ms(s))
                        pending_work_add(w, 1, x->id, (uint64_t) due_ms, 0);
        }
}

static void find_redrives(const struct broker *b, struct shard *s, struct pending_work *w) {
        if (!shard_is_writable(s))
                return;
        LIST_FOREACH(&s->state->groups.dying, g, struct group, dying)
                if (!mirror_rejects_writers(b, g->partition->id))
                        pending_work_add(
                                w, g->n_waiting[WAITING_DYING], g->id, 0, g->n_dead + g->n_lost);
}

/* clang-format off */
static const struct activity {
        const char *name;
        void (*find)(const struct broker *b, struct shard *s, struct pending_work *w);
        enum problem_id problem;
        usec_t limit_usec; /* the time without progress that counts as a stall */
        const char *remedy;
        bool is_of_node; /* it is sampled once, with shard 0 */
} table[] = {
        { "mirroring", find_mirroring, PROBLEM_WORK_STALLED, PROBLEM_MIRROR_STALLED_USEC,
                .remedy = "Run \"drmqctl mirrors list\" for the topic, and check that it can be read in the source.", .is_of_node = true },
        { "held-progress", find_held_progress, PROBLEM_WORK_STALLED, PROBLEM_MIRROR_STALLED_USEC,
                .remedy = "Run \"drmqctl mirrors list\" for the topic that the groups wait for. Until then, a failover repeats their work.", .is_of_node = true },
        { "cleaning", find_cleaning, PROBLEM_WORK_DELAYED, 10 * USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl clean status\", and check the node's disk and journal." },
        { "compaction", find_compaction, PROBLEM_WORK_DELAYED, 10 * USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl clean status\", and look for a replica that lags in \"drmqctl shards\"." },
        { "uploads", find_uploads, PROBLEM_WORK_DELAYED, 10 * USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl cold status\". Meanwhile, messages stay on the local disks." },
        { "repair", find_repair, PROBLEM_WORK_STALLED, 2 * USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl scrub status\", and check the disks and journals of the shard's nodes." },
        { "moves", find_moves, PROBLEM_WORK_DELAYED, 5 * USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl balance\" and \"drmqctl shards\", and check the node that receives the replica." },
        { "steps", find_steps, PROBLEM_WORK_DELAYED, USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl batches list\", and read the node's journal. No job is lost meanwhile." },
        { "schedules", find_schedules, PROBLEM_WORK_DELAYED, USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl schedules list\" for the schedules that are overdue, and check the clocks of the nodes.", .is_of_node = true },
        { "redrives", find_redrives, PROBLEM_WORK_DELAYED, USEC_PER_MINUTE,
                .remedy = "Run \"drmqctl groups describe\" for the jobs that wait to become dead letters. No job is lost meanwhile." },
};
/* clang-format on */

/* ---- Sampling ---- */

static bool is_stalled(const struct shard *s, size_t row) {
        return s->activities && s->activities[row].stalled_usec >= table[row].limit_usec;
}

static struct problem describe(const struct shard *s, size_t row) {
        const struct activity *a = table + row;
        struct problem p = { .type = problem_types[a->problem],
                             .node_id = s->node_id,
                             .shard = a->is_of_node ? PROBLEM_NO_SHARD : s->number };
        const usec_t usec = s->activities[row].stalled_usec / USEC_PER_MINUTE * USEC_PER_MINUTE;
        char place[40] = "", time[FORMAT_MAX];

        if (!a->is_of_node)
                (void) snprintf(place, sizeof(place), " on shard %" PRIu64, s->number);
        (void) snprintf(p.type.action, sizeof(p.type.action), "%s", a->remedy);
        (void) snprintf(p.text,
                        sizeof(p.text),
                        "the activity %s%s has made no progress for %s",
                        a->name,
                        place,
                        format_duration(time, usec));
        return p;
}

/* Logs that the activity has stalled or resumed since the last call. Returns whether it has. */
static bool log_change(const struct shard *s, size_t row) {
        struct activity_state *x = s->activities + row;

        if (x->is_logged == is_stalled(s, row))
                return false;
        x->is_logged = !x->is_logged;
        trace(s->tracer,
              x->is_logged ? LOG_WARNING : LOG_INFO,
              DRMQ_MESSAGE_WORK_STALLED,
              FIELDS(FIELD_SHARD(s->number)),
              "The activity %s %s. %s",
              table[row].name,
              x->is_logged ? "has pending work, but makes no progress" : "is no longer stalled",
              x->is_logged ? table[row].remedy : "No action is needed.");
        return true;
}

/* Returns when the state has to be sampled again even without an event. */
static usec_t sample(const struct broker *b, struct shard *s, size_t row) {
        struct activity_state *x = s->activities + row;
        struct pending_work w = { .watched = x->watched };
        const usec_t now = io_now(b->io);

        if (!table[row].is_of_node || s->number == SHARD_METADATA)
                table[row].find(b, s, &w);
        if (w.n_failures != x->n_failures)
                x->failing_until_usec = now + FAILING_USEC;
        if (w.lowest.id == 0 && now < x->failing_until_usec)
                pending_work_add(&w, 0, UINT64_MAX, UINT64_MAX, 0);

        if (!w.is_unmoved)
                x->watched = w.next.id != 0 ? w.next : w.lowest;
        x->stalled_usec = w.is_unmoved ? x->stalled_usec + (now - x->sampled_usec) : w.stalled_usec;
        x->sampled_usec = now;
        x->amount = w.amount;
        x->n_failures = w.n_failures;
        if (x->watched.id == 0)
                return USEC_INFINITY;
        return now +
               (is_stalled(s, row) ? USEC_PER_MINUTE : table[row].limit_usec - x->stalled_usec);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct activities *x = userdata;
        struct broker *b = x->broker;
        usec_t due_usec = USEC_INFINITY;
        bool has_changed = false;

        x->is_sample_near = false;
        for (size_t i = 0; b->stage == BROKER_SERVING && !x->is_frozen && i < b->n_shards; i++) {
                struct shard *s = b->shards[i];

                if (!s->activities)
                        s->activities = new0(struct activity_state, ELEMENTSOF(table));
                for (size_t row = 0; s->activities && row < ELEMENTSOF(table); row++) {
                        const usec_t usec = sample(b, s, row);

                        due_usec = MIN(due_usec, usec);
                        has_changed |= log_change(s, row);
                }
        }
        if (due_usec != USEC_INFINITY)
                /* If this fails, the next event sets the timer. */
                (void) io_timer_set(b->io, &x->timer, due_usec);
        if (has_changed)
                broker_settle(b);
}

void activities_settle(struct activities *x) {
        const struct state *metadata;
        uint64_t n_objects;

        if (!x || x->is_sample_near || x->broker->stage != BROKER_SERVING)
                return;
        metadata = broker_metadata_state(x->broker);
        n_objects = metadata->schedules.by_id.n_nodes + metadata->n_mirrors +
                    (metadata->cold.is_used ? metadata->topic_partitions.n_nodes : 0);
        x->is_sample_near = io_timer_set(x->broker->io,
                                         &x->timer,
                                         io_now(x->broker->io) + SAMPLE_USEC +
                                                 n_objects * SAMPLE_USEC_PER_OBJECT) >= 0;
}

void activities_freeze(struct activities *x) {
        x->is_frozen = true;
}

int activities_new(struct broker *b, struct activities **ret) {
        struct activities *x = new0(struct activities, 1);

        if (!x)
                return -ENOMEM;
        x->broker = b;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        *ret = x;
        return 0;
}

struct activities *activities_free(struct activities *x) {
        if (x)
                io_timer_cancel(x->broker->io, &x->timer);
        return mem_free(x);
}

/* ---- Reports ---- */

void activities_find_problems(const struct broker *b, struct problem_list *l) {
        for (size_t i = 0; i < b->n_shards; i++)
                for (size_t row = 0; row < ELEMENTSOF(table); row++)
                        if (is_stalled(b->shards[i], row)) {
                                const struct problem p = describe(b->shards[i], row);

                                problem_list_insert(l, &p);
                        }
}

static struct activity_state sum_shards(const struct broker *b, size_t row) {
        struct activity_state sum = {};

        for (size_t i = 0; i < b->n_shards; i++)
                if (b->shards[i]->activities) {
                        const struct activity_state *x = b->shards[i]->activities + row;

                        sum.amount += x->amount;
                        sum.stalled_usec = MAX(sum.stalled_usec, x->stalled_usec);
                }
        return sum;
}

void report_activities(struct exposition *e, const struct broker *b) {
        exposition_family(e,
                          "drmq_activity_pending",
                          "gauge",
                          "Work that a background activity has yet to do, in its own unit.");
        for (size_t row = 0; row < ELEMENTSOF(table); row++)
                exposition_number(e,
                                  &(struct label){ "activity", table[row].name },
                                  1,
                                  sum_shards(b, row).amount);
        exposition_family(e,
                          "drmq_activity_stalled_seconds",
                          "gauge",
                          "Time since that work last made progress; 0 if there is none.");
        for (size_t row = 0; row < ELEMENTSOF(table); row++)
                exposition_seconds(e,
                                   &(struct label){ "activity", table[row].name },
                                   1,
                                   sum_shards(b, row).stalled_usec);
}
