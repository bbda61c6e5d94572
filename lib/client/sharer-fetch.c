/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Fetches: what of the group's messages is this member's (I5, I7 in sharer-internal.h).
 */

#include "client/sharer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "batch/excerpt.h"

#define FETCH_BYTES_PER_USEC 256u
/* A response of this size suggests that more messages are waiting. */
#define BACKLOG_BYTES ((size_t) 64 << 10)
/* Pipelining stops at this many requests on a connection, which leaves the node's limit to acknowledgements. */
#define SESSION_REQUESTS_MAX 32u

static int fetch_send(struct sharer_fetch *f);
static size_t seat_fetch_bytes(const struct seat *t);

static struct share *fetch_share(const struct sharer_fetch *f, uint64_t partition_id) {
        struct share *sh = share_find(f->seat->sharer, partition_id);

        return sh && sh->fetch == f ? sh : NULL;
}

/* Some runs of one partition in an answer, ascending, and as far as no batch has had them. */
struct deliveries {
        struct delivered *runs;
        size_t n, at;
};

/* Notes what of @d is new, behind the *n runs that are there. Return: 0; -EPROTO; -ENOMEM: what came until
 * then is noted. */
static int share_take_delivery(struct share *sh, const Drmq__Proto__GroupDelivery *d, size_t *n) {
        struct sharer *s = sh->claim->sharer;
        uint64_t first = d->first_offset;

        if (d->last_offset < first || d->last_offset > INT64_MAX - 1 || d->delivery == 0)
                return -EPROTO;
        if (d->group_id != sh->group_id || d->n_resets != sh->n_resets) {
                share_forget(sh); /* the group was reset, or made anew */
                sh->group_id = d->group_id;
                sh->n_resets = d->n_resets;
                *n = 0;
        }
        sh->is_fair = d->is_fair;
        if (d->delivery > 1)
                sh->n_losses++; /* it may have been here before */
        while (first <= d->last_offset) {
                struct delivered run = { .delivery = d->delivery,
                                         .awaits_start = d->awaits_start,
                                         .n_failures = d->n_failures,
                                         .is_last_attempt = d->is_last_attempt,
                                         .ids = { d->job_ids.data, d->job_ids.len } };
                int r;

                if (!grow(s->delivered, s->n_delivered_allocated, *n + 1))
                        return -ENOMEM;
                r = holdings_receive(
                        &sh->holdings, first, d->last_offset, d->delivery, &run.first, &run.last);
                if (r <= 0)
                        return r;
                s->delivered[(*n)++] = run;
                first = run.last + 1;
        }
        return 0;
}

/* Notes those of @sh from the @at-th on that are new, as far as they ascend. What is noted is held, and has to
 * find its place: so an error is told when there is nothing before it. Return: how many there were, to go on
 * behind; -EPROTO; -ENOMEM. */
static int share_take_deliveries(struct share *sh,
                                 const Drmq__Proto__GroupFetchResponse *m,
                                 size_t at,
                                 struct deliveries *ret) {
        uint64_t next = 0;
        size_t n = 0, i;

        for (i = at; i < m->n_delivery && m->delivery[i]->partition_id == sh->id; i++) {
                const Drmq__Proto__GroupDelivery *d = m->delivery[i];
                int r;

                if (i > at && d->first_offset < next)
                        break; /* given back before, and leased anew */
                r = share_take_delivery(sh, d, &n);
                if (r < 0 && n == 0)
                        return r;
                if (r < 0)
                        break;
                next = d->last_offset + 1;
        }
        *ret = (struct deliveries){ .runs = sh->claim->sharer->delivered, .n = n };
        return (int) (i - at);
}

