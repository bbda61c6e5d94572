/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/front/permit-rules.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/queue-scope.h"
#include "base/settings.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "drmqd/core/cluster/acl-change.h"
#include "drmqd/core/conn/auth.h"
#include "drmqd/core/front/relay.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/groups/guessed.h"
#include "state/groups/dead-letter.h"

/* Rights on topics, partitions and groups */

/* A limited token can leak from a URL, and an open transaction holds back the readers of its topic. */
#define LIMITED_TRANSACTION_MS 60000u

static bool is_settled(const struct check *k, unsigned right) {
        return k->error != DRMQ_ERROR_NONE || k->grants.rights & right;
}

static void deny(struct check *k, unsigned right, enum access_resource resource, const char *name) {
        k->error = DRMQ_ERROR_NOT_PERMITTED;
        k->right = right;
        k->resource = resource;
        k->name = name;
}

static void deny_operation(struct check *k, const char *what) {
        k->error = DRMQ_ERROR_NOT_PERMITTED;
        k->what = what;
}

static void need(struct check *k, unsigned right, enum access_resource resource, const char *name) {
        if (!is_settled(k, right) && !(grants_rights(&k->grants, resource, name) & right))
                deny(k, right, resource, name);
}

/* Whether @id has the form that libdrmq generates. */
static bool is_generated(const char *id) {
        const size_t n = strlen(GENERATED_ID_PREFIX);

        return strncmp(id, GENERATED_ID_PREFIX, n) == 0 &&
               strspn(id + n, "0123456789abcdef") == GENERATED_ID_DIGITS &&
               id[n + GENERATED_ID_DIGITS] == '\0';
}

/* A producer needs a transaction or not depending on where its partitions are, so a generated id needs no rule. Without
 * one, permit.c appends the user's name to the id, which keeps each user to its own transactions. */
static void need_transaction(struct check *k, unsigned right, char *const *id) {
        if (is_settled(k, right) || grants_rights(&k->grants, RESOURCE_TRANSACTION, *id) & right)
                return;
        if (is_generated(*id) && !k->is_forwarded && !grants_deny_transaction(&k->grants, *id))
                k->private_id = (char **) id;
        else
                deny(k, right, RESOURCE_TRANSACTION, *id);
}

static const struct state *metadata(const struct check *k) {
        return broker_metadata_state(k->conn->broker);
}

/* The cached rights of the user on a partition (@group_id is 0) or on a group of it. Ids are never reused,
 * so only a change of the rules outdates them. Returns NULL if there is no cache. */
static struct rights_slot *
cache_slot(const struct check *k, uint64_t partition_id, uint64_t group_id) {
        const uint64_t version = metadata(k)->access.version;
        const struct access_user *u = k->grants.limit ? NULL : k->grants.user;
        struct auth *a = k->conn->broker->auth;
        struct rights_slot *slot;

        /* Rights may differ between the connections of one user. */
        if (k->grants.acls && (k->grants.acls->n_with_host > 0 || k->grants.client.subject ||
                               k->grants.client.groups || k->grants.client.has_unknown_groups))
                return NULL;
        if (u && !a->cache)
                a->cache = new0(struct rights_slot, AUTH_CACHE_SLOTS);
        if (!u || !a->cache)
                return NULL;

        slot = a->cache + (u->id * 1237 + group_id * 613 + partition_id) % AUTH_CACHE_SLOTS;
        if (slot->version != version || slot->user_id != u->id ||
            slot->partition_id != partition_id || slot->group_id != group_id)
                *slot = (struct rights_slot){ version, u->id, partition_id, group_id, 0 };
        return slot;
}

/* Returns NULL for a deleted partition, which the handler reports. An id that has not been given yet is an
 * error, because the partition could appear while the handler waits. */
static const struct topic_partition *find_partition(struct check *k, uint64_t id) {
        const struct topic_partition *tp = state_topic_partition(metadata(k), id);

        if (!tp && id >= metadata(k)->next_partition_id)
                k->error = DRMQ_ERROR_UNKNOWN_PARTITION;
        return tp;
}

static void need_partition(struct check *k, unsigned right, uint64_t id) {
        const struct topic_partition *tp;
        struct rights_slot *slot;
        unsigned rights;

        if (is_settled(k, right))
                return;
        slot = cache_slot(k, id, /* group_id= */ 0);
        if (slot && slot->rights & right)
                return;
        tp = find_partition(k, id);
        if (!tp)
                return;

        rights = grants_rights(&k->grants, RESOURCE_TOPIC, tp->topic->name);
        /* The rights on a companion are not cached, because they also depend on which topics
         * exist. */
        if (slot && !companion_origin(tp->topic->name))
                slot->rights = rights;
        if (!(rights & right)) {
                deny(k, right, RESOURCE_TOPIC, tp->topic->name);
                k->partition_id = id;
        }
}

/* A group on a partition. Reading needs the same right on the topic, and anything else must see it. */
static void need_group(struct check *k, unsigned right, const char *group, uint64_t partition_id) {
        const struct topic_partition *tp;

        need_partition(k, right == RIGHT_READ ? RIGHT_READ : RIGHT_DESCRIBE, partition_id);
        if (is_settled(k, right))
                return;
        tp = find_partition(k, partition_id);
        if (tp && !(grants_group_rights(&k->grants, group, tp->topic->name) & right))
                deny(k, right, RESOURCE_GROUP, group);
}

/* The right to read, for a group that the request names by its id. */
static void need_group_id(struct check *k, uint64_t partition_id, uint64_t group_id) {
        const struct broker *b = k->conn->broker;
        struct rights_slot *slot;
        const struct group *g;
        struct shard *s;

        need_partition(k, RIGHT_READ, partition_id);
        if (is_settled(k, RIGHT_READ) || group_id == 0)
                return;
        slot = cache_slot(k, partition_id, group_id);
        if (slot && slot->rights != 0)
                return;

        s = broker_find_shard(b, broker_shard_number(b, partition_id));
        if (!s || s->number == SHARD_METADATA) {
                if (k->is_forwarded)
                        k->error = DRMQ_ERROR_NOT_LEADER;
                return;
        }
        g = groups_find_id(&s->state->groups, group_id);
        if (!g) {
                /* As for partitions: the group may have been deleted, but it must not appear later. */
                if (group_id >= s->state->groups.next_id) {
                        k->error = shard_is_writable(s) ? DRMQ_ERROR_UNKNOWN_GROUP
                                                        : DRMQ_ERROR_NOT_LEADER;
                        k->shard = s->number;
                }
                return;
        }

        need_group(k, RIGHT_READ, g->name, g->partition->id);
        slot = cache_slot(k, partition_id, group_id);
        if (slot && k->error == DRMQ_ERROR_NONE)
                slot->rights = RIGHT_READ;
}

