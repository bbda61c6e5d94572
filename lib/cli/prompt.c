/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/prompt.h"

#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <termios.h>
#include <unistd.h>

#include "base/fs.h"
#include "base/logging.h"

#define TERMINAL "/dev/tty"

static int terminal_fd = -EBADF;
static struct termios saved;

static void on_interrupt(int signal_number) {
        (void) tcsetattr(terminal_fd, TCSAFLUSH, &saved);
        (void) signal(signal_number, SIG_DFL);
        (void) raise(signal_number);
}

bool prompt_is_possible(void) {
        return isatty(STDERR_FILENO) && tcgetpgrp(STDERR_FILENO) == getpgrp();
}

int prompt_password(char ret[static PASSWORD_BYTES_MAX + 1], const char *format, ...) {
        _cleanup_(fd_closep) int fd = open(TERMINAL, O_RDWR | O_CLOEXEC | O_NOCTTY);
        struct sigaction previous;
        struct termios silent;
        va_list ap;
        int r;

        if (fd < 0 || tcgetattr(fd, &saved) < 0)
                return log_error_errno(-errno, "Cannot ask for a password: %m");
        terminal_fd = fd;
        (void) sigaction(SIGINT, &(struct sigaction){ .sa_handler = on_interrupt }, &previous);
        silent = saved;
        silent.c_lflag = (silent.c_lflag & ~(tcflag_t) ECHO) | ECHONL;
        r = tcsetattr(fd, TCSANOW, &silent) < 0 ? -errno : 0;
        if (r >= 0) {
                va_start(ap, format);
                (void) vdprintf(fd, format, ap);
                va_end(ap);
                r = password_read(TERMINAL, ret);
        }
        (void) tcsetattr(fd, TCSANOW, &saved);
        (void) sigaction(SIGINT, &previous, NULL);
        return r < 0 ? log_error_errno(r,
                                       "Cannot use that password: %s",
                                       r == -ENODATA ? "it is empty" : password_error(r))
                     : 0;
}
