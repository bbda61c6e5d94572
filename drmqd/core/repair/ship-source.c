/* SPDX-License-Identifier: Apache-2.0 */
/* What is held for replicas, and read by them; invariants are those of ship-source.h. */
#include "drmqd/core/repair/ship-source.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/crc32c.h"
#include "drmqd/core/shard/shard.h"
#include "log/checkpoint.h"
#include "log/format.h"
#include "log/hold.h"
#include "log/store/store.h"
#include "proto/table.h"

/* How often it is looked whether what was rolled is committed. */
#define POLL_USEC (5 * USEC_PER_MSEC)
/* So much may be read at once after a pause, in time at the full rate. */
#define BURST_USEC (50 * USEC_PER_MSEC)

/* A file of the store. Its pack is held, so it can be opened by name for each read. */
struct stored_file {
        const char *path; /* borrows from the pack; NULL: the manifest */
        struct catch_up_file row;
};

struct ship_hold {
        struct list link;
        struct ship_source *source;
        uint64_t id;
        uint64_t node_id;
        uint64_t number;       /* the shard's */
        struct io_timer timer; /* while it opens: to look again; then: it is dropped */
        /* Until it is open. */
        void *ask;
        struct shard *shard; /* borrows; NULL: open, or gone */
        uint64_t term;
        uint64_t has_index, store_index;
        usec_t begun_usec;
        struct io_job job; /* finds the checkpoint */
        char *dir;
        uint64_t last_index; /* it ends there, the last segment perhaps behind it */
        uint64_t last_term;
        uint64_t split_id; /* these two are of the state when the hold was requested (S4) */
        bool has_seed;
        /* From then on. */
        struct store *store; /* NULL: none of it is sent */
        struct stored_file *stored;
        size_t n_stored; /* these files come first */
        struct byte_writer manifest;
        struct log_hold *segments;
        struct io_file *checkpoint; /* NULL: none */
        uint64_t checkpoint_index;
        uint64_t checkpoint_log_start_index; /* where the log begins, as it says */
        uint64_t checkpoint_bytes;
        uint64_t checkpoint_identity;
        bool has_bad_checkpoint; /* newer than that */
        usec_t end_usec;         /* it is dropped then at the latest */
        bool is_at_end;          /* of a file: what was asked for last */
        size_t n_reads;          /* under way, or waiting */
        bool is_closed;          /* freed with the last of them */
};

struct ship_read {
        struct list link;
        struct io_job job;
        struct ship_hold *hold;
        void *ask;
        struct io_file *file;             /* borrows from the hold */
        const struct stored_file *stored; /* instead of that */
        uint64_t pos;
        uint32_t n_bytes;
        struct buf *buf;
        uint32_t crc;
};

struct ship_source {
        struct io *io;
        ship_answer_t on_answer;
        void (*on_event_done)(void *userdata);
        void *userdata;
        uint64_t rate;
        usec_t next_usec; /* when the next read may begin */
        uint64_t sent_bytes;
        struct list holds;
        struct list waiting; /* reads */
        struct list reading;
        size_t n_waiting, n_reading, n_holds;
        struct io_timer timer;
};

static void answer(struct ship_source *s, void *ask, const void *message) {
        s->on_answer(s->userdata, ask, &(const struct ship_answer){ .message = message });
}

static void refuse(struct ship_source *s, void *ask, enum drmq_error error, const char *text) {
        s->on_answer(s->userdata, ask, &(const struct ship_answer){ .error = error, .text = text });
}

/* ---- Holds ---- */

static struct ship_hold *hold_free(struct ship_hold *h) {
        if (!h)
                return NULL;

        io_timer_cancel(h->source->io, &h->timer);
        io_cancel(h->source->io, &h->job);
        h->source->n_holds--;
        list_remove(&h->link);
        store_unref(h->store);
        mem_free(h->stored);
        byte_writer_done(&h->manifest);
        log_hold_free(h->segments);
        io_file_unref(h->checkpoint);
        mem_free(h->dir);
        return mem_free(h);
}

static void hold_close(struct ship_hold *h) {
        h->is_closed = true;
        if (h->n_reads == 0)
                hold_free(h);
}