static void need_settling(struct check *k, const uint8_t *table, size_t n_bytes) {
        const struct settle_row *rows = (const struct settle_row *) table;

        for (size_t i = 0; i < n_bytes / sizeof(*rows); i++)
                need_group_id(k, le64_get(rows[i].partition_id), le64_get(rows[i].group_id));
}

/* A login with an access key has none, because it must not lead to new credentials. */
static bool has_cluster_right(const struct check *k, unsigned right) {
        return k->conn->principal.key_expires_ms == 0 &&
               grants_cluster_right(&k->grants, ROLE_ADMIN, right);
}

/* Checks */

void check_metadata(struct check *k, const void *message) {
        const Drmq__Proto__MetadataRequest *q = message;

        /* Only producers ask for a missing topic to be created. */
        for (size_t i = 0; i < q->n_topic; i++) {
                need(k, q->create ? RIGHT_WRITE : RIGHT_DESCRIBE, RESOURCE_TOPIC, q->topic[i]);
                if (q->create && k->conn->broker->auto_create &&
                    !state_topic(metadata(k), q->topic[i]) && !has_cluster_right(k, RIGHT_CREATE))
                        need(k, RIGHT_AUTO_CREATE, RESOURCE_TOPIC, q->topic[i]);
        }
}

void check_produce(struct check *k, const void *message) {
        const struct produce_slice *rows = (const struct produce_slice *) k->table.data;
        const Drmq__Proto__ProduceRequest *q = message;

        for (size_t i = 0; i < k->table.size / sizeof(*rows); i++)
                need_partition(k, RIGHT_WRITE, le64_get(rows[i].partition_id));
        if (q->once)
                need_partition(k, RIGHT_WRITE, q->once->topic_id);
        if (q->transaction)
                need_transaction(k, RIGHT_WRITE, &q->transaction->id);
        need_settling(k, q->settle.data, q->settle.len);
}

void check_fetch(struct check *k, const void *message) {
        const struct fetch_want *rows = (const struct fetch_want *) k->table.data;

        (void) message;
        for (size_t i = 0; i < k->table.size / sizeof(*rows); i++)
                need_partition(k, RIGHT_READ, le64_get(rows[i].partition_id));
}

void check_partitions(struct check *k, uint16_t type, unsigned right, const void *message) {
        uint64_t id;

        for (size_t i = 0; relay_partition_at(type, message, i, &id); i++)
                need_partition(k, right, id);
}

/* Whether the request does no more than a producer's automatic creation, apart from the placement. */
static bool is_automatic(const struct check *k, const Drmq__Proto__NewTopic *t) {
        const struct topic *with = state_topic(metadata(k), t->with);

        return k->conn->broker->auto_create && t->n_setting == 0 && t->replicas == 0 &&
               !t->is_rack_aware && !t->mirror &&
               (with ? t->partitions <= with->n_partitions : t->if_missing && t->partitions == 0);
}

/* Whether the request is for a job queue. Without the right to create one, a sender's first job would create a
 * topic that keeps finished jobs. */
static bool is_automatic_queue(const struct check *k, const Drmq__Proto__NewTopic *t) {
        for (size_t i = 1; i < t->n_setting; i++)
                if (!(i == 1 ? declared_by(t->setting[i]) ||
                                       streq(t->setting[i]->config, GUESSED_GROUP_FIRST)
                             : streq(t->setting[i]->config, DECLARED_BY_SENDER "=1")))
                        return false;
        return k->conn->broker->auto_create && t->partitions == 1 && t->n_setting > 0 &&
               t->setting[0]->tag == POLICY_CLEANUP && !t->setting[0]->config[0] &&
               t->setting[0]->value == CLEANUP_ACKED && t->replicas == 0 && !t->is_rack_aware &&
               !t->with[0] && t->n_node_id == 0;
}

/* Whether the request is for the topic that the client would also get by rejecting a job. */
static bool is_own_dead_letter_topic(const struct check *k, const Drmq__Proto__NewTopic *t) {
        const struct topic *with = state_topic(metadata(k), t->with);
        char group[TOPIC_NAME_MAX + 1];

        return with && streq(dead_letter_split(t->name, group) ?: "", with->name) &&
               t->partitions == with->n_partitions && t->n_setting == 0 &&
               grants_rights(&k->grants, RESOURCE_TOPIC, with->name) &
                       grants_rights(&k->grants, RESOURCE_GROUP, group) & RIGHT_READ;
}

/* A redrive policy makes the broker copy messages of @topic to another one. */
static void need_redrive(struct check *k,
                         const char *topic,
                         Drmq__Proto__TopicSetting *const *settings,
                         size_t n) {
        const size_t n_key = strlen(QUEUE_DEAD_TARGET "=");

        for (size_t i = 0; i < n; i++)
                if (strncmp(settings[i]->config, QUEUE_DEAD_TARGET "=", n_key) == 0) {
                        need(k, RIGHT_READ, RESOURCE_TOPIC, topic);
                        need(k, RIGHT_WRITE, RESOURCE_TOPIC, settings[i]->config + n_key);
                }
}

/* A declared group holds the topic's messages, as a consumer's group does. A mirror needs no right for it, because
 * it must copy the configs of a topic even if it may not copy the groups. */
