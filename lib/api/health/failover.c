/* SPDX-License-Identifier: Apache-2.0 */
#include "api/health/failover.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/health/inquiry.h"
#include "base/alloc.h"
#include "base/text/plural.h"
#include "proto/stop.h"

#define NAMES_MAX 120u
/* Room for ", and 1234567 more". */
#define ENDING_MAX 20u
#define METADATA_USEC (2 * USEC_PER_SEC)

/* Returns NULL after an error, because the names are only an addition. */
static Drmq__Proto__MetadataResponse *list_topics(drmq_client *c) {
        Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        const usec_t timeout_usec = c->timeout_usec;
        Drmq__Proto__MetadataResponse *m = NULL;

        q.all = true;
        c->timeout_usec = MIN(timeout_usec, METADATA_USEC);
        (void) client_call_to(c, ROSTER_HERE, FRAME_METADATA, &q, inquiry_keep, (void *) &m);
        c->timeout_usec = timeout_usec;
        return m;
}

static bool is_among(uint64_t id, const uint64_t *all, size_t n) {
        for (size_t i = 0; i < n; i++)
                if (all[i] == id)
                        return true;
        return false;
}

/* Writes "a, b, and 3 more". Returns whether these shards hold a topic. */
static bool name_topics(const Drmq__Proto__MetadataResponse *m,
                        const uint64_t *shards,
                        size_t n_shards,
                        char dest[static NAMES_MAX]) {
        size_t at = 0, n_more = 0;

        for (size_t i = 0; m && i < m->n_topic; i++) {
                const Drmq__Proto__Topic *t = m->topic[i];
                size_t k = 0;

                while (k < t->n_partition && !is_among(t->partition[k]->shard, shards, n_shards))
                        k++;
                if (k == t->n_partition)
                        continue;
                if (at > 0 && at + 2 + strlen(t->name) + ENDING_MAX > NAMES_MAX)
                        n_more++;
                else
                        at += (size_t) snprintf(dest + at,
                                                NAMES_MAX - at,
                                                "%s%.*s",
                                                at > 0 ? ", " : "",
                                                (int) (NAMES_MAX - ENDING_MAX),
                                                t->name);
        }
        if (n_more > 0)
                (void) snprintf(dest + at, NAMES_MAX - at, ", and %zu more", n_more);
        return at > 0;
}

void client_name_few_replicas(drmq_client *c, struct problem_list *l) {
        _cleanup_(message_freep) Drmq__Proto__MetadataResponse *topics = NULL;
        _cleanup_(inquiry_done) struct inquiry x = { .client = c };
        _cleanup_(mem_freep) uint64_t *shards = NULL;
        struct problem *notice = NULL;
        char names[NAMES_MAX];
        size_t n = 0;

        for (size_t i = 0; i < l->n; i++)
                if (streq(l->all[i].type.code, problem_types[PROBLEM_FEW_REPLICAS].code))
                        notice = l->all + i;
        if (!notice || inquiry_ask_first(&x) < 0)
                return;
        shards = new (uint64_t, x.first->n_shard + 1);
        for (size_t i = 0; shards && i < x.first->n_shard; i++)
                if (shard_has_few_replicas(&x.census, x.first->shard[i]))
                        shards[n++] = x.first->shard[i]->shard;
        topics = list_topics(c);
        if (name_topics(topics, shards, n, names))
                (void) snprintf(notice->text,
                                sizeof(notice->text),
                                "these topics have fewer than three replicas: %s",
                                names);
}

/* Fills @ret, which has room for the census. Return: the number of nodes; -ENOENT. */
static ssize_t select_nodes(const struct inquiry *x,
                            const struct stop_request *q,
                            struct problem_list *l,
                            uint64_t *ret) {
        bool has_rack = false;
        size_t n = 0;

        for (size_t i = 0; i < x->census.n; i++) {
                const Drmq__Proto__ClusterNode *node = x->nodes->node[i];
                const bool is_in_rack = q->rack && node->rack[0] && streq(node->rack, q->rack);

                if (streq(node->state, "removed"))
                        continue;
                has_rack |= is_in_rack;
                if (is_in_rack || is_among(node->id, q->nodes, q->n_nodes) ||
                    (!q->rack && q->n_nodes == 0 && node->id == x->first->node_id))
                        ret[n++] = node->id;
        }
        for (size_t i = 0; i < q->n_nodes; i++)
                if (!is_among(q->nodes[i], ret, n))
                        problem_add(l,
                                    PROBLEM_NODE_CRITICAL,
                                    q->nodes[i],
                                    PROBLEM_NO_SHARD,
                                    "There is no node %" PRIu64,
                                    q->nodes[i]);
        if (q->rack && !has_rack)
                problem_add(l,
                            PROBLEM_NODE_CRITICAL,
                            0,
                            PROBLEM_NO_SHARD,
                            "No node is in rack '%s'",
                            q->rack);
        return problem_list_is_healthy(l) ? (ssize_t) n : -ENOENT;
}

