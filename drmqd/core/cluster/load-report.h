/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A node's report to the balancer: its disk, and the size, traffic, members and partitions of the shards that it leads. */

#include "drmqd/core/conn/request.h"

/* Return: 0, and a message for load_report_free(); -ENOMEM. */
int load_report_new(struct broker *b, bool with_partitions, Drmq__Proto__LoadResponse **ret);
Drmq__Proto__LoadResponse *load_report_free(Drmq__Proto__LoadResponse *m);
DEFINE_CLEANUP(Drmq__Proto__LoadResponse *, load_report_free)
