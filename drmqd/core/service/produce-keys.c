/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-keys.h"

#include "auth/hmac.h"
#include "base/alloc.h"
#include "base/crc32c.h"
#include "base/text/job-result.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/id-list.h"
#include "proto/table.h"

/* Owned keys are hashed with the topic's name, and its id is added afterwards, so that a mirror can exchange it.
 * Earlier ones are hashed with the id. */
struct hasher {
        struct hmac by_name, by_id;
        const struct shard *shard;
        uint64_t topic_id;
        int64_t now_ms;
        bool tries_both;
        bool separates_requests;
};

static bool has_prefix(const void *text, size_t n, const char *prefix) {
        return n >= strlen(prefix) && memcmp(text, prefix, strlen(prefix)) == 0;
}

/* Each user or certificate has keys of its own. Other clients share theirs. */
static const char *owner_name(const struct principal *p) {
        return p->kind == PRINCIPAL_USER || (p->kind == PRINCIPAL_ANONYMOUS && strchr(p->name, '='))
                       ? p->name
                       : "";
}

/* Ids are kept apart from keys by a last byte that no user name has. */
static void
scope_init(struct hmac *h, const void *topic, size_t n_topic, const char *user, bool is_id) {
        uint8_t scope[TOPIC_NAME_MAX + 1 + USER_NAME_MAX + 1];
        const size_t n_user = strlen(user);

        memcpy(scope, topic, n_topic);
        memcpy(scope + n_topic, user, n_user + 1);
        scope[n_topic + n_user] = 0xff;
        hmac_init(h, scope, n_topic + n_user + is_id);
}

const struct key *
produce_keys_find(const struct produce_keys *ks, size_t i, const struct shard *s, int64_t now_ms) {
        const struct key *k = keys_find(&s->state->keys, &ks->keys[i].hash, now_ms);

        return k && (ks->max_age_ms == 0 || now_ms - k->time_ms <= ks->max_age_ms) ? k : NULL;
}

/* Sets the hash of the next key, and returns whether it is a duplicate. */
static bool try_hash(struct produce_keys *ks,
                     const struct hasher *h,
                     bool is_named,
                     const void *text,
                     size_t n) {
        struct key_hash *hash = &ks->keys[ks->n].hash;
        uint8_t digest[AUTH_PROOF_BYTES];
        uint64_t ticket;

        hmac_compute(is_named ? &h->by_name : &h->by_id, text, n, digest);
        if (is_named)
                *hash = key_hash_bind(digest, h->topic_id);
        else
                memcpy(hash, digest, sizeof(*hash));
        ticket = head_key_ticket(&h->shard->head, hash);
        ks->ticket = MAX(ks->ticket, ticket);
        return ticket > 0 || produce_keys_find(ks, ks->n, h->shard, h->now_ms);
}

static void add_key(struct produce_keys *ks, const struct hasher *h, const void *text, size_t n) {
        const bool is_named = ks->owner != KEY_OWNER_UNKNOWN;

        if ((h->tries_both && try_hash(ks, h, !is_named, text, n)) ||
            try_hash(ks, h, is_named, text, n))
                ks->has_duplicate = true;
        if (h->separates_requests && (!ks->is_id || has_prefix(text, n, KEY_AUTO_PREFIX)))
                ks->owner_flags = ks->keys[ks->n].owner_flag = KEY_OWNER_REQUESTS;
        ks->n++;
}

/* Returns -1 if a batch is malformed. */
static int64_t count_messages(const struct request *r) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        size_t at = 0;
        int64_t n = 0;

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                const size_t size = le32_get(rows[i].batch_bytes);
                struct batch_view v;

                if (size == 0 || size > r->frame.body.size - at ||
                    batch_view_init(r->frame.body.data + at, size, &v) != 0 || v.n_records <= 0)
                        return -1;
                n += v.n_records;
                at += size;
        }
        return n;
}

static int add_list(struct produce_keys *ks,
                    const struct hasher *h,
                    ProtobufCBinaryData ids,
                    int64_t n_messages) {
        struct byte_reader b;

        byte_reader_init(&b, ids.data, ids.len);
        while (byte_reader_left(&b) > 0) {
                struct listed_id id;

                if (!listed_id_read(&b, &id) || ks->n == PRODUCE_IDS_MAX)
                        return -EBADMSG;
                ks->keys[ks->n] = (struct produce_key){ .fingerprint = id.fingerprint,
                                                        .has_message = id.has_message };
                n_messages -= id.has_message;
                add_key(ks, h, id.text, id.length);
        }
        return n_messages == 0 ? 0 : -EBADMSG;
}

int produce_keys_new(const struct request *r,
                     struct shard *s,
                     const Drmq__Proto__ProduceKey *q,
                     struct produce_keys **ret) {
        const size_t n_max = MIN(q->ids.len / LISTED_ID_BYTES_MIN + 1, (size_t) PRODUCE_IDS_MAX);
        _cleanup_(mem_freep) struct produce_keys *ks =
                mem_alloc0(sizeof(*ks) + n_max * sizeof(ks->keys[0]));
        const struct state *metadata = broker_metadata_state(r->broker);
        const char *topic = state_topic_partition(metadata, q->topic_id)->topic->name;
        const bool is_of_step = metadata->cluster.feature_level >= FEATURE_LEVEL_STEPS &&
                                !q->is_id && has_prefix(q->key.data, q->key.len, STEP_KEY_PREFIX);
        const char *user = is_of_step ? STEP_KEY_PREFIX : owner_name(&r->conn->principal);
        const struct keys *stored = &s->state->keys;
        const le64_t id = le64_of(q->topic_id);
        struct hasher h = {
                .shard = s,
                .topic_id = q->topic_id,
                .now_ms = shard_append_time_ms(s),
                /* A key from before the upgrade may be stored or, until an owned one is applied, in flight. */
                .tries_both = stored->n_owned == 0 || stored->n_owned < stored->n_keys,
                .separates_requests = metadata->cluster.feature_level >= FEATURE_LEVEL_REQUEST_KEYS,
        };

        if (!ks)
                return -ENOMEM;
        /* An earlier leader may have known of the level before this node does. */
        if (metadata->cluster.feature_level >= FEATURE_LEVEL_KEY_OWNERS || stored->n_owned > 0)
                ks->owner = KEY_OWNER_SHARED + (uint64_t) crc32c(0, user, strlen(user));
        ks->n_partitions = q->n_partitions;
        ks->max_age_ms = q->is_id ? q->max_age_ms : 0;
        ks->is_id = q->is_id;
        ks->is_list = q->ids.len > 0;
        scope_init(&h.by_name, topic, strlen(topic) + 1, user, q->is_id);
        scope_init(&h.by_id, &id, sizeof(id), user, q->is_id);
        if (!ks->is_list) {
                ks->keys->fingerprint = q->fingerprint;
                add_key(ks, &h, q->key.data, q->key.len);
        } else if (add_list(ks, &h, q->ids, count_messages(r)) < 0)
                return -EBADMSG;
        *ret = TAKE_PTR(ks);
        return 0;
}