/* One batch of an answer (I5). Return: 0; -ENOMEM; -EPROTO what no node sends. */
static int share_take_batch(struct share *sh,
                            struct deliveries *d,
                            const struct fetch_slice *row,
                            struct slice bytes) {
        const uint64_t first = le64_get(row->base_offset);
        uint64_t next;
        struct delivered *runs, cut;
        struct batch_view v;
        size_t n = 0;
        int r = 0;

        if (batch_view_init(bytes.data, bytes.size, &v) != 0 || batch_verify(&v) < 0) {
                sharer_fail(sh->claim->sharer,
                            -EBADMSG,
                            "%s/%" PRIu32 ": the batch at offset %" PRIu64
                            " was corrupted in transit",
                            sh->claim->topic,
                            sh->number,
                            first);
                return 0; /* what was to be in it is given back */
        }
        /* An excerpt begins after the base offset in its header. */
        if ((first != (uint64_t) v.base_offset && !batch_is_dense_from(&v, first)) ||
            (uint32_t) v.leader_epoch != (uint32_t) le64_get(row->term))
                return -EPROTO;

        next = (uint64_t) batch_next_offset(&v);
        runs = d->runs + d->at;
        if (runs[0].first < first || runs[0].first >= next)
                return 0; /* a node may send too much, never too little */
        while (d->at + n < d->n && runs[n].first < next)
                n++;

        /* The last one may go on in the next batch. */
        cut = runs[n - 1];
        runs[n - 1].last = MIN(cut.last, next - 1);
        (void) delivered_ids_take(&cut.ids, runs[n - 1].last);
        runs[n - 1].ids.n -= cut.ids.n;
        r = share_add_parcel(sh, bytes, &v, row, runs, n);
        if (r < 0) {
                runs[n - 1] = cut;
                return r;
        }
        d->at += n;
        if (cut.last >= next) {
                d->at--;
                cut.first = next;
                d->runs[d->at] = cut;
        }
        return 0;
}

/* Goes through the batches of an answer, round and round: they come in the order of the deliveries. */
struct batches {
        const struct frame *answer;
        size_t n, at, pos;
};

/* All that an answer has for one partition, whose deliveries begin at the @at-th. Return: how many those
 * are; -EPROTO; -ENOMEM. */
static int share_take_answer(struct share *sh,
                             const Drmq__Proto__GroupFetchResponse *m,
                             size_t at,
                             struct batches *b) {
        const struct fetch_slice *rows = (const void *) b->answer->table.data;
        struct deliveries d;
        int n, r = 0;

        n = share_take_deliveries(sh, m, at, &d);
        if (n < 0)
                return n;
        /* Twice round is enough, wherever the first one stands. */
        for (size_t i = 0; i < 2 * b->n && r >= 0 && d.at < d.n; i++) {
                struct slice bytes = {
                        .buf = b->answer->body.buf,
                        .data = b->answer->body.data + b->pos,
                        .size = le32_get(rows[b->at].batch_bytes),
                };

                if (le64_get(rows[b->at].partition_id) == sh->id)
                        r = share_take_batch(sh, &d, &rows[b->at], bytes);
                b->pos += bytes.size;
                if (++b->at == b->n)
                        b->at = b->pos = 0;
        }
        /* What no batch had cannot be handed out. */
        for (; d.at < d.n; d.at++)
                (void) share_settle(sh,
                                    d.runs[d.at].first,
                                    d.runs[d.at].last,
                                    d.runs[d.at].delivery,
                                    SETTLE_NACK); /* else its lease ends */
        return r < 0 ? r : n;
}

/* Return: 0; -EPROTO the table does not fit the body. */
static int answer_check_table(const struct frame *answer) {
        const struct fetch_slice *rows = (const void *) answer->table.data;
        size_t pos = 0;

        if (answer->table.size % sizeof(rows[0]) != 0)
                return -EPROTO;
        for (size_t i = 0; i < answer->table.size / sizeof(rows[0]); i++) {
                if (le32_get(rows[i].batch_bytes) > answer->body.size - pos)
                        return -EPROTO;
                pos += le32_get(rows[i].batch_bytes);
        }
        return pos == answer->body.size ? 0 : -EPROTO;
}

/* What is wrong with a partition. Return: what follows for the seat, as an error of its own. */
static uint32_t share_on_error(struct share *sh, const Drmq__Proto__Error *e) {
        roster_on_retry(sh->claim->sharer->roster, e);
        if (roster_error_is_leadership(e->code) || drmq_error_is_retriable(e->code))
                return e->code;

        switch (e->code) {
        case DRMQ_ERROR_UNKNOWN_MEMBER:
        case DRMQ_ERROR_UNKNOWN_GROUP:
                return e->code;
        case DRMQ_ERROR_UNKNOWN_PARTITION: /* was the topic deleted? */
                claim_ask_metadata(sh->claim, ROSTER_SHARD_METADATA);
                return DRMQ_ERROR_BUSY;
        default:
                sharer_fail(sh->claim->sharer,
                            drmq_error_to_errno(e->code),
                            "%s/%" PRIu32 ": %s",
                            sh->claim->topic,
                            sh->number,
                            e->text && e->text[0] ? e->text : drmq_error_text(e->code));
                return DRMQ_ERROR_BUSY;
        }
}

