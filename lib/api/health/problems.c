/* SPDX-License-Identifier: Apache-2.0 */
#include "api/health/problems.h"

#include <inttypes.h>

#include "api/health/inquiry.h"
#include "base/alloc.h"
#include "proto/stop.h"

/* A node may be busy, or its name may take a second to look up. */
#define NODE_USEC (2 * USEC_PER_SEC)
/* If this machine or the cluster is overloaded, the first node responds late too. The others get this multiple of
 * its time in addition, up to the client's timeout. */
#define LOAD_FACTOR 8u
/* For a node that has refused a connection, and for all nodes if a lack of quorum is to be reported. */
#define SHORT_USEC (500 * USEC_PER_MSEC)
#define PAUSE_USEC (50 * USEC_PER_MSEC)

void inquiry_done(struct inquiry *x) {
        for (size_t i = 0; i < x->census.n; i++) {
                session_cancel(&x->reports[i].request);
                message_free(x->reports[i].response);
        }
        problem_list_done(&x->own);
        mem_free(x->reports);
        mem_free(x->census.nodes);
        message_free(x->nodes);
        message_free(x->first);
}

/* ---- Requests ---- */

int inquiry_keep(int r, const ProtobufCMessage *m, void *userdata) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};

        if (r >= 0)
                r = message_pack(m, &w);
        return r < 0 ? r
                     : message_unpack(m->descriptor,
                                      (struct slice){ .data = w.data, .size = w.size },
                                      userdata);
}

static const Drmq__Proto__ShardsRequest shards_request = {
        .base = PROTOBUF_C_MESSAGE_INIT(&drmq__proto__shards_request__descriptor),
        .problems = true,
};

/* A new, empty replica of a data shard knows no leader until the leader adds it. */
static bool has_replica(const Drmq__Proto__ShardView *view) {
        return view->role[0] && (view->shard == 0 || view->term > 0);
}

static int take_census(struct inquiry *x) {
        x->census.nodes = new (struct census_node, x->nodes->n_node + 1);
        x->reports = new0(struct report, x->nodes->n_node + 1);
        if (!x->census.nodes || !x->reports)
                return -ENOMEM;
        for (; x->census.n < x->nodes->n_node; x->census.n++) {
                const Drmq__Proto__ClusterNode *n = x->nodes->node[x->census.n];

                x->census.nodes[x->census.n] = (struct census_node){
                        .id = n->id,
                        .incarnation = n->incarnation,
                        .state = n->state,
                        .is_up = n->is_up,
                        .has_rack = n->rack[0],
                        .has_metadata_role = n->only_role != 2,
                        .has_data_role = n->only_role != 1,
                        .has_hears = n->has_hears,
                        .hears = n->hears,
                        .n_hears = n->n_hears,
                };
        }
        for (size_t i = 0; i < x->first->n_shard; i++)
                x->lacks_quorum |=
                        has_replica(x->first->shard[i]) && x->first->shard[i]->leader_node_id == 0;
        /* The first node may be the one that is cut off, so the others are asked before a quorum counts as lost. */
        for (size_t i = 0; i < x->census.n; i++) {
                const struct census_node *n = x->census.nodes + i;

                x->reports[i].is_awaited = (x->lacks_quorum || census_is_alive(&x->census, n)) &&
                                           n->id != x->first->node_id && n->state[0] &&
                                           !streq(n->state, "removed");
        }
        return 0;
}

static void list_of(const Drmq__Proto__ShardsResponse *m, struct problem_list *l) {
        if (m->problems)
                problems_decode(m->problems, l);
}

int inquiry_ask_first(struct inquiry *x) {
        const Drmq__Proto__NodesRequest q = DRMQ__PROTO__NODES_REQUEST__INIT;
        int r;

        r = client_call(x->client, FRAME_SHARDS, &shards_request, inquiry_keep, (void *) &x->first);
        if (r >= 0)
                r = client_call(x->client, FRAME_NODES, &q, inquiry_keep, (void *) &x->nodes);
        if (r < 0)
                return r;
        if (!x->first->problems)
                return client_no_sense(x->client);

        list_of(x->first, &x->own);
        return take_census(x) < 0 ? client_no_memory(x->client) : 0;
}

/* After a broken connection, the request is sent again. After an error response, it is not. */
static void on_response(struct session_request *q, int r, const struct frame *f, void *userdata) {
        struct report *report = userdata;
        char text[CALL_TEXT_MAX];
        uint32_t code;

        if (r < 0)
                return;
        q->on_done = NULL;
        r = answer_unpack(f, FRAME_SHARDS, (ProtobufCMessage **) &report->response, &code, text);
        if (r >= 0 && code != DRMQ_ERROR_NONE)
                report->response = message_free(report->response);
}

