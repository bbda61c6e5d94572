/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/group-settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "base/alloc.h"
#include "base/text/format.h"
#include "base/logging.h"
#include "base/queue-scope.h"

const char *group_source_name(enum drmq_group_source source) {
        static const char *const names[] = { NULL, "administrator", "worker", "kafka" };

        return source < ELEMENTSOF(names) ? names[source] : "unknown";
}

/* ---- Parsing ---- */

bool group_rate_parse(const struct setting_def *d,
                      const char *text,
                      struct drmq_group_setting *ret) {
        const size_t n_digits = strspn(text, "0123456789");
        const char *unit = text + n_digits + strspn(text + n_digits, " \t");
        char number[16], period[32] = "1s";
        usec_t usec;
        uint64_t n;

        if (n_digits >= sizeof(number) || (*unit && *unit != '/'))
                return false;
        (void) snprintf(number, sizeof(number), "%.*s", (int) n_digits, text);
        if (*unit == '/') {
                unit += 1 + strspn(unit + 1, " \t");
                if (snprintf(period,
                             sizeof(period),
                             "%s%s",
                             (*unit | 0x20) >= 'a' && (*unit | 0x20) <= 'z' ? "1" : "",
                             unit) >= (int) sizeof(period))
                        return false;
        }
        if (parse_uint64_range(number, d->min, d->max, &n) < 0 ||
            parse_duration(period, &usec) < 0 || duration_lacks_unit(period) || usec == 0 ||
            usec % USEC_PER_MSEC != 0 || usec > d->second_max * USEC_PER_MSEC)
                return false;
        *ret = (struct drmq_group_setting){ .key = d->key,
                                            .value = (uint32_t) n,
                                            .second = (uint32_t) (usec / USEC_PER_MSEC) };
        return true;
}

static int reject(const struct options *o, const struct setting_def *d, const char *value) {
        char text[SETTING_TEXT_MAX];

        return options_error(
                o, "Option --%s: '%s' is not %s", d->name, value, setting_expected(text, d));
}

static int parse_range(const struct options *o,
                       const struct setting_def *d,
                       const char *value,
                       struct drmq_group_setting *s) {
        const char *colon = strchr(value, ':');
        const char *second = colon ? colon + 1 + strspn(colon + 1, " ") : NULL;
        _cleanup_(mem_freep) char *first = NULL;
        size_t n_first = strcspn(value, ":");
        usec_t min, max = 0;

        while (n_first > 0 && value[n_first - 1] == ' ')
                n_first--;
        first = mem_strndup(value, n_first);
        if (!first)
                return log_oom();
        if (parse_duration(first, &min) < 0 || (colon && parse_duration(second, &max) < 0) ||
            min == 0)
                return options_error(o,
                                     "Option --%s: '%s' is not MIN[:MAX], such as 1s or 1s:5min",
                                     d->name,
                                     value);
        if (min < d->min * USEC_PER_MSEC || MAX(min, max) > d->max * USEC_PER_MSEC)
                return reject(o, d, value);
        options_check_unit(o, first, /* min_usec= */ 100 * USEC_PER_SEC);
        if (colon)
                options_check_unit(o, second, OPTIONS_UNITLESS_USEC);
        else
                max = MAX(min, d->second_default * USEC_PER_MSEC);
        if (max < min)
                return options_error(
                        o, "Option --%s: '%s' has a MAX that is less than MIN", d->name, value);
        s->value = (uint32_t) (min / USEC_PER_MSEC);
        s->second = (uint32_t) (max / USEC_PER_MSEC);
        return 0;
}

int group_setting_parse(const struct options *o,
                        enum drmq_group_key key,
                        const char *value,
                        struct drmq_group_setting *ret) {
        const struct setting_def *d = group_setting_defs + key;
        uint64_t n = 0;
        bool is_on;

        *ret = (struct drmq_group_setting){ .key = key, .value = DRMQ_GROUP_OFF };
        value = value ?: "on"; /* SETTING_BARE */
        if ((d->flags & SETTING_LIMIT) && strcasecmp(value, "none") == 0)
                return 0;
        switch (d->type) {
        case SETTING_RANGE:
                return parse_range(o, d, value, ret);
        case SETTING_RATE:
                return group_rate_parse(d, value, ret) ? 0 : reject(o, d, value);
        case SETTING_DURATION:
                if (options_duration(o, value, &n) < 0)
                        return -EINVAL;
                if (n < d->min * USEC_PER_MSEC || n > d->max * USEC_PER_MSEC)
                        return reject(o, d, value);
                n /= USEC_PER_MSEC;
                break;
        case SETTING_SWITCH:
                if (parse_bool(value, &is_on) < 0)
                        return reject(o, d, value);
                n = is_on ? 1 : DRMQ_GROUP_OFF;
                break;
        default:
                if (!(d->flags & SETTING_LIMIT)) {
                        if (options_uint(o, value, d->min, d->max, &n) < 0)
                                return -EINVAL;
                } else if (parse_uint64_range(value, d->min, d->max, &n) < 0)
                        return reject(o, d, value);
        }
        ret->value = (uint32_t) n;
        return 0;
}

