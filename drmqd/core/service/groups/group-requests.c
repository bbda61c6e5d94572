/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What members of groups ask of the leader of their partitions: to join, to settle what they have, to
 * leave. Each becomes operations of the next entry (coordinator.h), and is answered by what they came to
 * when that is applied.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/letter-readers.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/groups/queue-sync.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-alter.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "drmqd/core/service/groups/ordered.h"
#include "drmqd/core/service/jobs/results.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/groups/settle-delays.h"
#include "drmqd/core/service/groups/settle-reports.h"
#include "proto/table.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/leases/snoozes.h"
#include "state/groups/positions/starts.h"

#define CANCELLED_MAX 4096u /* jobs in one response */
#define JOIN_PARTITIONS_MAX 65536u
#define SETTLE_ROWS_MAX 65536u
#define MEMBERS_MAX 65536u
/* What joining takes in the log, for each partition, beside the names. */
#define JOIN_BYTES 64u
/* Rows may name the same leases again and again: a request looks at no more than so many. */
#define SETTLE_STEPS_MAX (UINT64_C(1) << 20)

struct group_call *group_call_free(struct group_call *call) {
        if (!call)
                return NULL;

        message_free(call->message);
        mem_free(call->warning);
        return mem_free(call);
}

void group_call_fail(struct group_call *call, int error) {
        enum drmq_error code = broker_outcome(call->shard, error);

        request_fail_of(call->request, call->shard->number, code, "%s", drmq_error_text(code));
}

static enum drmq_error result_error(uint8_t result) {
        switch (result) {
        case GROUP_DONE:
                return DRMQ_ERROR_NONE;
        case GROUP_ALREADY:
                return DRMQ_ERROR_DUPLICATE;
        case GROUP_OTHER_MODE:
                return DRMQ_ERROR_OTHER_MODE;
        case GROUP_UNKNOWN:
                return DRMQ_ERROR_UNKNOWN_GROUP;
        case GROUP_STALE:
        default:
                return DRMQ_ERROR_STALE_LEASE;
        }
}

bool group_route(struct request *r,
                 const uint64_t *ids,
                 size_t n,
                 void (*handler)(struct request *r),
                 struct shard **ret) {
        struct shard *s = NULL, *other;

        for (size_t i = 0; i < n; i++) {
                enum drmq_error error = broker_route(r->broker, ids[i], &other);

                if (error == DRMQ_ERROR_UNKNOWN_PARTITION && request_await_metadata(r, handler))
                        return false;
                if (error == DRMQ_ERROR_NONE)
                        error = broker_refusal(r->broker, other);
                if (error == DRMQ_ERROR_NONE && s && s != other)
                        error = DRMQ_ERROR_ACROSS_SHARDS;
                if (error != DRMQ_ERROR_NONE) {
                        request_fail_of(r,
                                        broker_shard_number(r->broker, ids[i]),
                                        error,
                                        "Partition %" PRIu64 ": %s",
                                        ids[i],
                                        drmq_error_text(error));
                        return false;
                }
                s = other;
        }
        *ret = s;
        return true;
}

/* Whether it was deleted, as far as this node knows. */
static bool is_orphaned(const struct request *r, uint64_t partition_id) {
        struct shard *s;

        return broker_route(r->broker, partition_id, &s) == DRMQ_ERROR_UNKNOWN_PARTITION;
}

/* ---- Join ---- */

static const char *join_error_text(enum drmq_error error) {
        return error == DRMQ_ERROR_OTHER_MODE ? GROUP_READS_ALONE : drmq_error_text(error);
}

/* The member's connection has ended before its join was answered. With a closed window, it would be taken for a
 * member of an earlier leader, which keeps its leases for their whole length. */
static void join_on_member_gone(const struct group_call *call, struct member *m) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;

        if (m->window == 0 && m->n_leased > 0 && !m->has_departed && !q->is_share &&
            call->request->broker->stage == BROKER_SERVING)
                coordinator_dismiss(call->coordinator, m);
        else
                coordinator_await_return(call->coordinator);
}

/* A client that takes this node for the leader of the shard's parent abandons its fetches when it learns better. It
 * then joins again, in the end over the same connection, and must get whatever those fetches have taken or would take. */
static bool may_have_abandoned_fetch(const struct group_call *call, const struct member *m) {
        const struct conn *c = call->request->conn;

        return call->shard->state->moved.origin != 0 && c && c->protocol->is_relayed &&
               m->window > 0;
}

