/* SPDX-License-Identifier: Apache-2.0 */

/* The routes that discard a group's progress: a reset, with its preview, and deletion. */

#include <inttypes.h>

#include "api/groups/standalone.h"
#include "base/alloc.h"
#include "base/text/parse.h"
#include "cli/where.h"

#include "drmq-gateway/server/areas.h"

/* One partition of a reset. */
struct move {
        bool is_read; /* the group has progress there */
        uint64_t first, end, from, to;
};

static int read_group(struct http_request *q, const char **ret) {
        *ret = http_param(q, "consumer_group");
        return wide_name_is_valid(*ret)
                       ? 0
                       : http_fail(q, 400, "The group name is not valid: " WIDE_NAME_RULE ".");
}

/* Members of an ordered group would commit over the change. @topic may be NULL. */
static int check_no_ordered_members(struct http_request *q,
                                    drmq_client *c,
                                    const char *group,
                                    const char *topic) {
        const struct drmq_ordered_member *members;
        size_t n;
        const int r = drmq_ordered_members(c, group, &members, &n);

        for (size_t i = 0; r >= 0 && i < n; i++)
                for (size_t k = 0; k < members[i].n_topics; k++)
                        if (!topic || streq(topic, members[i].topics[k]))
                                return http_fail(q,
                                                 409,
                                                 "Group %s has members (%s). Stop them first.",
                                                 group,
                                                 members[i].member);
        return MIN(r, 0);
}

/* Like drmq_groups(), but a group without leases has no rows. */
static int
list_queues(drmq_client *c, const char *group, const struct drmq_group_info **ret, size_t *ret_n) {
        const int r = group_name_is_valid(group)
                              ? drmq_groups(c, group, /* with_members= */ true, ret, ret_n)
                              : -ENOENT;

        if (r < 0)
                *ret_n = 0;
        return r == -ENOENT ? 0 : r;
}

/* ---- Reset ---- */

