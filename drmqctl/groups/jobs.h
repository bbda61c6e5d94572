/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqctl/view.h"

/* Warns of each argument that is a position and also the id of another job. Returns their number. */
size_t jobs_warn_of_ambiguity(const struct view *v, const char *topic, char **jobs, size_t n);
