/* SPDX-License-Identifier: Apache-2.0 */

/* The ids of a produce request: each one that is accepted encodes to the same bytes. */

#include "proto/id-list.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
        _cleanup_(byte_writer_done) struct byte_writer w = {};
        struct byte_reader b;
        struct listed_id id;
        size_t n = 0;

        byte_reader_init(&b, data, size);
        for (; listed_id_read(&b, &id); n++)
                listed_id_write(&w, &id);
        assert(n <= size / LISTED_ID_BYTES_MIN);
        assert(n == 0 || (w.size <= size && memcmp(w.data, data, w.size) == 0));
        return 0;
}
