/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The routes that list and describe consumer groups. A group reads each of its topics in one of two ways: with
 * leases, or by committing offsets. The members of an ordered group commit offsets too.
 */

#include <inttypes.h>

#include "api/jobs/unjoined.h"
#include "base/text/job-result.h"
#include "base/text/job-step.h"
#include "base/text/parse.h"
#include "cli/survey.h"

#include "drmq-gateway/server/areas.h"

#define LEASES_PER_PARTITION 50u
#define LEASES_MAX 1000u

static json_t *number(uint64_t value) {
        return json_integer((json_int_t) value);
}

/* Member ids have 63 bits, which is more than JavaScript's numbers hold. */
static json_t *member_id(uint64_t id) {
        return json_sprintf("%016" PRIx64, id);
}

/* Takes @value. Sets *@r if memory has run out. */
static void set(json_t *object, const char *key, json_t *value, int *r) {
        if (json_object_set_new(object, key, value) < 0)
                *r = -ENOMEM;
}

static void append(json_t *array, json_t *value, int *r) {
        if (json_array_append_new(array, value) < 0)
                *r = -ENOMEM;
}

static uint64_t get(const json_t *object, const char *key) {
        return (uint64_t) json_integer_value(json_object_get(object, key));
}

static void add(json_t *object, const char *key, uint64_t value, int *r) {
        set(object, key, number(get(object, key) + value), r);
}

static int reply(struct http_request *q, json_t *json, int r) {
        if (r >= 0)
                return http_reply_json(q, 200, json);
        json_decref(json);
        return r == -ENOMEM ? http_reply_json(q, 200, NULL) : r;
}

/* ---- Partitions that are assigned and have no committed offset ---- */

/* Their messages count as lag too. They are collected in nested objects: group, topic, partition number. */

static json_t *child(json_t *object, const char *key, int *r) {
        if (!json_object_get(object, key))
                set(object, key, json_object(), r);
        return json_object_get(object, key);
}

struct number_key {
        char text[12];
};

static const char *key_of(struct number_key *key, uint32_t partition) {
        (void) snprintf(key->text, sizeof(key->text), "%" PRIu32, partition);
        return key->text;
}

static void note_assigned(json_t *uncommitted, const struct drmq_ordered_member *m, int *r) {
        struct number_key key;

        for (size_t i = 0; i < m->n_partitions; i++)
                set(child(child(uncommitted, m->group, r), m->partitions[i].topic, r),
                    key_of(&key, m->partitions[i].partition),
                    json_true(),
                    r);
}

static void note_committed(json_t *uncommitted, const struct drmq_group_position *p) {
        struct number_key key;

        (void) json_object_del(json_object_get(json_object_get(uncommitted, p->group), p->topic),
                               key_of(&key, p->partition));
}

static json_t *partition_json(const char *topic, uint32_t partition, const char *kind) {
        return json_pack(
                "{sssIss}", "topic", topic, "partition", (json_int_t) partition, "kind", kind);
}

/* Adds to the lag of @json, and to its partitions if it lists them. */
static void
add_position(json_t *json, const struct drmq_group_position *position, uint64_t lag, int *r) {
        json_t *list = json_object_get(json, "partitions"), *p;

        add(json, "lag", lag, r);
        if (!list)
                return;
        p = partition_json(position->topic, position->partition, "offsets");
        set(p, "offset", number(position->offset), r);
        set(p, "end_offset", number(position->end_offset), r);
        set(p, "lag", number(lag), r);
        append(list, p, r);
}

static int add_uncommitted(drmq_client *c, const char *topic, const json_t *numbers, json_t *json) {
        const struct drmq_topic_usage *u;
        struct number_key key;
        size_t n;
        int r;

        if (json_object_size(numbers) == 0)
                return 0;
        r = drmq_topics_usage(c, topic, &u, &n);
        for (size_t i = 0; r >= 0 && i < u->topic->n_partitions; i++) {
                const struct drmq_partition_info *p = u->topic->partitions + i;

                if (json_object_get(numbers, key_of(&key, p->number)))
                        add_position(json,
                                     &(struct drmq_group_position){
                                             .topic = topic,
                                             .partition = p->number,
                                             .offset = p->first_offset,
                                             .end_offset = p->next_offset,
                                     },
                                     u->partitions[i].n_messages,
                                     &r);
        }
        return r == -ENOENT ? 0 : r;
}

/* ---- All groups ---- */

/* Returns the row of a group and topic in @rows, an object. NULL if out of memory. */
static json_t *row_of(json_t *rows, const char *group, const char *topic, const char *kind) {
        char key[512];
        json_t *row;

        (void) snprintf(key, sizeof(key), "%s/%s", group, topic);
        row = json_object_get(rows, key);
        if (row)
                return row;
        row = json_pack("{sssssssisisb}",
                        "group",
                        group,
                        "topic",
                        topic,
                        "kind",
                        kind,
                        "lag",
                        0,
                        "members",
                        0,
                        "paused",
                        0);
        return json_object_set_new(rows, key, row) < 0 ? NULL : row;
}