static int find_progress(
        drmq_client *c, const char *group, const char *topic, struct move *moves, size_t n_moves) {
        const struct drmq_group_position *positions;
        const struct drmq_group_info *queues = NULL;
        size_t n;
        int r;

        r = list_queues(c, group, &queues, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                if (streq(queues[i].topic, topic) && queues[i].partition < n_moves) {
                        moves[queues[i].partition].is_read = true;
                        moves[queues[i].partition].from = queues[i].first_offset;
                }
        r = drmq_group_positions(c, group, &positions, &n);
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (streq(positions[i].topic, topic) && positions[i].partition < n_moves) {
                        moves[positions[i].partition].is_read = true;
                        moves[positions[i].partition].from = positions[i].offset;
                }
        return r;
}

/* Computes what drmq_group_reset() would do now. */
static int plan(drmq_client *c,
                const char *group,
                const char *topic,
                enum drmq_from where,
                int64_t value,
                struct move **ret,
                size_t *ret_n) {
        _cleanup_(mem_freep) struct move *moves = NULL;
        const struct drmq_offset_info *offsets;
        const struct drmq_topic_info *t;
        size_t n_moves, n = 0;
        int r;

        r = drmq_topic_describe(c, topic, &t);
        if (r < 0)
                return r;
        n_moves = t->n_partitions;
        moves = new0(struct move, n_moves);
        if (!moves)
                return -ENOMEM;
        for (size_t i = 0; i < n_moves; i++) {
                struct move *m = moves + i;

                m->first = t->partitions[i].first_offset;
                m->end = t->partitions[i].next_offset;
        }
        /* The ends are requested too, because an open transaction puts the readable end of a
         * partition before its next offset. */
        r = drmq_topic_offsets(
                c,
                topic,
                where == DRMQ_FROM_TIME || where == DRMQ_FROM_BEGINNING ? where : DRMQ_FROM_END,
                value,
                &offsets,
                &n);
        for (size_t i = 0; r >= 0 && i < MIN(n, n_moves); i++) {
                const uint64_t at = offsets[i].offset, distance = MIN((uint64_t) value, at);

                moves[i].to = MAX(moves[i].first,
                                  where == DRMQ_FROM_OFFSET ? distance
                                  : where == DRMQ_FROM_LAST ? at - distance
                                                            : at);
        }
        if (r >= 0)
                r = find_progress(c, group, topic, moves, n_moves);
        if (r < 0)
                return r;
        *ret = TAKE_PTR(moves);
        *ret_n = n_moves;
        return 0;
}

/* @time_ms: the time that "to" stands for, or negative. */
static int reply_with_moves(struct http_request *q,
                            const struct move *moves,
                            size_t n,
                            uint64_t only,
                            int64_t time_ms) {
        json_auto_t *rows = json_array();

        for (size_t i = 0; i < n; i++)
                /* clang-format off */
                if ((only == DRMQ_PARTITION_ANY || only == i) && json_array_append_new(rows, json_pack(
                                "{sI so sI sI}",
                                "partition", (json_int_t) i,
                                "old_offset", moves[i].is_read ? json_integer((json_int_t) moves[i].from) : json_null(),
                                "new_offset", (json_int_t) moves[i].to,
                                "end_offset", (json_int_t) moves[i].end)) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        /* clang-format on */
        return http_reply_json(q,
                               200,
                               json_pack("{sO so*}",
                                         "partitions",
                                         rows,
                                         "time",
                                         time_ms >= 0 ? json_integer(time_ms) : nullptr));
}

static int read_target(struct http_request *q, enum drmq_from *ret, int64_t *ret_value) {
        const json_t *to = json_object_get(q->json, "to");
        uint64_t offset;
        int64_t ms;

        if (json_object_get(q->json, "offsets"))
                return to ? http_fail(q, 400, "\"to\" and \"offsets\" cannot be used together.")
                          : 0;
        if (json_is_string(to) &&
            parse_nearest_time_ms(json_string_value(to), now_wall_ms(), -1, &ms) == -ERANGE &&
            where_parse(json_string_value(to), ret, ret_value) < 0)
                return http_fail(q, 400, "\"to\" is a date or a time that does not exist.");
        if (json_get_uint(to, &offset) && offset <= INT64_MAX) {
                *ret = DRMQ_FROM_OFFSET;
                *ret_value = (int64_t) offset;
                return 0;
        }
        if (!json_is_string(to) || strlen(json_string_value(to)) != json_string_length(to) ||
            where_parse(json_string_value(to), ret, ret_value) < 0 || *ret_value < 0)
                return http_fail(q, 400, "\"to\" must be one of: " WHERE_FORMS ".");
        return 0;
}

/* Sets the targets of @moves to the request's "offsets", which come from an earlier preview. On
 * entry, the targets are the ends of the partitions. */
static int read_offsets(struct http_request *q, struct move *moves, size_t n, uint64_t only) {
        const json_t *list = json_object_get(q->json, "offsets");
        const size_t n_wanted = only == DRMQ_PARTITION_ANY ? n : 1;

        if (!json_is_array(list))
                return http_fail(q, 400, "\"offsets\" must be an array.");
        if (json_array_size(list) != n_wanted)
                return http_fail(
                        q,
                        409,
                        "The reset covers %zu partitions of topic %s, but has %zu offsets. Preview it again.",
                        n_wanted,
                        q->topic,
                        json_array_size(list));
        for (size_t i = 0; i < n_wanted; i++) {
                struct move *m = moves + (only == DRMQ_PARTITION_ANY ? i : only);
                uint64_t offset;

                if (!json_get_uint(json_array_get(list, i), &offset))
                        return http_fail(q, 400, "\"offsets\"[%zu] must be an offset.", i);
                if (offset > m->end)
                        return http_fail(q,
                                         409,
                                         "Partition %td of topic %s ends before offset %" PRIu64
                                         ". Preview the reset again.",
                                         m - moves,
                                         q->topic,
                                         offset);
                m->to = MAX(offset, m->first);
        }
        return 0;
}

static int apply_moves(drmq_client *c,
                       const char *group,
                       const char *topic,
                       uint32_t partition,
                       const struct move *moves,
                       size_t n) {
        _cleanup_(mem_freep) uint64_t *offsets = new(uint64_t, n);

        if (!offsets)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++)
                offsets[i] = moves[i].to;
        return client_group_reset_to(c, group, topic, partition, offsets, n);
}

static int reset_group(struct http_request *q, drmq_client *c) {
        _cleanup_(mem_freep) struct move *moves = NULL;
        enum drmq_from where = DRMQ_FROM_END;
        uint64_t partition = DRMQ_PARTITION_ANY;
        bool is_dry_run = false, is_read = false;
        const char *group;
        int64_t value = 0;
        size_t n = 0;
        int r;

        if (http_query_allow(q, "") < 0 || read_group(q, &group) < 0 ||
            http_json(q, "to offsets partition dry_run") < 0 ||
            read_target(q, &where, &value) < 0 ||
            http_json_uint(q, "partition", 0, INT32_MAX, &partition) < 0 ||
            http_json_bool(q, "dry_run", &is_dry_run) < 0)
                return -EINVAL;
        r = plan(c, group, q->topic, where, value, &moves, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n; i++)
                is_read |= moves[i].is_read;
        if (!is_read)
                return http_fail(q, 404, "Group %s has no progress in topic %s.", group, q->topic);
        if (partition != DRMQ_PARTITION_ANY && partition >= n)
                return http_fail(
                        q, 404, "Topic %s has no partition %" PRIu64 ".", q->topic, partition);
        if (where == DRMQ_FROM_OFFSET && partition == DRMQ_PARTITION_ANY && n > 1)
                return http_fail(q,
                                 400,
                                 "Topic %s has %zu partitions, so an offset needs a \"partition\".",
                                 q->topic,
                                 n);
        if (json_object_get(q->json, "offsets") && read_offsets(q, moves, n, partition) < 0)
                return -EINVAL;

        r = check_no_ordered_members(q, c, group, q->topic);
        if (r >= 0 && is_dry_run)
                r = client_check_no_consumers(c, group, q->topic);
        else if (r >= 0 && where == DRMQ_FROM_OFFSET) /* a queue rejects an offset past its end */
                r = drmq_group_reset(c, group, q->topic, (uint32_t) partition, where, value);
        else if (r >= 0)
                r = apply_moves(c, group, q->topic, (uint32_t) partition, moves, n);
        return r < 0 ? r
                     : reply_with_moves(
                               q, moves, n, partition, where == DRMQ_FROM_TIME ? value : -1);
}

/* ---- Deletion ---- */

static int delete_group(struct http_request *q, drmq_client *c) {
        const char *topic = http_query(q, "topic"), *group;
        const struct drmq_group_info *queues = NULL;
        size_t n = 0;
        int r;

        if (http_query_allow(q, "topic") < 0 || read_group(q, &group) < 0)
                return -EINVAL;
        r = client_check_no_consumers(c, group, topic);
        if (r >= 0)
                r = list_queues(c, group, &queues, &n);
        if (r < 0)
                return r;
        /* A member would create the group again at once, and start from the beginning. */
        for (size_t i = 0; i < n; i++)
                for (size_t k = 0; k < queues[i].n_members; k++)
                        if (queues[i].members[k].is_connected &&
                            (!topic || streq(topic, queues[i].topic)))
                                return http_fail(q,
                                                 409,
                                                 "Group %s has members (%s). Stop them first.",
                                                 group,
                                                 queues[i].members[k].name);
        return check_no_ordered_members(q, c, group, topic)
                       ?: http_reply_done(q, drmq_group_delete(c, group, topic));
}

static const struct route routes[] = {
        { "POST", "/consumer-groups/{consumer_group}/topics/{topic}/reset", .work = reset_group },
        { "DELETE", "/consumer-groups/{consumer_group}", .work = delete_group },
        {},
};

const struct area group_reset_area = { .routes = routes };