static void need_declared(struct check *k,
                          const char *topic,
                          Drmq__Proto__TopicSetting *const *settings,
                          size_t n) {
        for (size_t i = 0; i < n; i++) {
                const char *group = declared_by(settings[i]);

                if (declared_sets_role(settings[i]) && state_topic(metadata(k), topic))
                        need(k, RIGHT_WRITE, RESOURCE_TOPIC, topic);
                if (!group)
                        continue;
                if (!is_settled(k, RIGHT_READ) &&
                    !(grants_group_rights(&k->grants, group, topic) & (RIGHT_READ | RIGHT_MANAGE)))
                        deny(k, RIGHT_READ, RESOURCE_GROUP, group);
                /* As in results_admit_group(), this name takes the results from other groups. */
                if (streq(group, RESULT_GROUP_DEFAULT) && state_topic(metadata(k), topic))
                        need(k, RIGHT_WRITE, RESOURCE_TOPIC, topic);
        }
}

void check_topic_create(struct check *k, const void *message) {
        const Drmq__Proto__TopicCreateRequest *q = message;

        for (size_t i = 0; i < q->n_topic; i++) {
                const Drmq__Proto__NewTopic *t = q->topic[i];

                /* A writer may ask for a topic that exists. */
                const unsigned automatic =
                        RIGHT_AUTO_CREATE | (state_topic(metadata(k), t->name) ? RIGHT_WRITE : 0);

                if (t->mirror)
                        need(k, RIGHT_MANAGE, RESOURCE_TOPIC, t->name);
                else if (!has_cluster_right(k, RIGHT_CREATE) && !is_own_dead_letter_topic(k, t) &&
                         (!(is_automatic(k, t) || is_automatic_queue(k, t)) ||
                          !(grants_rights(&k->grants, RESOURCE_TOPIC, t->name) & automatic)))
                        need(k, RIGHT_CREATE, RESOURCE_TOPIC, t->name);
                if (t->with[0])
                        need(k, RIGHT_DESCRIBE, RESOURCE_TOPIC, t->with);
                need_redrive(k, t->name, t->setting, t->n_setting);
                if (!t->mirror)
                        need_declared(k, t->name, t->setting, t->n_setting);
        }
}

void check_topic_alter(struct check *k, const void *message) {
        const Drmq__Proto__TopicAlterRequest *q = message;

        if (q->partitions > 0)
                need(k, RIGHT_ALTER, RESOURCE_TOPIC, q->name);
        if (q->partitions == 0 || q->n_setting > 0)
                need(k, RIGHT_ALTER_CONFIGS, RESOURCE_TOPIC, q->name);
        need_redrive(k, q->name, q->setting, q->n_setting);
        if (q->mirror_epoch == 0)
                need_declared(k, q->name, q->setting, q->n_setting);
}

void check_replicas(struct check *k, const void *message) {
        const Drmq__Proto__ReplicasRequest *q = message;

        for (size_t i = 0; i < q->n_topic; i++)
                need(k, RIGHT_DESCRIBE, RESOURCE_TOPIC, q->topic[i]);
}

/* As in Kafka, choosing nodes is a right on the cluster. */
void check_replicas_change(struct check *k, const void *message) {
        const Drmq__Proto__ReplicasChangeRequest *q = message;

        if (q->n_partition > 0 && (k->conn->principal.key_expires_ms != 0 ||
                                   !grants_cluster_right(&k->grants, ROLE_ADMIN, RIGHT_ALTER)))
                deny_operation(k, "assign partitions to nodes of the cluster");
        for (size_t i = 0; i < q->n_topic; i++)
                need(k, RIGHT_ALTER, RESOURCE_TOPIC, q->topic[i]);
}

/* Whether @t may hold dead letters that have not been redriven. If this node has no replica of a
 * partition, it cannot tell, and returns true. */
static bool may_have_letters(const struct broker *b, const struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const uint64_t id = t->partitions[i]->id;
                const struct shard *s = broker_find_shard(b, broker_shard_number(b, id));
                const struct partition *p = s ? state_partition(s->state, id) : NULL;
                const struct group *g =
                        p ? groups_find(&s->state->groups, id, REDRIVE_GROUP) : NULL;

                if (!s || (p && MAX(p->first_offset, g ? g->first_offset : 0) < p->next_offset))
                        return true;
        }
        return false;
}

/* Denies the deletion of @topic if it may have dead letters that the client may not see, because
 * the client can count only the visible ones. Letters that are left from an earlier topic of that
 * name do not prevent the deletion. */
static void need_visible_letters(struct check *k, const char *topic) {
        char group[TOPIC_NAME_MAX + 1];

        for (struct map_node *n = map_find_ge(&metadata(k)->topics, DEAD_LETTER_PREFIX);
             n && !is_settled(k, RIGHT_DESCRIBE);
             n = map_next(n)) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                if (strncmp(t->name, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) != 0)
                        break;
                if (streq(dead_letter_split(t->name, group) ?: "", topic) &&
                    !(grants_rights(&k->grants, RESOURCE_TOPIC, t->name) & RIGHT_DESCRIBE) &&
                    !dead_letters_are_orphaned(metadata(k), t->name) &&
                    may_have_letters(k->conn->broker, t))
                        deny_operation(
                                k,
                                "delete the topic while it has dead letters of a group that the user may not manage");
        }
}

void check_topic_delete(struct check *k, const void *message) {
        const Drmq__Proto__TopicDeleteRequest *q = message;

        for (size_t i = 0; i < q->n_name; i++)
                need(k, RIGHT_DELETE, RESOURCE_TOPIC, q->name[i]);
        for (size_t i = 0; q->checks_dead_letters && i < q->n_name; i++)
                need_visible_letters(k, q->name[i]);
}

void check_commit(struct check *k, const void *message) {
        const Drmq__Proto__PositionCommitRequest *q = message;

        for (size_t i = 0; i < q->n_position; i++)
                need_group(k, RIGHT_READ, q->group, q->position[i]->partition_id);
        if (q->transaction)
                need_transaction(k, RIGHT_WRITE, &q->transaction->id);
}

void check_ordered_reject(struct check *k, const void *message) {
        const Drmq__Proto__OrderedRejectRequest *q = message;

        need_group(k, RIGHT_READ, q->group, q->partition_id);
}

void check_position_fetch(struct check *k, const void *message) {
        const Drmq__Proto__PositionFetchRequest *q = message;

        for (size_t i = 0; i < q->n_partition_id; i++)
                need_group(k, RIGHT_DESCRIBE, q->group, q->partition_id[i]);
}

