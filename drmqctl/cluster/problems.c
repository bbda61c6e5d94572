/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/cluster/problems.h"

#include <jansson.h>
#include <stdio.h>

#include "api/queues.h"
#include "base/companions.h"
#include "base/logging.h"

#define NAMED_MAX 20u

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

void problems_name_unserved(drmq_client *c) {
        const struct drmq_group_info *groups, *named = NULL;
        json_auto_t *queues = json_object();
        const struct queue_info *topics;
        size_t n = 0, n_named = 0;
        const int r = client_queues_list(c, &topics, &n);

        for (size_t i = 0; i < n; i++)
                if (topics[i].settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED &&
                    !companion_origin(topics[i].topic->name))
                        (void) json_object_set_new(queues, topics[i].topic->name, json_true());
        if (r < 0 ||
            drmq_groups(c, /* group= */ NULL, /* with_members= */ false, &groups, &n) < 0) {
                log_warning("Cannot list the groups that nobody serves: %s", drmq_client_error(c));
                return;
        }
        for (const struct drmq_group_info *g = groups; g < groups + n; g++) {
                if (g->n_members_all > 0 || g->n_left <= g->n_delayed ||
                    !json_object_get(queues, g->topic) ||
                    (named && streq(named->group, g->group) && streq(named->topic, g->topic)))
                        continue;
                named = g;
                if (n_named++ < NAMED_MAX)
                        log_notice("Group %s holds jobs of %s, and has no workers",
                                   g->group,
                                   g->topic);
        }
        if (n_named > NAMED_MAX)
                log_notice("There are %zu more; see drmqctl groups", n_named - NAMED_MAX);
}
