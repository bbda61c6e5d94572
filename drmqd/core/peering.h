/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Connects the links to other nodes (peer/) with the rest of the broker. */

#include "drmqd/core/node/core.h"

/* The links, and whom the configuration names. Return: 0; -ENOMEM; -EINVAL, -EXDEV: @reterr_what
 * says what is wrong. */
int peering_open(struct broker *b, const struct broker_config *config, char **reterr_what);
/* Tells the others what they should know at once, and peers_settle(). */
void peering_settle(struct broker *b);