/* Returns whether a response may still come. */
static bool send_requests(struct inquiry *x, const struct byte_writer *header, bool is_patient) {
        bool is_pending = false;

        for (size_t i = 0; i < x->census.n; i++) {
                struct session_request *q = &x->reports[i].request;
                bool is_failing = false;
                struct session *s;

                if (!q->on_done)
                        continue;
                s = roster_node_session(x->client->roster, x->census.nodes[i].id, &is_failing);
                if (s && !session_request_is_pending(q))
                        (void) session_send(s,
                                            q,
                                            FRAME_SHARDS,
                                            0,
                                            header->data,
                                            header->size,
                                            NULL,
                                            0,
                                            NULL,
                                            0);
                is_pending |= is_patient || (!x->lacks_quorum && (s || !is_failing));
        }
        return is_pending;
}

static int ask_others(struct inquiry *x, usec_t first_usec) {
        const Drmq__Proto__MetadataRequest q = DRMQ__PROTO__METADATA_REQUEST__INIT;
        _cleanup_(byte_writer_done) struct byte_writer header = {};
        drmq_client *c = x->client;
        const usec_t timeout_usec = c->timeout_usec;
        const usec_t patience_usec =
                MAX(NODE_USEC, MIN(NODE_USEC + LOAD_FACTOR * first_usec, timeout_usec));
        bool has_others = false;
        usec_t waited_usec = 0;
        int r;

        for (struct report *p = x->reports; p < x->reports + x->census.n; p++)
                if (p->is_awaited) {
                        p->request =
                                (struct session_request){ .on_done = on_response, .userdata = p };
                        has_others = true;
                }
        if (!has_others)
                return 0;
        if (message_pack(&shards_request, &header) < 0)
                return client_no_memory(c);

        /* The metadata has the addresses, and the ticket of a client on the Unix socket. */
        c->timeout_usec = x->lacks_quorum ? SHORT_USEC : patience_usec;
        r = client_call_to(c, ROSTER_HERE, FRAME_METADATA, &q, NULL, NULL);
        c->timeout_usec = timeout_usec;
        if (r == -ECANCELED)
                return r;

        while (waited_usec < patience_usec && send_requests(x, &header, waited_usec < SHORT_USEC)) {
                const usec_t begin = now_monotonic_usec();

                r = client_run(c, begin + PAUSE_USEC);
                if (r < 0 && r != -ETIMEDOUT)
                        return r;
                /* Time in which this process did not run, or computed a login, is not the node's fault. */
                waited_usec += MIN(now_monotonic_usec() - begin, PAUSE_USEC);
        }
        return 0;
}

static void update_census(struct inquiry *x) {
        for (size_t i = 0; i < x->census.n; i++) {
                struct census_node *n = x->census.nodes + i;
                struct report *p = x->reports + i;
                const Drmq__Proto__ShardsResponse *m;

                session_cancel(&p->request);
                if (p->response && p->response->node_id != n->id)
                        p->response = message_free(p->response);
                m = n->id == x->first->node_id ? x->first : p->response;
                n->is_unreachable = !m;
                if (m && m->has_hears) {
                        n->has_hears = true;
                        n->hears = m->hears;
                        n->n_hears = m->n_hears;
                }
        }
}

int inquiry_ask_all(struct inquiry *x) {
        const usec_t begin = now_monotonic_usec();
        const int r = inquiry_ask_first(x) ?: ask_others(x, now_monotonic_usec() - begin);

        if (r >= 0)
                update_census(x);
        return r;
}

/* ---- Merging ---- */

/* Adds the problems that a leader reports about its followers, which matters if they do not respond
 * themselves. If they do, their own lists take precedence. */
static void add_members(const Drmq__Proto__ShardView *view, struct problem_list *l) {
        for (size_t i = 0; i < view->n_member; i++) {
                const uint64_t id = view->member[i]->node_id;

                if (view->member[i]->is_short_of_space)
                        problem_add(l,
                                    PROBLEM_DISK_FULL,
                                    id,
                                    view->shard,
                                    "shard %" PRIu64 " rejects writes: disk space is low",
                                    view->shard);
                if (view->member[i]->is_damaged)
                        problem_add(l,
                                    PROBLEM_DATA_CORRUPT,
                                    id,
                                    view->shard,
                                    "shard %" PRIu64 " has corrupt regions",
                                    view->shard);
        }
}

