/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lists mirrors, receives their reports and changes their states, on the leader of shard 0.
 *
 *  I1  A topic is confirmed only by reports that carry its current check. A mirror learns that number from a response,
 *      so it has read the source after the promotion began.
 *  I2  The reports of one term are kept. A new leader starts without any.
 */
#include "drmqd/core/service/mirrors/mirrors.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "drmqd/core/cluster/cluster.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/mirrors/uncopied.h"

/* A check that no promotion has used is forgotten after this time. */
#define CHECK_USEC (60 * USEC_PER_SEC)
/* A confirmation needs a source that has not grown for QUIET_USEC, and is valid for FRESH_USEC. */
#define QUIET_USEC (1 * USEC_PER_SEC)
#define FRESH_USEC (5 * USEC_PER_SEC)
#define REPORT_PROBLEM_MAX 255u

struct last_report {
        struct map_node by_id;
        uint64_t id; /* of partition 0 */
        uint32_t epoch;
        bool is_set; /* the next two fields */
        usec_t received_usec;
        Drmq__Proto__MirrorReport report;
        char problem[REPORT_PROBLEM_MAX + 1];

        uint64_t check;
        usec_t check_usec;
        /* The first and the last of the successive checked reports that had no lag, and their source end. */
        bool is_quiet;
        usec_t quiet_usec, checked_usec;
        uint64_t quiet_end;
};

struct mirror_reports {
        struct map by_id;
        uint64_t term; /* in which this node leads; 0: it does not */
        usec_t since_usec;
};

/* ---- Reports ---- */

static struct last_report *report_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct last_report, by_id) : NULL;
}

static int report_compare(const void *key, const struct map_node *n) {
        return CMP(*(const uint64_t *) key, report_of(n)->id);
}

/* Forgets the reports of topics that @metadata does not have, or all if it is NULL. */
static void reports_forget(struct mirror_reports *rs, const struct state *metadata) {
        MAP_FOREACH(&rs->by_id, n)
                if (!metadata || !state_topic_partition(metadata, report_of(n)->id)) {
                        map_remove(&rs->by_id, n);
                        mem_free(report_of(n));
                }
}

int mirror_reports_new(struct mirror_reports **ret) {
        *ret = new0(struct mirror_reports, 1);
        if (!*ret)
                return -ENOMEM;
        map_init(&(*ret)->by_id, report_compare);
        return 0;
}

struct mirror_reports *mirror_reports_free(struct mirror_reports *rs) {
        if (rs)
                reports_forget(rs, /* metadata= */ NULL);
        return mem_free(rs);
}

void mirror_reports_settle(struct broker *b) {
        const struct shard *s = b->n_shards > 0 ? broker_metadata(b) : NULL;
        const uint64_t term = s && shard_is_writable(s) ? raft_term(s->raft) : 0;
        struct mirror_reports *rs = b->mirror_reports;

        if (term == rs->term)
                return;
        reports_forget(rs, /* metadata= */ NULL); /* I2 */
        uncopied_clear(b);
        rs->term = term;
        rs->since_usec = io_now(b->io);
}

static struct last_report *report_find(const struct broker *b, const struct topic *t) {
        struct last_report *x =
                report_of(map_find(&b->mirror_reports->by_id, &t->partitions[0]->id));

        return x && t->mirror && x->epoch == t->mirror->epoch ? x : NULL;
}

/* Returns NULL if there is no memory. */
static struct last_report *report_get(struct broker *b, const struct topic *t) {
        struct mirror_reports *rs = b->mirror_reports;
        const uint64_t id = t->partitions[0]->id;
        struct last_report *x = report_of(map_find(&rs->by_id, &id));

        if (x && x->epoch == t->mirror->epoch)
                return x;
        if (x)
                map_remove(&rs->by_id, &x->by_id);
        else
                x = new (struct last_report, 1);
        if (!x)
                return NULL;
        if (rs->by_id.n_nodes > 2 * broker_metadata_state(b)->n_mirrors)
                reports_forget(rs, broker_metadata_state(b));
        *x = (struct last_report){ .id = id, .epoch = t->mirror->epoch };
        (void) map_insert(&rs->by_id, &id, &x->by_id, NULL); /* it is not there */
        return x;
}

