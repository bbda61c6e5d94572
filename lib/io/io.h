/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * struct io: all that raft, log, client and the broker's core can see of the world. Files, time,
 * random numbers, jobs, byte streams and a bucket; nothing else. Three implementations are held to one
 * contract by tests/unit/io/test-io.c:
 *
 *     loop/io-loop.h     the daemon and the client library: epoll, threads, sockets
 *     io/io-posix.h      blocking, for tools and tests that only want files; no streams
 *     tests/sim/world/world.h  the simulator: a seeded network, disk and clock
 *
 * The contract
 *  C1  Callbacks (timers, job completions, streams) are called from the loop, never from inside a
 *      call into io.
 *  C2  Callbacks of one moment come in an order that does not depend on addresses or hashes.
 *  C3  File calls block. On the loop they are legal during start and stop only (and io_pread() with
 *      IO_READ_NOWAIT always); otherwise they belong into a job.
 *  C4  What io_fdatasync() returned 0 for survives a power cut; a name made by create, link, rename
 *      or unlink does so after io_sync_dir() of its folder. Nothing else is promised. After a
 *      failed sync nothing at all is known of the file, and a second sync proves nothing: the
 *      caller stops.
 *  C5  Without a sync a 512-byte sector is on disk as it was, or as it was written, never mixed.
 *      If io_sector_size() is larger, an interrupted write can also destroy the rest of each
 *      physical sector that it touches.
 *  C6  Paths are absolute, or relative to where the implementation was made. Lists of names are
 *      sorted by byte.
 */

#include <sys/uio.h>

#include "base/heap.h"
#include "base/list.h"
#include "base/macro.h"
#include "base/time.h"

struct io;
struct io_bucket;
struct io_job;
struct io_stream;
struct io_timer;
struct address;
struct zone;

#define IO_SECTOR_BYTES 512u
#define IO_SECTOR_BYTES_MAX 4096u

/* An open file; implementations embed it. The count belongs to the loop; a job borrows from who
 * submitted it. */
struct io_file {
        struct io *io;
        unsigned n_refs;
};

enum io_open_flags {
        IO_OPEN_READ = 1 << 0,
        IO_OPEN_WRITE = 1 << 1,
        IO_OPEN_CREATE = 1 << 2, /* must not exist: -EEXIST */
        IO_OPEN_DIRECT = 1 << 3, /* reads come from the disk itself, not from the page cache */
        /* Writes bypass the page cache. They must be whole sectors from aligned memory, and still need a
         * sync. Opening or writing returns -EINVAL if that is not possible. */
        IO_OPEN_UNCACHED = 1 << 4,
        IO_OPEN_RANDOM = 1 << 5, /* a hint: the kernel should not read more than is asked for */
};

enum io_read_flags {
        IO_READ_NOWAIT = 1 << 0, /* -EAGAIN instead of waiting for the disk */
        /* With IO_READ_NOWAIT: if only the first bytes are cached, they may be returned instead of
         * -EAGAIN. A short read then does not mean that the file ends. */
        IO_READ_PARTIAL = 1 << 1,
};

enum io_lane {
        IO_LANE_LOG,        /* one thread a queue; jobs of a queue run in order, one at a time */
        IO_LANE_READ,       /* a pool: reads that are not in the page cache */
        IO_LANE_BACKGROUND, /* zeroing ahead, checkpoints: may wait long */
        IO_LANE_UPLOAD,     /* a pool: puts, deletes and lists of the bucket */
        IO_LANE_DOWNLOAD,   /* a pool: gets for readers of cold data */
        _IO_LANE_MAX,
};

/* The number of jobs that run at the same time. */
#define IO_UPLOAD_THREADS 4u
#define IO_DOWNLOAD_THREADS 8u

struct io_stat {
        uint64_t size_bytes;
        uint64_t n_links;
        bool is_dir;
};

/*
 * A job: run() does blocking work, elsewhere, with nothing but the job's own data and the files it
 * borrows; done() is called on the loop with what run() returned. Embedded in its owner's struct,
 * which stays until done() or io_cancel(). run() may log nothing and touch no other object.
 */
