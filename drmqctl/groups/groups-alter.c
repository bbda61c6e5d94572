/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/groups/groups-alter.h"

#include <inttypes.h>
#include <stdio.h>

#include "api/denial.h"
#include "api/groups/configured.h"
#include "base/logging.h"
#include "base/queue-scope.h"
#include "cli/connect.h"
#include "cli/exit-code.h"
#include "cli/group-settings.h"
#include "cli/setting-option.h"
#include "drmqctl/view.h"

static struct drmq_group_setting arg_settings[DRMQ_GROUP_KEYS];
static size_t arg_n_settings;
static const char *arg_queue;

static int parse_setting(const struct options *o, int id, const char *value) {
        const enum drmq_group_key key = id;
        size_t i = 0;

        while (i < arg_n_settings && arg_settings[i].key != key)
                i++;
        arg_n_settings = MAX(arg_n_settings, i + 1);
        arg_settings[i] = (struct drmq_group_setting){ .key = key };
        return value && word_is(value, "default")
                       ? 0
                       : group_setting_parse(o, key, value, arg_settings + i);
}

/* Return: 0; negative errno, logged. */
static int warn_of_limits(const struct view *v, const char *group) {
        const struct drmq_groups_survey *survey;
        bool reads_queue = false;
        int r;

        r = drmq_groups_survey(v->client, group, /* wait_usec= */ 0, &survey);
        if (r < 0)
                return connect_error(v->client, r, "Cannot describe group %s", group);

        for (size_t i = 0; arg_queue && i < survey->n_queues; i++)
                reads_queue |= streq(survey->queues[i].topic, arg_queue);
        if (survey->n_queues == 0 && survey->n_positions > 0)
                log_warning("Group %s commits offsets and leases no messages, so the settings have "
                            "no effect on it",
                            group);
        else if (survey->n_queues == 0)
                log_info("Group %s does not exist yet; the settings apply when a worker joins it",
                         group);
        else if (arg_queue && !reads_queue)
                log_info("Group %s does not read topic %s yet; the settings apply when it does",
                         group,
                         arg_queue);
        return 0;
}

static int groups_alter(char **args, _unused_ size_t n_args, void *userdata) {
        const struct view *v = userdata;
        char scope[SCOPE_SIZE];
        int r;

        if (arg_n_settings == 0) {
                log_error("groups alter needs a setting, such as --rate or --tries; see drmqctl "
                          "groups alter --help");
                return EXIT_USAGE;
        }
        if (!group_name_is_valid(args[0]))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid group name: " GROUP_NAME_RULE, args[0]);
        if (arg_queue && !topic_name_is_valid(arg_queue))
                return log_error_errno(
                        -EINVAL, "'%.249s' is not a valid topic name: " TOPIC_NAME_RULE, arg_queue);
        if (!scope_format(scope, args[0], arg_queue))
                return log_error_errno(-EINVAL, SCOPE_LENGTH_ERROR);
        r = drmq_group_alter(v->client, scope, DRMQ_GROUP_BY_ADMIN, arg_settings, arg_n_settings);
        if (r < 0)
                return connect_error(v->client, r, "Cannot alter group %s", args[0]);
        return warn_of_limits(v, args[0]);
}

static void
put_queue(const char *topic, const struct drmq_group_setting *settings, void *userdata) {
        char text[GROUP_SETTING_TEXT_MAX + SCOPE_SIZE];

        for (const struct drmq_group_setting *s = settings; s < settings + DRMQ_GROUP_KEYS; s++) {
                if (s->value == 0)
                        continue;
                (void) snprintf(
                        text, sizeof(text), "%s/%s", topic, group_setting_defs[s->key].name);
                output_text(userdata, text);
                output_text(userdata, group_setting_format(text, s));
                output_text(userdata, group_source_name(s->source));
                output_text(userdata, "only this queue");
        }
}

