/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What is in flight, laid over the applied state.
 *
 *  I1  An item is here as long as the last ticket that touched it is not applied; then the state
 *      says the same.
 *  I2  All lists are in the order of tickets, oldest first.
 */
#include "drmqd/core/shard/head.h"

#include "base/alloc.h"

struct head_partition {
        struct map_node by_id;
        struct list by_ticket;
        uint64_t id;
        uint64_t ticket;
        uint64_t next_offset;
};

struct head_key {
        uint64_t partition_id;
        int64_t producer_id;
};

struct head_producer {
        struct map_node by_key;
        struct list by_ticket;
        struct head_key key;
        uint64_t ticket;
        struct producer_window window;
};

struct head_idempotency_key {
        struct packed_key hash;
        uint64_t ticket;
};

static int head_partition_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, CONTAINER_OF(n, struct head_partition, by_id)->id);
}

static inline int head_producer_compare(const void *key, const struct map_node *n) {
        const struct head_key *a = key, *b = &CONTAINER_OF(n, struct head_producer, by_key)->key;

        return a->partition_id != b->partition_id ? CMP(a->partition_id, b->partition_id)
                                                  : CMP(a->producer_id, b->producer_id);
}

void head_init(struct head *h, const struct state *state) {
        h->state = state;
        map_init(&h->partitions, head_partition_compare);
        map_init(&h->producers, head_producer_compare);
        list_init(&h->partitions_by_ticket);
        list_init(&h->producers_by_ticket);
        packed_map_init(&h->keys[0].map, sizeof(struct head_idempotency_key));
        h->keys[0].last_ticket = h->applied_ticket = 0;
        h->keys[1] = h->keys[0];
}

static void head_drop(struct head *h, uint64_t ticket) {
        h->applied_ticket = MAX(h->applied_ticket, ticket);
        for (size_t i = 0; i < ELEMENTSOF(h->keys) && h->keys[1].last_ticket <= ticket; i++) {
                if (h->keys[0].last_ticket == 0 && h->keys[1].last_ticket == 0)
                        break; /* both are empty */
                packed_map_done(&h->keys[1].map);
                h->keys[1] = h->keys[0];
                packed_map_init(&h->keys[0].map, sizeof(struct head_idempotency_key));
                h->keys[0].last_ticket = 0;
        }
        for (;;) {
                struct head_partition *p =
                        list_first(&h->partitions_by_ticket, struct head_partition, by_ticket);

                if (!p || p->ticket > ticket)
                        break;
                map_remove(&h->partitions, &p->by_id);
                list_remove(&p->by_ticket);
                mem_free(p);
        }
        for (;;) {
                struct head_producer *p =
                        list_first(&h->producers_by_ticket, struct head_producer, by_ticket);

                if (!p || p->ticket > ticket)
                        break;
                map_remove(&h->producers, &p->by_key);
                list_remove(&p->by_ticket);
                mem_free(p);
        }
}

void head_clear(struct head *h) {
        head_drop(h, UINT64_MAX);
        h->applied_ticket = 0;
}

void head_applied(struct head *h, uint64_t ticket) {
        head_drop(h, ticket);
}

static struct packed_key pack_hash(const struct key_hash *hash) {
        return (struct packed_key){ le64_load(hash->bytes + 8), le64_load(hash->bytes) };
}

int head_add_key(struct head *h, uint64_t ticket, const struct key_hash *hash) {
        const struct head_idempotency_key k = { pack_hash(hash), ticket };

        h->keys[0].last_ticket = ticket;
        return packed_map_insert(&h->keys[0].map, &k) ? 0 : -ENOMEM;
}

uint64_t head_key_ticket(const struct head *h, const struct key_hash *hash) {
        const struct packed_key key = pack_hash(hash);

        for (size_t i = 0; i < ELEMENTSOF(h->keys); i++) {
                const struct head_idempotency_key *k = packed_map_from(&h->keys[i].map, key);

                if (k && k->hash.major == key.major && k->hash.minor == key.minor)
                        return k->ticket > h->applied_ticket ? k->ticket : 0;
        }
        return 0;
}

static struct head_partition *head_partition(const struct head *h, uint64_t id) {
        struct map_node *n = map_find_with(&h->partitions, &id, head_partition_compare);

        return n ? CONTAINER_OF(n, struct head_partition, by_id) : NULL;
}

static struct head_producer *head_producer(const struct head *h, const struct head_key *key) {
        struct map_node *n = map_find_with(&h->producers, key, head_producer_compare);

        return n ? CONTAINER_OF(n, struct head_producer, by_key) : NULL;
}

uint64_t head_next_offset(const struct head *h, uint64_t partition_id) {
        const struct head_partition *hp = head_partition(h, partition_id);
        const struct partition *p;

        if (hp)
                return hp->next_offset;

        p = state_partition(h->state, partition_id);
        return p ? p->next_offset : 0;
}

