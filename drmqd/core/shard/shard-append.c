/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Into the log: what this leader was asked for, what Raft itself wants, and what arrives from
 * another leader. The invariants are those of shard.h.
 *
 * What arrived has its index, and is what Raft counts as in our log; it goes first. Proposals get an
 * index when the log takes them, not before: so what is refused leaves no hole.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"

static int shard_note_in_head(struct shard *s, const struct proposal *p) {
        int r;

        for (unsigned k = 0; k < p->entry.n_slices; k++) {
                const struct entry_slice *slice = p->entry.slices + k;
                struct batch_view v;

                r = batch_view_init(slice->batch, slice->batch_bytes, &v);
                assert(r == 0); /* it was judged */
                r = (slice->continues_run ? head_add_to_run : head_add)(&s->head,
                                                                        p->ticket,
                                                                        slice->partition_id,
                                                                        &v,
                                                                        slice->base_offset,
                                                                        p->entry.append_time_ms);
                if (r < 0)
                        return r;
        }

        for (size_t i = 0; i < p->n_keys; i++)
                if (head_add_key(&s->head, p->ticket, p->keys + i) < 0)
                        return -ENOMEM;
        return 0;
}

void shard_forget_head(struct shard *s) {
        head_clear(&s->head);
        for (uint64_t i = s->state->index + 1; i <= tail_last_index(&s->tail); i++) {
                const struct proposal *p = tail_get(&s->tail, i);

                if (p && p->ticket != 0 && shard_note_in_head(s, p) < 0) {
                        shard_fail(s, -ENOMEM, "out of memory");
                        return;
                }
        }
        LIST_FOREACH(&s->unappended, i, struct proposal, link)
                if (shard_note_in_head(s, i) < 0) {
                        shard_fail(s, -ENOMEM, "out of memory");
                        return;
                }
}

/* ---- Who waits ---- */

static void shard_tell(struct shard *s, uint64_t from_ticket, uint64_t to_ticket, int error) {
        waiters_tell(&s->persisted_waiters, from_ticket, to_ticket, error);
        waiters_tell(&s->waiters, from_ticket, to_ticket, error);
}

static void shard_wait_until(struct waiters *ws,
                             uint64_t done_ticket,
                             struct waiter *w,
                             uint64_t ticket,
                             void (*on_done)(struct waiter *w, int error)) {
        if (ticket > done_ticket) {
                waiters_add(ws, w, ticket, on_done);
                return;
        }

        list_init(&w->link);
        w->ticket = ticket;
        w->on_done = on_done;
        on_done(w, 0);
}

void shard_wait(struct shard *s,
                struct waiter *w,
                uint64_t ticket,
                void (*on_done)(struct waiter *w, int error)) {
        assert(s);
        assert(w);
        assert(ticket < s->next_ticket);

        shard_wait_until(&s->waiters, s->applied_ticket, w, ticket, on_done);
}

void shard_wait_persisted(struct shard *s,
                          struct waiter *w,
                          uint64_t ticket,
                          void (*on_done)(struct waiter *w, int error)) {
        assert(s);
        assert(w);
        assert(ticket < s->next_ticket);

        shard_wait_until(&s->persisted_waiters,
                         MAX(s->applied_ticket, s->persisted_ticket),
                         w,
                         ticket,
                         on_done);
}

void shard_tell_persisted(struct shard *s, uint64_t index) {
        const struct proposal *p;

        if (!shard_is_leader(s))
                return;

        p = tail_get(&s->tail, MIN(index, tail_last_index(&s->tail)));
        if (!p || p->ticket <= s->persisted_ticket)
                return; /* or it is applied: they have been told */
        s->persisted_ticket = p->ticket;
        p = tail_get(&s->tail, MIN(raft_commit_index(s->raft), index));
        s->committed_ticket = p ? p->ticket : 0;
        waiters_tell(&s->persisted_waiters, 0, s->persisted_ticket, 0);
}

bool shard_is_committed(const struct shard *s, uint64_t ticket) {
        assert(s);

        return ticket <= MAX(s->applied_ticket, s->committed_ticket);
}

/* A mark that waits for its place in the log has none, or will not be seen to have one. */
static void shard_lose_mark(struct shard *s, int error) {
        s->mark_in_flight = false;
        retention_on_checkpoint_failed(s->retention);
        s->events->on_checkpoint(s->userdata, s, error);
}

