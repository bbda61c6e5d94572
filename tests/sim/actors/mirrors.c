/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/mirrors.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/batch.h"
#include "batch/builder.h"
#include "client/call.h"
#include "proto/drmq.pb-c.h"
#include "proto/table.h"
#include "state/topics/policy.h"
#include "tests/sim/world/image.h"

#define CALL_USEC (3 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (40 * USEC_PER_MSEC)
#define N_MIRRORS 2u
#define ROWS_MAX 4u
/* The source has a batch of 1 to 5 messages at every multiple of STRIDE, except in one very large gap. */
#define STRIDE 5u
#define GAP_FIRST UINT64_C(200)
#define GAP_END (GAP_FIRST + (UINT64_C(1) << 31) * STRIDE)

#define ACTION(name) DRMQ__PROTO__MIRROR_ACTION__MIRROR_##name

enum stage { CREATE, LOOK_UP, INTRUDE, FORCE, FENCE, OPEN, WRITE, FETCH, DONE };

struct actor {
        struct sim_mirrors *all;
        struct sim_actor actor;
        struct call call;
        struct byte_writer body; /* of the next request */
        struct slice sent;
        unsigned round; /* of the topic that its request is for */

        /* Of a mirror. */
        uint64_t end;
        bool is_late; /* its request began after the promotion had ended */
        struct mirror_slice rows[ROWS_MAX];
};

struct sim_mirrors {
        struct sim_clients *all;
        struct random random;
        struct actor promoter, mirrors[N_MIRRORS];
        bool is_calm;

        /* Of the current topic. */
        unsigned round;
        char topic[32];
        enum stage stage;
        unsigned n_intrusions_left;
        uint64_t partition_id, shard;
        uint64_t acked_end;
        uint64_t offset, expected; /* of the next fetch, and of the next message of the source */
        bool has_written;          /* the fetches have reached the promoter's messages */
        struct produce_slice produced;
        struct fetch_want want;
};

/* ---- The source ---- */

static unsigned source_count(uint64_t base) {
        return (unsigned) (base / STRIDE % STRIDE) + 1;
}

/* Returns the first offset from @offset on that has a message. */
static uint64_t source_next(uint64_t offset) {
        const uint64_t base = offset - offset % STRIDE;

        if (offset >= base + source_count(base))
                offset = base + STRIDE;
        return offset >= GAP_FIRST && offset < GAP_END ? GAP_END : offset;
}

/* The value of a message of the source is its offset. The promoter's have an empty one. Returns the size. */
static uint32_t write_batch(struct byte_writer *w, uint64_t first, unsigned n, bool is_source) {
        _cleanup_(slice_done) struct slice batch = {};
        struct builder b;

        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        for (uint64_t offset = first; offset < first + n; offset++)
                if (builder_append(
                            &b, NULL, 0, &offset, is_source ? sizeof(offset) : 0, NULL, 0, 1) < 0)
                        abort();
        if (builder_seal(&b, &SEAL_INIT, &batch) < 0)
                abort();
        builder_done(&b);
        byte_writer_bytes(w, batch.data, batch.size);
        return (uint32_t) batch.size;
}

/* ---- Actors ---- */

static void pause_a_while(struct actor *a) {
        const bool is_intruding = a == &a->all->promoter && a->all->stage == INTRUDE;

        sim_actor_pause(&a->actor, &a->all->random, PAUSE_USEC_MAX * (is_intruding ? 10 : 1));
}

static void start(struct actor *a,
                  uint64_t shard,
                  enum frame_type type,
                  const void *message,
                  const void *table,
                  size_t table_bytes) {
        struct buf *b = must(buf_new(a->body.size + 1));

        if (a->body.size > 0)
                memcpy(b->data, a->body.data, a->body.size);
        slice_done(&a->sent);
        a->call.sent_body = a->sent = slice_of(b, b->data, a->body.size);
        buf_unref(b);
        byte_writer_done(&a->body);
        a->round = a->all->round;
        if (call_start_with(&a->call,
                            a->actor.roster,
                            shard,
                            type,
                            message,
                            (struct slice){ .data = table, .size = table_bytes },
                            sim_actor_now(&a->actor) + CALL_USEC) < 0)
                abort();
}

/* ---- A mirror ---- */

