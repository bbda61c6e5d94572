/* SPDX-License-Identifier: Apache-2.0 */
/* A replica's part in a split, and the exchange of reports. The invariants are those of splitter.h. */
#include "drmqd/core/cluster/splitter-internal.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/messages.h"
#include "drmqd/core/cluster/drive.h"
#include "drmqd/core/node/hooks.h"
#include "drmqd/core/node/route.h"
#include "log/store/store.h"

#define CALL_USEC (2 * USEC_PER_SEC)
/* The other replicas may not have the child yet, so the first requests for votes can be lost. */
#define CAMPAIGN_USEC (20 * USEC_PER_MSEC)
/* The pause of a split includes copying the Raft log, so a replica flushes it down to this size, or a quarter of
 * a segment. */
#define TAIL_BYTES (UINT64_C(4) << 20)
/* For the child's empty log, and what the cleaner leaves for the manifests and the checkpoints. */
#define SPARE_BYTES (UINT64_C(2) << 20)
/* An obstacle that usually passes by itself is reported after this time. */
#define PATIENCE_USEC USEC_PER_MINUTE
/* The cleaners of all shards share a thread, so one of them can be idle for a while. */
#define STALL_USEC (5 * USEC_PER_MINUTE)

/* ---- Reports ---- */

static void
on_sent(struct peer_call *call, _unused_ int error, _unused_ const struct frame *answer) {
        const struct split_call *c = CONTAINER_OF(call, struct split_call, call);

        if (c->n_changes != c->work->n_changes)
                drive_touch(c->work->splitter->broker->drive);
}

static void work_free(struct split_work *w) {
        for (size_t i = 0; i < ELEMENTSOF(w->calls); i++)
                peers_call_cancel(&w->calls[i].call);
        list_remove(&w->link);
        mem_free(w);
}

struct split_work *split_work_find(const struct splitter *sp, const struct split *x) {
        LIST_FOREACH((struct list *) &sp->works, w, struct split_work, link)
                if (w->id == x->id && w->parent == x->parent)
                        return w;
        return NULL;
}

static struct split_work *work_get(struct splitter *sp, const struct split *x) {
        struct split_work *w = split_work_find(sp, x);

        if (w)
                return w;
        w = new0(struct split_work, 1);
        if (!w)
                return NULL;
        w->splitter = sp;
        w->id = x->id;
        w->parent = x->parent;
        w->begun_usec = w->progress_usec = io_now(sp->broker->io);
        for (size_t i = 0; i < ELEMENTSOF(w->calls); i++)
                w->calls[i] = (struct split_call){ .call.on_done = on_sent, .work = w };
        list_append(&sp->works, &w->link);
        return w;
}

const struct split_report *split_next_report(const struct split_work *w,
                                             const struct split_report *r) {
        const usec_t now = io_now(w->splitter->broker->io);

        for (r = r ? r + 1 : w->reports; r < w->reports + SPLIT_REPORTS_MAX; r++)
                if (r->node_id != 0 && now < usec_add(r->usec, SPLIT_REPORT_VALID_USEC))
                        return r;
        return NULL;
}

/* Replaces the node's last report, or else the oldest one. */
static void note_report(struct split_work *w, const struct split_report *r) {
        struct split_report *slot = w->reports;

        for (struct split_report *i = slot;
             i < w->reports + SPLIT_REPORTS_MAX && slot->node_id != r->node_id;
             i++)
                if (i->node_id == r->node_id || i->usec < slot->usec)
                        slot = i;
        *slot = *r;
        slot->usec = MAX(io_now(w->splitter->broker->io), (usec_t) 1);
        w->peak_bytes[r->is_divided] = MAX(w->peak_bytes[r->is_divided], r->left_bytes);
}

