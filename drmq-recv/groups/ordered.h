/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The loop of drmq-recv --ordered. */

#include "drmq-recv/groups/share.h"

/* Receives until a limit or a signal. Returns a status of cli/exit-code.h; errors are logged. */
int ordered_run(drmq_client *c,
                const char *brokers,
                usec_t commit_usec,
                const struct share_config *config);
