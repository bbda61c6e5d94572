/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-bench/native.h"

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/connect.h"

#define POLL_MESSAGES 4096u
/* An upper bound for what a message adds to a batch besides its value. */
#define OVERHEAD_BYTES 128u
#define BUFFER_BYTES_MIN (UINT64_C(32) << 20)

struct client {
        drmq_client *client;
        drmq_producer *producer;
        drmq_consumer *consumer;
        drmq_member *member;
        struct drmq_member_sums reported;
        bool has_more; /* the last poll returned messages */
};

static void on_delivery(void *userdata, const struct drmq_delivery *d) {
        struct connection *c = userdata;
        const struct load *l = c->load;
        const bool is_failover = l->plan->workload == WORKLOAD_FAILOVER;
        struct native *native = l->userdata;

        if (d->error < 0) {
                /* A failover goes on after an outage, but not if sending has never worked. */
                if (native->error == 0 && (!is_failover || l->n_done == 0))
                        native->error = log_error_errno(
                                d->error, "Cannot send to %s: %s", d->topic, d->text);
                else if (l->n_failed == 0 && native->error == 0)
                        log_warning("Cannot send to %s: %s", d->topic, d->text);
                load_failed(c, d->n_messages);
                return;
        }
        load_acknowledged(c, d->tags, d->n_messages);
        for (size_t i = 0; is_failover && i < d->n_messages && native->error == 0; i++)
                if (audit_acknowledged(&native->audit, d->tags[i]) < 0)
                        native->error = log_oom();
}

static int open_producer(struct connection *c, struct client *k) {
        const struct plan *p = c->load->plan;
        const struct drmq_topic_info *topic;
        /* The window fits in the buffer, so that sending never blocks. */
        const uint64_t buffer_bytes = BUFFER_BYTES_MIN + p->in_flight * (p->size + OVERHEAD_BYTES);
        int r = drmq_producer_new(k->client, &k->producer);

        if (r >= 0)
                r = drmq_producer_set_buffer_bytes(k->producer, buffer_bytes);
        if (r >= 0)
                r = drmq_producer_set_linger(k->producer, p->linger_usec);
        if (r >= 0 && p->batch_bytes > 0)
                r = drmq_producer_set_batch_bytes(k->producer, p->batch_bytes);
        if (r >= 0)
                r = drmq_producer_set_tags(k->producer, true);
        if (r >= 0)
                r = drmq_producer_set_delivery_callback(k->producer, on_delivery, c);
        /* This connects and logs in before the clock starts. */
        return r < 0 ? r : drmq_topic_describe(k->client, p->topic, &topic);
}

static enum drmq_from start_of(const struct plan *p) {
        return p->workload == WORKLOAD_LATENCY ? DRMQ_FROM_END : DRMQ_FROM_BEGINNING;
}

static int open_consumer(const struct plan *p, struct client *k) {
        int r = drmq_consumer_new(k->client, &k->consumer);

        if (r >= 0)
                r = drmq_consumer_set_stop_at_end(k->consumer, p->workload == WORKLOAD_RECV);
        if (r >= 0 && p->node_id > 0)
                r = drmq_consumer_set_read_from(k->consumer, DRMQ_READ_NODE, p->node_id);
        return r < 0 ? r : drmq_consumer_subscribe(k->consumer, p->topic, NULL, 0, start_of(p), 0);
}

static int open_member(const struct plan *p, struct native *native, struct client *k) {
        int r = drmq_member_new(k->client, native->group, &k->member);

        if (r >= 0 && p->workload == WORKLOAD_QUEUE)
                r = drmq_member_set_window(k->member, (uint32_t) p->in_flight);
        if (r >= 0)
                r = drmq_member_subscribe(k->member, p->topic, start_of(p), 0);
        if (r >= 0)
                native->has_joined = true;
        return r;
}

/* The producers share a loop. Consumers do not, because each of them has to be polled. */
static int open_client(struct connection *c, struct native *native, struct client *k) {
        const struct plan *p = c->load->plan;
        const struct client *host;
        int r;

        if (!c->is_producer || !native->first_producer) {
                if (c->is_producer)
                        native->first_producer = c;
                return connect_new(p->brokers, p->timeout_usec, &k->client);
        }

        c->host = native->first_producer;
        host = c->host->state;
        r = drmq_client_new_shared(host->client, &k->client);
        return r < 0 ? log_error_errno(r, "Cannot create a client: %m") : 0;
}

