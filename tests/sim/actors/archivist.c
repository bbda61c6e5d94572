/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/archivist.h"

#include <stdlib.h>

#include "batch/builder.h"
#include "drmqd/core/node/core.h"
#include "proto/drmq.pb-c.h"
#include "tests/sim/checkers/check-cold.h"
#include "tests/sim/world/image.h"
#include "tests/sim/actors/transaction-requests.h"

#define OWN_TOPIC "archive"
#define PAUSE_USEC_MAX (200 * USEC_PER_MSEC)
#define CHECK_USEC USEC_PER_SEC
#define FULL_CHECKS 10u
/* After the last message, everything must be uploaded within this time. */
#define UPLOAD_USEC (150 * USEC_PER_SEC)

struct sim_archivist {
        struct sim_server *servers;
        unsigned n_pending, n_full; /* of the final checks */
        struct sim_clients *all;
        struct random random;
        struct sim_bucket *bucket;
        struct sim_cold_check *check;
        struct sim_request request;
        struct sim_reader reader;
        struct sim_actor actor;
        usec_t fault_usec, reread_usec, check_usec, done_usec; /* when each is next due */
        bool is_calm, has_outage;
};

static usec_t now_of(const struct sim_archivist *a) {
        return sim_world_now(a->all->world);
}

static usec_t between_ms(struct sim_archivist *a, uint64_t low, uint64_t high) {
        return random_between(&a->random, low, high) * USEC_PER_MSEC;
}

static void schedule(struct sim_archivist *a) {
        sim_actor_pause(&a->actor, &a->random, PAUSE_USEC_MAX);
}

/* ---- Requests ---- */

static void set_local_retention(struct sim_archivist *a, const struct topic *t, uint64_t ms) {
        Drmq__Proto__TopicAlterRequest m = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *list = &setting;

        setting.tag = POLICY_LOCAL_RETENTION_MS;
        setting.value = ms;
        m.name = t->name;
        m.setting = &list;
        m.n_setting = 1;
        sim_request_start(&a->request, ROSTER_SHARD_METADATA, FRAME_TOPIC_ALTER, &m);
}

/* Mostly switches tiering on, and now and then off. Returns whether it has sent a request. */
static bool alter_a_topic(struct sim_archivist *a, const struct state *metadata) {
        MAP_FOREACH(&metadata->topics, i) {
                const struct topic *t = CONTAINER_OF(i, struct topic, by_name);
                const bool is_tiered = policy_is_tiered(&t->policy.policy);

                if (t->policy.policy.values[POLICY_CLEANUP] != CLEANUP_DELETE ||
                    !random_chance(&a->random, 1, is_tiered ? 300 : 3))
                        continue;
                set_local_retention(a, t, is_tiered ? 0 : random_between(&a->random, 1, 1500));
                return true;
        }
        return false;
}

static void create_own(struct sim_archivist *a) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topic = DRMQ__PROTO__NEW_TOPIC__INIT, *topics = &topic;
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;

        setting.tag = POLICY_LOCAL_RETENTION_MS;
        setting.value = 1;
        topic.name = (char *) OWN_TOPIC;
        topic.partitions = 2;
        topic.setting = &settings;
        topic.n_setting = 1;
        m.topic = &topics;
        m.n_topic = 1;
        sim_request_start(&a->request, ROSTER_SHARD_METADATA, FRAME_TOPIC_CREATE, &m);
}

static void delete_own(struct sim_archivist *a) {
        Drmq__Proto__TopicDeleteRequest m = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        char *name = (char *) OWN_TOPIC;

        m.name = &name;
        m.n_name = 1;
        sim_request_start(&a->request, ROSTER_SHARD_METADATA, FRAME_TOPIC_DELETE, &m);
}

static void produce_own(struct sim_archivist *a, const struct topic *t) {
        const struct topic_partition *p = t->partitions[random_below(&a->random, t->n_partitions)];
        Drmq__Proto__ProduceRequest m = DRMQ__PROTO__PRODUCE_REQUEST__INIT;
        struct batch_seal seal = SEAL_INIT;
        static const uint8_t value[500];
        struct builder b;

        slice_done(&a->request.batch);
        builder_init(&b, BATCH_BYTES_MAX, BATCH_BYTES_MAX);
        if (builder_append(&b, NULL, 0, value, sizeof(value), NULL, 0, 1) < 0 ||
            builder_seal(&b, &seal, &a->request.batch) < 0)
                abort();
        builder_done(&b);

        a->request.table.produce = (struct produce_slice){
                .partition_id = le64_of(p->id),
                .batch_bytes = le32_of((uint32_t) a->request.batch.size),
        };
        sim_request_start(&a->request, p->shard, FRAME_PRODUCE, &m);
}

