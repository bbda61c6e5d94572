/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of leaser.h. */
#include "client/leaser.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "client/haul.h"
#include "client/long-poll.h"

#define RESPONSE_BYTES (UINT32_C(4) << 20)
/* How long the messages of one shard wait for those of the others. */
#define GATHER_USEC (250 * USEC_PER_MSEC)
/* How long the receive goes on after its wait, while its messages turn out to be expired or cannot be read. */
#define GRACE_USEC (2 * USEC_PER_SEC)
/* How long the return of unused leases may delay a caller, or a later receive (I4). */
#define CLEANUP_USEC (2 * USEC_PER_SEC)
#define RETRY_USEC (100 * USEC_PER_MSEC)
/* For this long after a topic's last messages, a silent leader is soon suspected. An idle topic causes no such traffic. */
#define RECENT_USEC (10 * USEC_PER_SEC)

/* The requests to one shard. */
struct leg {
        struct leaser *leaser;
        struct call call;
        const struct topic_place *places;
        size_t n_places;
        usec_t retry_usec; /* the next request is not sent before */
        char *why_paused;
        bool has_answered; /* that it has nothing, or with messages */
        bool looks_ahead, is_busy;
        bool is_in_doubt; /* I5 */
};

/* A request that settles leases that are not in the result. */
struct cleanup {
        struct list link;
        uint64_t shard;
        struct receipts *receipts;
};

struct leaser {
        struct roster *roster;
        struct io *io;
        struct map *topics;
        struct receiver_config config; /* owns its strings */
        void (*on_change)(void *userdata);
        void *userdata;

        uint64_t member;
        struct io_timer timer;
        struct roster_watch watch;
        struct call metadata;
        usec_t metadata_usec; /* when to ask for it; USEC_INFINITY: it is not needed */
        struct topic_place *places;
        size_t n_places;     /* after the result, only those that were in doubt may be left */
        size_t n_partitions; /* of the topic */
        struct leg *legs;
        size_t n_legs;
        struct haul haul, spare; /* the second has what came after the result */
        struct list cleanups;
        struct list late; /* in roster_late_leasers() */
        uint64_t n_missed;

        usec_t wait_end_usec;
        usec_t gather_end_usec;  /* 0: no messages have come */
        usec_t report_usec;      /* I3: when the result stops waiting for the cleanup */
        usec_t overtake_usec;    /* I4: when later receives stop waiting for it */
        usec_t stop_usec;        /* when the legs are next told to stop */
        usec_t cleanup_end_usec; /* 0: there is no result */
        int result;
        char text[CALL_TEXT_MAX];
};

static void leaser_step(struct leaser *v);

static bool has_result(const struct leaser *v) {
        return v->cleanup_end_usec > 0;
}

/* Notes an error, which counts unless there are messages. */
static void leaser_fail(struct leaser *v, int error, const char *text) {
        if (v->result < 0 || has_result(v))
                return;
        v->result = error;
        if (error == -ENOMEM)
                (void) snprintf(v->text, sizeof(v->text), "out of memory");
        else if (error == -ECANCELED)
                (void) snprintf(v->text, sizeof(v->text), "interrupted");
        else
                (void) snprintf(
                        v->text, sizeof(v->text), "topic \"%s\": %s", v->config.topic, text);
}

static const char *text_of(const Drmq__Proto__Error *e) {
        return e->text && e->text[0] ? e->text : drmq_error_text(e->code);
}

/* ---- Leases that are not delivered ---- */

static void step_soon(void *userdata) {
        struct leaser *v = userdata;

        (void) io_timer_set(v->io, &v->timer, io_now(v->io)); /* or at the end of the cleanup */
}

static int cleanup_compare(const void *a, const void *b) {
        const struct haul_item *x = a, *y = b;

        return CMP(x->receipt.shard, y->receipt.shard) ?:
               CMP(x->fate, y->fate) ?:
               CMP(x->message.partition, y->message.partition) ?:
               CMP(x->receipt.run.first_offset, y->receipt.run.first_offset);
}

