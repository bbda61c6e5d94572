/* SPDX-License-Identifier: Apache-2.0 */
/*
 * ConsumerGroupHeartbeat (KIP-848), translated into the requests of an ordered group. A member's
 * epoch is the generation of the last assignment that it was sent.
 *
 * A native member acknowledges a revocation with a generation. A Kafka member instead lists what it
 * owns, and only when that changes, so ordered_partition.is_unused remembers what it has said.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/classic.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/kafka/groups/subscription.h"

#define EPOCH_JOIN 0
#define MOVING_INTERVAL_MS 200 /* while partitions are on their way to or from the member */

KAFKA_SCHEMA(kafka_assigned, KAFKA_FIELD(id), KAFKA_ARRAY(partitions))
KAFKA_SCHEMA(kafka_assignment, KAFKA_STRUCTS(topics, kafka_assigned))

struct beat {
        const char *group;
        const char *member;
        int32_t epoch;
        const char *instance;
        const char *rack;
        int32_t rebalance_ms;
        const char **topics;
        size_t n_topics;
        const char *regex;
        const char *assignor;
        struct kafka_assigned *owned;
        size_t n_owned;

        struct kafka_subscription subscription; /* its stamp is 0 if nothing has changed */
        const struct kafka_reply *reply;
        bool is_overdue; /* it is removed because it has kept revoked partitions for too long */
};
KAFKA_SCHEMA(beat,
             KAFKA_FIELD(group),
             KAFKA_FIELD(member),
             KAFKA_FIELD(epoch),
             KAFKA_FIELD(instance, .is_nullable = true),
             KAFKA_FIELD(rack, .is_nullable = true),
             KAFKA_FIELD(rebalance_ms),
             KAFKA_ARRAY(topics, .is_nullable = true),
             KAFKA_FIELD(regex, .since = 1, .is_nullable = true),
             KAFKA_FIELD(assignor, .is_nullable = true),
             KAFKA_STRUCTS(owned, kafka_assigned, .is_nullable = true))

struct beat_response {
        enum kafka_error error;
        const char *message;
        const char *member;
        int32_t epoch;
        int32_t interval_ms;
        struct kafka_assignment *assignment;
};
KAFKA_SCHEMA(beat_response,
             KAFKA_THROTTLE(),
             KAFKA_FIELD(error),
             KAFKA_FIELD(message, .is_nullable = true),
             KAFKA_FIELD(member, .is_nullable = true),
             KAFKA_FIELD(epoch),
             KAFKA_FIELD(interval_ms),
             KAFKA_STRUCT(assignment, kafka_assignment, .is_nullable = true))

static int fail(struct kafka_call *call, enum kafka_error error, const char *message) {
        return kafka_respond(call, &(struct beat_response){ .error = error, .message = message });
}

static int32_t config(const struct kafka_call *call, enum group_config_key key) {
        const struct beat *q = call->body;

        return (int32_t) group_config_number(broker_metadata_state(call->broker), q->group, key);
}

static enum kafka_error member_error(enum drmq_error error) {
        switch (error) {
        case DRMQ_ERROR_UNKNOWN_MEMBER:
                return KAFKA_UNKNOWN_MEMBER_ID;
        case DRMQ_ERROR_NOT_PERMITTED: /* the group has been checked */
                return KAFKA_TOPIC_AUTHORIZATION_FAILED;
        case DRMQ_ERROR_FENCED:
                return KAFKA_FENCED_MEMBER_EPOCH;
        case DRMQ_ERROR_OTHER_MODE:
                return KAFKA_GROUP_ID_NOT_FOUND;
        case DRMQ_ERROR_TOO_MANY:
                return KAFKA_GROUP_MAX_SIZE_REACHED;
        case DRMQ_ERROR_INVALID_NAME:
        case DRMQ_ERROR_INVALID_ARGUMENT:
        case DRMQ_ERROR_TOO_LARGE:
                return KAFKA_INVALID_REQUEST;
        default:
                return KAFKA_NOT_COORDINATOR;
        }
}

