/* SPDX-License-Identifier: Apache-2.0 */

/* The route that lists the client connections of all nodes. */

#include "api/traffic.h"
#include "cli/connect.h"

#include "drmq-gateway/backend/backend.h"
#include "drmq-gateway/server/areas.h"

/* The response lists at most this many connections of each node. */
#define NODE_ROWS_MAX 1000u

struct listing {
        const char *user; /* NULL: all */
        json_t *rows, *unavailable;
        size_t n_total;
        struct user_traffic_list *users;
};

/* Takes @row. */
static int append_row(json_t *list, json_t *row, const struct client_rates *rates) {
        /* clang-format off */
        (void) json_object_update_new(row, json_pack("{sI sI sI}",
                        "requests_rate", (json_int_t) rates->n_requests,
                        "bytes_in_rate", (json_int_t) rates->received_bytes,
                        "bytes_out_rate", (json_int_t) rates->sent_bytes));
        /* clang-format on */
        return json_array_append_new(list, row);
}

static json_t *users_to_json(const struct listing *l) {
        json_t *list = json_array();

        for (size_t i = 0; i < l->users->n; i++) {
                const struct user_traffic *u = l->users->all + i;

                if (!l->user || streq(l->user, u->user))
                        (void) append_row(list,
                                          json_pack("{so sI}",
                                                    "user",
                                                    json_lossy_string(u->user),
                                                    "connections",
                                                    (json_int_t) u->n_connections),
                                          &u->rates);
        }
        return list;
}

static int add_node(struct listing *l, drmq_client *c) {
        struct node_connections node = {};
        size_t n_listed = 0;
        const int r = client_list_traffic(c, l->users, &node);

        if (r < 0)
                return r;
        for (const struct drmq_connection_info *i = node.all; i < node.all + node.n; i++) {
                if (l->user && !streq(l->user, i->user))
                        continue;
                l->n_total++;
                /* clang-format off */
                if (n_listed++ < NODE_ROWS_MAX && append_row(l->rows, json_pack(
                                "{sI so ss ss sb ss sI so}",
                                "node", (json_int_t) i->node_id,
                                "user", json_lossy_string(i->user),
                                "address", i->address,
                                "protocol", i->protocol,
                                "encrypted", i->is_encrypted,
                                "login", i->method,
                                "age_ms", (json_int_t) (i->age_usec / USEC_PER_MSEC),
                                "client", json_lossy_string(i->client_name)), node.rates + (i - node.all)) < 0)
                        return -ENOMEM;
                /* clang-format on */
        }
        return 0;
}

static int add_other_node(struct listing *l,
                          const struct http_request *q,
                          const struct drmq_cluster_node *node) {
        _cleanup_(drmq_client_freep) drmq_client *c = NULL;
        const struct drmq_node_info *info;

        /* A client continues with another node if the one that it was given fails. */
        if (node->is_up && backend_open_node(q, node->address, &c) >= 0 &&
            drmq_status(c, &info) >= 0 && info->node_id == node->node_id && add_node(l, c) >= 0)
                return 0;
        return json_array_append_new(l->unavailable, json_integer((json_int_t) node->node_id));
}

static int list_connections(struct http_request *q, drmq_client *c) {
        json_auto_t *rows = json_array(), *unavailable = json_array();
        _cleanup_(user_traffic_list_done) struct user_traffic_list users = {};
        struct listing l = { http_query(q, "user"), rows, unavailable, 0, &users };
        const struct drmq_cluster_info *info = NULL;
        int r;

        if (http_query_allow(q, "user") < 0)
                return -EINVAL;
        r = add_node(&l, c);
        if (r >= 0)
                r = drmq_nodes(c, &info);
        if (r < 0)
                return r;
        for (size_t i = 0; i < info->n_nodes; i++) {
                const struct drmq_cluster_node *node = info->nodes + i;

                if (node->node_id != info->node_id && node->incarnation != 0 &&
                    !streq(node->state, "removed") && add_other_node(&l, q, node) < 0)
                        return http_fail_errno(q, -ENOMEM, NULL);
        }
        /* clang-format off */
        return http_reply_json(q, 200, json_pack("{sO so sI sO}",
                                                 "connections", rows,
                                                 "users", users_to_json(&l),
                                                 "total", (json_int_t) l.n_total,
                                                 "unavailable_nodes", unavailable));
        /* clang-format on */
}

static const struct route routes[] = {
        { "GET", "/connections", .work = list_connections },
        {},
};

const struct area connections_area = { .routes = routes };
