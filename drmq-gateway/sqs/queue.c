/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The cache of queue attributes. A credential first looks a queue up in an entry of its own, so a hit reveals
 * no queue that the brokers have not shown to that credential. Afterwards it uses the queue's shared entry, so
 * the number of lookups does not grow with the number of credentials. The brokers check the action itself.
 *
 *  I1  A request sees every change that this gateway has responded to, and those of other gateways after at most
 *      USABLE_USEC, unless the brokers do not respond.
 *  I2  An entry has at most one lookup in flight. A failure is reported only to requests that preceded it.
 */

#include <stdatomic.h>
#include <stdio.h>

#include "api/denial.h"
#include "api/groups/configured.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/queue-scope.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/sqs/admin.h"

/* An older entry is refreshed while it is still in use. */
#define FRESH_USEC (500 * USEC_PER_MSEC)
#define USABLE_USEC USEC_PER_SEC
#define ENTRIES_MAX 4096u
#define FAIR_RETRY_USEC (30 * USEC_PER_SEC)

struct entry_key {
        uint8_t digest[CREDENTIAL_DIGEST_BYTES];
        char name[TOPIC_NAME_MAX + 1];
};

struct entry {
        struct map_node by_key;
        struct list by_use;
        struct entry_key key;
        struct sqs_queue queue;
        usec_t loaded_usec; /* 0: queue is not set */
        uint64_t generation;
        uint64_t id; /* for backend.queues */
        /* The queue that was made fair, and when to try again. */
        uint64_t fair_id;
        usec_t fair_retry_usec;

        /* The lookup. */
        struct backend *backend; /* NULL: there is none */
        struct list waiting;     /* requests from before its start */
        struct list later;
        struct job job;
        usec_t started_usec;
        uint64_t started_generation;
        struct sqs_queue found;
        int result;
        char text[512];
};

struct waiter {
        struct list link;
        struct http_request *request;
        sqs_queue_handler_t next;
};

static struct {
        struct map by_key;
        struct list by_use; /* most recently used last */
        bool is_initialized;
        uint64_t last_id;
        _Atomic uint64_t generation;
} cache;

void sqs_queues_changed(void) {
        cache.generation++;
}

static int entry_compare(const void *key, const struct map_node *n) {
        const struct entry_key *a = key, *b = &CONTAINER_OF(n, struct entry, by_key)->key;

        return strcmp(a->name, b->name) ?: memcmp(a->digest, b->digest, sizeof(a->digest));
}

static void evict(void) {
        LIST_FOREACH(&cache.by_use, e, struct entry, by_use)
                if (!e->backend) {
                        map_remove(&cache.by_key, &e->by_key);
                        list_remove(&e->by_use);
                        mem_free(e);
                        return;
                }
}

/* @b is NULL for the shared entry. */
static struct entry *entry_get(const struct backend *b, const char *name) {
        struct entry_key key = {};
        struct map_node *n;
        struct entry *e;

        if (!cache.is_initialized) {
                map_init(&cache.by_key, entry_compare);
                list_init(&cache.by_use);
                cache.is_initialized = true;
        }
        if (b)
                memcpy(key.digest, b->digest, sizeof(key.digest));
        memcpy(key.name, name, strlen(name) + 1); /* a valid topic name */
        n = map_find(&cache.by_key, &key);
        if (n) {
                e = CONTAINER_OF(n, struct entry, by_key);
                list_remove(&e->by_use);
        } else {
                if (cache.by_key.n_nodes >= ENTRIES_MAX)
                        evict();
                e = new0(struct entry, 1);
                if (!e)
                        return NULL;
                e->key = key;
                e->id = ++cache.last_id;
                list_init(&e->waiting);
                list_init(&e->later);
                (void) map_insert(&cache.by_key, &e->key, &e->by_key, NULL);
        }
        list_append(&cache.by_use, &e->by_use);
        return e;
}

static void lookup_run(struct job *j, drmq_client *c) {
        struct entry *e = CONTAINER_OF(j, struct entry, job);
        struct queue_info info;

        e->result = sqs_describe(c, e->key.name, &info);
        if (e->result >= 0)
                e->found = sqs_attributes_summary(&info);
        else if (e->result == -ENOENT)
                (void) snprintf(e->text, sizeof(e->text), SQS_NO_QUEUE, e->key.name);
        else
                (void) snprintf(e->text, sizeof(e->text), "%s", drmq_client_error(c));
        j->discards_client = client_is_denied(c);
}

static void resume(const struct entry *e, struct waiter *w, bool has_run) {
        if (e->loaded_usec > 0 && !w->request->gateway->is_closed)
                (void) w->next(w->request, &e->queue);
        else if (has_run && e->result < 0)
                (void) http_fail_errno(w->request, e->result, e->text);
        else
                (void) http_fail(
                        w->request, 503, "The gateway is busy or stopping. Nothing was done.");
        mem_free(w);
}

static void share(const struct entry *e) {
        struct entry *shared = entry_get(/* b= */ NULL, e->key.name);

        if (!shared)
                return;
        e->backend->queues[shared->id % ELEMENTSOF(e->backend->queues)] = shared->id;
        if (shared->loaded_usec >= e->loaded_usec)
                return;
        shared->queue = e->queue;
        shared->loaded_usec = e->loaded_usec;
        shared->generation = e->generation;
}

