/* SPDX-License-Identifier: Apache-2.0 */

#include "log/journal/journal.h"

#include "base/alloc.h"
#include "base/bug.h"
#include "base/crc32c.h"
#include "log/datadir.h"
#include "log/journal/file.h"
#include "log/journal/stamp.h"

#define RECORD_QUEUE (DATADIR_QUEUE - 1)
/* A larger group is not worth writing twice. */
#define GROUP_BYTES_SMALL ((size_t) 64 << 10)
/* A large group costs a seal, so this many small ones must follow it before the next run begins. */
#define SMALL_STREAK 8u
#define TICK_USEC USEC_PER_SEC
/* With fewer small writes in a tick, the node is not busy. */
#define BUSY_WRITES 32u
/* Creating the file writes the whole ring. If the load returns within this time, the new file is kept
 * through pauses of that length. */
#define PAUSE_USEC (30 * USEC_PER_SEC)
/* A streaming run is handled in chunks of this fraction of the ring, but of at most CHUNK_BYTES_MAX. */
#define CHUNK_PART 128u
#define CHUNK_BYTES_MAX (UINT64_C(64) << 10)
#define WRITE_BACK_CHUNKS 2u
/* A member's credit is a counter that grows with the bytes that it writes through the journal, and falls
 * with each sync of its segment. Its limit covers a large group and the SMALL_STREAK that follows. */
#define CREDIT_CHUNKS_PER_SYNC 4u
#define CREDIT_CHUNKS_STREAMING 8u
#define CREDIT_CHUNKS_MAX 128u

enum journal_state {
        STATE_CLOSED,
        STATE_CREATING,
        STATE_OPEN,
        STATE_REMOVING,
        STATE_FAILED,
};

struct journal_member {
        struct journal *journal;
        struct list link;
        struct list run_link;
        struct list waiting_link;
        struct list record_link;
        const struct journal_member_events *events; /* NULL after journal_leave() */
        void *userdata;
        unsigned n_until_small;

        struct io_file *file; /* the segment; NULL if there is no run */
        struct journal_row row;
        uint64_t run_sequence; /* of the run's first record */
        uint32_t sector_bytes;
        struct io_job seal;

        uint64_t credit_bytes;
        uint64_t blank_pos; /* see plan_blank() */
        size_t blank_bytes;
        struct io_job write_back;
        uint64_t write_back_from_pos, write_back_to_pos;
        int write_back_error; /* belongs to the jobs of the shard's queue */
};

struct journal {
        struct io *io;
        struct journal_config config;
        const struct journal_events *events;
        void *userdata;
        enum journal_state state;
        bool is_closing;

        struct list members;
        struct list runs; /* oldest first */
        size_t n_runs;
        struct list waiting;
        struct io_timer turn;

        struct journal_file file; /* belongs to the job that is pending, if any */
        struct io_job file_job;
        usec_t created_usec;
        usec_t pause_end_usec; /* PAUSE_USEC after the last busy tick */
        bool outlasts_pauses;

        struct io_job record_job;
        struct list in_record;
        bool is_gathering;
        size_t record_bytes;
        uint64_t sequence;
        struct journal_stats stats;

        struct io_timer tick;
        usec_t tick_usec;
        uint64_t n_tick_writes;
        uint64_t n_busy_writes;
};

static void fail(struct journal *j, int error, const char *what) {
        if (j->state == STATE_FAILED)
                return;

        j->state = STATE_FAILED; /* N7 */
        LIST_FOREACH(&j->members, m, struct journal_member, link)
                if (m->events)
                        m->events->on_failed(m->userdata, error, what);
}

static void set_timer(struct journal *j, struct io_timer *t, usec_t deadline_usec) {
        const int r = io_timer_set(j->io, t, deadline_usec);

        if (r < 0)
                fail(j, r, "setting a timer");
}

/* ---- Streaming ---- */

static uint64_t chunk_bytes(const struct journal *j) {
        const uint64_t n = MAX(j->config.ring_bytes, JOURNAL_BYTES_MIN) / CHUNK_PART;

        return MIN(ALIGN_TO(n, (uint64_t) JOURNAL_BLOCK_BYTES), CHUNK_BYTES_MAX);
}

bool journal_is_streaming(const struct journal_member *m) {
        return m && m->credit_bytes >= CREDIT_CHUNKS_STREAMING * chunk_bytes(m->journal);
}

