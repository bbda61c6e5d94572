/* SPDX-License-Identifier: Apache-2.0 */

#include "tests/sim/world/journal-damage.h"

#include <stdlib.h>

#include "log/journal/stamp.h"

static void must(bool condition) {
        if (!condition)
                abort();
}

bool sim_journal_load(struct io *io, const char *path, struct sim_journal *ret) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        uint64_t size, newest = 0;

        if (io_open(io, path, IO_OPEN_READ, &file) < 0)
                return false;
        must(io_file_size(file, &size) >= 0);
        *ret = (struct sim_journal){ malloc((size_t) size), (size_t) size, JOURNAL_RING_POS };
        must(ret->data && io_pread(file, ret->data, ret->n, 0, /* flags= */ 0) == (ssize_t) size);
        for (size_t pos = JOURNAL_RING_POS; pos < ret->n; pos += JOURNAL_BLOCK_BYTES)
                if (memcmp(ret->data + pos + 4, "DRJR", 4) == 0 &&
                    le64_load(ret->data + pos + 8) > newest) {
                        newest = le64_load(ret->data + pos + 8);
                        ret->newest_pos = pos;
                }
        return true;
}

void sim_journal_store(struct io *io, const char *path, const struct sim_journal *j) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        char *dir = strndup(path, (size_t) (strrchr(path, '/') - path));

        (void) io_unlink(io, path);
        must(!j->data || (io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file) >= 0 &&
                          io_pwrite(file, j->data, j->n, 0) >= 0 && io_fdatasync(file) >= 0));
        must(dir && io_sync_dir(io, dir) >= 0);
        free(dir);
}

static void garble(uint8_t *p, size_t n, struct random *random) {
        for (size_t i = 0; i < n; i += 8)
                le64_store(p + i, random_u64(random));
}

static void make_other(uint8_t *p, size_t n) {
        struct journal_header h;

        must(journal_header_decode(p, &h) >= 0);
        h.salt ^= 1;
        journal_header_encode(&h, p);
        journal_header_encode(&h, p + JOURNAL_BLOCK_BYTES);
        journal_stamp_unused(&h, JOURNAL_RING_POS, p + JOURNAL_RING_POS, n - JOURNAL_RING_POS);
}

void sim_journal_damage(struct io *io,
                        const char *path,
                        const struct sim_journal *j,
                        enum sim_journal_damage how,
                        struct random *random) {
        const size_t n_sectors = (j->newest_pos + JOURNAL_BLOCK_BYTES) / LOG_SECTOR_BYTES;
        struct sim_journal copy = *j;
        uint8_t *p = malloc(j->n);

        must(p);
        copy.data = memcpy(p, j->data, j->n);
        switch (how) {
        case SIM_JOURNAL_FLIP:
                p[j->newest_pos + random_below(random, LOG_SECTOR_BYTES)] ^=
                        (uint8_t) (1u << random_below(random, 8));
                break;
        case SIM_JOURNAL_SECTOR:
                garble(p + random_below(random, n_sectors) * LOG_SECTOR_BYTES,
                       LOG_SECTOR_BYTES,
                       random);
                break;
        case SIM_JOURNAL_HEADER:
                garble(p + random_below(random, 2) * JOURNAL_BLOCK_BYTES,
                       JOURNAL_BLOCK_BYTES,
                       random);
                break;
        case SIM_JOURNAL_BLOCK:
                garble(p + j->newest_pos, JOURNAL_BLOCK_BYTES, random);
                break;
        case SIM_JOURNAL_CUT:
                copy.n = (size_t) random_below(random, j->newest_pos + 1);
                break;
        case SIM_JOURNAL_ZEROES:
                memset(p + JOURNAL_RING_POS, 0, j->n - JOURNAL_RING_POS);
                break;
        case SIM_JOURNAL_HEADERS:
                memset(p, 0, JOURNAL_RING_POS);
                break;
        case SIM_JOURNAL_OTHER:
                make_other(p, j->n);
                break;
        default:
                copy.data = NULL;
        }
        sim_journal_store(io, path, &copy);
        free(p);
}