/* Settles the items from @first on by their fates, returns those that have none, and drops them. If an allocation fails, their
 * leases run out. */
static void settle_from(struct leaser *v, struct haul *h, size_t first) {
        _cleanup_(mem_freep) struct receipt *receipts =
                first < h->n ? new (struct receipt, h->n - first) : NULL;

        if (receipts)
                qsort(h->items + first, h->n - first, sizeof(h->items[0]), cleanup_compare);
        for (size_t i = first, n; receipts && i < h->n; i += n) {
                const enum settle_kind fate = h->items[i].fate;
                const uint64_t shard = h->items[i].receipt.shard;
                struct receipts_config config = {
                        .receipts = receipts,
                        .kind = fate ?: SETTLE_EXTEND,
                        .is_return = fate == 0,
                        .member = v->member,
                        .deadline_usec = usec_add(io_now(v->io), v->config.timeout_usec),
                        .on_done = step_soon,
                        .userdata = v,
                };
                struct cleanup *c = new0(struct cleanup, 1);

                for (n = 0; n < RECEIPTS_MAX && i + n < h->n && h->items[i + n].fate == fate &&
                            h->items[i + n].receipt.shard == shard;
                     n++)
                        receipts[n] = h->items[i + n].receipt;
                config.n = n;
                if (c && receipts_new(v->roster, &config, &c->receipts) >= 0) {
                        c->shard = shard;
                        list_append(&v->cleanups, &c->link);
                } else
                        mem_free(c);
        }
        h->n = first;
        if (first == 0)
                haul_done(h);
}

static void drop_cleanups(struct leaser *v, bool is_all) {
        LIST_FOREACH(&v->cleanups, c, struct cleanup, link)
                if (is_all || receipts_result(c->receipts) != -EINPROGRESS) {
                        list_remove(&c->link);
                        receipts_free(c->receipts);
                        mem_free(c);
                }
}

static bool may_have_surplus(struct leaser *v, uint64_t shard) {
        for (const struct leg *g = v->legs; g < v->legs + v->n_legs; g++) {
                if (g->places->shard == shard && call_is_pending(&g->call))
                        return true;
                /* A split moves partitions to a shard with a higher number. */
                if (g->places->shard <= shard && g->is_in_doubt)
                        return true;
        }
        LIST_FOREACH(&v->cleanups, c, struct cleanup, link)
                if (c->shard == shard)
                        return true;
        return false;
}

/* I4 */
static bool would_overtake(const struct leaser *v, uint64_t shard) {
        LIST_FOREACH(roster_late_leasers(v->roster), other, struct leaser, late)
                if (io_now(v->io) < other->overtake_usec &&
                    streq(other->config.topic, v->config.topic) &&
                    streq(other->config.group, v->config.group) && may_have_surplus(other, shard))
                        return true;
        return false;
}

/* ---- One shard ---- */

static void leaser_on_outdated(struct leaser *v) {
        topic_cache_forget(v->topics, v->config.topic);
        if (!call_is_pending(&v->metadata) && v->metadata_usec == USEC_INFINITY)
                v->metadata_usec = io_now(v->io);
}

/* Notes the pauses and errors of a response. Returns whether the request must be repeated. */
static bool leg_take_partitions(struct leg *g, const Drmq__Proto__GroupFetchResponse *m) {
        bool must_repeat = m->must_repeat;

        g->why_paused = mem_free(g->why_paused);
        g->is_busy = false;
        for (size_t i = 0; i < m->n_partition; i++) {
                const Drmq__Proto__GroupFetchPartition *p = m->partition[i];

                g->leaser->n_missed += p->n_removed;
                if (p->why_paused[0] && !g->why_paused)
                        g->why_paused = mem_strdup(p->why_paused);
                if (!p->error || p->error->code == DRMQ_ERROR_NONE)
                        continue;
                must_repeat = true;
                roster_on_retry(g->leaser->roster, p->error);
                if (drmq_error_is_retriable(p->error->code))
                        g->is_busy = true;
                else if (p->error->code != DRMQ_ERROR_UNKNOWN_GROUP &&
                         p->error->code != DRMQ_ERROR_UNKNOWN_PARTITION)
                        leaser_fail(
                                g->leaser, drmq_error_to_errno(p->error->code), text_of(p->error));
        }
        return must_repeat;
}

