/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Fetches: what is asked for, and what an answer says (I5).
 */

#include "client/consumer-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "proto/table.h"

/* How far one partition is read ahead, in fetches. */
#define PREFETCH 2u
/* Each request of a chain lists all of its partitions. */
#define CHAIN_SOURCES_MAX 1024u
/* A near node gets a short chain, and only in a bulk transfer. */
#define NEAR_CHAIN_BYTES_MIN (512u * 1024u)
#define NEAR_CHAIN_DEPTH 3u
/* Chains add nothing to a connection with this many requests, so that it stays well below limits.requests. */
#define CHAIN_SESSION_REQUESTS_MAX 32u
/* So long after a fetch should have been answered, and without a byte from its node, others are asked. */
#define SILENCE_USEC (2 * USEC_PER_SEC)
/* A leader that was replaced knows it after that time at the latest. */
#define REPLACED_USEC (3 * USEC_PER_SEC)
/* So long after it was asked where replicas are it is asked again. */
#define REPLICAS_USEC (1 * USEC_PER_SEC)
/* For this long, a consumer prefers other nodes to one that has said that it is slow. */
#define SLOW_USEC (30 * USEC_PER_SEC)
/* So long the one node that is read from may take to be repaired. */
#define REPAIR_USEC (5 * USEC_PER_MINUTE)

/* One batch of an answer (I5). Return: 0; -ENOMEM; -EPROTO what no node sends. */
static int source_take_batch(struct source *s, const struct fetch_slice *row, struct slice bytes) {
        struct consumer *k = s->subscription->consumer;
        struct batch_view v;
        struct chunk *c;

        if (batch_view_init(bytes.data, bytes.size, &v) != 0 || batch_verify(&v) < 0) {
                source_fail(s,
                            -EBADMSG,
                            s->fetch_offset,
                            "%s/%" PRIu32 ": the batch at offset %" PRIu64
                            " was corrupted in transit",
                            s->subscription->topic,
                            s->number,
                            s->fetch_offset);
                return 0;
        }
        if ((uint64_t) v.base_offset != le64_get(row->base_offset) ||
            (uint32_t) v.leader_epoch != (uint32_t) le64_get(row->term))
                return -EPROTO;
        if ((uint64_t) batch_next_offset(&v) <= s->fetch_offset)
                return 0; /* before what is wanted: a node may send too much, never too little */

        if (!batch_is_control(&v) && v.n_records > 0) {
                c = new0(struct chunk, 1);
                if (!c)
                        return -ENOMEM;
                c->source = s;
                c->bytes = slice_ref(bytes);
                c->view = v;
                c->first_offset = s->fetch_offset;
                c->not_before_ms = (int64_t) le64_get(row->not_before_ms);
                c->expires_at_ms = (int64_t) le64_get(row->expires_at_ms);
                c->priority = row->priority;
                list_append(&s->chunks, &c->link);
                source_set_ready(s);
                k->buffered_bytes += bytes.size; /* I4 */
                s->buffered_bytes += bytes.size;
        }

        s->fetch_offset = (uint64_t) batch_next_offset(&v); /* I2 */
        s->reached_offset = s->fetch_offset;
        s->denied_usec = 0;
        /* What holds no messages has no one to be handed to. */
        if (list_is_empty(&s->chunks))
                source_pass(s, s->fetch_offset);
        return 0;
}

/* Whether its node may not have come so far: it does not lead. */
static bool source_is_behind(const struct source *s) {
        const struct consumer *k = s->subscription->consumer;

        return s->feed && s->feed->node_id != 0 &&
               s->feed->node_id != roster_leader(k->roster, s->shard);
}

/* Whether its node, which is taken for the leader and says that there is nothing so far on, may have been
 * replaced: what was read has been there. Who makes sure first that he leads is believed. */
static bool source_is_denied(struct source *s) {
        const struct consumer *k = s->subscription->consumer;
        usec_t now = io_now(k->io);

        if (source_n_choices(s) <= 1 || s->fetch_offset != s->reached_offset)
                return false;
        if (s->denied_usec == 0)
                s->denied_usec = now;
        return now < usec_add(s->denied_usec, REPLACED_USEC);
}