static int native_open(struct connection *c) {
        const struct plan *p = c->load->plan;
        struct native *native = c->load->userdata;
        struct client *k = new0(struct client, 1);
        int r;

        if (!k)
                return log_oom();
        c->state = k;
        r = open_client(c, native, k);
        if (r < 0)
                return r;

        if (c->is_producer)
                r = open_producer(c, k);
        else
                r = p->is_shared ? open_member(p, native, k) : open_consumer(p, k);
        if (r < 0)
                return connect_error(k->client,
                                     r,
                                     "Cannot %s %s",
                                     c->is_producer ? "send to" : "read",
                                     p->topic);
        c->fd = drmq_client_fd(k->client);
        return 0;
}

static int native_send(struct connection *c, const void *value, uint64_t tag) {
        const struct plan *p = c->load->plan;
        const struct client *k = c->state;
        const struct drmq_outgoing m = {
                .topic = p->topic,
                .partition = DRMQ_PARTITION_ANY,
                .value = value,
                .value_size = p->size,
                .tag = tag,
        };
        const int r = drmq_producer_send(k->producer, &m);

        return r < 0 ? connect_error(k->client, r, "Cannot send to %s", p->topic) : 0;
}

static int native_push(struct connection *c, bool is_full) {
        const struct native *native = c->load->userdata;
        const struct client *k = c->state;

        /* The batch cannot grow any more, so it need not linger. on_delivery() receives the errors. */
        if (is_full && c->load->plan->linger_usec > 0)
                (void) drmq_producer_flush_timeout(k->producer, 0);
        return native->error;
}

static void receive(struct connection *c, const drmq_message *m) {
        size_t size = 0;
        const void *value = drmq_message_value(m, &size);

        load_received(c, value, size);
}

static int poll_consumer(struct connection *c, struct client *k, size_t n_max) {
        const int n = n_max > 0 ? drmq_consumer_poll(k->consumer, n_max, 0)
                                : drmq_client_dispatch(k->client);

        k->has_more = n_max > 0 && n > 0;
        for (int i = 0; k->has_more && i < n; i++)
                receive(c, drmq_consumer_message(k->consumer, (size_t) i));
        c->is_at_end = n == 0 && drmq_consumer_is_at_end(k->consumer);
        return n;
}

static int poll_member(struct connection *c, struct client *k, size_t n_max) {
        static struct drmq_lease leases[POLL_MESSAGES];
        const struct plan *p = c->load->plan;
        const bool acks_each = p->workload == WORKLOAD_QUEUE && !p->acks_in_batches;
        const int n =
                n_max > 0 ? drmq_member_poll(k->member, n_max, 0) : drmq_client_dispatch(k->client);
        struct drmq_member_sums sums;
        int r = n;

        k->has_more = n_max > 0 && n > 0;
        for (size_t i = 0; k->has_more && i < (size_t) n && r >= 0; i++) {
                receive(c, drmq_member_message(k->member, i));
                drmq_member_lease(k->member, i, &leases[i]);
                if (acks_each)
                        r = drmq_member_ack(k->member, &leases[i], 1);
        }
        if (k->has_more && !acks_each)
                r = drmq_member_ack(k->member, leases, (size_t) n);

        drmq_member_sums(k->member, &sums);
        load_settled(c, sums.n_acked - k->reported.n_acked, sums.n_stale - k->reported.n_stale);
        c->load->n_redelivered += sums.n_redelivered - k->reported.n_redelivered;
        k->reported = sums;
        return r;
}

static int native_dispatch(struct connection *c) {
        const struct native *native = c->load->userdata;
        const size_t n_max = MIN(load_wanted(c), (uint64_t) POLL_MESSAGES);
        struct client *k = c->state;
        int r;

        if (k->producer)
                r = drmq_client_dispatch(k->client);
        else
                r = k->member ? poll_member(c, k, n_max) : poll_consumer(c, k, n_max);
        if (r < 0)
                return connect_error(k->client,
                                     r,
                                     "Cannot %s %s",
                                     c->is_producer ? "send to" : "read",
                                     c->load->plan->topic);
        return native->error;
}

static usec_t native_wait_usec(struct connection *c) {
        const struct client *k = c->state;

        return k->has_more ? 0 : drmq_client_wait_usec(k->client);
}

static void native_close(struct connection *c) {
        struct native *native = c->load->userdata;
        struct client *k = c->state;

        if (!k)
                return;
        if (native->first_producer == c)
                native->first_producer = NULL;
        drmq_producer_free(k->producer);
        drmq_consumer_free(k->consumer);
        drmq_member_free(k->member);
        drmq_client_free(k->client);
        mem_free(k);
}

const struct driver native_driver = {
        .open = native_open,
        .send = native_send,
        .push = native_push,
        .dispatch = native_dispatch,
        .wait_usec = native_wait_usec,
        .close = native_close,
};
