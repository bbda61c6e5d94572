/* SPDX-License-Identifier: Apache-2.0 */
/* The part of shard 0's leader in a split. The invariants are those of splitter.h. */
#include "drmqd/core/cluster/splitter-internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/cluster/plan.h"
#include "drmqd/core/node/route.h"

/* ---- Progress ---- */

const char *split_stage_name(enum split_stage stage) {
        return stage == SPLIT_STAGE_PREPARING  ? "preparing"
               : stage == SPLIT_STAGE_DIVIDING ? "dividing"
                                               : "cleaning";
}

void split_progress(const struct broker *b, const struct split *x, struct split_progress *ret) {
        const struct split_work *w = split_work_find(b->splitter, x);
        const bool is_placed = x->phase == SPLIT_PLACED;
        bool has_leader = false;

        *ret = (struct split_progress){ .stage = is_placed ? SPLIT_STAGE_CLEANING
                                                           : SPLIT_STAGE_PREPARING };
        if (!w)
                return;

        ret->total_bytes = w->peak_bytes[is_placed];
        SPLIT_FOREACH_REPORT(w, r) {
                has_leader |= r->leads_parent;
                if (r->is_divided == is_placed)
                        ret->left_bytes = MAX(ret->left_bytes, r->left_bytes);
                else if (r->is_divided)
                        ret->stage = SPLIT_STAGE_DIVIDING;
                if (r->obstacle > ret->obstacle) {
                        ret->obstacle = r->obstacle;
                        ret->node_id = r->obstacle >= SPLIT_OBSTACLE_STALLED ? r->node_id : 0;
                }
        }
        if (!has_leader && ret->obstacle == SPLIT_OBSTACLE_NONE &&
            io_now(b->io) >= usec_add(w->begun_usec, SPLIT_REPORT_VALID_USEC))
                ret->obstacle = SPLIT_OBSTACLE_NO_LEADER;
}

/* ---- Steps ---- */

/* The child begins with the replicas that it has. */
static bool place(struct broker *b,
                  const struct split *x,
                  const struct split_report *r,
                  struct byte_writer *w) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        const struct cluster_shard *parent = cluster_shard(c, x->parent);
        struct cluster_shard child = {
                .number = x->child,
                .n_replicas = MAX(parent->n_replicas, r->n_child_nodes),
                /* Without a token, a shard gains replicas when the cluster grows. */
                .token = parent->token == 0 && shard_class_is_default(x->class)
                                 ? 0
                                 : io_random_u64(b->io) | 1,
        };

        for (unsigned i = 0; i < r->n_child_nodes; i++) {
                if (!cluster_node(c, r->child_nodes[i]) ||
                    cluster_shard_has(&child, r->child_nodes[i]))
                        return false;
                child.nodes[child.n_nodes++] = r->child_nodes[i];
        }
        cluster_write_shard(w, &child);
        if (!shard_class_is_default(x->class))
                placement_write_class(w, child.number, x->class);
        split_write_step(w, SPLIT_OP_PLACE, x->parent);
        return true;
}

/* Returns whether it has planned the split again, with the partitions that are tied to its own by now. */
static bool abandon(const struct state *metadata, const struct split *x, struct byte_writer *w) {
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        size_t n = 0;

        split_write_step(w, SPLIT_OP_END, x->parent);
        if (x->phase == SPLIT_CANCELLING ||
            split_close(metadata, x->parent, x->ids, x->n_ids, &ids, &n) < 0 || n == 0)
                return false;
        split_write_plan(w, x->parent, x->child, x->class, ids, n);
        return true;
}

/* A follower that cannot clean does not hold up the others, because replicas are copied from the leader. */
static bool may_end(const struct split_work *work) {
        bool is_released = false, has_leader = false;

        SPLIT_FOREACH_REPORT(work, r) {
                const bool leads = r->leads_parent || r->n_child_nodes > 0;

                is_released |= r->leads_parent && r->is_divided && !r->has_seed;
                has_leader |= r->n_child_nodes > 0;
                if (!r->is_clean && (leads || r->obstacle == SPLIT_OBSTACLE_NONE) &&
                    !BUG(SPLIT_MOVES_EARLY))
                        return false;
        }
        return is_released && has_leader;
}

