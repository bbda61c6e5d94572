/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/lease.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text/parse.h"

char *lease_format(char dest[static LEASE_TEXT_MAX + 1], const struct drmq_lease *l) {
        assert(l);

        (void) snprintf(dest,
                        LEASE_TEXT_MAX + 1,
                        "%" PRIu64 "-%" PRIu64 "-%" PRIu32 "-%" PRIu64 "-%" PRIu32,
                        l->partition_id,
                        l->group_id,
                        l->n_resets,
                        l->offset,
                        l->delivery);
        return dest;
}

int lease_parse(const char *s, struct drmq_lease *ret) {
        static const uint64_t limits[] = {
                UINT64_MAX, UINT64_MAX, UINT32_MAX, UINT64_MAX, UINT32_MAX,
        };
        uint64_t v[ELEMENTSOF(limits)];
        const char *p = s;

        assert(s);
        assert(ret);

        for (size_t i = 0; i < ELEMENTSOF(v); i++) {
                size_t n = strcspn(p, "-");
                char number[24];

                if (n >= sizeof(number) || (p[n] == '\0') != (i + 1 == ELEMENTSOF(v)))
                        return -EINVAL;
                memcpy(number, p, n);
                number[n] = '\0';
                if (parse_uint64_range(number, 0, limits[i], &v[i]) < 0)
                        return -EINVAL;
                p += n + 1;
        }

        *ret = (struct drmq_lease){
                .partition_id = v[0],
                .group_id = v[1],
                .n_resets = (uint32_t) v[2],
                .offset = v[3],
                .delivery = (uint32_t) v[4],
        };
        return 0;
}