static int on_reply(struct kafka_call *call) {
        const struct beat *q = call->body;
        const struct ordered_group *g = kafka_find_group(call, q->group);
        struct ordered_member *m = kafka_find_member(g, q->member);
        struct beat_response response = { .member = q->member, .epoch = q->epoch };
        struct kafka_assignment assignment;

        if (q->reply->error != DRMQ_ERROR_NONE)
                return fail(call, member_error(q->reply->error), q->reply->error_text);
        if (q->is_overdue)
                return fail(
                        call,
                        KAFKA_FENCED_MEMBER_EPOCH,
                        "The member did not give up its partitions within its rebalance timeout");
        if (q->epoch < 0)
                return kafka_respond(call, &response);
        if (!m)
                return fail(call, KAFKA_UNKNOWN_MEMBER_ID, NULL);

        m->match_stamp = q->subscription.stamp ?: m->match_stamp;
        response.epoch = (int32_t) g->generation;
        response.interval_ms = config(call, CONFIG_CONSUMER_HEARTBEAT);
        if (m->n_revoked > 0 || m->n_targeted != m->owned.n_nodes)
                response.interval_ms = MIN(response.interval_ms, MOVING_INTERVAL_MS);
        if (response.epoch == q->epoch && !q->owned)
                return kafka_respond(call, &response);

        if (kafka_list_assignment(call, g, m, KAFKA_KEPT, &assignment) < 0)
                return -ENOMEM;
        MAP_FOREACH(&m->owned, n) {
                struct ordered_partition *p = CONTAINER_OF(n, struct ordered_partition, of_owner);

                p->is_unused = p->is_unused && p->revoked != 0;
        }
        response.assignment = &assignment;
        return kafka_respond(call, &response);
}

static int
ask(struct kafka_call *call, Drmq__Proto__OrderedMemberRequest *message, const char *name) {
        struct beat *q = call->body;

        message->group = (char *) q->group;
        message->member = (char *) name;
        q->reply = kafka_ask(call,
                             &(struct kafka_ask){
                                     .type = FRAME_ORDERED_MEMBER,
                                     .message = message,
                             });
        return kafka_then(call, on_reply, 10 * USEC_PER_SEC);
}

/* Also changes a member. An empty id marks a static member that has left and may come back. */
static int ask_join(struct kafka_call *call, const struct kafka_member *details, const char *name) {
        Drmq__Proto__OrderedMemberRequest message = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        const struct beat *q = call->body;

        kafka_member_write(&w, details);
        if (w.failed)
                return -ENOMEM;
        message.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN;
        message.topic = (char **) q->subscription.topics;
        message.n_topic = q->subscription.n_topics;
        message.session_ms = (uint32_t) config(call, CONFIG_CONSUMER_SESSION);
        message.details = (ProtobufCBinaryData){ w.size, w.data };
        return ask(call, &message, name);
}

/* Joins with the subscription and the assignor of the request. */
static int subscribe(struct kafka_call *call, struct kafka_member details, const char *name) {
        const struct beat *q = call->body;
        char host[KAFKA_HOST_MAX];

        details.host = kafka_member_host(call, host);
        details.assignor = q->assignor ?: details.assignor;
        details.pattern = q->subscription.pattern;
        details.named = q->subscription.named;
        return ask_join(call, &details, name);
}

static void mark_unused(const struct ordered_member *m, bool only_revoked) {
        MAP_FOREACH(&m->owned, n) {
                struct ordered_partition *p = CONTAINER_OF(n, struct ordered_partition, of_owner);

                p->is_unused = p->is_unused || !only_revoked || p->revoked != 0;
        }
}

/* Notes what the member says that it owns. Returns whether it still uses a revoked partition. */
static bool
note_owned(struct kafka_call *call, const struct ordered_group *g, const struct ordered_member *m) {
        const struct beat *q = call->body;

        if (m->n_revoked == 0)
                return false;
        if (q->owned)
                mark_unused(m, /* only_revoked= */ true);
        for (size_t i = 0; q->owned && i < q->n_owned; i++) {
                const struct topic *t = kafka_find_topic(call, /* name= */ NULL, &q->owned[i].id);

                for (size_t k = 0; t && k < q->owned[i].n_partitions; k++) {
                        struct ordered_partition *p = ordered_partition(
                                g, kafka_partition_id(t, q->owned[i].partitions[k]));

                        if (p && p->owner == m)
                                p->is_unused = false;
                }
        }
        MAP_FOREACH(&m->owned, n) {
                const struct ordered_partition *p =
                        CONTAINER_OF(n, struct ordered_partition, of_owner);

                if (p->revoked != 0 && !p->is_unused)
                        return true;
        }
        return false;
}

