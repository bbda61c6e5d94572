/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What was received takes the log's place (the steps are in log/install.h). Not here: receiving.
 *
 *  I1  Nothing of what is there goes before the intent is synced; nothing is renamed before all that
 *      goes is gone for good.
 *  I2  What is renamed is never looked at again by the same installation.
 *  I3  Names are made from numbers: what a peer says is never part of a path.
 */
#include "log/install.h"

#include "base/alloc.h"
#include "log/checkpoint.h"
#include "log/segments/cursor.h"
#include "log/segments/index.h"
#include "log/recovery.h"
#include "log/shard-log-internal.h"
#include "log/store/store.h"

#define REPLACES_NAME "replaces"
#define JOINS_NAME "joins"

char *incoming_path(const char *dir) {
        return mem_asprintf("%s/" INCOMING_NAME, dir);
}

static char *path_in(const char *dir, const char *name) {
        return mem_asprintf("%s/%s", dir, name);
}

/* ---- What was received ---- */

/* Opens a received segment that has a good footer. */
static int open_closed(
        struct io *io, const char *incoming, uint64_t shard, uint64_t index, struct segment **ret) {
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        int r;

        r = segment_open(io, incoming, shard, index, IO_OPEN_READ, &s);
        if (r < 0)
                return r;
        r = segment_read_footer(s);
        if (r < 0)
                return r;
        if (r == 0 || s->last_index < index || s->last_term < s->header.previous_term ||
            s->n_entries != s->last_index - index + 1)
                return -EBADMSG;

        *ret = TAKE_PTR(s);
        return 0;
}

static int verify_entries(const struct segment *s, struct index_builder *builder) {
        struct segment_cursor c;
        uint64_t next_index = s->header.first_index, term = s->header.previous_term;
        int r;

        segment_cursor_init(&c, s, s->end_pos, /* read_flags= */ 0);
        c.read_bytes = SEGMENT_CURSOR_READ_BYTES_MAX;
        for (;;) {
                struct entry e;
                uint64_t pos;

                r = segment_cursor_next(&c, ENTRY_VERIFY_BATCHES, &e, &pos);
                if (r <= 0)
                        break;
                if (e.index != next_index || e.term < term || e.index > s->last_index) {
                        r = -EBADMSG;
                        break;
                }
                r = index_builder_add(builder, &e, pos);
                if (r < 0)
                        break;
                next_index++;
                term = e.term;
        }
        segment_cursor_done(&c);
        if (r < 0)
                return r;

        return next_index == s->last_index + 1 && term == s->last_term ? 0 : -EBADMSG;
}

int incoming_verify_segment(struct io *io, const char *dir, uint64_t shard, uint64_t first_index) {
        _cleanup_(index_builder_freep) struct index_builder *builder = NULL;
        _cleanup_(segment_unrefp) struct segment *s = NULL;
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        size_t n;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = open_closed(io, incoming, shard, first_index, &s);
        if (r < 0)
                return r;
        r = index_builder_new(&builder);
        if (r < 0)
                return r;
        r = verify_entries(s, builder);
        if (r < 0)
                return r;
        r = index_builder_encode(builder, s, &bytes, &n);
        if (r < 0)
                return r;

        return index_write(io, s, bytes, n);
}

/* The checkpoint under incoming/, whole. Return: 1; 0 there is none; -EBADMSG. */
static int
look_at_checkpoint(struct io *io, const char *incoming, uint64_t shard, struct incoming *ret) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        unsigned n_bad = 0;
        int r;

        r = checkpoint_load(io, incoming, shard, &c, &n_bad);
        if (r < 0)
                return r;
        if (n_bad > 0)
                return -EBADMSG;
        if (r == 0)
                return 0;

        ret->checkpoint_index = c.index;
        ret->checkpoint_term = c.term;
        return 1;
}

