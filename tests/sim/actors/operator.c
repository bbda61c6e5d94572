/* SPDX-License-Identifier: Apache-2.0 */

/* Changes the cluster. */

#include "tests/sim/actors/operator.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/drmq.pb-c.h"

#define CALL_USEC (8 * USEC_PER_SEC)
#define SHARDS_ADDED_MAX 2u
#define REPLICAS_MIN 3u
#define SPREAD_SHARDS 4u
#define SPREAD_PAUSE_USEC (300 * USEC_PER_MSEC)

static const char *const change_names[_SIM_CHANGE_MAX] = {
        [SIM_CHANGE_TRANSFER] = "leadership transfers",
        [SIM_CHANGE_DRAIN] = "drains",
        [SIM_CHANGE_UNDRAIN] = "drains taken back",
        [SIM_CHANGE_REMOVE] = "nodes removed",
        [SIM_CHANGE_ADD] = "nodes added",
        [SIM_CHANGE_REPLACE] = "nodes replaced",
        [SIM_CHANGE_SHARD] = "shards added",
        [SIM_CHANGE_REPLICAS] = "numbers of replicas changed",
        [SIM_CHANGE_SETTING] = "settings changed",
};

const char *sim_change_name(enum sim_change c) {
        return change_names[c];
}

static bool is_spreading(const struct sim_operator *o) {
        return o->spreads && o->n_spread < SPREAD_SHARDS;
}

static void schedule(struct sim_operator *o) {
        const usec_t pause_max_usec = is_spreading(o) ? SPREAD_PAUSE_USEC : o->pause_max_usec;

        sim_actor_pause(&o->actor, &o->random, pause_max_usec);
}

static void on_changed(
        struct call *c, int r, const char *text, const ProtobufCMessage *answer, void *userdata) {
        struct sim_operator *o = userdata;

        (void) c;
        (void) answer;
        sim_trace(sim_world_trace(o->all->world),
                  "operator: %s, node %u: %d, %s",
                  change_names[o->change],
                  o->node,
                  r,
                  text ?: "");
        if (r >= 0)
                o->n_changes[o->change]++;

        switch (o->change) {
        case SIM_CHANGE_DRAIN:
                if (r == -EINVAL)
                        o->removed =
                                o->node; /* what was not answered came to pass, and it cannot know */
                else if (r != -EOPNOTSUPP)
                        o->drained = o->node; /* it may be, also where that was not said */
                break;
        case SIM_CHANGE_UNDRAIN:
                if (r == -EINVAL)
                        o->removed = o->node;
                if (r >= 0 || r == -EOPNOTSUPP || r == -EINVAL)
                        o->drained = 0;
                break;
        case SIM_CHANGE_REMOVE:
                if (r >= 0)
                        o->removed = o->node;
                break;
        case SIM_CHANGE_ADD:
                if (r >= 0) {
                        sim_server_wipe(o->servers + o->node - 1, USEC_PER_MSEC);
                        o->servers[o->node - 1].may_be_removed = false;
                        o->removed = 0;
                }
                break;
        case SIM_CHANGE_REPLACE:
                /* Who is lost is taken to be up for a while: that is asked again. */
                if (r >= 0)
                        sim_server_replace(o->servers + o->node - 1);
                else if (r == -EINVAL && o->servers[o->node - 1].may_be_removed)
                        o->removed = o->node;
                break;
        case SIM_CHANGE_SHARD:
                o->n_shards++;
                break;
        case SIM_CHANGE_TRANSFER:
        case SIM_CHANGE_REPLICAS:
        case SIM_CHANGE_SETTING:
        case _SIM_CHANGE_MAX:
                break;
        }
        schedule(o);
}

static void start_call_to(struct sim_operator *o,
                          uint64_t target,
                          enum sim_change change,
                          enum frame_type type,
                          const void *message) {
        o->change = change;
        call_init(&o->call, on_changed, o);
        if (call_start(&o->call,
                       o->actor.roster,
                       target,
                       type,
                       message,
                       sim_actor_now(&o->actor) + CALL_USEC) < 0)
                abort();
}

