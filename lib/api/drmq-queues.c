/* SPDX-License-Identifier: Apache-2.0 */
#include "api/queues.h"

#include "api/topics.h"
#include "base/alloc.h"
#include "base/guessed-group.h"

#define PARTITIONS_PER_REQUEST 4096u
#define FOLLOW_USEC (2 * USEC_PER_SEC)

static int ask(drmq_client *c, const char *name, struct topics *ret) {
        client_forget(c);
        return client_ask_queues(c, name, ret);
}

static struct queue_info info_of(const struct topics *ts, size_t i) {
        return (struct queue_info){ ts->topics + i,
                                    ts->settings[i],
                                    ts->configs[i].text,
                                    ts->configs[i].version,
                                    ts->configs[i].disputed_settings };
}

int client_queue_describe(drmq_client *c, const char *name, struct queue_info *ret) {
        struct topics ts;
        const int r = ask(c, name, &ts);

        if (r >= 0)
                *ret = info_of(&ts, 0);
        return r;
}

int client_queues_list(drmq_client *c, const struct queue_info **ret, size_t *ret_n) {
        struct queue_info *infos;
        struct topics ts;
        const int r = ask(c, /* name= */ NULL, &ts);

        if (r < 0)
                return r;
        infos = client_keep(c, (ts.n + 1) * sizeof(*infos));
        if (!infos)
                return client_no_memory(c);
        for (size_t i = 0; i < ts.n; i++)
                infos[i] = info_of(&ts, i);
        *ret = infos;
        *ret_n = ts.n;
        return 0;
}

/* Returns the lowest shard of @t above @shard, or UINT64_MAX. */
static uint64_t next_shard(const struct drmq_topic_info *t, uint64_t shard) {
        uint64_t next = UINT64_MAX;

        for (size_t i = 0; i < t->n_partitions; i++)
                if (t->partitions[i].shard > shard)
                        next = MIN(next, t->partitions[i].shard);
        return next;
}

struct counting {
        drmq_client *client;
        struct queue_counts *sums;
};

static int on_counts(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__PartitionResponse *m = (const void *) answer;
        const struct counting *k = userdata;

        for (size_t i = 0; r >= 0 && i < m->n_partition; i++) {
                const Drmq__Proto__QueueCounts *q = m->partition[i]->queue;

                if (!q) {
                        client_say(k->client, "the topic was deleted or moved during the request");
                        return -EAGAIN;
                }
                k->sums->n_visible += q->n_visible;
                k->sums->n_in_flight += q->n_in_flight;
                k->sums->n_delayed += q->n_delayed;
                k->sums->is_group_taken |= q->is_group_taken;
        }
        return r;
}

int client_queue_count(drmq_client *c, const struct queue_info *q, struct queue_counts *ret) {
        Drmq__Proto__PartitionRequest m = DRMQ__PROTO__PARTITION_REQUEST__INIT;
        struct counting k = { .client = c, .sums = ret };
        const struct drmq_topic_info *t = q->topic;
        uint64_t ids[PARTITIONS_PER_REQUEST];
        int r = 0;

        *ret = (struct queue_counts){};
        m.partition_id = ids;
        m.queue = true;
        for (uint64_t shard = next_shard(t, 0); shard != UINT64_MAX; shard = next_shard(t, shard))
                for (size_t i = 0; r >= 0 && i < t->n_partitions;) {
                        for (m.n_partition_id = 0;
                             i < t->n_partitions && m.n_partition_id < ELEMENTSOF(ids);
                             i++)
                                if (t->partitions[i].shard == shard)
                                        ids[m.n_partition_id++] = t->partitions[i].id;
                        r = client_call_to(c, shard, FRAME_PARTITION, &m, on_counts, &k);
                }
        return r;
}

static int copy_config(drmq_client *c, const char *name, const char *key, char *dest, size_t size) {
        struct topics ts;
        const int r = client_ask_queues(c, name, &ts);

        (void) queue_config_string(r < 0 ? NULL : ts.configs[0].text, key, dest, size);
        return r;
}

int client_declared_group(drmq_client *c, const char *name, char *dest, size_t size) {
        return copy_config(c, name, DECLARED_GROUP, dest, size);
}

