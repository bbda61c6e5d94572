/* SPDX-License-Identifier: Apache-2.0 */

/* One run; checkers live, leak and (after a stop in good order) start. */

#include "tests/sim/run.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/cluster/balancer.h"
#include "drmqd/core/groups/coordinator.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/repair/scrub.h"
#include "offline/verify.h"
#include "tests/sim/actors/absentee.h"
#include "tests/sim/actors/admin.h"
#include "tests/sim/actors/archivist.h"
#include "tests/sim/actors/auditor.h"
#include "tests/sim/checkers/check-balance.h"
#include "tests/sim/checkers/check-cluster.h"
#include "tests/sim/checkers/check-moves.h"
#include "tests/sim/checkers/check-store.h"
#include "tests/sim/actors/dispatcher.h"
#include "tests/sim/actors/flows.h"
#include "tests/sim/actors/keyed.h"
#include "tests/sim/actors/keeper.h"
#include "tests/sim/actors/kafka-group.h"
#include "tests/sim/actors/kafka.h"
#include "tests/sim/actors/limiter.h"
#include "tests/sim/actors/mirrors.h"
#include "tests/sim/actors/mover.h"
#include "tests/sim/actors/nemesis.h"
#include "tests/sim/actors/operator.h"
#include "tests/sim/actors/owners.h"
#include "tests/sim/actors/prober.h"
#include "tests/sim/actors/rot.h"
#include "tests/sim/save.h"
#include "tests/sim/actors/timekeeper.h"
#include "tests/sim/actors/transactions.h"
#include "tests/sim/actors/updater.h"
#include "tests/sim/actors/workers.h"

#define READ_BACK_READERS 2u
/* Without faults everything comes to its end within this. */
#define LIVE_USEC (180 * USEC_PER_SEC)
/* What comes when nothing goes wrong any more takes a third of this, and hardly ever longer. */
#define CALM_USEC (35 * USEC_PER_SEC)
/* No run has faults for longer, whatever it has come to. */
#define FAULT_USEC_MAX (180 * USEC_PER_SEC)
/* In the log of a broker alone, once the rest is done. */
#define FLIPS_LEAST 5u
/* More events than this without an end: something spins. */
#define EVENTS_MAX UINT64_C(30000000)

struct run {
        struct sim_verdict *verdict;
        const struct sim_focus *focus; /* NULL: an ordinary run */
        unsigned parts;                /* enum sim_part */
        struct sim_world *world;
        struct random random;
        struct sim_server servers[SIM_SERVERS_MAX];
        unsigned n_servers;
        struct sim_cluster_check *check; /* NULL: what is lost by permission would not pass */
        struct sim_clients clients;
        struct sim_sender senders[SIM_SENDERS_MAX];
        unsigned n_senders;
        struct sim_reader readers[SIM_READERS_MAX];
        unsigned n_readers;
        struct sim_worker workers[SIM_WORKERS_MAX];
        unsigned n_workers;
        struct sim_groups *groups; /* NULL: what is lost by permission would not pass */
        struct sim_auditor auditor;
        struct sim_admin admin;
        uint64_t n_looks_before;
        struct sim_prober prober;
        struct sim_kafka *kafka; /* NULL if there is none */
        struct sim_kafka_group *kafka_group;
        struct sim_transactions *transactions; /* NULL if there are none */
        struct sim_dispatcher *dispatcher;
        struct sim_limiter *limiter;
        struct sim_flows *flows; /* NULL if there are none */
        struct sim_archivist *archivist;
        struct sim_keyed keyed;
        struct sim_keeper *keeper;         /* NULL if there is none */
        struct sim_updater *updater;       /* NULL if there is none */
        struct sim_owners owners;          /* all is NULL if there are none */
        struct sim_mirrors *mirrors;       /* NULL if there are none */
        struct sim_timekeeper *timekeeper; /* NULL if there is none */
        struct sim_operator operator;
        struct sim_mover mover;
        struct sim_moves *moves;     /* NULL if no shard is split */
        struct sim_history *history; /* NULL: none is kept */
        size_t n_searches;           /* in it */
        unsigned n_given_up;
        struct sim_rot rot;
        struct sim_nemesis nemesis;
        bool loses_end; /* a power cut may take what was acknowledged last */
        bool rots;      /* bits flip in the logs of several brokers, of one at a time */
        bool has_nemesis;
        uint64_t n_events;
        uint64_t n_gone;
        struct sim_server *stopping;
        usec_t least_usec, loaded_usec;
        usec_t erased_look_usec; /* purges_are_erased() looks again then */
        usec_t balanced_usec;    /* the cluster must be balanced by then */
        usec_t clock_usec;       /* up to when latest_append_ms goes on */
        uint64_t n_requests_least;
        uint64_t n_requests_next; /* has_progressed() */
        struct sim_absentee absentee;
};

static uint64_t pick(struct random *r, const uint64_t *values, size_t n) {
        return values[random_below(r, n)];
}

#define PICK(r, ...)                                                                               \
        pick((r),                                                                                  \
             (const uint64_t[]){ __VA_ARGS__ },                                                    \
             sizeof((uint64_t[]){ __VA_ARGS__ }) / sizeof(uint64_t))

/* ---- What kind of run it is ---- */

static bool has(const struct run *run, enum sim_part part) {
        return run->parts & part;
}

