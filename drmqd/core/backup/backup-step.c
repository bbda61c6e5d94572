/* SPDX-License-Identifier: Apache-2.0 */
/* The steps that every node takes in a backup of the cluster. The invariants are those of backup.h. */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/backup/backup.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/transactions/transactions.h"

/* The timers of several machines may fire together. */
#define PAUSES_MAX 8u

struct pause {
        struct list link;
        struct broker *broker;
        uint64_t attempt;
        struct io_timer timer; /* always set, so that moving it cannot fail */
        usec_t end_usec;
        enum { HOLD_NOT_BEGUN, HOLD_ACTIVE, HOLD_RELEASED } hold;
        /* The shards that this node has reported as led, then shard 0. */
        uint64_t shards[DATADIR_SHARDS_MAX + 1], terms[DATADIR_SHARDS_MAX];
        size_t n_led;
};

const char *backup_part_name(uint64_t attempt, char dest[static SNAPSHOT_NAME_MAX]) {
        (void) snprintf(dest, SNAPSHOT_NAME_MAX, "part-%016" PRIx64, attempt);
        return dest;
}

void backup_step_answer(struct request *r) {
        const Drmq__Proto__BackupStepResponse m = DRMQ__PROTO__BACKUP_STEP_RESPONSE__INIT;

        request_answer(r, &m, NULL, 0, NULL, 0);
}

/* A shard resumes only if no other attempt holds it. */
static void update_holds(struct broker *b) {
        for (size_t i = 0; i < b->n_shards && !b->snapshots->is_closing; i++) {
                bool is_held = false;

                LIST_FOREACH(&b->snapshots->pauses, p, struct pause, link)
                        for (size_t k = 0; p->hold == HOLD_ACTIVE && k < p->n_led; k++)
                                is_held |= p->shards[k] == b->shards[i]->number;
                shard_hold(b->shards[i], is_held && !BUG(BACKUP_NO_HOLD));
        }
}

/* Takes NULL. */
static void pause_end(struct pause *p) {
        if (!p)
                return;
        io_timer_cancel(p->broker->io, &p->timer);
        list_remove(&p->link);
        p->broker->is_paused_for_backup = !list_is_empty(&p->broker->snapshots->pauses);
        update_holds(p->broker);
        mem_free(p);
}

void backup_pauses_end(struct snapshots *s) {
        LIST_FOREACH(&s->pauses, p, struct pause, link)
                pause_end(p);
}

/* I3 */
static void on_lapse(_unused_ struct io_timer *t, void *userdata) {
        struct broker *b = ((struct pause *) userdata)->broker;

        pause_end(userdata);
        broker_settle(b);
}

static struct pause *pause_find(struct broker *b, uint64_t attempt) {
        LIST_FOREACH(&b->snapshots->pauses, p, struct pause, link)
                if (p->attempt == attempt)
                        return p;
        return NULL;
}

static struct pause *pause_begin(struct broker *b, const Drmq__Proto__BackupStepRequest *q) {
        const usec_t end_usec = usec_add(io_now(b->io), MIN(q->pause_usec, BACKUP_PAUSE_USEC_MAX));
        struct pause *p;
        size_t n = 0;

        LIST_FOREACH(&b->snapshots->pauses, other, struct pause, link)
                n++;
        p = n < PAUSES_MAX ? new0(struct pause, 1) : NULL;
        if (!p)
                return NULL;
        p->broker = b;
        p->attempt = q->attempt;
        p->end_usec = end_usec;
        p->timer = (struct io_timer){ .on_timer = on_lapse, .userdata = p };
        if (io_timer_set(b->io, &p->timer, end_usec) < 0)
                return mem_free(p);
        list_append(&b->snapshots->pauses, &p->link);
        b->is_paused_for_backup = true;
        return p;
}

/* I1 */
static void report(struct request *r, struct pause *p) {
        Drmq__Proto__BackupStepResponse m = DRMQ__PROTO__BACKUP_STEP_RESPONSE__INIT;
        uint64_t intact[DATADIR_SHARDS_MAX], children[DATADIR_SHARDS_MAX];
        const struct broker *b = r->broker;

        p->n_led = 0;
        m.is_ending = transactions_are_ending(b->transactions);
        for (size_t i = 0; i < b->n_shards; i++) {
                const struct shard *s = b->shards[i];

                if (s->raft && raft_is_voter(s->raft) && !s->has_failed && !shard_is_damaged(s) &&
                    !shard_is_pruned(s))
                        intact[m.n_intact_shard++] = s->number;
                if (!shard_is_leader(s) || !shard_is_writable(s))
                        continue;
                p->shards[p->n_led] = s->number;
                p->terms[p->n_led++] = s->led_term;
                m.is_ending |= s->fenced != NULL;
                if (s->state->moved.seed)
                        children[m.n_child_shard++] = s->state->moved.seed->child;
        }
        p->shards[p->n_led] = SHARD_METADATA;
        m.led_shard = p->shards;
        m.n_led_shard = p->n_led;
        m.intact_shard = intact;
        m.child_shard = children;
        request_answer(r, &m, NULL, 0, NULL, 0);
}

