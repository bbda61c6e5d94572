/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One bad entry is written anew. Not here: who has it.
 *
 *  M1  Its place is known before anything is written: it stands where the walk comes to its index, is as
 *      long as what is put there, and is followed by what must follow it.
 *  M2  What shares a sector with it is written as it was read.
 *  M3  An index that was made while the entry could not even be seen does not have it, and would hide it
 *      for good: it goes, and is made anew; that of the newest segment, which is in memory, at once.
 */
#include "log/mend.h"

#include "base/alloc.h"
#include "log/segments/cursor.h"
#include "log/shard-log-internal.h"

struct log_mend {
        struct io_job job;
        struct shard_log *log; /* not for the job */
        const char *dir;       /* the log's: it outlives the job */
        struct segment *
                segment; /* shares: it is read under its name, which may be another file's by now */
        uint64_t from_pos, end_pos;
        uint64_t newest_index; /* the log's last, where that segment is the newest; else 0 */
        struct index_builder *builder; /* of that one, where the index may lack the entry */
        struct slice bytes;
        struct entry_room room;
        struct entry entry; /* in bytes */
        size_t n_bytes;
        void (*on_done)(void *userdata, int r);
        void *userdata;
};

static struct log_mend *mend_free(struct log_mend *m) {
        if (!m)
                return NULL;

        segment_unref(m->segment);
        index_builder_free(m->builder);
        slice_done(&m->bytes);
        entry_room_done(&m->room);
        return mem_free(m);
}
DEFINE_CLEANUP(struct log_mend *, mend_free)

/* Whether the entry that begins at @pos, or the end of all, is what follows. */
static bool is_followed(const struct log_mend *m, const struct segment *s, uint64_t pos) {
        struct segment_cursor c;
        struct entry e;
        uint64_t at;
        int r;

        segment_cursor_init(&c, s, m->end_pos, /* read_flags= */ 0);
        segment_cursor_seek(&c, pos);
        r = segment_cursor_next(&c, ENTRY_VERIFY_HEADER, &e, &at);
        segment_cursor_done(&c);
        return r == 0 || (r > 0 && e.index == m->entry.index + 1);
}

/* M1. Return: 0 its own checksum is right, its batches are bad; 1 it cannot be seen; -EBADMSG its place is
 * not known; -ENOMEM. */
static int find_place(const struct log_mend *m, const struct segment *s, uint64_t *ret) {
        struct segment_cursor c;
        struct entry e;
        size_t n = 0;
        int r;

        segment_cursor_init(&c, s, m->end_pos, /* read_flags= */ 0);
        segment_cursor_seek(&c, m->from_pos);
        do {
                r = segment_cursor_next(&c, ENTRY_VERIFY_HEADER, &e, ret);
                if (r == -EBADMSG && (c.next_index != m->entry.index || c.at_group))
                        r = segment_cursor_resync(&c) < 0 ? -ENOMEM
                                                          : 1; /* something else is bad, too */
                else if (r == -EBADMSG) {
                        *ret = c.pos;
                        r = c.group_end > 0 && m->n_bytes <= c.group_end - c.pos &&
                                            is_followed(m, s, c.pos + m->n_bytes)
                                    ? 1
                                    : -EBADMSG;
                        break;
                } else if (r > 0 && e.index >= m->entry.index) {
                        r = e.index == m->entry.index && e.term == m->entry.term &&
                                            entry_size(&e, &n) >= 0 && n == m->n_bytes
                                    ? 0
                                    : -EBADMSG;
                        break;
                } else if (r == 0)
                        r = -EBADMSG; /* the end */
        } while (r > 0);
        segment_cursor_done(&c);
        return r;
}

/* M2. What it fills wholly is not read: it may be what the disk cannot give any more. */
static int put(const struct log_mend *m, const struct segment *s, uint64_t pos) {
        const uint64_t begin = pos / LOG_SECTOR_BYTES * LOG_SECTOR_BYTES;
        const size_t n = (size_t) (ALIGN_TO(pos + m->n_bytes, LOG_SECTOR_BYTES) - begin);
        const size_t edges[] = { 0, n - LOG_SECTOR_BYTES };
        _cleanup_(buf_unrefp) struct buf *b = buf_new(n);

        if (!b)
                return -ENOMEM;
        for (unsigned i = 0; i < ELEMENTSOF(edges); i++)
                if (io_pread(s->file,
                             b->data + edges[i],
                             LOG_SECTOR_BYTES,
                             begin + edges[i],
                             /* flags= */ 0) != (ssize_t) LOG_SECTOR_BYTES)
                        return -EBADMSG;

        entry_encode(&m->entry, s->header.salt, b->data + (pos - begin));
        if (io_pwrite(s->file, b->data, n, begin) < 0)
                return -EBADMSG;
        return io_fdatasync(s->file);
}