/* Without its leader's view, a shard is safe only if none of the nodes is, or is to be, a member. */
static bool is_affected(const Drmq__Proto__ShardView *view, const uint64_t *nodes, size_t n) {
        for (size_t i = 0; i < view->n_member; i++)
                if (is_among(view->member[i]->node_id, nodes, n))
                        return true;
        for (size_t i = 0; i < view->n_node; i++)
                if (is_among(view->node[i], nodes, n))
                        return true;
        return view->shard == 0;
}

/* Whether the node has this problem itself. It also passes on some problems of other nodes. */
static bool reports(const Drmq__Proto__ShardsResponse *m, enum problem_id id) {
        for (size_t i = 0; m->problems && i < m->problems->n_problem; i++)
                if (m->problems->problem[i]->node_id == m->node_id &&
                    streq(m->problems->problem[i]->code, problem_types[id].code))
                        return true;
        return false;
}

/* A quorum is of no use to clients that cannot connect to the remaining nodes, or have no gateway left. */
static void
check_access(const struct inquiry *x, const uint64_t *nodes, size_t n, struct problem_list *l) {
        bool loses_gateway = false, keeps_gateway = false;
        uint64_t without_gateway = 0;

        for (size_t i = 0; i < x->census.n; i++) {
                const uint64_t id = x->census.nodes[i].id;
                const Drmq__Proto__ShardsResponse *m =
                        id == x->first->node_id ? x->first : x->reports[i].response;

                if (!m)
                        continue;
                if (is_among(id, nodes, n)) {
                        loses_gateway |= !reports(m, PROBLEM_GATEWAY_DOWN);
                        continue;
                }
                if (reports(m, PROBLEM_GATEWAY_DOWN))
                        without_gateway = id;
                else
                        keeps_gateway = true;
                if (reports(m, PROBLEM_TLS_UNAVAILABLE) || reports(m, PROBLEM_CERTIFICATE))
                        problem_add(
                                l,
                                PROBLEM_NODE_CRITICAL,
                                id,
                                PROBLEM_NO_SHARD,
                                "Clients may be unable to use node %" PRIu64
                                ", which has an expired, rejected or unsuitable TLS certificate",
                                id);
        }
        if (loses_gateway && without_gateway != 0 && !keeps_gateway)
                problem_add(
                        l,
                        PROBLEM_NODE_CRITICAL,
                        without_gateway,
                        PROBLEM_NO_SHARD,
                        "No working gateway would remain on the other machines. Start that of node %" PRIu64,
                        without_gateway);
}

int client_check_stop(drmq_client *c, const struct stop_request *q, struct problem_list *l) {
        _cleanup_(message_freep) Drmq__Proto__MetadataResponse *topics = NULL;
        _cleanup_(inquiry_done) struct inquiry x = { .client = c };
        const struct stop_rules rules = { &x.census, STOP_LAG_USEC_MAX, .excuses_faults = false };
        _cleanup_(mem_freep) uint64_t *nodes = NULL;
        const Drmq__Proto__ShardsResponse *all;
        ssize_t n;
        int r;

        r = inquiry_ask_all(&x);
        if (r < 0)
                return r;
        nodes = new (uint64_t, x.census.n + 1);
        if (!nodes)
                return client_no_memory(c);
        n = select_nodes(&x, q, l, nodes);
        if (n < 0)
                return (int) n;
        check_access(&x, nodes, (size_t) n, l);

        /* The first node may be behind, and not know all shards. */
        all = x.first;
        for (size_t i = 0; i < x.census.n; i++)
                if (x.reports[i].response && x.reports[i].response->n_shard > all->n_shard)
                        all = x.reports[i].response;
        for (size_t i = 0; i < all->n_shard; i++) {
                const Drmq__Proto__ShardView *view = all->shard[i],
                                             *leader = inquiry_leader_view(&x, view->shard);
                const bool has_few = shard_has_few_replicas(&x.census, view);
                char why[STOP_WHY_MAX] = "no leader responds", names[NAMES_MAX];

                if (view->is_spare || (has_few && q->ignores_few_replicas) ||
                    (leader ? shard_can_lose(&rules, leader, nodes, (size_t) n, why)
                            : !is_affected(view, nodes, (size_t) n)))
                        continue;
                if (has_few && !topics)
                        topics = list_topics(c);
                if (!has_few || !name_topics(topics, &view->shard, 1, names))
                        names[0] = '\0';
                problem_add(l,
                            PROBLEM_NODE_CRITICAL,
                            0,
                            view->shard,
                            "Shard %" PRIu64 " would have no quorum: %s%s%s",
                            view->shard,
                            why,
                            names[0] ? "; it holds " : "",
                            names);
        }
        return 0;
}
