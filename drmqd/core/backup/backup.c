/* SPDX-License-Identifier: Apache-2.0 */
/* Coordinates an attempt to back up the cluster. It advances only from its timer, never inside a response. */
#include "drmqd/core/backup/backup.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"

#define PAUSE_USEC_MIN (2 * USEC_PER_SEC)
/* Writers wait this long if the coordinator fails, unless earlier attempts have needed more. */
#define HOLD_USEC_MIN (200 * USEC_PER_MSEC)
#define POLL_USEC (5 * USEC_PER_MSEC)
/* A node that leads no shard is left out if it has not responded after this time. */
#define STRAGGLER_USEC (250 * USEC_PER_MSEC)
/* The response to FINISH waits for a background job. */
#define CALL_USEC (5 * USEC_PER_MINUTE)

enum phase { PAUSING, HOLDING, TAKING, FINISHING };

struct backup_node {
        struct backup *backup;
        uint64_t node_id;
        struct node_call call;
        bool has_responded, is_ending, is_leader, has_part;
};

struct backup_shard {
        struct backup_node *source; /* of the best replica so far */
        int score;
        bool is_needed;
        bool is_vacant; /* since the attempt began; it is then needed only if it has a leader */
        bool has_leader;
        bool is_paused; /* I1 holds for it */
};

struct backup {
        struct broker *broker;
        struct request *request;
        uint64_t attempt;
        enum phase phase;
        usec_t begun_usec, pause_usec;
        usec_t held_usec;      /* when the hold began */
        usec_t hold_usec;      /* the maximum duration of the hold */
        struct io_timer timer; /* always set, so that moving it cannot fail */
        enum drmq_error error; /* the first one */
        char text[400];
        struct backup_shard shards[SHARD_NUMBER_MAX + 1];
        size_t n_members;
        size_t n_allocated;
        struct backup_node members[] _counted_by_(n_allocated);
};

static bool is_local(const struct backup_node *m) {
        return m->node_id == m->backup->broker->shard_config.node_id;
}

_printf_(3, 4) static void fail(struct backup *x, enum drmq_error error, const char *format, ...) {
        va_list ap;

        if (x->error != DRMQ_ERROR_NONE)
                return;
        x->error = error;
        va_start(ap, format);
        (void) vsnprintf(x->text, sizeof(x->text), format, ap);
        va_end(ap);
}

/* ---- Choosing replicas ---- */

static int count_failures(const struct backup_node *m) {
        const struct snapshots *s = m->backup->broker->snapshots;
        int n = 0;

        for (size_t i = 0; i < MIN(s->n_failed_nodes, ELEMENTSOF(s->failed_nodes)); i++)
                n += s->failed_nodes[i] == m->node_id;
        return n;
}

/* The best replica is intact, on a node that has not failed this client, and needs no network. */
static void offer(struct backup_node *m, uint64_t shard, bool is_intact) {
        struct backup_shard *s = m->backup->shards + shard;
        const int score = 8 * is_intact - 2 * count_failures(m) + is_local(m);

        if (!s->source || score > s->score) {
                s->source = m;
                s->score = score;
        }
}

static void note_report(struct backup_node *m, const Drmq__Proto__BackupStepResponse *report) {
        struct backup_shard *shards = m->backup->shards;

        m->is_ending = report->is_ending;
        m->is_leader = !m->is_ending && report->n_led_shard > 0;
        for (size_t i = 0; i < report->n_led_shard; i++)
                if (report->led_shard[i] <= SHARD_NUMBER_MAX) {
                        struct backup_shard *s = shards + report->led_shard[i];

                        s->has_leader = true;
                        s->is_needed |= s->is_vacant;
                        s->is_paused |= !m->is_ending;
                        offer(m, report->led_shard[i], /* is_intact= */ false);
                }
        for (size_t i = 0; i < report->n_intact_shard; i++)
                if (report->intact_shard[i] <= SHARD_NUMBER_MAX)
                        offer(m, report->intact_shard[i], /* is_intact= */ true);
        for (size_t i = 0; i < report->n_child_shard; i++)
                if (report->child_shard[i] <= SHARD_NUMBER_MAX)
                        shards[report->child_shard[i]].is_needed = true;
}

