/* SPDX-License-Identifier: Apache-2.0 */
/* Nodes, shards and settings as shard 0 wants them; invariants I1 and I2 are those of cluster.h. */
#include "state/cluster/cluster.h"

#include "base/alloc.h"
#include "state/state.h"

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
static int get_node(struct cluster *c, struct byte_reader *b, struct cluster_node **ret) {
        uint64_t id = byte_reader_uleb(b);
        uint64_t incarnation = byte_reader_le64(b);
        _cleanup_(mem_freep) char *address = byte_reader_string(b, NODE_ADDRESS_MAX);
        unsigned state = byte_reader_u8(b);
        struct cluster_node *n;

        if (b->failed)
                return byte_reader_result(b);
        if (id == 0 || state == 0 || state >= _NODE_STATE_MAX)
                return -EBADMSG;

        n = cluster_node(c, id);
        if (!n) {
                if (c->nodes.n_nodes >= CLUSTER_NODES_MAX)
                        return -EBADMSG;
                n = new0(struct cluster_node, 1);
                if (!n)
                        return -ENOMEM;
                n->id = id;
                (void) map_insert(&c->nodes, &id, &n->by_id, NULL); /* not there: looked above */
        }

        n->incarnation = incarnation;
        n->state = (enum node_state) state;
        mem_free(n->address);
        n->address = TAKE_PTR(address);
        *ret = n;
        return 0;
}

static int get_shard(struct cluster *c, struct byte_reader *b) {
        uint64_t number = byte_reader_uleb(b);
        uint64_t n_replicas = byte_reader_uleb(b);
        uint64_t n_founders = byte_reader_uleb(b);
        int64_t founded_ms = (int64_t) byte_reader_le64(b);
        uint64_t token = byte_reader_le64(b);
        uint64_t n_nodes = byte_reader_uleb(b);
        struct cluster_shard *s, wanted = {};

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

        s = cluster_shard(c, number);
        if (!s) {
                s = new0(struct cluster_shard, 1);
                if (!s)
                        return -ENOMEM;
                s->number = number;
                (void) map_insert(&c->shards, &number, &s->by_number, NULL); /* looked above */
        }

        s->is_pinned = s->is_pinned && s->nodes[0] == wanted.nodes[0];
        s->n_replicas = wanted.n_replicas;
        s->n_nodes = wanted.n_nodes;
        memcpy(s->nodes, wanted.nodes, sizeof(s->nodes));
        s->n_founders = wanted.n_founders;
        memcpy(s->founders, wanted.founders, sizeof(s->founders));
        s->founded_ms = founded_ms;
        s->token = token;
        return 0;
}

static void put_setting(struct byte_writer *w, const char *key, const char *value) {
        byte_writer_string(w, key);
        byte_writer_string(w, value);
}

/* Sets it, or where the value is empty forgets it. */
static int get_setting(struct cluster *c, struct byte_reader *b) {
        _cleanup_(mem_freep) char *key = byte_reader_string(b, SETTING_KEY_MAX);
        _cleanup_(mem_freep) char *value = byte_reader_string(b, SETTING_VALUE_MAX);
        struct cluster_setting *s;

        if (b->failed)
                return byte_reader_result(b);
        if (key[0] == '\0')
                return -EBADMSG;

        s = cluster_setting(c, key);
        if (value[0] == '\0') {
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
                s->key = TAKE_PTR(key);
                (void) map_insert(&c->settings, s->key, &s->by_key, NULL); /* looked above */
        }

        mem_free(s->value);
        s->value = TAKE_PTR(value);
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

int cluster_apply_node(struct cluster *c, struct byte_reader *b) {
        struct cluster_node *n = NULL;
        int r;

        r = get_node(c, b, &n);
        if (r < 0)
                return r;
        return n->state == NODE_REMOVED ? -EBADMSG : 0; /* there is an operation for that */
}

int cluster_apply_node_remove(struct cluster *c, struct byte_reader *b) {
        struct cluster_node *n = cluster_node(c, byte_reader_uleb(b));

        if (b->failed || !n)
                return -EBADMSG;

        n->state = NODE_REMOVED; /* I1 */
        return 0;
}

int cluster_apply_shard(struct cluster *c, struct byte_reader *b) {
        return get_shard(c, b);
}

int cluster_apply_feature_level(struct cluster *c, struct byte_reader *b) {
        uint64_t level = byte_reader_uleb(b);

        if (b->failed)
                return -EBADMSG;

        c->feature_level = MAX(c->feature_level, level); /* I2 */
        return 0;
}

int cluster_apply_setting(struct cluster *c, struct byte_reader *b) {
        c->n_setting_changes++;
        return get_setting(c, b);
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
                struct cluster_node *node = NULL;

                r = get_node(c, b, &node);
                if (r < 0)
                        return r;
                if (node->id <= last_id)
                        return -EBADMSG;
                last_id = node->id;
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
                r = get_setting(c, b);
                if (r < 0)
                        return r;
                if (c->settings.n_nodes != i + 1)
                        return -EBADMSG; /* one of them twice, or of no value */
        }

        return b->failed ? -EBADMSG : 0;
}
