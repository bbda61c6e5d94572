/* SPDX-License-Identifier: Apache-2.0 */
#include "state/topics/keys.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "state/operation.h"

#define BUCKETS 131072u
#define PREFETCH_DISTANCE 4u

static int key_compare(const void *hash, const struct map_node *n) {
        return key_hash_compare(hash, &CONTAINER_OF(n, struct key, by_hash)->hash);
}

static struct map_node **bucket_of(const struct keys *ks, const struct key_hash *hash) {
        return ks->buckets + le64_load(hash->bytes + 8) % BUCKETS;
}

/* A bucket stores only the root, so that many of them fit in the cache. Their counts are not used. */
static struct map tree_of(const struct keys *ks, const struct key_hash *hash) {
        return (struct map){ .root = ks->buckets ? *bucket_of(ks, hash) : NULL,
                             .n_nodes = 1,
                             .compare = key_compare };
}

static size_t class_of(uint64_t owner) {
        return (owner & KEY_OWNER_REQUESTS) != 0;
}

static bool is_queue_id(const struct key *k) {
        return k->owner == KEY_OWNER_QUEUES;
}

static struct key_share *root_of(struct keys *ks, const struct key *k) {
        return is_queue_id(k) ? &ks->queue_ids : ks->shares + class_of(k->owner);
}

/* Call it for each key in the order of by_age. */
static void note_if_oldest(struct keys *ks, struct key *k) {
        if (is_queue_id(k) && !ks->oldest_queue_id)
                ks->oldest_queue_id = k;
}

static struct key *next_queue_id(const struct keys *ks, const struct key *k) {
        for (struct list *l = k->by_age.next; l != &ks->by_age; l = l->next)
                if (is_queue_id(CONTAINER_OF(l, struct key, by_age)))
                        return CONTAINER_OF(l, struct key, by_age);
        return NULL;
}

void keys_init(struct keys *ks) {
        *ks = (struct keys){ .window = { .n_max = KEYS_MAX, .age_ms = KEY_AGE_MS_MAX } };
        key_shares_init(ks->shares);
        key_shares_init(ks->shares + 1);
        key_shares_init(&ks->queue_ids);
        list_init(&ks->by_age);
}

static void key_remove(struct keys *ks, struct key *k) {
        struct map tree = tree_of(ks, &k->hash);

        if (k == ks->oldest_queue_id)
                ks->oldest_queue_id = next_queue_id(ks, k);
        ks->n_results -= k->n_results;
        ks->n_keys--;
        ks->n_owned -= k->owner != KEY_OWNER_UNKNOWN;
        key_shares_remove(k);
        map_remove(&tree, &k->by_hash);
        *bucket_of(ks, &k->hash) = tree.root;
        list_remove(&k->by_age);
        mem_free(k);
}

void keys_clear(struct keys *ks) {
        LIST_FOREACH(&ks->by_age, k, struct key, by_age)
                key_remove(ks, k);
        ks->buckets = mem_free(ks->buckets);
}

static bool key_has_expired(const struct keys *ks, const struct key *k, int64_t time_ms) {
        const int64_t age_ms = is_queue_id(k) ? QUEUE_ID_AGE_MS : ks->window.age_ms;

        return time_ms > age_ms && k->time_ms < time_ms - age_ms;
}

bool keys_have_expired_queue_id(const struct keys *ks, int64_t time_ms) {
        return ks->oldest_queue_id && key_has_expired(ks, ks->oldest_queue_id, time_ms);
}

uint64_t keys_of_queue(const struct keys *ks, uint64_t topic_id) {
        const struct key_share *owner = key_shares_find(&ks->queue_ids, KEY_OWNER_QUEUES);
        const struct key_share *topic = owner ? key_shares_find(owner, topic_id) : NULL;

        return topic ? topic->n_keys : 0;
}