/* The text reaches terminals and JSON, so only printable ASCII is kept. */
static char *copy_printable(char *dest, size_t n_max, const char *text) {
        size_t n = 0;

        for (; n < n_max && text[n]; n++)
                dest[n] = (char) (text[n] >= ' ' && text[n] <= '~' ? text[n] : '?');
        dest[n] = '\0';
        return dest;
}

static uint64_t current_check(const struct last_report *x, usec_t now) {
        return x && usec_sub(now, x->check_usec) < CHECK_USEC ? x->check : 0;
}

static bool is_confirmed(const struct last_report *x, usec_t now) {
        return current_check(x, now) != 0 && x->is_quiet &&
               usec_sub(x->checked_usec, x->quiet_usec) >= QUIET_USEC &&
               usec_sub(now, x->checked_usec) < FRESH_USEC;
}

static void report_store(struct last_report *x, const Drmq__Proto__MirrorReport *m, usec_t now) {
        x->is_set = true;
        x->received_usec = now;
        drmq__proto__mirror_report__init(&x->report);
        x->report.epoch = m->epoch;
        x->report.source_end = m->source_end;
        x->report.lag = m->lag;
        x->report.lag_ms = MIN(m->lag_ms, OFFSET_MAX / USEC_PER_MSEC);
        x->report.progress_lag_ms = MIN(m->progress_lag_ms, OFFSET_MAX / USEC_PER_MSEC);
        x->report.stalled_ms = MIN(m->stalled_ms, OFFSET_MAX / USEC_PER_MSEC);
        x->report.progress_stalled_ms = MIN(m->progress_stalled_ms, OFFSET_MAX / USEC_PER_MSEC);
        x->report.problem = copy_printable(x->problem, REPORT_PROBLEM_MAX, m->problem);
        x->report.check = m->check;
        x->report.is_last = m->is_last;

        if (m->source_end > x->quiet_end)
                x->is_quiet = false;
        if (m->check == 0 || m->check != x->check) /* I1 */
                return;
        if (!x->is_quiet || m->source_end != x->quiet_end)
                x->quiet_usec = now;
        x->is_quiet = m->lag == 0 && !m->problem[0];
        x->quiet_end = m->source_end;
        x->checked_usec = now;
}

/* ---- Health ---- */

/* For how long this leader has heard nothing, in the topic's current state. */
static usec_t
silence_usec(const struct broker *b, const struct topic *t, const struct last_report *x) {
        const int64_t now_ms = shard_now_ms(broker_metadata(b));
        const int64_t changed_ms = MAX(t->mirror->changed_ms, INT64_C(0));
        const usec_t usec = usec_sub(
                io_now(b->io), x && x->is_set ? x->received_usec : b->mirror_reports->since_usec);

        if (now_ms < changed_ms || (uint64_t) (now_ms - changed_ms) >= usec / USEC_PER_MSEC)
                return usec;
        return (usec_t) (now_ms - changed_ms) * USEC_PER_MSEC;
}