void check_group_join(struct check *k, const void *message) {
        const Drmq__Proto__GroupJoinRequest *q = message;

        for (size_t i = 0; i < q->n_partition; i++)
                need_group(k, RIGHT_READ, q->group, q->partition[i]->partition_id);
}

void check_group_receive(struct check *k, const void *message) {
        const Drmq__Proto__GroupReceiveRequest *q = message;

        if (q->join)
                check_group_join(k, q->join);
}

void check_group_fetch(struct check *k, const void *message) {
        const struct group_want *rows = (const struct group_want *) k->table.data;

        (void) message;
        for (size_t i = 0; i < k->table.size / sizeof(*rows); i++)
                need_group_id(k, le64_get(rows[i].partition_id), le64_get(rows[i].group_id));
}

void check_group_hold(struct check *k, const void *message) {
        (void) message;
        need_settling(k, k->table.data, k->table.size);
}

/* A failure report ends up in a dead letter. It names a group on the shard of the rows that still exist. */
void check_group_settle(struct check *k, const void *message) {
        const struct settle_row *rows = (const struct settle_row *) k->table.data;
        const Drmq__Proto__GroupSettleRequest *q = message;
        uint64_t partition_id = 0;

        need_settling(k, k->table.data, k->table.size);
        if (q->n_failure == 0)
                return;
        for (size_t i = 0; partition_id == 0 && i < k->table.size / sizeof(*rows); i++)
                if (state_topic_partition(metadata(k), le64_get(rows[i].partition_id)))
                        partition_id = le64_get(rows[i].partition_id);
        for (size_t i = 0; partition_id != 0 && i < q->n_failure; i++)
                need_group_id(k, partition_id, q->failure[i]->group_id);
}

void check_group_leave(struct check *k, const void *message) {
        const Drmq__Proto__GroupLeaveRequest *q = message;

        for (size_t i = 0; i < q->n_partition_id; i++)
                need_group(k, RIGHT_READ, q->group, q->partition_id[i]);
}

void check_group_change(struct check *k, const void *message) {
        const Drmq__Proto__GroupChangeRequest *q = message;

        for (size_t i = 0; i < q->n_partition; i++) {
                need_group(k,
                           q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE ? RIGHT_DELETE
                                                                                : RIGHT_MANAGE,
                           q->group,
                           q->partition[i]->partition_id);
                /* A new group holds back the cleanup of a topic, as a consumer does. */
                if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_START)
                        need_partition(k, RIGHT_READ, q->partition[i]->partition_id);
        }
}

/* Whether a sender turns on fair turns, as the first MessageGroupId of an SQS queue does. */
static bool
is_sender_of_queue(struct check *k, const Drmq__Proto__GroupAlterRequest *q, const char *group) {
        return streq(group, QUEUE_GROUP) && q->is_worker && q->n_setting == 1 &&
               q->setting[0]->key == DRMQ_GROUP_FAIR && q->setting[0]->value == 1 &&
               grants_rights(&k->grants, RESOURCE_TOPIC, scope_topic(q->group)) & RIGHT_WRITE;
}

/* The workers of a queue may supply its settings. */
static void check_queue_alter(struct check *k, const Drmq__Proto__GroupAlterRequest *q) {
        const char *topic = scope_topic(q->group);
        const unsigned right = q->n_setting > 0 ? RIGHT_ALTER_CONFIGS : RIGHT_DESCRIBE;
        char group[SCOPE_SIZE];

        if (is_sender_of_queue(k, q, scope_group(q->group, group)) ||
            (q->is_worker && grants_rights(&k->grants, RESOURCE_TOPIC, topic) &
                                     grants_group_rights(&k->grants, group, topic) & RIGHT_READ))
                return;
        need(k, RIGHT_DESCRIBE, RESOURCE_TOPIC, topic);
        if (is_settled(k, right) || grants_rights(&k->grants, RESOURCE_GROUP, group) & right)
                return;
        q->group[strlen(group)] = '\0'; /* the error borrows the name, and the request ends here */
        deny(k, right, RESOURCE_GROUP, q->group);
}

/* A worker needs the manage right too: a limit covers all topics of the group, and outlives the worker. */
void check_group_alter(struct check *k, const void *message) {
        const Drmq__Proto__GroupAlterRequest *q = message;

        for (size_t i = 0; i < q->n_paused_topic; i++)
                need_group(k, RIGHT_MANAGE, q->group, q->paused_topic[i]);
        for (size_t i = 0; i < q->n_running_topic; i++)
                need_group(k, RIGHT_MANAGE, q->group, q->running_topic[i]);
        for (size_t i = 0; i < q->n_left_topic; i++)
                need_group(k, RIGHT_DELETE, q->group, q->left_topic[i]);
        if (q->is_whole_group || q->n_paused_topic + q->n_running_topic > 0)
                need(k, RIGHT_MANAGE, RESOURCE_GROUP, q->group);
        else if (q->n_left_topic > 0)
                need(k, RIGHT_DELETE, RESOURCE_GROUP, q->group);

        if (q->queue[0] && q->n_setting == 0)
                need(k,
                     streq(q->group, QUEUE_GROUP) ? RIGHT_MANAGE : RIGHT_DESCRIBE,
                     RESOURCE_TOPIC,
                     q->queue);
        else if (scope_topic(q->group))
                check_queue_alter(k, q);
        else if (q->group[0] || q->n_setting > 0) /* the handler filters the list of groups */
                need(k,
                     q->n_setting > 0 ? RIGHT_ALTER_CONFIGS : RIGHT_DESCRIBE,
                     RESOURCE_GROUP,
                     q->group);
}

void check_transaction(struct check *k, const void *message) {
        const Drmq__Proto__TransactionRequest *q = message;
        const bool may_manage =
                grants_rights(&k->grants, RESOURCE_TRANSACTION, q->id) & RIGHT_MANAGE;

        /* A user who may use an id can abort its transaction anyway, by starting a producer. */
        if (q->op == DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_FIND && !is_generated(q->id))
                need(k, RIGHT_DESCRIBE, RESOURCE_TRANSACTION, q->id);
        else if (q->op == DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_TERMINATE)
                need(k, may_manage ? RIGHT_MANAGE : RIGHT_WRITE, RESOURCE_TRANSACTION, q->id);
        else
                need_transaction(k, RIGHT_WRITE, &q->id);
        /* Only a user who can write to a topic may store an id. */
        if (k->private_id && q->op == DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_INIT &&
            !grants_write_any_topic(&k->grants))
                deny_operation(k, "use transactions without the right to write to a topic");
        if (k->grants.limit && q->timeout_ms > LIMITED_TRANSACTION_MS)
                deny_operation(k, "hold back readers for more than a minute with a limited token");
        for (size_t i = 0; i < q->n_partition_id; i++)
                need_partition(k, RIGHT_WRITE, q->partition_id[i]);
}

