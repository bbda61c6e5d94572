/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-keys.h"

#include "auth/hmac.h"
#include "base/alloc.h"
#include "base/bug.h"
#include "batch/task-name.h"
#include "base/crc32c.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "base/text/senders.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/jobs/abandoned.h"
#include "drmqd/core/service/jobs/id-moves.h"
#include "drmqd/core/service/jobs/job-find.h"
#include "drmqd/core/service/produce-step.h"
#include "proto/id-list.h"
#include "proto/table.h"
#include "drmqd/core/service/produce-replace.h"
#include "state/groups/jobs/job-id-texts.h"

/* DRMQ's own programs use such ids to repeat requests. They name no job, unless they last until it has finished. */
#define INTERNAL_ID_PREFIX "drmq-"

/* A batch from an outbox has a random key with this prefix, which workers with any login may repeat. */
#define OUTBOX_KEY_PREFIX "drmq-outbox:"

/* Takes the place of the user in the hash of a shared id. It is not UTF-8, so no user has this name. */
#define SHARED_SCOPE "\xfe"

#define REPEAT_MS_MAX (INT64_C(10) * 60 * 1000)

/* Owned keys are hashed with the topic's name, and its id is added afterwards, so that a mirror can exchange it.
 * Earlier ones are hashed with the id. */
struct hasher {
        struct hmac by_name, by_id, shared, others[SENDERS_MAX];
        struct key_hash named; /* of the next id of a list */
        const struct shard *shard;
        uint64_t topic_id;
        int64_t now_ms;
        bool tries_both;
        bool shares_ids, shares_tokens;
        const char *user;
        const uint64_t *tokens;
        int64_t *times; /* of the messages, if the request has no tokens */
        size_t n_tokens, n_times, next_time;
};

_Static_assert(SENDER_NAME_MAX == USER_NAME_MAX, "a sender is a user");

static bool has_prefix(const void *text, size_t n, const char *prefix) {
        return n >= strlen(prefix) && memcmp(text, prefix, strlen(prefix)) == 0;
}

