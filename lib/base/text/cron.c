/* SPDX-License-Identifier: Apache-2.0 */
#include "base/text/cron.h"

#include <stdio.h>

#define SPACES " \t\r\n"
#define ALL_HOURS ((UINT64_C(1) << 24) - 1)
#define MINUTES_PER_DAY 1440

static const char *const month_names[] = { "january",  "february", "march",  "april",     "may",
                                           "june",     "july",     "august", "september", "october",
                                           "november", "december", NULL };
static const char *const weekday_names[] = { "sunday",   "monday", "tuesday",  "wednesday",
                                             "thursday", "friday", "saturday", NULL };

static const struct field {
        const char *name;
        unsigned min, max;
        const char *const *names; /* of the values from min on */
        const char *values;
} fields[_CRON_FIELD_MAX] = {
        [CRON_MINUTE] = { "minute", 0, 59, NULL, "0 to 59" },
        [CRON_HOUR] = { "hour", 0, 23, NULL, "0 to 23" },
        [CRON_DAY] = { "day-of-month", 1, 31, NULL, "1 to 31" },
        [CRON_MONTH] = { "month", 1, 12, month_names, "1 to 12, or jan to dec" },
        [CRON_WEEKDAY] = { "day-of-week", 0, 7, weekday_names, "0 to 7, or sun to sat" },
};

static const char *const aliases[][2] = {
        { "@yearly", "0 0 1 1 *" }, { "@annually", "0 0 1 1 *" }, { "@monthly", "0 0 1 * *" },
        { "@weekly", "0 0 * * 0" }, { "@daily", "0 0 * * *" },    { "@midnight", "0 0 * * *" },
        { "@hourly", "0 * * * *" },
};

/* ---- Parsing ---- */

static bool take_number(const char **s, unsigned *ret) {
        const size_t n = strspn(*s, "0123456789");

        *ret = 0;
        for (size_t i = 0; i < n; i++)
                *ret = MIN(10 * *ret + (unsigned) ((*s)[i] - '0'), 1000u);
        *s += n;
        return n > 0;
}

static bool take_value(const struct field *f, const char **s, unsigned *ret) {
        const size_t n = strspn(*s, "abcdefghijklmnopqrstuvwxyz");

        for (unsigned i = 0; n >= 3 && f->names && f->names[i]; i++)
                if (strncmp(*s, f->names[i], n) == 0) {
                        *s += n;
                        *ret = f->min + i;
                        return true;
                }
        return take_number(s, ret) && *ret >= f->min && *ret <= f->max;
}

/* Parses one item of a list. Returns NULL, or what is wrong; an empty text stands for a bad value. */
static const char *take_item(const struct field *f, const char **s, uint64_t *bits) {
        const bool is_weekday = f == fields + CRON_WEEKDAY;
        unsigned first = f->min, last = f->max, step = 1;

        if (**s == '*' || (**s == '?' && (is_weekday || f == fields + CRON_DAY)))
                (*s)++;
        else if (!take_value(f, s, &first))
                return "";
        else if (**s == '-') {
                (*s)++;
                if (!take_value(f, s, &last))
                        return "";
                if (is_weekday && last == 0 && first > 0)
                        last = 7;
                if (last < first)
                        return "a range must not end before it begins; write it as two ranges";
        } else if (**s != '/')
                last = first;

        if (**s == '/') {
                (*s)++;
                if (!take_number(s, &step) || step == 0 || step > f->max - f->min + 1)
                        return "a step must be from 1 to the number of values of the field";
        }
        for (unsigned i = first; i <= last; i += step)
                *bits |= UINT64_C(1) << (is_weekday ? i % 7 : i);
        return NULL;
}

static bool parse_field(const struct field *f, const char *text, uint64_t *bits, char *error) {
        const char *s = text, *problem;

        while (!(problem = take_item(f, &s, bits)) && *s == ',')
                s++;
        if (!problem && !*s)
                return true;
        if (!problem || !problem[0])
                (void) snprintf(error,
                                CRON_ERROR_MAX,
                                "the %s field \"%.40s\" is not valid: use %s, with * , - and /",
                                f->name,
                                text,
                                f->values);
        else
                (void) snprintf(error,
                                CRON_ERROR_MAX,
                                "the %s field \"%.40s\" is not valid: %s",
                                f->name,
                                text,
                                problem);
        return false;
}

static bool has_a_date(const struct cron *c) {
        static const unsigned lengths[] = { 31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31 };

        for (unsigned m = 1; m <= 12; m++)
                if (c->bits[CRON_MONTH] >> m & 1 &&
                    c->bits[CRON_DAY] & ((UINT64_C(2) << lengths[m - 1]) - 1))
                        return true;
        return c->is_either_day;
}

/* Copies @text in lower case. Returns false if it has a character that an error message could not show. */
static bool normalize(const char *text, char *dest) {
        for (; *text; text++, dest++) {
                if ((*text < ' ' || *text > '~') && !strchr(SPACES, *text))
                        return false;
                *dest = (char) (*text >= 'A' && *text <= 'Z' ? *text | 0x20 : *text);
        }
        *dest = '\0';
        return true;
}

