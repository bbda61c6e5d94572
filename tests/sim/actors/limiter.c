/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/limiter.h"

#include <stdio.h>
#include <stdlib.h>

#include "client/once.h"
#include "drmq.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/drmq.pb-c.h"
#include "tests/sim/actors/job-worker.h"
#include "tests/sim/actors/transaction-requests.h"
#include "tests/sim/world/image.h"

#define PAUSE_USEC_MAX (300 * USEC_PER_MSEC)
#define SEND_USEC (2 * USEC_PER_SEC)
#define SHARDS_ADDED 2u
#define N_WORKERS 6u
#define BURST_MAX 8u

/* The limits come first, so that every node that knows the queue knows them too. */
enum stage { LIMIT, ADD_SHARD, CREATE = ADD_SHARD + SHARDS_ADDED, WORK };

struct sim_limiter {
        struct sim_clients *all;
        const struct sim_server *servers;
        struct random random;
        struct sim_actor actor;
        struct sim_request request;
        enum stage stage;
        bool is_calm;
        uint32_t concurrency, rate;
        struct once *once;
        unsigned n_burst, n_sent, n_stored;
        struct sim_slots *check;
        struct sim_job_worker workers[N_WORKERS];
};

static void limit(struct sim_limiter *x) {
        Drmq__Proto__GroupAlterRequest m = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        Drmq__Proto__GroupStoredSetting lease = DRMQ__PROTO__GROUP_STORED_SETTING__INIT;
        Drmq__Proto__GroupStoredSetting backoff = lease, rate = lease, concurrency = lease;
        Drmq__Proto__GroupStoredSetting *settings[] = { &lease, &backoff, &rate, &concurrency };

        lease.key = DRMQ_GROUP_LEASE;
        lease.value = 1000;
        backoff.key = DRMQ_GROUP_BACKOFF;
        backoff.value = 50;
        backoff.second = 1000;
        rate.key = DRMQ_GROUP_RATE;
        rate.value = x->rate;
        rate.second = 1000;
        concurrency.key = DRMQ_GROUP_CONCURRENCY;
        concurrency.value = x->concurrency;
        m.group = (char *) sim_job_groups[0];
        m.setting = settings;
        m.n_setting = ELEMENTSOF(settings);
        m.call = random_u64(&x->random) | 1;
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_GROUP_ALTER, &m);
}

static void add_shard(struct sim_limiter *x) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        m.token = x->stage;
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_SHARD_ADD, &m);
}

/* A topic's partitions are spread only over the shards that are running. */
static bool shards_are_made(const struct sim_limiter *x) {
        for (const struct sim_server *s = x->servers; s < x->servers + x->all->n_servers; s++) {
                if (!s->is_ready)
                        return false;
                MAP_FOREACH(&broker_metadata_state(s->broker)->cluster.shards, i)
                        if (!cluster_shard_is_made(
                                    CONTAINER_OF(i, struct cluster_shard, by_number)))
                                return false;
        }
        return true;
}

static void create(struct sim_limiter *x) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics[] = { &topic };

        topic.name = (char *) SIM_JOB_TOPIC;
        topic.partitions = SIM_SLOTS_PARTITIONS;
        topic.if_missing = true;
        m.topic = topics;
        m.n_topic = 1;
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_TOPIC_CREATE, &m);
}

static void on_response(_unused_ struct call *call,
                        int r,
                        _unused_ const char *text,
                        _unused_ const ProtobufCMessage *answer,
                        void *userdata) {
        ((struct sim_limiter *) userdata)->stage += r >= 0;
}

