/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns a classic group into an ordered group. Subscriptions and assignments are opaque to the
 * protocol. They are read here only so that tools and cleanup=acked know the group's topics and
 * partitions, and whatever is malformed or names nothing that exists is left out.
 */
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/kafka/groups/classic.h"
#include "drmqd/core/node/route.h"
#include "state/groups/settings/reserved.h"

static uint32_t read_be32(struct byte_reader *b) {
        const uint8_t *p = byte_reader_take(b, 4);

        return p ? be32_load(p) : 0;
}

/* Both kinds of data begin with a version and a number of topics. Returns the number. */
static uint32_t read_head(struct byte_reader *b, struct kafka_bytes bytes) {
        byte_reader_init(b, bytes.data, bytes.size);
        (void) byte_reader_take(b, 2);
        return read_be32(b);
}

/* Only skips the name if @s is NULL. */
static const struct topic *read_topic(struct byte_reader *b, const struct state *s) {
        const uint8_t *length = byte_reader_take(b, 2);
        const size_t n = length ? be16_load(length) : 0;
        const uint8_t *p = byte_reader_take(b, n);
        char name[TOPIC_NAME_MAX + 1];

        if (!p || !s || n > TOPIC_NAME_MAX)
                return NULL;
        memcpy(name, p, n);
        name[n] = 0;
        return state_topic(s, name);
}

struct kafka_bytes classic_topics(struct kafka_bytes metadata) {
        struct byte_reader b;

        for (uint32_t n = read_head(&b, metadata); n > 0 && !b.failed; n--)
                (void) read_topic(&b, /* s= */ NULL);
        return b.failed ? (struct kafka_bytes){}
                        : (struct kafka_bytes){ metadata.data + 2,
                                                metadata.size - 2 - byte_reader_left(&b) };
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(char *const *) a, *(char *const *) b);
}

/* Returns the number of topics, which are sorted and without repeats. */
static size_t read_subscription(const struct state *s,
                                struct kafka_bytes metadata,
                                char *names[static ORDERED_TOPICS_MAX]) {
        struct byte_reader b;
        size_t n = 0, n_unique = 0;

        for (uint32_t k = read_head(&b, metadata); k > 0 && !b.failed && n < ORDERED_TOPICS_MAX;
             k--) {
                const struct topic *t = read_topic(&b, s);

                if (t)
                        names[n++] = t->name;
        }
        qsort(names, n, sizeof(char *), name_compare);
        for (size_t i = 0; i < n; i++)
                if (i == 0 || names[i] != names[n_unique - 1])
                        names[n_unique++] = names[i];
        return n_unique;
}

bool classic_meets_leases(const struct broker *b, const char *group, struct kafka_bytes metadata) {
        const struct state *state = broker_metadata_state(b);
        char *names[ORDERED_TOPICS_MAX];
        const size_t n = read_subscription(state, metadata, names);

        for (size_t i = 0; i < n; i++) {
                const struct topic *t = state_topic(state, names[i]);

                for (uint32_t k = 0; k < t->n_partitions; k++) {
                        const struct shard *s =
                                broker_find_shard(b, broker_shard_of(b, t->partitions[k]));

                        if (s && groups_have_joined(&s->state->groups, t->partitions[k]->id, group))
                                return true;
                }
        }
        return false;
}

bool classic_misses_partitions(const struct broker *b, const struct classic_group *g) {
        const struct state *s = broker_metadata_state(b);
        const struct ordered_group *logged = ordered_group(&s->ordered, g->name);
        char *names[ORDERED_TOPICS_MAX];

        if (!streq(g->protocol_type, "consumer"))
                return false;
        CLASSIC_FOREACH(g, m) {
                const size_t n =
                        read_subscription(s, classic_metadata(&m->details, g->protocol), names);

                for (size_t i = 0; i < n; i++) {
                        const struct topic *t = state_topic(s, names[i]);

                        if (t->n_partitions > 0 &&
                            !ordered_partition(logged, t->partitions[t->n_partitions - 1]->id))
                                return true;
                }
        }
        return false;
}

/* Writes the partition ids unless @w is NULL, and returns their number. */
static size_t
write_ids(struct byte_writer *w, const struct state *s, struct kafka_bytes assignment) {
        struct byte_reader b;
        size_t n_ids = 0;

        for (uint32_t n = read_head(&b, assignment); n > 0 && !b.failed; n--) {
                const struct topic *t = read_topic(&b, s);

                for (uint32_t k = read_be32(&b); k > 0 && !b.failed; k--) {
                        const uint64_t id = kafka_partition_id(t, (int32_t) read_be32(&b));

                        if (id == 0 || b.failed)
                                continue;
                        n_ids++;
                        if (w)
                                byte_writer_uleb(w, id);
                }
        }
        return n_ids;
}

int classic_write_record(const struct broker *b,
                         const struct classic_group *g,
                         struct byte_writer *w) {
        _cleanup_(byte_writer_done) struct byte_writer details = {}, body = {};
        const struct state *s = broker_metadata_state(b);
        const struct ordered_group *old = ordered_group(&s->ordered, g->name);
        const bool is_consumer = streq(g->protocol_type, "consumer");
        size_t n_subscriptions = s->ordered.n_subscriptions;
        size_t n_partitions = s->ordered.n_partitions - (old ? old->partitions.n_nodes : 0);
        char *names[ORDERED_TOPICS_MAX];

        if (old)
                MAP_FOREACH(&old->members, n)
                        n_subscriptions -=
                                CONTAINER_OF(n, struct ordered_member, by_name)->n_topics;

        kafka_write_text(&details, g->protocol_type);
        kafka_write_text(&details, g->protocol);
        kafka_write_text(&details, g->leader ? g->leader->details.id : "");
        byte_writer_blob(&body, details.data, details.size);
        byte_writer_uleb(&body, g->members.n_nodes);
        CLASSIC_FOREACH(g, m) {
                const struct kafka_bytes none = {};
                const struct kafka_bytes assignment = is_consumer ? m->details.assignment : none;
                const struct ordered_member stored = {
                        .name = (char *) m->details.id,
                        .joined = (uint64_t) g->generation,
                        .session_ms = m->session_ms,
                        .topics = names,
                        .n_topics = read_subscription(
                                s,
                                is_consumer ? classic_metadata(&m->details, g->protocol) : none,
                                names),
                        .details = m->blob,
                };
                const size_t n = write_ids(/* w= */ NULL, s, assignment);

                ordered_write_member(&body, &stored);
                byte_writer_uleb(&body, n);
                (void) write_ids(&body, s, assignment);
                n_subscriptions += stored.n_topics;
                n_partitions += n;
        }
        if (g->members.n_nodes > 0 &&
            (n_subscriptions > ORDERED_SUBSCRIPTIONS_MAX || n_partitions > b->positions_max))
                return -E2BIG;

        ordered_write_op(w, ORDERED_OP_REPLACE, g->name, "", (uint64_t) g->generation);
        byte_writer_blob(w, body.data, body.size);
        return details.failed || body.failed || w->failed ? -ENOMEM : 0;
}
