/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/guard.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/fs.h"
#include "drmq-recv/commands/family.h"

static void guard_run(const struct guard *g, int fd) {
        struct lineage lineage = {};
        char byte;

        /* Signals to the worker's process group, or to its name, must not end the guard first. */
        (void) setsid();
        (void) prctl(PR_SET_NAME, "drmq-guard");
        (void) close(g->fd);
        (void) dup2(fd, STDIN_FILENO);
        closefrom(STDIN_FILENO + 1);

        (void) !read(STDIN_FILENO, &byte, 1); /* returns at end of file */
        for (size_t i = 0; i < g->n; i++) {
                _cleanup_(family_done) struct family family = {};

                if (g->groups[i] > 0)
                        family_signal(&family, g->groups[i], &lineage, SIGKILL);
        }
        _exit(0);
}

int guard_start(struct guard *g, size_t n) {
        sigset_t all, before;
        int fds[2], r;
        void *p;

        p = mmap(
                NULL, n * sizeof(pid_t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        if (p == MAP_FAILED)
                return -errno;
        *g = (struct guard){ .fd = -EBADF, .groups = p, .n = n };
        if (pipe2(fds, O_CLOEXEC) < 0)
                return -errno;
        g->fd = fds[1];

        (void) sigfillset(&all);
        (void) sigprocmask(SIG_SETMASK, &all, &before); /* the guard keeps them blocked */
        g->pid = fork();
        if (g->pid == 0)
                guard_run(g, fds[0]);
        r = g->pid < 0 ? -errno : 0;
        (void) sigprocmask(SIG_SETMASK, &before, NULL);
        fd_close(fds[0]);
        return r;
}

void guard_done(struct guard *g) {
        if (!g->groups)
                return;
        fd_close(g->fd);
        if (g->pid > 0)
                (void) waitpid(g->pid, NULL, 0);
        (void) munmap((void *) g->groups, g->n * sizeof(pid_t));
        *g = (struct guard){};
}
