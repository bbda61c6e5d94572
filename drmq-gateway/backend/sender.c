/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/backend/sender.h"

#include <stdio.h>

#include "api/sqs-messages.h"
#include "base/alloc.h"
#include "batch/partitioner.h"

/* A producer signals readiness only for the topic that it looked up last, so the others are polled. */
#define POLL_USEC (20 * USEC_PER_MSEC)
/* A producer remembers every topic name that it was given. It is replaced after this many lookups. */
#define LOOKUPS_MAX 50000u
#define BATCH_BYTES_MIN 1024u

/* A producer and the number of its users: requests, and the sender while it is the shared one. */
struct outlet {
        struct sender *sender;
        drmq_client *client; /* lives as long as the producer */
        drmq_producer *producer;
        unsigned n_refs, n_lookups;
        uint32_t n_partitions; /* from the last on_partition() */
};

struct sender {
        struct gateway *gateway;
        drmq_client *client;
        struct outlet *shared;
        struct list waiting;  /* for the partitions of their topic */
        struct list sent;     /* for acknowledgements */
        struct list finished; /* for on_work(), because callbacks may not call the producer */
        sd_event_source *work, *poll;
        uint32_t turns[256]; /* the next partition for messages without a key, by topic hash */
};

static void move_to(struct list *list, struct produce *p) {
        list_remove(&p->link);
        list_append(list, &p->link);
}

static void finish(struct sender *s, struct produce *p) {
        move_to(&s->finished, p);
        (void) sd_event_source_set_enabled(s->work, SD_EVENT_ONESHOT);
}

/* ---- Producers ---- */

static void complete(struct sender *s, struct produce *p);

/* Whether complete() would only send the HTTP response. It can then run inside the producer's
 * callback, because it calls neither the producer nor its client. */
static bool only_replies(const struct sender *s, const struct produce *p) {
        return p->error == 0 && p->first_error == 0 && !p->reply && p->outlet == s->shared;
}

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        struct outlet *o = userdata;

        for (uint32_t i = 0; i < d->n_messages; i++) {
                struct produce_result *result;
                struct produce *p;

                memcpy(&result, &d->tags[i], sizeof(d->tags[i]));
                p = result->produce;
                result->partition = d->partition;
                result->offset = d->base_offset + i;
                result->is_stored = d->error == 0;
                p->n_stored += result->is_stored;
                if (d->error < 0)
                        produce_set_error(p, d->error, d->text);
                if (--p->n_pending > 0)
                        continue;
                if (only_replies(o->sender, p))
                        complete(o->sender, p);
                else
                        finish(o->sender, p);
        }
}

static void on_ready(void *userdata) {
        struct sender *s = userdata;

        (void) sd_event_source_set_enabled(s->work, SD_EVENT_ONESHOT);
}

static uint32_t on_partition(void *userdata,
                             _unused_ const void *key,
                             _unused_ size_t key_size,
                             uint32_t n_partitions) {
        struct outlet *o = userdata;

        o->n_partitions = n_partitions;
        return n_partitions;
}

/* Sets o->n_partitions. The producer reveals the number only to a partition callback; ours returns a
 * partition that does not exist, so nothing is sent. Returns -EAGAIN while the topic is looked up. */
static int count_partitions(struct outlet *o, const struct produce *p) {
        const char *topic = p->request->topic;
        int r;

        producer_set_needs_topic(o->producer, p->needs_topic);

        o->n_partitions = 0;
        r = drmq_producer_send(
                o->producer,
                &(struct drmq_outgoing){ .topic = topic, .partition = DRMQ_PARTITION_ANY });
        return o->n_partitions > 0 ? 0 : r;
}

static struct outlet *outlet_unref(struct outlet *o) {
        if (!o || --o->n_refs > 0)
                return NULL;
        drmq_producer_free(o->producer);
        return mem_free(o);
}

static struct outlet *outlet_new(struct sender *s) {
        struct outlet *o = new0(struct outlet, 1);

