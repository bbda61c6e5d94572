/* SPDX-License-Identifier: Apache-2.0 */
#include "base/zone.h"

#include "base/alloc.h"
#include "base/bytes.h"

#define LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
#define OFFSET_SECONDS_MAX (26 * 3600)
#define RULE_TEXT_MAX 100u
#define TYPE_BYTES 6u

/* "M3.5.0/3": the last Sunday of March, at 03:00 local time. */
struct change_rule {
        int32_t month, week, weekday, seconds;
};

struct zone {
        int32_t first_offset;
        /* After the last transition: */
        int32_t standard_offset, daylight_offset;
        bool has_daylight;
        struct change_rule start, end;

        size_t n_transitions;
        struct transition {
                int64_t time;
                int32_t offset;
        } transitions[] _counted_by_(n_transitions);
};

/* ---- Dates ---- */

static int64_t days_before_year(int64_t year) {
        const int64_t y = year - 1;

        return 365 * y + y / 4 - y / 100 + y / 400 - 719162;
}

int64_t date_to_days(struct date d) {
        static const uint16_t before[] = { 0,   31,  59,  90,  120, 151, 181,
                                           212, 243, 273, 304, 334, 365 };
        const bool is_leap = d.year % 4 == 0 && (d.year % 100 != 0 || d.year % 400 == 0);

        assert(d.month >= 1 && d.month <= ELEMENTSOF(before));
        return days_before_year(d.year) + before[d.month - 1] + (is_leap && d.month > 2) + d.day -
               1;
}

struct date date_from_days(int64_t days) {
        struct date d = { .year = 1971 + days * 400 / 146097, .day = 1 };

        while (days_before_year(d.year) > days)
                d.year--;
        d.month = (unsigned) MIN((days - days_before_year(d.year)) / 28 + 1, INT64_C(12));
        while (date_to_days(d) > days)
                d.month--;
        d.day += (unsigned) (days - date_to_days(d));
        return d;
}

unsigned weekday_of(int64_t days) {
        return (unsigned) (days + 4 - 7 * divide_down(days + 4, 7));
}

/* ---- The rule for future years, as in the TZ variable ---- */

static bool take_char(const char **s, char c) {
        if (**s != c)
                return false;
        (*s)++;
        return true;
}

static bool take_number(const char **s, int32_t min, int32_t max, int32_t *ret) {
        const size_t n = strspn(*s, "0123456789");

        *ret = 0;
        for (size_t i = 0; i < n && i < 3; i++)
                *ret = 10 * *ret + ((*s)[i] - '0');
        *s += n;
        return n > 0 && n <= 3 && *ret >= min && *ret <= max;
}

static bool take_abbreviation(const char **s) {
        const bool is_quoted = take_char(s, '<');
        const size_t n = strspn(*s, is_quoted ? LETTERS "0123456789+-" : LETTERS);

        *s += n;
        return n > 0 && (!is_quoted || take_char(s, '>'));
}

static bool take_time(const char **s, int32_t hours_max, int32_t *ret) {
        const bool is_negative = !take_char(s, '+') && take_char(s, '-');
        int32_t hours, minutes = 0, seconds = 0;

        if (!take_number(s, 0, hours_max, &hours) ||
            (take_char(s, ':') && !take_number(s, 0, 59, &minutes)) ||
            (take_char(s, ':') && !take_number(s, 0, 59, &seconds)))
                return false;
        *ret = (3600 * hours + 60 * minutes + seconds) * (is_negative ? -1 : 1);
        return true;
}

static bool take_change(const char **s, struct change_rule *ret) {
        ret->seconds = 2 * 3600;
        return take_char(s, ',') && take_char(s, 'M') && take_number(s, 1, 12, &ret->month) &&
               take_char(s, '.') && take_number(s, 1, 5, &ret->week) && take_char(s, '.') &&
               take_number(s, 0, 6, &ret->weekday) &&
               (!take_char(s, '/') || take_time(s, 167, &ret->seconds));
}

/* The rule counts offsets westwards. */
static bool parse_rule(const char *s, struct zone *z) {
        int32_t west;

        if (!take_abbreviation(&s) || !take_time(&s, 24, &west))
                return false;
        z->standard_offset = -west;
        if (!*s)
                return true;
        west -= 3600;
        if (!take_abbreviation(&s) || (*s != ',' && !take_time(&s, 24, &west)))
                return false;
        z->daylight_offset = -west;
        z->has_daylight = true;
        return take_change(&s, &z->start) && take_change(&s, &z->end) && !*s;
}

static int64_t change_time(const struct change_rule *c, int64_t year, int32_t offset) {
        const int64_t first = date_to_days((struct date){ year, (unsigned) c->month, 1 });
        int64_t day = first + (c->weekday + 7 - (int32_t) weekday_of(first)) % 7 +
                      INT64_C(7) * (c->week - 1);

        if (day >= date_to_days((struct date){ year, (unsigned) c->month + 1, 1 }))
                day -= 7;
        return day * SECONDS_PER_DAY + c->seconds - offset;
}

