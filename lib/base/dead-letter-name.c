/* SPDX-License-Identifier: Apache-2.0 */
#include "base/dead-letter-name.h"

#include <stdio.h>
#include <string.h>

char *
dead_letter_name(const char *group, const char *topic, char name[static DEAD_LETTER_NAME_SIZE]) {
        unsigned n_dots = 0;

        for (const char *p = group; *p; p++)
                n_dots += *p == '.';
        if (n_dots == 0)
                (void) snprintf(
                        name, DEAD_LETTER_NAME_SIZE, DEAD_LETTER_PREFIX "%s.%s", group, topic);
        else
                (void) snprintf(name,
                                DEAD_LETTER_NAME_SIZE,
                                DEAD_LETTER_PREFIX ".%u.%s.%s",
                                n_dots,
                                group,
                                topic);
        return name;
}

const char *dead_letter_split(const char *name, char group[static TOPIC_NAME_MAX + 1]) {
        unsigned n_dots = 0;
        const char *end;

        if (strncmp(name, DEAD_LETTER_PREFIX, strlen(DEAD_LETTER_PREFIX)) != 0 ||
            strlen(name) > TOPIC_NAME_MAX)
                return NULL;
        name += strlen(DEAD_LETTER_PREFIX);
        if (name[0] == '.') {
                if (name[1] < '1' || name[1] > '9')
                        return NULL;
                for (name++; *name >= '0' && *name <= '9' && n_dots < TOPIC_NAME_MAX; name++)
                        n_dots = 10 * n_dots + (unsigned) (*name - '0');
                if (*name++ != '.')
                        return NULL;
        }

        for (end = strchr(name, '.'); end && n_dots > 0; n_dots--)
                end = strchr(end + 1, '.');
        if (!end || !end[1])
                return NULL;
        memcpy(group, name, (size_t) (end - name));
        group[end - name] = '\0';
        return end + 1;
}
