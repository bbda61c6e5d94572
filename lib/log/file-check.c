/* SPDX-License-Identifier: Apache-2.0 */
#include "log/file-check.h"

#include "base/alloc.h"
#include "base/crc32c.h"
#include "log/checkpoint.h"
#include "log/shard-log-internal.h"

/* The checks of all shards share one thread. */
#define CHECK_QUEUE (UINT64_MAX - 1)
#define STEP_BYTES (UINT64_C(2) << 20)
#define WINDOW_BYTES ((size_t) 1 << 20)
/* A step makes no more reads of a pack, however small they are. */
#define STEP_READS_MAX 256u
#define BLOCK_BYTES 4096u
#define ENTRY_ALIGN_BYTES 8u
#define OPEN_TO_FIX (IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_DIRECT)
#define READ_ATTEMPTS 3u
#define SMALL_FILE_BYTES_MAX (UINT64_C(1) << 30)

static_assert(NODE_COPY_BYTES == BLOCK_BYTES, "check_copies() reads both files");
static_assert(HARDSTATE_COPY_BYTES == BLOCK_BYTES, "check_copies() reads both files");

struct file_check {
        struct io direct; /* opens files with IO_OPEN_DIRECT */
        struct io *io;
        enum file_kind kind;
        uint64_t shard;
        char *dir;
        struct file_report report;
        struct io_file *file;
        uint8_t *window;
        size_t n_window_allocated, window_bytes;
        uint64_t window_pos;

        const struct datadir *datadir;
        struct hardstate hardstate;
        uint8_t block[BLOCK_BYTES]; /* what the file's first block should be */
        uint64_t checkpoint_index;

        struct segment *segment;
        struct segment seen; /* its fields when the check began */
        uint64_t pos, next_index;
        struct entry_room room;

        struct pack_cursor cursor;
        size_t next_extent;
        bool is_in_extent, has_checked_table;
};

void message_ranges_add(struct message_ranges *r, struct message_range range) {
        struct message_range *last = r->n > 0 ? r->all + r->n - 1 : NULL;

        if (last && last->partition_id == range.partition_id && last->end == range.first)
                last->end = range.end;
        else if (r->n < FILE_CHECK_RANGES_MAX)
                r->all[r->n++] = range;
        else
                r->has_more = true;
}

/* ---- Reading past the page cache ---- */

static struct io *base_of(struct io *direct) {
        return CONTAINER_OF(direct, struct file_check, direct)->io;
}

static int direct_open(struct io *io, const char *path, unsigned flags, struct io_file **ret) {
        return io_open(base_of(io), path, flags | IO_OPEN_DIRECT, ret);
}

static int direct_stat(struct io *io, const char *path, struct io_stat *ret) {
        return io_stat(base_of(io), path, ret);
}

/* io_open() has tied the file to the wrapper. Its first use returns it to the underlying struct io. */
static struct io_file *unwrap(struct io_file *f) {
        f->io = base_of(f->io);
        return f;
}

static ssize_t direct_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags) {
        return io_pread(unwrap(f), p, n, pos, flags);
}

static int direct_size(struct io_file *f, uint64_t *ret) {
        return io_file_size(unwrap(f), ret);
}

static void direct_close(struct io_file *f) {
        unwrap(f)->io->ops->close(f);
}

/* Enough for the readers of packs and checkpoints. */
static const struct io_ops direct_ops = {
        .open = direct_open,
        .close = direct_close,
        .pread = direct_pread,
        .size = direct_size,
        .stat = direct_stat,
};

static ssize_t read_block(struct io_file *f, uint8_t *p, size_t n, uint64_t pos) {
        ssize_t k = -EIO;

        for (unsigned i = 0; i < READ_ATTEMPTS && k == -EIO; i++)
                k = io_pread(f, p, n, pos, /* flags= */ 0);
        return k;
}

