/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* drmqctl scrub: runs the scrubber on all nodes, and shows what it has found. */

#include <stddef.h>

int scrub_start(char **args, size_t n_args, void *userdata);
int scrub_status(char **args, size_t n_args, void *userdata);
