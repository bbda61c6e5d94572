/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* drmqctl dlq errors, and the filter that it shares with dlq show, dlq retry and dlq delete. */

#include "dlq/selection.h"
#include "drmqctl/view.h"

/* For the field option_at of a verb. */
bool dlq_filter_option_at(size_t i, struct verb_option *ret);
bool dlq_filter_is_given(void);
/* Return: 0; EXIT_USAGE, logged. */
int dlq_filter_get(struct failure_filter *ret);
/* Counts the letters that match the options. @args: the group and the topic.
 * Return: 0; an exit status or a negative errno, logged. */
int dlq_filter_count(const struct view *v, char **args, struct selection *s);
int dlq_errors(char **args, size_t n_args, void *userdata);
