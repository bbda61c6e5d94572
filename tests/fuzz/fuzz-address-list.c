/* SPDX-License-Identifier: Apache-2.0 */

/* Any text as node.address_file. Merging it again changes nothing, and loses no address of any kind. */

#include "base/alloc.h"
#include "base/text/address-list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) char *text =
                mem_asprintf("%.*s", (int) n, n > 0 ? (const char *) data : "");
        _cleanup_(mem_freep) char *once = address_list_merge("", text);
        _cleanup_(mem_freep) char *twice = address_list_merge(once, text);

        assert(streq(once, twice));
        for (enum address_kind kind = ADDRESS_PLAIN; kind <= ADDRESS_GATEWAY; kind++) {
                _cleanup_(mem_freep) char *before = address_list_select("a:1", text, kind);
                _cleanup_(mem_freep) char *after = address_list_select("a:1", once, kind);

                assert(streq(before, after) && !strchr(after, '\n'));
        }
        return 0;
}
