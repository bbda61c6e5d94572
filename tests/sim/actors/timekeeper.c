/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/timekeeper.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "batch/batch.h"
#include "client/call.h"
#include "proto/drmq.pb-c.h"
#include "proto/table.h"
#include "state/topics/policy.h"
#include "tests/sim/world/image.h"

#define CALL_USEC (3 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (500 * USEC_PER_MSEC)
#define OCCURRENCES_MAX 4096u
/* The broker stops counting the missed occurrences of an expression here. */
#define MISSED_COUNTED 100000

static char *const topic_name = (char *) "scheduled";

static const struct {
        const char *name, *cron;
        int64_t every_ms;
        bool no_overlap; /* the topic has no workers, so only one occurrence may fire */
} definitions[] = {
        { "0", "", 1000, false },           { "1", "", 1700, false }, { "2", "", 7000, false },
        { "3", "* * * * *", 60000, false }, { "4", "", 1300, true },
};
#define N_SCHEDULES ELEMENTSOF(definitions)

struct history {
        int64_t frontier_ms; /* the latest occurrence so far, or the one before the first */
        int64_t times[OCCURRENCES_MAX];
        uint64_t n_fired, n_missed;
};

enum stage { CREATE, LOOK_UP, ADD, RUN, PAUSE, SYNC, FETCH, LOOK_UP_AGAIN, COMPARE, DONE };

struct sim_timekeeper {
        struct sim_clients *all;
        struct random random;
        struct sim_actor actor;
        struct call call;
        enum stage stage;
        unsigned index; /* of the schedule that is added or paused */
        bool is_calm;
        uint64_t partition_id, shard;
        uint64_t n_runs, n_runs_found;
        struct fetch_want want;
        uint64_t offset;
        struct history histories[N_SCHEDULES];
};

/* ---- Checks ---- */

/* Returns the value of a header as a number, or -1. */
static int64_t header_number(const struct record *record, const char *name) {
        struct header_iterator it;
        struct record_header h;
        char text[24];

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                if (h.key_size == strlen(name) && memcmp(h.key, name, h.key_size) == 0) {
                        (void) snprintf(text, sizeof(text), "%.*s", (int) h.value_size, h.value);
                        return strtoll(text, NULL, 10);
                }
        return -1;
}

static void check_record(struct sim_timekeeper *k, const struct record *record) {
        const int64_t i = header_number(record, "drmq-schedule");
        const int64_t ms = header_number(record, "drmq-schedule-time");
        const int64_t n_missed = MAX(header_number(record, "drmq-schedule-missed"), INT64_C(0));
        struct history *h;

        if (i < 0 || i >= (int64_t) N_SCHEDULES || k->histories[i].n_fired == OCCURRENCES_MAX)
                abort();
        if (ms < 0) {
                k->n_runs_found++;
                return;
        }

        h = k->histories + i;
        sim_checked(k->all->verdict, "repeated");
        sim_checked(k->all->verdict, "skipped");
        if (definitions[i].no_overlap && h->n_fired > 0)
                sim_violation(k->all->verdict,
                              "repeated",
                              "schedule %" PRIi64 " fired while its previous job was unfinished",
                              i);
        for (size_t j = 0; j < h->n_fired; j++)
                if (h->times[j] == ms)
                        sim_violation(k->all->verdict,
                                      "repeated",
                                      "schedule %" PRIi64 " fired twice for %" PRIi64,
                                      i,
                                      ms);
        if ((ms - h->frontier_ms) % definitions[i].every_ms != 0 ||
            (n_missed < (ms - h->frontier_ms) / definitions[i].every_ms - 1 &&
             !(definitions[i].cron[0] && n_missed >= MISSED_COUNTED)))
                sim_violation(k->all->verdict,
                              "skipped",
                              "schedule %" PRIi64 " went from %" PRIi64 " to %" PRIi64
                              " and reported %" PRIi64 " as missed",
                              i,
                              h->frontier_ms,
                              ms,
                              n_missed);
        h->frontier_ms = MAX(h->frontier_ms, ms);
        h->times[h->n_fired++] = ms;
        h->n_missed += (uint64_t) n_missed;
        sim_count(sim_world_trace(k->all->world), SIM_COUNT_OCCURRENCES);
        if (n_missed > 0)
                sim_count(sim_world_trace(k->all->world), SIM_COUNT_LATE_OCCURRENCES);
}

