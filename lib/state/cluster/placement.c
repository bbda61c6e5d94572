/* SPDX-License-Identifier: Apache-2.0 */
#include "state/cluster/placement.h"

#include "base/alloc.h"
#include "base/text/parse.h"
#include "state/operation.h"

bool node_labels_equal(const struct node_labels *a, const struct node_labels *b) {
        return a->only_role == b->only_role && streq(a->rack, b->rack);
}

int node_labels_from(const char *rack, uint64_t only_role, struct node_labels *ret) {
        const size_t n = rack ? strlen(rack) : 0;

        if (only_role >= NODE_ROLES_ALL || n > NODE_RACK_MAX ||
            (n > 0 && !topic_name_is_valid(rack)))
                return -EINVAL;

        *ret = (struct node_labels){ .only_role = (unsigned) only_role };
        if (n > 0)
                memcpy(ret->rack, rack, n);
        return 0;
}

const char *node_roles_name(unsigned only_role) {
        if (only_role == NODE_ROLE_METADATA)
                return "metadata";
        return only_role == NODE_ROLE_DATA ? "data" : "metadata,data";
}

bool placement_is_vacant(const struct state *metadata, uint64_t shard) {
        const struct cluster_shard *s = cluster_shard(&metadata->cluster, shard);

        if (!s || shard_class_is_default(s->class) || metadata->n_shard_partitions[shard] > 0)
                return false;
        for (unsigned i = 0; i < TRANSACTION_SLOTS; i++)
                if (metadata->transactions.homes[i] == shard)
                        return false;
        return !split_of_shard(&metadata->cluster, shard);
}

static void put_labels(struct byte_writer *w, uint64_t node_id, const struct node_labels *l) {
        byte_writer_uleb(w, node_id);
        byte_writer_string(w, l->rack);
        byte_writer_uleb(w, l->only_role);
}

static void put_class(struct byte_writer *w, uint64_t shard, struct shard_class k) {
        byte_writer_uleb(w, shard);
        byte_writer_uleb(w, k.n_replicas);
        byte_writer_uleb(w, k.is_rack_aware);
}

void placement_write_labels(struct byte_writer *w, uint64_t node_id, const struct node_labels *l) {
        byte_writer_u8(w, ADMIN_NODE_LABELS);
        put_labels(w, node_id, l);
}

void placement_write_class(struct byte_writer *w, uint64_t shard, struct shard_class k) {
        byte_writer_u8(w, ADMIN_SHARD_CLASS);
        put_class(w, shard, k);
}

int placement_apply_labels(struct state *s, struct operation *op) {
        struct cluster_node *n = cluster_node(&s->cluster, op->id);

        return n && node_labels_from(op->name, op->kind, &n->labels) >= 0 ? 0 : -EBADMSG;
}

int placement_apply_class(struct state *s, struct operation *op) {
        struct cluster_shard *shard = cluster_shard(&s->cluster, op->shard);

        if (!shard || shard->number == 0 || op->number > SHARD_REPLICAS_MAX ||
            op->flag > (op->number > 0))
                return -EBADMSG;

        shard->class = (struct shard_class){ (unsigned) op->number, op->flag != 0 };
        return 0;
}

static bool has_labels(const struct cluster_node *n) {
        return !node_labels_equal(&n->labels, &(struct node_labels){});
}

static size_t count_labels(const struct cluster *c) {
        size_t n = 0;

        MAP_FOREACH(&c->nodes, i)
                n += has_labels(CONTAINER_OF(i, struct cluster_node, by_id));
        return n;
}

static size_t count_classes(const struct cluster *c) {
        size_t n = 0;

        MAP_FOREACH(&c->shards, i)
                n += !shard_class_is_default(
                        CONTAINER_OF(i, struct cluster_shard, by_number)->class);
        return n;
}

bool placement_is_used(const struct state *s) {
        return count_labels(&s->cluster) > 0 || count_classes(&s->cluster) > 0;
}

void placement_encode(const struct state *s, struct byte_writer *w) {
        const struct cluster *c = &s->cluster;

        byte_writer_uleb(w, count_labels(c));
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                if (has_labels(n))
                        put_labels(w, n->id, &n->labels);
        }
        byte_writer_uleb(w, count_classes(c));
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *x = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (!shard_class_is_default(x->class))
                        put_class(w, x->number, x->class);
        }
}

/* Rejects rows that are repeated or hold the default, because @count then finds fewer. */
static int decode_rows(struct state *s,
                       struct byte_reader *b,
                       enum admin_op code,
                       size_t (*count)(const struct cluster *c)) {
        const uint64_t n = byte_reader_uleb(b);

        for (uint64_t i = 0; i < n; i++) {
                const int r = operation_restore(s, admin_operations.rows + code, b);

                if (r < 0)
                        return r;
        }
        return count(&s->cluster) == n ? 0 : -EBADMSG;
}

int placement_decode(struct state *s, struct byte_reader *b) {
        const int r = decode_rows(s, b, ADMIN_NODE_LABELS, count_labels);

        return r < 0 ? r : decode_rows(s, b, ADMIN_SHARD_CLASS, count_classes);
}
