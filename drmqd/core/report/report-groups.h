/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The part of a report that is about consumer groups (report.c has the rest). */

#include "drmqd/core/report/exposition.h"

/* Groups of a topic that have series of their own. */
#define METRICS_GROUPS_MAX 1000u

struct broker;

/* Return: 0; -ENOMEM. */
int report_groups(struct exposition *e, const struct broker *b);