/* I5. The coordinator repeats this step until all appended entries are applied, because with a weak `acks` they may have
 * been acknowledged. */
static void hold(struct request *r, struct pause *p, usec_t hold_usec) {
        Drmq__Proto__BackupStepResponse m = DRMQ__PROTO__BACKUP_STEP_RESPONSE__INIT;
        struct broker *b = r->broker;

        if (p->hold == HOLD_NOT_BEGUN) {
                const usec_t end_usec =
                        usec_add(io_now(b->io), MIN(hold_usec, BACKUP_HOLD_USEC_MAX));

                (void) io_timer_set(b->io, &p->timer, MIN(end_usec, p->end_usec));
                p->hold = HOLD_ACTIVE;
                update_holds(b);
        }
        for (size_t i = 0; i < p->n_led; i++) {
                const struct shard *s = broker_find_shard(b, p->shards[i]);

                m.is_ending |=
                        s && shard_is_leader(s) && s->state->index < shard_log_last_index(s->log);
        }
        request_answer(r, &m, NULL, 0, NULL, 0);
}

/* I2. A deposed leader may not know it, so it first asks its quorums. The coordinator needs shard 0 for I4. */
static void finish(struct request *r, struct pause *p, const char *part) {
        if (p->hold == HOLD_ACTIVE) {
                (void) io_timer_set(r->broker->io, &p->timer, p->end_usec);
                p->hold = HOLD_RELEASED;
                update_holds(r->broker);
        }
        if (request_await(r, AWAITED_SHARDS, p->shards, p->n_led + 1, handle_backup_step))
                return;
        for (size_t i = 0; i < p->n_led; i++) {
                const struct shard *s = broker_find_shard(r->broker, p->shards[i]);

                if (!s || !shard_is_leader(s) || s->led_term != p->terms[i]) {
                        request_fail(r,
                                     DRMQ_ERROR_BUSY,
                                     "The leader of shard %" PRIu64 " has changed",
                                     p->shards[i]);
                        return;
                }
        }
        pause_end(p);
        if (part)
                snapshot_part_await(r, part);
        else
                backup_step_answer(r);
}

static bool is_valid(const Drmq__Proto__BackupStepRequest *q) {
        for (size_t i = 1; i < q->n_shard; i++)
                if (q->shard[i - 1] >= q->shard[i])
                        return false;
        return (unsigned) q->step <= BACKUP_STEP(HOLD) &&
               (q->step != BACKUP_STEP(TAKE) || q->n_shard > 0);
}

void handle_backup_step(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__BackupStepRequest *q = NULL;
        struct broker *b = r->broker;
        char name[SNAPSHOT_NAME_MAX];
        struct pause *p;

        if (!request_unpack(r, &drmq__proto__backup_step_request__descriptor, (void **) &q))
                return;
        if (!is_valid(q)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }
        if (b->stage != BROKER_SERVING) {
                request_fail(r, DRMQ_ERROR_STOPPING, "The node is starting or stopping");
                return;
        }

        backup_part_name(q->attempt, name);
        p = pause_find(b, q->attempt);
        if (q->step == BACKUP_STEP(CANCEL)) {
                pause_end(p);
                snapshot_part_discard(b->snapshots, name);
                backup_step_answer(r);
        } else if (q->step == BACKUP_STEP(PAUSE)) {
                p = p ?: pause_begin(b, q);
                if (p)
                        report(r, p);
                else
                        request_fail(r, DRMQ_ERROR_BUSY, "Too many backups are in progress");
        } else if (!p)
                request_fail(r, DRMQ_ERROR_BUSY, "The pause has lapsed");
        else if (q->step == BACKUP_STEP(HOLD))
                hold(r, p, q->hold_usec);
        else if (q->step == BACKUP_STEP(FINISH))
                finish(r, p, q->n_shard > 0 ? name : NULL);
        else if (!request_await_metadata(r, handle_backup_step)) /* to know which shards are made */
                snapshot_part_take(r, name, q->shard, q->n_shard, handle_backup_step);
}
