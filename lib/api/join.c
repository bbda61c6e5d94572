/* SPDX-License-Identifier: Apache-2.0 */
#include "api/join.h"

#include "api/api.h"

struct fetching {
        drmq_client *client;
        struct cluster_secrets *secrets;
};

static int on_response(int r, const ProtobufCMessage *response, void *userdata) {
        const Drmq__Proto__ConfigResponse *m = (const Drmq__Proto__ConfigResponse *) response;
        const struct fetching *f = userdata;
        struct cluster_secrets *s = f->secrets;

        if (r < 0)
                return r;
        if (!m->secret[0]) {
                client_say(f->client, "the node has no cluster secret (cluster.secret_file)");
                return -EOPNOTSUPP;
        }
        s->secret = client_keep_string(f->client, m->secret);
        s->metrics_token = client_keep_string(f->client, m->metrics_token);
        s->issuer = client_keep_string(f->client, m->issuer);
        return s->secret && s->metrics_token && s->issuer ? 0 : client_no_memory(f->client);
}

int client_cluster_secrets(drmq_client *c, struct cluster_secrets *ret) {
        Drmq__Proto__ConfigRequest m = DRMQ__PROTO__CONFIG_REQUEST__INIT;
        struct fetching f = { c, ret };

        client_forget(c);
        m.for_join = true;
        return client_call(c, FRAME_CONFIG, &m, on_response, &f);
}

static int on_reach(int r, const ProtobufCMessage *response, _unused_ void *userdata) {
        return r < 0 ? r
                     : (int) MIN(((const Drmq__Proto__ConfigResponse *) response)->reach,
                                 (uint32_t) REACH_NO_RESPONSE);
}

int client_reach(drmq_client *c, const char *address) {
        Drmq__Proto__ConfigRequest m = DRMQ__PROTO__CONFIG_REQUEST__INIT;

        m.reach = (char *) address;
        return client_call(c, FRAME_CONFIG, &m, on_reach, NULL);
}

struct rotating {
        drmq_client *client;
        struct rotation_state *state;
};

static int on_rotated(int r, const ProtobufCMessage *response, void *userdata) {
        const Drmq__Proto__RotateResponse *m = (const Drmq__Proto__RotateResponse *) response;
        const struct rotating *x = userdata;
        struct rotation_state *s = x->state;

        if (r < 0)
                return r;
        *s = (struct rotation_state){
                .path = client_keep_string(x->client, m->path),
                .current = client_keep_string(x->client, m->current),
                .incoming = client_keep_string(x->client, m->incoming),
                .key = client_keep_string(x->client, m->key),
                .is_unfinished = m->is_unfinished,
                .has_issuer = m->has_issuer,
        };
        return s->path && s->current && s->incoming && s->key ? 0 : client_no_memory(x->client);
}

int client_rotate(drmq_client *c, struct rotation_call call, struct rotation_state *ret) {
        Drmq__Proto__RotateRequest m = DRMQ__PROTO__ROTATE_REQUEST__INIT;
        struct rotating x = { c, ret };

        client_forget(c);
        m.node_id = call.node_id;
        m.kind = call.kind;
        m.step = call.phase;
        m.id = (char *) call.id;
        m.key = (char *) call.key;
        return client_call(c, FRAME_ROTATE, &m, on_rotated, &x);
}