static bool is_active_in_state(const struct head *h, const struct head_key *key) {
        const struct producer *p = state_producer(h->state, key->partition_id, key->producer_id);

        return p && !p->is_idle;
}

bool head_producer_is_active(const struct head *h, uint64_t partition_id, int64_t producer_id) {
        const struct head_key key = { partition_id, producer_id };

        return head_producer(h, &key) || is_active_in_state(h, &key);
}

size_t head_count_new_producers(const struct head *h) {
        size_t n = 0;

        LIST_FOREACH(&h->producers_by_ticket, p, struct head_producer, by_ticket)
                n += !is_active_in_state(h, &p->key);
        return n;
}

enum producer_verdict head_judge(const struct head *h,
                                 uint64_t partition_id,
                                 const struct batch_view *v,
                                 struct producer_batch *ret_duplicate,
                                 uint64_t *ret_ticket) {
        struct head_key key = { partition_id, v->producer_id };
        const struct head_producer *hp;
        const struct producer *p;

        assert(ret_ticket);

        if (!batch_has_producer(v))
                return PRODUCER_NEXT;

        hp = head_producer(h, &key);
        if (hp) {
                *ret_ticket = hp->ticket;
                return producer_judge(&hp->window, v, ret_duplicate);
        }

        *ret_ticket = 0;
        p = state_producer(h->state, partition_id, v->producer_id);
        return producer_judge(p ? &p->window : NULL, v, ret_duplicate);
}

enum producer_verdict head_judge_in_run(const struct head *h,
                                        uint64_t partition_id,
                                        const struct batch_view *v,
                                        struct producer_batch *ret_duplicate,
                                        uint64_t *ret_ticket) {
        const enum producer_verdict verdict =
                head_judge(h, partition_id, v, ret_duplicate, ret_ticket);
        const struct head_producer *hp;
        const struct producer *p;

        if (verdict != PRODUCER_OUT_OF_SEQUENCE)
                return verdict;
        hp = head_producer(h, &(struct head_key){ partition_id, v->producer_id });
        p = state_producer(h->state, partition_id, v->producer_id);
        return (hp ||
                p) && producer_window_contains(hp ? &hp->window : &p->window, v, ret_duplicate)
                       ? PRODUCER_DUPLICATE
                       : verdict;
}

static int head_add_partition(struct head *h, uint64_t ticket, uint64_t id, uint64_t next_offset) {
        struct head_partition *p = head_partition(h, id);

        if (!p) {
                p = new0(struct head_partition, 1);
                if (!p)
                        return -ENOMEM;
                p->id = id;
                list_init(&p->by_ticket);
                /* not there: looked above */
                (void) map_insert(&h->partitions, &id, &p->by_id, NULL);
        }

        p->ticket = ticket;
        p->next_offset = next_offset;
        list_remove(&p->by_ticket);
        list_append(&h->partitions_by_ticket, &p->by_ticket); /* I2 */
        return 0;
}

int head_add(struct head *h,
             uint64_t ticket,
             uint64_t partition_id,
             const struct batch_view *v,
             uint64_t base_offset,
             int64_t append_time_ms) {
        struct head_key key = { partition_id, v->producer_id };
        struct head_producer *hp = NULL;
        int r;

        if (batch_has_producer(v) && !batch_is_control(v)) {
                hp = head_producer(h, &key);
                if (!hp) {
                        const struct producer *p =
                                state_producer(h->state, partition_id, v->producer_id);

                        hp = new0(struct head_producer, 1);
                        if (!hp)
                                return -ENOMEM;
                        hp->key = key;
                        list_init(&hp->by_ticket);
                        if (p)
                                hp->window = p->window;
                }
        }

        r = head_add_partition(
                h, ticket, partition_id, base_offset + (uint64_t) v->last_offset_delta + 1);
        if (r < 0) {
                if (hp && hp->ticket == 0)
                        mem_free(hp);
                return r;
        }
        if (!hp)
                return 0;

        if (hp->ticket == 0)
                /* not there: looked above */
                (void) map_insert(&h->producers, &key, &hp->by_key, NULL);
        hp->ticket = ticket;
        producer_window_add(&hp->window, v, base_offset, append_time_ms);
        list_remove(&hp->by_ticket);
        list_append(&h->producers_by_ticket, &hp->by_ticket); /* I2 */
        return 0;
}

int head_add_to_run(struct head *h,
                    uint64_t ticket,
                    uint64_t partition_id,
                    const struct batch_view *v,
                    uint64_t base_offset,
                    int64_t append_time_ms) {
        struct head_producer *hp =
                head_producer(h, &(struct head_key){ partition_id, v->producer_id });

        if (!hp || hp->ticket != ticket || !producer_window_extend(&hp->window, v, base_offset))
                return head_add(h, ticket, partition_id, v, base_offset, append_time_ms);
        /* This cannot fail, because the previous batch has added the partition. */
        return head_add_partition(
                h, ticket, partition_id, base_offset + (uint64_t) v->last_offset_delta + 1);
}