/* The replica at hand has lost what comes next. The others are asked; where they all say so, it is told. */
static void source_on_damaged(struct source *s, uint64_t good_offset) {
        if (s->n_damaged == 0 || s->damaged_offset != s->fetch_offset) {
                s->n_damaged = s->good_offset = 0;
                s->damaged_offset = s->fetch_offset;
        }
        if (good_offset > s->fetch_offset && (s->good_offset == 0 || good_offset < s->good_offset))
                s->good_offset = good_offset;
        if (++s->n_damaged < source_n_choices(s)) {
                source_move(s);
                return;
        }

        s->n_damaged = 0;
        if (s->good_offset > 0)
                source_fail(s,
                            -EIO,
                            s->good_offset,
                            "%s/%" PRIu32 ": the stored data at offset %" PRIu64
                            " is corrupt; messages %" PRIu64 " to %" PRIu64 " cannot be read",
                            s->subscription->topic,
                            s->number,
                            s->fetch_offset,
                            s->fetch_offset,
                            s->good_offset - 1);
        else
                source_fail(s,
                            -EIO,
                            UINT64_MAX,
                            "%s/%" PRIu32 ": the stored data at offset %" PRIu64
                            " is corrupt, and the offset of the next intact message is unknown",
                            s->subscription->topic,
                            s->number,
                            s->fetch_offset);
}

/* That node says that others serve it: it is being repaired, or stays damaged. */
static void source_await_repair(struct source *s) {
        const struct consumer *k = s->subscription->consumer;
        const usec_t now = io_now(k->io);

        s->failing_usec = 0;
        if (s->refused_usec == 0)
                s->refused_usec = now;
        if (now < usec_add(s->refused_usec, MAX(REPAIR_USEC, k->config.timeout_usec))) {
                source_delay(s);
                return;
        }
        s->refused_usec = 0;
        source_fail(s,
                    -ETIMEDOUT,
                    UINT64_MAX,
                    "%s/%" PRIu32 ": node %" PRIu64
                    " responds but does not serve this partition; its replica may be corrupt",
                    s->subscription->topic,
                    s->number,
                    k->config.read_node);
}

/* Its node says that others serve it. After a whole round they may be elsewhere by now. */
static void source_send_on(struct source *s) {
        struct consumer *k = s->subscription->consumer;
        const usec_t now = io_now(k->io);

        source_move(s);
        if (k->config.read_from != CONSUMER_READ_ANY || ++s->n_refused % source_n_choices(s) != 0)
                return;
        source_delay(s);
        if (now < k->replicas_usec)
                return;
        k->replicas_usec = usec_add(now, REPLICAS_USEC);
        subscription_ask_metadata(s->subscription, ROSTER_ANY);
}

/* @from: who says so. */
static void source_on_error(struct source *s,
                            const Drmq__Proto__FetchPartition *p,
                            const struct session *from) {
        const uint64_t asked_offset = s->fetch_offset;
        struct consumer *k = s->subscription->consumer;
        uint32_t code = p->error->code;

        if (roster_error_is_leadership(code) && source_keeps_node(s)) {
                source_await_repair(s);
                return;
        }
        if (roster_error_is_leadership(code)) {
                if (k->config.read_from == CONSUMER_READ_LEADER)
                        roster_on_refused(k->roster, s->shard, from, p->error);
                source_send_on(s);
                return;
        }
        if (drmq_error_is_retriable(code)) {
                roster_on_retry(k->roster, p->error);
                source_delay(s);
                return;
        }

        switch (code) {
        case DRMQ_ERROR_UNKNOWN_PARTITION:
                /* Was the topic deleted? Metadata will say. */
                source_delay(s);
                subscription_ask_metadata(s->subscription, ROSTER_SHARD_METADATA);
                break;

        case DRMQ_ERROR_OFFSET_OUT_OF_RANGE:
                if (s->fetch_offset > p->high_watermark &&
                    (source_is_behind(s) || source_is_denied(s))) {
                        source_move(s);
                        break;
                }
                if (s->fetch_offset == s->begin_offset && s->position == s->begin_offset &&
                    p->first_offset > s->begin_offset) {
                        /* The beginning was asked for, and went on before it was read. */
                        s->begin_offset = s->position_before = s->committed = p->first_offset;
                        source_start(s, p->first_offset);
                        break;
                }
                source_on_out_of_range(s, s->fetch_offset, p->first_offset, p->high_watermark);
                if (s->error == 0 && !s->has_ended && s->fetch_offset == asked_offset)
                        source_delay(s); /* it is said not to be there, and to be where to go on */
                break;

        case DRMQ_ERROR_DAMAGED:
                source_on_damaged(s, p->next_good_offset);
                break;

        default:
                source_fail(s,
                            drmq_error_to_errno(code),
                            UINT64_MAX,
                            "%s/%" PRIu32 ": %s",
                            s->subscription->topic,
                            s->number,
                            p->error->text && p->error->text[0] ? p->error->text
                                                                : drmq_error_text(code));
        }
}

