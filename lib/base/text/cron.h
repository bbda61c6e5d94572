/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Five-field cron expressions, as drmqctl(1) describes them, and the times at which they occur. */

#include "base/zone.h"

#define CRON_TEXT_MAX 255u
#define CRON_ERROR_MAX 200u
#define CRON_NEVER INT64_MAX

enum cron_field {
        CRON_MINUTE,
        CRON_HOUR,
        CRON_DAY,
        CRON_MONTH,
        CRON_WEEKDAY,
        _CRON_FIELD_MAX,
};

struct cron {
        uint64_t bits[_CRON_FIELD_MAX]; /* bit n is set if the field matches n; Sunday is 0 */
        bool is_either_day;             /* a day matches if its number or its weekday does */
        bool has_fixed_times; /* it names its minutes without a star, and not every hour */
};

/* Returns false, and a message that names the field at fault, if @text is not valid or never occurs. */
bool cron_parse(const char *text, struct cron *ret, char error[static CRON_ERROR_MAX]);

/* Returns the first occurrence after @after, in seconds since 1970, or CRON_NEVER.
 *
 * If the zone's offset changes, an expression without fixed times follows the elapsed time. For any
 * other, times that are skipped occur once, at the moment of the change, and times that are repeated occur
 * only the first time. */
int64_t cron_next(const struct cron *c, const struct zone *z, int64_t after);
