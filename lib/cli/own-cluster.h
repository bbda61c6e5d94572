/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The default address depends on which nodes are running at the moment. A service restarts unattended, so it records the
 * cluster that it first finds in its state directory, and waits for that cluster from then on. */

#include "base/time.h"

/* Whether this is the main process of a unit that has a state directory. */
bool own_cluster_applies(void);

/* Sets $DRMQ_BROKERS for this process and its children, unless it is set already.
 * Return: 0; -ENOTCONN the service should be started again later; another negative errno. All are logged. */
int own_cluster_select(usec_t timeout_usec);
