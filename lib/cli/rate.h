/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "cli/options.h"

/* Parses the value of --rate: "100", "100/s", "6000/min" or "5/h". Return: 0; -EINVAL, logged. */
int options_rate(const struct options *o, const char *value, double *ret_per_second);
