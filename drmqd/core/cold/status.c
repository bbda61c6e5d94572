/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/cold/status.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "drmqd/core/cold/cache.h"
#include "drmqd/core/cold/sample.h"
#include "drmqd/core/cold/tiering.h"
#include "drmqd/core/node/route.h"
#include "proto/message.h"

/* A ColdResponse and its rows. The texts are borrowed. */
struct draft {
        Drmq__Proto__ColdResponse response;
        Drmq__Proto__ColdNode *nodes;
        Drmq__Proto__ColdShard *shards;
        Drmq__Proto__ColdTopic *topics;
};

static void draft_done(struct draft *d) {
        mem_free(d->response.node);
        mem_free(d->response.shard);
        mem_free(d->response.topic);
        mem_free(d->nodes);
        mem_free(d->shards);
        mem_free(d->topics);
}

static int draft_init(struct draft *d, size_t n_nodes, size_t n_shards, size_t n_topics) {
        Drmq__Proto__ColdResponse *m = &d->response;

        drmq__proto__cold_response__init(m);
        m->node = new (Drmq__Proto__ColdNode *, n_nodes + 1);
        m->shard = new (Drmq__Proto__ColdShard *, n_shards + 1);
        m->topic = new (Drmq__Proto__ColdTopic *, n_topics + 1);
        d->nodes = new (Drmq__Proto__ColdNode, n_nodes + 1);
        d->shards = new (Drmq__Proto__ColdShard, n_shards + 1);
        d->topics = new (Drmq__Proto__ColdTopic, n_topics + 1);
        return m->node && m->shard && m->topic && d->nodes && d->shards && d->topics ? 0 : -ENOMEM;
}

static void add_node(struct draft *d, uint64_t id, const char *url, const char *failure) {
        Drmq__Proto__ColdNode *n = d->nodes + d->response.n_node;

        drmq__proto__cold_node__init(n);
        n->node_id = id;
        n->url = (char *) url;
        n->failure = (char *) failure;
        d->response.node[d->response.n_node++] = n;
}

static Drmq__Proto__ColdShard *add_shard(struct draft *d, uint64_t number) {
        Drmq__Proto__ColdShard *s = d->shards + d->response.n_shard;

        drmq__proto__cold_shard__init(s);
        s->shard = number;
        return d->response.shard[d->response.n_shard++] = s;
}

/* Adds to the last row if that is the topic's. */
static void
add_topic(struct draft *d, const char *name, uint64_t local, uint64_t cold, uint64_t pending) {
        Drmq__Proto__ColdResponse *m = &d->response;
        Drmq__Proto__ColdTopic *t = m->n_topic > 0 ? m->topic[m->n_topic - 1] : NULL;

        if (!t || !streq(t->name, name)) {
                t = d->topics + m->n_topic;
                drmq__proto__cold_topic__init(t);
                t->name = (char *) name;
                m->topic[m->n_topic++] = t;
        }
        t->local_bytes += local;
        t->cold_bytes += cold;
        t->pending_bytes += pending;
}

/* ---- This node ---- */

bool cold_node_problem(const struct broker *b, char dest[static COLD_PROBLEM_MAX]) {
        const struct cold_sampler_status sampler = cold_sampler_status(b->cold_sampler);
        struct cold_cache_status cache;
        struct io_bucket_error error;

        dest[0] = '\0';
        cold_cache_status(b->cold_cache, &cache);
        if (!b->io->bucket && broker_metadata_state(b)->cold.is_used)
                (void) snprintf(dest, COLD_PROBLEM_MAX, COLD_NO_BUCKET_TEXT);
        else if (io_bucket_check_files(b->io->bucket, &error) < 0)
                (void) snprintf(dest, COLD_PROBLEM_MAX, "%s", error.text);
        else if (sampler.n_findings > 0)
                (void) snprintf(
                        dest,
                        COLD_PROBLEM_MAX,
                        "%zu object(s) cannot be read; %s is %s. Put it back, or give its messages up with drmqctl cold accept-loss",
                        sampler.n_findings,
                        sampler.findings->key,
                        sampler.findings->is_missing ? "missing" : "corrupt");
        else if (cache.error_text)
                (void) snprintf(dest, COLD_PROBLEM_MAX, "%s", cache.error_text);
        return dest[0];
}

