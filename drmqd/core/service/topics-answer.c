/* SPDX-License-Identifier: Apache-2.0 */
/* Builds the responses to requests that change topics. */
#include <inttypes.h>

#include "base/alloc.h"
#include "base/text/plural.h"
#include "base/text/topic-names.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/topics-internal.h"

/* What is refused for want of room for partitions says of what. */
static const char *error_words(enum drmq_error code) {
        if (code == DRMQ_ERROR_UNPLACEABLE)
                return "the cluster has fewer active data nodes than topics.replicas";
        return code == DRMQ_ERROR_TOO_MANY
                       ? "the node's partition limit is reached (limits.partitions)"
                       : drmq_error_text(code);
}

const char *topic_error_text(const char *name, enum drmq_error code) {
        return code == DRMQ_ERROR_INVALID_NAME && topic_name_is_reserved(name)
                       ? TOPIC_NAME_RESERVED_ERROR
                       : error_words(code);
}

static void fill_result(struct change *c,
                        size_t i,
                        const char *name,
                        Drmq__Proto__TopicResult *result,
                        Drmq__Proto__Error *e) {
        drmq__proto__topic_result__init(result);
        result->name = (char *) name;
        if (c->errors[i] != DRMQ_ERROR_NONE) {
                error_init(
                        e, c->broker, c->errors[i], (char *) topic_error_text(name, c->errors[i]));
                metrics_count_error(&c->broker->metrics, c->errors[i]);
                result->error = e;
        }
}

/* Replaces the general text of DRMQ_ERROR_UNPLACEABLE with the reason, which is kept in @problems. */
static void explain_unplaceable(const struct change *c,
                                size_t i,
                                char problems[static CLASSES_MAX][CLASS_PROBLEM_MAX],
                                Drmq__Proto__Error *e) {
        const Drmq__Proto__NewTopic *t =
                ((const Drmq__Proto__TopicCreateRequest *) c->message)->topic[i];
        const struct shard_class k = topics_class_asked(c->broker, t->replicas, t->is_rack_aware);

        if (t->n_node_id > 0)
                e->text = (char *) c->assigned.problem;
        else if (!class_is_possible(
                         &broker_metadata_state(c->broker)->cluster, k, problems[class_index(k)]))
                e->text = problems[class_index(k)];
}

static void answer_results(struct change *c) {
        _cleanup_(mem_freep) Drmq__Proto__TopicResult *results =
                new (Drmq__Proto__TopicResult, c->n_errors + 1);
        _cleanup_(mem_freep) Drmq__Proto__TopicResult **pointers =
                new (Drmq__Proto__TopicResult *, c->n_errors + 1);
        _cleanup_(mem_freep) Drmq__Proto__Error *errors = new (Drmq__Proto__Error, c->n_errors + 1);
        struct request *r = TAKE_PTR(c->request);
        char problems[CLASSES_MAX][CLASS_PROBLEM_MAX];

        if (!results || !pointers || !errors) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        for (size_t i = 0; i < c->n_errors; i++) {
                const char *name =
                        r->type == FRAME_TOPIC_CREATE
                                ? ((Drmq__Proto__TopicCreateRequest *) c->message)->topic[i]->name
                                : ((Drmq__Proto__TopicDeleteRequest *) c->message)->name[i];

                fill_result(c, i, name, results + i, errors + i);
                if (c->errors[i] == DRMQ_ERROR_UNPLACEABLE)
                        explain_unplaceable(c, i, problems, errors + i);
                pointers[i] = results + i;
        }
        if (r->type == FRAME_TOPIC_CREATE) {
                Drmq__Proto__TopicCreateResponse answer = DRMQ__PROTO__TOPIC_CREATE_RESPONSE__INIT;

                answer.topic = pointers;
                answer.n_topic = c->n_errors;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        } else {
                Drmq__Proto__TopicDeleteResponse answer = DRMQ__PROTO__TOPIC_DELETE_RESPONSE__INIT;

                answer.topic = pointers;
                answer.n_topic = c->n_errors;
                request_answer(r, &answer, NULL, 0, NULL, 0);
        }
}

static void answer_alter(struct change *c) {
        Drmq__Proto__TopicAlterResponse answer = DRMQ__PROTO__TOPIC_ALTER_RESPONSE__INIT;
        const Drmq__Proto__TopicAlterRequest *q = c->message;
        struct request *r = TAKE_PTR(c->request);

        if (c->errors[0] == DRMQ_ERROR_NONE)
                request_answer(r, &answer, NULL, 0, NULL, 0);
        else if (c->errors[0] == DRMQ_ERROR_UNPLACEABLE)
                request_fail(r, c->errors[0], "%s", c->assigned.problem);
        else if (c->invalid_settings || (q->partitions == 0 && q->n_setting > 0))
                request_fail(r,
                             c->errors[0],
                             "Cannot change the settings of topic \"%.249s\": %s",
                             q->name,
                             c->invalid_settings ?: error_words(c->errors[0]));
        else
                request_fail(r,
                             c->errors[0],
                             "Cannot give topic \"%.249s\" %" PRIu32 " %s: %s",
                             q->name,
                             q->partitions,
                             plural(q->partitions, "partition", "partitions"),
                             c->errors[0] == DRMQ_ERROR_INVALID_ARGUMENT
                                     ? "the partition count can only be increased, up to 10000"
                                     : error_words(c->errors[0]));
}

void change_answer(struct change *c, int error) {
        enum drmq_error code;

        if (!c->request)
                return;
        if (error == -ESTALE) {
                /* Who asks again is to know that it may be in the log. */
                request_fail_of(TAKE_PTR(c->request),
                                SHARD_METADATA,
                                DRMQ_ERROR_TIMED_OUT,
                                "This node is no longer the leader; the topics may or may not have "
                                "been changed");
                return;
        }
        if (error < 0) {
                code = broker_outcome(broker_metadata(c->broker), error);
                request_fail_of(TAKE_PTR(c->request),
                                SHARD_METADATA,
                                code,
                                "Topics were not changed: %s",
                                drmq_error_text(code));
                return;
        }

        switch (c->request->type) {
        case FRAME_METADATA:
                metadata_answer(TAKE_PTR(c->request), c->message);
                return;
        case FRAME_TOPIC_ALTER:
                answer_alter(c);
                return;
        default:
                answer_results(c);
        }
}