const char *produce_keys_user(const struct principal *p) {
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

/* Whether the request is at the key's home, and @k places the message on another shard. */
static bool
is_elsewhere(const struct produce_keys *ks, const struct key *k, const struct shard *s) {
        const struct topic_partition *home =
                state_topic_partition(broker_metadata_state(ks->broker), ks->topic_id);
        const uint64_t number = k->fingerprint & ID_PARTITION_BITS;

        return home && !ks->is_placed &&
               (number >= home->topic->n_partitions ||
                broker_shard_of(ks->broker, home->topic->partitions[number]) != s->number);
}

static bool report_key(const struct key *k, struct known_id *ret) {
        ret->fingerprint = le64_of(k->fingerprint);
        ret->end_offset = le64_of(k->n_results > 0 ? k->results->offset + 1 : 0);
        return true;
}

/* I10 of steps/runner.h. The parent itself can hold the id, if another group has yet to finish it. */
static bool yields_to(const struct produce_keys *ks, const struct id_claim *holder) {
        const Drmq__Proto__StepOrigin *o = ks->of_step ? ks->of_step->step : NULL;

        return o && o->parent_end > 0 &&
               (holder->partition != o->parent_partition || holder->offset >= o->parent_end);
}

bool produce_keys_is_known(const struct produce_keys *ks,
                           size_t i,
                           const struct shard *s,
                           int64_t now_ms,
                           struct known_id *ret) {
        const struct produce_key *x = ks->keys + i;
        const struct id_claim *claim = ks->claims + i;
        const struct key *k = produce_keys_find(ks, i, s, now_ms);
        const struct key *sent = x->has_token && ks->until_finished
                                         ? keys_find(&s->state->keys, &x->token, now_ms)
                                         : NULL;

        if (sent && (sent->n_results > 0 || is_elsewhere(ks, sent, s)))
                return report_key(sent, ret);
        if (claim->is_held) {
                const uint64_t fingerprint = k && !x->is_foreign ? k->fingerprint : x->fingerprint;

                ret->fingerprint = le64_of((fingerprint & ~ID_PARTITION_BITS) | claim->partition);
                ret->end_offset =
                        le64_of(ks->replaces && !yields_to(ks, claim) ? 0 : claim->offset + 1);
                return true;
        }
        if (k &&
            x->is_foreign) { /* the other's fingerprint would reveal whether its content is the same */
                (void) report_key(k, ret);
                ret->fingerprint = le64_of((x->fingerprint & ~ID_PARTITION_BITS) |
                                           (k->fingerprint & ID_PARTITION_BITS));
                return true;
        }
        if (!k || (k->n_results == 0 && x->is_in_doubt))
                return false;
        return (!ks->until_finished || claim->key.hash == 0) && report_key(k, ret);
}

bool produce_keys_is_free(const struct produce_keys *ks,
                          size_t i,
                          const struct shard *s,
                          const struct known_id *known) {
        const struct topic_partition *home =
                state_topic_partition(broker_metadata_state(ks->broker), ks->topic_id);
        const uint64_t number = le64_get(known->fingerprint) & ID_PARTITION_BITS;
        const uint64_t end = le64_get(known->end_offset);
        const struct produce_key *x = ks->keys + i;
        const struct topic_partition *tp;
        const struct key *sent;

        if (!ks->has_tokens || !x->has_token || !abandoned_ids_are_enabled(ks->broker) ||
            end == 0 || !home || number >= home->topic->n_partitions)
                return false;
        sent = keys_find(&s->state->keys, &x->token, s->state->time_ms);
        if ((sent && sent->n_results > 0) || (x->ended.rank > 0 && x->ended.rank < RANK_ABANDONED))
                return false;
        tp = home->topic->partitions[number];
        if (broker_shard_of(ks->broker, tp) == s->number)
                return job_is_abandoned(s, tp, end - 1);
        return x->ended.rank > 0 && x->ended.partition == number && x->ended.offset == end - 1;
}

void produce_keys_write_jobs(struct produce_keys *ks,
                             const struct shard *shard,
                             struct entry_slice *slices,
                             unsigned n_slices,
                             struct byte_writer *w) {
        struct produce_key *x = ks->keys, *end = x + ks->n;

        for (struct entry_slice *s = slices; ks->is_id && s < slices + n_slices; s++) {
                _cleanup_(batch_iterator_done) struct batch_iterator it = {};
                _cleanup_(byte_writer_done) struct byte_writer ids = {};
                struct batch_view v = {};
                const bool is_open = batch_view_init(s->batch, s->batch_bytes, &v) == 0 &&
                                     batch_codec(&v) == CODEC_NONE &&
                                     batch_iterator_init(&it, &v, NULL, BATCH_BYTES_MAX) >= 0;

                for (int32_t i = 0; i < v.n_records; i++, x++) {
                        struct record record;
                        const struct run_text task =
                                is_open && batch_iterator_next(&it, &record) > 0
                                        ? record_task(&record)
                                        : (struct run_text){};

                        while (x < end && ks->is_list && !x->has_message)
                                x++;
                        if (x == end)
                                break;
                        if (x->job.hash != 0)
                                job_write_id(w,
                                             s->partition_id,
                                             s->base_offset + (uint64_t) i,
                                             &x->job,
                                             task.p,
                                             task.n);
                        if (x->job.hash != 0) {
                                job_id_text_encode(&ids, s->base_offset + (uint64_t) i, x->text);
                                job_end_write_expiry(w,
                                                     ks->broker,
                                                     shard,
                                                     s->partition_id,
                                                     s->base_offset + (uint64_t) i,
                                                     s->expires_at_ms);
                        }
                        if (ks->replaces) {
                                replace_check_task(ks, x, shard, s->partition_id, task);
                                replace_write(w, shard, x, s, s->base_offset + (uint64_t) i);
                        }
                }
                w->failed |= ids.failed;
                job_id_texts_write(w, s->partition_id, ids.data, ids.size);
        }
}

static struct key_hash hash_by_name(const struct hasher *h, const void *text, size_t n) {
        uint8_t digest[AUTH_PROOF_BYTES];

        hmac_compute(&h->by_name, text, n, digest);
        return key_hash_bind(digest, h->topic_id);
}

/* Whether the next id has a mark, or a placement that another message with another partition has left. */
static bool is_in_doubt(const struct produce_keys *ks, const struct hasher *h) {
        const struct produce_key *x = ks->keys + ks->n;
        const struct key *k;
        uint64_t difference;

        if (x->job.hash == 0 || ks->until_finished)
                return false;
        k = produce_keys_find(ks, ks->n, h->shard, h->now_ms);
        if (k && k->n_results > 0)
                return false;
        if (ks->is_placed) /* a split may have left a copy of the placement here */
                return id_mark_find(h->shard, &x->hash);
        if (!k)
                return false;
        difference = k->fingerprint ^ x->fingerprint;
        return ((difference & ID_PARTITION_BITS) != 0 && (difference & ~ID_PARTITION_BITS) != 0) ||
               id_mark_find(h->shard, &x->hash);
}

/* Whether the next key, whose hash is set, is in flight or known. @may_move: a new id would be stored under this hash. */
static bool is_duplicate(struct produce_keys *ks, const struct hasher *h, bool may_move) {
        const uint64_t ticket = head_key_ticket(&h->shard->head, &ks->keys[ks->n].hash);
        struct known_id known;

        ks->ticket = MAX(ks->ticket, ticket);
        ks->keys[ks->n].is_in_doubt = may_move && ticket == 0 && is_in_doubt(ks, h);
        return ticket > 0 || produce_keys_is_known(ks, ks->n, h->shard, h->now_ms, &known);
}

/* Sets the hash of the next key, and returns whether it is a duplicate. */
static bool try_hash(struct produce_keys *ks,
                     const struct hasher *h,
                     bool is_named,
                     const void *text,
                     size_t n) {
        struct key_hash *hash = &ks->keys[ks->n].hash;
        uint8_t digest[AUTH_PROOF_BYTES];

        if (is_named)
                *hash = ks->is_list ? h->named : hash_by_name(h, text, n);
        else {
                hmac_compute(&h->by_id, text, n, digest);
                memcpy(hash, digest, sizeof(*hash));
        }
        return is_duplicate(ks, h, is_named && !h->shares_ids);
}

/* Like try_hash(), for an id that all users share. The caller tries the sender's own hash first,
 * because the sender may have used the id before the topic had that setting, or before
 * FEATURE_LEVEL_QUEUE_IDS. */
static bool try_shared(struct produce_keys *ks, const struct hasher *h, const void *id, size_t n) {
        uint8_t digest[AUTH_PROOF_BYTES];

        hmac_compute(&h->shared, id, n, digest);
        ks->keys[ks->n].hash = key_hash_bind(digest, h->topic_id);
        return is_duplicate(ks, h, /* may_move= */ true);
}

/* Returns whether another sender has used the next id. Like FRAME_JOB_FIND, it reveals only the positions of jobs. */
static bool try_others(struct produce_keys *ks, const struct hasher *h, const void *id, size_t n) {
        struct produce_key *x = ks->keys + ks->n;
        const struct state *state = h->shard->state;

        for (size_t i = 0; i < ks->others->n && x->job.hash != 0; i++) {
                uint8_t digest[AUTH_PROOF_BYTES];
                struct key_hash hash;
                const struct key *k;
                uint64_t ticket;

                hmac_compute(h->others + i, id, n, digest);
                hash = key_hash_bind(digest, h->topic_id);
                ticket = head_key_ticket(&h->shard->head, &hash);
                k = keys_find(&state->keys, &hash, h->now_ms);
                if (k && k->n_results > 0 &&
                    !job_record_at(
                            &state->groups.ids, k->results->partition_id, k->results->offset))
                        k = NULL;
                if (ticket == 0 && !k)
                        continue;
                ks->ticket = MAX(ks->ticket, ticket);
                x->hash = hash;
                return ks->has_foreign = x->is_foreign = true;
        }
        return false;
}

/* Clients of 0.7 send no tokens, but they give a message the time of the first attempt, and repeat it unchanged. A time
 * that is old or round may be the application's own, and so be that of another send. Returns 0 if there is no token. */
static uint64_t token_of_message(const struct hasher *h, uint64_t fingerprint, size_t i) {
        const int64_t time_ms = i < h->n_times ? h->times[i] : 0;

        return time_ms % 1000 != 0 && time_ms > h->now_ms - REPEAT_MS_MAX &&
                               time_ms < h->now_ms + REPEAT_MS_MAX
                       ? fingerprint_number(fingerprint, (uint64_t) time_ms)
                       : 0;
}

/* No id of a client begins with a NUL. */
static void add_token(struct produce_keys *ks, struct hasher *h, const void *id, size_t n) {
        uint8_t text[1 + sizeof(uint64_t) + PRODUCE_KEY_BYTES_MAX] = {}, digest[AUTH_PROOF_BYTES];
        struct produce_key *x = ks->keys + ks->n;
        const uint64_t token = ks->n < h->n_tokens ? h->tokens[ks->n]
                               : !ks->is_list || x->has_message
                                       ? token_of_message(h, x->fingerprint, h->next_time++)
                                       : 0;

        if (token == 0)
                return;
        le64_store(text + 1, token);
        memcpy(text + 1 + sizeof(uint64_t), id, n);
        hmac_compute(h->shares_tokens ? &h->shared : &h->by_name,
                     text,
                     1 + sizeof(uint64_t) + n,
                     digest);
        x->token = key_hash_bind(digest, h->topic_id);
        x->has_token = true;
        ks->owner_flags = KEY_OWNER_REQUESTS;
}

static void add_key(struct produce_keys *ks, struct hasher *h, const void *text, size_t n) {
        const bool is_named = ks->owner != KEY_OWNER_UNKNOWN;

        ks->keys[ks->n].text = (struct run_text){ text, n };
        if (ks->records_jobs && (ks->until_finished || !has_prefix(text, n, INTERNAL_ID_PREFIX)))
                ks->keys[ks->n].job = ks->claims[ks->n].key = job_key_of(h->user, text, n);
        if (h->shares_ids)
                ks->keys[ks->n].job.sender = ks->claims[ks->n].key.sender = JOB_SENDER_SHARED;
        if (ks->until_finished || (ks->has_tokens && ks->keys[ks->n].job.hash != 0))
                add_token(ks, h, text, n);
        if ((h->tries_both && !ks->until_finished && try_hash(ks, h, !is_named, text, n)) ||
            try_hash(ks, h, is_named, text, n) || (h->shares_ids && try_shared(ks, h, text, n)) ||
            (!ks->until_finished && try_others(ks, h, text, n)))
                ks->has_duplicate = true;
        if (ks->owner != KEY_OWNER_QUEUES && (!ks->is_id || has_prefix(text, n, KEY_AUTO_PREFIX)))
                ks->owner_flags = ks->keys[ks->n].owner_flag = KEY_OWNER_REQUESTS;
        ks->n++;
}

static void read_times(struct hasher *h, const struct batch_view *v) {
        _cleanup_(batch_iterator_done) struct batch_iterator it = {};
        struct record record;

        if (batch_codec(v) == CODEC_NONE && batch_iterator_init(&it, v, NULL, BATCH_BYTES_MAX) >= 0)
                while (h->n_times < PRODUCE_IDS_MAX && batch_iterator_next(&it, &record) > 0)
                        h->times[h->n_times++] = record.timestamp_ms;
}

/* Returns the number of messages, or -1 if a batch is malformed. It fills in h->times, unless that is NULL. */
static int64_t scan_messages(const struct request *r, struct hasher *h) {
        const struct produce_slice *rows = (const void *) r->frame.table.data;
        size_t at = 0;
        int64_t n = 0;

        for (size_t i = 0; i < r->frame.table.size / sizeof(*rows); i++) {
                const size_t size = le32_get(rows[i].batch_bytes);
                struct batch_view v;

                if (size == 0 || size > r->frame.body.size - at ||
                    batch_view_init(r->frame.body.data + at, size, &v) != 0 || v.n_records <= 0)
                        return -1;
                if (h->times)
                        read_times(h, &v);
                n += v.n_records;
                at += size;
        }
        return n;
}

/* Hashes all ids before any is looked up, so that the stored keys are loaded from memory meanwhile. */
static void hash_list(struct produce_keys *ks, const struct hasher *h, struct byte_reader b) {
        const struct keys *stored = &h->shard->state->keys;
        struct listed_id id;

        for (size_t i = 0; i < PRODUCE_IDS_MAX && listed_id_read(&b, &id); i++) {
                ks->keys[i].hash = hash_by_name(h, id.text, id.length);
                keys_prefetch(stored, &ks->keys[i].hash, /* is_second= */ false);
                if (i >= 4)
                        keys_prefetch(stored, &ks->keys[i - 4].hash, /* is_second= */ true);
        }
}

static int
add_list(struct produce_keys *ks, struct hasher *h, ProtobufCBinaryData ids, int64_t n_messages) {
        struct byte_reader b;

        byte_reader_init(&b, ids.data, ids.len);
        hash_list(ks, h, b);
        while (byte_reader_left(&b) > 0) {
                struct listed_id id;

                if (!listed_id_read(&b, &id) || ks->n == PRODUCE_IDS_MAX)
                        return -EBADMSG;
                h->named = ks->keys[ks->n].hash;
                ks->keys[ks->n] = (struct produce_key){ .fingerprint = id.fingerprint,
                                                        .has_message = id.has_message };
                n_messages -= id.has_message;
                add_key(ks, h, id.text, id.length);
        }
        return n_messages == 0 ? 0 : -EBADMSG;
}

/* I4 of state/groups/jobs/job-ids.h */
static bool has_room_for_jobs(const struct request *r,
                              const struct shard *s,
                              const Drmq__Proto__ProduceKey *q,
                              size_t n) {
        const uint64_t used = s->state->groups.ids.n_records + s->state->groups.ids.n_runs;
        const uint64_t limit = job_ids_limit(s->state);

        return used < limit && reserve_allows_user(r->broker,
                                                   produce_reserve_user(r, q),
                                                   RESERVE_JOB_IDS,
                                                   s->number,
                                                   used,
                                                   n,
                                                   limit);
}

/* Each key has a claim for the request's sender, one for each other sender, and one if it is in doubt. */
static struct produce_keys *keys_allocate(size_t n, const char *others) {
        static const struct senders none = {};
        const size_t n_claims = n * (others[0] ? 2 + SENDERS_MAX : 2);
        struct produce_keys *ks = mem_alloc0(sizeof(*ks) + n * sizeof(ks->keys[0]) +
                                             n_claims * sizeof(ks->claims[0]) +
                                             (others[0] ? sizeof(struct senders) : 0));

        if (!ks)
                return NULL;
        ks->claims = (void *) (ks->keys + n);
        ks->others = others[0] ? (void *) (ks->claims + n_claims) : &none;
        return ks;
}

/* Returns false if the list is malformed, or the client may not look up the topic's ids. */
static bool read_others(struct produce_keys *ks,
                        struct hasher *h,
                        const struct request *r,
                        const char *topic,
                        const char *text) {
        h->shares_tokens = streq(text, SENDERS_OF_ROWS);
        if (!text[0] || h->shares_tokens)
                return true;
        if (!r->conn || !conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_TOPIC, topic) ||
            !senders_parse(text, (struct senders *) ks->others))
                return false;
        for (size_t i = 0; i < ks->others->n; i++)
                scope_init(h->others + i,
                           topic,
                           strlen(topic) + 1,
                           ks->others->names[i],
                           /* is_id= */ true);
        return true;
}

