/* SPDX-License-Identifier: Apache-2.0 */
/* Adds up the partitions of each shard, runs spread_plan(), and starts the splits that it finds. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/messages.h"
#include "drmqd/core/cluster/balancer-internal.h"
#include "drmqd/core/cluster/classes.h"
#include "drmqd/core/cluster/splitter.h"
#include "drmqd/core/node/route.h"

/* The sums are renewed no more often than this, for each partition of the cluster. */
#define SUM_USEC_PER_PARTITION 100u
/* A burst has ended if the rate has been far below the average for this long. */
#define IDLE_USEC (3 * USEC_PER_SEC)

static struct spread_unit unit_of(const struct balancer *x, uint64_t id) {
        const struct partition_record *r = partition_record_find(x, id);

        return (struct spread_unit){ id, 1, r ? r->peak_bytes : 0, r ? r->load : 0 };
}

int spread_measure(struct balancer *x) {
        const struct state *m = broker_metadata_state(x->broker);
        const usec_t now = io_now(x->broker->io);

        /* Partitions change their shard only when a shard is added. */
        if (x->n_summed_shards == m->cluster.shards.n_nodes &&
            now < x->summed_usec + m->topic_partitions.n_nodes * SUM_USEC_PER_PARTITION)
                return 0;

        x->n_summed_shards = 0;
        MAP_FOREACH(&x->shards, i) {
                struct shard_record *s = CONTAINER_OF(i, struct shard_record, by_number);

                s->sum = (struct spread_unit){};
                s->n_units = 0;
                s->has_ties = false;
        }
        MAP_FOREACH(&m->topic_partitions, i) {
                const struct topic_partition *p = CONTAINER_OF(i, struct topic_partition, by_id);
                struct shard_record *s = shard_record_get(x, p->shard);
                const struct spread_unit u = unit_of(x, p->id);

                if (!s || !grow(s->units, s->n_units_allocated, s->n_units + 1))
                        return -ENOMEM;
                s->units[s->n_units++] = u;
                s->sum.n_partitions++;
                s->sum.live_bytes += u.live_bytes;
                s->sum.load += u.load;
        }
        partition_records_prune(x);
        x->n_summed_shards = m->cluster.shards.n_nodes;
        x->n_summed_partitions = m->topic_partitions.n_nodes;
        x->summed_usec = now;
        return 0;
}

/* Joins the partitions that must stay together. That is costly, so it is done only for a shard that is to be split. */
static int find_ties(struct balancer *x, struct shard_record *s) {
        _cleanup_(split_units_done) struct split_units u = {};

        if (split_units_find(broker_metadata_state(x->broker), s->number, &u) < 0 ||
            !grow(s->units, s->n_units_allocated, u.n))
                return -ENOMEM;
        for (size_t i = 0; i < u.n; i++) {
                s->units[i] = unit_of(x, u.ids[i]);
                if (u.unit[i] == i)
                        continue;
                s->units[u.unit[i]].n_partitions++;
                s->units[u.unit[i]].live_bytes += s->units[i].live_bytes;
                s->units[u.unit[i]].load += s->units[i].load;
        }
        s->n_units = 0;
        for (size_t i = 0; i < u.n; i++)
                if (u.unit[i] == i)
                        s->units[s->n_units++] = s->units[i];
        s->has_ties = true;
        return 0;
}

bool spread_fits_disks(const struct balancer *x, const struct balance_shard *s) {
        const uint64_t max_bytes = x->broker->shard_config.retention.max_bytes;
        const struct balancer_plan *p = &x->plan;
        uint64_t n_replicas = s->n_nodes, n_places = 0;

        if (max_bytes == 0)
                return true;
        for (const struct balance_node *n = p->nodes; n < p->nodes + p->n_nodes; n++) {
                if (!balance_is_available(n))
                        continue;
                if (n->disk_bytes < max_bytes)
                        return true; /* the limit is not what keeps this disk from filling up */
                n_places += MAX((n->disk_bytes - MIN(n->reserve_bytes, n->disk_bytes)) / max_bytes,
                                UINT64_C(1));
        }
        for (size_t i = 0; i < p->n_shards; i++)
                n_replicas += p->shards[i].n_nodes;
        return n_replicas <= n_places;
}

