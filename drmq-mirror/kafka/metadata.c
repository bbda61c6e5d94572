/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps track of Kafka's brokers, topics, leaders and topic configs. */
#include <stdio.h>

#include "base/alloc.h"
#include "drmq-mirror/kafka/client.h"

#define BROKERS_MAX 10000u
#define DESCRIBE_TOPICS_MAX 200u
/* The configs are read again at a rate of one topic in this time. */
#define DESCRIBE_USEC (25 * USEC_PER_MSEC)
#define UNLISTED_USEC (15 * USEC_PER_SEC)

int metadata_compare_id(const void *key, const struct map_node *n) {
        return memcmp(
                key, &CONTAINER_OF(n, struct kafka_topic, by_id)->id, sizeof(struct kafka_uuid));
}

struct kafka_topic *metadata_topic(struct kafka_source *k, const struct wire_topic *t) {
        struct map_node *n;

        if (t->name[0])
                return kafka_topic_of(source_topic_find(&k->source, t->name));
        n = map_find(&k->topics_by_id, &t->id);
        return n ? CONTAINER_OF(n, struct kafka_topic, by_id) : NULL;
}

struct kafka_partition *
metadata_partition(struct kafka_topic *t, int32_t number, const struct kafka_broker *b) {
        struct kafka_partition *p;

        if (!t || number < 0 || (uint32_t) number >= t->topic.n_partitions)
                return NULL;
        p = (struct kafka_partition *) t->topic.partitions[number];
        return !b || p->leader == b ? p : NULL;
}

bool metadata_is_recreated(const struct kafka_topic *t, const struct wire_topic *w) {
        return t->topic.id[0] && !bytes_are_zero(&w->id, sizeof(w->id)) &&
               memcmp(&t->id, &w->id, sizeof(t->id)) != 0;
}

void metadata_set_problem(struct kafka_topic *t, const char *problem) {
        mem_free(t->topic.problem);
        t->topic.problem = problem ? mem_strdup(problem) : NULL;
}

static void set_leader(struct kafka_partition *p, struct kafka_broker *b) {
        if (p->leader == b)
                return;
        if (p->leader) {
                list_remove(&p->link);
                p->leader->must_reset |= p->is_in_session;
        }
        p->leader = b;
        p->was_interrupted = true;
        p->is_in_session = false;
        if (b)
                list_append(&b->partitions, &p->link);
}

static bool update_broker(struct kafka_source *k, const struct wire_broker *w) {
        struct kafka_broker *b = client_broker(k, w->id);

        if (!b || !streq(b->address.host, w->host) || b->address.port != w->port) {
                char *host = mem_strdup(w->host);

                if (host && !b && (b = new0(struct kafka_broker, 1))) {
                        *b = (struct kafka_broker){ .source = k, .id = w->id };
                        list_init(&b->partitions);
                        fetch_init(b);
                        connection_init(b->lanes + LANE_CONTROL, &k->dialer, &b->address);
                        list_append(&k->brokers, &b->link);
                }
                if (!host || !b) {
                        mem_free(host);
                        return false;
                }
                address_done(&b->address);
                b->address = (struct address){ .host = host, .port = (uint16_t) w->port };
        }
        b->is_listed = true;
        return true;
}

static void
update_leaders(struct kafka_source *k, struct kafka_topic *t, const struct wire_topic *w) {
        for (const struct wire_partition *x = w->partitions; x < w->partitions + w->n_partitions;
             x++) {
                struct kafka_partition *p = metadata_partition(t, x->number, /* b= */ NULL);

                /* A lower epoch comes from a broker that lags, unless the known leader no longer works. */
                if (!p || (x->leader_epoch < p->leader_epoch && p->leader && p->leader->is_listed &&
                           !p->is_suspended))
                        continue;
                p->was_interrupted |= p->is_suspended || p->leader_epoch != x->leader_epoch;
                p->leader_epoch = x->leader_epoch;
                p->is_suspended = false;
                set_leader(p, client_broker(k, x->leader));
        }
}

static void drop_leaders(struct kafka_topic *t) {
        for (uint32_t i = 0; i < t->topic.n_partitions; i++)
                set_leader((struct kafka_partition *) t->topic.partitions[i], NULL);
}

bool metadata_apply(struct kafka_source *k, const struct wire_message *m) {
        /* A broker that has just started may know nothing yet. */
        if (m->n_brokers == 0 || m->n_brokers > BROKERS_MAX)
                return false;
        LIST_FOREACH(&k->brokers, b, struct kafka_broker, link)
                b->is_listed = false;
        for (size_t i = 0; i < m->n_brokers; i++)
                if (!update_broker(k, m->brokers + i))
                        return false;

        LIST_FOREACH(&k->source.all_topics, t, struct source_topic, link)
                kafka_topic_of(t)->is_missing = true;
        for (const struct wire_topic *w = m->topics; w < m->topics + m->n_topics; w++) {
                struct kafka_topic *t = metadata_topic(k, w);

                if (t && (w->error != KAFKA_NONE || !metadata_is_recreated(t, w))) {
                        t->is_missing = false;
                        update_leaders(k, t, w);
                }
        }
        LIST_FOREACH(&k->source.all_topics, t, struct source_topic, link)
                if (kafka_topic_of(t)->is_missing)
                        drop_leaders(kafka_topic_of(t));
        return true;
}

