/* SPDX-License-Identifier: Apache-2.0 */

/* Lists and promotes mirrored topics. drmq-protocol(7) describes the steps of a promotion. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "api/mirrors.h"
#include "api/topics.h"
#include "base/alloc.h"
#include "base/text/format.h"

#define POLL_USEC (100 * USEC_PER_MSEC)
/* A running mirror that can read its source reports within this time. */
#define REPORT_USEC (3 * USEC_PER_SEC)

#define STATE(name) DRMQ__PROTO__MIRROR_STATE__MIRROR_##name
#define ACTION(name) DRMQ__PROTO__MIRROR_ACTION__MIRROR_##name

/* ---- The list ---- */

struct listing {
        drmq_client *client;
        struct drmq_mirror *all;
        size_t n, n_allocated;
        char *after;
        bool with_missing;
};

static void listing_done(struct listing *l) {
        mem_free(l->all);
}

static int take_mirror(drmq_client *c, const Drmq__Proto__Mirror *m, struct drmq_mirror *ret) {
        static const char *const states[] = { "none",      "mirroring", "stopped",
                                              "verifying", "promoting", "promoted" };

        if (!m->source)
                return client_no_sense(c);
        *ret = (struct drmq_mirror){
                .topic = client_keep_string(c, m->topic),
                .state = (size_t) m->state < ELEMENTSOF(states) ? states[m->state] : "unknown",
                .source = client_keep_string(c, m->source->label),
                .source_cluster_id = client_keep_string(c, m->source->cluster_id),
                .source_topic_id = client_keep_string(c, m->source->topic_id),
                .problem = client_keep_string(c, m->problem),
                .changed_ms = m->changed_ms,
                .has_report = m->report,
                .has_exited = m->report && m->report->is_last,
                .report_age_usec = m->report_age_ms * USEC_PER_MSEC,
                .lag = m->report ? m->report->lag : 0,
                .lag_usec = m->report ? m->report->lag_ms * USEC_PER_MSEC : 0,
        };
        return ret->topic && ret->source && ret->source_cluster_id && ret->source_topic_id &&
                               ret->problem
                       ? 0
                       : client_no_memory(c);
}

static int on_page(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MirrorsResponse *m = (const void *) answer;
        struct listing *l = userdata;

        if (r < 0)
                return r;
        if (m->after[0] && strcmp(m->after, l->after) <= 0)
                return client_no_sense(l->client);
        l->after = client_keep_string(l->client, m->after);
        if (!l->after || !grow(l->all, l->n_allocated, l->n + m->n_mirror + m->n_uncopied + 1))
                return client_no_memory(l->client);
        for (size_t i = 0; r >= 0 && i < m->n_mirror; i++)
                r = take_mirror(l->client, m->mirror[i], l->all + l->n++);
        for (size_t i = 0; r >= 0 && l->with_missing && i < m->n_uncopied; i++) {
                r = take_mirror(l->client, m->uncopied[i], l->all + l->n);
                l->all[l->n++].state = MIRROR_STATE_MISSING;
        }
        return r;
}

static int list(drmq_client *c, bool with_missing, const struct drmq_mirror **ret, size_t *ret_n) {
        Drmq__Proto__MirrorsRequest q = DRMQ__PROTO__MIRRORS_REQUEST__INIT;
        _cleanup_(listing_done) struct listing l = { .client = c,
                                                     .after = q.after,
                                                     .with_missing = with_missing };
        struct drmq_mirror *kept;

        client_forget(c);
        do {
                const int r =
                        client_call_to(c, ROSTER_SHARD_METADATA, FRAME_MIRRORS, &q, on_page, &l);

                if (r < 0)
                        return r;
                q.after = l.after;
        } while (q.after[0]);

        kept = client_keep(c, (l.n + 1) * sizeof(*kept));
        if (!kept)
                return client_no_memory(c);
        *ret = memcpy(kept, l.all, l.n * sizeof(*kept));
        *ret_n = l.n;
        return 0;
}

_public_ int drmq_mirrors_list(drmq_client *c, const struct drmq_mirror **ret, size_t *ret_n) {
        assert_return(c && ret && ret_n, -EINVAL);

        return list(c, /* with_missing= */ false, ret, ret_n);
}

int mirrors_list_with_missing(drmq_client *c, const struct drmq_mirror **ret, size_t *ret_n) {
        return list(c, /* with_missing= */ true, ret, ret_n);
}

/* ---- Promotion ---- */

struct promotion {
        drmq_client *client;
        const char *const *topics;
        size_t n;
        usec_t begun_usec, wait_usec;
        Drmq__Proto__MirrorsResponse *last; /* has one mirror for each topic */
        struct drmq_promotion *results;
};

static void promotion_done(struct promotion *p) {
        message_free(p->last);
}