struct io_job {
        int (*run)(struct io_job *job);
        void (*done)(struct io_job *job, int r);
        uint64_t queue; /* IO_LANE_LOG: which queue (the shard's number) */
        /* a hint: how much it writes or reads; small log writes may be done on the loop */
        size_t n_bytes;
        bool off_loop; /* IO_LANE_LOG: never on the loop, which has to go on if this takes long */
        /* The implementation's from io_submit() to done(). */
        struct list link;
        struct io *io;
        enum io_lane lane;
        int result;
        unsigned state;
        bool is_cancelled; /* accessed atomically */
        struct heap_node node;
};

/* Fires once, at or after its deadline. Zero-initialised plus on_timer and userdata is an idle
 * timer. */
struct io_timer {
        void (*on_timer)(struct io_timer *t, void *userdata);
        void *userdata;
        struct heap_node node;
};

enum io_stream_events {
        IO_STREAM_READABLE = 1 << 0, /* bytes, the end, or an error: io_stream_read() tells */
        IO_STREAM_WRITABLE = 1 << 1, /* room; on a new connection: it stands */
};

/* Called when one of the events that were asked for is there; again as long as it is
 * (level-triggered). */
typedef void (*io_stream_handler_t)(struct io_stream *s, unsigned events, void *userdata);

#define IO_REMOTE_MAX 56u
#define IO_BINDING_BYTES 32u
/* The error of a stream if one side has rejected the other's certificate or does not speak TLS. */
#define IO_TLS_FAILED (-EKEYREJECTED)

/* An ordered stream of bytes that arrives in any pieces and breaks at any byte; implementations
 * embed it. */
struct io_stream {
        struct io *io;
        io_stream_handler_t handler;
        void *userdata;
        bool is_local; /* a Unix socket; uid is the peer's then */
        uint32_t uid;
        unsigned n_addresses; /* of the host's name: this one, and those not tried before it */
        uint32_t address; /* the checksum of that one, or of the one that is tried; 0: none yet */
        char remote
                [IO_REMOTE_MAX]; /* the peer of an accepted TCP stream: "10.0.0.1:4711"; else "" */
        /* If its TLS handshake had to wait for those of other clients: until when. USEC_INFINITY: it still waits. */
        usec_t queued_usec;

        /* TLS. These fields are final before the first byte can be read, and the pointers are valid
         * until the stream is closed. */
        bool is_encrypted;
        const char *
                certificate_name; /* the common name in a verified client certificate ("": none), or NULL */
        const char *certificate_subject; /* of the same certificate, as in RFC 2253, or NULL */
        const char *kafka_subject;       /* the same as Kafka spells it, or NULL */
        const uint8_t
                *binding; /* IO_BINDING_BYTES that only the two ends know: io_stream_encrypt() */
        const char *error_text; /* why TLS failed, if a read returned IO_TLS_FAILED; else NULL */
};

/* The packets with data that a connection has sent, and those of them that the network has lost. */
struct io_segments {
        uint64_t n_sent, n_lost;
        usec_t rtt_usec; /* the shortest round trip; 0: not known */
};

struct io_ops {
        usec_t (*now)(struct io *io);
        int64_t (*wall_ms)(struct io *io);
        usec_t (*cpu_usec)(struct io *io);     /* may be NULL: work takes no time */
        uint64_t (*disk_bytes)(struct io *io); /* may be NULL: everything is cached */
        void (*random)(struct io *io, void *p, size_t n);
        /* Returns the TZif file of a valid zone name; free it with mem_free(). */
        int (*read_zone)(struct io *io, const char *name, char **ret, size_t *ret_n);
        void *(*map)(struct io *io, size_t n, bool *ret_is_huge);
        void (*unmap)(struct io *io, void *p, size_t n);

