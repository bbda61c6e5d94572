/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/conn/conn.h"

extern const struct conn_protocol kafka_protocol;

/* Names the counters of the APIs that are served. */
void kafka_init_metrics(struct metrics *m);