static void start_call(struct sim_operator *o,
                       enum sim_change change,
                       enum frame_type type,
                       const void *message) {
        start_call_to(o, ROSTER_SHARD_METADATA, change, type, message);
}

static void transfer(struct sim_operator *o) {
        Drmq__Proto__TransferLeaderRequest m = DRMQ__PROTO__TRANSFER_LEADER_REQUEST__INIT;

        o->node = (unsigned) random_between(&o->random, 0, o->all->n_servers);
        m.shard = random_below(&o->random, 2 + o->n_shards);
        m.to_node_id = o->node;
        start_call_to(o,
                      m.shard, /* who leads it is asked */
                      SIM_CHANGE_TRANSFER,
                      FRAME_TRANSFER_LEADER,
                      &m);
}

static void change_node(struct sim_operator *o, enum sim_change change, unsigned node) {
        Drmq__Proto__NodeChangeRequest m = DRMQ__PROTO__NODE_CHANGE_REQUEST__INIT;
        static const Drmq__Proto__NodeChange changes[_SIM_CHANGE_MAX] = {
                [SIM_CHANGE_DRAIN] = DRMQ__PROTO__NODE_CHANGE__NODE_DRAIN,
                [SIM_CHANGE_UNDRAIN] = DRMQ__PROTO__NODE_CHANGE__NODE_UNDRAIN,
                [SIM_CHANGE_REMOVE] = DRMQ__PROTO__NODE_CHANGE__NODE_REMOVE,
                [SIM_CHANGE_ADD] = DRMQ__PROTO__NODE_CHANGE__NODE_ADD,
                [SIM_CHANGE_REPLACE] = DRMQ__PROTO__NODE_CHANGE__NODE_REPLACE,
        };

        o->node = node;
        if (change == SIM_CHANGE_REMOVE)
                o->servers[node - 1].may_be_removed = true;
        m.change = changes[change];
        m.node_id = node;
        m.address = o->servers[node - 1].address;
        m.call = random_u64(&o->random) | 1;
        start_call(o, change, FRAME_NODE_CHANGE, &m);
}

static void add_shard(struct sim_operator *o) {
        Drmq__Proto__ShardAddRequest m = DRMQ__PROTO__SHARD_ADD_REQUEST__INIT;

        o->node = 0;
        m.replicas = o->spreads ? REPLICAS_MIN : 0;
        start_call(o, SIM_CHANGE_SHARD, FRAME_SHARD_ADD, &m);
}

/* Never to fewer than one of which can be lost. */
static void change_replicas(struct sim_operator *o) {
        Drmq__Proto__ShardChangeRequest m = DRMQ__PROTO__SHARD_CHANGE_REQUEST__INIT;

        o->node = 0;
        m.shard = random_between(&o->random, 1, 1 + o->n_shards);
        m.replicas = (uint32_t) random_between(
                &o->random, REPLICAS_MIN, is_spreading(o) ? REPLICAS_MIN : o->all->n_servers);
        m.call = random_u64(&o->random) | 1;
        start_call(o, SIM_CHANGE_REPLICAS, FRAME_SHARD_CHANGE, &m);
}

static void change_setting(struct sim_operator *o) {
        static const char *const values[] = { "", "1s", "20s", "5min" };
        Drmq__Proto__ConfigChangeRequest m = DRMQ__PROTO__CONFIG_CHANGE_REQUEST__INIT;

        o->node = 0;
        m.key = (char *) "limits.poll_time";
        m.value = (char *) values[random_below(&o->random, ELEMENTSOF(values))];
        m.call = random_u64(&o->random) | 1;
        start_call(o, SIM_CHANGE_SETTING, FRAME_CONFIG_CHANGE, &m);
}

