/* SPDX-License-Identifier: Apache-2.0 */
/* From what is wanted to what is; invariants are those of drive.h. */
#include "drmqd/core/cluster/drive.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/node/slowness.h"
#include "drmqd/core/peer/endpoints.h"
#include "drmqd/core/repair/ship.h"
#include "drmqd/core/shard/shard-child.h"
#include "log/recovery.h"

/* While something is under way it is looked at again after this. */
#define LOOK_USEC (250 * USEC_PER_MSEC)
#define ASK_USEC (3 * USEC_PER_SEC)
/* So long nobody leads a shard, before the word of who leaves is enough that it has nothing of it. */
#define UNLED_USEC (5 * USEC_PER_SEC)
/* What a leader said of its shard holds for so long. */
#define VIEW_USEC (2 * USEC_PER_SEC)
/* A split pauses its partitions while it waits for a sync, so that is polled often. */
#define SYNC_POLL_USEC (5 * USEC_PER_MSEC)
/* A slow node whose transfer has failed tries again after this. */
#define FLEE_USEC (2 * USEC_PER_SEC)
/* A learner that lacks no more than this votes soon. */
#define CAUGHT_UP_ENTRIES 1000u
/* A message about more members than this names only the voters. */
#define LISTED_MEMBERS_MAX 16u

/* As its leader has it. */
struct view_member {
        uint64_t node_id;
        uint64_t incarnation;
        bool is_voter;
        bool is_heard;
};

/* Who votes in a shard by the word of some replica, which may not lead it. */
struct told {
        struct plan_node voter;
        usec_t usec; /* the last time; 0: nobody */
};

/* What the leader of a shard says of it. */
struct view {
        struct map_node by_number;
        uint64_t number;
        uint64_t term;
        usec_t heard_usec;
        usec_t changing_usec; /* when it said last that they are changing, and nothing else; 0: never */
        uint64_t n_changes;     /* cluster.n_changes when that was asked for */
        uint64_t members_index; /* 0: they are not committed, or it is not said */
        unsigned n_members;
        struct view_member members[RAFT_MEMBERS_MAX];
        struct told told[RAFT_MEMBERS_MAX];
        /* who leaves, and has nothing of it by its own word; 0: nobody */
        uint64_t without_id;
        uint64_t without_changes; /* cluster.n_changes when that was asked for first */
        usec_t without_usec;
        /* of a shard that we lead */
        uint64_t led_term;
        usec_t led_since_usec;
        usec_t given_usec;     /* it was handed to somebody last, because it has to go; 0: never */
        usec_t preferred_usec; /* when hand_over() last tried */
        usec_t drain_usec, drain_asked_usec; /* the deadline of is_drained(), and its last call */
        bool is_changing;
        uint64_t changed_index; /* of the members that a change was begun from last; 0: none was */
        struct departure *departure;
};

/* A node that is asked for what it leads. */
struct asked {
        struct list link;
        struct drive *drive;
        struct peer_call call;
        uint64_t n_changes;
};

/* A replica that comes or goes: what the disk has to do for it is done in a job, one at a time. */
struct replica {
        struct io_job job;
        struct datadir_change *change; /* NULL: none is under way */
        uint64_t number;
        bool goes;
        uint64_t term;           /* in which it was seen to be gone */
        bool is_put_off;         /* there was no room to note that it goes: it is here as it was */
        struct byte_writer body; /* what its log begins with */
        struct entry first;
        char *dir;
        struct recovered *recovered; /* in there */
        struct shard_child *child;   /* if it is split from a replica here */
        uint64_t parent;
};

/* One that was ours: its files are on their way out. */
struct removal {
        struct list link;
        struct io_job job;
        char *path;
};

struct drive {
        struct broker *broker;
        struct io_timer timer;
        struct io_timer drop_timer; /* in no event of the shards that go */
        struct replica replica;
        struct list removals;
        bool is_touched;
        bool is_settling;
        bool is_under_way; /* somebody is waited for who is there */
        bool wants_views;
        usec_t asked_usec;
        struct list asked;
        struct map views;
        usec_t transferred_usec;
        usec_t child_usec; /* no child is created before this, because the last attempt failed */
        usec_t poll_usec;  /* if less than LOOK_USEC, the next look follows after this */

        struct shard_read barrier; /* I4 */
        bool is_asking;
        bool is_up_to_date; /* has been, in this life */
};

static int view_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct view, by_number)->number);
}

static uint64_t my_id(const struct broker *b) {
        return datadir_identity(b->datadir)->node_id;
}

static const struct cluster *cluster_of(const struct drive *d) {
        return &broker_metadata_state(d->broker)->cluster;
}

/* ---- What other leaders say ---- */

static struct view *view_find(const struct drive *d, uint64_t number) {
        struct map_node *n = map_find(&d->views, &number);

        return n ? CONTAINER_OF(n, struct view, by_number) : NULL;
}

static struct view *view_get(struct drive *d, uint64_t number) {
        struct view *v = view_find(d, number);

        if (v)
                return v;

        v = new0(struct view, 1);
        if (!v)
                return NULL;
        v->number = number;
        (void) map_insert(&d->views, &number, &v->by_number, NULL); /* looked above */
        return v;
}

static void
note_view(struct drive *d, const Drmq__Proto__ShardView *m, uint64_t node_id, uint64_t n_changes) {
        struct view *v;

        if (m->shard > SHARD_NUMBER_MAX || !streq(m->role, "leader") ||
            m->leader_node_id != node_id)
                return;
        v = view_get(d, m->shard);
        if (!v || m->term < v->term)
                return;
        if (m->is_changing) {
                v->changing_usec = io_now(d->broker->io);
                return;
        }

        v->term = m->term;
        v->heard_usec = io_now(d->broker->io);
        v->n_changes = n_changes;
        v->members_index = m->members_index;
        v->n_members = 0;
        for (size_t i = 0; i < m->n_member && i < RAFT_MEMBERS_MAX; i++)
                v->members[v->n_members++] = (struct view_member){
                        .node_id = m->member[i]->node_id,
                        .incarnation = m->member[i]->incarnation,
                        .is_voter = m->member[i]->is_voter,
                        .is_heard = m->member[i]->is_active,
                };
}