/* Adds a warning to @json if queue @i needs one. */
static void warn_of_unjoined(json_t *json, const struct drmq_groups_survey *s, size_t i, int *r) {
        const size_t n = survey_n_unjoined(s, i);

        if (n > 0)
                set(json,
                    "warning",
                    json_sprintf(UNJOINED_WARNING ".", s->queues[i].group, n, s->queues[i].topic),
                    r);
}

static int sum_queues(const struct drmq_groups_survey *s, json_t *rows) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < s->n_queues; i++) {
                const struct drmq_group_info *g = s->queues + i;
                json_t *row = row_of(rows, g->group, g->topic, "queue");

                add(row, "lag", g->n_left, &r);
                add(row, "leased", g->n_leased, &r);
                add(row, "delayed", g->n_delayed, &r);
                add(row, "acknowledged", g->n_acked, &r);
                add(row, "dead", g->n_dead, &r);
                set(row, "members", number(MAX(get(row, "members"), g->n_members_all)), &r);
                if (g->is_paused)
                        set(row, "paused", json_true(), &r);
                warn_of_unjoined(row, s, i, &r);
        }
        return r;
}

static int sum_offsets(const struct drmq_groups_survey *s, json_t *rows, json_t *committed) {
        struct number_key key;
        int r = 0;

        for (size_t i = 0; r >= 0 && i < s->n_positions; i++) {
                const struct drmq_group_position *p = s->positions + i;

                add_position(row_of(rows, p->group, p->topic, "offsets"), p, s->lags[i], &r);
                set(child(child(committed, p->group, &r), p->topic, &r),
                    key_of(&key, p->partition),
                    json_true(),
                    &r);
        }
        return r;
}

static int sum_ordered(drmq_client *c, json_t *rows, json_t *uncommitted) {
        const struct drmq_ordered_member *members;
        size_t n;
        int r;

        r = drmq_ordered_members(c, NULL, &members, &n);
        for (size_t i = 0; r >= 0 && i < n; i++) {
                for (size_t k = 0; k < members[i].n_topics; k++) {
                        json_t *row =
                                row_of(rows, members[i].group, members[i].topics[k], "ordered");

                        add(row, "members", 1, &r);
                        if (!json_object_get(row, "leased"))
                                set(row, "kind", json_string("ordered"), &r);
                }
                note_assigned(uncommitted, members + i, &r);
        }
        return r;
}

/* The state of a list while it is built. The last three are objects whose values do not matter. */
struct listing {
        json_t *rows, *unavailable_shards;
        json_t *backlogs; /* by group and topic: more fields for the rows */
        json_t *unavailable_topics, *committed, *uncommitted;
};

static void listing_done(struct listing *l) {
        json_decref(l->rows);
        json_decref(l->backlogs);
        json_decref(l->unavailable_shards);
        json_decref(l->unavailable_topics);
        json_decref(l->committed);
        json_decref(l->uncommitted);
}

static void set_backlog(json_t *row, const struct drmq_backlog *b, int *r) {
        set(row, "due", b->is_known ? number(b->n_due) : json_null(), r);
        set(row,
            "oldest_due_ms",
            b->is_known ? number(b->oldest_due_usec / USEC_PER_MSEC) : json_null(),
            r);
        set(row, "retrying", b->is_known ? number(b->n_retrying) : json_null(), r);
}

