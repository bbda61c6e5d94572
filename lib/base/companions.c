/* SPDX-License-Identifier: Apache-2.0 */
#include "base/companions.h"
#include "base/text/job-step.h"

#include <stdio.h>
#include <string.h>

const char *orphan_origin(const char *name) {
        size_t n;

        if (strncmp(name, ORPHAN_PREFIX, strlen(ORPHAN_PREFIX)) != 0)
                return NULL;
        name += strlen(ORPHAN_PREFIX);
        for (n = 0; name[n] >= '0' && name[n] <= '9';)
                n++;
        return n > 0 && name[n] == '.' && name[n + 1] ? name + n + 1 : NULL;
}

static const char *orphan_split(const char *name, _unused_ char group[static TOPIC_NAME_MAX + 1]) {
        return orphan_origin(name);
}

/* clang-format off */
const struct companion companions[_COMPANION_KIND_MAX] = {
        [COMPANION_DEAD_LETTERS] = { DEAD_LETTER_PREFIX, dead_letter_split, COMPANION_KEPT, READERS_OF_GROUP,
                .is_copied = true, .is_listed = true },
        [COMPANION_RESULTS] = { RESULT_PREFIX, NULL, COMPANION_DELETED, READERS_OF_ORIGIN,
                .is_copied = true, .retention_ms = RESULT_KEEP_MS_MAX },
        /* A mirror still has these steps under their old name. */
        [COMPANION_ORPHANS] = { ORPHAN_PREFIX, orphan_split, COMPANION_KEPT, READERS_MIRRORS,
                .holds_work = true },
        [COMPANION_STEPS] = { STEP_PREFIX, NULL, COMPANION_ORPHANED, READERS_MIRRORS,
                .is_copied = true, .holds_work = true },
};
/* clang-format on */

const struct companion *companion_of(const char *name, const char **ret_origin, char *group) {
        char buffer[TOPIC_NAME_MAX + 1];

        for (const struct companion *c = companions; c < companions + _COMPANION_KIND_MAX; c++) {
                const size_t n = strlen(c->prefix);
                const char *origin = strncmp(name, c->prefix, n) != 0 ? NULL
                                     : c->split ? c->split(name, group ?: buffer)
                                                : name + n;

                if (!origin || !origin[0])
                        continue;
                if (ret_origin)
                        *ret_origin = origin;
                return c;
        }
        return NULL;
}

const char *companion_origin(const char *name) {
        const char *origin;

        return companion_of(name, &origin, /* group= */ NULL) ? origin : NULL;
}

bool companion_is_for_work(const char *name) {
        const struct companion *c;

        while ((c = companion_of(name, &name, /* group= */ NULL)) && !c->holds_work)
                ;
        return c;
}

const char *companion_rename(const char *name,
                             const char *from,
                             const char *to,
                             char dest[static DEAD_LETTER_NAME_SIZE]) {
        const char *origin = name;

        while (!streq(origin, from)) {
                const struct companion *c = companion_of(origin, &origin, /* group= */ NULL);

                if (!c || !c->is_copied)
                        return NULL;
        }
        (void) snprintf(dest, DEAD_LETTER_NAME_SIZE, "%.*s%s", (int) (origin - name), name, to);
        return dest;
}
