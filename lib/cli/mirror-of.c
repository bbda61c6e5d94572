/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/mirror-of.h"

#include <errno.h>

#include "base/macro.h"

int mirror_of(drmq_client *c, const char *topic, const struct drmq_mirror **ret) {
        const struct drmq_mirror *all;
        size_t n;
        const int r = drmq_mirrors_list(c, &all, &n);

        *ret = NULL;
        /* A cluster with older nodes has no mirrors. */
        if (r < 0)
                return r == -EOPNOTSUPP || r == -EPERM ? 0 : r;
        for (size_t i = 0; i < n; i++)
                if (streq(all[i].topic, topic) && !streq(all[i].state, "promoted"))
                        *ret = all + i;
        return 0;
}
