/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The idempotency keys and de-duplication ids of produce requests,
 * with the offsets that each request was given on this shard.
 * A key is logged in the same entry as its messages, so every replica has either both or neither.
 *
 *  I1  by_age is ordered by time_ms. After each entry, no key is older than window.age_ms, and there are
 *      at most window.n_max keys, with KEY_RESULTS_MAX results in total or one each if that is more.
 *      These limits hold separately for the owners with and without KEY_OWNER_REQUESTS.
 *      key-shares.h selects the keys to evict. Keys that a mirror has copied keep their times but are added last, so
 *      they may stay in memory after they have expired.
 *  I2  The ids of KEY_OWNER_QUEUES are exempt from the window. Each stays for QUEUE_ID_AGE_MS and is never evicted,
 *      so the leader must limit how many it logs.
 *
 * The operation GROUP_OP_KEY holds:
 *     hash (16 bytes), fingerprint (8 bytes), partition count, number of results, and for each result
 *     its partition id and offset
 * The checkpoint section holds the number of keys and then, oldest first, each key's time (8 bytes)
 * followed by the same fields.
 *
 * GROUP_OP_OWNED_KEY begins with the owner. A section of its own holds the owner of each key, in the same order.
 *
 * GROUP_OP_KEY_WINDOW and a second checkpoint section hold the three fields of struct key_window.
 */

#include "base/bytes.h"
#include "base/list.h"
#include "base/map.h"
#include "base/queue-ids.h"
#include "state/topics/key-shares.h"

/* The owner of keys from earlier levels, and that of mirrors and of clients that are not users. */
#define KEY_OWNER_UNKNOWN 0u
#define KEY_OWNER_SHARED 1u
#define KEY_OWNER_REQUESTS (UINT64_C(1) << 40)
/* The owner of the de-duplication ids of SQS, which belong to their queue. */
#define FEATURE_LEVEL_QUEUE_IDS 15u
#define KEY_OWNER_QUEUES (UINT64_C(1) << 41)
#define KEY_AUTO_PREFIX "drmq-auto-"

/* The window of a shard that has logged none. */
#define KEYS_MAX 100000u
#define KEY_AGE_MS_MAX (INT64_C(24) * 60 * 60 * 1000)
#define KEY_RESULTS_MAX 1000000u
/* The largest window. */
#define KEY_WINDOW_KEYS_MAX 5000000u
#define KEY_WINDOW_AGE_MS_MAX (365 * KEY_AGE_MS_MAX)

struct state;

/* Identifies a key together with its topic. */
struct key_hash {
        uint8_t bytes[16];
};

/* See key_hash_bind(). */
static inline uint64_t key_hash_topic(const struct key_hash *h) {
        return le64_load(h->bytes) << 16 >> 16;
}

static inline int key_hash_compare(const struct key_hash *a, const struct key_hash *b) {
        const uint64_t x = le64_load(a->bytes + 8), y = le64_load(b->bytes + 8);

        return x != y ? CMP(x, y) : memcmp(a, b, 8);
}

/* The offset of a request's first message in one partition. The others follow without a gap. */
struct key_result {
        uint64_t partition_id;
        uint64_t offset;
};

struct key {
        struct map_node by_hash;
        struct key_hash hash;
        struct list by_age, in_share;
        struct key_share *share;
        uint64_t owner;
        uint64_t fingerprint; /* of the messages, computed by the client */
        int64_t time_ms;
        uint32_t n_partitions; /* that the client distributed the messages over */
        uint32_t n_results;
        struct key_result results[];
};

/* A key of a mirror's source, for one partition. The two clusters may divide its results over other shards. */
struct key_copy {
        struct key_hash hash;
        uint64_t fingerprint, n_partitions;
        int64_t time_ms;
        uint64_t end_offset; /* the result's offset plus 1; 0: no result */
};

struct key_window {
        uint64_t n_max;
        int64_t age_ms;
        int64_t as_of_ms; /* the time of shard 0 when the leader read the settings; 0: never logged */
};

struct keys {
        struct map_node *
                *buckets; /* by hash; roots of trees, because a client can choose colliding ids */
        struct list by_age;
        struct key_share shares[2]; /* without and with KEY_OWNER_REQUESTS */
        struct key_share queue_ids; /* those of KEY_OWNER_QUEUES */
        struct key *oldest_queue_id;
        uint64_t n_keys, n_owned, n_results;
        struct key_window window;
        uint64_t n_evicted; /* keys removed before window.age_ms; in no checkpoint */
};

/* The number of keys in the fuller of the two windows. */
static inline uint64_t keys_fullest(const struct keys *ks) {
        return MAX(ks->shares[0].n_keys, ks->shares[1].n_keys);
}

void keys_init(struct keys *ks);
/* Removes all keys. @ks stays usable. */
void keys_clear(struct keys *ks);
/* Returns NULL if the key is unknown, or has expired at @time_ms. */
const struct key *keys_find(const struct keys *ks, const struct key_hash *hash, int64_t time_ms);
/* Starts to load what a lookup will need: the bucket, or in a second call its first key. Lookups mostly wait for memory. */
void keys_prefetch(const struct keys *ks, const struct key_hash *hash, bool is_second);
/* The number of keys that one entry can add for a topic without evicting any of those same keys. */
uint64_t keys_room(const struct keys *ks, uint64_t owner, uint64_t topic_id);
/* The number of ids of KEY_OWNER_QUEUES that a topic has. */
uint64_t keys_of_queue(const struct keys *ks, uint64_t topic_id);
/* Whether an entry at @time_ms would remove an id of KEY_OWNER_QUEUES. */
bool keys_have_expired_queue_id(const struct keys *ks, int64_t time_ms);
/* Overwrites the start of a hash with the id of a topic's partition 0. Whatever hash a mirror supplies, the result
 * cannot match a key of another topic. */
struct key_hash key_hash_bind(const uint8_t hash[static sizeof(struct key_hash)],
                              uint64_t topic_id);

bool key_copy_is_valid(const struct key_copy *c);
/* Whether keys_merge() would add anything. */
bool keys_lack(const struct keys *ks, uint64_t partition_id, const struct key_copy *c);
/* Return: 0; -ENOMEM. */
int keys_merge(struct keys *ks, uint64_t partition_id, const struct key_copy *c);

/* Writes GROUP_OP_KEY or GROUP_OP_OWNED_KEY. The time is not used. */
void key_write(struct byte_writer *w, const struct key *k);
/* Write GROUP_OP_KEY_WINDOW, and decode its section. Return: 0; -EBADMSG. */
void key_window_write(struct byte_writer *w, const struct key_window *window);
int key_window_decode(struct state *s, struct byte_reader *b);
/* The age of the oldest key at @time_ms, or 0 if there is none. */
int64_t keys_oldest_ms(const struct keys *ks, int64_t time_ms);
/* Restores I1 and I2 at the end of an entry. */
void keys_expire(struct keys *ks, int64_t time_ms);

/* The checkpoint sections (state/sections.h). */
bool key_window_is_used(const struct state *s);
void key_window_encode(const struct state *s, struct byte_writer *w);
bool keys_are_used(const struct state *s);
void keys_encode(const struct state *s, struct byte_writer *w);
int keys_decode(struct state *s, struct byte_reader *b);
bool key_owners_are_used(const struct state *s);
void key_owners_encode(const struct state *s, struct byte_writer *w);
int key_owners_decode(struct state *s, struct byte_reader *b);
