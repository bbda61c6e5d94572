/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/groups/groups-ordered.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/map.h"
#include "base/text/parse.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/survey.h"

/* One fact about a group and a topic: a subscription, an owned partition or a committed offset. The
 * strings are copies, because each call on the client ends the previous result. */
struct fact {
        char *group, *topic;
        char *member;       /* NULL: a committed offset */
        uint32_t partition; /* DRMQ_PARTITION_ANY: a subscription */
        bool is_revoked;
        bool is_unknown;             /* the lag cannot be determined */
        uint64_t offset, end_offset; /* of an owned partition: its first and its next offset */
        uint64_t lag;                /* of an owned partition: 0 if it has a committed offset */
        struct drmq_backlog backlog; /* only in the list of backlogs; its strings are invalid */
};

struct facts {
        struct fact *all;
        size_t n, n_allocated;
};

static void facts_done(struct facts *fs) {
        for (size_t i = 0; i < fs->n; i++) {
                mem_free(fs->all[i].group);
                mem_free(fs->all[i].topic);
                mem_free(fs->all[i].member);
        }
        mem_free(fs->all);
}

static int facts_add(
        struct facts *fs, const char *group, const char *topic, const char *member, struct fact f) {
        if (!grow(fs->all, fs->n_allocated, fs->n + 1))
                return log_oom();
        f.group = mem_strdup(group);
        f.topic = mem_strdup(topic);
        f.member = member ? mem_strdup(member) : NULL;
        fs->all[fs->n++] = f;
        return f.group && f.topic && (f.member || !member) ? 0 : log_oom();
}

static int add_members(struct facts *fs, const struct drmq_ordered_member *ms, size_t n) {
        int r = 0;

        for (const struct drmq_ordered_member *m = ms; m < ms + n; m++) {
                for (size_t i = 0; r >= 0 && i < m->n_topics; i++)
                        r = facts_add(fs,
                                      m->group,
                                      m->topics[i],
                                      m->member,
                                      (struct fact){ .partition = DRMQ_PARTITION_ANY });
                for (size_t i = 0; r >= 0 && i < m->n_partitions; i++)
                        r = facts_add(fs,
                                      m->group,
                                      m->partitions[i].topic,
                                      m->member,
                                      (struct fact){ .partition = m->partitions[i].partition,
                                                     .is_revoked = m->partitions[i].is_revoked });
        }
        return r;
}

/* The committed offset of a partition sorts before its owner. */
static int fact_compare(const void *a, const void *b) {
        const struct fact *x = a, *y = b;

        return strcmp(x->group, y->group) ?: strcmp(x->topic, y->topic) ?:
                CMP(x->partition, y->partition) ?: CMP(x->member != NULL, y->member != NULL);
}

static bool is_same_topic(const struct fact *a, const struct fact *b) {
        return streq(a->group, b->group) && streq(a->topic, b->topic);
}

/* The committed offset of the partition that a fact is about; NULL if there is none. */
static const struct fact *committed(const struct facts *fs, const struct fact *f) {
        if (!f->member)
                return f;
        return f > fs->all && is_same_topic(f, f - 1) && !f[-1].member &&
                               f[-1].partition == f->partition
                       ? f - 1
                       : NULL;
}

/* Adds the committed offsets. @unavailable receives one fact for each topic that the survey does not know. */
static int
add_survey(struct facts *fs, struct facts *unavailable, const struct drmq_groups_survey *s) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < s->n_positions; i++)
                r = facts_add(fs,
                              s->positions[i].group,
                              s->positions[i].topic,
                              NULL,
                              (struct fact){ .partition = s->positions[i].partition,
                                             .offset = s->positions[i].offset,
                                             .end_offset = s->positions[i].end_offset,
                                             .lag = s->lags[i] });
        for (size_t i = 0; r >= 0 && i < s->n_unavailable_topics; i++)
                r = facts_add(unavailable, "", s->unavailable_topics[i], NULL, (struct fact){});
        return r;
}