/* They count while nobody leads it. */
static void note_voters(struct drive *d, const Drmq__Proto__ShardView *m) {
        struct view *v = m->shard <= SHARD_NUMBER_MAX ? view_get(d, m->shard) : NULL;

        for (size_t i = 0; v && i < m->n_member; i++) {
                const struct plan_node n = { m->member[i]->node_id, m->member[i]->incarnation };
                struct told *oldest = v->told;

                if (!m->member[i]->is_voter && !m->member[i]->is_old_voter)
                        continue;
                for (unsigned k = 0; k < RAFT_MEMBERS_MAX; k++)
                        if (memcmp(&v->told[k].voter, &n, sizeof(n)) == 0) {
                                oldest = v->told + k;
                                break;
                        } else if (v->told[k].usec < oldest->usec)
                                oldest = v->told + k;
                *oldest = (struct told){ .voter = n, .usec = io_now(d->broker->io) };
        }
}

/* Whether some replica said so, not long ago. */
static bool is_told_to_vote(const struct drive *d, uint64_t number, const struct plan_node *voter) {
        const struct view *v = view_find(d, number);

        for (unsigned i = 0; v && i < RAFT_MEMBERS_MAX; i++)
                if (v->told[i].usec > 0 &&
                    io_now(d->broker->io) < usec_add(v->told[i].usec, VIEW_USEC) &&
                    memcmp(&v->told[i].voter, voter, sizeof(*voter)) == 0)
                        return true;
        return false;
}

/* Who leaves has no replica of it, or an empty one. */
static void note_without(struct drive *d,
                         const Drmq__Proto__ShardView *m,
                         uint64_t node_id,
                         uint64_t n_changes) {
        const struct cluster_node *n = cluster_node(cluster_of(d), node_id);
        struct view *v;

        if (!n || n->state != NODE_LEAVING || m->shard > SHARD_NUMBER_MAX)
                return;
        v = view_get(d, m->shard);
        if (!v ||
            (m->last_index == 0 && v->without_id == node_id && v->without_changes == n_changes))
                return;

        v->without_id = m->last_index == 0 ? node_id : 0;
        v->without_changes = n_changes;
        v->without_usec = io_now(d->broker->io);
}

static struct asked *asked_free(struct asked *a) {
        if (!a)
                return NULL;

        peers_call_cancel(&a->call);
        list_remove(&a->link);
        return mem_free(a);
}

static void on_views(struct peer_call *c, int error, const struct frame *answer) {
        struct asked *a = CONTAINER_OF(c, struct asked, call);
        struct drive *d = a->drive;
        _cleanup_(message_freep) Drmq__Proto__ShardsResponse *m = NULL;

        if (error >= 0 && answer->type == FRAME_SHARDS &&
            message_unpack(response_descriptor(FRAME_SHARDS), answer->header, (void **) &m) >= 0) {
                for (size_t i = 0; i < m->n_shard; i++) {
                        note_view(d, m->shard[i], m->node_id, a->n_changes);
                        note_voters(d, m->shard[i]);
                        note_without(d, m->shard[i], m->node_id, a->n_changes);
                }
                drive_touch(d);
        }
        (void) asked_free(a);
}

/* Everybody that is there, for what it leads. */
static void ask_for_views(struct drive *d) {
        Drmq__Proto__ShardsRequest q = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        struct broker *b = d->broker;
        const usec_t now = io_now(b->io);

        d->wants_views = true;
        if (!list_is_empty(&d->asked) || now < usec_add(d->asked_usec, LOOK_USEC))
                return;

        d->asked_usec = now;
        for (size_t i = 0; i < peers_n(b->peers); i++) {
                struct peer_status st;
                struct asked *a;

                peers_status(b->peers, i, &st);
                if (!st.has_bulk || st.is_removed || st.is_optional)
                        continue;
                a = new0(struct asked, 1);
                if (!a)
                        return;
                list_init(&a->link);
                a->drive = d;
                a->n_changes = cluster_of(d)->n_changes;
                a->call.on_done = on_views;
                list_append(&d->asked, &a->link);
                if (peers_call(b->peers,
                               st.node_id,
                               &a->call,
                               FRAME_SHARDS,
                               &q,
                               /* table= */ NULL,
                               /* table_bytes= */ 0,
                               ASK_USEC) < 0)
                        (void) asked_free(a);
        }
}

static bool leads(const struct shard *s) {
        return s && s->raft && shard_is_writable(s);
}

/* Of a shard that we lead: until it is committed, those of before may be needed, too. */
static bool is_changing(const struct shard *s) {
        const struct raft_membership *m = raft_membership(s->raft);

        return membership_is_joint(m) || raft_committed_membership(s->raft)->index != m->index;
}

/* Of a shard's members, by its leader's word, not older than what was asked for. NULL: not known. */
static const struct view *view_of(struct drive *d, uint64_t number) {
        const struct view *v = view_find(d, number);

        if (v && v->n_members > 0 && usec_add(v->heard_usec, VIEW_USEC) > io_now(d->broker->io))
                return v;
        ask_for_views(d);
        return NULL;
}

/* By another leader's word. */
static bool is_changing_there(const struct drive *d, uint64_t number) {
        const struct view *v = view_find(d, number);

        return v && v->changing_usec > 0 &&
               io_now(d->broker->io) < usec_add(v->changing_usec, VIEW_USEC);
}

bool drive_shard_is_led(struct broker *b, uint64_t number) {
        return leads(broker_find_shard(b, number)) || view_of(b->drive, number);
}

/* Of a shard that we lead. */
static struct view_member member_of(const struct shard *s, unsigned i) {
        struct raft_member_status m;

        raft_member_status(s->raft, i, &m);
        return (struct view_member){
                .node_id = m.member.node_id,
                .incarnation = m.member.incarnation,
                .is_voter = m.member.flags & RAFT_VOTER,
                .is_heard = m.is_active,
        };
}