/* Returns whether the end has been reached. */
static bool on_fetched(struct sim_timekeeper *k, const Drmq__Proto__FetchResponse *m) {
        const struct fetch_slice *rows = (const void *) k->call.table.data;
        const uint8_t *p = k->call.body.data;

        if (m->n_partition == 1 && m->partition[0]->error)
                sim_on_partition_error(k->actor.roster, &k->call, m->partition[0]->error->code);
        if (m->n_partition != 1 || m->partition[0]->error)
                return false;
        for (size_t i = 0; i < k->call.table.size / sizeof(*rows); i++) {
                struct batch_iterator it;
                struct record record;
                struct batch_view v;

                if (batch_view_init(p, le32_get(rows[i].batch_bytes), &v) < 0 ||
                    batch_iterator_init(&it, &v, /* context= */ NULL, BATCH_BYTES_MAX) < 0)
                        abort();
                while (batch_iterator_next(&it, &record) > 0)
                        check_record(k, &record);
                batch_iterator_done(&it);
                k->offset = (uint64_t) batch_next_offset(&v);
                p += v.size;
        }
        return k->offset >= m->partition[0]->high_watermark;
}

static void compare(struct sim_timekeeper *k, const Drmq__Proto__SchedulesResponse *m) {
        if (k->n_runs_found != k->n_runs)
                sim_violation(k->all->verdict,
                              "repeated",
                              "%" PRIu64 " runs gave %" PRIu64 " messages",
                              k->n_runs,
                              k->n_runs_found);
        for (size_t i = 0; i < N_SCHEDULES; i++)
                if (i >= m->n_schedule || m->schedule[i]->n_fired != k->histories[i].n_fired ||
                    /* No message reports the occurrences that were missed before a skipped one. */
                    (definitions[i].no_overlap && m->schedule[i]->n_skipped > 0
                             ? m->schedule[i]->n_missed < k->histories[i].n_missed
                             : m->schedule[i]->n_missed != k->histories[i].n_missed))
                        sim_violation(k->all->verdict,
                                      "skipped",
                                      "the status of schedule %zu differs from its messages",
                                      i);
}

/* ---- Requests ---- */

static void pause_a_while(struct sim_timekeeper *k) {
        const usec_t usec = k->stage == RUN ? 10 * PAUSE_USEC_MAX : PAUSE_USEC_MAX / 10;

        sim_actor_pause(&k->actor, &k->random, usec);
}

/* Returns whether the stage is complete. */
static bool take_response(struct sim_timekeeper *k, const void *answer) {
        const Drmq__Proto__MetadataResponse *metadata = answer;

        switch (k->stage) {
        case LOOK_UP:
        case LOOK_UP_AGAIN:
                if (metadata->n_topic != 1 || metadata->topic[0]->n_partition != 1)
                        return false;
                k->partition_id = metadata->topic[0]->partition[0]->id;
                k->shard = metadata->topic[0]->partition[0]->shard;
                return true;
        case ADD:
                k->histories[k->index].frontier_ms =
                        ((const Drmq__Proto__ScheduleChangeResponse *) answer)->next_ms -
                        definitions[k->index].every_ms;
                return ++k->index == N_SCHEDULES;
        case RUN:
                k->n_runs++;
                return k->is_calm;
        case PAUSE:
                return ++k->index == N_SCHEDULES;
        case FETCH:
                return on_fetched(k, answer);
        case COMPARE:
                if (((const Drmq__Proto__SchedulesResponse *) answer)->n_schedule == 0) {
                        k->stage = LOOK_UP_AGAIN; /* the partition has moved */
                        return false;
                }
                compare(k, answer);
                return true;
        default:
                return true;
        }
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_timekeeper *k = userdata;

        sim_trace(sim_world_trace(k->all->world),
                  "timekeeper: request %d ends: %d %s",
                  c->type,
                  r,
                  text ?: "");
        if (r >= 0 && take_response(k, answer)) {
                k->stage++;
                k->index = 0;
        }
        if (k->stage != DONE)
                pause_a_while(k);
}

static void
start(struct sim_timekeeper *k, uint64_t shard, enum frame_type type, const void *message) {
        const struct slice table = { .data = (const void *) &k->want,
                                     .size = type == FRAME_FETCH ? sizeof(k->want) : 0 };

        call_init(&k->call, on_response, k);
        if (call_start_with(&k->call,
                            k->actor.roster,
                            shard,
                            type,
                            message,
                            table,
                            sim_actor_now(&k->actor) + CALL_USEC) < 0)
                abort();
}

