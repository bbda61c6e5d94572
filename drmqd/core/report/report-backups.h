/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The problems and metrics of this node's backups and drills. */

#include "base/problems.h"
#include "drmqd/core/report/exposition.h"

struct broker;

void backups_find_problems(const struct broker *b, struct problem_list *l);
void report_backups(struct exposition *e, const struct broker *b);
