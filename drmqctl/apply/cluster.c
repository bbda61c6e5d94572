/* SPDX-License-Identifier: Apache-2.0 */
/* Reads the objects of a cluster as items. */
#include "api/changes.h"
#include "api/groups/configured.h"
#include "api/queues.h"
#include "auth/token.h"
#include "api/schedule-overlap.h"
#include "base/alloc.h"
#include "base/logging.h"
#include "base/companions.h"
#include "base/queue-scope.h"
#include "base/text/job-decline.h"
#include "cli/connect.h"
#include "drmqctl/apply/plan.h"

/* A request for replicas may name 100,000 partitions, and its last topic may add VIEW_PARTITIONS_MAX. */
#define REPLICAS_PARTITIONS_MAX 50000u

#define SECTION(p, k, n) items_add(&(p)->present, NULL, (struct item){ .kind = (k), .name = (n) })
#define FOREIGN_SECTION(p, k, n, foreign)                                                          \
        items_add(&(p)->present,                                                                   \
                  NULL,                                                                            \
                  (struct item){ .kind = (k), .name = (n), .is_foreign = (foreign) })
#define ADD(p, section, k, ...)                                                                    \
        items_add(&(p)->present, (section), (struct item){ .key = (k), __VA_ARGS__ })

bool is_internal(enum kind kind, const char *name) {
        return kind == KIND_TOPIC ? !!companion_origin(name)
                                  : kind == KIND_USER && streq(name, JOIN_USER);
}

static void add_number(struct plan *p, struct item *section, enum key key, uint64_t number) {
        if (number > 0)
                (void) ADD(p, section, key, .number = number, .is_implied = section->is_implied);
}

/* Adds a queue's dedup scope to the present state. "topic" is the default for a new queue, so it is
 * added as implied, which keeps --prune from resetting it. The other scope is added only for an
 * export, which must name it. */
static void add_queue_scope(struct plan *p, struct item *topic, uint64_t scope) {
        if (scope == DRMQ_DEDUP_SCOPE_TOPIC ||
            (!p->wanted && !is_internal(KIND_TOPIC, topic->name)))
                (void) ADD(p,
                           topic,
                           KEY_TOPIC_SETTING + DRMQ_SETTING_DEDUP_SCOPE,
                           .number = scope,
                           .is_implied = scope == DRMQ_DEDUP_SCOPE_TOPIC);
}

static int read_settings(struct plan *p) {
        const struct drmq_config_key *keys;
        size_t n = 0;
        const int r = client_cluster_settings(p->view->client, &keys, &n);

        for (size_t i = 0; i < n; i++) {
                const struct item setting = { .key = KEY_SETTING, .header = keys[i].name };

                if (streq(keys[i].source, "cluster") &&
                    (p->wanted || !item_def(&setting).is_temporary))
                        (void) ADD(p,
                                   SECTION(p, KIND_CLUSTER, ""),
                                   KEY_SETTING,
                                   .header = keys[i].name,
                                   .data = keys[i].value);
        }
        return r;
}

static int read_users(struct plan *p) {
        const struct drmq_user_info *users;
        struct drmq_permissions all = {};
        size_t n = 0;
        int r = drmq_users_list(p->view->client, /* user= */ NULL, &users, &n);

        for (size_t i = 0; i < n; i++) {
                struct item *user = SECTION(p, KIND_USER, users[i].name);

                user->is_implied = is_internal(KIND_USER, user->name);
                add_number(p, user, KEY_ROLE, users[i].role);
                if (users[i].has_password && (p->wanted || !user->is_implied))
                        (void) ADD(p, user, KEY_PASSWORD, .is_implied = true);
                for (enum key k = KEY_QUOTA; k < KEY_RULE; k++)
                        add_number(p, user, k, users[i].quotas[k - KEY_QUOTA]);
        }
        if (r >= 0)
                r = drmq_permissions_list(p->view->client, /* user= */ NULL, &all);
        for (size_t i = 0; i < all.n_rules; i++) {
                const struct drmq_rule *x = all.rules + i;
                const struct item *user = SECTION(p, KIND_USER, x->user);
                struct drmq_acl a = {
                        NULL, "*", resource_words[x->resource], x->pattern, "literal"
                };

                for (unsigned k = 0; (a.operation = right_words[k]); k++)
                        if (x->rights & 1u << k)
                                (void) ADD(p,
                                           user,
                                           KEY_RULE,
                                           .acl = a,
                                           .number = (uint64_t) x->resource << 32 | 1u << k,
                                           .is_implied = user->is_implied);
        }
        for (size_t i = 0; i < all.n_acls; i++)
                (void) ADD(p,
                           SECTION(p, KIND_ACL, all.acls[i].principal),
                           streq(all.acls[i].permission, "deny") ? KEY_DENY : KEY_ALLOW,
                           .acl = all.acls[i]);
        return r;
}