/* A group of one sector earns nothing, because its zeroes are small beside the block of its record. */
static void earn_credit(struct journal_member *m, size_t n_bytes) {
        if (n_bytes > LOG_SECTOR_BYTES)
                m->credit_bytes =
                        MIN(m->credit_bytes + n_bytes, CREDIT_CHUNKS_MAX * chunk_bytes(m->journal));
}

static void pay_for_sync(struct journal_member *m) {
        m->credit_bytes -= MIN(m->credit_bytes, CREDIT_CHUNKS_PER_SYNC * chunk_bytes(m->journal));
}

/* Allocated space is not in the page cache, and small writes would bring it there in small pages, which
 * take longer to write back and to read. So the group that enters a chunk first fills it with zeroes,
 * which later groups replace before they reach the disk. */
static void plan_blank(struct journal_member *m, const struct segment *s) {
        const uint64_t n = chunk_bytes(m->journal), pos = (journal_row_end(&m->row) - 1) / n * n;

        m->blank_pos = pos;
        m->blank_bytes = 0;
        if (journal_is_streaming(m) && pos >= m->row.group_pos)
                m->blank_bytes = (size_t) MIN(n, s->zeroed_pos - pos);
}

static int run_write_back(struct io_job *job) {
        struct journal_member *m = CONTAINER_OF(job, struct journal_member, write_back);

        m->write_back_error = io_write_back(m->file, m->write_back_from_pos, m->write_back_to_pos);
        return m->write_back_error;
}

static void on_write_back_done(struct io_job *job, int r) {
        struct journal *j = CONTAINER_OF(job, struct journal_member, write_back)->journal;

        if (r < 0)
                fail(j, r, "writing to the log");
        else
                j->stats.n_write_backs++;
}

/* The seal uses the same queue, so it follows this job. */
static void start_write_back(struct journal_member *m) {
        const uint64_t n = WRITE_BACK_CHUNKS * chunk_bytes(m->journal);
        const uint64_t pos = journal_row_end(&m->row) / n * n;

        if (!journal_is_streaming(m) || io_job_is_pending(&m->write_back) ||
            pos <= m->write_back_to_pos)
                return;

        m->write_back_from_pos = m->write_back_to_pos;
        m->write_back_to_pos = pos;
        m->write_back.n_bytes = (size_t) (pos - m->write_back_from_pos);
        m->write_back.queue = m->row.shard;
        io_submit(m->journal->io, IO_LANE_LOG, &m->write_back);
}

/* ---- Runs ---- */

static void member_free(struct journal_member *m) {
        io_cancel(m->journal->io, &m->seal);
        io_cancel(m->journal->io, &m->write_back);
        io_file_unref(m->file);
        list_remove(&m->link);
        mem_free(m);
}

static uint64_t sealed_end(const struct journal_member *m) {
        return ALIGN_TO(journal_row_end(&m->row), (uint64_t) m->sector_bytes);
}

static int run_seal(struct io_job *job) {
        const struct journal_member *m = CONTAINER_OF(job, struct journal_member, seal);
        const uint64_t pos = journal_row_end(&m->row);
        const size_t n = (size_t) (sealed_end(m) - pos);
        uint8_t padding[IO_SECTOR_BYTES_MAX];
        int r;

        if (m->write_back_error < 0)
                return m->write_back_error; /* N7; the sync would not report it again */

        journal_padding_encode(&m->row, padding, n);
        r = io_pwrite(m->file, padding, n, pos);
        return r < 0 || BUG(JOURNAL_SKIP_SEAL) ? r : io_fdatasync(m->file);
}

static void start_seal(struct journal_member *m) {
        if (io_job_is_pending(&m->seal) || !list_is_empty(&m->record_link))
                return;

        pay_for_sync(m);
        m->seal.queue = m->row.shard;
        io_submit(m->journal->io, IO_LANE_LOG, &m->seal);
}

/* The part of the ring that the member's run keeps from being reused. */
static uint64_t held_bytes(const struct journal_member *m) {
        return m->journal->sequence - m->run_sequence;
}

/* Starts the seals that are due, and the removal of the file after the last one (N2). */
static void release_ring(struct journal *j) {
        if (j->state != STATE_OPEN)
                return;

        LIST_FOREACH(&j->runs, m, struct journal_member, run_link) {
                if (!j->is_closing && held_bytes(m) < j->file.header.ring_bytes / 4 * 3)
                        break;
                start_seal(m);
        }
        if (j->is_closing && j->n_runs == 0) {
                j->state = STATE_REMOVING;
                io_timer_cancel(j->io, &j->tick);
                io_submit(j->io, IO_LANE_LOG, &j->file_job);
        }
}

