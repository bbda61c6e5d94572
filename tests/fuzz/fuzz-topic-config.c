/* SPDX-License-Identifier: Apache-2.0 */
/* Validates the input as the value of each topic config, and applies it as a change to a config text. */
#include <stdlib.h>

#include "state/topics/topic-config-table.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
        char *input = strndup((const char *) data, size);
        char value[CONFIG_TEXT_MAX + 1], again[CONFIG_TEXT_MAX + 1];
        char text[CONFIG_ALL_MAX + 1] = "a=1\nb=2\n";

        if (!input)
                return 0;
        for (const struct config_def *def = config_defs; def < config_defs + n_config_defs; def++)
                if (config_normalize(def, input, value) &&
                    !(config_normalize(def, value, again) && streq(value, again)))
                        abort();

        if (config_text_change(text, input) >= 0) {
                const bool is_set = strchr(input, '=');

                input[strcspn(input, "=")] = '\0';
                if (!!config_text_find(text, input) != is_set)
                        abort();
        }
        free(input);
        return 0;
}