static void leg_take(struct leg *g, const Drmq__Proto__GroupFetchResponse *m) {
        struct leaser *v = g->leaser;
        struct haul *h = has_result(v) ? &v->spare : &v->haul;
        const struct haul_source source = {
                v->config.topic, g->places, g->n_places, v->config.n_max
        };
        const bool was_paused = g->why_paused, must_repeat = leg_take_partitions(g, m);
        const usec_t now = io_now(v->io);
        const int r = haul_add(h, &source, m, g->call.table, g->call.body);

        if (r < 0)
                leaser_fail(v,
                            r,
                            r == -EBADMSG ? "a batch was corrupted in transit"
                                          : "invalid response from the node");
        g->looks_ahead = m->must_repeat || m->n_delivery > 0;
        g->has_answered |= !must_repeat && m->n_delivery == 0;
        /* Otherwise retry_usec is that of the request, so a node that has no room for it is not flooded. */
        if (!g->is_busy && (g->looks_ahead || was_paused != (g->why_paused != NULL)))
                g->retry_usec = now;

        if (has_result(v) || h->n_messages == 0)
                settle_from(v, h, 0);
        else if (v->gather_end_usec == 0) {
                call_cancel(&v->metadata); /* new legs would get these messages again */
                v->report_usec = usec_add(now, GATHER_USEC);
                /* If this shard has waited, so have the others. */
                v->gather_end_usec = m->has_waited ? now : v->report_usec;
        }
}

static void on_leg_done(_unused_ struct call *c,
                        int r,
                        const char *text,
                        const ProtobufCMessage *answer,
                        void *userdata) {
        const Drmq__Proto__GroupFetchResponse *m = (const void *) answer;
        struct leg *g = userdata;
        const bool was_in_doubt = g->is_in_doubt || g->call.in_doubt || g->call.error < 0;

        g->is_in_doubt = false;
        if (r < 0 && g->call.code != DRMQ_ERROR_UNKNOWN_PARTITION) {
                topic_cache_forget(g->leaser->topics, g->leaser->config.topic);
                leaser_fail(g->leaser, r, text);
        } else if (r < 0 || m->is_outdated) {
                leaser_on_outdated(g->leaser);
                g->leaser->metadata_usec = MAX(g->leaser->metadata_usec, g->retry_usec);
                g->retry_usec = USEC_INFINITY;
                g->is_in_doubt = was_in_doubt;
        } else
                leg_take(g, m);
        leaser_step(g->leaser);
}

/* A wait ends before a lease would, so a leader that has vanished delays a job no more than a lost response does. */
static uint32_t leg_wait_ms(const struct leg *g, usec_t now) {
        const struct leaser *v = g->leaser;
        const uint32_t round_ms = MIN(v->config.lease_ms ?: LONG_POLL_MS_MAX, LONG_POLL_MS_MAX);

        if (has_result(v))
                return 0;
        if (now >= v->wait_end_usec)
                return g->has_answered ? LONG_POLL_MS_MIN : 0;
        return (uint32_t) MIN((v->wait_end_usec - now + USEC_PER_MSEC - 1) / USEC_PER_MSEC,
                              (usec_t) MAX(round_ms, LONG_POLL_MS_MIN));
}

