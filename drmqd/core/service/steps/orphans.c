/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The steps of deleted queues (I9 of runner.h). The deletion renames their topic, so they keep the records that
 * prevent duplicates ("postmarks" in state/groups/jobs/steps.h), and a new queue of that name starts without steps.
 * The leader of the topic's first partition deletes the topic when all its partitions are drained.
 * It asks each of them twice: first to check, and then to confirm the result through its log.
 */
#include <stdio.h>

#include "base/alloc.h"
#include "drmqd/core/service/service.h"
#include "drmqd/core/service/steps/internal.h"
#include "state/topics/topic-configs.h"

#define ROUND_USEC (250 * USEC_PER_MSEC)

static bool is_orphan(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp && orphan_origin(tp->topic->name);
}

/* Returns the first topic of orphans whose name is after @name. */
static const struct topic *next_orphan(const struct broker *b, const char *name) {
        for (const struct map_node *n = map_find_ge(&broker_metadata_state(b)->topics, name); n;
             n = map_next(n)) {
                const struct topic *t = CONTAINER_OF(n, struct topic, by_name);

                if (strncmp(t->name, ORPHAN_PREFIX, strlen(ORPHAN_PREFIX)) != 0)
                        break;
                if (orphan_origin(t->name) && !streq(t->name, name))
                        return t;
        }
        return NULL;
}

/* A batch that cannot end must not keep the jobs of its queue, because it may be waiting for their space. */
void orphans_on_attempt(struct attempt *x) {
        struct step *step = x->step;
        struct batch_tally *t;

        if (json_object_get(x->json, "sends") || !attempt_deleted_queue(x))
                return;
        t = tally_find(x->runner->shard->state, step->key.partition_id, step->key.offset);
        if (t && x->trouble >= TROUBLE_PASSING) {
                step->n_succeeded = tally_n_succeeded(t);
                step->is_counted = true;
        }
        x->runner->orphans.has_counted_batch |= x->is_finished || (t && step->is_counted);
}

static bool is_counted(const struct step_runner *y, const struct batch_tally *t) {
        const uint64_t *key = t->by_step.key;
        const struct map_node *n =
                map_find(&y->steps, &(struct step_key){ key[0], true, key[1] })
                        ?: map_find(&y->steps, &(struct step_key){ key[0], false, key[1] });

        return n && CONTAINER_OF(n, struct step, by_key)->is_counted;
}

size_t step_runner_filter_drops(const struct step_runner *y, uint64_t *ids, size_t n) {
        uint64_t last_id = 0;

        if (!y || n == 0 || !next_orphan(y->broker, ORPHAN_PREFIX))
                return n;
        MAP_FOREACH(&y->shard->state->steps.tallies, node) {
                const struct batch_tally *t = (void *) node;
                size_t n_kept = 0;

                if (t->partition->id == last_id || !is_orphan(y->broker, t->by_step.key[0]) ||
                    is_counted(y, t))
                        continue;
                last_id = t->partition->id;
                for (size_t i = 0; i < n; i++)
                        if (ids[i] != last_id)
                                ids[n_kept++] = ids[i];
                n = n_kept;
        }
        return n;
}

/* ---- Whether a partition is drained ---- */

struct confirmation {
        struct group_ask ask;
        struct request *request;
        struct shard *shard;
        uint64_t partition_id;
};

static bool is_drained(const struct broker *b, struct shard *s, uint64_t partition_id) {
        const struct partition *p = state_partition(s->state, partition_id);

        return is_orphan(b, partition_id) && p && p->steps &&
               offsets_next_gap(&p->steps->finished, 0) >= head_next_offset(&s->head, partition_id);
}

static void respond(struct request *r, bool has_more) {
        Drmq__Proto__BatchListResponse response = DRMQ__PROTO__BATCH_LIST_RESPONSE__INIT;

        response.has_more = has_more;
        request_answer(r, &response, NULL, 0, NULL, 0);
}

static void on_confirmed(struct group_ask *ask, int error, _unused_ const uint8_t *results) {
        _cleanup_(mem_freep) struct confirmation *c = CONTAINER_OF(ask, struct confirmation, ask);

        respond(c->request,
                error < 0 || !is_drained(c->request->broker, c->shard, c->partition_id));
}

/* A leader that has been replaced may not know all steps. To confirm that the partition is drained, this logs a claim,
 * which changes nothing but which only the current leader can commit. */
