/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What people ask of groups, and tell them to do: who leads the shard answers.
 *
 * An answer is one step of the event loop, and has no more than ROWS_MAX groups and members; where there
 * are more, it says where to go on.
 */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/filter.h"
#include "drmqd/core/groups/ages.h"
#include "drmqd/core/groups/dead-letter.h"
#include "drmqd/core/groups/pauses.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/groups/workers.h"
#include "drmqd/core/service/receivers.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-policy.h"
#include "drmqd/core/shard/lag.h"
#include "drmqd/core/service/groups/group-starts.h"
#include "state/groups/leases/attempts.h"
#include "state/groups/jobs/roles.h"
#include "state/groups/dispatch/group-keys.h"

#define ROWS_MAX 4096u
/* The last page also has the partitions without a committed offset. */
#define POSITIONS_MAX ((size_t) 2 * ROWS_MAX)
/* Groups that are looked at for one answer. */
#define LOOKED_AT_MAX 65536u
#define LEASES_PER_GROUP_MAX 1024u
#define CHANGE_PARTITIONS_MAX 65536u
/* For the size limit of a page (ROWS_MAX), this many keys of workers count as one row. */
constexpr size_t KEYS_PER_ROW = 8;
/* The cursor of the awaited groups is this plus a partition id, so it is above all ids of groups. */
constexpr uint64_t AWAITED_CURSOR = UINT64_C(1) << 63;

/* ---- Status ---- */

struct group_row {
        Drmq__Proto__GroupStatus status;
        Drmq__Proto__GroupSettings settings;
        size_t first_member; /* in listing.members */
        struct worker_set workers;
        char *awaited_name;
};

struct listing {
        struct broker *broker;
        const struct shard *shard;
        usec_t now;
        const Drmq__Proto__GroupsRequest *query;
        struct ages *ages; /* NULL unless they are wanted */
        struct group_row *rows;
        size_t n_rows, n_rows_allocated;
        Drmq__Proto__GroupMember *members;
        size_t n_members, n_members_allocated;
        Drmq__Proto__GroupPosition *positions;
        size_t n_positions, n_positions_allocated;
        void **pointers; /* to these */
        bool lacks_memory;
        Drmq__Proto__GroupLease *leases, **lease_pointers;
        size_t n_leases, n_leases_allocated;
        /* n_keys counts the keys of workers. last_with_keys is the index of the last row that lists
         * any. */
        size_t n_keys, last_with_keys;
};

static void listing_done(struct listing *l) {
        for (size_t i = 0; i < l->n_rows; i++) {
                worker_set_done(&l->rows[i].workers);
                mem_free(l->rows[i].awaited_name);
        }
        mem_free(l->rows);
        mem_free(l->members);
        mem_free(l->positions);
        mem_free(l->pointers);
        mem_free(l->leases);
        mem_free(l->lease_pointers);
}

static bool listing_is_full(const struct listing *l) {
        return l->n_rows + l->n_members + l->n_leases + l->n_keys / KEYS_PER_ROW >= ROWS_MAX;
}

static int listing_add_member(struct listing *l, const struct member *m) {
        const struct lease *oldest = list_first(&m->leases, struct lease, of_member);
        Drmq__Proto__GroupMember *row;

        if (!grow(l->members, l->n_members_allocated, l->n_members + 1))
                return -ENOMEM;
        row = l->members + l->n_members++;
        drmq__proto__group_member__init(row);
        row->member = m->id;
        row->name = m->name;
        row->window = m->window;
        row->n_leased = m->n_leased;
        row->is_connected = m->owner != NULL;
        row->lacks_corrupt =
                m->has_met_corruption || (m->group->corrupt_end > m->group->first_offset &&
                                          !offsets_has(&m->group->done, m->group->corrupt_end - 1));
        if (oldest) {
                row->oldest_usec = usec_sub(l->now, oldest->begun_usec);
                row->oldest_offset = offsets_next_gap(&m->group->done, oldest->first);
        }
        return 0;
}

/* Receivers are listed after the members, as far as their page has room. */
static int listing_add_receiver(const struct receiver *q, void *userdata) {
        struct listing *l = userdata;
        Drmq__Proto__GroupMember *row;

        if (listing_is_full(l))
                return 1;
        if (!grow(l->members, l->n_members_allocated, l->n_members + 1))
                return -ENOMEM;
        row = l->members + l->n_members++;
        drmq__proto__group_member__init(row);
        row->member = q->member;
        row->name = (char *) q->name;
        row->window = q->window;
        row->is_connected = true;
        return 0;
}

