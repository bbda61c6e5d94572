/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/keeper.h"

#include <inttypes.h>
#include <stdlib.h>

#include "batch/builder.h"
#include "client/call.h"
#include "proto/drmq.pb-c.h"
#include "proto/table.h"
#include "state/topics/policy.h"
#include "tests/sim/world/image.h"

#define CALL_USEC (3 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (150 * USEC_PER_MSEC)
#define RETENTION_MS 6000
/* Until then, the committed offset exists only on the first partition of the acked topic. */
#define AUDIT_LATE_USEC (30 * USEC_PER_SEC)
#define OFFSETS_MAX 4096u
#define SETTLES_MAX 64u
#define MEMBER 7u

enum {
        LANE_AGE,
        LANE_PURGE,
        LANE_ACKED,
        LANE_ACKED_LATE,
        N_LANES,
};

static char *const topic_names[] = { (char *) "kept-age",
                                     (char *) "kept-purge",
                                     (char *) "kept-acked" };

struct note {
        uint64_t tag; /* 0: no acknowledged message is known to have this offset */
        int64_t append_ms;
        usec_t sent_usec;
        bool is_acked; /* an acknowledgement was sent, whatever became of it */
        bool is_gone;
};

struct kept_lane {
        uint64_t id, shard, group_id;
        uint64_t end;         /* the highest that was seen */
        uint64_t first;       /* the same */
        uint64_t asked_below; /* the highest purge or commit that was sent */
        bool is_finished;
        struct note notes[OFFSETS_MAX];
};

struct sim_keeper {
        struct sim_clients *all;
        struct random random;
        struct sim_actor actor;
        struct call call;
        bool is_created, has_audit;
        int64_t calm_ms;  /* 0: there are still faults */
        usec_t sent_usec; /* of the last produce request */
        struct kept_lane lanes[N_LANES];

        /* Of the call in progress. */
        struct kept_lane *lane;
        uint64_t tag, offset;
        unsigned n_records;
        bool from_leader;
        struct slice batch;
        union {
                struct produce_slice produce;
                struct fetch_want fetch;
                struct group_want group;
                struct settle_row settles[SETTLES_MAX];
        } table;
};

static void schedule(struct sim_keeper *k) {
        sim_actor_pause(&k->actor, &k->random, PAUSE_USEC_MAX);
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata);

static void
start(struct sim_keeper *k, enum frame_type type, const void *message, size_t table_bytes) {
        const bool is_metadata = type == FRAME_TOPIC_CREATE || type == FRAME_METADATA;

        call_init(&k->call, on_response, k);
        if (type == FRAME_PRODUCE)
                k->call.sent_body = k->batch;
        if (call_start_with(&k->call,
                            k->actor.roster,
                            is_metadata                              ? ROSTER_SHARD_METADATA
                            : type == FRAME_FETCH && !k->from_leader ? ROSTER_ANY
                                                                     : k->lane->shard,
                            type,
                            message,
                            (struct slice){ .data = (const void *) &k->table, .size = table_bytes },
                            sim_actor_now(&k->actor) + CALL_USEC) < 0)
                abort();
}

/* ---- Checks ---- */

static void on_gone(struct sim_keeper *k, uint64_t first, uint64_t end) {
        struct kept_lane *l = k->lane;

        for (uint64_t offset = first; offset < MIN(end, OFFSETS_MAX); offset++) {
                struct note *n = l->notes + offset;
                bool is_allowed;

                if (l == k->lanes + LANE_AGE)
                        is_allowed = n->tag == 0 ||
                                     n->append_ms + RETENTION_MS <= k->all->latest_append_ms ||
                                     n->sent_usec + RETENTION_MS * USEC_PER_MSEC <=
                                             sim_world_now(k->all->world);
                else
                        is_allowed = offset < l->asked_below &&
                                     (l == k->lanes + LANE_PURGE || n->is_acked);
                sim_checked_if(k->all->verdict, "deleted", l != k->lanes + LANE_AGE || n->tag != 0);
                if (!is_allowed)
                        sim_violation(k->all->verdict,
                                      "deleted",
                                      "offset %" PRIu64 " of partition %" PRIu64
                                      " is gone, although the topic's settings keep it",
                                      offset,
                                      l->id);
                if (!n->is_gone)
                        sim_count(sim_world_trace(k->all->world),
                                  l == k->lanes + LANE_AGE     ? SIM_COUNT_GONE_BY_AGE
                                  : l == k->lanes + LANE_PURGE ? SIM_COUNT_GONE_BY_PURGE
                                                               : SIM_COUNT_GONE_BY_ACK);
                n->is_gone = true;
        }
}

