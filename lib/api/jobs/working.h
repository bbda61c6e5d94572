/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The functions that the workers of drmq-recv need in addition to those of drmq.h. libdrmq does not export them. */

#include "base/time.h"
#include "drmq.h"

/* Returns the number of the attempt at message @i of the last poll. */
uint32_t member_attempt(const drmq_member *m, size_t i, bool *ret_is_last);
/* Returns a job that this worker cannot run, without using an attempt. It blocks.
 * Return: 0; -ESTALE; another negative errno. */
int member_decline(drmq_member *m,
                   const struct drmq_lease *lease,
                   usec_t delay_usec,
                   const char *reason);

/* Asks which of the member's jobs are cancelled, without waiting. member_is_cancelled() has the response later. */
void member_ask_cancelled(drmq_member *m);
bool member_is_cancelled(const drmq_member *m, const struct drmq_lease *lease);

/* Calls @pulse whenever the client waits or looks for events, even within a blocking call. @pulse returns the longest
 * time until its next call, and must not use the client. */
void client_set_pulse(drmq_client *c, usec_t (*pulse)(bool is_connected));