static uint64_t bytes_from(const struct partition *p, uint64_t offset) {
        return p->n_bytes - MIN(p->n_bytes, partition_bytes_below(p, MAX(offset, p->first_offset)));
}

static void report_topic(struct draft *d, const struct broker *b, const struct topic *t) {
        const bool is_tiered = policy_is_tiered(&t->policy.policy);
        uint64_t local = 0, cold = 0, pending = 0;

        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct shard *s = broker_find_shard(b, broker_shard_of(b, t->partitions[i]));
                const struct partition *p =
                        s && shard_is_writable(s) ? state_partition(s->state, t->partitions[i]->id)
                                                  : NULL;

                if (!p)
                        continue;
                local += bytes_from(p, p->cold.local_offset);
                cold += partition_cold_bytes(p);
                pending += is_tiered ? bytes_from(p, p->cold.cold_offset) : 0;
        }
        if (is_tiered || cold > 0)
                add_topic(d, t->name, local, cold, pending);
}

/* Whether the shard has yet to log that a topic was deleted or has become tiered. */
static bool lags_behind_topics(const struct shard *s, const struct state *metadata) {
        MAP_FOREACH(&s->state->partitions, n) {
                const struct partition *p = CONTAINER_OF(n, struct partition, by_id);
                const struct topic_partition *tp = state_topic_partition(metadata, p->id);

                if (tp ? policy_is_tiered(&tp->topic->policy.policy) && !partition_is_tiered(p)
                       : p->cold.n_extents > 0 && p->id < metadata->next_partition_id)
                        return true;
        }
        return false;
}

/* @t holds the text of the failure. */
static void report_shard(struct draft *d,
                         const struct broker *b,
                         const struct shard *s,
                         bool is_flush,
                         struct tiering_status *t) {
        Drmq__Proto__ColdShard *row = add_shard(d, s->number);
        struct cleaner_status cleaner = { 0 };
        struct shard_log_stats log;

        tiering_status(s->tiering, t);
        shard_log_stats(s->log, &log);
        if (s->number != SHARD_METADATA && s->state->cold.is_used)
                cleaner_status(s->cleaner, &cleaner);
        if (!t->error[0] && cleaner.error < 0 && !cleaner.is_cleaning)
                (void) snprintf(t->error,
                                sizeof(t->error),
                                "node %" PRIu64 " cannot clean its replica: %s",
                                s->node_id,
                                cleaner_error_text(cleaner.error));

        /* A client repeats its flush until every shard has a leader that has accepted it. */
        if (shard_is_writable(s) &&
            !(is_flush &&
              (!t->has_accepted_flush || lags_behind_topics(s, broker_metadata_state(b))))) {
                row->leader_node_id = s->node_id;
                row->term = raft_term(s->raft);
        }
        row->local_bytes = log.n_bytes;
        row->cold_bytes = t->cold_bytes;
        row->n_objects = t->n_objects;
        row->pending_bytes = t->pending_bytes;
        row->garbage_bytes = t->garbage_bytes;
        row->lag_ms = t->lag_ms;
        row->checkpoint_ms = t->checkpoint_ms;
        row->n_errors = t->n_errors;
        row->failure = t->error;
        row->is_flushing = t->is_flushing || cleaner.is_cleaning;
        row->is_unconditional = t->is_unconditional;
}

int cold_status_new(const struct broker *b,
                    const Drmq__Proto__ColdRequest *q,
                    Drmq__Proto__ColdResponse **ret) {
        const struct map *topics = &broker_metadata_state(b)->topics;
        _cleanup_(mem_freep) struct tiering_status *all =
                new (struct tiering_status, b->n_shards + 1);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        _cleanup_(draft_done) struct draft d = { 0 };
        char problem[COLD_PROBLEM_MAX];
        int r;

        if (!all || draft_init(&d, 1, b->n_shards, q->topics ? topics->n_nodes : 0) < 0)
                return -ENOMEM;
        (void) cold_node_problem(b, problem);
        add_node(&d,
                 datadir_identity(b->datadir)->node_id,
                 b->io->bucket ? b->io->bucket->url : "",
                 problem);
        for (size_t i = 0; i < b->n_shards; i++)
                report_shard(&d,
                             b,
                             b->shards[i],
                             q->action == DRMQ__PROTO__COLD_ACTION__COLD_FLUSH,
                             all + i);
        if (q->topics)
                MAP_FOREACH(topics, n)
                        report_topic(&d, b, CONTAINER_OF(n, struct topic, by_name));

        r = message_pack(&d.response, &w);
        return r < 0 ? r
                     : message_unpack(response_descriptor(FRAME_COLD),
                                      (struct slice){ .data = w.data, .size = w.size },
                                      (void **) ret);
}