/* @results: of the first call->n; then come those of topics that the group reads alone, up to call->n_known;
 * the others were deleted. */
static void answer_join(struct group_call *call, const uint8_t *results) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;
        _cleanup_(mem_freep) Drmq__Proto__GroupJoined *joined =
                new (Drmq__Proto__GroupJoined, q->n_partition);
        _cleanup_(mem_freep) Drmq__Proto__GroupJoined **pointers =
                new (Drmq__Proto__GroupJoined *, q->n_partition);
        _cleanup_(mem_freep) Drmq__Proto__Error *errors = new (Drmq__Proto__Error, q->n_partition);
        Drmq__Proto__GroupJoinResponse answer = DRMQ__PROTO__GROUP_JOIN_RESPONSE__INIT;
        bool is_late = false, supersedes = false;

        if (!joined || !pointers || !errors) {
                request_fail(call->request, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (call->request->conn) /* who was dismissed, and comes again, has another one */
                seats_forget_absent(&call->request->conn->seats, q->n_partition);
        for (size_t i = 0; i < q->n_partition; i++) {
                const uint64_t id = q->partition[i]->partition_id;
                struct group *g =
                        i < call->n ? groups_find(&call->shard->state->groups, id, q->group) : NULL;
                const bool is_gone = i >= call->n_known || is_orphaned(call->request, id);
                enum drmq_error error = is_gone                       ? DRMQ_ERROR_UNKNOWN_PARTITION
                                        : i >= call->n                ? DRMQ_ERROR_OTHER_MODE
                                        : results[i] == GROUP_ALREADY ? DRMQ_ERROR_NONE
                                                                      : result_error(results[i]);
                struct member *m = g ? group_find_member(g, q->member) : NULL;

                is_late = is_late || (is_gone && g);
                if (m)
                        dead_letters_charge(g, call->request->conn);
                drmq__proto__group_joined__init(joined + i);
                pointers[i] = joined + i;
                joined[i].partition_id = id;
                if (error == DRMQ_ERROR_NONE && m) {
                        joined[i].group_id = g->id;
                        joined[i].n_resets = g->n_resets;
                        joined[i].lease_ms = g->settings.lease_ms;
                        joined[i].is_new = results[i] == GROUP_DONE;
                        joined[i].n_leased = m->n_leased;
                        joined[i].why_paused = (char *) group_why_paused(g);
                        if (!joined[i].is_new && may_have_abandoned_fetch(call, m)) {
                                coordinator_send_again(call->coordinator, m);
                                supersedes = true;
                        }
                        /* Who has gone meanwhile does not come back by this, but perhaps by another, which may
                         * be on its way: nobody has noted that it is his, as he was no member. */
                        if (!call->request->conn) {
                                if (!m->owner && !m->joining)
                                        join_on_member_gone(call, m);
                        } else if (coordinator_seat(call->coordinator, m, call->request->conn) < 0)
                                error = DRMQ_ERROR_NO_MEMORY;
                }
                if (error != DRMQ_ERROR_NONE) {
                        error_init(errors + i,
                                   call->request->broker,
                                   error,
                                   (char *) join_error_text(error));
                        joined[i].error = errors + i;
                }
        }
        if (supersedes)
                fetches_supersede(call->request->conn, q->member);
        /* What was logged behind the end of its topic has made the partition once more. */
        if (is_late)
                (void) topics_reconcile(call->request->broker); /* or when it leads the next time */
        answer.partition = pointers;
        answer.n_partition = q->n_partition;
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

bool member_moves(const struct member *m) {
        const struct group_call *call = m->joining;

        return call && !member_is_at(m, call->request->conn);
}

/* The member of the @i-th partition; NULL: it is none. */
static struct member *join_member(const struct group_call *call, size_t i) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;
        const struct group *g =
                groups_find(&call->shard->state->groups, q->partition[i]->partition_id, q->group);

        return g ? group_find_member(g, q->member) : NULL;
}

static void join_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        for (size_t i = 0; i < call->n; i++) {
                struct member *m = join_member(call, i);

                if (m && m->joining == call)
                        m->joining = NULL;
        }
        if (error < 0)
                group_call_fail(call, error);
        else
                answer_join(call, results);
}

