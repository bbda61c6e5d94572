/* SPDX-License-Identifier: Apache-2.0 */
/* drmq_clean(): starts the cleaner of a node, and reports its progress. */
#include "api/api.h"
#include "api/cleaner-details.h"
#include "proto/drmq.pb-c.h"

struct cleaning {
        drmq_client *client;
        struct drmq_cleaner_info *infos;
        size_t n;
};

static int on_answer(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__CleanResponse *a = (const Drmq__Proto__CleanResponse *) answer;
        struct cleaning *x = userdata;
        struct cleaner_details *details;

        if (r < 0)
                return r;
        x->infos =
                client_keep(x->client, (a->n_shard + 1) * (sizeof(*x->infos) + sizeof(*details)));
        if (!x->infos)
                return client_no_memory(x->client);

        details = (void *) (x->infos + a->n_shard);
        for (x->n = 0; x->n < a->n_shard; x->n++) {
                const Drmq__Proto__CleanerStatus *s = a->shard[x->n];
                const char *failure = client_keep_string(x->client, s->failure);

                if (!failure)
                        return client_no_memory(x->client);
                details[x->n] = (struct cleaner_details){ s->deleted_age_ms, s->older_bytes };
                x->infos[x->n] = (struct drmq_cleaner_info){
                        .node_id = a->node_id,
                        .shard = s->shard,
                        .n_packs = s->n_packs,
                        .store_bytes = s->store_bytes,
                        .log_bytes = s->log_bytes,
                        .dead_bytes = s->dead_bytes,
                        .pending_bytes = s->pending_bytes,
                        .read_bytes = s->read_bytes,
                        .written_bytes = s->written_bytes,
                        .freed_bytes = s->freed_bytes,
                        .failure = failure[0] ? failure : NULL,
                        .is_cleaning = s->is_cleaning,
                        .is_overdue = s->is_overdue,
                };
        }
        return 0;
}

_public_ int
drmq_clean(drmq_client *c, bool start, const struct drmq_cleaner_info **ret, size_t *ret_n) {
        Drmq__Proto__CleanRequest m = DRMQ__PROTO__CLEAN_REQUEST__INIT;
        struct cleaning x = { .client = c };
        int r;

        assert_return(c, -EINVAL);
        assert_return(ret, -EINVAL);
        assert_return(ret_n, -EINVAL);

        client_forget(c);
        m.start = start;
        r = client_call(c, FRAME_CLEAN, &m, on_answer, &x);
        if (r < 0)
                return r;

        *ret = x.infos;
        *ret_n = x.n;
        return 0;
}
