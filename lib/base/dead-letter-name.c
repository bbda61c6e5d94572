/* SPDX-License-Identifier: Apache-2.0 */
#include "base/dead-letter-name.h"

#include <stdio.h>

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
