/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/groups/subscription.h"

#include <stdlib.h>

#include "base/text/parse.h"
#include "drmqd/core/node/route.h"
#include "kafka/pattern.h"

/* A step takes about 5 ns, so a slice holds up other clients for a few milliseconds, and all slices
 * end well within a session. The total allows ".*x.*" with a million topics. */
#define SLICE_STEPS UINT64_C(500000)
#define TOTAL_STEPS UINT64_C(500000000)
#define TOPIC_STEPS 50u /* for finding a topic and checking the client's rights */

int kafka_named_topics(struct kafka_call *call,
                       const struct ordered_member *m,
                       const char ***ret,
                       size_t *ret_n) {
        const struct kafka_member details = kafka_member_of(m);

        *ret = (const char **) m->topics;
        *ret_n = m->n_topics;
        if (!details.pattern[0])
                return 0;
        *ret = kafka_new(call, const char *, m->n_topics);
        *ret_n = 0;
        for (size_t i = 0; *ret && i < MIN(m->n_topics, 8 * details.named.size); i++)
                if (details.named.data[i / 8] >> i % 8 & 1)
                        (*ret)[(*ret_n)++] = m->topics[i];
        return *ret ? 0 : -ENOMEM;
}

uint64_t kafka_match_stamp(const struct kafka_call *call) {
        const struct state *s = broker_metadata_state(call->broker);
        const struct grants g = conn_grants(call->conn);
        const uint64_t parts[] = { s->next_partition_id,
                                   s->topics.n_nodes,
                                   s->access.version,
                                   g.user ? g.user->id : 0,
                                   g.limit ? g.limit->id : 0,
                                   g.rights,
                                   call->conn->principal.groups_stamp };
        uint64_t hash = 0;

        for (size_t i = 0; i < ELEMENTSOF(parts); i++)
                hash = (hash ^ hash >> 29 ^ parts[i]) * UINT64_C(0x9e3779b97f4a7c15) + 1;
        return hash ?: 1;
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

static const char *copy(struct kafka_call *call, const char *text) {
        return arena_string(&call->arena, text, strlen(text));
}

static bool is_named(const struct kafka_subscription *s, const char *name) {
        return bsearch(&name, s->names, s->n_names, sizeof(char *), name_compare);
}

int kafka_subscription_begin(struct kafka_call *call,
                             struct kafka_subscription *s,
                             const char *const *names,
                             size_t n_names,
                             const char *pattern) {
        s->stamp = kafka_match_stamp(call);
        s->pattern = copy(call, pattern);
        s->topics = s->names = kafka_new(call, const char *, n_names);
        if (!s->pattern || !s->names)
                return -ENOMEM;
        for (size_t i = 0; i < n_names; i++) {
                s->names[i] = copy(call, names[i]);
                if (!s->names[i])
                        return -ENOMEM;
        }
        qsort(s->names, n_names, sizeof(char *), name_compare);
        /* As in Kafka, an invalid name is only a topic that will never exist. */
        for (size_t i = 0; i < n_names; i++)
                if (topic_name_is_valid(s->names[i]) &&
                    (s->n_names == 0 || !streq(s->names[i], s->names[s->n_names - 1])))
                        s->names[s->n_names++] = s->names[i];
        s->n_topics = s->n_names;
        if (!pattern[0])
                return 0;

        s->program = kafka_new(call, struct pattern, 1);
        s->topics = kafka_new(call, const char *, ORDERED_TOPICS_MAX);
        if (!s->program || !s->topics)
                return -ENOMEM;
        memcpy(s->topics, s->names, s->n_names * sizeof(char *));
        s->next = "";
        s->error = pattern_compile(s->program, pattern);
        return 0;
}

static int finish(struct kafka_call *call, struct kafka_subscription *s) {
        uint8_t *bits = kafka_new(call, uint8_t, s->n_topics / 8 + 1);

        if (!bits)
                return -ENOMEM;
        qsort(s->topics, s->n_topics, sizeof(char *), name_compare);
        for (size_t i = 0; i < s->n_topics; i++)
                bits[i / 8] |= (uint8_t) (is_named(s, s->topics[i]) << i % 8);
        s->named = (struct kafka_bytes){ bits, s->n_topics / 8 + 1 };
        s->next = NULL;
        return 1;
}

int kafka_subscription_match(struct kafka_call *call, struct kafka_subscription *s) {
        const struct map *topics = &broker_metadata_state(call->broker)->topics;
        uint64_t end;

        if (!s->next || s->error)
                return 1;
        end = s->program->n_steps + SLICE_STEPS;
        for (struct map_node *n = map_find_ge(topics, s->next); n && !s->error; n = map_next(n)) {
                const char *name = CONTAINER_OF(n, struct topic, by_name)->name;

                if (s->program->n_steps >= end) {
                        s->next = copy(call, name);
                        return s->next ? 0 : -ENOMEM;
                }
                /* Rights come first, so that the time taken says nothing about hidden names. */
                s->program->n_steps += TOPIC_STEPS;
                if (s->program->n_steps > TOTAL_STEPS)
                        s->error = "it takes too long to match it against all topics";
                else if (!kafka_may_use_topic(call, name) || !pattern_matches(s->program, name) ||
                         is_named(s, name))
                        continue;
                else if (s->n_topics == ORDERED_TOPICS_MAX)
                        s->error = "it would give the member more than 1024 topics";
                else if (!(s->topics[s->n_topics++] = copy(call, name)))
                        return -ENOMEM;
        }
        return s->error ? 1 : finish(call, s);
}