static int check_topics(const struct promotion *p, const Drmq__Proto__MirrorsResponse *m) {
        for (size_t i = 0; i < p->n; i++) {
                if (i >= m->n_mirror || !streq(m->mirror[i]->topic, p->topics[i]) ||
                    (p->last && p->last->mirror[i]->partition_id != m->mirror[i]->partition_id)) {
                        client_say(p->client, "topic %s does not exist", p->topics[i]);
                        return -ENOENT;
                }
                if (!m->mirror[i]->source) {
                        client_say(p->client, "topic %s is not a mirror", p->topics[i]);
                        return -EINVAL;
                }
        }
        return 0;
}

/* The response is only borrowed, so it is copied. */
static int on_states(int r, const ProtobufCMessage *answer, void *userdata) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct promotion *p = userdata;
        void *copy;

        if (r >= 0)
                r = check_topics(p, (const void *) answer);
        if (r < 0)
                return r;
        if (message_pack(answer, &w) < 0 ||
            message_unpack(answer->descriptor,
                           (struct slice){ .data = w.data, .size = w.size },
                           &copy) < 0)
                return client_no_memory(p->client);
        message_free(p->last);
        p->last = copy;
        return 0;
}

static int refresh(struct promotion *p) {
        Drmq__Proto__MirrorsRequest q = DRMQ__PROTO__MIRRORS_REQUEST__INIT;

        q.topic = (char **) p->topics;
        q.n_topic = p->n;
        return client_call_to(p->client, ROSTER_SHARD_METADATA, FRAME_MIRRORS, &q, on_states, p);
}

static int change(struct promotion *p, Drmq__Proto__MirrorAction action) {
        _cleanup_(mem_freep) Drmq__Proto__MirrorChange *changes =
                new (Drmq__Proto__MirrorChange, p->n);
        _cleanup_(mem_freep) Drmq__Proto__MirrorChange **pointers =
                new (Drmq__Proto__MirrorChange *, p->n);
        Drmq__Proto__MirrorChangeRequest q = DRMQ__PROTO__MIRROR_CHANGE_REQUEST__INIT;

        if (!changes || !pointers)
                return client_no_memory(p->client);
        for (size_t i = 0; i < p->n; i++) {
                drmq__proto__mirror_change__init(changes + i);
                changes[i].topic = (char *) p->topics[i];
                changes[i].partition_id = p->last->mirror[i]->partition_id;
                changes[i].epoch = p->last->mirror[i]->epoch;
                pointers[i] = changes + i;
        }
        q.action = action;
        q.change = pointers;
        q.n_change = p->n;
        return client_call_to(
                p->client, ROSTER_SHARD_METADATA, FRAME_MIRROR_CHANGE, &q, on_states, p);
}

static size_t count_below(const struct promotion *p, Drmq__Proto__MirrorState state) {
        size_t n = 0;

        for (size_t i = 0; i < p->n; i++)
                n += p->last->mirror[i]->state < state;
        return n;
}

static usec_t elapsed_usec(const struct promotion *p) {
        return usec_sub(io_now(p->client->io), p->begun_usec);
}

/* Whether a mirror has reported since about when the promotion began, and has not exited. */
static bool is_running(const struct promotion *p, const Drmq__Proto__Mirror *m) {
        return m->report && !m->report->is_last &&
               m->report_age_ms * USEC_PER_MSEC < MAX(elapsed_usec(p), REPORT_USEC);
}

static bool is_worth_waiting(const struct promotion *p, const Drmq__Proto__Mirror *m) {
        const bool is_reading = is_running(p, m) && !m->report->problem[0];

        return m->state == STATE(MIRRORING) &&
               elapsed_usec(p) < (is_reading ? p->wait_usec : MIN(p->wait_usec, REPORT_USEC));
}

/* ---- What the user is told ---- */

static const char *format_age(char dest[static FORMAT_MAX], uint64_t ms) {
        return format_duration(dest, MAX(ms / 1000, UINT64_C(1)) * USEC_PER_SEC);
}

/* Says why the topic is not confirmed. *@ret_advice says what to do about it. */
static char *
describe_cause(const struct promotion *p, const Drmq__Proto__Mirror *m, const char **ret_advice) {
        const Drmq__Proto__MirrorReport *report = m->report;
        char age[FORMAT_MAX];

        *ret_advice = "Solve that and try again";
        if (m->state == STATE(STOPPED))
                return mem_asprintf("Mirroring has stopped: %s", m->error);
        if (!is_running(p, m)) {
                *ret_advice = "Run the same drmq-mirror command with --promote";
                return report && report->is_last
                               ? mem_asprintf(
                                         "drmq-mirror exited %s ago, so nothing can check %s for newer messages",
                                         format_age(age, m->report_age_ms),
                                         m->source->label)
                               : mem_asprintf(
                                         "No drmq-mirror is running that could check %s for newer messages",
                                         m->source->label);
        }
        if (report->problem[0])
                return mem_asprintf("drmq-mirror reports: %s", report->problem);
        *ret_advice = "Stop the producers of the source and try again";
        if (report->lag > 0)
                return mem_asprintf("The topic lags behind %s by %" PRIu64 " offset%s",
                                    m->source->label,
                                    report->lag,
                                    report->lag == 1 ? "" : "s");
        if (report->check != 0 && m->state == STATE(MIRRORING))
                return mem_asprintf("%s is still receiving messages", m->source->label);
        *ret_advice = "Try again";
        return mem_asprintf("drmq-mirror has not finished checking %s", m->source->label);
}

