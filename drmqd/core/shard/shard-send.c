/* SPDX-License-Identifier: Apache-2.0 */
/*
 * To the other members: appends, as Raft asks for them and as their links have room. From memory
 * where the entries are there; else from the log, in a job for each member, one run ahead. The
 * invariants are those of shard.h.
 */
#include "drmqd/core/shard/shard-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "proto/frame.h"

/* Of one append. */
#define SEND_BYTES_MAX (UINT32_C(512) << 10)
/* What is read from the log at a time. */
#define SEND_LOAD_BYTES (UINT32_C(1) << 20)
/* The limits of shard_holds_back(). */
#define HOLD_BYTES_MAX (UINT32_C(64) << 10)
#define HOLD_USEC USEC_PER_MSEC
#define HOLD_DISTANT_ENTRIES_MIN 16u
/* A window is large enough for this rate. */
#define WINDOW_BYTES_PER_USEC 1024u

/* A member that lags: what was read for it, until it is sent. */
struct sender {
        struct list link;
        struct shard *shard;
        uint64_t node_id;
        uint64_t incarnation;
        struct load *load;
        bool is_over;         /* it is only waited for its disk */
        uint64_t prev_index;  /* behind it begins what was read, or is being read */
        uint64_t prev_term;   /* 0: what was read says it */
        struct loaded loaded; /* last_index 0: nothing was */
};

static struct sender *sender_free(struct sender *d) {
        if (!d)
                return NULL;

        list_remove(&d->link);
        load_cancel(d->load);
        slice_done(&d->loaded.entries);
        return mem_free(d);
}

static void sender_end(struct sender *d) {
        if (d->load)
                d->is_over = true; /* sender_on_loaded() */
        else
                sender_free(d);
}

void shard_senders_done(struct shard *s) {
        LIST_FOREACH(&s->senders, d, struct sender, link)
                sender_end(d);
}

void shard_senders_on_membership(struct shard *s) {
        LIST_FOREACH(&s->senders, d, struct sender, link)
                if (!membership_find(raft_membership(s->raft), d->node_id, d->incarnation))
                        sender_end(d);
}

void shard_senders_free(struct shard *s) {
        LIST_FOREACH(&s->senders, d, struct sender, link)
                sender_free(d);
}

static struct sender *sender_find(struct shard *s, const struct raft_next *next) {
        LIST_FOREACH(&s->senders, d, struct sender, link)
                if (!d->is_over && d->node_id == next->to && d->incarnation == next->to_incarnation)
                        return d;
        return NULL;
}

static void sender_on_loaded(void *userdata, const struct loaded *loaded) {
        struct sender *d = userdata;
        struct shard *s = d->shard;

        d->load = NULL;
        if (d->is_over) {
                sender_free(d);
                shard_send_more(s); /* the next one for this member may have waited */
                s->events->on_event_done(s->userdata);
                return;
        }
        d->loaded = *loaded;
        d->loaded.entries = loaded->error >= 0 ? slice_ref(loaded->entries) : (struct slice){};
        if (s->has_failed)
                return;
        shard_send_more(s);
        shard_act(s);
        s->events->on_event_done(s->userdata);
}

/* Whether a disk still holds what was read for that node in a leadership before this one: as much again
 * is not asked of it. */
static bool sender_is_held(const struct shard *s, uint64_t node_id) {
        LIST_FOREACH((struct list *) &s->senders, d, struct sender, link)
                if (d->is_over && d->node_id == node_id)
                        return true;
        return false;
}

/* Return: 0, it will be sent; negative: not now. */
static int sender_begin(struct shard *s, struct sender *d, const struct raft_next *next) {
        const uint64_t to_index = MIN(next->last_index, shard_log_written_index(s->log));

        if (!d && sender_is_held(s, next->to))
                return -EBUSY;
        if (!d) {
                d = new0(struct sender, 1);
                if (!d)
                        return -ENOMEM;
                d->shard = s;
                d->node_id = next->to;
                d->incarnation = next->to_incarnation;
                list_append(&s->senders, &d->link);
        }
        slice_done(&d->loaded.entries);
        d->loaded = (struct loaded){ .error = 0 };
        d->prev_index = next->prev_index;
        /* Raft may not know it any more when it is sent. */
        if (raft_term_of(s->raft, next->prev_index, &d->prev_term) < 0)
                d->prev_term = 0;
        return load_begin(s->io,
                          s->log,
                          &(struct load_order){
                                  .from_index = next->prev_index + 1,
                                  .to_index = to_index,
                                  .max_bytes = SEND_LOAD_BYTES,
                                  .wants_prev = next->prev_index > 0 && d->prev_term == 0,
                                  .verify = ENTRY_VERIFY_BATCHES,
                          },
                          sender_on_loaded,
                          d,
                          &d->load);
}