static const Drmq__Proto__ShardView *view_in(const Drmq__Proto__ShardsResponse *m, uint64_t shard) {
        for (size_t i = 0; m && i < m->n_shard; i++)
                if (m->shard[i]->shard == shard)
                        return m->shard[i];
        return NULL;
}

const Drmq__Proto__ShardView *inquiry_leader_view(const struct inquiry *x, uint64_t shard) {
        const Drmq__Proto__ShardView *best = NULL;

        for (size_t i = 0; i <= x->census.n; i++) {
                const Drmq__Proto__ShardView *v =
                        view_in(i < x->census.n ? x->reports[i].response : x->first, shard);

                if (v && streq(v->role, "leader") && (!best || v->term > best->term))
                        best = v;
        }
        return best;
}

/* Whether the node may lead a shard without our having heard it. Such a node is reported anyway. */
static bool is_unheard(const struct inquiry *x, uint64_t node_id) {
        const struct census_node *n = census_find(&x->census, node_id);

        return n && node_id != x->first->node_id && !streq(n->state, "removed") &&
               !x->reports[n - x->census.nodes].response;
}

static bool is_leader(const struct inquiry *x, uint64_t node_id) {
        for (size_t i = 0; i <= x->census.n; i++) {
                const Drmq__Proto__ShardsResponse *m =
                        i < x->census.n ? x->reports[i].response : x->first;

                for (size_t k = 0; m && k < m->n_shard; k++)
                        if (m->shard[k]->leader_node_id == node_id)
                                return true;
        }
        return false;
}

static void add_no_leader(const Drmq__Proto__ShardView *view, struct problem_list *l) {
        if (view->is_spare) /* no write fails */
                problem_add(l,
                            PROBLEM_VOTERS_MISSING,
                            0,
                            view->shard,
                            "shard %" PRIu64 " has no leader and no topics",
                            view->shard);
        else
                problem_add_no_leader(l, view->shard);
}

static void
check_leader(struct inquiry *x, const Drmq__Proto__ShardView *first, struct problem_list *l) {
        bool is_led = false, is_named = false;

        if (has_replica(first) && first->leader_node_id == 0) {
                const Drmq__Proto__ShardView *v = inquiry_leader_view(x, first->shard);

                x->is_electing |= first->no_quorum_usec < HEALTH_SETTLE_USEC;
                if (v && v->term >= first->term && v->no_quorum_usec == 0)
                        problem_add(l,
                                    PROBLEM_REPLICA_BEHIND,
                                    x->first->node_id,
                                    first->shard,
                                    "node %" PRIu64 " is not replicating shard %" PRIu64,
                                    x->first->node_id,
                                    first->shard);
                else
                        add_no_leader(first, l);
                return;
        }
        for (size_t i = 0; i <= x->census.n; i++) {
                const Drmq__Proto__ShardView *v =
                        i < x->census.n ? view_in(x->reports[i].response, first->shard) : first;

                if (!v || v->leader_node_id == 0)
                        continue;
                is_named = true;
                is_led |= streq(v->role, "leader") || is_unheard(x, v->leader_node_id);
                x->is_settling |= streq(v->role, "leader") && shard_view_is_settling(v);
                if (x->has_unreachable_node)
                        add_members(v, l);
        }
        /* The leadership has moved between two responses. */
        x->is_settling |= is_named && !is_led;
        if (!is_led)
                add_no_leader(first, l);
}

/* A node that has just joined hears the leader before it has the metadata. It does not list the other
 * nodes as members yet, so they were not asked for their problems. */
static void check_census(struct inquiry *x, struct problem_list *l) {
        const Drmq__Proto__ShardView *view = view_in(x->first, 0);
        const struct census_node *leader =
                view ? census_find(&x->census, view->leader_node_id) : NULL;

        if (!leader || leader->id == x->first->node_id || leader->state[0])
                return;
        x->is_settling = true;
        problem_add(l,
                    PROBLEM_REPLICA_BEHIND,
                    x->first->node_id,
                    0,
                    "node %" PRIu64 " is catching up on shard 0",
                    x->first->node_id);
}

/* A remote client may be in a network of its own. But if a node's machine cannot use another node's address, clients
 * will fail as soon as that node leads. */
static void add_unreachable(const struct inquiry *x, uint64_t node_id, struct problem_list *l) {
        if (is_leader(x, node_id) || !x->client || !roster_may_get_ticket(x->client->roster))
                problem_add_unreachable(l, node_id, is_leader(x, node_id));
        else
                problem_add(l,
                            PROBLEM_ADDRESS_UNREACHABLE,
                            node_id,
                            PROBLEM_NO_SHARD,
                            "node %" PRIu64 " does not answer at its address for clients",
                            node_id);
}