void shard_give_up_proposals(struct shard *s, int error) {
        const uint64_t to_ticket = s->next_ticket - 1;
        const bool had_mark = s->mark_in_flight && s->mark_index == 0;
        struct proposal *p;

        while ((p = list_pop(&s->unappended, struct proposal, link)))
                proposal_free(p);
        for (uint64_t i = s->state->index + 1; i <= tail_last_index(&s->tail); i++) {
                p = tail_get(&s->tail, i);
                if (p)
                        p->ticket = 0;
        }
        head_clear(&s->head);
        /* What is asked for from here on is asked of another leadership. */
        s->applied_ticket = s->persisted_ticket = to_ticket;
        shard_tell(s, 0, to_ticket, error); /* I3 */
        if (had_mark)
                shard_lose_mark(s, error);
}

/* What waits for room will not be in the log: its waiters learn why, the head forgets it (I2: it is
 * all at the end). */
static void shard_refuse_unappended(struct shard *s, int error) {
        struct proposal *first = list_first(&s->unappended, struct proposal, link), *p;
        uint64_t from_ticket, to_ticket = s->next_ticket - 1;
        bool had_mark = false;

        if (!first)
                return;

        from_ticket = first->ticket;
        while ((p = list_pop(&s->unappended, struct proposal, link))) {
                had_mark = had_mark || p->entry.kind == ENTRY_CHECKPOINT_MARK;
                proposal_free(p);
        }

        shard_forget_head(s);
        shard_tell(s, from_ticket, to_ticket, error);
        if (had_mark)
                shard_lose_mark(s, error);
}

/* There is no room for messages, but there is for all else: only they will not be in the log. What
 * was judged after them rests on them, so all go that wait. */
static void shard_refuse_messages(struct shard *s, int error) {
        struct list refused;
        struct proposal *p;

        list_init(&refused);
        LIST_FOREACH(&s->unappended, i, struct proposal, link)
                if (i->entry.kind == ENTRY_PRODUCE) {
                        list_remove(&i->link);
                        list_append(&refused, &i->link);
                }

        shard_forget_head(s);
        while ((p = list_pop(&refused, struct proposal, link))) {
                uint64_t ticket = p->ticket;

                proposal_free(p);
                shard_tell(s, ticket, ticket, error);
        }
}

/* ---- Appending ---- */

static void shard_flush(struct shard *s) {
        /* First to the others, so that they write while we do (thesis 10.2.1). */
        shard_send_more(s);
        (s->events->on_sent ?: s->events->on_event_done)(s->userdata);
        if (!s->has_failed)
                shard_log_flush(s->log);
}

static void shard_on_flush(struct io_timer *t, void *userdata) {
        (void) t;
        shard_flush(userdata);
}

/* @is_ours: this leader's own. Return: 0, it is the tail's; else as shard_log_append(), and -ENOMEM. */
static int shard_append(struct shard *s, struct proposal *p, bool is_ours) {
        int r;

        r = tail_reserve(&s->tail);
        if (r < 0)
                return r;
        r = is_ours ? shard_log_append_within(s->log, &p->entry, p->room)
                    : shard_log_append_accepted(s->log, &p->entry);
        if (is_ours && p->room != ROOM_ORDINARY) {
                s->rejected_bytes[p->room] = 0;
                if (r == -ENOSPC)
                        (void) entry_size(&p->entry, s->rejected_bytes + p->room);
        }
        if (r < 0)
                return r;

        list_remove(&p->link);
        tail_push(&s->tail, p);
        if (!heap_node_is_linked(&s->flush.node) && io_timer_set(s->io, &s->flush, 0) < 0)
                shard_log_flush(s->log); /* without the others of this moment, then */
        return 0;
}

/* The same of our own, which gets its index and its term. Return: as shard_append(), and as
 * raft_propose(). */
static int
shard_append_ours(struct shard *s, struct proposal *p, const struct raft_proposal *wanted) {
        int r;

        r = raft_propose(s->raft, wanted, &p->entry.index, &p->entry.term);
        if (r < 0)
                return r == -EAGAIN ? -ESTALE : r;

        for (unsigned i = 0; i < p->entry.n_slices; i++) {
                struct entry_slice *slice = p->entry.slices + i;

                /* The receive buffer is ours: the first 21 bytes are the leader's to fill in. */
                batch_assign((void *) slice->batch,
                             (int64_t) slice->base_offset,
                             (int32_t) (p->entry.term & INT32_MAX));
        }
        r = shard_append(s, p, /* is_ours= */ true);
        if (r < 0)
                raft_withdraw(s->raft, p->entry.index);
        return r;
}