static int join(struct kafka_call *call, const struct ordered_group *g) {
        struct beat *q = call->body;
        struct kafka_member details = {
                .instance = q->instance ?: "",
                .client_id = strlen(call->header.client_id) <= TOPIC_NAME_MAX
                                     ? call->header.client_id
                                     : "",
                .rebalance_ms = (uint32_t) q->rebalance_ms,
        };
        const struct ordered_member *m;
        char id[17];

        if (!q->member[0]) {
                (void) snprintf(id, sizeof(id), "%016" PRIx64, io_random_u64(call->broker->io));
                q->member = arena_string(&call->arena, id, strlen(id));
                if (!q->member)
                        return -ENOMEM;
        }
        details.id = q->member;
        m = ordered_member(g, q->instance ?: q->member);
        if (m) {
                const char *holder = kafka_member_read(m->details.data, m->details.size).id;

                if (!m->details.data || (holder[0] && !streq(holder, q->member)))
                        return fail(call,
                                    KAFKA_UNRELEASED_INSTANCE_ID,
                                    "Another member with this instance id is still in the group");
                mark_unused(m, /* only_revoked= */ false);
        }
        return subscribe(call, details, q->instance ?: q->member);
}

static bool has_changed(const struct beat *q, const struct ordered_member *m) {
        const struct kafka_subscription *s = &q->subscription;
        const struct kafka_member old = kafka_member_of(m);

        if (s->n_topics != m->n_topics || !streq(s->pattern, old.pattern) ||
            s->named.size != old.named.size ||
            (s->named.size > 0 && memcmp(s->named.data, old.named.data, old.named.size) != 0))
                return true;
        for (size_t i = 0; i < s->n_topics; i++)
                if (!streq(s->topics[i], m->topics[i]))
                        return true;
        return q->assignor && old.host[0] && !streq(q->assignor, old.assignor);
}

static int beat(struct kafka_call *call, const struct ordered_group *g, struct ordered_member *m) {
        Drmq__Proto__OrderedMemberRequest message = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        struct kafka_member details = kafka_member_of(m);
        const usec_t now = io_now(call->broker->io);
        struct beat *q = call->body;

        if (q->epoch == KAFKA_EPOCH_STATIC_LEAVE) {
                details.id = "";
                q->subscription.topics = (const char **) m->topics;
                q->subscription.n_topics = m->n_topics;
                return ask_join(call, &details, m->name);
        }
        if (q->epoch > 0 &&
            ((uint64_t) q->epoch < m->joined || (uint64_t) q->epoch > g->generation))
                return fail(call, KAFKA_FENCED_MEMBER_EPOCH, NULL);

        message.generation = g->generation;
        message.is_holding = q->epoch > 0 && note_owned(call, g, m);
        m->revoke_usec = message.is_holding
                                 ? m->revoke_usec ?: now + details.rebalance_ms * USEC_PER_MSEC
                                 : 0;
        q->is_overdue = message.is_holding && m->revoke_usec <= now;
        if (q->epoch < 0 || q->is_overdue)
                message.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE;
        else if (q->subscription.stamp != 0 && has_changed(q, m))
                return subscribe(call, details, m->name);
        else if (!message.is_holding &&
                 m->session_ms != (uint32_t) config(call, CONFIG_CONSUMER_SESSION)) {
                q->subscription = (struct kafka_subscription){ .topics = (const char **) m->topics,
                                                               .n_topics = m->n_topics };
                return ask_join(call, &details, m->name);
        }
        return ask(call, &message, m->name);
}

/* Checks the rights on the named topics, and begins a subscription if it may have changed. What a
 * heartbeat leaves out is taken from @m, which is NULL for a join. Returns 0, -EACCES or -ENOMEM. */
