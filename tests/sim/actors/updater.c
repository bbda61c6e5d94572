/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/updater.h"

#include <inttypes.h>
#include <stdlib.h>

#include "batch/builder.h"
#include "client/call.h"
#include "proto/drmq.pb-c.h"
#include "proto/table.h"
#include "state/topics/policy.h"
#include "tests/sim/world/image.h"

#define CALL_USEC (3 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (300 * USEC_PER_MSEC)
#define TOMBSTONE_MS 1000
#define OFFSETS_MAX 2048u
#define KEYS_MAX 256u
/* Updates go to this many keys, and move on with time, so that old keys keep their last message. */
#define KEYS_IN_USE 8u
#define RECORDS_MAX 4u
#define VALUE_BYTES 64u

static char *const topic_name = (char *) "updated";

struct update {
        uint8_t tag; /* the bytes of its value; 0: the offset is unknown, and holds a duplicate */
        uint8_t key;
        bool is_tombstone;
};

struct sim_updater {
        struct sim_clients *all;
        struct random random;
        struct sim_actor actor;
        struct call call;
        bool is_created, is_calm, is_done;
        uint64_t partition_id, shard;

        struct update updates[OFFSETS_MAX];
        uint64_t end;
        uint64_t latest[KEYS_MAX];
        uint64_t dropped_below[KEYS_MAX];

        struct update pending[RECORDS_MAX];
        unsigned n_pending;
        struct batch_seal seal;
        struct slice batch;
        uint64_t offset;       /* of the fetch */
        bool is_left_behind;   /* the replica that has served the fetch */
        uint64_t clean_offset; /* a replica had only latest values below it */
        union {
                struct produce_slice produce;
                struct fetch_want fetch;
        } table;
};

static void schedule(struct sim_updater *u) {
        sim_actor_pause(&u->actor, &u->random, PAUSE_USEC_MAX);
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata);

static void start(struct sim_updater *u,
                  uint64_t shard,
                  enum frame_type type,
                  const void *message,
                  size_t table_bytes) {
        call_init(&u->call, on_response, u);
        if (type == FRAME_PRODUCE)
                u->call.sent_body = u->batch;
        if (call_start_with(&u->call,
                            u->actor.roster,
                            shard,
                            type,
                            message,
                            (struct slice){ .data = (const void *) &u->table, .size = table_bytes },
                            sim_actor_now(&u->actor) + CALL_USEC) < 0)
                abort();
}

/* ---- Checks ---- */

static void on_missing(struct sim_updater *u, uint64_t first, uint64_t end) {
        for (uint64_t offset = first; offset < MIN(end, u->end); offset++) {
                const struct update *x = u->updates + offset;

                sim_checked_if(u->all->verdict, "latest", x->tag != 0);
                if (x->tag == 0 || u->latest[x->key] > offset)
                        continue;
                if (x->is_tombstone)
                        u->dropped_below[x->key] = offset;
                else
                        sim_violation(u->all->verdict,
                                      "latest",
                                      "offset %" PRIu64 ", the latest value of key %u, is gone",
                                      offset,
                                      x->key);
        }
}

/* Returns whether the record is the latest value of its key, or the last tombstone, which stays. */
static bool check_record(struct sim_updater *u, const struct record *record) {
        const uint64_t offset = (uint64_t) record->offset;
        const struct update *x = offset < u->end ? u->updates + offset : NULL;
        bool is_dropped;

        if (!x || x->tag == 0)
                return false;

        is_dropped = u->dropped_below[x->key] > 0 &&
                     sim_checked_if(u->all->verdict, "revived", !u->is_left_behind);
        if (record->key_size != 1 || record->key[0] != x->key ||
            !record->value != x->is_tombstone ||
            (record->value && record->value[VALUE_BYTES - 1] != x->tag))
                sim_violation(u->all->verdict,
                              "acknowledged",
                              "offset %" PRIu64 " of the compacted topic has another message",
                              offset);
        else if (is_dropped && offset < u->dropped_below[x->key])
                sim_violation(u->all->verdict,
                              "revived",
                              "key %u is served at offset %" PRIu64
                              ", although its tombstone at %" PRIu64 " has been dropped",
                              x->key,
                              offset,
                              u->dropped_below[x->key]);
        return (!x->is_tombstone || offset + 1 == u->end) && u->latest[x->key] == offset;
}