static bool
is_same_queue(const struct listing *l, const struct group_row *a, const struct group_row *b) {
        const struct state *metadata = broker_metadata_state(l->broker);
        const struct topic_partition *x = state_topic_partition(metadata, a->status.partition_id);
        const struct topic_partition *y = state_topic_partition(metadata, b->status.partition_id);

        return x && y && x->topic == y->topic && streq(a->status.group, b->status.group);
}

static int listing_add_workers(struct listing *l, struct group_row *row, const struct group *g) {
        const struct group_row *last = l->rows + l->last_with_keys;
        struct worker_set *set = &row->workers;

        if (workers_find(l->shard, g, set) < 0)
                return -ENOMEM;
        /* Keys that are omitted from the response count too, to limit the work for one page. */
        l->n_keys += set->n;
        if (set->n == 0 ||
            (last != row && last->workers.n == set->n && is_same_queue(l, last, row) &&
             memcmp(last->workers.keys, set->keys, set->n * sizeof(*set->keys)) == 0))
                return 0;
        l->last_with_keys = (size_t) (row - l->rows);
        row->status.worker = set->keys;
        row->status.n_worker = set->n;
        return 0;
}

static int listing_add_group(struct listing *l, struct group *g) {
        const struct job_counts counts = shard_job_counts(l->shard, g);
        struct group_row *row;
        uint64_t n_unfinished, first_ready, last_ready;

        if (!grow(l->rows, l->n_rows_allocated, l->n_rows + 1))
                return -ENOMEM;
        row = l->rows + l->n_rows++;
        *row = (struct group_row){ .first_member = l->n_members };
        drmq__proto__group_settings__init(&row->settings);
        row->settings.lease_ms = g->settings.lease_ms;
        row->settings.tries = g->settings.tries;
        row->settings.backoff_min_ms = g->settings.backoff_min_ms;
        row->settings.backoff_max_ms = g->settings.backoff_max_ms;
        drmq__proto__group_status__init(&row->status);
        row->status.group = g->name;
        row->status.partition_id = g->partition->id;
        row->status.group_id = g->id;
        row->status.n_resets = g->n_resets;
        row->status.is_paused = group_is_paused(g);
        row->status.why_paused = (char *) group_why_paused(g);
        row->status.first_offset = g->first_offset;
        row->status.next_offset = g->next_offset;
        row->status.end_offset = g->partition->next_offset;
        if (g->next_offset > g->first_offset)
                row->status.n_done = offsets_count(&g->done, g->first_offset, g->next_offset - 1);
        n_unfinished = row->status.end_offset - g->first_offset - row->status.n_done;
        row->status.n_gone = n_unfinished - MIN(n_unfinished, job_counts_sum(&counts));
        row->status.n_leased = g->n_leased;
        row->status.n_waiting = g->n_waiting[WAITING_READY];
        /* Such a group has moved past its whole backlog, which must not look like redeliveries. */
        if (!group_moves_ahead(g))
                row->status.n_waiting += group_n_due(g);
        else if (group_next_ready(g, g->first_offset, &first_ready, &last_ready))
                row->status.next_offset = first_ready;
        row->status.n_delayed = counts.n_delayed + counts.n_retrying;
        row->status.n_retrying = counts.n_retrying;
        row->status.n_unstable = counts.n_unstable;
        row->status.is_ordinary = group_is_ordinary(g);
        if (l->ages && counts.n_ready > 0)
                row->status.oldest_due_ms = ages_of_group_ms(l->ages, g);
        row->status.n_dying = g->n_waiting[WAITING_DYING];
        if (row->status.n_dying > 0 &&
            dead_letters_mirror(
                    coordinator_dead_letters(l->shard->coordinator), g->name, g->partition->id))
                row->status.why_dying =
                        (char *) "the dead-letter topic is a mirror until drmqctl mirrors promote";
        else if (row->status.n_dying > 0 && redrive_is_denied(l->broker, g))
                row->status.why_dying =
                        (char *) "the user who set the RedrivePolicy has lost the rights for it; set it again";
        else if (g->lacks_topic && row->status.n_dying > 0)
                row->status.why_dying =
                        (char *) "the partition limit is reached (limits.partitions)";
        row->status.n_acked = g->n_acked;
        row->status.n_redelivered = g->n_redelivered;
        row->status.n_dead = g->n_dead;
        row->status.n_expired = g->n_expired;
        row->status.n_lost = g->n_lost;
        row->status.n_members = g->members.n_nodes + receivers_count(l->shard, g);
        return l->query->workers ? listing_add_workers(l, row, g) : 0;
}

