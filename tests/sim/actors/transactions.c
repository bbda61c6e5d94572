/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/transactions.h"

#include <inttypes.h>
#include <stdlib.h>

#include "client/sharer.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "proto/drmq.pb-c.h"
#include "tests/sim/world/image.h"
#include "tests/sim/actors/transactor.h"

#define PAUSE_USEC_MAX (60 * USEC_PER_MSEC)
#define SHARDS_ADDED 2u
#define MEMBERS 2u
#define MEMBER_GROUP "output-workers"
/* Compaction forgets aborted transactions after this time too. */
#define TOMBSTONE_MS 1000

static char *topic_names[] = { (char *) "output", (char *) "table", (char *) "input" };

static const struct sim_transactor_config transactor_configs[] = {
        { .name = "writer-a1", .id = "a" },
        { .name = "writer-a2", .id = "a", .raises_epoch = true },
        { .name = "writer-b", .id = "b" },
        { .name = "writer-c", .id = "c", .raises_epoch = true },
        { .name = "writer-d", .id = "d", .raises_epoch = true },
        { .name = "copier-1", .id = "copier", .is_copier = true },
        { .name = "copier-2", .id = "copier", .is_copier = true, .raises_epoch = true },
};
#define TRANSACTORS ELEMENTSOF(transactor_configs)

enum stage {
        STAGE_ADD_SHARDS,
        STAGE_CREATE,
        STAGE_LOOK_UP,
        STAGE_RUN,
        STAGE_READ_ALL,
        STAGE_READ_OFFSET,
        STAGE_AWAIT_GROUP,
        STAGE_DONE,
};

struct output_member {
        struct sim_actor actor;
        struct sharer *sharer;
        struct sim_transactions *owner;
        bool has_failed;
};

struct sim_transactions {
        struct sim_transaction_topics topics;
        const struct sim_server *servers;
        struct random random;
        struct sim_actor actor;
        struct sim_request request;
        enum stage stage;
        bool is_stopping;
        unsigned n_shards_added;
        unsigned partition; /* of the fetch */
        uint64_t offsets[SIM_LEDGER_PARTITIONS];
        struct sim_transactor *transactors[TRANSACTORS];
        struct output_member members[MEMBERS];
};

/* ---- The lease group ---- */

static void on_member_timer(struct io_timer *timer, void *userdata) {
        struct output_member *m = userdata;
        const int n = sharer_take(m->sharer, 100);

        for (int i = 0; i < n; i++) {
                const struct consumer_message *message = sharer_message(m->sharer, (size_t) i);

                (void) sim_ledger_on_read(m->owner->topics.ledger,
                                          message->partition,
                                          &message->record,
                                          /* is_leased= */ true);
        }
        m->has_failed |= n < 0;
        sharer_push(m->sharer);
        (void) timer;
        sim_actor_pause(&m->actor, &m->owner->random, PAUSE_USEC_MAX);
}

static void member_kill(struct output_member *m) {
        if (!m->actor.process)
                return;
        sim_actor_kill(&m->actor);
        sharer_free(m->sharer);
        sim_actor_done(&m->actor);
}

static void member_start(struct sim_transactions *x, struct output_member *m) {
        struct sharer_config config = SHARER_CONFIG_DEFAULT;

        config.group = MEMBER_GROUP;
        config.lease_ms = 1000;
        config.tries = 100;
        config.backoff_min_ms = 50;
        config.backoff_max_ms = 1000;
        config.auto_ack = config.wait_for_topic = true;
        *m = (struct output_member){ .owner = x };
        sim_actor_start(
                &m->actor, x->topics.all, "output-worker", /* server= */ 0, on_member_timer, m);
        if (sharer_new(m->actor.roster, &config, &m->sharer) < 0)
                abort();
        roster_connect(m->actor.roster);
        if (sharer_subscribe(m->sharer, topic_names[0], CONSUMER_FROM_BEGINNING, 0) < 0)
                abort();
        sharer_subscription_tell(m->sharer, topic_names[0]);
        sim_actor_pause(&m->actor, &x->random, PAUSE_USEC_MAX);
}

static void restart_members(struct sim_transactions *x) {
        for (struct output_member *m = x->members; m < x->members + MEMBERS; m++)
                if (m->has_failed || (!x->is_stopping && random_chance(&x->random, 1, 100))) {
                        member_kill(m);
                        member_start(x, m);
                }
}

/* Whether the group has passed the markers and aborted messages too. */
static bool group_is_done(const struct sim_transactions *x, unsigned partition) {
        for (unsigned i = 0; i < x->topics.all->n_servers; i++) {
                const struct broker *b = x->servers[i].broker;

                for (size_t k = 0; b && k < b->n_shards; k++) {
                        const struct group *g = groups_find(&b->shards[k]->state->groups,
                                                            x->topics.partitions[partition].id,
                                                            MEMBER_GROUP);

                        if (g && g->first_offset >= x->offsets[partition])
                                return true;
                }
        }
        return false;
}

