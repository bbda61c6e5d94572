/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Tracks the activities that work in the background, with their pending work (shard/pending-work.h)
 * and the time of their last progress. The other checks of health.c each look for a particular
 * cause. This one reports work that makes no progress, whatever the cause.
 *
 *  I1  Work that is paused on purpose, or that is not due yet, is not pending.
 *  I2  The work is sampled shortly after an event, and when an activity's time limit expires. An
 *      idle node without work has no timer.
 */

#include "base/problems.h"
#include "drmqd/core/report/exposition.h"

struct activities;
struct broker;

/* Return: 0; -ENOMEM. */
int activities_new(struct broker *b, struct activities **ret);
struct activities *activities_free(struct activities *x);
/* Call it after every event. It only sets a timer. */
void activities_settle(struct activities *x);
/* For a drill, in which background work is paused. */
void activities_freeze(struct activities *x);

void activities_find_problems(const struct broker *b, struct problem_list *l);
void report_activities(struct exposition *e, const struct broker *b);