static void hold_use(struct ship_hold *h) {
        struct io *io = h->source->io;

        if (io_timer_set(io, &h->timer, MIN(usec_add(io_now(io), SHIP_HOLD_USEC), h->end_usec)) < 0)
                hold_close(h); /* nobody would ever drop it */
}

/* Ends what is being opened. */
static void hold_refuse(struct ship_hold *h, enum drmq_error error, const char *text) {
        struct ship_source *s = h->source;
        void *ask = TAKE_PTR(h->ask);

        hold_free(h);
        refuse(s, ask, error, text);
}

/* The newest good checkpoint that is not behind what is held. */
static int run_find(struct io_job *job) {
        struct ship_hold *h = CONTAINER_OF(job, struct ship_hold, job);
        char **names;
        size_t n;
        int r;

        r = io_list(job->io, h->dir, &names, &n);
        if (r < 0)
                return r;
        for (size_t i = n; i > 0 && r >= 0 && !h->checkpoint; i--) {
                _cleanup_(checkpoint_done) struct checkpoint c = {};
                _cleanup_(mem_freep) char *path = NULL;
                uint8_t header[CHECKPOINT_HEADER_BYTES];
                uint64_t index;

                if (!checkpoint_name_parse(names[i - 1], &index) || index > h->last_index)
                        continue;
                path = mem_asprintf("%s/%s", h->dir, names[i - 1]);
                r = path ? checkpoint_read(job->io, path, h->number, index, &c) : -ENOMEM;
                if (r >= 0)
                        r = state_decode_log_start(
                                c.body, c.body_bytes, &h->checkpoint_log_start_index);
                if (r == -EBADMSG || r == -ENOENT) {
                        h->has_bad_checkpoint = h->has_bad_checkpoint || r == -EBADMSG;
                        r = 0; /* the one before, then */
                        continue;
                }
                if (r >= 0)
                        r = io_open(job->io, path, IO_OPEN_READ, &h->checkpoint);
                if (r >= 0 && io_pread(h->checkpoint, header, sizeof(header), 0, 0) !=
                                      (ssize_t) sizeof(header))
                        r = -EIO;
                h->checkpoint_index = index;
                h->checkpoint_bytes = CHECKPOINT_HEADER_BYTES + c.body_bytes;
                h->checkpoint_identity = crc32c(0, header, sizeof(header));
        }
        io_names_free(names, n);
        return r;
}

static size_t n_files(const struct ship_hold *h) {
        return h->n_stored + log_hold_n(h->segments) + (h->checkpoint != NULL);
}

static bool hold_joins(const struct ship_hold *h) {
        struct log_hold_segment g;

        if (log_hold_n(h->segments) == 0)
                return false;

        log_hold_segment(h->segments, 0, &g);
        return g.first_index > 1 && h->has_index >= g.first_index - 1;
}

static void hold_add_stored(struct ship_hold *h,
                            enum catch_up_kind kind,
                            const char *path,
                            uint64_t id,
                            uint64_t n_bytes) {
        h->stored[h->n_stored++] = (struct stored_file){
                .path = path,
                .row = { .kind = (uint8_t) kind,
                         .index = le64_of(id),
                         .n_bytes = le64_of(n_bytes),
                         .identity = le64_of(id + kind) },
        };
}

