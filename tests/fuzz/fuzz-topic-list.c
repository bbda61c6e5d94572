/* SPDX-License-Identifier: Apache-2.0 */

/* For any input, the reader of topic lists ends, returns only valid names, and quotes a rejected line as
 * printable text. */

#include "base/text/parse.h"
#include "cli/topic-list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(topic_list_done) struct topic_list list = {};
        const char *name;
        int r;

        if (n == 0)
                return 0;
        list.file = fmemopen((void *) data, n, "r");
        if (!list.file)
                return 0;

        while ((r = topic_list_next(&list, &name)) > 0)
                assert(topic_name_is_valid(name));
        assert(r == 0 || r == -EBADMSG);
        assert(r < 0 || feof(list.file));
        assert(list.line_number <= n + 1);
        if (r < 0)
                for (; *name; name++)
                        assert(*name >= ' ' && *name <= '~');

        (void) fclose(list.file);
        return 0;
}