        if (!o || drmq_producer_new(s->client, &o->producer) < 0)
                return mem_free(o);
        o->sender = s;
        o->client = s->client;
        o->n_refs = 1;
        (void) drmq_producer_set_linger(o->producer, 0);
        /* --max-memory limits the requests, so one stalled shard cannot fill the buffer for all. */
        (void) drmq_producer_set_buffer_bytes(o->producer, SIZE_MAX / 2);
        (void) drmq_producer_set_tags(o->producer, true);
        (void) drmq_producer_set_delivery_callback(o->producer, on_delivery, o);
        (void) drmq_producer_set_partition_callback(o->producer, on_partition, o);
        (void) drmq_producer_set_ready_callback(o->producer, on_ready, s);
        return o;
}

/* ---- Requests ---- */

static void check_partitions(struct produce *p, uint32_t n_partitions) {
        char text[384];

        for (const struct drmq_outgoing *m = p->messages; m < p->messages + p->n_messages; m++)
                if (m->partition != DRMQ_PARTITION_ANY && m->partition >= n_partitions) {
                        (void) snprintf(
                                text,
                                sizeof(text),
                                "Topic \"%s\" has no partition %u; it has %u. Nothing was sent.",
                                m->topic,
                                m->partition,
                                n_partitions);
                        produce_set_error(p, -ENXIO, text);
                        return;
                }
}

/* The messages without a key stay together, and therefore in order. */
static void send_messages(struct sender *s, struct produce *p, uint32_t n_partitions) {
        const char *topic = p->request->topic;
        const uint32_t turn = s->turns[murmur2(topic, strlen(topic)) % ELEMENTSOF(s->turns)]++;
        const enum partitioner rule =
                p->partitioner == DRMQ_PARTITIONER_CRC32 ? PARTITIONER_CRC32 : PARTITIONER_MURMUR2;
        drmq_producer *producer = p->outlet->producer;

        assert(n_partitions > 0);

        /* Several messages get batches of their own, because a partial failure cannot be retried. */
        if (p->n_messages > 1)
                (void) drmq_producer_flush(producer);
        for (size_t i = 0; i < p->n_messages && p->error == 0; i++) {
                struct drmq_outgoing m = p->messages[i];
                int r;

                if (m.partition == DRMQ_PARTITION_ANY)
                        m.partition =
                                m.key ? partitioner_pick(rule, m.key, m.key_size, n_partitions)
                                      : turn % n_partitions;
                p->results[i].produce = p;
                m.tag = (uintptr_t) &p->results[i];
                p->n_pending++;
                (void) drmq_producer_set_priority(producer, p->priorities[i]);
                r = drmq_producer_send(producer, &m);
                if (r < 0) {
                        p->n_pending--;
                        produce_set_error(p, r, drmq_client_error(p->outlet->client));
                }
        }
        if (p->n_messages > 1)
                (void) drmq_producer_flush(producer);
}

static usec_t deadline_of(const struct sender *s, const struct produce *p) {
        return p->begin_usec + s->gateway->config.timeout_usec;
}

/* Returns false if the request has to go on waiting. */
static bool try_send(struct sender *s, struct produce *p) {
        int r = p->outlet ? count_partitions(p->outlet, p) : -ENOMEM;

        /* The lookup has the same timeout and a better message, so it gets a moment longer. */
        if (r == -EAGAIN && now_monotonic_usec() < deadline_of(s, p) + 5 * POLL_USEC)
                return false;

        move_to(&s->sent, p);
        p->n_pending = 1; /* deliveries may arrive before the last message is sent */
        if (r < 0)
                produce_set_error(
                        p,
                        r,
                        r == -EAGAIN ? "The brokers did not respond in time. Nothing was sent."
                                     : drmq_client_error(p->outlet ? p->outlet->client : NULL));
        else
                check_partitions(p, p->outlet->n_partitions);
        if (p->error == 0)
                send_messages(s, p, p->outlet->n_partitions);
        /* An earlier request's failed lookup may have been reported to this one. */
        p->may_retry = r < 0;
        if (--p->n_pending == 0)
                finish(s, p);
        return true;
}