static void set_up_servers(struct run *run, uint64_t seed) {
        struct random *r = &run->random;
        struct broker_config c;

        broker_config_init(&c);
        c.auto_create = true;
        c.default_partitions = PICK(r, 1, 1, 2, 4);
        c.segment_bytes = PICK(r, 1 << 20, 1 << 20, 2 << 20);
        c.checkpoint_bytes = PICK(r, 64 << 10, 128 << 10, 512 << 10, 4 << 20);
        c.reserve_bytes = PICK(r, 0, 1 << 20, RESERVE_BYTES_DEFAULT);
        c.log_max_bytes = PICK(r, 0, 0, 2 << 20, 3 << 20);
        c.log_max_age_usec = PICK(r, 0, 0, 0, 3 * USEC_PER_SEC);
        if (run->n_servers > 1 && random_chance(r, 1, 2))
                c.log_max_bytes = c.log_max_age_usec = 0;
        c.request_budget_bytes = PICK(r, 1 << 20, REQUEST_BUDGET_BYTES_DEFAULT);
        c.fetch_budget_bytes = PICK(r, 1 << 20, FETCH_BUDGET_BYTES_DEFAULT);
        c.tail_bytes = PICK(r, 1 << 20, c.tail_bytes);
        c.peer_window_bytes = PICK(r, 64 << 10, c.peer_window_bytes);
        c.peer_whole_bytes = (uint32_t) PICK(r, 4 << 10, c.peer_whole_bytes);
        c.catch_up_bytes_per_second = PICK(r, 8 << 20, CATCH_UP_RATE_DEFAULT, 0);
        c.election_timeout_usec = PICK(r,
                                       150 * USEC_PER_MSEC,
                                       300 * USEC_PER_MSEC,
                                       ELECTION_TIMEOUT_USEC_DEFAULT,
                                       ELECTION_TIMEOUT_USEC_DEFAULT);
        c.heartbeat_usec = c.election_timeout_usec / 4;
        if (run->focus)
                sim_focus_configure(run->focus, &c);

        for (unsigned i = 0; i < run->n_servers; i++) {
                struct sim_server *s = run->servers + i;

                sim_server_init(s, i + 1, run->world, run->verdict, random_u64(r));
                sim_server_set_peers(s, run->n_servers);
                /* With every third seed, every other node has 4096-byte sectors. */
                if (seed % 3 == 0 && i % 2 == 0)
                        sim_disk_set_large_sectors(s->disk, /* destroys= */ true);
                if (has(run, SIM_PART_GOSSIP))
                        s->config.mesh_nodes = 4;
                /* Direct writes also make a node copy its state for checkpoints, which the others replay. */
                if ((seed + i) % 4 == 0)
                        s->config.direct_mode = DIRECT_ALWAYS;
                /* With small buffers, the load of a run takes the paths of bulk transfers. */
                if ((seed + i) % 8 < 3) {
                        s->config.log_buffer_bytes = 64 << 10;
                        s->config.log_buffers_bytes = (2 + seed % 7) << 16;
                }
                /* With a small row cache, the short backlogs of a run are scanned, and evict each other. */
                if ((seed + i) % 2 == 0)
                        s->config.row_cache_bytes = (1 + seed % 5) << 16;
                /* A small commit journal wraps often, and is used at the rates of a run. */
                s->config.journal_bytes = (seed % 2 + 1) << 18;
                if (run->focus && run->focus->journal_bytes > 0)
                        s->config.journal_bytes = run->focus->journal_bytes;
                s->config.journal_start_writes = 4 + seed % 7 * 4;
                /* With every fifth seed, senders run into these limits. */
                if (seed % 5 == 0)
                        s->config.delayed_max = s->config.failed_max = 50;
                /* The key map is so small that most compactions take several passes. Sorting needs more to gather batches. */
                s->config.compact_memory_bytes =
                        has(run, SIM_PART_UPDATER) || has(run, SIM_PART_TRANSACTIONS)
                                ? 200
                                : (1 + seed % 8) << 17;
                s->config.scrub_interval_usec = has(run, SIM_PART_SCRUBBER) ? 8 * USEC_PER_SEC : 0;
                if (has(run, SIM_PART_BALANCER))
                        s->config.replace_after_usec = (1 + seed % 2) * USEC_PER_SEC;
                s->config.spread_after_usec = has(run, SIM_PART_MOVER) ? USEC_PER_SEC : 0;
                if (has(run, SIM_PART_TRANSACTIONS))
                        s->config.transactions.epoch_max = seed % 2 == 0 ? 3 : 40;
                /* The cleaner does all of its work within the run. */
                if (has(run, SIM_PART_CLEANER)) {
                        s->config.clean_within_usec = (2 + seed % 7) * USEC_PER_SEC;
                        s->config.clean_bytes_per_second = seed % 7 < 3 ? 4 << 20 : 0;
                        s->config.log_lag_bytes = seed % 5 < 2 ? 0 : 3 << 20;
                }
                /* On-demand shards. With five nodes, three are always left to hold them. */
                if (has(run, SIM_PART_BALANCER) && run->n_servers == 5)
                        s->config.default_replicas = 3;
                if (seed % 3 == 1) /* so that the history of runs is full */
                        s->config.history_bytes = UINT64_C(2048) << seed % 5;
                s->config.auto_create = c.auto_create;
                s->config.default_partitions = c.default_partitions;
                s->config.segment_bytes = c.segment_bytes;
                s->config.checkpoint_bytes = c.checkpoint_bytes;
                s->config.reserve_bytes = c.reserve_bytes;
                s->config.log_max_bytes = c.log_max_bytes;
                s->config.log_max_age_usec = c.log_max_age_usec;
                s->config.request_budget_bytes = c.request_budget_bytes;
                s->config.fetch_budget_bytes = c.fetch_budget_bytes;
                s->config.join_grace_usec = 0; /* the checkers expect prompt deletions */
                s->config.tail_bytes = c.tail_bytes;
                s->config.peer_window_bytes = c.peer_window_bytes;
                s->config.peer_whole_bytes = c.peer_whole_bytes;
                s->config.catch_up_bytes_per_second = c.catch_up_bytes_per_second;
                s->config.election_timeout_usec = c.election_timeout_usec;
                s->config.heartbeat_usec = c.heartbeat_usec;
                /* Clocks that were never right. */
                if (run->n_servers > 1 && random_chance(r, 1, 4))
                        s->wall_shift_ms = (int64_t) random_below(r, 120000) - 60000;
        }
}

static void set_up_sender(struct run *run, struct sim_sender *s) {
        struct random *r = &run->random;

        *s = (struct sim_sender){
                .all = &run->clients,
                .config = PRODUCER_CONFIG_DEFAULT,
                .value_bytes_max = PICK(r, 100, 100, 500, 2000, 2000, 20000),
                .burst_max = (unsigned) PICK(r, 1, 2, 4),
                .pause_max_usec = run->n_senders * PICK(r, 15000, 20000, 30000),
                .keys = (unsigned) PICK(r, 0, 3, 100),
        };
        random_init(&s->random, random_u64(r));
        s->config.acks = random_chance(r, 1, 6) ? PRODUCER_ACKS_LEADER : PRODUCER_ACKS_ALL;
        s->config.codec = random_chance(r, 1, 2) ? CODEC_NONE : (enum codec) random_below(r, 5);
        s->config.level = CODEC_LEVEL_DEFAULT;
        s->config.linger_usec = PICK(r, 0, 1000, 5000, 50000);
        s->config.batch_bytes = PICK(r, 2000, 16 << 10, 256 << 10);
        s->config.timeout_usec = PICK(r, 3 * USEC_PER_SEC, 30 * USEC_PER_SEC, 30 * USEC_PER_SEC);
        s->config.partitioner = (enum producer_partitioner) random_below(r, PRODUCER_CALLBACK);
        /* After a time to live the cleaner frees the log, so a focus on other things avoids one. */
        s->has_times = random_chance(r, 1, 3) && has(run, SIM_PART_WORKERS);
        s->large_one_in = run->focus ? 4 : 0;
        if (run->focus && run->focus->value_bytes_max > 0)
                s->value_bytes_max = run->focus->value_bytes_max;
        else if (run->focus || random_chance(r, 1, 4)) {
                s->is_hostile = true;
                s->value_bytes_max = 40000;
                s->config.codec = CODEC_NONE;
        }
}

static void set_up_reader(struct run *run, struct sim_reader *reader, unsigned number) {
        struct random *r = &run->random;

        *reader = (struct sim_reader){
                .all = &run->clients,
                .config = CONSUMER_CONFIG_DEFAULT,
                .group = random_chance(r, 5, 6) ? number : 0,
                .pause_max_usec = PICK(r, 20000, 200000, 1000000),
                .take_max = (unsigned) PICK(r, 10, 1000),
        };
        (void) snprintf(reader->name, sizeof(reader->name), "reader-%u", number);
        random_init(&reader->random, random_u64(r));
        reader->config.fetch_bytes = PICK(r, 10000, 60000, 1 << 20);
        reader->config.buffer_bytes = PICK(r, 20000, 8 << 20);
        if (run->clients.has_retention)
                reader->config.out_of_range = CONSUMER_OUT_OF_RANGE_BEGINNING;
}

/* Of runs in which nothing is lost, or gone, by permission. */
static void set_up_history(struct run *run) {
        if (!has(run, SIM_PART_PROBER) || run->clients.may_find_damage ||
            run->clients.has_retention || run->loses_end)
                return;

        (void) sim_history_new(&run->history);
        sim_messages_set_history(run->clients.messages, run->history);
        run->prober = (struct sim_prober){
                .all = &run->clients,
                .history = run->history,
                .pause_max_usec = PICK(&run->random, 20000, 50000, 200000),
                .name = "prober",
        };
        random_init(&run->prober.random, random_u64(&run->random));
}