/* The handler leaves out the ids that the client may not see. */
void check_transactions(struct check *k, const void *message) {
        const Drmq__Proto__TransactionsRequest *q = message;

        if (q->id[0])
                need(k, RIGHT_DESCRIBE, RESOURCE_TRANSACTION, q->id);
        for (size_t i = 0; i < q->n_partition_id; i++)
                need_partition(k, RIGHT_DESCRIBE, q->partition_id[i]);
}

void describe_transaction(_unused_ const struct broker *b,
                          const void *message,
                          char *dest,
                          size_t n) {
        const Drmq__Proto__TransactionRequest *q = message;

        if (q->op == DRMQ__PROTO__TRANSACTION_OP__TRANSACTION_TERMINATE)
                (void) snprintf(dest, n, "abort the transaction of id \"%.249s\"", q->id);
}

void check_group_config(struct check *k, const void *message) {
        need(k,
             RIGHT_ALTER_CONFIGS,
             RESOURCE_GROUP,
             ((const Drmq__Proto__GroupConfigRequest *) message)->group);
}

void check_group_why(struct check *k, const void *message) {
        const Drmq__Proto__GroupWhyRequest *q = message;

        need_group(k, RIGHT_DESCRIBE, q->group, q->partition_id);
}

/* The right to read a topic includes its results, so a denial names that topic. */
static void need_results(struct check *k, uint64_t id, const char *group) {
        const struct topic_partition *tp;
        char name[RESULT_NAME_SIZE];

        need_partition(k, RIGHT_DESCRIBE, id);
        tp = is_settled(k, RIGHT_READ) ? NULL : find_partition(k, id);
        if (tp &&
            !(grants_rights(&k->grants, RESOURCE_TOPIC, result_topic_name(tp->topic->name, name)) &
              RIGHT_READ))
                deny(k, RIGHT_READ, RESOURCE_TOPIC, tp->topic->name);
        if (group[0])
                need_group(k, RIGHT_DESCRIBE, group, id);
}

void check_result_get(struct check *k, const void *message) {
        const Drmq__Proto__ResultGetRequest *q = message;

        need_results(k, q->partition_id, q->group);
}

void check_result_wait(struct check *k, const void *message) {
        const Drmq__Proto__ResultWaitRequest *q = message;

        /* Partitions beyond RESULT_WAIT_JOBS_MAX need no check, because the handler rejects a
         * longer list. */
        for (size_t i = 0; i < MIN(q->n_partition_id, (size_t) RESULT_WAIT_JOBS_MAX); i++)
                if (i == 0 || q->partition_id[i] != q->partition_id[i - 1])
                        need_results(k, q->partition_id[i], q->group);
}

/* The leader checks these rights again when it runs the step. A sender needs no right on the group of its batch. */
void check_step(struct check *k, const void *message) {
        const Drmq__Proto__StepRequest *q = message;

        need_settling(k, k->table.data, k->table.size);
        if (q->partition_id != 0)
                need_partition(k, RIGHT_WRITE, q->partition_id);
        for (size_t i = 0; i < q->n_topic; i++)
                need(k, RIGHT_WRITE, RESOURCE_TOPIC, q->topic[i]);
        if (k->error == DRMQ_ERROR_NONE && q->group[0] &&
            grants_denied(&k->grants, ACL_GROUP, q->group) & RIGHT_READ)
                deny(k, RIGHT_READ, RESOURCE_GROUP, q->group);
}

/* The handler leaves out the runs that the client may not read. Only asking for them by name is an error. */
void check_runs(struct check *k, const void *message) {
        const Drmq__Proto__RunsRequest *q = message;

        if (q->topic[0])
                need(k, RIGHT_READ, RESOURCE_TOPIC, q->topic);
        if (q->topic[0] && q->group[0] && !is_settled(k, RIGHT_READ) &&
            !(grants_group_rights(&k->grants, q->group, q->topic) & RIGHT_READ))
                deny(k, RIGHT_READ, RESOURCE_GROUP, q->group);
}

void describe_step_approval(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__StepApproveRequest *q = message;
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), q->partition_id);

        if (tp)
                (void) snprintf(dest,
                                n,
                                "approve step %" PRIu32 ":%" PRIu64 " of topic %s",
                                tp->number,
                                q->offset,
                                tp->topic->name);
}

/* A listing shows the start of each message. */
void check_job_list(struct check *k, const void *message) {
        const Drmq__Proto__JobListRequest *q = message;

        need_partition(k, q->without_contents ? RIGHT_DESCRIBE : RIGHT_READ, q->partition_id);
        if (q->state != DRMQ__PROTO__JOB_STATE__JOB_DEAD)
                need_group(k, RIGHT_DESCRIBE, q->group, q->partition_id);
}

/* Whoever may change a job must be able to find its position. */
void check_job_find(struct check *k, const void *message) {
        const Drmq__Proto__JobFindRequest *q = message;

        for (size_t i = 0; i < q->n_partition_id; i++)
                need_partition(
                        k, q->with_details ? RIGHT_READ : RIGHT_DESCRIBE, q->partition_id[i]);
        if (q->with_details && q->group[0] && q->n_partition_id > 0)
                need_group(k, RIGHT_DESCRIBE, q->group, q->partition_id[0]);
}

static void need_resending(struct check *k, uint64_t partition_id) {
        const struct topic_partition *tp = state_topic_partition(metadata(k), partition_id);
        char group[TOPIC_NAME_MAX + 1];
        const char *origin = tp ? dead_letter_split(tp->topic->name, group) : NULL;

        need_partition(k, RIGHT_READ, partition_id);
        if (origin)
                need(k, RIGHT_WRITE, RESOURCE_TOPIC, origin);
}

