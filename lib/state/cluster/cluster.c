/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes, shards and settings as shard 0 wants them; invariants I1 and I2 are those of cluster.h. */
#include "state/cluster/cluster.h"

#include "base/alloc.h"
#include "state/operation.h"

static int node_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct cluster_node, by_id)->id);
}

static int shard_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key,
                   CONTAINER_OF(n, struct cluster_shard, by_number)->number);
}

static int setting_compare(const void *key, const struct map_node *n) {
        return strcmp(key, CONTAINER_OF(n, struct cluster_setting, by_key)->key);
}

void cluster_init(struct cluster *c) {
        *c = (struct cluster){};
        map_init(&c->nodes, node_compare);
        map_init(&c->shards, shard_compare);
        map_init(&c->settings, setting_compare);
        splits_init(c);
}

static void node_free(struct cluster *c, struct cluster_node *n) {
        map_remove(&c->nodes, &n->by_id);
        mem_free(n->address);
        mem_free(n);
}

static void setting_free(struct cluster *c, struct cluster_setting *s) {
        map_remove(&c->settings, &s->by_key);
        mem_free(s->key);
        mem_free(s->value);
        mem_free(s);
}

void cluster_done(struct cluster *c) {
        splits_done(c);
        MAP_FOREACH(&c->nodes, n)
                node_free(c, CONTAINER_OF(n, struct cluster_node, by_id));
        MAP_FOREACH(&c->shards, n) {
                map_remove(&c->shards, n);
                mem_free(CONTAINER_OF(n, struct cluster_shard, by_number));
        }
        MAP_FOREACH(&c->settings, n)
                setting_free(c, CONTAINER_OF(n, struct cluster_setting, by_key));
}

void cluster_replace(struct cluster *c, const struct cluster *before) {
        c->n_changes = before->n_changes + 1;
        c->n_setting_changes = before->n_setting_changes + 1;
}

struct cluster_node *cluster_node(const struct cluster *c, uint64_t id) {
        struct map_node *n = map_find(&c->nodes, &id);

        return n ? CONTAINER_OF(n, struct cluster_node, by_id) : NULL;
}

struct cluster_shard *cluster_shard(const struct cluster *c, uint64_t number) {
        struct map_node *n = map_find(&c->shards, &number);

        return n ? CONTAINER_OF(n, struct cluster_shard, by_number) : NULL;
}

struct cluster_setting *cluster_setting(const struct cluster *c, const char *key) {
        struct map_node *n = map_find(&c->settings, key);

        return n ? CONTAINER_OF(n, struct cluster_setting, by_key) : NULL;
}

bool cluster_shard_has(const struct cluster_shard *s, uint64_t node_id) {
        for (unsigned i = 0; i < s->n_nodes; i++)
                if (s->nodes[i] == node_id)
                        return true;
        return false;
}

bool cluster_shard_is_founder(const struct cluster_shard *s, uint64_t node_id) {
        for (unsigned i = 0; i < s->n_founders; i++)
                if (s->founders[i].node_id == node_id)
                        return true;
        return false;
}

void cluster_shard_found(struct cluster_shard *s, const struct cluster *c, int64_t time_ms) {
        s->n_founders = 0;
        s->founded_ms = time_ms;
        for (unsigned i = 0; i < s->n_nodes; i++) {
                const struct cluster_node *n = cluster_node(c, s->nodes[i]);
                unsigned at = s->n_founders++;

                assert(n && n->incarnation != 0);
                for (; at > 0 && s->founders[at - 1].node_id > n->id; at--)
                        s->founders[at] = s->founders[at - 1];
                s->founders[at] = (struct cluster_founder){
                        .node_id = n->id,
                        .incarnation = n->incarnation,
                };
        }
}

const char *node_state_name(enum node_state state) {
        static const char *const names[_NODE_STATE_MAX] = {
                [NODE_ACTIVE] = "active",
                [NODE_DRAINING] = "draining",
                [NODE_LEAVING] = "leaving",
                [NODE_REMOVED] = "removed",
        };

        return state > 0 && state < _NODE_STATE_MAX ? names[state] : "unknown";
}

/* ---- Bytes of nodes and shards: the same in operations and in checkpoints ---- */

static void put_node(struct byte_writer *w,
                     uint64_t id,
                     uint64_t incarnation,
                     const char *address,
                     enum node_state state) {
        byte_writer_uleb(w, id);
        byte_writer_le64(w, incarnation);
        byte_writer_string(w, address);
        byte_writer_u8(w, (uint8_t) state);
}

