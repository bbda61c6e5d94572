/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Consumer groups, from outside: who was given which message under which delivery number, what was
 * answered to him, and what came of it elsewhere: dead letters, and what was sent with an acknowledgement.
 *
 *     leases     a delivery number of a message is given to one member
 *     stale      an acknowledgement ends a message only under its last delivery
 *     kept       what is acknowledged in time counts, however long the broker stood still meanwhile
 *     again      what was acknowledged is not delivered anew
 *     due        what was sent with a delay is not delivered before its time
 *     ends       a message ends once: acknowledged, acknowledged with what it led to, as one dead letter,
 *                or because its time to live was over; the group counts as many of each
 *     half       what was sent with an acknowledgement is there where that counts
 *     forgotten  when nothing goes wrong any more each message has an end, and somebody brought it about
 */

#include "tests/sim/checkers/check-messages.h"

struct sim_groups;

int sim_groups_new(struct sim_verdict *verdict,
                   const struct sim_messages *messages,
                   struct sim_groups **ret);
struct sim_groups *sim_groups_free(struct sim_groups *g);

struct sim_delivered {
        unsigned group, topic, partition;
        uint64_t offset;
        uint32_t delivery;
};

/* A number for a member that begins. */
unsigned sim_groups_next_life(struct sim_groups *g);
/* A member, @life, was handed that. */
void sim_groups_on_delivered(struct sim_groups *g, const struct sim_delivered *d, unsigned life);
/* It is message @number, and no broker appends at a time past @latest_ms. */
void sim_groups_on_time(struct sim_groups *g,
                        const struct sim_delivered *d,
                        uint64_t number,
                        int64_t latest_ms);
/* It is going to be acknowledged, with nothing beside. */
void sim_groups_on_acknowledging(struct sim_groups *g, const struct sim_delivered *d);
/* The answer: it is done; by whom is not said. */
void sim_groups_on_done(struct sim_groups *g, const struct sim_delivered *d);
/* The answer: it is done, by this very acknowledgement. */
void sim_groups_on_ended(struct sim_groups *g, const struct sim_delivered *d);
/* The answer: it is too late. But it was said, at @said_usec, and had arrived, while the lease had time
 * left. */
void sim_groups_on_not_kept(struct sim_groups *g, const struct sim_delivered *d, usec_t said_usec);
/* The answer: it is done, and what was sent with that is in the log. */
void sim_groups_on_sent_with(struct sim_groups *g, const struct sim_delivered *d);

/* In the end, all that there is: @delivery does not matter. @value: as it is in the letter. */
void sim_groups_on_letter(struct sim_groups *g,
                          const struct sim_delivered *d,
                          const uint8_t *value,
                          size_t size);
void sim_groups_on_output(struct sim_groups *g, const struct sim_delivered *d);
/* What a group says of a partition, whose messages are all read. */
struct sim_group_sums {
        unsigned group, topic, partition;
        uint64_t n_offsets;
        uint64_t n_acked, n_dead, n_expired, n_lost;
};
void sim_groups_on_sums(struct sim_groups *g, const struct sim_group_sums *sums);
void sim_groups_judge(struct sim_groups *g);
