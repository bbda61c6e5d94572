/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The problems of a cluster as JSON. For the errors of requests, see http_problem(). */

#include <jansson.h>

#include "base/problems.h"

static inline json_t *problems_to_json(const struct problem_list *l) {
        json_t *list = json_array();

        for (size_t i = 0; i < l->n; i++) {
                const struct problem *p = l->all + i;

                /* clang-format off */
                (void) json_array_append_new(list, json_pack(
                        "{ss ss so? so? ss ss}",
                        "code", p->type.code,
                        "severity", problem_severity_name(p->type.severity),
                        "node", p->node_id != 0 ? json_integer((json_int_t) p->node_id) : NULL,
                        "shard", p->shard != PROBLEM_NO_SHARD ? json_integer((json_int_t) p->shard) : NULL,
                        "text", p->text,
                        "action", p->type.action));
                /* clang-format on */
        }
        return list;
}
