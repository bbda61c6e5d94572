/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Handles, for a reader of the log, the envelopes (batch/envelope.h) that hold retried dead letters. */

#include "log/read/reader.h"

/* Replaces each envelope of @read by its contents if it is for @group, and hides it otherwise. @group is NULL
 * for a reader that is not a lease group. A job may call it. Return: 1; -ENOMEM. */
int envelopes_open(struct log_read *read, const char *group);
