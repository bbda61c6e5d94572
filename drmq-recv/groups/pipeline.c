/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/groups/pipeline.h"

#include "base/alloc.h"
#include "base/logging.h"
#include "batch/builder.h"
#include "cli/connect.h"
#include "drmq-recv/read/transient.h"

/* How long a killed worker can hold back the readers of its output, unless its session is shorter. */
#define TRANSACTION_USEC (10 * USEC_PER_SEC)
/* Output waits at most this long for more to join its transaction. */
#define LINGER_USEC (100 * USEC_PER_MSEC)
#define BUFFER_BYTES ((size_t) 4 << 20)
/* The two lengths of a header, as varints. */
#define HEADER_OVERHEAD_BYTES 8u

/* The names and values of the headers, the key and the value follow. */
struct output {
        struct drmq_outgoing message;
        unsigned priority;
        size_t n_bytes; /* of the allocation */
        struct drmq_header headers[];
};

/* ---- The target ---- */

static int create_target(struct pipeline *p, uint32_t n_partitions) {
        const char *to = p->config->worker.to;
        const struct drmq_node_info *node;
        int r;

        r = drmq_status(p->client, &node);
        if (r >= 0 && !node->auto_create)
                return log_error_errno(
                        -ENOENT,
                        "Topic %s does not exist and topics.auto_create is off. Create it with: drmqctl topics create %s",
                        to,
                        to);
        if (r >= 0)
                r = drmq_topics_create_with(p->client,
                                            &to,
                                            1,
                                            n_partitions,
                                            /* if_missing= */ true,
                                            /* with= */ NULL,
                                            &(int){ 0 });
        return r < 0 ? connect_error(p->client, r, "Cannot create topic %s", to) : 0;
}

static int describe_target(struct pipeline *p) {
        uint64_t settings[DRMQ_SETTINGS_MAX];
        const struct drmq_topic_info *t;
        int r;

        r = drmq_topic_describe(p->client, p->config->worker.to, &t);
        if (r < 0)
                return r;
        if (p->n_partitions == 0) /* it stays fixed, so that an input keeps its partition */
                p->n_partitions = (uint32_t) MAX(t->n_partitions, (size_t) 1);
        r = drmq_topic_settings(p->client, p->config->worker.to, settings);
        if (r < 0)
                return r;
        p->message_bytes_max = settings[DRMQ_SETTING_MAX_MESSAGE_BYTES] ?: UINT64_MAX;
        p->needs_keys = settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT;
        return r;
}

/* ---- The producer ---- */

static usec_t usual_timeout(const struct pipeline *p) {
        return MIN(p->config->lease_usec ?: TRANSACTION_USEC, TRANSACTION_USEC);
}

static void set_timeout(struct pipeline *p, usec_t usec) {
        if (usec != p->timeout_usec)
                p->producer = drmq_producer_free(p->producer);
        p->timeout_usec = usec;
}

static int begin(struct pipeline *p) {
        int r;

        /* One that was created just before the session ended would time out too early. */
        if (p->producer_call_usec < p->call_usec / 2)
                p->producer = drmq_producer_free(p->producer);
        if (!p->producer) {
                p->producer_call_usec = p->call_usec;
                r = drmq_producer_new(p->client, &p->producer);
                if (r >= 0)
                        r = drmq_producer_set_transactional(
                                p->producer, /* id= */ NULL, p->timeout_usec);
                if (r < 0) {
                        p->producer = drmq_producer_free(p->producer);
                        return r;
                }
        }
        return drmq_producer_begin(p->producer);
}

int pipeline_init(struct pipeline *p,
                  drmq_client *c,
                  const struct share_config *config,
                  uint32_t n_partitions) {
        int r;

        *p = (struct pipeline){ .client = c, .config = config };
        p->timeout_usec = usual_timeout(p);
        p->call_usec = p->timeout_usec_max = config->topics.timeout_usec;
        r = begin(p);
        if (r >= 0)
                r = drmq_producer_abort(p->producer);
        if (r < 0)
                return connect_error(c, r, "--ordered with --to needs transactions");

        r = describe_target(p);
        if (r == -ENOENT) {
                r = create_target(p, n_partitions);
                if (r < 0)
                        return r;
                r = describe_target(p);
        }
        return r < 0 ? connect_error(c, r, "Cannot send to %s", config->worker.to) : 0;
}

/* ---- Outputs ---- */

static void forget_outputs(struct pipeline *p, size_t n) {
        for (size_t i = 0; i < n; i++) {
                p->n_bytes -= p->outputs[i]->n_bytes;
                mem_free(p->outputs[i]);
        }
        p->n -= n;
        if (n > 0)
                memmove(p->outputs, p->outputs + n, p->n * sizeof(struct output *));
}

void pipeline_discard(struct pipeline *p) {
        forget_outputs(p, p->n);
        p->n_in_doubt = 0;
}

void pipeline_done(struct pipeline *p) {
        drmq_producer_free(p->producer);
        pipeline_discard(p);
        mem_free(p->outputs);
}

static const void *copy_to(char **at, const void *data, size_t size) {
        const void *copy = data ? memcpy(*at, data, size) : NULL;

        *at += size;
        return copy;
}