/* There is no room for what comes first, so not for what is behind it either. */
static void shard_yield(struct shard *s) {
        const bool was_leader = raft_role(s->raft) == RAFT_LEADER;

        raft_on_full(s->raft, io_now(s->io));
        if (was_leader && raft_role(s->raft) != RAFT_LEADER)
                s->must_act = true;
}

/* Return: whether all of it is in the log. */
static bool shard_append_arrived(struct shard *s) {
        struct proposal *p;

        while ((p = list_first(&s->arrived, struct proposal, link))) {
                size_t n_bytes = 0;
                int r;

                (void) entry_size(&p->entry, &n_bytes); /* it was that long when it came */
                r = entry_has_messages(&p->entry) && cleaner_keeps_reserve(s->cleaner)
                            ? -ENOSPC
                            : shard_append(s, p, /* is_ours= */ false);
                if (r == -ENOSPC)
                        shard_yield(s);
                if (r == -ENOSPC && s->events->on_stalled)
                        s->events->on_stalled(s->userdata, s);
                if (r == -EAGAIN || r == -ENOSPC)
                        return false; /* I6: on_log_drained(), or on_log_truncated() */
                if (r < 0) {
                        shard_fail(s, r, "an entry cannot be appended");
                        return false;
                }
                s->arrived_bytes -= n_bytes;
        }
        return true;
}

/* Nobody waits for what Raft itself wants, and it goes before all that has no place in the log yet: its
 * ticket is that of the last one in front of it, so that whoever waits for one behind it is not told by it
 * (I2). */
static uint64_t shard_last_ticket(const struct shard *s) {
        const struct proposal *first = list_first(&s->unappended, struct proposal, link);

        return (first ? first->ticket : s->next_ticket) - 1;
}

/* Nor is it later than what comes behind it then. */
static int64_t shard_wanted_time_ms(struct shard *s) {
        const struct proposal *first = list_first(&s->unappended, struct proposal, link);

        return first ? first->entry.append_time_ms : shard_append_time_ms(s);
}

/* Return: whether nothing of it is left to be appended. */
static bool shard_append_wanted(struct shard *s) {
        struct raft_proposal wanted;

        while (raft_wants(s->raft, &wanted)) {
                _cleanup_(proposal_freep) struct proposal *p = proposal_new(
                        wanted.kind == RAFT_PROPOSE_NOOP ? ENTRY_NOOP : ENTRY_MEMBERSHIP, 0);
                struct byte_writer w;
                int r;

                r = p ? 0 : -ENOMEM;
                if (p && wanted.kind == RAFT_PROPOSE_MEMBERSHIP) {
                        byte_writer_init(&w, 0);
                        (void) membership_encode(&wanted.membership, &w);
                        r = proposal_take_body(p, &w);
                }
                if (r >= 0) {
                        p->ticket = shard_last_ticket(s);
                        p->entry.append_time_ms = shard_wanted_time_ms(s);
                        r = shard_append_ours(s, p, &wanted);
                }
                if (r == -ENOSPC)
                        shard_yield(s);
                if (r == -EAGAIN || r == -ENOSPC || r == -EBUSY || r == -ESTALE)
                        return false; /* I6 does not hold for it: it is asked for again */
                if (r < 0) {
                        shard_fail(s, r, "cannot write the log");
                        return false;
                }
                TAKE_PTR(p);
        }
        return true;
}

/* Whether what is in memory is too much for more. */
static bool tail_is_full(struct shard *s) {
        if (s->tail.n_bytes < s->tail_bytes)
                return false;

        shard_trim(s);
        return s->tail.n_bytes >= s->tail_bytes && tail_last_index(&s->tail) > s->state->index;
}

static void shard_append_proposals(struct shard *s) {
        struct proposal *p;
        int r;

        while (!s->has_failed && (p = list_first(&s->unappended, struct proposal, link))) {
                if (entry_has_messages(&p->entry) && !shard_admits(s, p->room)) {
                        shard_refuse_messages(s, -ENOSPC);
                        continue;
                }
                if (tail_is_full(s))
                        return; /* until something of it is applied */
                r = entry_is_for_workers(&p->entry) && !shard_admits(s, ROOM_LEASES)
                            ? -ENOSPC
                            : shard_append_ours(s, p, NULL);
                if (r == -EAGAIN || r == -EBUSY)
                        return; /* on_log_drained(); or what Raft wants comes first */
                if (r == -ENOSPC && p->entry.kind == ENTRY_PRODUCE)
                        shard_refuse_messages(s, r);
                else if (r < 0)
                        shard_refuse_unappended(s, r);
        }
}