/* A group and its members from @from_member on. Return: 0; 1 there are more, from *ret_next on; -ENOMEM. */
static int listing_add(struct listing *l,
                       struct group *g,
                       bool with_members,
                       uint64_t from_member,
                       uint64_t *ret_next) {
        struct map_node *n = with_members ? map_find_ge(&g->members, &from_member) : NULL;
        int r;

        r = listing_add_group(l, g);
        for (; r >= 0 && n; n = map_next(n)) {
                const struct member *m = CONTAINER_OF(n, struct member, by_id);

                if (listing_is_full(l)) {
                        *ret_next = m->id;
                        return 1;
                }
                r = listing_add_member(l, m);
        }
        if (r >= 0 && with_members)
                r = MIN(receivers_visit(l->shard, g, listing_add_receiver, l), 0);
        return r;
}

/* Adds the leases with the lowest offsets, which are the ones that hold the group back. */
static int listing_add_leases(struct listing *l, struct group *g, uint32_t n_max) {
        struct map_node *n = map_first(&g->leases);

        for (uint32_t i = 0; n && i < MIN(n_max, LEASES_PER_GROUP_MAX); i++, n = map_next(n)) {
                const struct lease *lease = CONTAINER_OF(n, struct lease, by_offset);
                Drmq__Proto__GroupLease *row;

                if (!grow(l->leases, l->n_leases_allocated, l->n_leases + 1))
                        return -ENOMEM;
                row = l->leases + l->n_leases++;
                drmq__proto__group_lease__init(row);
                row->partition_id = g->partition->id;
                row->first_offset = offsets_next_gap(&g->done, MAX(lease->first, g->first_offset));
                row->last_offset = lease->last;
                row->n_messages = lease->n_held;
                row->member = lease->member->id;
                row->member_name = lease->member->name;
                row->delivery = lease->delivery;
                row->n_failures = lease->n_failures;
                row->has_deadline = !list_is_empty(&lease->by_deadline);
                if (row->has_deadline)
                        row->left_usec = usec_sub(lease->deadline_usec, l->now);
        }
        return 0;
}

/* Returns the group with the lowest id from @id on that the request may ask for, or NULL. */
static struct group *
next_candidate(const struct groups *gs, const Drmq__Proto__GroupsRequest *q, uint64_t id) {
        struct map_node *n;

        if (q->group[0] && q->partition_id != 0) {
                struct group *g = groups_find(gs, q->partition_id, q->group);

                return g && g->id >= id ? g : NULL;
        }
        if (q->group[0])
                return group_next_named(gs, q->group, id);
        n = map_find_ge(&gs->by_id, &id);
        return n ? CONTAINER_OF(n, struct group, by_id) : NULL;
}

/* Return: 0; -ENOMEM. */
static int listing_gather(struct listing *l,
                          const Drmq__Proto__GroupsRequest *q,
                          Drmq__Proto__GroupsResponse *answer) {
        const struct groups *gs = &l->shard->state->groups;
        struct group *g = next_candidate(gs, q, q->from_group_id);
        int r = 0;

        answer->has_leases = q->max_leases > 0;
        for (size_t i = 0; g; i++, g = next_candidate(gs, q, g->id + 1)) {
                if (i == LOOKED_AT_MAX || listing_is_full(l)) {
                        answer->next_group_id = g->id;
                        return 0;
                }
                if (q->partition_id != 0 && q->partition_id != g->partition->id)
                        continue;
                r = listing_add(l,
                                g,
                                q->members,
                                g->id == q->from_group_id ? q->from_member : 0,
                                &answer->next_member);
                if (r == 0)
                        r = listing_add_leases(l, g, q->max_leases);
                if (r > 0)
                        answer->next_group_id = g->id;
                if (r != 0)
                        return MIN(r, 0);
        }
        return 0;
}

