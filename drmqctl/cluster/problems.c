/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/cluster/problems.h"

#include <jansson.h>
#include <stdio.h>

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

/* Names the queues with jobs that are not among the topics that are @read. */
static int name_unjoined(drmq_client *c, const json_t *read, size_t *n_named) {
        const struct drmq_topic_usage *topics;
        size_t n;
        const int r = drmq_topics_usage(c, /* name= */ NULL, &topics, &n);

        for (size_t i = 0; r >= 0 && i < n; i++) {
                const char *name = topics[i].topic->name;

                if (topics[i].settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_ACKED &&
                    topics[i].n_messages > 0 && !companion_origin(name) &&
                    !json_object_get(read, name) && (*n_named)++ < NAMED_MAX)
                        log_notice("Queue %s has jobs, and no worker has joined it", name);
        }
        return r;
}

void problems_name_unserved(drmq_client *c) {
        const struct drmq_group_info *named = NULL;
        json_auto_t *read = json_object();
        const struct drmq_groups_survey *s;
        size_t n_named = 0;
        const int r = drmq_groups_survey(c, /* group= */ NULL, /* wait_usec= */ 0, &s);

        for (size_t i = 0; r >= 0 && i < s->n_positions; i++)
                (void) json_object_set_new(read, s->positions[i].topic, json_true());
        for (size_t i = 0; r >= 0 && i < s->n_queues; i++) {
                const struct drmq_group_info *g = s->queues + i;

                (void) json_object_set_new(read, g->topic, json_true());
                if (g->n_members_all > 0 || g->n_left <= g->n_delayed ||
                    companion_origin(g->topic) ||
                    (named && streq(named->group, g->group) && streq(named->topic, g->topic)))
                        continue;
                named = g;
                if (n_named++ < NAMED_MAX)
                        log_notice("Group %s holds jobs of %s, and has no workers",
                                   g->group,
                                   g->topic);
        }
        if (r < 0 || name_unjoined(c, read, &n_named) < 0)
                log_warning("Cannot list the groups that nobody serves: %s", drmq_client_error(c));
        if (n_named > NAMED_MAX)
                log_notice("There are %zu more; see drmqctl groups", n_named - NAMED_MAX);
}
