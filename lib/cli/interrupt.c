/* SPDX-License-Identifier: Apache-2.0 */

/* Signals, counted, and seen by poll(2) through an eventfd(2): none is lost between a check and a
 * wait. */

#include "cli/interrupt.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

static struct {
        volatile sig_atomic_t n, first, last, is_held, has_timer;
        timer_t timer;
        struct itimerspec repeat;
        int fd;
        void (*on_signal)(unsigned n);
} interrupt = { .fd = -EBADF };

static void handle(int signal_number) {
        int saved_errno = errno;

        if (interrupt.n == 0)
                interrupt.first = signal_number;
        interrupt.last = signal_number;
        interrupt.n = interrupt.n + 1;
        (void) eventfd_write(interrupt.fd, 1); /* full means readable all the same */
        if (interrupt.n == 1 && interrupt.has_timer)
                (void) timer_settime(interrupt.timer, 0, &interrupt.repeat, NULL);
        if (interrupt.on_signal && (interrupt.n > 1 || !interrupt.is_held))
                interrupt.on_signal((unsigned) interrupt.n);
        errno = saved_errno;
}

int interrupt_setup(void (*on_signal)(unsigned n)) {
        struct sigaction sa = { .sa_handler = handle };

        assert(interrupt.fd < 0);

        interrupt.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (interrupt.fd < 0)
                return -errno;
        interrupt.on_signal = on_signal;

        /* No SA_RESTART: a read(2) from a terminal ends too. */
        if (sigaction(SIGINT, &sa, NULL) < 0 || sigaction(SIGTERM, &sa, NULL) < 0)
                return -errno;
        sa.sa_handler = SIG_IGN;
        if (sigaction(SIGPIPE, &sa, NULL) < 0)
                return -errno;
        return 0;
}

static struct timespec timespec_of(usec_t usec) {
        return (struct timespec){ .tv_sec = (time_t) (usec / USEC_PER_SEC),
                                  .tv_nsec = (long) (usec % USEC_PER_SEC * 1000) };
}

int interrupt_repeat(usec_t first_usec, usec_t interval_usec) {
        struct sigevent event = { .sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGTERM };

        if (timer_create(CLOCK_MONOTONIC, &event, &interrupt.timer) < 0)
                return -errno;
        interrupt.repeat.it_value = timespec_of(first_usec);
        interrupt.repeat.it_interval = timespec_of(interval_usec);
        interrupt.has_timer = true;
        return 0;
}

void interrupt_hold(bool on) {
        interrupt.is_held = on;
}

unsigned interrupt_count(void) {
        return (unsigned) interrupt.n;
}

int interrupt_signal(void) {
        return interrupt.last;
}

int interrupt_fd(void) {
        return interrupt.fd;
}

unsigned interrupt_look(void) {
        eventfd_t v;

        (void) eventfd_read(interrupt.fd, &v); /* before the count: none is lost in between */
        return interrupt_count();
}

int interrupt_take(void) {
        sigset_t both, before;
        eventfd_t v;
        int last;

        (void) sigemptyset(&both);
        (void) sigaddset(&both, SIGINT);
        (void) sigaddset(&both, SIGTERM);
        (void) sigprocmask(SIG_BLOCK, &both, &before);
        (void) eventfd_read(interrupt.fd, &v);
        last = interrupt.last;
        interrupt.n = interrupt.last = 0;
        (void) sigprocmask(SIG_SETMASK, &before, NULL);
        return last;
}

void interrupt_raise(int signal_number) {
        sigset_t others;

        (void) fflush(NULL);
        (void) sigfillset(&others);
        (void) sigdelset(&others, signal_number);
        (void) sigprocmask(SIG_SETMASK, &others, NULL);
        (void) signal(signal_number, SIG_DFL);
        (void) raise(signal_number);
        _exit(128 + signal_number); /* the first process of a container survives that */
}

int interrupt_exit(int status) {
        if (status != 0 && interrupt.n > 0)
                interrupt_raise(interrupt.first);
        return status;
}

int interrupt_wait(int fd, int other, usec_t timeout_usec) {
        struct pollfd polls[] = {
                { .fd = fd, .events = POLLIN },
                { .fd = other, .events = POLLIN },
                { .fd = interrupt_fd(), .events = POLLIN },
        };
        struct timespec ts = timespec_of(timeout_usec);
        int r;

        r = ppoll(polls, ELEMENTSOF(polls), timeout_usec == USEC_INFINITY ? NULL : &ts, NULL);
        if (r < 0)
                return errno == EINTR ? 0 : -errno;

        /* Anything but silence is for read(2) to tell: the end, an error. */
        return (polls[0].revents ? WAIT_INPUT : 0) | (polls[1].revents ? WAIT_OTHER : 0);
}

void interrupt_on_hangup(void) {
        struct sigaction action;

        if (sigaction(SIGHUP, NULL, &action) == 0 && action.sa_handler != SIG_IGN &&
            sigaction(SIGTERM, NULL, &action) == 0)
                (void) sigaction(SIGHUP, &action, NULL);
}