static void check_batch(struct sim_keeper *k, const struct batch_view *v) {
        struct batch_iterator it;
        struct record record;
        bool is_gone = k->from_leader;

        if (v->n_records == 0) {
                on_gone(k, (uint64_t) v->base_offset, (uint64_t) batch_next_offset(v));
                return;
        }

        if (batch_iterator_init(&it, v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                abort();
        while (batch_iterator_next(&it, &record) > 0 && record.offset < OFFSETS_MAX) {
                const struct note *n = k->lane->notes + record.offset;

                is_gone = is_gone && n->is_gone;
                if (n->tag != 0 && (record.value_size != 8 || le64_load(record.value) != n->tag))
                        sim_violation(k->all->verdict,
                                      "acknowledged",
                                      "offset %" PRIi64 " of partition %" PRIu64
                                      " has another message",
                                      record.offset,
                                      k->lane->id);
        }
        batch_iterator_done(&it);
        if (is_gone && v->base_offset < OFFSETS_MAX)
                sim_violation(k->all->verdict,
                              "revived",
                              "the deleted batch at offset %" PRIi64 " of partition %" PRIu64
                              " is served",
                              v->base_offset,
                              k->lane->id);
}

/* Whether all that may be deleted by the end of the faults is gone. */
static bool lane_is_finished(const struct sim_keeper *k, const struct kept_lane *l) {
        if (l >= k->lanes + LANE_ACKED)
                return l->first == l->end;
        for (uint64_t i = l->first; l == k->lanes + LANE_AGE && i < MIN(l->end, OFFSETS_MAX); i++)
                if (l->notes[i].tag != 0 && l->notes[i].append_ms < k->calm_ms)
                        return false;
        return true;
}

static void on_fetched(struct sim_keeper *k, const Drmq__Proto__FetchResponse *m) {
        const struct fetch_slice *rows = (const void *) k->call.table.data;
        const Drmq__Proto__FetchPartition *p = m->n_partition == 1 ? m->partition[0] : NULL;
        struct kept_lane *l = k->lane;
        uint64_t expected = k->offset;
        size_t at = 0;

        if (p && p->error)
                sim_on_partition_error(k->actor.roster, &k->call, p->error->code);
        if (!p || (p->error && p->error->code != DRMQ_ERROR_OFFSET_OUT_OF_RANGE))
                return;
        if (k->from_leader && l->first > 0)
                sim_checked(k->all->verdict, "revived");
        if (k->from_leader && p->first_offset < l->first)
                sim_violation(k->all->verdict,
                              "revived",
                              "partition %" PRIu64 " began at %" PRIu64 ", and now at %" PRIu64,
                              l->id,
                              l->first,
                              p->first_offset);

        for (size_t i = 0; i < k->call.table.size / sizeof(*rows); i++) {
                struct batch_view v;

                if (batch_view_init(k->call.body.data + at, le32_get(rows[i].batch_bytes), &v) <
                            0 ||
                    batch_verify(&v) < 0 || (uint64_t) v.base_offset > expected) {
                        sim_violation(k->all->verdict,
                                      "dense",
                                      "partition %" PRIu64 " has no valid batch at %" PRIu64,
                                      l->id,
                                      expected);
                        return;
                }
                check_batch(k, &v);
                expected = (uint64_t) batch_next_offset(&v);
                at += v.size;
        }

        on_gone(k, l->first, p->first_offset);
        l->first = MAX(l->first, p->first_offset);
        l->end = MAX(l->end, p->high_watermark);
        l->is_finished = k->calm_ms > 0 && k->from_leader && lane_is_finished(k, l);
}

/* ---- Requests ---- */

static void create(struct sim_keeper *k) {
        static const uint64_t settings[][2] = { { POLICY_RETENTION_MS, RETENTION_MS },
                                                { POLICY_RETENTION_MS, RETENTION_FOREVER },
                                                { POLICY_CLEANUP, CLEANUP_ACKED } };
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__TopicSetting rows[3], *row_pointers[3];
        Drmq__Proto__NewTopic topics[3], *pointers[3];

        for (unsigned i = 0; i < 3; i++) {
                drmq__proto__topic_setting__init(rows + i);
                rows[i].tag = (uint32_t) settings[i][0];
                rows[i].value = settings[i][1];
                row_pointers[i] = rows + i;
                drmq__proto__new_topic__init(topics + i);
                topics[i].name = topic_names[i];
                topics[i].partitions = i == LANE_ACKED ? 2 : 1;
                topics[i].if_missing = true;
                topics[i].setting = row_pointers + i;
                topics[i].n_setting = 1;
                pointers[i] = topics + i;
        }
        m.topic = pointers;
        m.n_topic = 3;
        start(k, FRAME_TOPIC_CREATE, &m, 0);
}

static void look_up(struct sim_keeper *k) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = (char **) topic_names;
        m.n_topic = 3;
        start(k, FRAME_METADATA, &m, 0);
}

static void on_looked_up(struct sim_keeper *k, const Drmq__Proto__MetadataResponse *m) {
        /* A single topic is rejected if there are too few nodes for its replicas. */
        for (size_t i = 0; i < m->n_topic; i++)
                k->is_created = k->is_created && !m->topic[i]->error;
        for (size_t i = 0, n = 0; i < m->n_topic && !m->topic[i]->error; i++)
                for (size_t j = 0; j < m->topic[i]->n_partition && n < N_LANES; j++, n++) {
                        k->lanes[n].id = m->topic[i]->partition[j]->id;
                        k->lanes[n].shard = m->topic[i]->partition[j]->shard;
                }
}

static void produce(struct sim_keeper *k) {
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct batch_seal seal = SEAL_INIT;
        struct builder b;
        uint8_t value[8];

        le64_store(value, ++k->tag);
        k->sent_usec = sim_world_now(k->all->world);
        k->n_records = (unsigned) random_between(&k->random, 1, 3);
        slice_done(&k->batch);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (unsigned i = 0; i < k->n_records; i++)
                if (builder_append(&b, NULL, 0, value, sizeof(value), NULL, 0, 1) < 0)
                        abort();
        if (builder_seal(&b, &seal, &k->batch) < 0)
                abort();
        builder_done(&b);

        k->table.produce = (struct produce_slice){
                .partition_id = le64_of(k->lane->id),
                .batch_bytes = le32_of((uint32_t) k->batch.size),
        };
        start(k, FRAME_PRODUCE, &m, sizeof(k->table.produce));
}

static void on_produced(struct sim_keeper *k) {
        const struct produce_result *result = (const void *) k->call.table.data;
        uint64_t offset;

        if (k->call.table.size != sizeof(*result) || le32_get(result->error) != DRMQ_ERROR_NONE)
                return;
        offset = le64_get(result->base_offset);
        k->lane->end = MAX(k->lane->end, offset + k->n_records);
        for (const uint64_t end = MIN(offset + k->n_records, OFFSETS_MAX); offset < end; offset++) {
                k->lane->notes[offset].tag = k->tag;
                k->lane->notes[offset].sent_usec = k->sent_usec;
                k->lane->notes[offset].append_ms = (int64_t) le64_get(result->append_time_ms);
        }
}

static void fetch(struct sim_keeper *k) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;

        k->offset = random_between(&k->random, k->lane->first, k->lane->end);
        m.from_leader = k->from_leader = k->calm_ms > 0 || random_chance(&k->random, 1, 2);
        k->table.fetch = (struct fetch_want){
                .partition_id = le64_of(k->lane->id),
                .offset = le64_of(k->offset),
        };
        start(k, FRAME_FETCH, &m, sizeof(k->table.fetch));
}