/* Whether all that was logged is applied: else that a lease has ended may be on its way. */
static bool is_at_rest(const struct shard *s) {
        return s->state->index == raft_last_index(s->raft) &&
               coordinator_is_at_rest(s->coordinator);
}

/* As who leads has it: of several that think so the last one. */
static usec_t lease_end(void *userdata, const struct sharer_run *token) {
        const struct run *run = userdata;
        uint64_t term = 0;
        usec_t end = 0;

        for (unsigned k = 0; k < run->n_servers; k++) {
                const struct broker *b = run->servers[k].broker;

                for (size_t i = 0; b && i < b->n_shards; i++) {
                        const struct shard *s = b->shards[i];
                        const struct group *g = groups_find_id(&s->state->groups, token->group_id);
                        const struct lease *l;

                        if (!g || g->partition->id != token->partition_id ||
                            !shard_is_writable(s) || raft_term(s->raft) <= term)
                                continue;
                        term = raft_term(s->raft);
                        l = group_lease(g, token->first_offset);
                        end = l && l->delivery == token->delivery && l->member->owner &&
                                              is_at_rest(s)
                                      ? l->deadline_usec
                                      : 0;
                }
        }
        return end;
}

/* Between members and brokers. */
static uint64_t n_troubles(void *userdata) {
        static const enum sim_act acts[] = {
                SIM_ACT_BREAK,   SIM_ACT_BAD_NETWORK,   SIM_ACT_CUT_PAIR,
                SIM_ACT_ISOLATE, SIM_ACT_ISOLATE_PEERS, SIM_ACT_ISOLATE_CLIENTS,
                SIM_ACT_SPLIT,   SIM_ACT_SLOW_LINK,     SIM_ACT_LATE_BYTES,
        };
        const struct run *run = userdata;
        const struct sim_net *net = sim_world_net(run->world);
        uint64_t n = 0;

        if (memcmp(&net->config, &sim_net_config_default, sizeof(net->config)) != 0 ||
            net->cut_with[SIM_MACHINE_CLIENTS] != 0)
                return UINT64_MAX;
        for (unsigned i = 1; i <= run->n_servers; i++) {
                const struct sim_link *to = &net->links[SIM_MACHINE_CLIENTS][i];

                if (to->bytes_per_sec > 0 || to->delay_usec > 0 || to->late_usec > net->now_usec)
                        return UINT64_MAX;
        }
        for (unsigned i = 0; i < ELEMENTSOF(acts); i++)
                n += run->nemesis.n_acts[acts[i]];
        return n;
}

/* Of runs in which nothing is lost by permission: one group, or two. */
static void set_up_workers(struct run *run) {
        struct random *r = &run->random;
        const unsigned n_groups = (unsigned) random_between(r, 1, 2);

        if (!has(run, SIM_PART_WORKERS) || run->clients.may_find_damage || run->loses_end)
                return;

        (void) sim_groups_new(run->verdict, run->clients.messages, &run->groups);
        run->auditor = (struct sim_auditor){
                .all = &run->clients,
                .groups = run->groups,
                .n_groups = n_groups,
        };
        run->n_workers = (unsigned) random_between(r, n_groups, SIM_WORKERS_MAX);
        for (unsigned i = 0; i < run->n_workers; i++) {
                struct sim_worker *w = run->workers + i;

                *w = (struct sim_worker){
                        .all = &run->clients,
                        .groups = run->groups,
                        .config = SHARER_CONFIG_DEFAULT,
                        .group = i % n_groups,
                        .pause_max_usec = PICK(r, 5000, 20000, 100000),
                        .take_max = (unsigned) PICK(r, 1, 10, 200),
                        .lease_end = lease_end,
                        .n_troubles = n_troubles,
                        .userdata = run,
                };
                (void) snprintf(w->name, sizeof(w->name), "worker-%u", i);
                random_init(&w->random, random_u64(r));
                w->config.window = (uint32_t) PICK(r, 0, 0, 1, 10, 1000);
                w->config.lease_ms = (uint32_t) PICK(r, 500, 500, 1000, 5000);
                w->config.tries = (uint32_t) PICK(r, 3, 5, 100);
                w->config.backoff_min_ms = 50;
                w->config.backoff_max_ms = 1000;
        }
}

static void set_up_operator(struct run *run) {
        run->operator=(struct sim_operator){
                .all = &run->clients,
                .servers = run->servers,
                .pause_max_usec = PICK(&run->random, 500000, 2000000, 10000000),
                .spreads = has(run, SIM_PART_BALANCER) && run->n_servers > 3,
        };
        random_init(&run->operator.random, random_u64(&run->random));
}

/* Whether so much was asked for and answered, and so much time has passed, as a run is to have. */
static bool has_done_enough(struct run *run) {
        return run->clients.n_requests >= run->n_requests_least &&
               sim_world_now(run->world) >= run->least_usec;
}

static bool has_progressed(struct run *run) {
        return has_done_enough(run) || run->clients.n_requests >= run->n_requests_next;
}

/* Where all is on all, a replica counts again whose bad bits are gone. */
static void note_repaired(struct run *run) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                struct sim_server *s = run->servers + i;

                if (!s->may_find_damage || sim_disk_has_flipped(s->disk, ".log") ||
                    sim_disk_has_flipped(s->disk, ".pack"))
                        continue;
                sim_trace(run->verdict->trace, "%s is whole again", s->name);
                s->may_find_damage = false;
        }
}

/* A broker alone that has lost what it had may never take a message again. */
static bool may_lose_copy(void *userdata, const struct sim_server *s) {
        struct run *run = userdata;

        if (run->n_servers == 1)
                return has_done_enough(run);
        if (!run->check || !sim_cluster_check_may_wipe(run->check))
                return false;

        note_repaired(run);
        for (unsigned i = 0; i < run->n_servers; i++)
                if (run->servers + i != s && run->servers[i].may_find_damage)
                        return false; /* its copy may not count */
        return !sim_operator_removes(&run->operator);
}

static bool may_lose_both(void *userdata, const struct sim_server *s, const struct sim_server *t) {
        struct run *run = userdata;

        return sim_cluster_check_may_wipe_both(
                run->check, (unsigned) (s - run->servers), (unsigned) (t - run->servers));
}

/* Where damage is, nobody can tell what a power cut took from what is refused. Several keep their power
 * then: what a majority that is not synced loses is lost, and what it has is to be there for ever. */
static void set_up_sync(struct run *run) {
        usec_t usec;

        if (run->clients.may_find_damage ||
            (run->n_servers > 1 && !random_chance(&run->random, 1, 4)))
                return;

        usec = PICK(&run->random,
                    0,
                    0,
                    0,
                    20 * USEC_PER_MSEC,
                    100 * USEC_PER_MSEC,
                    USEC_PER_SEC,
                    USEC_INFINITY);
        if (run->focus)
                usec = run->focus->sync_usec;
        for (unsigned i = 0; i < run->n_servers; i++) {
                run->servers[i].config.sync_usec = usec;
                run->servers[i].keeps_power = usec > 0 && run->n_servers > 1;
        }
        run->loses_end = usec > 0 && run->n_servers == 1;
}

