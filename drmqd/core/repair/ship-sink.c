/* SPDX-License-Identifier: Apache-2.0 */
/* Receiving files and verifying them; invariants S1 to S6 are those of ship-sink.h. Not here:
 * installing them. */
#include "drmqd/core/repair/ship-sink.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/messages.h"
#include "drmqd/core/repair/ship-source.h"
#include "log/checkpoint.h"
#include "log/install.h"
#include "log/segments/segment.h"
#include "log/shard-log.h"
#include "log/store/store.h"
#include "proto/message.h"
#include "proto/table.h"
#include "state/state.h"

#define RECEIVED_NAME "received"
#define ROW_BYTES 32u
/* Synced after so much, and at the end of each file. */
#define SYNC_BYTES (UINT64_C(16) << 20)
/* One entry may be longer than a segment; a closed file ends in a footer. */
#define SEGMENT_FILE_BYTES_MAX                                                                     \
        (SEGMENT_BYTES_MAX + SEGMENT_HEADER_BYTES + GROUP_BYTES_MAX + LOG_SECTOR_BYTES +           \
         SEGMENT_FOOTER_BYTES)
#define STORED_BYTES_MAX (UINT64_C(8) << 30)
#define MANIFEST_BYTES_MAX (UINT64_C(1) << 30)
#define CHECKPOINT_BYTES_MAX (UINT64_C(64) << 30)
/* One more chunk is requested ahead for each multiple of this in the round trip, up to READS_MAX. That stops when
 * a chunk takes SLOW_READ_USEC, because requests that queue for a slow link would time out. */
#define READ_AHEAD_USEC (4 * USEC_PER_MSEC)
#define READS_MAX 4u
#define SLOW_READ_USEC USEC_PER_SEC
/* Jobs of a shard that is received run in a queue of their own: neither group writes nor zeroing
 * ahead wait for them. */
#define QUEUE_OF(shard) (UINT64_MAX - (shard))

struct sink_file {
        char *path;
        uint64_t index;
        uint64_t n_bytes;
        uint64_t identity;
        enum catch_up_kind kind;
};

/* A chunk, as "received" has it. */
struct row {
        uint64_t identity;
        uint64_t pos;
        uint32_t n_bytes;
        uint32_t crc;
};

struct chunk {
        struct slice bytes; /* shares; empty: none */
        uint64_t pos;
        uint32_t crc;
};

/* A chunk that was requested, until its write begins. */
struct chunk_read {
        struct peer_call call;
        bool is_pending;
        usec_t sent_usec;
        struct chunk chunk;
};

struct ship_sink {
        struct ship_sink_config config;
        const struct ship_sink_events *events;
        void *userdata;
        struct io *io;
        char *incoming;
        char *received_path;

        uint64_t hold;
        struct ship_received result;
        struct sink_file *files;
        size_t n_files;
        const char **paths;  /* of the files, sorted */
        uint64_t keep_index; /* our own store stays up to here */
        uint64_t manifest_bytes, n_corrupt;
        uint64_t n_bytes, done_bytes;
        uint64_t here_bytes;  /* of n_bytes, those left by an earlier transfer */
        uint64_t built_bytes; /* removed by S6; the next attempt needs that space again */

        struct row *rows; /* of a sink before this one: those that may still count */
        size_t n_rows, n_rows_allocated, row_i;
        bool has_begun;         /* something was, or is being, received by this one: they do not */
        uint64_t received_pos;  /* end of "received" */
        uint64_t file_rows_pos; /* where those of the file being received begin in it */

        size_t file_i; /* being received … */
        uint64_t pos;  /* … and written up to here */
        uint64_t asked_pos;
        struct io_file *file, *received; /* open; NULL: not */
        struct row *unsynced;            /* rows of chunks that are written */
        size_t n_unsynced, n_unsynced_allocated;
        uint64_t unsynced_bytes;

        struct peer_call call; /* opens or closes the hold */
        bool is_asking;
        usec_t begun_usec, open_usec; /* when the hold was requested, and how long that took */
        struct chunk_read reads[READS_MAX]; /* a ring, in the order of the file */
        unsigned first_read, n_reads;
        bool is_quick; /* the last chunk took less than SLOW_READ_USEC */
        struct chunk writing;
        struct io_job job; /* one at a time */
        void (*then)(struct ship_sink *s, int r);
        /* The wire failed: what has arrived is written and synced before that is told. */
        int wire_error;
        const char *wire_what;
        bool has_ended;
};

