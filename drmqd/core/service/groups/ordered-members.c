/* SPDX-License-Identifier: Apache-2.0 */
/* Joins, heartbeats and leaves of the members of ordered groups, and the listing of those groups. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/ordered-coordinator.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/ordered.h"
#include "state/groups/settings/reserved.h"

/* A listing takes no further group once it has this many members, topics and partitions. */
#define LISTING_ROWS 10000u
#define DETAILS_BYTES_MAX 2560u

struct member_call {
        struct waiter waiter;
        struct ordered_wait wait;
        struct request *request;
        Drmq__Proto__OrderedMemberRequest *message;
};

/* The memory of the members in a response, and how much of it is used. */
struct rows {
        Drmq__Proto__OrderedMember *members, **member_pointers;
        Drmq__Proto__OrderedPartition *partitions, **partition_pointers;
        size_t n_members, n_partitions;
};

static void rows_done(struct rows *rows) {
        mem_free(rows->members);
        mem_free(rows->member_pointers);
        mem_free(rows->partitions);
        mem_free(rows->partition_pointers);
}

static bool rows_init(struct rows *rows, size_t n_members, size_t n_partitions) {
        rows->members = new0(Drmq__Proto__OrderedMember, n_members + 1);
        rows->member_pointers = new0(Drmq__Proto__OrderedMember *, n_members + 1);
        rows->partitions = new0(Drmq__Proto__OrderedPartition, n_partitions + 1);
        rows->partition_pointers = new0(Drmq__Proto__OrderedPartition *, n_partitions + 1);
        return rows->members && rows->member_pointers && rows->partitions &&
               rows->partition_pointers;
}

static Drmq__Proto__OrderedMember *rows_add(struct rows *rows,
                                            const struct state *s,
                                            const struct ordered_group *g,
                                            const struct ordered_member *m,
                                            bool with_revoked) {
        Drmq__Proto__OrderedMember *row = rows->members + rows->n_members;
        const struct topic *previous = NULL;

        rows->member_pointers[rows->n_members++] = row;
        drmq__proto__ordered_member__init(row);
        row->group = g->name;
        row->member = m->name;
        row->generation = g->generation;
        row->session_ms = m->session_ms;
        row->n_pending = m->n_targeted - (m->owned.n_nodes - m->n_revoked);
        row->partition = rows->partition_pointers + rows->n_partitions;
        MAP_FOREACH(&m->owned, n) {
                const struct ordered_partition *p =
                        CONTAINER_OF(n, struct ordered_partition, of_owner);
                const struct topic_partition *tp = state_topic_partition(s, p->id);
                Drmq__Proto__OrderedPartition *out = rows->partitions + rows->n_partitions;

                if (!tp || (p->revoked != 0 && !with_revoked))
                        continue;
                drmq__proto__ordered_partition__init(out);
                if (tp->topic != previous)
                        out->topic = tp->topic->name;
                previous = tp->topic;
                out->number = tp->number;
                out->id = p->id;
                out->shard = tp->shard;
                out->is_revoked = p->revoked != 0;
                row->partition[row->n_partition++] = out;
                rows->n_partitions++;
        }
        return row;
}

static bool fail_name(struct request *r, const char *what) {
        request_fail(r, DRMQ_ERROR_INVALID_NAME, "The %s is not valid: " WIDE_NAME_RULE, what);
        return false;
}

bool ordered_request_is_valid(struct request *r, const char *group) {
        return wide_name_is_valid(group) || fail_name(r, "group name");
}

static void fail_coordinator(struct request *r, enum drmq_error error) {
        request_fail_of(r,
                        SHARD_METADATA,
                        error,
                        "The coordinator of ordered groups is not available: %s",
                        drmq_error_text(error));
}

/* A deposed leader must not extend a session, so every request confirms the leadership first. */
static bool is_coordinator(struct request *r, void (*handler)(struct request *r)) {
        const enum drmq_error error = broker_refusal(r->broker, broker_metadata(r->broker));

        if (error == DRMQ_ERROR_NONE)
                return !request_await_metadata(r, handler);
        fail_coordinator(r, error);
        return false;
}

/* ---- Members ---- */

static struct member_call *member_call_free(struct member_call *call) {
        if (!call)
                return NULL;
        message_free(call->message);
        return mem_free(call);
}
DEFINE_CLEANUP(struct member_call *, member_call_free)