/* A faulty node may give two partitions one id, so the key is a source and the topic breaks ties. */
static int source_compare_id(const void *key, const struct map_node *n) {
        const struct source *a = key, *b = CONTAINER_OF(n, struct source, in_fetch);

        if (a->id != b->id || !a->subscription)
                return CMP(a->id, b->id);
        return strcmp(a->subscription->topic, b->subscription->topic) ?: CMP(a->number, b->number);
}

static struct source *fetch_source(const struct fetch *f, uint64_t partition_id) {
        struct map_node *n = map_find(&f->by_id, &(struct source){ .id = partition_id });

        return n ? CONTAINER_OF(n, struct source, in_fetch) : NULL;
}

static bool fetch_is_distant(const struct fetch *f) {
        return session_round_trip_usec(f->session) >= DISTANT_USEC;
}

/* How many requests the fetch should keep in flight, to judge by the last response of its node. A reader of many
 * partitions that has caught up is better served by a session. */
static unsigned fetch_depth(const struct fetch *f) {
        const struct consumer *k = f->consumer;
        const size_t n_bytes = f->feed->response_bytes;

        if (n_bytes == 0 || f->n > CHAIN_SOURCES_MAX)
                return 0;
        if (!fetch_is_distant(f)) /* the node reads the next response while this one is processed */
                return n_bytes >= NEAR_CHAIN_BYTES_MIN && f->n < FETCH_SESSION_PARTITIONS_MIN
                               ? NEAR_CHAIN_DEPTH
                               : 0;
        if (n_bytes >= k->config.fetch_bytes / 2)
                return CONSUMER_CHAIN_MAX;
        return f->n < FETCH_SESSION_PARTITIONS_MIN ? CONSUMER_CHAIN_WAITING : 0;
}

static bool source_lags(const struct source *s);
static bool fetch_continue(struct fetch *f, bool has_data);

/* Return: 0; -EPROTO; -ENOMEM: the sources go on from where they are. */
static int fetch_take_batches(struct fetch *f, const struct frame *answer) {
        size_t n = answer->table.size / sizeof(struct fetch_slice), pos = 0;
        const struct fetch_slice *rows = (const void *) answer->table.data;
        int r;

        if (answer->table.size % sizeof(struct fetch_slice) != 0)
                return -EPROTO;

        for (size_t i = 0; i < n; i++) {
                size_t n_bytes = le32_get(rows[i].batch_bytes);
                struct source *s;

                if (n_bytes > answer->body.size - pos)
                        return -EPROTO;
                s = fetch_source(f, le64_get(rows[i].partition_id));
                if (s) {
                        f->last = s->slot;
                        if (list_is_empty(&s->in_served))
                                list_append(&f->served, &s->in_served);
                }
                if (s && s->error == 0 && !s->has_ended) {
                        r = source_take_batch(s,
                                              &rows[i],
                                              (struct slice){
                                                      .buf = answer->body.buf,
                                                      .data = answer->body.data + pos,
                                                      .size = n_bytes,
                                              });
                        if (r < 0)
                                return r;
                }
                pos += n_bytes;
        }
        return pos == answer->body.size ? 0 : -EPROTO;
}

/* The whole answer is that this node does not lead, or does not take requests. */
static void
source_on_leadership(struct source *s, const struct frame *answer, const struct session *from) {
        struct consumer *k = s->subscription->consumer;

        if (k->config.read_from == CONSUMER_READ_LEADER)
                answer_on_refused(answer, k->roster, s->shard, from);
        source_send_on(s);
}

