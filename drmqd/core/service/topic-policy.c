/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/topic-policy.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/service.h"

/* ---- Settings ---- */

const char *
policy_change(struct policy *policy, Drmq__Proto__TopicSetting *const *settings, size_t n) {
        uint64_t *values = policy->values;
        bool sets_tombstones = false;

        for (size_t i = 0; i < n; i++) {
                if (settings[i]->tag >= _POLICY_SETTING_MAX)
                        return "this version does not know one of the settings";
                if (settings[i]->value > INT64_MAX)
                        return "a setting is out of range";
                values[settings[i]->tag] = settings[i]->value;
                sets_tombstones |=
                        settings[i]->tag == POLICY_TOMBSTONE_MS && settings[i]->value > 0;
        }

        if (values[POLICY_CLEANUP] > CLEANUP_ACKED)
                return "cleanup must be delete, compact or acked";
        if (values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                return values[POLICY_RETENTION_BYTES] > 0
                               ? "a compacted topic cannot have a retention in bytes"
                               : NULL;
        values[POLICY_TOMBSTONE_MS] = 0;
        return sets_tombstones ? "only a compacted topic can have a tombstone retention" : NULL;
}

static bool has_level(const struct broker *b) {
        return broker_metadata_state(b)->cluster.feature_level >= FEATURE_LEVEL_POLICIES;
}

bool policies_are_known(struct request *r) {
        if (has_level(r->broker))
                return true;
        request_fail(r,
                     DRMQ_ERROR_NOT_PERMITTED,
                     "Topic settings and purging are not available until every node of the cluster "
                     "runs this version (see drmqctl nodes)");
        return false;
}

/* ---- Produce ---- */

bool policy_requires_keys(const struct broker *b, uint64_t partition_id) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);

        return tp && tp->topic->policy.policy.values[POLICY_CLEANUP] == CLEANUP_COMPACT;
}

static enum drmq_error check_keys(const struct batch_view *v, const struct opened_batch *opened) {
        struct batch_iterator it;
        struct record record;
        int r;

        /* A compressed batch is unopened only if the topic has changed since the job began. */
        if (batch_codec(v) != CODEC_NONE)
                return !opened || !opened->is_opened ? DRMQ_ERROR_BUSY
                       : opened->lacks_key           ? DRMQ_ERROR_KEY_REQUIRED
                                                     : DRMQ_ERROR_NONE;

        r = batch_iterator_init(&it, v, /* context= */ NULL, BATCH_UNPACKED_BYTES_MAX);
        if (r < 0)
                return drmq_error_from_errno(r);
        do
                r = batch_iterator_next(&it, &record);
        while (r > 0 && record.key);
        batch_iterator_done(&it);
        return r > 0 ? DRMQ_ERROR_KEY_REQUIRED : drmq_error_from_errno(r);
}

enum drmq_error policy_check_batch(const struct broker *b,
                                   struct shard *s,
                                   const struct produce_slice *row,
                                   const struct batch_view *v,
                                   const struct opened_batch *opened) {
        const struct state *metadata = broker_metadata_state(b);
        const int64_t not_before_ms = (int64_t) le64_get(row->not_before_ms);
        const struct topic_partition *tp;
        const uint64_t *values;

        if (!metadata->policies.is_enabled)
                return DRMQ_ERROR_NONE;
        tp = state_topic_partition(metadata, le64_get(row->partition_id));
        if (!tp)
                return DRMQ_ERROR_NONE;

        values = tp->topic->policy.policy.values;
        if (values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                return not_before_ms != 0 || le64_get(row->expires_at_ms) != 0
                               ? DRMQ_ERROR_COMPACTED
                               : check_keys(v, opened);
        if (not_before_ms > 0 && values[POLICY_RETENTION_MS] > 0 &&
            not_before_ms - MAX(shard_now_ms(s), INT64_C(0)) >
                    (int64_t) values[POLICY_RETENTION_MS])
                return DRMQ_ERROR_DELAY_TOO_LONG;
        return DRMQ_ERROR_NONE;
}

void policy_prepare_expiry(const struct broker *b, struct shard *s) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };

        if (s->state->policies.is_enabled || !has_level(b))
                return;

        /* Without memory, the batch is deleted later, by the horizon of another one. */
        policy_write_enable(&w);
        p = proposal_new(ENTRY_ADMIN, 0);
        if (p && proposal_take_body(p, &w) >= 0)
                shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), NULL, NULL);
}

