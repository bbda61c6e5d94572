/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reports on the users of this node: the list of connections, and the metrics of users and quotas. */

#include "drmqd/core/conn/request.h"
#include "drmqd/core/report/exposition.h"

void report_client_load(struct exposition *e, const struct broker *b);
void report_quotas(struct exposition *e, struct broker *b);
