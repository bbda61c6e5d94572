/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/topic-policy.h"

#include "base/messages.h"
#include "base/settings.h"
#include "drmqd/core/cold/control.h"
#include "drmqd/core/conn/audit.h"
#include "drmqd/core/groups/redrive-owner.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/groups/declared.h"
#include "drmqd/core/service/service.h"
#include "state/groups/dead-letter.h"

static_assert(SETTING_MESSAGE_BYTES_MAX == MESSAGE_BYTES_MAX, "the warning names the real limit");

/* ---- Settings ---- */

static bool needs_compaction(uint32_t tag) {
        return tag < TOPIC_SETTINGS && (topic_setting_def(tag)->flags & SETTING_COMPACTION);
}

static const char *apply_setting(struct topic_draft *d, const Drmq__Proto__TopicSetting *s) {
        if (redrive_is_owner_line(s->config))
                return "only the broker sets " QUEUE_DEAD_OWNER;
        if (s->config[0])
                return config_text_change(d->configs, s->config) < 0
                               ? "a config is not valid, or there are too many"
                               : NULL;
        if (s->tag >= _POLICY_SETTING_MAX)
                return "this version does not know one of the settings";
        if (s->value > topic_setting_def(s->tag)->max)
                return "a setting is out of range";
        d->policy.values[s->tag] = s->value;
        config_text_forget(d->configs, s->tag);
        return NULL;
}

const char *
policy_change(struct topic_draft *d, Drmq__Proto__TopicSetting *const *settings, size_t n) {
        const bool was_tiered = policy_is_tiered(&d->policy);
        uint64_t *values = d->policy.values;
        bool is_compacted;

        for (size_t i = 0; i < n; i++) {
                const char *problem = apply_setting(d, settings[i]);

                if (problem)
                        return problem;
        }
        if (values[POLICY_LOCAL_RETENTION_MS] > 0 && values[POLICY_CLEANUP] != CLEANUP_DELETE)
                return values[POLICY_CLEANUP] == CLEANUP_COMPACT
                               ? "a compacted topic cannot have a local retention, because compaction does not reach messages in the bucket"
                               : "a topic with cleanup acked cannot have a local retention, because it deletes messages one by one";
        if (d->was_tiered && values[POLICY_CLEANUP] == CLEANUP_COMPACT)
                return "a topic that has had a local retention cannot be compacted, because compaction does not reach messages in the bucket";

        /* Otherwise the node's limits, which are sized for its disk, would delete the cold messages. */
        if (was_tiered && !policy_is_set(&d->policy)) {
                values[POLICY_RETENTION_MS] = RETENTION_FOREVER;
                config_text_forget(d->configs, POLICY_RETENTION_MS);
        }

        is_compacted = values[POLICY_CLEANUP] == CLEANUP_COMPACT;
        for (size_t i = 0; !is_compacted && i < n; i++)
                if (needs_compaction(settings[i]->tag) && settings[i]->value > 0)
                        return "only a compacted topic can have a tombstone retention or a compaction lag";
        for (uint32_t tag = 0; !is_compacted && tag < _POLICY_SETTING_MAX; tag++)
                if (needs_compaction(tag))
                        values[tag] = 0;
        if (values[POLICY_MIN_LAG_MS] > (values[POLICY_MAX_LAG_MS] ?: UINT64_MAX))
                return "the minimum compaction lag exceeds the maximum";
        return NULL;
}

void policy_warn(const struct broker *b, const char *topic, const struct topic_draft *d) {
        const char *warning = topic_settings_warning(d->policy.values, b->batch_bytes_max);

        if (warning && !b->trial)
                trace(b->tracer,
                      LOG_WARNING,
                      DRMQ_MESSAGE_CONFIG_PROBLEM,
                      FIELDS(FIELD_TOPIC(topic)),
                      "Topic %s: %s",
                      topic,
                      warning);
}

const char *policy_check_repair(const struct topic *t, const Drmq__Proto__TopicAlterRequest *q) {
        unsigned given = 0;

        for (size_t i = 0; i < q->n_setting; i++) {
                const Drmq__Proto__TopicSetting *s = q->setting[i];

                /* The Kafka front end makes this check itself, because it sends only the differences. */
                if (s->config[0] && q->version != 0 && !declared_by(s) &&
                    strncmp(s->config, QUEUE_PREFIX, strlen(QUEUE_PREFIX)) != 0)
                        return NULL;
                if (!s->config[0] && s->tag < _POLICY_SETTING_MAX)
                        given |= 1u << s->tag;
        }
        return q->mirror_epoch == 0 && settings_concern_deletion(given) &&
                               settings_concern_deletion(topic_disputed_settings(t) & ~given)
                       ? "its Kafka configs disagree with its settings, so give all the options that drmqctl status names"
                       : NULL;
}