/* Returns false if the child would have no quorum with the replicas of its class. */
static bool end(const struct broker *b, const struct split *x, struct byte_writer *w) {
        const struct cluster *c = &broker_metadata_state(b)->cluster;
        struct cluster_shard child = *cluster_shard(c, x->child);
        bool is_up[SHARD_REPLICAS_MAX];

        if (!shard_class_is_default(child.class) && child.n_replicas != child.class.n_replicas) {
                child.n_replicas = child.class.n_replicas;
                for (unsigned i = 0; i < child.n_nodes; i++)
                        is_up[i] = peers_is_up(b->peers, child.nodes[i]);
                plan_shrink(c, &child, is_up);
                if (!decide_is_up(b, &child))
                        return false;
                cluster_write_shard(w, &child);
        }
        split_write_step(w, SPLIT_OP_END, x->parent);
        return true;
}

/* Returns the end of a sentence about the step that it has written, or NULL. */
static const char *next_step(struct broker *b, const struct split *x, struct byte_writer *w) {
        const struct split_work *work = split_work_find(b->splitter, x);

        if (!work)
                return NULL;
        if (x->phase == SPLIT_PLACED)
                return may_end(work) && end(b, x, w) ? "is complete" : NULL;

        SPLIT_FOREACH_REPORT(work, r) {
                if (r->n_child_nodes > 0 && place(b, x, r, w))
                        return "has moved its partitions";
                if (r->is_declined)
                        return abandon(broker_metadata_state(b), x, w) ? "begins again"
                                                                       : "was cancelled";
        }
        return NULL;
}

bool split_decide_next(struct broker *b,
                       struct byte_writer *w,
                       char ret_text[static SPLIT_PROBLEM_MAX]) {
        MAP_FOREACH(&broker_metadata_state(b)->cluster.splits, i) {
                const struct split *x = CONTAINER_OF(i, struct split, by_parent);
                const char *step = next_step(b, x, w);

                if (!step)
                        continue;
                (void) snprintf(ret_text,
                                SPLIT_PROBLEM_MAX,
                                "The split of shard %" PRIu64 " into shards %" PRIu64
                                " and %" PRIu64 " %s",
                                x->parent,
                                x->parent,
                                x->child,
                                step);
                return true;
        }
        return false;
}

/* ---- Requests ---- */

static bool is_rolled_back(const struct broker *b, const struct split *x) {
        struct split_progress progress;

        split_progress(b, x, &progress);
        return progress.obstacle == SPLIT_OBSTACLE_ROLLED_BACK;
}

enum drmq_error split_decide_request(const struct broker *b,
                                     const Drmq__Proto__SplitRequest *q,
                                     struct byte_writer *w,
                                     char ret_text[static SPLIT_PROBLEM_MAX]) {
        const struct state *metadata = broker_metadata_state(b);
        const struct split *x = split_of_parent(&metadata->cluster, q->shard);
        const struct split_order order = {
                .parent = q->shard,
                .ids = q->partition_id,
                .n_ids = q->n_partition_id,
                .has_class = q->replicas > 0 || q->is_rack_aware,
                .class = { q->replicas, q->is_rack_aware },
        };
        enum drmq_error code = DRMQ_ERROR_NONE;

        if (q->ties && q->n_partition_id == 2) {
                split_write_ties(w, metadata, q->partition_id[0], q->partition_id[1]);
                (void) snprintf(ret_text,
                                SPLIT_PROBLEM_MAX,
                                "Partitions %" PRIu64 " and %" PRIu64
                                " stay on one shard, because an atomic request has used both",
                                q->partition_id[0],
                                q->partition_id[1]);
                return DRMQ_ERROR_NONE;
        }
        if (!q->cancel)
                code = split_plan(metadata, &order, w, &(uint64_t){ 0 }, ret_text);
        else if (x && x->phase != SPLIT_PLACED)
                split_write_step(w, SPLIT_OP_CANCEL, q->shard);
        else if (x &&
                 is_rolled_back(b, x)) /* the parent's old copy may be the last one, so it stays */
                split_write_step(w, SPLIT_OP_END, q->shard);
        else {
                (void) snprintf(ret_text,
                                SPLIT_PROBLEM_MAX,
                                "Shard %" PRIu64 " has no split that can still be cancelled",
                                q->shard);
                return DRMQ_ERROR_INVALID_ARGUMENT;
        }
        if (code == DRMQ_ERROR_NONE)
                (void) snprintf(ret_text,
                                SPLIT_PROBLEM_MAX,
                                "A split of shard %" PRIu64 " %s",
                                q->shard,
                                q->cancel ? "is being cancelled" : "was requested");
        return code;
}