const struct key *keys_find(const struct keys *ks, const struct key_hash *hash, int64_t time_ms) {
        const struct map tree = tree_of(ks, hash);
        const struct map_node *n = map_find(&tree, hash);
        const struct key *k = n ? CONTAINER_OF(n, struct key, by_hash) : NULL;

        return k && !key_has_expired(ks, k, time_ms) ? k : NULL;
}

void keys_prefetch(const struct keys *ks, const struct key_hash *hash, bool is_second) {
        if (!ks->buckets)
                return;
        if (!is_second)
                __builtin_prefetch(bucket_of(ks, hash));
        else if (*bucket_of(ks, hash))
                __builtin_prefetch(&CONTAINER_OF(*bucket_of(ks, hash), struct key, by_hash)->hash);
}

/* The next victims are probably the keys after @k. */
static void evict(struct keys *ks, struct key *k) {
        const struct list *l = k->in_share.next;

        for (unsigned i = 1; i <= PREFETCH_DISTANCE && l != &k->share->keys; i++, l = l->next)
                if (i == PREFETCH_DISTANCE)
                        keys_prefetch(ks,
                                      &CONTAINER_OF(l, struct key, in_share)->hash,
                                      /* is_second= */ false);
        key_remove(ks, k);
        ks->n_evicted++;
}

void keys_expire(struct keys *ks, int64_t time_ms) {
        const uint64_t n_results_max = MAX(ks->window.n_max, (uint64_t) KEY_RESULTS_MAX);

        while (keys_have_expired_queue_id(ks, time_ms))
                key_remove(ks, ks->oldest_queue_id);
        LIST_FOREACH(&ks->by_age, k, struct key, by_age) {
                if (!key_has_expired(ks, k, time_ms))
                        break;
                key_remove(ks, k);
        }
        for (const struct key_share *s = ks->shares; s < ks->shares + ELEMENTSOF(ks->shares); s++)
                while (s->n_keys > ks->window.n_max || s->n_results > n_results_max)
                        evict(ks, key_shares_victim(s));
}

uint64_t keys_room(const struct keys *ks, uint64_t owner, uint64_t topic_id) {
        const struct key_share *all = ks->shares + class_of(owner);
        const struct key_share *user = key_shares_find(all, owner);
        const struct key_share *topic = user ? key_shares_find(user, topic_id) : NULL;
        const uint64_t n_users = all->children.n_nodes + !user;
        const uint64_t n_topics = (user ? user->children.n_nodes : 0) + !topic;
        const uint64_t n_free = ks->window.n_max - MIN(all->n_keys, ks->window.n_max);

        /* A topic loses its older keys first, and none while it is within an equal share. */
        return MAX(n_free + (topic ? topic->n_keys : 0), ks->window.n_max / n_users / n_topics);
}

int64_t keys_oldest_ms(const struct keys *ks, int64_t time_ms) {
        const struct key *k = list_first(&ks->by_age, struct key, by_age);

        /* An idle shard removes expired keys only with its next entry. */
        return k ? MIN(MAX(time_ms - k->time_ms, INT64_C(0)), ks->window.age_ms) : 0;
}

static void window_encode(const struct key_window *window, struct byte_writer *w) {
        byte_writer_uleb(w, window->n_max);
        byte_writer_uleb(w, (uint64_t) window->age_ms);
        byte_writer_uleb(w, (uint64_t) window->as_of_ms);
}

void key_window_write(struct byte_writer *w, const struct key_window *window) {
        byte_writer_uleb(w, 0);
        byte_writer_u8(w, GROUP_OP_KEY_WINDOW);
        window_encode(window, w);
}

int key_window_apply(struct state *s, struct operation *op) {
        if (op->number == 0 || op->number > KEY_WINDOW_KEYS_MAX || op->duration_ms == 0 ||
            op->duration_ms > KEY_WINDOW_AGE_MS_MAX || op->time_ms == 0 || op->time_ms > INT64_MAX)
                return -EBADMSG;
        s->keys.window =
                (struct key_window){ op->number, (int64_t) op->duration_ms, (int64_t) op->time_ms };
        return 0;
}

bool key_window_is_used(const struct state *s) {
        return s->keys.window.as_of_ms > 0;
}

