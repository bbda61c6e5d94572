/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/service/schedules/schedule-check.h"

#include "drmqd/core/conn/owner.h"
#include "drmqd/core/conn/quota.h"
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
        [SCHEDULE_OVER_QUOTA] = { DRMQ_ERROR_BUSY, "the user's produce quota is used up" },
};

const char *schedule_problem_text(enum schedule_problem p) {
        return problems[p].text;
}

enum drmq_error schedule_problem_error(enum schedule_problem p) {
        return problems[p].error;
}

/* ---- Owners ---- */

void schedule_set_owner(struct schedule *x, const struct conn *c) {
        const struct principal *p = &c->principal;

        x->owner_kind = owner_of(p, c->groups).kind;
        x->owner = (char *) p->name;
        x->owner_groups = c->groups;
        x->owner_id = x->owner_kind == SCHEDULE_OWNER_USER ? p->user_id : 0;
}

bool schedule_is_owned_by(const struct schedule *x, const struct conn *c) {
        struct schedule theirs;

        schedule_set_owner(&theirs, c);
        if (!streq(x->owner, theirs.owner))
                return false;
        /* A uid may have become a user since. */
        return x->owner_kind == SCHEDULE_OWNER_LOCAL ||
               (x->owner_kind == theirs.owner_kind && x->owner_id == theirs.owner_id);
}

static struct owner schedule_owner(const struct schedule *x) {
        return (struct owner){ .kind = x->owner_kind, .name = x->owner, .groups = x->owner_groups };
}

const struct access_user *schedule_user(const struct broker *b, const struct schedule *x) {
        return owner_user(b, schedule_owner(x));
}

bool schedule_owner_may_write(const struct broker *b, const struct schedule *x) {
        const struct topic_partition *tp =
                state_topic_partition(broker_metadata_state(b), x->partition_id);
        const struct access_user *u = schedule_user(b, x);

        if (u && x->owner_kind == SCHEDULE_OWNER_USER && u->id != x->owner_id)
                return false;
        return owner_may(b, schedule_owner(x), RIGHT_WRITE, tp->topic->name);
}

size_t schedule_cost(const struct schedule *x) {
        return OVERHEAD_BYTES + strlen(x->name) + schedule_bytes(x);
}

/* Schedules that are proposed but not yet applied count as the owner's. */
bool schedule_fits_share(const struct broker *b,
                         const struct schedule *old,
                         const struct schedule *x) {
        const struct schedules *all = &broker_metadata_state(b)->schedules;
        size_t n = 2 * (b->n_proposed_schedules + 1),
               n_bytes = 2 * (b->proposed_schedule_bytes + schedule_bytes(x));

        if (old && schedule_bytes(x) <= schedule_bytes(old))
                return true;
        if (n + 2 * all->by_id.n_nodes <= SCHEDULES_MAX &&
            n_bytes + 2 * all->message_bytes <= SCHEDULES_BYTES_MAX)
                return true;
        /* The owner's schedules count twice: as used, and as the room that must remain. */
        LIST_FOREACH(&all->by_change, y, struct schedule, by_change) {
                const size_t weight = y == old ? 0 : streq(y->owner, x->owner) ? 2 : 1;

                n += weight;
                n_bytes += weight * schedule_bytes(y);
        }
        return (old || n <= SCHEDULES_MAX) && n_bytes <= SCHEDULES_BYTES_MAX;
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
        enum schedule_problem problem;
        int r;

        if (!schedule_owner_may_write(b, x))
                return SCHEDULE_NOT_PERMITTED;
        r = schedule_timing_init(b, x, ret);
        if (r < 0)
                return r == -ENOMEM ? SCHEDULE_NO_MEMORY : SCHEDULE_NO_ZONE;
        if (!schedule_is_outdated(status, now_ms) && schedule_awaits_clock(ret, status, now_ms))
                return SCHEDULE_CLOCK_BACK;
        problem = schedule_check_append(b, s, x);
        if (problem == SCHEDULE_OK && status->next_ms <= now_ms &&
            !quota_allows_write(b, schedule_user(b, x)))
                return SCHEDULE_OVER_QUOTA;
        return problem;
}