static void on_seal_done(struct io_job *job, int r) {
        struct journal_member *m = CONTAINER_OF(job, struct journal_member, seal);
        struct journal *j = m->journal;

        if (r < 0)
                fail(j, r, "syncing the log");
        if (j->state == STATE_FAILED)
                return;

        m->file = io_file_unref(m->file);
        list_remove(&m->run_link);
        j->n_runs--;
        if (m->events)
                m->events->on_sealed(m->userdata, sealed_end(m));
        else
                member_free(m);
        release_ring(j);
}

/* ---- Records ---- */

static int run_record(struct io_job *job) {
        static const uint8_t zeroes[CHUNK_BYTES_MAX];
        struct journal *j = CONTAINER_OF(job, struct journal, record_job);
        int r;

        r = journal_file_write(&j->file, j->sequence, j->record_bytes); /* N1 */
        LIST_FOREACH(&j->in_record, m, struct journal_member, record_link) {
                if (r >= 0 && m->blank_bytes > 0)
                        r = io_pwrite(m->file, zeroes, m->blank_bytes, m->blank_pos);
                if (r >= 0)
                        r = io_pwrite(m->file,
                                      j->file.record + m->row.data_pos,
                                      m->row.group_bytes,
                                      m->row.group_pos);
        }
        return r;
}

static void submit_record(struct journal *j) {
        const struct journal_record record = {
                .sequence = j->sequence,
                .rows_pos = (uint32_t) j->record_bytes,
                .n_rows = (uint32_t) j->n_runs,
        };
        uint8_t *p = j->file.record + record.rows_pos;

        LIST_FOREACH(&j->runs, m, struct journal_member, run_link) { /* N3 */
                journal_row_encode(&m->row, p);
                p += JOURNAL_ROW_BYTES;
        }
        journal_record_encode(&record, j->file.header.salt, j->file.record);
        j->record_bytes = journal_record_length(&record);
        j->record_job.n_bytes = journal_record_space(&j->file.header, j->record_bytes);
        io_submit(j->io, IO_LANE_LOG, &j->record_job);
}

/* Groups are collected only now, so that they keep growing while the previous record is written. Half
 * of a record is filled freely, a quarter is for the last group, and a quarter for the rows. */
static void on_turn(_unused_ struct io_timer *t, void *userdata) {
        struct journal *j = userdata;
        struct journal_member *m;

        if (io_job_is_pending(&j->record_job))
                return;

        j->record_bytes = JOURNAL_RECORD_HEADER_BYTES;
        j->record_job.off_loop = false;
        j->is_gathering = true;
        while (j->record_bytes <= j->file.capacity / 2 &&
               (m = list_pop(&j->waiting, struct journal_member, waiting_link)))
                m->events->on_turn(m->userdata);
        j->is_gathering = false;
        if (j->state == STATE_OPEN && !list_is_empty(&j->in_record))
                submit_record(j);
}

static void on_record_done(struct io_job *job, int r) {
        struct journal *j = CONTAINER_OF(job, struct journal, record_job);
        struct journal_member *m;

        if (r < 0) {
                fail(j, r, "writing to the log");
                return;
        }

        j->sequence += journal_record_space(&j->file.header, j->record_bytes);
        j->stats.n_records++;
        j->stats.written_bytes += job->n_bytes;
        while (j->state != STATE_FAILED &&
               (m = list_pop(&j->in_record, struct journal_member, record_link))) {
                m->row.data_pos = 0;
                start_write_back(m);
                if (m->events)
                        m->events->on_written(m->userdata);
        }
        release_ring(j);
        if (!list_is_empty(&j->waiting))
                set_timer(j, &j->turn, 0);
}

void journal_write(struct journal_member *m,
                   const struct segment *s,
                   const struct group_header *header,
                   const uint8_t *data) {
        struct journal *j = m->journal;

        assert(j->is_gathering);

        if (!m->file) {
                m->file = io_file_ref(s->file);
                m->run_sequence = j->sequence;
                m->write_back_to_pos = s->end_pos;
                m->row = (struct journal_row){
                        .shard = s->header.shard,
                        .first_index = s->header.first_index,
                        .salt = s->header.salt,
                        .run_pos = (uint32_t) s->end_pos,
                };
                list_append(&j->runs, &m->run_link);
                j->n_runs++;
        }
        m->row.last_index = header->last_index;
        m->row.last_term = header->last_term;
        m->row.commit_index = header->commit_index;
        m->row.group_pos = (uint32_t) s->end_pos;
        m->row.group_bytes = header->length_bytes;
        m->row.group_checksum = crc32c(0, data, header->length_bytes);
        m->row.data_pos = (uint32_t) j->record_bytes;
        memcpy(j->file.record + j->record_bytes, data, header->length_bytes);
        j->record_bytes += header->length_bytes;
        earn_credit(m, header->length_bytes);
        plan_blank(m, s);
        list_append(&j->in_record, &m->record_link);
}

