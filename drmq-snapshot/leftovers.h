/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reports the messages that are in the bucket, but not in the state of a shard that is restored from it. */

#include "catalog/catalog.h"

/* @s: the state of the loaded catalog, or a newer one. If a running cluster may be about to publish the messages,
 * this waits for it. Return: 0 the restore has everything; 1 it does not, logged; a negative errno, logged. */
int leftovers_report(struct catalog *c, const struct state *s);