/* Adds the partitions that await their workers (groups/awaited.h). Return: 0; -ENOMEM. */
static int listing_gather_awaited(struct listing *l, Drmq__Proto__GroupsResponse *answer) {
        const Drmq__Proto__GroupsRequest *q = l->query;
        const uint64_t from = q->from_group_id - MIN(q->from_group_id, AWAITED_CURSOR);
        struct map_node *n = map_find_ge(&l->shard->state->partitions, &from);

        for (size_t i = 0; n; i++, n = map_next(n)) {
                struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                struct group_row *row;
                struct awaiting a;
                struct group g;

                if (i == LOOKED_AT_MAX || listing_is_full(l)) {
                        answer->next_group_id = AWAITED_CURSOR + p->id;
                        return 0;
                }
                if (!awaited_group(l->broker, l->shard, p, &a, &g) ||
                    (q->group[0] && !streq(q->group, a.name)) ||
                    (q->partition_id != 0 && q->partition_id != p->id))
                        continue;
                if (listing_add_group(l, &g) < 0)
                        return -ENOMEM;
                row = l->rows + l->n_rows - 1;
                row->status.group = row->awaited_name = mem_strdup(a.name);
                if (!row->awaited_name)
                        return -ENOMEM;
                row->status.is_assumed = a.is_assumed;
                if (pauses_cover_awaited(broker_metadata_state(l->broker), &a))
                        g.pause = GROUP_PAUSED;
                row->status.is_paused = group_is_paused(&g);
                row->status.why_paused = (char *) group_why_paused(&g);
        }
        return 0;
}

static int listing_gather_groups(struct listing *l, Drmq__Proto__GroupsResponse *answer) {
        const int r = listing_gather(l, l->query, answer);

        answer->has_workers = l->query->workers;
        return r < 0 || !l->query->awaited || answer->next_group_id != 0
                       ? r
                       : listing_gather_awaited(l, answer);
}

static int listing_point(struct listing *l, Drmq__Proto__GroupsResponse *answer) {
        void **members;

        l->pointers = new (void *, l->n_rows + l->n_members + 1);
        if (!l->pointers)
                return -ENOMEM;
        members = l->pointers + l->n_rows;
        for (size_t i = 0; i < l->n_members; i++)
                members[i] = l->members + i;
        for (size_t i = 0; i < l->n_rows; i++) {
                struct group_row *row = l->rows + i;
                size_t end = i + 1 < l->n_rows ? row[1].first_member : l->n_members;

                row->status.settings = &row->settings;
                row->status.member_row = (Drmq__Proto__GroupMember **) members + row->first_member;
                row->status.n_member_row = end - row->first_member;
                l->pointers[i] = &row->status;
        }
        answer->group = (Drmq__Proto__GroupStatus **) l->pointers;
        answer->n_group = l->n_rows;

        l->lease_pointers = new (Drmq__Proto__GroupLease *, l->n_leases + 1);
        if (!l->lease_pointers)
                return -ENOMEM;
        for (size_t i = 0; i < l->n_leases; i++)
                l->lease_pointers[i] = l->leases + i;
        answer->lease = l->lease_pointers;
        answer->n_lease = l->n_leases;
        return 0;
}

/* The next page begins at @n. Its cursor must not name a group that is hidden from @c, which is NULL for
 * another node. */
static void
set_next_position(Drmq__Proto__GroupsResponse *answer, struct conn *c, struct map_node *n) {
        const uint64_t partition_id = CONTAINER_OF(n, struct position, by_key)->partition_id;

        for (; n; n = map_next(n)) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                if (p->partition_id != partition_id) {
                        answer->next_partition_id = p->partition_id;
                        return;
                }
                if (!c || filter_shows_group(c, p->group, p->partition_id)) {
                        answer->next_partition_id = p->partition_id;
                        answer->next_group = p->group;
                        return;
                }
        }
}