/* ---- Creating and removing the file ---- */

static void begin_tick(struct journal *j) {
        j->tick_usec = io_now(j->io);
        j->n_tick_writes = 0;
        if (j->state == STATE_OPEN)
                set_timer(j,
                          &j->tick,
                          MIN(usec_add(j->tick_usec, TICK_USEC),
                              usec_add(j->created_usec, j->config.erase_usec)));
}

static bool is_busy(const struct journal *j) {
        return j->n_tick_writes >= MIN((uint64_t) BUSY_WRITES, j->config.start_writes);
}

static void on_tick(_unused_ struct io_timer *t, void *userdata) {
        struct journal *j = userdata;
        const usec_t now = io_now(j->io);

        if (is_busy(j))
                j->pause_end_usec = usec_add(now, PAUSE_USEC);
        if ((is_busy(j) || (j->outlasts_pauses && now < j->pause_end_usec)) &&
            now < usec_add(j->created_usec, j->config.erase_usec))
                begin_tick(j);
        else if (!BUG(JOURNAL_KEEP))
                (void) journal_close(j); /* N6 */
}

static int run_create(struct io_job *job) {
        return journal_file_create(&CONTAINER_OF(job, struct journal, file_job)->file);
}

static int run_remove(struct io_job *job) {
        struct journal_file *f = &CONTAINER_OF(job, struct journal, file_job)->file;

        journal_file_done(f);
        return journal_file_remove(f->io, f->dir);
}

static void on_file_done(struct io_job *job, int r) {
        struct journal *j = CONTAINER_OF(job, struct journal, file_job);

        if (r < 0)
                fail(j, r, "creating or removing the commit journal");
        if (j->state == STATE_FAILED)
                return;

        if (j->file.file) {
                j->state = STATE_OPEN;
                j->file_job.run = run_remove;
                j->created_usec = io_now(j->io);
                j->outlasts_pauses = j->created_usec < j->pause_end_usec;
                j->pause_end_usec = usec_add(j->created_usec, PAUSE_USEC);
                j->sequence = 0;
                j->stats.written_bytes += journal_file_bytes(&j->file.header);
                begin_tick(j);
                release_ring(j);
                return;
        }

        /* is_closing keeps one member from creating the file again before the others had their turn. */
        j->state = STATE_CLOSED;
        j->is_closing = true;
        LIST_FOREACH(&j->members, m, struct journal_member, link)
                m->events->on_turn(m->userdata);
        j->is_closing = false;
        j->n_busy_writes = 0;
        j->events->on_closed(j->userdata);
}

static void count_small_write(struct journal *j) {
        struct journal_header *h = &j->file.header;

        j->n_tick_writes++;
        if (j->state != STATE_CLOSED || j->is_closing || j->config.ring_bytes == 0)
                return;

        if (io_now(j->io) >= usec_add(j->tick_usec, TICK_USEC)) {
                if (!is_busy(j))
                        j->n_busy_writes = 0;
                begin_tick(j);
        }
        if (++j->n_busy_writes < j->config.start_writes)
                return;
        h->format = j->events->allowed_format(j->userdata);
        if (h->format == JOURNAL_FORMAT_NONE)
                return;

        j->state = STATE_CREATING;
        h->ring_bytes = (uint32_t) ALIGN_TO(MAX(j->config.ring_bytes, JOURNAL_BYTES_MIN),
                                            JOURNAL_RECORD_PART * JOURNAL_BLOCK_BYTES);
        j->file.reserve_bytes = j->config.reserve_bytes;
        j->file.is_cached = j->config.is_cached;
        h->salt = segment_new_salt(j->io);
        j->file_job.run = run_create;
        io_submit(j->io, IO_LANE_LOG, &j->file_job);
}

bool journal_close(struct journal *j) {
        if (!j || j->state == STATE_CLOSED)
                return true;

        j->is_closing = true;
        release_ring(j);
        return false;
}

bool journal_close_older(struct journal *j, usec_t usec) {
        return (j && j->created_usec > usec) || journal_close(j);
}

/* ---- Members ---- */

