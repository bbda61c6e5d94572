/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/produce-replace.h"

#include "base/crc32c.h"
#include "base/messages.h"
#include "base/queue-config.h"
#include "base/text/senders.h"
#include "drmqd/core/node/core.h"
#include "drmqd/core/node/route.h"
#include "state/groups/jobs/replacements.h"

#define WARNING_USEC (10 * USEC_PER_SEC)

/* A replaced job keeps its mark until its message is deleted, which a queue does within seconds. Other topics can use a
 * quarter of the shard's marks. Queues can use half of them, which leaves the rest for cancellations. */
static bool has_marks(struct request *r, const struct shard *s, const struct topic *t) {
        const uint64_t n = s->state->groups.jobs.n_marks;

        if (t->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED && n >= REPLACED_KEPT_MAX)
                request_fail(
                        r,
                        DRMQ_ERROR_TOO_MANY,
                        "The shard keeps too many replaced or cancelled jobs. Let topic %s delete them with: drmqctl topics alter %s --cleanup acked",
                        t->name,
                        t->name);
        else if (n >= JOB_MARKS_MAX / 2)
                request_fail(
                        r,
                        DRMQ_ERROR_BUSY,
                        "The shard has too many replaced or cancelled jobs that are not deleted yet");
        else
                return true;
        return false;
}

bool replace_admit(struct request *r, const struct shard *s, const Drmq__Proto__ProduceKey *q) {
        const struct state *metadata = broker_metadata_state(r->broker);
        const struct topic *t = state_topic_partition(metadata, q->topic_id)->topic;

        if (q->n_max_wait_ms == 0)
                return true;
        if (!q->is_id || !q->until_finished || q->n_token != q->n_max_wait_ms ||
            (q->other_senders[0] && !streq(q->other_senders, SENDERS_OF_ROWS)))
                request_fail(r, DRMQ_ERROR_MALFORMED, "The request to replace jobs is malformed");
        else if (queue_name_is_fifo(t->name))
                request_fail(r,
                             DRMQ_ERROR_INVALID_ARGUMENT,
                             "The jobs of the FIFO queue %s cannot be replaced",
                             t->name);
        else
                return has_marks(r, s, t);
        return false;
}

/* Returns the task_hash of the job that @x replaces, which may be in the same request. */
static uint32_t replaced_task(const struct produce_keys *ks,
                              const struct produce_key *x,
                              const struct job_ids *ids,
                              uint64_t partition_id) {
        const struct job_record *r;
        const char *task;

        for (const struct produce_key *other = x; ks->has_several_tasks && other > ks->keys;)
                if ((--other)->job.hash == x->job.hash)
                        return other->task_hash;
        r = x->has_predecessor ? job_predecessor(ids, partition_id, &x->job, UINT64_MAX) : NULL;
        task = r ? job_record_first(ids, partition_id, r)->task : NULL;
        return task ? crc32c(0, task, strlen(task)) : 0;
}

/* A chained job has no sender that could be warned, so the node logs it too. */
void replace_check_task(struct produce_keys *ks,
                        struct produce_key *x,
                        const struct shard *s,
                        uint64_t partition_id,
                        struct run_text task) {
        struct broker *b = ks->broker;
        const char *topic;
        uint32_t replaced;

        if (task.n == 0)
                return;
        x->task_hash = crc32c(0, task.p, task.n);
        ks->has_several_tasks |= x->task_hash != ks->keys->task_hash;
        replaced = replaced_task(ks, x, &s->state->groups.ids, partition_id);
        x->replaces_other_task = replaced != 0 && replaced != x->task_hash;
        if (!x->replaces_other_task ||
            (b->task_replaced_usec > 0 &&
             usec_sub(io_now(b->io), b->task_replaced_usec) < WARNING_USEC))
                return;
        b->task_replaced_usec = io_now(b->io);
        topic = state_topic_partition(broker_metadata_state(b), ks->topic_id)->topic->name;
        trace(b->tracer,
              LOG_WARNING,
              DRMQ_MESSAGE_TASK_REPLACED,
              FIELDS(FIELD_TOPIC(topic)),
              "Task %.*s has replaced another task's job with the id \"%.*s\" in queue %s. To keep them apart, use the option ids_per_task",
              (int) task.n,
              (const char *) task.p,
              (int) x->text.n,
              (const char *) x->text.p,
              topic);
}

void replace_write(struct byte_writer *w,
                   const struct shard *s,
                   const struct produce_key *x,
                   struct entry_slice *slice,
                   uint64_t offset) {
        const int64_t now_ms = shard_now_ms(s);
        struct replacement item = {
                .key.major = offset,
                .flags = REPLACEMENT_NEW,
                .since_ms = replacement_since_ms(
                        s->state, slice->partition_id, &x->job, (uint64_t) now_ms),
        };
        const int64_t latest_ms = (int64_t) (item.since_ms + MIN(x->max_wait_ms, OFFSET_MAX));

        if (x->max_wait_ms > 0 && latest_ms <= now_ms) {
                item.flags |= REPLACEMENT_OVERDUE;
                slice->not_before_ms = 0;
        } else if (x->max_wait_ms > 0)
                slice->not_before_ms = MIN(slice->not_before_ms, latest_ms);
        replacement_write(w, slice->partition_id, &item);
}
