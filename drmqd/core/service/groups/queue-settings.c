/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/queue-settings.h"

#include "base/alloc.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/groups/settings.h"
#include "drmqd/core/groups/slots.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/group-alter.h"
#include "drmqd/core/service/service.h"
#include "state/groups/settings/group-stored.h"

#define CALL_USEC (5 * USEC_PER_SEC)

struct supply {
        struct node_call call;
        struct request *request;
};

static bool find_scope(const struct broker *b,
                       const Drmq__Proto__GroupJoinRequest *q,
                       char ret[static SCOPE_SIZE]) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), q->partition[0]->partition_id);

        return tp && scope_format(ret, q->group, tp->topic->name);
}

/* The shard logs the settings before the receive, so they hold for it. */
static void on_current(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupReceiveRequest *q = NULL;
        char scope[SCOPE_SIZE];
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__group_receive_request__descriptor, (void **) &q))
                return;
        s = broker_find_shard(r->broker, q->shard);
        if (s && broker_refusal(r->broker, s) == DRMQ_ERROR_NONE &&
            find_scope(r->broker, q->join, scope)) {
                settings_log(r->broker, s, scope);
                if (slots_await(r, s, q->join->group, scope, handle_group_receive))
                        return;
        }
        r->awaited |= AWAITED_SLOTS;
        handle_group_receive(r);
}

static void on_stored(struct node_call *c, struct node_response *response) {
        _cleanup_(mem_freep) struct supply *x = CONTAINER_OF(c, struct supply, call);
        struct request *r = x->request;

        r->awaited &= ~(unsigned) AWAITED_METADATA;
        if (!request_is_wanted(r))
                request_drop(r);
        else if (response->error != DRMQ_ERROR_NONE)
                request_fail(r,
                             response->needs_other_node ? DRMQ_ERROR_BUSY : response->error,
                             "The limits of the queue cannot be stored: %s",
                             response->text);
        else if (!request_await_metadata(r, on_current))
                on_current(r);
}

bool queue_settings_supply(struct request *r, const Drmq__Proto__GroupReceiveRequest *q) {
        Drmq__Proto__GroupAlterRequest alter = DRMQ__PROTO__GROUP_ALTER_REQUEST__INIT;
        const struct state *metadata = broker_metadata_state(r->broker);
        char scope[SCOPE_SIZE];
        struct supply *x;
        size_t n_new = 0;

        /* The join rejects names that are invalid or too long. */
        if (q->n_queue_setting == 0 || r->awaited & AWAITED_SLOTS ||
            !find_scope(r->broker, q->join, scope))
                return false;
        alter.group = scope;
        alter.is_worker = true;
        alter.setting = q->queue_setting;
        alter.n_setting = q->n_queue_setting;
        if (!group_changes_are_valid(r, &alter))
                return true;
        if (worker_repeats_limits(metadata, &alter))
                return false;

        for (size_t i = 0; i < alter.n_setting; i++)
                n_new += alter.setting[i]->value > 0 &&
                         stored_by(metadata, scope, alter.setting[i]->key, DRMQ_GROUP_BY_WORKER)
                                         .value == 0;
        if (!reserve_admit(r,
                           RESERVE_GROUP_SETTINGS,
                           /* shard= */ 0,
                           metadata->group_configs.n_nodes,
                           n_new,
                           GROUP_CONFIGS_MAX))
                return true;
        x = new0(struct supply, 1);
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        x->request = r;
        x->call.on_done = on_stored;
        node_call_start(r->broker,
                        &x->call,
                        &(struct node_request){
                                .shard = SHARD_METADATA,
                                .type = FRAME_GROUP_ALTER,
                                .message = &alter,
                                .timeout_usec = CALL_USEC,
                        });
        return true;
}