/* Whether the shard has room for a group on @n_new more partitions. If not, the request is answered. */
static bool has_room_for_groups(struct request *r, const struct shard *s, size_t n_new) {
        const size_t n = s->state->groups.by_id.n_nodes + s->state->positions.n_nodes;

        if (n_new == 0 || n + n_new <= r->broker->positions_max)
                return reserve_admit(
                        r, RESERVE_GROUPS, s->number, n, n_new, r->broker->positions_max);
        request_fail(r,
                     DRMQ_ERROR_TOO_MANY,
                     "The node has %zu groups and committed offsets; the limit is %" PRIu64
                     " (limits.positions)",
                     n,
                     r->broker->positions_max);
        return false;
}

/* Return: whether the shard has room for what joins, the first @n; the request is answered otherwise. */
static bool join_has_room(struct request *r,
                          const struct shard *s,
                          const Drmq__Proto__GroupJoinRequest *q,
                          size_t n) {
        const struct groups *gs = &s->state->groups;
        size_t n_new = 0, n_members = 0;

        for (size_t i = 0; i < n; i++) {
                const struct group *g = groups_find(gs, q->partition[i]->partition_id, q->group);
                const bool is_new = !g || !group_find_member(g, q->member);

                n_new += !g;
                n_members += is_new;
                if (g && g->members.n_nodes >= MEMBERS_MAX && is_new) {
                        request_fail(r,
                                     DRMQ_ERROR_TOO_MANY,
                                     "Group %s has reached the limit of %u members",
                                     q->group,
                                     MEMBERS_MAX);
                        return false;
                }
        }
        if (n_members > 0 && gs->n_members + n_members > r->broker->positions_max) {
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The groups on this node have %" PRIu64
                             " members, counted once per partition; the limit is %" PRIu64
                             " (limits.positions)",
                             gs->n_members,
                             r->broker->positions_max);
                return false;
        }
        return has_room_for_groups(r, s, n_new) && reserve_admit(r,
                                                                 RESERVE_MEMBERS,
                                                                 s->number,
                                                                 gs->n_members,
                                                                 n_members,
                                                                 r->broker->positions_max);
}

/* Dead letters need a name. Return: whether there is one; the request is answered otherwise. */
static bool
has_dead_letter_names(struct request *r, const char *group, const uint64_t *ids, size_t n) {
        char name[DEAD_LETTER_NAME_SIZE];

        for (size_t i = 0; i < n && !streq(group, REDRIVE_GROUP); i++) {
                const struct topic_partition *tp =
                        state_topic_partition(broker_metadata_state(r->broker), ids[i]);

                if (tp && strlen(dead_letter_name(group, tp->topic->name, name)) > TOPIC_NAME_MAX) {
                        request_fail(r,
                                     DRMQ_ERROR_INVALID_NAME,
                                     DEAD_LETTER_NAME_ERROR,
                                     name,
                                     TOPIC_NAME_MAX);
                        return false;
                }
        }
        return true;
}

static bool has_valid_name(struct request *r, const char *group) {
        if (group_name_is_valid(group))
                return true;
        request_fail(r,
                     DRMQ_ERROR_INVALID_NAME,
                     "\"%.64s\" is not a valid group name: " GROUP_NAME_RULE,
                     group);
        return false;
}

bool group_may_start(struct request *r,
                     const struct shard *s,
                     const Drmq__Proto__GroupChangeRequest *q,
                     const uint64_t *ids) {
        size_t n_new = 0;

        for (size_t i = 0; i < q->n_partition; i++) {
                const struct partition *p = state_partition(s->state, ids[i]);
                uint64_t offset;

                if (state_position(s->state, q->group, ids[i], &offset)) {
                        ordered_fail_committed(r, q->group, ids[i]);
                        return false;
                }
                if (q->partition[i]->offset > (p ? p->next_offset : 0)) {
                        request_fail(r,
                                     DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                                     "Offset %" PRIu64 " is past the end of the partition",
                                     q->partition[i]->offset);
                        return false;
                }
                n_new += !groups_find(&s->state->groups, ids[i], q->group);
        }
        return has_valid_name(r, q->group) &&
               ordered_name_is_free(r, q->group, ids, q->n_partition, handle_group_change) &&
               has_dead_letter_names(r, q->group, ids, q->n_partition) &&
               results_admit_group(r, q->group, ids, q->n_partition) &&
               has_room_for_groups(r, s, n_new);
}