/* What there is to be done after an answer with that error. */
static void seat_on_error(struct seat *t, uint32_t code, const struct frame *answer) {
        if (code == DRMQ_ERROR_DISK_FULL)
                roster_on_retry(t->sharer->roster, &(Drmq__Proto__Error){ .code = code });
        if (roster_error_is_leadership(code)) {
                answer_on_refused(answer, t->sharer->roster, t->shard, t->session);
                seat_lose(t, /* is_broken= */ false);
        } else if (code == DRMQ_ERROR_UNKNOWN_MEMBER || code == DRMQ_ERROR_UNKNOWN_GROUP)
                seat_join(t);
        else
                seat_retry_later(t);
}

/* Return: DRMQ_ERROR_NONE; what there is to be done about: seat_on_error(). */
static uint32_t fetch_take_answer(struct sharer_fetch *f, const struct frame *answer) {
        _cleanup_(message_freep) Drmq__Proto__GroupFetchResponse *m = NULL;
        struct sharer *s = f->seat->sharer;
        uint32_t code = DRMQ_ERROR_NONE;
        char text[CALL_TEXT_MAX];
        struct batches b;
        const bool is_complete = f->session_id == 0;
        int r;

        r = answer_unpack(answer, FRAME_GROUP_FETCH, (ProtobufCMessage **) &m, &code, text);
        if (r >= 0 && code != DRMQ_ERROR_NONE) {
                if (!drmq_error_is_retriable(code) && !roster_error_is_leadership(code) &&
                    code != DRMQ_ERROR_UNKNOWN_MEMBER && code != DRMQ_ERROR_UNKNOWN_GROUP)
                        sharer_fail(
                                s, drmq_error_to_errno(code), "group \"%s\": %s", s->group, text);
                return code;
        }
        if (r >= 0)
                r = answer_check_table(answer);
        b = (struct batches){
                .answer = answer,
                .n = answer->table.size / sizeof(struct fetch_slice),
        };
        for (size_t i = 0; r >= 0 && i < m->n_delivery; i += (size_t) r) {
                struct share *sh = fetch_share(f, m->delivery[i]->partition_id);

                r = sh ? share_take_answer(sh, m, i, &b) : 1;
                if (sh) { /* an answer is filled in the order of its request: others have their turn */
                        list_remove(&sh->of_seat);
                        list_append(&sh->seat->shares, &sh->of_seat);
                }
        }
        if (r < 0) {
                /* Leases that did not find their place here end by themselves. */
                sharer_fail(s,
                            r,
                            "group \"%s\": %s",
                            s->group,
                            r == -ENOMEM ? "out of memory" : "invalid response from the node");
                return DRMQ_ERROR_BUSY;
        }

        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__GroupFetchPartition *p = m->partition[i];
                struct share *sh = fetch_share(f, p->partition_id);

                if (!sh)
                        continue;
                sh->is_named = is_complete;
                if (p->n_removed > 0)
                        share_on_skip(sh,
                                      p->is_missed ? SHARER_SKIP_MISSED : SHARER_SKIP_REMOVED,
                                      p->n_removed,
                                      p->first_removed_offset,
                                      p->last_removed_offset);
                if (p->error && p->error->code != DRMQ_ERROR_NONE)
                        code = share_on_error(sh, p->error);
                else
                        share_on_pause(sh, p->why_paused);
        }
        for (size_t i = 0; i < m->n_delivery; i++) {
                struct share *sh = fetch_share(f, m->delivery[i]->partition_id);

                if (sh && (i == 0 || m->delivery[i - 1]->partition_id != sh->id))
                        holdings_sweep(&sh->holdings);
        }
        /* Only a complete response shows that a pause has ended. */
        f->is_changed = f->is_changed || m->n_partition > 0;
        f->session_id = m->session;
        for (size_t i = 0; is_complete && i < f->n; i++)
                if (f->shares[i]) {
                        if (!f->shares[i]->is_named)
                                share_on_pause(f->shares[i], "");
                        f->shares[i]->is_named = false;
                }
        return code;
}

