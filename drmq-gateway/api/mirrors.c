/* SPDX-License-Identifier: Apache-2.0 */
/* The routes for mirrored topics. */
#include "base/alloc.h"
#include "dlq/letters.h"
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

/* A topic, followed by its dead-letter topics that are mirrors. */
struct family {
        char **names;
        size_t n;
};

static void family_done(struct family *f) {
        while (f->n > 0)
                mem_free(f->names[--f->n]);
        mem_free((void *) f->names);
}

static int family_add(struct family *f, const char *name) {
        f->names[f->n] = mem_strdup(name);
        return f->names[f->n++] ? 0 : -ENOMEM;
}

static int family_find(drmq_client *c, const char *topic, struct family *ret) {
        const struct drmq_mirror *all;
        size_t n;
        int r = drmq_mirrors_list(c, &all, &n);

        if (r < 0)
                return r;
        ret->names = new (char *, n + 1);
        r = ret->names ? family_add(ret, topic) : -ENOMEM;
        for (size_t i = 0; r >= 0 && i < n; i++) {
                _cleanup_(dead_topic_done) struct dead_topic t = {};

                r = dead_topic_init(&t, all[i].topic);
                if (r == -EINVAL)
                        r = 0;
                else if (r >= 0 && streq(t.topic, topic) && !streq(all[i].state, "promoted"))
                        r = family_add(ret, all[i].topic);
        }
        return r;
}

/* Promotes the dead-letter topics that the mirror has found during the promotion of @topic. */
static int promote_late(struct http_request *q, drmq_client *c, const char *topic, bool force) {
        _cleanup_(family_done) struct family f = {};
        const struct drmq_promotion *results;
        int r = family_find(c, topic, &f);

        if (r < 0 || f.n == 1)
                return r;
        r = drmq_mirrors_promote(
                c, (const char *const *) f.names + 1, f.n - 1, force, PROMOTE_WAIT_USEC, &results);
        return r != 0 ? r
                      : http_fail(
                                q,
                                409,
                                "Topic %s is promoted, but its new dead-letter topic %s is not. Try again.",
                                topic,
                                f.names[1]);
}

static int promote_mirror(struct http_request *q, drmq_client *c) {
        _cleanup_(family_done) struct family f = {};
        _cleanup_(mem_freep) char *text = NULL;
        const struct drmq_promotion *results, *p;
        bool force = false, is_complete;
        int r;

        if (http_json(q, "force") < 0 || http_json_bool(q, "force", &force) < 0)
                return -EINVAL;
        r = family_find(c, http_param(q, "topic"), &f);
        if (r >= 0)
                r = drmq_mirrors_promote(
                        c, (const char *const *) f.names, f.n, force, PROMOTE_WAIT_USEC, &results);
        if (r < 0)
                return r;

        /* The response describes the first topic that still had to be confirmed, and was not. */
        p = results;
        for (size_t i = f.n - 1; i > 0; i--)
                if (!results[i].is_complete &&
                    (results[0].is_complete || (r == 0 && results[0].is_promoted)))
                        p = results + i;
        text = p == results ? mem_strdup(p->text) : mem_asprintf("Topic %s: %s", p->topic, p->text);
        if (!text)
                return -ENOMEM;
        if (r == 0)
                return http_fail(q, 409, "%s.", text);
        is_complete = p->is_complete;
        r = promote_late(q, c, f.names[0], force);
        if (r < 0)
                return r;
        return http_reply_json(q,
                               200,
                               json_pack("{ss sb ss?}",
                                         "topic",
                                         f.names[0],
                                         "confirmed",
                                         is_complete,
                                         "message",
                                         text[0] ? text : NULL));
}

static const struct route routes[] = {
        { "GET", "/mirrors", .work = list_mirrors },
        { "POST", "/mirrors/{topic}/promote", .work = promote_mirror },
        {},
};

const struct area mirrors_area = { .routes = routes };
