/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-send/misnamed.h"

#include <ctype.h>
#include <stdio.h>

/* No option or field has a name that is nearly as long. */
constexpr size_t NAME_BYTES_MAX = 64;

/* The options whose field has another name. */
static const struct {
        const char *option, *field;
} renamed[] = {
        { "at", "deliver_at_ms" }, { "delay", "delay_ms" },       { "header", "headers" },
        { "id", "dedup_id" },      { "max-wait", "max_wait_ms" }, { "ttl", "ttl_ms" },
};

static bool is_alike(const char *a, const char *b) {
        for (;; a++, b++) {
                while (*a == '-' || *a == '_')
                        a++;
                while (*b == '-' || *b == '_')
                        b++;
                if (!*a || tolower((unsigned char) *a) != *b)
                        return !*a && !*b;
        }
}

/* Returns the field of a message that @name stands for, or nullptr. */
static const char *field_like(const char *name) {
        const char *field;

        for (size_t i = 0; i < ELEMENTSOF(renamed); i++)
                if (is_alike(name, renamed[i].option))
                        return renamed[i].field;
        for (size_t i = 0; (field = json_message_field(i)); i++)
                if (is_alike(name, field))
                        break;
        return field;
}

/* Writes an error message to @why and returns true if @name resembles a field or an option. Such a
 * name is safe to print, because it has only letters, hyphens and underscores. */
static bool
explain(const char *name, const struct program *program, char why[static MISNAMED_TEXT_MAX]) {
        const char *field = field_like(name);
        /* HTTP and the outbox use the name dedup_until for the option --until-finished. */
        const char *option = is_alike(name, "dedup_until") ? "until-finished" : name;

        if (field && !streq(name, field))
                return snprintf(
                               why,
                               MISNAMED_TEXT_MAX,
                               "\"%s\" would be ignored. Use the field \"%s\", or omit --json to send whole lines",
                               name,
                               field) > 0;
        for (size_t i = 0; !field && i < program->n_options; i++)
                if (is_alike(option, program->options[i].name))
                        return snprintf(
                                       why,
                                       MISNAMED_TEXT_MAX,
                                       "\"%s\" would be ignored. Remove it and give the option --%s, or omit --json to send whole lines",
                                       name,
                                       program->options[i].name) > 0;
        return false;
}

bool misnamed_find(struct json_text object,
                   const struct json_message *m,
                   const struct program *program,
                   char ret_why[static MISNAMED_TEXT_MAX]) {
        struct json_text key, value;

        while (json_text_next_field(&object, &key, &value)) {
                char name[NAME_BYTES_MAX + 1] = {};

                if (key.n > NAME_BYTES_MAX || json_text_is(value, "null") ||
                    json_text_decode(key, name) < 0)
                        continue;
                if (!m->id && !json_text_is(value, "false") &&
                    (streq(name, "replace") || streq(name, "max_wait_ms")))
                        return snprintf(ret_why,
                                        MISNAMED_TEXT_MAX,
                                        "\"%s\" needs the field \"dedup_id\"",
                                        name) > 0;
                if (explain(name, program, ret_why))
                        return true;
        }
        return false;
}