static int leg_send(struct leg *g, usec_t now) {
        Drmq__Proto__GroupReceiveRequest m = DRMQ__PROTO__GROUP_RECEIVE_REQUEST__INIT;
        Drmq__Proto__GroupJoinRequest join = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupSettings settings = DRMQ__PROTO__GROUP_SETTINGS__INIT;
        _cleanup_(mem_freep) Drmq__Proto__GroupJoinPartition *partitions =
                new (Drmq__Proto__GroupJoinPartition, g->n_places);
        _cleanup_(mem_freep) Drmq__Proto__GroupJoinPartition **pointers =
                new (Drmq__Proto__GroupJoinPartition *, g->n_places);
        struct leaser *v = g->leaser;
        const struct cached_topic *t = topic_cache_find(v->topics, v->config.topic);
        Drmq__Proto__GroupStoredSetting limits[2], *limit_pointers[] = { limits, limits + 1 };

        if (!partitions || !pointers)
                return -ENOMEM;
        for (size_t i = 0; i < g->n_places; i++) {
                drmq__proto__group_join_partition__init(partitions + i);
                partitions[i].partition_id = g->places[i].id;
                pointers[i] = partitions + i;
        }
        settings.tries = v->config.tries;
        join.group = (char *) v->config.group;
        join.name = (char *) v->config.name;
        join.member = v->member;
        join.window = v->config.n_max;
        join.confirms_from = v->config.confirms_from;
        join.reader = v->config.reader;
        join.partition = pointers;
        join.n_partition = g->n_places;
        join.settings = &settings;
        m.join = &join;
        m.shard = g->places->shard;
        m.topic_partitions = (uint32_t) v->n_partitions;
        m.lease_ms = v->config.lease_ms;
        m.wait_ms = leg_wait_ms(g, now);
        m.max_bytes = RESPONSE_BYTES;
        m.is_paused = g->why_paused != NULL;
        m.looks_ahead = g->looks_ahead;
        m.queue_setting = limit_pointers;
        m.n_queue_setting = v->config.limits.n;
        for (size_t i = 0; i < m.n_queue_setting; i++) {
                drmq__proto__group_stored_setting__init(limits + i);
                limits[i].key = v->config.limits.settings[i].key;
                limits[i].value = v->config.limits.settings[i].value;
                limits[i].second = v->config.limits.settings[i].second;
        }

        g->retry_usec = usec_add(now, RETRY_USEC);
        g->call.patience_usec = m.wait_ms * USEC_PER_MSEC;
        if (t && t->received_usec > 0 && now < usec_add(t->received_usec, RECENT_USEC))
                g->call.patience_usec = MIN(g->call.patience_usec, ROSTER_SILENCE_USEC);
        return call_start(&g->call,
                          v->roster,
                          m.shard,
                          FRAME_GROUP_RECEIVE,
                          &m,
                          usec_add(MAX(v->wait_end_usec, now), v->config.timeout_usec));
}

/* Asks the leader to respond now. A request that no node can have seen is dropped instead. */
static void leg_stop(struct leg *g) {
        Drmq__Proto__ReceiveStopRequest m = DRMQ__PROTO__RECEIVE_STOP_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct session_request q = { .on_done = g->call.request.on_done };

        if (!session_request_is_pending(&g->call.request)) {
                if (has_result(g->leaser) && !g->is_in_doubt && !g->call.in_doubt &&
                    g->call.error == 0)
                        call_cancel(&g->call);
                return;
        }
        m.correlation = g->call.request.correlation;
        if (message_pack(&m, &w) >= 0 &&
            session_send(
                    g->call.session, &q, FRAME_RECEIVE_STOP, 0, w.data, w.size, NULL, 0, NULL, 0) >=
                    0)
                session_cancel(&q);
}

static void drop_legs(struct leaser *v) {
        for (size_t i = 0; i < v->n_legs; i++) {
                call_done(&v->legs[i].call);
                mem_free(v->legs[i].why_paused);
        }
        v->legs = mem_free(v->legs);
        v->places = mem_free(v->places);
        v->n_legs = v->n_places = 0;
}

/* ---- The topic ---- */

static int place_compare(const void *key, const void *place) {
        return CMP(*(const uint64_t *) key, ((const struct topic_place *) place)->id);
}

/* Whether the partition may have leases that no response has reported. */
static bool may_have_leases(const struct leaser *v, uint64_t id) {
        for (const struct leg *g = v->legs; g < v->legs + v->n_legs; g++)
                if ((g->is_in_doubt || call_is_pending(&g->call)) &&
                    bsearch(&id, g->places, g->n_places, sizeof(g->places[0]), place_compare))
                        return true;
        return false;
}

