/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Builds steps (steps/format.h), which the leader of their shard carries out. */

#include "steps/format.h"

/* Sets @ret_text, which the caller frees, to the step for an item of "follow_ups".
 * Return: 0; -EINVAL; -EMSGSIZE; -ENOMEM. */
int step_from_follow_ups(struct step_check *k, const json_t *item, char **ret_text);
/* The same for a checked batch. */
int step_from_batch(struct step_check *k, const json_t *batch, char **ret_text);
int step_make_id(char id[static STEP_ID_SIZE]);