static void set_up(struct run *run, const struct sim_run_options *o) {
        random_init(&run->random, o->seed);
        run->focus = o->focus;
        run->parts = sim_focus_parts(o->focus, o->seed);
        if (o->has_bucket)
                run->parts |= SIM_PART_ARCHIVIST | SIM_PART_CLEANER;
        if (o->has_moves)
                run->parts |= SIM_PART_MOVER;
        run->least_usec = o->least_usec;
        run->n_requests_least = o->n_requests;
        (void) sim_world_new(random_u64(&run->random), run->verdict->trace, &run->world);
        run->n_servers = (unsigned) PICK(&run->random, 1, 1, 1, 3, 3, 3, 3, 5, 5, 7);
        if (o->focus)
                run->n_servers = o->focus->n_servers;
        if (o->n_servers > 0)
                run->n_servers = o->n_servers;
        set_up_servers(run, o->seed);

        run->clients = (struct sim_clients){
                .world = run->world,
                .verdict = run->verdict,
                .n_servers = run->n_servers,
                .requests_per_sec = o->requests_per_sec,
                .n_topics = (unsigned) PICK(&run->random, 1, 1, 2, 4),
                .may_find_damage =
                        !o->focus && run->n_servers == 1 && random_chance(&run->random, 1, 5),
                .has_retention = run->servers[0].config.log_max_bytes > 0 ||
                                 run->servers[0].config.log_max_age_usec > 0,
        };
        if (o->focus)
                run->clients.n_topics = 1;
        set_up_sync(run);
        run->rots = run->n_servers > 1 && run->servers[0].config.sync_usec == 0 &&
                    (o->focus ? has(run, SIM_PART_SCRUBBER) : random_chance(&run->random, 1, 2));
        run->clients.rots = run->rots;
        (void) sim_messages_new(
                run->verdict, &sim_world_net(run->world)->now_usec, &run->clients.messages);
        (void) sim_positions_new(run->verdict, &run->clients.positions);
        set_up_history(run);
        set_up_operator(run);
        set_up_workers(run);
        if (has(run, SIM_PART_OWNERS) && !run->clients.may_find_damage && !run->loses_end &&
            run->clients.n_topics * run->servers[0].config.default_partitions > 1) {
                run->owners.all = &run->clients;
                random_init(&run->owners.random, ~o->seed);
        }

        if (!run->clients.may_find_damage && !run->loses_end) {
                (void) sim_cluster_check_new(
                        run->verdict, run->servers, run->n_servers, &run->check);
                run->clients.check = run->check;
        }

        if (has(run, SIM_PART_MOVER) && !run->clients.may_find_damage) {
                run->moves =
                        sim_moves_new(run->verdict, run->servers, run->n_servers, run->loses_end);
                run->mover = (struct sim_mover){ .all = &run->clients, .servers = run->servers };
                random_init(&run->mover.random, o->seed);
        }

        run->n_senders = (unsigned) random_between(&run->random, 1, SIM_SENDERS_MAX);
        for (unsigned i = 0; i < run->n_senders; i++)
                set_up_sender(run, run->senders + i);
        run->n_readers = (unsigned) PICK(&run->random, 1, 1, 2, 3);
        for (unsigned i = 0; i < run->n_readers; i++)
                set_up_reader(run, run->readers + i, i + 1);

        run->admin = (struct sim_admin){
                .all = &run->clients,
                .pause_max_usec = PICK(&run->random, 20000, 200000, 2000000),
        };
        random_init(&run->admin.random, random_u64(&run->random));
        (void) sim_topics_new(run->verdict, &run->admin.topics);
        if ((o->focus || o->seed % 3 == 0) && run->n_servers == 1)
                (void) sim_snapshots_new(run->verdict, &run->admin.snapshots);

        run->nemesis = (struct sim_nemesis){
                .world = run->world,
                .servers = run->servers,
                .n_servers = run->n_servers,
                .senders = run->senders,
                .n_senders = run->n_senders,
                .readers = run->readers,
                .n_readers = run->n_readers,
                .workers = run->workers,
                .n_workers = run->n_workers,
                .allows_damage = run->clients.may_find_damage || run->rots,
                .may_lose_copy = may_lose_copy,
                .may_lose_both = may_lose_both,
                .userdata = run,
        };
        sim_nemesis_init(&run->nemesis, random_u64(&run->random));
        if (o->focus)
                sim_focus_aim(o->focus, &run->nemesis);
}

static void tear_down(struct run *run) {
        for (unsigned i = 0; i < run->n_senders; i++)
                sim_sender_kill(run->senders + i);
        for (unsigned i = 0; i < run->n_readers; i++)
                sim_reader_kill(run->readers + i);
        for (unsigned i = 0; i < run->n_workers; i++)
                sim_worker_kill(run->workers + i);
        sim_auditor_kill(&run->auditor);
        sim_admin_kill(&run->admin);
        sim_prober_kill(&run->prober);
        sim_dispatcher_free(run->dispatcher);
        sim_limiter_free(run->limiter);
        sim_flows_free(run->flows);
        sim_keyed_kill(&run->keyed);
        sim_owners_kill(&run->owners);
        sim_keeper_free(run->keeper);
        sim_timekeeper_free(run->timekeeper);
        sim_mirrors_free(run->mirrors);
        sim_updater_free(run->updater);
        sim_transactions_free(run->transactions);
        sim_kafka_free(run->kafka);
        sim_kafka_group_free(run->kafka_group);
        sim_operator_kill(&run->operator);
        sim_mover_kill(&run->mover);
        sim_moves_free(run->moves);
        sim_cluster_check_free(run->check);
        for (unsigned i = 0; i < run->n_servers; i++)
                sim_server_done(run->servers + i);
        sim_archivist_free(run->archivist);
        sim_topics_free(run->admin.topics);
        sim_snapshots_free(run->admin.snapshots);
        sim_messages_free(run->clients.messages);
        sim_positions_free(run->clients.positions);
        sim_groups_free(run->groups);
        sim_history_free(run->history);
        sim_world_free(run->world);
}

/* ---- Running ---- */

/* During a split, the partition may exist only in a seed. */
static uint64_t end_on_any_shard(const struct broker *b, uint64_t id) {
        uint64_t end = 0;

        for (size_t i = 0; i < b->n_shards; i++) {
                const struct state *s = b->shards[i]->state;
                _cleanup_(state_freep) struct state *child = NULL;
                const struct partition *p;

                if (moved_held(s, id) && seed_grow(s->moved.seed, &child) < 0)
                        abort();
                p = state_partition(child ?: s, id);
                end = p ? MAX(end, p->next_offset) : end;
        }
        return end;
}

/* As the broker has it, of one of the topics of this run. */
static uint64_t next_offset(void *userdata, unsigned topic, unsigned partition) {
        const struct broker *b = userdata;
        char name[32];

        sim_topic_name(name, topic);
        MAP_FOREACH(&broker_metadata(b)->state->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);

                if (tp->number == partition && streq(tp->topic->name, name))
                        return end_on_any_shard(b, tp->id);
        }
        return 0;
}

/* By one that knows nothing, and is to stop where that one was. */
static void replace_sender(struct sim_sender *s) {
        const bool is_stopping = s->is_stopping;

        sim_sender_kill(s);
        sim_sender_start(s);
        if (is_stopping)
                sim_sender_stop(s);
}

/* The broker is ready again, and a power cut may have taken what it had not synced. Readers lost
 * power too; and senders that would still say that some of it is there. */
static void look_at_loss(struct run *run) {
        struct sim_server *s = run->servers;

        if (!s->has_lost_end)
                return;

        s->has_lost_end = false;
        for (unsigned i = 0; i < run->n_readers; i++)
                sim_reader_kill(run->readers + i);
        sim_messages_on_power_lost(
                run->clients.messages, next_offset, s->broker, s->kept_usec, !run->moves);
        sim_positions_on_power_lost(run->clients.positions);
        for (unsigned i = 0; i < run->n_senders; i++)
                if (sim_sender_knows_more(run->senders + i))
                        replace_sender(run->senders + i);
        for (unsigned i = 0; i < run->n_readers; i++)
                sim_reader_start(run->readers + i);
}

