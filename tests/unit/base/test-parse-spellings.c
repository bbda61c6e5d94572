/* SPDX-License-Identifier: Apache-2.0 */

/* Seeded property tests: all accepted spellings of a value give the same result. */

#include <inttypes.h>

#include "auth/auth.h"
#include "base/text/format.h"
#include "base/text/parse.h"
#include "base/random.h"
#include "tests/lib/test.h"

#define ROUNDS 2000u
#define HOUR_MS INT64_C(3600000)
#define PICK(r, array) ((array)[random_below((r), ELEMENTSOF(array))])

TEST(sizes_in_any_case_and_spacing) {
        static const char *const spaces[] = { "", " ", "  " };
        static const char *const suffixes[] = { "", "B", "b", "i", "iB", "ib", "IB" };
        static const char units[] = "KkMmGgTt";
        struct random r;

        random_init(&r, 1);
        for (unsigned i = 0; i < ROUNDS; i++) {
                const uint64_t n = random_below(&r, 100000);
                const uint64_t unit = random_below(&r, strlen(units));
                const char *space = PICK(&r, spaces), *suffix = PICK(&r, suffixes);
                uint64_t n_bytes;
                char text[64];

                (void) snprintf(
                        text, sizeof(text), "%" PRIu64 "%s%c%s", n, space, units[unit], suffix);
                ASSERT_OK(parse_size(text, &n_bytes));
                ASSERT_EQ(n_bytes, n << (10 * (unit / 2 + 1)));
        }
}

static int64_t time_of(const char *text, int64_t now_ms) {
        int64_t ms = 0;

        ASSERT_OK(parse_time_ms(text, now_ms, &ms));
        return ms;
}

TEST(relative_times_in_both_directions) {
        struct random r;

        random_init(&r, 2);
        for (unsigned i = 0; i < ROUNDS; i++) {
                const int64_t now = (int64_t) random_below(&r, UINT64_C(1) << 42);
                const int64_t n = (int64_t) random_below(&r, 100000);
                char text[64];

                (void) snprintf(text, sizeof(text), "%" PRIi64 " hours ago", n);
                ASSERT_EQ(time_of(text, now), now - n * HOUR_MS);
                (void) snprintf(text, sizeof(text), "+%" PRIi64 "h 1s", n);
                ASSERT_EQ(time_of(text, now), now + n * HOUR_MS + 1000);
        }
}

TEST(days_begin_at_local_midnight) {
        /* Summer time ends on this day, which therefore has 25 hours. */
        static const char *const moments[] = { "2026-11-01", "2026-11-01T23:59:59.999" };

        ASSERT_OK(setenv("TZ", "EST+5EDT,M3.2.0,M11.1.0", /* overwrite= */ 1));
        for (size_t i = 0; i < ELEMENTSOF(moments); i++) {
                const int64_t now = time_of(moments[i], 0);

                ASSERT_EQ(time_of("yesterday", now), time_of("2026-10-31T04:00Z", 0));
                ASSERT_EQ(time_of("today", now), time_of("2026-11-01T04:00Z", 0));
                ASSERT_EQ(time_of("tomorrow", now), time_of("2026-11-02T05:00Z", 0));
        }
}

TEST(a_time_of_day_follows_a_named_day) {
        static const char *const spellings[][2] = {
                { "tomorrow 09:00", "2026-11-01T14:00Z" }, /* after the end of summer time */
                { "Tomorrow at 9:00", "2026-11-01T14:00Z" },
                { "TODAY 9:30 PM", "2026-11-01T01:30Z" },
                { "today 12am", "2026-10-31T04:00Z" },
                { "yesterday 12pm", "2026-10-30T16:00Z" },
                { "tomorrow 09:00 UTC", "2026-11-02T09:00Z" }, /* it is November there already */
                { "today -02:00", "2026-11-01T02:00Z" },
                { "2026-12-24 8:00 +0100", "2026-12-24T07:00Z" },
                { "2026-12-24t08:00z", "2026-12-24T08:00Z" },
                { "in 2 Hours", "2026-11-01T05:00Z" },
        };
        int64_t now;

        ASSERT_OK(setenv("TZ", "EST+5EDT,M3.2.0,M11.1.0", /* overwrite= */ 1));
        now = time_of("2026-10-31 23:00", 0);
        for (size_t i = 0; i < ELEMENTSOF(spellings); i++)
                ASSERT_EQ(time_of(spellings[i][0], now), time_of(spellings[i][1], 0));
}

TEST(long_and_capitalized_units) {
        static const char *const spellings[][2] = {
                { "1y", "365d" }, { "2 Years", "730d" },     { "6 months", "180d" },
                { "7D", "1w" },   { "1 hr 30 mins", "90m" }, { "500MS", "0.5 secs" },
        };
        usec_t a, b;

        for (size_t i = 0; i < ELEMENTSOF(spellings); i++) {
                ASSERT_OK(parse_duration(spellings[i][0], &a));
                ASSERT_OK(parse_duration(spellings[i][1], &b));
                ASSERT_EQ(a, b);
        }
        ASSERT_ERROR(parse_duration("6M", &a), EINVAL);
}