/* Renews the member's session and returns the member. NULL: the request is answered. */
static struct ordered_member *renew(const struct member_call *call) {
        const Drmq__Proto__OrderedMemberRequest *q = call->message;
        struct request *r = call->request;
        const struct ordered_group *g =
                ordered_group(&broker_metadata_state(r->broker)->ordered, q->group);
        struct ordered_member *m = ordered_member(g, q->member);

        if (!m || m->is_expelled || ordered_is_classic(g)) {
                request_fail(r,
                             DRMQ_ERROR_UNKNOWN_MEMBER,
                             "Group %s has no member %s; it has left, has missed its heartbeats or "
                             "has never joined",
                             q->group,
                             q->member);
                return NULL;
        }
        if (q->generation != 0 && (q->generation < m->joined || q->generation > g->generation)) {
                request_fail(r,
                             DRMQ_ERROR_FENCED,
                             "Generation %" PRIu64 " is not valid for member %s, which last joined "
                             "in generation %" PRIu64,
                             q->generation,
                             q->member,
                             m->joined);
                return NULL;
        }
        ordered_renew(r->broker->ordered, g, m, /* is_holding= */ q->generation != 0);
        return m;
}

static void on_assigned(struct ordered_wait *w, enum drmq_error error) {
        _cleanup_(member_call_freep) struct member_call *call =
                CONTAINER_OF(w, struct member_call, wait);
        Drmq__Proto__OrderedMemberResponse answer = DRMQ__PROTO__ORDERED_MEMBER_RESPONSE__INIT;
        _cleanup_(rows_done) struct rows rows = {};
        const struct ordered_member *m;
        const struct state *s;

        if (error != DRMQ_ERROR_NONE) {
                fail_coordinator(call->request, error);
                return;
        }
        if (call->message->action != DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE) {
                m = renew(call);
                if (!m)
                        return;
                if (!rows_init(&rows, 1, m->owned.n_nodes)) {
                        fail_coordinator(call->request, DRMQ_ERROR_NO_MEMORY);
                        return;
                }
                s = broker_metadata_state(call->request->broker);
                answer.member = rows_add(&rows,
                                         s,
                                         ordered_group(&s->ordered, call->message->group),
                                         m,
                                         /* with_revoked= */ false);
        }
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

static void on_logged(struct waiter *w, int error) {
        struct member_call *call = CONTAINER_OF(w, struct member_call, waiter);
        struct broker *b = call->request->broker;

        if (error < 0)
                on_assigned(&call->wait, broker_outcome(broker_metadata(b), error));
        else
                ordered_await(b->ordered, call->message->group, &call->wait, on_assigned);
}

static int name_compare(const void *a, const void *b) {
        return strcmp(*(char *const *) a, *(char *const *) b);
}

/* Checks the topics that this node has a replica of. For the others, the member learns of a lease
 * group when it asks for its offsets. */
static bool join_check_leases(struct request *r, const char *group, const struct topic *t) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard *s =
                        broker_find_shard(r->broker, broker_shard_of(r->broker, t->partitions[i]));

                if (!s || !groups_have_joined(&s->state->groups, t->partitions[i]->id, group))
                        continue;
                if (!request_await(r, AWAITED_SHARDS, &s->number, 1, handle_ordered_member))
                        ordered_fail_leased(r, group, t->name);
                return false;
        }
        return true;
}

