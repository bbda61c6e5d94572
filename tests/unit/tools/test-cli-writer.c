/* SPDX-License-Identifier: Apache-2.0 */

/* Tests the writers of cli/writer.h that keep what they are given; test-cli-output.c has the others. */

#include "cli/writer.h"

#include <fcntl.h>
#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "tests/lib/test.h"

static void put_all(struct writer *w) {
        writer_put_string(w, "a ");
        writer_put_uint(w, UINT64_MAX);
        writer_put_byte(w, ' ');
        writer_put_int(w, INT64_MIN);
        writer_put_byte(w, ' ');
        writer_put_json(w, "\"\n", 2);
        writer_put_base64(w, "abcd", 4);
}

static const char all[] = "a 18446744073709551615 -9223372036854775808 \"\\\"\\n\"YWJjZA==";

TEST(one_without_a_descriptor_keeps_all_and_grows) {
        struct writer w;

        writer_init_memory(&w);
        for (unsigned i = 0; i < 1000; i++)
                put_all(&w);
        ASSERT_EQ(w.n, 1000 * strlen(all));
        for (unsigned i = 0; i < 1000; i++)
                ASSERT_MEM(w.data + i * strlen(all), all, strlen(all));
        w.n = 0;
        put_all(&w);
        ASSERT_MEM(w.data, all, strlen(all));
        ASSERT_EQ(w.error, 0);
        writer_done(&w);
}

TEST(without_memory_the_error_stays) {
        static const char large[1 << 16];
        struct writer w;

        writer_init_memory(&w);
        writer_put_byte(&w, 'x');
        mem_fail_at(1);
        writer_put(&w, large, sizeof(large));
        mem_fail_at(0);
        writer_put_byte(&w, 'y');
        ASSERT_ERROR(w.error, ENOMEM);
        ASSERT_EQ(w.n, 2);
        writer_done(&w);
}

static void *count_all(void *userdata) {
        int *fd = userdata;
        char bytes[1000];
        size_t n = 0;
        ssize_t k;

        while ((k = read(*fd, bytes, sizeof(bytes))) > 0)
                n += (size_t) k;
        return (void *) n;
}

TEST(a_descriptor_that_somebody_made_non_blocking_gets_all) {
        static const char large[1 << 20];
        struct writer w;
        pthread_t reader;
        int fds[2];
        void *n;

        ASSERT_OK(pipe(fds));
        ASSERT_OK(fcntl(fds[1], F_SETFL, O_WRONLY | O_NONBLOCK));
        ASSERT_EQ(pthread_create(&reader, NULL, count_all, fds), 0);
        ASSERT_OK(writer_init(&w, fds[1], 4096));
        writer_put(&w, large, sizeof(large));
        ASSERT_EQ(writer_flush(&w), 0);
        writer_done(&w);
        fd_close(fds[1]);
        ASSERT_EQ(pthread_join(reader, &n), 0);
        ASSERT_EQ((size_t) n, sizeof(large));
        fd_close(fds[0]);
}

TEST(a_reader_that_has_gone_is_noticed_though_nothing_is_written) {
        for (unsigned i = 0; i < 2; i++) {
                struct writer w;
                int fds[2]; /* [1] is written to */

                ASSERT_OK(i == 0 ? pipe(fds) : socketpair(AF_UNIX, SOCK_STREAM, 0, fds));
                ASSERT_OK(writer_init(&w, fds[1], 100));
                ASSERT_FALSE(writer_has_lost_reader(&w));
                (void) fd_close(fds[0]);
                ASSERT_TRUE(writer_has_lost_reader(&w));
                ASSERT_ERROR(writer_flush(&w), EPIPE);
                writer_done(&w);
                (void) fd_close(fds[1]);
        }
}