static void fill_status(const struct broker *b, const struct topic *t, struct mirror_status *ret) {
        const struct last_report *x = report_find(b, t);
        const usec_t silence = silence_usec(b, t, x);
        const enum mirror_state state = t->mirror->state;
        const size_t n = sizeof(ret->problem);
        char text[FORMAT_MAX];

        ret->has_report = x && x->is_set;
        ret->lag = ret->has_report ? x->report.lag : 0;
        ret->lag_usec = ret->has_report ? usec_add(x->report.lag_ms * USEC_PER_MSEC,
                                                   usec_sub(io_now(b->io), x->received_usec))
                                        : silence;
        ret->progress_lag_usec = ret->has_report && x->report.progress_lag_ms > 0
                                         ? usec_add(x->report.progress_lag_ms * USEC_PER_MSEC,
                                                    usec_sub(io_now(b->io), x->received_usec))
                                         : 0;
        ret->stalled_usec = ret->progress_stalled_usec = 0;
        if (ret->has_report && state < MIRROR_PROMOTING) {
                ret->stalled_usec =
                        usec_add(x->report.stalled_ms * USEC_PER_MSEC, ret->lag > 0 ? silence : 0);
                ret->progress_stalled_usec = x->report.progress_stalled_ms * USEC_PER_MSEC;
        }
        ret->problem[0] = '\0';

        if (state == MIRROR_STOPPED)
                (void) snprintf(ret->problem, n, "%s", t->mirror->error);
        else if (state == MIRROR_PROMOTING && silence >= MIRROR_SILENCE_USEC)
                (void) snprintf(ret->problem,
                                n,
                                "the promotion was interrupted; run drmqctl mirrors promote again");
        else if (state != MIRROR_PROMOTED && silence >= MIRROR_SILENCE_USEC)
                (void) snprintf(
                        ret->problem,
                        n,
                        "drmq-mirror has not reported for %s; start it, or promote the topic",
                        format_duration(text, silence / USEC_PER_SEC * USEC_PER_SEC));
        else if (state < MIRROR_PROMOTING && ret->has_report)
                (void) snprintf(ret->problem, n, "%s", x->problem);
}

static const struct topic *topic_of(const struct map_node *n) {
        return n ? CONTAINER_OF(n, struct topic, by_name) : NULL;
}

const struct topic *
mirror_next_status(const struct broker *b, const struct topic *after, struct mirror_status *ret) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic *t;

        if (metadata->n_mirrors == 0 || !shard_is_writable(broker_metadata(b)))
                return NULL;
        t = topic_of(after ? map_next(&after->by_name) : map_first(&metadata->topics));
        while (t && !topic_is_mirrored(t))
                t = topic_of(map_next(&t->by_name));
        if (t)
                fill_status(b, t, ret);
        return t;
}

/* ---- Responses ---- */

struct row {
        Drmq__Proto__Mirror mirror;
        Drmq__Proto__MirrorSource source;
        struct mirror_status status;
};

static void fill_row(const struct broker *b, const struct topic *t, struct row *row) {
        struct last_report *x = report_find(b, t);
        const usec_t now = io_now(b->io);
        Drmq__Proto__Mirror *m = &row->mirror;

        drmq__proto__mirror__init(m);
        m->topic = t->name;
        m->partition_id = t->partitions[0]->id;
        if (!t->mirror)
                return;

        drmq__proto__mirror_source__init(&row->source);
        row->source.label = (char *) t->mirror->label;
        row->source.cluster_id = (char *) t->mirror->cluster_id;
        row->source.topic_id = (char *) t->mirror->topic_id;
        fill_status(b, t, &row->status);
        m->state = (Drmq__Proto__MirrorState) t->mirror->state;
        m->epoch = t->mirror->epoch;
        m->source = &row->source;
        m->error = (char *) t->mirror->error;
        m->changed_ms = t->mirror->changed_ms;
        m->problem = row->status.problem;
        if (t->mirror->state == MIRROR_MIRRORING) {
                m->check = current_check(x, now);
                m->is_confirmed = is_confirmed(x, now);
        }
        if (x && x->is_set && t->mirror->state != MIRROR_PROMOTED) {
                m->report = &x->report;
                m->report_age_ms = usec_sub(now, x->received_usec) / USEC_PER_MSEC;
        }
}

/* The topics of a response. */
struct page {
        const struct topic *topics[MIRROR_TOPICS_MAX];
        size_t n;
        const char *after;
        const Drmq__Proto__Mirror *uncopied[MIRROR_TOPICS_MAX];
        size_t n_uncopied;
};

static void page_add(struct page *p, const struct request *r, const char *name) {
        p->topics[p->n] = state_topic(broker_metadata_state(r->broker), name);
        p->n += p->topics[p->n] != NULL;
}