/* I5. A source leaves its chain if the node did not continue exactly where the source stands. */
static void chain_check(struct fetch *f, const Drmq__Proto__FetchResponse *m) {
        for (size_t i = 0; i < m->n_partition; i++) {
                struct source *s = fetch_source(f, m->partition[i]->partition_id);

                if (s && m->partition[i]->chain_offset != s->fetch_offset) {
                        f->feed->response_bytes = 0; /* a plain fetch is sure to make progress */
                        source_leave_fetch(s);
                        source_place(s);
                }
        }
}

/* If @s moves to its leader, the other sources go too, so that they go on sharing fetches. */
static void fetch_prefer_leaders(struct fetch *f, struct source *s) {
        source_prefer_leader(s);
        for (size_t i = 0; s->fetch != f && i < f->n; i++)
                if (f->sources[i] && f->sources[i]->error == 0)
                        source_prefer_leader(f->sources[i]);
}

static void fetch_take_answer(struct fetch *f, const struct frame *answer) {
        bool is_leadership;
        _cleanup_(message_freep) Drmq__Proto__FetchResponse *m = NULL;
        char text[CALL_TEXT_MAX];
        uint32_t code = 0;
        int r;

        r = answer_unpack(answer, FRAME_FETCH, (ProtobufCMessage **) &m, &code, text);
        is_leadership = r >= 0 && roster_error_is_leadership(code);
        if (r >= 0 && m && f->chain != 0)
                chain_check(f, m);
        if (r >= 0 && code == DRMQ_ERROR_NONE)
                r = fetch_take_batches(f, answer);
        else if (r >= 0 && !is_leadership && !drmq_error_is_retriable(code))
                r = drmq_error_to_errno(code);
        else if (r >= 0)
                r = -EAGAIN;

        f->session_id = r >= 0 ? m->session : 0;
        for (size_t i = 0; r < 0 && i < f->n; i++) {
                struct source *s = f->sources[i];

                if (!s)
                        continue;
                if (is_leadership)
                        source_on_leadership(s, answer, f->session);
                else if (r == -EAGAIN || r == -ENOMEM) {
                        source_leave_fetch(s);
                        source_delay(s);
                } else
                        source_fail(s,
                                    r,
                                    UINT64_MAX,
                                    "%s/%" PRIu32 ": %s",
                                    s->subscription->topic,
                                    s->number,
                                    r == -EPROTO ? "invalid response from the node" : text);
        }

        for (size_t i = 0; r >= 0 && i < m->n_partition; i++) {
                struct source *s = fetch_source(f, m->partition[i]->partition_id);

                if (!s || s->error < 0)
                        continue;
                if (m->partition[i]->error && m->partition[i]->error->code != DRMQ_ERROR_NONE) {
                        source_leave_fetch(s);
                        source_on_error(s, m->partition[i], f->session);
                } else {
                        s->failing_usec = s->refused_usec = s->denied_usec = 0;
                        s->is_ahead = m->partition[i]->high_watermark < s->fetch_offset;
                        s->is_cut_off = m->partition[i]->is_cut_off;
                        if (m->partition[i]->is_slow)
                                f->feed->slow_until_usec = io_now(f->consumer->io) + SLOW_USEC;
                        f->is_changed =
                                f->is_changed || ((s->is_ahead || s->is_cut_off) && source_lags(s));
                        if (m->partition[i]->high_watermark == s->fetch_offset &&
                            answer->body.size > 0 && fetch_is_distant(f))
                                fetch_prefer_leaders(f, s);
                }
        }
}

static void fetch_free(struct fetch *f) {
        f->feed->n_fetches--;
        list_remove(&f->link);
        mem_free(f);
}

/* The leader has said that there is more. */
static bool source_knows_more(const struct source *s) {
        return s->fetch_offset < s->end_offset;
}

/* This replica had nothing in all the time, and others have come further, or may. */
static bool source_lags(const struct source *s) {
        if (s->error != 0)
                return false;
        return (s->is_cut_off && source_n_choices(s) > 1) ||
               ((source_knows_more(s) || s->is_ahead) && source_is_behind(s));
}

