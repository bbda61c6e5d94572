/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/conn.h"

extern const struct conn_protocol kafka_protocol;

/* Where a connection keeps its state for share groups, which is NULL at first. */
struct share_conn **kafka_conn_share(struct conn *c);

/* Names the counters of the APIs that are served. */
void kafka_init_metrics(struct metrics *m);
struct kafka_sasl *kafka_conn_sasl(struct conn *c);