static void put_shard(struct byte_writer *w, const struct cluster_shard *s) {
        byte_writer_uleb(w, s->number);
        byte_writer_uleb(w, s->n_replicas);
        byte_writer_uleb(w, s->n_founders);
        byte_writer_le64(w, (uint64_t) s->founded_ms);
        byte_writer_le64(w, s->token);
        byte_writer_uleb(w, s->n_nodes);
        for (unsigned i = 0; i < s->n_nodes; i++)
                byte_writer_uleb(w, s->nodes[i]);
        for (unsigned i = 0; i < s->n_founders; i++) {
                byte_writer_uleb(w, s->founders[i].node_id);
                byte_writer_le64(w, s->founders[i].incarnation);
        }
}

/* Sets a node's row, or makes it. */
static int get_node(struct cluster *c, struct operation *op) {
        struct cluster_node *n;

        if (op->id == 0 || op->kind == 0 || op->kind >= _NODE_STATE_MAX)
                return -EBADMSG;

        n = cluster_node(c, op->id);
        if (!n) {
                if (c->nodes.n_nodes >= CLUSTER_NODES_MAX)
                        return -EBADMSG;
                n = new0(struct cluster_node, 1);
                if (!n)
                        return -ENOMEM;
                n->id = op->id;
                (void) map_insert(
                        &c->nodes, &op->id, &n->by_id, NULL); /* not there: looked above */
        }

        n->incarnation = op->number;
        n->state = (enum node_state) op->kind;
        mem_free(n->address);
        n->address = TAKE_PTR(op->text);
        return 0;
}

int cluster_shard_read(struct byte_reader *b, struct cluster_shard *ret) {
        uint64_t number = byte_reader_uleb(b);
        uint64_t n_replicas = byte_reader_uleb(b);
        uint64_t n_founders = byte_reader_uleb(b);
        int64_t founded_ms = (int64_t) byte_reader_le64(b);
        uint64_t token = byte_reader_le64(b);
        uint64_t n_nodes = byte_reader_uleb(b);
        struct cluster_shard wanted = { .number = number,
                                        .founded_ms = founded_ms,
                                        .token = token };

        if (b->failed || number > SHARD_NUMBER_MAX || n_replicas == 0 ||
            n_replicas > SHARD_REPLICAS_MAX || n_nodes > SHARD_REPLICAS_MAX ||
            n_founders > SHARD_REPLICAS_MAX)
                return -EBADMSG;

        wanted.n_replicas = (unsigned) n_replicas;
        for (uint64_t i = 0; i < n_nodes; i++) {
                uint64_t id = byte_reader_uleb(b);

                if (b->failed || id == 0 || cluster_shard_has(&wanted, id))
                        return -EBADMSG;
                wanted.nodes[wanted.n_nodes++] = id;
        }
        for (uint64_t i = 0; i < n_founders; i++) {
                struct cluster_founder *f = wanted.founders + wanted.n_founders++;

                f->node_id = byte_reader_uleb(b);
                f->incarnation = byte_reader_le64(b);
                if (b->failed || f->node_id == 0 || f->incarnation == 0 ||
                    (i > 0 && f->node_id <= f[-1].node_id))
                        return -EBADMSG;
        }

        *ret = wanted;
        return 0;
}

static int get_shard(struct cluster *c, struct byte_reader *b) {
        struct cluster_shard *s, wanted;

        if (cluster_shard_read(b, &wanted) < 0)
                return -EBADMSG;
        s = cluster_shard(c, wanted.number);
        if (!s) {
                s = new0(struct cluster_shard, 1);
                if (!s)
                        return -ENOMEM;
                s->number = wanted.number;
                (void) map_insert(&c->shards, &s->number, &s->by_number, NULL); /* looked above */
        }

        s->is_pinned = s->is_pinned && s->nodes[0] == wanted.nodes[0];
        s->n_replicas = wanted.n_replicas;
        s->n_nodes = wanted.n_nodes;
        memcpy(s->nodes, wanted.nodes, sizeof(s->nodes));
        s->n_founders = wanted.n_founders;
        memcpy(s->founders, wanted.founders, sizeof(s->founders));
        s->founded_ms = wanted.founded_ms;
        s->token = wanted.token;
        return 0;
}

static void put_setting(struct byte_writer *w, const char *key, const char *value) {
        byte_writer_string(w, key);
        byte_writer_string(w, value);
}

/* Sets it, or where the value is empty forgets it. */
static int get_setting(struct cluster *c, struct operation *op) {
        struct cluster_setting *s;

        if (op->name[0] == '\0')
                return -EBADMSG;

        s = cluster_setting(c, op->name);
        if (op->text[0] == '\0') {
                if (s)
                        setting_free(c, s);
                return 0;
        }
        if (!s) {
                if (c->settings.n_nodes >= CLUSTER_SETTINGS_MAX)
                        return -EBADMSG;
                s = new0(struct cluster_setting, 1);
                if (!s)
                        return -ENOMEM;
                s->key = TAKE_PTR(op->name);
                (void) map_insert(&c->settings, s->key, &s->by_key, NULL); /* looked above */
        }

        mem_free(s->value);
        s->value = TAKE_PTR(op->text);
        return 0;
}

