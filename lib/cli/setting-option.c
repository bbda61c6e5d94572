/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/setting-option.h"

#include "base/text/format.h"
#include "base/text/parse.h"

int setting_parse_age(const struct options *o,
                      const struct setting_def *d,
                      const char *value,
                      uint64_t *ret) {
        char min[FORMAT_MAX];
        usec_t usec;

        if (word_is(value, "default")) {
                *ret = 0;
                return 0;
        }
        if (word_is(value, "forever") && (d->flags & SETTING_FOREVER)) {
                *ret = DRMQ_RETENTION_FOREVER;
                return 0;
        }
        /* A bare number could be meant as days or milliseconds, and the wrong guess deletes messages. */
        if (parse_duration(value, &usec) < 0 || duration_lacks_unit(value) ||
            usec < d->min * USEC_PER_MSEC)
                return options_error(
                        o,
                        "Option --%s: '%s' is not a duration of at least %s with a unit "
                        "(such as 12h or 7d)%s or default",
                        o->current->name,
                        value,
                        format_duration(min, d->min * USEC_PER_MSEC),
                        d->flags & SETTING_FOREVER ? ", forever" : "");
        *ret = usec / USEC_PER_MSEC;
        return 0;
}
