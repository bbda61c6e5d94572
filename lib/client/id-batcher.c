/* SPDX-License-Identifier: Apache-2.0 */
/* The invariants are those of id-batcher.h. */
#include "client/id-batcher.h"

#include "base/alloc.h"

#define BATCH_BYTES ((size_t) 1 << 20)

struct queue {
        struct map_node node;
        struct id_batcher *batcher;
        struct roster *roster;
        struct once_config options;
        struct list sends; /* unfinished, oldest first; those in flight are at the front */
        struct io_timer timer;
        struct once *request; /* of the batch */
        size_t n_sent, n_max; /* the sizes of this batch and the next */
        usec_t success_usec;
        char topic[]; /* followed by options.other_senders */
};

struct id_send {
        struct list link;
        struct queue *queue; /* NULL: finished */
        size_t index;        /* in the batch; SIZE_MAX: not in flight */
        const void *chain;
        void (*on_done)(void *userdata);
        void *userdata;
        usec_t begun_usec, timeout_usec;
        int result;
        char *error;
        struct id_outcome outcome;

        const char *id;
        uint64_t token, max_wait_ms;
        size_t n_bytes;
        struct producer_message message;
        struct record_header headers[]; /* followed by the bytes of all fields */
};

static uint64_t pack_options(const struct once_config *c) {
        return (uint64_t) c->max_age_ms << 32 | c->partitioner << 5 | c->takes_free_ids << 4 |
               !c->max_waits_ms << 3 | c->until_finished << 2 | c->ignores_keys << 1 |
               c->needs_topic;
}

static int queue_compare(const void *key, const struct map_node *n) {
        const struct queue *q = CONTAINER_OF(n, struct queue, node);
        const struct once_config *c = key;

        return CMP(pack_options(c), pack_options(&q->options))
                       ?: strcmp(c->messages->topic, q->topic)
 ?: strcmp(c->other_senders ?: "", q->options.other_senders ?: "");
}

void id_batcher_init(struct id_batcher *b) {
        map_init(&b->queues, queue_compare);
}

static void queue_free(struct queue *q) {
        io_timer_cancel(roster_io(q->roster), &q->timer);
        map_remove(&q->batcher->queues, &q->node);
        once_free(q->request);
        mem_free(q);
}

void id_batcher_done(struct id_batcher *b) {
        MAP_FOREACH(&b->queues, n)
                queue_free(CONTAINER_OF(n, struct queue, node));
}

/* Waiting behind batches that succeed does not count against the timeout. */
static usec_t deadline_of(const struct queue *q, const struct id_send *s) {
        return usec_add(MAX(s->begun_usec, q->success_usec), s->timeout_usec);
}

static void finish(struct id_send *s, int result, const char *text) {
        list_remove(&s->link);
        s->queue = NULL;
        s->result = result;
        s->error = text ? mem_strdup(text) : NULL;
        s->on_done(s->userdata);
}

static struct id_send *oldest_of(const struct queue *q) {
        return list_first(&q->sends, struct id_send, link);
}

static void fail_oldest(struct queue *q, int error, const char *text) {
        struct id_send *oldest = CONTAINER_OF(q->sends.next, struct id_send, link);

        finish(oldest, error, text);
        if (!oldest->chain)
                return;
        LIST_FOREACH(&q->sends, s, struct id_send, link)
                if (s->chain == oldest->chain)
                        finish(s, error, text);
}

static void fail_no_memory(struct queue *q) {
        LIST_FOREACH(&q->sends, s, struct id_send, link)
                finish(s, -ENOMEM, /* text= */ NULL);
}

static void take_results(struct queue *q) {
        const usec_t now = io_now(roster_io(q->roster));
        const int r = once_result(q->request);
        bool has_failed = false;

        LIST_FOREACH(&q->sends, s, struct id_send, link) {
                if (s->index == SIZE_MAX)
                        break;
                if (once_id_outcome(q->request, s->index, &s->outcome))
                        finish(s, 0, /* text= */ NULL);
                else
                        has_failed = true;
                s->index = SIZE_MAX;
        }
        if (r >= 0) {
                q->success_usec = now;
                q->n_max = MIN(2 * q->n_max, (size_t) PRODUCE_IDS_MAX);
                return;
        }
        q->n_max = (q->n_sent + 1) / 2; /* I2 */
        if (has_failed && q->n_sent == 1)
                fail_oldest(q, r, once_error(q->request));
        while (oldest_of(q) && deadline_of(q, oldest_of(q)) <= now)
                fail_oldest(q, r, once_error(q->request));
}

/* The timer lets callers add messages first, and a request cannot be freed within its own callback. */
static int queue_wake(struct queue *q) {
        struct io *io = roster_io(q->roster);

        return io_timer_set(io, &q->timer, io_now(io));
}

static void on_request_done(void *userdata) {
        struct queue *q = userdata;

        take_results(q);
        if (queue_wake(q) < 0)
                fail_no_memory(q);
}

static size_t count_batch(const struct queue *q) {
        size_t n = 0, n_bytes = 0;

        LIST_FOREACH(&q->sends, s, struct id_send, link) {
                n_bytes += s->n_bytes;
                if (n > 0 && (n == q->n_max || n_bytes > BATCH_BYTES))
                        break;
                n++;
        }
        return n;
}