/* The time at which brokers append is that of the wall, and goes on half as fast where that went back. */
static void look_at_clocks(struct run *run) {
        const int64_t wall_ms = sim_world_wall_ms(run->world);
        const usec_t n = (sim_world_now(run->world) - run->clock_usec) / (2 * USEC_PER_MSEC);
        int64_t *latest_ms = &run->clients.latest_append_ms;

        run->clock_usec += n * 2 * USEC_PER_MSEC;
        *latest_ms += (int64_t) n;
        for (unsigned i = 0; i < run->n_servers; i++)
                *latest_ms = MAX(*latest_ms, wall_ms + run->servers[i].wall_shift_ms);
}

/* Who could reach nobody, or was told that a partition of his is not to be had, begins again. */
static void look_at_workers(struct run *run) {
        for (unsigned i = 0; i < run->n_workers; i++)
                if (run->workers[i].has_failed) {
                        sim_worker_kill(run->workers + i);
                        sim_worker_start(run->workers + i);
                }
}

static void look_at_moves(struct run *run) {
        const struct sim_process *stepped = sim_world_stepped(run->world);

        for (unsigned i = 0; run->moves && i < run->n_servers; i++)
                if ((!stepped || run->servers[i].process == stepped) &&
                    sim_moves_look(run->moves, i) && run->has_nemesis)
                        sim_nemesis_on_split_step(&run->nemesis, run->servers + i);
}

/* One event, or what is due at @until. Return: whether to go on. */
static bool step(struct run *run, usec_t until) {
        usec_t next = until;

        if (run->verdict->checker)
                return false;
        if (++run->n_events > EVENTS_MAX) {
                sim_violation(run->verdict, "live", "%" PRIu64 " events and no end", EVENTS_MAX);
                return false;
        }

        for (unsigned i = 0; i < run->n_servers; i++)
                next = MIN(next, sim_server_next_usec(run->servers + i));
        if (run->has_nemesis)
                next = MIN(next, sim_nemesis_next_usec(&run->nemesis));
        (void) sim_world_step(run->world, MAX(next, sim_world_now(run->world)));
        look_at_clocks(run);
        if (run->check)
                sim_cluster_check_look(run->check, sim_world_stepped(run->world));
        if (run->archivist)
                sim_archivist_look(run->archivist);
        look_at_moves(run);
        look_at_loss(run);
        look_at_workers(run);
        sim_keyed_look(&run->keyed);
        sim_absentee_look(&run->absentee);
        if (run->dispatcher)
                sim_dispatcher_look(run->dispatcher);
        if (run->limiter)
                sim_limiter_look(run->limiter);
        for (unsigned i = 0; i < run->n_servers; i++)
                sim_server_settle(run->servers + i);
        if (run->has_nemesis)
                sim_nemesis_settle(&run->nemesis);
        return sim_world_now(run->world) < until;
}

/* How far the groups are, where they do not come to their end. */
static void tell_groups(const struct run *run) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                const struct broker *b = run->servers[i].broker;

                for (size_t k = 0;
                     b && (run->groups || run->dispatcher || run->limiter) && k < b->n_shards;
                     k++)
                        MAP_FOREACH(&b->shards[k]->state->groups.by_name, n) {
                                const struct group *g = CONTAINER_OF(n, struct group, by_name);

                                sim_trace(run->verdict->trace,
                                          "node%u: partition %" PRIu64
                                          ", group %s: done to %" PRIu64 ", next %" PRIu64
                                          " of %" PRIu64 ", leased %" PRIu64 ", ready %" PRIu64
                                          ", delayed %" PRIu64 ", dying %" PRIu64 ", %zu members%s",
                                          i + 1,
                                          g->partition->id,
                                          g->name,
                                          g->first_offset,
                                          g->next_offset,
                                          g->partition->next_offset,
                                          g->n_leased,
                                          g->n_waiting[WAITING_READY],
                                          g->n_waiting[WAITING_DELAYED],
                                          g->n_waiting[WAITING_DYING],
                                          g->members.n_nodes,
                                          g->pause == GROUP_RUNS     ? ""
                                          : g->pause == GROUP_PAUSED ? ", paused"
                                                                     : ", stopped by the breaker");
                        }
        }
}

/* Runs until @is_done, LIVE_USEC at most. Return: whether it came to that. */
static bool run_until(struct run *run, bool (*is_done)(struct run *run), const char *what) {
        usec_t until = sim_world_now(run->world) + LIVE_USEC;

        while (!is_done(run)) {
                if (!step(run, until)) {
                        if (run->check)
                                sim_cluster_check_tell(run->check);
                        tell_groups(run);
                        sim_checked_if(run->verdict, "live", !run->clients.may_find_damage);
                        if (!run->clients.may_find_damage)
                                sim_violation(run->verdict,
                                              "live",
                                              "without faults it should have come to this: %s",
                                              what);
                        return false;
                }
                if (run->servers[0].is_wrecked)
                        return false;
        }

        sim_checked(run->verdict, "live");
        sim_trace(run->verdict->trace, "come to this: %s", what);
        return !run->verdict->checker;
}

/* Things go wrong for so long as was asked for, and then until most is asked for and answered and at
 * least half of the run will have been so, as far as one can tell. */
static bool has_suffered_enough(const struct run *run, const struct sim_run_options *o) {
        const usec_t now = sim_world_now(run->world);

        if (o->least_usec == 0)
                return now >= o->fault_usec;
        if (run->clients.may_find_damage && run->nemesis.n_acts[SIM_ACT_FLIP_LOG] < FLIPS_LEAST)
                return false;
        return now >= o->fault_usec && run->clients.n_requests >= o->n_requests / 4 * 3 &&
               2 * run->nemesis.faulty_usec >= MAX(now + CALM_USEC, o->least_usec);
}

static bool absentee_is_done(struct run *run) {
        return !run->absentee.small;
}

static bool senders_are_done(struct run *run) {
        for (unsigned i = 0; i < run->n_senders; i++)
                if (!sim_sender_is_done(run->senders + i))
                        return false;
        return true;
}

static bool kafka_is_done(struct run *run) {
        return sim_kafka_is_done(run->kafka);
}

static bool kafka_group_is_done(struct run *run) {
        return sim_kafka_group_is_done(run->kafka_group);
}

static bool transactions_are_running(struct run *run) {
        return sim_transactions_are_running(run->transactions);
}

static bool transactions_have_stopped(struct run *run) {
        return sim_transactions_have_stopped(run->transactions);
}

static bool transactions_are_audited(struct run *run) {
        return sim_transactions_are_audited(run->transactions);
}

static bool dispatcher_is_done(struct run *run) {
        return sim_dispatcher_is_done(run->dispatcher);
}

static bool limiter_is_done(struct run *run) {
        return sim_limiter_is_done(run->limiter);
}

static bool flows_are_running(struct run *run) {
        return sim_flows_are_running(run->flows);
}

static bool flows_are_surveyed(struct run *run) {
        return sim_flows_finish(run->flows);
}

static bool archivist_is_done(struct run *run) {
        return sim_archivist_is_done(run->archivist);
}

static bool keyed_is_done(struct run *run) {
        return sim_keyed_is_done(&run->keyed);
}

static bool operator_is_done(struct run *run) {
        return sim_operator_is_done(&run->operator);
}

static bool moves_are_done(struct run *run) {
        return !run->moves || sim_moves_are_done(run->moves);
}

static bool servers_are_ready(struct run *run) {
        for (unsigned i = 0; i < run->n_servers; i++)
                if (!run->servers[i].is_ready)
                        return false;
        return true;
}

static bool servers_are_settled(struct run *run) {
        return servers_are_ready(run) && moves_are_done(run) &&
               (!run->check || sim_cluster_check_is_settled(run->check));
}