static bool join_is_valid(struct request *r, const Drmq__Proto__GroupJoinRequest *q) {
        if (!has_valid_name(r, q->group))
                return false;
        if (q->n_partition == 0 || q->n_partition > JOIN_PARTITIONS_MAX || q->member == 0 ||
            strlen(q->name) > MEMBER_NAME_MAX || q->window > GROUP_WINDOW_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The join request is malformed");
                return false;
        }
        /* Names are said once, and logged for each partition: an entry has a limit. */
        if (q->n_partition * (strlen(q->group) + strlen(q->name) + JOIN_BYTES) >
            REQUEST_BYTES_MAX) {
                request_fail(r, DRMQ_ERROR_TOO_LARGE, "The join request names too many partitions");
                return false;
        }
        return true;
}

/* Members that are there stay until it is answered. Who takes no more: what has not been sent to him goes to
 * others, once his window is closed. A lease that an earlier leader or connection may have delivered stays until
 * its deadline, because the member may be running that job. */
static void join_note_members(struct group_call *call) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;

        for (size_t i = 0; i < call->n; i++) {
                struct member *m = join_member(call, i);

                if (m)
                        m->joining = call;
                if (m && m->owner && q->window == 0)
                        coordinator_recall(call->coordinator, m, /* is_all= */ false);
        }
}

/* As settle_route(): what was deleted is in no other's way. It stands last then. Return: false: it waits. */
static bool
join_sort_orphans(struct request *r, const Drmq__Proto__GroupJoinRequest *q, size_t *ret_n) {
        size_t n = 0;

        for (size_t i = 0; i < q->n_partition; i++) {
                Drmq__Proto__GroupJoinPartition *p = q->partition[i];

                if (!is_orphaned(r, p->partition_id)) {
                        q->partition[i] = q->partition[n];
                        q->partition[n++] = p;
                } else if (request_await_metadata(r, handle_group_join))
                        return false;
        }
        *ret_n = n;
        return true;
}

static uint64_t topic_of(const struct request *r, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(r->broker), partition_id);

        return tp ? tp->topic->partitions[0]->id : partition_id;
}

static int topic_compare(const void *a, const void *b) {
        return CMP(*(const uint64_t *) a, *(const uint64_t *) b);
}

/* What the group reads alone, be it one partition of a topic, it does not share: in part it would be there in
 * both modes, and refused in both from then on. Those stand behind the others then. Return: false: it waits, or
 * is answered. */
static bool
join_sort_single(struct request *r, struct group_call *call, void (*handler)(struct request *r)) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;
        const struct state *s = call->shard->state;
        _cleanup_(mem_freep) uint64_t *topics = NULL;
        size_t n = 0, n_single = 0;
        uint64_t offset;

        if (s->positions.n_nodes == 0)
                return true;
        topics = new (uint64_t, call->n);
        if (!topics) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return false;
        }
        for (size_t i = 0; i < call->n; i++)
                if (state_position(s, q->group, q->partition[i]->partition_id, &offset))
                        topics[n_single++] = topic_of(r, q->partition[i]->partition_id);
        if (n_single == 0)
                return true;
        /* Who was stopped for a while may lead no more. */
        if (request_await(r, AWAITED_SHARDS, &call->shard->number, 1, handler))
                return false;

        qsort(topics, n_single, sizeof(topics[0]), topic_compare);
        for (size_t i = 0; i < call->n; i++) {
                Drmq__Proto__GroupJoinPartition *p = q->partition[i];
                const uint64_t topic = topic_of(r, p->partition_id);

                if (bsearch(&topic, topics, n_single, sizeof(topics[0]), topic_compare))
                        continue;
                q->partition[i] = q->partition[n];
                q->partition[n++] = p;
        }
        call->n = n;
        return true;
}

static void join_log_starts(const struct group_call *call) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;

        for (size_t i = 0; i < call->n; i++) {
                const uint64_t id = q->partition[i]->partition_id, offset = q->partition[i]->offset;

                if (groups_find(&call->shard->state->groups, id, q->group))
                        continue;
                if (offset == 0)
                        queues_log_late(call->request->broker, call->shard, q->group, id);
                if (start_is_due(call->request->broker, call->shard, id, q->group, offset))
                        start_write(coordinator_write(call->coordinator),
                                    id,
                                    q->group,
                                    offset,
                                    /* flags= */ 0);
        }
}