static void page_send(const struct page *p, struct request *r) {
        _cleanup_(mem_freep) struct row *rows = new (struct row, p->n + 1);
        _cleanup_(mem_freep) Drmq__Proto__Mirror **pointers = new (Drmq__Proto__Mirror *, p->n + 1);
        Drmq__Proto__MirrorsResponse response = DRMQ__PROTO__MIRRORS_RESPONSE__INIT;

        if (!rows || !pointers) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        for (size_t i = 0; i < p->n; i++) {
                fill_row(r->broker, p->topics[i], rows + i);
                pointers[i] = &rows[i].mirror;
        }
        response.mirror = pointers;
        response.n_mirror = p->n;
        response.uncopied = (Drmq__Proto__Mirror **) p->uncopied;
        response.n_uncopied = p->n_uncopied;
        response.after = (char *) (p->after ?: "");
        request_answer(r, &response, NULL, 0, NULL, 0);
}

/* ---- Requests ---- */

void mirror_fail(struct request *r, const struct shard *s, int error) {
        const enum drmq_error code = broker_outcome(s, error);

        request_fail_of(
                r, s->number, code, "Cannot write to the mirror: %s", drmq_error_text(code));
}

void mirror_propose(struct shard *s,
                    enum entry_kind kind,
                    struct byte_writer *w,
                    struct waiter *waiter,
                    void (*on_done)(struct waiter *w, int error)) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;

        if (w->size == 0 && !w->failed) {
                if (waiter)
                        shard_wait(s, waiter, shard_last_flying(s), on_done);
                return;
        }
        p = proposal_new(kind, 0);
        if (p && proposal_take_body(p, w) >= 0)
                shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), waiter, on_done);
        else if (waiter)
                on_done(waiter, -ENOMEM);
        byte_writer_done(w);
}

static bool name_is_valid(const char *name) {
        char copy[MIRROR_NAME_MAX + 1];

        return name[0] && streq(copy_printable(copy, MIRROR_NAME_MAX, name), name);
}

bool mirror_source_is_valid(struct request *r, const Drmq__Proto__MirrorSource *source) {
        if (source && name_is_valid(source->label) && name_is_valid(source->cluster_id) &&
            name_is_valid(source->topic_id))
                return true;
        request_fail(
                r,
                DRMQ_ERROR_INVALID_ARGUMENT,
                "The label, cluster id and topic id of a source must each have 1 to %u printable ASCII characters",
                MIRROR_NAME_MAX);
        return false;
}

static struct mirror
mirror_from(const Drmq__Proto__MirrorSource *source, enum mirror_state state, uint32_t epoch) {
        return (struct mirror){
                .state = state,
                .epoch = epoch,
                .label = source->label,
                .cluster_id = source->cluster_id,
                .topic_id = source->topic_id,
                .error = "",
        };
}

void mirror_write_new(struct byte_writer *w,
                      const char *topic,
                      uint64_t partition_id,
                      const Drmq__Proto__MirrorSource *source) {
        const struct mirror m = mirror_from(source, MIRROR_MIRRORING, /* epoch= */ 1);

        mirror_write(w, topic, partition_id, /* old= */ NULL, &m);
}

/* Returns true if this node leads shard 0, and the request names few enough topics. Otherwise the request has ended,
 * or @handler is called again. */
static bool admit(struct request *r, size_t n_topics, void (*handler)(struct request *r)) {
        enum drmq_error refusal;

        if (request_await_lead(r, handler))
                return false;
        refusal = broker_refusal(r->broker, broker_metadata(r->broker));
        if (refusal != DRMQ_ERROR_NONE) {
                request_fail_of(r,
                                SHARD_METADATA,
                                refusal,
                                "Cannot reach the mirrors: %s",
                                drmq_error_text(refusal));
                return false;
        }
        if (n_topics > MIRROR_TOPICS_MAX) {
                request_fail(r,
                             DRMQ_ERROR_TOO_LARGE,
                             "A request may name at most %u mirrors",
                             MIRROR_TOPICS_MAX);
                return false;
        }
        mirror_reports_settle(r->broker);
        return true;
}