TEST(ambiguous_text_is_rejected) {
        static const char *const times[] = { "+5",         "5 ago",      "+",
                                             " ago",       "-1h ago",    "+1h ago",
                                             "1h",         "in 5",       "09:00",
                                             "tomorrow 9", "today 13pm", "today 09:00 CET" };
        static const char *const sizes[] = { "10 ", "1 000", "10 G B", " 10G", "1,5 GB" };
        static const char *const lists[] = {
                " ", ",", "a, ,b", "tcp://", "http://a", "tcp://unix:/a", "tcp://tcp://a"
        };
        struct address *a;
        uint64_t n_bytes;
        int64_t ms;
        size_t n;

        for (size_t i = 0; i < ELEMENTSOF(times); i++)
                ASSERT_ERROR(parse_time_ms(times[i], 0, &ms), EINVAL);
        for (size_t i = 0; i < ELEMENTSOF(sizes); i++)
                ASSERT_ERROR(parse_size(sizes[i], &n_bytes), EINVAL);
        for (size_t i = 0; i < ELEMENTSOF(lists); i++)
                ASSERT_ERROR(parse_address_list(lists[i], 9092, &a, &n), EINVAL);
}

static void append(char text[static 512], const char *more) {
        const size_t n = strlen(text);

        (void) snprintf(text + n, 512 - n, "%s", more);
}

TEST(address_lists_with_any_separator) {
        static const char *const addresses[] = { "unix:/my socket", "a:1", "[::1]:2", "tcp:3" };
        static const char *const schemes[] = { "", "tcp://", "TCP://" };
        static const char *const ends[] = { "", ",", " , ", "\r\n" };
        static const char *const commas[] = { ",", ", ", " ,\t" };
        static const char *const separators[] = { ",", " , ", " ", "\n" };
        struct random r;

        random_init(&r, 3);
        for (unsigned i = 0; i < ROUNDS; i++) {
                const size_t n = random_between(&r, 1, 8);
                struct address *list;
                const char *expected[8];
                char text[512] = " ";
                size_t n_parsed;

                for (size_t k = 0; k < n; k++) {
                        expected[k] = PICK(&r, addresses);
                        if (expected[k] != addresses[0])
                                append(text, PICK(&r, schemes));
                        append(text, expected[k]);
                        if (k + 1 < n)
                                append(text,
                                       expected[k] == addresses[0] ? PICK(&r, commas)
                                                                   : PICK(&r, separators));
                }
                append(text, PICK(&r, ends));

                ASSERT_OK(parse_address_list(text, 9092, &list, &n_parsed));
                ASSERT_EQ(n_parsed, n);
                for (size_t k = 0; k < n; k++) {
                        _cleanup_(mem_freep) char *printed = format_address(list + k);

                        ASSERT_STREQ(printed, expected[k]);
                }
                address_array_free(list, n);
        }
}

TEST(secrets_lose_only_what_surrounds_them) {
        static const char *const before[] = { "", " ", "\n", "\xef\xbb\xbf", "\xef\xbb\xbf\t" };
        static const char *const after[] = { "", "\r", "\n", " \r\n\r" };
        static const char secret[] = "two lines\r\nof secret";
        size_t offset;

        for (size_t i = 0; i < ELEMENTSOF(before); i++)
                for (size_t k = 0; k < ELEMENTSOF(after); k++) {
                        char text[64];

                        (void) snprintf(text, sizeof(text), "%s%s%s", before[i], secret, after[k]);
                        ASSERT_EQ(auth_secret_trim(text, strlen(text), &offset), strlen(secret));
                        ASSERT_EQ(offset, strlen(before[i]));
                }

        /* Trimming never makes a secret shorter than the minimum. */
        ASSERT_EQ(auth_secret_trim(" short          \r", 17, &offset), 17);
        ASSERT_EQ(offset, 0);
}

TEST(a_time_without_a_date_is_the_nearest_one) {
        /* The text, and the last and the next such time. Daylight saving ends in the coming night. */
        static const char *const cases[][3] = {
                { "09:00", "2027-10-30T07:00Z", "2027-10-31T08:00Z" },
                { "5pm UTC", "2027-10-29T17:00Z", "2027-10-30T17:00Z" },
                { "monday 09:00", "2027-10-25T07:00Z", "2027-11-01T08:00Z" },
                { "Sat at 12:00", "2027-10-30T10:00Z", "2027-11-06T11:00Z" },
                { "Sunday", "2027-10-23T22:00Z", "2027-10-30T22:00Z" },
        };
        static const char *const invalid[] = { "", "9", "25:00", "month", "monday9:00", "UTC" };
        int64_t now_ms, ms, expected_ms;

        ASSERT_OK(setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1));
        ASSERT_OK(parse_time_ms("2027-10-30T10:00Z", 0, &now_ms));
        for (size_t i = 0; i < ELEMENTSOF(cases); i++)
                for (int k = 1; k <= 2; k++) {
                        ASSERT_OK(parse_time_ms(cases[i][k], 0, &expected_ms));
                        ASSERT_OK(parse_nearest_time_ms(cases[i][0], now_ms, k == 1 ? -1 : 1, &ms));
                        ASSERT_EQ(ms, expected_ms);
                }
        for (size_t i = 0; i < ELEMENTSOF(invalid); i++)
                ASSERT_TRUE(parse_nearest_time_ms(invalid[i], now_ms, 1, &ms) < 0);
}