static void mirror_on_timer(_unused_ struct io_timer *t, void *userdata) {
        Drmq__Proto__MirrorAppendRequest q = DRMQ__PROTO__MIRROR_APPEND_REQUEST__INIT;
        struct actor *a = userdata;
        struct sim_mirrors *m = a->all;
        const size_t n = random_between(&m->random, 1, ROWS_MAX);
        uint64_t end = a->round == m->round ? a->end : 0;

        if (m->stage <= LOOK_UP || m->stage == DONE) {
                pause_a_while(a);
                return;
        }
        a->end = end;
        a->is_late = m->stage > OPEN;
        for (size_t i = 0; i < n; i++) {
                const uint64_t next = source_next(end), base = next - next % STRIDE;
                const bool is_gap = next > end && random_between(&m->random, 0, 3) == 0;

                a->rows[i] = (struct mirror_slice){
                        .partition_id = le64_of(m->partition_id),
                        .expected_offset = le64_of(end),
                        .base_offset = le64_of(base),
                        .batch_bytes = le32_of(is_gap ? 0
                                                      : write_batch(&a->body,
                                                                    base,
                                                                    source_count(base),
                                                                    /* is_source= */ true)),
                        .epoch = le32_of(1),
                };
                end = is_gap ? base : base + source_count(base);
        }
        start(a, m->shard, FRAME_MIRROR_APPEND, &q, a->rows, n * sizeof(a->rows[0]));
}

static void mirror_on_response(struct call *c,
                               int r,
                               _unused_ const char *text,
                               _unused_ const ProtobufCMessage *answer,
                               void *userdata) {
        const struct mirror_result *results = (const void *) c->table.data;
        struct actor *a = userdata;
        struct sim_mirrors *m = a->all;

        for (size_t i = 0; r >= 0 && a->round == m->round && i < c->table.size / sizeof(*results);
             i++) {
                const uint32_t error = le32_get(results[i].error);

                a->end = le64_get(results[i].end_offset);
                if (error != DRMQ_ERROR_NOT_MIRRORING)
                        m->acked_end = MAX(m->acked_end, a->end);
                if (error == DRMQ_ERROR_NOT_MIRRORING || a->is_late)
                        sim_checked(m->all->verdict, "promoted");
                if (error == DRMQ_ERROR_NOT_MIRRORING ? m->stage < FORCE : a->is_late)
                        sim_violation(m->all->verdict,
                                      "promoted",
                                      "a mirror of %s got %s in stage %d",
                                      m->topic,
                                      drmq_error_name(error),
                                      m->stage);
                sim_count(sim_world_trace(m->all->world),
                          error == DRMQ_ERROR_NONE           ? SIM_COUNT_MIRRORED
                          : error == DRMQ_ERROR_WRONG_OFFSET ? SIM_COUNT_MIRROR_CONFLICTS
                                                             : SIM_COUNT_MIRROR_FENCED);
        }
        pause_a_while(a);
}

/* ---- The promoter ---- */

static void check_record(struct sim_mirrors *m, const struct record *record) {
        const uint64_t offset = (uint64_t) record->offset;

        sim_checked(m->all->verdict, "mirrored");
        if (record->value_size == 0) {
                if (!m->has_written && (offset < m->acked_end || offset > m->expected))
                        sim_violation(m->all->verdict,
                                      "mirrored",
                                      "%s was promoted at %" PRIu64
                                      ", but mirrors were told of %" PRIu64
                                      " and it lacks %" PRIu64,
                                      m->topic,
                                      offset,
                                      m->acked_end,
                                      m->expected);
                m->has_written = true;
        } else if (m->has_written)
                sim_violation(m->all->verdict,
                              "promoted",
                              "%s has a mirrored message at %" PRIu64 ", after another one",
                              m->topic,
                              offset);
        else if (offset != m->expected || memcmp(record->value, &offset, sizeof(offset)) != 0)
                sim_violation(m->all->verdict,
                              "mirrored",
                              "%s differs from its source at %" PRIu64,
                              m->topic,
                              MIN(offset, m->expected));
        else
                m->expected = source_next(offset + 1);
}

