/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/process/sibling.h"

#include <libgen.h>
#include <limits.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "cli/interrupt.h"

#define PAUSE_USEC (20 * USEC_PER_MSEC)

int sibling_run(const char *const *argv, char *const *environment) {
        _cleanup_(mem_freep) char *program = NULL;
        const pid_t parent = getpid();
        bool is_stopping = false;
        char self[PATH_MAX];
        pid_t pid, ended;
        int status;

        if (!realpath("/proc/self/exe", self))
                return log_error_errno(-errno, "Cannot find %s: %m", argv[0]);
        program = mem_asprintf("%s/%s", dirname(self), argv[0]);
        if (!program)
                return log_oom();
        pid = fork();
        if (pid < 0)
                return log_error_errno(-errno, "Cannot start %s: %m", argv[0]);
        if (pid == 0) {
                if (prctl(PR_SET_PDEATHSIG, SIGTERM) >= 0 && getppid() == parent &&
                    dup2(STDERR_FILENO, STDOUT_FILENO) >= 0)
                        (void) execve(program, (char *const *) argv, environment);
                (void) log_error_errno(-errno, "Cannot run %s: %m", program);
                _exit(EXIT_FAILURE);
        }

        while ((ended = waitpid(pid, &status, WNOHANG)) == 0) {
                if (!is_stopping && interrupt_count() > 0)
                        is_stopping = kill(pid, SIGTERM) >= 0;
                (void) usleep(PAUSE_USEC);
        }
        if (ended < 0)
                return log_error_errno(-errno, "Cannot wait for %s: %m", argv[0]);
        return WIFEXITED(status) ? WEXITSTATUS(status)
                                 : log_error_errno(-ECANCELED,
                                                   "%s has ended by SIG%s",
                                                   argv[0],
                                                   sigabbrev_np(WTERMSIG(status)) ?: "NAL");
}
