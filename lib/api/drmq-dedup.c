/* SPDX-License-Identifier: Apache-2.0 */

/* The de-duplication windows of the shards. */

#include "api/api.h"

struct windows {
        drmq_client *client;
        struct drmq_dedup_window *all;
        size_t n, next;
};

static int on_shards(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ShardsResponse *m = (const void *) answer;
        struct windows *w = userdata;

        if (r < 0)
                return r;
        w->all = client_keep(w->client, (m->n_shard + 1) * sizeof(*w->all));
        if (!w->all)
                return client_no_memory(w->client);
        for (size_t i = 0; i < m->n_shard; i++)
                if (m->shard[i]->shard != ROSTER_SHARD_METADATA && !m->shard[i]->is_being_made)
                        w->all[w->n++] = (struct drmq_dedup_window){ .shard = m->shard[i]->shard };
        return 0;
}

static int on_status(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__StatusResponse *m = (const void *) answer;
        struct windows *w = userdata;
        struct drmq_dedup_window *window = w->all + w->next;

        if (r < 0)
                return r;
        for (size_t i = 0; i < m->n_shard; i++) {
                const Drmq__Proto__DedupWindow *d = m->shard[i]->dedup;

                if (m->shard[i]->shard != window->shard)
                        continue;
                if (!d)
                        return client_no_sense(w->client);
                window->n_ids = d->n_ids;
                window->max_ids = d->max_ids;
                window->oldest_usec = d->oldest_ms * USEC_PER_MSEC;
                window->max_age_usec = d->max_age_ms * USEC_PER_MSEC;
                window->n_evicted = d->n_evicted;
                return 0;
        }
        client_say(w->client, "a shard moved during the request; try again");
        return -EAGAIN;
}

_public_ int
drmq_dedup_windows(drmq_client *c, const struct drmq_dedup_window **ret, size_t *ret_n) {
        Drmq__Proto__ShardsRequest shards = DRMQ__PROTO__SHARDS_REQUEST__INIT;
        Drmq__Proto__StatusRequest status = DRMQ__PROTO__STATUS_REQUEST__INIT;
        struct windows w = { .client = c };
        int r;

        assert_return(c && ret && ret_n, -EINVAL);

        client_forget(c);
        r = client_call(c, FRAME_SHARDS, &shards, on_shards, &w);
        for (; r >= 0 && w.next < w.n; w.next++)
                r = client_call_to(c, w.all[w.next].shard, FRAME_STATUS, &status, on_status, &w);
        if (r < 0)
                return r;
        *ret = w.all;
        *ret_n = w.n;
        return 0;
}