/* A replica whose log is replaced also gets the part of the store that it lacks. */
static int hold_take_store(struct ship_hold *h) {
        const struct moved *moved = &h->shard->state->moved;
        struct store *store = shard_log_store(h->shard->log);

        if (h->has_index >= h->last_index || hold_joins(h) ||
            (store->sequence == 0 && !store->is_lost))
                return 0;
        if (store->is_lost)
                return -EBADMSG;
        if (store->last_index > h->checkpoint_index)
                return -EAGAIN; /* there is a newer checkpoint */
        if (h->split_id != moved->split_id || (h->has_seed && !moved->seed))
                return -EAGAIN; /* S4 */

        h->store = store_ref(store);
        h->stored = new (struct stored_file, 2 * store->n_packs + 1);
        if (!h->stored || store_encode(store, &h->manifest) < 0)
                return -ENOMEM;

        /* An unreadable pack is listed in the manifest, so the replica knows what it lacks. */
        for (size_t i = 0; i < store->n_packs; i++) {
                const struct pack *p = store->packs[i];

                if (p->info.last_index <= h->store_index || p->health == PACK_UNREADABLE)
                        continue;
                if (p->info.has_segment)
                        hold_add_stored(h,
                                        CATCH_UP_PACK_SEGMENT,
                                        p->data_path,
                                        p->info.id,
                                        p->info.data_bytes);
                hold_add_stored(h, CATCH_UP_PACK, p->path, p->info.id, pack_file_bytes(&p->info));
        }
        /* Its checksum tells it from the manifest of any other sender. */
        hold_add_stored(h,
                        CATCH_UP_MANIFEST,
                        NULL,
                        store->sequence << 32U | le32_load(h->manifest.data),
                        h->manifest.size);
        return 0;
}

static int hold_answer(struct ship_hold *h) {
        Drmq__Proto__CatchUpOpenResponse m = DRMQ__PROTO__CATCH_UP_OPEN_RESPONSE__INIT;
        _cleanup_(mem_freep) struct catch_up_file *table = NULL;
        struct catch_up_file *files;
        struct log_hold_segment g = {};
        const size_t n = log_hold_n(h->segments);

        table = new0(struct catch_up_file, h->n_stored + n + 1);
        if (!table)
                return -ENOMEM;

        for (size_t i = 0; i < h->n_stored; i++)
                table[i] = h->stored[i].row;
        files = table + h->n_stored;
        for (size_t i = 0; i < n; i++) {
                log_hold_segment(h->segments, i, &g);
                files[i].kind = CATCH_UP_SEGMENT;
                files[i].index = le64_of(g.first_index);
                files[i].n_bytes = le64_of(g.n_bytes);
                files[i].identity = le64_of(g.identity);
        }
        if (h->checkpoint) {
                files[n].kind = CATCH_UP_CHECKPOINT;
                files[n].index = le64_of(h->checkpoint_index);
                files[n].n_bytes = le64_of(h->checkpoint_bytes);
                files[n].identity = le64_of(h->checkpoint_identity);
        }
        m.joins = hold_joins(h);
        m.hold = h->id;
        m.last_index = h->last_index;
        m.last_term = h->last_term;
        h->source->on_answer(h->source->userdata,
                             TAKE_PTR(h->ask),
                             &(const struct ship_answer){
                                     .message = &m,
                                     .table = table,
                                     .table_bytes = n_files(h) * sizeof(files[0]),
                             });
        return 0;
}

/* The segments that a replica with so much needs, and its state from the checkpoint on. */
static int hold_take_segments(struct ship_hold *h) {
        struct shard_log *log = h->shard->log;
        const uint64_t first_index = shard_log_first_index(log);
        uint64_t from_index = MIN(h->has_index, h->checkpoint_index) + 1;
        struct log_hold_segment g;
        int r;

        if (h->has_index >= h->last_index) /* it needs nothing */
                return shard_log_hold(log, h->last_index + 1, 0, &h->segments);
        if (h->checkpoint_index + 1 < first_index)
                return -EAGAIN; /* dropped meanwhile: there is a newer checkpoint */
        if (h->has_index + 1 < first_index) {
                from_index = 0; /* it has nothing that ours goes on from */
                if (MAX(h->checkpoint_log_start_index, shard_log_store(log)->last_index) + 1 <
                    first_index)
                        return -EAGAIN; /* likewise: what it says is there would be missing */
        }

        r = shard_log_hold(log, from_index, h->last_index, &h->segments);
        if (r < 0)
                return r;
        /* If the log has no committed entry, the checkpoint and the store are all that there is to send.
         * Waiting for one could take forever, because the leader may need this replica to commit it. */
        if (log_hold_n(h->segments) == 0)
                return h->checkpoint_index == h->last_index && first_index > h->last_index
                               ? 0
                               : -EAGAIN;
        log_hold_segment(h->segments, log_hold_n(h->segments) - 1, &g);
        return g.last_index >= h->last_index ? 0 : -EAGAIN;
}

