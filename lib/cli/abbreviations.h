/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "cli/options.h"

/* Like getopt_long(3), but an abbreviation that a release accepted keeps its meaning when a later option has the same
 * prefix. */
int abbreviations_getopt(const struct options *o, const char *short_options);

/* Whether @name abbreviated one of the options in o->specs before it became the name of another option. */
bool abbreviations_reserve(const struct options *o, const char *name);
