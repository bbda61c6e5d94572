/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq.h"

/* Return: 1 if the topic is compacted; 0 if it is not; an error of drmq_topic_settings(). */
static inline int topic_is_compacted(drmq_client *c, const char *topic) {
        uint64_t settings[DRMQ_SETTINGS_MAX];
        const int r = drmq_topic_settings(c, topic, settings);

        return r < 0 ? r : settings[DRMQ_SETTING_CLEANUP] == DRMQ_CLEANUP_COMPACT;
}