void handle_mirrors(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorsRequest *q = NULL;
        const struct topic *t;
        struct page page = {};

        if (!request_unpack(r, &drmq__proto__mirrors_request__descriptor, (void **) &q) ||
            !admit(r, q->n_topic, handle_mirrors))
                return;

        for (size_t i = 0; i < q->n_topic; i++)
                page_add(&page, r, q->topic[i]);
        t = q->n_topic > 0
                    ? NULL
                    : topic_of(map_find_ge(&broker_metadata_state(r->broker)->topics, q->after));
        for (; t && !page.after; t = topic_of(map_next(&t->by_name))) {
                if (!t->mirror || streq(t->name, q->after) || !r->conn ||
                    !conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_TOPIC, t->name))
                        continue;
                page.topics[page.n++] = t;
                if (page.n == MIRROR_TOPICS_MAX)
                        page.after = t->name;
        }
        for (const Drmq__Proto__Mirror *m = NULL;
             q->n_topic == 0 && !page.after && (m = uncopied_next(r->broker, m));)
                if (r->conn && conn_may(r->conn, RIGHT_DESCRIBE, RESOURCE_TOPIC, m->topic))
                        page.uncopied[page.n_uncopied++] = m;
        page_send(&page, r);
}

/* Stores a report about a topic that is not being copied. A user who runs a mirror needs no right
 * on that topic, because a missing right may be the very reason for the report. */
static void take_uncopied(struct request *r, Drmq__Proto__MirrorReport m, bool runs_mirror) {
        char problem[MIRROR_PROBLEM_MAX];

        m.problem = copy_printable(problem, sizeof(problem) - 1, m.problem);
        if (topic_name_is_valid(m.topic) &&
            (runs_mirror || (r->conn && conn_may(r->conn, RIGHT_MANAGE, RESOURCE_TOPIC, m.topic))))
                uncopied_note(r->broker, &m);
}

void handle_mirror_report(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorReportRequest *q = NULL;
        struct page page = {};
        bool runs_mirror = false;

        if (!request_unpack(r, &drmq__proto__mirror_report_request__descriptor, (void **) &q) ||
            !admit(r, MAX(q->n_report, q->n_uncopied), handle_mirror_report))
                return;
        for (size_t i = 0; i < q->n_uncopied; i++)
                if (!mirror_source_is_valid(r, q->uncopied[i]->source))
                        return;

        for (size_t i = 0; i < q->n_report; i++) {
                const struct topic *t =
                        state_topic(broker_metadata_state(r->broker), q->report[i]->topic);
                struct last_report *x;

                page_add(&page, r, q->report[i]->topic);
                if (!topic_is_mirrored(t) || t->mirror->state == MIRROR_PROMOTING ||
                    t->mirror->epoch != q->report[i]->epoch)
                        continue;
                x = report_get(r->broker, t);
                if (x)
                        report_store(x, q->report[i], io_now(r->broker->io));
                uncopied_on_copied(r->broker, t);
                runs_mirror = true;
        }
        for (size_t i = 0; i < q->n_uncopied; i++)
                take_uncopied(r, *q->uncopied[i], runs_mirror);
        page_send(&page, r);
}

/* ---- Changes ---- */

#define IN(state) (1u << MIRROR_##state)
#define ACTION(name) DRMQ__PROTO__MIRROR_ACTION__MIRROR_##name

static const struct transition {
        unsigned from; /* a set of states */
        enum mirror_state to;
} transitions[] = {
        [ACTION(STOP)] = { IN(MIRRORING) | IN(VERIFYING), MIRROR_STOPPED },
        [ACTION(RESUME)] = { IN(STOPPED) | IN(VERIFYING), MIRROR_MIRRORING },
        [ACTION(ADOPT)] = { IN(NONE) | IN(PROMOTED), MIRROR_VERIFYING },
        [ACTION(CHECK)] = { IN(MIRRORING), MIRROR_MIRRORING },
        [ACTION(PROMOTE)] = { IN(MIRRORING), MIRROR_PROMOTING },
        [ACTION(FORCE)] = { IN(MIRRORING) | IN(STOPPED) | IN(VERIFYING), MIRROR_PROMOTING },
        [ACTION(OPEN)] = { IN(PROMOTING), MIRROR_PROMOTED },
        [ACTION(IDENTIFY)] = { IN(MIRRORING), MIRROR_MIRRORING },
};

struct change {
        struct waiter waiter;
        struct request *request;
        Drmq__Proto__MirrorChangeRequest *message;
};