/* Return: 0, and the term; -ENOENT. */
static int shard_prev_term(struct shard *s, const struct raft_next *next, uint64_t *ret_term) {
        const struct proposal *p = tail_get(&s->tail, next->prev_index);
        const struct sender *d;

        if (p) {
                *ret_term = p->entry.term;
                return 0;
        }
        if (next->prev_index == s->state->index) {
                *ret_term = s->state->term;
                return 0;
        }
        if (raft_term_of(s->raft, next->prev_index, ret_term) >= 0)
                return 0;

        d = sender_find(s, next);
        if (!d || d->load || d->loaded.last_index == 0 || d->prev_index != next->prev_index)
                return -ENOENT;
        *ret_term = d->prev_term > 0 ? d->prev_term : d->loaded.prev_term;
        return 0;
}

/* Whether the append copies entries to a learner that are older than its membership. Only those are
 * throttled, so the learner catches up even if clients write faster than the limit. */
static bool is_copying(const struct shard *s, unsigned i, const struct raft_next *next) {
        const struct raft_membership *m = raft_membership(s->raft);

        return s->number > 0 && s->events->may_copy && m->members[i].flags == RAFT_LEARNER &&
               next->prev_index < next->last_index && next->prev_index + 1 < m->index;
}

/* Hands one append over. Return: whether to go on. */
static bool shard_send(struct shard *s, unsigned i, const struct raft_next *next, struct wire *w) {
        struct raft_message m;
        uint64_t prev_term;

        if (shard_prev_term(s, next, &prev_term) < 0)
                return false;

        if (is_copying(s, i, next))
                s->events->on_copied(s->userdata, w->n_bytes);
        raft_append_sent(s->raft,
                         io_now(s->io),
                         i,
                         next->prev_index,
                         prev_term,
                         w->last_index,
                         w->n_bytes,
                         &m);
        /* What is lost is found out by Raft. */
        return s->transport->send_append(s->transport->userdata, &m, w->slices, w->n) >= 0;
}

static bool shard_send_files(struct shard *s, unsigned i) {
        raft_needs_snapshot(s->raft, i);
        s->must_act = true;
        return false;
}

static void trace_unreadable(struct shard *s, const struct sender *d) {
        trace(s->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_CORRUPTION_FOUND,
              FIELDS(FIELD_SHARD(s->number), FIELD_INDEX(d->prev_index + 1)),
              "Entry %" PRIu64 " of shard %" PRIu64
              " is unreadable and cannot be sent to node %" PRIu64,
              d->prev_index + 1,
              s->number,
              d->node_id);
}

/* From the log: sends what was read, or has it read. */
static bool shard_send_stored(struct shard *s, unsigned i, const struct raft_next *next) {
        struct sender *d = sender_find(s, next);
        const uint64_t first_index = shard_log_first_index(s->log);
        _cleanup_(wire_done) struct wire w = {};
        uint64_t term;
        bool is_sent;

        /* What it needs is gone, or the entry that it would go on from is, and with it its term. */
        if (next->prev_index + 1 < first_index ||
            (next->prev_index + 1 == first_index && shard_prev_term(s, next, &term) < 0))
                return shard_send_files(s, i);
        if (d && d->load)
                return false;
        if (d && d->prev_index == next->prev_index && d->loaded.error == -EBADMSG) {
                trace_unreadable(s, d);
                sender_free(d);
                (void) shard_on_unreadable(s, next->prev_index + 1, io_now(s->io));
                return shard_send_files(s, i);
        }
        if (!d || d->prev_index != next->prev_index || d->loaded.last_index == 0 ||
            d->loaded.last_index > next->last_index) {
                (void) sender_begin(s, d, next); /* or at the next event */
                return false;
        }

        w.last_index = d->loaded.last_index;
        if (wire_add(&w, d->loaded.entries) < 0)
                return false;
        d->loaded.entries = (struct slice){}; /* the wire's now */
        is_sent = shard_send(s, i, next, &w);
        sender_free(d);
        return is_sent;
}

