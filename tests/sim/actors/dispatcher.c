/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/dispatcher.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "client/once.h"
#include "proto/drmq.pb-c.h"
#include "state/topics/policy.h"
#include "tests/sim/world/image.h"
#include "tests/sim/actors/job-worker.h"

#define CALL_USEC (2 * USEC_PER_SEC)
#define PAUSE_USEC_MAX (100 * USEC_PER_MSEC)
#define N_WORKERS (2 * SIM_JOB_GROUPS)
#define N_SENDS 3u
#define N_CONTROLS 2u
#define N_KEYS 4u
#define SHORT_MS 2000u
/* A job with this delay is delivered only if it is made due, or if a clock jumps. */
#define LONG_MS (INT64_C(3600) * 1000)

/* The keys of enum drmq_group_key. */
enum { LEASE, TRIES, BACKOFF, BREAKER, PER_KEY, RATE, CONCURRENCY, FAIR, N_SETTINGS };

enum stage { CREATE, LOOK_UP, LIMIT_FIRST, LIMIT_SECOND, SCHEDULE, WORK, UNSCHEDULE, DRAIN };

struct send {
        struct once *once;
        unsigned id;
};

/* Two of these run at a time, so that they can race for the same job. */
struct control {
        struct sim_dispatcher *d;
        struct call call;
        unsigned group;
        Drmq__Proto__JobAction action;
};

struct sim_dispatcher {
        struct sim_clients *all;
        struct random random;
        struct sim_actor actor;
        enum stage stage;
        bool is_calm;
        uint64_t partition_id, shard;
        uint32_t rates[SIM_JOB_GROUPS];
        unsigned n_ids;
        struct sim_jobs *check;
        struct send sends[N_SENDS];
        struct control controls[N_CONTROLS];
        struct sim_job_worker workers[N_WORKERS];
};

static char *const topic_name = (char *) SIM_JOB_TOPIC;

static int64_t wall_ms(const struct sim_dispatcher *d) {
        return sim_world_wall_ms(d->all->world);
}

/* Returns one of the last @n numbers below @end, which is not 0. */
static uint64_t recent(struct sim_dispatcher *d, uint64_t end, uint64_t n) {
        return end - 1 - random_below(&d->random, MIN(end, n));
}

/* ---- Sending ---- */

static void send_job(struct sim_dispatcher *d, struct send *s) {
        const bool is_new =
                d->n_ids == 0 || (d->n_ids + 1 < SIM_JOB_IDS && random_chance(&d->random, 3, 4));
        const uint64_t kind = random_below(&d->random, 16);
        const char key = (char) ('a' + random_below(&d->random, N_KEYS));
        char name[SIM_JOB_TEXT_SIZE], value[SIM_JOB_TEXT_SIZE];
        struct producer_message m = {
                .topic = topic_name,
                .partition = PRODUCER_PARTITION_ANY,
                .value = value,
                .timestamp_ms = wall_ms(d),
                .priority =
                        (uint8_t) (random_chance(&d->random, 1, 2) ? 0
                                                                   : random_below(&d->random, 4)),
        };

        s->id = is_new ? ++d->n_ids
                       : 1 + (unsigned) recent(d,
                                               d->n_ids,
                                               random_chance(&d->random, 1, 2) ? 2 : SIM_JOB_IDS);
        (void) snprintf(name, sizeof(name), "id-%u", s->id);
        m.value_size = (size_t) snprintf(value, sizeof(value), "%u %u", s->id, m.priority);
        if (kind == 0)
                m.expires_at_ms = wall_ms(d) + (int64_t) random_between(&d->random, 1, SHORT_MS);
        else if (random_chance(&d->random, 3, 4)) {
                m.key = &key;
                m.key_size = 1;
        }
        if (kind == 1)
                m.not_before_ms = wall_ms(d) + LONG_MS;
        else if (kind == 2 || kind == 3)
                m.not_before_ms = wall_ms(d) + (int64_t) random_between(&d->random, 1, SHORT_MS);

        if (once_new(d->actor.roster,
                     &(struct once_config){
                             .key = name,
                             .is_id = true,
                             .messages = &m,
                             .n_messages = 1,
                             .deadline_usec = sim_world_now(d->all->world) + CALL_USEC,
                     },
                     &s->once) < 0)
                abort();
}