static struct spread_source source_of(struct balancer *x,
                                      const struct balance_shard *shard,
                                      unsigned room[static CLASSES_MAX]) {
        const uint64_t number = shard->number;
        const struct cluster *c = &broker_metadata_state(x->broker)->cluster;
        const struct shard_record *s = shard_record_get(x, number);
        const struct shard_class k = cluster_shard(c, number)->class;

        if (split_of_shard(c, number))
                return (struct spread_source){};
        if (room[class_index(k)] == 0)
                room[class_index(k)] = 1 + class_room(c, k);
        return (struct spread_source){
                .units = s->units,
                .n_units = s->n_units,
                .has_room = room[class_index(k)] > 1 && io_now(x->broker->io) >= s->retry_usec &&
                            spread_fits_disks(x, shard),
                .is_idle = s->reported_usec >= s->busy_usec + IDLE_USEC,
        };
}

/* Whether a split is running that is not held up. */
static bool is_splitting(const struct balancer *x) {
        MAP_FOREACH(&broker_metadata_state(x->broker)->cluster.splits, i) {
                struct split_progress progress;

                split_progress(x->broker, CONTAINER_OF(i, struct split, by_parent), &progress);
                if (progress.obstacle == SPLIT_OBSTACLE_NONE ||
                    io_now(x->broker->io) < x->split_usec + BALANCER_STALLED_USEC)
                        return true;
        }
        return false;
}

static bool split_lacks_space(const struct balancer *x) {
        MAP_FOREACH(&broker_metadata_state(x->broker)->cluster.splits, i) {
                struct split_progress progress;

                split_progress(x->broker, CONTAINER_OF(i, struct split, by_parent), &progress);
                if (progress.obstacle == SPLIT_OBSTACLE_DISK_FULL)
                        return true;
        }
        return false;
}

static bool relieves_a_disk(const struct balancer_plan *p) {
        for (const struct balance_move *m = p->moves; m < p->moves + p->n_moves; m++)
                if (!m->is_leadership && m->from != BALANCE_NONE &&
                    disks_is_full(p->nodes + m->from))
                        return true;
        return false;
}

static int find_split(struct balancer *x, const struct balance_input *in) {
        _cleanup_(mem_freep) struct spread_source *sources =
                new (struct spread_source, in->n_shards + 1);
        struct balancer_plan *p = &x->plan;
        unsigned room[CLASSES_MAX] = {};
        struct shard_record *s;
        int r;

        if (!sources)
                return -ENOMEM;
        do {
                for (size_t i = 0; i < in->n_shards; i++)
                        sources[i] = source_of(x, p->shards + i, room);
                r = spread_plan(in, sources, p->moves, p->n_moves, &p->split, p->notes);
                if (r <= 0)
                        return r;
                s = shard_record_get(x, p->shards[p->split.shard].number);
        } while (!s->has_ties && (r = find_ties(x, s)) >= 0);
        if (r < 0)
                return r;

        p->leaves = new (bool, s->n_units);
        if (!p->leaves || spread_divide(in, sources + p->split.shard, &p->split, p->leaves) < 0)
                return -ENOMEM;
        p->n_leaving = 0;
        for (size_t i = 0; i < s->n_units; i++)
                p->n_leaving += p->leaves[i] ? s->units[i].n_partitions : 0;
        return 1;
}

int spread_make_plan(struct balancer *x, const struct balance_input *in) {
        struct balancer_plan *p = &x->plan;
        bool is_uneven;
        int r;

        p->notes = new0(struct spread_note, in->n_shards + 1);
        if (!p->notes)
                return -ENOMEM;
        p->is_splitting = is_splitting(x);
        p->split_lacks_space = split_lacks_space(x);
        if (p->is_splitting || !p->is_complete)
                return 0;
        if (p->has_full && (!p->stays_full || !p->disks_are_current)) /* I7 */
                return 0;
        /* Another split would be postponed too, and would keep its shard from moving. */
        if (p->split_lacks_space && relieves_a_disk(p))
                return 0;
        r = find_split(x, in);
        if (r < 0)
                return r;

        p->has_split = r > 0 && x->spread_after_usec > 0;
        p->lacks_split = r > 0 && x->spread_after_usec == 0;
        is_uneven = p->has_split;
        for (size_t i = 0; i < p->n_moves; i++)
                is_uneven = is_uneven || balancer_is_fine_tuning(p->moves + i);
        x->uneven_usec = is_uneven ? x->uneven_usec ?: io_now(x->broker->io) : 0;
        return 0;
}

