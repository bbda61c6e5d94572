/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The part of a report that is about the cluster (report.c has the rest). */

#include "drmqd/core/report/exposition.h"

struct broker;

void report_cluster(struct exposition *e, const struct broker *b);