int drive_shard_needs(struct broker *b,
                      const struct cluster_shard *c,
                      uint64_t node_id,
                      uint64_t incarnation) {
        const bool was_asked = list_is_empty(&b->drive->asked) &&
                               io_now(b->io) < usec_add(b->drive->asked_usec, VIEW_USEC);
        const struct shard *s = broker_find_shard(b, c->number);
        const struct view *v = leads(s) ? NULL : view_of(b->drive, c->number);
        const unsigned n = leads(s) ? raft_n_members(s->raft) : v ? v->n_members : 0;
        unsigned n_voters = 0, n_others = 0;
        bool votes = false;

        if (n == 0 && (!was_asked || is_changing_there(b->drive, c->number)))
                return -EAGAIN;
        if (n == 0)
                return cluster_shard_has(c, node_id) ||
                       (s && s->raft &&
                        membership_find(raft_membership(s->raft), node_id, incarnation)) ||
                       is_told_to_vote(
                               b->drive, c->number, &(struct plan_node){ node_id, incarnation });
        if (!v && is_changing(s))
                return -EAGAIN;

        for (unsigned i = 0; i < n; i++) {
                const struct view_member m = v ? v->members[i] : member_of(s, i);

                n_voters += m.is_voter;
                if (m.node_id == node_id && m.incarnation == incarnation)
                        votes = m.is_voter;
                else /* its leader takes it for alive a while longer than its link stands */
                        n_others += m.is_voter && m.is_heard &&
                                    peers_life_is_up(b->peers, m.node_id, m.incarnation);
        }
        return votes && 2 * n_others <= n_voters;
}

/* Whether nobody leads it, perhaps for good, and that node has nothing that could change it. */
static bool is_unled_without(const struct drive *d, uint64_t number, uint64_t node_id) {
        const struct view *v = view_find(d, number);
        const usec_t now = io_now(d->broker->io);

        return v && v->without_id == node_id && v->without_changes == cluster_of(d)->n_changes &&
               now >= usec_add(v->without_usec, UNLED_USEC) &&
               now >= usec_add(v->heard_usec, UNLED_USEC);
}

static bool has_member(struct broker *b, uint64_t number, uint64_t node_id, bool *ret_is_known) {
        const struct shard *s = broker_find_shard(b, number);
        const struct view *v;

        *ret_is_known = true;
        if (leads(s)) {
                const struct raft_membership *m = raft_membership(s->raft);

                for (unsigned i = 0; i < m->n; i++)
                        if (m->members[i].node_id == node_id &&
                            (number != SHARD_METADATA ||
                             m->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)))
                                return true;
                return raft_committed_membership(s->raft)->index != m->index;
        }

        v = view_of(b->drive, number);
        if (v && v->n_changes != cluster_of(b->drive)->n_changes) {
                ask_for_views(b->drive); /* it may have come back since */
                v = NULL;
        }
        *ret_is_known = v || is_unled_without(b->drive, number, node_id);
        for (unsigned i = 0; v && i < v->n_members; i++)
                if (v->members[i].node_id == node_id) {
                        ask_for_views(b->drive); /* until it is not */
                        return true;
                }
        return false;
}

bool drive_node_is_free(struct broker *b, uint64_t node_id) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);
                bool is_known;

                if (s->number > 0 && cluster_shard_has(s, node_id))
                        return false;
                if (!cluster_shard_is_made(s)) {
                        /* Nothing is on it: who is away, and alone was to begin it, does not have to; nor does
                         * who never could. */
                        if (cluster_shard_is_founder(s, node_id) &&
                            !plan_is_stillborn(&broker_metadata_state(b)->cluster, s) &&
                            (s->n_founders > 1 || peers_is_up(b->peers, node_id)))
                                return false;
                        continue;
                }
                if (has_member(b, s->number, node_id, &is_known) || !is_known)
                        return false;
        }
        return true;
}

/* ---- Members ---- */

static void note_status(const struct shard *s, unsigned i, struct plan_status *ret) {
        struct raft_member_status m;

        raft_member_status(s->raft, i, &m);
        if (m.member.node_id == s->node_id && m.member.incarnation == s->incarnation)
                *ret = (struct plan_status){ .is_active = true, .is_caught_up = true };
        else
                *ret = (struct plan_status){
                        .is_active = m.is_active,
                        .is_caught_up =
                                m.state == RAFT_REPLICATE && !m.wants_snapshot && m.votes &&
                                m.match_index + CAUGHT_UP_ENTRIES >= raft_commit_index(s->raft) &&
                                m.match_index >= raft_term_start_index(s->raft),
                };
}

static bool has_entry(const struct shard *s, unsigned i, uint64_t index) {
        struct raft_member_status m;

        raft_member_status(s->raft, i, &m);
        return m.match_index >= index;
}

/* Whether it could take the lead from us, once it has all. @wanted: only this one; 0: any. */
static bool is_heir(const struct drive *d,
                    const struct shard *s,
                    const struct raft_member *member,
                    uint64_t wanted) {
        const struct cluster_node *n = cluster_node(cluster_of(d), member->node_id);

        return member->node_id != s->node_id && member->flags & RAFT_VOTER && n &&
               n->state == NODE_ACTIVE && n->incarnation == member->incarnation &&
               (wanted == 0 || member->node_id == wanted) &&
               !peers_has_moved(d->broker->peers, member->node_id);
}

/* Who has most of the voters that are heard and lack nearly nothing: a disk that hangs lacks a little, and
 * never gets it. A slow node comes last (I8). @wanted: as above; @needs_room: its disk has more than the reserve. 0: none. */
static uint64_t
find_heir(const struct drive *d, const struct shard *s, uint64_t wanted, bool needs_room) {
        const struct raft_membership *m = raft_membership(s->raft);
        uint64_t heir = 0, match_index = 0;
        bool heir_is_slow = false;

        for (unsigned i = 0; i < m->n; i++) {
                const struct raft_member *member = m->members + i;
                const bool is_slow = broker_slow_mark(d->broker, member->node_id);
                struct raft_member_status its;
                struct plan_status status;

                if (!is_heir(d, s, member, wanted))
                        continue;
                note_status(s, i, &status);
                raft_member_status(s->raft, i, &its);
                if (status.is_active && status.is_caught_up &&
                    !(needs_room && shard_member_is_short(s, member)) &&
                    (heir == 0 ||
                     (is_slow == heir_is_slow ? its.match_index > match_index : heir_is_slow))) {
                        heir_is_slow = is_slow;
                        heir = member->node_id;
                        match_index = its.match_index;
                }
        }
        return heir;
}

uint64_t drive_heir(const struct broker *b, const struct shard *s) {
        const uint64_t heir = find_heir(b->drive, s, /* wanted= */ 0, /* needs_room= */ true);

        return heir > 0 ? heir : find_heir(b->drive, s, /* wanted= */ 0, /* needs_room= */ false);
}

