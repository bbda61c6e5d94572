/* SPDX-License-Identifier: Apache-2.0 */
/* JoinGroup, SyncGroup, Heartbeat and LeaveGroup on the wire. Their logic is in classic.c. */
#include "drmqd/core/kafka/apis.h"
#include "drmqd/core/kafka/groups/classic.h"

KAFKA_SCHEMA(classic_item, KAFKA_FIELD(name), KAFKA_FIELD(bytes))

/* ---- JoinGroup ---- */

KAFKA_SCHEMA_OF(join_request,
                classic_request,
                KAFKA_FIELD(group),
                KAFKA_FIELD(session_ms),
                KAFKA_FIELD(rebalance_ms, .since = 1),
                KAFKA_FIELD(member),
                KAFKA_FIELD(instance, .since = 5, .is_nullable = true),
                KAFKA_FIELD(protocol_type),
                KAFKA_STRUCTS(items, classic_item),
                KAFKA_FIXED(KAFKA_STRING, 0, .since = 8, .is_nullable = true)) /* reason */

struct joined {
        const char *id;
        const char *instance;
        struct kafka_bytes metadata;
};
KAFKA_SCHEMA(joined,
             KAFKA_FIELD(id),
             KAFKA_FIELD(instance, .since = 5, .is_nullable = true),
             KAFKA_FIELD(metadata))

struct join_response {
        enum kafka_error error;
        int32_t generation;
        const char *protocol_type;
        const char *protocol;
        const char *leader;
        bool skip_assignment;
        const char *member;
        struct joined *members;
        size_t n_members;
};
KAFKA_SCHEMA(join_response,
             KAFKA_THROTTLE(.since = 2),
             KAFKA_FIELD(error),
             KAFKA_FIELD(generation),
             KAFKA_FIELD(protocol_type, .since = 7, .is_nullable = true),
             KAFKA_FIELD(protocol, .before = 7),
             KAFKA_FIELD(protocol, .since = 7, .is_nullable = true),
             KAFKA_FIELD(leader),
             KAFKA_FIELD(skip_assignment, .since = 9),
             KAFKA_FIELD(member),
             KAFKA_STRUCTS(members, joined))

static int respond_to_join(struct kafka_call *call) {
        const struct classic_request *q = call->body;
        struct join_response response = { .error = q->error,
                                          .generation = -1,
                                          .member = q->member };
        const struct classic_member *self = call->state;
        const struct classic_group *g;

        if (q->error)
                return kafka_respond(call, &response);
        g = self->group;
        response.generation = g->generation;
        response.protocol_type = g->protocol_type;
        response.protocol = g->protocol;
        response.leader = g->leader ? g->leader->details.id : "";
        response.member = self->details.id;
        if (self != g->leader)
                return kafka_respond(call, &response);

        /* A static leader that has come back must not compute an assignment that nobody gets. */
        if (q->keeps_assignment && call->header.version < 9) {
                response.leader = "previous-leader";
                return kafka_respond(call, &response);
        }
        response.skip_assignment = q->keeps_assignment;
        response.members = kafka_new(call, struct joined, g->members.n_nodes);
        if (!response.members)
                return -ENOMEM;
        CLASSIC_FOREACH(g, m)
        response.members[response.n_members++] = (struct joined){
                .id = m->details.id,
                .instance = m->details.instance[0] ? m->details.instance : NULL,
                .metadata = classic_metadata(&m->details, g->protocol),
        };
        return kafka_respond(call, &response);
}

static int handle_join_group(struct kafka_call *call) {
        return classic_join(call, respond_to_join);
}

/* ---- SyncGroup and Heartbeat ---- */

KAFKA_SCHEMA_OF(sync_request,
                classic_request,
                KAFKA_FIELD(group),
                KAFKA_FIELD(generation),
                KAFKA_FIELD(member),
                KAFKA_FIELD(instance, .since = 3, .is_nullable = true),
                KAFKA_FIELD(protocol_type, .since = 5, .is_nullable = true),
                KAFKA_FIELD(protocol, .since = 5, .is_nullable = true),
                KAFKA_STRUCTS(items, classic_item))

struct sync_response {
        enum kafka_error error;
        const char *protocol_type;
        const char *protocol;
        struct kafka_bytes assignment;
};
KAFKA_SCHEMA(sync_response,
             KAFKA_THROTTLE(.since = 1),
             KAFKA_FIELD(error),
             KAFKA_FIELD(protocol_type, .since = 5, .is_nullable = true),
             KAFKA_FIELD(protocol, .since = 5, .is_nullable = true),
             KAFKA_FIELD(assignment))

static int respond_to_sync(struct kafka_call *call) {
        struct sync_response response = { .error = ((struct classic_request *) call->body)->error };
        const struct classic_member *m = call->state;

        if (!response.error) {
                response.protocol_type = m->group->protocol_type;
                response.protocol = m->group->protocol;
                response.assignment = m->details.assignment;
        }
        return kafka_respond(call, &response);
}

static int handle_sync_group(struct kafka_call *call) {
        return classic_sync(call, respond_to_sync);
}

KAFKA_SCHEMA_OF(beat_request,
                classic_request,
                KAFKA_FIELD(group),
                KAFKA_FIELD(generation),
                KAFKA_FIELD(member),
                KAFKA_FIELD(instance, .since = 3, .is_nullable = true))