/* Returns false if shard 0 knows a shard that was not needed before. */
static bool need_made_shards(struct backup *x) {
        const struct state *metadata = broker_metadata_state(x->broker);
        bool is_same = true;

        MAP_FOREACH(&metadata->cluster.shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);
                struct backup_shard *s = x->shards + c->number;

                if (!cluster_shard_is_made(c))
                        continue;
                s->is_vacant = (x->phase == PAUSING || s->is_vacant) &&
                               placement_is_vacant(metadata, c->number);
                if (!s->is_vacant) {
                        is_same &= s->is_needed;
                        s->is_needed = true;
                }
        }
        return is_same;
}

/* ---- Steps ---- */

static void note_failure(const struct backup_node *m) {
        struct snapshots *s = m->backup->broker->snapshots;

        s->failed_nodes[s->n_failed_nodes++ % ELEMENTSOF(s->failed_nodes)] = m->node_id;
}

/* Another replica gets its turn before an error ends the client's retries. */
static void note_error(struct backup_node *m, const Drmq__Proto__Error *e) {
        struct backup *x = m->backup;
        const bool is_final = e && !e->retriable && e->code > 0 && e->code < _DRMQ_ERROR_MAX &&
                              count_failures(m) > 0;

        m->is_ending = false;
        if (x->phase == PAUSING || x->error != DRMQ_ERROR_NONE)
                return;
        note_failure(m);
        fail(x,
             is_final ? e->code : DRMQ_ERROR_BUSY,
             "Node %" PRIu64 ": %s",
             m->node_id,
             e ? e->text : "It cannot be reached");
}

static void on_response(struct node_call *call, struct node_response *response) {
        struct backup_node *m = CONTAINER_OF(call, struct backup_node, call);
        struct backup *x = m->backup;

        m->has_responded = true;
        if (response->error != DRMQ_ERROR_NONE)
                note_error(m, response->details);
        else if (x->phase == PAUSING)
                note_report(m, response->message);
        else if (x->phase == HOLDING)
                m->is_ending =
                        ((const Drmq__Proto__BackupStepResponse *) response->message)->is_ending;
        if (!m->is_ending)
                (void) io_timer_set(x->broker->io, &x->timer, 0);
}

static void ask(struct backup_node *m, Drmq__Proto__BackupStep step) {
        Drmq__Proto__BackupStepRequest q = DRMQ__PROTO__BACKUP_STEP_REQUEST__INIT;
        const struct backup *x = m->backup;
        const struct node_request request = {
                .node_id = m->node_id,
                .type = FRAME_BACKUP_STEP,
                .message = &q,
                .timeout_usec = CALL_USEC,
        };
        uint64_t shards[DATADIR_SHARDS_MAX];

        q.attempt = x->attempt;
        q.step = step;
        q.pause_usec = x->pause_usec;
        q.hold_usec = x->hold_usec;
        q.shard = shards;
        for (uint64_t i = 0; m->has_part && i <= SHARD_NUMBER_MAX; i++)
                if (x->shards[i].source == m && q.n_shard < ELEMENTSOF(shards))
                        shards[q.n_shard++] = i;

        /* If CANCEL does not arrive, the pause lapses and the part expires. */
        if (step == BACKUP_STEP(CANCEL))
                node_notify(x->broker, &request);
        else
                node_call_start(x->broker, &m->call, &request);
}

#define BACKUP_FOREACH(x, m)                                                                       \
        for (struct backup_node * (m) = (x)->members; (m) < (x)->members + (x)->n_members; (m)++)

/* ---- The attempt ---- */

static void backup_end(struct backup *x) {
        Drmq__Proto__BackupResponse response = DRMQ__PROTO__BACKUP_RESPONSE__INIT;
        uint64_t nodes[CLUSTER_NODES_MAX];
        char name[SNAPSHOT_NAME_MAX];

        BACKUP_FOREACH(x, m) {
                node_call_cancel(&m->call);
                if (x->error != DRMQ_ERROR_NONE)
                        ask(m, BACKUP_STEP(CANCEL));
                else if (m->has_part)
                        nodes[response.n_node_id++] = m->node_id;
        }
        response.name = (char *) backup_part_name(x->attempt, name);
        response.node_id = nodes;
        response.is_one_moment = true; /* drmq-snapshot 0.10.0 warns without it */
        if (x->error != DRMQ_ERROR_NONE)
                request_fail(x->request, x->error, "%s", x->text);
        else
                request_answer(x->request, &response, NULL, 0, NULL, 0);
        io_timer_cancel(x->broker->io, &x->timer);
        x->broker->snapshots->backup = NULL;
        mem_free(x);
}