/* The count of a topic that has not asked for one is not exported, so that it fits a cluster of any size. */
static int read_replicas(struct plan *p, const char **names, const uint64_t *shards, size_t n) {
        const struct drmq_topic_replicas *topics;
        const struct drmq_shard_view *views;
        size_t n_views = 0;
        int r = drmq_topics_replicas(p->view->client, names, n, &topics);

        for (size_t i = 0; r >= 0 && i < n; i++) {
                struct item *topic = SECTION(p, KIND_TOPIC, names[i]);
                const bool is_own = !is_internal(KIND_TOPIC, names[i]);

                (void) ADD(p,
                           topic,
                           KEY_REPLICAS,
                           .number = topics[i].n_replicas,
                           .is_implied = !is_own || topics[i].n_pending == 0);
                if (topics[i].is_rack_aware)
                        (void) ADD(p, topic, KEY_RACK_AWARE, .number = 1, .is_implied = !is_own);
        }
        if (r >= 0 && !p->wanted && p->is_admin)
                r = drmq_shards(p->view->client, &views, &n_views, /* ret_node_id= */ NULL);
        for (size_t k = 0; k < n_views; k++)
                for (size_t i = 0; views[k].is_on_demand && i < n; i++)
                        if (shards[i] == views[k].shard && !is_internal(KIND_TOPIC, names[i]))
                                items_find(&p->present, KIND_TOPIC, names[i], KEY_REPLICAS)
                                        ->is_implied = SECTION(p, KIND_TOPIC, names[i])->is_foreign;
        return r;
}

/* Until it is promoted, a mirror gets its settings and schedules from its source. */
static int read_mirrors(struct plan *p) {
        const struct drmq_mirror *mirrors;
        size_t n = 0;
        const int r = drmq_mirrors_list(p->view->client, &mirrors, &n);

        for (size_t i = 0; i < n; i++)
                if (!streq(mirrors[i].state, "promoted"))
                        FOREIGN_SECTION(p, KIND_TOPIC, mirrors[i].topic, true)->is_mirror = true;
        return MIN(r, 0);
}