/* The id of a batch of jobs is the key of its step. */
static bool shares_ids(const struct request *r, const Drmq__Proto__ProduceKey *q) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct topic *t = state_topic_partition(metadata, q->topic_id)->topic;

        if (!q->is_id)
                t = r->type == FRAME_STEP_APPEND ? state_topic(metadata, step_origin(t->name) ?: "")
                                                 : NULL;
        return t && t->policy.policy.values[POLICY_SHARED_IDS];
}

/* Whether the request has de-duplication ids of SQS, and the cluster supports them. If the shard
 * already stores such ids, the cluster has the feature level, even if this node's replica of shard
 * 0 lags. */
static bool
has_queue_ids(const struct request *r, const struct shard *s, const Drmq__Proto__ProduceKey *q) {
        return q->is_id && !q->until_finished && q->max_age_ms == QUEUE_ID_AGE_MS &&
               (broker_metadata_state(r->broker)->cluster.feature_level >=
                        FEATURE_LEVEL_QUEUE_IDS ||
                s->state->keys.queue_ids.n_keys > 0);
}

/* Whether the topic is a queue. Tokens are stored only for queues, because the ids of a stream
 * never become free. */
static bool has_queue(const struct produce_keys *ks, const struct shard *s) {
        const struct topic *t =
                state_topic_partition(broker_metadata_state(ks->broker), ks->topic_id)->topic;

        for (uint32_t i = 0; i < t->n_partitions; i++)
                if (partition_is_queue(s, t->partitions[i]))
                        return true;
        return false;
}

