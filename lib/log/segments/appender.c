/* SPDX-License-Identifier: Apache-2.0 */
/* Group writes without a log writer: appender.h. The bytes are those of log/format.h. */
#include "log/segments/appender.h"

#include "base/alloc.h"
#include "log/hardstate.h"
#include "log/intent.h"
#include "log/recovery.h"
#include "log/segments/segment.h"

void appender_init(struct appender *a, struct segment *s) {
        assert(!s->is_closed);

        *a = (struct appender){
                .file = io_file_ref(s->file),
                .salt = s->header.salt,
                .sector_bytes = io_sector_size(s->file),
                .pos = s->end_pos,
                .zeroed_pos = s->zeroed_pos,
                .durable_index = s->last_index,
                .durable_term = s->last_term,
        };
}

void appender_done(struct appender *a) {
        io_file_unref(a->file);
        *a = (struct appender){};
}

/* As a start does, which would do it behind our back. */
static int carry_out_intent(struct io *io, const char *dir, uint64_t shard) {
        _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", dir, HARDSTATE_FILE_NAME);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        struct hardstate h;
        int r;

        if (!path)
                return -ENOMEM;
        r = hardstate_open(io, path, &file, &h);
        return r < 0 ? r : intent_carry_out(io, dir, shard, file, &h);
}

int appender_open(struct io *io,
                  const char *dir,
                  uint64_t shard,
                  struct appender *ret,
                  int64_t *ret_last_time_ms) {
        _cleanup_(recovered_freep) struct recovered *found = NULL;
        _cleanup_(segment_unrefp) struct segment *next = NULL;
        struct segment *s;
        int r;

        r = carry_out_intent(io, dir, shard);
        if (r >= 0)
                r = recovery_run(io, dir, shard, /* tracer= */ NULL, &found);
        if (r < 0)
                return r;

        s = found->n_segments > 0 ? found->segments[found->n_segments - 1] : NULL;
        if (!s || found->report.tail_is_damaged)
                return -EBADMSG;
        if (s->is_closed) {
                r = recovery_create_segment(
                        io, dir, shard, found->last_index + 1, found->last_term, &next);
                if (r < 0)
                        return r;
                s = next;
        }

        appender_init(ret, s);
        ret->durable_index = found->last_index;
        ret->durable_term = found->last_term;
        ret->commit_index = found->commit_index;
        *ret_last_time_ms = found->last_time_ms;
        return 0;
}

/* Never past what is zeroed and synced. */
static int make_room(struct appender *a, size_t n) {
        uint64_t to = ALIGN_TO(a->pos + n, ZERO_STEP_BYTES_MIN);
        int r;

        if (a->pos + n <= a->zeroed_pos)
                return 0;

        r = segment_zero(a->file, a->zeroed_pos, to);
        if (r >= 0)
                r = io_fdatasync(a->file);
        if (r < 0)
                return r;

        a->zeroed_pos = to;
        return 0;
}

/* @e: NULL, an empty group. */
static int write_group(struct appender *a, const struct entry *e) {
        _cleanup_(mem_freep) uint8_t *p = NULL;
        size_t n_entry = 0, n_group, n;
        struct group_header header;
        uint8_t *group;
        int r;

        r = e ? entry_size(e, &n_entry) : 0;
        if (r < 0)
                return r;
        n_group = (size_t) group_padded_bytes(GROUP_HEADER_BYTES + n_entry);
        n = (size_t) (group_end_pos(a->pos, n_group, a->sector_bytes) - a->pos);
        p = mem_alloc0(n);
        if (!p)
                return -ENOMEM;
        r = make_room(a, n);
        if (r < 0)
                return r;

        group = p + (n - n_group);
        if (e)
                entry_encode(e, a->salt, group + GROUP_HEADER_BYTES);
        memset(group, 0xff, GROUP_HEADER_BYTES); /* not zero: the header has no sector of its own */
        header = (struct group_header){
                .first_index = e ? e->index : a->durable_index + 1,
                .last_index = e ? e->index : a->durable_index,
                .last_term = e ? e->term : a->durable_term,
                .durable_index = a->durable_index,
                .durable_term = a->durable_term,
                .commit_index = a->commit_index,
                .length_bytes = (uint32_t) (GROUP_HEADER_BYTES + n_entry),
                .n_zero_sectors = count_zero_sectors(group, n_group),
        };
        group_header_encode(&header, a->salt, group);
        group_padding_encode(&header, a->durable_term, a->salt, p, n - n_group);

        r = io_pwrite(a->file, p, n, a->pos);
        if (r >= 0)
                r = io_fdatasync(a->file);
        if (r < 0)
                return r;

        a->pos += n;
        return 0;
}

int appender_write(struct appender *a, const struct entry *e) {
        int r;

        assert(e->index > a->durable_index);
        assert(a->commit_index <= a->durable_index);

        r = write_group(a, e);
        if (r < 0)
                return r;

        a->durable_index = e->index;
        a->durable_term = e->term;
        return 0;
}

int appender_note(struct appender *a) {
        assert(a->commit_index <= a->durable_index);
        return write_group(a, NULL);
}