/* A retry needs the rights of a redrive, and deleting a dead letter those of deleting them all. */
void check_job_change(struct check *k, const void *message) {
        const Drmq__Proto__JobChangeRequest *q = message;

        switch (q->action) {
        case DRMQ__PROTO__JOB_ACTION__JOB_CANCEL:
                need_partition(k, RIGHT_WRITE, q->partition_id);
                break;
        case DRMQ__PROTO__JOB_ACTION__JOB_RUN:
                need_group(k, RIGHT_MANAGE, q->group, q->partition_id);
                break;
        case DRMQ__PROTO__JOB_ACTION__JOB_RETRY:
                need_resending(k, q->partition_id);
                break;
        default:
                need_partition(k, RIGHT_MANAGE, q->partition_id);
        }
}

/* A listing is filtered. Asking for one hidden group is denied, so that it does not seem to be missing. */
void check_groups(struct check *k, const void *message) {
        const Drmq__Proto__GroupsRequest *q = message;

        if (q->group[0] && !streq(q->group, REDRIVE_GROUP))
                need(k, RIGHT_DESCRIBE, RESOURCE_GROUP, q->group);
}

void check_ordered_groups(struct check *k, const void *message) {
        const Drmq__Proto__OrderedGroupsRequest *q = message;

        if (q->group[0] && !streq(q->group, REDRIVE_GROUP))
                need(k, RIGHT_DESCRIBE, RESOURCE_GROUP, q->group);
}

void check_ordered_member(struct check *k, const void *message) {
        const Drmq__Proto__OrderedMemberRequest *q = message;

        need(k, RIGHT_READ, RESOURCE_GROUP, q->group);
        for (size_t i = 0; i < q->n_topic; i++)
                need(k, RIGHT_READ, RESOURCE_TOPIC, q->topic[i]);
}

/* To change an existing schedule, the handler requires its owner or the manage right. */
void check_schedule_change(struct check *k, const void *message) {
        const Drmq__Proto__ScheduleChangeRequest *q = message;

        if (q->schedule && q->mirror_epoch != 0)
                need(k, RIGHT_MANAGE, RESOURCE_TOPIC, q->schedule->topic);
        if (q->schedule && (q->action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD ||
                            q->action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_DECLARE ||
                            q->action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ALTER))
                need(k, RIGHT_WRITE, RESOURCE_TOPIC, q->schedule->topic);
        else if (q->schedule && q->action == DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RUN)
                need_partition(k, RIGHT_WRITE, q->schedule->partition_id);
        else if (q->schedule)
                need_partition(k, RIGHT_DESCRIBE, q->schedule->partition_id);
}

/* A forwarder must be able to report the rows of a queue that it is denied. */
void check_outbox_report(struct check *k, _unused_ const void *message) {
        if (!is_settled(k, RIGHT_WRITE) && !(k->grants.role_rights & RIGHT_WRITE) &&
            !grants_write_any_topic(&k->grants))
                deny_operation(k, "report an outbox without the right to write to a topic");
}

void check_mirrors(struct check *k, const void *message) {
        const Drmq__Proto__MirrorsRequest *q = message;

        for (size_t i = 0; i < q->n_topic; i++)
                need(k, RIGHT_DESCRIBE, RESOURCE_TOPIC, q->topic[i]);
}

void check_mirror_report(struct check *k, const void *message) {
        const Drmq__Proto__MirrorReportRequest *q = message;

        for (size_t i = 0; i < q->n_report; i++)
                need(k, RIGHT_MANAGE, RESOURCE_TOPIC, q->report[i]->topic);
}

void check_mirror_change(struct check *k, const void *message) {
        const Drmq__Proto__MirrorChangeRequest *q = message;

        for (size_t i = 0; i < q->n_change; i++)
                need(k, RIGHT_MANAGE, RESOURCE_TOPIC, q->change[i]->topic);
}

void check_mirror_append(struct check *k, const void *message) {
        const struct mirror_slice *rows = (const struct mirror_slice *) k->table.data;

        (void) message;
        for (size_t i = 0; i < k->table.size / sizeof(*rows); i++) {
                need_partition(k, RIGHT_MANAGE, le64_get(rows[i].partition_id));
                need_partition(k, RIGHT_WRITE, le64_get(rows[i].partition_id));
        }
}

void check_mirror_sync(struct check *k, const void *message) {
        const Drmq__Proto__MirrorSyncRequest *q = message;

        for (size_t i = 0; i < q->n_partition; i++) {
                const Drmq__Proto__MirrorPartition *p = q->partition[i];

                need_partition(k, q->is_dry_run ? RIGHT_READ : RIGHT_MANAGE, p->partition_id);
                if (!q->is_dry_run &&
                    (p->records || p->n_cancelled + p->n_moved + p->n_key + p->n_schedule > 0))
                        need_partition(k, RIGHT_WRITE, p->partition_id);
                for (size_t n = 0; n < p->n_group; n++)
                        need_group(k, RIGHT_READ, p->group[n]->name, p->partition_id);
        }
}

void check_clean(struct check *k, const void *message) {
        if (((const Drmq__Proto__CleanRequest *) message)->start)
                deny_operation(k, "start the cluster's cleaner");
}

void check_scrub(struct check *k, const void *message) {
        if (((const Drmq__Proto__ScrubRequest *) message)->start)
                deny_operation(k, "start the cluster's scrubber");
}

void check_cold(struct check *k, const void *message) {
        if (((const Drmq__Proto__ColdRequest *) message)->action !=
            DRMQ__PROTO__COLD_ACTION__COLD_STATUS)
                deny_operation(k, "manage the cluster's cold storage");
}

static bool is_caller(const struct check *k, const char *user) {
        return k->grants.user && streq(k->grants.user->name, user);
}

void check_access_list(struct check *k, const void *message) {
        const Drmq__Proto__AccessListRequest *q = message;

        if (q->list == DRMQ__PROTO__ACCESS_LIST__ACCESS_RULES &&
            has_cluster_right(k, RIGHT_DESCRIBE))
                return;

        /* An outside user may list what applies to it, even without a record. */
        if (q->list != DRMQ__PROTO__ACCESS_LIST__ACCESS_CALLER &&
            ((!k->grants.user && k->conn->principal.expires_ms == 0) || k->grants.limit ||
             (q->user[0] && !is_caller(k, q->user))))
                deny_operation(k, "list the cluster's users");
}