static void end_send(struct sim_dispatcher *d, struct send *s) {
        uint32_t partition;
        uint64_t offset;

        if (once_result(s->once) == 0) {
                once_position(s->once, 0, &partition, &offset);
                sim_trace(d->all->verdict->trace,
                          "jobs: id %u at %" PRIu64 ": %s",
                          s->id,
                          offset,
                          once_is_duplicate(s->once) ? "duplicate" : "stored");
                sim_jobs_on_stored(d->check, s->id, offset);
        }
        s->once = once_free(s->once);
}

/* ---- Responses ---- */

static void on_changed(const struct control *c, const Drmq__Proto__JobChangeResponse *m) {
        bool is_cancelled = false; /* a request is about one job */

        for (size_t i = 0; i < m->n_result; i++)
                is_cancelled |= streq(m->result[i]->outcome, "cancelled");
        for (size_t i = 0; i < m->n_result; i++) {
                const Drmq__Proto__JobResult *r = m->result[i];
                const unsigned group = !streq(r->group, sim_job_groups[0]);

                sim_trace(c->d->all->verdict->trace,
                          "jobs: action %d on %" PRIu64 " for '%s': %s",
                          c->action,
                          r->offset,
                          r->group,
                          r->outcome);
                if (streq(r->outcome, "retried"))
                        sim_jobs_on_retried(c->d->check, c->group, r->offset, r->new_offset);
                else if (is_cancelled && r->group[0])
                        sim_jobs_on_cancelled(
                                c->d->check, group, r->offset, streq(r->outcome, "cancelled"));
        }
}

/* Returns whether the partition is known. */
static bool on_looked_up(struct sim_dispatcher *d, const Drmq__Proto__MetadataResponse *m) {
        if (m->n_topic != 1 || m->topic[0]->n_partition != 1)
                return false;
        d->partition_id = m->topic[0]->partition[0]->id;
        d->shard = m->topic[0]->partition[0]->shard;
        d->check = sim_jobs_new(d->all, d->partition_id, d->rates);
        return true;
}

static void on_response(struct call *call,
                        int r,
                        const char *text,
                        const ProtobufCMessage *answer,
                        void *userdata) {
        const struct control *c = userdata;
        struct sim_dispatcher *d = c->d;

        sim_trace(
                d->all->verdict->trace, "jobs: request %d ends: %d %s", call->type, r, text ?: "");
        if (r < 0)
                return;
        if (call->type == FRAME_JOB_CHANGE)
                on_changed(c, (const void *) answer);
        else if (d->stage == LOOK_UP)
                d->stage += on_looked_up(d, (const void *) answer);
        else if (d->stage < WORK || call->type == FRAME_SCHEDULE_CHANGE)
                d->stage++;
}

/* ---- Requests ---- */

static void start(struct control *c, uint64_t shard, enum frame_type type, const void *message) {
        if (call_start(&c->call,
                       c->d->actor.roster,
                       shard,
                       type,
                       message,
                       sim_world_now(c->d->all->world) + CALL_USEC) < 0)
                abort();
}

static void create(struct control *c) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };
        Drmq__Proto__TopicSetting keep = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings[] = { &keep };

        keep.tag = POLICY_RETENTION_MS;
        keep.value = random_chance(&c->d->random, 1, 4) ? 8000 : INT64_MAX;
        topic.name = topic_name;
        topic.partitions = 1;
        topic.if_missing = true;
        topic.setting = settings;
        topic.n_setting = 1;
        m.topic = topics;
        m.n_topic = 1;
        start(c, 0, FRAME_TOPIC_CREATE, &m);
}

static void look_up(struct control *c) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = (char **) &topic_name;
        m.n_topic = 1;
        start(c, 0, FRAME_METADATA, &m);
}

/* The rate of a group never changes. Its other limits do, and may be off. */
static void limit(struct control *c, unsigned group) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupStoredSetting rows[N_SETTINGS], *settings[N_SETTINGS];
        struct sim_dispatcher *d = c->d;

        for (unsigned i = 0; i < N_SETTINGS; i++) {
                drmq__proto__group_stored_setting__init(rows + i);
                rows[i].key = i;
                settings[i] = rows + i;
        }
        rows[LEASE].value = 1000;
        rows[TRIES].value = 3;
        rows[BACKOFF].value = 50;
        rows[BACKOFF].second = 1000;
        rows[PER_KEY].value = (uint32_t) random_below(&d->random, 3);
        rows[FAIR].value = (uint32_t) random_below(&d->random, 2);
        rows[RATE].value = d->rates[group];
        rows[RATE].second = d->rates[group] > 0 ? 1000 : 0;
        rows[CONCURRENCY].value = 2 * (uint32_t) random_below(&d->random, 3);
        m.group = (char *) sim_job_groups[group];
        m.setting = settings;
        m.n_setting = N_SETTINGS;
        m.call = random_u64(&d->random) | 1;
        start(c, 0, FRAME_GROUP_ALTER, &m);
}

