/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/groups/group-options.h"

#include <inttypes.h>

#include "api/denial.h"
#include "base/logging.h"
#include "base/queue-scope.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/group-settings.h"
#include "cli/interrupt.h"

/* The workers of the task libraries count each task's attempts themselves, and request at least
 * this many attempts for the queue. */
constexpr uint32_t TASK_TRIES_MIN = 35;

/* A group, or one of its queues (base/queue-scope.h). */
struct scope {
        char name[SCOPE_SIZE];
        struct drmq_group_setting wanted[DRMQ_GROUP_KEYS], stored[DRMQ_GROUP_KEYS];
};

static int failed(drmq_client *c, int r, const char *what, const char *group) {
        if (r == -ECANCELED && interrupt_count() > 0)
                return r;
        return connect_error(c, r, "Cannot %s group %s", what, group);
}

static bool is_input(const struct share_config *config, const char *topic) {
        for (size_t i = 0; i < config->topics.n_topics; i++)
                if (topic_matches(config->topics.topics[i], topic))
                        return true;
        return false;
}

/* The result is empty if the group is new or cannot be described. */
static int survey(drmq_client *c, const char *group, const struct drmq_groups_survey **ret) {
        static const struct drmq_groups_survey empty = {};
        const int r = drmq_groups_survey(c, group, USEC_PER_SEC, ret);

        if (r < 0)
                *ret = &empty;
        return r == -ETIMEDOUT || r == -ENOTCONN || r == -ECANCELED ? failed(c, r, "join", group)
                                                                    : 0;
}

/* ---- The start ---- */

int group_options_check_from(drmq_client *c, struct share_config *config, bool is_one_off) {
        const enum drmq_from from = config->topics.from;
        /* "beginning" and "end" only say where a new group starts, so a group that has started gets
         * a warning. Other values select messages for this run, so ignoring them is an error. */
        const bool is_policy = from == DRMQ_FROM_BEGINNING || from == DRMQ_FROM_END;
        const struct drmq_groups_survey *s;
        const char *topic = nullptr;
        int r;

        if (!is_one_off && from != DRMQ_FROM_LAST)
                return 0;
        r = survey(c, config->group, &s);
        if (r < 0)
                return r;
        for (size_t i = 0; i < s->n_queues; i++)
                if (s->queues[i].next_offset > 0 && is_input(config, s->queues[i].topic))
                        topic = s->queues[i].topic;
        for (size_t i = 0; i < s->n_positions; i++)
                if (is_input(config, s->positions[i].topic))
                        topic = s->positions[i].topic;
        config->topics.is_new_group = !topic && s->n_unavailable_shards == 0;
        if (!topic || !is_one_off)
                return 0;
        (void) log_full_errno(
                is_policy ? LOG_WARNING : LOG_ERR,
                0,
                "Group %s has already started on %s, so --from has no effect there. Omit it to continue, or move the group with: drmqctl groups reset",
                config->group,
                topic);
        return is_policy ? 0 : EXIT_USAGE;
}

/* ---- Refusals ---- */

static bool is_same(const struct drmq_group_setting *a, const struct drmq_group_setting *b) {
        return a->value == b->value && a->second == b->second;
}

/* Whether the worker's option would change the stored setting. Other changes are not requested,
 * because a request can need the manage right. */
static bool would_change(const struct scope *s, enum drmq_group_key key) {
        if (s->wanted[key].value == 0 || s->stored[key].source == DRMQ_GROUP_BY_ADMIN)
                return false;
        if (s->stored[key].source == DRMQ_GROUP_NOT_SET)
                return s->wanted[key].value != DRMQ_GROUP_OFF;
        return !is_same(s->wanted + key, s->stored + key);
}

/* Rejects a limit for the queue if the whole group has a different one, because the group's limit
 * would still apply. */
static int check_queue_limits(const struct scope *group, const struct scope *queue) {
        char text[GROUP_SETTING_TEXT_MAX];

        SETTING_FOREACH(d, group_setting_defs) {
                const struct drmq_group_setting *wanted = queue->wanted + d->key,
                                                *stored = group->stored + d->key;

                if (wanted->value == 0 || stored->source == DRMQ_GROUP_NOT_SET ||
                    is_same(wanted, stored) ||
                    (stored->source == DRMQ_GROUP_BY_WORKER && stored->value == DRMQ_GROUP_OFF))
                        continue;
                log_error(
                        "Group %s has --%s=%s for all of its queues. Change that, or remove it with: drmqctl groups alter %s --%s=default",
                        group->name,
                        d->name,
                        group_setting_format(text, stored),
                        group->name,
                        d->name);
                return EXIT_USAGE;
        }
        return 0;
}

/* Rejects options that would change the settings of other workers. That can happen because a join
 * sets the attempts of its queues, and a limit for several topics can be stored only for the whole
 * group. */
static int
check_other_workers(drmq_client *c, const struct share_config *config, const struct scope *group) {
        const bool sets_tries = would_change(group, DRMQ_GROUP_TRIES);
        const uint32_t n_tries = group->wanted[DRMQ_GROUP_TRIES].value;
        const struct drmq_groups_survey *s;
        const char *limit = nullptr;
        int r;

        SETTING_FOREACH(d, group_setting_defs)
                if ((d->flags & SETTING_QUEUE) && would_change(group, d->key))
                        limit = d->name;
        if (!limit && !sets_tries)
                return 0;
        r = survey(c, group->name, &s);
        if (r < 0)
                return r;

        for (size_t i = 0; i < s->n_queues; i++) {
                const struct drmq_group_info *q = s->queues + i;

                if (limit && !is_input(config, q->topic))
                        log_error(
                                "With several topics, --%s holds for all queues of group %s, and so for %s too. Set it with: drmqctl groups alter %s [--queue TOPIC] --%s",
                                limit,
                                group->name,
                                q->topic,
                                group->name,
                                limit);
                else if (sets_tries && is_input(config, q->topic) && q->n_members_all > 0 &&
                         q->n_tries >= TASK_TRIES_MIN && n_tries < q->n_tries)
                        log_error(
                                "Other workers of group %s give the jobs of %s %" PRIu32
                                " attempts, as task workers do, and --tries=%" PRIu32
                                " would hold for them too. Omit it, or lower the limit for all with: drmqctl groups alter %s --tries=%" PRIu32,
                                group->name,
                                q->topic,
                                q->n_tries,
                                n_tries,
                                group->name,
                                n_tries);
                else
                        continue;
                return EXIT_USAGE;
        }
        return 0;
}