static void sink_fail(struct ship_sink *s, int error, const char *what) {
        if (s->has_ended)
                return;

        s->has_ended = true;
        s->events->on_failed(s->userdata, error, what);
}

/* ---- What was received ---- */

static void row_encode(const struct row *w, uint8_t p[static ROW_BYTES]) {
        le32_store(p + 4, w->crc);
        le64_store(p + 8, w->identity);
        le64_store(p + 16, w->pos);
        le32_store(p + 24, w->n_bytes);
        le32_store(p + 28, 0);
        le32_store(p, crc32c(0, p + 4, ROW_BYTES - 4));
}

static bool row_decode(const uint8_t p[static ROW_BYTES], struct row *ret) {
        if (le32_load(p) != crc32c(0, p + 4, ROW_BYTES - 4))
                return false;

        *ret = (struct row){
                .crc = le32_load(p + 4),
                .identity = le64_load(p + 8),
                .pos = le64_load(p + 16),
                .n_bytes = le32_load(p + 24),
        };
        return true;
}

/* Reads "received", up to the first row that is none. */
static int read_rows(struct ship_sink *s) {
        const size_t n_max = 2 * s->n_files + (size_t) (s->n_bytes / SHIP_CHUNK_BYTES) + 1;
        _cleanup_(mem_freep) uint8_t *bytes = NULL;
        ssize_t n;

        bytes = mem_alloc(n_max * ROW_BYTES);
        if (!bytes)
                return -ENOMEM;
        n = io_pread(s->received, bytes, n_max * ROW_BYTES, 0, /* flags= */ 0);
        if (n == -EIO)
                n = 0; /* as good as none */
        if (n < 0)
                return (int) n;

        for (size_t i = 0; i < (size_t) n / ROW_BYTES; i++) {
                if (!grow(s->rows, s->n_rows_allocated, s->n_rows + 1))
                        return -ENOMEM;
                if (!row_decode(bytes + i * ROW_BYTES, s->rows + s->n_rows))
                        break;
                s->n_rows++;
        }
        return 0;
}

static int path_compare(const void *a, const void *b) {
        return strcmp(*(const char *const *) a, *(const char *const *) b);
}

static bool is_wanted(const struct ship_sink *s, const char *path) {
        return streq(path, s->received_path) ||
               bsearch(&path, s->paths, s->n_files, sizeof(*s->paths), path_compare);
}

/* It is checked again for each file, because other catch-ups and new messages take space too. */
static bool has_room(const struct ship_sink *s, uint64_t n_bytes) {
        uint64_t free_bytes, total_bytes;

        return io_space(s->io, s->incoming, &free_bytes, &total_bytes) < 0 ||
               free_bytes >= n_bytes + MIN(s->config.reserve_bytes, total_bytes / 8);
}

/* Removes the files in incoming/ that the leader has not listed, and sets here_bytes. */
static int remove_unwanted(struct ship_sink *s, uint64_t *ret_freed_bytes) {
        bool has_unlinked = false;
        char **names;
        size_t n;
        int r;

        r = io_list(s->io, s->incoming, &names, &n);
        if (r < 0)
                return r;
        s->here_bytes = *ret_freed_bytes = 0;
        for (size_t i = 0; i < n && r >= 0; i++) {
                _cleanup_(mem_freep) char *path = mem_asprintf("%s/%s", s->incoming, names[i]);
                struct io_stat st;

                r = path ? io_stat(s->io, path, &st) : -ENOMEM;
                if (r < 0)
                        break;
                if (is_wanted(s, path))
                        s->here_bytes += st.size_bytes;
                else {
                        *ret_freed_bytes += st.n_links == 1 ? st.size_bytes : 0;
                        r = io_unlink(s->io, path);
                        has_unlinked = true;
                }
        }
        io_names_free(names, n);
        /* A file system may keep the blocks until the unlink is durable. */
        return r >= 0 && has_unlinked ? io_sync_dir(s->io, s->incoming) : r;
}