static void change_schedule(struct control *c, Drmq__Proto__ScheduleAction action) {
        Drmq__Proto__ScheduleChangeRequest m = DRMQ__PROTO__SCHEDULE_CHANGE_REQUEST__INIT;
        Drmq__Proto__Schedule s = DRMQ__PROTO__SCHEDULE__INIT;

        s.name = topic_name;
        s.id = SCHEDULE;
        s.topic = topic_name;
        s.partition_id = c->d->partition_id;
        s.every_ms = 1000;
        s.key = (ProtobufCBinaryData){ .data = (uint8_t *) "a", .len = 1 };
        s.value = (ProtobufCBinaryData){ .data = (uint8_t *) "0 2", .len = 3 };
        s.has_key = s.has_value = true;
        s.priority = 2;
        m.action = action;
        m.call = c->d->stage; /* that of the add is the schedule's id */
        m.schedule = &s;
        start(c, 0, FRAME_SCHEDULE_CHANGE, &m);
}

static void change_job(struct control *c, Drmq__Proto__JobAction action, uint64_t offset) {
        Drmq__Proto__JobChangeRequest m = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;
        struct sim_dispatcher *d = c->d;

        m.partition_id = d->partition_id;
        if (action == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL)
                sim_jobs_on_cancelling(d->check, offset);
        else if (action == DRMQ__PROTO__JOB_ACTION__JOB_RUN) {
                sim_jobs_on_running(d->check, c->group, offset);
                m.group = (char *) sim_job_groups[c->group];
        } else
                m.partition_id = sim_jobs_progress(d->check)->letters_id[c->group];
        m.action = c->action = action;
        m.offset = &offset;
        m.n_offset = 1;
        start(c, d->shard, FRAME_JOB_CHANGE, &m);
}

static void reset(struct control *c, uint64_t offset) {
        Drmq__Proto__GroupChangeRequest m = DRMQ__PROTO__GROUP_CHANGE_REQUEST__INIT;
        Drmq__Proto__GroupChangePartition p = DRMQ__PROTO__GROUP_CHANGE_PARTITION__INIT;
        Drmq__Proto__GroupChangePartition *partitions[] = { &p };

        p.partition_id = c->d->partition_id;
        p.offset = offset;
        m.change = DRMQ__PROTO__GROUP_CHANGE__GROUP_RESET;
        m.group = (char *) sim_job_groups[c->group];
        m.partition = partitions;
        m.n_partition = 1;
        m.call = random_u64(&c->d->random) | 1;
        start(c, c->d->shard, FRAME_GROUP_CHANGE, &m);
}

static void purge(struct control *c, uint64_t offset) {
        Drmq__Proto__PurgeRequest m = DRMQ__PROTO__PURGE_REQUEST__INIT;

        m.partition_id = &c->d->partition_id;
        m.offset = &offset;
        m.n_partition_id = m.n_offset = 1;
        start(c, c->d->shard, FRAME_PURGE, &m);
}

static void run_delayed(struct control *c, uint64_t from) {
        const uint64_t offset = sim_jobs_next_delayed(c->d->check, c->group, from, wall_ms(c->d));

        if (offset != UINT64_MAX)
                change_job(c, DRMQ__PROTO__JOB_ACTION__JOB_RUN, offset);
}

static void act(struct control *c) {
        struct sim_dispatcher *d = c->d;
        const struct sim_job_progress *p = sim_jobs_progress(d->check);
        const uint64_t what = random_below(&d->random, 200);
        uint64_t offset;

        if (p->next_offset == 0)
                return;
        offset = random_chance(&d->random, 1, 2) ? d->workers[c->group].last_offset
                                                 : recent(d, p->next_offset, 30);
        if (what < 16)
                change_job(c, DRMQ__PROTO__JOB_ACTION__JOB_CANCEL, offset);
        else if (what < 26)
                change_job(c, DRMQ__PROTO__JOB_ACTION__JOB_RUN, offset);
        else if (what < 34)
                run_delayed(c, offset);
        else if (what < 54 && p->n_letters[c->group] > 0)
                change_job(c,
                           what < 52 ? DRMQ__PROTO__JOB_ACTION__JOB_RETRY
                                     : DRMQ__PROTO__JOB_ACTION__JOB_DELETE,
                           recent(d, p->n_letters[c->group], 3));
        else if (what >= 54 && what < 58)
                limit(c, c->group);
        else if (what == 58)
                reset(c, recent(d, p->next_offset, 60));
        else if (what == 59)
                purge(c, recent(d, p->next_offset, p->next_offset) / 2);
}