/* Returns whether the end has been reached. */
static bool on_fetched(struct sim_mirrors *m, const Drmq__Proto__FetchResponse *response) {
        const struct call *c = &m->promoter.call;
        const struct fetch_slice *rows = (const void *) c->table.data;
        const uint8_t *p = c->body.data;

        if (response->n_partition == 1 && response->partition[0]->error)
                sim_on_partition_error(
                        m->promoter.actor.roster, c, response->partition[0]->error->code);
        if (response->n_partition != 1 || response->partition[0]->error)
                return false;
        for (size_t i = 0; i < c->table.size / sizeof(*rows); i++) {
                struct batch_iterator it;
                struct record record;
                struct batch_view v;

                if (batch_view_init(p, le32_get(rows[i].batch_bytes), &v) < 0 ||
                    batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                        abort();
                while (batch_iterator_next(&it, &record) > 0)
                        check_record(m, &record);
                batch_iterator_done(&it);
                m->offset = (uint64_t) batch_next_offset(&v);
                p += v.size;
        }
        if (m->offset >= response->partition[0]->high_watermark && !m->has_written)
                sim_violation(m->all->verdict,
                              "promoted",
                              "%s lacks the message that followed its promotion",
                              m->topic);
        return m->offset >= response->partition[0]->high_watermark;
}

static bool on_produced(struct sim_mirrors *m, int r) {
        const struct call *c = &m->promoter.call;
        const uint32_t code =
                r < 0 ? c->code : le32_get(((const struct produce_result *) c->table.data)->error);
        const bool is_stored = r >= 0 && code == DRMQ_ERROR_NONE;

        if (r >= 0 && !is_stored)
                sim_on_partition_error(m->promoter.actor.roster, c, code);
        sim_checked_if(m->all->verdict, "promoted", r >= 0);
        if (m->stage == INTRUDE ? is_stored : code == DRMQ_ERROR_MIRRORED)
                sim_violation(m->all->verdict,
                              "promoted",
                              "a write to %s got %s in stage %d",
                              m->topic,
                              drmq_error_name(code),
                              m->stage);
        return m->stage == INTRUDE ? m->is_calm || --m->n_intrusions_left == 0 : is_stored;
}

/* Returns whether the stage is complete. */
static bool take_response(struct sim_mirrors *m, int r, const void *answer) {
        const Drmq__Proto__MetadataResponse *metadata = answer;
        const Drmq__Proto__MirrorsResponse *states = answer;

        if (m->stage == INTRUDE || m->stage == WRITE)
                return on_produced(m, r);
        if (r < 0)
                return false;
        switch (m->stage) {
        case CREATE:
                return !((const Drmq__Proto__TopicCreateResponse *) answer)->topic[0]->error;
        case LOOK_UP:
                if (metadata->n_topic != 1 || metadata->topic[0]->n_partition != 1)
                        return false;
                m->partition_id = metadata->topic[0]->partition[0]->id;
                m->shard = metadata->topic[0]->partition[0]->shard;
                return true;
        case FORCE:
                return states->mirror[0]->state == DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTING;
        case OPEN:
                return states->mirror[0]->state == DRMQ__PROTO__MIRROR_STATE__MIRROR_PROMOTED;
        case FETCH:
                return on_fetched(m, answer);
        default:
                return true;
        }
}

static void begin_round(struct sim_mirrors *m) {
        (void) snprintf(m->topic, sizeof(m->topic), "mirrored-%u", ++m->round);
        m->stage = CREATE;
        m->n_intrusions_left = (unsigned) random_between(&m->random, 1, 12);
        m->acked_end = m->offset = m->expected = 0;
        m->has_written = false;
}

static void promoter_on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct actor *a = userdata;
        struct sim_mirrors *m = a->all;

        sim_trace(sim_world_trace(m->all->world),
                  "mirror promoter: request %d for %s ends: %d %s",
                  c->type,
                  m->topic,
                  r,
                  text ?: "");
        m->stage += take_response(m, r, answer);
        if (m->stage == DONE && !m->is_calm)
                begin_round(m);
        if (m->stage != DONE)
                pause_a_while(a);
}

static void create(struct sim_mirrors *m) {
        Drmq__Proto__TopicCreateRequest q = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        Drmq__Proto__TopicSetting keep = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings[] = { &keep };
        Drmq__Proto__MirrorSource source = DRMQ__PROTO__MIRROR_SOURCE__INIT;

        keep.tag = POLICY_RETENTION_MS;
        keep.value = INT64_MAX;
        source.label = source.cluster_id = source.topic_id = (char *) "source";
        topic.name = m->topic;
        topic.partitions = 1;
        topic.if_missing = true;
        topic.setting = settings;
        topic.n_setting = 1;
        topic.mirror = &source;
        q.topic = topics;
        q.n_topic = 1;
        start(&m->promoter, 0, FRAME_TOPIC_CREATE, &q, NULL, 0);
}

