/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/groups/groups-ordered.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"

/* A partition that has an offset, an owner, or both. */
struct fact {
        const char *topic;
        uint32_t partition;
        const struct group_offset *offset; /* one of these two is set */
        const struct drmq_ordered_member *owner;
        bool is_revoked;
};

static int place_compare(const struct fact *x, const struct fact *y) {
        return strcmp(x->topic, y->topic) ?: CMP(x->partition, y->partition);
}

/* The offset of a partition sorts before its owner. */
static int fact_compare(const void *a, const void *b) {
        const struct fact *x = a, *y = b;

        return place_compare(x, y) ?: CMP(x->owner != NULL, y->owner != NULL);
}

/* Returns a new, sorted list, or NULL without memory. */
static struct fact *list_facts(const struct group_overview *g, size_t *ret_n) {
        size_t n = g->n_offsets;
        struct fact *all;

        for (size_t i = 0; i < g->n_members; i++)
                n += g->members[i].n_partitions;
        all = new(struct fact, n + 1);
        if (!all)
                return NULL;
        n = 0;
        for (const struct group_offset *p = g->offsets; p < g->offsets + g->n_offsets; p++)
                all[n++] = (struct fact){ p->position.topic, p->position.partition, .offset = p };
        for (const struct drmq_ordered_member *m = g->members; m < g->members + g->n_members; m++)
                for (size_t i = 0; i < m->n_partitions; i++)
                        all[n++] = (struct fact){ m->partitions[i].topic,
                                                  m->partitions[i].partition,
                                                  .owner = m,
                                                  .is_revoked = m->partitions[i].is_revoked };
        qsort(all, n, sizeof(*all), fact_compare);
        *ret_n = n;
        return all;
}

static struct output *member_rows(const struct drmq_ordered_member *ms, size_t n) {
        static const struct output_column columns[] = {
                { "MEMBER", "name", OUTPUT_TEXT },
                { "TOPICS", "topics", OUTPUT_TEXT },
                { "PARTITIONS", "partitions", OUTPUT_NUMBER },
                { "PENDING", "pending", OUTPUT_NUMBER },
                { "SESSION", "session_usec", OUTPUT_DURATION },
                { "EXPIRES IN", "left_usec", OUTPUT_DURATION },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (const struct drmq_ordered_member *m = ms; m < ms + n; m++) {
                _cleanup_(mem_freep) char *topics = NULL;

                for (size_t i = 0; i < m->n_topics; i++) {
                        char *more = mem_asprintf(
                                "%s%s%s", topics ?: "", i > 0 ? "," : "", m->topics[i]);

                        if (!more)
                                return NULL;
                        mem_free(topics);
                        topics = more;
                }
                output_text(o, m->member);
                output_text(o, topics);
                output_number(o, m->n_partitions);
                output_number(o, m->n_pending);
                output_number(o, m->session_usec);
                output_number(o, m->left_usec);
        }
        return TAKE_PTR(o);
}

static struct output *partition_rows(const struct group_overview *g) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "COMMITTED", "position", OUTPUT_NUMBER },
                { "END", "end_offset", OUTPUT_NUMBER },
                { "OWNER", "owner", OUTPUT_TEXT },
                { "REVOKED", "revoked", OUTPUT_YES_NO },
        };
        size_t n = 0;
        _cleanup_(mem_freep) struct fact *all = list_facts(g, &n);
        struct output *o;

        if (!all || output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (const struct fact *f = all; f < all + n; f++) {
                /* A partition that has never had a message has only an owner. */
                const struct group_offset *p = f->offset ?: &(const struct group_offset){};

                if (f + 1 < all + n && place_compare(f, f + 1) == 0)
                        f++;
                output_text(o, f->topic);
                output_number(o, f->partition);
                output_number(o, p->lag);
                if (p->is_committed)
                        output_number(o, p->position.offset);
                else
                        output_none(o);
                output_number(o, p->position.end_offset);
                output_text(o, f->owner ? f->owner->member : NULL);
                output_number(o, f->is_revoked);
        }
        return o;
}

int ordered_group_describe(const struct view *v,
                           const char *group,
                           const struct group_overview *g) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Kind", "kind", OUTPUT_TEXT },
                { "Generation", "generation", OUTPUT_NUMBER },
                { "Members", "members", OUTPUT_NUMBER },
                { "Lag", "lag", OUTPUT_NUMBER },
                { "Positions", "positions", OUTPUT_LIST },
                { "Members", "member_list", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_text(o, group);
        output_text(o, "ordered");
        output_number(o, g->members->generation);
        output_number(o, g->total.n_members);
        output_number(o, g->total.lag);
        output_list(o, partition_rows(g));
        output_list(o, member_rows(g->members, g->n_members));
        return view_show(v, o);
}

int ordered_group_check_empty(const struct view *v,
                              const char *verb,
                              const char *group,
                              const char *topic) {
        const struct drmq_ordered_member *ms;
        size_t n = 0;
        int r;

        r = wide_name_is_valid(group) ? drmq_ordered_members(v->client, group, &ms, &n) : 0;
        if (r < 0)
                return connect_error(v->client, r, "Cannot %s group %s", verb, group);
        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < ms[i].n_topics; k++)
                        if (!topic || streq(topic, ms[i].topics[k])) {
                                log_error("Cannot %s group %s: it is an ordered group with members "
                                          "(%s); stop them first",
                                          verb,
                                          group,
                                          ms[i].member);
                                return EXIT_FAILED;
                        }
        return 0;
}
