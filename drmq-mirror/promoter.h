/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* --promote. A promotion waits for reports from the mirror, so it runs in a thread with its own client. */

#include "drmq-mirror/mirror.h"

struct promoter;

/* Promotes the active topics. Return: 0; a negative errno, logged. */
int promoter_start(const struct engine *m, struct promoter **ret);
bool promoter_is_done(const struct promoter *p);
/* Interrupts the promotion unless it is done, and frees @p. Return: 0 all topics are promoted; a negative errno,
 * logged. */
int promoter_finish(struct promoter *p);
