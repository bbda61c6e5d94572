/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Time zones, decoded from the TZif format (RFC 8536), and calendar arithmetic. Nothing here reads a file:
 * io_read_zone() supplies the bytes. */

#include "base/macro.h"

#define ZONE_NAME_MAX 64u
#define ZONE_FILE_BYTES_MAX ((size_t) 64 << 10)
#define SECONDS_PER_DAY INT64_C(86400)
/* 9999-12-31. No time that is passed to this module or to cron.h may be later, or before 1970. */
#define CALENDAR_SECONDS_MAX INT64_C(253402214400)

struct date {
        int64_t year;
        unsigned month, day; /* both from 1 */
};

static inline int64_t divide_down(int64_t a, int64_t b) {
        return a / b - (a % b < 0);
}

/* Days are counted from 1970-01-01. A month of 13 is January of the next year. */
int64_t date_to_days(struct date d);
struct date date_from_days(int64_t days);
/* 0 is Sunday. */
unsigned weekday_of(int64_t days);

struct zone;

/* Whether @name has the form of "Europe/Berlin". Such a name cannot leave the directory of zone files. */
bool zone_name_is_valid(const char *name);
/* Return: 0; -EBADMSG; -ENOMEM. Free the zone with mem_free(). */
int zone_decode(const uint8_t *p, size_t n, struct zone **ret);
/* Returns the seconds by which local time is ahead of UTC at @time. The offset holds at least until just
 * before *@ret_until, which is later than @time. A NULL zone is UTC. */
int32_t zone_offset(const struct zone *z, int64_t time, int64_t *ret_until);
