/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The operations on schedules as lines of drmqctl log dump. Their kinds have been read from @b. */

#include "drmqctl/offline/entry-text.h"

void describe_schedule(struct byte_reader *b,
                       const struct offline_node *node,
                       char *line,
                       size_t n_line);
void describe_schedule_status(struct byte_reader *b, bool has_status, char *line, size_t n_line);