static void control(struct control *c) {
        struct sim_dispatcher *d = c->d;

        c->group = (unsigned) random_below(&d->random, SIM_JOB_GROUPS);
        if (d->stage == WORK)
                act(c);
        else if (d->stage == DRAIN)
                run_delayed(c, 0);
        else if (c != d->controls)
                return;
        else if (d->stage == CREATE)
                create(c);
        else if (d->stage == LOOK_UP)
                look_up(c);
        else if (d->stage == LIMIT_FIRST || d->stage == LIMIT_SECOND)
                limit(c, d->stage - LIMIT_FIRST);
        else
                change_schedule(c,
                                d->stage == SCHEDULE
                                        ? DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_ADD
                                        : DRMQ__PROTO__SCHEDULE_ACTION__SCHEDULE_PAUSE);
}

static void set_timer(struct sim_dispatcher *d) {
        sim_actor_pause(&d->actor, &d->random, PAUSE_USEC_MAX);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_dispatcher *d = userdata;

        if (d->stage == WORK && d->is_calm)
                d->stage++;
        for (struct send *s = d->sends; s < d->sends + N_SENDS; s++) {
                if (s->once && once_result(s->once) != -EINPROGRESS)
                        end_send(d, s);
                if (!s->once && d->stage == WORK && random_chance(&d->random, 1, 4))
                        send_job(d, s);
        }
        for (struct control *c = d->controls; c < d->controls + N_CONTROLS; c++)
                if (!call_is_pending(&c->call))
                        control(c);
        set_timer(d);
}

/* ---- The run ---- */

struct sim_dispatcher *sim_dispatcher_start(struct sim_clients *all, uint64_t seed) {
        struct sim_dispatcher *d = must(calloc(1, sizeof(*d)));

        d->all = all;
        random_init(&d->random, seed);
        d->rates[0] = (uint32_t) random_between(&d->random, 8, 30);
        d->rates[1] = random_chance(&d->random, 1, 4) ? 50 : 0;
        sim_actor_start(&d->actor, all, "dispatcher", /* server= */ 0, on_timer, d);
        for (struct control *c = d->controls; c < d->controls + N_CONTROLS; c++) {
                c->d = d;
                call_init(&c->call, on_response, c);
        }
        for (unsigned i = 0; i < N_WORKERS; i++) {
                d->workers[i] = (struct sim_job_worker){ .all = all, .group = i % SIM_JOB_GROUPS };
                random_init(&d->workers[i].random, random_u64(&d->random));
        }
        roster_connect(d->actor.roster);
        set_timer(d);
        return d;
}

void sim_dispatcher_look(struct sim_dispatcher *d) {
        for (struct sim_job_worker *w = d->workers; w < d->workers + N_WORKERS; w++)
                if (d->stage >= WORK && (!w->actor.process || w->wants_restart)) {
                        sim_job_worker_kill(w);
                        w->check = d->check;
                        sim_job_worker_start(w);
                }
}

void sim_dispatcher_calm(struct sim_dispatcher *d) {
        d->is_calm = true;
        for (unsigned i = 0; i < N_WORKERS; i++)
                d->workers[i].is_calm = true;
}

bool sim_dispatcher_is_done(const struct sim_dispatcher *d) {
        const struct sim_job_progress *p = d->stage == DRAIN ? sim_jobs_progress(d->check) : NULL;

        return p && MIN(p->unfinished[0], p->unfinished[1]) == p->next_offset;
}

struct sim_dispatcher *sim_dispatcher_free(struct sim_dispatcher *d) {
        if (!d)
                return NULL;

        for (unsigned i = 0; i < N_WORKERS; i++)
                sim_job_worker_kill(d->workers + i);
        sim_actor_kill(&d->actor);
        for (unsigned i = 0; i < N_CONTROLS; i++)
                call_done(&d->controls[i].call);
        for (unsigned i = 0; i < N_SENDS; i++)
                once_free(d->sends[i].once);
        sim_actor_done(&d->actor);
        sim_jobs_free(d->check);
        free(d);
        return NULL;
}
