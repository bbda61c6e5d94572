/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The stored settings of lease groups (drmqctl groups alter) in a DRMQ source. They belong to a group's name, or to
 * the scope of one of its queues. Like the settings of a topic, they are written at the start and whenever they change in the source.
 */

#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "drmq-mirror/mirror.h"
#include "state/cluster/cluster.h"
#include "state/groups/settings/group-stored.h"

struct lease_group {
        struct map_node by_name;
        struct mirrored *topic; /* one that it reads; NULL: it is left out of this round */
        struct stored copied[DRMQ_GROUP_KEYS];
        bool is_copied;
        uint32_t configs_crc;
        char name[];
};

static struct lease_group *group_of(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct lease_group, by_name) : NULL;
}

static int group_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct lease_group, by_name)->name);
}

void group_settings_init(struct engine *m) {
        map_init(&m->lease_groups, group_compare);
}

static void group_free(struct engine *m, struct lease_group *g) {
        map_remove(&m->lease_groups, &g->by_name);
        mem_free(g);
}

void group_settings_done(struct engine *m) {
        MAP_FOREACH(&m->lease_groups, n)
                group_free(m, group_of(n));
}

static int want_scope(struct mirrored *t, const char *name) {
        struct engine *m = t->mirror;
        struct lease_group *g = group_of(map_find(&m->lease_groups, name));

        if (!m->is_native || t->state >= DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTING)
                return 0;
        if (!g) {
                g = mem_alloc0(sizeof(*g) + strlen(name) + 1);
                if (!g)
                        return -ENOMEM;
                memcpy(g->name, name, strlen(name));
                (void) map_insert(&m->lease_groups, name, &g->by_name, /* ret_existing= */ NULL);
        }
        g->topic = t;
        return 0;
}

int group_settings_want(struct mirrored *t, const Drmq__Proto__MirrorGroup *g) {
        char scope[SCOPE_SIZE];

        if (!group_name_is_valid(g->name))
                return 0;
        if (g->has_queue_settings && scope_format(scope, g->name, t->name) &&
            want_scope(t, scope) < 0)
                return -ENOMEM;
        return want_scope(t, g->name);
}

void group_settings_skip(struct engine *m, const char *name) {
        const size_t n = strlen(name);

        for (struct lease_group *g = group_of(map_find_ge(&m->lease_groups, name));
             g && strncmp(g->name, name, n) == 0;
             g = group_of(map_next(&g->by_name)))
                if (g->name[n] == '\0' || g->name[n] == '/')
                        g->topic = NULL;
}

/* Copies the response's settings to @ret, except those that come from Kafka's group configs. */
static void unpack(const Drmq__Proto__GroupAlterResponse *response,
                   struct stored ret[static DRMQ_GROUP_KEYS]) {
        memset(ret, 0, DRMQ_GROUP_KEYS * sizeof(*ret));
        for (size_t i = 0; i < response->n_setting; i++) {
                const Drmq__Proto__GroupStoredSetting *v = response->setting[i];

                if (v->source != DRMQ_GROUP_BY_KAFKA && v->key < DRMQ_GROUP_KEYS)
                        ret[v->key] = (struct stored){ v->value, v->second, v->source };
        }
}

static int call_target(const struct lease_group *g,
                       Drmq__Proto__GroupAlterRequest *q,
                       Drmq__Proto__GroupAlterResponse **ret) {
        q->group = (char *) g->name;
        return native_call(
                g->topic->mirror->target, ROSTER_SHARD_METADATA, FRAME_GROUP_ALTER, q, ret);
}

/* Writes the settings that differ. An administrator's request that removes a group's setting removes a worker's too, so it
 * has to go first. */
static int write_changes(const struct lease_group *g,
                         const struct stored *wanted,
                         const struct stored *present,
                         enum drmq_group_source source) {
        Drmq__Proto__GroupStoredSetting rows[DRMQ_GROUP_KEYS], *pointers[DRMQ_GROUP_KEYS];
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;

        q.setting = pointers;
        q.is_worker = source == DRMQ_GROUP_BY_WORKER;
        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++) {
                const struct stored v =
                        wanted[key].source == source ? wanted[key] : (struct stored){};

                if (memcmp(wanted + key, present + key, sizeof(*wanted)) == 0 ||
                    (q.is_worker && v.value == 0 && !scope_topic(g->name)))
                        continue;
                drmq__proto__group_stored_setting__init(rows + key);
                rows[key].key = key;
                rows[key].value = v.value;
                rows[key].second = v.second;
                pointers[q.n_setting++] = rows + key;
        }
        return q.n_setting > 0 ? call_target(g, &q, /* ret= */ NULL) : 0;
}

static char *config_of(const Drmq__Proto__GroupAlterResponse *response, const char *key) {
        for (size_t i = 0; i < response->n_config; i++)
                if (streq(response->config[i]->key, key))
                        return response->config[i]->value;
        return (char *) "";
}

/* Copies Kafka's group configs. */
static int update_configs(const struct lease_group *g,
                          const Drmq__Proto__GroupAlterResponse *wanted) {
        _cleanup_(message_freep) Drmq__Proto__GroupAlterResponse *present = NULL;
        Drmq__Proto__GroupConfig rows[_GROUP_CONFIG_KEY_MAX], *pointers[_GROUP_CONFIG_KEY_MAX];
        Drmq__Proto__GroupAlterRequest read = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupConfigRequest q = DRMQ__PROTO__GROUP_CONFIG_REQUEST__INIT;
        struct engine *m = g->topic->mirror;
        const int r = call_target(g, &read, &present);

        for (size_t i = 0; present && i < _GROUP_CONFIG_KEY_MAX; i++) {
                drmq__proto__group_config__init(rows + i);
                rows[i].key = (char *) group_config_types[i].key;
                rows[i].value = config_of(wanted, rows[i].key);
                if (!streq(rows[i].value, config_of(present, rows[i].key)))
                        pointers[q.n_config++] = rows + i;
        }
        if (q.n_config == 0)
                return r;
        if (m->is_check) {
                log_error("Group %s differs: it has another %s on the target",
                          g->name,
                          pointers[0]->key);
                m->n_differences++;
                return 0;
        }
        q.group = (char *) g->name;
        q.config = pointers;
        return native_call(m->target,
                           ROSTER_SHARD_METADATA,
                           FRAME_GROUP_CONFIG,
                           &q,
                           /* ret_response= */ NULL);
}