void drive_leave(const struct broker *b, struct shard *s) {
        if (s->has_handed_over || !shard_is_leader(s))
                return;
        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                const uint64_t id = raft_membership(s->raft)->members[i].node_id;

                if (peers_has_moved(b->peers, id) || broker_slow_mark(b, id)) {
                        (void) shard_transfer_for(s, drive_heir(b, s), RAFT_REASON_STOPPING);
                        return;
                }
        }
}

/* Whether there may be one soon. @wanted: as above. */
static bool may_have_heir(const struct drive *d, const struct shard *s, uint64_t wanted) {
        const struct raft_membership *m = raft_membership(s->raft);

        for (unsigned i = 0; i < m->n; i++)
                if (is_heir(d, s, m->members + i, wanted) &&
                    peers_is_up(d->broker->peers, m->members[i].node_id))
                        return true;
        return false;
}

/* I7. Whether share consumers have acknowledged their records, or have had @wait_usec for it. */
static bool is_drained(struct drive *d, struct shard *s, struct view *v, usec_t wait_usec) {
        const usec_t now = io_now(d->broker->io);

        if (v->drain_asked_usec == 0 || now >= v->drain_asked_usec + DRIVE_SETTLED_USEC)
                v->drain_usec = USEC_INFINITY; /* this is another move */
        v->drain_asked_usec = now;
        v->drain_usec = MIN(v->drain_usec, now + wait_usec);
        if (broker_drain_shard(d->broker, s, v->drain_usec))
                return true;
        d->is_under_way = true;
        return false;
}

/* I1. Return: whether it does. */
static bool hand_over(struct drive *d, struct shard *s, uint64_t heir, enum raft_reason reason) {
        const usec_t now = io_now(d->broker->io);
        struct view *v = view_find(d, s->number);

        if (now < usec_add(d->transferred_usec, DRIVE_SPACING_USEC) ||
            now < usec_add(v->preferred_usec, DRIVE_TRANSFER_USEC)) {
                d->is_under_way = true;
                return false;
        }
        if (shard_transfer_for(s, heir, reason) < 0)
                return false;
        d->transferred_usec = v->preferred_usec = now;
        return true;
}

/* I5. Return: whether it does. */
static bool flee_full_disk(struct drive *d, struct shard *s) {
        const uint64_t heir = find_heir(d, s, /* wanted= */ 0, /* needs_room= */ true);

        if (heir > 0)
                return hand_over(d, s, heir, RAFT_REASON_FULL_DISK);
        d->is_under_way = d->is_under_way || may_have_heir(d, s, /* wanted= */ 0);
        return false;
}

/* I8. Returns whether a transfer has begun. It tries the preferred leader first, which saves a second election. */
static bool flee_slowness(struct drive *d, struct shard *s, struct view *v) {
        static const enum raft_reason reasons[_SLOW_CAUSE_MAX] = {
                [SLOW_LOOP] = RAFT_REASON_SLOW_LOOP,
                [SLOW_DISK] = RAFT_REASON_SLOW_DISK,
                [SLOW_LINKS] = RAFT_REASON_SLOW_LINKS,
        };
        const struct cluster_shard *placement = cluster_shard(cluster_of(d), s->number);
        const struct slow_mark *mark = broker_slow_mark(d->broker, s->node_id);
        const usec_t now = io_now(d->broker->io);
        uint64_t heir = 0;

        if (!mark || !may_have_heir(d, s, /* wanted= */ 0))
                return false;
        d->is_under_way = true;
        if (v->given_usec > 0 && now < usec_add(v->given_usec, FLEE_USEC))
                return false;

        if (s->number > 0 && placement && placement->n_nodes > 0)
                heir = find_heir(d, s, placement->nodes[0], /* needs_room= */ true);
        if (heir == 0 || broker_slow_mark(d->broker, heir))
                heir = find_heir(d, s, /* wanted= */ 0, /* needs_room= */ true);
        if (heir == 0 || broker_slow_mark(d->broker, heir))
                return false;
        v->given_usec = now;
        return shard_transfer_for(s, heir, reasons[mark->cause]) >= 0;
}

/* Hands leadership over where another node is to have it. Return: whether it does. */
static bool
drive_leader(struct drive *d, struct shard *s, struct view *v, const struct plan_wanted *wanted) {
        const struct cluster_node *self = cluster_node(cluster_of(d), s->node_id);
        const struct cluster_shard *placement = cluster_shard(cluster_of(d), s->number);
        const usec_t now = io_now(d->broker->io);
        /* Who is expected in another life is taken back by who leads next (decide.c, I4). */
        const bool must_go =
                self && (self->state != NODE_ACTIVE ||
                         (self->incarnation != 0 && self->incarnation != s->incarnation));
        bool is_wanted = false;
        uint64_t heir = 0;

        if (raft_is_transferring(s->raft))
                return true;
        for (unsigned i = 0; i < wanted->n_voters; i++)
                is_wanted = is_wanted || wanted->voters[i].node_id == s->node_id;
        if (must_go || !is_wanted || peers_has_moved(d->broker->peers, s->node_id)) {
                heir = drive_heir(d->broker, s);
                d->is_under_way = true;
                /* Nothing can be proposed meanwhile: who has not taken it is not asked at once again. */
                if (heir == 0 ||
                    (v->given_usec > 0 && now < usec_add(v->given_usec, DRIVE_TRANSFER_USEC)))
                        return false;
                if (!is_drained(d, s, v, MOVE_REQUIRED_USEC))
                        return !is_wanted; /* a change of the members would end the leadership */
                v->given_usec = now;
                return shard_transfer_for(s,
                                          heir,
                                          must_go || !is_wanted ? RAFT_REASON_LEAVING
                                                                : RAFT_REASON_NEW_ADDRESS) >= 0;
        }

        if (shard_log_is_below_reserve(s->log))
                return flee_full_disk(d, s);
        if (s->number == 0 || !placement || placement->n_nodes == 0 ||
            placement->nodes[0] == s->node_id || broker_slow_mark(d->broker, placement->nodes[0]))
                return false;
        heir = find_heir(d, s, placement->nodes[0], /* needs_room= */ true);
        if (heir == 0) {
                d->is_under_way = d->is_under_way || may_have_heir(d, s, placement->nodes[0]);
                return false;
        }
        if (now < usec_add(v->led_since_usec, DRIVE_SETTLED_USEC)) { /* I1 */
                d->is_under_way = true;
                return false;
        }
        return is_drained(d, s, v, MOVE_OPTIONAL_USEC) &&
               hand_over(d, s, heir, RAFT_REASON_PREFERRED);
}

