/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/targets.h"

#include "base/alloc.h"
#include "state/operation.h"

static int target_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct target, by_id)->partition_id);
}

void targets_init(struct map *targets) {
        map_init(targets, target_compare);
}

void targets_done(struct map *targets) {
        MAP_FOREACH(targets, i) {
                map_remove(targets, i);
                mem_free(CONTAINER_OF(i, struct target, by_id));
        }
}

struct target *target_find(const struct state *s, uint64_t partition_id) {
        struct map_node *n = map_find(&s->targets, &partition_id);

        return n ? CONTAINER_OF(n, struct target, by_id) : NULL;
}

const struct target *target_pending(const struct state *s, uint64_t partition_id) {
        const struct target *t = target_find(s, partition_id);

        return t && t->kind != TARGET_HELD ? t : NULL;
}

bool replica_wish_equal(const struct replica_wish *a, const struct replica_wish *b) {
        return shard_class_equal(a->class, b->class) && a->n_nodes == b->n_nodes &&
               memcmp(a->nodes, b->nodes, a->n_nodes * sizeof(a->nodes[0])) == 0;
}

static void put(struct byte_writer *w,
                uint64_t id,
                enum target_kind kind,
                const struct replica_wish *wish,
                uint64_t n_cluster_nodes) {
        byte_writer_uleb(w, id);
        byte_writer_u8(w, (uint8_t) kind);
        byte_writer_uleb(w, wish->class.n_replicas);
        byte_writer_u8(w, wish->class.is_rack_aware);
        byte_writer_uleb(w, n_cluster_nodes);
        byte_writer_uleb(w, wish->n_nodes);
        for (unsigned i = 0; i < wish->n_nodes; i++)
                byte_writer_uleb(w, wish->nodes[i]);
}

void target_write(struct byte_writer *w,
                  const struct cluster *c,
                  uint64_t partition_id,
                  enum target_kind kind,
                  const struct replica_wish *wish) {
        byte_writer_u8(w, ADMIN_TARGET);
        put(w, partition_id, kind, wish ?: &(struct replica_wish){}, c->nodes.n_nodes);
}

static int read_wish(struct operation *op, struct replica_wish *ret) {
        if (op->number > SHARD_REPLICAS_MAX || op->flag > (op->number > 0) ||
            op->n > SHARD_REPLICAS_MAX)
                return -EBADMSG;

        *ret = (struct replica_wish){ .class = { (unsigned) op->number, op->flag != 0 },
                                      .n_nodes = (unsigned) op->n };
        for (unsigned i = 0; i < ret->n_nodes; i++) {
                ret->nodes[i] = byte_reader_uleb(&op->items);
                for (unsigned k = 0; k < i; k++)
                        if (ret->nodes[k] == ret->nodes[i])
                                return -EBADMSG;
        }
        return 0;
}

int target_apply(struct state *s, struct operation *op) {
        struct target *t = target_find(s, op->partition_id);
        struct replica_wish wish;

        if (op->kind > TARGET_PREVIOUS || read_wish(op, &wish) < 0)
                return -EBADMSG;

        if (op->kind == TARGET_NONE || op->kind == TARGET_PREVIOUS) {
                if (t && op->kind == TARGET_PREVIOUS)
                        t->previous = wish;
                else if (t) {
                        map_remove(&s->targets, &t->by_id);
                        mem_free(t);
                }
                return 0;
        }
        if (!t) {
                t = new0(struct target, 1);
                if (!t)
                        return -ENOMEM;
                t->partition_id = op->partition_id;
                (void) map_insert(&s->targets, &t->partition_id, &t->by_id, NULL);
        }
        t->kind = (enum target_kind) op->kind;
        t->wish = wish;
        t->n_cluster_nodes = op->index;
        return 0;
}

bool targets_are_used(const struct state *s) {
        return s->targets.n_nodes > 0;
}

void targets_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->targets.n_nodes);
        MAP_FOREACH(&s->targets, i) {
                const struct target *t = CONTAINER_OF(i, struct target, by_id);

                put(w, t->partition_id, t->kind, &t->wish, t->n_cluster_nodes);
                put(w, t->partition_id, TARGET_PREVIOUS, &t->previous, /* n_cluster_nodes= */ 0);
        }
}

int targets_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i / 2 < n; i++) {
                const int r = operation_restore(s, admin_operations.rows + ADMIN_TARGET, b);

                if (r < 0)
                        return r;
        }
        return s->targets.n_nodes == n ? 0 : -EBADMSG;
}