static void
on_fetch_done(struct session_request *q, int r, const struct frame *answer, void *userdata) {
        struct fetch *f = userdata;
        struct consumer *k = f->consumer;
        struct feed *feed = f->feed;
        bool goes_on;

        (void) q;
        k->n_ahead -= --f->n_requests > 0;
        feed->response_bytes = r >= 0 ? answer->body.size : 0;
        if (r >= 0)
                fetch_take_answer(f, answer);
        if (r >= 0 && answer->body.size > 0)
                long_poll_on_data(&feed->poll);
        if (f->n_requests > 0) {
                f->depth = fetch_depth(f);
                if (r >= 0)
                        consumer_pump(k);
                return;
        }
        if (r >= 0 && fetch_continue(f, answer->body.size > 0))
                return;
        long_poll_on_end(&feed->poll, f->session_id, r >= 0 ? answer->body.size : 0);
        /* An answer is filled in the order of its request: who had nothing is asked for first next time. */
        for (size_t i = 1; i <= f->n; i++) {
                struct source *s = f->sources[(f->last + i) % f->n];
                bool lags;

                if (!s)
                        continue;
                lags = r >= 0 && (answer->body.size == 0 || s->is_cut_off) && source_lags(s);
                s->failing_usec = s->refused_usec = s->denied_usec = 0;
                s->is_ahead = s->is_cut_off = false;
                source_leave_fetch(s);
                if (lags)
                        source_move(s);
                else
                        source_place(s);
        }
        fetch_free(f);
        /* The others are about to come back too, or the connection is not there. */
        goes_on = feed->n_fetches == 0 || io_now(k->io) < feed->poll.round_usec;
        if (r < 0 || answer->body.size > 0 || goes_on)
                consumer_pump(k);
}

/* ---- Silence ---- */

static bool fetch_is_wanted(const struct fetch *f) {
        for (size_t i = 0; i < f->n; i++)
                if (f->sources[i])
                        return true;
        return false;
}

/* When the node is to be taken for gone, unless something comes; USEC_INFINITY: nothing is expected. */
static usec_t feed_silent_usec(const struct feed *feed) {
        usec_t usec = USEC_INFINITY;

        LIST_FOREACH((struct list *) &feed->consumer->fetches, f, struct fetch, link)
                if (f->feed == feed && fetch_is_wanted(f))
                        usec = MIN(usec, MAX(f->due_usec, session_heard_usec(f->session)));
        return usec_add(usec, SILENCE_USEC);
}

/* Where there is somebody else to ask. Without memory for the timer the connection's own patience
 * serves. */
static void feed_watch_silence(struct feed *feed, usec_t usec) {
        if (feed->node_id == 0 || feed->consumer->config.read_from == CONSUMER_READ_NODE ||
            usec == USEC_INFINITY)
                return;
        if (heap_node_is_linked(&feed->silence_timer.node) && feed->silence_usec <= usec)
                return;

        feed->silence_usec = usec;
        (void) io_timer_set(feed->consumer->io, &feed->silence_timer, usec);
}

/* Its node says nothing: who may goes on elsewhere. The requests stay, so that the connection notices. */
static void feed_leave(struct feed *feed) {
        struct consumer *k = feed->consumer;

        LIST_FOREACH(&k->fetches, f, struct fetch, link)
                for (size_t i = 0; f->feed == feed && i < f->n; i++) {
                        struct source *s = f->sources[i];

                        if (!s)
                                continue;
                        if (k->config.read_from == CONSUMER_READ_LEADER)
                                roster_on_silence(k->roster, s->shard);
                        if (source_n_choices(s) > 1 ||
                            (k->config.read_from == CONSUMER_READ_LEADER &&
                             roster_leader(k->roster, s->shard) != feed->node_id))
                                source_move(s);
                }
        consumer_pump(k);
}

void on_feed_silence(struct io_timer *t, void *userdata) {
        struct feed *feed = userdata;
        usec_t now = io_now(feed->consumer->io), usec = feed_silent_usec(feed);

        (void) t;
        if (usec <= now) {
                feed_leave(feed);
                usec = usec_add(now, ROSTER_SILENCE_USEC);
        }
        feed_watch_silence(feed, usec);
}

/* ---- Requests ---- */