/* Blocks that are unreadable or missing are returned as zeroes, which no checksum accepts. */
static int
read_or_zero(struct file_check *c, struct io_file *f, uint8_t *p, size_t n, uint64_t pos) {
        ssize_t k = io_pread(f, p, n, pos, /* flags= */ 0);

        c->report.n_bytes_read += n;
        if (k >= 0)
                memset(p + k, 0, n - (size_t) k);
        if (k != -EIO)
                return (int) MIN(k, (ssize_t) 0);

        for (size_t at = 0, m; at < n; at += m) {
                m = MIN(n - at, BLOCK_BYTES - (size_t) ((pos + at) % BLOCK_BYTES));
                k = read_block(f, p + at, m, pos + at);
                if (k < 0 && k != -EIO)
                        return (int) k;
                k = MAX(k, (ssize_t) 0);
                memset(p + at + k, 0, m - (size_t) k);
        }
        return 0;
}

/* Borrows @n bytes of c->file until the next call. Reads ahead up to @end_pos. */
static int view(struct file_check *c, uint64_t pos, size_t n, uint64_t end_pos, uint8_t **ret) {
        if (!c->window || pos < c->window_pos || pos + n > c->window_pos + c->window_bytes) {
                const size_t want = MAX(n, (size_t) MIN((uint64_t) WINDOW_BYTES, end_pos - pos));
                int r;

                c->window_bytes = 0;
                if (!grow(c->window, c->n_window_allocated, want))
                        return -ENOMEM;
                r = read_or_zero(c, c->file, c->window, want, pos);
                if (r < 0)
                        return r;
                c->window_pos = pos;
                c->window_bytes = want;
        }
        *ret = c->window + (pos - c->window_pos);
        return 0;
}

/* Return: 0 and new memory; -ENOENT; -EBADMSG it is empty or too large; …. */
static int read_file(struct file_check *c, const char *path, uint8_t **ret, size_t *ret_n) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        uint64_t n;
        int r;

        r = io_open(c->io, path, IO_OPEN_READ | IO_OPEN_DIRECT, &file);
        if (r >= 0)
                r = io_file_size(file, &n);
        if (r < 0)
                return r;
        if (n == 0 || n > SMALL_FILE_BYTES_MAX)
                return -EBADMSG;

        *ret = mem_alloc(n);
        *ret_n = n;
        return *ret ? read_or_zero(c, file, *ret, n, 0) : -ENOMEM;
}

/* Writes whole sectors. If the disk rejects them, the file stays corrupt. */
static int fix(struct file_check *c, const uint8_t *p, size_t n, uint64_t pos) {
        if (io_pwrite(c->file, p, n, pos) < 0) {
                c->report.is_corrupt = true;
                return 0;
        }
        c->report.n_fixed++;
        return io_fdatasync(c->file) < 0 ? -EIO : 0;
}

/* ---- Small files ---- */

/* Such a copy begins with the checksum of its other bytes. */
static bool copy_is_intact(const uint8_t *p, size_t n) {
        return n > 4 && le32_load(p) == crc32c(0, p + 4, n - 4);
}

static int check_copies(struct file_check *c) {
        const size_t n = (size_t) 2 * BLOCK_BYTES;
        bool is_intact[2];
        uint8_t *p;
        int r;

        r = io_open(c->io, c->report.path, OPEN_TO_FIX, &c->file);
        c->report.is_corrupt = r == -ENOENT;
        if (r >= 0)
                r = view(c, 0, n, n, &p);
        if (r < 0)
                return r == -ENOENT ? 0 : r;

        /* Only a job of DATADIR_QUEUE knows whether the journal's mark is set. */
        if (c->kind == FILE_NODE)
                datadir_encode_node(c->datadir, c->block);
        is_intact[0] = copy_is_intact(p, BLOCK_BYTES);
        is_intact[1] = copy_is_intact(p + BLOCK_BYTES, BLOCK_BYTES);
        if (!is_intact[0] && !is_intact[1] && c->kind == FILE_HARDSTATE) {
                c->report.n_fixed++;
                return hardstate_write(c->file, &c->hardstate);
        }
        for (size_t i = 0; i < 2 && r >= 0; i++)
                if (!is_intact[i])
                        r = fix(c,
                                is_intact[1 - i] ? p + (1 - i) * BLOCK_BYTES : c->block,
                                BLOCK_BYTES,
                                i * BLOCK_BYTES);
        return r;
}

