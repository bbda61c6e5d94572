/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A Kafka client for a simulated broker. */

#include "kafka/codec.h"
#include "tests/lib/broker-fixture.h"

#define KAFKA_CLOSED (-1)

void kafka_client_connect(struct broker_client *c, struct broker_fixture *f);
/* Sends a request and waits. @body is a list of words: bN, hN, iN and lN are integers of 1, 2, 4 and 8 bytes,
 * s:TEXT is a string, c:TEXT a compact one, and u the id that topic "t" had when it was last seen.
 * Return: the first error code in the response, or KAFKA_CLOSED. */
int kafka_client_call(struct broker_client *c, int16_t key, int16_t version, const char *body);
/* The throttle time of the last response. */
int32_t kafka_client_throttle_ms(void);
/* With SCRAM-SHA-256. Returns whether it succeeds. */
bool kafka_client_log_in(struct broker_client *c, const char *user, const char *password);
