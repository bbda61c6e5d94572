/* SPDX-License-Identifier: Apache-2.0 */

/* Any text as the body of a request. The gateway's tree is the one that jansson builds. */

#include "base/macro.h"
#include "drmq-gateway/server/json-tree.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        const char *text = n > 0 ? (const char *) data : "";
        json_auto_t *ours = json_tree_parse(text, n, nullptr);
        json_auto_t *theirs = json_loadb(text, n, JSON_TREE_FLAGS, nullptr);

        assert(theirs ? json_equal(ours, theirs) : !ours);
        return 0;
}