int incoming_look(struct io *io, const char *dir, uint64_t shard, struct incoming *ret) {
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        struct incoming in = {};
        size_t n;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = segment_list(io, incoming, &indices, &n);
        if (r < 0)
                return r;
        r = look_at_checkpoint(io, incoming, shard, &in);
        if (r < 0)
                return r;
        if (n == 0 && r == 0)
                return -ENOENT;

        in.first_index = n > 0 ? indices[0] : in.checkpoint_index + 1;
        in.last_index = in.checkpoint_index;
        in.last_term = in.previous_term = in.checkpoint_term;
        for (size_t i = 0; i < n; i++) {
                _cleanup_(segment_unrefp) struct segment *s = NULL;

                r = open_closed(io, incoming, shard, indices[i], &s);
                if (r < 0)
                        return r;
                if (i == 0)
                        in.previous_term = s->header.previous_term;
                else if (s->header.first_index != in.last_index + 1 ||
                         s->header.previous_term != in.last_term)
                        return -EBADMSG;
                in.last_index = s->last_index;
                in.last_term = s->last_term;
                in.n_segments++;
        }
        if (in.checkpoint_index > 0 &&
            (in.checkpoint_index > in.last_index || in.checkpoint_index + 1 < in.first_index))
                return -EBADMSG;

        *ret = in;
        return 0;
}

int incoming_scan(struct io *io,
                  const char *dir,
                  uint64_t shard,
                  uint64_t from_index,
                  uint64_t to_index,
                  enum entry_verify verify,
                  struct log_scan **ret) {
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        struct segment **segments;
        size_t n, n_open = 0;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = segment_list(io, incoming, &indices, &n);
        if (r < 0)
                return r;
        segments = new0(struct segment *, MAX(n, (size_t) 1));
        if (!segments)
                return -ENOMEM;

        for (size_t i = 0; i < n && r >= 0; i++) {
                r = open_closed(io, incoming, shard, indices[i], segments + n_open);
                n_open += r >= 0;
        }
        if (r >= 0)
                r = log_scan_new(segments, n_open, from_index, to_index, verify, ret);
        for (size_t i = 0; i < n_open; i++)
                segment_unref(segments[i]);
        mem_free(segments);
        return r;
}

int incoming_remove(struct io *io, const char *dir) {
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        char **names;
        size_t n;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = io_list(io, incoming, &names, &n);
        if (r < 0)
                return r == -ENOENT ? 0 : r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                _cleanup_(mem_freep) char *path = path_in(incoming, names[i]);

                r = path ? io_unlink(io, path) : -ENOMEM;
        }
        io_names_free(names, n);
        if (r < 0)
                return r;

        /* A file system may keep the blocks until the unlinks are durable, and some are links to the store. */
        r = io_sync_dir(io, incoming);
        return r < 0 && r != -ENOSPC && r != -EDQUOT ? r : io_rmdir(io, incoming);
}

/* ---- Putting it into place ---- */

bool install_has_room(struct io *io, const char *dir) {
        uint64_t free_bytes, total_bytes;

        return io_space(io, dir, &free_bytes, &total_bytes) < 0 ||
               free_bytes >= 2 * ZERO_STEP_BYTES_MIN;
}

int install_prepare(struct io *io, const char *dir, bool joins) {
        static const char *const names[] = { REPLACES_NAME, JOINS_NAME };
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        int r;

        if (!incoming)
                return -ENOMEM;
        for (unsigned i = 0; i < ELEMENTSOF(names); i++) {
                _cleanup_(mem_freep) char *path = path_in(incoming, names[i]);

                r = path ? io_unlink(io, path) : -ENOMEM;
                if (r >= 0 || r == -ENOENT)
                        r = i == joins ? io_open(io, path, IO_OPEN_WRITE | IO_OPEN_CREATE, &file)
                                       : 0;
                if (r < 0)
                        return r;
        }
        r = io_fdatasync(file);
        if (r < 0)
                return r;
        r = io_sync_dir(io, incoming);
        if (r < 0)
                return r;

        return io_sync_dir(io, dir); /* the name of incoming/ itself */
}

/* Whether a name is that of a file that belongs to a log; hardstate and folders stay. */
static bool name_goes(const char *name) {
        uint64_t index;

        return segment_name_parse(name, &index) || index_name_parse(name, &index) ||
               checkpoint_name_parse(name, &index) || streq(name, NEXT_FILE_NAME) ||
               streq(name, TRUNCATE_FILE_NAME);
}

static int unlink_log(struct io *io, const char *dir) {
        char **names;
        size_t n;
        int r;

        r = io_list(io, dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                _cleanup_(mem_freep) char *path = NULL;

                if (!name_goes(names[i]))
                        continue;
                path = path_in(dir, names[i]);
                r = path ? io_unlink(io, path) : -ENOMEM;
        }
        io_names_free(names, n);
        return r < 0 ? r : checkpoint_prune(io, dir, /* base_index= */ 0); /* the unfinished, too */
}