/* M3 */
static int forget_index(const struct log_mend *m, struct io *io) {
        _cleanup_(mem_freep) char *path =
                segment_path(m->dir, m->segment->header.first_index, ".idx");
        int r;

        if (!path)
                return -ENOMEM;
        r = io_unlink(io, path);
        return r == -ENOENT ? 0 : r < 0 ? -EBADMSG : io_sync_dir(io, m->dir);
}

static int mend_run(struct io_job *job) {
        struct log_mend *m = CONTAINER_OF(job, struct log_mend, job);
        const struct segment_header *h = &m->segment->header;
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        uint64_t pos;
        int r;

        r = segment_open(
                job->io, m->dir, h->shard, h->first_index, IO_OPEN_READ | IO_OPEN_WRITE, &s);
        if (r < 0)
                return r == -ENOMEM ? r : -EBADMSG;
        if (s->header.salt != h->salt || s->header.generation != h->generation)
                return -EBADMSG;
        r = find_place(m, s, &pos);
        if (r <= 0)
                return r < 0 ? r : put(m, s, pos);

        /* Before, for a crash comes when it likes; and behind it, for a reader may have made one meanwhile. */
        r = forget_index(m, job->io);
        if (r >= 0)
                r = put(m, s, pos);
        if (r >= 0)
                r = forget_index(m, job->io);
        if (r < 0 || m->newest_index == 0)
                return r;

        s->end_pos = m->end_pos;
        return MIN(index_build(s, &m->builder), 0);
}

/* What is appended meanwhile is written behind the job: nothing is missing, unless a new segment was begun. */
static void take_index(struct log_mend *m) {
        struct shard_log *l = m->log;

        if (!m->builder || m->segment != shard_log_newest(l) || l->written_index != m->newest_index)
                return;
        index_builder_free(l->builder);
        l->builder = TAKE_PTR(m->builder);
}

static void mend_done(struct io_job *job, int r) {
        struct log_mend *m = CONTAINER_OF(job, struct log_mend, job);

        take_index(m);
        m->on_done(m->userdata, r);
        mend_free(m);
}

int shard_log_mend(struct shard_log *l,
                   struct slice bytes,
                   uint32_t salt,
                   void (*on_done)(void *userdata, int r),
                   void *userdata,
                   struct log_mend **ret) {
        _cleanup_(mend_freep) struct log_mend *m = NULL;
        int r;

        assert(l);
        assert(on_done);
        assert(ret);

        m = new0(struct log_mend, 1);
        if (!m)
                return -ENOMEM;
        m->bytes = slice_ref(bytes);
        r = entry_decode_into(bytes.data,
                              bytes.size,
                              salt,
                              ENTRY_VERIFY_BATCHES,
                              &m->room,
                              &m->entry,
                              &m->n_bytes);
        if (r < 0)
                return r == -ENOMEM ? r : -EBADMSG;
        for (size_t i = 0; i < l->n_segments; i++)
                if (l->segments[i]->header.first_index <= m->entry.index &&
                    l->segments[i]->last_index >= m->entry.index)
                        m->segment = segment_ref(l->segments[i]);
        if (!m->segment)
                return -EBADMSG;

        segment_find_range(m->segment, m->entry.index, m->entry.index, &m->from_pos, &m->end_pos);
        m->end_pos = m->segment->end_pos;
        m->newest_index = m->segment == shard_log_newest(l) ? l->written_index : 0;
        if (m->newest_index > 0 && l->writing &&
            !l->write.next) { /* it is there when the job runs */
                m->end_pos = group_end(l->writing);
                m->newest_index = l->writing->last_index;
        }
        m->log = l;
        m->dir = l->config.dir;
        m->on_done = on_done;
        m->userdata = userdata;
        m->job = (struct io_job){
                .run = mend_run,
                .done = mend_done,
                .queue = l->config.shard, /* so the file does not change meanwhile */
                .n_bytes = LARGE_JOB_BYTES,
                .off_loop = true,
        };
        writes_forget_index(l, m->segment); /* M3 */
        io_submit(l->io, IO_LANE_LOG, &m->job);
        *ret = TAKE_PTR(m);
        shard_log_try_start(l); /* what waited for that index */
        return 0;
}

struct log_mend *log_mend_cancel(struct log_mend *m) {
        if (!m)
                return NULL;

        io_cancel(m->job.io, &m->job);
        return mend_free(m);
}