static void hold_found(struct ship_hold *h, int r) {
        if (!h->shard) {
                hold_refuse(h, DRMQ_ERROR_NOT_LEADER, "The shard is no longer on this node");
                return;
        }
        if (h->has_bad_checkpoint) /* the log may not have any more what another one needs */
                shard_on_bad_checkpoint(
                        h->shard, h->checkpoint_index, h->checkpoint_log_start_index);
        if (r >= 0)
                r = hold_take_segments(h);
        if (r >= 0)
                r = hold_take_store(h);
        if (r >= 0)
                r = hold_answer(h);
        if (r < 0) {
                hold_refuse(h,
                            r == -EBADMSG ? DRMQ_ERROR_DAMAGED : drmq_error_from_errno(r),
                            "Cannot retain the log files for catch-up");
                return;
        }

        h->shard = NULL;
        h->end_usec = usec_add(io_now(h->source->io), SHIP_SLOW_USEC);
        hold_use(h);
}

static void on_found(struct io_job *job, int r) {
        struct ship_hold *h = CONTAINER_OF(job, struct ship_hold, job);
        struct ship_source *s = h->source;

        hold_found(h, r);
        s->on_event_done(s->userdata);
}

/* The index of the last closed segment; 0: none. */
static uint64_t closed_index(const struct shard_log *log) {
        for (size_t i = shard_log_n_segments(log); i > 0; i--) {
                struct shard_log_segment g;

                shard_log_segment(log, i - 1, &g);
                if (g.is_closed)
                        return g.last_index;
        }

        return 0;
}

static bool leads(const struct shard *s, uint64_t term) {
        return s && !s->has_failed && s->raft && raft_role(s->raft) == RAFT_LEADER &&
               raft_term(s->raft) == term;
}

