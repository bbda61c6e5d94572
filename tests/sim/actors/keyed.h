/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Two clients that send with idempotency keys to a topic of their own, which gains partitions meanwhile. Both
 * repeat the newest key until one succeeds, often at the same time, and they also repeat older keys.
 *
 * The checker "once" requires that a key always gets the same offsets, that other messages under an old key are
 * rejected, and that the offsets of new keys have no gaps. A gap would be a second copy. The checker stops once a
 * broker's clock is so wrong that keys may expire.
 */

#include "client/once.h"
#include "tests/sim/actors/clients.h"
#include "tests/sim/world/server.h"

#define SIM_KEYED_KEYS_MAX 400u
#define SIM_KEYED_MESSAGES_MAX 4u
#define SIM_KEYED_PARTITIONS_MAX 8u

struct sim_keyed_client {
        struct sim_keyed *keyed;
        struct sim_actor actor;
        struct call alter;
        struct once *once;
        unsigned key;
        bool is_changed; /* the messages differ from those that the key was used for */
};

struct sim_keyed {
        struct sim_clients *all;
        const struct sim_server *servers;
        struct random random;

        struct sim_keyed_client clients[2];
        bool is_running, is_stopping, may_expire;
        unsigned n_keys; /* that have succeeded */
        struct sim_keyed_position {
                uint32_t partition;
                uint64_t offset;
        } positions[SIM_KEYED_KEYS_MAX][SIM_KEYED_MESSAGES_MAX];
        uint64_t ends[SIM_KEYED_PARTITIONS_MAX];
        unsigned n_keys_at_stop;
};

/* Set the members above the empty line, then start. */
void sim_keyed_start(struct sim_keyed *k);
/* Call it after every event. */
void sim_keyed_look(struct sim_keyed *k);
/* Asks for one more key to succeed. */
void sim_keyed_stop(struct sim_keyed *k);
bool sim_keyed_is_done(const struct sim_keyed *k);
void sim_keyed_kill(struct sim_keyed *k);