static void on_changed(struct waiter *w, int error) {
        struct change *c = CONTAINER_OF(w, struct change, waiter);
        struct page page = {};

        for (size_t i = 0; error >= 0 && i < c->message->n_change; i++)
                page_add(&page, c->request, c->message->change[i]->topic);
        if (error >= 0)
                page_send(&page, c->request);
        else
                mirror_fail(c->request, broker_metadata(c->request->broker), error);
        message_free(c->message);
        mem_free(c);
}

/* Returns the topic if the change fits it, or NULL. */
static const struct topic *change_topic(const struct broker *b,
                                        Drmq__Proto__MirrorAction action,
                                        const Drmq__Proto__MirrorChange *c) {
        const struct topic *t = state_topic(broker_metadata_state(b), c->topic);

        return t && t->partitions[0]->id == c->partition_id &&
                               c->epoch == (t->mirror ? t->mirror->epoch : 0) &&
                               transitions[action].from &
                                       1u << (t->mirror ? t->mirror->state : MIRROR_NONE)
                       ? t
                       : NULL;
}

static void begin_check(struct broker *b, const struct topic *t) {
        struct last_report *x = report_get(b, t);

        if (!x)
                return; /* the client sees that there is no check, and asks again */
        x->check = io_random_u64(b->io) | 1;
        x->check_usec = io_now(b->io);
        x->is_quiet = false;
}

static void write_change(struct byte_writer *w,
                         const struct topic *t,
                         Drmq__Proto__MirrorAction action,
                         const Drmq__Proto__MirrorChange *c) {
        struct mirror m = action == ACTION(ADOPT)
                                  ? mirror_from(c->source, MIRROR_NONE, c->epoch % UINT32_MAX + 1)
                                  : *t->mirror;
        char error[MIRROR_ERROR_MAX + 1];

        if (action == ACTION(IDENTIFY))
                m.topic_id = c->source->topic_id;
        m.state = transitions[action].to;
        m.error = m.state == MIRROR_STOPPED ? copy_printable(error,
                                                             MIRROR_ERROR_MAX,
                                                             c->error[0] ? c->error : "stopped")
                                            : "";
        mirror_write(w, t->name, c->partition_id, t->mirror, &m);
}

/* A promotion applies to all of its topics or to none. */
static bool all_are_confirmed(const struct broker *b, const Drmq__Proto__MirrorChangeRequest *q) {
        for (size_t i = 0; i < q->n_change; i++) {
                const struct topic *t = state_topic(broker_metadata_state(b), q->change[i]->topic);

                if (t && t->mirror && t->mirror->state >= MIRROR_PROMOTING)
                        continue;
                t = change_topic(b, q->action, q->change[i]);
                if (!t || !is_confirmed(report_find(b, t), io_now(b->io)))
                        return false;
        }
        return true;
}

void handle_mirror_change(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__MirrorChangeRequest *q = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct broker *b = r->broker;
        struct change *c;
        bool is_allowed;

        if (!request_unpack(r, &drmq__proto__mirror_change_request__descriptor, (void **) &q) ||
            !admit(r, q->n_change, handle_mirror_change))
                return;
        if (q->action < ACTION(STOP) || q->action > ACTION(IDENTIFY)) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to change mirrors is malformed");
                return;
        }
        for (size_t i = 0;
             (q->action == ACTION(ADOPT) || q->action == ACTION(IDENTIFY)) && i < q->n_change;
             i++)
                if (!mirror_source_is_valid(r, q->change[i]->source))
                        return;
        c = new0(struct change, 1);
        if (!c) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        is_allowed = q->action != ACTION(PROMOTE) || all_are_confirmed(b, q);
        for (size_t i = 0; is_allowed && i < q->n_change; i++) {
                const struct topic *t = change_topic(b, q->action, q->change[i]);

                if (t && q->action == ACTION(CHECK))
                        begin_check(b, t);
                else if (t)
                        write_change(&w, t, q->action, q->change[i]);
        }
        *c = (struct change){ .request = r, .message = TAKE_PTR(q) };
        mirror_propose(broker_metadata(b), ENTRY_ADMIN, &w, &c->waiter, on_changed);
}