void handle_split_report(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__SplitReportRequest *q = NULL;
        Drmq__Proto__SplitReportResponse answer = DRMQ__PROTO__SPLIT_REPORT_RESPONSE__INIT;
        struct broker *b = r->broker;
        const struct split *x;
        struct split_work *w;

        if (!request_unpack(r, &drmq__proto__split_report_request__descriptor, (void **) &q))
                return;
        if (q->n_child_node_id > SHARD_REPLICAS_MAX || q->obstacle >= _SPLIT_OBSTACLE_MAX) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request is malformed");
                return;
        }

        x = split_of_parent(&broker_metadata_state(b)->cluster, q->parent);
        w = x && x->id == q->split_id && b->stage == BROKER_SERVING ? work_get(b->splitter, x)
                                                                    : NULL;
        if (w) {
                struct split_report report = {
                        .node_id = r->peer_node_id,
                        .left_bytes = q->left_bytes,
                        .obstacle = (enum split_obstacle) q->obstacle,
                        .leads_parent = q->leads_parent,
                        .is_prepared = q->is_prepared,
                        .is_divided = q->is_divided,
                        .is_declined = q->is_declined,
                        .has_seed = q->has_seed,
                        .has_child = q->has_child,
                        .is_clean = q->is_clean,
                };

                for (size_t i = 0; i < q->n_child_node_id; i++)
                        report.child_nodes[report.n_child_nodes++] = q->child_node_id[i];
                note_report(w, &report);
                drive_touch(b->drive);
        }
        request_answer(r, &answer, NULL, 0, NULL, 0);
}

/* Sends this node's report to the leader of @s, if it has changed or is due again. */
static void send_report(struct split_work *w, struct split_call *c, const struct shard *s) {
        Drmq__Proto__SplitReportRequest q = DRMQ__PROTO__SPLIT_REPORT_REQUEST__INIT;
        const uint64_t leader = s && s->raft ? raft_leader(s->raft) : 0;
        struct broker *b = w->splitter->broker;
        struct split_report *r = &w->own;

        if (leader == 0 || leader == r->node_id || peer_call_is_pending(&c->call) ||
            (leader == c->node_id && c->n_changes == w->n_changes &&
             io_now(b->io) < usec_add(c->usec, SPLIT_POLL_USEC)))
                return;

        q.split_id = w->id;
        q.parent = w->parent;
        q.leads_parent = r->leads_parent;
        q.is_prepared = r->is_prepared;
        q.is_divided = r->is_divided;
        q.is_declined = r->is_declined;
        q.has_seed = r->has_seed;
        q.has_child = r->has_child;
        q.is_clean = r->is_clean;
        q.child_node_id = r->child_nodes;
        q.n_child_node_id = r->n_child_nodes;
        q.obstacle = r->obstacle;
        q.left_bytes = r->left_bytes;
        c->node_id = leader;
        c->usec = io_now(b->io);
        c->n_changes = w->n_changes;
        (void) peers_call(b->peers,
                          leader,
                          &c->call,
                          FRAME_SPLIT_REPORT,
                          &q,
                          /* table= */ NULL,
                          0,
                          CALL_USEC);
}

/* The bytes left change all the time, so they wait for the next regular report. */
static bool reports_differ(const struct split_report *a, const struct split_report *b) {
        return a->obstacle != b->obstacle || a->n_child_nodes != b->n_child_nodes ||
               a->leads_parent != b->leads_parent || a->is_prepared != b->is_prepared ||
               a->is_divided != b->is_divided || a->is_declined != b->is_declined ||
               a->has_seed != b->has_seed || a->has_child != b->has_child ||
               a->is_clean != b->is_clean;
}

/* ---- Before the parent is divided ---- */

static uint64_t unpacked_bytes(const struct shard *s) {
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < shard_log_n_segments(s->log); i++) {
                struct shard_log_segment g;

                shard_log_segment(s->log, i, &g);
                n_bytes += g.last_index > shard_log_store(s->log)->last_index ? g.used_bytes : 0;
        }
        return n_bytes;
}

/* The space that a split takes while it runs: one pack (I7 of cleaner.h), and the child's copy of the Raft log. */
static uint64_t working_bytes(const struct broker *b) {
        return b->shard_config.segment_bytes + b->shard_config.segment_bytes / 4 + SPARE_BYTES;
}

/* A follower may fill half of the reserve with messages that the others have accepted. */
uint64_t splitter_reserve_bytes(const struct broker *b) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const uint64_t n_bytes = b->shard_config.reserve_bytes;

        return n_bytes > 0 && c->nodes.n_nodes > 1 ? MAX(n_bytes, 2 * working_bytes(b)) : n_bytes;
}

/* Whether a part of the shard could move to a node that has no replica of it. */
static bool has_spare_node(const struct broker *b, const struct shard *s) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_shard *placement = cluster_shard(c, s->number);

        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (n->state == NODE_ACTIVE && placement && !cluster_shard_has(placement, n->id) &&
                    node_labels_have_role(&n->labels, NODE_ROLE_DATA))
                        return true;
        }
        return false;
}

