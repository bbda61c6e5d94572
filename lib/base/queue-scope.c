/* SPDX-License-Identifier: Apache-2.0 */
#include "base/queue-scope.h"

#include <stdio.h>

char *scope_group(const char *scope, char dest[static SCOPE_SIZE]) {
        (void) snprintf(dest, SCOPE_SIZE, "%.*s", (int) strcspn(scope, "/"), scope);
        return dest;
}

bool scope_format(char dest[static SCOPE_SIZE], const char *group, const char *topic) {
        if (snprintf(dest, SCOPE_SIZE, "%s%s%s", group, topic ? "/" : "", topic ?: "") <
            (int) SCOPE_SIZE)
                return true;
        dest[0] = '\0';
        return false;
}

bool scope_is_valid(const char *scope) {
        const char *topic = scope_topic(scope);
        char group[SCOPE_SIZE];

        return strlen(scope) < SCOPE_SIZE && group_name_is_valid(scope_group(scope, group)) &&
               (!topic || topic_name_is_valid(topic));
}
