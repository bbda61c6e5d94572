/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/schedules/schedule-check.h"

#include "drmqd/core/conn/auth.h"
#include "drmqd/core/groups/delay-limits.h"
#include "drmqd/core/node/mirrored.h"
#include "drmqd/core/node/route.h"
#include "drmqd/core/service/record-rules.h"
#include "state/topics/schedule-message.h"

/* At most what a record's framing and the broker's headers take, without the schedule's name. */
#define OVERHEAD_BYTES 128u
#define HEADER_OVERHEAD_BYTES 6u

static const struct {
        enum drmq_error error;
        const char *text;
} problems[_SCHEDULE_PROBLEM_MAX] = {
        [SCHEDULE_OK] = { DRMQ_ERROR_NONE, "" },
        [SCHEDULE_NOT_PERMITTED] = { DRMQ_ERROR_NOT_PERMITTED,
                                     "its owner may not write to the topic" },
        [SCHEDULE_NO_ZONE] = { DRMQ_ERROR_INVALID_ARGUMENT,
                               "the leader cannot read its time zone; install tzdata on every node" },
        [SCHEDULE_NEEDS_KEY] = { DRMQ_ERROR_KEY_REQUIRED,
                                 "the topic is compacted, and the message has no key" },
        [SCHEDULE_TOO_LARGE] = { DRMQ_ERROR_TOO_LARGE,
                                 "the message exceeds the size limit of the topic or the node" },
        [SCHEDULE_DISK_FULL] = { DRMQ_ERROR_DISK_FULL,
                                 "the disk is full, or the shard has reached log.max_bytes" },
        [SCHEDULE_TOO_MANY_FAILED] = { DRMQ_ERROR_BUSY,
                                       "too many messages wait for a retry (limits.failed)" },
        [SCHEDULE_CLOCK_BACK] = { DRMQ_ERROR_BUSY,
                                  "the clock was set back, and the coming occurrences have already "
                                  "been appended" },
        [SCHEDULE_NO_MEMORY] = { DRMQ_ERROR_NO_MEMORY, "the leader is out of memory" },
        [SCHEDULE_MIRRORED] = { DRMQ_ERROR_MIRRORED,
                                "the topic is a mirror until drmqctl mirrors promote" },
};

const char *schedule_problem_text(enum schedule_problem p) {
        return problems[p].text;
}

enum drmq_error schedule_problem_error(enum schedule_problem p) {
        return problems[p].error;
}

/* ---- Owners ---- */

void schedule_set_owner(struct schedule *x, const struct principal *p) {
        x->owner_kind = p->kind == PRINCIPAL_USER    ? SCHEDULE_OWNER_USER
                        : p->kind == PRINCIPAL_OWNER ? SCHEDULE_OWNER_ROOT
                        : p->kind == PRINCIPAL_LOCAL ? SCHEDULE_OWNER_LOCAL
                                                     : SCHEDULE_OWNER_ANONYMOUS;
        x->owner = (char *) p->name;
        x->owner_id = p->kind == PRINCIPAL_USER ? p->user_id : 0;
}

bool schedule_is_owned_by(const struct schedule *x, const struct principal *p) {
        struct schedule theirs;

        schedule_set_owner(&theirs, p);
        if (!streq(x->owner, theirs.owner))
                return false;
        /* A uid may have become a user since. */
        return x->owner_kind == SCHEDULE_OWNER_LOCAL ||
               (x->owner_kind == theirs.owner_kind && x->owner_id == theirs.owner_id);
}

/* Follows conn_grants(). */
bool schedule_owner_may_write(const struct broker *b, const struct schedule *x) {
        const bool is_anonymous = x->owner_kind == SCHEDULE_OWNER_ANONYMOUS;
        const struct access_user *u =
                is_anonymous ? NULL : access_find_user(auth_state(b), x->owner);
        struct grants g = { .is_admitted = true, .role_rights = RIGHT_WRITE };
        const struct topic_partition *tp;

        if (x->owner_kind == SCHEDULE_OWNER_ROOT)
                return true;
        if (u) {
                if ((x->owner_kind == SCHEDULE_OWNER_USER && u->id != x->owner_id) ||
                    auth_review(b) == REVIEW_USERS)
                        return false;
                g = user_grants(u);
        } else if (is_anonymous ? auth_anonymous(b) == ANONYMOUS_NONE
                                : x->owner_kind != SCHEDULE_OWNER_LOCAL)
                return false;
        else if (auth_anonymous(b) == ANONYMOUS_ADMIN)
                return true;

        grants_add_acls(&g,
                        &auth_state(b)->acls,
                        (struct acl_client){ .user = is_anonymous ? "ANONYMOUS" : x->owner });
        tp = state_topic_partition(broker_metadata_state(b), x->partition_id);
        return grants_rights(&g, RESOURCE_TOPIC, tp->topic->name) & RIGHT_WRITE;
}

/* ---- Checks ---- */

enum schedule_problem schedule_check_message(const struct broker *b, const struct schedule *x) {
        const uint64_t *settings = topic_policy_of(b, x->partition_id)->values;
        const uint64_t max_bytes =
                MIN(settings[POLICY_MESSAGE_BYTES] ?: UINT64_MAX, b->batch_bytes_max);
        struct schedule_message m;

        if (mirror_rejects_writers(b, x->partition_id))
                return SCHEDULE_MIRRORED;
        (void) schedule_message_decode(x->message, x->message_bytes, &m);
        if (settings[POLICY_CLEANUP] == CLEANUP_COMPACT && !m.key)
                return SCHEDULE_NEEDS_KEY;
        return BATCH_HEADER_BYTES + OVERHEAD_BYTES + strlen(x->name) + schedule_message_size(&m) +
                                       m.n_headers * HEADER_OVERHEAD_BYTES >
                               max_bytes
                       ? SCHEDULE_TOO_LARGE
                       : SCHEDULE_OK;
}

enum schedule_problem
schedule_check_append(const struct broker *b, struct shard *s, const struct schedule *x) {
        if (shard_lacks_room(s) || retention_is_full(s->retention))
                return SCHEDULE_DISK_FULL;
        if (delay_limits_reject(b, /* r= */ NULL, s, x->partition_id, /* not_before_ms= */ 0))
                return SCHEDULE_TOO_MANY_FAILED;
        return schedule_check_message(b, x);
}

enum schedule_problem schedule_check(struct broker *b,
                                     struct shard *s,
                                     const struct schedule *x,
                                     const struct schedule_status *status,
                                     int64_t now_ms,
                                     struct schedule_timing *ret) {
        int r;

        if (!schedule_owner_may_write(b, x))
                return SCHEDULE_NOT_PERMITTED;
        r = schedule_timing_init(b, x, ret);
        if (r < 0)
                return r == -ENOMEM ? SCHEDULE_NO_MEMORY : SCHEDULE_NO_ZONE;
        if (!schedule_is_outdated(status, now_ms) && schedule_awaits_clock(ret, status, now_ms))
                return SCHEDULE_CLOCK_BACK;
        return schedule_check_append(b, s, x);
}
