/* SPDX-License-Identifier: Apache-2.0 */
/* Writes the operations that create topics, extend them and change their settings. */
#include "base/companions.h"
#include "base/text/parse.h"
#include "base/text/topic-names.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/mirrors/mirrors.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/service/topics-internal.h"

#define PARTITIONS_PER_REQUEST_MAX 100000u

static uint32_t partitions_asked(const struct broker *b, uint32_t n) {
        return n == 0 ? b->default_partitions : n;
}

static enum drmq_error
judge_create(const struct state *state, const char *name, uint32_t n_partitions, bool if_missing) {
        if (!topic_name_is_valid(name))
                return DRMQ_ERROR_INVALID_NAME;
        if (n_partitions == 0 || n_partitions > PARTITIONS_PER_TOPIC_MAX)
                return DRMQ_ERROR_INVALID_ARGUMENT;
        if (state_topic(state, name))
                return if_missing ? DRMQ_ERROR_NONE : DRMQ_ERROR_TOPIC_EXISTS;
        return DRMQ_ERROR_NONE;
}

static struct shard_class topic_class(const struct state *state, const struct topic *t) {
        const struct cluster_shard *s = cluster_shard(&state->cluster, t->partitions[0]->shard);
        const struct target *target = target_pending(state, t->partitions[0]->id);

        if (target)
                return target->wish.class;
        return s ? s->class : (struct shard_class) {};
}

static void write_create(struct change *c,
                         struct byte_writer *w,
                         const char *name,
                         const struct topic *with,
                         struct shard_class k,
                         uint32_t n_partitions,
                         uint64_t *next_id) {
        const struct companion *kind =
                companion_of(name, /* ret_origin= */ NULL, /* group= */ NULL);

        change_write_partitions(c, w, name, with, k, /* first= */ 0, n_partitions, *next_id);
        /* The name of a companion ties it to some partition on each shard of its source. Work needs the same one. */
        if (with && (!kind || kind->holds_work))
                split_write_tie(w, name, with->partitions[0]->id);
        *next_id += n_partitions;
}

static bool topic_is_on(const struct topic *t, uint64_t shard) {
        for (uint32_t i = 0; i < t->n_partitions; i++)
                if (t->partitions[i]->shard == shard)
                        return true;
        return false;
}

/* How many partitions @t needs to have one on each shard of @with, which those that come are laid with;
 * as many as it has: it has them. */
static uint32_t partitions_to_reach(const struct topic *t, const struct topic *with) {
        _cleanup_(shard_set_done) struct shard_set seen = {};

        for (uint32_t n = t->n_partitions + with->n_partitions; n > t->n_partitions; n--) {
                const uint64_t shard = plan_shard_with(with, n - 1);
                const size_t n_seen = seen.n;

                if (shard_set_add(&seen, shard) >= 0 && seen.n == n_seen)
                        continue;
                if (!topic_is_on(t, shard))
                        return MIN(n, PARTITIONS_PER_TOPIC_MAX);
        }
        return t->n_partitions;
}

/* A topic that is there takes dead letters from all shards of the one that they come from; its messages
 * have no place by their key, so that it may grow. Return: how many partitions are new. */
static uint32_t change_reach(struct change *c,
                             struct byte_writer *w,
                             const struct topic *t,
                             const struct topic *with,
                             uint64_t next_id,
                             uint64_t n_new,
                             enum drmq_error *error) {
        uint32_t n;

        if (!with || topic_is_mirrored(t) ||
            (!companion_origin(t->name) &&
             queue_dead_target(broker_metadata_state(c->broker), with) != t))
                return 0;
        n = partitions_to_reach(t, with);
        if (!topics_have_room(
                    c->broker, topics_charged_user(c->request), n_new + n - t->n_partitions)) {
                *error = DRMQ_ERROR_TOO_MANY;
                return 0;
        }
        if (n == t->n_partitions)
                return 0;
        change_write_partitions(
                c, w, t->name, with, (struct shard_class){}, t->n_partitions, n, next_id);
        return n - t->n_partitions;
}

