/* SPDX-License-Identifier: Apache-2.0 */
#include "tests/sim/actors/absentee.h"

#include <inttypes.h>

#include "drmqd/core/node/route.h"
#include "tests/sim/checkers/check.h"

constexpr usec_t CATCH_UP_USEC = 40 * USEC_PER_SEC;
constexpr usec_t AWAY_USEC = 3600 * USEC_PER_SEC;

static const struct shard *replica(const struct sim_server *s) {
        return s->broker ? broker_find_shard(s->broker, SHARD_FIRST) : nullptr;
}

static const struct shard *leader(const struct sim_absentee *a) {
        for (unsigned i = 0; i < a->n_servers; i++)
                if (replica(a->servers + i) && shard_is_writable(replica(a->servers + i)))
                        return replica(a->servers + i);
        return nullptr;
}

void sim_absentee_start(struct sim_absentee *a,
                        struct sim_server *servers,
                        unsigned n_servers,
                        uint64_t seed) {
        *a = (struct sim_absentee){ .servers = servers, .n_servers = n_servers };
        random_init(&a->random, seed);
        a->small = servers + random_below(&a->random, n_servers);
        a->n_cuts = (unsigned) random_below(&a->random, 4);
}

static void come_back(struct sim_absentee *a, const struct shard *led, usec_t now) {
        const struct broker_config *c = &a->small->config;

        a->capacity_bytes = sim_disk_used_bytes(a->small->disk) + c->log_max_bytes / 4 * 3;
        a->index = led->state->index;
        a->cut_usec = now + random_below(&a->random, 2 * USEC_PER_SEC);
        a->due_usec = now + CATCH_UP_USEC;
        a->stage = SIM_ABSENCE_BACK;
        sim_server_start(a->small);
}

static void check_gaps(const struct sim_server *s, const struct shard *own) {
        const struct store *store = shard_log_store(own->log);

        for (size_t i = 0; i < store->n_partitions; i++) {
                const struct partition *p = state_partition(own->state, store->partitions[i].id);

                if (!p || store->partitions[i].current_offset <= p->next_offset)
                        continue;
                sim_checked(s->verdict, "gaps");
                if (!shard_is_pruned(own))
                        sim_violation(s->verdict,
                                      "gaps",
                                      "%s lacks the values of some keys, but is not pruned",
                                      s->name);
        }
}

static void watch(struct sim_absentee *a, const struct shard *own, usec_t now) {
        struct sim_server *s = a->small;
        struct shard *routed;

        /* The nemesis resets both when it ends a fault. */
        s->has_disk_faults = true;
        sim_disk_set_capacity(s->disk, a->capacity_bytes);

        if (own)
                check_gaps(s, own);
        if (own && shard_is_pruned(own))
                MAP_FOREACH(&own->state->partitions, n) {
                        const uint64_t id = CONTAINER_OF(n, struct partition, by_id)->id;

                        if (shard_is_established(own) ||
                            broker_route(s->broker, id, &routed) == DRMQ_ERROR_NONE)
                                sim_violation(s->verdict,
                                              "fits",
                                              "%s serves while it is pruned",
                                              s->name);
                }
        if (own && own->state->index >= a->index) {
                sim_checked(s->verdict, "fits");
                sim_disk_set_capacity(s->disk, 0);
                a->small = nullptr;
        } else if (now >= a->due_usec)
                sim_violation(s->verdict,
                              "fits",
                              "%s has not caught up, although its disk has %" PRIu64 " bytes",
                              s->name,
                              a->capacity_bytes);
        else if (a->n_cuts > 0 && now >= a->cut_usec && s->process) {
                a->n_cuts--;
                a->cut_usec = now + random_below(&a->random, 2 * USEC_PER_SEC);
                sim_server_end(s, /* power_cut= */ true, 10 * USEC_PER_MSEC);
        }
}

void sim_absentee_look(struct sim_absentee *a) {
        const struct shard *led = a->small ? leader(a) : nullptr;

        if (!a->small)
                return;
        if (a->stage == SIM_ABSENCE_BACK)
                watch(a, replica(a->small), sim_world_now(a->small->world));
        else if (a->stage == SIM_ABSENCE_FILLING && led && led->state->log_start_index > 0) {
                a->index = shard_log_last_index(led->log);
                a->stage = SIM_ABSENCE_AWAY;
                sim_server_end(a->small, random_chance(&a->random, 1, 2), AWAY_USEC);
        } else if (a->stage == SIM_ABSENCE_AWAY && led && led->state->log_start_index > a->index &&
                   shard_log_first_index(led->log) > a->index + 1)
                come_back(a, led, sim_world_now(a->small->world));
}
