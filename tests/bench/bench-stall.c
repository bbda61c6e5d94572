/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Measures how much zeroing delays the syncs of other processes on the same disk. No broker takes part.
 *
 *     bench-stall DIRECTORY ROUNDS
 *
 * Three writers stand for three replicas. Each receives 5,000 messages a second, and commits those that
 * have arrived by overwriting and syncing 4 KiB. A fourth process zeroes a new file with about as many
 * bytes as the three use. The ways of zeroing take turns of one second.
 *
 * Prints a line for each way: its name, and the median, p90, p99 and p99.9 of the time from a message's arrival
 * to the end of its sync, in microseconds.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/map.h"
#include "base/text/parse.h"
#include "base/time.h"

#define N_WRITERS 3u
#define TURN_MESSAGES 5000u
#define MESSAGE_USEC (USEC_PER_SEC / TURN_MESSAGES)
#define WRITE_BYTES 4096u
#define ZERO_BYTES (48u << 20)
#define CHUNK_BYTES (64u << 10)

static const struct way {
        const char *name;
        size_t piece_bytes; /* written to the device at a time; 0: nothing is zeroed */
        size_t sync_bytes;  /* zeroed between two syncs */
        bool is_paced;      /* the pieces are spread over the turn */
} ways[] = {
        { "none", 0, 0, false },
        { "burst", 256u << 10, 16u << 20, false },
        { "paced-256K", 256u << 10, 16u << 20, true },
        { "paced-64K", 64u << 10, 16u << 20, true },
};

static const char *dir;

static void check(bool ok) {
        if (ok)
                return;
        fprintf(stderr, "bench-stall: %s: %m\n", dir);
        exit(1);
}

static void wait_until(usec_t t) {
        const struct timespec ts = { (time_t) (t / USEC_PER_SEC),
                                     (long) (t % USEC_PER_SEC * 1000) };

        (void) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &ts, NULL);
}

static int new_file(void) {
        int fd = open(dir, O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);

        check(fd >= 0);
        return fd;
}

static void zero(int fd, size_t pos, size_t n) {
        static const uint8_t zeroes[CHUNK_BYTES];
        const unsigned flags = SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;

        for (size_t i = 0; i < n; i += CHUNK_BYTES)
                check(fd_pwrite_full(fd, zeroes, CHUNK_BYTES, pos + i) >= 0);
        check(sync_file_range(fd, (off_t) pos, (off_t) n, flags) >= 0);
}

static void run_zeroer(const struct way *w, int fd, usec_t begin) {
        for (size_t pos = 0; w->piece_bytes > 0 && pos < ZERO_BYTES; pos += w->piece_bytes) {
                wait_until(begin + (w->is_paced ? USEC_PER_SEC * pos / ZERO_BYTES : 0));
                zero(fd, pos, w->piece_bytes);
                if ((pos + w->piece_bytes) % w->sync_bytes == 0)
                        check(fdatasync(fd) >= 0);
        }
}

static void run_writer(int fd, usec_t begin, usec_t *latencies) {
        uint8_t data[WRITE_BYTES];

        memset(data, 'x', sizeof(data));
        for (uint64_t i = 0, pos = 0; i < TURN_MESSAGES; pos += WRITE_BYTES) {
                usec_t start, end;

                wait_until(begin + i * MESSAGE_USEC);
                start = now_monotonic_usec();
                check(fd_pwrite_full(fd, data, sizeof(data), pos) >= 0 && fdatasync(fd) >= 0);
                end = now_monotonic_usec();
                for (; i < TURN_MESSAGES && begin + i * MESSAGE_USEC <= start; i++)
                        latencies[i] = end - (begin + i * MESSAGE_USEC);
        }
}

static void run_turn(const struct way *w, const int *fds, usec_t *latencies) {
        const usec_t begin = now_monotonic_usec() + 50 * USEC_PER_MSEC;
        const int fd = new_file();
        int status;

        for (size_t i = 0; i < N_WRITERS; i++) {
                const pid_t pid = fork();

                check(pid >= 0);
                if (pid == 0) {
                        run_writer(fds[i], begin, latencies + i * TURN_MESSAGES);
                        _exit(0);
                }
        }
        run_zeroer(w, fd, begin);
        while (wait(&status) > 0)
                if (status != 0)
                        exit(1);

        /* Freeing the blocks must not delay the next turn. */
        check(close(fd) >= 0 && fsync(fds[0]) >= 0);
}

static int compare(const void *a, const void *b) {
        return CMP(*(const usec_t *) a, *(const usec_t *) b);
}

int main(int argc, char **argv) {
        const size_t n_turn = (size_t) N_WRITERS * TURN_MESSAGES;
        int fds[N_WRITERS];
        uint64_t n_rounds;
        usec_t *all;
        size_t n;

        if (argc != 3 || parse_uint64_range(argv[2], 1, 1000, &n_rounds) < 0) {
                fprintf(stderr, "usage: bench-stall DIRECTORY ROUNDS\n");
                return 2;
        }
        dir = argv[1];
        n = n_turn * n_rounds;
        all = mmap(NULL,
                   ELEMENTSOF(ways) * n * sizeof(*all),
                   PROT_READ | PROT_WRITE,
                   MAP_SHARED | MAP_ANONYMOUS,
                   -1,
                   0);
        check(all != MAP_FAILED);

        for (size_t i = 0; i < N_WRITERS; i++) {
                fds[i] = new_file();
                zero(fds[i], 0, (size_t) TURN_MESSAGES * WRITE_BYTES);
                check(fdatasync(fds[i]) >= 0);
        }
        for (size_t round = 0; round < n_rounds; round++)
                for (size_t w = 0; w < ELEMENTSOF(ways); w++)
                        run_turn(ways + w, fds, all + w * n + round * n_turn);

        for (size_t w = 0; w < ELEMENTSOF(ways); w++) {
                usec_t *sorted = all + w * n;

                qsort(sorted, n, sizeof(*sorted), compare);
                printf("%s %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n",
                       ways[w].name,
                       sorted[n / 2],
                       sorted[n * 9 / 10],
                       sorted[n * 99 / 100],
                       sorted[n * 999 / 1000]);
        }
        return 0;
}