static char *describe_loss(const Drmq__Proto__Mirror *m) {
        const uint64_t lag_ms = m->report ? MAX(m->report->lag_ms, m->report->progress_lag_ms) : 0;
        char age[FORMAT_MAX];

        if (!m->report)
                return mem_strdup(
                        "any messages and offset commits that were not copied; the lag is not known");
        if (m->report->lag == 0)
                return mem_asprintf(
                        "the messages and offset commits that the source has received in the last %s; the topic had no lag before that",
                        format_age(age, m->report_age_ms + lag_ms + 999));
        return mem_asprintf(
                "at least %" PRIu64
                " offset%s, and the messages and offset commits that the source has received in the last %s",
                m->report->lag,
                m->report->lag == 1 ? "" : "s",
                format_age(age, m->report_age_ms + lag_ms + 999));
}

static char *describe(const struct promotion *p, const Drmq__Proto__Mirror *m, bool is_forced) {
        const char *advice;
        _cleanup_(mem_freep) char *cause = describe_cause(p, m, &advice), *loss = describe_loss(m);

        if (m->state >= STATE(PROMOTING))
                return mem_strdup(m->state == STATE(PROMOTED) ? "It was already promoted"
                                                              : "An earlier promotion had begun");
        if (m->is_confirmed)
                return mem_strdup("");
        if (!cause || !loss)
                return NULL;
        return is_forced ? mem_asprintf("%s. It may lack %s", cause, loss)
                         : mem_asprintf("%s. %s. Or use --force; the topic may then lack %s",
                                        cause,
                                        advice,
                                        loss);
}

static int fill_results(struct promotion *p, bool is_forced) {
        for (size_t i = 0; i < p->n; i++) {
                _cleanup_(mem_freep) char *text = describe(p, p->last->mirror[i], is_forced);

                p->results[i] = (struct drmq_promotion){
                        .topic = client_keep_string(p->client, p->topics[i]),
                        .is_promoted = p->last->mirror[i]->state == STATE(PROMOTED),
                        .is_complete = p->last->mirror[i]->is_confirmed,
                        .text = text ? client_keep_string(p->client, text) : NULL,
                };
                if (!p->results[i].topic || !p->results[i].text)
                        return client_no_memory(p->client);
        }
        return 0;
}

/* ---- The steps ---- */

/* Return: 1 all topics are confirmed; 0 waiting is of no further use; an error. */
static int await_confirmation(struct promotion *p, bool force) {
        int r = change(p, ACTION(CHECK));

        while (r >= 0) {
                const usec_t until_usec = usec_add(io_now(p->client->io), POLL_USEC);
                size_t n_waiting = 0, n_hopeless = 0;
                bool lacks_check = false;

                for (size_t i = 0; i < p->n; i++) {
                        const Drmq__Proto__Mirror *m = p->last->mirror[i];

                        if (m->is_confirmed || m->state >= STATE(PROMOTING))
                                continue;
                        *(is_worth_waiting(p, m) ? &n_waiting : &n_hopeless) += 1;
                        lacks_check =
                                lacks_check || (m->state == STATE(MIRRORING) && m->check == 0);
                }
                if (n_waiting == 0 || (n_hopeless > 0 && !force && elapsed_usec(p) >= REPORT_USEC))
                        return n_hopeless == 0;

                while ((r = client_run(p->client, until_usec)) >= 0)
                        ;
                if (r == -ETIMEDOUT)
                        r = lacks_check ? change(p, ACTION(CHECK))
                                        : refresh(p); /* a new leader has none */
        }
        return r;
}

struct place {
        uint64_t shard, id;
};

struct places {
        drmq_client *client;
        struct place *all;
        size_t n, n_allocated;
};

static void places_done(struct places *ps) {
        mem_free(ps->all);
}