static int topic_compare(const void *topic, const void *fact) {
        return strcmp(topic, ((const struct fact *) fact)->topic);
}

/* Sorts the facts, and finds the lag of owned partitions that have no committed offset. */
static int facts_complete(const struct view *v, struct facts *fs, const struct facts *unavailable) {
        const struct drmq_topic_usage *u = NULL;
        size_t n;
        int r;

        if (fs->n == 0)
                return 0;
        qsort(fs->all, fs->n, sizeof(struct fact), fact_compare);

        for (struct fact *f = fs->all; f < fs->all + fs->n; f++) {
                f->is_unknown = unavailable->n > 0 && bsearch(f->topic,
                                                              unavailable->all,
                                                              unavailable->n,
                                                              sizeof(*f),
                                                              topic_compare);
                if (f->is_unknown || f->partition == DRMQ_PARTITION_ANY || committed(fs, f))
                        continue;
                r = u && streq(u->topic->name, f->topic)
                            ? 0
                            : drmq_topics_usage(v->client, f->topic, &u, &n);
                if (r < 0 && r != -ENOENT)
                        return connect_error(v->client, r, "Cannot describe %s", f->topic);
                if (r < 0)
                        u = NULL;
                else if (f->partition < u->topic->n_partitions) {
                        f->offset = u->topic->partitions[f->partition].first_offset;
                        f->end_offset = u->topic->partitions[f->partition].next_offset;
                        f->lag = u->partitions[f->partition].n_messages;
                }
        }
        return 0;
}

/* Return: 0; 1 if shard 0, which knows the members, is unavailable; negative errno, logged. */
static int add_all_members(const struct view *v, struct facts *fs) {
        const struct drmq_ordered_member *ms;
        size_t n;
        int r;

        (void) drmq_client_set_timeout(v->client, MIN(v->timeout_usec, SURVEY_WAIT_USEC));
        r = drmq_ordered_members(v->client, /* group= */ NULL, &ms, &n);
        if (r >= 0)
                r = add_members(fs, ms, n);
        else if (error_is_unavailable(r)) {
                log_warning(
                        "The list is incomplete: shard 0 has no leader or does not respond, so the members of ordered groups are unknown");
                r = 1;
        } else
                r = connect_error(v->client, r, "Cannot list ordered groups");
        (void) drmq_client_set_timeout(v->client, v->timeout_usec);
        return r;
}

void output_due(struct output *o, const struct drmq_backlog *b) {
        output_number_if_known(o, b->is_known, b->n_due);
        output_number_if_known(o, b->is_known, b->oldest_due_usec / USEC_PER_SEC * USEC_PER_SEC);
}