/* The next attempt gets twice as long. */
static void time_out(struct backup *x, const char *what) {
        x->broker->snapshots->pause_usec = MIN(2 * x->pause_usec, BACKUP_PAUSE_USEC_MAX);
        fail(x, DRMQ_ERROR_BUSY, "%s has taken too long", what);
}

/* I1 */
static bool is_paused(struct backup *x, usec_t age_usec) {
        const bool is_late = age_usec >= x->pause_usec / 2;
        bool have_responded = true, is_done = true;

        BACKUP_FOREACH(x, m)
                have_responded &= m->has_responded;
        for (uint64_t i = 0; i <= SHARD_NUMBER_MAX; i++) {
                const struct backup_shard *s = x->shards + i;

                if (s->is_needed && !s->has_leader && (have_responded || is_late))
                        fail(x, DRMQ_ERROR_BUSY, "Shard %" PRIu64 " has no reachable leader", i);
                is_done &= !s->is_needed || s->is_paused;
        }
        if (is_done)
                return have_responded || age_usec >= STRAGGLER_USEC;
        if (is_late && x->error == DRMQ_ERROR_NONE)
                time_out(x, "Completing the decided transactions");
        BACKUP_FOREACH(x, m)
                if (m->is_ending && !node_call_is_pending(&m->call))
                        ask(m, BACKUP_STEP(PAUSE));
        return false;
}

/* A shard that is being made has no messages and may have no leader, but a restore expects it. */
static void assign_parts(struct backup *x) {
        const struct cluster *c = &broker_metadata_state(x->broker)->cluster;

        for (uint64_t i = 0; i <= SHARD_NUMBER_MAX; i++) {
                struct backup_shard *s = x->shards + i;

                if (s->source && (s->is_needed || (cluster_shard(c, i) && !s->is_vacant)))
                        s->source->has_part = true;
                else
                        s->source = NULL;
        }
        BACKUP_FOREACH(x, m) {
                node_call_cancel(&m->call);
                m->is_ending = false;
        }
}

static bool takes_part(const struct backup_node *m) {
        return m->has_part || m->is_leader || is_local(m);
}

static void enter(struct backup *x, enum phase phase) {
        x->phase = phase;
        if (phase == HOLDING)
                x->held_usec = io_now(x->broker->io);
        BACKUP_FOREACH(x, m)
                if (phase == FINISHING)
                        ask(m, takes_part(m) ? BACKUP_STEP(FINISH) : BACKUP_STEP(CANCEL));
                else if (phase == HOLDING && takes_part(m))
                        ask(m, BACKUP_STEP(HOLD));
                else if (phase == TAKING && m->has_part)
                        ask(m, BACKUP_STEP(TAKE));
}

static bool is_waiting(struct backup *x) {
        BACKUP_FOREACH(x, m)
                if (node_call_is_pending(&m->call) || m->is_ending)
                        return true;
        return false;
}

/* The next attempt gets twice as long, and prefers replicas other than those that have not caught up. */
static void time_out_hold(struct backup *x) {
        x->broker->snapshots->hold_usec = MIN(2 * x->hold_usec, BACKUP_HOLD_USEC_MAX);
        BACKUP_FOREACH(x, m)
                if (x->phase == TAKING && node_call_is_pending(&m->call))
                        note_failure(m);
        fail(x, DRMQ_ERROR_BUSY, "Stopping the writes on all shards has taken too long");
}

