/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reads the parts of the operations of state/topics/schedules.h, without applying them. */

#include "state/topics/schedules.h"

/* Return: 0; -EBADMSG; -ENOMEM. */
int schedule_read(struct byte_reader *b, struct schedule **ret);
struct schedule *schedule_free(struct schedule *x);
DEFINE_CLEANUP(struct schedule *, schedule_free)
/* Reads what follows the id. Return: 0; -EBADMSG. */
int schedule_read_status(struct byte_reader *b, struct schedule_status *ret);