int produce_keys_new(const struct request *r,
                     struct shard *s,
                     const Drmq__Proto__ProduceKey *q,
                     struct produce_keys **ret) {
        const size_t n_max = MIN(q->ids.len / LISTED_ID_BYTES_MIN + 1, (size_t) PRODUCE_IDS_MAX);
        _cleanup_(mem_freep) struct produce_keys *ks = keys_allocate(n_max, q->other_senders);
        const struct state *metadata = broker_metadata_state(r->broker);
        const char *topic = state_topic_partition(metadata, q->topic_id)->topic->name;
        const bool is_of_step = !q->is_id && has_prefix(q->key.data, q->key.len, STEP_KEY_PREFIX);
        const bool is_of_outbox = r->type == FRAME_STEP_APPEND &&
                                  has_prefix(q->key.data, q->key.len, OUTBOX_KEY_PREFIX);
        const char *user = is_of_step                      ? STEP_KEY_PREFIX
                           : is_of_outbox                  ? OUTBOX_KEY_PREFIX
                           : r->type == FRAME_STEP_FORWARD ? q->step->user
                                                           : produce_keys_user(&r->conn->principal);
        const bool is_of_queue = has_queue_ids(r, s, q);
        const struct keys *stored = &s->state->keys;
        const le64_t id = le64_of(q->topic_id);
        struct hasher h = {
                .shard = s,
                .topic_id = q->topic_id,
                .now_ms = shard_append_time_ms(s),
                /* A key from before the upgrade may be stored or, until an owned one is applied, in flight. */
                .tries_both = stored->n_owned == 0 || stored->n_owned < stored->n_keys,
                .shares_ids = is_of_queue || (!is_of_outbox && shares_ids(r, q)),
                .user = user,
                .tokens = q->token,
                .n_tokens = q->n_token,
        };
        _cleanup_(mem_freep) int64_t *times = NULL;
        int64_t n_messages;

        if (!ks)
                return -ENOMEM;
        if (!read_others(ks, &h, r, topic, q->other_senders))
                return -EBADMSG;
        ks->owner = is_of_queue ? KEY_OWNER_QUEUES
                                : KEY_OWNER_SHARED + (uint64_t) crc32c(0, user, strlen(user));
        ks->n_partitions = q->n_partitions;
        ks->max_age_ms = q->is_id ? q->max_age_ms : 0;
        ks->is_id = q->is_id;
        ks->of_step = r->type == FRAME_STEP_FORWARD ? q : NULL;
        ks->is_list = q->ids.len > 0;
        ks->until_finished = q->is_id && q->until_finished;
        ks->is_placed = q->is_placed;
        ks->broker = r->broker;
        ks->topic_id = q->topic_id;
        /* An id with a time limit is one of SQS, whose messages have ids of their own. */
        ks->records_jobs = q->is_id && (q->max_age_ms == 0 || q->until_finished);
        ks->takes_id = ks->until_finished && q->takes_id;
        ks->has_tokens =
                ks->records_jobs && !ks->until_finished && q->n_token > 0 && has_queue(ks, s);
        /* Tokens are shared among all users, because any login may send the same row of an outbox
         * again. */
        h.shares_tokens |= ks->has_tokens || ks->takes_id;
        scope_init(&h.by_name, topic, strlen(topic) + 1, user, q->is_id);
        scope_init(&h.by_id, &id, sizeof(id), user, q->is_id);
        if (h.shares_ids || h.shares_tokens)
                scope_init(&h.shared, topic, strlen(topic) + 1, SHARED_SCOPE, q->is_id);
        if (ks->until_finished && q->n_token == 0 &&
            !(h.times = times = new (int64_t, PRODUCE_IDS_MAX)))
                return -ENOMEM;
        n_messages = ks->is_list || times ? scan_messages(r, &h) : 0;
        if (!ks->is_list) {
                ks->keys->fingerprint = q->fingerprint;
                add_key(ks, &h, q->key.data, q->key.len);
        } else if (add_list(ks, &h, q->ids, n_messages) < 0)
                return -EBADMSG;

        ks->replaces = q->n_max_wait_ms > 0;
        if (ks->replaces && q->n_max_wait_ms != ks->n)
                return -EBADMSG;
        for (size_t i = 0; i < q->n_max_wait_ms; i++)
                ks->keys[i].max_wait_ms = q->max_wait_ms[i];

        *ret = TAKE_PTR(ks);
        return 0;
}

