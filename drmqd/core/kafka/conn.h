/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/conn.h"

extern const struct conn_protocol kafka_protocol;

/* Where a connection keeps its state for share groups, which is NULL at first. */
struct share_conn **kafka_conn_share(struct conn *c);

/* Notes the name of the client's library, from ApiVersions. */
void kafka_conn_set_software(struct conn *c, const char *name);
bool kafka_conn_is_franz_go(const struct conn *c);

/* Names the counters of the APIs that are served. */
void kafka_init_metrics(struct metrics *m);
struct kafka_sasl *kafka_conn_sasl(struct conn *c);
