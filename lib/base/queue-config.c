/* SPDX-License-Identifier: Apache-2.0 */
#include "base/queue-config.h"

#include <string.h>

#include "base/text/parse.h"

const char *config_text_find(const char *text, const char *name) {
        const size_t n = strlen(name);

        for (; text && text[0]; text = strchr(text, '\n') + 1)
                if (strncmp(text, name, n) == 0 && text[n] == '=')
                        return text + n + 1;
        return NULL;
}

bool queue_config_string(const char *text, const char *name, char *dest, size_t size) {
        const char *value = config_text_find(text, name);
        const size_t n = value ? strcspn(value, "\n") : size;

        dest[0] = '\0';
        if (!value || n >= size)
                return false;
        memcpy(dest, value, n);
        dest[n] = '\0';
        return true;
}

uint64_t queue_config_number(const char *text, const char *name, uint64_t fallback) {
        char value[sizeof("18446744073709551615")];
        uint64_t number;

        return queue_config_string(text, name, value, sizeof(value)) &&
                               parse_uint64(value, &number) >= 0
                       ? number
                       : fallback;
}

enum queue_state queue_state_of(const char *text) {
        const uint64_t state = queue_config_number(text, QUEUE_STATE, QUEUE_UNMARKED);

        return state <= QUEUE_DELETED ? (enum queue_state) state : QUEUE_UNMARKED;
}

bool queue_is_active(const char *text) {
        const enum queue_state state = queue_state_of(text);

        return state == QUEUE_CREATED || state == QUEUE_ADOPTED;
}

size_t queue_tags_offset(const char *text) {
        size_t n = 0;

        while (text && text[n] &&
               strncmp(text + n, QUEUE_TAG_PREFIX, strlen(QUEUE_TAG_PREFIX)) != 0)
                n += strcspn(text + n, "\n") + 1;
        return n;
}

bool queue_name_is_fifo(const char *name) {
        const char *dot = strrchr(name, '.');

        return dot && streq(dot, ".fifo");
}