static void send_burst(struct sim_limiter *x) {
        const int partition = (int) random_below(&x->random, SIM_SLOTS_PARTITIONS);
        struct producer_message messages[BURST_MAX];
        char key[SIM_JOB_TEXT_SIZE];

        x->n_burst = (unsigned) random_between(&x->random, 1, BURST_MAX);
        x->n_sent += x->n_burst;
        for (unsigned i = 0; i < x->n_burst; i++)
                messages[i] = (struct producer_message){
                        .topic = SIM_JOB_TOPIC,
                        .partition = partition,
                        .timestamp_ms = sim_world_wall_ms(x->all->world),
                };
        (void) snprintf(key, sizeof(key), "burst-%u", x->n_sent);
        if (once_new(x->actor.roster,
                     &(struct once_config){
                             .key = key,
                             .messages = messages,
                             .n_messages = x->n_burst,
                             .deadline_usec = sim_actor_now(&x->actor) + SEND_USEC,
                     },
                     &x->once) < 0)
                abort();
}

static void work(struct sim_limiter *x) {
        if (x->once && once_result(x->once) == -EINPROGRESS)
                return;
        if (x->once && once_result(x->once) == 0)
                x->n_stored += x->n_burst;
        x->once = once_free(x->once);
        if (x->n_sent + BURST_MAX <= SIM_SLOTS_OFFSETS && (!x->is_calm || x->n_stored == 0))
                send_burst(x);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_limiter *x = userdata;

        sim_actor_pause(&x->actor, &x->random, PAUSE_USEC_MAX);
        if (call_is_pending(&x->request.call))
                return;
        if (x->stage == LIMIT)
                limit(x);
        else if (x->stage < CREATE)
                add_shard(x);
        else if (x->stage == WORK)
                work(x);
        else if (shards_are_made(x))
                create(x);
}

struct sim_limiter *
sim_limiter_start(struct sim_clients *all, struct sim_server *servers, uint64_t seed) {
        struct sim_limiter *x = must(calloc(1, sizeof(*x)));

        x->all = all;
        x->servers = servers;
        random_init(&x->random, seed);
        /* With even seeds, the rate is the tighter limit. */
        x->concurrency = seed % 2 == 0 ? 24 : (uint32_t) random_between(&x->random, 2, 6);
        x->rate = (uint32_t) random_between(&x->random, 8, 20) * (seed % 2 == 0 ? 1 : 5);
        x->check = sim_slots_new(all->verdict, sim_job_groups[0], x->concurrency, x->rate);
        for (struct sim_server *s = servers; s < servers + all->n_servers; s++)
                sim_server_shift_wall(s, -s->wall_shift_ms);
        for (struct sim_job_worker *w = x->workers; w < x->workers + N_WORKERS; w++) {
                *w = (struct sim_job_worker){ .all = all, .slots = x->check };
                random_init(&w->random, random_u64(&x->random));
        }
        sim_actor_start(&x->actor, all, "limiter", /* server= */ 0, on_timer, x);
        x->request.actor = &x->actor;
        call_init(&x->request.call, on_response, x);
        roster_connect(x->actor.roster);
        sim_actor_pause(&x->actor, &x->random, PAUSE_USEC_MAX);
        return x;
}

void sim_limiter_look(struct sim_limiter *x) {
        for (struct sim_job_worker *w = x->workers; w < x->workers + N_WORKERS; w++)
                if (x->stage == WORK && (!w->actor.process || w->wants_restart)) {
                        sim_job_worker_kill(w);
                        sim_job_worker_start(w);
                }
}

void sim_limiter_calm(struct sim_limiter *x) {
        x->is_calm = true;
        for (unsigned i = 0; i < N_WORKERS; i++)
                x->workers[i].is_calm = true;
}

bool sim_limiter_is_done(struct sim_limiter *x) {
        if (x->once || x->n_stored == 0 || sim_slots_n_finished(x->check) < x->n_stored)
                return false;
        sim_slots_judge(x->check);
        return true;
}

struct sim_limiter *sim_limiter_free(struct sim_limiter *x) {
        if (!x)
                return NULL;

        for (unsigned i = 0; i < N_WORKERS; i++)
                sim_job_worker_kill(x->workers + i);
        sim_actor_kill(&x->actor);
        call_done(&x->request.call);
        once_free(x->once);
        sim_actor_done(&x->actor);
        sim_slots_free(x->check);
        free(x);
        return NULL;
}