/* The home keeps a new placement only if the id is free, so that ordinary ids are led to the job that has it. */
static bool
must_ask_others(const struct produce_keys *ks, size_t i, const struct request *r, struct shard *s) {
        const struct produce_key *x = ks->keys + i;
        const struct key *k;
        struct known_id known;

        /* A request with a known id stores nothing, and the client repeats the rest. The home's key of an ordinary id
         * may be out of date, because a job that replaces skips the home. */
        if (ks->has_duplicate)
                return !ks->until_finished && !ks->is_placed &&
                       produce_keys_is_known(ks, i, s, shard_append_time_ms(s), &known);
        if (!ks->until_finished)
                return !ks->is_placed;
        k = produce_keys_find(ks, i, s, shard_append_time_ms(s));
        return (ks->is_list ? x->has_message : r->frame.table.size > 0) || !k ||
               ((k->fingerprint ^ x->fingerprint) & ID_PARTITION_BITS) != 0;
}

/* Whether the home's placement of a known id leads to its unfinished job. Only that job's shard has its fingerprint. */
static bool leads_to_holder(const struct produce_keys *ks, size_t i, struct shard *s) {
        const struct key *k = produce_keys_find(ks, i, s, shard_append_time_ms(s));

        return k && k->n_results == 0 && is_elsewhere(ks, k, s) &&
               (k->fingerprint & ID_PARTITION_BITS) == ks->claims[i].partition;
}