static int check_manifest(struct file_check *c) {
        _cleanup_(mem_freep) uint8_t *p = NULL;
        size_t n = 0;
        const int r = read_file(c, c->report.path, &p, &n);

        if (r < 0 && r != -ENOENT && r != -EBADMSG)
                return r;

        c->report.is_corrupt =
                r < 0 || !copy_is_intact(p, n / 2) || memcmp(p, p + n / 2, n / 2) != 0;
        return 0;
}

static int check_checkpoint(struct file_check *c, uint64_t index) {
        _cleanup_(mem_freep) char *path = checkpoint_path(c->dir, index);
        struct file_report *report = &c->report;
        struct checkpoint checkpoint = { 0 };
        int r = -EBADMSG;

        if (!path)
                return -ENOMEM;
        for (unsigned i = 0; i < READ_ATTEMPTS && r == -EBADMSG; i++)
                r = checkpoint_read(&c->direct, path, c->shard, index, &checkpoint);
        report->n_bytes_read += checkpoint.body_bytes;
        checkpoint_done(&checkpoint);

        if (r >= 0) {
                report->good_checkpoints[1] = report->good_checkpoints[0];
                report->good_checkpoints[0] = index;
        } else if (r == -EBADMSG || (r == -ENOENT && index == c->checkpoint_index)) {
                memmove(report->bad_checkpoints + 1,
                        report->bad_checkpoints,
                        sizeof(report->bad_checkpoints) - sizeof(uint64_t));
                report->bad_checkpoints[0] = index;
                report->is_corrupt = true;
                mem_free(report->path);
                report->path = TAKE_PTR(path);
        } else if (r != -ENOENT)
                return r;
        return 0;
}

static int check_checkpoints(struct file_check *c) {
        bool lacks_newest = c->checkpoint_index > 0;
        char **names;
        size_t n;
        int r;

        r = io_list(c->io, c->dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                uint64_t index;

                if (checkpoint_name_parse(names[i], &index)) {
                        lacks_newest = lacks_newest && index != c->checkpoint_index;
                        r = check_checkpoint(c, index);
                }
        }
        io_names_free(names, n);
        return r >= 0 && lacks_newest ? check_checkpoint(c, c->checkpoint_index) : r;
}

/* ---- Segments ---- */

static void note_bad_entries(struct file_check *c, uint64_t last_index, bool lacks_structure) {
        struct file_report *report = &c->report;

        if (report->first_bad_index == 0) {
                report->first_bad_index = MIN(c->next_index, last_index);
                report->lacks_structure = lacks_structure;
        }
        report->last_bad_index = last_index;
        report->is_corrupt = true;
}

/* Nothing after this place can be located. Returns 0. */
static int give_up(struct file_check *c) {
        note_bad_entries(c, c->report.last_index, /* lacks_structure= */ true);
        return 0;
}

/* Return: 1 go on; 0 the check has ended. */
static int begin_segment(struct file_check *c) {
        struct segment_header header;
        uint8_t *p;
        int r;

        r = io_open(c->io, c->report.path, OPEN_TO_FIX, &c->file);
        if (r >= 0)
                r = view(c, 0, SEGMENT_HEADER_BYTES, c->seen.end_pos, &p);
        if (r < 0)
                return r == -ENOENT ? give_up(c) : r;

        c->pos = SEGMENT_HEADER_BYTES;
        r = segment_header_decode(p, &header);
        if (r == -EPROTONOSUPPORT)
                return r;
        if (r != -EBADMSG)
                return memcmp(p, c->block, SEGMENT_HEADER_BYTES) == 0 ? 1 : give_up(c);

        r = fix(c, c->block, SEGMENT_HEADER_BYTES, 0);
        return r < 0 ? r : 1;
}

/* For so few bytes, the checksum identifies a single flipped bit. Returns true if it has corrected one. */
static bool correct_group_header(uint8_t *p, uint32_t salt, struct group_header *ret) {
        for (unsigned i = 0; i < GROUP_HEADER_BYTES * 8; i++) {
                p[i / 8] ^= 1U << (i % 8);
                if (group_header_decode(p, salt, ret) >= 0)
                        return true;
                p[i / 8] ^= 1U << (i % 8);
        }
        return false;
}