void orphans_answer(struct request *r, struct shard *s, uint64_t partition_id, bool confirms) {
        const bool has_more = !is_drained(r->broker, s, partition_id);
        struct confirmation *c = confirms && !has_more ? new0(struct confirmation, 1) : NULL;

        if (!c) {
                respond(r, has_more || confirms);
                return;
        }
        *c = (struct confirmation){ .request = r, .shard = s, .partition_id = partition_id };
        coordinator_ask(s->coordinator, &c->ask, on_confirmed);
        steps_write_claim(coordinator_write(s->coordinator), partition_id);
}

/* ---- Rounds ---- */

static void on_response(struct node_call *call, struct node_response *response) {
        struct step_runner *y = CONTAINER_OF(call, struct step_runner, orphans.call);
        const Drmq__Proto__BatchListResponse *m = response->message;

        if (response->error == DRMQ_ERROR_NONE && call->type == FRAME_BATCH_LIST && !m->has_more)
                y->orphans.n_drained++;
        else
                y->orphans.version = 0;
        step_runner_kick(y);
}

static void ask(struct step_runner *y, const struct topic *t) {
        Drmq__Proto__TopicDeleteRequest deletion = DRMQ__PROTO__TOPIC_DELETE_REQUEST__INIT;
        Drmq__Proto__BatchListRequest list = DRMQ__PROTO__BATCH_LIST_REQUEST__INIT;
        struct step_orphans *o = &y->orphans;
        const struct topic_partition *tp = t->partitions[o->n_drained % t->n_partitions];
        struct node_request q = { .shard = broker_shard_of(y->broker, tp),
                                  .type = FRAME_BATCH_LIST,
                                  .message = &list };
        char *name = o->name;

        list.partition_id = tp->id;
        list.offset = o->n_drained / t->n_partitions;
        deletion.name = &name;
        deletion.version = &o->version;
        deletion.n_name = deletion.n_version = 1;
        if (o->n_drained == 2 * t->n_partitions)
                q = (struct node_request){ .shard = SHARD_METADATA,
                                           .type = FRAME_TOPIC_DELETE,
                                           .message = &deletion };
        o->call.on_done = on_response;
        node_call_start(y->broker, &o->call, &q);
}

/* Wakes the waiting batches of a deleted queue. Their jobs no longer exist, so no acknowledgement will wake them. */
static void wake_batches(struct step_runner *y, uint64_t partition_id) {
        for (struct map_node *n =
                     map_find_ge(&y->steps, &(struct step_key){ partition_id, true, 0 });
             n && CONTAINER_OF(n, struct step, by_key)->key.partition_id == partition_id;
             n = map_next(n)) {
                struct step *step = CONTAINER_OF(n, struct step, by_key);

                if (!step->attempt && step->stalled_usec == 0)
                        step_wake(y, step);
        }
}

void orphans_survey(struct step_runner *y) {
        y->orphans.exist = next_orphan(y->broker, ORPHAN_PREFIX);
}

usec_t orphans_due_usec(const struct step_runner *y) {
        const struct step_orphans *o = &y->orphans;

        return o->exist && !y->is_frozen ? o->due_usec : USEC_INFINITY;
}

void orphans_work(struct step_runner *y) {
        const usec_t now = io_now(y->broker->io);
        struct step_orphans *o = &y->orphans;
        struct broker *b = y->broker;
        const struct topic *t;

        if (now >= orphans_due_usec(y)) {
                o->due_usec = now + ROUND_USEC;
                for (t = next_orphan(b, ORPHAN_PREFIX); t; t = next_orphan(b, t->name))
                        for (uint32_t i = 0; i < t->n_partitions; i++)
                                wake_batches(y, t->partitions[i]->id);
                if (o->has_counted_batch)
                        (void) topics_reconcile(b); /* or when the orphans are deleted */
                o->has_counted_batch = false;
                if (!o->name[0])
                        memcpy(o->name, ORPHAN_PREFIX, sizeof(ORPHAN_PREFIX));
        }
        if (!o->name[0] || node_call_is_pending(&o->call))
                return;

        t = state_topic(broker_metadata_state(b), o->name);
        if (!t || topic_version(t) != o->version) {
                for (t = next_orphan(b, o->name);
                     t && broker_shard_of(b, t->partitions[0]) != y->shard->number;)
                        t = next_orphan(b, t->name);
                (void) snprintf(o->name, sizeof(o->name), "%s", t ? t->name : "");
                o->version = t ? topic_version(t) : 0;
                o->n_drained = 0;
        }
        if (t)
                ask(y, t);
}

void orphans_clear(struct step_runner *y) {
        node_call_cancel(&y->orphans.call);
        y->orphans = (struct step_orphans){};
}
