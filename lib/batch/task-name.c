/* SPDX-License-Identifier: Apache-2.0 */
#include "batch/task-name.h"

#include <string.h>

/* Returns the value of the last header with this name, or an empty text if it cannot be a name. */
static struct run_text header_text(const struct record *record, const char *name) {
        struct run_text text = {};
        struct header_iterator it;
        struct record_header h;

        header_iterator_init(&it, record);
        while (header_iterator_next(&it, &h))
                if (h.key_size == strlen(name) && memcmp(h.key, name, h.key_size) == 0)
                        text = (struct run_text){ h.value, h.value_size };
        return text.p && text.n <= RUN_TEXT_MAX && !memchr(text.p, '\0', text.n)
                       ? text
                       : (struct run_text){};
}

struct run_text record_task(const struct record *record) {
        const struct run_text task = header_text(record, TASK_HEADER);

        return task.n > 0 ? task : run_task_of(record->value, record->value_size);
}

struct run_name record_run_name(const struct record *record) {
        struct run_name name = { .task = record_task(record) };

        if (name.task.n == 0) {
                name.task = header_text(record, SCHEDULE_HEADER);
                name.is_schedule = name.task.n > 0;
        }
        return name;
}
