/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/node/core.h"
#include "drmqd/core/report/exposition.h"

/* Writes the metrics of the balancer and of catch-up traffic. */
void report_balancer(const struct broker *b, struct exposition *e);