static int update_topic(struct kafka_source *k, const struct wire_topic *w) {
        struct source_topic *found = source_topic_find(&k->source, w->name);
        char id[BASE64_BYTES(sizeof(w->id))] = "";
        struct kafka_topic *t;

        /* Kafka is creating it, or has a passing fault. */
        if (w->error != KAFKA_NONE || w->n_partitions == 0) {
                if (found)
                        found->is_listed = true;
                return 0;
        }
        /* As Kafka's tools print it: base64 for URLs, without padding. */
        if (!bytes_are_zero(&w->id, sizeof(w->id)))
                base64_write(id, &w->id, sizeof(w->id));
        for (char *c = id; *c; c++)
                *c = (char) (*c == '+' ? '-' : *c == '/' ? '_' : *c == '=' ? '\0' : *c);

        if (source_topic_update(&k->source, w->name, id, (uint32_t) w->n_partitions, &found) < 0)
                return -ENOMEM;
        t = kafka_topic_of(found);
        if (id[0])
                t->id = w->id;
        return 0;
}

/* A broker that has just started lists only some topics, or none, so a deletion is believed only if it lasts. */
static void sweep(struct source *s) {
        const usec_t now = now_monotonic_usec();

        MAP_FOREACH(&s->topics, n) {
                struct kafka_topic *t =
                        kafka_topic_of(CONTAINER_OF(n, struct source_topic, by_name));

                t->unlisted_usec = t->topic.is_listed ? 0 : t->unlisted_usec ?: now;
                t->topic.is_listed |= now - t->unlisted_usec < UNLISTED_USEC;
        }
        source_topics_sweep(s);
}

static void index_topics(struct kafka_source *k) {
        map_init(&k->topics_by_id, metadata_compare_id);
        MAP_FOREACH(&k->source.topics, n) {
                struct kafka_topic *t =
                        kafka_topic_of(CONTAINER_OF(n, struct source_topic, by_name));

                if (t->topic.id[0])
                        (void) map_insert(
                                &k->topics_by_id, &t->id, &t->by_id, /* ret_existing= */ NULL);
        }
}

static int describe(struct kafka_source *k, struct wire_topic *topics, size_t n, usec_t deadline) {
        const struct wire_message *m;
        int r;

        r = kafka_client_call(k,
                              WIRE_DESCRIBE_CONFIGS,
                              &(struct wire_message){ .topics = topics, .n_topics = n },
                              deadline);
        if (r < 0)
                return r;
        m = k->control.response;
        for (const struct wire_topic *w = m->topics; w < m->topics + m->n_topics; w++) {
                struct kafka_topic *t = metadata_topic(k, w);

                if (t && w->error == KAFKA_TOPIC_AUTHORIZATION_FAILED)
                        metadata_set_problem(
                                t,
                                "Kafka denies access to its configs; grant DescribeConfigs on the topic");
                if (!t || w->error != KAFKA_NONE)
                        continue;
                if (settings_map(&t->topic, w->configs, w->n_configs) < 0)
                        return source_set_error(&k->source, -ENOMEM, "Out of memory");
                metadata_set_problem(t, NULL);
                t->describe_usec = now_monotonic_usec() + k->source.topics.n_nodes * DESCRIBE_USEC;
        }
        return 0;
}

static int describe_due(struct kafka_source *k, usec_t deadline) {
        struct wire_topic topics[DESCRIBE_TOPICS_MAX];
        size_t n = 0;
        int r = 0;

        MAP_FOREACH(&k->source.topics, node) {
                struct kafka_topic *t =
                        kafka_topic_of(CONTAINER_OF(node, struct source_topic, by_name));

                if (t->describe_usec == 0)
                        metadata_set_problem(t, "Kafka has not described its configs yet");
                if (r >= 0 && (t->topic.problem || t->describe_usec <= now_monotonic_usec()))
                        topics[n++] = (struct wire_topic){ .name = t->topic.name };
                if (n == DESCRIBE_TOPICS_MAX || (n > 0 && !map_next(node))) {
                        r = describe(k, topics, n, deadline);
                        n = 0;
                }
        }
        return r;
}

static int try_refresh(struct kafka_source *k, usec_t deadline, _unused_ void *userdata) {
        struct source *s = &k->source;
        const struct wire_message *m;
        int r;

        r = kafka_client_call(k, WIRE_METADATA, &(struct wire_message){}, deadline);
        if (r < 0)
                return r;
        m = k->control.response;
        if (m->n_brokers == 0)
                return source_set_error(s, -ENOTCONN, "Kafka lists no brokers yet");

        (void) snprintf(s->cluster_id, sizeof(s->cluster_id), "%s", m->name);
        for (const struct wire_topic *w = m->topics; r >= 0 && w < m->topics + m->n_topics; w++)
                if (!w->is_internal && topic_name_is_valid(w->name) &&
                    s->selects_topic(w->name, s->userdata))
                        r = update_topic(k, w);
        if (r >= 0)
                sweep(s);
        index_topics(k);
        if (r < 0 || !metadata_apply(k, m))
                return source_set_error(s, -ENOMEM, "Out of memory");
        fetch_wake(s);
        r = describe_due(k, deadline);
        connection_release(&k->control);
        return r;
}

int metadata_refresh(struct source *s) {
        return client_retry(kafka_source_of(s), try_refresh, /* userdata= */ NULL);
}