void shard_append_more(struct shard *s) {
        if (s->has_failed || !s->raft)
                return;

        /* Proposals while I2 would not hold are never made: who follows has none. */
        if (shard_append_arrived(s) && shard_append_wanted(s) && !s->is_held)
                shard_append_proposals(s);
}

void shard_hold(struct shard *s, bool is_held) {
        const bool resumes = s->is_held && !is_held;

        s->is_held = is_held;
        if (resumes)
                shard_append_more(s);
}

int shard_truncate(struct shard *s, uint64_t index) {
        struct proposal *p;
        size_t n_bytes;

        if (s->install) {
                shard_install_truncate(s, index);
                return 0;
        }
        while ((p = list_last(&s->arrived, struct proposal, link)) && p->entry.index > index) {
                if (entry_size(&p->entry, &n_bytes) >= 0)
                        s->arrived_bytes -= n_bytes;
                proposal_free(p);
        }
        if (!BUG(FORGET_TAIL))
                tail_truncate(&s->tail, index);
        if (shard_log_last_index(s->log) > index)
                return shard_log_truncate(s->log, index); /* on_log_truncated() */

        raft_on_truncated(s->raft, io_now(s->io));
        s->must_act = true;
        return 0;
}

/* ---- Proposals ---- */

uint64_t shard_next_ticket(const struct shard *s) {
        return s->next_ticket;
}

uint64_t shard_last_flying(const struct shard *s) {
        const struct proposal *last = list_last(&s->unappended, struct proposal, link);

        if (!last && tail_last_index(&s->tail) > s->state->index)
                last = tail_get(&s->tail, tail_last_index(&s->tail));
        return last ? last->ticket : 0;
}

static int id_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

bool shard_lacks(const struct shard *s, uint64_t partition_id) {
        return !BUG(SPLIT_NO_FENCE) &&
               (moved_to(s->state, partition_id) != 0 ||
                (s->fenced &&
                 bsearch(&partition_id, s->fenced, s->n_fenced, sizeof(*s->fenced), id_compare)));
}

static bool is_misdirected(const struct shard *s, const struct proposal *p) {
        for (unsigned i = 0; i < p->entry.n_slices; i++)
                if (shard_lacks(s, p->entry.slices[i].partition_id))
                        return true;
        return false;
}

static uint64_t shard_take(struct shard *s,
                           struct proposal *p,
                           int64_t time_ms,
                           struct waiters *ws,
                           struct waiter *w,
                           void (*on_done)(struct waiter *w, int error)) {
        uint64_t ticket = s->next_ticket++;

        assert(s->raft);
        assert(!w || on_done);

        p->ticket = ticket;
        p->entry.append_time_ms = time_ms;
        list_append(&s->unappended, &p->link); /* I2 */
        if (w)
                waiters_add(ws, w, ticket, on_done);
        if (!shard_is_leader(s))
                shard_refuse_unappended(s, -ESTALE);
        else if (is_misdirected(s, p)) {
                list_remove(&p->link);
                proposal_free(p);
                shard_forget_head(s);
                shard_tell(s, ticket, ticket, -ESTALE);
        } else
                shard_append_more(s);
        return ticket;
}

uint64_t shard_propose(struct shard *s,
                       struct proposal *p,
                       int64_t time_ms,
                       struct waiter *w,
                       void (*on_done)(struct waiter *w, int error)) {
        return shard_take(s, p, time_ms, &s->waiters, w, on_done);
}

uint64_t shard_propose_persisted(struct shard *s,
                                 struct proposal *p,
                                 int64_t time_ms,
                                 struct waiter *w,
                                 void (*on_done)(struct waiter *w, int error)) {
        return shard_take(s, p, time_ms, &s->persisted_waiters, w, on_done);
}

/* ---- From another leader ---- */