        int (*open)(struct io *io, const char *path, unsigned flags, struct io_file **ret);
        void (*close)(struct io_file *f);
        ssize_t (*pread)(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags);
        ssize_t (*pwrite)(struct io_file *f, const void *p, size_t n, uint64_t pos);
        int (*fdatasync)(struct io_file *f);
        int (*truncate)(struct io_file *f, uint64_t size);
        int (*allocate)(struct io_file *f, uint64_t from_pos, uint64_t to_pos);
        int (*size)(struct io_file *f, uint64_t *ret);
        int (*lock)(struct io_file *f);
        int (*stat)(struct io *io, const char *path, struct io_stat *ret);
        int (*rename)(struct io *io, const char *from, const char *to);
        int (*link)(struct io *io, const char *from, const char *to);
        int (*unlink)(struct io *io, const char *path);
        int (*mkdir)(struct io *io, const char *path);
        int (*rmdir)(struct io *io, const char *path);
        int (*list)(struct io *io, const char *path, char ***ret_names, size_t *ret_n);
        int (*sync_dir)(struct io *io, const char *path);
        int (*space)(struct io *io, const char *path, uint64_t *ret_free, uint64_t *ret_total);
        int (*write_back)(struct io_file *f, uint64_t from_pos, uint64_t to_pos); /* may be NULL */
        void (*prefetch)(struct io_file *f, uint64_t pos, size_t n);              /* may be NULL */
        /* These three may be NULL: sectors have 512 bytes, and files are overwritten in place. */
        uint32_t (*sector_size)(struct io_file *f);
        int (*disable_cow)(struct io *io, const char *path);
        const char *(*cow_name)(struct io *io, const char *path);

        void (*submit)(struct io *io, enum io_lane lane, struct io_job *job);
        void (*cancel)(struct io *io, struct io_job *job);
        int (*timer_set)(struct io *io, struct io_timer *t, usec_t deadline_usec);
        void (*timer_cancel)(struct io *io, struct io_timer *t);

        int (*connect)(struct io *io,
                       const struct address *a,
                       io_stream_handler_t handler,
                       void *userdata,
                       struct io_stream **ret);
        ssize_t (*read)(struct io_stream *s, void *p, size_t n);
        ssize_t (*writev)(struct io_stream *s, const struct iovec *iov, size_t n_iov);
        void (*want)(struct io_stream *s, unsigned events);
        void (*finish)(struct io_stream *s);
        void (*hurry)(struct io_stream *s);  /* may be NULL: there is nothing to do */
        int (*encrypt)(struct io_stream *s); /* may be NULL: not supported */
        struct io_segments (*segments)(struct io_stream *s); /* may be NULL: not known */
        /* All three are NULL if there are no I/O threads. */
        bool (*offload)(struct io_stream *s);
        void (*expect)(struct io_stream *s, void *p, size_t n);
        void (*recall)(struct io_stream *s);
        void (*close_stream)(struct io_stream *s);
};

struct io {
        const struct io_ops *ops;
        /* Overrides io_sector_size(); 0: ask the device. Set it before the first job is submitted. */
        uint32_t sector_bytes;
        struct io_bucket *bucket; /* io/bucket.h; NULL if there is none. Borrowed. */
};

/* Time and chance. */
usec_t io_now(struct io *io);      /* monotonic */
int64_t io_wall_ms(struct io *io); /* wall clock, milliseconds since 1970; may jump */
usec_t io_cpu_usec(struct io *io); /* the CPU time that the calling thread has used */
/* The bytes that the calling thread has read from a disk, as opposed to the page cache. */
uint64_t io_disk_bytes(struct io *io);
void io_random(struct io *io, void *p, size_t n);
uint64_t io_random_u64(struct io *io);
/* Loads a time zone such as "Europe/Berlin" (base/zone.h). It reads one small file, which C3 permits on the
 * loop if the caller keeps the result. Return: 0; -EINVAL not a zone name; -ENOENT no such zone; -ENOMEM; the
 * error of the read. */
[[nodiscard]] int io_read_zone(struct io *io, const char *name, struct zone **ret);

/* Returns @n bytes of memory for direct writes, or NULL. Its address and @n are multiples of
 * IO_SECTOR_BYTES_MAX. @ret_is_huge tells whether all of it has huge pages. */
void *io_map(struct io *io, size_t n, bool *ret_is_huge);
void io_unmap(struct io *io, void *p, size_t n);

