/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Sends a worker's status line and watchdog notifications to systemd. Nothing is sent before service_start(). */

#include "base/time.h"

struct service_status {
        unsigned n_running;
        uint64_t n_succeeded, n_failed;
        const char *problem; /* why the worker is not ready, or NULL */
};

/* The worker keeps this up to date. */
extern struct service_status service_status;

/* Reports that the service is ready, and removes systemd's variables, so that commands do not inherit them. */
void service_start(void);
/* Notifies systemd if that is due, without blocking. Returns service_wait_usec(). */
usec_t service_pulse(bool is_connected);
/* Returns the time until the next notification is due. */
usec_t service_wait_usec(void);
