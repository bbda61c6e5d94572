/* SPDX-License-Identifier: Apache-2.0 */
/* Both ends of a question for one entry; invariants are those of mend.h. */
#include "drmqd/core/repair/mend.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/conn/request.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/peer/peer.h"
#include "drmqd/core/repair/ship-source.h"
#include "drmqd/core/shard/load.h"
#include "proto/message.h"

/* Who has not answered by then may be sending a large entry over a thin line, or never answer: another one is asked
 * too, and whoever is first counts. No more than that, for they may share the line. */
#define ELSEWHERE_USEC (5 * USEC_PER_SEC)
#define ASKED_MAX 2u
/* Who was not heard, or has no time, is asked again, for so long: at a start nobody is connected yet. */
#define AGAIN_USEC (250 * USEC_PER_MSEC)
#define PATIENCE_USEC (10 * USEC_PER_SEC)
/* And for so long in all where an answer was cut off: else all of the log would be sent for one entry. */
#define PATIENCE_USEC_MAX (2 * SHIP_CALL_USEC)

/* An entry that is missing here. */
struct want {
        struct list link;
        struct mender *mender;
        struct peer_call calls[ASKED_MAX]; /* without on_done: not under way */
        uint64_t asked[ASKED_MAX];         /* nodes, by those */
        uint64_t shard;
        uint64_t index;
        unsigned next; /* member that is asked next */
        int error;     /* as shard_on_entry(), of those that were asked */
        struct io_timer timer;
        usec_t begun_usec, patience_usec;
};

/* One that is read for another node. */
struct entry_read {
        struct list link;
        struct mender *mender;
        struct request *request;
        struct load *load;
};

struct mender {
        struct broker *broker;
        struct list wants;
        struct list reads;
        unsigned n_reads;
};

/* ---- Asking ---- */

static struct want *want_free(struct want *w) {
        for (unsigned i = 0; i < ASKED_MAX; i++)
                peers_call_cancel(w->calls + i);
        io_timer_cancel(w->mender->broker->io, &w->timer);
        list_remove(&w->link);
        return mem_free(w);
}

static bool is_wanted(const struct want *w, const struct slice *bytes) {
        _cleanup_(entry_room_done) struct entry_room room = {};
        struct entry e;
        size_t n;

        return entry_decode_into(bytes->data,
                                 bytes->size,
                                 ENTRY_SALT_WIRE,
                                 ENTRY_VERIFY_BATCHES,
                                 &room,
                                 &e,
                                 &n) >= 0 &&
               n == bytes->size && e.index == w->index;
}

static void want_end(struct want *w, const struct slice *bytes) {
        struct shard *s = broker_find_shard(w->mender->broker, w->shard);
        const uint64_t index = w->index;
        const int error = w->error;

        (void) want_free(w);
        if (s)
                shard_on_entry(s, index, bytes, error);
}

static void want_ask(struct want *w);

/* What an answer without it says, as shard_on_entry(). */
static int answer_error(int error, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__ErrorResponse *m = NULL;
        int r;

        if (error < 0)
                return -ENOTCONN;
        if (answer->type != FRAME_ERROR)
                return -ENOENT;

        r = message_unpack(&drmq__proto__error_response__descriptor, answer->header, (void **) &m);
        return r == -ENOMEM || (r >= 0 && m->error && drmq_error_is_retriable(m->error->code))
                       ? -EAGAIN
                       : -ENOENT;
}

/* Who may have it counts more than who was not heard, and that one more than who does not have it. */
static void want_note(struct want *w, int error) {
        if (error == -EAGAIN || w->error == -ENOENT)
                w->error = error;
}

static void want_on_answer(struct peer_call *c, int error, const struct frame *answer) {
        struct want *w = c->userdata;

        if (error >= 0 && answer->type == FRAME_ENTRY_READ && is_wanted(w, &answer->body)) {
                want_end(w, &answer->body);
                return;
        }
        *c = (struct peer_call){};
        if (error < 0)
                w->patience_usec = PATIENCE_USEC_MAX;
        want_note(w, answer_error(error, answer));
        want_ask(w);
}

/* @node_id: 0: anybody. */
static bool want_is_asking(const struct want *w, uint64_t node_id) {
        for (unsigned i = 0; i < ASKED_MAX; i++)
                if (w->calls[i].on_done && (node_id == 0 || w->asked[i] == node_id))
                        return true;
        return false;
}

static void want_on_timer(struct io_timer *t, void *userdata) {
        struct want *w = userdata;
        struct broker *b = w->mender->broker;
        const struct shard *s = broker_find_shard(b, w->shard);

        (void) t;
        if (!want_is_asking(w, 0))
                w->error = -ENOENT;
        if (!want_is_asking(w, 0) || (s && s->raft && w->next >= raft_membership(s->raft)->n &&
                                      io_now(b->io) < usec_add(w->begun_usec, PATIENCE_USEC_MAX)))
                w->next = 0; /* who had no time may have some */
        want_ask(w);
        broker_settle(b);
}