/* Files. Negative errno as the system calls give them; -EIO, -ENOSPC, -EMFILE, -ENOENT mean what
 * they say. */
[[nodiscard]] int io_open(struct io *io, const char *path, unsigned flags, struct io_file **ret);
struct io_file *io_file_ref(struct io_file *f);
struct io_file *io_file_unref(struct io_file *f);
DEFINE_CLEANUP(struct io_file *, io_file_unref)
/* Up to @n bytes, fewer only at the end of the file. Return: bytes read; -EAGAIN with
 * IO_READ_NOWAIT only. */
[[nodiscard]] ssize_t io_pread(struct io_file *f, void *p, size_t n, uint64_t pos, unsigned flags);
/* All of @n bytes, short writes continued. Return: 0; after an error any part may be written. */
[[nodiscard]] int io_pwrite(struct io_file *f, const void *p, size_t n, uint64_t pos);
/* Data and the size of the file. */
[[nodiscard]] int io_fdatasync(struct io_file *f);
/* Waits until the device has received what was written to this range, without making it durable.
 * Background writes use it to keep the device's queue short. An error counts as a failed sync. */
[[nodiscard]] int io_write_back(struct io_file *f, uint64_t from_pos, uint64_t to_pos);
/* A hint that starts to load a range into the page cache. It waits only for aligned huge pages (io/huge-pages.h). */
void io_prefetch(struct io_file *f, uint64_t pos, size_t n);
/* Like io_pwrite(), for background work: each small piece is written back before the next, so that neither
 * this write nor its later sync delays the syncs of other files for long. */
[[nodiscard]] int io_pwrite_paced(struct io_file *f, const void *p, size_t n, uint64_t pos);
[[nodiscard]] int io_truncate(struct io_file *f, uint64_t size);
/* From one position up to another the file reads as zeroes, as if they had been written, and has
 * the space; what is written there later takes longer to sync. Return: 0; -EOPNOTSUPP the file
 * system cannot: write them. */
[[nodiscard]] int io_allocate(struct io_file *f, uint64_t from_pos, uint64_t to_pos);
[[nodiscard]] int io_file_size(struct io_file *f, uint64_t *ret);
/* Takes an exclusive lock that ends with the file. Return: 0; -EBUSY somebody holds it. */
[[nodiscard]] int io_lock(struct io_file *f);
/* By path. io_stat() of what is not there: -ENOENT. */
[[nodiscard]] int io_stat(struct io *io, const char *path, struct io_stat *ret);
[[nodiscard]] int io_rename(struct io *io, const char *from, const char *to);
[[nodiscard]] int io_link(struct io *io, const char *from, const char *to);
[[nodiscard]] int io_unlink(struct io *io, const char *path);
[[nodiscard]] int io_mkdir(struct io *io, const char *path);
[[nodiscard]] int io_rmdir(struct io *io, const char *path);
/* Returns new array of new strings, sorted, without . and ..; io_names_free() frees. */
[[nodiscard]] int io_list(struct io *io, const char *path, char ***ret_names, size_t *ret_n);
char **io_names_free(char **names, size_t n);
[[nodiscard]] int io_sync_dir(struct io *io, const char *path);
/* Bytes of the file system that holds @path: free to us, and in all. Returns -ENODATA, and 0 for
 * both, if the file system reports no size, like an unlimited tmpfs. */
[[nodiscard]] int
io_space(struct io *io, const char *path, uint64_t *ret_free, uint64_t *ret_total);
/* The physical sector size of the file's device: IO_SECTOR_BYTES or IO_SECTOR_BYTES_MAX. Blocks. */
uint32_t io_sector_size(struct io_file *f);
/* Asks the file system to overwrite in place the files that are created below the directory @path
 * from now on. Returns 0 also if the file system has no such setting. */
int io_disable_cow(struct io *io, const char *path);
/* Returns the name of the file system if it needs free space to overwrite @path, else NULL. */
const char *io_cow_name(struct io *io, const char *path);

/* Jobs. io_cancel(): the job is the caller's again and done() will not be called; where it is
 * running this waits for its end. Nothing where the job is not submitted. */
