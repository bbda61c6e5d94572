/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/flows.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "steps/format.h"
#include "tests/sim/actors/flow-backups.h"
#include "tests/sim/actors/flow-client.h"
#include "tests/sim/actors/flow-surveyor.h"
#include "tests/sim/world/image.h"

#define PAUSE_USEC_MAX (40 * USEC_PER_MSEC)
#define N_SITES 2u
#define N_WORKERS (2 * FLOW_QUEUES)
#define N_SLOTS (N_WORKERS + 3)
#define N_KEYS 3u
#define N_UNIQUE_IDS 4u
#define MEMBERS_MAX 4u
#define RECENT_LETTERS 8u

enum stage { ADD_SHARD, CREATE, WORK, STOP, SURVEY };

struct letter {
        unsigned topic, job, run;
        struct flow_place place;
};

/* The sites are on different machines, so one may talk to a leader that the other knows to be deposed. */
struct site {
        struct sim_flows *flows;
        struct flow_client client;
        struct flow_slot slots[N_SLOTS]; /* the workers are first */
};

struct sim_flows {
        struct sim_clients *all;
        struct site sites[N_SITES];
        struct random random;
        enum stage stage;
        uint64_t token;
        struct letter letters[RECENT_LETTERS];
        unsigned n_letters, n_ids;
        struct flow_backups *backups;
        struct flow_surveyor *surveyor;
        struct flow_ledger ledger;
};

#define TRACE(f, ...) sim_trace((f)->ledger.verdict->trace, "flows: " __VA_ARGS__)

static unsigned below(struct sim_flows *f, unsigned n) {
        return (unsigned) random_below(&f->random, n);
}

/* Returns one of the last @n numbers from 1 to @last, which is not 0. */
static unsigned recent(struct sim_flows *f, unsigned last, unsigned n) {
        return last - below(f, MIN(last, n));
}

static char pick_key(struct sim_flows *f) {
        return (char) (below(f, 4) == 0 ? 0 : 'a' + below(f, N_KEYS));
}

/* ---- Steps ---- */

/* Adds the job to the ledger, and returns it as a step has it. */
static json_t *add_job(struct sim_flows *f, const struct flow_job *j) {
        const unsigned n = flow_add_job(&f->ledger, j);
        json_t *job = json_pack("{so}", "value", json_sprintf("%u", n));

        if (j->key)
                (void) json_object_set_new(job, "key", json_stringn(&j->key, 1));
        if (j->kind == FLOW_FOLLOW_UP && below(f, 3) == 0)
                (void) json_object_set_new(job, "dedup_id", json_sprintf("follow-up-%u", n));
        if (j->kind == FLOW_THEN || j->kind == FLOW_ON_FAILURE)
                (void) json_object_set_new(job, "topic", json_string(flow_topics[j->queue]));
        return job;
}

static json_t *add_batch(struct sim_flows *f, unsigned queue) {
        struct flow_job j = {
                .kind = FLOW_MEMBER,
                .queue = queue,
                .first_member = f->ledger.n_jobs + 1,
                .n_members = 1 + below(f, MEMBERS_MAX),
        };
        json_t *batch = json_pack("{s[]}", "jobs");

        for (unsigned i = 0; i < j.n_members; i++)
                (void) json_array_append_new(json_object_get(batch, "jobs"), add_job(f, &j));
        j.queue = below(f, FLOW_QUEUES);
        j.kind = FLOW_THEN;
        (void) json_object_set_new(batch, "then", add_job(f, &j));
        j.kind = FLOW_ON_FAILURE;
        (void) json_object_set_new(batch, "on_failure", add_job(f, &j));
        return batch;
}

/* Takes @step, and returns its text for mem_free(). */
static char *finish_step(struct sim_flows *f, const struct flow_slot *s, json_t *step) {
        char *text;

        (void) json_object_set_new(step, "id", json_sprintf("step-%u", s->write));
        text = must(step_dump(step));
        json_decref(step);
        TRACE(f, "write %u has the step %s", s->write, text);
        return text;
}