/* Enough is there: the rest of its partition waits. */
static bool source_has_room(const struct source *s) {
        const struct consumer *k = s->subscription->consumer;

        return list_is_empty(&s->chunks) || (s->buffered_bytes < PREFETCH * k->config.fetch_bytes &&
                                             k->buffered_bytes < k->config.buffer_bytes);
}

/* Who knows that there is more does not wait long for a replica that lags. */
static uint32_t feed_wait_ms(struct feed *f, bool knows_more) {
        const struct consumer *k = f->consumer;
        const uint32_t ms = long_poll_wait_ms(&f->poll, io_now(k->io), f->n_fetches);

        return f->n_fetches + 1 == CONSUMER_REQUESTS_MAX || (knows_more && f->node_id != 0)
                       ? MIN(ms, CONSUMER_LAST_WAIT_MS)
                       : ms;
}

static void fetch_write_want(struct fetch *f, struct source *s, struct byte_writer *wants) {
        const struct fetch_want want = { .partition_id = le64_of(s->id),
                                         .offset = le64_of(s->fetch_offset) };

        byte_writer_bytes(wants, &want, sizeof(want));
        s->is_behind = source_knows_more(s);
        f->n_behind += s->is_behind;
}

/* A fetch costs the node some work for each partition, so it should return a few batches of each. */
static size_t fetch_max_bytes(const struct fetch *f) {
        const struct consumer_config *c = &f->consumer->config;
        const size_t partition_bytes = 8192;

        if (!c->grows_fetches || f->chain != 0 || fetch_is_distant(f))
                return c->fetch_bytes;
        return MAX(c->fetch_bytes, MIN(f->n * partition_bytes, c->buffer_bytes / 2));
}

static int fetch_send(struct fetch *f) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer wants = {};
        struct session_request *q = f->requests;
        struct consumer *k = f->consumer;
        struct byte_writer w;
        int r;

        if (f->session_id == 0)
                f->n_behind = 0;
        /* The requests of a chain begin with different sources, so that all are served. */
        for (size_t i = 0; f->session_id == 0 && i < f->n; i++) {
                struct source *s = f->sources[(f->turn + i) % f->n];

                if (s)
                        fetch_write_want(f, s, &wants);
        }
        f->turn++;
        for (struct source *s;
             f->session_id != 0 && (s = list_pop(&f->served, struct source, in_served));) {
                f->n_behind -= s->is_behind;
                fetch_write_want(f, s, &wants);
        }
        if (wants.failed)
                return -ENOMEM;

        m.session = f->session_id;
        m.chain = f->chain;
        m.opens_session = m.session == 0 && m.chain == 0 &&
                          long_poll_opens_session(&f->feed->poll, f->n, &m.session);
        m.wait_ms = feed_wait_ms(f->feed, f->n_behind > 0);
        f->due_usec = usec_add(io_now(k->io), m.wait_ms * USEC_PER_MSEC);
        m.max_bytes = (uint32_t) fetch_max_bytes(f);
        m.from_leader = k->config.read_from == CONSUMER_READ_LEADER;
        while (q->session)
                q++;
        *q = (struct session_request){ .on_done = on_fetch_done, .userdata = f };
        byte_writer_init(&w, 0);
        r = message_pack(&m, &w);
        if (r >= 0)
                r = session_send(f->session,
                                 q,
                                 FRAME_FETCH,
                                 /* flags= */ 0,
                                 w.data,
                                 w.size,
                                 wants.data,
                                 wants.size,
                                 /* body= */ NULL,
                                 0);
        byte_writer_done(&w);
        if (r >= 0)
                k->n_ahead += f->n_requests++ > 0;
        return r;
}

/* Sends further requests of a chain while their responses would fit into the buffer. */
static void chain_extend(struct fetch *f) {
        const struct consumer *k = f->consumer;
        const size_t n_bytes = MAX(f->feed->response_bytes, k->config.fetch_bytes);

        while (f->n_requests > 0 && f->n_requests < f->depth && !f->is_changed &&
               session_n_requests(f->session) < CHAIN_SESSION_REQUESTS_MAX &&
               k->buffered_bytes + (k->n_ahead + 2) * n_bytes <= k->config.buffer_bytes) {
                for (size_t i = 0; i < f->n; i++)
                        if (!f->sources[i] || f->sources[i]->is_paused)
                                return;
                f->feed->n_fetches--; /* as in fetch_continue() */
                if (fetch_send(f) < 0)
                        f->depth = 0;
                f->feed->n_fetches++;
        }
}