static int32_t rule_offset(const struct zone *z, int64_t time, int64_t *ret_until) {
        const int64_t year = date_from_days(divide_down(time, SECONDS_PER_DAY)).year;
        int32_t offset = z->standard_offset;

        /* The offset is the one that the next change ends. */
        *ret_until = INT64_MAX;
        for (int64_t y = year - 1; z->has_daylight && y <= year + 1; y++) {
                const int64_t start = change_time(&z->start, y, z->standard_offset);
                const int64_t end = change_time(&z->end, y, z->daylight_offset);

                if (start > time && start < *ret_until) {
                        *ret_until = start;
                        offset = z->standard_offset;
                }
                if (end > time && end < *ret_until) {
                        *ret_until = end;
                        offset = z->daylight_offset;
                }
        }
        return offset;
}

/* ---- Zones ---- */

bool zone_name_is_valid(const char *name) {
        /* These two are links to a zone that depends on the machine. */
        if (strlen(name) > ZONE_NAME_MAX || strstr(name, "localtime") || strstr(name, "posixrules"))
                return false;
        do {
                if (strspn(name, LETTERS) == 0)
                        return false;
                name += strspn(name, LETTERS "0123456789_+-");
        } while (take_char(&name, '/'));
        return !*name;
}

struct block {
        size_t n_leaps, n_transitions, n_types;
        const uint8_t *times, *indexes, *types;
};

static bool read_block(struct byte_reader *b, size_t time_bytes, struct block *ret) {
        const uint8_t *h = byte_reader_take(b, 44);
        size_t counts[6];

        if (!h || memcmp(h, "TZif", 4) != 0 || h[4] < '2')
                return false;
        for (size_t i = 0; i < ELEMENTSOF(counts); i++)
                counts[i] = MIN((size_t) be32_load(h + 20 + 4 * i), ZONE_FILE_BYTES_MAX);
        *ret = (struct block){ .n_leaps = counts[2],
                               .n_transitions = counts[3],
                               .n_types = counts[4] };
        ret->times = byte_reader_take(b, ret->n_transitions * time_bytes);
        ret->indexes = byte_reader_take(b, ret->n_transitions);
        ret->types = byte_reader_take(b, ret->n_types * TYPE_BYTES);
        (void) byte_reader_take(
                b, counts[5] + ret->n_leaps * (time_bytes + 4) + counts[1] + counts[0]);
        return !b->failed;
}

static bool type_offset(const struct block *k, size_t index, int32_t *ret) {
        if (index >= k->n_types)
                return false;
        *ret = (int32_t) be32_load(k->types + index * TYPE_BYTES);
        return *ret >= -OFFSET_SECONDS_MAX && *ret <= OFFSET_SECONDS_MAX;
}

static bool read_footer(struct byte_reader *b, struct zone *z) {
        const size_t n = byte_reader_left(b);
        char text[RULE_TEXT_MAX] = "";

        if (n < 2 || n > sizeof(text) || b->p[0] != '\n' || b->p[n - 1] != '\n')
                return false;
        memcpy(text, b->p + 1, n - 2);
        return n == 2 || parse_rule(text, z);
}

int zone_decode(const uint8_t *p, size_t n, struct zone **ret) {
        _cleanup_(mem_freep) struct zone *z = NULL;
        struct byte_reader b;
        struct block k;

        /* The block with 32-bit times is obsolete. Clocks do not count leap seconds. */
        byte_reader_init(&b, p, n);
        if (n > ZONE_FILE_BYTES_MAX || !read_block(&b, 4, &k) || !read_block(&b, 8, &k) ||
            k.n_leaps > 0)
                return -EBADMSG;
        z = mem_alloc0(sizeof(*z) + k.n_transitions * sizeof(z->transitions[0]));
        if (!z)
                return -ENOMEM;
        if (!type_offset(&k, 0, &z->first_offset))
                return -EBADMSG;

        z->standard_offset = z->first_offset;
        z->n_transitions = k.n_transitions;
        for (size_t i = 0; i < z->n_transitions; i++) {
                struct transition *t = z->transitions + i;

                t->time = (int64_t) be64_load(k.times + 8 * i);
                if (!type_offset(&k, k.indexes[i], &t->offset) || (i > 0 && t->time <= t[-1].time))
                        return -EBADMSG;
                z->standard_offset = t->offset;
        }
        if (!read_footer(&b, z))
                return -EBADMSG;
        *ret = TAKE_PTR(z);
        return 0;
}

int32_t zone_offset(const struct zone *z, int64_t time, int64_t *ret_until) {
        size_t low = 0;

        if (!z) {
                *ret_until = INT64_MAX;
                return 0;
        }
        for (size_t high = z->n_transitions; low < high;) {
                const size_t middle = (low + high) / 2;

                if (z->transitions[middle].time <= time)
                        low = middle + 1;
                else
                        high = middle;
        }
        if (low == z->n_transitions)
                return rule_offset(z, time, ret_until);
        *ret_until = z->transitions[low].time;
        return low == 0 ? z->first_offset : z->transitions[low - 1].offset;
}
