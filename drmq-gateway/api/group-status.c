/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The routes that list and describe consumer groups. A group reads each of its topics in one of two ways: with
 * leases, or by committing offsets. The members of an ordered group commit offsets too.
 */

#include <inttypes.h>

#include "api/groups/overview.h"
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

static void set_warning(json_t *json, const struct group_summary *s, int *r) {
        if (s->n_unjoined > 0)
                set(json,
                    "warning",
                    json_sprintf(UNJOINED_WARNING ".", s->group, s->n_unjoined, s->topic),
                    r);
}

/* ---- All groups ---- */

static json_t *summary_json(const struct group_summary *s, int *r) {
        static const char *const kinds[] = { [GROUP_KIND_LEASES] = "queue",
                                             [GROUP_KIND_ORDERED] = "ordered",
                                             [GROUP_KIND_OFFSETS] = "offsets" };
        const struct {
                const char *name;
                uint64_t value;
                bool needs_leases;
        } sums[] = {
                { "lag", s->lag, false },
                { "due", s->n_due, false },
                { "oldest_due_ms", s->oldest_due_usec / USEC_PER_MSEC, false },
                { "retrying", s->n_retrying, false },
                { "leased", s->n_leased, true },
                { "delayed", s->n_delayed, true },
                { "acknowledged", s->n_acked, true },
                { "redelivered", s->n_redelivered, true },
                { "dead", s->n_dead, true },
        };
        json_t *row =
                json_pack("{ssssss}", "group", s->group, "topic", s->topic, "kind", kinds[s->kind]);

        set(row, "members", number(s->n_members), r);
        set(row, "paused", json_boolean(s->why_paused), r);
        for (size_t i = 0; i < ELEMENTSOF(sums); i++)
                if (!sums[i].needs_leases || s->kind == GROUP_KIND_LEASES)
                        set(row,
                            sums[i].name,
                            s->is_known ? number(sums[i].value) : json_null(),
                            r);
        if (s->is_awaited)
                set(row, "awaited", json_true(), r);
        set_warning(row, s, r);
        return row;
}

static int list_groups(struct http_request *q, drmq_client *c) {
        const char *assumed = http_query(q, "assumed");
        struct overview_query query = { .wait_usec = SURVEY_WAIT_USEC };
        struct group_overview all;
        json_t *list, *shards;
        int r;

        r = http_query_allow(q, "all assumed") ?: http_check_all(q);
        if (r < 0)
                return r;
        if (assumed && parse_bool(assumed, &query.with_assumed) < 0)
                return http_fail(q, 400, "\"assumed\" must be true or false.");
        r = client_group_overview(c, &query, &all);
        if (r < 0)
                return r;
        list = json_array();
        shards = json_array();
        for (const struct group_summary *s = all.summaries; s < all.summaries + all.n_summaries;
             s++)
                if (!step_origin(s->topic) || http_lists_topic(q, s->topic))
                        append(list, summary_json(s, &r), &r);
        if (all.lacks_members)
                append(shards, number(0), &r);
        for (size_t i = 0; i < all.n_unavailable_shards; i++)
                append(shards, number(all.unavailable_shards[i]), &r);
        return reply(q, json_pack("{soso}", "groups", list, "unavailable_shards", shards), r);
}

/* ---- One group ---- */

static json_t *partition_json(const char *topic, uint32_t partition, const char *kind) {
        return json_pack(
                "{sssIss}", "topic", topic, "partition", (json_int_t) partition, "kind", kind);
}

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
        if (g->group_id == 0)
                set(p, "awaited", json_true(), r);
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

static void describe_queues(const struct group_overview *g, json_t *json, int *r) {
        json_auto_t *by_id = json_object();
        const char *key;
        json_t *member;

        for (const struct drmq_group_info *p = g->queues; p < g->queues + g->n_queues; p++) {
                append(json_object_get(json, "partitions"), queue_json(p, r), r);
                for (size_t k = 0; k < p->n_members; k++)
                        add_queue_member(by_id, p->members + k, r);
        }
        json_object_foreach(by_id, key, member)
                append(json_object_get(json, "members"), json_incref(member), r);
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

static int describe_ordered(const struct group_overview *g, json_t *json) {
        int r = 0;

        for (size_t i = 0; r >= 0 && i < g->n_members; i++) {
                const struct drmq_ordered_member *m = g->members + i;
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
                set(member, "generation", number(m->generation), &r);
                set(member, "session_left_ms", number(m->left_usec / USEC_PER_MSEC), &r);
                set(member, "assignment", assignment, &r);
                append(json_object_get(json, "members"), member, &r);
        }
        return r;
}

static void describe_offsets(const struct group_overview *g, json_t *json, int *r) {
        for (const struct group_offset *p = g->offsets; p < g->offsets + g->n_offsets; p++) {
                json_t *row = partition_json(p->position.topic, p->position.partition, "offsets");

                set(row, "offset", number(p->position.offset), r);
                set(row, "end_offset", number(p->position.end_offset), r);
                set(row, "lag", number(p->lag), r);
                append(json_object_get(json, "partitions"), row, r);
        }
}

/* An ordered group may have a name that a group with leases cannot have. */
static int describe_group(struct http_request *q, drmq_client *c) {
        const char *group = http_param(q, "consumer_group");
        struct group_overview g;
        json_t *json;
        int r;

        r = http_query_allow(q, "");
        if (r < 0)
                return r;
        if (!wide_name_is_valid(group))
                return http_fail(q, 400, "The group name is not valid: " WIDE_NAME_RULE ".");
        r = client_group_overview(c, &(struct overview_query){ group, .with_members = true }, &g);
        if (r < 0)
                return r;
        if (g.n_summaries + g.n_members == 0)
                return http_fail(q, 404, "There is no group \"%s\".", group);

        json = json_pack("{sss[]s[]s[]}", "group", group, "partitions", "members", "leases");
        set(json, "lag", number(g.total.lag), &r);
        set(json, "workers", number(g.total.n_members), &r);
        for (size_t i = 0; i < g.n_summaries; i++)
                set_warning(json, g.summaries + i, &r);
        describe_queues(&g, json, &r);
        describe_offsets(&g, json, &r);
        if (r >= 0)
                r = describe_ordered(&g, json);
        if (r >= 0 && g.n_queues > 0)
                r = describe_leases(c, group, json);
        return reply(q, json, r);
}

static const struct route routes[] = {
        { "GET", "/consumer-groups", .work = list_groups },
        { "GET", "/consumer-groups/{consumer_group}", .work = describe_group },
        {},
};

const struct area group_status_area = { .routes = routes };