/* The next member; when the last one has answered it ends, or begins anew. */
static void want_ask(struct want *w) {
        Drmq__Proto__EntryReadRequest q = DRMQ__PROTO__ENTRY_READ_REQUEST__INIT;
        struct broker *b = w->mender->broker;
        const struct shard *s = broker_find_shard(b, w->shard);
        const struct raft_membership *m = s && s->raft ? raft_membership(s->raft) : NULL;
        const usec_t now = io_now(b->io);
        struct peer_call *call = NULL;

        for (unsigned i = 0; i < ASKED_MAX; i++)
                if (!w->calls[i].on_done)
                        call = w->calls + i;
        q.shard = w->shard;
        q.index = w->index;
        while (call && m && w->next < m->n) {
                const struct raft_member *member = m->members + w->next++;

                if (member->node_id == s->node_id || want_is_asking(w, member->node_id))
                        continue;
                w->asked[call - w->calls] = member->node_id;
                *call = (struct peer_call){ .on_done = want_on_answer, .userdata = w };
                if (peers_call(b->peers,
                               member->node_id,
                               call,
                               FRAME_ENTRY_READ,
                               &q,
                               /* table= */ NULL,
                               /* table_bytes= */ 0,
                               SHIP_CALL_USEC) >= 0) {
                        /* Without memory for it that one is waited for. */
                        (void) io_timer_set(b->io, &w->timer, usec_add(now, ELSEWHERE_USEC));
                        return;
                }
                *call = (struct peer_call){};
                want_note(w, -ENOTCONN);
        }
        if (want_is_asking(w, 0)) {
                if (call) /* the others are asked once more: without memory for it that one is waited for */
                        (void) io_timer_set(b->io, &w->timer, usec_add(now, ELSEWHERE_USEC));
                return;
        }
        if (w->error == -ENOENT || now >= usec_add(w->begun_usec, w->patience_usec) ||
            io_timer_set(b->io, &w->timer, usec_add(now, AGAIN_USEC)) < 0)
                want_end(w, NULL);
}

bool mender_want(struct mender *m, const struct shard *s, uint64_t index) {
        struct want *w;

        assert(m);
        assert(s);

        mender_forget(m, s->number); /* N2 */
        w = new0(struct want, 1);
        if (!w)
                return false;
        w->mender = m;
        w->shard = s->number;
        w->index = index;
        w->error = -ENOENT;
        w->begun_usec = io_now(s->io);
        w->patience_usec = PATIENCE_USEC;
        w->timer = (struct io_timer){ .on_timer = want_on_timer, .userdata = w };
        list_append(&m->wants, &w->link);
        /* Not within this call: what is answered may be that nobody has it. */
        if (io_timer_set(s->io, &w->timer, io_now(s->io)) >= 0)
                return true;
        (void) want_free(w);
        return false;
}

void mender_forget(struct mender *m, uint64_t shard) {
        assert(m);

        LIST_FOREACH(&m->wants, w, struct want, link)
                if (w->shard == shard)
                        (void) want_free(w);
}

/* ---- Answering ---- */

static struct entry_read *read_free(struct entry_read *x) {
        load_cancel(x->load);
        x->mender->n_reads--;
        list_remove(&x->link);
        return mem_free(x);
}

static void on_read(void *userdata, const struct loaded *loaded) {
        Drmq__Proto__EntryReadResponse m = DRMQ__PROTO__ENTRY_READ_RESPONSE__INIT;
        struct entry_read *x = userdata;
        struct broker *b = x->mender->broker;

        x->load = NULL;
        if (loaded->error == -EBADMSG || loaded->error == -EIO)
                request_fail(x->request,
                             DRMQ_ERROR_DAMAGED,
                             "The entry is unreadable on this replica too");
        else if (loaded->error < 0) /* who asks is not to take it for lost */
                request_fail(
                        x->request, DRMQ_ERROR_BUSY, "The entry cannot be read now; try again");
        else
                request_answer(x->request, &m, NULL, 0, &loaded->entries, 1);
        (void) read_free(x);
        broker_settle(b);
}

void handle_entry_read(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__EntryReadRequest *q = NULL;
        struct mender *m = r->broker->mender;
        struct entry_read *x;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__entry_read_request__descriptor, (void **) &q))
                return;
        s = broker_find_shard(r->broker, q->shard);
        if (!s || !s->raft || q->index < shard_log_first_index(s->log) ||
            q->index > shard_log_written_index(s->log)) {
                request_fail(r, DRMQ_ERROR_DAMAGED, "This node does not have the entry");
                return;
        }
        if (q->index > raft_commit_index(s->raft)) { /* N1 */
                request_fail(
                        r,
                        DRMQ_ERROR_BUSY,
                        "This node does not know yet whether the entry is committed; try again");
                return;
        }
        x = m->n_reads < MEND_READS_MAX ? new0(struct entry_read, 1) : NULL; /* N2 */
        if (!x) {
                request_fail(
                        r, DRMQ_ERROR_BUSY, "Too many repair reads are in progress; try again");
                return;
        }

        x->mender = m;
        x->request = r;
        m->n_reads++;
        list_append(&m->reads, &x->link);
        if (load_begin(r->broker->io,
                       s->log,
                       &(struct load_order){
                               .from_index = q->index,
                               .to_index = q->index,
                               .verify = ENTRY_VERIFY_BATCHES,
                       },
                       on_read,
                       x,
                       &x->load) < 0) {
                (void) read_free(x);
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        }
}

/* ---- Life ---- */

int mender_new(struct broker *b, struct mender **ret) {
        struct mender *m = new0(struct mender, 1);

        if (!m)
                return -ENOMEM;

        m->broker = b;
        list_init(&m->wants);
        list_init(&m->reads);
        *ret = m;
        return 0;
}

struct mender *mender_free(struct mender *m) {
        if (!m)
                return NULL;

        LIST_FOREACH(&m->wants, w, struct want, link)
                (void) want_free(w);
        LIST_FOREACH(&m->reads, x, struct entry_read, link) {
                request_fail(x->request, DRMQ_ERROR_STOPPING, "The node is stopping");
                (void) read_free(x);
        }
        return mem_free(m);
}