/* Sends the next request of the fetch's session, unless its set of sources should change. An idle fetch also
 * ends so that it can merge with others, or leave a replica that lags. */
static bool fetch_continue(struct fetch *f, bool has_data) {
        struct feed *feed = f->feed;
        bool is_failing;
        int r;

        if (f->session_id == 0 || f->is_changed || !list_is_empty(&feed->idle) ||
            fetch_depth(f) > 0 || (!has_data && (feed->n_fetches > 1 || f->n_behind > 0)) ||
            feed_session(feed, &is_failing) != f->session)
                return false;
        LIST_FOREACH(&f->served, s, struct source, in_served)
                if (s->is_paused || !source_has_room(s))
                        return false;
        feed->n_fetches--; /* the wait depends on the number of other fetches */
        r = fetch_send(f);
        feed->n_fetches++;
        feed_watch_silence(feed, usec_add(f->due_usec, SILENCE_USEC));
        return r >= 0;
}

/* All that may be asked for of one node, in one request. */
static void feed_pump(struct feed *feed) {
        struct consumer *k = feed->consumer;
        struct session *session;
        bool is_failing;
        struct fetch *f;
        size_t n = 0;

        if (feed->n_fetches >= CONSUMER_REQUESTS_MAX)
                return;
        LIST_FOREACH(&feed->idle, s, struct source, in_state)
                n += source_has_room(s);
        if (n == 0)
                return;
        session = feed_session(feed, &is_failing);
        if (!session) {
                /* Nothing may ever be heard of a node: its sources look for another, or give up. */
                LIST_FOREACH(&feed->idle, s, struct source, in_state)
                        if (is_failing)
                                source_delay(s);
                return;
        }

        f = mem_alloc(sizeof(struct fetch) + n * sizeof(f->sources[0]));
        if (f) {
                *f = (struct fetch){
                        .consumer = k,
                        .feed = feed,
                        .session = session,
                        .n_allocated = n,
                };
                list_init(&f->served);
                map_init(&f->by_id, source_compare_id);
                LIST_FOREACH(&feed->idle, s, struct source, in_state)
                        if (source_has_room(s))
                                f->sources[f->n++] = s;
                f->depth = fetch_depth(f);
                f->chain = f->depth > 0 ? io_random_u64(k->io) | 1 : 0;
        }
        if (!f || fetch_send(f) < 0) {
                mem_free(f);
                /* Out of memory: in a while. */
                LIST_FOREACH(&feed->idle, s, struct source, in_state)
                        if (source_has_room(s)) {
                                source_delay(s);
                                break;
                        }
                return;
        }

        list_append(&k->fetches, &f->link);
        feed->n_fetches++;
        for (size_t i = 0; i < f->n; i++) {
                f->sources[i]->fetch = f; /* I1 */
                f->sources[i]->slot = i;
                (void) map_insert(&f->by_id, f->sources[i], &f->sources[i]->in_fetch, NULL);
                list_remove(&f->sources[i]->in_state);
        }
        feed_watch_silence(feed, usec_add(f->due_usec, SILENCE_USEC));
}

void consumer_pump(struct consumer *k) {
        LIST_FOREACH(&k->feeds, f, struct feed, link)
                feed_pump(f);
        LIST_FOREACH(&k->fetches, f, struct fetch, link)
                chain_extend(f);
        if (!list_is_empty(&k->delayed) && !heap_node_is_linked(&k->delay_timer.node))
                (void) io_timer_set(k->io, &k->delay_timer, io_now(k->io)); /* else with the next */
}

void consumer_drop_fetches(struct consumer *k) {
        LIST_FOREACH(&k->fetches, f, struct fetch, link) {
                for (size_t i = 0; i < f->n; i++)
                        if (f->sources[i])
                                source_leave_fetch(f->sources[i]);
                for (size_t i = 0; i < ELEMENTSOF(f->requests); i++)
                        session_cancel(f->requests + i);
                k->n_ahead -= f->n_requests - 1;
                fetch_free(f);
        }
}