static size_t split(char *s, const char *words[static _CRON_FIELD_MAX]) {
        size_t n = 0;

        for (; *(s += strspn(s, SPACES)); n++) {
                if (n < _CRON_FIELD_MAX)
                        words[n] = s;
                s += strcspn(s, SPACES);
                if (*s)
                        *s++ = '\0';
        }
        return n;
}

static bool fail(char *error, const char *text) {
        (void) snprintf(error, CRON_ERROR_MAX, "%s", text);
        return false;
}

bool cron_parse(const char *text, struct cron *ret, char error[static CRON_ERROR_MAX]) {
        const char *words[_CRON_FIELD_MAX];
        char copy[CRON_TEXT_MAX + 1];
        size_t n;

        if (strlen(text) > CRON_TEXT_MAX)
                return fail(error, "it is longer than 255 characters");
        if (!normalize(text, copy))
                return fail(error,
                            "it has a character that is not printable ASCII, such as a typographic "
                            "dash or a no-break space");
        n = split(copy, words);
        for (size_t i = 0; n == 1 && i < ELEMENTSOF(aliases); i++)
                if (streq(words[0], aliases[i][0])) {
                        (void) snprintf(copy, sizeof(copy), "%s", aliases[i][1]);
                        n = split(copy, words);
                }
        if (n != _CRON_FIELD_MAX) {
                (void) snprintf(error,
                                CRON_ERROR_MAX,
                                "it needs five fields (minute, hour, day-of-month, month, "
                                "day-of-week) or a name such as @daily, but has %zu",
                                n);
                return false;
        }

        *ret = (struct cron){ .is_either_day = !strchr("*?", words[CRON_DAY][0]) &&
                                               !strchr("*?", words[CRON_WEEKDAY][0]) };
        for (size_t i = 0; i < n; i++)
                if (!parse_field(fields + i, words[i], ret->bits + i, error))
                        return false;
        ret->has_fixed_times = words[CRON_MINUTE][0] != '*' && ret->bits[CRON_HOUR] != ALL_HOURS;
        return has_a_date(ret) ||
               fail(error, "the day-of-month field names no day that exists in those months");
}

/* ---- Occurrences ---- */

/* The lowest value of the field that is at least @from, or 64. */
static int64_t first_value(const struct cron *c, enum cron_field f, int64_t from) {
        const uint64_t rest = from < 64 ? c->bits[f] >> from : 0;

        return rest != 0 ? from + __builtin_ctzll(rest) : 64;
}

/* The first matching minute of a day that is at least @from, or MINUTES_PER_DAY. */
static int64_t first_minute(const struct cron *c, int64_t from) {
        int64_t hour = first_value(c, CRON_HOUR, from / 60);

        if (hour == from / 60) {
                const int64_t minute = first_value(c, CRON_MINUTE, from % 60);

                if (minute < 60)
                        return 60 * hour + minute;
                hour = first_value(c, CRON_HOUR, hour + 1);
        }
        return hour < 24 ? 60 * hour + first_value(c, CRON_MINUTE, 0) : MINUTES_PER_DAY;
}

/* The first matching local time that is at least @from. Local times are counted as if they were UTC. */
static int64_t first_match(const struct cron *c, int64_t from) {
        const int64_t minutes = divide_down(from + 59, 60);
        int64_t day = divide_down(minutes, MINUTES_PER_DAY);

        for (int64_t minute = minutes - day * MINUTES_PER_DAY;
             day < CALENDAR_SECONDS_MAX / SECONDS_PER_DAY;
             day++, minute = 0) {
                const struct date d = date_from_days(day);
                const bool by_day = c->bits[CRON_DAY] >> d.day & 1;
                const bool by_weekday = c->bits[CRON_WEEKDAY] >> weekday_of(day) & 1;

                if (!(c->bits[CRON_MONTH] >> d.month & 1))
                        day = date_to_days((struct date){ d.year, d.month + 1, 1 }) - 1;
                else if (c->is_either_day ? by_day || by_weekday : by_day && by_weekday) {
                        minute = first_minute(c, minute);
                        if (minute < MINUTES_PER_DAY)
                                return day * SECONDS_PER_DAY + 60 * minute;
                }
        }
        return CRON_NEVER;
}

int64_t cron_next(const struct cron *c, const struct zone *z, int64_t after) {
        /* Periods with one offset are searched in turn. The search starts early enough to see a change
         * that makes the clock repeat the time at @after. */
        int64_t start = after - 3 * SECONDS_PER_DAY, reached = INT64_MIN, until;

        for (; start < CALENDAR_SECONDS_MAX; start = until) {
                const int32_t offset = zone_offset(z, start, &until);

                until = MIN(until, CALENDAR_SECONDS_MAX);
                if (until > after + 1) {
                        int64_t from = MAX(start, after + 1) + offset, local;

                        /* With fixed times, local time continues where the last period ended. */
                        if (c->has_fixed_times)
                                from = start > after ? reached : MAX(from, reached);
                        local = first_match(c, from);
                        if (local == CRON_NEVER)
                                break;
                        if (local - offset < until)
                                return MAX(local - offset, start);
                }
                reached = MAX(reached, until + offset);
        }
        return CRON_NEVER;
}
