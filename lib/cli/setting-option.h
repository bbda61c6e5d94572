/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <stdio.h>

#include "base/settings.h"
#include "cli/options.h"

/* Parses the value of a topic's duration into milliseconds; "default" is 0. Return: 0; -EINVAL, logged. */
int setting_parse_age(const struct options *o,
                      const struct setting_def *d,
                      const char *value,
                      uint64_t *ret);

static inline const char *setting_argument(const struct setting_def *d) {
        static const char *const names[] = {
                [SETTING_DURATION] = "TIME", [SETTING_SIZE] = "SIZE",
                [SETTING_COUNT] = "N",       [SETTING_CHOICE] = "TYPE",
                [SETTING_SWITCH] = "on|off", [SETTING_RANGE] = "MIN[:MAX]",
                [SETTING_RATE] = "RATE",
        };

        return d->flags & SETTING_BARE ? "[=on|off]" : names[d->type];
}

/* Returns the option that changes a setting. Its completions are stored in @words, which must outlive it. */
static inline struct verb_option
setting_option(const struct setting_def *d,
               char words[static SETTING_TEXT_MAX],
               int (*parse)(const struct options *o, int key, const char *value)) {
        size_t n = 0;

        for (size_t i = 0; d->choices && d->choices[i]; i++, n = strlen(words))
                (void) snprintf(words + n, SETTING_TEXT_MAX - n, "%s|", d->choices[i]);
        (void) snprintf(words + n,
                        SETTING_TEXT_MAX - n,
                        "%sdefault",
                        d->flags & SETTING_FOREVER                ? "forever|"
                        : d->flags & SETTING_LIMIT && !d->choices ? "none|"
                                                                  : "");
        return (struct verb_option){ d->name, setting_argument(d), d->help,
                                     words,   .parse = parse,      .key = (int) d->key };
}