/* Replaces the legs. By I1, the new ones get whatever the old ones have leased. */
static int leaser_plan(struct leaser *v, const struct cached_topic *t) {
        _cleanup_(mem_freep) struct topic_place *places = new (struct topic_place, t->n);
        _cleanup_(mem_freep) struct leg *legs = NULL;
        size_t n_shards = 1, n_places = 0, n_legs = 0;

        for (size_t i = 1; i < t->n; i++)
                n_shards += t->places[i].shard != t->places[i - 1].shard;
        legs = new0(struct leg, n_shards);
        if (!places || !legs)
                return -ENOMEM;
        for (const struct topic_place *p = t->places; p < t->places + t->n; p++) {
                const bool is_in_doubt = may_have_leases(v, p->id);

                if (p->shard == 0 || p->shard >= ROSTER_SHARDS_MAX)
                        return -EPROTO;
                if (has_result(v) && !is_in_doubt)
                        continue; /* I2 */
                if (n_legs == 0 || p->shard != legs[n_legs - 1].places->shard) {
                        struct leg *g = legs + n_legs++;

                        g->leaser = v;
                        g->places = places + n_places;
                        call_init(&g->call, on_leg_done, g);
                }
                places[n_places++] = *p;
                legs[n_legs - 1].n_places++;
                legs[n_legs - 1].is_in_doubt |= is_in_doubt;
        }

        /* A request that its leader has deferred can be overtaken by the new one, which then does not supersede it.
         * Unless it is stopped, it outlives the receive and leases messages for nobody. */
        for (size_t i = 0; i < v->n_legs; i++)
                leg_stop(v->legs + i);
        drop_legs(v);
        v->places = TAKE_PTR(places);
        v->legs = TAKE_PTR(legs);
        v->n_places = n_places;
        v->n_legs = n_legs;
        v->n_partitions = t->n;
        return 0;
}

static void forget_doubts(struct leaser *v) {
        for (size_t i = 0; i < v->n_legs; i++)
                v->legs[i].is_in_doubt = false;
}

static void ask_metadata(struct leaser *v, uint64_t target) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;
        int r;

        m.topic = (char **) &v->config.topic;
        m.n_topic = 1;
        m.current = v->n_legs > 0;
        v->metadata_usec = USEC_INFINITY;
        r = call_start(&v->metadata,
                       v->roster,
                       target,
                       FRAME_METADATA,
                       &m,
                       usec_add(io_now(v->io), v->config.timeout_usec));
        if (r < 0)
                leaser_fail(v, r, "the request is too large");
}

static bool has_same_places(const struct leaser *v, const struct cached_topic *t) {
        for (size_t i = 0; i < v->n_legs; i++)
                if (v->legs[i].retry_usec == USEC_INFINITY)
                        return false; /* it must be sent again anyway */
        for (size_t i = 0; t->n == v->n_places && i < t->n; i++)
                if (t->places[i].id != v->places[i].id || t->places[i].shard != v->places[i].shard)
                        return false;
        return t->n == v->n_places;
}

/* Returns 0 or a negative errno, with *@ret_text. */
static int take_topic(struct leaser *v, const Drmq__Proto__Topic *topic, const char **ret_text) {
        const uint32_t code = topic->error ? topic->error->code : DRMQ_ERROR_NONE;
        const usec_t now = io_now(v->io);
        const struct cached_topic *t;

        if (code == DRMQ_ERROR_UNKNOWN_TOPIC && !roster_is_sure(v->roster, v->metadata.target)) {
                ask_metadata(v, ROSTER_SHARD_METADATA);
                return 0;
        }
        if (drmq_error_is_retriable(code)) {
                v->metadata_usec = usec_add(now, CONSUMER_TOPIC_WAIT_USEC);
                return 0;
        }
        if (code != DRMQ_ERROR_NONE) {
                *ret_text = text_of(topic->error);
                return drmq_error_to_errno(code);
        }
        if (topic->n_partition == 0)
                return -EPROTO;
        t = topic_cache_put(v->topics, topic);
        return !t ? -ENOMEM : has_same_places(v, t) ? 0 : leaser_plan(v, t);
}

