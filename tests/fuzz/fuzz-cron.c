/* SPDX-License-Identifier: Apache-2.0 */

/* A cron expression and, after a NUL, a zone file. Occurrences must come in order. */

#include "base/alloc.h"
#include "base/text/cron.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        char text[CRON_TEXT_MAX + 10] = {}, error[CRON_ERROR_MAX];
        _cleanup_(mem_freep) struct zone *z = NULL;
        int64_t time = 1800000000;
        struct cron c;
        size_t length;

        if (n > 0)
                memcpy(text, data, MIN(n, sizeof(text) - 1));
        length = strlen(text);
        if (zone_name_is_valid(text))
                assert(text[0] != '/' && !strchr(text, '.'));
        if (length < n)
                (void) zone_decode(data + length + 1, n - length - 1, &z);
        if (!cron_parse(text, &c, error)) {
                assert(error[0]);
                return 0;
        }
        for (unsigned i = 0; i < 5; i++) {
                const int64_t next = cron_next(&c, z, time);

                assert(next > time);
                assert(z || next != CRON_NEVER);
                if (next == CRON_NEVER)
                        break;
                time = next;
        }
        return 0;
}