/* After a node has lost its disk, a shard can list it twice: once for each incarnation. */
static const char *member_note(const struct drive *d, const struct raft_member *m) {
        const struct cluster_node *n = cluster_node(cluster_of(d), m->node_id);

        if (n && n->incarnation > 0 && n->incarnation != m->incarnation)
                return " (old incarnation, to be removed)";
        return m->flags & RAFT_VOTER ? "" : " (learner)";
}

static void
trace_members(const struct drive *d, const struct shard *s, const char *id, const char *what) {
        const struct raft_membership *m = raft_membership(s->raft);
        char text[256] = "";
        int at = 0;

        for (unsigned i = 0; i < m->n && at >= 0 && (size_t) at < sizeof(text); i++)
                if (m->n <= LISTED_MEMBERS_MAX || m->members[i].flags != RAFT_LEARNER)
                        at += snprintf(text + at,
                                       sizeof(text) - (size_t) at,
                                       "%s%" PRIu64 "%s",
                                       at > 0 ? ", " : "",
                                       m->members[i].node_id,
                                       member_note(d, m->members + i));
        trace(s->tracer,
              LOG_NOTICE,
              id,
              FIELDS(FIELD_SHARD(s->number)),
              "Shard %" PRIu64 " %s nodes %s%s",
              s->number,
              what,
              text,
              m->n > LISTED_MEMBERS_MAX ? " and its learners" : "");
}

static void
plan_shard_0(struct drive *d, const struct raft_membership *current, struct plan_wanted *ret) {
        uint64_t voters[SHARD_REPLICAS_MAX];
        unsigned n = plan_voters(cluster_of(d), current, voters);

        balancer_choose_voters(d->broker->balancer, voters, &n);
        plan_metadata_with(cluster_of(d), current, voters, n, ret);
}

static void drive_shard(struct drive *d, struct shard *s) {
        const struct cluster_shard *placement = cluster_shard(cluster_of(d), s->number);
        const struct raft_membership *current = raft_membership(s->raft);
        const uint64_t index = current->index;
        struct plan_status status[RAFT_MEMBERS_MAX];
        struct view *v = view_get(d, s->number);
        const struct raft_member *self;
        struct raft_membership next;
        struct plan_wanted wanted;
        enum plan_outcome outcome;
        usec_t wait_usec;

        if (!v) {
                d->is_under_way = true; /* no memory: later */
                return;
        }
        if (v->led_term != raft_term(s->raft)) {
                v->led_term = raft_term(s->raft);
                v->led_since_usec = io_now(d->broker->io);
                v->changed_index = 0;
                v->drain_asked_usec = 0;
        }
        if (flee_slowness(d, s, v))
                return;
        if (is_changing(s)) {
                /* A change is under way: its end touches us. It needs room, too. */
                if (shard_log_is_below_reserve(s->log) && !raft_is_transferring(s->raft))
                        (void) flee_full_disk(d, s);
                return;
        }
        if (s->number > 0 && (!placement || placement->n_nodes == 0))
                return;

        if (s->number == 0)
                plan_shard_0(d, current, &wanted);
        else
                plan_shard(cluster_of(d), placement, current, &wanted);
        if (v->is_changing && v->changed_index != current->index)
                trace_members(d,
                              s,
                              DRMQ_MESSAGE_MEMBERS_CHANGED,
                              "finished its membership change and is now on");
        v->is_changing = false; /* else the log had no room for it */
        if (drive_leader(d, s, v, &wanted))
                return;
        if (s->fenced || s->state->moved.seed)
                return; /* I1 of splitter.h */

        for (unsigned i = 0; i < current->n; i++) {
                const struct raft_member *m = current->members + i;

                note_status(s, i, status + i);
                /* Entries can be large, so a learner must also have all that it was throttled on. */
                if (s->number > 0 && m->flags == RAFT_LEARNER)
                        status[i].is_caught_up = status[i].is_caught_up && has_entry(s, i, index);
                /* A disk that was replaced may be back, because the shard needs it (decide.c, I4). */
                wanted.is_over[i] = wanted.is_over[i] &&
                                    !peers_life_is_up(d->broker->peers, m->node_id, m->incarnation);
        }
        outcome = plan_members(current, status, &wanted, &next);
        if (outcome == PLAN_WAITS) {
                d->is_under_way = true;
                departure_help_learners(d->broker, s);
        }
        if (outcome != PLAN_CHANGE)
                return;

        d->is_under_way = true; /* the log may have no room for it */
        wait_usec = departure_check(&v->departure, d->broker, s, &next); /* I6 */
        if (wait_usec > 0) {
                d->poll_usec = MIN(d->poll_usec, wait_usec);
                return;
        }
        /* An only voter has nobody to hand over to, so this change ends its leadership. */
        self = membership_find(&next, s->node_id, s->incarnation);
        if (!(self && self->flags & RAFT_VOTER) && !is_drained(d, s, v, MOVE_REQUIRED_USEC))
                return;
        if (shard_change(s, &next) < 0)
                return;
        if (v->changed_index != index)
                trace_members(d,
                              s,
                              DRMQ_MESSAGE_MEMBERS_CHANGING,
                              "is changing its membership and is currently on");
        v->is_changing = true;
        v->changed_index = index;
}

struct departure_status drive_departure(const struct broker *b, const struct shard *s) {
        const struct view *v = leads(s) ? view_find(b->drive, s->number) : NULL;

        return departure_status(v ? v->departure : NULL);
}

static bool has_wanted_voters(struct drive *d, const struct shard *s) {
        const struct cluster_shard *placement = cluster_shard(cluster_of(d), s->number);
        const struct raft_membership *current = raft_membership(s->raft);
        struct plan_wanted wanted = {};
        unsigned n_found = 0, n_voters = 0;

        if (s->number == 0)
                plan_shard_0(d, current, &wanted);
        else if (placement && placement->n_nodes > 0)
                plan_shard(cluster_of(d), placement, current, &wanted);
        for (unsigned i = 0; i < current->n; i++)
                n_voters += (current->members[i].flags & RAFT_VOTER) != 0;
        for (const struct plan_node *n = wanted.voters; n < wanted.voters + wanted.n_voters; n++) {
                const struct raft_member *m = membership_find(current, n->node_id, n->incarnation);

                n_found += m && m->flags & RAFT_VOTER;
        }
        return wanted.n_voters == 0 || (n_found == wanted.n_voters && n_found == n_voters);
}