/* Makes incoming/, removes what does not belong to what is held, opens "received". */
static int run_prepare(struct io_job *job) {
        struct ship_sink *s = CONTAINER_OF(job, struct ship_sink, job);
        uint64_t freed_bytes;
        int r;

        r = io_mkdir(s->io, s->incoming);
        if (r < 0 && r != -EEXIST)
                return r;
        r = remove_unwanted(s, &freed_bytes);
        if (r < 0)
                return r;

        if (!has_room(s, s->n_bytes - MIN(s->here_bytes, s->n_bytes)))
                return -ENOSPC;

        r = io_open(s->io, s->received_path, IO_OPEN_READ | IO_OPEN_WRITE, &s->received);
        if (r == -ENOENT)
                r = io_open(s->io,
                            s->received_path,
                            IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE,
                            &s->received);
        if (r < 0)
                return r;

        return read_rows(s);
}

/* How far the file that is there counts. Return: 1 all of it does; 0 the rest is to be received. */
static int check_chunks(struct ship_sink *s, const struct sink_file *f) {
        _cleanup_(buf_unrefp) struct buf *buf = buf_new(SHIP_CHUNK_BYTES);

        if (!buf)
                return -ENOMEM;

        while (s->pos < f->n_bytes && s->row_i < s->n_rows) {
                const struct row *w = s->rows + s->row_i;
                ssize_t n;

                if (w->identity != f->identity || w->pos != s->pos || w->n_bytes == 0 ||
                    w->n_bytes > MIN((uint64_t) SHIP_CHUNK_BYTES, f->n_bytes - s->pos))
                        break;
                n = io_pread(s->file, buf->data, w->n_bytes, w->pos, /* flags= */ 0);
                if (n < 0 && n != -EIO)
                        return (int) n;
                if (n != (ssize_t) w->n_bytes || crc32c(0, buf->data, w->n_bytes) != w->crc)
                        break;
                s->pos += w->n_bytes;
                s->row_i++;
        }

        return s->pos == f->n_bytes;
}

static int end_file(struct ship_sink *s);

/* Opens the next file; what is there of it is held against the rows. Return: 1 all of it was there
 * already; 0 it is to be received. */
static int run_open(struct io_job *job) {
        struct ship_sink *s = CONTAINER_OF(job, struct ship_sink, job);
        const struct sink_file *f = s->files + s->file_i;
        int r;

        s->pos = 0;
        s->file_rows_pos = s->has_begun ? s->received_pos : (uint64_t) s->row_i * ROW_BYTES;
        r = io_open(s->io, f->path, IO_OPEN_READ | IO_OPEN_WRITE, &s->file);
        if (r == -ENOENT) {
                s->n_rows = s->row_i;
                r = io_open(
                        s->io, f->path, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &s->file);
        }
        if (r >= 0)
                r = check_chunks(s, f);
        if (r < 0)
                return r;

        if (r == 0) {
                if (!s->has_begun) { /* S2 */
                        s->has_begun = true;
                        s->n_rows = s->row_i;
                        s->received_pos = (uint64_t) s->row_i * ROW_BYTES;
                        r = io_truncate(s->received, s->received_pos);
                        if (r < 0)
                                return r;
                }
                r = io_truncate(s->file, s->pos);
                return r < 0 || has_room(s, f->n_bytes - s->pos) ? r : -ENOSPC;
        }

        r = end_file(s);
        return r < 0 ? r : 1;
}

/* Syncs what was written, then says that it is there. */
static int sync_chunks(struct ship_sink *s) {
        int r;

        if (s->n_unsynced == 0)
                return 0;
        if (!BUG(TORN_CHUNK)) {
                r = io_fdatasync(s->file);
                if (r < 0)
                        return r;
        }

        for (size_t i = 0; i < s->n_unsynced; i++) {
                uint8_t p[ROW_BYTES];

                row_encode(s->unsynced + i, p);
                r = io_pwrite(s->received, p, sizeof(p), s->received_pos); /* S1 */
                if (r < 0)
                        return r;
                s->received_pos += sizeof(p);
        }
        s->n_unsynced = 0;
        s->unsynced_bytes = 0;
        return 0;
}

/* What was received from there on does not count any more, where the next one made looks at it: it may
 * be good at another leader, or at this one by then. That it still counts after a crash is found out
 * again. Return: @r, what is wrong with it. */
static int forget_rows(struct ship_sink *s, uint64_t pos, int r) {
        if (r == -EBADMSG) /* S5 */
                (void) io_truncate(s->received, pos);
        return r;
}

