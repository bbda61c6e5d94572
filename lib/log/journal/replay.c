/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/replay.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/crc32c.h"
#include "log/datadir.h"
#include "log/journal/ring.h"

/* Reads what the segment has of the run, and the sector after it. A shortened file reads as zeroes. */
static int load_patch(struct io *io, const char *dir, unsigned flags, struct journal_patch *patch) {
        const struct journal_row *row = &patch->row;
        const uint64_t end = journal_row_end(row);
        _cleanup_(mem_freep) char *shard_dir = datadir_path_of_shard(dir, row->shard);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        uint8_t block[SEGMENT_HEADER_BYTES] = {};
        struct segment_header header;
        int r;

        patch->path = shard_dir ? segment_path(shard_dir, row->first_index, ".log") : NULL;
        r = patch->path ? io_open(io, patch->path, flags, &file) : -ENOMEM;
        if (r >= 0)
                r = journal_read_blocks(file, block, sizeof(block), 0);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        if (segment_header_decode(block, &header) >= 0 && header.salt != row->salt &&
            !BUG(JOURNAL_ANY_FILE))
                return 0; /* the shard was removed and created again */

        patch->sector_bytes = io_sector_size(file);
        patch->n_bytes = (size_t) (end - row->run_pos);
        patch->data = mem_alloc0(patch->n_bytes + IO_SECTOR_BYTES_MAX);
        if (!patch->data)
                return -ENOMEM;
        return journal_read_blocks(
                file, patch->data, patch->n_bytes + IO_SECTOR_BYTES_MAX, row->run_pos);
}

static void
apply_group(struct journal_patch *patch, const struct journal_row *row, const uint8_t *data) {
        const size_t n = row->group_bytes, n_zeroes = (size_t) group_padded_bytes(n) - n;
        uint8_t *p;

        if (!patch->data || row->shard != patch->row.shard || row->salt != patch->row.salt ||
            row->first_index != patch->row.first_index || row->run_pos != patch->row.run_pos ||
            journal_row_end(row) > journal_row_end(&patch->row))
                return;

        p = patch->data + (row->group_pos - row->run_pos);
        patch->differs |= memcmp(p, data, n) != 0 || !bytes_are_zero(p + n, n_zeroes);
        memcpy(p, data, n);
        memset(p + n, 0, n_zeroes);
}

/* Extends the patch by an empty group. Returns false if the log already continues there. */
static bool pad(struct journal_patch *patch) {
        uint8_t *p = patch->data + patch->n_bytes;
        struct segment_footer footer;
        struct group_header g;

        if (segment_footer_decode(p, patch->row.salt, &footer) >= 0)
                return false;
        if (group_header_decode(p, patch->row.salt, &g) < 0) {
                journal_padding_encode(&patch->row, p, LOG_SECTOR_BYTES);
                patch->differs = true;
        } else if (g.last_index >= g.first_index)
                return false;

        patch->n_bytes += LOG_SECTOR_BYTES;
        return true;
}

static bool lacks_last_group(const struct journal_patch *patch) {
        const struct journal_row *row = &patch->row;

        return patch->data &&
               crc32c(0, patch->data + (row->group_pos - row->run_pos), row->group_bytes) !=
                       row->group_checksum;
}

static int make_patches(struct io *io,
                        const char *dir,
                        unsigned flags,
                        const struct journal_ring *ring,
                        struct journal_patches *patches) {
        struct journal_record record;
        struct journal_row row;
        int r;

        patches->items = new0(struct journal_patch, ring->newest.n_rows);
        if (!patches->items)
                return -ENOMEM;
        patches->n = ring->newest.n_rows;
        for (size_t i = 0; i < patches->n; i++) {
                if (!journal_row_decode(&ring->newest, ring->newest_data, i, &row) ||
                    journal_row_end(&row) - row.run_pos > ring->n) {
                        patches->damage = "has an invalid record";
                        return -EBADMSG;
                }
                patches->items[i].row = row;
                r = load_patch(io, dir, flags, patches->items + i);
                if (r < 0)
                        return r;
        }

        for (const uint8_t *p = NULL; (p = journal_ring_next(ring, p, &record));)
                for (size_t i = 0; i < record.n_rows; i++)
                        if (journal_row_decode(&record, p, i, &row) && row.data_pos > 0)
                                for (size_t k = 0; k < patches->n; k++)
                                        apply_group(patches->items + k, &row, p + row.data_pos);

        for (size_t i = 0; i < patches->n; i++)
                if (lacks_last_group(patches->items + i) && !BUG(JOURNAL_HIDE_LOSS))
                        (void) pad(patches->items + i);
        return 0;
}

/* After a failed sync, the page cache can show bytes that the disk does not have. */
static unsigned from_disk(unsigned flags) {
        return BUG(JOURNAL_TRUST_CACHE) ? flags : flags | IO_OPEN_DIRECT;
}

static int read_patches(struct io *io,
                        const char *dir,
                        uint16_t mark,
                        unsigned flags,
                        struct journal_patches *patches) {
        _cleanup_(journal_ring_done) struct journal_ring ring = {};
        const int r = journal_ring_read(io, dir, mark, from_disk(flags), &ring);

        patches->damage = ring.damage;
        patches->checksum = ring.checksum;
        return (ring.newest.n_rows > 0 ? make_patches(io, dir, flags, &ring, patches) : 0) ?: r;
}

void journal_patches_done(struct journal_patches *patches) {
        for (size_t i = 0; i < patches->n; i++) {
                mem_free(patches->items[i].path);
                mem_free(patches->items[i].data);
        }
        mem_free(patches->items);
        *patches = (struct journal_patches){};
}

int journal_read(struct io *io, const char *dir, uint16_t mark, struct journal_patches *patches) {
        return read_patches(io, dir, mark, IO_OPEN_READ, patches);
}

static int write_patch(struct io *io, struct journal_patch *patch) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        while ((patch->row.run_pos + patch->n_bytes) % patch->sector_bytes != 0)
                if (!pad(patch))
                        break;

        r = io_open(io, patch->path, IO_OPEN_WRITE, &file);
        if (r >= 0 && patch->differs)
                r = io_pwrite(file, patch->data, patch->n_bytes, patch->row.run_pos);
        return r < 0 ? r : io_fdatasync(file);
}

int journal_replay(struct io *io, const char *dir, uint16_t mark, const char **ret_damage) {
        _cleanup_(journal_patches_done) struct journal_patches patches = {};
        int r;

        r = read_patches(io, dir, mark, from_disk(IO_OPEN_READ | IO_OPEN_WRITE), &patches);
        *ret_damage = patches.damage;
        for (size_t i = 0; r >= 0 && i < patches.n; i++)
                if (patches.items[i].data)
                        r = write_patch(io, patches.items + i);
        return r;
}