int pipeline_add(struct pipeline *p, const struct drmq_outgoing *m, unsigned priority) {
        size_t n_bytes = m->key_size + m->value_size, n_encoded;
        struct output *o;
        char *at;

        for (size_t i = 0; i < m->n_headers; i++)
                n_bytes += strlen(m->headers[i].name) + m->headers[i].value_size;
        /* One message that the broker rejects would fail the whole transaction. The topic's limit includes
         * the encoding, whose exact size is not known yet. */
        n_encoded = n_bytes + BATCH_HEADER_BYTES + RECORD_OVERHEAD_BYTES_MAX +
                    m->n_headers * HEADER_OVERHEAD_BYTES;
        if (n_encoded > p->message_bytes_max || (p->needs_keys && !m->key))
                (void) describe_target(p); /* the settings may have changed */
        if (p->needs_keys && !m->key)
                return -ENOKEY;
        if (n_encoded > p->message_bytes_max || n_bytes > MESSAGE_BYTES_MAX)
                return -EMSGSIZE;

        n_bytes += sizeof(*o) + m->n_headers * (sizeof(o->headers[0]) + 1);
        if (!grow(p->outputs, p->n_allocated, p->n + 1))
                return -ENOMEM;
        o = mem_alloc(n_bytes);
        if (!o)
                return -ENOMEM;
        *o = (struct output){ .message = *m, .priority = priority, .n_bytes = n_bytes };
        at = (char *) (o->headers + m->n_headers);
        for (size_t i = 0; i < m->n_headers; i++) {
                const struct drmq_header *h = m->headers + i;

                o->headers[i] = *h;
                o->headers[i].name = copy_to(&at, h->name, strlen(h->name) + 1);
                o->headers[i].value = copy_to(&at, h->value, h->value_size);
        }
        o->message.headers = o->headers;
        o->message.key = copy_to(&at, m->key, m->key_size);
        o->message.value = copy_to(&at, m->value, m->value_size);
        o->message.partition %= p->n_partitions;

        if (p->n == 0)
                p->first_usec = now_monotonic_usec();
        p->outputs[p->n++] = o;
        p->n_bytes += n_bytes;
        return 0;
}

bool pipeline_is_full(const struct pipeline *p) {
        return p->n_bytes >= BUFFER_BYTES || p->failing_usec > 0;
}

bool pipeline_is_due(const struct pipeline *p, bool is_busy) {
        const usec_t now = now_monotonic_usec();

        if (p->failing_usec > 0)
                return now >= p->failed_usec + PIPELINE_RETRY_USEC;
        return p->n > 0 && (!is_busy || pipeline_is_full(p) || now >= p->first_usec + LINGER_USEC);
}

/* ---- Committing ---- */

/* Commits the open transaction, which has the first @n outputs, or finds out what became of it. */
static int finish(struct pipeline *p, size_t n) {
        const int r = drmq_producer_commit(p->producer);

        p->is_in_doubt = r == -EINPROGRESS;
        p->n_in_doubt = n;
        if (r >= 0)
                forget_outputs(p, n);               /* I2 */
        return r == -ENOTRECOVERABLE ? -ESTALE : r; /* the group's offsets have the outcome */
}

static int attempt(struct pipeline *p,
                   const char *member,
                   uint64_t generation,
                   struct drmq_ordered_partition *partitions,
                   size_t n) {
        int r;

        r = p->is_in_doubt ? finish(p, p->n_in_doubt) : 0; /* I3 */
        if (r < 0 || n == 0)
                return r;
        /* A longer transaction may exceed transactions.max_timeout. */
        while ((r = begin(p)) == -EINVAL && p->timeout_usec > usual_timeout(p)) {
                p->timeout_usec_max = MAX(p->timeout_usec / 2, usual_timeout(p));
                set_timeout(p, p->timeout_usec_max);
        }
        if (r < 0)
                return r;
        /* The offsets come first, so that a member that has lost a partition writes nothing. The commit
         * reports the first error. */
        r = drmq_producer_send_offsets(
                p->producer, p->config->group, member, generation, partitions, n);
        if (r == -ENXIO) { /* an input topic was deleted */
                (void) drmq_producer_abort(p->producer);
                return -ESTALE;
        }
        for (size_t i = 0; r >= 0 && i < p->n; i++) {
                (void) drmq_producer_set_priority(p->producer, p->outputs[i]->priority);
                r = drmq_producer_send(p->producer, &p->outputs[i]->message);
        }
        return finish(p, p->n);
}

/* Whether the target's size limit has been lowered. The commands then run again, and fail one by one. */
static bool has_lower_limit(struct pipeline *p) {
        const uint64_t n_before = p->message_bytes_max;

        return describe_target(p) >= 0 && p->message_bytes_max < n_before;
}

int pipeline_commit(struct pipeline *p,
                    const char *member,
                    uint64_t generation,
                    struct drmq_ordered_partition *partitions,
                    size_t n) {
        int r;

        assert(n > 0 || p->n == 0);

        p->tried_usec = now_monotonic_usec();
        /* A slow cluster gets more time, for this one transaction. */
        while ((r = attempt(p, member, generation, partitions, n)) == -ETIME &&
               p->timeout_usec < p->timeout_usec_max)
                set_timeout(p, MIN(2 * p->timeout_usec, p->timeout_usec_max));
        if (r == -EMSGSIZE && has_lower_limit(p))
                r = -ESTALE;
        if (r >= 0 || r == -ESTALE) {
                set_timeout(p, usual_timeout(p));
                p->failing_usec = 0;
        }
        return r == -ETIME || r == -EINPROGRESS ? -ETIMEDOUT : r;
}

int pipeline_tolerate(struct pipeline *p, int r) {
        const usec_t now = now_monotonic_usec();

        if (!is_transient(r))
                return r;
        if (p->failing_usec == 0) {
                p->failing_usec = p->tried_usec;
                log_warning("Cannot commit the output to %s; trying again: %s",
                            p->config->worker.to,
                            drmq_client_error(p->client));
        }
        p->failed_usec = now;
        if (r == -ENOSPC)
                return worker_may_await_room(&p->config->worker, p->failing_usec) ? 0 : r;
        return now - p->failing_usec < p->config->topics.timeout_usec ? 0 : r;
}
