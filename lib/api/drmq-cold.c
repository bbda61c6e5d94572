/* SPDX-License-Identifier: Apache-2.0 */
/* The status of cold storage, and the operations on it. The node that is asked speaks for the cluster. */
#include <inttypes.h>
#include <stdlib.h>

#include "api/api.h"
#include "proto/drmq.pb-c.h"

#define POLL_USEC (50 * USEC_PER_MSEC)

struct report {
        drmq_client *client;
        struct drmq_cold_info *info;
        bool lacks_memory;
};

/* An empty string becomes NULL. */
static const char *keep_text(struct report *x, const char *text) {
        const char *copy = text[0] ? client_keep_string(x->client, text) : NULL;

        x->lacks_memory |= text[0] && !copy;
        return copy;
}

static struct drmq_cold_shard keep_shard(struct report *x, const Drmq__Proto__ColdShard *s) {
        return (struct drmq_cold_shard){
                .shard = s->shard,
                .leader_node_id = s->leader_node_id,
                .term = s->term,
                .local_bytes = s->local_bytes,
                .cold_bytes = s->cold_bytes,
                .n_objects = s->n_objects,
                .pending_bytes = s->pending_bytes,
                .garbage_bytes = s->garbage_bytes,
                .lag_usec = s->lag_ms * USEC_PER_MSEC,
                .checkpoint_ms = s->checkpoint_ms,
                .n_errors = s->n_errors,
                .failure = keep_text(x, s->failure),
                .is_flushing = s->is_flushing,
                .is_unconditional = s->is_unconditional,
        };
}

static int on_answer(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__ColdResponse *a = (const Drmq__Proto__ColdResponse *) answer;
        struct report *x = userdata;
        struct drmq_cold_node *nodes;
        struct drmq_cold_shard *shards;
        struct drmq_cold_topic *topics;

        if (r < 0)
                return r;
        x->info = client_keep(x->client, sizeof(*x->info));
        nodes = client_keep(x->client, (a->n_node + 1) * sizeof(*nodes));
        shards = client_keep(x->client, (a->n_shard + 1) * sizeof(*shards));
        topics = client_keep(x->client, (a->n_topic + 1) * sizeof(*topics));
        if (!x->info || !nodes || !shards || !topics)
                return client_no_memory(x->client);

        for (size_t i = 0; i < a->n_node; i++)
                nodes[i] = (struct drmq_cold_node){
                        .node_id = a->node[i]->node_id,
                        .url = keep_text(x, a->node[i]->url),
                        .failure = keep_text(x, a->node[i]->failure),
                };
        for (size_t i = 0; i < a->n_shard; i++)
                shards[i] = keep_shard(x, a->shard[i]);
        for (size_t i = 0; i < a->n_topic; i++)
                topics[i] = (struct drmq_cold_topic){
                        .name = keep_text(x, a->topic[i]->name) ?: "",
                        .local_bytes = a->topic[i]->local_bytes,
                        .cold_bytes = a->topic[i]->cold_bytes,
                        .pending_bytes = a->topic[i]->pending_bytes,
                };
        *x->info = (struct drmq_cold_info){
                .nodes = nodes,
                .shards = shards,
                .topics = topics,
                .n_nodes = a->n_node,
                .n_shards = a->n_shard,
                .n_topics = a->n_topic,
        };
        return x->lacks_memory ? client_no_memory(x->client) : 0;
}

static int ask(drmq_client *c,
               Drmq__Proto__ColdAction action,
               bool with_topics,
               const struct drmq_cold_info **ret) {
        Drmq__Proto__ColdRequest m = DRMQ__PROTO__COLD_REQUEST__INIT;
        struct report x = { .client = c };
        int r;

        m.action = action;
        m.topics = with_topics;
        r = client_call(c, FRAME_COLD, &m, on_answer, &x);
        if (r >= 0 && ret)
                *ret = x.info;
        return r;
}

_public_ int drmq_cold_status(drmq_client *c, const struct drmq_cold_info **ret) {
        assert_return(c && ret, -EINVAL);

        client_forget(c);
        return ask(c, DRMQ__PROTO__COLD_ACTION__COLD_STATUS, /* with_topics= */ true, ret);
}

/* Return: 0; -EIO, with the reason, if a flush cannot be complete. */
static int check_flush(drmq_client *c, const struct drmq_cold_info *info, bool has_ended) {
        for (size_t i = 0; has_ended && i < info->n_shards; i++)
                if (info->shards[i].failure) {
                        client_say(c,
                                   "shard %" PRIu64 ": %s",
                                   info->shards[i].shard,
                                   info->shards[i].failure);
                        return -EIO;
                }
        for (size_t i = 0; i < info->n_shards; i++)
                if (info->shards[i].leader_node_id == 0) {
                        client_say(c, "shard %" PRIu64 " has no leader", info->shards[i].shard);
                        return -EIO;
                }
        return 0;
}

