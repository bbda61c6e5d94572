/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The changes that give a topic of the target the settings and configs of the source's. */

#include "drmq-mirror/native.h"

struct settings_change {
        Drmq__Proto__TopicSetting *all, **pointers;
        size_t n;
        char *text;
};

/* @target is NULL for a new topic. @with_all includes the settings that a mirror leaves out.
 * Call settings_change_done() also after a failure. Return: 0; -ENOMEM. */
int settings_change_init(struct settings_change *c,
                         const struct source_topic *source,
                         const struct source_topic *target,
                         bool with_all);
void settings_change_done(struct settings_change *c);
/* A checksum of all that is copied. It is never 0. */
uint32_t settings_crc(const struct source_topic *t);