/* The Kafka front end sends only the config if its value is the default of a stream. */
static bool names_dedup_scope(const Drmq__Proto__NewTopic *t) {
        const char *name = policy_config_name(POLICY_SHARED_IDS);

        for (size_t i = 0; i < t->n_setting; i++)
                if (t->setting[i]->config[0]
                            ? strncmp(t->setting[i]->config, name, strlen(name)) == 0
                            : t->setting[i]->tag == POLICY_SHARED_IDS)
                        return true;
        return false;
}

/* The settings were validated when the request arrived. They are in the entry that creates the topic. The senders of a
 * new queue share their ids by default, so that a second login cannot double a unique job. */
static void
write_settings(const struct change *c, struct byte_writer *w, const Drmq__Proto__NewTopic *t) {
        const struct companion *kind =
                t->with[0] && t->n_setting == 0
                        ? companion_of(t->name, /* ret_origin= */ NULL, /* group= */ NULL)
                        : NULL;
        struct topic_draft d;

        topic_draft_init(&d, /* t= */ NULL);
        if (kind)
                d.policy.values[POLICY_RETENTION_MS] = kind->retention_ms;
        if (kind && kind->holds_work)
                d.policy.values[POLICY_CLEANUP] = CLEANUP_ACKED;
        if (policy_change(&d, t->setting, t->n_setting))
                return;
        if (!kind && !t->mirror && d.policy.values[POLICY_CLEANUP] == CLEANUP_ACKED &&
            !names_dedup_scope(t))
                d.policy.values[POLICY_SHARED_IDS] = 1;
        (void) redrive_set_owner(
                c->broker, &d, t->setting, t->n_setting, owner_of(&c->author, c->author_groups));
        topic_draft_write(w, t->name, /* t= */ NULL, &d);
        policy_warn(c->broker, t->name, &d);
}

void change_create(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicCreateRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        uint64_t next_id = topics_next_partition_id(c->broker), n_new = 0;

        for (size_t i = 0; i < q->n_topic; i++) {
                const char *with_name = q->topic[i]->with;
                const struct topic *with = with_name[0] ? state_topic(state, with_name) : NULL;
                const struct topic *t = state_topic(state, q->topic[i]->name);
                uint32_t n = partitions_asked(c->broker, q->topic[i]->partitions);
                const struct shard_class k = with ? (struct shard_class){}
                                                  : topics_class_asked(c->broker,
                                                                       q->topic[i]->replicas,
                                                                       q->topic[i]->is_rack_aware);

                c->errors[i] = judge_create(state, q->topic[i]->name, n, q->topic[i]->if_missing);
                if (c->errors[i] != DRMQ_ERROR_NONE)
                        continue;
                if (t) {
                        n = change_reach(c, w, t, with, next_id, n_new, &c->errors[i]);
                        next_id += n;
                        n_new += n;
                        continue;
                }
                if (topic_name_is_reserved(q->topic[i]->name) && !q->topic[i]->mirror)
                        c->errors[i] = DRMQ_ERROR_INVALID_NAME;
                else if (with_name[0] && !with)
                        c->errors[i] = DRMQ_ERROR_UNKNOWN_TOPIC;
                else if (n_new + n > PARTITIONS_PER_REQUEST_MAX)
                        c->errors[i] = DRMQ_ERROR_TOO_LARGE;
                else if (!topics_have_room(c->broker, topics_charged_user(c->request), n_new + n))
                        c->errors[i] = DRMQ_ERROR_TOO_MANY;
                else if (q->topic[i]->n_node_id > 0 ? !change_assign(c,
                                                                     /* t= */ NULL,
                                                                     q->topic[i]->node_id,
                                                                     q->topic[i]->n_node_id,
                                                                     n)
                                                    : !with && !change_allows_class(c, k))
                        c->errors[i] = DRMQ_ERROR_UNPLACEABLE;
                else {
                        write_create(c, w, q->topic[i]->name, with, k, n, &next_id);
                        write_settings(c, w, q->topic[i]);
                        if (q->topic[i]->mirror)
                                mirror_write_new(
                                        w, q->topic[i]->name, next_id - n, q->topic[i]->mirror);
                        n_new += n;
                }
        }
}