static void lookup_done(struct job *j, bool has_run) {
        struct entry *e = CONTAINER_OF(j, struct entry, job);
        const bool is_found = has_run && e->result >= 0;
        struct list later;
        struct waiter *w;

        if (is_found) {
                e->queue = e->found;
                e->loaded_usec = e->started_usec;
                e->generation = e->started_generation;
                share(e);
        } else if (e->generation != cache.generation ||
                   (has_run && http_status_of_errno(e->result) < 500))
                e->loaded_usec = 0;
        while ((w = list_pop(&e->waiting, struct waiter, link)))
                resume(e, w, has_run);

        list_init(&later);
        while ((w = list_pop(&e->later, struct waiter, link)))
                if (e->loaded_usec > 0 && e->generation == cache.generation)
                        resume(e, w, has_run);
                else
                        list_append(&later, &w->link);
        backend_unref(TAKE_PTR(e->backend));
        while ((w = list_pop(&later, struct waiter, link))) {
                (void) sqs_queue_lookup(w->request, w->next);
                mem_free(w);
        }
}

static bool lookup_start(struct entry *e, struct backend *b) {
        e->started_usec = now_monotonic_usec();
        e->started_generation = cache.generation;
        e->job = (struct job){ .run = lookup_run, .done = lookup_done };
        if (backend_submit(b, &e->job) < 0)
                return false;
        b->n_refs++;
        e->backend = b;
        return true;
}

static bool is_usable(const struct entry *e, const struct http_request *q) {
        return e->loaded_usec > 0 && e->generation == cache.generation &&
               now_monotonic_usec() - e->loaded_usec < USABLE_USEC && !q->gateway->is_closed;
}

int sqs_queue_lookup(struct http_request *q, sqs_queue_handler_t next) {
        struct backend *b = backend_of(q);
        struct entry *e = entry_get(/* b= */ NULL, q->topic);
        struct list *list;
        struct waiter *w;

        if (!e || b->queues[e->id % ELEMENTSOF(b->queues)] != e->id || !is_usable(e, q))
                e = entry_get(b, q->topic);
        if (!e)
                return http_fail_errno(q, -ENOMEM, NULL);
        if (is_usable(e, q)) {
                if (now_monotonic_usec() - e->loaded_usec >= FRESH_USEC && !e->backend)
                        (void) lookup_start(e, b);
                return next(q, &e->queue);
        }

        list = e->backend ? &e->later : &e->waiting;
        if (!e->backend && !lookup_start(e, backend_of(q)))
                return http_fail(q, 503, "Too many requests are waiting for the brokers.");
        w = new (struct waiter, 1);
        if (!w)
                return http_fail_errno(q, -ENOMEM, NULL);
        *w = (struct waiter){ .request = q, .next = next };
        list_append(list, &w->link);
        return 0;
}

/* ---- Fair queues ---- */

struct fair_job {
        struct job job;
        struct backend *backend;
        char scope[SCOPE_SIZE];
        int result;
};

static void fair_run(struct job *j, drmq_client *c) {
        const struct drmq_group_setting on = { .key = DRMQ_GROUP_FAIR, .value = 1 };
        struct fair_job *x = CONTAINER_OF(j, struct fair_job, job);

        x->result = client_store_group(c, x->scope, DRMQ_GROUP_BY_WORKER, &on, 1);
        if (x->result < 0 && x->result != -ENOENT && x->result != -ECANCELED)
                log_warning("The message groups of queue %s do not take turns yet: %s",
                            scope_topic(x->scope),
                            drmq_client_error(c));
        j->discards_client = client_is_denied(c);
}

static void fair_done(struct job *j, bool has_run) {
        _cleanup_(mem_freep) struct fair_job *x = CONTAINER_OF(j, struct fair_job, job);
        struct entry *e =
                has_run && x->result >= 0 ? NULL : entry_get(/* b= */ NULL, scope_topic(x->scope));

        if (e)
                e->fair_retry_usec = now_monotonic_usec() + FAIR_RETRY_USEC;
        backend_unref(x->backend);
}

void sqs_queue_make_fair(struct http_request *q, uint64_t id) {
        struct entry *e = q->gateway->is_closed ? NULL : entry_get(/* b= */ NULL, q->topic);
        _cleanup_(mem_freep) struct fair_job *x = NULL;

        if (!e || (e->fair_id == id && now_monotonic_usec() < e->fair_retry_usec))
                return;
        /* If the job cannot start, the next message tries again. */
        x = new0(struct fair_job, 1);
        if (!x || !scope_format(x->scope, QUEUE_GROUP, q->topic))
                return;
        x->job = (struct job){ .run = fair_run, .done = fair_done };
        x->backend = backend_of(q);
        if (backend_submit(x->backend, &x->job) < 0)
                return;
        TAKE_PTR(x)->backend->n_refs++;
        e->fair_id = id;
        e->fair_retry_usec = USEC_INFINITY;
}