void drive_pending_work(const struct broker *b, const struct shard *s, struct pending_work *w) {
        bool is_copying = false;

        if (!leads(s) || (!is_changing(s) && has_wanted_voters(b->drive, s)))
                return;
        w->amount++;
        /* Only learners that are still catching up count as progress. One that has caught up
         * advances with every new entry, although the move gets no further. */
        for (unsigned i = 0; i < raft_n_members(s->raft); i++) {
                struct raft_member_status m;
                struct plan_status status;
                uint64_t done_bytes = 0, n_bytes;

                raft_member_status(s->raft, i, &m);
                note_status(s, i, &status);
                if (m.member.flags != RAFT_LEARNER || status.is_caught_up)
                        continue;
                (void) ship_progress(b->ships, s, m.member.node_id, &done_bytes, &n_bytes);
                pending_work_add(w, 0, m.member.node_id, m.match_index, done_bytes);
                is_copying = true;
        }
        if (!is_copying)
                pending_work_add(w,
                                 0,
                                 0,
                                 raft_membership(s->raft)->index,
                                 drive_departure(b, s).progress_usec);
}

/* ---- Replicas of ours ---- */

static bool is_founded_by(const struct cluster_shard *c, uint64_t node_id, uint64_t incarnation) {
        for (unsigned i = 0; i < c->n_founders; i++)
                if (c->founders[i].node_id == node_id && c->founders[i].incarnation == incarnation)
                        return true;
        return false;
}

static int replica_run(struct io_job *job) {
        struct replica *x = CONTAINER_OF(job, struct replica, job);
        int r;

        r = datadir_change_run(x->change);
        if (r < 0 || x->goes)
                return r;
        return shard_log_recover(job->io, x->dir, x->number, /* tracer= */ NULL, &x->recovered);
}

static void replica_clear(struct replica *x) {
        byte_writer_done(&x->body);
        x->child = shard_child_free(x->child);
        x->dir = mem_free(x->dir);
        x->recovered = recovered_free(x->recovered);
}

static void replica_done(struct io_job *job, int r);

static void replica_begin(struct drive *d, uint64_t number, bool goes) {
        struct replica *x = &d->replica;

        x->number = number;
        x->goes = goes;
        x->job = (struct io_job){
                .run = replica_run,
                .done = replica_done,
                .queue = DATADIR_QUEUE,
                .off_loop = true,
        };
        io_submit(d->broker->io, IO_LANE_LOG, &x->job);
}

/* I2: what founders write is the same on all, to the byte. Return: 0; negative: as datadir_begin_create(),
 * broker_take_shard(). */
static int make_replica(struct drive *d, const struct cluster_shard *c) {
        struct broker *b = d->broker;
        const uint64_t incarnation = identity_incarnation(datadir_identity(b->datadir));
        struct raft_membership m = {};
        struct datadir_shard shard = { .number = c->number };
        struct byte_writer *body = &d->replica.body;
        struct entry *first = &d->replica.first;
        struct cluster_shard alone;
        int r;

        if (datadir_has_shard(b->datadir, c->number))
                return broker_take_shard(
                        b, c->number, /* recovered= */ NULL); /* as far as it came */

        replica_clear(&d->replica);
        d->replica.dir = datadir_shard_path(b->datadir, c->number);
        if (!d->replica.dir)
                return -ENOMEM;

        shard.is_blind = cluster_shard_is_made(c); /* others have it, and it may have been here */
        if (BUG(SPLIT_EMPTY_LEADS) && c->number > SHARD_FIRST && cluster_shard_is_made(c)) {
                alone = (struct cluster_shard){ .number = c->number,
                                                .n_founders = 1,
                                                .founders = { { my_id(b), incarnation } } };
                c = &alone;
                shard.is_blind = false;
        }
        if (!cluster_shard_is_made(c)) {
                if (!is_founded_by(c, my_id(b), incarnation))
                        return 0; /* once it is there; that touches us */
                for (; m.n < c->n_founders; m.n++)
                        m.members[m.n] = (struct raft_member){
                                .node_id = c->founders[m.n].node_id,
                                .incarnation = c->founders[m.n].incarnation,
                                .flags = RAFT_VOTER,
                        };
                r = membership_encode(&m, body);
                if (r < 0)
                        return r;
                *first = (struct entry){
                        .index = 1,
                        .term = 1,
                        .append_time_ms = c->founded_ms,
                        .kind = ENTRY_MEMBERSHIP,
                        .body = body->data,
                        .body_bytes = (uint32_t) body->size,
                };
                shard.entries = first;
                shard.n_entries = 1;
        }
        r = datadir_begin_create(b->datadir, &shard, &d->replica.change);
        if (r >= 0)
                replica_begin(d, c->number, /* goes= */ false);
        return r;
}

static void on_barrier(struct shard_read *read, int error) {
        struct drive *d = CONTAINER_OF(read, struct drive, barrier);

        d->is_asking = false;
        d->is_up_to_date = error >= 0;
        if (d->is_up_to_date)
                drive_touch(d);
}

/* I4. Where it is not known yet it is asked, and looked again. */
static bool may_found(struct drive *d) {
        if (!d->is_up_to_date && !d->is_asking) {
                d->is_asking = true;
                shard_read_barrier(broker_metadata(d->broker), &d->barrier, on_barrier);
        }
        d->is_under_way = d->is_under_way || !d->is_up_to_date;
        return d->is_up_to_date;
}

static void fail_on_shard(struct broker *b, int error, const char *verb, uint64_t number) {
        char what[64];

        (void) snprintf(what, sizeof(what), "cannot %s shard %" PRIu64, verb, number);
        broker_fail(b, error, what);
}

static void replica_fail(struct drive *d, uint64_t number, int error) {
        if (error == -EIO || error == -EBADMSG) /* the disk, or what a replica before left behind */
                fail_on_shard(d->broker, error, "create", number);
}

/* I3 of splitter.h */
static bool may_make_child(const struct broker *b, const struct shard *parent) {
        return shard_may_create_child(parent) &&
               !datadir_has_shard(b->datadir, parent->state->moved.seed->child) &&
               !datadir_had_shard(b->datadir, parent->state->moved.seed->child);
}