/* Padding lies within one sector of the group write at @group. */
static int check_padding(struct file_check *c, uint8_t *group, size_t at, size_t end) {
        const size_t sector = at / LOG_SECTOR_BYTES * LOG_SECTOR_BYTES;

        if (at >= end || bytes_are_zero(group + at, end - at))
                return 0;

        memset(group + at, 0, end - at);
        return fix(c, group + sector, LOG_SECTOR_BYTES, c->pos + sector);
}

static int check_entries(struct file_check *c, const struct group_header *g, uint8_t *group) {
        const size_t end = ALIGN_TO((size_t) g->length_bytes, ENTRY_ALIGN_BYTES);
        size_t at = GROUP_HEADER_BYTES;

        for (; c->next_index <= g->last_index; c->next_index++) {
                struct entry e;
                size_t n;
                int r;

                r = entry_decode_into(group + at,
                                      end - at,
                                      c->seen.header.salt,
                                      ENTRY_VERIFY_BATCHES,
                                      &c->room,
                                      &e,
                                      &n);
                if (r == -ENOMEM || r == -EPROTONOSUPPORT)
                        return r;
                if (r < 0 || e.index != c->next_index) {
                        note_bad_entries(c, g->last_index, /* lacks_structure= */ false);
                        return 0;
                }
                r = check_padding(c, group, at + le32_load(group + at + 4), at + n);
                if (r < 0)
                        return r;
                at += n;
        }
        return check_padding(c, group, at, group_padded_bytes(g->length_bytes));
}

/* Return: 1 go on; 0 the check has ended. */
static int check_group(struct file_check *c) {
        const struct segment *s = &c->seen;
        struct group_header g;
        uint8_t *p;
        int r;

        r = view(c, c->pos, LOG_SECTOR_BYTES, s->end_pos, &p);
        if (r < 0)
                return r;
        if (group_header_decode(p, s->header.salt, &g) < 0) {
                if (!correct_group_header(p, s->header.salt, &g))
                        return give_up(c);
                if (g.last_index <= c->report.last_index)
                        r = fix(c, p, LOG_SECTOR_BYTES, c->pos);
                if (r < 0)
                        return r;
        }
        if (g.last_index > c->report.last_index)
                return 0; /* it may still be truncated */
        if (g.first_index != c->next_index || g.length_bytes < GROUP_HEADER_BYTES ||
            g.length_bytes > s->end_pos - c->pos)
                return give_up(c);

        r = view(c, c->pos, group_padded_bytes(g.length_bytes), s->end_pos, &p);
        if (r >= 0)
                r = check_entries(c, &g, p);
        c->pos += group_padded_bytes(g.length_bytes);
        c->next_index = g.last_index + 1;
        return r < 0 ? r : 1;
}

static int check_footer(struct file_check *c) {
        const struct segment *s = &c->seen;
        struct segment_footer footer;
        uint8_t *p;
        int r;

        r = view(c, c->pos, SEGMENT_FOOTER_BYTES, c->pos + SEGMENT_FOOTER_BYTES, &p);
        if (r < 0 || segment_footer_decode(p, s->header.salt, &footer) >= 0)
                return r;
        if (s->footer.pos != c->pos)
                return give_up(c); /* it was corrupt at the start already */

        segment_footer_encode(&s->footer, s->header.salt, p);
        return fix(c, p, SEGMENT_FOOTER_BYTES, c->pos);
}

static int check_index(struct file_check *c) {
        _cleanup_(mem_freep) char *path = segment_path(c->dir, c->seen.header.first_index, ".idx");
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        _cleanup_(index_file_closep) struct index_file *f = NULL;
        size_t n = 0;
        int r;

        r = path ? read_file(c, path, &bytes, &n) : -ENOMEM;
        if (r >= 0 && !index_is_older(&c->seen, bytes, n))
                r = index_file_open_bytes(&c->seen, bytes, n, /* whole= */ true, &f);
        if (r != -EBADMSG)
                return r == -ENOENT ? 0 : r;

        /* A reader builds a missing index, so a failure to rebuild it here does no harm. */
        c->report.n_fixed++;
        if (io_unlink(c->io, path) >= 0 && !c->report.is_corrupt)
                (void) index_rebuild(c->io, &c->seen);
        return 0;
}