static char *add_follow_ups(struct sim_flows *f, const struct flow_slot *s) {
        const unsigned queue = below(f, FLOW_QUEUES);
        json_t *step = json_pack("{s{}}", "sends"), *sends = json_object_get(step, "sends");

        for (unsigned n = 1 + below(f, 3); n > 0; n--) {
                const struct flow_job j = { .kind = FLOW_FOLLOW_UP,
                                            .queue = below(f, FLOW_QUEUES),
                                            .key = pick_key(f) };

                if (!json_object_get(sends, flow_topics[j.queue]))
                        (void) json_object_set_new(sends, flow_topics[j.queue], json_array());
                (void) json_array_append_new(json_object_get(sends, flow_topics[j.queue]),
                                             add_job(f, &j));
        }
        if (below(f, 6) == 0) {
                json_t *batch = add_batch(f, queue);

                (void) json_object_set_new(batch, "topic", json_string(flow_topics[queue]));
                (void) json_object_set_new(batch, "group", json_string(FLOW_GROUP));
                (void) json_object_set_new(step, "batches", json_pack("[o]", batch));
        }
        return finish_step(f, s, step);
}

/* ---- Workers ---- */

static void end_job(struct sim_flows *f, struct flow_slot *s) {
        _cleanup_(mem_freep) char *step = NULL;
        const unsigned what = below(f, 20);

        if (what < 3)
                flow_fail(s, SETTLE_REJECT, /* delay_ms= */ 0);
        else if (what < 6)
                flow_fail(s, SETTLE_NACK, 1 + below(f, 2 * FLOW_LEASE_MS));
        else if (!flow_ledger_is_full(&f->ledger)) {
                s->write = flow_add_write(&f->ledger, s->job, s->run);
                TRACE(f, "write %u acknowledges job %u", s->write, s->job);
                step = what < 10 ? add_follow_ups(f, s) : NULL;
                flow_acknowledge(s, step);
        }
}

static void work(struct sim_flows *f, struct flow_slot *s, unsigned queue) {
        const usec_t now = sim_world_now(f->all->world);
        struct flow_place place;

        if (s->due_usec == 0 && flow_receive(s, queue, &place)) {
                TRACE(f,
                      "job %u is received at %" PRIu32 ":%" PRIu64,
                      s->job,
                      place.partition,
                      place.offset);
                s->run = flow_on_received(&f->ledger, s->job, place, s->asked_usec);
                s->due_usec =
                        now + (below(f, 10) == 0 ? below(f, 2 * FLOW_LEASE_MS) * USEC_PER_MSEC : 0);
        } else if (s->due_usec > 0 && now >= s->due_usec) {
                s->due_usec = 0;
                end_job(f, s);
        }
}

/* ---- The application and its operator ---- */

static void send_job(struct sim_flows *f, struct flow_slot *s, enum flow_kind kind) {
        struct flow_job j = { .kind = kind, .key = pick_key(f) };

        if (kind == FLOW_UNIQUE)
                j.id = below(f, N_UNIQUE_IDS);
        else
                j.id = f->n_ids == 0 || below(f, 3) > 0
                               ? ++f->n_ids
                               : recent(f, f->n_ids, below(f, 2) ? 2 : f->n_ids);
        j.queue = j.id % FLOW_QUEUES;
        s->write = flow_add_write(&f->ledger, /* acknowledged_job= */ 0, 0);
        s->job = flow_add_job(&f->ledger, &j);
        TRACE(f, "write %u sends job %u of kind %d with the id %u", s->write, s->job, kind, j.id);
        flow_send(s, s->job);
}

static void append_step(struct flow_slot *s, const char *step) {
        Drmq__Proto__StepRequest m = DRMQ__PROTO__STEP_REQUEST__INIT;
        const unsigned queue = s->client->ledger->jobs[s->job].queue;
        uint64_t shard;
        char key[32];

        (void) snprintf(key, sizeof(key), "%s-%u", s->batch ? "part" : "batch", s->write);
        m.topic = (char **) flow_topics;
        m.n_topic = FLOW_QUEUES;
        m.group = (char *) FLOW_GROUP;
        m.key = key;
        if (flow_client_locate(s->client, queue, /* partition= */ 0, &m.partition_id, &shard))
                flow_call(s, shard, FRAME_STEP_APPEND, &m, step);
}

static void append_batch(struct sim_flows *f, struct flow_slot *s) {
        _cleanup_(mem_freep) char *step =
                finish_step(f, s, json_pack("{so}", "batch", TAKE_PTR(s->batch)));

        append_step(s, step);
}

