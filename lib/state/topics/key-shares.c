/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/key-shares.h"

#include "base/alloc.h"
#include "state/topics/keys.h"

/* The window limits both keys and results. The larger fraction counts. */
static uint64_t size_of(const struct key_share *s) {
        return MAX(s->n_keys * (KEY_RESULTS_MAX / KEYS_MAX), s->n_results);
}

static int id_compare(const void *id, const struct map_node *n) {
        return CMP(*(const uint64_t *) id, CONTAINER_OF(n, struct key_share, by_id)->id);
}

static int size_compare(const void *share, const struct map_node *n) {
        const struct key_share *a = share, *b = CONTAINER_OF(n, struct key_share, by_size);

        return CMP(size_of(a), size_of(b)) ?: CMP(b->id, a->id);
}

void key_shares_init(struct key_share *root) {
        *root = (struct key_share){};
        map_init(&root->children, id_compare);
        map_init(&root->children_by_size, size_compare);
        list_init(&root->keys);
}

static struct key_share *child_get(struct key_share *parent, uint64_t id) {
        struct map_node *n = map_find(&parent->children, &id);
        struct key_share *s =
                n ? CONTAINER_OF(n, struct key_share, by_id) : new (struct key_share, 1);

        if (n || !s)
                return s;
        key_shares_init(s);
        s->parent = parent;
        s->id = id;
        (void) map_insert(&parent->children, &id, &s->by_id, NULL);
        (void) map_insert(&parent->children_by_size, s, &s->by_size, NULL);
        return s;
}

/* Updates @s, its owner and the root, and frees the first two if they become empty. */
static void resize(struct key_share *s, int64_t n_keys, int64_t n_results) {
        for (struct key_share *parent; (parent = s->parent); s = parent) {
                s->n_keys += (uint64_t) n_keys;
                s->n_results += (uint64_t) n_results;
                if (s->n_keys > 0 && parent->children.n_nodes == 1)
                        continue;
                map_remove(&parent->children_by_size, &s->by_size);
                if (s->n_keys > 0)
                        (void) map_insert(&parent->children_by_size, s, &s->by_size, NULL);
                else {
                        map_remove(&parent->children, &s->by_id);
                        mem_free(s);
                }
        }
        s->n_keys += (uint64_t) n_keys;
        s->n_results += (uint64_t) n_results;
}

int key_shares_add(struct key_share *root, struct key *k) {
        struct key_share *owner = child_get(root, k->owner);

        if (!owner)
                return -ENOMEM;
        k->share = child_get(owner, k->owner == KEY_OWNER_UNKNOWN ? 0 : key_hash_topic(&k->hash));
        if (!k->share) {
                resize(owner, 0, 0);
                return -ENOMEM;
        }
        list_append(&k->share->keys, &k->in_share);
        resize(k->share, 1, k->n_results);
        return 0;
}

void key_shares_remove(struct key *k) {
        if (!k->share)
                return;
        list_remove(&k->in_share);
        resize(TAKE_PTR(k->share), -1, -(int64_t) k->n_results);
}

struct key *key_shares_victim(const struct key_share *root) {
        const struct key_share *s = root;

        while (s->children.n_nodes > 0)
                s = CONTAINER_OF(map_last(&s->children_by_size), struct key_share, by_size);
        return CONTAINER_OF(s->keys.next, struct key, in_share);
}

const struct key_share *key_shares_find(const struct key_share *parent, uint64_t id) {
        const struct map_node *n = map_find(&parent->children, &id);

        return n ? CONTAINER_OF(n, struct key_share, by_id) : NULL;
}