void key_window_encode(const struct state *s, struct byte_writer *w) {
        window_encode(&s->keys.window, w);
}

static void key_encode(const struct key *k, struct byte_writer *w) {
        byte_writer_bytes(w, &k->hash, sizeof(k->hash));
        byte_writer_le64(w, k->fingerprint);
        byte_writer_uleb(w, k->n_partitions);
        byte_writer_uleb(w, k->n_results);
        for (uint32_t i = 0; i < k->n_results; i++) {
                byte_writer_uleb(w, k->results[i].partition_id);
                byte_writer_uleb(w, k->results[i].offset);
        }
}

void key_write(struct byte_writer *w, const struct key *k) {
        byte_writer_uleb(w, 0); /* an empty group name introduces an operation */
        byte_writer_u8(w, k->owner == KEY_OWNER_UNKNOWN ? GROUP_OP_KEY : GROUP_OP_OWNED_KEY);
        if (k->owner != KEY_OWNER_UNKNOWN)
                byte_writer_uleb(w, k->owner);
        key_encode(k, w);
}

/* Takes @k, and adds it as the newest key. It replaces one with the same hash. Return: 0; -ENOMEM. */
static int key_insert(struct keys *ks, struct key *k) {
        struct map_node *old;
        struct map tree;

        if (!ks->buckets)
                ks->buckets = new0(struct map_node *, BUCKETS);
        if (!ks->buckets || key_shares_add(root_of(ks, k), k) < 0) {
                mem_free(k);
                return -ENOMEM;
        }
        for (tree = tree_of(ks, &k->hash); map_insert(&tree, &k->hash, &k->by_hash, &old) < 0;
             tree = tree_of(ks, &k->hash))
                key_remove(ks, CONTAINER_OF(old, struct key, by_hash));
        *bucket_of(ks, &k->hash) = tree.root;
        list_append(&ks->by_age, &k->by_age);
        note_if_oldest(ks, k);
        ks->n_keys++;
        ks->n_owned += k->owner != KEY_OWNER_UNKNOWN;
        ks->n_results += k->n_results;
        return 0;
}

static int key_add(struct keys *ks, struct operation *op, int64_t time_ms) {
        struct key *k;

        if (op->number == 0 || op->number > PARTITIONS_PER_TOPIC_MAX || op->n > op->number)
                return -EBADMSG;
        k = mem_alloc0(sizeof(*k) + op->n * sizeof(k->results[0]));
        if (!k)
                return -ENOMEM;

        memcpy(&k->hash, op->hash, sizeof(k->hash));
        k->fingerprint = op->id;
        k->owner = op->member;
        k->time_ms = time_ms;
        k->n_partitions = (uint32_t) op->number;
        k->n_results = (uint32_t) op->n;
        for (uint64_t i = 0; i < op->n; i++) {
                k->results[i].partition_id = byte_reader_uleb(&op->items);
                k->results[i].offset = byte_reader_uleb(&op->items);
        }

        return key_insert(ks, k);
}

int keys_apply(struct state *s, struct operation *op) {
        return key_add(&s->keys, op, s->time_ms);
}

int key_window_decode(struct state *s, struct byte_reader *b) {
        return operation_restore(s, group_operations.rows + GROUP_OP_KEY_WINDOW, b);
}

struct key_hash key_hash_bind(const uint8_t hash[static sizeof(struct key_hash)],
                              uint64_t topic_id) {
        struct key_hash h;

        memcpy(&h, hash, sizeof(h));
        le64_store(h.bytes, (le64_load(hash) >> 48 << 48) | topic_id);
        return h;
}

bool key_copy_is_valid(const struct key_copy *c) {
        return c->time_ms > 0 && c->n_partitions > 0 &&
               c->n_partitions <= PARTITIONS_PER_TOPIC_MAX && c->end_offset <= OFFSET_MAX;
}

static bool is_same_request(const struct key *k, const struct key_copy *c) {
        return k && k->fingerprint == c->fingerprint && k->n_partitions == c->n_partitions;
}