/* The file is there to its end: S3. */
static int end_file(struct ship_sink *s) {
        const struct sink_file *f = s->files + s->file_i;
        int r;

        r = sync_chunks(s);
        if (r < 0)
                return r;
        if (f->kind == CATCH_UP_SEGMENT)
                return forget_rows(
                        s,
                        s->file_rows_pos,
                        incoming_verify_segment(s->io, s->config.dir, s->config.shard, f->index));
        if (f->kind == CATCH_UP_PACK)
                return incoming_verify_pack(
                        s->io, s->config.dir, s->config.shard, f->index, &s->n_corrupt);

        return 0; /* incoming_look() reads it */
}

/* Return: 1 the file ends here; 0. */
static int run_write(struct io_job *job) {
        struct ship_sink *s = CONTAINER_OF(job, struct ship_sink, job);
        const struct sink_file *f = s->files + s->file_i;
        const struct chunk *c = &s->writing;
        int r;

        r = io_pwrite_paced(s->file, c->bytes.data, c->bytes.size, c->pos);
        if (r < 0)
                return r;
        if (!grow(s->unsynced, s->n_unsynced_allocated, s->n_unsynced + 1))
                return -ENOMEM;
        s->unsynced[s->n_unsynced++] = (struct row){
                .identity = f->identity,
                .pos = c->pos,
                .n_bytes = (uint32_t) c->bytes.size,
                .crc = c->crc,
        };
        s->unsynced_bytes += c->bytes.size;
        s->pos = c->pos + c->bytes.size;

        if (s->pos == f->n_bytes) {
                r = end_file(s);
                return r < 0 ? r : 1;
        }
        return s->unsynced_bytes >= SYNC_BYTES ? sync_chunks(s) : 0;
}

/* ---- The state that it leads to ---- */

static int load_state(struct ship_sink *s, struct state *state) {
        _cleanup_(checkpoint_done) struct checkpoint c = {};
        int r;

        r = checkpoint_load(s->io, s->incoming, s->config.shard, &c, NULL);
        if (r <= 0)
                return r;
        r = state_decode(state, c.body, c.body_bytes);
        if (r < 0)
                return r;

        state->index = c.index;
        state->term = c.term;
        state->time_ms = c.append_time_ms;
        s->result.checkpoint_hash = checkpoint_hash(&c);
        return 0;
}

/* What each file says is good: whether all of them are a log, and which state it leads to. */
static int finish(struct ship_sink *s) {
        _cleanup_(log_scan_freep) struct log_scan *scan = NULL;
        _cleanup_(state_freep) struct state *state = NULL;
        struct incoming in;
        int r;

        r = incoming_look(s->io, s->config.dir, s->config.shard, &in);
        if (r < 0)
                return r == -ENOENT ? -EBADMSG : r;
        if (in.last_index < s->result.last_index)
                return -EBADMSG;
        r = io_sync_dir(s->io, s->incoming);
        if (r < 0)
                return r;

        r = state_new(&state);
        if (r >= 0)
                r = load_state(s, state);
        if (r < 0)
                return r;
        s->result.checkpoint_index = state->index;
        s->result.checkpoint_log_start_index = state->log_start_index;
        r = incoming_scan(s->io,
                          s->config.dir,
                          s->config.shard,
                          state->index + 1,
                          s->result.last_index,
                          ENTRY_VERIFY_HEADER,
                          &scan);
        if (r < 0)
                return r;
        for (;;) {
                struct entry e;

                r = log_scan_next(scan, &e);
                if (r <= 0)
                        break;
                if (e.index != state->index + 1)
                        return -EBADMSG;
                r = state_apply(state, &e);
                if (r < 0)
                        break;
        }
        if (r < 0)
                return r;
        if (state->index != s->result.last_index || state->term != s->result.last_term)
                return -EBADMSG;

        if (!s->result.joins && s->config.store) {
                r = incoming_build_store(
                        s->io, s->config.dir, s->config.store, s->keep_index, s->manifest_bytes);
                if (r < 0)
                        return r;
                /* The installation would fail too, but it would leave the new store behind (S6). */
                if (!install_has_room(s->io, s->config.dir))
                        return -ENOSPC;
        }

        s->result.state = TAKE_PTR(state);
        return 0;
}

static int run_finish(struct io_job *job) {
        struct ship_sink *s = CONTAINER_OF(job, struct ship_sink, job);
        const int r = finish(s);

        if (r == -ENOSPC || r == -EDQUOT)
                return remove_unwanted(s, &s->built_bytes) ?: r; /* S6 */
        return forget_rows(s, 0, r); /* which of them it is, nobody knows */
}

