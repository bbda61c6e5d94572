/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Members of an ordered group, and the checkers that judge them only by the responses that they get.
 * They join, send heartbeats with and without a generation, lose responses, hang past their sessions,
 * leave, and commit, also for partitions that they have lost.
 *
 *     owners   no two members hold a partition under an assignment that is still valid
 *     fenced   a commit that begins after another member was given the partition is rejected,
 *              and once an owner has read its offset, no other member's commit changes it
 */

#include "client/call.h"
#include "tests/sim/actors/clients.h"

#define SIM_OWNERS 3u
#define SIM_OWNED_MAX 64u

struct sim_owned {
        uint64_t id, shard;
};

struct sim_owner {
        struct sim_owners *owners;
        char name[32];
        struct sim_actor actor;
        struct call call;
        bool acknowledges;
        usec_t sent_usec, valid_usec;
        uint64_t generation; /* 0: not a member */
        struct sim_owned held[SIM_OWNED_MAX];
        size_t n_held;
        struct sim_owned kept; /* from some earlier assignment, to commit for */
        uint64_t kept_generation;
        bool must_fail; /* the commit under way */
        /* A partition that it has held without interruption since it asked for its offset. */
        struct sim_owned watched;
        uint64_t watched_offset; /* UINT64_MAX: not read yet */
};

struct sim_owners {
        struct sim_clients *all;
        struct random random;

        struct sim_owner members[SIM_OWNERS];
        /* The latest assignment of each partition that a member has received. */
        struct sim_grant {
                uint64_t id, generation;
                const struct sim_owner *owner;
        } grants[SIM_OWNED_MAX];
        size_t n_grants;
        bool is_calm;
};

/* Set up the members above the empty line, then start. */
void sim_owners_start(struct sim_owners *os);
void sim_owners_kill(struct sim_owners *os);
/* Whether every member is in the group, and they share all @n_partitions evenly. */
bool sim_owners_hold_all(const struct sim_owners *os, size_t n_partitions);
/* From now on members behave, and all of them subscribe to all topics. */
void sim_owners_calm(struct sim_owners *os);