int group_setting_rows(const struct view *v,
                       const char *group,
                       const struct drmq_group_info *infos,
                       size_t n,
                       struct output **ret) {
        static const struct output_column columns[] = {
                { "SETTING", "setting", OUTPUT_TEXT },
                { "VALUE", "value", OUTPUT_TEXT },
                { "SET BY", "set_by", OUTPUT_TEXT },
                { "NOTE", "note", OUTPUT_TEXT },
        };
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS] = {};
        const uint32_t n_shards = group_n_shards(infos, n);
        int r;

        r = drmq_group_settings(v->client, group, settings, ELEMENTSOF(settings));
        if (r < 0)
                return connect_error(v->client, r, "Cannot get the settings of group %s", group);
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_ROWS, ret) < 0)
                return log_oom();

        for (const struct drmq_group_setting *s = settings; s < settings + DRMQ_GROUP_KEYS; s++) {
                const bool is_divided = (group_setting_defs[s->key].flags & SETTING_DIVIDED) &&
                                        s->value != DRMQ_GROUP_OFF && n_shards > 1;
                char text[GROUP_SETTING_TEXT_MAX];

                if (s->value == 0)
                        continue;
                output_text(*ret, group_setting_defs[s->key].name);
                output_text(*ret, group_setting_format(text, s));
                output_text(*ret, group_source_name(s->source));
                (void) snprintf(text, sizeof(text), "divided among %" PRIu32 " shards", n_shards);
                output_text(*ret, is_divided ? text : NULL);
        }
        r = client_configured_queues(v->client, group, put_queue, *ret);
        return r < 0 ? connect_error(v->client, r, "Cannot get the settings of group %s", group)
                     : 0;
}

int group_describe_unused(const struct view *v, const char *group) {
        static const struct output_column columns[] = {
                { "Group", "group", OUTPUT_TEXT },
                { "Kind", "kind", OUTPUT_TEXT },
                { "Settings", "settings", OUTPUT_LIST },
        };
        _cleanup_(output_freep) struct output *o = NULL, *rows = NULL;
        int r;

        r = group_setting_rows(v, group, /* infos= */ NULL, 0, &rows);
        if (r < 0)
                return r;
        if (output_size(rows) == 0)
                return log_error_errno(
                        -ENOENT, "Cannot describe group %s: there is no group %s", group, group);
        if (output_new(columns, ELEMENTSOF(columns), OUTPUT_RECORD, &o) < 0)
                return log_oom();
        output_text(o, group);
        output_text(o, "unused");
        output_list(o, TAKE_PTR(rows));
        return view_show(v, o);
}

static void note_queue(_unused_ const char *topic,
                       _unused_ const struct drmq_group_setting *settings,
                       void *userdata) {
        *(bool *) userdata = true;
}

void group_note_kept_settings(const struct view *v, const char *group) {
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS] = {};
        bool has_any = false;

        (void) drmq_group_settings(v->client, group, settings, ELEMENTSOF(settings));
        for (size_t i = 0; i < ELEMENTSOF(settings); i++)
                has_any = has_any || settings[i].value > 0;
        (void) client_configured_queues(v->client, group, note_queue, &has_any);
        if (has_any)
                log_info("Group %s keeps its settings; see drmqctl groups describe %s",
                         group,
                         group);
}

static bool setting_option_at(size_t i, struct verb_option *ret) {
        static char words[DRMQ_GROUP_KEYS][SETTING_TEXT_MAX];

        if (i >= ELEMENTSOF(words))
                return false;
        *ret = setting_option(group_setting_defs + i, words[i], parse_setting);
        return true;
}

static const struct verb_option alter_options[] = {
        { "queue",
          "TOPIC",
          "set --rate, --concurrency or --fair for this topic only",
          .text = &arg_queue,
          .selects = true },
        {},
};

const struct verb groups_alter_verbs[] = {
        { "groups alter",
          "GROUP",
          "change the settings and limits of a group",
          groups_alter,
          .example = "groups alter billing --rate 10/s --tries 8",
          .details =
                  "The settings hold for all topics and workers of the group, and override the "
                  "workers' options. The group need not exist. The value \"default\" removes a setting.",
          .options = alter_options,
          .option_at = setting_option_at },
        {},
};