static int read_topics(struct plan *p) {
        const struct queue_info *topics;
        size_t n = 0, n_partitions = 0;
        int r = client_queues_list(p->view->client, &topics, &n);
        const char **names = items_keep(&p->present, (void *) new (const char *, n + 1));
        uint64_t *shards = items_keep(&p->present, new (uint64_t, n + 1));

        for (size_t i = 0; i < n; i++)
                names[i] = FOREIGN_SECTION(p,
                                           KIND_TOPIC,
                                           topics[i].topic->name,
                                           queue_state_of(topics[i].text) == QUEUE_CREATED)
                                   ->name;
        for (size_t i = 0; i < n; i++) {
                struct item *topic = SECTION(p, KIND_TOPIC, names[i]);
                char group[TOPIC_NAME_MAX + 1];
                const char *origin = "";
                const struct companion *c = companion_of(names[i], &origin, /* group= */ NULL);
                const bool is_passing = c && !c->is_copied;
                const bool is_own =
                        !is_passing && !items_find(&p->present, KIND_TOPIC, origin, KEY_SECTION);

                topic->is_implied |= is_passing;
                shards[i] = topics[i].topic->partitions[0].shard;
                topic->number = topics[i].version;
                (void) ADD(p,
                           topic,
                           KEY_PARTITIONS,
                           .number = topics[i].topic->n_partitions,
                           .is_implied = !is_own);
                /* A group that only a sender has declared is left out. A file that names it then
                 * counts as a change, which makes the declaration an administrator's. */
                if (queue_config_string(topics[i].text, DECLARED_GROUP, group, sizeof(group)) &&
                    !config_text_find(topics[i].text, DECLARED_BY_SENDER))
                        (void) ADD(p, topic, KEY_GROUP, .data = group);
                for (unsigned k = 0; k < TOPIC_SETTINGS; k++)
                        if (k == DRMQ_SETTING_DEDUP_SCOPE &&
                            topics[i].settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED)
                                add_queue_scope(p, topic, topics[i].settings[k]);
                        else
                                add_number(p, topic, KEY_TOPIC_SETTING + k, topics[i].settings[k]);
                topic->is_implied |= !is_own && bytes_are_zero(topics[i].settings,
                                                               TOPIC_SETTINGS * sizeof(uint64_t));
        }
        for (size_t i = 0, first = 0; r >= 0 && i < n; i++) {
                n_partitions += items_number(&p->present, KIND_TOPIC, names[i], KEY_PARTITIONS);
                if (i + 1 < n && n_partitions < REPLICAS_PARTITIONS_MAX)
                        continue;
                r = read_replicas(p, names + first, shards + first, i + 1 - first);
                first = i + 1;
                n_partitions = 0;
        }
        return r;
}

/* Kafka's groups can have other names. Such a group has only Kafka configs, which the files do not manage. */
static void on_group(const char *name, void *userdata) {
        if (scope_is_valid(name))
                SECTION((struct plan *) userdata, KIND_GROUP, name)->is_implied = true;
}

/* The files do not manage settings that workers and Kafka clients have made. */
static int read_groups(struct plan *p) {
        struct drmq_group_setting s[DRMQ_GROUP_KEYS];
        int r = !p->wanted || p->prunes ? client_configured_groups(p->view->client, on_group, p)
                                        : 0;

        if (p->wanted)
                ITEMS_FOREACH(i, p->wanted)
                        if (i->kind == KIND_GROUP)
                                on_group(i->name, p);
        ITEMS_FOREACH(i, &p->present) {
                if (r < 0 || i->kind != KIND_GROUP || i->key != KEY_SECTION)
                        continue;
                r = drmq_group_settings(p->view->client, i->name, s, ELEMENTSOF(s));
                for (unsigned k = 0; r >= 0 && k < ELEMENTSOF(s); k++)
                        if (s[k].source == DRMQ_GROUP_BY_ADMIN) {
                                i->is_implied = false;
                                add_number(p,
                                           i,
                                           KEY_GROUP_SETTING + k,
                                           (uint64_t) s[k].second << 32 | s[k].value);
                        }
        }
        return r;
}

/* The job libraries name such a schedule APP.TASK, and put APP into a header. */
static bool is_defined_in_code(const struct drmq_schedule *s) {
        const size_t n = strcspn(s->name, ".");

        for (size_t i = 0; n > 0 && s->name[n] && i < s->n_headers; i++) {
                const struct drmq_header *h = s->headers + i;

                if (streq(h->name, SCHEDULE_HEADER_APP) && h->value_size == n &&
                    memcmp(h->value, s->name, n) == 0)
                        return true;
        }
        return false;
}

