/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/kafka/members.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/node/route.h"

void kafka_write_text(struct byte_writer *w, const char *text) {
        byte_writer_blob(w, text, strlen(text) + 1);
}

struct kafka_bytes kafka_read_bytes(struct byte_reader *b) {
        struct kafka_bytes bytes = {};

        bytes.data = byte_reader_blob(b, &bytes.size);
        return bytes;
}

const char *kafka_read_text(struct byte_reader *b) {
        const struct kafka_bytes bytes = kafka_read_bytes(b);

        if (bytes.size > 0 && bytes.data[bytes.size - 1] == 0)
                return (const char *) bytes.data;
        b->failed = true;
        return "";
}

void kafka_member_write(struct byte_writer *w, const struct kafka_member *m) {
        kafka_write_text(w, m->id);
        kafka_write_text(w, m->instance);
        kafka_write_text(w, m->client_id);
        byte_writer_le32(w, m->rebalance_ms);
        byte_writer_blob(w, m->protocols.data, m->protocols.size);
        byte_writer_blob(w, m->assignment.data, m->assignment.size);
        if (!m->host[0])
                return;
        kafka_write_text(w, m->host);
        kafka_write_text(w, m->assignor ?: "");
        kafka_write_text(w, m->pattern ?: "");
        byte_writer_blob(w, m->named.data, m->named.size);
}

struct kafka_member kafka_member_read(const void *data, size_t size) {
        struct kafka_member m;
        struct byte_reader b;

        byte_reader_init(&b, data, size);
        m.id = kafka_read_text(&b);
        m.instance = kafka_read_text(&b);
        m.client_id = kafka_read_text(&b);
        m.rebalance_ms = byte_reader_le32(&b);
        m.protocols = kafka_read_bytes(&b);
        m.assignment = kafka_read_bytes(&b);
        m.host = kafka_read_text(&b);
        m.assignor = kafka_read_text(&b);
        m.pattern = kafka_read_text(&b);
        m.named = kafka_read_bytes(&b);
        return m;
}

struct kafka_member kafka_member_of(const struct ordered_member *m) {
        struct kafka_member details = kafka_member_read(m->details.data, m->details.size);

        if (!details.id[0])
                details.id = m->name;
        return details;
}

static bool has_id(const struct ordered_member *m, const char *id) {
        return m && id[0] && streq(kafka_member_read(m->details.data, m->details.size).id, id);
}

struct ordered_member *kafka_find_member(const struct ordered_group *g, const char *id) {
        if (!g || has_id(ordered_member(g, id), id))
                return ordered_member(g, id);
        MAP_FOREACH(&g->members, n)
                if (has_id(CONTAINER_OF(n, struct ordered_member, by_name), id))
                        return CONTAINER_OF(n, struct ordered_member, by_name);
        return NULL;
}

enum kafka_error kafka_find_consumer(const struct ordered_group *g,
                                     const char *id,
                                     const char *instance,
                                     struct ordered_member **ret) {
        *ret = instance ? ordered_member(g, instance) : kafka_find_member(g, id);
        if (!*ret || (instance && !streq(kafka_member_of(*ret).instance, instance)))
                return KAFKA_UNKNOWN_MEMBER_ID;
        return id[0] && !has_id(*ret, id) ? KAFKA_FENCED_INSTANCE_ID : KAFKA_NONE;
}

bool kafka_prefers_range(const struct ordered_group *g) {
        int votes = 0;

        MAP_FOREACH(&g->members, n) {
                const char *name =
                        kafka_member_of(CONTAINER_OF(n, struct ordered_member, by_name)).assignor;

                if (name[0])
                        votes += streq(name, "range") ? 1 : -1;
        }
        return votes > 0;
}

const char *kafka_member_host(const struct kafka_call *call, char host[static KAFKA_HOST_MAX]) {
        const char *address = conn_address(call->conn), *port = strrchr(address, ':');
        const bool has_brackets = port && address[0] == '[';
        const int n = port ? (int) (port - address) - 2 * has_brackets : (int) strlen(address);

        (void) snprintf(host, KAFKA_HOST_MAX, "/%.*s", n, address + has_brackets);
        return host;
}

struct ordered_group *kafka_find_group(const struct kafka_call *call, const char *name) {
        return ordered_group(&broker_metadata_state(call->broker)->ordered, name);
}

bool kafka_is_coordinator(const struct kafka_call *call) {
        return call->broker->stage == BROKER_SERVING &&
               shard_is_writable(broker_metadata(call->broker));
}

enum kafka_error kafka_group_error(struct kafka_call *call, const char *group) {
        if (!wide_name_is_valid(group))
                return KAFKA_INVALID_GROUP_ID;
        return kafka_group_denial(call, group);
}

enum kafka_error kafka_coordinator_error(struct kafka_call *call, const char *group) {
        return kafka_is_coordinator(call) ? kafka_group_error(call, group) : KAFKA_NOT_COORDINATOR;
}

static int partition_compare(const void *a, const void *b) {
        const struct topic_partition *x = *(const struct topic_partition *const *) a;
        const struct topic_partition *y = *(const struct topic_partition *const *) b;

        return CMP(x->topic->partitions[0]->id, y->topic->partitions[0]->id)
                       ?: CMP(x->number, y->number);
}

void kafka_sort_partitions(const struct topic_partition **all, size_t n) {
        qsort(all, n, sizeof(const struct topic_partition *), partition_compare);
}

int kafka_list_assignment(struct kafka_call *call,
                          const struct ordered_group *g,
                          const struct ordered_member *m,
                          enum kafka_selection selection,
                          struct kafka_assignment *ret) {
        const bool is_target = selection == KAFKA_TARGETED;
        const size_t n_max = is_target ? m->n_targeted : m->owned.n_nodes;
        const struct topic_partition **all = kafka_new(call, const struct topic_partition *, n_max);
        int32_t *numbers = kafka_new(call, int32_t, n_max);
        size_t n = 0;

        *ret = (struct kafka_assignment){ kafka_new(call, struct kafka_assigned, n_max), 0 };
        if (!all || !numbers || !ret->topics)
                return -ENOMEM;
        MAP_FOREACH(is_target ? &g->partitions : &m->owned, i) {
                const struct ordered_partition *p =
                        is_target ? CONTAINER_OF(i, struct ordered_partition, by_id)
                                  : CONTAINER_OF(i, struct ordered_partition, of_owner);
                const struct topic_partition *tp = NULL;

                if (is_target ? p->target == m : selection == KAFKA_OWNED || !p->revoked)
                        tp = state_topic_partition(broker_metadata_state(call->broker), p->id);
                if (tp)
                        all[n++] = tp;
        }
        kafka_sort_partitions(all, n);

        for (size_t i = 0; i < n; i++) {
                const struct topic *t = all[i]->topic;

                if (i == 0 || t != all[i - 1]->topic)
                        ret->topics[ret->n_topics++] = (struct kafka_assigned){
                                kafka_topic_id(t), t->name, numbers + i, 0
                        };
                numbers[i] = (int32_t) all[i]->number;
                ret->topics[ret->n_topics - 1].n_partitions++;
        }
        return 0;
}