static void join_log_confirms(const struct group_call *call) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;

        if (q->confirms_from == 0)
                return;
        for (size_t i = 0; i < call->n; i++)
                group_write_confirms(coordinator_write(call->coordinator),
                                     q->group,
                                     q->partition[i]->partition_id,
                                     q->member,
                                     q->confirms_from);
}

/* Sets call->shard. If it returns false, the request is answered, or deferred to @handler. */
static bool join_admit(struct request *r,
                       struct group_call *call,
                       const uint64_t *ids,
                       void (*handler)(struct request *r)) {
        const Drmq__Proto__GroupJoinRequest *q = call->message;

        return group_route(r, ids, call->n, handler, &call->shard) &&
               !join_awaits_settings(r, call->shard, q->group, ids, call->n, handler) &&
               !join_is_for_deleted_queue(r, q->group, ids, call->n, handler) &&
               ordered_name_is_free(r, q->group, ids, call->n, handler) &&
               join_sort_single(r, call, handler) &&
               has_dead_letter_names(r, q->group, ids, call->n_known) &&
               results_admit_group(r, q->group, ids, call->n_known) &&
               join_has_room(r, call->shard, q, call->n);
}

bool join_admits_receive(struct request *r,
                         Drmq__Proto__GroupJoinRequest *q,
                         const uint64_t *ids,
                         struct shard **ret) {
        struct group_call call = { .message = q, .n = q->n_partition, .n_known = q->n_partition };

        if (!join_is_valid(r, q) || !join_admit(r, &call, ids, handle_group_receive))
                return false;
        if (call.n < call.n_known) {
                request_fail(r, DRMQ_ERROR_OTHER_MODE, GROUP_READS_ALONE);
                return false;
        }
        *ret = call.shard;
        return true;
}

void handle_group_join(struct request *r) {
        _cleanup_(group_call_freep) struct group_call *call = new0(struct group_call, 1);
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        const Drmq__Proto__GroupJoinRequest *q;
        struct group_settings settings = {};
        struct coordinator *c;

        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (!request_unpack(r, &drmq__proto__group_join_request__descriptor, &call->message))
                return;
        q = call->message;
        if (!join_is_valid(r, q) || !join_sort_orphans(r, q, &call->n))
                return;
        call->request = r;
        call->n_known = call->n;
        if (call->n == 0) {
                answer_join(call, /* results= */ NULL);
                return;
        }
        ids = new (uint64_t, call->n);
        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < call->n; i++)
                ids[i] = q->partition[i]->partition_id;
        if (!join_admit(r, call, ids, handle_group_join))
                return;
        if (call->n == 0) {
                answer_join(call, /* results= */ NULL);
                return;
        }

        if (q->settings)
                settings = (struct group_settings){
                        .lease_ms = q->settings->lease_ms,
                        .tries = q->settings->tries,
                        .backoff_min_ms = q->settings->backoff_min_ms,
                        .backoff_max_ms = q->settings->backoff_max_ms,
                };
        /* A few bytes for a partition become many, until they are in the log. */
        request_recharge(r,
                         r->charged_bytes + q->n_partition * (strlen(q->group) + strlen(q->name) +
                                                              JOIN_BYTES));
        call->coordinator = c = call->shard->coordinator;
        join_log_starts(call);
        coordinator_ask(c, &call->ask, join_on_done);
        for (size_t i = 0; i < call->n; i++)
                group_write_join(
                        coordinator_write(c),
                        &(struct group_join){
                                .group = q->group,
                                .partition_id = q->partition[i]->partition_id,
                                .offset = q->partition[i]->offset,
                                .member = q->member,
                                .name = q->name,
                                .window = q->window > 0 ? q->partition[i]->window ?: q->window : 0,
                                .settings = settings,
                                .is_share = q->is_share,
                        });
        join_log_confirms(call);
        for (size_t i = 0; i < call->n; i++) /* join_sort_single() has reordered them */
                ids[i] = q->partition[i]->partition_id;
        (void) letter_reader_log(r->broker, call->shard, q, ids, call->n);
        join_log_settings(r->broker, call->shard, q->group, ids, call->n);
        (void) pauses_log(r->broker, call->shard, q->group, ids, call->n);
        join_note_members(TAKE_PTR(call));
}

/* ---- Settle ---- */

