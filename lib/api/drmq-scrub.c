/* SPDX-License-Identifier: Apache-2.0 */
/* drmq_scrub(): starts the scrubber of a node, and reports its progress and findings. */
#include "api/api.h"
#include "proto/drmq.pb-c.h"

struct scrubbing {
        drmq_client *client;
        struct drmq_scrub_info *info;
};

/* An empty string becomes NULL. Returns false if there is no memory. */
static bool keep_text(drmq_client *c, const char *text, const char **ret) {
        *ret = text[0] ? client_keep_string(c, text) : NULL;
        return *ret || !text[0];
}

static int on_answer(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ScrubResponse *a = (const Drmq__Proto__ScrubResponse *) answer;
        struct scrubbing *x = userdata;
        struct drmq_corruption *all;
        uint64_t *nodes;

        if (r < 0)
                return r;
        x->info = client_keep(x->client, sizeof(*x->info));
        all = client_keep(x->client, (a->n_corruption + 1) * sizeof(*all));
        nodes = client_keep(x->client, (a->n_corrupt_node + 1) * sizeof(*nodes));
        if (!x->info || !all || !nodes)
                return client_no_memory(x->client);

        for (size_t i = 0; i < a->n_corruption; i++) {
                const Drmq__Proto__Corruption *c = a->corruption[i];

                all[i] = (struct drmq_corruption){
                        .shard = c->shard,
                        .partition = c->partition,
                        .first_offset = c->first_offset,
                        .last_offset = c->last_offset,
                        .is_lost = c->is_lost,
                };
                if (!keep_text(x->client, c->file, &all[i].file) ||
                    !keep_text(x->client, c->topic, &all[i].topic))
                        return client_no_memory(x->client);
        }
        for (size_t i = 0; i < a->n_corrupt_node; i++)
                nodes[i] = a->corrupt_node[i];

        *x->info = (struct drmq_scrub_info){
                .node_id = a->node_id,
                .done_bytes = a->done_bytes,
                .total_bytes = a->total_bytes,
                .finished_ms = a->finished_ms,
                .next_ms = a->next_ms,
                .n_found = a->n_found,
                .n_repaired = a->n_repaired,
                .corruptions = all,
                .n_corruptions = a->n_corruption,
                .n_omitted = a->n_omitted,
                .corrupt_nodes = nodes,
                .n_corrupt_nodes = a->n_corrupt_node,
                .is_running = a->is_running,
                .is_busy = a->is_busy,
        };
        return keep_text(x->client, a->failure, &x->info->failure) ? 0
                                                                   : client_no_memory(x->client);
}

_public_ int drmq_scrub(drmq_client *c, bool start, const struct drmq_scrub_info **ret) {
        Drmq__Proto__ScrubRequest m = DRMQ__PROTO__SCRUB_REQUEST__INIT;
        struct scrubbing x = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);

        client_forget(c);
        m.start = start;
        r = client_call(c, FRAME_SCRUB, &m, on_answer, &x);
        if (r < 0)
                return r;

        *ret = x.info;
        return 0;
}