int client_guessed_group(drmq_client *c, const char *name, char *dest, size_t size) {
        return copy_config(c, name, GUESSED_GROUP, dest, size);
}

static int on_group_applied(int r, const ProtobufCMessage *answer, void *rival) {
        const Drmq__Proto__GroupAlterResponse *m = (const void *) answer;

        if (r >= 0 && rival && group_name_is_valid(m->deciding_group))
                (void) stpcpy(rival, m->deciding_group);
        return r;
}

bool client_await_group(drmq_client *c, const char *name, const char *group, char *rival) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        const usec_t timeout_usec = c->timeout_usec;
        struct drmq_topic_info *t;
        int r;

        c->timeout_usec = MIN(timeout_usec, FOLLOW_USEC);
        r = client_find_topic(c, name, &t);
        m.group = (char *) group;
        m.queue = (char *) name;
        while (r >= 0 && (m.shard = next_shard(t, m.shard)) != UINT64_MAX)
                r = client_call_to(c, m.shard, FRAME_GROUP_ALTER, &m, on_group_applied, rival);
        c->timeout_usec = timeout_usec;
        return r >= 0;
}

static int pack_change(drmq_client *c,
                       const struct queue_change *change,
                       bool is_new,
                       Drmq__Proto__TopicSetting ***ret,
                       size_t *ret_n) {
        const size_t n = change->n_lines + (change->retention_ms > 0) + is_new;
        Drmq__Proto__TopicSetting *rows = client_keep(c, (n + 1) * sizeof(*rows));
        Drmq__Proto__TopicSetting **pointers = client_keep(c, (n + 1) * sizeof(void *));

        if (!rows || !pointers)
                return client_no_memory(c);
        for (size_t i = 0; i < n; i++) {
                drmq__proto__topic_setting__init(rows + i);
                pointers[i] = rows + i;
                if (i < change->n_lines)
                        rows[i].config = (char *) change->lines[i];
                else if (is_new && i == n - 1) {
                        rows[i].tag = DRMQ_SETTING_CLEANUP;
                        rows[i].value = DRMQ_CLEANUP_ACKED;
                } else {
                        rows[i].tag = DRMQ_SETTING_RETENTION_MS;
                        rows[i].value = change->retention_ms;
                }
        }
        *ret = pointers;
        *ret_n = n;
        return 0;
}

static int on_created(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__TopicCreateResponse *m = (const void *) answer;
        const Drmq__Proto__Error *e;

        if (r < 0)
                return r;
        if (m->n_topic != 1)
                return client_no_sense(userdata);
        e = m->topic[0]->error;
        if (!e || e->code == DRMQ_ERROR_NONE)
                return 0;
        client_say(userdata, "%s: %s", m->topic[0]->name, e->text);
        return drmq_error_to_errno(e->code);
}

int client_queue_create(drmq_client *c,
                        const char *name,
                        const char *with,
                        const struct queue_change *change) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic t = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &t };
        int r;

        client_forget(c);
        r = pack_change(c, change, /* is_new= */ true, &t.setting, &t.n_setting);
        if (r < 0)
                return r;
        t.name = (char *) name;
        t.partitions = 1;
        t.with = (char *) (with ?: "");
        m.topic = topics;
        m.n_topic = 1;
        m.call = client_new_call(c);
        r = client_call(c, FRAME_TOPIC_CREATE, &m, on_created, c);
        if (r >= 0)
                (void) client_await_group(c, name, QUEUE_GROUP, /* rival= */ NULL);
        return r;
}

int client_queue_alter(drmq_client *c, const char *name, const struct queue_change *change) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        int r;

        client_forget(c);
        r = pack_change(c, change, /* is_new= */ false, &m.setting, &m.n_setting);
        if (r < 0)
                return r;
        m.name = (char *) name;
        m.version = change->version;
        m.call = client_new_call(c);
        r = client_call(c,
                        FRAME_TOPIC_ALTER,
                        &m,
                        /* on_answer= */ NULL,
                        NULL);
        if (r >= 0)
                (void) client_await_group(c, name, QUEUE_GROUP, /* rival= */ NULL);
        return r;
}
