/* SPDX-License-Identifier: Apache-2.0 */

/*
 * What nodes say of themselves, and rows of raft. The first byte says which.
 * What decodes comes back the same, and a hello gets its verdict.
 */

#include "base/alloc.h"
#include "drmqd/core/peer/peer-internal.h"
#include "drmqd/core/peer/raft-row.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void fuzz_hello(const uint8_t *data, size_t n) {
        struct peer_hello first, second;
        struct byte_writer w;
        size_t before = mem_bytes();

        if (peer_hello_unpack((struct slice){ .data = data, .size = n }, &first) < 0) {
                assert(mem_bytes() == before);
                return;
        }

        byte_writer_init(&w, PEER_HELLO_FRAME_BYTES_MAX - FRAME_PRELUDE_BYTES);
        assert(peer_hello_pack(&first, &w) == 0);
        assert(peer_hello_unpack((struct slice){ .data = w.data, .size = w.size }, &second) == 0);
        assert(first.node_id == second.node_id && first.incarnation == second.incarnation);
        assert(first.lane == second.lane && first.encrypts == second.encrypts);
        assert(streq(first.address, second.address) && streq(first.version, second.version));
        assert(memcmp(first.nonce, second.nonce, sizeof(first.nonce)) == 0);
        byte_writer_done(&w);

        /* Whatever is said, the verdict has words. */
        for (unsigned i = 0; i < 4; i++) {
                const struct peer_knowledge known = { .incarnation = i, .is_removed = i == 3 };
                char text[PEER_REFUSAL_MAX] = "";

                second.cluster_id[0] ^= (uint8_t) (i & 1);
                second.node_id ^= i >> 1;
                assert((peer_judge(&second, &first, &known, text) == DRMQ_ERROR_NONE) ==
                       (text[0] == '\0'));
        }
        assert(mem_bytes() == before);
}

static void fuzz_rows(const uint8_t *data, size_t n) {
        for (; n >= sizeof(struct raft_row);
             data += sizeof(struct raft_row), n -= sizeof(struct raft_row)) {
                struct raft_message m;
                struct raft_row row;

                if (raft_row_decode((const struct raft_row *) data, &m) < 0)
                        continue;
                raft_row_encode(&m, &row);
                assert(memcmp(&row, data, sizeof(row)) == 0);
        }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        if (n < 1)
                return 0;

        if (data[0] & 1)
                fuzz_rows(data + 1, n - 1);
        else
                fuzz_hello(data + 1, n - 1);
        return 0;
}
