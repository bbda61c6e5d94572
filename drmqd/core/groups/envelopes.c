/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/core/groups/envelopes.h"

#include "batch/envelope.h"

int envelopes_open(struct log_read *read, const char *group) {
        size_t n;
        const struct log_read_slice *slices = log_read_slices(read, &n);

        for (size_t i = 0; i < n; i++) {
                struct envelope e;
                struct slice inner;

                if (slices[i].is_plain || !envelope_parse(slices[i].batch, &e))
                        continue;
                if (!group || !envelope_is_for(&e, group)) {
                        if (log_read_hide(read, i) < 0)
                                return -ENOMEM;
                        continue;
                }
                if (envelope_open(&e, &inner) < 0)
                        return -ENOMEM;
                log_read_replace(read, i, inner);
        }
        return 1;
}
