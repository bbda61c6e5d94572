/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/copier.h"

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "cli/writer.h"

#define READ_BYTES ((size_t) 64 << 10)

static void close_others(const struct pollfd *pipes, size_t n) {
        int last = STDERR_FILENO;

        for (size_t i = 0; i < n; i++)
                last = MAX(last, pipes[i].fd);
        closefrom(last + 1);
        for (int fd = 0; fd < last; fd++) {
                bool is_kept = fd == STDERR_FILENO;

                for (size_t i = 0; i < n; i++)
                        is_kept = is_kept || pipes[i].fd == fd;
                if (!is_kept)
                        (void) close(fd);
        }
}

/* Returns false at end of file. Output that cannot be written is discarded. */
static bool copy_once(int fd) {
        char buffer[READ_BYTES];
        const ssize_t n = read(fd, buffer, sizeof(buffer));

        if (n <= 0)
                return n < 0 && errno == EAGAIN;
        (void) write_all(STDERR_FILENO, buffer, (size_t) n);
        return true;
}

static void copier_run(struct pollfd *pipes, size_t n) {
        (void) setsid();
        (void) prctl(PR_SET_NAME, "drmq-stderr");
        close_others(pipes, n);

        while (n > 0 && poll(pipes, n, /* timeout= */ -1) >= 0)
                for (size_t i = n; i-- > 0;)
                        if (pipes[i].revents && !copy_once(pipes[i].fd)) {
                                (void) close(pipes[i].fd);
                                pipes[i] = pipes[--n];
                        }
        _exit(0);
}

int copier_start(struct pollfd *pipes, size_t n) {
        sigset_t all, before;
        pid_t pid;
        int r;

        /* The copier keeps all signals blocked, so that it never ends before the writers. */
        (void) sigfillset(&all);
        (void) sigprocmask(SIG_SETMASK, &all, &before);
        pid = fork();
        if (pid == 0)
                copier_run(pipes, n);
        r = pid < 0 ? -errno : 0;
        (void) sigprocmask(SIG_SETMASK, &before, NULL);
        return r;
}