static int add_backlogs(struct facts *fs, const struct drmq_groups_survey *survey) {
        const struct drmq_backlog *all;
        size_t n;
        int r = drmq_groups_survey_backlogs(survey, &all, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                r = facts_add(
                        fs, all[i].group, all[i].topic, NULL, (struct fact){ .backlog = all[i] });
        return r;
}

static void
output_due_of(struct output *o, const struct facts *backlogs, const struct fact *f, uint64_t lag) {
        const struct fact key = { .group = f->group, .topic = f->topic };
        const struct fact *found =
                backlogs->n > 0
                        ? bsearch(&key, backlogs->all, backlogs->n, sizeof(key), fact_compare)
                        : NULL;

        output_due(o,
                   found ? &found->backlog
                         : &(struct drmq_backlog){ .is_known = !f->is_unknown && lag == 0 });
}

int offset_groups_list(const struct view *v,
                       const struct drmq_groups_survey *survey,
                       struct output *o) {
        _cleanup_(facts_done) struct facts fs = {}, unavailable = {}, backlogs = {};
        bool lacks_members;
        int r;

        r = add_survey(&fs, &unavailable, survey);
        if (r >= 0)
                r = add_backlogs(&backlogs, survey);
        if (r >= 0)
                r = add_all_members(v, &fs);
        lacks_members = r > 0;
        if (r >= 0)
                r = facts_complete(v, &fs, &unavailable);

        for (size_t i = 0, next = 0; r >= 0 && i < fs.n; i = next) {
                uint64_t n_left = 0, n_members = 0;

                for (; next < fs.n && is_same_topic(fs.all + i, fs.all + next); next++) {
                        n_left += fs.all[next].lag;
                        n_members += fs.all[next].partition == DRMQ_PARTITION_ANY;
                }
                output_text(o, fs.all[i].group);
                output_text(o, fs.all[i].topic);
                output_text(o, n_members > 0 ? "ordered" : "single");
                if (n_members > 0)
                        output_number(o, n_members);
                else if (lacks_members)
                        output_unknown(o);
                else
                        output_none(o);
                output_number_if_known(o, !fs.all[i].is_unknown, n_left);
                for (unsigned k = 0; k < 5; k++) /* these columns are about leases */
                        output_none(o);
                output_due_of(o, &backlogs, fs.all + i, n_left);
                output_none(o);
        }
        return r < 0 ? r : lacks_members;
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

static struct output *partition_rows(const struct facts *fs) {
        static const struct output_column columns[] = {
                { "TOPIC", "topic", OUTPUT_TEXT },
                { "PARTITION", "partition", OUTPUT_NUMBER },
                { "LAG", "lag", OUTPUT_NUMBER },
                { "COMMITTED", "position", OUTPUT_NUMBER },
                { "END", "end_offset", OUTPUT_NUMBER },
                { "OWNER", "owner", OUTPUT_TEXT },
                { "REVOKED", "revoked", OUTPUT_YES_NO },
        };
        struct output *o;

        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, &o) < 0)
                return NULL;
        for (size_t i = 0; i < fs->n; i++) {
                const struct fact *f = fs->all + i, *position = committed(fs, f);

                if (f->partition == DRMQ_PARTITION_ANY ||
                    (i + 1 < fs->n && committed(fs, f + 1) == f))
                        continue;
                output_text(o, f->topic);
                output_number(o, f->partition);
                output_number(o, (position ?: f)->lag);
                if (position)
                        output_number(o, position->offset);
                else
                        output_none(o);
                output_number(o, (position ?: f)->end_offset);
                output_text(o, f->member);
                output_number(o, f->is_revoked);
        }
        return o;
}

int ordered_group_describe(const struct view *v, const char *group) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Kind", "kind", OUTPUT_TEXT },
                { "Generation", "generation", OUTPUT_NUMBER },
                { "Members", "members", OUTPUT_NUMBER },
                { "Lag", "lag", OUTPUT_NUMBER },
                { "Positions", "positions", OUTPUT_LIST },
                { "Members", "member_list", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL, *members = NULL;
        _cleanup_(facts_done) struct facts fs = {}, unavailable = {};
        const struct drmq_groups_survey *survey;
        const struct drmq_ordered_member *ms;
        uint64_t generation, n_left = 0;
        size_t n = 0;
        int r;

        r = wide_name_is_valid(group) ? drmq_ordered_members(v->client, group, &ms, &n) : 0;
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe group %s", group);
        if (n == 0)
                return 0;
        generation = ms->generation;
        members = member_rows(ms, n);
        r = add_members(&fs, ms, n);
        if (r < 0)
                return r;
        r = drmq_groups_survey(v->client, group, /* wait_usec= */ 0, &survey);
        if (r < 0)
                return connect_error(v->client, r, "Cannot list committed offsets");
        r = add_survey(&fs, &unavailable, survey);
        if (r >= 0)
                r = facts_complete(v, &fs, &unavailable);
        if (r < 0)
                return r;
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();

        for (size_t i = 0; i < fs.n; i++)
                n_left += fs.all[i].lag;
        output_text(o, group);
        output_text(o, "ordered");
        output_number(o, generation);
        output_number(o, n);
        output_number(o, n_left);
        output_list(o, partition_rows(&fs));
        output_list(o, TAKE_PTR(members));
        r = view_show(v, o);
        return r < 0 ? r : 1;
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