/* Some batches have their jobs in a part, which is stored first. */
static void send_batch(struct sim_flows *f, struct flow_slot *s) {
        _cleanup_(mem_freep) char *jobs = NULL, *part = NULL;

        s->write = flow_add_write(&f->ledger, /* acknowledged_job= */ 0, 0);
        s->job = f->ledger.n_jobs + 1;
        json_decref(s->batch);
        s->batch = add_batch(f, below(f, FLOW_QUEUES));
        if (below(f, 2) == 0) {
                append_batch(f, s);
                return;
        }
        jobs = must(step_dump(json_object_get(s->batch, "jobs")));
        part = must(mem_asprintf("%c%s", STEP_PART_MARK, jobs));
        append_step(s, part);
}

/* Cancels a job of a queue, or retries a dead letter. Notes the time of the first such request in *@sent_usec. */
static void change_job(struct sim_flows *f,
                       struct flow_slot *s,
                       unsigned topic,
                       struct flow_place place,
                       usec_t *sent_usec) {
        Drmq__Proto__JobChangeRequest m = DRMQ__PROTO__JOB_CHANGE_REQUEST__INIT;
        uint64_t shard;

        if (!flow_client_locate(s->client, topic, place.partition, &m.partition_id, &shard))
                return;
        m.action = topic < FLOW_QUEUES ? DRMQ__PROTO__JOB_ACTION__JOB_CANCEL
                                       : DRMQ__PROTO__JOB_ACTION__JOB_RETRY;
        m.offset = &place.offset;
        m.n_offset = 1;
        s->write = m.action;
        *sent_usec = MIN(*sent_usec, sim_world_now(f->all->world));
        TRACE(f, "action %d on run %u of job %u", m.action, s->run, s->job);
        flow_call(s, shard, FRAME_JOB_CHANGE, &m, NULL);
}

static void retry(struct sim_flows *f, struct flow_slot *s, const struct letter *l) {
        s->job = l->job;
        s->run = l->run;
        change_job(f, s, l->topic, l->place, &f->ledger.jobs[l->job].runs[l->run].retry_sent_usec);
}

static void cancel(struct sim_flows *f, struct flow_slot *s) {
        struct flow_job *j = f->ledger.jobs + s->job;

        s->run = j->n_runs - 1;
        change_job(f, s, j->queue, j->runs[s->run].place, &j->runs[s->run].cancel_sent_usec);
}

/* Returns a recent job that is known to be stored, or 0. Unfinished ones are likelier. */
static unsigned pick_job(struct sim_flows *f) {
        unsigned picked = 0;

        for (unsigned i = 0; f->ledger.n_jobs > 0 && i < 4; i++) {
                const unsigned n = recent(f, f->ledger.n_jobs, 40);

                if (f->ledger.jobs[n].n_runs == 0)
                        continue;
                picked = n;
                if (flow_job_finished_usec(f->ledger.jobs + n, FLOW_NEVER - 1) == FLOW_NEVER)
                        break;
        }
        return picked;
}

/* @other is the same slot of the other site. */
static void act(struct sim_flows *f, struct flow_slot *s, struct flow_slot *other) {
        const unsigned what = below(f, 200);
        const struct flow_job *j;

        s->job = pick_job(f);
        j = f->ledger.jobs + s->job;
        if (what < 4)
                send_job(f, s, FLOW_ORDINARY);
        else if (what < 10)
                send_job(f, s, FLOW_UNIQUE);
        else if (what < 11)
                send_batch(f, s);
        else if (what < 14 && f->n_letters > 0) {
                const struct letter *l =
                        f->letters + (recent(f, f->n_letters, 4) - 1) % RECENT_LETTERS;

                retry(f, s, l);
                if (!flow_slot_is_busy(other) && below(f, 2) == 0)
                        retry(f, other, l);
        } else if (s->job == 0 || what < 14)
                return;
        else if (what < 17)
                cancel(f, s);
        else if (what < 32)
                flow_ask_result(s, j->runs[0].place);
        else if (what < 42 && j->kind == FLOW_ORDINARY)
                flow_find(s, j->runs[0].place.partition);
}

static void on_message(const struct flow_message *m, void *userdata) {
        struct sim_flows *f = userdata;
        unsigned run;

        TRACE(f,
              "job %u is read in %s, for %" PRIu32 ":%" PRIu64,
              m->job,
              flow_topics[m->topic],
              m->origin.partition,
              m->origin.offset);
        if (m->topic < FLOW_QUEUES) {
                (void) flow_on_seen(&f->ledger, m->job, m->place);
                return;
        }
        run = flow_on_dead_letter(&f->ledger, m->job, m->origin);
        if (run + 1 < FLOW_RUNS_MAX)
                f->letters[f->n_letters++ % RECENT_LETTERS] =
                        (struct letter){ m->topic, m->job, run, m->place };
}