/* Repeats the nodes' checks of failover and links with all responses, because each node has only
 * its own view of the links. */
static void check_failover(struct inquiry *x, struct problem_list *l) {
        const bool is_healthy = problem_list_is_healthy(l);

        for (size_t i = 0; i < x->census.n; i++)
                x->census.nodes[i].is_unreachable = false; /* add_unreachable() has judged that */
        for (size_t i = 0; is_healthy && i < x->first->n_shard; i++) {
                const Drmq__Proto__ShardView *v = inquiry_leader_view(x, x->first->shard[i]->shard);

                if (v)
                        problems_of_failover(l, &x->census, v);
        }
        problems_of_links(l, &x->census);
        /* A link that is reported as down may just have come up, because the responses are from
         * different moments. */
        x->is_settling |= problem_list_count(l, PROBLEM_LINK_DOWN) > 0;
}

/* Turns the nodes' responses into the cluster's problems, for all programs. Returns whether the cluster is settling. */
static bool merge(struct inquiry *x, struct problem_list *l) {
        _cleanup_(problem_list_done) struct problem_list derived = {};
        const uint64_t here = x->client ? x->first->node_id : 0;

        problem_list_merge(l, &x->own, /* is_first= */ true, here);
        for (size_t i = 0; i < x->census.n; i++) {
                _cleanup_(problem_list_done) struct problem_list other = {};
                struct report *p = x->reports + i;

                if (p->response) {
                        list_of(p->response, &other);
                        problem_list_merge(l, &other, /* is_first= */ false, here);
                } else if (p->is_awaited && x->census.nodes[i].is_up && !x->lacks_quorum) {
                        add_unreachable(x, x->census.nodes[i].id, l);
                        x->has_unreachable_node = true;
                }
        }
        for (size_t i = 0; i < x->first->n_shard; i++)
                check_leader(x, x->first->shard[i], &derived);
        check_census(x, &derived);
        problem_list_merge(l, &derived, /* is_first= */ true, here);
        check_failover(x, l);
        return x->lacks_quorum ? x->is_electing : x->is_settling;
}

int client_cluster_problems(drmq_client *c, struct problem_list *l) {
        const usec_t until = now_monotonic_usec() + HEALTH_SETTLE_USEC;

        for (;;) {
                _cleanup_(inquiry_done) struct inquiry x = { .client = c };
                int r = inquiry_ask_all(&x);
                const bool is_settling = r >= 0 && merge(&x, l);
                const usec_t now = now_monotonic_usec();

                if (!is_settling || now >= until)
                        return r;
                problem_list_done(l);
                while (r >= 0)
                        r = client_run(c, now + PAUSE_USEC);
                if (r != -ETIMEDOUT)
                        return r;
        }
}

int client_node_problems(drmq_client *c, struct problem_list *l) {
        _cleanup_(inquiry_done) struct inquiry x = { .client = c };
        const int r = inquiry_ask_first(&x);

        if (r >= 0)
                list_of(x.first, l);
        return r;
}

struct inquiry *inquiry_free(struct inquiry *x) {
        if (x)
                inquiry_done(x);
        return mem_free(x);
}

int inquiry_new(drmq_client *c, struct inquiry **ret) {
        struct inquiry *x = new0(struct inquiry, 1);
        int r;

        if (!x)
                return client_no_memory(c);
        x->client = c;
        r = inquiry_ask_first(x);
        x->client = NULL;
        *ret = r < 0 ? inquiry_free(x) : x;
        return r;
}

static size_t count_links(const struct inquiry *x) {
        size_t n = 0;

        for (size_t i = 0; i < x->nodes->n_node; i++)
                n += x->nodes->node[i]->is_up;
        return n;
}

bool inquiries_merge(const struct inquiry *const *all, size_t n, struct problem_list *l) {
        struct inquiry x = *all[0]; /* borrows the responses and the list */
        bool is_settling = false;

        /* A node that is cut off reports all others as down. */
        for (size_t i = 1; i < n; i++)
                if (count_links(all[i]) > count_links(&x))
                        x = *all[i];
        x.census.n = 0;
        if (take_census(&x) < 0)
                problem_list_omit(l, 1);
        else {
                for (size_t i = 0; i < x.census.n; i++)
                        for (size_t k = 0; k < n && x.reports[i].is_awaited; k++)
                                if (all[k]->first->node_id == x.census.nodes[i].id)
                                        x.reports[i].response = all[k]->first;
                update_census(&x);
                is_settling = merge(&x, l);
        }
        mem_free(x.reports);
        mem_free(x.census.nodes);
        return is_settling;
}