static void await_group(struct sim_transactions *x) {
        for (unsigned i = 0; i < SIM_LEDGER_OUTPUTS; i++)
                if (!group_is_done(x, i))
                        return;
        if (!sim_ledger_is_leased(x->topics.ledger))
                sim_violation(x->topics.all->verdict,
                              "atomic",
                              "the lease group has skipped a committed message");
        x->stage = STAGE_DONE;
}

/* ---- Setting up ---- */

static void add_shard(struct sim_transactions *x) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        m.token = x->n_shards_added + 1;
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_SHARD_ADD, &m);
}

/* A topic's partitions are spread only over the shards that are running. */
static bool shards_are_made(const struct sim_transactions *x) {
        for (unsigned i = 0; i < x->topics.all->n_servers; i++)
                for (unsigned k = 0; k <= SHARDS_ADDED; k++) {
                        const struct cluster_shard *s =
                                x->servers[i].is_ready
                                        ? cluster_shard(&broker_metadata_state(x->servers[i].broker)
                                                                 ->cluster,
                                                        SHARD_FIRST + k)
                                        : NULL;

                        if (!s || !cluster_shard_is_made(s))
                                return false;
                }
        return true;
}

static void create(struct sim_transactions *x) {
        Drmq__Proto__TopicCreateRequest m = DRMQ__PROTO__TOPIC_CREATE_REQUEST__INIT;
        Drmq__Proto__NewTopic topics[ELEMENTSOF(topic_names)], *list[ELEMENTSOF(topic_names)];
        Drmq__Proto__TopicSetting cleanup = DRMQ__PROTO__TOPIC_SETTING__INIT, keep = cleanup;
        Drmq__Proto__TopicSetting *settings[] = { &cleanup, &keep };

        for (size_t i = 0; i < ELEMENTSOF(topics); i++) {
                list[i] = topics + i;
                drmq__proto__new_topic__init(list[i]);
                topics[i].name = topic_names[i];
                topics[i].partitions = i == 0 ? SIM_LEDGER_OUTPUTS : 1;
                topics[i].if_missing = true;
        }
        cleanup.tag = POLICY_CLEANUP;
        cleanup.value = CLEANUP_COMPACT;
        keep.tag = POLICY_TOMBSTONE_MS;
        keep.value = TOMBSTONE_MS;
        topics[1].setting = settings;
        topics[1].n_setting = ELEMENTSOF(settings);
        m.topic = list;
        m.n_topic = ELEMENTSOF(list);
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_TOPIC_CREATE, &m);
}

static void look_up(struct sim_transactions *x) {
        Drmq__Proto__MetadataRequest m = DRMQ__PROTO__METADATA_REQUEST__INIT;

        m.topic = topic_names;
        m.n_topic = ELEMENTSOF(topic_names);
        sim_request_start(&x->request, ROSTER_SHARD_METADATA, FRAME_METADATA, &m);
}

static void on_looked_up(struct sim_transactions *x, const Drmq__Proto__MetadataResponse *m) {
        const typeof(x->topics.partitions[0]) *p = x->topics.partitions;
        unsigned n = 0;

        for (size_t i = 0; i < m->n_topic; i++)
                for (size_t k = 0; k < m->topic[i]->n_partition; k++, n++) {
                        x->topics.partitions[n].id = m->topic[i]->partition[k]->id;
                        x->topics.partitions[n].shard = m->topic[i]->partition[k]->shard;
                }
        x->stage = n == SIM_LEDGER_PARTITIONS ? STAGE_RUN : STAGE_CREATE;
        if (x->stage != STAGE_RUN)
                return;

        if (p[0].shard == p[1].shard || p[1].shard == p[2].shard || p[0].shard == p[2].shard)
                sim_violation(
                        x->topics.all->verdict, "topics", "the output is not on three shards");
        for (size_t i = 0; i < TRANSACTORS; i++)
                x->transactors[i] = sim_transactor_start(
                        &x->topics, transactor_configs + i, random_u64(&x->random));
        for (size_t i = 0; i < MEMBERS; i++)
                member_start(x, x->members + i);
}

/* ---- Reading ---- */

/* Mostly follows the end of a partition, and sometimes goes back to what compaction has rewritten. */
static void sample(struct sim_transactions *x) {
        x->partition = (unsigned) random_below(&x->random, SIM_LEDGER_PARTITIONS);
        if (random_chance(&x->random, 1, 10))
                x->offsets[x->partition] = random_between(&x->random, 0, x->offsets[x->partition]);
        sim_request_fetch(&x->request,
                          &x->topics,
                          x->partition,
                          x->offsets[x->partition],
                          random_chance(&x->random, 1, 2));
}