/* Returns the new row; NULL if the request does not ask for it, or if memory has run out. */
static Drmq__Proto__GroupPosition *
listing_add_position(struct listing *l, const char *group, uint64_t partition_id, uint64_t offset) {
        const struct partition *p = state_partition(l->shard->state, partition_id);
        const Drmq__Proto__GroupsRequest *q = l->query;
        Drmq__Proto__GroupPosition *row;

        if ((q->group[0] && !streq(q->group, group)) ||
            (q->partition_id != 0 && q->partition_id != partition_id))
                return NULL;
        if (!grow(l->positions, l->n_positions_allocated, l->n_positions + 1)) {
                l->lacks_memory = true;
                return NULL;
        }
        row = l->positions + l->n_positions++;
        drmq__proto__group_position__init(row);
        row->group = (char *) group;
        row->partition_id = partition_id;
        row->offset = offset;
        row->end_offset = p ? p->next_offset : offset;
        if (row->end_offset > offset)
                row->n_gone = row->end_offset - offset - shard_offset_lag(l->shard, p, offset);
        if (l->ages && row->end_offset > offset + row->n_gone)
                row->oldest_due_ms = ages_of_offset_ms(l->ages, group, p, offset);
        return row;
}

static void
listing_add_uncommitted(const char *group, uint64_t partition_id, bool is_kafka, void *userdata) {
        struct listing *l = userdata;
        const struct partition *p = state_partition(l->shard->state, partition_id);
        const uint64_t offset = p ? starts_of_uncommitted(l->broker, p, group, is_kafka) : 0;
        Drmq__Proto__GroupPosition *row =
                l->n_positions < POSITIONS_MAX
                        ? listing_add_position(l, group, partition_id, offset)
                        : nullptr;

        if (row)
                row->is_uncommitted = true;
}

static bool listing_wants_partition(const struct listing *l, uint64_t partition_id) {
        return l->query->partition_id == 0 || l->query->partition_id == partition_id;
}

static void listing_add_positions_of_group(struct listing *l, Drmq__Proto__GroupsResponse *answer) {
        const Drmq__Proto__GroupsRequest *q = l->query;
        const struct state *s = l->shard->state;
        /* Skip the cursor's partition if the cursor is already past this group's row there. A
         * cursor from a node of 0.10.0 can be. */
        const uint64_t first = q->from_partition_id + (strcmp(q->from_group, q->group) > 0);

        for (const struct position *p =
                     state_group_position_from(s, q->group, MAX(first, q->partition_id));
             p && listing_wants_partition(l, p->partition_id);
             p = state_group_position_from(s, q->group, p->partition_id + 1)) {
                if (l->n_positions == ROWS_MAX) {
                        answer->next_partition_id = p->partition_id;
                        return;
                }
                (void) listing_add_position(l, p->group, p->partition_id, p->offset);
        }
}

static void
listing_add_all_positions(struct listing *l, struct conn *c, Drmq__Proto__GroupsResponse *answer) {
        const Drmq__Proto__GroupsRequest *q = l->query;
        const struct state *s = l->shard->state;

        for (struct map_node *n =
                     q->partition_id > q->from_partition_id
                             ? state_position_from(s, q->partition_id, "")
                             : state_position_from(s, q->from_partition_id, q->from_group);
             n;
             n = map_next(n)) {
                const struct position *p = CONTAINER_OF(n, struct position, by_key);

                if (!listing_wants_partition(l, p->partition_id))
                        return;
                if (l->n_positions == ROWS_MAX) {
                        set_next_position(answer, c, n);
                        return;
                }
                (void) listing_add_position(l, p->group, p->partition_id, p->offset);
        }
}

/* The positions that groups have committed in single mode. Return: 0; -ENOMEM. */
static int listing_gather_positions(struct listing *l,
                                    struct request *r,
                                    Drmq__Proto__GroupsResponse *answer) {
        if (l->query->group[0])
                listing_add_positions_of_group(l, answer);
        else
                listing_add_all_positions(l, r->conn, answer);
        if (l->ages && answer->next_partition_id == 0)
                each_uncommitted(r->broker, l->shard, l->query->group, listing_add_uncommitted, l);

        l->pointers = new(void *, l->n_positions + 1);
        if (!l->pointers || l->lacks_memory)
                return -ENOMEM;
        for (size_t i = 0; i < l->n_positions; i++)
                l->pointers[i] = l->positions + i;
        answer->position = (Drmq__Proto__GroupPosition **) l->pointers;
        answer->n_position = l->n_positions;
        return 0;
}

struct deferred_listing {
        struct ages_waiter waiter;
        struct request *request;
};

static void list_groups(struct request *r, bool may_wait);

