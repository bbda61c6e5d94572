/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/declared.h"

#include <stdio.h>

#include "base/alloc.h"
#include "base/companions.h"
#include "base/text/job-result.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/guessed.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/topic-size.h"
#include "state/groups/dead-letter.h"
#include "state/groups/settings/reserved.h"
#include "state/groups/jobs/roles.h"
#include "state/topics/mirrors.h"
#include "state/topics/topic-configs.h"

#define CALL_USEC (5 * USEC_PER_SEC)

static bool has_reader(const struct state *s, const struct partition *p, const char *name) {
        uint64_t offset;

        return groups_find(&s->groups, p->id, name) || state_position(s, name, p->id, &offset);
}

/* I4 */
static bool lacks_room(const struct broker *b, const struct shard *s, const struct partition *p) {
        return topic_size_is_short(b, s, p) || (s->state->groups.jobs.n_marks >= JOB_MARKS_SPARE &&
                                                jobs_cancelled(&s->state->groups.jobs, p->id));
}

int64_t declared_wait_ms(const struct broker *b, const struct shard *s, const struct partition *p) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *tp = state_topic_partition(metadata, p->id);
        int64_t age_ms, grace_ms = (int64_t) (b->join_grace_usec / USEC_PER_MSEC);
        char name[TOPIC_NAME_MAX + 1];
        bool is_declared;

        if (!tp || companion_origin(tp->topic->name))
                return 0;
        if (guess_is_awaited(b, s, p->id, name))
                return DECLARED_POLLING_MS;
        is_declared = topic_declared_group(tp->topic, name);
        if (is_declared && !has_reader(s->state, p, name))
                return DECLARED_POLLING_MS;
        if (is_declared || queue_is_active(tp->topic->policy.configs) ||
            has_reader(s->state, p, RESULT_GROUP_DEFAULT))
                grace_ms = MIN(grace_ms, DECLARED_POLLING_MS);

        /* A topic that was created under a clock that was far ahead must not wait until that time. */
        age_ms = shard_now_ms(s) - tp->topic->created_ms;
        if (age_ms >= grace_ms || age_ms <= -grace_ms || lacks_room(b, s, p))
                return 0;
        return MIN(grace_ms - age_ms, DECLARED_POLLING_MS);
}

const char *declared_by(const Drmq__Proto__TopicSetting *setting) {
        const size_t n = strlen(DECLARED_GROUP "=");

        return strncmp(setting->config, DECLARED_GROUP "=", n) == 0 ? setting->config + n : NULL;
}

const char *
declared_check(const char *topic, Drmq__Proto__TopicSetting *const *settings, size_t n) {
        char letters[DEAD_LETTER_NAME_SIZE];

        for (size_t i = 0; i < n; i++) {
                const char *group = declared_by(settings[i]);

                if (!group || !topic_name_is_valid(topic))
                        continue;
                if (!group_name_is_valid(group))
                        return "the name of the group is not valid: " GROUP_NAME_RULE;
                if (companion_origin(topic))
                        return "a topic of dead letters, results or steps cannot declare a group";
                if (strlen(dead_letter_name(group, topic, letters)) > TOPIC_NAME_MAX)
                        return "the names of the group and the topic are together too long for a dead-letter topic";
        }
        return NULL;
}

bool declared_sets_role(const Drmq__Proto__TopicSetting *setting) {
        return strncmp(setting->config, DECLARED_GROUP ".", strlen(DECLARED_GROUP ".")) == 0;
}

const char *declared_set_roles(const struct topic *t,
                               const Drmq__Proto__TopicAlterRequest *q,
                               bool may_write,
                               struct topic_draft *d) {
        char old[TOPIC_NAME_MAX + 1], name[TOPIC_NAME_MAX + 1];
        char line[sizeof(DECLARED_REPLACES "=") + TOPIC_NAME_MAX];
        bool declares = false;

        if (q->mirror_epoch != 0)
                return NULL;
        for (size_t i = 0; i < q->n_setting; i++)
                declares |= declared_by(q->setting[i]) != NULL;
        if (declares)
                (void) config_text_change(d->configs, GUESSED_GROUP);
        (void) queue_config_string(t->policy.configs, DECLARED_GROUP, old, sizeof(old));
        (void) queue_config_string(d->configs, DECLARED_GROUP, name, sizeof(name));
        if (!streq(old, name) || (declares && may_write))
                (void) config_text_change(d->configs, DECLARED_BY_SENDER);
        if (streq(old, name))
                return NULL;

        (void) config_text_change(d->configs, DECLARED_REPLACES);
        if (!old[0] || !name[0] || !may_write || streq(old, RESULT_GROUP_DEFAULT))
                return NULL;
        (void) snprintf(line, sizeof(line), DECLARED_REPLACES "=%s", old);
        return config_text_change(d->configs, line) < 0 ? "there are too many configs" : NULL;
}

const char *declared_rival(const struct shard *s, const struct topic *t, const char *group) {
        for (uint32_t i = 0; i < t->n_partitions; i++) {
                const struct group *g = groups_deciding(s->state, t->partitions[i]->id);

                if (g && !streq(g->name, group))
                        return g->name;
        }
        return NULL;
}

struct withdrawal {
        struct node_call call;
        struct request *request;
};

static void on_withdrawn(struct node_call *c, struct node_response *response) {
        _cleanup_(mem_freep) struct withdrawal *x = CONTAINER_OF(c, struct withdrawal, call);
        struct request *r = x->request;

        r->awaited &= ~(unsigned) AWAITED_METADATA;
        if (!request_is_wanted(r))
                request_drop(r);
        else if (response->error != DRMQ_ERROR_NONE)
                request_fail(r,
                             response->needs_other_node || response->error == DRMQ_ERROR_CONFLICT ||
                                             response->error == DRMQ_ERROR_UNKNOWN_TOPIC
                                     ? DRMQ_ERROR_BUSY
                                     : response->error,
                             "The topic's declaration of the group cannot be removed: %s",
                             response->text);
        else if (!request_await_metadata(r, handle_group_change))
                handle_group_change(r);
}

bool declared_withdraw(struct request *r, const Drmq__Proto__GroupChangeRequest *q, size_t n) {
        Drmq__Proto__TopicSetting line = DRMQ__PROTO__TOPIC_SETTING__INIT, *lines = &line;
        Drmq__Proto__TopicAlterRequest alter = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct topic *t = NULL;
        struct withdrawal *x;

        for (size_t i = 0; !t && i < n; i++) {
                const uint64_t id = q->partition[i]->partition_id;
                const struct topic_partition *tp = state_topic_partition(metadata, id);

                if (tp && !topic_is_mirrored(tp->topic) &&
                    (topic_declaring(metadata, id, q->group) || topic_guesses(tp->topic, q->group)))
                        t = tp->topic;
        }
        if (!t)
                return false;
        if (request_await_metadata(r, handle_group_change))
                return true;
        x = new0(struct withdrawal, 1);
        if (!x) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return true;
        }
        line.config = (char *) (topic_guesses(t, q->group) ? GUESSED_GROUP : DECLARED_GROUP);
        alter.name = t->name;
        alter.version = topic_version(t);
        alter.setting = &lines;
        alter.n_setting = 1;
        x->request = r;
        x->call.on_done = on_withdrawn;
        node_call_start(r->broker,
                        &x->call,
                        &(struct node_request){
                                .shard = SHARD_METADATA,
                                .type = FRAME_TOPIC_ALTER,
                                .message = &alter,
                                .timeout_usec = CALL_USEC,
                        });
        return true;
}
