/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the first offset, the last stable offset and the high watermark of partitions. Each takes one ListOffsets. */
#include "drmq-mirror/kafka/client.h"

#define TIMESTAMP_LATEST (-1)
#define TIMESTAMP_EARLIEST (-2)

bool topic_list_init(struct topic_list *l, struct arena *a, size_t n) {
        *l = (struct topic_list){
                .topics = arena_alloc(a, n, sizeof(*l->topics)),
                .partitions = arena_alloc(a, n, sizeof(*l->partitions)),
                .numbers = arena_alloc(a, n, sizeof(*l->numbers)),
        };
        return l->topics && l->partitions && l->numbers;
}

struct wire_partition *topic_list_add(struct topic_list *l, const struct kafka_partition *p) {
        struct source_topic *t = p->partition.topic;

        if (t != l->last)
                l->topics[l->n_topics++] = (struct wire_topic){ .name = t->name,
                                                                .id = kafka_topic_of(t)->id,
                                                                .partitions = l->partitions + l->n,
                                                                .numbers = l->numbers + l->n };
        l->last = t;
        l->topics[l->n_topics - 1].n_partitions++;
        l->topics[l->n_topics - 1].n_numbers++;
        l->numbers[l->n] = (int32_t) p->partition.number;
        l->partitions[l->n] = (struct wire_partition){ .number = l->numbers[l->n],
                                                       .leader_epoch = p->leader_epoch };
        return l->partitions + l->n++;
}

static bool is_due(const struct kafka_partition *p, enum lane lane) {
        return p->bounds[lane] != BOUND_NONE && p->bounds[lane] != BOUND_DONE;
}

bool offsets_ask(struct kafka_broker *b, enum lane lane) {
        _cleanup_(arena_done) struct arena arena = { .limit_bytes = REQUEST_BYTES_MAX };
        enum bound bound = BOUND_DONE;
        struct topic_list l;
        bool has_room;
        size_t n = 0;

        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link)
                if (is_due(p, lane) && !p->is_suspended) {
                        bound = MIN(bound, p->bounds[lane]);
                        n++;
                }
        if (n == 0)
                return false;

        has_room = topic_list_init(&l, &arena, n);
        LIST_FOREACH(&b->partitions, p, struct kafka_partition, link)
                if (has_room && p->bounds[lane] == bound && !p->is_suspended)
                        topic_list_add(&l, p)->timestamp =
                                bound == BOUND_START ? TIMESTAMP_EARLIEST : TIMESTAMP_LATEST;
        b->asked[lane] = bound;
        connection_call(
                b->lanes + lane,
                WIRE_LIST_OFFSETS,
                has_room ? &(struct wire_message){ .isolation = (int8_t) (bound == BOUND_STABLE),
                                                   .topics = l.topics,
                                                   .n_topics = l.n_topics }
                         : NULL,
                lane == LANE_FETCH && b->must_pause ? RETRY_USEC : 0);
        return true;
}

static void take_offset(struct kafka_partition *p, enum lane lane, int64_t offset) {
        struct source_partition *s = &p->partition;
        int64_t *to = p->bounds[lane] == BOUND_START    ? &s->start_offset
                      : p->bounds[lane] == BOUND_STABLE ? &s->end_offset
                                                        : &s->high_watermark;

        /* A fetch on the other connection may have brought a newer value. */
        *to = lane == LANE_CONTROL && p->was_fetched ? MAX(*to, offset) : offset;
        p->bounds[lane]++;
}

bool offsets_take(struct kafka_broker *b, enum lane lane) {
        const struct wire_message *m = b->lanes[lane].response;
        bool has_failed = false, has_advanced = false;

        for (const struct wire_topic *w = m->topics; w < m->topics + m->n_topics; w++) {
                struct kafka_topic *t = metadata_topic(b->source, w);

                for (const struct wire_partition *x = w->partitions;
                     x < w->partitions + w->n_partitions;
                     x++) {
                        struct kafka_partition *p = metadata_partition(t, x->number, b);

                        if (!p || p->bounds[lane] != b->asked[lane])
                                continue;
                        p->error = x->error;
                        if (x->error == KAFKA_NONE && x->offset >= 0) {
                                take_offset(p, lane, x->offset);
                                has_advanced = true;
                        } else
                                has_failed = p->is_suspended = true;
                }
        }
        if (has_failed)
                client_locate(b->source);
        return has_advanced;
}

static int ask_leaders(struct kafka_source *k, usec_t deadline) {
        int result = 0;

        for (bool has_advanced = true; has_advanced;) {
                has_advanced = false;
                LIST_FOREACH(&k->brokers, b, struct kafka_broker, link)
                        if (!offsets_ask(b, LANE_CONTROL))
                                b->asked[LANE_CONTROL] = BOUND_NONE;
                LIST_FOREACH(&k->brokers, b, struct kafka_broker, link) {
                        const int r =
                                b->asked[LANE_CONTROL]
                                        ? kafka_client_wait(k, b->lanes + LANE_CONTROL, deadline)
                                        : 1;

                        if (r == 0)
                                has_advanced |= offsets_take(b, LANE_CONTROL);
                        else if (r < 0)
                                result = r;
                        b->asked[LANE_CONTROL] = BOUND_NONE;
                        connection_release(b->lanes + LANE_CONTROL);
                }
        }
        return result;
}

static int try_refresh(struct kafka_source *k, usec_t deadline, _unused_ void *userdata) {
        const int r = ask_leaders(k, deadline);

        if (r < 0)
                return r;
        MAP_FOREACH(&k->source.topics, n) {
                struct source_topic *t = CONTAINER_OF(n, struct source_topic, by_name);

                if (kafka_topic_of(t)->is_missing)
                        metadata_set_problem(kafka_topic_of(t),
                                             "Kafka no longer lists it with the same id");
                for (uint32_t i = 0; i < t->n_partitions && !t->problem; i++) {
                        const struct kafka_partition *p =
                                (struct kafka_partition *) t->partitions[i];

                        if (is_due(p, LANE_CONTROL) && !p->leader)
                                return source_set_error(
                                        &k->source,
                                        -ENOTCONN,
                                        "Partition %u of topic %s has no leader in Kafka",
                                        i,
                                        t->name);
                        if (is_due(p, LANE_CONTROL))
                                return source_set_error(
                                        &k->source,
                                        -ENOTCONN,
                                        "Kafka broker %d does not report the offsets of partition %u of topic %s (error %d)",
                                        p->leader->id,
                                        i,
                                        t->name,
                                        p->error);
                }
        }
        return 0;
}

int offsets_refresh(struct source *s) {
        LIST_FOREACH(&s->all_topics, t, struct source_topic, link)
                for (uint32_t i = 0; i < t->n_partitions; i++) {
                        struct kafka_partition *p = (struct kafka_partition *) t->partitions[i];

                        p->bounds[LANE_CONTROL] =
                                t->is_gone || t->problem ? BOUND_NONE : BOUND_START;
                        p->was_fetched = false;
                }
        return client_retry(kafka_source_of(s), try_refresh, /* userdata= */ NULL);
}
