/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The name of a group's dead-letter topic, which state/groups/dead-letter.h describes. */

#include "base/text/parse.h"

#define DEAD_LETTER_PREFIX "dlq."
/* Holds the dead-letter name of any valid group and topic, even if it is too long for a topic. */
#define DEAD_LETTER_NAME_SIZE (2 * TOPIC_NAME_MAX + 16)

/* Writes the name of the dead-letter topic, and returns @name. */
char *
dead_letter_name(const char *group, const char *topic, char name[static DEAD_LETTER_NAME_SIZE]);
/* If @name is that of a dead-letter topic, copies the group and returns the topic. Otherwise returns NULL. */
const char *dead_letter_split(const char *name, char group[static TOPIC_NAME_MAX + 1]);