static void flush(struct sim_archivist *a) {
        Drmq__Proto__ColdRequest m = DRMQ__PROTO__COLD_REQUEST__INIT;

        m.action = DRMQ__PROTO__COLD_ACTION__COLD_FLUSH;
        sim_request_start(&a->request, ROSTER_SHARD_METADATA, FRAME_COLD, &m);
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_archivist *a = userdata;

        (void) answer;
        sim_trace(a->all->verdict->trace,
                  "archivist: request %d ends: %d %s",
                  c->type,
                  r,
                  text ?: "");
        if (!a->is_calm)
                schedule(a);
}

static void on_timer(_unused_ struct io_timer *t, void *userdata) {
        struct sim_archivist *a = userdata;
        const struct shard *metadata = sim_cold_check_newest(a->check, SHARD_METADATA);
        const uint64_t what = random_below(&a->random, 100);
        const struct topic *own;

        if (!metadata) {
                schedule(a);
                return;
        }
        if (alter_a_topic(a, metadata->state))
                return;

        own = state_topic(metadata->state, OWN_TOPIC);
        if (!own)
                create_own(a);
        else if (what < 2)
                delete_own(a);
        else if (what < 5)
                flush(a);
        else
                produce_own(a, own);
}

/* ---- Faults and rereading ---- */

static void change_faults(struct sim_archivist *a) {
        static const enum io_bucket_cause causes[] = {
                IO_BUCKET_UNREACHABLE, IO_BUCKET_TIMEOUT, IO_BUCKET_DENIED,
                IO_BUCKET_NO_BUCKET,   IO_BUCKET_NO_KEY,
        };
        const unsigned rate = random_chance(&a->random, 1, 2) ? 0 : 80000;

        a->has_outage = !a->has_outage && random_chance(&a->random, 1, 4);
        sim_bucket_set_outage(a->bucket,
                              a->has_outage ? causes[random_below(&a->random, ELEMENTSOF(causes))]
                                            : IO_BUCKET_OK);
        sim_bucket_set_faults(a->bucket, &(struct sim_bucket_faults){ rate / 2, rate, rate, rate });
        if (a->has_outage)
                sim_count(a->all->verdict->trace, SIM_COUNT_BUCKET_OUTAGES);
        while (random_chance(&a->random, 1, 2) && sim_cold_check_land(a->check))
                ;
        a->fault_usec = now_of(a) + between_ms(a, 100, 2000);
}

static void reread(struct sim_archivist *a) {
        sim_reader_kill(&a->reader);
        a->reader.server = (unsigned) random_between(&a->random, 0, a->all->n_servers);
        sim_reader_start(&a->reader);
        a->reread_usec = now_of(a) + between_ms(a, 500, 6000);
}

void sim_archivist_look(struct sim_archivist *a) {
        sim_cold_check_look(a->check);
        if (now_of(a) >= a->check_usec) {
                sim_cold_check_objects(a->check);
                a->check_usec = now_of(a) + CHECK_USEC;
        }
        if (!a->is_calm && now_of(a) >= a->fault_usec)
                change_faults(a);
        if (!a->is_calm && now_of(a) >= a->reread_usec)
                reread(a);
}

void sim_archivist_calm(struct sim_archivist *a) {
        a->is_calm = true;
        io_timer_cancel(sim_process_io(a->actor.process), &a->actor.timer);
        sim_reader_kill(&a->reader);
        sim_bucket_set_outage(a->bucket, IO_BUCKET_OK);
        sim_bucket_set_faults(a->bucket, &(struct sim_bucket_faults){});
}

/* A run can have more partitions or bytes than its small catalog holds. That excuses no upload: if the catalog is
 * really full, and stays so although the leader had time to merge, the limit is lifted. */