/* ---- Operations ---- */

void cluster_write_node(struct byte_writer *w,
                        uint64_t id,
                        uint64_t incarnation,
                        const char *address,
                        enum node_state state) {
        assert(state != NODE_REMOVED);

        byte_writer_u8(w, ADMIN_NODE_SET);
        put_node(w, id, incarnation, address, state);
}

void cluster_write_node_remove(struct byte_writer *w, uint64_t id) {
        byte_writer_u8(w, ADMIN_NODE_REMOVE);
        byte_writer_uleb(w, id);
}

void cluster_write_shard(struct byte_writer *w, const struct cluster_shard *s) {
        byte_writer_u8(w, ADMIN_SHARD_SET);
        put_shard(w, s);
}

void cluster_write_feature_level(struct byte_writer *w, uint64_t level) {
        byte_writer_u8(w, ADMIN_FEATURE_LEVEL);
        byte_writer_uleb(w, level);
}

void cluster_write_setting(struct byte_writer *w, const char *key, const char *value) {
        byte_writer_u8(w, ADMIN_SETTING);
        put_setting(w, key, value);
}

int cluster_apply_node(struct state *s, struct operation *op) {
        const int r = get_node(&s->cluster, op);

        return r >= 0 && op->kind == NODE_REMOVED ? -EBADMSG : r; /* that has its own operation */
}

int cluster_apply_node_remove(struct state *s, struct operation *op) {
        struct cluster_node *n = cluster_node(&s->cluster, op->id);

        if (!n)
                return -EBADMSG;

        n->state = NODE_REMOVED; /* I1 */
        return 0;
}

int cluster_apply_shard(struct state *s, struct operation *op) {
        return get_shard(&s->cluster, op->rest);
}

int cluster_apply_feature_level(struct state *s, struct operation *op) {
        s->cluster.feature_level = MAX(s->cluster.feature_level, op->number); /* I2 */
        return 0;
}

int cluster_apply_setting(struct state *s, struct operation *op) {
        s->cluster.n_setting_changes++;
        return get_setting(&s->cluster, op);
}

/* ---- Checkpoints ---- */

void cluster_encode(const struct cluster *c, struct byte_writer *w) {
        byte_writer_uleb(w, c->feature_level);
        byte_writer_uleb(w, c->nodes.n_nodes);
        MAP_FOREACH(&c->nodes, i) {
                const struct cluster_node *n = CONTAINER_OF(i, struct cluster_node, by_id);

                put_node(w, n->id, n->incarnation, n->address, n->state);
        }
        byte_writer_uleb(w, c->shards.n_nodes);
        MAP_FOREACH(&c->shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                put_shard(w, s);
        }
}

int cluster_decode(struct cluster *c, struct byte_reader *b) {
        uint64_t n, last_id = 0;
        int r;

        c->feature_level = byte_reader_uleb(b);
        n = byte_reader_uleb(b);
        for (uint64_t i = 0; i < n && !b->failed; i++) {
                _cleanup_(operation_done) struct operation op = {};

                r = operation_read(admin_operations.rows + ADMIN_NODE_SET, b, &op)
                            ?: get_node(c, &op);
                if (r < 0)
                        return r;
                if (op.id <= last_id)
                        return -EBADMSG;
                last_id = op.id;
        }

        n = byte_reader_uleb(b);
        for (uint64_t i = 0; i < n && !b->failed; i++) {
                r = get_shard(c, b);
                if (r < 0)
                        return r;
                if (c->shards.n_nodes != i + 1)
                        return -EBADMSG; /* one of them twice */
        }

        return b->failed ? -EBADMSG : 0;
}

void cluster_encode_settings(const struct cluster *c, struct byte_writer *w) {
        byte_writer_uleb(w, c->settings.n_nodes);
        MAP_FOREACH(&c->settings, i) {
                const struct cluster_setting *s = CONTAINER_OF(i, struct cluster_setting, by_key);

                put_setting(w, s->key, s->value);
        }
}

int cluster_decode_settings(struct cluster *c, struct byte_reader *b) {
        uint64_t n = byte_reader_uleb(b);
        int r;

        for (uint64_t i = 0; i < n && !b->failed; i++) {
                _cleanup_(operation_done) struct operation op = {};

                r = operation_read(admin_operations.rows + ADMIN_SETTING, b, &op)
                            ?: get_setting(c, &op);
                if (r < 0)
                        return r;
                if (c->settings.n_nodes != i + 1)
                        return -EBADMSG; /* one of them twice, or of no value */
        }

        return b->failed ? -EBADMSG : 0;
}