static void on_ages(struct ages_waiter *w, int error) {
        _cleanup_(mem_freep) struct deferred_listing *d =
                CONTAINER_OF(w, struct deferred_listing, waiter);

        if (error < 0)
                request_fail(d->request, DRMQ_ERROR_NOT_LEADER, "The shard has left this node");
        else
                list_groups(d->request, /* may_wait= */ false);
}

/* Returns true if the listing will be made again, when its ages have been read. */
static bool await_ages(struct request *r, struct ages *ages) {
        struct deferred_listing *d =
                ages && ages_are_pending(ages) ? new (struct deferred_listing, 1) : NULL;

        if (!d)
                return false;
        *d = (struct deferred_listing){ .waiter.on_done = on_ages, .request = r };
        ages_wait(ages, &d->waiter);
        return true;
}

static void list_groups(struct request *r, bool may_wait) {
        _cleanup_(message_freep) Drmq__Proto__GroupsRequest *q = NULL;
        Drmq__Proto__GroupsResponse answer = DRMQ__PROTO__GROUPS_RESPONSE__INIT;
        _cleanup_(listing_done) struct listing l = { .broker = r->broker,
                                                     .now = io_now(r->broker->io) };
        enum drmq_error error = DRMQ_ERROR_NOT_LEADER;

        if (!request_unpack(r, &drmq__proto__groups_request__descriptor, (void **) &q))
                return;
        l.shard = broker_find_shard(r->broker, q->shard);
        if (l.shard)
                error = broker_refusal(r->broker, l.shard);
        if (error != DRMQ_ERROR_NONE) {
                request_fail_of(r,
                                q->shard,
                                error,
                                "Shard %" PRIu64 ": %s",
                                q->shard,
                                drmq_error_text(error));
                return;
        }
        /* Who was stopped for a while may lead no more. */
        if (may_wait && request_await(r, AWAITED_SHARDS, &q->shard, 1, handle_groups))
                return;

        l.query = q;
        l.ages = q->ages && l.shard->coordinator ? coordinator_ages(l.shard->coordinator) : NULL;
        answer.has_ages = q->ages;
        if (q->positions ? listing_gather_positions(&l, r, &answer) < 0
                         : listing_gather_groups(&l, &answer) < 0 || listing_point(&l, &answer) < 0)
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
        else if (!may_wait || !await_ages(r, l.ages))
                request_answer(r, &answer, NULL, 0, NULL, 0);
}

void handle_groups(struct request *r) {
        list_groups(r, /* may_wait= */ true);
}

/* ---- Change ---- */

static_assert((int) DRMQ__PROTO__GROUP_CHANGE__GROUP_PAUSE == (int) GROUP_CHANGE_PAUSE &&
                      (int) DRMQ__PROTO__GROUP_CHANGE__GROUP_RESUME == (int) GROUP_CHANGE_RESUME &&
                      (int) DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE == (int) GROUP_CHANGE_DELETE &&
                      (int) DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET == (int) GROUP_CHANGE_RESET &&
                      (int) DRMQ__PROTO__GROUP_CHANGE__GROUP_START == (int) GROUP_CHANGE_START,
              "the wire has the numbers of the log");

static void fail_unknown_group(struct request *r, const char *group) {
        request_fail(r,
                     DRMQ_ERROR_UNKNOWN_GROUP,
                     "Group %s does not exist on the requested partitions",
                     group);
}

static void change_on_done(struct group_ask *ask, int error, const uint8_t *results) {
        _cleanup_(group_call_freep) struct group_call *call =
                CONTAINER_OF(ask, struct group_call, ask);
        const Drmq__Proto__GroupChangeRequest *q = call->message;
        Drmq__Proto__GroupChangeResponse answer = DRMQ__PROTO__GROUP_CHANGE_RESPONSE__INIT;
        bool is_done = false;

        if (error < 0) {
                group_call_fail(call, error);
                return;
        }
        for (size_t i = 0; i < call->n; i++)
                is_done = is_done || results[i] == GROUP_DONE;
        if (!is_done) {
                fail_unknown_group(call->request, q->group);
                return;
        }
        /* Members of what is gone wait for nothing. */
        if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE)
                watches_wake_all(&call->shard->member_watches);
        request_answer(call->request, &answer, NULL, 0, NULL, 0);
}

/* Whether the group or the position that is meant has been deleted or reset since, and another is there: by this
 * very request, perhaps, which comes late once more, when its number is forgotten (state_has_done()). */
