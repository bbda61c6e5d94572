/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/node/core.h"
#include "drmqd/core/report/exposition.h"

void report_cold(struct exposition *e, const struct broker *b);
/* Writes to @dest how cold storage degrades the node's health, and returns whether it does. */
bool cold_find_problem(const struct broker *b, char *dest, size_t n_dest);
