/* SPDX-License-Identifier: Apache-2.0 */

/* The values of group configs, rates, and the names of dead-letter topics. A name that is split must be the only
 * one for its group and its topic. */

#include "cli/group-settings.h"
#include "state/groups/dead-letter.h"
#include "state/groups/settings/group-stored.h"
#include "state/state.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void check_rate(const char *text) {
        struct drmq_group_setting rate, again;
        char shown[GROUP_SETTING_TEXT_MAX];

        if (!group_rate_parse(group_setting_defs + DRMQ_GROUP_RATE, text, &rate))
                return;
        assert(group_setting_is_valid(
                group_setting_defs + DRMQ_GROUP_RATE, rate.value, rate.second));
        assert(group_rate_parse(
                group_setting_defs + DRMQ_GROUP_RATE, group_setting_format(shown, &rate), &again));
        assert(again.value == rate.value && again.second == rate.second);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        char text[300] = {}, group[TOPIC_NAME_MAX + 1], name[DEAD_LETTER_NAME_SIZE];
        const char *topic;
        int64_t value;

        if (n > 0)
                memcpy(text, data, MIN(n, sizeof(text) - 1));
        for (enum group_config_key k = 0; k < _GROUP_CONFIG_KEY_MAX; k++)
                if (group_config_parse(k, text, &value))
                        assert(value >= group_config_types[k].min);
        check_rate(text);
        topic = dead_letter_split(text, group);
        if (topic) {
                dead_letter_name(group, topic, name);
                assert(streq(name, text));
        }
        return 0;
}