static_assert((int) SETTLE_ACK == (int) OUTCOME_ACK &&
                      (int) SETTLE_RELEASE == (int) OUTCOME_RELEASE &&
                      (int) SETTLE_NACK == (int) OUTCOME_NACK &&
                      (int) SETTLE_REJECT == (int) OUTCOME_REJECT,
              "the wire has the numbers of the log");

/* Fills answer->cancelled, which the caller frees. Without memory, a later extension reports the rest. */
static void list_cancelled(const struct group_call *call,
                           Drmq__Proto__GroupSettleResponse *answer) {
        const struct settle_row *rows = (const void *) call->request->frame.table.data;
        size_t n_allocated = 0;

        for (size_t i = 0; i < call->n; i++) {
                const struct group *g =
                        rows[i].kind == SETTLE_EXTEND &&
                                        le32_get(call->results[i].error) == DRMQ_ERROR_NONE
                                ? groups_find_id(&call->shard->state->groups,
                                                 le64_get(rows[i].group_id))
                                : NULL;
                struct offsets *marks = g ? jobs_marks(g, MARK_CANCELLED) : NULL;
                uint64_t at = le64_get(rows[i].first_offset);

                while (marks && (at = offsets_next(marks, at)) <= le64_get(rows[i].last_offset) &&
                       answer->n_cancelled / 2 < CANCELLED_MAX &&
                       grow(answer->cancelled, n_allocated, answer->n_cancelled + 2)) {
                        answer->cancelled[answer->n_cancelled++] = g->partition->id;
                        answer->cancelled[answer->n_cancelled++] = at++;
                }
        }
}

static void settle_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        Drmq__Proto__GroupSettleResponse answer = DRMQ__PROTO__GROUP_SETTLE_RESPONSE__INIT;
        size_t k = 0;

        if (error < 0) {
                group_call_fail(call, error);
                return;
        }
        answer.has_reason = call->has_reason;
        answer.warning = call->warning ?: answer.warning;
        /* Those that were not logged have their results. */
        for (size_t i = 0; i < call->n; i++)
                if (le32_get(call->results[i].error) == _DRMQ_ERROR_MAX)
                        call->results[i].error = le32_of(result_error(results[k++]));
        list_cancelled(call, &answer);
        request_answer(
                call->request, &answer, call->results, call->n * sizeof(call->results[0]), NULL, 0);
        mem_free(answer.cancelled);
}

/* Who knows its token has it: it need not be sent again, by whoever leads now. */
static void note_held(struct lease *l, uint64_t first, uint64_t last) {
        uint64_t next, next_last;

        if (lease_next_run(l, &next, &next_last) && next >= first && next <= last)
                lease_sent(l, MIN(last, l->last));
}

/* Where a leader comes again, who had nothing to ask for meanwhile knows nothing of it, and says what he always did:
 * so he is back. He joins when he wants more. */
static void note_back(struct coordinator *c, struct member *m, struct conn *conn) {
        if (conn && !m->owner && !m->joining && !m->has_departed)
                (void) coordinator_seat(c, m, conn); /* without memory: with the next one */
}

static enum drmq_error extend(struct coordinator *c,
                              const struct shard *s,
                              const struct settle_row *row,
                              struct conn *conn) {
        const struct group *g = groups_find_id(&s->state->groups, le64_get(row->group_id));
        uint64_t last = le64_get(row->last_offset);
        enum drmq_error error = DRMQ_ERROR_STALE_LEASE;

        if (!g)
                return DRMQ_ERROR_UNKNOWN_GROUP;
        if (le32_get(row->n_resets) != g->n_resets)
                return error;
        for (uint64_t at = le64_get(row->first_offset); at <= last;) {
                struct map_node *n = map_find_ge(&g->leases, &at);
                struct lease *l = group_lease(g, at);

                if (!l && n)
                        l = CONTAINER_OF(n, struct lease, by_offset);
                if (!l || l->first > last)
                        break;
                if (l->delivery == le32_get(row->delivery)) {
                        coordinator_extend(c, l);
                        note_back(c, l->member, conn);
                        note_held(l, le64_get(row->first_offset), last);
                        error = DRMQ_ERROR_NONE;
                }
                at = l->last + 1;
        }
        return error;
}

