/* SPDX-License-Identifier: Apache-2.0 */

/* The connections and users of a node, and the delay that quotas impose on this client. */

#include <stdlib.h>

#include "api/api.h"
#include "api/traffic.h"
#include "base/alloc.h"
#include "base/traffic.h"

struct listing {
        drmq_client *client;
        struct user_traffic_list *users;
        struct node_connections *connections;
};

static struct client_rates rates_of(const Drmq__Proto__ClientRates *m) {
        return m ? (struct client_rates){ m->requests, m->received_bytes, m->sent_bytes }
                 : (struct client_rates){};
}

static uint64_t weight_of(const struct client_rates *r) {
        return traffic_weight(r->n_requests, r->received_bytes, r->sent_bytes);
}

static void user_traffic_done(struct user_traffic *u) {
        mem_free(u->user);
        mem_free(u->address);
        mem_free(u->client_name);
}

void user_traffic_list_done(struct user_traffic_list *l) {
        for (size_t i = 0; i < l->n; i++)
                user_traffic_done(l->all + i);
        mem_free(l->all);
        *l = (struct user_traffic_list){};
}

static int compare_names(const void *a, const void *b) {
        const struct user_traffic *x = a, *y = b;

        return strcmp(x->user, y->user) ?: CMP(y->node_weight, x->node_weight);
}

static int compare_weights(const void *a, const void *b) {
        const struct user_traffic *x = a, *y = b;

        return CMP(weight_of(&y->rates), weight_of(&x->rates)) ?: compare_names(a, b);
}

static void merge_users(struct user_traffic_list *l) {
        size_t n = 1;

        qsort(l->all, l->n, sizeof(*l->all), compare_names);
        for (struct user_traffic *u = l->all + 1; u < l->all + l->n; u++) {
                struct user_traffic *sum = l->all + n - 1;

                if (!streq(sum->user, u->user)) {
                        l->all[n++] = *u;
                        continue;
                }
                sum->n_connections += u->n_connections;
                sum->rates.n_requests += u->rates.n_requests;
                sum->rates.received_bytes += u->rates.received_bytes;
                sum->rates.sent_bytes += u->rates.sent_bytes;
                user_traffic_done(u);
        }
        l->n = n;
        qsort(l->all, l->n, sizeof(*l->all), compare_weights);
}

static int add_users(struct user_traffic_list *l, const Drmq__Proto__ConnectionsResponse *m) {
        for (size_t i = 0; i < m->n_user; i++) {
                const Drmq__Proto__UserRates *from = m->user[i];
                struct user_traffic u = {
                        .user = mem_strdup(from->user),
                        .n_connections = from->n_connections,
                        .rates = rates_of(from->rates),
                        .address = mem_strdup(from->busiest_address),
                        .client_name = mem_strdup(from->busiest_client_name),
                };

                if (!u.user || !u.address || !u.client_name ||
                    !grow(l->all, l->n_allocated, l->n + 1)) {
                        user_traffic_done(&u);
                        return -ENOMEM;
                }
                u.node_weight = weight_of(&u.rates);
                l->all[l->n++] = u;
        }
        if (l->n > 0)
                merge_users(l);
        return 0;
}

static int keep_connections(drmq_client *c,
                            const Drmq__Proto__ConnectionsResponse *m,
                            struct node_connections *l) {
        client_forget(c);
        l->all = client_keep(c, m->n_connection * sizeof(*l->all));
        l->rates = client_keep(c, m->n_connection * sizeof(*l->rates));
        if (!l->all || !l->rates)
                return -ENOMEM;
        for (size_t i = 0; i < m->n_connection; i++) {
                const Drmq__Proto__Connection *from = m->connection[i];
                struct drmq_connection_info *row = l->all + i;

                l->rates[i] = rates_of(from->rates);
                *row = (struct drmq_connection_info){
                        .node_id = m->node_id,
                        .user = client_keep_string(c, from->user),
                        .method = client_keep_string(c, from->method),
                        .address = client_keep_string(c, from->address),
                        .protocol = client_keep_string(c, from->protocol),
                        .client_name = client_keep_string(c, from->client_name),
                        .age_usec = from->age_usec,
                        .is_encrypted = from->is_encrypted,
                };
                if (!row->user || !row->method || !row->address || !row->protocol ||
                    !row->client_name)
                        return -ENOMEM;
        }
        l->n = m->n_connection;
        return 0;
}

static int on_list(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ConnectionsResponse *m = (const void *) answer;
        const struct listing *l = userdata;

        if (r < 0)
                return r;
        if ((l->users && add_users(l->users, m) < 0) ||
            (l->connections && keep_connections(l->client, m, l->connections) < 0))
                return client_no_memory(l->client);
        return 0;
}

int client_list_traffic(drmq_client *c,
                        struct user_traffic_list *users,
                        struct node_connections *ret) {
        Drmq__Proto__ConnectionsRequest q = DRMQ__PROTO__CONNECTIONS_REQUEST__INIT;

        q.only_users = !ret;
        return client_call(c, FRAME_CONNECTIONS, &q, on_list, &(struct listing){ c, users, ret });
}

_public_ int
drmq_connections_list(drmq_client *c, const struct drmq_connection_info **ret, size_t *ret_n) {
        struct node_connections l = {};
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = client_list_traffic(c, /* users= */ NULL, &l);
        if (r < 0)
                return r;
        *ret = l.all;
        *ret_n = l.n;
        return 0;
}

_public_ uint64_t drmq_client_throttle(const drmq_client *c, enum drmq_quota quota) {
        assert_return(c, 0);

        return (unsigned) quota < THROTTLE_QUOTAS
                       ? usec_sub(roster_throttle(c->roster)->until_usec[quota], io_now(c->io))
                       : 0;
}
