/* SPDX-License-Identifier: Apache-2.0 */
/* Polls the nodes for their load reports, and keeps a record of each node, shard and partition. */
#include "base/alloc.h"
#include "drmqd/core/cluster/balancer-internal.h"
#include "drmqd/core/cluster/load-report.h"
#include "drmqd/core/node/route.h"

#define CALL_USEC (5 * USEC_PER_SEC)
/* The load is an average over about this time. */
#define LOAD_USEC (60 * USEC_PER_SEC)
/* A partition's peak size falls to its present size with this time constant. */
#define PEAK_USEC (5 * USEC_PER_MINUTE)
/* Nodes report their partitions no more often than this, for each partition of the cluster. */
#define DETAIL_USEC_PER_PARTITION 200u
/* Reported sizes are limited to this, so that their sums cannot overflow. */
#define REPORTED_BYTES_MAX (UINT64_C(1) << 50)

static int node_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct node_record, by_id)->id);
}

static int shard_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct shard_record, by_number)->number);
}

static int partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct partition_record, by_id)->id);
}

void records_init(struct balancer *x) {
        map_init(&x->nodes, node_compare);
        map_init(&x->shards, shard_compare);
        map_init(&x->partitions, partition_compare);
}

void records_reset(struct balancer *x) {
        MAP_FOREACH(&x->nodes, i) {
                struct node_record *n = CONTAINER_OF(i, struct node_record, by_id);

                peers_call_cancel(&n->call);
                n->reported_usec = 0;
                n->is_dead = false;
        }
        MAP_FOREACH(&x->shards, i) {
                map_remove(&x->shards, i);
                mem_free(CONTAINER_OF(i, struct shard_record, by_number)->units);
                mem_free(CONTAINER_OF(i, struct shard_record, by_number));
        }
        MAP_FOREACH(&x->partitions, i) {
                map_remove(&x->partitions, i);
                mem_free(CONTAINER_OF(i, struct partition_record, by_id));
        }
        x->n_summed_shards = 0;
        x->uneven_usec = 0;
}

void records_done(struct balancer *x) {
        records_reset(x);
        MAP_FOREACH(&x->nodes, i) {
                map_remove(&x->nodes, i);
                mem_free(CONTAINER_OF(i, struct node_record, by_id));
        }
}

struct node_record *node_record_get(struct balancer *x, uint64_t id) {
        struct map_node *found = map_find(&x->nodes, &id);
        struct node_record *n;

        if (found)
                return CONTAINER_OF(found, struct node_record, by_id);
        n = new0(struct node_record, 1);
        if (!n)
                return NULL;
        *n = (struct node_record){ .balancer = x, .id = id, .silent_usec = io_now(x->broker->io) };
        (void) map_insert(&x->nodes, &id, &n->by_id, NULL);
        return n;
}

struct shard_record *shard_record_get(struct balancer *x, uint64_t number) {
        struct map_node *found = map_find(&x->shards, &number);
        struct shard_record *s;

        if (found)
                return CONTAINER_OF(found, struct shard_record, by_number);
        s = new0(struct shard_record, 1);
        if (!s)
                return NULL;
        *s = (struct shard_record){ .number = number, .progress_usec = io_now(x->broker->io) };
        (void) map_insert(&x->shards, &number, &s->by_number, NULL);
        return s;
}

const struct member_record *shard_record_member(const struct shard_record *s, uint64_t node_id) {
        for (unsigned i = 0; i < s->n_members; i++)
                if (s->members[i].node_id == node_id)
                        return s->members + i;
        return NULL;
}

struct partition_record *partition_record_find(const struct balancer *x, uint64_t id) {
        struct map_node *found = map_find(&x->partitions, &id);

        return found ? CONTAINER_OF(found, struct partition_record, by_id) : NULL;
}