static int send_batch(struct queue *q, const struct id_send *oldest) {
        const size_t n = count_batch(q);
        _cleanup_(mem_freep) struct producer_message *messages = new (struct producer_message, n);
        _cleanup_(mem_freep) const char **ids = new (const char *, n);
        _cleanup_(mem_freep) uint64_t *tokens = new (uint64_t, 2 * n); /* and the longest waits */
        struct once_config config = q->options;

        if (!messages || !ids || !tokens)
                return -ENOMEM;
        q->n_sent = 0;
        LIST_FOREACH(&q->sends, s, struct id_send, link) {
                if (q->n_sent == n)
                        break;
                s->index = q->n_sent++;
                messages[s->index] = s->message;
                ids[s->index] = s->id;
                tokens[s->index] = s->token;
                tokens[n + s->index] = s->max_wait_ms;
        }
        config.n_messages = n;
        config.deadline_usec = deadline_of(q, oldest);
        config.on_done = on_request_done;
        config.userdata = q;
        config.key = ids[0];
        config.ids = ids;
        config.tokens = tokens;
        config.max_waits_ms = q->options.max_waits_ms ? tokens + n : NULL;
        config.messages = messages;
        return once_new(q->roster, &config, &q->request);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct queue *q = userdata;

        for (const struct id_send *oldest; (oldest = oldest_of(q));) {
                q->request = once_free(q->request);
                if (send_batch(q, oldest) < 0)
                        fail_no_memory(q);
                else if (once_result(q->request) == -EINPROGRESS)
                        return;
                else
                        take_results(q);
        }
        queue_free(q);
}

static struct queue *
queue_get(struct id_batcher *b, struct roster *roster, const struct once_config *config) {
        struct map_node *n = map_find(&b->queues, config);
        const char *topic = config->messages->topic, *others = config->other_senders ?: "";
        struct queue *q = n ? CONTAINER_OF(n, struct queue, node)
                            : mem_alloc0(sizeof(*q) + strlen(topic) + strlen(others) + 2);

        if (n || !q)
                return q;
        q->batcher = b;
        q->roster = roster;
        q->options = *config;
        q->n_max = PRODUCE_IDS_MAX;
        q->timer = (struct io_timer){ .on_timer = on_timer, .userdata = q };
        memcpy(q->topic, topic, strlen(topic) + 1);
        if (config->other_senders)
                q->options.other_senders =
                        memcpy(q->topic + strlen(topic) + 1, others, strlen(others) + 1);
        list_init(&q->sends);
        (void) map_insert(&b->queues, config, &q->node, NULL);
        return q;
}

static const void *copy_field(uint8_t **at, const void *p, size_t n) {
        *at += n;
        return p ? memcpy(*at - n, p, n) : NULL;
}

static struct id_send *send_copy(const struct producer_message *m, const char *id) {
        const size_t n_id = strlen(id) + 1;
        const size_t n_bytes = once_message_bytes(m) + n_id + m->n_headers * sizeof(m->headers[0]);
        struct id_send *s = mem_alloc(sizeof(*s) + n_bytes);
        uint8_t *at;

        if (!s)
                return NULL;
        *s = (struct id_send){
                .index = SIZE_MAX, .result = -EINPROGRESS, .n_bytes = n_bytes, .message = *m
        };
        at = (uint8_t *) (s->headers + m->n_headers);
        s->id = copy_field(&at, id, n_id);
        s->message.key = copy_field(&at, m->key, m->key_size);
        s->message.value = copy_field(&at, m->value, m->value_size);
        s->message.headers = s->headers;
        for (size_t i = 0; i < m->n_headers; i++) {
                struct record_header *h = s->headers + i;

                *h = m->headers[i];
                h->key = copy_field(&at, h->key, h->key_size);
                h->value = copy_field(&at, h->value, h->value_size);
        }
        return s;
}

bool id_send_is_possible(const struct once_config *config) {
        return config->is_id && config->origin.partition_id == 0 && config->key[0] &&
               strlen(config->key) <= PRODUCE_KEY_BYTES_MAX &&
               once_message_bytes(config->messages) != SIZE_MAX;
}

int id_send_new(struct id_batcher *b,
                struct roster *roster,
                const struct once_config *config,
                const void *chain,
                struct id_send **ret) {
        _cleanup_(mem_freep) struct id_send *s = send_copy(config->messages, config->key);
        struct queue *q = s ? queue_get(b, roster, config) : NULL;

        if (!q || (!oldest_of(q) && queue_wake(q) < 0))
                return -ENOMEM;
        s->queue = q;
        s->message.topic = q->topic;
        s->chain = chain;
        s->token = config->until_finished || config->takes_free_ids ? once_token(roster, config, 0)
                                                                    : 0;
        s->max_wait_ms = config->max_waits_ms ? *config->max_waits_ms : 0;
        s->on_done = config->on_done;
        s->userdata = config->userdata;
        s->begun_usec = io_now(roster_io(roster));
        s->timeout_usec = usec_sub(config->deadline_usec, s->begun_usec);
        list_append(&q->sends, &s->link);
        *ret = TAKE_PTR(s);
        return 0;
}

struct id_send *id_send_free(struct id_send *s) {
        if (!s)
                return NULL;
        list_remove(&s->link);
        if (s->queue && !oldest_of(s->queue))
                queue_free(s->queue);
        mem_free(s->error);
        return mem_free(s);
}

int id_send_result(const struct id_send *s) {
        return s->result;
}

const char *id_send_error(const struct id_send *s) {
        return s->error ?: "out of memory";
}

const struct id_outcome *id_send_outcome(const struct id_send *s) {
        return &s->outcome;
}