bool settle_row_is_valid(const struct settle_row *row) {
        uint64_t first = le64_get(row->first_offset), last = le64_get(row->last_offset);

        return row->kind > 0 && row->kind < _SETTLE_KIND_MAX && first <= last && last < OFFSET_MAX;
}

static enum group_outcome outcome_of(enum settle_kind kind) {
        return kind == SETTLE_ABANDON  ? OUTCOME_ABANDON
               : kind == SETTLE_DELETE ? OUTCOME_DELETE
               : kind == SETTLE_SNOOZE ? OUTCOME_SNOOZE
                                       : (enum group_outcome) kind;
}

static bool counts_for_batches(const struct shard *s, const struct settle_row *row) {
        return (row->kind == SETTLE_ACK || row->kind == SETTLE_DELETE) &&
               tallies_have_partition(s->state, le64_get(row->partition_id));
}

void settle_row_write(const struct shard *s, struct byte_writer *w, const struct settle_row *row) {
        group_write_settle(w,
                           &(struct group_settle){
                                   .outcome = outcome_of(row->kind),
                                   .group_id = le64_get(row->group_id),
                                   .n_resets = le32_get(row->n_resets),
                                   .first = le64_get(row->first_offset),
                                   .last = le64_get(row->last_offset),
                                   .delivery = le32_get(row->delivery),
                                   .delay_ms = le32_get(row->delay_ms),
                                   .counts_for_batches = counts_for_batches(s, row),
                           });
}

/* How many leases a row may meet. */
static uint64_t settle_row_steps(const struct shard *s, const struct settle_row *row) {
        const struct group *g = groups_find_id(&s->state->groups, le64_get(row->group_id));

        return MIN(le64_get(row->last_offset) - le64_get(row->first_offset),
                   g ? g->leases.n_nodes : 0) +
               1;
}

/* The shard that the rows are of. What is said of a deleted topic is in no other's way, unless there is
 * nothing else. Return: NULL: it is answered, or waits. */
static struct shard *
settle_route(struct request *r, const struct settle_row *rows, size_t n, bool *ret_has_orphans) {
        struct shard *s = NULL, *first = NULL;
        uint64_t id = 0;

        for (size_t i = 0; i < n; i++) {
                if (!settle_row_is_valid(rows + i)) {
                        request_fail(
                                r,
                                DRMQ_ERROR_MALFORMED,
                                "The request to acknowledge, nack or extend leases is malformed");
                        return NULL;
                }
                if (i > 0 && le64_get(rows[i].partition_id) == id)
                        continue;
                id = le64_get(rows[i].partition_id);
                if (is_orphaned(r, id)) {
                        if (request_await_metadata(r, handle_group_settle))
                                return NULL;
                        *ret_has_orphans = true;
                        continue;
                }
                if (!group_route(r, &id, 1, handle_group_settle, &s))
                        return NULL;
                if (first && first != s) {
                        request_fail(r,
                                     DRMQ_ERROR_ACROSS_SHARDS,
                                     "A request to acknowledge, nack or extend leases may not "
                                     "span shards");
                        return NULL;
                }
                first = s;
        }
        if (!first)
                (void) group_route(r, &id, 1, handle_group_settle, &s); /* says so */
        return first;
}