/* A split may work inside the reserve if it can relieve the disk, and gives back nearly all that it takes. */
static bool lacks_space(const struct broker *b, const struct shard *s, uint64_t tail_bytes) {
        uint64_t free_bytes, total_bytes, need_bytes, lasting_bytes;
        struct shard_log_stats stats;

        shard_log_stats(s->log, &stats);
        if (BUG(SPLIT_FULL_DISK))
                return false;
        if (io_space(b->io, s->dir, &free_bytes, &total_bytes) < 0 || total_bytes == 0)
                return stats.is_below_reserve;

        lasting_bytes = cleaner_lasting_bytes(s->cleaner);
        need_bytes = lasting_bytes +
                     MIN(stats.store_bytes + 2 * tail_bytes + SPARE_BYTES, working_bytes(b));
        if (lasting_bytes > b->shard_config.segment_bytes)
                need_bytes += cleaner_floor_bytes(s->cleaner);
        else if (!has_spare_node(b, s))
                need_bytes += stats.reserve_bytes;
        return stats.is_short_of_space || free_bytes < need_bytes;
}

static void prepare(struct split_work *w, struct shard *s, struct split_report *r) {
        const struct broker *b = w->splitter->broker;
        const uint64_t n_bytes = unpacked_bytes(s);
        const bool is_short = n_bytes <= MIN(b->shard_config.segment_bytes / 4, TAIL_BYTES);

        if (shard_is_damaged(s) || shard_log_store(s->log)->is_lost)
                r->obstacle = SPLIT_OBSTACLE_DAMAGE;
        else if (lacks_space(b, s, n_bytes))
                r->obstacle = SPLIT_OBSTACLE_DISK_FULL;

        if (w->flush_index > 0 && shard_log_store(s->log)->last_index >= w->flush_index) {
                w->flush_index = 0;
                /* Under load the log may never get short. It is enough that flushes have stopped gaining. */
                w->is_steady |= n_bytes >= w->flush_bytes / 4 * 3;
        }
        if (!is_short && r->obstacle == SPLIT_OBSTACLE_NONE) {
                if (w->flush_index == 0) {
                        w->flush_index = s->state->index;
                        w->flush_bytes = n_bytes;
                }
                cleaner_flush_to(s->cleaner, w->flush_index, /* is_urgent= */ true);
                if (!s->state->policies.is_enabled && shard_is_writable(s))
                        cleaner_log_entry(s->cleaner);
        }
        r->is_prepared = r->obstacle == SPLIT_OBSTACLE_NONE && (is_short || w->is_steady);
        r->left_bytes = is_short ? 0 : n_bytes;
}

/* ---- Afterwards ---- */

/* The size of the packs that hold messages of other shards, and can be rewritten. */
static uint64_t foreign_bytes(const struct shard *s) {
        const struct store *store = shard_log_store(s->log);
        uint64_t n_bytes = 0;

        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];

                for (size_t k = 0; k < p->n_extents; k++)
                        if (p->extents[k].partition_id != PARTITION_OUTCOMES &&
                            !state_partition(s->state, p->extents[k].partition_id)) {
                                n_bytes += pack_disk_bytes(&p->info);
                                break;
                        }
        }
        return n_bytes;
}

/* Whether the extent may have messages that a user has purged or deleted. */
static bool may_be_purged(const struct broker *b, const struct pack_extent *e) {
        const struct shard *owner = broker_find_shard(b, broker_shard_number(b, e->partition_id));
        const struct partition *p = owner ? state_partition(owner->state, e->partition_id) : NULL;

        return e->partition_id != PARTITION_OUTCOMES &&
               (!p || e->first_offset < p->policy.purge_offset);
}

bool splitter_purge_is_overdue(const struct broker *b, const struct shard *s) {
        const struct store *store = shard_log_store(s->log);
        const struct split *x = split_of_shard(&broker_metadata_state(b)->cluster, s->number);
        struct cleaner_status status;

        cleaner_status(s->cleaner, &status);
        if (!status.is_overdue || !x || x->phase != SPLIT_PLACED)
                return status.is_overdue;

        for (size_t i = 0; i < store->n_packs; i++)
                for (size_t k = 0; k < store->packs[i]->n_extents; k++)
                        if (may_be_purged(b, store->packs[i]->extents + k))
                                return true;
        return false;
}

static enum split_obstacle obstacle_of_error(int error) {
        return error == -ENOSPC || error == -EDQUOT || error == -EMLINK ? SPLIT_OBSTACLE_DISK_FULL
               : error == -EBADMSG                                      ? SPLIT_OBSTACLE_DAMAGE
                                                                        : SPLIT_OBSTACLE_NONE;
}