/* Sorts the topics as well. */
static bool join_check(struct request *r, const Drmq__Proto__OrderedMemberRequest *q) {
        const struct state *s = broker_metadata_state(r->broker);
        const char *limit = ordered_exceeded_limit(&s->ordered, q->group, q->member, q->n_topic);
        size_t n_new = 0;

        if (ordered_is_classic(ordered_group(&s->ordered, q->group))) {
                request_fail(r,
                             DRMQ_ERROR_OTHER_MODE,
                             "Group %s has members that use Kafka's classic group protocol; stop "
                             "them first, or use another name",
                             q->group);
                return false;
        }
        if (q->details.len > DETAILS_BYTES_MAX) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "A member's details exceed 2560 bytes");
                return false;
        }
        if ((q->n_topic == 0 && q->details.len == 0) || q->n_topic > ORDERED_TOPICS_MAX ||
            (q->session_ms != 0 && q->session_ms < ORDERED_SESSION_MS_MIN) ||
            q->session_ms > ORDERED_SESSION_MS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "A member needs 1 to 1024 topics and a session timeout of 1s to 12h");
                return false;
        }
        if (q->n_topic > 0)
                qsort(q->topic, q->n_topic, sizeof(char *), name_compare);
        for (size_t i = 0; i < q->n_topic; i++) {
                const struct topic *t = state_topic(s, q->topic[i]);

                if (!topic_name_is_valid(q->topic[i]) ||
                    (i > 0 && streq(q->topic[i - 1], q->topic[i]))) {
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_NAME,
                                     "Name each topic once, and " TOPIC_NAME_RULE);
                        return false;
                }
                if (t && !join_check_leases(r, q->group, t))
                        return false;
                if (t && !ordered_is_subscribed(ordered_group(&s->ordered, q->group), t->name))
                        n_new += t->n_partitions;
        }
        if (n_new > 0 && s->ordered.n_partitions + n_new > r->broker->positions_max)
                limit = "assigned partitions in all ordered groups (limits.positions)";
        if (limit)
                request_fail(
                        r, DRMQ_ERROR_TOO_MANY, "The join would exceed the limit of %s", limit);

        const struct ordered_group *group = ordered_group(&s->ordered, q->group);
        const struct ordered_member *member = ordered_member(group, q->member);
        const size_t n_kept = member ? MIN((size_t) member->n_topics, q->n_topic) : 0;

        return !limit &&
               reserve_admit(r,
                             RESERVE_ORDERED_GROUPS,
                             0,
                             s->ordered.by_name.n_nodes,
                             !group,
                             ORDERED_GROUPS_MAX) &&
               reserve_admit(r,
                             RESERVE_SUBSCRIPTIONS,
                             0,
                             s->ordered.n_subscriptions,
                             q->n_topic - n_kept,
                             ORDERED_SUBSCRIPTIONS_MAX) &&
               reserve_admit(r,
                             RESERVE_ASSIGNMENTS,
                             0,
                             s->ordered.n_partitions,
                             n_new,
                             r->broker->positions_max);
}

static bool releases_any(const struct ordered_member *m, uint64_t generation) {
        if (m->n_revoked == 0)
                return false;
        MAP_FOREACH(&m->owned, n) {
                const struct ordered_partition *p =
                        CONTAINER_OF(n, struct ordered_partition, of_owner);

                if (p->revoked != 0 && p->revoked <= generation)
                        return true;
        }
        return false;
}

/* Writes what the request has to log, which may be nothing. Returns false if it is answered or
 * deferred instead. */
static bool write_action(const struct member_call *call, struct byte_writer *w) {
        Drmq__Proto__OrderedMemberRequest *q = call->message;
        const struct state *s = broker_metadata_state(call->request->broker);
        const struct ordered_member *m;

        switch (q->action) {
        case DRMQ__PROTO__ORDERED_ACTION__ORDERED_JOIN:
                q->generation = 0;
                if (state_has_done(s, q->call))
                        return true;
                if (!join_check(call->request, q))
                        return false;
                ordered_write_join(w,
                                   q->group,
                                   q->member,
                                   q->session_ms ?: ORDERED_SESSION_MS_DEFAULT,
                                   q->topic,
                                   q->n_topic);
                if (q->details.len > 0) {
                        ordered_write_op(
                                w, ORDERED_OP_DETAILS, q->group, q->member, q->details.len);
                        byte_writer_bytes(w, q->details.data, q->details.len);
                }
                if (q->call != 0)
                        state_write_call(w, q->call);
                return true;
        case DRMQ__PROTO__ORDERED_ACTION__ORDERED_HEARTBEAT:
                m = renew(call);
                if (m && !q->is_holding && releases_any(m, q->generation))
                        ordered_write_op(w, ORDERED_OP_RELEASE, q->group, q->member, q->generation);
                return m;
        case DRMQ__PROTO__ORDERED_ACTION__ORDERED_LEAVE:
                if (!ordered_member(ordered_group(&s->ordered, q->group), q->member))
                        return true;
                if (q->generation == 0) {
                        request_fail(
                                call->request, DRMQ_ERROR_MALFORMED, "A leave needs a generation");
                        return false;
                }
                if (!renew(call))
                        return false;
                vacated_add(ordered_vacated(call->request->broker->ordered),
                            q->group,
                            io_now(call->request->broker->io));
                ordered_write_op(w, ORDERED_OP_LEAVE, q->group, q->member, q->generation);
                return true;
        default:
                request_fail(call->request, DRMQ_ERROR_MALFORMED, "The action is unknown");
                return false;
        }
}

