/* SPDX-License-Identifier: Apache-2.0 */
/* The routes for mirrored topics. */
#include "drmq-gateway/server/areas.h"

#define PROMOTE_WAIT_USEC (10 * USEC_PER_SEC)

static json_t *figure(const struct drmq_mirror *m, uint64_t n) {
        return m->has_report ? json_integer((json_int_t) MIN(n, (uint64_t) INT64_MAX))
                             : json_null();
}

static json_t *mirror_to_json(const struct drmq_mirror *m) {
        /* clang-format off */
        return json_pack("{ss ss ss ss ss sI ss? so so so sb}",
                         "topic", m->topic,
                         "source", m->source,
                         "source_cluster_id", m->source_cluster_id,
                         "source_topic_id", m->source_topic_id,
                         "state", m->state,
                         "since", (json_int_t) m->changed_ms,
                         "problem", m->problem[0] ? m->problem : NULL,
                         "lag", figure(m, m->lag),
                         "lag_ms", figure(m, m->lag_usec / USEC_PER_MSEC),
                         "report_age_ms", figure(m, m->report_age_usec / USEC_PER_MSEC),
                         "exited", m->has_exited);
        /* clang-format on */
}

static int list_mirrors(struct http_request *q, drmq_client *c) {
        const struct drmq_mirror *all;
        struct writer w;
        size_t n;
        const int r = drmq_mirrors_list(c, &all, &n);

        if (r < 0)
                return r;
        writer_init_memory(&w);
        writer_put_string(&w, "{\"mirrors\":[");
        for (size_t i = 0; i < n; i++) {
                if (i > 0)
                        writer_put_byte(&w, ',');
                writer_put_tree(&w, mirror_to_json(all + i));
        }
        writer_put_string(&w, "]}\n");
        return http_reply_writer(q, 200, "application/json", &w);
}

static int promote_mirror(struct http_request *q, drmq_client *c) {
        const char *topic = http_param(q, "topic");
        const struct drmq_promotion *p;
        bool force = false;
        int r;

        if (http_json(q, "force") < 0 || http_json_bool(q, "force", &force) < 0)
                return -EINVAL;
        r = drmq_mirrors_promote(c, &topic, 1, force, PROMOTE_WAIT_USEC, &p);
        if (r <= 0)
                return r < 0 ? r : http_fail(q, 409, "%s.", p->text);
        return http_reply_json(q,
                               200,
                               json_pack("{ss sb ss?}",
                                         "topic",
                                         p->topic,
                                         "confirmed",
                                         p->is_complete,
                                         "message",
                                         p->text[0] ? p->text : NULL));
}

static const struct route routes[] = {
        { "GET", "/mirrors", .work = list_mirrors },
        { "POST", "/mirrors/{topic}/promote", .work = promote_mirror },
        {},
};

const struct area mirrors_area = { .routes = routes };