/* ---- The conversation ---- */

static void sink_go_on(struct ship_sink *s);

static void on_job_done(struct io_job *job, int r) {
        struct ship_sink *s = CONTAINER_OF(job, struct ship_sink, job);
        const struct ship_sink_events *events = s->events;
        void *userdata = s->userdata;

        s->then(s, r); /* may free it */
        events->on_event_done(userdata);
}

static void start_job(struct ship_sink *s,
                      int (*run)(struct io_job *job),
                      void (*then)(struct ship_sink *s, int r)) {
        s->then = then;
        s->job = (struct io_job){
                .run = run,
                .done = on_job_done,
                .queue = QUEUE_OF(s->config.shard),
                .n_bytes = SHIP_CHUNK_BYTES,
        };
        io_submit(s->io, IO_LANE_LOG, &s->job);
}

/* The answer's header. Return: 0, and a new message; negative errno: what the leader said, or
 * -EPROTO. */
static int unpack_answer(int error, const struct frame *f, enum frame_type type, void **ret) {
        _cleanup_(message_freep) Drmq__Proto__ErrorResponse *e = NULL;
        int r;

        if (error < 0)
                return error;
        if (f->type == FRAME_ERROR) {
                r = message_unpack(
                        &drmq__proto__error_response__descriptor, f->header, (void **) &e);
                if (r < 0 || !e->error)
                        return r == -ENOMEM ? r : -EPROTO;
                /* What is not held any more is held anew. */
                return e->error->code == DRMQ_ERROR_UNKNOWN_SNAPSHOT ||
                                       drmq_error_is_retriable(e->error->code)
                               ? -EAGAIN
                               : -EREMOTEIO;
        }
        if (f->type != type)
                return -EPROTO;
        r = message_unpack(response_descriptor(type), f->header, ret);
        return r == -EBADMSG ? -EPROTO : r;
}

static void sink_wire_failed(struct ship_sink *s, int error, const char *what) {
        s->wire_error = error;
        s->wire_what = what;
        sink_go_on(s);
}

static void close_file(struct ship_sink *s) {
        s->file = io_file_unref(s->file);
        s->pos = s->asked_pos = 0;
}

static void on_finished(struct ship_sink *s, int r) {
        if (r < 0) {
                sink_fail(s,
                          r,
                          r == -ENOSPC || r == -EDQUOT ? "installing the received files"
                                                       : "the received files are not a valid log");
                return;
        }
        if (s->n_corrupt > 0)
                trace(s->config.tracer,
                      LOG_ERR,
                      DRMQ_MESSAGE_CORRUPTION_FOUND,
                      FIELDS(FIELD_SHARD(s->config.shard)),
                      "The leader of shard %" PRIu64 " has sent %" PRIu64 " corrupt pack(s)",
                      s->config.shard,
                      s->n_corrupt);
        s->result.has_corrupt_packs = s->n_corrupt > 0;
        s->has_ended = true;
        s->events->on_received(s->userdata, &s->result);
}

static void on_opened(struct ship_sink *s, int r) {
        if (r < 0) {
                sink_fail(s, r, "checking previously received files");
                return;
        }
        s->done_bytes += s->pos;
        s->asked_pos = s->pos;
        if (r > 0) {
                close_file(s);
                s->file_i++;
        }
        sink_go_on(s);
}

static void on_written(struct ship_sink *s, int r) {
        slice_done(&s->writing.bytes);
        if (r < 0) {
                sink_fail(s, r, "writing the received files");
                return;
        }
        if (r > 0) {
                close_file(s);
                s->file_i++;
        }
        sink_go_on(s);
}

static int run_sync(struct io_job *job) {
        return sync_chunks(CONTAINER_OF(job, struct ship_sink, job));
}

static void on_synced(struct ship_sink *s, int r) {
        if (r < 0)
                sink_fail(s, r, "writing the received files");
        else
                sink_go_on(s);
}

static void on_prepared(struct ship_sink *s, int r) {
        if (r < 0)
                sink_fail(s, r, "preparing to store the received files");
        else
                sink_go_on(s);
}

