/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Whatever a pack or a manifest contains, opening it ends, and a read returns dense, intact batches.
 *
 * The first byte of the input selects: bit 0 a manifest instead of a pack; bit 1 correct the checksums, so
 * that they do not keep the fuzzer out. The file follows.
 */

#include "base/crc32c.h"
#include "batch/batch.h"
#include "log/read/store-read.h"
#include "tests/fuzz/memory-file.h"

#define SHARD 1u
#define PACK_NAME "00000000000000000001.pack"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void fix_pack(uint8_t *p, size_t n) {
        uint8_t *trailer = p + n - PACK_TRAILER_BYTES;
        const uint64_t n_extent_bytes = (uint64_t) le32_load(trailer + 72) * PACK_EXTENT_BYTES;
        uint64_t pos = le32_load(trailer + 64);

        for (uint32_t i = 0; i < le32_load(trailer + 68) && pos + PACK_ROW_BYTES <= n;
             i++, pos += PACK_ROW_BYTES) {
                uint8_t seed[12];

                le64_store(seed, 1);
                le32_store(seed + 8, i);
                le32_store(p + pos,
                           crc32c(crc32c(0, seed, sizeof(seed)), p + pos + 4, PACK_ROW_BYTES - 4));
        }
        if (n_extent_bytes <= n - PACK_TRAILER_BYTES)
                le32_store(trailer + 12, crc32c(0, trailer - n_extent_bytes, n_extent_bytes));
        le64_store(trailer + 24, 1);
        le32_store(trailer, crc32c(0, trailer + 4, PACK_TRAILER_BYTES - 4));
}

static void read_store(struct io *io, const struct store *s, uint64_t id, uint64_t key) {
        for (enum pack_key what = PACK_KEY_OFFSET; what <= PACK_KEY_TIMESTAMP; what++) {
                _cleanup_(read_result_done) struct read_result result = { 0 };
                const struct store_query q = { .partition_id = id,
                                               .what = what,
                                               .key = key,
                                               .limit_offset = UINT64_MAX,
                                               .max_bytes = 4096 };
                const int r = store_read(io, s, &q, &result);
                uint64_t next = key;

                assert(r >= 0 || r == -EBADMSG || (r == -EREMOTE && store_query_is_evicted(s, &q)));
                for (size_t i = 0; i < result.n_slices; i++) {
                        const struct slice *batch = &result.slices[i].batch;
                        struct batch_view v;

                        assert(batch_view_init(batch->data, batch->size, &v) == 0);
                        assert(batch_verify(&v) == 0);
                        assert(what != PACK_KEY_OFFSET ||
                               ((uint64_t) v.base_offset <= next &&
                                (uint64_t) batch_next_offset(&v) > next));
                        next = (uint64_t) batch_next_offset(&v);
                }
        }
}

static void look_at_pack(struct io *io) {
        _cleanup_(store_unrefp) struct store *s = NULL;
        _cleanup_(pack_unrefp) struct pack *p = NULL;
        struct pack_info info;

        if (pack_read_info(io, ".", SHARD, 1, &info) < 0)
                return;
        assert(pack_open(io, ".", SHARD, &info, &p) == 0);
        assert(store_open(io, ".", SHARD, &s) == 0 && s->is_lost);
        s->last_index = UINT64_MAX;
        assert(store_replace(s, 0, 0, p) == 0);

        for (size_t i = 0; i < MIN(p->n_extents, (size_t) 8); i++) {
                const struct pack_extent *e = p->extents + i;
                struct store_partition *partition;

                assert(store_get_partition(s, e->partition_id, &partition) == 0);
                partition->next_offset = e->next_offset;
                read_store(io, s, e->partition_id, 0);
                read_store(io, s, e->partition_id, e->first_offset / 2 + e->next_offset / 2);
        }
}

static void look_at_manifest(struct io *io) {
        _cleanup_(store_unrefp) struct store *s = NULL;
        const int r = store_open(io, ".", SHARD, &s);

        assert(r == 0 || r == -EPROTONOSUPPORT);
        for (size_t i = 0; r == 0 && i < MIN(s->n_partitions, (size_t) 8); i++)
                read_store(io, s, s->partitions[i].id, 0);
}

/* As drmq-snapshot decodes what follows the batches. */
static void look_at_rows(const uint8_t *p, size_t n) {
        _cleanup_(mem_freep) struct pack_row *rows = NULL;
        struct pack_info info;

        if (pack_decode_rows(p, n, SHARD, 1, &info, &rows) < 0)
                return;
        for (uint32_t i = 0; i < info.n_rows; i++)
                assert((uint64_t) rows[i].pos + rows[i].n_bytes <= info.data_bytes);
}

static int stat_file(struct io *io, const char *path, struct io_stat *ret) {
        const struct memory_io *m = CONTAINER_OF(io, struct memory_io, io);

        *ret = (struct io_stat){ .size_bytes = m->n };
        return strstr(path, m->name) ? 0 : -ENOENT;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        struct io_ops ops = memory_ops;
        struct memory_io m;

        if (n <= PACK_TRAILER_BYTES)
                return 0;
        bytes = mem_dup(data + 1, --n);
        assert(bytes);
        if (data[0] % 4 == 2)
                fix_pack(bytes, n);
        if (data[0] % 4 == 3)
                le32_store(bytes, crc32c(0, bytes + 4, n / 2 - 4));

        if (data[0] % 2 == 0) {
                const size_t skip = MIN((size_t) le32_load(bytes + n - PACK_TRAILER_BYTES + 64), n);

                look_at_rows(bytes + skip, n - skip);
        }

        m = memory_io(data[0] % 2 ? STORE_MANIFEST_NAME : PACK_NAME, bytes, n);
        ops.stat = stat_file;
        m.io.ops = &ops;
        if (data[0] % 2)
                look_at_manifest(&m.io);
        else
                look_at_pack(&m.io);
        return 0;
}
