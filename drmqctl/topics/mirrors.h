/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The verbs for mirrored topics. */

#include "drmqctl/view.h"

int mirrors_list(char **args, size_t n_args, void *userdata);
int mirrors_promote(char **args, size_t n_args, void *userdata);
