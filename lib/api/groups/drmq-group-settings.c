/* SPDX-License-Identifier: Apache-2.0 */
/* The settings that the cluster stores for a lease group, and the limit that holds one back. */
#include <inttypes.h>

#include "api/api.h"
#include "api/groups/configured.h"
#include "base/alloc.h"
#include "base/queue-scope.h"
#include "proto/drmq.pb-c.h"

struct reading {
        struct drmq_group_setting *settings;
        size_t n;
};

static int on_settings(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupAlterResponse *m = (const void *) answer;
        const struct reading *x = userdata;

        if (r < 0)
                return r;
        for (size_t i = 0; i < x->n; i++)
                x->settings[i] = (struct drmq_group_setting){ .key = (enum drmq_group_key) i };
        for (size_t i = 0; i < m->n_setting; i++) {
                const Drmq__Proto__GroupStoredSetting *v = m->setting[i];

                if (v->key < x->n)
                        x->settings[v->key] = (struct drmq_group_setting){
                                v->key, v->value, v->second, v->source
                        };
        }
        return 0;
}

static int
ask(drmq_client *c, uint64_t target, const Drmq__Proto__GroupAlterRequest *m, struct reading *x) {
        return client_call_to(c, target, FRAME_GROUP_ALTER, m, x ? on_settings : NULL, x);
}

/* Waits until each shard that has the group has logged its settings. */
static int await_shards(drmq_client *c, const char *group) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        const struct drmq_group_info *infos;
        const char *topic = scope_topic(group);
        char name[SCOPE_SIZE];
        size_t n;
        int r;

        r = drmq_groups(c, scope_group(group, name), /* with_members= */ false, &infos, &n);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        m.group = (char *) group;
        for (;;) {
                uint64_t next = UINT64_MAX;

                for (size_t i = 0; i < n; i++)
                        if (infos[i].shard > m.shard && (!topic || streq(infos[i].topic, topic)))
                                next = MIN(next, infos[i].shard);
                if (next == UINT64_MAX)
                        return 0;
                m.shard = next;
                r = ask(c, next, &m, NULL);
                if (r < 0)
                        return r;
        }
}

int client_store_group(drmq_client *c,
                       const char *group,
                       enum drmq_group_source by,
                       const struct drmq_group_setting *settings,
                       size_t n) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupStoredSetting rows[DRMQ_GROUP_KEYS], *pointers[DRMQ_GROUP_KEYS];

        assert_return(c && group && settings, -EINVAL);
        assert_return(by == DRMQ_GROUP_BY_ADMIN || by == DRMQ_GROUP_BY_WORKER, -EINVAL);
        assert_return(n > 0 && n <= DRMQ_GROUP_KEYS, -EINVAL);

        for (size_t i = 0; i < n; i++) {
                drmq__proto__group_stored_setting__init(rows + i);
                rows[i].key = settings[i].key;
                rows[i].value = settings[i].value;
                rows[i].second = settings[i].second;
                pointers[i] = rows + i;
        }
        m.group = (char *) group;
        m.setting = pointers;
        m.n_setting = n;
        m.is_worker = by == DRMQ_GROUP_BY_WORKER;
        m.call = client_new_call(c);
        return ask(c, ROSTER_SHARD_METADATA, &m, NULL);
}

_public_ int drmq_group_alter(drmq_client *c,
                              const char *group,
                              enum drmq_group_source by,
                              const struct drmq_group_setting *settings,
                              size_t n) {
        char name[TOPIC_NAME_MAX + 1] = "", why[CALL_TEXT_MAX];
        int r = client_store_group(c, group, by, settings, n);

        if (r < 0)
                return r;

        /* @group may be the result of an earlier call, which the listing frees. */
        memcpy(name, group, strnlen(group, TOPIC_NAME_MAX));
        r = await_shards(c, name);
        if (r < 0) {
                memcpy(why, c->text, sizeof(why));
                client_say(c, "the settings are stored, but may not hold everywhere yet: %s", why);
        }
        return r;
}

_public_ int
drmq_group_settings(drmq_client *c, const char *group, struct drmq_group_setting *ret, size_t n) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;

        assert_return(c && group && ret, -EINVAL);

        m.group = (char *) group;
        return ask(c, ROSTER_ANY, &m, &(struct reading){ ret, n });
}

struct listing {
        void (*on_group)(const char *name, void *userdata);
        void *userdata;
};

static int on_names(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupAlterResponse *m = (const void *) answer;
        const struct listing *l = userdata;

        for (size_t i = 0; r >= 0 && i < m->n_config; i++)
                l->on_group(m->config[i]->key, l->userdata);
        return r;
}

int client_configured_groups(drmq_client *c,
                             void (*on_group)(const char *name, void *userdata),
                             void *userdata) {
        const Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;

        return client_call(
                c, FRAME_GROUP_ALTER, &m, on_names, &(struct listing){ on_group, userdata });
}

struct queue_listing {
        queue_visitor_fn *visit;
        void *userdata;
};

static int on_queues(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupAlterResponse *m = (const void *) answer;
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS] = {};
        const struct queue_listing *l = userdata;

        for (size_t i = 0; r >= 0 && i < m->n_queue_setting; i++) {
                const Drmq__Proto__GroupStoredSetting *v = m->queue_setting[i];

                if (v->key < DRMQ_GROUP_KEYS)
                        settings[v->key] = (struct drmq_group_setting){
                                v->key, v->value, v->second, v->source
                        };
                if (i + 1 < m->n_queue_setting && streq(m->queue_setting[i + 1]->topic, v->topic))
                        continue;
                l->visit(v->topic, settings, l->userdata);
                memset(settings, 0, sizeof(settings));
        }
        return r;
}

int client_configured_queues(drmq_client *c,
                             const char *group,
                             queue_visitor_fn *visit,
                             void *userdata) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;

        m.group = (char *) group;
        m.with_queues = true;
        return client_call_to(c,
                              ROSTER_ANY,
                              FRAME_GROUP_ALTER,
                              &m,
                              on_queues,
                              &(struct queue_listing){ visit, userdata });
}

static int on_why(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__GroupWhyResponse *m = (const void *) answer;
        enum drmq_group_key *key = userdata;

        if (r < 0 || !m->throttle[0])
                return MIN(r, 0);
        *key = streq(m->throttle, "rate") ? DRMQ_GROUP_RATE : DRMQ_GROUP_CONCURRENCY;
        return m->is_queue_throttle ? 2 : 1;
}

_public_ int drmq_group_throttle(drmq_client *c,
                                 const char *group,
                                 const char *topic,
                                 uint32_t partition,
                                 enum drmq_group_key *ret) {
        Drmq__Proto__GroupWhyRequest m = DRMQ__PROTO__GROUP_WHY_REQUEST__INIT;
        const struct drmq_topic_info *t;
        int r;

        assert_return(c && group && topic && ret, -EINVAL);

        r = drmq_topic_describe(c, topic, &t);
        if (r < 0)
                return r;
        if (partition >= t->n_partitions) {
                client_say(c, "topic %s has no partition %" PRIu32, topic, partition);
                return -ENXIO;
        }
        m.group = (char *) group;
        m.partition_id = t->partitions[partition].id;
        return client_call_to(c, t->partitions[partition].shard, FRAME_GROUP_WHY, &m, on_why, ret);
}
