/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-recv/groups/group-options.h"

#include "api/denial.h"
#include "base/logging.h"
#include "cli/connect.h"
#include "cli/group-settings.h"
#include "cli/interrupt.h"

#define SHARDS_MAX 4096u
#define STORED                                                                                     \
        "Stored --%s=%s for all topics and workers of group %s, also after this command ends. "

/* The worker can do without these warnings. */
static void warn_of_conflicts(drmq_client *c,
                              const struct share_config *config,
                              const struct drmq_group_setting *wanted) {
        struct drmq_group_setting stored[DRMQ_GROUP_KEYS];
        char text[GROUP_SETTING_TEXT_MAX];

        if (drmq_group_settings(c, config->group, stored, ELEMENTSOF(stored)) < 0)
                return;
        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++)
                if (wanted[key].value > 0 && stored[key].source == DRMQ_GROUP_BY_ADMIN &&
                    (wanted[key].value != stored[key].value ||
                     wanted[key].second != stored[key].second))
                        log_warning("--%s has no effect: drmqctl groups alter has set it to %s for "
                                    "group %s",
                                    group_setting_defs[key].name,
                                    group_setting_format(text, stored + key),
                                    config->group);
}

/* A change needs the manage right, so a worker requests none that would have no effect. */
static bool would_change(const struct drmq_group_setting *wanted,
                         const struct drmq_group_setting *stored) {
        if (stored->source == DRMQ_GROUP_NOT_SET)
                return wanted->value != DRMQ_GROUP_OFF;
        return wanted->value != stored->value || wanted->second != stored->second;
}

/* The option looks as if it concerned only this command. */
static void report_change(const char *group,
                          const struct drmq_group_setting *wanted,
                          const struct drmq_group_setting *before) {
        const char *name = group_setting_defs[wanted->key].name;
        char buffer[GROUP_SETTING_TEXT_MAX], old[GROUP_SETTING_TEXT_MAX];
        const char *now;

        if (!would_change(wanted, before))
                return;
        now = group_setting_format(buffer, wanted);
        if (before->source == DRMQ_GROUP_NOT_SET)
                log_warning(STORED "To undo that, run: drmqctl groups alter %s --%s=default",
                            name,
                            now,
                            group,
                            group,
                            name);
        else
                log_warning(STORED "To undo that, run it with --%s=%s",
                            name,
                            now,
                            group,
                            name,
                            group_setting_format(old, before));
}

static int set_limits(drmq_client *c, const char *group, const struct drmq_group_setting *wanted) {
        struct drmq_group_setting stored[DRMQ_GROUP_KEYS], limits[DRMQ_GROUP_KEYS];
        bool has_any = false, differs = false;
        size_t n = 0;
        int r;

        SETTING_FOREACH(d, group_setting_defs)
                has_any = has_any || ((d->flags & SETTING_LIMIT) && wanted[d->key].value > 0);
        if (!has_any)
                return 0;

        r = drmq_group_settings(c, group, stored, ELEMENTSOF(stored));
        for (enum drmq_group_key key = 0; r >= 0 && key < DRMQ_GROUP_KEYS; key++)
                if ((group_setting_defs[key].flags & SETTING_LIMIT) && wanted[key].value > 0 &&
                    stored[key].source != DRMQ_GROUP_BY_ADMIN) {
                        limits[n++] = wanted[key];
                        differs = differs || would_change(wanted + key, stored + key);
                }
        /* All are sent, so that the limits of two workers that start at once are not mixed. */
        if (differs)
                r = drmq_group_alter(c, group, DRMQ_GROUP_BY_WORKER, limits, n);
        for (size_t i = 0; r >= 0 && i < n; i++)
                report_change(group, limits + i, stored + limits[i].key);
        if (r >= 0 || (r == -ECANCELED && interrupt_count() > 0))
                return r;

        (void) connect_error(c, r, "Cannot set the limits of group %s", group);
        if (r == -EPERM && differs)
                log_error("An administrator can set the limits with drmqctl groups alter, or grant "
                          "the right with: drmqctl acl allow USER manage --group %s",
                          group);
        return r;
}

int group_options_apply(drmq_client *c,
                        const struct share_config *config,
                        const struct drmq_group_setting wanted[static DRMQ_GROUP_KEYS]) {
        const int r = set_limits(c, config->group, wanted);
        bool has_any = false;

        if (r < 0)
                return r;
        for (enum drmq_group_key key = 0; key < DRMQ_GROUP_KEYS; key++)
                has_any = has_any || wanted[key].value > 0;
        if (has_any)
                warn_of_conflicts(c, config, wanted);
        return 0;
}