static int make_child(struct drive *d, struct shard *parent) {
        struct datadir_shard shard = { .number = parent->state->moved.seed->child,
                                       .fill = shard_child_fill };
        struct replica *x = &d->replica;
        int r;

        replica_clear(x);
        x->parent = parent->number;
        x->dir = datadir_shard_path(d->broker->datadir, shard.number);
        r = x->dir ? shard_child_new(parent, &x->child) : -ENOMEM;
        shard.userdata = x->child;
        if (r >= 0)
                r = datadir_begin_create(d->broker->datadir, &shard, &x->change);
        if (r >= 0)
                replica_begin(d, shard.number, /* goes= */ false);
        else
                replica_clear(x);
        return r;
}

/* This does not depend on shard 0, which may not know the child yet. */
static void make_children(struct drive *d) {
        struct broker *b = d->broker;

        for (size_t i = 0; i < b->n_shards && !d->replica.change && !d->replica.is_put_off; i++) {
                struct shard *s = b->shards[i];
                const struct seed *seed = s->state->moved.seed;

                if (!seed || broker_find_shard(b, seed->child))
                        continue;
                d->is_under_way = true;
                if (datadir_has_shard(b->datadir, seed->child)) {
                        replica_fail(d,
                                     seed->child,
                                     broker_take_shard(b, seed->child, /* recovered= */ NULL));
                        return;
                }
                if (io_now(b->io) < d->child_usec || !may_make_child(b, s))
                        continue;
                /* A power failure must not leave the partitions on both shards. */
                if (shard_log_durable_index(s->log) >= seed->index || BUG(SPLIT_UNSYNCED))
                        (void) make_child(d, s); /* or at the next look */
                else if (shard_log_sync(s->log) >= 0)
                        d->poll_usec = SYNC_POLL_USEC;
        }
}

/* Whether the shard is a child that this node is about to create from its parent, which needs no copying. */
static bool awaits_seed(const struct drive *d, uint64_t number) {
        const struct split *x = split_of_shard(cluster_of(d), number);
        const struct shard *parent =
                x && x->child == number ? broker_find_shard(d->broker, x->parent) : NULL;

        return parent &&
               (parent->state->moved.split_id < x->id ? !shard_is_cut_off(parent)
                                                      : may_make_child(d->broker, parent));
}

static void child_done(struct drive *d, int error) {
        struct shard *parent = broker_find_shard(d->broker, d->replica.parent);

        splitter_on_child(d->broker->splitter, d->replica.parent, error);
        if (error < 0)
                d->child_usec = usec_add(io_now(d->broker->io), 4 * LOOK_USEC);
        if (error == -EBADMSG && parent)
                (void) shard_on_unreadable(parent, /* index= */ 0, io_now(d->broker->io));
}

static void make_replicas(struct drive *d) {
        MAP_FOREACH(&cluster_of(d)->shards, i) {
                const struct cluster_shard *c = CONTAINER_OF(i, struct cluster_shard, by_number);
                int r;

                if (d->replica.change || d->replica.is_put_off ||
                    d->broker->stage != BROKER_SERVING)
                        return; /* replica_done() */
                if ((!cluster_shard_has(c, my_id(d->broker)) &&
                     !cluster_shard_is_founder(c, my_id(d->broker))) ||
                    broker_find_shard(d->broker, c->number) || awaits_seed(d, c->number) ||
                    (!cluster_shard_is_made(c) && !may_found(d)))
                        continue;
                r = make_replica(d, c);
                replica_fail(d, c->number, r);
                d->is_under_way = d->is_under_way || r < 0;
        }
}

/* ---- Replicas that were ours ---- */

/* Whether our latest members may be later than those that its leader has. What came in an older term than his, and
 * is not committed here, is not: he would have it. */
static bool has_later_members(const struct shard *s, const struct view *v) {
        const uint64_t index = raft_membership(s->raft)->index;
        uint64_t term;

        return index > v->members_index &&
               (index <= raft_commit_index(s->raft) || raft_term_of(s->raft, index, &term) < 0 ||
                term >= v->term);
}

/* I3. @ret_term: NULL, or that of who says so. */
static bool has_gone(struct drive *d, const struct shard *s, uint64_t *ret_term) {
        const struct cluster_shard *c = cluster_shard(cluster_of(d), s->number);
        const struct view *v;
        bool is_member = false;

        if (s->number == SHARD_METADATA || !c || !cluster_shard_is_made(c) || c->n_nodes == 0 ||
            cluster_shard_has(c, s->node_id) || cluster_shard_is_founder(c, s->node_id) ||
            !s->raft || s->has_failed || raft_role(s->raft) == RAFT_LEADER)
                return false;

        v = view_of(d, s->number);
        for (unsigned i = 0; v && i < v->n_members; i++)
                is_member = is_member || (v->members[i].node_id == s->node_id &&
                                          v->members[i].incarnation == s->incarnation);
        if (v && !is_member && v->members_index > 0 && !has_later_members(s, v) &&
            v->term >= raft_term(s->raft)) {
                if (ret_term)
                        *ret_term = v->term;
                return true;
        }
        ask_for_views(d); /* until it is so */
        return false;
}

static struct removal *removal_free(struct removal *x) {
        list_remove(&x->link);
        mem_free(x->path);
        return mem_free(x);
}

static int removal_run(struct io_job *job) {
        return datadir_delete(job->io, CONTAINER_OF(job, struct removal, job)->path);
}

static void removal_done(struct io_job *job, int r) {
        (void) r; /* the next start removes what is left */
        (void) removal_free(CONTAINER_OF(job, struct removal, job));
}

/* Unlisted, and out of the way. Without memory the next start removes it. */
static void delete_later(struct drive *d, char *path) {
        struct removal *x = new0(struct removal, 1);

        if (!x) {
                mem_free(path);
                return;
        }
        x->path = path;
        x->job = (struct io_job){ .run = removal_run, .done = removal_done };
        list_append(&d->removals, &x->link);
        io_submit(d->broker->io, IO_LANE_BACKGROUND, &x->job);
}