static void purge(struct sim_keeper *k) {
        Drmq__Proto__PurgeRequest m = DRMQ__PROTO__PURGE_REQUEST__INIT;

        k->offset = k->lane->first + (k->lane->end - k->lane->first) / 3;
        k->lane->asked_below = MAX(k->lane->asked_below, k->offset);
        m.partition_id = &k->lane->id;
        m.offset = &k->offset;
        m.n_partition_id = m.n_offset = 1;
        start(k, FRAME_PURGE, &m, 0);
}

static void commit(struct sim_keeper *k) {
        Drmq__Proto__PositionCommitRequest m = DRMQ__PROTO__POSITION_COMMIT_REQUEST__INIT;
        Drmq__Proto__Position position = DRMQ__PROTO__POSITION__INIT, *positions[] = { &position };
        struct kept_lane *l = k->lane;

        l->asked_below =
                k->calm_ms > 0 ? l->end : random_between(&k->random, l->asked_below, l->end);
        position.partition_id = l->id;
        position.offset = l->asked_below;
        position.is_set = true;
        m.group = (char *) "kept-audit";
        m.position = positions;
        m.n_position = 1;
        start(k, FRAME_POSITION_COMMIT, &m, 0);
}

/* A join is followed by a fetch, and that by acknowledgements. */
static void join(struct sim_keeper *k) {
        Drmq__Proto__GroupJoinRequest m = DRMQ__PROTO__GROUP_JOIN_REQUEST__INIT;
        Drmq__Proto__GroupJoinPartition p = DRMQ__PROTO__GROUP_JOIN_PARTITION__INIT, *ps[] = { &p };
        Drmq__Proto__GroupSettings settings = DRMQ__PROTO__GROUP_SETTINGS__INIT;

        settings.lease_ms = 3000;
        settings.tries = 1000;
        settings.backoff_min_ms = settings.backoff_max_ms = 100;
        p.partition_id = k->lane->id;
        m.group = m.name = (char *) "kept-jobs";
        m.member = MEMBER;
        m.window = SETTLES_MAX;
        m.partition = ps;
        m.n_partition = 1;
        m.settings = &settings;
        start(k, FRAME_GROUP_JOIN, &m, 0);
}