bool keys_lack(const struct keys *ks, uint64_t partition_id, const struct key_copy *c) {
        const struct key *k = keys_find(ks, &c->hash, /* time_ms= */ 0);

        if (!k || k->time_ms < c->time_ms)
                return true;
        for (uint32_t i = 0; i < k->n_results; i++)
                if (k->results[i].partition_id == partition_id)
                        return false;
        return is_same_request(k, c) && c->end_offset > 0 && k->n_results < k->n_partitions;
}

/* The results stay in the order of their partitions, which clients rely on. */
int keys_merge(struct keys *ks, uint64_t partition_id, const struct key_copy *c) {
        const struct key *old = keys_find(ks, &c->hash, /* time_ms= */ 0);
        const uint32_t n_old = is_same_request(old, c) ? old->n_results : 0;
        uint32_t i = 0;
        struct key *k;

        if (!keys_lack(ks, partition_id, c))
                return 0;
        k = mem_alloc0(sizeof(*k) + (n_old + 1) * sizeof(k->results[0]));
        if (!k)
                return -ENOMEM;
        k->hash = c->hash;
        k->owner = KEY_OWNER_SHARED;
        k->fingerprint = c->fingerprint;
        k->n_partitions = (uint32_t) c->n_partitions;
        k->time_ms = MAX(c->time_ms, old ? old->time_ms : INT64_C(0));
        while (i < n_old && old->results[i].partition_id < partition_id)
                k->results[k->n_results++] = old->results[i++];
        if (c->end_offset > 0) {
                k->results[k->n_results++] = (struct key_result){ partition_id, c->end_offset - 1 };
                i += i < n_old && old->results[i].partition_id == partition_id;
        }
        while (i < n_old)
                k->results[k->n_results++] = old->results[i++];
        k->n_results = MIN(k->n_results, k->n_partitions);
        return key_insert(ks, k);
}

bool keys_are_used(const struct state *s) {
        return s->keys.n_keys > 0 && !BUG(FORGET_IDS);
}

void keys_encode(const struct state *s, struct byte_writer *w) {
        byte_writer_uleb(w, s->keys.n_keys);
        LIST_FOREACH(&s->keys.by_age, k, struct key, by_age) {
                byte_writer_le64(w, (uint64_t) k->time_ms);
                key_encode(k, w);
        }
}

int keys_decode(struct state *s, struct byte_reader *b) {
        const uint64_t n = byte_reader_uleb(b);

        /* The bound allows twice the limit for the ids of queues, because ids that were in flight
         * can exceed that limit. */
        if (n > (ELEMENTSOF(s->keys.shares) + 2) * KEY_WINDOW_KEYS_MAX)
                return -EBADMSG;
        for (uint64_t i = 0; i < n; i++) {
                _cleanup_(operation_done) struct operation op = {};
                const int64_t time_ms = (int64_t) byte_reader_le64(b);
                const int r = operation_read(group_operations.rows + GROUP_OP_KEY, b, &op)
                                      ?: key_add(&s->keys, &op, time_ms);

                if (r < 0)
                        return r;
        }
        return s->keys.n_keys == n ? 0 : -EBADMSG;
}

bool key_owners_are_used(const struct state *s) {
        return keys_are_used(s) && s->keys.n_owned > 0;
}

void key_owners_encode(const struct state *s, struct byte_writer *w) {
        LIST_FOREACH(&s->keys.by_age, k, struct key, by_age)
                byte_writer_uleb(w, k->owner);
}

int key_owners_decode(struct state *s, struct byte_reader *b) {
        LIST_FOREACH(&s->keys.by_age, k, struct key, by_age) {
                key_shares_remove(k);
                k->owner = byte_reader_uleb(b);
                s->keys.n_owned += k->owner != KEY_OWNER_UNKNOWN;
                if (key_shares_add(root_of(&s->keys, k), k) < 0)
                        return -ENOMEM;
                note_if_oldest(&s->keys, k);
        }
        return 0;
}