void partition_records_prune(struct balancer *x) {
        MAP_FOREACH(&x->partitions, i) {
                struct partition_record *p = CONTAINER_OF(i, struct partition_record, by_id);

                if (state_topic_partition(broker_metadata_state(x->broker), p->id))
                        continue;
                map_remove(&x->partitions, i);
                mem_free(p);
        }
}

/* Adds @n_bytes, written in the last @usec, to the average over *@measured_usec. */
static void measure_load(uint64_t *average, usec_t *measured_usec, uint64_t n_bytes, usec_t usec) {
        const usec_t kept_usec = MIN(*measured_usec, LOAD_USEC);
        unsigned __int128 load;

        if (usec == 0)
                return;
        load = ((unsigned __int128) *average * kept_usec +
                (unsigned __int128) n_bytes * USEC_PER_SEC) /
               (kept_usec + usec);
        *average = (uint64_t) MIN(load, (unsigned __int128) REPORTED_BYTES_MAX);
        *measured_usec = kept_usec + usec;
}

static void
note_partition(struct balancer *x, uint64_t id, uint64_t n_bytes, uint64_t appended_bytes) {
        struct partition_record *p = partition_record_find(x, id);
        const usec_t now = io_now(x->broker->io);

        if (!p) {
                p = state_topic_partition(broker_metadata_state(x->broker), id)
                            ? new0(struct partition_record, 1)
                            : NULL;
                if (!p)
                        return;
                *p = (struct partition_record){ .id = id,
                                                .reported_usec = now,
                                                .appended_bytes = appended_bytes };
                (void) map_insert(&x->partitions, &id, &p->by_id, NULL);
        }
        measure_load(&p->load,
                     &p->measured_usec,
                     appended_bytes - MIN(appended_bytes, p->appended_bytes),
                     now - p->reported_usec);
        p->peak_bytes = MAX(MIN(n_bytes, REPORTED_BYTES_MAX),
                            (uint64_t) ((unsigned __int128) p->peak_bytes * PEAK_USEC /
                                        (PEAK_USEC + now - p->reported_usec)));
        p->appended_bytes = appended_bytes;
        p->reported_usec = now;
}

static void
note_members(struct balancer *x, struct shard_record *s, const Drmq__Proto__ShardLoad *m) {
        const struct cluster *c = &broker_metadata_state(x->broker)->cluster;
        const usec_t now = io_now(x->broker->io);
        const struct shard_record before = *s;

        s->n_members = 0;
        for (size_t i = 0; i < m->n_member && s->n_members < ELEMENTSOF(s->members); i++) {
                const Drmq__Proto__MemberLoad *k = m->member[i];
                const struct member_record *old = shard_record_member(&before, k->node_id);
                struct node_record *n =
                        cluster_node(c, k->node_id) ? node_record_get(x, k->node_id) : NULL;

                if (!n || shard_record_member(s, k->node_id))
                        continue;
                if (k->is_active)
                        n->silent_usec = now; /* I4 */
                if (!old || k->done_bytes > old->done_bytes)
                        s->progress_usec = now;
                s->members[s->n_members++] = (struct member_record){
                        .node_id = k->node_id,
                        .is_voter = k->is_voter,
                        .done_bytes = k->done_bytes,
                };
        }
}