static int update_target(const struct lease_group *g, const struct stored *wanted) {
        _cleanup_(message_freep) Drmq__Proto__GroupAlterResponse *response = NULL;
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        struct engine *m = g->topic->mirror;
        struct stored present[DRMQ_GROUP_KEYS];
        int r;

        r = call_target(g, &q, &response);
        if (r < 0)
                return r;
        unpack(response, present);
        if (memcmp(wanted, present, sizeof(present)) == 0)
                return 0;
        if (m->is_check) {
                log_error("Group %s differs: it has other settings on the target", g->name);
                m->n_differences++;
                return 0;
        }
        r = write_changes(g, wanted, present, DRMQ_GROUP_BY_ADMIN)
                    ?: write_changes(g, wanted, present, DRMQ_GROUP_BY_WORKER);
        /* A removed setting returns to its default, but a worker may have chosen another value since. */
        g->topic->is_behind |= r >= 0;
        if (r >= 0)
                log_info("Group %s now has the source's settings", g->name);
        return r;
}

/* Return: 1 if the group has any setting or config on the target; 0; a negative errno. */
static int target_has_settings(const struct lease_group *g) {
        _cleanup_(message_freep) Drmq__Proto__GroupAlterResponse *response = NULL;
        Drmq__Proto__GroupAlterRequest q = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        const int r = call_target(g, &q, &response);

        return r < 0 ? r : response->n_setting + response->n_config > 0;
}

static int take_settings(struct lease_group *g, const Drmq__Proto__GroupAlterResponse *response) {
        struct source *target = g->topic->mirror->target;
        struct stored wanted[DRMQ_GROUP_KEYS];
        uint32_t crc = 0;
        int r;

        unpack(response, wanted);
        for (size_t i = 0; i < response->n_config; i++) {
                crc = crc32c(crc, response->config[i]->key, strlen(response->config[i]->key) + 1);
                crc = crc32c(
                        crc, response->config[i]->value, strlen(response->config[i]->value) + 1);
        }
        if (g->is_copied && crc == g->configs_crc && memcmp(wanted, g->copied, sizeof(wanted)) == 0)
                return 0;
        r = g->topic->mirror->restored ? target_has_settings(g) : 0; /* R1 */
        if (r != 0)
                return MIN(r, 0);
        /* The target rejects a config while a setting overrides it, and that setting may be about to come or go. */
        r = update_configs(g, response);
        if (r == -EINVAL) {
                target->error[0] = '\0';
                r = update_target(g, wanted) ?: update_configs(g, response);
        } else if (r >= 0)
                r = update_target(g, wanted);
        g->configs_crc = crc;
        g->is_copied = r >= 0;
        memcpy(g->copied, wanted, sizeof(wanted));
        if (g->topic->mirror->is_check || (r != -EPERM && r != -ENOBUFS && r != -EINVAL))
                return r;
        if (!g->topic->group_problem)
                g->topic->group_problem = mem_asprintf(
                        "the settings of group %s cannot be copied: %s", g->name, target->error);
        target->error[0] = '\0';
        return 0;
}

/* A restore may give the topic another name. */
static char *name_in_source(const struct source *s, char *scope, char dest[static SCOPE_SIZE]) {
        char group[SCOPE_SIZE];

        return s->old_name && streq(scope_topic(scope) ?: "", s->new_name) &&
                               scope_format(dest, scope_group(scope, group), s->old_name)
                       ? dest
                       : scope;
}

static int sync_some(struct engine *m, struct lease_group **groups, size_t n) {
        Drmq__Proto__GroupAlterRequest requests[NATIVE_CALLS_MAX];
        const void *pointers[NATIVE_CALLS_MAX] = {};
        void *responses[NATIVE_CALLS_MAX];
        char names[NATIVE_CALLS_MAX][SCOPE_SIZE];
        int r;

        for (size_t i = 0; i < n; i++) {
                drmq__proto__group_alter_request__init(requests + i);
                requests[i].group = name_in_source(m->source, groups[i]->name, names[i]);
                pointers[i] = requests + i;
        }
        r = native_calls(
                m->source, ROSTER_SHARD_METADATA, FRAME_GROUP_ALTER, pointers, n, responses);
        for (size_t i = 0; i < n; i++) {
                if (r >= 0)
                        r = take_settings(groups[i], responses[i]);
                message_free(responses[i]);
                groups[i]->topic = NULL;
        }
        return r;
}

int group_settings_sync(struct engine *m) {
        struct lease_group *groups[NATIVE_CALLS_MAX];
        size_t n = 0;
        int r = 0;

        MAP_FOREACH(&m->lease_groups, node) {
                struct lease_group *g = group_of(node);

                if (!g->topic || g->topic->phase != TOPIC_ACTIVE)
                        group_free(m, g);
                else if (r >= 0)
                        groups[n++] = g;
                if (n == NATIVE_CALLS_MAX) {
                        r = sync_some(m, groups, n);
                        n = 0;
                }
        }
        return n > 0 ? sync_some(m, groups, n) : r;
}