/* ---- Responses ---- */

static void on_acknowledged(struct sim_flows *f, const struct flow_slot *s) {
        const uint32_t code = le32_get(((const struct settle_result *) s->call.table.data)->error);

        TRACE(f, "write %u ends with %" PRIu32, s->write, code);
        if (code == DRMQ_ERROR_NONE)
                flow_on_written(&f->ledger, s->write);
        else if (code == DRMQ_ERROR_STALE_LEASE)
                flow_on_refused(&f->ledger, s->write);
}

/* The first row is about the only group, if that exists. */
static void on_changed(struct sim_flows *f,
                       const struct flow_slot *s,
                       const Drmq__Proto__JobChangeResponse *m) {
        if (m->n_result == 0)
                return;
        TRACE(f,
              "action %u on run %u of job %u: %s",
              s->write,
              s->run,
              s->job,
              m->result[0]->outcome);
        if (s->write == DRMQ__PROTO__JOB_ACTION__JOB_CANCEL)
                flow_on_cancel(&f->ledger, s->job, s->run, m->result[0]);
        else
                flow_on_retry(&f->ledger, s->job, s->run, m->result[0], s->asked_usec);
}

static void
on_appended(struct sim_flows *f, struct flow_slot *s, const Drmq__Proto__StepAppendResponse *m) {
        if (!s->batch) {
                flow_on_written(&f->ledger, s->write);
                return;
        }
        (void) json_object_set_new(s->batch,
                                   "parts",
                                   json_pack("[o]",
                                             json_sprintf("%u/%" PRIu32 ":%" PRIu64,
                                                          f->ledger.jobs[s->job].n_members,
                                                          m->partition,
                                                          m->offset)));
        (void) json_object_del(s->batch, "jobs");
        append_batch(f, s);
}

static void
on_found(struct sim_flows *f, const struct flow_slot *s, const Drmq__Proto__JobFindResponse *m) {
        FLOW_EXPECT(f->ledger.verdict,
                    "job-id",
                    m->n_job == 1 && m->job[0]->is_found &&
                            m->job[0]->first_offset == f->ledger.jobs[s->job].runs[0].place.offset,
                    "job %u is not found by its id",
                    s->job);
}

static void
on_result(struct sim_flows *f, const struct flow_slot *s, const Drmq__Proto__ResultGetResponse *m) {
        TRACE(f, "job %u has the state %d", s->job, m->state);
        flow_on_result(&f->ledger,
                       s->job,
                       m->state,
                       flow_number(s->call.body.data, s->call.body.size),
                       s->asked_usec);
}

static void
on_response(struct call *c, int r, const char *text, const ProtobufCMessage *m, void *userdata) {
        struct flow_slot *s = CONTAINER_OF(c, struct flow_slot, call);
        struct sim_flows *f = userdata;

        if (c->type == FRAME_RESULT_GET)
                FLOW_EXPECT(f->ledger.verdict,
                            "result",
                            c->code != DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                            "job %u is unknown: %s",
                            s->job,
                            text);
        if (r < 0)
                TRACE(f, "request %d for job %u fails: %d, %s", c->type, s->job, r, text);
        else if (f->stage < WORK)
                f->stage++;
        else if (c->type == FRAME_RESULT_STORE || c->type == FRAME_STEP_STORE)
                on_acknowledged(f, s);
        else if (c->type == FRAME_STEP_APPEND)
                on_appended(f, s, (const void *) m);
        else if (c->type == FRAME_JOB_FIND)
                on_found(f, s, (const void *) m);
        else if (c->type == FRAME_JOB_CHANGE)
                on_changed(f, s, (const void *) m);
        else if (c->type == FRAME_RESULT_GET)
                on_result(f, s, (const void *) m);
}

/* ---- The run ---- */

static void set_up(struct sim_flows *f, struct flow_slot *s) {
        Drmq__Proto__ShardAddRequest add = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;
        Drmq__Proto__TopicCreateRequest create = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic rows[FLOW_QUEUES], *topics[FLOW_QUEUES];

        add.token = f->token;
        for (unsigned i = 0; i < FLOW_QUEUES; i++) {
                drmq__proto__new_topic__init(topics[i] = rows + i);
                rows[i].name = (char *) flow_topics[i];
                rows[i].partitions = FLOW_PARTITIONS(i);
                rows[i].if_missing = true;
        }
        create.topic = topics;
        create.n_topic = FLOW_QUEUES;
        if (f->stage == ADD_SHARD)
                flow_call(s, 0, FRAME_SHARD_ADD, &add, NULL);
        else
                flow_call(s, 0, FRAME_TOPIC_CREATE, &create, NULL);
}