static void on_chunk(struct peer_call *c, int error, const struct frame *answer) {
        struct ship_sink *s = c->userdata;
        _cleanup_(message_freep) Drmq__Proto__CatchUpReadResponse *m = NULL;
        struct chunk_read *read = CONTAINER_OF(c, struct chunk_read, call);
        const struct sink_file *f = s->files + s->file_i;
        int r;

        read->is_pending = false;
        s->is_quick = io_now(s->io) < usec_add(read->sent_usec, SLOW_READ_USEC);
        r = unpack_answer(error, answer, FRAME_CATCH_UP_READ, (void **) &m);
        if (r < 0) {
                sink_wire_failed(s, r, "reading the leader's files");
                return;
        }
        if (answer->body.size != MIN((uint64_t) SHIP_CHUNK_BYTES, f->n_bytes - read->chunk.pos) ||
            crc32c(0, answer->body.data, answer->body.size) != m->crc32c) { /* S1 */
                sink_fail(s, -EPROTO, "a received chunk has the wrong size or checksum");
                return;
        }

        read->chunk.bytes = slice_ref(answer->body);
        read->chunk.crc = m->crc32c;
        s->done_bytes += answer->body.size;
        sink_go_on(s);
}

static void on_closed(struct peer_call *c, int error, const struct frame *answer) {
        struct ship_sink *s = c->userdata;

        (void) error;
        (void) answer;
        s->is_asking = false;
}

/* All has arrived: the leader need not hold it any longer. Where it does not hear of it, its time
 * ends. */
static void ask_close(struct ship_sink *s) {
        Drmq__Proto__CatchUpCloseRequest q = DRMQ__PROTO__CATCH_UP_CLOSE_REQUEST__INIT;

        q.hold = s->hold;
        s->call = (struct peer_call){ .on_done = on_closed, .userdata = s };
        s->is_asking =
                s->events->call(s->userdata, &s->call, FRAME_CATCH_UP_CLOSE, &q, SHIP_CALL_USEC) >=
                0;
}

static int ask_chunk(struct ship_sink *s) {
        Drmq__Proto__CatchUpReadRequest q = DRMQ__PROTO__CATCH_UP_READ_REQUEST__INIT;
        struct chunk_read *read = s->reads + (s->first_read + s->n_reads) % READS_MAX;
        int r;

        q.hold = s->hold;
        q.file = (uint32_t) s->file_i;
        q.position = s->asked_pos;
        q.max_bytes = SHIP_CHUNK_BYTES;
        *read = (struct chunk_read){
                .call = { .on_done = on_chunk, .userdata = s },
                .sent_usec = io_now(s->io),
                .chunk.pos = s->asked_pos,
        };
        r = s->events->call(s->userdata, &read->call, FRAME_CATCH_UP_READ, &q, SHIP_CALL_USEC);
        if (r < 0)
                return r;
        read->is_pending = true;
        s->n_reads++;
        s->asked_pos += SHIP_CHUNK_BYTES;
        return 0;
}

static unsigned sink_depth(const struct ship_sink *s) {
        usec_t round_trip_usec;

        if (!s->is_quick || !s->events->round_trip_usec)
                return 1;
        /* A new link has no measured round trip for up to a second, so the duration of the opening
         * request is used until then. */
        round_trip_usec = s->events->round_trip_usec(s->userdata) ?: s->open_usec;
        return (unsigned) MIN(1 + round_trip_usec / READ_AHEAD_USEC, (usec_t) READS_MAX);
}

static void sink_cancel_calls(struct ship_sink *s) {
        if (s->is_asking)
                s->events->cancel(s->userdata, &s->call);
        s->is_asking = false;
        for (struct chunk_read *read = s->reads; read < s->reads + READS_MAX; read++) {
                if (read->is_pending)
                        s->events->cancel(s->userdata, &read->call);
                read->is_pending = false;
        }
}

/* The next chunks are requested while one is written. */
static void sink_go_on(struct ship_sink *s) {
        struct chunk *next = &s->reads[s->first_read].chunk;
        const struct sink_file *f = s->files + s->file_i;
        int r = 0;

        if (s->has_ended)
                return;
        if (!io_job_is_pending(&s->job)) {
                if (s->wire_error < 0 && next->bytes.size == 0) {
                        if (s->n_unsynced > 0)
                                start_job(s, run_sync, on_synced);
                        else
                                sink_fail(s, s->wire_error, s->wire_what);
                        return;
                }
                if (s->file_i == s->n_files) {
                        ask_close(s);
                        start_job(s, run_finish, on_finished);
                        return;
                }
                if (!s->file) {
                        start_job(s, run_open, on_opened);
                        return;
                }
                if (next->bytes.size > 0) {
                        s->writing = *next;
                        *next = (struct chunk){};
                        s->first_read = (s->first_read + 1) % READS_MAX;
                        s->n_reads--;
                        start_job(s, run_write, on_written);
                }
        }
        while (r >= 0 && s->file && s->wire_error == 0 && s->n_reads < sink_depth(s) &&
               s->asked_pos < f->n_bytes)
                r = ask_chunk(s);
        if (r < 0)
                sink_wire_failed(s, r, "requesting data from the leader");
}