static void note_cleaning(const struct shard *s, struct split_report *r) {
        const uint64_t n_bytes = foreign_bytes(s);
        struct cleaner_status status;

        cleaner_status(s->cleaner, &status);
        r->left_bytes += n_bytes;
        if (n_bytes > 0 && r->obstacle == SPLIT_OBSTACLE_NONE)
                r->obstacle = shard_is_damaged(s) ? SPLIT_OBSTACLE_DAMAGE
                                                  : obstacle_of_error(status.error);
}

static void note_child(const struct shard *child, struct split_report *r) {
        const struct raft_membership *m;

        r->has_child = true;
        note_cleaning(child, r);
        if (!shard_is_writable(child))
                return;

        m = raft_committed_membership(child->raft);
        r->child_nodes[r->n_child_nodes++] = child->node_id;
        for (unsigned i = 0; i < m->n && r->n_child_nodes < SHARD_REPLICAS_MAX; i++)
                if (m->members[i].node_id != child->node_id)
                        r->child_nodes[r->n_child_nodes++] = m->members[i].node_id;
}

static void
note_parent(struct split_work *w, const struct split *x, struct shard *s, struct split_report *r) {
        const struct moved *m = &s->state->moved;

        r->leads_parent = shard_is_writable(s);
        r->is_declined = m->split_id == x->id && m->has_declined;
        r->is_divided = m->split_id >= x->id && !r->is_declined;
        r->has_seed = m->seed;
        if (m->split_id < x->id && x->phase == SPLIT_PLANNED)
                prepare(w, s, r);
        if (!r->is_divided)
                return;

        note_cleaning(s, r);
        /* The end of the log has moved messages too, which may have been purged by now. */
        if (!m->seed && !w->has_flushed_rest) {
                w->has_flushed_rest = true;
                cleaner_flush(s->cleaner);
        }
}

/* ---- Looking ---- */

const char *split_obstacle_text(enum split_obstacle obstacle) {
        static const char *const texts[_SPLIT_OBSTACLE_MAX] = {
                [SPLIT_OBSTACLE_NO_LEADER] = "the shard has no leader",
                [SPLIT_OBSTACLE_MEMBERS] = "the shard's replicas are changing or do not respond",
                [SPLIT_OBSTACLE_TRANSACTION] = "a transaction is open on its partitions",
                [SPLIT_OBSTACLE_STALLED] = "a replica makes no progress",
                [SPLIT_OBSTACLE_DAMAGE] = "a replica is corrupt",
                [SPLIT_OBSTACLE_DISK_FULL] =
                        "a disk is too full; local backups increase the space that it needs",
                [SPLIT_OBSTACLE_ROLLED_BACK] =
                        "the shard was recovered from before the split; end it with drmqctl shards split --cancel",
        };

        return texts[obstacle];
}

static void set_local_obstacle(struct split_work *w, enum split_obstacle obstacle) {
        const usec_t now = io_now(w->splitter->broker->io);

        w->obstacle_usec = obstacle == SPLIT_OBSTACLE_NONE ? 0 : w->obstacle_usec ?: now;
        if (obstacle < SPLIT_OBSTACLE_STALLED && now < usec_add(w->obstacle_usec, PATIENCE_USEC))
                obstacle = SPLIT_OBSTACLE_NONE;
        if (obstacle != SPLIT_OBSTACLE_NONE && obstacle != w->local_obstacle)
                trace(w->splitter->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SPLIT_POSTPONED,
                      FIELDS(FIELD_SHARD(w->parent)),
                      "The split of shard %" PRIu64 " is postponed on this node because %s",
                      w->parent,
                      split_obstacle_text(obstacle));
        w->local_obstacle = obstacle;
}

/* Covers the causes that have no obstacle of their own. */
static void note_stall(struct split_work *w, const struct split *x, struct split_report *r) {
        const usec_t now = io_now(w->splitter->broker->io);
        const bool has_work = r->has_seed     ? !r->has_child
                              : r->is_divided ? !r->is_clean
                                              : x->phase == SPLIT_PLANNED && !r->is_prepared;

        if (!has_work || r->left_bytes < w->own.left_bytes)
                w->progress_usec = now;
        else if (now >= usec_add(w->progress_usec, r->has_seed ? PATIENCE_USEC / 2 : STALL_USEC))
                r->obstacle = r->obstacle ?: SPLIT_OBSTACLE_STALLED;
}

