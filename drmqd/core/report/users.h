/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Who uses this node: the list of connections, and the metrics of quotas. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/exposition.h"

void handle_connections(struct request *r);
void report_quotas(struct exposition *e, struct broker *b);
