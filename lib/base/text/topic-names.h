/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include "base/text/parse.h"

#define TOPIC_NAME_RESERVED_ERROR                                                                  \
        "The name __consumer_offsets is reserved. Read committed offsets with the admin API or drmqctl groups"

/* A lag exporter would take an empty topic of this name to mean that no group has committed anything.
 * One that an earlier release has created stays usable. */
static inline bool topic_name_is_reserved(const char *name) {
        return streq(name, "__consumer_offsets");
}

static inline bool topic_name_is_creatable(const char *name) {
        return topic_name_is_valid(name) && !topic_name_is_reserved(name);
}