/* ---- Limits ---- */

/* The option looks as if it concerned only this command. */
static void report_change(const char *group, const struct scope *s, enum drmq_group_key key) {
        const char *name = group_setting_defs[key].name, *topic = scope_topic(s->name);
        const struct drmq_group_setting lifted = { .key = key, .value = DRMQ_GROUP_OFF };
        char now[GROUP_SETTING_TEXT_MAX], old[GROUP_SETTING_TEXT_MAX];

        log_warning(
                "Stored --%s=%s for %s and all workers of group %s, also after this command ends. To undo that, run it with --%s=%s",
                name,
                group_setting_format(now, s->wanted + key),
                topic ?: "all topics",
                group,
                name,
                group_setting_format(
                        old,
                        s->stored[key].source == DRMQ_GROUP_NOT_SET ? &lifted : s->stored + key));
}

static int set_limits(drmq_client *c, const char *group, const struct scope *s) {
        struct drmq_group_setting limits[DRMQ_GROUP_KEYS];
        bool differs = false;
        size_t n = 0;
        int r;

        SETTING_FOREACH(d, group_setting_defs) {
                if (!(d->flags & SETTING_LIMIT) || s->wanted[d->key].value == 0 ||
                    s->stored[d->key].source == DRMQ_GROUP_BY_ADMIN)
                        continue;
                differs |= would_change(s, d->key);
                limits[n] = s->wanted[d->key];
                if (scope_topic(s->name) && limits[n].value == DRMQ_GROUP_OFF)
                        limits[n].value =
                                0; /* this removes it, so task workers find nothing to report */
                n++;
        }
        /* All are sent, so that the limits of two workers that start at once are not mixed. */
        r = differs ? drmq_group_alter(c, s->name, DRMQ_GROUP_BY_WORKER, limits, n) : 0;
        for (size_t i = 0; r >= 0 && i < n; i++)
                if (would_change(s, limits[i].key))
                        report_change(group, s, limits[i].key);
        if (r >= 0)
                return 0;

        r = failed(c, r, "set the limits of", group);
        if (r == -EPERM)
                log_error("An administrator can set the limits with drmqctl groups alter, or grant "
                          "the right with: drmqctl acl allow USER manage --group %s",
                          group);
        return r;
}

/* Warns of each option that an administrator's setting overrides. That is no error, because an
 * administrator must be able to override workers without stopping them. */
static void warn_of_overrides(const struct scope *s) {
        char text[GROUP_SETTING_TEXT_MAX];

        SETTING_FOREACH(d, group_setting_defs)
                if (s->wanted[d->key].value > 0 &&
                    s->stored[d->key].source == DRMQ_GROUP_BY_ADMIN &&
                    !is_same(s->wanted + d->key, s->stored + d->key))
                        log_warning(
                                "--%s has no effect: drmqctl groups alter has set it to %s for %s %s",
                                d->name,
                                group_setting_format(text, s->stored + d->key),
                                scope_topic(s->name) ? "queue" : "group",
                                scope_topic(s->name) ?: s->name);
}

int group_options_apply(drmq_client *c,
                        const struct share_config *config,
                        const struct drmq_group_setting wanted[static DRMQ_GROUP_KEYS]) {
        const char *topic = config->topics.topics[0];
        const bool has_one_topic = config->topics.n_topics == 1 && !topic_is_pattern(topic);
        bool has_any = false, has_limit = false, has_queue_limit = false;
        struct scope group = {}, queue = {};
        int r;

        SETTING_FOREACH(d, group_setting_defs) {
                const bool is_of_queue = has_one_topic && (d->flags & SETTING_QUEUE);

                if (wanted[d->key].value == 0)
                        continue;
                (is_of_queue ? &queue : &group)->wanted[d->key] = wanted[d->key];
                has_any = true;
                has_limit |= (d->flags & SETTING_LIMIT) != 0;
                has_queue_limit |= is_of_queue;
        }
        if (!has_any)
                return 0;
        (void) scope_format(group.name, config->group, /* topic= */ nullptr);
        if (has_queue_limit && !scope_format(queue.name, config->group, topic)) {
                log_error(SCOPE_LENGTH_ERROR);
                return EXIT_USAGE;
        }

        r = drmq_group_settings(c, group.name, group.stored, DRMQ_GROUP_KEYS);
        if (r >= 0 && has_queue_limit)
                r = drmq_group_settings(c, queue.name, queue.stored, DRMQ_GROUP_KEYS);
        /* If no limit is to be stored, the error is ignored, because the join reports it if it
         * lasts. */
        if (r < 0)
                return has_limit ? failed(c, r, "set the limits of", group.name) : 0;

        r = check_queue_limits(&group, &queue) ?: check_other_workers(c, config, &group);
        if (r != 0)
                return r;
        warn_of_overrides(&group);
        warn_of_overrides(&queue);
        return set_limits(c, group.name, &group) ?: set_limits(c, group.name, &queue);
}