/* Returns the number of claims. Claim i is for the id of key i % ks->n. */
static size_t claim_for_others(struct produce_keys *ks) {
        struct id_claim *claim = ks->claims + ks->n;

        for (size_t k = 0; k < ks->others->n; k++)
                for (size_t i = 0; i < ks->n; i++, claim++) {
                        *claim = ks->claims[i];
                        claim->key.sender = job_key_of(ks->others->names[k], "", 0).sender;
                }
        return (size_t) (claim - ks->claims);
}

/* If an id is in doubt, adds a claim for each key after the first @n. Returns the new number of claims. */
static size_t claim_stored_ids(struct produce_keys *ks, struct shard *s, size_t n) {
        bool has_doubt = false;

        for (size_t i = 0; !ks->has_duplicate && i < ks->n; i++) {
                const struct key *k;

                if (!ks->keys[i].is_in_doubt)
                        continue;
                k = produce_keys_find(ks, i, s, shard_append_time_ms(s));
                ks->claims[n + i] = (struct id_claim){
                        .key = id_claim_key(&ks->keys[i].hash),
                        .asks_others = true,
                        .is_stored_id = true,
                        .moving_owner = ks->is_placed ? 0 : ks->owner,
                        .partition = k ? (uint32_t) (k->fingerprint & ID_PARTITION_BITS) : 0,
                };
                has_doubt = true;
        }
        return has_doubt ? n + ks->n : n;
}