static void lift_limit(struct sim_archivist *a) {
        const uint64_t n_max = a->servers[0].config.tiering.catalog_max;

        a->n_full = n_max > 0 && sim_cold_check_is_full(a->check, n_max) ? a->n_full + 1 : 0;
        if (a->n_full < FULL_CHECKS)
                return;
        sim_trace(a->all->verdict->trace, "archivist: lifts the limit of the catalog");
        for (struct sim_server *s = a->servers; s < a->servers + a->all->n_servers; s++) {
                s->config.tiering.catalog_max = 0;
                if (s->broker)
                        s->broker->tiering.catalog_max = 0;
        }
}

bool sim_archivist_is_done(struct sim_archivist *a) {
        const char *pending;

        if (now_of(a) < a->done_usec)
                return false;
        a->done_usec = now_of(a) + CHECK_USEC;

        while (sim_cold_check_land(a->check))
                ;
        sim_cold_check_objects(a->check);
        lift_limit(a);
        pending = sim_cold_check_pending(a->check);
        if (!pending || ++a->n_pending * CHECK_USEC > UPLOAD_USEC)
                sim_cold_check_uploads(a->check);
        sim_trace(a->all->verdict->trace, "archivist: %s", pending ?: "done");
        return !pending;
}

/* ---- Start and end ---- */

static void configure(struct sim_archivist *a, struct sim_server *servers) {
        struct tiering_config tiering = {
                .object_bytes = UINT64_C(4096) << random_below(&a->random, 6),
                .upload_usec = between_ms(a, 500, 2000),
                .grace_usec = between_ms(a, 200, 3000),
                .sweep_usec = between_ms(a, 500, 3000),
                .tick_usec = 100 * USEC_PER_MSEC,
                .catalog_max = random_chance(&a->random, 1, 3) ? 200 : 0,
        };
        const uint64_t cache_bytes = random_chance(&a->random, 1, 2) ? 64U << 10U : 0;

        /* A run's messages can fill 200 of the smallest objects, which no merge can help. */
        if (tiering.object_bytes == 4096)
                tiering.catalog_max *= 2;
        for (struct sim_server *s = servers; s < servers + a->all->n_servers; s++) {
                s->bucket = sim_bucket_io(a->bucket);
                s->config.tiering = tiering;
                s->config.cold_cache_bytes = cache_bytes;
        }
}

struct sim_archivist *
sim_archivist_start(struct sim_clients *all, struct sim_server *servers, uint64_t seed) {
        struct sim_archivist *a = must(calloc(1, sizeof(*a)));
        struct sim_request *q = &a->request;

        a->all = all;
        a->servers = servers;
        random_init(&a->random, seed);
        sim_actor_start(&a->actor, all, "archivist", /* server= */ 0, on_timer, a);
        q->actor = &a->actor;
        a->bucket = sim_bucket_new(seed, sim_process_io(a->actor.process), all->verdict->trace);
        a->check = sim_cold_check_new(all->verdict, servers, all->n_servers, a->bucket);
        configure(a, servers);
        sim_bucket_set_conditions(a->bucket, seed % _SIM_CONDITIONS_MAX);

        a->reader = (struct sim_reader){
                .all = all,
                .config = CONSUMER_CONFIG_DEFAULT,
                .pause_max_usec = 50 * USEC_PER_MSEC,
                .take_max = 200,
                .name = "rereader",
        };
        a->reader.config.fetch_bytes = 10000;
        a->reader.config.buffer_bytes = 20000;
        if (all->has_retention)
                a->reader.config.out_of_range = CONSUMER_OUT_OF_RANGE_BEGINNING;
        random_init(&a->reader.random, random_u64(&a->random));

        a->fault_usec = a->reread_usec = 2 * USEC_PER_SEC;
        call_init(&q->call, on_response, a);
        return a;
}

void sim_archivist_begin(struct sim_archivist *a) {
        roster_connect(a->actor.roster);
        schedule(a);
}

struct sim_archivist *sim_archivist_free(struct sim_archivist *a) {
        struct sim_trace *trace;

        if (!a)
                return NULL;

        trace = a->all->verdict->trace;
        trace->counts[SIM_COUNT_BUCKET_FAILURES] += sim_bucket_counts(a->bucket)->n_failed;
        trace->counts[SIM_COUNT_BUCKET_DELETES] += sim_bucket_counts(a->bucket)->n_deletes;

        sim_reader_kill(&a->reader);
        sim_actor_kill(&a->actor);
        call_done(&a->request.call);
        slice_done(&a->request.batch);
        sim_actor_done(&a->actor);
        sim_cold_check_free(a->check);
        sim_bucket_free(a->bucket);
        free(a);
        return NULL;
}
