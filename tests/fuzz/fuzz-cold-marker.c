/* SPDX-License-Identifier: Apache-2.0 */

/* A marker that is accepted lists each of its ids exactly as the text has it. The names and the
 * headers of catalogs come from the bucket too. */

#include <stdlib.h>

#include "base/text/format.h"
#include "catalog/catalog.h"
#include "log/checkpoint.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        struct cold_marker m;
        char id[FORMAT_MAX], name[IO_BUCKET_KEY_MAX] = "";
        struct checkpoint c;
        uint64_t generation;

        if (n > 0)
                memcpy(name, data, MIN(n, sizeof(name) - 1));
        if (catalog_name_parse(name, &generation) && strlen(name) >= COLD_KEY_MAX / 2)
                abort();
        if (checkpoint_parse((uint8_t *) data, n, 1, &c) >= 0 && c.body + c.body_bytes != data + n)
                abort();

        if (cold_marker_parse((const char *) data, n, &m) < 0)
                return 0;
        if (m.n_ids == 0 || m.n_ids > COLD_MARKER_IDS_MAX)
                abort();
        for (size_t i = 0; i < m.n_ids; i++)
                if (memcmp(data + n - (m.n_ids - i) * 33, format_id128(id, m.ids[i]), 32) != 0)
                        abort();
        return 0;
}
