/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* The state of a topic that a drmq-mirror should copy, but that is not its mirror in this cluster. */
#define MIRROR_STATE_MISSING "missing"

/* Like drmq_mirrors_list(), and appends the missing topics. Such a name can also belong to an ordinary topic, or to the
 * mirror of another cluster. */
int mirrors_list_with_missing(drmq_client *c, const struct drmq_mirror **ret, size_t *ret_n);