static void note_shard(struct balancer *x, uint64_t leader, const Drmq__Proto__ShardLoad *m) {
        const struct cluster *c = &broker_metadata_state(x->broker)->cluster;
        struct shard_record *s = cluster_shard(c, m->shard) ? shard_record_get(x, m->shard) : NULL;
        const usec_t now = io_now(x->broker->io);

        /* A shard that was recovered by hand may go on in a lower term. */
        if (!s || (m->term < s->term && now < s->reported_usec + 2 * BALANCER_IDLE_POLL_USEC))
                return;

        if (s->leader == leader && s->term == m->term && m->written_bytes >= s->written_bytes)
                measure_load(&s->load,
                             &s->measured_usec,
                             m->written_bytes - s->written_bytes,
                             now - s->reported_usec);
        if (s->leader != leader || s->term != m->term ||
            (m->written_bytes - s->written_bytes) * 4 >=
                    (unsigned __int128) s->load * (now - s->reported_usec) / USEC_PER_SEC)
                s->busy_usec = now;
        s->reported_usec = now;
        s->leader = leader;
        s->term = m->term;
        s->n_bytes = MIN(m->n_bytes, REPORTED_BYTES_MAX);
        s->written_bytes = m->written_bytes;
        s->is_changing = m->is_changing;
        s->is_unrepairable = m->is_unrepairable;
        s->verifying_node = m->verifying_node;
        s->unverified_node = m->unverified_node;
        note_members(x, s, m);
        for (size_t i = 0; i + 3 <= m->n_partition; i += 3)
                note_partition(x, m->partition[i], m->partition[i + 1], m->partition[i + 2]);
}

static void note_report(struct node_record *n, const Drmq__Proto__LoadResponse *m) {
        struct balancer *x = n->balancer;

        if (n->reported_usec == 0)
                x->n_summed_shards = 0;
        n->reported_usec = io_now(x->broker->io);
        if (m->has_partitions)
                n->detailed_usec = n->reported_usec;
        n->disk_bytes = MIN(m->disk_bytes, REPORTED_BYTES_MAX);
        n->free_bytes = MIN(m->free_bytes, n->disk_bytes);
        n->reserve_bytes = MIN(m->reserve_bytes, n->disk_bytes);
        for (size_t i = 0; i < m->n_shard; i++)
                note_shard(x, n->id, m->shard[i]);
}

static bool is_polling(const struct balancer *x) {
        MAP_FOREACH(&x->nodes, i)
                if (peer_call_is_pending(&CONTAINER_OF(i, struct node_record, by_id)->call))
                        return true;
        return false;
}

static void on_response(struct peer_call *c, int error, const struct frame *answer) {
        struct node_record *n = CONTAINER_OF(c, struct node_record, call);
        _cleanup_(message_freep) Drmq__Proto__LoadResponse *m = NULL;

        if (error < 0 || answer->type != FRAME_LOAD ||
            message_unpack(response_descriptor(FRAME_LOAD), answer->header, (void **) &m) < 0)
                return;
        note_report(n, m);
        /* One plan per round is enough. If a node is slow, the timer goes on without it. */
        if (!is_polling(n->balancer))
                balancer_on_report(n->balancer);
}

void balancer_poll(struct balancer *x) {
        const struct state *metadata = broker_metadata_state(x->broker);
        const usec_t detail_usec = metadata->topic_partitions.n_nodes * DETAIL_USEC_PER_PARTITION;
        Drmq__Proto__LoadRequest q = DRMQ__PROTO__LOAD_REQUEST__INIT;
        _cleanup_(load_report_freep) Drmq__Proto__LoadResponse *own = NULL;
        struct broker *b = x->broker;

        x->polled_usec = io_now(b->io);
        MAP_FOREACH(&x->nodes, i) {
                struct node_record *n = CONTAINER_OF(i, struct node_record, by_id);

                q.with_partitions =
                        n->reported_usec == 0 || x->polled_usec >= n->detailed_usec + detail_usec;
                if (n->id == datadir_identity(b->datadir)->node_id) {
                        if (load_report_new(b, q.with_partitions, &own) >= 0)
                                note_report(n, own);
                } else if (n->is_up && !peer_call_is_pending(&n->call)) {
                        n->call = (struct peer_call){ .on_done = on_response };
                        (void) peers_call(b->peers,
                                          n->id,
                                          &n->call,
                                          FRAME_LOAD,
                                          &q,
                                          /* table= */ NULL,
                                          /* table_bytes= */ 0,
                                          CALL_USEC);
                }
        }
        x->is_stale = true;
}