/* Returns a number that changes whenever a shard gets another leader, or 0 if a shard has none. */
static uint64_t sum_terms(const struct drmq_cold_info *info) {
        uint64_t sum = 0;

        for (size_t i = 0; i < info->n_shards; i++) {
                if (info->shards[i].leader_node_id == 0)
                        return 0;
                sum += info->shards[i].term;
        }
        return sum;
}

static bool is_flushing(const struct drmq_cold_info *info) {
        for (size_t i = 0; i < info->n_shards; i++)
                if (info->shards[i].is_flushing)
                        return true;
        return false;
}

static int pause_polling(drmq_client *c) {
        const usec_t end_usec = usec_add(io_now(c->io), POLL_USEC);
        int r;

        do
                r = client_run(c, end_usec);
        while (r >= 0);
        return r == -ETIMEDOUT ? 0 : r;
}

/* The request is repeated after each election, because the old leader may not have committed it. */
static int run_stage(drmq_client *c, Drmq__Proto__ColdAction action, bool wait) {
        const struct drmq_cold_info *info = NULL;
        usec_t deadline_usec = client_deadline(c);
        uint64_t flushed_terms = 0;
        int r;

        for (r = 0; r >= 0; r = pause_polling(c)) {
                uint64_t terms;

                client_forget(c);
                r = ask(c,
                        flushed_terms == 0 ? action : DRMQ__PROTO__COLD_ACTION__COLD_STATUS,
                        /* with_topics= */ false,
                        &info);
                if (r < 0)
                        return r;
                terms = sum_terms(info);
                flushed_terms = flushed_terms == 0 || terms == flushed_terms ? terms : 0;
                if (terms > 0)
                        deadline_usec = client_deadline(c);
                if (flushed_terms > 0 ? !wait || !is_flushing(info)
                                      : io_now(c->io) >= deadline_usec)
                        return check_flush(c, info, /* has_ended= */ wait);
        }
        return r;
}

_public_ int drmq_cold_flush(drmq_client *c, bool wait) {
        int r;

        assert_return(c, -EINVAL);

        r = run_stage(c, DRMQ__PROTO__COLD_ACTION__COLD_FLUSH, wait);
        return r < 0 || !wait ? r : run_stage(c, DRMQ__PROTO__COLD_ACTION__COLD_CLEAN, wait);
}

_public_ int drmq_cold_take_over(drmq_client *c, const char *owner_id, bool force) {
        Drmq__Proto__ColdRequest m = DRMQ__PROTO__COLD_REQUEST__INIT;

        assert_return(c && owner_id, -EINVAL);

        m.action = DRMQ__PROTO__COLD_ACTION__COLD_TAKE_OVER;
        m.name = (char *) owner_id;
        m.force = force;
        return client_call(c,
                           FRAME_COLD,
                           &m,
                           /* on_answer= */ NULL,
                           NULL);
}

/* Finds "CLUSTER/SHARD/NAME" at the end of a key or of a URL. */
static bool split_key(const char *text, char **ret_key, uint64_t *ret_shard) {
        const char *name = strrchr(text, '/');
        const char *shard = name ? memrchr(text, '/', (size_t) (name - text)) : NULL;
        const char *cluster = shard ? memrchr(text, '/', (size_t) (shard - text)) : NULL;
        char *end = NULL;

        if (!shard)
                return false;
        *ret_key = (char *) (cluster ? cluster + 1 : text);
        *ret_shard = strtoull(shard + 1, &end, 10);
        return end == name && *ret_shard > 0 && *ret_shard <= UINT16_MAX;
}

_public_ int drmq_cold_accept_loss(drmq_client *c, const char *key) {
        Drmq__Proto__ColdRequest m = DRMQ__PROTO__COLD_REQUEST__INIT;
        uint64_t shard;

        assert_return(c && key, -EINVAL);

        if (!split_key(key, &m.name, &shard)) {
                client_say(c, "the key of an object has the form CLUSTER/SHARD/NAME");
                return -EINVAL;
        }
        m.action = DRMQ__PROTO__COLD_ACTION__COLD_ACCEPT_LOSS;
        return client_call_to(c,
                              shard,
                              FRAME_COLD,
                              &m,
                              /* on_answer= */ NULL,
                              NULL);
}

_public_ int drmq_client_set_notice(drmq_client *c,
                                    void (*on_notice)(const char *text, void *userdata),
                                    void *userdata) {
        assert_return(c, -EINVAL);

        roster_set_notice(c->roster, on_notice, userdata);
        return 0;
}