static void change(struct sim_mirrors *m, Drmq__Proto__MirrorAction action) {
        Drmq__Proto__MirrorChangeRequest q = DRMQ__PROTO__MIRROR_CHANGE_REQUEST__INIT;
        Drmq__Proto__MirrorChange c = DRMQ__PROTO__MIRROR_CHANGE__INIT, *changes[] = { &c };

        c.topic = m->topic;
        c.partition_id = m->partition_id;
        c.epoch = 1;
        q.action = action;
        q.change = changes;
        q.n_change = 1;
        start(&m->promoter, 0, FRAME_MIRROR_CHANGE, &q, NULL, 0);
}

static void promoter_on_timer(_unused_ struct io_timer *t, void *userdata) {
        Drmq__Proto__MetadataRequest metadata = DRMQ__PROTO__METADATA_REQUEST__INIT;
        Drmq__Proto__MirrorFenceRequest fence = DRMQ__PROTO__MIRROR_FENCE_REQUEST__INIT;
        Drmq__Proto__ProduceRequest produce = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        Drmq__Proto__FetchRequest fetch = DRMQ__PROTO__FETCH_REQUEST__INIT;
        struct actor *a = userdata;
        struct sim_mirrors *m = a->all;
        char *topics[] = { m->topic };

        switch (m->stage) {
        case CREATE:
                create(m);
                break;
        case LOOK_UP:
                metadata.topic = topics;
                metadata.n_topic = 1;
                start(a, 0, FRAME_METADATA, &metadata, NULL, 0);
                break;
        case FORCE:
        case OPEN:
                change(m, m->stage == FORCE ? ACTION(FORCE) : ACTION(OPEN));
                break;
        case FENCE:
                fence.partition_id = &m->partition_id;
                fence.n_partition_id = 1;
                start(a, m->shard, FRAME_MIRROR_FENCE, &fence, NULL, 0);
                break;
        case FETCH:
                fetch.from_leader = true;
                m->want = (struct fetch_want){ .partition_id = le64_of(m->partition_id),
                                               .offset = le64_of(m->offset) };
                start(a, m->shard, FRAME_FETCH, &fetch, &m->want, sizeof(m->want));
                break;
        default:
                m->produced = (struct produce_slice){
                        .partition_id = le64_of(m->partition_id),
                        .batch_bytes = le32_of(write_batch(&a->body, 0, 1, /* is_source= */ false)),
                };
                start(a, m->shard, FRAME_PRODUCE, &produce, &m->produced, sizeof(m->produced));
        }
}

/* ---- All of them ---- */

static void actor_start(struct actor *a, struct sim_mirrors *m, const char *name) {
        const bool is_promoter = a == &m->promoter;

        a->all = m;
        sim_actor_start(&a->actor,
                        m->all,
                        name,
                        /* server= */ 0,
                        is_promoter ? promoter_on_timer : mirror_on_timer,
                        a);
        call_init(&a->call, is_promoter ? promoter_on_response : mirror_on_response, a);
        roster_connect(a->actor.roster);
        pause_a_while(a);
}

static void actor_done(struct actor *a) {
        sim_actor_kill(&a->actor);
        call_done(&a->call);
        sim_actor_done(&a->actor);
        slice_done(&a->sent);
}

struct sim_mirrors *sim_mirrors_start(struct sim_clients *all, uint64_t seed) {
        struct sim_mirrors *m = must(calloc(1, sizeof(*m)));

        m->all = all;
        random_init(&m->random, seed);
        begin_round(m);
        actor_start(&m->promoter, m, "mirror-promoter");
        for (size_t i = 0; i < N_MIRRORS; i++)
                actor_start(m->mirrors + i, m, i == 0 ? "mirror-1" : "mirror-2");
        return m;
}

void sim_mirrors_calm(struct sim_mirrors *m) {
        m->is_calm = true;
}

bool sim_mirrors_are_done(const struct sim_mirrors *m) {
        return m->stage == DONE;
}

struct sim_mirrors *sim_mirrors_free(struct sim_mirrors *m) {
        if (!m)
                return NULL;

        actor_done(&m->promoter);
        for (size_t i = 0; i < N_MIRRORS; i++)
                actor_done(m->mirrors + i);
        free(m);
        return NULL;
}
