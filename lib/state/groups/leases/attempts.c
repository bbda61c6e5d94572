/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of attempts.h. */
#include "state/groups/leases/attempts.h"

#include "state/groups/group-internal.h"
#include "state/operation.h"

/* These numbers are stored. */
enum record_kind {
        RECORD_END = 0,
        RECORD_MEMBER = 1,   /* its id, and the attempt from which it confirms */
        RECORD_STARTED = 2,  /* the offset and the delivery of a lease */
        RECORD_DECLINED = 3, /* the first offset and the deliveries of a waiting run */
};

static bool is_last_attempt(const struct lease *l) {
        return (uint64_t) l->n_failures + 1 >= l->member->group->settings.tries;
}

bool lease_awaits_start(const struct lease *l) {
        const uint32_t from = l->member->confirms_from;

        return from > 0 && !l->is_started && (l->n_failures >= from - 1 || is_last_attempt(l));
}

uint32_t waiting_n_failures(const struct waiting *w) {
        return w->n_failures - w->is_declined; /* I3 */
}

/* ---- Operations ---- */

static void write_op(struct byte_writer *w, enum group_op op) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, (uint8_t) op);
}

void group_write_confirms(struct byte_writer *w,
                          const char *group,
                          uint64_t partition_id,
                          uint64_t member,
                          uint32_t attempt) {
        write_op(w, GROUP_OP_CONFIRMS);
        byte_writer_string(w, group);
        byte_writer_uleb(w, partition_id);
        byte_writer_le64(w, member);
        byte_writer_uleb(w, attempt);
}

int group_apply_confirms(struct state *s, struct operation *op) {
        const struct group *g = groups_find(&s->groups, op->partition_id, op->group);
        struct member *m = g ? group_find_member(g, op->member) : NULL;

        /* A member may be running the jobs that it got before, without having been asked to confirm them. */
        if (!m || m->n_leased > 0)
                return m ? GROUP_ALREADY : GROUP_UNKNOWN;
        m->confirms_from = (uint32_t) MIN(op->tries, (uint64_t) UINT32_MAX);
        return GROUP_DONE;
}

void group_write_begin(struct byte_writer *w, const struct group_settle *q) {
        write_op(w, GROUP_OP_BEGIN);
        byte_writer_uleb(w, q->group_id);
        byte_writer_uleb(w, q->n_resets);
        byte_writer_uleb(w, q->first);
        byte_writer_uleb(w, q->delivery);
}

/* Moves one message into a lease of its own (I2), which the leader then gives a deadline. Returns 0 or -ENOMEM. */
static int lease_separate(struct lease *l, uint64_t offset) {
        const struct lease old = *l;
        struct member *m = l->member;

        if (lease_cut(l, offset, offset) < 0 ||
            lease_new(m, offset, offset, 1, old.delivery, old.n_failures, /* like= */ NULL) < 0)
                return -ENOMEM;
        l = group_lease(m->group, offset);
        l->begun_usec = old.begun_usec;
        l->due_ms = old.due_ms;
        lease_sent(l, offset);
        if (list_is_empty(&m->assigned))
                list_append(&m->group->groups->assigned, &m->assigned);
        return 0;
}

int group_apply_begin(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);
        struct lease *l;

        if (!g)
                return GROUP_UNKNOWN;
        if (!group_holds(
                    g, (uint32_t) op->n_resets, op->offset, op->offset, (uint32_t) op->delivery))
                return GROUP_STALE;
        l = group_lease(g, op->offset);
        if (l->member->confirms_from == 0)
                return GROUP_DONE;
        if (l->first != l->last && lease_separate(l, op->offset) < 0)
                return -ENOMEM;
        group_lease(g, op->offset)->is_started = true;
        group_touch(&s->groups, g);
        return GROUP_DONE;
}

void group_write_no_breaker(struct byte_writer *w, uint64_t group_id) {
        write_op(w, GROUP_OP_NO_BREAKER);
        byte_writer_uleb(w, group_id);
}

void group_write_repeats(struct byte_writer *w, uint64_t group_id, uint64_t n) {
        write_op(w, GROUP_OP_REPEATS);
        byte_writer_uleb(w, group_id);
        byte_writer_uleb(w, n);
}

int group_apply_repeats(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);

        if (!g)
                return GROUP_UNKNOWN;
        g->n_redelivered += op->number;
        return GROUP_DONE;
}