static void fetch_free(struct sharer_fetch *f) {
        for (size_t i = 0; i < f->n; i++)
                if (f->shares[i])
                        share_leave_fetch(f->shares[i]);
        f->seat->n_fetches--;
        list_remove(&f->link);
        mem_free(f);
}

static bool seat_may_fetch(const struct seat *t) {
        return t->is_joined && !t->is_leaving && !t->sharer->is_stopped &&
               !heap_node_is_linked(&t->retry_timer.node);
}

/* Sends another request of the fetch, unless its set of shares should change. */
static bool fetch_continue(struct sharer_fetch *f) {
        struct seat *t = f->seat;
        const struct sharer *s = t->sharer;

        if (f->is_changed || t->has_unfetched || !seat_may_fetch(t) || s->is_yielding ||
            s->buffered_bytes + f->n_requests * s->config.fetch_bytes >= s->config.buffer_bytes ||
            fetch_send(f) < 0)
                return false;
        t->asked_usec = io_now(s->io);
        seat_watch_silence(t);
        return true;
}

/* Keeps a long link busy with a backlog. Call it after a response with @n_bytes of messages. */
static void fetch_pipeline(struct sharer_fetch *f, size_t n_bytes) {
        const struct seat *t = f->seat;
        size_t depth;

        if (f->session_id != 0 || n_bytes < BACKLOG_BYTES || !seat_may_fetch(t))
                return;
        depth = MIN(seat_fetch_bytes(t) / t->sharer->config.fetch_bytes,
                    (size_t) FETCH_REQUESTS_MAX);
        f->is_pipelined = depth > 1;
        while (f->is_pipelined && f->n_requests < depth &&
               session_n_requests(t->session) < SESSION_REQUESTS_MAX + t->n_sent &&
               fetch_continue(f))
                ;
}

static void
on_fetch_done(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        struct sharer_fetch *f = userdata;
        struct seat *t = f->seat;
        uint32_t code = DRMQ_ERROR_NONE;

        (void) q;
        f->n_requests--;
        if (r >= 0) {
                code = fetch_take_answer(f, answer);
                if (answer->body.size > 0)
                        long_poll_on_data(&t->poll);
                if (code == DRMQ_ERROR_NONE && f->session_id != 0 && fetch_continue(f)) {
                        for (size_t i = 0; answer->body.size == 0 && i < f->n; i++)
                                holdings_sweep(&f->shares[i]->holdings);
                        return;
                }
                long_poll_on_end(&t->poll, f->session_id, answer->body.size);
                /* What was settled until now is in none of the next answers. */
                for (size_t i = 0; i < f->n; i++)
                        if (f->shares[i]) {
                                if (f->n_requests == 0 || answer->body.size > 0)
                                        holdings_sweep(&f->shares[i]->holdings);
                                if (t->sharer->is_yielding)
                                        yield_offer(t->sharer);
                                else if (t->sharer->is_stopped)
                                        share_release_parcels(f->shares[i]);
                        }
        }
        if (r >= 0 && code == DRMQ_ERROR_NONE)
                fetch_pipeline(f, answer->body.size);
        else
                f->is_changed = true;
        if (f->n_requests == 0)
                fetch_free(f);
        if (r < 0)
                seat_lose(t, /* is_broken= */ true);
        else if (code != DRMQ_ERROR_NONE)
                seat_on_error(t, code, answer);
        else
                seat_fetch(t);
}

/* ---- Requests ---- */

/* Returns how much a fetch should have in flight, which is more on a long link. The fetches of all shards
 * share the size of the buffer. */
static size_t seat_fetch_bytes(const struct seat *t) {
        struct sharer *s = t->sharer;
        const uint64_t wanted = MIN(session_round_trip_usec(t->session) * FETCH_BYTES_PER_USEC,
                                    (uint64_t) REQUEST_BYTES_MAX);
        const size_t room = s->config.buffer_bytes;
        size_t n_fetches = 0;

        if (wanted <= s->config.fetch_bytes || room <= 2 * s->config.fetch_bytes)
                return s->config.fetch_bytes;
        LIST_FOREACH(&s->seats, i, struct seat, link)
                n_fetches += i->n_fetches ?: 1;
        return MAX(s->config.fetch_bytes, MIN((size_t) wanted, room / MAX(n_fetches, (size_t) 1)));
}