/* Returns true when the attempt has ended. */
static bool advance(struct backup *x) {
        struct snapshots *s = x->broker->snapshots;
        const usec_t now = io_now(x->broker->io), age_usec = now - x->begun_usec;

        if (!request_is_wanted(x->request))
                fail(x, DRMQ_ERROR_BUSY, "The client has disconnected");
        if (x->phase == HOLDING)
                BACKUP_FOREACH(x, m)
                        if (m->is_ending && !node_call_is_pending(&m->call))
                                ask(m, BACKUP_STEP(HOLD));
        if (x->phase == PAUSING && is_paused(x, age_usec) && x->error == DRMQ_ERROR_NONE) {
                assign_parts(x);
                enter(x, HOLDING);
        }
        if (x->phase != PAUSING && (x->phase != FINISHING || x->error != DRMQ_ERROR_NONE)) {
                if (usec_sub(now, x->held_usec) >= x->hold_usec)
                        time_out_hold(x);
                if (age_usec >= x->pause_usec)
                        time_out(x, "Saving the logs");
        }

        while (x->phase != PAUSING && x->error == DRMQ_ERROR_NONE && !is_waiting(x))
                if (x->phase == FINISHING) {
                        if (!need_made_shards(x)) /* I4 */
                                fail(x, DRMQ_ERROR_BUSY, "A shard came into use during the backup");
                        return true;
                } else if (x->phase == TAKING) {
                        s->pause_usec = MIN(2 * age_usec, BACKUP_PAUSE_USEC_MAX);
                        s->hold_usec = MIN(2 * usec_sub(now, x->held_usec), BACKUP_HOLD_USEC_MAX);
                        enter(x, FINISHING);
                } else
                        enter(x, TAKING);
        return x->error != DRMQ_ERROR_NONE;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct backup *x = userdata;
        struct broker *b = x->broker;
        const usec_t usec = x->phase != FINISHING ? POLL_USEC : STRAGGLER_USEC;

        if (io_timer_set(b->io, &x->timer, usec_add(io_now(b->io), usec)) < 0)
                fail(x, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        if (x->error == DRMQ_ERROR_NO_MEMORY || advance(x))
                backup_end(x);
        broker_settle(b);
}

static int backup_begin(struct request *r, const struct cluster *c) {
        struct broker *b = r->broker;
        struct backup *x = mem_alloc0(sizeof(*x) + c->nodes.n_nodes * sizeof(x->members[0]));

        if (!x)
                return -ENOMEM;
        x->timer = (struct io_timer){ .on_timer = on_timer, .userdata = x };
        if (io_timer_set(b->io, &x->timer, 0) < 0) {
                mem_free(x);
                return -ENOMEM;
        }
        x->n_allocated = c->nodes.n_nodes;
        x->broker = b;
        x->request = r;
        x->attempt = io_random_u64(b->io);
        x->begun_usec = io_now(b->io);
        x->hold_usec = MAX(b->snapshots->hold_usec, HOLD_USEC_MIN);
        x->pause_usec = MAX(MAX(b->snapshots->pause_usec, PAUSE_USEC_MIN), 4 * x->hold_usec);
        x->shards[SHARD_METADATA].is_needed = true;
        (void) need_made_shards(x);
        b->snapshots->backup = x;

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);
                struct backup_node *m = x->members + x->n_members;

                if (n->state == NODE_REMOVED && n->id != b->shard_config.node_id)
                        continue;
                x->n_members++;
                *m = (struct backup_node){ .backup = x,
                                           .node_id = n->id,
                                           .call = { .on_done = on_response } };
                ask(m, BACKUP_STEP(PAUSE));
        }
        return 0;
}

void handle_backup(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__BackupRequest *q = NULL;
        struct snapshots *s = r->broker->snapshots;
        const struct cluster *c = &broker_metadata_state(r->broker)->cluster;

        if (request_await_metadata(r, handle_backup) ||
            !request_unpack(r, &drmq__proto__backup_request__descriptor, (void **) &q))
                return;
        if (s->backup || r->broker->stage != BROKER_SERVING) {
                request_fail(r,
                             DRMQ_ERROR_BUSY,
                             s->backup ? "Another backup is being created"
                                       : "The node is stopping");
                return;
        }
        if (q->token != s->backup_token)
                s->n_failed_nodes = 0;
        s->backup_token = q->token;
        if (backup_begin(r, c) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

void backup_stop(struct snapshots *s) {
        if (s->backup) {
                fail(s->backup, DRMQ_ERROR_STOPPING, "The node is stopping");
                backup_end(s->backup);
        }
        backup_pauses_end(s);
}