/* Advances u->offset. Returns whether the batch has only latest values. */
static bool check_batch(struct sim_updater *u, const struct batch_view *v) {
        struct batch_iterator it;
        struct record record;
        bool is_clean = true;
        int r;

        if (batch_iterator_init(&it, v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                abort();
        while ((r = batch_iterator_next(&it, &record)) > 0) {
                is_clean &= check_record(u, &record);
                on_missing(u, u->offset, (uint64_t) record.offset);
                u->offset = MAX(u->offset, (uint64_t) record.offset + 1);
        }
        batch_iterator_done(&it);
        if (r < 0)
                abort();

        on_missing(u, u->offset, (uint64_t) batch_next_offset(v));
        u->offset = (uint64_t) batch_next_offset(v);
        return is_clean;
}

static void on_fetched(struct sim_updater *u, const Drmq__Proto__FetchResponse *m) {
        const struct fetch_slice *rows = (const void *) u->call.table.data;
        bool is_clean = u->is_calm && u->offset == u->clean_offset;
        size_t at = 0;

        if (m->n_partition == 1 && m->partition[0]->error)
                sim_on_partition_error(u->actor.roster, &u->call, m->partition[0]->error->code);
        if (m->n_partition != 1 || m->partition[0]->error)
                return;

        u->is_left_behind = sim_cluster_check_is_left_behind(
                u->all->check, roster_session_node(u->actor.roster, u->call.session), u->shard);
        for (size_t i = 0; i < u->call.table.size / sizeof(*rows); i++) {
                struct batch_view v;

                if (batch_view_init(u->call.body.data + at, le32_get(rows[i].batch_bytes), &v) <
                            0 ||
                    batch_verify(&v) < 0 || (uint64_t) v.base_offset > u->offset) {
                        sim_violation(u->all->verdict,
                                      "dense",
                                      "the compacted topic has no valid batch at %" PRIu64,
                                      u->offset);
                        return;
                }
                is_clean &= check_batch(u, &v);
                if (is_clean)
                        u->clean_offset = u->offset;
                at += v.size;
        }
        u->is_done = u->is_calm && u->clean_offset >= u->end;
}

/* ---- Requests ---- */

static void create(struct sim_updater *u) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        Drmq__Proto__TopicSetting cleanup = DRMQ__PROTO__TOPIC_SETTING__INIT, keep = cleanup;
        Drmq__Proto__TopicSetting *settings[] = { &cleanup, &keep };

        cleanup.tag = POLICY_CLEANUP;
        cleanup.value = CLEANUP_COMPACT;
        keep.tag = POLICY_TOMBSTONE_MS;
        keep.value = TOMBSTONE_MS;
        topic.name = topic_name;
        topic.partitions = 1;
        topic.if_missing = true;
        topic.setting = settings;
        topic.n_setting = ELEMENTSOF(settings);
        m.topic = topics;
        m.n_topic = 1;
        start(u, ROSTER_SHARD_METADATA, FRAME_TOPIC_CREATE, &m, 0);
}

static void look_up(struct sim_updater *u) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = (char **) &topic_name;
        m.n_topic = 1;
        start(u, ROSTER_SHARD_METADATA, FRAME_METADATA, &m, 0);
}

static void on_looked_up(struct sim_updater *u, const Drmq__Proto__MetadataResponse *m) {
        if (m->n_topic != 1 || m->topic[0]->n_partition != 1)
                return;
        u->partition_id = m->topic[0]->partition[0]->id;
        u->shard = m->topic[0]->partition[0]->shard;
}

static void choose_updates(struct sim_updater *u) {
        u->n_pending = (unsigned) random_between(&u->random, 1, RECORDS_MAX);
        u->seal.codec = (enum codec) random_below(&u->random, _CODEC_MAX);
        for (unsigned i = 0; i < u->n_pending; i++) {
                u->pending[i].tag = (uint8_t) random_between(&u->random, 1, UINT8_MAX);
                u->pending[i].key = (uint8_t) (u->end / 8 + random_below(&u->random, KEYS_IN_USE));
                u->pending[i].is_tombstone = random_chance(&u->random, 1, 3);
        }
}

