/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/job-result.h"

#include <stdio.h>
#include <string.h>

#include "base/companions.h"

char *result_topic_name(const char *topic, char name[static RESULT_NAME_SIZE]) {
        (void) snprintf(name, RESULT_NAME_SIZE, RESULT_PREFIX "%s", topic);
        return name;
}

const char *result_topic_origin(const char *name) {
        const size_t n = strlen(RESULT_PREFIX);

        return strncmp(name, RESULT_PREFIX, n) == 0 && name[n] ? name + n : NULL;
}

bool name_is_internal(const char *name) {
        const struct companion *c = companion_of(name, /* ret_origin= */ NULL, /* group= */ NULL);

        return c && !c->is_listed;
}

bool result_parse_number(const void *p, size_t n, uint64_t *ret) {
        char text[sizeof("18446744073709551615")] = "";

        if (n == 0 || n >= sizeof(text) || memchr(p, '\0', n))
                return false;
        memcpy(text, p, n);
        return parse_uint64_range(text, 0, UINT64_MAX, ret) >= 0;
}