/* ---- The cluster ---- */

/* The figures are those of the newest leader, or of any replica if there is none. */
static void merge_shard(Drmq__Proto__ColdShard *to, const Drmq__Proto__ColdShard *from) {
        const Drmq__Proto__ColdShard old = *to;

        if (from->term >= old.term)
                *to = *from;
        to->local_bytes = MAX(old.local_bytes, from->local_bytes);
        to->n_errors = old.n_errors + from->n_errors;
        to->is_flushing = old.is_flushing || from->is_flushing;
        if (!to->failure[0])
                to->failure = old.failure[0] ? old.failure : from->failure;
}

static void merge_report(struct draft *d, const struct cold_node_report *report) {
        const Drmq__Proto__ColdResponse *m = report->response;

        if (!m || m->n_node != 1) {
                add_node(d, report->node_id, "", report->failure);
                return;
        }
        add_node(d, report->node_id, m->node[0]->url, m->node[0]->failure);
        for (size_t i = 0, k = 0; i < m->n_shard; i++) {
                while (k < d->response.n_shard && d->shards[k].shard < m->shard[i]->shard)
                        k++;
                if (k < d->response.n_shard && d->shards[k].shard == m->shard[i]->shard)
                        merge_shard(d->shards + k, m->shard[i]);
        }
}

static int topic_compare(const void *a, const void *b) {
        return strcmp((*(Drmq__Proto__ColdTopic *const *) a)->name,
                      (*(Drmq__Proto__ColdTopic *const *) b)->name);
}

static int node_compare(const void *a, const void *b) {
        return CMP(((const Drmq__Proto__ColdNode *) a)->node_id,
                   ((const Drmq__Proto__ColdNode *) b)->node_id);
}

int cold_status_answer(struct request *r, const struct cold_node_report *reports, size_t n) {
        const struct map *shards = &broker_metadata_state(r->broker)->cluster.shards;
        _cleanup_(mem_freep) const Drmq__Proto__ColdTopic **topics = NULL;
        _cleanup_(draft_done) struct draft d = { 0 };
        size_t n_topics = 0;

        /* Another node merges this report itself, and must not take a missing replica for an empty one. */
        if (r->peer_node_id != 0) {
                request_answer(r, reports->response, NULL, 0, NULL, 0);
                return 0;
        }

        for (size_t i = 0; i < n; i++)
                n_topics += reports[i].response ? reports[i].response->n_topic : 0;
        topics = new (const Drmq__Proto__ColdTopic *, n_topics + 1);
        if (!topics || draft_init(&d, n, shards->n_nodes + 1, n_topics) < 0)
                return -ENOMEM;

        (void) add_shard(&d, SHARD_METADATA);
        MAP_FOREACH(shards, i) {
                const struct cluster_shard *s = CONTAINER_OF(i, struct cluster_shard, by_number);

                if (s->number != SHARD_METADATA && cluster_shard_is_made(s))
                        (void) add_shard(&d, s->number);
        }
        n_topics = 0;
        for (const struct cold_node_report *x = reports; x < reports + n; x++) {
                merge_report(&d, x);
                for (size_t i = 0; x->response && i < x->response->n_topic; i++)
                        topics[n_topics++] = x->response->topic[i];
        }
        qsort(d.nodes, n, sizeof(d.nodes[0]), node_compare);
        qsort(topics, n_topics, sizeof(void *), topic_compare);
        for (size_t i = 0; i < n_topics; i++)
                add_topic(&d,
                          topics[i]->name,
                          topics[i]->local_bytes,
                          topics[i]->cold_bytes,
                          topics[i]->pending_bytes);
        request_answer(r, &d.response, NULL, 0, NULL, 0);
        return 0;
}
