/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/groups/guessed.h"

#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/conn/node-call.h"
#include "drmqd/core/groups/awaited.h"
#include "drmqd/core/node/route.h"
#include "state/topics/mirrors.h"
#include "state/topics/topic-configs.h"

#define CORRECTIONS_PER_SEC 32u
#define CALL_USEC (5 * USEC_PER_SEC)

bool topic_guesses(const struct topic *t, const char *group) {
        char name[TOPIC_NAME_MAX + 1];

        return topic_guessed_group(t, name) && streq(name, group);
}

bool guess_is_awaited(const struct broker *b,
                      const struct shard *s,
                      uint64_t partition_id,
                      char ret[static TOPIC_NAME_MAX + 1]) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);
        uint64_t offset;

        return tp && topic_guessed_group(tp->topic, ret) &&
               !groups_find(&s->state->groups, partition_id, ret) &&
               !state_position(s->state, ret, partition_id, &offset);
}

static bool budget_take(struct guess_budget *budget, usec_t now) {
        if (usec_sub(now, budget->since_usec) >= USEC_PER_SEC)
                *budget = (struct guess_budget){ .since_usec = now };
        return budget->n_used++ < CORRECTIONS_PER_SEC;
}

static void on_corrected(struct node_call *c, _unused_ struct node_response *response) {
        mem_free(c);
}

void guess_correct(struct broker *b,
                   const struct shard *s,
                   const Drmq__Proto__GroupJoinRequest *q,
                   struct guess_budget *budget) {
        Drmq__Proto__TopicSetting setting = DRMQ__PROTO__TOPIC_SETTING__INIT, *settings = &setting;
        Drmq__Proto__TopicAlterRequest alter = DRMQ__PROTO__TOPIC_ALTER_REQUEST__INIT;
        char guess[TOPIC_NAME_MAX + 1], line[sizeof(GUESSED_GROUP "=") + TOPIC_NAME_MAX];
        const struct topic *t;
        struct node_call *call;

        if (q->reader != READER_OF_TASKS)
                return;
        for (size_t i = 0; i < q->n_partition; i++)
                if (!guess_is_awaited(b, s, q->partition[i]->partition_id, guess))
                        return;
        t = state_topic_partition(broker_metadata_state(b), q->partition[0]->partition_id)->topic;
        if (streq(guess, q->group) || topic_is_mirrored(t) || !budget_take(budget, io_now(b->io)))
                return;
        call = new0(struct node_call, 1);
        if (!call)
                return;

        (void) snprintf(line, sizeof(line), GUESSED_GROUP "=%s", q->group);
        setting.config = line;
        alter.name = t->name;
        alter.version = topic_version(t);
        alter.setting = &settings;
        alter.n_setting = 1;
        call->on_done = on_corrected;
        node_call_start(b,
                        call,
                        &(struct node_request){
                                .shard = SHARD_METADATA,
                                .type = FRAME_TOPIC_ALTER,
                                .message = &alter,
                                .timeout_usec = CALL_USEC,
                        });
}