/* Returns when to look again. */
static usec_t look_at(struct split_work *w, const struct split *x) {
        struct broker *b = w->splitter->broker;
        struct shard *parent = broker_find_shard(b, x->parent),
                     *child = broker_find_shard(b, x->child);
        struct split_report r = { .node_id = b->shard_config.node_id };
        bool campaigns;

        if (!parent && !child)
                return SPLIT_POLL_USEC;

        if (parent)
                note_parent(w, x, parent, &r);
        if (child)
                note_child(child, &r);
        else if (r.has_seed && w->child_error < 0)
                r.obstacle = obstacle_of_error(w->child_error) ?: SPLIT_OBSTACLE_STALLED;
        r.is_clean = r.left_bytes == 0;
        note_stall(w, x, &r);

        note_report(w, &r);
        if (r.leads_parent)
                r.obstacle = split_lead(w, x, parent) ?: r.obstacle;
        note_report(w, &r);
        set_local_obstacle(w, r.obstacle);
        w->n_changes += reports_differ(&r, &w->own);
        w->own = r;
        send_report(w, w->calls, broker_metadata(b));
        send_report(w, w->calls + 1, parent);

        /* Clients find the child where they found the parent. */
        campaigns = r.leads_parent && r.has_seed && child && child->raft &&
                    raft_leader(child->raft) == 0;
        if (campaigns && io_now(b->io) >= w->campaign_usec) {
                w->campaign_usec = usec_add(io_now(b->io), CAMPAIGN_USEC);
                shard_campaign(child);
        }
        return campaigns ? CAMPAIGN_USEC : SPLIT_POLL_USEC;
}

void splitter_look(struct splitter *sp) {
        struct broker *b = sp->broker;
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        usec_t pause_usec = SPLIT_POLL_USEC;
        bool has_work = c->splits.n_nodes > 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                shard_log_set_reserve(b->shards[i]->log, splitter_reserve_bytes(b));
                has_work |= split_release_orphan(c, b->shards[i]);
        }
        LIST_FOREACH(&sp->works, w, struct split_work, link) {
                const struct split *x = split_of_parent(c, w->parent);

                if (!x || x->id != w->id)
                        work_free(w);
        }
        MAP_FOREACH(&c->splits, i) {
                const struct split *x = CONTAINER_OF(i, struct split, by_parent);
                struct split_work *w = work_get(sp, x);
                const usec_t usec = w ? look_at(w, x) : SPLIT_POLL_USEC;

                pause_usec = MIN(pause_usec, usec);
        }
        if (has_work) /* without memory, the next event looks again */
                (void) io_timer_set(b->io, &sp->timer, usec_add(io_now(b->io), pause_usec));
}

static struct split_work *work_of_parent(const struct splitter *sp, uint64_t parent) {
        const struct split *x =
                split_of_parent(&broker_metadata_state(sp->broker)->cluster, parent);

        return x ? split_work_find(sp, x) : NULL;
}

void splitter_on_child(struct splitter *sp, uint64_t parent, int error) {
        struct split_work *w = work_of_parent(sp, parent);

        if (w && error < 0 && error != w->child_error)
                trace(sp->broker->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_SPLIT_POSTPONED,
                      FIELDS(FIELD_SHARD(parent), FIELD_ERROR(error)),
                      "Cannot create the shard that is split from shard %" PRIu64 ": %s",
                      parent,
                      cleaner_error_text(error));
        if (w)
                w->child_error = error;
}

enum split_obstacle splitter_local_obstacle(const struct splitter *sp, uint64_t parent) {
        const struct split_work *w = work_of_parent(sp, parent);

        return w ? w->local_obstacle : SPLIT_OBSTACLE_NONE;
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct splitter *sp = userdata;

        drive_touch(sp->broker->drive);
        broker_settle(sp->broker);
}

int splitter_new(struct broker *b, struct splitter **ret) {
        struct splitter *sp = new0(struct splitter, 1);

        if (!sp)
                return -ENOMEM;
        sp->broker = b;
        sp->timer = (struct io_timer){ .on_timer = on_timer, .userdata = sp };
        list_init(&sp->works);
        *ret = sp;
        return 0;
}

struct splitter *splitter_free(struct splitter *sp) {
        if (!sp)
                return NULL;

        io_timer_cancel(sp->broker->io, &sp->timer);
        LIST_FOREACH(&sp->works, w, struct split_work, link)
                work_free(w);
        return mem_free(sp);
}