static void on_metadata(_unused_ struct call *c,
                        int r,
                        const char *text,
                        const ProtobufCMessage *answer,
                        void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        struct leaser *v = userdata;

        if (r >= 0) {
                text = "invalid response from the node";
                r = m->n_topic == 1 && streq(m->topic[0]->name, v->config.topic)
                            ? take_topic(v, m->topic[0], &text)
                            : -EPROTO;
        }
        if (r < 0) {
                leaser_fail(v, r, text);
                forget_doubts(v);
        }
        leaser_step(v);
}

/* A shard that was split may have no leader that could report that. */
static void
on_roster_event(_unused_ struct roster_watch *w, enum roster_event event, void *userdata) {
        struct leaser *v = userdata;

        for (size_t i = 0; event == ROSTER_SPLIT && !has_result(v) && i < v->n_legs; i++)
                if (roster_shard_was_split(v->roster, v->legs[i].places->shard) &&
                    roster_leader(v->roster, v->legs[i].places->shard) == 0) {
                        leaser_on_outdated(v);
                        step_soon(v);
                }
}

/* ---- Steps ---- */

static bool has_pending_leg(const struct leaser *v) {
        for (size_t i = 0; i < v->n_legs; i++)
                if (call_is_pending(&v->legs[i].call))
                        return true;
        return false;
}

static bool has_doubt(const struct leaser *v) {
        for (size_t i = 0; i < v->n_legs; i++)
                if (v->legs[i].is_in_doubt)
                        return true;
        return false;
}

/* I5. It waits for the other legs, because new metadata replaces them all. If a request fails to start, the next step retries it. */
static void resolve_doubts(struct leaser *v, usec_t now) {
        if (has_pending_leg(v) || call_is_pending(&v->metadata))
                return;
        for (const struct leg *g = v->legs; g < v->legs + v->n_legs; g++)
                if (g->is_in_doubt && g->retry_usec == USEC_INFINITY) {
                        if (v->metadata_usec == USEC_INFINITY || now >= v->metadata_usec)
                                ask_metadata(v, ROSTER_ANY);
                        return;
                }
        for (struct leg *g = v->legs; g < v->legs + v->n_legs; g++)
                if (g->is_in_doubt)
                        (void) leg_send(g, now);
}

/* A request that is repeated with a new leader waits again, so the stop is repeated too. Returns when that is due. */
static usec_t stop_legs(struct leaser *v, usec_t now) {
        if (now >= v->stop_usec) {
                for (size_t i = 0; i < v->n_legs; i++)
                        leg_stop(v->legs + i);
                v->stop_usec = usec_add(now, RETRY_USEC);
        }
        return v->stop_usec;
}

/* Whether the wait has ended without messages. If some cannot be read, that is an error. */
static bool is_over(struct leaser *v, usec_t now) {
        const bool is_late = now >= usec_add(v->wait_end_usec, GRACE_USEC);
        bool is_busy = false;

        if (now < v->wait_end_usec)
                return false;
        if (now >= usec_add(v->wait_end_usec, 2 * v->config.timeout_usec)) {
                leaser_fail(v, -ETIMEDOUT, "timed out waiting for its leaders");
                return true;
        }
        for (size_t i = 0; i < v->n_legs; i++) {
                const struct leg *g = v->legs + i;
                const bool has_reason = g->looks_ahead || g->is_busy ||
                                        now < roster_throttle(v->roster)->active_usec;

                if ((!g->has_answered || g->is_busy) && !(is_late && has_reason))
                        return false;
                is_busy |= g->is_busy;
        }
        if (is_busy)
                leaser_fail(
                        v, -EAGAIN, "there are messages, but they cannot be read at the moment");
        return v->n_legs > 0;
}

