/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "drmq-gateway/server/http.h"

#define SETTING_FIELDS                                                                             \
        "cleanup retention_ms retention_forever retention_bytes tombstone_retention_ms "           \
        "min_compaction_lag_ms max_compaction_lag_ms max_message_bytes "                           \
        "timestamps timestamp_before_ms timestamp_after_ms local_retention_ms"

/* Reads the topic settings from the body, which http_json() has parsed. Returns their number, or a negative
 * value if it has failed the request. */
int topic_settings_from_json(struct http_request *q,
                             struct drmq_topic_setting settings[static DRMQ_SETTINGS_MAX]);
