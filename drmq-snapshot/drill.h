/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-snapshot/drill-node.h"
#include "drmq-snapshot/tool.h"

/* Runs a drill. If t->topic is set, it reads only that topic, and calls @use while the node runs, unless a part of the
 * topic is missing or unreadable. Both return what a verb returns. If @use returns EXIT_PARTLY, the report is still shown. */
int drill_with(char **sources,
               size_t n_sources,
               const struct tool *t,
               int (*use)(const struct drill_node *n, uint64_t n_messages, void *userdata),
               void *userdata);