/* Cuts the log behind an entry and closes the file that it ends in then. */
static int
cut_and_close(struct io *io, const char *dir, uint64_t shard, uint64_t last_index, uint64_t term) {
        _cleanup_(recovered_freep) struct recovered *found = NULL;
        const struct segment *s;
        int r;

        r = recovery_truncate(io, dir, shard, last_index, term);
        if (r < 0)
                return r;
        r = recovery_run_cut(io, dir, shard, last_index, &found);
        if (r < 0)
                return r;
        if (found->report.tail_is_damaged || found->last_index != last_index ||
            found->last_term != term)
                return -EBADMSG;

        s = found->segments[found->n_segments - 1];
        if (s->last_index < s->header.first_index)
                return 0; /* without entries: what comes takes its name */

        return segment_close(s->file,
                             &(const struct segment_footer){
                                     .last_index = s->last_index,
                                     .last_term = s->last_term,
                                     .commit_index = MIN(found->commit_index, s->last_index),
                                     .n_entries = s->n_entries,
                                     .pos = s->end_pos,
                                     .last_time_ms = s->last_time_ms,
                             },
                             s->header.salt);
}

/* Steps 3 and 4. */
static int clear_the_way(struct io *io, const char *dir, const char *incoming, uint64_t shard) {
        _cleanup_(mem_freep) char *replaces = path_in(incoming, REPLACES_NAME);
        _cleanup_(mem_freep) char *joins = path_in(incoming, JOINS_NAME);
        struct io_stat st;
        struct incoming in;
        bool is_join;
        int r;

        if (!replaces || !joins)
                return -ENOMEM;
        r = io_stat(io, joins, &st);
        if (r < 0 && r != -ENOENT)
                return r;
        is_join = r >= 0;
        if (!is_join) {
                r = io_stat(io, replaces, &st);
                if (r < 0)
                        return r == -ENOENT ? 0 : r; /* it is done */
        }

        if (is_join) {
                r = incoming_look(io, dir, shard, &in);
                if (r >= 0)
                        r = cut_and_close(io, dir, shard, in.first_index - 1, in.previous_term);
        } else
                r = unlink_log(io, dir);
        if (r >= 0)
                r = io_sync_dir(io, dir); /* I1 */
        if (r >= 0)
                r = io_unlink(io, is_join ? joins : replaces);
        if (r < 0)
                return r;

        return io_sync_dir(io, incoming); /* I1 */
}

/* Step 5. */
static int move_in(struct io *io, const char *dir, const char *incoming) {
        char **names;
        size_t n;
        int r;

        r = io_list(io, incoming, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                _cleanup_(mem_freep) char *from = path_in(incoming, names[i]);
                _cleanup_(mem_freep) char *to = path_in(dir, names[i]);

                if (!from || !to)
                        r = -ENOMEM;
                else if (name_goes(names[i]) || store_name_is_valid(names[i]))
                        r = io_rename(io, from, to);
        }
        io_names_free(names, n);
        if (r < 0)
                return r;
        r = io_sync_dir(io, dir);
        if (r < 0)
                return r;

        return io_sync_dir(io, incoming);
}

int install_carry_out(
        struct io *io, const char *dir, uint64_t shard, uint64_t last_index, uint64_t last_term) {
        _cleanup_(segment_unrefp) struct segment *first = NULL;
        _cleanup_(mem_freep) char *incoming = incoming_path(dir);
        _cleanup_(mem_freep) uint64_t *indices = NULL;
        struct io_stat st;
        size_t n;
        int r;

        if (!incoming)
                return -ENOMEM;
        r = io_stat(io, incoming, &st);
        if (r >= 0) {
                r = clear_the_way(io, dir, incoming, shard);
                if (r >= 0)
                        r = move_in(io, dir, incoming);
        } else if (r == -ENOENT)
                r = 0; /* done, but for the intent */
        if (r < 0)
                return r;

        r = segment_list(io, dir, &indices, &n);
        if (r < 0)
                return r;
        if (n > 0 && indices[0] <= last_index)
                return recovery_truncate(io, dir, shard, last_index, last_term);
        if (n > 0)
                return 0; /* the empty one behind a checkpoint, of an attempt before this one */

        /* A checkpoint alone: the log begins behind it. */
        return recovery_create_segment(io, dir, shard, last_index + 1, last_term, &first);
}