/* Sends the requests that are due. Returns the time of the next step. */
static usec_t send_due(struct leaser *v, usec_t now) {
        usec_t next = now < v->wait_end_usec ? v->wait_end_usec : usec_add(now, GATHER_USEC);

        if (now >= v->metadata_usec)
                ask_metadata(v, ROSTER_ANY);
        for (size_t i = 0; i < v->n_legs; i++) {
                struct leg *g = v->legs + i;
                usec_t due_usec = g->retry_usec;
                int r;

                /* After the wait, a shard that has answered is asked again only while another one fails to. */
                if (g->has_answered && !g->is_busy && now >= v->wait_end_usec)
                        due_usec = MAX(due_usec, usec_add(v->wait_end_usec, GATHER_USEC));
                if (call_is_pending(&g->call))
                        continue;
                if (would_overtake(v, g->places->shard))
                        due_usec = MAX(due_usec, usec_add(now, RETRY_USEC));
                if (now < due_usec)
                        next = MIN(next, due_usec);
                else if ((r = leg_send(g, now)) < 0)
                        leaser_fail(v, r, "the request is too large");
        }
        return v->result < 0 ? now : MIN(next, v->metadata_usec);
}

/* I2 */
static void leaser_finish(struct leaser *v, usec_t now) {
        struct cached_topic *t = topic_cache_find(v->topics, v->config.topic);
        const size_t n =
                v->result == -ECANCELED ? 0 : MIN(v->haul.n_messages, (size_t) v->config.n_max);

        if (n > 0)
                v->result = (int) n;
        if (n > 0 && t)
                t->received_usec = now;
        v->cleanup_end_usec = v->overtake_usec = usec_add(now, CLEANUP_USEC);
        if (n == 0)
                v->report_usec = v->cleanup_end_usec;
        if (v->config.cleans_up_in_background)
                v->cleanup_end_usec = usec_add(v->cleanup_end_usec, v->config.timeout_usec);
        v->stop_usec = now;
        call_cancel(&v->metadata);
        haul_sort(&v->haul, v->member);
        settle_from(v, &v->haul, n);
}

/* Returns the time of the next step. */
static usec_t leaser_advance(struct leaser *v, usec_t now) {
        usec_t next;

        drop_cleanups(v, /* is_all= */ false);
        if (!has_result(v) && v->result != -ECANCELED && now < v->gather_end_usec &&
            has_pending_leg(v))
                return v->config.wait_usec == 0 ? v->gather_end_usec
                                                : MIN(stop_legs(v, now), v->gather_end_usec);
        if (!has_result(v) && v->result == 0 && v->gather_end_usec == 0 && !is_over(v, now))
                return send_due(v, now);
        if (!has_result(v))
                leaser_finish(v, now);

        next = stop_legs(v, now);
        if (now >= v->cleanup_end_usec) {
                for (size_t i = 0; i < v->n_legs; i++)
                        call_cancel(&v->legs[i].call);
                call_cancel(&v->metadata);
                forget_doubts(v);
                drop_cleanups(v, /* is_all= */ true);
        }
        resolve_doubts(v, now);
        if (leaser_is_idle(v)) {
                list_remove(&v->late);
                return USEC_INFINITY;
        }
        if (now < v->report_usec)
                return MIN(next, v->report_usec);
        if (list_is_empty(&v->late))
                list_append(roster_late_leasers(v->roster), &v->late);
        return next;
}

static void leaser_step(struct leaser *v) {
        const usec_t next = leaser_advance(v, io_now(v->io));

        if (next == USEC_INFINITY)
                io_timer_cancel(v->io, &v->timer);
        else if (io_timer_set(v->io, &v->timer, next) < 0) {
                leaser_fail(v, -ENOMEM, "");
                if (!has_result(v))
                        leaser_finish(v, io_now(v->io));
                (void) leaser_advance(v, v->cleanup_end_usec);
        }
        if (v->on_change)
                v->on_change(v->userdata);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        leaser_step(userdata);
}