static void create(struct sim_timekeeper *k) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        Drmq__Proto__TopicSetting keep = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings[] = { &keep };

        keep.tag = POLICY_RETENTION_MS;
        keep.value = INT64_MAX;
        topic.name = topic_name;
        topic.partitions = 1;
        topic.if_missing = true;
        topic.setting = settings;
        topic.n_setting = 1;
        m.topic = topics;
        m.n_topic = 1;
        start(k, 0, FRAME_TOPIC_CREATE, &m);
}

static void look_up(struct sim_timekeeper *k) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = (char **) &topic_name;
        m.n_topic = 1;
        start(k, 0, FRAME_METADATA, &m);
}

/* A request that fails is repeated under the same call number. That of the add is the schedule's id. */
static void change(struct sim_timekeeper *k, Drmq__Proto__ScheduleAction action) {
        Drmq__Proto__ScheduleChangeRequest m = DRMQ__PROTO__SCHEDULE_CHANGE_REQUEST__INIT;
        Drmq__Proto__Schedule s = DRMQ__PROTO__SCHEDULE__INIT;
        Drmq__Proto__ScheduleHeader flag = DRMQ__PROTO__SCHEDULE_HEADER__INIT,
                                    *headers[] = { &flag };

        s.name = (char *) definitions[k->index].name;
        s.id = (uint64_t) ADD << 32 | k->index;
        s.topic = topic_name;
        s.partition_id = k->partition_id;
        s.cron = (char *) definitions[k->index].cron;
        s.zone = (char *) (s.cron[0] ? "Europe/Berlin" : "");
        s.every_ms = s.cron[0] ? 0 : (uint64_t) definitions[k->index].every_ms;
        s.priority = k->index % 2;
        flag.name = (char *) "drmq-schedule-no-overlap";
        flag.value = (ProtobufCBinaryData){ strlen("yes"), (uint8_t *) "yes" };
        s.header = headers;
        s.n_header = definitions[k->index].no_overlap;
        m.action = action;
        m.call = (uint64_t) k->stage << 32 | (k->stage == RUN ? k->n_runs : k->index);
        m.schedule = &s;
        start(k, k->stage == RUN ? k->shard : 0, FRAME_SCHEDULE_CHANGE, &m);
}

static void list(struct sim_timekeeper *k) {
        Drmq__Proto__SchedulesRequest m = DRMQ__PROTO__SCHEDULES_REQUEST__INIT;

        m.shard = k->shard;
        start(k, k->shard, FRAME_SCHEDULES, &m);
}

static void fetch(struct sim_timekeeper *k) {
        Drmq__Proto__FetchRequest m = DRMQ__PROTO__FETCH_REQUEST__INIT;

        m.from_leader = true;
        k->want = (struct fetch_want){ .partition_id = le64_of(k->partition_id),
                                       .offset = le64_of(k->offset) };
        start(k, k->shard, FRAME_FETCH, &m);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_timekeeper *k = userdata;

        if (k->stage == CREATE)
                create(k);
        else if (k->stage == LOOK_UP || k->stage == LOOK_UP_AGAIN)
                look_up(k);
        else if (k->stage == ADD)
                change(k, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD);
        else if (k->stage == RUN)
                change(k, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_RUN);
        else if (k->stage == PAUSE)
                change(k, DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_PAUSE);
        else if (k->stage == FETCH)
                fetch(k);
        else
                list(k);
}

struct sim_timekeeper *sim_timekeeper_start(struct sim_clients *all, uint64_t seed) {
        struct sim_timekeeper *k = must(calloc(1, sizeof(*k)));

        k->all = all;
        random_init(&k->random, seed);
        sim_actor_start(&k->actor, all, "timekeeper", /* server= */ 0, on_timer, k);
        call_init(&k->call, on_response, k);
        roster_connect(k->actor.roster);
        pause_a_while(k);
        return k;
}

void sim_timekeeper_calm(struct sim_timekeeper *k) {
        k->is_calm = true;
}

bool sim_timekeeper_is_done(const struct sim_timekeeper *k) {
        return k->stage == DONE;
}

struct sim_timekeeper *sim_timekeeper_free(struct sim_timekeeper *k) {
        if (!k)
                return NULL;

        sim_actor_kill(&k->actor);
        call_done(&k->call);
        sim_actor_done(&k->actor);
        free(k);
        return NULL;
}
