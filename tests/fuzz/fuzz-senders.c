/* SPDX-License-Identifier: Apache-2.0 */

/* Any bytes as the header Drmq-Other-Senders. A valid list is written back unchanged. */

#include "base/alloc.h"
#include "base/text/senders.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text =
                mem_asprintf("%.*s", (int) n, n > 0 ? (const char *) data : "");
        char written[SENDERS_MAX * SENDER_TEXT_SIZE] = "", *end = written;
        struct senders list;

        if (!text || !senders_parse(text, &list))
                return 0;
        for (size_t i = 0; i < list.n; i++) {
                if (i > 0)
                        *end++ = ',';
                end += strlen(sender_format(end, list.names[i]));
        }
        assert(streq(text, written));
        return 0;
}