static int check_segment(struct file_check *c) {
        const uint64_t end_bytes = c->report.n_bytes_read + STEP_BYTES;
        const struct segment *s = &c->seen;
        int r = c->file ? 1 : begin_segment(c);

        while (r > 0 && c->pos < s->end_pos &&
               (s->is_closed || c->next_index <= c->report.last_index)) {
                if (c->report.n_bytes_read >= end_bytes)
                        return 1;
                r = check_group(c);
        }
        if (r <= 0 || !s->is_closed)
                return MIN(r, 0);

        r = check_footer(c);
        return r < 0 ? r : check_index(c);
}

/* ---- Packs ---- */

static int check_table(struct file_check *c) {
        _cleanup_(pack_unrefp) struct pack *again = NULL;
        const struct pack *p = c->report.pack;
        int r;

        r = pack_open(c->cursor.io, c->dir, c->shard, &p->info, &again);
        if (r < 0)
                return r;

        c->has_checked_table = true;
        c->report.is_corrupt = p->health != PACK_INTACT || again->health != PACK_INTACT;
        return 0;
}

static int check_row(struct file_check *c) {
        const uint8_t *batch;
        struct pack_row row;
        int r;

        r = pack_cursor_next(&c->cursor, &row);
        c->is_in_extent = r > 0;
        if (r > 0)
                r = pack_cursor_batch(&c->cursor, &row, &batch);
        if (r != -EBADMSG)
                return r;

        c->report.is_corrupt = true;
        message_ranges_add(
                &c->report.ranges,
                (struct message_range){ row.partition_id, row.base_offset, row.next_offset });
        return 0;
}

static int check_pack(struct file_check *c) {
        const uint64_t end_bytes = c->cursor.n_bytes_read + STEP_BYTES;
        const struct pack *p = c->report.pack;
        int r = c->has_checked_table ? 0 : check_table(c);

        for (unsigned n_reads = 0; r >= 0 && (c->is_in_extent || c->next_extent < p->n_extents);) {
                const uint64_t n_before = c->cursor.n_bytes_read;

                if (n_before >= end_bytes || n_reads >= STEP_READS_MAX)
                        return 1;
                if (!c->is_in_extent)
                        pack_cursor_begin(&c->cursor, p->extents + c->next_extent++);
                r = check_row(c);
                n_reads += c->cursor.n_bytes_read > n_before;
                c->report.n_bytes_read = c->cursor.n_bytes_read;
        }
        return MIN(r, 0);
}

struct message_range store_hole(const struct store *s, size_t at, uint64_t partition_id) {
        struct message_range hole = { partition_id, 0, store_next_offset(s, partition_id) };
        const struct pack_extent *before = NULL, *after = NULL;

        if (!store_may_have_lost(s, at, partition_id))
                return (struct message_range){ .partition_id = partition_id };

        for (size_t i = at; i > 0 && !before; i--)
                before = pack_extent(s->packs[i - 1], partition_id);
        for (size_t i = at + 1; i < s->n_packs && !after; i++)
                after = pack_extent(s->packs[i], partition_id);
        if (before)
                hole.first = before->next_offset;
        if (after)
                hole.end = after->first_offset;
        hole.first = MAX(hole.first, store_evicted_offset(s, partition_id));
        return hole;
}

/* ---- A check ---- */

/* Return: 1; 0 no file is left. */
static int
choose_data(struct file_check *c, const struct file_check_order *order, const char **ret_path) {
        const struct shard_log *l = order->log;
        const uint64_t settled_index = MIN(l->commit_index, l->durable_index);
        const uint64_t index = MAX(MAX(order->index, l->store->last_index + 1), l->first_index);
        struct file_report *report = &c->report;

        for (size_t i = 0; i < l->store->n_packs; i++) {
                struct pack *p = l->store->packs[i];

                if (p->info.last_index < order->index || p->info.slot.number != order->slot)
                        continue;
                report->pack = pack_ref(p);
                report->first_index = p->info.first_index;
                report->last_index = p->info.last_index;
                c->cursor = (struct pack_cursor){ .io = order->uses_cache ? c->io : &c->direct,
                                                  .pack = p,
                                                  .ahead_bytes = WINDOW_BYTES };
                *ret_path = p->path;
                return 1;
        }
        for (size_t i = 0; i < l->n_segments && order->slot == 0; i++) {
                struct segment *s = l->segments[i];

                report->last_index = MIN(s->last_index, settled_index);
                if (report->last_index < MAX(index, s->header.first_index))
                        continue;
                report->first_index = c->next_index = s->header.first_index;
                c->segment = segment_ref(s);
                c->seen = *s;
                c->seen.marks = NULL;
                c->seen.n_marks = 0;
                c->seen.is_closed = s->is_closed && s->last_index <= settled_index;
                segment_header_encode(&s->header, c->block);
                *ret_path = s->path;
                return 1;
        }
        return 0;
}