static bool is_past(const struct shard *s,
                    const Drmq__Proto__GroupChangeRequest *q,
                    const Drmq__Proto__GroupChangePartition *p) {
        const struct group *g = groups_find(&s->state->groups, p->partition_id, q->group);
        uint64_t offset;

        if (!g)
                return p->group_id > 0 && q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE &&
                       state_position(s->state, q->group, p->partition_id, &offset);
        if (p->group_id == 0)
                return p->is_position;
        return g->id > p->group_id || (g->id == p->group_id && g->n_resets > p->n_resets &&
                                       q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET);
}

/* What is past stands last then. Return: how many are not. */
static size_t change_sort_past(const struct shard *s, const Drmq__Proto__GroupChangeRequest *q) {
        size_t n = 0;

        for (size_t i = 0; i < q->n_partition; i++) {
                Drmq__Proto__GroupChangePartition *p = q->partition[i];

                if (is_past(s, q, p))
                        continue;
                q->partition[i] = q->partition[n];
                q->partition[n++] = p;
        }
        return n;
}

/* Return: whether the group is on one of the first @n partitions at least, or has a position to be deleted.
 * What is not there is not logged: a node that knows no groups could not read it. */
static bool
group_is_there(const struct shard *s, const Drmq__Proto__GroupChangeRequest *q, size_t n) {
        const bool is_delete = q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE;
        uint64_t offset;

        for (size_t i = 0; i < n; i++) {
                const uint64_t id = q->partition[i]->partition_id;

                if (groups_find(&s->state->groups, id, q->group) ||
                    q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_START ||
                    (is_delete && state_position(s->state, q->group, id, &offset)))
                        return true;
        }
        return false;
}

/* Returns false if the request is answered or deferred. */
static bool reset_is_allowed(struct request *r,
                             const struct shard *s,
                             const Drmq__Proto__GroupChangeRequest *q) {
        for (size_t i = 0; i < q->n_partition; i++) {
                const Drmq__Proto__GroupChangePartition *p = q->partition[i];

                if (!policy_forbids_offset(r->broker, p->partition_id, p->offset))
                        continue;
                if (request_await(r, AWAITED_SHARDS, &s->number, 1, handle_group_change))
                        return false;
                policy_log_offset(r->broker, q->group, p->partition_id, p->offset);
                request_fail(
                        r,
                        DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                        "Offset %" PRIu64 " is past the end of its partition, and the topic "
                        "deletes acknowledged messages. To skip all messages, reset to the end",
                        p->offset);
                return false;
        }
        return true;
}

void handle_group_change(struct request *r) {
        _cleanup_(group_call_freep) struct group_call *call = new0(struct group_call, 1);
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        Drmq__Proto__GroupChangeResponse done = DRMQ__PROTO__GROUP_CHANGE_RESPONSE__INIT;
        const Drmq__Proto__GroupChangeRequest *q;
        struct coordinator *c;
        struct shard *s;
        size_t n;

        if (!call) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        if (!request_unpack(r, &drmq__proto__group_change_request__descriptor, &call->message))
                return;
        q = call->message;
        if (q->n_partition == 0 || q->n_partition > CHANGE_PARTITIONS_MAX ||
            (unsigned) q->change > GROUP_CHANGE_START) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }
        ids = new (uint64_t, q->n_partition);
        if (!ids) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < q->n_partition; i++)
                ids[i] = q->partition[i]->partition_id;
        if (!group_route(r, ids, q->n_partition, handle_group_change, &call->shard))
                return;
        if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_START &&
            !group_may_start(r, call->shard, q, ids))
                return;
        call->n = change_sort_past(call->shard, q);
        /* What came behind it counts. */
        if (state_has_done(call->shard->state, q->call)) {
                request_answer(r, &done, NULL, 0, NULL, 0);
                return;
        }
        if (!group_is_there(call->shard, q, call->n)) {
                /* Who was stopped for a while may lead no more, and see what was there before. */
                if (request_await(r, AWAITED_SHARDS, &call->shard->number, 1, handle_group_change))
                        return;
                if (call->n == 0)
                        request_answer(r, &done, NULL, 0, NULL, 0);
                else
                        fail_unknown_group(r, q->group);
                return;
        }

        if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET &&
            !reset_is_allowed(r, call->shard, q))
                return;
        if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_DELETE &&
            declared_withdraw(r, q, call->n))
                return;

        call->request = r;
        s = call->shard;
        c = s->coordinator;
        n = call->n;
        coordinator_ask(c, &TAKE_PTR(call)->ask, change_on_done);
        for (size_t i = 0; i < n; i++)
                group_write_change(coordinator_write(c),
                                   (enum group_change) q->change,
                                   q->group,
                                   q->partition[i]->partition_id,
                                   q->partition[i]->offset);
        if (q->change == DRMQ__PROTO__GROUP_CHANGE__GROUP_START)
                (void) pauses_log(r->broker, s, q->group, ids, q->n_partition);
        if (q->call != 0)
                group_write_call(coordinator_write(c), q->call);
}