/* A bit that flipped shortly before the end is found only by the scrubber's next pass. */
static bool packs_are_repaired(struct run *run) {
        for (unsigned i = 0; run->check && i < run->n_servers; i++) {
                const struct sim_server *s = run->servers + i;

                if (s->broker && sim_disk_has_flipped(s->disk, ".pack") &&
                    !sim_store_judge(s->broker, /* verdict= */ NULL))
                        return false;
        }
        return true;
}

static bool admin_has_looked(struct run *run) {
        return run->admin.n_looks > run->n_looks_before;
}

static bool stopping_is_down(struct run *run) {
        return !run->stopping->process;
}

static bool readers_are_done(struct run *run) {
        for (unsigned i = 0; i < run->n_readers; i++)
                if (!sim_reader_is_done(run->readers + i) && !run->readers[i].has_failed)
                        return false;
        return true;
}

/* The partition's replica on its leader; NULL: there is none now. */
static const struct shard *leading_shard(const struct run *run, uint64_t number) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                const struct broker *b = run->servers[i].broker;
                const struct shard *s =
                        b && run->servers[i].is_ready ? broker_find_shard(b, number) : NULL;

                if (s && shard_is_writable(s))
                        return s;
        }
        return NULL;
}

/* The balancer must also have come to rest. If the time is nearly over, the checker reports what is uneven. */
static bool cluster_is_balanced(struct run *run) {
        const struct shard *metadata = leading_shard(run, SHARD_METADATA);
        struct balancer_stats stats;

        if (!metadata || !servers_are_ready(run))
                return false;
        balancer_stats(run->servers[metadata->node_id - 1].broker->balancer, &stats);
        if (stats.n_planned + stats.n_running > 0)
                return false;
        return (sim_world_now(run->world) >= run->balanced_usec ||
                sim_balance_judge(run->servers, run->n_servers, metadata->state, NULL)) &&
               sim_balance_judge(run->servers, run->n_servers, metadata->state, run->verdict);
}

/* Whether every group is done with all that is there; tells the checker, if there is one. */
static bool look_at_groups(const struct run *run, bool is_told) {
        const struct shard *metadata = leading_shard(run, 0);

        if (!metadata)
                return false;
        MAP_FOREACH(&metadata->state->topic_partitions, n) {
                const struct topic_partition *tp = CONTAINER_OF(n, struct topic_partition, by_id);
                const struct shard *s = leading_shard(run, tp->shard);
                const struct partition *p = s ? state_partition(s->state, tp->id) : NULL;

                if (!s)
                        return false;
                if (!p || p->next_offset == 0 || strncmp(tp->topic->name, "topic-", 6) != 0)
                        continue;
                for (unsigned i = 0; i < run->n_workers; i++) {
                        const struct sim_worker *w = run->workers + i;
                        const struct group *g =
                                groups_find(&s->state->groups, p->id, w->group_name);

                        if (!g || g->first_offset < p->next_offset)
                                return false;
                        if (is_told)
                                sim_groups_on_sums(
                                        run->groups,
                                        &(struct sim_group_sums){
                                                .group = w->group,
                                                .topic = sim_topic_number(tp->topic->name),
                                                .partition = tp->number,
                                                .n_offsets = p->next_offset,
                                                .n_acked = g->n_acked,
                                                .n_dead = g->n_dead,
                                                .n_expired = g->n_expired,
                                                .n_lost = g->n_lost,
                                        });
                }
        }
        return true;
}

static bool groups_are_done(struct run *run) {
        return look_at_groups(run, /* is_told= */ false);
}

static bool owners_hold_all(struct run *run) {
        const struct shard *metadata = leading_shard(run, 0);
        size_t n = 0;

        for (unsigned i = 0; metadata && i < run->clients.n_topics; i++) {
                const struct topic *t;
                char name[32];

                sim_topic_name(name, i);
                t = state_topic(metadata->state, name);
                n += t ? t->n_partitions : 0;
        }
        return metadata && sim_owners_hold_all(&run->owners, n);
}

static bool updater_is_done(struct run *run) {
        return sim_updater_is_done(run->updater);
}

static bool mirrors_are_done(struct run *run) {
        return sim_mirrors_are_done(run->mirrors);
}

static bool timekeeper_is_done(struct run *run) {
        return sim_timekeeper_is_done(run->timekeeper);
}

static bool keeper_is_done(struct run *run) {
        return sim_keeper_is_done(run->keeper);
}

static bool purges_are_erased(struct run *run) {
        /* It reads all logs, so not after every event. */
        if (sim_world_now(run->world) < run->erased_look_usec)
                return false;
        run->erased_look_usec = sim_world_now(run->world) + USEC_PER_SEC;

        for (const struct sim_server *s = run->servers; s < run->servers + run->n_servers; s++)
                if (s->broker && s->config.clean_within_usec < LIVE_USEC &&
                    !sim_store_is_erased(s->broker))
                        return false;
        return true;
}

static bool auditor_is_done(struct run *run) {
        return run->auditor.is_done;
}

/* What came of messages in other topics, once all that there are have been read. */
static void audit(struct run *run) {
        sim_auditor_start(&run->auditor);
        if (!run_until(run, auditor_is_done, "what groups led to is read"))
                return;
        if (!run->auditor.has_failed)
                sim_groups_judge(run->groups);
        else if (!run->rots)
                sim_violation(run->verdict,
                              "damage",
                              "nothing was damaged, and what groups led to cannot be read");
        sim_auditor_kill(&run->auditor);
}

/* Everything from the beginning, by readers of its own: each of one broker, and one of all. */
static void read_back(struct run *run) {
        for (unsigned i = 0; i < run->n_readers; i++)
                sim_reader_kill(run->readers + i);

        run->n_readers = MIN(MAX(run->n_servers, READ_BACK_READERS), SIM_READERS_MAX);
        for (unsigned i = 0; i < run->n_readers; i++) {
                struct sim_reader *reader = run->readers + i;

                set_up_reader(run, reader, i + 10);
                reader->group = 0;
                reader->pause_max_usec = 5000;
                reader->take_max = 1000;
                reader->server = run->n_servers > 1 ? i + 1 : 0;
                reader->config.stop_at_end = true;
                reader->config.wait_for_topic = false;
                sim_reader_start(reader);
        }

        if (!run_until(run, readers_are_done, "all is read"))
                return;

        for (unsigned k = 0; k < run->n_servers; k++) {
                struct sim_server *s = run->servers + k;
                struct broker_summary summary;
                uint64_t n_gone;

                /* A broker that does not know where its partitions end has said so: it takes no
                 * messages. */
                broker_summary(s->broker, &summary);
                for (unsigned i = 0; i < run->clients.n_topics && run->n_servers == 1 &&
                                     s->may_find_damage && !summary.is_writable;
                     i++)
                        sim_messages_on_refused(run->clients.messages, i);
                n_gone = sim_retention_judge(s->retention,
                                             run->clients.messages,
                                             s->broker,
                                             run->clients.n_topics,
                                             s->may_find_damage);
                run->n_gone = MAX(run->n_gone, n_gone);
        }
        sim_messages_judge(run->clients.messages);
        if (run->history) {
                run->n_searches = sim_history_n_partitions(run->history);
                run->n_given_up = sim_history_judge(run->history, run->verdict);
        }
}

static void on_damage(void *userdata, const struct verify_finding *f) {
        struct run *run = userdata;

        if (f->is_damage)
                sim_violation(run->verdict,
                              "damage",
                              "nothing was damaged, and at byte %" PRIu64 " of %s on %s %s",
                              f->pos,
                              f->path,
                              run->stopping->name,
                              f->what);
}

