/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqctl/view.h"

/* drmqctl dedup: shows how many ids each shard remembers, and for how long. */
int dedup_show(char **args, size_t n_args, void *userdata);
