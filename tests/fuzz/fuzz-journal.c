/* SPDX-License-Identifier: Apache-2.0 */

/* Replays arbitrary records of the commit journal onto a segment, which must not shrink. Each 256 bytes
 * of the input begin one block of the ring, and get a valid checksum if their lengths allow it. Each
 * input is tried in both formats. What follows the records overwrites a part of the ring. */

#include "base/alloc.h"
#include "log/journal/replay.h"
#include "log/journal/stamp.h"
#include "tests/sim/world/disk.h"

#define PIECE_BYTES ((size_t) 256)
#define N_BLOCKS 4u
#define SEGMENT_BYTES 32768u
#define SALT 1u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

static void replay(enum journal_format format, const uint8_t *data, size_t n) {
        static uint8_t file[JOURNAL_RING_POS + JOURNAL_BYTES_MIN +
                            JOURNAL_BYTES_MIN / JOURNAL_RECORD_PART];
        const struct journal_header h = { format, SALT, JOURNAL_BYTES_MIN };
        _cleanup_(sim_disk_freep) struct sim_disk *disk = NULL;
        _cleanup_(io_file_unrefp) struct io_file *journal = NULL, *segment = NULL;
        const char *damage;
        uint64_t size = 0;
        struct io *io;
        int r;

        memset(file, 0, sizeof(file));
        journal_header_encode(&h, file);
        if (format == JOURNAL_FORMAT_STAMPED)
                journal_stamp_unused(&h,
                                     JOURNAL_RING_POS,
                                     file + JOURNAL_RING_POS,
                                     sizeof(file) - JOURNAL_RING_POS);
        for (size_t i = 0; i < N_BLOCKS && i * PIECE_BYTES < n; i++) {
                uint8_t *block = file + JOURNAL_RING_POS + i * JOURNAL_BLOCK_BYTES;
                uint8_t p[JOURNAL_BLOCK_BYTES] = {};
                struct journal_record record;

                memcpy(p, data + i * PIECE_BYTES, MIN(PIECE_BYTES, n - i * PIECE_BYTES));
                record =
                        (struct journal_record){ p[9] * JOURNAL_BYTES_MIN + i * JOURNAL_BLOCK_BYTES,
                                                 le32_load(p + 16),
                                                 le32_load(p + 20) };
                if (record.rows_pos >= JOURNAL_RECORD_HEADER_BYTES &&
                    record.rows_pos + record.n_rows * JOURNAL_ROW_BYTES <= JOURNAL_BLOCK_BYTES)
                        journal_record_encode(&record, SALT, p);
                if (format == JOURNAL_FORMAT_STAMPED)
                        journal_stamp(
                                &h, record.sequence, p, journal_stamped_capacity(sizeof(p)), block);
                else
                        memcpy(block, p, sizeof(p));
        }
        if (n > N_BLOCKS * PIECE_BYTES + 1)
                memcpy(file + JOURNAL_RING_POS + (size_t) data[n - 1] * 64,
                       data + N_BLOCKS * PIECE_BYTES,
                       MIN(n - N_BLOCKS * PIECE_BYTES - 1, JOURNAL_BLOCK_BYTES));

        if (sim_disk_new(1, &disk) < 0)
                return;
        sim_disk_set_large_sectors(disk, /* destroys= */ false);
        io = sim_disk_io(disk);
        r = io_mkdir(io, "d") ?: io_mkdir(io, "d/shard-1")
            ?: segment_make_file(io, "d/shard-1/00000000000000000001.log", SEGMENT_BYTES, &segment)
            ?: io_open(io, "d/journal", IO_OPEN_WRITE | IO_OPEN_CREATE, &journal)
            ?: io_pwrite(journal, file, sizeof(file), 0);
        assert(r == 0);

        sim_disk_set_capacity(disk, sim_disk_used_bytes(disk) + SEGMENT_BYTES);
        r = journal_replay(io, "d", /* mark= */ 0, &damage);
        assert(r == 0 || r == -EBADMSG || r == -ENOSPC);
        r = io_file_size(segment, &size);
        assert(r == 0 && size >= SEGMENT_BYTES);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n) {
        replay(JOURNAL_FORMAT_PLAIN, data, n);
        replay(JOURNAL_FORMAT_STAMPED, data, n);
        return 0;
}