static int fetch_send(struct sharer_fetch *f) {
        Drmq__Proto__GroupFetchRequest m = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;
        const bool continues = f->session_id != 0;
        _cleanup_(mem_freep) struct group_want *wants =
                new0(struct group_want, continues ? 0 : f->n);
        struct session_request *q = f->requests;
        size_t n = 0;
        struct sharer *s = f->seat->sharer;
        struct byte_writer w;
        int r;

        if (!wants)
                return -ENOMEM;

        if (!continues)
                LIST_FOREACH(&f->seat->shares, sh, struct share, of_seat)
                        if (sh->fetch == f)
                                wants[n++] = (struct group_want){
                                        .partition_id = le64_of(sh->id),
                                        .group_id = le64_of(sh->group_id),
                                };
        while (session_request_is_pending(q))
                q++;
        *q = (struct session_request){ .on_done = on_fetch_done, .userdata = f };
        m.member = s->id;
        m.session = f->session_id;
        m.opens_session = !continues && !f->is_pipelined &&
                          long_poll_opens_session(&f->seat->poll, s->shares.n_nodes, &m.session);
        m.accepts_excerpts = true;
        m.wants_ids = s->config.confirms_from > 0;
        m.wait_ms = long_poll_wait_ms(&f->seat->poll, io_now(s->io), f->seat->n_fetches - 1);
        m.max_bytes =
                (uint32_t) (f->is_pipelined ? s->config.fetch_bytes : seat_fetch_bytes(f->seat));
        f->due_usec = usec_add(io_now(s->io), m.wait_ms * USEC_PER_MSEC);
        byte_writer_init(&w, 0);
        r = message_pack(&m, &w);
        if (r >= 0)
                r = session_send(f->seat->session,
                                 q,
                                 FRAME_GROUP_FETCH,
                                 /* flags= */ 0,
                                 w.data,
                                 w.size,
                                 wants,
                                 n * sizeof(wants[0]),
                                 /* body= */ NULL,
                                 0);
        byte_writer_done(&w);
        f->n_requests += r >= 0;
        return r;
}

void seat_fetch(struct seat *t) {
        struct sharer *s = t->sharer;
        struct sharer_fetch *f;
        size_t n = 0;

        seat_move_shares(t);
        t->has_unfetched = true;
        if (!seat_may_fetch(t) || t->n_fetches >= SHARER_FETCHES_MAX)
                return;
        /* Subscriptions in progress share one more fetch when they are done. If the first few took a fetch each,
         * the others would have to wait until one of those long polls ends. */
        t->is_held = s->buffered_bytes >= s->config.buffer_bytes ||
                     (s->n_awaited > 0 && t->n_fetches > 0);
        if (t->is_held)
                return;
        t->has_unfetched = false;
        LIST_FOREACH(&t->shares, sh, struct share, of_seat)
                n += sh->is_joined && !sh->fetch && sh->next_shard == 0;
        if (n == 0)
                return;

        f = mem_alloc(sizeof(struct sharer_fetch) + n * sizeof(f->shares[0]));
        if (!f) {
                seat_retry_later(t);
                return;
        }

        *f = (struct sharer_fetch){ .seat = t, .n_allocated = n };
        list_append(&t->fetches, &f->link);
        t->n_fetches++;
        LIST_FOREACH(&t->shares, sh, struct share, of_seat)
                if (sh->is_joined && !sh->fetch && sh->next_shard == 0) { /* I7 */
                        sh->fetch = f;
                        sh->slot = f->n;
                        f->shares[f->n++] = sh;
                }
        if (fetch_send(f) < 0) {
                fetch_free(f);
                seat_retry_later(t);
                return;
        }
        t->asked_usec = io_now(s->io);
        seat_watch_silence(t);
}

void seat_drop_fetches(struct seat *t) {
        LIST_FOREACH(&t->fetches, f, struct sharer_fetch, link) {
                for (size_t i = 0; i < FETCH_REQUESTS_MAX; i++)
                        session_cancel(f->requests + i);
                fetch_free(f);
        }
}
