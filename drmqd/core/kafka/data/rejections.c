/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/data/rejections.h"

#include "base/alloc.h"

/* About 6 MiB. An entry is needed for one round trip only, so the oldest can be dropped. */
#define REJECTIONS_MAX 65536u

struct rejection {
        struct map_node by_producer;
        struct list by_age;
        struct kafka_sequence last; /* that was rejected or excused */
        enum kafka_error error;
};

struct kafka_rejections {
        struct map by_producer;
        struct list by_age;
};

static int rejection_compare(const void *key, const struct map_node *n) {
        const struct kafka_sequence *x = key;
        const struct kafka_sequence *y = &CONTAINER_OF(n, struct rejection, by_producer)->last;

        return CMP(x->producer_id, y->producer_id)
                       ?: CMP(x->topic_hash, y->topic_hash) ?: CMP(x->partition, y->partition);
}

static void forget(struct kafka_rejections *all, struct rejection *r) {
        map_remove(&all->by_producer, &r->by_producer);
        list_remove(&r->by_age);
        mem_free(r);
}

/* If an allocation fails, the following batches are reported as out of order. */
static void remember(struct broker *b, const struct kafka_sequence *s, enum kafka_error error) {
        struct kafka_rejections *all = b->rejections;
        struct rejection *r;

        if (!all) {
                all = b->rejections = new0(struct kafka_rejections, 1);
                if (!all)
                        return;
                map_init(&all->by_producer, rejection_compare);
                list_init(&all->by_age);
        }
        if (all->by_producer.n_nodes >= REJECTIONS_MAX)
                forget(all, list_entry(all->by_age.next, struct rejection, by_age));
        r = new0(struct rejection, 1);
        if (!r)
                return;
        r->last = *s;
        /* A timeout would tell the client that the following batches may have been stored. */
        r->error = error == KAFKA_REQUEST_TIMED_OUT ? KAFKA_NOT_LEADER_OR_FOLLOWER : error;
        (void) map_insert(&all->by_producer, s, &r->by_producer, NULL);
        list_append(&all->by_age, &r->by_age);
}

static bool is_retriable(enum kafka_error error) {
        return error == KAFKA_STORAGE_ERROR || error == KAFKA_NOT_LEADER_OR_FOLLOWER ||
               error == KAFKA_REQUEST_TIMED_OUT || error == KAFKA_UNKNOWN_TOPIC_OR_PARTITION ||
               error == KAFKA_UNKNOWN_TOPIC_ID || error == KAFKA_NOT_ENOUGH_REPLICAS;
}

/* Sequence numbers wrap around after INT32_MAX. */
static bool follows(const struct kafka_sequence *s, const struct kafka_sequence *earlier) {
        const uint32_t distance = ((uint32_t) s->number - (uint32_t) earlier->number) & INT32_MAX;

        return s->epoch == earlier->epoch && distance > 0 && distance <= INT32_MAX / 2;
}

enum kafka_error
kafka_rejections_apply(struct broker *b, const struct kafka_sequence *s, enum kafka_error error) {
        struct map_node *n;

        if (s->producer_id < 0)
                return error;

        n = b->rejections ? map_find(&b->rejections->by_producer, s) : NULL;
        if (n) {
                struct rejection *r = CONTAINER_OF(n, struct rejection, by_producer);

                /* The gap may be wider than the batch that has now been stored. */
                if (error == KAFKA_NONE && follows(&r->last, s))
                        return error;
                if (error == KAFKA_OUT_OF_ORDER_SEQUENCE_NUMBER && follows(s, &r->last))
                        error = r->error;
                forget(b->rejections, r);
        }
        if (is_retriable(error))
                remember(b, s, error);
        return error;
}

struct kafka_rejections *kafka_rejections_free(struct kafka_rejections *all) {
        if (all)
                LIST_FOREACH(&all->by_age, r, struct rejection, by_age)
                        mem_free(r);
        return mem_free(all);
}
