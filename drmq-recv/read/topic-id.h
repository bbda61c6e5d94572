/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Looks up the id of partition 0, which tells a topic from an earlier one of the same name. The id is 0 if
 * the topic does not exist. Errors are logged. */
int topic_id_look_up(drmq_client *c, const char *name, uint64_t *ret_id);
