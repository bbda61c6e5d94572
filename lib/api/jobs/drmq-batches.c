/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>

#include "api/jobs/batches.h"
#include "api/topics.h"
#include "base/text/job-step.h"

#define ROWS_MAX 1000u

struct listing {
        const char *queue;
        uint32_t partition;
        uint64_t offset; /* not 0: only this step */
        batch_visitor_t visit;
        void *userdata;
};

static int on_rows(int r, const ProtobufCMessage *answer, void *userdata) {
        const Drmq__Proto__BatchListResponse *m = (const void *) answer;
        const struct listing *l = userdata;

        for (size_t i = 0; r >= 0 && i < m->n_row; i++) {
                const Drmq__Proto__BatchRow *row = m->row[i];
                struct batch_info b = {
                        .queue = l->queue,
                        .id = row->id[0] ? row->id : NULL,
                        .group = row->group,
                        .state = row->state,
                        .problem = row->problem[0] ? row->problem : NULL,
                        .total = row->total,
                        .n_pending = row->pending,
                        .n_succeeded = row->succeeded,
                        .n_failed = row->total - MIN(row->total, row->pending + row->succeeded),
                        .time_ms = row->time_ms,
                };

                (void) snprintf(
                        b.step, sizeof(b.step), "%" PRIu32 ":%" PRIu64, l->partition, row->offset);
                if (l->offset == 0 || l->offset == row->offset)
                        r = l->visit(&b, l->userdata);
        }
        return r < 0 ? r : m->has_more;
}

static int list_partition(drmq_client *c, const struct drmq_topic_info *t, struct listing *l) {
        Drmq__Proto__BatchListRequest q = DRMQ__PROTO__BATCH_LIST_REQUEST__INIT;

        q.partition_id = t->partitions[l->partition].id;
        q.offset = l->offset;
        q.limit = l->offset > 0 ? 1 : ROWS_MAX;
        l->queue = step_origin(t->name);
        return client_call_to(
                c, t->partitions[l->partition].shard, FRAME_BATCH_LIST, &q, on_rows, l);
}

int client_list_batches(drmq_client *c, const char *queue, batch_visitor_t visit, void *userdata) {
        struct listing l = { .visit = visit, .userdata = userdata };
        char name[STEP_NAME_SIZE];
        bool has_more = false;
        struct topics ts;
        int r;

        client_forget(c);
        r = client_ask_topics(c, queue, &ts);
        if (r >= 0 && queue) {
                r = strlen(queue) > STEP_ORIGIN_MAX
                            ? -ENOENT
                            : client_ask_topics(c, step_name(queue, name), &ts);
                if (r == -ENOENT)
                        return 0;
        }
        for (size_t i = 0; r >= 0 && i < ts.n; i++)
                for (l.partition = 0; r >= 0 && step_origin(ts.topics[i].name) &&
                                      l.partition < ts.topics[i].n_partitions;
                     l.partition++) {
                        r = list_partition(c, ts.topics + i, &l);
                        has_more |= r > 0;
                }
        return r < 0 ? r : has_more;
}

int client_find_batch(drmq_client *c,
                      const char *queue,
                      struct job_query watch,
                      batch_visitor_t visit,
                      void *userdata) {
        struct listing l = { queue, watch.partition, watch.offset, visit, userdata };
        char name[STEP_NAME_SIZE];
        struct drmq_topic_info *t;
        int r;

        client_forget(c);
        r = client_find_topic(c, step_name(queue, name), &t);
        if (r < 0 || watch.partition >= t->n_partitions)
                return MIN(r, 0);
        r = list_partition(c, t, &l);
        return MIN(r, 0);
}

int client_approve_step(drmq_client *c, const char *queue, struct drmq_job_id step) {
        Drmq__Proto__StepApproveRequest q = DRMQ__PROTO__STEP_APPROVE_REQUEST__INIT;
        char name[STEP_NAME_SIZE];
        struct drmq_topic_info *t;
        int r;

        client_forget(c);
        r = client_find_topic(c, step_name(queue, name), &t);
        if (r < 0)
                return r;
        if (step.partition >= t->n_partitions) {
                client_say(c, "The step does not exist");
                return -ENOENT;
        }
        q.partition_id = t->partitions[step.partition].id;
        q.offset = step.offset;
        r = client_call_to(c,
                           t->partitions[step.partition].shard,
                           FRAME_STEP_APPROVE,
                           &q,
                           /* on_answer= */ NULL,
                           /* userdata= */ NULL);
        return r == -ERANGE ? -ENOENT : r;
}