static void schedule_poll(struct sender *s) {
        if (list_is_empty(&s->waiting) || sd_event_source_get_enabled(s->poll, NULL) > 0)
                return;
        (void) sd_event_source_set_time_relative(s->poll, POLL_USEC);
        (void) sd_event_source_set_enabled(s->poll, SD_EVENT_ONESHOT);
}

static void start(struct sender *s, struct produce *p) {
        if (try_send(s, p))
                return;
        p->outlet->n_lookups++;
        move_to(&s->waiting, p);
        schedule_poll(s);
}

void sender_submit(struct sender *s, struct produce *p) {
        if (s->shared && s->shared->n_lookups >= LOOKUPS_MAX)
                s->shared = outlet_unref(s->shared);
        if (!s->shared)
                s->shared = outlet_new(s);
        p->outlet = s->shared;
        if (p->outlet)
                p->outlet->n_refs++;
        list_init(&p->link);
        start(s, p);
}

/* Whether nothing was stored, and the error may be due to the shared producer. */
static bool should_retry(const struct sender *s, const struct produce *p) {
        return !p->first_error && p->n_stored == 0 && now_monotonic_usec() < deadline_of(s, p) &&
               (p->may_retry || p->error == -ENOENT || p->error == -ENXIO || p->error == -EMSGSIZE);
}

static void complete(struct sender *s, struct produce *p) {
        list_remove(&p->link);
        p->outlet = outlet_unref(p->outlet);
        if (!should_retry(s, p)) {
                /* The topic has more partitions than the shared producer knows. */
                if (p->first_error == -ENXIO && p->error == 0)
                        s->shared = outlet_unref(s->shared);
                produce_reply(p);
                return;
        }

        p->outlet = outlet_new(s);
        if (p->outlet && p->error == -EMSGSIZE)
                (void) drmq_producer_set_batch_bytes(p->outlet->producer, BATCH_BYTES_MIN);
        p->first_error = p->error;
        p->error = 0;
        p->error_text = mem_free(p->error_text);
        start(s, p);
}

static int work(struct sender *s) {
        LIST_FOREACH(&s->waiting, p, struct produce, link)
                (void) try_send(s, p);
        for (struct produce *p; (p = list_first(&s->finished, struct produce, link));)
                complete(s, p);
        schedule_poll(s);
        return 0;
}

static int on_work(_unused_ sd_event_source *source, void *userdata) {
        return work(userdata);
}

static int on_poll(_unused_ sd_event_source *source, _unused_ uint64_t usec, void *userdata) {
        return work(userdata);
}

int sender_new(struct gateway *g, drmq_client *client, struct sender **ret) {
        struct sender *s = new0(struct sender, 1);
        int r;

        if (!s)
                return -ENOMEM;
        s->gateway = g;
        s->client = client;
        list_init(&s->waiting);
        list_init(&s->sent);
        list_init(&s->finished);
        r = sd_event_add_defer(g->event, &s->work, on_work, s);
        if (r >= 0)
                r = sd_event_add_time(
                        g->event, &s->poll, CLOCK_MONOTONIC, 0, USEC_PER_MSEC, on_poll, s);
        if (r < 0) {
                sender_free(s);
                return r;
        }
        *ret = s;
        return 0;
}

static void abandon(struct list *list) {
        for (struct produce *p; (p = list_pop(list, struct produce, link));) {
                if (p->n_stored < p->n_messages)
                        produce_set_error(
                                p, -ECANCELED, "The gateway stopped before the brokers responded.");
                p->outlet = outlet_unref(p->outlet);
                produce_reply(p);
        }
}

struct sender *sender_free(struct sender *s) {
        if (!s)
                return NULL;

        abandon(&s->waiting);
        abandon(&s->sent);
        abandon(&s->finished);
        outlet_unref(s->shared);
        sd_event_source_disable_unref(s->work);
        sd_event_source_disable_unref(s->poll);
        return mem_free(s);
}