int leaser_new(struct roster *c,
               struct map *topics,
               const struct receiver_config *config,
               void (*on_change)(void *userdata),
               void *userdata,
               struct leaser **ret) {
        const struct cached_topic *t = topic_cache_find(topics, config->topic);
        struct leaser *v = new0(struct leaser, 1);

        if (!v)
                return -ENOMEM;
        v->roster = c;
        v->io = roster_io(c);
        v->topics = topics;
        v->config = *config;
        v->config.group = mem_strdup(config->group);
        v->config.topic = mem_strdup(config->topic);
        v->config.name = mem_strdup(config->name ?: "");
        v->member = io_random_u64(v->io) >> 1 ?: 1;
        v->timer = (struct io_timer){ .on_timer = on_timer, .userdata = v };
        v->watch = (struct roster_watch){ .on_event = on_roster_event, .userdata = v };
        v->wait_end_usec = usec_add(io_now(v->io), config->wait_usec);
        v->metadata_usec = t ? USEC_INFINITY : 0;
        list_init(&v->cleanups);
        list_init(&v->late);
        call_init(&v->metadata, on_metadata, v);
        roster_watch_add(c, &v->watch);
        if (!v->config.group || !v->config.topic || !v->config.name ||
            (t && leaser_plan(v, t) < 0)) {
                topic_cache_forget(topics, config->topic);
                leaser_free(v);
                return -ENOMEM;
        }

        leaser_step(v);
        v->on_change = on_change;
        v->userdata = userdata;
        *ret = v;
        return 0;
}

struct leaser *leaser_free(struct leaser *v) {
        if (!v)
                return NULL;

        list_remove(&v->late);
        roster_watch_remove(&v->watch);
        io_timer_cancel(v->io, &v->timer);
        call_done(&v->metadata);
        drop_legs(v);
        drop_cleanups(v, /* is_all= */ true);
        haul_done(&v->haul);
        haul_done(&v->spare);
        mem_free((void *) v->config.group);
        mem_free((void *) v->config.topic);
        mem_free((void *) v->config.name);
        return mem_free(v);
}

void leaser_cancel(struct leaser *v) {
        if (!has_result(v) || (v->result > 0 && leaser_result(v) == -EINPROGRESS)) {
                /* Messages that have not been reported (I3) are returned too. */
                v->result = 0;
                v->cleanup_end_usec = 0;
                leaser_fail(v, -ECANCELED, "");
                leaser_step(v);
        }
}

bool leaser_is_idle(const struct leaser *v) {
        return has_result(v) && !has_pending_leg(v) && !has_doubt(v) && list_is_empty(&v->cleanups);
}

int leaser_result(const struct leaser *v) {
        return !list_is_empty(&v->late) || leaser_is_idle(v) ? v->result : -EINPROGRESS;
}

const char *leaser_error(const struct leaser *v) {
        return v->text;
}

static const struct haul_item *item_at(const struct leaser *v, size_t i) {
        assert(i < v->haul.n);

        return v->haul.items + i;
}

const struct consumer_message *leaser_message(const struct leaser *v, size_t i) {
        return &item_at(v, i)->message;
}

const struct receipt *leaser_receipt(const struct leaser *v, size_t i) {
        return &item_at(v, i)->receipt;
}

uint32_t leaser_attempt(const struct leaser *v, size_t i, bool *ret_has_crashed) {
        *ret_has_crashed = item_at(v, i)->has_crashed;
        return item_at(v, i)->attempt;
}

bool leaser_awaits_start(const struct leaser *v, size_t i) {
        return item_at(v, i)->awaits_start;
}

bool leaser_is_last_attempt(const struct leaser *v, size_t i) {
        return item_at(v, i)->is_last_attempt;
}

uint64_t leaser_n_missed(const struct leaser *v) {
        return v->n_missed;
}

const char *leaser_why_paused(const struct leaser *v) {
        for (size_t i = 0; i < v->n_legs; i++)
                if (v->legs[i].why_paused)
                        return v->legs[i].why_paused;
        return NULL;
}
