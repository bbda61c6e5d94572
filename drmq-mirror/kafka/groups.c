/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the offsets of consumer groups, and the start offsets of share groups. Each broker lists the groups that it
 * coordinates. No broker lists a group while its coordinator moves, so a group is remembered until its
 * coordinator says that it has no offsets.
 *
 * All brokers are asked at once, each for thousands of groups, so a slow link costs only a few round trips.
 */
#include "base/alloc.h"
#include "drmq-mirror/kafka/client.h"

#define GROUPS_MAX 1000000u
#define CALL_GROUPS_MAX 4096u

struct group {
        struct map_node by_name;
        struct kafka_broker *coordinator; /* NULL: not known */
        bool is_share, is_listed, is_asked, is_done, is_gone;
        char name[];
};

struct listing {
        source_group_offset_t on_offset;
        void *userdata;
        int result; /* A broker or a group that fails does not keep the other groups from being read. */
};

/* The requests in flight to one broker. */
struct group_call {
        struct listing *listing;
        struct kafka_broker *broker;
        const char *names[CALL_GROUPS_MAX];
        size_t n;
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

static int take_list(struct kafka_broker *b, usec_t deadline) {
        struct source *s = &b->source->source;
        const struct wire_message *m;
        int r;

        r = kafka_client_wait(b->source, b->lanes + LANE_CONTROL, deadline);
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

static struct group *group_at(const struct group_call *call, size_t i) {
        return CONTAINER_OF(
                map_find(&call->broker->source->groups, call->names[i]), struct group, by_name);
}

/* Returns whether the group has offsets to report. Otherwise it is gone, or the listing has failed. */
static bool take_error(const struct group_call *call, struct group *g, enum kafka_error error) {
        struct source *s = &call->broker->source->source;

        if (error == KAFKA_GROUP_AUTHORIZATION_FAILED && g->is_listed)
                call->listing->result = source_set_error(
                        s,
                        -EACCES,
                        "Kafka denies access to group %s; grant Describe on it, or leave it out of --groups",
                        g->name);
        else if (error == KAFKA_GROUP_ID_NOT_FOUND || error == KAFKA_GROUP_AUTHORIZATION_FAILED)
                g->is_done = g->is_gone = true;
        else if (error != KAFKA_NONE)
                call->listing->result =
                        source_set_error(s,
                                         -ENOTCONN,
                                         "Kafka does not report the offsets of group %s (error %d)",
                                         g->name,
                                         error);
        return error == KAFKA_NONE;
}

static void on_coordinator(const struct wire_message *m, size_t i, void *userdata) {
        const struct group_call *call = userdata;
        struct group *g = group_at(call, i);

        g->coordinator = client_broker(call->broker->source, m->coordinator);
        if (take_error(call,
                       g,
                       m->error
                               ?: g->coordinator ? KAFKA_NONE
                                                 : KAFKA_COORDINATOR_NOT_AVAILABLE))
                g->is_asked = false;
}

static void on_offsets(const struct wire_message *m, size_t i, void *userdata) {
        const struct group_call *call = userdata;
        struct kafka_source *k = call->broker->source;
        struct listing *l = call->listing;
        struct group *g = group_at(call, i);
        struct wire_group w = m->n_groups > 0 ? m->groups[0]
                                              : (struct wire_group){ .error = m->error,
                                                                     .topics = m->topics,
                                                                     .n_topics = m->n_topics };

        for (const struct wire_topic *t = w.topics; t < w.topics + w.n_topics; t++)
                for (size_t n = 0; n < t->n_partitions && metadata_topic(k, t); n++)
                        w.error = w.error ?: t->partitions[n].error;
        if (!take_error(call, g, w.error))
                return;

        for (const struct wire_topic *t = w.topics; t < w.topics + w.n_topics; t++)
                for (const struct wire_partition *x = t->partitions;
                     x < t->partitions + t->n_partitions;
                     x++) {
                        struct kafka_partition *p =
                                metadata_partition(metadata_topic(k, t), x->number, /* b= */ NULL);
                        const int r = p && x->offset >= 0 ? l->on_offset(g->name,
                                                                         g->is_share,
                                                                         &p->partition,
                                                                         x->offset,
                                                                         x->metadata,
                                                                         l->userdata)
                                                          : 0;

                        if (r < 0) {
                                l->result = r;
                                return;
                        }
                }
        g->is_done = true;
        g->is_gone = w.n_topics == 0 && !g->is_listed;
}

/* Sends one kind of request for the broker's next groups. Any broker that has responded can find a coordinator. */
static void start_call(struct group_call *call) {
        struct kafka_broker *b = call->broker;
        struct connection *c = b->lanes + LANE_CONTROL;
        enum wire_request request = WIRE_OFFSET_FETCH;

        call->n = 0;
        MAP_FOREACH(&b->source->groups, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);
                const enum wire_request needed = !g->coordinator ? WIRE_FIND_COORDINATOR
                                                 : g->is_share   ? WIRE_SHARE_OFFSETS
                                                                 : WIRE_OFFSET_FETCH;

                if (g->is_asked || (call->n > 0 && needed != request) ||
                    (g->coordinator ? g->coordinator != b : !b->is_listed || c->result < 0))
                        continue;
                request = needed;
                g->is_asked = true;
                call->names[call->n++] = g->name;
                if (call->n == CALL_GROUPS_MAX)
                        break;
        }
        if (call->n > 0)
                connection_call_each(c,
                                     request,
                                     call->names,
                                     call->n,
                                     request == WIRE_FIND_COORDINATOR ? on_coordinator : on_offsets,
                                     call);
}

/* Returns whether there may be more to ask. Each turn has the whole timeout. */
static bool run_turn(struct kafka_source *k, struct group_call *calls, size_t n) {
        const usec_t deadline = usec_add(now_monotonic_usec(), k->source.timeout_usec);
        bool has_advanced = false;

        for (size_t i = 0; i < n; i++)
                start_call(calls + i);
        for (size_t i = 0; i < n; i++) {
                const int r = calls[i].n > 0
                                      ? kafka_client_wait(
                                                k, calls[i].broker->lanes + LANE_CONTROL, deadline)
                                      : 1;

                has_advanced |= r == 0;
                if (r < 0)
                        calls[i].listing->result = r;
        }
        return has_advanced;
}

static int try_list(struct kafka_source *k, usec_t deadline, void *userdata) {
        _cleanup_(mem_freep) struct group_call *calls = NULL;
        struct listing *l = userdata;
        size_t n = 0, n_allocated = 0;

        l->result = 0;
        MAP_FOREACH(&k->groups, node) {
                struct group *g = CONTAINER_OF(node, struct group, by_name);

                g->coordinator = NULL;
                g->is_asked = g->is_done;
        }
        /* Brokers may be added or unlisted while this waits. */
        LIST_FOREACH(&k->brokers, b, struct kafka_broker, link) {
                if (!grow(calls, n_allocated, n + 1))
                        return source_set_error(&k->source, -ENOMEM, "Out of memory");
                calls[n++] = (struct group_call){ .listing = l, .broker = b, .n = b->is_listed };
        }
        for (size_t i = 0; i < n; i++)
                if (calls[i].n > 0)
                        connection_call(calls[i].broker->lanes + LANE_CONTROL,
                                        WIRE_LIST_GROUPS,
                                        &(struct wire_message){},
                                        /* delay_usec= */ 0);
        for (size_t i = 0; i < n; i++)
                if (calls[i].n > 0)
                        l->result = take_list(calls[i].broker, deadline) ?: l->result;
        while (run_turn(k, calls, n))
                ;
        MAP_FOREACH(&k->groups, node) {
                struct group *g = CONTAINER_OF(node, struct group, by_name);

                if (g->is_gone)
                        group_free(k, g);
                else if (!g->is_done && l->result == 0)
                        l->result = source_set_error(&k->source,
                                                     -ENOTCONN,
                                                     "Group %s has no coordinator in Kafka",
                                                     g->name);
        }
        return l->result;
}

int groups_list(struct source *s, source_group_offset_t on_offset, void *userdata) {
        struct kafka_source *k = kafka_source_of(s);

        MAP_FOREACH(&k->groups, n) {
                struct group *g = CONTAINER_OF(n, struct group, by_name);

                g->is_listed = g->is_done = false;
        }
        return client_retry(k, try_list, &(struct listing){ on_offset, userdata, 0 });
}