/* Marks id @i as held by the finished job that last used it. This covers an id whose key has been
 * evicted or is about to be replaced. */
static void hold_by_ended(struct produce_keys *ks, size_t i, struct shard *s) {
        const struct ended_job *job = &ks->keys[i].ended;
        struct id_claim *claim = ks->claims + i;
        struct known_id known;

        if (BUG(FORGET_IDS)) /* the record of the job would hide that its key is lost */
                return;
        if (claim->is_held || job->rank == 0 || (!claim->asks_others && !ks->is_placed) ||
            (ks->takes_id ? job->rank >= RANK_ABANDONED
                          : produce_keys_is_known(ks, i, s, shard_append_time_ms(s), &known)))
                return;
        claim->is_held = true;
        claim->partition = job->partition;
        claim->offset = job->offset;
}

bool produce_keys_check_jobs(struct produce_keys *ks,
                             struct request *r,
                             struct shard *s,
                             const Drmq__Proto__ProduceKey *q,
                             void (*handler)(struct request *r)) {
        const struct id_guard guard = {
                s,
                ks->topic_id,
                .is_ordinary = !ks->until_finished,
                .replaces = ks->replaces,
                .yields = ks->of_step && q->step->parent_end > 0,
                .stores = !ks->has_duplicate,
                .reports_ended = ks->takes_id ||
                                 (!ks->until_finished && abandoned_ids_are_enabled(ks->broker)),
        };
        size_t n;

        if (!ks->records_jobs || ks->ticket > 0)
                return true;
        for (size_t i = 0; i < ks->n; i++)
                ks->claims[i].asks_others = must_ask_others(ks, i, r, s);
        n = claim_stored_ids(ks, s, claim_for_others(ks));
        if (!id_guard_check(r, &guard, ks->claims, n, handler))
                return false;
        for (size_t i = 0; i < n; i++)
                ended_job_merge(&ks->keys[i % ks->n].ended, ks->claims[i].ended);
        for (size_t i = ks->n; i < n; i++) /* I3 of jobs/id-moves.h */
                if (ks->claims[i].is_stored_id && !ks->claims[i].is_held)
                        id_claim_resolve(ks->claims + i,
                                         id_mark_find(s, &ks->keys[i % ks->n].hash));
        for (size_t i = ks->n; i < n; i++)
                if (ks->claims[i].is_held && !ks->claims[i % ks->n].is_held)
                        ks->claims[i % ks->n] = ks->claims[i];
        for (size_t i = 0; ks->has_duplicate && i < ks->n; i++)
                if (ks->claims[i].is_held && leads_to_holder(ks, i, s))
                        ks->claims[i].is_held = false;
        for (size_t i = 0; i < ks->n; i++)
                hold_by_ended(ks, i, s);
        for (size_t i = 0; ks->replaces && i < ks->n; i++) {
                ks->keys[i].has_predecessor = ks->claims[i].is_held;
                ks->claims[i].is_held &=
                        yields_to(ks, ks->claims + i) ||
                        ks->claims[i].partition != (ks->keys[i].fingerprint & ID_PARTITION_BITS);
        }
        for (size_t i = 0; i < ks->n; i++)
                ks->has_holder |= ks->claims[i].is_held;
        /* Confirm the leadership before reporting a duplicate. If this leader has been replaced,
         * the job that holds the id may since have finished or been cancelled. */
        if ((ks->has_holder || (ks->has_tokens && ks->has_duplicate)) &&
            (ks->until_finished || ks->has_tokens) &&
            request_await(r, AWAITED_SHARDS, &s->number, 1, handler))
                return false;
        ks->has_duplicate |= ks->has_holder;

        ks->lacks_room = !ks->has_duplicate && !has_room_for_jobs(r, s, q, ks->n);
        for (size_t i = 0; ks->lacks_room && i < ks->n; i++)
                ks->keys[i].job = (struct job_key){};
        return true;
}
