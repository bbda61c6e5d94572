/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/admin/admin.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/settings.h"
#include "drmqd/core/node/route.h"

/* A repeated name costs the node its whole description again, and the client only a few bytes. */
#define REPEATS_MAX 8u
#define CHANGES_MAX 10000u

void kafka_item_fail(struct kafka_call *call,
                     struct kafka_item *item,
                     enum kafka_error error,
                     const char *format,
                     ...) {
        char text[512];
        va_list ap;

        if (item->error != KAFKA_NONE)
                return;
        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);
        item->error = error;
        item->message = arena_string(&call->arena, text, strlen(text));
}

static enum kafka_error change_error(enum drmq_error error, enum kafka_error invalid) {
        switch (error) {
        case DRMQ_ERROR_INVALID_NAME:
                return KAFKA_INVALID_TOPIC;
        case DRMQ_ERROR_INVALID_ARGUMENT:
        case DRMQ_ERROR_BUCKET:
                return invalid;
        case DRMQ_ERROR_UNPLACEABLE:
                return KAFKA_INVALID_REPLICATION_FACTOR;
        case DRMQ_ERROR_TOPIC_EXISTS:
                return KAFKA_TOPIC_ALREADY_EXISTS;
        case DRMQ_ERROR_UNKNOWN_TOPIC:
                return KAFKA_UNKNOWN_TOPIC_OR_PARTITION;
        case DRMQ_ERROR_TOO_MANY:
        case DRMQ_ERROR_TOO_LARGE:
        case DRMQ_ERROR_NOT_PERMITTED:
        case DRMQ_ERROR_MIRRORED:
                return KAFKA_POLICY_VIOLATION;
        case DRMQ_ERROR_UNKNOWN_TYPE:
                return KAFKA_UNSUPPORTED_VERSION;
        case DRMQ_ERROR_DISK_FULL:
                return KAFKA_STORAGE_ERROR;
        case DRMQ_ERROR_TIMED_OUT:
                return KAFKA_REQUEST_TIMED_OUT;
        default:
                return KAFKA_NOT_CONTROLLER;
        }
}

void kafka_item_finish(struct kafka_call *call,
                       struct kafka_item *item,
                       const Drmq__Proto__Error *e,
                       enum kafka_error invalid) {
        const struct kafka_reply *r = item->reply;

        if (r && r->error != DRMQ_ERROR_NONE)
                kafka_item_fail(call, item, change_error(r->error, invalid), "%s", r->error_text);
        if (e)
                kafka_item_fail(call, item, change_error(e->code, invalid), "%s", e->text);
}

void kafka_item_permit(struct kafka_call *call,
                       struct kafka_item *item,
                       const struct kafka_uuid *id) {
        if (item->error != KAFKA_NONE)
                return;
        item->error = kafka_topic_denial(call, item->name, id);
        if (item->error != KAFKA_NONE)
                item->message = kafka_topic_denial_text(call, item->name);
}

const struct topic *kafka_item_topic(struct kafka_call *call, struct kafka_item *item) {
        const struct topic *t = kafka_find_topic(call, item->name, /* id= */ NULL);

        kafka_item_permit(call, item, /* id= */ NULL);
        if (!t)
                kafka_item_fail(call,
                                item,
                                KAFKA_UNKNOWN_TOPIC_OR_PARTITION,
                                "Topic \"%.249s\" does not exist",
                                item->name);
        return item->error == KAFKA_NONE ? t : NULL;
}

int kafka_admin_begin(struct kafka_call *call, kafka_step_t step) {
        call->state = (void *) kafka_refresh(call);
        return kafka_then(call, step, KAFKA_REFRESH_USEC);
}

bool kafka_admin_conflicts(const struct kafka_call *call, const struct kafka_reply *reply) {
        return reply && reply->error == DRMQ_ERROR_CONFLICT &&
               call->n_retries < CONFLICT_RETRIES_MAX;
}

int kafka_admin_retry(struct kafka_call *call) {
        kafka_free_replies(call);
        /* The change that came first may not be committed yet. */
        return kafka_sleep(call, call->api->handle, ++call->n_retries * USEC_PER_MSEC);
}

int kafka_admin_finish(
        struct kafka_call *call, void *items, size_t n, size_t size, enum kafka_error invalid) {
        bool are_done = true;

        for (size_t i = 0; i < n; i++) {
                struct kafka_item *item = (void *) ((uint8_t *) items + i * size);

                item->is_done = !kafka_admin_conflicts(call, item->reply);
                if (item->is_done)
                        kafka_item_finish(call, item, /* e= */ NULL, invalid);
                item->reply = NULL;
                are_done = are_done && item->is_done;
        }
        return are_done ? kafka_respond(call, call->body) : kafka_admin_retry(call);
}

