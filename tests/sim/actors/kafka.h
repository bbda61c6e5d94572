/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * A Kafka client that produces to and fetches from one partition of topic 0, beside the native
 * clients. In each round it pipelines its unacknowledged batches, a fetch and two offset queries. It
 * reports to the message checkers like any sender and reader. The checker "kafka" covers the rest:
 * the order of responses, errors that a real client would not survive, and offsets.
 */

#include "tests/sim/actors/clients.h"

struct sim_kafka;

struct sim_kafka *sim_kafka_start(struct sim_clients *all, uint64_t seed);
/* It sends one more batch, and is done when it has read that one back. */
void sim_kafka_stop(struct sim_kafka *k);
bool sim_kafka_is_done(const struct sim_kafka *k);
struct sim_kafka *sim_kafka_free(struct sim_kafka *k);
