/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the offsets of consumer groups, and the start offsets of share groups. Each broker lists the groups that it
 * coordinates. No broker lists a group while its coordinator moves, so a group is remembered until its
 * coordinator says that it has no offsets.
 */
#include "base/alloc.h"
#include "drmq-mirror/kafka/client.h"

#define GROUPS_MAX 1000000u

struct group {
        struct map_node by_name;
        struct kafka_broker *coordinator; /* NULL: not known */
        bool is_share, is_listed, is_done;
        char name[];
};

struct listing {
        source_group_offset_t on_offset;
        void *userdata;
};

static int group_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct group, by_name)->name);
}

void kafka_groups_init(struct kafka_source *k) {
        map_init(&k->groups, group_compare);
}

static void group_free(struct kafka_source *k, struct group *g) {
        map_remove(&k->groups, &g->by_name);
        mem_free(g);
}

void kafka_groups_done(struct kafka_source *k) {
        MAP_FOREACH(&k->groups, n)
                group_free(k, CONTAINER_OF(n, struct group, by_name));
}

static int remember(struct kafka_broker *b, const struct wire_group *w) {
        struct kafka_source *k = b->source;
        struct map_node *n = map_find(&k->groups, w->name);
        struct group *g = n ? CONTAINER_OF(n, struct group, by_name) : NULL;

        if (!g) {
                g = k->groups.n_nodes < GROUPS_MAX ? mem_alloc0(sizeof(*g) + strlen(w->name) + 1)
                                                   : NULL;
                if (!g)
                        return source_set_error(&k->source, -ENOMEM, "Kafka has too many groups");
                memcpy(g->name, w->name, strlen(w->name));
                (void) map_insert(&k->groups, g->name, &g->by_name, /* ret_existing= */ NULL);
        }
        g->coordinator = b;
        g->is_share = streq(w->protocol, "share");
        g->is_listed = true;
        return 0;
}

static int call(struct kafka_broker *b,
                enum wire_request request,
                const struct wire_message *body,
                usec_t deadline) {
        connection_call(b->lanes + LANE_CONTROL, request, body, /* delay_usec= */ 0);
        return kafka_client_wait(b->source, b->lanes + LANE_CONTROL, deadline);
}

static int list_broker(struct kafka_broker *b, usec_t deadline) {
        struct source *s = &b->source->source;
        const struct wire_message *m;
        int r;

        r = call(b, WIRE_LIST_GROUPS, &(struct wire_message){}, deadline);
        if (r < 0)
                return r;
        m = b->lanes[LANE_CONTROL].response;
        if (m->error != KAFKA_NONE)
                return source_set_error(s,
                                        -ENOTCONN,
                                        "Kafka broker %d cannot list its groups (error %d)",
                                        b->id,
                                        m->error);
        for (size_t i = 0; r >= 0 && i < m->n_groups; i++)
                if (s->selects_group(m->groups[i].name, s->userdata))
                        r = remember(b, m->groups + i);
        return r;
}

/* Fetches the group's offsets, and points @ret at them. The caller checks its error code. */
static int
fetch_offsets(struct kafka_source *k, struct group *g, usec_t deadline, struct wire_group *ret) {
        const struct wire_message request = { .name = g->name,
                                              .groups = &(struct wire_group){ .name = g->name },
                                              .n_groups = 1 };
        const struct wire_message *m;
        int r;

        if (!g->coordinator) {
                r = kafka_client_call(k, WIRE_FIND_COORDINATOR, &request, deadline);
                if (r < 0)
                        return r;
                m = k->control.response;
                g->coordinator = m->error == KAFKA_NONE ? client_broker(k, m->coordinator) : NULL;
                ret->error = m->error ?: KAFKA_COORDINATOR_NOT_AVAILABLE;
                if (!g->coordinator)
                        return 0;
        }
        r = call(g->coordinator,
                 g->is_share ? WIRE_SHARE_OFFSETS : WIRE_OFFSET_FETCH,
                 &request,
                 deadline);
        if (r < 0)
                return r;
        m = g->coordinator->lanes[LANE_CONTROL].response;
        *ret = m->n_groups > 0 ? m->groups[0]
                               : (struct wire_group){ .error = m->error,
                                                      .topics = m->topics,
                                                      .n_topics = m->n_topics };
        for (const struct wire_topic *t = ret->topics; t < ret->topics + ret->n_topics; t++)
                for (size_t i = 0; i < t->n_partitions && metadata_topic(k, t); i++)
                        ret->error = ret->error ?: t->partitions[i].error;
        return 0;
}

static int
read_group(struct kafka_source *k, struct group *g, usec_t deadline, const struct listing *l) {
        struct wire_group w = {};
        int r;

        r = fetch_offsets(k, g, deadline, &w);
        if (r >= 0 && w.error == KAFKA_GROUP_AUTHORIZATION_FAILED && g->is_listed)
                r = source_set_error(
                        &k->source,
                        -EACCES,
                        "Kafka denies access to group %s; grant Describe on it, or leave it out of --groups",
                        g->name);
        else if (r >= 0 && w.error != KAFKA_NONE && w.error != KAFKA_GROUP_ID_NOT_FOUND &&
                 w.error != KAFKA_GROUP_AUTHORIZATION_FAILED)
                r = source_set_error(&k->source,
                                     -ENOTCONN,
                                     "Kafka does not report the offsets of group %s (error %d)",
                                     g->name,
                                     w.error);
        if (r < 0) {
                g->coordinator = NULL;
                return r;
        }

        for (const struct wire_topic *t = w.topics; t < w.topics + w.n_topics; t++)
                for (const struct wire_partition *x = t->partitions;
                     r >= 0 && x < t->partitions + t->n_partitions;
                     x++) {
                        struct kafka_partition *p =
                                metadata_partition(metadata_topic(k, t), x->number, /* b= */ NULL);

                        if (p && x->offset >= 0)
                                r = l->on_offset(g->name,
                                                 g->is_share,
                                                 &p->partition,
                                                 x->offset,
                                                 x->metadata && x->metadata[0] ? x->metadata : NULL,
                                                 l->userdata);
                }
        g->is_done = true;
        if (w.n_topics == 0 && !g->is_listed)
                group_free(k, g);
        return r;
}

/* A broker or a group that fails does not keep the other groups from being read. */
static bool goes_on(int r) {
        return r >= 0 || r == -ENOTCONN || r == -EACCES || r == -EPROTONOSUPPORT;
}

static int try_list(struct kafka_source *k, usec_t deadline, void *userdata) {
        int r = 0, result = 0;

        LIST_FOREACH(&k->brokers, b, struct kafka_broker, link) {
                r = b->is_listed ? list_broker(b, deadline) : 0;
                if (!goes_on(r))
                        return r;
                result = r ?: result;
        }
        MAP_FOREACH(&k->groups, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);

                /* Each group has the whole timeout, because there may be thousands. */
                r = g->is_done ? 0
                               : read_group(k,
                                            g,
                                            usec_add(now_monotonic_usec(), k->source.timeout_usec),
                                            userdata);
                if (!goes_on(r) || (r < 0 && now_monotonic_usec() >= deadline))
                        return r;
                result = r ?: result;
        }
        return result;
}

int groups_list(struct source *s, source_group_offset_t on_offset, void *userdata) {
        struct kafka_source *k = kafka_source_of(s);

        MAP_FOREACH(&k->groups, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);

                g->coordinator = NULL;
                g->is_listed = g->is_done = false;
        }
        return client_retry(k, try_list, &(struct listing){ on_offset, userdata });
}