static void drop_replica(struct drive *d, struct shard *s, uint64_t term) {
        const uint64_t number = s->number;
        struct broker *b = d->broker;

        if (datadir_begin_remove(b->datadir, number, term, &d->replica.change) < 0)
                return; /* when it is looked again */

        broker_drop_shard(b, s);
        d->replica.term = term;
        replica_begin(d, number, /* goes= */ true);
        trace(b->tracer,
              LOG_NOTICE,
              DRMQ_MESSAGE_MEMBERS_CHANGED,
              FIELDS(FIELD_SHARD(number)),
              "Shard %" PRIu64 " has moved to other nodes: removing the local replica",
              number);
}

/* Where it is to be here again meanwhile, make_replicas() takes it. */
static void drop_again(struct drive *d) {
        struct replica *x = &d->replica;
        const struct cluster_shard *c = cluster_shard(cluster_of(d), x->number);

        if (!x->is_put_off || x->change || d->broker->stage != BROKER_SERVING)
                return;

        x->is_put_off = !c || !cluster_shard_has(c, my_id(d->broker));
        if (x->is_put_off &&
            datadir_begin_remove(d->broker->datadir, x->number, x->term, &x->change) >= 0) {
                x->is_put_off = false;
                replica_begin(d, x->number, /* goes= */ true);
        }
        d->is_under_way = d->is_under_way || x->is_put_off;
}

static void replica_done(struct io_job *job, int r) {
        struct replica *x = CONTAINER_OF(job, struct replica, job);
        struct drive *d = CONTAINER_OF(x, struct drive, replica);
        struct broker *b = d->broker;
        char *path;

        path = datadir_change_end(TAKE_PTR(x->change));
        x->is_put_off = x->goes && (r == -ENOSPC || r == -EDQUOT || r == -ENOMEM) &&
                        datadir_has_shard(b->datadir, x->number);
        if (x->is_put_off)
                mem_free(path);
        else if (x->goes && r < 0) {
                mem_free(path);
                fail_on_shard(b, r, "remove", x->number);
        } else if (x->goes)
                delete_later(d, path);
        else {
                if (r >= 0 && b->stage == BROKER_SERVING) /* else the next start takes it */
                        r = broker_take_shard(b, x->number, TAKE_PTR(x->recovered));
                if (x->child)
                        child_done(d, r);
                if (!x->child || r != -EBADMSG) /* the parent is repaired instead */
                        replica_fail(d, x->number, r);
        }

        replica_clear(x);
        if (r >= 0)
                drive_touch(d);
        else
                drive_look_later(d);
        broker_settle(b);
}

static void drop_later(struct drive *d, usec_t pause_usec) {
        struct io *io = d->broker->io;

        /* without memory: when it is looked again */
        (void) io_timer_set(io, &d->drop_timer, usec_add(io_now(io), pause_usec));
}

static void on_drop_timer(struct io_timer *t, void *userdata) {
        struct drive *d = userdata;
        struct broker *b = d->broker;

        (void) t;
        for (size_t i = b->n_shards; i > 0 && b->stage == BROKER_SERVING; i--) {
                struct shard *s = b->shards[i - 1];
                uint64_t term;

                if (!has_gone(d, s, &term))
                        continue;
                if (shard_is_busy(s) || d->replica.change || d->replica.is_put_off)
                        drop_later(d, LOOK_USEC);
                else
                        drop_replica(d, s, term);
        }
        broker_settle(b);
}

/* ---- Looking ---- */

static void look(struct drive *d) {
        struct broker *b = d->broker;

        d->is_under_way = d->wants_views = false;
        d->poll_usec = LOOK_USEC;
        balancer_look(b->balancer);
        drop_again(d);
        make_children(d);
        make_replicas(d);
        splitter_look(b->splitter);
        for (size_t i = 0; i < b->n_shards && b->stage == BROKER_SERVING; i++)
                if (leads(b->shards[i]))
                        drive_shard(d, b->shards[i]);
                else if (has_gone(d, b->shards[i], /* ret_term= */ NULL))
                        drop_later(d, 0);
        decide_what_follows(b);

        if (d->poll_usec < LOOK_USEC)
                (void) io_timer_set(b->io, &d->timer, usec_add(io_now(b->io), d->poll_usec));
        else if (d->is_under_way || d->wants_views)
                drive_look_later(d);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct drive *d = userdata;

        (void) t;
        drive_touch(d);
        broker_settle(d->broker);
}

void drive_touch(struct drive *d) {
        d->is_touched = true;
}

void drive_look_later(struct drive *d) {
        struct io *io = d->broker->io;

        /* without memory: at the next change */
        (void) io_timer_set(io, &d->timer, usec_add(io_now(io), LOOK_USEC));
}

void drive_settle(struct drive *d) {
        if (d->is_settling || d->broker->stage != BROKER_SERVING)
                return;

        d->is_settling = true;
        d->is_touched = slowness_take_news(d->broker->slowness) || d->is_touched;
        while (d->is_touched) {
                d->is_touched = false;
                look(d);
        }
        d->is_settling = false;
}

int drive_new(struct broker *b, struct drive **ret) {
        struct drive *d = new0(struct drive, 1);

        if (!d)
                return -ENOMEM;

        d->broker = b;
        d->is_touched = true;
        d->timer = (struct io_timer){ .on_timer = on_timer, .userdata = d };
        d->drop_timer = (struct io_timer){ .on_timer = on_drop_timer, .userdata = d };
        list_init(&d->removals);
        list_init(&d->asked);
        map_init(&d->views, view_compare);
        *ret = d;
        return 0;
}

struct drive *drive_free(struct drive *d) {
        struct asked *a;

        if (!d)
                return NULL;

        io_timer_cancel(d->broker->io, &d->timer);
        io_timer_cancel(d->broker->io, &d->drop_timer);
        if (d->is_asking)
                shard_read_cancel(&d->barrier);
        io_cancel(d->broker->io, &d->replica.job);
        datadir_change_free(d->replica.change);
        replica_clear(&d->replica);
        LIST_FOREACH(&d->removals, x, struct removal, link) {
                io_cancel(d->broker->io, &x->job);
                (void) removal_free(x);
        }
        while ((a = list_first(&d->asked, struct asked, link)))
                (void) asked_free(a);
        MAP_FOREACH(&d->views, n) {
                map_remove(&d->views, n);
                departure_free(CONTAINER_OF(n, struct view, by_number)->departure);
                mem_free(CONTAINER_OF(n, struct view, by_number));
        }
        return mem_free(d);
}