/* Reads the entries of an append; what was read is in @arrived also after an error. */
static int read_append(const struct raft_message *m,
                       struct slice body,
                       struct list *arrived,
                       struct raft_entry **entries,
                       size_t *n_entries) {
        _cleanup_(entry_room_done) struct entry_room room = {};
        size_t n_allocated = 0;

        for (size_t pos = 0; pos < body.size;) {
                struct proposal *p;
                struct entry e;
                size_t n_bytes;
                int r;

                r = entry_decode_into(body.data + pos,
                                      body.size - pos,
                                      ENTRY_SALT_WIRE,
                                      ENTRY_VERIFY_BATCHES,
                                      &room,
                                      &e,
                                      &n_bytes);
                if (r < 0)
                        return r == -ENOMEM ? r : -EBADMSG;
                if (e.index != m->index + *n_entries + 1)
                        return -EPROTO;

                p = proposal_new_arrived(&e, body);
                if (!p)
                        return -ENOMEM;
                list_append(arrived, &p->link);
                if (e.kind == ENTRY_MEMBERSHIP) {
                        p->membership = new0(struct raft_membership, 1);
                        if (!p->membership)
                                return -ENOMEM;
                        if (membership_decode(e.body, e.body_bytes, p->membership) < 0)
                                return -EBADMSG;
                        p->membership->index = e.index;
                }
                if (!grow(*entries, n_allocated, *n_entries + 1))
                        return -ENOMEM;
                (*entries)[(*n_entries)++] = (struct raft_entry){
                        .index = e.index,
                        .term = e.term,
                        .membership = p->membership,
                };
                pos += n_bytes;
        }
        return 0;
}

static void trace_bad_append(struct shard *s, const struct raft_message *m, int error) {
        char peer[24];

        s->n_bad_appends++;
        (void) snprintf(peer, sizeof(peer), "%" PRIu64, m->from);
        trace(s->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_BAD_APPEND,
              FIELDS(FIELD_SHARD(s->number), FIELD_PEER(peer), FIELD_ERROR(error)),
              "Node %s sent invalid log entries for shard %" PRIu64,
              peer,
              s->number);
}

/* The leader's log lacks what is committed here. Where acknowledgements do not wait for a sync, power cuts may
 * have taken it from a majority: it is gone, and what was made of it here is to go, too. Else this may be the only
 * good copy: all stays as it is, and the link, which other shards need. */
static void shard_on_loss(struct shard *s, const struct raft_message *m) {
        const uint64_t index = raft_commit_index(s->raft);
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        if (stats.sync_interval_usec == 0 && index > stats.weak_index) {
                trace_bad_append(s, m, -ENOTRECOVERABLE);
                return;
        }
        raft_on_loss(s->raft);
        if (s->is_overruled)
                return; /* it is under way */

        trace(s->tracer,
              LOG_ERR,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(index)),
              "Shard %" PRIu64 " has entries up to index %" PRIu64 " that its leader, node %" PRIu64
              ", lost before syncing them: the local replica will be replaced",
              s->number,
              index,
              m->from);
        s->report.n_damaged_regions++;
        s->report.first_damaged_index = index;
        s->heals = false; /* the log is replaced, not single entries */
        s->is_overruled = s->needs_repair = true;
}

int shard_on_append(struct shard *s, const struct raft_message *m, struct slice body) {
        _cleanup_(mem_freep) struct raft_entry *entries = NULL;
        size_t n = 0, first = 0;
        struct list arrived;
        struct proposal *p;
        int r;

        assert(s);
        assert(m);
        assert(m->kind == RAFT_APPEND);

        if (s->has_failed || !s->raft)
                return 0;
        if (s->arrived_bytes >= s->tail_bytes)
                return -ENOBUFS; /* more than a leader's window: it does not keep to it */

        list_init(&arrived);
        r = read_append(m, body, &arrived, &entries, &n);
        if (r >= 0)
                r = raft_on_append(s->raft, io_now(s->io), m, entries, n, &first);
        if (r == -ENOTRECOVERABLE) {
                shard_on_loss(s, m);
                r = 0;
        }
        if (r == -EBADMSG || r == -EPROTO)
                trace_bad_append(s, m, r);

        for (size_t i = 0; (p = list_pop(&arrived, struct proposal, link)); i++) {
                if (r <= 0 || i < first) {
                        proposal_free(p);
                        continue;
                }
                /* I6: from here on Raft counts on it. */
                list_append(&s->arrived, &p->link);
                if (entry_size(&p->entry, &n) >= 0)
                        s->arrived_bytes += n;
                p->membership = mem_free(p->membership);
        }
        shard_act(s);
        return MIN(r, 0);
}

void shard_timers_init(struct shard *s) {
        s->flush = (struct io_timer){ .on_timer = shard_on_flush, .userdata = s };
        s->release = (struct io_timer){ .on_timer = shard_on_release, .userdata = s };
        s->apply_more = (struct io_timer){ .on_timer = shard_on_apply_more, .userdata = s };
}