/* Entries are not acknowledged before the leader has written them too. So while a small group waits for
 * the leader's disk, its entries stay here, and then travel in one append. The time limit keeps a slow
 * disk from delaying the followers.
 *
 * The acknowledgement waits for a distant follower rather than for the leader's disk, so there the delay adds to
 * the latency. It is worth that only if so many entries are in flight that an append for each would load the node. */
static bool shard_holds_back(struct shard *s, uint64_t index, bool is_distant) {
        usec_t begun_usec;

        if (is_distant && shard_log_last_index(s->log) <
                                  shard_log_written_index(s->log) + HOLD_DISTANT_ENTRIES_MIN)
                return false;
        return shard_log_gathers(s->log, index, HOLD_BYTES_MAX, &begun_usec) &&
               io_now(s->io) < begun_usec + HOLD_USEC &&
               io_timer_set(s->io, &s->release, begun_usec + HOLD_USEC) >= 0;
}

void shard_on_release(_unused_ struct io_timer *t, void *userdata) {
        struct shard *s = userdata;

        shard_send_more(s);
        s->events->on_event_done(s->userdata);
}

/* Fits member @i's window to its round trip. A follower accepts tail_bytes that it has yet to write, so half of that
 * leaves room for the append that exceeds the window. Returns whether the member is distant. */
static bool shard_adapt_to_link(struct shard *s, unsigned i, uint64_t node_id) {
        const struct shard_transport *t = s->transport;
        const usec_t usec = t->round_trip_usec ? t->round_trip_usec(t->userdata, node_id) : 0;
        const uint64_t n_bytes =
                MIN(MIN(usec, USEC_PER_SEC) * WINDOW_BYTES_PER_USEC, s->tail_bytes / 2);

        raft_set_link(s->raft,
                      i,
                      s->window_bytes ?: MAX(n_bytes, RAFT_WINDOW_BYTES_DEFAULT),
                      usec >= DISTANT_USEC);
        return usec >= DISTANT_USEC;
}

/* Return: whether there may be more for this member now. */
static bool shard_send_to(struct shard *s, unsigned i) {
        _cleanup_(wire_done) struct wire w = {};
        struct raft_next next;
        bool is_distant;
        uint64_t term;

        if (!raft_next_append(s->raft, i, &next) ||
            !s->transport->has_room(s->transport->userdata, next.to, next.to_incarnation))
                return false;

        is_distant = shard_adapt_to_link(s, i, next.to);
        if (is_copying(s, i, &next) && !s->events->may_copy(s->userdata))
                return false;
        if (!next.is_probe && shard_holds_back(s, next.prev_index + 1, is_distant))
                return false;

        w.last_index = next.prev_index;
        if (next.prev_index < next.last_index && !tail_get(&s->tail, next.prev_index + 1)) {
                if (next.prev_index >= shard_log_last_index(s->log))
                        return false; /* the log had no room for it yet */
                if (s->events->wants_files &&
                    s->events->wants_files(s->userdata, s, next.prev_index))
                        return shard_send_files(s, i);
                return shard_send_stored(s, i, &next);
        }
        if (shard_prev_term(s, &next, &term) < 0)
                return shard_send_stored(s, i, &next);

        if (next.prev_index < next.last_index &&
            tail_gather(&s->tail, next.prev_index + 1, next.last_index, SEND_BYTES_MAX, &w) < 0 &&
            w.last_index == next.prev_index)
                return false; /* at the next event */
        return shard_send(s, i, &next, &w);
}

void shard_send_more(struct shard *s) {
        if (s->has_failed || !s->transport || !shard_is_leader(s))
                return;

        for (unsigned i = 0; i < raft_n_members(s->raft); i++)
                while (shard_send_to(s, i))
                        ;
        if (s->must_act)
                shard_act(s);
}