static bool on_joined(struct sim_keeper *k, const Drmq__Proto__GroupJoinResponse *joined) {
        Drmq__Proto__GroupFetchRequest m = DRMQ__PROTO__GROUP_FETCH_REQUEST__INIT;

        if (joined->n_partition != 1 || joined->partition[0]->error)
                return false;
        k->lane->group_id = joined->partition[0]->group_id;
        k->table.group = (struct group_want){
                .partition_id = le64_of(k->lane->id),
                .group_id = le64_of(k->lane->group_id),
        };
        m.member = MEMBER;
        start(k, FRAME_GROUP_FETCH, &m, sizeof(k->table.group));
        return true;
}

/* Some messages are held until the faults end, so that dead ranges form between them. */
static bool on_delivered(struct sim_keeper *k, const Drmq__Proto__GroupFetchResponse *fetched) {
        Drmq__Proto__GroupSettleRequest m = DRMQ__PROTO__GROUP_SETTLE_REQUEST__INIT;
        size_t n = 0;

        for (size_t i = 0; i < fetched->n_delivery; i++) {
                const Drmq__Proto__GroupDelivery *d = fetched->delivery[i];

                for (uint64_t o = d->first_offset; o <= d->last_offset && n < SETTLES_MAX; o++) {
                        if (o >= OFFSETS_MAX || (o % 11 == 5 && k->calm_ms == 0))
                                continue;
                        k->lane->notes[o].is_acked = true;
                        k->table.settles[n++] = (struct settle_row){
                                .partition_id = le64_of(d->partition_id),
                                .group_id = le64_of(d->group_id),
                                .first_offset = le64_of(o),
                                .last_offset = le64_of(o),
                                .n_resets = le32_of(d->n_resets),
                                .delivery = le32_of(d->delivery),
                                .kind = SETTLE_ACK,
                        };
                }
        }
        if (n > 0)
                start(k, FRAME_GROUP_SETTLE, &m, n * sizeof(struct settle_row));
        return n > 0;
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_keeper *k = userdata;
        bool continues = false;

        sim_trace(sim_world_trace(k->all->world),
                  "keeper: request %d for partition %" PRIu64 " ends: %d %s",
                  c->type,
                  k->lane->id,
                  r,
                  text ?: "");
        switch (r < 0 ? FRAME_ERROR : c->type) {
        case FRAME_TOPIC_CREATE:
                k->is_created = true;
                break;
        case FRAME_METADATA:
                on_looked_up(k, (const void *) answer);
                break;
        case FRAME_PRODUCE:
                on_produced(k);
                break;
        case FRAME_FETCH:
                on_fetched(k, (const void *) answer);
                break;
        case FRAME_PURGE:
                on_gone(k, k->lane->first, k->offset);
                k->lane->first = MAX(k->lane->first, k->offset);
                break;
        case FRAME_POSITION_COMMIT:
                k->has_audit = true;
                break;
        case FRAME_GROUP_JOIN:
                continues = on_joined(k, (const void *) answer);
                break;
        case FRAME_GROUP_FETCH:
                continues = on_delivered(k, (const void *) answer);
                break;
        default:
                break;
        }
        if (!continues)
                schedule(k);
}