/* S4, for a file of the store. The manifest is the last of them. */
static int take_stored(struct ship_sink *s, struct sink_file *f) {
        if (!s->config.store || s->result.joins || s->manifest_bytes > 0 || f->index == 0 ||
            f->n_bytes == 0 ||
            f->n_bytes > (f->kind == CATCH_UP_MANIFEST ? MANIFEST_BYTES_MAX : STORED_BYTES_MAX))
                return -EPROTO;

        if (f->kind == CATCH_UP_MANIFEST) {
                s->manifest_bytes = f->n_bytes;
                f->path = mem_asprintf("%s/" SENT_MANIFEST_NAME, s->incoming);
        } else
                f->path =
                        segment_path(s->incoming,
                                     f->index,
                                     f->kind == CATCH_UP_PACK ? PACK_SUFFIX : PACK_SEGMENT_SUFFIX);
        s->n_bytes += f->n_bytes;
        return f->path ? 0 : -ENOMEM;
}

static int sort_paths(struct ship_sink *s) {
        s->paths = new (const char *, s->n_files);
        if (!s->paths)
                return -ENOMEM;

        for (size_t i = 0; i < s->n_files; i++)
                s->paths[i] = s->files[i].path;
        qsort(s->paths, s->n_files, sizeof(*s->paths), path_compare);
        return 0;
}

/* S4. Return: 0; -EPROTO; -ENOMEM. */
static int take_files(struct ship_sink *s, const struct slice *table) {
        const size_t n = table->size / sizeof(struct catch_up_file);
        size_t n_stored = 0;

        if (table->size % sizeof(struct catch_up_file) != 0 || n > SHIP_FILES_MAX)
                return -EPROTO;
        s->files = new0(struct sink_file, MAX(n, (size_t) 1));
        if (!s->files)
                return -ENOMEM;

        for (size_t i = 0; i < n; i++) {
                struct catch_up_file row;
                struct sink_file *f = s->files + i;

                memcpy(&row, table->data + i * sizeof(row), sizeof(row));
                *f = (struct sink_file){
                        .index = le64_get(row.index),
                        .n_bytes = le64_get(row.n_bytes),
                        .identity = le64_get(row.identity),
                        .kind = (enum catch_up_kind) row.kind,
                };
                s->n_files++;
                if (i == n_stored && f->kind >= CATCH_UP_PACK_SEGMENT &&
                    f->kind <= CATCH_UP_MANIFEST) {
                        const int r = take_stored(s, f);

                        if (r < 0)
                                return r;
                        n_stored++;
                        continue;
                }
                if (f->index == 0 || f->index > s->result.last_index)
                        return -EPROTO;
                if (f->kind == CATCH_UP_SEGMENT) {
                        if (f->n_bytes < SEGMENT_HEADER_BYTES + SEGMENT_FOOTER_BYTES ||
                            f->n_bytes > SEGMENT_FILE_BYTES_MAX ||
                            (i > n_stored && f->index <= s->files[i - 1].index))
                                return -EPROTO;
                        f->path = segment_path(s->incoming, f->index, ".log");
                } else {
                        if (f->kind != CATCH_UP_CHECKPOINT || i + 1 != n ||
                            f->n_bytes < CHECKPOINT_HEADER_BYTES ||
                            f->n_bytes > CHECKPOINT_BYTES_MAX)
                                return -EPROTO;
                        f->path = checkpoint_path(s->incoming, f->index);
                }
                if (!f->path)
                        return -ENOMEM;
                s->n_bytes += f->n_bytes;
        }

        if (n == n_stored || (n_stored > 0 && s->manifest_bytes == 0))
                return -EPROTO;
        if (s->result.joins && (s->files[0].kind != CATCH_UP_SEGMENT || s->files[0].index == 1 ||
                                s->files[0].index > s->config.has_index + 1))
                return -EPROTO;
        if (s->keep_index > s->result.last_index)
                return -EAGAIN; /* the leader has yet to apply what our store holds */
        return sort_paths(s);
}