int file_check_new(struct io *io, const struct file_check_order *order, struct file_check **ret) {
        _cleanup_(file_check_freep) struct file_check *c = NULL;
        const struct shard_log *l = order->log;
        const char *path = l->config.dir;

        if (l->truncate_is_pending ||
            (order->kind == FILE_HARDSTATE && io_job_is_pending(&l->save.job)))
                return -EAGAIN;
        if (order->kind == FILE_MANIFEST && l->store->sequence == 0)
                return 0;

        c = new0(struct file_check, 1);
        if (!c)
                return -ENOMEM;
        c->direct.ops = &direct_ops;
        c->io = io;
        c->kind = order->kind;
        c->shard = l->config.shard;
        c->hardstate = l->hardstate;
        c->checkpoint_index = order->index;
        c->dir = mem_strdup(l->config.dir);
        if (c->kind == FILE_DATA && choose_data(c, order, &path) == 0)
                return 0;

        if (c->kind == FILE_NODE) {
                c->datadir = order->datadir;
                c->report.path = mem_asprintf("%s/node", datadir_path(order->datadir));
        } else if (c->kind == FILE_HARDSTATE)
                c->report.path = mem_asprintf("%s/hardstate", path);
        else if (c->kind == FILE_MANIFEST)
                c->report.path = mem_asprintf("%s/" STORE_MANIFEST_NAME, path);
        else
                c->report.path = mem_strdup(path);
        if (!c->dir || !c->report.path)
                return -ENOMEM;

        *ret = TAKE_PTR(c);
        return 1;
}

struct file_check *file_check_free(struct file_check *c) {
        if (!c)
                return NULL;

        pack_cursor_done(&c->cursor);
        pack_unref(c->report.pack);
        segment_unref(c->segment);
        entry_room_done(&c->room);
        io_file_unref(c->file);
        mem_free(c->window);
        mem_free(c->report.path);
        mem_free(c->dir);
        return mem_free(c);
}

/* The hard state and the file "node" are checked between their writes. */
void file_check_submit(const struct file_check *c, struct io_job *job) {
        job->queue = c->kind == FILE_HARDSTATE ? c->shard
                     : c->kind == FILE_NODE    ? DATADIR_QUEUE
                                               : CHECK_QUEUE;
        job->n_bytes = STEP_BYTES;
        job->off_loop = true;
        io_submit(c->io, IO_LANE_LOG, job);
}

int file_check_step(struct file_check *c) {
        int r;

        if (c->kind == FILE_DATA)
                r = c->segment ? check_segment(c) : check_pack(c);
        else if (c->kind == FILE_CHECKPOINTS)
                r = check_checkpoints(c);
        else
                r = c->kind == FILE_MANIFEST ? check_manifest(c) : check_copies(c);

        /* Only a check that has written can have had a failed sync. */
        return r == -EIO && c->report.n_fixed == 0 ? -EAGAIN : r;
}

const struct file_report *file_check_report(const struct file_check *c) {
        return &c->report;
}

bool file_check_is_stale(const struct file_check *c, const struct shard_log *log) {
        if (log->truncate_is_pending)
                return true;

        for (size_t i = 0; i < log->n_segments; i++)
                if (log->segments[i] == c->segment)
                        return c->report.last_index < log->first_index;
        for (size_t i = 0; i < log->store->n_packs; i++)
                if (log->store->packs[i] == c->report.pack)
                        return false;
        return c->kind == FILE_DATA;
}
