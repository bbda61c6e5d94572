/* SPDX-License-Identifier: Apache-2.0 */

/* The routes of ordered groups. The parameter is not called {group}, because the router would then apply
 * the narrower rule for the names of groups with leases. libdrmq validates the name. */

#include "base/alloc.h"
#include "drmq-gateway/server/areas.h"

#define TOPICS_MAX 1024u
#define SESSION_MS_MIN 1000u
#define SESSION_MS_MAX (UINT64_C(12) * 60 * 60 * 1000)

static const char *group_of(const struct http_request *q) {
        return http_param(q, "consumer_group");
}

/* Reads the body, with its consumer_id and its optional generation. */
static int
read_member(struct http_request *q, const char *fields, const char **member, uint64_t *generation) {
        int r;

        r = http_json(q, fields);
        if (r >= 0)
                r = http_json_uint(q, "generation", 1, INT64_MAX, generation);
        if (r >= 0)
                r = http_json_string(q, "consumer_id", member);
        return r == 0 ? http_fail(q, 400, "The field consumer_id is required.") : r;
}

static int
reply_assignment(struct http_request *q, drmq_client *c, const struct drmq_ordered_member *m) {
        _cleanup_(mem_freep) struct drmq_ordered_partition *ps =
                new0(struct drmq_ordered_partition, m->n_partitions + 1);
        json_t *list;
        int r;

        if (!ps)
                return http_fail_errno(q, -ENOMEM, NULL);
        memcpy(ps, m->partitions, m->n_partitions * sizeof(*ps));
        r = drmq_ordered_peek_offsets(c, m->group, ps, m->n_partitions);
        if (r == -ENXIO)
                return http_fail(q, 503, "A topic of the assignment was just deleted.");
        if (r < 0)
                return r;
        /* Waiting here could outlast the session, which the request has just extended. */
        for (size_t i = 0; i < m->n_partitions; i++)
                if (ps[i].is_pending)
                        return http_fail(
                                q,
                                503,
                                "An open transaction is committing an offset of the assignment. Repeat the request.");

        list = json_array();
        for (size_t i = 0; i < m->n_partitions; i++)
                if (json_array_append_new(list,
                                          json_pack("{s:s,s:I,s:I}",
                                                    "topic",
                                                    ps[i].topic,
                                                    "partition",
                                                    (json_int_t) ps[i].partition,
                                                    "offset",
                                                    (json_int_t) ps[i].offset)) < 0) {
                        json_decref(list);
                        return http_fail_errno(q, -ENOMEM, NULL);
                }
        return http_reply_json(q,
                               200,
                               json_pack("{s:I,s:o,s:I,s:I}",
                                         "generation",
                                         (json_int_t) m->generation,
                                         "assignment",
                                         list,
                                         "pending",
                                         (json_int_t) m->n_pending,
                                         "session_timeout_ms",
                                         (json_int_t) (m->session_usec / USEC_PER_MSEC)));
}

static int register_member(struct http_request *q, drmq_client *c) {
        const char *member = NULL, *topics[TOPICS_MAX];
        uint64_t generation = 0, session_ms = 0;
        struct drmq_ordered_member m;
        const json_t *list;
        size_t n;
        int r;

        r = read_member(q, "consumer_id topics session_timeout_ms", &member, &generation);
        if (r >= 0)
                r = http_json_uint(
                        q, "session_timeout_ms", SESSION_MS_MIN, SESSION_MS_MAX, &session_ms);
        if (r < 0)
                return r;
        list = json_object_get(q->json, "topics");
        n = json_array_size(list);
        if (n == 0 || n > TOPICS_MAX)
                return http_fail(q, 400, "The field topics must list 1 to %u topics.", TOPICS_MAX);
        for (size_t i = 0; i < n; i++) {
                const json_t *name = json_array_get(list, i);

                topics[i] = json_string_value(name);
                if (!topics[i] || strlen(topics[i]) != json_string_length(name))
                        return http_fail(q, 400, "The field topics must contain only topic names.");
        }

        r = drmq_ordered_join(c, group_of(q), member, topics, n, session_ms * USEC_PER_MSEC, &m);
        return r < 0 ? r : reply_assignment(q, c, &m);
}

static int heartbeat(struct http_request *q, drmq_client *c) {
        struct drmq_ordered_member m;
        const char *member = NULL;
        uint64_t generation = 0;
        int r;

        r = read_member(q, "consumer_id generation", &member, &generation);
        if (r >= 0)
                r = drmq_ordered_heartbeat(c, group_of(q), member, generation, &m);
        return r < 0 ? r : reply_assignment(q, c, &m);
}

static int leave(struct http_request *q, drmq_client *c) {
        const char *member = NULL;
        uint64_t generation = 0;
        int r;

        r = read_member(q, "consumer_id generation", &member, &generation);
        if (r >= 0)
                r = drmq_ordered_leave(c, group_of(q), member, generation);
        return r < 0 ? r : http_reply_empty(q, 204);
}

static int reply_offset(struct http_request *q, const struct drmq_ordered_partition *p) {
        return http_reply_json(q,
                               200,
                               json_pack("{s:s,s:I,s:I}",
                                         "topic",
                                         p->topic,
                                         "partition",
                                         (json_int_t) p->partition,
                                         "offset",
                                         (json_int_t) p->offset));
}

static int commit(struct http_request *q, drmq_client *c) {
        struct drmq_ordered_partition p = { .topic = q->topic, .partition = q->partition };
        const char *member = NULL;
        uint64_t generation = 0;
        int r;

        r = http_json(q, "offset consumer_id generation");
        if (r >= 0)
                r = http_json_string(q, "consumer_id", &member);
        if (r >= 0)
                r = http_json_uint(q, "generation", 1, INT64_MAX, &generation);
        if (r >= 0)
                r = http_json_uint(q, "offset", 0, INT64_MAX, &p.offset);
        if (r == 0)
                return http_fail(q, 400, "The field offset is required.");
        if (r < 0)
                return r;
        if (generation > 0 && !member)
                return http_fail(q, 400, "The field generation needs a consumer_id.");

        r = drmq_ordered_commit(c, group_of(q), member, generation, &p, 1);
        return r < 0 ? r : reply_offset(q, &p);
}

static int get_commit(struct http_request *q, drmq_client *c) {
        struct drmq_ordered_partition p = { .topic = q->topic, .partition = q->partition };
        int r;

        r = drmq_ordered_peek_offsets(c, group_of(q), &p, 1);
        if (r < 0)
                return r;
        if (!p.is_committed)
                return http_fail(q, 404, "The group has no committed offset for this partition.");
        return reply_offset(q, &p);
}

#define GROUP "/consumer-groups/{consumer_group}"
#define COMMIT GROUP "/topics/{topic}/partitions/{partition}/commit"

static const struct route routes[] = {
        { "POST", GROUP "/register", .work = register_member },
        { "POST", GROUP "/heartbeat", .work = heartbeat },
        { "POST", GROUP "/leave", .work = leave },
        { "POST", COMMIT, .work = commit },
        { "GET", COMMIT, .work = get_commit },
        {},
};

const struct area consumer_groups_area = { .routes = routes };
