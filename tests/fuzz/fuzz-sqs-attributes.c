/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the input as the attributes and as the tags of a queue. Accepted input must read back unchanged. */
#include <stdlib.h>

#include "drmq-gateway/sqs/attributes.h"
#include "state/topics/topic-configs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if the lines do not fit. */
static bool store(const struct sqs_change *c, char text[static CONFIG_ALL_MAX + 1]) {
        text[0] = '\0';
        for (size_t i = 0; i < json_array_size(c->lines); i++) {
                const int r =
                        config_text_change(text, json_string_value(json_array_get(c->lines, i)));

                if (r == -E2BIG)
                        return false;
                if (r < 0)
                        abort();
        }
        return true;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
        _cleanup_(sqs_change_done) struct sqs_change attributes = {}, tags = {};
        json_auto_t *given = json_loadb((const char *) data, size, 0, NULL), *back = NULL;
        uint64_t settings[DRMQ_SETTINGS_MAX] = {};
        static char text[CONFIG_ALL_MAX + 1];
        const struct queue_info info = { .settings = settings, .text = text };
        struct sqs_error error;
        const char *name;
        json_t *value;

        if (!json_is_object(given))
                return 0;
        json_object_foreach(given, name, value) {
                if (!json_is_string(value))
                        return 0;
        }

        if (sqs_attributes_parse(given, "", /* is_fifo= */ true, &attributes, &error) >= 0 &&
            store(&attributes, text)) {
                settings[DRMQ_SETTING_RETENTION_MS] = attributes.retention_sec * UINT64_C(1000);
                if (sqs_attributes_differ(&info, &attributes))
                        abort();
        }
        if (sqs_tags_parse(given, "", &tags, &error) >= 0 && store(&tags, text)) {
                back = sqs_tags_json(text);
                if (!json_equal(given, back))
                        abort();
        }
        return 0;
}
