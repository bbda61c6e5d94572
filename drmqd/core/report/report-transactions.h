/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/problems.h"
#include "drmqd/core/report/exposition.h"

struct broker;

void report_transactions(struct exposition *e, const struct broker *b);
void transactions_find_problems(const struct broker *b, struct problem_list *l);