/* Reads all of it, as drmqctl log verify does. */
static void inspect_disk(struct run *run, struct sim_disk *d) {
        static const struct verify_events events = { .on_finding = on_damage };
        struct sim_process *p;
        struct verify_sums sums;

        if (sim_disk_has_flipped(d, SIM_SERVER_DATA_DIR))
                return;

        sim_disk_restart(d);
        (void) sim_process_new(run->world, "inspector", d, NULL, NULL, &p);
        if (verify_directory(sim_process_io(p), SIM_SERVER_DATA_DIR, &events, run, &sums) < 0)
                abort();
        (void) sim_process_free(p);
        sim_disk_kill(d);
}

/* A stop in good order of one after the other, and a start that has nothing to replay. */
static void stop_and_start(struct run *run) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                struct broker_summary summary;

                run->stopping = run->servers + i;
                sim_server_stop(run->stopping);
                if (!run_until(run, stopping_is_down, "a broker has stopped"))
                        return;
                inspect_disk(run, run->stopping->disk);
                if (!run_until(run, servers_are_ready, "all brokers are ready"))
                        return;

                broker_summary(run->stopping->broker, &summary);
                if (summary.n_replayed > 0 && !run->clients.may_find_damage && run->n_servers == 1)
                        sim_violation(run->verdict,
                                      "start",
                                      "after a stop in good order %" PRIu64
                                      " entries were replayed",
                                      summary.n_replayed);
        }
}

/* A replica that is still being copied may get a flipped bit with the files, which it then repairs at once. */
static bool rot_is_healed(struct run *run) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                const struct broker *b = run->servers[i].broker;

                if (b && b->scrubber &&
                    (scrubber_is_busy(b->scrubber) || scrubber_has_corruption(b->scrubber)))
                        return false;
        }
        return sim_rot_is_healed(&run->rot) && servers_are_settled(run);
}

/* Returns false if the run has ended. */
static bool rot_and_heal(struct run *run) {
        struct sim_server *s = run->servers + random_below(&run->random, run->n_servers);
        bool is_healed;

        if (!s->is_ready || run->clients.may_find_damage)
                return true;

        sim_rot_begin(&run->rot, s, &run->random, run->n_servers > 1 && may_lose_copy(run, s));
        is_healed = run_until(run, rot_is_healed, "the scrubber has healed what no client reads");
        sim_rot_done(&run->rot);
        return is_healed;
}

/* Once more, when all is quiet. */
static void end_servers(struct run *run) {
        const bool power_cut = random_chance(&run->random, 2, 3);

        for (unsigned i = 0; i < run->n_servers; i++)
                sim_server_end(run->servers + i, power_cut, USEC_PER_MSEC);
}

