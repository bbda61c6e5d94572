/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The report of an outbox's forwarder, for the gateway. libdrmq does not export it. */

#include "drmq.h"

/* As OutboxReportRequest. */
struct outbox_report {
        const char *database, *secret;
        uint64_t waiting, held, waiting_age_ms, held_age_ms, period_ms;
};

/* Sets *@ret_sender to the name under which the caller's ids are kept. It is valid until the next call. */
int client_report_outbox(drmq_client *c,
                         const struct outbox_report *report,
                         const char **ret_sender);