static void on_hold(struct peer_call *c, int error, const struct frame *answer) {
        struct ship_sink *s = c->userdata;
        _cleanup_(message_freep) Drmq__Proto__CatchUpOpenResponse *m = NULL;
        int r;

        s->is_asking = false;
        s->open_usec = io_now(s->io) - s->begun_usec;
        r = unpack_answer(error, answer, FRAME_CATCH_UP_OPEN, (void **) &m);
        if (r >= 0) {
                s->hold = m->hold;
                s->result.last_index = m->last_index;
                s->result.last_term = m->last_term;
                s->result.joins = m->joins;
                if (m->last_index <= s->config.has_index) {
                        s->result.has_all = true;
                        s->has_ended = true;
                        s->events->on_received(s->userdata, &s->result);
                        return;
                }
                r = take_files(s, &answer->table);
        }
        if (r < 0) {
                sink_fail(s, r, "requesting the leader's file list");
                return;
        }

        start_job(s, run_prepare, on_prepared);
}

/* ---- Life ---- */

int ship_sink_new(const struct ship_sink_config *config,
                  const struct ship_sink_events *events,
                  void *userdata,
                  struct ship_sink **ret) {
        _cleanup_(ship_sink_freep) struct ship_sink *s = NULL;
        Drmq__Proto__CatchUpOpenRequest q = DRMQ__PROTO__CATCH_UP_OPEN_REQUEST__INIT;
        int r;

        assert(config);
        assert(events);
        assert(ret);

        s = new0(struct ship_sink, 1);
        if (!s)
                return -ENOMEM;
        s->config = *config;
        if (config->store)
                store_ref(config->store);
        s->keep_index =
                config->store && config->keeps_store ? install_keep_index(config->store) : 0;
        s->events = events;
        s->userdata = userdata;
        s->io = config->io;
        s->incoming = incoming_path(config->dir);
        s->received_path = s->incoming ? mem_asprintf("%s/" RECEIVED_NAME, s->incoming) : NULL;
        if (!s->received_path)
                return -ENOMEM;

        q.shard = config->shard;
        q.term = config->term;
        q.has_index = config->has_index;
        q.store_index = s->keep_index;
        q.commit_index = config->commit_index;
        q.commit_term = config->commit_term;
        s->begun_usec = io_now(s->io);
        s->call = (struct peer_call){ .on_done = on_hold, .userdata = s };
        r = events->call(userdata, &s->call, FRAME_CATCH_UP_OPEN, &q, SHIP_CALL_USEC);
        if (r < 0)
                return r;
        s->is_asking = true;

        *ret = TAKE_PTR(s);
        return 0;
}

struct ship_sink *ship_sink_free(struct ship_sink *s) {
        if (!s)
                return NULL;

        s->has_ended = true;
        sink_cancel_calls(s);
        io_cancel(s->io, &s->job);
        for (size_t i = 0; i < READS_MAX; i++)
                slice_done(&s->reads[i].chunk.bytes);
        slice_done(&s->writing.bytes);
        io_file_unref(s->file);
        io_file_unref(s->received);
        for (size_t i = 0; i < s->n_files; i++)
                mem_free(s->files[i].path);
        mem_free(s->files);
        mem_free(s->paths);
        store_unref(s->config.store);
        mem_free(s->rows);
        mem_free(s->unsynced);
        state_free(s->result.state);
        mem_free(s->incoming);
        mem_free(s->received_path);
        return mem_free(s);
}

bool ship_sink_stop(struct ship_sink *s) {
        assert(s);

        if (!io_job_is_pending(&s->job))
                return true;

        sink_cancel_calls(s);
        if (s->wire_error == 0) {
                s->wire_error = -ECANCELED;
                s->wire_what = "the leader changed";
        }
        return false;
}

uint64_t ship_sink_left_bytes(const struct ship_sink *s) {
        return s->n_bytes - MIN(MAX(s->here_bytes, s->done_bytes), s->n_bytes) + s->built_bytes;
}

void ship_sink_progress(const struct ship_sink *s,
                        uint64_t *ret_done_bytes,
                        uint64_t *ret_n_bytes) {
        assert(s);

        *ret_done_bytes = s->done_bytes;
        *ret_n_bytes = s->n_bytes;
}
