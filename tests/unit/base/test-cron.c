/* SPDX-License-Identifier: Apache-2.0 */
/* Cron expressions and time zones. The references are libc's localtime_r() and a search by minutes. */
#include <inttypes.h>
#include <time.h>

#include "base/text/cron.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "base/random.h"
#include "io/io-posix.h"
#include "tests/lib/test.h"

static const char *const zones[] = {
        "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Havana",
        "Europe/Dublin", "America/Nuuk",     "Asia/Kathmandu",      "Africa/Casablanca",
        "Pacific/Apia",  "Antarctica/Troll", "America/Santiago",    "Etc/GMT+5",
};

static struct zone *load(const char *name) {
        _cleanup_(io_posix_freep) struct io *io = NULL;
        struct zone *z;

        ASSERT_OK(io_posix_new(NULL, &io));
        ASSERT_OK(io_read_zone(io, name, &z));
        ASSERT_OK(setenv("TZ", name, 1));
        tzset();
        return z;
}

static struct tm local_time(int64_t seconds) {
        struct tm tm;

        ASSERT_NOT_NULL(localtime_r(&(time_t){ seconds }, &tm));
        return tm;
}

TEST(an_error_names_the_field) {
        static const char *const cases[][2] = {
                { "60 * * * *", "minute field \"60\"" },
                { "* 24 * * *", "hour field" },
                { "* * 0 * *", "day-of-month field" },
                { "* * L * *", "day-of-month field" },
                { "* * 30 2 *", "day-of-month field" },
                { "* * * 13 *", "month field" },
                { "* * * * 8", "day-of-week field" },
                { "* * * * mon#2", "day-of-week field" },
                { "*/0 * * * *", "step" },
                { "*/90 * * * *", "step" },
                { "* 22-2 * * *", "range" },
                { "1, * * * *", "minute field" },
                { "4294967296 * * * *", "minute field" },
                { "0 0 3 * * *", "but has 6" },
                { "@reboot", "five fields" },
                { "", "but has 0" },
                { "0 9 * * 1\xe2\x80\x93"
                  "5",
                  "ASCII" },
        };
        char error[CRON_ERROR_MAX];
        struct cron c;

        for (size_t i = 0; i < ELEMENTSOF(cases); i++)
                if (cron_parse(cases[i][0], &c, error) || !strstr(error, cases[i][1]))
                        test_fail(__FILE__, __LINE__, "\"%s\": %s", cases[i][0], error);
}

TEST(known_occurrences) {
        /* The expression, a start, and the next three occurrences, in UTC. */
        static const char *const cases[][5] = {
                /* 02:30 is skipped on 28 March 2027, and repeated on 31 October. */
                { "30 2 * * *",
                  "2027-03-27T00:00",
                  "2027-03-27T01:30",
                  "2027-03-28T01:00",
                  "2027-03-29T00:30" },
                { "*/5 0-6 * * *",
                  "2027-10-31T00:50",
                  "2027-10-31T00:55",
                  "2027-10-31T01:00",
                  "2027-10-31T01:05" },
                { "0-59/20 2 * * *",
                  "2027-03-27T01:30",
                  "2027-03-27T01:40",
                  "2027-03-28T01:00",
                  "2027-03-29T00:00" },
                { "30 2 * * *",
                  "2027-10-30T00:00",
                  "2027-10-30T00:30",
                  "2027-10-31T00:30",
                  "2027-11-01T01:30" },
                { "30 2 * * *",
                  "2027-10-31T01:10",
                  "2027-11-01T01:30",
                  "2027-11-02T01:30",
                  "2027-11-03T01:30" },
                { "30 * * * *",
                  "2027-10-31T00:00",
                  "2027-10-31T00:30",
                  "2027-10-31T01:30",
                  "2027-10-31T02:30" },
                { "0 0 29 FEB *",
                  "2093-01-01T00:00",
                  "2096-02-28T23:00",
                  "2104-02-28T23:00",
                  "2108-02-28T23:00" },
                { "0 12 13 * Friday",
                  "2027-01-07T00:00",
                  "2027-01-08T11:00",
                  "2027-01-13T11:00",
                  "2027-01-15T11:00" },
                { "0 12 */2 * sat-sun",
                  "2027-01-01T00:00",
                  "2027-01-03T11:00",
                  "2027-01-09T11:00",
                  "2027-01-17T11:00" },
                { " 5/30\t09 ? * 7\r\n",
                  "2027-01-01T00:00",
                  "2027-01-03T08:05",
                  "2027-01-03T08:35",
                  "2027-01-10T08:05" },
                { "@monthly",
                  "2027-02-15T00:00",
                  "2027-02-28T23:00",
                  "2027-03-31T22:00",
                  "2027-04-30T22:00" },
        };
        _cleanup_(mem_freep) struct zone *z = load("Europe/Berlin");
        char error[CRON_ERROR_MAX], text[FORMAT_MAX];

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                struct cron c;
                int64_t ms;

                ASSERT_TRUE(cron_parse(cases[i][0], &c, error));
                (void) snprintf(text, sizeof(text), "%sZ", cases[i][1]);
                ASSERT_OK(parse_time_ms(text, 0, &ms));
                for (size_t k = 2; k < 5; k++) {
                        ms = 1000 * cron_next(&c, z, ms / 1000);
                        format_time_ms(text, ms)[16] = '\0';
                        ASSERT_STREQ(text, cases[i][k]);
                }
        }
}