static bool can_take(const struct journal_member *m, const struct journal_request *request) {
        const struct journal *j = m->journal;
        const struct journal_member *oldest = list_first(&j->runs, struct journal_member, run_link);
        const struct journal_header *h = &j->file.header;

        if (j->state != STATE_OPEN || j->is_closing || request->n_bytes > j->file.capacity / 4)
                return false;
        if (oldest && held_bytes(oldest) + journal_record_bytes_max(h) > h->ring_bytes &&
            !BUG(JOURNAL_OVERRUN))
                return false; /* N2 */
        if (m->file)
                return true;

        return (j->n_runs + 1) * JOURNAL_ROW_BYTES <= j->file.capacity / 4 &&
               (request->segment->end_pos % request->sector_bytes == 0 || /* N1 */
                BUG(JOURNAL_MID_SECTOR));
}

enum journal_route journal_route(struct journal_member *m, const struct journal_request *request) {
        struct journal *j = m->journal;
        bool is_small, takes;

        if (j->state == STATE_FAILED || io_job_is_pending(&m->seal))
                return JOURNAL_WAIT;

        if (request->n_bytes > GROUP_BYTES_SMALL)
                m->n_until_small = SMALL_STREAK;
        is_small = !request->must_bypass && m->n_until_small == 0;
        takes = is_small && can_take(m, request);
        if (!takes && m->file) {
                start_seal(m); /* N4 */
                return JOURNAL_WAIT;
        }
        if (takes && !j->is_gathering) {
                if (list_is_empty(&j->waiting) && !io_job_is_pending(&j->record_job))
                        set_timer(j, &j->turn, 0);
                if (list_is_empty(&m->waiting_link))
                        list_append(&j->waiting, &m->waiting_link);
                return JOURNAL_WAIT;
        }

        if (is_small && request->n_bytes > GROUP_HEADER_BYTES)
                count_small_write(j);
        if (m->n_until_small > 0)
                m->n_until_small--;
        if (!takes) {
                pay_for_sync(m);
                return JOURNAL_BYPASS;
        }

        m->sector_bytes = request->sector_bytes;
        j->record_job.off_loop |= request->off_loop;
        return JOURNAL_WRITE;
}

int journal_join(struct journal *j,
                 const struct journal_member_events *events,
                 void *userdata,
                 struct journal_member **ret) {
        struct journal_member *m = new0(struct journal_member, 1);

        if (!m)
                return -ENOMEM;

        m->journal = j;
        m->events = events;
        m->userdata = userdata;
        m->seal = (struct io_job){ .run = run_seal, .done = on_seal_done, .off_loop = true };
        m->write_back = (struct io_job){ .run = run_write_back,
                                         .done = on_write_back_done,
                                         .off_loop = true };
        list_init(&m->waiting_link);
        list_init(&m->record_link);
        list_append(&j->members, &m->link);
        *ret = m;
        return 0;
}

struct journal_member *journal_leave(struct journal_member *m) {
        if (!m)
                return NULL;

        m->events = NULL;
        list_remove(&m->waiting_link);
        if (!m->file)
                member_free(m);
        return NULL;
}

int journal_new(struct io *io,
                struct datadir *dir,
                const struct journal_events *events,
                void *userdata,
                struct journal **ret) {
        struct journal *j = new0(struct journal, 1);

        if (!j)
                return -ENOMEM;

        *j = (struct journal){
                .io = io,
                .events = events,
                .userdata = userdata,
                .file = { .io = io, .dir = dir },
                .file_job = { .done = on_file_done, .queue = DATADIR_QUEUE, .off_loop = true },
                .record_job = { .run = run_record, .done = on_record_done, .queue = RECORD_QUEUE },
                .turn = { .on_timer = on_turn, .userdata = j },
                .tick = { .on_timer = on_tick, .userdata = j },
        };
        list_init(&j->members);
        list_init(&j->runs);
        list_init(&j->waiting);
        list_init(&j->in_record);
        *ret = j;
        return 0;
}

struct journal *journal_free(struct journal *j) {
        if (!j)
                return NULL;

        io_cancel(j->io, &j->record_job);
        io_cancel(j->io, &j->file_job);
        io_timer_cancel(j->io, &j->turn);
        io_timer_cancel(j->io, &j->tick);
        LIST_FOREACH(&j->members, m, struct journal_member, link)
                member_free(m);
        journal_file_done(&j->file);
        return mem_free(j);
}

void journal_configure(struct journal *j, const struct journal_config *config) {
        assert(config->ring_bytes <= JOURNAL_BYTES_MAX);

        if (config->ring_bytes != j->config.ring_bytes)
                (void) journal_close(j);
        j->config = *config;
}

struct journal_stats journal_stats(const struct journal *j) {
        return j->stats;
}