bool policy_await_bucket(struct request *r,
                         const struct topic *t,
                         Drmq__Proto__TopicSetting *const *settings,
                         size_t n,
                         void (*handler)(struct request *r)) {
        struct topic_draft d;

        if (n == 0 || (t && policy_is_tiered(&t->policy.policy)) ||
            broker_refusal(r->broker, broker_metadata(r->broker)) != DRMQ_ERROR_NONE)
                return false;
        topic_draft_init(&d, t);
        return !policy_change(&d, settings, n) && policy_is_tiered(&d.policy) &&
               request_await_bucket(r, handler);
}

/* ---- Produce ---- */

/* Whether the request acknowledges a dead letter, and sends it back to its topic or keeps it. */
static bool is_redrive(const struct broker *b, uint64_t acked_id, uint64_t target_id) {
        const struct state *metadata = broker_metadata_state(b);
        const struct topic_partition *from = state_topic_partition(metadata, acked_id),
                                     *to = state_topic_partition(metadata, target_id);
        char group[TOPIC_NAME_MAX + 1];
        const char *origin = from && to ? dead_letter_split(from->topic->name, group) : NULL;

        return origin && (from->topic == to->topic || streq(origin, to->topic->name));
}

enum drmq_error policy_check_batch(struct request *r,
                                   struct shard *s,
                                   unsigned i,
                                   const struct batch_view *v,
                                   uint64_t acked_id) {
        const struct produce_slice *row = (const struct produce_slice *) r->frame.table.data + i;
        const struct policy *policy = topic_policy_of(r->broker, le64_get(row->partition_id));
        const uint64_t retention_ms =
                policy_retention_ms(policy, r->broker->shard_config.retention.max_age_usec);
        const int64_t not_before_ms = (int64_t) le64_get(row->not_before_ms);
        struct record_rules rules = record_rules_of(policy, v);

        if (policy->values[POLICY_CLEANUP] == CLEANUP_COMPACT &&
            (not_before_ms != 0 || le64_get(row->expires_at_ms) != 0))
                return DRMQ_ERROR_COMPACTED;
        if (not_before_ms > 0 && retention_ms > 0 &&
            not_before_ms - MAX(shard_now_ms(s), INT64_C(0)) > (int64_t) retention_ms)
                return DRMQ_ERROR_DELAY_TOO_LONG;
        if (record_rules_are_empty(&rules))
                return DRMQ_ERROR_NONE;

        /* The job has checked other rules only if the topic has changed since it began. */
        if (batch_codec(v) != CODEC_NONE)
                return r->opened && record_rules_equal(&rules, &r->opened[i].rules)
                               ? r->opened[i].verdict
                               : DRMQ_ERROR_BUSY;
        /* The topic has accepted this message before, when it was younger and perhaps compressed. */
        if (acked_id != 0 && v->n_records == 1 &&
            is_redrive(r->broker, acked_id, le64_get(row->partition_id)))
                rules = (struct record_rules){ .needs_key = rules.needs_key };
        return record_rules_check(&rules, v, shard_now_ms(s), i, &r->bad_records);
}

void policy_prepare_expiry(struct shard *s) {
        _cleanup_(proposal_freep) struct proposal *p = NULL;
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        const bool lacks_ends =
                !s->state->policies.keeps_ends &&
                s->events->metadata(s->userdata)->cluster.feature_level >= FEATURE_LEVEL_KEEP_ENDS;

        if (s->state->policies.is_enabled && s->state->policies.keeps_expiry && !lacks_ends)
                return;

        /* If an allocation fails, the batch is deleted later, by the horizon of another one. */
        policy_write_enable(&w);
        if (!s->state->policies.keeps_expiry)
                policy_write_keep_expiry(&w);
        if (lacks_ends)
                policy_write_keep_ends(&w);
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

/* Return: 1; -ENOMEM. */
static int
reset_offset(struct broker *b, struct shard *s, const struct position *position, uint64_t first) {
        _cleanup_(proposal_freep) struct proposal *p = proposal_new(ENTRY_GROUP, 0);
        _cleanup_(byte_writer_done) struct byte_writer w = { 0 };
        const uint64_t id = position->partition_id;

        byte_writer_string(&w, position->group);
        byte_writer_uleb(&w, id);
        byte_writer_uleb(&w, first);
        if (!p || proposal_take_body(p, &w) < 0)
                return -ENOMEM;

        audit_reset_past_end(b,
                             position->group,
                             state_topic_partition(broker_metadata_state(b), id),
                             position->offset,
                             first);
        shard_propose(s, TAKE_PTR(p), shard_append_time_ms(s), NULL, NULL);
        return 1;
}

int policy_reset_offsets(struct broker *b, struct shard *s, uint64_t partition_id) {
        const struct partition *p;
        int r = 0;

        if (topic_policy_of(b, partition_id)->values[POLICY_CLEANUP] != CLEANUP_ACKED)
                return 0;
        p = state_partition(s->state, partition_id);
        for (struct map_node *n = state_position_from(s->state, partition_id, ""); n && r >= 0;
             n = map_next(n)) {
                const struct position *position = CONTAINER_OF(n, struct position, by_key);

                if (position->partition_id != partition_id)
                        break;
                if (position->offset > (p ? p->next_offset : 0))
                        r = reset_offset(b, s, position, p ? p->first_offset : 0);
        }
        return r;
}