static void run_all(struct run *run, const struct sim_run_options *o) {
        bool has_admin;

        if (run->check && has(run, SIM_PART_ARCHIVIST))
                run->archivist = sim_archivist_start(&run->clients, run->servers, o->seed);
        for (unsigned i = 0; i < run->n_servers; i++)
                sim_server_start(run->servers + i);
        for (unsigned i = 0; i < run->n_senders; i++)
                sim_sender_start(run->senders + i);
        for (unsigned i = 0; i < run->n_readers; i++)
                sim_reader_start(run->readers + i);
        for (unsigned i = 0; i < run->n_workers; i++)
                sim_worker_start(run->workers + i);

        /* Where entries are damaged a topic may be lost in them. */
        if (has(run, SIM_PART_ADMIN) && !run->clients.may_find_damage)
                sim_admin_start(&run->admin);
        if (run->history)
                sim_prober_start(&run->prober);
        if (run->check && has(run, SIM_PART_KEYED)) {
                run->keyed = (struct sim_keyed){ .all = &run->clients, .servers = run->servers };
                random_init(&run->keyed.random, o->seed);
                sim_keyed_start(&run->keyed);
        }
        if (run->check && has(run, SIM_PART_DISPATCHER))
                run->dispatcher = sim_dispatcher_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_LIMITER))
                run->limiter = sim_limiter_start(&run->clients, run->servers, o->seed);
        if (run->owners.all)
                sim_owners_start(&run->owners);
        if (run->check && has(run, SIM_PART_KEEPER))
                run->keeper = sim_keeper_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_UPDATER))
                run->updater = sim_updater_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_MIRRORS))
                run->mirrors = sim_mirrors_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_TIMEKEEPER))
                run->timekeeper = sim_timekeeper_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_KAFKA))
                run->kafka = sim_kafka_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_KAFKA_GROUP))
                run->kafka_group = sim_kafka_group_start(&run->clients, o->seed);
        if (run->check && has(run, SIM_PART_TRANSACTIONS)) {
                run->transactions = sim_transactions_start(&run->clients, run->servers, o->seed);
                if (!run_until(run, transactions_are_running, "the transactions' topics exist"))
                        return;
        }
        if (run->check && has(run, SIM_PART_FLOWS)) {
                run->flows = sim_flows_start(&run->clients, o->seed);
                if (!run_until(run, flows_are_running, "the application's queues exist"))
                        return;
        }
        if (run->n_servers > 1 && has(run, SIM_PART_OPERATOR))
                sim_operator_start(&run->operator);
        if (run->moves)
                sim_mover_start(&run->mover);
        if (run->archivist)
                sim_archivist_begin(run->archivist);

        if (run->check && has(run, SIM_PART_ABSENTEE))
                sim_absentee_start(&run->absentee, run->servers, run->n_servers, o->seed);

        run->has_nemesis = true;
        while (!has_suffered_enough(run, o) && !run->servers[0].is_wrecked &&
               step(run, FAULT_USEC_MAX))
                ;
        run->has_nemesis = false;
        sim_nemesis_heal(&run->nemesis);
        for (unsigned i = 0; i < run->n_servers; i++)
                sim_disk_crash_at(run->servers[i].disk, 0);
        /* What is sent with a delay is to be due some time. */
        for (unsigned i = 0; i < run->n_servers; i++)
                sim_server_shift_wall(run->servers + i, -run->servers[i].wall_shift_ms);
        sim_trace(run->verdict->trace, "no more faults");
        sim_mover_kill(&run->mover);
        if (run->archivist)
                sim_archivist_calm(run->archivist);
        if (run->dispatcher)
                sim_dispatcher_calm(run->dispatcher);
        if (run->limiter)
                sim_limiter_calm(run->limiter);
        if (run->keeper)
                sim_keeper_calm(run->keeper);
        if (run->mirrors)
                sim_mirrors_calm(run->mirrors);
        if (run->timekeeper)
                sim_timekeeper_calm(run->timekeeper);
        if (run->updater)
                sim_updater_calm(run->updater);
        if (run->owners.all) {
                sim_owners_calm(&run->owners);
                if (!run_until(run, owners_hold_all, "the ordered group shares its partitions"))
                        return;
                sim_owners_kill(&run->owners);
        }
        if (!run_until(run, absentee_is_done, "the node with the small disk has caught up"))
                return;
        /* A tiered shard at log.max_bytes accepts messages only as fast as it uploads and evicts them. */
        while (run->archivist && run->servers[0].config.log_max_bytes > 0 &&
               !has_done_enough(run)) {
                run->n_requests_next = run->clients.n_requests + run->n_requests_least / 16 + 1;
                if (!run_until(run, has_progressed, "more requests are answered"))
                        return;
        }
        if (!run_until(run, has_done_enough, "requests are answered"))
                return;
        run->loaded_usec = sim_world_now(run->world);

        if (run->transactions) {
                sim_transactions_stop(run->transactions);
                if (!run_until(run, transactions_have_stopped, "every producer commits again"))
                        return;
        }
        if (run->kafka_group) {
                sim_kafka_group_stop(run->kafka_group);
                if (!run_until(run, kafka_group_is_done, "the Kafka group commits again"))
                        return;
                run->kafka_group = sim_kafka_group_free(run->kafka_group);
        }
        if (run->kafka) {
                sim_kafka_stop(run->kafka);
                if (!run_until(run, kafka_is_done, "the Kafka client has read its last message"))
                        return;
                run->kafka = sim_kafka_free(run->kafka);
        }
        sim_keyed_stop(&run->keyed);
        if (!run_until(run, keyed_is_done, "a request with an idempotency key succeeds"))
                return;
        sim_keyed_kill(&run->keyed);
        for (unsigned i = 0; i < run->n_senders; i++)
                sim_sender_stop(run->senders + i);
        if (!run_until(run, senders_are_done, "all that was sent has an outcome"))
                return;
        if (run->dispatcher && !run_until(run, dispatcher_is_done, "every job is finished"))
                return;
        run->dispatcher = sim_dispatcher_free(run->dispatcher);
        if (run->flows && !run_until(run, flows_are_surveyed, "a backup and all jobs are surveyed"))
                return;
        run->flows = sim_flows_free(run->flows);
        if (run->limiter &&
            !run_until(run, limiter_is_done, "the limited group has finished its jobs"))
                return;
        run->limiter = sim_limiter_free(run->limiter);
        if (run->keeper &&
            !run_until(run, keeper_is_done, "topic settings have deleted all they may"))
                return;
        run->keeper = sim_keeper_free(run->keeper);
        if (run->mirrors &&
            !run_until(run, mirrors_are_done, "the mirrored topics are promoted and read"))
                return;
        run->mirrors = sim_mirrors_free(run->mirrors);
        if (run->timekeeper &&
            !run_until(run, timekeeper_is_done, "the schedules are paused and read"))
                return;
        run->timekeeper = sim_timekeeper_free(run->timekeeper);
        if (run->updater && !run_until(run, updater_is_done, "only the latest values are left"))
                return;
        run->updater = sim_updater_free(run->updater);
        /* What a member has not settled is its own as long as it lives. */
        for (unsigned i = 0; i < run->n_workers; i++) {
                sim_worker_kill(run->workers + i);
                run->workers[i].is_honest = true;
                run->workers[i].take_max = 500;
                run->workers[i].pause_max_usec = 2000;
                run->workers[i].config.window = 0;
                sim_worker_start(run->workers + i);
        }
        if (run->groups && !run_until(run, groups_are_done, "groups are done with all messages"))
                return;
        if (run->groups)
                (void) look_at_groups(run, /* is_told= */ true);
        for (unsigned i = 0; i < run->n_workers; i++)
                sim_worker_kill(run->workers + i);
        sim_operator_stop(&run->operator);
        if (!run_until(run, operator_is_done, "the operator has put back what it took out"))
                return;
        sim_operator_kill(&run->operator);
        if (!run_until(run, servers_are_ready, "all brokers are ready") ||
            !run_until(run, moves_are_done, "all splits have ended"))
                return;

        end_servers(run);
        if (!run_until(run, servers_are_ready, "all brokers are ready"))
                return;
        if (run->transactions) {
                sim_transactions_audit(run->transactions);
                if (!run_until(run, transactions_are_audited, "no transaction holds back a reader"))
                        return;
                run->transactions = sim_transactions_free(run->transactions);
        }
        read_back(run);
        if (run->groups && !run->clients.has_retention && !run->verdict->checker)
                audit(run);
        run->n_looks_before = run->admin.n_looks;
        has_admin = run->admin.actor.process;
        if (has_admin &&
            !run_until(run, admin_has_looked, "the admin is told what topics there are"))
                return;
        sim_admin_kill(&run->admin);
        if (run->check && !run_until(run, purges_are_erased, "purged messages have left all disks"))
                return;
        if (run->archivist && !run_until(run, archivist_is_done, "the bucket holds what it should"))
                return;
        run->balanced_usec = sim_world_now(run->world) + LIVE_USEC - 10 * USEC_PER_SEC;
        if (run->operator.spreads && !run_until(
                    run, cluster_is_balanced, "the cluster is balanced"))
                return;
        if (!run_until(run, packs_are_repaired, "corrupt packs are repaired") ||
            !run_until(run, servers_are_settled, "all replicas have the same"))
                return;
        for (unsigned i = 0; run->check && i < run->n_servers; i++)
                if (run->servers[i].broker)
                        sim_store_judge(run->servers[i].broker, run->verdict);
        if (run->check)
                sim_cluster_check_judge(run->check);
        if (run->moves)
                sim_moves_judge(run->moves);
        if (!run->verdict->checker && has(run, SIM_PART_SCRUBBER) && !rot_and_heal(run))
                return;
        if (!run->verdict->checker)
                stop_and_start(run);
        if (!run->verdict->checker && run->admin.snapshots && has_admin && run->servers[0].is_ready)
                sim_snapshots_judge(
                        run->admin.snapshots, run->servers[0].disk, SIM_SERVER_DATA_DIR);
}

static void save_disks(const struct run *run, const char *to) {
        for (unsigned i = 0; i < run->n_servers; i++) {
                char path[PATH_MAX];
                int r;

                (void) snprintf(path, sizeof(path), "%s/%s", to, run->servers[i].name);
                r = sim_disk_save(run->servers[i].disk, SIM_SERVER_DATA_DIR, path);
                if (r < 0)
                        fprintf(stderr, "drmq-sim: %s: %s\n", path, strerror(-r));
        }
}

void sim_run(const struct sim_run_options *o, struct sim_run_result *ret) {
        struct sim_trace trace;
        struct run run = { .verdict = &ret->verdict };
        size_t bytes_before = mem_bytes();

        *ret = (struct sim_run_result){};
        sim_trace_init(&trace, o->is_hashed, o->is_printed);
        ret->verdict.trace = &trace;

        set_up(&run, o);
        run_all(&run, o);
        if (o->disks)
                save_disks(&run, o->disks);
        ret->simulated_usec = sim_world_now(run.world);
        ret->n_sent = sim_messages_n_made(run.clients.messages);
        ret->n_acknowledged = sim_messages_n_acknowledged(run.clients.messages);
        ret->n_lost = sim_messages_n_lost(run.clients.messages);
        ret->n_read = sim_messages_n_read(run.clients.messages);
        ret->n_gone = run.n_gone;
        ret->n_searches = run.n_searches;
        ret->n_given_up = run.n_given_up;
        ret->n_requests = run.clients.n_requests;
        ret->loaded_usec = run.loaded_usec ?: ret->simulated_usec;
        ret->faulty_usec = run.nemesis.faulty_usec;
        for (unsigned i = 0; i < _SIM_ACT_MAX; i++)
                ret->n_acts[i] = run.nemesis.n_acts[i];
        for (unsigned i = 0; i < _SIM_CHANGE_MAX; i++)
                ret->n_changes[i] = run.operator.n_changes[i];
        tear_down(&run);
        for (unsigned i = 0; i < _SIM_COUNT_MAX; i++)
                ret->n_counts[i] = trace.counts[i];

        sim_checked(&ret->verdict, "leak");
        if (mem_bytes() != bytes_before)
                sim_violation(&ret->verdict,
                              "leak",
                              "%zd bytes are still held when all are gone",
                              (ssize_t) (mem_bytes() - bytes_before));
        ret->hash = trace.hash;
        ret->n_lines = trace.n_lines;
        ret->verdict.trace = NULL;
}
