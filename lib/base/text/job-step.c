/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/job-step.h"

#include <stdio.h>
#include <string.h>

char *step_name(const char *origin, char name[static STEP_NAME_SIZE]) {
        (void) snprintf(name, STEP_NAME_SIZE, STEP_PREFIX "%s", origin);
        return name;
}

const char *step_origin(const char *name) {
        const size_t n = strlen(STEP_PREFIX);

        return strncmp(name, STEP_PREFIX, n) == 0 && name[n] ? name + n : NULL;
}