static int item_compare(const void *a, const void *b) {
        const struct kafka_item *x = *(struct kafka_item *const *) a;
        const struct kafka_item *y = *(struct kafka_item *const *) b;

        return CMP(x->type, y->type) ?: strcmp(x->name ?: "", y->name ?: "");
}

static int item_compare_stable(const void *a, const void *b) {
        return item_compare(a, b)
                       ?: CMP(*(struct kafka_item *const *) a, *(struct kafka_item *const *) b);
}

static struct kafka_item **sort_items(struct kafka_call *call, void *items, size_t n, size_t size) {
        struct kafka_item **sorted = kafka_new(call, struct kafka_item *, n);

        if (!sorted)
                return NULL;
        for (size_t i = 0; i < n; i++)
                sorted[i] = (void *) ((uint8_t *) items + i * size);
        qsort(sorted, n, sizeof(sorted[0]), item_compare_stable);
        return sorted;
}

int kafka_admin_limit_repeats(struct kafka_call *call, void *items, size_t n, size_t size) {
        struct kafka_item **sorted = sort_items(call, items, n, size);

        if (!sorted)
                return -ENOMEM;
        for (size_t i = 1, n_repeats = 0; i < n; i++)
                if (item_compare(sorted + i - 1, sorted + i) == 0 && ++n_repeats > REPEATS_MAX) {
                        sorted[i]->error = KAFKA_INVALID_REQUEST;
                        sorted[i]->message = "Repeated";
                }
        return 0;
}

int kafka_drop_repeated_names(struct kafka_call *call, const char **names, size_t *n) {
        struct kafka_item *items = kafka_new(call, struct kafka_item, *n);
        size_t n_kept = 0;

        if (!items)
                return -ENOMEM;
        for (size_t i = 0; i < *n; i++)
                items[i].name = names[i];
        if (kafka_admin_limit_repeats(call, items, *n, sizeof(items[0])) < 0)
                return -ENOMEM;
        for (size_t i = 0; i < *n; i++)
                if (items[i].error == KAFKA_NONE)
                        names[n_kept++] = names[i];
        *n = n_kept;
        return 0;
}

int kafka_admin_merge_repeats(
        struct kafka_call *call, void *items, size_t *n, size_t size, enum kafka_error error) {
        struct kafka_item **sorted = sort_items(call, items, *n, size);
        bool *is_repeat = kafka_new(call, bool, *n);
        uint8_t *bytes = items;
        size_t n_kept = 0;

        if (!sorted || !is_repeat)
                return -ENOMEM;
        for (size_t i = 1; i < *n; i++)
                if (sorted[i]->name && item_compare(sorted + i - 1, sorted + i) == 0) {
                        kafka_item_fail(call, sorted[i - 1], error, "The request names it twice");
                        is_repeat[(size_t) ((uint8_t *) sorted[i] - bytes) / size] = true;
                }
        for (size_t i = 0; i < *n; i++)
                if (!is_repeat[i])
                        memmove(bytes + n_kept++ * size, bytes + i * size, size);
        *n = n_kept;
        return 0;
}

int kafka_admin_check(struct kafka_call *call, void *items, size_t n, size_t size) {
        struct kafka_item **sorted;

        if (n > CHANGES_MAX)
                return -E2BIG;
        sorted = sort_items(call, items, n, size);
        if (!sorted)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++)
                if (!kafka_is_fresh(call->state) && !sorted[i]->is_done) {
                        sorted[i]->error = KAFKA_NOT_CONTROLLER;
                        sorted[i]->message = "The leader of shard 0 cannot be reached";
                } else if ((i > 0 && item_compare(sorted + i - 1, sorted + i) == 0) ||
                           (i + 1 < n && item_compare(sorted + i, sorted + i + 1) == 0))
                        kafka_item_fail(call,
                                        sorted[i],
                                        KAFKA_INVALID_REQUEST,
                                        "The request names it twice");
        return 0;
}

const struct kafka_reply *
kafka_ask_controller(struct kafka_call *call, enum frame_type type, const void *message) {
        return kafka_ask(call,
                         &(struct kafka_ask){
                                 .type = type,
                                 .message = message,
                                 .node_id = kafka_controller(call),
                         });
}

int16_t kafka_replication_factor(const struct kafka_call *call, const struct topic *t) {
        const struct cluster *cluster = &broker_metadata_state(call->broker)->cluster;
        unsigned n = 1;

        if (!t && call->broker->default_replicas > 0)
                return (int16_t) call->broker->default_replicas;
        MAP_FOREACH(&cluster->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && (t || shard_class_is_default(s->class)))
                        n = MAX(n, s->n_nodes);
        }
        for (uint32_t i = 0; t && i < t->n_partitions; i++) {
                const struct cluster_shard *s = cluster_shard(cluster, t->partitions[i]->shard);

                n = MIN(n, s ? s->n_nodes : 1);
        }
        return (int16_t) n;
}
