/* SPDX-License-Identifier: Apache-2.0 */

/* The connections of a node, and the delay that quotas impose on this client. */

#include "api/api.h"

struct listing {
        drmq_client *client;
        struct drmq_connection_info *rows;
        size_t n;
};

static int on_list(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ConnectionsResponse *m = (const void *) answer;
        struct listing *l = userdata;
        drmq_client *c = l->client;

        if (r < 0)
                return r;
        client_forget(c);
        l->rows = client_keep(c, m->n_connection * sizeof(*l->rows));
        if (!l->rows)
                return client_no_memory(c);
        for (l->n = 0; l->n < m->n_connection; l->n++) {
                const Drmq__Proto__Connection *from = m->connection[l->n];
                struct drmq_connection_info *row = l->rows + l->n;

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
                        return client_no_memory(c);
        }
        return 0;
}

_public_ int
drmq_connections_list(drmq_client *c, const struct drmq_connection_info **ret, size_t *ret_n) {
        const Drmq__Proto__ConnectionsRequest q = DRMQ__PROTO__CONNECTIONS_REQUEST__INIT;
        struct listing l = { .client = c };
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        r = client_call(c,
                        FRAME_CONNECTIONS,
                        &q,
                        &drmq__proto__connections_response__descriptor,
                        on_list,
                        &l);
        if (r == -EOPNOTSUPP)
                client_say(c, "the node cannot list its connections; upgrade it");
        if (r < 0)
                return r;
        *ret = l.rows;
        *ret_n = l.n;
        return 0;
}

_public_ uint64_t drmq_client_throttle(const drmq_client *c, enum drmq_quota quota) {
        assert_return(c, 0);

        return (unsigned) quota < THROTTLE_QUOTAS
                       ? usec_sub(roster_throttle(c->roster)->until_usec[quota], io_now(c->io))
                       : 0;
}