int group_apply_no_breaker(struct state *s, struct operation *op) {
        struct group *g = groups_find_id(&s->groups, op->group_id);

        if (!g)
                return GROUP_UNKNOWN;
        g->flags |= GROUP_NO_BREAKER;
        return GROUP_DONE;
}

/* ---- A lost member ---- */

static bool is_more_suspect(const struct lease *a, const struct lease *b) {
        return (CMP(a->is_started, b->is_started) ?: CMP(a->level, b->level) ?: CMP(b->first, a->first)) > 0;
}

/* Only the first suspect loses an attempt, so that the jobs beside one that kills its workers do not fail in step with it.
 * Further ones must fail only if they could otherwise run more often than they may (I2). */
static struct lease *next_suspect(struct member *m, bool is_first) {
        struct lease *best = NULL;

        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                if ((is_first ? !lease_awaits_start(l) : l->is_started && is_last_attempt(l)) &&
                    (!best || is_more_suspect(l, best)))
                        best = l;
        return best;
}

int member_fail_started(struct member *m, int64_t time_ms) {
        int r = 0;

        for (struct lease *l = next_suspect(m, /* is_first= */ true); l && r >= 0;
             l = next_suspect(m, /* is_first= */ false)) {
                struct group_settle q = { .outcome = OUTCOME_ABANDON };

                q.first = q.last = offsets_next_gap(&m->group->done, l->first);
                r = lease_settle(l, &q, 1, time_ms);
        }
        return r;
}

/* ---- Checkpoint ---- */

bool attempts_are_used(const struct state *s) {
        MAP_FOREACH(&s->groups.by_id, n)
                MAP_FOREACH(&CONTAINER_OF(n, struct group, by_id)->members, k)
                        if (CONTAINER_OF(k, struct member, by_id)->confirms_from > 0)
                                return true;
        return s->groups.n_declined > 0;
}

static void put_record(struct byte_writer *w,
                       enum record_kind kind,
                       const struct group *g,
                       uint64_t id,
                       uint32_t number) {
        byte_writer_u8(w, (uint8_t) kind);
        byte_writer_uleb(w, g->id);
        byte_writer_le64(w, id);
        byte_writer_uleb(w, number);
}

static void encode_group(const struct group *g, struct byte_writer *w) {
        MAP_FOREACH(&g->members, n) {
                const struct member *m = CONTAINER_OF(n, struct member, by_id);

                if (m->confirms_from > 0)
                        put_record(w, RECORD_MEMBER, g, m->id, m->confirms_from);
        }
        MAP_FOREACH(&g->leases, n) {
                const struct lease *l = CONTAINER_OF(n, struct lease, by_offset);

                if (l->is_started)
                        put_record(w, RECORD_STARTED, g, l->first, l->delivery);
        }
        if (g->groups->n_declined == 0)
                return;
        MAP_FOREACH(&g->waiting, n) {
                const struct waiting *x = CONTAINER_OF(n, struct waiting, by_offset);

                if (x->is_declined)
                        put_record(w, RECORD_DECLINED, g, x->first, x->n_deliveries);
        }
}

void attempts_encode(const struct state *s, struct byte_writer *w) {
        MAP_FOREACH(&s->groups.by_id, n)
                encode_group(CONTAINER_OF(n, struct group, by_id), w);
        byte_writer_u8(w, RECORD_END);
}

/* Returns whether the record is valid. */
static bool take_record(struct group *g, uint8_t kind, uint64_t id, uint32_t number) {
        struct member *m = kind == RECORD_MEMBER ? group_find_member(g, id) : NULL;
        struct lease *l = kind == RECORD_STARTED ? group_lease(g, id) : NULL;
        struct waiting *w = kind == RECORD_DECLINED ? group_waiting(g, id) : NULL;

        if (m && number > 0)
                m->confirms_from = number;
        else if (l && l->first == l->last && l->delivery == number && l->member->confirms_from > 0)
                l->is_started = true;
        else if (w && w->first == id && w->n_deliveries == number && w->n_failures > 0) {
                waiting_unlink(g, w);
                w->is_declined = true;
                waiting_link(g, w);
        } else
                return false;
        return true;
}

int attempts_decode(struct state *s, struct byte_reader *b) {
        for (uint8_t kind; (kind = byte_reader_u8(b)) != RECORD_END;) {
                struct group *g = groups_find_id(&s->groups, byte_reader_uleb(b));
                const uint64_t id = byte_reader_le64(b), number = byte_reader_uleb(b);

                if (!g || number > UINT32_MAX || !take_record(g, kind, id, (uint32_t) number))
                        return -EBADMSG;
        }
        return 0;
}
