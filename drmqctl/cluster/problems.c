/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/cluster/problems.h"

#include <stdio.h>

bool problems_state(const struct problem_list *l, char *dest, size_t n_dest) {
        const char *state = problem_list_is_healthy(l)            ? "healthy"
                            : l->severity == SEVERITY_UNAVAILABLE ? "no quorum: "
                                                                  : "degraded: ";
        const size_t n = (size_t) snprintf(dest, n_dest, "%s", state);

        /* Scripts compare the state with "healthy", so notices are not appended to it. */
        return problem_list_is_healthy(l) || problem_list_format(l, dest + n, n_dest - n);
}

struct output *problems_rows(const struct problem_list *l) {
        static const struct output_column columns[] = {
                { NULL, "code", OUTPUT_TEXT },   { NULL, "severity", OUTPUT_TEXT },
                { NULL, "node", OUTPUT_NUMBER }, { NULL, "shard", OUTPUT_NUMBER },
                { NULL, "text", OUTPUT_TEXT },   { NULL, "action", OUTPUT_TEXT },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < l->n; i++) {
                const struct problem *p = l->all + i;

                output_text(o, p->type.code);
                output_text(o, problem_severity_name(p->type.severity));
                if (p->node_id != 0)
                        output_number(o, p->node_id);
                else
                        output_none(o);
                if (p->shard != PROBLEM_NO_SHARD)
                        output_number(o, p->shard);
                else
                        output_none(o);
                output_text(o, p->text);
                output_text(o, p->type.action);
        }
        return o;
}