void balancer_write_split(struct balancer *x,
                          const struct split_order *order,
                          enum balance_reason reason,
                          struct byte_writer *w) {
        struct shard_record *s = shard_record_get(x, order->parent);
        uint64_t child;

        if (split_plan(broker_metadata_state(x->broker), order, w, &child, s->problem) !=
            DRMQ_ERROR_NONE) {
                s->retry_usec = io_now(x->broker->io) + BALANCER_STALLED_USEC;
                return;
        }
        s->problem[0] = '\0';
        s->split_reason = reason;
        s->split_child = child;
        x->split_usec = io_now(x->broker->io);
        balancer_announce(x,
                          order->parent,
                          LOG_NOTICE,
                          DRMQ_MESSAGE_BALANCER_MOVE,
                          "Moving partitions of shard %" PRIu64 " to the new shard %" PRIu64
                          " (reason: %s)",
                          order->parent,
                          child,
                          balance_reason_name(reason));
}

/* A split that has not begun gives way to a replica that must move. One of the balancer's own also yields to a pause. */
static bool write_cancellation(struct balancer *x, struct byte_writer *w) {
        const struct cluster *c = &broker_metadata_state(x->broker)->cluster;
        const struct balancer_plan *p = &x->plan;

        MAP_FOREACH(&c->splits, i) {
                const struct split *split = CONTAINER_OF(i, struct split, by_parent);
                const struct shard_record *s = shard_record_get(x, split->parent);
                bool yields = c->is_balancer_paused && s && s->split_child == split->child &&
                              s->split_reason != BALANCE_REQUEST;

                for (size_t k = 0; k < p->n_moves && p->moves[k].reason < BALANCE_RACK; k++)
                        yields = yields || (p->shards[p->moves[k].shard].number == split->parent &&
                                            (!c->is_balancer_paused ||
                                             balance_is_requested(p->moves[k].reason)));
                if (yields && split->phase == SPLIT_PLANNED) {
                        split_write_step(w, SPLIT_OP_CANCEL, split->parent);
                        return true;
                }
        }
        return false;
}

/* I7 */
static bool is_urgent(const struct balancer_plan *p) {
        const struct balance_shard *s = p->shards + p->split.shard;

        for (unsigned i = 0; i < s->n_nodes; i++)
                if (disks_is_full(p->nodes + s->nodes[i]))
                        return true;
        return false;
}

bool spread_next(struct balancer *x, struct byte_writer *w) {
        const struct balancer_plan *p = &x->plan;
        _cleanup_(mem_freep) uint64_t *ids = NULL;
        const struct shard_record *s;
        size_t n = 0;

        if (write_cancellation(x, w))
                return true;
        if (!p->has_split || broker_metadata_state(x->broker)->cluster.is_balancer_paused ||
            (io_now(x->broker->io) < usec_add(x->uneven_usec, x->spread_after_usec) &&
             !is_urgent(p)) ||
            !balancer_is_at_rest(x, p->shards + p->split.shard))
                return false;

        s = shard_record_get(x, p->shards[p->split.shard].number);
        ids = new (uint64_t, s->n_units);
        for (size_t i = 0; ids && i < s->n_units; i++)
                if (p->leaves[i] &&
                    state_topic_partition(broker_metadata_state(x->broker), s->units[i].id))
                        ids[n++] = s->units[i].id;
        if (n > 0)
                balancer_write_split(
                        x,
                        &(struct split_order){ .parent = s->number, .ids = ids, .n_ids = n },
                        p->split.reason,
                        w);
        x->is_stale = true;
        return w->size > 0;
}
