/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The settings of one queue of a lease group are stored, requested and divided among shards like those of a group, under
 * the name GROUP/TOPIC. A *scope* is such a name, or the name of a group. The name of a dead-letter topic has both parts
 * too, so the scope of every queue that a group can join fits TOPIC_NAME_MAX.
 */

#include "base/text/parse.h"

#define SCOPE_SIZE (TOPIC_NAME_MAX + 1)
#define SCOPE_LENGTH_ERROR                                                                         \
        "The names of the group and the topic have more than 248 characters together"

/* Returns NULL for a whole group. */
static inline const char *scope_topic(const char *scope) {
        const char *slash = strchr(scope, '/');

        return slash ? slash + 1 : NULL;
}

/* Returns @dest. */
char *scope_group(const char *scope, char dest[static SCOPE_SIZE]);
/* @topic is NULL for the whole group. Returns false, and an empty string, if the names are too long. */
bool scope_format(char dest[static SCOPE_SIZE], const char *group, const char *topic);
bool scope_is_valid(const char *scope);