static void take_sent(struct sim_flows *f, struct flow_slot *s) {
        struct flow_place place;
        bool is_duplicate;

        if (!flow_take_sent(s, &place, &is_duplicate))
                return;
        TRACE(f,
              "job %u is %s at %" PRIu32 ":%" PRIu64,
              s->job,
              is_duplicate ? "a duplicate" : "stored",
              place.partition,
              place.offset);
        flow_on_sent(&f->ledger, s->job, place, is_duplicate);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct site *x = userdata;
        struct sim_flows *f = x->flows;

        if (f->stage >= WORK)
                (void) flow_client_read(&x->client, on_message, f);
        else if (x == f->sites && !flow_slot_is_busy(x->slots))
                set_up(f, x->slots);
        if (f->stage == WORK && !f->backups)
                f->backups = flow_backups_start(f->all, &f->ledger, random_u64(&f->random));
        for (unsigned i = 0; i < N_SLOTS; i++) {
                take_sent(f, x->slots + i);
                if (f->stage != WORK || flow_slot_is_busy(x->slots + i))
                        continue;
                if (i < N_WORKERS)
                        work(f, x->slots + i, i % FLOW_QUEUES);
                else if (!flow_ledger_is_full(&f->ledger))
                        act(f, x->slots + i, f->sites[x == f->sites].slots + i);
        }
        sim_actor_pause(&x->client.actor, &f->random, PAUSE_USEC_MAX);
}

struct sim_flows *sim_flows_start(struct sim_clients *all, uint64_t seed) {
        struct sim_flows *f = must(calloc(1, sizeof(*f)));

        random_init(&f->random, seed);
        f->ledger.verdict = all->verdict;
        f->ledger.now_usec = &sim_world_net(all->world)->now_usec;
        f->all = all;
        f->token = random_u64(&f->random) | 1U;
        /* In the other runs, only a split separates the queues. */
        f->stage = below(f, 4) > 0 ? ADD_SHARD : CREATE;
        for (struct site *x = f->sites; x < f->sites + N_SITES; x++) {
                x->flows = f;
                x->client =
                        (struct flow_client){ .all = all,
                                              .ledger = &f->ledger,
                                              .machine = x == f->sites ? SIM_MACHINE_CLIENTS
                                                                       : SIM_MACHINE_MORE_CLIENTS };
                for (struct flow_slot *s = x->slots; s < x->slots + N_SLOTS; s++) {
                        s->client = &x->client;
                        call_init(&s->call, on_response, f);
                }
                flow_client_start(&x->client,
                                  x == f->sites ? "site-1" : "site-2",
                                  /* server= */ 0,
                                  on_timer,
                                  x);
        }
        return f;
}

bool sim_flows_are_running(const struct sim_flows *f) {
        return f->backups;
}

static bool is_idle(const struct sim_flows *f) {
        for (unsigned i = 0; i < N_SITES * N_SLOTS; i++)
                if (flow_slot_is_busy(f->sites[i / N_SLOTS].slots + i % N_SLOTS))
                        return false;
        return true;
}

static void kill_sites(struct sim_flows *f) {
        for (struct site *x = f->sites; x < f->sites + N_SITES; x++)
                flow_client_kill(&x->client, x->slots, N_SLOTS);
}

bool sim_flows_finish(struct sim_flows *f) {
        if (f->stage == WORK && flow_backups_may_stop(f->backups)) {
                f->backups = flow_backups_free(f->backups);
                f->stage = STOP;
        }
        if (f->stage == STOP && is_idle(f)) {
                kill_sites(f);
                f->surveyor = flow_surveyor_start(f->all, &f->ledger, /* server= */ 0, FLOW_NEVER);
                f->stage = SURVEY;
        }
        return f->surveyor && flow_surveyor_is_done(f->surveyor);
}

struct sim_flows *sim_flows_free(struct sim_flows *f) {
        if (!f)
                return NULL;

        kill_sites(f);
        flow_backups_free(f->backups);
        flow_surveyor_free(f->surveyor);
        free(f);
        return NULL;
}
