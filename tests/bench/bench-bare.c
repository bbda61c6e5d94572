/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The least that a broker must do for a bulk transfer over loopback TCP. Both ends compute a checksum.
 *
 *     bench-bare write DIRECTORY MIB   the server receives 4 MiB while it writes and syncs the previous 4 MiB,
 *                                      directly from huge pages into allocated space
 *     bench-bare read DIRECTORY MIB    the server sends a file from the page cache
 *     bench-bare fresh DIRECTORY MIB   the server sends a file that is not cached
 *
 * It prints the bytes per second, and the server's CPU seconds.
 */
#include <err.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/fs.h"
#include "io/huge-pages.h"

#define BATCH_BYTES ((size_t) 256 << 10)
#define FETCH_BYTES ((size_t) 1 << 20)
#define GROUP_BYTES ((size_t) 4 << 20)
#define CHECK(condition) ((condition) ? (void) 0 : err(EXIT_FAILURE, "%s", #condition))

static size_t n_groups;
static uint8_t *groups[2];
static int file;
static pthread_barrier_t swap;
static volatile uint32_t checksum;

static uint8_t *new_buffer(void) {
        bool is_huge;
        uint8_t *p = huge_pages_map(NULL, GROUP_BYTES, &is_huge);

        CHECK(p);
        for (size_t i = 0; i < GROUP_BYTES; i++)
                p[i] = (uint8_t) (i % 251);
        return p;
}

static void send_checked(int fd, const uint8_t *p, size_t n) {
        checksum = crc32c(0, p, n);
        CHECK(fd_write_full(fd, p, n) >= 0);
}

static void receive_batch(int fd, uint8_t *p) {
        CHECK(recv(fd, p, BATCH_BYTES, MSG_WAITALL) == BATCH_BYTES);
        checksum = crc32c(0, p, BATCH_BYTES);
}

/* Starts the client in a process of its own, and returns the server's end of their connection. */
static int start_client(bool sends) {
        struct sockaddr_in address = { .sin_family = AF_INET,
                                       .sin_addr = { htonl(INADDR_LOOPBACK) } };
        socklen_t size = sizeof(address);
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        uint8_t *batch;
        pid_t pid;

        CHECK(fd >= 0 && bind(fd, (struct sockaddr *) &address, size) == 0 && listen(fd, 1) == 0);
        CHECK(getsockname(fd, (struct sockaddr *) &address, &size) == 0);
        pid = fork();
        CHECK(pid >= 0);
        if (pid > 0)
                return accept(fd, NULL, NULL);

        batch = new_buffer();
        fd = socket(AF_INET, SOCK_STREAM, 0);
        CHECK(fd >= 0 && connect(fd, (struct sockaddr *) &address, size) == 0);
        receive_batch(fd, batch); /* the signal to begin */
        for (size_t i = 0; i < n_groups * GROUP_BYTES / BATCH_BYTES; i++)
                if (sends)
                        send_checked(fd, batch, BATCH_BYTES);
                else
                        receive_batch(fd, batch);
        _exit(EXIT_SUCCESS);
}

static void write_group(size_t i) {
        CHECK(fd_pwrite_full(file, groups[i % 2], GROUP_BYTES, i * GROUP_BYTES) >= 0);
        CHECK(fdatasync(file) == 0);
}

static void *run_writer(_unused_ void *userdata) {
        for (size_t i = 0; i < n_groups; i++) {
                pthread_barrier_wait(&swap);
                write_group(i);
        }
        return NULL;
}

static void serve_writes(int fd) {
        pthread_t writer;

        CHECK(pthread_barrier_init(&swap, NULL, 2) == 0);
        CHECK(pthread_create(&writer, NULL, run_writer, NULL) == 0);
        for (size_t i = 0; i < n_groups; i++) {
                for (size_t at = 0; at < GROUP_BYTES; at += BATCH_BYTES)
                        receive_batch(fd, groups[i % 2] + at);
                pthread_barrier_wait(&swap);
        }
        pthread_join(writer, NULL);
}

static void serve_reads(int fd) {
        for (size_t pos = 0; pos < n_groups * GROUP_BYTES; pos += FETCH_BYTES) {
                CHECK(fd_pread_full(file, groups[0], FETCH_BYTES, pos) == FETCH_BYTES);
                send_checked(fd, groups[0], FETCH_BYTES);
        }
}

int main(int argc, char **argv) {
        usec_t begun_usec;
        clock_t begun_cpu;
        int fd, status;
        bool writes;

        n_groups = argc == 4 ? (strtoul(argv[3], NULL, 10) << 20) / GROUP_BYTES : 0;
        if (n_groups == 0 ||
            !(streq(argv[1], "write") || streq(argv[1], "read") || streq(argv[1], "fresh")))
                errx(2, "Usage: bench-bare write|read|fresh DIRECTORY MIB");
        writes = streq(argv[1], "write");

        fd = start_client(writes);
        groups[0] = new_buffer();
        groups[1] = new_buffer();
        file = open(argv[2], O_TMPFILE | O_RDWR | (streq(argv[1], "read") ? 0 : O_DIRECT), 0600);
        CHECK(fd >= 0 && file >= 0);
        CHECK(fallocate(file, 0, 0, (off_t) (n_groups * GROUP_BYTES)) == 0 && fsync(file) == 0);
        for (size_t i = 0; !writes && i < n_groups; i++)
                write_group(i);
        CHECK(writes || fcntl(file, F_SETFL, 0) == 0);

        begun_usec = now_monotonic_usec();
        begun_cpu = clock();
        send_checked(fd, groups[0], BATCH_BYTES);
        (writes ? serve_writes : serve_reads)(fd);
        CHECK(wait(&status) > 0 && status == 0);
        printf("%.0f %f\n",
               (double) (n_groups * GROUP_BYTES) * 1e6 /
                       (double) (now_monotonic_usec() - begun_usec),
               (double) (clock() - begun_cpu) / CLOCKS_PER_SEC);
        return EXIT_SUCCESS;
}