static void add_schedule(struct plan *p, const struct drmq_schedule_info *info, bool no_overlap) {
        const struct drmq_schedule *s = &info->schedule;
        const struct item *owner = items_find(&p->present, KIND_USER, info->owner, KEY_SECTION);
        const struct item *topic = items_find(&p->present, KIND_TOPIC, s->topic, KEY_SECTION);
        const bool is_listed =
                p->wanted && items_find(p->wanted, KIND_SCHEDULE, s->name, KEY_SECTION);
        const bool is_foreign = (topic && topic->is_mirror) || is_defined_in_code(s);
        struct item *x = FOREIGN_SECTION(p, KIND_SCHEDULE, s->name, is_foreign && !is_listed);

        (void) ADD(p, x, KEY_TOPIC, .data = s->topic);
        (void) ADD(p,
                   x,
                   KEY_ZONE,
                   .data = s->zone ?: "UTC",
                   .is_implied = streq(s->zone ?: "UTC", "UTC"));
        (void) ADD(p, x, KEY_OWNER, .data = info->owner, .is_implied = !owner || owner->is_implied);
        (void) ADD(p,
                   x,
                   KEY_PARTITION,
                   .number = s->partition,
                   .is_implied =
                           items_number(&p->present, KIND_TOPIC, s->topic, KEY_PARTITIONS) == 1);
        (void) ADD(p,
                   x,
                   KEY_VALUE,
                   .data = s->value ?: "",
                   .size = s->value_size,
                   .is_implied = s->value_size == 0);
        if (s->cron)
                (void) ADD(p, x, KEY_CRON, .data = s->cron);
        if (s->key)
                (void) ADD(p, x, KEY_KEY, .data = s->key, .size = s->key_size);
        add_number(p, x, KEY_EVERY, s->every_usec / USEC_PER_MSEC);
        add_number(p, x, KEY_PRIORITY, s->priority);
        add_number(p, x, KEY_PAUSED, info->state == DRMQ_SCHEDULE_PAUSED);
        add_number(p, x, KEY_NO_OVERLAP, no_overlap);
        add_number(p, x, KEY_TOMBSTONE, !s->value);
        for (unsigned i = 0, n = 0; i < s->n_headers; i++) {
                const struct drmq_header *h = s->headers + i;
                uint64_t ms;

                if (streq(h->name, SCHEDULE_HEADER_TTL) &&
                    result_parse_number(h->value, h->value_size, &ms))
                        add_number(p, x, KEY_TTL, ms);
                else
                        (void) ADD(p,
                                   x,
                                   KEY_HEADER + n++,
                                   .header = h->name,
                                   .data = h->value,
                                   .size = h->value_size);
        }
}

int plan_read_cluster(struct plan *p) {
        const bool needs_all = !p->wanted || p->prunes;
        /* Files without a [cluster] section never prune settings. */
        const bool needs_settings = !p->wanted || p->wanted->has_kind[KIND_CLUSTER];
        const bool needs_users =
                p->wanted && (p->prunes || needs_settings || p->wanted->has_kind[KIND_USER] ||
                              p->wanted->has_kind[KIND_ACL]);
        const struct drmq_schedule_info *schedules;
        const struct schedule_overlap *overlaps;
        const struct drmq_caller_info *caller;
        drmq_client *c = p->view->client;
        size_t n = 0;
        int r = drmq_caller(c, &caller);

        if (r < 0)
                return connect_error(c, r, "Cannot read the cluster");
        p->caller = items_printf(&p->present, "%s", caller->name);
        p->is_admin = caller->role == DRMQ_ROLE_ADMIN;
        if (needs_users && !p->is_admin)
                return log_error_errno(
                        -EPERM,
                        "Users, ACLs, [cluster] and --prune need an administrator, which %s is not. Nothing was changed",
                        p->caller);
        r = (p->is_admin ? read_users(p) : 0) ?: (p->is_admin && needs_all ? read_mirrors(p) : 0) ?: read_groups(p) ?: read_topics(p);
        if (r >= 0 && p->is_admin && needs_settings)
                r = read_settings(p);
        if (r >= 0 && (needs_all || p->wanted->has_kind[KIND_SCHEDULE]))
                r = client_schedules_list(c, /* name= */ NULL, &schedules, &overlaps, &n);
        if (r < 0)
                return connect_error(c, r, "Cannot read the cluster");
        for (size_t i = 0; i < n; i++) {
                if (schedules[i].state == DRMQ_SCHEDULE_UNKNOWN)
                        return log_error_errno(-EAGAIN,
                                               "Cannot read schedule %s: %s",
                                               schedules[i].schedule.name,
                                               schedules[i].problem);
                if (!schedules[i].is_message_hidden)
                        add_schedule(p, schedules + i, overlaps[i].no_overlap);
        }
        return 0;
}