KAFKA_SCHEMA_OF(beat_response, classic_request, KAFKA_THROTTLE(.since = 1), KAFKA_FIELD(error))

static int handle_heartbeat(struct kafka_call *call) {
        struct classic_request *q = call->body;

        q->error = classic_heartbeat(call, q);
        return kafka_respond(call, q);
}

/* ---- LeaveGroup ---- */

struct leaver {
        const char *id;
        const char *instance;
        enum kafka_error error;
        const struct kafka_reply *reply;
};
KAFKA_SCHEMA(leaver,
             KAFKA_FIELD(id),
             KAFKA_FIELD(instance, .is_nullable = true),
             KAFKA_FIXED(KAFKA_STRING, 0, .since = 5, .is_nullable = true)) /* reason */
KAFKA_SCHEMA_OF(left,
                leaver,
                KAFKA_FIELD(id),
                KAFKA_FIELD(instance, .is_nullable = true),
                KAFKA_FIELD(error))

struct leave_request {
        const char *group;
        const char *member;
        struct leaver *members;
        size_t n_members;
        enum kafka_error error;
        usec_t deadline_usec;
};
KAFKA_SCHEMA(leave_request,
             KAFKA_FIELD(group),
             KAFKA_FIELD(member, .before = 3),
             KAFKA_STRUCTS(members, leaver, .since = 3))
KAFKA_SCHEMA_OF(leave_response,
                leave_request,
                KAFKA_THROTTLE(.since = 1),
                KAFKA_FIELD(error),
                KAFKA_STRUCTS(members, left, .since = 3))

/* The last member waits until the group is gone from the log, so that whatever its user does next,
 * such as resetting offsets, finds the group empty. */
static int respond_to_leave(struct kafka_call *call) {
        const struct leave_request *q = call->body;

        if (!q->error && ordered_is_classic(kafka_find_group(call, q->group)) &&
            !classic_find(call->broker->classic, q->group) &&
            io_now(call->broker->io) < q->deadline_usec)
                return kafka_sleep(call, respond_to_leave, 10 * USEC_PER_MSEC);
        return kafka_respond(call, q);
}

static int on_removed(struct kafka_call *call) {
        struct leave_request *q = call->body;

        for (size_t i = 0; i < q->n_members; i++) {
                struct leaver *m = q->members + i;

                if (!m->reply || m->reply->error == DRMQ_ERROR_NONE)
                        continue;
                if (m->reply->error == DRMQ_ERROR_UNKNOWN_MEMBER)
                        m->error = KAFKA_UNKNOWN_MEMBER_ID;
                else
                        q->error = KAFKA_NOT_COORDINATOR;
        }
        if (q->error)
                q->n_members = 0;
        return kafka_respond(call, q);
}

/* An administrator removes members of a KIP-848 group. */
static int remove_consumers(struct kafka_call *call) {
        Drmq__Proto__OrderedMemberRequest message = DRMQ__PROTO__ORDERED_MEMBER_REQUEST__INIT;
        const struct leave_request *q = call->body;

        message.action = DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE;
        message.group = (char *) q->group;
        for (size_t i = 0; i < q->n_members; i++) {
                const struct ordered_group *g = kafka_find_group(call, q->group);
                struct leaver *m = q->members + i;
                struct ordered_member *found;

                m->error = kafka_find_consumer(g, m->id, m->instance, &found);
                if (m->error)
                        continue;
                message.member = found->name;
                message.generation = g->generation;
                m->reply = kafka_ask(call,
                                     &(struct kafka_ask){
                                             .type = FRAME_ORDERED_MEMBER,
                                             .message = &message,
                                     });
        }
        return kafka_then(call, on_removed, 10 * USEC_PER_SEC);
}

static int handle_leave_group(struct kafka_call *call) {
        struct leave_request *q = call->body;
        const struct ordered_group *g = kafka_find_group(call, q->group);
        const bool is_consumer = g && !ordered_is_classic(g);

        q->error = call->header.version < 3 ? classic_leave(call, q->group, q->member, NULL)
                   : q->n_members > ORDERED_MEMBERS_MAX ? KAFKA_INVALID_REQUEST
                                                        : kafka_coordinator_error(call, q->group);
        if (q->error)
                q->n_members = 0;
        else if (is_consumer)
                return remove_consumers(call);
        for (struct leaver *m = q->members; m && m < q->members + q->n_members; m++)
                m->error = classic_leave(call, q->group, m->id, m->instance);
        q->deadline_usec = io_now(call->broker->io) + 2 * USEC_PER_SEC;
        return respond_to_leave(call);
}

const struct kafka_api kafka_classic_apis[] = {
        { .wire = { "JoinGroup", 11, 0, 9, 6, join_request_schema, join_response_schema },
          .handle = handle_join_group },
        { .wire = { "Heartbeat", 12, 0, 4, 4, beat_request_schema, beat_response_schema },
          .handle = handle_heartbeat },
        { .wire = { "LeaveGroup", 13, 0, 5, 4, leave_request_schema, leave_response_schema },
          .handle = handle_leave_group },
        { .wire = { "SyncGroup", 14, 0, 5, 4, sync_request_schema, sync_response_schema },
          .handle = handle_sync_group },
        {},
};