void handle_group_settle(struct request *r) {
        _cleanup_(settle_reports_done) struct settle_reports reports = {};
        _cleanup_(settle_delays_done) struct settle_delays delays = {};
        const struct settle_row *rows = (const void *) r->frame.table.data;
        const size_t n = r->frame.table.size / sizeof(*rows);
        struct coordinator *c;
        struct group_call *call;
        bool has_orphans = false;
        uint64_t n_steps = 0;
        struct shard *s;

        if (r->frame.table.size % sizeof(*rows) != 0 || n == 0 || n > SETTLE_ROWS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_MALFORMED,
                             "The request to acknowledge, nack or extend leases is malformed");
                return;
        }
        s = settle_route(r, rows, n, &has_orphans);
        if (!s || !settle_reports_init(&reports, r) ||
            !settle_delays_fit(&delays, r, s, reports.is_declined))
                return;

        for (size_t i = 0; i < n; i++)
                n_steps += settle_row_steps(s, rows + i);
        if (n_steps > SETTLE_STEPS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "The request acknowledges, nacks or extends too many leases");
                return;
        }

        call = mem_alloc0(sizeof(*call) + n * sizeof(call->results[0]));
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        call->request = r;
        call->shard = s;
        call->coordinator = c = s->coordinator;
        call->n = call->n_allocated = n;
        call->has_reason = reports.has_reason;
        call->warning = TAKE_PTR(delays.warning);
        settle_reports_disable_breakers(&reports, s, rows, n);
        coordinator_ask(c, &call->ask, settle_on_done);
        /* The reports must be in the entry of the rows, so they follow the ask, which then skips their results. */
        run_reports_log(r->broker,
                        s,
                        /* w= */ NULL,
                        rows,
                        n,
                        reports.message ? reports.message->runs : NULL,
                        reports.message ? reports.message->n_runs : 0);
        coordinator_skip_results(c, &call->ask);
        for (size_t i = 0; i < n; i++) {
                if (has_orphans && is_orphaned(r, le64_get(rows[i].partition_id))) {
                        call->results[i].error = le32_of(DRMQ_ERROR_UNKNOWN_PARTITION);
                        continue;
                }
                if (rows[i].kind == SETTLE_EXTEND) {
                        call->results[i].error = le32_of(extend(c, s, rows + i, r->conn));
                        if (settle_reports_write_start(&reports, s, rows + i))
                                call->results[i].error = le32_of(_DRMQ_ERROR_MAX);
                        continue;
                }
                call->results[i].error = le32_of(_DRMQ_ERROR_MAX); /* its result follows */
                if (delays.rows && rows[i].kind == SETTLE_SNOOZE &&
                    delays.rows[i].kind == SETTLE_REJECT)
                        settle_row_write_with_reason(s, delays.rows + i, SNOOZE_TOO_LATE);
                else
                        settle_reports_write_row(&reports, s, (delays.rows ?: rows) + i);
        }
}

/* ---- Leave ---- */

static void leave_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        Drmq__Proto__GroupLeaveResponse answer = DRMQ__PROTO__GROUP_LEAVE_RESPONSE__INIT;

        (void) results; /* who was no member is none */
        if (error < 0) {
                group_call_fail(call, error);
                return;
        }
        if (call->request->conn)
                seats_forget_absent(&call->request->conn->seats, call->n);
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

/* What it was sent others may settle, for the whole time of a lease from now on. */
static void leave_leases(struct coordinator *c, const struct group *g, uint64_t member) {
        struct member *m = group_find_member(g, member);

        if (!m)
                return;
        coordinator_recall(c, m, /* is_all= */ false);
        LIST_FOREACH(&m->leases, l, struct lease, of_member)
                coordinator_extend(c, l);
}

/* As settle_route(): what was deleted is left out, unless there is nothing else. Return: false: it
 * waits. */
static bool leave_drop_orphans(struct request *r, Drmq__Proto__GroupLeaveRequest *q) {
        size_t n = 0;

        for (size_t i = 0; i < q->n_partition_id; i++)
                if (!is_orphaned(r, q->partition_id[i]))
                        q->partition_id[n++] = q->partition_id[i];
                else if (request_await_metadata(r, handle_group_leave))
                        return false;
        if (n > 0)
                q->n_partition_id = n;
        return true;
}

void handle_group_leave(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupLeaveRequest *q = NULL;
        struct group_call *call;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__group_leave_request__descriptor, (void **) &q))
                return;
        if (q->n_partition_id == 0 || q->n_partition_id > JOIN_PARTITIONS_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The leave request is malformed");
                return;
        }
        if (!leave_drop_orphans(r, q) ||
            (q->keeps_leases && request_repeats_partition(r, q->partition_id, q->n_partition_id)) ||
            !group_route(r, q->partition_id, q->n_partition_id, handle_group_leave, &s))
                return;
        call = new0(struct group_call, 1);
        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        call->request = r;
        call->shard = s;
        call->coordinator = s->coordinator;
        call->n = q->n_partition_id;
        coordinator_ask(s->coordinator, &call->ask, leave_on_done);
        for (size_t i = 0; i < q->n_partition_id; i++) {
                const struct group *g =
                        groups_find(&s->state->groups, q->partition_id[i], q->group);

                if (!g)
                        continue;
                if (q->keeps_leases)
                        leave_leases(s->coordinator, g, q->member);
                group_write_leave(coordinator_write(s->coordinator),
                                  g->id,
                                  q->member,
                                  q->keeps_leases ? LEAVE_DEPARTED : LEAVE_CLEAN);
        }
}
