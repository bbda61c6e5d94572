/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmqd/core/report/exposition.h"

struct broker;

void report_tasks(struct exposition *e, const struct broker *b);