static int note_backlogs(const struct drmq_groups_survey *s, json_t *backlogs) {
        const struct drmq_backlog *all;
        size_t n;
        int r = drmq_groups_survey_backlogs(s, &all, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                set_backlog(
                        child(child(backlogs, all[i].group, &r), all[i].topic, &r), all + i, &r);
        return r;
}

static int sum_survey(drmq_client *c, struct listing *l) {
        const struct drmq_groups_survey *s;
        int r;

        r = drmq_groups_survey(c, NULL, SURVEY_WAIT_USEC, &s);
        if (r < 0)
                return r;
        for (size_t i = 0; i < s->n_unavailable_shards; i++)
                append(l->unavailable_shards, number(s->unavailable_shards[i]), &r);
        for (size_t i = 0; i < s->n_unavailable_topics; i++)
                set(l->unavailable_topics, s->unavailable_topics[i], json_true(), &r);
        if (r >= 0)
                r = note_backlogs(s, l->backlogs);
        if (r >= 0)
                r = sum_queues(s, l->rows);
        return r < 0 ? r : sum_offsets(s, l->rows, l->committed);
}

static int complete_row(drmq_client *c, const struct listing *l, json_t *row) {
        static const char *const sums[] = { "lag", "leased", "delayed", "acknowledged", "dead" };
        const char *group = json_string_value(json_object_get(row, "group"));
        const char *topic = json_string_value(json_object_get(row, "topic"));
        json_t *numbers = json_object_get(json_object_get(l->uncommitted, group), topic), *value;
        json_t *backlog = json_object_get(json_object_get(l->backlogs, group), topic);
        const char *key;
        int r = 0;

        set_backlog(row,
                    &(struct drmq_backlog){
                            .is_known = !json_object_get(l->unavailable_topics, topic) },
                    &r);
        if (r < 0 || (backlog && json_object_update(row, backlog) < 0))
                return -ENOMEM;
        if (json_object_get(l->unavailable_topics, topic)) {
                for (size_t i = 0; i < ELEMENTSOF(sums); i++)
                        if (json_object_get(row, sums[i]))
                                set(row, sums[i], json_null(), &r);
                return r;
        }
        json_object_foreach(json_object_get(json_object_get(l->committed, group), topic),
                            key,
                            value) json_object_del(numbers, key);
        return add_uncommitted(c, topic, numbers, row);
}

static int list_groups(struct http_request *q, drmq_client *c) {
        _cleanup_(listing_done) struct listing l = {
                json_object(), json_array(),  json_object(),
                json_object(), json_object(), json_object(),
        };
        json_t *list, *row;
        const char *key;
        int r;

        r = http_query_allow(q, "all") ?: http_check_all(q);
        if (r < 0)
                return r;
        list = json_array();
        r = sum_survey(c, &l);
        if (r >= 0)
                r = sum_ordered(c, l.rows, l.uncommitted);
        json_object_foreach(l.rows, key, row) {
                const char *topic = json_string_value(json_object_get(row, "topic")) ?: "";

                if (step_origin(topic) && !http_lists_topic(q, topic))
                        continue;
                if (r >= 0)
                        r = complete_row(c, &l, row);
                append(list, json_incref(row), &r);
        }
        return reply(
                q,
                json_pack("{sosO}", "groups", list, "unavailable_shards", l.unavailable_shards),
                r);
}

/* ---- One group ---- */

static json_t *queue_json(const struct drmq_group_info *g, int *r) {
        json_t *p = partition_json(g->topic, g->partition, "queue");

        set(p, "offset", number(g->first_offset), r);
        set(p, "end_offset", number(g->end_offset), r);
        set(p, "lag", number(g->n_left), r);
        set(p, "leased", number(g->n_leased), r);
        set(p, "waiting", number(g->n_waiting), r);
        set(p, "delayed", number(g->n_delayed), r);
        set(p, "acknowledged", number(g->n_acked), r);
        set(p, "redelivered", number(g->n_redelivered), r);
        set(p, "dead", number(g->n_dead), r);
        set(p, "expired", number(g->n_expired), r);
        set(p, "lease_ms", number(g->lease_usec / USEC_PER_MSEC), r);
        set(p, "tries", number(g->n_tries), r);
        set(p, "paused", json_boolean(g->is_paused), r);
        if (g->is_paused)
                set(p, "pause_reason", json_lossy_string(g->why_paused), r);
        return p;
}

/* A member appears in each partition. @by_id collects them. */
static void add_queue_member(json_t *by_id, const struct drmq_group_member *m, int *r) {
        json_t *member;
        char key[24];

        (void) snprintf(key, sizeof(key), "%" PRIu64, m->member);
        if (!json_object_get(by_id, key))
                set(by_id,
                    key,
                    json_pack("{sososssb}",
                              "id",
                              member_id(m->member),
                              "name",
                              json_lossy_string(m->name),
                              "kind",
                              "queue",
                              "connected",
                              0),
                    r);
        member = json_object_get(by_id, key);
        add(member, "leased", m->n_leased, r);
        set(member, "window", number(MAX(get(member, "window"), m->window)), r);
        if (m->is_connected)
                set(member, "connected", json_true(), r);
}

/* Return: the number of partitions that the group reads with leases; negative errno. */
static int describe_queues(drmq_client *c, const char *group, json_t *json) {
        const struct drmq_group_info *infos;
        json_t *by_id, *member;
        const char *key;
        size_t n;
        int r;

        r = drmq_groups(c, group, /* with_members= */ true, &infos, &n);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        by_id = json_object();
        for (size_t i = 0; i < n; i++) {
                append(json_object_get(json, "partitions"), queue_json(infos + i, &r), &r);
                add(json, "lag", infos[i].n_left, &r);
                for (size_t k = 0; k < infos[i].n_members; k++)
                        add_queue_member(by_id, infos[i].members + k, &r);
        }
        json_object_foreach(by_id, key, member)
                append(json_object_get(json, "members"), json_incref(member), &r);
        json_decref(by_id);
        return r < 0 ? r : (int) n;
}

static int describe_leases(drmq_client *c, const char *group, json_t *json) {
        const struct drmq_lease_info *leases;
        size_t n;
        int r;

        r = drmq_group_leases(c, group, LEASES_PER_PARTITION, &leases, &n);
        for (size_t i = 0; r >= 0 && i < MIN(n, LEASES_MAX); i++) {
                const struct drmq_lease_info *l = leases + i;
                json_t *lease = json_pack(
                        "{sssI}", "topic", l->topic, "partition", (json_int_t) l->partition);

                set(lease, "first_offset", number(l->first_offset), &r);
                set(lease, "last_offset", number(l->last_offset), &r);
                set(lease, "messages", number(l->n_messages), &r);
                set(lease, "member", member_id(l->member), &r);
                set(lease, "member_name", json_lossy_string(l->member_name), &r);
                set(lease, "delivery", number(l->n_deliveries), &r);
                set(lease, "failures", number(l->n_failures), &r);
                set(lease,
                    "left_ms",
                    l->has_deadline ? number(l->left_usec / USEC_PER_MSEC) : json_null(),
                    &r);
                append(json_object_get(json, "leases"), lease, &r);
        }
        return r;
}

static int describe_ordered(drmq_client *c, const char *group, json_t *json, json_t *uncommitted) {
        const struct drmq_ordered_member *members;
        size_t n;
        int r;

        r = drmq_ordered_members(c, group, &members, &n);
        for (size_t i = 0; r >= 0 && i < n; i++) {
                const struct drmq_ordered_member *m = members + i;
                json_t *member = json_pack("{sososs}",
                                           "id",
                                           json_lossy_string(m->member),
                                           "name",
                                           json_lossy_string(m->member),
                                           "kind",
                                           "ordered");
                json_t *assignment = json_array();

                for (size_t k = 0; k < m->n_partitions; k++)
                        append(assignment,
                               json_pack("{sssI}",
                                         "topic",
                                         m->partitions[k].topic,
                                         "partition",
                                         (json_int_t) m->partitions[k].partition),
                               &r);
                note_assigned(uncommitted, m, &r);
                set(member, "generation", number(m->generation), &r);
                set(member, "session_left_ms", number(m->left_usec / USEC_PER_MSEC), &r);
                set(member, "assignment", assignment, &r);
                append(json_object_get(json, "members"), member, &r);
        }
        return r;
}

static int describe_offsets(drmq_client *c, const char *group, json_t *json, json_t *uncommitted) {
        const struct drmq_groups_survey *s;
        const char *topic;
        json_t *numbers;
        int r;

        r = drmq_groups_survey(c, group, /* wait_usec= */ 0, &s);
        for (size_t i = 0; r >= 0 && i < s->n_queues; i++)
                warn_of_unjoined(json, s, i, &r);
        for (size_t i = 0; r >= 0 && i < s->n_positions; i++) {
                add_position(json, s->positions + i, s->lags[i], &r);
                note_committed(uncommitted, s->positions + i);
        }
        json_object_foreach(json_object_get(uncommitted, group), topic, numbers) {
                if (r >= 0)
                        r = add_uncommitted(c, topic, numbers, json);
        }
        return r;
}

/* An ordered group may have a name that a group with leases cannot have. */
static int describe_group(struct http_request *q, drmq_client *c) {
        const char *group = http_param(q, "consumer_group");
        json_auto_t *uncommitted = json_object();
        json_t *json;
        int r;

        r = http_query_allow(q, "");
        if (r < 0)
                return r;
        if (!wide_name_is_valid(group))
                return http_fail(q, 400, "The group name is not valid: " WIDE_NAME_RULE ".");
        json = json_pack(
                "{sssis[]s[]s[]}", "group", group, "lag", 0, "partitions", "members", "leases");
        r = group_name_is_valid(group) ? describe_queues(c, group, json) : 0;
        if (r > 0)
                r = describe_leases(c, group, json);
        if (r >= 0)
                r = describe_ordered(c, group, json, uncommitted);
        if (r >= 0)
                r = describe_offsets(c, group, json, uncommitted);
        if (r >= 0 && json &&
            json_array_size(json_object_get(json, "partitions")) +
                            json_array_size(json_object_get(json, "members")) ==
                    0) {
                json_decref(json);
                return http_fail(q, 404, "There is no group \"%s\".", group);
        }
        return reply(q, json, r);
}

static const struct route routes[] = {
        { "GET", "/consumer-groups", .work = list_groups },
        { "GET", "/consumer-groups/{consumer_group}", .work = describe_group },
        {},
};

const struct area group_status_area = { .routes = routes };
