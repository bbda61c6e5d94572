/* SPDX-License-Identifier: Apache-2.0 */
/* The descriptor cache, through the struct io that uses it. */
#include "tests/lib/test.h"

#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#include "io/fd-cache.h"
#include "io/io-posix.h"

#define LIMIT 64u
#define N_FILES 200u

static struct io *io;
static struct io_file *files[N_FILES];

static void set_limit(rlim_t n) {
        struct rlimit limit;

        ASSERT_OK(getrlimit(RLIMIT_NOFILE, &limit));
        limit.rlim_cur = n;
        ASSERT_OK(setrlimit(RLIMIT_NOFILE, &limit));
}

static const char *name_of(unsigned i) {
        static _Thread_local char name[32];

        (void) snprintf(name, sizeof(name), "d/%u", i);
        return name;
}

static struct io_file *make_file(const char *name, unsigned value) {
        struct io_file *f;

        ASSERT_OK(io_open(io, name, IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE, &f));
        ASSERT_OK(io_pwrite(f, &value, sizeof(value), 0));
        return f;
}

static void begin(void) {
        ASSERT_OK(chdir(test_tmpdir()));
        ASSERT_OK(io_posix_new(".", &io));
        ASSERT_OK(io_mkdir(io, "d"));
        set_limit(LIMIT);
        for (unsigned i = 0; i < N_FILES; i++) {
                io_file_unref(make_file(name_of(i), i));
                ASSERT_OK(io_open(io, name_of(i), IO_OPEN_READ, files + i));
        }
}

static void end(void) {
        for (unsigned i = 0; i < N_FILES; i++)
                io_file_unref(files[i]);
        io_posix_free(io);
        set_limit(LIMIT);
}

/* Returns the file's value, or a negative errno. */
static int64_t value_of(struct io_file *f, unsigned flags) {
        unsigned value = 0;
        ssize_t n = io_pread(f, &value, sizeof(value), 0, flags);

        return n < 0 ? n : value;
}

static void read_all(void) {
        for (unsigned i = 0; i < N_FILES; i++)
                ASSERT_EQ(value_of(files[i], 0), i);
}

TEST(more_files_than_descriptors_stay_readable) {
        unsigned n_open = 0;

        begin();
        ASSERT_ERROR(value_of(files[0], IO_READ_NOWAIT), EAGAIN);
        read_all();
        for (unsigned fd = 0; fd < LIMIT; fd++)
                n_open += fcntl((int) fd, F_GETFD) >= 0;
        ASSERT_TRUE(n_open < LIMIT / 2);
        set_limit(LIMIT / 4);
        read_all();
        end();
}

TEST(closed_files_survive_unlink_replacement_and_rename) {
        begin();
        ASSERT_OK(io_unlink(io, "d/0"));
        io_file_unref(make_file("new", 1000));
        ASSERT_OK(io_rename(io, "new", "d/1"));
        ASSERT_OK(io_rename(io, "d/2", "moved"));
        ASSERT_OK(io_rename(io, "d", "e"));
        read_all();
        read_all();
        end();
}

TEST(a_file_that_cannot_be_kept_is_stale_and_never_another_file) {
        unsigned n_kept = 0;

        begin();
        ASSERT_OK(rename("d/0", "old")); /* as another process would */
        io_file_unref(make_file("d/0", 1000));
        ASSERT_ERROR(value_of(files[0], 0), ESTALE);

        for (unsigned i = 1; i < N_FILES; i++)
                ASSERT_OK(io_unlink(io, name_of(i)));
        for (unsigned i = 1; i < N_FILES; i++) {
                const int64_t value = value_of(files[i], 0);

                ASSERT_TRUE(value == i || value == -ESTALE);
                n_kept += value == i;
        }
        ASSERT_TRUE(n_kept >= LIMIT / 8 && n_kept < LIMIT / 2);
        end();
}

TEST(unsynced_and_locked_files_keep_their_descriptors) {
        struct io_file *unsynced, *other;

        begin();
        unsynced = make_file("unsynced", 7);
        ASSERT_OK(io_lock(files[0]));
        read_all();
        ASSERT_OK(io_open(io, "d/0", IO_OPEN_READ, &other));
        ASSERT_ERROR(io_lock(other), EBUSY);
        io_file_unref(other);

        /* Another process removes the name, so only a descriptor can still reach the file. */
        ASSERT_OK(unlink("unsynced"));
        ASSERT_OK(io_fdatasync(unsynced));
        read_all();
        ASSERT_EQ(value_of(unsynced, 0), 7);
        io_file_unref(unsynced);
        end();
}

static void *run_reader(_unused_ void *userdata) {
        for (unsigned i = 0; i < 10; i++)
                read_all();
        return NULL;
}

TEST(threads_read_while_files_are_renamed) {
        pthread_t threads[3];

        begin();
        for (size_t i = 0; i < ELEMENTSOF(threads); i++)
                ASSERT_EQ(pthread_create(threads + i, NULL, run_reader, NULL), 0);
        for (unsigned i = 0; i < N_FILES; i++) {
                ASSERT_OK(io_rename(io, name_of(i), "moved"));
                ASSERT_OK(io_rename(io, "moved", name_of(i)));
                if (i % 50 == 0)
                        ASSERT_OK(io_unlink(io, name_of(i)));
        }
        for (size_t i = 0; i < ELEMENTSOF(threads); i++)
                ASSERT_EQ(pthread_join(threads[i], NULL), 0);
        end();
}

TEST(a_server_waits_for_a_descriptor) {
        pthread_t thread;

        begin();
        set_limit(0);
        ASSERT_ERROR(io_sync_dir(io, "d"), EMFILE);
        fd_cache_enable_waiting(io_base_fd_cache(io));
        ASSERT_EQ(pthread_create(&thread, NULL, run_reader, NULL), 0);
        while (fd_cache_n_waits(io_base_fd_cache(io)) == 0)
                sched_yield();
        set_limit(LIMIT);
        ASSERT_EQ(pthread_join(thread, NULL), 0);
        end();
}