static void produce(struct sim_updater *u) {
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct builder b;

        slice_done(&u->batch);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (const struct update *x = u->pending; x < u->pending + u->n_pending; x++) {
                uint8_t value[VALUE_BYTES];

                memset(value, x->tag, sizeof(value));
                if (builder_append(&b,
                                   &x->key,
                                   1,
                                   x->is_tombstone ? NULL : value,
                                   x->is_tombstone ? 0 : sizeof(value),
                                   NULL,
                                   0,
                                   1) < 0)
                        abort();
        }
        if (builder_seal(&b, &u->seal, &u->batch) < 0)
                abort();
        builder_done(&b);

        u->table.produce = (struct produce_slice){
                .partition_id = le64_of(u->partition_id),
                .batch_bytes = le32_of((uint32_t) u->batch.size),
        };
        start(u, u->shard, FRAME_PRODUCE, &m, sizeof(u->table.produce));
}

static void on_produced(struct sim_updater *u) {
        const struct produce_result *result = (const void *) u->call.table.data;

        if (u->call.table.size != sizeof(*result))
                return;
        sim_on_partition_error(u->actor.roster, &u->call, le32_get(result->error));
        /* A jump of the clock has made the brokers forget the producer. */
        if (le32_get(result->error) == DRMQ_ERROR_OUT_OF_SEQUENCE) {
                u->seal.producer_id++;
                u->seal.base_sequence = 0;
        }
        if (le32_get(result->error) != DRMQ_ERROR_NONE &&
            le32_get(result->error) != DRMQ_ERROR_DUPLICATE)
                return;

        u->end = le64_get(result->base_offset);
        if (u->end + u->n_pending > OFFSETS_MAX)
                abort();
        for (unsigned i = 0; i < u->n_pending; i++) {
                u->latest[u->pending[i].key] = u->end;
                u->updates[u->end++] = u->pending[i];
        }
        u->seal.base_sequence += (int32_t) u->n_pending;
        u->n_pending = 0;
}

static void fetch(struct sim_updater *u) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;

        m.from_leader = u->is_calm && random_chance(&u->random, 3, 4);
        u->offset = m.from_leader ? u->clean_offset : random_between(&u->random, 0, u->end / 2);
        u->table.fetch = (struct fetch_want){
                .partition_id = le64_of(u->partition_id),
                .offset = le64_of(u->offset),
        };
        start(u, m.from_leader ? u->shard : ROSTER_ANY, FRAME_FETCH, &m, sizeof(u->table.fetch));
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_updater *u = userdata;

        sim_trace(sim_world_trace(u->all->world),
                  "updater: request %d ends: %d %s; clean up to %" PRIu64 " of %" PRIu64,
                  c->type,
                  r,
                  text ?: "",
                  u->clean_offset,
                  u->end);
        if (r >= 0 && c->type == FRAME_TOPIC_CREATE)
                u->is_created = true;
        else if (r >= 0 && c->type == FRAME_METADATA)
                on_looked_up(u, (const void *) answer);
        else if (r >= 0 && c->type == FRAME_PRODUCE)
                on_produced(u);
        else if (r >= 0)
                on_fetched(u, (const void *) answer);
        if (!u->is_done)
                schedule(u);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_updater *u = userdata;

        if (u->n_pending == 0 && !u->is_calm && u->end < OFFSETS_MAX / 2 &&
            random_chance(&u->random, 1, 2))
                choose_updates(u);

        if (!u->is_created)
                create(u);
        else if (u->partition_id == 0)
                look_up(u);
        else if (u->n_pending > 0)
                produce(u);
        else
                fetch(u);
}

struct sim_updater *sim_updater_start(struct sim_clients *all, uint64_t seed) {
        struct sim_updater *u = must(calloc(1, sizeof(*u)));

        u->all = all;
        u->seal = (struct batch_seal){ .producer_id = 1 };
        random_init(&u->random, seed);
        sim_actor_start(&u->actor, all, "updater", /* server= */ 0, on_timer, u);
        call_init(&u->call, on_response, u);
        roster_connect(u->actor.roster);
        schedule(u);
        return u;
}

void sim_updater_calm(struct sim_updater *u) {
        u->is_calm = true;
}

bool sim_updater_is_done(const struct sim_updater *u) {
        return u->is_done;
}

struct sim_updater *sim_updater_free(struct sim_updater *u) {
        if (!u)
                return NULL;

        sim_actor_kill(&u->actor);
        call_done(&u->call);
        slice_done(&u->batch);
        sim_actor_done(&u->actor);
        free(u);
        return NULL;
}
