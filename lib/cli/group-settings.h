/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The settings of a lease group as people type and read them. */

#include "base/settings.h"
#include "cli/options.h"
#include "drmq.h"

#define GROUP_SETTING_TEXT_MAX 96u

/* Parses "N", "N/UNIT" or "N/DURATION". Returns false if @text is not a valid rate. */
bool group_rate_parse(const struct setting_def *d,
                      const char *text,
                      struct drmq_group_setting *ret);
/* Parses the value of the current option. A limit may be "none". Return: 0; -EINVAL, logged; -ENOMEM, logged. */
int group_setting_parse(const struct options *o,
                        enum drmq_group_key key,
                        const char *value,
                        struct drmq_group_setting *ret);
/* The result can be parsed again. */
const char *group_setting_format(char dest[static GROUP_SETTING_TEXT_MAX],
                                 const struct drmq_group_setting *s);
/* Returns NULL for DRMQ_GROUP_NOT_SET. */
const char *group_source_name(enum drmq_group_source source);

/* Returns the number of different shards in @infos. */
uint32_t group_n_shards(const struct drmq_group_info *infos, size_t n);

/* If the message of @why is ready and a limit holds it back, stores a description of the limit. @why stays
 * valid, but other results of earlier calls on @c do not. Returns 0 or an error of libdrmq. */
int group_explain_throttle(drmq_client *c,
                           const char *group,
                           const char *topic,
                           uint32_t partition,
                           struct drmq_group_why *why,
                           char ret[static GROUP_SETTING_TEXT_MAX]);