static void on_fetched(struct sim_transactions *x, const ProtobufCMessage *answer) {
        struct sim_fetched f;

        if (!sim_request_on_fetched(&x->request, x->topics.ledger, x->partition, answer, &f))
                return;
        x->offsets[x->partition] = f.next_offset;
        if (x->stage == STAGE_READ_ALL && f.is_at_end && ++x->partition == SIM_LEDGER_PARTITIONS)
                x->stage = STAGE_READ_OFFSET;
}

static void on_response(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_transactions *x = userdata;
        uint64_t offset;

        sim_trace(sim_world_trace(x->topics.all->world),
                  "transactions: request %d in stage %d, partition %u, ends: %d %s",
                  c->type,
                  x->stage,
                  x->partition,
                  r,
                  text ?: "");
        if (r < 0)
                return;

        if (c->type == FRAME_SHARD_ADD && ++x->n_shards_added == SHARDS_ADDED)
                x->stage = STAGE_CREATE;
        else if (c->type == FRAME_TOPIC_CREATE)
                x->stage = STAGE_LOOK_UP;
        else if (c->type == FRAME_METADATA)
                on_looked_up(x, (const void *) answer);
        else if (c->type == FRAME_FETCH)
                on_fetched(x, answer);
        else if (c->type == FRAME_ORDERED_OFFSETS &&
                 sim_request_on_copied_offset(&x->request, answer, &offset)) {
                sim_ledger_judge(x->topics.ledger, offset);
                x->stage = STAGE_AWAIT_GROUP;
        }
}

static void advance(struct sim_transactions *x) {
        switch (x->stage) {
        case STAGE_ADD_SHARDS:
                add_shard(x);
                break;
        case STAGE_CREATE:
                if (shards_are_made(x))
                        create(x);
                break;
        case STAGE_LOOK_UP:
                look_up(x);
                break;
        case STAGE_RUN:
                sample(x);
                break;
        case STAGE_READ_ALL:
                sim_request_fetch(&x->request,
                                  &x->topics,
                                  x->partition,
                                  x->offsets[x->partition],
                                  /* from_leader= */ true);
                break;
        case STAGE_READ_OFFSET:
                sim_request_copied_offset(&x->request, &x->topics);
                break;
        case STAGE_AWAIT_GROUP:
                await_group(x);
                break;
        case STAGE_DONE:
                break;
        }
}

static void on_timer(struct io_timer *timer, void *userdata) {
        struct sim_transactions *x = userdata;

        sim_check_open_transactions(x->topics.all->verdict, x->servers, x->topics.all->n_servers);
        if (x->stage >= STAGE_RUN)
                restart_members(x);
        if (!call_is_pending(&x->request.call))
                advance(x);
        (void) timer;
        sim_actor_pause(&x->actor, &x->random, PAUSE_USEC_MAX);
}

struct sim_transactions *
sim_transactions_start(struct sim_clients *all, const struct sim_server *servers, uint64_t seed) {
        struct sim_transactions *x = must(calloc(1, sizeof(*x)));

        x->topics.all = all;
        x->topics.ledger = sim_ledger_new(all->verdict);
        x->servers = servers;
        random_init(&x->random, seed);
        sim_actor_start(&x->actor, all, "transactions", /* server= */ 0, on_timer, x);
        x->request.actor = &x->actor;
        call_init(&x->request.call, on_response, x);
        roster_connect(x->actor.roster);
        sim_actor_pause(&x->actor, &x->random, PAUSE_USEC_MAX);
        return x;
}

bool sim_transactions_are_running(const struct sim_transactions *x) {
        return x->stage >= STAGE_RUN;
}

void sim_transactions_stop(struct sim_transactions *x) {
        x->is_stopping = true;
        for (size_t i = 0; i < TRANSACTORS; i++)
                sim_transactor_stop(x->transactors[i]);
}

bool sim_transactions_have_stopped(const struct sim_transactions *x) {
        for (size_t i = 0; i < TRANSACTORS; i++)
                if (!sim_transactor_is_done(x->transactors[i]))
                        return false;
        return true;
}

void sim_transactions_audit(struct sim_transactions *x) {
        call_cancel(&x->request.call);
        x->stage = STAGE_READ_ALL;
        x->partition = 0;
        memset(x->offsets, 0, sizeof(x->offsets));
}

bool sim_transactions_are_audited(const struct sim_transactions *x) {
        return x->stage == STAGE_DONE;
}

struct sim_transactions *sim_transactions_free(struct sim_transactions *x) {
        if (!x)
                return NULL;

        for (size_t i = 0; i < TRANSACTORS; i++)
                sim_transactor_free(x->transactors[i]);
        for (size_t i = 0; i < MEMBERS; i++)
                member_kill(x->members + i);
        sim_actor_kill(&x->actor);
        call_done(&x->request.call);
        sim_actor_done(&x->actor);
        sim_ledger_free(x->topics.ledger);
        free(x);
        return NULL;
}