static void spread(struct sim_operator *o) {
        if (o->n_spread == 0)
                change_replicas(o);
        else
                add_shard(o);
        o->n_spread++;
}

/* Whether who was removed is gone; or was removed before it came in, and asks to be let in for ever. */
static bool is_outside(const struct sim_server *s) {
        return s->is_removed || s->is_lost || (s->process && !s->is_ready);
}

/* Return: its number; 0: there is none. */
static unsigned find_lost(const struct sim_operator *o) {
        for (unsigned i = 0; i < o->all->n_servers; i++)
                if (o->servers[i].is_lost)
                        return i + 1;
        return 0;
}

/* Any; where a replica's copy may not count, no other one is taken away. */
static unsigned pick_node(struct sim_operator *o) {
        const unsigned node = (unsigned) random_between(&o->random, 1, o->all->n_servers);

        for (unsigned i = 0; i < o->all->n_servers; i++)
                if (o->servers[i].may_find_damage)
                        return i + 1;
        return node;
}

static void on_timer(struct io_timer *t, void *userdata) {
        struct sim_operator *o = userdata;
        const unsigned node = pick_node(o), lost = find_lost(o);

        (void) t;
        /* Whoever was removed goes by itself; then it may come back. */
        for (unsigned i = 0; i < o->all->n_servers; i++)
                if (o->servers[i].is_removed)
                        o->removed = i + 1;
        if (o->removed > 0 && is_outside(o->servers + o->removed - 1) &&
            (o->is_stopping || random_chance(&o->random, 1, 3)))
                change_node(o, SIM_CHANGE_ADD, o->removed);
        else if (lost > 0 && o->removed == 0 && (o->is_stopping || random_chance(&o->random, 1, 2)))
                change_node(o, SIM_CHANGE_REPLACE, lost);
        else if (o->drained > 0 && (o->is_stopping || random_chance(&o->random, 1, 3)))
                change_node(o, SIM_CHANGE_UNDRAIN, o->drained);
        else if (o->is_stopping)
                schedule(o);
        else if (is_spreading(o))
                spread(o);
        else if (random_chance(&o->random, 1, 2))
                transfer(o);
        else if (o->n_shards < SHARDS_ADDED_MAX && random_chance(&o->random, 1, 6))
                add_shard(o);
        else if (o->all->n_servers > REPLICAS_MIN && random_chance(&o->random, 1, 4))
                change_replicas(o);
        else if (random_chance(&o->random, 1, 6))
                change_setting(o);
        else if (o->drained == 0 && o->removed == 0 && lost == 0)
                change_node(o,
                            random_chance(&o->random, 1, 2) ? SIM_CHANGE_DRAIN : SIM_CHANGE_REMOVE,
                            node);
        else
                schedule(o);
}

void sim_operator_start(struct sim_operator *o) {
        assert(!o->actor.process);

        sim_actor_start(&o->actor, o->all, "operator", /* server= */ 0, on_timer, o);
        roster_connect(o->actor.roster);
        schedule(o);
}

bool sim_operator_removes(const struct sim_operator *o) {
        return o->removed > 0 || (call_is_pending(&o->call) && o->change == SIM_CHANGE_REMOVE);
}

void sim_operator_stop(struct sim_operator *o) {
        o->is_stopping = true;
}

bool sim_operator_is_done(const struct sim_operator *o) {
        for (unsigned i = 0; i < o->all->n_servers; i++)
                if (o->servers[i].is_removed || o->servers[i].is_lost)
                        return false;
        return !o->actor.process ||
               (o->is_stopping && !call_is_pending(&o->call) && o->drained == 0 && o->removed == 0);
}

void sim_operator_kill(struct sim_operator *o) {
        if (!o->actor.process)
                return;

        sim_actor_kill(&o->actor);
        if (call_is_pending(&o->call))
                call_cancel(&o->call);
        sim_actor_done(&o->actor);
}