void io_submit(struct io *io, enum io_lane lane, struct io_job *job);
void io_cancel(struct io *io, struct io_job *job);
bool io_job_is_pending(const struct io_job *job);
/* Within run(): whether io_cancel() is waiting for this job. Outside a job it returns false. */
bool io_job_is_cancelled(void);

/* A deadline that has passed (0, say) fires once the events that are at hand have been handled.
 * Setting again moves it. Return: 0; -ENOMEM. */
[[nodiscard]] int io_timer_set(struct io *io, struct io_timer *t, usec_t deadline_usec);
void io_timer_cancel(struct io *io, struct io_timer *t);

/**
 * io_connect() - begin a connection
 * @a: where; borrows until return. Host names are resolved, and each address tried, in the
 *         background
 *
 * Nothing is asked for at first: io_stream_want(). A connection that fails becomes readable, and
 * io_stream_read() says why.
 */
[[nodiscard]] int io_connect(struct io *io,
                             const struct address *a,
                             io_stream_handler_t handler,
                             void *userdata,
                             struct io_stream **ret);
/* Return: bytes; 0 the peer ended; -EAGAIN nothing now; another error: the stream is broken for
 * good. */
[[nodiscard]] ssize_t io_stream_read(struct io_stream *s, void *p, size_t n);
/* Return: bytes taken (may be fewer than given); -EAGAIN no room now; another error as above. */
[[nodiscard]] ssize_t io_stream_writev(struct io_stream *s, const struct iovec *iov, size_t n_iov);
/* Which events the handler is called for from now on. */
void io_stream_want(struct io_stream *s, unsigned events);
/* No more is written from here: the peer reads its end behind what was. Reading goes on. */
void io_stream_finish(struct io_stream *s);
/* What is written is to be on its way at once: little of it is taken before it is, and where none of
 * it is confirmed for some seconds the stream breaks. For what is urgent, or soon out of date. */
void io_stream_hurry(struct io_stream *s);
/* Zeros if the stream is not TCP. The counts can go back, if they wrap or a lost packet turns out to have arrived. */
struct io_segments io_stream_segments(struct io_stream *s);
/* Starts TLS on an open stream between two nodes; both ends call it at the same position in the
 * stream. Reads and writes return -EAGAIN until s->binding is set, and the stream then becomes
 * writable. The other end is not authenticated: it has to prove that it has the same binding.
 * Return: 0; -EOPNOTSUPP; -ENOMEM. */
[[nodiscard]] int io_stream_encrypt(struct io_stream *s);
/* Moves the system calls and the encryption of an open stream to an I/O thread, if there is one. Returns
 * whether it did. The stream can then not be passed to io_stream_encrypt(), and a write that returns
 * -EAGAIN may borrow its bytes: they must stay in place, and be the start of every later write, until
 * a write has counted them or the stream is recalled or closed. */
bool io_stream_offload(struct io_stream *s);
/* A hint for an offloaded stream, which saves a copy: the next @n bytes will be read to @p. The stream
 * may borrow that memory until a read has returned bytes, or the stream is recalled or closed. */
void io_stream_expect(struct io_stream *s, void *p, size_t n);
/* Takes an offloaded stream from its thread, so that the last writes go straight to the socket. Only
 * io_stream_writev() and io_stream_close() may follow. */
void io_stream_recall(struct io_stream *s);
/* Ends and frees; no call of the handler follows. Takes NULL, returns NULL. What the peer has not
 * read may be lost to it. */
struct io_stream *io_stream_close(struct io_stream *s);

/* For implementations: with @is_held, io_now() and io_wall_ms() return cached times in this thread. The cache is
 * refreshed for each event, as in the simulator, and also after each sync and each read from a stream, so that no
 * input seems older than it is. Jobs always see the current time. */
void io_hold_clocks(bool is_held);
/* For implementations: an event begins. */
void io_advance_clocks(void);
/* For implementations: calls run() and stores the result. */
void io_job_run(struct io_job *job);
/* For implementations: a completion hands the job back (it may be submitted again from done()). */
void io_job_complete(struct io_job *job);