static int on_metadata(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__MetadataResponse *m = (const void *) answer;
        struct places *ps = userdata;

        if (r >= 0 && !m->is_current) {
                client_say(ps->client, "the cluster has no leader");
                return -EAGAIN;
        }
        for (size_t i = 0; r >= 0 && i < m->n_topic; i++) {
                const Drmq__Proto__Topic *t = m->topic[i];

                if (!grow(ps->all, ps->n_allocated, ps->n + t->n_partition + 1))
                        return client_no_memory(ps->client);
                for (size_t k = 0; k < t->n_partition; k++)
                        ps->all[ps->n++] =
                                (struct place){ t->partition[k]->shard, t->partition[k]->id };
        }
        return r;
}

static int place_compare(const void *a, const void *b) {
        return CMP(((const struct place *) a)->shard, ((const struct place *) b)->shard);
}

static int fence(const struct promotion *p) {
        Drmq__Proto__MetadataRequest metadata = DRMQ__PROTO__METADATA_REQUEST__INIT;
        Drmq__Proto__MirrorFenceRequest q = DRMQ__PROTO__MIRROR_FENCE_REQUEST__INIT;
        _cleanup_(mem_freep) uint64_t *ids = new (uint64_t, MIRROR_ROWS_MAX);
        _cleanup_(places_done) struct places ps = { .client = p->client };
        int r;

        if (!ids)
                return client_no_memory(p->client);
        metadata.topic = (char **) p->topics;
        metadata.n_topic = p->n;
        metadata.current = true;
        r = client_call_to(
                p->client, ROSTER_SHARD_METADATA, FRAME_METADATA, &metadata, on_metadata, &ps);
        if (r < 0 || ps.n == 0)
                return r;

        qsort(ps.all, ps.n, sizeof(*ps.all), place_compare);
        q.partition_id = ids;
        for (size_t i = 0; r >= 0 && i < ps.n;) {
                const uint64_t shard = ps.all[i].shard;

                for (q.n_partition_id = 0;
                     i < ps.n && ps.all[i].shard == shard && q.n_partition_id < MIRROR_ROWS_MAX;
                     i++)
                        ids[q.n_partition_id++] = ps.all[i].id;
                r = client_call_to(p->client,
                                   shard,
                                   FRAME_MIRROR_FENCE,
                                   &q,
                                   /* on_answer= */ NULL,
                                   NULL);
        }
        return r;
}

/* Return: 1 mirroring has ended for all topics; 0 refused; an error. */
static int end_mirroring(struct promotion *p, bool force) {
        for (;;) {
                const int is_confirmed = await_confirmation(p, force);
                int r = is_confirmed < 0 ? is_confirmed : fill_results(p, force);

                if (r < 0 || (!is_confirmed && !force))
                        return r;
                r = change(p, is_confirmed ? ACTION(PROMOTE) : ACTION(FORCE));
                if (r < 0 || count_below(p, STATE(PROMOTING)) == 0)
                        return r < 0 ? r : 1;
                /* The leader or a state has changed just now. */
                if (elapsed_usec(p) >= usec_add(p->wait_usec, p->client->timeout_usec)) {
                        client_say(p->client, "the mirrors keep changing; try again");
                        return -EAGAIN;
                }
        }
}

static int open_topics(struct promotion *p) {
        char cause[CALL_TEXT_MAX];
        int r = fence(p);

        if (r >= 0)
                r = change(p, ACTION(OPEN));
        if (r >= 0 && count_below(p, STATE(PROMOTED)) > 0) {
                client_say(p->client, "a mirror has taken over a topic");
                r = -EBUSY;
        }
        if (r >= 0)
                return 0;
        (void) snprintf(cause, sizeof(cause), "%s", p->client->text);
        client_say(p->client,
                   "mirroring has ended, but writes may still be rejected, so promote again: %s",
                   cause);
        return r;
}

_public_ int drmq_mirrors_promote(drmq_client *c,
                                  const char *const *topics,
                                  size_t n,
                                  bool force,
                                  uint64_t wait_usec,
                                  const struct drmq_promotion **ret) {
        _cleanup_(promotion_done) struct promotion p = {
                .client = c, .topics = topics, .n = n, .wait_usec = wait_usec
        };
        int r = 0;

        assert_return(c && topics && ret, -EINVAL);

        client_forget(c);
        if (n == 0 || n > MIRROR_TOPICS_MAX) {
                client_say(c, "1 to %u topics can be promoted at a time", MIRROR_TOPICS_MAX);
                return -EINVAL;
        }
        for (size_t i = 0; r >= 0 && i < n; i++)
                r = client_check_topic_name(c, topics[i]);
        if (r >= 0)
                r = refresh(&p);
        if (r < 0)
                return r;
        *ret = p.results = client_keep(c, n * sizeof(*p.results));
        if (!p.results)
                return client_no_memory(c);

        p.begun_usec = io_now(c->io);
        r = end_mirroring(&p, force);
        if (r <= 0)
                return r;
        r = open_topics(&p);
        for (size_t i = 0; r >= 0 && i < n; i++)
                p.results[i].is_promoted = true;
        return r < 0 ? r : 1;
}