/* Users may change their own passwords and tokens. A token must not outlive itself by making another
 * credential, and a uid must not be turned into a login from elsewhere. */
void check_access_change(struct check *k, const void *message) {
        const Drmq__Proto__AccessChangeRequest *q = message;
        const struct access_token *t = access_find_token(&metadata(k)->access, q->token_id);
        const bool is_own = is_caller(k, q->user) && k->grants.user->verifier_bytes > 0 &&
                            k->conn->principal.token_id == 0;

        switch (q->change) {
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_ADD:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_REMOVE:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_REVOKE:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_CREDENTIAL:
                if (has_cluster_right(k, RIGHT_ALTER))
                        return;
                break;
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_QUOTA:
                if (has_cluster_right(k, RIGHT_ALTER_CONFIGS))
                        return;
                break;
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_PASSWORD:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_CREATE:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_LIMITED:
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_KEY_CREATE:
                if (is_own)
                        return;
                if (k->conn->principal.expires_ms != 0)
                        k->what =
                                "create a password, a token or an access key, which would outlive its login";
                break;
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER:
                if (!q->sets_role && (!q->sets_password || is_own) &&
                    (q->n_quota > 0 ? has_cluster_right(k, RIGHT_ALTER_CONFIGS) : q->sets_password))
                        return;
                break;
        case DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_REVOKE:
                if (k->grants.user && k->conn->principal.key_expires_ms == 0 &&
                    (t ? t->user == k->grants.user : state_has_done(metadata(k), q->call)))
                        return;
                break;
        default:
                break;
        }
        k->error = DRMQ_ERROR_NOT_PERMITTED;
}

/* Descriptions for the audit */

static void
describe_topics(const char *verb, const char *first, size_t count, char *dest, size_t n) {
        if (count == 1)
                (void) snprintf(dest, n, "%s topic \"%.249s\"", verb, first);
        else if (count > 1)
                (void) snprintf(
                        dest, n, "%s topic \"%.249s\" and %zu more", verb, first, count - 1);
}

static const char *topic_of(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp ? tp->topic->name : "?";
}

void describe_metadata(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__MetadataRequest *q = message;
        const char *first = NULL;
        size_t count = 0;

        for (size_t i = 0; q->create && b->auto_create && i < q->n_topic; i++)
                if (!state_topic(broker_metadata_state(b), q->topic[i]) && count++ == 0)
                        first = q->topic[i];
        describe_topics("create", first, count, dest, n);
}

void describe_topic_create(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__TopicCreateRequest *q = message;
        const char *first = NULL;
        size_t count = 0;

        for (size_t i = 0; i < q->n_topic; i++)
                if (!(q->topic[i]->if_missing &&
                      state_topic(broker_metadata_state(b), q->topic[i]->name)) &&
                    count++ == 0)
                        first = q->topic[i]->name;
        describe_topics("create", first, count, dest, n);
}

void describe_topic_alter(const struct broker *b, const void *message, char *dest, size_t n) {
        (void) b;
        describe_topics(
                "alter", ((const Drmq__Proto__TopicAlterRequest *) message)->name, 1, dest, n);
}

void describe_replicas_change(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__ReplicasChangeRequest *q = message;
        char verb[64] = "change the rack rule of";

        (void) b;
        if (q->replicas > 0)
                (void) snprintf(verb, sizeof(verb), "set %" PRIu32 " replica(s) for", q->replicas);
        if (q->n_topic > 0)
                describe_topics(verb, q->topic[0], q->n_topic + q->n_partition, dest, n);
        else if (q->n_partition > 0)
                describe_topics(
                        "reassign a partition of", q->partition[0]->topic, q->n_partition, dest, n);
}

void describe_topic_delete(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__TopicDeleteRequest *q = message;

        (void) b;
        if (q->n_name > 0)
                describe_topics("delete", q->name[0], q->n_name, dest, n);
}

void describe_purge(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__PurgeRequest *q = message;

        if (q->n_partition_id > 0)
                describe_topics("purge", topic_of(b, q->partition_id[0]), 1, dest, n);
}

static const char *word_of(const char *const *words, size_t n_words, int value) {
        return value >= 0 && (size_t) value < n_words ? words[value] : "change";
}

void describe_group_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = { "pause", "resume", "delete", "reset", "reset" };
        const Drmq__Proto__GroupChangeRequest *q = message;

        if (q->n_partition > 0)
                (void) snprintf(dest,
                                n,
                                "%s group \"%.200s\" on topic \"%.249s\"",
                                word_of(verbs, ELEMENTSOF(verbs), (int) q->change),
                                q->group,
                                topic_of(b, q->partition[0]->partition_id));
}

void describe_group_alter(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__GroupAlterRequest *q = message;

        (void) b;
        if (q->n_setting > 0)
                (void) snprintf(dest, n, "change the settings of group \"%.249s\"", q->group);
}

void describe_group_config(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__GroupConfigRequest *q = message;

        (void) b;
        (void) snprintf(dest, n, "change the configs of group \"%.249s\"", q->group);
}

void describe_job_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = { "cancel", "run", "retry", "delete" };
        const Drmq__Proto__JobChangeRequest *q = message;
        char more[48] = "";

        if (q->n_offset > 1)
                (void) snprintf(more, sizeof(more), " and %zu more", q->n_offset - 1);
        if (q->n_offset > 0)
                (void) snprintf(dest,
                                n,
                                "%s the job at offset %" PRIu64 "%s of topic \"%.249s\"",
                                word_of(verbs, ELEMENTSOF(verbs), (int) q->action),
                                q->offset[0],
                                more,
                                topic_of(b, q->partition_id));
}

void describe_schedule_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = { "run",    "add",     "pause", "resume",
                                             "remove", "declare", "alter", "take over" };
        const Drmq__Proto__ScheduleChangeRequest *q = message;

        (void) b;
        if (q->schedule && (unsigned) q->action < ELEMENTSOF(verbs))
                (void) snprintf(
                        dest, n, "%s schedule \"%.249s\"", verbs[q->action], q->schedule->name);
}