/* ---- Why ---- */

static void
explain_lease(const struct lease *l, usec_t now, Drmq__Proto__GroupWhyResponse *answer) {
        answer->delivery = l->delivery;
        answer->n_failures = l->n_failures;
        answer->member = l->member->id;
        answer->member_name = l->member->name;
        answer->left_usec = usec_sub(l->deadline_usec, now);
}

static void explain(struct shard *s,
                    struct group *g,
                    uint64_t offset,
                    usec_t now,
                    Drmq__Proto__GroupWhyResponse *answer) {
        const struct lease *l = group_lease(g, offset);
        const struct waiting *w = group_waiting(g, offset);
        const int64_t timer_ms = shard_timer_ms(s);
        int64_t due_ms = 0;

        answer->state = (char *) job_why(g, offset, shard_expiry_ms(s), &answer->last_offset);
        if (l && streq(answer->state, "leased"))
                explain_lease(l, now, answer);
        else if (w && !offsets_has(&g->done, offset)) {
                answer->delivery = w->n_deliveries;
                answer->n_failures = waiting_n_failures(w);
        }
        if (streq(answer->state, "delayed") || streq(answer->state, "backing-off"))
                due_ms =
                        w ? w->due_ms : delays_due_ms(&g->groups->delays, g->partition->id, offset);
        if (due_ms > timer_ms)
                answer->left_usec = (uint64_t) (due_ms - timer_ms) * USEC_PER_MSEC;
}

static const char *const throttle_names[] = {
        [THROTTLE_NONE] = "",
        [THROTTLE_RATE] = "rate",
        [THROTTLE_CONCURRENCY] = "concurrency",
        [THROTTLE_TOPIC_RATE] = "rate",
        [THROTTLE_TOPIC_CONCURRENCY] = "concurrency",
};

static void explain_order(struct group *g, uint64_t offset, Drmq__Proto__GroupWhyResponse *answer) {
        answer->priority = priority_of(g->partition, offset);
        answer->is_blocked = !streq(answer->state, "expired") &&
                             group_keys_find_blocker(g, offset, &answer->blocking_offset);
        answer->is_blocked_by_backlog =
                answer->is_blocked && offsets_has(group_keys_unread(g, answer->priority), offset);
        if (streq(answer->state, "new") || streq(answer->state, "waiting"))
                answer->n_higher = group_n_above_level(g, answer->priority);
}

void handle_group_why(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupWhyRequest *q = NULL;
        Drmq__Proto__GroupWhyResponse answer = DRMQ__PROTO__GROUP_WHY_RESPONSE__INIT;
        char last_error[FAILURE_SUMMARY_SIZE];
        enum group_throttle throttle;
        struct group *g;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__group_why_request__descriptor, (void **) &q))
                return;
        if (!group_route(r, &q->partition_id, 1, handle_group_why, &s) ||
            request_await(r, AWAITED_SHARDS, &s->number, 1, handle_group_why))
                return;
        g = groups_find(&s->state->groups, q->partition_id, q->group);
        if (!g) {
                fail_unknown_group(r, q->group);
                return;
        }

        explain(s, g, q->offset, io_now(r->broker->io), &answer);
        throttle = group_throttle_of(g, shard_timer_ms(s));
        answer.throttle = (char *) throttle_names[throttle];
        answer.is_queue_throttle = throttle >= THROTTLE_TOPIC_RATE;
        explain_order(g, q->offset, &answer);
        if (r->conn && filter_shows_content(r->conn, q->partition_id))
                answer.last_error = failures_text(g, q->offset, last_error);
        request_answer(r, &answer, NULL, 0, NULL, 0);
}