/* ---- Showing ---- */

/* Writes @ms exactly, in the largest unit that divides it. */
static const char *format_ms(char dest[static FORMAT_MAX], uint32_t ms) {
        static const struct {
                uint32_t ms;
                const char *name;
        } units[] = {
                { 86400000, "d" }, { 3600000, "h" }, { 60000, "min" }, { 1000, "s" }, { 1, "ms" }
        };
        size_t i = 0;

        while (ms % units[i].ms != 0)
                i++;
        (void) snprintf(dest, FORMAT_MAX, "%" PRIu32 "%s", ms / units[i].ms, units[i].name);
        return dest;
}

const char *group_setting_format(char dest[static GROUP_SETTING_TEXT_MAX],
                                 const struct drmq_group_setting *s) {
        const struct setting_def *d = group_setting_defs + s->key;
        char first[FORMAT_MAX], second[FORMAT_MAX];

        (void) format_ms(first, s->value);
        (void) format_ms(second, s->second);
        if (d->type == SETTING_SWITCH)
                return s->value == DRMQ_GROUP_OFF ? "off" : "on";
        if ((d->flags & SETTING_LIMIT) && s->value == DRMQ_GROUP_OFF)
                return "none";
        if (d->type == SETTING_DURATION)
                (void) snprintf(dest, GROUP_SETTING_TEXT_MAX, "%.16s", first);
        else if (d->type == SETTING_RANGE)
                (void) snprintf(dest, GROUP_SETTING_TEXT_MAX, "%.16s:%.16s", first, second);
        else if (d->type == SETTING_RATE)
                (void) snprintf(dest,
                                GROUP_SETTING_TEXT_MAX,
                                "%" PRIu32 "/%.16s",
                                s->value,
                                second + (second[0] == '1' && second[1] > '9'));
        else
                (void) snprintf(dest, GROUP_SETTING_TEXT_MAX, "%" PRIu32, s->value);
        return dest;
}

uint32_t group_n_shards(const struct drmq_group_info *infos, size_t n) {
        uint64_t last = 0;

        for (uint32_t n_shards = 0;; n_shards++) {
                uint64_t next = UINT64_MAX;

                for (size_t i = 0; i < n; i++)
                        if (infos[i].shard > last)
                                next = MIN(next, infos[i].shard);
                if (next == UINT64_MAX)
                        return n_shards;
                last = next;
        }
}

int group_explain_throttle(drmq_client *c,
                           const char *group,
                           const char *topic,
                           uint32_t partition,
                           struct drmq_group_why *why,
                           char ret[static GROUP_SETTING_TEXT_MAX]) {
        struct drmq_group_setting settings[DRMQ_GROUP_KEYS];
        char value[GROUP_SETTING_TEXT_MAX], scope[SCOPE_SIZE];
        enum drmq_group_key key;
        int r;

        if (!streq(why->state, "new") && !streq(why->state, "waiting"))
                return 0;
        why->state = streq(why->state, "new") ? "new" : "waiting";
        why->member_name = "";
        r = drmq_group_throttle(c, group, topic, partition, &key);
        if (r <= 0)
                return r;
        (void) scope_format(scope, group, r > 1 ? topic : NULL);
        r = drmq_group_settings(c, scope, settings, ELEMENTSOF(settings));
        if (r < 0 || settings[key].value == 0)
                return r;
        (void) snprintf(ret,
                        GROUP_SETTING_TEXT_MAX,
                        "the %s's %s limit of %.40s",
                        scope_topic(scope) ? "queue" : "group",
                        group_setting_defs[key].name,
                        group_setting_format(value, settings + key));
        return 0;
}