static void hold_look(struct ship_hold *h) {
        struct io *io = h->source->io;
        struct shard *shard = h->shard;
        const usec_t now = io_now(io);
        int r;

        if (!leads(shard, h->term)) {
                hold_refuse(h, DRMQ_ERROR_NOT_LEADER, "This node is not the leader of the shard");
                return;
        }
        if (closed_index(shard->log) >= h->last_index) {
                h->job = (struct io_job){ .run = run_find, .done = on_found };
                io_submit(io, IO_LANE_READ, &h->job);
                return;
        }

        /* Else who lost its disk would wait until others have room again. */
        r = shard_log_roll_anyway(shard->log);
        if (r < 0 && r != -EBUSY)
                hold_refuse(h, drmq_error_from_errno(r), "Cannot start a new log segment");
        else if (now >= usec_add(h->begun_usec, SHIP_OPEN_USEC))
                hold_refuse(
                        h, DRMQ_ERROR_BUSY, "The active log segment is not closed yet; try again");
        else if (io_timer_set(io, &h->timer, usec_add(now, POLL_USEC)) < 0)
                hold_refuse(h, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
}

static void hold_on_timer(struct io_timer *t, void *userdata) {
        struct ship_hold *h = userdata;
        struct ship_source *s = h->source;

        (void) t;
        if (h->ask)
                hold_look(h);
        else
                hold_close(h);
        s->on_event_done(s->userdata);
}

/* So many that each has its turn, chunk by chunk, in half the time that who asks waits for one: the other half is
 * the wire's. Who gives up begins anew, and what is read for him all the same takes its time from the others. */
static size_t holds_max(const struct ship_source *s) {
        const uint64_t n = s->rate * (SHIP_CALL_USEC / 2 / USEC_PER_SEC) / SHIP_CHUNK_BYTES;

        return s->rate > 0 ? (size_t) MIN(MAX(n, UINT64_C(1)), (uint64_t) SHIP_HOLDS_MAX)
                           : SHIP_HOLDS_MAX;
}

/* S1. Whoever leads has what is committed (thesis 3.6); the term tells where disks have lost it. */
static void hold_set_end(struct ship_hold *h, const Drmq__Proto__CatchUpOpenRequest *q) {
        const struct shard *s = h->shard;
        uint64_t term;

        h->last_index = s->state->index;
        h->last_term = s->state->term;
        h->split_id = s->state->moved.split_id;
        h->has_seed = s->state->moved.seed;
        if (q->commit_index <= h->last_index || raft_term_of(s->raft, q->commit_index, &term) < 0 ||
            term != q->commit_term)
                return;
        h->last_index = q->commit_index;
        h->last_term = term;
}

void ship_source_open(struct ship_source *s,
                      struct shard *shard,
                      uint64_t node_id,
                      const Drmq__Proto__CatchUpOpenRequest *q,
                      void *ask) {
        struct ship_hold *h;

        assert(s);
        assert(q);

        if (!leads(shard, q->term)) {
                refuse(s, ask, DRMQ_ERROR_NOT_LEADER, "This node is not the leader of the shard");
                return;
        }
        LIST_FOREACH(&s->holds, i, struct ship_hold, link)
                if (i->node_id == node_id && i->number == shard->number && !i->ask &&
                    !i->is_closed) {
                        /* It begins anew. A file is verified when its end has come: it may be bad. */
                        if (i->is_at_end)
                                (void) shard_on_unreadable(
                                        shard, /* index= */ 0, io_now(shard->io));
                        hold_close(i);
                }
        if (s->n_holds >= holds_max(s)) {
                refuse(s,
                       ask,
                       DRMQ_ERROR_BUSY,
                       "Too many catch-up transfers are in progress; try again");
                return;
        }

        h = new0(struct ship_hold, 1);
        if (h)
                h->dir = mem_strdup(shard->dir);
        if (!h || !h->dir) {
                mem_free(h);
                refuse(s, ask, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        h->source = s;
        h->node_id = node_id;
        h->number = shard->number;
        h->ask = ask;
        h->shard = shard;
        h->term = q->term;
        h->has_index = q->has_index;
        h->store_index = q->store_index;
        hold_set_end(h, q);
        h->begun_usec = io_now(s->io);
        h->timer = (struct io_timer){ .on_timer = hold_on_timer, .userdata = h };
        do
                h->id = io_random_u64(s->io);
        while (h->id == 0);
        list_append(&s->holds, &h->link);
        s->n_holds++;
        hold_look(h);
}

void ship_source_close(struct ship_source *s,
                       uint64_t node_id,
                       const Drmq__Proto__CatchUpCloseRequest *q,
                       void *ask) {
        Drmq__Proto__CatchUpCloseResponse m = DRMQ__PROTO__CATCH_UP_CLOSE_RESPONSE__INIT;

        assert(s);
        assert(q);

        LIST_FOREACH(&s->holds, h, struct ship_hold, link)
                if (h->id == q->hold && h->node_id == node_id && !h->ask && !h->is_closed)
                        hold_close(h);
        answer(s, ask, &m);
}

void ship_source_forget(struct ship_source *s, const struct shard *shard) {
        assert(s);

        LIST_FOREACH(&s->holds, h, struct ship_hold, link)
                if (h->shard == shard) {
                        h->shard = NULL;
                        if (!io_job_is_pending(&h->job)) /* else its end says so */
                                hold_look(h);
                }
}

/* ---- Reads ---- */

static void read_free(struct ship_read *d) {
        struct ship_hold *h = d->hold;

        list_remove(&d->link);
        buf_unref(d->buf);
        mem_free(d);
        h->n_reads--;
        if (h->is_closed && h->n_reads == 0)
                hold_free(h);
}

static ssize_t read_stored(struct ship_read *d) {
        _cleanup_(io_file_unrefp) struct io_file *file = NULL;
        ssize_t n;

        if (!d->stored->path) {
                memcpy(d->buf->data, d->hold->manifest.data + d->pos, d->n_bytes);
                return d->n_bytes;
        }

        n = io_open(d->job.io, d->stored->path, IO_OPEN_READ, &file);
        if (n >= 0)
                n = io_pread(file, d->buf->data, d->n_bytes, d->pos, /* flags= */ 0);
        if (n < 0)
                return n;

        /* If the file has been truncated, the replica finds the same batches corrupt. */
        memset(d->buf->data + n, 0, d->n_bytes - (size_t) n);
        return d->n_bytes;
}

static int run_read(struct io_job *job) {
        struct ship_read *d = CONTAINER_OF(job, struct ship_read, job);
        ssize_t n;

        n = d->stored ? read_stored(d)
                      : io_pread(d->file, d->buf->data, d->n_bytes, d->pos, /* flags= */ 0);
        if (n < 0)
                return (int) n;
        if (n != (ssize_t) d->n_bytes)
                return -EIO;

        d->crc = crc32c(0, d->buf->data, d->n_bytes);
        return 0;
}

static void reads_try(struct ship_source *s);

static void on_read(struct io_job *job, int r) {
        struct ship_read *d = CONTAINER_OF(job, struct ship_read, job);
        struct ship_source *s = d->hold->source;
        Drmq__Proto__CatchUpReadResponse m = DRMQ__PROTO__CATCH_UP_READ_RESPONSE__INIT;
        void *ask = d->ask;

        s->n_reading--;
        d->hold->end_usec = usec_add(d->hold->end_usec, d->n_bytes * USEC_PER_SEC / SHIP_RATE_MIN);
        if (!d->hold->is_closed)
                hold_use(d->hold);
        if (r < 0)
                refuse(s, ask, DRMQ_ERROR_DAMAGED, "The file cannot be read");
        else {
                struct slice body = slice_of(d->buf, d->buf->data, d->n_bytes);

                m.crc32c = d->crc;
                s->on_answer(s->userdata,
                             ask,
                             &(const struct ship_answer){ .message = &m, .body = &body });
                slice_done(&body);
        }
        read_free(d);
        reads_try(s);
        s->on_event_done(s->userdata);
}

void ship_source_charge(struct ship_source *s, uint64_t n_bytes) {
        s->sent_bytes += n_bytes;
        if (s->rate > 0)
                s->next_usec = usec_add(MAX(s->next_usec, usec_sub(io_now(s->io), BURST_USEC)),
                                        n_bytes * USEC_PER_SEC / s->rate);
}

usec_t ship_source_free_usec(const struct ship_source *s) {
        if (s->rate == 0)
                return 0;
        /* Reads go first, because a hold that is read too slowly ends. */
        return s->n_waiting > 0 ? usec_add(MAX(s->next_usec, io_now(s->io)), POLL_USEC)
                                : s->next_usec;
}

uint64_t ship_source_sent_bytes(const struct ship_source *s) {
        return s->sent_bytes;
}

static void reads_try(struct ship_source *s) {
        while (s->n_waiting > 0 && s->n_reading < SHIP_READS_MAX) {
                struct ship_read *d = list_first(&s->waiting, struct ship_read, link);
                const usec_t now = io_now(s->io);

                if (s->rate > 0 && s->next_usec > now) {
                        /* Without memory for a timer it is not held back. */
                        if (io_timer_set(s->io, &s->timer, s->next_usec) >= 0)
                                return; /* S3 */
                }
                ship_source_charge(s, d->n_bytes);

                s->n_waiting--;
                list_remove(&d->link);
                d->buf = buf_new(d->n_bytes);
                if (!d->buf) {
                        refuse(s, d->ask, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                        read_free(d);
                        continue;
                }
                list_append(&s->reading, &d->link);
                s->n_reading++;
                io_submit(s->io, IO_LANE_READ, &d->job);
        }
}

static void source_on_timer(struct io_timer *t, void *userdata) {
        struct ship_source *s = userdata;

        (void) t;
        reads_try(s);
        s->on_event_done(s->userdata);
}

static struct ship_hold *find_hold(struct ship_source *s, uint64_t id, uint64_t node_id) {
        LIST_FOREACH(&s->holds, h, struct ship_hold, link)
                if (h->id == id && h->node_id == node_id && !h->ask && !h->is_closed)
                        return h;

        return NULL;
}

void ship_source_read(struct ship_source *s,
                      uint64_t node_id,
                      const Drmq__Proto__CatchUpReadRequest *q,
                      void *ask) {
        struct log_hold_segment g = {};
        struct ship_hold *h;
        struct ship_read *d;

        assert(s);
        assert(q);

        h = find_hold(s, q->hold, node_id);
        if (!h) {
                refuse(s,
                       ask,
                       DRMQ_ERROR_UNKNOWN_SNAPSHOT,
                       "The files of this catch-up transfer are no longer retained");
                return;
        }
        if (q->file < h->n_stored)
                g.n_bytes = le64_get(h->stored[q->file].row.n_bytes);
        else if (q->file - h->n_stored < log_hold_n(h->segments))
                log_hold_segment(h->segments, q->file - h->n_stored, &g);
        else if (q->file < n_files(h)) {
                g.file = h->checkpoint;
                g.n_bytes = h->checkpoint_bytes;
        }
        if (q->position >= g.n_bytes || q->max_bytes == 0) {
                refuse(s,
                       ask,
                       DRMQ_ERROR_INVALID_ARGUMENT,
                       "The requested file or byte range does not exist");
                return;
        }
        if (s->n_waiting >= SHIP_WAITING_MAX) {
                refuse(s, ask, DRMQ_ERROR_BUSY, "Too many catch-up reads are queued; try again");
                return;
        }

        d = new0(struct ship_read, 1);
        if (!d) {
                refuse(s, ask, DRMQ_ERROR_NO_MEMORY, "The node is out of memory");
                return;
        }
        d->hold = h;
        d->ask = ask;
        d->file = g.file;
        d->stored = q->file < h->n_stored ? h->stored + q->file : NULL;
        d->pos = q->position;
        d->n_bytes = (uint32_t) MIN(g.n_bytes - q->position,
                                    (uint64_t) MIN(q->max_bytes, SHIP_CHUNK_BYTES));
        d->job = (struct io_job){ .run = run_read, .done = on_read };
        h->is_at_end = d->pos + d->n_bytes == g.n_bytes;
        h->n_reads++;
        list_append(&s->waiting, &d->link);
        s->n_waiting++;
        hold_use(h);
        reads_try(s);
}

/* ---- Life ---- */

int ship_source_new(struct io *io,
                    uint64_t bytes_per_second,
                    ship_answer_t on_answer,
                    void (*on_event_done)(void *userdata),
                    void *userdata,
                    struct ship_source **ret) {
        struct ship_source *s;

        assert(io);
        assert(on_answer);
        assert(ret);

        s = new0(struct ship_source, 1);
        if (!s)
                return -ENOMEM;

        s->io = io;
        s->rate = bytes_per_second;
        s->on_answer = on_answer;
        s->on_event_done = on_event_done;
        s->userdata = userdata;
        list_init(&s->holds);
        list_init(&s->waiting);
        list_init(&s->reading);
        s->timer = (struct io_timer){ .on_timer = source_on_timer, .userdata = s };

        *ret = s;
        return 0;
}

struct ship_source *ship_source_free(struct ship_source *s) {
        if (!s)
                return NULL;

        io_timer_cancel(s->io, &s->timer);
        LIST_FOREACH(&s->waiting, d, struct ship_read, link) {
                refuse(s, d->ask, DRMQ_ERROR_STOPPING, "The node is stopping");
                read_free(d);
        }
        LIST_FOREACH(&s->reading, d, struct ship_read, link) {
                io_cancel(s->io, &d->job);
                refuse(s, d->ask, DRMQ_ERROR_STOPPING, "The node is stopping");
                read_free(d);
        }
        LIST_FOREACH(&s->holds, h, struct ship_hold, link) {
                if (h->ask)
                        refuse(s, TAKE_PTR(h->ask), DRMQ_ERROR_STOPPING, "The node is stopping");
                hold_free(h);
        }
        return mem_free(s);
}

void ship_source_set_rate(struct ship_source *s, uint64_t bytes_per_second) {
        assert(s);

        s->rate = bytes_per_second;
        io_timer_cancel(s->io, &s->timer);
        reads_try(s);
}

size_t ship_source_n_holds(const struct ship_source *s) {
        assert(s);
        return s->n_holds;
}