static void act(struct sim_keeper *k) {
        const uint64_t lane = random_below(&k->random, N_LANES), what = random_below(&k->random, 8);

        k->lane = k->lanes + lane;
        if (what < 3 && k->calm_ms == 0)
                produce(k);
        else if (what == 3 && lane == LANE_PURGE)
                purge(k);
        else if (what == 3 && lane >= LANE_ACKED &&
                 (lane == LANE_ACKED || sim_actor_now(&k->actor) > AUDIT_LATE_USEC ||
                  k->calm_ms > 0))
                commit(k);
        else if (what < 6 && lane >= LANE_ACKED)
                join(k);
        else
                fetch(k);
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_keeper *k = userdata;

        (void) t;
        /* Both readers come to the first partition of the acked topic before anything is sent. */
        k->lane = k->lanes + LANE_ACKED;
        if (!k->is_created)
                create(k);
        else if (k->lanes[N_LANES - 1].id == 0)
                look_up(k);
        else if (!k->has_audit)
                commit(k);
        else if (k->lane->group_id == 0)
                join(k);
        else
                act(k);
}

struct sim_keeper *sim_keeper_start(struct sim_clients *all, uint64_t seed) {
        struct sim_keeper *k = must(calloc(1, sizeof(*k)));

        k->all = all;
        random_init(&k->random, seed);
        sim_actor_start(&k->actor, all, "keeper", /* server= */ 0, on_timer, k);
        call_init(&k->call, on_response, k);
        roster_connect(k->actor.roster);
        schedule(k);
        return k;
}

void sim_keeper_calm(struct sim_keeper *k) {
        k->calm_ms = sim_world_wall_ms(k->all->world);
}

bool sim_keeper_is_done(const struct sim_keeper *k) {
        for (unsigned i = 0; i < N_LANES; i++)
                if (!k->lanes[i].is_finished)
                        return false;
        return true;
}

struct sim_keeper *sim_keeper_free(struct sim_keeper *k) {
        if (!k)
                return NULL;

        sim_actor_kill(&k->actor);
        call_done(&k->call);
        slice_done(&k->batch);
        sim_actor_done(&k->actor);
        free(k);
        return NULL;
}
