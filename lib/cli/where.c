/* SPDX-License-Identifier: Apache-2.0 */

#include "cli/where.h"

#include "base/text/parse.h"

int where_parse(const char *s, enum drmq_from *ret, int64_t *ret_value) {
        enum drmq_from from;
        int64_t value = 0;

        assert(s);
        assert(ret);
        assert(ret_value);

        if (word_is(s, "beginning") || word_is(s, "earliest"))
                from = DRMQ_FROM_BEGINNING;
        else if (word_is(s, "end") || word_is(s, "latest"))
                from = DRMQ_FROM_END;
        else if (parse_int64(s, &value) >= 0) {
                if (value == INT64_MIN)
                        return -EINVAL;
                from = *s == '-' ? DRMQ_FROM_LAST : DRMQ_FROM_OFFSET;
                value = value < 0 ? -value : value;
        } else if (parse_nearest_time_ms(s, now_wall_ms(), -1, &value) >= 0)
                from = DRMQ_FROM_TIME;
        else
                return -EINVAL;

        *ret = from;
        *ret_value = value;
        return 0;
}
