/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Adds up the rows of the shards' responses for each group and topic. Functions return 0 or an error of libdrmq. */

#include "api/groups/overview.h"
#include "base/map.h"
#include "proto/drmq.pb-c.h"

struct summaries {
        drmq_client *client;
        struct map by_names;
};

/* The topic of a row. Its name must last as long as the result. */
struct summary_topic {
        const char *name;
        uint32_t n_partitions;
};

void summaries_init(struct summaries *s, drmq_client *c);
void summaries_done(struct summaries *s);

static inline uint64_t group_status_lag(const Drmq__Proto__GroupStatus *m) {
        return m->end_offset - m->first_offset - m->n_done - m->n_gone;
}

static inline uint64_t group_position_lag(const Drmq__Proto__GroupPosition *m) {
        return m->end_offset - MIN(m->offset + m->n_gone, m->end_offset);
}

int summaries_add_queue(struct summaries *s,
                        struct summary_topic topic,
                        const Drmq__Proto__GroupsResponse *response,
                        const Drmq__Proto__GroupStatus *m);
int summaries_add_position(struct summaries *s,
                           const char *topic,
                           const Drmq__Proto__GroupPosition *m);
int summaries_add_member(struct summaries *s, const struct drmq_ordered_member *m);

/* Sets the summaries and the total of @o. @unavailable_topics is sorted. */
int summaries_finish(struct summaries *s,
                     const char *const *unavailable_topics,
                     size_t n_unavailable,
                     bool with_assumed,
                     struct group_overview *o);
/* Returns NULL if @o has no such summary. */
const struct group_summary *
summaries_find(const struct group_overview *o, const char *group, const char *topic);

/* Like drmq_ordered_members(), but the client's earlier results stay valid. */
int client_add_ordered_members(drmq_client *c,
                               const char *group,
                               const struct drmq_ordered_member **ret,
                               size_t *ret_n);