void describe_mirror_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = {
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_STOP] = "stop mirroring",
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_RESUME] = "resume mirroring",
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_ADOPT] = "mirror into",
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_PROMOTE] = "promote",
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_FORCE] = "force the promotion of",
                [DRMQ__PROTO__MIRROR_ACTION__MIRROR_OPEN] = "finish the promotion of",
        };
        const Drmq__Proto__MirrorChangeRequest *q = message;

        (void) b;
        if (q->n_change > 0 && (size_t) q->action < ELEMENTSOF(verbs) && verbs[q->action])
                describe_topics(verbs[q->action], q->change[0]->topic, q->n_change, dest, n);
}

void describe_clean(const struct broker *b, const void *message, char *dest, size_t n) {
        (void) b;
        if (((const Drmq__Proto__CleanRequest *) message)->start)
                (void) snprintf(dest, n, "start the cleaner");
}

void describe_scrub(const struct broker *b, const void *message, char *dest, size_t n) {
        (void) b;
        if (((const Drmq__Proto__ScrubRequest *) message)->start)
                (void) snprintf(dest, n, "start the scrubber");
}

void describe_cold(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__ColdRequest *q = message;

        (void) b;
        if (q->action == DRMQ__PROTO__COLD_ACTION__COLD_FLUSH)
                (void) snprintf(dest, n, "flush cold data");
        else if (q->action == DRMQ__PROTO__COLD_ACTION__COLD_TAKE_OVER)
                (void) snprintf(dest,
                                n,
                                "take over the bucket of cluster \"%.32s\"%s",
                                q->name,
                                q->force ? " by force" : "");
        else if (q->action == DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS)
                (void) snprintf(dest, n, "declare object \"%.96s\" lost", q->name);
}

void describe_backup_create(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__SnapshotCreateRequest *q = message;

        (void) b;
        (void) snprintf(dest, n, "create backup \"%.64s\"", q->name);
}

/* Every download begins with the table of contents. */
void describe_backup_read(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__SnapshotReadRequest *q = message;

        (void) b;
        if (q->file == 0 && q->position == 0)
                (void) snprintf(dest, n, "read backup \"%.64s\"", q->name);
}

void describe_backup_delete(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__SnapshotDeleteRequest *q = message;

        (void) b;
        (void) snprintf(dest, n, "delete backup \"%.64s\"", q->name);
}

void describe_node_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = { "add", "remove", "drain", "undrain", "replace" };
        const Drmq__Proto__NodeChangeRequest *q = message;

        (void) b;
        (void) snprintf(dest,
                        n,
                        "%s node %" PRIu64,
                        word_of(verbs, ELEMENTSOF(verbs), (int) q->change),
                        q->node_id);
}

void describe_config_change(const struct broker *b, const void *message, char *dest, size_t n) {
        const Drmq__Proto__ConfigChangeRequest *q = message;

        (void) b;
        if (q->value[0])
                (void) snprintf(dest, n, "set %.100s to %.100s", q->key, q->value);
        else
                (void) snprintf(dest, n, "unset %.100s", q->key);
}

static void describe_rules(const Drmq__Proto__AccessChangeRequest *q, char *dest, size_t n) {
        const bool allows = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW;
        const Drmq__Proto__AccessRule *rule = q->rule[0];
        char more[48] = "";

        if (q->n_rule > 1)
                (void) snprintf(more, sizeof(more), " and %zu more", q->n_rule - 1);
        (void) snprintf(dest,
                        n,
                        "%s%s%s%s on %s \"%.249s\"%s %s user \"%.128s\"",
                        allows ? "grant" : "revoke",
                        rule->rights & RIGHT_READ ? " read" : "",
                        rule->rights & RIGHT_WRITE ? " write" : "",
                        rule->rights & RIGHT_MANAGE ? " manage" : "",
                        rule->resource < _RESOURCE_MAX ? access_resource_name(rule->resource)
                                                       : "resource",
                        rule->pattern,
                        more,
                        allows ? "to" : "from",
                        q->user);
}

void describe_access_change(const struct broker *b, const void *message, char *dest, size_t n) {
        static const char *const verbs[] = {
                "add",
                "remove",
                "change the password of",
                "change the role of",
                "grant rights to",
                "revoke rights from",
                "change the quotas of",
                "create a token for",
                "revoke a token of",
                "change a SCRAM credential of",
                "create a limited token for",
        };
        const Drmq__Proto__AccessChangeRequest *q = message;
        const bool has_role = q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ADD ||
                              q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ROLE;

        (void) b;
        if (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_TOKEN_REVOKE)
                (void) snprintf(dest, n, "revoke token %016" PRIx64, q->token_id);
        else if (q->n_acl > 0 && acl_is_change(q))
                (void) snprintf(
                        dest,
                        n,
                        "%s ACL 1 of %zu: %.8s %.128s %.20s on %.20s \"%.249s\" from host %.50s",
                        q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ACL_ADD ? "add" : "remove",
                        q->n_acl,
                        q->acl[0]->permission,
                        q->acl[0]->principal,
                        q->acl[0]->operation,
                        q->acl[0]->resource,
                        q->acl[0]->name,
                        q->acl[0]->host);
        else if (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_USER_ALTER)
                (void) snprintf(dest,
                                n,
                                "change user \"%.128s\"%s%s%s%s",
                                q->user,
                                q->sets_password ? ", its password" : "",
                                q->n_quota > 0 ? ", its quotas" : "",
                                q->sets_role ? ", its role to " : "",
                                q->sets_role ? access_role_name((enum access_role) q->role) : "");
        else if (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_KEY_CREATE)
                (void) snprintf(dest, n, "create an access key for user \"%.128s\"", q->user);
        else if (q->n_rule > 0 && (q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_ALLOW ||
                                   q->change == DRMQ__PROTO__ACCESS_CHANGE__ACCESS_REVOKE))
                describe_rules(q, dest, n);
        else
                (void) snprintf(dest,
                                n,
                                "%s user \"%.128s\"%s%s",
                                word_of(verbs, ELEMENTSOF(verbs), (int) q->change),
                                q->user,
                                has_role ? " with role " : "",
                                has_role ? access_role_name((enum access_role) q->role) : "");
}