static int prepare(struct kafka_call *call, const struct ordered_member *m) {
        struct beat *q = call->body;
        const char *pattern = q->regex ?: m ? kafka_member_of(m).pattern : "";
        const char **names = q->topics;
        size_t n = q->n_topics;

        if (m && !names && kafka_named_topics(call, m, &names, &n) < 0)
                return -ENOMEM;
        if (kafka_topics_denial(call, names, n))
                return -EACCES;
        if (m && !q->topics && !q->regex && !q->assignor &&
            (!pattern[0] || m->match_stamp == kafka_match_stamp(call)))
                return 0;
        return kafka_subscription_begin(call, &q->subscription, names, n, pattern);
}

static int fail_pattern(struct kafka_call *call, const char *reason) {
        char message[200];

        (void) snprintf(
                message, sizeof(message), "The topic pattern is rejected because %s", reason);
        return fail(call, KAFKA_INVALID_REGULAR_EXPRESSION, message);
}

/* Returns what is wrong with the request itself, or NULL. */
static const char *validate(const struct beat *q, int16_t version) {
        if (!q->group[0] || (q->instance && !q->instance[0]) || (q->rack && !q->rack[0]))
                return "The group id, the instance id and the rack must not be empty";
        if (!q->member[0] && (version >= 1 || q->epoch != EPOCH_JOIN))
                return "The member id must not be empty";
        if (q->epoch < KAFKA_EPOCH_STATIC_LEAVE ||
            (q->epoch == KAFKA_EPOCH_STATIC_LEAVE && !q->instance))
                return "The member epoch must be at least -1, or -2 with an instance id";
        if (q->n_topics > ORDERED_TOPICS_MAX)
                return "A member can have up to 1024 topics";
        if (q->epoch == EPOCH_JOIN &&
            ((!q->topics && !q->regex) || q->rebalance_ms <= 0 || q->n_owned > 0))
                return "A join needs topics or a pattern, and a rebalance timeout, and owns no partitions";
        return NULL;
}

/* Runs again after each slice of matching, because the group may have changed meanwhile. */
static int handle_beat(struct kafka_call *call) {
        struct beat *q = call->body;
        const struct ordered_group *g = kafka_find_group(call, q->group);
        enum kafka_error error = kafka_coordinator_error(call, q->group);
        const char *problem = validate(q, call->header.version);
        struct ordered_member *m = NULL;
        int r = 0;

        if (problem)
                return fail(call, KAFKA_INVALID_REQUEST, problem);
        if (error)
                return fail(call, error, NULL);
        if (ordered_is_classic(g) || classic_find(call->broker->classic, q->group))
                return fail(
                        call,
                        KAFKA_GROUP_ID_NOT_FOUND,
                        "The group has members that use group.protocol=classic. Stop them first");
        if (q->assignor && !streq(q->assignor, "uniform") && !streq(q->assignor, "range"))
                return fail(call,
                            KAFKA_UNSUPPORTED_ASSIGNOR,
                            "The assignors are \"uniform\" and \"range\"");
        if (q->epoch != EPOCH_JOIN)
                error = kafka_find_consumer(g, q->member, q->instance, &m);
        if (error)
                return fail(call, error, NULL);

        if (q->epoch >= 0 && q->subscription.stamp == 0)
                r = prepare(call, m);
        if (r == -EACCES)
                return fail(call, KAFKA_TOPIC_AUTHORIZATION_FAILED, NULL);
        if (r >= 0)
                r = kafka_subscription_match(call, &q->subscription);
        if (r <= 0)
                return r < 0 ? r : kafka_sleep(call, handle_beat, USEC_PER_MSEC);
        if (q->subscription.error)
                return fail_pattern(call, q->subscription.error);
        return m ? beat(call, g, m) : join(call, g);
}

const struct kafka_api kafka_consumer_heartbeat_apis[] = {
        { .wire = { "ConsumerGroupHeartbeat", 68, 0, 1, 0, beat_schema, beat_response_schema },
          .handle = handle_beat },
        {},
};