/* ---- Commits ---- */

bool policy_forbids_offset(const struct broker *b, uint64_t partition_id, uint64_t offset) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), partition_id);
        uint64_t first, next;

        if (!tp || tp->topic->policy.policy.values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return false;
        partition_bounds(b, partition_id, &first, &next);
        return offset > next;
}

void policy_log_offset(struct broker *b,
                       const char *group,
                       uint64_t partition_id,
                       uint64_t offset) {
        uint64_t first, next;

        partition_bounds(b, partition_id, &first, &next);
        audit_commit_past_end(b,
                              group,
                              state_topic_partition(broker_metadata_state(b), partition_id),
                              offset,
                              next);
}

/* ---- Purge ---- */

struct purge {
        struct waiter waiter;
        struct request *request;
        struct shard *shard;
        uint64_t n_messages;
};

static void on_purged(struct waiter *w, int error) {
        _cleanup_(mem_freep) struct purge *p = CONTAINER_OF(w, struct purge, waiter);
        Drmq__Proto__PurgeResponse response = DRMQ__PROTO__PURGE_RESPONSE__INIT;

        if (error < 0) {
                const enum drmq_error code = broker_outcome(p->shard, error);

                request_fail_of(p->request,
                                p->shard->number,
                                code,
                                "Cannot purge: %s",
                                drmq_error_text(code));
                return;
        }
        response.n_messages = p->n_messages;
        request_answer(p->request, &response, NULL, 0, NULL, 0);
}

static uint64_t live_below(const struct partition *p, uint64_t offset) {
        uint64_t n = offset - MIN(offset, p->first_offset);

        for (size_t i = 0; i < p->policy.n_dead && p->policy.dead[i].first < offset; i++)
                n -= MIN(offset, p->policy.dead[i].end) - p->policy.dead[i].first;
        return MIN(n, partition_live_messages(p)); /* compaction leaves offsets without messages */
}

/* The offsets are absolute and not past the end, so a retry deletes nothing that was sent later. */
static void purge_begin(struct request *r, struct shard *s, const Drmq__Proto__PurgeRequest *q) {
        _cleanup_(proposal_freep) struct proposal *proposal = proposal_new(ENTRY_ADMIN, 0);
        _cleanup_(mem_freep) struct purge *purge = new0(struct purge, 1);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        uint64_t n_messages = 0;

        for (size_t i = 0; i < q->n_partition_id; i++) {
                const struct partition *p = state_partition(s->state, q->partition_id[i]);

                if (q->offset[i] > (p ? p->next_offset : 0)) {
                        request_fail(r,
                                     DRMQ_ERROR_OFFSET_OUT_OF_RANGE,
                                     "Offset %" PRIu64
                                     " is past the end of the partition, which is "
                                     "%" PRIu64,
                                     q->offset[i],
                                     p ? p->next_offset : 0);
                        return;
                }
                n_messages += p ? live_below(p, q->offset[i]) : 0;
                policy_write_purge(&w, q->partition_id[i], q->offset[i]);
        }
        if (!proposal || !purge || proposal_take_body(proposal, &w) < 0) {
                request_fail(r, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }

        *purge = (struct purge){ .request = r, .shard = s, .n_messages = n_messages };
        shard_propose(s,
                      TAKE_PTR(proposal),
                      shard_append_time_ms(s),
                      &TAKE_PTR(purge)->waiter,
                      on_purged);
}

void handle_purge(struct request *r) {
        _cleanup_(message_freep) Drmq__Proto__PurgeRequest *q = NULL;
        struct shard *s;

        if (!request_unpack(r, &drmq__proto__purge_request__descriptor, (void **) &q))
                return;
        if (q->n_partition_id == 0 || q->n_partition_id > PARTITIONS_PER_TOPIC_MAX ||
            q->n_offset != q->n_partition_id) {
                request_fail(r, DRMQ_ERROR_MALFORMED, "The purge request is malformed");
                return;
        }
        if (!has_level(r->broker) && request_await_metadata(r, handle_purge))
                return;
        if (policies_are_known(r) &&
            group_route(r, q->partition_id, q->n_partition_id, handle_purge, &s))
                purge_begin(r, s, q);
}
