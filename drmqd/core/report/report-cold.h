/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/problems.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/report/exposition.h"

void report_cold(struct exposition *e, const struct broker *b);
void cold_find_problems(const struct broker *b, struct problem_list *l);
