/* SPDX-License-Identifier: Apache-2.0 */
/* Stores Kafka's group configs (state/groups/settings/group-config.h). */
#include "base/alloc.h"
#include "base/text/parse.h"
#include "drmqd/core/conn/reserve.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"
#include "state/groups/settings/group-stored.h"

struct config_change {
        struct waiter waiter;
        struct request *request;
        struct list link; /* broker.group_config_changes */
        Drmq__Proto__GroupConfigRequest *message;
};

static void on_stored(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct config_change *c =
                CONTAINER_OF(w, struct config_change, waiter);
        const Drmq__Proto__GroupConfigResponse response = DRMQ__PROTO__GROUP_CONFIG_RESPONSE__INIT;
        const enum drmq_error code = drmq_error_from_errno(error);

        list_remove(&c->link);
        message_free(c->message);
        if (error < 0)
                request_fail_of(c->request,
                                SHARD_METADATA,
                                code,
                                "The group configs were not committed: %s",
                                drmq_error_text(code));
        else
                request_answer(c->request, &response, NULL, 0, NULL, 0);
}

/* Changes in flight are not counted, so they can exceed the limit by a little. */
static bool change_is_valid(struct request *r,
                            const struct state *s,
                            const Drmq__Proto__GroupConfigRequest *q) {
        bool is_valid = wide_name_is_valid(q->group) && q->n_config > 0 &&
                        q->n_config <= _GROUP_CONFIG_KEY_MAX;
        size_t n_new = 0;

        for (size_t i = 0; is_valid && i < q->n_config; i++) {
                const enum group_config_key key = group_config_find_key(q->config[i]->key);
                const char *value = q->config[i]->value;
                int64_t number;

                is_valid = key < _GROUP_CONFIG_KEY_MAX &&
                           (!value[0] || group_config_parse(key, value, &number));
                n_new += is_valid && value[0] && !group_config_text(s, q->group, key);
        }
        if (!is_valid)
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "The group name or a group config is not valid");
        else if (n_new > 0 && s->group_configs.n_nodes + n_new > GROUP_CONFIGS_MAX)
                request_fail(r,
                             DRMQ_ERROR_TOO_MANY,
                             "The cluster has reached the limit of %u group configs",
                             GROUP_CONFIGS_MAX);
        else
                return reserve_admit(r,
                                     RESERVE_GROUP_SETTINGS,
                                     0,
                                     s->group_configs.n_nodes,
                                     n_new,
                                     GROUP_CONFIGS_MAX);
        return false;
}

/* Rejects a config that would have no effect. */
static bool
is_overridden(struct request *r, const struct state *s, const Drmq__Proto__GroupConfigRequest *q) {
        for (size_t i = 0; i < q->n_config; i++)
                SETTING_FOREACH(d, group_setting_defs) {
                        if (!d->kafka || !streq(d->kafka, q->config[i]->key) ||
                            !q->config[i]->value[0] || stored_get(s, q->group, d->key).value == 0)
                                continue;
                        request_fail(
                                r,
                                DRMQ_ERROR_INVALID_ARGUMENT,
                                "%s is overridden by a setting of the group. Remove that with: "
                                "drmqctl groups alter %s --%s default",
                                q->config[i]->key,
                                q->group,
                                d->name);
                        return true;
                }
        return false;
}

/* Rejects a change that was validated against other configs than those that it would be applied to. */
static bool
is_stale(struct request *r, const struct state *s, const Drmq__Proto__GroupConfigRequest *q) {
        bool has_changed = q->version != group_config_version(s, q->group);

        LIST_FOREACH(&r->broker->group_config_changes, c, struct config_change, link)
                has_changed = has_changed || streq(c->message->group, q->group);
        if (q->version == 0 || !has_changed)
                return false;
        request_fail(r, DRMQ_ERROR_CONFLICT, "Another change of the group's configs came first");
        return true;
}

void handle_group_config(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__GroupConfigRequest *q = NULL;
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(mem_freep) struct config_change *c = new0(struct config_change, 1);
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct shard *s = broker_metadata(r->broker);
        const enum drmq_error refusal = broker_refusal(r->broker, s);

        if (refusal != DRMQ_ERROR_NONE) {
                request_fail_of(r,
                                SHARD_METADATA,
                                refusal,
                                "Cannot change group configs: %s",
                                drmq_error_text(refusal));
                return;
        }
        if (!request_unpack(r, &drmq__proto__group_config_request__descriptor, (void **) &q) ||
            !change_is_valid(r, s->state, q) || is_overridden(r, s->state, q) ||
            is_stale(r, s->state, q))
                return;

        for (size_t i = 0; i < q->n_config; i++)
                group_config_write(&w, q->group, q->config[i]->key, q->config[i]->value);
        if (!p || !c || proposal_take_body(p, &w) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        c->request = r;
        c->message = TAKE_PTR(q);
        list_append(&r->broker->group_config_changes, &c->link);
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), &TAKE_PTR(c)->waiter, on_stored);
}