TEST(a_zone_name_reaches_no_other_file) {
        static const char *const invalid[] = {
                "",        "/etc/passwd", "../../../etc/passwd", "Europe/../UTC",  "Europe//Berlin",
                "Europe/", "zone.tab",    "localtime",           "Europe/Berlin ", "+01:00",
        };
        static const char *const unknown[] = { "Europe", "UTC/x", "leapseconds", "Mars/Olympus" };
        _cleanup_(io_posix_freep) struct io *io = NULL;
        struct zone *z;

        ASSERT_OK(io_posix_new(NULL, &io));
        for (size_t i = 0; i < ELEMENTSOF(invalid); i++)
                ASSERT_ERROR(io_read_zone(io, invalid[i], &z), EINVAL);
        for (size_t i = 0; i < ELEMENTSOF(unknown); i++)
                ASSERT_ERROR(io_read_zone(io, unknown[i], &z), ENOENT);
}

TEST(offsets_are_those_of_libc) {
        for (size_t i = 0; i < ELEMENTSOF(zones); i++) {
                _cleanup_(mem_freep) struct zone *z = load(zones[i]);

                for (int64_t t = 0, until; t < INT64_C(130) * 365 * SECONDS_PER_DAY; t = until) {
                        const int32_t offset = zone_offset(z, t, &until);

                        until = MIN(until, t + 100 * SECONDS_PER_DAY);
                        ASSERT_EQ(offset, local_time(t).tm_gmtoff);
                        ASSERT_EQ(offset, local_time(until - 1).tm_gmtoff);
                }
        }
}

/* Appends a random field to @text, and returns the values that it matches. */
static uint64_t random_field(struct random *r, unsigned min, unsigned max, char *text) {
        const bool is_star = random_chance(r, 1, 2);
        uint64_t bits = 0;

        for (unsigned n = is_star ? 1 : (unsigned) random_between(r, 1, 3); n > 0; n--) {
                const unsigned first = is_star ? min : (unsigned) random_between(r, min, max);
                const unsigned last = is_star ? max : (unsigned) random_between(r, first, max);
                const unsigned step =
                        random_chance(r, 1, 2) ? 1 : (unsigned) random_between(r, 2, 5);

                text += strlen(text);
                if (is_star)
                        (void) sprintf(text, "*/%u ", step);
                else
                        (void) sprintf(text, "%u-%u/%u%c", first, last, step, n > 1 ? ',' : ' ');
                for (unsigned v = first; v <= last; v += step)
                        bits |= UINT64_C(1) << v;
        }
        return bits;
}

static bool matches(const struct cron *c, int64_t local) {
        struct tm tm;
        bool by_day, by_weekday;

        ASSERT_NOT_NULL(gmtime_r(&(time_t){ local }, &tm));
        by_day = c->bits[CRON_DAY] >> tm.tm_mday & 1;
        by_weekday = c->bits[CRON_WEEKDAY] >> tm.tm_wday & 1;
        return c->bits[CRON_MINUTE] >> tm.tm_min & c->bits[CRON_HOUR] >> tm.tm_hour &
                       c->bits[CRON_MONTH] >> (tm.tm_mon + 1) & 1 &&
               (c->is_either_day ? by_day || by_weekday : by_day && by_weekday);
}

/* Follows a clock through the days around @middle, as a daemon that wakes up every minute would. */
static unsigned
compare(const char *text, const struct cron *model, const struct zone *z, int64_t middle) {
        const int64_t start = middle - SECONDS_PER_DAY;
        const bool is_hourly = text[0] == '*' || model->bits[CRON_HOUR] == (1u << 24) - 1;
        int64_t reached = start + local_time(start).tm_gmtoff, next;
        char error[CRON_ERROR_MAX];
        unsigned n = 0;
        struct cron c;

        if (!cron_parse(text, &c, error)) {
                ASSERT_NOT_NULL(strstr(error, "no day that exists"));
                return 0;
        }
        next = cron_next(&c, z, start);
        for (int64_t t = start + 60; t < middle + SECONDS_PER_DAY; t += 60) {
                const int64_t local = t + local_time(t).tm_gmtoff;
                bool is_due = is_hourly && matches(model, local);

                while (!is_hourly && reached < local)
                        is_due |= matches(model, reached += 60);
                if (is_due != (next == t) || (t % 420 == 0 && cron_next(&c, z, t - 7) != next))
                        test_fail(__FILE__,
                                  __LINE__,
                                  "\"%s\" in %s at %" PRIi64,
                                  text,
                                  getenv("TZ"),
                                  t);
                if (is_due)
                        next = cron_next(&c, z, t);
                n += is_due;
        }
        return n;
}

TEST(random_expressions_occur_as_in_a_model) {
        static const unsigned ranges[][2] = {
                { 0, 59 }, { 0, 23 }, { 1, 31 }, { 1, 12 }, { 0, 6 }
        };
        unsigned n = 0;

        for (uint64_t seed = 1; seed <= 600; seed++) {
                _cleanup_(mem_freep) struct zone *z = load(zones[seed % ELEMENTSOF(zones)]);
                struct cron model = { .is_either_day = true };
                char text[CRON_TEXT_MAX] = "";
                struct random r;
                int64_t t, change;

                random_init(&r, seed);
                for (size_t f = 0; f < _CRON_FIELD_MAX; f++) {
                        const size_t at = strlen(text);

                        model.bits[f] = random_field(&r, ranges[f][0], ranges[f][1], text);
                        if (f == CRON_DAY || f == CRON_WEEKDAY)
                                model.is_either_day &= text[at] != '*';
                }
                t = 60 * (int64_t) random_between(&r, 20000000, 40000000); /* 2008 to 2046 */
                (void) zone_offset(z, t, &change);
                n += compare(
                        text, &model, z, change < t + 400 * SECONDS_PER_DAY ? change / 60 * 60 : t);
        }
        ASSERT_GT(n, 10000);
}
