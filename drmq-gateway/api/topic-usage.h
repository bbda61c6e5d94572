/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/settings.h"
#include "drmq-gateway/server/http.h"

/* Like http_json(), for a body with the fields of @n settings and the fields @others. */
int http_json_settings(struct http_request *q,
                       const struct setting_def *defs,
                       size_t n,
                       const char *others);

/* Reads the topic settings from the body, which http_json() has parsed. Returns their number, or a negative
 * value if it has failed the request. */
int topic_settings_from_json(struct http_request *q,
                             struct drmq_topic_setting settings[static TOPIC_SETTINGS]);