void handle_ordered_member(struct request *r) {
        _cleanup_(member_call_freep) struct member_call *call = NULL;
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = broker_metadata(r->broker);

        if (!is_coordinator(r, handle_ordered_member))
                return;
        call = new0(struct member_call, 1);
        if (!call) {
                fail_coordinator(r, DRMQ_ERROR_NO_MEMORY);
                return;
        }
        call->request = r;
        if (!request_unpack(r,
                            &drmq__proto__ordered_member_request__descriptor,
                            (void **) &call->message) ||
            !ordered_request_is_valid(r, call->message->group))
                return;
        if (!wide_name_is_valid(call->message->member)) {
                (void) fail_name(r, "member id");
                return;
        }

        byte_writer_init(&w, ENTRY_BYTES_MAX / 2);
        if (!write_action(call, &w))
                return;
        if (w.size == 0 && !w.failed) {
                on_logged(&TAKE_PTR(call)->waiter, 0);
                return;
        }
        p = proposal_new(ENTRY_ADMIN, 0);
        if (!p || proposal_take_body(p, &w) < 0) {
                fail_coordinator(r, DRMQ_ERROR_NO_MEMORY);
                return;
        }
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(call)->waiter, on_logged);
}

/* ---- Listing ---- */

static struct ordered_group *group_at(struct map_node *n) {
        return n ? CONTAINER_OF(n, struct ordered_group, by_name) : NULL;
}

static void list_group(struct rows *rows, const struct broker *b, const struct ordered_group *g) {
        MAP_FOREACH(&g->members, n) {
                const struct ordered_member *m = CONTAINER_OF(n, struct ordered_member, by_name);
                Drmq__Proto__OrderedMember *row =
                        rows_add(rows, broker_metadata_state(b), g, m, /* with_revoked= */ true);

                row->topic = m->topics;
                row->n_topic = m->n_topics;
                row->left_usec = m->expel_usec == 0 ? m->session_ms * USEC_PER_MSEC
                                                    : usec_sub(m->expel_usec, io_now(b->io));
        }
}

void handle_ordered_groups(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__OrderedGroupsRequest *q = NULL;
        Drmq__Proto__OrderedGroupsResponse answer = DRMQ__PROTO__ORDERED_GROUPS_RESPONSE__INIT;
        const struct ordered_groups *gs = &broker_metadata_state(r->broker)->ordered;
        _cleanup_(rows_done) struct rows rows = {};
        size_t n_members = 0, n_partitions = 0, n_topics = 0;
        struct ordered_group *first, *end;

        if (!is_coordinator(r, handle_ordered_groups) ||
            !request_unpack(r, &drmq__proto__ordered_groups_request__descriptor, (void **) &q))
                return;

        first = end = q->group[0] ? ordered_group(gs, q->group)
                                  : group_at(map_find_ge(&gs->by_name, q->from_group));
        while (end && n_members + n_partitions + n_topics < LISTING_ROWS &&
               (end == first || !q->group[0])) {
                n_members += end->members.n_nodes;
                n_partitions += end->partitions.n_nodes;
                MAP_FOREACH(&end->members, n)
                        n_topics += CONTAINER_OF(n, struct ordered_member, by_name)->n_topics;
                end = group_at(map_next(&end->by_name));
        }
        if (!rows_init(&rows, n_members, n_partitions)) {
                fail_coordinator(r, DRMQ_ERROR_NO_MEMORY);
                return;
        }
        for (struct ordered_group *g = first; g != end; g = group_at(map_next(&g->by_name)))
                list_group(&rows, r->broker, g);
        answer.member = rows.member_pointers;
        answer.n_member = rows.n_members;
        if (end && !q->group[0])
                answer.next_group = end->name;
        request_answer(r, &answer, NULL, 0, NULL, 0);
}