void change_create_missing(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__MetadataRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        uint64_t next_id = topics_next_partition_id(c->broker), n_new = 0;
        const uint32_t n = c->broker->default_partitions;
        const struct shard_class k =
                topics_class_asked(c->broker, /* n_replicas= */ 0, /* is_rack_aware= */ false);

        if (!change_allows_class(c, k))
                return;
        for (size_t i = 0; i < q->n_topic; i++)
                if (topic_name_is_creatable(q->topic[i]) && !state_topic(state, q->topic[i]) &&
                    topics_have_room(c->broker, topics_charged_user(c->request), n_new + n)) {
                        write_create(c, w, q->topic[i], /* with= */ NULL, k, n, &next_id);
                        n_new += n;
                }
}

void change_alter(struct change *c, struct byte_writer *w) {
        const Drmq__Proto__TopicAlterRequest *q = c->message;
        const struct state *state = broker_metadata(c->broker)->state;
        const struct topic *t = state_topic(state, q->name);
        struct topic_draft d;
        uint32_t n;

        if (!t) {
                c->errors[0] = DRMQ_ERROR_UNKNOWN_TOPIC;
                return;
        }

        n = q->partitions == 0 && q->n_setting > 0 ? t->n_partitions : q->partitions;
        topic_draft_init(&d, t);
        c->invalid_settings = policy_check_repair(t, q) ?: declared_check(t->name, q->setting, q->n_setting) ?: policy_change( &d, q->setting, q->n_setting)
                                      ?: redrive_set_owner(c->broker,
                                                           &d,
                                                           q->setting,
                                                           q->n_setting,
                                                           owner_of(&c->author, c->author_groups));
        if (!c->invalid_settings)
                c->invalid_settings = declared_set_roles(
                        t,
                        q,
                        c->request->conn &&
                                conn_may(c->request->conn, RIGHT_WRITE, RESOURCE_TOPIC, t->name),
                        &d);
        if (c->invalid_settings || n < t->n_partitions || n > PARTITIONS_PER_TOPIC_MAX)
                c->errors[0] = DRMQ_ERROR_INVALID_ARGUMENT;
        else if (q->mirror_epoch != 0 && (!t->mirror || t->mirror->epoch != q->mirror_epoch ||
                                          t->mirror->state >= MIRROR_PROMOTING))
                c->errors[0] = DRMQ_ERROR_NOT_MIRRORING;
        else if (q->mirror_epoch == 0 && n > t->n_partitions && topic_is_mirrored(t))
                c->errors[0] = DRMQ_ERROR_MIRRORED;
        else if (!topics_have_room(c->broker, topics_charged_user(c->request), n - t->n_partitions))
                c->errors[0] = DRMQ_ERROR_TOO_MANY;
        else if (!change_assign(c, t, q->node_id, q->n_node_id, n - t->n_partitions))
                c->errors[0] = DRMQ_ERROR_UNPLACEABLE;
        else
                topic_draft_write(w, t->name, t, &d);
        if (c->errors[0] == DRMQ_ERROR_NONE && q->n_setting > 0)
                policy_warn(c->broker, t->name, &d);

        if (c->errors[0] == DRMQ_ERROR_NONE && n > t->n_partitions) {
                change_write_partitions(c,
                                        w,
                                        q->name,
                                        /* with= */ NULL,
                                        topic_class(state, t),
                                        t->n_partitions,
                                        q->partitions,
                                        topics_next_partition_id(c->broker));
        }
}
