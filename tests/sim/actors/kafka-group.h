/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Three members of a classic Kafka group, one of them static. They join, leave and restart at
 * random. The member that is assigned partition 0 of topic 0 reads its committed offset and then
 * commits ever higher ones. The checker "kafka-group" demands that
 *   - a generation has one owner,
 *   - an owner reads at least what was acknowledged before it asked,
 *   - no commit takes effect after the owner of a later generation has read the offset,
 *   - every error is one that a real client survives.
 */

#include "tests/sim/actors/clients.h"

struct sim_kafka_group;

struct sim_kafka_group *sim_kafka_group_start(struct sim_clients *all, uint64_t seed);
/* The members stop leaving. The group is done when one more commit has been acknowledged. */
void sim_kafka_group_stop(struct sim_kafka_group *g);
bool sim_kafka_group_is_done(const struct sim_kafka_group *g);
struct sim_kafka_group *sim_kafka_group_free(struct sim_kafka_group *g);
